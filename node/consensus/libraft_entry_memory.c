/* Computes a Raft group's memory budget, and decides when it needs a snapshot. */
#include "node/consensus/libraft_entry_memory.h"
#include "node/base/varied_limit.h"
#include "node/consensus/libraft_instance.h"
#include "proto/batch.h"
#include "proto/util/minmax.h"

enum {
    MIN_SHARE_BYTES = 4 << 10,
    /* A snapshot should cost at most a quarter of the bytes that were appended since the previous one. */
    APPENDED_PER_SNAPSHOT = 4,
    /* A snapshot is postponed only until memory use reaches this multiple of the Raft group's own budget, or
     * the size of the snapshot. The cost of an append thus does not grow with the state. */
    BUDGETS_MAX = 4,
    /* Expired entries are worth a snapshot once a Raft group holds this part of its own budget. */
    BUSY_PART = 32,
    IDLE_PART = 256,
    IDLE_SWEEPS = 3,
    /* These limit the time for which one sweep holds the event loop. */
    SWEEP_BYTES = 16 << 20,
    SNAPSHOT_COST_BYTES = 64 << 10,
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
           lr->applied_bytes > max_u64(BUDGETS_MAX * lr->group->entry_memory_bytes, lr->snapshot_bytes);
}

void entry_memory_add(struct libraft *lr, size_t size)
{
    entry_memory_set(lr, lr->entry_bytes + size);
}

static bool is_worth_sweeping(const struct libraft *lr)
{
    return lr->entry_bytes > lr->group->entry_memory_bytes / IDLE_PART;
}

void entry_memory_set(struct libraft *lr, uint64_t bytes)
{
    ASSERT(lr->consensus->entry_bytes >= lr->entry_bytes); /* It is the sum over all instances. */
    lr->consensus->entry_bytes += bytes - lr->entry_bytes;
    lr->entry_bytes = bytes;
    lr->consensus->needs_sweep |= is_worth_sweeping(lr);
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

/* ---- expiry ---- */

uint64_t entry_memory_expired_index(const struct libraft *lr)
{
    uint64_t index = lr->old_index;
    /* libraft needs the term of a follower's last entry to send the next one. */
    if (lr->raft.state == RAFT_LEADER)
        FOLLOWERS_FOREACH (f, &lr->group->followers)
            index = min_u64(index, max_u64(libraft_match_index(lr, f->node_id), 1) - 1);
    return max_u64(index, lr->raft.log.offset);
}

/* Returns true if only libraft's log refers to its entries, and each of them is a block of its own. */
static bool owns_entries(const struct libraft *lr)
{
    const struct raft_log *log = &lr->raft.log;
    uint64_t references = 0;
    for (size_t i = 0; i < log->refs_size; i++) {
        if (log->refs[i].next != NULL)
            return false;
        references += log->refs[i].count;
    }
    for (uint64_t index = log->offset + 1; index <= libraft_last_index(lr); index++)
        if (instance_entry(lr, index)->batch != NULL)
            return false;
    return references == libraft_last_index(lr) - log->offset;
}

/* Leaves libraft's log as a snapshot with one trailing entry does, and also shrinks the ring and the table of
 * references. libraft grows both on demand. */
static void keep_last_entry(struct libraft *lr)
{
    enum { RING_SLOTS = 2 }; /* One slot always stays free. */
    struct raft_log *log = &lr->raft.log;
    const uint64_t last_index = libraft_last_index(lr);
    const struct raft_entry last = *instance_entry(lr, last_index);
    for (uint64_t index = log->offset + 1; index < last_index; index++)
        raft_free(instance_entry(lr, index)->buf.base);
    raft_free(log->entries);
    raft_free(log->refs);
    log->entries = raft_calloc(RING_SLOTS, sizeof *log->entries);
    log->entries[0] = last;
    log->size = RING_SLOTS;
    log->front = 0;
    log->back = 1;
    log->offset = last_index - 1;
    log->refs = raft_calloc(1, sizeof *log->refs);
    log->refs[0] = (struct raft_entry_ref){.term = last.term, .index = last_index, .count = 1};
    log->refs_size = 1;
}

/* Returns true if every entry is applied, durable and replicated, and nothing is in flight. The first entry
 * of a new replica counts as stored before it is durable (libraft_load.c), so it must not be the last. */
static bool is_settled(const struct libraft *lr)
{
    const uint64_t last_index = libraft_last_index(lr);
    return lr->raft.last_applied == last_index && lr->stored_index == last_index &&
           log_last_index(lr->group->log) == last_index && last_index > max_u64(lr->raft.log.offset, 1) &&
           !libraft_is_writing(lr) && !libraft_is_storing_snapshot(lr) && !raft_group_is_damaged(lr->group);
}

/* Frees the entries of an idle Raft group without appending one, which would wake the group. Returns the
 * cost in terms of SWEEP_BYTES. */
static uint64_t release_idle(struct libraft *lr)
{
    const uint64_t bytes = lr->entry_bytes;
    if (bytes <= lr->snapshot_bytes || !is_settled(lr) ||
        entry_memory_expired_index(lr) + 1 < libraft_last_index(lr) || !owns_entries(lr) ||
        !snapshot_take_idle(lr))
        return 0;
    keep_last_entry(lr);
    entry_memory_set(lr, 0);
    lr->has_uncounted_entry = true;
    entry_memory_strip_oldest(lr);
    return bytes + SNAPSHOT_COST_BYTES;
}

void entry_memory_request_snapshot(struct libraft *lr)
{
    const uint64_t bytes = lr->entry_bytes;
    const bool has_uncounted_entry = lr->has_uncounted_entry;
    if (!is_settled(lr) || !snapshot_take_idle(lr)) {
        raft_set_snapshot_threshold(&lr->raft, 1);
        return;
    }
    entry_memory_set(lr, bytes);
    lr->has_uncounted_entry = has_uncounted_entry;
}

/* Has libraft take a snapshot when it applies the next entry, if a third of the entries have expired. */
static void release_expired(struct libraft *lr)
{
    const uint64_t offset = lr->raft.log.offset;
    if (lr->entry_bytes > varied_limit(lr->group->entry_memory_bytes / BUSY_PART, lr->group->id) &&
        lr->applied_bytes > APPENDED_PER_SNAPSHOT * lr->snapshot_bytes &&
        3 * (entry_memory_expired_index(lr) - offset) >= lr->raft.last_applied - offset)
        raft_set_snapshot_threshold(&lr->raft, 1);
}

static void sweep(struct consensus *c)
{
    uint64_t cost = 0;
    c->needs_sweep = false;
    LIST_FOR_EACH (node, &c->groups) {
        const struct raft_group *g = LIST_ITEM(node, struct raft_group, node);
        struct libraft *lr = g->libraft;
        if (!raft_group_is_running(g) || raft_group_has_failed(g) || !is_worth_sweeping(lr))
            continue;
        c->needs_sweep = true;
        lr->idle_sweeps = lr->swept_index == lr->raft.last_applied ? lr->idle_sweeps + 1 : 0;
        lr->old_index = lr->swept_index;
        lr->swept_index = lr->raft.last_applied;
        if (lr->idle_sweeps == 0)
            release_expired(lr);
        else if (lr->idle_sweeps >= IDLE_SWEEPS && cost < SWEEP_BYTES)
            cost += release_idle(lr);
    }
}

/* Entries stay for as long as the election of a new leader takes, which may have to send them. A node that
 * holds less than the budget of one Raft group has nothing to gain. */
void entry_memory_tick(struct consensus *c)
{
    const uint64_t now_ms = raft_clock_ms(&c->peers);
    if (!c->needs_sweep || c->entry_bytes <= c->options.entry_memory_bytes ||
        now_ms - c->swept_ms < 2 * c->options.election_timeout_ms)
        return;
    c->swept_ms = now_ms;
    sweep(c);
}
