/* Consumer groups in the service layer: the part that all calls about one group have in common.
 *
 * A group's coordinator is the leader of the __consumer_offsets partition that its name hashes to. Each call
 * checks the session's rights, validates the name, is routed to that partition (partition_call.h), waits
 * briefly if the coordinator is changing, and then runs on the local coordinator. Calls run in the order of
 * their submission.
 *
 *   committed.h        commit and fetch offsets; delete offsets and groups
 *   inspect.h          list and describe groups
 *   native_members.h   membership with server-side assignment
 *   polling_members.h  the same in Kafka's ConsumerGroupHeartbeat protocol
 *   classic_members.h  membership in Kafka's JoinGroup and SyncGroup protocol
 *
 * Any call can fail with ERR_GROUP_DENIED (also if the right is revoked while it waits), ERR_INVALID_GROUP,
 * ERR_NOT_LEADER (another node coordinates) or ERR_LEADER_NOT_AVAILABLE (no coordinator is ready). */
#ifndef SERVICE_GROUPS_GROUPS_H
#define SERVICE_GROUPS_GROUPS_H

#include "node/cluster/metadata/metadata.h"
#include "node/env/async.h"
#include "node/service/partition_call.h"
#include "node/service/service.h"
#include "node/session/access.h"

struct group_op;
struct group_req;
typedef void (*group_cb)(struct group_req *req, int status);

/* Embedded as `base` in the request of each call. */
struct group_req {
    /* A canceled request no longer uses its session. A write that has reached the coordinator is not undone.
     */
    ASYNC_HEADER;

    /* Set by the caller. */
    const char *group; /* NULL if the client sent an invalid name. */

    /* Results. */
    struct partition_call call; /* `call.route` identifies the coordinator. The rest is private. */

    /* Private. */
    const struct group_op *op;
    const struct session *session;
    struct service *service;
    group_cb cb;
    struct env_task task;
    struct access_decision decision;
    struct access_observer observer; /* Added while `waits_at_coordinator` is true. */
    struct audited_change *change;
    bool is_routed;   /* `call` has been started. */
    uint64_t creator; /* For a group that the request creates: a user_tag, or 0. */
    bool waits_at_coordinator;
    bool must_not_wait;
};

/* Keeps a call from waiting for other members. Unlike a canceled call, it still reaches the coordinator. If
 * the coordinator has no immediate result, the call fails with ERR_CANCELED. */
void group_req_end_wait(struct group_req *req);

/* Returns true if the call failed because this node was elected as the coordinator and is not ready yet. */
bool group_req_found_loading_coordinator(const struct group_req *req);

/* Finds the live node that coordinates the group. Returns 0, ERR_GROUP_DENIED, or ERR_LEADER_NOT_AVAILABLE if
 * there is none. */
int group_find_coordinator(const struct session *session, const char *group, uint32_t *node_id);

#endif
