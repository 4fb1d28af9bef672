/* The partition router resolves a partition id to the replica on this node, to another node, or to "no leader
 * yet". It also decides whether a call waits for a leader or for capacity.
 *
 *   start --> resolve --> ops->run --> finish --> ops->done
 *              |   ^          |
 *              v   |          | retry_or_finish
 *            wait queue <-----+
 *
 * Invariant: ordered calls to one partition reach ops->run in the order of their partition_router_start.
 * While one of them waits, the later ones wait behind it.
 *
 * Internal to the service layer, because it exposes replicas. Frontends see partition_call.h. */
#ifndef SERVICE_PARTITION_ROUTER_H
#define SERVICE_PARTITION_ROUTER_H

#include "node/service/partition_call.h"

struct partition;

struct partition_call_ops {
    /* The right that the call needs on the topic. Exactly one of this and `authorize` must be set. */
    enum acl_operation operation;
    /* Checks another right instead, for a call that only uses the partition internally. Returns 0 or a
     * denial. */
    int (*authorize)(struct partition_call *call);
    bool ordered;
    /* Executes the call on the local leader. It must end the call with partition_router_finish,
     * partition_router_finish_later or partition_router_retry_or_finish, and may be called from inside
     * partition_router_start. If it is NULL, the call only waits for a leader and then succeeds. */
    void (*run)(struct partition_call *call, struct partition *partition);
    /* Delivers the result. Called exactly once, never from inside partition_router_start. */
    void (*done)(struct partition_call *call, int status);
};

/* Resolves a partition without waiting, and fills `route`. Returns 0 if this node is the ready leader in
 * `expected_epoch`, otherwise one of the errors in partition_call.h. Sets `*partition` to the local replica,
 * leader or not, or to NULL; the pointer is valid until the end of the loop iteration.
 *
 * Every access of a client to a topic's partition passes through this function, which checks
 * `access` first. */
int partition_router_resolve(const struct session *session, const struct partition_id *id,
                             struct topic_access *access, int32_t expected_epoch, struct route *route,
                             struct partition **partition);
/* Checks the right again for a call that has resolved its partition. Returns ERR_TOPIC_DENIED if the session
 * has lost it. Returns 0 otherwise, and if the topic has been deleted. */
int partition_router_authorize(const struct session *session, const struct partition_id *id,
                               struct topic_access *access);
/* Returns the current route of a partition that exists. */
struct route partition_router_route(const struct service *s, uint64_t raft_group_id);

void partition_router_start(struct partition_call *call, const struct session *session,
                            const struct partition_call_ops *ops);
/* Detaches the call from its session and ends its wait. The callback still runs. Returns true if the call was
 * waiting. */
bool partition_router_cancel(struct partition_call *call);
/* Returns the local replica on which the call ran, or NULL if the replica has stopped or the call was
 * canceled. */
struct partition *partition_router_replica(const struct partition_call *call);
/* Calls ops->done immediately. Must not be called from inside ops->run. */
void partition_router_finish(struct partition_call *call, int status);
/* Calls ops->done at the end of the loop iteration. */
void partition_router_finish_later(struct partition_call *call, int status);
/* Finishes the call like partition_router_finish, unless `status` means that the partition lacked a leader or
 * capacity and the call may still wait. In that case the call is queued and runs again later. */
void partition_router_retry_or_finish(struct partition_call *call, int status);
/* For ops->run: if the call arrived less than `ms` ago, queues it to run again, and returns true. */
bool partition_router_delay(struct partition_call *call, uint64_t ms);

#endif
