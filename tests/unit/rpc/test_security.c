/* Tests of TLS between nodes: modes, identities, rotation, and connections of attackers. */
#include "node/config/config.h"
#include "proto/util/units.h"
#include "tests/unit/rpc/helper_nodes.h"
#include "tests/unit/support/certificates.h"
#include <stdlib.h>
#include <string.h>

#define DIGITS(d) d d d d d d d d
#define SECRET_A  DIGITS("0123abcd") "\n"
#define SECRET_B  DIGITS("4567ef89") "\n"

/* Both sides wait for at most 500 ms between attempts, and a renewal of four connections takes 1 s. */
enum { SETTLE_MS = 2000 };

static struct certificate ca, other_ca;
static struct node_config configs[NODES + 1];

/* ---- nodes ---- */

static struct env *env_of(struct nodes *s, uint32_t id)
{
    return sim_host_env(s->node[id].host);
}

static void create_certificate(struct certificate *c, const struct certificate *issuer, const char *names)
{
    certificate_create(c, issuer, &(struct certificate_options){.names = names});
}

static void write_certificate(struct nodes *s, uint32_t id, const struct certificate *issuer,
                              int64_t expiry_ms)
{
    struct certificate c;
    char names[64];
    snprintf(names, sizeof names, "URI:urn:unrelated,URI:flotilla://test/node/%u", id);
    certificate_create(&c, issuer, &(struct certificate_options){.names = names, .not_after_ms = expiry_ms});
    certificate_write_file(env_of(s, id), "/cert", c.pem);
    certificate_write_file(env_of(s, id), "/key", c.key_pem);
}

enum credentials { CERTIFICATES = 1, SECRET = 2 };

/* Restarts a node with the files that are on its disk. */
static void restart(struct nodes *s, uint32_t id, enum peer_security mode, unsigned credentials)
{
    static struct metrics metrics[NODES + 1];
    struct test_node *n = &s->node[id];
    struct node_config *c = &configs[id];
    struct error error;
    sim_host_kill(n->host);
    sim_host_restart(n->host);
    *c = (struct node_config){.node_id = id, .cluster_id = "test", .security.peer_security = mode};
    if (credentials & CERTIFICATES) {
        strcpy(c->security.peer_cert_file, "/cert");
        strcpy(c->security.peer_key_file, "/key");
        strcpy(c->security.peer_ca_file, "/ca");
    }
    if (credentials & SECRET)
        strcpy(c->security.peer_secret_file, "/secret");
    metrics_init(&metrics[id]);
    if (keyring_open(env_of(s, id), s->logger, &metrics[id], c, &n->keyring, &error) != 0)
        fail_msg("%s", error.message);
    n->security = mode;
    node_start(s, n, id, "test");
    run_ms(s, SETTLE_MS);
}

static void restart_all(struct nodes *s, enum peer_security mode, unsigned credentials)
{
    for (uint32_t id = 1; id <= NODES; id++)
        restart(s, id, mode, credentials);
}

static int set_up(void **state)
{
    nodes_set_up(state);
    for (uint32_t id = 1; id <= NODES; id++) {
        write_certificate(*state, id, &ca, 0);
        certificate_write_file(env_of(*state, id), "/ca", ca.pem);
        certificate_write_file(env_of(*state, id), "/secret", SECRET_A);
    }
    return 0;
}

TEST_FIXTURE(set_up, nodes_tear_down);

static bool is_up(struct nodes *s, uint32_t from, uint32_t to)
{
    return rpc_peer_is_up(s->node[from].rpc, to);
}

static void assert_all_up(struct nodes *s)
{
    for (uint32_t from = 1; from <= NODES; from++)
        for (uint32_t to = 1; to <= NODES; to++)
            assert_int_equal(is_up(s, from, to), from != to);
}

static uint64_t rejections(struct nodes *s, uint32_t id, enum rejection rejection)
{
    return s->node[id].rpc->security.rejections[rejection];
}

/* ---- the attacker, on the spare host ---- */

struct attacker {
    struct env_stream *stream;
    struct tls_context *context; /* NULL for plain text. */
    struct env_write write;
    struct slice request;
    unsigned char received[4096];
    size_t received_size;
    bool is_closed;
};

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct attacker *a = data;
    *into = a->received + a->received_size;
    *size = sizeof a->received - a->received_size;
}

static void on_read(void *data, ssize_t n)
{
    struct attacker *a = data;
    a->is_closed = n < 0;
    a->received_size += n > 0 ? (size_t)n : 0;
}

static void on_written(struct env_write *req, int status)
{
    (void)req;
    (void)status;
}

static void attacker_start(struct attacker *a, struct env_stream *stream, enum tls_role role)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    a->stream = a->context != NULL ? tls_stream_wrap(a->context, role, stream, NULL, 0) : stream;
    env_stream_read_start(a->stream, &callbacks, a);
    if (a->request.size > 0)
        assert_int_equal(env_stream_write(a->stream, &a->write, &a->request, 1, on_written), 0);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    assert_int_equal(status, 0);
    attacker_start(data, stream, TLS_CONNECT);
}

static struct tls_context *context_with(struct nodes *s, const struct certificate *issuer, const char *names)
{
    struct certificate c;
    struct tls_context *context;
    struct error error;
    create_certificate(&c, issuer, names);
    const struct tls_options options = certificate_tls_options(&c, NULL);
    assert_int_equal(tls_context_create(tls_create(env_of(s, 0)), &options, &context, &error), 0);
    return context;
}

static struct slice hello_in_protocols(uint32_t min_version, uint32_t max_version, const char *cluster_id,
                                       uint32_t node_id, uint64_t session)
{
    Flotilla__PeerHello hello = FLOTILLA__PEER_HELLO__INIT;
    hello.min_version = min_version;
    hello.max_version = max_version;
    hello.min_feature_level = FEATURE_LEVEL_MIN;
    hello.max_feature_level = FEATURE_LEVEL_MAX;
    hello.cluster_id = (char *)(uintptr_t)cluster_id;
    hello.node_id = node_id;
    hello.to_node_id = 1;
    hello.session = session;
    size_t size = flotilla__peer_hello__get_packed_size(&hello);
    struct slice frame = filled_slice(FRAME_HEAD_SIZE + size, 0);
    frame_head_encode(frame.data, FRAME_PEER_HELLO, 0, 1, size, 0);
    flotilla__peer_hello__pack(&hello, frame.data + FRAME_HEAD_SIZE);
    return frame;
}

static struct slice hello_to_node_1(const char *cluster_id, uint32_t node_id, uint64_t session)
{
    /* Every test that gets past the handshake thus covers a later version. */
    return hello_in_protocols(PEER_PROTOCOL_VERSION, 9, cluster_id, node_id, session);
}

/* Returns a HELLO that node 1 could not tell from that of node 3. */
static struct slice perfect_hello(struct nodes *s)
{
    return hello_to_node_1("test", 3, rpc_session(s->node[3].rpc));
}

static struct attacker *connect_from(struct env *env, struct tls_context *context, struct slice request)
{
    struct attacker *a = memory_zalloc(sizeof *a);
    a->context = context;
    a->request = request;
    assert_int_equal(env_connect(env, "n1", PORT, NS_PER_S, &a->stream, on_connected, a), 0);
    return a;
}

static struct attacker *attack(struct nodes *s, struct tls_context *context, struct slice request)
{
    struct attacker *a = connect_from(env_of(s, 0), context, request);
    run_ms(s, 100);
    return a;
}

static void assert_attack_has_no_effect(struct nodes *s, struct tls_context *context,
                                        enum rejection rejection)
{
    uint64_t before = rejections(s, 1, rejection);
    unsigned downs = s->node[3].downs[1];
    const struct attacker *a = attack(s, context, perfect_hello(s));
    assert_true(a->is_closed);
    assert_int_equal(a->received_size, 0);
    assert_int_equal(rejections(s, 1, rejection), before + 1);
    assert_int_equal(s->node[3].downs[1], downs);
}

/* ---- modes ---- */

TEST(test_link_is_up_only_if_modes_are_compatible)
{
    struct nodes *s = *state;
    for (enum peer_security from = PEER_SECURITY_OFF; from <= PEER_SECURITY_REQUIRE; from++) {
        restart(s, 1, from, from == PEER_SECURITY_OFF ? 0 : SECRET);
        for (enum peer_security to = PEER_SECURITY_OFF; to <= PEER_SECURITY_REQUIRE; to++) {
            restart(s, 2, to, to == PEER_SECURITY_OFF ? 0 : SECRET);
            bool uses_tls = from >= PEER_SECURITY_PREFER;
            bool expected = to != (uses_tls ? PEER_SECURITY_OFF : PEER_SECURITY_REQUIRE);
            assert_int_equal(is_up(s, 1, 2), expected);
            if (expected)
                assert_int_equal(tls_stream_is_encrypted(peer_find(s->node[1].rpc, 2)->stream), uses_tls);
        }
    }
}

TEST(test_mismatched_modes_are_explained_on_both_nodes)
{
    struct nodes *s = *state;
    restart(s, 1, PEER_SECURITY_REQUIRE, CERTIFICATES);
    run_ms(s, 6000);
    assert_true(count_log_lines(s, "it uses plain text, but this node has peer-security require") > 0);
    assert_true(count_log_lines(s, "if it has peer-security require, set prefer or require on this node") >
                0);
    assert_true(count_log_lines(s, "it uses TLS, but this node has peer-security off") > 0);
    assert_true(count_log_lines(s, "if the peer has peer-security off, set accept there first") > 0);
}

TEST(test_killed_peer_is_reported_dead_immediately_with_tls)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    unsigned deaths = s->node[1].deaths[2];
    sim_host_kill(s->node[2].host);
    run_ms(s, 5);
    assert_int_equal(s->node[1].deaths[2], deaths + 1);
    node_close(s, &s->node[1]);
    keyring_close(s->node[1].keyring);
}

/* ---- attacks ---- */

/* Lesson: a client with valid credentials could pass as a peer. */
TEST(test_hello_is_rejected_unless_certificate_names_its_node)
{
    struct nodes *s = *state;
    static const char *const wrong_names[] = {NULL,
                                              "DNS:n3",
                                              "URI:flotilla://test/node/2",
                                              "URI:flotilla://test/node/1",
                                              "URI:flotilla://other/node/3",
                                              "URI:flotilla://test/node/33",
                                              "URI:flotilla://test/node/3/x",
                                              "URI:flotilla://test2/node/3",
                                              "email:flotilla://test/node/3"};
    restart_all(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    assert_attack_has_no_effect(s, NULL, REJECTION_PLAINTEXT);
    assert_attack_has_no_effect(s, context_with(s, &other_ca, "URI:flotilla://test/node/3"), REJECTION_TLS);
    for (size_t i = 0; i < sizeof wrong_names / sizeof wrong_names[0]; i++)
        assert_attack_has_no_effect(s, context_with(s, &ca, wrong_names[i]), REJECTION_CERTIFICATE);
    assert_true(
        attack(s, context_with(s, &ca, "URI:flotilla://test/node/3"), perfect_hello(s))->received_size > 0);
}

TEST(test_frames_are_not_parsed_with_client_certificate)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    assert_true(attack(s, context_with(s, &ca, "DNS:client"), filled_slice(100, 0xff))->is_closed);
    assert_int_equal(rejections(s, 1, REJECTION_CERTIFICATE), 1);
    assert_int_equal(rejections(s, 1, REJECTION_MALFORMED), 0);
}

static void on_intercepted(void *data, struct env_stream *stream)
{
    struct attacker *a = data;
    if (a->stream == NULL)
        attacker_start(a, stream, TLS_ACCEPT);
}

/* Returns the number of bytes that node 1 sends if the spare host is at the address of node 3. */
static size_t intercept(struct nodes *s, struct tls_context *context)
{
    struct attacker *a = memory_zalloc(sizeof *a);
    struct env_listener *listener;
    a->context = context;
    assert_int_equal(env_listen(env_of(s, 0), "spare", 0, &listener, on_intercepted, a), 0);
    rpc_set_peer(s->node[1].rpc, 3, "spare", env_listener_port(listener), 0);
    run_ms(s, 100);
    assert_non_null(a->stream);
    return a->received_size;
}

TEST(test_hello_is_not_sent_unless_certificate_names_the_peer)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    assert_int_equal(intercept(s, context_with(s, &ca, "URI:flotilla://test/node/2")), 0);
    assert_int_equal(count_log_lines(s, "belongs to node 2, not to node 3"), 1);
    assert_int_equal(intercept(s, context_with(s, &ca, "DNS:spare")), 0);
    assert_int_equal(intercept(s, context_with(s, &other_ca, "URI:flotilla://test/node/3")), 0);
    assert_true(intercept(s, context_with(s, &ca, "URI:flotilla://test/node/3")) > 0);
}

TEST(test_node_is_isolated_without_the_secret)
{
    struct nodes *s = *state;
    certificate_write_file(env_of(s, 2), "/secret", SECRET_B);
    restart_all(s, PEER_SECURITY_REQUIRE, SECRET);
    assert_true(is_up(s, 1, 3));
    assert_false(is_up(s, 1, 2) || is_up(s, 2, 1));
    assert_true(count_log_lines(s, "cannot secure the link to a peer") > 0);
    assert_attack_has_no_effect(s, NULL, REJECTION_PLAINTEXT);
    assert_int_equal(intercept(s, context_with(s, &ca, "URI:flotilla://test/node/3")), 0);
}

TEST(test_plain_text_does_not_replace_tls_connection)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_PREFER, SECRET);
    assert_attack_has_no_effect(s, NULL, REJECTION_PLAINTEXT);
    /* A real step back works, even if the old connection stays half-open. */
    sim_link_mute(s->node[1].host, s->node[3].host);
    restart(s, 3, PEER_SECURITY_ACCEPT, SECRET);
    run_ms(s, 4000);
    assert_all_up(s);
}

TEST(test_rejected_hello_reveals_nothing_in_open_cluster)
{
    struct nodes *s = *state;
    const struct slice requests[] = {hello_to_node_1("guess", 3, 7), hello_to_node_1("test", 3, 7),
                                     hello_to_node_1("test", 9, 7)};
    for (size_t i = 0; i < sizeof requests / sizeof requests[0]; i++) {
        const struct attacker *a = attack(s, NULL, requests[i]);
        assert_true(a->received_size > FRAME_HEAD_SIZE);
        Flotilla__PeerHelloResponse *r = flotilla__peer_hello_response__unpack(
            NULL, a->received_size - FRAME_HEAD_SIZE, a->received + FRAME_HEAD_SIZE);
        assert_true(r->error != 0 && r->session == 0 && r->node_id == 0);
        assert_null(strstr(r->message, "test"));
        flotilla__peer_hello_response__free_unpacked(r, NULL);
    }
    assert_int_equal(count_log_lines(s, "belongs to cluster guess, this node to test"), 1);
    assert_int_equal(s->node[3].downs[1], 0);
}

static void assert_protocols_are_rejected(struct nodes *s, uint32_t min, uint32_t max, const char *reason)
{
    const struct attacker *a =
        attack(s, NULL, hello_in_protocols(min, max, "test", 3, rpc_session(s->node[3].rpc)));
    assert_true(a->received_size > FRAME_HEAD_SIZE);
    Flotilla__PeerHelloResponse *r = flotilla__peer_hello_response__unpack(
        NULL, a->received_size - FRAME_HEAD_SIZE, a->received + FRAME_HEAD_SIZE);
    assert_int_equal(r->error, ERR_UNSUPPORTED_VERSION);
    assert_non_null(strstr(r->message, reason));
    assert_non_null(strstr(r->message, "install the later one on all nodes"));
    assert_int_equal(count_log_lines(s, r->message), 1);
    flotilla__peer_hello_response__free_unpacked(r, NULL);
}

TEST(test_peer_with_a_later_protocol_is_rejected)
{
    assert_protocols_are_rejected(*state, 3, 9, "supports peer protocols 3 to 9, and node 1 only 2");
}

TEST(test_peer_of_the_first_release_candidate_is_rejected)
{
    assert_protocols_are_rejected(*state, 1, 1, "supports peer protocols 1 to 1, and node 1 only 2");
}

TEST(test_hello_without_magic_number_is_rejected)
{
    struct nodes *s = *state;
    struct slice hello = hello_to_node_1("test", 3, rpc_session(s->node[3].rpc));
    memset(memmem(hello.data, FRAME_HEAD_SIZE, FRAME_MAGIC, 4), 0, 4);
    assert_int_equal(attack(s, NULL, hello)->received_size, 0);
    assert_int_equal(count_log_lines(s, FRAME_MAGIC_MISSING), 1);
}

TEST(test_second_hello_closes_connection_after_rejection)
{
    struct nodes *s = *state;
    struct attacker *a = attack(s, NULL, hello_to_node_1("guess", 3, 7));
    size_t size = a->received_size;
    a->request = perfect_hello(s);
    assert_int_equal(env_stream_write(a->stream, &a->write, &a->request, 1, on_written), 0);
    run_ms(s, 100);
    assert_true(a->is_closed);
    assert_int_equal(a->received_size, size);
}

TEST(test_other_hosts_neither_evict_peer_handshake_nor_flood_log)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, SECRET);
    s->node[1].rpc->options.handshakes_max = 4;
    run_ms(s, LOG_LIMIT_INTERVAL_MS);
    unsigned lines = count_log_lines(s, "rejected a peer");
    const struct attacker *slow_peer = connect_from(env_of(s, 2), NULL, slice_none());
    run_ms(s, 10);
    for (unsigned i = 0; i < 20; i++) {
        char name[16];
        snprintf(name, sizeof name, "flood%u", i);
        struct env *env = sim_host_env(sim_host_create(s->sim, name));
        connect_from(env, NULL, slice_none());
        connect_from(env, NULL, filled_slice(100, 0xff));
        run_ms(s, 10);
    }
    assert_false(slow_peer->is_closed);
    assert_true(rejections(s, 1, REJECTION_EVICTED) >= 17);
    assert_int_equal(count_log_lines(s, "rejected a peer"), lines + 1);
}

/* ---- relays ---- */

/* What node 3 does to the tunnels between nodes 1 and 2. */
static struct {
    bool has_seen_secret, flips_a_bit;
    unsigned secrets_delivered;
} relay;
static const char secret_text[] = "for node 2 only";

static void on_relayed(void *data, uint32_t from, const struct frame *frame)
{
    const struct slice p = frame->payload;
    for (size_t i = 0; i + sizeof secret_text <= p.size; i++)
        relay.has_seen_secret |= memcmp(p.data + i, secret_text, sizeof secret_text) == 0;
    if (relay.flips_a_bit && p.size > 0)
        p.data[p.size - 1] ^= 1;
    tunnel_receive(data, from, frame);
}

static void on_secret(void *data, uint32_t from, const struct frame *frame)
{
    (void)data;
    (void)from;
    (void)frame;
    relay.secrets_delivered++;
}

static void start_relaying(struct nodes *s, enum peer_security mode, unsigned credentials)
{
    sim_heal_all(s->sim);
    restart_all(s, mode, credentials);
    memset(&relay, 0, sizeof relay);
    rpc_set_message_handler(s->node[2].rpc, FRAME_PEER_RAFT, on_secret, NULL);
    rpc_set_message_handler(s->node[3].rpc, FRAME_PEER_TUNNEL, NULL, NULL);
    rpc_set_message_handler(s->node[3].rpc, FRAME_PEER_TUNNEL, on_relayed, s->node[3].rpc);
    sim_link_cut(s->node[1].host, s->node[2].host);
    run_ms(s, SETTLE_MS);
    assert_int_equal(rpc_peer_relay(s->node[1].rpc, 2), 3);
}

static void send_secret(struct nodes *s)
{
    const struct slice payload = filled_slice(5 << 20, 0);
    memcpy(payload.data, secret_text, sizeof secret_text);
    const struct rpc_message message = {FRAME_PEER_RAFT, .body = {.payload = &payload, .payload_count = 1}};
    assert_int_equal(rpc_send(s->node[1].rpc, 2, &message), 0);
    run_ms(s, 100);
}

TEST(test_relay_can_neither_read_nor_alter_frames_with_tls)
{
    struct nodes *s = *state;
    const unsigned kinds[] = {0, SECRET, CERTIFICATES}; /* Plain text is the control. */
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        start_relaying(s, kinds[i] != 0 ? PEER_SECURITY_REQUIRE : PEER_SECURITY_OFF, kinds[i]);
        send_secret(s);
        assert_int_equal(relay.secrets_delivered, 1);
        assert_int_equal(relay.has_seen_secret, kinds[i] == 0);
        relay.flips_a_bit = kinds[i] != 0;
        send_secret(s);
        assert_int_equal(relay.secrets_delivered, kinds[i] != 0 ? 1 : 2);
    }
}

/* A relay can pass a tunnel to a process of its own. Here that process has the id and the session of node 2,
 * but, like the relay, only the certificate of node 3. */
TEST(test_relay_cannot_pose_as_an_end_of_a_tunnel)
{
    struct nodes *s = *state;
    start_relaying(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    struct rpc *impostor = s->node[2].rpc;
    uint64_t rejected = rejections(s, 1, REJECTION_CERTIFICATE);
    impostor->options.keyring = s->node[3].keyring;
    env_timer_stop(env_of(s, 2), &impostor->security.renewal); /* Keeps its links with node 3. */
    peer_reconnect(peer_find(impostor, 1));
    inbound_close_peer(peer_find(impostor, 1));
    run_ms(s, 10000);
    assert_false(is_up(s, 1, 2) || is_up(s, 2, 1));
    assert_true(rejections(s, 1, REJECTION_CERTIFICATE) > rejected);
    assert_true(count_log_lines(s, "cannot secure the link to a peer") > 0);
}

TEST(test_relayed_link_renews_its_credentials_and_returns)
{
    struct nodes *s = *state;
    start_relaying(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    write_certificate(s, 1, &ca, 0);
    keyring_reload(s->node[1].keyring);
    run_ms(s, 5000);
    assert_all_up(s);
    assert_ptr_equal(peer_find(s->node[1].rpc, 2)->credentials, keyring_peer_context(s->node[1].keyring));
    unsigned downs = s->node[1].downs[2];
    sim_heal_all(s->sim);
    run_ms(s, 6000);
    assert_all_up(s);
    assert_int_equal(rpc_peer_relay(s->node[1].rpc, 2), 0);
    assert_int_equal(s->node[1].downs[2], downs);
}

/* ---- rotation ---- */

static void reload(struct nodes *s, uint32_t id, const char *path, const char *text)
{
    certificate_write_file(env_of(s, id), path, text);
    keyring_reload(s->node[id].keyring);
}

/* Runs until the connections are renewed. Meanwhile, at most one link may be down at a time. */
static void renew(struct nodes *s, uint32_t id)
{
    uint32_t other = id % NODES + 1;
    const struct test_node before = s->node[id];
    for (unsigned i = 0; i < SETTLE_MS * 10; i++) {
        unsigned up = 0;
        sim_run_for(s->sim, NS_PER_MS / 10);
        for (uint32_t from = 1; from <= NODES; from++)
            for (uint32_t to = 1; to <= NODES; to++)
                up += is_up(s, from, to);
        assert_true(up >= NODES * (NODES - 1) - 1);
    }
    assert_all_up(s);
    assert_int_equal(s->node[id].downs[other], before.downs[other] + 1);
    assert_memory_equal(s->node[id].deaths, before.deaths, sizeof before.deaths);
    assert_memory_equal(s->node[id].restarts, before.restarts, sizeof before.restarts);
}

static void reload_all(struct nodes *s, const char *path, const char *text)
{
    for (uint32_t id = 1; id <= NODES; id++) {
        reload(s, id, path, text);
        renew(s, id);
    }
}

TEST(test_links_stay_available_while_secret_is_rotated)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, SECRET);
    reload_all(s, "/secret", SECRET_A SECRET_B);
    reload_all(s, "/secret", SECRET_B SECRET_A);
    reload_all(s, "/secret", SECRET_B);
}

TEST(test_links_stay_available_while_ca_is_rotated)
{
    struct nodes *s = *state;
    char both[2 * sizeof ca.pem];
    snprintf(both, sizeof both, "%s%s", ca.pem, other_ca.pem);
    restart_all(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    reload_all(s, "/ca", both);
    for (uint32_t id = 1; id <= NODES; id++) {
        write_certificate(s, id, &other_ca, 0);
        keyring_reload(s->node[id].keyring);
        renew(s, id);
    }
    reload_all(s, "/ca", other_ca.pem);
}

TEST(test_links_are_up_at_each_step_from_secret_to_certificates)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, SECRET);
    for (unsigned step = 0; step < 2 * NODES; step++) {
        restart(s, step % NODES + 1, PEER_SECURITY_REQUIRE,
                step < NODES ? SECRET | CERTIFICATES : CERTIFICATES);
        assert_all_up(s);
    }
}

TEST(test_certificates_are_still_checked_if_node_also_has_secret)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, SECRET | CERTIFICATES);
    assert_attack_has_no_effect(s, context_with(s, &other_ca, "URI:flotilla://test/node/3"), REJECTION_TLS);
    assert_attack_has_no_effect(s, context_with(s, &ca, "DNS:client"), REJECTION_CERTIFICATE);
    assert_int_equal(intercept(s, context_with(s, &other_ca, "URI:flotilla://test/node/3")), 0);
    assert_int_equal(intercept(s, context_with(s, &ca, "DNS:client")), 0);
}

TEST(test_open_connections_are_closed_when_their_secret_is_removed)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, SECRET);
    reload(s, 1, "/secret", SECRET_B);
    reload(s, 2, "/secret", SECRET_B);
    run_ms(s, SETTLE_MS);
    assert_true(is_up(s, 1, 2) && is_up(s, 2, 1));
    assert_false(is_up(s, 1, 3) || is_up(s, 3, 1));
}

TEST(test_hello_is_rejected_if_credentials_changed_after_tls_handshake)
{
    struct nodes *s = *state;
    restart_all(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    struct attacker *a = attack(s, context_with(s, &ca, "URI:flotilla://test/node/3"), slice_none());
    write_certificate(s, 1, &other_ca, 0);
    reload(s, 1, "/ca", other_ca.pem);
    run_ms(s, 100);
    a->request = perfect_hello(s);
    assert_int_equal(env_stream_write(a->stream, &a->write, &a->request, 1, on_written), 0);
    run_ms(s, 100);
    assert_true(a->is_closed);
    assert_int_equal(a->received_size, 0);
}

TEST(test_connections_are_closed_when_peer_certificate_expires)
{
    struct nodes *s = *state;
    write_certificate(s, 3, &ca, env_wall_ms(env_of(s, 1)) + 60000);
    restart_all(s, PEER_SECURITY_REQUIRE, CERTIFICATES);
    assert_all_up(s);
    run_ms(s, 60000);
    assert_false(is_up(s, 1, 3) || is_up(s, 3, 1));
    write_certificate(s, 3, &ca, 0);
    run_ms(s, 10000);
    assert_all_up(s);
}

int main(int argc, char **argv)
{
    certificate_create_authority(&ca, "ca");
    certificate_create_authority(&other_ca, "other");
    return test_main(argc, argv);
}
