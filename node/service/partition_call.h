/* The part that all service calls to a single partition have in common: the address of the partition, the
 * route that was found, and cancellation.
 *
 * A call is a step of the request (env/async.h) that embeds it. The session must remain valid until
 * the callback fires or the call is canceled.
 *
 * If the partition is between leaders and this node has a replica, the call waits for up to LEADER_WAIT_MS,
 * because the client could not be redirected yet. */
#ifndef SERVICE_PARTITION_CALL_H
#define SERVICE_PARTITION_CALL_H

#include "node/service/service.h"
#include "node/service/wait_queue.h"
#include "node/session/authorize.h"

enum {
    LEADER_WAIT_MS = 250,
    CAPACITY_WAIT_MS = 1000,
    PARTITION_ID_TOPIC_SIZE = 16,
    LEADER_EPOCH_ANY = -1,
};

struct partition_id {
    uint8_t topic[PARTITION_ID_TOPIC_SIZE];
    uint32_t index;
    bool is_denied; /* Set by partition_id_by_name. */
};

struct partition_id partition_id_of(const uint8_t topic_id[PARTITION_ID_TOPIC_SIZE], uint32_t index);
/* Returns the id of a partition of the named topic, for a call that needs the right to `operation`. The name
 * need not be zero-terminated. Without that right, every call with the id fails with ERR_TOPIC_DENIED,
 * whether or not the topic exists. Otherwise, if there is no such topic, calls fail as for a deleted one. */
struct partition_id partition_id_by_name(const struct session *session, enum acl_operation operation,
                                         const char *name, size_t name_size, uint32_t index);

enum route_kind {
    ROUTE_UNKNOWN,   /* The partition is not in this node's metadata, or the call was denied. */
    ROUTE_LOCAL,     /* This node is the leader and is ready. */
    ROUTE_REMOTE,    /* Another node is the leader, and the client should be redirected to it. */
    ROUTE_NO_LEADER, /* No leader is known, or this node was elected and is not ready yet. */
};

struct route {
    enum route_kind kind;
    uint32_t leader_id; /* 0 if no leader is known. */
    int32_t leader_epoch;
};

/* The right that a call needs on its topic, and the last decision about it. */
struct topic_access {
    enum acl_operation operation;
    struct access_decision decision;
};

struct partition_call_ops;

/* Any call can fail with these errors:
 *
 *   ERR_TOPIC_DENIED          checked first, and again when a call resumes after a wait
 *   ERR_UNKNOWN_TOPIC, ERR_UNKNOWN_PARTITION
 *   ERR_LEADER_NOT_AVAILABLE  no ready leader; or ROUTE_UNKNOWN while this node's metadata may be stale
 *   ERR_NOT_LEADER            another node leads, or this node has no replica
 *   ERR_SHUTTING_DOWN         the node is stopping
 *   ERR_FENCED_EPOCH          `expected_epoch` differs from the leader's epoch, in either direction */
struct partition_call {
    /* Set by partition_call_init; the caller may change them before it submits the call. */
    struct partition_id id;
    int32_t expected_epoch; /* A negative value accepts any leader epoch. */
    bool may_wait;

    /* The resulting route. After an error it holds the current leader, unless the call was canceled. */
    struct route route;

    /* Private. */
    const struct partition_call_ops *ops;
    struct service *service;
    const struct session *session; /* NULL once the call is canceled. */
    struct topic_access access;
    uint64_t raft_group_id;
    struct waiter waiter;
    struct env_task task;
    int status;
};

void partition_call_init(struct partition_call *call, struct partition_id id);
/* Returns true if the call waits for a leader or for capacity. If its request is canceled now, it has no
 * effect, and fails with the error that made it wait. Otherwise it runs to completion. */
bool partition_call_is_waiting(const struct partition_call *call);

#endif
