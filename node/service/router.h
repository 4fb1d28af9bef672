/* The router resolves a partition id to the replica on this node, to another node, or to "no leader yet". It
 * also decides whether a call waits for a leader or for capacity.
 *
 *   router_start --> resolve --> ops->run --> router_finish --> ops->done
 *                     |   ^          |
 *                     v   |          | router_retry_or_finish
 *                   wait queue <-----+
 *
 * Invariant: ordered calls to one partition reach ops->run in the order of their router_start. While one of
 * them waits, the later ones wait behind it.
 *
 * Internal to the service layer, because it exposes replicas. Frontends see partition_call.h. */
#ifndef SERVICE_ROUTER_H
#define SERVICE_ROUTER_H

#include "node/service/partition_call.h"

struct partition;

struct partition_call_ops {
    /* The right that the call needs on the topic. Exactly one of this and `authorize` must be set. */
    enum acl_operation operation;
    /* Checks another right instead, for a call that only uses the partition internally. Returns 0 or a
     * denial. */
    int (*authorize)(struct partition_call *call);
    bool ordered;
    /* Executes the call on the local leader. It must end the call with router_finish, router_finish_later or
     * router_retry_or_finish, and may be called from inside router_start. If it is NULL, the call only waits
     * for a leader and then succeeds. */
    void (*run)(struct partition_call *call, struct partition *partition);
    /* Delivers the result. Called exactly once, never from inside router_start. */
    void (*done)(struct partition_call *call, int status);
};

/* Resolves a partition without waiting, and fills `route`. Returns 0 if this node is the ready leader in
 * `expected_epoch`, otherwise one of the errors in partition_call.h. Sets `*partition` to the local replica,
 * leader or not, or to NULL; the pointer is valid until the end of the loop iteration.
 *
 * Every access of a client to a topic's partition passes through this function, which checks
 * `access` first. */
int router_resolve(const struct session *session, const struct partition_id *id, struct topic_access *access,
                   int32_t expected_epoch, struct route *route, struct partition **partition);
/* Checks the right again for a call that has resolved its partition. Returns ERR_TOPIC_DENIED if the session
 * has lost it. Returns 0 otherwise, and if the topic has been deleted. */
int router_authorize(const struct session *session, const struct partition_id *id,
                     struct topic_access *access);
/* Returns the current route of a partition that exists. */
struct route router_route(const struct service *s, uint64_t raft_group_id);

void router_start(struct partition_call *call, const struct session *session,
                  const struct partition_call_ops *ops);
/* Detaches the call from its session and ends its wait. The callback still runs. Returns true if the call was
 * waiting. */
bool router_cancel(struct partition_call *call);
/* Returns the local replica on which the call ran, or NULL if the replica has stopped or the call was
 * canceled. */
struct partition *router_replica(const struct partition_call *call);
/* Calls ops->done immediately. Must not be called from inside ops->run. */
void router_finish(struct partition_call *call, int status);
/* Calls ops->done at the end of the loop iteration. */
void router_finish_later(struct partition_call *call, int status);
/* Finishes the call like router_finish, unless `status` means that the partition lacked a leader or capacity
 * and the call may still wait. In that case the call is queued and runs again later. */
void router_retry_or_finish(struct partition_call *call, int status);
/* For ops->run: if the call arrived less than `ms` ago, queues it to run again, and returns true. */
bool router_delay(struct partition_call *call, uint64_t ms);

#endif
