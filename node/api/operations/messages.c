/* The operations that publish and purge the messages of queues. */
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "node/service/queues/publish/publisher.h"
#include <stdio.h>
#include <string.h>

/* ---- publishing ---- */

#define PUBLISH_FIELDS                                                                                       \
    NEW_RECORD_FIELDS,                                                                                       \
        INTEGER_IN("delay_ms", OPTIONAL, 0, INT64_C(1) << 42, "The time until the message is delivered.")

static const struct field published_fields[] = {
    BOOLEAN("duplicate", REQUIRED,
            "True if a queue had a message with this id already, and dropped this one."),
    {0}};

static void on_published(void *data, const struct publish_result *result)
{
    struct api_call *call = data;
    struct publisher *publisher = call->state;
    char detail[512];
    int status = result->status;
    bool is_duplicate = result->is_duplicate;
    snprintf(detail, sizeof(detail), "%s", result->message);
    publisher_destroy(publisher); /* It must end before the session. */
    if (status == ERR_NO_ROUTE && api_string(call, "queue", NULL) != NULL)
        api_fail(call, ERR_UNKNOWN_QUEUE, NULL);
    else if (status != 0)
        api_fail(call, status == ERR_SHUTTING_DOWN ? ERR_OUTCOME_UNKNOWN : status, detail);
    else
        api_respond(call, json_pack("{sb}", "duplicate", is_duplicate));
}

static void on_writable(void *data)
{
    (void)data;
}

/* The idempotency key becomes the message's id, by which a queue recognizes duplicates. */
static const char *decode_message(struct api_call *call, struct record *record)
{
    json_t *key = json_object_get(call->arguments, ARGUMENT_IDEMPOTENCY_KEY);
    if (json_object_get(call->arguments, "headers") == NULL)
        json_object_set_new(call->arguments, "headers", json_object());
    json_t *headers = json_object_get(call->arguments, "headers");
    json_t *id = json_object_get(headers, HEADER_MESSAGE_ID);
    if (key != NULL && id != NULL && !json_equal(key, id))
        return "Idempotency-Key is the message's id, so it must equal the header " HEADER_MESSAGE_ID;
    if (key != NULL)
        json_object_set(headers, HEADER_MESSAGE_ID, key);
    return value_to_record(call, call->arguments, record);
}

static void publish(struct api_call *call, const char *exchange, const char *routing_key)
{
    struct publication publication = {.exchange = exchange,
                                      .routing_key = routing_key,
                                      .delay_ms = api_integer(call, "delay_ms", 0),
                                      .has_delay = api_integer(call, "delay_ms", -1) >= 0,
                                      .is_mandatory = !api_boolean(call, "allow_unroutable")};
    const char *reason = decode_message(call, &publication.record);
    if (reason != NULL) {
        api_fail(call, ERR_INVALID_ARGUMENT, reason);
    } else if (api_check_quota(call, QUOTA_PRODUCE)) {
        call->state =
            publisher_create(call->session, &(struct publisher_options){.vhost = api_vhost(call),
                                                                        .timeout_ms = call->timeout_ms,
                                                                        .data = call,
                                                                        .completed = on_published,
                                                                        .writable = on_writable});
        publisher_send(call->state, &publication);
    }
}

static void on_found_for_key(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (!api_definition_failed(req, status))
        publish(call, "", api_string(call, "queue", NULL));
}

static void publish_to_queue(struct api_call *call)
{
    if (api_string(call, ARGUMENT_IDEMPOTENCY_KEY, NULL) != NULL)
        queue_find_deduplicating(call->session, api_definition_req(call), api_vhost(call),
                                 api_string(call, "queue", NULL), on_found_for_key);
    else
        publish(call, "", api_string(call, "queue", NULL));
}

static void publish_to_exchange(struct api_call *call)
{
    publish(call, api_string(call, "exchange", NULL), api_string(call, "routing_key", ""));
}

/* ---- purging ---- */

static void on_purged(struct inspect_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_respond(req->data,
                    json_pack("{sI sI sI sI sI}", "count", (json_int_t)req->count, "in_doubt",
                              (json_int_t)req->purge.in_doubt, "spared", (json_int_t)req->purge.spared,
                              "in_flight", (json_int_t)req->purge.in_flight, "moving",
                              (json_int_t)req->purge.moving));
}

static void on_found_for_purge(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;

    if (api_boolean(call, "all"))
        queue_purge_all(call->session, api_cancelable_inspect_req(call), req->queue_id, on_purged);
    else if (api_boolean(call, "delayed"))
        queue_purge_with_delayed(call->session, api_cancelable_inspect_req(call), req->queue_id, on_purged);
    else
        queue_purge(call->session, api_cancelable_inspect_req(call), req->queue_id, on_purged);
}

static void purge(struct api_call *call)
{
    api_find_queue(call, ACL_DELETE, on_found_for_purge);
}

static const struct field exchange_body[] = {
    PUBLISH_FIELDS,
    STRING_IN("routing_key", OPTIONAL, 0, QUEUE_NAME_MAX, "The routing key."),
    BOOLEAN("allow_unroutable", OPTIONAL,
            "If true, a message that no queue receives is dropped without an error."),
    {0},
};
static const struct field purged_fields[] = {
    INTEGER("count", REQUIRED, "The number of messages that were affected."),
    INTEGER("in_doubt", REQUIRED, "The part of count that was moving, and may also be in another queue."),
    INTEGER("spared", REQUIRED, "The number that remain because an exchange still delays them."),
    INTEGER("in_flight", REQUIRED, "The number that remain because consumers hold them."),
    INTEGER("moving", REQUIRED, "The number that remain on their way to another queue."),
    {0}};
static const struct field purge_parameters[] = {
    QUEUE_PARAMETER,
    VHOST_PARAMETER,
    BOOLEAN("delayed", OPTIONAL, "If true, also deletes the messages that an exchange still delays."),
    BOOLEAN("all", OPTIONAL, "If true, also deletes the messages that are delayed, in flight or moving."),
    {0}};

const struct api_operation message_operations[] = {
    {"publishToQueue", "POST", "/v1/queues/{queue}/messages",
     "Publish to a queue, and wait until a quorum has it", "write on the queue",
     .parameters = queue_parameters, .body = (const struct field[]){PUBLISH_FIELDS, {0}},
     .result = published_fields, .status = 201, .takes_idempotency_key = true, .run = publish_to_queue},
    {"publishToExchange", "POST", "/v1/exchanges/{exchange}/messages", "Publish to an exchange",
     "write on the exchange", .parameters = exchange_parameters, .body = exchange_body,
     .result = published_fields, .status = 201, .takes_idempotency_key = true, .run = publish_to_exchange},
    {"purgeQueue", "POST", "/v1/queues/{queue}/purge",
     "Delete all messages that no consumer or exchange holds", "delete on the queue",
     .parameters = purge_parameters, .result = purged_fields, .run = purge},
    {0},
};
