/* Tests that the nodes' own producers are counted and expired apart from those of clients. */
#include "node/env/limit_usage.h"
#include "node/partition/internal.h"
#include "node/partition/producers/own_id.h"
#include "node/partition/producers/producer_users.h"
#include "tests/unit/partition/helper_partition.h"
#include <string.h>

#include "tests/runner/c_test.h"

static void assert_write(struct fixture *f, int64_t producer_id, int32_t sequence, int status, int64_t offset)
{
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = producer_id, .sequence = sequence}, ACKS_ALL);
    commit_all(f);
    assert_response(&p, status, offset);
}

static void expire_after(struct fixture *f, uint64_t minutes)
{
    fake_env_advance(&f->env, minutes * 60 * 1000);
    producers_expire_idle(f->partition);
    commit_all(f);
}

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_new_producer_at_the_limit_gets_a_permanent_error_with_the_remedy)
{
    struct fixture *f = *state;
    struct produce p;
    f->broker->options.producer_state_bytes = PRODUCER_ENTRY_BYTES;
    assert_write(f, 1, 0, 0, 0);
    produce(f, &p, &(struct batch_spec){.producer_id = 2}, ACKS_ALL);
    commit_all(f);
    assert_int_equal(error_class_of(p.status), ERROR_BAD_ARGUMENT);
    assert_non_null(strstr(p.req.message, "the limit producers is reached"));
    assert_non_null(strstr(p.req.message, "raise memory-bytes"));
}

TEST(test_own_producers_and_those_of_clients_do_not_limit_each_other)
{
    enum { OWN = 20 };
    struct fixture *f = *state;
    f->broker->options.producer_state_bytes = PRODUCER_ENTRY_BYTES;
    for (int64_t i = 0; i < OWN; i++)
        assert_write(f, PRODUCER_ID_OWN + i, 0, 0, i);
    fixture_snapshot_and_restore(f);
    assert_write(f, 1, 0, 0, OWN);
    assert_write(f, 2, 0, ERR_LIMIT_REACHED, -1);
    assert_write(f, PRODUCER_ID_OWN + OWN, 0, 0, OWN + 1);

    f->broker->options.producer_state_bytes = 100 * PRODUCER_ENTRY_BYTES;
    expire_after(f, 9);
    assert_int_equal(producer_table_own_count(f->partition->producers), OWN + 1);
    expire_after(f, 2);
    assert_int_equal(producer_table_own_count(f->partition->producers), 1);
    assert_write(f, 1, 0, 0, OWN);
}

TEST(test_snapshot_keeps_the_users_of_producers)
{
    struct fixture *f = *state;
    limit_enable_shares(f->broker->env, true);
    for (int64_t id = 1; id <= 3; id++)
        assert_write(f, id, 0, 0, id - 1);
    producer_table_set_user(f->partition->producers, 1, "alice", true);
    producer_table_set_user(f->partition->producers, 3, "alice", true);
    fixture_snapshot_and_restore(f);
    const struct producer_user *user = producer_table_users(f->partition->producers);
    assert_string_equal(user->name, "alice");
    assert_true(user->is_stored);
    assert_int_equal(fair_hold_user_total(&user->in_core), 2);

    unsigned char removal[32] = {BATCH_STATE_USER, USER_ENTRY_REMOVAL};
    memcpy(removal + USER_ENTRY_NAME_AT, "alice", 5);
    producer_table_apply_user_entry(f->partition->producers, removal);
    fixture_snapshot_and_restore(f);
    const struct producer_table *t = f->partition->producers;
    assert_int_equal(producer_table_count(t), 2);
    assert_true(producer_table_was_removed(t, 1, "alice"));
    assert_false(producer_table_was_removed(t, 4, "alice") || producer_table_was_removed(t, 1, "bob"));
    assert_false(producer_table_can_remove(t, producer_table_users(t)));

    producer_table_set_user(f->partition->producers, 3, "alice", true);
    assert_true(producer_table_was_removed(t, 1, "alice"));
    producer_table_set_user(f->partition->producers, 3, "bob", true);
    assert_false(producer_table_was_removed(t, 1, "bob"));
}
