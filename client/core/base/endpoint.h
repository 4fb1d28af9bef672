/* Connections to nodes, and the requests and frames on them. */
#ifndef CLIENT_CORE_BASE_ENDPOINT_H
#define CLIENT_CORE_BASE_ENDPOINT_H

#include "client/core/base/buffer.h"
#include "client/core/base/io.h"
#include "client/core/base/sasl.h"
#include "client/core/base/timer.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/schema/client.pb-c.h"
#include <sys/queue.h>

struct core_endpoint;

struct core_frame {
    struct frame_head head;
    const uint8_t *header;
    const uint8_t *payload;
    size_t payload_size;
    /* The buffer that holds the payload, or NULL if the payload is valid only during the call. */
    struct core_buffer *owner;
};

/* A request that awaits a response. It is embedded in the object that sends it. */
struct core_request {
    /* Runs once, with status 0 and the response, or with an error and a NULL frame. To send again, it must
     * queue work instead of sending directly. */
    void (*done)(struct core *core, struct core_request *request, int status, const struct core_frame *frame);
    struct core_endpoint *endpoint; /* NULL unless the request is outstanding. */
    uint64_t correlation;
    uint16_t type;
};

struct core_out;
TAILQ_HEAD(core_out_list, core_out);

enum core_endpoint_state {
    ENDPOINT_IDLE,       /* Not connected. The next attempt may start at retry_ns. */
    ENDPOINT_CONNECTING, /* Waiting for the driver to connect. */
    ENDPOINT_HANDSHAKE,  /* Waiting for the response to HELLO, or logging in. */
    ENDPOINT_READY,
    ENDPOINT_CLOSING, /* Waiting for the driver to call core_disconnected. */
};

/* One address of a node and the connection to it. The index in core->endpoints is the connection number that
 * the driver uses. */
struct core_endpoint {
    struct core *core;
    uint32_t number;
    char host[256];
    uint16_t port;
    uint32_t node_id;  /* 0 for a bootstrap address whose node is not known. */
    bool is_bootstrap; /* The endpoint keeps its address, also when the node that had it moves or leaves. */
    bool listed;       /* The address is in the bootstrap list or in the latest metadata. */
    /* The client connects to it without needing a leader there. That holds for one core of each host. */
    bool is_contact;
    bool alive; /* Liveness according to the metadata; always true for a bootstrap address. */
    enum core_endpoint_state state;
    /* Serial number of the current or last connection. It starts at 1 and is unique across endpoints. */
    uint64_t connection;
    bool wanted;           /* Connect as soon as the backoff ends. */
    bool resolving;        /* While CONNECTING: the driver is resolving the host name. */
    bool has_next_address; /* While CONNECTING: the host has another address to try. */
    bool securing;         /* While CONNECTING: the TLS handshake has begun. */
    bool slow;             /* While CONNECTING: the attempt continues beyond the connect timeout. */
    /* Start of the current series of failures, or 0 after a successful handshake. */
    uint64_t failing_since_ns;
    uint64_t retry_ns;
    char reason[CORE_MESSAGE_SIZE]; /* Description of the last failure. */
    bool was_login_unfinished;      /* True if the last connection ended without a verdict on its login. */
    /* The error with which TLS or the login failed in the last attempt, or 0. See access.c. */
    int rejection;
    uint64_t rejected_since_ns;                /* Start of the current series of rejections. */
    char rejection_message[CORE_MESSAGE_SIZE]; /* The address and `reason`, for the application. */
    /* Drives the backoff, the connect and handshake timeouts, and the liveness check. */
    struct core_timer timer;

    /* Time of the last received bytes, or the start of the current wait if that is later. */
    uint64_t received_ns;
    unsigned subscriptions;
    struct core_request **slots; /* Outstanding requests, indexed by correlation % slot_count. */
    size_t slot_count;
    size_t outstanding;
    uint64_t first_correlation; /* No outstanding request has a lower correlation id. */
    uint64_t next_correlation;
    struct core_out_list out;
    size_t out_offset; /* Bytes of the first queued frame that have been sent. */
    bool has_output;
    unsigned char *input; /* Receive buffer for small frames. */
    size_t input_used;
    struct core_buffer *large; /* Receive buffer for one frame that does not fit in `input`. */
    size_t large_used;

    struct core_request hello;
    struct core_request authenticate;
    struct sasl_exchange exchange;
    struct core_timer renewal; /* Fires when the session must be renewed by another login. */
    struct core_request ping;
    struct core_request metadata;
    /* Token that identifies the node's last metadata response, so the node can omit unchanged metadata. 0
     * requests a full response. */
    uint64_t view;
    bool is_in_cluster;  /* This connection has sent metadata of the known cluster. */
    uint64_t generation; /* The value of core_metadata.generation at the last metadata request. */
};

/* A reference-counted payload that is sent without a copy. The output queue and the payload's owner share
 * it. */
struct core_wire {
    unsigned references;
    struct bytes bytes;
};
struct core_wire *core_wire_create(void);
void core_wire_unref(struct core_wire *wire); /* Accepts NULL. */

void core_endpoint_init(struct core *core, struct core_endpoint *e, const char *host, uint16_t port,
                        uint32_t node_id);
void core_endpoint_close(struct core_endpoint *e);
/* Connects an idle endpoint immediately, or when the backoff after a failure ends. */
void core_endpoint_want(struct core_endpoint *e);
/* Returns true if the endpoint is ready, or may soon be: it has not failed, and no attempt has exceeded the
 * connect timeout. */
bool core_endpoint_may_be_reachable(const struct core_endpoint *e);
/* Closes the connection and fails its outstanding requests with `status`. */
void core_endpoint_fail(struct core_endpoint *e, int status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Queues a request on a connection in state READY or HANDSHAKE. Takes a reference to `payload`, which may be
 * NULL. */
void core_endpoint_request(struct core_endpoint *e, struct core_request *request, uint16_t type,
                           const ProtobufCMessage *message, struct core_wire *payload);
void core_endpoint_request_packed(struct core_endpoint *e, struct core_request *request, uint16_t type,
                                  const void *header, size_t header_size, struct core_wire *payload);
/* Queues a frame that gets no response. `sent` (may be NULL) is called when the driver has written the last
 * byte, or with an error if the connection ends first. */
void core_endpoint_post(struct core_endpoint *e, uint16_t type, const ProtobufCMessage *message,
                        struct core_wire *payload, void (*sent)(void *data, int status), void *data);
/* Cancels the `sent` callbacks of all frames that were posted with `data`. */
void core_endpoint_cancel_sent(struct core_endpoint *e, const void *data);
/* Abandons a request: its callback does not run, and its response is ignored. */
void core_request_abandon(struct core_request *request);
/* Serves as the `done` callback of requests whose response is not needed. */
void core_request_ignore(struct core *core, struct core_request *request, int status,
                         const struct core_frame *frame);
/* Arms the liveness timer if data is expected and the timer is not running. */
void core_endpoint_watch_liveness(struct core_endpoint *e);

#endif
