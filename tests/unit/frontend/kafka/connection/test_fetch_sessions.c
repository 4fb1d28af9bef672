/* Tests fetch sessions (KIP-227) on a simulated node that enforces access control. */
#include "node/frontend/kafka/connection/fetch_session.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/support/access_node.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { SEED = 7, PARTITIONS = 3, SESSIONS = 2, BY_NAME = 12, BY_ID = 16, MANY = 1000 };

static struct access_node node;
static struct kafka_client alice;
static uint8_t topic_id[16];

/* A client's side of a session, and its next request. */
struct consumer {
    struct kafka_client *client;
    int16_t version;
    struct kafka_fetch_request request;
    struct kafka_fetch_request_topic topic;
    struct kafka_fetch_request_partition partitions[MANY];
    struct kafka_fetch_request_forgotten_topic forgotten;
    struct kafka_fetch_response response;
};

static void small_thresholds(struct node_config *config)
{
    config->max_fetch_sessions = SESSIONS;
    config->fetch_sessions_bytes = 64 * 1024;
}

static int set_up(void **)
{
    access_node_open(&node, SEED, small_thresholds);
    create_topic(&node.admin, "orders", PARTITIONS, 1, topic_id);
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    access_node_connect_kafka(&node, &alice, "alice");
    return 0;
}

static int tear_down(void **)
{
    kafka_client_close(&alice);
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void add_record(uint32_t partition)
{
    assert_int_equal(produce(&node.admin, topic_id, partition, "r", 1, -1, NULL), 0);
}

static void read_from(struct consumer *c, int32_t partition, int64_t offset)
{
    struct kafka_fetch_request_partition *p = &c->partitions[c->topic.partitions.count++];
    *p = kafka_fetch_request_partition_default;
    p->partition = partition;
    p->fetch_offset = offset;
    p->partition_max_bytes = 1 << 20;
}

static void consumer_init(struct consumer *c, int16_t version)
{
    *c = (struct consumer){.client = &alice, .version = version, .request = kafka_fetch_request_default};
    c->request.session_epoch = FETCH_EPOCH_INITIAL;
    c->topic.topic = c->forgotten.topic = kafka_string_of("orders");
    memcpy(c->topic.topic_id.bytes, topic_id, sizeof(topic_id));
    c->forgotten.topic_id = c->topic.topic_id;
    c->topic.partitions.items = c->partitions;
    for (int32_t i = 0; i < PARTITIONS; i++)
        read_from(c, i, 0);
}

static int32_t send_fetch(struct consumer *c)
{
    SET_ITEMS(c->request.topics, &c->topic, c->topic.partitions.count > 0);
    SET_ITEMS(c->request.forgotten_topics_data, &c->forgotten, c->forgotten.partitions.count > 0);
    return kafka_client_send(c->client, KAFKA_API_FETCH, c->version, &c->request);
}

/* Returns a summary such as "0 2+ 1!29": the partitions, with + for records and ! for an error. */
static const char *await_fetch(struct consumer *c, int32_t correlation)
{
    static char text[16 * MANY];
    kafka_client_wait(c->client, correlation, KAFKA_API_FETCH, c->version, &c->response);
    if (c->response.error_code != 0) {
        sprintf(text, "error %d", c->response.error_code);
        return text;
    }
    c->request.session_id = c->response.session_id;
    c->request.session_epoch++;
    c->topic.partitions.count = c->forgotten.partitions.count = 0;
    char *at = text;
    text[1] = '\0';
    for (int32_t i = 0; i < c->response.responses.count; i++) {
        const struct kafka_fetch_response_topic *t = &c->response.responses.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++) {
            const struct kafka_fetch_response_partition *p = &t->partitions.items[k];
            at += sprintf(at, " %d%s", p->partition_index, p->records.size > 0 ? "+" : "");
            if (p->error_code != 0)
                at += sprintf(at, "!%d", p->error_code);
        }
    }
    return text + 1;
}

static const char *fetch(struct consumer *c)
{
    return await_fetch(c, send_fetch(c));
}

static void open_session(struct consumer *c, int16_t version)
{
    consumer_init(c, version);
    assert_string_equal(fetch(c), "0 1 2");
    assert_int_not_equal(c->request.session_id, 0);
}

static uint64_t metric(const char *name)
{
    return (uint64_t)local_nodes_metric(&node.cluster, 0, name);
}

TEST(test_session_response_lists_only_changed_partitions)
{
    struct consumer by_name, by_id;
    open_session(&by_name, BY_NAME);
    open_session(&by_id, BY_ID);
    add_record(1);
    for (struct consumer *c = &by_name; c != NULL; c = c == &by_name ? &by_id : NULL) {
        assert_string_equal(fetch(c), "1+");
        assert_string_equal(fetch(c), "1+"); /* The client has not moved its offset. */
        read_from(c, 1, 1);
        assert_string_equal(fetch(c), "");
    }
}

TEST(test_session_with_size_limit_serves_partitions_in_rotation)
{
    struct consumer c;
    open_session(&c, BY_ID);
    for (uint32_t i = 0; i < PARTITIONS; i++)
        add_record(i);
    c.request.max_bytes = 1;
    assert_string_equal(fetch(&c), "0+ 1 2"); /* The others report their new high watermarks. */
    assert_string_equal(fetch(&c), "1+");
    assert_string_equal(fetch(&c), "2+");
    assert_string_equal(fetch(&c), "0+");
}

TEST(test_session_ends_when_all_partitions_are_forgotten)
{
    struct consumer c;
    int32_t indexes[] = {1, 0, 2, 99};
    open_session(&c, BY_NAME);
    add_record(1);
    SET_ITEMS(c.forgotten.partitions, indexes, 1);
    assert_string_equal(fetch(&c), "");
    SET_ITEMS(c.forgotten.partitions, indexes, 4);
    assert_string_equal(fetch(&c), "");
    assert_int_equal(c.response.session_id, 0);
    assert_int_equal(metric("flotilla_kafka_fetch_sessions_bytes"), 0);
}

TEST(test_session_rejects_wrong_epoch_version_and_id)
{
    struct consumer c;
    open_session(&c, BY_ID);
    c.request.session_epoch = 2;
    assert_string_equal(fetch(&c), "error 71");
    c.request.session_epoch = 1;
    c.version = BY_NAME;
    assert_string_equal(fetch(&c), "error 106");
    c.version = BY_ID;
    assert_string_equal(fetch(&c), "");
    int32_t id = c.request.session_id;
    c.request.session_epoch = FETCH_EPOCH_FINAL;
    assert_string_equal(fetch(&c), "");
    c.request.session_id = id;
    c.request.session_epoch = 2;
    assert_string_equal(fetch(&c), "error 70");
}

TEST(test_session_of_another_user_cannot_be_used_or_closed)
{
    struct consumer c;
    struct kafka_client bob;
    open_session(&c, BY_ID);
    struct consumer thief = c;
    access_node_connect_kafka(&node, thief.client = &bob, "bob");
    assert_string_equal(fetch(&thief), "error 70");
    thief.request.session_epoch = FETCH_EPOCH_FINAL;
    assert_string_equal(fetch(&thief), "");
    assert_string_equal(fetch(&c), "");
    kafka_client_close(&bob);
}

TEST(test_session_is_authorized_on_every_fetch)
{
    struct consumer by_name, by_id;
    open_session(&by_name, BY_NAME);
    open_session(&by_id, BY_ID);
    access_node_delete_rules(&node, NULL);
    add_record(0);
    assert_string_equal(fetch(&by_name), "0!29 1!29 2!29");
    assert_string_equal(fetch(&by_id), "0!29 1!29 2!29");
    access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "orders"));
    assert_string_equal(fetch(&by_name), "0+ 1 2");
}

TEST(test_session_limit_evicts_only_idle_sessions)
{
    struct consumer idle, active, late;
    open_session(&active, BY_ID);
    open_session(&idle, BY_ID);
    consumer_init(&late, BY_ID);
    assert_string_equal(fetch(&late), "0 1 2");
    assert_int_equal(late.response.session_id, 0);
    assert_int_equal(metric("flotilla_kafka_fetch_sessions_rejected_total"), 1);

    sim_run_for(node.cluster.sim, FETCH_SESSION_IDLE_MS * NS_PER_MS);
    assert_string_equal(fetch(&active), "");
    open_session(&late, BY_ID);
    assert_string_equal(fetch(&idle), "error 70");
    assert_string_equal(fetch(&active), "");
    assert_int_equal(metric("flotilla_kafka_fetch_sessions_evicted_total"), 1);
}

TEST(test_session_that_outgrows_memory_limit_is_removed)
{
    struct consumer c;
    open_session(&c, BY_ID);
    for (int32_t i = 0; i < MANY; i++)
        read_from(&c, i, 0);
    assert_string_equal(fetch(&c), "error 70");
    c.request.session_epoch = FETCH_EPOCH_INITIAL;
    (void)fetch(&c);
    assert_int_equal(c.response.session_id, 0);
    assert_int_equal(c.response.responses.items[0].partitions.count, MANY);
    assert_int_equal(metric("flotilla_kafka_fetch_sessions_bytes"), 0);
}

TEST(test_waiting_fetch_completes_after_its_session_is_closed)
{
    struct consumer c;
    struct kafka_client second;
    open_session(&c, BY_NAME);
    struct consumer closer = c;
    c.request.min_bytes = 1;
    c.request.max_wait_ms = 5000;
    int32_t waiting = send_fetch(&c);
    access_node_connect_kafka(&node, closer.client = &second, "alice");
    closer.request.session_epoch = FETCH_EPOCH_FINAL;
    assert_string_equal(fetch(&closer), "");
    add_record(2);
    assert_string_equal(await_fetch(&c, waiting), "0 1 2+");
    assert_string_equal(fetch(&c), "error 70");
    kafka_client_close(&second);
}
