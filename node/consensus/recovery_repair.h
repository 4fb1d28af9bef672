/* The repair of a corrupt replica. Such a replica may have lost entries that it had acknowledged, so its vote
 * could elect a leader that lacks them. recovery_repair.c gives the rules and their exceptions.
 *
 * The journal stores the replica's integrity (raft_group_states.h), so it survives restarts. A corrupt or
 * wiped replica does not campaign, and it votes only where the lost entries cannot matter or in a forced
 * recovery. */
#ifndef CONSENSUS_RECOVERY_REPAIR_H
#define CONSENSUS_RECOVERY_REPAIR_H

#include "node/consensus/wire/message.h"

struct raft_group;

struct repair {
    uint64_t sequence;        /* Journal position of the last change of the integrity. */
    uint64_t known_end_term;  /* Term of the log's last entry before the corruption. */
    uint64_t known_end_index; /* Index of the log's last entry before the corruption; 0 if unknown. */
    uint64_t target_term;     /* Term of the leader that set target_commit; 0 if there is no target. */
    uint64_t target_commit;   /* The repair is complete once this index is applied. */
    uint64_t alarm_ms;        /* Time at which to log that there is no leader; 0 while there is one. */
};

/* Returns true if the replica is corrupt or in doubt, and therefore does not campaign. */
bool repair_is_pending(const struct raft_group *g);
/* Returns the highest index that the replica has or may have acknowledged, or 0 if that is unknown. The
 * replica must be running, or stopped by a hole. */
uint64_t repair_highest_index(const struct raft_group *g);
/* Marks the replica as corrupt before its entries up to (term, index) are discarded. */
void repair_note_end(struct raft_group *g, uint64_t term, uint64_t index);
/* Declares the remaining entries to be the complete log, which ends a corruption and a doubt. */
void repair_accept_log(struct raft_group *g);
/* Returns true if the message must be dropped because this replica may not vote or campaign. */
bool repair_rejects(struct raft_group *g, const struct message *message);
/* Sets the commit index that completes the repair, from an AppendEntries of a current, ready leader. */
void repair_note_commit(struct raft_group *g, const struct message *message);
/* Detects from an AppendEntries result that a follower has lost acknowledged entries. Runs on the leader. */
void repair_note_rejection(struct raft_group *g, const struct message *message);
void repair_tick(struct raft_group *g);
void repair_advance(struct raft_group *g);

/* Lets a Raft group's only replica, which has no source for a repair, continue with its remaining entries
 * (recovery_only_replica.c). Call it after opening the log and before starting libraft. */
void only_replica_note_opened(struct raft_group *g);
/* Returns true if a damaged WAL may have had the last copy of entries after the end of the log. */
bool only_replica_may_lack_tail(const struct raft_group *g);
/* Records that the closed log should have the entry `index`. It then opens with a hole at its end, which is
 * given up like any other. */
void only_replica_expect_entry(struct raft_group *g, uint64_t index);
/* Returns true for an only voter, unless a forced recovery must first find out whether a learner still has
 * the state that it has lost. */
bool only_replica_continues(const struct raft_group *g);
/* These two act only with `snapshot_replaces_log`, whose only voter must not open after a loss of state until
 * the operator forces a recovery. The first returns true if a hole that begins at `index` is such a loss. The
 * second runs before only_replica_note_opened, and returns false if the log was truncated with one. */
bool only_replica_awaits_operator(const struct raft_group *g, uint64_t index);
bool only_replica_check_state(struct raft_group *g);
/* Makes the snapshot and the log of such a replica fit together. libraft must not be running. */
void only_replica_fit_snapshot(struct raft_group *g);
/* Moves a partition's snapshot past the entries that retention has deleted or compaction has rewritten, and
 * records the loss of their effect. Returns false if there are none, or if other replicas may exist. */
bool only_replica_advance_snapshot(struct raft_group *g);

#endif
