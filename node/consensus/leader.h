/* One term of leadership, from the election until this node steps down.
 *
 * A new leader appends a barrier, an entry without data. It is ready once the barrier is applied: all entries
 * of earlier terms are then committed and applied too (thesis 3.6.2), and it may serve proposals and reads.
 * After a loss of records, it first commits a skip too (decision 15).
 *
 * Invariants: `is_ready` implies a nonzero `barrier_index`, which implies a nonzero `term`. These fields
 * follow libraft's state in raft_group_advance, so inside a libraft callback they may still describe the old
 * term. */
#ifndef CONSENSUS_LEADER_H
#define CONSENSUS_LEADER_H

#include <stdbool.h>
#include <stdint.h>

struct raft_group;

struct raft_leader {
    uint64_t term; /* 0 unless this node leads. */
    uint64_t since_ms;
    uint64_t barrier_index; /* 0 until libraft has accepted the barrier. */
    bool has_applied_barrier;
    bool must_skip;      /* As in struct journal_group. It outlasts the term. */
    uint64_t skip_index; /* 0 unless this term has a skip. */
    bool is_ready;
    bool bootstraps;     /* True if the log had at most the first entry when this node was elected. */
    bool pushes_commits; /* Each new commit index goes to the followers immediately. */
};

/* Begins or ends a term of leadership to match libraft's state. Returns true if it changed anything. */
bool leader_advance(struct raft_group *g);
/* Records that this replica continues without entries that may have been committed. */
void leader_note_loss(struct raft_group *g);
/* Returns the result of the callback `term_floor`, or 0. */
uint64_t leader_term_floor(const struct raft_group *g);
/* Steps down if only this node's disk keeps another replica from taking over. Returns true if it did. */
bool leader_abdicate(struct raft_group *g);
/* Ends the term, if there is one, and notifies the other nodes. Pending requests must have been failed. */
void leader_resign(struct raft_group *g);
/* Sends a heartbeat to each follower that could commit more entries. Without `pushes_commits`, it
 * does so only for the followers that have subscribed (follower_reads.h), or that wait for a proof entry. */
void leader_push_commit(struct raft_group *g);
/* Resets the follower's replication progress, because it may have lost acknowledged entries. Has no effect
 * unless this node leads. */
void leader_reset_follower(struct raft_group *g, uint32_t node_id);

#endif
