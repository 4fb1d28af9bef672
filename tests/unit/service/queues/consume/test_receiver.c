/* Tests receivers and the calls of inspect.h on three simulated nodes. */
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/destinations/browser.h"
#include "node/service/assembly/queue_router.h"
#include "node/session/pools.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 11 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0], *const second = &f.receivers[1];

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static struct call_outcome outcome;

static void fill_queue(const char *settings, unsigned count)
{
    router_fixture_declare(&f, settings);
    for (unsigned i = 0; i < count; i++) { /* Separate loop iterations spread them over the partitions. */
        test_publish(p, "q", 1);
        test_publisher_confirm(p);
    }
}

static struct queue_stats stats(void)
{
    return visitor_describe(&f.at[f.follower], f.queue_id);
}

static void open_receiver(struct test_receiver *receiver, struct receiver_options options)
{
    if (options.queue_id == 0)
        options.queue_id = f.queue_id;
    test_receiver_open(receiver, &f.at[f.follower], options);
}

static void open_in_pool(struct test_receiver *receiver, uint64_t queue_id, struct prefetch_pool *pool)
{
    open_receiver(receiver,
                  (struct receiver_options){.queue_id = queue_id, .is_consumer = true, .pool = pool});
}

static void close_pool(struct prefetch_pool *pool)
{
    test_receiver_close(r);
    test_receiver_close(second);
    prefetch_pool_destroy(pool);
}

TEST(test_consumer_gets_no_more_than_its_prefetch)
{
    fill_queue("", 10);
    test_consume(r, &f.at[f.follower], f.queue_id, 3);
    test_receiver_expect_in_order(r, 3);
    assert_int_equal(stats().in_flight, 3);
    test_settle(r, 2, OUTCOME_DONE);
    test_receiver_expect_in_order(r, 5);
    test_receiver_flush(r);
    assert_true(stats().acknowledged == 2 && stats().in_flight == 3 && stats().consumers == 1);
}

TEST(test_selector_applies_to_polls_and_leaves_the_rest)
{
    fill_queue("", 5);
    open_receiver(r, (struct receiver_options){.selector = "offset >="});
    assert_int_equal(r->end_status, ERR_INVALID_SELECTOR);
    test_receiver_close(r);
    open_receiver(r, (struct receiver_options){.selector = "offset >= 3"});
    assert_int_equal(test_poll(r, 10).delivered, 2);
    test_consume(second, &f.at[f.follower], f.queue_id, 10);
    test_receiver_expect_in_order(second, 3);
}

static char roles[2];

static void on_active_changed(void *data, uint32_t partition, bool is_active)
{
    (void)partition;
    roles[data == second] = is_active ? 'A' : 's';
}

TEST(test_failover_consumers_learn_their_roles)
{
    fill_queue("", 2);
    const struct receiver_options options = {
        .is_consumer = true, .is_failover = true, .active_changed = on_active_changed};
    open_receiver(r, options);
    open_receiver(second, options);
    test_receiver_expect(r, 2);
    assert_memory_equal(roles, "As", 2);
    test_receiver_close(r);
    test_receiver_expect(second, 2);
    assert_int_equal(roles[1], 'A');
}

TEST(test_settle_of_unknown_delivery_is_rejected)
{
    fill_queue("", 1);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, 1);
    const struct message_ref wrong[] = {{1, 1, 0}, {0, 2, 0}, {0, 1, 1}, {0, 1, -1}, {0, 1, INT64_MAX}};
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
        assert_int_equal(receiver_settle(r->receiver, wrong[i], OUTCOME_DONE, -1, NULL),
                         ERR_INVALID_ARGUMENT);
    test_settle(r, 1, OUTCOME_DONE);
    assert_int_equal(receiver_settle(r->receiver, r->messages[0].ref, OUTCOME_DONE, -1, NULL),
                     ERR_INVALID_ARGUMENT);
}

TEST(test_settle_with_mixed_outcomes_applies_each)
{
    fill_queue("dead-letter=drop", 120);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, 120);
    for (unsigned i = 0; i < 40; i++) {
        test_settle(r, 1, OUTCOME_DONE);
        test_settle(r, 1, OUTCOME_RETRY);
        test_settle(r, 1, OUTCOME_DEAD);
    }
    test_receiver_expect(r, 160);
    for (unsigned i = 120; i < 160; i++)
        assert_true(r->messages[i].number % 3 == 1 && r->messages[i].failures == 1);
    assert_true(stats().acknowledged == 40 && stats().dropped == 40 && r->lost == 0);
}

TEST(test_consumer_that_settles_on_delivery_drains_the_queue)
{
    fill_queue("", 20);
    open_receiver(r,
                  (struct receiver_options){.is_consumer = true, .prefetch = 1, .settles_on_delivery = true});
    test_receiver_expect_in_order(r, 20);
    assert_int_equal(stats().acknowledged, 20);
}

TEST(test_paused_consumer_buffers_a_limited_number_of_bytes)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    source_pause(receiver_source(r->receiver), true);
    p->padding = 100000;
    test_publish(p, "q", 200);
    test_publisher_confirm(p);
    test_receiver_expect(r, 0);
    assert_in_range(stats().in_flight, 1, 50);
    source_pause(receiver_source(r->receiver), false);
    test_receiver_expect_in_order(r, 200);
    assert_true(local_nodes_metric(cluster, f.follower, "flotilla_queue_buffered_bytes") == 0);
}

TEST(test_cancel_returns_buffered_messages_and_keeps_delivered_ones)
{
    fill_queue("", 2);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, 2);
    source_pause(receiver_source(r->receiver), true);
    test_publish(p, "q", 3);
    test_publisher_confirm(p);
    struct source_req req = {.data = &outcome};
    receiver_end_deliveries(r->receiver, &req, on_receiver_done);
    assert_int_equal(await_call(cluster, &outcome), 0);
    assert_true(stats().consumers == 0 && stats().in_flight == 2);
    test_consume(second, &f.at[f.leader], f.queue_id, 0);
    test_receiver_expect(second, 3);
    assert_true(second->messages[0].number == 2 && second->messages[0].ref.delivery == 1);
    test_settle(r, 2, OUTCOME_DONE);
    test_receiver_flush(r);
    assert_int_equal(stats().acknowledged, 2);
}

TEST(test_close_commits_settlements_and_fails_only_delivered_messages)
{
    fill_queue("", 4);
    test_consume(r, &f.at[f.follower], f.queue_id, 2);
    test_receiver_expect(r, 2);
    test_settle(r, 1, OUTCOME_DONE);
    sim_run_for(cluster->sim, 200000); /* The next message is leased, and has not arrived. */
    assert_int_equal(r->count, 2);
    test_receiver_close(r);
    test_consume(second, &f.at[f.leader], f.queue_id, 0);
    test_receiver_expect(second, 3);
    for (unsigned i = 0; i < 3; i++)
        assert_true(second->messages[i].number == i + 1 && second->messages[i].failures == (i == 0));
}

TEST(test_lease_at_deadline_is_reported_unless_extended)
{
    fill_queue("lease=2s", 2);
    open_receiver(r, (struct receiver_options){.is_consumer = true, .prefetch = 2});
    test_receiver_expect(r, 2);
    assert_int_equal(receiver_settle(r->receiver, r->messages[1].ref, OUTCOME_EXTEND, 60000, NULL), 0);
    router_fixture_run(&f, 5000);
    assert_true(r->lost == 1 && r->lost_cause == ERR_TIMED_OUT && r->count == 2);
    test_settle(r, 1, OUTCOME_RETRY);
    test_receiver_expect(r, 3);
    assert_true(r->messages[2].number == 0 && r->messages[2].failures == 1);
}

TEST(test_buffered_message_with_lost_lease_is_not_delivered)
{
    router_fixture_declare(&f, "lease=1s max-attempts=1 dead-letter=drop");
    open_receiver(r, (struct receiver_options){.is_consumer = true});
    source_pause(receiver_source(r->receiver), true);
    test_publish(p, "q", 2);
    router_fixture_run(&f, 3000);
    source_pause(receiver_source(r->receiver), false);
    test_receiver_expect(r, 0);
    assert_true(stats().dropped == 2 && r->lost == 0);
}

TEST(test_exclusive_consumer_excludes_others)
{
    router_fixture_declare(&f, "partitions=3");
    open_receiver(r, (struct receiver_options){.is_consumer = true, .is_exclusive = true});
    open_receiver(second, (struct receiver_options){.is_consumer = true});
    assert_true(r->is_opened && !second->is_opened && second->end_status == ERR_EXCLUSIVE_CONSUMER);
    test_receiver_close(second);
}

TEST(test_exclusive_queue_is_locked_for_other_sessions)
{
    router_fixture_declare(&f, "");
    open_receiver(r, (struct receiver_options){.queue_id = visitor_declare_exclusive(&f.at[f.leader], "x")});
    assert_int_equal(r->end_status, ERR_QUEUE_LOCKED);
}

TEST(test_consumer_of_several_partitions_strands_no_credit)
{
    fill_queue("partitions=4", 40);
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    for (unsigned i = 1; i <= 40; i++) {
        AWAIT(r->count == i);
        assert_int_equal(stats().in_flight, 1);
        test_settle(r, 1, OUTCOME_DONE);
    }
    r->acknowledges = true;
    test_publish(p, "q", 5);
    test_receiver_expect(r, 45);
}

static void on_altered(struct cluster_op *op)
{
    outcome = (struct call_outcome){true, op->status};
}

TEST(test_consumer_follows_new_partitions_of_its_topic)
{
    struct cluster *controller = cluster->nodes[0]->cluster;
    struct cluster_op op = {0};
    cluster_create_topic(controller, &op, "t", 1, 3, NULL, 0, on_altered);
    assert_int_equal(await_call(cluster, &outcome), 0);
    fill_queue("topic=t", 1);
    test_consume(r, &f.at[f.follower], f.queue_id, 2);
    r->acknowledges = true;
    cluster_alter_topic(controller, &op, "t", 3, NULL, 0, on_altered);
    assert_int_equal(await_call(cluster, &outcome), 0);
    for (unsigned i = 0; i < 30; i++) {
        test_publish_to_topic(p, "t", 1);
        test_publisher_confirm(p);
    }
    test_receiver_expect(r, 31);
    unsigned partitions = 0;
    for (unsigned i = 0; i < r->count; i++)
        partitions |= 1u << r->messages[i].ref.partition;
    assert_int_equal(partitions, 7);
}

TEST(test_pool_limits_its_consumers_together)
{
    fill_queue("", 10);
    struct prefetch_pool *pool = prefetch_pool_create(f.at[f.follower].session.service);
    prefetch_pool_set_limit(pool, 2);
    open_in_pool(second, visitor_declare(&f.at[0], "idle", ""), pool);
    open_in_pool(r, f.queue_id, pool);
    test_receiver_expect(r, 2);
    assert_int_equal(stats().in_flight, 2);
    test_publish(p, "idle", 1);
    test_receiver_expect(second, 0);
    test_settle(r, 1, OUTCOME_DONE);
    test_receiver_expect(second, 1); /* It has waited longer. */
    prefetch_pool_set_limit(pool, 5);
    test_receiver_expect_in_order(r, 5);
    prefetch_pool_set_limit(pool, 0);
    test_receiver_expect_in_order(r, 10);
    close_pool(pool);
}

TEST(test_pool_limit_overrides_standing_credit)
{
    router_fixture_declare(&f, "");
    struct prefetch_pool *pool = prefetch_pool_create(f.at[f.follower].session.service);
    open_in_pool(r, f.queue_id, pool);
    open_in_pool(second, f.queue_id, pool);
    test_publish(p, "q", 10);
    sim_run_for(cluster->sim, 300000); /* The messages are on their way to the consumers. */
    prefetch_pool_set_limit(pool, 3);
    for (unsigned expected = 3; expected <= 10; expected++) {
        router_fixture_run(&f, SETTLE_MS);
        assert_int_equal(r->count + second->count, expected);
        test_settle(r->settled < r->count ? r : second, 1, OUTCOME_DONE);
    }
    close_pool(pool);
}

TEST(test_poll_finds_each_confirmed_message_and_leases_no_more)
{
    router_fixture_declare(&f, "partitions=3");
    test_receiver_open(r, &f.at[f.other_follower], (struct receiver_options){.queue_id = f.queue_id});
    assert_int_equal(test_poll(r, 1).delivered, 0);
    for (unsigned i = 1; i <= 20; i++) {
        test_publish(p, "q", 1);
        test_publisher_confirm(p);
        assert_int_equal(test_poll(r, 1).delivered, 1);
    }
    test_publish(p, "q", 5);
    test_publisher_confirm(p);
    struct source_req req = test_poll(r, 2);
    assert_true(req.delivered == 2 && req.remaining == 3);
    assert_true(stats().in_flight == 22 && stats().consumers == 0);
    assert_int_equal(test_poll(r, 10).delivered, 3);
}

TEST(test_poll_pending_at_close_completes)
{
    fill_queue("", 1);
    open_receiver(r, (struct receiver_options){0});
    struct source_req req = {.data = &outcome};
    receiver_poll(r->receiver, &req, 1, on_receiver_done);
    sim_run_for(cluster->sim, 100000);
    test_receiver_close(r);
    assert_int_equal(await_call(cluster, &outcome), ERR_CANCELED);
    test_consume(second, &f.at[0], f.queue_id, 0);
    test_receiver_expect_in_order(second, 1);
}

/* ---- memory ---- */

/* Uses up a pool of the follower. */
static struct fair_hold exhaust(enum pool_kind kind, uint64_t amount)
{
    struct fair_hold hold = {0};
    fair_hold_open(&hold, sessions_pool(f.at[f.follower].session.sessions, kind), FAIR_EVERYONE);
    fair_hold_set(&hold, amount);
    return hold;
}

TEST(test_large_messages_wait_in_their_queue_while_output_is_excessive)
{
    fill_queue("", 1);
    p->padding = 200 * 1024;
    limit_override(local_nodes_env(cluster, f.follower), LIMIT_DELIVERY_BYTES, p->padding / 2);
    struct fair_hold unread = exhaust(POOL_HTTP_RESPONSE_BYTES, UINT64_C(1) << 40);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect_in_order(r, 1);
    test_publish(p, "q", 3);
    test_publisher_confirm(p);
    sim_run_for(cluster->sim, 1000 * 1000 * 1000);
    assert_int_equal(stats().in_flight, 1);

    open_receiver(second, (struct receiver_options){0});
    struct source_req req = {.data = &outcome};
    receiver_poll(second->receiver, &req, 1, on_receiver_done);
    sim_run_for(cluster->sim, 1000 * 1000 * 1000);
    test_receiver_close(r);
    fair_hold_close(&unread);
    assert_int_equal(await_call(cluster, &outcome), 0);
    assert_int_equal(req.delivered, 1);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(test_poll(second, 1).delivered, 1);
}

TEST(test_consumer_is_rejected_without_memory_for_its_partitions)
{
    const struct fair_pool *pool = sessions_pool(f.at[f.follower].session.sessions, POOL_CLIENT_STATE_BYTES);
    router_fixture_declare(&f, "partitions=8");
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    const uint64_t cost = pool->used;
    assert_true(cost > 8 * 1000);
    struct fair_hold others = exhaust(POOL_CLIENT_STATE_BYTES, pool->capacity - cost - cost / 2);
    struct receiver_options options = {.queue_id = f.queue_id, .is_consumer = true};
    test_receiver_open(second, &f.at[f.follower], options);
    assert_int_equal(second->end_status, ERR_OVERLOADED);
    fair_hold_close(&others);
    test_receiver_close(r);
    test_receiver_close(second);
    assert_int_equal(pool->used, 0);
}

/* ---- inspection ---- */

static int delete_if(bool if_unused, bool if_empty, uint64_t *count)
{
    struct inspect_req req = {.data = &outcome};
    queue_delete_if(&f.at[f.other_follower].session, &req, f.queue_id, if_unused, if_empty, on_inspected);
    int status = await_call(cluster, &outcome);
    *count = req.count;
    return status;
}

TEST(test_delete_checks_conditions_and_ends_consumers)
{
    uint64_t count;
    fill_queue("partitions=2", 5);
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    test_receiver_expect(r, 1);
    assert_int_equal(delete_if(true, false, &count), ERR_IN_USE);
    assert_int_equal(delete_if(false, true, &count), ERR_QUEUE_NOT_EMPTY);
    assert_int_equal(delete_if(false, false, &count), 0);
    assert_int_equal(count, 4);
    AWAIT(r->end_status == ERR_UNKNOWN_QUEUE);
    test_settle(r, 1, OUTCOME_DONE);
    test_receiver_flush(r);
    test_receiver_close(r);
    assert_int_equal(delete_if(false, false, &count), ERR_UNKNOWN_QUEUE);
}

TEST(test_purge_counts_all_partitions)
{
    fill_queue("partitions=3", 12);
    struct inspect_req req = {.data = &outcome};
    queue_purge(&f.at[f.follower].session, &req, f.queue_id, on_inspected);
    assert_int_equal(await_call(cluster, &outcome), 0);
    assert_true(req.count == 12 && stats().ready == 0 && stats().purged == 12);
}

static uint32_t listed; /* A bit for each message number. */

static void on_listed(struct inspect_req *req, const struct scanned_message *message)
{
    (void)req;
    assert_int_equal(message->state, MESSAGE_READY);
    listed ^= 1u << message_number(&message->record);
}

/* Returns the number of selected messages. */
static uint64_t scan_all(struct scan scan)
{
    uint64_t count = 0;
    struct inspect_req req = {.data = &outcome};
    scan.max_messages = 2;
    while (!req.is_complete) {
        queue_scan(&f.at[f.follower].session, &req, f.queue_id, &scan, on_inspected);
        assert_int_equal(await_call(cluster, &outcome), 0);
        count += req.count;
        scan.cursor = req.cursor;
    }
    return count;
}

TEST(test_cut_off_leader_answers_no_scan)
{
    router_fixture_declare(&f, "");
    const struct scan scan = {.action = SCAN_COUNT};
    struct inspect_req req = {.data = &outcome};
    assert_int_equal(scan_all(scan), 0);
    sim_host_isolate(cluster->hosts[f.leader]);
    queue_scan(&f.at[f.leader].session, &req, f.queue_id, &scan, on_inspected);
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    sim_heal_all(cluster->sim);
    assert_int_equal(await_call(cluster, &outcome), 0);
    assert_int_equal(req.count, 1);
}

TEST(test_scan_visits_all_partitions_and_redrives)
{
    fill_queue("partitions=3", 12);
    assert_int_equal(scan_all((struct scan){.action = SCAN_LIST, .each = on_listed}), 12);
    assert_int_equal(listed, 0xfff);
    uint64_t target = visitor_declare(&f.at[0], "target", "");
    assert_int_equal(scan_all((struct scan){.action = SCAN_REDRIVE, .target_queue_id = target}), 12);
    test_consume(r, &f.at[0], target, 0);
    test_receiver_expect(r, 12);
    assert_int_equal(scan_all((struct scan){.action = SCAN_COUNT}), 0);
}

/* The active consumer keeps message 0, and its router has buffered the next two. */
static void cancel_active_consumer(const char *settings, bool hands_over)
{
    struct source_req req = {.data = &outcome};
    fill_queue(settings, 1);
    open_receiver(
        r, (struct receiver_options){.is_consumer = true, .prefetch = 3, .hands_over_on_cancel = hands_over});
    test_receiver_expect(r, 1);
    test_consume(second, &f.at[f.leader], f.queue_id, 0);
    source_pause(receiver_source(r->receiver), true);
    test_publish(p, "q", 4);
    test_publisher_confirm(p);
    receiver_end_deliveries(r->receiver, &req, on_receiver_done);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

TEST(test_successor_starts_in_order_when_the_active_consumer_hands_over)
{
    cancel_active_consumer("lease=1h single-active-consumer=true", true);
    test_receiver_expect(second, 4);
    for (unsigned i = 0; i < 4; i++)
        assert_int_equal(second->messages[i].number, i + 1);
}

static void expect_successor_after_settlement(void)
{
    test_receiver_expect(second, 0);
    test_settle(r, 1, OUTCOME_DONE);
    test_receiver_expect(second, 4);
}

TEST(test_successor_waits_without_a_handover)
{
    cancel_active_consumer("lease=1h single-active-consumer=true", false);
    expect_successor_after_settlement();
}

TEST(test_successor_waits_in_an_ordered_queue)
{
    cancel_active_consumer("lease=1h single-active-consumer=true order=key", true);
    expect_successor_after_settlement();
}

TEST(test_describe_without_leader_times_out_or_is_canceled)
{
    router_fixture_declare(&f, "replicas=1");
    local_nodes_stop_node(cluster, f.leader, false);
    struct inspect_req req = {.data = &outcome, .timeout_ms = 1000};
    queue_describe(&f.at[f.follower].session, &req, f.queue_id, false, on_inspected);
    assert_int_equal(await_call(cluster, &outcome), ERR_TIMED_OUT);
    queue_describe(&f.at[f.follower].session, &req, f.queue_id, false, on_inspected);
    async_cancel(&req.async);
    assert_int_equal(await_call(cluster, &outcome), ERR_CANCELED);
}

TEST(test_router_stop_completes_all_pending_work)
{
    fill_queue("replicas=1", 1);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    test_receiver_expect(r, 1);
    local_nodes_stop_node(cluster, f.leader, false);
    struct call_outcome flushed = {0};
    struct source_req flush = {.data = &flushed};
    struct inspect_req req = {.data = &outcome};
    test_settle(r, 1, OUTCOME_DONE);
    receiver_flush(r->receiver, &flush, on_receiver_done);
    queue_purge(&f.at[f.follower].session, &req, f.queue_id, on_inspected);
    test_publish(p, "q", 1);
    test_publish_one(p, (struct publication){.exchange = "absent", .routing_key = ""});
    queue_router_stop(f.at[f.follower].session.service->queue_router);
    assert_int_equal(await_call(cluster, &flushed), ERR_SHUTTING_DOWN);
    assert_int_equal(await_call(cluster, &outcome), ERR_SHUTTING_DOWN);
    assert_int_equal(test_publisher_await(p), ERR_SHUTTING_DOWN);
    assert_true(p->status[1] == ERR_SHUTTING_DOWN && r->end_status == ERR_SHUTTING_DOWN);
}

/* A close that times out ends its holders in the same way. */
TEST(test_receiver_that_ends_without_leaving_returns_its_messages)
{
    router_fixture_declare(&f, "");
    test_receiver_open(
        r, &f.at[f.follower],
        (struct receiver_options){.queue_id = f.queue_id, .is_consumer = true, .lease = LEASE_FIXED});
    test_publish(p, "q", 3);
    test_receiver_expect(r, 3);
    queue_router_stop(f.at[f.follower].session.service->queue_router);
    router_fixture_run(&f, 10000);
    assert_int_equal(visitor_describe(&f.at[f.leader], f.queue_id).ready, 3);
}

static unsigned browsed_offsets; /* One bit for each. */

static void on_browsed(void *data, const struct delivery *delivery)
{
    (void)data;
    browsed_offsets |= 1u << delivery->ref.offset;
}

static void on_browser_ended(void *data, int status, const char *message)
{
    (void)message;
    assert_int_equal(status, 0);
    *(bool *)data = true;
}

static unsigned browse(void)
{
    bool has_ended = false;
    struct message_source *b = browser_open(
        &f.at[f.follower].session, &(struct browser_options){f.queue_id, NULL, &has_ended, on_browsed,
                                                             on_browser_ended, .has_credit = true});
    browsed_offsets = 0;
    source_set_credit(b, 10);
    AWAIT(has_ended);
    source_close(b, NULL, NULL);
    return browsed_offsets;
}

TEST(test_browser_omits_an_expired_message_behind_a_live_one)
{
    struct record_header ttl = {HEADER_TTL, strlen(HEADER_TTL), (const unsigned char *)"5000", 4};
    router_fixture_declare(&f, "");
    test_publish(p, "q", 1);
    test_publish_one(
        p, (struct publication){.routing_key = "q", .record = {.headers = &ttl, .header_count = 1}});
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    assert_int_equal(browse(), 1 | 2 | 4);
    router_fixture_run(&f, 6000);
    assert_int_equal(browse(), 1 | 4);
}

static void store_browser_status(void *data, int status, const char *message)
{
    (void)message;
    assert_true(*(int *)data >= 0);
    *(int *)data = status;
}

TEST(test_idle_browser_learns_of_the_deletion)
{
    int statuses[2] = {1, 1};
    struct message_source *browsers[2];
    uint64_t count;
    router_fixture_declare(&f, "");
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    for (unsigned i = 0; i < 2; i++)
        browsers[i] = browser_open(&f.at[f.follower].session,
                                   &(struct browser_options){f.queue_id, NULL, &statuses[i], on_browsed,
                                                             store_browser_status, .has_credit = true});
    source_set_credit(browsers[0], 10);
    router_fixture_run(&f, 2000);
    assert_true(statuses[0] == 0 && statuses[1] == 1);
    assert_int_equal(delete_if(false, false, &count), 0);
    router_fixture_run(&f, 2000);
    for (unsigned i = 0; i < 2; i++) {
        source_close(browsers[i], NULL, NULL);
        assert_int_equal(statuses[i], ERR_UNKNOWN_QUEUE);
    }
}

static int set_up_with_access_control(void **state)
{
    router_fixture_open(&f, SEED, true);
    *state = &f;
    return 0;
}

static void store_browser_error(void *data, int status, const char *message)
{
    error_set(data, status, "%s", message);
}

/* The page waits for credit, so no further scan detects the loss. */
TEST_WITH(test_browser_with_a_waiting_page_reports_the_loss_of_its_right, set_up_with_access_control,
          router_fixture_tear_down)
{
    struct visitor alice;
    struct error error = {0};
    fill_queue("", 2);
    visitor_init(&alice, cluster, f.follower, "alice");
    alice.session.is_internal = true;
    struct message_source *b =
        browser_open(&alice.session, &(struct browser_options){f.queue_id, NULL, &error, on_browsed,
                                                               store_browser_error, .has_credit = true});
    router_fixture_run(&f, 1000);
    assert_int_equal(error.code, 0);

    alice.session.is_internal = false;
    source_set_credit(b, 10);
    AWAIT(error.code != 0);
    source_close(b, NULL, NULL);
    assert_int_equal(error.code, ERR_QUEUE_DENIED);
    assert_string_equal(error.message, "the user may no longer read queue 'q'");
}

static uint64_t pool_used(enum pool_kind kind)
{
    return sessions_pool(f.at[f.follower].session.sessions, kind)->used;
}

static void fill_with_padding(unsigned count, size_t padding)
{
    router_fixture_declare(&f, "");
    p->padding = padding;
    test_publish(p, "q", count);
    test_publisher_confirm(p);
}

static void lower_limit(enum limit_id id, uint64_t value)
{
    for (unsigned i = 0; i < 3; i++)
        limit_override(local_nodes_env(cluster, i), id, value);
}

TEST(test_paused_consumer_above_its_share_returns_messages_in_order)
{
    lower_limit(LIMIT_DELIVERY_BYTES, 4096);
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    p->padding = 5000;
    for (unsigned pause_ms = 0; pause_ms < 30; pause_ms++) { /* It resumes at each step of the return. */
        source_pause(receiver_source(r->receiver), true);
        for (unsigned i = 0; i <= pause_ms; i++) {
            test_publish(p, "q", 1);
            router_fixture_run(&f, 1);
            assert_true(local_nodes_metric(cluster, f.follower, "flotilla_queue_buffered_bytes") == 0);
        }
        source_pause(receiver_source(r->receiver), false);
        test_receiver_expect_in_order(r, p->sent);
    }
    assert_true(*limit_hits(local_nodes_env(cluster, f.follower), LIMIT_DELIVERY_BYTES) > 0);
}

static struct message_source *slow_browser;

static void on_browsed_slowly(void *data, const struct delivery *delivery)
{
    assert_int_equal(browsed_offsets + 1, 1u << delivery->ref.offset);
    on_browsed(data, delivery);
    source_pause(slow_browser, true);
}

TEST(test_browser_above_its_share_keeps_nothing_and_skips_nothing)
{
    bool has_ended = false;
    fill_with_padding(12, 5000);
    browsed_offsets = 0;
    slow_browser = browser_open(&f.at[f.follower].session,
                                &(struct browser_options){f.queue_id, NULL, &has_ended, on_browsed_slowly,
                                                          .ended = on_browser_ended});
    for (unsigned i = 0; i < 12; i++) {
        lower_limit(LIMIT_DELIVERY_BYTES, i < 6 ? 4096 : 12000);
        source_pause(slow_browser, false);
        router_fixture_run(&f, SETTLE_MS);
        assert_in_range(pool_used(POOL_DELIVERY_BYTES), i == 6 ? 10000 : 0, i < 6 ? 0 : 12000);
        assert_int_equal(has_ended, i == 11);
    }
    source_close(slow_browser, NULL, NULL);
    assert_int_equal(browsed_offsets, 0xfff);
}

TEST(test_consumer_waits_for_the_memory_of_unsettled_deliveries)
{
    lower_limit(LIMIT_UNSETTLED_BYTES, 1700);
    fill_queue("", 20);
    test_consume(r, &f.at[f.follower], f.queue_id, 10);
    test_receiver_expect(r, 10);
    test_consume(second, &f.at[f.follower], f.queue_id, 3);
    test_receiver_expect(second, 1);
    test_settle(r, 10, OUTCOME_DONE);
    test_receiver_close(r);
    test_receiver_expect(second, 3);
}

TEST(test_queues_take_turns_at_the_limit_on_transit)
{
    lower_limit(LIMIT_TRANSIT_BYTES, 4096);
    fill_with_padding(200, 50000);
    char name[] = "a";
    uint64_t other;
    while (visitor_find_leader(&f.at[0], other = visitor_declare(&f.at[0], name, "")) != f.leader)
        name[0]++;
    for (unsigned i = 0; i < 5; i++) {
        test_publish(p, name, 1);
        test_publisher_confirm(p);
    }
    test_consume(r, &f.at[f.follower], f.queue_id, 4);
    test_consume(second, &f.at[f.follower], other, 1);
    test_receiver_expect(second, 1);
    r->acknowledges = second->acknowledges = true;
    test_settle(r, 4, OUTCOME_DONE);
    test_settle(second, 1, OUTCOME_DONE);
    AWAIT(second->count == 5);
    assert_in_range(r->count, 4, 60);
    assert_true(*limit_hits(local_nodes_env(cluster, f.leader), LIMIT_TRANSIT_BYTES) > 0);
    test_receiver_expect_in_order(r, 200);
}
