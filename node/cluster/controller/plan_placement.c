/* Places the partitions that a request adds; see plan_internal.h. */
#include "node/cluster/common/cluster_op.h"
#include "node/cluster/controller/plan_internal.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/node_id.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Fills in the plan's partition records from its partitions, with indexes starting at `first_index` and
 * unused Raft group ids. */
static void fill_records(struct candidates *candidates, struct plan *plan, uint32_t first_index,
                         uint32_t count)
{
    plan->records = memory_zalloc(count * sizeof *plan->records);
    plan->record_list = memory_zalloc(count * sizeof *plan->record_list);
    for (uint32_t i = 0; i < count; i++) {
        Flotilla__PartitionRecord *record = &plan->records[i];
        flotilla__partition_record__init(record);
        record->index = first_index + i;
        record->raft_group_id = candidates->next_group_id++;
        record->replicas = plan->partitions[i].replicas;
        record->n_replicas = plan->partitions[i].replica_count;
        record->pinned = plan->partitions[i].is_pinned;
        plan->record_list[i] = record;
    }
}

/* Puts the second replica on another core of the first one's host. */
static void sabotage_hosts(const struct candidates *candidates, struct partition_meta *p)
{
    for (unsigned i = 0; i < candidates->count && p->replica_count > 1; i++) {
        uint32_t id = candidates->nodes[i].id;
        if (id != p->replicas[0] && nodes_share_host(id, p->replicas[0])) {
            p->replicas[1] = id;
        }
    }
}

int plan_place_partitions(struct candidates *candidates, struct plan *plan, uint32_t first_index,
                          uint32_t count, uint32_t replicas)
{
    plan->partitions = memory_zalloc(count * sizeof *plan->partitions);
    int rc = placement_assign(candidates->nodes, candidates->count, replicas, plan->partitions, count);
    if (rc == 0 && env_sabotaged(cluster_env(candidates->cluster), SABOTAGE_HOST_IGNORED)) {
        sabotage_hosts(candidates, &plan->partitions[0]);
    }
    if (rc == 0) {
        fill_records(candidates, plan, first_index, count);
    }
    return rc;
}

/* Returns the sums over the cores of a node's host, because max-replicas is a setting of the host. */
static struct placement_node host_totals(const struct candidates *candidates, uint32_t id)
{
    struct placement_node host = {.id = host_of_node(id)};
    for (unsigned i = 0; i < candidates->count; i++) {
        if (nodes_share_host(candidates->nodes[i].id, id)) {
            host.replicas += candidates->nodes[i].replicas;
            host.capacity += candidates->nodes[i].capacity;
        }
    }
    return host;
}

static int reject_over_capacity(struct controller_request *r, const struct candidates *candidates,
                                uint32_t count, uint32_t replicas)
{
    struct placement_node fullest = host_totals(candidates, candidates->nodes[0].id);
    for (unsigned i = 1; i < candidates->count; i++) {
        struct placement_node host = host_totals(candidates, candidates->nodes[i].id);
        if ((int64_t)host.capacity - host.replicas < (int64_t)fullest.capacity - fullest.replicas) {
            fullest = host;
        }
    }
    limit_reached(cluster_env(r->cluster), LIMIT_REPLICAS);
    return controller_reject(
        r, ERR_INVALID_PARTITIONS,
        "%" PRIu32 " new partitions with %" PRIu32 " replicas do not fit, only %" PRIu32 " do: node %s"
        " holds %u of at most %u replicas. Delete topics, or raise the nodes' max-replicas",
        count, replicas, placement_count_fitting(candidates->nodes, candidates->count, replicas, count),
        NODE_LABEL(fullest.id), fullest.replicas, fullest.capacity);
}

struct candidates plan_list_candidates(const struct cluster *c)
{
    struct candidates candidates = candidates_list(c);
    if (metadata_topic(cluster_metadata(c), OFFSETS_TOPIC) == NULL) {
        for (unsigned i = 0; i < candidates.count; i++) {
            unsigned cores = 0;
            for (unsigned k = 0; k < candidates.count; k++) {
                cores += nodes_share_host(candidates.nodes[i].id, candidates.nodes[k].id);
            }
            candidates.nodes[i].replicas += (cluster_options(c)->offsets_partitions + cores - 1) / cores;
        }
    }
    return candidates;
}

/* Extends each of the plan's partitions to three replicas, or none of them if one does not fit. */
static void add_third_replicas(struct candidates *candidates, struct plan *plan, uint32_t count)
{
    struct candidates trial = *candidates;
    struct node_set *targets = memory_alloc(count * sizeof *targets);
    bool fits = true;
    trial.nodes = memory_dup(candidates->nodes, candidates->count * sizeof *trial.nodes);
    for (uint32_t i = 0; i < count && fits; i++) {
        const struct node_set assigned = targets[i] = partition_target(&plan->partitions[i]);
        fits = placement_extend(trial.nodes, trial.count, &targets[i], 3);
        candidates_note_target(&trial, &assigned, &targets[i]);
    }
    for (uint32_t i = 0; i < count && fits; i++) {
        plan->partitions[i].replica_count = targets[i].count;
        memcpy(plan->partitions[i].replicas, targets[i].ids, sizeof targets[i].ids);
    }
    if (fits) {
        memcpy(candidates->nodes, trial.nodes, trial.count * sizeof *trial.nodes);
    }
    free(trial.nodes);
    free(targets);
}

static int place_assigned(struct controller_request *r, struct candidates *candidates, struct plan *plan,
                          const struct new_partitions *added)
{
    const struct node_set none = {0};
    plan->partitions = memory_zalloc(added->count * sizeof *plan->partitions);
    for (uint32_t i = 0; i < added->count; i++) {
        const Flotilla__ReplicaList *list = added->assignment[i];
        const struct replica_list requested = {list->node_ids, list->n_node_ids, list->names_cores};
        struct node_set target;
        if (candidates_parse_target(r, candidates, requested, NULL, &target) != 0) {
            return r->reply.error;
        }
        /* The client may have created the topic with two replicas, and not know that it has three. */
        if (added->first_index > 0 && target.count == 2 && added->replicas == 3) {
            (void)placement_extend(candidates->nodes, candidates->count, &target, 3);
        }
        if (candidates_check_majority(r, &target) != 0) {
            return r->reply.error;
        }
        if (target.count != added->replicas) {
            return controller_reject(r, ERR_INVALID_ARGUMENT,
                                     "partition %" PRIu32
                                     " would have %u replicas, but partition 0 has %" PRIu32,
                                     added->first_index + i, target.count, added->replicas);
        }
        candidates_note_target(candidates, &none, &target);
        plan->partitions[i] = (struct partition_meta){.is_pinned = true, .replica_count = target.count};
        memcpy(plan->partitions[i].replicas, target.ids, sizeof target.ids);
    }
    if (added->wants_third) {
        add_third_replicas(candidates, plan, added->count);
    }
    fill_records(candidates, plan, added->first_index, added->count);
    return 0;
}

int plan_place_or_reject(struct controller_request *r, struct candidates *candidates, struct plan *plan,
                         const struct new_partitions *added)
{
    if (added->assignment != NULL) {
        return place_assigned(r, candidates, plan, added);
    }
    int rc = candidates_check_factor(r, candidates, added->replicas);
    if (rc != 0) {
        return rc;
    }
    if (added->topic != NULL) {
        candidates_note_topic(candidates, added->topic);
    }
    bool gets_third =
        added->wants_third && added->replicas == 2 && candidates_count_hosts(candidates) >= 3 &&
        placement_count_fitting(candidates->nodes, candidates->count, 3, added->count) == added->count;
    rc = plan_place_partitions(candidates, plan, added->first_index, added->count,
                               gets_third ? 3 : added->replicas);
    return rc == 0 ? 0 : reject_over_capacity(r, candidates, added->count, added->replicas);
}

void plan_mark_spares(struct plan *plan, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        plan->records[i].declared_factor = 2;
    }
}

void plan_free(struct plan *plan)
{
    free(plan->partitions);
    free(plan->records);
    free(plan->record_list);
    free(plan->settings);
    free(plan->setting_list);
    settings_clear(&plan->default_settings);
}

uint32_t plan_topic_factor(const struct topic_meta *topic)
{
    return partition_target(&topic->partitions[0]).count;
}

void plan_fill_reply(struct controller_request *r, const uint8_t id[TOPIC_ID_SIZE], uint32_t partitions,
                     uint32_t replicas)
{
    memcpy(r->topic_id, id, TOPIC_ID_SIZE);
    r->reply.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, r->topic_id};
    r->reply.partitions = partitions;
    r->reply.replicas = replicas;
}
