/* Adds checkpoints to the index file of the active segment as it is synced, which limits both the scan after
 * a crash and the entries in memory (decision 8). */
#include "node/base/assert.h"
#include "node/env/thresholds.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

enum {
    /* These distances are multiples of the gap between two entries. */
    CHECKPOINT_GAPS = 16,
    RESIDENT_GAPS = 32,
    RECENT_SPANS = 8,
};

/* ---- checkpoints ---- */

/* Returns the checkpoint after `op`, or zeros unless that is a write to `s` which no truncation has cut. */
static struct index_record checkpoint_after(const struct log *log, const struct segment *s,
                                            const struct log_operation *op)
{
    struct batch_header header;

    if (op->kind != OPERATION_WRITE || op->segment != s || op->written_end != op->position + op->bytes)
        return (struct index_record){0};
    const struct slice *last = &op->slices[op->n - 1];
    struct index_record checkpoint = {.at = log_position_after(log, op->last_index),
                                      .fingerprint = s->fingerprint};
    int status = batch_header_decode(last->data, last->size, last->size, &header);
    ASSERT(status == 0 && checkpoint.at.position == op->written_end);
    checkpoint.fingerprint.has_last = true;
    checkpoint.fingerprint.last_position = op->written_end - last->size;
    checkpoint.fingerprint.last_crc = header.crc;
    return checkpoint;
}

void log_index_begin_flush(struct log *log)
{
    struct flush *r = &log->flush;
    struct segment *s = log_active(log);

    r->active = s != NULL ? segment_ref(s) : NULL;
    if (s == NULL)
        return;
    if (!list_empty(&r->operations))
        log->flushed =
            checkpoint_after(log, s, LIST_ITEM(list_last(&r->operations), struct log_operation, node));
    else if (log->flushed.at.position != s->written)
        return; /* That write has failed, or the segment was rolled. */
    /* Appends wait for a direct flush, so few of those write the index. */
    uint64_t distance = segment_index_gap(r->env) * (log->flush_kind == FLUSH_DIRECT ? CHECKPOINT_GAPS : 1);
    if (!r->syncs || log->flushed.at.position < s->index.stored_position + distance)
        return;
    segment_checkpoint_index(s, log->flushed, &r->index_records);
    env_threshold_exceeded(r->env, THRESHOLD_SEGMENT_INDEX);
}

void log_index_end_flush(struct log *log)
{
    struct flush *r = &log->flush;
    uint64_t end = log->flushed.at.position;

    if (r->index_records.size > 0)
        segment_index_release(&r->active->index,
                              end - min_u64(end, RESIDENT_GAPS * segment_index_gap(r->env)));
    /* Recovery can use a checkpoint only if the file has all earlier aborts. */
    if (r->index_records.size > 0 && !r->is_indexed)
        r->active->index.stored_aborts = 0;
    bytes_close(&r->index_records);
    bytes_init(&r->index_records);
    if (r->active != NULL)
        segment_unref(r->active);
    r->active = NULL;
}

/* ---- lookups on the loop ---- */

/* Freed together with the cursors, whenever a segment is truncated, replaced or removed. */
struct recent_spans {
    unsigned count;
    const struct segment *segments[RECENT_SPANS];
    struct index_span spans[RECENT_SPANS];
};

struct index_span log_find_span(const struct log *log, const struct segment *s, struct index_key key)
{
    struct index_span span = {segment_begin(s), s->end};

    if (segment_index_narrow(&s->index, key, &span))
        return span;
    if (log->recent_spans == NULL)
        ((struct log *)log)->recent_spans = memory_zalloc(sizeof(*log->recent_spans));
    struct recent_spans *recent = log->recent_spans;
    for (unsigned i = 0; i < RECENT_SPANS; i++)
        if (recent->segments[i] == s && index_key_follows(key, &recent->spans[i].from) &&
            !index_key_follows(key, &recent->spans[i].to))
            return recent->spans[i];
    unsigned slot = recent->count++ % RECENT_SPANS;
    recent->segments[slot] = s;
    recent->spans[slot] = segment_find(s, log->directory, key);
    return recent->spans[slot];
}
