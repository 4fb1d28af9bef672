/* Delays Kafka requests until the cluster metadata is loaded or current; see metadata_wait.h. */
#include "node/frontend/kafka/metadata/metadata_wait.h"
#include "node/service/discovery/discovery.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"

struct metadata_wait {
    struct discovery discovery;
    struct name_wait names;
    struct request *request;
    void (*handler)(struct request *r);
};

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
    struct request *r = container_of(discovery, struct metadata_wait, discovery)->request;
    struct metadata_wait *w = take_wait(r);
    if (view_is_loaded(r->server->service))
        w->handler(r);
    else
        reject(r);
}

static void on_gate_passed(struct name_wait *wait, int status)
{
    struct request *r = container_of(wait, struct metadata_wait, names)->request;
    struct metadata_wait *w = take_wait(r);
    if (status == 0)
        w->handler(r);
    else
        kafka_reject(r, names_error_text(status));
}

static void cancel_at_gate(struct request *r)
{
    name_wait_stop(&take_wait(r)->names);
    kafka_reject(r, error_text(ERR_CANCELED));
}

void kafka_await_metadata(struct request *r, enum kafka_metadata_need need,
                          void (*handler)(struct request *r))
{
    struct service *s = r->server->service;
    if (need == METADATA_ANY || (need == METADATA_LOADED ? view_is_loaded(s) : names_are_current(s))) {
        handler(r);
        return;
    }
    struct metadata_wait *w = arena_alloc(&r->arena, sizeof(*w));
    if (w == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    *w = (struct metadata_wait){.request = r, .handler = handler};
    r->state = w;
    if (need == METADATA_LOADED) {
        r->cancel = cancel;
        discovery_await_metadata(request_session(r), &w->discovery, on_waited);
        return;
    }
    r->cancel = cancel_at_gate;
    int status = names_await(s, &w->names, NAMES_REQUIRED, on_gate_passed);
    if (status != NAMES_PENDING)
        on_gate_passed(&w->names, status);
}
