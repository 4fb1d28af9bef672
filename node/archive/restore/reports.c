/* Exchanges the nodes' reports, and derives the status from them. Every node has all reports, so it can
 * report the cluster's status, and a new controller can decide immediately. */
#include "node/archive/backup/backup.h"
#include "node/archive/catalog/timeline.h"
#include "node/archive/restore/internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    REPEAT_MS = 500,
    REPORT_TIMEOUT_MS = 3000,
    REPORT_MAX_BYTES = 4096,
    STUCK_MS = 30000,
    LAG_LIMIT_MIN_MS = 30000,
    LAG_LIMIT_INTERVALS = 4,
};

/* ---- exchanging ---- */

/* Returns true if the report may allow a decision. */
static bool store(struct restore *r, uint32_t node_id, const struct slice *packed)
{
    node_report *report = flotilla__restore__report__unpack(NULL, packed->size, packed->data);
    node_report *old = id_map_find(&r->reports, node_id);
    if (report == NULL)
        return false;
    bool is_news = old == NULL || old->job_id != report->job_id || old->step != report->step ||
                   old->sealed_version != report->sealed_version ||
                   old->has_caught_up != report->has_caught_up;
    if (old != NULL)
        id_map_remove(&r->reports, node_id);
    flotilla__restore__report__free_unpacked(old, NULL);
    id_map_add(&r->reports, node_id, report);
    return is_news;
}

static void on_report(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    struct restore *r = data;
    uint32_t sender = rpc_call_sender(call);
    if (request->payload.size <= REPORT_MAX_BYTES && cluster_has_peer(r->options.cluster, sender) &&
        store(r, sender, &request->payload))
        restore_wake(r);
    rpc_respond(call, 0, NULL);
}

static void on_sent(struct rpc_request *req, int status, const struct rpc_received *response)
{
    (void)status;
    (void)response;
    free(req);
}

static void send_report(struct restore *r, const node_report *report)
{
    struct cluster *cluster = r->options.cluster;
    struct slice packed = archive_pack(&report->base);
    uint64_t now_ms = env_now_ms(r->options.env);
    bool is_same = packed.size == r->sent.size && memcmp(packed.data, r->sent.data, packed.size) == 0;
    slice_unref(&r->sent);
    r->sent = packed;
    if (is_same && now_ms - r->sent_ms < REPEAT_MS)
        return;
    r->sent_ms = now_ms;
    if (store(r, cluster_self(cluster), &packed))
        restore_wake(r);
    for (unsigned i = 0; i < cluster_peer_count(cluster); i++) {
        uint32_t node_id = cluster_peer_at(cluster, i).id;
        if (node_id == cluster_self(cluster))
            continue;
        struct rpc_request *req = memory_zalloc(sizeof *req);
        struct slice payload = slice_ref(packed);
        if (rpc_request_send(r->options.rpc, req, node_id, RPC_REQUEST_RESTORE,
                             &(struct rpc_body){.payload = &payload, .payload_count = 1}, REPORT_TIMEOUT_MS,
                             on_sent) != 0)
            free(req);
    }
}

void reports_publish(struct restore *r, const node_report *report)
{
    struct restore_status status;
    if (report->job_id != 0)
        send_report(r, report);
    restore_status(r, &status);
    if (status.obstacle[0] == '\0')
        r->obstacle_ms = 0;
    else if (r->obstacle_ms == 0)
        r->obstacle_ms = env_now_ms(r->options.env);
}

static const node_report *report_of(const struct restore *r, const cluster_job *job, uint32_t node_id)
{
    const node_report *report = id_map_find(&r->reports, node_id);
    return report != NULL && report->job_id == job->id ? report : NULL;
}

const node_report *reports_current(const struct restore *r, const cluster_job *job, uint32_t node_id)
{
    const node_report *report = report_of(r, job, node_id);
    return report != NULL && report->step == job->step ? report : NULL;
}

struct tally {
    const struct restore *restore;
    const cluster_job *job;
    uint64_t version;
    size_t complete;
};

static void count_complete(void *data, const Flotilla__NodeRecord *node)
{
    struct tally *c = data;
    const node_report *report = reports_current(c->restore, c->job, node->id);
    c->complete += report != NULL && cluster_node_alive(c->restore->options.cluster, node->id) &&
                   (c->version != 0 ? report->sealed_version == c->version : report->has_caught_up);
}

bool reports_are_complete(const struct restore *r, const cluster_job *job, uint64_t version)
{
    struct tally tally = {r, job, version, 0};
    metadata_each_node(restore_metadata(r), count_complete, &tally);
    return tally.complete == metadata_node_count(restore_metadata(r));
}

bool reports_have_damage(const struct restore *r, const cluster_job *job)
{
    for (unsigned i = 0; i < cluster_peer_count(r->options.cluster); i++) {
        const node_report *report = reports_current(r, job, cluster_peer_at(r->options.cluster, i).id);
        if (report != NULL && report->n_damaged_groups > 0)
            return true;
    }
    return false;
}

/* ---- the status ---- */

struct summary {
    const struct restore *restore;
    const cluster_job *job;
    struct restore_status *status;
    int64_t restore_point_ms, current_ms; /* The lowest of all nodes. */
    bool is_final;
};

/* The first obstacle stays. */
__attribute__((format(printf, 2, 3))) static void note_obstacle(struct restore_status *s, const char *format,
                                                                ...)
{
    va_list arguments;
    if (s->obstacle[0] != '\0')
        return;
    va_start(arguments, format);
    vsnprintf(s->obstacle, sizeof s->obstacle, format, arguments);
    va_end(arguments);
}

static void note_if_down(void *data, const Flotilla__NodeRecord *node)
{
    struct summary *sum = data;
    if (!cluster_node_alive(sum->restore->options.cluster, node->id))
        note_obstacle(sum->status,
                      "node %" PRIu32 " is down: start it or, if it is lost for good, run `flotilla cluster "
                      "remove %" PRIu32 " --dead`",
                      host_of_node(node->id), host_of_node(node->id));
}

static void add_node(void *data, const Flotilla__NodeRecord *node)
{
    static const node_report none = FLOTILLA__RESTORE__REPORT__INIT;
    struct summary *sum = data;
    struct restore_status *s = sum->status;
    const node_report *report = report_of(sum->restore, sum->job, node->id);
    report = report != NULL ? report : &none;
    s->done_bytes += report->done_bytes;
    s->total_bytes += report->total_bytes;
    sum->restore_point_ms = min_i64(report->restore_point_ms, sum->restore_point_ms);
    sum->current_ms = min_i64(report->current_ms, sum->current_ms);
    sum->is_final &= report->is_final;
    s->is_contested |= report->is_contested;
    if (s->phase != RESTORE_SWITCHING && report->failure[0] != '\0' && report->step == sum->job->step)
        note_obstacle(s, "node %" PRIu32 ": %s", host_of_node(node->id), report->failure);
}

static void summarize(const struct restore *r, const cluster_job *job, struct restore_status *s)
{
    struct summary sum = {r, job, s, INT64_MAX, INT64_MAX, true};
    int64_t now_ms = cluster_time_ms(r->options.cluster);
    uint64_t limit_ms = max_u64(LAG_LIMIT_INTERVALS * r->options.config->interval_ms, LAG_LIMIT_MIN_MS);
    uint32_t level = follower_seen_level(r->follower, job);
    struct error error;
    /* A node that is too old or down comes first, because the others may only be waiting for it. */
    if (!restore_supports_level(r, level, &error))
        note_obstacle(s, "%s", error.message);
    if (s->phase != RESTORE_SWITCHING)
        metadata_each_node(restore_metadata(r), note_if_down, &sum);
    metadata_each_node(restore_metadata(r), add_node, &sum);
    if (s->phase == RESTORE_FOLLOWING || s->phase == RESTORE_CLAIMING) {
        s->restore_point_ms = sum.restore_point_ms;
        s->is_final = sum.is_final && !s->is_contested;
        s->raises_level = level != 0 && level < metadata_feature_level(restore_metadata(r));
        s->stale = follower_staleness(r->follower);
        s->timeline = follower_timeline(r->follower);
        s->stale_groups = s->stale != NULL ? s->stale->count : 0;
        s->lag_ms = sum.current_ms <= 0 ? -1 : max_i64(now_ms - sum.current_ms, 0);
    }
    if (s->lag_ms > (int64_t)limit_ms)
        note_obstacle(s, "the standby does not keep up, or the primary's backup takes no restore points");
    s->is_stuck = s->phase == RESTORE_FAILED || (s->obstacle[0] != '\0' && r->obstacle_ms != 0 &&
                                                 env_now_ms(r->options.env) - r->obstacle_ms >= STUCK_MS);
}

void restore_status(struct restore *r, struct restore_status *s)
{
    const struct archive_meta *meta = metadata_archive(restore_metadata(r));
    const cluster_job *job = restore_job(r)->cluster;
    *s = (struct restore_status){
        .role = cluster_role(r->options.cluster), .is_paused = meta->is_paused, .lag_ms = -1};
    (void)backup_explain_role(r->options.backup, s->obstacle, sizeof s->obstacle);
    enrollment_describe(r->enrollment, s);
    if (meta->role == ROLE_DEMOTED) {
        /* The status may still be that of an earlier demotion. */
        const Flotilla__Archive__Status *backup = backup_status(r->options.backup);
        s->is_final = backup->is_final && backup->confirmed_ms >= restore_job(r)->demoted_ms;
        s->restore_point_ms = timeline_timestamp(backup->timeline, backup->restore_point_ms);
    }
    if (meta->role == ROLE_DEMOTED || meta->role == ROLE_RESUMING) {
        if (!s->is_final)
            note_obstacle(s, "%s", backup_status(r->options.backup)->failure);
        return;
    }
    if (job == NULL)
        return;
    s->phase = job_phase(job);
    s->is_standby = job->is_standby;
    snprintf(s->url, sizeof s->url, "%s", job->url);
    s->restore_point_ms = timeline_timestamp(job->timeline, job->restore_point_ms);
    s->is_final = job->is_final;
    s->stale_groups = job->stale_groups;
    s->stale = job->stale;
    s->timeline = job->timeline;
    s->stale_ms = timeline_timestamp(job->timeline, job->stale_ms);
    s->whole_ms = timeline_timestamp(job->timeline, job->whole_ms);
    s->left_out_count = job->n_left_out;
    s->left_out_names = job->left_out_names;
    s->left_out_name_count = job->n_left_out_names;
    snprintf(s->phase == RESTORE_FAILED ? s->obstacle : s->promotion_failure, RESTORE_TEXT_SIZE, "%s",
             job->failure);
    if (s->phase != RESTORE_DONE)
        summarize(r, job, s);
}

/* ---- metrics ---- */

static struct restore_status status_of(void *restore)
{
    struct restore_status status;
    restore_status(restore, &status);
    return status;
}

static double read_lag(void *data)
{
    int64_t lag_ms = status_of(data).lag_ms;
    return lag_ms >= 0 ? (double)lag_ms / 1000 : (double)NAN;
}

static double read_done(void *data)
{
    return (double)status_of(data).done_bytes;
}

static double read_total(void *data)
{
    return (double)status_of(data).total_bytes;
}

static double read_stuck(void *data)
{
    return status_of(data).is_stuck;
}

void reports_start(struct restore *r)
{
    struct metrics *m = r->options.metrics;
    metrics_add_gauge(m, &r->metrics[0], "flotilla_standby_lag_seconds",
                      "Time since all nodes of the standby were up to date with the archive.", "", read_lag,
                      r);
    metrics_add_gauge(m, &r->metrics[1], "flotilla_restore_done_bytes",
                      "What the nodes of a restore or a standby have downloaded, together.", "", read_done,
                      r);
    metrics_add_gauge(m, &r->metrics[2], "flotilla_restore_size_bytes",
                      "What the nodes of a restore or a standby need, together.", "", read_total, r);
    metrics_add_gauge(m, &r->metrics[3], "flotilla_restore_stuck",
                      "1 if a restore or a standby needs an operator.", "", read_stuck, r);
    rpc_set_request_handler(r->options.rpc, RPC_REQUEST_RESTORE, on_report, r);
}

void reports_stop(struct restore *r)
{
    rpc_set_request_handler(r->options.rpc, RPC_REQUEST_RESTORE, NULL, NULL);
    for (size_t i = 0; i < sizeof r->metrics / sizeof r->metrics[0]; i++)
        metrics_remove(&r->metrics[i]);
    for (size_t i = 0; i < r->reports.capacity; i++)
        flotilla__restore__report__free_unpacked(r->reports.slots[i].value, NULL);
    id_map_close(&r->reports);
    slice_unref(&r->sent);
}
