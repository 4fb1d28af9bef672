/* Early elections: a replica campaigns before its election timeout when the leader's process is known to be
 * dead, or when it is the preferred leader of a new Raft group. The followers of a silent node campaign in
 * replica order. election.c describes the methods.
 *
 * Invariant: this module only changes libraft's timeouts and injects TimeoutNow, which Raft allows at any
 * time. A wrong guess costs an election and never affects safety. */
#ifndef CONSENSUS_ELECTION_H
#define CONSENSUS_ELECTION_H

#include "node/base/list.h"
#include <stdbool.h>
#include <stdint.h>

struct raft_group;

struct election {
    bool is_preferred; /* True if this node should be the first leader of a new Raft group. */
    /* Time until which the preferred leader campaigns; 0 if it is not campaigning. */
    uint64_t campaign_until_ms;

    struct list node; /* Link in consensus.early_elections while an early election is scheduled. */
    uint64_t due_ms;
    uint32_t dead_leader;
    uint64_t retry_term; /* Latest term of the early election; 0 if none has started. */
    unsigned retries;    /* Number of retries so far. Each one doubles the candidate's timeout. */

    uint64_t not_before_ms; /* A follower does not campaign before this time (election_leader_is_silent). */
};

void election_init(struct election *election, bool is_preferred);
void election_close(struct election *election);
void election_tick(struct raft_group *g);
/* Schedules the campaign of a follower whose leader's node has sent nothing since `contact_ms`, which is at
 * least an election timeout ago. A message from any leader cancels it. */
void election_leader_is_silent(struct raft_group *g, uint64_t contact_ms);
/* Returns true while a follower must leave the election to a replica that precedes it. */
bool election_is_postponed(const struct raft_group *g);
/* Starts to campaign if this node is the preferred leader of a new Raft group. libraft must be running. */
void election_campaign_if_preferred(struct raft_group *g);

#endif
