/* Restores one topic or queue into the running cluster under a new name (docs/internals/archive.md).
 *
 * One node plans the job from the archived metadata, and the controller records it
 * (metadata/archive/clone_job.h). Each node's runner then builds its replicas straight from the bucket, and
 * reports through the metadata log. The nodes exchange nothing else, so any of them may restart at any time.
 *
 * All functions and callbacks run on the event loop, and no callback runs from inside the submitting call
 * unless its function says so. */
#ifndef ARCHIVE_CLONE_RUNNER_H
#define ARCHIVE_CLONE_RUNNER_H

#include "node/bucket/bucket.h"
#include "node/cluster/metadata/archive/clone_job.h"

struct cluster;
struct clone_runner;
struct data_dir;
struct disk_reserve;
struct flusher;
struct journal;
struct remote_store;
struct throttle;

struct clone_options {
    struct env *env;
    struct logger *logger;
    struct cluster *cluster;
    const struct archive_config *config;
    struct bucket *bucket; /* That of the setting `archive`, or NULL. */
    struct remote_store *remote;
    struct data_dir *data_dir;
    struct journal *journal;
    struct flusher *flusher;
    struct disk_reserve *reserve;
    struct throttle *throttle;
};

struct clone_runner *clone_runner_create(const struct clone_options *options);
/* Fails a pending plan, closes the logs, and calls `stopped`, possibly from inside this call. Call it before
 * the cluster closes, and clone_runner_destroy after that. */
void clone_runner_stop(struct clone_runner *r, void (*stopped)(void *data), void *data);
void clone_runner_destroy(struct clone_runner *r);

/* The strings must stay valid until the callback. */
struct clone_query {
    const char *url;   /* "" selects the setting `archive`. */
    const char *vhost; /* NULL for a topic. */
    const char *source, *name;
    int64_t at_ms; /* INT64_MAX selects the newest restore point. */
};
/* Receives either a job that lacks only its id and its placement, or an error. The other argument is NULL.
 * Both are valid during the call. */
typedef void (*clone_plan_cb)(void *data, const Flotilla__CloneJob *job, const struct error *error);
/* Reads the archive and plans a job. If that returns an error, `cb` does not run. A
 * node plans one job at a time. */
int clone_plan(struct clone_runner *r, const struct clone_query *query, clone_plan_cb cb, void *data,
               struct error *error);
/* Calls the callback of a pending plan with `status`, from inside this call. */
void clone_plan_abort(struct clone_runner *r, int status);

#endif
