/* Detects a leader whose log contradicts what this replica has committed (decision 28).
 *
 * Raft rules that out as long as a majority of disks keeps its data (thesis 3.6: Leader Completeness and Log
 * Matching). After a majority was lost or rolled back, this replica may be the last copy, and libraft would
 * overwrite it: libraft forgets the commit index at a restart, and it compares entries by term only, while a
 * rolled-back majority uses the same terms a second time. */
#ifndef CONSENSUS_RECOVERY_CONTRADICTION_H
#define CONSENSUS_RECOVERY_CONTRADICTION_H

#include "node/consensus/admission.h"

struct contradiction {
    uint64_t saved_commit; /* the commit index in the journal, or 0 if this log lacks that entry */
    uint64_t saved_commit_ms;
    struct streak streak; /* of contradicting messages */
};

/* Reads the commit index of the previous run. Call it when libraft has loaded the log. */
void contradiction_load_commit(struct raft_group *g);
/* Save the commit index in the journal, lazily: now, or at a limited rate. */
void contradiction_save_commit(struct raft_group *g);
void contradiction_advance(struct raft_group *g);
/* Returns a nonzero number that identifies the entry's content. */
uint64_t contradiction_digest(const struct log_entry *entry);
/* Return true if the message, or the entry of a catch-up, contradicts this replica's log and must be dropped.
 * If that persists, they stop the replica with RAFT_GROUP_CONTRADICTED. */
bool contradiction_rejects(struct raft_group *g, const struct message *message);
bool contradiction_rejects_fetched(struct raft_group *g, uint32_t leader, const struct log_entry *entry);

#endif
