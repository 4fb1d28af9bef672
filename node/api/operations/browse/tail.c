/* Follows a queue; see tail.h.
 *
 * One call performs one step of a scan in each of the queue's logs, and pauses if it has found nothing. The
 * only state between calls is the event id, which holds the next offset of each log:
 * QUEUE_TAG,PARTITION:OFFSET,PARTITION:OFFSET... A step that reaches the end of a log names the next one, so
 * the stream also finds the partitions and the inbox that are added later. */
#include "node/api/operations/browse/tail.h"
#include "node/api/operations/browse/message_search.h"
#include "node/api/operations/selection.h"
#include "node/api/values.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum {
    LOGS_MAX = 257, /* 256 partitions and an inbox. An id must fit into a request's header. */
    ID_SIZE = 32 * LOGS_MAX,
    ID_OFFSETS_MAX = 8192, /* A call starts no further step once its events' ids have this many offsets. */
    RESPONSE_BYTES = 1024 * 1024,
    PAUSE_MS = 500,
};

struct queue_tail {
    struct api_call *call;
    uint64_t queue_id;
    uint32_t tag; /* Distinguishes the queue from a deleted one. */
    struct scan_cursor logs[LOGS_MAX];
    size_t count;
    size_t current, steps;
    bool finds_ends; /* True in the first call, which only finds the logs. */
    bool is_behind;  /* True if a step has not reached the end of its log. */
    struct scan scan;
    struct inspect_req req;
    struct message_search message_search;
    json_t *events;
    size_t bytes;
    uint64_t missed;
    struct env_timer pause;
};

/* ---- event ids ---- */

static json_t *format_id(const struct queue_tail *t)
{
    char id[ID_SIZE];
    size_t size = (size_t)snprintf(id, sizeof(id), "%08" PRIx32, t->tag);
    for (size_t i = 0; i < t->count; i++)
        size += (size_t)snprintf(id + size, sizeof(id) - size, ",%" PRIu32 ":%" PRId64, t->logs[i].partition,
                                 t->logs[i].offset);
    return json_string(id);
}

/* Returns 0, ERR_UNKNOWN_QUEUE if the id is of another queue, or ERR_INVALID_ARGUMENT. */
static int parse_id(struct queue_tail *t, const char *id)
{
    uint32_t tag;
    int size;
    if (sscanf(id, "%8" SCNx32 "%n", &tag, &size) != 1 || size != 8)
        return ERR_INVALID_ARGUMENT;
    if (tag != t->tag)
        return ERR_UNKNOWN_QUEUE;

    for (id += size; *id != '\0' && t->count < LOGS_MAX; id += size) {
        struct scan_cursor *c = &t->logs[t->count++];
        if (sscanf(id, ",%5" SCNu32 ":%18" SCNd64 "%n", &c->partition, &c->offset, &size) != 2 ||
            c->offset < 0)
            return ERR_INVALID_ARGUMENT;
        c->offset += env_sabotaged(t->call->service->env, SABOTAGE_TAIL_SKIPS);
    }
    return *id == '\0' && t->count > 0 ? 0 : ERR_INVALID_ARGUMENT;
}

/* ---- steps ---- */

/* Returns false if there is no space for a log that is new. */
static bool add_log(struct queue_tail *t, struct scan_cursor start)
{
    for (size_t i = 0; i < t->count; i++)
        if (t->logs[i].partition == start.partition &&
            (t->logs[i].offset >= INBOX_FIRST_OFFSET) == (start.offset >= INBOX_FIRST_OFFSET))
            return true;
    if (t->count == LOGS_MAX)
        return false;
    t->logs[t->count++] = start;
    return true;
}

static void respond(struct api_call *call)
{
    struct queue_tail *t = call->state;
    env_timer_stop(call->service->env, &t->pause);
    api_respond(call, json_pack("{sO so ss* so*}", "events", t->events, "id", format_id(t), "warning",
                                t->message_search.warning, "missed",
                                t->missed > 0 ? json_integer((json_int_t)t->missed) : NULL));
}

static void on_paused(struct env_timer *timer)
{
    respond(container_of(timer, struct queue_tail, pause)->call);
}

static void on_message(struct inspect_req *req, const struct scanned_message *m)
{
    struct queue_tail *t = req->data;
    t->logs[t->current].offset = m->ref.offset + 1;
    json_array_append_new(t->events,
                          json_pack("{so so}", "id", format_id(t), "data", scan_describe_message(m)));
    t->bytes += value_record_bytes(&m->record);
}

static void step(struct queue_tail *t);

static void on_step(struct inspect_req *req, int status)
{
    struct queue_tail *t = req->data;
    struct scan_cursor *log = &t->logs[t->current];
    if (status != 0) {
        api_fail_from(t->call, status, req->error);
        return;
    }
    message_search_warn(&t->message_search, req->warning);
    bool is_at_end = req->is_complete || req->cursor.end_offset == 0;
    if (!t->finds_ends || strcmp(api_string(t->call, "from", "end"), "end") == 0)
        log->offset = is_at_end ? MAX(log->offset, req->end_offset) : req->cursor.offset;
    else
        log->offset = MAX(log->offset, req->oldest_offset);
    t->missed += req->missed;
    t->is_behind |= !is_at_end;
    if (is_at_end && !req->is_complete && !add_log(t, req->cursor)) {
        api_fail(t->call, ERR_INVALID_ARGUMENT, "a stream can follow 256 partitions at most");
        return;
    }
    t->current = (t->current + 1) % t->count;
    bool has_enough = json_array_size(t->events) * t->count >= ID_OFFSETS_MAX || t->bytes >= RESPONSE_BYTES ||
                      message_search_is_used_up(&t->message_search) || api_is_canceled(t->call);
    if (++t->steps < t->count && (t->finds_ends || !has_enough)) {
        step(t);
    } else if (t->finds_ends || t->is_behind || has_enough || json_array_size(t->events) > 0) {
        respond(t->call);
    } else {
        read_memory_release(&t->call->memory);
        env_timer_start(t->call->service->env, &t->pause, PAUSE_MS * NS_PER_MS, on_paused);
        api_on_cancel(t->call, respond);
    }
}

static void step(struct queue_tail *t)
{
    t->scan.cursor = t->logs[t->current];
    if (t->finds_ends) /* A step from beyond the end returns only that end. */
        t->scan.cursor.offset += INBOX_FIRST_OFFSET / 2;
    t->scan.max_messages = (uint32_t)MIN(ID_OFFSETS_MAX / t->count, API_PAGE_MAX);
    t->req = (struct inspect_req){.data = t, .timeout_ms = t->call->timeout_ms};
    message_search_scan(&t->message_search, t->call, &t->req, t->queue_id, &t->scan, on_step);
}

static void on_queue_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    struct queue_tail *t = call->state;
    const char *id = api_string(call, ARGUMENT_LAST_EVENT_ID, "");
    if (api_definition_failed(req, status))
        return;
    t->queue_id = req->queue_id;
    t->tag = (uint32_t)req->queue_id;
    t->finds_ends = id[0] == '\0';
    if (t->finds_ends)
        t->count = 1;
    else
        status = parse_id(t, id);
    if (status != 0) {
        api_fail(call, status,
                 status == ERR_UNKNOWN_QUEUE
                     ? "the queue that this stream followed has been deleted, and the name now belongs to "
                       "another one; start a new stream"
                     : "Last-Event-ID is not from this stream; start again without it");
        return;
    }

    /* A random start keeps the backlog of one partition from starving the others. */
    t->current = (size_t)(env_random(call->service->env) % t->count);
    step(t);
}

static void find_queue(void *data)
{
    struct api_call *call = data;
    if (call->service->is_stopped)
        api_fail(call, ERR_SHUTTING_DOWN, NULL);
    else
        api_find_queue(call, ACL_READ, on_queue_found);
}

void tail_run(struct api_call *call)
{
    const char *selector = selection_selector(call), *from;
    if (selector == NULL)
        return;
    struct queue_tail *t = call->state = api_allocate(call, sizeof(*t));
    t->call = call;
    t->events = api_keep(call, json_array());
    t->scan = (struct scan){.action = SCAN_LIST,
                            .selector = selector,
                            .dead_queue = api_string(call, "dead_from", NULL),
                            .each = on_message,
                            .includes_settled = true};
    from = api_string(call, "from", "end");
    if (strcmp(from, "start") != 0 && strcmp(from, "end") != 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "from must be start or end");
    else if (read_memory_acquire(&call->memory, call->session, find_queue, call))
        find_queue(call);
}

const struct field tail_parameters[] = {
    QUEUE_PARAMETER,
    VHOST_PARAMETER,
    SELECTION_FIELDS,
    TEXT_SEARCH_FIELD,
    STRING("from", OPTIONAL, "start, which is the oldest unsettled message, or end (the default)."),
    STRING_IN(ARGUMENT_LAST_EVENT_ID, OPTIONAL, 0, ID_SIZE, "Resume after this event."),
    {0},
};
