/* Sends the operations of reassign.h to the controller, where reassign_plan.c serves them. */
#include "node/cluster/moves/reassign.h"
#include "node/cluster/operations/pending.h"
#include <stdio.h>
#include <stdlib.h>

static void store_results(void *data, const Flotilla__ControllerResponse *response)
{
    const struct partition_changes *changes = data;
    for (size_t i = 0; i < response->n_rejected_changes; i++) {
        const Flotilla__RejectedChange *rejected = response->rejected_changes[i];
        if (rejected->position >= changes->count)
            continue;
        struct partition_change *change = &changes->items[rejected->position];
        change->status = rejected->error;
        (void)snprintf(change->message, sizeof change->message, "%s", rejected->message);
    }
}

void cluster_move_partitions(struct cluster *c, struct cluster_op *op,
                             const struct partition_changes *changes, void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__MovePartitionsPlan plan = FLOTILLA__MOVE_PARTITIONS_PLAN__INIT;
    Flotilla__PartitionChangePlan *records = memory_zalloc((changes->count + 1) * sizeof *records);
    plan.changes = memory_zalloc((changes->count + 1) * sizeof *plan.changes);
    for (size_t i = 0; i < changes->count; i++) {
        struct partition_change *change = &changes->items[i];
        change->status = 0;
        change->message[0] = '\0';
        flotilla__partition_change_plan__init(&records[i]);
        records[i].topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, change->topic_id};
        records[i].partition = change->partition;
        records[i].action = change->action;
        records[i].replicas = (uint32_t *)change->target.ids;
        records[i].n_replicas = replica_list_sent_count(&change->target);
        records[i].names_cores = change->target.names_cores;
        plan.changes[plan.n_changes++] = &records[i];
    }
    plan.keep_replication_factor = changes->keep_replication_factor;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_MOVE_PARTITIONS;
    request.move_partitions = &plan;
    operation_change_membership(c, op, &request, cb);
    struct partition_changes *results = memory_alloc(sizeof *results);
    *results = *changes;
    operation_read_response(op, store_results, results);
    free(plan.changes);
    free(records);
}

void cluster_set_replication_factor(struct cluster *c, struct cluster_op *op,
                                    const uint8_t topic_id[TOPIC_ID_SIZE], uint32_t replicas,
                                    void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__ReplicationFactorPlan plan = FLOTILLA__REPLICATION_FACTOR_PLAN__INIT;
    plan.topic_id = (ProtobufCBinaryData){TOPIC_ID_SIZE, (uint8_t *)topic_id};
    plan.replicas = replicas;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_SET_REPLICATION_FACTOR;
    request.set_replication_factor = &plan;
    operation_change_membership(c, op, &request, cb);
}
