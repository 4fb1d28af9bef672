/* The state of JetStream on a node, and that of each connection. ../jetstream.h creates both. */
#ifndef FRONTEND_NATS_JETSTREAM_REQUESTS_CLIENT_H
#define FRONTEND_NATS_JETSTREAM_REQUESTS_CLIENT_H

#include "node/base/id_map.h"
#include "node/base/log_limit.h"
#include "node/env/env.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "node/session/pools.h"

enum js_counter {
    JS_REQUESTS,
    JS_REQUEST_ERRORS,
    JS_STORED,
    JS_DUPLICATES,
    JS_REJECTED,
    JS_IGNORED_HEADERS,
    JS_COUNTERS
};

struct jetstream {
    struct service *service;
    struct captures *captures;
    struct js_pulls *pulls;
    struct js_pushers *pushers;
    struct js_acks *acks;
    enum pool_kind request_pool, pull_pool, ack_pool;
    struct bytes record_headers; /* The buffer for js_message_to_record. */
    struct list requests;
    struct session session; /* The node's own. */
    struct jetstream_client *announcer;
    struct log_limit log_limit;
    uint64_t counters[JS_COUNTERS];
    struct metric metrics[JS_COUNTERS];
};

struct jetstream_client {
    struct jetstream *js;
    const struct session *session;
    size_t request_count;
    struct js_publisher *publisher; /* NULL until the first publish. */
    bool is_paused;                 /* See jetstream_client_pause. */
    struct list pulls;
    size_t pull_count;

    void (*writable)(void *data);
    void *data;
    struct env_task wake_task;
    void (*on_wake)(struct env_task *task); /* Runs as `wake_task`. */
};

/* Calls `writable` later in this loop iteration, unless the client is full then. */
static inline void js_client_wake(struct jetstream_client *client)
{
    env_defer(client->js->service->env, &client->wake_task, client->on_wake);
}

#endif
