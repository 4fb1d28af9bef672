/* Applies retention.bytes and retention.ms to a remote log and the local records above it.
 *
 * The parts in the snapshot give a first result without the bucket, so retention continues during an outage.
 * A search then refines it to a block, which is never larger than a segment. */
#include "node/env/sabotage.h"
#include "node/partition/tiering_work.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"

void expiry_reset(struct remote_expiry *e)
{
    remote_req_stop(&e->req);
    *e = (struct remote_expiry){0};
}

/* ---- the search ---- */

static void on_found(struct remote_req *req, int status);

static void find(struct tiering_work *w, struct remote_query query)
{
    remote_find(partition_remote(w->partition), &w->expiry.req, query, on_found);
}

static void report(struct tiering_work *w)
{
    w->expiry.phase = EXPIRY_REPORTING;
    retention_check(w->partition);
    w->expiry.phase = EXPIRY_IDLE;
}

static bool needs_size_search(const struct remote_expiry *e)
{
    return e->excess_byte > 0 && e->excess_byte >= e->kept_by_size.end_byte;
}

static bool needs_age_search(const struct remote_expiry *e, int64_t start)
{
    return e->oldest_ms >= 0 &&
           (e->kept_by_age.end_offset <= start || e->kept_by_age.max_timestamp_ms < e->oldest_ms);
}

static void search_by_age(struct tiering_work *w)
{
    struct remote_expiry *e = &w->expiry;
    e->low = partition_start_offset(w->partition);
    if (!needs_age_search(e, e->low)) {
        report(w);
        return;
    }
    e->phase = EXPIRY_BY_AGE;
    e->young_offset = remote_log_end_offset(&w->partition->tiering.log);
    find(w,
         (struct remote_query){.from_offset = e->low, .has_timestamp = true, .timestamp_ms = e->oldest_ms});
}

/* A block without timestamps expires with its successor, as a segment does. The result is therefore the end
 * of the last block below young_offset that has a timestamp. That end lies between `low` and the end of the
 * block at `high`, and the first probe nearly always finds it. */
static void probe(struct tiering_work *w, int64_t offset)
{
    struct remote_expiry *e = &w->expiry;
    if (e->low >= e->high) {
        e->age_offset = max_i64(e->age_offset, e->low);
        e->kept_by_age = e->young;
        report(w);
        return;
    }
    e->phase = EXPIRY_BY_LAST_TIMESTAMP;
    e->probe = offset;
    find(w, (struct remote_query){.from_offset = offset, .has_timestamp = true});
}

static void on_found(struct remote_req *req, int status)
{
    struct tiering_work *w = container_of(req, struct tiering_work, expiry.req);
    struct remote_expiry *e = &w->expiry;
    if (status != 0) {
        report(w);
    } else if (e->phase == EXPIRY_BY_SIZE) {
        if (req->is_found) {
            e->kept_by_size = req->part;
            e->size_offset = req->part.first_offset;
        }
        search_by_age(w);
    } else if (e->phase == EXPIRY_BY_AGE) {
        e->young = req->is_found ? req->part : (struct remote_part){0};
        e->high = e->young_offset = req->is_found ? req->part.first_offset : e->young_offset;
        probe(w, e->high - 1);
    } else {
        if (req->is_found && req->part.first_offset < e->young_offset)
            e->low = req->part.end_offset;
        else
            e->high = e->probe;
        probe(w, e->low + (e->high - e->low) / 2);
    }
}

static void search(struct tiering_work *w, uint64_t excess_byte, int64_t oldest_ms)
{
    struct remote_expiry *e = &w->expiry;
    int64_t start = partition_start_offset(w->partition);
    if (e->phase != EXPIRY_IDLE)
        return;
    e->excess_byte = excess_byte;
    e->oldest_ms = oldest_ms;
    if (needs_size_search(e)) {
        e->phase = EXPIRY_BY_SIZE;
        find(w, (struct remote_query){.from_offset = start, .byte = excess_byte + 1});
    } else if (needs_age_search(e, start)) {
        search_by_age(w);
    }
}

/* ---- the limits ---- */

/* Returns the position in the remote log below which all bytes exceed the limit, or 0. */
static uint64_t excess_byte_of(const struct partition *p, int64_t max_bytes)
{
    const struct remote_log *remote = &p->tiering.log;
    const struct log *log = raft_group_log(p->group);
    uint64_t local = env_sabotaged(p->broker->env, SABOTAGE_REMOTE_BYTES_TWICE)
                         ? log_size_bytes(log)
                         : log_bytes_from(log, remote_log_end_offset(remote));
    if (max_bytes < 0 || remote_log_bytes(remote) + local <= (uint64_t)max_bytes)
        return 0;
    return remote_log_end_byte(remote) + local - (uint64_t)max_bytes;
}

/* The log's own start offset is no result, because eviction moves it. */
static int64_t raise_by_segments(const struct partition *p, int64_t offset, int64_t max_bytes,
                                 int64_t oldest_ms, int64_t limit_offset)
{
    const struct log *log = raft_group_log(p->group);
    int64_t local = log_retention_offset(log, max_bytes, oldest_ms, limit_offset);
    return local > log_start_offset(log) ? max_i64(offset, local) : offset;
}

static int64_t size_offset(const struct partition *p, int64_t max_bytes, uint64_t excess_byte)
{
    const struct remote_log *remote = &p->tiering.log;
    int64_t offset = 0;
    if (excess_byte == 0)
        return 0;
    for (size_t i = 0; i < remote->count; i++) {
        if (remote->parts[i].end_byte > excess_byte)
            return offset;
        offset = remote->parts[i].end_offset;
    }
    return raise_by_segments(p, offset, max_bytes, -1, p->high_watermark);
}

static int64_t age_offset(const struct partition *p, int64_t oldest_ms, int64_t held_offset)
{
    const struct remote_log *remote = &p->tiering.log;
    int64_t offset = 0;
    for (size_t i = 0; i < remote->count; i++) {
        const struct remote_part *part = &remote->parts[i];
        if (part->max_timestamp_ms >= oldest_ms)
            return offset;
        /* The part may end with blocks without timestamps, so only the search can delete it. */
        if (part->max_timestamp_ms >= 0)
            offset = part->first_offset;
    }
    return raise_by_segments(p, offset, -1, oldest_ms, held_offset);
}

int64_t tiering_retention_offset(struct partition *p, int64_t max_bytes, int64_t oldest_ms,
                                 int64_t held_offset)
{
    struct tiering_work *w = tiering_work(p);
    uint64_t excess_byte = excess_byte_of(p, max_bytes);
    int64_t offset = max_i64(w->expiry.size_offset, size_offset(p, max_bytes, excess_byte));
    if (oldest_ms >= 0) {
        int64_t by_age = max_i64(w->expiry.age_offset, age_offset(p, oldest_ms, held_offset));
        offset = max_i64(offset, min_i64(by_age, held_offset));
    }
    search(w, excess_byte, oldest_ms);
    return offset;
}

/* A part may be large, so the blocks at which the last search has stopped refine the result. */
int64_t tiering_endangered_end(const struct partition *p, int64_t max_bytes, int64_t oldest_ms,
                               int64_t held_offset)
{
    const struct remote_expiry none = {0}, *e = p->tiering.work != NULL ? &p->tiering.work->expiry : &none;
    const uint64_t excess_byte = excess_byte_of(p, max_bytes);
    int64_t by_size = size_offset(p, max_bytes, excess_byte), by_age = 0;
    if (excess_byte >= e->kept_by_size.end_byte)
        by_size = max_i64(by_size, e->kept_by_size.end_offset);
    if (oldest_ms < 0)
        return by_size;

    const struct remote_log *remote = &p->tiering.log;
    for (size_t i = 0; i < remote->count && remote->parts[i].max_timestamp_ms < oldest_ms; i++)
        by_age = remote->parts[i].end_offset;
    if (e->kept_by_age.max_timestamp_ms < oldest_ms)
        by_age = max_i64(by_age, e->kept_by_age.end_offset);
    by_age = max_i64(by_age, age_offset(p, oldest_ms, held_offset));
    return max_i64(by_size, min_i64(by_age, held_offset));
}
