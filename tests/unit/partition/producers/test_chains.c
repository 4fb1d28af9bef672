/* Tests that a chain's owner lasts as long as the chain. */
#include "node/partition/internal.h"
#include "node/partition/producers/chain.h"
#include "tests/unit/partition/helper_partition.h"

#include "tests/runner/c_test.h"

enum { OWNER = 3, OTHER = 5 };

static uint64_t ticket = 1; /* Of the next writes. */

static void start_write(struct fixture *f, struct produce *p, uint64_t name_check, int64_t previous)
{
    produce(f, p,
            &(struct batch_spec){.producer_id = PRODUCER_ID_FIRST_CHAINED,
                                 .owner = {name_check, ticket},
                                 .previous_offset = previous},
            ACKS_ALL);
}

static void assert_write(struct fixture *f, uint64_t name_check, int64_t previous, int status, int64_t offset)
{
    struct produce p;
    start_write(f, &p, name_check, previous);
    commit_all(f);
    assert_response(&p, status, offset);
}

static void propose_expiry(struct fixture *f)
{
    fake_env_advance(&f->env, f->broker->options.producer_expiry_ms);
    producers_expire_idle(f->partition);
}

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_name_check_survives_snapshot_and_expires_with_its_chain)
{
    struct fixture *f = *state;
    assert_write(f, OWNER, -1, 0, 0);
    fixture_snapshot_and_restore(f);
    assert_write(f, OTHER, 0, ERR_FENCED_PRODUCER, -1);
    assert_write(f, OWNER, 0, 0, 1);
    assert_int_equal(f->group->count, 3); /* Only the first batch needs a state entry. */
    propose_expiry(f);
    commit_all(f);
    assert_write(f, OTHER, -1, 0, 2);
}

TEST(test_batch_behind_pending_expiry_keeps_name_check)
{
    struct fixture *f = *state;
    assert_write(f, OWNER, -1, 0, 0);
    propose_expiry(f);
    assert_write(f, OWNER, 0, 0, 1);
    assert_write(f, OTHER, 1, ERR_FENCED_PRODUCER, -1);
}

TEST(test_name_check_reserves_nothing_if_election_loses_its_batch)
{
    struct fixture *f = *state;
    struct produce lost;
    start_write(f, &lost, OTHER, -1);
    fake_group_lose(f->group, 2, 1);
    fake_group_lead(f->group);
    fixture_run(f);
    fixture_snapshot_and_restore(f);
    assert_write(f, OWNER, -1, 0, 0);
    assert_write(f, OTHER, 0, ERR_FENCED_PRODUCER, -1);
}

static int reject_batch(void *data, uint64_t group_id, enum batch_purpose effect, size_t size,
                        struct error *error)
{
    (void)data, (void)group_id, (void)effect, (void)size;
    return error_set_code(error, ERR_TOO_LARGE);
}

TEST(test_batch_is_not_stored_under_the_ticket_of_a_rejected_one)
{
    struct fixture *f = *state;
    struct produce rejected;
    assert_write(f, OWNER, -1, 0, 0);
    ticket = 2;
    f->broker->options.admit = reject_batch;
    start_write(f, &rejected, OWNER, 0);
    fixture_run(f);
    f->broker->options.admit = NULL;
    ticket = 1;
    assert_write(f, OWNER, 0, ERR_EARLIER_BATCH_MISSING, -1);
    assert_write(f, OWNER, 0, 0, 1);
    assert_int_equal(producer_table_chain_owner(f->partition->producers, PRODUCER_ID_FIRST_CHAINED).ticket,
                     1);
}

TEST(test_chain_lasts_for_a_dedup_window_above_the_producer_expiry)
{
    struct fixture *f = *state;
    f->partition->config.dedup_window_ms = 2 * (int64_t)f->broker->options.producer_expiry_ms;
    assert_write(f, OWNER, -1, 0, 0);
    propose_expiry(f);
    commit_all(f);
    assert_int_equal(producer_table_count(f->partition->producers), 1);
    propose_expiry(f);
    commit_all(f);
    assert_int_equal(producer_table_count(f->partition->producers), 0);
}
