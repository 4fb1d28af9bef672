/* Tests dead-lettering and redrive between real engines. With max-length=0, every message dies on arrival. */
#include "tests/unit/queue/move/world.h"

#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/served_queue.h"
#include "node/queue/move/move_table.h"
#include "proto/partitioner.h"
#include <stdio.h>

#define FANOUT "dead-letter-exchange=amq.fanout"

static int setup(void **state)
{
    *state = world_start(1);
    return 0;
}

static int teardown(void **state)
{
    world_stop(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void create_pair(struct world *w, const char *settings)
{
    world_create_queue(w, "q", settings);
    world_create_queue(w, "q.dead", "");
}

static void create_bound(struct world *w, const char *exchange, const char *queue, const char *key,
                         const char *settings)
{
    world_create_queue(w, queue, settings);
    world_bind(w, exchange, queue, key);
}

static const Flotilla__QueueStats *stats_of(struct world *w, const char *queue)
{
    return rig_describe(world_rig(w, queue));
}

/* Elects a replica that has restarted from its snapshot. */
static void fail_over(struct world *w, const char *queue)
{
    struct rig *r = world_rig(w, queue);
    unsigned next = (unsigned)(r->leader - r->replicas + 1) % RIG_REPLICAS;
    rig_restart_from_snapshot(r, next);
    rig_elect(r, next);
}

/* ---- routing ---- */

TEST(test_dead_letter_rejected_arrives_with_reason_and_error)
{
    struct world *w = *state;
    create_pair(w, "");
    world_publish(w, "q", 0, 3, false);
    world_reject(w, "q", "no such user");
    world_settle(w);
    assert_string_equal(world_ids(w, "q.dead"), "0-2");
    assert_string_equal(world_last_header(w, "q.dead", HEADER_DEAD_QUEUE), "q");
    assert_string_equal(world_last_header(w, "q.dead", HEADER_DEAD_REASON), "rejected");
    assert_string_equal(world_last_header(w, "q.dead", HEADER_DEAD_ERROR), "no such user");
    assert_string_equal(world_last_header(w, "q.dead", HEADER_DEAD_DELIVERIES), "1");
    assert_int_equal(stats_of(w, "q")->dead_lettered, 3);
    assert_int_equal(stats_of(w, "q.dead")->ready, 3);
}

TEST(test_dead_letter_queue_missing_is_requested_and_awaited)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0");
    world_publish(w, "q", 0, 5000, false);
    world_run(w, 50);
    assert_true(w->dead_letter_queue_requests > 0);
    assert_int_equal(world_moving(w, "q"), 5000);
    world_publish(w, "q", 5000, 10, false);
    world_create_queue(w, "q.dead", "");
    world_settle(w);
    assert_string_equal(world_ids(w, "q.dead"), "0-5009");
}

TEST(test_exchange_routes_by_dead_letter_key_or_drops)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;dead-letter-exchange=amq.topic;dead-letter-routing-key=dead.q");
    create_bound(w, "amq.topic", "tmp", "dead.*", "");
    create_bound(w, "amq.topic", "other", "other.*", "");
    world_publish(w, "q", 0, 2, false);
    world_settle(w);
    assert_string_equal(world_last_header(w, "tmp", HEADER_EXCHANGE), "amq.topic");
    assert_string_equal(world_last_header(w, "tmp", HEADER_ROUTING_KEY), "dead.q");

    world_alter_queue(w, "q", "dead-letter-routing-key=nowhere");
    world_publish(w, "q", 2, 1, false);
    world_settle(w);
    world_alter_queue(w, "q", "dead-letter-exchange=absent");
    world_publish(w, "q", 3, 1, false);
    world_settle(w);
    assert_string_equal(world_ids(w, "tmp"), "0-1");
    assert_string_equal(world_ids(w, "other"), "");
    assert_int_equal(stats_of(w, "q")->removed[QUEUE_RULE_NO_ROUTE], 2);
}

TEST(test_cycle_without_rejection_is_dropped)
{
    struct world *w = *state;
    world_create_queue(w, "a", "max-length=0;dead-letter-queue=b");
    world_create_queue(w, "b", "max-length=0;dead-letter-exchange=;dead-letter-routing-key=a");
    world_publish(w, "a", 0, 1, false);
    world_settle(w);
    assert_string_equal(world_ids(w, "a"), "0");
    assert_string_equal(world_ids(w, "b"), "0");
    assert_int_equal(stats_of(w, "b")->dropped, 1);
}

TEST(test_cycle_with_rejection_returns_to_own_log_and_counts)
{
    struct world *w = *state;
    world_create_queue(w, "q", "dead-letter-exchange=");
    world_publish(w, "q", 7, 1, false);
    for (int i = 0; i < 3; i++) {
        world_reject(w, "q", "");
        world_settle(w);
    }
    assert_string_equal(world_ids(w, "q"), "7 7 7 7");
    assert_non_null(strstr(world_last_header(w, "q", HEADER_DEATH), "queue=q&reason=rejected&count=3&"));
}

static void let_lease_end(struct world *w, const char *queue)
{
    Flotilla__QueueTake take = FLOTILLA__QUEUE_TAKE__INIT;
    take.bytes = take.lease_ms = take.messages = 1;
    Flotilla__QueueFrame frame = FRAME(TAKE, take, &take);
    frame.queue_id = world_queue_id(w, queue);
    rig_send(world_rig(w, queue), 0, &frame, NULL);
    world_run(w, 1000);
}

TEST(test_cycle_through_delivery_limit_is_dropped_only_for_amqp_queue)
{
    struct world *w = *state;
    const char *const names[] = {"native", "quorum"};
    world_create_queue(w, "native", "max-attempts=1;dead-letter-exchange=");
    world_create_queue(w, "quorum", "max-attempts=1;dead-letter-exchange=;amqp-type=quorum");
    for (size_t i = 0; i < 2; i++) {
        world_publish(w, names[i], 7, 1, false);
        let_lease_end(w, names[i]);
        world_settle(w);
    }
    assert_string_equal(world_ids(w, "native"), "7 7");
    assert_string_equal(world_ids(w, "quorum"), "7");
    assert_int_equal(stats_of(w, "quorum")->dropped, 1);
}

TEST(test_native_queue_retries_through_an_amqp_queue)
{
    struct world *w = *state;
    world_create_queue(w, "native", "max-attempts=1;dead-letter-exchange=;dead-letter-routing-key=wait");
    world_create_queue(w, "wait",
                       "ttl=10ms;dead-letter-exchange=;dead-letter-routing-key=native;amqp-type=classic");
    world_publish(w, "native", 7, 1, false);
    for (size_t i = 0; i < 2; i++) {
        let_lease_end(w, "native");
        world_settle(w);
    }
    assert_string_equal(world_ids(w, "native"), "7 7 7");
}

TEST(test_chosen_limit_drops_nothing_for_a_cycle_or_a_missing_route)
{
    struct world *w = *state;
    world_create_queue(
        w, "q", "!max-attempts=1;dead-letter-exchange=;dead-letter-routing-key=wait;amqp-type=classic");
    world_publish(w, "q", 7, 1, false);
    let_lease_end(w, "q");
    assert_int_equal(world_moving(w, "q"), 1);
    world_create_queue(w, "wait",
                       "ttl=10ms;dead-letter-exchange=;dead-letter-routing-key=q;amqp-type=classic");
    world_settle(w);
    world_run(w, 1000);
    assert_string_equal(world_ids(w, "q"), "7 7");
}

struct partition_check {
    uint32_t partition;
    unsigned count;
};

static void check_partition(void *data, const struct record *record)
{
    struct partition_check *check = data;
    assert_int_equal(partition_for_key(record->key, record->key_size, 3), check->partition);
    check->count++;
}

TEST(test_target_with_partitions_gets_each_key_where_kafka_puts_it)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0");
    world_create_queue(w, "q.dead", "partitions=3");
    world_publish(w, "q", 0, 100, true);
    world_settle(w);
    struct partition_check check = {0};
    for (; check.partition < 3; check.partition++)
        world_each_record(world_log(w, "q.dead", check.partition), check_partition, &check);
    assert_int_equal(check.count, 100);
}

/* ---- redrive ---- */

TEST(test_redrive_keeps_history_and_removes_dead_headers)
{
    struct world *w = *state;
    create_pair(w, "");
    world_publish(w, "q", 0, 2, false);
    world_reject(w, "q", "oops");
    world_settle(w);
    assert_int_equal(world_redrive(w, "q.dead", "q"), 2);
    world_settle(w);
    assert_string_equal(world_ids(w, "q"), "0-1 0-1");
    assert_null(world_last_header(w, "q", HEADER_DEAD_ERROR));
    assert_non_null(world_last_header(w, "q", HEADER_DEATH));
    assert_int_equal(stats_of(w, "q")->ready, 2);
    assert_int_equal(stats_of(w, "q.dead")->ready, 0);
}

TEST(test_redrive_target_deleted_makes_messages_ready_again)
{
    struct world *w = *state;
    create_pair(w, "");
    world_publish(w, "q.dead", 0, 3, false);
    world_log(w, "q", 0)->has_no_leader = true;
    world_redrive(w, "q.dead", "q");
    world_run(w, 10);
    world_delete_queue(w, "q");
    world_settle(w);
    assert_int_equal(stats_of(w, "q.dead")->ready, 3);
}

TEST(test_redrive_target_deleted_keeps_delays_and_back_offs)
{
    struct world *w = *state;
    create_pair(w, "");
    struct rig *r = world_rig(w, "q.dead");
    rig_publish(r, 1, MESSAGE(.id = "0"));
    rig_publish(r, 1, MESSAGE(.id = "1", .due_in_ms = 20000));
    rig_consume(r, 1, 1);
    assert_received(r, 1, "0");
    rig_settle_with(r, 1, LEASES(0, 1, 1), SETTLEMENT(.outcome = OUTCOME_RETRY, .delay_ms = 30000), false);
    world_log(w, "q", 0)->has_no_leader = true;
    assert_int_equal(world_redrive(w, "q.dead", "q"), 2);
    world_run(w, 10);
    rig_elect(r, 1);
    world_delete_queue(w, "q");
    world_settle(w);
    rig_consume(r, 2, 10);
    assert_received_after(r, 10000, 2, "");
    assert_received_after(r, 11000, 2, "1");
    assert_received_after(r, 10000, 2, "0#2");
}

/* Redrives the `count` messages behind two others of their key, and deletes the target. */
static void return_ahead_of_cursor(struct world *w, struct rig *r, unsigned count)
{
    char expected[16];
    rig_publish(r, 1, MESSAGE(.key = "a"));
    rig_publish(r, 1, MESSAGE(.key = "a", .due_in_ms = 20000));
    rig_publish(r, count, MESSAGE(.key = "a"));
    world_log(w, "target", 0)->has_no_leader = true;
    Flotilla__QueueScan scan =
        SCAN(REDRIVE, .from_offset = 2, .target_queue_id = world_queue_id(w, "target"));
    assert_int_equal(rig_scan(r, scan)->count, count);
    world_delete_queue(w, "target");
    world_settle(w);
    rig_consume(r, 1, 100);
    for (unsigned offset = 0; offset < 2 + count; offset++) {
        snprintf(expected, sizeof(expected), "%u", offset);
        assert_received_after(r, offset == 1 ? 20000 : 200, 1, expected);
        rig_settle(r, 1, OUTCOME_DONE, offset, 1, 1);
    }
}

TEST(test_redrive_target_deleted_keeps_order_by_key)
{
    world_create_queue(*state, "target", "");
    world_create_queue(*state, "q", "order=key");
    return_ahead_of_cursor(*state, world_rig(*state, "q"), 1);
}

TEST(test_returned_messages_at_the_open_limit_do_not_stop_the_cursor)
{
    world_create_queue(*state, "target", "");
    world_create_queue(*state, "q", "order=key");
    struct rig *r = world_rig(*state, "q");
    r->env->small_thresholds = 1u << THRESHOLD_OPEN_MESSAGES;
    return_ahead_of_cursor(*state, r, (unsigned)open_messages_limit(r->env));
}

/* ---- failures ---- */

static void lose_responses_and_fail_over(struct world *w)
{
    create_pair(w, "max-length=0");
    w->loses_responses = true;
    world_publish(w, "q", 0, 3, false);
    world_run(w, 10);
    world_publish(w, "q", 3, 2, false);
    fail_over(w, "q");
    fail_over(w, "q.dead");
    w->loses_responses = false;
}

TEST(test_repeated_batch_with_other_boundaries_is_stored_once)
{
    lose_responses_and_fail_over(*state);
    world_settle(*state);
    assert_string_equal(world_ids(*state, "q.dead"), "0-4");
}

/* After a recovery from a lost majority, a target may have stored letters that their source has no record of.
 */
TEST(test_source_that_lost_its_end_reuses_no_sequence_number)
{
    struct world *w = *state;
    create_pair(w, "max-length=0");
    struct rig *r = world_rig(w, "q.dead");
    rig_stage(r, MESSAGE(.id = "0"));
    struct slice batch = rig_take_staged(r);
    Flotilla__QueueMove move = PROTOBUF(Flotilla__QueueMove, flotilla__queue_move__descriptor,
                                        .source_log_id = world_rig(w, "q")->leader->log.id,
                                        .first_sequence = ((world_rig(w, "q")->term - 1) << 32) + 1);
    rig_send(r, 0,
             &PROTOBUF(Flotilla__QueueFrame, flotilla__queue_frame__descriptor,
                       .body_case = FLOTILLA__QUEUE_FRAME__BODY_MOVE, .move = &move),
             &batch);
    slice_unref(&batch);
    world_run(w, 5);
    fail_over(w, "q");
    world_publish(w, "q", 1, 2, false);
    world_settle(w);
    assert_string_equal(world_ids(w, "q.dead"), "0-2");
}

TEST(test_sabotage_move_repeated_stores_twice)
{
    lose_responses_and_fail_over(*state);
    rig_sabotage(world_rig(*state, "q.dead"), SABOTAGE_MOVE_REPEATED);
    world_settle(*state);
    assert_string_equal(world_ids(*state, "q.dead"), "0-2 0-4");
}

TEST(test_assignment_uncommitted_is_not_sent)
{
    struct world *w = *state;
    create_pair(w, "max-length=0");
    world_rig(w, "q")->holds_commits = true;
    world_publish(w, "q", 0, 1, false);
    world_run(w, 100);
    assert_int_equal(w->move_frames, 0);
    world_rig(w, "q")->holds_commits = false;
    world_settle(w);
    assert_string_equal(world_ids(w, "q.dead"), "0");
}

TEST(test_target_loses_batch_after_tied_entry_gets_it_again)
{
    struct world *w = *state;
    create_pair(w, "max-length=0");
    struct rig *target = world_rig(w, "q.dead");
    target->holds_commits = true;
    world_publish(w, "q", 0, 2, false);
    world_run(w, 10);
    assert_int_equal(world_moving(w, "q"), 2);
    rig_commit(target, 1);
    fail_over(w, "q.dead");
    target->holds_commits = false;
    world_run(w, 100); /* This is less than the timeout, so the new leader must be the cause. */
    assert_string_equal(world_ids(w, "q.dead"), "0-1");
}

TEST(test_link_reset_repeats_the_frame)
{
    struct world *w = *state;
    create_pair(w, "max-length=0");
    w->loss_percent = 100;
    world_publish(w, "q", 0, 2, false);
    world_run(w, 100);
    assert_int_equal(w->move_frames, 1);
    w->loss_percent = 0;
    queue_engine_link_reset(world_rig(w, "q")->leader->engine, 1);
    world_run(w, 10);
    assert_string_equal(world_ids(w, "q.dead"), "0-1");
}

TEST(test_settings_changed_after_routing_do_not_change_the_letter)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;dead-letter-routing-key=old;" FANOUT);
    create_bound(w, "amq.fanout", "a", "", "");
    world_log(w, "a", 0)->has_no_leader = true;
    world_publish(w, "q", 0, 2, false);
    world_alter_queue(w, "q", "dead-letter-exchange=amq.direct;dead-letter-routing-key=new");
    fail_over(w, "q");
    world_log(w, "a", 0)->has_no_leader = false;
    world_settle(w);
    assert_string_equal(world_last_header(w, "a", HEADER_EXCHANGE), "amq.fanout");
    assert_string_equal(world_last_header(w, "a", HEADER_ROUTING_KEY), "old");
}

TEST(test_target_full_keeps_messages_moving_until_it_has_capacity)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0");
    world_create_queue(w, "q.dead", "max-length=1;overflow=reject-publish");
    world_publish(w, "q.dead", 100, 1, false);
    world_publish(w, "q", 0, 3, false);
    world_run(w, 3000);
    assert_int_equal(world_moving(w, "q"), 3);
    assert_true(w->move_frames < 20);
    world_alter_queue(w, "q.dead", "max-length=none");
    world_settle(w);
    assert_string_equal(world_ids(w, "q.dead"), "100 0-2");
}

TEST(test_target_absent_blocks_no_other_target_and_keeps_order)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "q", "topic=t;max-length=0;dead-letter-exchange=;filter=color IS NULL");
    world_create_queue(w, "absent", "");
    world_create_queue(w, "present", "");
    world_log(w, "absent", 0)->has_no_leader = true;
    struct rig *r = world_rig(w, "q");
    for (unsigned i = 0; i <= 10000; i++) {
        char id[16];
        const char *key = i < 10000 ? "absent" : "present";
        struct record_header headers[] = {
            {HEADER_MESSAGE_ID, strlen(HEADER_MESSAGE_ID), (unsigned char *)id,
             (size_t)snprintf(id, sizeof(id), "%u", i)},
            {HEADER_ROUTING_KEY, strlen(HEADER_ROUTING_KEY), (const unsigned char *)key, strlen(key)}};
        batch_builder_add(&r->builder, 1, NULL, 0, "", 0, headers, 2);
    }
    rig_publish_staged(r);
    world_run(w, 1500);
    assert_string_equal(world_ids(w, "present"), "10000");
    assert_true(world_snapshot_size(w, "q") < 64 * 1024);

    world_log(w, "absent", 0)->has_no_leader = false;
    world_settle(w);
    assert_string_equal(world_ids(w, "absent"), "0-9999");
}

TEST(test_target_deleted_routes_again_only_for_that_target)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    create_bound(w, "amq.fanout", "kept", "", "");
    create_bound(w, "amq.fanout", "deleted", "", "");
    world_log(w, "deleted", 0)->has_no_leader = true;
    world_publish(w, "q", 0, 3, false);
    world_run(w, 10);
    create_bound(w, "amq.fanout", "successor", "", "");
    fail_over(w, "q");
    world_delete_queue(w, "deleted");
    world_settle(w);
    assert_string_equal(world_ids(w, "kept"), "0-2");
    assert_string_equal(world_ids(w, "successor"), "0-2");
    assert_int_equal(stats_of(w, "q")->dead_lettered, 3);
}

TEST(test_source_queue_dropped_leaves_no_gap)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "a", "topic=t;max-length=0;dead-letter-queue=dead");
    world_create_queue(w, "b", "topic=t;max-length=0;dead-letter-queue=dead");
    world_create_queue(w, "dead", "");
    world_log(w, "dead", 0)->has_no_leader = true;
    world_publish(w, "a", 0, 2, false);
    world_publish(w, "a", 2, 2, false);
    world_delete_queue(w, "a");
    world_log(w, "dead", 0)->has_no_leader = false;
    world_settle(w);
    assert_string_equal(world_ids(w, "dead"), "0-3");
}

TEST(test_record_deleted_by_retention_leaves_no_gap)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    create_pair(w, "topic=t;max-length=0");
    world_log(w, "q.dead", 0)->has_no_leader = true;
    world_publish(w, "q", 0, 2, false);
    world_publish(w, "q", 2, 2, false);
    world_rig(w, "q")->start_offset = 2;
    fail_over(w, "q");
    world_log(w, "q.dead", 0)->has_no_leader = false;
    world_settle(w);
    assert_string_equal(world_ids(w, "q.dead"), "2-3");
    assert_int_equal(stats_of(w, "q")->removed[QUEUE_RULE_RETENTION], 2);
}

/* ---- limits ---- */

TEST(test_deleted_logs_are_removed_from_the_state)
{
    struct world *w = *state;
    world_create_queue(w, "source", "max-length=0;dead-letter-queue=q");
    create_pair(w, "max-length=0");
    world_publish(w, "source", 0, 1, false);
    world_settle(w);
    size_t size = world_snapshot_size(w, "q");
    world_delete_queue(w, "source");
    world_delete_queue(w, "q.dead");
    size_t sizes[2];
    for (int i = 0; i < 2; i++) {
        rig_run(world_rig(w, "q"), 61000);
        stats_of(w, "q");
        world_run(w, 1);
        sizes[i] = world_snapshot_size(w, "q");
    }
    assert_true(sizes[0] < size && sizes[1] < sizes[0]);
}

TEST(test_mass_expiry_moves_in_large_batches)
{
    struct world *w = *state;
    create_pair(w, "ttl=100ms");
    world_publish(w, "q", 0, 50000, false);
    world_run(w, 110);
    world_settle(w);
    assert_string_equal(world_ids(w, "q.dead"), "0-49999");
    assert_true(w->move_frames < 200);
}

TEST(test_move_frame_malformed_is_rejected)
{
    struct world *w = *state;
    create_pair(w, "");
    struct rig *r = world_rig(w, "q.dead");
    rig_stage(r, MESSAGE(.id = "1"));
    struct slice batch = rig_take_staged(r);
    batch.data[batch.size - 1] ^= 1;
    Flotilla__QueueMove move =
        PROTOBUF(Flotilla__QueueMove, flotilla__queue_move__descriptor,
                 .source_log_id = world_rig(w, "q")->leader->log.id, .first_sequence = 1);
    rig_send(r, 0,
             &PROTOBUF(Flotilla__QueueFrame, flotilla__queue_frame__descriptor,
                       .body_case = FLOTILLA__QUEUE_FRAME__BODY_MOVE, .move = &move),
             &batch);
    slice_unref(&batch);
    world_run(w, 5);
    assert_int_equal(r->moved.error, ERR_CORRUPT);
    assert_string_equal(world_ids(w, "q.dead"), "");
}

TEST(test_operations_truncated_are_corrupt)
{
    struct bytes operation = {0};
    struct leg_assignment legs[] = {{QUEUE_LOG_TRANSIENT | 300, 1, .delay = {5000, true}, "topic", "queue"},
                                    {4, 1000, .is_advisory = true}};
    move_put_assign(&operation, (struct move_key){1, 2}, &(struct slice){NULL, (unsigned char *)"x", 2}, legs,
                    2);
    struct move_table table;
    move_table_init(&table);
    for (size_t size = 1; size <= operation.size; size++) {
        move_table_clear(&table);
        assert_int_equal(move_table_apply(&table, operation.data, size),
                         size < operation.size ? ERR_CORRUPT : 0);
    }
    assert_non_null(move_table_target(&table, QUEUE_LOG_TRANSIENT | 300));
    move_table_clear(&table);
    bytes_close(&operation);
}

TEST(test_dead_letter_without_route_waits_for_current_metadata)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    world_rig(w, "q")->metadata_is_stale = true;
    world_publish(w, "q", 0, 3, false);
    world_run(w, 100);
    create_bound(w, "amq.fanout", "late", "", "");
    world_rig(w, "q")->metadata_is_stale = false;
    world_run(w, 200);
    world_settle(w);
    assert_string_equal(world_ids(w, "late"), "0-2");
}

/* Leaves three committed legs from "q" to "late" that the mover has not sent. */
static struct rig *route_without_sending(struct world *w)
{
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    create_bound(w, "amq.fanout", "late", "", "");
    world_log(w, "late", 0)->has_no_leader = true;
    world_publish(w, "q", 0, 3, false);
    world_run(w, 200);
    world_log(w, "late", 0)->has_no_leader = false;
    return world_rig(w, "q");
}

TEST(test_leg_keeps_its_delay_through_a_snapshot_and_an_election)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    create_bound(w, "amq.fanout", "late", "", "");
    world_alter_queue(w, "late", "delay=1h");
    world_log(w, "late", 0)->has_no_leader = true;
    world_publish(w, "q", 0, 3, false);
    world_run(w, 200);
    world_alter_queue(w, "late", "delay=1ms");
    rig_restart_from_snapshot(world_rig(w, "q"), 1);
    rig_elect(world_rig(w, "q"), 1);
    world_log(w, "late", 0)->has_no_leader = false;
    world_settle(w);
    world_run(w, 1000);
    assert_int_equal(rig_describe(world_rig(w, "late"))->delayed, 3);
    assert_null(world_last_header(w, "late", "flotilla-delayed-until"));
}

TEST(test_routed_letter_waits_for_current_metadata)
{
    struct world *w = *state;
    struct rig *source = route_without_sending(w);
    source->metadata_is_stale = true;
    world_run(w, 1000);
    assert_int_equal(w->move_frames, 0);
    source->metadata_is_stale = false;
    world_settle(w);
    assert_string_equal(world_ids(w, "late"), "0-2");
}

TEST(test_routed_letter_waits_until_its_target_is_known)
{
    struct world *w = *state, *earlier = world_start(1);
    struct rig *source = route_without_sending(w);
    world_create_queue(earlier, "q", "max-length=0;" FANOUT);
    source->metadata = earlier->metadata;
    world_run(w, 1000);
    source->metadata = w->metadata;
    world_stop(earlier);
    assert_int_equal(w->move_frames, 0);
    world_settle(w);
    assert_string_equal(world_ids(w, "late"), "0-2");
}

TEST(test_dead_letter_with_too_costly_routing_waits_for_simpler_bindings)
{
    struct world *w = *state;
    char text[512],
        *end = stpcpy(text, "max-length=0;dead-letter-exchange=amq.topic;dead-letter-routing-key=a");
    for (unsigned word = 1; word < 125; word++)
        end = stpcpy(end, ".a");
    world_create_queue(w, "q", text);
    create_bound(w, "amq.topic", "target", "#", "");
    world_create_queue(w, "costly", "");
    for (unsigned i = 0; i < 500; i++) {
        end = stpcpy(text, "#");
        for (unsigned word = 0; word < 124; word++)
            end = stpcpy(end, word < 9 && (i >> word & 1) ? ".a" : word % 2 == 0 ? ".*" : ".#");
        world_bind(w, "amq.topic", "costly", text);
    }
    world_publish(w, "q", 0, 2, false);
    world_run(w, 100);
    assert_int_equal(world_moving(w, "q"), 2);
    assert_string_equal(world_ids(w, "target"), "");
    world_delete_queue(w, "costly");
    world_settle(w);
    assert_string_equal(world_ids(w, "target"), "0-1");
    assert_int_equal(stats_of(w, "q")->dropped, 0);
}

/* Creates the queues "a", "b" and so on, each of which dead-letters into the next, and the last into
 * `last_target`. Each then has a rejected message, and is full with another of the same key. */
static void fill_chain(struct world *w, char count, const char *last_target, const char *settings)
{
    char name[2] = "", all[200];
    for (name[0] = 'a'; name[0] < 'a' + count; name[0]++) {
        const char next[] = {(char)(name[0] + 1), '\0'};
        snprintf(all, sizeof(all), "max-length=1;%s=%s", settings,
                 next[0] < 'a' + count ? next : last_target);
        world_create_queue(w, name, all);
        world_log(w, name, 0)->has_no_leader = true;
    }
    for (name[0] = 'a'; name[0] < 'a' + count; name[0]++) {
        world_publish(w, name, 7, 1, true);
        world_reject(w, name, "");
        world_publish(w, name, 7, 1, true);
    }
    for (name[0] = 'a'; name[0] < 'a' + count; name[0]++)
        world_log(w, name, 0)->has_no_leader = false;
}

/* Receives and acknowledges in all queues of the chain for some seconds. Returns the number of messages. */
static unsigned drain_chain(struct world *w, char count)
{
    unsigned received = 0;
    for (char name[] = "a"; name[0] < 'a' + count; name[0]++)
        rig_consume(world_rig(w, name), 2, 100);
    for (unsigned round = 0; round < 50; round++) {
        world_run(w, 100);
        for (char name[] = "a"; name[0] < 'a' + count; name[0]++) {
            struct rig *r = world_rig(w, name);
            for (size_t at = 0; at < r->deliveries.size; at += sizeof(struct rig_delivery), received++)
                rig_settle(r, 2, OUTCOME_DONE,
                           ((const struct rig_delivery *)(r->deliveries.data + at))->offset, 1, 1);
            bytes_clear(&r->deliveries);
        }
    }
    return received;
}

#define ORDERED "order=key;overflow=reject-publish;"

TEST(test_cycle_of_full_ordered_queues_drains)
{
    for (char count = 1; count <= 5; count++) {
        struct world *w = world_start(1);
        fill_chain(w, count, "a",
                   count == 2 ? ORDERED "dead-letter-queue"
                              : ORDERED "dead-letter-exchange=;dead-letter-routing-key");
        assert_int_equal(drain_chain(w, count), 2 * count);
        world_stop(w);
    }
}

/* Gives "a" and "b" a message that moves to the other one, and fills them with another of the same key. The
 * first `redrives` of them redrive it, and the others reject it. Policies set the limits and the routes. */
static void fill_pair_with_policies(struct world *w, unsigned redrives)
{
    static const char *const names[] = {"a", "b"};
    char settings[200];
    for (unsigned i = 0; i < 2; i++) {
        world_create_queue(w, names[i], "order=key");
        snprintf(settings, sizeof(settings),
                 "max-length=1;overflow=reject-publish;dead-letter-exchange=;dead-letter-routing-key=%s",
                 names[1 - i]);
        world_put_policy(w, names[i], settings);
        world_log(w, names[i], 0)->has_no_leader = true;
    }
    for (unsigned i = 0; i < 2; i++) {
        world_publish(w, names[i], 7, 1, true);
        if (i < redrives)
            assert_int_equal(world_redrive(w, names[i], names[1 - i]), 1);
        else
            world_reject(w, names[i], "");
        world_publish(w, names[i], 7, 1, true);
    }
    for (unsigned i = 0; i < 2; i++)
        world_log(w, names[i], 0)->has_no_leader = false;
}

TEST(test_cycle_through_policies_and_redrives_drains)
{
    for (unsigned redrives = 0; redrives <= 2; redrives++) {
        struct world *w = world_start(1);
        fill_pair_with_policies(w, redrives);
        assert_int_equal(drain_chain(w, 2), 4);
        world_stop(w);
    }
}

TEST(test_cycle_that_consumers_can_drain_keeps_its_limits)
{
    fill_chain(*state, 2, "a", "overflow=reject-publish;dead-letter-queue");
    world_run(*state, 2000);
    assert_int_equal(world_moving(*state, "a") + world_moving(*state, "b"), 2);
    assert_int_equal(drain_chain(*state, 2), 4);
}

TEST(test_cycle_does_not_grow_by_rejected_publishes)
{
    struct world *w = *state;
    fill_chain(w, 2, "a", "order=key;overflow=reject-publish-dlx;dead-letter-queue");
    for (unsigned i = 0; i < 40; i++) {
        world_publish(w, i % 2 == 0 ? "a" : "b", i, 1, true);
        world_run(w, 100);
    }
    assert_true(world_rig(w, "a")->end_offset + world_rig(w, "b")->end_offset < 20);
}

static void assert_obstacle(struct world *w, const char *queue, enum queue_obstacle obstacle,
                            const char *target)
{
    const Flotilla__QueueStats *s = rig_describe(world_rig(w, queue));
    assert_int_equal(s->move_obstacle, obstacle);
    assert_int_equal(s->move_target_queue_id, target != NULL ? world_queue_id(w, target) : 0);
}

TEST(test_chain_without_cycle_keeps_its_limits_and_reports_each_obstacle)
{
    struct world *w = *state;
    fill_chain(w, 4, "missing", ORDERED "dead-letter-queue");
    world_log(w, "d", 0)->has_no_leader = true;
    world_run(w, 5000);
    assert_obstacle(w, "a", OBSTACLE_NONE, NULL);
    world_run(w, 6000);
    assert_obstacle(w, "a", OBSTACLE_TARGET_FULL, "b");
    assert_obstacle(w, "b", OBSTACLE_TARGET_FULL, "c");
    assert_obstacle(w, "c", OBSTACLE_TARGET_UNAVAILABLE, "d");
    assert_obstacle(w, "d", OBSTACLE_TARGET_MISSING, NULL);
}
