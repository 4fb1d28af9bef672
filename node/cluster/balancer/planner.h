/* The balancer's decisions, as a pure function (decision 18). The planner receives a description of
 * the nodes and partitions, and returns a plan: a list of new targets. It uses no I/O, clock or randomness,
 * and may run on any thread.
 *
 * It applies these rules in order. The first two are repairs, which always apply:
 *   1. Replace the replicas on retired, lost and leaving nodes, on the same host if that stays.
 *   2. Grow partitions to their wanted replication factor.
 * The others are optional. They apply only while balance_obstacle finds nothing and the balancer is not
 * paused, and they skip the partitions that are pinned or moving:
 *   3. Spread each partition over as many racks as possible.
 *   4. Relieve disks that are more than 85 % full.
 *   5. Even out the hosts' numbers of replicas.
 *   6. Even out the bytes, if a host is more than 10 % from its share.
 *   7. Even out the cores of each host. This rule includes pinned partitions.
 *   8. Even out the preferred leaders.
 *
 * No target gets two cores of one host, and a host's share is proportional to its cores (decision 16). The
 * rack, `replaces` and the disk's figures are taken from core 0. Between hosts of different sizes, rules 5, 6
 * and 8 take no topic further from its own shares than rounding requires, even if the totals stay uneven.
 *
 * A plan changes a partition at most once, and its moves are safe in any order, because none of them relies
 * on space that another one frees. A further plan may therefore find more to do. */
#ifndef CLUSTER_BALANCER_PLANNER_H
#define CLUSTER_BALANCER_PLANNER_H

#include "node/cluster/metadata/metadata.h"

struct balance_node {
    uint32_t id;
    enum node_state state;
    bool is_retired; /* If true, only `id` is valid. */
    bool is_up;
    bool is_lost; /* The node has been down for so long that its replicas are rebuilt elsewhere. */
    bool is_draining;
    bool disk_is_slow;
    uint32_t rack;       /* Nodes of one rack have the same number. A node without a rack has its own. */
    uint32_t replaces;   /* The retired node whose replicas this one takes over, or 0. */
    uint32_t capacity;   /* The limit on replicas; 0 for none. */
    bool disk_is_full;   /* The node accepts no records, whatever the next two fields contain. */
    uint64_t disk_bytes; /* 0 if unknown. */
    uint64_t disk_used_bytes;
};

struct balance_partition {
    uint64_t raft_group_id;
    uint64_t bytes;           /* The size of one replica. */
    uint32_t topic;           /* The partitions of one topic are adjacent, and have the same number here. */
    uint32_t wanted_replicas; /* The replication factor to grow to, or 0. */
    bool is_pinned;
    struct node_set target;
    struct partition_move *move; /* NULL if the members are the target. */
};

/* Every node that a partition names must be listed. */
struct balance_input {
    struct balance_node *nodes; /* Sorted by id. */
    unsigned node_count;
    struct balance_partition *partitions;
    size_t partition_count;
    bool is_paused;
    bool lacks_sizes; /* Some sizes are unknown, so the optional rules do not apply. */
};

struct balance_move {
    uint64_t raft_group_id;
    uint64_t bytes;       /* The size of one replica. */
    struct node_set from; /* The target that the planner saw. The move is void if that has changed. */
    struct node_set to;
    enum move_reason reason;
    bool is_pinned;
    size_t partition; /* The position in balance_input.partitions. */
};

/* The replicas of one node, according to the targets. */
struct balance_load {
    uint32_t replicas;
    uint32_t leaders;
    uint64_t bytes;
};

struct balance_plan {
    struct balance_move *moves; /* The most urgent come first. */
    size_t move_count;
    size_t unrepairable; /* Partitions that keep a replica on a retired, lost or leaving node. */
    /* The plan fits the capacities even if this many other partitions are created before it is executed. */
    uint32_t spare_capacity;
    struct balance_load *before; /* Both arrays are in the order of balance_input.nodes. */
    struct balance_load *after;
};

/* Computes the next plan. The caller releases it with balance_plan_free. */
void balance_plan_make(const struct balance_input *input, struct balance_plan *plan);
/* Computes all moves up to the state in which the planner has nothing to do, and changes the input to that
 * state. A partition may appear more than once. */
void balance_plan_make_complete(struct balance_input *input, struct balance_plan *plan);
void balance_plan_free(struct balance_plan *plan);
/* Returns a node that prevents optional balancing because it is down or joining, or NULL. */
const struct balance_node *balance_obstacle(const struct balance_node *nodes, unsigned count);
/* Frees the nodes, the partitions and their moves. */
void balance_input_free(struct balance_input *input);

#endif
