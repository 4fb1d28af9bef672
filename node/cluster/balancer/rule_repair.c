/* The rules that restore redundancy: they replace replicas, and grow partitions. Redundancy matters more than
 * rack spread and disk usage, so those only rank the possible destinations here. */
#include "node/cluster/balancer/layout.h"

/* ---- choosing a destination ---- */

/* The parts are compared in order, and the lowest cost wins. */
enum { COST_PARTS = 6 };
struct cost {
    uint64_t parts[COST_PARTS];
};

static bool is_cheaper(const struct cost *a, const struct cost *b)
{
    for (unsigned i = 0; i < COST_PARTS; i++)
        if (a->parts[i] != b->parts[i])
            return a->parts[i] < b->parts[i];
    return false;
}

static bool is_destination(const struct layout_partition *p, const struct layout_host *h)
{
    return layout_can_receive(h) && layout_fits(p, h, DISK_LIMIT_REPAIR);
}

/* Returns the best host for the replica at `position`, or NULL if no host can take it. */
static struct layout_host *choose_destination(const struct layout *l, const struct layout_partition *p,
                                              unsigned position)
{
    struct layout_host *best = NULL;
    struct cost best_cost = {{0}};
    for (unsigned i = 0; i < l->host_count; i++) {
        struct layout_host *h = &l->hosts[i];
        if (!is_destination(p, h))
            continue;
        struct cost cost = {{layout_rack_mates(p, position, h), !layout_is_holder(p, h),
                             h->state.is_draining || h->state.disk_is_slow,
                             !layout_fits(p, h, DISK_LIMIT_BALANCE), layout_cost(h, h->load.replicas),
                             layout_cost(h, h->topic_replicas)}};
        if (best == NULL || is_cheaper(&cost, &best_cost)) {
            best = h;
            best_cost = cost;
        }
    }
    return best;
}

/* ---- replacing ---- */

/* Without a majority, the members cannot change. */
static bool has_live_majority(const struct layout *l, const struct layout_partition *p)
{
    const struct node_set *voters = p->input->move != NULL ? &p->input->move->voters : &p->input->target;
    unsigned up = 0;
    for (unsigned i = 0; i < voters->count; i++)
        up += layout_find(l, voters->ids[i])->input->is_up;
    return up > voters->count / 2;
}

/* Returns the host that takes over from `old` and is expected to serve, or NULL. */
static struct layout_host *find_successor(const struct layout *l, const struct layout_host *old)
{
    for (unsigned i = 0; i < l->host_count && old->state.is_retired; i++)
        if (l->hosts[i].state.replaces == old->state.id && !layout_must_vacate(&l->hosts[i].state))
            return &l->hosts[i];
    return NULL;
}

static bool is_joining(const struct layout_host *h)
{
    for (const struct layout_core *core = h->cores; core != NULL; core = core->next)
        if (core->input->state == NODE_JOINING && !core->input->is_lost)
            return true;
    return false;
}

static struct layout_host *choose_replacement(const struct layout *l, const struct layout_partition *p,
                                              unsigned position)
{
    struct layout_host *successor = find_successor(l, p->replicas[position]);
    if (successor != NULL && is_joining(successor))
        return NULL;
    return successor != NULL && is_destination(p, successor) ? successor : choose_destination(l, p, position);
}

/* Returns true if the move is adding a host that must be vacated, and can return to its origin instead. */
static bool should_cancel(const struct layout_partition *p)
{
    const struct partition_move *move = p->input->move;
    if (move == NULL || node_set_minus(&move->origin, &move->voters).count > 0)
        return false;
    for (unsigned i = 0; i < p->count; i++)
        if (layout_must_vacate(p->cores[i]->input) && !node_set_has(&move->voters, p->cores[i]->input->id))
            return true;
    return false;
}

/* If the host stays, another of its cores is the best choice: it keeps the racks and the operator's pins. */
static void replace_replica(const struct layout *l, struct layout_partition *p, unsigned position)
{
    const struct balance_node *old = p->cores[position]->input;
    const struct layout_host *own = p->replicas[position];
    struct layout_core *sibling =
        layout_can_receive(own) ? layout_choose_core(p, own, DISK_LIMIT_REPAIR) : NULL;
    struct layout_host *h = sibling == NULL ? choose_replacement(l, p, position) : NULL;
    if (sibling != NULL)
        layout_put_core(p, position, sibling, MOVE_CORES);
    else if (h != NULL)
        layout_put(p, position, h, old->is_retired || old->is_lost ? MOVE_NODE_LOST : MOVE_NODE_LEAVING);
}

static void replace_each(const struct layout *l, struct layout_partition *p)
{
    for (unsigned i = 0; i < p->count; i++)
        if (layout_must_vacate(p->cores[i]->input))
            replace_replica(l, p, i);
}

/* Returns true if the partition still needs a replacement afterwards. */
static bool replace(struct layout *l, struct layout_partition *p, const void *data)
{
    (void)data;
    if (!layout_needs_replacement(p))
        return false;
    if (has_live_majority(l, p))
        replace_each(l, p);
    if (should_cancel(p))
        layout_set(l, p, &p->input->move->origin, MOVE_CLEANUP);
    return layout_needs_replacement(p);
}

size_t rule_replace_replicas(struct layout *l)
{
    return layout_each_partition(l, replace, NULL);
}

/* ---- growing ---- */

/* A pinned partition grows too, because it keeps the hosts that the operator chose. */
static bool grow(struct layout *l, struct layout_partition *p, const void *data)
{
    (void)data;
    unsigned wanted = p->input->wanted_replicas;
    if (p->count >= wanted || p->input->move != NULL || layout_needs_replacement(p) ||
        !has_live_majority(l, p))
        return false;
    unsigned reachable = p->count;
    for (unsigned i = 0; i < l->host_count && reachable < wanted; i++)
        reachable += is_destination(p, &l->hosts[i]);
    /* Two replicas tolerate no failure, and fail twice as often as one. */
    if (reachable == 2 && wanted > 2)
        return false;
    while (p->count < reachable)
        layout_put(p, p->count, choose_destination(l, p, p->count), MOVE_REPLICATION_FACTOR);
    return true;
}

void rule_grow_partitions(struct layout *l)
{
    (void)layout_each_partition(l, grow, NULL);
}
