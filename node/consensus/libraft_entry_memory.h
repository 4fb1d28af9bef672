/* Accounting for the applied entries that libraft keeps in memory for followers. Each instance counts its
 * bytes in `libraft.entry_bytes`, and `consensus.entry_bytes` is always their sum.
 *
 * Each Raft group may use entry_memory_bytes. Once all groups together use more than half of
 * entry_memory_total_bytes, each is limited to an equal share of the other half. Only a snapshot frees
 * entries, so a smaller budget causes more frequent snapshots.
 *
 * Below those limits, an entry *expires* a second or two after it was applied, unless this node leads and a
 * follower lacks it. A periodic sweep frees the expired entries. */
#ifndef CONSENSUS_LIBRAFT_ENTRY_MEMORY_H
#define CONSENSUS_LIBRAFT_ENTRY_MEMORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct consensus;
struct libraft;

/* Returns the memory of an entry with `size` bytes. The addition covers its slots in libraft's ring and
 * reference table, and the headers of its two allocations. */
static inline size_t entry_memory_cost(size_t size)
{
    return size + 192;
}
/* Returns the number of bytes that the Raft group may currently keep in memory. */
uint64_t entry_memory_budget(const struct libraft *lr);
/* Returns true if more than half of the budget has been applied since the last snapshot. The threshold is
 * higher after a large snapshot, even if the node is short of memory: a small share would otherwise rewrite
 * megabytes of state into the journal for every few entries. The excess is proportional to that state. */
bool entry_memory_needs_snapshot(const struct libraft *lr);
/* Counts an applied entry that costs `size` bytes and stays in memory until a snapshot. */
void entry_memory_add(struct libraft *lr, size_t size);
/* Sets the number of bytes that the instance keeps in memory. */
void entry_memory_set(struct libraft *lr, uint64_t bytes);
/* Counts the applied entries that libraft has loaded at its start. */
void entry_memory_note_started(struct libraft *lr);
/* Reduces the oldest entry to its batch header if a snapshot has kept only that entry, and it exceeds the
 * budget. libraft must keep one entry, which would cost a full batch for each partition. It never sends that
 * entry, because it lacks the term of the one before. */
void entry_memory_strip_oldest(struct libraft *lr);
/* Returns the index up to which the entries have expired, or are not in memory any more. */
uint64_t entry_memory_expired_index(const struct libraft *lr);
/* Takes a snapshot that frees no entry. If entries are in flight, which they may always be, libraft takes an
 * ordinary snapshot when it applies the next one. */
void entry_memory_request_snapshot(struct libraft *lr);
/* Sweeps all Raft groups if that is due. Call it with each tick of the consensus layer. */
void entry_memory_tick(struct consensus *c);

#endif
