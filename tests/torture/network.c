/* Links that are cut or slow, and strangers at every port. */
#include "tests/torture/torture.h"

#include "tests/cluster/raw.h"
#include <sched.h>
#include <stdlib.h>
#include <unistd.h>

enum { CONTROL_TIMEOUT_MS = 5000, MENDED_WITHIN_MS = 60000, BABBLE_BYTES = 512 };

/* ---- slow links ---- */

__attribute__((format(printf, 1, 2))) static bool shape(const char *format, ...)
{
    char how[120], command[200];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(how, sizeof(how), format, arguments);
    va_end(arguments);
    snprintf(command, sizeof(command), "tc qdisc replace dev lo root %s >/dev/null 2>&1", how);
    return system(command) == 0;
}

static bool delay_packets(unsigned delay_ms, unsigned loss_percent)
{
    return shape("netem delay %ums %ums loss %u%%", delay_ms, delay_ms / 2, loss_percent);
}

/* For kernels without netem: a link that is too narrow delays packets as well, and drops them. */
static bool narrow(unsigned mbit_per_s, unsigned queue_ms)
{
    return shape("tbf rate %umbit burst 128k latency %ums", mbit_per_s, queue_ms);
}

static void widen(struct torture *t)
{
    (void)t;
    assert_int_equal(system("tc qdisc del dev lo root"), 0);
}

enum link_shaper network_isolate(void)
{
    if (unshare(CLONE_NEWNET) != 0) {
        return SHAPER_NONE;
    }
    assert_int_equal(system("ip link set lo up"), 0);
    enum link_shaper shaper = delay_packets(1, 0) ? SHAPER_NETEM : narrow(1, 1) ? SHAPER_TBF : SHAPER_NONE;
    if (shaper != SHAPER_NONE) {
        widen(NULL);
    }
    return shaper;
}

static bool slow_down(struct torture *t)
{
    unsigned delay_ms = 1 + chance(t, 40), loss_percent = chance(t, 4), mbit_per_s = 2 + chance(t, 20);
    if (t->shaper == SHAPER_NETEM) {
        say(t, "links are slow: %u ms, %u %% lost", delay_ms, loss_percent);
        assert_true(delay_packets(delay_ms, loss_percent));
    } else if (t->shaper == SHAPER_TBF) {
        say(t, "links are slow: %u Mbit/s for all, a queue of %u ms", mbit_per_s, delay_ms);
        assert_true(narrow(mbit_per_s, delay_ms));
    }
    return t->shaper != SHAPER_NONE;
}

/* ---- cut links ---- */

/* The node drops what comes from and goes to so many of the others. */
static bool cut_from(struct torture *t, size_t count)
{
    unsigned node = t->cut_node;
    uint32_t others[] = {node % NODES + 1, (node + 1) % NODES + 1};
    struct flotilla_client *client = NULL;
    char bootstrap[64];
    snprintf(bootstrap, sizeof(bootstrap), "127.0.0.1:%u", t->scene->cluster.nodes[node - 1].client_port);
    bool ok = flotilla_client_create(&client, bootstrap, NULL, NULL, 0) == 0 &&
              flotilla_node_control(client, node, NULL, others, count, CONTROL_TIMEOUT_MS, NULL, 0) == 0;
    flotilla_client_destroy(client);
    return ok;
}

static bool is_joined(void *data)
{
    return cut_from(data, 0);
}

static void join(struct torture *t)
{
    wait_until(is_joined, t, MENDED_WITHIN_MS, "the node that was cut off answers");
    say(t, "node %u has its links again", t->cut_node);
    t->cut_node = 0;
}

static bool cut(struct torture *t)
{
    t->cut_node = 1 + chance(t, NODES);
    size_t count = 1 + chance(t, NODES - 1);
    if (!cut_from(t, count)) {
        join(t); /* only the answer may be missing */
        return false;
    }
    say(t, "node %u is cut off from %zu of the others", t->cut_node, count);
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
        t->strangers[i] = raw_connect(ONE_OF(t, ports));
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

const struct fault fault_slow_links = {"slow links", slow_down, widen};
const struct fault fault_cut = {"cut links", cut, join};
const struct fault fault_strangers = {"strangers", let_strangers_in, send_strangers_away};
