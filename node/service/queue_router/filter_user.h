/* Names the user of a filter to the leader, which checks its rights on schemas. */
#ifndef SERVICE_QUEUE_ROUTER_FILTER_USER_H
#define SERVICE_QUEUE_ROUTER_FILTER_USER_H

#include "node/session/session.h"
#include "proto/schema/queue_peer.pb-c.h"

/* The result points into the session. */
static inline Flotilla__FilterUser filter_user_of(const struct session *session)
{
    Flotilla__FilterUser user = FLOTILLA__FILTER_USER__INIT;
    user.is_internal = session->is_internal;
    user.name = (char *)(session->is_authenticated ? session->user : "");
    user.roles = (char *)session->roles;
    user.peer = (char *)session->peer;
    return user;
}

#endif
