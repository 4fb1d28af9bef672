/* Detects a leader whose log conflicts with this replica's committed entries (decision 14). Such a conflict
 * is called a contradiction.
 *
 * Raft rules it out as long as a majority of disks keeps its data (thesis 3.6: Leader Completeness and Log
 * Matching). After a majority was lost or rolled back, this replica may be the last copy, and libraft would
 * overwrite it. libraft cannot detect the conflict: it forgets the commit index at a restart, and it compares
 * only the terms of entries, which a rolled-back majority reuses. `struct contradiction` therefore tracks a
 * commit index that is saved in the journal. */
#ifndef CONSENSUS_RECOVERY_CONTRADICTION_H
#define CONSENSUS_RECOVERY_CONTRADICTION_H

#include "node/consensus/admission.h"

struct contradiction {
    uint64_t saved_commit; /* The commit index in the journal, or 0 if this log lacks that entry. */
    uint64_t saved_commit_ms;
    uint64_t loaded_commit; /* The commit index that was known when the log was loaded. */
    struct streak streak;   /* Counts consecutive messages that conflict with committed entries. */
};

/* Reads the commit index of the previous run. Call it when libraft has loaded the log. */
void contradiction_load_commit(struct raft_group *g);
/* These functions write the commit index to the journal without forcing a sync: the first immediately, the
 * second at a limited rate. */
void contradiction_save_commit(struct raft_group *g);
void contradiction_advance(struct raft_group *g);
/* Returns a nonzero number that identifies the entry's content. */
uint64_t contradiction_digest(const struct log_entry *entry);
/* These functions return true if the message, or the fetched entry, conflicts with this replica's log and
 * must be dropped. If the conflict persists, they stop the replica with RAFT_GROUP_CONTRADICTED. */
bool contradiction_rejects(struct raft_group *g, const struct message *message);
bool contradiction_rejects_fetched(struct raft_group *g, uint32_t leader, const struct log_entry *entry);

#endif
