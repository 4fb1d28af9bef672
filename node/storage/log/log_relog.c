/* Repeats a log's unsynced bytes in a later frame of the WAL, which frees the old files without a sync
 * (docs/internals/wal.md). To the replay, the result is an ordinary record. */
#include "node/base/assert.h"
#include "node/env/sabotage.h"
#include "node/storage/log/log_internal.h"
#include "proto/util/memory.h"

static const struct log_operation *operation_at(const struct list *node)
{
    return LIST_ITEM(node, struct log_operation, node);
}

/* Returns true if `wal.logged` has everything that the files have not synced, all of it for one segment. */
static bool has_all_unsynced(const struct log *log)
{
    return log->flush_kind == FLUSH_NONE && !log->no_space && log->wal.file_changes == 0 &&
           (log->flush.unsynced.segment == NULL ||
            env_sabotaged(log->options.env, SABOTAGE_WAL_RELOG_INCOMPLETE));
}

size_t log_relog_size(struct wal_client *client)
{
    const struct log *log = container_of(client, struct log, wal.client);

    if (log->status != 0 || log->closing || list_empty(&log->wal.logged) || !has_all_unsynced(log))
        return 0;
    /* A direct flush may be queued, and must not start during a frame. It may also include a truncation. */
    if (!list_empty(&log->operations) && !wal_client_is_busy(client))
        return 0;
    const struct log_operation *last = operation_at(list_last(&log->wal.logged));
    return (size_t)(last->position + last->bytes - operation_at(list_first(&log->wal.logged))->position);
}

void log_relog(struct wal_client *client)
{
    struct log *log = container_of(client, struct log, wal.client);
    const struct log_operation *first = operation_at(list_first(&log->wal.logged));
    const struct wal_record record = {.raft_group_id = log->options.raft_group_id,
                                      .incarnation = log->wal.incarnation,
                                      .segment_index = first->segment->header.base_index,
                                      .created_ms = first->segment->header.created_ms,
                                      .position = first->position,
                                      .last_index = operation_at(list_last(&log->wal.logged))->last_index};
    uint64_t position = record.position;

    (void)wal_add_record(log->options.wal, client, &record);
    LIST_FOR_EACH (node, &log->wal.logged) {
        const struct log_operation *op = operation_at(node);
        /* The replay writes a record as one range of its segment. */
        ASSERT(op->segment == first->segment && op->position == position);
        position += op->bytes;
        for (unsigned i = 0; i < op->n; i++)
            wal_add_bytes(log->options.wal, op->slices[i].data, op->slices[i].size);
    }
}
