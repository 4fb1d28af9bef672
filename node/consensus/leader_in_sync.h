/* The set of in-sync replicas (Kafka's ISR) that a leader publishes to all nodes (leaders.c). It is
 * informational: commits and elections depend on Raft's majorities alone. Its state is `follower.lag`.
 *
 * The leader is always a member. A follower is one while it is responsive (raft_group_replica_in_sync) and
 * keeps reaching its target, which is the leader's commit index at an earlier time. Comparing with the
 * current commit index instead would exclude the slower follower of every busy partition. */
#ifndef CONSENSUS_LEADER_IN_SYNC_H
#define CONSENSUS_LEADER_IN_SYNC_H

struct follower;
struct raft_group;

/* Inherits the previous leader's set. Call it when this node has won an election. */
void in_sync_reset(struct raft_group *g);
/* Updates the in-sync set and announces the leadership, without waking the leader. Call it when the leader
 * has become ready. */
void in_sync_start(struct raft_group *g);
/* Announces the ready leader and its current set. */
void in_sync_announce(struct raft_group *g);
/* Announces the set again if it has changed. Has no effect unless this node is the ready leader. */
void in_sync_check(struct raft_group *g);
/* Checks whether the follower rejoins the set. Call it when libraft has processed its response. */
void in_sync_note_response(struct raft_group *g, const struct follower *f);

#endif
