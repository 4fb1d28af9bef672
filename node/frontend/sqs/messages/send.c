/* SendMessage and SendMessageBatch. Each call has its own publisher, which keeps the order of a batch. */
#include "node/env/env.h"
#include "node/frontend/sqs/messages/actions.h"
#include "node/frontend/sqs/messages/message.h"
#include "node/frontend/sqs/messages/request.h"
#include "node/frontend/sqs/messages/text.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/error.h"

enum {
    SEND_BYTES_MAX = 1024 * 1024, /* Limit on a message, and on a batch. */
    QUEUE_DELAY = -1,
};

struct send {
    struct sqs_batch batch;
    struct publisher *publisher;
    struct sqs_entry *sent[SQS_BATCH_MAX]; /* In the publisher's order. */
    uint64_t dedup_hashes[SQS_BATCH_MAX];  /* Likewise. */
    bool is_fifo, is_canceled;
};

struct decoded_entry {
    struct sqs_message message;
    int64_t delay_ms; /* Or QUEUE_DELAY. */
};

/* ---- validation ---- */

static bool check_fifo_entry(json_t *input, const struct sqs_send_options *options, struct sqs_error *error)
{
    json_int_t delay_s = json_integer_value(json_object_get(input, "DelaySeconds"));
    if (!json_is_string(json_object_get(input, "MessageGroupId")))
        return sqs_error_set(error, "MissingParameter",
                             "The request must contain the parameter MessageGroupId.");
    if (delay_s != 0)
        return sqs_error_set(error, "InvalidParameterValue",
                             "Value %lld for parameter DelaySeconds is invalid. Reason: The request include "
                             "parameter that is not valid for this queue type.",
                             delay_s);
    if (!options->deduplicates_content && !json_is_string(json_object_get(input, "MessageDeduplicationId")))
        return sqs_error_set(error, "InvalidParameterValue",
                             "The queue should either have ContentBasedDeduplication enabled or "
                             "MessageDeduplicationId provided explicitly");
    return true;
}

static bool check_deduplication_id(json_t *input, const struct queue_meta *q, struct sqs_error *error)
{
    const char *id = json_string_value(json_object_get(input, "MessageDeduplicationId"));
    return id == NULL || q->settings.dedup_window_ms != QUEUE_NO_LIMIT ||
           sqs_error_set(
               error, "InvalidParameterValue",
               "Value %s for parameter MessageDeduplicationId is invalid. Reason: The request include "
               "parameter that is not valid for this queue type. The queue has no dedup-window.",
               id);
}

/* Sets the entry's error if it is invalid. */
static void decode_entry(struct sqs_entry *entry, const struct queue_meta *q,
                         const struct sqs_send_options *options, struct decoded_entry *decoded)
{
    unsigned char random[SQS_UUID_BYTES];
    char id[SQS_UUID_TEXT_SIZE];
    env_random_bytes(entry->batch->call->session->service->env, random, sizeof random);
    sqs_format_uuid(random, 4, id);
    decoded->delay_ms = QUEUE_DELAY;
    if (!sqs_message_decode(&decoded->message, entry->input, id, options, &entry->error) ||
        !check_deduplication_id(entry->input, q, &entry->error) ||
        !sqs_get_seconds(entry->input, "DelaySeconds", SQS_DELAY_MAX_S, &decoded->delay_ms, &entry->error))
        return;
    const uint64_t dedup_hash = message_dedup_hash(&decoded->message.record);
    if (dedup_hash != 0) {
        message_id_format(load_be64(random), dedup_hash, id);
        sqs_message_set_id(&decoded->message, id);
    }
    /* The service limits only the body, while SQS also counts the attributes. */
    int64_t setting = q->settings.max_message_bytes;
    size_t limit = setting != QUEUE_NO_LIMIT && setting < SEND_BYTES_MAX ? (size_t)setting : SEND_BYTES_MAX;
    if (decoded->message.size > limit)
        sqs_error_set(&entry->error, "InvalidParameterValue",
                      "One or more parameters are invalid. Reason: Message must be shorter than %zu bytes.",
                      limit);
}

/* Returns false for an error that fails the entire request. */
static bool decode_entries(struct send *s, const struct queue_meta *q, struct decoded_entry *decoded,
                           struct sqs_error *error)
{
    const struct session *session = s->batch.call->session;
    struct sqs_send_options options = {
        .request = s->batch.call->request,
        .user = session->is_authenticated ? session->user : NULL,
        .deduplicates_content = s->is_fifo && sqs_queue_deduplicates_by_content(q),
        .deduplicates_per_group = s->is_fifo && sqs_queue_deduplicates_per_group(q)};
    if (s->is_fifo && q->settings.dedup_window_ms == QUEUE_NO_LIMIT)
        return sqs_error_set(
            error, "UnsupportedOperation",
            "This FIFO queue cannot detect duplicates. Set its dedup-window with `flotilla queue alter`.");
    size_t size = 0;
    for (size_t i = 0; i < s->batch.count; i++) {
        if (s->is_fifo && !check_fifo_entry(s->batch.entries[i].input, &options, error))
            return false;
        decode_entry(&s->batch.entries[i], q, &options, &decoded[i]);
        size += decoded[i].message.size;
    }
    if (!s->batch.is_single && size > SEND_BYTES_MAX)
        return sqs_error_set(error, "BatchRequestTooLong",
                             "Batch requests cannot be longer than %d bytes. You have sent %zu bytes.",
                             SEND_BYTES_MAX, size);
    return true;
}

/* ---- publishing ---- */

static void finish_if_done(void *data)
{
    struct send *s = data;
    if (publisher_pending(s->publisher) > 0 || (publisher_is_full(s->publisher) && !s->is_canceled))
        return;
    publisher_destroy(s->publisher);
    sqs_batch_finish(&s->batch);
}

static void on_published(void *data, const struct publish_result *result)
{
    struct send *s = data;
    struct sqs_entry *entry = s->sent[result->sequence - 1];
    if (result->status == ERR_NO_ROUTE || result->status == ERR_UNKNOWN_QUEUE)
        sqs_error_from_status(&entry->error, ERR_UNKNOWN_QUEUE, NULL);
    else if (result->status != 0)
        sqs_error_from_status(&entry->error, result->status, result->message);
    else if (s->is_fifo && result->offset >= 0) /* HEADER_CC can add queues, which leaves no one offset. */
        json_object_set_new(entry->output, "SequenceNumber", sqs_sequence_number(result->offset));
    if (result->original_nonce != 0) {
        char id[MESSAGE_ID_TEXT_SIZE];
        message_id_format(result->original_nonce, s->dedup_hashes[result->sequence - 1], id);
        json_object_set_new(entry->output, "MessageId", json_string(id));
    }
    finish_if_done(s);
}

/* Ends only the wait for the quota. A stopping node still reports the outcome of each message. */
static void cancel(struct sqs_call *call)
{
    struct send *s = call->state;
    s->is_canceled = true;
    finish_if_done(s);
}

static void publish(struct send *s, const struct decoded_entry *decoded)
{
    struct sqs_call *call = s->batch.call;
    struct publisher_options options = {.vhost = VHOST_DEFAULT,
                                        .timeout_ms = SQS_SEND_TIMEOUT_MS,
                                        .data = s,
                                        .completed = on_published,
                                        .writable = finish_if_done};
    s->publisher = publisher_create(call->session, &options);
    for (size_t i = 0; i < s->batch.count; i++) {
        struct sqs_entry *entry = &s->batch.entries[i];
        if (entry->error.type != NULL)
            continue;
        struct publication publication = {.exchange = "",
                                          .routing_key = call->queue_name,
                                          .record = decoded[i].message.record,
                                          .delay_ms = decoded[i].delay_ms,
                                          .has_delay = !s->is_fifo && decoded[i].delay_ms != QUEUE_DELAY,
                                          .is_mandatory = true};
        entry->output = json_incref(decoded[i].message.result);
        const uint64_t index = publisher_send(s->publisher, &publication) - 1;
        s->sent[index] = entry;
        s->dedup_hashes[index] = message_dedup_hash(&publication.record);
    }
    call->cancel = cancel;
}

static void send_entries(struct send *s)
{
    struct sqs_call *call = s->batch.call;
    const struct queue_meta *q = sqs_require_queue(call);
    if (q == NULL)
        return;
    s->is_fifo = sqs_queue_is_fifo(q);
    struct decoded_entry decoded[SQS_BATCH_MAX] = {0};
    struct sqs_error error;
    bool is_accepted = sqs_check_send_quota(call->session, &error) && decode_entries(s, q, decoded, &error);
    if (is_accepted)
        publish(s, decoded);
    for (size_t i = 0; i < s->batch.count; i++)
        sqs_message_close(&decoded[i].message);
    if (is_accepted)
        finish_if_done(s);
    else
        sqs_fail(call, &error);
}

/* ---- the actions ---- */

#define MESSAGE_PARAMETERS(first)                                                                            \
    {                                                                                                        \
        {first, JSON_STRING, true}, {"MessageBody", JSON_STRING, true},                                      \
            {"DelaySeconds", JSON_INTEGER, false}, {"MessageAttributes", JSON_OBJECT, false},                \
            {"MessageSystemAttributes", JSON_OBJECT, false}, {"MessageGroupId", JSON_STRING, false},         \
            {"MessageDeduplicationId", JSON_STRING, false},                                                  \
        {                                                                                                    \
            0                                                                                                \
        }                                                                                                    \
    }

static const struct sqs_parameter single_parameters[] = MESSAGE_PARAMETERS("QueueUrl");
static const struct sqs_parameter entry_parameters[] = MESSAGE_PARAMETERS("Id");

static void send_single(struct sqs_call *call)
{
    struct send *s = call->state;
    sqs_batch_init_single(&s->batch, call);
    send_entries(s);
}

static void send_batch(struct sqs_call *call)
{
    struct send *s = call->state;
    if (sqs_batch_init(&s->batch, call, sqs_send_message_batch.name, entry_parameters))
        send_entries(s);
}

const struct sqs_action sqs_send_message = {"SendMessage", single_parameters, ACL_WRITE, sizeof(struct send),
                                            .run = send_single};
const struct sqs_action sqs_send_message_batch = {"SendMessageBatch", sqs_batch_parameters, ACL_WRITE,
                                                  sizeof(struct send), .run = send_batch};
