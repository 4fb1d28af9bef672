/* Stores the letters that a source sends, each exactly once. */
#include "node/queue/move/mover_internal.h"

#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "proto/error.h"

static void respond(struct mover *m, struct queue_peer to, uint64_t source_log_id, int error)
{
    Flotilla__QueueMoved moved = FLOTILLA__QUEUE_MOVED__INIT;
    moved.target_log_id = m->log->id;
    const struct move_source *source = move_table_source(&m->committed, source_log_id);
    moved.committed_sequence = source != NULL ? source->sequence : 0;
    moved.is_rejected = source != NULL && source->is_rejected;
    moved.error = error;
    move_waits_report(m, &moved);
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.log_id = source_log_id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_MOVED;
    frame.moved = &moved;
    m->runtime->send(m->runtime->data, to, &frame, NULL, 0);
}

static bool is_valid(const Flotilla__QueueMove *move, const struct slice *batch, struct batch_header *header)
{
    struct batch_timestamps timestamps;
    return move->first_sequence > 0 && move->first_sequence < INT64_MAX && batch != NULL &&
           batch_validate(batch->data, batch->size, header, NULL) == 0 && header->attributes == 0 &&
           header->producer_id == -1 &&
           batch_validate_records(header, batch->data + BATCH_HEADER_SIZE, batch->size - BATCH_HEADER_SIZE,
                                  &timestamps, NULL) == 0;
}

/* Returns a new reference to a batch with `count` of the records, from the index `first` on. */
static struct slice part_of(const struct slice *batch, int32_t record_count, int32_t first, int32_t count)
{
    if (count == record_count)
        return slice_ref(*batch);
    struct batch_reader reader;
    int status = batch_reader_init(&reader, batch->data, batch->size, BATCH_MAX_SIZE);
    ASSERT(status == 0); /* The batch has been validated. */
    struct batch_builder builder;
    batch_builder_init(&builder);
    struct record r;
    for (int32_t i = 0; i < first + count && batch_reader_next(&reader, &r) == 1; i++)
        if (i >= first)
            batch_builder_add(&builder, r.timestamp_ms, r.key, r.key_size, r.value, r.value_size, r.headers,
                              r.header_count);
    struct slice part = move_batch_finish(&builder);
    batch_builder_close(&builder);
    batch_reader_close(&reader);
    return part;
}

static int propose(struct mover *m, uint64_t source_log_id, uint64_t sequence, const struct slice *batch)
{
    struct bytes operation;
    bytes_init(&operation);
    move_put_source(&operation, source_log_id, sequence, false);
    int status = m->engine.record_tied(m->engine.data, operation.data, operation.size, batch);
    if (status == 0)
        status = move_table_apply(&m->ahead, operation.data, operation.size);
    bytes_close(&operation);
    return status;
}

/* Proposes the records that the log does not have yet, as far as they fit. A new leader of the source, or one
 * that has more to send, repeats records with other batch boundaries. Returns 0 or the error for the source.
 */
static int store(struct mover *m, const Flotilla__QueueMove *move, struct batch_header header,
                 const struct slice *batch, bool *is_partial)
{
    uint64_t stored = move_table_source_sequence(&m->ahead, move->source_log_id);
    uint64_t repeated = stored >= move->first_sequence ? stored - move->first_sequence + 1 : 0;
    if (env_sabotaged(m->log->env, SABOTAGE_MOVE_REPEATED))
        repeated = 0;
    if (repeated >= (uint64_t)header.record_count)
        return 0;

    int32_t count = header.record_count - (int32_t)repeated;
    struct slice rest = part_of(batch, header.record_count, (int32_t)repeated, count);
    header.record_count = count;
    int32_t fitting = m->engine.count_fitting(m->engine.data, &header, &rest,
                                              move_waits_for_source(m, move->source_log_id));
    int status = ERR_QUEUE_FULL;
    if (fitting > 0) {
        uint64_t last = move->first_sequence + repeated + (uint64_t)fitting - 1;
        struct slice part = part_of(&rest, count, 0, fitting);
        status = m->runtime->admit_move != NULL
                     ? m->runtime->admit_move(m->runtime->data, m->log->id, part.size)
                     : 0;
        if (status == 0)
            status = propose(m, move->source_log_id, last > stored ? last : stored, &part);
        slice_unref(&part);
    }
    slice_unref(&rest);
    *is_partial = fitting < count;
    return status;
}

static bool is_committed(const struct mover *m, const struct move_source *source)
{
    return move_table_source_sequence(&m->committed, source->log_id) >= source->sequence;
}

void move_receive_respond(struct mover *m, struct queue_peer to, uint64_t source_log_id, int error)
{
    struct move_source *source = move_table_source(&m->ahead, source_log_id);
    if (source == NULL || is_committed(m, source)) {
        respond(m, to, source_log_id, error);
        return;
    }
    source->sender = to;
    source->error = error;
    if (list_empty(&source->node))
        list_push(&m->waiting_sources, &source->node);
}

void move_receive_batch(struct mover *m, struct queue_peer from, const Flotilla__QueueFrame *frame,
                        const struct slice *batch)
{
    const Flotilla__QueueMove *move = frame->move;
    struct batch_header header;
    bool is_partial = false;
    int status;
    if (!is_valid(move, batch, &header))
        respond(m, from, move->source_log_id, ERR_CORRUPT);
    else if (mover_log_was_deleted(m, move->source_log_id)) /* Its sequence number may have been removed. */
        respond(m, from, move->source_log_id, ERR_UNKNOWN_QUEUE);
    else if (frame->queue_id != 0)
        move_reopen_add(m, from, frame, batch);
    else if ((status = store(m, move, header, batch, &is_partial)) != 0)
        respond(m, from, move->source_log_id, status);
    else
        move_receive_respond(m, from, move->source_log_id, is_partial ? ERR_QUEUE_FULL : 0);
}

void move_receive_committed(struct mover *m)
{
    for (struct list *node = list_first(&m->waiting_sources), *next; node != &m->waiting_sources;
         node = next) {
        next = node->next;
        struct move_source *source = LIST_ITEM(node, struct move_source, node);
        if (is_committed(m, source)) {
            list_remove(node);
            respond(m, source->sender, source->log_id, source->error);
        }
    }
}
