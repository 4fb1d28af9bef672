/* What the journal keeps of a damaged replica: where its log had ended, if that is known, and whether its
 * disk is a new one. */
#include "tests/unit/storage/helper_journal.h"

static void expect_end(struct fixture *f, bool damaged, uint64_t term, uint64_t index)
{
    struct journal_group g;

    journal_get(f->journal, 7, &g);
    assert_int_equal(g.damaged, damaged);
    assert_int_equal(g.known_end_term, term);
    assert_int_equal(g.known_end_index, index);
}

static void put_end(struct fixture *f, uint64_t term, uint64_t index)
{
    fixture_sync_journal(f, journal_put_damaged_before(f->journal, 7, term, index));
}

/* It never goes back, and what is not known any more stays so until the replica is repaired. */
static void a_known_end_survives(void **state)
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
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, false));
    expect_end(f, false, 0, 0);
    put_end(f, 3, 100);
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, true));
    fixture_reopen_journal(f);
    expect_end(f, true, 0, 0);
}

static void put_end_at_rest(struct fixture *f, uint64_t term, uint64_t index)
{
    fixture_sync_journal(f, journal_put_damaged_at_rest(f->journal, 7, term, index));
}

static void expect_rest(struct fixture *f, bool at_rest)
{
    struct journal_group g;

    journal_get(f->journal, 7, &g);
    assert_int_equal(g.at_rest, at_rest);
}

/* While nothing is appended, the end stays known, whatever else turns out to be missing; and no longer. */
static void an_end_at_rest_stays_known(void **state)
{
    struct fixture *f = *state;

    put_end_at_rest(f, 3, 100);
    fixture_reopen_journal(f);
    expect_end(f, true, 3, 100);
    expect_rest(f, true);
    put_end_at_rest(f, 0, 0);
    put_end_at_rest(f, 3, 50);
    expect_end(f, true, 3, 100);
    put_end_at_rest(f, 3, 101);
    fixture_reopen_journal(f);
    expect_end(f, true, 3, 101);
    expect_rest(f, true);
    put_end(f, 0, 0);
    fixture_reopen_journal(f);
    expect_end(f, true, 3, 101);
    expect_rest(f, false);
    put_end_at_rest(f, 3, 60);
    expect_rest(f, true);
    put_end(f, 3, 101);
    put_end_at_rest(f, 0, 0);
    expect_end(f, true, 0, 0);
    expect_rest(f, false);
}

/* Where no end is known, there is none to keep. */
static void an_unknown_end_is_never_at_rest(void **state)
{
    struct fixture *f = *state;

    put_end_at_rest(f, 0, 0);
    expect_end(f, true, 0, 0);
    expect_rest(f, false);
    put_end_at_rest(f, 3, 100);
    expect_end(f, true, 0, 0);
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, false));
    put_end_at_rest(f, 3, 100);
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, false));
    expect_rest(f, false);
    put_end_at_rest(f, 0, 0);
    expect_end(f, true, 0, 0);
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, false));
    put_end_at_rest(f, 3, 100);
    fixture_sync_journal(f, journal_put_emptied(f->journal, 7));
    put_end_at_rest(f, 3, 100);
    fixture_reopen_journal(f);
    expect_end(f, true, 0, 0);
    expect_rest(f, false);
}

static void expect_emptied(struct fixture *f, bool damaged, bool emptied)
{
    struct journal_group g;

    fixture_reopen_journal(f);
    journal_get(f->journal, 7, &g);
    assert_int_equal(g.damaged, damaged);
    assert_int_equal(g.emptied, emptied);
    assert_int_equal(g.known_end_index, 0);
}

/* More damage does not make a replaced disk an old one. */
static void a_replaced_disk_is_one_until_it_is_repaired(void **state)
{
    struct fixture *f = *state;

    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, true));
    expect_emptied(f, true, false);
    fixture_sync_journal(f, journal_put_emptied(f->journal, 7));
    expect_emptied(f, true, true);
    put_end(f, 3, 100);
    expect_emptied(f, true, true);
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, true));
    expect_emptied(f, true, true);
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, false));
    expect_emptied(f, false, false);
    fixture_sync_journal(f, journal_put_damaged(f->journal, 7, true));
    expect_emptied(f, true, false);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_known_end_survives),
        TEST(an_end_at_rest_stays_known),
        TEST(an_unknown_end_is_never_at_rest),
        TEST(a_replaced_disk_is_one_until_it_is_repaired),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
