/* The coordinator's state machine: what members get when they come, go, hang and die. */
#include "proto/error.h"
#include "tests/unit/coordinator/helper_members.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void the_first_member_gets_everything(void **state)
{
    struct world *w = *state;
    struct client *c = join_one(w, 0);
    world_settle(w, 20);
    assert_int_equal(c->reading.count, 12);
    assert_true(c->stable);
    world_check_stable(w, GROUP);
    assert_int_equal(w->steps_made, 1);
}

static void nothing_is_told_before_it_is_committed(void **state)
{
    struct world *w = *state;
    struct client *c = join_one(w, 0);
    w->time.now_ms += 10;
    world_run(w);
    assert_int_equal(w->step_count, 1);
    assert_true(queue_empty(&c->inbox));
    world_commit(w, 0);
    client_read(c, true); /* the answer first */
    assert_int_equal(c->status, 0);
    assert_int_equal(c->reading.count, 0);
    client_read(c, true);
    assert_int_equal(c->reading.count, 12);
}

static void joins_at_once_are_one_step(void **state)
{
    struct world *w = *state;
    join_many(w, 6);
    assert_int_equal(w->steps_made, 1);
    for (unsigned i = 0; i < 6; i++)
        assert_int_equal(w->clients[i].reading.count, 2);
}

static void only_what_moves_is_revoked(void **state)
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

static void partitions_are_handed_over_once_let_go(void **state)
{
    struct world *w = *state;
    join_many(w, 1);
    struct client *old = &w->clients[0], *new = join_one(w, 1);
    w->time.now_ms += 10;
    world_run(w);
    world_commit(w, 0);
    client_read(new, true);
    client_read(new, true);
    assert_int_equal(new->reading.count, 0); /* the old one has not let go */
    client_read(old, false);
    assert_int_equal(old->reading.count, 6);
    for (int i = 0; i < 20; i++) { /* nor has it said so */
        world_pass(w, 1000);
        engine_heartbeat(w->engine, GROUP, old->id, old->epoch, NULL, w->time);
        client_heartbeat(new);
    }
    assert_int_equal(w->step_count, 0);
    assert_int_equal(may_commit(w, old, new->reading.count == 0 ? 0 : 1), 0);
    client_heartbeat(old);
    world_settle(w, 10);
    assert_int_equal(new->reading.count, 6);
    world_check_stable(w, GROUP);
}

static void leaving_hands_over(void **state)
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

static void members_beyond_the_partitions_wait_idle(void **state)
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

static void the_last_one_out_leaves_an_empty_group(void **state)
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

/* ---- death ---- */

static void a_lost_connection_starts_the_grace(void **state)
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

static void who_is_back_within_the_grace_is_not_noticed(void **state)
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

static void silence_is_death_after_the_session(void **state)
{
    struct world *w = *state;
    join_many(w, 2);
    w->clients[1].joined = false; /* it hangs: no heartbeat */
    world_settle(w, 9000);
    assert_int_equal(w->deaths, 0);
    world_settle(w, 1500);
    assert_int_equal(w->deaths, 1);
    assert_int_equal(w->clients[1].lost, 1); /* the push reaches it once it wakes */
    world_settle(w, 100);
    world_check_stable(w, GROUP);
    assert_int_equal(w->clients[1].reading.count, 6); /* joined anew */
}

static void commits_are_heartbeats(void **state)
{
    struct world *w = *state;
    join_many(w, 1);
    struct client *c = &w->clients[0];
    for (int i = 0; i < 5; i++) {
        world_pass(w, 8000);
        assert_int_equal(may_commit(w, c, 0), 0);
    }
    assert_int_equal(w->step_count, 0);
    world_pass(w, 11000);
    assert_int_equal(w->step_count, 1);
}

static void not_letting_go_is_death_too(void **state)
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
        while (!queue_empty(&new->inbox))
            client_read(new, true);
    }
    assert_int_equal(w->deaths, 1);
    assert_int_equal(new->reading.count, 12);
    assert_int_equal(may_commit(w, old, 0), ERR_UNKNOWN_MEMBER);
}

static void a_connection_lost_while_joining_starts_the_grace(void **state)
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

/* The coordinator's process is stopped for a minute and goes on: it knows that it has not listened. */
static void a_stalled_coordinator_blames_nobody(void **state)
{
    struct world *w = *state;
    join_many(w, 3);
    world_settle(w, 500);
    w->time.now_ms += 60000;
    world_run(w);
    assert_int_equal(w->step_count, 0);
    world_settle(w, 3000);
    assert_int_equal(w->deaths, 0);
    w->clients[1].joined = false; /* one hangs all the same */
    world_settle(w, 12000);
    assert_int_equal(w->deaths, 1);
}

/* ---- the coordinator ---- */

static void a_fail_over_is_not_noticed(void **state)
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

static void a_new_coordinator_waits_for_a_session(void **state)
{
    struct world *w = *state;
    join_many(w, 2);
    client_disconnect(&w->clients[1]); /* its grace was 1 s; the new coordinator knows nothing of it */
    world_fail_over(w, 0);
    world_settle(w, 9000);
    assert_int_equal(w->deaths, 0);
    world_settle(w, 2000);
    assert_int_equal(w->deaths, 1);
    assert_int_equal(w->clients[0].reading.count, 12);
}

static void a_failed_step_is_tried_again(void **state)
{
    struct world *w = *state;
    join_many(w, 2);
    client_disconnect(&w->clients[1]);
    world_pass(w, 1001);
    assert_int_equal(w->step_count, 1);
    world_commit(w, ERR_OVERLOADED);
    assert_int_equal(w->deaths, 0);
    world_settle(w, 500);
    assert_int_equal(w->deaths, 1);
    assert_int_equal(w->clients[0].reading.count, 12);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, members_set_up, members_tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_first_member_gets_everything),
        TEST(nothing_is_told_before_it_is_committed),
        TEST(joins_at_once_are_one_step),
        TEST(only_what_moves_is_revoked),
        TEST(partitions_are_handed_over_once_let_go),
        TEST(leaving_hands_over),
        TEST(members_beyond_the_partitions_wait_idle),
        TEST(the_last_one_out_leaves_an_empty_group),
        TEST(a_lost_connection_starts_the_grace),
        TEST(who_is_back_within_the_grace_is_not_noticed),
        TEST(silence_is_death_after_the_session),
        TEST(commits_are_heartbeats),
        TEST(not_letting_go_is_death_too),
        TEST(a_connection_lost_while_joining_starts_the_grace),
        TEST(a_stalled_coordinator_blames_nobody),
        TEST(a_fail_over_is_not_noticed),
        TEST(a_new_coordinator_waits_for_a_session),
        TEST(a_failed_step_is_tried_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
