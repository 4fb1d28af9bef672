/* Tests partition selection, and producing to topics or partitions that are missing or not known yet. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_producer.h"
#include <string.h>

TEST(test_keyless_records_are_spread_evenly_at_low_rate)
{
    struct producer *p = producer_start(4, NULL);

    for (int i = 0; i < 12; i++) {
        assert_int_equal(network_produce(&p->n, FLOTILLA_PARTITION_ANY, i), 0);
        producer_await(p, i + 1, 1000);
    }
    for (int i = 0; i < 4; i++)
        assert_int_equal(p->n.broker.partitions[i].next_offset, 3);
    producer_stop(p);
}

/* Produces ten records per millisecond. Returns the number of produce requests. */
static unsigned batches_of_a_stream(int32_t partition)
{
    enum { RECORDS = 400 };
    struct producer *p = producer_start(4, NULL);

    p->n.latency_ns = MS / 4;
    for (int i = 0; i < RECORDS; i++) {
        assert_int_equal(network_produce(&p->n, partition, i), 0);
        network_run(&p->n, MS / 10);
    }
    producer_await(p, RECORDS, 1000);
    unsigned batches = p->n.broker.produce_requests;
    producer_stop(p);
    return batches;
}

TEST(test_records_share_batches_at_high_rate)
{
    assert_in_range(batches_of_a_stream(0), 1, 50);
    assert_in_range(batches_of_a_stream(FLOTILLA_PARTITION_ANY), 1, 50);
}

/* The application fills batches before the core takes any. Each full batch must advance the sticky
 * partition. */
TEST(test_burst_of_keyless_records_rotates_over_partitions)
{
    static const char *const options[] = {"batch.bytes", "1k", NULL};
    struct producer *p = producer_start(3, options);

    for (int i = 0; i < 3000; i++)
        assert_int_equal(network_produce(&p->n, FLOTILLA_PARTITION_ANY, i), 0);
    producer_await(p, 3000, 10000);
    size_t least = SIZE_MAX, most = 0;
    for (uint32_t i = 0; i < 3; i++) {
        size_t batches = p->n.broker.partitions[i].batch_count;
        least = batches < least ? batches : least;
        most = batches > most ? batches : most;
    }
    assert_true(least > 10);
    assert_true(most <= least + 2);
    producer_stop(p);
}

TEST(test_produce_to_unknown_topic_is_rejected)
{
    struct producer *p = producer_create(1, NULL);

    p->n.broker.topic_exists = false;
    producer_open(p);
    assert_int_equal(network_produce(&p->n, 0, 0), ERR_OVERLOADED);
    network_run(&p->n, 1500 * MS);
    assert_int_equal(network_produce(&p->n, 0, 0), ERR_UNKNOWN_TOPIC);
    assert_non_null(strstr(p->n.produce_error.message, "orders"));
    p->n.broker.topic_exists = true;
    assert_int_equal(network_produce(&p->n, 0, 0), ERR_OVERLOADED); /* Metadata is requested again. */
    network_run(&p->n, 50 * MS);
    assert_int_equal(network_produce(&p->n, 0, 0), 0);
    producer_await(p, 1, 1000);
    producer_stop(p);
}

/* The leader of a new topic may receive its metadata later than the client does. */
TEST(test_producer_retries_when_leader_does_not_know_new_topic_yet)
{
    struct producer *p = producer_start(1, NULL);

    assert_int_equal(network_produce(&p->n, 0, 0), 0);
    producer_await(p, 1, 1000);
    p->n.broker.topic_exists = false;
    assert_int_equal(network_produce(&p->n, 0, 1), 0);
    network_run(&p->n, 300 * MS);
    p->n.broker.topic_exists = true;
    producer_await(p, 2, 1000);
    assert_int_equal(p->r.failed, 0);
    producer_stop(p);
}

/* Starts a producer for a topic with three partitions, of which the nodes report only one. */
static struct producer *start_with_unknown_partitions(void)
{
    struct producer *p = producer_create(3, NULL);

    p->n.broker.partition_count = 1;
    producer_open(p);
    return p;
}

/* A node that has just restarted or is isolated may report an outdated partition count. */
TEST(test_producer_waits_for_partition_missing_from_outdated_metadata)
{
    struct producer *p = start_with_unknown_partitions();

    assert_int_equal(network_produce(&p->n, 0, 0), 0);
    assert_int_equal(network_produce(&p->n, 2, 1), ERR_OVERLOADED);
    network_run(&p->n, 500 * MS);
    assert_int_equal(network_produce(&p->n, 2, 1), ERR_OVERLOADED);
    p->n.broker.partition_count = 3;
    network_run(&p->n, 500 * MS);
    assert_int_equal(network_produce(&p->n, 2, 1), 0);
    producer_await(p, 2, 1000);
    producer_stop(p);
}

TEST(test_produce_to_unknown_partition_is_rejected)
{
    struct producer *p = start_with_unknown_partitions();

    network_run(&p->n, 5000 * MS);
    assert_int_equal(network_produce(&p->n, 2, 0), ERR_OVERLOADED);
    network_run(&p->n, 1500 * MS);
    assert_int_equal(network_produce(&p->n, 0, 0), 0); /* Other partitions remain usable. */
    assert_int_equal(network_produce(&p->n, 2, 0), ERR_UNKNOWN_PARTITION);
    assert_string_equal(p->n.produce_error.message, "topic orders has no partition 2: it has 1");
    p->n.broker.partition_count = 3;
    assert_int_equal(network_produce(&p->n, 2, 1), ERR_OVERLOADED); /* Metadata is requested again. */
    network_run(&p->n, 500 * MS);
    assert_int_equal(network_produce(&p->n, 2, 1), 0);
    producer_await(p, 2, 1000);
    producer_stop(p);
}

/* A node that is cut off may have missed the creation of the partition. */
TEST(test_produce_to_partition_that_a_cut_off_node_lacks_waits)
{
    struct producer *p = start_with_unknown_partitions();

    p->n.broker.is_cut_off = true;
    network_run(&p->n, 5000 * MS);
    assert_int_equal(network_produce(&p->n, 2, 0), ERR_OVERLOADED);
    network_run(&p->n, 1500 * MS);
    assert_int_equal(network_produce(&p->n, 2, 0), ERR_OVERLOADED);
    p->n.broker.is_cut_off = false;
    network_run(&p->n, 1500 * MS);
    assert_int_equal(network_produce(&p->n, 2, 0), ERR_UNKNOWN_PARTITION);
    producer_stop(p);
}

/* A single metadata response raises the partition count and shows that the requested partition is still
 * missing. No second request is needed. */
TEST(test_produce_is_rejected_if_partition_is_still_missing_after_topic_grows)
{
    struct producer *p = producer_start(1, NULL);

    assert_int_equal(network_produce(&p->n, 5, 0), ERR_OVERLOADED);
    accumulator_set_topic(p->n.accumulator, "orders", 2, ERR_UNKNOWN_PARTITION, "");
    assert_int_equal(network_produce(&p->n, 5, 0), ERR_UNKNOWN_PARTITION);
    producer_stop(p);
}

/* The topic is re-created with one partition instead of three. Records must not wait for the removed
 * partitions. */
TEST(test_producer_uses_remaining_partitions_when_topic_is_recreated_smaller)
{
    struct producer *p = producer_start(3, NULL);

    for (int i = 0; i < 3; i++)
        assert_int_equal(network_produce(&p->n, i, i), 0);
    producer_await(p, 3, 1000);
    broker_recreate_topic(&p->n.broker);
    p->n.broker.partition_count = 1;
    assert_int_equal(network_produce(&p->n, 2, 3), 0);
    producer_await(p, 4, 5000);
    assert_int_equal(p->r.status[3], ERR_UNKNOWN_PARTITION);
    for (int i = 4; i < 14; i++)
        assert_int_equal(network_produce(&p->n, FLOTILLA_PARTITION_ANY, i), 0);
    producer_await(p, 14, 1000);
    assert_int_equal(p->r.failed, 1);
    producer_check_log(p, 0, 4, 10);
    p->n.broker.partition_count = 3; /* The topic grows again. */
    assert_int_equal(network_produce(&p->n, 2, 14), ERR_OVERLOADED);
    network_run(&p->n, 500 * MS);
    assert_int_equal(network_produce(&p->n, 2, 14), 0);
    producer_await(p, 15, 1000);
    assert_int_equal(p->r.failed, 1);
    producer_stop(p);
}

static int32_t always_nine(void *data, const char *topic, const void *key, size_t key_size, int32_t count)
{
    (void)data, (void)topic, (void)key, (void)key_size, (void)count;
    return 9;
}

TEST(test_out_of_range_partitioner_result_is_rejected)
{
    struct producer *p = producer_create(1, NULL);

    p->n.settings.partitioner_cb = always_nine;
    producer_open(p);
    assert_int_equal(network_produce(&p->n, FLOTILLA_PARTITION_ANY, 0), ERR_UNKNOWN_PARTITION);
    assert_string_equal(p->n.produce_error.message, "topic orders has no partition 9: it has 1");
    producer_stop(p);
}
