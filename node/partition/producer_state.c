/* Implements the producer table: a hash table of idempotent producers, which are also linked in the order of
 * their last batch for expiry. */
#include "node/partition/producer_state.h"

#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/base/memory.h"
#include "proto/error.h"
#include <stdlib.h>
#include <string.h>

struct producer {
    int64_t id;
    int16_t epoch; /* The epoch of the committed batches. */
    /* True if the table has seen all batches of this epoch, starting at sequence 0. */
    bool began_at_zero;
    unsigned count; /* Number of entries in `batches`; 0 if the producer has only pending batches. */
    struct producer_batch batches[PRODUCER_BATCHES]; /* The last committed batches, oldest first. */
    struct list pending; /* The pending batches, in the order in which they were proposed. */
    struct list by_age;  /* Link in producer_table.by_age while count > 0. */
    uint64_t applied_ns; /* Local time at which the producer's last batch was applied. */
    UT_hash_handle hh;
};
_Static_assert(sizeof(struct producer) + 24 <= PRODUCER_ENTRY_BYTES, "the limit counts the real memory");

struct producer_table {
    struct producer *producers;
    /* Producers with committed batches, sorted by the offset of their last batch. */
    struct list by_age;
    size_t committed;
    size_t *node_count;
    int64_t inherited_ids;
    int64_t max_expired_id;
};

static int32_t sequence_after(int32_t sequence)
{
    return sequence == INT32_MAX ? 0 : sequence + 1;
}

static int32_t last_sequence_of(const struct batch_header *header)
{
    uint32_t last = (uint32_t)header->base_sequence + (uint32_t)header->last_offset_delta;
    return (int32_t)(last & INT32_MAX);
}

static int64_t last_offset_of(const struct producer *producer)
{
    return producer->batches[producer->count - 1].base_offset;
}

struct producer_table *producer_table_create(int64_t inherited_ids, size_t *node_count)
{
    struct producer_table *t = memory_zalloc(sizeof *t);
    list_init(&t->by_age);
    t->node_count = node_count;
    t->inherited_ids = inherited_ids;
    t->max_expired_id = -1;
    return t;
}

void producer_table_destroy(struct producer_table *t)
{
    producer_table_reset(t, -1);
    ASSERT(t->producers == NULL);
    free(t);
}

static struct producer *producer_find(struct producer_table *t, int64_t id)
{
    struct producer *producer;
    HASH_FIND(hh, t->producers, &id, sizeof id, producer);
    return producer;
}

static struct producer *producer_find_or_create(struct producer_table *t, int64_t id)
{
    struct producer *producer = producer_find(t, id);
    if (producer != NULL)
        return producer;
    producer = memory_zalloc(sizeof *producer);
    producer->id = id;
    list_init(&producer->pending);
    list_init(&producer->by_age);
    HASH_ADD(hh, t->producers, id, sizeof producer->id, producer);
    ++*t->node_count;
    return producer;
}

static void producer_release(struct producer_table *t, struct producer *producer)
{
    if (producer->count > 0 || !list_empty(&producer->pending))
        return;
    HASH_DEL(t->producers, producer);
    --*t->node_count;
    free(producer);
}

/* Removes the producer's committed state. The entry stays while it has pending batches. */
static void producer_evict(struct producer_table *t, struct producer *producer)
{
    ASSERT(producer->count > 0);
    producer->count = 0;
    list_remove(&producer->by_age);
    t->committed--;
    producer_release(t, producer);
}

/* ---- checking sequences ---- */

/* Gets the epoch and last sequence of the producer's latest batch, whether it is pending or committed. */
static void producer_position(const struct producer *producer, int16_t *epoch, int32_t *last_sequence)
{
    if (!list_empty(&producer->pending)) {
        const struct producer_pending *last =
            LIST_ITEM(list_last(&producer->pending), struct producer_pending, node);
        *epoch = last->epoch;
        *last_sequence = last->last_sequence;
    } else {
        ASSERT(producer->count > 0);
        *epoch = producer->epoch;
        *last_sequence = producer->batches[producer->count - 1].last_sequence;
    }
}

static struct producer_pending *find_pending(const struct producer *producer,
                                             const struct batch_header *header)
{
    LIST_FOR_EACH (node, &producer->pending) {
        struct producer_pending *pending = LIST_ITEM(node, struct producer_pending, node);
        if (pending->epoch == header->producer_epoch && pending->base_sequence == header->base_sequence &&
            pending->last_sequence == last_sequence_of(header))
            return pending;
    }
    return NULL;
}

static const struct producer_batch *find_committed(const struct producer *producer,
                                                   const struct batch_header *header)
{
    if (producer->epoch != header->producer_epoch)
        return NULL;
    for (unsigned i = 0; i < producer->count; i++) {
        const struct producer_batch *batch = &producer->batches[i];
        if (batch->base_sequence == header->base_sequence && batch->last_sequence == last_sequence_of(header))
            return batch;
    }
    return NULL;
}

/* Returns true if the batch precedes the tracked batches and was certainly stored. Both comparisons are
 * needed: near the sequence wraparound, either one alone would mistake an unstored sequence for an old
 * one. */
static bool is_old_duplicate(const struct producer *producer, const struct batch_header *header)
{
    if (producer->count == 0 || producer->epoch != header->producer_epoch || !producer->began_at_zero)
        return false;
    int32_t oldest = producer->batches[0].base_sequence;
    return (int64_t)header->base_sequence + header->last_offset_delta < oldest &&
           sequence_is_before(header->base_sequence, oldest);
}

static bool may_have_unknown_batches(const struct producer_table *t, int64_t id)
{
    return id < t->inherited_ids || id <= t->max_expired_id;
}

int producer_table_check(struct producer_table *t, const struct batch_header *header,
                         struct producer_check *found)
{
    *found = (struct producer_check){.last_offset = -1};
    if (header->producer_epoch < 0 || header->base_sequence < 0)
        return ERR_INVALID_ARGUMENT;
    struct producer *producer = producer_find(t, header->producer_id);
    if (producer == NULL)
        return header->base_sequence == 0 || may_have_unknown_batches(t, header->producer_id)
                   ? PRODUCER_FIRST
                   : ERR_OUT_OF_ORDER_SEQUENCE;

    if (producer->count > 0)
        found->last_offset = last_offset_of(producer);
    int32_t last_sequence;
    producer_position(producer, &found->epoch, &last_sequence);
    if (header->producer_epoch < found->epoch)
        return ERR_FENCED_PRODUCER;
    if (header->producer_epoch > found->epoch)
        return header->base_sequence == 0 ? PRODUCER_APPEND : ERR_OUT_OF_ORDER_SEQUENCE;

    found->pending = find_pending(producer, header);
    if (found->pending != NULL)
        return PRODUCER_REPEAT;
    const struct producer_batch *batch = find_committed(producer, header);
    if (batch != NULL) {
        found->batch = *batch;
        return PRODUCER_DUPLICATE;
    }
    found->expected_sequence = sequence_after(last_sequence);
    if (header->base_sequence == found->expected_sequence)
        return PRODUCER_APPEND;
    return is_old_duplicate(producer, header) ? ERR_DUPLICATE_SEQUENCE : ERR_OUT_OF_ORDER_SEQUENCE;
}

bool producer_overtakes_earlier(const struct unacked_sequences *earlier, int32_t sequence, int verdict,
                                const struct producer_check *found)
{
    if (!earlier->any || !sequence_is_before(earlier->first, sequence))
        return false;
    if (verdict == PRODUCER_FIRST)
        return true;
    return verdict == ERR_OUT_OF_ORDER_SEQUENCE && sequence_is_before(found->expected_sequence, sequence) &&
           !sequence_is_before(earlier->last, found->expected_sequence);
}

void producer_table_begin(struct producer_table *t, const struct batch_header *header,
                          struct producer_pending *pending)
{
    struct producer *producer = producer_find_or_create(t, header->producer_id);
    pending->producer = producer;
    pending->epoch = header->producer_epoch;
    pending->base_sequence = header->base_sequence;
    pending->last_sequence = last_sequence_of(header);
    list_push(&producer->pending, &pending->node);
}

void producer_table_end(struct producer_table *t, struct producer_pending *pending)
{
    struct producer *producer = pending->producer;
    list_remove(&pending->node);
    pending->producer = NULL;
    producer_release(t, producer);
}

/* ---- applying ---- */

static void producer_append(struct producer_table *t, struct producer *producer, int16_t epoch,
                            const struct producer_batch *batch, uint64_t now_ns)
{
    if (producer->count == 0)
        t->committed++;
    if (epoch != producer->epoch) {
        producer->epoch = epoch;
        producer->count = 0;
    }
    if (producer->count == 0)
        producer->began_at_zero = batch->base_sequence == 0;
    if (producer->count == PRODUCER_BATCHES) {
        memmove(&producer->batches[0], &producer->batches[1],
                (PRODUCER_BATCHES - 1) * sizeof producer->batches[0]);
        producer->count--;
    }
    producer->batches[producer->count++] = *batch;
    producer->applied_ns = now_ns;
    list_remove(&producer->by_age);
    list_push(&t->by_age, &producer->by_age);
}

void producer_table_apply(struct producer_table *t, const struct batch_header *header, uint64_t now_ns)
{
    if (header->producer_id < 0)
        return;
    struct producer_batch batch = {
        .base_sequence = header->base_sequence,
        .last_sequence = last_sequence_of(header),
        .base_offset = header->base_offset,
        .timestamp_ms = header->max_timestamp_ms,
    };
    producer_append(t, producer_find_or_create(t, header->producer_id), header->producer_epoch, &batch,
                    now_ns);
}

/* ---- expiry ---- */

int64_t producer_table_idle_below(const struct producer_table *t, uint64_t now_ns, uint64_t idle_ns)
{
    int64_t below = 0;
    LIST_FOR_EACH (node, &t->by_age) {
        const struct producer *producer = LIST_ITEM(node, struct producer, by_age);
        if (now_ns - producer->applied_ns < idle_ns)
            break;
        below = last_offset_of(producer) + 1;
    }
    return below;
}

size_t producer_table_expire(struct producer_table *t, int64_t offset)
{
    size_t before = t->committed;
    while (!list_empty(&t->by_age)) {
        struct producer *oldest = LIST_ITEM(list_first(&t->by_age), struct producer, by_age);
        if (last_offset_of(oldest) >= offset)
            break;
        if (oldest->id > t->max_expired_id)
            t->max_expired_id = oldest->id;
        producer_evict(t, oldest);
    }
    return before - t->committed;
}

/* ---- snapshots ---- */

size_t producer_table_count(const struct producer_table *t)
{
    return t->committed;
}

void producer_table_each(const struct producer_table *t,
                         void (*each)(void *data, int64_t producer_id, int16_t epoch, bool began_at_zero,
                                      const struct producer_batch *batches, unsigned count),
                         void *data)
{
    LIST_FOR_EACH (node, &t->by_age) {
        const struct producer *producer = LIST_ITEM(node, struct producer, by_age);
        each(data, producer->id, producer->epoch, producer->began_at_zero, producer->batches,
             producer->count);
    }
}

int64_t producer_table_max_expired_id(const struct producer_table *t)
{
    return t->max_expired_id;
}

void producer_table_reset(struct producer_table *t, int64_t max_expired_id)
{
    while (!list_empty(&t->by_age))
        producer_evict(t, LIST_ITEM(list_first(&t->by_age), struct producer, by_age));
    t->max_expired_id = max_expired_id;
}

static bool batch_is_sane(const struct producer_batch *batch)
{
    return batch->base_sequence >= 0 && batch->last_sequence >= 0 && batch->base_offset >= 0 &&
           batch->base_offset < INT64_MAX;
}

int producer_table_load(struct producer_table *t, int64_t producer_id, int16_t epoch, bool began_at_zero,
                        const struct producer_batch *batches, unsigned count, uint64_t now_ns)
{
    if (producer_id < 0 || epoch < 0 || count == 0 || count > PRODUCER_BATCHES)
        return ERR_CORRUPT;
    struct producer *known = producer_find(t, producer_id);
    if (known != NULL && known->count > 0)
        return ERR_CORRUPT;
    for (unsigned i = 0; i < count; i++)
        if (!batch_is_sane(&batches[i]))
            return ERR_CORRUPT;

    struct producer *producer = producer_find_or_create(t, producer_id);
    for (unsigned i = 0; i < count; i++)
        producer_append(t, producer, epoch, &batches[i], now_ns);
    producer->began_at_zero = began_at_zero;
    return 0;
}
