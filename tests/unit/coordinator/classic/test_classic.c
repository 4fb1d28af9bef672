/* Tests the state transitions of the classic group protocol: how generations form and which members they
 * contain. */
#include "proto/kafka/errors.h"
#include "tests/unit/coordinator/helper_classic.h"
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "tests/runner/c_test.h"

TEST_FIXTURE(classic_set_up, classic_tear_down);

TEST(test_group_reaches_first_generation_after_join_and_sync)
{
    struct classic_world *w = *state;
    int32_t generation = two_members(w);
    assert_int_equal(generation, 1);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_NONE);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(heartbeat(w, "c-9", 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    struct call *again = sync_with(w, "c-2", 1, "", "");
    assert_true(again->completed);
    assert_string_equal(again->assignment, "all");
}

TEST(test_join_without_member_id_returns_member_id_required)
{
    struct classic_world *w = *state;
    struct call *asks = join_as(w, (struct member_options){.needs_member_id = true});
    assert_true(asks->completed);
    assert_int_equal(asks->error, KAFKA_ERR_MEMBER_ID_REQUIRED);
    struct call *comes = join(w, asks->member_id);
    pass(w, DELAY_MS);
    assert_int_equal(comes->error, KAFKA_ERR_NONE);
    struct call *late = join_as(w, (struct member_options){.needs_member_id = true});
    pass(w, SESSION_MS + 1);
    assert_int_equal(join(w, late->member_id)->error, KAFKA_ERR_UNKNOWN_MEMBER_ID);
}

TEST(test_join_of_new_member_starts_rebalance)
{
    struct classic_world *w = *state;
    two_members(w);
    struct call *three = join(w, "");
    assert_int_equal(state_of(w), CLASSIC_PREPARING);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    assert_int_equal(sync_with(w, "c-1", 1, "", "")->error, KAFKA_ERR_REBALANCE_IN_PROGRESS);
    assert_int_equal(classic_check_commit(w->classic, "g", "c-1", NULL, 1, w->now_ms), KAFKA_ERR_NONE);
    struct call *one = join(w, "c-1");
    assert_false(one->completed);
    struct call *two = join(w, "c-2");
    assert_true(one->completed && two->completed && three->completed);
    assert_int_equal(one->generation, 2);
    assert_string_equal(three->leader, "c-1");
    assert_int_equal(state_of(w), CLASSIC_COMPLETING);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_NONE);
    assert_int_equal(classic_check_commit(w->classic, "g", "c-1", NULL, 2, w->now_ms),
                     KAFKA_ERR_REBALANCE_IN_PROGRESS);
}

TEST(test_member_is_removed_if_it_misses_join_deadline)
{
    struct classic_world *w = *state;
    two_members(w);
    struct call *three = join(w, "");
    for (unsigned i = 0; i < REBALANCE_MS / 5000; i++) {
        heartbeat(w, "c-1", 1);
        heartbeat(w, "c-2", 1);
        pass(w, 5000);
    }
    assert_true(three->completed);
    assert_int_equal(three->members, 1);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_UNKNOWN_MEMBER_ID);
}

TEST(test_member_is_removed_if_it_misses_sync_deadline)
{
    struct classic_world *w = *state;
    struct call *one = join(w, "");
    struct call *two = join(w, "");
    pass(w, DELAY_MS);
    struct call *leads = sync_with(w, one->member_id, 1, one->member_id, "all");
    commit_transitions(w);
    assert_true(leads->completed);
    for (unsigned i = 0; i < REBALANCE_MS / 5000; i++) {
        heartbeat(w, one->member_id, 1);
        heartbeat(w, two->member_id, 1);
        pass(w, 5000);
    }
    assert_int_equal(heartbeat(w, two->member_id, 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(heartbeat(w, one->member_id, 1), KAFKA_ERR_REBALANCE_IN_PROGRESS);
}

TEST(test_member_is_removed_after_session_timeout_or_leave)
{
    struct classic_world *w = *state;
    two_members(w);
    pass(w, SESSION_MS / 2);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_NONE);
    pass(w, SESSION_MS / 2 + 1);
    assert_int_equal(heartbeat(w, "c-2", 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    struct call *alone = join(w, "c-1");
    assert_true(alone->completed);
    assert_int_equal(alone->members, 1);
    assert_int_equal(classic_leave(w->classic, "g", "c-1", NULL, w->now_ms), KAFKA_ERR_NONE);
    assert_int_equal(classic_leave(w->classic, "g", "c-1", NULL, w->now_ms), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(state_of(w), CLASSIC_EMPTY);
    commit_transitions(w);
    assert_int_equal(classic_table_find(&w->table, "g")->generation, 3);
}

TEST(test_failover_of_stable_group_causes_no_rebalance)
{
    struct classic_world *w = *state;
    two_members(w);
    fail_over(w);
    assert_int_equal(state_of(w), CLASSIC_STABLE);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_NONE);
    assert_int_equal(heartbeat(w, "c-2", 1), KAFKA_ERR_NONE);
    assert_int_equal(classic_check_commit(w->classic, "g", "c-2", NULL, 1, w->now_ms), KAFKA_ERR_NONE);
    struct call *again = sync_with(w, "c-2", 1, "", "");
    assert_string_equal(again->assignment, "all");
}

TEST(test_unreplicated_assignment_is_discarded_after_failover)
{
    struct classic_world *w = *state;
    struct call *one = join(w, "");
    pass(w, DELAY_MS);
    struct call *leads = sync_with(w, one->member_id, 1, one->member_id, "all");
    fail_over(w);
    assert_int_equal(leads->error, KAFKA_ERR_NOT_COORDINATOR);
    assert_int_equal(heartbeat(w, one->member_id, 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
}

TEST(test_static_member_restart_keeps_generation_and_assignment)
{
    struct classic_world *w = *state;
    struct call *first = join_as(w, (struct member_options){.instance_id = "i"});
    pass(w, DELAY_MS);
    sync_with(w, first->member_id, 1, first->member_id, "mine");
    commit_transitions(w);
    struct call *back = join_as(w, (struct member_options){.instance_id = "i"});
    assert_false(back->completed);
    commit_transitions(w);
    assert_int_equal(back->error, KAFKA_ERR_NONE);
    assert_int_equal(back->generation, 1);
    assert_true(back->skip_assignment);
    assert_string_not_equal(back->member_id, first->member_id);
    assert_string_equal(sync_with(w, back->member_id, 1, "", "")->assignment, "mine");
    assert_int_equal(classic_heartbeat(w->classic, "g", first->member_id, "i", 1, w->now_ms),
                     KAFKA_ERR_FENCED_INSTANCE_ID);
    struct call *changed =
        join_as(w, (struct member_options){.instance_id = "i", .metadata = "other topics"});
    assert_int_equal(changed->generation, 2);
}

TEST(test_member_stays_in_group_after_losing_connection)
{
    struct classic_world *w = *state;
    two_members(w);
    struct call *three = join(w, "");
    struct call *one = join(w, "c-1");
    classic_stop_wait(w->classic, "g", one, w->now_ms);
    struct call *two = join(w, "c-2");
    assert_true(two->completed && three->completed);
    assert_false(one->completed);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_NONE);
    /* A member that rejoins with unchanged metadata receives the response that it missed. */
    struct call *again = join(w, "c-1");
    assert_true(again->completed);
    assert_int_equal(again->generation, 2);
    assert_int_equal(again->members, 3);
}

/* The member may have waited longer than its session timeout, so the timeout must restart. */
TEST(test_session_timeout_restarts_when_connection_is_lost_during_join)
{
    struct classic_world *w = *state;
    int32_t generation = two_members(w);
    join(w, "");
    struct call *one = join(w, "c-1");
    for (unsigned i = 0; i < 2; i++) {
        pass(w, SESSION_MS - 1000);
        assert_int_equal(heartbeat(w, "c-2", generation), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    }
    classic_stop_wait(w->classic, "g", one, w->now_ms);
    pass(w, 1000);
    assert_int_equal(heartbeat(w, "c-1", generation), KAFKA_ERR_REBALANCE_IN_PROGRESS);
}

TEST(test_last_seen_time_is_not_in_future_after_rejoin)
{
    struct classic_world *w = *state;
    struct classic_view view;
    join(w, "");
    join_as(w, (struct member_options){.member_id = "c-1", .session_ms = SESSION_MS - 1000});
    assert_true(classic_get_view(w->classic, "g", &view));
    assert_int_equal(view.members[0].last_seen_ms, w->now_ms);
    classic_view_close(&view);
}

/* A single LeaveGroup request may list thousands of members, so each lookup must be fast even in a large
 * group. */
TEST(test_member_lookup_in_large_group_is_fast)
{
    struct classic_world *w = *state;
    enum { MANY = 10000, LEAVES = 32768 };
    static char ids[MANY][24];
    static Flotilla__ClassicMember members[MANY], *list[MANY];
    Flotilla__ClassicValue value = FLOTILLA__CLASSIC_VALUE__INIT;
    struct timespec from, to;
    for (unsigned i = 0; i < MANY; i++) {
        snprintf(ids[i], sizeof(ids[i]), "member-%u", i);
        flotilla__classic_member__init(&members[i]);
        members[i].member_id = ids[i];
        members[i].session_timeout_ms = SESSION_MS;
        list[i] = &members[i];
    }
    value.members = list;
    value.n_members = MANY;
    apply_group(w, "g", &value);
    fail_over(w); /* The new coordinator loads the members from the table. */
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
    for (unsigned i = 0; i < LEAVES; i++)
        assert_int_equal(classic_leave(w->classic, "g", "unknown", NULL, w->now_ms),
                         KAFKA_ERR_UNKNOWN_MEMBER_ID);
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
    assert_true(to.tv_sec - from.tv_sec < 2); /* This takes a few milliseconds without sanitizers. */
}

static unsigned draw(unsigned *seed, unsigned count)
{
    return (unsigned)rand_r(seed) % count;
}

/* A client can learn every member's id from DescribeGroups, and then send anything in its name. */
static void send_arbitrary_request(struct classic_world *w, unsigned *seed)
{
    char id[ID_SIZE] = "";
    struct classic_view view = {0};
    if (classic_get_view(w->classic, "g", &view) && view.member_count > 0)
        snprintf(id, sizeof id, "%s", view.members[draw(seed, (unsigned)view.member_count)].member_id);
    classic_view_close(&view);

    switch (draw(seed, 12)) {
    case 0:
        join_as(w, (struct member_options){.needs_member_id = draw(seed, 4) == 0});
        break;
    case 1:
    case 2:
        join_as(w, (struct member_options){.instance_id = "static"});
        break;
    case 3:
        join_as(w, (struct member_options){.member_id = id, .metadata = draw(seed, 2) ? "other" : NULL});
        break;
    case 4:
        (void)classic_leave(w->classic, "g", id, NULL, w->now_ms);
        break;
    case 5:
    case 6:
        commit_transitions(w);
        break;
    case 7:
    case 8:
        pass(w, draw(seed, 4) == 0 ? SESSION_MS : DELAY_MS);
        break;
    default:
        sync_with(w, id, view.generation, id, "all");
    }
}

/* The state machine of the members, and the check of their group, abort on a violation. */
TEST(test_any_request_in_any_state_gets_a_response)
{
    for (unsigned run = 0; run < 2000; run++) {
        unsigned seed = run;
        classic_tear_down(state);
        classic_set_up(state);
        struct classic_world *w = *state;

        while (w->call_count < CALLS_MAX - 1) {
            send_arbitrary_request(w, &seed);
            pass(w, 1);
            if (w->transition_count > TRANSITIONS_MAX / 2)
                commit_transitions(w);
        }

        commit_transitions(w);
        fail_over(w);
        for (unsigned i = 0; i < w->call_count; i++)
            if (!w->calls[i].completed)
                fail_msg("run %u: request %u has no response", run, i);
    }
}
