#include "node/queue/leader/scan.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/dispatch.h"
#include "node/queue/leader/filter.h"
#include "node/queue/leader/recorder.h"
#include "node/queue/leader/relocation.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/totals.h"
#include "node/queue/leader/undecodable.h"
#include "proto/queue/edit.h"
#include "proto/queue/position.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    STEP_BYTES = 4 * 1024 * 1024, /* Limit on the records that one step examines. */
    REDRIVE_WINDOW = 8192,        /* A redrive waits while this many messages are moving. */
    METADATA_POLL_MS = 10,
};

struct leader_scan {
    Flotilla__ScanAction action;
    int64_t from_offset, end_offset, horizon;
    uint64_t max_messages;
    uint64_t target_queue_id;
    struct filter *filter; /* May be NULL. */
    bool includes_settled;
    struct bytes edited;
    char dead_queue[];
};

static bool has_valid_edit(const Flotilla__QueueScan *request)
{
    struct run_reader reader = {0};
    struct record record;
    bool is_valid = request->action == FLOTILLA__SCAN_ACTION__SCAN_REDRIVE &&
                    request->end_offset - 1 == request->from_offset &&
                    request->edited.len <= EDITED_BYTES_MAX &&
                    edited_decode(&reader, request->edited.data, request->edited.len, &record);
    run_reader_close(&reader);
    return is_valid;
}

int scan_create(struct served_queue *q, const Flotilla__QueueScan *request, struct leader_scan **scan,
                struct error *error)
{
    bool is_redrive = request->action == FLOTILLA__SCAN_ACTION__SCAN_REDRIVE;
    if ((unsigned)request->action > FLOTILLA__SCAN_ACTION__SCAN_REDRIVE || request->from_offset < 0 ||
        request->end_offset < 0 || (is_redrive && request->target_queue_id == 0) ||
        strlen(request->dead_queue) > QUEUE_NAME_MAX || (request->edited.len > 0 && !has_valid_edit(request)))
        return error_set(error, ERR_INVALID_ARGUMENT,
                         "the scan has an invalid action, offset, queue or edit");

    struct filter *filter;
    int status = filter_create(SELECTOR_FILTER, request->selector, &filter, error);
    if (status != 0)
        return status;
    static const Flotilla__FilterUser anonymous = FLOTILLA__FILTER_USER__INIT;
    filter_bind(filter, q->leader, q->id, request->filter_user != NULL ? request->filter_user : &anonymous);
    size_t name_size = strlen(request->dead_queue) + 1;
    struct leader_scan *s = *scan = memory_alloc(sizeof(*s) + name_size);
    s->action = request->action;
    s->from_offset = request->from_offset;
    s->end_offset = request->end_offset;
    s->horizon = request->horizon;
    s->max_messages = request->max_messages > 0 ? request->max_messages : UINT64_MAX;
    s->target_queue_id = request->target_queue_id;
    s->filter = filter;
    s->includes_settled = request->includes_settled && request->action == FLOTILLA__SCAN_ACTION__SCAN_LIST;
    bytes_init(&s->edited);
    if (request->edited.len > 0)
        bytes_append(&s->edited, request->edited.data, request->edited.len);
    memcpy(s->dead_queue, request->dead_queue, name_size);
    return 0;
}

bool scan_only_reads(const struct leader_scan *scan)
{
    return scan->action == FLOTILLA__SCAN_ACTION__SCAN_LIST ||
           scan->action == FLOTILLA__SCAN_ACTION__SCAN_COUNT;
}

int64_t scan_settled_offset(const struct leader_scan *scan)
{
    return scan->includes_settled ? scan->from_offset : INT64_MAX;
}

void scan_destroy(struct leader_scan *scan)
{
    if (scan == NULL)
        return;
    filter_destroy(scan->filter);
    bytes_close(&scan->edited);
    free(scan);
}

/* Writes `warning` for the first record that it cannot decode. */
static bool is_selected(struct served_queue *q, const struct leader_scan *scan,
                        const struct cached_record *cached, char *warning)
{
    size_t name_size = strlen(scan->dead_queue);
    if (name_size > 0) {
        struct record record;
        record_cache_decode(q->leader->records, cached, &record);
        const struct record_header *h = message_header(&record, HEADER_DEAD_QUEUE);
        if (h == NULL || h->value_size != name_size || memcmp(h->value, scan->dead_queue, name_size) != 0)
            return false;
    }
    const struct selector_verdict verdict = filter_verdict(scan->filter, q->leader, cached);
    if (verdict.problem.fault == CONTENT_READABLE)
        return verdict.matches;
    const int64_t offset = cached->run.first_offset;
    undecodable_report(q, offset, &verdict.problem);
    if (warning[0] == '\0')
        content_warn(&verdict.problem, q->leader->log->partition,
                     offset + (q->is_inbox ? INBOX_FIRST_OFFSET : 0), warning);
    return false;
}

int64_t scan_next_unsettled(const struct served_queue *q, int64_t offset)
{
    int64_t next = queue_state_next_unsettled(q->state, offset),
            start = q->leader->log->ops->start_offset(q->leader->log);
    const struct range *open = next < start ? range_set_at(&q->state->open, next) : NULL;
    if (open != NULL && next + open->relocated_by >= start)
        return next;
    return queue_state_next_unsettled(q->state, max_i64(next, start));
}

/* Returns the first offset from `offset` on that the scan examines. The records below the floor were purged
 * or precede the queue, so they stay hidden. A log with gaps deletes its settled messages immediately. */
static int64_t next_offset(const struct served_queue *q, const struct leader_scan *scan, int64_t offset,
                           int64_t end, struct output *o)
{
    const struct queue_log *log = q->leader->log;
    int64_t next = scan_next_unsettled(q, offset);
    if (!scan->includes_settled)
        return next;
    if (!log->has_gaps)
        next = min_i64(next, max_i64(offset, max_i64(q->state->floor, log->ops->start_offset(log))));
    o->result.missed += (uint64_t)queue_log_distance(log, offset, min_i64(next, end));
    return next;
}

/* Lists a record that is neither open nor in the backlog, if it was a message of the queue. */
static void visit_settled(struct served_queue *q, const struct leader_scan *scan,
                          const struct cached_record *cached, struct output *o, char *warning)
{
    struct record record;
    record_cache_decode(q->leader->records, cached, &record);
    bool is_copy = q->leader->log->is_private && message_header(&record, HEADER_RELOCATED) != NULL;
    if (is_copy || cached->run.first_offset < q->state->floor || !served_queue_matches(q, cached) ||
        !is_selected(q, scan, cached, warning))
        return;
    output_add_record(o, cached, &(struct range){0});
    o->result.count++;
}

/* Discards or redrives one message. Returns 0, ERR_QUEUE_STATE_FULL, or ERR_OVERLOADED if the mover must
 * catch up first. */
static int remove_message(struct served_queue *q, const struct leader_scan *scan, const struct range *message,
                          const struct cached_record *record, bool is_open)
{
    bool is_redrive = scan->action == FLOTILLA__SCAN_ACTION__SCAN_REDRIVE;
    if (is_redrive && q->state->open.messages_in[MESSAGE_MOVING] - q->state->open.waiting >= REDRIVE_WINDOW)
        return ERR_OVERLOADED;
    if (scan->edited.size > 0 &&
        (q->state->open.detail_bytes + scan->edited.size > DETAIL_BYTES_MAX || served_queue_table_is_full(q)))
        return ERR_QUEUE_STATE_FULL;
    if (!is_open &&
        (q->state->skipped.count >= skipped_ranges_limit(q) || (is_redrive && served_queue_capacity(q) == 0)))
        return ERR_QUEUE_STATE_FULL;
    recorder_note_record(q, message->first, record);
    if (!is_open)
        backlog_skip(q, message->first, &record->facts);
    if (is_redrive) {
        struct range moving = range_in_state(message, message->first, message->end, MESSAGE_MOVING);
        moving.target_queue_id = scan->target_queue_id;
        moving.time_ms = q->leader->now_ms;
        moving.detail = (const char *)scan->edited.data;
        moving.detail_size = (uint32_t)scan->edited.size;
        if (message->state == MESSAGE_DELAYED)
            moving.duration_ms = max_i64(message->time_ms - moving.time_ms, 0);
        PLAN(q, OPERATION_PUT, .range = moving);
    } else {
        totals_remove(q, message->first, message->end, QUEUE_RULE_PURGE);
    }
    return 0;
}

/* Returns why the target would deliver the message too early or remove it on arrival, or NULL. */
static const char *harm_of(const struct queue_meta *target, const struct message_facts *facts, int64_t now_ms)
{
    const struct queue_settings *s = &target->settings;
    if (facts->due_ms > now_ms && target->storage == QUEUE_STREAM)
        return "it is a stream, and the message is not due yet";
    if (facts->due_ms > now_ms && s->ordered_by_key)
        return "it is ordered by key, and the message is not due yet";
    if (target->storage != QUEUE_STREAM && s->overflow == OVERFLOW_DROP_HEAD &&
        s->max_bytes != QUEUE_NO_LIMIT && (int64_t)facts->body_size > s->max_bytes)
        return "the message alone exceeds its max-bytes";
    return NULL;
}

/* Returns 0, or ERR_INVALID_ARGUMENT with a text in `result` if the target cannot take the message. */
static int check_redrive(struct served_queue *q, const struct leader_scan *scan, const struct range *message,
                         const struct cached_record *cached, struct output *result)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    const struct metadata *m = runtime->metadata(runtime->data);
    const struct queue_meta *target = metadata_queue_by_id(m, scan->target_queue_id);
    if (scan->action != FLOTILLA__SCAN_ACTION__SCAN_REDRIVE || target == NULL)
        return 0;
    struct run_reader reader = {0};
    struct record record;
    if (scan->edited.size == 0 || !edited_decode(&reader, scan->edited.data, scan->edited.size, &record))
        record_cache_decode(q->leader->records, cached, &record);
    struct redrive_route route = redrive_route_of(m, target, &record);
    struct message_facts facts;
    message_facts_of(&record, &facts);
    run_reader_close(&reader);
    const char *advice = "redrive it to a queue with its own storage, or publish it again and purge it";
    if (route.rejection == NULL && route.reopening_log_id == 0) {
        route.rejection = harm_of(target, &facts, q->leader->now_ms);
        advice = "choose another target, or select only the other messages";
    }
    if (route.reopening_log_id != 0 && message->target_queue_id == target->id)
        route.rejection = "its topic no longer has the record";
    if (route.rejection == NULL)
        return 0;
    char id[MESSAGE_POSITION_SIZE], text[512 + QUEUE_NAME_MAX];
    message_position_format(id, q->leader->log->partition,
                            message->first + (q->is_inbox ? INBOX_FIRST_OFFSET : 0));
    snprintf(text, sizeof text, "message %s cannot be redriven to queue '%s', because %s; %s", id,
             target->name, route.rejection, advice);
    if (result->result.count == 0) /* Otherwise the next step reports it. */
        result->message = memory_strdup(text);
    return ERR_INVALID_ARGUMENT;
}

static bool repeats_edit(const struct leader_scan *scan, const struct range *moving)
{
    return scan->edited.size > 0 && moving->reason == 0 && moving->detail_size == scan->edited.size &&
           memcmp(moving->detail, scan->edited.data, scan->edited.size) == 0;
}

/* Returns 0, or the error of check_redrive or remove_message. */
static int visit(struct served_queue *q, const struct leader_scan *scan, const struct cached_record *record,
                 struct output *result, char *warning)
{
    int64_t offset = record->run.first_offset;
    const struct range *open = range_set_at(&q->state->open, offset);
    bool is_unsettled = open != NULL || backlog_contains(q, record);
    if (!is_unsettled && scan->includes_settled)
        visit_settled(q, scan, record, result, warning);
    if (!is_unsettled || !is_selected(q, scan, record, warning))
        return 0;
    struct range message = open != NULL ? *open : served_queue_new_range(q, offset, &record->facts);
    message.first = offset;
    message.end = offset + 1;
    if (open == NULL && timer_due_ms(q, &record->facts) > q->leader->now_ms) {
        message.state = MESSAGE_DELAYED;
        message.time_ms = timer_due_ms(q, &record->facts);
    }
    if (scan->action == FLOTILLA__SCAN_ACTION__SCAN_LIST) {
        /* Messages expire at the head, so one behind it can be ready although no consumer will get it. */
        if (message.state == MESSAGE_READY)
            message.time_ms = backlog_is_stale(q, record) ? q->leader->now_ms : 0;
        output_add_record(result, record, &message);
        if (message.state == MESSAGE_LEASED || message.state == MESSAGE_MOVING)
            output_add_holder(result, &message, false);
    } else if (message.state == MESSAGE_MOVING) {
        if (!repeats_edit(scan, &message))
            return 0;
    } else if (scan->action != FLOTILLA__SCAN_ACTION__SCAN_COUNT) {
        if (message.state == MESSAGE_LEASED)
            return 0;
        int status = check_redrive(q, scan, &message, record, result);
        if (status != 0 || (status = remove_message(q, scan, &message, record, open != NULL)) != 0)
            return status;
    }
    result->result.count++;
    return 0;
}

/* Returns true if this node may lack a redrive's target or its latest settings, which check_redrive needs. */
static bool awaits_target(const struct served_queue *q, const struct leader_scan *scan)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    if (scan->action != FLOTILLA__SCAN_ACTION__SCAN_REDRIVE)
        return false;
    return !runtime->may_route(runtime->data) ||
           (metadata_queue_by_id(runtime->metadata(runtime->data), scan->target_queue_id) == NULL &&
            !runtime->queue_was_deleted(runtime->data, scan->target_queue_id));
}

struct output *scan_step(struct served_queue *q, const struct leader_scan *scan, const struct recipient *from)
{
    const struct queue_log *log = q->leader->log;
    int64_t stable_end =
        q->records == q->leader->uncommitted ? log->ops->high_watermark(log) : log->ops->stable_offset(log);
    int64_t end = scan->end_offset > 0 ? min_i64(scan->end_offset, stable_end) : stable_end;
    const struct renumbering *renumbered = &q->state->renumbered;
    if (stable_end < renumbered->new_end) { /* The originals are void, and the copies are not committed. */
        relocation_note_scan(q, false);
        return NULL;
    }
    if (scan->action == FLOTILLA__SCAN_ACTION__SCAN_LIST && !dispatch_has_capacity(q, from->peer.node_id))
        return NULL;
    if (awaits_target(q, scan)) {
        leader_wake_in(q->leader, METADATA_POLL_MS * NS_PER_MS);
        return NULL;
    }
    struct output *o = output_create(from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    if (scan->horizon > 0 && scan->horizon < renumbered->new_end && scan->from_offset < renumbered->old_end) {
        o->result.error = ERR_CONFLICT;
        o->message =
            memory_strdup("delayed messages got new offsets meanwhile and would be missed; start again");
        return o;
    }
    const struct offset_run skip = offset_set_from(queue_log_skips(log), scan->from_offset);
    if (skip.first < scan->from_offset)
        o->result.skipped_before = scan->from_offset - skip.first;
    int64_t first = next_offset(q, scan, scan->from_offset, end, o), offset = first;
    size_t examined_bytes = 0;
    char warning[CONTENT_TEXT_SIZE] = "";
    int status = 0;
    while (offset < end && o->result.count < scan->max_messages && !output_is_full(o) &&
           examined_bytes < STEP_BYTES) {
        struct cached_record record;
        enum read_result result = served_queue_examine(q, offset, scan->filter, &record);
        if (result != READ_UNPARSABLE && result != READ_HOLE) {
            if (result != READ_DONE || (status = visit(q, scan, &record, o, warning)) != 0)
                break;
            examined_bytes += record.encoded.size;
        }
        int64_t after = result == READ_HOLE ? min_i64(record.hole_end, end) : offset + 1;
        if (scan->includes_settled &&
            (result == READ_UNPARSABLE || (result == READ_HOLE && q->leader->log->has_gaps)))
            o->result.missed += (uint64_t)(after - offset);
        offset = next_offset(q, scan, after, end, o);
    }
    /* A move task derives its progress from this total, so it omits the edits. */
    if (scan->action == FLOTILLA__SCAN_ACTION__SCAN_REDRIVE && scan->edited.size == 0 && o->result.count > 0)
        PLAN(q, OPERATION_COUNT, .count = {TOTAL_REDRIVEN, (int64_t)o->result.count});
    if (o->message != NULL) {
        o->result.error = status;
    } else if (offset == first && offset < end) {
        if (status != ERR_QUEUE_STATE_FULL) {
            output_destroy(o);
            return NULL;
        }
        o->result.error = status;
    }
    if (o->result.error == 0 && warning[0] != '\0')
        o->message = memory_strdup(warning);
    if (offset < end && !scan->includes_settled) /* A tail has no end, so it reaches the copies. */
        relocation_note_scan(q, !scan_only_reads(scan) && o->result.count > 0);
    o->result.oldest_offset = min_i64(scan_next_unsettled(q, 0), stable_end);
    o->result.end_offset = scan->end_offset > 0 ? scan->end_offset : end;
    o->result.next_offset = offset < end ? offset : o->result.end_offset;
    return o;
}
