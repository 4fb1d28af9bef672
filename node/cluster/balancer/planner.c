/* Applies the rules to a layout, and converts the changes into a plan. */
#include "node/cluster/balancer/planner.h"
#include "node/cluster/balancer/layout.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum { COMPLETE_PLAN_ROUNDS_MAX = 16 };

const struct balance_node *balance_obstacle(const struct balance_node *nodes, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        if (!nodes[i].is_retired && (!nodes[i].is_up || nodes[i].state == NODE_JOINING))
            return &nodes[i];
    return NULL;
}

/* ---- one plan ---- */

static struct balance_load *copy_loads(const struct layout *l)
{
    struct balance_load *loads = memory_alloc((l->core_count + 1) * sizeof *loads);
    for (unsigned i = 0; i < l->core_count; i++)
        loads[i] = l->cores[i].load;
    return loads;
}

static uint32_t spare_capacity(const struct layout *l, const struct balance_load *before)
{
    uint32_t spare = UINT32_MAX;
    for (unsigned i = 0; i < l->core_count; i++) {
        const struct layout_core *n = &l->cores[i];
        if (n->input->capacity == 0 || n->peak_replicas <= before[i].replicas)
            continue;
        uint32_t own = n->input->capacity > n->peak_replicas ? n->input->capacity - n->peak_replicas : 0;
        spare = own < spare ? own : spare;
    }
    return spare;
}

/* Adds the partition's move, unless the changes have cancelled each other. */
static void add_move(struct balance_plan *plan, const struct layout_partition *p, size_t position)
{
    struct balance_move move = {.raft_group_id = p->input->raft_group_id,
                                .bytes = p->input->bytes,
                                .from = p->input->target,
                                .reason = p->reason,
                                .is_pinned = p->input->is_pinned,
                                .partition = position};
    for (unsigned i = 0; i < p->count; i++)
        node_set_add(&move.to, p->cores[i]->input->id);
    if (!node_set_equal(&move.from, &move.to) || move.from.ids[0] != move.to.ids[0])
        plan->moves[plan->move_count++] = move;
}

static void collect_moves(const struct layout *l, struct balance_plan *plan)
{
    static const enum move_reason by_urgency[] = {
        MOVE_CLEANUP,     MOVE_NODE_LOST,  MOVE_NODE_LEAVING, MOVE_REPLICATION_FACTOR,
        MOVE_RACK_SPREAD, MOVE_DISK_USAGE, MOVE_CORES,        MOVE_BALANCE};
    size_t changed = 0;
    for (size_t i = 0; i < l->partition_count; i++)
        changed += l->partitions[i].is_changed;
    plan->moves = memory_alloc((changed + 1) * sizeof *plan->moves);
    for (size_t k = 0; k < sizeof by_urgency / sizeof by_urgency[0] && changed > 0; k++)
        for (size_t i = 0; i < l->partition_count; i++)
            if (l->partitions[i].is_changed && l->partitions[i].reason == by_urgency[k])
                add_move(plan, &l->partitions[i], i);
}

void balance_plan_make(const struct balance_input *input, struct balance_plan *plan)
{
    struct layout l;
    layout_init(&l, input);
    *plan = (struct balance_plan){.before = copy_loads(&l)};
    plan->unrepairable = rule_replace_replicas(&l);
    rule_grow_partitions(&l);
    if (!input->is_paused && !input->lacks_sizes && l.peer_count > 0 &&
        balance_obstacle(input->nodes, input->node_count) == NULL) {
        rule_spread_over_racks(&l);
        rule_relieve_disks(&l);
        layout_set_shares(&l);
        rule_even_out_replicas(&l);
        rule_even_out_bytes(&l);
        rule_even_out_cores(&l);
        rule_even_out_leaders(&l);
    }
    collect_moves(&l, plan);
    plan->spare_capacity = spare_capacity(&l, plan->before);
    plan->after = copy_loads(&l);
    layout_close(&l);
}

void balance_plan_free(struct balance_plan *plan)
{
    free(plan->moves);
    free(plan->before);
    free(plan->after);
    *plan = (struct balance_plan){0};
}

/* ---- the complete plan ---- */

static void finish_moves_in_progress(struct balance_input *input, bool *had_moves)
{
    for (size_t i = 0; i < input->partition_count; i++) {
        *had_moves = *had_moves || input->partitions[i].move != NULL;
        free(input->partitions[i].move);
        input->partitions[i].move = NULL;
    }
}

/* Changes the input to the state after the plan and after the moves in progress. Returns false if there are
 * neither. */
static bool apply(struct balance_input *input, const struct balance_plan *plan)
{
    struct layout l;
    bool changed = plan->move_count > 0;
    layout_init(&l, input);
    for (unsigned i = 0; i < input->node_count; i++) {
        const struct layout_host *h = l.cores[i].host;
        uint64_t used = input->nodes[i].disk_used_bytes;
        for (const struct layout_core *core = h->cores; core != NULL; core = core->next)
            used += plan->after[core - l.cores].bytes;
        input->nodes[i].disk_used_bytes = used > h->stored_bytes ? used - h->stored_bytes : 0;
    }
    layout_close(&l);
    for (size_t i = 0; i < plan->move_count; i++)
        input->partitions[plan->moves[i].partition].target = plan->moves[i].to;
    finish_moves_in_progress(input, &changed);
    return changed;
}

static void append(struct balance_plan *plan, const struct balance_plan *next, unsigned node_count)
{
    size_t count = plan->move_count + next->move_count;
    plan->moves = memory_realloc(plan->moves, (count + 1) * sizeof *plan->moves);
    memcpy(plan->moves + plan->move_count, next->moves, next->move_count * sizeof *plan->moves);
    memcpy(plan->after, next->after, node_count * sizeof *plan->after);
    plan->move_count = count;
    plan->unrepairable = next->unrepairable;
}

void balance_plan_make_complete(struct balance_input *input, struct balance_plan *plan)
{
    balance_plan_make(input, plan);
    bool changed = apply(input, plan);
    for (unsigned round = 1; changed && round < COMPLETE_PLAN_ROUNDS_MAX; round++) {
        struct balance_plan next;
        balance_plan_make(input, &next);
        append(plan, &next, input->node_count);
        changed = apply(input, &next);
        balance_plan_free(&next);
    }
}

void balance_input_free(struct balance_input *input)
{
    for (size_t i = 0; i < input->partition_count; i++)
        free(input->partitions[i].move);
    free(input->partitions);
    free(input->nodes);
    *input = (struct balance_input){0};
}
