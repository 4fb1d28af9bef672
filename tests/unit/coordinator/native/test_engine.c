/* Tests the assignments that the engine makes as members join, leave, hang and time out. */
#include "proto/error.h"
#include "tests/unit/coordinator/helper_members.h"

#include "tests/runner/c_test.h"

TEST_FIXTURE(members_set_up, members_tear_down);

TEST(test_first_member_gets_all_partitions)
{
    struct world *w = *state;
    struct client *c = join_one(w, 0);
    world_settle(w, 20);
    assert_int_equal(c->reading.count, 12);
    assert_true(c->stable);
    world_check_stable(w, GROUP);
    assert_int_equal(w->transitions_started, 1);
}

TEST(test_join_response_is_sent_only_after_commit)
{
    struct world *w = *state;
    struct client *c = join_one(w, 0);
    w->time.now_ms += 10;
    world_run(w);
    assert_int_equal(w->transition_count, 1);
    assert_true(list_empty(&c->inbox));
    world_commit(w, 0);
    client_read(c, true); /* The join response arrives before the first assignment. */
    assert_int_equal(c->status, 0);
    assert_int_equal(c->reading.count, 0);
    client_read(c, true);
    assert_int_equal(c->reading.count, 12);
}

TEST(test_concurrent_joins_are_replicated_as_one_group_change)
{
    struct world *w = *state;
    join_many(w, 6);
    assert_int_equal(w->transitions_started, 1);
    for (unsigned i = 0; i < 6; i++)
        assert_int_equal(w->clients[i].reading.count, 2);
}

TEST(test_join_revokes_only_moved_partitions)
{
    struct world *w = *state;
    join_many(w, 3);
    for (unsigned i = 0; i < 3; i++)
        w->clients[i].moved_in = w->clients[i].moved_out = 0;
    struct client *c = join_one(w, 3);
    world_settle(w, 50);
    world_check_stable(w, GROUP);
    assert_int_equal(c->reading.count, 3);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(w->clients[i].moved_in, 0);
        assert_int_equal(w->clients[i].moved_out, 1);
    }
}

TEST(test_revoked_partition_is_reassigned_only_after_release)
{
    struct world *w = *state;
    join_many(w, 1);
    struct client *old = &w->clients[0], *new = join_one(w, 1);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    client_read(new, true);
    client_read(new, true);
    assert_int_equal(new->reading.count, 0); /* The old owner has not released the partitions. */
    client_read(old, false);
    assert_int_equal(old->reading.count, 6);
    for (int i = 0; i < 20; i++) { /* The old owner has not reported the release yet. */
        world_pass(w, 1000);
        engine_heartbeat(w->engine, GROUP, old->id, old->epoch, NULL, w->time);
        client_heartbeat(new);
    }
    assert_int_equal(w->transition_count, 0);
    assert_int_equal(may_commit(w, old, new->reading.count == 0 ? 0 : 1), 0);
    client_heartbeat(old);
    world_settle(w, 10);
    assert_int_equal(new->reading.count, 6);
    world_check_stable(w, GROUP);
}

TEST(test_leave_reassigns_partitions_to_remaining_members)
{
    struct world *w = *state;
    join_many(w, 3);
    for (unsigned i = 0; i < 3; i++)
        w->clients[i].moved_out = 0;
    client_leave(&w->clients[1]);
    world_settle(w, 20);
    world_check_stable(w, GROUP);
    assert_int_equal(w->clients[0].reading.count, 6);
    assert_int_equal(w->clients[0].moved_out + w->clients[2].moved_out, 0);
    assert_int_equal(w->deaths, 0);
    assert_int_equal(may_commit(w, &w->clients[1], 0), ERR_UNKNOWN_MEMBER);
}

TEST(test_extra_members_stay_idle_when_members_outnumber_partitions)
{
    struct world *w = *state;
    join_many(w, 15);
    unsigned idle = 0;
    struct client *busy = NULL;
    for (unsigned i = 0; i < 15; i++) {
        idle += w->clients[i].reading.count == 0;
        if (w->clients[i].reading.count == 1)
            busy = &w->clients[i];
        assert_true(w->clients[i].reading.count <= 1);
    }
    assert_int_equal(idle, 3);
    client_leave(busy);
    world_settle(w, 20);
    world_check_stable(w, GROUP);
}

TEST(test_group_is_marked_empty_when_last_member_leaves)
{
    struct world *w = *state;
    join_many(w, 2);
    client_leave(&w->clients[0]);
    client_leave(&w->clients[1]);
    world_settle(w, 20);
    const struct consumer_group *g = group_table_find(&w->table, GROUP);
    assert_null(g->members);
    assert_true(g->empty_since_ms > 0);
    int64_t epoch = g->epoch;
    join_many(w, 1);
    g = group_table_find(&w->table, GROUP);
    assert_int_equal(g->empty_since_ms, 0);
    assert_true(g->epoch > epoch);
}

/* ---- timeouts ---- */

TEST(test_disconnected_member_is_removed_after_grace_period)
{
    struct world *w = *state;
    join_many(w, 2);
    client_disconnect(&w->clients[1]);
    world_settle(w, 900);
    assert_int_equal(w->clients[0].reading.count, 6);
    world_settle(w, 200);
    assert_int_equal(w->clients[0].reading.count, 12);
    assert_int_equal(w->deaths, 1);
    assert_int_equal(may_commit(w, &w->clients[1], 0), ERR_UNKNOWN_MEMBER);
}

TEST(test_reconnect_within_grace_period_moves_no_partitions)
{
    struct world *w = *state;
    join_many(w, 2);
    struct client *c = &w->clients[1];
    int64_t epoch = w->clients[0].epoch;
    unsigned moved = c->moved_in;
    client_disconnect(c);
    world_settle(w, 500);
    client_join(c);
    world_settle(w, 2000);
    world_check_stable(w, GROUP);
    assert_int_equal(w->deaths, 0);
    assert_int_equal(w->clients[0].epoch, epoch);
    assert_int_equal(c->moved_in, moved);
    assert_int_equal(c->reading.count, 6);
}

TEST(test_member_without_heartbeats_is_removed_after_session_timeout)
{
    struct world *w = *state;
    join_many(w, 2);
    w->clients[1].joined = false; /* The member hangs and sends no heartbeats. */
    world_settle(w, 9000);
    assert_int_equal(w->deaths, 0);
    world_settle(w, 1500);
    assert_int_equal(w->deaths, 1);
    assert_int_equal(w->clients[1].lost, 1); /* When the member resumes, it learns that it was fenced. */
    world_settle(w, 100);
    world_check_stable(w, GROUP);
    assert_int_equal(w->clients[1].reading.count, 6); /* The member has rejoined. */
}

TEST(test_offset_commit_counts_as_heartbeat)
{
    struct world *w = *state;
    join_many(w, 1);
    struct client *c = &w->clients[0];
    for (int i = 0; i < 5; i++) {
        world_pass(w, 8000);
        assert_int_equal(may_commit(w, c, 0), 0);
    }
    assert_int_equal(w->transition_count, 0);
    world_pass(w, 11000);
    assert_int_equal(w->transition_count, 1);
}

TEST(test_member_is_removed_if_it_keeps_revoked_partitions)
{
    struct world *w = *state;
    join_many(w, 1);
    struct client *old = &w->clients[0], *new = join_one(w, 1);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    for (int i = 0; i < 60; i++) {
        assert_int_equal(new->reading.count, 0);
        world_pass(w, 1000);
        engine_heartbeat(w->engine, GROUP, old->id, old->epoch, NULL, w->time);
        engine_heartbeat(w->engine, GROUP, new->id, 0, NULL, w->time);
        world_run(w);
        world_commit(w, 0);
        while (!list_empty(&new->inbox))
            client_read(new, true);
    }
    assert_int_equal(w->deaths, 1);
    assert_int_equal(new->reading.count, 12);
    assert_int_equal(may_commit(w, old, 0), ERR_UNKNOWN_MEMBER);
}

TEST(test_disconnect_during_join_starts_grace_period)
{
    struct world *w = *state;
    struct client *c = join_one(w, 0);
    w->time.now_ms += 10;
    world_run(w);
    client_disconnect(c);
    world_commit(w, 0);
    assert_non_null(world_member(w, c));
    world_settle(w, 1200);
    assert_null(world_member(w, c));
}

/* The coordinator's process is paused for a minute. It must not count that time against the members. */
TEST(test_paused_coordinator_expires_no_members)
{
    struct world *w = *state;
    join_many(w, 3);
    world_settle(w, 500);
    w->time.now_ms += 60000;
    world_run(w);
    assert_int_equal(w->transition_count, 0);
    world_settle(w, 3000);
    assert_int_equal(w->deaths, 0);
    w->clients[1].joined = false; /* A member that really hangs still times out. */
    world_settle(w, 12000);
    assert_int_equal(w->deaths, 1);
}

/* ---- coordinator failures ---- */

TEST(test_failover_moves_no_partitions)
{
    struct world *w = *state;
    join_many(w, 3);
    int64_t epochs[3];
    unsigned moved = 0;
    for (unsigned i = 0; i < 3; i++) {
        epochs[i] = w->clients[i].epoch;
        moved += w->clients[i].moved_in + w->clients[i].moved_out;
    }
    world_fail_over(w, 0);
    world_settle(w, 8000);
    world_check_stable(w, GROUP);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(w->clients[i].epoch, epochs[i]);
        moved -= w->clients[i].moved_in + w->clients[i].moved_out;
    }
    assert_int_equal(moved, 0);
    assert_int_equal(w->deaths, 0);
}

TEST(test_new_coordinator_waits_full_session_timeout_for_members)
{
    struct world *w = *state;
    join_many(w, 2);
    /* The 1 s grace period that this disconnect starts is lost in the failover. */
    client_disconnect(&w->clients[1]);
    world_fail_over(w, 0);
    world_settle(w, 9000);
    assert_int_equal(w->deaths, 0);
    world_settle(w, 2000);
    assert_int_equal(w->deaths, 1);
    assert_int_equal(w->clients[0].reading.count, 12);
}

TEST(test_group_change_is_retried_after_replication_fails)
{
    struct world *w = *state;
    join_many(w, 2);
    client_disconnect(&w->clients[1]);
    world_pass(w, 1001);
    assert_int_equal(w->transition_count, 1);
    world_commit(w, ERR_OVERLOADED);
    assert_int_equal(w->deaths, 0);
    world_settle(w, 500);
    assert_int_equal(w->deaths, 1);
    assert_int_equal(w->clients[0].reading.count, 12);
}
