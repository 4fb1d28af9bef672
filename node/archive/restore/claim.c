/* Takes over an archive by writing its next cut. Only the newest cut shows whether that has succeeded, so a
 * new controller reaches the same conclusion as the one that wrote it. */
#include "node/archive/catalog/timeline.h"
#include "node/archive/restore/internal.h"
#include "node/base/assert.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/loss_event.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

/* A later cut with this job's owner comes from a copy of this standby that has completed the promotion. */
bool claim_has_succeeded(const cluster_job *job, const Flotilla__Archive__Header *newest)
{
    return newest->owner == job->owner && newest->is_promotion;
}

int claim_check(const cluster_job *job, const struct history_req *history, struct error *error)
{
    const Flotilla__Archive__Header *newest = history->newest;
    if (claim_has_succeeded(job, newest))
        return 0;
    if (newest->owner != job->former_owner)
        return error_set(error, ERR_CONFLICT,
                         "another standby has been promoted, and this one now follows it");
    if (history_is_contested(history) && !job->ignores_claim)
        return error_set(
            error, ERR_CONFLICT,
            "two clusters claim the archive, so this state may be that of a copy, and lack all that "
            "production has acknowledged since. End the conflict with `flotilla backup take-over` and "
            "`flotilla backup release` on production, or promote with --ignore-claim");
    if (job->is_planned && !newest->is_final)
        return error_set(
            error, ERR_CONFLICT,
            "the primary is not demoted, so a promotion could lose messages; run `flotilla standby "
            "demote` on the primary");
    if (newest->stale != NULL && !job->allows_stale && !job->discards_later)
        return changes_explain_choice(newest, error);
    return 0;
}

/* An unreadable cut only means that the promotion cannot be reported as free of loss. */
static void on_previous_cut(struct history_req *req, int status)
{
    struct claim *c = req->data;
    if (status != 0 && status != ERR_CORRUPT && status != ERR_WRONG_KEY) {
        c->cb(c, &req->error);
        return;
    }
    cluster_job next = *c->job;
    next.phase = FLOTILLA__RESTORE__PHASE__FILLING;
    next.cut = c->newest->number;
    next.chosen_ms = max_i64(cluster_time_ms(c->restore->options.cluster), c->newest->time_ms);
    next.offset_jump = loss_offset_jump(c->restore->options.cluster);
    next.cut_id = c->newest->id;
    next.restore_point_ms = archive_state_time_ms(c->newest);
    next.stale_groups = c->newest->stale_groups;
    next.stale = c->newest->stale;
    next.timeline = c->newest->timeline;
    next.is_final = status == 0 && req->found->is_final && !c->is_contested && next.n_left_out == 0;
    next.stale_ms = status == 0 && next.stale == NULL ? archive_stale_time_ms(req->found) : 0;
    LOG(c->restore->options.logger, LOG_INFO, "this standby has taken over the archive",
        "cut=%" PRIu64 " is_final=%d", next.cut, next.is_final);
    changes_advance(c->restore, &next);
    c->cb(c, NULL);
}

/* After ERR_EXISTS, the next attempt sees whether the primary, another standby or an earlier attempt has won.
 */
static void on_created(struct bucket_req *req, int status)
{
    struct claim *c = req->data;
    c->cb(c, status == 0 || status == ERR_EXISTS ? NULL : &req->error);
}

static void on_sections_written(struct section_writer *w, int status, struct slice content)
{
    struct claim *c = container_of(w, struct claim, writer);
    char name[BUCKET_NAME_SIZE];
    if (status != 0)
        c->cb(c, &w->request.error);
    else
        bucket_create(c->bucket, &c->request, archive_cut_name(w->header->number, name), content, on_created);
}

/* The caller frees the result. It keeps the steps of the primary, and continues its timeline. */
static Flotilla__Archive__Header *promotion_header(const struct claim *c, uint64_t id)
{
    const struct cluster *cluster = c->restore->options.cluster;
    /* A promotion supersedes only the primary that the standby has followed. */
    ASSERT(c->newest->owner == c->job->former_owner);

    Flotilla__Archive__Header *plain =
        catalog_promotion(c->catalog, c->newest, c->job->owner, id, cluster_time_ms(cluster));

    Flotilla__Archive__Header h = *plain;
    struct clock_record clock;
    struct timeline timeline;
    cluster_record_clock(cluster, &clock);
    h.timeline = c->newest->timeline;
    timeline_extend(&timeline, &h, c->newest->time_ms, clock.lead_ms);

    Flotilla__Archive__Header *result = archive_header_copy(&h);
    archive_header_free(plain);
    return result;
}

static void on_probed(struct bucket_req *req, int status)
{
    struct claim *c = req->data;
    uint64_t id;
    if (status != 0) {
        c->cb(c, &req->error);
        return;
    }
    env_random_bytes(c->restore->options.env, &id, sizeof id);
    c->writer = (struct section_writer){c->restore->options.env, c->bucket, c->catalog,
                                        promotion_header(c, id), .cb = on_sections_written};
    section_writer_start(&c->writer);
}

void claim_start(struct claim *c)
{
    c->request.data = c->history.data = c;
    if (claim_has_succeeded(c->job, c->newest))
        history_load(&c->history, c->bucket,
                     (struct history_query){.target = HISTORY_CUT, .number = c->newest->number - 1}, NULL,
                     on_previous_cut);
    else
        bucket_probe(c->bucket, &c->request, on_probed);
}

void claim_stop(struct claim *c)
{
    bucket_req_stop(&c->request);
    bucket_req_stop(&c->writer.request);
    archive_header_free(c->writer.header);
    c->writer.header = NULL;
    history_close(&c->history);
}
