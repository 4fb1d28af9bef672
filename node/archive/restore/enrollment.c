/* Starts a standby for the setting start-as, and makes a standby known to its primary. Each node follows the
 * registration by itself, so that any node has the status. A standby that may only read still works. */
#include "node/archive/catalog/registration.h"
#include "node/archive/restore/internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/role/role.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdio.h>
#include <stdlib.h>

enum { PENDING_POLL_MS = 250, START_RETRY_MS = 1000, CONFIRMATION_MS = 3000 };

struct enrollment {
    struct restore *restore;
    uint64_t job_id;  /* That of the standby that is being registered, or 0. */
    bool has_had_job; /* The setting must not undo `restore cancel`. */
    struct bucket *bucket;
    struct bucket_req request;
    uint64_t next_ms, overdue_ms; /* Both are values of env_now_ms. */
    bool is_confirmed;
};

static uint64_t now_ms(const struct enrollment *e)
{
    return env_now_ms(e->restore->options.env);
}

static uint64_t primary_poll_ms(const struct enrollment *e)
{
    return min_u64(e->restore->options.config->interval_ms, REGISTRATION_POLL_MAX_MS);
}

static void poll_later(struct bucket_req *req, int status)
{
    struct enrollment *e = req->data;
    bool is_pending = status == 0 && now_ms(e) < e->overdue_ms;
    e->next_ms = now_ms(e) + (is_pending ? PENDING_POLL_MS : primary_poll_ms(e));
}

static void on_listed(struct bucket_req *req, int status)
{
    struct enrollment *e = req->data;
    if (status == 0 && !registration_is_listed(req, REGISTRATION_REQUEST))
        registration_put(e->bucket, req, REGISTRATION_REQUEST, poll_later);
    else if (status == 0 && registration_is_listed(req, REGISTRATION_RECEIPT))
        e->is_confirmed = true;
    else
        poll_later(req, status);
}

static void reset(struct enrollment *e, uint64_t job_id)
{
    bucket_req_stop(&e->request);
    bucket_close(e->bucket);
    e->bucket = NULL;
    e->job_id = job_id;
    e->is_confirmed = false;
    e->next_ms = 0;
    e->overdue_ms = now_ms(e) + primary_poll_ms(e) + CONFIRMATION_MS;
}

static void poll_bucket(struct enrollment *e, const char *url)
{
    /* The follower reports the same failure. */
    int status = e->bucket != NULL ? 0 : restore_open_bucket(e->restore, url, &e->bucket, NULL);
    e->next_ms = UINT64_MAX;
    if (status != 0)
        poll_later(&e->request, status);
    else
        bucket_list(e->bucket, &e->request, REGISTRATION_FOLDER, "", on_listed);
}

static bool should_start(const struct enrollment *e)
{
    const struct restore_options *o = &e->restore->options;
    return o->config->start_as == START_AS_STANDBY && !e->has_had_job &&
           cluster_role(o->cluster) == ROLE_UNASSIGNED;
}

void enrollment_review(struct enrollment *e)
{
    if (!cluster_metadata_loaded(e->restore->options.cluster))
        return;
    const cluster_job *job = restore_active_job(e->restore);
    uint64_t job_id = job != NULL && job->is_standby ? job->id : 0;
    e->has_had_job |= job != NULL;
    if (job_id != e->job_id)
        reset(e, job_id);
    if (now_ms(e) < e->next_ms)
        return;
    if (job_id != 0) {
        poll_bucket(e, job->url);
    } else if (should_start(e) && list_empty(&e->restore->changes)) {
        e->next_ms = now_ms(e) + START_RETRY_MS;
        changes_start_standby(e->restore);
    }
}

void enrollment_describe(const struct enrollment *e, struct restore_status *s)
{
    if (e->is_confirmed)
        s->registration = REGISTRATION_CONFIRMED;
    else if (e->job_id != 0 && now_ms(e) >= e->overdue_ms)
        s->registration = REGISTRATION_UNCONFIRMED;
    else
        s->registration = REGISTRATION_PENDING;

    if (should_start(e) && e->restore->start_failure.code != 0)
        snprintf(s->obstacle, sizeof s->obstacle, "the standby cannot start yet: %.700s",
                 e->restore->start_failure.message);
}

struct enrollment *enrollment_create(struct restore *r)
{
    struct enrollment *e = memory_zalloc(sizeof *e);
    e->restore = r;
    e->request.data = e;
    return e;
}

void enrollment_destroy(struct enrollment *e)
{
    reset(e, 0);
    free(e);
}
