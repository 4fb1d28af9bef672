/* The planner's working state: the placement of all replicas as it will be after the moves planned so far.
 * The rules change it only through the functions below, which keep the nodes' totals correct. */
#ifndef CLUSTER_BALANCER_LAYOUT_H
#define CLUSTER_BALANCER_LAYOUT_H

#include "node/cluster/balancer/planner.h"

struct layout_node {
    const struct balance_node *input;
    struct balance_load load;
    uint32_t topic_replicas; /* Replicas of the topic that layout_each_partition is visiting. */
    /* While the plan runs, a node has its old and its new replicas. The peaks only grow. */
    uint32_t peak_replicas;
    uint64_t peak_bytes;
    uint64_t stored_bytes; /* The replicas that the measured disk usage includes. */
};

struct layout_partition {
    const struct balance_partition *input;
    struct layout_node *replicas[PARTITION_REPLICAS_MAX];
    unsigned count;
    bool is_changed;
    enum move_reason reason; /* The reason of the first change, which is the most urgent. */
};

struct layout {
    struct layout_node *nodes; /* In the order of the input, like the partitions. */
    unsigned node_count;
    struct layout_partition *partitions;
    size_t partition_count;
    /* The nodes among which the optional rules balance: those that are active and up, are not draining and
     * have no slow disk. */
    struct layout_node **peers;
    unsigned peer_count;
};

void layout_init(struct layout *l, const struct balance_input *input);
void layout_close(struct layout *l);
struct layout_node *layout_find(const struct layout *l, uint32_t id);
/* Calls `each` for every partition, with `topic_replicas` set for its topic. Returns the number of calls that
 * returned true. */
size_t layout_each_partition(struct layout *l,
                             bool (*each)(struct layout *l, struct layout_partition *p, const void *data),
                             const void *data);

/* ---- queries ---- */

bool layout_can_receive(const struct layout_node *n); /* The node is active and up. */
bool layout_is_peer(const struct layout_node *n);
/* Returns true for a node that is retired, lost or leaving. */
bool layout_must_vacate(const struct layout_node *n);
/* Returns true if the optional rules may change the partition. */
bool layout_is_movable(const struct layout_partition *p);
/* Returns the position of the node among the partition's replicas, or -1. */
int layout_position(const struct layout_partition *p, const struct layout_node *n);
/* Returns true if the node runs a replica of the partition before the plan. */
bool layout_is_holder(const struct layout_partition *p, const struct layout_node *n);
/* Counts the replicas in the node's rack, except for the one at `position`. */
unsigned layout_rack_mates(const struct layout_partition *p, unsigned position, const struct layout_node *n);

enum disk_limit { DISK_LIMIT_BALANCE = 75, DISK_LIMIT_REPAIR = 95 }; /* In percent. */
/* Returns true if the node lacks the partition, and has the capacity and the disk space for it. */
bool layout_fits(const struct layout_partition *p, const struct layout_node *n, enum disk_limit limit);
/* Returns true if an optional rule may move the replica at `position` to the node: it fits there, and the
 * rack spread gets no worse. */
bool layout_may_move(const struct layout_partition *p, unsigned position, const struct layout_node *n);
/* Returns true if the disk will be more than `percent` full after the plan, and the replicas will take more
 * than the free space divided by `free_part`. */
bool layout_disk_exceeds(const struct layout_node *n, unsigned percent, unsigned free_part);

/* ---- changes ---- */

/* Replaces the replica at `position`, or appends one if `position` is p->count. */
void layout_put(struct layout_partition *p, unsigned position, struct layout_node *n,
                enum move_reason reason);
void layout_set(const struct layout *l, struct layout_partition *p, const struct node_set *target,
                enum move_reason reason);
/* Makes the replica at `position` the preferred leader. */
void layout_prefer(struct layout_partition *p, unsigned position);

/* ---- the rules of planner.h ---- */

size_t rule_replace_replicas(struct layout *l); /* Returns balance_plan.unrepairable. */
void rule_grow_partitions(struct layout *l);
void rule_spread_over_racks(struct layout *l);
void rule_relieve_disks(struct layout *l);
void rule_even_out_replicas(struct layout *l);
void rule_even_out_bytes(struct layout *l);
void rule_even_out_leaders(struct layout *l);

#endif
