#include "node/partition/cleaner/eraser.h"

#include "node/base/assert.h"
#include "node/cluster/common/view.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/env/sabotage.h"
#include "node/partition/cleaner/erasure.h"
#include "node/partition/cleaner_access.h"
#include "node/storage/inspect/vacancy.h"
#include "node/storage/journal/journal_reports.h"
#include "node/storage/wal/wal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { STEPS_PER_DEADLINE = 128, SEALS_PER_CHECK = 256, OBSTACLE_SIZE = 400 };

/* The steps of a sweep. The journal follows the logs, because they replace their snapshots in it. */
enum { IDLE, SEALING_METADATA, REWRITING_METADATA, RETIRING_WAL, REWRITING_JOURNAL, LISTING };

static const struct sm_state states[] = {
    [IDLE] = {"idle", SM_BIT(SEALING_METADATA)},
    [SEALING_METADATA] = {"sealing the metadata log", SM_BIT(REWRITING_METADATA) | SM_BIT(RETIRING_WAL)},
    [REWRITING_METADATA] = {"rewriting the metadata log", SM_BIT(RETIRING_WAL)},
    [RETIRING_WAL] = {"retiring the WAL", SM_BIT(REWRITING_JOURNAL)},
    [REWRITING_JOURNAL] = {"rewriting the journal", SM_BIT(LISTING)},
    [LISTING] = {"listing", SM_BIT(IDLE)},
};
static const struct sm_type sweep_type = SM_TYPE("sweep of erasure", states, NULL);

/* It has its own memory, because a worker may still use it after the eraser has stopped. */
struct listing {
    struct env_work job;
    struct eraser *eraser; /* NULL after a stop. */
    struct env *env;
    char *directory;
    bool has_discarded;
};

/* The times are readings of the monotonic clock, and may precede its start. */
struct eraser {
    struct eraser_options options;
    const struct broker_options *node;
    struct env_timer timer;
    bool is_stopped;
    int64_t erased_ms; /* No file has data that was deleted before this time. */
    int64_t warned_ms;
    char obstacle[OBSTACLE_SIZE];

    struct state_machine sweep;
    int64_t began_ms, step_began_ms;
    int64_t goal_ms; /* The replicas' progress when the sweep began. */
    bool is_complete;
    uint64_t metadata_index;
    int64_t metadata_offset;
    struct log_rewrite_req rewrite;
    uint64_t journal_sequence;
    struct listing *listing;

    struct metric lag, overdue;
};

uint64_t erasure_step_ms(uint64_t deadline_ms, uint64_t usual_ms)
{
    return min_u64(usual_ms, deadline_ms / STEPS_PER_DEADLINE);
}

static int64_t now_of(const struct eraser *e)
{
    return (int64_t)env_now_ms(e->node->env);
}

static int64_t interval_of(const struct eraser *e)
{
    return (int64_t)e->options.deadline_ms / ERASURE_INTERVALS;
}

/* ---- the replicas ---- */

struct survey {
    struct eraser *eraser;
    struct erasure_check check;
    int64_t erased_ms;               /* The minimum. */
    const struct partition *slowest; /* May be NULL. */
    uint64_t closed_id;              /* A Raft group with files and no running replica, or 0. */
};

static void visit_replica(void *data, struct partition *p)
{
    struct survey *s = data;
    const int64_t erased_ms = erasure_continue(p, &s->check);
    if (erased_ms < s->erased_ms) {
        s->erased_ms = erased_ms;
        s->slowest = p;
    }
}

static void visit_record(void *data, uint64_t raft_group_id)
{
    struct survey *s = data;
    if (raft_group_id != METADATA_GROUP_ID &&
        broker_partition(s->eraser->options.broker, raft_group_id) == NULL &&
        !set_aside_is_erased(s->eraser->node->consensus, raft_group_id))
        s->closed_id = raft_group_id;
}

/* Returns the time before which all deleted data has left the files of all replicas. */
static int64_t continue_replicas(struct eraser *e)
{
    struct survey s = {e, {now_of(e), interval_of(e), e->erased_ms, SEALS_PER_CHECK}, .erased_ms = now_of(e)};
    broker_each_partition(e->options.broker, visit_replica, &s);
    journal_each(e->node->journal, visit_record, &s);

    if (s.closed_id != 0)
        snprintf(e->obstacle, sizeof e->obstacle,
                 "groups/%016" PRIx64 ": the replica is stopped or being repaired", s.closed_id);
    else if (s.slowest != NULL && now_of(e) - s.erased_ms > ERASURE_INTERVALS / 2 * interval_of(e))
        snprintf(e->obstacle, sizeof e->obstacle, "%s: %s", partition_name(s.slowest),
                 erasure_obstacle(s.slowest));
    return s.closed_id != 0 ? min_i64(s.erased_ms, e->erased_ms) : s.erased_ms;
}

/* ---- a sweep ---- */

static void enter(struct eraser *e, unsigned step)
{
    e->step_began_ms = now_of(e);
    sm_move(&e->sweep, step);
}

static void note_obstacle(struct eraser *e, const char *obstacle)
{
    e->is_complete = false;
    snprintf(e->obstacle, sizeof e->obstacle, "%s", obstacle);
}

/* Returns true if the step is done, or has waited for so long that the others must go on without it. */
static bool may_leave(struct eraser *e, bool is_done, const char *obstacle)
{
    if (!is_done && now_of(e) - e->step_began_ms < interval_of(e))
        return false;
    if (!is_done)
        note_obstacle(e, obstacle);
    return true;
}

static void retire_wal(struct eraser *e)
{
    if (!e->is_stopped && !env_sabotaged(e->node->env, SABOTAGE_ERASURE_SKIPS_WAL))
        wal_erase(e->options.wal);
    enter(e, RETIRING_WAL);
}

static enum log_verdict drop_batch(void *data, const struct batch_header *header, const void *batch,
                                   struct bytes *replacement)
{
    (void)data, (void)header, (void)batch, (void)replacement;
    return LOG_DROP;
}

static void on_metadata_rewritten(struct log_rewrite_req *req, int status)
{
    if (status != 0)
        note_obstacle(req->data, "the metadata log cannot be rewritten");
    retire_wal(req->data);
}

/* Gaps replace the commands that the snapshot covers. After a trim, a replica that is behind would instead
 * have to discard its log, and lose its vote until it is refilled. Returns true once the rewrite has begun.
 */
static bool rewrite_metadata(struct eraser *e)
{
    struct cluster *cluster = broker_cluster(e->options.broker);
    struct raft_group *g = cluster_metadata_log(cluster)->group;
    if (g == NULL || !cluster_metadata_loaded(cluster) || raft_group_failure(g, NULL) != 0 ||
        raft_group_catching_up(g))
        return false;

    struct log *log = raft_group_log(g);
    if (e->metadata_index == 0) {
        e->metadata_index = raft_group_applied_index(g);
        e->metadata_offset = log_end_offset(log);
    }
    log_seal_below(log, e->metadata_offset);
    const uint64_t index = raft_group_durable_snapshot_index(g);
    if (index < e->metadata_index || log_rewritable_offset(log, index) < e->metadata_offset) {
        (void)raft_group_secure_snapshot(g, raft_group_applied_index(g));
        return false;
    }

    e->rewrite = (struct log_rewrite_req){.data = e,
                                          .below_offset = e->metadata_offset,
                                          .limit_index = index,
                                          .kept_index = UINT64_MAX,
                                          .throttle = e->node->throttle,
                                          .filter = drop_batch};
    enter(e, REWRITING_METADATA);
    log_rewrite(log, &e->rewrite, on_metadata_rewritten);
    return true;
}

static void record_progress(struct eraser *e)
{
    journal_put_erased_ms_lazy(e->node->journal, env_wall_ms(e->node->env) - (now_of(e) - e->erased_ms));
}

static void end_sweep(struct eraser *e, bool has_discarded)
{
    if (has_discarded)
        note_obstacle(e, "the data directory has discarded-* directories");
    if (set_aside_bytes(e->node->consensus) > 0)
        note_obstacle(e, "the data directory has *.damaged files");
    if (broker_has_leftovers(e->options.broker))
        note_obstacle(e, "the files of a deleted replica could not be removed");
    if (e->is_complete && e->goal_ms > e->erased_ms) {
        e->erased_ms = e->goal_ms;
        record_progress(e);
    }
    enter(e, IDLE);
}

static void list_directory(struct env_work *job)
{
    struct listing *l = container_of(job, struct listing, job);
    l->has_discarded = directory_has_discarded(l->env, l->directory);
}

static void on_listed(struct env_work *job)
{
    struct listing *l = container_of(job, struct listing, job);
    if (l->eraser != NULL) {
        l->eraser->listing = NULL;
        end_sweep(l->eraser, l->has_discarded);
    }
    free(l->directory);
    free(l);
}

static void start_listing(struct eraser *e)
{
    e->listing = memory_alloc(sizeof *e->listing);
    *e->listing = (struct listing){
        .eraser = e, .env = e->node->env, .directory = memory_strdup(data_dir_path(e->node->data_dir))};
    enter(e, LISTING);
    env_work(e->node->env, &e->listing->job, list_directory, on_listed);
}

/* A sweep also runs without the progress of all replicas, because the others have some. */
static void continue_sweep(struct eraser *e, int64_t replicas_ms)
{
    if (sm_is(&e->sweep, IDLE) &&
        max_i64(now_of(e) - e->began_ms, replicas_ms - e->goal_ms) >= interval_of(e)) {
        e->began_ms = now_of(e);
        e->goal_ms = replicas_ms;
        e->is_complete = true;
        e->metadata_index = 0;
        enter(e, SEALING_METADATA);
    }
    if (sm_is(&e->sweep, SEALING_METADATA) && !rewrite_metadata(e) &&
        may_leave(e, false, "the metadata log cannot be rewritten"))
        retire_wal(e);
    if (sm_is(&e->sweep, RETIRING_WAL) &&
        may_leave(e, wal_is_erased(e->options.wal), "the write-ahead log cannot replace its files")) {
        e->journal_sequence = journal_erase(e->node->journal);
        enter(e, REWRITING_JOURNAL);
    }
    if (sm_is(&e->sweep, REWRITING_JOURNAL) &&
        may_leave(e, journal_is_rewritten(e->node->journal, e->journal_sequence),
                  "the journal cannot be rewritten"))
        start_listing(e);
}

/* ---- reports ---- */

uint64_t eraser_lag_ms(const struct eraser *e)
{
    return (uint64_t)(now_of(e) - e->erased_ms);
}

const char *eraser_obstacle(const struct eraser *e)
{
    return e->obstacle;
}

static bool is_overdue(const struct eraser *e)
{
    return eraser_lag_ms(e) > e->options.deadline_ms;
}

static double read_lag(void *eraser)
{
    return (double)eraser_lag_ms(eraser) / 1000;
}

static double read_overdue(void *eraser)
{
    return is_overdue(eraser);
}

static void warn_if_overdue(struct eraser *e)
{
    char quoted[2 * OBSTACLE_SIZE];
    if (!is_overdue(e) || now_of(e) - e->warned_ms < interval_of(e))
        return;
    e->warned_ms = now_of(e);
    LOG(e->node->logger, LOG_WARN, "the erasure of deleted data is overdue", "lag_ms=%" PRIu64 " obstacle=%s",
        eraser_lag_ms(e), logger_quote(quoted, sizeof quoted, e->obstacle));
}

/* ---- the life cycle ---- */

static void on_timer(struct env_timer *timer)
{
    struct eraser *e = container_of(timer, struct eraser, timer);
    continue_sweep(e, continue_replicas(e));
    warn_if_overdue(e);
    env_timer_start(e->node->env, &e->timer, e->options.check_ms * NS_PER_MS, on_timer);
}

/* The deadline begins with the first start. After a step back of the clock, the next rounds are due now. */
static void resume_progress(struct eraser *e)
{
    const int64_t recorded_ms = journal_get_erased_ms(e->node->journal);
    const int64_t age_ms = recorded_ms != 0 ? env_wall_ms(e->node->env) - recorded_ms : 0;
    e->erased_ms = e->goal_ms = now_of(e) - (age_ms >= 0 ? age_ms : (int64_t)e->options.deadline_ms / 2);
    if (recorded_ms == 0)
        record_progress(e);
}

struct eraser *eraser_create(const struct eraser_options *options)
{
    struct eraser *e = memory_zalloc(sizeof *e);
    e->options = *options;
    e->node = broker_options_of(options->broker);
    e->began_ms = now_of(e);
    e->warned_ms = now_of(e) - interval_of(e);
    snprintf(e->obstacle, sizeof e->obstacle, "the node has just started");
    sm_init(&e->sweep, &sweep_type);
    resume_progress(e);

    metrics_add_gauge(e->node->metrics, &e->lag, "flotilla_erasure_lag_seconds",
                      "Data that was deleted longer ago than this is in none of the node's files", "",
                      read_lag, e);
    metrics_add_gauge(e->node->metrics, &e->overdue, "flotilla_erasure_overdue",
                      "1 if the erasure lag exceeds erasure-deadline", "", read_overdue, e);
    env_timer_start(e->node->env, &e->timer, options->check_ms * NS_PER_MS, on_timer);
    return e;
}

void eraser_stop(struct eraser *e)
{
    e->is_stopped = true;
    env_timer_stop(e->node->env, &e->timer);
    if (sm_is(&e->sweep, REWRITING_METADATA))
        log_rewrite_cancel(&e->rewrite);
    if (e->listing != NULL)
        e->listing->eraser = NULL;
    e->listing = NULL;
    metrics_remove(&e->lag);
    metrics_remove(&e->overdue);
}

void eraser_destroy(struct eraser *e)
{
    ASSERT(e->is_stopped && !sm_is(&e->sweep, REWRITING_METADATA));
    free(e);
}
