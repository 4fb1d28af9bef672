/* Declares the internal structures of the client core: endpoints, the metadata cache and the work queue. This
 * header is private to client/core. All times are in nanoseconds unless a name has another unit. */
#ifndef CLIENT_CORE_INTERNAL_H
#define CLIENT_CORE_INTERNAL_H

#include "client/core/buffer.h"
#include "client/core/core.h"
#include "client/core/sasl.h"
#include "client/core/timer.h"
#include "proto/arena.h"
#include "proto/error.h"
#include "proto/frame.h"
#include "proto/node_id.h"
#include "proto/schema/client.pb-c.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/queue.h>

#define CORE_MS 1000000ULL
/* Returns the struct of `type` that contains `member` at `pointer`. */

enum {
    CORE_BACKOFF_MIN_MS = 5, /* The retry backoff grows from this minimum to the maximum below. */
    CORE_BACKOFF_MAX_MS = 100,
    /* How long a topic or partition must be missing before the application gets an error. */
    CORE_TOPIC_GRACE_MS = 1000,
    /* How long the client relies on a denial before it asks the cluster again. */
    CORE_DENIAL_MS = 1000,
};

/* ---- connection.c, output.c, input.c: connections, requests, framing ---- */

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

/* ---- metadata.c: nodes, topics, leaders ---- */

struct core_leader {
    uint32_t node_id; /* 0 if the leader is not known. */
    int32_t epoch;
    /* True if this node rejected a request for the partition. New metadata or a leader hint clears the
     * flag. */
    bool is_stale;
};

struct core_topic {
    TAILQ_ENTRY(core_topic) link;
    char name[CORE_TOPIC_SIZE];
    uint8_t id[CORE_TOPIC_ID_SIZE];
    bool known;
    /* When a node first reported that the topic is unknown or cannot be created, or 0 if it is not missing.
     */
    uint64_t missing_since_ns;
    /* The error in the latest such report, or a denial, which leaves `missing_since_ns` at 0. */
    int missing_error;
    char missing_message[CORE_MESSAGE_SIZE]; /* The message for the application, including the topic name. */
    uint64_t refreshed_ns; /* When a node with up-to-date metadata last reported on this topic. */
    uint32_t partition_count;
    struct core_leader *leaders;
};
TAILQ_HEAD(core_topic_list, core_topic);

struct core_metadata {
    struct core_topic_list topics;
    size_t topic_count;
    struct core_timer timer;
    bool needed;           /* core_metadata_need was called since the last refresh. */
    bool may_be_stale;     /* The last response came from a node that may have missed changes. */
    bool all_needed;       /* The next request asks for all topics. */
    uint64_t requested_ns; /* Time of the last refresh, or 0. */
    uint64_t needed_ns;    /* Time of the last core_metadata_need call, or 0. */
    uint64_t since_ns;     /* Start of the current series of refreshes, from which the backoff grows. */
    uint64_t version;      /* The highest metadata version received. */
    /* Incremented when the requested topics change or the cache becomes stale, to force full responses. */
    uint64_t generation;
    char cluster_id[OPTION_TEXT_SIZE];
    uint64_t lineage; /* As in MetadataResponse. */
};

void core_metadata_init(struct core *core);
void core_metadata_close(struct core *core);
/* Schedules a metadata request to all reachable nodes. It is sent immediately unless there was a recent one.
 * A caller that still lacks metadata calls this again after each response, so the nodes are polled with
 * backoff (core_backoff_ns). */
void core_metadata_need(struct core *core);
/* Resets the refresh backoff and requests full responses from all nodes. Call it when a topic is added or the
 * cached metadata is stale. */
void core_metadata_invalidate(struct core *core);
void core_metadata_on_ready(struct core *core, struct core_endpoint *e);
/* Returns the cache entry of a topic, creating it if necessary. */
struct core_topic *core_topic_get(struct core *core, const char *name);
/* Returns NULL if no cached topic has this id. */
struct core_topic *core_topic_by_id(struct core *core, const uint8_t *id);
/* Works like core_metadata_need, but requests all topics. A group member needs this to resolve the topic ids
 * in its assignment. */
void core_metadata_need_all(struct core *core);
/* Returns the topic's `missing_error` if it has been missing for CORE_TOPIC_GRACE_MS, otherwise 0. */
int core_topic_missing(const struct core *core, const struct core_topic *topic);
/* Checks whether a partition of a known topic exists. `since_ns` is the time at which the caller first needed
 * it. Returns 0 if it exists, or ERR_UNKNOWN_PARTITION if it is still missing after CORE_TOPIC_GRACE_MS.
 * Otherwise requests metadata and returns ERR_INTERRUPTED. */
int core_partition_missing(struct core *core, const struct core_topic *topic, uint32_t index,
                           uint64_t since_ns);
/* Returns a READY endpoint of the partition's leader. If there is none, starts connecting or requests
 * metadata and returns NULL; core_wake_all runs when either completes. */
struct core_endpoint *core_leader_endpoint(struct core *core, struct core_topic *topic, uint32_t partition);
/* Updates the cached leader from an error response of `from_node`. Returns true if the response names a new
 * leader. */
bool core_leader_learn(struct core *core, struct core_topic *topic, uint32_t partition, uint32_t from_node,
                       const Flotilla__Status *status);
/* Returns the endpoint of a coordinator, like core_leader_endpoint. The coordinator of a group or a
 * transactional id (`key`) leads partition crc32c(key) % partition count of `internal_topic`; `topic` and
 * `partition` receive that partition. If the topic does not exist yet, `topic` receives NULL and any node is
 * returned, because the request makes that node create the topic. */
struct core_endpoint *core_coordinator_endpoint(struct core *core, const char *internal_topic,
                                                const char *key, unsigned rotation, struct core_topic **topic,
                                                uint32_t *partition);
struct core_endpoint *core_node_endpoint(struct core *core, uint32_t node_id);
/* Returns a READY endpoint, selected round-robin by `rotation`. If there is none, starts connecting and
 * returns NULL. */
struct core_endpoint *core_any_endpoint(struct core *core, unsigned rotation);
/* Formats a partition as "orders/3 at node 2 (host:port)". Returns `out`. */
const char *core_describe_partition(struct core *core, const struct core_topic *topic, uint32_t partition,
                                    char *out, size_t size);
/* Describes why the partition's leader is unreachable, such as "host:port: connection refused". Returns
 * `out`. */
const char *core_describe_unreachable_leader(struct core *core, const struct core_topic *topic,
                                             uint32_t partition, char *out, size_t size);
/* Returns the endpoint of the partition's last known leader, or NULL. `topic` may be NULL. */
const struct core_endpoint *core_last_leader(struct core *core, const struct core_topic *topic,
                                             uint32_t partition);
/* Describes why no node serves the client. Returns ERR_NOT_READY if one responds but completes no login,
 * otherwise ERR_UNREACHABLE. */
int core_describe_unreachable(const struct core *core, char *out, size_t size);

/* ---- access.c: rejected connections and denied requests ---- */

/* Returns true for the errors of the authorizer, such as ERR_TOPIC_DENIED. */
bool core_error_is_denial(int error);
/* Returns true for the errors with which TLS, the choice of a version or a login fails. */
bool core_error_is_rejection(int error);
/* Returns true for both kinds. They are reported immediately, but an administrator can remove their cause, so
 * they never end a producer or consumer. */
bool core_error_is_access(int error);
/* Checks whether an operation that cannot be sent should fail instead of waiting. `topic` and `target` are
 * the topic and node that it needs; each may be NULL. Returns 0, or an access error and its `message`, which
 * is valid until the core's next input. */
int core_access_error(const struct core *core, const struct core_topic *topic,
                      const struct core_endpoint *target, const char **message);
/* Records the result of a failed attempt or connection. Returns the delay before the next attempt. */
uint64_t core_access_on_failure(struct core_endpoint *e, int status);

/* ---- core.c ---- */

/* A work item, which is queued whenever its owner might be able to make progress. `run` must tolerate
 * spurious calls. */
struct core_work {
    TAILQ_ENTRY(core_work) link;
    bool queued;
    void (*run)(struct core *core, struct core_work *work);
};
TAILQ_HEAD(core_work_list, core_work);
TAILQ_HEAD(core_call_list, core_call);
TAILQ_HEAD(core_producer_list, core_producer);
TAILQ_HEAD(core_consumer_list, core_consumer);
TAILQ_HEAD(core_stream_list, core_stream);

struct core {
    struct client_settings settings;
    struct client_security security;
    struct sasl_key_cache key_cache;
    struct core_io io;
    uint64_t now;
    uint64_t random;
    bool stopping;
    struct arena arena; /* Holds the unpacked messages of the current frame. */
    struct timer_heap timers;
    struct core_work_list work;
    struct core_endpoint *endpoints[CORE_MAX_CONNECTIONS];
    uint32_t endpoint_count;
    uint16_t endpoint_hints[4096]; /* By a hash of a node id, the endpoint that was last found for it. */
    uint64_t contact_seed; /* Selects the core of each host that is a contact; 0 until it is needed. */
    struct core_metadata metadata;
    struct core_call_list calls;
    struct core_producer_list producers;
    struct core_consumer_list consumers;
    struct core_stream_list streams; /* The senders and receivers of queues. */
    uint64_t subscriptions_made;
    uint64_t connections_made;
    uint64_t next_role_warning_ns;
    unsigned rotation;
    struct flotilla_statistics totals; /* Cumulative counters. core_statistics adds the gauges. */
    struct core_timer statistics_timer;
    struct core_timer wake_timer; /* See core_wake_after_denial. */
};

void core_work_queue(struct core *core, struct core_work *work);
void core_work_cancel(struct core *core, struct core_work *work);
/* Queues the work of all calls, producers, consumers and streams. It is called when a connection opens or
 * closes and when metadata arrives. */
void core_wake_all(struct core *core);
/* Schedules core_wake_all within CORE_DENIAL_MS, for a caller that retries after an access error. */
void core_wake_after_denial(struct core *core);
void core_run(struct core *core);
uint64_t core_random(struct core *core);
/* Returns the delay before the next retry: a quarter of the time since `failing_since_ns`, limited by
 * CORE_BACKOFF_MIN_MS and CORE_BACKOFF_MAX_MS. The backoff therefore extends an outage such as an election by
 * about a quarter at most. */
uint64_t core_backoff_ns(struct core *core, uint64_t failing_since_ns);
/* Unpacks the Status at the start of a response into core->arena. Never returns NULL: a malformed response
 * yields ERR_PROTOCOL. */
const Flotilla__Status *core_status_unpack(struct core *core, const void *header, size_t size);
/* Returns true if a retry may succeed. This includes errors with an unknown outcome (core_error_is_unknown),
 * where the request may already have taken effect. */
bool core_error_is_retriable(int error);
/* Works like core_error_is_retriable, but also accepts ERR_UNKNOWN_TOPIC, because one node may not know a new
 * topic yet. core_topic_missing decides when to stop retrying. */
bool core_response_is_retriable(int error);
/* Returns true if a consumer or a receiver must retry `error` because the cluster is not the primary yet, and
 * then logs `reason` now and then. A cluster that will never be the primary sends them another error. */
bool core_awaits_primary(struct core *core, int error, const char *reason);
bool core_error_is_unknown(int error);

/* Starts a call from inside the core. Unlike core_call, it only queues the work, which the core_run in
 * progress then executes. */
void core_call_start(struct core *core, const struct core_call_options *options);
void core_calls_wake(struct core *core);
void core_calls_cancel(struct core *core);
void core_producers_wake(struct core *core);
void core_producer_on_topic(struct core *core, struct core_topic *topic);
/* Detaches a consumer that is being destroyed from its transaction, which fails. */
void core_transactions_drop_consumer(struct core *core, const struct core_consumer *consumer);
void core_consumers_wake(struct core *core);
/* Handles a PUSH frame. */
void core_consumer_on_push(struct core_endpoint *e, const struct core_frame *frame);
void core_streams_wake(struct core *core);
/* These two functions handle a QUEUE_DELIVER frame and a QUEUE_REPLY frame. */
void core_receiver_on_deliver(struct core_endpoint *e, const struct core_frame *frame);
void core_sender_on_reply(struct core_endpoint *e, const struct core_frame *frame);
/* Handles a GROUP_ASSIGNMENT frame. */
void core_member_on_assignment(struct core_endpoint *e, const struct core_frame *frame);
/* Returns true if a group member has an assignment for this topic id that it has not applied yet. */
bool core_members_want_topic(struct core *core, const ProtobufCBinaryData *id);

#endif
