/* Draws the operator's plan, chooses its actions, and completes its work after the faults. */
#include "proto/util/memory.h"
#include "tests/sim/membership/operator_internal.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    ACTION_GAP_MAX_MS = 400,
    DUTY_GAP_MS = 300,
    JOINS_MAX = 4,
    SPARE_MACHINES = 2, /* Only the replacement of a lost node and cluster_operator_finish use them. */
};

static const struct {
    void (*run)(struct cluster_operator *o);
    unsigned weight;
} actions[] = {
#define X(name, function, weight) {function, weight},
    OPERATOR_ACTION_TABLE(X)
#undef X
};

/* ---- the plan ---- */

#define A(name) (1u << ACTION_##name)

static void expose_sabotage(struct operator_plan *plan, enum sabotage sabotage)
{
    plan->founders = 3;
    plan->has_small_groups = sabotage == SABOTAGE_HOST_VOTES_TWICE; /* Two cores cannot outvote two hosts. */
    plan->loses_node = sabotage == SABOTAGE_NODE_ID_REUSED || sabotage == SABOTAGE_RETIRED_ACCEPTED;
    plan->actions = plan->loses_node ? A(LOSE) | A(REVIVE)
                                     : A(JOIN) | A(MOVE) | A(REDIRECT) | A(CANCEL) | A(TARGETED) | A(STALL);
    if (plan->has_small_groups)
        plan->actions = A(MOVE) | A(FACTOR);
}

struct operator_plan operator_plan_draw(struct sim *sim, unsigned founders, enum sabotage sabotage)
{
    static const unsigned counts[] = {1, 3, 3, 3, 3, 5};
    struct operator_plan plan = {.founders = counts[sim_random(sim, sizeof(counts) / sizeof(counts[0]))]};
    if (founders != 0)
        plan.founders = founders;
    plan.has_small_groups = plan.founders < 3 || sim_random(sim, 5) == 0;
    plan.loses_node = !plan.has_small_groups && sim_random(sim, 3) == 0;
    for (unsigned i = 0; i < OPERATOR_ACTIONS; i++)
        plan.actions |= (unsigned)(i == ACTION_JOIN || i == ACTION_LOSE || sim_random(sim, 4) != 0) << i;
    if (sabotage != SABOTAGE_NONE)
        expose_sabotage(&plan, sabotage);
    unsigned joins = plan.founders < 3 ? 2 + (unsigned)sim_random(sim, JOINS_MAX - 1)
                                       : 1 + (unsigned)sim_random(sim, JOINS_MAX);
    plan.machines = plan.founders + joins + SPARE_MACHINES;
    if (plan.machines > CLUSTER_MAX_HOSTS)
        plan.machines = CLUSTER_MAX_HOSTS;
    return plan;
}

uint64_t operator_plan_faults(const struct operator_plan *plan)
{
    const uint64_t lose_data =
        FAULT_BIT(FAULT_SYNC_ERROR) | FAULT_BIT(FAULT_READ_ERROR) | FAULT_BIT(FAULT_BIT_FLIP) |
        FAULT_BIT(FAULT_LOST_WRITE) | FAULT_BIT(FAULT_MISDIRECTED) | FAULT_BIT(FAULT_TRUNCATE_LOG) |
        FAULT_BIT(FAULT_WAL_SYNC_ERROR) | FAULT_BIT(FAULT_CORRUPT_WAL) | FAULT_BIT(FAULT_WIPE);
    return plan->has_small_groups ? FAULTS_ALL & ~lose_data : FAULTS_ALL;
}

/* ---- helpers for the actions ---- */

uint64_t operator_draw(struct cluster_operator *o, uint64_t limit)
{
    return sim_random(o->cluster->sim, limit);
}

static void print(const struct cluster_operator *o, const char *event, uint32_t node_id, const char *detail)
{
    if (o->nemesis->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] operator: %s, node %u %s\n",
                (uint64_t)(sim_now_ns(o->cluster->sim) / NS_PER_MS), event, node_id, detail);
}

void operator_note(struct cluster_operator *o, const char *event, uint32_t node_id)
{
    counters_add(o->cluster->counters, event, 1);
    print(o, event, node_id, "");
}

struct cluster *operator_contact(struct cluster_operator *o)
{
    struct sim_node *n = cluster_draw_core(cluster_draw_node(o->cluster, cluster_members(o->cluster)));
    return cluster_node_is_up(n) ? n->node->cluster : NULL;
}

struct operator_call {
    struct cluster_op op;
    const char *counter;
    uint32_t node_id;
};

struct cluster_op *operator_begin(struct cluster_operator *o, const char *counter, uint32_t node_id)
{
    struct operator_call *call = memory_alloc(sizeof(*call));
    *call = (struct operator_call){
        .op = {.data = o, .timeout_ms = OPERATOR_TIMEOUT_MS}, .counter = counter, .node_id = node_id};
    print(o, counter, node_id, "(requested)");
    return &call->op;
}

void operator_on_done(struct cluster_op *op)
{
    struct operator_call *call = container_of(op, struct operator_call, op);
    if (op->status == 0)
        operator_note(op->data, call->counter, call->node_id);
    else
        print(op->data, call->counter, call->node_id, op->error->message);
    free(call);
}

bool operator_may_inject(const struct cluster_operator *o)
{
    return o->nemesis->targeted.node == NULL && o->nemesis->scenario.phase == 0 &&
           o->nemesis->swapped[0] == NULL;
}

uint32_t operator_nodes_in_state(const struct cluster_operator *o, const struct metadata *m,
                                 enum node_state state)
{
    uint32_t mask = 0;
    for (unsigned i = 0; i < o->cluster->count; i++) {
        const Flotilla__NodeRecord *node = metadata_node(m, i + 1);
        mask |= (uint32_t)(node != NULL && node->state == state) << i;
    }
    return mask & cluster_members(o->cluster);
}

/* ---- during the faults ---- */

struct cluster_operator *cluster_operator_create(struct nemesis *nemesis, const struct operator_plan *plan)
{
    struct cluster_operator *o = memory_alloc(sizeof(*o));
    *o = (struct cluster_operator){.plan = *plan, .nemesis = nemesis, .cluster = nemesis->cluster};
    o->unpins = operator_draw(o, 2) == 0;
    nemesis->nodes_may_leave = true;
    nemesis->workload->avoids_small_topics = plan->loses_node;
    return o;
}

void operator_join_node(struct cluster_operator *o)
{
    if (o->cluster->count + SPARE_MACHINES < o->plan.machines)
        operator_add_node(o, 0);
}

static unsigned weight(const struct cluster_operator *o, unsigned action)
{
    return (o->plan.actions >> action & 1) != 0 ? actions[action].weight : 0;
}

static void act(struct cluster_operator *o)
{
    unsigned total = 0, action = 0;
    for (unsigned i = 0; i < OPERATOR_ACTIONS; i++)
        total += weight(o, i);
    for (uint64_t at = operator_draw(o, total); at >= weight(o, action); action++)
        at -= weight(o, action);
    actions[action].run(o);
}

void cluster_operator_step(struct cluster_operator *o)
{
    if (o == NULL)
        return;
    uint64_t now_ns = sim_now_ns(o->cluster->sim);
    move_faults_step(o);
    operator_handle_lost_node(o);
    operator_change_cores(o);
    if (now_ns < o->next_action_ns || cluster_newest_metadata(o->cluster) == NULL)
        return;
    /* Some actions follow each other closely, so the second one meets a move in its first steps. */
    o->next_action_ns =
        now_ns + operator_draw(o, operator_draw(o, 3) == 0 ? 20 : ACTION_GAP_MAX_MS) * NS_PER_MS;
    act(o);
}

/* ---- after the faults ---- */

/* Starts the retired nodes that have not learned of their retirement. Returns true if there is one. */
static bool inform_retired_nodes(struct cluster_operator *o)
{
    bool found = false;
    for (struct sim_node *n = o->cluster->nodes; n < o->cluster->nodes + o->cluster->count; n++) {
        if (!n->is_retired || n->expelled_status != 0)
            continue;
        found = true;
        if (n->node == NULL && !n->is_joining)
            n->restart_ns = 0;
    }
    return found;
}

/* Starts the next task, and returns its description, or NULL if none is left. */
static const char *start_duty(struct cluster_operator *o, const struct metadata *m)
{
    uint32_t staying = cluster_members(o->cluster) & ~operator_nodes_in_state(o, m, NODE_LEAVING);
    if ((unsigned)__builtin_popcount(staying) < operator_largest_factor(m)) {
        operator_add_node(o, 0);
        return "the cluster has too few nodes";
    }
    if (metadata_cluster(m)->balancer_paused) {
        operator_pause_balancer(o, false);
        return "the balancer is paused";
    }
    if (o->unpins && operator_unpin_partitions(o, m))
        return "some partitions are pinned";
    return inform_retired_nodes(o) ? "a retired node has not exited" : NULL;
}

bool cluster_operator_finish(struct cluster_operator *o, char *why, size_t why_size)
{
    if (o == NULL)
        return true;
    uint64_t now_ns = sim_now_ns(o->cluster->sim);
    const struct sim_node *controller = cluster_controller_node(o->cluster);
    const char *duty = "there is no controller";
    if (operator_handle_lost_node(o))
        duty = "the lost node is not retired";
    else if (now_ns < o->next_duty_ns)
        return false;
    else if (controller != NULL &&
             (duty = start_duty(o, cluster_metadata(controller->node->cluster))) != NULL)
        o->next_duty_ns = now_ns + DUTY_GAP_MS * NS_PER_MS;
    if (duty != NULL)
        snprintf(why, why_size, "%s", duty);
    return duty == NULL;
}
