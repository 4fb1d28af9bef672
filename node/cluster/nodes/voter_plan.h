/* Decides who should vote on the metadata (docs/decisions/0018-moves-in-single-steps.md). The
 * decision is a pure function of the nodes, and yields one step at a time. metadata_members.c carries the
 * steps out. */
#ifndef CLUSTER_NODES_VOTER_PLAN_H
#define CLUSTER_NODES_VOTER_PLAN_H

#include "node/cluster/metadata/metadata.h"

enum member_role { ROLE_NONE, ROLE_LEARNER, ROLE_VOTER };

/* A node of the cluster, or a retired one that is still a member of the metadata log. */
struct member_view {
    uint32_t id;
    enum member_role role;
    bool is_retired; /* If true, `state` has no meaning and `rack` is empty. */
    /* The node is not core 0 of its host. Only a recovery makes it a voter, and then it passes the vote on.
     */
    bool only_learns;
    enum node_state state;
    const char *rack;
    bool is_ready; /* The member is up and has the log. The leader is always ready. */
    bool disk_is_slow;
    bool is_lost; /* The node has been down for so long that its vote should go to another one. */
};

struct members_view {
    const struct member_view *nodes;
    unsigned count;
    uint32_t leader;
    bool is_as_founded; /* No node has ever joined or been retired. */
};

enum voter_action { VOTER_WAIT, VOTER_ADD_LEARNER, VOTER_PROMOTE, VOTER_REMOVE, VOTER_TRANSFER };

struct voter_step {
    enum voter_action action;
    uint32_t node_id; /* For VOTER_TRANSFER, the next leader. */
};

/* Returns the number of voters for a cluster with this many active hosts: 1, 3 or 5. */
unsigned voter_plan_wanted(unsigned active_nodes);
/* Returns the next step. No step removes the leader, or leaves the ready voters without a majority. While the
 * nodes stay as they are, the steps end in VOTER_WAIT. */
struct voter_step voter_plan_next(const struct members_view *view);

#endif
