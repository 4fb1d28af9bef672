/* Sends and receives node heartbeats, and tracks which peers are present. */
#include "node/consensus/peers/presence.h"
#include "node/consensus/peers/raft_peers.h"
#include "node/rpc/idle_links.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    ALL_NEEDED_PEERS_MAX = 16,
    REVIEW_INTERVAL_MS = 1000,
    NEEDED_AFTER_REQUEST_MS = 10000,
};

/* ---- the set of peers ---- */

void presence_init(struct presence *presence)
{
    list_init(&presence->peers);
}

void presence_close(struct presence *presence)
{
    while (!list_empty(&presence->peers)) {
        struct watched_peer *p = LIST_ITEM(list_first(&presence->peers), struct watched_peer, node);
        list_remove(&p->node);
        suspicion_close(&p->suspicion);
        free(p);
    }
    id_map_close(&presence->peers_by_id);
}

struct watched_peer *presence_find(const struct raft_peers *peers, uint32_t node_id)
{
    return id_map_find(&peers->presence.peers_by_id, node_id);
}

static struct watched_peer *find_or_add(struct raft_peers *peers, uint32_t node_id)
{
    struct watched_peer *p = presence_find(peers, node_id);
    if (p != NULL)
        return p;
    p = memory_zalloc(sizeof *p);
    p->node_id = node_id;
    p->is_needed = true;
    list_push(&peers->presence.peers, &p->node);
    id_map_add(&peers->presence.peers_by_id, node_id, p);
    return p;
}

void presence_add_peer(struct raft_peers *peers, uint32_t node_id)
{
    find_or_add(peers, node_id)->sent_ms = 0; /* A new process may have another clock. */
}

void presence_remove_peer(struct raft_peers *peers, uint32_t node_id)
{
    struct watched_peer *p = presence_find(peers, node_id);
    if (p == NULL)
        return;
    id_map_remove(&peers->presence.peers_by_id, node_id);
    list_remove(&p->node);
    suspicion_close(&p->suspicion);
    free(p);
    peers->options.presence_changed(peers, node_id);
}

bool presence_is_present(const struct raft_peers *peers, uint32_t node_id)
{
    const struct watched_peer *p = presence_find(peers, node_id);
    return p != NULL && p->is_present;
}

uint64_t presence_contact_ms(const struct raft_peers *peers, uint32_t node_id)
{
    const struct watched_peer *p = presence_find(peers, node_id);
    return p != NULL ? p->contact_ms : 0;
}

uint64_t presence_usual_silence_ms(const struct raft_peers *peers, uint32_t node_id)
{
    const struct watched_peer *p = presence_find(peers, node_id);
    return 3 * peers->options.heartbeat_ms + (p != NULL && p->is_needed ? 0 : 2u * IDLE_PING_INTERVAL_MS);
}

/* ---- messages ---- */

void presence_send(struct raft_peers *peers, uint32_t to, const struct quiescence_message *message)
{
    unsigned char encoded[QUIESCENCE_MESSAGE_MAX_SIZE];
    if (message->type == QUIESCENCE_WAKE_UP)
        find_or_add(peers, to)->wake_ups_sent++;
    size_t size = quiescence_message_encode(message, encoded);
    if (rpc_send_batched(peers->options.rpc, to, FRAME_PEER_QUIESCENCE, encoded, size) == 0)
        peers->counts.messages_sent++;
    else
        peers->counts.messages_dropped++;
}

static void measure_round_trip(struct raft_peers *peers, struct watched_peer *p, uint64_t echo_ms)
{
    uint64_t now_ms = env_now_ms(peers->options.env);
    p->round_trip_ms = echo_ms != 0 && echo_ms < now_ms ? now_ms - echo_ms : 0;
    p->round_trip_peak_ms =
        max_u64(min_u64(p->round_trip_ms, raft_clock_timeout_ms(peers)), p->round_trip_peak_ms * 3 / 4);
}

static void receive_heartbeat(struct raft_peers *peers, struct watched_peer *p,
                              const struct quiescence_message *heartbeat)
{
    bool has_returned = !p->is_present && heartbeat->session == p->session;
    bool is_unchanged =
        p->is_present && heartbeat->session == p->session && heartbeat->wake_ups == p->wake_ups_received;
    p->is_present = true;
    p->session = heartbeat->session;
    p->wake_ups_received = heartbeat->wake_ups;
    p->contact_ms = env_now_ms(peers->options.env);
    p->silence_ms = 0;
    p->sent_ms = heartbeat->sent_ms;
    p->slowdown = (unsigned)min_u64(heartbeat->slowdown, RAFT_CLOCK_SLOWDOWN_MAX);
    measure_round_trip(peers, p, heartbeat->echo_ms);
    p->needs_this_node = heartbeat->slowdown != 0;
    suspicion_receive_heartbeat(p);
    if (!is_unchanged)
        peers->options.presence_changed(peers, p->node_id);
    /* The peer may have missed announcements, and their next repetition may be minutes away. */
    if (has_returned)
        leaders_send_all(peers, p->node_id);
}

void presence_receive(struct raft_peers *peers, uint32_t from, const struct quiescence_message *message)
{
    if (message->type == QUIESCENCE_NODE_HEARTBEAT)
        receive_heartbeat(peers, find_or_add(peers, from), message);
    else if (message->type == QUIESCENCE_WAKE_UP)
        find_or_add(peers, from)->wake_ups_received++;
    else if (message->type == QUIESCENCE_SUSPICION)
        suspicion_receive(peers, find_or_add(peers, from), message->node_id);
}

/* ---- the peers that this node needs ---- */

static bool needs_all(const struct raft_peers *peers)
{
    return peers->presence.peers_by_id.count <= ALL_NEEDED_PEERS_MAX;
}

void presence_note_shared(struct raft_peers *peers, uint32_t node_id)
{
    struct watched_peer *p = presence_find(peers, node_id);
    if (p != NULL)
        p->shared_review = peers->presence.review;
}

static void review_groups(struct raft_peers *peers)
{
    peers->presence.review++;
    peers->presence.review_ms = env_now_ms(peers->options.env);
    peers->options.list_shared(peers);
}

static bool is_needed(const struct raft_peers *peers, const struct watched_peer *p)
{
    uint32_t self = peers->options.node_id;
    /* A further core takes the state of the disk from its core 0, which watches it in turn. */
    if (needs_all(peers) || p->shared_review == peers->presence.review || p->node_id == host_of_node(self) ||
        (core_of_node(self) == 0 && (core_of_node(p->node_id) == 0 || nodes_share_host(self, p->node_id))))
        return true;
    uint64_t request_ms = rpc_leader_request_ms(peers->options.rpc, p->node_id);
    return request_ms != 0 && env_now_ms(peers->options.env) - request_ms < NEEDED_AFTER_REQUEST_MS;
}

static void update_need(struct raft_peers *peers, struct watched_peer *p)
{
    bool was_needed = p->is_needed;
    p->is_needed = is_needed(peers, p);
    if (p->is_needed == was_needed)
        return;
    rpc_set_link_idle(peers->options.rpc, p->node_id, !p->is_needed);
    if (!p->is_needed)
        suspicion_reset(peers, p);
}

/* ---- periodic work ---- */

void presence_peer_died(struct raft_peers *peers, uint32_t node_id)
{
    struct watched_peer *p = find_or_add(peers, node_id);
    p->is_present = false;
    suspicion_reset(peers, p);
    peers->options.presence_changed(peers, node_id);
}

static void check_peer(struct raft_peers *peers, struct watched_peer *p, uint64_t running_ms)
{
    uint64_t since_contact_ms = env_now_ms(peers->options.env) - p->contact_ms;
    p->silence_ms += running_ms < since_contact_ms ? running_ms : since_contact_ms;
    bool is_present = p->is_present && p->silence_ms <= raft_clock_timeout_ms(peers);
    bool can_store = raft_peers_can_store(peers, p->node_id);
    bool has_changed = is_present != p->is_present || (is_present && can_store != p->can_store);
    p->is_present = is_present;
    p->can_store = can_store;
    if (has_changed)
        peers->options.presence_changed(peers, p->node_id);
}

static void send_heartbeat(struct raft_peers *peers, const struct watched_peer *p)
{
    uint64_t now_ms = env_now_ms(peers->options.env);
    const struct quiescence_message heartbeat = {
        .type = QUIESCENCE_NODE_HEARTBEAT,
        .session = rpc_session(peers->options.rpc),
        .wake_ups = p->wake_ups_sent,
        .sent_ms = now_ms,
        .echo_ms = p->is_present && p->sent_ms != 0 ? p->sent_ms + (now_ms - p->contact_ms) : 0,
        .slowdown = p->is_needed ? peers->clock.needed : 0};
    if (!(p->is_needed || (p->is_present && p->needs_this_node)) ||
        !rpc_peer_is_up(peers->options.rpc, p->node_id))
        return;
    presence_send(peers, p->node_id, &heartbeat);
    suspicion_send(peers, p->node_id);
}

void presence_tick(struct raft_peers *peers)
{
    struct presence *presence = &peers->presence;
    uint64_t now_ms = env_now_ms(peers->options.env), interval_ms = peers->options.heartbeat_ms;
    /* A late tick means that this node was frozen or busy. The peers' heartbeats then wait in its sockets, so
     * the delay must not count as their silence. */
    bool is_late = now_ms - presence->tick_ms > interval_ms;
    uint64_t running_ms = is_late ? interval_ms : now_ms - presence->tick_ms;
    /* This selects every second tick, despite rounding, and every late one. */
    bool sends = 4 * (now_ms - presence->sent_ms) >= 3 * interval_ms;
    presence->tick_ms = now_ms;
    if (!needs_all(peers) && now_ms - presence->review_ms >= REVIEW_INTERVAL_MS)
        review_groups(peers);
    LIST_FOR_EACH (node, &presence->peers) {
        struct watched_peer *p = LIST_ITEM(node, struct watched_peer, node);
        update_need(peers, p);
        check_peer(peers, p, running_ms);
        sends |= suspicion_tick(peers, p, running_ms, is_late);
    }
    if (!sends)
        return;
    presence->sent_ms = now_ms;
    LIST_FOR_EACH (node, &presence->peers)
        send_heartbeat(peers, LIST_ITEM(node, struct watched_peer, node));
}
