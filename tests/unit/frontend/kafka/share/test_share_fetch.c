/* Tests ShareFetch and ShareAcknowledge on three simulated nodes. A record's value is its number, which
 * equals its offset in a topic with one partition. */
#include "node/app/node_internal.h"
#include "node/base/prng.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/frontend/kafka/share/share_call.h"
#include "node/service/metadata_view.h"
#include "node/service/partition_router.h"
#include "proto/kafka/errors.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum {
    SEED = 91,
    VERSION = 2,
    PARTITIONS_MAX = 4,
    TYPES_MAX = 16,
    ELECTION_MS = 4000,
    LONG_WAIT_MS = 600000
};

struct member {
    struct kafka_client client;
    bool is_connected;
    unsigned node;
    struct kafka_share_fetch_request request; /* The next request. */
    struct kafka_share_ack_topic topic;
    struct kafka_share_ack_partition partitions[PARTITIONS_MAX];
    struct kafka_share_ack_batch batch;
    int8_t types[TYPES_MAX];
    int32_t correlation;
    struct kafka_share_fetch_response response;
    struct kafka_share_fetch_partition result; /* The response's last partition. */
};

static struct access_node nodes;
static struct local_nodes *const cluster = &nodes.cluster;
static struct visitor admin;
static struct test_publisher publisher;
static struct member members[2], *const a = &members[0], *const b = &members[1];
static struct kafka_uuid topic_id;
static uint32_t partition_count;
static uint64_t queue_id;

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster->sim, ms * 1000000);
}

static void disconnect(struct member *m)
{
    if (m->is_connected)
        kafka_client_close(&m->client);
    m->is_connected = false;
}

static void connect_to(struct member *m, unsigned node)
{
    disconnect(m);
    *m = (struct member){.is_connected = true, .node = node, .request = kafka_share_fetch_request_default};
    kafka_client_open(&m->client, local_nodes_env(cluster, node), node_kafka_port(cluster->nodes[node]));
    m->request.group_id = kafka_string_of("g");
    m->request.member_id = kafka_string_of(m == a ? "a" : "b");
    m->request.min_bytes = 1;
    m->request.batch_size = 1000;
    m->topic.topic_id = topic_id;
    for (int32_t i = 0; i < PARTITIONS_MAX; i++)
        m->partitions[i].partition_index = i;
    SET_ITEMS(m->topic.partitions, m->partitions, (int32_t)partition_count);
    SET_ITEMS(m->request.topics, &m->topic, 1);
}

static void publish(unsigned count)
{
    test_publish_to_topic(&publisher, "t", count);
    test_publisher_confirm(&publisher);
}

/* Creates the topic and the group's queue, and connects both members to the leader. */
static void declare(uint32_t partitions, const char *settings)
{
    char all[256];
    snprintf(all, sizeof all, "topic=t backoff-on=none %s", settings);
    partition_count = partitions;
    create_topic(&nodes.admin, "t", partitions, cluster->count, topic_id.bytes);
    visitor_init(&admin, cluster, 0, cluster->users != NULL ? LOCAL_NODES_ADMIN : NULL);
    queue_id = visitor_declare(&admin, "g@t", all);
    test_publisher_open(&publisher, &admin, (struct publisher_options){0});
    connect_to(a, visitor_find_leader(&admin, queue_id));
    connect_to(b, a->node);
}

static void open_nodes(uint64_t seed, unsigned count, void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(cluster, seed, count, adjust);
    local_nodes_connect(cluster, 0, &nodes.admin);
}

static void start(const char *settings, unsigned records)
{
    open_nodes(SEED, LOCAL_NODES_MAX, NULL);
    declare(1, settings);
    if (records > 0)
        publish(records);
}

static int tear_down(void **)
{
    disconnect(a);
    disconnect(b);
    publisher_destroy(publisher.publisher);
    access_node_close(&nodes);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

/* ---- requests ---- */

/* Adds acknowledgements to the next request. The letters are Gap, Accept, reLease, reJect and reNew. */
static void set_acks(struct member *m, int64_t first, int64_t last, const char *letters)
{
    for (size_t i = 0; letters[i] != '\0'; i++)
        m->types[i] = (int8_t)strcspn("GALJN", (char[]){letters[i], '\0'});
    m->batch = (struct kafka_share_ack_batch){.first_offset = first, .last_offset = last};
    SET_ITEMS(m->batch.acknowledge_types, m->types, (int32_t)strlen(letters));
    SET_ITEMS(m->partitions[0].acknowledgement_batches, &m->batch, 1);
    m->request.topics.count = 1;
}

static void send_request(struct member *m, int16_t key, const void *request)
{
    m->correlation = kafka_client_send(&m->client, key, VERSION, request);
    m->request.share_session_epoch++;
    m->request.topics.count = m->request.forgotten_topics_data.count = 0;
    m->partitions[0].acknowledgement_batches.count = 0;
}

static void send_fetch(struct member *m, int32_t records, int32_t wait_ms)
{
    m->request.max_records = records;
    m->request.max_wait_ms = wait_ms;
    send_request(m, KAFKA_API_SHARE_FETCH, &m->request);
}

/* Checks that the batches contain exactly the acquired records. */
static void check_records(const struct kafka_share_fetch_partition *p)
{
    const struct kafka_share_acquired *ranges = p->acquired_records.items;
    int64_t range = 0, index = 0;
    struct batch_header header;
    for (size_t at = 0, size = (size_t)p->records.size; at < size; at += header.size) {
        struct batch_reader reader;
        struct record record;
        assert_int_equal(batch_header_decode(p->records.data + at, size - at, size, &header), 0);
        assert_true(batch_crc_ok(p->records.data + at, &header));
        /* franz-go rejects a batch whose offsets overlap those of the previous one. */
        assert_true(range < p->acquired_records.count);
        assert_int_equal(header.base_offset, ranges[range].first_offset + index);
        assert_int_equal(batch_reader_init(&reader, p->records.data + at, header.size, size), 0);
        while (batch_reader_next(&reader, &record) == 1) {
            assert_true(range < p->acquired_records.count);
            assert_int_equal(record.offset, ranges[range].first_offset + index++);
            assert_true(partition_count > 1 || message_number(&record) == record.offset % INBOX_FIRST_OFFSET);
            if (record.offset == ranges[range].last_offset) {
                range++;
                index = 0;
            }
        }
        batch_reader_close(&reader);
    }
    assert_int_equal(range, p->acquired_records.count);
}

/* Returns the acquired ranges, each as "[FIRST-LAST#DELIVERY]". */
static const char *wait_fetch(struct member *m)
{
    static char text[1024];
    size_t size = 0;
    text[0] = '\0';
    kafka_client_wait(&m->client, m->correlation, KAFKA_API_SHARE_FETCH, VERSION, &m->response);
    m->result = kafka_share_fetch_partition_default;
    for (int32_t i = 0; m->response.responses.count > 0 && i < m->response.responses.items->partitions.count;
         i++) {
        m->result = m->response.responses.items->partitions.items[i];
        check_records(&m->result);
        for (int32_t k = 0; k < m->result.acquired_records.count; k++) {
            struct kafka_share_acquired r = m->result.acquired_records.items[k];
            size += (size_t)snprintf(text + size, sizeof text - size, "[%d-%d#%d]", (int)r.first_offset,
                                     (int)r.last_offset, r.delivery_count);
        }
    }
    return text;
}

static const char *fetch(struct member *m, int32_t records)
{
    send_fetch(m, records, 100);
    return wait_fetch(m);
}

static int16_t fetch_error(struct member *m, int32_t epoch)
{
    m->request.share_session_epoch = epoch;
    fetch(m, 0);
    return m->response.error_code;
}

static int16_t ack(struct member *m, int64_t first, int64_t last, const char *letters)
{
    struct kafka_share_acknowledge_request request = {.group_id = m->request.group_id,
                                                      .member_id = m->request.member_id,
                                                      .share_session_epoch = m->request.share_session_epoch,
                                                      .is_renew_ack = strchr(letters, 'N') != NULL};
    struct kafka_share_acknowledge_response response;
    set_acks(m, first, last, letters);
    SET_ITEMS(request.topics, &m->topic, 1);
    send_request(m, KAFKA_API_SHARE_ACKNOWLEDGE, &request);
    kafka_client_wait(&m->client, m->correlation, KAFKA_API_SHARE_ACKNOWLEDGE, VERSION, &response);
    return response.error_code != 0 ? response.error_code
                                    : response.responses.items->partitions.items->error_code;
}

static enum route_kind route_at(unsigned node)
{
    const struct service *s = &cluster->nodes[node % LOCAL_NODES_MAX]->service;
    const struct metadata *m = view_metadata(s);
    return partition_router_route(s, queue_log_id(m, metadata_queue_by_id(m, queue_id), 0)).kind;
}

static void rejoin_after_election(void)
{
    run_ms(ELECTION_MS);
    sim_heal_all(cluster->sim);
    run_ms(ELECTION_MS / 2);
}

/* ---- tests ---- */

TEST(test_ack_types_settle_their_records)
{
    start("max-attempts=3", 10);
    assert_string_equal(fetch(a, 5), "[0-4#1]");
    assert_string_equal(fetch(b, 2), "[5-6#1]");
    set_acks(a, 0, 4, "GALLJ");
    assert_string_equal(fetch(a, 3), "[2-3#2][7-7#1]");
    assert_int_equal(a->result.acknowledge_error_code, 0);
    assert_int_equal(ack(a, 2, 3, "J"), 0);
    assert_string_equal(fetch(b, 9), "[8-9#1]");
    AWAIT(visitor_describe(&admin, queue_id).dead_lettered == 3);
    assert_int_equal(visitor_describe(&admin, queue_id).acknowledged, 2);
    assert_int_equal(visitor_describe(&admin, queue_id).consumers, 2);
    assert_int_equal(local_nodes_metric(cluster, a->node, "flotilla_share_fetched_records_total"), 12);
}

TEST(test_member_is_listed_with_its_records_and_can_be_closed)
{
    json_t *list;
    const char *protocol, *connection;
    int held;
    start("", 10);
    assert_string_equal(fetch(a, 3), "[0-2#1]");
    assert_int_equal(client_run(&nodes.admin, &list, "listConsumers", "{'queue': 'g@t'}"), 0);
    assert_int_equal(json_unpack(list, "{s[{ss ss si}!]}", "items", "protocol", &protocol, "connection",
                                 &connection, "unacknowledged", &held),
                     0);
    assert_string_equal(protocol, "kafka");
    assert_int_equal(held, 3);
    assert_int_equal(client_run(&nodes.admin, NULL, "closeConnection", "{'id': '%s'}", connection), 0);
    json_decref(list);
    AWAIT(visitor_describe(&admin, queue_id).in_flight == 0);
    assert_string_equal(fetch(b, 3), "[0-2#2]");
}

TEST(test_messages_sent_to_the_queue_arrive_in_the_first_partition)
{
    start("", 0);
    assert_string_equal(fetch(a, 5), "");
    test_publish(&publisher, "g@t", 2);
    test_publisher_confirm(&publisher);
    fetch(a, 5);
    assert_int_equal(a->result.acquired_records.items[0].first_offset, INBOX_FIRST_OFFSET);
    assert_int_equal(ack(a, 0, 0, "A"), KAFKA_ERR_INVALID_RECORD_STATE);
    assert_int_equal(ack(a, INBOX_FIRST_OFFSET, INBOX_FIRST_OFFSET + 1, "A"), 0);
    assert_int_equal(visitor_describe(&admin, queue_id).acknowledged, 2);
}

/* The batch in the response is then smaller than the stored one. */
TEST(test_message_with_hidden_keys_arrives_without_them)
{
    start("", 0);
    assert_string_equal(fetch(a, 5), "");
    test_publish_one(&publisher, (struct publication){.routing_key = "g@t",
                                                      .hidden_keys = (const char *[]){"secret"},
                                                      .hidden_key_count = 1});
    test_publisher_confirm(&publisher);
    fetch(a, 5);
    assert_int_equal(a->result.acquired_records.count, 1);
    assert_null(memmem(a->result.records.data, (size_t)a->result.records.size, "secret", 6));
}

TEST(test_invalid_acks_change_nothing)
{
    start("", 6);
    fetch(a, 3);
    fetch(b, 3);
    assert_int_equal(ack(a, 0, 3, "A"), KAFKA_ERR_INVALID_RECORD_STATE);
    assert_int_equal(ack(a, 0, INT64_MAX - 1, "A"), KAFKA_ERR_INVALID_RECORD_STATE);
    assert_int_equal(ack(a, 0, INT64_MAX, "A"), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(ack(a, -1, 2, "A"), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(ack(a, 2, 0, "A"), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(ack(a, 0, 2, "AA"), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(ack(a, 0, 2, ""), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(ack(a, 0, 2, "AN?"), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(ack(a, 0, 2, "A"), 0);
    assert_int_equal(ack(a, 0, 2, "A"), KAFKA_ERR_INVALID_RECORD_STATE);
}

TEST(test_sessions_check_epochs_and_limits)
{
    start("", 0);
    assert_int_equal(ack(a, 0, 0, "A"), KAFKA_ERR_INVALID_SHARE_SESSION_EPOCH);
    set_acks(a, 0, 0, "A");
    assert_int_equal(fetch_error(a, 0), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(fetch_error(a, 1), KAFKA_ERR_SHARE_SESSION_NOT_FOUND);
    assert_int_equal(fetch_error(a, 0), 0);
    assert_int_equal(fetch_error(a, 2), KAFKA_ERR_INVALID_SHARE_SESSION_EPOCH);
    assert_int_equal(fetch_error(a, 1), 0);
    assert_int_equal(fetch_error(a, -1), 0);
    assert_int_equal(fetch_error(a, 2), KAFKA_ERR_SHARE_SESSION_NOT_FOUND);
    for (int i = 0; i <= (int)limit_value(NULL, LIMIT_CONNECTION_SHARE_SESSIONS); i++) {
        a->request.member_id = kafka_string_of((char[]){(char)('a' + i), '\0'});
        assert_int_equal(fetch_error(a, 0), i < (int)limit_value(NULL, LIMIT_CONNECTION_SHARE_SESSIONS)
                                                ? 0
                                                : KAFKA_ERR_SHARE_SESSION_LIMIT_REACHED);
    }
    disconnect(a);
    AWAIT(local_nodes_metric(cluster, a->node, "flotilla_share_sessions") == 0);
}

TEST(test_close_and_disconnect_return_records)
{
    start("", 4);
    fetch(a, 4);
    a->request.share_session_epoch = SHARE_EPOCH_CLOSE;
    assert_int_equal(ack(a, 0, 0, "A"), 0);
    assert_string_equal(fetch(b, 4), "[1-3#2]");
    send_fetch(b, 4, LONG_WAIT_MS);
    run_ms(SETTLE_MS);
    connect_to(b, b->node);
    b->request.member_id = kafka_string_of("c");
    assert_string_equal(fetch(b, 4), "[1-3#3]");
}

TEST(test_disconnect_during_a_fetch_returns_its_records_uncounted)
{
    start("", 2);
    a->request.min_bytes = 1 << 20;
    send_fetch(a, 4, LONG_WAIT_MS);
    run_ms(SETTLE_MS);
    assert_int_equal(visitor_describe(&admin, queue_id).in_flight, 2);
    disconnect(a);
    run_ms(SETTLE_MS);
    assert_string_equal(fetch(b, 4), "[0-1#1]");
}

TEST(test_second_connection_ends_waiting_fetch)
{
    start("", 1);
    fetch(a, 1);
    send_fetch(a, 1, LONG_WAIT_MS);
    run_ms(SETTLE_MS);
    b->request.member_id = a->request.member_id;
    b->request.share_session_epoch = SHARE_EPOCH_CLOSE;
    assert_int_equal(ack(b, 0, 0, "A"), 0);
    assert_string_equal(wait_fetch(a), "");
}

TEST(test_forgotten_partition_takes_only_acks)
{
    start("", 4);
    fetch(a, 2);
    struct kafka_share_forgotten_topic forgotten = {.topic_id = topic_id};
    SET_ITEMS(forgotten.partitions, &a->partitions[0].partition_index, 1);
    SET_ITEMS(a->request.forgotten_topics_data, &forgotten, 1);
    assert_string_equal(fetch(a, 2), "");
    assert_int_equal(ack(a, 0, 1, "A"), 0);
    assert_string_equal(fetch(a, 2), "");
    assert_int_equal(visitor_describe(&admin, queue_id).consumers, 0);
}

TEST(test_lease_expires_unless_renewed)
{
    start("lease=1s", 2);
    fetch(a, 2);
    assert_int_equal(a->response.acquisition_lock_timeout_ms, 1000);
    run_ms(600);
    assert_int_equal(ack(a, 0, 0, "N"), 0);
    run_ms(600);
    assert_int_equal(ack(a, 1, 1, "A"), KAFKA_ERR_INVALID_RECORD_STATE);
    assert_string_equal(fetch(a, 2), "[1-1#2]");
    assert_int_equal(ack(a, 0, 1, "A"), 0);
}

TEST(test_long_poll_respects_byte_limits)
{
    start("", 0);
    publisher.padding = 1000;
    a->request.min_bytes = a->request.max_bytes = 2500;
    send_fetch(a, 100, LONG_WAIT_MS);
    publish(1);
    run_ms(SETTLE_MS);
    publish(4);
    assert_string_equal(wait_fetch(a), "[0-1#1]");
    b->request.max_bytes = 1;
    assert_string_equal(fetch(b, 100), "[2-2#1]");
    send_fetch(a, 100, LONG_WAIT_MS); /* It must not wait for more until the lease has ended. */
    assert_string_equal(wait_fetch(a), "[3-4#1]");
}

/* Each poll of a partition leases at least one record, but only one of them fits. */
TEST(test_partitions_share_max_bytes_and_take_turns)
{
    char value[1000] = "";
    memset(value, 'x', sizeof value - 1);
    open_nodes(SEED, 1, NULL);
    declare(PARTITIONS_MAX, "");
    for (uint32_t i = 0; i < PARTITIONS_MAX; i++)
        assert_int_equal(produce(&nodes.admin, topic_id.bytes, i, value, 2, -1, NULL), 0);
    a->request.max_bytes = 1500;
    for (int32_t i = 0; i < 2 * PARTITIONS_MAX; i++) {
        run_ms(SETTLE_MS);
        assert_string_equal(fetch(a, 100), i < PARTITIONS_MAX ? "[0-0#1]" : "[1-1#1]");
    }
    assert_int_equal(visitor_describe(&admin, queue_id).retried, 0);
}

TEST(test_priorities_arrive_in_offset_order)
{
    const struct record_header urgent = {HEADER_PRIORITY, strlen(HEADER_PRIORITY), (const unsigned char *)"1",
                                         1};
    start("priorities=2", 3);
    test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                      .topic.name = "t",
                                                      .record = {.headers = &urgent, .header_count = 1}});
    test_publisher_confirm(&publisher);
    assert_string_equal(fetch(a, 2), "[0-0#1][3-3#1]");
}

TEST(test_partitions_share_max_records_and_take_turns)
{
    open_nodes(SEED, 1, NULL);
    declare(PARTITIONS_MAX, "");
    for (uint32_t i = 0; i < PARTITIONS_MAX; i++)
        assert_int_equal(produce(&nodes.admin, topic_id.bytes, i, "x", 50, -1, NULL), 0);
    assert_string_equal(fetch(a, 6), "[0-1#1][0-1#1][0-0#1][0-0#1]");
    for (int32_t i = 0; i < PARTITIONS_MAX; i++) {
        run_ms(SETTLE_MS);
        assert_string_equal(fetch(a, 6), i < 2 ? "[2-7#1]" : "[1-6#1]");
        assert_int_equal(a->result.partition_index, i);
    }
}

static void set_quota(struct node_config *config)
{
    config->quota_fetch_bytes_per_s = 2500;
}

TEST(test_quota_limits_and_throttles_fetch)
{
    open_nodes(SEED, 1, set_quota);
    declare(1, "");
    publisher.padding = 1000;
    publish(10);
    assert_string_equal(fetch(a, 10), "[0-1#1]");
    assert_string_equal(fetch(a, 10), "[2-3#1]");
    assert_true(a->response.throttle_time_ms > 0);
}

TEST(test_ack_without_quorum_is_not_confirmed)
{
    start("", 1);
    fetch(a, 1);
    sim_host_isolate(cluster->hosts[a->node]);
    assert_int_equal(ack(a, 0, 0, "A"), KAFKA_ERR_REQUEST_TIMED_OUT);
}

TEST(test_former_leader_forwards_acks_and_returns_the_rest)
{
    start("max-attempts=1", 4);
    fetch(a, 4);
    sim_host_isolate(cluster->hosts[a->node]);
    AWAIT(route_at(a->node + 1) == ROUTE_LOCAL || route_at(a->node + 2) == ROUTE_LOCAL);
    sim_heal_all(cluster->sim);
    AWAIT(route_at(a->node) == ROUTE_REMOTE);
    set_acks(a, 0, 1, "A");
    assert_string_equal(fetch(a, 4), "");
    assert_int_equal(a->result.acknowledge_error_code, 0);
    assert_int_equal(a->result.error_code, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(a->response.node_endpoints.count, 1);
    connect_to(b, (unsigned)a->result.current_leader->leader_id - 1);
    assert_string_equal(fetch(b, 4), "[2-3#2]");
}

TEST(test_rights_on_group_and_topic_apply_until_revoked)
{
    const struct acl rules[] = {alice_may(ACL_READ, ACL_TOPIC, "t"), alice_may(ACL_READ, ACL_GROUP, "g")};
    access_node_open(&nodes, SEED, NULL);
    access_node_add_rules(&nodes, rules, 2);
    declare(1, "");
    assert_int_equal(kafka_client_login(&a->client, "alice", NULL), 0);
    assert_int_equal(kafka_client_login(&b->client, LOCAL_NODES_ADMIN, NULL), 0);
    publish(1);
    assert_string_equal(fetch(a, 1), "[0-0#1]");
    b->request.member_id = a->request.member_id;
    assert_int_equal(fetch_error(b, 1), KAFKA_ERR_SHARE_SESSION_NOT_FOUND);

    send_fetch(a, 1, LONG_WAIT_MS);
    run_ms(10);
    access_node_delete_rules(&nodes, &rules[0]);
    publish(1);
    assert_string_equal(wait_fetch(a), "");
    assert_int_equal(a->result.error_code, KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED);
    assert_int_equal(ack(a, 0, 0, "A"), KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED);
    access_node_add_rule(&nodes, rules[0]);
    assert_string_equal(fetch(a, 2), "[0-0#2][1-1#1]");

    send_fetch(a, 1, LONG_WAIT_MS);
    run_ms(10);
    access_node_delete_rules(&nodes, &rules[1]);
    publish(1);
    assert_string_equal(wait_fetch(a), "");
    assert_int_equal(a->response.error_code, KAFKA_ERR_GROUP_AUTHORIZATION_FAILED);
}

/* ---- random histories ---- */

enum { MODEL_RECORDS = 200, MODEL_STEPS = 250 };

static struct model {
    struct {
        const struct member *holder; /* The member that got the record last, until it settles it. */
        int16_t deliveries;
        bool is_accepted, may_be_accepted;
    } records[MODEL_RECORDS];
    const char *violation;
} model;

static void model_fetch(struct member *m, int32_t records)
{
    fetch(m, records);
    for (int32_t i = 0; i < m->result.acquired_records.count; i++) {
        struct kafka_share_acquired r = m->result.acquired_records.items[i];
        for (int64_t offset = r.first_offset; offset <= r.last_offset; offset++, records--) {
            if (model.records[offset].is_accepted)
                model.violation = "an accepted record was delivered";
            if (r.delivery_count <= model.records[offset].deliveries)
                model.violation = "a delivery count did not rise";
            model.records[offset].holder = m;
            model.records[offset].deliveries = r.delivery_count;
        }
    }
    if (records < 0)
        model.violation = "a response exceeded MaxRecords";
    if (m->response.error_code != 0)
        connect_to(m, m->node);
    else if (m->result.error_code != 0)
        connect_to(m, (m->node + 1) % LOCAL_NODES_MAX);
}

static void model_ack(struct member *m, int64_t offset, char type)
{
    if (m->request.share_session_epoch == SHARE_EPOCH_OPEN)
        return;
    int16_t error = ack(m, offset, offset, (char[]){type, '\0'});
    if (error == 0 && model.records[offset].holder != m)
        model.violation = "an acknowledgement without the lease was confirmed";
    if (error == 0 && type != 'N')
        model.records[offset].holder = NULL;
    model.records[offset].is_accepted |= type == 'A' && error == 0;
    model.records[offset].may_be_accepted |=
        type == 'A' && (error == 0 || error == KAFKA_ERR_REQUEST_TIMED_OUT);
}

static void model_step(struct prng *random)
{
    struct member *m = &members[prng_below(random, 2)];
    uint64_t choice = prng_below(random, 100);
    int64_t offset = (int64_t)prng_below(random, MODEL_RECORDS);
    for (int i = 0; i < MODEL_RECORDS && choice % 8 != 0 && model.records[offset].holder != m; i++)
        offset = (offset + 1) % MODEL_RECORDS;
    if (choice < 30) {
        model_fetch(m, 1 + (int32_t)prng_below(random, 8));
    } else if (choice < 92) {
        model_ack(m, offset, "AALN"[prng_below(random, 4)]);
    } else if (choice < 96) {
        run_ms(prng_below(random, 1500));
    } else if (choice < 98) {
        connect_to(m, m->node);
    } else {
        sim_host_isolate(cluster->hosts[m->node]);
        if (choice == 98)
            model_ack(m, offset, 'A');
        else
            model_fetch(m, 4);
        rejoin_after_election();
    }
}

static void run_history(uint64_t seed, enum sabotage sabotage)
{
    struct prng random;
    prng_init(&random, seed);
    model = (struct model){0};
    open_nodes(seed, LOCAL_NODES_MAX, NULL);
    declare(1, "lease=2s max-attempts=none");
    publish(MODEL_RECORDS);
    for (unsigned i = 0; i < LOCAL_NODES_MAX; i++)
        local_nodes_env(cluster, i)->sabotage = sabotage;
    for (unsigned i = 0; i < MODEL_STEPS && model.violation == NULL; i++)
        model_step(&random);
}

TEST(test_random_history_loses_and_repeats_nothing)
{
    run_history(unit_seed(), 0);
    for (int64_t offset = 0; offset < MODEL_RECORDS; offset++) {
        for (unsigned attempts = 0; !model.records[offset].may_be_accepted; attempts++) {
            assert_true(attempts < 500);
            model_fetch(a, 1);
            model_ack(a, offset, 'A');
        }
    }
    if (model.violation != NULL)
        fail_msg("%s", model.violation);
}

TEST(test_random_history_detects_confirmed_lost_lease)
{
    run_history(SEED, SABOTAGE_LOST_LEASE_CONFIRMED);
    assert_non_null(model.violation);
}

TEST(test_last_attempt_is_alone_in_its_partition)
{
    start("max-attempts=3 lease=10s", 2);
    assert_string_equal(fetch(a, 100), "[0-1#1]");
    run_ms(11000);
    assert_string_equal(fetch(a, 100), "[0-1#2]");
    run_ms(11000);
    assert_string_equal(fetch(b, 100), "[0-0#3]");
    assert_string_equal(fetch(b, 100), "[1-1#3]");
}

TEST(test_deleted_queue_or_topic_fails_acks_and_fetches)
{
    start("", 1);
    assert_string_equal(fetch(a, 1), "[0-0#1]");
    send_fetch(b, 1, LONG_WAIT_MS);
    run_ms(SETTLE_MS);
    assert_int_equal(client_run(&nodes.admin, NULL, "deleteQueue", "{'queue': 'g@t'}"), 0);
    assert_string_equal(wait_fetch(b), "");
    assert_int_equal(b->result.error_code, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(ack(a, 0, 0, "A"), KAFKA_ERR_INVALID_RECORD_STATE);
    visitor_declare(&admin, "g@t", "topic=t");
    publish(1);
    assert_string_equal(fetch(a, 1), "");
    assert_int_equal(a->result.error_code, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_string_equal(fetch(a, 1), "[1-1#1]");
    send_fetch(a, 1, 2000);
    run_ms(SETTLE_MS);
    assert_int_equal(
        client_run(&nodes.admin, NULL, "deleteTopic", "{'topic': 't', 'discard_messages': true}"), 0);
    assert_string_equal(wait_fetch(a), "");
    assert_int_equal(a->result.error_code, KAFKA_ERR_UNKNOWN_TOPIC_ID);
}
