/* Tests that a node which has not applied a revocation withholds the messages that were published after it.
 * Alice loses her rights, and Bob keeps his. */
#include "node/app/node_internal.h"
#include "node/cluster/recovery/recovery.h"
#include "node/consensus/consensus_internal.h"
#include "node/consensus/raft_group_internal.h"
#include "node/rpc/access_order.h"
#include "proto/schema/client_queues.pb-c.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/protocols/nats_client.h"

#include "tests/runner/c_test.h"

#define SECRET "topsecret"

enum { QUEUE, FETCH, SUBSCRIPTION, NATIVE_PATHS, ALL_PATHS = (4 << NATIVE_PATHS) - 1 };

struct subscriber {
    struct client native[NATIVE_PATHS];
    struct nats_client nats, stream;
};

static struct access_node node;
static uint8_t topic_id[16], stream_id[16];
static char stream[2]; /* A topic on another node. */
static uint32_t partition;
static unsigned lagging; /* The index of the readers' node, which leads `partition`. */

static void open_reader(struct subscriber *r, char *user)
{
    Flotilla__Queues__ReceiveRequest receive = FLOTILLA__QUEUES__RECEIVE_REQUEST__INIT;
    Flotilla__SubscribeRequest subscribe = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    Flotilla__FetchRequest fetch = FLOTILLA__FETCH_REQUEST__INIT;
    assert_int_equal(client_run(&node.admin, NULL, "putQueue", "{'queue':'%s'}", user), 0);
    for (int i = 0; i < NATIVE_PATHS; i++)
        local_nodes_connect_as(&node.cluster, lagging, &r->native[i], user);
    receive.vhost = (char[]){"/"};
    receive.queue = user;
    receive.prefetch = 9;
    fetch.topic_id = subscribe.topic_id = topic_id_field(topic_id);
    fetch.partition = subscribe.partition = partition;
    subscribe.subscription = fetch.min_bytes = 1;
    subscribe.credit_bytes = fetch.max_bytes = 10000;
    fetch.max_wait_ms = 30000;
    client_send(&r->native[QUEUE], FRAME_QUEUE_RECEIVE, &receive.base, NULL, 0);
    client_send(&r->native[FETCH], FRAME_FETCH, &fetch.base, NULL, 0);
    client_send(&r->native[SUBSCRIPTION], FRAME_SUBSCRIBE, &subscribe.base, NULL, 0);
    nats_client_open(&r->nats, &node.cluster, lagging, user);
    nats_client_send(&r->nats, "SUB news 1\r\n");
    char subject[64], body[400];
    sprintf(subject, "$JS.API.CONSUMER.CREATE.%s.%s", stream, user);
    sprintf(
        body,
        "{\"stream_name\":\"%s\",\"config\":{\"name\":\"%s\",\"deliver_subject\":\"_INBOX.%s\","
        "\"ack_policy\":\"none\",\"flow_control\":true,\"idle_heartbeat\":5000000000,\"mem_storage\":true}}",
        stream, user, user);
    nats_client_open(&r->stream, &node.cluster, lagging, user);
    nats_client_send(&r->stream, "SUB _INBOX.%s 1\r\n", user);
    assert_null(strstr(nats_client_request(&r->stream, subject, NULL, body), "error"));
    run_loop_for(node.cluster.env, 500);
}

static unsigned has_secret(const void *data, size_t size)
{
    return size > 0 && memmem(data, size, SECRET, strlen(SECRET)) != NULL;
}

/* Closes the reader, and returns a bit for each path that has delivered the secret. */
static unsigned close_reader(struct subscriber *r)
{
    unsigned paths = has_secret(r->nats.input.data, r->nats.input.size) << NATIVE_PATHS;
    paths |= has_secret(r->stream.input.data, r->stream.input.size) << (NATIVE_PATHS + 1);
    nats_client_close(&r->nats);
    nats_client_close(&r->stream);
    for (int i = 0; i < NATIVE_PATHS; i++) {
        LIST_FOR_EACH (at, &r->native[i].received) {
            const struct received *frame = LIST_ITEM(at, struct received, node);
            paths |= has_secret(frame->payload.data, frame->payload.size) << i;
        }
        client_close(&r->native[i]);
    }
    return paths;
}

static void add_rules(const char *principal, enum acl_permission permission)
{
    const struct acl rules[] = {{ACL_TOPIC, ACL_LITERAL, "*", principal, "*", ACL_ALL, permission},
                                {ACL_QUEUE, ACL_LITERAL, "*", principal, "*", ACL_ALL, permission},
                                {ACL_SUBJECT, ACL_LITERAL, "news", principal, "*", ACL_ALL, permission}};
    access_node_add_rules(&node, rules, 3);
}

static bool is_lagging, is_sabotaged;

void __real_admission_receive(struct raft_group *g, struct message *message);
void __wrap_admission_receive(struct raft_group *g, struct message *message);
bool __real_rpc_access_is_behind(const struct rpc *rpc);
bool __wrap_rpc_access_is_behind(const struct rpc *rpc);

/* The lagging node gets everything except the metadata log. */
void __wrap_admission_receive(struct raft_group *g, struct message *message)
{
    if (is_lagging && g == consensus_group(node.cluster.nodes[lagging]->consensus, METADATA_GROUP_ID))
        message_clear(message);
    else
        __real_admission_receive(g, message);
}

bool __wrap_rpc_access_is_behind(const struct rpc *rpc)
{
    return !is_sabotaged && __real_rpc_access_is_behind(rpc);
}

static struct subscriber alice, bob;

/* Returns true if Alice finds a new record of the lagging node by a trace. */
static bool is_traced(struct client *producer)
{
    struct client c;
    json_t *result;
    assert_int_equal(
        client_run(producer, NULL, "produceRecord",
                   "{'topic':'t','partition':%u,'value':'v','headers':{'correlation-id':'traced'}}",
                   partition),
        0);
    local_nodes_connect_as(&node.cluster, lagging, &c, "alice");
    assert_int_equal(client_run(&c, &result, "getTrace", "{'id':'traced'}"), 0);
    bool is_found = json_array_size(json_object_get(result, "messages")) > 0;
    json_decref(result);
    client_close(&c);
    return is_found;
}

static void revoke_and_publish(void)
{
    static const char *const users[] = {"alice", "bob", NULL};
    struct nats_client publisher;
    struct client producer;
    local_nodes_open_with_users(&node.cluster, unit_seed(), 3, users, nats_enable);
    local_nodes_connect(&node.cluster, 0, &node.admin);
    add_rules("User:*", ACL_ALLOW);
    create_topic(&node.admin, "t", 3, 1, topic_id);
    lagging = cluster_controller(node.cluster.nodes[0]->cluster) == 3 ? 1 : 2;
    for (partition = 0; find_leader(&node.admin, "t", partition, 0) != lagging + 1;)
        partition++;
    for (stream[0] = 'a';; stream[0]++) {
        char settings[32];
        sprintf(settings, "'subjects':'%s'", stream);
        create_configured_topic(&node.admin, stream, 1, 1, settings, stream_id);
        if (find_leader(&node.admin, stream, 0, 0) != lagging + 1)
            break;
    }
    open_reader(&alice, (char[]){"alice"});
    open_reader(&bob, (char[]){"bob"});
    nats_client_open(&publisher, &node.cluster, 0, LOCAL_NODES_ADMIN);
    local_nodes_connect(&node.cluster, lagging, &producer);

    is_lagging = true;
    add_rules("User:alice", ACL_DENY);
    nats_client_publish(&publisher, stream, NULL, NULL, SECRET);
    nats_client_publish(&publisher, "news", NULL, NULL, SECRET);
    for (int i = 0; i < 2; i++)
        assert_int_equal(
            client_run(&node.admin, NULL, "publishToQueue", "{'queue':'%s','value':'" SECRET "'}", users[i]),
            0);
    assert_int_equal(produce(&producer, topic_id, partition, SECRET, 1, -1, NULL), 0);
    run_loop_for(node.cluster.env, 500);
    assert_int_equal(is_traced(&producer), is_sabotaged);
    nats_client_close(&publisher);
    client_close(&producer);
}

/* Returns the paths on which Alice has received the secret. */
static unsigned catch_up(void)
{
    is_lagging = false;
    run_loop_for(node.cluster.env, 5000);

    assert_int_equal(close_reader(&bob), ALL_PATHS);
    unsigned paths = close_reader(&alice);
    access_node_close(&node);
    return paths;
}

TEST(test_lagging_node_delivers_only_under_the_new_rules)
{
    revoke_and_publish();
    assert_int_equal(catch_up(), 0);
}

static bool is_behind(void)
{
    return rpc_access_is_behind(node.cluster.nodes[lagging]->service.rpc);
}

/* Only the lagging node remains. Stores the ids of the others. */
static void lose_majority(uint32_t lost[2])
{
    revoke_and_publish();
    lost[0] = 1;
    lost[1] = lagging == 1 ? 3 : 2;
    client_close(&node.admin);
    for (int i = 0; i < 2; i++)
        local_nodes_stop_node(&node.cluster, lost[i] - 1, false);
    is_lagging = false;
    run_loop_for(node.cluster.env, 10000);
    assert_true(is_behind());
    assert_int_equal(close_reader(&alice), 0);
}

/* Bob's old subscription must resume, and new readers must work on every path. */
static void expect_deliveries(void)
{
    struct nats_client publisher;
    run_loop_for(node.cluster.env, 15000);
    assert_false(is_behind());
    assert_true(close_reader(&bob) & 1 << SUBSCRIPTION);
    local_nodes_connect(&node.cluster, lagging, &node.admin);
    open_reader(&bob, (char[]){LOCAL_NODES_ADMIN});
    nats_client_open(&publisher, &node.cluster, lagging, LOCAL_NODES_ADMIN);
    nats_client_publish(&publisher, stream, NULL, NULL, SECRET);
    nats_client_publish(&publisher, "news", NULL, NULL, SECRET);
    assert_int_equal(client_run(&node.admin, NULL, "publishToQueue",
                                "{'queue':'" LOCAL_NODES_ADMIN "','value':'" SECRET "'}"),
                     0);
    run_loop_for(node.cluster.env, 2000);
    assert_int_equal(close_reader(&bob), ALL_PATHS);
    nats_client_close(&publisher);
    access_node_close(&node);
}

TEST(test_deliveries_resume_when_the_majority_returns)
{
    uint32_t lost[2];
    lose_majority(lost);
    for (int i = 0; i < 2; i++)
        local_nodes_start_node(&node.cluster, lost[i] - 1);
    expect_deliveries();
}

static void on_recovered(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
    recovery_report_clear(op->data);
}

TEST(test_deliveries_resume_after_a_takeover_with_older_metadata)
{
    uint32_t lost[2];
    struct recovery_report report = {0};
    struct cluster_op op = {.data = &report};
    lose_majority(lost);
    cluster_recover(node.cluster.nodes[lagging]->cluster, &op, lost, 2, &report, on_recovered);
    expect_deliveries();
}

TEST(test_every_path_leaks_if_the_node_ignores_the_version)
{
    is_sabotaged = true;
    revoke_and_publish();
    assert_int_equal(catch_up(), ALL_PATHS);
}
