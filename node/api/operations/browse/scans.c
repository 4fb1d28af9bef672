/* The operations that browse, summarize, count and discard the messages of a queue. A request performs
 * steps of a scan until it has enough, and returns a cursor. */
#include "node/api/gather.h"
#include "node/api/operations/browse/by_time.h"
#include "node/api/operations/browse/consumers.h"
#include "node/api/operations/browse/dead_letters.h"
#include "node/api/operations/browse/message_search.h"
#include "node/api/operations/browse/tail.h"
#include "node/api/operations/selection.h"
#include "node/api/values.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum {
    STEPS_MAX = 64,
    RESPONSE_BYTES = 1024 * 1024,
    SUMMARY_MESSAGES = 20000,
    SUMMARY_GROUPS = 500,
};

struct scanning {
    struct api_call *call;
    void (*start)(struct scanning *s);
    void (*after_step)(struct scanning *s);
    struct scan scan; /* Its cursor is that of the current step. */
    struct inspect_req req;
    struct message_search message_search;
    uint64_t queue_id;
    unsigned steps;

    uint64_t count, limit;
    json_t *messages, *summary; /* At most one is set. The call keeps it. */
    size_t bytes;
    struct scan_cursor rest; /* The messages that remain. */
    bool is_complete;
    bool is_cut; /* True if the last step has returned more messages than fit into the response. */
};

/* ---- steps ---- */

static void on_step(struct inspect_req *req, int status)
{
    struct scanning *s = req->data;
    if (status != 0) {
        api_fail_from(s->call, status, req->error);
        return;
    }
    message_search_warn(&s->message_search, req->warning);
    if (s->scan.cursor.end_offset == 0)
        s->scan.horizon = req->end_offset;
    s->after_step(s);
}

static void step(struct scanning *s, struct scan_cursor cursor, uint64_t max_messages,
                 void (*after)(struct scanning *s))
{
    s->scan.cursor = cursor;
    if (cursor.end_offset == 0)
        s->scan.horizon = 0;
    s->scan.max_messages = (uint32_t)MIN(max_messages, API_PAGE_MAX);
    s->after_step = after;
    s->steps++;
    message_search_scan(&s->message_search, s->call, &s->req, s->queue_id, &s->scan, on_step);
}

static bool is_finished(const struct scanning *s)
{
    return s->is_complete || s->is_cut || s->count >= s->limit || s->steps >= STEPS_MAX ||
           s->bytes >= RESPONSE_BYTES || message_search_is_used_up(&s->message_search) ||
           api_is_canceled(s->call);
}

static void respond(struct scanning *s)
{
    json_t *result = s->messages != NULL  ? json_pack("{sO}", "messages", s->messages)
                     : s->summary != NULL ? json_pack("{so}", "groups", dead_letters_list(s->summary))
                                          : json_pack("{sI}", "count", (json_int_t)s->count);
    if (!s->is_complete)
        json_object_set_new(result, "cursor",
                            json_sprintf("%" PRIu32 "-%" PRId64 "-%" PRId64 "-%" PRId64, s->rest.partition,
                                         s->rest.offset, s->rest.end_offset, s->scan.horizon));
    if (s->message_search.warning != NULL)
        json_object_set_new(result, "warning", json_string(s->message_search.warning));
    consumers_respond_messages(s->call, s->queue_id, result);
}

json_t *scan_describe_message(const struct scanned_message *m)
{
    static const char *const states[] = {[0] = "settled",
                                         [MESSAGE_READY] = "ready",
                                         [MESSAGE_LEASED] = "in_flight",
                                         [MESSAGE_DELAYED] = "delayed",
                                         [MESSAGE_MOVING] = "moving"};
    json_t *message = value_of_record(&m->record);
    bool is_known = (unsigned)m->state <= MESSAGE_MOVING;
    json_object_update_new(message, json_pack("{sI ss}", "partition", (json_int_t)m->ref.partition, "state",
                                              is_known ? states[m->state] : "unknown"));
    if (m->state != 0) {
        row_set_integer(message, "deliveries", m->ref.delivery);
        row_set_integer(message, "failures", m->failures);
    }
    value_set_history(message, &m->record);
    if (m->state == MESSAGE_DELAYED)
        row_set_integer(message, "due_ms", m->due_ms);
    return message;
}

/* ---- one partition after the other ---- */

static void on_message(struct inspect_req *req, const struct scanned_message *m)
{
    struct scanning *s = req->data;
    if (s->is_cut)
        return;
    if (s->bytes >= RESPONSE_BYTES || json_array_size(s->messages) >= s->limit ||
        json_object_size(s->summary) >= SUMMARY_GROUPS) {
        s->is_cut = true;
        /* The request's cursor has no end if the step has completed its partition. */
        s->rest = (struct scan_cursor){m->ref.partition, m->ref.offset,
                                       MAX(req->cursor.end_offset, s->rest.end_offset)};
    } else if (s->messages != NULL) {
        json_array_append_new(s->messages, consumers_describe_message(s->call, m));
        s->bytes += value_record_bytes(&m->record);
    } else if (m->state != MESSAGE_MOVING) { /* A moving letter has been redriven already. */
        dead_letters_add(s->summary, &m->record);
    }
}

static void scan_forward(struct scanning *s);

static void after_forward(struct scanning *s)
{
    s->count += s->req.count;
    if (!s->is_cut) {
        s->rest = s->req.cursor;
        s->is_complete = s->req.is_complete;
    }
    scan_forward(s);
}

static void scan_forward(struct scanning *s)
{
    bool searches = api_string(s->call, "search", NULL) != NULL;
    if (is_finished(s))
        respond(s);
    else
        step(s, s->rest, searches ? API_PAGE_MAX : s->limit - s->count, after_forward);
}

/* ---- the messages that the client has listed, with one step for each ---- */

static void scan_listed(struct scanning *s)
{
    const json_t *message = json_array_get(json_object_get(s->call->arguments, "messages"), s->steps);
    int64_t offset = row_integer(message, "offset");
    s->count += s->req.count;
    s->is_complete = message == NULL;
    if (s->is_complete)
        respond(s);
    else
        step(s, (struct scan_cursor){row_partition(message), offset, offset + 1}, 1, scan_listed);
}

/* ---- the operations ---- */

static void scan_by_time(struct scanning *s)
{
    browse_by_time(s->call, s->queue_id, &s->scan, strcmp(api_string(s->call, "order", ""), "newest") == 0);
}

static void on_target_found(struct definition_req *req, int status)
{
    struct scanning *s = ((struct api_call *)req->data)->state;
    if (api_definition_failed(req, status))
        return;
    s->scan.target_queue_id = req->queue_id;
    s->start(s);
}

static void on_queue_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    struct scanning *s = call->state;
    if (api_definition_failed(req, status))
        return;
    s->queue_id = req->queue_id;
    if (api_string(call, "to", NULL) != NULL)
        queue_find(call->session, api_definition_req(call), api_vhost(call), api_string(call, "to", NULL),
                   ACL_WRITE, on_target_found);
    else
        s->start(s);
}

static bool parse_cursor(const char *text, struct scan_cursor *c, int64_t *horizon)
{
    int size = 0;
    return sscanf(text, "%9" SCNu32 "-%18" SCNd64 "-%18" SCNd64 "-%18" SCNd64 "%n", &c->partition, &c->offset,
                  &c->end_offset, horizon, &size) == 4 &&
           text[size] == '\0' && c->offset >= 0 && c->end_offset >= 0;
}

static struct scanning *create_scan(struct api_call *call, enum scan_action action)
{
    struct scanning *s = call->state = api_allocate(call, sizeof(*s));
    s->call = call;
    s->start = json_object_get(call->arguments, "messages") != NULL ? scan_listed : scan_forward;
    s->scan = (struct scan){
        .action = action, .each = on_message, .dead_queue = api_string(call, "dead_from", NULL)};
    s->req = (struct inspect_req){.data = s, .timeout_ms = call->timeout_ms};
    s->limit = (uint64_t)api_integer(call, "limit", API_PAGE_DEFAULT);
    return s;
}

static void start_scan(struct scanning *s, enum acl_operation right)
{
    struct api_call *call = s->call;
    size_t listed = json_array_size(json_object_get(call->arguments, "messages"));
    const char *selector = selection_selector(call);
    if (selector == NULL) /* The call has ended, which has freed `s`. */
        return;
    s->scan.selector = selector;
    if (s->start != scan_by_time &&
        !parse_cursor(api_string(call, "cursor", "0-0-0-0"), &s->rest, &s->scan.horizon))
        api_fail(call, ERR_INVALID_ARGUMENT, "cursor must come from an earlier response");
    else if (listed > 0 && (api_string(call, "cursor", NULL) != NULL ||
                            api_integer(call, "limit", API_PAGE_MAX) < (int64_t)listed))
        api_fail(call, ERR_INVALID_ARGUMENT, "messages excludes a cursor and a smaller limit");
    else
        api_find_queue(call, right, on_queue_found);
}

static void browse(struct api_call *call)
{
    json_t *partition = json_object_get(call->arguments, "partition"),
           *offset = json_object_get(call->arguments, "offset");
    if ((partition == NULL) != (offset == NULL)) {
        api_fail(call, ERR_INVALID_ARGUMENT, "partition and offset select a message only together");
        return;
    }
    if (offset != NULL)
        json_object_set_new(call->arguments, "messages",
                            json_pack("[{sO sO}]", "partition", partition, "offset", offset));
    struct scanning *s = create_scan(call, SCAN_LIST);
    const char *order = api_string(call, "order", "oldest");
    s->messages = api_keep(call, json_array());
    if (strcmp(order, "newest") == 0 || strcmp(order, "oldest") == 0) {
        s->start = offset != NULL ? scan_listed : scan_by_time;
    } else if (strcmp(order, "partition") != 0) {
        api_fail(call, ERR_INVALID_ARGUMENT, "order must be newest, oldest or partition");
        return;
    }
    start_scan(s, ACL_READ);
}

static void summarize(struct api_call *call)
{
    struct scanning *s = create_scan(call, SCAN_LIST);
    s->summary = api_keep(call, json_object());
    s->limit = SUMMARY_MESSAGES;
    start_scan(s, ACL_READ);
}

static void discard(struct api_call *call)
{
    start_scan(create_scan(call, SCAN_DISCARD), ACL_DELETE);
}

static void count(struct api_call *call)
{
    struct scanning *s = create_scan(call, SCAN_COUNT);
    s->limit = UINT64_MAX;
    start_scan(s, ACL_READ);
}

#define CURSOR_PARAMETER                                                                                     \
    STRING_IN("cursor", OPTIONAL, 1, 64, "The cursor of the previous response, to continue.")
#define CURSOR_FIELD STRING("cursor", OPTIONAL, "Present if the end of the queue has not been reached.")
#define LIMIT_PARAMETER                                                                                      \
    INTEGER_IN("limit", OPTIONAL, 1, API_PAGE_MAX, "The most messages to select. The default is 100.")

static const struct field message_fields[] = {
    INTEGER("partition", REQUIRED, "The queue's partition."),
    RECORD_FIELDS,
    HISTORY_FIELD,
    STRING("state", REQUIRED, "ready, in_flight, delayed or moving, and in a stream also settled."),
    INTEGER("due_ms", OPTIONAL, "The time at which a delayed message becomes ready."),
    OBJECT("holder", OPTIONAL, message_holder_fields, "The holder of a message that is in flight or moving."),
    INTEGER("deliveries", OPTIONAL, "The number of deliveries so far, unless it is settled."),
    INTEGER("failures", OPTIONAL, "The number of failed deliveries, unless it is settled."),
    NAMED("QueueMessage"),
};
static const struct field browse_parameters[] = {
    QUEUE_PARAMETER,
    VHOST_PARAMETER,
    SELECTION_FIELDS,
    TEXT_SEARCH_FIELD,
    STRING("cursor", OPTIONAL, "The cursor of the previous response. Repeat the other fields."),
    LIMIT_PARAMETER,
    INTEGER_IN("partition", OPTIONAL, 0, INT32_MAX, "With offset, selects one message."),
    INTEGER_IN("offset", OPTIONAL, 0, INT64_MAX - 1, "That message's position in the partition."),
    STRING("order", OPTIONAL,
           "oldest (the default) or newest, by time over all partitions, with a cursor of about 15 bytes "
           "per partition. partition lists one after the other, with a short cursor."),
    {0},
};
static const struct field browsed_fields[] = {
    OBJECT("messages", REQUIRED | LIST, message_fields, "There may be few or none although more follow."),
    SEARCH_WARNING_FIELD,
    CURSOR_FIELD,
    {0}};
static const struct field summary_fields[] = {
    OBJECT("groups", REQUIRED | LIST, dead_letter_group_fields,
           "The largest first. Add up the groups of all responses that have the same filter."),
    CURSOR_FIELD,
    {0}};
static const struct field count_body[] = {
    STRING_IN("to", OPTIONAL, 1, QUEUE_NAME_MAX, "Also checks that a redrive to this queue is possible."),
    SELECTION_FIELDS,
    CURSOR_PARAMETER,
    LISTED_FIELD,
    {0}};
static const struct field count_fields[] = {
    INTEGER("count", REQUIRED, "The number of messages that this request has selected."),
    SEARCH_WARNING_FIELD, CURSOR_FIELD, NAMED("MessageCount")};

const struct api_operation scan_operations[] = {
    {"browseQueue", "GET", "/v1/queues/{queue}/messages", "Show messages without consuming them",
     "read on the queue", .parameters = browse_parameters, .result = browsed_fields, .messages = "messages",
     .run = browse},
    {"followQueue", "GET", "/v1/queues/{queue}/events",
     "Show new messages as server-sent events, without consuming them", "read on the queue",
     .parameters = tail_parameters, .result = message_fields, .is_stream = true, .messages = "events",
     .run = tail_run},
    {"summarizeDeadLetters", "GET", "/v1/queues/{queue}/dead-letters",
     "Count the dead letters in a queue by origin, reason and error", "read on the queue",
     .parameters = (const struct field[]){QUEUE_PARAMETER, VHOST_PARAMETER, CURSOR_PARAMETER, {0}},
     .result = summary_fields, .run = summarize},
    {"countMessages", "POST", "/v1/queues/{queue}/count", "Count selected messages", "read on the queue",
     .parameters = queue_parameters, .body = count_body, .result = count_fields, .is_read = true,
     .run = count},
    {"discardMessages", "POST", "/v1/queues/{queue}/discard", "Delete selected messages",
     "delete on the queue", .parameters = queue_parameters,
     .body = (const struct field[]){SELECTION_FIELDS, CURSOR_PARAMETER, LIMIT_PARAMETER, LISTED_FIELD, {0}},
     .result = count_fields, .run = discard},
    {0},
};
