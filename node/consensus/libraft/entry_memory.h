/* Accounting for the applied entries that libraft keeps in memory for followers. Each instance counts its
 * bytes in `libraft.entry_bytes`, and `consensus.entry_bytes` is always their sum.
 *
 * Each Raft group may use entry_memory_bytes. Once all groups together use more than half of
 * entry_memory_total_bytes, each is limited to an equal share of the other half. Only a snapshot frees
 * entries, so a smaller budget causes more frequent snapshots. */
#ifndef CONSENSUS_LIBRAFT_ENTRY_MEMORY_H
#define CONSENSUS_LIBRAFT_ENTRY_MEMORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct libraft;

/* Returns the number of bytes that the Raft group may currently keep in memory. */
uint64_t entry_memory_budget(const struct libraft *lr);
/* Returns true if more than half of the budget has been applied since the last snapshot. The threshold is
 * higher after a large snapshot, even if the node is short of memory: a small share would otherwise rewrite
 * megabytes of state into the journal for every few entries. The excess is proportional to that state. */
bool entry_memory_needs_snapshot(const struct libraft *lr);
/* Counts an applied entry of `size` bytes, which stays in memory until a snapshot. */
void entry_memory_add(struct libraft *lr, size_t size);
/* Sets the number of bytes that the instance keeps in memory. */
void entry_memory_set(struct libraft *lr, uint64_t bytes);
/* Counts the applied entries that libraft has loaded at its start. */
void entry_memory_note_started(struct libraft *lr);

#endif
