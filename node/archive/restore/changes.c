/* Changes the job. A change is planned on this node's metadata, and takes effect only if that is still
 * current. A request whose change meets a conflict is planned again. */
#include "node/archive/backup/backup.h"
#include "node/archive/catalog/timeline.h"
#include "node/archive/restore/internal.h"
#include "node/base/assert.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/recovery/loss_event.h"
#include "node/cluster/role/role.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum {
    RETRY_MS = 100,
    ATTEMPTS_MAX = 50,
    BAD_CUTS_MAX = 8, /* The search for a readable restore point passes this many unreadable cuts. */
    TIME_SIZE = 40,
};

struct restore_change {
    struct list node;
    struct restore *restore;  /* NULL after changes_close. */
    struct restore_req *req;  /* NULL for a change of the controller's own. */
    struct restore_req asked; /* A copy, whose URL is `url`. */
    char url[RESTORE_URL_SIZE];
    unsigned attempts;
    struct env_timer timer;
    struct cluster_op op;
    bool is_submitted; /* `op` is pending, and cannot be canceled. */

    struct bucket *bucket;
    struct history_req history;
    bool has_searched;
    uint64_t failed_id, failed_step; /* For changes_fail. */
    unsigned bad_cuts;
    struct error damage; /* Describes the first object that could not be read. */
};

static void plan(struct env_timer *timer);

static const struct archive_meta *current_meta(const struct restore_change *c)
{
    return metadata_archive(restore_metadata(c->restore));
}

static const char *format_time(char out[TIME_SIZE], const Flotilla__Archive__Timeline *timeline,
                               int64_t time_ms)
{
    time_ms = timeline_timestamp(timeline, time_ms);
    time_t seconds = (time_t)(time_ms / 1000);
    struct tm parts = {0};
    (void)gmtime_r(&seconds, &parts);
    size_t size = strftime(out, TIME_SIZE, "%Y-%m-%dT%H:%M:%S", &parts);
    snprintf(out + size, TIME_SIZE - size, ".%03dZ", (int)(time_ms % 1000));
    return out;
}

/* ---- life cycle ---- */

static struct restore_change *create(struct restore *r)
{
    struct restore_change *c = memory_zalloc(sizeof *c);
    c->restore = r;
    c->history.data = c;
    list_push(&r->changes, &c->node);
    return c;
}

/* A submitted change is freed by its callback. */
static void destroy(struct restore_change *c)
{
    list_remove(&c->node);
    env_timer_stop(c->restore->options.env, &c->timer);
    history_close(&c->history);
    bucket_close(c->bucket);
    restore_wake(c->restore);
    c->restore = NULL;
    if (!c->is_submitted)
        free(c);
}

/* `error` is NULL after a success. */
static void end_change(struct restore_change *c, const struct error *error)
{
    struct restore_req *req = c->req;
    int status = error != NULL ? error->code : 0;
    if (req != NULL && error != NULL)
        async_explain_with(&req->async, error);
    if (req == NULL && c->asked.action == STANDBY_START) {
        error_clear(&c->restore->start_failure);
        if (error != NULL)
            error_copy(&c->restore->start_failure, error);
    }

    if (req != NULL)
        req->change = NULL;
    else if (status != 0)
        c->restore->next_change_ms = env_now_ms(c->restore->options.env) + RETRY_MS;

    destroy(c);
    if (req != NULL)
        async_complete_soon(&req->async, status);
}

ERROR_FORMAT(3) static void fail(struct restore_change *c, int status, const char *format, ...)
{
    struct error error;
    va_list arguments;
    va_start(arguments, format);
    error_vset(&error, status, format, arguments);
    va_end(arguments);
    end_change(c, &error);
}

static void succeed(struct restore_change *c)
{
    end_change(c, NULL);
}

static void plan_again(struct restore_change *c, int status, const char *message)
{
    if (c->req == NULL || ++c->attempts == ATTEMPTS_MAX)
        fail(c, status, "%s", message);
    else
        env_timer_start(c->restore->options.env, &c->timer, RETRY_MS * NS_PER_MS, plan);
}

static void on_stored(struct cluster_op *op)
{
    struct restore_change *c = container_of(op, struct restore_change, op);
    c->is_submitted = false;
    if (c->restore == NULL)
        free(c);
    else if (op->status == ERR_CONFLICT)
        plan_again(c, op->status, "the cluster's metadata keeps changing; try again");
    else if (op->status == 0 && c->asked.action == ACCEPT_WRITES)
        plan(&c->timer);
    else if (op->status == 0)
        succeed(c);
    else
        fail(c, op->status, "%s", error_describe(op->error));
}

#define TO(phase) SM_BIT(RESTORE_##phase)

/* The phases that a change may store after each phase. A phase repeats if only the job's options, its branch
 * or its left-out partitions change. Only the switch itself leads to RESTORE_DONE. */
static const uint32_t next_phases[] = {
    [RESTORE_NONE] = TO(FOLLOWING) | TO(FILLING) | TO(NONE),
    [RESTORE_FOLLOWING] = TO(FOLLOWING) | TO(CLAIMING) | TO(FILLING) | TO(NONE),
    [RESTORE_CLAIMING] = TO(CLAIMING) | TO(FOLLOWING) | TO(FILLING) | TO(NONE),
    [RESTORE_FILLING] = TO(FILLING) | TO(SWITCHING) | TO(FAILED) | TO(NONE),
    [RESTORE_SWITCHING] = 0,
    [RESTORE_DONE] = TO(FOLLOWING) | TO(FILLING) | TO(NONE),
    [RESTORE_FAILED] = TO(FOLLOWING) | TO(FILLING) | TO(NONE),
};

/* Checks a step where it is planned, and not where it is applied, so that a fault stops only one node.
 * `next` is NULL if the job ends. */
static void check_step(struct restore *r, const cluster_job *next)
{
    const cluster_job *job = restore_job(r)->cluster;
    enum restore_phase from = job_phase(job), to = job_phase(next);
    if (from > RESTORE_FAILED)
        return; /* Another version has stored the phase. */

    ASSERT((next_phases[from] & SM_BIT(to)) != 0);
    if (to == RESTORE_FOLLOWING || to == RESTORE_CLAIMING)
        ASSERT(next->is_standby);
    /* The nodes switch only to the cut that they have sealed. */
    if (to == RESTORE_SWITCHING)
        ASSERT(next->id == job->id && next->cut_id == job->cut_id && next->sealed_version != 0);
}

/* `version` is that of cluster_set_archive_at. */
static void store(struct restore_change *c, struct archive_meta wanted, const Flotilla__Restore__Job *job,
                  uint64_t version)
{
    struct slice packed = archive_pack(&job->base);
    wanted.job = (ProtobufCBinaryData){packed.size, (uint8_t *)(uintptr_t)packed.data};
    c->is_submitted = true;
    cluster_set_archive_at(c->restore->options.cluster, &c->op, &wanted, version, on_stored);
    slice_unref(&packed);
}

static void store_step(struct restore_change *c, cluster_job next, uint64_t version)
{
    check_step(c->restore, &next);

    Flotilla__Restore__Job job = FLOTILLA__RESTORE__JOB__INIT;
    struct archive_meta wanted = *current_meta(c);
    wanted.role = next.is_standby ? ROLE_STANDBY : ROLE_RESTORING;
    wanted.is_frozen = job_phase(&next) == RESTORE_SWITCHING;
    next.step++;
    job.cluster = &next;
    store(c, wanted, &job, version);
}

static void store_role(struct restore_change *c, enum cluster_role role)
{
    check_step(c->restore, NULL);

    Flotilla__Restore__Job job = FLOTILLA__RESTORE__JOB__INIT;
    struct archive_meta wanted = *current_meta(c);
    wanted.role = role;
    job.demoted_ms = role == ROLE_DEMOTED ? cluster_time_ms(c->restore->options.cluster) : 0;
    store(c, wanted, &job, 0);
}

/* ---- searching the archive ---- */

static void search(struct restore_change *c, uint64_t below_cut,
                   void (*cb)(struct history_req *req, int status))
{
    struct history_query query = {.target = c->asked.action == STANDBY_START ? HISTORY_NEWEST_CUT
                                                                             : HISTORY_RESTORE_POINT,
                                  .number = below_cut,
                                  .at_ms = c->asked.at_ms,
                                  .is_timestamp = true,
                                  .allows_stale = !c->asked.discards_later || c->asked.preview != NULL};
    history_load(&c->history, c->bucket, query, NULL, cb);
}

/* Returns true if it continues the search before a cut that cannot be read. */
static bool skip_bad_cut(struct restore_change *c, int status,
                         void (*cb)(struct history_req *req, int status))
{
    if (status != ERR_CORRUPT && status != ERR_WRONG_KEY)
        return false;
    if (c->damage.code == 0)
        error_copy(&c->damage, &c->history.error);
    if (c->history.bad_cut <= 1 || ++c->bad_cuts > BAD_CUTS_MAX)
        return false;
    search(c, c->history.bad_cut, cb);
    return true;
}

/* Adds the way out to `damage`. `status` is that of the search before the bad object. Whether that restore
 * point's objects are intact is unknown. */
static void advise_on_damage(struct restore_change *c, int status)
{
    char time[TIME_SIZE];
    if (status == 0)
        error_append(&c->damage,
                     ". The newest earlier restore point, which does not need this object, is %s: restore it "
                     "with --at",
                     format_time(time, c->history.found->timeline, c->history.found->time_ms));
    else if (status == ERR_NOT_FOUND)
        error_append(&c->damage, ". The archive has no restore point from before this object");
    else
        error_append(&c->damage, ". No readable restore point was found before this object");
}

/* Returns false after failing the request. */
static bool check_level(struct restore_change *c, uint32_t archive_level)
{
    struct error error;
    if (restore_supports_level(c->restore, archive_level, &error))
        return true;
    end_change(c, &error);
    return false;
}

static int64_t asked_time_ms(const struct restore_change *c)
{
    return timeline_time(c->history.newest->timeline, c->asked.at_ms);
}

static void on_searched(struct history_req *req, int status)
{
    struct restore_change *c = req->data;
    if (!check_level(c, restore_archive_level(req)) || skip_bad_cut(c, status, on_searched))
        return;
    /* A cut after the requested time does not matter. A standby waits for damaged cuts to be replaced. */
    bool is_usable = status == 0 && (c->damage.code == 0 || req->newest->time_ms >= asked_time_ms(c) ||
                                     c->asked.action == STANDBY_START);
    if (is_usable) {
        c->has_searched = true;
        plan(&c->timer);
    } else if (c->damage.code != 0) {
        advise_on_damage(c, status);
        end_change(c, &c->damage);
    } else {
        /* A client would take the bucket's errors for those of its own connection or rights. */
        fail(c, status == ERR_UNREACHABLE || status == ERR_PERMISSION ? ERR_IO : status, "%s",
             req->error.message);
    }
}

static void begin_search(struct restore_change *c, uint64_t below_cut,
                         void (*cb)(struct history_req *req, int status))
{
    struct error error;
    if (restore_open_bucket(c->restore, c->url, &c->bucket, &error) != 0)
        end_change(c, &error);
    else
        search(c, below_cut, cb);
}

/* ---- choosing between a restore point and a later, stale cut ---- */

static const char *describe_restore_point(const Flotilla__Archive__Header *h)
{
    if (h->restore_point == 0)
        return "no restore point, but only";
    if (h->stale->doubts_restore_point)
        return "a restore point that may be damaged, and after it";
    return "a restore point, and after it";
}

int changes_explain_choice(const Flotilla__Archive__Header *h, struct error *error)
{
    const Flotilla__Archive__Staleness *later = h->stale;
    char time[TIME_SIZE];
    return error_set(error, ERR_CONFLICT,
                     "the archive has %s a state of %s, in which %" PRIu32
                     " partition(s), such as %.100s, are older than the rest%s; take it with --allow-stale%s",
                     describe_restore_point(h), format_time(time, h->timeline, later->time_ms), later->count,
                     later->n_partitions > 0 ? later->partitions[0]->name : "?",
                     h->n_regressed_group_ids > 0 ? ", or empty" : "",
                     h->restore_point != 0 ? ", or give it up with --discard-later" : "");
}

/* Returns true if the change may use the cut that it has found. Otherwise it ends the request. */
static bool check_choice(struct restore_change *c)
{
    const Flotilla__Archive__Header *h = c->history.found;
    struct restore_preview *preview = c->asked.preview;
    struct error error;
    if (preview != NULL) {
        preview->is_known = true;
        preview->restore_point_ms = h->restore_point >= c->history.oldest_cut ? h->restore_point_ms : 0;
        preview->restore_point_ms = timeline_timestamp(h->timeline, preview->restore_point_ms);
        preview->is_contested = history_is_contested(&c->history);
        preview->is_final = h->is_final && !preview->is_contested && h->number == c->history.newest->number;
        staleness_show(&preview->later, h->stale, h->timeline);
        succeed(c);
    } else if (h->stale != NULL && !c->asked.allows_stale) {
        changes_explain_choice(h, &error);
        end_change(c, &error);
    } else {
        return true;
    }
    return false;
}

/* ---- starting a restore or a standby ---- */

/* Returns true if all nodes are up. Otherwise the request waits, and then fails. */
static bool check_nodes(struct restore_change *c)
{
    const struct metadata *m = restore_metadata(c->restore);
    struct cluster *cluster = c->restore->options.cluster;
    for (unsigned i = 0; i < cluster_peer_count(cluster); i++) {
        uint32_t id = cluster_peer_at(cluster, i).id;
        struct error error;
        if (metadata_node(m, id) == NULL || !cluster_node_alive(cluster, id)) {
            error_set(&error, ERR_CONFLICT, "node %" PRIu32 " is down: start all nodes first",
                      host_of_node(id));
            plan_again(c, error.code, error.message);
            return false;
        }
    }
    return true;
}

/* Returns false after failing the request. */
static bool check_host(struct restore_change *c)
{
    const struct metadata *m = restore_metadata(c->restore);
    if (metadata_has_contents(m)) {
        struct cluster_contents contents = metadata_contents(m);
        fail(c, ERR_IN_USE,
             "this cluster is not empty: it has %zu topic(s), %zu queue(s), and %zu exchange(s), binding(s), "
             "schema(s) or group(s). Start a new cluster%s",
             contents.topics, contents.queues, contents.others,
             c->asked.action == RESTORE_START ? ", or restore one topic or queue with --topic or --queue"
                                              : "");
        return false;
    }
    return check_nodes(c);
}

/* A host whose setting names another archive has claimed that one already. The resulting cluster keeps it,
 * and uploads everything. A promotion otherwise continues the archive that it has followed. */
static void choose_owner(const struct restore_change *c, cluster_job *job)
{
    const struct restore_options *o = &c->restore->options;
    const struct archive_meta *host = current_meta(c);

    bool continues = job->is_standby && (o->config->url[0] == '\0' || strcmp(o->config->url, job->url) == 0);
    job->owner = continues ? 0 : host->owner;
    job->restarted_ms = continues ? 0 : max_i64(cluster_time_ms(o->cluster), host->restarted_ms + 1);
    while (job->owner == 0)
        env_random_bytes(o->env, &job->owner, sizeof job->owner);
}

static void store_start(struct restore_change *c, const cluster_job *active)
{
    const Flotilla__Archive__Header *h = c->history.found;
    cluster_job next = FLOTILLA__RESTORE__CLUSTER_JOB__INIT;
    next.url = c->url;
    next.kept_user = c->asked.kept_user;
    next.is_standby = c->asked.action == STANDBY_START;
    next.step = active != NULL ? active->step : 0;
    next.former_owner = c->history.newest->owner;
    next.branch = h->branch;
    if (active != NULL && strcmp(active->url, c->url) == 0 && active->branch == next.branch &&
        job_has_archive(active, c->history.newest))
        next.id = active->id; /* The nodes keep their downloads. */
    while (next.id == 0)
        env_random_bytes(c->restore->options.env, &next.id, sizeof next.id);
    if (next.is_standby) {
        next.phase = FLOTILLA__RESTORE__PHASE__FOLLOWING;
    } else {
        next.phase = FLOTILLA__RESTORE__PHASE__FILLING;
        next.at_ms = c->asked.at_ms;
        next.allows_stale = c->asked.allows_stale;
        next.skips_damaged = c->asked.skips_damaged;
        /* Only a former standby can have records that the archive has lost. */
        next.accepts_loss =
            c->asked.accepts_loss || active == NULL || (!active->is_standby && active->accepts_loss);
        next.cut = h->number;
        next.chosen_ms = max_i64(cluster_time_ms(c->restore->options.cluster), c->history.newest->time_ms);
        next.offset_jump = loss_offset_jump(c->restore->options.cluster);
        next.cut_id = h->id;
        next.restore_point_ms = archive_state_time_ms(h);
        next.stale = h->stale;
        next.timeline = c->history.newest->timeline;
        next.is_final = h->is_final;
        next.stale_groups = h->stale_groups;
        if (!next.allows_stale && c->history.newest->time_ms <= asked_time_ms(c))
            next.stale_ms = archive_stale_time_ms(c->history.newest);
        choose_owner(c, &next);
    }
    /* The version proves that the cluster is still empty. */
    store_step(c, next, metadata_version(restore_metadata(c->restore)));
}

/* Returns true if the request allows a running job to leave out more partitions than before. */
static bool adds_skipping(const struct restore_change *c, const cluster_job *job)
{
    return c->asked.skips_damaged && (!job->skips_damaged || (c->asked.accepts_loss && !job->accepts_loss)) &&
           (job_phase(job) == RESTORE_CLAIMING || job_phase(job) == RESTORE_FILLING);
}

static bool repeats(const struct restore_change *c, const cluster_job *job)
{
    if (job == NULL || job_phase(job) == RESTORE_FAILED || strcmp(job->url, c->url) != 0 ||
        adds_skipping(c, job) || strcmp(job->kept_user, c->asked.kept_user) != 0)
        return false;
    if (c->asked.action == STANDBY_START)
        return job->is_standby && job_phase(job) != RESTORE_DONE;
    if (job->is_standby || (job_phase(job) == RESTORE_DONE && !current_meta(c)->is_paused))
        return false;
    return (job->at_ms == c->asked.at_ms && job->allows_stale == c->asked.allows_stale) ||
           (c->has_searched && c->history.found->id == job->cut_id);
}

/* A standby may turn into the restore of a given time, which is its way out if an object never arrives. */
static bool may_replace(const struct restore_change *c, const cluster_job *job)
{
    if (job_phase(job) == RESTORE_FAILED || (!job->is_standby && c->asked.action == RESTORE_START &&
                                             adds_skipping(c, job) && strcmp(job->url, c->url) == 0))
        return true;
    return job->is_standby && c->asked.action == RESTORE_START && c->asked.at_ms != INT64_MAX &&
           strcmp(job->url, c->url) == 0 && job_phase(job) != RESTORE_SWITCHING;
}

static void reject_for_job(struct restore_change *c, const cluster_job *job)
{
    char time[TIME_SIZE];
    if (job->is_standby)
        fail(c, ERR_CONFLICT,
             "this cluster is a standby of %.300s: run `flotilla standby promote`, or end it with `flotilla "
             "restore cancel`",
             job->url);
    else
        fail(c, ERR_CONFLICT,
             "this cluster is restoring the point %s of %.300s: follow it with `flotilla restore status "
             "--wait`, or end it with `flotilla restore cancel`",
             format_time(time, job->timeline, job->restore_point_ms), job->url);
}

static void plan_start(struct restore_change *c)
{
    const cluster_job *active = restore_active_job(c->restore);
    bool is_standby = c->asked.action == STANDBY_START;
    if (c->url[0] == '\0') {
        fail(c, ERR_INVALID_ARGUMENT, "give the archive's URL, because this node has no setting `archive`");
    } else if (repeats(c, restore_job(c->restore)->cluster)) {
        succeed(c);
    } else if (active != NULL && !may_replace(c, active) &&
               (c->has_searched || is_standby || active->is_standby)) {
        reject_for_job(c, active);
    } else if (!check_host(c)) {
        return;
    } else if (!c->has_searched) {
        begin_search(c, 0, on_searched);
    } else if (is_standby && c->history.found->owner == current_meta(c)->owner) {
        fail(c, ERR_CONFLICT,
             "%.300s holds this cluster's own backup: check the URL, and that the primary's backup had begun "
             "before this cluster started",
             c->url);
    } else if (is_standby || check_choice(c)) {
        store_start(c, active);
    }
}

/* ---- the other requests ---- */

static void plan_cancel(struct restore_change *c)
{
    const cluster_job *job = restore_job(c->restore)->cluster;
    if (job_phase(job) == RESTORE_SWITCHING || (job_phase(job) == RESTORE_DONE && current_meta(c)->is_paused))
        fail(c, ERR_CONFLICT, "the restored data has replaced this cluster's, which cannot be undone");
    else if (restore_active_job(c->restore) == NULL)
        succeed(c);
    else if (job->is_standby && job_phase(job) == RESTORE_FILLING)
        fail(c, ERR_CONFLICT,
             "the promotion has already superseded the old primary, so canceling it would leave no primary; "
             "follow it with `flotilla standby status`");
    else
        store_role(c, ROLE_PRIMARY);
}

static void plan_finish(struct restore_change *c)
{
    const cluster_job *active = restore_active_job(c->restore);
    struct archive_meta wanted = *current_meta(c);
    wanted.is_paused = false;
    wanted.paused_ms = 0;
    if (active != NULL)
        reject_for_job(c, active);
    else if (!current_meta(c)->is_paused)
        succeed(c);
    else
        store(c, wanted, restore_job(c->restore), 0);
}

/* Returns true if the promotion may be stored. The claim enforces the choice, because the archive can change
 * until then. This only rejects early what is known to fail, so other promotions need no bucket yet. */
static bool check_promotion(struct restore_change *c, const cluster_job *job)
{
    if (c->has_searched)
        return check_choice(c);
    if (!check_level(c, follower_seen_level(c->restore->follower, job)))
        return false;
    if (c->asked.preview == NULL &&
        (c->asked.allows_stale || c->asked.is_planned || follower_staleness(c->restore->follower) == NULL))
        return true;
    snprintf(c->url, sizeof c->url, "%s", job->url);
    c->asked.at_ms = INT64_MAX;
    begin_search(c, 0, on_searched);
    return false;
}

static void plan_promotion(struct restore_change *c)
{
    const cluster_job *job = restore_job(c->restore)->cluster;
    if (job == NULL || !job->is_standby || current_meta(c)->role == ROLE_SUPERSEDED) {
        fail(c, ERR_CONFLICT,
             "this cluster is not a standby; `flotilla standby start` turns an empty cluster into one");
        return;
    }
    /* A repeated request keeps the choice of the running promotion, unless it makes another. */
    if (job_phase(job) != RESTORE_FOLLOWING && !c->asked.allows_stale && !c->asked.discards_later) {
        c->asked.allows_stale = job->allows_stale;
        c->asked.discards_later = job->discards_later;
    }
    if (job_phase(job) <= RESTORE_CLAIMING && !check_promotion(c, job))
        return;
    if (c->asked.preview != NULL) {
        succeed(c);
        return;
    }
    cluster_job next = *job;
    next.is_planned = c->asked.is_planned;
    next.skips_damaged = c->asked.skips_damaged;
    next.allows_stale = c->asked.allows_stale;
    next.discards_later = c->asked.discards_later;
    next.accepts_loss = c->asked.accepts_loss;
    next.ignores_claim =
        c->asked.ignores_claim || (job_phase(job) != RESTORE_FOLLOWING && job->ignores_claim);
    if (job_phase(job) == RESTORE_CLAIMING)
        next.n_left_out = 0; /* Another state may have other damage. */
    if (job_phase(job) == RESTORE_FOLLOWING) {
        uint64_t seen_owner = follower_seen_owner(c->restore->follower);
        next.phase = FLOTILLA__RESTORE__PHASE__CLAIMING;
        next.former_owner = seen_owner != 0 ? seen_owner : job->former_owner;
        next.failure = (char *)(uintptr_t) "";
        choose_owner(c, &next);
    } else if (!adds_skipping(c, job) &&
               (job_phase(job) != RESTORE_CLAIMING ||
                (job->is_planned == next.is_planned && job->allows_stale == next.allows_stale &&
                 job->discards_later == next.discards_later && job->ignores_claim == next.ignores_claim))) {
        succeed(c);
        return;
    }
    store_step(c, next, 0);
}

static void plan_demotion(struct restore_change *c)
{
    enum cluster_role role = current_meta(c)->role;
    bool has_archive = c->restore->options.config->url[0] != '\0';
    bool demotes = c->asked.action == STANDBY_DEMOTE;
    enum cluster_role resumed = has_archive ? ROLE_RESUMING : ROLE_PRIMARY;
    enum cluster_role wanted = demotes ? ROLE_DEMOTED : resumed;

    if (role == wanted || (!demotes && role == ROLE_PRIMARY))
        succeed(c);
    else if (role == ROLE_SUPERSEDED)
        fail(c, ERR_CONFLICT,
             "a standby has taken this cluster's place; see docs/how-to/standby.md for how to fail back");
    else if (role == ROLE_STANDBY || role == ROLE_RESTORING)
        fail(c, ERR_CONFLICT, "this cluster is not the primary; run the command on the primary");
    else if (demotes && !has_archive)
        fail(c, ERR_INVALID_CONFIG,
             "no standby can follow this cluster, because it has no setting `archive`");
    else if (demotes && backup_is_behind(c->restore->options.backup))
        plan_again(c, ERR_CONFLICT,
                   "the backup is behind, so a switchover could not complete; see `flotilla backup status`");
    else if (!demotes || check_nodes(c))
        store_role(c, wanted);
}

static void plan_acceptance(struct restore_change *c)
{
    const struct restore_options *o = &c->restore->options;
    enum cluster_role role = cluster_role(o->cluster);
    struct archive_meta wanted = *current_meta(c);
    if (role != ROLE_PRIMARY && role != ROLE_WAITING && role != ROLE_UNASSIGNED) {
        fail(c, ERR_CONFLICT, "%s", role_rejection(role));
    } else if (cluster_is_checking_role(o->cluster)) {
        plan_again(c, ERR_LEADER_NOT_AVAILABLE, "this node is still reading its archive; try again");
    } else if (role == ROLE_UNASSIGNED && !wanted.is_assigned) {
        wanted.is_assigned = true;
        store(c, wanted, restore_job(c->restore), 0);
    } else {
        backup_accept_writes(o->backup);
        succeed(c);
    }
}

static void plan(struct env_timer *timer)
{
    static void (*const planners[])(struct restore_change * c) = {
        [RESTORE_START] = plan_start,       [RESTORE_CANCEL] = plan_cancel,
        [RESTORE_FINISH] = plan_finish,     [STANDBY_START] = plan_start,
        [STANDBY_PROMOTE] = plan_promotion, [STANDBY_DEMOTE] = plan_demotion,
        [STANDBY_RESUME] = plan_demotion,   [ACCEPT_WRITES] = plan_acceptance,
    };
    struct restore_change *c = container_of(timer, struct restore_change, timer);
    struct cluster *cluster = c->restore->options.cluster;
    if (c->asked.allows_stale && c->asked.discards_later)
        fail(c, ERR_INVALID_ARGUMENT, "--allow-stale and --discard-later exclude each other; choose one");
    else if (c->asked.accepts_loss && !c->asked.skips_damaged)
        fail(c, ERR_INVALID_ARGUMENT, "--accept-data-loss needs --skip-damaged");
    else if (!cluster_metadata_loaded(cluster) || !cluster_metadata_current(cluster))
        plan_again(c, ERR_LEADER_NOT_AVAILABLE, "this node is not in contact with a controller");
    else
        planners[c->asked.action](c);
}

static void reject_url(struct env_timer *timer)
{
    fail(container_of(timer, struct restore_change, timer), ERR_INVALID_ARGUMENT, "the URL is too long");
}

ASYNC_DEFINE_DELIVER(deliver, struct restore_req)

static void cancel(struct async *a)
{
    struct restore_req *req = container_of(a, struct restore_req, async);
    fail(req->change, ERR_CANCELED, "%s", "");
}

static const struct async_type restore_type = {.deliver = deliver, .cancel = cancel};

void restore_submit(struct restore *r, struct restore_req *req, restore_cb cb)
{
    struct restore_change *c = req->change = create(r);
    const char *url = req->url != NULL && req->url[0] != '\0' ? req->url : r->options.config->url;
    bool fits =
        (size_t)snprintf(c->url, sizeof c->url, "%s%s", url[0] == '/' ? "file://" : "", url) < sizeof c->url;
    c->req = req;
    req->cb = cb;
    c->asked = *req;
    c->asked.url = c->url;
    async_begin(&req->async, &restore_type, r->options.env);
    env_timer_start(r->options.env, &c->timer, 0, fits ? plan : reject_url);
    async_submitted(&req->async);
}

void changes_start_standby(struct restore *r)
{
    struct restore_change *c = create(r);
    c->asked = (struct restore_req){.action = STANDBY_START, .url = c->url};
    snprintf(c->url, sizeof c->url, "%.*s", RESTORE_URL_SIZE - 1, r->options.config->url);
    env_timer_start(r->options.env, &c->timer, 0, plan);
}

/* ---- the controller's changes ---- */

bool changes_may_advance(const struct restore *r)
{
    LIST_FOR_EACH (node, &r->changes)
        if (LIST_ITEM(node, struct restore_change, node)->req == NULL)
            return false;
    return cluster_controller(r->options.cluster) == cluster_self(r->options.cluster) &&
           env_now_ms(r->options.env) >= r->next_change_ms;
}

void changes_advance(struct restore *r, const cluster_job *next)
{
    const cluster_job *job = restore_active_job(r);
    if (job != NULL && job->id == next->id && job->step == next->step)
        store_step(create(r), *next, next->sealed_version);
}

static char *limit_text(char out[RESTORE_TEXT_SIZE], const char *text)
{
    snprintf(out, RESTORE_TEXT_SIZE, "%.*s", RESTORE_TEXT_SIZE - 1, text);
    return out;
}

void changes_give_up(struct restore *r, cluster_job job, const char *reason)
{
    char failure[RESTORE_TEXT_SIZE];
    job.phase = FLOTILLA__RESTORE__PHASE__FOLLOWING;
    job.failure = limit_text(failure, reason);
    job.n_left_out = 0;
    job.allows_stale = job.ignores_claim = job.skips_damaged = job.accepts_loss = false;
    changes_advance(r, &job);
}

void changes_follow_branch(struct restore *r, uint64_t branch)
{
    const cluster_job *job = restore_active_job(r);
    if (!changes_may_advance(r) ||
        (job_phase(job) != RESTORE_FOLLOWING && job_phase(job) != RESTORE_CLAIMING) || job->branch == branch)
        return;
    cluster_job next = *job;
    next.branch = branch;
    next.n_left_out = 0;
    next.id = env_random(r->options.env) | 1;
    store_step(create(r), next, 0);
}

static void store_failure(struct restore_change *c, int64_t whole_ms)
{
    const cluster_job *job = restore_active_job(c->restore);
    char quoted[ERROR_MESSAGE_SIZE];
    if (job == NULL || job->id != c->failed_id || job->step != c->failed_step) {
        succeed(c);
        return;
    }

    char failure[RESTORE_TEXT_SIZE];
    cluster_job next = *job;
    next.phase = FLOTILLA__RESTORE__PHASE__FAILED;
    next.failure = limit_text(failure, c->damage.message);
    next.whole_ms = whole_ms;
    LOG(c->restore->options.logger, LOG_ERROR, "the restore has stopped", "reason=%s",
        logger_quote(quoted, sizeof quoted, failure));
    store_step(c, next, 0);
}

static void on_earlier_restore_point(struct history_req *req, int status)
{
    struct restore_change *c = req->data;
    if (status == ERR_UNREACHABLE) {
        end_change(c, &req->error);
    } else if (!skip_bad_cut(c, status, on_earlier_restore_point)) {
        advise_on_damage(c, status);
        store_failure(c, status == 0 ? req->found->time_ms : 0);
    }
}

void changes_fail(struct restore *r, const node_report *report)
{
    const cluster_job *job = restore_active_job(r);
    struct restore_change *c = create(r);
    c->failed_id = job->id;
    c->failed_step = job->step;
    c->asked = (struct restore_req){
        .action = RESTORE_START, .at_ms = INT64_MAX, .discards_later = !job->allows_stale};

    snprintf(c->url, sizeof c->url, "%s", job->url);
    error_set(&c->damage, ERR_CORRUPT, "%s", report->failure);
    if (report->bad_cut != 0)
        begin_search(c, report->bad_cut, on_earlier_restore_point);
    else
        store_failure(c, 0);
}

void changes_close(struct restore *r)
{
    while (!list_empty(&r->changes))
        fail(LIST_ITEM(list_first(&r->changes), struct restore_change, node), ERR_SHUTTING_DOWN, "%s",
             error_text(ERR_SHUTTING_DOWN));
}
