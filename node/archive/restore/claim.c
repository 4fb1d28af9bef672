/* Takes over an archive by writing its next cut. Only the newest cut tells whether that has succeeded, so a
 * new controller reaches the same conclusion as the one that wrote it. */
#include "node/archive/restore/internal.h"
#include "node/cluster/cluster.h"
#include <inttypes.h>

static void give_up(struct claim *c, const char *reason)
{
    cluster_job next = *c->job;
    next.phase = FLOTILLA__RESTORE__PHASE__FOLLOWING;
    next.former_owner = c->newest->owner;
    next.failure = (char *)(uintptr_t)reason;
    changes_advance(c->restore, &next);
    c->cb(c, 0, "");
}

/* An unreadable cut only means that the promotion cannot be reported as free of loss. */
static void on_previous_cut(struct history_req *req, int status)
{
    struct claim *c = req->data;
    if (status != 0 && status != ERR_CORRUPT && status != ERR_WRONG_KEY) {
        c->cb(c, status, req->message);
        return;
    }
    cluster_job next = *c->job;
    next.phase = FLOTILLA__RESTORE__PHASE__FILLING;
    next.cut = c->newest->number;
    next.chosen_ms = cluster_time_ms(c->restore->options.cluster);
    next.cut_id = c->newest->id;
    next.restore_point_ms = archive_state_time_ms(c->newest);
    next.stale_groups = c->newest->stale_groups;
    next.stale = c->newest->stale;
    next.is_final = status == 0 && req->found->is_final;
    next.stale_ms = status == 0 && next.stale == NULL ? archive_stale_time_ms(req->found) : 0;
    LOG(c->restore->options.logger, LOG_INFO, "this standby has taken over the archive",
        "cut=%" PRIu64 " is_final=%d", next.cut, next.is_final);
    changes_advance(c->restore, &next);
    c->cb(c, 0, "");
}

/* After ERR_EXISTS, the next attempt sees whether the primary, another standby or an earlier attempt has won.
 */
static void on_created(struct bucket_req *req, int status)
{
    struct claim *c = req->data;
    c->cb(c, status == ERR_EXISTS ? 0 : status, req->message);
}

static void on_probed(struct bucket_req *req, int status)
{
    struct claim *c = req->data;
    const struct cluster *cluster = c->restore->options.cluster;
    char name[BUCKET_NAME_SIZE];
    uint64_t id;
    if (status != 0) {
        c->cb(c, status, req->message);
        return;
    }
    env_random_bytes(c->restore->options.env, &id, sizeof id);
    bucket_create(c->bucket, req, archive_cut_name(c->newest->number + 1, name),
                  catalog_pack_promotion(c->catalog, c->newest, c->job->owner, id, cluster_time_ms(cluster)),
                  on_created);
}

void claim_start(struct claim *c)
{
    char message[RESTORE_MESSAGE_SIZE];
    c->request.data = c->history.data = c;
    /* A later cut with this job's owner comes from a copy of this standby that has completed the promotion.
     */
    if (c->newest->owner == c->job->owner && c->newest->is_promotion)
        history_load(&c->history, c->bucket,
                     (struct history_query){.target = HISTORY_CUT, .number = c->newest->number - 1}, NULL,
                     on_previous_cut);
    else if (c->newest->owner != c->job->former_owner)
        give_up(c, "another standby has been promoted, and this one now follows it");
    else if (c->job->is_planned && !c->newest->is_final)
        give_up(c, "the primary is not demoted, so a promotion could lose messages; run `flotilla standby "
                   "demote` on the primary");
    else if (c->newest->stale != NULL && !c->job->allows_stale && !c->job->discards_later)
        give_up(c, changes_explain_choice(c->newest->stale, message));
    else
        bucket_probe(c->bucket, &c->request, on_probed);
}

void claim_stop(struct claim *c)
{
    bucket_req_stop(&c->request);
    history_close(&c->history);
}
