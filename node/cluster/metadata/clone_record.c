/* The record of the clone job, and the ids that it reserves. */
#include "node/cluster/metadata/clone_record.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

enum { FAILURE_SIZE = 700 };

const Flotilla__CloneJob *metadata_clone_job(const struct metadata *m)
{
    return m->clone;
}

const Flotilla__CloneJob *metadata_running_clone_job(const struct metadata *m)
{
    return m->clone != NULL && m->clone->state == CLONE_RUNNING ? m->clone : NULL;
}

const char *clone_job_name(const Flotilla__CloneJob *job)
{
    return job->queue != NULL ? job->queue->name : job->topic->name;
}

Flotilla__PartitionRecord *clone_job_partition(const Flotilla__CloneJob *job, size_t i)
{
    return i < job->topic->n_partitions ? job->topic->partitions[i] : job->inbox->partitions[0];
}

const Flotilla__CloneNode *clone_job_node(const Flotilla__CloneJob *job, uint32_t node_id)
{
    for (size_t i = 0; i < job->n_nodes; i++)
        if (job->nodes[i]->node_id == node_id)
            return job->nodes[i];
    return NULL;
}

bool clone_job_is_valid(const Flotilla__CloneJob *job)
{
    return job->topic != NULL && job->topic->n_partitions > 0 &&
           (job->inbox == NULL || (job->queue != NULL && job->inbox->n_partitions == 1)) &&
           job->n_source_groups == job->topic->n_partitions + (job->inbox != NULL);
}

/* The ids of a job are consecutive. */
bool clone_reserves_group(const struct metadata *m, uint64_t raft_group_id)
{
    const Flotilla__CloneJob *job = metadata_running_clone_job(m);
    return job != NULL && raft_group_id - clone_job_partition(job, 0)->raft_group_id < job->n_source_groups;
}

bool clone_reserves_queue(const struct metadata *m, uint64_t queue_id)
{
    const Flotilla__CloneJob *job = metadata_running_clone_job(m);
    return job != NULL && job->queue != NULL && job->queue->id == queue_id;
}

/* The text is stored in the metadata, so its limit is part of the format. */
void clone_fail(struct metadata *m, const char *format, ...)
{
    char message[FAILURE_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(message, sizeof message, format, arguments);
    va_end(arguments);

    m->clone->state = CLONE_FAILED;
    m->clone->failure = memory_strdup(message);
}

void clone_note_retired(struct metadata *m, uint32_t node_id)
{
    if (metadata_running_clone_job(m) == NULL || clone_job_node(m->clone, node_id) == NULL)
        return;
    clone_fail(m, "node %" PRIu32 " has left the cluster; start the restore again", host_of_node(node_id));
}
