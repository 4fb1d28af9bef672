/* Tests that a producer finds a partition's leader quickly and limits the rate of its metadata requests. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_producer.h"

TEST(test_producer_retries_immediately_when_given_leader_hint)
{
    struct producer *p = producer_start(1, NULL);

    producer_send(p, 0);
    producer_await(p, 1, 1000);
    producer_send(p, 1); /* The first move opens a connection to node 2. */
    broker_move_leader(&p->n.broker, 0, 2);
    producer_await(p, 2, 1000);
    broker_move_leader(&p->n.broker, 0, 1);
    uint64_t before = p->n.now;
    producer_send(p, 2);
    producer_await(p, 3, 1000);
    assert_true(p->n.now - before < 3 * MS);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 3);
    producer_stop(p);
}

TEST(test_producer_resumes_soon_after_crashed_leader_is_replaced)
{
    struct producer *p = producer_start(1, NULL);

    producer_send_range(p, 0, 20);
    producer_await(p, 20, 1000);
    network_kill(&p->n, 1);
    producer_send_range(p, 20, 40);
    network_run(&p->n, 30 * MS);
    assert_int_equal(p->r.count, 20);
    broker_move_leader(&p->n.broker, 0, 3);
    uint64_t before = p->n.now;
    producer_await(p, 40, 1000);
    assert_true(p->n.now - before < 15 * MS);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 40);
    producer_stop(p);
}

/* Each node gets about ten requests per second, and responds with `unchanged` after its first full
 * response. */
TEST(test_metadata_requests_are_rate_limited_while_partition_has_no_leader)
{
    struct producer *p = producer_start(1, NULL);
    struct broker *b = &p->n.broker;

    producer_send(p, 0);
    producer_await(p, 1, 1000);
    broker_move_leader(b, 0, 0);
    producer_send(p, 1);
    network_run(&p->n, 1000 * MS);
    b->metadata_requests = b->metadata_unchanged = 0;
    network_run(&p->n, 2000 * MS);
    assert_in_range(b->metadata_requests, 15 * BROKER_NODES, 25 * BROKER_NODES);
    assert_int_equal(b->metadata_unchanged, b->metadata_requests);
    broker_move_leader(b, 0, 2);
    producer_await(p, 2, 120);
    producer_check_log(p, 0, 0, 2);
    producer_stop(p);
}

static int reject_as_leaderless(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    (void)partition, (void)h;
    return b->data != NULL ? ERR_LEADER_NOT_AVAILABLE : 0;
}

/* Each partition retries on its own backoff timer, but one metadata request serves them all. */
TEST(test_leaderless_partitions_share_metadata_requests)
{
    struct producer *p = producer_start(BROKER_MAX_PARTITIONS, NULL);
    struct broker *b = &p->n.broker;

    broker_on_produce(b, reject_as_leaderless, b);
    for (int i = 0; i < BROKER_MAX_PARTITIONS; i++)
        assert_int_equal(network_produce(&p->n, i, i), 0);
    network_run(&p->n, 1000 * MS);
    b->metadata_requests = b->metadata_unchanged = 0;
    network_run(&p->n, 2000 * MS);
    assert_in_range(b->metadata_requests, 15 * BROKER_NODES, 25 * BROKER_NODES);
    assert_int_equal(b->metadata_unchanged, b->metadata_requests);
    b->data = NULL;
    producer_await(p, BROKER_MAX_PARTITIONS, 120);
    producer_stop(p);
}

/* A long outage of one partition must not delay the leader discovery of another. */
TEST(test_metadata_backoff_is_reset_when_another_partition_changes_leader)
{
    struct producer *p = producer_start(2, NULL);
    struct broker *b = &p->n.broker;

    for (int i = 0; i < 2; i++)
        assert_int_equal(network_produce(&p->n, i, i), 0);
    producer_await(p, 2, 1000);
    broker_move_leader(b, 0, 0);
    assert_int_equal(network_produce(&p->n, 0, 2), 0);
    network_run(&p->n, 3000 * MS);
    broker_move_leader(b, 1, b->partitions[1].leader % BROKER_NODES + 1);
    b->gives_hints = false;
    assert_int_equal(network_produce(&p->n, 1, 3), 0);
    producer_await(p, 3, 20);
    producer_stop(p);
}

TEST(test_producer_switches_to_new_leader_when_old_one_is_frozen)
{
    struct producer *p = producer_start(1, NULL);

    producer_send(p, 0);
    producer_await(p, 1, 1000);
    p->n.frozen[1] = true;
    producer_send(p, 1);
    network_run(&p->n, 5 * MS);
    broker_move_leader(&p->n.broker, 0, 2);
    producer_await(p, 2, 1200);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 2);
    producer_stop(p);
}

static int ignore_at_node_1(struct broker *b, uint32_t partition, const struct batch_header *h)
{
    (void)h;
    return b->partitions[partition].leader == 1 ? BROKER_IGNORE_REQUEST : 0;
}

/* The leader responds to pings, so the liveness check passes, but other nodes report a newer leader. */
TEST(test_producer_switches_to_new_leader_when_old_one_is_isolated)
{
    static const char *const options[] = {"batch.bytes", "1k", NULL};
    struct producer *p = producer_start(1, options);

    producer_send(p, 0);
    p->n.broker.on_produce = ignore_at_node_1;
    producer_send_range(p, 1, 300);
    network_run(&p->n, 500 * MS);
    broker_move_leader(&p->n.broker, 0, 2);
    producer_await(p, 300, 800);
    assert_int_equal(p->r.failed, 0);
    producer_check_log(p, 0, 0, 300);
    producer_stop(p);
}
