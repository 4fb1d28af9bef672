/* A replica's view of the members of its Raft group (docs/internals/membership.md). It follows the newest
 * configuration in the log, committed or not (thesis 4.1). leader_change.h changes that configuration.
 *
 * Invariants:
 * - The list changes only in raft_group_advance and when libraft starts, so it may lag inside a libraft
 *   callback.
 * - The followers (followers.h) match the list.
 * - A configuration entry is recorded in the journal before it is written to the log.
 * - A replica that is being filled passes through the configurations of the past, and must not act on them.
 */
#ifndef CONSENSUS_MEMBERS_H
#define CONSENSUS_MEMBERS_H

#include "node/base/node_set.h"
#include "node/consensus/raft_group.h"
#include "node/consensus/wire/message.h"

struct members {
    uint32_t *ids; /* The voters in order of preference, followed by the learners. */
    unsigned count;
    unsigned voter_count;
    unsigned voter_host_count; /* Lower than `voter_count` during a move between two cores of a host. */
    uint64_t index;            /* The configuration entry that `ids` reflects; 0 if the log has none. */
    /* The voters from raft_group_options. They are the members while the log has no configuration. */
    struct node_set assumed;
    struct node_set preferred; /* The first nodes passed to raft_group_expect_replicas. */
    unsigned expected_count;   /* The number of nodes passed to it. */
    bool joins;                /* The Raft group may have been founded without this node. */
};

void members_init(struct raft_group *g, const struct node_set *voters, bool joins);
void members_close(struct members *members);
/* Rebuilds the list from libraft's configuration. Call it when that was loaded or installed. */
void members_reload(struct raft_group *g);
/* Follows a configuration entry that was appended. Returns true if there was one. */
bool members_advance(struct raft_group *g);
/* Calls the owner's `members_changed`. */
void members_report(struct raft_group *g);

static inline bool members_is_majority(const struct members *members, unsigned voters)
{
    return 2 * voters > members->voter_count;
}

/* Returns false for a learner that is never promoted: in the metadata log, any core but the first of its
 * host. */
bool members_may_vote(const struct raft_group *g, uint32_t node_id);
/* Returns true if more than two members vote or may come to vote. */
bool members_exceed_pair(const struct raft_group *g);

/* Returns true if a majority of the voters can be on hosts that are no majority of the voters' hosts. */
static inline bool members_need_host_quorum(const struct members *members)
{
    unsigned siblings = members->voter_count - members->voter_host_count;
    return siblings > 0 && members->voter_count / 2 + 1 <= members->voter_host_count / 2 + siblings;
}

/* Returns true if another voter is on the host of this node. */
bool members_has_voting_sibling(const struct members *members, uint32_t node_id);

/* Returns true if, as far as this replica and its owner know, the Raft group consists of this voter and one
 * other. Each of the two then has every committed entry. */
bool members_is_pair(const struct raft_group *g);
/* Returns true if the sender of this RequestVote confirms that. This replica may have lost the entries that
 * added further members, but the other one of a pair cannot have missed the first of them. */
bool members_is_pair_with(const struct raft_group *g, const struct message *request);
/* Returns true if no other replica votes. It does not depend on the log, which may be corrupt. */
bool members_is_only_voter(const struct raft_group *g);
/* Records a configuration in the journal, unless that has a newer one. The next append and all messages wait
 * until the record is durable. */
void members_record(struct raft_group *g, struct journal_members members);

#endif
