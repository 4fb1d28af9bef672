/* Elections that need a response from every replica, not from a majority (decision 14). The replica polls its
 * peers and keeps their reports in `struct follower`.
 *
 * Bootstrap: a majority of empty nodes is either a new cluster or one that has lost those disks. An empty
 * node therefore campaigns only while every peer reports that it is empty too.
 *
 * Forced recovery: after a majority of disks is lost, the operator marks the surviving replicas. A marked
 * replica whose log is at least as long as every other one campaigns with a flag that makes wiped and corrupt
 * replicas vote, and as the leader it counts their acknowledgements immediately. The mark is cleared once the
 * Raft group has an intact majority again.
 *
 * A further core only learns the metadata log, but it may have committed entries that no surviving voter has,
 * and partitions that these entries created. It therefore reports its commit index. If that is ahead of every
 * voter's log, it takes over (recovery_takeover.h), and the controller then returns the votes to the hosts.
 */
#ifndef CONSENSUS_RECOVERY_SURVEY_H
#define CONSENSUS_RECOVERY_SURVEY_H

#include "node/consensus/wire/message.h"
#include "node/storage/journal/journal.h"

struct raft_group;

struct replica_survey {
    enum journal_mark mark; /* The operator's mark, as stored in the journal. */
    /* True if every peer's report allowed the election. It is updated on each tick until this node leads. */
    bool is_unanimous;
    uint64_t began_ms;        /* Time at which the replica was opened. */
    uint64_t voter_missed_ms; /* The last time at which a voter's report was missing. */
    uint64_t log_ms;          /* Earliest time for the next log line about waiting. */
};

/* Returns true if the replica needs reports from its peers, and therefore every tick. */
bool survey_is_active(const struct raft_group *g);
void survey_tick(struct raft_group *g);
/* Returns true if this learner has begun a takeover, which stops the replica for a moment. */
bool survey_takes_over(struct raft_group *g);
void survey_request_reports(struct raft_group *g);
/* Returns true if the member will never report, because it is retired or has erased its replica. */
bool survey_has_moved_away(const struct raft_group *g, uint32_t node_id);
/* Handles MESSAGE_SURVEY and its result. */
void survey_receive(struct raft_group *g, const struct message *message);
/* Returns true if the replica is uninitialized and may not bootstrap a cluster yet. */
bool survey_blocks_campaign(const struct raft_group *g);
/* Returns true if the replica campaigns or leads in a forced recovery. */
bool survey_forces(const struct raft_group *g);

#endif
