/* Gives the checkers access to the private state of a Raft group. The internal headers of the consensus
 * module cannot be included together with those of other modules, so only probe.c includes them. */
#ifndef SIM_CHECKERS_PROBE_H
#define SIM_CHECKERS_PROBE_H

#include "node/consensus/raft_group.h"

/* Gets the term and checksum of the entry at `index`. Returns false if libraft does not have it in memory. */
bool probe_entry(const struct raft_group *g, uint64_t index, uint64_t *term, uint32_t *crc);
/* Returns true if recovery found that the replica has lost entries, and the replica is not repaired yet.
 * Always returns false with fewer than three replicas, because such a replica may lead once the other one
 * confirms that the loss is harmless. */
bool probe_is_corrupt(const struct raft_group *g);
/* Returns true if the replica may have acknowledged a tail that its log no longer has. */
bool probe_is_in_doubt(const struct raft_group *g);
/* Returns true if the replica is corrupt, wiped or rebuilding its log, in a Raft group of any size. */
bool probe_needs_repair(const struct raft_group *g);
/* Returns true while the replica is open, but waits for the patch of a hole before it starts. */
bool probe_awaits_patch(const struct raft_group *g);
/* Returns true if libraft was restarted to remove entries since the replica was opened. */
bool probe_has_reloaded(const struct raft_group *g);
/* Returns the journal position from which the end of the last repair is durable. */
uint64_t probe_repair_sequence(const struct raft_group *g);
/* Returns the number of holes that the node has filled since its start. */
uint64_t probe_patch_count(const struct consensus *c);
/* A replica's in-memory term and vote. probe_vote returns false if libraft is not running. */
struct probed_vote {
    uint64_t term;
    uint32_t vote;   /* Node id of the chosen candidate, or 0. */
    uint32_t voters; /* On a leader, the voters of its configuration as a mask of 1 << slot. */
    bool leads;
    bool corrupt;
    bool pending; /* True if some of the group's journal records are not durable yet. */
};
bool probe_vote(const struct raft_group *g, struct probed_vote *v);
/* libraft's in-memory state for one Raft group, and how much of the log is durable. probe_libraft fills it,
 * or returns false if libraft is not running. */
struct probed_libraft {
    uint64_t term;
    uint32_t vote; /* Node id of the chosen candidate, or 0. */
    uint64_t commit;
    uint64_t unstored_index; /* Index of the first entry that is not durable, or 0 if all are. */
    uint64_t unstored_term;
    bool leads, campaigns; /* `campaigns` is true for a candidate that has passed the pre-vote. */
    bool corrupt;
};
bool probe_libraft(const struct raft_group *g, struct probed_libraft *core);
/* Returns the last index covered by the snapshot that is in the journal or is being written to it. */
uint64_t probe_snapshot_index(const struct raft_group *g);
/* Returns the term of the entry at `index`, or 0 if the entry is no longer in memory. */
uint64_t probe_term(const struct raft_group *g, uint64_t index);

#endif
