/* Tests the native protocol's requests for transactions against one node. */
#include "node/frontend/native/dispatch.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/schema/client_transactions.pb-c.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/message_text.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { ARENA_BYTES = 1 << 20, TRIES = 1000 };

struct identity {
    long long id;
    int epoch;
};

struct fixture {
    struct local_nodes cluster;
    struct client client;
    struct arena arena;
    uint8_t topic_id[16];
    struct bytes payload;
    const void *response; /* The last response, in the arena. */
    json_t *result;       /* That of the last operation. */
};

static const ProtobufCMessageDescriptor *response_type(uint16_t type)
{
    switch (type) {
    case FRAME_TRANSACTION_INIT:
    case FRAME_TRANSACTION_END:
        return &flotilla__transactions__producer_response__descriptor;
    case FRAME_FETCH_OFFSETS:
        return &flotilla__fetch_offsets_response__descriptor;
    default:
        return &flotilla__ping_response__descriptor;
    }
}

/* Sends a request in the notation of message_text.h, repeats it after retriable errors, and returns its
 * error. */
__attribute__((format(printf, 3, 4))) static int call(struct fixture *f, uint16_t type, const char *format,
                                                      ...)
{
    const struct text_variable variables[] = {{"$ID", f->topic_id, sizeof(f->topic_id)}, {0}};
    char fields[256];
    va_list arguments;
    int error = ERR_NOT_READY;
    va_start(arguments, format);
    vsnprintf(fields, sizeof(fields), format, arguments);
    va_end(arguments);
    const ProtobufCMessage *m =
        native_message_from_text(&f->arena, dispatch_request_descriptor(type), fields, variables);
    for (int i = 0; i < TRIES && error_class_of(error) == ERROR_RETRIABLE; i++) {
        struct received *r =
            client_wait(&f->client, client_send(&f->client, type, m, f->payload.data, f->payload.size));
        f->response = protobuf_c_message_unpack(response_type(type), arena_allocator(&f->arena),
                                                r->head.header_length, r->header);
        error = ((const Flotilla__PingResponse *)f->response)->status->error;
        received_free(r);
    }
    bytes_clear(&f->payload);
    return error;
}

static struct identity identity_of(const struct fixture *f)
{
    const Flotilla__Transactions__ProducerResponse *m = f->response;
    return (struct identity){m->producer->id, m->producer->epoch};
}

static struct identity init(struct fixture *f, const char *id)
{
    assert_int_equal(call(f, FRAME_TRANSACTION_INIT, "transactional_id=%s transaction_timeout_ms=60000", id),
                     0);
    return identity_of(f);
}

static int recover(struct fixture *f, struct identity p)
{
    return call(f, FRAME_TRANSACTION_INIT,
                "transactional_id=t transaction_timeout_ms=60000 producer.id=%lld producer.epoch=%d", p.id,
                p.epoch);
}

static int end(struct fixture *f, struct identity p, bool commits)
{
    return call(f, FRAME_TRANSACTION_END, "transactional_id=t producer.id=%lld producer.epoch=%d commit=%d",
                p.id, p.epoch, commits);
}

/* Writes the first batch of a transaction to partition 0. */
static int write_record(struct fixture *f, struct identity p)
{
    struct batch_options options = {
        .producer_id = p.id, .producer_epoch = (int16_t)p.epoch, .attributes = BATCH_TRANSACTIONAL};
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, 1, NULL, 0, "r-0", 3, NULL, 0);
    batch_builder_finish(&builder, &options, &f->payload);
    batch_builder_close(&builder);
    return call(f, FRAME_PRODUCE, "topic_id=$ID acks=-1 transactional_id=t");
}

/* Runs an operation, repeats it after retriable errors, and returns its error. */
static int run(struct fixture *f, const char *operation, const char *arguments)
{
    int error = ERR_NOT_READY;
    for (int i = 0; i < TRIES && error_class_of(error) == ERROR_RETRIABLE; i++) {
        json_decref(f->result);
        error = client_run(&f->client, &f->result, operation, "%s", arguments);
    }
    return error;
}

static size_t count_items(struct fixture *f, const char *operation, const char *arguments)
{
    assert_int_equal(run(f, operation, arguments), 0);
    return json_array_size(json_object_get(f->result, "items"));
}

static const Flotilla__FetchOffsetsResponse *fetch_offsets(struct fixture *f, int partition)
{
    assert_int_equal(call(f, FRAME_FETCH_OFFSETS, "group=g topic_id=$ID stable_partitions=%d", partition), 0);
    return f->response;
}

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof(*f));
    local_nodes_open(&f->cluster, 1, NULL);
    local_nodes_connect(&f->cluster, 0, &f->client);
    create_topic(&f->client, "orders", 2, 1, f->topic_id);
    arena_init(&f->arena, ARENA_BYTES);
    bytes_init(&f->payload);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    json_decref(f->result);
    bytes_close(&f->payload);
    arena_close(&f->arena);
    client_close(&f->client);
    local_nodes_close(&f->cluster);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_commit_starts_new_epoch_and_can_be_repeated)
{
    struct fixture *f = *state;
    struct identity p = init(f, "t");
    assert_int_equal(write_record(f, p), 0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(end(f, p, true), 0);
        assert_int_equal(identity_of(f).epoch, p.epoch + 1);
    }
    struct identity next = identity_of(f);
    assert_int_not_equal(end(f, p, false), 0);
    /* The client also aborts if none of its batches has arrived. */
    assert_int_equal(end(f, next, false), 0);
    assert_int_equal(write_record(f, next), ERR_FENCED_PRODUCER);
}

TEST(test_offsets_in_transaction_are_unstable_until_commit)
{
    struct fixture *f = *state;
    struct identity p = init(f, "t");
    assert_int_equal(call(f, FRAME_COMMIT_OFFSETS,
                          "group=g offsets.topic_id=$ID offsets.partition=1 offsets.offset=5 "
                          "transactional_id=t producer_id=%lld producer_epoch=%d",
                          p.id, p.epoch),
                     0);
    assert_int_equal(fetch_offsets(f, 0)->n_unstable_partitions, 0);
    const Flotilla__FetchOffsetsResponse *m = fetch_offsets(f, 1);
    assert_int_equal(m->n_offsets, 0);
    assert_int_equal(m->n_unstable_partitions, 1);
    assert_int_equal(m->unstable_partitions[0], 1);
    assert_int_equal(end(f, p, true), 0);
    init(f, "t"); /* This waits for the markers. */
    m = fetch_offsets(f, 1);
    assert_int_equal(m->n_unstable_partitions, 0);
    assert_int_equal(m->n_offsets, 1);
    assert_int_equal(m->offsets[0]->offset, 5);
}

TEST(test_replaced_producer_cannot_obtain_an_epoch)
{
    struct fixture *f = *state;
    struct identity p = init(f, "t");
    assert_int_equal(write_record(f, p), 0);
    init(f, "t");
    assert_int_equal(end(f, p, true), ERR_FENCED_PRODUCER);
    assert_int_equal(end(f, p, false), ERR_FENCED_PRODUCER);
    assert_int_equal(recover(f, p), ERR_FENCED_PRODUCER);
}

TEST(test_producer_aborted_by_operator_recovers)
{
    struct fixture *f = *state;
    struct identity p = init(f, "t");
    assert_int_equal(run(f, "abortTransaction", "{'id': 't'}"), ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(write_record(f, p), 0);
    assert_int_equal(run(f, "abortTransaction", "{'id': 't'}"), 0);
    assert_int_not_equal(end(f, p, true), 0);
    assert_int_equal(recover(f, p), 0);
    assert_int_equal(write_record(f, identity_of(f)), 0);
}

TEST(test_list_and_describe_show_open_transaction)
{
    static const char partition[] = "{'topic': 'orders', 'partition': 0}";
    struct fixture *f = *state;
    const char *name, *topic;
    json_int_t age_ms, left_ms, producer_id;
    assert_int_equal(count_items(f, "listTransactions", "{}"), 0);
    init(f, "idle");
    struct identity p = init(f, "t");
    assert_int_equal(write_record(f, p), 0);
    assert_int_equal(count_items(f, "listTransactions", "{}"), 2);
    assert_int_equal(count_items(f, "listTransactions", "{'state': 'ongoing'}"), 1);
    assert_int_equal(count_items(f, "listTransactions", "{'state': 'ongoing,Empty'}"), 2);
    assert_int_equal(count_items(f, "listTransactions", "{'min_age_ms': 0}"), 1);
    assert_int_equal(count_items(f, "listTransactions", "{'min_age_ms': 3600000}"), 0);
    assert_int_equal(run(f, "getTransaction", "{'id': 'idle'}"), 0);
    assert_null(json_object_get(f->result, "age_ms"));
    assert_int_equal(run(f, "getTransaction", "{'id': 't'}"), 0);
    assert_int_equal(json_unpack(f->result, "{ss sI sI s[{ss}!]}", "state", &name, "age_ms", &age_ms,
                                 "time_left_ms", &left_ms, "partitions", "topic", &topic),
                     0);
    assert_string_equal(name, "Ongoing");
    assert_int_equal(age_ms + left_ms, 60000);
    assert_string_equal(topic, "orders");
    assert_int_equal(count_items(f, "listOpenTransactions", "{'topic': 'orders', 'partition': 1}"), 0);
    assert_int_equal(count_items(f, "listOpenTransactions", partition), 1);
    assert_int_equal(json_unpack(f->result, "{s[{sI}]}", "items", "producer_id", &producer_id), 0);
    assert_int_equal(producer_id, p.id);
    assert_int_equal(
        client_run(&f->client, NULL, "forceAbortTransaction",
                   "{'topic': 'orders', 'partition': 0, 'producer_id': %lld, 'producer_epoch': %d}", p.id,
                   p.epoch),
        0);
    assert_int_equal(count_items(f, "listOpenTransactions", partition), 0);
}

TEST(test_invalid_requests_are_rejected)
{
    static const struct {
        uint16_t type;
        int error;
        const char *fields;
    } cases[] = {
        {FRAME_TRANSACTION_INIT, ERR_INVALID_ARGUMENT, "transaction_timeout_ms=1000"},
        {FRAME_TRANSACTION_INIT, ERR_INVALID_TRANSACTION_TIMEOUT, "transactional_id=t"},
        {FRAME_TRANSACTION_INIT, ERR_INVALID_TRANSACTION_TIMEOUT,
         "transactional_id=t transaction_timeout_ms=4294967295"},
        {FRAME_TRANSACTION_END, ERR_INVALID_ARGUMENT, "transactional_id=t"},
        {FRAME_TRANSACTION_END, ERR_INVALID_ARGUMENT, "transactional_id=t producer.epoch=65536"},
        {FRAME_COMMIT_OFFSETS, ERR_INVALID_ARGUMENT,
         "group=g offsets.topic_id=$ID transactional_id=t producer_epoch=65536"},
        {FRAME_FETCH_OFFSETS, ERR_INVALID_ARGUMENT, "group=g stable_partitions=0"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_int_equal(call(*state, cases[i].type, "%s", cases[i].fields), cases[i].error);
    assert_int_equal(run(*state, "listTransactions", "{'state': 'ongoing,open'}"), ERR_INVALID_ARGUMENT);
    assert_int_equal(run(*state, "getTransaction", "{'id': 't'}"), ERR_UNKNOWN_TRANSACTION);
}
