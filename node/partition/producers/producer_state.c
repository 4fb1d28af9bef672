/* Implements the producer table: a hash table of idempotent producers, which are also linked in the order of
 * their last batch for expiry, or in the order of their open transactions for the last stable offset. */
#include "node/partition/producers/producer_state.h"

#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/env/limit_table.h"
#include "node/partition/producers/chain.h"
#include "node/partition/producers/own_id.h"
#include "node/partition/producers/producer_users.h"
#include "node/security/user_tag.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

struct producer {
    struct producer_record committed; /* Only the id is set unless `order` is linked. */
    struct list pending; /* The pending batches and markers, in the order in which they were proposed. */
    struct list order;   /* Link in producer_table.open or producer_table.by_age. */
    /* Local time at which the first batch of the open transaction, or else the last batch, was applied. */
    uint64_t applied_ns;
    struct producer_user *charged; /* The committed user, or else that of a proposed batch, or NULL. */
    UT_hash_handle hh;
};
_Static_assert(sizeof(struct producer) + 24 <= PRODUCER_ENTRY_BYTES, "the limit counts the real memory");

struct producer_table {
    struct producer *producers;
    struct list open;   /* Producers with a committed open transaction, sorted by its first offset. */
    struct list by_age; /* The other producers with committed state, sorted by their last offset. */
    size_t open_count;
    size_t committed; /* Number of producers in both lists. */
    size_t own;       /* Those of them with an id of own_id.h. */
    size_t *node_count;
    struct env *env; /* NULL unless the users have shares. */
    struct producer_user *users;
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

static struct producer_record empty_record(int64_t id)
{
    return (struct producer_record){.id = id,
                                    .epoch = -1,
                                    .coordinator_epoch = -1,
                                    .last_offset = -1,
                                    .first_offset = -1,
                                    .decision = -1};
}

static struct producer *first_of(const struct list *list)
{
    return list_empty(list) ? NULL : LIST_ITEM(list_first(list), struct producer, order);
}

struct producer_table *producer_table_create(int64_t inherited_ids, size_t *node_count)
{
    struct producer_table *t = memory_zalloc(sizeof *t);
    list_init(&t->by_age);
    list_init(&t->open);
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

/* Tries the producer of the last batch first. Appending any batch touches that entry anyway, while the hash
 * table of one among many partitions is rarely in the CPU cache. */
static struct producer *producer_find(const struct producer_table *t, int64_t id)
{
    struct producer *producer =
        list_empty(&t->by_age) ? NULL : LIST_ITEM(list_last(&t->by_age), struct producer, order);
    if (producer != NULL && producer->committed.id == id)
        return producer;
    HASH_FIND(hh, t->producers, &id, sizeof id, producer);
    return producer;
}

static struct producer *producer_find_or_create(struct producer_table *t, int64_t id)
{
    struct producer *producer = producer_find(t, id);
    if (producer != NULL)
        return producer;
    producer = memory_zalloc(sizeof *producer);
    producer->committed = empty_record(id);
    list_init(&producer->pending);
    list_init(&producer->order);
    HASH_ADD(hh, t->producers, committed.id, sizeof producer->committed.id, producer);
    *t->node_count += !producer_is_own(id);
    return producer;
}

static void set_count(struct producer_table *t, struct producer_user *user, size_t count)
{
    user->count = count;
    fair_hold_set(&user->in_core, count);
    fair_hold_set(&user->in_partition, count);
    if (count > 0)
        return;
    fair_hold_close(&user->in_core);
    fair_hold_close(&user->in_partition);
    HASH_DEL(t->users, user);
    free(user);
}

static void uncharge(struct producer_table *t, struct producer *producer)
{
    if (producer->charged != NULL && producer->charged->survivor == &producer->committed)
        producer->charged->survivor = NULL;
    if (producer->charged != NULL)
        set_count(t, producer->charged, producer->charged->count - 1);
    producer->charged = NULL;
}

static struct producer_user *find_user(const struct producer_table *t, const char *name)
{
    struct producer_user *user;
    HASH_FIND_STR(t->users, name, user);
    return user;
}

static void charge(struct producer_table *t, struct producer *producer, const char *name)
{
    struct producer_user *user = find_user(t, name);
    if (user == NULL) {
        user = memory_zalloc(sizeof *user + strlen(name) + 1);
        strcpy(user->name, name);
        HASH_ADD_KEYPTR(hh, t->users, user->name, strlen(name), user);
        fair_table_open(&user->in_core, t->env, LIMIT_PRODUCERS, NULL, name);
        fair_table_open(&user->in_partition, t->env, LIMIT_PARTITION_PRODUCERS, t, name);
    }
    if (user == producer->charged)
        return;
    set_count(t, user, user->count + 1);
    uncharge(t, producer);
    producer->charged = user;
}

static void producer_release(struct producer_table *t, struct producer *producer)
{
    if (!list_empty(&producer->order) || !list_empty(&producer->pending))
        return;
    uncharge(t, producer);
    HASH_DEL(t->producers, producer);
    *t->node_count -= !producer_is_own(producer->committed.id);
    free(producer);
}

/* Removes the producer's committed state. The entry stays while it has pending batches. */
static void producer_evict(struct producer_table *t, struct producer *producer)
{
    t->open_count -= producer->committed.first_offset >= 0;
    producer->committed = empty_record(producer->committed.id);
    uncharge(t, producer);
    list_remove(&producer->order);
    t->committed--;
    t->own -= producer_is_own(producer->committed.id);
    producer_release(t, producer);
}

/* ---- positions ---- */

static struct producer_position committed_position(const struct producer_record *r)
{
    return (struct producer_position){.epoch = r->epoch,
                                      .began_at_zero = r->began_at_zero,
                                      .last_sequence =
                                          r->count > 0 ? r->batches[r->count - 1].last_sequence : -1,
                                      .first_offset = r->first_offset,
                                      .decision = r->decision};
}

/* `producer` may be NULL. */
static struct producer_position position_of(const struct producer *producer)
{
    if (producer == NULL)
        return (struct producer_position){
            .epoch = -1, .last_sequence = -1, .first_offset = -1, .decision = -1};
    if (list_empty(&producer->pending))
        return committed_position(&producer->committed);
    return LIST_ITEM(list_last(&producer->pending), struct producer_pending, node)->after;
}

struct producer_position producer_table_position(const struct producer_table *t, int64_t producer_id)
{
    return position_of(producer_find(t, producer_id));
}

bool producer_table_chain_end(const struct producer_table *t, int64_t producer_id, struct chain_end *end)
{
    const struct producer *producer = producer_find(t, producer_id);
    *end = (struct chain_end){-1, -1, 0};
    if (producer != NULL && producer->committed.count > 0) {
        const struct producer_batch *last = &producer->committed.batches[producer->committed.count - 1];
        end->offset = last->base_offset + ((last->last_sequence - last->base_sequence) & INT32_MAX);
        end->mark = (int64_t)producer->committed.epoch << 31 | last->last_sequence;
        end->ticket = producer->committed.owner.ticket;
    }
    return producer == NULL || list_empty(&producer->pending);
}

struct chain_owner producer_table_chain_owner(const struct producer_table *t, int64_t producer_id)
{
    const struct producer *producer = producer_find(t, producer_id);
    return producer != NULL ? producer->committed.owner : (struct chain_owner){0};
}

/* ---- checking sequences ---- */

static struct producer_pending *find_pending(const struct producer *producer,
                                             const struct batch_header *header)
{
    LIST_FOR_EACH (node, &producer->pending) {
        struct producer_pending *pending = LIST_ITEM(node, struct producer_pending, node);
        if (pending->after.epoch == header->producer_epoch &&
            pending->base_sequence == header->base_sequence &&
            pending->after.last_sequence == last_sequence_of(header))
            return pending;
    }
    return NULL;
}

static const struct producer_batch *find_committed(const struct producer_record *r,
                                                   const struct batch_header *header)
{
    if (r->epoch != header->producer_epoch)
        return NULL;
    for (unsigned i = 0; i < r->count; i++) {
        const struct producer_batch *batch = &r->batches[i];
        if (batch->base_sequence == header->base_sequence && batch->last_sequence == last_sequence_of(header))
            return batch;
    }
    return NULL;
}

/* Returns true if the batch precedes the tracked batches and was certainly stored. Both comparisons are
 * needed: near the sequence wraparound, either one alone would mistake an unstored sequence for an old
 * one. */
static bool is_old_duplicate(const struct producer_record *r, const struct batch_header *header)
{
    if (r->count == 0 || r->epoch != header->producer_epoch || !r->began_at_zero)
        return false;
    int32_t oldest = r->batches[0].base_sequence;
    return (int64_t)header->base_sequence + header->last_offset_delta < oldest &&
           sequence_is_before(header->base_sequence, oldest);
}

/* Checks a batch of a producer about whose sequences the table knows nothing. */
static int check_first(const struct producer_table *t, const struct batch_header *header,
                       struct producer_check *found)
{
    if (header->base_sequence == 0 || header->producer_id < t->inherited_ids)
        return PRODUCER_FIRST;
    found->assumes_expiry = header->producer_id <= t->max_expired_id;
    return found->assumes_expiry ? PRODUCER_FIRST : ERR_OUT_OF_ORDER_SEQUENCE;
}

int producer_table_check(struct producer_table *t, const struct batch_header *header,
                         struct producer_check *found)
{
    *found = (struct producer_check){.last_offset = -1};
    if (header->producer_epoch < 0 || header->base_sequence < 0)
        return ERR_INVALID_ARGUMENT;
    struct producer *producer = producer_find(t, header->producer_id);
    if (producer == NULL)
        return check_first(t, header, found);

    struct producer_position at = position_of(producer);
    found->last_offset = producer->committed.last_offset;
    found->epoch = at.epoch;
    if (header->producer_epoch < at.epoch)
        return ERR_FENCED_PRODUCER;
    if (header->producer_epoch > at.epoch || (at.last_sequence < 0 && header->base_sequence == 0))
        return header->base_sequence == 0 ? PRODUCER_APPEND : ERR_OUT_OF_ORDER_SEQUENCE;
    if (at.last_sequence < 0) /* Only markers of this epoch are known. */
        return at.began_at_zero ? ERR_OUT_OF_ORDER_SEQUENCE : check_first(t, header, found);

    found->pending = find_pending(producer, header);
    if (found->pending != NULL)
        return PRODUCER_REPEAT;
    const struct producer_batch *batch = find_committed(&producer->committed, header);
    if (batch != NULL) {
        found->batch = *batch;
        return PRODUCER_DUPLICATE;
    }
    found->expected_sequence = sequence_after(at.last_sequence);
    if (header->base_sequence == found->expected_sequence)
        return PRODUCER_APPEND;
    return is_old_duplicate(&producer->committed, header) ? ERR_DUPLICATE_SEQUENCE
                                                          : ERR_OUT_OF_ORDER_SEQUENCE;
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

/* ---- checking markers ---- */

static bool is_obsolete(const struct marker *marker, const struct producer_position *at)
{
    return marker->producer_epoch < at->epoch || marker->decision <= at->decision;
}

int producer_table_check_marker(const struct producer_table *t, const struct marker *marker,
                                struct producer_pending **pending)
{
    if (marker->producer_id < 0 || marker->producer_epoch < 0 ||
        marker->decision < (marker->commits ? 0 : -1))
        return ERR_INVALID_ARGUMENT;
    const struct producer *producer = producer_find(t, marker->producer_id);
    struct producer_position at = position_of(producer);
    if (marker->decision < 0 && at.first_offset < 0)
        return ERR_INVALID_TRANSACTION_STATE;
    if (marker->decision < 0)
        return marker->producer_epoch == at.epoch ? PRODUCER_APPEND : ERR_FENCED_PRODUCER;
    if (producer == NULL || !is_obsolete(marker, &at))
        return PRODUCER_APPEND;
    at = committed_position(&producer->committed);
    if (is_obsolete(marker, &at))
        return PRODUCER_DUPLICATE;
    LIST_FOR_EACH (node, &producer->pending) {
        *pending = LIST_ITEM(node, struct producer_pending, node);
        if ((*pending)->is_marker && is_obsolete(marker, &(*pending)->after))
            return PRODUCER_REPEAT;
    }
    return ERR_TRANSACTION_ENDING;
}

/* ---- pending batches and markers ---- */

/* Appends `pending` to the producer's list, and returns its position after the change to `epoch`. */
static struct producer_position *add_pending(struct producer_table *t, int64_t producer_id, int16_t epoch,
                                             struct producer_pending *pending)
{
    struct producer *producer = producer_find_or_create(t, producer_id);
    struct producer_position at = position_of(producer);
    if (epoch > at.epoch) {
        at.began_at_zero = at.epoch >= 0;
        at.epoch = epoch;
        at.last_sequence = -1;
    }
    *pending = (struct producer_pending){.producer = producer, .base_sequence = -1, .after = at};
    list_push(&producer->pending, &pending->node);
    return &pending->after;
}

void producer_table_begin(struct producer_table *t, const struct batch_header *header,
                          struct producer_pending *pending)
{
    struct producer_position *at = add_pending(t, header->producer_id, header->producer_epoch, pending);
    pending->base_sequence = header->base_sequence;
    if (header->base_sequence >= 0)
        at->last_sequence = last_sequence_of(header);
    if (batch_is_transactional(header) && at->first_offset < 0)
        at->first_offset = header->base_offset;
}

void producer_table_begin_marker(struct producer_table *t, const struct marker *marker,
                                 struct producer_pending *pending)
{
    struct producer_position *at = add_pending(t, marker->producer_id, marker->producer_epoch, pending);
    pending->is_marker = true;
    at->first_offset = -1;
    if (marker->decision > at->decision)
        at->decision = marker->decision;
}

void producer_table_begin_chain_entry(struct producer_table *t, int64_t producer_id,
                                      struct producer_pending *pending)
{
    add_pending(t, producer_id, 0, pending);
}

void producer_table_end(struct producer_table *t, struct producer_pending *pending)
{
    struct producer *producer = pending->producer;
    list_remove(&pending->node);
    pending->producer = NULL;
    producer_release(t, producer);
}

/* ---- applying ---- */

/* Moves the producer to the end of the list for a producer whose transaction begins at `first_offset`, or
 * that has none if it is -1. */
static void relink(struct producer_table *t, struct producer *producer, int64_t first_offset, uint64_t now_ns)
{
    t->committed += list_empty(&producer->order);
    t->own += list_empty(&producer->order) && producer_is_own(producer->committed.id);
    t->open_count -= producer->committed.first_offset >= 0;
    t->open_count += first_offset >= 0;
    producer->committed.first_offset = first_offset;
    producer->applied_ns = now_ns;
    list_remove(&producer->order);
    list_push(first_offset >= 0 ? &t->open : &t->by_age, &producer->order);
}

static void enter_epoch(struct producer_record *r, int16_t epoch)
{
    r->began_at_zero = r->epoch >= 0;
    r->epoch = epoch;
    r->count = 0;
}

static void add_batch(struct producer_record *r, const struct batch_header *header)
{
    if (r->count == 0)
        r->began_at_zero = header->base_sequence == 0;
    if (r->count == PRODUCER_BATCHES) {
        memmove(&r->batches[0], &r->batches[1], (PRODUCER_BATCHES - 1) * sizeof r->batches[0]);
        r->count--;
    }
    r->batches[r->count++] = (struct producer_batch){
        .base_sequence = header->base_sequence,
        .last_sequence = last_sequence_of(header),
        .base_offset = header->base_offset,
        .timestamp_ms = header->max_timestamp_ms,
    };
}

void producer_table_apply(struct producer_table *t, const struct batch_header *header, uint64_t now_ns)
{
    if (header->producer_id < 0)
        return;
    struct producer *producer = producer_find_or_create(t, header->producer_id);
    struct producer_record *r = &producer->committed;
    if (header->producer_epoch != r->epoch)
        enter_epoch(r, header->producer_epoch);
    if (header->base_sequence >= 0)
        add_batch(r, header);
    r->last_offset = header->base_offset;
    if (r->first_offset < 0)
        relink(t, producer, batch_is_transactional(header) ? header->base_offset : -1, now_ns);
}

void producer_table_apply_marker(struct producer_table *t, const struct marker *marker, int64_t offset,
                                 uint64_t now_ns)
{
    struct producer *producer = producer_find_or_create(t, marker->producer_id);
    struct producer_record *r = &producer->committed;
    if (marker->producer_epoch > r->epoch)
        enter_epoch(r, marker->producer_epoch);
    if (marker->decision > r->decision)
        r->decision = marker->decision;
    r->coordinator_epoch = marker->coordinator_epoch;
    r->last_offset = offset;
    relink(t, producer, -1, now_ns);
}

void producer_table_apply_chain_entry(struct producer_table *t, const unsigned char *entry, int64_t offset,
                                      uint64_t now_ns)
{
    int64_t id = (int64_t)load_be64(entry + 1);
    if (!producer_is_chained(id))
        return;
    struct producer *producer = producer_find_or_create(t, id);
    producer->committed.owner.name_check = load_be64(entry + 9);
    producer->committed.owner.ticket = load_be64(entry + CHAIN_ENTRY_TICKET_AT);
    if (list_empty(&producer->order)) {
        enter_epoch(&producer->committed, 0);
        producer->committed.last_offset = offset;
        relink(t, producer, -1, now_ns);
    }
}

/* ---- open transactions ---- */

int64_t producer_table_first_unstable(const struct producer_table *t)
{
    return t->open_count > 0 ? first_of(&t->open)->committed.first_offset : INT64_MAX;
}

int64_t producer_table_oldest_open_id(const struct producer_table *t)
{
    return t->open_count > 0 ? first_of(&t->open)->committed.id : -1;
}

size_t producer_table_open_count(const struct producer_table *t)
{
    return t->open_count;
}

uint64_t producer_table_oldest_open_ns(const struct producer_table *t, uint64_t now_ns)
{
    return t->open_count > 0 ? now_ns - first_of(&t->open)->applied_ns : 0;
}

size_t producer_table_list_open(const struct producer_table *t, uint64_t now_ns, uint64_t open_ns,
                                int64_t below_id, const struct producer_record **records, size_t capacity)
{
    size_t count = 0;
    LIST_FOR_EACH (node, &t->open) {
        const struct producer *producer = LIST_ITEM(node, struct producer, order);
        if (count == capacity || now_ns - producer->applied_ns < open_ns)
            break;
        if (producer_serial(producer->committed.id) < below_id && list_empty(&producer->pending))
            records[count++] = &producer->committed;
    }
    return count;
}

void producer_table_truncate(struct producer_table *t, int64_t end_offset)
{
    LIST_FOR_EACH (node, &t->open) {
        struct producer_record *r = &LIST_ITEM(node, struct producer, order)->committed;
        if (r->first_offset > end_offset)
            r->first_offset = end_offset;
    }
}

/* ---- expiry ---- */

int64_t producer_table_idle_below(const struct producer_table *t, uint64_t now_ns, uint64_t idle_ns,
                                  uint64_t chain_idle_ms)
{
    int64_t below = 0;
    LIST_FOR_EACH (node, &t->by_age) {
        const struct producer *producer = LIST_ITEM(node, struct producer, order);
        uint64_t age_ns = now_ns - producer->applied_ns;
        if (age_ns < idle_ns ||
            (producer_is_chained(producer->committed.id) && age_ns / NS_PER_MS < chain_idle_ms))
            break;
        below = producer->committed.last_offset + 1;
    }
    return below;
}

int64_t producer_table_own_idle_below(const struct producer_table *t, uint64_t now_ns, uint64_t idle_ns)
{
    int64_t below = 0;
    LIST_FOR_EACH (node, &t->by_age) {
        const struct producer *producer = LIST_ITEM(node, struct producer, order);
        if (!producer_is_own(producer->committed.id) || now_ns - producer->applied_ns < idle_ns)
            break;
        below = producer->committed.last_offset + 1;
    }
    return below;
}

static void expire(struct producer_table *t, struct producer *producer)
{
    if (producer->committed.id > t->max_expired_id && !producer_is_chained(producer->committed.id) &&
        !producer_is_own(producer->committed.id))
        t->max_expired_id = producer->committed.id;
    producer_evict(t, producer);
}

size_t producer_table_expire(struct producer_table *t, int64_t offset)
{
    size_t before = t->committed;
    for (struct producer *oldest; (oldest = first_of(&t->by_age)) != NULL;) {
        if (oldest->committed.last_offset >= offset)
            break;
        expire(t, oldest);
    }
    return before - t->committed;
}

/* ---- users ---- */

void producer_table_share(struct producer_table *t, struct env *env)
{
    t->env = env;
}

bool producer_table_note_user(struct producer_table *t, int64_t producer_id, const char *user)
{
    struct producer *producer = producer_find(t, producer_id);
    if (producer == NULL)
        return false;
    /* The batches of a known producer pass no limit, so they must not free the share that its marker took. */
    if (producer->charged != NULL)
        return strcmp(producer->charged->name, user) != 0 &&
               strncmp(producer->charged->name, USER_TAG_PREFIX, strlen(USER_TAG_PREFIX)) != 0;
    charge(t, producer, user);
    return true;
}

void producer_table_set_user(struct producer_table *t, int64_t producer_id, const char *user, bool is_stored)
{
    struct producer *producer = producer_find(t, producer_id);
    if (producer == NULL || list_empty(&producer->order))
        return;
    charge(t, producer, user);
    producer->charged->is_stored = is_stored;
    producer->committed.user = producer->charged;
}

void producer_table_set_removed(struct producer_table *t, int64_t survivor_id,
                                struct producer_id_range removed)
{
    struct producer *producer = producer_find(t, survivor_id);
    producer->charged->survivor = &producer->committed;
    producer->charged->removed = removed;
}

static bool is_removable(const struct producer *producer, const struct producer_user *user)
{
    return producer->committed.user == user && !producer_is_chained(producer->committed.id);
}

bool producer_table_can_remove(const struct producer_table *t, const struct producer_user *user)
{
    size_t count = 0;
    LIST_FOR_EACH (node, &t->by_age)
        count += is_removable(LIST_ITEM(node, struct producer, order), user);
    return count > 1;
}

static void remove_user(struct producer_table *t, struct producer_user *user)
{
    struct producer_id_range all = {UINT64_MAX, 0};
    if (user->survivor != NULL)
        all = user->removed;
    struct producer *last = NULL;
    LIST_FOR_EACH (node, &t->by_age) {
        struct producer *producer = LIST_ITEM(node, struct producer, order);
        if (!is_removable(producer, user))
            continue;
        uint64_t id = (uint64_t)producer->committed.id;
        all.first = min_u64(all.first, id);
        all.end = max_u64(all.end, id + 1);
        if (last != NULL)
            expire(t, last);
        last = producer;
    }
    if (last != NULL)
        producer_table_set_removed(t, last->committed.id, all);
}

bool producer_table_was_removed(const struct producer_table *t, int64_t producer_id, const char *user)
{
    const struct producer_user *found = user != NULL ? find_user(t, user) : NULL;
    return found != NULL && found->survivor != NULL && (uint64_t)producer_id >= found->removed.first &&
           (uint64_t)producer_id < found->removed.end;
}

void producer_table_apply_user_entry(struct producer_table *t, const unsigned char *entry)
{
    const char *user = (const char *)entry + USER_ENTRY_NAME_AT;
    if (entry[1] != USER_ENTRY_REMOVAL)
        producer_table_set_user(t, (int64_t)load_be64(entry + 2), user, entry[1] == USER_ENTRY_STORED);
    else if (find_user(t, user) != NULL)
        remove_user(t, find_user(t, user));
}

const struct producer_user *producer_table_users(const struct producer_table *t)
{
    return t->users;
}

/* ---- snapshots ---- */

size_t producer_table_count(const struct producer_table *t)
{
    return t->committed;
}

size_t producer_table_own_count(const struct producer_table *t)
{
    return t->own;
}

void producer_table_each(const struct producer_table *t,
                         void (*each)(void *data, const struct producer_record *record), void *data)
{
    LIST_FOR_EACH (node, &t->by_age)
        each(data, &LIST_ITEM(node, struct producer, order)->committed);
    LIST_FOR_EACH (node, &t->open)
        each(data, &LIST_ITEM(node, struct producer, order)->committed);
}

int64_t producer_table_max_expired_id(const struct producer_table *t)
{
    return t->max_expired_id;
}

void producer_table_reset(struct producer_table *t, int64_t max_expired_id)
{
    while (!list_empty(&t->by_age))
        producer_evict(t, first_of(&t->by_age));
    while (!list_empty(&t->open))
        producer_evict(t, first_of(&t->open));
    t->max_expired_id = max_expired_id;
}

static bool record_is_sane(const struct producer_record *r)
{
    if (r->id < 0 || r->epoch < 0 || r->count > PRODUCER_BATCHES || r->last_offset < 0 ||
        r->last_offset == INT64_MAX || r->first_offset < -1 || r->decision < -1)
        return false;
    for (unsigned i = 0; i < r->count; i++)
        if (r->batches[i].base_sequence < 0 || r->batches[i].last_sequence < 0 ||
            r->batches[i].base_offset < 0)
            return false;
    return true;
}

int producer_table_load(struct producer_table *t, const struct producer_record *record, uint64_t now_ns)
{
    if (!record_is_sane(record))
        return ERR_CORRUPT;
    struct producer *producer = producer_find_or_create(t, record->id);
    if (!list_empty(&producer->order))
        return ERR_CORRUPT;
    relink(t, producer, record->first_offset, now_ns);
    producer->committed = *record;
    producer->committed.user = NULL; /* It belongs to another table. */
    return 0;
}
