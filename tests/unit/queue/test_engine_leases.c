/* Leases, settlements and holders, also across elections. */
#include "node/env/limit_usage.h"
#include "tests/unit/queue/helper_engine.h"

static const struct rig_message PLAIN = {0};

TEST(test_lease_for_waiting_consumer_commits_with_the_data)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 10);
    rig_run(r, 1);
    r->holds_commits = true;
    rig_publish(r, 3, PLAIN);
    assert_received(r, 1, "");
    assert_int_equal(r->entry_count - r->committed, 2);
    rig_commit(r, 1);
    assert_received(r, 1, "");
    rig_commit(r, 1);
    assert_received(r, 1, "0-2");
    rig_stop(r);
}

TEST(test_credit_limits_messages_and_bytes)
{
    struct rig *r = rig_start("");
    rig_publish(r, 10, MESSAGE(.body_size = 100));
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0-1");
    rig_attach(r, 2, ATTACH(.is_consumer = true));
    Flotilla__QueueCredit credit = FLOTILLA__QUEUE_CREDIT__INIT;
    credit.messages = 100;
    credit.bytes = 250;
    rig_send(r, 2,
             &(Flotilla__QueueFrame){.body_case = FLOTILLA__QUEUE_FRAME__BODY_CREDIT, .credit = &credit},
             NULL);
    assert_received(r, 2, "2-4");
    rig_stop(r);
}

TEST(test_done_around_a_stuck_message_leaves_one_range)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1000, PLAIN);
    rig_consume(r, 1, 1000);
    assert_received(r, 1, "0-999");
    rig_settle(r, 1, OUTCOME_DONE, 0, 5, 1);
    rig_settle(r, 1, OUTCOME_DONE, 6, 994, 1);
    const Flotilla__QueueStats *stats = rig_describe(r);
    assert_int_equal(stats->acknowledged, 999);
    assert_int_equal(stats->in_flight, 1);
    assert_int_equal(rig_committed_state(r)->open.count, 1);
    assert_int_equal(rig_held_offset(r, 2), 5);
    rig_stop(r);
}

TEST(test_done_that_is_not_awaited_shares_an_entry)
{
    struct rig *r = rig_start("");
    rig_publish(r, 2, PLAIN);
    rig_consume(r, 1, 2);
    rig_run(r, 5);
    size_t entries = r->entry_count;
    for (int64_t offset = 0; offset < 2; offset++) {
        rig_settle_with(r, 1, LEASES(offset, 1, 1), SETTLEMENT(.outcome = OUTCOME_DONE), false);
        rig_run(r, 1);
    }
    assert_int_equal(rig_await(r)->error, 0);
    assert_int_equal(r->entry_count, entries + 1);
    rig_stop(r);
}

TEST(test_single_messages_go_round_robin_and_a_backlog_in_runs)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 1000);
    rig_consume(r, 2, 1000);
    rig_publish(r, 4, PLAIN);
    assert_received(r, 1, "0 2");
    assert_received(r, 2, "1 3");
    rig_publish(r, 200, PLAIN);
    assert_received(r, 1, "4-103");
    assert_received(r, 2, "104-203");
    rig_stop(r);
}

TEST(test_consumer_with_higher_priority_is_served_first)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 10);
    rig_attach(r, 2, ATTACH(.is_consumer = true, .priority = 5));
    rig_credit(r, 2, 3);
    rig_publish(r, 5, PLAIN);
    assert_received(r, 2, "0-2");
    assert_received(r, 1, "3-4");
    rig_stop(r);
}

TEST(test_exclusive_consumer_excludes_others_in_both_orders)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 1);
    rig_attach(r, 2, ATTACH(.is_consumer = true, .is_exclusive = true));
    assert_int_equal(rig_await(r)->error, ERR_EXCLUSIVE_CONSUMER);
    rig_cancel(r, 1);
    rig_attach(r, 2, ATTACH(.is_consumer = true, .is_exclusive = true));
    assert_int_equal(rig_await(r)->error, 0);
    rig_attach(r, 3, ATTACH(.is_consumer = true));
    assert_int_equal(rig_await(r)->error, ERR_EXCLUSIVE_CONSUMER);
    rig_stop(r);
}

TEST(test_single_active_consumer_waits_for_its_predecessor)
{
    struct rig *r = rig_start("single-active-consumer=true");
    rig_consume(r, 1, 2);
    rig_consume(r, 2, 10);
    rig_publish(r, 4, PLAIN);
    assert_received(r, 1, "0-1");
    rig_cancel(r, 1);
    assert_received(r, 2, "");
    rig_settle(r, 1, OUTCOME_DONE, 0, 2, 1);
    assert_received(r, 2, "2-3");
    rig_stop(r);
}

TEST(test_single_active_consumer_stays_after_an_election)
{
    struct rig *r = rig_start("single-active-consumer=true");
    rig_consume(r, 1, 1);
    rig_publish(r, 2, PLAIN);
    assert_received(r, 1, "0");
    rig_elect(r, 1);
    rig_consume(r, 2, 10);
    assert_received(r, 2, "");
    rig_attach(
        r, 1, ATTACH(.is_consumer = true, .n_held = 1, .held = (Flotilla__LeaseRange *[]){&LEASES(0, 1, 1)}));
    rig_credit(r, 1, 1);
    assert_received(r, 1, "1");
    rig_stop(r);
}

TEST(test_retry_backs_off_exponentially_and_then_dead_letters)
{
    struct rig *r = rig_start("max-attempts=3;backoff-min=100ms;jitter=0");
    rig_consume(r, 1, 100);
    rig_publish(r, 1, PLAIN);
    assert_received(r, 1, "0");
    rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 1);
    rig_publish(r, 1, PLAIN);
    assert_received_after(r, 99, 1, "1");
    assert_received(r, 1, "0#2");
    rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 2);
    assert_received_after(r, 199, 1, "");
    assert_received(r, 1, "0#3");
    rig_settle_with(r, 1, LEASES(0, 1, 3), SETTLEMENT(.outcome = OUTCOME_RETRY, .error = (char *)"no route"),
                    true);
    assert_int_equal(rig_describe(r)->retried, 2);
    const struct range *dead = range_set_at(&rig_committed_state(r)->open, 0);
    assert_int_equal(dead->state, MESSAGE_MOVING);
    assert_int_equal(dead->reason, DEATH_DELIVERY_LIMIT);
    assert_int_equal(dead->failures, 3);
    assert_string_equal(dead->detail, "no route");
    rig_stop(r);
}

TEST(test_jitter_spreads_messages_that_failed_together)
{
    struct rig *r = rig_start("backoff-min=1s;jitter=50");
    rig_publish(r, 200, PLAIN);
    rig_consume(r, 1, 200);
    rig_run(r, 5);
    rig_settle(r, 1, OUTCOME_RETRY, 0, 200, 1);
    rig_run(r, 495);
    assert_int_equal(rig_describe(r)->delayed, 200);
    rig_run(r, 250);
    assert_in_range(rig_describe(r)->delayed, 50, 150);
    rig_run(r, 260);
    assert_int_equal(rig_describe(r)->ready, 200);
    rig_stop(r);
}

TEST(test_release_counts_a_delivery_and_unsent_does_not)
{
    struct rig *r = rig_start("max-attempts=1");
    rig_publish(r, 4, PLAIN);
    rig_consume(r, 1, 3);
    assert_received(r, 1, "0-2");
    rig_settle(r, 1, OUTCOME_UNSENT, 2, 1, 1);
    rig_settle(r, 1, OUTCOME_RELEASE, 0, 1, 1);
    rig_consume(r, 2, 10);
    assert_received(r, 2, "0#2 2-3");
    rig_stop(r);
}

TEST(test_repeated_settlement_is_harmless_and_a_late_one_is_lost)
{
    struct rig *r = rig_start("backoff-min=50ms;jitter=0");
    rig_publish(r, 1, PLAIN);
    rig_consume(r, 1, 1);
    rig_consume(r, 2, 1);
    assert_received(r, 1, "0");
    for (int i = 0; i < 2; i++) {
        rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 1);
        assert_int_equal(rig_await(r)->n_lost, 0);
    }
    assert_received_after(r, 60, 2, "0#2");
    assert_int_equal(range_set_at(&rig_committed_state(r)->open, 0)->failures, 1);
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 1);
    assert_int_equal(rig_await(r)->n_lost, 1);
    rig_stop(r);
}

TEST(test_lease_deadline_fails_the_message_and_a_late_done_counts)
{
    struct rig *r = rig_start("");
    rig_publish(r, 2, PLAIN);
    rig_attach(r, 1, ATTACH(.is_consumer = true, .lease_ms = 100));
    rig_credit(r, 1, 2);
    rig_run(r, 50);
    rig_settle(r, 1, OUTCOME_EXTEND, 1, 1, 1);
    rig_run(r, 60);
    assert_int_equal(r->leases_lost, 1);
    assert_int_equal(rig_describe(r)->in_flight, 1);
    rig_run(r, 50);
    assert_int_equal(rig_describe(r)->delayed, 2);
    rig_settle(r, 1, OUTCOME_DONE, 0, 2, 1);
    assert_int_equal(rig_describe(r)->acknowledged, 2);
    rig_stop(r);
}

TEST(test_successor_with_an_earlier_clock_waits_one_lease)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, PLAIN);
    rig_attach(r, 1, ATTACH(.lease_ms = 100));
    rig_credit(r, 1, 1);
    rig_run(r, 5);
    r->clock_shift_ms = -3600000;
    rig_elect(r, 1);
    rig_run(r, 95);
    assert_int_equal(rig_describe(r)->in_flight, 1);
    rig_run(r, 10);
    assert_int_equal(rig_describe(r)->in_flight, 0);
    rig_stop(r);
}

TEST(test_detach_and_node_death_return_messages_without_backoff)
{
    struct rig *r = rig_start("");
    rig_publish(r, 2, PLAIN);
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0-1");
    rig_detach(r, 1);
    rig_consume(r, 2, 2);
    assert_received(r, 2, "0-1#2");
    /* A late report is about an earlier process of the node. */
    queue_engine_node_died(r->leader->engine, RIG_ROUTER_NODE);
    assert_int_equal(rig_describe(r)->in_flight, 2);
    r->router_has_ended = true;
    queue_engine_node_died(r->leader->engine, RIG_ROUTER_NODE);
    assert_int_equal(rig_describe(r)->ready, 2);
    assert_int_equal(range_set_at(&rig_committed_state(r)->open, 0)->failures, 2);
    rig_stop(r);
}

TEST(test_successor_returns_the_leases_of_an_ended_process_without_grace)
{
    struct rig *r = rig_start("single-active-consumer=true");
    rig_publish(r, 2, PLAIN);
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0-1");
    rig_elect(r, 1);
    assert_int_equal(rig_describe(r)->in_flight, 2);
    r->router_has_ended = true;
    rig_elect(r, 2);
    assert_int_equal(rig_describe(r)->ready, 2);
    assert_int_equal(rig_committed_state(r)->owner.node_id, 0);
    rig_stop(r);
}

TEST(test_attach_after_election_resends_only_missing_leases)
{
    struct rig *r = rig_start("");
    rig_publish(r, 5, PLAIN);
    rig_consume(r, 1, 4);
    assert_received(r, 1, "0-3");
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    assert_int_equal(r->detached_error, ERR_NOT_LEADER);
    Flotilla__LeaseRange *held[] = {&LEASES(0, 2, 1), &LEASES(4, 1, 1)};
    rig_attach(r, 1, ATTACH(.n_held = 2, .held = held));
    assert_int_equal(rig_await(r)->n_lost, 1);
    assert_int_equal(rig_await(r)->lost[0]->first, 4);
    assert_received_after(r, 2 * HOLDER_GRACE_MS, 1, "2-3");
    assert_int_equal(rig_describe(r)->in_flight, 4);
    rig_stop(r);
}

TEST(test_holder_that_does_not_attach_again_loses_its_leases_after_the_grace)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, PLAIN);
    rig_consume(r, 1, 1);
    assert_received(r, 1, "0");
    rig_elect(r, 2);
    rig_consume(r, 2, 1);
    assert_received_after(r, HOLDER_GRACE_MS - 5, 2, "");
    assert_received_after(r, 10, 2, "0#2");
    queue_engine_link_reset(r->leader->engine, RIG_ROUTER_NODE);
    rig_consume(r, 3, 1);
    assert_received_after(r, HOLDER_GRACE_MS - 5, 3, "");
    assert_received_after(r, 10, 3, "0#3");
    rig_stop(r);
}

/* Returns the number of leased messages after the leader has lost a lease with its term, and leads again. */
static uint64_t lead_again_after_a_lost_lease(bool is_sabotaged)
{
    struct rig *r = rig_start("");
    if (is_sabotaged)
        rig_sabotage(r, SABOTAGE_PLAN_KEPT);
    rig_publish(r, 1, PLAIN);
    rig_run(r, 1);
    r->holds_commits = true;
    rig_consume(r, 1, 1);
    assert_received(r, 1, "");
    r->holds_commits = false;
    rig_elect(r, 0);
    uint64_t in_flight = rig_describe(r)->in_flight;
    rig_stop(r);
    return in_flight;
}

TEST(test_uncommitted_lease_is_discarded_at_an_election)
{
    assert_int_equal(lead_again_after_a_lost_lease(false), 0);
    assert_int_equal(lead_again_after_a_lost_lease(true), 1);
}

TEST(test_rejected_proposal_is_repeated)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, PLAIN);
    rig_run(r, 1);
    r->propose_error = ERR_NO_SPACE;
    rig_consume(r, 1, 1);
    assert_received_after(r, 100, 1, "");
    r->propose_error = 0;
    assert_received_after(r, 100, 1, "0");
    rig_stop(r);
}

TEST(test_poll_reads_the_disk_and_reports_the_rest)
{
    struct rig *r = rig_start("");
    rig_publish(r, 5, PLAIN);
    rig_run(r, 1);
    rig_elect(r, 1);
    rig_attach(r, 1, ATTACH());
    rig_poll(r, 1, 2, false);
    assert_int_equal(rig_await(r)->count, 3);
    assert_string_equal(rig_received(r, 1), "0-1");
    rig_poll(r, 1, 10, true);
    assert_int_equal(rig_await(r)->count, 0);
    assert_received(r, 1, "2-4");
    assert_int_equal(r->offers, 0);
    for (int i = 0; i < 2; i++) {
        rig_publish(r, 1, PLAIN);
        assert_received(r, 1, "");
    }
    assert_int_equal(r->offers, 1);
    rig_stop(r);
}

TEST(test_open_messages_stop_at_the_limit_and_return_in_several_entries)
{
    struct rig *r = rig_start("backoff-min=1h;backoff-max=1h");
    limit_override(r->env, LIMIT_PARTITION_RANGES, 65536 + 65536 / 4);
    for (int i = 0; i < 263; i++)
        rig_publish(r, 1000, PLAIN);
    rig_consume(r, 1, 300000);
    assert_received_after(r, 500, 1, "0-262143");
    assert_true(rig_describe(r)->is_state_full);
    rig_settle(r, 1, OUTCOME_RETRY, 1, 262143, 1);
    assert_int_equal(rig_describe(r)->delayed, 262143);
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 1);
    assert_received(r, 1, "262144-262145"); /* The count of ranges is rounded down. */
    rig_stop(r);
}

TEST(test_many_separate_back_offs_share_ranges_and_stall_nothing)
{
    struct rig *r = rig_start("backoff-min=1h;backoff-max=1h");
    for (int i = 0; i < 71; i++)
        rig_publish(r, 1000, PLAIN);
    rig_consume(r, 1, 70000);
    assert_received_after(r, 500, 1, "0-69999");
    for (int i = 0; i < 70000; i++)
        rig_settle(r, 1, OUTCOME_RETRY, i, 1, 1);
    rig_credit(r, 1, 1000);
    assert_received_after(r, 500, 1, "70000-70999");
    assert_true(rig_committed_state(r)->open.count < 10000);
    rig_stop(r);
}

TEST(test_exclusive_consumer_keeps_its_place_for_the_grace_period)
{
    struct rig *r = rig_start("");
    rig_attach(r, 1, ATTACH(.is_consumer = true, .is_exclusive = true));
    rig_await(r);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    rig_attach(r, 2, ATTACH(.is_consumer = true));
    assert_int_equal(rig_await(r)->error, ERR_QUEUE_LOADING);
    rig_attach(r, 1, ATTACH(.is_consumer = true, .is_exclusive = true));
    assert_int_equal(rig_await(r)->error, 0);
    rig_attach(r, 2, ATTACH(.is_consumer = true));
    assert_int_equal(rig_await(r)->error, ERR_EXCLUSIVE_CONSUMER);
    rig_elect(r, 2);
    rig_run(r, HOLDER_GRACE_MS + 1);
    rig_attach(r, 2, ATTACH(.is_consumer = true));
    assert_int_equal(rig_await(r)->error, 0);
    rig_stop(r);
}

TEST(test_idle_active_consumer_keeps_its_place_for_the_grace_period)
{
    struct rig *r = rig_start("single-active-consumer=true");
    rig_consume(r, 1, 1);
    rig_run(r, 5);
    rig_elect(r, 1);
    rig_consume(r, 2, 10);
    rig_publish(r, 1, PLAIN);
    assert_received_after(r, 100, 2, "");
    rig_consume(r, 1, 1);
    assert_received(r, 1, "0");
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 1);
    rig_publish(r, 1, PLAIN);
    rig_run(r, 5);
    rig_elect(r, 2);
    rig_consume(r, 2, 10);
    assert_received_after(r, HOLDER_GRACE_MS + 5, 2, "1");
    rig_stop(r);
}

TEST(test_unparsable_batch_is_skipped_and_counted_as_lost)
{
    struct rig *r = rig_start("topic=t");
    rig_stage(r, PLAIN);
    rig_stage(r, PLAIN);
    struct slice batch = rig_take_staged(r);
    batch.data[BATCH_HEADER_SIZE] = 1; /* The first record's length becomes -1. */
    struct produce_req req = {0};
    r->leader->log.ops->append(&r->leader->log, &req, &batch, NULL);
    r->entries[r->entry_count - 1].req = NULL;
    slice_unref(&batch);
    rig_publish(r, 1, PLAIN);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "2");
    assert_int_equal(rig_describe(r)->removed[QUEUE_RULE_UNREADABLE], 2);
    assert_int_equal(rig_describe(r)->ready, 0);
    rig_stop(r);
}

TEST(test_frames_for_another_term_or_queue_are_rejected)
{
    struct rig *r = rig_start("");
    Flotilla__QueuePurge purge = FLOTILLA__QUEUE_PURGE__INIT;
    rig_send(r, 0,
             &(Flotilla__QueueFrame){.base = PROTOBUF_C_MESSAGE_INIT(&flotilla__queue_frame__descriptor),
                                     .term = 9,
                                     .body_case = FLOTILLA__QUEUE_FRAME__BODY_PURGE,
                                     .purge = &purge},
             NULL);
    assert_int_equal(rig_await(r)->error, ERR_NOT_LEADER);
    r->queue_id = 2;
    rig_attach(r, 1, ATTACH());
    assert_int_equal(rig_await(r)->error, ERR_QUEUE_LOADING);
    rig_delete(r, 2);
    rig_attach(r, 1, ATTACH());
    assert_int_equal(rig_await(r)->error, ERR_UNKNOWN_QUEUE);
    rig_stop(r);
}

TEST(test_malformed_requests_get_an_error)
{
    struct rig *r = rig_start("");
    rig_settle(r, 1, 99, 0, 1, 1);
    assert_int_equal(rig_await(r)->error, ERR_INVALID_ARGUMENT);
    rig_settle(r, 1, OUTCOME_DONE, INT64_MAX, 5, 1);
    assert_int_equal(rig_await(r)->error, ERR_INVALID_ARGUMENT);
    rig_attach(r, 1, ATTACH(.n_held = 1, .held = (Flotilla__LeaseRange *[]){&LEASES(-1, 1, 1)}));
    assert_int_equal(rig_await(r)->error, ERR_INVALID_ARGUMENT);
    rig_poll(r, 1, 1, false);
    assert_int_equal(rig_await(r)->error, ERR_NOT_LEADER);
    rig_send(r, 1, &(Flotilla__QueueFrame){0}, NULL);
    assert_int_equal(rig_await(r)->error, ERR_UNSUPPORTED);
    assert_int_equal(rig_scan(r, SCAN(LIST, .selector = (char *)"a ="))->error, ERR_INVALID_SELECTOR);
    assert_int_equal(rig_scan(r, SCAN(REDRIVE))->error, ERR_INVALID_ARGUMENT);
    rig_stop(r);
}

static void send_move(struct rig *r, unsigned count)
{
    Flotilla__QueueMove move = FLOTILLA__QUEUE_MOVE__INIT;
    move.source_log_id = 1000;
    move.first_sequence = 1;
    for (unsigned i = 0; i < count; i++)
        rig_stage(r, MESSAGE(.body_size = 10));
    struct slice batch = rig_take_staged(r);
    rig_send(r, 0, &(Flotilla__QueueFrame){.body_case = FLOTILLA__QUEUE_FRAME__BODY_MOVE, .move = &move},
             &batch);
    slice_unref(&batch);
}

/* Returns the number of messages after a publish, and after a move whose first attempt lost its batch. */
static uint64_t repeat_move_after_a_lost_batch(bool is_sabotaged)
{
    struct rig *r = rig_start("");
    if (is_sabotaged)
        rig_sabotage(r, SABOTAGE_TIED_ENTRY_ALONE);
    r->holds_commits = true;
    send_move(r, 1);
    rig_commit(r, 1);
    r->holds_commits = false;
    rig_elect(r, 1);
    rig_publish(r, 1, PLAIN);
    rig_run(r, 1);
    rig_elect(r, 2);
    send_move(r, 1);
    uint64_t ready = rig_describe(r)->ready;
    rig_stop(r);
    return ready;
}

TEST(test_tied_entry_without_its_batch_has_no_effect)
{
    assert_int_equal(repeat_move_after_a_lost_batch(false), 2);
    assert_int_equal(repeat_move_after_a_lost_batch(true), 1);
}

TEST(test_tied_entry_survives_a_snapshot_before_its_batch)
{
    struct rig *r = rig_start("");
    r->holds_commits = true;
    send_move(r, 1);
    rig_commit(r, 1);
    rig_restart_from_snapshot(r, 1);
    r->holds_commits = false;
    rig_run(r, 1);
    rig_elect(r, 1);
    send_move(r, 1);
    assert_int_equal(rig_describe(r)->ready, 1);
    assert_int_equal(r->moved.committed_sequence, 1);
    rig_stop(r);
}

TEST(test_move_stores_only_the_records_that_fit)
{
    const struct {
        const char *settings;
        uint64_t fitting;
    } cases[] = {{"overflow=reject-publish;max-length=2", 2},
                 {"overflow=reject-publish-dlx;max-bytes=35", 3},
                 {"overflow=reject-publish;max-bytes=5", 1},
                 {"overflow=reject-publish;max-length=0", 0}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct rig *r = rig_start(cases[i].settings);
        for (uint64_t round = 0, left = 5; round < 6; round++) {
            uint64_t expected = left < cases[i].fitting ? left : cases[i].fitting;
            send_move(r, 5);
            send_move(r, 5);
            rig_run(r, 5);
            assert_int_equal(rig_purge(r), expected);
            rig_run(r, 5);
            left -= expected;
        }
        rig_stop(r);
    }
}

TEST(test_idle_queue_runs_no_loop_iteration)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 1);
    rig_publish(r, 5, PLAIN);
    rig_run(r, 60000);
    uint64_t hash = sim_hash(r->sim);
    sim_run_for(r->sim, UINT64_C(60000000000));
    assert_int_equal(sim_hash(r->sim), hash);
    rig_stop(r);
}

TEST(test_describes_of_a_large_state_are_spread_over_passes)
{
    struct rig *r = rig_start("backoff-min=1m");
    rig_publish(r, 5000, MESSAGE(0));
    rig_consume(r, 1, 5000);
    rig_run(r, 50);
    rig_settle(r, 1, OUTCOME_RETRY, 0, 5000, 1);
    rig_run(r, 50);
    Flotilla__QueueDescribe describe = FLOTILLA__QUEUE_DESCRIBE__INIT;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE;
    frame.describe = &describe;
    for (unsigned i = 0; i < 10; i++)
        rig_send(r, 0, &frame, NULL);
    r->leader->log.listener->plan(r->leader->engine);
    assert_null(r->result);
    assert_int_equal(rig_await(r)->stats->delayed, 5000);
    rig_stop(r);
}
