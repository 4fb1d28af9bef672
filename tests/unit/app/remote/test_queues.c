/* Tests queues, stream consumers and deduplication on records that are in the bucket. */
#include "node/queue/engine_probe.h"
#include "node/queue/records/side_internal.h"
#include "node/queue/runtime_internal.h"
#include "node/service/queues/consume/stream_reader.h"
#include "proto/queue/message.h"
#include "tests/unit/app/remote/readers.h"
#include <inttypes.h>

static int try_receive(void)
{
    struct client c;
    local_nodes_connect(&cluster, leader(), &c);
    int status = client_run(&c, NULL, "receiveMessages", "{'queue': 'q', 'wait_ms': 1000}");
    client_close(&c);
    return status;
}

TEST_FIXTURE(NULL, close_cluster);

TEST(test_queue_that_starts_in_the_past_outlasts_an_outage)
{
    open_topic(13, TIERED);
    push_out();
    set_bucket_down(true);
    CALL("putQueue", "{'queue': 'q', 'settings': {'topic': 't', 'start': 'earliest', 'lease': '1h'}}");
    run(4 * BUCKET_WAIT_MS);
    CALL("getQueue", "{'queue': 'q'}");
    assert_int_equal(json_integer_value(json_object_get(result, "ready")), leading()->high_watermark);
    assert_int_equal(try_receive(), ERR_REMOTE_UNAVAILABLE);
    /* This bucket is slower than a queue's read may wait. */
    set_latency(400);
    run(WAIT_MS);
    for (int64_t offset = 0, polls = 0; offset < leading()->high_watermark; polls++) {
        assert_in_range(polls, 0, 1000);
        CALL("receiveMessages", "{'queue': 'q', 'wait_ms': 1000, 'limit': 10}");
        json_t *messages = json_object_get(result, "messages");
        for (size_t i = 0; i < json_array_size(messages); i++)
            assert_int_equal(json_integer_value(json_object_get(json_array_get(messages, i), "offset")),
                             offset++);
    }
}

/* The queue's partition 0 waits for the bucket, and partition 1 has `count` messages on the disk. */
static uint64_t open_half_stalled_queue(uint64_t seed, struct visitor *visitor, unsigned count)
{
    open_topic(seed, TIERED);
    push_out();
    CALL("alterTopic", "{'topic': 't', 'partitions': 2}");
    await_partition_leader(&cluster, "t", 1);
    for (unsigned i = 0; i < count; i++)
        CALL("produceRecord", "{'topic': 't', 'partition': 1, 'value': '%04u'}", i);
    set_bucket_down(true);
    visitor_init(visitor, &cluster, leader(), NULL);
    return visitor_declare(visitor, "q", "topic=t start=earliest lease=1h");
}

TEST(test_receive_during_outage_delivers_from_the_other_partitions)
{
    enum { MESSAGES = 20 };
    struct visitor visitor;
    open_half_stalled_queue(22, &visitor, MESSAGES);
    uint64_t began_ms = now_ms();
    for (int offset = 0; offset < MESSAGES; offset++) {
        CALL("receiveMessages", "{'queue': 'q', 'limit': 1}");
        assert_int_equal(json_integer_value(json_object_get(first_of("messages"), "partition")), 1);
        assert_int_equal(json_integer_value(json_object_get(first_of("messages"), "offset")), offset);
    }
    assert_in_range(now_ms() - began_ms, 0, 2000); /* Only the first request waits for the bucket. */
    assert_int_equal(try_receive(), ERR_REMOTE_UNAVAILABLE);
    set_bucket_down(false);
    run(WAIT_MS);
    CALL("receiveMessages", "{'queue': 'q', 'limit': 1}");
    assert_int_equal(json_integer_value(json_object_get(first_of("messages"), "offset")), 0);
}

TEST(test_consumer_during_outage_uses_its_prefetch_for_the_other_partitions)
{
    enum { MESSAGES = 5 };
    static struct test_receiver r;
    struct visitor visitor;
    test_consume(&r, &visitor, open_half_stalled_queue(23, &visitor, MESSAGES), 1);
    for (unsigned i = 0; i <= MESSAGES; i++) {
        set_bucket_down(i < MESSAGES);
        WAIT_UNTIL(r.count > i);
        assert_int_equal(r.messages[i].ref.partition, i < MESSAGES);
        assert_int_equal(r.messages[i].ref.offset, i % MESSAGES);
        test_settle(&r, 1, OUTCOME_DONE);
    }
    test_receiver_close(&r);
}

static int64_t index_start(unsigned node)
{
    const struct running_engine *hosted =
        runtime_find_engine(cluster.nodes[node]->service.queue_runtime, group_id);
    return queue_engine_probe(hosted->engine).index->start_offset;
}

/* A follower that has installed a snapshot lacks the remote log's latest entries for a moment. */
static void index_without_remote_log(struct test_producer *producer)
{
    struct remote_log logs[NODES];
    const unsigned leader_node = leader();
    for (unsigned node = 0; node < NODES; node++) {
        logs[node] = replica(node)->tiering.log;
        if (node != leader_node)
            replica(node)->tiering.log = (struct remote_log){0};
    }
    transact(producer, 0, false); /* The index reads such batches from the log. */
    assert_int_equal(leading()->tiering.log.sequence, logs[leader_node].sequence);
    for (unsigned node = 0; node < NODES; node++)
        replica(node)->tiering.log = logs[node];
}

TEST(test_follower_without_remote_log_keeps_its_deferred_messages)
{
    struct test_producer producer;
    open_topic(24, TIERED);
    test_producer_open(&producer, &cluster, "payments", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    CALL("putQueue", "{'queue': 'q', 'settings': {'topic': 't', 'start': 'earliest', 'lease': '1h'}}");
    const int64_t due_ms = partition_time_ms(leading()) + 60000;
    CALL("produceRecord", "{'topic': 't', 'value': 'v', 'headers': {'" HEADER_DUE "': '%" PRId64 "'}}",
         due_ms);
    push_out();
    do
        CALL("receiveMessages", "{'queue': 'q', 'limit': 100}");
    while (json_array_size(json_object_get(result, "messages")) > 0);
    run(5000);
    index_without_remote_log(&producer);
    assert_int_equal(index_start((leader() + 1) % NODES), 0);
    assert_true(partition_time_ms(leading()) < due_ms);
    const unsigned old = leader();
    crash(old);
    assert_int_equal(index_start(leader()), 0);
    restart(old, false);
    run(60000);
    CALL("receiveMessages", "{'queue': 'q', 'wait_ms': 1000}");
    assert_int_equal(json_integer_value(json_object_get(first_of("messages"), "offset")), 0);
}

static void on_stream_opened(void *data)
{
    (void)data;
}

static bool on_stream_record(void *next_offset, const struct record *record, struct buf *owner)
{
    (void)owner;
    assert_int_equal(record->offset, (*(int64_t *)next_offset)++);
    return true;
}

static void on_stream_ended(void *data, int status, const char *message)
{
    (void)data;
    fail_msg("%s: %s", error_name(status), message);
}

TEST(test_stream_consumer_on_another_node_pauses_during_an_outage)
{
    struct visitor visitor;
    int64_t next_offset = 0;
    open_topic(16, TIERED);
    push_out();
    visitor_init(&visitor, &cluster, (leader() + 1) % NODES, NULL);
    const struct stream_reader_options options = {.queue_id =
                                                      visitor_declare(&visitor, "s", "stream=true topic=t"),
                                                  .start = STREAM_START_OFFSET,
                                                  .prefetch = 10000,
                                                  .name = "",
                                                  .data = &next_offset,
                                                  .opened = on_stream_opened,
                                                  .deliver = on_stream_record,
                                                  .ended = on_stream_ended};
    set_bucket_down(true);
    struct message_source *reader = stream_reader_open(&visitor.session, &options);
    run(6 * BUCKET_WAIT_MS);
    assert_int_equal(next_offset, 0);
    set_latency(LATENCY_MS);
    WAIT_UNTIL(next_offset == leading()->high_watermark);
    source_close(reader, NULL, NULL);
}

static bool is_duplicate(const char *id)
{
    static struct test_publisher p;
    struct visitor visitor;
    struct record_header header = {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), (const unsigned char *)id,
                                   strlen(id)};
    visitor_init(&visitor, &cluster, leader(), NULL);
    test_publisher_open(&p, &visitor, (struct publisher_options){0});
    test_publish_one(&p, (struct publication){.routing_key = "",
                                              .record = {.headers = &header, .header_count = 1},
                                              .topic = {.name = "t"}});
    test_publisher_confirm(&p);
    publisher_destroy(p.publisher);
    return p.is_duplicate[0];
}

TEST(test_new_leader_knows_the_ids_of_evicted_records)
{
    open_topic(14, TIERED ", 'dedup.window.ms': '600000'");
    assert_false(is_duplicate("a"));
    push_out();
    fail_over();
    assert_true(is_duplicate("a"));
    assert_false(is_duplicate("b"));
}
