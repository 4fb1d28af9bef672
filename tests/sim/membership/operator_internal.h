/* Declarations that the files of the cluster operator share. */
#ifndef SIM_MEMBERSHIP_OPERATOR_INTERNAL_H
#define SIM_MEMBERSHIP_OPERATOR_INTERNAL_H

#include "node/cluster/cluster.h"
#include "proto/util/units.h"
#include "tests/sim/membership/cluster_operator.h"

/* X(NAME, function, weight). An action does nothing if the cluster is not in a suitable state. */
#define OPERATOR_ACTION_TABLE(X)                                                                             \
    X(MOVE, operator_move_partitions, 6)                                                                     \
    X(REDIRECT, operator_redirect_move, 3)                                                                   \
    X(CANCEL, operator_cancel_move, 3)                                                                       \
    X(FACTOR, operator_change_factor, 2)                                                                     \
    X(PAUSE, operator_toggle_balancer, 1)                                                                    \
    X(JOIN, operator_join_node, 4)                                                                           \
    X(DECOMMISSION, operator_decommission, 2)                                                                \
    X(RECOMMISSION, operator_cancel_decommission, 1)                                                         \
    X(LOSE, operator_lose_node, 3)                                                                           \
    X(ABSENCE, operator_keep_node_down, 1)                                                                   \
    X(ADDRESS, operator_change_address, 1)                                                                   \
    X(REVIVE, operator_restart_retired, 2)                                                                   \
    X(TARGETED, move_faults_arm, 4)                                                                          \
    X(STALL, move_faults_stall_metadata, 2)

enum operator_action {
#define X(name, function, weight) ACTION_##name,
    OPERATOR_ACTION_TABLE(X)
#undef X
        OPERATOR_ACTIONS
};

enum { OPERATOR_TIMEOUT_MS = 1000 };

/* The moments of a change of members at which a targeted fault can hit. */
enum move_moment {
    MOMENT_NONE,
    MOMENT_UNCOMMITTED,
    MOMENT_UNREPORTED,
    MOMENT_REMOVED,
    MOMENT_ERASING,
    MOVE_MOMENTS
};

struct cluster_operator {
    struct operator_plan plan;
    struct nemesis *nemesis;
    struct sim_cluster *cluster;
    uint64_t next_action_ns;
    uint64_t next_duty_ns;  /* Earliest time for the next attempt of a task that must succeed. */
    uint64_t next_cores_ns; /* Earliest time for the next change of a host's cores. */
    struct sim_node *lost;  /* NULL until a node is lost. */
    bool replaces_lost;     /* A new node with `replaces` retires the lost one. */
    bool has_changed_address;
    bool unpins; /* After the faults, the balancer gets all partitions back. */
    enum move_moment awaited;
    struct sim_node *stalled; /* The node that receives no metadata until `stall_end_ns`, or NULL. */
    uint64_t stall_end_ns;
    struct sim_node *returning; /* The node that gets its replica of `returning_group_id` back, or NULL. */
    uint64_t returning_group_id;
};

#define X(name, function, weight) void function(struct cluster_operator *o);
OPERATOR_ACTION_TABLE(X)
#undef X

/* ---- cluster_operator.c ---- */

uint64_t operator_draw(struct cluster_operator *o, uint64_t limit);
/* Counts an event, and prints it in a verbose run. */
void operator_note(struct cluster_operator *o, const char *event, uint32_t node_id);
/* Returns the cluster module of a random node, or NULL if that node is not up. */
struct cluster *operator_contact(struct cluster_operator *o);
/* Returns an operation whose callback must be operator_on_done, which adds to `counter` after a success. */
struct cluster_op *operator_begin(struct cluster_operator *o, const char *counter, uint32_t node_id);
void operator_on_done(struct cluster_op *op);
/* Returns true unless a targeted fault or a scenario is in progress, which other faults must not disturb. */
bool operator_may_inject(const struct cluster_operator *o);
/* Returns the members that are in this state, as a mask. */
uint32_t operator_nodes_in_state(const struct cluster_operator *o, const struct metadata *m,
                                 enum node_state state);

/* ---- partition_actions.c ---- */

/* Returns false if no partition is pinned. */
bool operator_unpin_partitions(struct cluster_operator *o, const struct metadata *m);
/* Moves a replica of the partition to the node. Returns false, and does nothing, while it still has one. */
bool operator_return_replica(struct cluster_operator *o, uint64_t raft_group_id, uint32_t node_id);
unsigned operator_largest_factor(const struct metadata *m);
void operator_pause_balancer(struct cluster_operator *o, bool paused);

/* ---- node_actions.c ---- */

/* Keeps a lost node cut off, and tries to retire it. Returns true while it is not retired. */
bool operator_handle_lost_node(struct cluster_operator *o);
/* Now and then restarts a host with another number of cores, if the run has several. */
void operator_change_cores(struct cluster_operator *o);
/* Adds a node, unless the previous one has no id yet. */
void operator_add_node(struct cluster_operator *o, uint32_t replaces);

/* ---- move_faults.c ---- */

void move_faults_step(struct cluster_operator *o);

#endif
