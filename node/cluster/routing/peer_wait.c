#include "node/cluster/routing/peer_wait.h"

#include "node/cluster/common/forward.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/routing/lease_state.h"
#include "proto/schema/metadata.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { RETRY_INTERVAL_MS = 100 };

/* The announcement of the version to one peer. */
struct announcement {
    struct rpc_request request;
    uint32_t node_id;
    bool is_pending, is_retry, has_applied;
};

struct peer_wait {
    struct cluster *cluster; /* NULL once the wait is released. The last response then frees it. */
    uint64_t version;
    struct env_timer timer;
    struct id_set informed; /* The nodes that require the version. */
    struct id_set holders;  /* The nodes to which those had granted a lease. */
    /* When the last lease ends that a majority can have granted without knowing the version. 0 until a
     * majority is informed. */
    int64_t leases_end_ms;
    unsigned pending;
    unsigned count;
    struct announcement announcements[];
};

static void destroy(struct peer_wait *w)
{
    id_set_close(&w->informed);
    id_set_close(&w->holders);
    free(w);
}

static void note_informed(struct peer_wait *w, uint32_t node_id)
{
    const struct node_set *voters = &peers_of(w->cluster)->voters;
    unsigned informed = 0;
    id_set_add(&w->informed, node_id);
    for (unsigned i = 0; i < voters->count; i++)
        informed += id_set_has(&w->informed, voters->ids[i]);
    if (w->leases_end_ms == 0 && informed > voters->count / 2)
        w->leases_end_ms = env_uptime_ms(cluster_env(w->cluster)) + ROUTING_LEASE_GRANTED_MS;
}

/* Like its peers, this node first gets some time to apply the version, because all its clients wait from the
 * announcement until it has. */
static void inform_self(struct peer_wait *w)
{
    struct cluster *c = w->cluster;
    if (id_set_has(&w->informed, cluster_self(c)))
        return;
    routing_lease_announce(c, w->version);
    routing_lease_add_holders(c, &w->holders);
    note_informed(w, cluster_self(c));
}

static void read_response(struct peer_wait *w, struct announcement *a, const struct rpc_received *received)
{
    Flotilla__AwaitVersionResponse *response =
        flotilla__await_version_response__unpack(NULL, received->header_size, received->header);
    if (response != NULL && response->n_lease_holders <= CLUSTER_NODES_MAX) {
        for (size_t i = 0; i < response->n_lease_holders; i++)
            id_set_add(&w->holders, response->lease_holders[i]);
        note_informed(w, a->node_id);
        a->has_applied = !response->is_behind;
    }
    flotilla__await_version_response__free_unpacked(response, NULL);
}

static void on_response(struct rpc_request *request, int status, const struct rpc_received *received)
{
    struct announcement *a = container_of(request, struct announcement, request);
    struct peer_wait *w = request->data;
    a->is_pending = false;
    w->pending--;
    if (w->cluster != NULL) {
        if (status == 0)
            read_response(w, a, received);
        cluster_wake(w->cluster);
    } else if (w->pending == 0) {
        destroy(w);
    }
}

static void on_timer(struct env_timer *timer);

static void announce(struct peer_wait *w, bool is_retry)
{
    struct cluster *c = w->cluster;
    Flotilla__AwaitVersionRequest request = FLOTILLA__AWAIT_VERSION_REQUEST__INIT;
    request.version = w->version;
    uint64_t timeout_ms = is_retry ? OPERATION_TIMEOUT_MS : PEER_WAIT_MS;
    for (struct announcement *a = w->announcements; a < w->announcements + w->count; a++) {
        if (a->is_pending || id_set_has(&w->informed, a->node_id))
            continue;
        a->request.data = w;
        a->is_retry = is_retry;
        a->is_pending =
            rpc_request_send(cluster_options(c)->rpc, &a->request, a->node_id, RPC_REQUEST_AWAIT_VERSION,
                             &(struct rpc_body){.header = &request.base}, timeout_ms, on_response) == 0;
        w->pending += a->is_pending;
    }
    env_timer_start(cluster_env(c), &w->timer, RETRY_INTERVAL_MS * NS_PER_MS, on_timer);
}

static void on_timer(struct env_timer *timer)
{
    struct peer_wait *w = container_of(timer, struct peer_wait, timer);
    inform_self(w);
    announce(w, true);
    cluster_wake(w->cluster);
}

struct peer_wait *peer_wait_start(struct cluster *c, uint64_t version)
{
    struct peer_wait *w = memory_zalloc(sizeof *w + cluster_peer_count(c) * sizeof *w->announcements);
    w->cluster = c;
    w->version = version;
    for (unsigned i = 0; i < cluster_peer_count(c); i++)
        if (peers_of(c)->entries[i].id != cluster_self(c))
            w->announcements[w->count++].node_id = peers_of(c)->entries[i].id;
    announce(w, false);
    return w;
}

static bool all_holders_are_informed(const struct peer_wait *w)
{
    for (size_t i = 0; i < w->holders.count; i++)
        if (!id_set_has(&w->informed, w->holders.ids[i]))
            return false;
    return true;
}

/* A silent node counts like one whose link is down: only its lease can delay the change. */
static bool awaits_first_attempt(const struct peer_wait *w)
{
    for (const struct announcement *a = w->announcements; a < w->announcements + w->count; a++)
        if (a->is_pending && !a->is_retry &&
            !rpc_peer_is_silent(cluster_options(w->cluster)->rpc, a->node_id))
            return true;
    return false;
}

bool peer_wait_is_done(struct peer_wait *w)
{
    struct cluster *c = w->cluster;
    if (metadata_version(cluster_metadata(c)) >= w->version)
        inform_self(w);
    if (!id_set_has(&w->informed, cluster_self(c)) || awaits_first_attempt(w) || w->leases_end_ms == 0 ||
        (!all_holders_are_informed(w) && env_uptime_ms(cluster_env(c)) < w->leases_end_ms))
        return false;
    if (w->version > routing_lease_of(c)->completed_version)
        routing_lease_of(c)->completed_version = w->version;
    return true;
}

void peer_wait_name_late(const struct peer_wait *w, char *text, size_t size)
{
    struct id_set hosts = {0};
    text[0] = '\0';
    for (const struct announcement *a = w->announcements; a < w->announcements + w->count; a++)
        if (!a->has_applied && cluster_node_alive(w->cluster, a->node_id))
            id_set_add(&hosts, host_of_node(a->node_id));
    for (size_t i = 0, used = 0; i < hosts.count && used < size; i++)
        used +=
            (size_t)snprintf(text + used, size - used, "%snode %" PRIu32, i > 0 ? ", " : "", hosts.ids[i]);
    id_set_close(&hosts);
}

void peer_wait_release(struct peer_wait *w)
{
    if (w == NULL)
        return;
    env_timer_stop(cluster_env(w->cluster), &w->timer);
    w->cluster = NULL;
    if (w->pending == 0)
        destroy(w);
}
