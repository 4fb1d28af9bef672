/* The routes that publish and get messages. A message takes the form of AMQP's content header on its way, so
 * it becomes the same record as one that an AMQP client publishes. */
#include "node/api/values.h"
#include "node/frontend/management/resources.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/publish/publisher.h"
#include "proto/amqp/json.h"
#include "proto/amqp/message.h"
#include "proto/security/base64.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    GET_LEASE_MS = 60 * 1000,
    GET_BYTES = 4 * 1024 * 1024, /* A response ends with the message that exceeds this size. */
    GET_HEADER_BYTES = 128 * 1024,
};

static const char *const property_names[AMQP_PROPERTIES] = {
    "content_type",   "content_encoding", "headers",    "delivery_mode", "priority",
    "correlation_id", "reply_to",         "expiration", "message_id",    "timestamp",
    "type",           "user_id",          "app_id",     "cluster_id"};

/* ---- publishing ---- */

struct encoded_message {
    struct amqp_content content;
    unsigned char numbers[AMQP_PROPERTIES][8];
    struct bytes headers;
    struct amqp_import import;
};

/* Returns false if the value does not fit the property. */
static bool encode_property(struct encoded_message *m, enum amqp_property property, const json_t *value)
{
    struct amqp_text *out = &m->content.properties[property];
    enum amqp_type type = amqp_property_type(property);
    if (type == AMQP_TABLE) {
        bool is_valid = amqp_table_from_json(&m->headers, value);
        *out = (struct amqp_text){m->headers.size > 0 ? (const char *)m->headers.data : "", m->headers.size};
        return is_valid;
    }
    if (type == AMQP_STRING) {
        *out = (struct amqp_text){json_string_value(value), json_string_length(value)};
        return out->data != NULL && out->size <= AMQP_SHORT_STRING_MAX;
    }
    char number[AMQP_NUMBER_TEXT_SIZE];
    bool is_valid = true;
    const char *text = amqp_binding_argument_text(value, number, &is_valid);
    struct amqp_value encoded;
    if (text == NULL || !amqp_value_from_text((int)type, amqp_text_of(text), m->numbers[property], &encoded))
        return false;
    *out = encoded.bytes;
    return true;
}

/* Converts the request into `m->import`. Returns 0 or ERR_INVALID_ARGUMENT. */
static int encode_message(struct api_call *call, struct encoded_message *m, struct error *error)
{
    const json_t *properties = json_object_get(json_object_get(call->arguments, ARGUMENT_BODY), "properties");
    const char *encoding = api_string(call, "payload_encoding", "");
    struct amqp_text body = amqp_text_of(api_string(call, "payload", ""));
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++) {
        const json_t *value = json_object_get(properties, property_names[p]);
        if (value != NULL && !json_is_null(value) && !encode_property(m, p, value))
            return error_set(error, ERR_INVALID_ARGUMENT, "the property %s has the wrong type or size",
                             property_names[p]);
    }

    ssize_t size = strcmp(encoding, "string") == 0 ? (ssize_t)body.size : -1;
    if (strcmp(encoding, "base64") == 0) {
        char *decoded = api_allocate(call, body.size);
        size = base64_decode(body.data, body.size, decoded, body.size);
        body.data = decoded;
    }
    if (size < 0)
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "payload_encoding must be string, or base64 with a payload in base64");

    m->content.body_size = body.size = (size_t)size;
    return amqp_import_message(&m->import, &m->content, body, error);
}

static void on_published(void *data, const struct publish_result *result)
{
    struct api_call *call = data;
    struct error error; /* A copy, because the result ends with the publisher. */
    int status = result->status;
    if (status != 0)
        error_set(&error, status == ERR_SHUTTING_DOWN ? ERR_OUTCOME_UNKNOWN : status, "%s", result->message);

    publisher_destroy(call->state); /* It must end before the session. */
    if (status == 0 || status == ERR_NO_ROUTE)
        api_respond(call, json_pack("{sb}", "routed", status == 0));
    else
        api_fail(call, error.code, error.message);
}

static void on_writable(void *data)
{
    (void)data;
}

static void send_message(struct api_call *call, const struct amqp_import *import)
{
    call->state = publisher_create(call->session, &(struct publisher_options){.vhost = api_vhost(call),
                                                                              .timeout_ms = call->timeout_ms,
                                                                              .data = call,
                                                                              .completed = on_published,
                                                                              .writable = on_writable});
    publisher_send(call->state, &(struct publication){.exchange = management_exchange(call),
                                                      .routing_key = api_string(call, "routing_key", ""),
                                                      .hidden_keys = import->hidden_keys,
                                                      .hidden_key_count = import->hidden_key_count,
                                                      .record = import->record,
                                                      .has_user_property = true,
                                                      .is_mandatory = true});
}

static void publish(struct api_call *call)
{
    struct encoded_message m = {0};
    struct error error;
    amqp_import_init(&m.import);
    if (encode_message(call, &m, &error) != 0)
        api_fail(call, error.code, error_describe(&error));
    else if (api_check_quota(call, QUOTA_PRODUCE))
        send_message(call, &m.import);
    amqp_import_close(&m.import);
    bytes_close(&m.headers);
}

/* ---- describing a message ---- */

/* Adds the size of the properties to `*size_bytes`. */
static json_t *describe_properties(const struct queue_meta *q, const struct delivery *d, size_t *size_bytes)
{
    const struct amqp_export_options options = {
        .frame_max = GET_HEADER_BYTES,
        .counts = amqp_counts_of(q != NULL ? &q->settings : NULL, d->ref.delivery, d->failures)};
    struct bytes frame = {0}, scratch = {0};
    struct amqp_content content = {0};
    json_t *properties = json_object();
    amqp_export_header(&frame, &d->record, &options, &scratch);
    (void)amqp_content_decode(
        (struct amqp_text){(const char *)frame.data + AMQP_FRAME_HEAD_SIZE, frame.size - AMQP_FRAME_OVERHEAD},
        &content);
    for (enum amqp_property p = 0; p < AMQP_PROPERTIES; p++)
        if (content.properties[p].data != NULL)
            json_object_set_new(
                properties, property_names[p],
                amqp_value_to_json((struct amqp_value){amqp_property_type(p), content.properties[p]}));
    *size_bytes += frame.size;
    bytes_close(&frame);
    bytes_close(&scratch);
    return properties;
}

static json_t *describe_message(const struct api_call *call, const struct queue_meta *q,
                                const struct delivery *d, size_t *size_bytes)
{
    struct amqp_text exchange, routing_key, body = {(const char *)d->record.value, d->record.value_size};
    int64_t limit = api_integer(call, "truncate", INT64_MAX);
    if ((uint64_t)limit < body.size)
        body.size = (size_t)limit;
    *size_bytes += body.size;
    amqp_export_route(&d->record, api_string(call, "queue", ""), &exchange, &routing_key);
    json_t *text = strcmp(api_string(call, "encoding", ""), "auto") == 0
                       ? json_stringn(body.size > 0 ? body.data : "", body.size)
                       : NULL;
    return json_pack(
        "{sI sb so so so so ss}", "payload_bytes", (json_int_t)d->record.value_size, "redelivered",
        d->ref.delivery > 1, "exchange", amqp_value_to_json((struct amqp_value){AMQP_STRING, exchange}),
        "routing_key", amqp_value_to_json((struct amqp_value){AMQP_STRING, routing_key}), "properties",
        describe_properties(q, d, size_bytes), "payload", text != NULL ? text : amqp_bytes_to_base64(body),
        "payload_encoding", text != NULL ? "string" : "base64");
}

/* ---- getting. All messages stay leased until the last has arrived, so that none appears twice. ---- */

struct getting {
    struct lease_receive req;
    enum message_outcome outcome;
    json_t *messages;
    struct message_ref *refs;
    size_t wanted, size_bytes;
    size_t received; /* By the current request. */
    size_t pending;  /* Settlements. */
};

/* The messages may have been removed whatever the status, so the client must get them. */
static void on_settled(void *data, int status)
{
    struct api_call *call = data;
    struct getting *g = call->state;
    (void)status;
    if (--g->pending == 0)
        api_respond(call, json_incref(g->messages));
}

static void settle_all(struct api_call *call)
{
    struct getting *g = call->state;
    enum message_outcome outcome = api_is_canceled(call) ? OUTCOME_RELEASE : g->outcome;
    api_on_cancel(call, NULL);
    g->pending = 1;
    for (size_t i = 0; i < json_array_size(g->messages); i++) {
        const struct lease_settlement settlement = {.ref = {g->req.queue_id, g->refs[i]},
                                                    .outcome = outcome,
                                                    .completes_delivery = true,
                                                    .delay_ms =
                                                        outcome == OUTCOME_RELEASE ? 0 : LEASE_FROM_SETTINGS};
        g->pending += lease_settle(call->session, &settlement, on_settled, call) == 0;
    }
    on_settled(call, 0);
}

static bool on_deliver(void *data, const struct delivery *d)
{
    struct api_call *call = data;
    struct getting *g = call->state;
    if (g->size_bytes >= GET_BYTES)
        return false;
    json_t *message = describe_message(call, view_queue(call->session, g->req.queue_id), d, &g->size_bytes);
    uint64_t later = g->req.remaining + g->req.count - ++g->received;
    json_object_set_new(message, "message_count", json_integer((json_int_t)later));
    g->refs[json_array_size(g->messages)] = d->ref;
    json_array_append_new(g->messages, message);
    return true;
}

static void on_canceled(struct api_call *call)
{
    lease_receive_stop(&((struct getting *)call->state)->req);
    settle_all(call);
}

static void on_received(void *data, int status);

static void receive(struct api_call *call, uint64_t queue_id)
{
    struct getting *g = call->state;
    g->received = 0;
    g->req = (struct lease_receive){.queue_id = queue_id,
                                    .max_messages = (uint32_t)(g->wanted - json_array_size(g->messages)),
                                    .max_bytes = GET_BYTES - g->size_bytes,
                                    .lease_ms = GET_LEASE_MS,
                                    .takes_key_runs = true,
                                    .data = call,
                                    .deliver = on_deliver,
                                    .done = on_received};
    int rv = lease_receive(call->session, &g->req);
    if (rv != 0)
        on_received(call, rv);
    else
        api_on_cancel(call, on_canceled);
}

static void on_received(void *data, int status)
{
    struct api_call *call = data;
    struct getting *g = call->state;
    size_t count = json_array_size(g->messages);
    if (status != 0 && count == 0)
        api_fail(call, status, g->req.message);
    else if (status == 0 && g->received > 0 && count < g->wanted && g->size_bytes < GET_BYTES)
        receive(call, g->req.queue_id);
    else
        settle_all(call);
}

static void on_queue_found(struct definition_req *req, int status)
{
    if (!api_definition_failed(req, status) && api_check_quota(req->data, QUOTA_FETCH))
        receive(req->data, req->queue_id);
}

static void find_queue(void *data)
{
    struct api_call *call = data;
    read_memory_resize(&call->memory, GET_BYTES);
    if (call->service->is_stopped)
        api_fail(call, ERR_SHUTTING_DOWN, NULL);
    else
        api_find_queue(call, ACL_READ, on_queue_found);
}

/* Returns 0 for an unknown mode. Reading with ack_requeue_true must not use up a message's attempts. */
static enum message_outcome outcome_of(const char *mode)
{
    static const char *const modes[] = {[OUTCOME_DONE] = "ack_requeue_false",
                                        [OUTCOME_RETRY] = "reject_requeue_true",
                                        [OUTCOME_RELEASE] = "ack_requeue_true",
                                        [OUTCOME_DEAD] = "reject_requeue_false"};
    enum message_outcome outcome = OUTCOME_DEAD;
    while (outcome > 0 && strcmp(modes[outcome], mode) != 0)
        outcome--;
    return outcome;
}

static void get_messages(struct api_call *call)
{
    struct getting *g = call->state = api_allocate(call, sizeof(*g));
    const char *encoding = api_string(call, "encoding", "");
    int64_t count = api_integer(call, "count", 1);
    g->outcome = outcome_of(api_string(call, "ackmode", ""));
    g->wanted = count < LEASE_RECEIVE_MAX ? (size_t)count : LEASE_RECEIVE_MAX;
    g->refs = api_allocate(call, g->wanted * sizeof(*g->refs));
    g->messages = api_keep(call, json_array());
    if (g->outcome == 0)
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "ackmode must be ack_requeue_true, ack_requeue_false, reject_requeue_true or "
                 "reject_requeue_false");
    else if (strcmp(encoding, "auto") != 0 && strcmp(encoding, "base64") != 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "encoding must be auto or base64");
    else if (read_memory_acquire(&call->memory, call->session, find_queue, call))
        find_queue(call);
}

static const struct field publish_body[] = {STRING_IN("routing_key", REQUIRED, 0, QUEUE_NAME_MAX, ""),
                                            STRING("payload", REQUIRED, ""),
                                            STRING("payload_encoding", REQUIRED, ""),
                                            {0}};
static const struct field get_body[] = {INTEGER_IN("count", REQUIRED, 1, INT64_MAX, ""),
                                        STRING("ackmode", REQUIRED, ""),
                                        STRING("encoding", REQUIRED, ""),
                                        INTEGER_IN("truncate", OPTIONAL, 0, INT64_MAX, ""),
                                        {0}};

/* `messages` makes these requests count as traffic instead of administration. No result has that member. */
const struct api_operation management_message_routes[] = {
    ROUTE("POST", "/exchanges/{vhost}/{exchange}/publish",
          .parameters = FIELDS(PATH_NAME("vhost"), PATH_NAME("exchange")), .body = publish_body,
          .status = 200, .messages = "", .run = publish),
    ROUTE("POST", "/exchanges/{vhost}//publish", .parameters = FIELDS(PATH_NAME("vhost")),
          .body = publish_body, .status = 200, .messages = "", .run = publish),
    ROUTE("POST", "/queues/{vhost}/{queue}/get", .parameters = FIELDS(PATH_NAME("vhost"), PATH_NAME("queue")),
          .body = get_body, .status = 200, .messages = "", .run = get_messages),
    {0},
};
