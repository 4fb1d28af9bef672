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

/* Stores the search result, adjusted for records that were deleted while the search ran. */
static void store_result(const struct partition *p, struct list_offset_req *req,
                         const struct log_find_req *find)
{
    int64_t start = partition_start_offset(p);
    bool deleted = find->offset >= 0 && find->offset < start;
    req->offset = deleted ? start : find->offset;
    req->timestamp_ms = find->timestamp_ms;
    if (deleted &&
        (start >= partition_readable_end(p, req->isolation) || find->target_ms == OFFSET_MAX_TIMESTAMP))
        req->offset = req->timestamp_ms = -1;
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
    search_next(p->broker);
    status = translate(p, status);
    if (status == 0)
        store_result(p, req, find);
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
    req->end_offset = partition_readable_end(p, req->isolation);
    /* Search from the start offset, because deleted records stay in the log until their segment is
     * removed. */
    int status = log_find_timestamp(raft_group_log(p->group), &req->find, req->target_ms,
                                    partition_start_offset(p), req->end_offset, on_found);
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
        req->offset = partition_start_offset(p);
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
