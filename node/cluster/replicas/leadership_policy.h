/* The leadership policy (leadership.c), and the transfer of all leaderships before a stop (drain.c). */
#ifndef CLUSTER_REPLICAS_LEADERSHIP_POLICY_H
#define CLUSTER_REPLICAS_LEADERSHIP_POLICY_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"

/* The leadership policy's state for one Raft group on this node. */
struct leader_state {
    uint64_t since_ns;          /* Time at which this node became the ready leader, or 0 if it is not. */
    uint32_t target;            /* Id of the node that should lead the group, or 0 if none is chosen. */
    uint64_t target_in_sync_ns; /* Time at which the target became in sync, or 0 if it is out of sync. */
    uint64_t not_before_ns;     /* Earliest time for the next transfer after a failed one. */
    bool is_moving;
    bool was_moved; /* This node has successfully transferred the leadership to another node. */
};

struct transfer_all {
    bool is_active;
    uint64_t deadline_ns;
    uint64_t settled_by_ns; /* Deadline for the new leaders to become ready. */
    void (*cb)(void *data, unsigned still_leads);
    void *data;
};

struct known_leadership {
    struct cluster *cluster;
    struct env_timer timer;
    struct env_timer transfer_all_timer;
    struct list transfers; /* Leadership transfers that are in flight. */
    unsigned transfer_count;
    bool needs_check; /* The policy must run again, because a transfer finished or the timer fired. */
    bool was_draining;
    /* True if the last check found this node to be the first replica of every partition that it leads, and no
     * leader has changed since. */
    bool leads_only_own;
    uint64_t next_due_group; /* The first whose transfer waits for another to end, or 0. */
    uint64_t transfers_total;
    uint64_t transfers_failed_total;
    struct leader_state metadata_log;
    struct transfer_all transfer_all;
};

static inline struct known_leadership *leadership_of(const struct cluster *c)
{
    return cluster_parts(c)->leadership;
}

void leadership_start(struct cluster *c);
void leadership_stop(struct cluster *c);
void leadership_step(struct cluster *c);
/* Makes the next step check all Raft groups again. */
void leadership_request_check(struct cluster *c);
/* Must follow a replica's start, and a change of its leader or voters. */
void leadership_note_change(struct cluster *c, uint64_t raft_group_id);
/* Returns false if the node is down, or is stopping and would pass a leadership on immediately. */
bool leadership_may_go_to(const struct cluster *c, uint32_t node_id);
/* Returns true if the link to the node has been up for at least that long. */
bool cluster_is_connected_for(const struct cluster *c, uint32_t node_id, uint64_t duration_ns);
/* Starts a leadership transfer to `target`. `led` is the group's policy state. Returns false if the Raft
 * group rejects the transfer. */
bool leadership_move(struct cluster *c, struct raft_group *group, struct leader_state *led, uint32_t target);
/* Returns true if another voter is in sync, is not draining and has no slow disk. */
bool leadership_has_fast_successor(const struct cluster *c, const struct raft_group *group);
/* Returns true if clients may not find the node yet (leader-return-delay), and another voter that they do
 * find is in sync, is not draining and has no slow disk. */
bool leadership_avoids_returned(const struct cluster *c, const struct raft_group *group, uint32_t node_id);
void transfer_all_step(struct cluster *c);

#endif
