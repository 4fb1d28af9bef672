/* Makes a log's small appends durable through the WAL (docs/internals/wal.md).
 *
 * An operation passes through three queues: `operations`, `wal.logging` while its frame is written, and
 * `wal.logged` until a flush writes it to the segment. Background operations take the same way, but
 * have no record. The WAL takes operations only if nothing else is queued, and a direct flush starts only
 * while no frame has any, so all take effect in order. */
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/storage/io_error.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"

static struct log_operation *operation_at(const struct list *node)
{
    return LIST_ITEM(node, struct log_operation, node);
}

static uint64_t operation_memory(const struct log_operation *op)
{
    return sizeof(*op) + op->bytes + op->capacity * sizeof(op->slices[0]) + op->n * sizeof(struct tail_entry);
}

/* The creation of a log's very first segment can wait for its first write. */
bool log_operation_is_maintenance(const struct log_operation *op)
{
    return op->is_background && (op->kind != OPERATION_CREATE || !segment_is_the_very_first(op->segment));
}

void log_wal_count(struct log *log, const struct log_operation *op, int sign)
{
    enum { NEW_LOG_BYTES = 3 * 4096 }; /* The directory, the index and the segment each begin a block. */
    int64_t disk_bytes = op->kind == OPERATION_CREATE ? NEW_LOG_BYTES : (int64_t)op->bytes;

    log->wal.logged_memory += (uint64_t)(sign * (int64_t)operation_memory(op));
    if (log_operation_is_maintenance(op))
        log->wal.file_changes += (unsigned)sign;
    if (log->options.reserve != NULL)
        disk_reserve_note_unwritten(log->options.reserve, sign * disk_bytes);
}

static bool can_be_logged(const struct log *log, const struct log_operation *op)
{
    if (log_operation_is_maintenance(op) && env_sabotaged(log->options.env, SABOTAGE_WAL_ROLL_BLOCKS))
        return false;
    return op->kind == OPERATION_WRITE || op->is_background;
}

bool log_wal_accepts(struct log *log)
{
    uint64_t bytes = 0, bulk_bytes = 0;

    if (log->options.wal == NULL || log->status != 0 || log->closing || log->no_space ||
        log_cache_is_full(log->options.cache))
        return false;
    size_t bytes_max = wal_record_max(log->options.wal);
    LIST_FOR_EACH (node, &log->operations) {
        const struct log_operation *op = operation_at(node);
        bytes += op->bytes;
        bulk_bytes += op->bulk_bytes;
        if (!can_be_logged(log, op) || bulk_bytes > bytes_max || bytes > wal_backlog_max(log->options.wal))
            return false;
    }
    return bytes_max > 0 && !list_empty(&log->operations);
}

/* ---- incarnations ---- */

static void store_incarnation(struct log *log)
{
    log->wal.next_incarnation = env_random(log->options.env) | 1;
    log->journal_barrier =
        journal_put_incarnation(log->options.journal, log->options.raft_group_id, log->wal.next_incarnation);
}

/* Stores the next incarnation before an append has to wait for it (decision 1). */
static void prepare_incarnation(struct log *log)
{
    if (!log->closing && wal_record_max(log->options.wal) > 0 &&
        !env_sabotaged(log->options.env, SABOTAGE_WAL_INCARNATION_LATE))
        store_incarnation(log);
}

/* ---- appending ---- */

/* Returns NULL if the queue has no write. */
static const struct log_operation *first_write(const struct list *operations)
{
    LIST_FOR_EACH (node, operations)
        if (operation_at(node)->kind == OPERATION_WRITE)
            return operation_at(node);
    return NULL;
}

static void move_to_logged(struct log *log, struct log_operation *op)
{
    list_remove(&op->node);
    list_push(&log->wal.logged, &op->node);
    op->is_logged = true;
    log_wal_count(log, op, 1);
}

void log_wal_submit(struct log *log)
{
    const struct log_operation *first = first_write(&log->operations);

    if (first == NULL) {
        while (!list_empty(&log->operations) &&
               log_await_journal(log, operation_at(list_first(&log->operations))))
            move_to_logged(log, operation_at(list_first(&log->operations)));
        return;
    }
    if (log->wal.incarnation == 0) {
        if (log->wal.next_incarnation == 0)
            store_incarnation(log);
        log->wal.incarnation = log->wal.next_incarnation;
        log->wal.next_incarnation = 0;
    }
    if (log_await_journal(log, first))
        wal_submit(log->options.wal, &log->wal.client);
}

/* Adds the queued operations up to the writes of the next segment. Returns false if no write is ready. */
static bool add_record(struct log *log)
{
    const struct log_operation *first = first_write(&log->operations);

    if (first == NULL || !log_journal_ready(log, first))
        return false;

    /* log_run_flush checks the converse. */
    ASSERT(log->flush_kind != FLUSH_DIRECT);
    /* The replay would ignore a record without an incarnation. */
    ASSERT(log->wal.incarnation != 0);
    struct list *added = list_first(&log->operations);
    struct wal_record record = {.raft_group_id = log->options.raft_group_id,
                                .incarnation = log->wal.incarnation,
                                .segment_index = first->segment->header.base_index,
                                .created_ms = first->segment->header.created_ms,
                                .position = first->position};

    while (!list_empty(&log->operations) &&
           log_journal_ready(log, operation_at(list_first(&log->operations)))) {
        struct log_operation *op = operation_at(list_first(&log->operations));
        if (op->kind == OPERATION_WRITE && op->segment != first->segment)
            break;
        list_remove(&op->node);
        list_push(&log->wal.logging, &op->node);
        if (op->kind == OPERATION_WRITE)
            record.last_index = op->last_index;
    }

    uint64_t frame = wal_add_record(log->options.wal, &log->wal.client, &record);
    uint64_t position = record.position;
    for (struct list *node = added; node != &log->wal.logging; node = node->next) {
        struct log_operation *op = operation_at(node);
        /* The replay writes a record as one range of its segment. */
        ASSERT(op->kind != OPERATION_WRITE || op->position == position);
        position += op->bytes;
        op->wal_frame = frame;
        /* Preallocation speeds up only frequent syncs, and thousands of logs would fill the disk with it. */
        op->limit = 0;
        for (unsigned i = 0; i < op->n; i++)
            wal_add_bytes(log->options.wal, op->slices[i].data, op->slices[i].size);
    }
    return true;
}

static void on_collect(struct wal_client *client)
{
    struct log *log = container_of(client, struct log, wal.client);

    if (log_wal_accepts(log) && add_record(log)) {
        unsigned records = 1;
        while (records < WAL_CLIENT_RECORDS && add_record(log))
            records++;
        return;
    }
    log_schedule(log);
    log_close_progress(log);
}

/* Moves the operations to `logged`, and their requests to `done`, so callbacks can safely append. */
static void take_logged(struct log *log, struct list *done)
{
    while (!list_empty(&log->wal.logging)) {
        struct log_operation *op = operation_at(list_first(&log->wal.logging));
        move_to_logged(log, op);
        if (op->kind != OPERATION_WRITE)
            continue;

        /* The frame has the only durable copy of these bytes, so its file must stay. */
        ASSERT(log->wal.client.pinned_frame != 0 && log->wal.client.pinned_frame <= op->wal_frame);
        log->pending_bytes -= op->bytes;
        if (op->last_index > log->durable_index)
            log->durable_index = op->last_index;
        if (op->req != NULL)
            list_push(done, &op->req->node);
        op->req = NULL;
    }
    log_check_progress(log);
}

static void requeue_logging(struct log *log)
{
    while (!list_empty(&log->wal.logging)) {
        struct log_operation *op = operation_at(list_last(&log->wal.logging));
        op->wal_frame = 0;
        list_remove(&op->node);
        list_push_front(&log->operations, &op->node);
    }
}

static void on_synced(struct wal_client *client, int status)
{
    struct log *log = container_of(client, struct log, wal.client);
    struct list done;

    list_init(&done);
    /* A log that has failed meanwhile has recorded its end without these entries. */
    if (status == 0 && log->status == 0)
        take_logged(log, &done);
    else
        requeue_logging(log);
    if (status != 0 && !error_is_transient(status))
        log_fail(log, status, "wal");
    log_schedule_durable_index(log);
    log_limit_memory(log);
    while (!list_empty(&done)) {
        struct log_append_req *req = LIST_ITEM(list_first(&done), struct log_append_req, node);
        list_remove(&req->node);
        req->cb(req, 0);
    }
    if (log->status != 0)
        log_abort_operations(log, log->status);
    log_schedule(log);
    log_close_progress(log);
}

/* ---- checkpoints and fences ---- */

/* Estimates the syncs of a checkpoint. A new log also syncs its directory and the parent. The segment's
 * writer is not read during a flush, because the worker owns it then. */
static unsigned checkpoint_syncs(const struct log *log)
{
    return log->directory_missing ||
                   (log->flush_kind == FLUSH_NONE && log_active(log)->writer.parent_unsynced)
               ? 3
               : 1;
}

static unsigned on_checkpoint(struct wal_client *client)
{
    struct log *log = container_of(client, struct log, wal.client);

    log->wal.needs_checkpoint = true;
    log_schedule(log);
    return checkpoint_syncs(log);
}

void log_wal_note_synced(struct log *log)
{
    const struct log_operation *unsynced = first_write(&log->wal.logged);

    if (unsynced == NULL)
        unsynced = first_write(&log->wal.logging);
    log->wal.needs_checkpoint = false;
    if (log->wal.client.pinned_frame != 0)
        wal_move_pin(log->options.wal, &log->wal.client, unsynced == NULL ? 0 : unsynced->wal_frame);
}

void log_wal_push_fence(struct log *log)
{
    if ((log->wal.incarnation != 0 || log->wal.logged_memory > 0) && log->status == 0)
        log_push_operation(log, operation_create(OPERATION_FENCE, log_active(log), 0));
}

void log_wal_fence(struct log *log)
{
    if (log->wal.incarnation == 0 || env_sabotaged(log->options.env, SABOTAGE_WAL_FENCE_SKIPPED))
        return;
    log->wal.incarnation = 0;
    wal_move_pin(log->options.wal, &log->wal.client, 0);
    wal_fence(log->options.wal, log->options.raft_group_id);
    log->journal_barrier = wal_fence_sequence(log->options.wal);
    prepare_incarnation(log);
}

/* ---- open and close ---- */

void log_wal_init(struct log *log)
{
    static const struct wal_client_callbacks callbacks = {on_collect, on_synced, on_checkpoint,
                                                          log_relog_size, log_relog};

    wal_client_init(&log->wal.client, &callbacks);
    list_init(&log->wal.logging);
    list_init(&log->wal.logged);
    if (log->options.wal == NULL)
        return;
    log->journal_barrier = wal_fence_sequence(log->options.wal);
    if (log_active(log) != NULL) /* The first entry of a new log waits for its term anyway. */
        prepare_incarnation(log);
}

void log_wal_close(struct log *log)
{
    if (log->wal.client.pinned_frame != 0)
        wal_adopt_pin(log->options.wal, &log->wal.client, log->options.raft_group_id);
    else if (log->wal.next_incarnation != 0)
        wal_fence(log->options.wal, log->options.raft_group_id);
    else
        log_wal_fence(log);
}
