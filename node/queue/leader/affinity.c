/* An entry of the replicated `assignments` is a leased range of length 1, whose offset is a hash.
 *
 *              offset                 holder          rank                         sequence_base
 *   sticky     of the key and scope   its consumer    orders the keys by use       the scope
 *   balanced   of the holder          a member        0                            the scope
 *
 * Balanced keys need no entries: rendezvous hashing (Thaler and Ravishankar, 1998) derives them from the
 * members. Sticky keys use it too once half of their entries are taken. The entries before that are pinned,
 * and the later ones are a cache, which keeps the recent keys in place when the members change.
 */
#include "node/queue/leader/affinity.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/ranks.h"
#include "node/queue/leader/search.h"
#include <inttypes.h>

/* Limits on the entries of sticky keys. The second applies while the table is full. */
enum { STICKY_KEYS_MAX = 16384, STICKY_KEYS_ASSURED = 1024 };
#define USE_PINNED INT64_MAX

enum { MEMBER_COST = 10, LEASE_COST = 50 };

/* The finalizer of SplitMix64. Its results are stored, so it must not change. */
static uint64_t mix(uint64_t a, uint64_t b)
{
    uint64_t x = a + UINT64_C(0x9e3779b97f4a7c15) * (b + 1);
    x = (x ^ x >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    x = (x ^ x >> 27) * UINT64_C(0x94d049bb133111eb);
    return x ^ x >> 31;
}

static uint64_t hash_of(const struct holder *h)
{
    return mix(mix(h->id.boot, h->id.node_id), h->id.number);
}

static int64_t position_of(uint64_t hash, uint64_t scope)
{
    return (int64_t)(mix(hash, scope) >> 2);
}

static void assign(struct served_queue *q, const struct holder *h, uint64_t hash, int64_t use)
{
    int64_t position = position_of(hash, h->scope);
    PLAN(q, OPERATION_ASSIGN,
         .range = {position, position + 1, MESSAGE_LEASED, .sequence_base = h->scope, .rank = use,
                   .holder = h->id});
}

static void unassign(struct served_queue *q, const struct range *entry)
{
    PLAN(q, OPERATION_UNASSIGN, .offset = entry->first);
    plan_checkpoint(&q->leader->plan);
}

/* ---- keys ---- */

static int64_t sticky_limit(const struct served_queue *q)
{
    bool is_full = served_queue_table_is_full(q);
    return is_full ? STICKY_KEYS_ASSURED : STICKY_KEYS_MAX;
}

/* Returns the sticky entry that was used least recently and is not pinned, or NULL. */
static const struct range *oldest_cached(const struct served_queue *q)
{
    const struct range *entry = range_set_first(&q->state->assignments, RANGES_BY_USE);
    return entry != NULL && entry->rank != USE_PINNED ? entry : NULL;
}

/* Returns true if the sticky keys without an entry follow the hash. */
static bool has_overflowed(const struct served_queue *q)
{
    return q->holders->affinity == KEY_AFFINITY_STICKY && !owner_is_single_active(q) &&
           (oldest_cached(q) != NULL || q->state->assignments.count >= (uint64_t)sticky_limit(q) / 2);
}

/* Returns the member that the hash selects, or NULL. A sticky key obeys the consumers' priorities, which are
 * known only for the attached ones. */
static struct holder *hashed_owner(const struct served_queue *q, uint64_t key, uint64_t scope)
{
    const struct holders *hs = q->holders;
    pace_charge(q->leader->log->env, MEMBER_COST * hs->all.count);
    int32_t priority = INT32_MIN;
    for (size_t i = 0; hs->affinity == KEY_AFFINITY_STICKY && i < hs->all.count; i++) {
        const struct holder *h = hs->all.items[i];
        if (h->is_member && h->scope == scope && h->is_attached && h->priority > priority)
            priority = h->priority;
    }
    struct holder *owner = NULL;
    uint64_t highest = 0;
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder *h = hs->all.items[i];
        uint64_t weight = mix(hash_of(h), key);
        if (h->is_member && h->scope == scope && (!h->is_attached || h->priority >= priority) &&
            weight >= highest) {
            owner = h;
            highest = weight;
        }
    }
    return owner;
}

/* Returns the consumer to which the key belongs, or NULL. */
static struct holder *owner_of(const struct served_queue *q, uint64_t key, uint64_t scope)
{
    if (owner_is_single_active(q))
        return NULL;
    if (q->holders->affinity == KEY_AFFINITY_BALANCED)
        return hashed_owner(q, key, scope);
    const struct range *entry = range_set_at(&q->state->assignments, position_of(key, scope));
    return entry != NULL ? holders_find(q, &entry->holder) : NULL;
}

static const struct range *first_in_state(const struct served_queue *q, uint64_t key,
                                          enum message_state state)
{
    const struct range *r = range_set_seek(&q->state->open, RANGES_BY_AFFINITY,
                                           &(struct range){.affinity_hash = key, .state = state});
    return r != NULL && r->affinity_hash == key && r->state == state ? r : NULL;
}

static bool follows_back_off(const struct served_queue *q, uint64_t key, int64_t offset)
{
    const struct range *delayed = first_in_state(q, key, MESSAGE_DELAYED);
    return delayed != NULL && delayed->first < offset;
}

/* Returns true if another holder has a lease of the same key, from before the affinity. */
static bool is_shared(const struct served_queue *q, const struct range *first)
{
    for (const struct range *r = first;
         r != NULL && r->first < q->holders->keys_end && r->affinity_hash == first->affinity_hash &&
         r->state == MESSAGE_LEASED;
         r = range_set_next(&q->state->open, RANGES_BY_AFFINITY, r)) {
        pace_charge(q->leader->log->env, LEASE_COST);
        if (holder_id_compare(&r->holder, &first->holder) != 0)
            return true;
    }
    return false;
}

struct holder *affinity_target(const struct served_queue *q, struct holder *h,
                               const struct cached_record *record, int64_t offset)
{
    uint64_t key = affinity_key(q, record);
    if (key == 0 || env_sabotaged(q->leader->log->env, SABOTAGE_KEY_AFFINITY_IGNORED))
        return h;
    if (follows_back_off(q, key, offset))
        return NULL;
    uint64_t scope = search_scope(h->search);
    struct holder *owner = owner_of(q, key, scope);
    const struct range *lease = first_in_state(q, key, MESSAGE_LEASED);
    if (lease == NULL && owner == NULL && h->is_member && has_overflowed(q))
        return hashed_owner(q, (uint64_t)position_of(key, scope), scope);
    if (lease == NULL)
        return owner != NULL ? owner : h;
    struct holder *current = holders_find(q, &lease->holder);
    /* A key's next owner waits for this holder's leases, which cannot end before it has the complete batch.
     */
    const struct range *previous = record->facts.batch_position > 1 && served_queue_has(q, RULE_KEEPS_BATCHES)
                                       ? range_set_at(&q->state->open, offset - 1)
                                       : NULL;
    if (previous != NULL && previous->state == MESSAGE_LEASED && previous->affinity_hash == key)
        owner = NULL;
    bool stays = current != NULL && (owner != NULL ? owner == current : current->search == h->search);
    return stays && !is_shared(q, lease) ? current : NULL;
}

bool affinity_may_overtake(const struct served_queue *q, const struct run *head)
{
    return affinity_key(q, &head->record) != 0 && !q->settings.ordered_by_key &&
           ((head->is_open && served_queue_has(q, RULE_REDELIVERS_IN_ORDER)) ||
            ranks_first_at_back(&q->state->open, head->range.level) != NULL);
}

bool affinity_allows_take(const struct served_queue *q, const struct run *run)
{
    uint64_t key = affinity_key(q, &run->record);
    if (key == 0)
        return true;
    /* Order by key has its own rules for the leases of a key. */
    bool is_busy = !q->settings.ordered_by_key && (first_in_state(q, key, MESSAGE_LEASED) != NULL ||
                                                   follows_back_off(q, key, run->range.first));
    return !is_busy && owner_of(q, key, 0) == NULL && !affinity_may_overtake(q, run);
}

static void evict(struct served_queue *q, const struct range *entry)
{
    if (has_overflowed(q) &&
        hashed_owner(q, (uint64_t)entry->first, entry->sequence_base) != holders_find(q, &entry->holder)) {
        if (!q->holders->has_moved_keys)
            LOG(q->leader->replica->runtime->logger, LOG_WARN,
                "idle keys change their consumer, because a queue with too many keys has got new consumers",
                "partition=%s queue_id=%" PRIu64 " keys=%" PRIu64, q->leader->log->name, q->id,
                q->state->assignments.count - 1);
        q->holders->has_moved_keys = true;
        q->leader->replica->moved_keys++;
    }
    unassign(q, entry);
}

void affinity_note_lease(struct served_queue *q, const struct holder *h, const struct range *lease)
{
    const struct range_set *entries = &q->state->assignments;
    if (lease->affinity_hash == 0 || q->holders->affinity != KEY_AFFINITY_STICKY || !h->is_member)
        return;
    int64_t limit = sticky_limit(q);
    const struct range *entry = range_set_at(entries, position_of(lease->affinity_hash, h->scope));
    const struct range *newest =
        range_set_previous(entries, RANGES_BY_USE, &(struct range){.rank = USE_PINNED});
    int64_t use = newest != NULL ? newest->rank + 1 : 1;
    /* Most leases write nothing, because an entry is renewed only halfway to its eviction. */
    if (entry != NULL && holder_id_compare(&entry->holder, &h->id) == 0 && use - entry->rank <= limit / 4)
        return;
    bool has_cache = newest != NULL;
    assign(q, h, lease->affinity_hash, has_cache || entries->count >= (uint64_t)limit / 2 ? use : USE_PINNED);
    if (has_cache && entries->count > (uint64_t)limit)
        evict(q, oldest_cached(q));
}

void affinity_end_key(struct served_queue *q, const struct holder *h, uint64_t key)
{
    if (key == 0 || q->holders->affinity != KEY_AFFINITY_STICKY)
        return;
    const struct range *r = range_set_at(&q->state->assignments, position_of(key, h->scope));
    if (r != NULL)
        unassign(q, r);
    while ((r = first_in_state(q, key, MESSAGE_LEASED)) != NULL) {
        struct range lease = *r;
        lease.affinity_hash = 0;
        pace_charge(q->leader->log->env, LEASE_COST);
        PLAN(q, OPERATION_PUT, .range = lease);
        plan_checkpoint(&q->leader->plan);
    }
}

/* ---- leases from before the affinity ---- */

bool affinity_lacks_keys(const struct served_queue *q, const struct run *run)
{
    return !q->holders->has_all_keys && !q->settings.ordered_by_key && affinity_key(q, &run->record) != 0;
}

bool affinity_record_keys(struct served_queue *q)
{
    struct holders *hs = q->holders;
    for (const struct range *r; (r = range_set_from(&q->state->open, hs->keys_end)) != NULL;) {
        if (r->state != MESSAGE_LEASED || r->affinity_hash != 0) {
            if (!served_queue_spend(q))
                return false;
            hs->keys_end = r->end;
            continue;
        }
        struct range lease = *r;
        struct cached_record record;
        lease.first = max_i64(r->first, hs->keys_end);
        lease.end = lease.first + 1;
        enum read_result result = served_queue_read(q, lease.first, &record);
        if (result == READ_LATER)
            return false;
        hs->keys_end = lease.end;
        if (result == READ_DONE && (lease.affinity_hash = affinity_key(q, &record)) != 0) {
            PLAN(q, OPERATION_PUT, .range = lease);
            plan_checkpoint(&q->leader->plan);
        }
    }
    hs->has_all_keys = true;
    return true;
}

/* ---- members ---- */

static void set_member(struct holders *hs, struct holder *h, bool is_member, enum key_affinity affinity)
{
    hs->members[h->affinity] -= h->is_member;
    h->is_member = is_member;
    h->affinity = affinity;
    hs->members[affinity] += is_member;
}

static const struct range *first_entry_of(const struct served_queue *q, const struct holder *h)
{
    const struct range *r =
        range_set_seek(&q->state->assignments, RANGES_BY_HOLDER, &(struct range){.holder = h->id});
    return r != NULL && holder_id_compare(&r->holder, &h->id) == 0 ? r : NULL;
}

static void record_member(struct served_queue *q, const struct holder *h)
{
    if (q->holders->affinity != KEY_AFFINITY_BALANCED || !h->is_member || first_entry_of(q, h) != NULL)
        return;
    assign(q, h, hash_of(h), 0);
    plan_checkpoint(&q->leader->plan);
    searches_reassign(q, NULL);
}

void affinity_update(struct served_queue *q)
{
    struct holders *hs = q->holders;
    enum key_affinity affinity = KEY_AFFINITY_NONE;
    if (q->settings.key_affinity != KEY_AFFINITY_NONE)
        affinity = q->settings.key_affinity;
    else if (hs->members[KEY_AFFINITY_BALANCED] > 0)
        affinity = KEY_AFFINITY_BALANCED;
    else if (hs->members[KEY_AFFINITY_STICKY] > 0)
        affinity = KEY_AFFINITY_STICKY;
    if (affinity == hs->affinity)
        return;
    hs->affinity = affinity;
    hs->has_all_keys = false;
    hs->keys_end = 0;
    for (const struct range *entry; (entry = range_set_from(&q->state->assignments, 0)) != NULL;)
        unassign(q, entry);
    searches_reassign(q, NULL);
    for (size_t i = 0; i < hs->all.count; i++)
        record_member(q, hs->all.items[i]);
}

void affinity_join(struct served_queue *q, struct holder *h, enum key_affinity affinity, uint64_t scope)
{
    set_member(q->holders, h, true, affinity);
    h->scope = scope;
    affinity_update(q);
    record_member(q, h);
    if (has_overflowed(q))
        searches_reassign(q, NULL);
}

void affinity_leave(struct served_queue *q, struct holder *h)
{
    bool moves_all = h->is_member && (q->holders->affinity == KEY_AFFINITY_BALANCED || has_overflowed(q));
    set_member(q->holders, h, false, KEY_AFFINITY_NONE);
    for (const struct range *entry; (entry = first_entry_of(q, h)) != NULL;)
        unassign(q, entry);
    /* A balanced key that waits for a lease's end may belong to the holder of that lease again. */
    searches_reassign(q, moves_all ? NULL : h);
    affinity_update(q);
}

void affinity_inherit(struct holders *hs, struct holder *h, const struct range *assignment)
{
    hs->affinity = assignment->rank == 0 ? KEY_AFFINITY_BALANCED : KEY_AFFINITY_STICKY;
    set_member(hs, h, true, hs->affinity);
    h->scope = assignment->sequence_base;
}
