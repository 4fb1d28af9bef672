/* Implements recorder.h. */
#include "node/queue/leader/recorder.h"
#include "node/base/feature_level.h"
#include "node/cluster/metadata/metadata.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/timings.h"
#include "proto/queue/death.h"
#include "proto/queue/edit.h"
#include "proto/record.h"
#include "proto/span_context.h"
#include "proto/util/utf8.h"

enum {
    /* An older message is identified again, because its first event could expire before its last. */
    IDENTIFIED_FOR_MS = 60000,
    /* One operation adds events for at most this many ranges. The other messages' ends stay unknown. */
    RANGES_MAX = 1024,
    SAMPLED_TEXT_BYTES = 512, /* W3C Trace Context asks for this much of a tracestate. */
};

static bool is_enabled(const struct served_queue *q)
{
    return q->leader->replica->runtime->record_event != NULL;
}

static void add(struct served_queue *q, struct message_event *e)
{
    if (e->first >= e->end)
        return;
    e->time_ms = e->time_ms != 0 ? e->time_ms : q->leader->now_ms;
    bytes_clear(&q->leader->event);
    message_event_encode(e, &q->leader->event);
    plan_add_event(&q->leader->plan, q->id, &q->leader->event);
}

/* The rest of a range would get no further events. */
static void add_for_range(struct served_queue *q, const struct range *r, struct message_event *e)
{
    e->first = r->first;
    e->end = min_i64(r->end, q->recorder.traced_end);
    e->deliveries = r->deliveries;
    add(q, e);
}

static bool may_have_id(const struct served_queue *q, int64_t offset)
{
    return offset < q->recorder.traced_end;
}

void recorder_start(struct served_queue *q)
{
    const struct range *last =
        range_set_previous(&q->state->open, RANGES_BY_OFFSET, &(struct range){.first = INT64_MAX});
    q->recorder.identified_from = q->recorder.identified_end = leader_log_end(q->leader);
    q->recorder.traced_end = last != NULL && is_enabled(q) ? last->end : 0;
}

/* ---- edits ---- */

static bool records_edits(const struct served_queue *q)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    return is_enabled(q) && metadata_feature_level(runtime->metadata(runtime->data)) >= FEATURE_LEVEL_1_1;
}

/* The event has the new body, because the queue deletes its only copy with the acknowledgement. */
static void add_edit(struct served_queue *q, int64_t offset, const void *encoded, size_t size)
{
    struct run_reader reader = {0};
    struct record r;
    if (records_edits(q) && edited_decode(&reader, encoded, size, &r)) {
        struct edit_entry entry, last = {0};
        struct message_event e = {MESSAGE_EDITED, offset, .end = offset + 1};
        for (const struct record_header *h = r.headers; h < r.headers + r.header_count; h++) {
            if (edit_entry_decode(h, &entry))
                last = entry;
            else if (edit_is_replaced_value(h))
                e.cause |= message_header_has_name(h, HEADER_WAS_BODY)  ? EDITED_BODY
                           : message_header_has_name(h, HEADER_WAS_KEY) ? EDITED_KEY
                                                                        : EDITED_HEADERS;
        }
        e.user = event_text_of(last.user);
        if ((e.cause & EDITED_BODY) != 0)
            e.body = (struct event_text){(const char *)r.value,
                                         utf8_cut(r.value, r.value_size, MESSAGE_EVENT_BODY_MAX)};
        add(q, &e);
    }
    run_reader_close(&reader);
}

/* ---- ids ---- */

struct record_identity {
    unsigned char ids[MESSAGE_EVENT_IDS_MAX * sizeof(uint64_t)];
    size_t ids_size;
    bool has_died, is_dead, is_copy, is_edited;
};

/* Passes the next record. Returns true if it has an id. */
static bool read_identity(struct reader *records, struct record_identity *out)
{
    struct record_fields f;
    struct record_header h;
    struct trace_id id;
    out->ids_size = 0;
    if (!record_read(records, &f))
        return false;
    const struct reader headers = f.headers;
    for (size_t i = 0;
         i < f.header_count && out->ids_size < sizeof out->ids && record_header_read(&f.headers, &h); i++) {
        if (trace_id_of_header(&h, &id)) {
            store_be64(out->ids + out->ids_size, message_event_hash(&id));
            out->ids_size += sizeof(uint64_t);
        }
    }
    out->has_died = out->is_dead = out->is_copy = out->is_edited = false;
    f.headers = headers;
    for (size_t i = 0; out->ids_size > 0 && i < f.header_count && record_header_read(&f.headers, &h); i++) {
        out->has_died |= message_header_has_name(&h, HEADER_DEATH);
        out->is_dead |= message_header_has_name(&h, HEADER_DEAD_CHAIN);
        out->is_copy |= message_header_has_name(&h, HEADER_RELOCATED);
        out->is_edited |= message_header_has_name(&h, HEADER_EDIT);
    }
    return out->ids_size > 0;
}

/* `run` has only this record. */
static void identify(struct served_queue *q, int64_t offset, const struct record_run *run, const void *record,
                     size_t size, const struct record_identity *identity, bool is_moved)
{
    struct run_reader reader = {0};
    struct message_facts facts;
    run_reader_start(&reader, run, record, size);
    if (run_reader_next_facts(&reader, &facts) != 1)
        return;
    const enum message_arrival arrival = !identity->has_died ? ARRIVAL_PUBLISHED
                                         : identity->is_dead ? ARRIVAL_DEAD_LETTER
                                         : is_moved          ? ARRIVAL_REDRIVEN
                                                             : ARRIVAL_PUBLISHED;
    add(q, &(struct message_event){MESSAGE_IDENTIFIED, offset, offset + 1,
                                   q->leader->log->ops->time_ms(q->leader->log), .cause = arrival,
                                   .other_ms = facts.timestamp_ms, .due_ms = facts.due_ms,
                                   .level = (uint8_t)served_queue_level(q, facts.priority),
                                   .ids = {(const char *)identity->ids, identity->ids_size}});
    if (arrival == ARRIVAL_REDRIVEN && identity->is_edited)
        add_edit(q, offset, record, size);
}

/* A transaction may still abort, and a relocated message may keep its offset. So their records are identified
 * only when the queue reads them. */
void recorder_note_batch(struct served_queue *q, const struct batch_header *header, const struct slice *batch)
{
    struct recorder_state *s = &q->recorder;
    struct record_run run = record_run_of_batch(header);
    struct reader records;
    struct record_identity identity;
    if (!is_enabled(q))
        return;
    bool is_complete = batch_codec_of(header) == BATCH_NONE && !batch_is_transactional(header);
    reader_init(&records, batch->data + BATCH_HEADER_SIZE, batch->size - BATCH_HEADER_SIZE);
    for (run.count = 1; is_complete && run.first_offset < batch_next_offset(header); run.first_offset++) {
        const unsigned char *record = records.at;
        if (!read_identity(&records, &identity))
            continue;
        is_complete = !identity.is_copy && plan_has_room_for_events(&q->leader->plan);
        if (is_complete)
            identify(q, run.first_offset, &run, record, (size_t)(records.at - record), &identity,
                     q->leader->proposes_own_batch);
        s->identified_end = run.first_offset + 1;
    }
    if (!is_complete)
        s->identified_from = s->identified_end = batch_next_offset(header);
    else if (s->identified_end > header->base_offset) /* The events then share the batch's write. */
        plan_require(&q->leader->plan);
}

static void note_if_sampled(struct served_queue *q, int64_t offset, const struct cached_record *record)
{
    struct reader r;
    struct record_fields f;
    struct record_header h;
    struct span_context parent;
    reader_init(&r, record->encoded.data, record->encoded.size);
    if (!record_read(&r, &f) || !span_context_of_headers(f.headers, &parent) ||
        !(parent.is_sampled || env_sabotaged(q->leader->log->env, SABOTAGE_SAMPLING_IGNORED)))
        return;
    struct message_event e = {MESSAGE_SAMPLED, offset, offset + 1,
                              .other_ms = timings_waits_since_ms(q, &record->facts),
                              .parent = {(const char *)&parent.ids, sizeof parent.ids}};
    for (size_t i = 0; i < f.header_count && record_header_read(&f.headers, &h); i++) {
        const struct event_text value = {(const char *)h.value,
                                         h.value_size <= SAMPLED_TEXT_BYTES ? h.value_size : 0};
        if (message_header_has_name(&h, HEADER_MESSAGE_ID))
            e.message_id = value;
        else if (message_header_has_name(&h, "tracestate"))
            e.trace_state = value;
        else if (trace_header_of(h.key, h.key_size) == TRACE_HEADER_CORRELATION_ID)
            e.correlation_id = value;
    }
    add(q, &e);
}

void recorder_note_record(struct served_queue *q, int64_t offset, const struct cached_record *record)
{
    struct recorder_state *s = &q->recorder;
    struct reader r;
    struct record_identity identity;
    const bool is_private = q->leader->log->is_private;
    if (!is_enabled(q) || (is_private && offset >= s->identified_end))
        return;
    if (!is_private || offset < s->identified_from ||
        record->facts.timestamp_ms < q->leader->now_ms - IDENTIFIED_FOR_MS) {
        reader_init(&r, record->encoded.data, record->encoded.size);
        if (!read_identity(&r, &identity))
            return;
        identify(q, offset, &record->run, record->encoded.data, record->encoded.size, &identity, false);
    }
    if (q->leader->replica->runtime->exports_spans)
        note_if_sampled(q, offset, record);
    s->traced_end = max_i64(s->traced_end, offset + 1);
}

void recorder_note_unread(struct served_queue *q, int64_t offset)
{
    if (is_enabled(q) && (!q->leader->log->is_private || offset < q->recorder.identified_end))
        q->recorder.traced_end = max_i64(q->recorder.traced_end, offset + 1);
}

void recorder_note_duplicates(struct served_queue *q, const int64_t *offsets, size_t count)
{
    for (size_t i = 0; i < count && is_enabled(q) && plan_has_room_for_events(&q->leader->plan); i++)
        add(q, &(struct message_event){MESSAGE_DUPLICATED, .first = offsets[i], .end = offsets[i] + 1});
}

static bool has_id(const void *record, size_t size)
{
    struct reader r;
    struct record_identity identity;
    reader_init(&r, record, size);
    return read_identity(&r, &identity);
}

void recorder_note_edit(struct served_queue *q, const struct cached_record *record, const struct bytes *edit)
{
    if ((has_id(record->encoded.data, record->encoded.size) || has_id(edit->data, edit->size)) &&
        !env_sabotaged(q->leader->log->env, SABOTAGE_EDIT_UNRECORDED))
        add_edit(q, record->run.first_offset, edit->data, edit->size);
}

/* ---- leases ---- */

void recorder_note_delivery(struct served_queue *q, const struct range *lease,
                            const struct queue_client *client)
{
    if (may_have_id(q, lease->first))
        add_for_range(q, lease,
                      &(struct message_event){MESSAGE_DELIVERED, .user = event_text_of(client->user),
                                              .client = event_text_of(client->name),
                                              .address = event_text_of(client->address)});
}

void recorder_note_return(struct served_queue *q, const struct range *lease, enum message_event_kind kind)
{
    if (may_have_id(q, lease->first))
        add_for_range(q, lease, &(struct message_event){.kind = kind});
}

void recorder_note_failure(struct served_queue *q, const struct range *lease, enum message_failure failure,
                           const char *error)
{
    if (!may_have_id(q, lease->first))
        return;
    const size_t size = error != NULL ? strnlen(error, MESSAGE_EVENT_ERROR_MAX) : 0;
    add_for_range(q, lease,
                  &(struct message_event){MESSAGE_FAILED, .cause = failure,
                                          .error = {error, size > 0 ? utf8_span(error, size) : 0}});
}

/* ---- operations ---- */

static struct message_event end_event(const struct served_queue *q, enum message_event_kind kind,
                                      int64_t total)
{
    const bool is_requested = q->recorder.requester != NULL && (total == TOTAL_REMOVED + QUEUE_RULE_PURGE ||
                                                                total == TOTAL_REMOVED + QUEUE_RULE_SEEK);
    return (struct message_event){kind, .cause = (uint32_t)total,
                                  .user = event_text_of(is_requested ? q->recorder.requester : "")};
}

/* Records the end of the open messages below `end` that have one of the `states`, which are bits. */
static void end_open(struct served_queue *q, int64_t end, unsigned states, int64_t total)
{
    const struct range *r = range_set_from(&q->state->open, 0);
    for (unsigned i = 0; r != NULL && r->first < end && i < RANGES_MAX; i++) {
        struct message_event e = end_event(q, MESSAGE_ENDED, total);
        e.first = r->first;
        e.end = min_i64(end, r->end);
        e.deliveries = r->deliveries;
        if ((states & 1u << r->state) != 0)
            add(q, &e);
        r = range_set_from(&q->state->open, r->end);
    }
}

/* Adds the event for each run from its first offset to `end` that was not taken up out of order. */
static void add_unskipped(struct served_queue *q, struct message_event *e, int64_t end, unsigned *count)
{
    while (e->first < end && (*count)++ < RANGES_MAX) {
        const struct range *skipped = range_set_from(&q->state->skipped, e->first);
        e->end = skipped != NULL ? min_i64(skipped->first, end) : end;
        add(q, e);
        e->first = skipped != NULL ? skipped->end : end;
    }
}

/* Covers the records that no cursor has passed, and those that one has left to the timer. */
static void end_backlog(struct served_queue *q, int64_t end, int64_t total)
{
    const struct queue_state *s = q->state;
    struct message_event e = end_event(q, MESSAGE_BACKLOG_ENDED, total);
    unsigned count = 0;
    for (unsigned level = 0; level < s->levels; level = e.last_level + 1u) {
        e.level = e.last_level = (uint8_t)level;
        while (e.last_level + 1u < s->levels && s->next[e.last_level + 1] == s->next[level])
            e.last_level++;
        e.first = s->next[level];
        add_unskipped(q, &e, end, &count);
    }
    if (s->deferred > 0) {
        e.first = s->floor;
        e.level = 0;
        e.due_ms = q->leader->now_ms;
        add_unskipped(q, &e, min_i64(queue_state_highest_cursor(s), end), &count);
    }
}

static void note_state(struct served_queue *q, const struct range *r)
{
    const struct range *before = range_set_at(&q->state->open, r->first);
    if (before == NULL && r->reopened_ms != 0)
        add_for_range(q, r, &(struct message_event){.kind = MESSAGE_REOPENED});
    else if (before != NULL && before->state == r->state &&
             (r->state != MESSAGE_DELAYED || before->time_ms == r->time_ms))
        return;
    else if (r->state == MESSAGE_DELAYED && r->deliveries > 0)
        add_for_range(q, r, &(struct message_event){MESSAGE_WAITING, .other_ms = r->time_ms});
    else if (r->state == MESSAGE_MOVING && r->reason == 0 && r->detail_size > 0 && records_edits(q))
        add_for_range(q, r, &(struct message_event){MESSAGE_DEPARTING, .cause = DEPARTURE_EDITED});
    else if (r->state == MESSAGE_MOVING)
        add_for_range(q, r, &(struct message_event){MESSAGE_DEPARTING, .cause = r->reason});
}

void recorder_note_operation(struct served_queue *q, const struct operation *op)
{
    if (op->type == OPERATION_PUT && op->range.reopened_ms != 0)
        recorder_note_unread(q, op->range.end - 1);
    if (op->type == OPERATION_PUT && op->range.state != MESSAGE_LEASED && may_have_id(q, op->range.first)) {
        note_state(q, &op->range);
    } else if (op->type == OPERATION_SETTLE && may_have_id(q, op->settle.first)) {
        const struct range *r = range_set_at(&q->state->open, op->settle.first);
        struct message_event e = end_event(q, MESSAGE_ENDED, op->settle.total);
        e.first = op->settle.first;
        e.end = op->settle.end;
        e.deliveries = r != NULL && r->end >= e.end ? r->deliveries : 0;
        if (env_sabotaged(q->leader->log->env, SABOTAGE_END_MISNAMED))
            e.cause = TOTAL_ACKNOWLEDGED;
        if (!env_sabotaged(q->leader->log->env, SABOTAGE_END_UNRECORDED))
            add(q, &e);
    } else if ((op->type == OPERATION_PURGE || op->type == OPERATION_SEEK) && is_enabled(q)) {
        const bool is_purge = op->type == OPERATION_PURGE;
        const int64_t total =
            TOTAL_REMOVED + (is_purge || !served_queue_is_subscribed(q) ? QUEUE_RULE_PURGE : QUEUE_RULE_SEEK);
        end_open(q, op->restart.offset, is_purge ? 1u << MESSAGE_READY | 1u << MESSAGE_DELAYED : ~0u, total);
        end_backlog(q, op->restart.offset, total);
    }
}
