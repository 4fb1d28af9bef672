/* Fuzzes a listener as a client that knows no secret. The variable FUZZ_LISTENER names a frontend, whose
 * descriptor leads to its listener, or is "peer". One node (support/guarded_node.h) serves all inputs.
 *
 * An input is one connection. Its first byte has the fields below. The rest is sent as it is, except that two
 * tildes and a further byte end a write and select a pause.
 *
 *   bit 0      the node takes the connection for an encrypted one; the peer port requires TLS
 *   bit 1      the client is on the node's machine
 *   bits 2-4   how long the client stays after its last write
 *   bits 5-7   the size of the first writes
 *
 * No session may log in, no peer may be accepted, the metadata must not change, and no response may name a
 * stored object. The node must close a silent connection, and release the resources of a closed one.
 *
 * With the variable FUZZ_ANY_SECRET, the node accepts every secret and each input must get in. That proves
 * that the handshakes of a corpus reach the end of their login, and that this target would notice. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/cluster/cluster.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/common/http/server.h"
#include "node/rpc/internal.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/fuzz/support/guarded_node.h"
#include "tests/fuzz/support/simulated_http.h"
#include "tests/unit/support/wrap.h"
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerInitialize(int *argc, char ***argv);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define PAUSE_MARK "~~"

enum { IS_ENCRYPTED = 1, IS_LOOPBACK = 2, STAY_SHIFT = 2, WRITE_SIZE_SHIFT = 5 };

enum {
    PAUSES_MAX = 16,
    SHORT_WRITES_MAX = 32,
    STREAM_OUTPUT_MAX_BYTES = 32 * 1024,
    ROUND_TRIP_MS = 1,
    STEP_MS = LOGIN_FAILURE_DELAY_MS + 10,
    SLICE_MS = 1000, /* The interval at which libmicrohttpd checks an idle connection. */
    RELEASE_MS = 10 * 1000,
    /* Each request of an HTTP connection renews its deadline. */
    HTTP_DEADLINE_MS = 60 * 60 * 1000,
    STREAM_DEADLINE_MS = PRELOGIN_TIMEOUT_MS + STEP_MS,
};

static struct {
    struct local_nodes cluster;
    struct node *node;
    struct env *remote;
    const struct frontend *frontend; /* NULL for the peer port. */
    uint16_t port;
    struct http *listener; /* NULL unless the frontend uses HTTP. */
    bool accepts_any_secret;

    /* The current input. */
    bool is_running, got_in;
    uint8_t options;
    unsigned short_writes;
    struct wire wire;
    struct simulated_http http;
    struct bytes received;
} target;

/* ---- checks ---- */

static void fail(const char *problem)
{
    fprintf(stderr, "fuzz: %s\n", problem);
    abort();
}

static void report_entry(const char *problem)
{
    if (!target.accepts_any_secret)
        fail(problem);
    target.got_in = true;
}

/* Returns false if the session belongs to another protocol on the same port. */
static bool belongs_to_frontend(const struct session *session)
{
    LIST_FOR_EACH (node, &target.node->server.connections) {
        const struct connection *c = LIST_ITEM(node, struct connection, node);
        if (&c->session == session)
            return c->protocol == target.frontend->connections;
    }
    return target.listener != NULL;
}

WRAP(void, session_set_user, struct session *session, const char *user)
{
    if (target.is_running && (!target.accepts_any_secret || belongs_to_frontend(session)))
        report_entry("a client has logged in without a secret");
    __real_session_set_user(session, user);
}

WRAP(struct rpc_peer *, peer_accept_hello, struct rpc *rpc, const Flotilla__PeerHello *hello)
{
    report_entry("a peer was accepted without a secret");
    return __real_peer_accept_hello(rpc, hello);
}

static bool contains_guarded_name(const void *data, size_t size)
{
    return size > 0 && memmem(data, size, GUARDED_NAME, strlen(GUARDED_NAME)) != NULL;
}

/* ---- the connection ---- */

/* A TLS handshake would take most of an input's time. fuzz_tls.c covers it. */
WRAP(int, login_set_channel, struct login *l, const struct login_channel *channel)
{
    struct login_channel changed = *channel;
    changed.is_encrypted |= target.is_running && (target.options & IS_ENCRYPTED);
    return __real_login_set_channel(l, &changed);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    (void)data;
    *size = PRELOGIN_READ_SIZE;
    *into = bytes_extend(&target.received, *size);
    target.received.size -= *size;
}

static void on_read(void *data, ssize_t size)
{
    (void)data;
    if (size < 0)
        wire_ended(&target.wire, (int)size);
    else
        target.received.size += (size_t)size;
}

static void open_connection(void)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    const bool is_loopback = target.options & IS_LOOPBACK, is_encrypted = target.options & IS_ENCRYPTED;
    if (target.frontend == NULL)
        target.node->rpc->options.security = is_encrypted ? PEER_SECURITY_REQUIRE : PEER_SECURITY_ACCEPT;
    if (target.listener != NULL) {
        target.http =
            (struct simulated_http){target.listener, is_loopback, is_encrypted, .received = &target.received};
        simulated_http_open(&target.http);
    } else {
        wire_open_at(&target.wire, is_loopback ? target.cluster.env : target.remote,
                     is_loopback ? "127.0.0.1" : sim_host_name(target.cluster.hosts[0]), target.port, NULL,
                     &callbacks, NULL);
    }
}

static bool has_ended(void *data)
{
    (void)data;
    if (target.listener == NULL)
        return target.wire.ended;
    simulated_http_serve(&target.http, true);
    return target.http.has_ended;
}

static bool is_released(void *data)
{
    const struct server *s = &target.node->server;
    (void)has_ended(data);
    return s->connection_count == 0 && s->live_requests == 0 && s->pool.held_bytes == 0 &&
           s->requests_bytes == 0 && s->unsent_bytes == 0 && s->http_logins.count == 0 &&
           target.node->rpc->handshakes == 0 &&
           (target.listener == NULL || simulated_http_is_idle(&target.http));
}

/* Runs the node until `done` returns true, or for `ms`. Returns the last result of `done`. */
static bool run(uint64_t ms, bool (*done)(void *data))
{
    for (;;) {
        const uint64_t slice_ms = min_u64(ms, SLICE_MS);
        if (target.listener != NULL)
            simulated_http_serve(&target.http, false);
        if (sim_run_until(target.cluster.sim, slice_ms * NS_PER_MS, done, NULL))
            return true;
        if ((ms -= slice_ms) == 0)
            return false;
    }
}

static void send_bytes(const uint8_t *data, size_t size)
{
    static const uint8_t write_sizes[8] = {0, 0, 0, 0, 1, 3, 16, 61};
    const size_t write_size = write_sizes[target.options >> WRITE_SIZE_SHIFT];
    while (size > 0 && !has_ended(NULL)) {
        const bool is_short = write_size > 0 && write_size < size && target.short_writes++ < SHORT_WRITES_MAX;
        const size_t n = is_short ? write_size : size;
        if (target.listener != NULL)
            simulated_http_send(&target.http, data, n);
        else
            wire_send(&target.wire, slice_copy(data, n));
        if (is_short)
            (void)run(ROUND_TRIP_MS, has_ended);
        data += n;
        size -= n;
    }
}

/* Long pauses are rare, because the node's timers make them expensive. Two kinds end just before a timer. */
static uint64_t pause_ms(uint8_t choice)
{
    static const uint64_t short_ms[] = {ROUND_TRIP_MS, STEP_MS, LOGIN_FAILURE_DELAY_MS - 1};
    return choice >= 0xf0 ? PRELOGIN_TIMEOUT_MS - LOGIN_FAILURE_DELAY_MS : short_ms[choice % 3];
}

static void send_input(const uint8_t *data, size_t size)
{
    const size_t mark_size = strlen(PAUSE_MARK);
    for (unsigned i = 0; i < PAUSES_MAX && size > mark_size; i++) {
        const uint8_t *mark = memmem(data, size - 1, PAUSE_MARK, mark_size);
        if (mark == NULL)
            break;
        send_bytes(data, (size_t)(mark - data));
        (void)run(pause_ms(mark[mark_size]), has_ended);
        size -= (size_t)(mark - data) + mark_size + 1;
        data = mark + mark_size + 1;
    }
    send_bytes(data, size);
}

static void stay_and_close(void)
{
    const uint64_t deadline_ms = target.listener != NULL ? HTTP_DEADLINE_MS : STREAM_DEADLINE_MS;
    const uint64_t stays_ms[] = {0,           ROUND_TRIP_MS, ROUND_TRIP_MS, STEP_MS,
                                 2 * STEP_MS, STEP_MS,       STEP_MS,       deadline_ms};
    const uint64_t stay_ms = stays_ms[(target.options >> STAY_SHIFT) % 8];
    const bool is_connected = target.listener == NULL || target.http.is_accepted;
    if (is_connected && stay_ms > 0 && !run(stay_ms, has_ended) && stay_ms == deadline_ms)
        fail("the node keeps a silent connection open");
    if (target.listener != NULL)
        simulated_http_close(&target.http);
    else
        wire_close(&target.wire);
    if (!run(RELEASE_MS, is_released))
        fail("the node keeps resources of a closed connection");
}

/* ---- the target ---- */

static void find_listener(const char *name)
{
    static const char *const folders[] = {FRONTEND_FOLDERS}; /* In the order of built_frontends. */
    for (size_t i = 0; built_frontends[i] != NULL; i++)
        if (strcmp(folders[i], name) == 0)
            target.frontend = built_frontends[i];
    if (target.frontend == NULL) {
        if (strcmp(name, "peer") != 0)
            fail("set FUZZ_LISTENER to the name of a frontend, or to peer");
        target.port = node_peer_port(target.node);
        return;
    }
    if (target.frontend->shares_port_of != NULL)
        name = target.frontend->shares_port_of;
    target.port = node_port(target.node, name);
    for (unsigned i = 0; i < target.node->http_count; i++)
        if (strcmp(target.node->http[i]->options.listener->protocol, name) == 0)
            target.listener = target.node->http[i];
}

static void tear_down(void)
{
    local_nodes_close(&target.cluster);
    bytes_close(&target.received);
}

int LLVMFuzzerInitialize(int *argc, char ***argv)
{
    const char *name = getenv("FUZZ_LISTENER");
    (void)argc;
    (void)argv;
    target.accepts_any_secret = getenv("FUZZ_ANY_SECRET") != NULL;
    guarded_node_open(&target.cluster, target.accepts_any_secret);
    target.node = target.cluster.nodes[0];
    target.remote = sim_host_env(sim_host_create(target.cluster.sim, "stranger"));
    find_listener(name != NULL ? name : "");
    atexit(tear_down);
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct metadata *metadata = cluster_metadata(target.node->cluster);
    const uint64_t version = metadata_version(metadata);
    if (size == 0)
        return 0;
    target.is_running = true;
    target.got_in = false;
    target.options = data[0];
    target.short_writes = 0;
    bytes_clear(&target.received);
    open_connection();
    send_input(data + 1, size - 1);
    stay_and_close();
    target.is_running = false;

    if (metadata_version(metadata) != version)
        report_entry("the metadata has changed");
    if (contains_guarded_name(target.received.data, target.received.size) &&
        !contains_guarded_name(data, size))
        report_entry("a response names a stored object");
    if (target.listener == NULL && target.received.size > STREAM_OUTPUT_MAX_BYTES)
        fail("the node sends too much before a login");
    if (target.accepts_any_secret && !target.got_in)
        fail("the input does not get in, although the node accepts every secret");
    return 0;
}
