/* Tests the frame reader with the native framing: any split of a stream yields the same frames, memory use
 * depends on the bytes received, and invalid input is rejected. Most tests run with a pooled and with a
 * dedicated reader. */
#include "node/base/prng.h"
#include "node/net/native_frame.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { MAX_HEADER = 1024 * 1024, FRAMES = 60, MIB = 1024 * 1024 };

static uint64_t seed;
static bool is_pooled;

struct fixture {
    struct read_pool pool;
    struct frame_reader input;
};

static void native_reader_init(struct frame_reader *r, struct read_pool *pool)
{
    frame_reader_init(r, is_pooled ? pool : NULL, native_frame_end, FRAME_MAX_SIZE);
    r->max_header_size = MAX_HEADER;
}

static void fixture_init(struct fixture *f)
{
    read_pool_init(&f->pool);
    native_reader_init(&f->input, &f->pool);
}

static void fixture_close(struct fixture *f)
{
    frame_reader_close(&f->input);
    read_pool_close(&f->pool);
}

static void append_frame(struct bytes *out, uint64_t correlation, size_t header_size, size_t payload_size)
{
    unsigned char *at = bytes_extend(out, FRAME_HEAD_SIZE + header_size + payload_size);
    frame_head_encode(at, FRAME_PRODUCE, 0, correlation, header_size, payload_size);
    at += FRAME_HEAD_SIZE;
    for (size_t i = 0; i < header_size + payload_size; i++)
        at[i] = (unsigned char)(correlation * 31 + i);
}

static void check_frame(const struct frame *frame, uint64_t correlation)
{
    size_t header_size = frame->head.header_length;
    assert_int_equal(frame->head.correlation, correlation);
    assert_int_equal(frame->payload.size, frame_payload_size(&frame->head));
    for (size_t i = 0; i < header_size; i++)
        assert_int_equal(frame->header[i], (unsigned char)(correlation * 31 + i));
    for (size_t i = 0; i < frame->payload.size; i++)
        if (frame->payload.data[i] != (unsigned char)(correlation * 31 + header_size + i))
            fail_msg("payload of frame %llu differs at %zu", (unsigned long long)correlation, i);
}

/* Passes up to `size` bytes to the reader, as one read would. Returns the number of bytes passed. */
static size_t feed(struct frame_reader *in, const unsigned char *data, size_t size)
{
    unsigned char *into;
    size_t space;
    frame_reader_space(in, &into, &space);
    assert_true(space > 0);
    if (size > space)
        size = space;
    memcpy(into, data, size);
    frame_reader_filled(in, size);
    return size;
}

struct stream {
    struct bytes bytes;
    size_t sent;
    uint64_t next; /* Correlation id of the next expected frame. */
    struct slice kept[FRAMES];
    struct frame kept_frames[FRAMES];
};

static void stream_init(struct stream *s, struct prng *prng, size_t max_payload)
{
    memset(s, 0, sizeof(*s));
    bytes_init(&s->bytes);
    for (uint64_t i = 0; i < FRAMES; i++)
        append_frame(&s->bytes, i, prng_below(prng, 200), prng_below(prng, max_payload + 1));
}

/* Takes up to `limit` complete frames, and keeps each payload's reference until the end. */
static void drain(struct stream *s, struct frame_reader *in, uint64_t limit)
{
    struct frame frame;
    int rv = 0;
    while (limit-- > 0 && (rv = native_frame_next(in, &frame)) == 1) {
        check_frame(&frame, s->next);
        s->kept[s->next] = frame.payload;
        s->kept_frames[s->next] = frame;
        s->next++;
    }
    assert_true(rv >= 0);
    frame_reader_settle(in);
}

static void stream_finish(struct stream *s)
{
    assert_int_equal(s->next, FRAMES);
    for (uint64_t i = 0; i < FRAMES; i++) {
        struct frame *f = &s->kept_frames[i];
        size_t header_size = f->head.header_length;
        for (size_t k = 0; k < s->kept[i].size; k++)
            if (s->kept[i].data[k] != (unsigned char)(i * 31 + header_size + k))
                fail_msg("payload %llu changed after it was handed out", (unsigned long long)i);
        slice_unref(&s->kept[i]);
    }
    bytes_close(&s->bytes);
}

static int use_no_pool(void **)
{
    is_pooled = false;
    return 0;
}

static int use_pool(void **)
{
    is_pooled = true;
    return 0;
}

TEST_FIXTURE(use_pool, NULL);

#define TEST_BOTH_READERS(name)                                                                              \
    TEST_CASE(#name " (pooled)", name, use_pool, NULL, NULL);                                                \
    TEST_CASE(#name " (dedicated)", name, use_no_pool, NULL, NULL);                                          \
    TEST_FUNCTION(name)

TEST_BOTH_READERS(test_reader_yields_all_frames_when_fed_byte_by_byte)
{
    struct fixture f;
    struct stream s;
    struct prng prng;
    prng_init(&prng, seed);
    fixture_init(&f);
    stream_init(&s, &prng, 300);
    while (s.sent < s.bytes.size) {
        s.sent += feed(&f.input, s.bytes.data + s.sent, 1);
        drain(&s, &f.input, UINT64_MAX);
    }
    stream_finish(&s);
    assert_int_equal(f.pool.held_bytes, 0);
    fixture_close(&f);
}

/* Several connections share one pool. They read chunks of random size, and sometimes pause before all
 * buffered frames are consumed. */
TEST_BOTH_READERS(test_payloads_stay_intact_when_streams_are_split_at_random)
{
    enum { STREAMS = 4 };
    static const size_t payloads[STREAMS] = {100, 20000, 200000, 3 * MIB};
    struct read_pool pool;
    struct frame_reader inputs[STREAMS];
    static struct stream streams[STREAMS];
    struct prng prng;
    prng_init(&prng, seed);
    read_pool_init(&pool);
    for (int i = 0; i < STREAMS; i++) {
        native_reader_init(&inputs[i], &pool);
        stream_init(&streams[i], &prng, payloads[i]);
    }
    for (bool more = true; more;) {
        more = false;
        for (int i = 0; i < STREAMS; i++) {
            struct stream *s = &streams[i];
            size_t left = s->bytes.size - s->sent, read_size = 1 + prng_below(&prng, 400000);
            if (left > 0)
                s->sent += feed(&inputs[i], s->bytes.data + s->sent, left < read_size ? left : read_size);
            drain(s, &inputs[i], prng_below(&prng, 4) == 0 ? 1 : UINT64_MAX);
            more = more || s->next < FRAMES;
        }
    }
    for (int i = 0; i < STREAMS; i++) {
        stream_finish(&streams[i]);
        frame_reader_close(&inputs[i]);
    }
    assert_int_equal(pool.held_bytes, 0);
    read_pool_close(&pool);
}

TEST_BOTH_READERS(test_large_frame_is_contiguous)
{
    struct fixture f;
    struct bytes bytes;
    struct frame frame;
    fixture_init(&f);
    bytes_init(&bytes);
    append_frame(&bytes, 7, 20, 40 * MIB);
    size_t sent = 0;
    int rv = 0;
    while (rv == 0) {
        sent += feed(&f.input, bytes.data + sent, bytes.size - sent);
        rv = native_frame_next(&f.input, &frame);
        if (rv == 0)
            frame_reader_settle(&f.input);
    }
    assert_int_equal(rv, 1);
    check_frame(&frame, 7);
    frame_reader_settle(&f.input);
    slice_unref(&frame.payload);
    bytes_close(&bytes);
    fixture_close(&f);
}

/* The bytes of a frame's first read must be copied to the frame's own buffer, so a short first read saves
 * copying. */
TEST_BOTH_READERS(test_reader_limits_size_of_next_read_after_large_frame)
{
    enum { FRAME_BYTES = 256 * 1024, SHORT_READ_BYTES = 8 * 1024 };
    struct fixture f;
    struct frame frame;
    struct bytes out;
    fixture_init(&f);
    bytes_init(&out);
    for (uint64_t n = 0; n < 5; n++) {
        append_frame(&out, n, 10, FRAME_BYTES);
        append_frame(&out, n + 1, 10, FRAME_BYTES); /* A second frame follows immediately. */
        size_t frame_bytes = out.size / 2;
        size_t first = feed(&f.input, out.data, out.size);
        if (n > 0)
            assert_true(first <= SHORT_READ_BYTES);
        for (size_t sent = first; sent < frame_bytes;) {
            assert_int_equal(native_frame_next(&f.input, &frame), 0);
            frame_reader_settle(&f.input);
            sent += feed(&f.input, out.data + sent, frame_bytes - sent);
        }
        assert_int_equal(native_frame_next(&f.input, &frame), 1);
        check_frame(&frame, n);
        slice_unref(&frame.payload);
        frame_reader_settle(&f.input);
        bytes_clear(&out);
    }
    bytes_close(&out);
    fixture_close(&f);
}

TEST(test_pooled_reader_does_not_allocate_frame_before_data_arrives)
{
    struct fixture f;
    struct frame frame;
    unsigned char head[FRAME_HEAD_SIZE + 1] = {0};
    fixture_init(&f);
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 20, 70 * MIB);
    assert_int_equal(feed(&f.input, head, sizeof(head)), sizeof(head));
    assert_int_equal(native_frame_next(&f.input, &frame), 0);
    frame_reader_settle(&f.input);
    assert_in_range(frame_reader_held(&f.input), 1, READ_FIRST_GROWTH);
    assert_int_equal(f.pool.held_bytes, frame_reader_held(&f.input));
    fixture_close(&f);
}

/* The log's cache may keep a batch for a long time. A small payload is copied so that it does not keep a
 * whole read buffer alive. */
TEST(test_pooled_reader_copies_small_payload)
{
    struct fixture f;
    struct bytes bytes;
    struct frame frame;
    fixture_init(&f);
    bytes_init(&bytes);
    append_frame(&bytes, 1, 10, 500);
    feed(&f.input, bytes.data, bytes.size);
    assert_int_equal(native_frame_next(&f.input, &frame), 1);
    assert_true(frame.payload.owner->capacity <= 4 * frame.payload.size);
    frame_reader_settle(&f.input);
    assert_int_equal(frame_reader_held(&f.input), 0); /* An idle reader holds no memory. */
    slice_unref(&frame.payload);
    bytes_close(&bytes);
    fixture_close(&f);
}

TEST_WITH(test_dedicated_reader_returns_small_payload_without_copy, use_no_pool, NULL)
{
    struct fixture f;
    struct bytes bytes;
    struct frame frame;
    fixture_init(&f);
    bytes_init(&bytes);
    append_frame(&bytes, 1, 10, 500);
    feed(&f.input, bytes.data, bytes.size);
    assert_int_equal(native_frame_next(&f.input, &frame), 1);
    assert_ptr_equal(frame.payload.data, frame.header + 10);
    slice_unref(&frame.payload);
    bytes_close(&bytes);
    fixture_close(&f);
}

TEST_WITH(test_dedicated_reader_allocates_large_frame_once, use_no_pool, NULL)
{
    struct fixture f;
    unsigned char head[FRAME_HEAD_SIZE];
    fixture_init(&f);
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 0, 8 * MIB);
    feed(&f.input, head, sizeof(head));
    frame_reader_settle(&f.input);
    assert_int_equal(frame_reader_held(&f.input), FRAME_HEAD_SIZE + 8 * MIB);
    fixture_close(&f);
}

static int first_result(const void *data, size_t size)
{
    struct fixture f;
    struct frame frame;
    fixture_init(&f);
    feed(&f.input, data, size);
    int rv = native_frame_next(&f.input, &frame);
    if (rv == 1)
        slice_unref(&frame.payload);
    frame_reader_settle(&f.input);
    assert_true(frame_reader_held(&f.input) < MIB); /* Nothing was allocated for the announced size. */
    fixture_close(&f);
    return rv;
}

TEST_BOTH_READERS(test_invalid_length_is_rejected_before_allocation)
{
    unsigned char head[FRAME_HEAD_SIZE];
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 0, (size_t)1 << 30);
    assert_int_equal(first_result(head, sizeof(head)), ERR_TOO_LARGE);
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, MAX_HEADER + 1, 0);
    assert_int_equal(first_result(head, sizeof(head)), ERR_TOO_LARGE);
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 10, 0);
    store_le32(head + 4, 1000); /* The header is longer than the frame. */
    assert_int_equal(first_result(head, sizeof(head)), ERR_PROTOCOL);
    memset(head, 0, sizeof(head));
    assert_int_equal(first_result(head, sizeof(head)), ERR_PROTOCOL);
}

TEST_BOTH_READERS(test_first_bytes_identify_other_protocol)
{
    struct fixture f;
    fixture_init(&f);
    feed(&f.input, (const unsigned char *)"GET", 3);
    assert_null(frame_reader_first(&f.input)); /* Three bytes are too few to identify the protocol. */
    frame_reader_settle(&f.input);
    feed(&f.input, (const unsigned char *)" / HTTP/1.1\r\n", 13);
    assert_string_equal(frame_sniff_foreign(frame_reader_first(&f.input)), "HTTP");
    fixture_close(&f);
}

TEST_BOTH_READERS(test_reader_stays_within_limits_on_corrupt_input)
{
    struct prng prng;
    prng_init(&prng, seed);
    for (int round = 0; round < 2000; round++) {
        struct fixture f;
        struct bytes bytes;
        struct frame frame;
        fixture_init(&f);
        bytes_init(&bytes);
        for (int i = 0; i < 5; i++)
            append_frame(&bytes, prng_next(&prng), prng_below(&prng, 50), prng_below(&prng, 500));
        for (uint64_t i = prng_below(&prng, 40); i > 0; i--)
            bytes.data[prng_below(&prng, bytes.size)] = (unsigned char)prng_next(&prng);
        int rv = 0;
        for (size_t sent = 0; sent < bytes.size && rv >= 0;) {
            size_t left = bytes.size - sent, read_size = 1 + prng_below(&prng, 300);
            sent += feed(&f.input, bytes.data + sent, left < read_size ? left : read_size);
            while ((rv = native_frame_next(&f.input, &frame)) == 1)
                slice_unref(&frame.payload);
            frame_reader_settle(&f.input);
            assert_true(frame_reader_held(&f.input) <= (is_pooled ? READ_FIRST_GROWTH : FRAME_MAX_SIZE));
        }
        bytes_close(&bytes);
        fixture_close(&f);
    }
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
