/* Tests that a node can read any journal that it has written, and rejects one that does not fit in memory. */
#include "node/storage/inspect/inspect.h"
#include "node/storage/journal/journal_format.h"
#include "tests/unit/storage/helper_journal.h"
#include <stdlib.h>
#include <string.h>

static const uint64_t gib = 1 << 30;

static void close_with_size(struct fixture *f, uint64_t file_bytes, uint64_t memory_bytes)
{
    fixture_sync_journal(f, journal_put_hard_state(f->journal, 7, 3, 1));
    fixture_close_journal(f);
    f->faults.claimed_size = file_bytes;
    f->faults.memory_bytes = memory_bytes;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_large_journal_that_fits_in_memory_opens)
{
    struct fixture *f = *state;
    struct error error;

    close_with_size(f, gib + 1, 4 * gib);
    int status = fixture_try_journal(f, &error);
    if (status != 0)
        fail_msg("%s", error.message);
    fixture_expect_group(f, 7, 3, 1, 0, false, "");
}

TEST(test_large_journal_that_fits_in_memory_can_be_inspected)
{
    struct fixture *f = *state;
    const struct inspect_callbacks callbacks = {0};
    struct inspect_summary summary;
    struct error error;

    close_with_size(f, gib + 1, 4 * gib);
    int status = inspect_path(f->env, f->journal_path, &callbacks, NULL, &summary, &error);
    if (status != 0)
        fail_msg("%s", error.message);
    assert_int_equal(summary.journal_records, 1);
}

TEST(test_large_journal_that_exceeds_memory_is_rejected_with_advice)
{
    struct fixture *f = *state;
    struct error error;

    close_with_size(f, 2 * gib, 4 * gib);
    assert_int_equal(fixture_try_journal(f, &error), ERR_TOO_LARGE);
    assert_non_null(strstr(error.message, "has 2048 MiB"));
    assert_non_null(strstr(error.message, "6144 MiB of memory"));
    f->faults.claimed_size = 0;
    fixture_open_journal(f);
    fixture_expect_group(f, 7, 3, 1, 0, false, "");
}

/* ---- state that exceeds one frame ---- */

enum { FRAME_BYTES = 200, GROUPS = 20 };

static void put_in_one_flush(struct fixture *f)
{
    struct journal_options options = {.env = f->env, .path = f->journal_path, .frame_bytes = FRAME_BYTES};
    struct error error;
    uint64_t sequence = 0;

    fixture_close_journal(f);
    assert_int_equal(journal_open(&options, &f->journal, &error), 0);
    for (uint64_t id = 1; id <= GROUPS; id++)
        sequence = journal_put_hard_state(f->journal, id, 3, id);
    fixture_sync_journal(f, sequence);
}

/* Checks the frame sizes and returns the end of the last frame that has records. */
static size_t check_frames(const struct fixture *f)
{
    size_t size = (size_t)helper_file_size(f->journal_path), at = JOURNAL_HEADER_SIZE, end = 0;
    unsigned char *content = helper_content(f->journal_path, size);
    struct reader body;
    uint64_t frame_number;
    struct journal_header header;

    assert_int_equal(journal_header_decode(content, size, &header), 0);
    while (journal_frame_decode(content + at, size - at, header.id, &frame_number, &body) == 0) {
        assert_in_range(reader_left(&body), 0, 2 * FRAME_BYTES);
        at += JOURNAL_FRAME_HEADER_SIZE + reader_left(&body);
        end = reader_left(&body) > 0 ? at : end;
    }
    free(content);
    return end;
}

TEST(test_large_journal_flush_is_split_into_several_frames)
{
    struct fixture *f = *state;

    put_in_one_flush(f);
    fixture_sync_journal(f, journal_put_hard_state(f->journal, GROUPS + 1, 3, GROUPS + 1));
    check_frames(f);
    fixture_reopen_journal(f);
    for (uint64_t id = 1; id <= GROUPS + 1; id++)
        fixture_expect_group(f, id, 3, id, 0, false, "");
}

TEST(test_journal_corruption_in_last_compacted_frame_is_detected)
{
    struct fixture *f = *state;
    struct error error;

    put_in_one_flush(f);
    fixture_close_journal(f);
    size_t end = check_frames(f);
    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        helper_flip(fixture_journal_copy(f, i), end - 1, 1);
    assert_int_equal(fixture_try_journal(f, &error), ERR_CORRUPT);
    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        helper_flip(fixture_journal_copy(f, i), end - 1, 1);
    fixture_open_journal(f);
}
