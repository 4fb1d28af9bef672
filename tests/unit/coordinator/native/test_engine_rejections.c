/* Tests that the engine rejects commits from non-owners, requests from unknown members, and joins beyond its
 * limits. */
#include "proto/error.h"
#include "tests/unit/coordinator/helper_members.h"

#include "tests/runner/c_test.h"

static void on_wait_over(struct engine_waiter *waiter)
{
    waiter->cb = NULL;
}

TEST_FIXTURE(members_set_up, members_tear_down);

TEST(test_offset_commit_waits_while_group_change_is_replicated)
{
    struct world *w = *state;
    join_many(w, 2);
    struct engine_waiter waiter;
    struct topic_partition mine = w->clients[1].reading.items[0];
    struct client *c = &w->clients[1];
    client_disconnect(c);
    world_pass(w, 1001);
    assert_int_equal(
        engine_check_commit(w->engine, GROUP, c->id, c->epoch, &mine, 1, w->time, &waiter, on_wait_over),
        ENGINE_WAIT);
    world_commit(w, 0);
    assert_null(waiter.cb);
    assert_int_equal(
        engine_check_commit(w->engine, GROUP, c->id, c->epoch, &mine, 1, w->time, &waiter, on_wait_over),
        ERR_UNKNOWN_MEMBER);
    struct client *other = &w->clients[0];
    world_settle(w, 50); /* The other member receives the partition and its new epoch. */
    assert_int_equal(engine_check_commit(w->engine, GROUP, other->id, other->epoch, &mine, 1, w->time,
                                         &waiter, on_wait_over),
                     0);
    assert_int_equal(engine_check_commit(w->engine, GROUP, "", 0, &mine, 1, w->time, &waiter, on_wait_over),
                     ERR_GROUP_NOT_EMPTY);
}

TEST(test_commit_for_unowned_partition_is_fenced)
{
    struct world *w = *state;
    join_many(w, 2);
    struct engine_waiter waiter;
    for (unsigned i = 0; i < 2; i++) {
        struct topic_partition theirs = w->clients[1 - i].reading.items[0];
        assert_int_equal(engine_check_commit(w->engine, GROUP, w->clients[i].id, w->clients[i].epoch, &theirs,
                                             1, w->time, &waiter, NULL),
                         ERR_FENCED_MEMBER);
    }
}

/* The member times out, another member takes over its partitions, and it then rejoins with the same id. */
TEST(test_commit_from_earlier_membership_is_fenced)
{
    struct world *w = *state;
    join_many(w, 2);
    struct engine_waiter waiter;
    struct client *c = &w->clients[1];
    int64_t before = c->epoch;
    client_disconnect(c);
    world_pass(w, 1001);
    world_commit(w, 0);
    world_settle(w, 50);
    assert_null(world_member(w, c));
    partition_set_close(&c->reading);
    partition_set_close(&c->assigned);
    assert_int_equal(join_one(w, 1)->status, 0);
    world_settle(w, 50);
    struct topic_partition mine = c->reading.items[0];
    assert_int_equal(engine_check_commit(w->engine, GROUP, c->id, before, &mine, 1, w->time, &waiter, NULL),
                     ERR_FENCED_MEMBER);
    assert_int_equal(engine_check_commit(w->engine, GROUP, c->id, c->epoch, &mine, 1, w->time, &waiter, NULL),
                     0);
    world_fail_over(w, 0);
    assert_int_equal(engine_check_commit(w->engine, GROUP, c->id, before, &mine, 1, w->time, &waiter, NULL),
                     ERR_FENCED_MEMBER);
}

TEST(test_request_from_unknown_member_is_rejected)
{
    struct world *w = *state;
    struct client *c = world_client(w, 0, GROUP);
    client_subscribe(c, "orders");
    c->epoch = 7; /* The epoch is from a group that no longer exists. */
    client_join(c);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    assert_int_equal(w->last_status, ERR_UNKNOWN_MEMBER);
    assert_int_equal(engine_heartbeat(w->engine, "unknown", "x", 0, NULL, w->time), ERR_UNKNOWN_MEMBER);
    engine_leave(w->engine, GROUP, "unknown", "", NULL, w->time);
    world_run(w);
    assert_int_equal(w->last_status, ERR_UNKNOWN_MEMBER);
}

TEST(test_join_to_full_group_is_rejected)
{
    struct world *w = *state;
    w->settings.members_max = 2;
    world_fail_over(w, 0);
    struct client *c = NULL;
    for (unsigned i = 0; i < 3; i++)
        c = join_one(w, i);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    client_read(c, true);
    assert_int_equal(c->status, ERR_GROUP_FULL);
}

static struct client *join_group(struct world *w, unsigned number, const char *group)
{
    struct client *c = world_client(w, number, group);
    client_subscribe(c, "orders");
    client_join(c);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    client_read(c, true);
    return c;
}

TEST(test_new_group_beyond_group_limit_is_rejected)
{
    struct world *w = *state;
    w->settings.groups_max = 1;
    world_fail_over(w, 0);
    assert_int_equal(join_group(w, 0, GROUP)->status, 0);
    assert_int_equal(join_group(w, 1, GROUP)->status, 0);
    assert_int_equal(join_group(w, 2, "another")->status, ERR_INVALID_GROUP);
}

/* ---- the table's size limit ---- */

enum { ONE_MEMBER_BYTES = 1000 };

static void limit_table(struct world *w, size_t bytes)
{
    w->settings.table_bytes_max = bytes;
    world_fail_over(w, 0);
}

static int join_status(struct world *w, struct client *c)
{
    client_join(c);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    return w->last_status;
}

/* Three members join concurrently: two join the same group, and one joins another new group. */
TEST(test_joins_in_flight_count_toward_table_limit)
{
    struct world *w = *state;
    limit_table(w, ONE_MEMBER_BYTES);
    for (unsigned i = 0; i < 3; i++) {
        struct client *c = world_client(w, i, i < 2 ? GROUP : "another");
        client_subscribe(c, "orders");
        client_join(c);
    }
    w->time.now_ms += 10;
    world_run(w);
    while (w->transition_count > 0)
        world_commit(w, 0);
    assert_non_null(world_member(w, &w->clients[0]));
    assert_null(world_member(w, &w->clients[1]));
    assert_null(world_member(w, &w->clients[2]));
}

TEST(test_leave_or_failed_join_frees_table_capacity)
{
    struct world *w = *state;
    limit_table(w, ONE_MEMBER_BYTES);
    join_one(w, 0);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, ERR_OVERLOADED);
    assert_int_equal(join_group(w, 1, GROUP)->status, 0);
    assert_int_equal(join_group(w, 2, GROUP)->status, ERR_GROUP_FULL);
    client_leave(&w->clients[1]);
    world_run(w);
    world_commit(w, 0);
    assert_int_equal(join_group(w, 3, GROUP)->status, 0);
}

TEST(test_assigned_partitions_count_toward_table_limit)
{
    struct world *w = *state;
    limit_table(w, 4 * ONE_MEMBER_BYTES);
    world_add_topic(w, "wide", 2000);
    struct client *c = world_client(w, 0, GROUP);
    client_subscribe(c, "wide");
    assert_int_equal(join_status(w, c), 0);
    assert_int_equal(join_group(w, 1, "another")->status, ERR_GROUP_FULL);
}

TEST(test_full_table_accepts_rejoin_that_does_not_grow_it)
{
    struct world *w = *state;
    struct client *c = world_client(w, 0, GROUP), *successor = world_client(w, 1, GROUP);
    c->instance_id = successor->instance_id = "till-1";
    client_subscribe(c, "orders");
    client_subscribe(successor, "orders");
    assert_int_equal(join_status(w, c), 0);
    limit_table(w, 1);
    assert_int_equal(join_status(w, c), 0);
    assert_int_equal(join_status(w, successor), 0);
    client_subscribe(successor, "more");
    assert_int_equal(join_status(w, successor), ERR_GROUP_FULL);
    assert_non_null(world_member(w, successor));
}
