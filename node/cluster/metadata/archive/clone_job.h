/* The job that restores one topic or queue under a new name (docs/internals/archive.md). The metadata keeps
 * the most recent one.
 *
 * A running job reserves its Raft group ids and its queue id, which count neither as existing nor as deleted.
 * The report of the last node creates the topic or queue, so no client ever sees a part of it. If the job
 * ends in any other way, the ids count as deleted. */
#ifndef CLUSTER_METADATA_ARCHIVE_CLONE_JOB_H
#define CLUSTER_METADATA_ARCHIVE_CLONE_JOB_H

#include "node/cluster/metadata/clone_record.h"
#include "proto/error.h"

/* Returns 0 if the job's topic and queue could be created now, or an error. */
int clone_job_check(const struct metadata *m, const Flotilla__CloneJob *job, struct error *error);

#endif
