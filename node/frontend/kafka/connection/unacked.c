/* The per-connection hash table of unacknowledged sequence ranges; see unacked.h. */
#include "node/frontend/kafka/connection/unacked.h"

#include "node/base/hash.h"
#include "node/service/metadata_view.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { KEY_TOPIC_AT = 12, KEY_MAX = KEY_TOPIC_AT + TOPIC_NAME_MAX };

struct unacked_entry {
    struct unacked_table *table; /* NULL once the entry has been removed from its table. */
    struct list idle;            /* Link in the pool while in_flight is 0. */
    unsigned in_flight;
    int16_t epoch;
    struct unacked_sequences sequences;
    int32_t previous_sequence; /* Base sequence of the most recently received batch. */
    /* Time at which the oldest unacknowledged batch was last received, or became the oldest. */
    uint64_t first_ns;
    uint64_t previous_ns;
    UT_hash_handle hh;
    unsigned char key[]; /* Producer id, partition index and topic name. */
};

void unacked_pool_init(struct unacked_pool *pool)
{
    list_init(&pool->idle);
    pool->idle_count = 0;
}

void unacked_table_init(struct unacked_table *t, struct unacked_pool *pool)
{
    *t = (struct unacked_table){.pool = pool};
}

static void leave_pool(struct unacked_entry *e)
{
    if (list_empty(&e->idle))
        return;
    list_remove(&e->idle);
    e->table->pool->idle_count--;
}

/* An entry with batches in flight is freed by the last unacked_end. */
static void remove_entry(struct unacked_entry *e)
{
    leave_pool(e);
    HASH_DEL(e->table->entries, e);
    e->table = NULL;
    if (e->in_flight == 0)
        free(e);
}

static void enter_pool(struct unacked_entry *e)
{
    struct unacked_pool *pool = e->table->pool;
    list_push(&pool->idle, &e->idle);
    if (++pool->idle_count > UNACKED_IDLE_MAX)
        remove_entry(LIST_ITEM(list_first(&pool->idle), struct unacked_entry, idle));
}

void unacked_table_close(struct unacked_table *t)
{
    while (t->entries != NULL)
        remove_entry(t->entries);
}

static struct unacked_entry *find_or_create(struct unacked_table *t, int64_t producer_id,
                                            struct kafka_string topic, int32_t partition)
{
    unsigned char key[KEY_MAX];
    unsigned size = KEY_TOPIC_AT + (unsigned)topic.size;
    store_be64(key, (uint64_t)producer_id);
    store_be32(key + sizeof producer_id, (uint32_t)partition);
    memcpy(key + KEY_TOPIC_AT, topic.data, (size_t)topic.size);
    unsigned hash = hash_bytes(key, size);
    struct unacked_entry *e;
    HASH_FIND_BYHASHVALUE(hh, t->entries, key, size, hash, e);
    if (e != NULL)
        return e;
    e = memory_zalloc(sizeof *e + size);
    e->table = t;
    list_init(&e->idle);
    memcpy(e->key, key, size);
    HASH_ADD_KEYPTR_BYHASHVALUE(hh, t->entries, e->key, size, hash, e);
    return e;
}

/* Returns true if the client has stopped retrying the oldest unacknowledged batch. Another leader may have
 * acknowledged that batch, or the client may have given up on it. Clients retry in order, so when the
 * sequence repeats or goes back, this batch is the oldest that the client still has. */
static bool first_is_abandoned(const struct unacked_entry *e, int32_t sequence, uint64_t now_ns)
{
    return !sequence_is_before(e->previous_sequence, sequence) &&
           now_ns - e->first_ns > UNACKED_ABANDON_MS * NS_PER_MS;
}

static struct unacked_sequences add_sequence(struct unacked_entry *e, int32_t sequence, uint64_t now_ns)
{
    struct unacked_sequences *s = &e->sequences;
    bool first_attempt = !s->any || sequence_is_before(s->last, sequence);
    if (s->any && first_is_abandoned(e, sequence, now_ns))
        s->any = false;
    struct unacked_sequences earlier = *s;
    earlier.tracked = true;
    earlier.first_attempt = first_attempt;
    if (!s->any || !sequence_is_before(s->first, sequence)) {
        s->first = sequence;
        e->first_ns = now_ns;
    }
    if (!s->any || sequence_is_before(s->last, sequence))
        s->last = sequence;
    s->any = true;
    e->previous_sequence = sequence;
    e->previous_ns = now_ns;
    return earlier;
}

struct unacked_sequences unacked_begin(struct unacked_table *t, struct unacked_batch *batch,
                                       struct kafka_string topic, int32_t partition,
                                       const struct batch_header *header, uint64_t now_ns)
{
    const struct unacked_sequences none = {0};
    if (header->producer_id < 0 || header->base_sequence < 0 || topic.size <= 0 ||
        topic.size > TOPIC_NAME_MAX)
        return none;
    struct unacked_entry *e = find_or_create(t, header->producer_id, topic, partition);
    leave_pool(e);
    e->in_flight++;
    batch->entry = e;
    batch->epoch = header->producer_epoch;
    batch->base_sequence = header->base_sequence;
    batch->next_sequence =
        (int32_t)(((uint32_t)header->base_sequence + (uint32_t)header->record_count) & INT32_MAX);
    if (batch->epoch < e->epoch)
        return none;
    if (batch->epoch > e->epoch) {
        e->epoch = batch->epoch;
        e->sequences = none;
    }
    return add_sequence(e, batch->base_sequence, now_ns);
}

/* Returns true if clients resend the same batch after this Produce error. */
static bool is_retriable(int16_t error)
{
    switch (error) {
    case KAFKA_ERR_CORRUPT_MESSAGE:
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION:
    case KAFKA_ERR_LEADER_NOT_AVAILABLE:
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
    case KAFKA_ERR_REQUEST_TIMED_OUT:
    case KAFKA_ERR_NETWORK_EXCEPTION:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS:
    case KAFKA_ERR_KAFKA_STORAGE_ERROR:
        return true;
    default:
        return false;
    }
}

static void settle(struct unacked_entry *e, const struct unacked_batch *batch, int16_t error)
{
    struct unacked_sequences *s = &e->sequences;
    if (!s->any || batch->epoch != e->epoch || is_retriable(error))
        return;
    bool is_stored = error == KAFKA_ERR_NONE || error == KAFKA_ERR_DUPLICATE_SEQUENCE_NUMBER;
    /* A batch that failed permanently will not be retried, so the gap behind it is real. */
    if (!is_stored || sequence_is_before(s->last, batch->next_sequence)) {
        s->any = false;
    } else if (sequence_is_before(s->first, batch->next_sequence)) {
        s->first = batch->next_sequence;
        e->first_ns = e->previous_ns;
    }
}

void unacked_end(struct unacked_batch *batch, int16_t error)
{
    struct unacked_entry *e = batch->entry;
    if (e == NULL)
        return;
    batch->entry = NULL;
    settle(e, batch, error);
    if (--e->in_flight > 0)
        return;
    if (e->table == NULL)
        free(e);
    else if (e->sequences.any)
        enter_pool(e);
    else
        remove_entry(e);
}
