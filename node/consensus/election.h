/* Decides when a replica campaigns. election.c describes the methods.
 *
 * - It campaigns early if the leader's process is dead, if a majority of the voters suspects the leader's
 *   node (suspicion.h), or if it is the preferred leader of a new Raft group.
 * - It campaigns late if the node runs too many elections already, or if its previous ones have failed.
 *
 * All times are in raft_clock_ms.
 *
 * Invariant: this module only changes libraft's timeouts, skips its ticks and injects TimeoutNow, which Raft
 * allows at any time. A wrong guess costs an election and never affects safety. */
#ifndef CONSENSUS_ELECTION_H
#define CONSENSUS_ELECTION_H

#include "node/base/list.h"
#include "node/env/env.h"
#include <stdbool.h>
#include <stdint.h>

struct consensus;
struct raft_group;

enum { ELECTION_PERMITS = 256 }; /* Limit of a node's concurrent campaigns, apart from the metadata log's. */

/* The state of a node. Each list links Raft groups by `election.node`. */
struct elections {
    struct list waiting_idle; /* Like `waiting`, for logs that have not grown since they were quiescent. */
    struct list scheduled;    /* Early elections that are not due yet. */
    struct list waiting;      /* Campaigns that wait for a permit, oldest first. */
    struct list running;      /* Campaigns that have a permit, oldest first. */
    unsigned waiting_count, running_count;
    struct env_timer schedule_timer, start_timer;
};

enum election_state { ELECTION_IDLE, ELECTION_SCHEDULED, ELECTION_WAITING, ELECTION_RUNNING };

/* The state of a replica. */
struct election {
    enum election_state state;
    struct list node;
    uint64_t due_ms; /* The start of a scheduled election, or the end of a permit. */
    bool is_early;   /* The scheduled or waiting election does not depend on the election timeout. */

    bool is_preferred; /* True if this node should be the first leader of a new Raft group. */
    /* Time until which the preferred leader campaigns; 0 if it is not campaigning. */
    uint64_t campaign_until_ms;

    uint32_t lost_leader; /* The dead or suspected node for which the last early election was scheduled. */
    bool is_dead;         /* True if that node's process has exited. */
    uint64_t retry_term;  /* Latest term of the early election; 0 if none has started. */
    unsigned retries;     /* Number of retries so far. Each one doubles the candidate's timeout. */

    uint64_t not_before_ms; /* A follower does not campaign before this time (election_leader_is_silent). */
    uint64_t term;          /* The term at the previous election_advance. */
    unsigned failed_terms;  /* Number of terms that have begun since the replica last knew a leader. */
    uint64_t backoff_until_ms;
};

/* ---- a node ---- */

void elections_init(struct elections *elections);
/* Revokes the expired permits. Call it twice per heartbeat interval. */
void elections_tick(struct consensus *c);
void elections_stop(struct consensus *c);
/* Schedules an early election in every Raft group that the dead node led. */
void election_leader_died(struct consensus *c, uint32_t node_id);
/* Schedules one in those of the node's Raft groups in which a majority of the voters suspects it. */
void election_leader_suspected(struct consensus *c, uint32_t node_id);

/* ---- a replica ---- */

void election_init(struct election *election, bool is_preferred);
void election_close(struct raft_group *g);
void election_tick(struct raft_group *g);
/* Returns the permit of a campaign that has ended, and counts failed elections. */
void election_advance(struct raft_group *g);
/* Returns false if libraft must not get the tick of a follower or candidate, because it would campaign too
 * soon. If only a permit is missing, the replica is queued, and gets another tick with the permit. */
bool election_may_tick(struct raft_group *g);
/* Returns the real time that the disks of the fastest live majority of the voters may add to an election, or
 * 0 if there is no live majority. */
uint64_t election_disk_delay_ms(const struct raft_group *g);
/* Schedules the campaign of a follower whose leader's node has sent nothing for `silence_ms`, which is at
 * least an election timeout. A message from any leader cancels it. */
void election_leader_is_silent(struct raft_group *g, uint64_t silence_ms);
/* Starts to campaign if this node is the preferred leader of a new Raft group. libraft must be running. */
void election_campaign_if_preferred(struct raft_group *g);

#endif
