/* Tests queues that are attached to a topic with transactions or compaction, and their inboxes, on three
 * simulated nodes. */
#include "tests/unit/support/router_fixture.h"
#include "tests/unit/support/transaction_producer.h"

#include "node/app/node_internal.h"
#include "node/cluster/routing/routing_lease.h"
#include "node/partition/removal.h"
#include "node/service/queues/consume/leases.h"

#include "tests/runner/c_test.h"

enum { SEED = 28, CLEANING_MS = 20000, KEYS = 150, ROUNDS = 4, PADDING = 1000 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0];
static struct test_producer producer;

static void adjust(struct node_config *config)
{
    config->cleaner_check_ms = 100;
    config->entry_memory_bytes = config->cache_bytes = 64 * 1024; /* Reads soon need the files. */
}

static int set_up(void **state)
{
    struct client c;
    uint8_t id[16];
    memset(&f, 0, sizeof f);
    local_nodes_open_simulated(cluster, SEED, LOCAL_NODES_MAX, adjust);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        visitor_init(&f.at[i], cluster, i, NULL);
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "t", 1, LOCAL_NODES_MAX, id);
    client_close(&c);
    *state = &f;
    return 0;
}

static void assert_drained(uint64_t queue_id, unsigned acknowledged, unsigned compacted)
{
    test_settle(r, r->count - r->settled, OUTCOME_DONE);
    test_receiver_flush(r);
    struct queue_stats stats = visitor_describe(&f.at[f.follower], queue_id);
    assert_int_equal(stats.acknowledged, acknowledged);
    assert_int_equal(stats.ready + stats.in_flight + stats.delayed + stats.lost + stats.dropped, compacted);
    assert_int_equal(stats.removed[QUEUE_RULE_COMPACTION], compacted);
    assert_int_equal(stats.published, acknowledged + compacted);
}

static void consume(uint64_t queue_id)
{
    test_consume(r, &f.at[f.follower], queue_id, 0);
}

/* ---- transactions ---- */

static void send_records(unsigned count)
{
    if (producer.cluster == NULL) {
        test_producer_open(&producer, cluster, "shop", TRANSACTION_V2);
        assert_int_equal(test_producer_init(&producer, 600000), 0);
    }
    while (count-- > 0)
        assert_int_equal(test_producer_send(&producer, "t", 0), 0);
}

static void end_transaction(bool commits)
{
    assert_int_equal(test_producer_end(&producer, commits), 0);
    AWAIT(partition_outcome(cluster, "t", 0).last_stable_offset ==
          partition_outcome(cluster, "t", 0).high_watermark);
}

static void expect_offsets(const int64_t *offsets, unsigned count)
{
    test_receiver_expect(r, count);
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(r->messages[i].ref.offset, offsets[i]);
}

static int tear_down(void **state)
{
    producer.cluster = NULL;
    return router_fixture_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_waiting_consumer_gets_only_committed_records_across_a_failover)
{
    router_fixture_declare(&f, "topic=t");
    consume(f.queue_id);
    send_records(2);
    test_publish_to_topic(p, "t", 1);
    test_publisher_confirm(p);
    test_receiver_expect(r, 0);
    end_transaction(false);
    test_receiver_expect(r, 1);

    send_records(2);
    local_nodes_stop_node(cluster, f.leader, false);
    send_records(1);
    test_receiver_expect(r, 1);
    end_transaction(true);
    expect_offsets((int64_t[]){2, 4, 5, 6}, 4);
    assert_drained(f.queue_id, 4, 0);
}

TEST(test_backlog_after_a_restart_has_only_committed_records)
{
    router_fixture_declare(&f, "topic=t priorities=3");
    for (unsigned i = 0; i < 4; i++) {
        send_records(2);
        end_transaction(i % 2 == 1);
    }
    send_records(1);
    publisher_destroy(p->publisher);
    p->publisher = NULL;
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        local_nodes_stop_node(cluster, i, false);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        local_nodes_start_node(cluster, i);
    visitor_init(&f.at[f.follower], cluster, f.follower, NULL);
    await_partition_leader(cluster, "t", 0);
    router_fixture_run(&f, 2000);
    consume(f.queue_id);
    expect_offsets((int64_t[]){3, 4, 9, 10}, 4);
    end_transaction(false);
    test_receiver_expect(r, 4);
    assert_drained(f.queue_id, 4, 0);
}

/* ---- compaction ---- */

static void alter_topic(const char *name, const char *value)
{
    struct client c;
    local_nodes_connect(cluster, 0, &c);
    assert_int_equal(
        client_run(&c, NULL, "alterTopic", "{'topic': 't', 'settings': {'%s': '%s'}}", name, value), 0);
    client_close(&c);
}

/* Each marker would otherwise leave a run in the set of removed offsets, and keep its segment. */
TEST(test_drained_work_queue_keeps_no_markers_or_aborted_records)
{
    alter_topic("retention.policy", "workqueue");
    router_fixture_declare(&f, "topic=t");
    for (unsigned i = 0; i < 4; i++) {
        send_records(2);
        end_transaction(i % 2 == 1);
    }
    consume(f.queue_id);
    expect_offsets((int64_t[]){3, 4, 9, 10}, 4);
    const struct node *n = cluster->nodes[f.leader];
    const struct partition *replica = broker_partition(
        n->broker, metadata_topic(cluster_metadata(n->cluster), "t")->partitions[0].raft_group_id);
    router_fixture_run(&f, 1000);
    assert_int_equal(partition_count_removed(replica, REMOVALS_COMMITTED, 0, 12), 8);
    assert_drained(f.queue_id, 4, 0);
    assert_int_equal(visitor_describe(&f.at[f.follower], f.queue_id).purged, 0);
    AWAIT(partition_first_offset(replica) == 12);
}

static void compact_topic(void)
{
    alter_topic("segment.bytes", "65536");
    alter_topic("max.compaction.lag.ms", "300");
    alter_topic("cleanup.policy", "compact");
}

static void publish_key(unsigned key)
{
    test_publish_one(p,
                     (struct publication){.routing_key = "",
                                          .topic.name = "t",
                                          .record = {.key = (unsigned char *)&key, .key_size = sizeof key}});
}

/* Every 7th message of the first round has a key of its own, so compaction leaves thinned batches and gaps.
 */
static bool is_unique(unsigned number)
{
    return number < KEYS && number % 7 == 0;
}

TEST(test_compaction_waits_for_a_backlog_and_a_later_queue_gets_the_rest)
{
    compact_topic();
    router_fixture_declare(&f, "topic=t");
    p->padding = PADDING;
    for (unsigned number = 0; number < ROUNDS * KEYS; number++) {
        publish_key(is_unique(number) ? KEYS + number : number % KEYS);
        if (number % 10 == 9)
            test_publisher_confirm(p);
    }
    router_fixture_run(&f, CLEANING_MS);
    consume(f.queue_id);
    test_receiver_expect_in_order(r, ROUNDS * KEYS);
    assert_drained(f.queue_id, ROUNDS * KEYS, 0);
    test_receiver_close(r);

    router_fixture_run(&f, CLEANING_MS);
    uint64_t late = visitor_declare(&f.at[0], "late", "topic=t start=earliest priorities=2");
    consume(late);
    AWAIT(r->count > 0 && r->messages[r->count - 1].number == ROUNDS * KEYS - 1);
    unsigned latest = 0;
    for (unsigned i = 0; i < r->count; i++) {
        assert_int_equal(r->messages[i].number, r->messages[i].ref.offset);
        latest += is_unique(r->messages[i].number) || r->messages[i].number >= (ROUNDS - 1) * KEYS;
    }
    assert_int_equal(latest, KEYS + (KEYS + 6) / 7);
    assert_true(r->count < 2 * KEYS);
    assert_drained(late, r->count, 0);
}

TEST(test_queue_without_hold_does_not_deliver_compacted_records_from_its_cache)
{
    compact_topic();
    router_fixture_declare(&f, "topic=t hold=false");
    for (unsigned number = 0; number < 3; number++) {
        publish_key(0);
        test_publisher_confirm(p);
    }
    router_fixture_run(&f, CLEANING_MS);
    consume(f.queue_id);
    AWAIT(r->count > 0);
    assert_int_equal(r->messages[0].number, 2);
    assert_drained(f.queue_id, 1, 2);
}

TEST(test_publish_without_key_to_a_compacted_topic_fails_alone)
{
    compact_topic();
    router_fixture_declare(&f, "topic=t");
    publish_key(1);
    test_publish_to_topic(p, "t", 1);
    publish_key(2);
    assert_int_equal(test_publisher_await(p), 0);
    assert_true(p->status[0] == 0 && p->status[1] == ERR_INVALID_ARGUMENT);
}

/* ---- inboxes ---- */

static uint64_t ready(uint64_t queue_id)
{
    return visitor_describe(&f.at[f.follower], queue_id).ready;
}

/* Scans the whole queue, and returns the number of selected messages. */
static uint64_t scan_all(uint64_t queue_id, struct scan scan)
{
    struct call_outcome outcome = {0};
    struct inspect_req req = {.data = &outcome};
    uint64_t count = 0;
    for (; !req.is_complete; scan.cursor = req.cursor) {
        queue_scan(&f.at[0].session, &req, queue_id, &scan, on_inspected);
        assert_int_equal(await_call(cluster, &outcome), 0);
        count += req.count;
    }
    return count;
}

TEST(test_messages_for_one_queue_change_neither_the_topic_nor_its_other_queues)
{
    compact_topic();
    router_fixture_declare(&f, "topic=t filter=color='red' start-offsets=0:7");
    uint64_t other = visitor_declare(&f.at[0], "other", "topic=t");
    uint64_t source = visitor_declare(&f.at[0], "source", "");
    visitor_declare(&f.at[0], "dying", "ttl=1ms dead-letter-queue=q");
    visitor_bind(&f.at[0], "amq.direct", "q", "rk");
    consume(f.queue_id);
    test_publish(p, "dying", 1);
    test_publish(p, "source", 1);
    test_publish(p, "q", 1);
    test_publish_one(p, (struct publication){.exchange = "amq.direct", .routing_key = "rk"});
    test_publisher_confirm(p);
    assert_int_equal(scan_all(source, (struct scan){SCAN_REDRIVE, .target_queue_id = f.queue_id}), 1);
    test_receiver_expect(r, 4);
    assert_true(p->offset[3] >= INBOX_FIRST_OFFSET && r->messages[3].ref.offset == INBOX_FIRST_OFFSET + 3);
    assert_drained(f.queue_id, 4, 0);
    assert_int_equal(ready(other), 0);
    assert_int_equal(partition_outcome(cluster, "t", 0).high_watermark, 0);
}

TEST(test_ordered_queue_rejects_a_sent_message_only_if_it_has_a_key)
{
    router_fixture_declare(&f, "topic=t order=key");
    test_publish_one(p, (struct publication){.exchange = "",
                                             .routing_key = "q",
                                             .record = {.key = (unsigned char *)"k", .key_size = 1}});
    test_publish(p, "q", 1);
    assert_int_equal(test_publisher_await(p), 0);
    assert_true(p->status[0] == ERR_INVALID_ARGUMENT && p->status[1] == 0);
}

TEST(test_scans_and_counts_cover_topic_and_inbox_after_a_restart)
{
    router_fixture_declare(&f, "topic=t");
    publish_key(0);
    test_publish(p, "q", 2);
    test_publisher_confirm(p);
    local_nodes_stop_node(cluster, f.leader, true);
    local_nodes_start_node(cluster, f.leader);
    visitor_init(&f.at[f.leader], cluster, f.leader, NULL);
    assert_int_equal(visitor_describe(&f.at[f.leader], f.queue_id).ready, 3);
    assert_int_equal(scan_all(f.queue_id, (struct scan){.action = SCAN_COUNT}), 3);
    const struct scan_cursor second = {0, INBOX_FIRST_OFFSET + 1, INBOX_FIRST_OFFSET + 2};
    assert_int_equal(scan_all(f.queue_id, (struct scan){.action = SCAN_DISCARD, .cursor = second}), 1);
    consume(f.queue_id);
    test_receiver_expect(r, 2);
    assert_int_equal(r->messages[0].number + r->messages[1].number, 0 + 1);
}

static struct lease_settlement settlements[2];
static unsigned leased;

static bool on_leased(void *data, const struct delivery *d)
{
    (void)data;
    settlements[leased++] = (struct lease_settlement){.ref = {f.queue_id, d->ref}, .outcome = OUTCOME_DONE};
    return true;
}

static void on_lease_call_done(void *data, int status)
{
    *(struct call_outcome *)data = (struct call_outcome){true, status};
}

/* Both messages are the first of their log. */
TEST(test_receipts_distinguish_topic_and_inbox)
{
    router_fixture_declare(&f, "topic=t");
    publish_key(0);
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    struct call_outcome outcome = {0};
    struct lease_receive req = {f.queue_id,
                                2,
                                SIZE_MAX,
                                1000,
                                LEASE_MAX_MS,
                                .data = &outcome,
                                .deliver = on_leased,
                                .done = on_lease_call_done};
    while (leased < 2) {
        assert_int_equal(lease_receive(&f.at[f.follower].session, &req), 0);
        assert_int_equal(await_call(cluster, &outcome), 0);
    }
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(lease_settle(&f.at[f.leader].session, &settlements[i], on_lease_call_done, &outcome),
                         0);
        assert_int_equal(await_call(cluster, &outcome), 0);
        assert_int_equal(visitor_describe(&f.at[0], f.queue_id).in_flight, 1 - i);
    }
}

/* The node has a lease when it is cut off. Returns its view of the cluster. */
static struct cluster *declare_and_cut_off(unsigned stale)
{
    f.queue_id = visitor_declare(&f.at[0], "q", "topic=t");
    visitor_describe(&f.at[stale], f.queue_id);
    for (unsigned i = 1; i < LOCAL_NODES_MAX; i++)
        sim_link_cut(cluster->hosts[(stale + i) % LOCAL_NODES_MAX], cluster->hosts[stale]);
    return cluster->nodes[stale]->cluster;
}

/* The first publisher waits for the creation to complete, but the second one finds the inbox. */
TEST(test_inbox_takes_no_message_while_a_node_with_a_lease_lacks_it)
{
    unsigned controller = cluster_controller(cluster->nodes[0]->cluster) - 1;
    unsigned stale = (controller + 1) % LOCAL_NODES_MAX;
    struct cluster *view = declare_and_cut_off(stale);
    for (unsigned i = 0; i < 2; i++) {
        test_publisher_open(&f.publishers[i], &f.at[controller], (struct publisher_options){0});
        test_publish(&f.publishers[i], "q", 1);
        router_fixture_run(&f, 50);
    }
    test_publisher_confirm(&f.publishers[1]);
    assert_null(metadata_queue_by_id(cluster_metadata(view), f.queue_id)->inbox);
    assert_false(cluster_may_route(view));
    sim_heal_all(cluster->sim);
    test_publisher_confirm(p);
    assert_int_equal(visitor_describe(&f.at[stale], f.queue_id).ready, 2);
}

static void on_altered(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
}

/* Adds partitions, and writes to one of them before that change is complete. */
static void check_added_partition(void (*write_one)(unsigned node, const struct topic_meta *t,
                                                    uint32_t index))
{
    static struct cluster_op op;
    unsigned controller = cluster_controller(cluster->nodes[0]->cluster) - 1;
    unsigned stale = (controller + 1) % LOCAL_NODES_MAX;
    struct cluster *view = declare_and_cut_off(stale), *current = cluster->nodes[controller]->cluster;
    op = (struct cluster_op){0};
    cluster_alter_topic(current, &op, "t", 1 + 2 * LOCAL_NODES_MAX, NULL, 0, on_altered);
    router_fixture_run(&f, 200);
    const struct topic_meta *t = metadata_topic(cluster_metadata(current), "t");
    uint32_t index = t->partition_count - 1;
    while (index > 0 && t->partitions[index].replicas[0] != controller + 1)
        index--;
    assert_true(index > 0 && cluster_may_route(view));
    write_one(controller, t, index);
    assert_int_equal(metadata_topic(cluster_metadata(view), "t")->partition_count, 1);
    assert_false(cluster_may_route(view));
    sim_heal_all(cluster->sim);
    router_fixture_run(&f, 5000);
    assert_int_equal(visitor_describe(&f.at[stale], f.queue_id).ready, 1);
}

static void publish_one(unsigned node, const struct topic_meta *t, uint32_t index)
{
    test_publisher_open(p, &f.at[node], (struct publisher_options){0});
    test_publish_one(
        p, (struct publication){.routing_key = "", .topic = {.name = t->name, .partition = (int32_t)index}});
    test_publisher_confirm(p);
}

static void produce_one(unsigned node, const struct topic_meta *t, uint32_t index)
{
    struct client c;
    int64_t offset;
    local_nodes_connect(cluster, node, &c);
    assert_int_equal(produce(&c, t->id, index, "m", 1, ACKS_ALL, &offset), 0);
    client_close(&c);
}

TEST(test_publish_waits_while_a_node_with_a_lease_lacks_the_partition)
{
    check_added_partition(publish_one);
}

TEST(test_produce_waits_while_a_node_with_a_lease_lacks_the_partition)
{
    check_added_partition(produce_one);
}

TEST(test_inbox_is_deleted_with_its_queue)
{
    router_fixture_declare(&f, "topic=t");
    const struct metadata *m = cluster_metadata(cluster->nodes[0]->cluster);
    size_t partitions = metadata_partition_count(m);
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    assert_int_equal(metadata_partition_count(m), partitions + 1);
    struct call_outcome outcome = {0};
    struct inspect_req req = {.data = &outcome};
    queue_delete_if(&f.at[0].session, &req, f.queue_id, false, false, on_inspected);
    assert_int_equal(await_call(cluster, &outcome), 0);
    assert_int_equal(metadata_partition_count(m), partitions);
}
