/* Encodes and decodes the partition's snapshot state: the producer table, the log start offset, the progress
 * of compaction, the removals, the remote log, and the state of the state machine or the extension. */
#include "node/partition/internal.h"

#include "node/env/sabotage.h"
#include "node/partition/producer_snapshot.h"
#include "node/partition/producers/producer_users.h"
#include "proto/schema/storage.pb-c.h"
#include "proto/unknown_fields.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

/* Storage for the messages that a PartitionState points to while it is packed. */
struct encoder {
    Flotilla__ProducerRecord *producers;
    Flotilla__ProducerRecord **producer_pointers;
    Flotilla__ProducerTransactions *transactions;
    Flotilla__ProducerBatch *batches;
    Flotilla__ProducerBatch **batch_pointers;
    size_t producer_count;
    size_t batch_count;
    bool forgets_open_transactions; /* A sabotage. */
};

/* Returns NULL for a producer whose batches alone describe it. */
static Flotilla__ProducerTransactions *encode_transactions(struct encoder *e, const struct producer_record *r)
{
    if (r->count > 0 && r->last_offset == r->batches[r->count - 1].base_offset && r->first_offset < 0 &&
        r->decision < 0)
        return NULL;
    Flotilla__ProducerTransactions *transactions = &e->transactions[e->producer_count];
    flotilla__producer_transactions__init(transactions);
    transactions->first_offset = SABOTAGED(e->forgets_open_transactions) ? -1 : r->first_offset;
    transactions->decision = r->decision;
    transactions->coordinator_epoch = r->coordinator_epoch;
    transactions->last_offset = r->last_offset;
    return transactions;
}

static void encode_producer(void *data, const struct producer_record *r)
{
    struct encoder *e = data;
    const struct producer_batch *batches = r->batches;
    Flotilla__ProducerRecord *record = &e->producers[e->producer_count];
    flotilla__producer_record__init(record);
    record->producer_id = r->id;
    record->producer_epoch = r->epoch;
    record->began_at_zero = r->began_at_zero;
    record->name_check = r->owner.name_check;
    record->ticket = r->owner.ticket;
    if (r->user != NULL) {
        record->user = (char *)r->user->name;
        record->is_user_stored = r->user->is_stored;
    }
    if (r->user != NULL && r->user->survivor == r) {
        record->first_removed_id = r->user->removed.first;
        record->end_removed_id = r->user->removed.end;
    }
    record->transactions = encode_transactions(e, r);
    record->batches = &e->batch_pointers[e->batch_count];
    record->n_batches = r->count;
    for (unsigned i = 0; i < r->count; i++) {
        Flotilla__ProducerBatch *batch = &e->batches[e->batch_count];
        flotilla__producer_batch__init(batch);
        batch->base_sequence = batches[i].base_sequence;
        batch->last_sequence = batches[i].last_sequence;
        batch->base_offset = batches[i].base_offset;
        batch->timestamp_ms = batches[i].timestamp_ms;
        e->batch_pointers[e->batch_count++] = batch;
    }
    e->producer_pointers[e->producer_count++] = record;
}

static void encoder_init(struct encoder *e, size_t producers)
{
    size_t batches = producers * PRODUCER_BATCHES;
    *e = (struct encoder){
        .producers = memory_alloc((producers + 1) * sizeof *e->producers),
        .producer_pointers = memory_alloc((producers + 1) * sizeof *e->producer_pointers),
        .transactions = memory_alloc((producers + 1) * sizeof *e->transactions),
        .batches = memory_alloc((batches + 1) * sizeof *e->batches),
        .batch_pointers = memory_alloc((batches + 1) * sizeof *e->batch_pointers),
    };
}

static void encoder_close(struct encoder *e)
{
    free(e->producers);
    free(e->producer_pointers);
    free(e->transactions);
    free(e->batches);
    free(e->batch_pointers);
}

void producer_snapshot_pack(const struct producer_table *t, Flotilla__PartitionState state, struct bytes *out)
{
    struct encoder e;
    encoder_init(&e, t != NULL ? producer_table_count(t) : 0);
    if (t != NULL)
        producer_table_each(t, encode_producer, &e);
    state.producers = e.producer_pointers;
    state.n_producers = e.producer_count;
    size_t size = flotilla__partition_state__get_packed_size(&state);
    flotilla__partition_state__pack(&state, bytes_extend(out, size));
    encoder_close(&e);
}

void partition_state_encode(const struct partition *p, struct bytes *out)
{
    struct encoder e;
    encoder_init(&e, producer_table_count(p->producers));
    e.forgets_open_transactions = env_sabotaged(p->broker->env, SABOTAGE_OPEN_TRANSACTIONS_FORGOTTEN);
    producer_table_each(p->producers, encode_producer, &e);
    struct bytes application;
    bytes_init(&application);
    if (p->machine != NULL)
        p->machine->snapshot(p->state, &application);
    struct bytes queues;
    bytes_init(&queues);
    if (p->extension != NULL)
        p->extension->snapshot(p->extension_state, &queues);
    struct bytes removals = {0};
    if (!env_sabotaged(p->broker->env, SABOTAGE_REMOVALS_FORGOTTEN))
        removal_state_encode(&p->removals.state, &removals);
    struct bytes remote = {0};
    remote_log_encode(&p->tiering.log, &remote);
    struct bytes skips = {0};
    skips_encode(&p->skips, &skips);

    Flotilla__PartitionState state = FLOTILLA__PARTITION_STATE__INIT;
    state.removals = (ProtobufCBinaryData){removals.size, removals.data};
    state.remote = (ProtobufCBinaryData){remote.size, remote.data};
    state.skips = (ProtobufCBinaryData){skips.size, skips.data};
    state.skip_epochs = (ProtobufCBinaryData){p->skip_epochs.size, p->skip_epochs.data};
    state.skipped_floor_term = p->skipped_floor_term;
    state.last_time_us = p->applied_time_us;
    state.has_had_markers = p->has_had_markers;
    state.evicted_offset = p->tiering.evicted_offset;
    state.producers = e.producer_pointers;
    state.n_producers = env_sabotaged(p->broker->env, SABOTAGE_PRODUCERS_FORGOTTEN) ? 0 : e.producer_count;
    state.max_expired_producer_id = producer_table_max_expired_id(p->producers);
    state.log_start_offset = p->start_offset;
    struct compaction_encoder compaction;
    state.compaction = compaction_encode(&p->cleaner.state, &compaction);
    state.application.data = application.data;
    state.application.len = application.size;
    state.queues.data = queues.data;
    state.queues.len = queues.size;
    size_t size = flotilla__partition_state__get_packed_size(&state);
    flotilla__partition_state__pack(&state, bytes_extend(out, size));

    bytes_close(&skips);
    bytes_close(&remote);
    bytes_close(&removals);
    bytes_close(&queues);
    bytes_close(&application);
    encoder_close(&e);
}

int producer_snapshot_load(struct producer_table *t, const Flotilla__ProducerRecord *record, uint64_t now_ns)
{
    if (record->n_batches > PRODUCER_BATCHES || record->producer_epoch > INT16_MAX ||
        record->producer_epoch < 0)
        return ERR_CORRUPT;
    const Flotilla__ProducerTransactions *transactions = record->transactions;
    struct producer_record r = {
        .id = record->producer_id,
        .epoch = (int16_t)record->producer_epoch,
        .began_at_zero = record->began_at_zero,
        .count = (uint8_t)record->n_batches,
        .coordinator_epoch = transactions != NULL ? transactions->coordinator_epoch : -1,
        .last_offset = -1,
        .first_offset = transactions != NULL ? transactions->first_offset : -1,
        .decision = transactions != NULL ? transactions->decision : -1,
        .owner = {record->name_check, record->ticket},
    };
    for (size_t i = 0; i < record->n_batches; i++) {
        const Flotilla__ProducerBatch *batch = record->batches[i];
        r.last_offset = batch->base_offset;
        r.batches[i] = (struct producer_batch){
            .base_sequence = batch->base_sequence,
            .last_sequence = batch->last_sequence,
            .base_offset = batch->base_offset,
            .timestamp_ms = batch->timestamp_ms,
        };
    }
    if (transactions != NULL)
        r.last_offset = transactions->last_offset;
    int status = producer_table_load(t, &r, now_ns);
    if (status != 0 || record->user[0] == '\0')
        return status;
    producer_table_set_user(t, r.id, record->user, record->is_user_stored);
    if (record->end_removed_id > 0)
        producer_table_set_removed(
            t, r.id, (struct producer_id_range){record->first_removed_id, record->end_removed_id});
    return 0;
}

static int decode_producers(struct partition *p, const Flotilla__PartitionState *state)
{
    producer_table_reset(p->producers, state->max_expired_producer_id);
    int status = 0;
    for (size_t i = 0; i < state->n_producers && status == 0; i++)
        status = producer_snapshot_load(p->producers, state->producers[i], env_now_ns(p->broker->env));
    return status;
}

static int restore(struct partition *p, const Flotilla__PartitionState *state)
{
    int status = state->log_start_offset >= 0 ? decode_producers(p, state) : ERR_CORRUPT;
    p->start_offset = state->log_start_offset;
    if (status == 0)
        status = compaction_decode(&p->cleaner.state, state->compaction);
    if (status == 0)
        status = removal_state_decode(&p->removals.state, state->removals.data, state->removals.len);
    if (status == 0)
        status = skips_decode(&p->skips, state->skips.data, state->skips.len);
    p->skip_epochs.size = 0;
    bytes_append(&p->skip_epochs, state->skip_epochs.data, state->skip_epochs.len);
    p->skipped_floor_term = state->skipped_floor_term;
    p->applied_time_us = state->last_time_us;
    p->has_had_markers = state->has_had_markers;
    p->tiering.evicted_offset = state->evicted_offset;
    if (status == 0)
        status = remote_log_decode(&p->tiering.log, state->remote.data, state->remote.len);
    if (status == 0 && p->machine != NULL)
        status = p->machine->restore(p->state, state->application.data, state->application.len);
    if (status == 0 && p->extension != NULL)
        status = p->extension->restore(p->extension_state, state->queues.data, state->queues.len);
    return status;
}

int partition_state_decode(struct partition *p, const void *data, size_t size)
{
    Flotilla__PartitionState empty = FLOTILLA__PARTITION_STATE__INIT;
    empty.max_expired_producer_id = -1;
    if (size == 0)
        return restore(p, &empty);
    int status = ERR_CORRUPT;
    Flotilla__PartitionState *state = flotilla__partition_state__unpack(NULL, size, data);
    if (state != NULL) {
        status = unknown_fields_find(&state->base) != NULL ? ERR_UNSUPPORTED_VERSION : restore(p, state);
        flotilla__partition_state__free_unpacked(state, NULL);
    }
    if (status != 0)
        (void)restore(p, &empty);
    return status;
}

int64_t partition_state_remote_end(const void *data, size_t size)
{
    Flotilla__PartitionState *state = size > 0 ? flotilla__partition_state__unpack(NULL, size, data) : NULL;
    struct remote_log remote = {0};
    int64_t end = 0;
    if (state != NULL && remote_log_decode(&remote, state->remote.data, state->remote.len) == 0 &&
        !remote_log_is_empty(&remote))
        end = max_i64(remote_log_end_offset(&remote), state->log_start_offset);
    remote_log_close(&remote);
    flotilla__partition_state__free_unpacked(state, NULL);
    return end;
}
