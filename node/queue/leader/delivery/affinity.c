/* An entry of the replicated `assignments` is a leased range of length 1, whose offset is a hash.
 *
 *              offset                 holder          time_ms                      sequence_base
 *   sticky     of the key and scope   its consumer    orders the keys by use       the scope
 *   balanced   of the holder          a member        0                            the scope
 *
 * Balanced keys need no entries: rendezvous hashing (Thaler and Ravishankar, 1998) derives them from the
 * members.
 */
#include "node/queue/leader/delivery/affinity.h"
#include "node/env/limits.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/delivery/search.h"

/* Beyond these, the sticky key that was used least recently loses its consumer. The second applies while the
 * table is full. */
enum { STICKY_KEYS_MAX = 16384, STICKY_KEYS_ASSURED = 1024 };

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
         .range = {position, position + 1, MESSAGE_LEASED, .sequence_base = h->scope, .time_ms = use,
                   .holder = h->id});
}

static void unassign(struct served_queue *q, const struct range *entry)
{
    PLAN(q, OPERATION_UNASSIGN, .offset = entry->first);
    plan_checkpoint(&q->leader->plan);
}

/* ---- keys ---- */

/* Returns the consumer to which the key belongs, or NULL. */
static struct holder *owner_of(const struct served_queue *q, uint64_t key, uint64_t scope)
{
    const struct holders *hs = q->holders;
    if (hs->is_single_active)
        return NULL;
    if (hs->affinity == KEY_AFFINITY_STICKY) {
        const struct range *entry = range_set_at(&q->state->assignments, position_of(key, scope));
        return entry != NULL ? holders_find(q, &entry->holder) : NULL;
    }
    enum { MEMBER_COST = 10 };
    pace_charge(q->leader->log->env, MEMBER_COST * hs->all.count);
    struct holder *owner = NULL;
    uint64_t highest = 0;
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder *h = hs->all.items[i];
        uint64_t weight = mix(hash_of(h), key);
        if (h->is_member && h->scope == scope && weight >= highest) {
            owner = h;
            highest = weight;
        }
    }
    return owner;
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

struct holder *affinity_target(const struct served_queue *q, struct holder *h, uint64_t key, int64_t offset)
{
    if (key == 0 || env_sabotaged(q->leader->log->env, SABOTAGE_KEY_AFFINITY_IGNORED))
        return h;
    if (follows_back_off(q, key, offset))
        return NULL;
    struct holder *owner = owner_of(q, key, search_scope(h->search));
    const struct range *lease = first_in_state(q, key, MESSAGE_LEASED);
    if (lease == NULL)
        return owner != NULL ? owner : h;
    struct holder *current = holders_find(q, &lease->holder);
    bool stays = current != NULL && (owner != NULL ? owner == current : current->search == h->search);
    return stays ? current : NULL;
}

bool affinity_allows_take(const struct served_queue *q, const struct run *run)
{
    uint64_t key = affinity_key(q, &run->record);
    if (key == 0)
        return true;
    /* Order by key has its own rules for the leases of a key. */
    bool is_busy = !q->settings.ordered_by_key && (first_in_state(q, key, MESSAGE_LEASED) != NULL ||
                                                   follows_back_off(q, key, run->range.first));
    return !is_busy && owner_of(q, key, 0) == NULL;
}

void affinity_note_lease(struct served_queue *q, const struct holder *h, const struct range *lease)
{
    const struct range_set *entries = &q->state->assignments;
    if (lease->affinity_hash == 0 || q->holders->affinity != KEY_AFFINITY_STICKY || !h->is_member)
        return;
    bool is_full = queue_table_size_bytes(&q->leader->plan.ahead) >= TABLE_BYTES_MAX;
    int64_t limit = is_full ? STICKY_KEYS_ASSURED : STICKY_KEYS_MAX;
    const struct range *entry = range_set_at(entries, position_of(lease->affinity_hash, h->scope));
    const struct range *newest =
        range_set_previous(entries, RANGES_BY_TIME, &(struct range){.time_ms = INT64_MAX});
    int64_t use = newest != NULL ? newest->time_ms + 1 : 1;
    /* Most leases write nothing, because an entry is renewed only halfway to its eviction. */
    if (entry != NULL && holder_id_compare(&entry->holder, &h->id) == 0 && use - entry->time_ms <= limit / 2)
        return;
    assign(q, h, lease->affinity_hash, use);
    if (entries->count > (uint64_t)limit)
        unassign(q, range_set_first(entries, RANGES_BY_TIME));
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
    enum key_affinity affinity = q->settings.key_affinity != KEY_AFFINITY_NONE ? q->settings.key_affinity
                                 : hs->members[KEY_AFFINITY_BALANCED] > 0      ? KEY_AFFINITY_BALANCED
                                 : hs->members[KEY_AFFINITY_STICKY] > 0        ? KEY_AFFINITY_STICKY
                                                                               : KEY_AFFINITY_NONE;
    if (affinity == hs->affinity)
        return;
    hs->affinity = affinity;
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
}

void affinity_leave(struct served_queue *q, struct holder *h)
{
    bool moves_all = h->is_member && q->holders->affinity == KEY_AFFINITY_BALANCED;
    set_member(q->holders, h, false, KEY_AFFINITY_NONE);
    for (const struct range *entry; (entry = first_entry_of(q, h)) != NULL;)
        unassign(q, entry);
    /* A balanced key that waits for a lease's end may belong to the holder of that lease again. */
    searches_reassign(q, moves_all ? NULL : h);
    affinity_update(q);
}

void affinity_inherit(struct holders *hs, struct holder *h, const struct range *assignment)
{
    hs->affinity = assignment->time_ms == 0 ? KEY_AFFINITY_BALANCED : KEY_AFFINITY_STICKY;
    set_member(hs, h, true, hs->affinity);
    h->scope = assignment->sequence_base;
}
