/* Tests the journal's state for a corrupt replica: where its log ended before the corruption, and whether its
 * disk was replaced. */
#include "tests/unit/storage/helper_journal.h"

static void expect_end(struct fixture *f, bool corrupt, uint64_t term, uint64_t index)
{
    struct journal_group g;

    journal_get(f->journal, 7, &g);
    assert_int_equal(g.corrupt, corrupt);
    assert_int_equal(g.known_end_term, term);
    assert_int_equal(g.known_end_index, index);
}

static void put_end(struct fixture *f, uint64_t term, uint64_t index)
{
    fixture_sync_journal(f, journal_put_corrupt_with_end(f->journal, 7, term, index));
}

TEST_FIXTURE(fixture_create, fixture_destroy);

/* The recorded log end never moves backwards. If it is recorded as unknown, it stays unknown until the
 * replica is repaired. */
TEST(test_log_end_before_corruption_survives_reopen_and_never_decreases)
{
    struct fixture *f = *state;

    put_end(f, 3, 100);
    fixture_reopen_journal(f);
    expect_end(f, true, 3, 100);
    put_end(f, 3, 99);
    put_end(f, 2, 200);
    expect_end(f, true, 3, 100);
    put_end(f, 4, 50);
    fixture_reopen_journal(f);
    expect_end(f, true, 4, 50);
    put_end(f, 4, 0);
    expect_end(f, true, 0, 0);
    put_end(f, 5, 60);
    fixture_reopen_journal(f);
    expect_end(f, true, 0, 0);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, false));
    expect_end(f, false, 0, 0);
    put_end(f, 3, 100);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, true));
    fixture_reopen_journal(f);
    expect_end(f, true, 0, 0);
}

static void put_frozen_end(struct fixture *f, uint64_t term, uint64_t index)
{
    fixture_sync_journal(f, journal_put_corrupt_frozen(f->journal, 7, term, index));
}

static void expect_frozen(struct fixture *f, bool is_frozen)
{
    struct journal_group g;

    journal_get(f->journal, 7, &g);
    assert_int_equal(g.is_frozen, is_frozen);
}

/* While the log is frozen (nothing has been appended since its end was recorded), further data loss does not
 * invalidate the recorded end. */
TEST(test_log_end_before_corruption_stays_known_until_next_append)
{
    struct fixture *f = *state;

    put_frozen_end(f, 3, 100);
    fixture_reopen_journal(f);
    expect_end(f, true, 3, 100);
    expect_frozen(f, true);
    put_frozen_end(f, 0, 0);
    put_frozen_end(f, 3, 50);
    expect_end(f, true, 3, 100);
    put_frozen_end(f, 3, 101);
    fixture_reopen_journal(f);
    expect_end(f, true, 3, 101);
    expect_frozen(f, true);
    put_end(f, 0, 0);
    fixture_reopen_journal(f);
    expect_end(f, true, 3, 101);
    expect_frozen(f, false);
    put_frozen_end(f, 3, 60);
    expect_frozen(f, true);
    put_end(f, 3, 101);
    put_frozen_end(f, 0, 0);
    expect_end(f, true, 0, 0);
    expect_frozen(f, false);
}

/* The frozen flag protects the recorded log end from being invalidated, so it is not set if that end is
 * unknown. */
TEST(test_unknown_log_end_is_never_marked_frozen)
{
    struct fixture *f = *state;

    put_frozen_end(f, 0, 0);
    expect_end(f, true, 0, 0);
    expect_frozen(f, false);
    put_frozen_end(f, 3, 100);
    expect_end(f, true, 0, 0);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, false));
    put_frozen_end(f, 3, 100);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, false));
    expect_frozen(f, false);
    put_frozen_end(f, 0, 0);
    expect_end(f, true, 0, 0);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, false));
    put_frozen_end(f, 3, 100);
    fixture_sync_journal(f, journal_put_wiped(f->journal, 7));
    put_frozen_end(f, 3, 100);
    fixture_reopen_journal(f);
    expect_end(f, true, 0, 0);
    expect_frozen(f, false);
}

static void expect_wiped(struct fixture *f, bool corrupt, bool wiped)
{
    struct journal_group g;

    fixture_reopen_journal(f);
    journal_get(f->journal, 7, &g);
    assert_int_equal(g.corrupt, corrupt);
    assert_int_equal(g.wiped, wiped);
    assert_int_equal(g.known_end_index, 0);
}

/* Further corruption must not clear the wiped flag. */
TEST(test_journal_wiped_flag_persists_until_repair)
{
    struct fixture *f = *state;

    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, true));
    expect_wiped(f, true, false);
    fixture_sync_journal(f, journal_put_wiped(f->journal, 7));
    expect_wiped(f, true, true);
    put_end(f, 3, 100);
    expect_wiped(f, true, true);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, true));
    expect_wiped(f, true, true);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, false));
    expect_wiped(f, false, false);
    fixture_sync_journal(f, journal_put_corrupt(f->journal, 7, true));
    expect_wiped(f, true, false);
}
