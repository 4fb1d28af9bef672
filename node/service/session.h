/* A session identifies the client on whose behalf the service layer acts. Each connection embeds one.
 *
 * A call may outlive the connection that started it. A call that uses the session after the submitting
 * function has returned documents this, and must be canceled before the session is freed. */
#ifndef SERVICE_SESSION_H
#define SERVICE_SESSION_H

#include <stdbool.h>
#include <stddef.h>

#define SESSION_ANONYMOUS "ANONYMOUS"

enum {
    SESSION_CLIENT_ID_SIZE = 256, /* including the terminating zero */
    SESSION_PEER_SIZE = 64,
};

struct service;

/* All fields are read-only. */
struct session {
    struct service *service;
    const char *principal;        /* the authenticated user; always SESSION_ANONYMOUS */
    const char *listener;         /* name of the listener that accepted the connection */
    char peer[SESSION_PEER_SIZE]; /* the client's address, as host:port */
    /* If not empty, the host to report for this node instead of the advertised one: session_set_local_host.
     */
    char local_host[SESSION_PEER_SIZE];
    char client_id[SESSION_CLIENT_ID_SIZE]; /* chosen by the client, not verified; may be empty */
};

/* Starts an anonymous session with an empty client id. `listener` must outlive the service; `peer` is copied.
 */
void session_init(struct session *session, struct service *service, const char *listener, const char *peer);
/* Reports this node to the client under `host`, the address that the client connected to. */
void session_set_local_host(struct session *session, const char *host);
/* Copies `size` bytes, truncated to fit. `id` may be NULL if `size` is 0. */
void session_set_client_id(struct session *session, const char *id, size_t size);

#endif
