/* ReadIndex (thesis 6.4): a leader confirms with one round of messages that it has not been replaced. A
 * follower responds only if the leader's term is its own. If a majority does, no newer leader can exist yet.
 *
 * Invariants: at most one round is running. A read is confirmed only by a round that started after the read
 * arrived. Round numbers are never reused, so a late response cannot confirm a later round. */
#ifndef CONSENSUS_LEADER_READ_INDEX_H
#define CONSENSUS_LEADER_READ_INDEX_H

#include "node/consensus/raft_group.h"
#include "node/consensus/wire/message.h"

struct reads {
    struct list current; /* Reads that wait for the running round. */
    struct list next;    /* Reads that arrived after the running round started. */
    /* Number of the running round. A follower has confirmed it if its read_round is equal. */
    uint64_t round;
    struct env_task start_task;
};

void read_index_init(struct reads *reads);
/* Handles MESSAGE_READ_INDEX and its result. */
void read_index_receive(struct raft_group *g, const struct message *message);
/* Fails all reads with ERR_NOT_LEADER. */
void read_index_fail(struct raft_group *g);

#endif
