/* The rules that restore redundancy: they replace replicas, and grow partitions. Redundancy matters more than
 * rack spread and disk usage, so those only rank the possible destinations here. */
#include "node/cluster/balancer/layout.h"

/* ---- choosing a destination ---- */

/* The parts are compared in order, and the lowest cost wins. */
enum { COST_PARTS = 6 };
struct cost {
    uint32_t parts[COST_PARTS];
};

static bool is_cheaper(const struct cost *a, const struct cost *b)
{
    for (unsigned i = 0; i < COST_PARTS; i++)
        if (a->parts[i] != b->parts[i])
            return a->parts[i] < b->parts[i];
    return false;
}

static bool is_destination(const struct layout_partition *p, const struct layout_node *n)
{
    return layout_can_receive(n) && layout_fits(p, n, DISK_LIMIT_REPAIR);
}

/* Returns the best node for the replica at `position`, or NULL if no node can take it. */
static struct layout_node *choose_destination(const struct layout *l, const struct layout_partition *p,
                                              unsigned position)
{
    struct layout_node *best = NULL;
    struct cost best_cost = {{0}};
    for (unsigned i = 0; i < l->node_count; i++) {
        struct layout_node *n = &l->nodes[i];
        if (!is_destination(p, n))
            continue;
        struct cost cost = {{layout_rack_mates(p, position, n), !layout_is_holder(p, n),
                             n->input->is_draining || n->input->disk_is_slow,
                             !layout_fits(p, n, DISK_LIMIT_BALANCE), n->load.replicas, n->topic_replicas}};
        if (best == NULL || is_cheaper(&cost, &best_cost)) {
            best = n;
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

/* Returns the node that takes over from `old` and is expected to serve, or NULL. */
static struct layout_node *find_successor(const struct layout *l, const struct layout_node *old)
{
    for (unsigned i = 0; i < l->node_count && old->input->is_retired; i++)
        if (l->nodes[i].input->replaces == old->input->id && !layout_must_vacate(&l->nodes[i]))
            return &l->nodes[i];
    return NULL;
}

static struct layout_node *choose_replacement(const struct layout *l, const struct layout_partition *p,
                                              unsigned position)
{
    struct layout_node *successor = find_successor(l, p->replicas[position]);
    if (successor != NULL && successor->input->state == NODE_JOINING)
        return NULL;
    return successor != NULL && is_destination(p, successor) ? successor : choose_destination(l, p, position);
}

/* Returns true if the move is adding a node that must be vacated, and can return to its origin instead. */
static bool should_cancel(const struct layout_partition *p)
{
    const struct partition_move *move = p->input->move;
    if (move == NULL || node_set_minus(&move->origin, &move->voters).count > 0)
        return false;
    for (unsigned i = 0; i < p->count; i++)
        if (layout_must_vacate(p->replicas[i]) && !node_set_has(&move->voters, p->replicas[i]->input->id))
            return true;
    return false;
}

static bool needs_replacement(const struct layout_partition *p)
{
    for (unsigned i = 0; i < p->count; i++)
        if (layout_must_vacate(p->replicas[i]))
            return true;
    return false;
}

static void replace_each(const struct layout *l, struct layout_partition *p)
{
    for (unsigned i = 0; i < p->count; i++) {
        const struct balance_node *old = p->replicas[i]->input;
        struct layout_node *n = layout_must_vacate(p->replicas[i]) ? choose_replacement(l, p, i) : NULL;
        if (n != NULL)
            layout_put(p, i, n, old->is_retired || old->is_lost ? MOVE_NODE_LOST : MOVE_NODE_LEAVING);
    }
}

/* Returns true if the partition still needs a replacement afterwards. */
static bool replace(struct layout *l, struct layout_partition *p, const void *data)
{
    (void)data;
    if (!needs_replacement(p))
        return false;
    if (has_live_majority(l, p))
        replace_each(l, p);
    if (should_cancel(p))
        layout_set(l, p, &p->input->move->origin, MOVE_CLEANUP);
    return needs_replacement(p);
}

size_t rule_replace_replicas(struct layout *l)
{
    return layout_each_partition(l, replace, NULL);
}

/* ---- growing ---- */

/* A pinned partition grows too, because it keeps the nodes that the operator chose. */
static bool grow(struct layout *l, struct layout_partition *p, const void *data)
{
    (void)data;
    unsigned wanted = p->input->wanted_replicas;
    if (p->count >= wanted || p->input->move != NULL || needs_replacement(p) || !has_live_majority(l, p))
        return false;
    unsigned reachable = p->count;
    for (unsigned i = 0; i < l->node_count && reachable < wanted; i++)
        reachable += is_destination(p, &l->nodes[i]);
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
