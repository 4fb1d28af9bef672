/* Appends entries to a log and rolls its segments. */
#include "node/base/assert.h"
#include "node/base/prefetch.h"
#include "node/storage/disk_reserve.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/log/log_prefetch.h"
#include "proto/util/memory.h"

/* Larger appends are split into several operations, so a flush can stop at its size limit. */
enum { OPERATION_BYTES = 1024 * 1024 };

/* ---- rolling ---- */

static void log_seal_segment(struct log *log, struct segment *s)
{
    struct log_operation *op = operation_create(OPERATION_SEAL, s, 0);

    op->position = s->end.position;
    op->is_background = true;
    segment_finish_index(s, &op->image);
    log_push_operation(log, op);
}

void log_start_segment(struct log *log)
{
    struct segment *old = log_active(log);
    struct segment_header header = {.base_index = log->end.index,
                                    .base_offset = log->end.offset,
                                    .previous_term = log->end.term,
                                    .created_ms = env_wall_ms(log->options.env),
                                    .raft_group_id = log->options.raft_group_id};

    if (old != NULL)
        log_seal_segment(log, old);
    struct segment *s = segment_create(log->options.env, &header);
    /* A segment that is rolled early belongs to a log that is mostly idle, and needs little preallocation. */
    if (old != NULL && old->end.position > log->options.segment_bytes / 2)
        s->writer.step = old->writer.step;
    log_add_segment(log, s);
    struct log_operation *op = operation_create(OPERATION_CREATE, s, 0);
    /* The replay can create any segment except the first one after a reset. */
    op->is_background = old != NULL || segment_is_the_very_first(s);
    log_push_operation(log, op);
}

/* Returns true if the batch deletes or evicts all existing records. The segment must then be
 * rolled, or the records and state entries in an idle partition's last segment would never be deleted. */
static bool log_batch_deletes_all(const struct log *log, const struct segment *s, const struct slice *batch)
{
    struct batch_control control;

    if (batch->size != BATCH_COMMAND_SIZE || batch_control_decode(batch->data, batch->size, &control) != 0 ||
        (control.type != BATCH_CONTROL_START && control.type != BATCH_CONTROL_EVICT) ||
        control.offset < log->end.offset)
        return false;
    /* The state entries of a segment without records can quote the records that the command deletes. */
    return s->end.offset > s->header.base_offset || s->end.position >= LOG_ROLL_MIN_BYTES ||
           (control.type == BATCH_CONTROL_START && control.offset > log->start_offset);
}

/* Returns true if the batch orders the compaction of records in the segment. Only sealed segments can be
 * rewritten. */
static bool log_batch_compacts(const struct segment *s, const struct slice *batch)
{
    struct batch_control control;

    if ((batch->size != BATCH_COMPACT_SIZE && batch->size != BATCH_COMMAND_SIZE) ||
        batch_control_decode(batch->data, batch->size, &control) != 0)
        return false;
    if (control.type == BATCH_CONTROL_RECLAIM)
        return control.offset > s->header.base_offset;
    return control.type == BATCH_CONTROL_COMPACT && control.compact.target_offset > s->header.base_offset;
}

static bool log_must_roll(const struct log *log, const struct segment *s, const struct slice *batch)
{
    if (s == NULL)
        return true;
    if (segment_is_empty(s))
        return false;
    if (s->end.position + batch->size > log->options.segment_bytes || log_batch_deletes_all(log, s, batch) ||
        log_batch_compacts(s, batch))
        return true;
    /* The local clock is good enough here, because rolling deletes nothing. The age is an absolute
     * difference: otherwise a segment created while the clock was set too far ahead would not be rolled for a
     * long time. */
    uint64_t now_ms = (uint64_t)env_wall_ms(log->options.env), created_ms = (uint64_t)s->header.created_ms;
    uint64_t distance_ms = now_ms > created_ms ? now_ms - created_ms : created_ms - now_ms;
    return log->options.segment_ms > 0 && distance_ms >= log->options.segment_ms;
}

/* ---- appending ---- */

static size_t control_payload_max(const struct log *log)
{
    return log->max_batch_bytes - BATCH_HEADER_SIZE - BATCH_CONTROL_BODY_SIZE;
}

static struct slice log_control_batch(const struct log *log, const struct log_entry *entry)
{
    struct batch_control control = {
        .type = entry->kind == LOG_BARRIER ? BATCH_CONTROL_BARRIER : BATCH_CONTROL_CHANGE,
        .index = entry->index,
        .term = entry->term,
        .next_offset = log->end.offset,
        .payload = entry->bytes.data,
        .payload_size = entry->bytes.size,
    };
    struct bytes encoded;

    ASSERT(entry->bytes.size <= control_payload_max(log));
    bytes_init(&encoded);
    batch_control_encode(&encoded, &control);
    struct slice batch = slice_copy(encoded.data, encoded.size);
    bytes_close(&encoded);
    return batch;
}

static bool entry_is_batch(const struct log_entry *entry)
{
    return entry->kind == LOG_DATA || entry->kind == LOG_GAP;
}

static struct slice log_entry_batch(const struct log *log, const struct log_entry *entry)
{
    ASSERT(entry->index == log->end.index);
    return entry_is_batch(entry) ? slice_ref(entry->bytes) : log_control_batch(log, entry);
}

static struct log_operation *log_write_operation(struct log *log, struct log_operation *op,
                                                 unsigned entries_left, const struct slice *batch)
{
    if (log_must_roll(log, log_active(log), batch)) {
        log_start_segment(log);
        op = NULL;
    }
    if (op != NULL && op->n < op->capacity && op->bytes + batch->size <= OPERATION_BYTES)
        return op;
    struct segment *s = log_active(log);
    op = operation_create(OPERATION_WRITE, s, entries_left);
    op->position = s->end.position;
    log_push_operation(log, op);
    return op;
}

/* Returns the file size up to which the segment may be preallocated. On a nearly full disk, a few logs would
 * otherwise take the reserve away from all others. */
static uint64_t log_allocation_limit(const struct log *log, const struct segment *s)
{
    if (log->options.reserve == NULL)
        return log->options.segment_bytes;
    uint64_t limit = s->end.position + disk_reserve_preallocation_max(log->options.reserve);
    return limit < log->options.segment_bytes ? limit : log->options.segment_bytes;
}

/* Adds the batch to the operation, the segment and the tail cache. Takes over the reference in `batch`. */
static void log_add_batch(struct log *log, struct log_operation *op, struct slice batch)
{
    enum { SMALL_ENTRY_BYTES = 4096 };
    struct segment *s = op->segment;
    struct log_position before = s->end;
    struct batch_header header;

    /* Continuity is checked here before the write, and again whenever the batch is read back. */
    int result = log_position_advance(&s->end, batch.data, batch.size, log->max_batch_bytes, false, &header);
    ASSERT(result == LOG_POSITION_ADVANCED && header.size == batch.size);
    segment_note_batch(s, &before, &header, batch.data);
    if (s->end.offset > before.offset)
        s->appended_ns = env_now_ns(log->options.env);
    log->end = s->end;
    op->slices[op->n++] = slice_ref(batch);
    op->bytes += batch.size;
    log->pending_bytes += batch.size;
    if (log->options.reserve != NULL)
        disk_reserve_charge(log->options.reserve, batch.size);
    op->limit = log_allocation_limit(log, s);
    op->last_index = s->end.index - 1;
    op->written_end = s->end.position;
    tail_push(&log->tail, &before, &s->end, &header, batch);
    /* Small appends cause large state entries too, and must not wait for the segment (decision 1). */
    if (batch.size > SMALL_ENTRY_BYTES && !tail_at(&log->tail, log->tail.count - 1)->is_state)
        op->bulk_bytes += batch.size;
}

static bool entry_continues(const struct log *log, const struct log_entry *entry, struct log_position *end)
{
    struct batch_header header;

    if (entry->index != end->index)
        return false;
    if (entry_is_batch(entry))
        return log_position_advance(end, entry->bytes.data, entry->bytes.size, log->max_batch_bytes, false,
                                    &header) == LOG_POSITION_ADVANCED &&
               header.size == entry->bytes.size && entry->term == end->term;
    if (entry->term < end->term || entry->bytes.size > control_payload_max(log))
        return false;
    end->term = entry->term;
    end->index++;
    return true;
}

unsigned log_continues(const struct log *log, const struct log_entry *entries, unsigned n)
{
    struct log_position end = log->end;
    unsigned fitting = 0;

    while (fitting < n && entry_continues(log, &entries[fitting], &end))
        fitting++;
    return fitting;
}

void log_prefetch(const struct log *log)
{
    prefetch_bytes(log, offsetof(struct log, reject_task)); /* An append needs no later field. */
}

void log_prefetch_end(const struct log *log)
{
    prefetch_bytes(log_active(log), sizeof(struct segment));
    if (log->tail.capacity > 0)
        prefetch_bytes(tail_at(&log->tail, log->tail.count), sizeof(struct tail_entry));
}

void log_append(struct log *log, struct log_append_req *req, const struct log_entry *entries, unsigned n,
                void (*cb)(struct log_append_req *req, int status))
{
    struct log_operation *op = NULL;

    ASSERT(n >= 1 && !log->closing);
    req->cb = cb;
    req->first_index = entries[0].index;
    req->last_index = entries[n - 1].index;
    list_init(&req->node);
    if (log->status != 0) {
        log_reject(log, req);
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        struct slice batch = log_entry_batch(log, &entries[i]);
        op = log_write_operation(log, op, n - i, &batch);
        op->journal_sequence = req->journal_sequence;
        op->drop_behind = req->drop_behind;
        log_add_batch(log, op, batch);
    }
    op->req = req;
    tail_evict(&log->tail, log->options.cache_bytes, log->written_index);
    log_schedule(log);
}
