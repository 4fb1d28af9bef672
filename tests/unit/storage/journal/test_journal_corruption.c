/* Tests journal recovery: a torn tail is discarded, a frame with one intact copy is restored, and the loss
 * of both copies of a frame is rejected. */
#include "node/storage/journal/journal_format.h"
#include "tests/unit/storage/helper_journal.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

/* Writes three frames with terms 1, 2 and 3, and stores their end positions in `ends`. */
static void three_frames(struct fixture *f, uint64_t ends[4])
{
    ends[0] = JOURNAL_HEADER_SIZE;
    for (uint64_t term = 1; term <= 3; term++) {
        fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, term, 1));
        ends[term] = ends[term - 1] + JOURNAL_FRAME_HEADER_SIZE + JOURNAL_RECORD_HEADER_SIZE + 16;
    }
    fixture_close_journal(f);
}

static void read_file(const char *path, uint64_t position, unsigned char *data, size_t size)
{
    FILE *in = fopen(path, "rb");

    assert_non_null(in);
    fseek(in, (long)position, SEEK_SET);
    assert_int_equal(fread(data, 1, size, in), size);
    fclose(in);
}

/* Tears the last frame at every byte, in the first `copies` copies only. */
static void tear_tail(struct fixture *f, unsigned copies)
{
    static unsigned char zeros[64];
    unsigned char frame[64];
    uint64_t ends[4];

    three_frames(f, ends);
    size_t size = ends[3] - ends[2];
    read_file(f->journal_path, ends[2], frame, size);
    for (size_t kept = 0; kept < size - 1; kept++) {
        for (unsigned i = 0; i < copies; i++) {
            helper_fill(fixture_journal_copy(f, i), ends[2], frame, kept);
            helper_fill(fixture_journal_copy(f, i), ends[2] + kept, zeros, size - kept);
        }
        fixture_open_journal(f);
        fixture_expect_group(f, 1, copies == JOURNAL_COPIES ? 2 : 3, 1, 0, false, "");
        fixture_close_journal(f);
    }
    fixture_open_journal(f);
    fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, 9, 1));
    fixture_reopen_journal(f);
    fixture_expect_group(f, 1, 9, 1, 0, false, "");
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_journal_discards_last_frame_torn_at_any_byte)
{
    tear_tail(*state, JOURNAL_COPIES);
}

TEST(test_journal_uses_other_copy_when_one_has_torn_tail)
{
    tear_tail(*state, 1);
}

static uint64_t read_id(const struct fixture *f)
{
    unsigned char bytes[JOURNAL_HEADER_SIZE];
    struct journal_header header;

    read_file(f->journal_path, 0, bytes, sizeof(bytes));
    assert_int_equal(journal_header_decode(bytes, sizeof(bytes), &header), 0);
    return header.id;
}

/* A snapshot holds bytes of clients, who can study the journal of a node of their own. */
TEST(test_journal_ignores_frame_forged_inside_torn_snapshot)
{
    struct fixture *f = *state;
    struct bytes forged = {0};

    journal_frame_encode(&forged, read_id(f), 1000, &(struct bytes){0});
    fixture_close_journal(f);
    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        assert_int_equal(remove(fixture_journal_copy(f, i)), 0);
    fixture_open_journal(f);
    struct slice snapshot = slice_copy(forged.data, forged.size);
    fixture_sync_journal(f, journal_put_snapshot(f->journal, 1, snapshot));
    fixture_close_journal(f);
    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        helper_flip(fixture_journal_copy(f, i), JOURNAL_HEADER_SIZE, 1);
    fixture_open_journal(f);
    fixture_expect_group(f, 1, 0, 0, 0, false, "");
    slice_unref(&snapshot);
    bytes_close(&forged);
}

/* ---- later versions ---- */

/* Appends the fourth frame to one copy only, where it could also pass for a torn tail or for corruption. */
static void expect_unsupported(struct fixture *f, uint64_t at, unsigned type, uint64_t first_number,
                               size_t size)
{
    unsigned char payload[JOURNAL_WAL_SIZE + 8] = {0};
    struct bytes body = {0}, frame = {0};
    struct error error;

    store_be64(payload, first_number);
    journal_record_encode(&body, (enum journal_record_type)type, 1, payload, size);
    journal_frame_encode(&frame, read_id(f), 4, &body);
    helper_fill(f->journal_path, at, frame.data, frame.size);
    assert_int_equal(fixture_try_journal(f, &error), ERR_UNSUPPORTED_VERSION);
    assert_non_null(strstr(error.message, "later version"));
    f->journal = NULL;
    unsigned char *content = helper_content(f->journal_path, at + frame.size);
    assert_memory_equal(content + at, frame.data, frame.size);
    free(content);
    bytes_close(&body);
    bytes_close(&frame);
}

TEST(test_journal_with_unknown_record_is_rejected_and_kept)
{
    struct fixture *f = *state;
    uint64_t ends[4];

    three_frames(f, ends);
    expect_unsupported(f, ends[3], JOURNAL_MARK, UINT8_MAX, 8);
    expect_unsupported(f, ends[3], JOURNAL_CORRUPT, 1 << 16, JOURNAL_CORRUPT_SIZE);
    for (unsigned type = 0; type <= UINT8_MAX; type++)
        if (type != JOURNAL_SNAPSHOT)
            expect_unsupported(f, ends[3], type, 0, JOURNAL_WAL_SIZE + 8);
}

/* ---- corruption of one copy ---- */

enum { VARIANTS = 7 };

/* Replaces the file with a valid, longer journal of another node. */
static void put_foreign(const char *path)
{
    struct bytes file, body, frame;

    bytes_init(&file);
    bytes_init(&body);
    bytes_init(&frame);
    journal_header_encode(&file, (struct journal_header){.first_frame_number = 1, .owner = 8, .id = 1});
    for (uint64_t frame_number = 1; frame_number < 9; frame_number++) {
        journal_frame_encode(&frame, 1, frame_number, &body);
        bytes_append(&file, frame.data, frame.size);
    }
    helper_truncate(path, 0);
    helper_fill(path, 0, file.data, file.size);
    bytes_close(&frame);
    bytes_close(&body);
    bytes_close(&file);
}

static void corrupt_copy(const char *path, unsigned variant, uint64_t at, uint64_t end)
{
    static const unsigned char zeros[256];

    switch (variant) {
    case 0:
        helper_flip(path, at, 16);
        return;
    case 1:
        helper_truncate(path, at);
        return;
    case 2:
        helper_fill(path, at, zeros, (size_t)(end - at));
        return;
    case 3:
        helper_fill(path, at, zeros, 1 + (size_t)(end - at) / 2);
        return;
    case 4:
        helper_fill(path, 0, "hello hello hello hello hello hello hello", 40);
        return;
    case 5:
        put_foreign(path);
        return;
    default:
        assert_int_equal(remove(path), 0);
    }
}

static void open_owned(struct fixture *f)
{
    struct journal_options options = {.env = f->env, .path = f->journal_path, .owner = 7};
    struct error error;

    if (journal_open(&options, &f->journal, &error) != 0)
        fail_msg("%s", error.message);
}

/* Corrupts one copy and lets the journal restore it. Then removes the other copy to prove that the restored
 * one is complete. */
static void check_copy_is_restored(struct fixture *f, unsigned copy, unsigned variant, uint64_t at,
                                   uint64_t end)
{
    struct journal_group g;
    uint64_t term;

    corrupt_copy(fixture_journal_copy(f, copy), variant, at, end);
    open_owned(f);
    journal_get(f->journal, 1, &g);
    if (g.term < 3)
        fail_msg("copy %u, variant %u, byte %llu: a vote was lost", copy, variant, (unsigned long long)at);
    term = g.term;
    /* This put becomes durable only after both copies are intact again. */
    fixture_sync_journal(f, journal_put_hard_state(f->journal, 2, 1, 1));
    fixture_close_journal(f);
    assert_int_equal(remove(fixture_journal_copy(f, !copy)), 0);
    open_owned(f);
    fixture_expect_group(f, 1, term, 1, 0, false, "");
    fixture_expect_group(f, 2, 1, 1, 0, false, "");
    for (uint64_t i = 1; i <= 3; i++)
        fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, term + i, 1));
    fixture_close_journal(f);
}

TEST(test_journal_restores_corrupt_copy_from_intact_one)
{
    struct fixture *f = *state;
    uint64_t ends[4];

    three_frames(f, ends);
    for (unsigned variant = 0; variant < VARIANTS; variant++)
        for (unsigned copy = 0; copy < JOURNAL_COPIES; copy++)
            for (uint64_t at = 0; at < ends[3]; at += variant < 4 ? 5 : ends[3])
                check_copy_is_restored(f, copy, variant, at, ends[3]);
    open_owned(f);
}

/* A frame is not lost as long as one copy has it. */
TEST(test_journal_merges_copies_that_lost_different_frames)
{
    struct fixture *f = *state;
    uint64_t ends[4];

    three_frames(f, ends);
    helper_flip(fixture_journal_copy(f, 0), ends[1] - 1, 1);
    helper_truncate(fixture_journal_copy(f, 1), ends[1]);
    fixture_open_journal(f);
    fixture_expect_group(f, 1, 3, 1, 0, false, "");
    fixture_reopen_journal(f);
    fixture_expect_group(f, 1, 3, 1, 0, false, "");
}

/* The last frame may exist only in the corrupt copy, because the other had no space for it. The journal must
 * still open, but no put becomes durable until there is space. */
TEST(test_corrupt_journal_copy_is_restored_once_full_disk_has_space)
{
    struct fixture *f = *state;
    uint64_t ends[4];

    three_frames(f, ends);
    helper_truncate(fixture_journal_copy(f, 0), ends[2]);
    helper_flip(fixture_journal_copy(f, 1), ends[0] + 1, 1);
    f->faults.write_error = ERR_NO_SPACE;
    fixture_open_journal(f);
    fixture_reopen_journal(f);
    fixture_expect_group(f, 1, 3, 1, 0, false, "");
    uint64_t sequence = journal_put_hard_state(f->journal, 2, 7, 1);
    RUN_UNTIL(f->env, journal_waits_for_space(f->journal));
    assert_true(journal_durable(f->journal) < sequence);
    f->faults.write_error = 0;
    fixture_sync_journal(f, sequence);
    fixture_close_journal(f);
    assert_int_equal(remove(fixture_journal_copy(f, 1)), 0);
    fixture_open_journal(f);
    fixture_expect_group(f, 1, 3, 1, 0, false, "");
}

/* A copy restored from a backup is valid, but its votes are outdated. */
TEST(test_journal_does_not_use_stale_copy)
{
    struct fixture *f = *state;
    unsigned char old[JOURNAL_HEADER_SIZE];
    struct error error;
    uint64_t ends[4];

    three_frames(f, ends);
    read_file(f->journal_path, 0, old, sizeof(old));
    for (unsigned copy = 0; copy < JOURNAL_COPIES; copy++) {
        helper_truncate(fixture_journal_copy(f, copy), 0);
        helper_fill(fixture_journal_copy(f, copy), 0, old, sizeof(old));
        fixture_open_journal(f);
        fixture_expect_group(f, 1, 3, 1, 0, false, "");
        fixture_sync_journal(f, journal_put_hard_state(f->journal, 2, 1, 1));
        fixture_close_journal(f);
    }
    helper_truncate(fixture_journal_copy(f, 0), 0);
    helper_fill(fixture_journal_copy(f, 0), 0, old, sizeof(old));
    helper_flip(fixture_journal_copy(f, 1), JOURNAL_HEADER_SIZE, 1);
    assert_int_equal(fixture_try_journal(f, &error), ERR_CORRUPT);
    assert_non_null(strstr(error.message, "is older"));
    put_foreign(fixture_journal_copy(f, 0)); /* The fixture does not check the owner. */
    assert_int_equal(fixture_try_journal(f, &error), ERR_CORRUPT);
    assert_non_null(strstr(error.message, "not a copy of the same journal"));
    f->journal = NULL;
}

/* A directory has the name of a journal copy, so the copy cannot be recreated. Only the operator may remove
 * that directory. */
TEST(test_journal_fails_to_open_if_copy_is_a_directory)
{
    struct fixture *f = *state;
    struct error error;
    uint64_t ends[4];

    three_frames(f, ends);
    for (unsigned copy = 0; copy < JOURNAL_COPIES; copy++) {
        assert_int_equal(remove(fixture_journal_copy(f, copy)), 0);
        assert_int_equal(mkdir(fixture_journal_copy(f, copy), 0755), 0);
        assert_int_equal(fixture_try_journal(f, &error), ERR_NOT_A_FILE);
        assert_non_null(strstr(error.message, fixture_journal_copy(f, copy)));
        assert_non_null(strstr(error.message, "not a regular file: move it away"));
        f->journal = NULL;
        assert_int_equal(remove(fixture_journal_copy(f, copy)), 0);
        fixture_open_journal(f);
        fixture_expect_group(f, 1, 3, 1, 0, false, "");
        fixture_close_journal(f);
    }
    fixture_open_journal(f);
}

/* ---- corruption of both copies ---- */

TEST(test_journal_merges_copies_that_are_corrupt_in_different_frames)
{
    struct fixture *f = *state;
    uint64_t ends[4];

    three_frames(f, ends);
    for (unsigned first = 0; first < 4; first++) { /* The header, and each frame. */
        for (unsigned second = 0; second < 4; second++) {
            if (first == second)
                continue;
            helper_flip(fixture_journal_copy(f, 0), ends[first] - 1 - prng_below(&f->prng, 36), 1);
            helper_flip(fixture_journal_copy(f, 1), ends[second] - 1 - prng_below(&f->prng, 36), 1);
            fixture_open_journal(f);
            fixture_expect_group(f, 1, 3, 1, 0, false, "");
            fixture_close_journal(f);
        }
    }
    fixture_open_journal(f);
}

TEST(test_journal_merges_copies_with_different_unreadable_pages)
{
    static unsigned char large[3 * 4096];
    struct fixture *f = *state;
    struct slice snapshot = slice_copy(large, sizeof(large));
    struct journal_group g;

    fixture_sync_journal(f, journal_put_snapshot(f->journal, 1, snapshot));
    fixture_sync_journal(f, journal_put_snapshot(f->journal, 2, snapshot));
    fixture_close_journal(f);
    slice_unref(&snapshot);
    faults_make_unreadable(&f->faults, fixture_journal_copy(f, 0), 0);
    faults_make_unreadable(&f->faults, fixture_journal_copy(f, 1), 4 * 4096);

    fixture_open_journal(f);
    for (uint64_t id = 1; id <= 2; id++) {
        journal_get(f->journal, id, &g);
        assert_int_equal(g.snapshot.size, sizeof(large));
    }
}

TEST(test_journal_fails_to_open_if_both_copies_are_corrupt)
{
    struct fixture *f = *state;
    uint64_t ends[4];
    struct error error;

    three_frames(f, ends);
    for (uint64_t at = 0; at < ends[2]; at++) {
        unsigned char mask = (unsigned char)(1u << prng_below(&f->prng, 8));
        for (unsigned copy = 0; copy < JOURNAL_COPIES; copy++)
            helper_flip(fixture_journal_copy(f, copy), at, mask);
        int status = fixture_try_journal(f, &error);
        if (status == 0)
            print_error("flip at %llu was not detected\n", (unsigned long long)at);
        assert_int_equal(status, ERR_CORRUPT);
        assert_non_null(strstr(error.message, fixture_journal_copy(f, 0)));
        assert_non_null(strstr(error.message, fixture_journal_copy(f, 1)));
        assert_non_null(strstr(error.message, "byte"));
        for (unsigned copy = 0; copy < JOURNAL_COPIES; copy++)
            helper_flip(fixture_journal_copy(f, copy), at, mask);
    }
    f->journal = NULL;
    fixture_open_journal(f);
    fixture_expect_group(f, 1, 3, 1, 0, false, "");
}

TEST(test_journal_loses_no_vote_after_bit_flip_in_page_cache)
{
    struct fixture *f = *state;
    uint64_t ends[4];

    three_frames(f, ends);
    for (uint64_t at = 0; at < ends[3]; at++) {
        f->faults.misread = (struct misread){.countdown = 1 + at % JOURNAL_COPIES, .byte = at};
        fixture_open_journal(f);
        fixture_expect_group(f, 1, 3, 1, 0, false, "");
        fixture_close_journal(f);
        assert_false(f->faults.misread.in_memory);
    }
    fixture_open_journal(f);
    fixture_expect_group(f, 1, 3, 1, 0, false, "");
}

TEST(test_journal_with_invalid_headers_is_rejected)
{
    struct fixture *f = *state;
    struct error error;

    fixture_close_journal(f);
    for (unsigned copy = 0; copy < JOURNAL_COPIES; copy++)
        helper_truncate(fixture_journal_copy(f, copy), 0);
    assert_int_equal(fixture_try_journal(f, &error), ERR_CORRUPT);
    helper_fill(fixture_journal_copy(f, 0), 0, "hello hello hello hello hello hello hello", 40);
    assert_int_equal(fixture_try_journal(f, &error), ERR_CORRUPT);
    assert_int_equal(remove(fixture_journal_copy(f, 0)), 0);
    assert_int_equal(fixture_try_journal(f, &error), ERR_CORRUPT);
    f->journal = NULL;
}

TEST(test_journal_of_other_node_is_rejected)
{
    struct fixture *f = *state;
    struct journal_options options = {.env = f->env, .path = f->journal_path, .owner = UINT64_C(2) << 32 | 5};
    struct error error;

    fixture_close_journal(f);
    for (unsigned copy = 0; copy < JOURNAL_COPIES; copy++)
        put_foreign(fixture_journal_copy(f, copy)); /* Owned by node 0 of cluster 8. */
    assert_int_equal(journal_open(&options, &f->journal, &error), ERR_NODE_MISMATCH);
    assert_non_null(strstr(error.message, "journal belongs to node 0,"));
    options.owner = 9;
    assert_int_equal(journal_open(&options, &f->journal, &error), ERR_NODE_MISMATCH);
    assert_non_null(strstr(error.message, "another cluster"));
    f->journal = NULL;
}

TEST(test_journal_restores_copy_with_unreadable_page)
{
    struct fixture *f = *state;
    uint64_t ends[4];

    three_frames(f, ends);
    for (unsigned i = 0; i < JOURNAL_COPIES; i++) {
        /* The other copy's page holds only preallocated space. */
        faults_make_unreadable(&f->faults, fixture_journal_copy(f, i), 0);
        faults_make_unreadable(&f->faults, fixture_journal_copy(f, !i), 8192);
        fixture_open_journal(f);
        fixture_expect_group(f, 1, 3 + i, 1, 0, false, "");
        for (unsigned k = 0; k < JOURNAL_COPIES; k++)
            assert_int_equal(faults_unreadable_count(&f->faults, fixture_journal_copy(f, k)), 0);
        fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, 4, 1));
        fixture_close_journal(f);
    }
}

TEST(test_journal_does_not_take_unreadable_last_page_for_its_end)
{
    static unsigned char large[4096];
    struct fixture *f = *state;
    struct error error;
    struct slice snapshot = slice_copy(large, sizeof(large));

    fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, 1, 1));
    fixture_sync_journal(f, journal_put_snapshot(f->journal, 1, snapshot));
    fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, 2, 1));
    fixture_close_journal(f);
    slice_unref(&snapshot);
    for (unsigned i = 0; i < JOURNAL_COPIES; i++)
        faults_make_unreadable(&f->faults, fixture_journal_copy(f, i), 4096);
    assert_int_equal(fixture_try_journal(f, &error), ERR_CORRUPT);
    assert_non_null(strstr(error.message, "is unreadable at byte 4096"));
}
