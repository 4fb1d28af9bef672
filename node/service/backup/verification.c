/* Runs this node's verification of an archive, and keeps the result of the latest one. */
#include "node/archive/backup/damage.h"
#include "node/archive/verify.h"
#include "node/cluster/cluster.h"
#include "node/service/backup/internal.h"
#include "node/session/access.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

_Static_assert((int)VERIFY_DAMAGE_MAX == (int)DAMAGED_OBJECTS_MAX, "a view holds the damage of a report");

enum { CONFIRMATION_MS = 5000 };

struct verification {
    struct service *service;
    char *url;
    int64_t started_ms;
    uint64_t ended_ms; /* An env_now_ms. */
    struct bucket *bucket;
    struct archive_verify *check; /* NULL after the end. `report` then has the result. */
    struct verify_report report;
};

static void on_suspected(void *data, const archive_damage *damage)
{
    const struct verification *v = data;
    if (inspector_is_own_archive(v->service, v->url))
        damage_suspect(v->service->backup, damage);
}

static void end_check(void *data)
{
    struct verification *v = data;
    if (v->check == NULL)
        return;
    v->report = *archive_verify_report(v->check);
    archive_verify_destroy(v->check);
    v->check = NULL;
    v->ended_ms = env_now_ms(v->service->env);
    inspector_close_bucket(v->service, v->bucket);
}

void verification_destroy(struct verification *v)
{
    if (v == NULL)
        return;
    end_check(v);
    free(v->url);
    free(v);
}

/* The status of the backup should have the damage by the time that the client has the result. */
static bool awaits_confirmation(const struct verification *v)
{
    const struct service *s = v->service;
    return s->backup != NULL && env_now_ms(s->env) - v->ended_ms < CONFIRMATION_MS &&
           damage_summarize(s->backup).has_suspects;
}

static enum verification_state state_of(const struct verification *v)
{
    if (v->check != NULL)
        return VERIFICATION_RUNNING;
    if (!v->report.is_done)
        return VERIFICATION_CANCELED;
    if (v->report.damage_count > 0)
        return awaits_confirmation(v) ? VERIFICATION_RUNNING : VERIFICATION_DAMAGED;
    return v->report.error.code != 0 || v->report.whole_restore_points == 0 ? VERIFICATION_FAILED
                                                                            : VERIFICATION_PASSED;
}

static int describe(const struct verification *v, struct verification_view *view, struct error *error)
{
    if (v == NULL)
        return error_set(error, ERR_NOT_FOUND, "the node has run no verification since its start");
    const struct verify_report *r = v->check != NULL ? archive_verify_report(v->check) : &v->report;
    *view = (struct verification_view){.state = state_of(v),
                                       .url = v->url,
                                       .started_ms = v->started_ms,
                                       .cuts = r->cuts,
                                       .total_cuts = r->total_cuts,
                                       .objects = r->objects,
                                       .bytes = r->bytes,
                                       .restore_points = r->restore_points,
                                       .intact_restore_points = r->whole_restore_points,
                                       .newest_intact_ms = r->newest_whole_restore_point_ms,
                                       .damage_count = r->damage_count};
    if (r->error.code != 0)
        view->failure = error_describe(&r->error);
    else if (view->state == VERIFICATION_FAILED)
        view->failure = "the archive has no restore point yet";
    for (size_t i = 0; i < r->damage_count && i < DAMAGED_OBJECTS_MAX; i++)
        view->damage[i] = (struct damaged_object){r->damage[i].name, r->damage[i].error.message};
    return 0;
}

static int start(struct service *s, const char *url, struct error *error)
{
    struct verification *v = s->inspector->verification;
    const char *effective = url != NULL ? url : s->config->archive.url;
    struct bucket *bucket;
    if (v != NULL && v->check != NULL) {
        if (strcmp(v->url, effective) == 0)
            return 0;
        return error_set(error, ERR_IN_USE, "the node is verifying %.300s; wait, or cancel that", v->url);
    }
    int status = inspector_open_bucket(s, url, &bucket, error);
    if (status != 0)
        return status;
    verification_destroy(v);
    v = s->inspector->verification = memory_alloc(sizeof *v);
    *v = (struct verification){s, memory_strdup(effective), cluster_time_ms(s->cluster), .bucket = bucket};
    v->check = archive_verify_start(s->env, bucket, end_check, v);
    archive_verify_watch(v->check, on_suspected);
    archive_verify_expect_window(v->check, v->started_ms);
    archive_verify_follow_inheritance(
        v->check, &(struct bucket_options){
                      .env = s->env, .logger = s->logger, .url = v->url, .config = &s->config->archive});
    return 0;
}

int verification_start(const struct session *session, const char *url, struct verification_view *view,
                       struct error *error)
{
    int status = inspector_authorize(session, url != NULL ? ACL_ALTER : ACL_OPERATE, error);
    if (status != 0)
        return status;
    status = start(session->service, url, error);
    /* An invalid URL could contain a secret. */
    const char *detail = status == 0 && url != NULL ? url : "";
    access_change_end(access_change_begin(session, "verify-backup", "cluster", "", detail), status);
    return status != 0 ? status : describe(session->service->inspector->verification, view, error);
}

int verification_describe(const struct session *session, struct verification_view *view, struct error *error)
{
    int status = inspector_authorize(session, ACL_MONITOR, error);
    return status != 0 ? status : describe(session->service->inspector->verification, view, error);
}

int verification_abort(const struct session *session, struct error *error)
{
    int status = inspector_authorize(session, ACL_OPERATE, error);
    if (status == 0 && session->service->inspector->verification != NULL)
        end_check(session->service->inspector->verification);
    return status;
}

uint32_t verification_default_node(const struct service *s)
{
    uint32_t lowest = s->config->node_id;
    for (unsigned i = 0; !s->is_stopped && i < cluster_peer_count(s->cluster); i++) {
        uint32_t id = cluster_peer_at(s->cluster, i).id;
        if (id < lowest && cluster_node_alive(s->cluster, id))
            lowest = id;
    }
    return lowest;
}
