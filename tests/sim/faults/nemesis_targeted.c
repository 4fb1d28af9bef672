/* Implements targeted disk faults (see struct targeted_fault). */
#include "node/cluster/cluster.h"
#include "node/storage/journal/journal_internal.h"
#include "tests/sim/checkers/probe.h"
#include "tests/sim/faults/nemesis_internal.h"
#include "tests/sim/faults/nemesis_pair.h"
#include <inttypes.h>

enum { REPAIR_WAIT_MS = 3000, PAIR_TIMEOUT_MS = 3500 };

static void find_any_leader(void *data, struct sim_node *n, struct raft_group *g, struct partition *p)
{
    (void)n, (void)p;
    if (raft_group_role(g) == RAFT_GROUP_LEADER)
        *(bool *)data = true;
}

static bool is_lagging(const struct nemesis *n, unsigned i)
{
    return (n->targeted.lagging >> i & 1) != 0;
}

/* Returns true if a lagging node still acts as a leader, in which case the fault must wait. A corrupt replica
 * keeps its term but lacks recently acknowledged entries, so it could help the deposed leader form a
 * quorum. */
static bool lagging_node_leads(const struct nemesis *n)
{
    bool leads = false;
    CLUSTER_FOR_EACH_NODE (node, n->cluster)
        if (is_lagging(n, node->first_core->slot) && cluster_node_is_up(node))
            cluster_each_group(node, find_any_leader, &leads);
    return leads;
}

bool nemesis_all_nodes_up(const struct nemesis *n)
{
    for (unsigned i = 0; i < n->cluster->count; i++)
        if (cluster_node_is_member(&n->cluster->nodes[i]) && !cluster_host_is_up(&n->cluster->nodes[i]))
            return false;
    return true;
}

/* Isolates a minority of the nodes, never including the victim. Before a wipe it may also freeze them, so a
 * leader among them still acts as leader when it is thawed. */
static void isolate_minority(struct nemesis *n, const struct sim_node *victim)
{
    bool freezes = n->targeted.kind == TARGETED_WIPE && nemesis_draw(n, 2) == 0;
    uint32_t members = cluster_members(n->cluster);
    for (int left = (__builtin_popcount(members) - 1) / 2; left > 0; left--) {
        struct sim_node *node =
            cluster_draw_node(n->cluster, members & ~cluster_node_bit(victim) & ~n->targeted.lagging);
        n->targeted.lagging |= cluster_node_bit(node);
        sim_host_isolate(node->host);
        if (freezes)
            cluster_freeze(node);
    }
}

struct corruption_search {
    const struct sim_node *node;
    const struct journal *journal;
    bool found;
};

/* Returns false if neither the replica nor the metadata counts the node as a voter. An added replica starts
 * as wiped, and an erased one may stay marked, but no quorum depends on them. */
static bool may_be_voter(const struct sim_node *node, uint64_t raft_group_id)
{
    const struct partition_meta *p;
    const struct raft_group *g = cluster_replica_on(node, raft_group_id);
    if (metadata_topic_by_group(cluster_newest_metadata(node->cluster), raft_group_id, &p) == NULL)
        return true;
    struct node_set voters = partition_voters(p);
    return node_set_has(&voters, node->id) || (g != NULL && raft_group_has_voter(g, node->id));
}

static void find_corrupt_flag(void *data, uint64_t raft_group_id)
{
    struct corruption_search *search = data;
    struct journal_group state = {0};
    journal_get(search->journal, raft_group_id, &state);
    search->found |= state.corrupt && may_be_voter(search->node, raft_group_id);
}

static void find_unfinished_repair(void *data, struct sim_node *node, struct raft_group *g,
                                   struct partition *p)
{
    struct corruption_search *search = data;
    (void)node, (void)p;
    search->found |= probe_awaits_patch(g) || journal_durable(search->journal) < probe_repair_sequence(g);
}

/* This function reads the journals, so it also covers replicas that are not open yet.
 *
 * A replica that fell behind the log start offset and is rebuilding its log does not count as intact.
 * Corrupting a second replica at that time would leave only one complete copy, which a targeted fault could
 * then isolate. */
bool nemesis_all_replicas_intact(struct sim_cluster *cluster)
{
    CLUSTER_FOR_EACH_NODE (node, cluster) {
        if (!cluster_node_is_up(node) || !cluster_node_is_member(node->first_core))
            continue;
        struct corruption_search search = {.node = node, .journal = node->node->journal};
        journal_each(search.journal, find_corrupt_flag, &search);
        cluster_each_group(node, find_unfinished_repair, &search);
        if (search.found)
            return false;
    }
    return true;
}

static void find_fragile_move(void *data, struct sim_node *node, struct raft_group *g, struct partition *p)
{
    const struct partition_meta *meta = NULL;
    unsigned voters, replicas;
    (void)p;
    raft_group_voters(g, &voters);
    const uint32_t *ids = raft_group_replicas(g, &replicas);
    metadata_topic_by_group(cluster_newest_metadata(node->cluster), raft_group_id(g), &meta);
    *(bool *)data |= voters < 3 && (replicas > voters || (meta != NULL && meta->move != NULL));

    for (unsigned i = 0; i < replicas; i++)
        *(bool *)data |= ids[i] != node->id && host_of_node(ids[i]) == host_of_node(node->id);
}

/* Returns true if the host has a replica of a Raft group that has fewer than three voters and is changing its
 * members, or one that moves between two of its cores (decision 18). Only the operator can recover such a group from the loss of a voter's data. */
static bool has_fragile_move(const struct sim_node *host)
{
    bool found = false;
    CLUSTER_FOR_EACH_NODE (node, host->cluster)
        if (node->host == host->host && cluster_node_is_up(node))
            cluster_each_group(node, find_fragile_move, &found);
    return found;
}

static bool begin_targeted_fault(struct nemesis *n, struct sim_node *victim, enum targeted_kind kind)
{
    if (n->swapped[0] != NULL || n->rolling > 0 || !nemesis_all_nodes_up(n) ||
        !cluster_node_is_member(victim) || !nemesis_all_replicas_intact(n->cluster))
        return false;
    nemesis_heal_environment(n);
    n->faulty_disk = victim->first_core;
    n->targeted = (struct targeted_fault){.node = victim, .kind = kind};
    /* More truncation points may have become usable, so wait until the journal's current state is on disk. */
    if (kind == TARGETED_CORRUPTION) {
        nemesis_mark_durable_points(n, victim->node->journal);
        n->corruption.journal_sequence = victim->node->journal->sequence;
    }
    isolate_minority(n, victim->first_core);
    uint64_t leads_at_most_ms = 3 * victim->config.election_timeout_ms;
    n->targeted.due_ns = sim_now_ns(n->sim) + (leads_at_most_ms + nemesis_draw(n, 400)) * MS;
    return true;
}

static void wipe_now(struct nemesis *n)
{
    cluster_wipe(n->targeted.node);
    /* The new disk may be in a machine of another size. */
    if (n->nodes_may_leave && cluster_has_cores(n->cluster))
        n->targeted.node->config.cores = 1 + (uint32_t)nemesis_draw(n, n->cluster->options.cores);
    nemesis_heal_disk(n, n->targeted.node);
    counters_add(n->counters, "disks_wiped", 1);
}

static void apply_disk_fault(struct nemesis *n)
{
    if (n->targeted.kind == TARGETED_SYNC_ERRORS) {
        nemesis_heal_disk(n, n->targeted.node);
    } else if (n->targeted.kind == TARGETED_WIPE) {
        if (!n->targeted.wiped)
            wipe_now(n);
    } else if (n->targeted.kind == TARGETED_CORRUPTION) {
        if (n->corruption.kind == SIM_TRUNCATED_FILE)
            nemesis_truncate_logs(n);
        else
            nemesis_corrupt_file(n);
    }
}

static void trigger_targeted_fault(struct nemesis *n)
{
    if (n->verbose)
        fprintf(stderr, "[%7" PRIu64 " ms] targeted fault, node %u; lagging nodes: 0x%x\n",
                sim_now_ns(n->sim) / MS, n->targeted.node->id, n->targeted.lagging);
    nemesis_heal_network(n);
    if (n->targeted.kind == TARGETED_WAL && nemesis_wal_is_expendable(n, n->targeted.node))
        nemesis_damage_wal(n, n->targeted.node, 20 * MS);
    for (unsigned i = 0; i < n->cluster->count; i++) {
        struct sim_node *node = &n->cluster->nodes[i];
        uint64_t down_ns =
            node == n->targeted.node->first_core ? 20 * MS : 1000 * (uint64_t)MS + nemesis_draw_down_ns(n);
        if (!is_lagging(n, i) && node->node != NULL)
            cluster_crash(node, down_ns);
        if (is_lagging(n, i) && node->frozen)
            cluster_thaw(node);
    }
    apply_disk_fault(n);
    counters_add(n->counters, "targeted_faults", 1);
    n->targeted.triggered = true;
}

/* ---- crashing while a wiped disk is being refilled ---- */

/* Returns true if the wiped node can catch up from the controller. The controller must be neither a lagging
 * node nor the victim. */
static bool can_be_filled(const struct nemesis *n)
{
    const struct sim_node *controller = cluster_controller_node(n->cluster);
    return n->targeted.kind == TARGETED_WIPE && controller != NULL && controller != n->targeted.node &&
           !is_lagging(n, controller->id - 1);
}

static void begin_to_fill(struct nemesis *n)
{
    enum { FILL_TIMEOUT_MS = 2000 };
    struct targeted_fault *a = &n->targeted;
    cluster_crash(a->node, 20 * MS);
    wipe_now(n);
    a->wiped = true;
    a->due_ns = sim_now_ns(n->sim) + FILL_TIMEOUT_MS * (uint64_t)MS;
}

static void find_metadata_entries(void *data, struct sim_node *node, struct raft_group *g,
                                  struct partition *p)
{
    (void)node, (void)p;
    if (raft_group_id(g) == METADATA_GROUP_ID)
        *(bool *)data = log_last_index(raft_group_log(g)) > 1; /* Entry 1 is its own configuration. */
}

/* Once the victim has received its first metadata entries, schedules the crash. It happens either immediately
 * or while the victim receives the remaining entries. */
static void step_filling(struct nemesis *n)
{
    struct targeted_fault *a = &n->targeted;
    if (a->filled || !cluster_node_is_up(a->node))
        return;
    cluster_each_group(a->node, find_metadata_entries, &a->filled);
    if (!a->filled)
        return;
    uint64_t now_ns = sim_now_ns(n->sim);
    a->due_ns = nemesis_draw(n, 2) == 0 ? now_ns : now_ns + nemesis_draw(n, 30) * MS;
    counters_add(n->counters, "refills_interrupted", 1);
}

void nemesis_step_targeted_fault(struct nemesis *n)
{
    uint64_t now_ns = sim_now_ns(n->sim);
    struct targeted_fault *a = &n->targeted;
    if (a->triggered && !nemesis_all_nodes_up(n))
        a->due_ns = now_ns + REPAIR_WAIT_MS * (uint64_t)MS;
    if (!a->triggered && a->kind == TARGETED_CORRUPTION)
        nemesis_recheck_durable_points(n, a->node);
    if (a->wiped && !a->triggered)
        step_filling(n);
    if (now_ns < a->due_ns)
        return;
    if (a->triggered) {
        *a = (struct targeted_fault){0};
    } else if (a->wiped) {
        trigger_targeted_fault(n);
        a->due_ns = now_ns + REPAIR_WAIT_MS * (uint64_t)MS;
    } else if (!cluster_node_is_up(a->node) || !nemesis_all_replicas_intact(n->cluster) ||
               (a->kind == TARGETED_WIPE && has_fragile_move(a->node))) {
        nemesis_heal_environment(n);
        *a = (struct targeted_fault){0};
    } else if ((a->kind != TARGETED_WIPE && lagging_node_leads(n)) ||
               (a->kind == TARGETED_CORRUPTION && !nemesis_corruption_is_ready(n))) {
        a->due_ns = now_ns + 100 * MS;
    } else if (a->kind == TARGETED_SYNC_ERRORS && !a->failing) {
        sim_disk_fail_syncs(a->node->host, 500000);
        a->failing = true;
        a->due_ns = now_ns + (50 + nemesis_draw(n, 200)) * MS;
    } else if (can_be_filled(n) && nemesis_draw(n, 3) != 0) {
        begin_to_fill(n);
    } else {
        trigger_targeted_fault(n);
        a->due_ns = now_ns + REPAIR_WAIT_MS * (uint64_t)MS;
    }
}

/* Starts a targeted wipe unless another disk is already faulty, because two faulty disks could lose data. */
void nemesis_wipe(struct nemesis *n, struct sim_node *v)
{
    if (n->faulty_disk == NULL || n->faulty_disk == v->first_core)
        begin_targeted_fault(n, v->first_core, TARGETED_WIPE);
}

/* Injects the pending corruption. If two replicas were corrupted earlier, it first waits for their repair,
 * because the third replica has the only complete copy. */
void nemesis_inject_corruption(struct nemesis *n)
{
    bool ends = n->corruption.kind == SIM_TRUNCATED_FILE;
    if (n->pair_corrupted && (!nemesis_all_nodes_up(n) || !nemesis_all_replicas_intact(n->cluster)))
        return;
    n->pair_corrupted = false;
    if (n->corruption.in_pair &&
        sim_now_ns(n->sim) < n->corruption.since_ns + PAIR_TIMEOUT_MS * (uint64_t)MS) {
        n->pair_corrupted = n->swapped[0] == NULL && nemesis_all_replicas_intact(n->cluster) &&
                            nemesis_corrupt_pair(n->cluster, n->corruption.node);
        if (n->pair_corrupted)
            n->corruption.node = NULL;
        return;
    }
    if (nemesis_draw(n, 4) < (ends ? 3 : 2) &&
        begin_targeted_fault(n, n->corruption.node, TARGETED_CORRUPTION))
        return;
    if (ends)
        cluster_kill(n->corruption.node, nemesis_draw_down_ns(n));
    nemesis_corrupt_file(n);
}

/* A corrupt WAL can cost every replica on the node, so all others must be intact. */
bool nemesis_inject_wal_corruption(struct nemesis *n)
{
    struct sim_node *node = n->faulty_disk;
    if (n->swapped[0] != NULL || !nemesis_all_nodes_up(n) || !nemesis_wal_is_expendable(n, node) ||
        !nemesis_all_replicas_intact(n->cluster))
        return false;
    return (nemesis_draw(n, 3) == 0 && begin_targeted_fault(n, node, TARGETED_WAL)) ||
           nemesis_damage_wal(n, node, nemesis_draw_down_ns(n));
}

void nemesis_fail_syncs(struct nemesis *n, struct sim_node *v)
{
    if (nemesis_draw(n, 2) == 0 && begin_targeted_fault(n, nemesis_faulty_disk(n, v), TARGETED_SYNC_ERRORS))
        return;
    nemesis_break_syncs(n, v);
}
