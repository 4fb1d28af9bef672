/* Tests core NATS on simulated nodes: operations, errors, flow control and INFO. */
#include "node/app/node_internal.h"
#include "node/frontend/nats/nats_connection.h"
#include "node/frontend/nats/nats_frontend.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define EXPECT(client, line) assert_string_equal(nats_client_receive(client), line)

enum { MIB = 1024 * 1024 };

static struct local_nodes cluster;
static struct nats_client clients[2], *const a = &clients[0], *const b = &clients[1];

/* Connects `a` to the first node and `b` to the last. */
static void start(unsigned nodes, void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&cluster, unit_seed(), nodes, adjust);
    nats_client_open(a, &cluster, 0, NULL);
    nats_client_open(b, &cluster, nodes - 1, NULL);
}

static void reconnect(struct nats_client *c)
{
    if (c->wire.connected)
        nats_client_close(c);
    nats_client_connect(c, local_nodes_env(&cluster, 0), node_port(cluster.nodes[0], "nats"), NULL);
}

static int set_up(void **)
{
    memset(clients, 0, sizeof(clients));
    return 0;
}

static int tear_down(void **)
{
    nats_client_close(a);
    if (b->wire.connected)
        nats_client_close(b);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void subscribe(struct nats_client *c, const char *arguments)
{
    nats_client_send(c, "SUB %s\r\n", arguments);
    nats_client_flush(c);
}

/* The body ends with `number`. */
static void publish_large(struct nats_client *c, int size, int number)
{
    nats_client_send(c, "PUB s %d\r\n%*d\r\n", size, size, number);
}

/* ---- operations ---- */

TEST(test_message_crosses_nodes_with_headers_only_if_supported)
{
    start(2, nats_enable);
    subscribe(a, "s.* 7");
    nats_client_publish(b, "s.x", "r", "K: v\r\n", "a\r\nb");
    EXPECT(a, "HMSG s.x 7 r 18 22");
    assert_string_equal(a->headers, "NATS/1.0\r\nK: v\r\n\r\n");
    reconnect(a);
    nats_client_handshake(a, ",\"headers\":false,\"no_responders\":false");
    subscribe(a, "s.* 7");
    nats_client_publish(b, "s.x", NULL, "K: v\r\n", "a\r\nb");
    EXPECT(a, "MSG s.x 7 4");
    assert_string_equal(a->body, "a\r\nb");
}

TEST(test_pong_waits_until_other_nodes_know_the_subscription)
{
    start(2, nats_enable);
    run_loop_for(cluster.env, 2000);
    nats_client_flush(a);
    sim_link_cut(cluster.hosts[0], cluster.hosts[1]);
    nats_client_send(a, "SUB s 1\r\nPING\r\n");
    run_loop_for(cluster.env, 50);
    assert_int_equal(a->input.size, 0);
    sim_link_heal(cluster.hosts[0], cluster.hosts[1]);
    EXPECT(a, "PONG");
}

static void use_cores(struct node_config *config)
{
    nats_enable(config);
    config->cores = 2;
}

/* A publisher uses the service directly, so that its message is still on its way when the next call begins.
 */
static int publish_on_other_core(void)
{
    struct session session;
    unsigned core = local_nodes_metric(&cluster, 0, "flotilla_subject_subscriptions") > 0;
    session_init_internal(&session, &cluster.cores[0][core]->service.sessions);
    return subject_publish(&session, &(struct subject_message){.subject = "s"});
}

TEST(test_drain_gets_every_message_that_another_core_has_routed)
{
    static const char *const subscriptions[] = {"s 1", "s workers 1"};
    local_nodes_open_simulated(&cluster, unit_seed(), 1, use_cores);
    run_loop_for(cluster.env, 2000);
    nats_client_open(a, &cluster, 0, NULL);
    subscribe(a, "marks.the.core 9");
    for (unsigned round = 0; round < 20; round++) {
        unsigned routed = 0;
        subscribe(a, subscriptions[round % 2]);
        nats_client_send(a, "UNSUB 1\r\nPING\r\n");
        for (; publish_on_other_core() == 0; routed++)
            sim_run_for(cluster.sim, 5000);
        assert_true(routed > 0); /* The other core knew the subscription at the first PONG. */
        while (routed-- > 0)
            EXPECT(a, "MSG s 1 0");
        EXPECT(a, "PONG");
    }
}

TEST(test_unsubscribe_ends_without_ping_and_frees_its_id)
{
    start(2, nats_enable);
    run_loop_for(cluster.env, 2000);
    nats_client_send(a, "SUB s 1\r\nSUB s 2\r\nUNSUB 1\r\nUNSUB 2\r\nUNSUB 2\r\nPUB s 0\r\n\r\nSUB * 1\r\n");
    run_loop_for(cluster.env, 50);
    assert_int_equal(local_nodes_metric(&cluster, 0, "flotilla_subject_subscriptions"), 1);
    nats_client_publish(b, "s", NULL, NULL, "x");
    EXPECT(a, "MSG s 1 1");
    nats_client_flush(a);
    nats_client_send(a, "UNSUB 1\r\nnonsense\r\n"); /* The connection ends during the withdrawal. */
    run_loop_for(cluster.env, 50);
    assert_int_equal(local_nodes_metric(&cluster, 0, "flotilla_subject_subscriptions"), 0);
}

TEST(test_unsubscribe_count_includes_earlier_messages)
{
    start(1, nats_enable);
    nats_client_send(a, "SUB s 1\r\nSUB s 1\r\nPUB s 0\r\n\r\nUNSUB 1 2\r\nPUB s 1\r\nx\r\nPUB s 0\r\n\r\n"
                        "SUB s 2\r\nUNSUB 2\r\nUNSUB 3\r\nPUB s 0\r\n\r\n");
    EXPECT(a, "MSG s 1 0");
    EXPECT(a, "MSG s 1 1");
    nats_client_flush(a);
}

TEST(test_verbose_pedantic_and_echo_change_the_responses)
{
    start(1, nats_enable);
    reconnect(a);
    nats_client_send(a,
                     "connect {\"echo\":false}\r\nsub\ts  1\npub s 0\r\n\r\npub s.* 0\r\n\r\nsub s..t 2\r\n");
    for (int i = 0; i < 3; i++)
        EXPECT(a, "+OK");
    EXPECT(a, "-ERR 'Invalid Publish Subject'");
    EXPECT(a, "-ERR 'Invalid Subject'");
    nats_client_send(b, "PUB * 0\r\n\r\nPUB s..t 0\r\n\r\nPUB s 0\r\n\r\n");
    EXPECT(b, "-ERR 'Permissions Violation for Publish to \"s..t\": invalid subject'");
    EXPECT(a, "MSG s 1 0");
}

TEST(test_no_responders_reaches_only_a_requester_that_asked_for_it)
{
    start(1, nats_enable);
    reconnect(b);
    nats_client_handshake(b, ",\"no_responders\":false");
    subscribe(b, "_INBOX.> 1");
    assert_string_equal(nats_client_request(a, "none", NULL, "x"), "");
    assert_string_equal(a->headers, "NATS/1.0 503\r\nNats-Subject: none\r\n\r\n");
    nats_client_publish(b, "none", "_INBOX.b", NULL, "x");
    nats_client_flush(b);
}

TEST(test_largest_payloads_reach_each_subscriber_intact)
{
    start(1, nats_enable);
    subscribe(a, "s 1");
    subscribe(a, "s 2");
    publish_large(b, NATS_PAYLOAD_MAX_BYTES, 0);
    publish_large(b, NATS_PAYLOAD_MAX_BYTES, 1);
    for (int i = 0; i < 4; i++)
        assert_int_equal(nats_client_message(a)[NATS_PAYLOAD_MAX_BYTES - 1], '0' + i / 2);
}

/* ---- errors ---- */

TEST(test_bad_input_gets_its_error_and_closes_the_connection)
{
    static const char *const cases[][2] = {
        {"PUBLISH s 0", "Unknown Protocol Operation"},
        {"PUB s", "Parser Error"},
        {"PUB s -1", "Parser Error"},
        {"PUB s 18446744073709551616", "Parser Error"},
        {"PUB s 1\r\nxy", "Parser Error"},
        {"HPUB s 2 1\r\nx", "Parser Error"},
        {"SUB a b c d e", "Parser Error"},
        {"UNSUB 1 x", "Parser Error"},
        {"PUB s 1048577", "Maximum Payload Violation"},
        {"HPUB s 1 1\r\nx", "message headers not supported"},
        {"CONNECT [", "Parser Error"},
        {"CONNECT {\"echo\":1}", "Parser Error"},
        {"CONNECT {\"protocol\":2}", "invalid client protocol"},
        {"CONNECT {\"no_responders\":true}", "requires headers"},
        {"CONNECT {\"nkey\":\"U\"}", "nkeys"},
        {"CONNECT {\"jwt\":\"e\"}", "JWTs"},
        {"CONNECT {\"account\":\"a\"}", "accounts"},
        {"CONNECT {\"cluster\":\"c\"}", "routes"},
        {"PONG\r\nCONNECT {}", "first operation"},
        {"PUB s 9", "Authentication Timeout"},
    };
    start(1, nats_enable);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        reconnect(a);
        nats_client_send(a, "%s\r\n", cases[i][0]);
        if (strstr(nats_client_receive(a), cases[i][1]) == NULL)
            fail_msg("%s: got \"%s\"", cases[i][0], a->line);
        EXPECT(a, "");
    }
    nats_client_send(b, "PING%*s\r\nPING%*s\r\n", NATS_LINE_MAX_BYTES - 6, "", NATS_LINE_MAX_BYTES - 5, "");
    EXPECT(b, "PONG");
    EXPECT(b, "-ERR 'maximum control line exceeded'");
    reconnect(a);
    nats_client_send(a, "GET / HTTP/1.1\r\n");
    EXPECT(a, "");
}

TEST(test_connection_without_pongs_is_closed_as_stale)
{
    start(1, nats_enable);
    for (int i = 0; i <= NATS_PINGS_PENDING_MAX; i++) {
        run_loop_for(cluster.env, NATS_PING_INTERVAL_MS);
        EXPECT(a, i < NATS_PINGS_PENDING_MAX ? "PING" : "-ERR 'Stale Connection'");
        EXPECT(b, "PING");
        nats_client_send(b, "PONG\r\n");
    }
    EXPECT(a, "");
}

TEST(test_node_without_metadata_reports_that_it_is_starting)
{
    local_nodes_open_simulated(&cluster, unit_seed(), 2, nats_enable);
    local_nodes_stop_node(&cluster, 1, false);
    local_nodes_stop_node(&cluster, 0, false);
    local_nodes_start_node(&cluster, 0);
    reconnect(a);
    assert_non_null(strstr(nats_client_handshake(a, ""), "-ERR 'this node is starting"));
}

TEST(test_starting_node_does_not_report_an_authorization_error)
{
    static const char *const users[] = {"alice", NULL};
    local_nodes_open_with_users(&cluster, unit_seed(), 2, users, nats_enable);
    local_nodes_stop_node(&cluster, 1, false);
    local_nodes_stop_node(&cluster, 0, false);
    local_nodes_start_node(&cluster, 0);
    reconnect(a);
    nats_client_send(a, "CONNECT ");
    run_loop_for(a->wire.env, 50);
    /* A password requires TLS, but the simulated hosts have no key files. */
    LIST_ITEM(list_first(&cluster.nodes[0]->server.connections), struct connection, node)
        ->login.is_encrypted = true;
    nats_client_send(a, "{\"user\":\"alice\",\"pass\":\"%s\"}\r\n", test_password("alice"));
    EXPECT(a, "-ERR 'this node is starting; try again or connect to another one'");
}

/* ---- flow control ---- */

TEST(test_subscriber_that_does_not_read_is_closed_and_publisher_continues)
{
    start(1, nats_enable);
    cluster.nodes[0]->config.clients_bytes = 2 * MIB;
    subscribe(a, "s 1");
    env_stream_read_stop(a->wire.stream);
    for (int i = 0; i < 64; i++)
        publish_large(b, MIB / 16, i);
    nats_client_flush(b);
    assert_true(local_nodes_metric(&cluster, 0,
                                   "flotilla_nats_failed_connections_total{reason=\"slow_consumer\"}") == 1);
    assert_true(local_nodes_metric(&cluster, 0, "flotilla_subject_subscriptions") == 0);
}

static void limit_rate(struct node_config *config)
{
    nats_enable(config);
    config->quota_produce_bytes_per_s = 10000;
}

static void limit_fetch_rate(struct node_config *config)
{
    nats_enable(config);
    config->quota_fetch_bytes_per_s = 1000;
}

TEST(test_subscriber_far_over_its_quota_misses_messages)
{
    start(2, limit_fetch_rate);
    subscribe(a, "s 1");
    for (int i = 0; i < 5; i++)
        publish_large(b, 5000, i);
    for (int i = 0; i < 3; i++)
        assert_int_equal(nats_client_message(a)[4999], '0' + i);
    run_loop_for(cluster.env, 100);
    publish_large(a, 1, 5);
    assert_non_null(strstr(nats_client_request(a, "$JS.API.INFO", NULL, ""), "account_info"));
    run_loop_for(cluster.env, 6000);
    publish_large(b, 1, 6);
    assert_string_equal(nats_client_message(a), "6");
    assert_int_equal((unsigned)local_nodes_metric(&cluster, 0, "flotilla_subject_over_quota_total"), 3);
}

TEST(test_publisher_over_its_quota_is_delayed_without_loss)
{
    start(1, limit_rate);
    subscribe(a, "s 1");
    for (int i = 0; i < 10; i++)
        publish_large(b, 10000, i);
    run_loop_for(cluster.env, 3000);
    assert_in_range((unsigned)local_nodes_metric(&cluster, 0, "flotilla_nats_deliveries_total"), 3, 6);
    for (int i = 0; i < 10; i++)
        assert_int_equal(nats_client_message(a)[9999], '0' + i);
}

/* ---- INFO ---- */

TEST(test_info_announces_a_stop_and_a_changed_address)
{
    start(3, nats_enable);
    assert_null(strstr(b->info, "ldm"));
    local_nodes_stop_node(&cluster, 2, true);
    EXPECT(b, ""); /* An error would keep the client from reconnecting. */
    assert_non_null(strstr(b->info, "\"ldm\":true"));
    *config_port(&cluster.configs[2], "nats") = 4333;
    local_nodes_start_node(&cluster, 2);
    run_loop_for(cluster.env, 5000);
    nats_client_flush(a);
    assert_non_null(strstr(a->info, ":4333\""));
}

/* The poll reads the metadata, which a stopping node frees soon after its connections have closed. */
TEST(test_poll_for_info_ends_with_the_last_connection)
{
    start(1, nats_enable);
    struct nats_frontend *f = server_connection_state(&cluster.nodes[0]->server, &nats_protocol);
    reconnect(b);
    assert_true(env_timer_running(&f->info_poll));
    reconnect(a);
    run_loop_for(cluster.env, 100);
    assert_false(env_timer_running(&f->info_poll));
}
