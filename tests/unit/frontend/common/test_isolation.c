/* Tests what readers of both protocols see of transactions. The test plays the coordinator: it confirms every
 * claim, and writes the markers itself. The clock is simulated. */
#include "node/app/node_internal.h"
#include "node/partition/transactions.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { SEED = 42, FETCH_VERSION = 12, LIST_VERSION = 7, PRODUCERS = 4, WAIT_MS = 5000 };

static struct local_nodes cluster;
static struct kafka_client kafka, kafka_reader;
static struct client native;
static uint8_t topic_id[16];
static struct partition *partition;
static int32_t sequences[PRODUCERS];
static int64_t decisions;
static struct {
    struct env_task task;
    struct transaction_question *question;
    int status;
    bool adds_partition;
} coordinator;

static void respond(struct env_task *task)
{
    (void)task;
    coordinator.question->done(coordinator.question, coordinator.status);
}

static void verify(void *data, struct transaction_question *question)
{
    (void)data;
    coordinator.question = question;
    coordinator.adds_partition = question->claim.adds_partition;
    env_defer(cluster.env, &coordinator.task, respond);
}

static void find_partition(void *data, struct partition *p)
{
    (void)data;
    if (strcmp(partition_topic(p), "orders") == 0)
        partition = p;
}

static void small_cache(struct node_config *config)
{
    config->cache_bytes = 64 * 1024;
}

static int setup(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, 1, small_cache);
    local_nodes_connect(&cluster, 0, &native);
    create_topic(&native, "orders", 1, 1, topic_id);
    kafka_client_open(&kafka, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_open(&kafka_reader, cluster.env, node_kafka_port(cluster.nodes[0]));
    broker_set_verifier(cluster.nodes[0]->broker, verify, NULL);
    broker_each_partition(cluster.nodes[0]->broker, find_partition, NULL);
    memset(sequences, 0, sizeof(sequences));
    coordinator.status = 0;
    return 0;
}

static int teardown(void **state)
{
    kafka_client_close(&kafka);
    kafka_client_close(&kafka_reader);
    client_close(&native);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(setup, teardown);

/* ---- writing ---- */

/* Produces one record in the producer's transaction, and returns the Kafka error code. */
static int16_t produce_at(int16_t version, int64_t producer_id, size_t value_size)
{
    const struct batch_options options = {.producer_id = producer_id,
                                          .base_sequence = sequences[producer_id],
                                          .attributes = BATCH_TRANSACTIONAL};
    void *value = memory_zalloc(value_size);
    struct batch_builder builder;
    struct bytes batch;
    batch_builder_init(&builder);
    batch_builder_add(&builder, 1000, NULL, 0, value, value_size, NULL, 0);
    bytes_init(&batch);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    batch_builder_close(&builder);
    free(value);

    struct kafka_produce_request_partition p = {.records = {batch.data, (int32_t)batch.size}};
    struct kafka_produce_request_topic topic = {.name = kafka_string_of("orders"), .partition_data = {&p, 1}};
    struct kafka_produce_request request = {
        .transactional_id = kafka_string_of("payments"), .acks = -1, .topic_data = {&topic, 1}};
    struct kafka_produce_response response;
    kafka_client_call(&kafka, KAFKA_API_PRODUCE, version, &request, &response);
    bytes_close(&batch);
    int16_t error = response.responses.items[0].partition_responses.items[0].error_code;
    sequences[producer_id] += error == KAFKA_ERR_NONE;
    return error;
}

static void write_record(int64_t producer_id)
{
    assert_int_equal(produce_at(9, producer_id, 10), KAFKA_ERR_NONE);
}

static void on_marked(struct marker_req *req, int status)
{
    assert_int_equal(status, 0);
    *(bool *)req->data = true;
}

static void end_transaction(int64_t producer_id, bool commits)
{
    bool done = false;
    struct marker_req req = {.data = &done};
    partition_write_marker(
        partition, &req,
        &(struct marker){.producer_id = producer_id, .commits = commits, .decision = decisions++}, on_marked);
    while (!done)
        client_ping(&native);
}

/* Writes offsets 0 to 6. The records at 0 and 2 are aborted, 1 is committed, and 6 is undecided. */
static void write_history(void)
{
    for (int64_t producer_id = 1; producer_id <= 3; producer_id++)
        write_record(producer_id);
    end_transaction(3, false);
    end_transaction(2, true);
    end_transaction(1, false);
    write_record(2);
}

/* ---- reading ---- */

/* Returns the base offsets of the batches, such as "0 2 ", in a static buffer. */
static const char *offsets_of(const unsigned char *data, size_t size)
{
    static char text[8192];
    struct batch_header header;
    size_t used = 0;
    text[0] = '\0';
    for (size_t at = 0; at < size; at += header.size) {
        assert_int_equal(batch_header_decode(data + at, size - at, size - at, &header), 0);
        assert_true(batch_crc_ok(data + at, &header));
        used += (size_t)snprintf(text + used, sizeof(text) - used, "%d ", (int)header.base_offset);
    }
    return text;
}

static int32_t send_fetch(int8_t isolation, int64_t offset, int32_t max_bytes, int32_t wait_ms)
{
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = {.topic = kafka_string_of("orders"), .partitions = {&p, 1}};
    struct kafka_fetch_request request = kafka_fetch_request_default;
    p.fetch_offset = offset;
    p.partition_max_bytes = max_bytes;
    SET_ITEMS(request.topics, &topic, 1);
    request.isolation_level = isolation;
    request.min_bytes = 1;
    request.max_wait_ms = wait_ms;
    return kafka_client_send(&kafka_reader, KAFKA_API_FETCH, FETCH_VERSION, &request);
}

static const struct kafka_fetch_response_partition *await_fetch(int32_t correlation, const char *offsets)
{
    struct kafka_fetch_response response;
    kafka_client_wait(&kafka_reader, correlation, KAFKA_API_FETCH, FETCH_VERSION, &response);
    const struct kafka_fetch_response_partition *p = &response.responses.items[0].partitions.items[0];
    assert_int_equal(p->error_code, KAFKA_ERR_NONE);
    assert_string_equal(offsets_of(p->records.data, (size_t)p->records.size), offsets);
    return p;
}

static int64_t kafka_offset(int8_t isolation, int64_t timestamp)
{
    struct kafka_list_offsets_request_partition p = {.current_leader_epoch = -1, .timestamp = timestamp};
    struct kafka_list_offsets_request_topic topic = {.name = kafka_string_of("orders"),
                                                     .partitions = {&p, 1}};
    struct kafka_list_offsets_request request = {.isolation_level = isolation, .topics = {&topic, 1}};
    struct kafka_list_offsets_response response;
    kafka_client_call(&kafka, KAFKA_API_LIST_OFFSETS, LIST_VERSION, &request, &response);
    assert_int_equal(response.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);
    return response.topics.items[0].partitions.items[0].offset;
}

static void assert_native_fetch(bool read_uncommitted, int64_t offset, const char *offsets,
                                int64_t next_offset, int64_t end_offset)
{
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.offset = offset;
    request.read_uncommitted = read_uncommitted;
    struct received *r = client_wait(&native, client_send(&native, FRAME_FETCH, &request.base, NULL, 0));
    Flotilla__FetchResponse *response = received_unpack(r, &flotilla__fetch_response__descriptor);
    assert_int_equal(response->status->error, 0);
    assert_string_equal(offsets_of(r->payload.data, r->payload.size), offsets);
    assert_int_equal(response->next_offset, next_offset);
    assert_int_equal(response->high_watermark, end_offset);
    flotilla__fetch_response__free_unpacked(response, NULL);
    received_free(r);
}

static void assert_push(const char *offsets, int64_t next_offset)
{
    struct received *r = client_wait_type(&native, FRAME_PUSH);
    Flotilla__Push *push = received_unpack(r, &flotilla__push__descriptor);
    assert_string_equal(offsets_of(r->payload.data, r->payload.size), offsets);
    assert_int_equal(push->next_offset, next_offset);
    assert_int_equal(push->high_watermark, next_offset);
    flotilla__push__free_unpacked(push, NULL);
    received_free(r);
}

/* ---- tests ---- */

TEST(test_kafka_produce_reports_verification_errors_by_version)
{
    const struct {
        int status;
        int16_t version, error;
    } cases[] = {
        {ERR_INVALID_TRANSACTION_STATE, 10, KAFKA_ERR_INVALID_TXN_STATE},
        {ERR_INVALID_TRANSACTION_STATE, 11, KAFKA_ERR_TRANSACTION_ABORTABLE},
        {ERR_FENCED_PRODUCER, 12, KAFKA_ERR_INVALID_PRODUCER_EPOCH},
        {ERR_UNKNOWN_PRODUCER, 7, KAFKA_ERR_INVALID_PRODUCER_ID_MAPPING},
        {ERR_TRANSACTION_UNVERIFIED, 7, KAFKA_ERR_NOT_ENOUGH_REPLICAS},
        {0, 12, KAFKA_ERR_NONE},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        coordinator.status = cases[i].status;
        assert_int_equal(produce_at(cases[i].version, 1, 10), cases[i].error);
        assert_int_equal(coordinator.adds_partition, cases[i].version == 12);
    }
}

TEST(test_kafka_fetch_lists_aborts_of_its_range_by_first_offset)
{
    write_history();
    const struct kafka_fetch_response_partition *p =
        await_fetch(send_fetch(1, 0, 1 << 20, 0), "0 1 2 3 4 5 ");
    assert_true(p->last_stable_offset == 6 && p->high_watermark == 7);
    assert_int_equal(p->aborted_transactions.count, 2);
    assert_true(p->aborted_transactions.items[0].producer_id == 1 &&
                p->aborted_transactions.items[0].first_offset == 0);
    assert_true(p->aborted_transactions.items[1].producer_id == 3 &&
                p->aborted_transactions.items[1].first_offset == 2);
    assert_int_equal(await_fetch(send_fetch(1, 1, 1, 0), "1 ")->aborted_transactions.count, 1);
    assert_int_equal(await_fetch(send_fetch(1, 4, 1 << 20, 0), "4 5 ")->aborted_transactions.count, 1);
    p = await_fetch(send_fetch(0, 0, 1 << 20, 0), "0 1 2 3 4 5 6 ");
    assert_true(p->last_stable_offset == 6 && p->aborted_transactions.count == KAFKA_NULL);
}

static void on_fetched(struct fetch_req *req, int status)
{
    for (unsigned i = 0; i < req->read.n; i++)
        slice_unref(&req->read.slices[i]);
    *(int *)req->data = status;
}

/* Continues a response at offset 1, after an earlier read has listed a transaction with this marker. */
static int continue_response(int64_t marker_offset)
{
    enum { PENDING = 1 };
    int status = PENDING;
    struct aborted_list list = {memory_alloc(sizeof(*list.items)), 1, 1};
    struct fetch_req req = {.data = &status, .isolation.read_committed = true, .aborted = &list};
    list.items[0] = (struct aborted_transaction){.producer_id = 1, .marker_offset = marker_offset};
    partition_fetch(partition, &req, 1, 1 << 20, NULL, on_fetched);
    while (status == PENDING)
        client_ping(&native);
    free(list.items);
    return status;
}

TEST(test_response_ends_if_compaction_has_removed_a_listed_marker)
{
    write_history();
    log_set_cleaning(raft_group_log(partition_group(partition)),
                     (struct log_cleaning){.cleaned_offset = 6, .horizon_offset = 6});
    assert_int_equal(continue_response(5), 0);
    assert_int_equal(continue_response(2), ERR_OFFSET_NOT_AVAILABLE); /* There is no marker at 2. */
}

TEST(test_kafka_fetch_waits_for_the_last_stable_offset_without_reading)
{
    write_record(1);
    int32_t correlation = send_fetch(1, 0, 1 << 20, WAIT_MS);
    uint64_t started_ms = env_now_ms(cluster.env);
    write_record(2);
    write_record(1);
    assert_true(local_nodes_metric(&cluster, 0, "flotilla_fetches_total") == 0);
    end_transaction(1, true);
    await_fetch(correlation, "0 ");
    assert_true(env_now_ms(cluster.env) - started_ms < WAIT_MS);
}

TEST(test_kafka_list_offsets_ends_at_the_last_stable_offset)
{
    write_record(1);
    assert_int_equal(kafka_offset(1, -1), 0);
    assert_int_equal(kafka_offset(0, -1), 1);
    assert_int_equal(kafka_offset(1, 1000), -1);
    assert_int_equal(kafka_offset(0, 1000), 0);
}

TEST(test_native_fetch_hides_markers_and_by_default_undecided_and_aborted_batches)
{
    write_history();
    assert_native_fetch(false, 0, "1 ", 6, 6);
    assert_native_fetch(false, 2, "", 6, 6);
    assert_native_fetch(false, 6, "", 6, 6);
    assert_native_fetch(true, 0, "0 1 2 6 ", 7, 7);
}

TEST(test_native_fetch_from_a_file_returns_many_small_transactions)
{
    enum { TRANSACTIONS = 300 };
    char expected[4096] = "";
    size_t used = 0;
    for (int i = 0; i < TRANSACTIONS; i++) {
        write_record(1);
        end_transaction(1, i % 3 != 0);
        if (i % 3 != 0)
            used += (size_t)snprintf(expected + used, sizeof(expected) - used, "%d ", 2 * i);
    }
    assert_int_equal(produce_at(9, 2, 100 * 1024), KAFKA_ERR_NONE); /* Empties the tail cache. */
    for (int i = 0; i < 2; i++)
        assert_native_fetch(false, 0, expected, 2 * TRANSACTIONS, 2 * TRANSACTIONS);
    assert_true(local_nodes_metric(&cluster, 0, "flotilla_fetches_total") == 2);
}

TEST(test_subscription_passes_hidden_batches)
{
    write_history();
    Flotilla__SubscribeRequest request = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    request.subscription = 1;
    request.topic_id = topic_id_field(topic_id);
    request.credit_bytes = 1 << 20;
    assert_int_equal(client_call_status(&native, FRAME_SUBSCRIBE, &request.base), 0);
    assert_push("1 ", 6);
    end_transaction(2, false);
    assert_push("", 8);
    write_record(2);
    end_transaction(2, true);
    assert_push("8 ", 10);
}
