/* A session identifies the client on whose behalf the service layer acts. Each connection embeds one.
 *
 * A call may outlive the connection that started it. A call that uses the session after the submitting
 * function has returned documents this, and must be canceled before the session is freed. */
#ifndef SESSION_SESSION_H
#define SESSION_SESSION_H

#include "node/cluster/metadata/access/metadata_access.h"
#include "node/security/names.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define SESSION_ANONYMOUS ANONYMOUS_USER

enum {
    SESSION_CLIENT_ID_SIZE = 256, /* Includes the terminating zero. */
    SESSION_PEER_SIZE = 64,
};

struct service;
struct sessions;

/* All fields are read-only. */
struct session {
    struct sessions *sessions;
    struct service *service;      /* Executes the calls. It is opaque in this layer. */
    uint64_t id;                  /* Unique among the sessions of this process. */
    char user[USER_NAME_MAX + 1]; /* The authenticated user, or SESSION_ANONYMOUS. */
    /* The roles that the user's token names (security/roles.h). Work that is stored or sent elsewhere must
     * carry them with `user` and `peer`. The roles that are assigned to the user are not listed. */
    char roles[ROLE_LIST_SIZE];
    uint32_t role_changes;        /* Counts the changes of `roles`. */
    char account[USER_NAME_MAX + 1]; /* Its metadata_account at the login, for fair shares. */
    bool is_authenticated;        /* Set together with `user`, only by a successful login. */
    bool is_internal;             /* See session_init_internal. */
    bool is_per_request;          /* The client gets a new session for each request, as over HTTP. */
    bool is_lost;    /* Set by the frontend if the connection ends without the client's request. */
    bool is_leaving; /* Set by the frontend if the client has disconnected, while its requests still run. */
    /* Set by a frontend that does not read its socket while a request waits; see session_is_connected. */
    bool (*has_hung_up)(const void *transport);
    const void *transport; /* Valid until the request ends. */
    /* The output that the connection has queued in total, and the part that it has passed to its socket. */
    uint64_t queued_bytes, written_bytes;
    bool is_output_dropped;        /* The rest of that output will never be written. */
    const char *frontend;          /* Name of the client's protocol, such as "kafka". */
    const char *listener;          /* Name of the listener that accepted the connection. */
    const char *listener_protocol; /* Differs from `frontend` on a shared port. NULL without a listener. */
    char peer[SESSION_PEER_SIZE];  /* The client's address, as host:port. */
    bool is_plaintext;             /* True if the client uses a listener without TLS. */
    bool is_local;                 /* True if the client runs on this node's machine. */
    /* If not empty, this host is reported for this node instead of the advertised one; see
     * session_set_local_host. */
    char local_host[SESSION_PEER_SIZE];
    char client_id[SESSION_CLIENT_ID_SIZE]; /* Chosen by the client and not verified. May be empty. */
};

/* Starts an anonymous session with an empty client id. `listener` must outlive the service; `peer` is copied.
 */
void session_init(struct session *session, struct sessions *sessions, const struct endpoint *listener,
                  const char *peer);
/* Starts a session for the node's own work. It has every right and no quota. */
void session_init_internal(struct session *session, struct sessions *sessions);
/* Starts an internal session that takes from the pools under the name of the client's user, and never from
 * their reserves. It may outlive `client`. */
void session_init_charged(struct session *session, const struct session *client);
/* Starts a session for work that continues after a client's request, with that client's rights. `user` is
 * empty if the client had not logged in. */
void session_init_delegated(struct session *session, struct sessions *sessions, const char *user,
                            const char *roles, const char *peer);
/* Returns false if the client has disconnected, so that a delivery would be lost. It may need a system call.
 * The session's request must not have ended. */
bool session_is_connected(const struct session *session);
/* Marks the session as authenticated. Only login/login.h and tests call this. */
void session_set_user(struct session *session, const char *user);
/* Replaces the roles of the token, which invalidates the session's cached decisions. */
void session_set_roles(struct session *session, const char *roles);
/* Returns the metadata_account of a user who has no session. It is valid until the metadata changes. */
const char *sessions_account(const struct sessions *s, const char *user);
/* Records that the client runs on this node's machine. */
void session_set_local(struct session *session);
/* Reports this node to the client under `host`, the address that the client connected to. */
void session_set_local_host(struct session *session, const char *host);
/* Sets the client id to a copy of `size` bytes, truncated to fit. `id` may be NULL if `size` is 0. */
void session_set_client_id(struct session *session, const char *id, size_t size);

/* Charges bytes to the most specific quota for the session's user and client id (metadata_quota_for), or
 * else to the node's default for its client id, and also to the quota of its scope. Returns how long the
 * client must now wait, in milliseconds: at most QUOTA_WAIT_MAX_MS, and 0 while the node stops. The data
 * calls charge their bytes themselves; a frontend may charge 0 bytes to get the remaining delay. */
uint32_t session_charge(const struct session *session, enum quota_kind kind, uint64_t bytes);
/* Returns how long the client must wait before it may start a transfer, and then ask again; or 0. All
 * connections of a budget ask before they transfer, so neither more connections nor new ones raise its rate.
 */
uint32_t session_turn_ms(const struct session *session, enum quota_kind kind);
/* Returns true if concurrent reads have put the fetch quota more than one burst into debt. Records that were
 * read meanwhile must not be delivered. */
bool session_is_overdrawn(const struct session *session);
/* Returns the most bytes that the session should fetch at a time under its quota; SIZE_MAX if it has none. */
size_t session_fetch_limit(const struct session *session);
/* Writes the peer address without its port. */
void session_peer_host(const struct session *session, char host[SESSION_PEER_SIZE]);

/* Returns the owner of the topics and queues that the session creates, also with the node's rights. Returns
 * NULL only for the node's own work. */
const char *session_owner(const struct session *session);

#endif
