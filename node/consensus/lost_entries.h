/* Entries of which no replica has an intact copy. The Raft group finds them (recovery_patch.h), and its owner
 * decides through raft_group_callbacks.gives_up whether they are given up. Until then, they stay a hole in
 * the log (storage/log/log_holes.h). */
#ifndef CONSENSUS_LOST_ENTRIES_H
#define CONSENSUS_LOST_ENTRIES_H

#include <stdbool.h>
#include <stdint.h>

struct lost_entries {
    /* At least one entry. The owner may replace `end_index` with that of an earlier report of the same run,
     * because replicas can only estimate it if no later entry reveals its index. */
    uint64_t first_index, end_index;
    /* Possibly no offset. The end is -1 if the log has lost its tail, whose extent is unknown. If a hole in
     * the next segment gets the offsets, the owner may raise the end by one for each marker. */
    int64_t first_offset, end_offset;
    /* True if this replica's snapshot has the effect of the entries. Only their records are lost then, and a
     * gap replaces them. Otherwise the replica is stopped, and will apply their replacement: a barrier if the
     * term changes, empty state entries for the spare indexes, the markers, and a skip (batch.h). */
    bool is_applied;
    /* True if another replica has deleted the entries, by retention or because the bucket has them. */
    bool is_deleted;
    /* True if the replica needs no decision, and has put a cut into the journal (journal_reports.h). The
     * other fields are then unset. */
    bool is_final;
};

#endif
