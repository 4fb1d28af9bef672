/* Each order is a treap (Seidel and Aragon, "Randomized Search Trees", 1996). A node's weight is a keyed
 * hash, so a client cannot unbalance a tree by choosing which messages to settle. */
#include "node/queue/table/range_set.h"
#include "node/base/assert.h"
#include "node/base/hash.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum { LEFT, RIGHT };

struct range_node {
    struct range range;
    unsigned weight;
    struct range_node *copy; /* Only valid during range_set_copy. */
    /* The orders from RANGES_BY_HOLDER on exclude each other, so they share their links. */
    struct range_node *links[RANGES_BY_HOLDER + 1][2];
};

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

int holder_id_compare(const struct holder_id *a, const struct holder_id *b)
{
    if (a->node_id != b->node_id)
        return COMPARE(a->node_id, b->node_id);
    return a->boot != b->boot ? COMPARE(a->boot, b->boot) : COMPARE(a->number, b->number);
}

static int compare(enum range_order order, const struct range *a, const struct range *b)
{
    int result = 0;
    if (order == RANGES_BY_KEY || order == RANGES_LEASED_BY_KEY)
        result = COMPARE(a->key_hash, b->key_hash);
    else if (order == RANGES_BY_STATE)
        result = COMPARE(2 * a->state + (a->deliveries > 0), 2 * b->state + (b->deliveries > 0));
    else if (order == RANGES_RELOCATED)
        result = COMPARE(range_first_record(a), range_first_record(b));
    else if (order == RANGES_BY_AFFINITY && a->affinity_hash != b->affinity_hash)
        result = COMPARE(a->affinity_hash, b->affinity_hash);
    else if (order == RANGES_BY_AFFINITY)
        result = COMPARE(a->state, b->state);
    else if (order == RANGES_BY_WORKER)
        result = COMPARE(a->worker, b->worker);
    else if (order == RANGES_BY_HOLDER)
        result = holder_id_compare(&a->holder, &b->holder);
    else if (order == RANGES_MOVING)
        result = COMPARE(a->is_waiting, b->is_waiting);
    else if (order == RANGES_READY && a->level != b->level)
        result = COMPARE(a->level, b->level);
    else if (order == RANGES_READY || order == RANGES_RETURNED || order == RANGES_BY_USE)
        result = COMPARE(a->rank, b->rank);
    else if (order == RANGES_BY_TIME)
        result = COMPARE(a->time_ms, b->time_ms);
    return result != 0 ? result : COMPARE(a->first, b->first);
}

/* ---- the trees ---- */

static struct range_node **child(struct range_node *node, enum range_order order, int side)
{
    return &node->links[order < RANGES_BY_HOLDER ? order : RANGES_BY_HOLDER][side];
}

static int side_of(enum range_order order, const struct range_node *node, const struct range_node *parent)
{
    return compare(order, &node->range, &parent->range) < 0 ? LEFT : RIGHT;
}

static void tree_insert(struct range_set *set, enum range_order order, struct range_node *node)
{
    struct range_node **link = &set->roots[order];
    while (*link != NULL && (*link)->weight >= node->weight)
        link = child(*link, order, side_of(order, node, *link));
    struct range_node *rest = *link;
    *link = node;
    struct range_node **ends[2] = {child(node, order, LEFT), child(node, order, RIGHT)};
    while (rest != NULL) {
        int side = side_of(order, rest, node);
        *ends[side] = rest;
        ends[side] = child(rest, order, !side);
        rest = *ends[side];
    }
    *ends[LEFT] = *ends[RIGHT] = NULL;
}

/* Has no effect if the node is not in the tree. */
static void tree_remove(struct range_set *set, enum range_order order, struct range_node *node)
{
    struct range_node **link = &set->roots[order];
    while (*link != NULL && *link != node)
        link = child(*link, order, side_of(order, node, *link));
    if (*link == NULL)
        return;
    struct range_node *parts[2] = {*child(node, order, LEFT), *child(node, order, RIGHT)};
    while (parts[LEFT] != NULL && parts[RIGHT] != NULL) {
        int side = parts[LEFT]->weight >= parts[RIGHT]->weight ? LEFT : RIGHT;
        *link = parts[side];
        link = child(parts[side], order, !side);
        parts[side] = *link;
    }
    *link = parts[LEFT] != NULL ? parts[LEFT] : parts[RIGHT];
}

/* Returns the first node for which the comparison with `probe` gives at least `least`. */
static struct range_node *tree_seek(const struct range_set *set, enum range_order order,
                                    const struct range *probe, int least)
{
    struct range_node *found = NULL;
    for (struct range_node *node = set->roots[order]; node != NULL;) {
        bool qualifies = compare(order, &node->range, probe) >= least;
        if (qualifies)
            found = node;
        node = *child(node, order, qualifies ? LEFT : RIGHT);
    }
    return found;
}

static struct range_node *node_from(const struct range_set *set, int64_t offset)
{
    struct range_node *found = NULL;
    for (struct range_node *node = set->roots[RANGES_BY_OFFSET]; node != NULL;) {
        bool qualifies = node->range.end > offset;
        if (qualifies)
            found = node;
        node = *child(node, RANGES_BY_OFFSET, qualifies ? LEFT : RIGHT);
    }
    return found;
}

static const struct range *range_of(const struct range_node *node)
{
    return node != NULL ? &node->range : NULL;
}

/* ---- searches ---- */

const struct range *range_set_from(const struct range_set *set, int64_t offset)
{
    return range_of(node_from(set, offset));
}

uint64_t range_set_count(const struct range_set *set, int64_t first, int64_t end)
{
    uint64_t count = 0;
    for (const struct range *r; first < end && (r = range_set_from(set, first)) != NULL && r->first < end;
         first = r->end)
        count += (uint64_t)(min_i64(r->end, end) - max_i64(r->first, first));
    return count;
}

const struct range *range_set_at(const struct range_set *set, int64_t offset)
{
    const struct range *r = range_set_from(set, offset);
    return r != NULL && r->first <= offset ? r : NULL;
}

/* Returns the first range of the order whose records end after the offset. */
static const struct range *seek_record(const struct range_set *set, enum range_order order, int64_t offset)
{
    struct range_node *found = NULL;
    for (struct range_node *node = set->roots[order]; node != NULL;) {
        const struct range *r = &node->range;
        bool qualifies =
            r->end + r->relocated_by > offset && (order == RANGES_RELOCATED || r->relocated_by == 0);
        if (qualifies)
            found = node;
        node = *child(node, order, qualifies ? LEFT : RIGHT);
    }
    return range_of(found);
}

const struct range *range_set_from_record(const struct range_set *set, int64_t record_offset)
{
    const struct range *relocated = seek_record(set, RANGES_RELOCATED, record_offset);
    const struct range *other = seek_record(set, RANGES_BY_OFFSET, record_offset);
    return relocated != NULL && (other == NULL || range_first_record(relocated) < other->first) ? relocated
                                                                                                : other;
}

const struct range *range_set_at_record(const struct range_set *set, int64_t record_offset)
{
    const struct range *r = range_set_from_record(set, record_offset);
    return r != NULL && range_first_record(r) <= record_offset ? r : NULL;
}

const struct range *range_set_seek(const struct range_set *set, enum range_order order,
                                   const struct range *probe)
{
    return range_of(tree_seek(set, order, probe, 0));
}

const struct range *range_set_first(const struct range_set *set, enum range_order order)
{
    struct range_node *node = set->roots[order];
    while (node != NULL && *child(node, order, LEFT) != NULL)
        node = *child(node, order, LEFT);
    return range_of(node);
}

const struct range *range_set_next(const struct range_set *set, enum range_order order,
                                   const struct range *range)
{
    return range_of(tree_seek(set, order, range, 1));
}

const struct range *range_set_previous(const struct range_set *set, enum range_order order,
                                       const struct range *probe)
{
    struct range_node *found = NULL;
    for (struct range_node *node = set->roots[order]; node != NULL;) {
        bool qualifies = compare(order, &node->range, probe) < 0;
        if (qualifies)
            found = node;
        node = *child(node, order, qualifies ? RIGHT : LEFT);
    }
    return range_of(found);
}

const struct range *range_set_first_in(const struct range_set *set, unsigned states, bool is_delivered)
{
    const struct range *first = NULL;
    for (struct range probe = {.state = MESSAGE_READY}; probe.state <= MESSAGE_MOVING; probe.state++)
        for (probe.deliveries = is_delivered; probe.deliveries <= 1 && (states >> probe.state & 1);
             probe.deliveries++) {
            const struct range *r = range_set_seek(set, RANGES_BY_STATE, &probe);
            if (r != NULL && r->state == probe.state && (first == NULL || r->first < first->first))
                first = r;
        }
    return first;
}

const struct range *range_set_last_delivered(const struct range_set *set)
{
    const struct range *last = NULL;
    struct range probe = {.first = INT64_MAX, .deliveries = 1};
    for (probe.state = MESSAGE_READY; probe.state <= MESSAGE_MOVING; probe.state++) {
        const struct range *r = range_set_previous(set, RANGES_BY_STATE, &probe);
        if (r != NULL && r->deliveries > 0 && (last == NULL || r->first > last->first))
            last = r;
    }
    return last;
}

/* The sample is spread over the offsets, unevenly so that keys in a fixed rotation all appear in it. */
const struct range *range_set_hottest(const struct range_set *set)
{
    enum { SAMPLE = 64 };
    const struct range *r = range_set_from(set, 0), *hottest = range_set_first(set, RANGES_BY_KEY);
    if (hottest == NULL)
        return NULL;
    const struct range *last = range_set_previous(set, RANGES_BY_OFFSET, &(struct range){.first = INT64_MAX});
    const int64_t first = r->first, step = (last->first - first) / SAMPLE;
    uint64_t keys[SAMPLE];
    for (int64_t i = 0, most = 0; i < SAMPLE && r != NULL; i++) {
        int64_t equal = 0;
        keys[i] = r->key_hash;
        for (int64_t k = 0; k < i && keys[i] != 0; k++)
            equal += keys[k] == keys[i];
        hottest = equal > most ? r : hottest;
        most = max_i64(most, equal);
        r = range_set_from(set, max_i64(r->end, first + (i + 1) * step + i * (i + 1) / 2 % (step + 1)));
    }
    return hottest;
}

static struct range_node *first_of_key(const struct range_set *set, enum range_order order, uint64_t key_hash)
{
    struct range_node *node = tree_seek(set, order, &(struct range){.key_hash = key_hash}, 0);
    return node != NULL && node->range.key_hash == key_hash ? node : NULL;
}

bool range_set_blocks_key(const struct range_set *set, uint64_t key_hash, int64_t offset)
{
    if (key_hash == 0)
        return false;
    const struct range_node *oldest = first_of_key(set, RANGES_BY_KEY, key_hash);
    return oldest != NULL &&
           (oldest->range.first < offset || first_of_key(set, RANGES_LEASED_BY_KEY, key_hash) != NULL);
}

bool range_set_has_strict_lease(const struct range_set *set, uint64_t key_hash)
{
    /* The leases of a key are all of one kind. */
    const struct range_node *lease = first_of_key(set, RANGES_LEASED_BY_KEY, key_hash);
    return lease != NULL && !lease->range.is_visibility;
}

static bool has_returned(const struct range_set *set, const struct range *r)
{
    const struct range_node *lease =
        r->key_hash != 0 ? first_of_key(set, RANGES_LEASED_BY_KEY, r->key_hash) : NULL;
    const bool is_redriven = r->reopened_ms != 0 && r->deliveries == 0;
    return lease != NULL && lease->range.is_visibility && !is_redriven &&
           first_of_key(set, RANGES_BY_KEY, r->key_hash)->range.first >= r->first;
}

/* ---- changes ---- */

static bool belongs(const struct range_set *set, enum range_order order, const struct range *r)
{
    switch (order) {
    case RANGES_BY_KEY:
        return r->key_hash != 0;
    case RANGES_LEASED_BY_KEY:
        return r->key_hash != 0 && r->state == MESSAGE_LEASED;
    case RANGES_BY_TIME:
        return r->state == MESSAGE_DELAYED || (r->state == MESSAGE_LEASED && r->time_ms != 0) ||
               (r->state == MESSAGE_READY && r->is_visibility && r->duration_ms != 0);
    case RANGES_BY_USE:
        return r->rank != 0 && r->state == MESSAGE_LEASED;
    case RANGES_RELOCATED:
        return r->relocated_by != 0;
    case RANGES_BY_AFFINITY:
        return r->affinity_hash != 0 && (r->state == MESSAGE_LEASED || r->state == MESSAGE_DELAYED);
    case RANGES_BY_WORKER:
        return r->worker != 0;
    case RANGES_BY_HOLDER:
        return r->state == MESSAGE_LEASED;
    case RANGES_READY:
        return r->state == MESSAGE_READY && !range_set_blocks_key(set, r->key_hash, r->first);
    case RANGES_RETURNED:
        return r->state == MESSAGE_READY && has_returned(set, r);
    case RANGES_MOVING:
        return r->state == MESSAGE_MOVING;
    case RANGES_BY_OFFSET:
    case RANGES_BY_STATE:
    case RANGE_ORDERS: /* Without a default, a new order must state its rule. */
        break;
    }
    return true;
}

static void update_readiness(struct range_set *set, struct range_node *node)
{
    if (node == NULL || node->range.state != MESSAGE_READY)
        return;
    tree_remove(set, RANGES_READY, node);
    tree_remove(set, RANGES_RETURNED, node);
    if (belongs(set, RANGES_READY, &node->range))
        tree_insert(set, RANGES_READY, node);
    else if (belongs(set, RANGES_RETURNED, &node->range))
        tree_insert(set, RANGES_RETURNED, node);
}

/* Blocks or unblocks the other ranges of the same key, after `r` has been added or removed. */
static void update_key(struct range_set *set, const struct range *r)
{
    if (r->key_hash == 0)
        return;
    struct range_node *next = tree_seek(set, RANGES_BY_KEY, r, 1);
    if (next != NULL && next->range.key_hash == r->key_hash)
        update_readiness(set, next);
    if (r->state == MESSAGE_LEASED)
        update_readiness(set, first_of_key(set, RANGES_BY_KEY, r->key_hash));
}

/* `sign` is 1 or -1. */
static void account(struct range_set *set, const struct range *r, int sign)
{
    uint64_t messages = (uint64_t)sign * range_count(r);
    set->count += (uint64_t)sign;
    set->messages += messages;
    set->messages_in[r->state] += messages;
    set->detail_bytes += (uint64_t)sign * r->detail_size;
    if (r->state == MESSAGE_READY)
        set->ready_bytes += messages * r->body_size;
    if (r->state == MESSAGE_READY && r->deliveries > 0)
        set->returned += messages;
    if (r->is_waiting && r->reason != 0) {
        set->waiting += messages;
        set->waiting_bytes += messages * r->body_size;
    }
    if (r->state != MESSAGE_MOVING) {
        set->attempted += r->deliveries > 0 ? messages : 0;
        set->redelivered += r->deliveries > 1 ? messages : 0;
    }
}

/* Adds the part [first, end) with the fields of `r`. The detail is stored behind the node. */
static void add(struct range_set *set, const struct range *r, int64_t first, int64_t end)
{
    ASSERT(first < end);

    struct range_node *node = memory_alloc(sizeof(*node) + r->detail_size + 1);
    node->range = *r;
    node->range.first = first;
    node->range.end = end;
    node->range.detail = NULL;
    if (r->detail_size > 0) {
        char *text = memcpy(node + 1, r->detail, r->detail_size);
        text[r->detail_size] = '\0';
        node->range.detail = text;
    }
    node->weight = hash_bytes(&first, sizeof(first));
    for (enum range_order order = 0; order < RANGE_ORDERS; order++)
        if (belongs(set, order, &node->range))
            tree_insert(set, order, node);
    account(set, &node->range, 1);
    update_key(set, &node->range);
}

static void detach(struct range_set *set, struct range_node *node)
{
    for (enum range_order order = 0; order < RANGE_ORDERS; order++)
        if (belongs(set, order, &node->range))
            tree_remove(set, order, node);

    ASSERT(set->messages_in[node->range.state] >= range_count(&node->range));
    account(set, &node->range, -1);
    update_key(set, &node->range);
}

void range_set_remove(struct range_set *set, int64_t first, int64_t end)
{
    struct range_node *node;
    while (first < end && (node = node_from(set, first)) != NULL && node->range.first < end) {
        detach(set, node);
        if (node->range.first < first)
            add(set, &node->range, node->range.first, first);
        if (node->range.end > end)
            add(set, &node->range, end, node->range.end);
        first = node->range.end;
        free(node);
    }
}

static void free_tree(struct range_node *node)
{
    if (node == NULL)
        return;
    free_tree(*child(node, RANGES_BY_OFFSET, LEFT));
    free_tree(*child(node, RANGES_BY_OFFSET, RIGHT));
    free(node);
}

void range_set_clear(struct range_set *set)
{
    free_tree(set->roots[RANGES_BY_OFFSET]);
    *set = (struct range_set){0};
}

/* The first order has all nodes, so it creates the copies, and the others only link them. */
static struct range_node *copy_tree(struct range_node *node, enum range_order order)
{
    if (node == NULL)
        return NULL;
    if (order == RANGES_BY_OFFSET) {
        node->copy = memory_dup(node, sizeof *node + node->range.detail_size + 1);
        node->copy->range.detail = node->range.detail != NULL ? (const char *)(node->copy + 1) : NULL;
    }
    for (int side = LEFT; side <= RIGHT; side++)
        *child(node->copy, order, side) = copy_tree(*child(node, order, side), order);
    return node->copy;
}

void range_set_copy(struct range_set *to, const struct range_set *from)
{
    ASSERT(to->count == 0);
    *to = *from;
    for (enum range_order order = 0; order < RANGE_ORDERS; order++)
        to->roots[order] = copy_tree(from->roots[order], order);
}

/* Messages with the same key stay apart, because only the first of them can be ready for a lease. */
static bool can_merge(const struct range *a, const struct range *b)
{
    return a->state == b->state && a->affinity_hash == b->affinity_hash && a->level == b->level &&
           a->reason == b->reason && a->is_visibility == b->is_visibility && a->is_waiting == b->is_waiting &&
           a->is_acknowledged == b->is_acknowledged && a->deliveries == b->deliveries &&
           a->failures == b->failures && a->body_size == b->body_size &&
           a->sequence_base == b->sequence_base && a->relocated_by == b->relocated_by && a->key_hash == 0 &&
           b->key_hash == 0 && a->time_ms == b->time_ms && a->rank == b->rank &&
           a->duration_ms == b->duration_ms && holder_id_compare(&a->holder, &b->holder) == 0 &&
           a->target_queue_id == b->target_queue_id && a->prepared_by == b->prepared_by &&
           a->prepared_epoch == b->prepared_epoch && a->is_prepared_rejection == b->is_prepared_rejection &&
           a->is_failure_reported == b->is_failure_reported && a->worker == b->worker &&
           a->overdue_s == b->overdue_s && a->reopened_ms == b->reopened_ms &&
           a->detail_size == b->detail_size &&
           (a->detail_size == 0 || memcmp(a->detail, b->detail, a->detail_size) == 0);
}

void range_set_put(struct range_set *set, const struct range *range)
{
    const struct range *next = range_set_from(set, range->first - 1);
    if (next == NULL || next->first > range->end) {
        add(set, range, range->first, range->end);
        return;
    }
    const struct range *before = next->first < range->first ? next : NULL;
    const struct range *after = range_set_at(set, range->end);
    int64_t first = before != NULL && can_merge(before, range) ? before->first : range->first;
    int64_t end = after != NULL && can_merge(after, range) ? after->end : range->end;
    range_set_remove(set, first, end);
    add(set, range, first, end);
}
