/* The classic group protocol by its state table: how generations come to be, and who is in them. */
#include "proto/kafka/errors.h"
#include "tests/unit/coordinator/helper_classic.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include <cmocka.h>

static void a_generation_comes_to_be(void **state)
{
    struct classic_world *w = *state;
    int32_t generation = two_members(w);
    assert_int_equal(generation, 1);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_NONE);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_ILLEGAL_GENERATION);
    assert_int_equal(heartbeat(w, "c-9", 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    struct call *again = sync_with(w, "c-2", 1, "", "");
    assert_true(again->answered);
    assert_string_equal(again->assignment, "all");
}

static void a_newcomer_is_told_its_id_first(void **state)
{
    struct classic_world *w = *state;
    struct call *asks = join_as(w, (struct who){.named = true});
    assert_true(asks->answered);
    assert_int_equal(asks->error, KAFKA_ERR_MEMBER_ID_REQUIRED);
    struct call *comes = join(w, asks->member_id);
    pass(w, DELAY_MS);
    assert_int_equal(comes->error, KAFKA_ERR_NONE);
    struct call *late = join_as(w, (struct who){.named = true});
    pass(w, SESSION_MS + 1);
    assert_int_equal(join(w, late->member_id)->error, KAFKA_ERR_UNKNOWN_MEMBER_ID);
}

static void a_third_member_makes_the_others_join_again(void **state)
{
    struct classic_world *w = *state;
    two_members(w);
    struct call *three = join(w, "");
    assert_int_equal(state_of(w), CLASSIC_PREPARING);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    assert_int_equal(sync_with(w, "c-1", 1, "", "")->error, KAFKA_ERR_REBALANCE_IN_PROGRESS);
    assert_int_equal(classic_check_commit(w->classic, "g", "c-1", NULL, 1, w->now_ms), KAFKA_ERR_NONE);
    struct call *one = join(w, "c-1");
    assert_false(one->answered);
    struct call *two = join(w, "c-2");
    assert_true(one->answered && two->answered && three->answered);
    assert_int_equal(one->generation, 2);
    assert_string_equal(three->leader, "c-1");
    assert_int_equal(state_of(w), CLASSIC_COMPLETING);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_NONE);
    assert_int_equal(classic_check_commit(w->classic, "g", "c-1", NULL, 2, w->now_ms),
                     KAFKA_ERR_REBALANCE_IN_PROGRESS);
}

static void who_does_not_join_in_time_is_out(void **state)
{
    struct classic_world *w = *state;
    two_members(w);
    struct call *three = join(w, "");
    for (unsigned i = 0; i < REBALANCE_MS / 5000; i++) {
        heartbeat(w, "c-1", 1);
        heartbeat(w, "c-2", 1);
        pass(w, 5000);
    }
    assert_true(three->answered);
    assert_int_equal(three->members, 1);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_UNKNOWN_MEMBER_ID);
}

static void who_does_not_sync_in_time_is_out(void **state)
{
    struct classic_world *w = *state;
    struct call *one = join(w, "");
    struct call *two = join(w, "");
    pass(w, DELAY_MS);
    struct call *leads = sync_with(w, one->member_id, 1, one->member_id, "all");
    commit_steps(w);
    assert_true(leads->answered);
    for (unsigned i = 0; i < REBALANCE_MS / 5000; i++) {
        heartbeat(w, one->member_id, 1);
        heartbeat(w, two->member_id, 1);
        pass(w, 5000);
    }
    assert_int_equal(heartbeat(w, two->member_id, 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(heartbeat(w, one->member_id, 1), KAFKA_ERR_REBALANCE_IN_PROGRESS);
}

static void the_silent_and_the_leaving_are_replaced(void **state)
{
    struct classic_world *w = *state;
    two_members(w);
    pass(w, SESSION_MS / 2);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_NONE);
    pass(w, SESSION_MS / 2 + 1);
    assert_int_equal(heartbeat(w, "c-2", 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(heartbeat(w, "c-1", 1), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    struct call *alone = join(w, "c-1");
    assert_true(alone->answered);
    assert_int_equal(alone->members, 1);
    assert_int_equal(classic_leave(w->classic, "g", "c-1", NULL, w->now_ms), KAFKA_ERR_NONE);
    assert_int_equal(classic_leave(w->classic, "g", "c-1", NULL, w->now_ms), KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(state_of(w), CLASSIC_EMPTY);
    commit_steps(w);
    assert_int_equal(classic_table_find(&w->table, "g")->generation, 3);
}

static void a_new_coordinator_is_no_rebalance(void **state)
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

static void an_assignment_that_is_not_replicated_is_none(void **state)
{
    struct classic_world *w = *state;
    struct call *one = join(w, "");
    pass(w, DELAY_MS);
    struct call *leads = sync_with(w, one->member_id, 1, one->member_id, "all");
    fail_over(w);
    assert_int_equal(leads->error, KAFKA_ERR_NOT_COORDINATOR);
    assert_int_equal(heartbeat(w, one->member_id, 1), KAFKA_ERR_UNKNOWN_MEMBER_ID);
}

static void a_static_member_comes_back_unnoticed(void **state)
{
    struct classic_world *w = *state;
    struct call *first = join_as(w, (struct who){.instance_id = "i"});
    pass(w, DELAY_MS);
    sync_with(w, first->member_id, 1, first->member_id, "mine");
    commit_steps(w);
    struct call *back = join_as(w, (struct who){.instance_id = "i"});
    assert_false(back->answered);
    commit_steps(w);
    assert_int_equal(back->error, KAFKA_ERR_NONE);
    assert_int_equal(back->generation, 1);
    assert_true(back->skip_assignment);
    assert_string_not_equal(back->member_id, first->member_id);
    assert_string_equal(sync_with(w, back->member_id, 1, "", "")->assignment, "mine");
    assert_int_equal(classic_heartbeat(w->classic, "g", first->member_id, "i", 1, w->now_ms),
                     KAFKA_ERR_FENCED_INSTANCE_ID);
    struct call *changed = join_as(w, (struct who){.instance_id = "i", .metadata = "other topics"});
    assert_int_equal(changed->generation, 2);
}

static void a_lost_connection_is_no_leave(void **state)
{
    struct classic_world *w = *state;
    two_members(w);
    struct call *three = join(w, "");
    struct call *one = join(w, "c-1");
    classic_cancel_request(w->classic, "g", one, w->now_ms);
    struct call *two = join(w, "c-2");
    assert_true(two->answered && three->answered);
    assert_false(one->answered);
    assert_int_equal(heartbeat(w, "c-1", 2), KAFKA_ERR_NONE);
    struct call *again = join(w, "c-1"); /* the same as before: it gets what it has missed */
    assert_true(again->answered);
    assert_int_equal(again->generation, 2);
    assert_int_equal(again->members, 3);
}

/* It may have been waiting for longer than its session lasts. */
static void who_loses_its_connection_while_it_waits_has_a_session_left(void **state)
{
    struct classic_world *w = *state;
    int32_t generation = two_members(w);
    join(w, "");
    struct call *one = join(w, "c-1");
    for (unsigned i = 0; i < 2; i++) {
        pass(w, SESSION_MS - 1000);
        assert_int_equal(heartbeat(w, "c-2", generation), KAFKA_ERR_REBALANCE_IN_PROGRESS);
    }
    classic_cancel_request(w->classic, "g", one, w->now_ms);
    pass(w, 1000);
    assert_int_equal(heartbeat(w, "c-1", generation), KAFKA_ERR_REBALANCE_IN_PROGRESS);
}

static void nobody_is_heard_of_in_the_future(void **state)
{
    struct classic_world *w = *state;
    struct classic_view view;
    join(w, "");
    join_as(w, (struct who){.member_id = "c-1", .session_ms = SESSION_MS - 1000});
    assert_true(classic_look(w->classic, "g", &view));
    assert_int_equal(view.members[0].last_seen_ms, w->now_ms);
    classic_view_close(&view);
}

/* One request may name thousands who leave a group of thousands. */
static void members_are_found_at_once(void **state)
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
    fail_over(w); /* to one that finds them in its table */
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &from);
    for (unsigned i = 0; i < LEAVES; i++)
        assert_int_equal(classic_leave(w->classic, "g", "nobody", NULL, w->now_ms),
                         KAFKA_ERR_UNKNOWN_MEMBER_ID);
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &to);
    assert_true(to.tv_sec - from.tv_sec < 2); /* a few ms, but for sanitizers */
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, classic_set_up, classic_tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_generation_comes_to_be),
        TEST(a_newcomer_is_told_its_id_first),
        TEST(a_third_member_makes_the_others_join_again),
        TEST(who_does_not_join_in_time_is_out),
        TEST(who_does_not_sync_in_time_is_out),
        TEST(the_silent_and_the_leaving_are_replaced),
        TEST(a_new_coordinator_is_no_rebalance),
        TEST(an_assignment_that_is_not_replicated_is_none),
        TEST(a_static_member_comes_back_unnoticed),
        TEST(a_lost_connection_is_no_leave),
        TEST(who_loses_its_connection_while_it_waits_has_a_session_left),
        TEST(nobody_is_heard_of_in_the_future),
        TEST(members_are_found_at_once),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
