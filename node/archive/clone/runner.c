/* Follows the job in the metadata: starts and stops this node's builder, and reports its progress. */
#include "node/archive/clone/internal.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    CHECK_MS = 1000,
    RETRY_MS = 5000,
    REPORT_MS_PER_NODE = 500, /* Progress thus costs the metadata log two entries per second at most. */
    FAILURE_SIZE = 732,       /* The limit on the text that the metadata stores for a failed job. */
};

struct bucket_options clone_bucket_options(const struct clone_options *o, const char *url)
{
    return (struct bucket_options){.env = o->env,
                                   .logger = o->logger,
                                   .url = url[0] != '\0' ? url : o->config->url,
                                   .config = o->config};
}

int clone_open_bucket(const struct clone_options *o, const char *url, struct bucket **bucket,
                      struct error *error)
{
    const struct bucket_options options = clone_bucket_options(o, url);
    if (options.url[0] != '\0')
        return bucket_open(&options, bucket, error);
    return error_set(error, ERR_INVALID_CONFIG, "the setting archive is not set; name the URL of an archive");
}

static void on_reported(struct cluster_op *op)
{
    /* The next check repeats any change that the metadata still lacks. */
    container_of(op, struct clone_runner, report)->is_reporting = false;
}

static void send_change(struct clone_runner *r, Flotilla__ChangeClone *change)
{
    change->id = r->job_id;
    r->is_reporting = true;
    r->report = (struct cluster_op){0};
    cluster_change_clone(r->options.cluster, &r->report, change, on_reported);
}

static void report_failure(struct clone_runner *r, const char *reason)
{
    char message[FAILURE_SIZE];
    Flotilla__ChangeClone change = FLOTILLA__CHANGE_CLONE__INIT;
    snprintf(message, sizeof message, "node %" PRIu32 ": %.700s",
             host_of_node(cluster_self(r->options.cluster)), reason);
    change.change_case = FLOTILLA__CHANGE_CLONE__CHANGE_FAIL;
    change.fail = message;
    send_change(r, &change);
}

static void report_progress(struct clone_runner *r, const Flotilla__CloneJob *job,
                            const Flotilla__CloneNode *known)
{
    Flotilla__ChangeClone change = FLOTILLA__CHANGE_CLONE__INIT;
    Flotilla__CloneNode node = *known;
    uint64_t now_ms = env_now_ms(r->options.env);
    if (r->builder != NULL && builder_done_bytes(r->builder) > r->done_bytes) {
        r->done_bytes = builder_done_bytes(r->builder);
        error_clear(&r->error);
    }
    if (r->builder != NULL && builder_is_duplicating(r->builder))
        error_set(&r->error, ERR_NOT_READY, "it is duplicating the remote records, which the sizes omit");
    node.done_bytes = r->done_bytes;
    node.is_done = r->has_result && r->error.code == 0;
    node.obstacle = r->error.message;
    bool has_news = node.done_bytes != known->done_bytes || strcmp(node.obstacle, known->obstacle) != 0;
    if (!node.is_done && (!has_news || now_ms < r->report_ms))
        return;
    r->report_ms = now_ms + REPORT_MS_PER_NODE * job->n_nodes;
    change.change_case = FLOTILLA__CHANGE_CLONE__CHANGE_REPORT;
    change.report = &node;
    send_change(r, &change);
}

static void on_check(struct env_timer *timer);

static void on_built(void *data, const struct error *error)
{
    struct clone_runner *r = data;
    r->done_bytes = builder_done_bytes(r->builder);
    r->builder = NULL;
    if (r->stopped != NULL) {
        r->stopped(r->stopped_data);
        return;
    }
    /* Only an outage of the bucket ends by itself. */
    r->has_result = error->code != ERR_UNREACHABLE && error->code != ERR_CANCELED;
    r->retry_ms = env_now_ms(r->options.env) + RETRY_MS;
    error_copy(&r->error, error);
    env_timer_start(r->options.env, &r->timer, 0, on_check);
}

static void run_job(struct clone_runner *r, const Flotilla__CloneJob *job, const Flotilla__CloneNode *known)
{
    if (!known->is_done && r->builder == NULL && !r->has_result && env_now_ms(r->options.env) >= r->retry_ms)
        r->builder = builder_start(&r->options, job, on_built, r);
    if (r->is_reporting)
        return;
    if (r->has_result && r->error.code != 0)
        report_failure(r, r->error.message);
    else if (!known->is_done)
        report_progress(r, job, known);
    else if (!builder_is_complete(&r->options,
                                  job)) /* Another report could open the logs during a new attempt. */
        report_failure(r, "its data directory has been replaced; start the restore again");
}

/* No log may be open, because the files of a job that has failed are erased. */
static void note_job(struct clone_runner *r, const Flotilla__CloneJob *job)
{
    cluster_erase_orphans(r->options.cluster);
    r->job_id = job->id;
    r->job_state = job->state;
    r->has_result = false;
    r->done_bytes = r->retry_ms = r->report_ms = 0;
    error_clear(&r->error);
}

static void on_check(struct env_timer *timer)
{
    struct clone_runner *r = container_of(timer, struct clone_runner, timer);
    struct cluster *cluster = r->options.cluster;
    const Flotilla__CloneJob *job = metadata_clone_job(cluster_metadata(cluster));
    env_timer_start(r->options.env, timer, CHECK_MS * NS_PER_MS, on_check);
    /* After a restart, the metadata may show a job as running whose replicas have long been in use. */
    if (job == NULL || !cluster_metadata_loaded(cluster) || !cluster_metadata_current(cluster))
        return;
    if (job->id != r->job_id || job->state != r->job_state) {
        if (r->builder != NULL) {
            builder_abort(r->builder);
            return;
        }
        note_job(r, job);
    }
    const Flotilla__CloneNode *known = clone_job_node(job, cluster_self(cluster));
    if (job->state == CLONE_RUNNING && known != NULL)
        run_job(r, job, known);
}

struct clone_runner *clone_runner_create(const struct clone_options *options)
{
    struct clone_runner *r = memory_zalloc(sizeof *r);
    r->options = *options;
    env_timer_start(options->env, &r->timer, CHECK_MS * NS_PER_MS, on_check);
    return r;
}

void clone_runner_stop(struct clone_runner *r, void (*stopped)(void *data), void *data)
{
    r->stopped = stopped;
    r->stopped_data = data;
    env_timer_stop(r->options.env, &r->timer);
    clone_plan_abort(r, ERR_SHUTTING_DOWN);
    if (r->builder != NULL)
        builder_abort(r->builder);
    else
        stopped(data);
}

void clone_runner_destroy(struct clone_runner *r)
{
    free(r);
}
