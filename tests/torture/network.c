/* The torture test's network faults: cut links, slow links and invalid connections to every port. */
#include "client/cli/base/connect_profile.h"
#include "client/cli/cluster/node_control.h"
#include "tests/torture/torture.h"

#include "tests/cluster/support/raw.h"
#include <unistd.h>

enum {
    CONTROL_TIMEOUT_MS = 5000,
    RESTORE_TIMEOUT_MS = 60000,
    /* This exceeds the liveness timeouts of nodes and clients. */
    LONG_CUT_MS = 8000,
    GARBAGE_BYTES = 512,
};

/* ---- slow links ---- */

static bool slow_down(struct torture *t)
{
    unsigned delay_ms = 1 + random_below(t, 40), loss_percent = random_below(t, 4),
             mbit_per_s = 2 + random_below(t, 20);
    char delayed[64], narrow[64];
    if (!t->has_hosts) {
        return false;
    }
    snprintf(delayed, sizeof(delayed), "netem delay %ums %ums loss %u%%", delay_ms, delay_ms / 2,
             loss_percent);
    /* On kernels without netem, a bandwidth limit also delays and drops packets. */
    snprintf(narrow, sizeof(narrow), "tbf rate %umbit burst 128k latency %ums", mbit_per_s, delay_ms);
    unsigned nodes = some_nodes(t);
    for (unsigned node = 1; node <= NODES; node++) {
        if ((nodes & node_bit(node)) == 0) {
            continue;
        }
        const char *how = hosts_shape(node, delayed) ? delayed : hosts_shape(node, narrow) ? narrow : NULL;
        if (how != NULL) {
            log_event(t, "the link of node %u is slow: %s", node, how);
            t->slow |= node_bit(node);
        }
    }
    return t->slow != 0;
}

static void speed_up(struct torture *t)
{
    for (unsigned node = 1; node <= NODES; node++) {
        if ((t->slow & node_bit(node)) != 0) {
            hosts_unshape(node);
        }
    }
    log_event(t, "all links are fast again");
    t->slow = 0;
}

/* ---- cut links ---- */

static void each_cut_link(const struct cut *cut, void (*change)(unsigned from, unsigned to))
{
    for (unsigned host = 1; host <= HOSTS; host++) {
        if ((cut->others & node_bit(host)) != 0 && cut->ways != CUT_INWARD) {
            change(cut->node, host);
        }
        if ((cut->others & node_bit(host)) != 0 && cut->ways != CUT_OUTWARD) {
            change(host, cut->node);
        }
    }
}

/* Asks the node to drop all traffic to and from `others`, for runs without network namespaces. Returns true
 * if the node confirmed the request. */
static bool ask_node_to_drop(struct torture *t, unsigned others)
{
    const struct local_node *node = &t->scenario->cluster.nodes[t->cut.node - 1];
    struct flotilla_client *client = NULL;
    char bootstrap[64];
    uint32_t peers[NODES];
    size_t count = 0;
    for (unsigned peer = 1; peer <= NODES; peer++) {
        if ((others & node_bit(peer)) != 0) {
            peers[count++] = peer;
        }
    }
    snprintf(bootstrap, sizeof(bootstrap), "%s:%u", node->host, node->client_port);
    bool ok = cli_connect_profile(&client, bootstrap, &t->scenario->admin, NULL, NULL, 0) == 0 &&
              cli_node_control(client, node->id, NULL, peers, count, CONTROL_TIMEOUT_MS, NULL) == 0;
    flotilla_client_destroy(client);
    return ok;
}

static bool drops_nothing(void *torture)
{
    return ask_node_to_drop(torture, 0);
}

static void restore_links(struct torture *t)
{
    if (t->has_hosts) {
        each_cut_link(&t->cut, hosts_deliver);
        /* TCP backs off exponentially, so after the link is restored, the next retransmission may take as
         * long as the cut lasted. */
        uint64_t now_ns = cli_now_ns(), retransmitted_ns = now_ns + (now_ns - t->cut.began_ns);
        if (retransmitted_ns > t->retransmitted_ns) {
            t->retransmitted_ns = retransmitted_ns;
        }
    } else {
        wait_until(drops_nothing, t, RESTORE_TIMEOUT_MS, "the node that was cut off responds");
    }
    log_event(t, "node %u has its links again", t->cut.node);
}

static struct cut choose_cut(struct torture *t)
{
    unsigned hosts = t->has_hosts ? HOSTS : NODES;
    struct cut cut = {.node = 1 + random_below(t, NODES), .began_ns = cli_now_ns()};
    cut.ways = t->has_hosts ? (enum cut_ways)random_below(t, CUT_WAYS) : CUT_BOTH_WAYS;
    while (cut.others == 0) {
        cut.others = random_below(t, 1u << hosts) & ~node_bit(cut.node);
    }
    return cut;
}

static void log_cut(struct torture *t)
{
    static const char *const ways[CUT_WAYS] = {"to and from", "to", "from"};
    unsigned others = t->cut.others;
    log_event(t, "node %u loses all packets %s:%s%s%s%s", t->cut.node, ways[t->cut.ways],
              (others & node_bit(1)) != 0 ? " 1" : "", (others & node_bit(2)) != 0 ? " 2" : "",
              (others & node_bit(3)) != 0 ? " 3" : "",
              (others & node_bit(CLIENTS_HOST)) != 0 ? " clients" : "");
}

static bool cut(struct torture *t)
{
    t->cut = choose_cut(t);
    if (t->has_hosts) {
        each_cut_link(&t->cut, hosts_lose);
    } else if (!ask_node_to_drop(t, t->cut.others)) {
        restore_links(t); /* The request may have taken effect even though no response arrived. */
        return false;
    }
    log_cut(t);
    if (random_below(t, 4) == 0) {
        /* Occasionally make the cut outlast the liveness timeouts. */
        cli_sleep_ms(random_below(t, LONG_CUT_MS));
    }
    return true;
}

/* ---- invalid connections ---- */

enum garbage_kind { SILENT, NOISE, NOISE_IN_A_FRAME, INCOMPLETE_FRAME, HUGE_LENGTH, GARBAGE_KINDS };

static size_t make_garbage(struct torture *t, unsigned char bytes[GARBAGE_BYTES])
{
    static const size_t declared_size[GARBAGE_KINDS] = {
        [INCOMPLETE_FRAME] = 1 << 20, [HUGE_LENGTH] = 1 << 30};
    enum garbage_kind garbage_kind = (enum garbage_kind)random_below(t, GARBAGE_KINDS);
    for (size_t i = 0; i < GARBAGE_BYTES; i++) {
        bytes[i] = (unsigned char)random_below(t, 256);
    }
    if (garbage_kind >= NOISE_IN_A_FRAME) {
        frame_head_encode(bytes, (uint16_t)random_below(t, 80), 0, 1, GARBAGE_BYTES - FRAME_HEAD_SIZE,
                          declared_size[garbage_kind]);
    }
    return garbage_kind == SILENT ? 0 : GARBAGE_BYTES;
}

static bool open_invalid_connections(struct torture *t)
{
    unsigned connected = 0;
    for (size_t i = 0; i < INVALID_CONNECTIONS; i++) {
        const struct local_node *node = &t->scenario->cluster.nodes[i % NODES];
        const uint16_t ports[] = {node->client_port, node->peer_port, local_port(node, "kafka"),
                                  local_port(node, "amqp"), local_port(node, "http")};
        unsigned char bytes[GARBAGE_BYTES];
        size_t size = make_garbage(t, bytes);
        t->invalid_connections[i] = raw_connect_to(node->host, ONE_OF(t, ports));
        if (t->invalid_connections[i] >= 0) {
            /* The node may close the connection before all bytes are sent. */
            raw_send(t->invalid_connections[i], bytes, size);
            connected++;
        }
    }
    log_event(t, "%u connections send garbage or nothing", connected);
    return connected > 0;
}

static void close_invalid_connections(struct torture *t)
{
    for (size_t i = 0; i < INVALID_CONNECTIONS; i++) {
        if (t->invalid_connections[i] >= 0) {
            close(t->invalid_connections[i]);
        }
    }
}

const struct fault fault_slow_links = {"slow links", slow_down, speed_up, OUTAGE};
const struct fault fault_cut = {"cut links", cut, restore_links, OUTAGE};
const struct fault fault_invalid_connections = {"invalid connections", open_invalid_connections,
                                                close_invalid_connections, SERVICE_CONTINUES};
