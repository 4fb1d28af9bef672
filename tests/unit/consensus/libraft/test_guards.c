/* Tests the guards, which work around defects in libraft, on a hand-built libraft struct. The tests check
 * which messages each guard passes, which fields it changes, and that it can be disabled. The simulator shows
 * that the defects are real. */
#include "node/consensus/libraft/configuration.h"
#include "node/consensus/libraft_instance.h"
#include "node/env/env_ops.h"
#include "tests/unit/consensus/helper_message.h"
#include <string.h>

#include "tests/runner/c_test.h"

static uint64_t now_ns(struct env *env)
{
    (void)env;
    return 0;
}

static const struct env_ops clock_only = {.now_ns = now_ns};
static struct env env = {.ops = &clock_only};
static struct consensus consensus;
static struct raft_group group;
static struct libraft instance;
static struct raft_progress progress[3];
static struct raft_transfer transfer;

static int set_up(void **)
{
    const uint32_t ids[] = {1, 2, 3};
    heap_install();
    memset(&consensus, 0, sizeof consensus);
    memset(&group, 0, sizeof group);
    memset(progress, 0, sizeof progress);
    consensus.options.env = &env;
    consensus.options.guards = GUARD_ALL;
    consensus.options.node_id = 1;
    raft_peers_init(&consensus.peers, &(struct raft_peers_options){.env = &env});
    group.consensus = &consensus;
    group.states.activity.state = ACTIVITY_RUNNING;
    group.libraft = &instance;
    instance = (struct libraft){.group = &group, .consensus = &consensus, .env = &env};
    instance.raft.id = 1;
    instance.raft.current_term = 5;
    instance.raft.state = RAFT_FOLLOWER;
    configuration_of_voters(&instance.raft.configuration, ids, 3);
    raft_inbox_init(&group.inbox);
    list_init(&instance.appends);
    list_init(&instance.ahead);
    return 0;
}

static int tear_down(void **)
{
    raft_configuration_close(&instance.raft.configuration);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void lead(void)
{
    instance.raft.state = RAFT_LEADER;
    instance.raft.leader_state.progress = progress;
    instance.raft.leader_state.change = NULL;
}

static struct message append_of(uint64_t term, uint64_t prev, unsigned n)
{
    struct message message = {.raft_group_id = 1};
    message.type = MESSAGE_APPEND_ENTRIES;
    message.peer = 2;
    message.term = term;
    message.append_entries.prev_log_index = prev;
    message.append_entries.n_entries = n;
    return message;
}

static struct message result_of(uint64_t term, uint64_t rejected)
{
    struct message message = {.raft_group_id = 1};
    message.type = MESSAGE_APPEND_ENTRIES_RESULT;
    message.peer = 2;
    message.term = term;
    message.append_entries_result.rejected = rejected;
    return message;
}

TEST(test_follower_acknowledges_only_entries_known_to_match_leader)
{
    struct message heartbeat = append_of(5, 10, 0);
    /* Entries 11 to 15 are a stale suffix. */
    struct raft_append_entries_result result = {.term = 5, .last_log_index = 15};
    instance.raft.last_stored = 15;
    instance.current = &heartbeat;
    assert_true(guard_ack_cap(&instance, &result));
    assert_int_equal(result.last_log_index, 10);
    /* A later response, sent when an append completes, uses the match index of this term. */
    instance.current = NULL;
    result.last_log_index = 15;
    assert_true(guard_ack_cap(&instance, &result));
    assert_int_equal(result.last_log_index, 10);
    /* A truncation lowers the match index. */
    guard_match_truncate(&instance, 8);
    result.last_log_index = 15;
    assert_true(guard_ack_cap(&instance, &result));
    assert_int_equal(result.last_log_index, 7);
    /* A newer term resets the match index, so the response is dropped. */
    instance.raft.current_term = result.term = 6;
    assert_false(guard_ack_cap(&instance, &result));
    /* The response never exceeds the last stored index. */
    struct message entries = append_of(6, 10, 8);
    instance.current = &entries;
    result.last_log_index = 18;
    assert_true(guard_ack_cap(&instance, &result));
    assert_int_equal(result.last_log_index, 15);
    consensus.options.guards = GUARD_ALL & ~(unsigned)GUARD_ACK_CAP;
    result.last_log_index = 99;
    assert_true(guard_ack_cap(&instance, &result));
    assert_int_equal(result.last_log_index, 99);
}

TEST(test_leader_holds_responses_until_first_entry_of_its_term_is_stored)
{
    struct message result = result_of(5, 0);
    lead();
    group.leader.barrier_index = 20;
    instance.raft.last_stored = 19;
    assert_true(guard_own_term_commit(&instance, &result));
    instance.raft.last_stored = 20;
    assert_false(guard_own_term_commit(&instance, &result));
    /* libraft has not accepted the barrier yet, because an earlier transfer is still pending. */
    group.leader.barrier_index = 0;
    assert_true(guard_own_term_commit(&instance, &result));
    group.leader.barrier_index = 20;
    instance.raft.last_stored = 19;
    instance.raft.state = RAFT_FOLLOWER;
    assert_false(guard_own_term_commit(&instance, &result));
    instance.raft.state = RAFT_LEADER;
    consensus.options.guards = 0;
    assert_false(guard_own_term_commit(&instance, &result));
}

TEST(test_message_with_newer_term_is_held_while_writes_are_pending)
{
    struct message newer = append_of(6, 0, 0), same = append_of(5, 0, 0), vote = {.raft_group_id = 1},
                   now = {.raft_group_id = 1};
    assert_false(guard_term_hold(&instance, &newer)); /* No write is pending. */
    instance.inflight = 1;
    assert_true(guard_term_hold(&instance, &newer));
    assert_false(guard_term_hold(&instance, &same));
    now.type = MESSAGE_TIMEOUT_NOW;
    now.term = 5;
    assert_true(guard_term_hold(&instance, &now));
    vote.type = MESSAGE_REQUEST_VOTE;
    vote.term = 6;
    vote.request_vote.pre_vote = true;
    assert_false(guard_term_hold(&instance, &vote));
    vote.request_vote.pre_vote = false;
    assert_true(guard_term_hold(&instance, &vote));
    /* Once one message is held, all later ones are held too, which preserves their order. */
    list_push(&group.inbox.held, &newer.node);
    instance.inflight = 0;
    assert_true(guard_term_hold(&instance, &same));
    list_remove(&newer.node);
}

TEST(test_follower_skips_tick_while_writes_are_pending)
{
    assert_false(guard_tick_gate(&instance));
    instance.inflight = 1;
    assert_true(guard_tick_gate(&instance));
    lead();
    assert_false(guard_tick_gate(&instance));
}

TEST(test_leader_delays_append_completion_until_majority_has_entries)
{
    struct append_op op = {.first = 21, .last = 30, .durable = true};
    lead();
    group.leader.barrier_index = 20;
    instance.stored_index = 30;
    progress[1].match_index = 25;
    progress[2].match_index = 10;
    assert_true(guard_release_step(&instance, &op)); /* A majority has only the entries up to 25. */
    progress[2].match_index = 30;
    assert_false(guard_release_step(&instance, &op));
    progress[1].match_index = progress[2].match_index = 0;
    assert_true(guard_release_step(&instance, &op));
    struct append_op barrier = {.first = 20, .last = 20, .durable = true};
    assert_false(guard_release_step(&instance, &barrier));
    struct message waiting;
    list_push(&group.inbox.held, &waiting.node);
    /* A message with a newer term waits for the pending writes. */
    assert_false(guard_release_step(&instance, &op));
    list_remove(&waiting.node);
    instance.raft.state = RAFT_FOLLOWER;
    assert_false(guard_release_step(&instance, &op));
}

TEST(test_follower_reports_commit_index_as_hint_on_log_conflict)
{
    struct message append = append_of(5, 30, 1);
    struct raft_append_entries_result result = {.term = 5, .rejected = 30, .last_log_index = 40};
    instance.current = &append;
    instance.raft.commit_index = 12;
    guard_backoff_hint(&instance, &result);
    assert_int_equal(result.last_log_index, 12);
    /* The log ends before the rejected index, so libraft's own hint is correct. */
    result.last_log_index = 20;
    guard_backoff_hint(&instance, &result);
    assert_int_equal(result.last_log_index, 20);
}

TEST(test_vote_request_of_second_candidate_is_dropped_during_transfer)
{
    struct message vote = {.raft_group_id = 1};
    vote.type = MESSAGE_REQUEST_VOTE;
    vote.term = 5;
    vote.request_vote.candidate_id = 3;
    instance.raft.voted_for = 2;
    assert_false(guard_one_vote(&instance, &vote));
    instance.raft.transfer = &transfer;
    assert_true(guard_one_vote(&instance, &vote));
    vote.request_vote.candidate_id = 2;
    assert_false(guard_one_vote(&instance, &vote));
}

TEST(test_uncommitted_configuration_postpones_snapshot)
{
    instance.raft.last_applied = 10;
    instance.raft.configuration_index = 1;
    assert_false(guard_configuration_snapshot(&instance));
    instance.raft.configuration_uncommitted_index = 11;
    assert_true(guard_configuration_snapshot(&instance));
    guard_configuration_installed(&instance);
    assert_int_equal(instance.raft.configuration_uncommitted_index, 0);
}

TEST(test_prevote_rejection_carries_at_least_current_term)
{
    struct raft_request_vote_result result = {.term = 3, .pre_vote = raft_tribool_true};
    guard_prevote_term(&instance, &result);
    assert_int_equal(result.term, 5);
    result.term = 6;
    guard_prevote_term(&instance, &result);
    assert_int_equal(result.term, 6);
}

TEST(test_single_voter_guard_applies_only_to_sole_voter)
{
    struct raft_configuration single;
    const uint32_t self = 1, other = 2;
    assert_false(guard_single_voter(&instance, &instance.raft.configuration));
    configuration_of_voters(&single, &self, 1);
    assert_true(guard_single_voter(&instance, &single));
    raft_configuration_close(&single);
    configuration_of_voters(&single, &other, 1);
    assert_false(guard_single_voter(&instance, &single));
    raft_configuration_close(&single);
}

TEST(test_leader_retries_immediately_after_rejected_append)
{
    struct message rejected = result_of(5, 7), accepted = result_of(5, 0);
    lead();
    progress[1].last_send = progress[2].last_send = 1000;
    guard_immediate_retry(&instance, &accepted);
    assert_int_equal(progress[1].last_send, 1000);
    guard_immediate_retry(&instance, &rejected);
    assert_int_equal(progress[1].last_send, 0);
    assert_int_equal(progress[2].last_send, 1000);
    assert_int_equal(consensus_guard_counts(&consensus)[11], 1);
}

static struct append_entries *entries_from(struct message *message, uint64_t prev, unsigned n)
{
    struct append_entries *a = &message->append_entries;
    *message = append_of(5, prev, n);
    a->prev_log_term = 2;
    a->entries = n > 0 ? heap_batch_create(n) : NULL;
    for (unsigned i = 0; i < n; i++)
        a->entries[i] = (struct log_entry){.term = prev + 1 + i < 20 ? 2 : 3};
    return a;
}

TEST(test_log_start_guard_removes_entries_covered_by_snapshot)
{
    struct message message;
    size_t live = heap_live_blocks();
    instance.raft.log.offset = 15;
    instance.raft.log.snapshot.last_index = 20;
    instance.raft.log.snapshot.last_term = 3;
    /* A message that extends beyond the snapshot keeps its new entries. libraft compares the term at the
     * snapshot. */
    struct append_entries *a = entries_from(&message, 0, 22);
    a->leader_commit = 22;
    guard_log_start(&instance, &message);
    assert_int_equal(a->prev_log_index, 20);
    assert_int_equal(a->prev_log_term, 3);
    assert_int_equal(a->n_entries, 2);
    assert_int_equal(a->leader_commit, 22);
    message_clear(&message);
    /* A message that ends before the snapshot becomes a heartbeat, with its commit index capped at the
     * snapshot. */
    a = entries_from(&message, 15, 3);
    a->leader_commit = 22;
    guard_log_start(&instance, &message);
    assert_int_equal(a->prev_log_index, 20);
    assert_int_equal(a->prev_log_term, 3);
    assert_int_equal(a->n_entries, 0);
    assert_null(a->entries);
    assert_int_equal(a->leader_commit, 20);
    /* If a removed entry has a newer term than the snapshot, that term becomes prev_log_term, so libraft
     * detects the conflict. */
    a = entries_from(&message, 14, 2);
    a->entries[1].term = 4;
    guard_log_start(&instance, &message);
    assert_int_equal(a->prev_log_index, 20);
    assert_int_equal(a->prev_log_term, 4);
    assert_int_equal(consensus_guard_counts(&consensus)[13], 3);
    /* A message is unchanged if its entries are still in the follower's memory, if its term is old, or if
     * nothing has been compacted. */
    entries_from(&message, 16, 2);
    guard_log_start(&instance, &message);
    message_clear(&message);
    entries_from(&message, 0, 2);
    message.term = 4;
    guard_log_start(&instance, &message);
    message_clear(&message);
    entries_from(&message, 0, 2);
    instance.raft.log.offset = 0;
    guard_log_start(&instance, &message);
    message_clear(&message);
    assert_int_equal(consensus_guard_counts(&consensus)[13], 3);
    assert_int_equal(heap_live_blocks(), live);
}
