/* Tests CALL as a transport: validation, retries and disconnections. */
#include "node/api/operations.h"
#include "node/app/node_internal.h"
#include "node/env/costly_job.h"
#include "node/security/names.h"
#include "proto/error.h"
#include "proto/record.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static struct local_nodes cluster;
static struct client c;
static bool is_congested;

static int set_up(void **)
{
    local_nodes_open_simulated(&cluster, unit_seed(), 1, NULL);
    local_nodes_connect(&cluster, 0, &c);
    return 0;
}

static int tear_down(void **)
{
    client_close(&c);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static int retry(const char *operation, const char *arguments)
{
    Flotilla__CallRequest m = FLOTILLA__CALL_REQUEST__INIT;
    m.operation = (char *)operation;
    m.arguments = (char *)arguments;
    m.is_retry = true;
    return client_call_status(&c, FRAME_CALL, &m.base);
}

static json_int_t ready_messages(void)
{
    json_t *queue;
    assert_int_equal(client_run(&c, &queue, "getQueue", "{'queue': 'q'}"), 0);
    json_int_t ready = json_integer_value(json_object_get(queue, "ready"));
    json_decref(queue);
    return ready;
}

TEST(test_invalid_call_is_rejected_with_the_reason)
{
    assert_int_equal(client_run(&c, NULL, "listTopic", "{}"), ERR_UNSUPPORTED);
    assert_non_null(strstr(c.message, "did you mean listTopics?"));
    assert_int_equal(client_run(&c, NULL, "measureGroup", "{'group': 'g'}"), ERR_UNSUPPORTED);
    assert_int_equal(client_run(&c, NULL, "listTopics", "[]"), ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(&c, NULL, "listTopics", "{'limit'"), ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(&c, NULL, "listTopics", "{'limit': 0}"), ERR_INVALID_ARGUMENT);
    assert_non_null(strstr(c.message, "limit"));
    assert_int_equal(client_run(&c, NULL, "getTopic", "{'topic': 't'}"), ERR_UNKNOWN_TOPIC);

    char *values = memset(calloc(100001, 1), ',', 100000);
    assert_int_equal(client_run(&c, NULL, "listTopics", "[%s]", values), ERR_INVALID_ARGUMENT);
    assert_non_null(strstr(c.message, "at most"));
    free(values);
}

TEST(test_retry_that_finds_its_change_done_succeeds)
{
    assert_int_equal(client_run(&c, NULL, "createTopic", "{'name': 't'}"), 0);
    assert_int_equal(client_run(&c, NULL, "createTopic", "{'name': 't'}"), ERR_TOPIC_EXISTS);
    assert_int_equal(retry("createTopic", "{\"name\": \"t\"}"), 0);
    assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 't'}"), 0);
    assert_int_equal(retry("deleteTopic", "{\"topic\": \"t\"}"), 0);
    assert_int_equal(retry("countMessages", "{\"queue\": \"q\"}"), ERR_UNKNOWN_QUEUE);
    assert_int_equal(retry("getTopic", "{\"topic\": \"t\"}"), ERR_UNKNOWN_TOPIC);
}

TEST(test_retry_of_a_publish_stores_nothing)
{
    assert_int_equal(client_run(&c, NULL, "putQueue", "{'queue': 'q'}"), 0);
    assert_int_equal(client_run(&c, NULL, "publishToQueue", "{'queue': 'q', 'value': 'a'}"), 0);
    assert_int_equal(retry("publishToQueue", "{\"queue\": \"q\", \"value\": \"a\"}"), ERR_OUTCOME_UNKNOWN);
    assert_int_equal(ready_messages(), 1);
}

TEST(test_waiting_call_ends_with_its_connection)
{
    struct client other;
    assert_int_equal(client_run(&c, NULL, "putQueue", "{'queue': 'q'}"), 0);
    local_nodes_connect(&cluster, 0, &other);
    client_send_operation(&other, "receiveMessages", "{'queue': 'q', 'wait_ms': 10000}");
    sim_run_for(cluster.sim, NS_PER_S);
    client_close(&other);
    sim_run_for(cluster.sim, NS_PER_S);
    assert_int_equal(client_run(&c, NULL, "publishToQueue", "{'queue': 'q', 'value': 'a'}"), 0);
    sim_run_for(cluster.sim, NS_PER_S);
    assert_int_equal(ready_messages(), 1);
}

TEST(test_node_stops_during_calls_whose_client_has_gone)
{
    uint8_t id[16];
    tear_down(NULL);
    local_nodes_open_simulated(&cluster, unit_seed(), 3, NULL);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "t", 3, 3, id);
    for (unsigned i = 0; i < 12; i++)
        assert_int_equal(
            client_run(&c, NULL, "resetGroup", "{'group': 'g%u', 'topic': 't', 'to': 'start'}", i), 0);
    sim_host_freeze(cluster.hosts[2]);
    client_send_operation(&c, "listGroups", "{'figures': true}");
    client_ping(&c);
    client_close(&c);
    sim_run_for(cluster.sim, 10 * NS_PER_MS);
    assert_true(cluster.nodes[0]->server.live_requests > 0);
    local_nodes_stop_node(&cluster, 0, false);
    sim_host_thaw(cluster.hosts[2]);
    local_nodes_start_node(&cluster, 0);
    local_nodes_connect(&cluster, 0, &c);
}

TEST(test_large_result_is_written_by_a_worker)
{
    enum { VALUE_BYTES = 500 * 1000 };
    json_t *result;
    char *arguments = calloc(VALUE_BYTES + 100, 1);
    char *value = stpcpy(arguments, "{\"topic\": \"t\", \"partition\": 0, \"value\": \"");
    strcpy((char *)memset(value, 'v', VALUE_BYTES) + VALUE_BYTES, "\"}");
    Flotilla__CallRequest m = FLOTILLA__CALL_REQUEST__INIT;
    m.operation = "produceRecord";
    m.arguments = arguments;
    assert_int_equal(client_run(&c, NULL, "createTopic", "{'name': 't'}"), 0);
    assert_int_equal(client_call_status(&c, FRAME_CALL, &m.base), 0);
    assert_int_equal(client_run(&c, &result, "readRecords", "{'topic': 't', 'partition': 0, 'offset': 0}"),
                     0);
    json_t *record = json_array_get(json_object_get(result, "records"), 0);
    assert_int_equal(json_string_length(json_object_get(record, "value")), VALUE_BYTES);
    json_decref(result);
    free(arguments);
}

static void do_nothing(struct costly_job *job)
{
    (void)job;
}

static void repeat_job(struct costly_job *job)
{
    if (is_congested)
        costly_job_start(local_nodes_env(&cluster, 0), job, turn_owner_of(ANONYMOUS_USER), NS_PER_S,
                         do_nothing, repeat_job);
}

static void produce_large_record(const uint8_t id[16])
{
    static char value[4500 * 1000];
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    Flotilla__ProduceRequest m = FLOTILLA__PRODUCE_REQUEST__INIT;
    struct batch_builder builder;
    struct bytes batch;
    bytes_init(&batch);
    batch_builder_init(&builder);
    batch_builder_add(&builder, env_wall_ms(cluster.env), NULL, 0, memset(value, 'v', sizeof value),
                      sizeof value, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    m.topic_id = topic_id_field(id);
    m.acks = -1;
    flotilla__produce_response__free_unpacked(client_call(&c, FRAME_PRODUCE, &m.base, batch.data, batch.size,
                                                          &flotilla__produce_response__descriptor),
                                              NULL);
    batch_builder_close(&builder);
    bytes_close(&batch);
}

TEST(test_large_read_is_rejected_while_workers_have_a_backlog)
{
    static struct costly_job jobs[3];
    uint8_t id[16];
    create_configured_topic(&c, "t", 1, 1, "'max.message.bytes': '8000000'", id);
    produce_large_record(id);
    assert_int_equal(produce(&c, id, 0, "small", 1, -1, NULL), 0);
    is_congested = true;
    for (unsigned i = 0; i < 3; i++)
        repeat_job(&jobs[i]);
    int large = client_run(&c, NULL, "readRecords", "{'topic': 't', 'partition': 0, 'offset': 0}");
    int small = client_run(&c, NULL, "readRecords", "{'topic': 't', 'partition': 0, 'offset': 1}");
    is_congested = false;
    assert_int_equal(large, ERR_OVERLOADED);
    assert_int_equal(small, 0);
    sim_run_for(cluster.sim, NS_PER_S);
    assert_int_equal(client_run(&c, NULL, "readRecords", "{'topic': 't', 'partition': 0, 'offset': 0}"), 0);
}

TEST_WITH(test_node_that_is_behind_finds_a_new_topic, NULL, tear_down)
{
    struct client late;
    local_nodes_open_simulated(&cluster, unit_seed(), 3, NULL);
    sim_run_for(cluster.sim, NS_PER_S);
    uint32_t controller = cluster_controller(cluster.nodes[0]->service.cluster);
    unsigned behind = controller % 3;
    local_nodes_connect(&cluster, controller - 1, &c);
    local_nodes_connect(&cluster, behind, &late);
    sim_disk_latency(cluster.hosts[behind], 100 * NS_PER_MS, 100 * NS_PER_MS);
    client_send_operation(&c, "createTopic", "{'name': 't', 'assignment': [{'replicas': [%u]}]}", controller);
    while (metadata_topic(cluster_metadata(cluster.nodes[controller - 1]->service.cluster), "t") == NULL)
        sim_run_for(cluster.sim, NS_PER_MS);
    assert_null(metadata_topic(cluster_metadata(cluster.nodes[behind]->service.cluster), "t"));
    assert_int_equal(client_run(&late, NULL, "getTopic", "{'topic': 't'}"), 0);
    assert_int_equal(client_run(&late, NULL, "getTopic", "{'topic': 'u'}"), ERR_UNKNOWN_TOPIC);
    assert_non_null(strstr(late.message, "there is no topic u"));
    client_close(&late);
}

TEST(test_result_with_an_undeclared_member_disagrees_with_every_operation)
{
    struct error reason;
    json_t *result = json_pack("{si}", "undeclared", 1),
           *stream = json_pack("{s[{sO}]}", "events", "data", result);
    const struct api_operation *o;
    for (size_t i = 0; (o = operation_at(i, NULL)) != NULL; i++) {
        assert_false(operation_describes(o, o->is_stream ? stream : result, &reason));
        assert_non_null(strstr(reason.message, "undeclared"));
    }
    json_decref(stream);
    json_decref(result);
    assert_true(env_is_simulated(cluster.nodes[0]->service.env));
}
