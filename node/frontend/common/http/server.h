/* The state that the event loop (http.c) and libmicrohttpd's thread (daemon.c) share. Private to them. */
#ifndef FRONTEND_COMMON_HTTP_SERVER_H
#define FRONTEND_COMMON_HTTP_SERVER_H

#include "node/base/list.h"
#include "node/base/log_limit.h"
#include "node/frontend/common/http/http.h"
#include "node/frontend/common/http/https.h"
#include "node/frontend/common/ports/spread.h"
#include <microhttpd.h>
#include <pthread.h>

enum {
    UPLOAD_MAX_BYTES = 16 * 1024 * 1024, /* A larger body is not read to its end. */
};

struct http {
    struct http_options options;
    struct MHD_Daemon *daemon;
    uint16_t port;
    struct spread_port *shared; /* NULL unless the cores of the host share the port. */
    void (*stopped)(void *data);
    void *stopped_data;
    struct env_timer deadline_timer;
    struct list waiting_calls; /* The calls that can be canceled. Only the event loop uses this. */
    struct env_timer hangup_timer;
    struct http_user *users; /* Those with recent requests, by name; see turns.c. */
    unsigned flush_waited_ms;
    struct metric connections_metric;
    enum tls_name client_name_type;
    struct log_limit log_limit; /* Only the event loop uses this. */

    pthread_mutex_t lock; /* Protects the fields below. */
    /* Connections, ordered by how long they have been idle or busy, longest first. */
    struct list clients;
    unsigned client_count; /* The length of `clients`. */
    unsigned socket_count; /* The sockets from `shared` that libmicrohttpd has not closed yet. */
    /* Clients that have closed or ended a request, which the event loop has not seen yet. */
    struct list ended_clients;
    unsigned posted; /* Number of requests and notices that the event loop has not completed yet. */
    bool stopping;
    unsigned notices;                      /* Number of notices that the event loop has not logged yet. */
    struct https_credentials *credentials; /* NULL without TLS. */
};

/* The state of one HTTP connection. */
struct http_peer {
    /* Link in `clients`, until the connection is evicted. The lock protects it, `busy` and `deadline_ns`. */
    struct list node;
    struct list ended_node; /* Link in `ended_clients`. The lock protects it and the two flags below. */
    bool is_closed;
    bool is_known;             /* True once a request has had a user. */
    struct fair_hold response; /* Only the event loop uses this and `responded_ms`. */
    uint64_t responded_ms;     /* When the response that is being sent was complete, or 0. */
    struct http *http;
    struct http_connection connection;
    int fd;
    bool busy;            /* True from the end of a request until its response has been sent. */
    uint64_t deadline_ns; /* Unless it is busy, the connection must send a complete request by this time. */
    /* An admitted body counts as stalled after this time. 0 while none is read. The lock protects it. */
    uint64_t stalled_ns;
    bool is_suspended; /* True while the event loop has its request. */
    char peer[HTTP_PEER_SIZE];
    bool is_loopback;
    bool began_handshake;     /* The client's first byte was that of a TLS handshake. */
    struct https_session tls; /* Zeroed without TLS. */
};

/* A failed connection, which the HTTP thread passes to the event loop for the log. */
struct http_notice {
    struct env_post post;
    struct http *http;
    char peer[HTTP_PEER_SIZE];
    char reason[HTTPS_REASON_SIZE];
};

/* One HTTP request. The event loop owns it between env_post and MHD_resume_connection, and the HTTP thread
 * owns it at all other times. */
struct http_call {
    struct env_post post;
    struct http *http;
    struct MHD_Connection *connection;
    int fd;
    struct list node;                                             /* Link in `waiting_calls`. */
    enum { BODY_READING, BODY_ASKING, BODY_ANSWERED } body_state; /* See http_options.admit_body. */
    bool has_started;
    struct spread_wait metadata_wait;
    bool responded;
    bool continues; /* True if another part follows the body; see http_continue. */
    bool is_canceled;
    struct list turn_node; /* Link among the calls of its user that wait for a turn. */
    bool has_turn;
    size_t sent_bytes;     /* The part of a stream's body that libmicrohttpd has taken. */
    bool is_writable;      /* See http_options.is_writable. */
    size_t received_bytes; /* The size of the body so far, including discarded bytes. */
    struct http_response response;
    char user[TLS_NAME_SIZE]; /* Empty until http_set_user. */
    bool is_admin;
    struct http_request request;
    struct http_parameter headers[];
};

/* ---- on either thread ---- */

bool http_uses_tls(const struct http *h);
/* Requires the lock. */
void http_client_unlink(struct http_peer *client);
/* Requires the lock, which keeps the descriptor open: libmicrohttpd closes it only after client_destroy. */
void http_client_evict(struct http_peer *client);

/* ---- on the event loop ---- */

/* Binds the port unless it is shared, starts the HTTP thread and sets `daemon`. Returns 0 or an error. */
int http_daemon_start(struct http *h);
/* Reports that libmicrohttpd has closed a socket, on either thread. Requires the lock. */
void http_note_socket_closed(struct http *h);
/* Receives the connections of a port that the cores share. Returns 0 or the error of spread_open. */
int http_share_port(struct http *h);
/* The callbacks with which the HTTP thread posts a call and a notice. */
void http_call_run(struct env_post *post);
void http_notice_run(struct env_post *post);
/* Implements http_response.resume. */
void http_call_resume(struct http_response *response);
bool http_call_has_hung_up(const void *response);
/* Charges the time of a handler to the call's user. */
void http_turns_charge(const struct http_call *call, uint64_t spent_ns);
/* Drops the charges of the users without a waiting call. */
void http_turns_expire(struct http *h);

#endif
