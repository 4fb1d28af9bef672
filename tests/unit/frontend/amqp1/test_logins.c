/* Tests the SASL logins of AMQP 1.0 on a secure node. */
#include "node/app/node_internal.h"
#include "node/frontend/amqp1/connection.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/amqp1_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include "tests/unit/support/secure_config.h"

#include "tests/runner/c_test.h"

#define SEND(kind, ...)    amqp1_wire_frame(out, AMQP1_##kind, NULL, __VA_ARGS__)
#define EXPECT(kind, part) amqp1_client_expect(c, AMQP1_##kind, part)

enum { SENDER, RECEIVER };

static struct access_node secured;
static struct amqp1_client client, *const c = &client;
static struct bytes *const out = &client.out;

static void connect_secured(unsigned listener, const char *header)
{
    struct tls_context *tls = listener == TLS_LISTENER ? secure_client_context(secured.cluster.env) : NULL;
    amqp1_client_close(c);
    amqp1_client_connect(c, secured.cluster.env,
                         secured.cluster.nodes[0]->listeners.items[listener].bind.port, tls);
    tls_context_unref(tls);
    bytes_append(out, header, AMQP1_HEADER_SIZE);
}

static void log_in(unsigned listener, const char *mechanism, const char *password, const char *outcome)
{
    char response[4096];
    size_t size = (size_t)snprintf(response, sizeof(response), "%calice%c%s", 0, 0, password);
    connect_secured(listener, AMQP1_SASL_HEADER);
    EXPECT(SASL_MECHANISMS, listener == TLS_LISTENER ? "PLAIN" : "");
    SEND(SASL_INIT, "[sz]", mechanism, size, response);
    EXPECT(SASL_OUTCOME, outcome);
}

TEST(test_login_and_rights_are_required)
{
    secure_config_init("amqp");
    access_node_open(&secured, 0, secure_with_issuer);
    connect_secured(TLS_LISTENER, AMQP1_HEADER);
    amqp1_client_flush(c);
    wire_wait_end(&c->wire);
    log_in(TLS_LISTENER, "ANONYMOUS", "", "code=1");
    log_in(TLS_LISTENER, "EXTERNAL", "", "code=1");
    log_in(TLS_LISTENER, "PLAIN", "wrong", "code=1");
    log_in(PLAINTEXT_LISTENER, "PLAIN", test_password("alice"), "code=1");
    log_in(TLS_LISTENER, "PLAIN", secure_token(secured.cluster.env, "alice", 600), "code=0");
    log_in(TLS_LISTENER, "PLAIN", test_password("alice"), "code=0");
    amqp1_wire_start(out, "test", 0);
    amqp1_wire_attach(out, SENDER, false, "q");
    EXPECT(DETACH, "amqp:unauthorized-access");
    amqp1_wire_attach(out, RECEIVER, true, "q");
    EXPECT(DETACH, "amqp:unauthorized-access");
    amqp1_client_close(c);
    secure_config_close();
    access_node_close(&secured);
}

static void log_in_with_scram(const char *password, const char *outcome)
{
    struct scram_client scram;
    scram_client_start(&scram, SCRAM_SHA_256, "alice");
    connect_secured(TLS_LISTENER, AMQP1_SASL_HEADER);
    EXPECT(SASL_MECHANISMS, "SCRAM-SHA-256");
    SEND(SASL_INIT, "[sz]", "SCRAM-SHA-256", strlen(scram.first), scram.first);
    EXPECT(SASL_CHALLENGE, "r=" SCRAM_CLIENT_NONCE);
    const char *challenge = strstr(c->text, "r=" SCRAM_CLIENT_NONCE);
    scram_client_receive(&scram, challenge, strcspn(challenge, "\""));
    scram_client_prove(&scram, password);
    SEND(SASL_RESPONSE, "[z]", strlen(scram.final), scram.final);
    EXPECT(SASL_OUTCOME, outcome != NULL ? outcome : scram.server_final);
}

static void expect_denial(const char *user)
{
    amqp1_wire_start(out, "test", 0);
    amqp1_wire_attach(out, SENDER, false, "q");
    EXPECT(DETACH, user);
}

TEST(test_scram_logs_in)
{
    secure_config_init("amqp");
    access_node_open(&secured, 0, secure);
    log_in_with_scram("wrong", "code=1");
    log_in_with_scram(test_password("alice"), NULL);
    expect_denial("user alice");
    amqp1_client_close(c);
    secure_config_close();
    access_node_close(&secured);
}

TEST(test_external_logs_in_with_certificate)
{
    secure_config_init("amqp");
    access_node_open(&secured, 0, secure_with_client_ca);
    log_in(TLS_LISTENER, "EXTERNAL", "", "code=0");
    expect_denial("user CN=alice");
    amqp1_client_close(c);
    secure_config_close();
    access_node_close(&secured);
}
