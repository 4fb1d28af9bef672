/* Tests leader changes over the Kafka protocol: DeleteRecords across a failover, preferred leader elections,
 * and the leaders of new topics. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, TIMEOUT_MS = 20000, RECORDS = 10, DELETED = 4 };

static const char topic_name[] = "moving";
static struct local_nodes cluster;

static void one_rack_each(struct node_config *config)
{
    snprintf(config->rack, sizeof(config->rack), "rack-%u", config->node_id);
}

static int setup(void **state)
{
    *state = &cluster;
    local_nodes_open(&cluster, NODES, one_rack_each);
    return 0;
}

GROUP_FIXTURE(setup, local_nodes_tear_down);

static void open_node(struct kafka_client *c, uint32_t node)
{
    kafka_client_open(c, cluster.env, node_kafka_port(cluster.nodes[node - 1]));
}

/* ---- single requests ---- */

/* The node ids of a partition's current and preferred leaders. `current` is 0 if there is no leader. */
struct leaders {
    uint32_t current;
    uint32_t preferred;
};

static struct leaders leaders_as_seen_by(uint32_t node)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of(topic_name)};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;
    struct kafka_client c;

    open_node(&c, node);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&c, KAFKA_API_METADATA, 12, &request, &response);
    struct leaders leaders = {0};
    if (response.topics.items[0].partitions.count > 0) { /* The node may not know a new topic yet. */
        const struct kafka_metadata_response_partition *p = &response.topics.items[0].partitions.items[0];
        leaders = (struct leaders){p->error_code == 0 ? (uint32_t)p->leader_id : 0,
                                   (uint32_t)p->replica_nodes.items[0]};
    }
    kafka_client_close(&c);
    return leaders;
}

static void produce_at(struct kafka_client *c, int16_t version, struct kafka_produce_response *response)
{
    struct bytes batch;

    bytes_init(&batch);
    make_batch(&batch, "moving", RECORDS, 0);
    kafka_client_wait(c, kafka_client_send_batch(c, version, topic_name, &batch, -1), KAFKA_API_PRODUCE,
                      version, response);
    bytes_close(&batch);
}

static int16_t produce_records(struct kafka_client *c)
{
    struct kafka_produce_response response;
    produce_at(c, 9, &response);
    return response.responses.items[0].partition_responses.items[0].error_code;
}

static void fetch_at(struct kafka_client *c, int16_t version, struct kafka_fetch_response *response)
{
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_metadata_request_topic requested = {{{0}}, kafka_string_of(topic_name)};
    struct kafka_metadata_request metadata = kafka_metadata_request_default;
    struct kafka_metadata_response known;

    SET_ITEMS(metadata.topics, &requested, 1);
    kafka_client_call(c, KAFKA_API_METADATA, 12, &metadata, &known);
    topic.topic = kafka_string_of(topic_name);
    topic.topic_id = known.topics.items[0].topic_id;
    SET_ITEMS(topic.partitions, &p, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_FETCH, version, &request, response);
}

static int16_t delete_records(struct kafka_client *c, int64_t offset)
{
    struct kafka_delete_records_request_partition p = {0, offset};
    struct kafka_delete_records_request_topic topic = {kafka_string_of(topic_name), {&p, 1}};
    struct kafka_delete_records_request request = kafka_delete_records_request_default;
    struct kafka_delete_records_response response;

    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_DELETE_RECORDS, 2, &request, &response);
    return response.topics.items[0].partitions.items[0].error_code;
}

/* Returns the log start offset, or -1 if the node is not the leader. */
static int64_t start_offset(struct kafka_client *c)
{
    struct kafka_list_offsets_request_partition p = {0, -1, -2};
    struct kafka_list_offsets_request_topic topic = {kafka_string_of(topic_name), {&p, 1}};
    struct kafka_list_offsets_request request = kafka_list_offsets_request_default;
    struct kafka_list_offsets_response response;

    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_LIST_OFFSETS, 7, &request, &response);
    return response.topics.items[0].partitions.items[0].offset;
}

static void assert_rack_of(uint32_t node, struct kafka_string rack)
{
    char expected[16];
    assert_int_equal(rack.size, snprintf(expected, sizeof(expected), "rack-%u", node));
    assert_memory_equal(rack.data, expected, (size_t)rack.size);
}

/* The client may have fetched its list of brokers while the leader was unlisted, so a version that cannot
 * give the leader's address must not name it. */
#define ASSERT_HINT(response, p, leader, has_addresses)                                                      \
    do {                                                                                                     \
        assert_int_equal((p)->error_code, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);                                 \
        assert_int_equal((p)->current_leader != NULL, has_addresses);                                        \
        assert_int_equal((response).node_endpoints.count > 0, has_addresses);                                \
        if (!(has_addresses))                                                                                \
            break;                                                                                           \
        assert_int_equal((p)->current_leader->leader_id, leader);                                            \
        assert_int_equal((response).node_endpoints.count, 1);                                                \
        assert_int_equal((response).node_endpoints.items[0].node_id, leader);                                \
        assert_int_equal((response).node_endpoints.items[0].port,                                            \
                         node_kafka_port(cluster.nodes[(leader)-1]));                                        \
        assert_rack_of(leader, (response).node_endpoints.items[0].rack);                                     \
    } while (0)

/* Checks how the follower `node` rejects each version of Produce and Fetch. */
static void check_hints(uint32_t node, uint32_t leader)
{
    enum { OLDEST_PRODUCE_WITH_BATCHES = 3 };
    const struct kafka_api *fetch = kafka_api_find(KAFKA_API_FETCH);
    struct kafka_produce_response produced;
    struct kafka_fetch_response fetched;
    struct kafka_client c;

    open_node(&c, node);
    for (int16_t v = OLDEST_PRODUCE_WITH_BATCHES; v <= kafka_api_find(KAFKA_API_PRODUCE)->newest_version;
         v++) {
        produce_at(&c, v, &produced);
        ASSERT_HINT(produced, &produced.responses.items[0].partition_responses.items[0], leader, v >= 10);
    }
    for (int16_t v = fetch->oldest_version; v <= fetch->newest_version; v++) {
        fetch_at(&c, v, &fetched);
        ASSERT_HINT(fetched, &fetched.responses.items[0].partitions.items[0], leader, v >= 16);
    }
    kafka_client_close(&c);
}

/* ---- waiting ---- */

struct wanted_leader {
    uint32_t queried_node;
    uint32_t not_node;
    uint32_t leader; /* Output: the node id of the leader. */
};

static bool has_other_leader(void *data)
{
    struct wanted_leader *w = data;
    w->leader = leaders_as_seen_by(w->queried_node).current;
    return w->leader != 0 && w->leader != w->not_node;
}

/* Produces a batch and returns true if it was stored. On a busy machine the produce may fail with
 * NOT_LEADER_OR_FOLLOWER for a while, because Metadata reports a new topic's preferred leader before it is
 * elected. */
static bool try_produce(void *data)
{
    int16_t error = produce_records(data);
    assert_true(error == 0 || error == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    return error == 0;
}

static bool starts_at_deleted(void *data)
{
    const uint32_t *leader = data;
    struct kafka_client c;
    open_node(&c, *leader);
    int64_t offset = start_offset(&c);
    kafka_client_close(&c);
    assert_true(offset == -1 || offset == DELETED); /* Deleted records never reappear. */
    return offset == DELETED;
}

/* ---- tests ---- */

/* Requests the metadata of one topic, or of all topics if `name` is NULL. */
static void request_metadata(struct kafka_client *c, const char *name,
                             struct kafka_metadata_response *response)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of(name != NULL ? name : "")};
    struct kafka_metadata_request request = kafka_metadata_request_default;

    request.allow_auto_topic_creation = false;
    SET_ITEMS(request.topics, &topic, name != NULL ? 1 : KAFKA_NULL);
    kafka_client_call(c, KAFKA_API_METADATA, 12, &request, response);
}

/* Checks that every listed partition has a leader. A request for all topics does not wait, so it may omit a
 * new topic, but it must not list one without leaders. */
static void check_all_have_leaders(struct kafka_client *c)
{
    struct kafka_metadata_response response;

    request_metadata(c, NULL, &response);
    for (int32_t i = 0; i < response.topics.count; i++) {
        const struct kafka_metadata_response_topic *t = &response.topics.items[i];
        for (int32_t k = 0; k < t->partitions.count; k++) {
            assert_int_equal(t->partitions.items[k].error_code, 0);
            assert_in_range(t->partitions.items[k].leader_id, 1, NODES);
        }
    }
}

/* Returns true if the first response contained the leader. On a busy machine the election or the node's
 * write of the metadata may outlast the request, which yields LEADER_NOT_AVAILABLE, but the topic must never
 * be reported as unknown. */
static bool first_response_has_leader(struct kafka_client *c, const char *name)
{
    enum { ATTEMPTS = 40 };
    struct kafka_metadata_response response;

    for (unsigned attempt = 1; attempt <= ATTEMPTS; attempt++) {
        request_metadata(c, name, &response);
        const struct kafka_metadata_response_topic *t = &response.topics.items[0];
        if (t->error_code == KAFKA_ERR_LEADER_NOT_AVAILABLE)
            continue;
        assert_int_equal(t->error_code, 0);
        assert_int_equal(t->partitions.count, 1);
        if (t->partitions.items[0].error_code == 0)
            return attempt == 1;
        assert_int_equal(t->partitions.items[0].error_code, KAFKA_ERR_LEADER_NOT_AVAILABLE);
    }
    fail_msg("%s has no leader", name);
    return false;
}

/* Some clients fail if one node does not know a topic that another node has just created. A topic with one
 * replica is ready before the other nodes have applied its creation. */
TEST(test_new_topic_is_known_to_every_node)
{
    enum { ROUNDS = 20, LATE_MAX = ROUNDS / 2 };
    struct kafka_client clients[NODES];
    struct kafka_metadata_response response;
    unsigned late = 0;
    char name[16];

    for (uint32_t i = 0; i < NODES; i++)
        open_node(&clients[i], i + 1);
    for (unsigned round = 0; round < ROUNDS; round++) {
        snprintf(name, sizeof(name), "new-%u", round);
        kafka_client_create_topic(&clients[round % NODES], name, 1, 1);
        for (unsigned k = 1; k < NODES; k++)
            late += !first_response_has_leader(&clients[(round + k) % NODES], name);
    }
    assert_true(late <= LATE_MAX);
    request_metadata(&clients[0], "never-created", &response);
    assert_int_equal(response.topics.items[0].error_code, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    for (uint32_t i = 0; i < NODES; i++)
        kafka_client_close(&clients[i]);
}

/* The node that responds to CreateTopics knows the leaders, and the other nodes learn them at about the same
 * time. */
TEST(test_new_topic_is_listed_with_leaders_on_every_node)
{
    enum { ROUNDS = 20, PARTITIONS = 6 };
    struct kafka_client clients[NODES];
    char name[16];

    for (uint32_t i = 0; i < NODES; i++)
        open_node(&clients[i], i + 1);
    for (unsigned round = 0; round < ROUNDS; round++) {
        snprintf(name, sizeof(name), "led-%u", round);
        kafka_client_create_topic(&clients[round % NODES], name, PARTITIONS, NODES);
        for (uint32_t i = 0; i < NODES; i++)
            check_all_have_leaders(&clients[i]);
    }
    for (uint32_t i = 0; i < NODES; i++)
        kafka_client_close(&clients[i]);
}

TEST(test_log_start_offset_survives_failover_and_preferred_election)
{
    struct kafka_elect_leaders_request_topic elected = {kafka_string_of(topic_name), {(int32_t[]){0}, 1}};
    struct kafka_elect_leaders_request request = kafka_elect_leaders_request_default;
    struct kafka_elect_leaders_response response;
    struct kafka_client c;

    open_node(&c, 1);
    kafka_client_create_topic(&c, topic_name, 1, NODES);
    kafka_client_close(&c);
    struct leaders initial = leaders_as_seen_by(1);
    uint32_t other = initial.current % NODES + 1;
    assert_int_equal(initial.current, initial.preferred);

    open_node(&c, initial.current);
    run_until(cluster.env, try_produce, &c, TIMEOUT_MS);
    assert_int_equal(delete_records(&c, DELETED), 0);
    assert_int_equal(start_offset(&c), DELETED);
    kafka_client_close(&c);
    struct wanted_leader known_leader = {.queried_node = other};
    run_until(cluster.env, has_other_leader, &known_leader, TIMEOUT_MS);
    open_node(&c, other); /* This node is a follower. */
    assert_int_equal(delete_records(&c, DELETED + 1), KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    kafka_client_close(&c);
    check_hints(other, initial.current);

    local_nodes_stop_node(&cluster, initial.current - 1, true);
    struct wanted_leader w = {.queried_node = other, .not_node = initial.current};
    run_until(cluster.env, has_other_leader, &w, TIMEOUT_MS);
    run_until(cluster.env, starts_at_deleted, &w.leader, TIMEOUT_MS);

    local_nodes_start_node(&cluster, initial.current - 1);
    open_node(&c, w.leader);
    SET_ITEMS(request.topic_partitions, &elected, 1);
    request.timeout_ms = TIMEOUT_MS;
    kafka_client_call(&c, KAFKA_API_ELECT_LEADERS, 2, &request, &response);
    assert_int_equal(response.replica_election_results.items[0].partition_result.items[0].error_code, 0);
    kafka_client_close(&c);
    assert_int_equal(leaders_as_seen_by(w.leader).current, initial.preferred);
    run_until(cluster.env, starts_at_deleted, &initial.preferred, TIMEOUT_MS);
}

/* An election that cannot succeed fails at its timeout. A pending election whose client has disconnected does
 * not block the node's shutdown. */
TEST(test_elect_leaders_times_out_when_preferred_replica_is_down)
{
    struct kafka_elect_leaders_request_topic elected = {kafka_string_of(topic_name), {(int32_t[]){0}, 1}};
    struct kafka_elect_leaders_request request = kafka_elect_leaders_request_default;
    struct kafka_elect_leaders_response response;
    struct kafka_client c;

    uint32_t preferred_node = leaders_as_seen_by(1).preferred, other = preferred_node % NODES + 1;
    local_nodes_stop_node(&cluster, preferred_node - 1, true);
    struct wanted_leader w = {.queried_node = other, .not_node = preferred_node};
    run_until(cluster.env, has_other_leader, &w, TIMEOUT_MS);
    open_node(&c, other);
    SET_ITEMS(request.topic_partitions, &elected, 1);
    request.timeout_ms = 300;
    kafka_client_call(&c, KAFKA_API_ELECT_LEADERS, 2, &request, &response);
    assert_int_equal(response.replica_election_results.items[0].partition_result.items[0].error_code,
                     KAFKA_ERR_PREFERRED_LEADER_NOT_AVAILABLE);
    request.timeout_ms = TIMEOUT_MS;
    kafka_client_send(&c, KAFKA_API_ELECT_LEADERS, 2, &request);
    kafka_client_close(&c);
}
