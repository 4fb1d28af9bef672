/* Computes a Raft group's memory budget, and decides when it needs a snapshot. */
#include "node/consensus/libraft/entry_memory.h"
#include "node/consensus/libraft/instance.h"
#include "proto/batch.h"

enum {
    MIN_SHARE_BYTES = 4 << 10,
    /* A snapshot should cost at most a quarter of the bytes that were appended since the previous one. */
    APPENDED_PER_SNAPSHOT = 4,
    /* A snapshot is postponed only until memory use reaches this multiple of the Raft group's own budget. */
    BUDGETS_MAX = 4,
};

static bool has_spare_memory(const struct consensus *c)
{
    return c->entry_bytes <= c->options.entry_memory_total_bytes / 2;
}

uint64_t entry_memory_budget(const struct libraft *lr)
{
    const struct consensus *c = lr->consensus;
    uint64_t own = lr->group->entry_memory_bytes, half = c->options.entry_memory_total_bytes / 2;
    if (has_spare_memory(c))
        return own;
    uint64_t share = half / (c->groups_by_id.count > 0 ? c->groups_by_id.count : 1);
    if (share < MIN_SHARE_BYTES)
        share = MIN_SHARE_BYTES;
    return share < own ? share : own;
}

bool entry_memory_needs_snapshot(const struct libraft *lr)
{
    uint64_t budget = entry_memory_budget(lr);
    uint64_t amortized_bytes = APPENDED_PER_SNAPSHOT * lr->snapshot_bytes;
    if (lr->applied_bytes <= budget / 2)
        return false;
    return lr->applied_bytes > amortized_bytes ||
           lr->applied_bytes > BUDGETS_MAX * lr->group->entry_memory_bytes;
}

void entry_memory_add(struct libraft *lr, size_t size)
{
    entry_memory_set(lr, lr->entry_bytes + size);
}

void entry_memory_set(struct libraft *lr, uint64_t bytes)
{
    lr->consensus->entry_bytes += bytes - lr->entry_bytes;
    lr->entry_bytes = bytes;
}

void entry_memory_note_started(struct libraft *lr)
{
    uint64_t bytes = 0;
    for (uint64_t index = lr->raft.last_applied; index > lr->raft.log.offset; index--)
        bytes += entry_memory_cost(entry_size(instance_entry(lr, index)));
    entry_memory_set(lr, bytes);
}

void entry_memory_strip_oldest(struct libraft *lr)
{
    uint64_t index = lr->raft.log.offset + 1;
    const struct raft_entry *entry = instance_entry(lr, index);
    if (!lr->has_uncounted_entry || index != lr->raft.log.snapshot.last_index || entry == NULL ||
        entry->type != RAFT_COMMAND)
        return;
    struct slice *bytes = entry->buf.base;
    struct slice header = slice_copy(bytes->data, BATCH_HEADER_SIZE);
    slice_unref(bytes);
    *bytes = header;
    lr->stripped_index = index;
}
