/* Partition assignors for native consumer groups. An assignor reads a struct assign_problem and writes the
 * owner of each partition into it. It is deterministic, so the same input gives the same result on every
 * node.
 *
 * - sticky: Makes the members' totals as even as their subscriptions allow, with the fewest moves. Among such
 *   results it spreads each topic most evenly, and then prefers partitions with a replica in the member's
 *   rack. Its work is limited, so it may miss the optimum if hundreds of members have different
 *   subscriptions.
 * - range: Splits each topic into contiguous ranges and assigns them in order of member name.
 * - round-robin: Assigns all partitions to the members in rotation. */
#ifndef COORDINATOR_NATIVE_ASSIGNOR_H
#define COORDINATOR_NATIVE_ASSIGNOR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct assign_topic {
    uint32_t first; /* Index of the topic's partition 0 in assign_problem.owner. */
    uint32_t count;
};
struct assign_member {
    const char *name;       /* Sort key for the range and round-robin assignors. */
    const char *rack;       /* Empty if the member has no rack. */
    const uint32_t *topics; /* Indexes of the subscribed topics, in ascending order. */
    size_t topic_count;
};
enum { ASSIGN_NONE = -1 };
struct assign_problem {
    const struct assign_topic *topics;
    size_t topic_count;
    const struct assign_member *members; /* Members in join order. */
    size_t member_count;
    uint32_t partition_count;
    /* Member index or ASSIGN_NONE per partition: the current owner on input, the new owner on output. */
    int32_t *owner;
    /* Returns true if the partition has a replica in the rack. May be NULL. */
    bool (*in_rack)(void *data, uint32_t topic, uint32_t partition, const char *rack);
    void *data;
};

typedef void assign_function(struct assign_problem *p);
assign_function assign_sticky, assign_range, assign_round_robin;

/* Returns the assignor named "sticky" (or ""), "range" or "round-robin", or NULL for any other name. */
assign_function *assignor_find(const char *name);

#endif
