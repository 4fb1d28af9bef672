/* Tests that the torture test's bank verifier detects each kind of violation. */
#include "tests/torture/bank/verifier.h"

#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { CAPACITY = 10, ACKED = 0, UNKNOWN = 1, ABORTED = 2, OPEN = 3, FRESH = 4 };

struct fixture {
    struct bank_verifier verifier;
    struct bank_view view;
};

static void read_entry(struct fixture *f, uint64_t number, enum bank_side side)
{
    struct bank_entry entry = bank_entry_of(number, side);
    char text[BANK_ENTRY_SIZE];
    bank_view_read(&f->view, text, bank_entry_format(&entry, text));
}

static void read_transfer(struct fixture *f, uint64_t number)
{
    read_entry(f, number, BANK_CREDIT);
    read_entry(f, number, BANK_DEBIT);
}

static void acknowledge(struct fixture *f, uint64_t number)
{
    bank_verifier_record(&f->verifier, number, BANK_COMMIT_SENT);
    bank_verifier_record(&f->verifier, number, BANK_ACKNOWLEDGED);
}

static int set_up(void **state)
{
    struct fixture *f = *state = malloc(sizeof(*f));
    assert_non_null(f);
    bank_verifier_init(&f->verifier, CAPACITY);
    bank_view_init(&f->view, &f->verifier);
    acknowledge(f, ACKED);
    read_transfer(f, ACKED);
    bank_verifier_record(&f->verifier, UNKNOWN, BANK_COMMIT_SENT);
    bank_verifier_record(&f->verifier, ABORTED, BANK_COMMIT_SENT);
    bank_verifier_record(&f->verifier, ABORTED, BANK_ABORTED);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    bank_view_close(&f->view);
    bank_verifier_close(&f->verifier);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static struct bank_verdict check(struct fixture *f, bool is_clean)
{
    struct bank_verdict verdict = bank_view_check(&f->view, f->view.balances);
    assert_int_equal(bank_verdict_is_clean(&verdict), is_clean);
    return verdict;
}

TEST(test_entries_of_a_transfer_cancel_out_in_different_partitions)
{
    for (uint64_t number = 0; number < 10000; number++) {
        struct bank_entry debit = bank_entry_of(number, BANK_DEBIT),
                          credit = bank_entry_of(number, BANK_CREDIT);
        assert_true(credit.amount > 0 && debit.amount == -credit.amount);
        assert_int_not_equal(debit.account % BANK_PARTITIONS, credit.account % BANK_PARTITIONS);
    }
}

TEST(test_transfer_with_unknown_outcome_may_be_absent_or_complete)
{
    assert_int_equal(check(*state, true).visible, 1);
    read_transfer(*state, UNKNOWN);
    assert_int_equal(check(*state, true).visible, 2);
}

TEST(test_transfer_with_one_side_is_torn)
{
    read_entry(*state, UNKNOWN, BANK_DEBIT);
    struct bank_verdict verdict = check(*state, false);
    assert_int_equal(verdict.torn, 1);
    assert_int_equal(verdict.first_violated, UNKNOWN);
}

TEST(test_torn_transfers_that_cancel_out_give_a_wrong_sum_between_them)
{
    uint64_t other = FRESH;
    while (bank_entry_of(other, BANK_CREDIT).amount != bank_entry_of(UNKNOWN, BANK_CREDIT).amount) {
        other++;
    }
    assert_in_range(other, FRESH, CAPACITY - 1);
    acknowledge(*state, other);
    read_entry(*state, UNKNOWN, BANK_DEBIT);
    read_entry(*state, other, BANK_CREDIT);
    assert_int_equal(check(*state, false).wrong_sums, 2); /* After UNKNOWN and after ABORTED. */
}

TEST(test_acknowledged_transfer_without_entries_is_lost)
{
    acknowledge(*state, FRESH);
    assert_int_equal(check(*state, false).lost, 1);
}

TEST(test_aborted_transfer_must_not_be_visible)
{
    read_transfer(*state, ABORTED);
    assert_int_equal(check(*state, false).aborted, 1);
}

TEST(test_transfer_without_a_commit_must_not_be_visible)
{
    read_transfer(*state, OPEN);
    assert_int_equal(check(*state, false).aborted, 1);
}

TEST(test_commit_of_a_zombie_must_not_be_acknowledged)
{
    acknowledge(*state, ABORTED);
    assert_int_equal(check(*state, false).aborted, 1);
}

TEST(test_entry_read_before_its_commit_is_early)
{
    read_transfer(*state, OPEN);
    acknowledge(*state, OPEN);
    assert_int_equal(check(*state, false).early, 2);
}

TEST(test_transfer_read_twice_is_duplicated)
{
    read_transfer(*state, ACKED);
    assert_int_equal(check(*state, false).duplicated, 1);
}

TEST(test_entry_that_no_producer_sent_is_altered)
{
    struct fixture *f = *state;
    bank_view_read(&f->view, "0 0 +999", strlen("0 0 +999"));
    bank_view_read(&f->view, NULL, 0);
    read_entry(f, CAPACITY, BANK_DEBIT);
    assert_int_equal(check(f, false).altered, 3);
}

TEST(test_table_that_lacks_a_transfer_has_wrong_balances)
{
    struct fixture *f = *state;
    const int64_t table[BANK_ACCOUNTS] = {0};
    struct bank_verdict verdict = bank_view_check(&f->view, table);
    assert_int_equal(verdict.wrong_balances, 2);
    assert_false(bank_verdict_is_clean(&verdict));
}
