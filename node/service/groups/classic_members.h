/* Membership in classic groups, in which the clients compute the assignment (coordinator/classic/classic.h).
 * groups.h has the rules for requests and callbacks.
 *
 * The status of a callback says whether the call reached the coordinator. The coordinator's own verdict is a
 * Kafka error code in the result, because Kafka defines this protocol. */
#ifndef SERVICE_GROUPS_CLASSIC_MEMBERS_H
#define SERVICE_GROUPS_CLASSIC_MEMBERS_H

#include "node/coordinator/classic/classic.h"
#include "node/service/groups/groups.h"

struct classic_join_req {
    struct group_req base;
    struct classic_join join;            /* set by the caller, except `group`, `client_host` and `request` */
    const struct classic_joined *result; /* with status 0; valid until the callback returns */
    char host[1 + SESSION_PEER_SIZE];    /* private */
};
/* Completes when the group has its next generation. Canceling it does not remove the member. */
void group_classic_join(const struct session *session, struct classic_join_req *req, group_cb cb);

struct classic_sync_req {
    struct group_req base;
    struct classic_sync sync;            /* set by the caller, except `group` and `request` */
    const struct classic_synced *result; /* with status 0; valid until the callback returns */
};
/* Completes when the group leader's assignment is committed. */
void group_classic_sync(const struct session *session, struct classic_sync_req *req, group_cb cb);

struct classic_member_ref {
    const char *member_id;   /* NULL: the client sent an id that no member can have */
    const char *instance_id; /* NULL: a dynamic member */
    int32_t generation;      /* ignored when leaving */
    int16_t error;           /* result */
};

struct classic_members_req {
    struct group_req base;
    struct classic_member_ref *members;
    size_t count;
};
void group_classic_heartbeat(const struct session *session, struct classic_members_req *req, group_cb cb);
void group_classic_leave(const struct session *session, struct classic_members_req *req, group_cb cb);

#endif
