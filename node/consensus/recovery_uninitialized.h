/* An uninitialized replica is an empty replica on an empty node. It is either a bootstrap member of a new
 * cluster or a wiped replica, whose disk was replaced. Only a leader can distinguish the two (decision 9).
 * recovery_uninitialized.c describes the protocol, and raft_group_states.h the states. The leader's part of
 * the state is in `struct follower`.
 *
 * Invariants: a wiped replica is repaired like a corrupt one (recovery_repair.h), and stores no entry before
 * its flag is durable. A leader ignores its acknowledgements until an entry appended after its first response
 * is committed. */
#ifndef CONSENSUS_RECOVERY_UNINITIALIZED_H
#define CONSENSUS_RECOVERY_UNINITIALIZED_H

#include "node/consensus/wire/message.h"
#include "node/storage/journal/journal.h"

struct follower;
struct raft_group;

/* Returns true if the node's journal knows another Raft group than this one. */
bool uninitialized_node_has_other_groups(const struct raft_group *g);
/* Marks a replica without entries as wiped if it joins an existing Raft group (raft_group_options.joins).
 * Returns true if it may write a first entry instead. */
bool uninitialized_note_blank(struct raft_group *g, const struct journal_group *state);
/* Classifies the replica. Call it when its log is open. */
void uninitialized_note_opened(struct raft_group *g, bool has_snapshot);
/* Returns true if the message must be dropped. An uninitialized replica does not vote for a candidate with a
 * longer log (unless there are only two replicas), and it appends nothing until it is known to be a bootstrap
 * member or its wiped flag is durable. */
bool uninitialized_rejects(struct raft_group *g, const struct message *message);
/* Returns true if the commit index in this AppendEntries may be used to complete a repair. A wiped replica
 * accepts it only after the leader has proven that it still leads. */
bool uninitialized_trusts_commit(const struct raft_group *g, const struct message *message);
/* Lets a refilling replica join. Call it before the end of the repair is written to the journal. */
void uninitialized_note_repaired(struct raft_group *g);
void uninitialized_advance(struct raft_group *g);

/* Records a follower's AppendEntries result. A wiped follower's acknowledgement is capped at the commit index
 * until the leader has committed a new entry without that follower. */
void uninitialized_filter_result(struct raft_group *g, struct follower *f, struct message *message);
/* Sets `founding` and `incarnation` in an outgoing message. */
void uninitialized_annotate(const struct raft_group *g, struct message *message);

#endif
