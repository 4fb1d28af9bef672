/* Delays Kafka requests until the cluster metadata is loaded; see metadata_wait.h. */
#include "node/frontend/kafka/metadata_wait.h"
#include "node/service/discovery.h"
#include "node/service/metadata_view.h"

struct metadata_wait {
    struct discovery discovery;
    void (*handler)(struct request *r);
};

/* Returns true if the API must wait for the metadata. All other APIs name their partitions or groups, and
 * have a retriable error for each. */
static bool describes_cluster(int16_t key)
{
    switch (key) {
    case KAFKA_API_METADATA:
    case KAFKA_API_FIND_COORDINATOR:
    case KAFKA_API_LIST_GROUPS:
    case KAFKA_API_LIST_TRANSACTIONS:
    case KAFKA_API_DESCRIBE_CONFIGS:
    case KAFKA_API_LIST_CONFIG_RESOURCES:
    case KAFKA_API_DESCRIBE_ACLS:
    case KAFKA_API_DELETE_ACLS:
    case KAFKA_API_DESCRIBE_CLIENT_QUOTAS:
    case KAFKA_API_DESCRIBE_USERS:
    case KAFKA_API_DESCRIBE_LOG_DIRS:
    case KAFKA_API_ELECT_LEADERS:
    case KAFKA_API_DESCRIBE_CLUSTER:
    case KAFKA_API_DESCRIBE_TOPIC_PARTITIONS:
        return true;
    default:
        return false;
    }
}

static void reject(struct request *r)
{
    kafka_reject(r, "this node has not loaded the cluster metadata since it started");
}

/* Detaches and returns the wait, so the handler receives a request without state. */
static struct metadata_wait *take_wait(struct request *r)
{
    struct metadata_wait *w = r->state;
    r->state = NULL;
    r->cancel = NULL;
    return w;
}

static void cancel(struct request *r)
{
    discovery_stop(&take_wait(r)->discovery);
    reject(r);
}

static void on_waited(struct discovery *discovery)
{
    struct request *r = discovery->data;
    struct metadata_wait *w = take_wait(r);
    if (view_is_loaded(r->server->service))
        w->handler(r);
    else
        reject(r);
}

void kafka_await_metadata(struct request *r, void (*handler)(struct request *r))
{
    if (!describes_cluster(kafka_request_key(r)) || view_is_loaded(r->server->service)) {
        handler(r);
        return;
    }
    struct metadata_wait *w = arena_alloc(&r->arena, sizeof(*w));
    if (w == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    w->discovery.data = r;
    w->handler = handler;
    r->state = w;
    r->cancel = cancel;
    discovery_await_metadata(request_session(r), &w->discovery, on_waited);
}
