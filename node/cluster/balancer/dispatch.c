/* Starts the moves of the plan, as far as the limit on concurrent moves allows.
 *
 * A move takes a slot on each host that receives the partition, and one on the leader, which sends it. The
 * node that loses its replica does no work, so all nodes together can rebuild the replicas of a lost one. */
#include "node/cluster/balancer/driver.h"
#include "node/cluster/clock/cluster_time.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    BATCH_MAX = 1000,   /* Targets per command. */
    WAITING_MAX = 4096, /* One run passes over at most this many moves that wait for a slot. */
    /* A move that writes outrun takes half a slot, so that others can pass it but do not pile up behind it. A
     * move with any other problem copies nothing, and takes none. */
    SLOT = 2,
    HALF_SLOT = 1,
};

/* ---- slots ---- */

struct slots {
    unsigned receiving;
    unsigned sending;
};

struct dispatch {
    struct balancer *balancer;
    struct slots *slots; /* In the order of balancer.nodes, with one more for unknown nodes. */
    unsigned limit;
    Flotilla__PartitionTarget records[BATCH_MAX];
    Flotilla__PartitionTarget *record_list[BATCH_MAX];
    struct node_set targets[BATCH_MAX];
    size_t count;
};

static int compare_id(const void *key, const void *node)
{
    uint32_t left = *(const uint32_t *)key;
    uint32_t right = ((const struct balance_node *)node)->id;
    return left < right ? -1 : left > right;
}

/* The cores of a host share its disk and its network, so they share the slots of core 0. */
static struct slots *slots_of(const struct dispatch *d, uint32_t node_id)
{
    const struct balancer *b = d->balancer;
    const struct balance_node *node =
        bsearch(&(uint32_t){host_of_node(node_id)}, b->nodes, b->node_count, sizeof *node, compare_id);
    return &d->slots[node != NULL ? node - b->nodes : b->node_count];
}

static void take_slots(struct dispatch *d, uint32_t leader, const struct node_set *receivers, unsigned weight)
{
    for (unsigned i = 0; i < receivers->count; i++)
        slots_of(d, receivers->ids[i])->receiving += weight;
    slots_of(d, leader)->sending += weight;
}

static void count_moves_in_progress(struct dispatch *d)
{
    const struct cluster *c = d->balancer->cluster;
    for (const struct tracked_move *t = d->balancer->progress.moves; t != NULL; t = t->hh.next) {
        const struct partition_meta *p = progress_partition(c, t);
        uint32_t down;
        enum move_problem problem = progress_problem(c, t, p, &down);
        struct node_set receivers = node_set_minus(&p->move->target, &p->move->origin);
        if (receivers.count > 0 && (problem == MOVE_PROBLEM_NONE || problem == MOVE_PROBLEM_OUTRUN))
            take_slots(d, cluster_leader(c, t->raft_group_id, NULL), &receivers,
                       problem == MOVE_PROBLEM_NONE ? SLOT : HALF_SLOT);
    }
}

/* ---- one queued move ---- */

enum verdict { VERDICT_START, VERDICT_DROP, VERDICT_NEEDS_SLOT, VERDICT_NEEDS_LEADER };

/* Returns false if the partition has changed since the plan, for example on the operator's request. */
static bool is_current(const struct metadata *m, const struct balance_move *move)
{
    const struct partition_meta *p;
    if (metadata_topic_by_group(m, move->raft_group_id, &p) == NULL || p->is_pinned != move->is_pinned)
        return false;
    struct node_set target = partition_target(p);
    if (!node_set_equal(&target, &move->from) || target.ids[0] != move->from.ids[0])
        return false;
    return move->reason != MOVE_CLEANUP ||
           (p->move != NULL && node_set_minus(&move->to, &p->move->voters).count == 0);
}

/* Takes the slots if the move may start. */
static enum verdict judge(struct dispatch *d, const struct balance_move *move)
{
    const struct cluster *c = d->balancer->cluster;
    struct node_set receivers = node_set_minus(&move->to, &move->from);
    bool copies = receivers.count > 0 && move->reason != MOVE_CLEANUP;
    for (unsigned i = 0; i < receivers.count && copies; i++)
        if (slots_of(d, receivers.ids[i])->receiving >= d->limit)
            return VERDICT_NEEDS_SLOT;
    if (!is_current(cluster_metadata(c), move))
        return VERDICT_DROP;
    if (!copies)
        return VERDICT_START;
    uint32_t leader = cluster_leader(c, move->raft_group_id, NULL);
    if (!cluster_node_alive(c, leader))
        return VERDICT_NEEDS_LEADER;
    if (slots_of(d, leader)->sending >= d->limit)
        return VERDICT_NEEDS_SLOT;
    take_slots(d, leader, &receivers, SLOT);
    return VERDICT_START;
}

/* The move must be current. */
static void add_record(struct dispatch *d, const struct balance_move *move)
{
    Flotilla__PartitionTarget *record = &d->records[d->count];
    const struct partition_meta *p;
    (void)metadata_topic_by_group(cluster_metadata(d->balancer->cluster), move->raft_group_id, &p);
    d->targets[d->count] = move->to;
    flotilla__partition_target__init(record);
    record->raft_group_id = move->raft_group_id;
    record->replicas = d->targets[d->count].ids;
    record->n_replicas = move->to.count;
    record->reason = move->reason;
    record->pinned = move->is_pinned;
    record->own_factor = p->own_factor;
    d->record_list[d->count++] = record;
    d->balancer->started_total[move->reason] += !node_set_equal(&move->from, &move->to);
}

/* ---- the queue ---- */

/* Closes the gaps that the moves with a Raft group id of 0 leave before `end`. */
static void compact_queue(struct balancer *b, size_t end)
{
    size_t head = end;
    for (size_t i = end; i > b->queue_head; i--)
        if (b->plan.moves[i - 1].raft_group_id != 0)
            b->plan.moves[--head] = b->plan.moves[i - 1];
    b->queue_head = head;
}

static void choose_moves(struct dispatch *d)
{
    struct balancer *b = d->balancer;
    size_t waiting = 0;
    size_t at = b->queue_head;
    for (; at < b->plan.move_count && d->count < BATCH_MAX && waiting < WAITING_MAX; at++) {
        struct balance_move *move = &b->plan.moves[at];
        enum verdict verdict = judge(d, move);
        waiting += verdict == VERDICT_NEEDS_SLOT;
        if (verdict == VERDICT_START)
            add_record(d, move);
        if (verdict == VERDICT_START || verdict == VERDICT_DROP)
            move->raft_group_id = 0;
    }
    b->waits_for_slot = waiting > 0 || at < b->plan.move_count;
    compact_queue(b, at);
}

/* The proposal holds the controller's placement lock. The balancer, placement and the operator's moves thus
 * each see the result of the others. */
static void propose(struct dispatch *d)
{
    struct cluster *c = d->balancer->cluster;
    Flotilla__SetTargets body = FLOTILLA__SET_TARGETS__INIT;
    body.targets = d->record_list;
    body.n_targets = d->count;
    body.time_ms = cluster_time_ms(c);
    controller_propose_task(c, METADATA_COMMAND(SET_TARGETS, .set_targets = &body),
                            &controller_state_of(c)->is_placing);
    d->balancer->is_stale = true; /* If the proposal fails, the next plan has these moves again. */
}

void dispatch_moves(struct balancer *b)
{
    struct dispatch *d = memory_alloc(sizeof *d);
    d->balancer = b;
    d->slots = memory_zalloc((b->node_count + 1) * sizeof *d->slots);
    d->limit = cluster_options(b->cluster)->balancer_moves_per_node * SLOT;
    d->count = 0;
    count_moves_in_progress(d);
    choose_moves(d);
    if (d->count > 0)
        propose(d);
    free(d->slots);
    free(d);
}
