#include "node/cluster/peer_wait.h"

#include "node/cluster/internal.h"
#include <stdlib.h>

struct peer_wait {
    struct cluster *cluster; /* NULL once the wait is released. The last response then frees it. */
    unsigned awaited;
    struct rpc_request requests[];
};

static void on_applied(struct rpc_request *request, int status, const struct rpc_received *response)
{
    struct peer_wait *w = request->data;
    (void)status; /* A peer that fails to respond catches up before it reports that something is missing. */
    (void)response;
    w->awaited--;
    if (w->cluster != NULL)
        cluster_wake(w->cluster);
    else if (w->awaited == 0)
        free(w);
}

struct peer_wait *peer_wait_start(struct cluster *c, uint64_t version)
{
    struct peer_wait *w = memory_zalloc(sizeof *w + c->peer_count * sizeof *w->requests);
    w->cluster = c;
    Flotilla__AwaitVersionRequest request = FLOTILLA__AWAIT_VERSION_REQUEST__INIT;
    request.version = version;
    for (unsigned i = 0; i < c->peer_count; i++) {
        w->requests[i].data = w;
        if (c->peers[i].id != c->self.id &&
            rpc_request_send(c->options.rpc, &w->requests[i], c->peers[i].id, RPC_REQUEST_AWAIT_VERSION,
                             &(struct rpc_body){.header = &request.base}, PEER_WAIT_MS, on_applied) == 0)
            w->awaited++;
    }
    return w;
}

bool peer_wait_is_done(const struct peer_wait *w)
{
    return w->awaited == 0;
}

void peer_wait_release(struct peer_wait *w)
{
    if (w != NULL && w->awaited > 0)
        w->cluster = NULL;
    else
        free(w);
}
