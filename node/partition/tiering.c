/* The views of a partition that span both places, and the events that drive tiering. */
#include "node/cluster/metadata/archive/metadata_archive.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/partition/tiering_work.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    SEGMENTS_PER_LIMIT = 4,
    SEGMENT_BYTES_MIN = 1 << 20,
    SEGMENT_MS_MIN = 1000,
    TICK_MS = 1000,
    SAME_AS_TOTAL = -2,
};

/* ---- settings ---- */

bool tiering_is_on(const struct partition *p)
{
    return topic_config_is_tiered(&p->config) && !p->is_internal && !p->is_private;
}

bool tiering_is_involved(const struct partition *p)
{
    return tiering_is_on(p) || !remote_log_is_empty(&p->tiering.log);
}

/* Without a Location, no partition has remote records. A topic can have the setting all the same, because
 * the controller may not have reached the bucket yet. */
bool tiering_may_have_records(const struct partition *p)
{
    return !remote_log_is_empty(&p->tiering.log) ||
           (tiering_is_on(p) && metadata_archive(cluster_metadata(p->broker->cluster))->remote.len > 0);
}

int64_t tiering_local_bytes(const struct partition *p)
{
    const struct topic_config *c = &p->config;
    return c->local_retention_bytes == SAME_AS_TOTAL ? c->retention_bytes : c->local_retention_bytes;
}

int64_t tiering_local_ms(const struct partition *p)
{
    const struct topic_config *c = &p->config;
    return c->local_retention_ms == SAME_AS_TOTAL ? c->retention_ms : c->local_retention_ms;
}

static uint64_t capped(const struct partition *p, uint64_t setting, int64_t local_limit, uint64_t least)
{
    if (!tiering_is_on(p) || local_limit < 0)
        return setting;
    return min_u64(setting, max_u64((uint64_t)local_limit / SEGMENTS_PER_LIMIT, least));
}

uint64_t tiering_segment_bytes(const struct partition *p)
{
    return capped(p, p->config.segment_bytes, p->config.local_retention_bytes,
                  env_threshold(p->broker->env, THRESHOLD_REMOTE, SEGMENT_BYTES_MIN, 4096));
}

uint64_t tiering_segment_ms(const struct partition *p)
{
    return capped(p, p->config.segment_ms, p->config.local_retention_ms,
                  env_threshold(p->broker->env, THRESHOLD_REMOTE, SEGMENT_MS_MIN, 100));
}

/* ---- views ---- */

struct remote_source partition_remote(const struct partition *p)
{
    return (struct remote_source){p->broker->options.remote, p->raft_group_id, &p->tiering.log};
}

/* A follower can have a local log that begins above the end of its remote log, because its leader has evicted
 * more than the follower has applied. Missing segments therefore prove no deletion. */
int64_t tiering_kept_offset(const struct partition *p)
{
    const struct remote_log *remote = &p->tiering.log;
    int64_t local = log_start_offset(raft_group_log(p->group));
    if (env_sabotaged(p->broker->env, SABOTAGE_EVICTION_DELETES))
        return local;
    if (tiering_may_have_records(p) && !raft_group_is_ready_leader(p->group))
        return 0;
    bool has_history =
        !remote_log_is_empty(remote) && remote_log_end_offset(remote) > partition_committed_start_offset(p);
    return has_history ? min_i64(local, remote->first_offset) : local;
}

int64_t partition_local_start_offset(const struct partition *p)
{
    if (!partition_is_running(p))
        return 0;
    return max_i64(partition_start_offset(p), log_start_offset(raft_group_log(p->group)));
}

uint64_t partition_remote_bytes(const struct partition *p)
{
    return remote_log_bytes(&p->tiering.log);
}

uint64_t tiering_retained_bytes(const struct partition *p)
{
    const struct remote_log *remote = &p->tiering.log;
    int64_t start = partition_start_offset(p), end = remote_log_end_offset(remote);
    uint64_t first_byte = remote->first_byte;
    for (size_t i = 0; i < remote->count && remote->parts[i].end_offset <= start; i++)
        first_byte = remote->parts[i].end_byte;
    return remote_log_end_byte(remote) - first_byte +
           log_bytes_from(raft_group_log(p->group), max_i64(start, end));
}

uint64_t partition_upload_backlog_bytes(const struct partition *p)
{
    const struct tiering_work *w = p->tiering.work;
    if (w == NULL || !partition_is_running(p))
        return 0;
    const struct log *log = raft_group_log(p->group);
    int64_t from = max_i64(remote_log_end_offset(&p->tiering.log), partition_start_offset(p));
    return from < w->due_offset ? log_bytes_from(log, from) - log_bytes_from(log, w->due_offset) : 0;
}

/* ---- metrics ---- */

static double read_local_bytes(void *p)
{
    return (double)log_size_bytes(partition_storage(p));
}

static double read_remote_bytes(void *p)
{
    return (double)partition_remote_bytes(p);
}

static double read_local_start(void *p)
{
    return (double)partition_local_start_offset(p);
}

static double read_backlog_bytes(void *p)
{
    return (double)partition_upload_backlog_bytes(p);
}

static void add_metrics(struct tiering_work *w)
{
    static const struct {
        const char *name, *help;
        double (*read)(void *p);
    } gauges[TIERING_METRICS] = {
        {"flotilla_partition_local_bytes", "Size of this replica's segments, with remote storage",
         read_local_bytes},
        {"flotilla_partition_remote_bytes", "Size of the records in the bucket", read_remote_bytes},
        {"flotilla_partition_local_start_offset", "Offset of the first record on this replica's disk",
         read_local_start},
        {"flotilla_partition_upload_backlog_bytes",
         "Records beyond the local retention that are not in the bucket yet", read_backlog_bytes},
    };
    struct partition *p = w->partition;
    w->has_metrics = true;
    for (unsigned i = 0; i < TIERING_METRICS; i++) {
        metrics_add_gauge(p->broker->options.metrics, &w->metrics[i], gauges[i].name, gauges[i].help, NULL,
                          gauges[i].read, p);
        metrics_borrow_labels(&w->metrics[i], p->metrics.labels);
    }
}

/* ---- scheduling ---- */

struct tiering_work *tiering_work(struct partition *p)
{
    if (p->tiering.work == NULL) {
        p->tiering.work = memory_zalloc(sizeof *p->tiering.work);
        p->tiering.work->partition = p;
    }
    return p->tiering.work;
}

static void follow_term(struct tiering_work *w)
{
    uint64_t term = partition_leader_term(w->partition);
    if (term == w->term)
        return;
    w->term = term;
    w->claimed_sequence = 0;
    upload_stop(&w->upload);
    leader_reset(w);
}

static void on_tick(struct env_timer *timer)
{
    tiering_step_later(container_of(timer, struct tiering_work, tick));
}

static void tick_later(struct tiering_work *w)
{
    if (!env_timer_running(&w->tick))
        env_timer_start(w->partition->broker->env, &w->tick, TICK_MS * NS_PER_MS, on_tick);
}

/* Returns true if sealed segments may expire locally long before the next periodic check. */
static bool expires_soon(const struct tiering_work *w)
{
    const struct partition *p = w->partition;
    int64_t local_ms = tiering_local_ms(p);
    return tiering_is_on(p) && local_ms >= 0 && (uint64_t)local_ms < p->broker->options.retention_check_ms &&
           log_retention_offset(raft_group_log(p->group), 1, -1, p->high_watermark - 1) >
               max_i64(w->due_offset, partition_local_start_offset(p));
}

static void forget_damage(const struct partition *p)
{
    bool has_records = p->phase != PARTITION_CLOSING && !remote_log_is_empty(&p->tiering.log);
    if (p->broker->options.remote != NULL)
        remote_store_forget(p->broker->options.remote, p->raft_group_id,
                            has_records ? p->start_offset : INT64_MAX);
}

static void step(struct tiering_work *w, bool with_active)
{
    if (!w->has_metrics)
        add_metrics(w);
    follow_term(w);
    forget_damage(w->partition);
    eviction_step(w);
    if (w->term == 0)
        return;
    leader_measure(w, with_active);
    leader_step(w);
    /* A backlog may wait for the metadata or the store, which report no event. */
    if (w->retry_ns > env_now_ns(w->partition->broker->env) || expires_soon(w) ||
        partition_upload_backlog_bytes(w->partition) > 0)
        tick_later(w);
}

static void on_step(struct env_task *task)
{
    struct tiering_work *w = container_of(task, struct tiering_work, step);
    if (partition_is_running(w->partition))
        step(w, false);
}

void tiering_step_later(struct tiering_work *w)
{
    if (partition_is_running(w->partition))
        env_defer(w->partition->broker->env, &w->step, on_step);
}

/* ---- events ---- */

void tiering_apply_batch(struct partition *p, size_t size)
{
    enum { CHECKS_PER_CHUNK = 4 };
    struct tiering_work *w = p->tiering.work;
    if (w == NULL || w->term == 0 || !tiering_is_on(p))
        return;
    tick_later(w);
    w->unchecked_bytes += size;
    if (w->unchecked_bytes < leader_full_chunk_bytes(p) / CHECKS_PER_CHUNK)
        return;
    w->unchecked_bytes = 0;
    tiering_step_later(w);
}

int tiering_apply_entry(struct partition *p, const void *entry, size_t size)
{
    int status = remote_log_apply(&p->tiering.log, entry, size);
    if (status == 0 || status == ERR_UNSUPPORTED_VERSION)
        return status;
    LOG(p->broker->options.logger, LOG_WARN, "a change does not fit the remote log, and is ignored",
        "group=%s error=%s", p->name, error_name(status));
    return 0;
}

void tiering_note_start(struct partition *p)
{
    if (p->tiering.work != NULL)
        tiering_step_later(p->tiering.work);
}

void tiering_note_change(struct partition *p)
{
    if (p->tiering.work == NULL && !tiering_is_involved(p))
        return;
    struct tiering_work *w = tiering_work(p);
    follow_term(w);
    leader_reset(w);
    upload_stop(&w->repair);
    tiering_step_later(w);
    if (p->phase != PARTITION_CLOSING)
        return;
    forget_damage(p);
    env_task_stop(p->broker->env, &w->step);
    env_timer_stop(p->broker->env, &w->tick);
    env_timer_stop(p->broker->env, &w->poll);
    for (unsigned i = 0; i < TIERING_METRICS && w->has_metrics; i++)
        metrics_remove(&w->metrics[i]);
    w->has_metrics = false;
}

void tiering_check(struct partition *p)
{
    if (p->tiering.work == NULL && !tiering_is_involved(p))
        return;
    struct tiering_work *w = tiering_work(p);
    if (w->has_trim_failed)
        w->next_trim_offset = 0;
    w->has_trim_failed = false;
    step(w, true);
}

void tiering_close(struct partition *p)
{
    remote_log_close(&p->tiering.log);
    free(p->tiering.work);
}
