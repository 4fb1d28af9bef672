/* Tests the effect of removals on queues, and the retention policies by which queues remove records. */
#include "node/app/node_events.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/queues/consume/leases.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/removal/fixture.h"

static int64_t count_kept(int64_t first, int64_t end, int64_t step)
{
    int64_t count = 0;
    for (int64_t offset = first; offset < end; offset += step)
        count += !removed[offset];
    return count;
}

TEST(test_queues_count_and_deliver_only_what_remains)
{
    open_topic(5, SMALL_SEGMENTS);
    attach("all", ALL);
    attach("even", EVEN);
    write_batches(30);
    remove_range(0, 1);
    const int64_t purged = figure("even", "purged"), waiting = figure("even", "ready");
    int64_t next = 2;
    for (unsigned round = 0; round < 12; round++) {
        while (removed[next])
            next += 2;
        assert_int_equal(receive("even"), next);
        next += 2;
        remove_randomly(4);
        assert_int_equal(figure("even", "ready"), count_kept(next, 300, 2));
        assert_int_equal(figure("even", "in_flight"), count_kept(0, next, 2));
        assert_int_equal(figure("even", "purged") - purged, waiting - count_kept(0, 300, 2));
        assert_int_equal(figure("all", "ready"), count_kept(0, 300, 1));
        assert_int_equal(figure("all", "published"), 300);
        if (round == 5) {
            remove_with(partition_erase, next - 2, next - 1);
            fail_over();
            (void)figure("even", "ready");
        }
    }
    assert_int_equal(figure("all", "purged"), 300 - count_kept(0, 300, 1));
    for (int64_t offset = 0; offset < 300; offset++)
        if (!removed[offset])
            assert_int_equal(receive("all"), offset);
    remove_range(0, 300);
    run(4000);
    assert_int_equal(partition_start_offset(replica(leader())), 300);
    assert_int_equal(figure("all", "in_flight") + figure("all", "lost") + figure("even", "lost"), 0);
    assert_int_equal(figure("all", "purged"), 300);
    assert_int_equal(figure("all", "published"), 300);
    assert_int_equal(figure("even", "published"), figure("even", "purged"));
    assert_int_equal(receive("even"), -1);
    close_cluster();
}

/* The leader commits the removal, and fails before its queues react. */
static void remove_and_fail_over(int64_t first, int64_t end)
{
    LIST_FOR_EACH (node, &replica(leader())->removals.observers)
        LIST_ITEM(node, struct partition_observer, node)->removing = NULL;
    remove_range(first, end);
    fail_over();
}

static bool has_estimated_totals(const char *queue)
{
    CALL("getQueue", "{'queue': '%s'}", queue);
    return json_is_true(json_object_get(result, "totals_estimated"));
}

TEST(test_filtered_queue_counts_the_first_removal_of_a_log)
{
    static const struct offset_run removals[] = {{0, 10}, {0, 1}, {3, 8}, {5, 6}};
    for (size_t i = 0; i < sizeof removals / sizeof removals[0]; i++) {
        open_topic(16, SMALL_SEGMENTS);
        attach("even", EVEN);
        write_batches(1);
        assert_int_equal(figure("even", "published"), 5);
        remove_range(removals[i].first, removals[i].end);
        assert_int_equal(figure("even", "purged"), 5 - count_kept(0, 10, 2));
        fail_over();
        assert_int_equal(figure("even", "published"), 5);
        assert_false(has_estimated_totals("even"));
        close_cluster();
    }
}

TEST(test_new_leader_counts_the_removals_that_its_predecessor_has_missed)
{
    open_topic(15, SMALL_SEGMENTS);
    write_batches(3);
    remove_range(20, 22); /* These never come in. */
    attach("all", ALL);
    attach("even", EVEN);
    assert_int_equal(figure("even", "ready"), 14);
    remove_range(1, 4);
    consume("all", 0, "done");
    consume("all", 4, "done");
    fail_over();
    assert_false(has_estimated_totals("even"));
    remove_and_fail_over(10, 12);
    for (int election = 0; election < 2; election++) {
        assert_int_equal(figure("all", "published"), 28);
        assert_int_equal(figure("all", "purged"), 5);
        fail_over();
    }
    assert_true(has_estimated_totals("even"));
    CALL("purgeQueue", "{'queue': 'all'}");
    write_batches(1);
    remove_and_fail_over(35, 36);
    assert_int_equal(figure("all", "published"), 38);
    assert_false(has_estimated_totals("all"));
    close_cluster();
}

static void on_acknowledged(void *data, int status)
{
    *(int *)data = status;
}

/* JetStream acknowledges a message even after its last attempt has failed, which the HTTP API does not. */
static void acknowledge_as_jetstream(const char *queue, int64_t offset)
{
    struct node *node = cluster.nodes[leader()];
    const struct queue_meta *q = metadata_queue(cluster_metadata(node->cluster), VHOST_DEFAULT, queue);
    const struct lease_settlement ack = {{q->id, {.offset = offset, .delivery = 1}}, .outcome = OUTCOME_DONE};
    struct session session;
    int status = PENDING;

    session_init_internal(&session, &node->service.sessions);
    assert_int_equal(lease_settle(&session, &ack, on_acknowledged, &status), 0);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
}

TEST(test_work_queue_removes_acknowledged_and_rejected_messages)
{
    open_topic(6, "'retention.policy': 'workqueue'");
    write_batches(1);
    attach("even", EVEN);
    consume("even", 0, "done");
    consume("even", 2, "dead");
    consume("even", 4, "retry");
    consume("even", 6, "retry");
    assert_kept(".x.xxxxxxx");
    fail_over();
    acknowledge_as_jetstream("even", 6);
    assert_kept(".x.xxx.xxx");
    CALL("deleteQueue", "{'queue': 'even'}");
    run(1000);
    assert_kept(".x.xxx.xxx");
    attach("next", EVEN);
    consume("next", 4, "done");
    assert_kept(".x.x.x.xxx");
    close_cluster();
}

/* With `interest`, a removal is committed after the write or the settlement that allows it. */
static void assert_soon_kept(const char *kept)
{
    run(20);
    assert_kept(kept);
}

TEST(test_interest_removes_what_no_queue_needs)
{
    open_topic(7, "'retention.policy': 'interest'");
    run(2000);
    write_batches(1);
    assert_soon_kept("..........");
    attach("even", EVEN);
    write_batches(1);
    assert_soon_kept("..........x.x.x.x.x.");
    attach("all", ALL);
    attach("odd", ODD);
    write_batches(1);
    consume("odd", 21, "done");
    consume("even", 10, "done");
    consume("even", 12, "retry");
    consume("even", 14, "dead");
    assert_soon_kept("..........x.x.x.x.x.xxxxxxxxxx");
    for (int64_t offset = 10; offset <= 14; offset += 2)
        consume("all", offset, "done");
    assert_soon_kept("............x...x.x.xxxxxxxxxx");
    fail_over();
    assert_kept("............x...x.x.xxxxxxxxxx");
    CALL("deleteQueue", "{'queue': 'all'}");
    run(1000);
    assert_kept("............x...x.x.x.xxxxxxxx");
    CALL("deleteQueue", "{'queue': 'even'}");
    run(1000);
    assert_kept(".......................x.x.x.x");
    close_cluster();
}

#define TO_INTEREST "{'topic': 't', 'settings': {'retention.policy': 'interest'}}"

TEST(test_change_to_interest_keeps_earlier_records_for_a_later_queue)
{
    open_topic(8, SMALL_SEGMENTS);
    write_batches(1);
    CALL("alterTopic", TO_INTEREST);
    run(2000);
    write_batches(1);
    assert_soon_kept("xxxxxxxxxx..........");
    fail_over();
    attach("even", EVEN);
    consume("even", 0, "done");
    CALL("putQueue", "{'queue': 'late', 'settings': {'topic': 't'}}");
    fail_over();
    assert_kept(".xxxxxxxxx..........");
    CALL("deleteQueue", "{'queue': 'even'}");
    run(1000);
    assert_kept("....................");
    close_cluster();
}

TEST(test_change_to_interest_removes_what_was_acknowledged)
{
    open_topic(14, SMALL_SEGMENTS);
    attach("even", EVEN);
    write_batches(1);
    consume("even", 0, "done");
    assert_int_equal(receive("even"), 2);
    consume("even", 4, "done");
    CALL("alterTopic", TO_INTEREST);
    run(2000);
    assert_kept(".xxx.xxxxx");
    close_cluster();
}

/* The slow node applies the metadata late, and takes new records meanwhile. */
TEST(test_change_from_interest_keeps_later_records)
{
    struct client c;
    open_topic(10, "'retention.policy': 'interest'");
    while (cluster_controller(cluster.nodes[leader()]->cluster) == leader() + 1)
        fail_over();
    write_batches(1);
    run(2000);
    sim_disk_latency(cluster.hosts[leader()], 100 * NS_PER_MS, 100 * NS_PER_MS);
    local_nodes_connect(&cluster, (leader() + 1) % NODES, &c);
    assert_int_equal(
        client_run(&c, NULL, "alterTopic", "{'topic': 't', 'settings': {'retention.policy': 'limits'}}"), 0);
    write_batches(1);
    client_close(&c);
    run(2000);
    assert_kept("..........xxxxxxxxxx");
    close_cluster();
}

/* A pass can run after the metadata has changed, and before the engine is notified. */
TEST(test_interest_waits_until_the_engine_has_the_current_queues)
{
    open_topic(11, "'retention.policy': 'interest'");
    attach("even", EVEN);
    struct node *n = cluster.nodes[leader()];
    n->serves_queues = false;
    CALL("deleteQueue", "{'queue': 'even'}");
    struct client c;
    local_nodes_connect(&cluster, leader(), &c);
    /* The queue is created, but its figures are missing for the response. */
    (void)client_run(&c, NULL, "putQueue",
                     "{'queue': 'odd', 'settings': {'topic': 't', 'start': 'earliest', " ODD "}}");
    client_close(&c);
    write_batches(1);
    n->serves_queues = true;
    node_on_queues_changed(n);
    run(1000);
    assert_kept(".x.x.x.x.x");
    close_cluster();
}

TEST(test_internal_topic_rejects_retention_by_queues)
{
    struct client c;
    open_topic(12, SMALL_SEGMENTS);
    WAIT_UNTIL(metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), OFFSETS_TOPIC) != NULL);
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, "alterTopic",
                                "{'topic': '%s', 'settings': {'retention.policy': 'interest'}}",
                                OFFSETS_TOPIC),
                     ERR_INVALID_CONFIG);
    client_close(&c);
    close_cluster();
}
