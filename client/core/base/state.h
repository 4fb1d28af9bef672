/* The state of the client core, its work queue and its rules for retries. All times are in nanoseconds unless
 * a name has another unit. */
#ifndef CLIENT_CORE_BASE_STATE_H
#define CLIENT_CORE_BASE_STATE_H

#include "client/core/base/access.h"
#include "client/core/base/call.h"
#include "client/core/base/feature.h"
#include "client/core/base/metadata.h"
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

enum {
    CORE_BACKOFF_MIN_MS = 5, /* The retry backoff grows from this minimum to the maximum below. */
    CORE_BACKOFF_MAX_MS = 100,
    /* How long a topic or partition must be missing before the application gets an error. */
    CORE_TOPIC_GRACE_MS = 1000,
    /* How long the client relies on a denial before it asks the cluster again. */
    CORE_DENIAL_MS = 1000,
};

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
    const struct core_feature *const *features; /* Ends with NULL. */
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

/* Implements core_create. `features` must outlive the core. */
struct core *core_create_base(const struct client_settings *settings, const struct core_io *io,
                              const struct core_feature *const *features, uint64_t seed, uint64_t now_ns);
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

#endif
