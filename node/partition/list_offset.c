/* Implements ListOffsets: finds the start offset, the end offset, or the offset for a timestamp. */
#include "node/partition/internal.h"

#include "node/partition/remote_call.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

/* Limit on a node's concurrent timestamp searches of the disk. Each may occupy a worker thread and hold a
 * decompressed batch. Searches of the bucket are limited by the budget of its cache instead. */
enum { SEARCHES_MAX = 4 };

static void on_done(struct env_task *task)
{
    struct list_offset_req *req = container_of(task, struct list_offset_req, task);
    req->cb(req, req->status);
}

static void finish(struct list_offset_req *req, int status)
{
    req->status = status;
    bytes_close(&req->ranges);
    env_defer(req->partition->broker->env, &req->task, on_done);
}

/* Returns the error for the client. The log cancels its searches when it closes, which becomes
 * ERR_NOT_LEADER. */
static int translate(const struct partition *p, int status)
{
    return partition_is_running(p) ? partition_read_error(p, -1, status) : ERR_NOT_LEADER;
}

static void on_end_confirmed(struct read_index_req *read_index, int status)
{
    struct list_offset_req *req = container_of(read_index, struct list_offset_req, read_index);
    struct partition *p = req->partition;
    status = translate(p, status);
    if (status == 0)
        req->offset = req->end_offset = partition_readable_end(p, req->isolation);
    finish(req, status);
    partition_unref(p);
}

static void push_range(struct list_offset_req *req, int64_t first, int64_t end)
{
    if (first < end)
        bytes_append(&req->ranges, &(struct offset_run){first, end}, sizeof(struct offset_run));
}

static bool is_better(const struct list_offset_req *req, const struct log_find_req *find)
{
    if (find->offset < 0 || req->offset < 0)
        return find->offset >= 0;
    if (req->target_ms == OFFSET_MAX_TIMESTAMP && find->timestamp_ms != req->timestamp_ms)
        return find->timestamp_ms > req->timestamp_ms;
    return find->offset < req->offset;
}

/* Stores the result of a search. If that record is removed, the offsets on both sides of it remain to be
 * searched, the lower ones first. Only the greatest timestamp can be among those. */
static void store_result(const struct partition *p, struct list_offset_req *req,
                         const struct log_find_req *find)
{
    if (!is_better(req, find))
        return;
    if (!partition_is_removed(p, REMOVALS_COMMITTED, find->offset)) {
        req->offset = find->offset;
        req->timestamp_ms = find->timestamp_ms;
        return;
    }
    struct offset_run run = offset_set_from(&p->removals.state.removed, find->offset);
    push_range(req, partition_next_kept(p, REMOVALS_COMMITTED, find->offset), find->limit_offset);
    if (req->target_ms == OFFSET_MAX_TIMESTAMP && run.first <= find->offset)
        push_range(req, partition_next_kept(p, REMOVALS_COMMITTED, find->from_offset), run.first);
}

static void on_found_confirmed(struct read_index_req *read_index, int status)
{
    struct list_offset_req *req = container_of(read_index, struct list_offset_req, read_index);
    struct partition *p = req->partition;
    finish(req, translate(p, status));
    partition_unref(p);
}

/* Returns true if the result needs a leadership check. The first record at or after a timestamp is the same
 * on every leader. A deposed leader may lack newer records, however, so it cannot be trusted to report "no
 * such record" or the maximum timestamp. */
static bool must_be_confirmed(const struct list_offset_req *req)
{
    return req->offset < 0 || req->target_ms == OFFSET_MAX_TIMESTAMP;
}

static void advance(struct list_offset_req *req, int status);

/* ---- searching the bucket ---- */

struct remote_search {
    struct remote_call call;
    struct list_offset_req *req;
    struct offset_run range;
};

static void on_found_remotely(struct remote_call *call, int status)
{
    struct remote_search *s = container_of(call, struct remote_search, call);
    struct list_offset_req *req = s->req;
    const struct log_find_req find = {.offset = call->req.is_found ? call->req.offset : -1,
                                      .timestamp_ms = call->req.timestamp_ms,
                                      .from_offset = s->range.first,
                                      .limit_offset = s->range.end};
    free(s);
    if (status == 0 && find.offset >= 0 && partition_is_deleted(req->partition, find.offset))
        push_range(req, find.from_offset, find.limit_offset);
    else if (status == 0)
        store_result(req->partition, req, &find);
    advance(req, status);
}

/* Returns false if the summaries in memory show that the range cannot improve the result. */
static bool may_be_remote(const struct list_offset_req *req, struct offset_run range)
{
    const struct remote_log *log = &req->partition->tiering.log;
    int64_t least_ms = req->target_ms == OFFSET_MAX_TIMESTAMP ? req->timestamp_ms : req->target_ms;
    for (size_t i = 0; i < log->count && log->parts[i].first_offset < range.end; i++)
        if (log->parts[i].end_offset > range.first && log->parts[i].max_timestamp_ms >= least_ms)
            return true;
    return false;
}

static void search_bucket(struct list_offset_req *req, struct offset_run range)
{
    struct remote_search *s = memory_zalloc(sizeof *s);
    uint32_t wait_ms = req->bucket_wait_ms > 0 ? req->bucket_wait_ms : BUCKET_WAIT_MS;
    s->req = req;
    s->range = range;
    const struct remote_source source =
        remote_call_begin(req->partition, &s->call, wait_ms, on_found_remotely);
    s->call.req.owner = req->find.owner;
    remote_find_timestamp(source, &s->call.req, req->target_ms, range.first, range.end, remote_call_end);
}

/* ---- searching the disk ---- */

static void on_found(struct log_find_req *find, int status)
{
    struct list_offset_req *req = container_of(find, struct list_offset_req, find);
    struct partition *p = req->partition;
    struct broker *b = p->broker;
    b->searching--;
    if (status == 0 && partition_is_running(p)) {
        store_result(p, req, find);
        /* The log skips the segments that were evicted during the search. */
        if (!remote_log_is_empty(&p->tiering.log))
            push_range(req, find->from_offset, min_i64(partition_local_start_offset(p), find->limit_offset));
    }
    while (b->searching < SEARCHES_MAX && !list_empty(&b->searches)) {
        struct list_offset_req *next = LIST_ITEM(list_first(&b->searches), struct list_offset_req, node);
        list_remove(&next->node);
        advance(next, 0);
    }
    advance(req, status);
}

/* Returns 0 if the search has started or waits for a place. */
static int search_disk(struct list_offset_req *req, struct offset_run range)
{
    struct partition *p = req->partition;
    if (p->broker->searching == SEARCHES_MAX) {
        push_range(req, range.first, range.end);
        list_push(&p->broker->searches, &req->node);
        return 0;
    }
    int status = log_find_timestamp(raft_group_log(p->group), &req->find, req->target_ms, range.first,
                                    range.end, on_found);
    p->broker->searching += status == 0;
    return status;
}

/* ---- the order of the searches ---- */

/* Takes the next range, which lies either on the disk or below it, and can be empty. The greatest timestamp
 * is usually on the disk, so that is searched first, which often spares the bucket. */
static struct offset_run pop_range(struct list_offset_req *req)
{
    const struct partition *p = req->partition;
    struct offset_run range;
    req->ranges.size -= sizeof range;
    memcpy(&range, req->ranges.data + req->ranges.size, sizeof range);
    /* Deleted records stay in the log until their segment is removed. */
    range.first = max_i64(range.first, partition_first_offset(p));
    if (req->offset >= 0 && req->target_ms != OFFSET_MAX_TIMESTAMP)
        range.end = min_i64(range.end, req->offset);
    int64_t boundary = partition_local_start_offset(p);
    if (boundary <= range.first || boundary >= range.end)
        return range;
    if (req->target_ms == OFFSET_MAX_TIMESTAMP) {
        push_range(req, range.first, boundary);
        return (struct offset_run){boundary, range.end};
    }
    push_range(req, boundary, range.end);
    return (struct offset_run){range.first, boundary};
}

/* Starts the next search. Returns 0, 1 if none is left, or an error. */
static int search(struct list_offset_req *req)
{
    while (req->ranges.size > 0) {
        struct offset_run range = pop_range(req);
        if (range.first >= range.end)
            continue;
        if (!partition_is_remote(req->partition, range.first))
            return search_disk(req, range);

        const struct offset_run lost =
            offset_set_within(&req->partition->lost_offsets.given_up, range.first, range.end);
        if (lost.first < lost.end) {
            push_range(req, lost.end, range.end);
            push_range(req, range.first, lost.first);
        } else if (may_be_remote(req, range)) {
            search_bucket(req, range);
            return 0;
        }
    }
    if (!must_be_confirmed(req))
        return 1;
    return raft_group_read_index(req->partition->group, &req->read_index, on_found_confirmed);
}

static void advance(struct list_offset_req *req, int status)
{
    struct partition *p = req->partition;
    status = translate(p, status);
    if (status == 0 && (status = search(req)) == 0)
        return;
    finish(req, status == 1 ? 0 : translate(p, status));
    partition_unref(p);
}

/* Starts the lookup. Returns 0 if it completes asynchronously, 1 if the result is already set, or an
 * error. */
static int start_lookup(struct partition *p, struct list_offset_req *req, int64_t timestamp_ms)
{
    if (timestamp_ms < OFFSET_LAST_REMOTE)
        return ERR_INVALID_ARGUMENT;
    int64_t remote_end = remote_log_end_offset(&p->tiering.log);
    req->end_offset = partition_readable_end(p, req->isolation);
    switch (timestamp_ms) {
    case OFFSET_START:
        req->offset = partition_first_offset(p);
        return 1;
    case OFFSET_LOCAL_START:
        req->offset = max_i64(partition_first_offset(p), partition_local_start_offset(p));
        return 1;
    case OFFSET_LAST_REMOTE:
        if (!remote_log_is_empty(&p->tiering.log) && remote_end > partition_start_offset(p))
            req->offset = remote_end - 1;
        return 1;
    case OFFSET_END:
        return raft_group_read_index(p->group, &req->read_index, on_end_confirmed);
    default:
        req->target_ms = timestamp_ms;
        push_range(req, partition_first_offset(p), req->end_offset);
        return search(req);
    }
}

void partition_list_offset(struct partition *p, struct list_offset_req *req, int64_t timestamp_ms,
                           void (*cb)(struct list_offset_req *req, int status))
{
    req->offset = -1;
    req->timestamp_ms = -1;
    req->end_offset = -1;
    req->cb = cb;
    bytes_init(&req->ranges);
    memset(&req->task, 0, sizeof req->task);
    req->partition = p;

    uint32_t leader_id;
    int status = partition_check_leader(p, &leader_id, &req->leader_epoch);
    if (status == 0)
        status = start_lookup(p, req, timestamp_ms);
    if (status == 0)
        partition_ref(p);
    else
        finish(req, status == 1 ? 0 : status);
}
