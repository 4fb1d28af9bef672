/* The last steps of a round: writes its cut, confirms the restore point, and starts the bucket's maintenance.
 */
#include "node/archive/backup/coordinator.h"
#include "node/archive/backup/scrubber.h"
#include "node/archive/remote/sweep.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/env/limits.h"
#include "node/env/sabotage.h"
#include "proto/util/minmax.h"
#include <inttypes.h>

enum {
    CHAIN_CUTS = 128,
    SMALL_CHAIN_CUTS = 5,
    PERIODS_PER_WINDOW = 8, /* A full cut is written, and the bucket is swept, once per period. */
    PERIOD_MAX_MS = 3600 * 1000,
    GAPS_MAX = 32,
};

/* A cut knows more than metadata that has been rolled back, unless a command has followed that cut. */
bool coordinator_extend_history(struct backup_coordinator *c, const Flotilla__Archive__Header *newest)
{
    struct kept_history *h = &c->round.meta.history, before = *h;
    if (newest->shortenings >= h->shortenings) {
        h->shortenings = newest->shortenings;
        h->window_ms = max_u64(h->window_ms, newest->window_ms);
    }
    h->window_ms = max_u64(h->window_ms, options(c)->config->window_ms);
    h->offsets_ms = max_u64(h->offsets_ms, options(c)->offsets_retention_ms);
    return memcmp(h, &before, sizeof before) != 0;
}

static uint64_t window_ms(const struct backup_coordinator *c)
{
    return env_sabotaged(c->env, SABOTAGE_SETTING_SHORTENS_WINDOW) ? options(c)->config->window_ms
                                                                   : c->round.meta.history.window_ms;
}

static uint64_t period_ms(const struct backup_coordinator *c)
{
    const struct archive_config *config = options(c)->config;
    return max_u64(min_u64(window_ms(c) / PERIODS_PER_WINDOW, PERIOD_MAX_MS), config->interval_ms);
}

/* ---- completing a round ---- */

/* The sweep is repeated while the boundary stays, because an abandoned upload can arrive late. */
static void sweep_remote_objects(struct backup_coordinator *c)
{
    uint64_t boundary = c->sweeper.swept_boundary, now_ms = env_now_ms(c->env);
    if (coordinator_protection(c) != NULL || c->remote_sweep != NULL || boundary == 0 ||
        c->sweeper.is_running || (boundary == c->remote_boundary && now_ms < c->next_remote_sweep_ms))
        return;
    c->remote_boundary = boundary;
    c->next_remote_sweep_ms = now_ms + max_u64(period_ms(c), min_u64(window_ms(c), PERIOD_MAX_MS));
    c->remote_sweep = remote_sweep_start(
        &(struct remote_sweep_options){c->env, options(c)->logger, options(c)->bucket, boundary, &c->catalog,
                                       coordinator_stop_remote_sweep, c});
}

static void maintain_bucket(struct backup_coordinator *c)
{
    int64_t now_ms = cluster_time_ms(options(c)->cluster);
    int64_t window_start_ms = now_ms - (int64_t)window_ms(c);
    /* A command may have shortened the period. */
    c->next_period_ms = min_u64(c->next_period_ms, env_now_ms(c->env) + period_ms(c));
    if (env_now_ms(c->env) < c->next_period_ms)
        return;
    c->next_period_ms = env_now_ms(c->env) + period_ms(c);
    if (c->catalog.header->time_ms > now_ms + FUTURE_MAX_MS)
        LOG(options(c)->logger, LOG_ERROR,
            "the archive has a time in the future, which all new restore points get; use a new prefix, or "
            "wait",
            "ahead_ms=%" PRId64, c->catalog.header->time_ms - now_ms);
    rewrite_select_objects(&c->policy, &c->catalog, now_ms - (int64_t)period_ms(c), window_start_ms);
    /* The window ends before the listing, which shows only the claims that existed by then. */
    if (coordinator_protection(c) == NULL && !c->sweeper.is_running &&
        c->sweeper.kept_from < c->catalog.header->full_cut)
        sweeper_start(&c->sweeper, window_start_ms - (int64_t)(env_now_ms(c->env) - c->round.began_ms),
                      c->listed_cut);
}

void coordinator_fail_for_stale_groups(struct backup_coordinator *c, const char *cause)
{
    const struct partition_meta *partition = NULL;
    const struct topic_meta *topic =
        metadata_topic_by_group(metadata(c), cut_plan_any_stale_group(c->round.plan), &partition);
    coordinator_note_failure(c, "%" PRIu32 " partition(s), such as %s/%" PRIu32 ", %s", c->stale_groups,
                             topic != NULL ? topic->name : "the metadata",
                             topic != NULL ? partition->index : 0, cause);
    coordinator_fail_round(c, "");
}

/* The archive has everything that this round could add. */
static void complete_round(struct backup_coordinator *c)
{
    uint64_t elapsed_ms = env_now_ms(c->env) - c->round.began_ms;
    uint64_t interval_ms = options(c)->config->interval_ms;
    if (c->stale_groups == 0)
        sweep_remote_objects(c);
    maintain_bucket(c);
    archive_scrubber_review(c->scrubber);
    if (c->stale_groups > 0 && elapsed_ms >= UPLOAD_TIME_MS && c->round.failure[0] == '\0') {
        coordinator_note_failure(c, "%" PRIu32 " partition(s) are still being uploaded", c->stale_groups);
        coordinator_end_round(c, 0);
        return;
    }
    if (c->stale_groups > 0) {
        coordinator_fail_for_stale_groups(c, "could not be archived");
        return;
    }
    if (c->failed_rounds > LEADERLESS_ROUNDS)
        LOG(options(c)->logger, LOG_INFO, "the backup has caught up", "cut=%" PRIu64,
            catalog_number(&c->catalog));
    if (c->backup->probe.confirmed != NULL)
        c->backup->probe.confirmed(c->backup->probe.data, c->round.id, c->catalog.header->id);
    c->confirmed_ms = c->round.time_ms;
    c->confirmed_round = c->round.id;
    c->confirmed_cut_id = c->catalog.header->id;
    c->failed_rounds = c->leaderless_rounds = 0;
    c->round.failure[0] = '\0';
    if (c->round.meta.role == ROLE_DEMOTED && !c->catalog.header->is_final)
        coordinator_note_failure(
            c, "the final restore point waits until every node has stopped accepting writes");
    if (!coordinator_remove_location(c) && !coordinator_reduce_location(c))
        coordinator_end_round(c, interval_ms - min_u64(elapsed_ms, interval_ms));
}

/* ---- writing a cut ---- */

static void on_cut_written(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0) {
        catalog_clear(&c->catalog); /* It has a cut that the bucket may lack. */
        c->round.failure[0] = '\0';
        coordinator_fail_round(c, req->message);
        return;
    }
    c->backup->cuts++;
    c->anchor_cut = catalog_number(&c->catalog);
    if (c->round.plan != NULL)
        complete_round(c);
    else
        coordinator_end_round(c, 0);
}

/* Returns 0 if the replica has stopped. */
static uint64_t applied_metadata_index(const struct backup_coordinator *c)
{
    const struct raft_group *g = consensus_running_group(options(c)->consensus, METADATA_GROUP_ID);
    return g != NULL ? raft_group_applied_index(g) : 0;
}

static void on_cut_announced(struct backup_coordinator *c)
{
    char name[BUCKET_NAME_SIZE];
    if (applied_metadata_index(c) == c->round.announced_after + 1 &&
        archive_is_own_cut(&metadata_archive(metadata(c))->ownership, c->round.id)) {
        if (c->announcements_end != c->round.announced_after)
            c->announcements_after = c->round.announced_after;
        c->announcements_end = c->round.announced_after + 1;
    }
    bucket_create(options(c)->bucket, &c->request, archive_cut_name(catalog_number(&c->catalog), name),
                  c->round.content, on_cut_written);
    c->round.content = slice_none();
}

/* The announcement follows the uploads, so a copy of the disks that knows the cut also has all its entries.
 */
static void write_cut(struct backup_coordinator *c, Flotilla__Archive__Cut *cut, bool is_full)
{
    struct slice content = is_full ? slice_none() : archive_pack(&cut->base);
    if (catalog_apply(&c->catalog, cut) != 0) {
        slice_unref(&content);
        coordinator_fail_round(c, "the uploaded entries do not fit the archive");
        return;
    }
    Flotilla__Archive__Header *h = c->catalog.header;
    if (is_full) {
        h->full_cut = h->number;
        h->full_cut_ms = h->time_ms;
        content = catalog_pack(&c->catalog, h);
    }
    c->round.content = content;
    c->round.announced_after = applied_metadata_index(c);
    cluster_announce_cut(options(c)->cluster, coordinator_begin_change(c, on_cut_announced), h->id,
                         h->previous_id, coordinator_on_changed);
}

/* The result points into `previous`. */
static Flotilla__Archive__Header next_header(struct backup_coordinator *c,
                                             const Flotilla__Archive__Header *previous)
{
    Flotilla__Archive__Header h = *previous;
    (void)coordinator_extend_history(c, previous);
    h.window_ms = c->round.meta.history.window_ms;
    h.shortenings = c->round.meta.history.shortenings;
    h.format = ARCHIVE_FORMAT;
    h.number++;
    h.previous_id = h.id;
    h.id = c->round.id;
    h.time_ms = c->round.time_ms > h.time_ms ? c->round.time_ms : h.time_ms;
    h.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE;
    h.stale_groups = 0;
    h.is_final = false;
    h.settled_group_id = 0;
    h.cluster_id = (char *)(uintptr_t)cluster_id(options(c)->cluster);
    h.owner = c->round.meta.owner;
    h.restarted_ms = c->round.meta.restarted_ms;
    h.is_promotion = false;
    if (c->round.meta.ownership.is_taking_over)
        h.branch = h.id;
    return h;
}

void coordinator_start_over(struct backup_coordinator *c, const Flotilla__Archive__Header *previous)
{
    Flotilla__Archive__Cut cut = FLOTILLA__ARCHIVE__CUT__INIT;
    c->round.time_ms = cluster_time_ms(options(c)->cluster);
    Flotilla__Archive__Header h = next_header(c, previous);
    h.full_cut = h.number;
    cut.header = &h;
    archive_scrubber_restart(c->scrubber);
    coordinator_stop_remote_sweep(c);
    sweeper_stop(&c->sweeper);
    sweeper_init(&c->sweeper, c->backup);
    write_cut(c, &cut, true);
}

void coordinator_repeat_cut(struct backup_coordinator *c, bool is_full)
{
    Flotilla__Archive__Cut cut = FLOTILLA__ARCHIVE__CUT__INIT;
    Flotilla__Archive__Header h = next_header(c, c->catalog.header);
    cut.header = &h;
    c->revoking_cut_id = h.id;
    write_cut(c, &cut, is_full);
}

/* A node that has missed the demotion could become a leader and accept writes, so each must have reported
 * once. */
static bool is_final(const struct backup_coordinator *c)
{
    bool all_reported = true;
    for (unsigned i = 0; i < c->round.count; i++)
        all_reported &= c->round.participants[i].report != NULL;
    return c->round.is_read_only && (all_reported || c->catalog.header->is_final);
}

/* `gaps` and `gap` receive what the header points to. */
static void make_restore_point(const struct backup_coordinator *c, Flotilla__Archive__Header *h,
                               Flotilla__Archive__Gap *gaps[GAPS_MAX], Flotilla__Archive__Gap *gap)
{
    int64_t window_start_ms = h->time_ms - (int64_t)window_ms(c);
    size_t count = 0;
    for (size_t i = h->n_gaps >= GAPS_MAX ? h->n_gaps - GAPS_MAX + 1 : 0; i < h->n_gaps; i++)
        if (h->gaps[i]->to_ms > window_start_ms)
            gaps[count++] = h->gaps[i];
    flotilla__archive__gap__init(gap);
    gap->from_ms = c->confirmed_ms > h->restore_point_ms ? c->confirmed_ms : h->restore_point_ms;
    gap->to_ms = h->time_ms;
    if (h->restore_point != 0 && gap->to_ms - gap->from_ms > (int64_t)backup_lag_limit_ms(c->backup))
        gaps[count++] = gap;
    h->gaps = gaps;
    h->n_gaps = count;
    h->restore_point = h->number;
    h->restore_point_ms = h->time_ms;
    h->first_restore_point_ms = h->first_restore_point_ms != 0 ? h->first_restore_point_ms : h->time_ms;
    h->is_final = is_final(c);
    h->settled_group_id = c->round.settled_group_id;
}

/* A copy is the only topic that has records when it is created. If the cut has its creation, but not its
 * partitions, a restore would take it for empty. */
static bool may_lack_copy(const struct backup_coordinator *c)
{
    const Flotilla__CloneJob *job = metadata_clone_job(metadata(c));
    return c->round.copy_id != 0 && (job->id != c->round.copy_id || job->state == CLONE_DONE);
}

void coordinator_finish_cut(struct backup_coordinator *c)
{
    if (may_lack_copy(c)) {
        coordinator_end_round(c, 0);
        return;
    }
    const Flotilla__Archive__Header *previous = c->catalog.header;
    struct cut_plan_result result = cut_plan_finish(c->round.plan);
    Flotilla__Archive__Header h = next_header(c, previous);
    Flotilla__Archive__Gap *gaps[GAPS_MAX], gap;
    bool is_restore_point = result.consistency == FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
    h.consistency = result.consistency;
    h.stale_groups = c->stale_groups = result.stale_groups;
    c->appended_bytes = result.appended_bytes;
    if (result.consistency != FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE)
        h.stale_restore_point = h.number;
    if (is_restore_point)
        make_restore_point(c, &h, gaps, &gap);
    /* Only a later full cut lets the earlier ones leave the bucket, so an idle cluster writes one too. */
    bool is_full =
        h.number - h.full_cut >= env_limit(c->env, SCALED_LIMIT_ARCHIVE, CHAIN_CUTS, SMALL_CHAIN_CUTS) ||
        (previous->number != h.full_cut && h.time_ms - h.full_cut_ms >= (int64_t)period_ms(c));
    bool has_news = is_restore_point &&
                    (is_full || previous->consistency != h.consistency || previous->is_final != h.is_final ||
                     previous->settled_group_id != h.settled_group_id);
    result.cut.header = &h;
    if (result.cut.n_groups > 0 || result.cut.n_deleted_groups > 0 || has_news)
        write_cut(c, &result.cut, is_full);
    else
        complete_round(c);
}
