/* The steps and conditions that the fault scenarios share. */
#include "tests/sim/consensus/scenario_steps.h"

/* ---- waiting ---- */

struct awaited_condition {
    struct one_group *r;
    condition *holds;
    unsigned node;
    uint64_t value;
};

static bool condition_holds(void *data)
{
    const struct awaited_condition *w = data;
    return w->holds(w->r, w->node, w->value);
}

bool await(struct one_group *r, uint64_t at_most_ms, condition *holds, unsigned node, uint64_t value)
{
    struct awaited_condition w = {r, holds, node, value};
    for (bool done = false; at_most_ms > 0; at_most_ms--) {
        done = sim_run_until(r->sim, MS, condition_holds, &w);
        if (!one_group_step(r, 0) || done)
            return done;
    }
    return false;
}

void wait_ms(struct one_group *r, uint64_t ms)
{
    while (ms-- > 0 && one_group_step(r, MS))
        ;
}

const struct test_group *group_on(const struct one_group *r, unsigned i)
{
    const struct test_node *node = &r->cluster.nodes[i];
    return node->up && node->groups[0].open ? &node->groups[0] : NULL;
}

bool leads_after(struct one_group *r, unsigned node, uint64_t term)
{
    const struct test_group *t = group_on(r, node);
    return t && t->role == RAFT_GROUP_LEADER && t->term > term;
}

bool other_leads_after(struct one_group *r, unsigned except, uint64_t term)
{
    for (unsigned i = 0; i < r->cluster.n; i++)
        if (i != except && leads_after(r, i, term))
            return true;
    return false;
}

bool is_ready(struct one_group *r, unsigned node, uint64_t unused)
{
    const struct test_group *t = group_on(r, node);
    (void)unused;
    return t && raft_group_is_ready_leader(t->group);
}

bool is_settled(struct one_group *r, unsigned node, uint64_t unused)
{
    struct test_cluster *c = &r->cluster;
    (void)node, (void)unused;
    return all_open(c, NULL) && has_leader(c, NULL) && all_applied(c, NULL) && nothing_in_flight(c, NULL);
}

bool is_stored(struct one_group *r, unsigned node, uint64_t index)
{
    const struct test_group *t = group_on(r, node);
    return t && log_durable_index(raft_group_log(t->group)) >= index;
}

bool has_term(struct one_group *r, unsigned node, uint64_t term)
{
    struct probed_libraft core;
    const struct test_group *t = group_on(r, node);
    return t && probe_libraft(t->group, &core) && core.term >= term;
}

bool is_candidate(struct one_group *r, unsigned node, uint64_t after_term)
{
    struct probed_libraft core;
    const struct test_group *t = group_on(r, node);
    return t && probe_libraft(t->group, &core) && core.campaigns && core.term > after_term;
}

bool has_snapshot(struct one_group *r, unsigned node, uint64_t after)
{
    const struct test_group *t = group_on(r, node);
    return t && raft_group_snapshot_index(t->group) > after;
}

/* ---- roles ---- */

bool assign_roles(struct one_group *r, struct roles *roles)
{
    one_group_reset_faults(r);
    one_group_start_due(r, true);
    if (!await(r, SETTLE_MS, is_settled, 0, 0))
        return false;
    const struct test_node *leader = cluster_leader(&r->cluster, 0);
    unsigned step = 1 + (unsigned)sim_random(r->sim, 2);
    unsigned voters = r->cluster.founders != 0 ? r->cluster.founders : r->cluster.n;
    roles->leader = leader->id - 1;
    roles->second = (roles->leader + step) % voters;
    roles->third = (roles->leader + 2 * step) % voters;
    roles->term = leader->groups[0].term;
    return true;
}

uint64_t last_index(const struct one_group *r, unsigned i)
{
    const struct test_group *t = group_on(r, i);
    return t ? log_last_index(raft_group_log(t->group)) : 0;
}

void slow_disk(struct one_group *r, unsigned i, uint64_t ms)
{
    sim_disk_latency(r->hosts[i], ms * MS / 2, ms * MS);
}

void reset_links(struct one_group *r, unsigned a)
{
    for (unsigned b = 0; b < r->cluster.n; b++)
        if (a != b)
            sim_link_reset(r->hosts[a], r->hosts[b]);
}
