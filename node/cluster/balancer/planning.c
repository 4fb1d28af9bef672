/* Describes the cluster for the planner, and runs the planner on a worker thread. */
#include "node/cluster/balancer/driver.h"
#include "node/cluster/peers/liveness.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/env/compute.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

/* ---- nodes ---- */

struct node_list {
    struct cluster *cluster;
    struct balance_node *nodes;
    const char *racks[CLUSTER_NODES_MAX]; /* In the order of `nodes`. */
    unsigned count;
};

static uint32_t rack_number(const struct node_list *list, const Flotilla__NodeRecord *node)
{
    for (unsigned i = 0; i < list->count && node->rack[0] != '\0'; i++)
        if (strcmp(list->racks[i], node->rack) == 0)
            return list->nodes[i].rack;
    return node->id;
}

static struct rpc_node_status disk_status(const struct cluster *c, uint32_t node_id)
{
    if (node_id != cluster_self(c))
        return rpc_peer_status(cluster_options(c)->rpc, node_id);
    const struct disk_reserve *reserve = cluster_options(c)->reserve;
    struct env_disk_usage disk = disk_reserve_usage(reserve);
    return (struct rpc_node_status){.disk_is_full = consensus_disk_is_full(cluster_options(c)->consensus),
                                    .disk_space =
                                        reserve != NULL ? disk_reserve_space(reserve) : DISK_SPACE_OK,
                                    .disk_bytes = disk.size_bytes,
                                    .disk_used_bytes = disk.size_bytes - disk.free_bytes};
}

static void add_node(void *data, const Flotilla__NodeRecord *node)
{
    struct node_list *list = data;
    struct cluster *c = list->cluster;
    uint64_t refill_delay_ms = cluster_options(c)->replica_refill_delay_ms;
    struct rpc_node_status disk = disk_status(c, node->id);
    list->nodes[list->count] = (struct balance_node){
        .id = node->id,
        .state = node->state,
        .is_up = cluster_node_alive(c, node->id),
        .is_lost = refill_delay_ms > 0 && cluster_node_down_for(c, node->id, refill_delay_ms * NS_PER_MS),
        .is_draining = node->draining,
        .disk_is_slow = cluster_node_disk_is_slow(c, node->id),
        .rack = rack_number(list, node),
        .replaces = node->replaces,
        /* Like placement, assume that an unreported capacity equals this node's. */
        .capacity =
            node->replica_capacity != 0 ? node->replica_capacity : cluster_self_node(c)->replica_capacity,
        .disk_is_full = disk.disk_is_full || disk.disk_space != DISK_SPACE_OK,
        .disk_bytes = disk.disk_bytes,
        .disk_used_bytes = disk.disk_used_bytes,
    };
    list->racks[list->count++] = node->rack;
}

static int compare_nodes(const void *a, const void *b)
{
    const struct balance_node *left = a;
    const struct balance_node *right = b;
    return left->id < right->id ? -1 : left->id > right->id;
}

struct balance_node *planning_describe_nodes(struct cluster *c, unsigned *count)
{
    const struct metadata *m = cluster_metadata(c);
    size_t retired_count;
    const uint32_t *retired = metadata_retired_nodes(m, &retired_count);
    struct node_list list = {
        .cluster = c,
        .nodes = memory_alloc((metadata_node_count(m) + retired_count + 1) * sizeof *list.nodes)};
    metadata_each_node(m, add_node, &list);
    for (size_t i = 0; i < retired_count; i++)
        list.nodes[list.count++] = (struct balance_node){.id = retired[i], .is_retired = true};
    qsort(list.nodes, list.count, sizeof *list.nodes, compare_nodes);
    *count = list.count;
    return list.nodes;
}

/* ---- partitions ---- */

static void add_topic(void *data, const struct topic_meta *topic)
{
    struct balance_input *input = data;
    uint32_t number = (uint32_t)input->partition_count;
    uint32_t wanted = topic->wanted_replicas;
    if (wanted == 0 && topic->internal)
        wanted = INTERNAL_REPLICAS;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct partition_meta *p = &topic->partitions[i];
        input->partitions[input->partition_count++] = (struct balance_partition){
            .raft_group_id = p->raft_group_id,
            .topic = number,
            .wanted_replicas = p->own_factor != 0 ? p->own_factor : wanted,
            .is_pinned = p->is_pinned,
            .target = partition_target(p),
            .move = p->move != NULL ? memory_dup(p->move, sizeof *p->move) : NULL,
        };
    }
}

static void describe_cluster(struct planning *p)
{
    const struct metadata *m = cluster_metadata(p->cluster);
    struct balance_input *input = &p->input;
    input->nodes = planning_describe_nodes(p->cluster, &input->node_count);
    input->partitions = memory_alloc((metadata_partition_count(m) + 1) * sizeof *input->partitions);
    metadata_each_stored_topic(m, add_topic, input);
    input->is_paused = p->kind == PLANNING_NEXT && metadata_cluster(m)->balancer_paused;
    input->lacks_sizes = !survey_is_complete(p->survey);
    p->nodes = memory_dup(input->nodes, input->node_count * sizeof *input->nodes);
    p->next_group_id = metadata_next_group_id(m);
}

/* ---- the worker ---- */

/* A partition's size is that of its largest replica, because the others may be catching up. */
static void add_sizes(struct planning *p)
{
    survey_sort(p->survey);
    for (size_t i = 0; i < p->input.partition_count; i++) {
        struct balance_partition *partition = &p->input.partitions[i];
        size_t count;
        const struct replica_size *sizes = survey_find(p->survey, partition->raft_group_id, &count);
        for (size_t k = 0; k < count; k++)
            partition->bytes = sizes[k].bytes > partition->bytes ? sizes[k].bytes : partition->bytes;
    }
}

static void run_planner(struct env_work *work)
{
    struct planning *p = container_of(work, struct planning, work);
    add_sizes(p);
    if (p->kind == PLANNING_DRY_RUN)
        balance_plan_make_complete(&p->input, &p->plan);
    else
        balance_plan_make(&p->input, &p->plan);
}

/* ---- the life cycle ---- */

static void destroy(struct planning *p)
{
    survey_destroy(p->survey);
    balance_input_free(&p->input);
    balance_plan_free(&p->plan);
    free(p->nodes);
    free(p);
}

static void on_planned(struct env_work *work)
{
    struct planning *p = container_of(work, struct planning, work);
    if (p->cb != NULL)
        p->cb(p->data, p);
    destroy(p);
}

static void on_surveyed(void *data)
{
    struct planning *p = data;
    describe_cluster(p);
    p->is_working = true;
    env_compute(cluster_env(p->cluster), &p->work, run_planner, on_planned);
}

struct asking {
    struct planning *planning;
    uint64_t timeout_ms;
};

static void ask_node(void *data, const Flotilla__NodeRecord *node)
{
    const struct asking *a = data;
    if (cluster_node_alive(a->planning->cluster, node->id))
        survey_ask(a->planning->survey, a->planning->cluster, node->id, NULL, 0, a->timeout_ms);
}

struct planning *planning_start(struct cluster *c, enum planning_kind kind, uint64_t timeout_ms,
                                void (*cb)(void *data, struct planning *planning), void *data)
{
    struct planning *p = memory_alloc(sizeof *p);
    *p = (struct planning){.cluster = c, .kind = kind, .survey = survey_create(), .cb = cb, .data = data};
    metadata_each_node(cluster_metadata(c), ask_node, &(struct asking){p, timeout_ms});
    survey_await(p->survey, on_surveyed, p);
    return p;
}

void planning_stop(struct planning *p)
{
    p->cb = NULL;
    if (!p->is_working)
        destroy(p);
}
