/* Implements ListOffsets: finds the start offset, the end offset, or the offset for a timestamp. */
#include "node/partition/internal.h"

#include "proto/util/memory.h"
#include <string.h>

/* Limit on concurrent timestamp searches per node. Each may occupy a worker thread and hold a decompressed
 * batch. */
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
    return partition_is_running(p) ? partition_read_error(status) : ERR_NOT_LEADER;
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

/* Stores the result of a search. If that record is removed, the offsets on both sides of it remain to be
 * searched, the lower ones first. Only the greatest timestamp can be among those. */
static void store_result(const struct partition *p, struct list_offset_req *req,
                         const struct log_find_req *find)
{
    if (find->offset < 0 || (req->offset >= 0 && find->timestamp_ms <= req->timestamp_ms))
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
    return req->offset < 0 || req->find.target_ms == OFFSET_MAX_TIMESTAMP;
}

static void search_next(struct broker *b);

static void on_found(struct log_find_req *find, int status)
{
    struct list_offset_req *req = container_of(find, struct list_offset_req, find);
    struct partition *p = req->partition;
    p->broker->searching--;
    status = translate(p, status);
    if (status == 0)
        store_result(p, req, find);
    bool continues = status == 0 && req->ranges.size > 0;
    if (continues)
        list_push(&p->broker->searches, &req->node);
    search_next(p->broker);
    if (continues)
        return;
    if (status == 0 && must_be_confirmed(req)) {
        status = raft_group_read_index(p->group, &req->read_index, on_found_confirmed);
        if (status == 0)
            return;
    }
    finish(req, status);
    partition_unref(p);
}

static int search(struct list_offset_req *req)
{
    struct partition *p = req->partition;
    if (!partition_is_running(p))
        return ERR_NOT_LEADER;
    struct offset_run range;
    if (req->ranges.size > 0) {
        req->ranges.size -= sizeof range;
        memcpy(&range, req->ranges.data + req->ranges.size, sizeof range);
    } else {
        /* Deleted records stay in the log until their segment is removed. */
        req->end_offset = partition_readable_end(p, req->isolation);
        range = (struct offset_run){partition_first_offset(p), req->end_offset};
    }
    int status = log_find_timestamp(raft_group_log(p->group), &req->find, req->target_ms, range.first,
                                    range.end, on_found);
    p->broker->searching += status == 0;
    return status;
}

static void search_next(struct broker *b)
{
    while (b->searching < SEARCHES_MAX && !list_empty(&b->searches)) {
        struct list_offset_req *req = LIST_ITEM(list_first(&b->searches), struct list_offset_req, node);
        struct partition *p = req->partition;
        list_remove(&req->node);
        int status = search(req);
        if (status == 0)
            continue;
        finish(req, translate(p, status));
        partition_unref(p);
    }
}

/* Starts the lookup. Returns 0 if it completes asynchronously, 1 if the result is already set, or an
 * error. */
static int start_lookup(struct partition *p, struct list_offset_req *req, int64_t timestamp_ms)
{
    if (timestamp_ms < OFFSET_MAX_TIMESTAMP)
        return ERR_INVALID_ARGUMENT;
    switch (timestamp_ms) {
    case OFFSET_START:
        req->offset = partition_first_offset(p);
        req->end_offset = partition_readable_end(p, req->isolation);
        return 1;
    case OFFSET_END:
        return raft_group_read_index(p->group, &req->read_index, on_end_confirmed);
    default:
        req->target_ms = timestamp_ms;
        if (p->broker->searching < SEARCHES_MAX)
            return search(req);
        list_push(&p->broker->searches, &req->node);
        return 0;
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
