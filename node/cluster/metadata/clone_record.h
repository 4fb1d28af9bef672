/* Reads the record of the job that restores one topic or queue (archive/clone_job.h). */
#ifndef CLUSTER_METADATA_CLONE_RECORD_H
#define CLUSTER_METADATA_CLONE_RECORD_H

#include "node/cluster/metadata/metadata.h"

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

#endif
