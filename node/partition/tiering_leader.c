/* The leader's decisions: what to upload, to evict and to trim. Each step decides anew from the replicated
 * state, so a failed or forgotten operation needs no cleanup except by the sweep. */
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/env/thresholds.h"
#include "node/partition/tiering_work.h"
#include "node/remote/chunk.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/backoff.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum { RETRY_MS = 500, RETRY_MAX_MS = 8000 };

static const struct remote_log *remote_of(const struct tiering_work *w)
{
    return &w->partition->tiering.log;
}

static void retry_later(struct tiering_work *w, unsigned doublings)
{
    w->retry_ns =
        env_now_ns(w->partition->broker->env) + backoff_delay(RETRY_MS, RETRY_MAX_MS, doublings) * NS_PER_MS;
}

static bool is_busy(const struct tiering_work *w)
{
    return w->upload != NULL || w->is_trimming || w->is_changing ||
           env_now_ns(w->partition->broker->env) < w->retry_ns;
}

void leader_reset(struct tiering_work *w)
{
    remote_req_stop(&w->trim);
    expiry_reset(&w->expiry);
    w->is_trimming = false;
    w->due_offset = w->headroom_offset = w->next_trim_offset = 0;
    w->retry_ns = w->failures = 0;
}

/* ---- proposals ---- */

static void on_changed(struct proposal *proposal, int status)
{
    struct tiering_work *w = container_of(proposal, struct tiering_work, change);
    (void)status;
    w->is_changing = false;
    tiering_step_later(w);
}

static void propose_change(struct tiering_work *w, const struct remote_change *change)
{
    struct bytes entry = {0};
    remote_change_encode(change, &entry);
    w->is_changing =
        raft_group_propose_state(w->partition->group, &w->change, entry.data, entry.size, on_changed) == 0;
    bytes_close(&entry);
    if (!w->is_changing)
        retry_later(w, 0);
}

static void on_evicted(struct proposal *proposal, int status)
{
    struct tiering_work *w = container_of(proposal, struct tiering_work, evict);
    (void)status;
    w->is_evicting = false;
    tiering_step_later(w);
}

/* ---- local retention ---- */

/* Returns 0 instead of the log's start offset, which eviction has already reached. */
static int64_t local_offset(const struct log *log, int64_t max_bytes, int64_t oldest_ms, int64_t limit)
{
    int64_t offset = log_retention_offset(log, max_bytes, oldest_ms, limit);
    return offset > log_start_offset(log) ? offset : 0;
}

/* Applies local limits, each of which may be -1. A segment is also old once the log has held it for `max_ms`,
 * so that a timestamp in the future cannot keep it and all later ones on the disk. */
static int64_t expired_offset(const struct partition *p, int64_t max_bytes, int64_t max_ms, int64_t limit)
{
    const struct log *log = raft_group_log(p->group);
    int64_t oldest_ms = retention_oldest_ms(p, max_ms);
    int64_t offset = local_offset(log, max_bytes, oldest_ms, limit);
    if (oldest_ms < 0)
        return offset;
    size_t count;
    struct log_segment_summary *segments = log_summarize(log, &count);
    for (const struct log_segment_summary *s = segments; s < segments + count && s->end_offset <= limit;
         s++) {
        if (s->end_offset <= max_i64(offset, s->base_offset))
            continue;
        if (s->held_ms > max_ms || (s->max_timestamp_ms >= 0 && s->max_timestamp_ms < oldest_ms))
            offset = s->end_offset;
        else if (s->max_timestamp_ms >= 0)
            break;
    }
    free(segments);
    return offset > log_start_offset(log) ? offset : 0;
}

void leader_measure(struct tiering_work *w, bool with_active)
{
    const struct partition *p = w->partition;
    if (!tiering_is_on(p))
        return;
    const struct log *log = raft_group_log(p->group);
    int64_t bytes = tiering_local_bytes(p), ms = tiering_local_ms(p);
    int64_t limit = with_active ? p->high_watermark : min_i64(p->high_watermark, log_end_offset(log) - 1);
    w->due_offset = max_i64(w->due_offset, expired_offset(p, bytes, ms, limit));
    w->headroom_offset = expired_offset(p, bytes < 0 ? -1 : bytes / 2, ms < 0 ? -1 : ms / 2, limit);
}

static void evict(struct tiering_work *w)
{
    struct partition *p = w->partition;
    int64_t limit = w->due_offset;
    if (!env_sabotaged(p->broker->env, SABOTAGE_EVICTED_EARLY))
        limit = remote_log_is_empty(remote_of(w)) ? 0 : min_i64(limit, remote_log_end_offset(remote_of(w)));
    int64_t offset = local_offset(raft_group_log(p->group), 0, -1, limit);
    if (!remote_log_is_empty(remote_of(w)) && w->hole_offset <= remote_log_end_offset(remote_of(w)))
        offset = max_i64(offset, w->hole_offset);
    if (w->is_evicting || offset <= max_i64(p->tiering.evicted_offset, partition_start_offset(p)))
        return;
    w->is_evicting =
        raft_group_propose_command(p->group, &w->evict, BATCH_CONTROL_EVICT, offset, on_evicted) == 0;
    if (!w->is_evicting)
        retry_later(w, 0);
}

/* ---- uploads ---- */

static size_t chunk_bytes_max(const struct partition *p)
{
    return env_threshold(p->broker->env, THRESHOLD_REMOTE, REMOTE_CHUNK_BYTES, 4096);
}

size_t leader_full_chunk_bytes(const struct partition *p)
{
    return min_size(chunk_bytes_max(p), tiering_segment_bytes(p));
}

void leader_note_uploaded(struct tiering_work *w, const struct remote_change *change, const char *failure)
{
    struct partition *p = w->partition;
    char quoted[ERROR_MESSAGE_SIZE];
    tiering_step_later(w);
    if (change == NULL) {
        if (w->failures == 0)
            LOG(p->broker->options.logger, LOG_WARN,
                "cannot upload to remote storage: the records stay local", "group=%s reason=%s", p->name,
                logger_quote(quoted, sizeof quoted, failure));
        retry_later(w, w->failures);
        w->failures++;
        return;
    }
    w->failures = 0;
    /* If remote storage was turned off meanwhile, a chunk is added only if it will be trimmed again. */
    if (p->config.wants_remote_storage || p->config.deletes_remote_on_disable ||
        !remote_log_is_empty(remote_of(w)))
        propose_change(w, change);
}

static bool start_page(struct tiering_work *w)
{
    const struct remote_log *remote = remote_of(w);
    size_t fanout = env_threshold(w->partition->broker->env, THRESHOLD_REMOTE, REMOTE_PAGE_PARTS, 3);
    size_t first = remote_log_full_run(remote, fanout);
    if (first < remote->count)
        upload_page(w, &remote->parts[first], fanout);
    return first < remote->count;
}

/* A stream that has become a tiered topic may still have to erase records, which the bucket would keep. */
static bool awaits_erasure(const struct partition *p)
{
    const struct removals *r = &p->removals;
    return remote_log_is_empty(&p->tiering.log) && partition_has_removals(p) &&
           r->state.erased_end > partition_start_offset(p) &&
           (r->state.erased.runs > 0 || p->cleaner.pass != NULL ||
            offset_set_from(&r->reclaimable, partition_start_offset(p)).first < r->state.erased_end);
}

static void start_chunk(struct tiering_work *w)
{
    struct partition *p = w->partition;
    const struct log *log = raft_group_log(p->group);
    int64_t start = partition_start_offset(p), stable = partition_last_stable_offset(p);
    int64_t from = remote_log_is_empty(remote_of(w)) ? start : remote_log_end_offset(remote_of(w));
    /* The start offset is committed first. The remote log could otherwise move it backwards. */
    if (start > p->start_offset || from >= stable || from < log_start_offset(log) || awaits_erasure(p))
        return;
    uint64_t rest = log_bytes_from(log, from);
    size_t full = leader_full_chunk_bytes(p);
    bool is_full = from < w->headroom_offset && rest - log_bytes_from(log, stable) >= full;
    if (!is_full && from >= w->due_offset)
        return;
    /* A leader that is behind catches up with larger chunks. */
    uint64_t wanted = rest - log_bytes_from(log, max_i64(from, max_i64(w->due_offset, w->headroom_offset)));
    upload_chunk(w, from, stable, min_size(max_size(wanted, full), chunk_bytes_max(p)));
}

/* The recovery of a lost majority can choose a replica whose local log does not continue its remote log. A
 * chunk without records joins the two, so that the older history is kept. Returns true if there is a gap. */
static bool close_gap(struct tiering_work *w)
{
    struct partition *p = w->partition;
    int64_t end = remote_log_end_offset(remote_of(w)), local = partition_local_start_offset(p);
    if (remote_log_is_empty(remote_of(w)) || end >= local || end <= partition_start_offset(p))
        return false;
    if (!remote_store_is_writable(p->broker->options.remote)) {
        retry_later(w, 0);
        return true;
    }
    if (w->failures == 0)
        LOG(p->broker->options.logger, LOG_ERROR, "records between the remote and the local log are lost",
            "group=%s from=%" PRId64 " to=%" PRId64, p->name, end, local);
    upload_chunk(w, end, local, leader_full_chunk_bytes(p));
    return true;
}

/* ---- trimming ---- */

static void propose_trim(struct tiering_work *w, int64_t first_offset, uint64_t first_byte)
{
    propose_change(w, &(struct remote_change){.kind = REMOTE_TRIM,
                                              .sequence = remote_of(w)->sequence + 1,
                                              .first_offset = first_offset,
                                              .first_byte = first_byte});
}

static void trim_all(struct tiering_work *w)
{
    propose_trim(w, remote_log_end_offset(remote_of(w)), remote_log_end_byte(remote_of(w)));
}

/* A failed search is repeated when the start offset moves, and by the periodic check. It must not hold up
 * uploads, because it may have met a damaged page. */
static void on_first_chunk(struct remote_req *req, int status)
{
    struct tiering_work *w = container_of(req, struct tiering_work, trim);
    w->is_trimming = false;
    tiering_step_later(w);
    if (status != 0 || !req->is_found) {
        w->next_trim_offset = w->partition->start_offset + 1;
        w->has_trim_failed = true;
    } else if (req->part.first_offset > remote_of(w)->first_offset) {
        propose_trim(w, req->part.first_offset, req->part.first_byte);
    } else {
        w->next_trim_offset = req->part.end_offset;
    }
}

/* Drops the chunks below the committed start offset. Returns true if it has started an operation. */
static bool start_trim(struct tiering_work *w)
{
    struct partition *p = w->partition;
    const struct remote_log *remote = remote_of(w);
    if (remote_log_is_empty(remote) || p->start_offset <= remote->first_offset)
        return false;
    const struct remote_part *last = NULL;
    for (size_t i = 0; i < remote->count && remote->parts[i].end_offset <= p->start_offset; i++)
        last = &remote->parts[i];
    if (last != NULL) {
        propose_trim(w, last->end_offset, last->end_byte);
        return true;
    }
    if (remote->parts->level == REMOTE_CHUNK || p->start_offset < w->next_trim_offset ||
        env_sabotaged(p->broker->env, SABOTAGE_REMOTE_TRIM_SKIPPED))
        return false;
    w->is_trimming = true;
    remote_find(partition_remote(p), &w->trim,
                (struct remote_query){.level = REMOTE_CHUNK, .from_offset = p->start_offset}, on_first_chunk);
    return true;
}

/* The controller accepts turning off only with remote.log.delete.on.disable, but that can be reset before a
 * leader has acted on it. The remote log then stays, unless the topic now needs its records on the disks. */
static bool must_discard(const struct topic_config *c)
{
    return !c->wants_remote_storage &&
           (c->deletes_remote_on_disable || topic_config_compacts(c) || topic_config_is_indexed(c) ||
            c->retention_policy != TOPIC_RETAIN_LIMITS);
}

/* Gives up the remote log, as remote.log.delete.on.disable asks. The start offset first moves to where every
 * replica still has the records. */
static void discard(struct tiering_work *w)
{
    struct partition *p = w->partition;
    int64_t start = max_i64(p->tiering.evicted_offset, partition_local_start_offset(p));
    if (start > p->start_offset) {
        retention_propose_start(p, start);
        retry_later(w, 0);
        return;
    }
    LOG(p->broker->options.logger, LOG_INFO, "remote storage is turned off: the remote records are deleted",
        "group=%s start=%" PRId64 " remote_bytes=%" PRIu64, p->name, start, partition_remote_bytes(p));
    trim_all(w);
}

/* An abandoned upload may have left an object, which the sweep keeps while its sequence number is unused. If
 * no other change is going to use that number, an empty trim does. */
static void retire_sequence(struct tiering_work *w)
{
    const struct remote_log *remote = remote_of(w);
    if (w->claimed_sequence > remote->sequence && !is_busy(w))
        propose_trim(w, remote->first_offset, remote->first_byte);
}

/* ---- the step ---- */

void leader_step(struct tiering_work *w)
{
    struct partition *p = w->partition;
    const struct cluster *cluster = p->broker->cluster;
    /* A leader that is behind on the metadata may not know that the settings have changed. */
    if (!cluster_is_active(cluster) || !cluster_metadata_current(cluster))
        return;
    bool writes = tiering_is_on(p) && remote_store_is_writable(p->broker->options.remote);
    if (writes)
        evict(w);
    if (is_busy(w))
        return;
    if (must_discard(&p->config)) {
        if (!remote_log_is_empty(remote_of(w)) && !w->is_evicting)
            discard(w);
    } else if (!start_trim(w) && !close_gap(w) && writes && !start_page(w)) {
        start_chunk(w);
    }
    retire_sequence(w);
}
