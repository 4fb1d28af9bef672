/* The operations that publish and purge the messages of queues. */
#include "node/api/operations.h"
#include "node/api/operations/queues.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "node/service/queues/publish/publisher.h"
#include <stdio.h>
#include <string.h>

/* ---- publishing ---- */

#define PUBLISH_FIELDS                                                                                       \
    NEW_RECORD_FIELDS,                                                                                       \
        INTEGER_IN("delay_ms", OPTIONAL, 0, INT64_C(1) << 42, "The time until the message is delivered."),   \
        INTEGER_IN("priority", OPTIONAL, 0, UINT8_MAX,                                                       \
                   "Higher ones are delivered first, up to the queue's setting priorities.")
#define DUPLICATE_FIELD(flags)                                                                               \
    BOOLEAN("duplicate", flags, "True if a queue had a message with this id already, and dropped this one.")

static const struct field published_fields[] = {DUPLICATE_FIELD(REQUIRED), NAMED("Published")};

static const struct field batch_message_fields[] = {
    PUBLISH_FIELDS,
    STRING_IN("idempotency_key", OPTIONAL, 1, IDEMPOTENCY_KEY_MAX, "Works like the header Idempotency-Key."),
    NAMED("BatchMessage"),
};
static const struct field batch_body[] = {OBJECT("messages", REQUIRED | LIST, batch_message_fields,
                                                 "The messages, which are stored in this order."),
                                          {0}};
static const struct field batch_result_fields[] = {
    DUPLICATE_FIELD(OPTIONAL),
    OBJECT("problem", OPTIONAL, problem_fields, "The reason why this message has failed."),
    NAMED("BatchMessageResult"),
};
static const struct field batch_results_fields[] = {
    OBJECT("results", REQUIRED | LIST, batch_result_fields, "The result of each message, in order."), {0}};

/* The state of a call that publishes any number of messages. Each succeeds or fails alone. */
struct publishing {
    struct publisher *publisher;
    json_t *results; /* An object of batch_result_fields for each message. It is empty until the outcome. */
    size_t next;     /* No earlier result is empty. */
    void (*respond)(struct api_call *call, json_t *results);
};

static void set_problem(json_t *result, int error, const char *detail)
{
    json_object_set_new(result, "problem", problem_create(problem_status(error), error, detail));
}

static void respond_if_done(struct api_call *call)
{
    struct publishing *p = call->state;
    if (publisher_pending(p->publisher) > 0)
        return;
    publisher_destroy(p->publisher); /* It must end before the session. */
    p->respond(call, p->results);
}

static void on_published(void *data, const struct publish_result *outcome)
{
    struct api_call *call = data;
    struct publishing *p = call->state;
    while (json_object_size(json_array_get(p->results, p->next)) > 0)
        p->next++;
    json_t *result = json_array_get(p->results, p->next);
    if (outcome->status == 0)
        json_object_set_new(result, "duplicate", json_boolean(outcome->is_duplicate));
    else if (outcome->status == ERR_NO_ROUTE && api_string(call, "queue", NULL) != NULL)
        set_problem(result, ERR_UNKNOWN_QUEUE, NULL);
    else if (outcome->status == ERR_SHUTTING_DOWN)
        set_problem(result, ERR_OUTCOME_UNKNOWN, outcome->message);
    else
        set_problem(result, outcome->status, outcome->message);
    respond_if_done(call);
}

static void on_writable(void *data)
{
    (void)data;
}

/* Takes over `value`. Returns false if the message already has another value for the header. */
static bool imply_header(json_t *message, const char *name, json_t *value)
{
    if (json_object_get(message, "headers") == NULL)
        json_object_set_new(message, "headers", json_object());
    json_t *headers = json_object_get(message, "headers"), *given = json_object_get(headers, name);
    bool agrees = given == NULL || json_equal(given, value);
    json_object_set_new(headers, name, value);
    return agrees;
}

/* Fills in what an object of PUBLISH_FIELDS determines. Returns NULL, or the reason why it is invalid. */
static const char *decode_message(struct api_call *call, json_t *message, json_t *idempotency_key,
                                  struct publication *publication)
{
    const json_t *delay = json_object_get(message, "delay_ms"),
                 *priority = json_object_get(message, "priority");
    publication->delay_ms = json_integer_value(delay);
    publication->has_delay = delay != NULL;
    publication->needs_priorities =
        json_integer_value(priority) > 0 && api_string(call, "queue", NULL) != NULL;
    publication->has_idempotency_key = idempotency_key != NULL;
    publication->key_scope = key_scope_of(idempotency_key != NULL ? json_string_value(idempotency_key) : "");
    if (idempotency_key != NULL && !imply_header(message, HEADER_MESSAGE_ID, json_incref(idempotency_key)))
        return "the idempotency key is the message's id, so it must equal the header " HEADER_MESSAGE_ID;
    if (priority != NULL &&
        !imply_header(message, HEADER_PRIORITY, json_sprintf("%d", (int)json_integer_value(priority))))
        return "priority must equal the header " HEADER_PRIORITY "; omit one of them";

    const char *reason = value_to_record(call, message, &publication->record);
    if (reason == NULL && idempotency_key != NULL && message_dedup_id(&publication->record) == NULL)
        return "an empty header " HEADER_DEDUP_ID " would disable the idempotency key; omit it";
    return reason;
}

/* Publishes objects of PUBLISH_FIELDS, whose member `key_name` is the idempotency key. */
static void publish(struct api_call *call, json_t *messages, const char *key_name,
                    void (*respond)(struct api_call *call, json_t *results))
{
    if (!api_check_quota(call, QUOTA_PRODUCE))
        return;
    const struct publisher_options options = {api_vhost(call), call->timeout_ms, .data = call,
                                              .completed = on_published, .writable = on_writable};
    struct publishing *p = call->state = api_allocate(call, sizeof(*p));
    *p = (struct publishing){publisher_create(call->session, &options), api_keep(call, json_array()),
                             .respond = respond};
    struct publication publication = {.exchange = api_string(call, "exchange", ""),
                                      .routing_key =
                                          api_string(call, "queue", api_string(call, "routing_key", "")),
                                      .is_mandatory = !api_boolean(call, "allow_unroutable")};

    for (size_t i = 0; i < json_array_size(messages); i++) {
        json_t *message = json_array_get(messages, i), *result = json_object();
        json_array_append_new(p->results, result);
        const char *reason = decode_message(call, message, json_object_get(message, key_name), &publication);
        if (reason != NULL)
            set_problem(result, ERR_INVALID_ARGUMENT, reason);
        else
            publisher_send(p->publisher, &publication);
    }
    respond_if_done(call);
}

static void respond_for_one(struct api_call *call, json_t *results)
{
    json_t *result = json_array_get(results, 0), *problem = json_object_get(result, "problem");
    if (problem != NULL)
        api_fail(call, problem_error(problem), json_string_value(json_object_get(problem, "detail")));
    else
        api_respond(call, json_incref(result));
}

static void publish_one(struct api_call *call)
{
    publish(call, api_keep(call, json_pack("[O]", call->arguments)), ARGUMENT_IDEMPOTENCY_KEY,
            respond_for_one);
}

/* A missing queue or right fails the whole call, as it does for any other operation. */
static void respond_for_batch(struct api_call *call, json_t *results)
{
    bool lacks_queue = json_array_size(results) > 0;
    for (size_t i = 0; i < json_array_size(results) && lacks_queue; i++) {
        const json_t *problem = json_object_get(json_array_get(results, i), "problem");
        const json_int_t status = json_integer_value(json_object_get(problem, "status"));
        lacks_queue = status == 403 || status == 404;
    }
    if (lacks_queue)
        respond_for_one(call, results);
    else
        api_respond(call, json_pack("{sO}", "results", results));
}

static void publish_batch(struct api_call *call)
{
    publish(call, json_object_get(call->arguments, "messages"), "idempotency_key", respond_for_batch);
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
     .result = published_fields, .status = 201, .takes_idempotency_key = true, .run = publish_one},
    {"publishBatchToQueue", "POST", "/v1/queues/{queue}/messages/batch",
     "Publish up to 1,000 messages to a queue, each with its own result", "write on the queue",
     .parameters = queue_parameters, .body = batch_body, .result = batch_results_fields,
     .run = publish_batch},
    {"publishToExchange", "POST", "/v1/exchanges/{exchange}/messages", "Publish to an exchange",
     "write on the exchange", .parameters = exchange_parameters, .body = exchange_body,
     .result = published_fields, .status = 201, .takes_idempotency_key = true, .run = publish_one},
    {"purgeQueue", "POST", "/v1/queues/{queue}/purge",
     "Delete all messages that no consumer or exchange holds", "delete on the queue",
     .parameters = purge_parameters, .result = purged_fields, .run = purge},
    {0},
};
