/* Brings <data>/restore to the state that the job asks for. Each *pass* takes one of these paths, and a
 * failed one returns to IDLE and is repeated from the start:
 *
 *   restore     IDLE -> LOADING_CATALOG -> [LOADING_METADATA] -> FILLING -> SEALING -> RECORDING_SEAL -> IDLE
 *   standby     IDLE -> LOADING_CATALOG -> [LOADING_METADATA] -> FILLING -> IDLE
 *   promotion   IDLE -> LOADING_CATALOG -> CLAIMING -> IDLE, on the controller; then the path of a restore
 *
 * Before a pass touches any log, IDLE -> PREPARING -> IDLE records that the directory is not sealed. When the
 * job is replaced or the node stops, RELEASING interrupts the pass and leads to IDLE. It waits for the worker
 * of PREPARING or RECORDING_SEAL. A pass that finds nothing to do returns to IDLE early.
 *
 * A seal holds for one version of the metadata of this cluster, the *host*. The switch is conditional on that
 * version, so a node that sees a later one knows that it may unseal. */
#include "node/archive/catalog/fetch.h"
#include "node/archive/catalog/reader.h"
#include "node/archive/catalog/timeline.h"
#include "node/archive/restore/internal.h"
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/cluster/clock/timestamps.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/upgrade/automatic.h"
#include "node/storage/directory/data_dir.h"
#include "node/storage/format.h"
#include "node/storage/journal/journal.h"
#include "proto/node_id.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { STEPS_SAVE_POLL_MS = 50 };

enum { RETRY_MIN_MS = 250, RETRY_MAX_MS = 5000, POLLS_PER_INTERVAL = 4, POLL_MAX_MS = 5000 };

enum { REPORTED_GROUPS_MAX = 256, NAMES_SIZE = 320 }; /* They must fit a report. */

enum {
    IDLE,             /* follower_review begins the next pass when it is due. */
    PREPARING,        /* A worker creates, unseals or deletes the directory. */
    LOADING_CATALOG,  /* The cut that the job needs is being read. */
    LOADING_METADATA, /* The archived metadata of that cut is being replayed. */
    FILLING,          /* The logs are being downloaded. */
    SEALING,          /* The logs, and then the metadata, are being turned into replicas. */
    RECORDING_SEAL,   /* A worker records that the directory is sealed. */
    CLAIMING,         /* The controller writes the cut that takes over the archive. */
    RELEASING,        /* The logs and the journal are being closed. */
};

#define IN_PASS                                                                                              \
    (SM_BIT(LOADING_CATALOG) | SM_BIT(LOADING_METADATA) | SM_BIT(FILLING) | SM_BIT(SEALING) |                \
     SM_BIT(RECORDING_SEAL) | SM_BIT(CLAIMING))
#define UNINTERRUPTIBLE (SM_BIT(PREPARING) | SM_BIT(RECORDING_SEAL) | SM_BIT(RELEASING))
#define ANY_END         (SM_BIT(IDLE) | SM_BIT(RELEASING))

static const struct sm_state states[] = {
    [IDLE] = {"idle", SM_BIT(PREPARING) | SM_BIT(LOADING_CATALOG) | SM_BIT(RELEASING)},
    [PREPARING] = {"preparing", ANY_END},
    [LOADING_CATALOG] = {"loading catalog",
                         SM_BIT(LOADING_METADATA) | SM_BIT(FILLING) | SM_BIT(CLAIMING) | ANY_END},
    [LOADING_METADATA] = {"loading metadata", SM_BIT(FILLING) | ANY_END},
    [FILLING] = {"filling", SM_BIT(SEALING) | ANY_END},
    [SEALING] = {"sealing", SM_BIT(RECORDING_SEAL) | ANY_END},
    [RECORDING_SEAL] = {"recording seal", ANY_END},
    [CLAIMING] = {"claiming", ANY_END},
    [RELEASING] = {"releasing", SM_BIT(IDLE)},
};

struct archive_follower {
    struct restore *restore;
    struct env *env;
    struct staging_state staging; /* As on disk. */
    bool is_staging_unsure;       /* The last change of `staging` has failed. */
    struct state_machine machine;
    cluster_job *job; /* A copy for the current or last pass, or NULL. */
    uint64_t next_pass_ms;
    unsigned failures; /* Since the last successful pass. */

    struct bucket *bucket; /* The fields up to `filler` are NULL after release. */
    struct journal *journal;
    struct filler *filler;
    bool has_failed_journal; /* The next pass must open them again. */
    struct catalog catalog;
    struct history_req history;
    int64_t listed_ms; /* The cluster's time at which the pass began. */
    uint64_t seen_owner;
    uint32_t seen_level;
    struct archived_metadata_req load;
    struct metadata *archived;
    uint64_t archived_index, archived_term; /* Where the metadata log behind `archived` ends. */
    struct fill_plan plan;
    uint64_t filled_id; /* That of the cut to which `plan` has been filled, or 0. */
    struct claim claim;

    struct env_work work;
    struct staging_state wanted;
    int work_status;

    node_report report;
    uint64_t damaged_groups[REPORTED_GROUPS_MAX];
    char failure[RESTORE_TEXT_SIZE]; /* The text of `report.failure`. */
    struct error refusal;            /* Why the current fill may not erase a log. */
    void (*closed)(void *data);
    void *closed_data;
};

static const struct restore_options *options(const struct archive_follower *f)
{
    return &f->restore->options;
}

static uint64_t host_version(const struct archive_follower *f)
{
    return metadata_version(restore_metadata(f->restore));
}

static bool seals(const struct archive_follower *f)
{
    return job_phase(f->job) == RESTORE_FILLING;
}

static void check_follower(const struct state_machine *m)
{
    const struct archive_follower *f = container_of(m, struct archive_follower, machine);

    ASSERT(!history_is_pending(&f->history));
    ASSERT((f->filler != NULL) == (f->journal != NULL));
    if (!sm_is_any(m, IN_PASS))
        return;

    /* Other nodes may have switched to a sealed directory, so a pass works only in one that is not sealed. */
    ASSERT(f->job != NULL && f->bucket != NULL && f->filler != NULL);
    ASSERT(f->staging.step == STAGING_FILLING && f->staging.job.id == f->job->id && !f->is_staging_unsure);

    if (sm_is_any(m, SM_BIT(FILLING) | SM_BIT(SEALING)))
        ASSERT(f->archived != NULL && f->catalog.header != NULL);
    /* All nodes seal the same cut. */
    if (sm_is_any(m, SM_BIT(SEALING) | SM_BIT(RECORDING_SEAL)))
        ASSERT(seals(f) && f->catalog.header->id == f->job->cut_id);
    if (sm_is(m, CLAIMING))
        ASSERT(job_phase(f->job) == RESTORE_CLAIMING && f->history.newest != NULL);
}

static const struct sm_type follower_type = SM_TYPE("restore pass", states, check_follower);

/* A pass may outlast the step for which it began. */
static bool is_job_current(const struct archive_follower *f)
{
    const cluster_job *current = restore_active_job(f->restore);
    return current != NULL && current->id == f->job->id && current->step == f->job->step;
}

/* ---- ending a pass ---- */

static void end_pass(struct archive_follower *f, uint64_t pause_ms)
{
    /* A pass that cannot open the bucket or the journal ends before it has left IDLE. */
    if (!sm_is(&f->machine, IDLE))
        sm_move(&f->machine, IDLE);

    f->next_pass_ms = env_now_ms(f->env) + pause_ms;
    restore_wake(f->restore);
}

static void succeed(struct archive_follower *f, uint64_t pause_ms)
{
    f->failures = 0;
    f->failure[0] = '\0';
    end_pass(f, pause_ms);
}

static void retry(struct archive_follower *f, const struct error *error)
{
    char quoted[ERROR_MESSAGE_SIZE];
    snprintf(f->failure, sizeof f->failure, "%.*s", RESTORE_TEXT_SIZE - 1, error_describe(error));
    f->failures++;
    if ((f->failures & (f->failures - 1)) == 0)
        LOG(options(f)->logger, LOG_WARN, "cannot download the archive", "attempts=%u reason=%s", f->failures,
            logger_quote(quoted, sizeof quoted, f->failure));
    end_pass(f, backoff_delay(RETRY_MIN_MS, RETRY_MAX_MS, f->failures - 1));
}

/* Repeats the pass until another cluster or an operator has acted. */
static void await_change(struct archive_follower *f, const char *reason)
{
    struct error error;
    error_set(&error, ERR_CONFLICT, "%s", reason);
    retry(f, &error);
}

/* A standby never stops, because a replicated bucket may receive the object later. */
static void stop(struct archive_follower *f, uint64_t bad_cut, const struct error *error)
{
    f->report.is_stopped = !f->job->is_standby;
    f->report.bad_cut = bad_cut;
    retry(f, error);
}

/* An object of a later version is intact, so the job waits for that version. */
static void fail_read(struct archive_follower *f, uint64_t bad_cut, const struct error *error)
{
    if (fetch_status_is_damage(error->code))
        stop(f, bad_cut, error);
    else
        retry(f, error);
}

/* ---- releasing ---- */

static void destroy(struct archive_follower *f)
{
    void (*closed)(void *data) = f->closed;
    void *data = f->closed_data;
    flotilla__restore__cluster_job__free_unpacked(f->job, NULL);
    free(f);
    closed(data);
}

static void release_next(void *data)
{
    struct archive_follower *f = data;
    struct filler *filler = f->filler;
    struct journal *journal = f->journal;
    if (filler != NULL) {
        f->filler = NULL;
        filler_close(filler, release_next, f);
        return;
    }
    if (journal != NULL) {
        f->journal = NULL;
        journal_close(journal, release_next, f);
        return;
    }
    bucket_close(f->bucket);
    f->bucket = NULL;
    catalog_clear(&f->catalog);
    metadata_destroy(f->archived);
    f->archived = NULL;
    fill_plan_clear(&f->plan);
    f->filled_id = 0;
    f->has_failed_journal = false;
    sm_move(&f->machine, IDLE);

    if (f->closed != NULL)
        destroy(f);
    else
        restore_wake(f->restore);
}

/* Abandons the pass, and frees all that passes use. */
static void release(struct archive_follower *f)
{
    history_close(&f->history);
    archived_metadata_stop(&f->load);
    claim_stop(&f->claim);

    sm_move(&f->machine, RELEASING);
    release_next(f);
}

/* ---- the state on disk ---- */

static void change_staging(struct env_work *work)
{
    struct archive_follower *f = container_of(work, struct archive_follower, work);
    f->work_status = staging_change(f->env, data_dir_path(options(f)->data_dir), f->staging, f->wanted);
}

static void on_staging_changed(struct env_work *work)
{
    struct archive_follower *f = container_of(work, struct archive_follower, work);
    struct error error;

    if (f->work_status == 0)
        f->staging = f->wanted;
    /* After a failure, the disk may hold either state, so the next pass writes one before it touches a log.
     */
    f->is_staging_unsure = f->work_status != 0;
    if (f->closed != NULL) {
        release(f);
    } else if (f->work_status != 0) {
        error_set(&error, f->work_status, "cannot write to the data directory: %s%s",
                  error_text(f->work_status), data_dir_advice(f->work_status));
        retry(f, &error);
    } else if (f->staging.step == STAGING_SEALED) {
        succeed(f, 0);
    } else {
        end_pass(f, 0);
    }
}

static void set_staging(struct archive_follower *f, enum staging_step step, uint64_t job_id, uint64_t version)
{
    f->wanted = (struct staging_state){step, {job_id, version}};
    sm_move(&f->machine, step == STAGING_SEALED ? RECORDING_SEAL : PREPARING);
    env_work(f->env, &f->work, change_staging, on_staging_changed);
}

/* ---- erasing logs. The node may have the last copy, so a loss needs an operator. ---- */

#define OWN_STATE "`flotilla restore URL --at` with the standby's restore point"

/* Returns false once the job's cut is fixed. */
static bool may_choose(const struct archive_follower *f)
{
    return !seals(f) && !claim_has_succeeded(f->job, f->history.newest);
}

static void explain_left_out(struct archive_follower *f)
{
    char name[PARTITION_LABEL_SIZE], names[NAMES_SIZE] = "";
    size_t size = 0;
    for (size_t i = 0; i < f->job->n_left_out && size < sizeof names; i++)
        size += (size_t)snprintf(names + size, sizeof names - size, "%s%s", i > 0 ? ", " : "",
                                 fill_plan_name(f->archived, f->job->left_out[i], name));
    error_set(&f->refusal, ERR_IN_USE,
              "%s%zu partition(s) would lose all their records, although node %" PRIu32
              " has some of them: %s%s. To keep those, repair or remove the nodes that cannot read the "
              "archive, or run " OWN_STATE ". To erase them, add --accept-data-loss",
              f->job->n_left_out >= REPORTED_GROUPS_MAX ? "at least " : "", f->job->n_left_out,
              host_of_node(cluster_self(options(f)->cluster)), names, size < sizeof names ? "" : "...");
}

/* Sets `refusal` if it returns false. */
static bool may_erase(void *data, uint64_t raft_group_id)
{
    struct archive_follower *f = data;
    char name[PARTITION_LABEL_SIZE];
    if (!f->job->accepts_loss && job_leaves_out(f->job, raft_group_id))
        explain_left_out(f);
    else if (may_choose(f) && !f->job->ignores_claim && history_is_contested(&f->history))
        error_set(&f->refusal, ERR_IN_USE,
                  "two clusters claim the archive, so the standby erases nothing; it follows again after "
                  "`flotilla backup release` on the primary");
    else if (may_choose(f) && !f->job->allows_stale &&
             archive_group_has_regressed(f->catalog.header, raft_group_id))
        error_set(
            &f->refusal, ERR_IN_USE,
            "the standby keeps its state, because the newest one lacks its records of %.300s, which "
            "`flotilla standby promote --allow-stale` would erase; it follows again once that partition "
            "has a leader or is deleted",
            fill_plan_name(f->archived, raft_group_id, name));
    else
        return true;
    return false;
}

/* A takeover is an operator's choice of the other branch, but not of a part of it. */
static void follow_branch(struct archive_follower *f)
{
    if (f->catalog.header->n_regressed_group_ids > 0 && !f->job->allows_stale) {
        await_change(
            f, "a copy of the primary has taken the archive over; the standby keeps its state until that "
               "cluster has archived all partitions");
        return;
    }
    if (is_job_current(f))
        changes_follow_branch(f->restore, f->catalog.header->branch);
    await_change(
        f, "a copy of the primary has taken the archive over, so the standby downloads everything again");
}

/* ---- filling and sealing ---- */

/* Adds the operator's choices to the error of a damaged object. */
static void advise_on_damage(const struct archive_follower *f, struct error *error)
{
    error_append(error, "; ");
    if (f->job->is_standby && f->report.restore_point_ms != 0)
        error_append(error, OWN_STATE " loses only the later records, and ");
    error_append(error, "`flotilla %s --skip-damaged` leaves out the partitions that need it",
                 f->job->is_standby ? "standby promote" : "restore");
}

/* Returns true after ending the pass. */
static bool has_failed(struct archive_follower *f, const struct fill_result *result)
{
    if (result->error.code == 0)
        return false;

    if (f->refusal.code != 0) {
        stop(f, 0, &f->refusal);
        f->report.is_stopped |=
            job_phase(f->job) == RESTORE_CLAIMING && may_choose(f) && !f->report.has_caught_up;
    } else if (result->bad_cut != 0) {
        struct error error = result->error;
        if (!f->job->skips_damaged && error.code != ERR_WRONG_KEY)
            advise_on_damage(f, &error);
        stop(f, result->bad_cut, &error);
    } else {
        retry(f, &result->error);
    }
    return true;
}

static void on_metadata_sealed(void *data, const struct fill_result *result)
{
    struct archive_follower *f = data;
    if (!has_failed(f, result))
        set_staging(f, STAGING_SEALED, f->job->id, f->plan.version);
}

static void on_sealed(void *data, const struct fill_result *result)
{
    struct archive_follower *f = data;
    if (!has_failed(f, result))
        filler_seal_snapshot(f->filler, &f->plan.metadata, f->plan.snapshot.data, f->plan.snapshot.size,
                             on_metadata_sealed, f);
}

/* An idle primary writes no cut, so a node that has the newest one is current however old that is. If the
 * newest cut is incomplete, the primary has data that the node cannot use. */
static void note_caught_up(struct archive_follower *f)
{
    const Flotilla__Archive__Header *h = f->catalog.header;
    const int64_t state_ms = timeline_timestamp(h->timeline, archive_state_time_ms(h));
    int64_t current_ms = f->history.newest->number == h->number
                             ? f->listed_ms
                             : deadline_convert(deadline_converter_of(options(f)->cluster), state_ms);
    f->report.has_caught_up = true;
    f->report.restore_point_ms = state_ms;
    f->report.is_final = f->history.newest->is_final;
    f->report.current_ms = max_i64(current_ms, f->report.current_ms);
    succeed(f, min_u64(options(f)->config->interval_ms / POLLS_PER_INTERVAL, POLL_MAX_MS));
}

static void on_filled(void *data, const struct fill_result *result)
{
    struct archive_follower *f = data;
    struct fill_progress progress = filler_progress(f->filler);
    f->report.done_bytes = progress.done_bytes;
    f->report.total_bytes = progress.total_bytes;
    if (has_failed(f, result))
        return;
    size_t skipped = filler_skipped(f->filler, f->damaged_groups, REPORTED_GROUPS_MAX);
    if (skipped > 0) {
        f->report.damaged_groups = f->damaged_groups;
        f->report.n_damaged_groups = skipped;
        f->report.has_caught_up = true;
        succeed(f, 0);
    } else if (!seals(f)) {
        f->filled_id = f->catalog.header->id;
        note_caught_up(f);
    } else if (f->plan.version != host_version(f)) {
        succeed(f, 0);
    } else if (!cluster_inherit_steps(options(f)->cluster, f->catalog.header->steps_ms,
                                      f->catalog.header->n_steps_ms)) {
        succeed(f, STEPS_SAVE_POLL_MS);
    } else {
        sm_move(&f->machine, SEALING);
        filler_seal(f->filler, f->plan.targets, f->plan.count, on_sealed, f);
    }
}

static void fill(struct archive_follower *f)
{
    struct error error = {0};
    /* The seal must combine a version of the metadata with the job of that version. */
    if (seals(f) && !is_job_current(f)) {
        end_pass(f, 0);
        return;
    }
    f->filled_id = 0;
    if (fill_plan_make(&f->plan, f->restore, &f->catalog, f->archived, f->job, &error) != 0) {
        stop(f, 0, &error);
        return;
    }

    error_clear(&f->refusal);
    sm_move(&f->machine, FILLING);
    filler_fill(f->filler, f->plan.targets, f->plan.count, on_filled, f);
    if (f->job->is_standby || !f->job->accepts_loss)
        filler_protect(f->filler, may_erase);
    if (f->job->skips_damaged)
        filler_skip_damage(f->filler);
}

/* ---- loading ---- */

static void on_metadata_loaded(struct archived_metadata_req *req, int status)
{
    struct archive_follower *f = req->data;
    if (status != 0) {
        if (fetch_status_is_damage(status))
            error_append(&req->error, "; it has the cluster metadata, which cannot be left out");
        fail_read(f, req->bad_cut, &req->error);
        return;
    }
    const struct catalog_group *log = catalog_group(&f->catalog, METADATA_GROUP_ID);
    f->archived = req->metadata;
    f->archived_index = log->last_index;
    f->archived_term = log->last_term;
    fill(f);
}

static void load_metadata(struct archive_follower *f)
{
    const struct catalog_group *log = catalog_group(&f->catalog, METADATA_GROUP_ID);
    if (f->archived != NULL && log != NULL && log->last_index == f->archived_index &&
        log->last_term == f->archived_term) {
        fill(f);
        return;
    }
    metadata_destroy(f->archived);
    f->archived = NULL;
    sm_move(&f->machine, LOADING_METADATA);
    archived_metadata_load(&f->load, f->env, f->bucket, &f->catalog, on_metadata_loaded);
}

/* The primary is fenced only once all nodes are nearly ready to replace it. */
static bool may_claim(struct archive_follower *f)
{
    return job_phase(f->job) == RESTORE_CLAIMING && is_job_current(f) && changes_may_advance(f->restore) &&
           reports_are_complete(f->restore, f->job, 0) && !reports_have_damage(f->restore, f->job);
}

static void on_claimed(struct claim *claim, const struct error *error)
{
    struct archive_follower *f = container_of(claim, struct archive_follower, claim);
    if (error != NULL)
        retry(f, error);
    else
        succeed(f, 0);
}

static void start_claim(struct archive_follower *f)
{
    claim_stop(&f->claim);
    f->claim = (struct claim){.restore = f->restore,
                              .bucket = f->bucket,
                              .job = f->job,
                              .catalog = &f->catalog,
                              .newest = f->history.newest,
                              .is_contested = history_is_contested(&f->history),
                              .cb = on_claimed};
    sm_move(&f->machine, CLAIMING);
    claim_start(&f->claim);
}

/* No node downloads or erases anything for a promotion that cannot happen. */
static void give_up(struct archive_follower *f, const struct error *cause)
{
    cluster_job next = *f->job;
    next.former_owner = f->history.newest->owner;
    if (changes_may_advance(f->restore))
        changes_give_up(f->restore, next, cause->message);
    f->report.has_caught_up = false;
    end_pass(f, RETRY_MIN_MS);
}

/* A standby continues the archive after its newest cut, whereas a restore may go back to before an upgrade.
 */
static uint32_t needed_level(const struct archive_follower *f)
{
    const struct history_req *h = &f->history; /* A load of one given cut does not read the newest. */
    return (f->job->is_standby && h->newest != NULL ? h->newest : h->found)->feature_level;
}

/* A cluster stores nothing above its own level, and must not fence a primary that it cannot replace. */
static void await_upgrade(struct archive_follower *f)
{
    struct error error;
    cluster_upgrade_automatically(options(f)->cluster, needed_level(f));
    error_set(&error, ERR_UNSUPPORTED_VERSION,
              "the archive has feature level %" PRIu32 ", but this cluster only %" PRIu32
              "; it raises its level as soon as all its nodes are up and run the new version",
              needed_level(f), metadata_feature_level(restore_metadata(f->restore)));
    retry(f, &error);
}

static void on_catalog_loaded(struct history_req *req, int status)
{
    struct archive_follower *f = req->data;
    char name[BUCKET_NAME_SIZE];
    struct error error;
    bool must_give_up =
        status == 0 && job_phase(f->job) == RESTORE_CLAIMING && claim_check(f->job, req, &error) != 0;
    bool is_foreign = req->newest != NULL && !job_has_archive(f->job, req->newest);
    if (req->newest != NULL && !is_foreign)
        f->seen_owner = req->newest->owner;
    if (restore_archive_level(req) != 0 && !is_foreign)
        f->seen_level = restore_archive_level(req);
    if (status == 0)
        f->report.is_contested = history_is_contested(req);
    if (is_foreign) {
        await_change(f, "the archive has been replaced by that of another cluster; to follow that one, run "
                        "`flotilla restore cancel` and `flotilla standby start`");
    } else if (status != 0) {
        fail_read(f, req->bad_cut, &req->error);
    } else if (must_give_up) {
        give_up(f, &error);
    } else if (needed_level(f) > metadata_feature_level(restore_metadata(f->restore))) {
        await_upgrade(f);
    } else if (!seals(f) && req->found->branch != f->job->branch) {
        follow_branch(f);
    } else if (seals(f) && req->found->id != f->job->cut_id) {
        error_set(&error, ERR_CONFLICT, "the object %s is not the one that the restore began with",
                  archive_cut_name(f->job->cut, name));
        stop(f, 0, &error);
    } else if (may_claim(f)) {
        start_claim(f);
    } else if (!seals(f) && f->filled_id == req->found->id && f->plan.version == host_version(f)) {
        note_caught_up(f);
    } else {
        load_metadata(f);
    }
}

/* ---- beginning a pass ---- */

static void on_journal_failed(void *data, int status)
{
    (void)status;
    ((struct archive_follower *)data)->has_failed_journal = true;
}

static int open_filler(struct archive_follower *f, struct error *error)
{
    const struct restore_options *o = options(f);
    char path[FORMAT_PATH_MAX];
    format_path(path, data_dir_path(o->data_dir), STAGING_JOURNAL);
    const struct journal_options journal = {.env = f->env,
                                            .logger = o->logger,
                                            .path = path,
                                            .owner = data_dir_owner(o->data_dir),
                                            .failed = on_journal_failed,
                                            .data = f};
    int status = journal_open(&journal, &f->journal, error);
    if (status != 0) {
        f->journal = NULL;
        if (status == ERR_CORRUPT)
            f->staging.step = STAGING_ABSENT; /* The next pass starts over. */
        return status;
    }
    format_path(path, data_dir_path(o->data_dir), STAGING_GROUPS);
    f->filler = filler_create(&(struct filler_options){.env = f->env,
                                                       .logger = o->logger,
                                                       .bucket = f->bucket,
                                                       .flusher = o->flusher,
                                                       .reserve = o->reserve,
                                                       .journal = f->journal,
                                                       .directory = path,
                                                       .node_id = cluster_self(o->cluster)});
    return 0;
}

static void begin_pass(struct archive_follower *f)
{
    struct error error = {0};
    struct history_query query = {.target = HISTORY_RESTORE_POINT, .at_ms = INT64_MAX};
    if (f->staging.step != STAGING_FILLING || f->staging.job.id != f->job->id || f->is_staging_unsure) {
        set_staging(f, STAGING_FILLING, f->job->id, host_version(f));
        return;
    }
    if ((f->bucket == NULL && restore_open_bucket(f->restore, f->job->url, &f->bucket, &error) != 0) ||
        (f->filler == NULL && open_filler(f, &error) != 0)) {
        retry(f, &error);
        return;
    }
    query.allows_stale = job_phase(f->job) != RESTORE_CLAIMING || !f->job->discards_later;
    if (seals(f))
        query = (struct history_query){.target = HISTORY_CUT, .number = f->job->cut};

    sm_move(&f->machine, LOADING_CATALOG);
    f->listed_ms = cluster_time_ms(options(f)->cluster);
    history_load(&f->history, f->bucket, query, &f->catalog, on_catalog_loaded);
}

static void adopt(struct archive_follower *f, const cluster_job *job)
{
    struct slice packed = archive_pack(&job->base);
    if (f->report.job_id != job->id) {
        f->report = (node_report)FLOTILLA__RESTORE__REPORT__INIT;
        f->seen_owner = 0;
        f->seen_level = 0;
    }
    if (job->n_left_out > 0 || (f->job != NULL && f->job->n_left_out > 0))
        f->filled_id = 0;
    flotilla__restore__cluster_job__free_unpacked(f->job, NULL);
    f->job = memory_checked(flotilla__restore__cluster_job__unpack(NULL, packed.size, packed.data));
    slice_unref(&packed);
    f->report.job_id = job->id;
    f->report.step = job->step;
    f->report.n_damaged_groups = 0;
    f->report.has_caught_up = f->report.is_stopped = false;
    f->failure[0] = '\0';
    f->failures = 0;
    f->next_pass_ms = 0;
}

static bool has_work(struct archive_follower *f)
{
    bool is_due = env_now_ms(f->env) >= f->next_pass_ms;
    if (job_phase(f->job) == RESTORE_FAILED || f->report.is_stopped || f->report.n_damaged_groups > 0)
        return false;
    if (seals(f))
        return is_due && (f->staging.step != STAGING_SEALED || f->staging.job.version != host_version(f));
    return is_due || (f->failures == 0 && may_claim(f));
}

void follower_review(struct archive_follower *f)
{
    const cluster_job *job = restore_active_job(f->restore);
    if (sm_is_any(&f->machine, UNINTERRUPTIBLE) || !cluster_metadata_loaded(options(f)->cluster) ||
        host_version(f) < f->staging.job.version)
        return;
    bool is_same_job = job != NULL && f->job != NULL && job->id == f->job->id;
    bool is_same_step = is_same_job && job->step == f->job->step;
    /* A promotion lets the pass finish, because closing and opening all logs would delay it. */
    bool is_obsolete = !is_same_job || (!is_same_step && !job->is_standby);
    if (f->bucket != NULL && (is_obsolete || (f->has_failed_journal && sm_is(&f->machine, IDLE)))) {
        release(f);
    } else if (job == NULL) {
        f->report.job_id = 0;
        if (f->staging.job.id != 0 && env_now_ms(f->env) >= f->next_pass_ms)
            set_staging(f, STAGING_ABSENT, 0, 0);
    } else if (sm_is(&f->machine, IDLE)) {
        if (!is_same_step)
            adopt(f, job);
        if (has_work(f))
            begin_pass(f);
    }
}

/* ---- accessors and life cycle ---- */

node_report follower_report(const struct archive_follower *f)
{
    node_report report = f->report;
    struct fill_progress progress =
        f->filler != NULL ? filler_progress(f->filler) : (struct fill_progress){0};
    report.failure = (char *)(uintptr_t)f->failure;
    if (progress.total_bytes != 0) {
        /* The obstacle is gone once a repeated pass advances. */
        if (sm_is_any(&f->machine, IN_PASS) && progress.done_bytes > report.done_bytes)
            report.failure = (char *)(uintptr_t) "";
        report.done_bytes = progress.done_bytes;
        report.total_bytes = progress.total_bytes;
    }
    if (f->staging.step == STAGING_SEALED && f->staging.job.id == report.job_id)
        report.sealed_version = f->staging.job.version;
    return report;
}

struct staging_state follower_staging(const struct archive_follower *f)
{
    return f->staging;
}

const Flotilla__Archive__Staleness *follower_staleness(const struct archive_follower *f)
{
    return f->catalog.header != NULL ? f->catalog.header->stale : NULL;
}

const Flotilla__Archive__Timeline *follower_timeline(const struct archive_follower *f)
{
    return f->catalog.header != NULL ? f->catalog.header->timeline : NULL;
}

uint64_t follower_seen_owner(const struct archive_follower *f)
{
    return f->seen_owner;
}

uint32_t follower_seen_level(const struct archive_follower *f, const cluster_job *job)
{
    return f->report.job_id == job->id ? f->seen_level : 0;
}

struct archive_follower *follower_create(struct restore *r)
{
    struct archive_follower *f = memory_zalloc(sizeof *f);
    f->restore = r;
    f->env = r->options.env;
    f->staging = r->options.staging.state;
    f->history.data = f->load.data = f;
    flotilla__restore__report__init(&f->report);
    catalog_init(&f->catalog);
    sm_init(&f->machine, &follower_type);
    return f;
}

void follower_close(struct archive_follower *f, void (*closed)(void *data), void *data)
{
    f->closed = closed;
    f->closed_data = data;
    if (!sm_is_any(&f->machine, UNINTERRUPTIBLE))
        release(f);
}
