/* Lists and checks the nodes that may receive new replicas; see candidates.h. */
#include "node/cluster/controller/candidates.h"
#include "node/cluster/common/cluster_op.h"
#include "node/cluster/controller/replica_counts.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdlib.h>

static void add_candidate(void *data, const Flotilla__NodeRecord *node)
{
    struct candidates *candidates = data;
    const struct cluster *c = candidates->cluster;
    if (node->state != NODE_ACTIVE)
        return;
    const struct replica_count count =
        replica_counts_of_node(controller_state_of(c)->replica_counts, node->id);
    candidates->nodes[candidates->count++] = (struct placement_node){
        .id = node->id,
        .rack = node->rack,
        .replicas = (unsigned)count.replicas,
        .leaders = (unsigned)count.leaders,
        /* A node that has not reported its capacity is assumed to have the same capacity as this node. */
        .capacity =
            node->replica_capacity != 0 ? node->replica_capacity : cluster_self_node(c)->replica_capacity,
        .reserve =
            node->draining || !cluster_node_alive(c, node->id) || cluster_node_disk_is_slow(c, node->id),
    };
}

static int compare_id(const void *key, const void *item)
{
    uint32_t a = *(const uint32_t *)key, b = ((const struct placement_node *)item)->id;
    return (a > b) - (a < b);
}

struct placement_node *candidates_find(const struct candidates *candidates, uint32_t id)
{
    return bsearch(&id, candidates->nodes, candidates->count, sizeof *candidates->nodes, compare_id);
}

void candidates_note_target(struct candidates *candidates, const struct node_set *from,
                            const struct node_set *to)
{
    for (unsigned i = 0; i < from->count; i++) {
        struct placement_node *node = candidates_find(candidates, from->ids[i]);
        if (node != NULL) {
            node->replicas--;
            node->leaders -= i == 0;
        }
    }
    for (unsigned i = 0; i < to->count; i++) {
        struct placement_node *node = candidates_find(candidates, to->ids[i]);
        if (node != NULL) {
            node->replicas++;
            node->leaders += i == 0;
        }
    }
}

struct candidates candidates_list(const struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    struct candidates candidates = {
        .cluster = c,
        .next_group_id = metadata_next_group_id(m),
        .nodes = memory_zalloc((metadata_node_count(m) + 1) * sizeof *candidates.nodes),
    };
    replica_counts_update(controller_state_of(c)->replica_counts, m);
    metadata_each_node(m, add_candidate, &candidates);
    const Flotilla__CloneJob *job = metadata_running_clone_job(m);
    for (size_t i = 0; job != NULL && i < job->n_source_groups; i++) {
        const Flotilla__PartitionRecord *p = clone_job_partition(job, i);
        struct node_set target;
        if (node_set_parse(&target, p->replicas, p->n_replicas))
            candidates_note_target(&candidates, &(struct node_set){0}, &target);
    }
    return candidates;
}

void candidates_note_topic(struct candidates *candidates, const struct topic_meta *topic)
{
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct node_set target = partition_target(&topic->partitions[i]);
        for (unsigned k = 0; k < target.count; k++) {
            struct placement_node *node = candidates_find(candidates, target.ids[k]);
            if (node != NULL)
                node->topic_replicas++;
        }
    }
}

unsigned candidates_count_hosts(const struct candidates *candidates)
{
    return placement_count_hosts(candidates->nodes, candidates->count);
}

void candidates_free(struct candidates *candidates)
{
    free(candidates->nodes);
}

/* ---- checks ---- */

int candidates_check_factor(struct controller_request *r, const struct candidates *candidates,
                            uint32_t replicas)
{
    unsigned nodes = candidates_count_hosts(candidates);
    unsigned most = nodes < PARTITION_REPLICAS_MAX ? nodes : PARTITION_REPLICAS_MAX;
    bool has_others = metadata_host_count(cluster_metadata(r->cluster)) > nodes;
    if (replicas >= 1 && replicas <= most)
        return 0;
    return controller_reject(r, ERR_INVALID_REPLICATION,
                             "%" PRIu32 " replicas: with %u nodes, 1 to %u are possible%s", replicas, nodes,
                             most, has_others ? "; joining and leaving nodes do not count" : "");
}

static const char node_is_full[] = "has as many replicas as its max-replicas allows";

/* Returns the reason why the node cannot receive a replica, or NULL. */
static const char *obstacle(const struct candidates *candidates, uint32_t id)
{
    const struct metadata *m = cluster_metadata(candidates->cluster);
    const Flotilla__NodeRecord *node = metadata_node(m, id);
    if (node == NULL)
        return metadata_node_is_retired(m, id) ? "has been removed from the cluster"
                                               : "is not in the cluster";
    if (node->state == NODE_JOINING)
        return "is still joining the cluster; try again when it has caught up";
    if (node->state == NODE_LEAVING)
        return core_of_node(id) != 0 && candidates_find(candidates, host_of_node(id)) != NULL
                   ? "is being emptied, because the setting cores was lowered"
                   : "is being decommissioned";
    const struct placement_node *candidate = candidates_find(candidates, id);
    bool is_full = candidate->capacity != 0 && candidate->replicas >= candidate->capacity;
    return is_full ? node_is_full : NULL;
}

/* Returns the core that a host id stands for, or that id if no core can take the replica. */
static uint32_t choose_core(const struct candidates *candidates, uint32_t host_id,
                            const struct partition_meta *p)
{
    const struct placement_node *best = NULL;
    unsigned target_count = p != NULL ? partition_target(p).count : 0;
    for (unsigned i = 0; p != NULL && i < p->replica_count; i++)
        if (host_of_node(p->replicas[i]) == host_id &&
            (i < target_count || obstacle(candidates, p->replicas[i]) == NULL))
            return p->replicas[i];
    for (uint32_t core = 0; core < HOST_CORES_MAX; core++) {
        const struct placement_node *n = candidates_find(candidates, node_id_of(host_id, core));
        if (n != NULL && obstacle(candidates, n->id) == NULL &&
            (best == NULL || (n->reserve != best->reserve ? best->reserve : n->replicas < best->replicas)))
            best = n;
    }
    return best != NULL ? best->id : host_id;
}

/* Keeps the first requested core of each host, and fills the target up with other hosts. The current replicas
 * come first, so that a tool that repeats its plan moves nothing. Returns false if hosts are lacking. */
static bool spread_over_hosts(const struct candidates *candidates, const struct node_set *requested,
                              const struct node_set *current, struct node_set *target)
{
    for (unsigned i = 0; i < requested->count; i++)
        if (node_set_on_host(target, requested->ids[i]) == 0)
            node_set_add(target, requested->ids[i]);
    for (unsigned i = 0; i < current->count && target->count < requested->count; i++) {
        const struct placement_node *node = candidates_find(candidates, current->ids[i]);
        if (node != NULL && !node->reserve && node_set_on_host(target, node->id) == 0)
            node_set_add(target, node->id);
    }
    return placement_extend(candidates->nodes, candidates->count, target, requested->count);
}

int candidates_parse_target(struct controller_request *r, const struct candidates *candidates,
                            struct replica_list list, const struct partition_meta *p, struct node_set *target)
{
    const struct node_set current = p != NULL ? partition_target(p) : (struct node_set){0};
    const struct metadata *m = cluster_metadata(candidates->cluster);
    struct node_set requested = {0};
    *target = (struct node_set){0};
    if (list.count == 0 || list.count > PARTITION_REPLICAS_MAX)
        return controller_reject(r, ERR_INVALID_ARGUMENT, "a partition needs 1 to %d replicas",
                                 PARTITION_REPLICAS_MAX);
    for (const uint32_t *named = list.ids; named < list.ids + list.count; named++) {
        uint32_t id =
            list.names_cores || core_of_node(*named) != 0 ? *named : choose_core(candidates, *named, p);
        const char *reason = node_set_has(&requested, id) ? "is listed twice"
                             : node_set_has(&current, id) ? NULL
                                                          : obstacle(candidates, id);
        if (reason != NULL && metadata_node(m, id) == NULL && metadata_node(m, host_of_node(id)) != NULL)
            return controller_reject(r, ERR_INVALID_ARGUMENT,
                                     "broker %" PRId32 " does not exist: node %" PRIu32
                                     " has no core %" PRIu32,
                                     (int32_t)id, host_of_node(id), core_of_node(id));
        if (reason == node_is_full)
            limit_reached(cluster_env(r->cluster), LIMIT_REPLICAS);
        if (reason != NULL) /* Kafka's node ids are signed. */
            return controller_reject(r, ERR_INVALID_ARGUMENT, "node %" PRId32 " %s", (int32_t)*named, reason);
        node_set_add(&requested, id);
    }
    if (spread_over_hosts(candidates, &requested, &current, target))
        return 0;
    return controller_reject(r, ERR_INVALID_ARGUMENT,
                             "%u replicas need as many nodes, because the cores of a node fail together, but "
                             "only %u can take one; use fewer replicas, or add nodes",
                             requested.count, target->count);
}

int candidates_check_majority(struct controller_request *r, const struct node_set *target)
{
    struct node_set down = {0}, hosts = node_set_hosts(target);
    char down_text[NODE_SET_TEXT_SIZE], target_text[NODE_SET_TEXT_SIZE];
    for (unsigned i = 0; i < target->count; i++)
        if (!cluster_node_alive(r->cluster, target->ids[i]))
            node_set_add(&down, host_of_node(target->ids[i]));
    if (2 * down.count < target->count)
        return 0;
    return controller_reject(r, ERR_UNSAFE, "the replicas %s would have no majority, because %s %s %s down",
                             node_set_format(&hosts, target_text), down.count == 1 ? "node" : "nodes",
                             node_set_format(&down, down_text), down.count == 1 ? "is" : "are");
}
