/* Chooses between the direct connection to a peer and a tunnel through a third node
 * (docs/decisions/0012-links-between-nodes.md).
 *
 * Leaving. While a link is down or does not respond, a few other nodes pass an echo request to the peer. A
 * response shows that the peer runs and that the network is at fault, and the link then moves into a tunnel.
 * A dead or frozen peer thus causes no tunnel. This is the indirect probe of SWIM (Das, Gupta and Motivala,
 * 2002).
 *
 * Returning. A relayed link probes the peer's addresses on separate connections, and moves back after several
 * successes in a row. */
#include "node/config/address.h"
#include "node/env/sabotage.h"
#include "node/rpc/internal.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum {
    SILENCE_MS = 300, /* Exceeds one retransmission of TCP. */
    ROUND_INTERVAL_MS = 500,
    /* A peer that was only busy responds on all paths at about the same time. The direct one therefore gets
     * this long after an echo, plus the echo's round-trip time up to the limit. */
    GRACE_MS = 100,
    ROUND_TRIP_MAX_MS = 500,
    /* The wait is divided, so that a busy node polls its sockets several times before it gives up. */
    GRACE_STEPS = 4,
    /* A relay whose tunnel did not pass the handshake is left out for this long. */
    RELAY_EXCLUSION_MS = 2000,
    /* The longest wait for other nodes to confirm that a peer has exited. */
    CONFIRMATION_TIMEOUT_MS = 3000,
    PROBE_INTERVAL_MS = 1000,
    /* Several full packets, so that a path that drops only large packets fails the probe. */
    PROBE_PADDING_SIZE = 12 * 1024,
    /* The successful probes that a return needs. The number doubles if the link fails again within
     * STABLE_MS. */
    PROBES_MIN = 3,
    PROBES_MAX = 48,
    STABLE_MS = 60000,
};

static void on_round(struct env_timer *timer);

static struct env *env_of(const struct rpc_peer *p)
{
    return p->rpc->options.env;
}

static void start_timer(struct rpc_peer *p, uint64_t delay_ms, void (*cb)(struct env_timer *timer))
{
    env_timer_start(env_of(p), &p->route.timer, delay_ms * NS_PER_MS, cb);
}

static bool is_enabled(const struct rpc *rpc)
{
    return !rpc->options.direct_only && !env_sabotaged(rpc->options.env, SABOTAGE_LINK_NOT_BYPASSED);
}

/* Between distant nodes, every ping takes longer than SILENCE_MS. */
static uint64_t silence_limit_ms(const struct rpc_route *r)
{
    return SILENCE_MS + r->last_wait_ms;
}

static bool is_silent(const struct rpc_peer *p)
{
    const struct rpc_route *r = &p->route;
    return r->is_waiting && env_now_ms(env_of(p)) - r->waiting_since_ms >= silence_limit_ms(r);
}

/* ---- the search for a relay ---- */

/* The cores of a host share its network. So a sibling of this node knows no better path, and of each other
 * host one core is enough. A sibling of the peer does help, if a firewall blocks only some ports. */
static bool adds_path(const struct rpc_peer *relay, const struct rpc_peer *p)
{
    uint32_t self = p->rpc->options.node_id;
    for (unsigned i = 0; i < p->route.asked_count; i++)
        if (nodes_share_host(p->route.asked[i], relay->id))
            return false;
    return !nodes_share_host(self, relay->id) && !nodes_share_host(self, p->id);
}

static bool can_relay(const struct rpc_peer *relay, const struct rpc_peer *p)
{
    const struct rpc_route *r = &p->route;
    bool is_excluded = relay->id == r->excluded_relay && env_now_ms(env_of(p)) < r->excluded_until_ms;
    return relay != p && peer_is_direct(relay) && !is_silent(relay) && (!is_excluded || r->is_confirming) &&
           adds_path(relay, p);
}

/* Each round continues where the last one ended. The start depends on both nodes, which spreads the load. */
static void send_echoes(struct rpc_peer *p)
{
    struct rpc *rpc = p->rpc;
    struct rpc_route *r = &p->route;
    r->asked_count = 0;
    for (unsigned i = 0; i < rpc->peer_count && r->asked_count < ROUTE_ASKED_MAX; i++) {
        struct rpc_peer *relay = rpc->index[(rpc->options.node_id + p->id + r->cursor++) % rpc->peer_count];
        if (can_relay(relay, p) && tunnel_signal(relay, TUNNEL_ECHO, p->id, env_now_ms(env_of(p))) == 0)
            r->asked[r->asked_count++] = relay->id;
    }
}

static void confirm_exit(struct rpc_peer *p)
{
    p->route.is_confirming = false;
    peer_report_dead(p);
}

static void on_round(struct env_timer *timer)
{
    struct rpc_peer *p = container_of(timer, struct rpc_peer, route.timer);
    struct rpc_route *r = &p->route;
    r->candidate = 0;
    r->asked_count = 0;
    start_timer(p, ROUND_INTERVAL_MS, on_round);
    if (p->relay != 0 && r->successful_probes > 0) {
        peer_fail(p, ERR_TIMED_OUT, "relay"); /* The direct path is now the better one. */
        return;
    }
    if (!p->blocked && !r->is_rejected && (p->relay == 0 || p->state == PEER_UP))
        send_echoes(p);
    if (r->is_confirming &&
        (r->asked_count == 0 || env_now_ms(env_of(p)) - r->refused_ms >= CONFIRMATION_TIMEOUT_MS))
        confirm_exit(p);
}

void route_await_response(struct rpc_peer *p)
{
    struct rpc_route *r = &p->route;
    if (r->is_waiting || !is_enabled(p->rpc))
        return;
    r->is_waiting = true;
    r->waiting_since_ms = env_now_ms(env_of(p));
    start_timer(p, silence_limit_ms(r), on_round);
}

void route_end_wait(struct rpc_peer *p)
{
    struct rpc_route *r = &p->route;
    r->is_waiting = r->is_confirming = false;
    r->candidate = 0;
    env_timer_stop(env_of(p), &r->timer);
}

void route_peer_responded(struct rpc_peer *p)
{
    struct rpc_route *r = &p->route;
    if (r->is_waiting)
        r->last_wait_ms = min_u64(env_now_ms(env_of(p)) - r->waiting_since_ms, ROUND_TRIP_MAX_MS);
    route_end_wait(p);
}

static void use_candidate(struct rpc_peer *p)
{
    struct rpc_route *r = &p->route;
    uint32_t relay = r->candidate;
    r->candidate = 0;
    start_timer(p, ROUND_INTERVAL_MS, on_round);
    /* A node that starts has many handshakes to do, and a tunnel would only add one. */
    bool is_handshaking = p->state == PEER_SECURING || p->state == PEER_HANDSHAKING;
    if ((is_handshaking && r->direct_status != ERR_TIMED_OUT) || r->is_rejected || p->blocked ||
        !peer_is_direct(peer_find(p->rpc, relay)))
        return;
    if (p->relay == 0 && p->state != PEER_DOWN)
        r->direct_status = ERR_TIMED_OUT;
    peer_connect_through(p, relay);
}

static void on_grace_step(struct env_timer *timer)
{
    struct rpc_peer *p = container_of(timer, struct rpc_peer, route.timer);
    if (--p->route.grace_steps > 0)
        start_timer(p, p->route.grace_step_ms, on_grace_step);
    else
        use_candidate(p);
}

void route_peer_reached(struct rpc_peer *p, uint32_t relay, uint64_t sent_ms)
{
    struct rpc_route *r = &p->route;
    uint64_t now_ms = env_now_ms(env_of(p));
    if (!r->is_waiting || sent_ms < r->waiting_since_ms || sent_ms > now_ms ||
        (p->relay != 0 && p->state != PEER_UP))
        return;
    if (r->is_confirming && sent_ms >= r->refused_ms) {
        r->is_confirming = false;
        r->is_firewalled = true;
    }
    if (r->candidate != 0 || r->is_confirming)
        return;
    r->candidate = relay;
    r->grace_steps = GRACE_STEPS;
    r->echo_ms = min_u64(now_ms - sent_ms, ROUND_TRIP_MAX_MS);
    r->grace_step_ms = (GRACE_MS + r->echo_ms) / GRACE_STEPS;
    start_timer(p, r->grace_step_ms, on_grace_step);
    /* The peer may have become reachable since the last attempt. */
    if (p->state == PEER_DOWN || p->state == PEER_CONNECTING)
        peer_connect_through(p, 0);
}

void route_peer_not_reached(struct rpc_peer *p, uint32_t relay)
{
    struct rpc_route *r = &p->route;
    for (unsigned i = 0; i < r->asked_count; i++) {
        if (r->asked[i] != relay)
            continue;
        r->asked[i] = r->asked[--r->asked_count];
        if (r->asked_count == 0 && r->is_confirming)
            confirm_exit(p);
        return;
    }
}

void route_confirm_exit(struct rpc_peer *p)
{
    struct rpc_route *r = &p->route;
    if (!is_enabled(p->rpc)) {
        peer_report_dead(p);
    } else if (!r->is_confirming && !r->is_firewalled) {
        route_await_response(p);
        r->is_confirming = true;
        r->refused_ms = env_now_ms(env_of(p));
        on_round(&r->timer);
    }
}

/* ---- probes of the direct path ---- */

struct direct_probe {
    struct rpc_join_request request;
    Flotilla__PeerProbe header;
    struct rpc_peer *peer;
    uint64_t started_ms;
    unsigned char padding[PROBE_PADDING_SIZE];
};

static void on_probe_due(struct env_timer *timer);

static void schedule_probe(struct rpc_peer *p)
{
    env_timer_start(env_of(p), &p->route.probe_timer, PROBE_INTERVAL_MS * NS_PER_MS, on_probe_due);
}

/* Returns true if the path is so slow or lossy that the link would leave it again. A probe takes at least two
 * round trips, and the limit for each is the time after which a link moves into a tunnel. */
static bool is_too_slow(const struct rpc_peer *p, uint64_t probe_ms)
{
    return probe_ms > 2 * (SILENCE_MS + GRACE_MS + 2 * p->route.echo_ms);
}

static void record_probe(struct rpc_peer *p, int status, uint64_t probe_ms)
{
    struct rpc_route *r = &p->route;
    r->direct_status = status;
    if (p->target == TARGET_KNOWN)
        r->is_firewalled = status == ERR_CONNECTION_REFUSED;
    if (status != 0) {
        r->successful_probes = 0;
        peer_next_target(p);
    } else {
        /* A slow path is still better than a tunnel that does not respond (on_round). */
        r->successful_probes = is_too_slow(p, probe_ms) ? 1 : r->successful_probes + 1;
    }
    if (r->successful_probes < r->required_probes) {
        schedule_probe(p);
        return;
    }
    r->unstable_until_ms = env_now_ms(env_of(p)) + STABLE_MS;
    peer_leave_tunnel(p);
}

static void on_probed(struct rpc_join_request *request, int status)
{
    struct direct_probe *probe = container_of(request, struct direct_probe, request);
    struct rpc_peer *p = probe->peer;
    if (p->route.probe == probe) {
        p->route.probe = NULL;
        record_probe(p, status, env_now_ms(env_of(p)) - probe->started_ms);
    }
    if (request->response != NULL)
        protobuf_c_message_free_unpacked(request->response, NULL);
    if (request->credentials != NULL)
        tls_context_unref(request->credentials);
    free(probe);
    peer_stream_closed(p);
}

static void on_probe_due(struct env_timer *timer)
{
    struct rpc_peer *p = container_of(timer, struct rpc_peer, route.probe_timer);
    struct rpc *rpc = p->rpc;
    struct direct_probe *probe = p->route.probe = memory_zalloc(sizeof *probe);
    struct address address = {.port = peer_target(p)->port};
    snprintf(address.host, sizeof address.host, "%s", peer_target(p)->host);
    flotilla__peer_probe__init(&probe->header);
    probe->header.cluster_id = rpc->cluster_id;
    probe->header.to_node_id = p->id;
    probe->header.padding = (ProtobufCBinaryData){sizeof probe->padding, probe->padding};
    probe->peer = p;
    probe->started_ms = env_now_ms(env_of(p));
    probe->request = (struct rpc_join_request){.env = env_of(p),
                                               .cluster_id = rpc->cluster_id,
                                               .header = &probe->header.base,
                                               .response_type = &flotilla__peer_probe__descriptor,
                                               .is_probe = true};
    if (rpc->options.security >= PEER_SECURITY_PREFER)
        probe->request.credentials = tls_context_ref(keyring_peer_context(rpc->options.keyring));
    p->open_streams++;
    rpc->open_streams++;
    rpc_join_send(&probe->request, &address, on_probed);
}

static void stop_probing(struct rpc_peer *p)
{
    struct rpc_route *r = &p->route;
    env_timer_stop(env_of(p), &r->probe_timer);
    if (r->probe != NULL)
        rpc_join_cancel(&r->probe->request);
    r->probe = NULL;
    r->successful_probes = 0;
}

/* ---- events of the link ---- */

void route_link_up(struct rpc_peer *p)
{
    struct rpc_route *r = &p->route;
    route_end_wait(p);
    stop_probing(p);
    r->is_rejected = false;
    r->is_firewalled = p->relay != 0 && r->direct_status == ERR_CONNECTION_REFUSED;
    if (p->relay == 0) {
        r->direct_status = 0;
        return;
    }
    if (r->unstable_until_ms != 0 || r->required_probes == 0) {
        bool is_flapping = env_now_ms(env_of(p)) < r->unstable_until_ms;
        r->required_probes = is_flapping ? (unsigned)min_u64(2 * r->required_probes, PROBES_MAX) : PROBES_MIN;
    }
    r->unstable_until_ms = 0;
    schedule_probe(p);
    LOG(p->rpc->options.logger, LOG_WARN, "the direct link to a peer has failed; another node relays it",
        "peer=%u relay=%u host=%s port=%u reason=\"%s\"", p->id, p->relay, p->address.host, p->address.port,
        error_text(r->direct_status != 0 ? r->direct_status : ERR_TIMED_OUT));
}

void route_connection_failed(struct rpc_peer *p, int status)
{
    struct rpc_route *r = &p->route;
    r->is_rejected = false;
    if (p->relay == 0) {
        r->direct_status = status;
    } else if (p->state != PEER_UP) {
        r->excluded_relay = p->relay;
        r->excluded_until_ms = env_now_ms(env_of(p)) + RELAY_EXCLUSION_MS;
    }
}

void route_hello_rejected(struct rpc_peer *p, bool was_direct)
{
    p->route.is_rejected = was_direct;
    p->route.excluded_relay = 0;
}

void route_link_lost(struct rpc_peer *p)
{
    stop_probing(p);
    tunnel_link_lost(p);
    for (unsigned i = 0; i < p->rpc->peer_count; i++)
        route_peer_not_reached(p->rpc->index[i], p->id);
}

uint32_t rpc_peer_relay(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return peer_is_up(p) ? p->relay : 0;
}
