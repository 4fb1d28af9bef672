/* Tests the limits on all of a user's memory. tests/hostile compares them with the heap. */
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/common/user_stop.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { MIB = 1 << 20, USER_BYTES = 2 * MIB, CLIENTS = 12, GROUPS = 600 };

static struct access_node node;
static struct kafka_client clients[CLIENTS];

static void adjust(struct node_config *config)
{
    config->clients_bytes = 2 * MIB;
}

static int set_up(void **)
{
    access_node_open(&node, unit_seed(), adjust);
    limit_override(node.cluster.env, LIMIT_USER_BYTES, USER_BYTES);
    return 0;
}

static int tear_down(void **)
{
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_pools_of_bytes_share_one_budget)
{
    const struct session alice = access_node_session(&node, "alice", "10.0.0.7:1");
    const struct session bob = access_node_session(&node, "bob", "10.0.0.7:1");
    struct fair_hold holds[5] = {0};
    assert_true(session_take(&alice, POOL_CLIENT_STATE_BYTES, USER_BYTES, &holds[0]));
    assert_false(session_take(&alice, POOL_SCHEMA_BYTES, MIB, &holds[1]));
    assert_non_null(strstr(session_pool_message(&alice, POOL_SCHEMA_BYTES), "user_bytes"));
    assert_true(session_take(&alice, POOL_SCHEMA_BYTES, 100, &holds[1]));
    assert_true(session_take(&alice, POOL_CONSUMERS, 30000, &holds[2]));
    assert_true(session_take(&bob, POOL_SCHEMA_BYTES, MIB, &holds[3]));
    fair_hold_close(&holds[0]);
    assert_true(session_take(&alice, POOL_SCHEMA_BYTES, MIB, &holds[4]));
    for (unsigned i = 0; i < 5; i++)
        fair_hold_close(&holds[i]);
}

TEST(test_user_who_waits_for_the_budget_is_named)
{
    const struct session alice = access_node_session(&node, "alice", "10.0.0.7:1");
    const char *users[LIMIT_NAMED_USERS];
    struct fair_hold hold = {0};
    assert_true(session_take(&alice, POOL_PUBLISH_BYTES, USER_BYTES, &hold));
    assert_true(fair_hold_must_wait(&hold, 0, false));
    assert_int_equal(limit_users_at_share(node.cluster.env, LIMIT_USER_BYTES, false, users), 1);
    assert_string_equal(users[0], "alice");
    fair_hold_close(&hold);
}

TEST(test_connections_beyond_the_budget_are_rejected)
{
    struct client first, second, bob;
    limit_override(node.cluster.env, LIMIT_USER_BYTES, 1024);
    access_node_connect(&node, &first, "alice");
    access_node_connect(&node, &bob, "bob");
    const struct session alice = access_node_session(&node, "alice", "10.0.0.7:1");
    assert_false(session_take_connection(&alice, 1024, &(struct fair_hold){0}, NULL));
    assert_non_null(strstr(session_pool_message(&alice, POOL_CONNECTIONS), "user_bytes"));
    client_close(&first);
    access_node_connect(&node, &second, "alice");
    client_close(&second);
    client_close(&bob);
}

/* Makes each client ask for a response of 600 KB, without reading it. */
static void flood(void)
{
    static struct kafka_string names[GROUPS];
    struct kafka_find_coordinator_request request = kafka_find_coordinator_request_default;
    SET_ITEMS(request.coordinator_keys, names, GROUPS);
    static char name[1001];
    for (unsigned i = 0; i < GROUPS; i++)
        names[i] = kafka_string_of(memset(name, 'g', sizeof(name) - 1));
    for (struct kafka_client *c = clients; c < clients + CLIENTS; c++)
        access_node_connect_kafka(&node, c, "alice");
    for (struct kafka_client *c = clients; c < clients + CLIENTS; c++) {
        env_stream_read_stop(c->wire.stream);
        kafka_client_send(c, KAFKA_API_FIND_COORDINATOR, 4, &request);
    }
    run_loop_for(node.cluster.env, 1000);
    assert_in_range(node.cluster.nodes[0]->server.output_pool.used, MIB / 2, 2 * USER_BYTES);
}

TEST(test_stopped_user_gets_every_response_once_it_reads)
{
    flood();
    for (struct kafka_client *c = clients; c < clients + CLIENTS; c++)
        env_stream_read_resume(c->wire.stream);
    for (struct kafka_client *c = clients; c < clients + CLIENTS; c++)
        kafka_client_wait_frame(c);
    assert_int_equal(node.cluster.nodes[0]->server.output_pool.used, 0);
    for (struct kafka_client *c = clients; c < clients + CLIENTS; c++)
        kafka_client_close(c);
}

TEST(test_stop_ends_by_closing_only_stalled_connections)
{
    struct client idle;
    access_node_connect(&node, &idle, "alice");
    flood();
    run_loop_for(node.cluster.env, 3 * USER_STOP_TIMEOUT_MS);
    client_ping(&idle);
    client_close(&idle);
    for (struct kafka_client *c = clients; c < clients + CLIENTS; c++)
        kafka_client_close(c);
}

TEST(test_attached_queues_beyond_the_budget_are_rejected_until_one_is_deleted)
{
    struct client alice;
    uint8_t id[16];
    create_topic(&node.admin, "t", 8, 1, id);
    limit_override(node.cluster.env, LIMIT_USER_ENTRY_BYTES, 96 * 1024);
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_QUEUE, ACL_WILDCARD));
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "t"));
    access_node_connect(&node, &alice, "alice");
    assert_int_equal(client_run(&alice, NULL, "putQueue", "{'queue': 'a', 'settings': {'topic': 't'}}"), 0);
    assert_int_equal(client_run(&alice, NULL, "putQueue", "{'queue': 'b', 'settings': {'topic': 't'}}"),
                     ERR_TOO_LARGE);
    assert_non_null(strstr(alice.message, "user_entry_bytes"));
    assert_int_equal(client_run(&alice, NULL, "deleteQueue", "{'queue': 'a'}"), 0);
    run_loop_for(node.cluster.env, 6000);
    assert_int_equal(client_run(&alice, NULL, "putQueue", "{'queue': 'b', 'settings': {'topic': 't'}}"), 0);
    client_close(&alice);
}

TEST(test_partitions_are_rejected_if_attached_queues_would_exceed_the_budget)
{
    struct client alice;
    uint8_t id[16];
    create_topic(&node.admin, "t", 1, 1, id);
    limit_override(node.cluster.env, LIMIT_USER_ENTRY_BYTES, 76 * 1024);
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_QUEUE, ACL_WILDCARD));
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_TOPIC, "t"));
    access_node_connect(&node, &alice, "alice");
    assert_int_equal(client_run(&alice, NULL, "putQueue", "{'queue': 'a', 'settings': {'topic': 't'}}"), 0);
    assert_int_equal(client_run(&node.admin, NULL, "putQueue", "{'queue': 'b', 'settings': {'topic': 't'}}"),
                     0);
    assert_int_equal(client_run(&alice, NULL, "alterTopic", "{'topic': 't', 'partitions': 4}"), 0);
    assert_int_equal(client_run(&alice, NULL, "alterTopic", "{'topic': 't', 'partitions': 5}"),
                     ERR_INVALID_PARTITIONS);
    assert_non_null(strstr(alice.message, "user_entry_bytes"));
    assert_int_equal(client_run(&node.admin, NULL, "alterTopic", "{'topic': 't', 'partitions': 5}"), 0);
    client_close(&alice);
}

TEST(test_large_batch_waits_until_the_previous_one_is_sent)
{
    enum { RECORDS = 60000 };
    static const char prefix[] = "0123456789012345678901234567890123456789";
    struct client stalled;
    uint8_t id[16];
    limit_override(node.cluster.env, LIMIT_USER_BYTES, 0);
    create_configured_topic(&node.admin, "t", 1, 1, "'max.message.bytes': '8000000'", id);
    assert_int_equal(produce(&node.admin, id, 0, prefix, RECORDS, -1, NULL), 0);
    run_loop_for(node.cluster.env, 30000); /* The batch leaves the cache. */
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.max_bytes = 1;
    access_node_connect(&node, &stalled, LOCAL_NODES_ADMIN);
    env_stream_read_stop(stalled.wire.stream);
    client_send(&stalled, FRAME_FETCH, &request.base, NULL, 0);
    client_send(&stalled, FRAME_FETCH, &request.base, NULL, 0);
    run_loop_for(node.cluster.env, 200);
    assert_in_range(node.cluster.nodes[0]->server.output_pool.used, 2 * MIB, 5 * MIB);
    env_stream_read_resume(stalled.wire.stream);
    for (unsigned i = 0; i < 2; i++) {
        struct received *r = client_wait_type(&stalled, FRAME_FETCH);
        assert_in_range(r->payload.size, RECORDS * sizeof(prefix), 4 * MIB);
        received_free(r);
    }
    client_close(&stalled);
}

static unsigned writes_of_last_connection(void)
{
    struct connection *c =
        LIST_ITEM(list_last(&node.cluster.nodes[0]->server.connections), struct connection, node);
    unsigned writes = 0;
    LIST_FOR_EACH (link, &c->writes)
        writes++;
    return writes;
}

TEST(test_small_responses_to_a_blocked_stream_share_their_writes)
{
    enum { BLOCKING_PINGS = 20000, PINGS = 200 };
    const Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
    struct client alice;
    access_node_connect(&node, &alice, "alice");
    env_stream_read_stop(alice.wire.stream);
    for (unsigned i = 0; i < BLOCKING_PINGS; i++)
        client_send(&alice, FRAME_PING, &ping.base, NULL, 0);
    run_loop_for(node.cluster.env, 1000);
    const unsigned blocked = writes_of_last_connection();
    assert_in_range(blocked, 1, 4);
    for (unsigned i = 0; i < PINGS; i++) {
        client_send(&alice, FRAME_PING, &ping.base, NULL, 0);
        run_loop_for(node.cluster.env, 1);
    }
    assert_in_range(writes_of_last_connection(), blocked, blocked + 1);
    env_stream_read_resume(alice.wire.stream);
    run_loop_for(node.cluster.env, 100);
    received_free(client_wait(&alice, alice.correlation));
    client_close(&alice);
}
