/* Manages producer ids, epochs and sequence numbers. See producer.c for the rules. */
#include "client/core/producer/producer.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"

enum {
    PRODUCER_ID_OFFSET = 43, /* Byte offsets of fields in a record batch; see proto/batch.h. */
    PRODUCER_EPOCH_OFFSET = 51,
    BASE_SEQUENCE_OFFSET = 53,
    CRC_OFFSET = 17,
    CRC_BEGIN = 21,
};

/* An INIT_PRODUCER call in flight. It may outlive the producer. */
struct producer_id_call {
    struct core_producer *producer;
};

static void pack_init(void *data, const uint8_t *topic_id, struct bytes *out)
{
    (void)data, (void)topic_id, (void)out; /* InitProducerRequest has no fields. */
}

static void on_init(void *data, int status, const char *message, const uint8_t *header, size_t size,
                    bool maybe_applied)
{
    struct producer_id_call *pending = data;
    struct core_producer *producer = pending->producer;
    Flotilla__InitProducerResponse *m;

    (void)maybe_applied;
    free(pending);
    if (producer == NULL)
        return;
    producer->id_call = NULL;
    producer->id_requested = false;
    if (status == 0) {
        m = flotilla__init_producer_response__unpack(arena_allocator(&producer->core->arena), size, header);
        if (m == NULL || m->producer_id < 0 || m->producer_epoch < 0 || m->producer_epoch > INT16_MAX) {
            core_producer_fail(producer, ERR_PROTOCOL, "malformed producer id");
            return;
        }
        producer->producer_id = m->producer_id;
        producer->producer_epoch = (int16_t)m->producer_epoch;
        producer->id_known = true;
    } else if (core_error_is_denial(status)) {
        (void)error_set(&producer->id_denial, status, "%s", message);
        producer->id_retry_ns = producer->core->now + CORE_DENIAL_MS * CORE_MS;
    } else if (!core_error_is_retriable(status) && !core_error_is_rejection(status)) {
        core_producer_fail(producer, status, message);
        return;
    }
    core_producers_wake(producer->core);
}

void core_producer_request_id(struct core_producer *producer)
{
    struct core_call_options call = {
        .target = CORE_ANY,
        .type = FRAME_INIT_PRODUCER,
        .timeout_ns = (uint64_t)producer->settings.delivery_timeout_ms * CORE_MS,
        .pack = pack_init,
        .cb = on_init,
    };

    if (producer->id_requested || producer->core->stopping)
        return;
    producer->id_requested = true;
    producer->id_call = memory_zalloc(sizeof(*producer->id_call));
    producer->id_call->producer = producer;
    call.data = producer->id_call;
    core_call_start(producer->core, &call);
}

void core_producer_cancel_id_request(struct core_producer *producer)
{
    if (producer->id_call != NULL)
        producer->id_call->producer = NULL;
}

/* Increments the epoch, so the leader rejects delayed batches of the old sequence. If the producer has a
 * newer id, or takes its epochs from transactions, the partition adopts the producer's instead. */
static void partition_renew_id(struct core_producer_partition *p)
{
    if (p->producer_id == p->producer->producer_id && p->producer->transaction == NULL) {
        p->producer_epoch++;
        return;
    }
    p->producer_id = p->producer->producer_id;
    p->producer_epoch = p->producer->producer_epoch;
}

/* Starts a new sequence and renumbers the unacknowledged batches. Batches that may have been written in the
 * old epoch fail instead, because sending them again could duplicate them. */
static void partition_begin_sequence(struct core *core, struct core_producer_partition *p)
{
    struct core_batch *next;

    for (struct core_batch *batch = TAILQ_FIRST(&p->in_flight); batch != NULL; batch = next) {
        next = TAILQ_NEXT(batch, link);
        if (batch->is_unknown)
            core_producer_batch_fail(core, p, batch, ERR_OUTCOME_UNKNOWN,
                                     "an earlier batch of this partition was lost");
    }
    partition_renew_id(p);
    p->next_sequence = 0;
    p->acked_connection = 0;
    p->renew = false;
    p->sequence_errors = 0;
    memcpy(p->topic_id, p->topic->id, CORE_TOPIC_ID_SIZE);
    for (struct core_batch *batch = TAILQ_FIRST(&p->in_flight); batch != NULL;
         batch = TAILQ_NEXT(batch, link)) {
        batch->sequence = p->next_sequence;
        p->next_sequence =
            (int32_t)(((uint32_t)p->next_sequence + (uint32_t)batch->builder.count) & INT32_MAX);
    }
}

/* A transaction has one sequence in each partition, because only the coordinator can start a new epoch. */
static bool partition_joins_transaction(struct core *core, struct core_producer_partition *p)
{
    if (p->producer_id != p->producer->producer_id || p->producer_epoch != p->producer->producer_epoch)
        partition_begin_sequence(core, p);
    if (!p->renew)
        return true;
    core_producer_partition_fail_all(core, p, ERR_OUT_OF_ORDER_SEQUENCE,
                                     "the partition lacks earlier records of the transaction");
    return false;
}

bool core_producer_partition_has_id(struct core *core, struct core_producer_partition *p)
{
    struct core_producer *producer = p->producer;

    if (!producer->idempotent)
        return true;
    if (memcmp(p->topic_id, p->topic->id, CORE_TOPIC_ID_SIZE) != 0 && p->producer_id >= 0)
        p->renew = true; /* The topic was deleted and re-created. */
    if (producer->transaction != NULL)
        return partition_joins_transaction(core, p);
    if (p->producer_id >= 0 && !p->renew)
        return true;
    if (p->sent > 0)
        return false;
    /* A partition that has used up all epochs of the producer id needs a new id. */
    if (producer->id_known && (producer->producer_id != p->producer_id || p->producer_epoch < INT16_MAX)) {
        partition_begin_sequence(core, p);
        return true;
    }
    if (core->now < producer->id_retry_ns)
        core_producer_partition_fail_all(core, p, producer->id_denial.code, producer->id_denial.message);
    else
        core_producer_request_id(producer);
    return false;
}

/* ---- encoding ---- */

static void batch_stamp_sequence(struct core_batch *batch, struct core_producer_partition *p)
{
    struct core_wire *wire = batch->wire;

    if (batch->producer_id == p->producer_id && batch->producer_epoch == p->producer_epoch)
        return;
    /* A closing connection still references these bytes, so a copy is modified. */
    if (wire->references > 1) {
        batch->wire = core_wire_create();
        bytes_append(&batch->wire->bytes, wire->bytes.data, wire->bytes.size);
        core_wire_unref(wire);
    }
    unsigned char *data = batch->wire->bytes.data;
    store_be64(data + PRODUCER_ID_OFFSET, (uint64_t)p->producer_id);
    store_be16(data + PRODUCER_EPOCH_OFFSET, (uint16_t)p->producer_epoch);
    store_be32(data + BASE_SEQUENCE_OFFSET, (uint32_t)batch->sequence);
    store_be32(data + CRC_OFFSET, crc32c(0, data + CRC_BEGIN, batch->wire->bytes.size - CRC_BEGIN));
    batch->producer_id = p->producer_id;
    batch->producer_epoch = p->producer_epoch;
}

int core_producer_batch_finish(struct core_batch *batch, struct core_producer_partition *p)
{
    struct core_producer *producer = p->producer;
    struct batch_options options = {
        .codec = (enum batch_codec)producer->settings.compression,
        .producer_id = producer->idempotent ? p->producer_id : -1,
        .producer_epoch = producer->idempotent ? p->producer_epoch : (int16_t)-1,
        .base_sequence = producer->idempotent ? batch->sequence : -1,
        .attributes = producer->transaction != NULL ? BATCH_TRANSACTIONAL : 0,
    };

    if (batch->wire != NULL) {
        if (producer->idempotent)
            batch_stamp_sequence(batch, p);
        return 0;
    }
    batch->wire = core_wire_create();
    batch->producer_id = options.producer_id;
    batch->producer_epoch = options.producer_epoch;
    return batch_builder_finish_into(&batch->builder, &options, &batch->wire->bytes);
}
