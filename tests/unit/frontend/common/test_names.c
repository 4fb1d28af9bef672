/* Tests that requests of every protocol, and all operations of the API, pass the gate of
 * node/service/name_gate.h. Node 1 lags, and the changes go through node 2. */
#include "node/api/operations.h"
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/frontend/native/connection/native_connection.h"
#include "proto/util/units.h"
#include "tests/built_protocols.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/protocols/amqp_client.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include "tests/unit/support/protocols/sqs_client.h"
#include "tests/unit/support/protocols/stomp_client.h"
#if HAS_AMQP1
#include "tests/unit/support/protocols/amqp1_client.h"
#endif
#if HAS_PULSAR
#include "tests/unit/support/protocols/pulsar_client.h"
#endif

#include "tests/runner/c_test.h"

#define CHANGE(...) assert_int_equal(client_run(&admin, NULL, __VA_ARGS__), 0)

static struct local_nodes nodes, *const cluster = &nodes;
static struct client admin, native;
static uint64_t outage_ms;
static struct env_timer heal_timer;

static int set_up(void **)
{
    local_nodes_open_simulated(cluster, 1, 3, local_nodes_enable_protocols);
    local_nodes_connect(cluster, 0, &native);
    local_nodes_connect(cluster, 1, &admin);
    return 0;
}

static int tear_down(void **)
{
    sim_heal_all(cluster->sim);
    client_close(&admin);
    client_close(&native);
    local_nodes_close(cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* ---- each protocol ---- */

static void heal(struct env_timer *timer)
{
    (void)timer;
    sim_heal_all(cluster->sim);
}

/* Replaces queue "q" and topic "t" while node 1 is frozen. The node then runs for
 * `outage_ms` before it can learn of that. */
static void change_unnoticed(void)
{
    CHANGE("putQueue", "{'queue': 'q'}");
    (void)client_run(&admin, NULL, "createTopic", "{'name': 't', 'partitions': 1}"); /* It may exist. */
    sim_host_isolate(cluster->hosts[0]);
    sim_host_freeze(cluster->hosts[0]);
    CHANGE("deleteQueue", "{'queue': 'q'}");
    CHANGE("putQueue", "{'queue': 'q'}");
    CHANGE("publishToQueue", "{'queue': 'q', 'value': 'new'}");
    CHANGE("deleteTopic", "{'topic': 't'}");
    CHANGE("createTopic", "{'name': 't', 'partitions': 2}");
    sim_host_thaw(cluster->hosts[0]);
    env_timer_start(cluster->env, &heal_timer, outage_ms * NS_PER_MS, heal);
}

static bool queue_is_gone(void)
{
    return client_run(&admin, NULL, "getQueue", "{'queue': 'q'}") == ERR_UNKNOWN_QUEUE;
}

static bool topic_is_gone(void)
{
    return client_run(&admin, NULL, "getTopic", "{'topic': 't'}") == ERR_UNKNOWN_TOPIC;
}

static bool api_sees_change(void)
{
    change_unnoticed();
    return client_run(&native, NULL, "deleteTopic", "{'topic': 't'}") == 0 && topic_is_gone();
}

static bool kafka_sees_change(void)
{
    struct kafka_client c;
    kafka_client_open(&c, cluster->env, node_kafka_port(cluster->nodes[0]));
    change_unnoticed();
    int16_t error = kafka_client_delete_topic(&c, "t");
    kafka_client_close(&c);
    return error == 0 && topic_is_gone();
}

static bool amqp_sees_change(void)
{
    struct amqp_client c;
    amqp_client_open(&c, cluster->env, node_amqp_port(cluster->nodes[0]), NULL);
    change_unnoticed();
    int code = amqp_client_try(&c, METHOD(QUEUE_DELETE, .queue = TEXT("q")));
    amqp_client_close(&c);
    return code == 0 && queue_is_gone();
}

#if HAS_SQS
static bool sqs_sees_change(void)
{
    struct sqs_client c = {.cluster = cluster};
    change_unnoticed();
    bool has_succeeded = sqs_client_call(&c, "DeleteQueue", "{'QueueUrl': 'q'}")[0] == '\0';
    sqs_client_close(&c);
    return has_succeeded && queue_is_gone();
}
#endif

#if HAS_NATS
/* The stream that node 1 still knows has become a plain topic. */
static bool nats_sees_change(void)
{
    struct nats_client c = {0};
    nats_client_open(&c, cluster, 0, NULL);
    assert_null(
        strstr(nats_client_request(&c, "$JS.API.STREAM.CREATE.t", NULL, "{\"name\":\"t\"}"), "error"));
    change_unnoticed();
    bool is_missing =
        strstr(nats_client_request(&c, "$JS.API.CONSUMER.NAMES.t", NULL, ""), "not found") != NULL;
    nats_client_close(&c);
    return is_missing;
}
#endif

#if HAS_STOMP
static bool stomp_sees_change(void)
{
    struct stomp_client c = {0};
    stomp_client_open(&c, cluster, 0, "");
    assert_string_equal(stomp_client_receive(&c), "CONNECTED");
    change_unnoticed();
    stomp_client_send(&c, "SUBSCRIBE\nid:1\ndestination:/amq/queue/q\n\n");
    bool has_message = strcmp(stomp_client_receive(&c), "MESSAGE") == 0;
    stomp_client_close(&c);
    return has_message;
}
#endif

#if HAS_PULSAR
static bool pulsar_sees_change(void)
{
    struct pulsar_client c = {0};
    Pulsar__Partitions request = PULSAR__PARTITIONS__INIT;
    request.topic = PULSAR_TEXT("t");
    pulsar_client_open(&c, cluster, 0);
    change_unnoticed();
    uint32_t count =
        pulsar_client_call(&c, PULSAR__COMMAND__TYPE__PARTITIONS, &request)->partitions_response->count;
    pulsar_client_close(&c);
    return count == 2;
}
#endif

static const struct probe {
    const char *protocol;
    bool (*sees_change)(void);
} probes[] = {
    {"native", api_sees_change},
    {"kafka", kafka_sees_change},
    {"amqp", amqp_sees_change},
#if HAS_SQS
    {"sqs", sqs_sees_change},
#endif
#if HAS_NATS
    {"nats", nats_sees_change},
#endif
#if HAS_STOMP
    {"stomp", stomp_sees_change},
#endif
#if HAS_PULSAR
    {"pulsar", pulsar_sees_change},
#endif
    {NULL, NULL},
};

static void expect_of_each_protocol(bool sees_change)
{
    for (unsigned i = 0; i < built_protocols.count; i++) {
        const struct protocol *p = built_protocols.items[i];
        const struct probe *probe = probes;
        if (p->transport == TRANSPORT_HTTP_API || p->transport == TRANSPORT_HTTP_ADMIN)
            continue; /* They only run operations of the API. */
        while (probe->protocol != NULL && strcmp(probe->protocol, p->name) != 0)
            probe++;
        if (probe->protocol == NULL)
            fail_msg("add a probe for %s", p->name);
        if (probe->sees_change() != sees_change)
            fail_msg("%s %s the change", p->name, sees_change ? "missed" : "saw");
        run_loop_for(cluster->env, outage_ms + 3000);
        (void)client_run(&admin, NULL, "deleteQueue", "{'queue': 'q'}");
        (void)client_run(&admin, NULL, "deleteTopic", "{'topic': 't'}");
    }
}

TEST(test_each_protocol_on_a_node_that_lags_briefly_sees_the_change)
{
    outage_ms = 20;
    expect_of_each_protocol(true);
}

TEST(test_each_protocol_on_a_node_that_is_cut_off_sees_the_change)
{
    outage_ms = NAMES_PREFERRED_WAIT_MS + 200;
    expect_of_each_protocol(true);
}

TEST(test_each_protocol_without_the_gate_misses_the_change)
{
    outage_ms = 20;
    cluster->env->sabotage = SABOTAGE_NAMES_UNGATED;
    expect_of_each_protocol(false);
}

#if HAS_AMQP1
TEST(test_amqp1_receiver_on_a_node_that_is_cut_off_gets_the_new_queue)
{
    struct amqp1_client c = {0};
    amqp1_client_connect(&c, cluster->env, node_amqp_port(cluster->nodes[0]), NULL);
    outage_ms = NAMES_PREFERRED_WAIT_MS + 200;
    change_unnoticed();
    amqp1_wire_start(&c.out, "test", 0);
    amqp1_wire_attach(&c.out, 0, true, "q");
    amqp1_client_expect(&c, AMQP1_ATTACH, "");
    amqp1_client_expect_nothing(&c, 3000); /* The link to the deleted queue would be detached. */
    amqp1_client_close(&c);
}
#endif

/* ---- without a majority ---- */

static void lose_majority(void)
{
    local_nodes_stop_node(cluster, 1, false);
    local_nodes_stop_node(cluster, 2, false);
}

static void report_missing(struct api_call *call)
{
    json_object_set_new(call->arguments, "has_run", json_true());
    api_fail(call, ERR_NOT_FOUND, NULL);
}

static void store_status(void *data, unsigned status, json_t *body)
{
    (void)body;
    *(unsigned *)data = status;
}

static bool names_definition(const struct api_operation *o)
{
    static const char *const names[] = {"topic", "queue", "exchange", "vhost", "policy", "group", "user"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        if (operation_has_in_path(o, names[i]))
            return true;
    return false;
}

TEST(test_each_operation_without_a_majority_obeys_its_gate)
{
    struct session session;
    session_init_internal(&session, &cluster->nodes[0]->service.sessions);
    lose_majority();
    run_loop_for(cluster->env, 2000);
    assert_int_equal(client_run(&native, NULL, "listTopics", "{}"), 0);
    for (size_t i = 0; operation_at(i, NULL) != NULL; i++) {
        struct api_operation o = *operation_at(i, NULL);
        json_t *arguments = json_object();
        unsigned status = 0;
        o.run = report_missing;
        if (api_call_start(monitoring_of(session.service), &o, &session, json_incref(arguments), 1,
                           store_status, &status) != NULL)
            run_loop_for(cluster->env, 100);
        bool may_run = o.gate != API_GATE_DEFAULT || operation_is_read(&o);
        bool may_report_missing = o.gate == API_GATE_NONE && !names_definition(&o);
        if ((json_object_size(arguments) > 0) != may_run || status != (may_report_missing ? 404 : 503))
            fail_msg("%s does not obey the gate, and has the status %u", o.id, status);
        json_decref(arguments);
    }
    assert_int_equal(client_run(&native, NULL, "getCluster", "{}"), 0);
}

TEST(test_read_without_a_majority_fails_within_its_timeout)
{
    enum { TIMEOUT_MS = 4000 };
    struct session session;
    struct error reason;
    unsigned of_known = 0, of_unknown = 0;
    const struct api_operation *browse = operation_for_client("browseQueue", &reason);
    session_init_internal(&session, &cluster->nodes[0]->service.sessions);
    CHANGE("putQueue", "{'queue': 'q'}");
    lose_majority();
    run_loop_for(cluster->env, 6000);
    api_call_start(monitoring_of(session.service), browse, &session, json_pack("{ss}", "queue", "q"),
                   TIMEOUT_MS, store_status, &of_known);
    api_call_start(monitoring_of(session.service), browse, &session, json_pack("{ss}", "queue", "x"),
                   TIMEOUT_MS, store_status, &of_unknown);
    run_loop_for(cluster->env, TIMEOUT_MS + 100);
    assert_in_range(of_known, 503, 504);
    assert_int_equal(of_unknown, 503);
}

static void on_waited(struct name_wait *wait, int status)
{
    (void)wait;
    assert_int_equal(status, ERR_LEADER_NOT_AVAILABLE);
}

TEST(test_wait_on_a_busy_node_ends_on_time)
{
    struct name_wait wait = {.timeout_ms = 900};
    lose_majority();
    run_loop_for(cluster->env, 6000);
    assert_int_equal(names_await(&cluster->nodes[0]->service, &wait, NAMES_REQUIRED, on_waited),
                     NAMES_PENDING);
    for (unsigned ms = 0; ms < 1000; ms += 40) {
        sim_host_freeze(cluster->hosts[0]);
        sim_run_for(cluster->sim, 38 * NS_PER_MS);
        sim_host_thaw(cluster->hosts[0]);
        run_loop_for(cluster->env, 2);
    }
    bool is_late = name_wait_is_pending(&wait);
    name_wait_stop(&wait);
    assert_false(is_late);
}

static void report_no_leader(struct api_call *call)
{
    api_fail(call, ERR_LEADER_NOT_AVAILABLE, NULL);
}

static void count_causes(void *count, unsigned status, json_t *body)
{
    const char *at = json_string_value(json_object_get(body, "detail"));
    assert_int_equal(status, 503);
    for (; (at = strstr(at, "check that a majority")) != NULL; at++)
        ++*(unsigned *)count;
}

static void assert_causes(const struct api_operation *o, unsigned expected)
{
    struct session session;
    unsigned count = 0;
    session_init_internal(&session, &cluster->nodes[0]->service.sessions);
    if (api_call_start(monitoring_of(session.service), o, &session, json_pack("{ss}", "group", "g"), 1,
                       count_causes, &count) != NULL)
        run_loop_for(cluster->env, 400);
    if (count != expected)
        fail_msg("%s names the missing majority %u times", o->id, count);
}

TEST(test_each_operation_without_a_majority_names_the_cause_once)
{
    (void)find_leader(&native, "__consumer_offsets", 0, 0);
    lose_majority();
    run_loop_for(cluster->env, 6000);
    assert_causes(operation_by_id("listGroups"), 1);
    assert_causes(operation_by_id("getGroup"), 1);
    for (size_t i = 0; operation_at(i, NULL) != NULL; i++) {
        struct api_operation o = *operation_at(i, NULL);
        o.run = report_no_leader;
        assert_causes(&o, o.gate != API_GATE_NONE);
    }
}

TEST(test_partition_with_its_own_majority_pauses_once)
{
    enum { BATCHES = 50 };
    uint8_t id[16];
    uint32_t partition = 0;
    uint64_t paused_ms = 0;
    create_topic(&native, "t", 3, 1, id);
    while (find_leader(&native, "t", partition, 0) != 1)
        partition++;
    lose_majority();
    for (unsigned i = 0; i < BATCHES; i++) {
        run_loop_for(cluster->env, 100);
        uint64_t start_ms = env_now_ms(cluster->env);
        assert_int_equal(produce(&native, id, partition, "m", 1, -1, NULL), 0);
        assert_int_equal(read_back(&native, id, partition, i + 1, "m"), 0);
        uint64_t elapsed_ms = env_now_ms(cluster->env) - start_ms;
        paused_ms += elapsed_ms > 40 ? elapsed_ms : 0;
    }
    assert_in_range(paused_ms, NAMES_BRIEF_WAIT_MS, NAMES_BRIEF_WAIT_MS + 100);
}

TEST(test_native_client_whose_ping_waits_gets_keepalives)
{
    const struct server *s = &cluster->nodes[0]->server;
    struct connection *c = LIST_ITEM(list_first(&s->connections), struct connection, node);
    native_connection_of(c)->keepalive_ms = NAMES_BRIEF_WAIT_MS / 5;
    lose_majority();
    run_loop_for(cluster->env, 2000);
    uint64_t sent_bytes = c->entry.bytes_out;
    const Flotilla__PingRequest ping = FLOTILLA__PING_REQUEST__INIT;
    client_send(&native, FRAME_PING, &ping.base, NULL, 0);
    run_loop_for(cluster->env, NAMES_BRIEF_WAIT_MS / 2);
    assert_true(name_wait_is_pending(&c->names) && c->entry.bytes_out > sent_bytes);
}

/* The second client finds the topic while the first one still waits for the lease of the late node. */
TEST(test_repeated_creation_of_a_topic_waits_like_the_first)
{
    run_loop_for(cluster->env, 2000);
    unsigned controller = cluster_controller(cluster->nodes[0]->cluster) - 1, late = controller == 0 ? 2 : 0;
    const struct service *s = &cluster->nodes[late]->service;
    while (!names_are_current(s))
        run_loop_for(cluster->env, 10);
    sim_host_isolate(cluster->hosts[late]);
    client_send_operation(&admin, "createTopic", "{'name': 't'}");
    run_loop_for(cluster->env, 100);
    assert_int_equal(client_run(&admin, NULL, "createTopic", "{'name': 't'}"), ERR_TOPIC_EXISTS);
    assert_false(names_are_current(s));
}
