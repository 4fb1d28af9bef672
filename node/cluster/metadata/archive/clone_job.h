/* The job that restores one topic or queue under a new name (docs/internals/archive.md). The metadata keeps
 * the most recent one.
 *
 * A running job reserves its Raft group ids and its queue id, which count neither as existing nor as deleted.
 * The report of the last node creates the topic or queue, so no client ever sees a part of it. If the job
 * ends in any other way, the ids count as deleted. */
#ifndef CLUSTER_METADATA_ARCHIVE_CLONE_JOB_H
#define CLUSTER_METADATA_ARCHIVE_CLONE_JOB_H

#include "node/cluster/metadata/metadata.h"
#include "proto/error.h"

/* The values are stored in the metadata log. */
enum clone_state { CLONE_RUNNING = 1, CLONE_DONE = 2, CLONE_FAILED = 3, CLONE_CANCELED = 4 };

/* These two return NULL if there is no such job. The result is valid until the next apply or restore. */
const Flotilla__CloneJob *metadata_clone_job(const struct metadata *m);
const Flotilla__CloneJob *metadata_running_clone_job(const struct metadata *m);

/* Returns the name of the new queue or topic. */
const char *clone_job_name(const Flotilla__CloneJob *job);
/* Returns the partition that receives the archived group `job->source_groups[i]`. */
Flotilla__PartitionRecord *clone_job_partition(const Flotilla__CloneJob *job, size_t i);
/* Returns NULL if the node gets no replica. */
const Flotilla__CloneNode *clone_job_node(const Flotilla__CloneJob *job, uint32_t node_id);
bool clone_job_is_valid(const Flotilla__CloneJob *job); /* Checks only what the functions above rely on. */
/* Returns 0 if the job's topic and queue could be created now, or an error. */
int clone_job_check(const struct metadata *m, const Flotilla__CloneJob *job, struct error *error);

#endif
