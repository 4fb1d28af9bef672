/* libraft's state machine (raft_fsm). It passes committed batches to the Raft group's callbacks. It also
 * triggers snapshots by bytes, because libraft's own threshold counts entries. */
#include "node/consensus/libraft_entry_memory.h"
#include "node/consensus/libraft_instance.h"
#include "node/storage/log/log_cleaning.h"
#include "proto/unknown_fields.h"
#include <limits.h>
#include <stdio.h>
#include <string.h>

/* Counts an applied entry, and requests a snapshot if too much memory is in use. The snapshot keeps up to
 * half of the budget as the in-memory tail. */
static void limit_memory(struct libraft *lr, size_t size)
{
    lr->applied_bytes += size;
    entry_memory_add(lr, size);
    if (entry_memory_needs_snapshot(lr))
        /* libraft checks the threshold after it has applied the current run of entries. */
        raft_set_snapshot_threshold(&lr->raft, 1);
}

/* Returns false for a type that this version does not know. */
static bool dispatch_command(struct raft_group *g, const struct batch_control *control)
{
    switch (control->type) {
    case BATCH_CONTROL_STATE:
        if (g->callbacks->state)
            g->callbacks->state(g->data, control->index, control->payload, control->payload_size);
        return true;
    case BATCH_CONTROL_COMPACT:
        if (g->callbacks->compact)
            g->callbacks->compact(g->data, &control->compact);
        return true;
    case BATCH_CONTROL_START:
    case BATCH_CONTROL_EXPIRE_PRODUCERS:
    case BATCH_CONTROL_RECLAIM:
    case BATCH_CONTROL_EVICT:
        if (g->callbacks->command)
            g->callbacks->command(g->data, control->type, control->offset);
        return true;
    default:
        return false;
    }
}

/* Applies a command. Most commands also request a snapshot: they free disk space only
 * once a snapshot covers them, and an idle Raft group would otherwise never take one. State entries are as
 * frequent as data batches, and only count towards the next snapshot. */
static void apply_command(struct libraft *lr, const struct slice *bytes)
{
    struct batch_control control;
    int rv = batch_control_decode(bytes->data, bytes->size, &control);
    ASSERT(rv == 0);
    if (!dispatch_command(lr->group, &control))
        raft_group_reject_entry(lr->group, control.index, ERR_UNSUPPORTED_VERSION);
    else if (control.type != BATCH_CONTROL_STATE)
        raft_set_snapshot_threshold(&lr->raft, 1); /* Requests a snapshot. */
}

static int fsm_apply(struct raft_fsm *fsm, const struct raft_buffer *buf, void **result)
{
    struct libraft *lr = fsm->data;
    const struct slice *bytes = buf->base;
    uint64_t index = lr->raft.last_applied + 1;
    struct batch_header header;
    *result = NULL;
    int rv = batch_header_decode(bytes->data, bytes->size, bytes->size, &header);
    ASSERT(rv == 0); /* The batch was checked when it was proposed, received or loaded. */
    limit_memory(lr, entry_memory_cost(bytes->size));
    if (index <= lr->restored_index || raft_group_failure(lr->group, NULL) == ERR_UNSUPPORTED_VERSION)
        return 0;
    if (batch_is_control(&header))
        apply_command(lr, bytes);
    else
        lr->group->callbacks->apply(lr->group->data, index, &header, bytes);
    return 0;
}

/* Returns false if the entry is not a batch. */
static bool entry_header(const struct raft_entry *entry, struct batch_header *header)
{
    struct slice bytes = entry_bytes(entry);
    return entry->type == RAFT_COMMAND && batch_header_decode(bytes.data, bytes.size, SIZE_MAX, header) == 0;
}

int64_t libraft_memory_start_offset(const struct libraft *lr)
{
    struct batch_header header;
    for (uint64_t index = lr->raft.log.offset + 1; index <= libraft_last_index(lr); index++)
        if (entry_header(instance_entry(lr, index), &header))
            return header.base_offset;
    return INT64_MAX;
}

/* Returns true if compaction may have removed some of the entry's records from the files. */
static bool is_cleaned(const struct raft_entry *entry, int64_t cleaned_offset)
{
    struct batch_header header;
    return cleaned_offset > 0 && entry_header(entry, &header) && header.base_offset < cleaned_offset;
}

/* Returns how many of the newest applied entries stay in memory, and stores their size in `kept`. They fit
 * into half of the budget and have not expired. They are not cleaned either, because a follower that is
 * refilled from memory would get deleted records back. The result is at least 1, because raft_io.snapshot_put
 * treats a count of 0 as a snapshot install. */
static unsigned trailing_entries(const struct libraft *lr, size_t *kept)
{
    const uint64_t budget = entry_memory_budget(lr);
    const int64_t cleaned_offset = log_cleaning(lr->group->log).cleaned_offset;
    const uint64_t expired_index = entry_memory_expired_index(lr);
    size_t bytes = 0;
    unsigned n = 0;
    *kept = 0;
    for (uint64_t index = lr->raft.last_applied; index > expired_index; index--) {
        const struct raft_entry *entry = instance_entry(lr, index);
        if (!entry || is_cleaned(entry, cleaned_offset))
            break;
        bytes += entry_memory_cost(entry_size(entry));
        if (bytes > budget / 2)
            break;
        *kept = bytes;
        n++;
    }
    return n > 0 ? n : 1;
}

static int64_t offset_after_applied(const struct libraft *lr)
{
    for (uint64_t index = lr->raft.last_applied; index > lr->raft.log.offset; index--) {
        const struct raft_entry *entry = instance_entry(lr, index);
        struct batch_header header;
        if (!entry)
            break;
        if (entry_header(entry, &header))
            return batch_next_offset(&header);
    }
    return lr->applied_offset;
}

static int fsm_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *n_bufs)
{
    struct libraft *lr = fsm->data;
    if (raft_group_failure(lr->group, NULL) != 0 || guard_configuration_snapshot(lr) ||
        lr->raft.last_applied < lr->restored_index)
        return RAFT_BUSY;
    struct bytes state;
    bytes_init(&state);
    if (lr->group->callbacks->snapshot)
        lr->group->callbacks->snapshot(lr->group->data, &state);
    lr->applied_offset = offset_after_applied(lr);
    Flotilla__SnapshotRecord record = FLOTILLA__SNAPSHOT_RECORD__INIT;
    record.next_offset = lr->applied_offset;
    record.state = (ProtobufCBinaryData){state.size, state.data};
    *bufs = raft_malloc(sizeof **bufs);
    (*bufs)->len = flotilla__snapshot_record__get_packed_size(&record);
    (*bufs)->base = raft_malloc((*bufs)->len + 1);
    flotilla__snapshot_record__pack(&record, (*bufs)->base);
    *n_bufs = 1;
    lr->snapshot_bytes = (*bufs)->len;
    bytes_close(&state);
    size_t kept;
    raft_set_snapshot_trailing(&lr->raft, trailing_entries(lr, &kept));
    entry_memory_set(lr, kept);
    lr->has_uncounted_entry = kept == 0;
    raft_set_snapshot_threshold(&lr->raft, UINT_MAX);
    lr->applied_bytes = 0;
    return 0;
}

static int fsm_restore(struct raft_fsm *fsm, struct raft_buffer *buf)
{
    struct libraft *lr = fsm->data;
    Flotilla__SnapshotRecord *record = flotilla__snapshot_record__unpack(NULL, buf->len, buf->base);
    if (!record)
        return RAFT_CORRUPT;
    int rv = ERR_UNSUPPORTED_VERSION;
    if (unknown_fields_find(&record->base) == NULL)
        rv = lr->group->callbacks->restore(lr->group->data, record->state.data, record->state.len,
                                           record->next_offset);
    if (lr->raft.state != RAFT_UNAVAILABLE)
        /* This is an install and not the initial load, so the state is exactly that of the snapshot. */
        lr->restored_index = 0;
    lr->applied_offset = record->next_offset;
    lr->snapshot_bytes = buf->len;
    lr->applied_bytes = 0;
    entry_memory_set(lr, 0);
    flotilla__snapshot_record__free_unpacked(record, NULL);
    /* libraft has no such error, and this one must not lead to a repair. */
    if (rv == ERR_UNSUPPORTED_VERSION)
        raft_group_fail(lr->group, rv, "the snapshot needs a later version of Flotilla; upgrade this node");
    if (rv != 0) {
        snprintf(lr->raft.errmsg, sizeof lr->raft.errmsg, "the state in its snapshot can't be read");
        return RAFT_CORRUPT;
    }
    raft_free(buf->base);
    lr->put.buffers = NULL;
    return 0;
}

void fsm_init(struct libraft *lr)
{
    lr->fsm = (struct raft_fsm){
        .version = 1, .data = lr, .apply = fsm_apply, .snapshot = fsm_snapshot, .restore = fsm_restore};
}
