/* What the files of this folder share. */
#ifndef ARCHIVE_CLONE_INTERNAL_H
#define ARCHIVE_CLONE_INTERNAL_H

#include "node/archive/catalog/catalog.h"
#include "node/archive/clone/runner.h"
#include "node/cluster/common/cluster_op.h"
#include "proto/arena.h"

struct clone_runner {
    struct clone_options options;
    struct clone_planner *planner; /* NULL unless a plan is pending. */
    struct env_timer timer;

    /* The job that the next group of fields describes. */
    uint64_t job_id;
    enum clone_state job_state;

    struct clone_builder *builder; /* NULL between two attempts. */
    uint64_t done_bytes;
    bool has_result;              /* The last attempt has succeeded, or has failed for good. */
    struct error error;           /* That of the last attempt, until another one advances. */
    uint64_t retry_ms, report_ms; /* The earliest times of the next attempt and report of progress. */

    struct cluster_op report;
    bool is_reporting;
    void (*stopped)(void *data); /* Not NULL once the runner is stopping. */
    void *stopped_data;
};

/* In these two, the URL "" selects the cluster's own archive. */
struct bucket_options clone_bucket_options(const struct clone_options *o, const char *url);
int clone_open_bucket(const struct clone_options *o, const char *url, struct bucket **bucket,
                      struct error *error);

/* ---- definition.c ---- */

/* Returns true if the archived metadata has the topic or queue. */
bool definition_exists(const struct metadata *archived, const struct clone_query *query);
/* Describes the clone of a topic or queue that exists. `job` then points into `arena`, `archived` and
 * `query`. */
int definition_fill(const struct clone_options *o, const struct metadata *archived,
                    const struct catalog *catalog, const struct clone_query *query, struct arena *arena,
                    Flotilla__CloneJob *job, struct error *error);

/* ---- builder.c ---- */

/* Builds this node's replicas, except those that are complete. Copies the job. `done` runs exactly once, when
 * no log is open any more, and the builder is freed afterwards. The code 0 means that all are durable. */
struct clone_builder *builder_start(const struct clone_options *o, const Flotilla__CloneJob *job,
                                    void (*done)(void *data, const struct error *error), void *data);
void builder_abort(struct clone_builder *b);
uint64_t builder_done_bytes(const struct clone_builder *b); /* Includes those of earlier attempts. */
bool builder_is_duplicating(const struct clone_builder *b); /* That adds nothing to the above. */
/* Returns true if the node has completed all of its replicas. */
bool builder_is_complete(const struct clone_options *o, const Flotilla__CloneJob *job);

#endif
