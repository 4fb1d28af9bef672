/* Tests the engine with members that poll (KIP-848). */
#include "proto/error.h"
#include "tests/unit/coordinator/helper_pollers.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { POLLERS = 3 };

static struct polling_client pollers[POLLERS];
static struct polling_client *const a = &pollers[0], *const b = &pollers[1], *const c = &pollers[2];

static int set_up(void **state)
{
    members_set_up(state);
    for (unsigned i = 0; i < POLLERS; i++)
        polling_init(&pollers[i], *state, i);
    return 0;
}

static int tear_down(void **state)
{
    for (unsigned i = 0; i < POLLERS; i++)
        polling_close(&pollers[i]);
    return members_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

static void beat(struct polling_client *p)
{
    assert_int_equal(polling_call(p, p->epoch), 0);
}

/* Lets time pass while `a` and `b` send heartbeats. */
static void beat_for(struct world *w, unsigned seconds)
{
    for (unsigned i = 0; i < seconds; i++) {
        world_pass(w, 1000);
        polling_call(a, a->epoch);
        beat(b);
    }
}

static int commit(struct world *w, const struct polling_client *p, int64_t epoch,
                  struct topic_partition partition)
{
    struct engine_waiter waiter;
    return engine_check_commit(w->engine, GROUP, p->id, epoch, &partition, 1, w->time, &waiter, NULL);
}

TEST(test_heartbeat_without_change_completes_immediately)
{
    struct world *w = *state;
    polling_settle(a, 1);
    size_t records = w->record_count;
    polling_send(a, a->epoch);
    assert_true(a->call.is_done);
    assert_false(a->call.poll.has_assignment);
    polling_receive(a, false);
    a->needs_full = true;
    polling_send(a, a->epoch);
    assert_true(a->call.is_done);
    assert_int_equal(a->call.poll.assigned.count, 12);
    polling_receive(a, false);
    assert_int_equal(w->record_count, records);
}

TEST(test_partition_moves_only_after_report)
{
    polling_settle(a, 1);
    assert_int_equal(a->interval_ms, 250);
    beat(b);
    beat(a);
    beat(a);
    beat(b);
    assert_int_equal(a->target.count, 6);
    assert_int_equal(b->target.count, 0);
    assert_int_equal(b->interval_ms, 50);
    polling_take_up(a);
    beat(a);
    beat(b);
    assert_int_equal(b->target.count, 6);
    assert_int_equal(b->interval_ms, 250);
}

TEST(test_member_gets_partitions_only_after_releasing_others)
{
    polling_settle(a, 1);
    world_add_topic(*state, "returns", 4);
    a->topic = "returns";
    a->needs_full = true;
    beat(a);
    assert_int_equal(a->target.count, 0);
    polling_take_up(a);
    beat(a);
    assert_int_equal(a->target.count, 4);
}

TEST(test_revocation_withholds_partitions_that_were_not_sent)
{
    struct world *w = *state;
    a->regex = "returns";
    polling_settle(a, 1);
    world_add_topic(w, "returns", 4);
    engine_topics_changed(w->engine);
    world_settle(w, 5);
    assert_int_equal(polling_member(a)->share.assigned.count, 16);
    beat(b);
    beat(a);
    assert_int_equal(a->target.count, 4);
    polling_settle(a, 2);
    assert_int_equal(a->target.count, 8);
}

TEST(test_partition_never_sent_moves_immediately)
{
    polling_settle(a, 1);
    world_add_topic(*state, "returns", 4);
    a->regex = "orders|returns";
    a->needs_full = true;
    polling_settle(a, 1);
    ((struct world *)*state)->topics[1].partition_count = 8;
    engine_topics_changed(((struct world *)*state)->engine);
    world_settle(*state, 5);
    assert_int_equal(polling_member(a)->share.assigned.count, 20);
    b->topic = "returns";
    beat(b);
    assert_int_equal(polling_member(a)->share.revoking.count, 4);
    assert_int_equal(b->target.count, 4);
}

TEST(test_report_from_before_assignment_counts_only_after_session_timeout)
{
    beat(a); /* It reports no partitions, and has not taken up the 12 that it receives. */
    beat(b);
    beat_for(*state, 8);
    assert_int_equal(b->target.count, 0);
    beat_for(*state, 3);
    assert_int_equal(b->target.count, 6);
    assert_int_equal(a->fenced, 0);
}

TEST(test_member_that_keeps_revoked_partition_is_removed)
{
    polling_settle(a, 1);
    beat(b);
    beat_for(*state, POLLER_REVOCATION_TIMEOUT_MS / 1000 - 2);
    assert_int_equal(b->target.count, 0);
    beat_for(*state, 3);
    assert_int_equal(a->fenced, 1);
    assert_int_not_equal(b->target.count, 0);
}

TEST(test_silent_member_is_removed_after_session_timeout)
{
    polling_settle(a, 1);
    world_settle(*state, 9000);
    assert_non_null(polling_member(a));
    world_settle(*state, 1500);
    assert_int_equal(polling_call(a, a->epoch), ERR_UNKNOWN_MEMBER);
}

TEST(test_heartbeat_during_transition_waits_for_its_outcome)
{
    struct world *w = *state;
    polling_settle(a, 1);
    polling_send(b, POLL_JOIN);
    world_pass(w, 5);
    polling_send(a, a->epoch);
    assert_false(a->call.is_done);
    world_settle(w, 5);
    polling_receive(a, false);
    polling_receive(b, false);
    assert_int_equal(a->target.count, 6);
}

TEST(test_lost_responses_and_failover_fence_no_member)
{
    struct world *w = *state;
    polling_settle(pollers, 2);
    beat(c);
    for (unsigned i = 0; i < POLLERS; i++) {
        polling_send(&pollers[i], pollers[i].epoch);
        polling_receive(&pollers[i], true);
    }
    world_fail_over(w, 0);
    world_settle(w, 9000);
    polling_settle(pollers, POLLERS);
    for (unsigned i = 0; i < POLLERS; i++) {
        assert_int_equal(pollers[i].fenced, 0);
        assert_int_equal(pollers[i].reading.count, 4);
    }
}

TEST(test_heartbeat_with_foreign_epoch_is_fenced)
{
    assert_int_equal(polling_call(a, 1), ERR_UNKNOWN_MEMBER);
    polling_settle(pollers, 2);
    assert_int_equal(polling_call(c, 1), ERR_UNKNOWN_MEMBER);
    assert_int_equal(polling_call(a, a->epoch + 1), ERR_FENCED_EPOCH);
    assert_int_equal(polling_call(b, 1), ERR_FENCED_EPOCH); /* It joined in epoch 2. */
}

TEST(test_static_member_is_replaced_only_after_stepping_away)
{
    struct world *w = *state;
    b->instance_id = c->instance_id = "till";
    polling_settle(pollers, 2);
    int32_t epoch = a->epoch, old_epoch = b->epoch;
    assert_int_equal(polling_call(c, POLL_JOIN), ERR_INSTANCE_IN_USE);
    assert_int_equal(polling_call(b, POLL_STEP_AWAY), 0);
    world_fail_over(w, 0);
    assert_int_equal(polling_call(b, old_epoch), ERR_FENCED_EPOCH);
    beat(c);
    assert_int_equal(c->target.count, 6);
    assert_int_equal(polling_call(b, old_epoch), ERR_FENCED_MEMBER);
    beat(a);
    assert_int_equal(a->epoch, epoch);
}

TEST(test_member_that_is_away_delays_no_revocation)
{
    a->instance_id = "till";
    polling_settle(a, 1);
    assert_int_equal(polling_call(a, POLL_STEP_AWAY), 0);
    beat(b);
    assert_int_equal(b->target.count, 6);
}

TEST(test_commit_with_earlier_epoch_needs_ownership)
{
    polling_settle(a, 1);
    int32_t first = a->epoch;
    polling_settle(pollers, 2);
    assert_int_equal(commit(*state, a, first, a->reading.items[0]), 0);
    assert_int_equal(commit(*state, a, first, b->reading.items[0]), ERR_FENCED_MEMBER);
    assert_int_equal(commit(*state, a, a->epoch, b->reading.items[0]), 0);
}

/* The other member may have processed the same records in between (KIP-1251). */
TEST(test_commit_from_before_a_partition_was_regained_is_rejected)
{
    polling_settle(a, 1);
    int32_t first = a->epoch;
    polling_settle(pollers, 2);
    struct topic_partition kept = a->reading.items[0], regained = b->reading.items[0];
    assert_int_equal(polling_call(b, POLL_LEAVE), 0);
    polling_settle(a, 1);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(commit(*state, a, first, regained), ERR_FENCED_MEMBER);
        assert_int_equal(commit(*state, a, first, kept), 0);
        assert_int_equal(commit(*state, a, a->epoch, regained), 0);
        world_fail_over(*state, 0);
    }
}

TEST(test_range_assignor_of_later_member_keeps_partition_numbers_together)
{
    world_add_topic(*state, "returns", 12);
    a->regex = b->regex = "returns";
    b->assignor = "range";
    polling_settle(pollers, 2);
    assert_string_equal(group_table_find(&((struct world *)*state)->table, GROUP)->assignor, "range");
    assert_int_equal(a->reading.count, 12);
    for (size_t i = 0; i < a->reading.count; i++)
        assert_int_equal(a->reading.items[i].partition, i % 6);
}

TEST(test_regex_selects_later_topics_but_not_internal_ones)
{
    a->topic = NULL;
    a->regex = "_*ret.*";
    polling_settle(a, 1);
    assert_int_equal(a->reading.count, 0);
    world_add_topic(*state, "returns", 4);
    world_add_topic(*state, "__returns", 2);
    polling_settle(a, 1);
    assert_int_equal(a->reading.count, 4);
}

static bool may_describe_returns(void *data, const Flotilla__MemberValue *member, const char *topic)
{
    (void)data, (void)member;
    return strcmp(topic, "returns") == 0;
}

TEST(test_regex_selects_only_topics_that_member_may_describe)
{
    struct world *w = *state;
    w->may_describe_topic = may_describe_returns;
    world_add_topic(w, "returns", 4);
    a->topic = NULL;
    a->regex = ".*";
    polling_settle(a, 1);
    assert_int_equal(a->reading.count, 4);
}

TEST(test_regex_with_too_many_states_fails_heartbeat)
{
    char regex[2048] = "o";
    for (unsigned i = 0; i < 600; i++)
        strcat(regex, "|o");
    a->regex = regex;
    assert_int_equal(polling_call(a, POLL_JOIN), ERR_INVALID_PATTERN);
    assert_int_equal(polling_call(a, POLL_LEAVE), 0);
}

static void subscribe_and_add_undecidable_topic(struct world *w)
{
    static char name[250]; /* The world keeps the pointer. */
    memset(name, 'a', sizeof(name) - 1);
    name[0] = 's'; /* An optimized matcher would skip a name that lacks this letter. */
    world_add_topic(w, "returns", 4);
    a->topic = NULL;
    a->regex = ".*\\w+.*\\w+.*\\w+s|sa*";
    polling_settle(a, 1);
    world_add_topic(w, name, 1);
    world_run(w);
}

TEST(test_regex_that_cannot_decide_a_name_fails_heartbeat)
{
    subscribe_and_add_undecidable_topic(*state);
    assert_int_equal(polling_call(a, a->epoch), ERR_INVALID_PATTERN);
    assert_int_equal(polling_call(a, POLL_LEAVE), 0);
    assert_int_equal(polling_call(a, POLL_JOIN), ERR_INVALID_PATTERN);
}

TEST(test_regex_ignores_undecided_name_that_member_may_not_describe)
{
    struct world *w = *state;
    w->may_describe_topic = may_describe_returns;
    subscribe_and_add_undecidable_topic(w);
    assert_int_equal(polling_call(a, a->epoch), 0);
    assert_int_equal(a->reading.count, 4);
}

TEST(test_native_and_polling_members_share_group)
{
    struct world *w = *state;
    join_many(w, 1);
    polling_settle(a, 1);
    assert_int_equal(a->reading.count, 6);
    assert_int_equal(w->clients[0].reading.count, 6);
    snprintf(b->id, sizeof(b->id), "%.15s", w->clients[0].id);
    assert_int_equal(polling_call(b, POLL_JOIN), ERR_INVALID_ARGUMENT);
    assert_int_equal(polling_call(b, POLL_LEAVE), ERR_UNKNOWN_MEMBER);
    assert_int_equal(polling_call(a, POLL_LEAVE), 0);
    assert_int_equal(w->clients[0].reading.count, 12);
}
