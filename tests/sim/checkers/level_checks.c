/* Compares what each node stores, sends and receives with the feature levels; see level_checks.h. */
#include "tests/sim/checkers/level_checks.h"
#include "node/env/thresholds.h"
#include "node/queue/dedup/recent_ids.h"
#include "node/queue/history/event.h"
#include "node/queue/table/state_entry.h"
#include "node/queue/table/table.h"
#include "proto/queue/death.h"
#include "tests/next/next.h"
#include <stdio.h>

static bool is_raised(const struct sim_node *n)
{
    return metadata_feature_level(cluster_metadata(n->node->cluster)) == cluster_next_level(n->cluster);
}

static bool is_prepared(const struct sim_node *n)
{
    return data_dir_feature_level(n->node->data_dir) == cluster_next_level(n->cluster);
}

/* A directory that is newer than the upgrade, or belongs to a cluster that began at the next level, records
 * the level only after loading the metadata. */
static bool predates_upgrade(const struct sim_node *n)
{
    const struct sim_cluster *c = n->cluster;
    if (!c->was_founded_older || !cluster_node_is_member(n) || n->first_core->id > c->founders ||
        n->first_core->wipe_count > 0)
        return false;
    bool has_fixed_cores = c->options.replace_delay_ms == 0 && !c->options.installs_next;
    return n == n->first_core || has_fixed_cores;
}

static void check_usage(const struct sim_node *n, struct history *history)
{
    struct next_usage usage = next_usage_of(n->node);
    if (!is_raised(n) && usage.marks > 0)
        history_fail(history, "node %u has applied a command above the cluster's feature level", n->id);
    if (!is_raised(n) && usage.greetings_sent > 0)
        history_fail(history, "node %u has sent a frame above the cluster's feature level", n->id);
    if (env_max_feature_level(n->node->env) < cluster_next_level(n->cluster) &&
        (is_raised(n) || is_prepared(n) || usage.greetings_received > 0))
        history_fail(history, "the next feature level has reached node %u, which runs the older version",
                     n->id);
}

static void check_links(const struct sim_node *n, struct history *history)
{
    CLUSTER_FOR_EACH_NODE (peer, n->cluster)
        if (rpc_peer_is_up(n->node->rpc, peer->id) &&
            rpc_peer_max_feature_level(n->node->rpc, peer->id) < cluster_next_level(n->cluster))
            history_fail(history, "node %u has prepared for the next level, but accepts the older node %u",
                         n->id, peer->id);
}

void level_checks_step(struct sim_cluster *c, struct history *history)
{
    const struct sim_node *unprepared = NULL;
    bool has_risen = false;
    CLUSTER_FOR_EACH_NODE (n, c) {
        if (!c->options.has_upgrade || !cluster_node_is_up(n))
            continue;
        check_usage(n, history);
        has_risen |= is_raised(n);
        c->was_founded_older |=
            !is_raised(n) && metadata_founding_id(cluster_metadata(n->node->cluster)) != 0;
        if (is_prepared(n))
            check_links(n, history);
        else if (predates_upgrade(n))
            unprepared = n;
    }
    if (has_risen && unprepared != NULL)
        history_fail(history,
                     "the feature level has risen, but the older version can open the data of node %u",
                     unprepared->id);
}

/* ---- the content of state entries ---- */

static bool is_operation_of_level_1(const struct operation *op)
{
    switch (op->type) {
    case OPERATION_PUT:
        return op->range.reason <= DEATH_DELIVERY_LIMIT && !op->range.is_prepared_rejection;
    case OPERATION_COUNT:
        return op->count.total <= TOTAL_START || op->count.total >= TOTAL_REMOVED;
    case OPERATION_EVENT:
        return message_event_kind_of(op->event.data, op->event.size) <= MESSAGE_SAMPLED;
    default:
        return op->type < OPERATION_EVENT;
    }
}

static bool is_entry_of_level_1(const void *data, size_t size)
{
    struct state_entry entry;
    struct operation op;
    struct reader r;
    enum id_kind kind = recent_ids_kind_of(data, size);
    if (kind != ID_KINDS)
        return kind <= ID_OF_REQUEST;
    if (state_entry_decode(data, size, &entry) != 0)
        return true; /* The node rejects it at any level. */
    reader_init(&r, entry.table_operations, entry.table_size);
    while (reader_left(&r) > 0 && operation_decode(&r, &op) == 0)
        if (!is_operation_of_level_1(&op))
            return false;
    return true;
}

void level_checks_state_entry(const struct sim_node *n, struct history *history, const void *entry,
                              size_t size)
{
    if (cluster_always_has_level(n->cluster, FEATURE_LEVEL_1_1) || n->node == NULL || size == 0)
        return;
    bool allows_1_0 =
        env_max_feature_level(n->node->env) < FEATURE_LEVEL_1_1 || (!is_prepared(n) && predates_upgrade(n));
    if (allows_1_0 && !is_entry_of_level_1(entry, size))
        history_fail(history, "node %u applies a state entry above the cluster's feature level", n->id);
}

bool level_checks_settled(const struct sim_cluster *c, char *why, size_t why_size)
{
    CLUSTER_FOR_EACH_NODE (n, c) {
        if (!cluster_node_is_up(n) || !cluster_node_is_member(n) || !is_raised(n))
            continue;
        struct next_usage usage = next_usage_of(n->node);
        bool has_used =
            usage.has_marked && (usage.greetings_received > 0 || cluster_peer_count(n->node->cluster) == 1);
        if (!is_prepared(n) || (cluster_next_level(c) > FEATURE_LEVEL_MAX && !has_used)) {
            snprintf(why, why_size, "node %u does not use the next feature level", n->id);
            return false;
        }
    }
    return true;
}
