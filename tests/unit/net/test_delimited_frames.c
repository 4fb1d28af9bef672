/* Tests the frame reader with a text protocol. A frame is a line that ends in CR LF. As in NATS, the line
 * "PUB <n>" is followed by n bytes that belong to its frame. Every test runs with a pooled and a dedicated
 * reader. */
#include "node/net/frame_reader.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { LINE_MAX_BYTES = 1024 * 1024 };

struct fixture {
    struct read_pool pool;
    struct frame_reader reader;
    char frames[256]; /* The short frames so far, each followed by '|'. */
    size_t last_size;
    size_t copied_bytes; /* Bytes that the reader has copied between buffers. */
};

static size_t searched_bytes;

static ssize_t find_line_end(const struct frame_reader *reader, const unsigned char *data, size_t available,
                             size_t scanned)
{
    (void)reader;
    size_t from = scanned > 0 ? scanned - 1 : 0; /* The last read may have ended between CR and LF. */
    const unsigned char *end = memmem(data + from, available - from, "\r\n", 2);
    searched_bytes += available - from;
    if (end == NULL)
        return 0;
    ssize_t line_size = end + 2 - data;
    bool has_payload = line_size > 4 && memcmp(data, "PUB ", 4) == 0;
    return has_payload ? line_size + atoi((const char *)data + 4) : line_size;
}

static int set_up(void **state, bool is_pooled)
{
    static struct fixture f;
    f = (struct fixture){0};
    read_pool_init(&f.pool);
    frame_reader_init(&f.reader, is_pooled ? &f.pool : NULL, find_line_end, LINE_MAX_BYTES);
    searched_bytes = 0;
    *state = &f;
    return 0;
}

static int set_up_pooled(void **state)
{
    return set_up(state, true);
}

static int set_up_dedicated(void **state)
{
    return set_up(state, false);
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    frame_reader_close(&f->reader);
    read_pool_close(&f->pool);
    return 0;
}

/* Takes all complete frames and then calls frame_reader_settle. Returns 0 or the reader's error. */
static int take_frames(struct fixture *f)
{
    unsigned char *frame;
    int rv;
    while ((rv = frame_reader_next(&f->reader, &frame, &f->last_size)) == 1)
        if (strlen(f->frames) + f->last_size + 1 < sizeof f->frames)
            strcat(strncat(f->frames, (const char *)frame, f->last_size), "|");
    const unsigned char *window = f->reader.at;
    frame_reader_settle(&f->reader);
    if (f->reader.at != window)
        f->copied_bytes += (size_t)(f->reader.end - f->reader.at);
    return rv;
}

/* Passes `text` to the reader in reads of at most `read_size` bytes. Returns 0 or the reader's error. */
static int feed(struct fixture *f, const char *text, size_t read_size)
{
    int rv = 0;
    for (size_t left = strlen(text), size; left > 0 && rv == 0; left -= size, text += size) {
        unsigned char *into;
        frame_reader_space(&f->reader, &into, &size);
        size = size < read_size ? size : read_size;
        size = size < left ? size : left;
        memcpy(into, text, size);
        frame_reader_filled(&f->reader, size);
        rv = take_frames(f);
    }
    return rv;
}

static int feed_letters(struct fixture *f, size_t count, size_t read_size)
{
    char *text = calloc(1, count + 1);
    memset(text, 'x', count);
    int rv = feed(f, text, read_size);
    free(text);
    return rv;
}

#define TEST_BOTH_READERS(name)                                                                              \
    TEST_CASE(#name " (pooled)", name, set_up_pooled, tear_down, NULL);                                      \
    TEST_CASE(#name " (dedicated)", name, set_up_dedicated, tear_down, NULL);                                \
    TEST_FUNCTION(name)

TEST_BOTH_READERS(test_reader_yields_same_frames_wherever_input_is_split)
{
    struct fixture *f = *state;
    static const char stream[] = "PING\r\n\r\nlone\rCR\r\nPUB 5\r\na\r\nbcPONG\r\n";
    for (size_t read_size = 1; read_size <= sizeof stream; read_size++) {
        f->frames[0] = '\0';
        assert_int_equal(feed(f, stream, read_size), 0);
        assert_string_equal(f->frames, "PING\r\n|\r\n|lone\rCR\r\n|PUB 5\r\na\r\nbc|PONG\r\n|");
    }
    assert_int_equal(f->pool.held_bytes, 0);
}

TEST_BOTH_READERS(test_reading_longest_line_in_small_pieces_takes_linear_time)
{
    struct fixture *f = *state;
    assert_int_equal(feed_letters(f, LINE_MAX_BYTES - 2, 16), 0);
    assert_int_equal(feed(f, "\r\n", 1), 0);
    assert_int_equal(f->last_size, LINE_MAX_BYTES);
    assert_in_range(searched_bytes, LINE_MAX_BYTES, 2 * LINE_MAX_BYTES);
    assert_in_range(f->copied_bytes, 1, 2 * LINE_MAX_BYTES);
}

TEST_BOTH_READERS(test_unterminated_line_is_rejected_at_limit)
{
    struct fixture *f = *state;
    assert_int_equal(feed_letters(f, LINE_MAX_BYTES - 1, 1000), 0);
    assert_true(frame_reader_held(&f->reader) <= LINE_MAX_BYTES);
    assert_int_equal(feed(f, "x", 1), ERR_TOO_LARGE);
}

TEST_BOTH_READERS(test_terminated_line_beyond_limit_is_rejected)
{
    struct fixture *f = *state;
    f->reader.max_frame_size = 6;
    assert_int_equal(feed(f, "PING\r\nPINGS\r\n", 100), ERR_TOO_LARGE);
    assert_string_equal(f->frames, "PING\r\n|");
}

TEST_BOTH_READERS(test_oversized_payload_is_rejected_before_allocation)
{
    struct fixture *f = *state;
    assert_int_equal(feed(f, "PUB 1000000000\r\n", 100), ERR_TOO_LARGE);
    assert_true(frame_reader_held(&f->reader) < LINE_MAX_BYTES);
}
