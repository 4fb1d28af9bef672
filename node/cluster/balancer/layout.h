/* The planner's working state: the placement of all replicas as it will be after the moves planned so far.
 * Most rules choose only hosts, and layout_put chooses the core, so no rule can put two replicas on one host.
 * The rules change the state only through the functions below, which keep the totals correct. */
#ifndef CLUSTER_BALANCER_LAYOUT_H
#define CLUSTER_BALANCER_LAYOUT_H

#include "node/cluster/balancer/planner.h"
#include "node/cluster/controller/placement.h"

/* A node of the input. */
struct layout_core {
    const struct balance_node *input;
    struct layout_host *host;
    struct layout_core *next; /* The host's next core, or NULL. */
    struct balance_load load;
    uint32_t topic_replicas; /* See struct layout_host. */
    uint32_t peak_replicas;  /* With the old and the new replicas. This only grows. */
};

struct layout_host {
    /* That of its first core, except that the disk is full or slow if any core finds it so. */
    struct balance_node state;
    struct layout_core *cores;
    unsigned index;  /* In layout.hosts. */
    unsigned weight; /* The number of cores that stay, and at least 1. It determines the share. */
    struct balance_load load;
    uint32_t topic_replicas; /* Replicas of the topic that layout_each_partition is visiting. */
    uint64_t peak_bytes;     /* With the old and the new replicas. This only grows. */
    uint64_t stored_bytes;   /* The replicas that the measured disk usage includes. */
};

/* A topic's replicas or leaders on one host, and the host's share of them, rounded down and up. */
struct layout_quota {
    uint32_t count, low, high;
};

struct layout_share {
    struct layout_quota replicas, leaders;
};

struct layout_partition {
    struct layout_share *shares; /* Those of its topic, by layout_host.index, or NULL (layout_set_shares). */
    const struct balance_partition *input;
    struct layout_host *replicas[PARTITION_REPLICAS_MAX];
    struct layout_core *cores[PARTITION_REPLICAS_MAX]; /* One of each host in `replicas`. */
    unsigned count;
    bool is_changed;
    enum move_reason reason; /* The reason of the first change, which is the most urgent. */
};

struct layout {
    struct layout_core *cores; /* In the order of the input, like the partitions. */
    unsigned core_count;
    struct layout_host *hosts;
    unsigned host_count;
    struct layout_partition *partitions;
    size_t partition_count;
    /* The hosts among which the optional rules balance: those that are active and up, are not draining and
     * have no slow disk. */
    struct layout_host **peers;
    unsigned peer_count;
    unsigned peer_weight;        /* The sum of their weights. */
    struct layout_share *shares; /* Owns those of the partitions. */
};

void layout_init(struct layout *l, const struct balance_input *input);
void layout_close(struct layout *l);
struct layout_core *layout_find(const struct layout *l, uint32_t id);
/* Calls `each` for every partition, with `topic_replicas` set for its topic. Returns the number of calls that
 * returned true. */
size_t layout_each_partition(struct layout *l,
                             bool (*each)(struct layout *l, struct layout_partition *p, const void *data),
                             const void *data);

/* ---- queries ---- */

bool layout_can_receive(const struct layout_host *h); /* The host is active and up. */
bool layout_is_peer(const struct layout_host *h);
/* Returns true for a node that is retired, lost or leaving. */
bool layout_must_vacate(const struct balance_node *node);
bool layout_needs_replacement(const struct layout_partition *p); /* One of its cores must be vacated. */
/* These two return the cost of one more replica or leader than `count`, and the saving of one less. */
static inline uint64_t layout_cost(const struct layout_host *h, uint32_t count)
{
    return placement_cost(count, h->weight);
}
static inline uint64_t layout_saving(const struct layout_host *h, uint32_t count)
{
    return count > 0 ? placement_cost(count - 1, h->weight) : 0;
}
/* Returns true if the optional rules may change the partition's hosts or their order. */
bool layout_is_movable(const struct layout_partition *p);
/* Returns the position of the host among the partition's replicas, or -1. */
int layout_position(const struct layout_partition *p, const struct layout_host *h);
/* Returns true if the host runs a replica of the partition before the plan. */
bool layout_is_holder(const struct layout_partition *p, const struct layout_host *h);
/* Counts the replicas in the host's rack, except for the one at `position`. */
unsigned layout_rack_mates(const struct layout_partition *p, unsigned position, const struct layout_host *h);

enum disk_limit { DISK_LIMIT_BALANCE = 75, DISK_LIMIT_REPAIR = 95 }; /* In percent. */
/* Returns true if the host lacks the partition, and has the capacity and the disk space for it. */
bool layout_fits(const struct layout_partition *p, const struct layout_host *h, enum disk_limit limit);
/* Returns true if the core has the capacity for the partition, and its host the disk space. A move inside a
 * host needs that space too, until it ends. */
bool layout_fits_core(const struct layout_partition *p, const struct layout_core *core,
                      enum disk_limit limit);
/* Returns the core of the host that should get a replica of the partition, or NULL if it fits on none. */
struct layout_core *layout_choose_core(const struct layout_partition *p, const struct layout_host *h,
                                       enum disk_limit limit);
/* Returns true if an optional rule may move the replica at `position` to the host: it fits there, and the
 * rack spread gets no worse. */
bool layout_may_move(const struct layout_partition *p, unsigned position, const struct layout_host *h);
/* Returns true if the disk will be more than `percent` full after the plan, and the replicas will take more
 * than the free space divided by `free_part`. */
bool layout_disk_exceeds(const struct layout_host *h, unsigned percent, unsigned free_part);

/* ---- the shares of the topics ---- */

/* Computes each topic's shares if the peers differ in weight. Otherwise there are none, and the next two
 * functions return true. Afterwards, replicas and leaders may move only between peers. */
void layout_set_shares(struct layout *l);
/* These return true if the change takes the topic no further from its shares than rounding requires. The
 * first is for a leader of the partition's topic, and the second for the replica at `position`. */
bool layout_lead_keeps_shares(const struct layout_partition *p, const struct layout_host *from,
                              const struct layout_host *to);
bool layout_move_keeps_shares(const struct layout_partition *p, unsigned position,
                              const struct layout_host *to);
/* Returns the position after the last partition of the topic that begins at `first`. */
size_t layout_topic_end(const struct layout *l, size_t first);

/* ---- changes ---- */

/* Replaces the replica at `position`, or appends one if `position` is p->count. It must fit on the host. */
void layout_put(struct layout_partition *p, unsigned position, struct layout_host *h,
                enum move_reason reason);
void layout_put_core(struct layout_partition *p, unsigned position, struct layout_core *core,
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
void rule_even_out_cores(struct layout *l);
void rule_even_out_leaders(struct layout *l);

#endif
