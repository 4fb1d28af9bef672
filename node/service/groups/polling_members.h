/* Membership in native groups for clients that poll for their assignments, as in Kafka's consumer protocol
 * (KIP-848). groups.h has the rules for requests and callbacks. */
#ifndef SERVICE_GROUPS_POLLING_MEMBERS_H
#define SERVICE_GROUPS_POLLING_MEMBERS_H

#include "node/coordinator/native/engine_poll.h"
#include "node/service/groups/committed.h"

struct group_poll_req {
    struct group_read_req read; /* The caller sets only `read.base`. */
    struct engine_poll poll;    /* Set by the caller, except `client_id`, `host` and `user`. */

    /* Private. */
    int rejection;
    char host[SESSION_PEER_SIZE];
};

/* Joins a group, renews or changes the membership, or ends it, and completes once any change is committed.
 * Assignments contain only topics that the session may describe. Fails with the errors of engine_poll, or
 * with ERR_TOPIC_DENIED, ERR_INVALID_ARGUMENT or ERR_INVALID_PATTERN. */
void group_poll(const struct session *session, struct group_poll_req *req, group_cb cb);

#endif
