/* Tests that the clients of every protocol learn why a node rejects their connection. */
#include "node/app/frontends.h"
#include "node/app/node_internal.h"
#include "node/frontend/common/connection.h"
#include "tests/built_protocols.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include "tests/unit/support/protocols/stomp_client.h"
#if HAS_AMQP1
#include "tests/unit/support/protocols/amqp1_client.h"
#endif
#if HAS_PULSAR
#include "tests/unit/support/protocols/pulsar_client.h"
#endif

#include "tests/runner/c_test.h"

enum { MAX_CONNECTIONS = 4, SETTLE_MS = 200 };

static struct local_nodes nodes, *const cluster = &nodes;
static struct client holders[MAX_CONNECTIONS];
static unsigned holder_count;

static void adjust(struct node_config *config)
{
    local_nodes_enable_protocols(config);
    config->max_connections = MAX_CONNECTIONS;
}

static void hold_connections(unsigned count)
{
    run_loop_for(cluster->env, SETTLE_MS);
    for (holder_count = 0; holder_count < count; holder_count++)
        local_nodes_connect(cluster, 0, &holders[holder_count]);
}

static int tear_down(void **)
{
    while (holder_count > 0)
        client_close(&holders[--holder_count]);
    local_nodes_close(cluster);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

static void check_text(const char *text)
{
    if (strstr(text, "the limit connections is reached") == NULL ||
        strstr(text, "raise max-connections") == NULL)
        fail_msg("expected the limit and the remedy in: %s", text);
}

static void probe_native(void)
{
    struct client c;
    client_open(&c, cluster->env, node_client_port(cluster->nodes[0]));
    client_wait_rejection(&c, ERR_OVERLOADED);
    check_text(c.message);
    client_close(&c);
}

static void probe_amqp(void)
{
    struct amqp_client c;
    amqp_client_connect(&c, cluster->env, node_amqp_port(cluster->nodes[0]), NULL);
    assert_int_equal(amqp_client_handshake(&c, &(struct amqp_client_options){0}), AMQP_RESOURCE_ERROR);
    check_text(c.error);
    amqp_client_close(&c);
}

#if HAS_AMQP1
static void probe_amqp1(void)
{
    struct amqp1_client c;
    amqp1_client_connect(&c, cluster->env, node_amqp_port(cluster->nodes[0]), NULL);
    amqp1_wire_start(&c.out, "test", 0);
    amqp1_client_expect(&c, AMQP1_CLOSE, "amqp:resource-limit-exceeded");
    check_text(c.text);
    amqp1_client_close(&c);
}
#endif

#if HAS_NATS
static void probe_nats(void)
{
    struct nats_client c = {0};
    nats_client_connect(&c, cluster->env, node_port(cluster->nodes[0], "nats"), NULL);
    check_text(nats_client_handshake(&c, ""));
    nats_client_close(&c);
}
#endif

#if HAS_STOMP
static void probe_stomp(void)
{
    struct stomp_client c = {0};
    stomp_client_open(&c, cluster, 0, "");
    assert_string_equal(stomp_client_receive(&c), "ERROR");
    check_text(stomp_header(&c.frame, "message"));
    stomp_client_close(&c);
}
#endif

#if HAS_PULSAR
static void probe_pulsar(void)
{
    struct pulsar_client c = {0};
    pulsar_client_connect(&c, cluster->env, node_port(cluster->nodes[0], "pulsar"), NULL);
    const Pulsar__Command *response = pulsar_client_greet(&c, NULL, NULL);
    assert_true(response != NULL && response->error != NULL);
    check_text(response->error->text);
    pulsar_client_close(&c);
}
#endif

static const struct probe {
    const char *protocol;
    void (*expect_rejection)(void); /* NULL if the protocol has no error for a connection. */
} probes[] = {
    {"native", probe_native},
    {"Kafka", NULL},
    {"AMQP", probe_amqp},
#if HAS_AMQP1
    {"AMQP 1.0", probe_amqp1},
#endif
#if HAS_NATS
    {"NATS", probe_nats},
#endif
#if HAS_STOMP
    {"STOMP", probe_stomp},
#endif
#if HAS_PULSAR
    {"Pulsar", probe_pulsar},
#endif
    {NULL, NULL},
};

TEST(test_each_protocol_at_max_connections_names_the_limit)
{
    unsigned rejected = 0;
    local_nodes_open_simulated(cluster, 1, 1, adjust);
    hold_connections(MAX_CONNECTIONS);
    for (const struct frontend *const *f = built_frontends; *f != NULL; f++) {
        const struct probe *probe = probes;
        if ((*f)->connections == NULL)
            continue; /* HTTP listeners have their own limit. */
        while (probe->protocol != NULL && strcmp(probe->protocol, (*f)->connections->name) != 0)
            probe++;
        if (probe->protocol == NULL)
            fail_msg("add a probe for %s", (*f)->connections->name);
        if (probe->expect_rejection == NULL)
            continue;
        probe->expect_rejection();
        run_loop_for(cluster->env, SETTLE_MS);
        assert_int_equal(local_nodes_metric(cluster, 0, "flotilla_connections_rejected_total"), ++rejected);
        assert_int_equal(cluster->nodes[0]->server.connection_count, MAX_CONNECTIONS);
    }
}

TEST(test_burst_of_another_protocol_leaves_overflow_for_administrators)
{
    enum { OVERFLOW_MAX = 4, BURST = 2 * OVERFLOW_MAX };
    struct amqp_client burst[BURST];
    local_nodes_open_simulated(cluster, 1, 1, adjust);
    hold_connections(MAX_CONNECTIONS);
    struct server *s = &cluster->nodes[0]->server;
    s->overflow_max = OVERFLOW_MAX;
    for (unsigned i = 0; i < BURST; i++)
        amqp_client_connect(&burst[i], cluster->env, node_amqp_port(cluster->nodes[0]), NULL);
    run_loop_for(cluster->env, SETTLE_MS);
    assert_int_equal(s->admitted[ADMISSION_OVERFLOW], OVERFLOW_MAX / 2);
    for (unsigned i = 0; i < BURST; i++) {
        wire_wait_end(&burst[i].wire);
        amqp_client_close(&burst[i]);
    }
}

#if HAS_AMQP1
/* The outcome of SASL has no text, and clients would report a wrong password. */
TEST(test_amqp1_user_above_its_share_gets_the_error_after_sasl)
{
    enum { SHARE = MAX_CONNECTIONS * 3 / 4 };
    static const char *const users[] = {NULL};
    struct amqp1_client c;
    struct scram_client scram;
    local_nodes_open_with_users(cluster, 1, 1, users, adjust);
    hold_connections(SHARE);
    scram_client_start(&scram, SCRAM_SHA_256, LOCAL_NODES_ADMIN);
    amqp1_client_connect(&c, cluster->env, node_amqp_port(cluster->nodes[0]), NULL);
    bytes_append(&c.out, AMQP1_SASL_HEADER, AMQP1_HEADER_SIZE);
    amqp1_client_expect(&c, AMQP1_SASL_MECHANISMS, "");
    amqp1_wire_frame(&c.out, AMQP1_SASL_INIT, NULL, "[sz]", "SCRAM-SHA-256", strlen(scram.first),
                     scram.first);
    amqp1_client_expect(&c, AMQP1_SASL_CHALLENGE, "r=" SCRAM_CLIENT_NONCE);
    const char *challenge = strstr(c.text, "r=" SCRAM_CLIENT_NONCE);
    scram_client_receive(&scram, challenge, strcspn(challenge, "\""));
    scram_client_prove(&scram, test_password(LOCAL_NODES_ADMIN));
    amqp1_wire_frame(&c.out, AMQP1_SASL_RESPONSE, NULL, "[z]", strlen(scram.final), scram.final);
    amqp1_client_expect(&c, AMQP1_SASL_OUTCOME, "");
    assert_int_equal(cluster->nodes[0]->server.admitted[ADMISSION_CLIENT], SHARE);
    amqp1_wire_start(&c.out, "test", 0);
    amqp1_client_expect(&c, AMQP1_CLOSE, "share of the limit connections");
    amqp1_client_close(&c);
}
#endif
