#include "node/archive/clone/replay.h"
#include "node/partition/producer_snapshot.h"
#include "node/partition/producers/chain.h"
#include "node/partition/producers/producer_users.h"
#include "node/partition/skips.h"
#include "node/queue/table/state_entry.h"
#include "proto/error.h"
#include "proto/marker.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

void replay_close(struct replay *r)
{
    sorted_set_clear(&r->transactions, free);
    id_table_clear(&r->ids);
    queue_table_clear(&r->queues);
    recent_ids_clear(&r->recent_ids);
    bytes_close(&r->tied);
    removal_state_clear(&r->removals);
    offset_set_clear(&r->skips);
    remote_log_close(&r->remote);
    if (r->chains != NULL)
        producer_table_destroy(r->chains);
    r->chains = NULL;
}

static struct producer_table *chains_of(struct replay *r)
{
    if (r->chains == NULL)
        r->chains = producer_table_create(0, &r->chain_count);
    return r->chains;
}

/* ---- transactions ---- */

static int compare_producer(const void *key, const void *item)
{
    int64_t a = *(const int64_t *)key, b = ((const struct open_transaction *)item)->producer_id;
    return (a > b) - (a < b);
}

static void open_transaction(struct replay *r, struct open_transaction t)
{
    if (sorted_set_find(&r->transactions, &t.producer_id, compare_producer) == NULL)
        sorted_set_insert(&r->transactions, &t.producer_id, compare_producer, memory_dup(&t, sizeof t));
}

static int apply_to_coordinator(struct replay *r, const struct slice *batch)
{
    struct batch_reader reader;
    struct record record;
    if (batch_reader_init(&reader, batch->data, batch->size, BATCH_MAX_SIZE) != 0)
        return ERR_CORRUPT;
    while (batch_reader_next(&reader, &record) == 1)
        (void)id_table_apply(&r->ids, &record, 0); /* A coordinator skips an invalid record too. */
    batch_reader_close(&reader);
    return 0;
}

/* ---- queues, by the rules of node/queue/engine.c ---- */

static int execute_state(struct replay *r, const void *data, size_t size)
{
    struct state_entry entry;
    int status = state_entry_decode(data, size, &entry);
    if (status != 0)
        return status;
    return queue_table_apply(&r->queues, entry.table_operations, entry.table_size, NULL, NULL);
}

static int apply_to_queues(struct replay *r, const struct batch_control *control)
{
    struct state_entry entry;
    r->tied.size = 0;
    if (state_entry_decode(control->payload, control->payload_size, &entry) != 0 || !entry.is_tied)
        return execute_state(r, control->payload, control->payload_size);
    bytes_append(&r->tied, control->payload, control->payload_size);
    r->tied_index = control->index;
    return 0;
}

static int restore_queues(struct replay *r, ProtobufCBinaryData state)
{
    struct engine_snapshot s;
    if (engine_snapshot_decode(state.data, state.len, &s) != 0 ||
        recent_ids_restore(&r->recent_ids, s.ids[ID_OF_MESSAGE].data, s.ids[ID_OF_MESSAGE].size) != 0)
        return ERR_CORRUPT;
    if (r->queue_id == 0)
        return 0;
    bytes_append(&r->tied, s.tied, s.tied_size);
    r->tied_index = s.tied_index;
    return queue_table_apply(&r->queues, s.table, s.table_size, NULL, NULL);
}

void replay_decide_ids(struct replay *r, int64_t producer_id, bool commits)
{
    recent_ids_decide(&r->recent_ids, producer_id, commits);
}

void replay_commit_prepared(struct replay *r, int64_t producer_id)
{
    const struct queue_state *q = queue_table_find(&r->queues, r->queue_id);
    const struct range *range;
    for (int64_t offset = 0; q != NULL && (range = range_set_from(&q->open, offset)) != NULL;) {
        const struct operation op = {OPERATION_SETTLE, q->id,
                                     .settle = {range->first, range->end, TOTAL_ACKNOWLEDGED}};
        offset = range->end;
        if (range->prepared_by == (uint64_t)producer_id + 1 && !range->is_prepared_rejection)
            (void)queue_table_execute(&r->queues, &op);
    }
}

/* A message that was being redriven continues the wait that the redrive interrupted. */
static void release(struct range *r)
{
    bool waits = r->state == MESSAGE_MOVING && r->duration_ms > 0;
    if (waits) {
        r->state = MESSAGE_DELAYED;
        r->time_ms = r->duration_ms < INT64_MAX - r->time_ms ? r->time_ms + r->duration_ms : INT64_MAX;
        r->duration_ms = r->deliveries > 0 ? r->duration_ms : 0;
    } else if (r->state == MESSAGE_LEASED || r->state == MESSAGE_MOVING) {
        r->state = MESSAGE_READY;
        r->time_ms = r->duration_ms = 0;
    }
    r->holder = (struct holder_id){0};
    r->target_queue_id = r->detail_size = r->reason = 0;
    r->prepared_by = r->prepared_epoch = 0;
    r->is_prepared_rejection = false;
    r->detail = NULL;
}

static void encode_queue(const struct replay *r, uint64_t queue_id, struct bytes *out)
{
    struct bytes archived = {0};
    struct reader in;
    struct operation op;
    queue_table_snapshot(&r->queues, &archived);
    reader_init(&in, archived.data, archived.size);
    while (reader_left(&in) > 0 && operation_decode(&in, &op) == 0) {
        if (op.queue_id != r->queue_id || op.type == OPERATION_OWNER || op.type == OPERATION_CONSUMER ||
            op.type == OPERATION_READER || op.type == OPERATION_FENCE || op.type == OPERATION_COUNT ||
            op.type == OPERATION_BACKLOG || op.type == OPERATION_PERIOD)
            continue;
        op.queue_id = queue_id;
        if (op.type == OPERATION_FLAGS)
            op.flags =
                (op.flags & (QUEUE_HOLDS_LOG | QUEUE_HAS_MARKERS | QUEUE_IGNORED_DELAYS)) | QUEUE_RESTORED;
        if (op.type == OPERATION_PUT)
            release(&op.range);
        operation_encode(&op, out);
    }
    const struct queue_state *q = queue_table_find(&r->queues, r->queue_id);
    if (q != NULL) { /* The totals of the clone begin with its unsettled messages. */
        int64_t settled = q->passed - (int64_t)(q->deferred + q->open.messages - q->skipped.messages);
        op = (struct operation){OPERATION_COUNT, queue_id, .count = {TOTAL_IGNORED, max_i64(settled, 0)}};
        operation_encode(&op, out);
    }
    bytes_close(&archived);
}

static void encode_engine(const struct replay *r, uint64_t queue_id, struct bytes *out)
{
    struct bytes table = {0}, ids = {0};
    if (queue_table_find(&r->queues, r->queue_id) != NULL)
        encode_queue(r, queue_id, &table);
    recent_ids_snapshot(&r->recent_ids, &ids);
    const struct engine_snapshot s = {
        .table = table.data, .table_size = table.size, .ids[ID_OF_MESSAGE] = {ids.data, ids.size}};
    if (table.size + ids.size > 0)
        engine_snapshot_encode(&s, out);
    bytes_close(&ids);
    bytes_close(&table);
}

/* ---- snapshots and entries ---- */

static int restore_state(struct replay *r, const Flotilla__PartitionState *state)
{
    r->start_offset = state->log_start_offset;
    for (size_t i = 0; i < state->n_producers; i++) {
        const Flotilla__ProducerRecord *p = state->producers[i];
        if (producer_is_chained(p->producer_id) && producer_snapshot_load(chains_of(r), p, 0) != 0)
            return ERR_CORRUPT;
        if (p->transactions != NULL && p->transactions->first_offset >= 0)
            open_transaction(r, (struct open_transaction){p->producer_id, (int16_t)p->producer_epoch,
                                                          p->transactions->first_offset});
    }
    if (r->is_coordinator)
        return id_table_restore(&r->ids, state->application.data, state->application.len, 0);
    if (state->queues.len > 0 && restore_queues(r, state->queues) != 0)
        return ERR_CORRUPT;
    if (removal_state_decode(&r->removals, state->removals.data, state->removals.len) != 0)
        return ERR_CORRUPT;
    if (remote_log_decode(&r->remote, state->remote.data, state->remote.len) != 0)
        return ERR_CORRUPT;
    if (skips_decode(&r->skips, state->skips.data, state->skips.len) != 0)
        return ERR_CORRUPT;
    r->has_had_markers = state->has_had_markers;
    r->evicted_offset = state->evicted_offset;
    return compaction_decode(&r->compaction, state->compaction);
}

int replay_snapshot(struct replay *r, struct slice record)
{
    Flotilla__SnapshotRecord *snapshot = flotilla__snapshot_record__unpack(NULL, record.size, record.data);
    if (snapshot == NULL)
        return ERR_CORRUPT;
    Flotilla__PartitionState *state =
        flotilla__partition_state__unpack(NULL, snapshot->state.len, snapshot->state.data);
    int status = state != NULL ? restore_state(r, state) : ERR_CORRUPT;
    r->snapshot_index = snapshot->index;
    flotilla__partition_state__free_unpacked(state, NULL);
    flotilla__snapshot_record__free_unpacked(snapshot, NULL);
    return status;
}

static int apply_state(struct replay *r, const struct batch_control *control)
{
    const unsigned char *entry = control->payload;
    size_t size = control->payload_size;
    if (size == 0) {
        r->tied.size = 0;
        queue_table_doubt(&r->queues, control->next_offset);
        return 0;
    }
    switch (batch_state_kind_of(entry, size)) {
    case BATCH_STATE_QUEUE:
    case BATCH_STATE_TIED:
        return r->queue_id != 0 ? apply_to_queues(r, control) : 0;
    case BATCH_STATE_IDS:
    case BATCH_STATE_KEPT:
        if (recent_ids_kind_of(entry, size) != ID_OF_MESSAGE)
            return 0; /* A clone has no producers, and so no idempotency keys. */
        return recent_ids_apply_entry(&r->recent_ids, control->index, entry, size);
    case BATCH_STATE_REMOVAL:
        return removal_state_apply(&r->removals, entry, size, r->start_offset, NULL, NULL);
    case BATCH_STATE_REMOTE: {
        int status = remote_log_apply(&r->remote, entry, size);
        return status == ERR_UNSUPPORTED_VERSION ? status : 0; /* As on a replica. */
    }
    case BATCH_STATE_CHAIN:
        if (size != CHAIN_ENTRY_SIZE)
            break;
        producer_table_apply_chain_entry(chains_of(r), entry, control->next_offset, 0);
        return 0;
    case BATCH_STATE_USER:
        if (!user_entry_is_known(entry, size))
            break;
        producer_table_apply_user_entry(chains_of(r), entry);
        return 0;
    }
    return ERR_UNSUPPORTED_VERSION;
}

static int apply_command(struct replay *r, const struct slice *batch)
{
    struct batch_control control;
    if (batch_control_decode(batch->data, batch->size, &control) != 0)
        return ERR_CORRUPT;
    switch (control.type) {
    case BATCH_CONTROL_STATE:
        return apply_state(r, &control);
    case BATCH_CONTROL_START:
        r->start_offset = max_i64(r->start_offset, control.offset);
        return 0;
    case BATCH_CONTROL_EVICT:
        r->evicted_offset = max_i64(r->evicted_offset, control.offset);
        return 0;
    case BATCH_CONTROL_COMPACT:
        compaction_apply(&r->compaction, &control.compact);
        return 0;
    case BATCH_CONTROL_EXPIRE_PRODUCERS:
        (void)producer_table_expire(chains_of(r), control.offset);
        return 0;
    case BATCH_CONTROL_RECLAIM:
    case BATCH_CONTROL_BARRIER:
    case BATCH_CONTROL_CHANGE:
    case BATCH_CONTROL_GAP:
        return 0;
    }
    return ERR_UNSUPPORTED_VERSION;
}

static int apply_entry(struct replay *r, const struct log_entry *entry)
{
    struct batch_header h;
    if (batch_header_decode(entry->bytes.data, entry->bytes.size, entry->bytes.size, &h) != 0)
        return ERR_CORRUPT;
    if (batch_is_control(&h))
        return apply_command(r, &entry->bytes);
    r->has_had_markers |= batch_is_marker(&h);
    recent_ids_apply_batch(&r->recent_ids, entry->index, &h, entry->bytes.data);
    if (batch_is_marker(&h))
        free(sorted_set_remove(&r->transactions, &h.producer_id, compare_producer));
    else if (batch_is_skip(&h))
        offset_set_add(&r->skips, h.base_offset, batch_next_offset(&h));
    else if (r->is_coordinator)
        return apply_to_coordinator(r, &entry->bytes);
    else if (batch_is_transactional(&h))
        open_transaction(r, (struct open_transaction){h.producer_id, h.producer_epoch, h.base_offset});
    else if (producer_is_chained(h.producer_id))
        producer_table_apply(chains_of(r), &h, 0);
    size_t tied_size = r->tied.size;
    r->tied.size = 0;
    return tied_size > 0 && entry->index == r->tied_index + 1 ? execute_state(r, r->tied.data, tied_size) : 0;
}

int replay_entries(struct replay *r, const struct log_entry *entries, unsigned count)
{
    int status = 0;
    for (unsigned i = 0; i < count && status == 0; i++)
        if (entries[i].index > r->snapshot_index && entries[i].kind == LOG_DATA)
            status = apply_entry(r, &entries[i]);
    return status;
}

/* Follows the rule of partition_start_offset. */
static int64_t start_of_copy(const struct replay *r, int64_t local_start_offset)
{
    bool is_adjacent =
        !remote_log_is_empty(&r->remote) && remote_log_end_offset(&r->remote) >= local_start_offset;
    return max_i64(r->start_offset,
                   is_adjacent ? min_i64(local_start_offset, r->remote.first_offset) : local_start_offset);
}

void replay_encode_clone(const struct replay *r, int64_t local_start_offset, uint64_t queue_id,
                         struct bytes *out)
{
    Flotilla__PartitionState state = FLOTILLA__PARTITION_STATE__INIT;
    struct compaction_encoder compaction;
    struct bytes queues = {0}, removals = {0}, remote = {0}, skips = {0};
    skips_encode(&r->skips, &skips);
    state.skips = (ProtobufCBinaryData){skips.size, skips.data};
    removal_state_encode(&r->removals, &removals);
    state.removals = (ProtobufCBinaryData){removals.size, removals.data};
    encode_engine(r, queue_id, &queues);
    state.log_start_offset = start_of_copy(r, local_start_offset);
    remote_log_encode(&r->remote, &remote);
    state.remote = (ProtobufCBinaryData){remote.size, remote.data};
    state.has_had_markers = r->has_had_markers;
    state.evicted_offset = r->evicted_offset;
    state.max_expired_producer_id = -1;
    /* The archived entries can be less clean than the horizon and the checkpoints claim. */
    state.compaction =
        compaction_encode(&(struct compaction){.target_offset = r->compaction.target_offset}, &compaction);
    state.queues = (ProtobufCBinaryData){queues.size, queues.data};
    producer_snapshot_pack(r->chains, state, out);
    bytes_close(&skips);
    bytes_close(&remote);
    bytes_close(&removals);
    bytes_close(&queues);
}
