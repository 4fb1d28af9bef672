/* Tests that durable journal state survives a restart, and that concurrent puts share syncs. */
#include "node/storage/journal/journal_format.h"
#include "node/storage/journal/journal_internal.h"
#include "proto/crc32c.h"
#include "tests/unit/storage/helper_journal.h"
#include <stdio.h>
#include <string.h>

static struct slice text_slice(const char *text)
{
    return slice_copy(text, strlen(text));
}

static void count_group(void *data, uint64_t raft_group_id)
{
    (void)raft_group_id;
    ++*(int *)data;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_journal_state_survives_reopen)
{
    struct fixture *f = *state;
    struct slice snapshot = text_slice("a snapshot");
    int groups = 0;

    fixture_expect_group(f, 7, 0, 0, 0, false, "");
    uint64_t first = journal_put_hard_state(f->journal, 7, 3, 1);
    fixture_expect_group(f, 7, 3, 1, 0, false, ""); /* A put is visible before it is durable. */
    assert_true(journal_durable(f->journal) < first);
    journal_put_snapshot(f->journal, 7, snapshot);
    journal_put_durable_index_lazy(f->journal, 7, 55);
    journal_put_hard_state(f->journal, 8, 1, 2);
    journal_put_hard_state(f->journal, 9, 1, 2);
    journal_delete_group(f->journal, 9);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 8, true));
    slice_unref(&snapshot);
    for (int i = 0; i < 2; i++) {
        fixture_reopen_journal(f);
        fixture_expect_group(f, 7, 3, 1, 55, false, "a snapshot");
        fixture_expect_group(f, 8, 1, 2, 0, true, "");
        fixture_expect_group(f, 9, 0, 0, 0, false, "");
        groups = 0;
        journal_each(f->journal, count_group, &groups);
        assert_int_equal(groups, 2);
    }
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 8, false));
    fixture_reopen_journal(f);
    fixture_expect_group(f, 8, 1, 2, 0, false, "");
}

static void expect_fetched(struct fixture *f, uint64_t from, uint64_t after_term)
{
    struct journal_group g;

    journal_get(f->journal, 7, &g);
    assert_int_equal(g.fetched_from, from);
    assert_int_equal(g.fetched_after_term, after_term);
}

TEST(test_journal_fetched_index_survives_reopen)
{
    struct fixture *f = *state;

    expect_fetched(f, 0, 0);
    fixture_sync_journal(f, journal_put_fetched(f->journal, 7, 812, 3));
    fixture_reopen_journal(f);
    expect_fetched(f, 812, 3);
    fixture_sync_journal(f, journal_put_fetched(f->journal, 7, 0, 0));
    fixture_reopen_journal(f);
    expect_fetched(f, 0, 0);
}

/* The snapshot slice from journal_get may be passed to a put. */
TEST(test_journal_put_accepts_snapshot_returned_by_journal_get)
{
    struct fixture *f = *state;
    struct slice snapshot = text_slice("the snapshot");
    struct journal_group g;

    journal_put_snapshot(f->journal, 7, snapshot);
    slice_unref(&snapshot);
    journal_get(f->journal, 7, &g);
    fixture_sync_journal(f, journal_put_snapshot(f->journal, 7, g.snapshot));
    fixture_expect_group(f, 7, 0, 0, 0, false, "the snapshot");
}

TEST(test_journal_puts_for_many_groups_share_syncs)
{
    struct fixture *f = *state;
    uint64_t last = 0;

    f->faults.syncs = 0;
    for (uint64_t id = 0; id < 1000; id++)
        last = journal_put_hard_state(f->journal, id, id, id % 3);
    fixture_sync_journal(f, last);
    assert_in_range(f->faults.syncs, JOURNAL_COPIES, 3 * JOURNAL_COPIES);
    fixture_reopen_journal(f);
    for (uint64_t id = 0; id < 1000; id++)
        fixture_expect_group(f, id, id, id % 3, 0, false, "");
}

/* Checks that a lazy put is written by the flush of the next non-lazy put. Returns false if the check is
 * inconclusive, because the disk was so slow that the timer for lazy puts may have fired. */
static bool lazy_put_shares_next_flush(struct fixture *f)
{
    f->faults.syncs = 0;
    uint64_t start_ns = env_clock_ns(f->env);
    uint64_t lazy = journal_put_snapshot_lazy(f->journal, 7, slice_none());
    for (int i = 0; i < 10; i++)
        helper_run_once(f->env);
    unsigned before = f->faults.syncs;
    fixture_sync_journal(f, journal_put_hard_state(f->journal, 8, 1, 1));
    assert_true(journal_durable(f->journal) > lazy);
    if (env_clock_ns(f->env) - start_ns >= 900 * MS)
        return false;
    assert_int_equal(before, 0);
    assert_int_equal(f->faults.syncs, JOURNAL_COPIES);
    return true;
}

TEST(test_lazy_journal_put_triggers_no_immediate_sync)
{
    struct fixture *f = *state;
    int attempts = 1;

    while (!lazy_put_shares_next_flush(f))
        assert_true(++attempts < 20);
    /* If no other put triggers a flush, the lazy put is flushed after about a second. */
    uint64_t start_ns = env_clock_ns(f->env);
    fixture_sync_journal(f, journal_put_snapshot_lazy(f->journal, 7, slice_none()));
    assert_true(env_clock_ns(f->env) - start_ns >= 500 * MS);
}

TEST(test_large_lazy_snapshot_does_not_stay_in_the_buffers)
{
    static unsigned char state_bytes[2 << 20];
    struct fixture *f = *state;
    struct journal *j = f->journal;
    struct slice snapshot = slice_copy(state_bytes, sizeof(state_bytes));

    uint64_t sequence = journal_put_snapshot_lazy(j, 7, snapshot);
    assert_true(j->urgent);
    fixture_sync_journal(f, sequence);
    assert_true(j->pending.capacity + j->flushing.capacity + j->flush.image.capacity < sizeof(state_bytes));
    slice_unref(&snapshot);
}

TEST(test_journal_close_flushes_lazy_puts)
{
    struct fixture *f = *state;

    journal_put_durable_index_lazy(f->journal, 7, 99);
    fixture_reopen_journal(f);
    fixture_expect_group(f, 7, 0, 0, 99, false, "");
}

struct ordered {
    struct journal_wait wait;
    int *counter;
    int order;
};

static void on_waited(struct journal_wait *wait, int status)
{
    assert_int_equal(status, 0);
    struct ordered *o = (struct ordered *)wait;

    o->order = ++*o->counter;
}

TEST(test_journal_waits_complete_in_sequence_order)
{
    struct fixture *f = *state;
    int counter = 0;
    struct ordered a = {.counter = &counter}, b = {.counter = &counter}, c = {.counter = &counter};

    uint64_t first = journal_put_hard_state(f->journal, 1, 1, 1);
    uint64_t second = journal_put_hard_state(f->journal, 2, 1, 1);
    journal_wait(f->journal, &b.wait, second, on_waited);
    journal_wait(f->journal, &a.wait, first, on_waited);
    journal_wait(f->journal, &c.wait, second, on_waited);
    journal_wait_stop(&c.wait);
    assert_int_equal(counter, 0);
    RUN_UNTIL(f->env, counter == 2);
    assert_int_equal(a.order, 1);
    assert_int_equal(b.order, 2);
    assert_int_equal(c.order, 0);
    journal_wait(f->journal, &c.wait, second, on_waited);
    assert_int_equal(c.order, 3);
}

TEST(test_journal_is_compacted_after_it_grows)
{
    struct fixture *f = *state;
    uint64_t term = 0;
    uint64_t before = 0;
    struct slice snapshot = slice_copy("0123456789", 10);

    journal_put_wiped(f->journal, 7);
    journal_put_corrupt_frozen(f->journal, 998, 3, 100);
    journal_put_snapshot(f->journal, 999, snapshot);
    slice_unref(&snapshot);
    for (;;) {
        term++;
        for (uint64_t id = 1; id <= 500; id++)
            journal_put_hard_state(f->journal, id, term, id);
        fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, term, 1));
        uint64_t size = helper_file_size(f->journal_path);
        if (size < before)
            break;
        assert_true(size < 4 << 20);
        before = size;
    }
    assert_true(before >= 768 << 10);
    assert_true(helper_file_size(f->journal_path) < before / 4);
    /* Later puts go to the new file. */
    fixture_sync_journal(f, journal_put_hard_state(f->journal, 500, term + 7, 500));
    fixture_reopen_journal(f);
    for (uint64_t id = 1; id < 500; id++)
        fixture_expect_group(f, id, term, id, 0, id == 7, "");
    fixture_expect_group(f, 500, term + 7, 500, 0, false, "");
    fixture_expect_group(f, 999, 0, 0, 0, false, "0123456789");
    struct journal_group g;
    journal_get(f->journal, 7, &g);
    assert_true(g.corrupt && g.wiped);
    assert_int_equal(g.known_end_index, 0);
    journal_get(f->journal, 998, &g);
    assert_true(g.corrupt && g.is_frozen && !g.wiped);
    assert_int_equal(g.known_end_index, 100);
}

/* The live state alone exceeds the size threshold for a journal's first compaction. */
TEST(test_journal_is_compacted_even_with_many_groups)
{
    struct fixture *f = *state;
    enum { GROUPS = 6000, MOST_BYTES = 8 << 20 };
    uint64_t written = 0;

    for (uint64_t term = 1; written < 2 * MOST_BYTES; term++) {
        for (uint64_t id = 1; id <= GROUPS; id++)
            journal_put_hard_state(f->journal, id, term, id);
        written += GROUPS * (JOURNAL_RECORD_HEADER_SIZE + 16);
        fixture_sync_journal(f, journal_put_hard_state(f->journal, 1, term, 1));
        assert_true(helper_file_size(f->journal_path) < MOST_BYTES);
    }
}
