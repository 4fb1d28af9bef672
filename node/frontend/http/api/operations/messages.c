/* The operations that publish, browse, purge and redrive the messages of queues. */
#include "node/frontend/http/api/operations/queues.h"
#include "node/frontend/http/api/values.h"
#include "node/service/queues/publisher.h"
#include <inttypes.h>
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
                                      .is_mandatory = !api_boolean(call, "allow_unrouted")};
    const char *reason = decode_message(call, &publication.record);
    if (reason != NULL) {
        api_fail(call, ERR_INVALID_ARGUMENT, reason);
    } else if (api_check_quota(call, QUOTA_PRODUCE)) {
        call->state =
            publisher_create(call->session, &(struct publisher_options){.vhost = api_vhost(call),
                                                                        .timeout_ms = API_TIMEOUT_MS,
                                                                        .data = call,
                                                                        .completed = on_published,
                                                                        .writable = on_writable});
        publisher_send(call->state, &publication);
    }
}

static void on_found_for_key(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    const struct queue_meta *q = view_queue(call->session, req->queue_id);
    if (q != NULL && q->settings.dedup_window_ms == QUEUE_NO_LIMIT)
        api_fail(call, ERR_UNSUPPORTED, "Idempotency-Key needs a queue with the setting dedup-window");
    else
        publish(call, "", api_string(call, "queue", NULL));
}

static void publish_to_queue(struct api_call *call)
{
    if (api_string(call, ARGUMENT_IDEMPOTENCY_KEY, NULL) != NULL)
        api_find_queue(call, ACL_WRITE, on_found_for_key);
    else
        publish(call, "", api_string(call, "queue", NULL));
}

static void publish_to_exchange(struct api_call *call)
{
    publish(call, api_string(call, "exchange", NULL), api_string(call, "routing_key", ""));
}

/* ---- scanning. A request performs steps of the scan until it has enough, and returns a cursor. ---- */

enum { SCAN_STEPS_MAX = 64, SCAN_BYTES = 1024 * 1024 };

#define SELECTION_FIELDS                                                                                     \
    STRING_IN("filter", OPTIONAL, 0, 1024,                                                                   \
              "Selects messages by their headers, in the SQL syntax of filters."),                           \
        STRING_IN("dead_from", OPTIONAL, 1, QUEUE_NAME_MAX, "Selects only the dead letters of this queue."), \
        STRING_IN("cursor", OPTIONAL, 1, 64, "The cursor of the previous response, to continue."),           \
        INTEGER_IN("limit", OPTIONAL, 1, API_PAGE_MAX, "The most messages to select. The default is 100.")
#define CURSOR_FIELD STRING("cursor", OPTIONAL, "Present if the end of the queue has not been reached.")

static const struct field message_fields[] = {
    INTEGER("partition", REQUIRED, "The queue's partition."),
    RECORD_FIELDS,
    STRING("state", REQUIRED, "ready, in_flight, delayed or moving."),
    INTEGER("deliveries", REQUIRED, "The number of deliveries so far."),
    INTEGER("failures", REQUIRED, "The number of failed deliveries."),
    {0},
};

struct scanning {
    struct scan scan;
    struct inspect_req *req;
    uint64_t queue_id;
    unsigned steps;
    uint64_t count;
    size_t bytes;
    json_t *messages; /* Only for SCAN_LIST. */
    bool is_cut;      /* True if the last step has returned more messages than fit into the response. */
    struct scan_cursor first_omitted;
};

/* The request's cursor has no end if the step has completed its partition. */
static void omit_message(struct scanning *s, const struct scanned_message *m)
{
    int64_t end = s->req->cursor.end_offset > 0 ? s->req->cursor.end_offset : s->scan.cursor.end_offset;
    if (!s->is_cut)
        s->first_omitted = (struct scan_cursor){m->ref.partition, m->ref.offset, end};
    s->is_cut = true;
}

static void on_message(struct inspect_req *req, const struct scanned_message *m)
{
    static const char *const states[] = {[MESSAGE_READY] = "ready",
                                         [MESSAGE_LEASED] = "in_flight",
                                         [MESSAGE_DELAYED] = "delayed",
                                         [MESSAGE_MOVING] = "moving"};
    struct scanning *s = ((struct api_call *)req->data)->state;
    if (s->bytes >= SCAN_BYTES) {
        omit_message(s, m);
        return;
    }
    json_t *message = value_of_record(&m->record);
    bool is_known = m->state >= MESSAGE_READY && m->state <= MESSAGE_MOVING;
    json_object_update_new(message,
                           json_pack("{sI ss sI sI}", "partition", (json_int_t)m->ref.partition, "state",
                                     is_known ? states[m->state] : "unknown", "deliveries",
                                     (json_int_t)m->ref.delivery, "failures", (json_int_t)m->failures));
    json_array_append_new(s->messages, message);
    s->bytes += value_record_bytes(&m->record);
}

static void respond_to_scan(struct api_call *call, struct scanning *s)
{
    const struct scan_cursor *c = s->is_cut ? &s->first_omitted : &s->req->cursor;
    json_t *result = s->messages != NULL ? json_pack("{so}", "messages", s->messages)
                                         : json_pack("{sI}", "count", (json_int_t)s->count);
    if (s->is_cut || !s->req->is_complete)
        json_object_set_new(
            result, "cursor",
            json_sprintf("%" PRIu32 "-%" PRId64 "-%" PRId64, c->partition, c->offset, c->end_offset));
    api_respond(call, result);
}

static void on_scanned(struct inspect_req *req, int status)
{
    struct api_call *call = req->data;
    struct scanning *s = call->state;
    if (status != 0) {
        json_decref(s->messages);
        api_fail(call, status, req->message);
        return;
    }
    s->count += req->count;
    if (req->is_complete || req->count >= s->scan.max_messages || ++s->steps == SCAN_STEPS_MAX ||
        s->bytes >= SCAN_BYTES) {
        respond_to_scan(call, s);
        return;
    }
    s->scan.max_messages -= (uint32_t)req->count;
    s->scan.cursor = req->cursor;
    s->req = api_inspect_req(call);
    queue_scan(call->session, s->req, s->queue_id, &s->scan, on_scanned);
}

static void start_scan(struct api_call *call)
{
    struct scanning *s = call->state;
    s->messages = s->scan.action == SCAN_LIST ? json_array() : NULL;
    s->req = api_inspect_req(call);
    queue_scan(call->session, s->req, s->queue_id, &s->scan, on_scanned);
}

static void on_target_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    ((struct scanning *)call->state)->scan.target_queue_id = req->queue_id;
    start_scan(call);
}

static void on_found_for_scan(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    struct scanning *s = call->state;
    if (api_definition_failed(req, status))
        return;
    s->queue_id = req->queue_id;
    if (s->scan.action == SCAN_REDRIVE)
        queue_find(call->session, api_definition_req(call), api_vhost(call), api_string(call, "to", NULL),
                   ACL_WRITE, on_target_found);
    else
        start_scan(call);
}

static bool parse_cursor(const char *text, struct scan_cursor *c)
{
    int size = 0;
    return sscanf(text, "%9" SCNu32 "-%18" SCNd64 "-%18" SCNd64 "%n", &c->partition, &c->offset,
                  &c->end_offset, &size) == 3 &&
           text[size] == '\0' && c->offset >= 0 && c->end_offset >= 0;
}

static void scan_queue(struct api_call *call, enum scan_action action, enum acl_operation right)
{
    struct scanning *s = call->state = api_allocate(call, sizeof(*s));
    s->scan = (struct scan){.action = action,
                            .selector = api_string(call, "filter", NULL),
                            .dead_queue = api_string(call, "dead_from", NULL),
                            .max_messages = (uint32_t)api_integer(call, "limit", API_PAGE_DEFAULT),
                            .each = on_message};
    if (parse_cursor(api_string(call, "cursor", "0-0-0"), &s->scan.cursor))
        api_find_queue(call, right, on_found_for_scan);
    else
        api_fail(call, ERR_INVALID_ARGUMENT, "cursor must come from an earlier response");
}

static void browse(struct api_call *call)
{
    scan_queue(call, SCAN_LIST, ACL_READ);
}

static void discard(struct api_call *call)
{
    scan_queue(call, SCAN_DISCARD, ACL_DELETE);
}

static void redrive(struct api_call *call)
{
    scan_queue(call, SCAN_REDRIVE, ACL_READ);
}

/* ---- purging ---- */

static void on_purged(struct inspect_req *req, int status)
{
    if (status != 0)
        api_fail(req->data, status, req->message);
    else
        api_respond(req->data, json_pack("{sI}", "count", (json_int_t)req->count));
}

static void on_found_for_purge(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (!api_definition_failed(req, status))
        queue_purge(call->session, api_inspect_req(call), req->queue_id, on_purged);
}

static void purge(struct api_call *call)
{
    api_find_queue(call, ACL_DELETE, on_found_for_purge);
}

static const struct field exchange_body[] = {
    PUBLISH_FIELDS,
    STRING_IN("routing_key", OPTIONAL, 0, QUEUE_NAME_MAX, "The routing key."),
    BOOLEAN("allow_unrouted", OPTIONAL,
            "If true, a message that no queue receives is dropped without an error."),
    {0},
};
static const struct field redrive_body[] = {
    STRING_IN("to", REQUIRED, 1, QUEUE_NAME_MAX, "The queue that receives the messages."),
    SELECTION_FIELDS,
    {0}};
static const struct field browsed_fields[] = {
    OBJECT("messages", REQUIRED | LIST, message_fields, "The messages, oldest first in each partition."),
    CURSOR_FIELD,
    {0}};
static const struct field count_fields[] = {
    INTEGER("count", REQUIRED, "The number of messages that were affected."), CURSOR_FIELD, {0}};

const struct api_operation message_operations[] = {
    {"publishToQueue", "POST", "/v1/queues/{queue}/messages",
     "Publish to a queue, and wait until a quorum has it", "write on the queue",
     .parameters = queue_parameters, .body = (const struct field[]){PUBLISH_FIELDS, {0}},
     .result = published_fields, .status = 201, .takes_idempotency_key = true, .run = publish_to_queue},
    {"publishToExchange", "POST", "/v1/exchanges/{exchange}/messages", "Publish to an exchange",
     "write on the exchange", .parameters = exchange_parameters, .body = exchange_body,
     .result = published_fields, .status = 201, .takes_idempotency_key = true, .run = publish_to_exchange},
    {"browseQueue", "GET", "/v1/queues/{queue}/messages", "Show messages without consuming them",
     "read on the queue",
     .parameters = (const struct field[]){QUEUE_PARAMETER, VHOST_PARAMETER, SELECTION_FIELDS, {0}},
     .result = browsed_fields, .run = browse},
    {"redriveMessages", "POST", "/v1/queues/{queue}/redrive", "Move dead letters back to a queue",
     "read on the queue, and write on the other one", .parameters = queue_parameters, .body = redrive_body,
     .result = count_fields, .run = redrive},
    {"discardMessages", "POST", "/v1/queues/{queue}/discard", "Delete selected messages",
     "delete on the queue", .parameters = queue_parameters,
     .body = (const struct field[]){SELECTION_FIELDS, {0}}, .result = count_fields, .run = discard},
    {"purgeQueue", "POST", "/v1/queues/{queue}/purge", "Delete all messages that no consumer holds",
     "delete on the queue", .parameters = queue_parameters, .result = count_fields, .run = purge},
    {0},
};
