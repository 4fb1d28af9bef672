/* Tests logins, their renewal, and how operations fail and recover when nodes reject the client. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "tests/unit/client/helper_consumer.h"
#include "tests/unit/client/helper_producer.h"
#include <stdio.h>
#include <string.h>

static const char *const with_password[] = {"sasl.user", "alice", "sasl.password.file", "password", "group",
                                            "g1",        NULL};
static const char *const with_token[] = {"sasl.token.file", "token", NULL};

static void secure(struct network *n)
{
    n->broker.access.secret = "right";
    n->secret_file = "right\n";
}

/* Returns a network whose nodes require a login, and whose client has the right secret. */
static struct network *secure_network(const char *const *options)
{
    static struct network n;

    network_init(&n, 3, options);
    secure(&n);
    return &n;
}

struct result {
    bool is_done;
    int status;
    uint64_t elapsed_ms;
    char message[600];
};

static void pack_nothing(void *data, const uint8_t *topic_id, struct bytes *out)
{
    (void)data, (void)topic_id, (void)out;
}

static void on_result(void *data, int status, const char *message, const uint8_t *header, size_t size,
                      bool maybe_applied)
{
    struct result *r = data;

    (void)header, (void)size, (void)maybe_applied;
    r->is_done = true;
    r->status = status;
    snprintf(r->message, sizeof(r->message), "%s", message);
}

static bool is_done(struct network *n, void *data)
{
    (void)n;
    return ((struct result *)data)->is_done;
}

/* Pings a node, or any node if `node` is 0, with a timeout of 10 s. */
static struct result ping(struct network *n, uint32_t node)
{
    struct result r = {0};
    struct core_call_options call = {.target = node != 0 ? CORE_NODE : CORE_ANY,
                                     .node_id = node,
                                     .type = FRAME_PING,
                                     .timeout_ns = 10000 * MS,
                                     .pack = pack_nothing,
                                     .cb = on_result,
                                     .data = &r};
    uint64_t start = n->now;

    core_call(n->core, &call);
    network_run_until(n, is_done, &r, 11000 * MS);
    r.elapsed_ms = (n->now - start) / MS;
    return r;
}

/* Checks that a call fails immediately, and that no request has reached a node. Closes the network. */
static void check_rejected(struct network *n, int status, const char *text)
{
    struct result r = ping(n, 0);

    assert_int_equal(r.status, status);
    assert_in_range(r.elapsed_ms, 0, 20);
    if (strstr(r.message, text) == NULL || strstr(r.message, "wrong-secret") != NULL)
        fail_msg("expected '%s' and no secret in: %s", text, r.message);
    assert_int_equal(n->broker.metadata_requests + n->broker.pings, 0);
    network_close(n);
}

TEST(test_login_succeeds_with_each_mechanism)
{
    static const char *const cases[][9] = {
        {"sasl.user", "alice", "sasl.password", "right"},
        {"sasl.user", "alice", "sasl.password.file", "f", "sasl.mechanism", "SCRAM-SHA-512"},
        {"sasl.user", "alice", "sasl.password", "right", "sasl.mechanism", "PLAIN", "tls", "true"},
        {"sasl.token.file", "f"},
    };

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct network *n = secure_network(cases[i]);
        assert_int_equal(ping(n, 0).status, 0);
        assert_int_equal(n->broker.access.logins, BROKER_NODES);
        network_close(n);
    }
}

TEST(test_call_fails_immediately_with_wrong_or_missing_credentials)
{
    struct network *n = secure_network(with_password);
    n->secret_file = "wrong-secret";
    check_rejected(n, ERR_AUTHENTICATION_FAILED, "user alice with SCRAM-SHA-256");
    n = secure_network(with_token);
    n->secret_file = "wrong-secret";
    check_rejected(n, ERR_AUTHENTICATION_FAILED, "issuer, audience and expiry");
    n = secure_network(with_token);
    n->secret_file = NULL;
    check_rejected(n, ERR_AUTHENTICATION_FAILED, "cannot read the token file");
    n = secure_network(with_token);
    n->secret_file = "Bearer token\n";
    check_rejected(n, ERR_AUTHENTICATION_FAILED, "without the word Bearer");
    n = secure_network(with_password);
    n->secret_file = "wrong-secret\nsecond line\n";
    check_rejected(n, ERR_AUTHENTICATION_FAILED, "must be one line");
    check_rejected(secure_network(NULL), ERR_LOGIN_REQUIRED, "requires a login");
}

/* Lesson: a client that accepts "success" without the server's signature logs in to any impostor. */
TEST(test_login_fails_without_valid_server_signature)
{
    for (enum broker_forgery f = FORGE_SIGNATURE; f <= FORGE_EARLY_SUCCESS; f++) {
        struct network *n = secure_network(with_password);
        n->broker.access.forgery = f;
        check_rejected(n, ERR_AUTHENTICATION_FAILED,
                       f == FORGE_EARLY_SUCCESS ? "before the SASL exchange" : "impostor");
    }
}

/* Lesson: a client that skips the login when the server offers none can be downgraded by anyone in between.
 */
TEST(test_client_with_credentials_rejects_node_without_access_control)
{
    struct network *n = secure_network(with_password);

    n->broker.access.secret = NULL;
    check_rejected(n, ERR_SECURITY_DISABLED, "access-control is off");
}

TEST(test_anonymous_client_works_while_login_is_optional)
{
    struct network *n = secure_network(NULL);

    n->broker.access.is_optional = true;
    assert_int_equal(ping(n, 0).status, 0);
    network_close(n);
}

TEST(test_token_is_not_sent_to_other_host_without_tls)
{
    struct network *n = secure_network(with_token);

    core_add_bootstrap(n->core, "192.0.2.1", BROKER_BASE_PORT + 2);
    assert_int_equal(ping(n, 0).status, 0);
    network_run(n, 100 * MS);
    /* Node 2 was reached at two addresses, and received the token only through the loopback address. */
    assert_int_equal(n->connects, BROKER_NODES + 1);
    assert_int_equal(n->broker.access.login_requests, BROKER_NODES);
    network_close(n);
}

TEST(test_call_fails_immediately_after_tls_alert)
{
    struct network *n = secure_network(NULL);

    n->broker.access.requires_tls = true;
    check_rejected(n, ERR_TLS, "this port requires TLS");
}

TEST(test_rejected_client_reconnects_rarely_and_recovers)
{
    struct network *n = secure_network(with_token);

    n->secret_file = "expired";
    for (int i = 0; i < 3000; i++) {
        assert_int_equal(ping(n, 0).status, ERR_AUTHENTICATION_FAILED);
        network_run(n, 10 * MS);
    }
    assert_in_range(n->connects, 8 * BROKER_NODES, 12 * BROKER_NODES);
    n->secret_file = "right";
    network_run(n, 6000 * MS);
    assert_int_equal(ping(n, 0).status, 0);
    network_close(n);
}

TEST(test_login_is_retried_while_nodes_are_not_ready)
{
    struct network *n = secure_network(with_token);

    for (int node = 1; node <= BROKER_NODES; node++)
        n->broker.access.login_error[node] = ERR_NOT_READY;
    struct result r = ping(n, 0);
    assert_int_equal(r.elapsed_ms, 10000);
    assert_int_equal(r.status, ERR_NOT_READY);
    assert_non_null(strstr(r.message, "responds, but has not completed the login"));
    n->broker.access.login_error[2] = 0;
    r = ping(n, 0);
    assert_int_equal(r.status, 0);
    assert_in_range(r.elapsed_ms, 0, 250);
    network_close(n);
}

TEST(test_timeout_names_the_running_node_if_the_others_are_down)
{
    struct network *n = secure_network(with_token);

    n->broker.access.login_error[1] = ERR_NOT_READY;
    for (uint32_t node = 2; node <= BROKER_NODES; node++)
        network_kill(n, node);
    struct result r = ping(n, 0);
    assert_int_equal(r.status, ERR_NOT_READY);
    assert_non_null(strstr(r.message, "responds, but has not completed the login"));
    network_close(n);
}

TEST(test_timeout_during_login_reports_that_the_node_responds)
{
    struct network *n = secure_network(with_token);

    n->broker.access.delays_logins = true;
    assert_int_equal(ping(n, 0).status, ERR_NOT_READY);
    for (uint32_t node = 1; node <= BROKER_NODES; node++)
        network_kill(n, node);
    assert_int_equal(ping(n, 0).status, ERR_UNREACHABLE);
    network_close(n);
}

TEST(test_misconfigured_node_fails_only_calls_that_need_it)
{
    struct network *n = secure_network(with_token);

    n->broker.access.login_error[1] = ERR_AUTHENTICATION_FAILED;
    n->broker.access.is_off[2] = true;
    assert_int_equal(ping(n, 0).status, 0);
    struct result r = ping(n, 1);
    assert_int_equal(r.status, ERR_AUTHENTICATION_FAILED);
    assert_in_range(r.elapsed_ms, 1900, 4500);
    assert_int_equal(ping(n, 3).status, 0);
    network_close(n);
}

TEST(test_call_waits_for_restarting_nodes_despite_misconfigured_node)
{
    struct network *n = secure_network(with_token);

    n->broker.access.is_off[1] = true;
    assert_int_equal(ping(n, 0).status, 0);
    network_kill(n, 2);
    network_kill(n, 3);
    network_run(n, MS);
    assert_int_equal(ping(n, 0).elapsed_ms, 10000);
    network_revive_all(n);
    assert_int_equal(ping(n, 0).status, 0);
    network_close(n);
}

TEST(test_wrong_password_is_reported_while_other_nodes_are_down)
{
    struct network *n = secure_network(with_password);

    n->secret_file = "wrong-secret";
    n->down[2] = n->down[3] = true;
    struct result r = ping(n, 0);
    assert_int_equal(r.status, ERR_AUTHENTICATION_FAILED);
    assert_in_range(r.elapsed_ms, 1900, 2500);
    network_close(n);
}

TEST(test_renewal_keeps_connection_and_subscription)
{
    struct consumer *c = consumer_start(1, with_password);
    struct broker_access *access = &c->n.broker.access;

    secure(&c->n);
    access->lifetime_ms = 1000;
    core_consumer_subscribe(c->n.consumer, "orders", 0, FLOTILLA_START_BEGINNING, 0);
    for (unsigned second = 1; second <= 4; second++) {
        unsigned before = access->logins;
        network_run(&c->n, 999 * MS);
        assert_in_range(access->logins - before, BROKER_NODES, 2 * BROKER_NODES);
        consumer_append(c, 0, 1);
        consumer_await(c, &c->count, (int)second);
    }
    assert_int_equal(c->n.connects, BROKER_NODES);
    assert_int_equal(c->n.broker.subscribe_requests, 1);
    assert_int_equal(c->errors, 0);
    consumer_stop(c);
}

TEST(test_renewal_waits_for_token_file_and_uses_new_token)
{
    struct network *n = secure_network(with_token);

    n->broker.access.lifetime_ms = 10000;
    assert_int_equal(ping(n, 0).status, 0);
    n->secret_file = NULL;
    network_run(n, 8000 * MS);
    assert_int_equal(n->broker.access.logins, BROKER_NODES);
    n->broker.access.secret = n->secret_file = "renewed";
    network_run(n, 1100 * MS);
    assert_int_equal(n->broker.access.logins, 2 * BROKER_NODES);
    assert_int_equal(n->connects, BROKER_NODES);
    network_close(n);
}

static int provide_token(void *data, char *token, size_t size)
{
    return data != NULL ? snprintf(token, size, "%s", (const char *)data) : -1;
}

TEST(test_login_uses_token_from_callback)
{
    struct client_security security = {.mechanism = MECHANISM_OAUTHBEARER, .token_cb = provide_token};
    struct network *n = secure_network(NULL);

    core_set_security(n->core, &security);
    check_rejected(n, ERR_AUTHENTICATION_FAILED, "callback provided no token");
    n = secure_network(NULL);
    security.token_data = "right";
    core_set_security(n->core, &security);
    assert_int_equal(ping(n, 0).status, 0);
    network_close(n);
}

static void change_secret(struct network *n, const char *secret)
{
    n->broker.access.secret = secret;
    for (uint32_t node = 1; node <= BROKER_NODES; node++)
        network_cut(n, node);
    network_run(n, 10 * MS);
}

TEST(test_producer_reports_rejection_and_recovers)
{
    struct producer *p = producer_create(1, with_token);

    secure(&p->n);
    producer_open(p);
    producer_send(p, 0);
    producer_await(p, 1, 100);
    change_secret(&p->n, "changed");
    producer_send(p, 99);
    producer_await(p, 2, 100);
    assert_int_equal(p->r.status[99], ERR_AUTHENTICATION_FAILED);
    p->n.secret_file = "changed";
    network_run(&p->n, 1000 * MS);
    producer_send(p, 1);
    producer_await(p, 3, 100);
    producer_check_log(p, 0, 0, 2);
    producer_stop(p);
}

TEST(test_consumer_reports_rejection_once_and_recovers)
{
    struct consumer *c = consumer_start(1, with_token);

    secure(&c->n);
    c->n.secret_file = "expired";
    consumer_append(c, 0, 1);
    core_consumer_subscribe(c->n.consumer, "orders", FLOTILLA_PARTITION_ALL, FLOTILLA_START_BEGINNING, 0);
    consumer_await(c, &c->errors, 1);
    c->n.secret_file = "right";
    consumer_await(c, &c->count, 1);
    change_secret(&c->n, "changed");
    consumer_await(c, &c->errors, 2);
    network_run(&c->n, 3000 * MS);
    c->n.secret_file = "changed";
    consumer_append(c, 0, 1);
    consumer_await(c, &c->count, 2);
    assert_int_equal(c->errors, 2);
    assert_int_equal(c->last_error, ERR_AUTHENTICATION_FAILED);
    consumer_stop(c);
}

TEST(test_member_reports_rejection_and_joins_later)
{
    static const char *const topics[] = {"orders"};
    struct consumer *c = consumer_start(1, with_password);

    secure(&c->n);
    c->n.secret_file = "wrong-secret";
    core_consumer_join(c->n.consumer, &(struct core_join){.topics = topics, .topic_count = 1});
    consumer_await(c, &c->errors, 1);
    assert_int_equal(c->last_error, ERR_AUTHENTICATION_FAILED);
    c->n.secret_file = "right";
    network_run(&c->n, 1500 * MS);
    assert_int_equal(c->n.broker.member_count, 1);
    consumer_stop(c);
}
