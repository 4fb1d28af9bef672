/* Implements by_time.h with the merge of merge.h. One step runs at a time, for the source that blocks the
 * merge. The first step of a source fixes its end, so the list does not follow new messages.
 *
 * A leader scans only forward. For the newest messages first, the first step therefore finds the source's
 * range, and each further step reads a window of offsets at the end of what remains. */
#include "node/api/operations/browse/by_time.h"
#include "node/api/gather.h"
#include "node/api/operations/browse/consumers.h"
#include "node/api/operations/browse/merge.h"
#include "node/api/operations/browse/message_search.h"
#include "node/api/values.h"
#include "node/env/sabotage.h"
#include "node/service/topic_figures.h"
#include "proto/queue/position.h"
#include <sys/param.h>

enum {
    /* A request starts no further step after this time, size of matches or number of steps. */
    REQUEST_MS = 500,
    REQUEST_BYTES = 1024 * 1024,
    STEPS_MAX = 256,
    BYTE_SHARES_MAX = 16,
    WINDOW_GROWTH = 4,
    INBOX_SOURCE = 0, /* Partition N is source N + 1, so a cursor stays valid when partitions are added. */
};

struct browsing {
    struct merge merge;
    uint64_t queue_id;
    struct message_search message_search;
    unsigned steps;
    size_t bytes;
    uint64_t deadline_ms;

    /* The current step. */
    struct merge_source *source;
    struct scan scan;
    struct inspect_req req;
    json_t *matches; /* In the order of their offsets. The call keeps the array. */
    size_t step_bytes;
    int64_t cut_offset; /* The first match that did not fit, or -1. */
};

static void continue_browsing(struct browsing *b);

/* ---- the results of steps ---- */

/* The sources share the size of a response, because the page needs matches of each. */
static void on_message(struct inspect_req *req, const struct scanned_message *m)
{
    struct browsing *b = req->data;
    if (b->step_bytes < REQUEST_BYTES / MIN(b->merge.active_count, BYTE_SHARES_MAX) &&
        (b->merge.is_backward || json_array_size(b->matches) < b->merge.wanted)) {
        json_array_append_new(b->matches, consumers_describe_message(b->merge.call, m));
        b->step_bytes += value_record_bytes(&m->record);
    } else if (b->cut_offset < 0) {
        b->cut_offset = m->ref.offset;
    }
}

static bool step_reached_its_end(const struct browsing *b)
{
    return b->req.is_complete || b->req.cursor.end_offset == 0;
}

static void add_matches(struct browsing *b, bool is_complete)
{
    size_t count = json_array_size(b->matches);
    json_t *ordered = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append(ordered, json_array_get(b->matches, b->merge.is_backward ? count - 1 - i : i));
    b->source->state = is_complete ? SOURCE_COMPLETE : SOURCE_OPEN;
    merge_add_matches(&b->merge, b->source, ordered, count > 0 ? json_array_get(ordered, count - 1) : NULL);
    json_decref(ordered);
    b->bytes += b->step_bytes;
}

static void apply_forward(struct browsing *b)
{
    b->source->end_offset = b->req.end_offset;
    b->source->position = b->cut_offset >= 0 ? b->cut_offset : b->req.cursor.offset;
    add_matches(b, b->cut_offset < 0 && step_reached_its_end(b));
}

static void on_oldest_message(struct inspect_req *req, const struct scanned_message *m)
{
    ((struct browsing *)req->data)->source->start_offset = m->ref.offset;
}

static void apply_range(struct browsing *b)
{
    struct merge_source *source = b->source;
    source->position = source->end_offset = b->req.end_offset;
    if (b->req.count > 0 && step_reached_its_end(b))
        source->position = source->start_offset + 1;
    else if (b->req.count == 0 && step_reached_its_end(b))
        source->state = SOURCE_COMPLETE;
    else if (b->req.count == 0)
        source->start_offset = b->req.cursor.offset;
}

/* A window that exceeds one step lacks its newest messages, so a smaller one replaces it. */
static void apply_window(struct browsing *b)
{
    struct merge_source *source = b->source;
    int64_t size = MIN(b->scan.cursor.end_offset - b->scan.cursor.offset, INT64_MAX / WINDOW_GROWTH);
    if (!step_reached_its_end(b) || b->cut_offset >= 0) {
        source->window = MAX(size / WINDOW_GROWTH, 1);
        return;
    }
    source->window = b->req.count == 0 ? size * WINDOW_GROWTH : size + 1;
    source->position = MAX(b->scan.cursor.offset - b->req.skipped_before, 0);
    add_matches(b, source->position <= source->start_offset);
}

static void on_step(struct inspect_req *req, int status)
{
    struct browsing *b = req->data;
    if (status != 0) {
        api_fail_from(b->merge.call, status, req->error);
        return;
    }
    message_search_warn(&b->message_search, req->warning);
    if (!b->merge.is_backward)
        apply_forward(b);
    else if (b->source->position < 0)
        apply_range(b);
    else
        apply_window(b);
    json_array_clear(b->matches);
    merge_take(&b->merge);
    continue_browsing(b);
}

/* ---- starting steps ---- */

/* Returns the number of matches that the source is expected to contribute. */
static size_t share_of(const struct merge *m, const struct merge_source *source)
{
    return MIN(m->wanted, MAX(m->wanted / m->active_count + 1, 2 * json_array_size(source->matches)));
}

static void start_step(struct browsing *b, struct merge_source *source)
{
    struct api_call *call = b->merge.call;
    uint32_t index = (uint32_t)(source - b->merge.sources);
    size_t share = share_of(&b->merge, source);
    b->source = source;
    b->step_bytes = 0;
    b->cut_offset = -1;
    b->scan.each = on_message;
    b->scan.horizon = source->end_offset;
    b->scan.max_messages = API_PAGE_MAX;
    b->scan.cursor =
        (struct scan_cursor){index == INBOX_SOURCE ? 0 : index - 1, source->position, source->end_offset};
    if (source->position < 0)
        b->scan.cursor.offset = index == INBOX_SOURCE ? INBOX_FIRST_OFFSET : 0;

    if (b->merge.is_backward && source->position < 0) {
        b->scan.each = on_oldest_message;
        b->scan.max_messages = 1;
        /* The range includes the messages without the text. */
        queue_scan(call->session, &b->req, b->queue_id, &b->scan, on_step);
        return;
    }
    if (b->merge.is_backward) {
        int64_t window = source->window > 0 ? source->window : (int64_t)share;
        b->scan.cursor.offset = MAX(source->start_offset, source->position - window);
        b->scan.cursor.end_offset = source->position;
    } else if (api_string(call, "search", NULL) == NULL) {
        b->scan.max_messages = (uint32_t)share;
    }
    message_search_scan(&b->message_search, call, &b->req, b->queue_id, &b->scan, on_step);
}

static void respond(struct browsing *b)
{
    struct merge *m = &b->merge;
    json_t *cursor = merge_encode_cursor(m);
    if (cursor != NULL && env_sabotaged(m->call->service->env, SABOTAGE_QUEUE_SEARCH_SKIPS))
        json_array_remove(m->page, 0);
    consumers_respond_messages(m->call, b->queue_id,
                               json_pack("{sO so* ss*}", "messages", m->page, "cursor", cursor, "warning",
                                         b->message_search.warning));
}

static void continue_browsing(struct browsing *b)
{
    struct merge *m = &b->merge;
    merge_sort(m);
    if (m->active_count == 0 || m->wanted == 0 || b->bytes >= REQUEST_BYTES || b->steps++ == STEPS_MAX ||
        env_now_ms(m->call->service->env) >= b->deadline_ms ||
        message_search_is_used_up(&b->message_search) || api_is_canceled(m->call))
        respond(b);
    else
        start_step(b, m->active[0]);
}

/* Returns false if a client has made up a window that is empty. */
static bool has_valid_windows(const struct merge *m)
{
    for (const struct merge_source *s = m->sources; s < m->sources + m->source_count; s++)
        if (m->is_backward && s->state == SOURCE_OPEN && s->position >= 0 && s->position <= s->start_offset)
            return false;
    return true;
}

void browse_by_time(struct api_call *call, uint64_t queue_id, const struct scan *selection, bool is_backward)
{
    const struct queue_meta *q = view_opened_queue(call->service, queue_id);
    const char *cursor = api_string(call, "cursor", NULL);
    uint32_t partitions;
    if (q == NULL) {
        api_fail(call, ERR_UNKNOWN_QUEUE, NULL);
        return;
    }
    (void)view_queue_has_leaders(call->service, q, &partitions);
    struct browsing *b = call->state = api_allocate(call, sizeof(*b));
    *b = (struct browsing){.merge = {call, .is_backward = is_backward, .has_ranges = true,
                                     .tag = (uint32_t)queue_id << 1, .source_count = partitions + 1,
                                     .wanted = (size_t)api_integer(call, "limit", API_PAGE_DEFAULT)},
                           .queue_id = queue_id,
                           .deadline_ms = env_now_ms(call->service->env) + REQUEST_MS,
                           .scan = *selection,
                           .req = {.data = b, .timeout_ms = call->timeout_ms},
                           .matches = api_keep(call, json_array())};
    merge_init(&b->merge);
    for (uint32_t i = 0; cursor == NULL && i <= partitions; i++)
        if (i != INBOX_SOURCE || q->inbox != NULL)
            merge_open_source(&b->merge, i, -1);
    if (cursor == NULL || (merge_decode_cursor(&b->merge, cursor) && has_valid_windows(&b->merge)))
        continue_browsing(b);
    else
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "cursor must come from an earlier response for this queue and order");
}
