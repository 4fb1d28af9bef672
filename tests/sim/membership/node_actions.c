/* The operator's actions on nodes, and the accidents that make them necessary. */
#include "node/cluster/nodes/leave.h"
#include "node/consensus/raft_group_internal.h"
#include "tests/sim/membership/operator_internal.h"

enum {
    NODES_KEPT = 3,
    REMOVAL_GAP_MS = 300,
    ABSENCE_SPREAD_MS = 1500,
    JOIN_CRASH_MAX_MS = 20,
    CORES_GAP_MAX_MS = 2000
};

/* ---- joining ---- */

/* Nodes get their ids one at a time, so that the id of each machine is known in advance. */
static bool may_add_node(const struct cluster_operator *o)
{
    const struct sim_cluster *c = o->cluster;
    return c->count < o->plan.machines &&
           (c->count == c->founders || c->nodes[c->count - 1].config.node_id_is_set);
}

void operator_add_node(struct cluster_operator *o, uint32_t replaces)
{
    if (!may_add_node(o))
        return;
    struct sim_node *n = cluster_add_node(o->cluster, replaces);
    operator_note(o, replaces != 0 ? "nodes_replaced" : "nodes_added", n->id);
    if ((o->nemesis->faults >> FAULT_CRASH & 1) != 0 && operator_draw(o, 2) == 0)
        n->join_crash_ns = sim_now_ns(o->cluster->sim) + operator_draw(o, JOIN_CRASH_MAX_MS * NS_PER_MS);
}

/* ---- leaving ---- */

void operator_decommission(struct cluster_operator *o)
{
    uint32_t active = operator_nodes_in_state(o, cluster_newest_metadata(o->cluster), NODE_ACTIVE);
    struct cluster *contact = operator_contact(o);
    if (contact == NULL || __builtin_popcount(active) <= NODES_KEPT)
        return;
    uint32_t id = cluster_draw_node(o->cluster, active)->id;
    cluster_decommission_node(contact, operator_begin(o, "decommissions", id), id, DECOMMISSION_START,
                              operator_on_done);
}

void operator_cancel_decommission(struct cluster_operator *o)
{
    uint32_t leaving = operator_nodes_in_state(o, cluster_newest_metadata(o->cluster), NODE_LEAVING);
    struct cluster *contact = operator_contact(o);
    if (contact == NULL || leaving == 0)
        return;
    uint32_t id = cluster_draw_node(o->cluster, leaving)->id;
    cluster_decommission_node(contact, operator_begin(o, "decommissions_canceled", id), id,
                              DECOMMISSION_CANCEL, operator_on_done);
}

void operator_restart_retired(struct cluster_operator *o)
{
    struct sim_node *n = &o->cluster->nodes[operator_draw(o, o->cluster->count)];
    if (!n->is_retired || n->node != NULL || n->is_joining)
        return;
    operator_note(o, "retired_nodes_restarted", n->id);
    n->restart_ns = 0;
}

/* ---- lost nodes ---- */

/* A lost node counts as the run's faulty disk, so all other replicas must be intact. */
static bool may_lose_node(struct cluster_operator *o)
{
    return o->plan.loses_node && o->lost == NULL && operator_may_inject(o) && !o->nemesis->pair_corrupted &&
           nemesis_all_nodes_up(o->nemesis) && nemesis_all_replicas_intact(o->cluster);
}

void operator_lose_node(struct cluster_operator *o)
{
    struct nemesis *nemesis = o->nemesis;
    if (!may_lose_node(o))
        return;
    struct sim_node *n = nemesis->faulty_disk;
    if (n == NULL) /* The newest node has the id that is the easiest to reuse by mistake. */
        n = &o->cluster->nodes[operator_draw(o, 2) == 0 ? o->cluster->count - 1
                                                        : operator_draw(o, o->cluster->count)];
    if (!cluster_node_is_member(n))
        return;
    o->lost = nemesis->faulty_disk = n;
    o->replaces_lost = operator_draw(o, 2) == 0;
    o->next_duty_ns = sim_now_ns(o->cluster->sim) + operator_draw(o, 2000 * NS_PER_MS);
    nemesis->corruption.node = NULL;
    n->is_lost = true;
    operator_note(o, "nodes_lost", n->id);
    /* Otherwise only its network fails, and the process is still running when that returns. */
    if (operator_draw(o, 3) != 0)
        cluster_crash(n, 0);
}

static bool has_replacement(const struct cluster_operator *o)
{
    for (unsigned i = o->cluster->founders; i < o->cluster->count; i++)
        if (&o->cluster->nodes[i] != o->lost && o->cluster->nodes[i].config.replaces == o->lost->id)
            return true;
    return false;
}

/* Removing the lost node ends a partition's wait for its report, but needs a leader of the metadata log. This
 * stands for --drop-doubtful-writes, without its restart and its skipped offsets. */
static void end_metadata_doubt(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    if (p != NULL || !doubt_exists(g) || raft_group_is_damaged(g) || raft_group_leader(g) != 0)
        return;
    operator_note(data, "doubts_ended", n->id);
    doubt_clear(g);
}

bool operator_handle_lost_node(struct cluster_operator *o)
{
    struct sim_node *n = o->lost;
    uint64_t now_ns = sim_now_ns(o->cluster->sim);
    if (n == NULL || !n->is_lost)
        return false;
    if (n->is_retired) {
        n->is_lost = false;
        sim_host_rejoin(n->host);
        return false;
    }
    sim_host_isolate(n->host);
    CLUSTER_FOR_EACH_NODE (other, o->cluster)
        if (other->node != NULL && !other->stopping && now_ns >= o->next_duty_ns)
            cluster_each_group(other, end_metadata_doubt, o);
    if (now_ns < o->next_duty_ns || has_replacement(o))
        return true;
    o->next_duty_ns = now_ns + REMOVAL_GAP_MS * NS_PER_MS;
    struct cluster *contact = operator_contact(o);
    if (o->replaces_lost)
        operator_add_node(o, n->id);
    else if (contact != NULL) {
        cluster_remove_dead_node(contact, operator_begin(o, "dead_nodes_removed", n->id), n->id,
                                 operator_on_done);
    }
    return true;
}

/* ---- maintenance ---- */

/* The node stays down until its replicas and its vote go to other nodes. */
void operator_keep_node_down(struct cluster_operator *o)
{
    struct sim_node *n = cluster_draw_node(o->cluster, cluster_members(o->cluster));
    if (!operator_may_inject(o) || !nemesis_all_nodes_up(o->nemesis))
        return;
    operator_note(o, "long_absences", n->id);
    cluster_kill(n, (n->config.replica_refill_delay_ms + operator_draw(o, ABSENCE_SPREAD_MS)) * NS_PER_MS);
}

void operator_change_cores(struct cluster_operator *o)
{
    uint64_t now_ns = sim_now_ns(o->cluster->sim);
    if (!cluster_has_cores(o->cluster) || now_ns < o->next_cores_ns || !operator_may_inject(o))
        return;
    struct sim_node *n = cluster_draw_node(o->cluster, cluster_members(o->cluster));
    uint32_t cores = 1 + (uint32_t)operator_draw(o, o->cluster->options.cores);
    if (cores == n->config.cores || n->is_joining)
        return;
    o->next_cores_ns = now_ns + operator_draw(o, CORES_GAP_MAX_MS) * NS_PER_MS;
    operator_note(o, cores > n->config.cores ? "cores_raised" : "cores_lowered", n->id);
    n->config.cores = cores;
    if (n->node != NULL && operator_draw(o, 2) == 0)
        cluster_kill(n, 0);
    else
        cluster_stop(n);
}

/* Only one address changes in a run, so every node knows the address of some other one. */
void operator_change_address(struct cluster_operator *o)
{
    struct sim_node *n = cluster_draw_node(o->cluster, cluster_members(o->cluster));
    if (o->has_changed_address || !operator_may_inject(o) || !nemesis_all_nodes_up(o->nemesis))
        return;
    o->has_changed_address = true;
    operator_note(o, "addresses_changed", n->id);
    cluster_change_peer_port(n, CLUSTER_PEER_PORT + 1);
    cluster_stop(n);
}
