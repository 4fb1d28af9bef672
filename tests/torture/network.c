/* Links that are cut or slow, and strangers at every port. */
#include "tests/torture/torture.h"

#include "tests/cluster/support/raw.h"
#include <unistd.h>

enum {
    CONTROL_TIMEOUT_MS = 5000,
    MENDED_WITHIN_MS = 60000,
    /* Longer than nodes and clients wait for a sign of life. */
    LONG_CUT_MS = 8000,
    BABBLE_BYTES = 512,
};

/* ---- slow links ---- */

static bool slow_down(struct torture *t)
{
    unsigned delay_ms = 1 + chance(t, 40), loss_percent = chance(t, 4), mbit_per_s = 2 + chance(t, 20);
    char delayed[64], narrow[64];
    if (!t->has_hosts) {
        return false;
    }
    snprintf(delayed, sizeof(delayed), "netem delay %ums %ums loss %u%%", delay_ms, delay_ms / 2,
             loss_percent);
    /* For kernels without netem: a link that is too narrow delays packets as well, and drops them. */
    snprintf(narrow, sizeof(narrow), "tbf rate %umbit burst 128k latency %ums", mbit_per_s, delay_ms);
    unsigned nodes = some_nodes(t);
    for (unsigned node = 1; node <= NODES; node++) {
        if ((nodes & node_bit(node)) == 0) {
            continue;
        }
        const char *how = hosts_shape(node, delayed) ? delayed : hosts_shape(node, narrow) ? narrow : NULL;
        if (how != NULL) {
            say(t, "the link of node %u is slow: %s", node, how);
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
    say(t, "all links are fast again");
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

/* On loopback the node itself is asked to drop what comes from and goes to `others`. */
static bool ask_node_to_drop(struct torture *t, unsigned others)
{
    const struct local_node *node = &t->scene->cluster.nodes[t->cut.node - 1];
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
    bool ok = flotilla_client_create(&client, bootstrap, NULL, NULL, 0) == 0 &&
              flotilla_node_control(client, node->id, NULL, peers, count, CONTROL_TIMEOUT_MS, NULL, 0) == 0;
    flotilla_client_destroy(client);
    return ok;
}

static bool drops_nothing(void *torture)
{
    return ask_node_to_drop(torture, 0);
}

static void join(struct torture *t)
{
    if (t->has_hosts) {
        each_cut_link(&t->cut, hosts_deliver);
        /* TCP doubles its retransmission timeout, so it may stay silent as long again as the cut lasted. */
        uint64_t now_ns = cli_now_ns(), retransmitted_ns = now_ns + (now_ns - t->cut.began_ns);
        if (retransmitted_ns > t->retransmitted_ns) {
            t->retransmitted_ns = retransmitted_ns;
        }
    } else {
        wait_until(drops_nothing, t, MENDED_WITHIN_MS, "the node that was cut off answers");
    }
    say(t, "node %u has its links again", t->cut.node);
}

static struct cut choose_cut(struct torture *t)
{
    unsigned hosts = t->has_hosts ? HOSTS : NODES;
    struct cut cut = {.node = 1 + chance(t, NODES), .began_ns = cli_now_ns()};
    cut.ways = t->has_hosts ? (enum cut_ways)chance(t, CUT_WAYS) : CUT_BOTH_WAYS;
    while (cut.others == 0) {
        cut.others = chance(t, 1u << hosts) & ~node_bit(cut.node);
    }
    return cut;
}

static void tell_of_cut(struct torture *t)
{
    static const char *const ways[CUT_WAYS] = {"to and from", "to", "from"};
    unsigned others = t->cut.others;
    say(t, "node %u loses all packets %s:%s%s%s%s", t->cut.node, ways[t->cut.ways],
        (others & node_bit(1)) != 0 ? " 1" : "", (others & node_bit(2)) != 0 ? " 2" : "",
        (others & node_bit(3)) != 0 ? " 3" : "", (others & node_bit(CLIENTS_HOST)) != 0 ? " clients" : "");
}

static bool cut(struct torture *t)
{
    t->cut = choose_cut(t);
    if (t->has_hosts) {
        each_cut_link(&t->cut, hosts_lose);
    } else if (!ask_node_to_drop(t, t->cut.others)) {
        join(t); /* only the answer may be missing */
        return false;
    }
    tell_of_cut(t);
    if (chance(t, 4) == 0) {
        cli_sleep_ms(chance(t, LONG_CUT_MS)); /* how long it lasts is the point */
    }
    return true;
}

/* ---- strangers ---- */

enum manner { SILENT, NOISE, NOISE_IN_A_FRAME, FRAME_WITHOUT_END, HUGE_LENGTH, MANNERS };

static size_t make_up(struct torture *t, unsigned char bytes[BABBLE_BYTES])
{
    static const size_t promised[MANNERS] = {[FRAME_WITHOUT_END] = 1 << 20, [HUGE_LENGTH] = 1 << 30};
    enum manner manner = (enum manner)chance(t, MANNERS);
    for (size_t i = 0; i < BABBLE_BYTES; i++) {
        bytes[i] = (unsigned char)chance(t, 256);
    }
    if (manner >= NOISE_IN_A_FRAME) {
        frame_head_encode(bytes, (uint16_t)chance(t, 80), 0, 1, BABBLE_BYTES - FRAME_HEAD_SIZE,
                          promised[manner]);
    }
    return manner == SILENT ? 0 : BABBLE_BYTES;
}

static bool let_strangers_in(struct torture *t)
{
    unsigned connected = 0;
    for (size_t i = 0; i < STRANGERS; i++) {
        const struct local_node *node = &t->scene->cluster.nodes[i % NODES];
        const uint16_t ports[] = {node->client_port, node->peer_port, node->kafka_port, node->http_port};
        unsigned char bytes[BABBLE_BYTES];
        size_t size = make_up(t, bytes);
        t->strangers[i] = raw_connect_to(node->host, ONE_OF(t, ports));
        if (t->strangers[i] >= 0) {
            raw_send(t->strangers[i], bytes, size); /* the node may close before all is sent */
            connected++;
        }
    }
    say(t, "%u strangers send wrong bytes, or none", connected);
    return connected > 0;
}

static void send_strangers_away(struct torture *t)
{
    for (size_t i = 0; i < STRANGERS; i++) {
        if (t->strangers[i] >= 0) {
            close(t->strangers[i]);
        }
    }
}

const struct fault fault_slow_links = {"slow links", slow_down, speed_up, OUTAGE};
const struct fault fault_cut = {"cut links", cut, join, OUTAGE};
const struct fault fault_strangers = {"strangers", let_strangers_in, send_strangers_away, SERVICE_CONTINUES};
