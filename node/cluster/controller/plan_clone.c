/* Plans the clone of a topic or a queue from an archive. What these functions add to the job is freed with
 * the request. */
#include "node/cluster/controller/plan_internal.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/operations/pending.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>

static int check_copy(struct controller_request *r, const Flotilla__CloneJob *job)
{
    const struct metadata *m = cluster_metadata(r->cluster);
    struct error error;
    if (!clone_job_is_valid(job)) {
        return controller_reject(r, ERR_PROTOCOL, "the job is malformed");
    }
    if (metadata_archive(m)->role != ROLE_PRIMARY) {
        return controller_reject(r, ERR_CONFLICT, "only a primary cluster can restore a topic or a queue");
    }
    if (metadata_running_clone_job(m) != NULL) {
        return controller_reject(r, ERR_IN_USE, "%.100s is still being restored; wait for that, or cancel it",
                                 clone_job_name(metadata_clone_job(m)));
    }
    int rc = clone_job_check(m, job, &error);
    if (rc != 0) {
        return controller_reject_with(r, &error);
    }
    Flotilla__CreateTopicPlan topic = FLOTILLA__CREATE_TOPIC_PLAN__INIT;
    topic.name = job->topic->name;
    topic.id = (ProtobufCBinaryData){TOPIC_ID_SIZE, r->topic_id};
    topic.config = job->topic->config;
    topic.n_config = job->topic->n_config;
    topic.partitions = (uint32_t)job->topic->n_partitions;
    topic.management = job->topic->management;
    topic.owner = job->topic->owner;
    rc = topic.name[0] != '\0' || job->queue == NULL ? plan_check_create(r, &topic) : 0;
    return rc != 0 ? rc : plan_check_partition_count(r, topic.partitions, (uint32_t)job->n_source_groups);
}

static void complete_topic(struct env *env, Flotilla__TopicRecord *topic, uint32_t replicas)
{
    free(topic->id.data);
    topic->id = (ProtobufCBinaryData){TOPIC_ID_SIZE, memory_alloc(TOPIC_ID_SIZE)};
    topic_id_generate(env, topic->id.data);
    topic->wanted_replicas = topic->wanted_replicas > replicas ? topic->wanted_replicas : 0;
}

static void assign_replicas(Flotilla__CloneJob *job, Flotilla__PartitionRecord *p,
                            const Flotilla__PartitionRecord *placed)
{
    free(p->replicas);
    p->raft_group_id = placed->raft_group_id;
    p->n_replicas = placed->n_replicas;
    p->replicas = memory_dup(placed->replicas, p->n_replicas * sizeof *p->replicas);
    for (size_t i = 0; i < p->n_replicas; i++) {
        Flotilla__CloneNode node = FLOTILLA__CLONE_NODE__INIT;
        node.node_id = p->replicas[i];
        if (clone_job_node(job, node.node_id) == NULL) {
            job->nodes = memory_realloc(job->nodes, (job->n_nodes + 1) * sizeof *job->nodes);
            job->nodes[job->n_nodes++] = definition_copy(&node.base);
        }
    }
}

/* The job waits for all of its nodes, so those that are down get no replica. The topic grows later. */
static int place_copy(struct controller_request *r, struct plan *plan, Flotilla__CloneJob *job)
{
    struct candidates candidates = plan_list_candidates(r->cluster);
    unsigned alive = 0;
    for (unsigned i = 0; i < candidates.count; i++) {
        if (cluster_node_alive(r->cluster, candidates.nodes[i].id)) {
            candidates.nodes[alive++] = candidates.nodes[i];
        }
    }
    candidates.count = alive;
    unsigned hosts = candidates_count_hosts(&candidates);
    uint32_t replicas = job->topic->wanted_replicas < hosts ? job->topic->wanted_replicas : hosts;
    int rc = plan_place_or_reject(
        r, &candidates, plan,
        &(struct new_partitions){.count = (uint32_t)job->n_source_groups, .replicas = replicas});
    candidates_free(&candidates);
    for (size_t i = 0; rc == 0 && i < job->n_source_groups; i++) {
        assign_replicas(job, clone_job_partition(job, i), &plan->records[i]);
    }
    complete_topic(cluster_env(r->cluster), job->topic, replicas);
    if (job->inbox != NULL) {
        complete_topic(cluster_env(r->cluster), job->inbox, replicas);
    }
    return rc;
}

enum plan_result plan_clone(struct controller_request *r, struct plan *plan,
                            Flotilla__MetadataCommand *command)
{
    Flotilla__ChangeClone *change = r->request->change_clone;
    const Flotilla__CloneJob *known = metadata_clone_job(cluster_metadata(r->cluster));
    if (change->change_case == FLOTILLA__CHANGE_CLONE__CHANGE__NOT_SET) {
        (void)controller_reject(r, ERR_UNSUPPORTED, "the controller does not know this change");
        return PLAN_RESPOND;
    }
    if (change->change_case == FLOTILLA__CHANGE_CLONE__CHANGE_START) {
        bool is_retry = known != NULL && known->id == change->id;
        if (is_retry || check_copy(r, change->start) != 0 || place_copy(r, plan, change->start) != 0) {
            return PLAN_RESPOND;
        }
        (void)snprintf(r->summary, sizeof r->summary, "change=start_copy partitions=%zu",
                       change->start->n_source_groups);
    }
    command->command_case = FLOTILLA__METADATA_COMMAND__COMMAND_CHANGE_CLONE;
    command->change_clone = change;
    return PLAN_PROPOSE;
}
