#include "node/frontend/kafka/metadata_wait.h"
#include "node/base/memory.h"
#include "proto/util/units.h"

enum {
    /* Longer than an election after a restart of all nodes: each closed connection doubles the client's
     * reconnect backoff, which has already grown during the outage. */
    WAIT_MAX_MS = 3000,
    POLL_MS = 20,
};

struct metadata_wait {
    struct kafka_request *request;
    void (*handler)(struct kafka_request *r);
    struct env_timer timer;
    uint64_t deadline_ns;
};

/* All other APIs name their partitions or groups, and have a retriable error for each. */
static bool describes_cluster(int16_t key)
{
    switch (key) {
    case KAFKA_API_METADATA:
    case KAFKA_API_FIND_COORDINATOR:
    case KAFKA_API_LIST_GROUPS:
    case KAFKA_API_DESCRIBE_CONFIGS:
    case KAFKA_API_DESCRIBE_LOG_DIRS:
    case KAFKA_API_ELECT_LEADERS:
    case KAFKA_API_DESCRIBE_CLUSTER:
    case KAFKA_API_DESCRIBE_TOPIC_PARTITIONS:
        return true;
    default:
        return false;
    }
}

/* Leaves the request as its handler expects to find it. */
static void stop_waiting(struct kafka_request *r)
{
    struct metadata_wait *w = r->state;
    env_timer_stop(r->server->env, &w->timer);
    r->state = NULL;
    r->cancel = NULL;
}

static void give_up(struct kafka_request *r)
{
    stop_waiting(r);
    kafka_refuse(r, "this node has not loaded the cluster metadata since it started");
}

static void on_poll(struct env_timer *timer)
{
    struct metadata_wait *w = container_of(timer, struct metadata_wait, timer);
    struct kafka_request *r = w->request;
    if (cluster_metadata_loaded(r->server->cluster)) {
        stop_waiting(r);
        w->handler(r);
    } else if (r->server->draining || env_now_ns(r->server->env) >= w->deadline_ns) {
        give_up(r);
    } else {
        env_timer_start(r->server->env, &w->timer, POLL_MS * NS_PER_MS, on_poll);
    }
}

void kafka_await_metadata(struct kafka_request *r, void (*handler)(struct kafka_request *r))
{
    if (!describes_cluster(r->header.api_key) || cluster_metadata_loaded(r->server->cluster)) {
        handler(r);
        return;
    }
    struct metadata_wait *w = arena_alloc(&r->arena, sizeof(*w));
    if (w == NULL) {
        kafka_refuse_too_large(r);
        return;
    }
    *w = (struct metadata_wait){.request = r,
                                .handler = handler,
                                .deadline_ns = env_now_ns(r->server->env) + WAIT_MAX_MS * NS_PER_MS};
    r->state = w;
    r->cancel = give_up;
    env_timer_start(r->server->env, &w->timer, POLL_MS * NS_PER_MS, on_poll);
}
