/* Waits until this node has applied a version of the metadata: for cluster_catch_up, and for a peer that
 * completes a change (peer_wait.h). Also implements cluster_complete_definitions, which waits for the peers.
 *
 * To catch up, the node requests the controller's version, which the controller confirms with ReadIndex. A
 * call may only use a request that was sent after it, so calls that arrive during a request share the next
 * one. */
#include "node/cluster/catch_up.h"
#include "node/base/assert.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/operations/queue_batches.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/routing/lease_state.h"
#include "node/cluster/routing/peer_wait.h"
#include "proto/error.h"
#include "proto/schema/metadata.pb-c.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    CATCH_UP_TIMEOUT_MS = 10000,
    APPLY_WAIT_MS = PEER_WAIT_MS * 3 / 4, /* Leaves time for the response to reach the peer. */
};

struct catch_up_waiter {
    struct list node;
    struct cluster *cluster;
    struct cluster_op *op; /* Either a local operation or a peer's call. */
    struct rpc_call *call;
    uint64_t version;
    uint64_t deadline_ns;
};

static struct catch_up_waiter *add_waiter(struct cluster *c, struct list *list, uint64_t timeout_ms)
{
    struct catch_up_waiter *w = memory_zalloc(sizeof *w);
    w->cluster = c;
    w->deadline_ns = env_now_ns(cluster_env(c)) + timeout_ms * NS_PER_MS;
    list_push(list, &w->node);
    cluster_wake(c);
    return w;
}

static struct catch_up_waiter *first_waiter(const struct list *list)
{
    return LIST_ITEM(list_first(list), struct catch_up_waiter, node);
}

/* The peer need not wait any longer, because this node stops routing until it has applied the version. */
static void respond(struct cluster *c, struct rpc_call *call, uint64_t version)
{
    struct id_set holders = {0};
    routing_lease_announce(c, version);
    routing_lease_add_holders(c, &holders);
    Flotilla__AwaitVersionResponse response = FLOTILLA__AWAIT_VERSION_RESPONSE__INIT;
    response.lease_holders = holders.ids;
    response.n_lease_holders = holders.count;
    response.is_behind = metadata_version(cluster_metadata(c)) < version;
    rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
    id_set_close(&holders);
}

static void complete(struct catch_up_waiter *w, int status)
{
    struct cluster_op *op = w->op;
    if (op == NULL)
        respond(w->cluster, w->call, w->version);
    list_remove(&w->node);
    free(w);
    if (op == NULL)
        return;

    const int cause = status == ERR_TIMED_OUT ? ERR_LEADER_NOT_AVAILABLE : status;
    async_explain_text(&op->async, status != 0 ? controller_failure_text(cause) : "");
    async_complete(&op->async, status);
}

/* Completes the waiters that are in the list now. A callback may add others. */
static void complete_all(struct list *list, int status)
{
    struct list taken;
    list_move(list, &taken);
    while (!list_empty(&taken))
        complete(first_waiter(&taken), status);
}

void cluster_catch_up(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op))
{
    cluster_op_begin(op, cluster_env(c), cb);
    add_waiter(c, &catch_up_of(c)->unsent, CATCH_UP_TIMEOUT_MS)->op = op;
    async_submitted(&op->async);
}

void catch_up_handle_await(void *data, struct rpc_call *call, const struct rpc_received *request)
{
    struct cluster *c = data;
    Flotilla__AwaitVersionRequest *body =
        flotilla__await_version_request__unpack(NULL, request->header_size, request->header);
    if (body == NULL || cluster_phase(c) != CLUSTER_RUNNING) {
        rpc_respond(call, body == NULL ? ERR_PROTOCOL : ERR_NOT_READY, NULL);
    } else if (cluster_metadata_log(c)->has_failed || catch_up_of(c)->is_slow) {
        respond(c, call, body->version);
    } else {
        struct catch_up_waiter *w = add_waiter(c, &catch_up_of(c)->applying, APPLY_WAIT_MS);
        w->call = call;
        w->version = body->version;
    }
    flotilla__await_version_request__free_unpacked(body, NULL);
}

static void on_version(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct cluster *c = data;
    (void)uncertain;
    cluster_wake(c);
    if (status != 0 || response->error != 0) {
        complete_all(&catch_up_of(c)->sent, status == ERR_SHUTTING_DOWN ? status : ERR_TIMED_OUT);
        return;
    }
    while (!list_empty(&catch_up_of(c)->sent)) {
        struct catch_up_waiter *w = first_waiter(&catch_up_of(c)->sent);
        w->version = response->version;
        list_remove(&w->node);
        list_push(&catch_up_of(c)->applying, &w->node);
    }
}

static void request_version(struct cluster *c)
{
    struct catch_up *u = catch_up_of(c);
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_READ_VERSION;
    request.read_version = true;
    list_move(&u->unsent, &u->sent);
    request_send(c, &request, CATCH_UP_TIMEOUT_MS, on_version, c);
}

bool cluster_definitions_are_complete(const struct cluster *c)
{
    return metadata_queues_version(cluster_metadata(c)) == batches_of(c)->reported_version &&
           batches_of(c)->changed_version <= routing_lease_of(c)->completed_version;
}

void cluster_complete_definitions(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op))
{
    struct catch_up_waiter *w = add_waiter(c, &catch_up_of(c)->completing, CATCH_UP_TIMEOUT_MS);
    cluster_op_begin(op, cluster_env(c), cb);
    w->op = op;
    w->version = metadata_version(cluster_metadata(c));
    async_submitted(&op->async);
}

static void check_completing(struct cluster *c)
{
    struct catch_up *u = catch_up_of(c);
    bool is_done = u->peers != NULL && peer_wait_is_done(u->peers);
    while (!list_empty(&u->completing)) {
        struct catch_up_waiter *w = first_waiter(&u->completing);
        bool is_complete = w->version <= routing_lease_of(c)->completed_version;
        if (!is_complete && w->deadline_ns > env_now_ns(cluster_env(c)))
            break;
        complete(w, is_complete ? 0 : ERR_TIMED_OUT);
    }
    if (is_done || list_empty(&u->completing)) {
        peer_wait_release(u->peers);
        u->peers = NULL;
    }
    if (u->peers == NULL && !list_empty(&u->completing)) {
        u->peers = peer_wait_start(c, metadata_version(cluster_metadata(c)));
        cluster_wake(c); /* Without peers, the wait is done already. */
    }
}

static void on_deadline(struct env_timer *timer)
{
    cluster_wake(container_of(timer, struct catch_up, timer)->cluster);
}

void catch_up_step(struct cluster *c)
{
    struct catch_up *u = catch_up_of(c);
    uint64_t now = env_now_ns(cluster_env(c)), version = metadata_version(cluster_metadata(c));
    uint64_t deadline_ns = UINT64_MAX;
    u->is_slow &= routing_lease_is_behind(c);
    /* No callback adds a waiter to `applying`. */
    for (struct list *node = list_first(&u->applying), *next; node != &u->applying; node = next) {
        struct catch_up_waiter *w = LIST_ITEM(node, struct catch_up_waiter, node);
        next = node->next;
        u->is_slow |= w->call != NULL && w->version > version && w->deadline_ns <= now;
        if (w->version <= version || w->deadline_ns <= now)
            complete(w, w->version <= version ? 0 : ERR_TIMED_OUT);
        else if (w->deadline_ns < deadline_ns)
            deadline_ns = w->deadline_ns;
    }
    if (deadline_ns != UINT64_MAX)
        env_timer_start(cluster_env(c), &u->timer, deadline_ns - now, on_deadline);
    check_completing(c);
    while (!list_empty(&u->unsent) && first_waiter(&u->unsent)->deadline_ns <= now)
        complete(first_waiter(&u->unsent), ERR_TIMED_OUT);
    if (!list_empty(&u->unsent) && list_empty(&u->sent))
        request_version(c);
}

void catch_up_init(struct catch_up *u)
{
    list_init(&u->unsent);
    list_init(&u->sent);
    list_init(&u->applying);
    list_init(&u->completing);
}

void catch_up_close(struct cluster *c)
{
    ASSERT(list_empty(&catch_up_of(c)->sent)); /* requests_close has ended their request. */
    complete_all(&catch_up_of(c)->applying, ERR_SHUTTING_DOWN);
    complete_all(&catch_up_of(c)->unsent, ERR_SHUTTING_DOWN);
    complete_all(&catch_up_of(c)->completing, ERR_SHUTTING_DOWN);
    peer_wait_release(catch_up_of(c)->peers);
    env_timer_stop(cluster_env(c), &catch_up_of(c)->timer);
}
