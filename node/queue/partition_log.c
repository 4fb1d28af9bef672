/* Implements the queue log as a partition extension (node/partition/extension.h).
 *
 * The Raft group reports a change of role only after libraft has returned, and libraft can lose leadership
 * and apply the successor's entries in one call. Every apply therefore checks the leader's term first. */
#include "node/queue/partition_log.h"

#include "node/base/assert.h"
#include "node/cluster/replicas/leadership.h"
#include "node/env/sabotage.h"
#include "node/partition/abort_set.h"
#include "node/partition/cleaner/cleaner.h"
#include "node/partition/extension.h"
#include "node/partition/gate.h"
#include "node/partition/removal.h"
#include "node/partition/tiering.h"
#include "node/partition/transactions.h"
#include "node/queue/log/holes.h"
#include "node/queue/stream/stream_call.h"
#include "node/queue/stream/stream_index.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct partition_log {
    struct queue_log log;
    struct partition *partition;
    struct partition_log_owner *owner;
    struct partition_observer observer;
    uint64_t leader_term; /* The term that the listener knows this replica to lead, or 0. */
    bool needs_plan;      /* A batch was proposed since the last `plan`. */
    int apply_status;     /* Once the listener has rejected an entry, it receives no further ones. */
    char directory[];
};

static struct partition *partition_of(const struct queue_log *log)
{
    return container_of(log, struct partition_log, log)->partition;
}

/* ---- reads ---- */

/* All queues of a partition share a few reads, so one must not wait long for the bucket. The download
 * continues, and the caller's next attempt finds the records. */
enum { READ_BUCKET_WAIT_MS = 250 };
#define STALLED_NS UINT64_C(1000000000) /* It spans the time until that attempt fails too. */

/* A read has its own memory, because a worker may still use it after the caller has canceled the request. */
struct pending_read {
    struct queue_read *read; /* NULL after a cancellation. */
    struct queue_log *log;
    struct partition *partition;
    int64_t offset;
    size_t max_bytes;
    struct log_fragment fragment;
    bool is_uncommitted;
    bool is_reading; /* The partition owns `source` and `req` until its callback. */
    int status;
    struct partition_read source;
    struct log_read_req req;
    struct slice *filled; /* Replaces the slices of `req` unless it is NULL. */
    unsigned filled_count;
    struct throttle_req permit;
    struct env_task task;
};

static void read_destroy(struct pending_read *r)
{
    for (unsigned i = 0; i < r->req.n; i++)
        slice_unref(&r->req.slices[i]);
    for (unsigned i = 0; i < r->filled_count; i++)
        slice_unref(&r->filled[i]);
    free(r->filled);
    partition_read_close(&r->source);
    free(r);
}

static void on_read_due(struct env_task *task)
{
    struct pending_read *r = container_of(task, struct pending_read, task);
    r->read->private_ = NULL;
    if (r->filled != NULL)
        r->read->cb(r->read, 0, r->filled, r->filled_count);
    else
        r->read->cb(r->read, r->status, r->req.slices, r->status == 0 ? r->req.n : 0);
    read_destroy(r);
}

static bool is_aborted(void *aborts, const struct batch_header *header)
{
    return abort_set_has(aborts, header);
}

/* Runs as soon as the read completes, because compaction can remove the abort markers later. Returns 0, or an
 * error if the log may have lost them already. */
static int fill_holes(struct pending_read *r)
{
    struct abort_set aborts = {0};
    const struct stable_read read = {r->offset,
                                     r->req.slices,
                                     r->req.n,
                                     is_aborted,
                                     &aborts,
                                     r->log->skips,
                                     partition_start_offset(r->partition)};
    const bool has_holes = holes_are_possible(&read);
    if (!has_holes && offset_set_count(read.skips, r->offset, r->req.next_offset) == 0)
        return 0;
    const struct log *log = partition_storage(r->partition);
    if (log == NULL)
        return ERR_CANCELED;
    if (r->offset < partition_start_offset(r->partition))
        return ERR_OFFSET_OUT_OF_RANGE;
    if (log_end_offset(log) < partition_high_watermark(r->partition))
        return ERR_REPLICA_FAILED;
    r->log->has_holes |= has_holes;
    int status = 0;
    enum sabotage sabotage = r->log->is_private ? SABOTAGE_QUEUE_TXN_SENDS_EARLY : SABOTAGE_ABORTED_QUEUED;
    if (!r->is_uncommitted && !env_sabotaged(partition_env(r->partition), sabotage))
        status = abort_set_load(&aborts, &r->source);
    if (status == 0)
        r->filled = holes_fill(&read, &r->filled_count);
    abort_set_close(&aborts);
    return status;
}

static void on_read_admitted(struct throttle_req *permit);

static void read_finish(struct pending_read *r, int status)
{
    struct throttle *throttle = partition_throttle(r->partition);
    throttle_release(throttle, &r->permit, r->req.size);
    if (r->read == NULL) {
        read_destroy(r);
    } else if (status == 0 && r->req.needs_disk) {
        if (throttle_acquire(throttle, &r->permit, THROTTLE_NORMAL, r->max_bytes, on_read_admitted))
            on_read_admitted(&r->permit);
    } else {
        ASSERT(status != 0 || r->req.n > 0);
        if (status == ERR_REMOTE_UNAVAILABLE)
            r->log->stalled_until_ns = env_now_ns(r->log->env) + STALLED_NS;
        r->status = status == 0 ? fill_holes(r) : status;
        env_defer(partition_env(r->partition), &r->task, on_read_due);
    }
}

static void on_read(struct partition_read *source, int status)
{
    struct pending_read *r = container_of(source, struct pending_read, source);
    const struct log_read_req *req = &r->req;
    r->is_reading = false;
    /* A repair has truncated the log during the read. */
    read_finish(r, status == 0 && req->n == 0 && !req->needs_disk ? ERR_REPLICA_FAILED : status);
}

/* Returns 0 if the replica can read the offset. */
static int read_check(const struct partition *p, int64_t offset, int64_t end)
{
    const struct log *log = partition_storage(p);
    if (log == NULL)
        return ERR_CANCELED;
    if (partition_is_deleted(p, offset) || offset >= end)
        return ERR_OFFSET_OUT_OF_RANGE;
    /* The log of a replica that is being repaired can end below its high watermark. */
    return offset < log_end_offset(log) ? 0 : ERR_REPLICA_FAILED;
}

static void read_start(struct pending_read *r, bool may_use_disk)
{
    struct partition *p = r->partition;
    int64_t end = r->is_uncommitted ? partition_high_watermark(p) : partition_last_stable_offset(p);
    int status = read_check(p, r->offset, end);
    r->source = (struct partition_read){.result = &r->req,
                                        .may_use_disk = may_use_disk,
                                        .permit = &r->permit,
                                        .fragment = r->fragment.count > 0 ? &r->fragment : NULL,
                                        .bucket_wait_ms = READ_BUCKET_WAIT_MS};
    if (status == 0)
        status = partition_read(p, &r->source, r->offset, end, r->max_bytes, on_read);
    if (status == 0)
        r->is_reading = true;
    else
        on_read(&r->source, status == 1 ? 0 : status);
}

static void on_read_admitted(struct throttle_req *permit)
{
    read_start(container_of(permit, struct pending_read, permit), true);
}

static void op_read(struct queue_log *log, struct queue_read *read, int64_t offset, size_t max_bytes,
                    bool is_background)
{
    struct pending_read *r = memory_zalloc(sizeof *r);
    r->read = read;
    r->log = log;
    r->partition = partition_of(log);
    r->offset = offset;
    r->max_bytes = max_bytes;
    r->req.owner = log->turn_owner;
    r->is_uncommitted = read->is_uncommitted;
    if (read->fragment != NULL)
        r->fragment = *read->fragment;
    read->private_ = r;
    read_start(r, !is_background);
}

static void op_stop_read(struct queue_log *log, struct queue_read *read)
{
    struct pending_read *r = read->private_;
    if (r == NULL)
        return;
    read->private_ = NULL;
    r->read = NULL;
    if (r->is_reading && !partition_read_try_stop(&r->source))
        return;
    env_task_stop(log->env, &r->task);
    read_finish(r, ERR_CANCELED);
}

/* ---- kept entries ---- */

static bool op_ref(struct queue_log *log)
{
    if (partition_storage(partition_of(log)) == NULL)
        return false;
    partition_ref(partition_of(log));
    return true;
}

static void op_unref(struct queue_log *log)
{
    partition_unref(partition_of(log));
}

static void op_count_loading(struct queue_log *log, int change)
{
    consensus_count_loading(partition_consensus(partition_of(log)), log->id, change);
}

static void op_yield_leadership(struct queue_log *log)
{
    cluster_yield_leadership(partition_cluster(partition_of(log)), log->id);
}

struct entry_read {
    struct log_range_req req;
    queue_entry_cb *cb;
};

static void on_entry_read(struct log_range_req *req, int status)
{
    struct entry_read *r = container_of(req, struct entry_read, req);
    const struct slice *bytes = &req->bytes;
    struct batch_header header;
    struct batch_control control = {0};
    if (status == 0 &&
        (batch_header_decode(bytes->data, bytes->size, bytes->size, &header) != 0 ||
         !batch_is_control(&header) || batch_control_decode(bytes->data, header.size, &control) != 0 ||
         control.type != BATCH_CONTROL_STATE))
        status = ERR_NOT_FOUND;
    r->cb(req->data, status, control.payload, control.payload_size);
    slice_unref(&req->bytes);
    free(r);
}

static void op_read_entry(struct queue_log *log, uint64_t index, queue_entry_cb *cb, void *data)
{
    struct log *storage = partition_storage(partition_of(log));
    struct entry_read *r = memory_alloc(sizeof *r);
    *r = (struct entry_read){.req.data = data, .cb = cb};
    int status =
        storage != NULL ? log_read_range(storage, &r->req, index, index, 1, on_entry_read) : ERR_CANCELED;
    if (status != 0)
        on_entry_read(&r->req, status);
}

static uint64_t op_carry_below(struct queue_log *log)
{
    return partition_carry_below(partition_of(log));
}

static void on_add_kept(void *state, struct kept_entries *kept)
{
    struct partition_log *l = state;
    if (l->log.listener->add_kept != NULL)
        l->log.listener->add_kept(l->log.listener_data, kept);
}

/* ---- searches ---- */

/* The partition cannot cancel a lookup, so it has its own memory. Its `data` is NULL after a cancellation. */
static void on_searched(struct list_offset_req *req, int status)
{
    struct queue_search *search = req->data;
    if (search != NULL)
        search->cb(search, status, req->offset >= 0 ? req->offset : req->end_offset);
    free(req);
}

static void op_search(struct queue_log *log, struct queue_search *search, int64_t time_ms)
{
    struct list_offset_req *req = search->private_ = memory_zalloc(sizeof *req);
    req->data = search;
    req->isolation.read_committed = true;
    partition_list_offset(partition_of(log), req, time_ms, on_searched);
}

static void op_stop_search(struct queue_log *log, struct queue_search *search)
{
    (void)log;
    ((struct list_offset_req *)search->private_)->data = NULL;
}

static void on_listed(struct stream_call *call, int status, const struct stream_result *result)
{
    struct queue_listing *listing = call->data;
    free(call);
    if (status != 0)
        listing->cb(listing, status, NULL, 0);
    else
        listing->cb(listing, 0, &result->items,
                    result->next_offset >= 0 ? result->next_offset : listing->end);
}

static int op_list_offsets(struct queue_log *log, struct queue_listing *listing)
{
    const struct stream_request request = {listing->is_latest ? STREAM_LAST_OFFSETS : STREAM_OFFSETS,
                                           listing->patterns,
                                           listing->patterns_size,
                                           .offset = listing->first,
                                           .end_offset = listing->end,
                                           .limit = listing->limit};
    struct stream_call *call = listing->private_ = memory_zalloc(sizeof *call);
    call->data = listing;
    int status = stream_call_start(partition_of(log), call, &request, on_listed);
    if (status != 0)
        free(call);
    return status;
}

static void op_stop_listing(struct queue_log *log, struct queue_listing *listing)
{
    (void)log;
    stream_call_stop(listing->private_);
    free(listing->private_);
}

/* ---- the other operations ---- */

static int op_propose(struct queue_log *log, const void *entry, size_t size)
{
    ASSERT(size <= QUEUE_STATE_ENTRY_MAX);
    return partition_propose_state(partition_of(log), entry, size);
}

static int op_propose_tied(struct queue_log *log, const void *entry, size_t size, const struct slice *batch)
{
    ASSERT(size <= QUEUE_STATE_ENTRY_MAX);
    return partition_propose_tied(partition_of(log), entry, size, batch);
}

static void op_append(struct queue_log *log, struct produce_req *req, const struct slice *batch,
                      void (*cb)(struct produce_req *req, int status))
{
    partition_produce(partition_of(log), req, batch, ACKS_ALL, cb);
}

static void op_resume_append(struct queue_log *log, struct produce_req *req, const struct slice *batch)
{
    partition_resume_key(partition_of(log), req, batch);
}

static int op_read_index(struct queue_log *log, struct read_index_req *req,
                         void (*cb)(struct read_index_req *req, int status))
{
    struct partition *p = partition_of(log);
    return partition_leader_term(p) != 0 ? raft_group_read_index(partition_group(p), req, cb)
                                         : ERR_NOT_LEADER;
}

static void op_join(struct queue_log *log, struct transaction_join_req *req,
                    void (*cb)(struct transaction_join_req *req, int status))
{
    partition_join_transaction(partition_of(log), req, cb);
}

static int64_t op_start_offset(const struct queue_log *log)
{
    return partition_start_offset(partition_of(log));
}

static int64_t op_stable_offset(const struct queue_log *log)
{
    return partition_last_stable_offset(partition_of(log));
}

static int64_t op_time_ms(const struct queue_log *log)
{
    return partition_time_ms(partition_of(log));
}

static int64_t op_time_of(const struct queue_log *log, int64_t timestamp_ms)
{
    return partition_time_of(partition_of(log), timestamp_ms);
}

static int64_t op_timestamp_of(const struct queue_log *log, int64_t time_ms)
{
    return partition_timestamp_of(partition_of(log), time_ms);
}

static int64_t op_paused_ms(const struct queue_log *log)
{
    return partition_paused_ms(partition_of(log));
}

static bool op_clock_trusted(const struct queue_log *log)
{
    return partition_clock_trusted(partition_of(log));
}

static int64_t op_compacted_end(const struct queue_log *log)
{
    return cleaner_target_offset(partition_of(log));
}

static bool op_may_delete(const struct queue_log *log, int64_t offset)
{
    return cleaner_may_delete(partition_of(log), offset);
}

static int64_t op_high_watermark(const struct queue_log *log)
{
    return partition_high_watermark(partition_of(log));
}

static bool op_is_remote(const struct queue_log *log, int64_t offset)
{
    return partition_is_remote(partition_of(log), offset);
}

static int64_t op_offset_before(const struct queue_log *log, int64_t time_ms)
{
    const struct partition *p = partition_of(log);
    const struct log *storage = partition_storage(p);
    if (storage == NULL)
        return 0;
    int64_t offset = log_retention_offset(storage, -1, time_ms, op_stable_offset(log));
    if (offset > log_start_offset(storage) || !partition_is_remote(p, partition_start_offset(p)))
        return offset;
    const struct remote_log *remote = partition_remote(p).log;
    for (size_t i = 0; i < remote->count && remote->parts[i].first_offset < offset; i++)
        if (remote->parts[i].max_timestamp_ms >= time_ms)
            return -1;
    return offset;
}

/* An error means that the entry with the cause of the removal cannot be proposed either. */
static void op_remove(struct queue_log *log, int64_t first, int64_t end)
{
    (void)partition_remove(partition_of(log), first, end);
}

static int64_t op_skip_removed(const struct queue_log *log, int64_t offset)
{
    return partition_skip_removed(partition_of(log), REMOVALS_AHEAD, offset);
}

static uint64_t op_count_removed(const struct queue_log *log, int64_t first, int64_t end)
{
    return partition_count_removed(partition_of(log), REMOVALS_AHEAD, first, end);
}

static bool op_is_removing(const struct queue_log *log, int64_t first, int64_t end)
{
    return first < end && op_count_removed(log, first, end) >
                              partition_count_removed(partition_of(log), REMOVALS_COMMITTED, first, end);
}

static bool op_may_remove(const struct queue_log *log, int64_t first, int64_t end)
{
    return partition_may_remove(partition_of(log), first, end);
}

static void op_note_silent(struct queue_log *log, int64_t first, int64_t end)
{
    partition_note_silent(partition_of(log), first, end);
}

static void op_release_silent(struct queue_log *log)
{
    partition_release_silent(partition_of(log));
}

static const char *log_owner(const struct queue_log *log)
{
    return partition_owner(container_of(log, struct partition_log, log)->partition);
}

static const struct queue_log_ops ops = {
    .owner = log_owner,
    .propose = op_propose,
    .propose_tied = op_propose_tied,
    .append = op_append,
    .resume_append = op_resume_append,
    .ref = op_ref,
    .unref = op_unref,
    .count_loading = op_count_loading,
    .yield_leadership = op_yield_leadership,
    .read_entry = op_read_entry,
    .carry_below = op_carry_below,
    .read_index = op_read_index,
    .join = op_join,
    .read = op_read,
    .stop_read = op_stop_read,
    .search = op_search,
    .stop_search = op_stop_search,
    .list_offsets = op_list_offsets,
    .stop_listing = op_stop_listing,
    .start_offset = op_start_offset,
    .stable_offset = op_stable_offset,
    .time_ms = op_time_ms,
    .clock_trusted = op_clock_trusted,
    .paused_ms = op_paused_ms,
    .time_of = op_time_of,
    .timestamp_of = op_timestamp_of,
    .compacted_end = op_compacted_end,
    .may_delete = op_may_delete,
    .high_watermark = op_high_watermark,
    .offset_before = op_offset_before,
    .is_remote = op_is_remote,
    .remove = op_remove,
    .skip_removed = op_skip_removed,
    .count_removed = op_count_removed,
    .is_removing = op_is_removing,
    .may_remove = op_may_remove,
    .note_silent = op_note_silent,
    .release_silent = op_release_silent,
};

/* ---- leadership ---- */

static void note_removals(struct partition_log *l)
{
    if (partition_has_removals(l->partition))
        l->log.has_removals = l->log.has_holes = true;
}

static void report_stop_if_deposed(struct partition_log *l)
{
    uint64_t term = l->leader_term;
    if (term == 0 || term == partition_leader_term(l->partition))
        return;
    l->leader_term = 0;
    l->needs_plan = false;
    l->log.listener->leading(l->log.listener_data, false, term);
}

static void on_role_changed(void *state)
{
    struct partition_log *l = state;
    report_stop_if_deposed(l);
    uint64_t term = partition_leader_term(l->partition);
    if (term == l->leader_term)
        return;
    l->leader_term = term;
    l->log.has_markers = partition_has_had_markers(l->partition);
    l->log.has_holes |= l->log.has_markers;
    note_removals(l);
    l->log.listener->leading(l->log.listener_data, true, term);
}

/* ---- events of every replica ---- */

static int on_apply_batch(void *state, uint64_t index, const struct batch_header *header,
                          const struct slice *batch)
{
    struct partition_log *l = state;
    report_stop_if_deposed(l);
    l->log.has_markers |= batch_is_marker(header);
    l->log.has_holes |=
        batch_is_transactional(header) || (batch_is_thinned(header) && !batch_is_skip(header));
    if (l->apply_status == 0)
        l->apply_status = l->log.listener->batch_applied(l->log.listener_data, index, header, batch);
    return l->apply_status;
}

static int on_apply_state(void *state, uint64_t index, const void *entry, size_t size)
{
    struct partition_log *l = state;
    report_stop_if_deposed(l);
    if (l->apply_status == 0)
        l->apply_status = l->log.listener->state_applied(l->log.listener_data, index, entry, size);
    return l->apply_status;
}

static void on_snapshot(void *state, struct bytes *out)
{
    struct partition_log *l = state;
    l->log.listener->snapshot(l->log.listener_data, out);
}

static int on_restore(void *state, const void *bytes, size_t size)
{
    struct partition_log *l = state;
    report_stop_if_deposed(l);
    return l->log.listener->restore(l->log.listener_data, bytes, size);
}

static int64_t on_held_offset(void *state, int64_t overdue_offset)
{
    struct partition_log *l = state;
    return l->log.listener->held_offset(l->log.listener_data, overdue_offset);
}

static int64_t on_settled_end(void *state)
{
    struct partition_log *l = state;
    return l->log.listener->settled_end(l->log.listener_data);
}

static void on_release_below(void *state, int64_t offset)
{
    struct partition_log *l = state;
    l->log.listener->release_below(l->log.listener_data, offset);
}

static bool on_erase_index(void *state, bool may_delay)
{
    struct partition_log *l = state;
    return l->log.index == NULL || stream_index_erase(l->log.index, may_delay);
}

static void on_compacted(void *state)
{
    struct partition_log *l = state;
    if (!partition_has_removals(l->partition)) /* Otherwise the cleaner may only have reclaimed them. */
        l->log.is_compacted = l->log.has_holes = true;
    l->log.listener->compacted(l->log.listener_data);
}

/* ---- events of the leader ---- */

static int on_admit(void *state, struct produce_req *req, const struct batch_header *header,
                    const struct slice *batch)
{
    struct partition_log *l = state;
    /* The listener must see every batch of its term. */
    if (l->leader_term != partition_leader_term(l->partition))
        return ERR_LEADER_NOT_AVAILABLE;
    return l->log.listener->admit(l->log.listener_data, req, header, batch);
}

static int on_admit_key(void *state, struct produce_req *req, const struct batch_header *header,
                        const struct slice *batch)
{
    struct partition_log *l = state;
    if (l->leader_term == 0 || l->leader_term != partition_leader_term(l->partition))
        return ERR_LEADER_NOT_AVAILABLE;
    return l->log.listener->admit_key(l->log.listener_data, req, header, batch);
}

static const struct bytes *on_tied_entry(void *state)
{
    struct partition_log *l = state;
    return l->log.listener->tied_entry(l->log.listener_data);
}

static int on_before_marker(void *state, const struct marker *marker)
{
    struct partition_log *l = state;
    if (l->leader_term != partition_leader_term(l->partition))
        return ERR_LEADER_NOT_AVAILABLE;
    return l->log.listener->before_marker(l->log.listener_data, marker);
}

static void on_proposed(void *state, const struct batch_header *header, const struct slice *batch)
{
    struct partition_log *l = state;
    l->needs_plan = true;
    l->log.listener->batch_proposed(l->log.listener_data, header, batch);
}

static void on_before_append(void *state)
{
    struct partition_log *l = state;
    /* `plan` may propose more batches. The limits on bytes in flight end this loop. */
    while (l->needs_plan) {
        l->needs_plan = false;
        l->log.listener->plan(l->log.listener_data);
    }
}

static void on_removing(struct partition_observer *o, int64_t first, int64_t end)
{
    struct partition_log *l = container_of(o, struct partition_log, observer);
    note_removals(l);
    l->log.listener->removing(l->log.listener_data, first, end);
}

static void on_settings(struct partition_observer *o, const struct topic_config *config)
{
    struct partition_log *l = container_of(o, struct partition_log, observer);
    if (l->log.retention == config->retention_policy)
        return;
    l->log.retention = config->retention_policy;
    l->log.listener->retention_changed(l->log.listener_data);
}

/* ---- lifecycle ---- */

static void *on_create(void *data, struct partition *p, const struct topic_meta *topic)
{
    char directory[4096];
    partition_directory(p, directory, sizeof directory);
    size_t directory_size = strlen(directory) + 1;
    struct partition_log *l = memory_zalloc(sizeof *l + directory_size);
    memcpy(l->directory, directory, directory_size);
    l->partition = p;
    l->owner = data;
    l->log = (struct queue_log){
        .ops = &ops,
        .env = partition_env(p),
        .id = partition_group_id(p),
        .partition = partition_index(p),
        .name = partition_name(p),
        .directory = l->directory,
        .is_private = topic->queue_id != 0,
        .has_holes = topic_config_compacts(&topic->config),
        .is_compacted = topic_config_compacts(&topic->config),
        .silent = partition_silent_removals(p),
        .skips = partition_skips(p),
        .losses = partition_lost_offsets(p),
        .retention = topic->config.retention_policy,
    };
    l->observer = (struct partition_observer){.removing = on_removing, .configured = on_settings};
    partition_observe(p, &l->observer);
    if (l->owner->indexes != NULL && !l->log.is_private)
        l->log.index = stream_index_create(l->owner->indexes, p, &l->log);
    l->owner->opened(l->owner->data, &l->log);
    ASSERT(l->log.listener != NULL);
    return l;
}

static void on_destroy(void *state)
{
    struct partition_log *l = state;
    ASSERT(l->leader_term == 0);
    partition_unobserve(&l->observer);
    if (l->log.index != NULL)
        stream_index_destroy(l->log.index);
    l->log.index = NULL;
    l->owner->closed(l->owner->data, &l->log);
    free(l);
}

static const struct partition_extension extension = {
    .create = on_create,
    .destroy = on_destroy,
    .apply_batch = on_apply_batch,
    .apply_state = on_apply_state,
    .snapshot = on_snapshot,
    .restore = on_restore,
    .role_changed = on_role_changed,
    .held_offset = on_held_offset,
    .settled_end = on_settled_end,
    .release_below = on_release_below,
    .erase_index = on_erase_index,
    .compacted = on_compacted,
    .admit = on_admit,
    .admit_key = on_admit_key,
    .add_kept = on_add_kept,
    .tied_entry = on_tied_entry,
    .before_marker = on_before_marker,
    .proposed = on_proposed,
    .before_append = on_before_append,
};

void partition_logs_register(struct broker *broker, struct partition_log_owner *owner)
{
    broker_set_extension(broker, &extension, owner);
}
