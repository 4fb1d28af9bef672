/* Sends the input to the peer port of a simulated node, which has not authenticated the sender. The first
 * byte selects peer-security, the kind of credentials and the size of the writes. Without peer-security,
 * the bit for the credentials instead makes the input a series of tunnel frames from a peer.
 *
 * With `require`, no frame may reach a handler, and plain text must get no byte in response. In every mode,
 * the connection must either pass the handshake or be closed in time. */
#include "node/rpc/internal.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/certificates.h"
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PORT = 9292, INPUT_SIZE_MAX = 64 * 1024, WRITES_MAX = 64 };

struct target {
    struct sim *sim;
    struct node_config config;
    struct metrics metrics;
    struct keyring *keyring;
    struct rpc *rpc;
    unsigned handled_frames;

    struct env_stream *stream; /* The sender's side. */
    struct env_write writes[WRITES_MAX];
    unsigned char buffer[4096];
    size_t received_size;
};

static void write_credentials(struct env *env, struct security_config *c, bool uses_secret)
{
    static struct certificate ca, own;
    if (uses_secret) {
        strcpy(c->peer_secret_file, "/secret");
        certificate_write_file(env, "/secret",
                               "0000000000000000000000000000000000000000000000000000000000000001");
        return;
    }
    if (ca.pem[0] == '\0') {
        certificate_create_authority(&ca, "ca");
        certificate_create(&own, &ca, &(struct certificate_options){.names = "URI:flotilla://test/node/1"});
    }
    certificate_write_file(env, strcpy(c->peer_cert_file, "/cert"), own.pem);
    certificate_write_file(env, strcpy(c->peer_key_file, "/key"), own.key_pem);
    certificate_write_file(env, strcpy(c->peer_ca_file, "/ca"), ca.pem);
}

static void on_frame(void *data, uint32_t from, const struct frame *frame)
{
    (void)from;
    (void)frame;
    ((struct target *)data)->handled_frames++;
}

static void start_node(struct target *t, struct env *env, struct logger *logger, uint8_t selector)
{
    struct error error;
    t->config =
        (struct node_config){.node_id = 1, .cluster_id = "test", .security.peer_security = selector & 3};
    enum peer_security mode = t->config.security.peer_security;
    if (mode != PEER_SECURITY_OFF)
        write_credentials(env, &t->config.security, selector & 4);
    metrics_init(&t->metrics);
    int rv = keyring_open(env, logger, &t->metrics, &t->config, &t->keyring, &error);
    ASSERT(rv == 0);
    t->rpc = rpc_create(&(struct rpc_options){.env = env,
                                              .logger = logger,
                                              .metrics = &t->metrics,
                                              .cluster_id = "test",
                                              .node_id = 1,
                                              .security = mode,
                                              .keyring = t->keyring});
    rpc_set_message_handler(t->rpc, FRAME_PEER_RAFT, on_frame, t);
    rpc_set_peer(t->rpc, 2, "sender", PORT, 0);
    rv = rpc_listen(t->rpc, "node", PORT);
    ASSERT(rv == 0);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct target *t = data;
    *into = t->buffer;
    *size = sizeof(t->buffer);
}

static void on_read(void *data, ssize_t n)
{
    ((struct target *)data)->received_size += n > 0 ? (size_t)n : 0;
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    ASSERT(status == 0);
    env_stream_read_start(stream, &callbacks, data);
}

static void on_written(struct env_write *req, int status)
{
    (void)req;
    (void)status;
}

static void send_input(struct target *t, const uint8_t *data, size_t size, size_t write_size)
{
    for (unsigned i = 0; size > 0; i++) {
        size_t n = write_size == 0 || size < write_size || i == WRITES_MAX - 1 ? size : write_size;
        struct slice slice = slice_copy(data, n);
        if (env_stream_write(t->stream, &t->writes[i], &slice, 1, on_written) != 0)
            slice_unref(&slice);
        sim_run_for(t->sim, NS_PER_MS);
        data += n;
        size -= n;
    }
}

/* Each frame is described by its kind, source, target, id, position, acknowledgement and size, one byte each.
 */
static void send_tunnel_frames(struct target *t, struct rpc *sender, const uint8_t *data, size_t size)
{
    enum { FIELDS = 7 };
    while (size >= FIELDS && size >= (size_t)FIELDS + data[6]) {
        Flotilla__PeerTunnel header = FLOTILLA__PEER_TUNNEL__INIT;
        const struct slice payload = slice_copy(data + FIELDS, data[6]);
        header.kind = data[0] & 7;
        header.source = data[1];
        header.target = data[2];
        header.id = data[3];
        header.position = data[4];
        header.acknowledged = data[5];
        rpc_send(sender, 1,
                 &(struct rpc_message){.type = FRAME_PEER_TUNNEL,
                                       .body = {&header.base, .payload = &payload, .payload_count = 1}});
        sim_run_for(t->sim, data[0] & 8 ? NS_PER_MS : 0);
        size -= FIELDS + payload.size;
        data += FIELDS + payload.size;
    }
}

static void on_relay_closed(void *data)
{
    (void)data;
}

/* Runs node 2 as a relay that sends arbitrary frames. Node 3 is a peer that does not exist. */
static void run_relay(struct target *t, struct env *env, struct logger *logger, const uint8_t *data,
                      size_t size)
{
    struct rpc *relay =
        rpc_create(&(struct rpc_options){.env = env, .logger = logger, .cluster_id = "test", .node_id = 2});
    int rv = rpc_listen(relay, "sender", PORT);
    ASSERT(rv == 0);
    rpc_set_peer(relay, 1, "node", PORT, 0);
    rpc_set_peer(t->rpc, 3, "absent", PORT, 0);
    sim_run_for(t->sim, 100 * NS_PER_MS);
    ASSERT(rpc_peer_is_up(t->rpc, 2) && rpc_peer_is_up(relay, 1));
    send_tunnel_frames(t, relay, data, size);
    sim_run_for(t->sim, NS_PER_S);
    rpc_close(relay, on_relay_closed, NULL);
    sim_run_for(t->sim, 100 * NS_PER_MS);
    ASSERT(list_empty(&t->rpc->tunnels));
}

static void on_closed(void *data)
{
    ((struct target *)data)->rpc = NULL;
}

static int64_t no_wall_clock(void *data)
{
    (void)data;
    return 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct target target;
    struct target *t = &target;
    if (size == 0 || size > INPUT_SIZE_MAX)
        return 0;
    int log = open("/dev/null", O_WRONLY | O_CLOEXEC);
    struct logger *logger = logger_create(log, 1, LOG_WARN, no_wall_clock, NULL);
    *t = (struct target){.sim = sim_create(1)};
    struct env *sender = sim_host_env(sim_host_create(t->sim, "sender"));
    start_node(t, sim_host_env(sim_host_create(t->sim, "node")), logger, data[0]);
    int rv = env_connect(sender, "node", PORT, NS_PER_S, &t->stream, on_connected, t);
    ASSERT(rv == 0);
    sim_run_for(t->sim, 10 * NS_PER_MS);
    if ((data[0] & 7) == (4 | PEER_SECURITY_OFF))
        run_relay(t, sender, logger, data + 1, size - 1);
    else
        send_input(t, data + 1, size - 1, data[0] >> 3);
    sim_run_for(t->sim, 6 * NS_PER_S);

    ASSERT(t->rpc->handshakes == 0);
    if (t->config.security.peer_security == PEER_SECURITY_REQUIRE) {
        ASSERT(t->handled_frames == 0 && list_empty(&t->rpc->inbounds));
        ASSERT(t->received_size == 0 || (data[1] == 0x16 && data[2] == 0x03));
    }
    env_stream_close(t->stream, NULL, NULL);
    rpc_close(t->rpc, on_closed, t);
    sim_run_for(t->sim, 100 * NS_PER_MS);
    ASSERT(t->rpc == NULL);
    keyring_close(t->keyring);
    metrics_close(&t->metrics);
    sim_destroy(t->sim);
    logger_destroy(logger);
    close(log);
    return 0;
}
