/* Delivers requests to the controller. A request is served locally if this node is the controller and is
 * forwarded otherwise. It is retried when the controller changes. */
#include "node/cluster/common/forward.h"
#include "node/base/assert.h"
#include "node/base/retry.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    RETRY_PAUSE_MS = 25,
};

struct forwarded_request {
    struct list node;
    /* NULL after the request has completed. The struct is then freed when the in-flight attempt ends. */
    struct cluster *cluster;
    struct bytes packed;
    uint64_t deadline_ns;
    struct env_timer timer; /* Fires at the next retry or at the deadline. */
    struct rpc_request forward;
    bool needs_placement;
    struct fair_hold slot; /* In `placing_attempts`. */
    bool is_attempting;
    bool is_pausing; /* The request is waiting to retry after a failed attempt. */
    bool is_due;     /* True until the current run of requests_step has visited this request. */
    bool uncertain;
    int last_error;
    uint32_t tried_node; /* The node that the last attempt was sent to. */
    request_done_cb done;
    void *data;
};

static void request_free(struct forwarded_request *r)
{
    bytes_close(&r->packed);
    free(r);
}

/* Releases the request's placement slot, so that the next request can be sent. */
static void release_placement_slot(struct forwarded_request *r)
{
    if (r->is_attempting && r->needs_placement) {
        fair_hold_set(&r->slot, 0);
        cluster_wake(r->cluster);
    }
}

/* Calls the request's callback. Frees the request unless an attempt is still in flight. */
static void complete(struct forwarded_request *r, int status, const Flotilla__ControllerResponse *reply)
{
    struct cluster *c = r->cluster;
    release_placement_slot(r);
    fair_hold_close(&r->slot);
    list_remove(&r->node);
    env_timer_stop(cluster_env(c), &r->timer);
    r->cluster = NULL;
    if (r->done != NULL)
        r->done(r->data, status, reply, r->uncertain);
    if (!r->is_attempting) {
        request_free(r);
    }
}

static void give_up(struct forwarded_request *r)
{
    int status = r->last_error != 0 ? r->last_error : ERR_TIMED_OUT;
    if (r->uncertain || r->is_attempting) {
        r->uncertain = true;
        status = ERR_TIMED_OUT;
    }
    complete(r, status, NULL);
}

static void on_timer(struct env_timer *timer)
{
    struct forwarded_request *r = container_of(timer, struct forwarded_request, timer);
    struct cluster *c = r->cluster;
    uint64_t now = env_now_ns(cluster_env(c));
    if (now >= r->deadline_ns) {
        give_up(r);
        return;
    }
    r->is_pausing = false;
    env_timer_start(cluster_env(c), &r->timer, r->deadline_ns - now, on_timer);
    cluster_wake(c);
}

static void wait_ns(struct forwarded_request *r, uint64_t pause_ns)
{
    uint64_t now = env_now_ns(cluster_env(r->cluster));
    uint64_t left = r->deadline_ns > now ? r->deadline_ns - now : 0;
    env_timer_start(cluster_env(r->cluster), &r->timer, pause_ns < left ? pause_ns : left, on_timer);
}

/* Returns true if the controller may have executed the request despite this error. */
static bool is_outcome_unknown(int error)
{
    return error == ERR_TIMED_OUT || error == ERR_OUTCOME_UNKNOWN || error == ERR_CANCELED ||
           error == ERR_CLOSED || error == ERR_CONNECTION_LOST;
}

static void on_attempt_failed(struct forwarded_request *r, int error)
{
    r->last_error = error;
    r->uncertain = r->uncertain || is_outcome_unknown(error);
    if (!retry_can_help(error)) {
        complete(r, error, NULL);
        return;
    }
    r->is_pausing = true;
    wait_ns(r, RETRY_PAUSE_MS * NS_PER_MS);
}

static void on_response(void *data, int status, const Flotilla__ControllerResponse *reply)
{
    struct forwarded_request *r = data;
    ASSERT(r->is_attempting); /* Each attempt ends exactly once. */
    if (r->cluster == NULL) {
        request_free(r);
        return;
    }
    release_placement_slot(r);
    r->is_attempting = false;
    if (status != 0) {
        on_attempt_failed(r, status);
        return;
    }
    complete(r, 0, reply);
}

static void on_forwarded(struct rpc_request *forward, int status, const struct rpc_received *response)
{
    struct forwarded_request *r = forward->data;
    Flotilla__ControllerResponse *reply = NULL;
    if (status == 0) {
        reply = flotilla__controller_response__unpack(NULL, response->header_size, response->header);
        status = reply == NULL ? ERR_PROTOCOL : 0;
    }
    on_response(r, status, reply);
    flotilla__controller_response__free_unpacked(reply, NULL);
}

static void attempt(struct forwarded_request *r, uint32_t controller)
{
    struct cluster *c = r->cluster;
    r->is_attempting = true;
    fair_hold_set(&r->slot, r->needs_placement ? 1 : 0);
    wait_ns(r, UINT64_MAX);
    if (controller == cluster_self(c)) {
        forwarder_of(c)->local.serve(c, r->packed.data, r->packed.size, on_response, r);
        return;
    }
    r->forward.data = r;
    const struct rpc_body body = {.packed_header = r->packed.data, .packed_header_size = r->packed.size};
    int rc = rpc_request_send(cluster_options(c)->rpc, &r->forward, controller, RPC_REQUEST_CONTROLLER, &body,
                              ATTEMPT_TIMEOUT_MS, on_forwarded);
    if (rc != 0) {
        on_response(r, rc, NULL);
    }
}

/* Starts an attempt if one is due. A request that is waiting to retry is sent immediately if the controller
 * has changed. */
static void step(struct forwarded_request *r, uint32_t controller)
{
    bool is_pausing = r->is_pausing && r->tried_node == controller;
    bool has_slot = !r->needs_placement || fair_hold_room(&r->slot) > 0;
    if (!r->is_attempting && !has_slot) {
        fair_hold_deny(&r->slot);
    }
    if (r->is_attempting || is_pausing || !has_slot) {
        return;
    }
    r->tried_node = controller;
    if (controller == 0) {
        on_attempt_failed(r, ERR_LEADER_NOT_AVAILABLE);
    } else {
        attempt(r, controller);
    }
}

void requests_init(struct cluster *c, struct local_controller local)
{
    struct forwarder *f = forwarder_of(c);
    f->local = local;
    list_init(&f->requests);
    fair_pool_init(&f->placing_attempts, cluster_env(c), cluster_options(c)->metrics,
                   LIMIT_CONTROLLER_REQUESTS);
}

void requests_step(struct cluster *c)
{
    uint32_t controller = cluster_controller(c);
    LIST_FOR_EACH (node, &forwarder_of(c)->requests) {
        LIST_ITEM(node, struct forwarded_request, node)->is_due = true;
    }
    /* Each visited request moves to the end of the queue. This is safe even if a callback completes other
     * requests or adds new ones, which do not have is_due set. */
    while (!list_empty(&forwarder_of(c)->requests)) {
        struct forwarded_request *r =
            LIST_ITEM(list_first(&forwarder_of(c)->requests), struct forwarded_request, node);
        if (!r->is_due) {
            break;
        }
        r->is_due = false;
        list_remove(&r->node);
        list_push(&forwarder_of(c)->requests, &r->node);
        step(r, controller);
    }
}

Flotilla__ControllerRequest request_for_command(Flotilla__MetadataCommand *command)
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_COMMAND;
    request.command = command;
    return request;
}

void request_send(struct cluster *c, const Flotilla__ControllerRequest *request, uint64_t timeout_ms,
                  request_done_cb done, void *data)
{
    struct forwarded_request *r = memory_zalloc(sizeof *r);
    bytes_init(&r->packed);
    size_t size = flotilla__controller_request__get_packed_size(request);
    flotilla__controller_request__pack(request, bytes_extend(&r->packed, size));
    r->cluster = c;
    r->needs_placement = forwarder_of(c)->local.needs_placement(request);
    fair_hold_open(&r->slot, &forwarder_of(c)->placing_attempts,
                   request->requester[0] != '\0' ? request->requester : FAIR_EVERYONE);
    r->deadline_ns = env_now_ns(cluster_env(c)) + timeout_ms * NS_PER_MS;
    r->done = done;
    r->data = data;
    list_push(&forwarder_of(c)->requests, &r->node);
    wait_ns(r, UINT64_MAX);
    cluster_wake(c);
}

int controller_failure(int status)
{
    return status == ERR_UNREACHABLE || status == ERR_NOT_LEADER ? ERR_LEADER_NOT_AVAILABLE : status;
}

const char *controller_failure_text(int error)
{
    switch (error) {
    case ERR_LEADER_NOT_AVAILABLE:
        return "no controller responds; check that a majority of the nodes is reachable";
    case ERR_OVERLOADED:
        return "the controller has too many queued changes, so this one was not made; try again";
    case ERR_TIMED_OUT:
        return "no response from the controller; check that a majority of the nodes is reachable. "
               "The change may or may not have been made";
    default:
        return error_text(error);
    }
}

void requests_close(struct cluster *c)
{
    while (!list_empty(&forwarder_of(c)->requests)) {
        struct forwarded_request *r =
            LIST_ITEM(list_first(&forwarder_of(c)->requests), struct forwarded_request, node);
        r->uncertain = r->uncertain || r->is_attempting;
        complete(r, ERR_SHUTTING_DOWN, NULL);
    }
}
