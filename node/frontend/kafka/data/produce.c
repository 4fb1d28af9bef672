/* Handles Produce. A request has one record batch for each of several partitions, and each batch becomes one
 * service call.
 *
 * Large batches remain slices of the request's frame. The response is sent when all calls have completed, or
 * when the client's timeout has passed. Calls that are in flight at the timeout outlive the request. */
#include "node/service/data/produce.h"
#include "node/frontend/kafka/data/handlers.h"
#include "node/frontend/kafka/data/leader_hints.h"
#include "node/frontend/kafka/data/partitions.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    TIMEOUT_MAX_MS = 10 * 60 * 1000,
    OLDEST_WITH_BATCHES = 3, /* Older versions carry legacy message formats, which are not supported. */
    OLDEST_WITH_ZSTD = 7,
    OLDEST_WITH_HINTS = 10,
    OLDEST_WITH_ABORTABLE = 11,
    OLDEST_ADDING_PARTITIONS = 12,    /* Version 2 of the transaction protocol (KIP-890). */
    RECORD_ERRORS_BYTES = 256 * 1024, /* Limit on the record errors of one response. */
    MAGIC_AT = 16,
    LENGTH_AT = 8,
    ATTRIBUTES_AT = 21,
};

struct produce_item {
    struct produce_call call;
    struct unacked_batch unacked;
    bool done;
    int16_t error;
    const char *message; /* NULL if there is none. */
    struct kafka_produce_response_record_error *record_errors;
    int32_t record_error_count;
};

struct kafka_produce {
    struct request *request; /* NULL after the response has been sent. */
    struct env_timer timeout;
    struct arena errors; /* Holds the messages and the record errors of the items. */
    /* Bytes of the frame that are not charged to the quota yet. The first call charges all of them. */
    size_t uncharged_bytes;
    uint32_t throttle_ms;
    int16_t version;
    unsigned pending;
    unsigned count;
    struct produce_item items[];
};

/* ---- the response ---- */

static void fill_partition(const struct produce_item *item, struct kafka_produce_response_partition *p)
{
    const struct produce_call *call = &item->call;
    p->index = (int32_t)call->partition.id.index;
    p->error_code = item->done ? item->error : KAFKA_ERR_REQUEST_TIMED_OUT;
    p->base_offset = p->error_code == KAFKA_ERR_NONE ? call->base_offset : -1;
    if (p->error_code != KAFKA_ERR_NONE) {
        p->error_message = kafka_string_of(item->message);
        p->record_errors.items = item->record_errors;
        p->record_errors.count = item->record_error_count;
        return;
    }
    p->log_append_time_ms = call->log_append_time_ms;
    p->log_start_offset = call->log_start_offset;
}

static void add_hints(const struct kafka_produce *produce, struct kafka_produce_response *response)
{
    struct leader_hints hints;
    const struct produce_item *item = produce->items;
    leader_hints_init(&hints, produce->request);
    for (int32_t i = 0; i < response->responses.count; i++) {
        struct kafka_produce_response_topic *t = &response->responses.items[i];
        for (int32_t k = 0; k < t->partition_responses.count; k++, item++)
            LEADER_HINTS_SET(&hints, &t->partition_responses.items[k], produce_response_current_leader,
                             &item->call.partition.route);
    }
    LEADER_HINTS_FILL_NODES(&hints, response, produce_response_node_endpoint);
}

static bool fill(struct kafka_produce *produce, struct kafka_produce_response *response)
{
    struct request *r = produce->request;
    const struct kafka_produce_request *m = r->message;
    const struct produce_item *item = produce->items;
    response->responses.items = KAFKA_NEW(&r->arena, produce_response_topic, (size_t)m->topic_data.count);
    if (response->responses.items == NULL)
        return false;
    response->responses.count = m->topic_data.count;
    for (int32_t i = 0; i < m->topic_data.count; i++) {
        const struct kafka_produce_request_topic *requested = &m->topic_data.items[i];
        struct kafka_produce_response_topic *t = &response->responses.items[i];
        int32_t count = requested->partition_data.count > 0 ? requested->partition_data.count : 0;
        t->name = requested->name;
        t->partition_responses.items = KAFKA_NEW(&r->arena, produce_response_partition, (size_t)count);
        if (t->partition_responses.items == NULL)
            return false;
        t->partition_responses.count = count;
        for (int32_t k = 0; k < count; k++)
            fill_partition(item++, &t->partition_responses.items[k]);
    }
    if (r->version >= OLDEST_WITH_HINTS)
        add_hints(produce, response);
    return true;
}

/* With acks=0, closing the connection is the only way to report an error. The client then refreshes its
 * metadata. */
static void end_silently(struct kafka_produce *produce)
{
    struct connection *c = produce->request->connection;
    bool failed = false;
    for (unsigned i = 0; i < produce->count; i++)
        failed |= produce->items[i].error != KAFKA_ERR_NONE;
    kafka_finish_silently(produce->request);
    if (failed && c != NULL)
        connection_close(c);
}

static void respond(struct kafka_produce *produce)
{
    struct request *r = produce->request;
    const struct kafka_produce_request *m = r->message;
    struct server *s = r->server;
    struct kafka_produce_response response = kafka_produce_response_default;
    env_timer_stop(s->env, &produce->timeout);
    histogram_record(&kafka_frontend(s)->produce_ns, env_clock_ns(s->env) - r->started_ns);
    response.throttle_time_ms = (int32_t)produce->throttle_ms;
    if (m->acks == ACKS_NONE || r->connection == NULL)
        end_silently(produce);
    else if (fill(produce, &response))
        kafka_respond(r, &response);
    else
        kafka_reject_too_large(r);
    produce->request = NULL;
}

static void release(struct kafka_produce *produce)
{
    if (--produce->pending > 0)
        return;
    if (produce->request != NULL)
        respond(produce);
    arena_close(&produce->errors);
    free(produce);
}

static void finish_item(struct produce_item *item, int16_t error)
{
    item->done = true;
    item->error = error;
    unacked_end(&item->unacked, error);
    slice_unref(&item->call.batch);
    release(item->call.data);
}

static bool is_abortable(const struct produce_item *item, int status)
{
    return status == ERR_TRANSACTION_FAILED ||
           (status == ERR_INVALID_TRANSACTION_STATE && item->call.transactional_id != NULL);
}

/* Copies the message and the record errors that fit, because the response waits for the other partitions. */
static void keep_errors(struct kafka_produce *produce, struct produce_item *item, int status)
{
    struct arena *arena = &produce->errors;
    struct produce_call *call = &item->call;
    size_t allocated_bytes = arena->allocated_bytes;
    const char *text = call->error->message;
    if (text[0] != '\0') {
        const char *copy = arena_strndup(arena, text, strlen(text));
        item->message = copy != NULL ? copy : error_text(status);
    }

    if (call->record_error_count > 0)
        item->record_errors = KAFKA_NEW(arena, produce_response_record_error, call->record_error_count);
    for (size_t i = 0; item->record_errors != NULL && i < call->record_error_count; i++) {
        const struct record_error *error = &call->record_errors[i];
        const char *message = arena_strndup(arena, error->message, strlen(error->message));
        if (message == NULL)
            break;
        item->record_errors[i].batch_index = (int32_t)error->index;
        item->record_errors[i].batch_index_error_message = kafka_string_of(message);
        item->record_error_count++;
    }
    request_hold(produce->request, arena->allocated_bytes - allocated_bytes);
}

static void on_produced(struct produce_call *call, int status)
{
    struct produce_item *item = container_of(call, struct produce_item, call);
    struct kafka_produce *produce = call->data;
    if (status != 0 && produce->request != NULL)
        keep_errors(produce, item, status);
    if (status == ERR_INVALID_ARGUMENT || status == ERR_UNSUPPORTED) /* The batch itself is invalid. */
        finish_item(item, KAFKA_ERR_INVALID_RECORD);
    else if (status == ERR_NOT_PRIMARY) /* Clients keep the batch, and retry until their delivery timeout. */
        finish_item(item, KAFKA_ERR_NOT_ENOUGH_REPLICAS);
    else if (is_abortable(item, status))
        finish_item(item, produce->version >= OLDEST_WITH_ABORTABLE ? KAFKA_ERR_TRANSACTION_ABORTABLE
                                                                    : KAFKA_ERR_INVALID_TXN_STATE);
    else
        finish_item(item, kafka_partition_error(status, &call->partition.route, LEADER_EPOCH_ANY));
}

/* ---- the records ---- */

static int16_t check_records(int16_t version, const struct kafka_bytes *records)
{
    if (version < OLDEST_WITH_BATCHES)
        return KAFKA_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT;
    if (records->size <= MAGIC_AT)
        return records->size <= 0 ? KAFKA_ERR_INVALID_RECORD : KAFKA_ERR_CORRUPT_MESSAGE;
    if (records->data[MAGIC_AT] != 2)
        return KAFKA_ERR_INVALID_RECORD;
    if (records->size < BATCH_HEADER_SIZE)
        return KAFKA_ERR_CORRUPT_MESSAGE;
    /* Reject more than one batch. A truncated batch fails validation later. */
    if ((int64_t)load_be32(records->data + LENGTH_AT) + BATCH_LENGTH_OFFSET < records->size)
        return KAFKA_ERR_INVALID_RECORD;
    unsigned codec = load_be16(records->data + ATTRIBUTES_AT) & 7u;
    if (codec == BATCH_ZSTD && version < OLDEST_WITH_ZSTD)
        return KAFKA_ERR_UNSUPPORTED_COMPRESSION_TYPE;
    return KAFKA_ERR_NONE;
}

static struct slice take_batch(struct request *r, const struct kafka_bytes *records)
{
    struct slice batch =
        slice_retain(r->payload, (size_t)(records->data - r->payload.data), (size_t)records->size);
    if (batch.owner != r->payload.owner)
        request_hold(r, batch.size);
    return batch;
}

static void track_sequence(struct produce_item *item, const struct request *r, struct kafka_string topic)
{
    struct produce_call *call = &item->call;
    struct batch_header header;
    if (batch_header_decode(call->batch.data, call->batch.size, SIZE_MAX, &header) == 0)
        call->earlier = unacked_begin(&kafka_connection_of(r->connection)->unacked, &item->unacked, topic,
                                      (int32_t)call->partition.id.index, &header, r->started_ns);
}

static void start_item(struct kafka_produce *produce, struct produce_item *item, struct kafka_string topic,
                       const struct kafka_bytes *records)
{
    struct request *r = produce->request;
    const struct kafka_produce_request *m = r->message;
    int16_t error = KAFKA_ERR_INVALID_REQUIRED_ACKS;
    if (item->call.partition.id.is_denied) /* As in Kafka, a denial takes precedence. */
        error = KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED;
    else if (m->acks >= ACKS_ALL && m->acks <= ACKS_LEADER)
        error = check_records(r->version, records);
    item->call.data = produce;
    if (error != KAFKA_ERR_NONE) {
        finish_item(item, error);
        return;
    }
    item->call.batch = take_batch(r, records);
    item->call.acks = m->acks;
    item->call.quota_bytes = produce->uncharged_bytes;
    produce->uncharged_bytes = 0;
    track_sequence(item, r, topic);
    uint32_t throttle_ms = service_produce(request_session(r), &item->call, on_produced);
    if (throttle_ms > produce->throttle_ms)
        produce->throttle_ms = throttle_ms;
}

/* ---- the request ---- */

static unsigned count_items(const struct kafka_produce_request *m)
{
    unsigned count = 0;
    for (int32_t i = 0; i < m->topic_data.count; i++)
        if (m->topic_data.items[i].partition_data.count > 0)
            count += (unsigned)m->topic_data.items[i].partition_data.count;
    return count;
}

static void cancel_items(struct kafka_produce *produce)
{
    for (unsigned i = 0; i < produce->count; i++)
        if (!produce->items[i].done)
            async_cancel(&produce->items[i].call.async);
}

static void cancel(struct request *r)
{
    cancel_items(*(struct kafka_produce **)r->state);
}

static void on_timeout(struct env_timer *timer)
{
    struct kafka_produce *produce = container_of(timer, struct kafka_produce, timeout);
    cancel_items(produce);
    respond(produce);
}

static void start_items(struct kafka_produce *produce, const struct kafka_produce_request *m)
{
    struct produce_item *item = produce->items;
    const char *transactional_id =
        m->transactional_id.size > 0 ? kafka_request_text(produce->request, m->transactional_id) : NULL;
    for (int32_t i = 0; i < m->topic_data.count; i++) {
        const struct kafka_produce_request_topic *topic = &m->topic_data.items[i];
        struct partition_id id = kafka_partition_id(produce->request, ACL_WRITE, topic->name, 0);
        for (int32_t k = 0; k < topic->partition_data.count; k++, item++) {
            id.index = (uint32_t)topic->partition_data.items[k].index;
            partition_call_init(&item->call.partition, id);
            item->call.transactional_id = transactional_id;
            item->call.adds_partition = produce->version >= OLDEST_ADDING_PARTITIONS;
            start_item(produce, item, topic->name, &topic->partition_data.items[k].records);
        }
    }
}

void kafka_produce(struct request *r)
{
    const struct kafka_produce_request *m = r->message;
    unsigned count = count_items(m);
    size_t size = sizeof(struct kafka_produce) + count * sizeof(struct produce_item);
    struct kafka_produce *produce = memory_zalloc(size);
    request_hold(r, size);
    produce->request = r;
    arena_init(&produce->errors, RECORD_ERRORS_BYTES);
    produce->version = r->version;
    produce->uncharged_bytes = r->payload.size;
    produce->count = count;
    produce->pending = count + 1; /* The extra reference is released at the end of this function. */
    *(struct kafka_produce **)request_state(r, sizeof(produce)) = produce;
    r->cancel = cancel;
    if (m->timeout_ms > 0 && m->acks != ACKS_NONE) {
        uint64_t timeout_ms = m->timeout_ms < TIMEOUT_MAX_MS ? (uint64_t)m->timeout_ms : TIMEOUT_MAX_MS;
        env_timer_start(r->server->env, &produce->timeout, timeout_ms * NS_PER_MS, on_timeout);
    }
    start_items(produce, m);
    kafka_connection_mute(kafka_connection_of(r->connection), produce->throttle_ms);
    release(produce);
}
