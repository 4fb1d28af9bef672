/* Both sides of the routing lease: the holder's renewals and the voter's grants. All times come from
 * env_uptime_ms, because a lease must also end while its machine is suspended. */
#include "node/cluster/routing/routing_lease.h"

#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/common/forward.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/role/role.h"
#include "node/cluster/routing/lease_state.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    RENEWAL_INTERVAL_MS = 400,
    RETRY_INTERVAL_MS = 50, /* While the node has no lease. */
    REQUEST_TIMEOUT_MS = 3000,
    IDLE_AFTER_MS = 10 * 60 * 1000, /* A node that has not routed for this long stops renewing. */
};

/* A request for a grant. Its callback frees it. */
struct grant_request {
    struct rpc_request rpc;
    struct cluster *cluster; /* NULL once the response no longer counts. */
    unsigned voter;          /* An index into the lease's `voters`. */
    int64_t sent_ms;
};

static uint64_t required_version(const struct routing_lease *l)
{
    return l->announced_version > l->former_version ? l->announced_version : l->former_version;
}

static bool has_applied(const struct cluster *c, uint64_t version)
{
    return metadata_version(cluster_metadata(c)) >= version;
}

void routing_lease_announce(struct cluster *c, uint64_t version)
{
    if (version > routing_lease_of(c)->announced_version)
        routing_lease_of(c)->announced_version = version;
}

bool routing_lease_is_behind(const struct cluster *c)
{
    return !has_applied(c, required_version(routing_lease_of(c)));
}

bool routing_lease_is_denied(const struct cluster *c)
{
    return env_timer_running(&routing_lease_of(c)->timer) &&
           routing_lease_of(c)->failed_renewals > PEER_WAIT_MS / RETRY_INTERVAL_MS;
}

/* ---- the voter ---- */

void routing_lease_add_holders(const struct cluster *c, struct id_set *holders)
{
    int64_t now_ms = env_uptime_ms(cluster_env(c));
    for (unsigned i = 0; i < cluster_peer_count(c); i++)
        if (peers_of(c)->entries[i].id != cluster_self(c) &&
            (now_ms < peers_of(c)->entries[i].lease_until_ms ||
             now_ms < routing_lease_of(c)->unknown_grants_until_ms))
            id_set_add(holders, peers_of(c)->entries[i].id);
}

/* Majorities of different sets of voters need not intersect, so both nodes must know the same set. */
static bool has_same_voters(const struct routing_lease *l, const Flotilla__RoutingLeaseRequest *request)
{
    struct node_set voters;
    return node_set_parse(&voters, request->voters, request->n_voters) && voters.count == l->voters.count &&
           node_set_minus(&voters, &l->voters).count == 0;
}

void routing_lease_handle_request(void *data, struct rpc_call *call, const struct rpc_received *received)
{
    struct cluster *c = data;
    struct peer_state *holder = cluster_peer_state(c, rpc_call_sender(call));
    Flotilla__RoutingLeaseRequest *request =
        flotilla__routing_lease_request__unpack(NULL, received->header_size, received->header);
    if (request != NULL && holder != NULL && routing_lease_of(c)->is_restored &&
        has_same_voters(routing_lease_of(c), request)) {
        Flotilla__RoutingLeaseResponse response = FLOTILLA__ROUTING_LEASE_RESPONSE__INIT;
        response.version = required_version(routing_lease_of(c));
        holder->lease_until_ms = env_uptime_ms(cluster_env(c)) + ROUTING_LEASE_GRANTED_MS;
        rpc_respond(call, 0, &(struct rpc_body){.header = &response.base});
    } else {
        rpc_respond(call, request == NULL ? ERR_PROTOCOL : ERR_NOT_READY, NULL);
    }
    flotilla__routing_lease_request__free_unpacked(request, NULL);
}

/* ---- the holder ---- */

/* Extends the lease to the latest time that the grants of a majority cover. */
static void count_grants(struct routing_lease *l)
{
    for (unsigned i = 0; i < l->voters.count; i++) {
        unsigned covering = 0;
        for (unsigned k = 0; k < l->voters.count; k++)
            covering += l->grants[k].until_ms >= l->grants[i].until_ms;
        if (covering > l->voters.count / 2 && l->grants[i].until_ms > l->until_ms)
            l->until_ms = l->grants[i].until_ms;
    }
}

static void on_grant(struct rpc_request *rpc, int status, const struct rpc_received *received)
{
    struct grant_request *request = container_of(rpc, struct grant_request, rpc);
    struct cluster *c = request->cluster;
    Flotilla__RoutingLeaseResponse *response =
        status == 0 ? flotilla__routing_lease_response__unpack(NULL, received->header_size, received->header)
                    : NULL;
    if (c != NULL)
        routing_lease_of(c)->grants[request->voter].request = NULL;
    if (c != NULL && response != NULL) {
        routing_lease_announce(c, response->version);
        routing_lease_of(c)->grants[request->voter].until_ms = request->sent_ms + ROUTING_LEASE_MS;
        count_grants(routing_lease_of(c));
        if (!list_empty(&routing_lease_of(c)->unleased))
            cluster_wake(c);
    }
    flotilla__routing_lease_response__free_unpacked(response, NULL);
    free(request);
}

static void request_grant(struct cluster *c, unsigned voter, int64_t now_ms)
{
    struct routing_lease *l = routing_lease_of(c);
    Flotilla__RoutingLeaseRequest body = FLOTILLA__ROUTING_LEASE_REQUEST__INIT;
    body.voters = l->voters.ids;
    body.n_voters = l->voters.count;
    struct grant_request *request = memory_alloc(sizeof *request);
    *request = (struct grant_request){.cluster = c, .voter = voter, .sent_ms = now_ms};
    if (rpc_request_send(cluster_options(c)->rpc, &request->rpc, l->voters.ids[voter],
                         RPC_REQUEST_ROUTING_LEASE, &(struct rpc_body){.header = &body.base},
                         REQUEST_TIMEOUT_MS, on_grant) == 0)
        l->grants[voter].request = request;
    else
        free(request);
}

static void renew(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct routing_lease, timer)->cluster;
    struct routing_lease *l = routing_lease_of(c);
    int64_t now_ms = env_uptime_ms(cluster_env(c));
    bool is_awaited = !list_empty(&l->unleased);
    if (!is_awaited && now_ms - l->used_ms > IDLE_AFTER_MS)
        return;
    /* Routing stamps messages with the cluster time, so a node takes no lease before it knows that. */
    bool may_route = cluster_clock_trusted(c) && !cluster_is_checking_role(c);
    for (unsigned i = 0; i < l->voters.count && may_route; i++) {
        if (l->voters.ids[i] == cluster_self(c) && l->is_restored)
            l->grants[i].until_ms = now_ms + ROUTING_LEASE_MS;
        else if (l->voters.ids[i] != cluster_self(c) && l->grants[i].request == NULL)
            request_grant(c, i, now_ms);
    }
    count_grants(l);
    if (is_awaited && now_ms < l->until_ms)
        cluster_wake(c);
    l->failed_renewals = now_ms < l->until_ms ? 0 : l->failed_renewals + 1;
    uint64_t interval_ms = now_ms < l->until_ms ? RENEWAL_INTERVAL_MS : RETRY_INTERVAL_MS;
    env_timer_start(cluster_env(c), timer, interval_ms * NS_PER_MS, renew);
}

bool cluster_may_route(struct cluster *c)
{
    struct routing_lease *l = routing_lease_of(c);
    l->used_ms = env_uptime_ms(cluster_env(c));
    if (!env_timer_running(&l->timer) && cluster_phase(c) == CLUSTER_RUNNING)
        renew(&l->timer);
    return (l->used_ms < l->until_ms && !routing_lease_is_behind(c)) ||
           env_sabotaged(cluster_env(c), SABOTAGE_ROUTING_UNLEASED);
}

/* ---- waiting ---- */

void cluster_await_routing(struct cluster *c, struct routing_wait *wait,
                           void (*cb)(struct routing_wait *wait))
{
    struct routing_lease *l = routing_lease_of(c);
    bool is_first = list_empty(&l->unleased);
    *wait = (struct routing_wait){.cb = cb, .started_ms = env_uptime_ms(cluster_env(c))};
    list_push(&l->unleased, &wait->node);
    if (cluster_phase(c) != CLUSTER_RUNNING)
        return;
    if (is_first && wait->started_ms >= l->until_ms)
        renew(&l->timer);
    cluster_wake(c);
}

bool routing_wait_is_pending(const struct routing_wait *wait)
{
    return wait->cb != NULL;
}

void routing_wait_stop(struct routing_wait *wait)
{
    if (routing_wait_is_pending(wait))
        list_remove(&wait->node);
    wait->cb = NULL;
}

static struct routing_wait *first_wait(const struct list *list)
{
    return list_empty(list) ? NULL : LIST_ITEM(list_first(list), struct routing_wait, node);
}

/* A wait needs a lease that covers its start, and the version that is required then. Neither moves on while
 * it waits, so slow links and continuous changes cannot starve it. */
static void complete_waits(struct cluster *c)
{
    struct routing_lease *l = routing_lease_of(c);
    struct routing_wait *wait;
    while ((wait = first_wait(&l->unleased)) != NULL && wait->started_ms < l->until_ms) {
        wait->version = required_version(l);
        list_remove(&wait->node);
        list_push(&l->applying, &wait->node);
    }
    while ((wait = first_wait(&l->applying)) != NULL &&
           (has_applied(c, wait->version) || !routing_lease_is_behind(c))) {
        void (*cb)(struct routing_wait * wait) = wait->cb;
        routing_wait_stop(wait);
        cb(wait);
    }
}

/* ---- starts and changes of voters ---- */

static void on_restored(void *data, int status, const Flotilla__ControllerResponse *response, bool uncertain)
{
    struct cluster *c = data;
    struct routing_lease *l = routing_lease_of(c);
    (void)uncertain;
    l->is_restoring = false;
    if (status == ERR_SHUTTING_DOWN)
        return;
    if (status == 0 && response->error == 0 && node_set_equal(&l->voters, &l->restored_voters)) {
        routing_lease_announce(c, response->version);
        l->former_version = 0;
        l->is_restored = true;
        if (env_timer_running(&l->timer))
            renew(&l->timer);
    }
    cluster_wake(c);
}

/* A voter has forgotten the announcements before its start, and a new voter may have missed some. The
 * controller's version covers them all. It also replaces them, because the recovery from a lost majority can
 * discard versions that were announced. */
static void restore(struct cluster *c)
{
    struct routing_lease *l = routing_lease_of(c);
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_READ_VERSION;
    request.read_version = true;
    l->former_version = required_version(l);
    l->announced_version = 0;
    l->restored_voters = l->voters;
    l->is_restoring = true;
    request_send(c, &request, OPERATION_TIMEOUT_MS, on_restored, c);
}

static void discard_grants(struct routing_lease *l)
{
    for (unsigned i = 0; i < l->voters.count; i++) {
        if (l->grants[i].request != NULL)
            l->grants[i].request->cluster = NULL;
        l->grants[i] = (struct routing_grant){0};
    }
}

void routing_lease_step(struct cluster *c)
{
    struct routing_lease *l = routing_lease_of(c);
    if (l->voters.count != peers_of(c)->voters.count ||
        node_set_minus(&l->voters, &peers_of(c)->voters).count > 0) {
        discard_grants(l);
        l->voters = peers_of(c)->voters;
        l->is_restored = false;
        /* Any node may hold a lease from the former voters, or from this node's previous process. */
        l->unknown_grants_until_ms = env_uptime_ms(cluster_env(c)) + ROUTING_LEASE_GRANTED_MS;
    }
    if (!l->is_restored && !l->is_restoring && cluster_controller(c) != 0)
        restore(c);
    complete_waits(c);
}

void routing_lease_init(struct routing_lease *l)
{
    list_init(&l->unleased);
    list_init(&l->applying);
}

void routing_lease_close(struct cluster *c)
{
    struct routing_lease *l = routing_lease_of(c);
    env_timer_stop(cluster_env(c), &l->timer);
    discard_grants(l);
    l->is_restored = false;
    while (!list_empty(&l->unleased))
        routing_wait_stop(first_wait(&l->unleased));
    while (!list_empty(&l->applying))
        routing_wait_stop(first_wait(&l->applying));
}
