/* Checks the job periodically. It drives the follower, takes the controller's decisions, and orders the
 * switch. */
#include "node/archive/restore/internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/access/metadata_access.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { ACTIVE_CHECK_MS = 100, IDLE_CHECK_MS = 1000, SWITCH_NOTICE_MS = 300 };

/* A node passes through these states in order. restore_close leads from any of them to CLOSING. */
enum {
    WATCHING, /* The timer checks the job. */
    ORDERED,  /* The node knows from the job or from a peer that it must switch, and waits for `switch_ms`. */
    SWITCHING, /* `switch_now` has been called, and the node is stopping. */
    CLOSING,   /* The follower is being closed. */
};

static const struct sm_state states[] = {
    [WATCHING] = {"watching", SM_BIT(ORDERED) | SM_BIT(CLOSING)},
    [ORDERED] = {"ordered", SM_BIT(SWITCHING) | SM_BIT(CLOSING)},
    [SWITCHING] = {"switching", SM_BIT(CLOSING)},
    [CLOSING] = {"closing", 0},
};

static void check_restore(const struct state_machine *m)
{
    const struct restore *r = container_of(m, struct restore, machine);

    ASSERT(!sm_is_any(m, SM_BIT(ORDERED) | SM_BIT(SWITCHING)) || r->order.id != 0);
    ASSERT(!sm_is_any(m, SM_BIT(SWITCHING) | SM_BIT(CLOSING)) || !env_timer_running(&r->timer));
}

static const struct sm_type restore_type = SM_TYPE("restore", states, check_restore);

const struct metadata *restore_metadata(const struct restore *r)
{
    return cluster_metadata(r->options.cluster);
}

const Flotilla__Restore__Job *restore_job(struct restore *r)
{
    const struct archive_meta *meta = metadata_archive(restore_metadata(r));
    if (r->job == NULL || r->revision != meta->revision) {
        flotilla__restore__job__free_unpacked(r->job, NULL);
        r->job = flotilla__restore__job__unpack(NULL, meta->job.len, meta->job.data);
        if (r->job == NULL)
            r->job = memory_checked(flotilla__restore__job__unpack(NULL, 0, NULL));
        r->revision = meta->revision;
    }
    return r->job;
}

enum restore_phase job_phase(const cluster_job *job)
{
    return job != NULL ? (enum restore_phase)job->phase : RESTORE_NONE;
}

bool job_has_archive(const cluster_job *job, const Flotilla__Archive__Header *h)
{
    return h->owner == job->former_owner || archive_has_superseded(h, job->former_owner);
}

bool job_leaves_out(const cluster_job *job, uint64_t raft_group_id)
{
    for (size_t i = 0; i < job->n_left_out; i++)
        if (job->left_out[i] == raft_group_id)
            return true;
    return false;
}

const cluster_job *restore_active_job(struct restore *r)
{
    const cluster_job *job = restore_job(r)->cluster;
    return job_phase(job) != RESTORE_NONE && job_phase(job) != RESTORE_DONE ? job : NULL;
}

int restore_open_bucket(const struct restore *r, const char *url, struct bucket **bucket, struct error *error)
{
    const struct bucket_options options = {
        .env = r->options.env, .logger = r->options.logger, .url = url, .config = r->options.config};
    return bucket_open(&options, bucket, error);
}

/* ---- feature levels ---- */

/* The newest cut decides for the whole archive (decision 65). */
uint32_t restore_archive_level(const struct history_req *history)
{
    if (history->unsupported != NULL)
        return history->unsupported->feature_level;
    if (history->newest != NULL)
        return history->newest->feature_level;
    return history->found != NULL ? history->found->feature_level : 0;
}

bool restore_supports_level(const struct restore *r, uint32_t level, struct error *error)
{
    static const char if_lost[] = ". If that node is lost for good, run `flotilla cluster remove ID --dead`";
    const struct cluster *cluster = r->options.cluster;
    if (level <= metadata_feature_level(restore_metadata(r)))
        return true;
    for (unsigned i = 0; i < cluster_peer_count(cluster); i++) {
        uint32_t id = cluster_peer_at(cluster, i).id;
        const Flotilla__NodeRecord *node = metadata_node(restore_metadata(r), host_of_node(id));
        uint32_t max_level = cluster_node_max_feature_level(cluster, id);
        if (max_level == 0 && node != NULL)
            max_level = node->max_feature_level;
        if (max_level == 0 || max_level >= level)
            continue;
        error_set(error, ERR_UNSUPPORTED_VERSION,
                  "the archive has feature level %" PRIu32 ", but node %" PRIu32
                  " supports only up to %" PRIu32
                  "; start all nodes of this cluster with the version that wrote the archive%s",
                  level, host_of_node(id), max_level, cluster_node_alive(cluster, id) ? "" : if_lost);
        return false;
    }
    return true;
}

/* ---- the periodic check ---- */

static void on_peer_switched(void *data, struct rpc_restore completed)
{
    struct restore *r = data;
    r->order = completed;
    restore_wake(r);
}

/* After a restart, the metadata may be older than the files. */
static void await_switch(struct restore *r, const cluster_job *job)
{
    struct staging_state staged = follower_staging(r->follower);
    bool is_behind = metadata_version(restore_metadata(r)) < staged.job.version;
    rpc_await_restore(r->options.rpc, job == NULL || is_behind ? staged.job.id : job->id, on_peer_switched,
                      r);
}

/* All replicas of a partition must be equal, so the job decides for every node. */
static void leave_out(struct restore *r, const cluster_job *job)
{
    cluster_job next = *job;
    next.left_out =
        job->n_left_out > 0 ? memory_dup(job->left_out, job->n_left_out * sizeof *job->left_out) : NULL;
    for (unsigned i = 0; i < cluster_peer_count(r->options.cluster); i++) {
        const node_report *report = reports_current(r, job, cluster_peer_at(r->options.cluster, i).id);
        for (size_t k = 0; report != NULL && k < report->n_damaged_groups; k++) {
            if (job_leaves_out(&next, report->damaged_groups[k]))
                continue;
            next.left_out = memory_realloc(next.left_out, (next.n_left_out + 1) * sizeof *next.left_out);
            next.left_out[next.n_left_out++] = report->damaged_groups[k];
        }
    }
    next.is_final = false;
    changes_advance(r, &next);
    free(next.left_out);
}

static void decide(struct restore *r, const cluster_job *job)
{
    uint64_t version = metadata_version(restore_metadata(r));
    struct error error;
    bool is_claiming = job_phase(job) == RESTORE_CLAIMING;
    if ((!is_claiming && job_phase(job) != RESTORE_FILLING) || !changes_may_advance(r))
        return;
    /* A promotion that waited for a new version would fence the primary whenever someone installs that. */
    if (is_claiming && !restore_supports_level(r, follower_seen_level(r->follower, job), &error)) {
        changes_give_up(r, *job, error.message);
        return;
    }
    /* A promotion waits for all nodes, so that a refusal names the damage of all. */
    if (reports_have_damage(r, job) && (!is_claiming || reports_are_complete(r, job, 0))) {
        leave_out(r, job);
        return;
    }
    for (unsigned i = 0; i < cluster_peer_count(r->options.cluster); i++) {
        const node_report *report = reports_current(r, job, cluster_peer_at(r->options.cluster, i).id);
        if (report == NULL || !report->is_stopped)
            continue;
        if (is_claiming)
            changes_give_up(r, *job, report->failure);
        else
            changes_fail(r, report);
        return;
    }
    if (!is_claiming && reports_are_complete(r, job, version)) {
        cluster_job next = *job;
        next.phase = FLOTILLA__RESTORE__PHASE__SWITCHING;
        next.sealed_version = version;
        changes_advance(r, &next);
    }
}

static void take_order(struct restore *r, const cluster_job *job)
{
    if (job_phase(job) == RESTORE_SWITCHING && r->order.id == 0) {
        r->order = (struct rpc_restore){job->id, job->sealed_version};
        /* The switch may end the login of the command that polls for it, so that gets time to see the order.
         */
        if (metadata_user_count(restore_metadata(r)) > 0)
            r->switch_ms = env_now_ms(r->options.env) + SWITCH_NOTICE_MS;
    }

    if (r->order.id != 0)
        sm_move(&r->machine, ORDERED);
}

static void switch_when_due(struct env_timer *timer)
{
    struct restore *r = container_of(timer, struct restore, timer);
    if (env_now_ms(r->options.env) < r->switch_ms) {
        env_timer_start(r->options.env, timer, ACTIVE_CHECK_MS * NS_PER_MS, switch_when_due);
        return;
    }

    sm_move(&r->machine, SWITCHING);
    rpc_await_restore(r->options.rpc, r->order.id, NULL, NULL);
    r->options.switch_now(r->options.data, r->order); /* This may free `r`. */
}

static void on_check(struct env_timer *timer)
{
    struct restore *r = container_of(timer, struct restore, timer);
    const cluster_job *job = restore_active_job(r);
    if (sm_is(&r->machine, WATCHING))
        take_order(r, job);
    if (sm_is(&r->machine, ORDERED)) {
        switch_when_due(timer);
        return;
    }

    bool is_active = job != NULL || follower_staging(r->follower).step != STAGING_ABSENT;
    env_timer_start(r->options.env, timer, (is_active ? ACTIVE_CHECK_MS : IDLE_CHECK_MS) * NS_PER_MS,
                    on_check);
    await_switch(r, job);
    enrollment_review(r->enrollment);
    follower_review(r->follower);
    node_report report = follower_report(r->follower);
    reports_publish(r, &report);
    decide(r, job);
}

void restore_wake(struct restore *r)
{
    if (sm_is_any(&r->machine, SM_BIT(WATCHING) | SM_BIT(ORDERED)))
        env_timer_start(r->options.env, &r->timer, 0, on_check);
}

/* ---- life cycle ---- */

struct restore *restore_create(const struct restore_options *options)
{
    struct restore *r = memory_zalloc(sizeof *r);
    r->options = *options;
    sm_init(&r->machine, &restore_type);
    list_init(&r->changes);
    r->follower = follower_create(r);
    r->enrollment = enrollment_create(r);
    reports_start(r);
    rpc_set_restore(options->rpc, options->staging.completed);
    await_switch(r, NULL);
    restore_wake(r);
    return r;
}

static void on_follower_closed(void *data)
{
    struct restore *r = data;
    void (*closed)(void *data) = r->closed;
    void *closed_data = r->closed_data;
    enrollment_destroy(r->enrollment);
    flotilla__restore__job__free_unpacked(r->job, NULL);
    free(r);
    closed(closed_data);
}

/* Returns the id of the job whose switch would separate this node from its peers, or 0. */
static uint64_t awaited_job_id(struct restore *r)
{
    if (r->order.id != 0)
        return r->order.id;

    const cluster_job *job = restore_active_job(r);
    uint64_t staged_id = follower_staging(r->follower).job.id;
    return staged_id == 0 && job != NULL ? job->id : staged_id;
}

void restore_close(struct restore *r, void (*closed)(void *data), void *data)
{
    r->closed = closed;
    r->closed_data = data;
    /* The peer port stays open for a while. */
    rpc_await_restore(r->options.rpc, awaited_job_id(r), NULL, NULL);
    env_timer_stop(r->options.env, &r->timer);
    sm_move(&r->machine, CLOSING);

    changes_close(r);
    reports_stop(r);
    follower_close(r->follower, on_follower_closed, r);
}
