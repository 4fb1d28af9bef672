/* Passes the RPC layer's messages and peer events to the affected Raft groups. */
#include "node/consensus/consensus_internal.h"
#include "node/consensus/libraft_prefetch.h"
#include "node/consensus/raft_group_internal.h"
#include "node/consensus/wire/compact.h"

/* ---- messages ---- */

static void receive_raft(void *data, uint32_t from, const struct frame *frame)
{
    struct consensus *c = data;
    arena_reset(&c->arena);
    struct message message;
    const char *reason = "malformed header";
    Flotilla__RaftMessage *header =
        flotilla__raft_message__unpack(arena_allocator(&c->arena), frame->head.header_length, frame->header);
    c->peers.counts.messages_received++;
    struct raft_group *g = header ? consensus_group(c, header->raft_group_id) : NULL;
    if (header && !g) {
        c->peers.counts.messages_dropped++;
        return;
    }
    if (header &&
        message_decode(header, &frame->payload, from, c->options.max_batch_bytes, &message, &reason) == 0) {
        admission_receive(g, &message);
        return;
    }
    raft_peers_reject(&c->peers, from, g ? g->name : NULL, reason);
}

enum { RUN_MESSAGES = 16 }; /* The state of this many Raft groups fits into a CPU's second-level cache. */

/* Decodes up to RUN_MESSAGES valid messages, and returns their number. */
static size_t decode_run(struct consensus *c, uint32_t from, struct reader *r, struct message *messages)
{
    size_t count = 0;
    while (count < RUN_MESSAGES && reader_left(r) > 0) {
        const char *reason;
        c->peers.counts.messages_received++;
        int rv = message_compact_decode(r, from, c->options.max_batch_bytes, &messages[count], &reason);
        if (rv == 0) {
            count++;
            continue;
        }
        const struct raft_group *g = consensus_group(c, messages[count].raft_group_id);
        raft_peers_reject(&c->peers, from, g ? g->name : NULL, reason);
        if (rv == ERR_PROTOCOL)
            reader_init(r, NULL, 0); /* The start of the next message is unknown. */
    }
    return count;
}

static void deliver_run(struct consensus *c, struct message *messages, size_t count)
{
    struct raft_group *groups[RUN_MESSAGES];
    for (size_t i = 0; i < count; i++)
        groups[i] = consensus_group(c, messages[i].raft_group_id);
    prefetch_groups(groups, count);
    for (size_t i = 0; i < count; i++) {
        /* An earlier message may have closed the Raft group. */
        struct raft_group *g = consensus_group(c, messages[i].raft_group_id);
        if (g) {
            admission_receive(g, &messages[i]);
        } else {
            c->peers.counts.messages_dropped++;
            message_clear(&messages[i]);
        }
    }
}

static void receive_compact(void *data, uint32_t from, const struct frame *frame)
{
    struct consensus *c = data;
    struct message messages[RUN_MESSAGES];
    struct reader r;
    reader_init(&r, frame->header, frame->head.header_length);
    while (reader_left(&r) > 0)
        deliver_run(c, messages, decode_run(c, from, &r, messages));
}

static void receive_quiescence(void *data, uint32_t from, const struct frame *frame)
{
    struct consensus *c = data;
    struct reader r;
    struct quiescence_message message;
    reader_init(&r, frame->header, frame->head.header_length);
    while (reader_left(&r) > 0) {
        c->peers.counts.messages_received++;
        if (quiescence_message_decode(&r, &message) != 0) {
            raft_peers_reject(&c->peers, from, NULL, "malformed quiescence message");
            break;
        }
        presence_receive(&c->peers, from, &message);
        if (message.type == QUIESCENCE_NODE_HEARTBEAT || message.type == QUIESCENCE_SUSPICION)
            continue;
        struct raft_group *g = consensus_group(c, message.raft_group_id);
        if (g)
            quiescence_receive(g, from, &message);
        else
            c->peers.counts.messages_dropped++;
    }
}

static void receive_leaders(void *data, uint32_t from, const struct frame *frame)
{
    struct consensus *c = data;
    arena_reset(&c->arena);
    Flotilla__PeerLeaders *leaders =
        flotilla__peer_leaders__unpack(arena_allocator(&c->arena), frame->head.header_length, frame->header);
    if (leaders)
        leaders_receive(&c->peers, from, leaders);
    else
        raft_peers_reject(&c->peers, from, NULL, "malformed leader announcement");
}

static void receive_catchup(void *data, uint32_t from, const struct frame *frame)
{
    struct consensus *c = data;
    arena_reset(&c->arena);
    if (frame->head.flags & FRAME_RESPONSE)
        pull_receive_response(&c->peers, from, frame, &c->arena);
    else
        catchup_receive_request(c, from, frame);
}

static const struct {
    uint16_t type;
    rpc_message_handler receive;
} handlers[] = {
    {FRAME_PEER_RAFT, receive_raft},
    {FRAME_PEER_HEARTBEATS, receive_compact},
    {FRAME_PEER_QUIESCENCE, receive_quiescence},
    {FRAME_PEER_LEADERS, receive_leaders},
    {FRAME_PEER_CATCHUP, receive_catchup},
};

/* ---- peer events ---- */

static void on_peer_restarted(void *data, uint32_t node_id)
{
    struct consensus *c = data;
    LIST_FOR_EACH (node, &c->groups)
        leader_reset_follower(LIST_ITEM(node, struct raft_group, node), node_id);
}

static void on_peer_changed(void *data, uint32_t node_id, bool up)
{
    struct consensus *c = data;
    if (up) {
        presence_add_peer(&c->peers, node_id);
        leaders_send_all(&c->peers, node_id);
        return;
    }
    LIST_FOR_EACH (node, &c->groups)
        catchup_peer_lost(LIST_ITEM(node, struct raft_group, node), node_id);
}

static void on_peer_dead(void *data, uint32_t node_id)
{
    struct consensus *c = data;
    presence_peer_died(&c->peers, node_id);
    leaders_clear_node(&c->peers, node_id);
    election_leader_died(c, node_id);
}

static void on_peer_removed(void *data, uint32_t node_id)
{
    struct consensus *c = data;
    presence_remove_peer(&c->peers, node_id);
}

static struct rpc_node_status node_status(void *data)
{
    struct consensus *c = data;
    struct env_disk_usage disk = disk_reserve_usage(c->options.reserve);
    return (struct rpc_node_status){.disk_is_full = consensus_disk_is_full(c),
                                    .disk_space = consensus_disk_space(c, c->options.node_id),
                                    .disk_bytes = disk.size_bytes,
                                    .disk_used_bytes = disk.size_bytes - disk.free_bytes,
                                    .disk_latency_us = c->disk_latency_us,
                                    .loading_groups = c->loading_groups,
                                    .disk_is_slow = c->disk_is_slow};
}

/* ---- registration ---- */

void dispatch_register(struct consensus *c)
{
    for (size_t i = 0; i < sizeof handlers / sizeof handlers[0]; i++)
        rpc_set_message_handler(c->rpc, handlers[i].type, handlers[i].receive, c);
    c->observer = (struct rpc_observer){.data = c,
                                        .peer_restarted = on_peer_restarted,
                                        .peer_changed = on_peer_changed,
                                        .peer_dead = on_peer_dead,
                                        .peer_removed = on_peer_removed};
    rpc_add_observer(c->rpc, &c->observer);
    rpc_set_status_source(c->rpc, node_status, c);
}

void dispatch_unregister(struct consensus *c)
{
    for (size_t i = 0; i < sizeof handlers / sizeof handlers[0]; i++)
        rpc_set_message_handler(c->rpc, handlers[i].type, NULL, NULL);
    rpc_remove_observer(&c->observer);
    rpc_set_status_source(c->rpc, NULL, NULL);
}
