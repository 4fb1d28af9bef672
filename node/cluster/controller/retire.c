/* The controller's background work for leaving nodes. The balancer moves their replicas and
 * metadata_members.c takes their votes; this file lowers the replication factors that could not be kept, and
 * retires each host once its cores hold nothing. */
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/controller/controller.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

/* Limits how often all partitions are visited without a result. */
static const uint64_t scan_pause_ns = 200 * NS_PER_MS;

struct retirement_scan {
    const struct cluster *cluster;
    unsigned active; /* The number of active hosts. */
    bool has_leaving;
    bool may_shrink;
    const struct topic_meta *too_wide;
    uint32_t vacated;
};

static void count_node(void *data, const Flotilla__NodeRecord *node)
{
    struct retirement_scan *scan = data;
    scan->active += node->state == NODE_ACTIVE;
    scan->has_leaving |= node->state == NODE_LEAVING;
    scan->may_shrink |= node->may_shrink;
}

/* ---- shrinking ---- */

static void find_too_wide(void *data, const struct topic_meta *topic)
{
    struct retirement_scan *scan = data;
    for (uint32_t i = 0; i < topic->partition_count && scan->too_wide == NULL; i++)
        if (partition_target(&topic->partitions[i]).count > scan->active)
            scan->too_wide = topic;
}

/* Returns the target reduced to `size` nodes. Retired nodes go first, because they hold no copy. */
static struct node_set narrow(const struct metadata *m, const struct node_set *target, unsigned size)
{
    struct node_set rest = *target;
    for (unsigned i = 0; i < target->count && rest.count > size; i++)
        if (metadata_node(m, target->ids[i]) == NULL)
            node_set_remove(&rest, target->ids[i]);
    for (unsigned i = 0; i < target->count && rest.count > size; i++) {
        const Flotilla__NodeRecord *host = metadata_host(m, host_of_node(target->ids[i]));
        if (host != NULL && host->state != NODE_ACTIVE)
            node_set_remove(&rest, target->ids[i]);
    }
    return rest;
}

struct narrowed {
    Flotilla__PartitionTarget record;
    struct node_set nodes;
};

/* Lowers the topic's replication factor to `size`. The topic keeps the old one as the factor that it wants.
 */
static void shrink_topic(struct cluster *c, const struct topic_meta *topic, unsigned size)
{
    struct narrowed *items = memory_zalloc(topic->partition_count * sizeof *items);
    Flotilla__SetTargets body = FLOTILLA__SET_TARGETS__INIT;
    body.targets = memory_zalloc(topic->partition_count * sizeof *body.targets);
    body.time_ms = cluster_time_ms(c);
    body.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t *)(uintptr_t)topic->id};
    body.wanted_replicas = topic->wanted_replicas;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct partition_meta *p = &topic->partitions[i];
        struct node_set target = partition_target(p);
        struct narrowed *item = &items[i];
        if (target.count <= size)
            continue;
        item->nodes = narrow(cluster_metadata(c), &target, size);
        flotilla__partition_target__init(&item->record);
        item->record.raft_group_id = p->raft_group_id;
        item->record.n_replicas = item->nodes.count;
        item->record.replicas = item->nodes.ids;
        item->record.reason = MOVE_NODE_LEAVING;
        item->record.pinned = p->is_pinned;
        item->record.own_factor = p->own_factor;
        body.targets[body.n_targets++] = &item->record;
        if (p->own_factor == 0 && target.count > body.wanted_replicas)
            body.wanted_replicas = target.count;
    }
    LOG(cluster_logger(c), LOG_INFO, "lowering a replication factor to the remaining nodes",
        "topic=%s replicas=%u", topic->name, size);
    controller_propose_task(c, METADATA_COMMAND(SET_TARGETS, .set_targets = &body),
                            &departures_of(c)->is_proposing);
    free(body.targets);
    free(items);
}

/* ---- retiring ---- */

static void find_vacated(void *data, const Flotilla__NodeRecord *node)
{
    struct retirement_scan *scan = data;
    if (scan->vacated == 0 && !cluster_node_votes(scan->cluster, node->id) &&
        metadata_node_is_vacated(cluster_metadata(scan->cluster), node->id))
        scan->vacated = node->id;
}

/* A command that is in flight now may give the node a replica or cancel its decommission, so the command
 * checks again when it is applied. */
static void retire(struct cluster *c, uint32_t node_id)
{
    Flotilla__RetireNodes body = FLOTILLA__RETIRE_NODES__INIT;
    body.n_node_ids = 1;
    body.node_ids = &node_id;
    body.only_if_vacated = true;
    LOG(cluster_logger(c), LOG_INFO, "retiring a node that holds nothing", "node_id=%" PRIu32, node_id);
    controller_propose_task(c, METADATA_COMMAND(RETIRE_NODES, .retire_nodes = &body),
                            &departures_of(c)->is_proposing);
}

void departures_step(struct cluster *c)
{
    const struct metadata *m = cluster_metadata(c);
    struct retirement_scan scan = {.cluster = c};
    uint64_t now = env_now_ns(cluster_env(c));
    if (!cluster_metadata_log(c)->is_ready || departures_of(c)->is_proposing ||
        now < departures_of(c)->not_before_ns)
        return;
    metadata_each_host(m, count_node, &scan);
    if (!scan.has_leaving || scan.active == 0)
        return;
    if (scan.may_shrink)
        metadata_each_stored_topic(m, find_too_wide, &scan);
    /* The removal of the node's vote must be committed, not only appended. */
    if (scan.too_wide == NULL && raft_group_settled_members_index(cluster_metadata_log(c)->group) != 0)
        metadata_each_host(m, find_vacated, &scan);
    if (scan.too_wide != NULL)
        shrink_topic(c, scan.too_wide, scan.active);
    else if (scan.vacated != 0)
        retire(c, scan.vacated);
    if (!departures_of(c)->is_proposing)
        departures_of(c)->not_before_ns = now + scan_pause_ns;
}
