/* Tests that the torture test's bank verifier detects each kind of violation. */
#include "tests/torture/bank/verifier.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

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

static struct bank_verdict check(struct fixture *f, bool is_clean)
{
    struct bank_verdict verdict = bank_view_check(&f->view, f->view.balances);
    assert_int_equal(bank_verdict_is_clean(&verdict), is_clean);
    return verdict;
}

static void test_entries_of_a_transfer_cancel_out_in_different_partitions(void **state)
{
    (void)state;
    for (uint64_t number = 0; number < 10000; number++) {
        struct bank_entry debit = bank_entry_of(number, BANK_DEBIT),
                          credit = bank_entry_of(number, BANK_CREDIT);
        assert_true(credit.amount > 0 && debit.amount == -credit.amount);
        assert_int_not_equal(debit.account % BANK_PARTITIONS, credit.account % BANK_PARTITIONS);
    }
}

static void test_transfer_with_unknown_outcome_may_be_absent_or_complete(void **state)
{
    assert_int_equal(check(*state, true).visible, 1);
    read_transfer(*state, UNKNOWN);
    assert_int_equal(check(*state, true).visible, 2);
}

static void test_transfer_with_one_side_is_torn(void **state)
{
    read_entry(*state, UNKNOWN, BANK_DEBIT);
    struct bank_verdict verdict = check(*state, false);
    assert_int_equal(verdict.torn, 1);
    assert_int_equal(verdict.first_violated, UNKNOWN);
}

static void test_torn_transfers_that_cancel_out_give_a_wrong_sum_between_them(void **state)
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

static void test_acknowledged_transfer_without_entries_is_lost(void **state)
{
    acknowledge(*state, FRESH);
    assert_int_equal(check(*state, false).lost, 1);
}

static void test_aborted_transfer_must_not_be_visible(void **state)
{
    read_transfer(*state, ABORTED);
    assert_int_equal(check(*state, false).aborted, 1);
}

static void test_transfer_without_a_commit_must_not_be_visible(void **state)
{
    read_transfer(*state, OPEN);
    assert_int_equal(check(*state, false).aborted, 1);
}

static void test_commit_of_a_zombie_must_not_be_acknowledged(void **state)
{
    acknowledge(*state, ABORTED);
    assert_int_equal(check(*state, false).aborted, 1);
}

static void test_entry_read_before_its_commit_is_early(void **state)
{
    read_transfer(*state, OPEN);
    acknowledge(*state, OPEN);
    assert_int_equal(check(*state, false).early, 2);
}

static void test_transfer_read_twice_is_duplicated(void **state)
{
    read_transfer(*state, ACKED);
    assert_int_equal(check(*state, false).duplicated, 1);
}

static void test_entry_that_no_producer_sent_is_altered(void **state)
{
    struct fixture *f = *state;
    bank_view_read(&f->view, "0 0 +999", strlen("0 0 +999"));
    bank_view_read(&f->view, NULL, 0);
    read_entry(f, CAPACITY, BANK_DEBIT);
    assert_int_equal(check(f, false).altered, 3);
}

static void test_table_that_lacks_a_transfer_has_wrong_balances(void **state)
{
    struct fixture *f = *state;
    const int64_t table[BANK_ACCOUNTS] = {0};
    struct bank_verdict verdict = bank_view_check(&f->view, table);
    assert_int_equal(verdict.wrong_balances, 2);
    assert_false(bank_verdict_is_clean(&verdict));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_entries_of_a_transfer_cancel_out_in_different_partitions),
        TEST(test_transfer_with_unknown_outcome_may_be_absent_or_complete),
        TEST(test_transfer_with_one_side_is_torn),
        TEST(test_torn_transfers_that_cancel_out_give_a_wrong_sum_between_them),
        TEST(test_acknowledged_transfer_without_entries_is_lost),
        TEST(test_aborted_transfer_must_not_be_visible),
        TEST(test_transfer_without_a_commit_must_not_be_visible),
        TEST(test_commit_of_a_zombie_must_not_be_acknowledged),
        TEST(test_entry_read_before_its_commit_is_early),
        TEST(test_transfer_read_twice_is_duplicated),
        TEST(test_entry_that_no_producer_sent_is_altered),
        TEST(test_table_that_lacks_a_transfer_has_wrong_balances),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
