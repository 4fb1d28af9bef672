/* Tests SaslHandshake, SaslAuthenticate and re-authentication on a simulated node. The mechanisms and the
 * lifetime of sessions, which all protocols share, are tested in tests/unit/session/login. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/sasl_client.h"

#include "tests/runner/c_test.h"

enum { LIFETIME_MS = 60000 };

struct fixture {
    struct local_nodes cluster;
    struct kafka_client client;
};

static void connect_client(struct fixture *f)
{
    kafka_client_open(&f->client, f->cluster.env, node_kafka_port(f->cluster.nodes[0]));
}

static void reconnect(struct fixture *f)
{
    kafka_client_close(&f->client);
    connect_client(f);
}

static int set_up(void **state, unsigned nodes, void (*adjust)(struct node_config *config))
{
    static const char *const users[] = {"alice", NULL};
    static struct fixture f;
    local_nodes_open_with_users(&f.cluster, 1, nodes, users, adjust);
    connect_client(&f);
    *state = &f;
    return 0;
}

static void limit_lifetime(struct node_config *config)
{
    config->security.session_lifetime_ms = LIFETIME_MS;
}

static void make_permissive(struct node_config *config)
{
    config->security.access_control = ACCESS_PERMISSIVE;
}

static int set_up_enforcing(void **state)
{
    return set_up(state, 1, limit_lifetime);
}

static int set_up_three(void **state)
{
    return set_up(state, 3, NULL);
}

static int set_up_permissive(void **state)
{
    return set_up(state, 1, make_permissive);
}

static int set_up_open(void **state)
{
    static struct fixture f;
    local_nodes_open_simulated(&f.cluster, 1, 1, NULL);
    connect_client(&f);
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    kafka_client_close(&f->client);
    local_nodes_close(&f->cluster);
    return 0;
}

TEST_FIXTURE(set_up_enforcing, tear_down);

static void assert_is_served(struct kafka_client *c)
{
    struct kafka_metadata_response response;
    kafka_client_call(c, KAFKA_API_METADATA, 9, &kafka_metadata_request_default, &response);
    assert_int_equal(response.brokers.count, 1);
}

static void assert_closes_without_response(struct kafka_client *c)
{
    uint64_t start_ms = env_now_ms(c->wire.env);
    kafka_client_wait_end(c);
    assert_int_equal(c->input.size, 0);
    assert_in_range(env_now_ms(c->wire.env) - start_ms, 0, 5000); /* The login deadline is not the cause. */
}

/* ---- the first login ---- */

TEST(test_login_admits_requests)
{
    struct fixture *f = *state;
    struct kafka_api_versions_response versions;
    kafka_client_call(&f->client, KAFKA_API_API_VERSIONS, 0, &kafka_api_versions_request_default, &versions);
    assert_int_equal(versions.error_code, KAFKA_ERR_NONE);
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
    assert_int_equal(f->client.lifetime_ms, LIFETIME_MS);
    assert_is_served(&f->client);
}

TEST(test_wrong_password_fails_and_closes)
{
    struct fixture *f = *state;
    assert_int_equal(kafka_client_login(&f->client, "alice", "wrong"), KAFKA_ERR_SASL_AUTHENTICATION_FAILED);
    assert_closes_without_response(&f->client);
}

TEST_WITH(test_request_behind_failed_login_is_not_served, set_up_permissive, tear_down)
{
    struct fixture *f = *state;
    const struct kafka_sasl_authenticate_request request = {{(const unsigned char *)"junk", 4}};
    struct kafka_sasl_authenticate_response response;
    assert_int_equal(kafka_client_handshake(&f->client, 1, "SCRAM-SHA-256"), KAFKA_ERR_NONE);
    int32_t correlation = kafka_client_send(&f->client, KAFKA_API_SASL_AUTHENTICATE, 0, &request);
    kafka_client_send(&f->client, KAFKA_API_METADATA, 9, &kafka_metadata_request_default);
    kafka_client_wait(&f->client, correlation, KAFKA_API_SASL_AUTHENTICATE, 0, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_SASL_AUTHENTICATION_FAILED);
    assert_closes_without_response(&f->client);
}

TEST(test_handshake_lists_mechanisms_when_one_is_unavailable)
{
    struct fixture *f = *state;
    static const char *const unavailable[] = {"PLAIN", "OAUTHBEARER", "GSSAPI", "scram-sha-256", ""};
    for (size_t i = 0; i < sizeof(unavailable) / sizeof(unavailable[0]); i++) {
        struct kafka_sasl_handshake_request request = {kafka_string_of(unavailable[i])};
        struct kafka_sasl_handshake_response response;
        kafka_client_call(&f->client, KAFKA_API_SASL_HANDSHAKE, 1, &request, &response);
        assert_int_equal(response.error_code, KAFKA_ERR_UNSUPPORTED_SASL_MECHANISM);
        assert_int_equal(response.mechanisms.count, 2);
        assert_kafka_string(response.mechanisms.items[0], "SCRAM-SHA-256");
        assert_kafka_string(response.mechanisms.items[1], "SCRAM-SHA-512");
        assert_closes_without_response(&f->client);
        reconnect(f);
    }
}

TEST(test_requests_out_of_order_fail)
{
    struct fixture *f = *state;
    assert_int_equal(kafka_client_authenticate(&f->client, "", 0).error_code, KAFKA_ERR_ILLEGAL_SASL_STATE);
    assert_closes_without_response(&f->client);

    reconnect(f);
    assert_int_equal(kafka_client_handshake(&f->client, 1, "SCRAM-SHA-256"), KAFKA_ERR_NONE);
    assert_int_equal(kafka_client_handshake(&f->client, 1, "SCRAM-SHA-256"), KAFKA_ERR_ILLEGAL_SASL_STATE);
    assert_closes_without_response(&f->client);
}

TEST(test_request_during_first_exchange_closes)
{
    struct fixture *f = *state;
    struct scram_client scram;
    scram_client_start(&scram, SCRAM_SHA_256, LOCAL_NODES_ADMIN);
    assert_int_equal(kafka_client_handshake(&f->client, 1, "SCRAM-SHA-256"), KAFKA_ERR_NONE);
    assert_int_equal(kafka_client_authenticate(&f->client, scram.first, strlen(scram.first)).error_code, 0);
    kafka_client_send(&f->client, KAFKA_API_METADATA, 9, &kafka_metadata_request_default);
    assert_closes_without_response(&f->client);
}

/* ---- bare tokens ---- */

static void send_bare(struct kafka_client *c, const char *token)
{
    unsigned char length[4];
    store_be32(length, (uint32_t)strlen(token));
    kafka_client_send_bytes(c, length, sizeof(length));
    kafka_client_send_bytes(c, token, strlen(token));
}

static void start_bare_exchange(struct kafka_client *c, struct scram_client *scram)
{
    assert_int_equal(kafka_client_handshake(c, 0, "SCRAM-SHA-512"), KAFKA_ERR_NONE);
    scram_client_start(scram, SCRAM_SHA_512, "alice");
    send_bare(c, scram->first);
    kafka_client_wait_frame(c);
    scram_client_receive(scram, c->frame.data, c->frame.size);
}

TEST(test_bare_tokens_log_in)
{
    struct fixture *f = *state;
    struct scram_client scram;
    start_bare_exchange(&f->client, &scram);
    scram_client_prove(&scram, test_password("alice"));
    send_bare(&f->client, scram.final);
    kafka_client_wait_frame(&f->client);
    assert_int_equal(f->client.frame.size, strlen(scram.server_final));
    assert_memory_equal(f->client.frame.data, scram.server_final, f->client.frame.size);
    assert_is_served(&f->client);
}

TEST(test_short_bare_token_closes)
{
    struct fixture *f = *state;
    struct scram_client scram;
    start_bare_exchange(&f->client, &scram);
    send_bare(&f->client, "x");
    assert_closes_without_response(&f->client);
}

/* The bytes behind the last token were once measured as a token, which may be shorter than a request header.
 */
TEST(test_empty_frame_behind_last_bare_token_closes)
{
    enum { LENGTH_SIZE = 4 };
    struct fixture *f = *state;
    struct scram_client scram;
    unsigned char frames[SASL_CLIENT_TEXT_SIZE + 2 * LENGTH_SIZE] = {0};
    start_bare_exchange(&f->client, &scram);
    scram_client_prove(&scram, test_password("alice"));
    size_t size = strlen(scram.final);
    store_be32(frames, (uint32_t)size);
    memcpy(frames + LENGTH_SIZE, scram.final, size);
    kafka_client_send_bytes(&f->client, frames, size + 2 * LENGTH_SIZE);
    kafka_client_wait_frame(&f->client);
    assert_closes_without_response(&f->client);
}

/* ---- re-authentication ---- */

/* Lesson: a session stayed usable after its credential had expired, because only a request checked that. */
TEST(test_idle_session_closes_at_expiry_unless_renewed)
{
    struct fixture *f = *state;
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
    run_loop_for(f->cluster.env, LIFETIME_MS - 5000);
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
    assert_int_equal(f->client.lifetime_ms, LIFETIME_MS);
    run_loop_for(f->cluster.env, LIFETIME_MS - 1000);
    assert_is_served(&f->client);
    assert_closes_without_response(&f->client);
    assert_int_equal(local_nodes_metric(&f->cluster, 0, "flotilla_sessions_ended_total{reason=\"expired\"}"),
                     1);
}

/* Java sends the handshake behind its requests in flight, and other clients continue to send requests. */
TEST(test_requests_are_served_during_renewal)
{
    struct fixture *f = *state;
    struct kafka_client *c = &f->client;
    const struct kafka_sasl_handshake_request handshake = {kafka_string_of("SCRAM-SHA-256")};
    struct kafka_sasl_handshake_response handshake_response;
    struct kafka_produce_response produce_response;
    struct scram_client scram;
    struct bytes batch = {0};
    assert_int_equal(kafka_client_login(c, LOCAL_NODES_ADMIN, NULL), KAFKA_ERR_NONE);
    kafka_client_ensure_topic(c, "orders");

    make_batch(&batch, "value", 1, 0);
    int32_t produce_id = kafka_client_send_batch(c, 9, "orders", &batch, -1);
    int32_t handshake_id = kafka_client_send(c, KAFKA_API_SASL_HANDSHAKE, 1, &handshake);
    bytes_close(&batch);
    kafka_client_wait(c, produce_id, KAFKA_API_PRODUCE, 9, &produce_response);
    kafka_client_wait(c, handshake_id, KAFKA_API_SASL_HANDSHAKE, 1, &handshake_response);
    assert_int_equal(handshake_response.error_code, KAFKA_ERR_NONE);
    assert_is_served(c);

    scram_client_start(&scram, SCRAM_SHA_256, LOCAL_NODES_ADMIN);
    struct kafka_sasl_authenticate_response m =
        kafka_client_authenticate(c, scram.first, strlen(scram.first));
    scram_client_receive(&scram, m.auth_bytes.data, (size_t)m.auth_bytes.size);
    assert_is_served(c);
    scram_client_prove(&scram, test_password(LOCAL_NODES_ADMIN));
    assert_int_equal(kafka_client_authenticate(c, scram.final, strlen(scram.final)).error_code,
                     KAFKA_ERR_NONE);
    assert_is_served(c);
}

TEST(test_renewal_fails_with_another_user_or_mechanism)
{
    struct fixture *f = *state;
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
    assert_int_equal(kafka_client_login(&f->client, LOCAL_NODES_ADMIN, NULL),
                     KAFKA_ERR_SASL_AUTHENTICATION_FAILED);
    assert_closes_without_response(&f->client);

    reconnect(f);
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
    assert_int_equal(kafka_client_handshake(&f->client, 1, "SCRAM-SHA-512"), KAFKA_ERR_ILLEGAL_SASL_STATE);
    assert_closes_without_response(&f->client);
}

/* ---- a node that is starting ---- */

static void send_first_token(struct fixture *f)
{
    struct scram_client scram;
    scram_client_start(&scram, SCRAM_SHA_256, "alice");
    const struct kafka_sasl_authenticate_request request = {
        {(const unsigned char *)scram.first, (int32_t)strlen(scram.first)}};
    assert_int_equal(kafka_client_handshake(&f->client, 1, "SCRAM-SHA-256"), KAFKA_ERR_NONE);
    kafka_client_send(&f->client, KAFKA_API_SASL_AUTHENTICATE, 2, &request);
}

TEST_WITH(test_restarted_node_closes_without_error_until_it_has_the_users, set_up_three, tear_down)
{
    struct fixture *f = *state;
    struct client admin;
    for (unsigned i = 0; i < 3; i++)
        local_nodes_stop_node(&f->cluster, i, false);
    local_nodes_start_node(&f->cluster, 0);
    reconnect(f);
    send_first_token(f);
    assert_closes_without_response(&f->client);

    local_nodes_start_node(&f->cluster, 1);
    local_nodes_connect(&f->cluster, 0, &admin);
    client_close(&admin);
    reconnect(f);
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
}

TEST_WITH(test_login_waits_for_node_that_is_about_to_be_ready, set_up_three, tear_down)
{
    struct fixture *f = *state;
    local_nodes_stop_node(&f->cluster, 0, false);
    local_nodes_start_node(&f->cluster, 0);
    reconnect(f);
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
}

/* ---- other modes ---- */

TEST_WITH(test_permissive_node_serves_anonymous_clients_and_checks_logins, set_up_permissive, tear_down)
{
    struct fixture *f = *state;
    assert_is_served(&f->client);
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_ILLEGAL_SASL_STATE);
    reconnect(f);
    assert_int_equal(kafka_client_login(&f->client, "alice", "wrong"), KAFKA_ERR_SASL_AUTHENTICATION_FAILED);
    assert_closes_without_response(&f->client);
    reconnect(f);
    assert_int_equal(kafka_client_login(&f->client, "alice", NULL), KAFKA_ERR_NONE);
    assert_int_equal(f->client.lifetime_ms, 0);
    assert_is_served(&f->client);
}

TEST_WITH(test_open_node_reports_illegal_state_and_continues, set_up_open, tear_down)
{
    struct fixture *f = *state;
    assert_int_equal(kafka_client_handshake(&f->client, 1, "SCRAM-SHA-256"), KAFKA_ERR_ILLEGAL_SASL_STATE);
    assert_int_equal(kafka_client_authenticate(&f->client, "", 0).error_code, KAFKA_ERR_ILLEGAL_SASL_STATE);
    assert_is_served(&f->client);
}
