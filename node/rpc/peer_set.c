/* The set of peers and their addresses (docs/decisions/0017-joins-and-addresses.md).
 *
 * A node that has moved announces its new address in HELLO. That address only becomes the peer's fallback: it
 * replaces the known one after the known one has failed and a link to the fallback has come up. A second
 * process with the same id therefore cannot take the place of a node that still responds. */
#include "node/config/address.h"
#include "node/env/sabotage.h"
#include "node/rpc/founding.h"
#include "node/rpc/internal.h"
#include "node/rpc/siblings.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

/* A node with an empty disk knows only the founders, so every other node of a cluster can be its guest. */
enum { GUESTS_MAX = 2048 };
/* Addresses that are learned within this time are passed on in one message. */
enum { GOSSIP_DELAY_MS = 500 };

/* ---- the set ---- */

/* Returns the position of the first peer in the index whose id is not below `id`. */
static unsigned position_of(const struct rpc *rpc, uint32_t id)
{
    unsigned low = 0, high = rpc->peer_count;
    while (low < high) {
        unsigned middle = (low + high) / 2;
        if (rpc->index[middle]->id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct rpc_peer *peer_find(const struct rpc *rpc, uint32_t id)
{
    unsigned at = position_of(rpc, id);
    return at < rpc->peer_count && rpc->index[at]->id == id ? rpc->index[at] : NULL;
}

static struct rpc_peer *peer_create(struct rpc *rpc, uint32_t id)
{
    struct rpc_peer *p = memory_zalloc(sizeof *p);
    p->rpc = rpc;
    p->id = id;
    frame_reader_init(&p->reader, NULL, native_frame_end, HANDSHAKE_FRAME_SIZE_MAX);
    list_init(&p->sent.requests);
    list_init(&p->received.requests);
    list_push(&rpc->peers, &p->node);
    unsigned at = position_of(rpc, id);
    rpc->index = memory_realloc(rpc->index, (rpc->peer_count + 1) * sizeof(struct rpc_peer *));
    memmove(&rpc->index[at + 1], &rpc->index[at], (rpc->peer_count++ - at) * sizeof(struct rpc_peer *));
    rpc->index[at] = p;
    security_add_peer(p);
    return p;
}

static void peer_unlink(struct rpc_peer *p)
{
    struct rpc *rpc = p->rpc;
    unsigned at = position_of(rpc, p->id);
    memmove(&rpc->index[at], &rpc->index[at + 1], (--rpc->peer_count - at) * sizeof(struct rpc_peer *));
    list_remove(&p->node);
    security_remove_peer(p);
    request_detach_received(p);
    p->is_removed = true;
}

void peer_free_if_unused(struct rpc_peer *p)
{
    if (!p->is_removed || p->open_streams > 0)
        return;
    free(p->address.host);
    free(p->fallback.host);
    free(p->gossiped.host);
    free(p->local.host);
    free(p->output.slices);
    free(p);
}

void peer_remove(struct rpc_peer *p)
{
    struct rpc *rpc = p->rpc;
    peer_flush(p);
    inbound_close_peer(p);
    peer_unlink(p);
    route_end_wait(p);
    peer_disconnect(p);
    /* A further core is removed only when it has stopped. */
    if ((peer_is_retired(rpc, p->id) || core_of_node(p->id) != 0) && p->ended_session != p->session)
        NOTIFY_OBSERVERS(rpc, peer_dead, p->id);
    NOTIFY_OBSERVERS(rpc, peer_removed, p->id);
    peer_free_if_unused(p);
}

void peer_set_close(struct rpc *rpc)
{
    while (!list_empty(&rpc->peers)) {
        struct rpc_peer *p = LIST_ITEM(list_first(&rpc->peers), struct rpc_peer, node);
        peer_unlink(p);
        peer_free_if_unused(p);
    }
    free(rpc->index);
    id_set_close(&rpc->retired);
    free(rpc->address.host);
}

void rpc_remove_peer(struct rpc *rpc, uint32_t node_id)
{
    struct rpc_peer *p = peer_find(rpc, node_id);
    if (p != NULL)
        peer_remove(p);
}

bool peer_is_retired(const struct rpc *rpc, uint32_t id)
{
    return id_set_has(&rpc->retired, id) || id_set_has(&rpc->retired, host_of_node(id));
}

void rpc_retire_peer(struct rpc *rpc, uint32_t node_id)
{
    if (!env_sabotaged(rpc->options.env, SABOTAGE_RETIRED_ACCEPTED))
        id_set_add(&rpc->retired, node_id);
    rpc_remove_peer(rpc, node_id);
}

/* ---- generations ---- */

void rpc_set_generation(struct rpc *rpc, struct generation generation)
{
    rpc->generation = generation;
    claim_note_generation(rpc);
}

struct generation rpc_peer_generation(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL ? p->generation : (struct generation){0};
}

void rpc_set_peer_generation(struct rpc *rpc, uint32_t node_id, struct generation generation)
{
    struct rpc_peer *p = peer_find(rpc, node_id);
    if (p != NULL)
        p->generation = generation;
}

void peer_learn_generation(struct rpc_peer *p, struct generation reported)
{
    if (reported.directory_id == 0 || generation_precedes(reported, p->generation))
        return;
    /* After a restore of the metadata, a later directory can seem older. Its HELLO has then been accepted. */
    if (generation_is_superseded(reported, p->generation) && p->inbound == NULL)
        return;

    p->generation = reported;
    p->generation_session = p->session;
}

/* A process's HELLO may arrive after one of its later ping responses, which use the other connection. */
bool peer_is_outdated(const struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    const struct rpc_peer *p = peer_find(rpc, hello->node_id);
    return p != NULL && hello->session != p->generation_session &&
           generation_precedes((struct generation){hello->directory_id, hello->generation}, p->generation) &&
           !env_sabotaged(rpc->options.env, SABOTAGE_OUTDATED_ACCEPTED);
}

/* ---- founding ids ---- */

bool founding_differs(const struct rpc *rpc, uint64_t founding_id)
{
    return founding_id != 0 && rpc->founding_id != 0 && founding_id != rpc->founding_id;
}

void founding_check_peer(struct rpc_peer *p)
{
    if (!founding_differs(p->rpc, p->founding_id))
        return;

    inbound_close_peer(p);
    if (p->state == PEER_UP)
        peer_fail(p, ERR_CLUSTER_MISMATCH, "founding");
}

void rpc_set_founding_id(struct rpc *rpc, uint64_t founding_id)
{
    rpc->founding_id = founding_id;
    for (unsigned i = 0; i < rpc->peer_count; i++)
        founding_check_peer(rpc->index[i]);
}

bool rpc_peer_is_foreign(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL && founding_differs(rpc, p->founding_id);
}

/* ---- restores ---- */

void rpc_set_restore(struct rpc *rpc, struct rpc_restore completed)
{
    rpc->restore = completed;
}

void rpc_await_restore(struct rpc *rpc, uint64_t id, void (*cb)(void *data, struct rpc_restore completed),
                       void *data)
{
    rpc->awaited_restore.id = id;
    rpc->awaited_restore.cb = cb;
    rpc->awaited_restore.data = data;
}

bool peer_has_switched(const struct rpc *rpc, struct rpc_restore announced)
{
    if (announced.id == 0 || announced.id != rpc->awaited_restore.id)
        return false;
    if (rpc->awaited_restore.cb != NULL)
        rpc->awaited_restore.cb(rpc->awaited_restore.data, announced);
    return true;
}

/* ---- addresses ---- */

static bool address_equals(const struct peer_address *a, const char *host, uint32_t port)
{
    return a->host != NULL && strcmp(a->host, host) == 0 && a->port == port;
}

/* A NULL host clears the address. */
static void address_set(struct peer_address *a, const char *host, uint32_t port)
{
    free(a->host);
    a->host = host != NULL ? memory_strdup(host) : NULL;
    a->port = (uint16_t)port;
}

static bool address_is_valid(const char *host, uint32_t port)
{
    char parsed[ADDRESS_HOST_SIZE];
    return host[0] != '\0' && port > 0 && port <= UINT16_MAX && host_parse(host, parsed, NULL) == 0;
}

/* Gossip that is newer than the known address stays, because it may never be repeated. */
static void drop_fallbacks(struct rpc_peer *p)
{
    address_set(&p->fallback, NULL, 0);
    if (p->gossiped_version <= p->address_version)
        address_set(&p->gossiped, NULL, 0);
    p->target = TARGET_KNOWN;
}

static void report_address(const struct rpc_peer *p)
{
    NOTIFY_OBSERVERS(p->rpc, address_changed, p->id, p->address.host, p->address.port, p->address_version);
}

static void on_gossip_due(struct env_timer *timer);

static void gossip_soon(struct rpc *rpc)
{
    if (!env_timer_running(&rpc->gossip))
        env_timer_start(rpc->options.env, &rpc->gossip, GOSSIP_DELAY_MS * NS_PER_MS, on_gossip_due);
}

/* A further core may have missed any number of joins, and needs a link to the controller to learn of them. */
static bool introduces(const struct rpc *rpc, uint32_t to, uint32_t node_id)
{
    return is_sibling(rpc, to) && core_of_node(rpc->options.node_id) == 0 && core_of_node(node_id) == 0;
}

static void introduce_soon(struct rpc *rpc, uint32_t node_id)
{
    uint32_t second_core = node_id_of(host_of_node(rpc->options.node_id), 1);
    if (introduces(rpc, second_core, node_id) && peer_find(rpc, second_core) != NULL)
        gossip_soon(rpc);
}

void rpc_set_peer(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port, uint64_t version)
{
    ASSERT(node_id != 0 && !rpc->closing);
    if (node_id == rpc->options.node_id) {
        address_set(&rpc->address, host, port);
        rpc->address_version = version;
        return;
    }
    if (peer_is_retired(rpc, node_id))
        return;
    struct rpc_peer *p = peer_find(rpc, node_id);
    if (p == NULL)
        p = peer_create(rpc, node_id);
    p->is_guest = false;
    if (version < p->address_version) {
        report_address(p);
        return;
    }
    p->address_version = version;
    if (address_equals(&p->address, host, port))
        return;
    address_set(&p->address, host, port);
    drop_fallbacks(p);
    introduce_soon(rpc, node_id);
    if (p->local.host == NULL)
        peer_connect_anew(p);
}

void rpc_set_fallback_address(struct rpc *rpc, uint32_t node_id, const char *host, uint16_t port)
{
    struct rpc_peer *p = peer_find(rpc, node_id);
    if (p != NULL && (p->state != PEER_UP || p->relay != 0) && !address_equals(&p->address, host, port))
        address_set(&p->fallback, host, port);
}

static struct rpc_peer *add_guest(struct rpc *rpc, uint32_t id, const char *host, uint32_t port,
                                  uint64_t version)
{
    struct rpc_peer *p = peer_create(rpc, id);
    p->is_guest = true;
    p->address_version = version;
    address_set(&p->address, host, port);
    introduce_soon(rpc, id);
    peer_connect_anew(p);
    return p;
}

static bool has_space_for_guest(const struct rpc *rpc)
{
    unsigned guests = 0;
    for (unsigned i = 0; i < rpc->peer_count; i++)
        guests += rpc->index[i]->is_guest;
    return guests < GUESTS_MAX;
}

/* ---- the cores of this process ---- */

void peer_add_first_core(struct rpc *rpc)
{
    uint32_t id = host_of_node(rpc->options.node_id);
    rpc_set_peer(rpc, id, rpc->local_host, siblings_port(rpc->options.siblings, id), 0);
}

bool peer_locate_sibling(struct rpc_peer *p)
{
    address_set(&p->local, p->rpc->local_host, siblings_port(p->rpc->options.siblings, p->id));
    return p->local.port != 0;
}

/* ---- gossip: two nodes that have both moved find each other through a third ---- */

void peer_send_addresses(struct rpc_peer *p)
{
    const struct rpc *rpc = p->rpc;
    Flotilla__PeerAddresses message = FLOTILLA__PEER_ADDRESSES__INIT;
    /* Between all cores, the lists would grow with the cube of their number. The first cores exchange them,
     * and pass them on within their hosts. */
    if (core_of_node(rpc->options.node_id) != 0 || (core_of_node(p->id) != 0 && !is_sibling(rpc, p->id)))
        return;
    Flotilla__PeerAddress *records = memory_alloc(rpc->peer_count * sizeof *records);
    message.nodes = memory_alloc(rpc->peer_count * sizeof(Flotilla__PeerAddress *));
    for (unsigned i = 0; i < rpc->peer_count; i++) {
        const struct rpc_peer *moved = rpc->index[i];
        if (moved == p || (moved->address_version == 0 && !introduces(rpc, p->id, moved->id)))
            continue;
        flotilla__peer_address__init(&records[i]);
        records[i].node_id = moved->id;
        records[i].host = moved->address.host;
        records[i].port = moved->address.port;
        records[i].address_version = moved->address_version;
        message.nodes[message.n_nodes++] = &records[i];
    }
    if (message.n_nodes > 0)
        peer_send(p, &(struct rpc_message){.type = FRAME_PEER_ADDRESSES, .body.header = &message.base});
    free(message.nodes);
    free(records);
}

static void on_gossip_due(struct env_timer *timer)
{
    const struct rpc *rpc = container_of(timer, struct rpc, gossip);
    for (unsigned i = 0; i < rpc->peer_count; i++)
        peer_send_addresses(rpc->index[i]);
}

/* An address is kept even if this node has connections with the peer, because they may be half-open. It does
 * not replace the address in the peer's HELLO, whose version is too low if the peer has lost its disk. */
void peer_receive_addresses(void *data, uint32_t from, const struct frame *frame)
{
    struct rpc *rpc = data;
    const Flotilla__PeerAddresses *message = rpc_unpack(rpc, &flotilla__peer_addresses__descriptor, frame);
    bool is_introduction = is_sibling(rpc, from) && core_of_node(from) == 0;
    for (size_t i = 0; message != NULL && i < message->n_nodes; i++) {
        const Flotilla__PeerAddress *record = message->nodes[i];
        struct rpc_peer *p = peer_find(rpc, record->node_id);
        if (!address_is_valid(record->host, record->port))
            continue;
        if (p == NULL && is_introduction && core_of_node(record->node_id) == 0 &&
            !peer_is_retired(rpc, record->node_id) && has_space_for_guest(rpc))
            (void)add_guest(rpc, record->node_id, record->host, record->port, record->address_version);
        if (p == NULL || record->address_version <= p->address_version ||
            record->address_version < p->gossiped_version)
            continue;
        address_set(&p->gossiped, record->host, record->port);
        p->gossiped_version = record->address_version;
    }
}

/* ---- handshakes ---- */

/* A guest must have been a member: it has joined, it has a generation, or it is a core that its host has
 * found in the metadata. That excludes an empty node whose list of founders is wrong. */
bool peer_may_be_guest(const struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    return (hello->address_version != 0 || hello->directory_id != 0 || core_of_node(hello->node_id) != 0) &&
           address_is_valid(hello->host, hello->port) && has_space_for_guest(rpc);
}

/* The counter of this node's address is behind that of a peer if it was lost with the disk. */
static void catch_up_own_version(struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    uint64_t needed = hello->to_address_version + (hello->to_address_has_failed ? 1 : 0);
    if (rpc->address.host == NULL || needed <= rpc->address_version)
        return;
    rpc->address_version = needed;
    NOTIFY_OBSERVERS(rpc, address_changed, rpc->options.node_id, rpc->address.host, rpc->address.port,
                     needed);
}

struct rpc_peer *peer_accept_hello(struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    struct rpc_peer *p = peer_find(rpc, hello->node_id);
    catch_up_own_version(rpc, hello);
    if (p == NULL) {
        LOG(rpc->options.logger, link_log_level(rpc->options.node_id, hello->node_id, LOG_INFO),
            "accepted a peer that this node does not know yet", "peer=%u host=%s port=%u", hello->node_id,
            hello->host, hello->port);
        return add_guest(rpc, hello->node_id, hello->host, hello->port, hello->address_version);
    }
    if (address_is_valid(hello->host, hello->port))
        rpc_set_fallback_address(rpc, p->id, hello->host, (uint16_t)hello->port);
    return p;
}

void peer_learn_address(struct rpc_peer *p, const Flotilla__PeerHelloResponse *r)
{
    bool is_newer = r->address_version > p->address_version && address_is_valid(r->host, r->port);
    if (is_newer)
        p->address_version = r->address_version;
    if (is_newer || p->target == TARGET_KNOWN)
        drop_fallbacks(p);
    if (!is_newer)
        return;
    if (!address_equals(&p->address, r->host, r->port))
        LOG(p->rpc->options.logger, LOG_INFO, "peer address changed", "peer=%u host=%s port=%u", p->id,
            r->host, r->port);
    address_set(&p->address, r->host, r->port);
    report_address(p);
    gossip_soon(p->rpc);
}
