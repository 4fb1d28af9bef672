/* Tests the limits on connections that have not logged in, on a simulated node. */
#include "node/app/node_internal.h"
#include "node/frontend/common/connection.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum {
    MAX_CONNECTIONS = 80,
    TOTAL_LIMIT = MAX_CONNECTIONS / 2,
    HOST_LIMIT = TOTAL_LIMIT / 2,
    BURST = 2000,
    CLIENTS_BYTES = 8 * 1024 * 1024,
    SETTLE_MS = 200, /* Simulated time in which the node has handled everything that was sent. */
};

static void adjust(struct node_config *config)
{
    config->max_connections = MAX_CONNECTIONS;
    config->clients_bytes = CLIENTS_BYTES;
}

static int set_up(void **state)
{
    static const char *const users[] = {NULL};
    static struct local_nodes cluster;
    local_nodes_open_with_users(*state = &cluster, 1, 1, users, adjust);
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

/* The memory for clients limits the connections before their login. */
static void fit_burst(struct node_config *config)
{
    config->clients_bytes = 64 * CLIENTS_BYTES;
}

static int set_up_for_burst(void **state)
{
    static const char *const users[] = {NULL};
    static struct local_nodes cluster;
    local_nodes_open_with_users(*state = &cluster, 1, 1, users, fit_burst);
    return 0;
}

static void open_kafka(struct local_nodes *cluster, struct kafka_client *c)
{
    kafka_client_open(c, cluster->env, node_kafka_port(cluster->nodes[0]));
}

static void assert_closed_soon(struct kafka_client *c)
{
    run_loop_for(c->wire.env, 1000);
    assert_true(c->wire.ended);
    kafka_client_close(c);
}

/* ---- one connection ---- */

/* Lesson: the broker allocated the size that a client announced before its login. */
TEST(test_large_frame_closes_before_login_and_is_accepted_after)
{
    enum { SIZE = PRELOGIN_FRAME_MAX_SIZE + 1 };
    struct local_nodes *cluster = *state;
    static unsigned char frame[SIZE];
    struct kafka_client kafka;
    struct client native;

    store_be32(frame, SIZE - 4);
    open_kafka(cluster, &kafka);
    kafka_client_send_bytes(&kafka, frame, 12);
    assert_closed_soon(&kafka);

    frame_head_encode(frame, FRAME_PING, 0, 77, 0, SIZE - FRAME_HEAD_SIZE);
    client_start(&native, cluster->env, node_client_port(cluster->nodes[0]));
    client_send_bytes(&native, frame, FRAME_HEAD_SIZE);
    client_wait_rejection(&native, ERR_TOO_LARGE);
    client_close(&native);

    local_nodes_connect(cluster, 0, &native);
    client_send_bytes(&native, frame, SIZE);
    received_free(client_wait(&native, 77));
    client_close(&native);
}

/* Lesson: compressed data was expanded before the login. Only the handler of Produce decompresses. */
TEST(test_no_other_kafka_api_is_decoded_before_login)
{
    struct local_nodes *cluster = *state;
    for (size_t i = 0; i < kafka_api_count(); i++) {
        const struct kafka_api *api = kafka_api_at(i);
        _Alignas(max_align_t) unsigned char request[1024] = {0};
        char metric[96];
        struct kafka_client c;
        if (api->key == KAFKA_API_API_VERSIONS || api->key == KAFKA_API_SASL_HANDSHAKE ||
            api->key == KAFKA_API_SASL_AUTHENTICATE)
            continue;
        assert_true(kafka_message_size(KAFKA_REQUEST, api->key) <= sizeof(request));
        open_kafka(cluster, &c);
        kafka_client_send(&c, api->key, api->newest_version, request);
        run_loop_for(cluster->env, SETTLE_MS);
        assert_true(c.wire.ended);
        assert_int_equal(c.input.size, 0);
        kafka_client_close(&c);
        snprintf(metric, sizeof(metric), "flotilla_kafka_requests_total{api=\"%s\"}", api->name);
        assert_int_equal(local_nodes_metric(cluster, 0, metric), 0);
    }
}

/* Lesson: a small message decoded to a large one. Each unknown field takes 2 bytes here, and 50 in memory. */
TEST(test_message_that_expands_is_rejected_before_login)
{
    enum { HEADER_SIZE = 60000 };
    struct local_nodes *cluster = *state;
    static unsigned char frame[FRAME_HEAD_SIZE + HEADER_SIZE];
    struct client c;
    frame_head_encode(frame, FRAME_AUTHENTICATE, 0, 77, HEADER_SIZE, 0);
    memset(frame + FRAME_HEAD_SIZE, 15 << 3, HEADER_SIZE);
    client_start(&c, cluster->env, node_client_port(cluster->nodes[0]));
    client_send_bytes(&c, frame, sizeof(frame));
    struct received *r = client_wait(&c, 77);
    Flotilla__PingResponse *m = received_unpack(r, &flotilla__ping_response__descriptor);
    assert_non_null(strstr(m->status->message, "malformed"));
    flotilla__ping_response__free_unpacked(m, NULL);
    received_free(r);
    client_close(&c);
}

TEST(test_pipelined_requests_close_before_output_piles_up)
{
    struct kafka_client c;
    open_kafka(*state, &c);
    for (unsigned i = 0; i <= PRELOGIN_FRAMES_MAX; i++)
        kafka_client_send(&c, KAFKA_API_API_VERSIONS, 0, &kafka_api_versions_request_default);
    assert_closed_soon(&c);
    assert_int_equal(local_nodes_metric(*state, 0, "flotilla_prelogin_closed_total{reason=\"excess\"}"), 1);
}

/* The frame limit once closed this connection, and the handling of the bad frame then started a timer in its
 * freed memory. */
TEST(test_bad_frame_at_the_frame_limit_closes_only_once)
{
    static const unsigned char bad_length[4] = {0};
    struct local_nodes *cluster = *state;
    struct kafka_client c;
    open_kafka(cluster, &c);
    for (unsigned i = 0; i < PRELOGIN_FRAMES_MAX; i++)
        kafka_client_send(&c, KAFKA_API_API_VERSIONS, 0, &kafka_api_versions_request_default);
    kafka_client_send_bytes(&c, bad_length, sizeof(bad_length));
    assert_closed_soon(&c);
    run_loop_for(cluster->env, CONNECTION_STALL_TIMEOUT_MS);
    assert_int_equal(local_nodes_metric(cluster, 0, "flotilla_prelogin_closed_total{reason=\"excess\"}"), 0);
}

TEST(test_deadline_is_not_extended_by_activity_and_ends_with_login)
{
    struct local_nodes *cluster = *state;
    struct kafka_client silent, slow, logged_in;
    open_kafka(cluster, &silent);
    open_kafka(cluster, &slow);
    open_kafka(cluster, &logged_in);
    run_loop_for(cluster->env, PRELOGIN_TIMEOUT_MS - 500);
    assert_int_equal(kafka_client_handshake(&slow, 1, "SCRAM-SHA-256"), KAFKA_ERR_NONE);
    assert_int_equal(kafka_client_login(&logged_in, LOCAL_NODES_ADMIN, NULL), KAFKA_ERR_NONE);
    assert_closed_soon(&silent);
    assert_closed_soon(&slow);
    assert_false(logged_in.wire.ended);
    kafka_client_close(&logged_in);
}

/* ---- many connections ---- */

/* Idle connections from one host. */
struct crowd {
    struct env *env;
    unsigned count;
    struct wire wires[BURST];
};

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    static unsigned char space[64];
    (void)data;
    *into = space;
    *size = sizeof(space);
}

static void on_read(void *data, ssize_t n)
{
    if (n < 0)
        wire_ended(data, (int)n);
}

static void on_connected(void *data, struct env_stream *stream, int status)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    assert_int_equal(status, 0);
    env_stream_read_start(stream, &callbacks, data);
}

/* `host` is the name of a new host, or NULL for the node's own, from which the test clients connect. */
static void crowd_open(struct crowd *crowd, struct local_nodes *cluster, const char *host, unsigned count)
{
    crowd->env = host != NULL ? sim_host_env(sim_host_create(cluster->sim, host)) : cluster->env;
    crowd->count = count;
    for (struct wire *w = crowd->wires; w < crowd->wires + count; w++) {
        *w = (struct wire){.env = crowd->env};
        assert_int_equal(env_connect(w->env, sim_host_name(cluster->hosts[0]),
                                     node_kafka_port(cluster->nodes[0]), UINT32_MAX, &w->stream, on_connected,
                                     w),
                         0);
    }
    run_loop_for(cluster->env, SETTLE_MS);
}

/* Closes the crowd, and returns how many of its connections the node had left open. */
static unsigned crowd_close(struct crowd *crowd)
{
    unsigned open = 0;
    for (unsigned i = 0; i < crowd->count; i++)
        open += !crowd->wires[i].ended;
    for (unsigned i = 0; i < crowd->count; i++)
        wire_close(&crowd->wires[i]);
    return open;
}

static void assert_new_client_logs_in(struct local_nodes *cluster)
{
    struct kafka_client c;
    open_kafka(cluster, &c);
    assert_int_equal(kafka_client_login(&c, LOCAL_NODES_ADMIN, NULL), KAFKA_ERR_NONE);
    kafka_client_close(&c);
}

TEST(test_flood_from_one_address_displaces_only_its_own_connections)
{
    static struct crowd bystanders, flood;
    crowd_open(&bystanders, *state, "other", HOST_LIMIT);
    crowd_open(&flood, *state, "attacker", 3 * TOTAL_LIMIT);
    assert_int_equal(local_nodes_metric(*state, 0, "flotilla_prelogin_connections"), TOTAL_LIMIT);
    assert_int_equal(crowd_close(&bystanders), HOST_LIMIT);
    assert_int_equal(crowd_close(&flood), HOST_LIMIT);
}

TEST(test_flood_from_many_addresses_spares_old_and_new_clients)
{
    static const char *const hosts[] = {"a", "b", "c", "d", "e", NULL};
    static struct crowd floods[6];
    struct client logged_in;
    local_nodes_connect(*state, 0, &logged_in);
    for (unsigned i = 0; i < 6; i++)
        crowd_open(&floods[i], *state, hosts[i], TOTAL_LIMIT);
    assert_int_equal(local_nodes_metric(*state, 0, "flotilla_prelogin_connections"), TOTAL_LIMIT);
    assert_new_client_logs_in(*state);
    client_ping(&logged_in);
    client_close(&logged_in);
    for (unsigned i = 0; i < 6; i++)
        crowd_close(&floods[i]);
}

/* If every new connection displaced the oldest one, no client of a large burst would ever finish. */
TEST(test_early_client_finishes_login_during_burst_from_its_address)
{
    static struct crowd burst;
    struct kafka_client early;
    open_kafka(*state, &early);
    crowd_open(&burst, *state, NULL, 3 * TOTAL_LIMIT);
    assert_int_equal(kafka_client_login(&early, LOCAL_NODES_ADMIN, NULL), KAFKA_ERR_NONE);
    kafka_client_close(&early);
    crowd_close(&burst);
}

/* A client host that had to advance all logins in step could finish none of them before the deadline. */
TEST_WITH(test_burst_from_one_address_is_served_gradually_and_newest_first, set_up_for_burst,
          local_nodes_tear_down)
{
    static const unsigned char api_versions[] = {0, 0, 0, 10, 0, KAFKA_API_API_VERSIONS, 0, 0, 0,
                                                 0, 0, 1, 0,  0};
    struct local_nodes *cluster = *state;
    static struct crowd burst;
    crowd_open(&burst, cluster, NULL, BURST);
    for (unsigned i = 0; i < BURST; i++)
        wire_send(&burst.wires[i], slice_copy(api_versions, sizeof(api_versions)));
    run_loop_for(cluster->env, SETTLE_MS);
    assert_in_range(local_nodes_metric(cluster, 0, "flotilla_kafka_requests_total{api=\"ApiVersions\"}"),
                    PRELOGIN_WINDOW, PRELOGIN_WINDOW + 2 * SETTLE_MS / PRELOGIN_START_INTERVAL_MS);
    assert_new_client_logs_in(cluster);
    assert_int_equal(crowd_close(&burst), BURST);
}

TEST(test_idle_connections_cannot_take_the_last_slots)
{
    enum { LOGGED_IN = MAX_CONNECTIONS - 10 };
    struct local_nodes *cluster = *state;
    static struct client clients[LOGGED_IN];
    static struct crowd flood;
    cluster->nodes[0]->server.overflow_max = 2; /* In proportion to max-connections. */
    /* The one user stands for several. */
    fair_pool_resize(sessions_pool(&cluster->nodes[0]->service.sessions, POOL_CONNECTIONS),
                     2 * MAX_CONNECTIONS);
    for (unsigned i = 0; i < LOGGED_IN; i++)
        local_nodes_connect(cluster, 0, &clients[i]);
    crowd_open(&flood, cluster, "attacker", TOTAL_LIMIT);
    assert_new_client_logs_in(cluster);
    crowd_close(&flood);
    for (unsigned i = 0; i < LOGGED_IN; i++) {
        assert_false(clients[i].wire.ended);
        client_close(&clients[i]);
    }
}

TEST(test_partial_frames_hold_limited_memory)
{
    struct local_nodes *cluster = *state;
    static struct crowd crowd;
    static unsigned char start[PRELOGIN_FRAME_MAX_SIZE / 2];
    store_be32(start, PRELOGIN_FRAME_MAX_SIZE - 4);
    crowd_open(&crowd, cluster, "attacker", HOST_LIMIT);
    for (unsigned i = 0; i < crowd.count; i++)
        wire_send(&crowd.wires[i], slice_copy(start, sizeof(start)));
    run_loop_for(cluster->env, SETTLE_MS);
    assert_in_range(cluster->nodes[0]->server.pool.held_bytes, 1, CLIENTS_BYTES / 8);
    assert_new_client_logs_in(cluster);
    assert_int_equal(crowd_close(&crowd), CLIENTS_BYTES / 8 / PRELOGIN_FRAME_MAX_SIZE);
}
