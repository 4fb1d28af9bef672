/* The broker holds the partition replicas of this node. The cluster module starts, reconfigures and stops
 * them through broker_replica_callbacks. */
#include "node/partition/internal.h"

#include "node/base/assert.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct broker *broker_create(const struct broker_options *options)
{
    struct broker *b = memory_zalloc(sizeof *b);
    b->options = *options;
    b->env = options->env;
    list_init(&b->partitions);
    list_init(&b->completed);
    list_init(&b->searches);
    list_init(&b->uploads.waiting);
    list_init(&b->loads.ready);
    list_init(&b->give_ups.all);
    produce_workers_init(&b->workers);
    broker_metrics_init(&b->metrics, b, options->metrics);
    retention_start(b);
    scrub_start(b);
    return b;
}

void broker_destroy(struct broker *b)
{
    large_reads_close(&b->large_reads);
    ASSERT(list_empty(&b->partitions));
    retention_stop(b);
    scrub_stop(b);
    env_timer_stop(b->env, &b->give_ups.timer);
    env_task_stop(b->env, &b->complete);
    produce_complete_due(b);
    broker_metrics_close(&b->metrics);
    id_map_close(&b->by_group);
    free(b->state_machines);
    free(b);
}

const struct partition_state_machine *broker_state_machine(const struct broker *b, const char *topic)
{
    for (size_t i = 0; i < b->state_machine_count; i++)
        if (strcmp(b->state_machines[i].topic, topic) == 0)
            return b->state_machines[i].machine;
    return NULL;
}

void broker_register_state_machine(struct broker *b, const char *topic,
                                   const struct partition_state_machine *machine)
{
    ASSERT(list_empty(&b->partitions) && broker_state_machine(b, topic) == NULL);
    b->state_machines =
        memory_realloc(b->state_machines, (b->state_machine_count + 1) * sizeof(b->state_machines[0]));
    b->state_machines[b->state_machine_count++] = (struct state_machine_entry){topic, machine};
}

void broker_set_extension(struct broker *b, const struct partition_extension *extension, void *data)
{
    ASSERT(b->extension == NULL);
    b->extension = extension;
    b->extension_data = data;
}

void broker_set_cluster(struct broker *b, struct cluster *cluster)
{
    b->cluster = cluster;
    give_ups_start(b);
}

/* ---- lookup ---- */

static struct partition *find(struct broker *b, uint64_t raft_group_id)
{
    return id_map_find(&b->by_group, raft_group_id);
}

static struct partition *if_running(struct partition *p)
{
    return p != NULL && partition_is_running(p) ? p : NULL;
}

struct partition *broker_partition(struct broker *b, uint64_t raft_group_id)
{
    return if_running(find(b, raft_group_id));
}

void broker_each_partition(struct broker *b, void (*each)(void *data, struct partition *p), void *data)
{
    for (struct list *node = b->partitions.next, *next; node != &b->partitions; node = next) {
        struct partition *p = LIST_ITEM(node, struct partition, node);
        next = node->next;
        if (partition_is_running(p))
            each(data, p);
    }
}

static void add(struct broker *b, struct partition *p)
{
    list_push(&b->partitions, &p->node);
    id_map_add(&b->by_group, p->raft_group_id, p);
}

static void drop(struct broker *b, struct partition *p)
{
    list_remove(&p->node);
    id_map_remove(&b->by_group, p->raft_group_id);
    partition_destroy(p);
}

/* ---- stopping ---- */

static void report_stopped(struct broker *b, uint64_t raft_group_id)
{
    cluster_replica_stopped(b->cluster, raft_group_id);
}

static void on_stopped(struct partition *p)
{
    struct broker *b = p->broker;
    uint64_t raft_group_id = p->raft_group_id;
    bool erase = p->erase;
    drop(b, p);
    if (erase)
        erase_replica(b, raft_group_id, report_stopped);
    else
        report_stopped(b, raft_group_id);
}

static void replica_stop(void *data, uint64_t raft_group_id, bool erase)
{
    struct broker *b = data;
    struct partition *p = find(b, raft_group_id);
    if (p == NULL) { /* The replica is not running, but an earlier run may have left files. */
        if (erase)
            erase_replica(b, raft_group_id, report_stopped);
        else
            report_stopped(b, raft_group_id);
        return;
    }
    p->erase = p->erase || erase;
    p->stop_wanted = true;
    if (partition_is_running(p))
        partition_close(p, on_stopped);
}

/* ---- starting ---- */

static void on_start_failed(struct partition *p)
{
    struct broker *b = p->broker;
    uint64_t raft_group_id = p->raft_group_id;
    int status = p->open_status;
    bool stop_wanted = p->stop_wanted;
    bool erase = p->erase;
    drop(b, p);
    cluster_replica_started(b->cluster, raft_group_id, status);
    if (stop_wanted)
        replica_stop(b, raft_group_id, erase);
}

static void on_started(struct partition *p, int status)
{
    struct broker *b = p->broker;
    if (status != 0) {
        p->open_status = status;
        partition_close(p, on_start_failed);
        return;
    }
    bool stop_wanted = p->stop_wanted;
    cluster_replica_started(b->cluster, p->raft_group_id, 0);
    if (stop_wanted && partition_is_running(p))
        partition_close(p, on_stopped);
}

static void replica_start(void *data, const struct topic_meta *topic, const struct partition_meta *meta,
                          struct replica_start start)
{
    struct broker *b = data;
    ASSERT(find(b, meta->raft_group_id) == NULL);
    struct partition *p = partition_create(b, topic, meta);
    p->has_spare = partition_has_spare(meta);
    add(b, p);
    int status = partition_open(p, meta, start, on_started);
    if (status == 0)
        return;
    drop(b, p);
    cluster_replica_started(b->cluster, meta->raft_group_id, status);
}

static void replica_configure(void *data, const struct topic_meta *topic, const struct partition_meta *meta)
{
    struct partition *p = find(data, meta->raft_group_id);
    if (p == NULL)
        return;
    partition_configure(p, &topic->config);
    p->has_spare = partition_has_spare(meta);
    partition_delete_below(p, meta->start_offset);
    p->floor = loss_floor_of_log(topic, meta);
    if (partition_is_running(p))
        raft_group_check_next_offset(p->group);
}

static struct raft_group *replica_group(void *data, uint64_t raft_group_id)
{
    struct partition *p = broker_partition(data, raft_group_id);
    return p != NULL ? p->group : NULL;
}

const struct cluster_replica_callbacks broker_replica_callbacks = {
    .start = replica_start,
    .configure = replica_configure,
    .stop = replica_stop,
    .group = replica_group,
};
