/* The last steps of a round: writes its cut, confirms the restore point, and starts the bucket's maintenance.
 */
#include "node/archive/backup/coordinator.h"
#include "node/archive/backup/damage.h"
#include "node/archive/backup/scrubber.h"
#include "node/archive/remote/sweep.h"
#include "node/base/assert.h"
#include "node/cluster/archive_changes.h"
#include "node/cluster/metadata/archive/clone_job.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "proto/util/minmax.h"
#include <inttypes.h>
#include <stdio.h>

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

/* Returns the time at which the window begins. After a start or a promotion, clocks that are far ahead look
 * like a long outage, so the window does not count the gaps of `h`. A gap that is still open counts from this
 * node's start on, which lets stale cuts expire. */
static int64_t find_window_start_ms(const struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    int64_t now_ms = cluster_time_ms(options(c)->cluster), start_ms = now_ms - (int64_t)window_ms(c);
    int64_t running_since_ms = now_ms - (int64_t)(env_now_ms(c->env) - c->backup->expected_since_ms);
    if (running_since_ms > start_ms)
        start_ms -= max_i64(running_since_ms - max_i64(c->confirmed_ms, h->restore_point_ms), 0);
    for (size_t i = h->n_gaps; i-- > 0 && h->gaps[i]->to_ms > start_ms;)
        start_ms -= max_i64(min_i64(h->gaps[i]->to_ms, now_ms) - h->gaps[i]->from_ms, 0);
    return start_ms;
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

static bool has_copy(const struct backup_coordinator *c, const Flotilla__Archive__Header *h,
                     uint64_t group_id)
{
    const struct catalog_group *g = catalog_group(&c->catalog, group_id);
    return g != NULL && catalog_group_is_whole(g) && !archive_group_has_regressed(h, group_id);
}

/* Returns false if only earlier cuts may have a copy of a stale group. */
static bool keeps_stale_groups(const struct backup_coordinator *c, const Flotilla__Archive__Header *h)
{
    for (size_t i = 0; i < h->n_stale_group_ids; i++)
        if (!has_copy(c, h, h->stale_group_ids[i]))
            return false;
    return h->n_stale_group_ids > 0;
}

static void maintain_bucket(struct backup_coordinator *c)
{
    int64_t now_ms = cluster_time_ms(options(c)->cluster);
    int64_t window_start_ms = find_window_start_ms(c, c->catalog.header);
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
                      c->listed_cut,
                      c->catalog.header->restore_point == 0 && keeps_stale_groups(c, c->catalog.header));
}

static const char *name_group(const struct backup_coordinator *c, uint64_t id, char name[STALE_NAME_SIZE])
{
    const struct partition_meta *partition = NULL;
    const struct topic_meta *topic = metadata_topic_by_group(metadata(c), id, &partition);
    if (topic == NULL)
        return id == METADATA_GROUP_ID ? "the metadata" : "a deleted partition";
    const struct queue_meta *queue =
        topic->queue_id != 0 ? metadata_queue_by_id(metadata(c), topic->queue_id) : NULL;
    snprintf(name, STALE_NAME_SIZE, "%s%.255s/%" PRIu32, queue != NULL ? "queue " : "",
             queue != NULL ? queue->name : topic->name, partition->index);
    return name;
}

void coordinator_note_stale_groups(struct backup_coordinator *c, const char *cause)
{
    char name[STALE_NAME_SIZE];
    coordinator_note_failure(c, ERR_LEADER_NOT_AVAILABLE, "%" PRIu32 " partition(s), such as %s, %s",
                             c->stale_groups, name_group(c, cut_plan_any_stale_group(c->round.plan), name),
                             cause);
}

/* The archive has everything that this round could add. */
static void complete_round(struct backup_coordinator *c)
{
    uint64_t elapsed_ms = env_now_ms(c->env) - c->round.began_ms;
    uint64_t interval_ms = options(c)->config->interval_ms;
    uint64_t pause_ms = interval_ms - min_u64(elapsed_ms, interval_ms);
    c->round.is_archived = c->stale_groups == c->round.stale.message.count;
    c->round.stale.message.time_ms = c->round.time_ms;
    if (c->round.is_archived && c->stale_groups == c->catalog.header->n_stale_group_ids)
        sweep_remote_objects(c);
    maintain_bucket(c);
    archive_scrubber_review(c->scrubber);
    if (c->stale_groups > 0 && elapsed_ms >= UPLOAD_TIME_MS && c->round.failure.code == 0) {
        coordinator_note_failure(c, ERR_TIMED_OUT, "%" PRIu32 " partition(s) are still being uploaded",
                                 c->stale_groups);
        coordinator_end_round(c, 0);
        return;
    }
    if (c->stale_groups > c->leaderless_groups) {
        coordinator_note_stale_groups(c, "could not be archived");
        coordinator_fail_round(c, NULL);
        return;
    }
    if (c->stale_groups > 0) {
        coordinator_note_stale_groups(c, "had no leader that responded in time; all others are archived");
        coordinator_count_failure(c);
        coordinator_end_round(c, c->round.has_late_node ? min_u64(pause_ms, WAVE_MAX_MS) : pause_ms);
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
    c->failed_rounds = 0;
    error_clear(&c->round.failure);
    if (c->round.meta.role == ROLE_DEMOTED && !c->catalog.header->is_final)
        coordinator_note_failure(
            c, ERR_NOT_READY, "the final restore point waits until every node has stopped accepting writes");
    if (!coordinator_remove_location(c) && !coordinator_reduce_location(c))
        coordinator_end_round(c, pause_ms);
}

/* ---- writing a cut ---- */

static void abandon_cut(struct backup_coordinator *c, const struct error *error)
{
    catalog_clear(&c->catalog); /* It has a cut that the bucket may lack. */
    error_clear(&c->round.failure);
    coordinator_fail_round(c, error);
}

static void on_cut_written(struct bucket_req *req, int status)
{
    struct backup_coordinator *c = req->data;
    if (status != 0) {
        abandon_cut(c, &req->error);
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

    struct slice content = c->round.content;
    c->round.content = slice_none();
    sm_move(&c->machine, ROUND_WRITING_CUT);
    bucket_create(options(c)->bucket, &c->request, archive_cut_name(catalog_number(&c->catalog), name),
                  content, on_cut_written);
}

/* The announcement follows the uploads, so a copy of the disks that knows the cut also has all its entries.
 */
static void announce_cut(struct backup_coordinator *c, struct slice content)
{
    const Flotilla__Archive__Header *h = c->catalog.header;
    c->round.content = content;
    c->round.announced_after = applied_metadata_index(c);
    cluster_announce_cut(options(c)->cluster, coordinator_begin_change(c, ROUND_ANNOUNCING, on_cut_announced),
                         h->id, h->previous_id, coordinator_on_changed);
}

static void on_sections_written(struct section_writer *w, int status, struct slice content)
{
    struct backup_coordinator *c = container_of(w, struct backup_coordinator, writer);
    if (status != 0)
        abandon_cut(c, &w->request.error);
    else
        announce_cut(c, content);
}

static void write_cut(struct backup_coordinator *c, Flotilla__Archive__Cut *cut, bool is_full)
{
    /* With another owner or id, the cluster would take its own cut for a foreign one. */
    ASSERT(cut->header->owner == c->round.meta.owner && cut->header->id == c->round.id);

    struct slice content = is_full ? slice_none() : archive_pack(&cut->base);
    if (catalog_apply(&c->catalog, cut) != 0) {
        slice_unref(&content);
        coordinator_note_failure(c, ERR_CORRUPT, "the uploaded entries do not fit the archive");
        coordinator_fail_round(c, NULL);
        return;
    }
    if (!is_full) {
        announce_cut(c, content);
        return;
    }
    Flotilla__Archive__Header *h = c->catalog.header;
    h->full_cut = h->number;
    h->full_cut_ms = h->time_ms;
    c->writer =
        (struct section_writer){c->env, options(c)->bucket, &c->catalog, h, .cb = on_sections_written};
    sm_move(&c->machine, ROUND_WRITING_SECTIONS);
    section_writer_start(&c->writer);
}

/* The result points into `previous` and the round. */
static Flotilla__Archive__Header next_header(struct backup_coordinator *c,
                                             const Flotilla__Archive__Header *previous)
{
    Flotilla__Archive__Header h = *previous;
    (void)coordinator_extend_history(c, previous);
    h.window_ms = c->round.meta.history.window_ms;
    h.shortenings = c->round.meta.history.shortenings;
    h.format = ARCHIVE_FORMAT;
    h.feature_level = (uint32_t)max_u64(h.feature_level, metadata_feature_level(metadata(c)));
    h.number++;
    h.previous_id = h.id;
    h.id = c->round.id;
    h.time_ms = max_i64(c->round.time_ms, h.time_ms);
    h.consistency = FLOTILLA__ARCHIVE__CONSISTENCY__INCOMPLETE;
    h.stale_groups = 0;
    h.n_stale_group_ids = 0;
    h.is_final = false;
    h.settled_group_id = 0;
    h.cluster_id = (char *)(uintptr_t)cluster_id(options(c)->cluster);
    h.owner = c->round.meta.owner;
    h.restarted_ms = c->round.meta.restarted_ms;
    h.is_promotion = false;
    if (c->round.meta.ownership.is_taking_over)
        h.branch = h.id;
    if (c->round.plan != NULL || c->round.meta.ownership.is_taking_over) {
        h.places = c->round.places;
        h.n_places = c->round.place_count;
    }

    cluster_record_clock(options(c)->cluster, &c->round.clock);
    h.steps_ms = c->round.clock.steps_ms;
    h.n_steps_ms = c->round.clock.count;
    timeline_extend(&c->round.timeline, &h, previous->time_ms, c->round.clock.lead_ms);
    return h;
}

void coordinator_start_over(struct backup_coordinator *c, const Flotilla__Archive__Header *previous)
{
    Flotilla__Archive__Cut cut = FLOTILLA__ARCHIVE__CUT__INIT;
    c->round.time_ms = cluster_time_ms(options(c)->cluster);
    Flotilla__Archive__Header h = next_header(c, previous);
    h.full_cut = h.number;
    h.sections = 0;
    h.has_started_over = h.number > 1 || h.restarted_ms != 0;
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
    ASSERT(h->stale_groups == 0 && h->n_regressed_group_ids == 0);

    size_t count = 0;
    for (size_t i = h->n_gaps >= GAPS_MAX ? h->n_gaps - GAPS_MAX + 1 : 0; i < h->n_gaps; i++)
        gaps[count++] = h->gaps[i];
    flotilla__archive__gap__init(gap);
    gap->from_ms = max_i64(c->confirmed_ms, h->restore_point_ms);
    gap->to_ms = h->time_ms;
    if (h->restore_point_ms != 0 && gap->to_ms - gap->from_ms > (int64_t)backup_lag_limit_ms(c->backup))
        gaps[count++] = gap;
    h->gaps = gaps;
    h->n_gaps = count;
    h->restore_point = h->number;
    h->restore_point_ms = h->time_ms;
    for (int64_t start_ms = find_window_start_ms(c, h); h->n_gaps > 0 && h->gaps[0]->to_ms <= start_ms;
         h->n_gaps--)
        h->gaps++;
    h->first_restore_point_ms = h->first_restore_point_ms != 0 ? h->first_restore_point_ms : h->time_ms;
    h->is_final = is_final(c);
    h->stale = NULL;
}

/* A round without news writes no cut, so the status can prove a later time than the previous cut. */
static int64_t archived_until_ms(const struct backup_coordinator *c, uint64_t group_id)
{
    const Flotilla__Archive__Header *previous = c->catalog.header;
    return max_i64(
        max_i64(previous->restore_point_ms, staleness_group_time_ms(previous->stale, group_id)),
        max_i64(c->confirmed_ms, staleness_group_time_ms(backup_status(c->backup)->stale, group_id)));
}

static void make_stale_cut(struct backup_coordinator *c, Flotilla__Archive__Header *h, uint64_t *ids)
{
    char name[STALE_NAME_SIZE];
    staleness_init(&c->round.stale, h->time_ms, h->stale_groups);
    for (size_t i = 0; i < h->stale_groups && i < STALE_NAMES_MAX; i++)
        staleness_add(&c->round.stale, ids[i], name_group(c, ids[i], name),
                      has_copy(c, h, ids[i]) ? archived_until_ms(c, ids[i]) : 0);
    h->stale = &c->round.stale.message;
    h->stale_group_ids = ids;
    h->n_stale_group_ids = env_sabotaged(c->env, SABOTAGE_STALE_UNNAMED) ? 0 : h->stale_groups;
    /* A promotion may build on the restore point that the newest cut names, so a cut must give it up before
     * the sweep does. */
    bool has_expired = max_i64(c->confirmed_ms, h->restore_point_ms) < find_window_start_ms(c, h);
    if (c->catalog.header->stale != NULL && has_expired && keeps_stale_groups(c, h)) {
        h->restore_point = 0;
        h->first_restore_point_ms = 0;
    }
    h->stale->doubts_restore_point = damage_may_affect(c->backup, h->restore_point);
}

static bool have_same_staleness(const Flotilla__Archive__Header *a, const Flotilla__Archive__Header *b)
{
    for (size_t i = 0; i < a->n_stale_group_ids; i++)
        if (!archive_group_is_stale(b, a->stale_group_ids[i]))
            return false;
    return a->n_stale_group_ids == b->n_stale_group_ids &&
           (a->stale == NULL || b->stale == NULL ||
            a->stale->doubts_restore_point == b->stale->doubts_restore_point);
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
    coordinator_withhold_lost_tails(c);
    const Flotilla__Archive__Header *previous = c->catalog.header;
    struct cut_plan_result result = cut_plan_finish(c->round.plan);
    Flotilla__Archive__Header h = next_header(c, previous);
    Flotilla__Archive__Gap *gaps[GAPS_MAX], gap;
    bool is_restore_point = result.consistency == FLOTILLA__ARCHIVE__CONSISTENCY__CONSISTENT;
    h.consistency = result.consistency;
    h.stale_groups = c->stale_groups = result.stale_groups;
    h.regressed_group_ids = result.regressed_group_ids;
    h.n_regressed_group_ids = result.regressed_groups;
    h.has_started_over = false;
    c->appended_bytes = result.appended_bytes;
    bool is_stale = result.consistency == FLOTILLA__ARCHIVE__CONSISTENCY__STALE;
    if (is_restore_point || is_stale) {
        h.stale_restore_point = h.number;
        h.settled_group_id = c->round.settled_group_id;
    }
    if (is_stale)
        make_stale_cut(c, &h, result.stale_group_ids);
    /* The running sweep spares only the groups that were stale when it began. */
    if (is_stale && c->failed_rounds >= LEADERLESS_ROUNDS && !remote_sweep_spares(c->remote_sweep, &h))
        coordinator_stop_remote_sweep(c);
    if (is_restore_point)
        make_restore_point(c, &h, gaps, &gap);
    /* Only a later full cut lets the earlier ones leave the bucket, so an idle cluster writes one too. */
    bool is_full =
        h.number - h.full_cut >= env_threshold(c->env, THRESHOLD_ARCHIVE, CHAIN_CUTS, SMALL_CHAIN_CUTS) ||
        (previous->number != h.full_cut && h.time_ms - h.full_cut_ms >= (int64_t)period_ms(c));
    /* A stale cut that only repeated the restore point would make a restore ask for no reason. */
    bool has_news = (is_restore_point || (is_stale && previous->restore_point != previous->number)) &&
                    (is_full || (is_stale && previous->restore_point != h.restore_point) ||
                     !have_same_staleness(previous, &h) || previous->consistency != h.consistency ||
                     previous->is_final != h.is_final || previous->settled_group_id != h.settled_group_id);
    result.cut.header = &h;
    if (result.cut.n_groups > 0 || result.cut.n_deleted_groups > 0 || has_news)
        write_cut(c, &result.cut, is_full);
    else
        complete_round(c);
}
