/* Tests that the classic coordinator rejects incompatible requests and enforces its limits on members, groups
 * and memory. */
#include "proto/kafka/errors.h"
#include "tests/unit/coordinator/helper_classic.h"
#include <string.h>

#include "tests/runner/c_test.h"

TEST_FIXTURE(classic_set_up, classic_tear_down);

TEST(test_incompatible_join_or_commit_is_rejected)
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

TEST(test_join_beyond_member_limit_is_rejected)
{
    struct classic_world *w = *state;
    for (unsigned i = 0; i < w->settings.members_max; i++)
        assert_false(join(w, "")->completed);
    assert_int_equal(join(w, "")->error, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
}

/* A full group still accepts two kinds of join: a member whose pending id is already counted, and a restarted
 * static member, which replaces its own entry. */
TEST(test_full_group_accepts_pending_and_static_members)
{
    struct classic_world *w = *state;
    assert_false(join_as(w, (struct member_options){.instance_id = "till-1"})->completed);
    for (unsigned i = 2; i < w->settings.members_max; i++)
        assert_false(join(w, "")->completed);
    struct call *asked = join_as(w, (struct member_options){.needs_member_id = true});
    assert_int_equal(asked->error, KAFKA_ERR_MEMBER_ID_REQUIRED);
    assert_false(join(w, asked->member_id)->completed);
    assert_false(join_as(w, (struct member_options){.instance_id = "till-1"})->completed);
    assert_int_equal(join(w, "")->error, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
}

TEST(test_join_beyond_group_metadata_limit_is_rejected)
{
    struct classic_world *w = *state;
    char large[BYTES_MAX / 4]; /* The join sends this metadata for each of two protocols. */
    memset(large, 'm', sizeof(large) - 1);
    large[sizeof(large) - 1] = '\0';
    assert_false(join_as(w, (struct member_options){.instance_id = "till-1", .metadata = large})->completed);
    assert_int_equal(join_as(w, (struct member_options){.metadata = large})->error,
                     KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    assert_false(join_as(w, (struct member_options){.instance_id = "till-1", .metadata = large})->completed);
    assert_false(join(w, "")->completed);
}

/* Existing members may rejoin, while new members get a permanent error. */
TEST(test_join_beyond_node_memory_limit_is_rejected)
{
    struct classic_world *w = *state;
    assert_false(join_as(w, (struct member_options){.instance_id = "till-1"})->completed);
    size_t others = NODE_BYTES_MAX - w->node_bytes;
    w->node_bytes += others;
    assert_int_equal(join_as(w, (struct member_options){.group = "other"})->error,
                     KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    struct call *back = join_as(w, (struct member_options){.instance_id = "till-1"});
    pass(w, DELAY_MS);
    assert_int_equal(back->error, KAFKA_ERR_NONE);
    assert_int_equal(sync_with(w, back->member_id, 1, back->member_id, "all")->error,
                     KAFKA_ERR_UNKNOWN_SERVER_ERROR);
    w->node_bytes -= others;
    assert_false(join_as(w, (struct member_options){.group = "other"})->completed);
    assert_int_equal(join_as(w, (struct member_options){.group = "third", .needs_member_id = true})->error,
                     KAFKA_ERR_MEMBER_ID_REQUIRED);
}

static void limit_table(struct classic_world *w, size_t bytes)
{
    w->settings.table_bytes_max = bytes;
    fail_over(w);
}

/* Makes the leader start a new generation and assign `assignment` to itself. Returns the SyncGroup error
 * code. */
static int16_t assign_again(struct classic_world *w, const char *id, const char *assignment)
{
    struct call *joined = join(w, id);
    assert_true(joined->completed);
    assert_int_equal(joined->error, KAFKA_ERR_NONE);
    struct call *synced = sync_with(w, id, joined->generation, id, assignment);
    commit_transitions(w);
    assert_true(synced->completed);
    return synced->error;
}

TEST(test_full_table_accepts_only_updates_that_do_not_grow_it)
{
    struct classic_world *w = *state;
    struct call *one = join(w, "");
    pass(w, DELAY_MS);
    sync_with(w, one->member_id, 1, one->member_id, "all");
    commit_transitions(w);
    limit_table(w, 1);
    assert_int_equal(join_as(w, (struct member_options){.group = "other"})->error,
                     KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(assign_again(w, one->member_id, "any"), KAFKA_ERR_NONE);
    assert_int_equal(assign_again(w, one->member_id, "all and more"), KAFKA_ERR_UNKNOWN_SERVER_ERROR);
    assert_int_equal(assign_again(w, one->member_id, "all"), KAFKA_ERR_NONE);
}

TEST(test_assignment_in_flight_counts_toward_table_limit)
{
    struct classic_world *w = *state;
    char large[BYTES_MAX / 2] = "", more[BYTES_MAX / 4] = "";
    memset(large, 'm', sizeof(large) - 1);
    memset(more, 'm', sizeof(more) - 1);
    const struct member_options other = {.group = "other", .metadata = more};
    limit_table(w, BYTES_MAX);
    struct call *one = join(w, "");
    pass(w, DELAY_MS);
    sync_with(w, one->member_id, 1, one->member_id, large);
    assert_int_equal(join_as(w, other)->error, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    commit_transitions(w);
    assert_int_equal(join_as(w, other)->error, KAFKA_ERR_GROUP_MAX_SIZE_REACHED);
    assert_int_equal(assign_again(w, one->member_id, "less"), KAFKA_ERR_NONE);
    assert_false(join_as(w, other)->completed);
}

TEST(test_oversized_assignment_is_rejected)
{
    struct classic_world *w = *state;
    char large[BYTES_MAX + 1];
    memset(large, 'm', BYTES_MAX);
    large[BYTES_MAX] = '\0';
    struct call *one = join(w, "");
    struct call *two = join(w, "");
    pass(w, DELAY_MS);
    struct call *waits = sync_with(w, two->member_id, 1, "", "");
    assert_int_equal(sync_with(w, one->member_id, 1, two->member_id, large)->error,
                     KAFKA_ERR_UNKNOWN_SERVER_ERROR);
    assert_int_equal(waits->error, KAFKA_ERR_UNKNOWN_SERVER_ERROR);
    assert_int_equal(w->transition_count, 0);
    assert_int_equal(state_of(w), CLASSIC_PREPARING);
}

TEST(test_join_with_too_many_protocols_is_rejected)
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

/* ---- the limit on groups ---- */

static const char *const group_names[] = {"g-1", "g-2", "g-3", "g-4"};

static void fill_with_groups(struct classic_world *w)
{
    for (unsigned i = 0; i < w->settings.groups_max; i++)
        assert_false(join_as(w, (struct member_options){.group = group_names[i]})->completed);
}

static int16_t one_more_group(struct classic_world *w)
{
    struct call *call = join_as(
        w, (struct member_options){.group = group_names[w->settings.groups_max], .needs_member_id = true});
    assert_true(call->completed);
    return call->error;
}

TEST(test_new_group_beyond_group_limit_is_rejected)
{
    struct classic_world *w = *state;
    struct classic_view view;
    fill_with_groups(w);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    /* The rejected group leaves no state. */
    assert_false(classic_get_view(w->classic, group_names[w->settings.groups_max], &view));
    /* Existing groups may still grow. */
    assert_false(join_as(w, (struct member_options){.group = group_names[0]})->completed);
}

TEST(test_deleted_group_no_longer_counts_toward_group_limit)
{
    struct classic_world *w = *state;
    fill_with_groups(w);
    /* This has no effect, because the group has a member. */
    classic_delete_group(w->classic, group_names[0]);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(classic_leave(w->classic, group_names[0], w->calls[0].member_id, NULL, w->now_ms),
                     KAFKA_ERR_UNKNOWN_MEMBER_ID); /* The member has not received its id yet. */
    pass(w, DELAY_MS);
    assert_int_equal(classic_leave(w->classic, group_names[0], w->calls[0].member_id, NULL, w->now_ms),
                     KAFKA_ERR_NONE);
    commit_transitions(w);
    classic_delete_group(w->classic, group_names[0]);
    assert_int_equal(one_more_group(w), KAFKA_ERR_MEMBER_ID_REQUIRED);
}

/* A group with only a pending member id counts toward the limit until that id expires. */
TEST(test_group_with_only_expired_pending_ids_is_removed)
{
    struct classic_world *w = *state;
    for (unsigned i = 0; i < w->settings.groups_max; i++)
        assert_int_equal(
            join_as(w, (struct member_options){.group = group_names[i], .needs_member_id = true})->error,
            KAFKA_ERR_MEMBER_ID_REQUIRED);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    pass(w, SESSION_MS);
    assert_int_equal(one_more_group(w), KAFKA_ERR_MEMBER_ID_REQUIRED);
}

TEST(test_group_limit_is_enforced_after_failover)
{
    struct classic_world *w = *state;
    int32_t generation = two_members(w);
    fail_over(w);
    for (unsigned i = 1; i < w->settings.groups_max; i++)
        assert_false(join_as(w, (struct member_options){.group = group_names[i]})->completed);
    assert_int_equal(one_more_group(w), KAFKA_ERR_POLICY_VIOLATION);
    assert_int_equal(heartbeat(w, "c-1", generation), KAFKA_ERR_NONE);
}
