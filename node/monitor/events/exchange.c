/* Brings the events to all nodes. An author pushes its events once. Each report carries a digest of its
 * sender's log, and a node with another digest pulls the changes that it has not copied from that sender yet.
 */
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "node/monitor/events/internal.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

enum { TIMEOUT_MS = 3000, EXCHANGE_BYTES_MAX = EVENTS_KEPT * 4 * EVENT_TEXT_SIZE };

/* What this node knows about the log of another process. The numbers are sequences of that log. */
struct source {
    uint32_t id;
    uint64_t session, reported, copied;
};

struct packed_events {
    Flotilla__Monitor__EventExchange message;
    cluster_event *pointers[EVENTS_KEPT];
};

static void pack_changes(const struct cluster_events *e, uint64_t after_sequence, struct packed_events *out)
{
    flotilla__monitor__event_exchange__init(&out->message);
    out->message.events = out->pointers;
    for (size_t i = 0; i < e->log.count; i++)
        if (e->log.entries[i].sequence > after_sequence)
            out->pointers[out->message.n_events++] = e->log.entries[i].event;
}

/* Stores the events of a request or response. Returns the message, which the caller must free, or NULL. */
static Flotilla__Monitor__EventExchange *accept_events(struct cluster_events *e, const struct rpc_received *r)
{
    const struct service *s = e->service;
    if (r->header_size > EXCHANGE_BYTES_MAX)
        return NULL;
    Flotilla__Monitor__EventExchange *x =
        flotilla__monitor__event_exchange__unpack(NULL, r->header_size, r->header);
    const int64_t now_ms = cluster_time_ms(s->cluster);
    const int64_t started_ms = now_ms - (int64_t)((env_now_ns(s->env) - s->started_ns) / NS_PER_MS);
    /* The events from before this node's start are no news to a client that polls. */
    for (size_t i = 0; x != NULL && i < x->n_events && i < EVENTS_KEPT; i++)
        event_log_put(&e->log, x->events[i],
                      x->events[i]->end_ms < started_ms || !cluster_clock_trusted(s->cluster)
                          ? x->events[i]->end_ms
                          : now_ms);
    return x;
}

void cluster_events_serve(struct cluster_events *e, struct rpc_call *call, const struct rpc_received *request)
{
    struct packed_events changes;
    Flotilla__Monitor__EventExchange *x = accept_events(e, request);
    if (x == NULL || x->session == 0) {
        rpc_respond(call, x != NULL ? 0 : ERR_PROTOCOL, NULL);
    } else {
        pack_changes(e, x->session == rpc_session(e->service->rpc) ? x->sequence : 0, &changes);
        changes.message.session = rpc_session(e->service->rpc);
        changes.message.sequence = e->log.sequence;
        rpc_respond(call, 0, &(struct rpc_body){.header = &changes.message.base});
    }
    flotilla__monitor__event_exchange__free_unpacked(x, NULL);
}

/* ---- pushing ---- */

static void on_pushed(struct rpc_request *req, int status, const struct rpc_received *response)
{
    (void)status, (void)response;
    free(req);
}

void exchange_push(struct cluster_events *e, uint64_t after_sequence)
{
    const struct service *s = e->service;
    struct packed_events changes;
    pack_changes(e, after_sequence, &changes);
    for (unsigned i = 0; changes.message.n_events > 0 && i < cluster_peer_count(s->cluster); i++) {
        struct rpc_request *req = memory_zalloc(sizeof(*req));
        if (rpc_request_send(s->rpc, req, cluster_peer_at(s->cluster, i).id, RPC_REQUEST_HISTORY,
                             &(struct rpc_body){.header = &changes.message.base}, TIMEOUT_MS, on_pushed) != 0)
            free(req);
    }
}

/* ---- pulling ---- */

static void on_pulled(struct rpc_request *req, int status, const struct rpc_received *response)
{
    struct cluster_events *e = container_of(req, struct cluster_events, pull);
    struct source *source = id_map_find(&e->sources, e->pulled_id);
    e->pulled_id = 0;
    if (source == NULL)
        return;
    Flotilla__Monitor__EventExchange *x = status == 0 ? accept_events(e, response) : NULL;
    if (x != NULL && x->session == source->session)
        source->copied = x->sequence;
    /* After a failure, the other sources have their turn until this one reports again. */
    source->reported = source->copied;
    flotilla__monitor__event_exchange__free_unpacked(x, NULL);
}

static void pull_if_behind(struct cluster_events *e, const struct source *source)
{
    Flotilla__Monitor__EventExchange request = FLOTILLA__MONITOR__EVENT_EXCHANGE__INIT;
    if (e->pulled_id != 0 || source->reported <= source->copied ||
        rpc_peer_is_silent(e->service->rpc, source->id) ||
        env_sabotaged(e->service->env, SABOTAGE_EVENTS_NOT_COPIED))
        return;
    request.session = source->session;
    request.sequence = source->copied;
    if (rpc_request_send(e->service->rpc, &e->pull, source->id, RPC_REQUEST_HISTORY,
                         &(struct rpc_body){.header = &request.base}, TIMEOUT_MS, on_pulled) == 0)
        e->pulled_id = source->id;
}

void cluster_events_note_report(struct cluster_events *e, uint32_t node_id,
                                const Flotilla__Monitor__Report *report)
{
    struct source *source = id_map_find(&e->sources, node_id);
    if (source == NULL)
        id_map_add(&e->sources, node_id, source = memory_zalloc(sizeof(*source)));
    if (source->session != report->session)
        *source = (struct source){.id = node_id, .session = report->session};
    source->reported = report->event_sequence;
    if (report->event_digest == e->log.digest)
        source->copied = max_u64(source->copied, source->reported);
    pull_if_behind(e, source);
}

void exchange_tick(struct cluster_events *e)
{
    size_t cursor = 0;
    for (const struct source *source; (source = id_map_next(&e->sources, &cursor)) != NULL;)
        pull_if_behind(e, source);
}

void exchange_close(struct cluster_events *e)
{
    size_t cursor = 0;
    for (struct source *source; (source = id_map_next(&e->sources, &cursor)) != NULL;)
        free(source);
    id_map_close(&e->sources);
    e->sources = (struct id_map){0};
}
