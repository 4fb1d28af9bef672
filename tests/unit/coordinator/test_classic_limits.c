/* What a coordinator of classic groups refuses: what does not fit, and more members, groups or bytes than it
 * keeps. */
#include "proto/kafka/errors.h"
#include "tests/unit/coordinator/helper_classic.h"
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static void what_does_not_fit_is_refused(void **state)
{
    struct classic_world *w = *state;
    two_members(w);
    const struct classic_protocol other = {"other", {"x", 1}};
    struct call call = {0};
    struct classic_join join = {.group = "g",
                                .member_id = "",
                                .client_id = "c",
                                .client_host = "/h",
                                .protocol_type = "consumer",
                                .protocols = &other,
                                .protocol_count = 1,
                                .session_timeout_ms = SESSION_MS,
                                .request = &call};
    classic_join(w->classic, &join, w->now_ms);
    assert_int_equal(call.error, KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL);
    call = (struct call){0};
    join.session_timeout_ms = 5999;
    classic_join(w->classic, &join, w->now_ms);
    assert_int_equal(call.error, KAFKA_ERR_INVALID_SESSION_TIMEOUT);
    assert_int_equal(classic_check_commit(w->classic, "g", "", NULL, -1, w->now_ms),
                     KAFKA_ERR_UNKNOWN_MEMBER_ID);
    assert_int_equal(classic_check_commit(w->classic, "new", "", NULL, -1, w->now_ms), KAFKA_ERR_NONE);
    assert_int_equal(classic_check_commit(w->classic, "new", "m", NULL, 1, w->now_ms),
                     KAFKA_ERR_ILLEGAL_GENERATION);
}

static void a_group_has_a_bound(void **state)
{
    struct classic_world *w = *state;
    for (unsigned i = 0; i < w->settings.members_max; i++)
        assert_false(join(w, "")->answered);
    assert_int_equal(join(w, "")->error, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
}

/* The id that it was given on asking counts as its place, and a static member that is back takes its own. */
static void a_full_group_has_room_for_who_has_a_place(void **state)
{
    struct classic_world *w = *state;
    assert_false(join_as(w, (struct who){.instance_id = "till-1"})->answered);
    for (unsigned i = 2; i < w->settings.members_max; i++)
        assert_false(join(w, "")->answered);
    struct call *asked = join_as(w, (struct who){.named = true});
    assert_int_equal(asked->error, KAFKA_ERR_MEMBER_ID_REQUIRED);
    assert_false(join(w, asked->member_id)->answered);
    assert_false(join_as(w, (struct who){.instance_id = "till-1"})->answered);
    assert_int_equal(join(w, "")->error, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
}

static void a_group_keeps_so_much_of_what_members_say(void **state)
{
    struct classic_world *w = *state;
    char much[BYTES_MAX / 4]; /* said of two protocols */
    memset(much, 'm', sizeof(much) - 1);
    much[sizeof(much) - 1] = '\0';
    assert_false(join_as(w, (struct who){.instance_id = "till-1", .metadata = much})->answered);
    assert_int_equal(join_as(w, (struct who){.metadata = much})->error, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    assert_false(join_as(w, (struct who){.instance_id = "till-1", .metadata = much})->answered);
    assert_false(join(w, "")->answered);
}

/* Who is in may come back; who is not is told to try again. */
static void all_groups_of_a_node_keep_so_much(void **state)
{
    struct classic_world *w = *state;
    assert_false(join_as(w, (struct who){.instance_id = "till-1"})->answered);
    size_t others = NODE_BYTES_MAX - w->node_bytes;
    w->node_bytes += others;
    assert_int_equal(join_as(w, (struct who){.group = "other"})->error, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    struct call *back = join_as(w, (struct who){.instance_id = "till-1"});
    pass(w, DELAY_MS);
    assert_int_equal(back->error, KAFKA_ERR_NONE);
    assert_int_equal(sync_with(w, back->member_id, 1, back->member_id, "all")->error,
                     KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    w->node_bytes -= others;
    assert_false(join_as(w, (struct who){.group = "other"})->answered);
    assert_int_equal(join_as(w, (struct who){.group = "third", .named = true})->error,
                     KAFKA_ERR_MEMBER_ID_REQUIRED);
}

static void bound_table(struct classic_world *w, size_t bytes)
{
    w->settings.table_bytes_max = bytes;
    fail_over(w);
}

/* The leader asks for a new generation, and gives itself `assignment`. */
static int16_t assign_again(struct classic_world *w, const char *id, const char *assignment)
{
    struct call *joined = join(w, id);
    assert_true(joined->answered);
    assert_int_equal(joined->error, KAFKA_ERR_NONE);
    struct call *synced = sync_with(w, id, joined->generation, id, assignment);
    commit_steps(w);
    assert_true(synced->answered);
    return synced->error;
}

static void a_full_table_takes_only_what_does_not_grow(void **state)
{
    struct classic_world *w = *state;
    struct call *one = join(w, "");
    pass(w, DELAY_MS);
    sync_with(w, one->member_id, 1, one->member_id, "all");
    commit_steps(w);
    bound_table(w, 1);
    assert_int_equal(join_as(w, (struct who){.group = "other"})->error, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    assert_int_equal(assign_again(w, one->member_id, "any"), KAFKA_ERR_NONE);
    assert_int_equal(assign_again(w, one->member_id, "all and more"), KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    assert_int_equal(assign_again(w, one->member_id, "all"), KAFKA_ERR_NONE);
}

static void assignments_take_room_from_when_they_are_under_way(void **state)
{
    struct classic_world *w = *state;
    char much[BYTES_MAX / 2] = "", more[BYTES_MAX / 4] = "";
    memset(much, 'm', sizeof(much) - 1);
    memset(more, 'm', sizeof(more) - 1);
    const struct who other = {.group = "other", .metadata = more};
    bound_table(w, BYTES_MAX);
    struct call *one = join(w, "");
    pass(w, DELAY_MS);
    sync_with(w, one->member_id, 1, one->member_id, much);
    assert_int_equal(join_as(w, other)->error, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    commit_steps(w);
    assert_int_equal(join_as(w, other)->error, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    assert_int_equal(assign_again(w, one->member_id, "less"), KAFKA_ERR_NONE);
    assert_false(join_as(w, other)->answered);
}

static void an_assignment_that_is_too_large_is_none(void **state)
{
    struct classic_world *w = *state;
    char much[BYTES_MAX + 1];
    memset(much, 'm', BYTES_MAX);
    much[BYTES_MAX] = '\0';
    struct call *one = join(w, "");
    struct call *two = join(w, "");
    pass(w, DELAY_MS);
    struct call *waits = sync_with(w, two->member_id, 1, "", "");
    assert_int_equal(sync_with(w, one->member_id, 1, two->member_id, much)->error,
                     KAFKA_ERR_UNKNOWN_SERVER_ERROR);
    assert_int_equal(waits->error, KAFKA_ERR_UNKNOWN_SERVER_ERROR);
    assert_int_equal(w->step_count, 0);
    assert_int_equal(state_of(w), CLASSIC_PREPARING);
}

static void a_member_knows_so_many_protocols(void **state)
{
    struct classic_world *w = *state;
    struct classic_protocol protocols[CLASSIC_PROTOCOLS_MAX + 1];
    struct call *call = &w->calls[0];
    for (unsigned i = 0; i <= CLASSIC_PROTOCOLS_MAX; i++)
        protocols[i] = (struct classic_protocol){"range", {NULL, 0}};
    const struct classic_join join = {.group = "g",
                                      .member_id = "",
                                      .client_id = "c",
                                      .client_host = "/h",
                                      .protocol_type = "consumer",
                                      .protocols = protocols,
                                      .protocol_count = CLASSIC_PROTOCOLS_MAX + 1,
                                      .session_timeout_ms = SESSION_MS,
                                      .request = call};
    classic_join(w->classic, &join, w->now_ms);
    assert_int_equal(call->error, KAFKA_ERR_INVALID_REQUEST);
}

/* ---- as many groups as a coordinator holds ---- */

static const char *const group_names[] = {"g-1", "g-2", "g-3", "g-4"};

static void fill_with_groups(struct classic_world *w)
{
    for (unsigned i = 0; i < w->settings.groups_max; i++)
        assert_false(join_as(w, (struct who){.group = group_names[i]})->answered);
}

static int16_t one_more_group(struct classic_world *w)
{
    struct call *call = join_as(w, (struct who){.group = group_names[w->settings.groups_max], .named = true});
    assert_true(call->answered);
    return call->error;
}

static void a_coordinator_has_room_for_so_many_groups(void **state)
{
    struct classic_world *w = *state;
    struct classic_view view;
    fill_with_groups(w);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    assert_false(
        classic_look(w->classic, group_names[w->settings.groups_max], &view)); /* nothing is left of it */
    assert_false(join_as(w, (struct who){.group = group_names[0]})->answered); /* who is there may grow */
}

static void groups_that_are_gone_make_room(void **state)
{
    struct classic_world *w = *state;
    fill_with_groups(w);
    classic_delete_group(w->classic, group_names[0]); /* has a member: stays */
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(classic_leave(w->classic, group_names[0], w->calls[0].member_id, NULL, w->now_ms),
                     KAFKA_ERR_UNKNOWN_MEMBER_ID); /* it has not been told its id */
    pass(w, DELAY_MS);
    assert_int_equal(classic_leave(w->classic, group_names[0], w->calls[0].member_id, NULL, w->now_ms),
                     KAFKA_ERR_NONE);
    commit_steps(w);
    classic_delete_group(w->classic, group_names[0]);
    assert_int_equal(one_more_group(w), KAFKA_ERR_MEMBER_ID_REQUIRED);
}

/* Who only asks for an id holds a place as long as the id is good for. */
static void groups_that_never_came_to_be_make_room(void **state)
{
    struct classic_world *w = *state;
    for (unsigned i = 0; i < w->settings.groups_max; i++)
        assert_int_equal(join_as(w, (struct who){.group = group_names[i], .named = true})->error,
                         KAFKA_ERR_MEMBER_ID_REQUIRED);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    pass(w, SESSION_MS);
    assert_int_equal(one_more_group(w), KAFKA_ERR_MEMBER_ID_REQUIRED);
}

static void a_new_coordinator_keeps_to_the_bound(void **state)
{
    struct classic_world *w = *state;
    int32_t generation = two_members(w);
    fail_over(w);
    for (unsigned i = 1; i < w->settings.groups_max; i++)
        assert_false(join_as(w, (struct who){.group = group_names[i]})->answered);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(heartbeat(w, "c-1", generation), KAFKA_ERR_NONE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, classic_set_up, classic_tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(what_does_not_fit_is_refused),
        TEST(a_group_has_a_bound),
        TEST(a_full_group_has_room_for_who_has_a_place),
        TEST(a_group_keeps_so_much_of_what_members_say),
        TEST(all_groups_of_a_node_keep_so_much),
        TEST(a_full_table_takes_only_what_does_not_grow),
        TEST(assignments_take_room_from_when_they_are_under_way),
        TEST(an_assignment_that_is_too_large_is_none),
        TEST(a_member_knows_so_many_protocols),
        TEST(a_coordinator_has_room_for_so_many_groups),
        TEST(groups_that_are_gone_make_room),
        TEST(groups_that_never_came_to_be_make_room),
        TEST(a_new_coordinator_keeps_to_the_bound),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
