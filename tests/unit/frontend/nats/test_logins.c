/* Tests TLS and the logins of NATS clients. */
#include "node/app/node_internal.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include "tests/unit/support/secure_config.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define VIOLATION "-ERR 'Authorization Violation"

static struct access_node node;
static struct nats_client client, *const c = &client;

static int set_up(void **)
{
    secure_config_init("nats");
    client = (struct nats_client){0};
    return 0;
}

static int tear_down(void **)
{
    nats_client_close(c);
    secure_config_close();
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Connects again, with one string among the options, and returns the response to the handshake. */
static const char *log_in(unsigned listener, const char *user, const char *option, const char *value)
{
    char options[4096];
    struct tls_context *context = secure_client_context(node.cluster.env);
    if (c->wire.connected)
        nats_client_close(c);
    nats_client_connect(c, node.cluster.env, node.cluster.nodes[0]->listeners.items[listener].bind.port,
                        listener == TLS_LISTENER ? context : NULL);
    tls_context_unref(context);
    snprintf(options, sizeof(options), ",\"user\":\"%s\",\"%s\":\"%s\"", user, option, value);
    return nats_client_handshake(c, options);
}

static void assert_principal(const char *principal)
{
    struct acl rule = alice_may(ACL_READ, ACL_SUBJECT, "hers");
    rule.principal = principal;
    access_node_add_rule(&node, rule);
    nats_client_send(c, "SUB hers 1\r\nSUB other 2\r\n");
    assert_string_equal(nats_client_receive(c), "-ERR 'Permissions Violation for Subscription to \"other\"'");
}

TEST(test_password_is_checked_after_plain_info_and_tls)
{
    access_node_open(&node, 0, secure);
    assert_string_equal(log_in(PLAINTEXT_LISTENER, "alice", "pass", test_password("alice")),
                        VIOLATION ": a password requires TLS'");
    assert_string_equal(log_in(TLS_LISTENER, "", "auth_token", "t"),
                        VIOLATION ": a token requires TLS and an OAuth issuer'");
    assert_string_equal(log_in(TLS_LISTENER, "alice", "pass", "wrong"), VIOLATION "'");
    assert_non_null(strstr(c->info, "\"auth_required\":true,\"tls_required\":true"));
    assert_null(strstr(c->info, "connect_urls"));
    assert_string_equal(log_in(TLS_LISTENER, "alice", "pass", test_password("alice")), "PONG");
    assert_principal("User:alice");
    assert_non_null(strstr(c->info, "\"connect_urls\":[]"));
}

TEST(test_token_logs_in_unless_expired)
{
    access_node_open(&node, 0, secure_with_issuer);
    assert_string_equal(log_in(TLS_LISTENER, "", "auth_token", secure_token(node.cluster.env, "alice", -600)),
                        VIOLATION "'");
    assert_string_equal(log_in(TLS_LISTENER, "", "auth_token", secure_token(node.cluster.env, "alice", 600)),
                        "PONG");
    assert_principal("User:alice");
}

TEST(test_certificate_logs_in_without_credentials)
{
    access_node_open(&node, 0, secure_with_client_ca);
    assert_string_equal(log_in(TLS_LISTENER, "", "pass", ""), "PONG");
    assert_principal("User:CN=alice");
}
