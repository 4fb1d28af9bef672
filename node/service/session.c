#include "node/service/session.h"
#include <stdio.h>
#include <string.h>

void session_init(struct session *session, struct service *service, const char *listener, const char *peer)
{
    *session = (struct session){.service = service, .principal = SESSION_ANONYMOUS, .listener = listener};
    snprintf(session->peer, sizeof(session->peer), "%s", peer);
}

void session_set_local_host(struct session *session, const char *host)
{
    snprintf(session->local_host, sizeof(session->local_host), "%s", host);
}

void session_set_client_id(struct session *session, const char *id, size_t size)
{
    if (size >= sizeof(session->client_id))
        size = sizeof(session->client_id) - 1;
    if (size > 0)
        memcpy(session->client_id, id, size);
    session->client_id[size] = '\0';
}
