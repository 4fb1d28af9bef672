/* Replays the committed entries of a queue log. */
#include "tests/sim/queues/replay.h"
#include "node/queue/dedup/recent_ids.h"
#include "node/queue/table/state_entry.h"
#include "proto/marker.h"
#include "proto/queue/death.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "tests/sim/clients/forgery.h"
#include "tests/sim/queues/policies.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CURSOR_CHECK_INTERVAL = 16 /* In entries. A mistake stays in the table, so a later check finds it. */
};

struct undecided_batch {
    struct batch_header header;
    struct slice bytes;
    struct arrival arrival;
};

static int compare_log(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = ((const struct log_model *)item)->id;
    return (a > b) - (a < b);
}

static int compare_queue(const void *key, const void *item)
{
    uint64_t a = *(const uint64_t *)key, b = ((const struct queue_model *)item)->definition->id;
    return (a > b) - (a < b);
}

struct log_model *replay_find(const struct queue_verifier *v, uint64_t log_id)
{
    return sorted_set_find(&v->logs, &log_id, compare_log);
}

void replay_add(struct queue_verifier *v, struct log_model *log)
{
    sorted_set_insert(&v->logs, &log->id, compare_log, log);
}

struct queue_model *replay_queue(const struct log_model *log, uint64_t queue_id)
{
    return sorted_set_find(&log->queues, &queue_id, compare_queue);
}

struct queue_model *replay_queue_at(const struct queue_verifier *v, const struct definition *d,
                                    uint32_t partition, int64_t offset)
{
    if (partition >= d->partitions)
        return NULL;
    const struct log_model *log =
        replay_find(v, offset >= INBOX_FIRST_OFFSET ? d->inbox_log_id : d->log_ids[partition]);
    return log != NULL ? replay_queue(log, d->id) : NULL;
}

size_t replay_slot(const struct log_model *log, int64_t offset)
{
    int64_t slot = offset;
    for (size_t i = 0; i < log->skip_count && offset > log->skips[i].first; i++)
        slot -= (offset < log->skips[i].last ? offset : log->skips[i].last) - log->skips[i].first;
    return (size_t)slot;
}

int64_t replay_next(const struct log_model *log, int64_t offset)
{
    for (size_t i = 0; i < log->skip_count; i++)
        if (offset >= log->skips[i].first && offset < log->skips[i].last)
            return log->skips[i].last + 1;
    return offset + 1;
}

int64_t replay_end(const struct log_model *log)
{
    int64_t end = (int64_t)(log->records.size / sizeof(struct record_model));
    for (size_t i = 0; i < log->skip_count; i++)
        end += log->skips[i].last - log->skips[i].first;
    return end;
}

int64_t replay_stable_end(const struct log_model *log)
{
    const struct undecided_batch *oldest = (const struct undecided_batch *)log->undecided.data;
    return log->undecided.size > 0 ? oldest->header.base_offset : replay_end(log);
}

const struct record_model *replay_record(const struct log_model *log, int64_t offset)
{
    return (const struct record_model *)log->records.data + replay_slot(log, offset);
}

struct copy *replay_copy(struct queue_model *q, int64_t offset)
{
    size_t missing = replay_slot(q->log, replay_end(q->log)) * sizeof(struct copy) - q->copies.size;
    if (missing > 0)
        memset(bytes_extend(&q->copies, missing), 0, missing);
    return (struct copy *)q->copies.data + replay_slot(q->log, offset);
}

bool replay_belongs(const struct queue_model *q, int64_t offset)
{
    const struct record_model *r = replay_record(q->log, offset);
    const struct definition *d = q->definition;
    return !r->is_hole && (q->log->is_private || d->color < 0 || d->color == r->color);
}

bool replay_is_unsettled(struct queue_model *q, int64_t offset)
{
    return offset >= q->unsettled_from && replay_belongs(q, offset) &&
           replay_copy(q, offset)->fate != FATE_SETTLED;
}

int64_t replay_oldest_record(struct queue_model *q)
{
    int64_t oldest = replay_end(q->log), oldest_record = oldest;
    for (int64_t offset = q->unsettled_from; offset < oldest_record; offset = replay_next(q->log, offset)) {
        if (replay_is_unsettled(q, offset) && offset + replay_copy(q, offset)->relocated_by < oldest_record) {
            oldest = offset;
            oldest_record = offset + replay_copy(q, offset)->relocated_by;
        }
    }
    return oldest;
}

static bool needs_record_below(struct queue_model *q, int64_t end)
{
    int64_t oldest = replay_oldest_record(q);
    return oldest < replay_end(q->log) && oldest + replay_copy(q, oldest)->relocated_by < end;
}

void replay_fail(const struct queue_model *q, int64_t offset, const char *format, ...)
{
    char text[256];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    VERIFIER_FAIL(q->log->verifier, "queue %s, log %s, index %" PRIu64 ": offset %" PRId64 " %s",
                  q->definition->name, q->log->name, q->log->index, offset, text);
}

/* ---- the whole queue ---- */

/* Advances `unsettled_from`. A size limit deletes records that no cursor has reached. */
static void pass_settled(struct queue_model *q)
{
    const struct log_model *log = q->log;
    for (; q->unsettled_from < replay_end(log); q->unsettled_from = replay_next(q->log, q->unsettled_from)) {
        bool is_lost =
            log->has_size_limit && q->unsettled_from < log->start_offset &&
            replay_copy(q, q->unsettled_from)->fate == FATE_BACKLOG &&
            q->unsettled_from < queue_state_lowest_cursor(queue_table_find(&log->table, q->definition->id));
        if (!is_lost && replay_is_unsettled(q, q->unsettled_from))
            return;
        verifier_count(log->verifier, "queue_messages_lost_to_size_limit", is_lost);
    }
}

void replay_check_start(struct log_model *log, int64_t offset)
{
    if (offset <= log->start_offset)
        return;
    log->start_offset = offset;
    verifier_count(log->verifier, "queue_logs_trimmed", log->is_private);
    for (size_t i = 0; i < log->queues.count && !log->has_size_limit; i++) {
        struct queue_model *q = log->queues.items[i];
        /* A node that restarts with older metadata reopens a deleted log, whose files may be partly gone. */
        if (needs_record_below(q, offset) && !q->definition->is_deleted)
            replay_fail(q, replay_oldest_record(q), "is not settled, but a replica starts at %" PRId64,
                        offset);
    }
}

void replay_note_clock(struct log_model *log, int64_t time_ms, int64_t wall_ms)
{
    log->latest_ms = max_i64(log->latest_ms, time_ms);
    log->lag_ms = max_i64(log->lag_ms, wall_ms - time_ms);
}

int64_t replay_time_ms(const struct log_model *log, int64_t offset)
{
    return replay_record(log, offset)->facts.timestamp_ms - log->lag_ms;
}

int64_t replay_due_ms(const struct queue_model *q, int64_t offset)
{
    const struct message_facts *facts = &replay_record(q->log, offset)->facts;
    const int64_t delay_ms = q->definition->settings.delay_ms;
    if ((q->definition->rules & RULE_REAPPLIES_DELAY) == 0)
        return facts->due_ms;
    return delay_ms > 0 ? replay_time_ms(q->log, offset) + delay_ms : 0;
}

bool replay_may_have_affinity(const struct queue_model *q)
{
    const struct definition *d = q->definition;
    return q->had_affinity || d->settings.key_affinity != KEY_AFFINITY_NONE || d->has_changed_affinity ||
           holders_model_had_affinity(&q->log->holders, d->id);
}

static bool is_taken_up(const struct queue_model *q, const struct queue_state *s, int64_t offset)
{
    const struct message_facts *facts = &replay_record(q->log, offset)->facts;
    const struct queue_settings *settings = &q->definition->settings;
    uint32_t level = facts->priority < 0 ? settings->default_priority : (uint32_t)facts->priority;
    bool is_deferred = replay_due_ms(q, offset) > 0 && !settings->ordered_by_key &&
                       offset >= queue_state_backlog_offset(s) &&
                       due_position_before(s->timer, (struct due_position){facts->due_ms, offset});
    return offset < s->floor || range_set_at(&s->skipped, offset) != NULL ||
           (offset < s->next[level < s->levels ? level : s->levels - 1] && !is_deferred);
}

void replay_check_cursors(struct queue_model *q)
{
    const struct log_model *log = q->log;
    const struct queue_state *s = queue_table_find(&log->table, q->definition->id);
    int64_t from = q->unsettled_from > log->start_offset ? q->unsettled_from : log->start_offset;
    int64_t end = s->skipped.count > 0 ? replay_end(log) : queue_state_highest_cursor(s);
    if (end > replay_end(log)) {
        replay_fail(q, end, "is a cursor's position, beyond the end of the log");
        return;
    }
    for (int64_t offset = from; offset < end; offset = replay_next(q->log, offset)) {
        int fate = replay_copy(q, offset)->fate;
        if (fate != FATE_BACKLOG && !is_taken_up(q, s, offset))
            replay_fail(q, offset, "is open or settled, but will be taken up again");
        if (fate == FATE_BACKLOG && replay_is_unsettled(q, offset) && is_taken_up(q, s, offset))
            replay_fail(q, offset, "was passed, but is neither open nor settled");
    }
}

/* ---- state entries ---- */

static void add_queue(struct log_model *log, const struct operation *op)
{
    const struct definition *d = catalog_find(&log->verifier->catalog, op->queue_id);
    if (d == NULL) /* The queue was deleted before the catalog saw it. */
        return;
    struct queue_model *q = memory_zalloc(sizeof(*q));
    *q = (struct queue_model){.log = log, .definition = d, .unsettled_from = op->create.offset};
    q->start_offset = op->create.offset;
    sorted_set_insert(&log->queues, &d->id, compare_queue, q);
    int64_t first_offset = 0;
    for (size_t i = 0; i < log->skip_count && log->skips[i].first == first_offset; i++)
        first_offset = log->skips[i].last + 1;
    if (log->is_private && op->create.offset != 0 && op->create.offset != first_offset)
        replay_fail(q, op->create.offset, "is the start of a new private queue");
    if (d->settings.start_time_ms != QUEUE_NO_LIMIT)
        verifier_count(log->verifier, "queues_started_by_time", 1);
}

static bool is_committed(const struct queue_model *q, int64_t end)
{
    if (end > replay_end(q->log))
        replay_fail(q, end - 1, "is named by an operation, but is not in the log");
    return end <= replay_end(q->log);
}

static void change_fates(struct queue_model *q, const struct operation *op)
{
    if (op->type == OPERATION_PUT && is_committed(q, op->range.end)) {
        for (int64_t offset = op->range.first; offset < op->range.end; offset = replay_next(q->log, offset)) {
            times_note_put(q, offset, &op->range);
            fates_open(q, offset, &op->range);
        }
    } else if (op->type == OPERATION_EDIT && is_committed(q, op->range.end)) {
        fates_edit(q, &op->range);
    } else if (op->type == OPERATION_SETTLE && is_committed(q, op->settle.end)) {
        for (int64_t offset = op->settle.first; offset < op->settle.end;
             offset = replay_next(q->log, offset)) {
            times_note_end(q, offset, (enum queue_total)op->settle.total);
            fates_settle(q, offset, (enum queue_total)op->settle.total);
        }
    } else if (op->type == OPERATION_RELOCATION && is_committed(q, op->relocation.end)) {
        if (needs_record_below(q, op->relocation.end))
            replay_fail(q, replay_oldest_record(q), "is voided by a relocation without a copy");
    } else if (op->type == OPERATION_SEEK && is_committed(q, op->offset)) {
        fates_seek(q, op->offset);
    } else if (op->type == OPERATION_PURGE && is_committed(q, op->offset)) {
        for (int64_t offset = q->unsettled_from; offset < op->offset; offset = replay_next(q->log, offset)) {
            int fate = replay_copy(q, offset)->fate;
            if (replay_is_unsettled(q, offset) && fate != MESSAGE_LEASED && fate != MESSAGE_MOVING)
                fates_settle(q, offset, TOTAL_REMOVED + QUEUE_RULE_PURGE);
        }
    }
}

static void execute(struct log_model *log, const struct operation *op)
{
    struct queue_verifier *v = log->verifier;
    struct queue_model *q = replay_queue(log, op->queue_id);
    if (q != NULL) {
        change_fates(q, op);
        events_check(q, op);
    }
    if (queue_table_has_deleted(&log->table, op->queue_id))
        VERIFIER_FAIL(v, "log %s, index %" PRIu64 ": the deleted queue %" PRIu64 " returns", log->name,
                      log->index, op->queue_id);
    if (queue_table_execute(&log->table, op) != 0) {
        VERIFIER_FAIL(v, "log %s, index %" PRIu64 ": operation %d does not fit the committed state",
                      log->name, log->index, op->type);
    } else if (op->type == OPERATION_CREATE) {
        add_queue(log, op);
    } else if (op->type == OPERATION_DROP && q != NULL) {
        if (!q->definition->is_deleted)
            replay_fail(q, 0, "is dropped with a queue that was not deleted");
        sorted_set_remove(&log->queues, &op->queue_id, compare_queue);
    }
}

static void check_queue(struct queue_model *q)
{
    const struct log_model *log = q->log;
    const struct queue_state *s = queue_table_find(&log->table, q->definition->id);
    pass_settled(q);
    policies_note_arrivals(q);
    totals_check_state(q);
    /* Order by key or by offset, affinity, and a search that has parked a message at the back, may exceed the
     * limit by the one message that unblocks the others. */
    bool has_keys = q->definition->settings.ordered_by_key || replay_may_have_affinity(q);
    if (s->open.messages - s->open.waiting >
        log->open_limit + (has_keys || q->had_selector) + ((s->flags & QUEUE_IGNORED_DELAYS) != 0))
        replay_fail(q, q->unsettled_from, "is one of %" PRIu64 " open messages", s->open.messages);
    int64_t in_flight = (int64_t)s->open.messages_in[MESSAGE_LEASED],
            limit = q->definition->settings.max_in_flight;
    if (limit != QUEUE_NO_LIMIT && in_flight > limit)
        replay_fail(q, q->unsettled_from, "starts %" PRId64 " leases, which exceed max-in-flight", in_flight);
    if (log->index % CURSOR_CHECK_INTERVAL == 0)
        replay_check_cursors(q);
}

static void execute_entry(struct log_model *log, const struct state_entry *entry)
{
    struct reader r;
    struct operation op;
    log->is_entry_large = entry->table_size > 200 * 1024;
    reader_init(&r, entry->table_operations, entry->table_size);
    while (reader_left(&r) > 0 && operation_decode(&r, &op) == 0)
        execute(log, &op);
    for (size_t i = 0; i < log->queues.count; i++)
        check_queue(log->queues.items[i]);
}

static void discard_tied(struct log_model *log)
{
    verifier_count(log->verifier, "queue_tied_entries_without_batch", log->tied.size > 0);
    bytes_clear(&log->tied);
}

void replay_apply_state(struct log_model *log, uint64_t index, const void *bytes, size_t size)
{
    struct state_entry entry;
    if (index <= log->index)
        return;
    log->index = index;
    discard_tied(log);
    /* An empty entry replaces a lost one, which the operator accepts only if it was never committed. */
    if (size == 0 || recent_ids_kind_of(bytes, size) != ID_KINDS)
        return;
    if (state_entry_decode(bytes, size, &entry) != 0)
        VERIFIER_FAIL(log->verifier, "log %s, index %" PRIu64 ": malformed state entry", log->name, index);
    else if (entry.is_tied)
        bytes_append(&log->tied, bytes, size);
    else
        execute_entry(log, &entry);
}

/* ---- batches ---- */

static void check_headers(struct log_model *log, const struct record *record, const struct tracked_message *m)
{
    const struct record_header *forged = forgery_find(record);
    bool has_bcc = message_header(record, HEADER_BCC) != NULL;
    verifier_count(log->verifier, "queue_bcc_keys_stored", has_bcc);
    if (forged != NULL)
        VERIFIER_FAIL(log->verifier, "log %s: offset %" PRId64 " has the forged header %.*s", log->name,
                      record->offset, (int)forged->key_size, forged->key);
    if (m != NULL && has_bcc != (m->has_bcc && log->is_private) && (has_bcc || !m->may_lose_bcc))
        VERIFIER_FAIL(log->verifier, "log %s: offset %" PRId64 " %s BCC keys", log->name, record->offset,
                      has_bcc ? "must not have" : "has lost its");
}

static void add_record(struct log_model *log, const struct record *record)
{
    struct record_model r = {.message = messages_identify(log->verifier, record->value, record->value_size)};
    int64_t color = -1;
    check_headers(log, record, r.message);
    message_facts_of(record, &r.facts);
    message_header_number(message_header(record, HEADER_COLOR), &color);
    r.color = (int)color;
    const struct record_header *origin = message_header(record, HEADER_DEAD_QUEUE);
    r.is_dead_letter = origin != NULL;
    if (origin != NULL) {
        char name[SIM_QUEUE_NAME_SIZE];
        snprintf(name, sizeof(name), "%.*s", (int)origin->value_size, origin->value);
        r.origin = catalog_first_named(&log->verifier->catalog, name);
    }
    r.has_searched_key = record->key_size >= strlen(SEARCHED_KEY) &&
                         memcmp(record->key, SEARCHED_KEY, strlen(SEARCHED_KEY)) == 0;
    r.has_traceparent = message_header(record, "traceparent") != NULL;
    r.version = message_version(record);
    r.is_relocated = message_header_number(message_header(record, HEADER_RELOCATED), &r.facts.timestamp_ms);
    bytes_append(&log->records, &r, sizeof(r));
}

/* Follows a record that belongs to no transaction, or whose transaction has committed. */
static void accept_record(struct log_model *log, const struct record *record, struct arrival *arrival)
{
    const struct record_model r = *replay_record(log, record->offset);
    arrival->record = record;
    arrival->time_ms = replay_time_ms(log, record->offset);
    bool is_inbox = arrival->owner != NULL && arrival->owner->inbox_log_id == log->id;
    if (r.message != NULL)
        messages_stored_at(r.message, log->partition, record->offset + (is_inbox ? INBOX_FIRST_OFFSET : 0));
    if (!arrival->is_move && arrival->owner != NULL && arrival->owner->settings.delay_ms > 0 &&
        r.facts.due_ms == 0 && message_header(record, HEADER_DEAD_QUEUE) == NULL)
        VERIFIER_FAIL(log->verifier, "log %s: offset %" PRId64 " lacks the delay of its queue", log->name,
                      record->offset);
    if (r.is_relocated && log->queues.count > 0)
        fates_relocation(log->queues.items[0], record->offset);
    else if (!r.is_relocated && r.message != NULL && (arrival->owner != NULL || !log->is_private))
        messages_arrived(log->verifier, r.message, arrival);
}

static void decide_batch(struct log_model *log, struct undecided_batch *b, bool commits)
{
    struct batch_reader reader;
    batch_reader_init(&reader, b->bytes.data, b->bytes.size, BATCH_MAX_SIZE);
    for (struct record record; batch_reader_next(&reader, &record) == 1;) {
        if (commits)
            accept_record(log, &record, &b->arrival);
        else
            ((struct record_model *)log->records.data)[replay_slot(log, record.offset)].is_hole = true;
    }
    verifier_count(log->verifier, "queue_batches_aborted", !commits);
    batch_reader_close(&reader);
    slice_unref(&b->bytes);
}

static void apply_marker(struct log_model *log, const struct marker *marker)
{
    struct undecided_batch *batches = (struct undecided_batch *)log->undecided.data;
    size_t kept = 0;
    for (size_t i = 0; i < log->undecided.size / sizeof *batches; i++) {
        if (batches[i].header.producer_id == marker->producer_id)
            decide_batch(log, &batches[i], marker->commits);
        else
            batches[kept++] = batches[i];
    }
    log->undecided.size = kept * sizeof *batches;
    bytes_append(&log->records, &(struct record_model){.is_hole = true}, sizeof(struct record_model));
}

static void apply_skip(struct log_model *log, int64_t first, int64_t end)
{
    if (log->skip_count == sizeof log->skips / sizeof *log->skips) {
        VERIFIER_FAIL(log->verifier, "log %s, index %" PRIu64 ": the log keeps skipping", log->name,
                      log->index);
        return;
    }
    log->skips[log->skip_count].first = first;
    log->skips[log->skip_count++].last = end - 1;
    bytes_append(&log->records, &(struct record_model){.is_hole = true}, sizeof(struct record_model));
}

void replay_begin_at(struct log_model *log, int64_t offset)
{
    if (offset > 0)
        apply_skip(log, 0, offset);
}

/* A request names a message by its queue's name and its position, and can arrive at any later time. */
static void check_first_position(struct log_model *log, const struct definition *owner, int64_t offset)
{
    struct queue_verifier *v = log->verifier;
    const int64_t position = offset + (owner->inbox_log_id == log->id ? INBOX_FIRST_OFFSET : 0);
    for (size_t at = 0; catalog_at(&v->catalog, at) != owner; at++) {
        const struct definition *d = catalog_at(&v->catalog, at);
        const struct queue_model *q = d->keeps_name && strcmp(d->name, owner->name) == 0
                                          ? replay_queue_at(v, d, log->partition, position)
                                          : NULL;
        verifier_count(v, "queue_names_reused", q != NULL);
        if (q != NULL && q->log->is_private && offset < replay_end(q->log) &&
            !replay_record(q->log, offset)->is_hole)
            VERIFIER_FAIL(v, "log %s: offset %" PRId64 " has named a message of an earlier queue %s",
                          log->name, offset, d->name);
    }
}

static const struct definition *owner_of(const struct log_model *log)
{
    return log->is_private ? catalog_owner_of_log(&log->verifier->catalog, log->id) : NULL;
}

void replay_apply_batch(struct log_model *log, uint64_t index, const struct slice *batch)
{
    struct batch_reader reader;
    struct record record;
    struct state_entry tied;
    if (index <= log->index)
        return;
    if (index != log->index + 1)
        discard_tied(log);
    log->index = index;
    if (batch_reader_init(&reader, batch->data, batch->size, BATCH_MAX_SIZE) != 0 ||
        reader.header.base_offset != replay_end(log)) {
        VERIFIER_FAIL(log->verifier, "log %s, index %" PRIu64 ": the batch does not continue the log",
                      log->name, index);
        return;
    }
    struct arrival arrival = {.log_id = log->id,
                              .owner = owner_of(log),
                              .is_move = log->tied.size > 0,
                              .latest_ms = log->latest_ms};
    struct marker marker;
    bool is_marker = batch_is_marker(&reader.header) && marker_decode(batch->data, batch->size, &marker) == 0;
    bool is_undecided = !is_marker && batch_is_transactional(&reader.header);
    if (batch_is_skip(&reader.header))
        apply_skip(log, reader.header.base_offset, batch_next_offset(&reader.header));
    if (is_marker)
        apply_marker(log, &marker);
    while (!is_marker && batch_reader_next(&reader, &record) == 1) {
        if (!log->has_records && arrival.owner != NULL)
            check_first_position(log, arrival.owner, record.offset);
        log->has_records = true;
        add_record(log, &record);
        if (!is_undecided)
            accept_record(log, &record, &arrival);
    }
    if (is_undecided) {
        const struct undecided_batch b = {reader.header, slice_copy(batch->data, batch->size), arrival};
        bytes_append(&log->undecided, &b, sizeof b);
    }
    batch_reader_close(&reader);
    if (log->tied.size > 0 && state_entry_decode(log->tied.data, log->tied.size, &tied) == 0)
        execute_entry(log, &tied);
    bytes_clear(&log->tied);
}

const struct record_model *replay_any_dead_letter(struct queue_verifier *v, const struct definition **queue,
                                                  struct message_ref *ref)
{
    const struct record_model *found = NULL;
    uint64_t seen = 0;
    for (size_t i = 0; i < v->logs.count; i++) {
        struct log_model *log = v->logs.items[i];
        struct queue_model *q = log->is_private && log->queues.count > 0 ? log->queues.items[0] : NULL;
        if (q == NULL || q->definition->is_deleted)
            continue;
        for (int64_t offset = q->unsettled_from; offset < replay_end(log);
             offset = replay_next(q->log, offset)) {
            const struct record_model *r = replay_record(log, offset);
            if (!r->is_dead_letter || r->message == NULL || r->message->source == NULL ||
                !replay_is_unsettled(q, offset) || replay_copy(q, offset)->fate == MESSAGE_LEASED ||
                sim_random(v->cluster->sim, ++seen) != 0)
                continue;
            found = r;
            *queue = q->definition;
            *ref = (struct message_ref){
                log->partition,
                .offset = offset + (q->definition->inbox_log_id == log->id ? INBOX_FIRST_OFFSET : 0)};
        }
    }
    return found;
}
