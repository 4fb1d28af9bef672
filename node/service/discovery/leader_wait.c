/* Probes the peers and then waits for elections; see leader_wait.h. */
#include "node/cluster/cluster.h"
#include "node/service/discovery/leader_wait.h"
#include "node/service/service.h"
#include "proto/util/memory.h"
#include <stdlib.h>

/* The probe is allocated separately, so leader_wait.h does not need the headers of lower layers. */
struct leader_probe {
    struct rpc_probe req;
    struct leader_wait *wait;
};

static void check(struct leader_wait *w)
{
    struct service *s = w->service;
    uint64_t raft_group_id = 0;
    if (s->draining || !waiter_is_within(&s->waits, &w->waiter, LEADER_WAIT_MS) ||
        w->settled(w, &raft_group_id))
        w->cb(w);
    else
        wait_queue_add(&s->waits, &w->waiter, raft_group_id);
}

static void on_retry(struct waiter *waiter)
{
    check(container_of(waiter, struct leader_wait, waiter));
}

static void free_probe(struct leader_wait *w)
{
    free(w->probe);
    w->probe = NULL;
}

static void on_probed(struct rpc_probe *req)
{
    struct leader_wait *w = container_of(req, struct leader_probe, req)->wait;
    free_probe(w);
    check(w);
}

void leader_wait_start(struct service *s, struct leader_wait *w,
                       bool (*settled)(struct leader_wait *w, uint64_t *raft_group_id),
                       void (*cb)(struct leader_wait *w))
{
    w->service = s;
    w->settled = settled;
    w->cb = cb;
    waiter_init(&s->waits, &w->waiter, false, on_retry);
    w->probe = memory_zalloc(sizeof(*w->probe));
    w->probe->wait = w;
    rpc_probe_start(s->rpc, &w->probe->req, on_probed);
}

void leader_wait_stop(struct leader_wait *w)
{
    if (w->probe != NULL)
        rpc_probe_stop(&w->probe->req);
    free_probe(w);
    wait_queue_remove(&w->waiter);
}
