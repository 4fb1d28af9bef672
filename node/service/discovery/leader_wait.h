/* Delays a response that names leaders until those leaders are known.
 *
 *   probe the peers --> settled? --> callback
 *                        |   ^
 *                        v   |    when a leader changes; at most LEADER_WAIT_MS in total
 *                      wait queue
 *
 * A client that loses its connection to a node immediately asks another node for the new leader, often before
 * that node has detected the failure. If the response names the dead node, or no leader, some clients back
 * off for a second, which is far longer than an election. So the peers are probed first, and elections are
 * awaited.
 */
#ifndef SERVICE_DISCOVERY_LEADER_WAIT_H
#define SERVICE_DISCOVERY_LEADER_WAIT_H

#include "node/service/partition_call.h"

struct leader_probe;

/* The caller owns this and keeps it valid until the callback. */
struct leader_wait {
    void *data;

    /* The remaining fields are private. */
    struct service *service;
    struct leader_probe *probe;
    struct waiter waiter;
    bool (*settled)(struct leader_wait *w, uint64_t *raft_group_id);
    void (*cb)(struct leader_wait *w);
};

/* Calls `cb` once, never from inside this function: when `settled` returns true, the time limit is reached or
 * the node stops. When `settled` returns false, it may set `raft_group_id` to a partition that has no leader,
 * and is then called again as soon as that partition's leader changes. */
void leader_wait_start(struct service *s, struct leader_wait *w,
                       bool (*settled)(struct leader_wait *w, uint64_t *raft_group_id),
                       void (*cb)(struct leader_wait *w));
/* Stops a wait whose callback has not fired. The callback will not fire. */
void leader_wait_stop(struct leader_wait *w);

#endif
