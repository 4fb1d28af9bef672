/* Replaces binaries, requests upgrades and rolls nodes back during a run. */
#include "tests/sim/faults/upgrader.h"
#include "node/base/memory.h"
#include "node/cluster/cluster.h"
#include "node/env/limits.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { ACTION_GAP_MAX_MS = 500, ROLLBACK_DELAY_MAX_MS = 4, COMMAND_GAP_MS = 25, TIMEOUT_MS = 1000 };

void upgrader_init(struct upgrader *u, struct sim_cluster *cluster, bool is_upgrade_run)
{
    *u = (struct upgrader){.cluster = cluster, .is_upgrade_run = is_upgrade_run};
}

static struct sim_node *random_node(struct upgrader *u)
{
    return &u->cluster->nodes[sim_random(u->cluster->sim, u->cluster->count)];
}

/* ---- operations (they never complete if their node is killed) ---- */

static void on_upgrade_done(struct cluster_op *op)
{
    const char *outcome = op->status == ERR_UPGRADE_BLOCKED                ? "upgrades_blocked"
                          : op->status != 0                                ? "upgrades_interrupted"
                          : op->feature_level > op->previous_feature_level ? "upgrades_done"
                                                                           : "upgrades_unnecessary";
    counters_add(op->data, outcome, 1);
    free(op);
}

static void request_upgrade(struct sim_node *n)
{
    if (!cluster_node_is_up(n))
        return;
    struct cluster_op *op = memory_zalloc(sizeof(*op));
    op->data = n->cluster->counters;
    cluster_upgrade(n->node->cluster, op, TIMEOUT_MS, on_upgrade_done);
}

static void on_command_done(struct cluster_op *op)
{
    free(op);
}

/* Appends a metadata command that has no effect: it deletes records from an empty list of partitions. */
static void append_command(struct sim_node *n)
{
    if (!cluster_node_is_up(n))
        return;
    const struct topic_meta *topic = metadata_topic(cluster_metadata(n->node->cluster), OFFSETS_TOPIC);
    if (topic != NULL)
        cluster_delete_records(n->node->cluster, memory_zalloc(sizeof(struct cluster_op)), topic->id, NULL, 0,
                               TIMEOUT_MS, on_command_done);
}

/* ---- binaries ---- */

static bool runs_old_binary(const struct sim_node *n)
{
    return cluster_node_is_up(n) && n->node->config.max_feature_level < FEATURE_LEVEL_MAX;
}

static void install_new_binary(struct sim_node *n)
{
    n->config.max_feature_level = FEATURE_LEVEL_MAX;
    if (!runs_old_binary(n))
        return;
    counters_add(n->cluster->counters, "binaries_upgraded", 1);
    cluster_stop(n);
}

/* Restarts a node with the old binary. It skips a node whose disk may be lost, because only the feature level
 * stored on disk prevents an old binary from starting. */
static void roll_back(struct sim_node *n, const struct nemesis *nemesis)
{
    if (!cluster_node_is_up(n) || n->wipe_count > 0 || n == nemesis->faulty_disk)
        return;
    counters_add(n->cluster->counters, "rollbacks", 1);
    n->config.max_feature_level = FEATURE_BASE;
    cluster_kill(n, 0);
}

static struct sim_node *first_old_node(struct upgrader *u)
{
    for (unsigned i = 0; i < u->cluster->count; i++)
        if (u->cluster->nodes[i].config.max_feature_level < FEATURE_LEVEL_MAX)
            return &u->cluster->nodes[i];
    return NULL;
}

static void act(struct upgrader *u, const struct nemesis *nemesis)
{
    struct sim *sim = u->cluster->sim;
    struct sim_node *old = first_old_node(u);
    if (u->rolls_back_next) {
        u->rolls_back_next = false;
        roll_back(random_node(u), nemesis);
    } else if (old != NULL && sim_random(sim, 4) != 0) {
        install_new_binary(old);
    } else {
        request_upgrade(random_node(u));
        /* An immediate rollback is the hardest case, because the node that coordinates the upgrade still
         * believes that the peer runs the new binary. */
        uint64_t choice = sim_random(sim, 4);
        if (choice < 2)
            roll_back(random_node(u), nemesis);
        u->rolls_back_next = choice == 2;
    }
    uint64_t gap_max_ms = u->rolls_back_next ? ROLLBACK_DELAY_MAX_MS : ACTION_GAP_MAX_MS;
    u->next_action_ns = sim_now_ns(sim) + sim_random(sim, gap_max_ms * NS_PER_MS);
}

void upgrader_step(struct upgrader *u, const struct nemesis *nemesis)
{
    uint64_t now_ns = sim_now_ns(u->cluster->sim);
    if ((u->cluster->small_limits >> SCALED_LIMIT_METADATA_LOG & 1) != 0 && now_ns >= u->next_command_ns) {
        u->next_command_ns = now_ns + COMMAND_GAP_MS * NS_PER_MS;
        append_command(random_node(u));
    }
    bool nemesis_is_busy = nemesis->targeted.node != NULL || nemesis->scenario.phase != 0;
    if (u->is_upgrade_run && !nemesis_is_busy && now_ns >= u->next_action_ns)
        act(u, nemesis);
}

bool upgrader_finish(struct upgrader *u, char *why, size_t why_size)
{
    struct sim_node *behind = NULL;
    for (unsigned i = 0; i < u->cluster->count; i++) {
        struct sim_node *n = &u->cluster->nodes[i];
        if (!cluster_node_is_member(n))
            continue;
        install_new_binary(n);
        if (!cluster_node_is_up(n) || data_dir_feature_level(n->node->data_dir) < FEATURE_LEVEL_MAX ||
            metadata_feature_level(cluster_metadata(n->node->cluster)) < FEATURE_LEVEL_MAX)
            behind = n;
    }
    if (behind == NULL)
        return true;
    uint64_t now_ns = sim_now_ns(u->cluster->sim);
    if (now_ns >= u->next_action_ns) {
        u->next_action_ns = now_ns + ACTION_GAP_MAX_MS * NS_PER_MS;
        request_upgrade(behind);
    }
    snprintf(why, why_size, "node %u is not at the highest feature level", behind->id);
    return false;
}
