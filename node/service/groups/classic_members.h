/* Membership in classic groups, in which the clients compute the assignment (coordinator/classic/classic.h).
 * groups.h has the rules for requests and callbacks.
 *
 * The status of a callback indicates whether the call reached the coordinator. The coordinator's decision is
 * a Kafka error code in the result, because Kafka defines this protocol. */
#ifndef SERVICE_GROUPS_CLASSIC_MEMBERS_H
#define SERVICE_GROUPS_CLASSIC_MEMBERS_H

#include "node/coordinator/group/classic_messages.h"
#include "node/service/groups/groups.h"

struct classic_join_req {
    struct group_req base;
    struct classic_join join; /* Set by the caller, except `group`, `client_host` and `request`. */
    /* Set if the status is 0, and valid until the callback returns. */
    const struct classic_joined *result;
    char host[1 + SESSION_PEER_SIZE]; /* Private. */
};
/* Joins a group, and completes when the group has its next generation. Canceling the call does not remove the
 * member. */
void group_classic_join(const struct session *session, struct classic_join_req *req, group_cb cb);

struct classic_sync_req {
    struct group_req base;
    struct classic_sync sync; /* Set by the caller, except `group` and `request`. */
    /* Set if the status is 0, and valid until the callback returns. */
    const struct classic_synced *result;
};
/* Submits or awaits the assignment, and completes when the group leader's assignment is committed. */
void group_classic_sync(const struct session *session, struct classic_sync_req *req, group_cb cb);

struct classic_member_ref {
    const char *member_id;   /* NULL if the client sent an invalid id. */
    const char *instance_id; /* NULL for a dynamic member. */
    int32_t generation;      /* Ignored when leaving. */
    int16_t error;           /* The resulting Kafka error code for this member. */
};

struct classic_members_req {
    struct group_req base;
    struct classic_member_ref *members;
    size_t count;
    size_t removed; /* Private. */
};
void group_classic_heartbeat(const struct session *session, struct classic_members_req *req, group_cb cb);
/* Also removes members of a native group. */
void group_classic_leave(const struct session *session, struct classic_members_req *req, group_cb cb);

struct static_member_req {
    struct group_req base;
    const char *instance_id;
};
/* Removes a static member from a group of any protocol, for an operator. Unlike the calls above, it reports
 * the coordinator's decision in the status, which can be ERR_UNKNOWN_MEMBER. */
void group_remove_static_member(const struct session *session, struct static_member_req *req, group_cb cb);

#endif
