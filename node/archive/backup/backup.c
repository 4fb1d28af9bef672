/* Creates the backup, runs the coordinator while this node is the controller, and reports the status. */
#include "node/archive/backup/adopter.h"
#include "node/archive/backup/damage.h"
#include "node/archive/backup/internal.h"
#include "node/archive/backup/remote_losses.h"
#include "node/cluster/cluster.h"
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <math.h>
#include <stdlib.h>

enum { ROLE_CHECK_MS = 250, LAG_LIMIT_INTERVALS = 4, LAG_LIMIT_MIN_MS = 5000 };

/* ---- status ---- */

const Flotilla__Archive__Status *backup_status(const struct backup *b)
{
    return b->status;
}

void backup_set_status(struct backup *b, const Flotilla__Archive__Status *status)
{
    struct slice packed = archive_pack(&status->base);
    flotilla__archive__status__free_unpacked(b->status, NULL);
    b->status = memory_checked(flotilla__archive__status__unpack(NULL, packed.size, packed.data));
    slice_unref(&packed);
}

static int64_t lag_since(const struct backup *b, int64_t confirmed_ms)
{
    int64_t now_ms = cluster_time_ms(b->options.cluster);
    if (confirmed_ms <= 0 || confirmed_ms > now_ms + FUTURE_MAX_MS)
        return -1;
    return max_i64(now_ms - confirmed_ms, 0);
}

int64_t backup_lag_ms(const struct backup *b)
{
    return b->status->restore_point != 0 && damage_summarize(b).blocking == NULL
               ? lag_since(b, b->status->confirmed_ms)
               : -1;
}

int64_t backup_healthy_lag_ms(const struct backup *b)
{
    const archive_damage *damage = damage_summarize(b).blocking;
    return b->status->stale != NULL && (damage == NULL || damage->replaced_cut != 0)
               ? lag_since(b, b->status->stale->time_ms)
               : backup_lag_ms(b);
}

uint64_t backup_lag_limit_ms(const struct backup *b)
{
    return max_u64(LAG_LIMIT_INTERVALS * b->options.config->interval_ms, LAG_LIMIT_MIN_MS);
}

bool backup_is_expected(const struct backup *b)
{
    enum cluster_role role = metadata_archive(cluster_metadata(b->options.cluster))->role;
    return b->options.bucket != NULL && cluster_metadata_loaded(b->options.cluster) &&
           role_writes_cuts(role) && !clearance_is_reserved(b->clearance);
}

bool backup_is_current(const struct backup *b)
{
    int64_t lag_ms = lag_since(b, b->status->confirmed_ms);
    return lag_ms >= 0 && (uint64_t)lag_ms <= backup_lag_limit_ms(b);
}

bool backup_is_behind(const struct backup *b)
{
    return backup_is_expected(b) && !backup_is_current(b) &&
           env_now_ms(b->options.env) - b->expected_since_ms > backup_lag_limit_ms(b);
}

static double read_lag(void *data)
{
    int64_t lag_ms = backup_lag_ms(data);
    return lag_ms >= 0 ? (double)lag_ms / 1000 : (double)NAN;
}

static double read_healthy_lag(void *data)
{
    int64_t lag_ms = backup_healthy_lag_ms(data);
    return lag_ms >= 0 ? (double)lag_ms / 1000 : (double)NAN;
}

static double read_stale(void *data)
{
    return backup_healthy_lag_ms(data) >= 0 ? (double)backup_status(data)->stale_groups : (double)NAN;
}

static double read_behind(void *data)
{
    return backup_is_behind(data);
}

static double read_conflict(void *data)
{
    return backup_has_conflict(data);
}

static double read_claimed(void *data)
{
    return backup_is_claimed(data);
}

static double read_damaged(void *data)
{
    struct damage_summary damage = damage_summarize(data);
    return damage.blocking != NULL || damage.remote != NULL;
}

static double read_damaged_objects(void *data)
{
    return damage_summarize(data).count;
}

static double read_verification_age(void *data)
{
    const struct backup *b = data;
    int64_t age_ms = max_i64(cluster_time_ms(b->options.cluster) - b->status->verified_ms, 0);
    return b->status->verified_ms > 0 ? (double)age_ms / 1000 : (double)NAN;
}

static double read_window(void *data)
{
    const Flotilla__Archive__Status *s = backup_status(data);
    int64_t oldest_ms = damage_intact_since_ms(data);
    return oldest_ms > 0 && s->confirmed_ms >= oldest_ms ? (double)(s->confirmed_ms - oldest_ms) / 1000
                                                         : (double)NAN;
}

static double read_history_kept(void *data)
{
    const struct backup_options *o = &((const struct backup *)data)->options;
    const struct kept_history *h = &metadata_archive(cluster_metadata(o->cluster))->history;
    return h->window_ms > o->config->window_ms || h->offsets_ms > o->offsets_retention_ms;
}

static double read_live_bytes(void *data)
{
    return backup_lag_ms(data) >= 0 ? (double)backup_status(data)->live_bytes : (double)NAN;
}

static void add_metrics(struct backup *b)
{
    struct metrics *m = b->options.metrics;
    metrics_add_gauge(m, &b->metrics[0], "flotilla_backup_lag_seconds",
                      "How long acknowledged writes may be missing from the archive.", "", read_lag, b);
    metrics_add_gauge(m, &b->metrics[11], "flotilla_backup_healthy_lag_seconds",
                      "The backup lag of the partitions that are not stale.", "", read_healthy_lag, b);
    metrics_add_gauge(m, &b->metrics[12], "flotilla_backup_stale_partitions",
                      "Partitions that the last attempt could not archive.", "", read_stale, b);
    metrics_add_gauge(m, &b->metrics[1], "flotilla_backup_behind",
                      "1 if several intervals have passed without a restore point.", "", read_behind, b);
    metrics_add_gauge(m, &b->metrics[2], "flotilla_backup_window_seconds",
                      "How far back the archive can be restored.", "", read_window, b);
    metrics_add_gauge(m, &b->metrics[3], "flotilla_backup_live_bytes",
                      "Size of the data that a restore of the newest point downloads.", "", read_live_bytes,
                      b);
    metrics_add_counter(m, &b->metrics[4], "flotilla_backup_cuts_total",
                        "Cuts that this node has written as the controller.", "", &b->cuts);
    metrics_add_counter(m, &b->metrics[5], "flotilla_backup_failures_total",
                        "Attempts of this node, as the controller, that gave no restore point.", "",
                        &b->failures);
    metrics_add_gauge(m, &b->metrics[6], "flotilla_backup_conflict",
                      "1 if the archive belongs to another cluster.", "", read_conflict, b);
    metrics_add_gauge(m, &b->metrics[7], "flotilla_backup_claimed",
                      "1 if nothing is deleted from the archive, because another cluster may need it.", "",
                      read_claimed, b);
    metrics_add_gauge(m, &b->metrics[8], "flotilla_backup_damaged",
                      "1 if the newest restore point needs a damaged object.", "", read_damaged, b);
    metrics_add_gauge(m, &b->metrics[9], "flotilla_backup_damaged_objects",
                      "Entries in the list of damaged objects that any restore point needs.", "",
                      read_damaged_objects, b);
    metrics_add_gauge(m, &b->metrics[10], "flotilla_backup_verification_age_seconds",
                      "Time since the controller last finished reading the archive back.", "",
                      read_verification_age, b);
    metrics_add_gauge(m, &b->metrics[13], "flotilla_backup_history_kept",
                      "1 if this node's archive-window or offsets-retention is too short to apply.", "",
                      read_history_kept, b);
}

/* ---- life cycle ---- */

static void on_role_check(struct env_timer *timer)
{
    struct backup *b = container_of(timer, struct backup, role_timer);
    const struct raft_group *g = consensus_running_group(b->options.consensus, METADATA_GROUP_ID);
    uint64_t term =
        backup_is_expected(b) && g != NULL && raft_group_is_ready_leader(g) ? raft_group_term(g) : 0;
    if (!backup_is_expected(b))
        b->expected_since_ms = env_now_ms(b->options.env);
    if (b->coordinator != NULL && coordinator_term(b->coordinator) != term) {
        coordinator_destroy(b->coordinator);
        b->coordinator = NULL;
    }
    if (b->coordinator == NULL && term != 0)
        b->coordinator = coordinator_create(b, term);
    if (g != NULL && raft_group_is_ready_leader(g))
        backup_renew_former_claim(b);
    damage_keeper_poll(b->damage);
    remote_losses_poll(b);
    calls_expire(b);
    env_timer_start(b->options.env, timer, ROLE_CHECK_MS * NS_PER_MS, on_role_check);
}

struct backup *backup_create(const struct backup_options *options)
{
    struct backup *b = memory_zalloc(sizeof *b);
    b->options = *options;
    b->access = location_access_of(options->config, options->bucket);
    b->damage = damage_keeper_create(b);
    b->agent = agent_create(b);
    b->conductor = conductor_create(b);
    b->guard = guard_create(b);
    b->adopter = adopter_create(&b->options);
    backup_set_status(b, &(Flotilla__Archive__Status)FLOTILLA__ARCHIVE__STATUS__INIT);
    calls_start(b);
    b->clearance = clearance_create(b);
    b->standby_watch = standby_watch_create(b);
    if (options->bucket != NULL) {
        bucket_set_guard(options->bucket, backup_guard_object, b);
        add_metrics(b);
        on_role_check(&b->role_timer);
    }
    return b;
}

void backup_destroy(struct backup *b)
{
    env_timer_stop(b->options.env, &b->role_timer);
    if (b->coordinator != NULL)
        coordinator_destroy(b->coordinator);
    bucket_req_stop(&b->former_claim);
    damage_keeper_destroy(b->damage);
    adopter_destroy(b->adopter);
    guard_destroy(b->guard);
    agent_destroy(b->agent);
    standby_watch_destroy(b->standby_watch);
    clearance_destroy(b->clearance);
    conductor_destroy(b->conductor);
    calls_stop(b);
    if (b->options.bucket != NULL)
        bucket_set_guard(b->options.bucket, NULL, NULL);
    for (size_t i = 0; b->options.bucket != NULL && i < sizeof b->metrics / sizeof b->metrics[0]; i++)
        metrics_remove(&b->metrics[i]);
    flotilla__archive__status__free_unpacked(b->status, NULL);
    free(b);
}
