/* Changes the versions of the hosts, and raises the feature level; see rolling_upgrade.h. */
#include "tests/sim/faults/rolling_upgrade.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/upgrade/upgrade.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "tests/sim/faults/nemesis_internal.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { RAISE_TIMEOUT_MS = 3000, RETRY_MS = 500 };

static void note(struct nemesis *n, const char *event, const struct sim_node *v)
{
    counters_add(n->counters, event, 1);
    if (n->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] %s, node %u\n", sim_now_ns(n->sim) / MS, event, v->id);
}

static bool is_raised(const struct nemesis *n)
{
    const struct metadata *m = cluster_newest_metadata(n->cluster);
    return m != NULL && metadata_feature_level(m) == cluster_next_level(n->cluster);
}

/* Returns a random host with that version, or NULL. */
static struct sim_node *draw_host(struct nemesis *n, bool has_next)
{
    uint32_t mask = 0;
    for (const struct sim_node *v = n->cluster->nodes; v < n->cluster->nodes + n->cluster->count; v++)
        if (cluster_node_is_member(v) && v->has_next == has_next)
            mask |= cluster_node_bit(v);
    return cluster_draw_node(n->cluster, mask);
}

static void switch_version(struct nemesis *n, struct sim_node *v)
{
    if (v == NULL)
        return;
    v->has_next = !v->has_next;
    note(n, v->has_next ? "hosts_upgraded" : "hosts_rolled_back", v);
    if (cluster_node_is_up(v) && nemesis_draw(n, 2) == 0)
        cluster_stop(v);
    else if (v->node != NULL)
        cluster_kill(v, nemesis_draw(n, 20) * MS);
}

static void on_raised(struct cluster_op *op)
{
    if (op->status != 0)
        counters_add(op->data, op->status == ERR_UPGRADE_BLOCKED ? "upgrades_blocked" : "upgrades_failed", 1);
    free(op);
}

static void raise_level(struct nemesis *n)
{
    struct sim_node *v = cluster_draw_node(n->cluster, cluster_member_cores(n->cluster));
    if (!cluster_node_is_up(v) || !cluster_metadata_loaded(v->node->cluster))
        return;
    note(n, "upgrades_requested", v);
    n->upgrade.may_be_prepared = true;
    struct cluster_op *op = memory_zalloc(sizeof *op);
    op->data = n->counters;
    op->timeout_ms = RAISE_TIMEOUT_MS;
    cluster_upgrade(v->node->cluster, op, on_raised);
}

static bool is_between_phases(const struct nemesis *n)
{
    CLUSTER_FOR_EACH_NODE (v, n->cluster)
        if (cluster_node_is_up(v) && upgrade_is_incomplete(v->node->cluster))
            return true;
    return false;
}

static void interrupt(struct nemesis *n)
{
    struct sim_node *v = draw_host(n, true);
    if (v == NULL || v->node == NULL)
        return;
    n->upgrade.interrupts = false;
    v->has_next = nemesis_draw(n, 3) == 0;
    note(n, v->has_next ? "upgrades_interrupted" : "rollbacks_between_phases", v);
    cluster_crash(v, nemesis_draw(n, 20) * MS);
}

void rolling_upgrade_init(struct nemesis *n)
{
    struct rolling_upgrade *u = &n->upgrade;
    if (!n->cluster->options.has_upgrade)
        return;
    u->gap_ms = 25u << nemesis_draw(n, 4);
    u->stays_mixed = nemesis_draw(n, 5) == 0;
    u->interrupts = nemesis_draw(n, 2) == 0;
    u->may_be_prepared = n->cluster->options.installs_next;
}

void rolling_upgrade_step(struct nemesis *n)
{
    struct rolling_upgrade *u = &n->upgrade;
    if (u->interrupts && is_between_phases(n))
        interrupt(n);
    if (u->gap_ms == 0 || sim_now_ns(n->sim) < u->next_ns)
        return;
    u->next_ns = sim_now_ns(n->sim) + nemesis_draw(n, 2 * u->gap_ms) * MS;
    struct sim_node *old = draw_host(n, false);
    /* At any pace, a rollback occurs about every two seconds, which leaves time for the level to rise. */
    if (nemesis_draw(n, 2000) < u->gap_ms)
        switch_version(n, draw_host(n, true));
    else if (u->stays_mixed)
        switch_version(n, nemesis_draw(n, 1000) < u->gap_ms ? old : NULL);
    else if (old != NULL && nemesis_draw(n, 8) != 0)
        switch_version(n, old);
    else if (!is_raised(n))
        raise_level(n);
}

void rolling_upgrade_heal(struct nemesis *n)
{
    if (!n->upgrade.may_be_prepared)
        return;
    counters_add(n->counters, "levels_raised_under_faults",
                 !n->cluster->options.installs_next && is_raised(n));
    cluster_install_next(n->cluster);
}

bool rolling_upgrade_finish(struct nemesis *n, char *why, size_t why_size)
{
    if (!n->upgrade.may_be_prepared || is_raised(n))
        return true;
    if (sim_now_ns(n->sim) >= n->upgrade.next_ns) {
        n->upgrade.next_ns = sim_now_ns(n->sim) + RETRY_MS * MS;
        raise_level(n);
    }
    snprintf(why, why_size, "the feature level has not risen");
    return false;
}
