/* Tests consumer groups over the Kafka protocol: cases that real clients do not trigger reliably, and how the
 * native protocol describes these groups. */
#include "node/app/node_internal.h"
#include "proto/kafka/errors.h"
#include "proto/util/memory.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_offset_fetch_returns_committed_offsets)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct kafka_offset_commit_request commit = kafka_offset_commit_request_default;
    struct kafka_offset_commit_request_topic topic = kafka_offset_commit_request_topic_default;
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_response committed;
    kafka_client_ensure_topic(c, "commits");
    partition.committed_offset = 42;
    partition.committed_leader_epoch = 3;
    partition.committed_metadata = kafka_string_of("note");
    topic.name = kafka_string_of("commits");
    commit.group_id = kafka_string_of("g");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(commit.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 8, &commit, &committed);
    assert_int_equal(committed.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);
    commit.generation_id = 5; /* The group has no members, so no generation is valid. */
    commit.member_id = kafka_string_of("unknown");
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 8, &commit, &committed);
    assert_int_not_equal(committed.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);

    struct kafka_offset_fetch_request fetch = kafka_offset_fetch_request_default;
    struct kafka_offset_fetch_response fetched;
    fetch.group_id = kafka_string_of("g");
    fetch.topics.count = KAFKA_NULL;
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &fetch, &fetched);
    const struct kafka_offset_fetch_response_partition *p = &fetched.topics.items[0].partitions.items[0];
    assert_int_equal(p->committed_offset, 42);
    assert_int_equal(p->committed_leader_epoch, 3);
    assert_true(kafka_string_is(p->metadata, "note"));

    int32_t indexes[] = {7, 0};
    struct kafka_offset_fetch_request_topic requested[] = {{kafka_string_of("commits"), {indexes, 2}},
                                                           {kafka_string_of("nowhere"), {indexes, 1}}};
    SET_ITEMS(fetch.topics, requested, 2);
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &fetch, &fetched);
    p = fetched.topics.items[0].partitions.items;
    assert_int_equal(p[0].partition_index, 7);
    assert_int_equal(p[0].committed_offset, -1);
    assert_int_equal(p[1].committed_offset, 42);
    assert_true(kafka_string_is(p[1].metadata, "note"));
    assert_int_equal(fetched.topics.items[1].partitions.items[0].committed_offset, -1);
}

static void assert_commit_round_trips(struct kafka_client *c, const char *group, int64_t offset,
                                      struct kafka_string metadata)
{
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_request_topic topic = {kafka_string_of("commits"), {&partition, 1}};
    struct kafka_offset_commit_request commit = kafka_offset_commit_request_default;
    struct kafka_offset_commit_response committed;
    partition.committed_offset = offset;
    partition.committed_metadata = metadata;
    commit.group_id = kafka_string_of(group);
    SET_ITEMS(commit.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 8, &commit, &committed);
    assert_int_equal(committed.topics.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);

    struct kafka_offset_fetch_request fetch = kafka_offset_fetch_request_default;
    struct kafka_offset_fetch_response fetched;
    fetch.group_id = commit.group_id;
    fetch.topics.count = KAFKA_NULL;
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &fetch, &fetched);
    assert_int_equal(fetched.topics.count, 1);
    assert_int_equal(fetched.topics.items[0].partitions.items[0].committed_offset, offset);
    assert_true(kafka_string_equal(fetched.topics.items[0].partitions.items[0].metadata, metadata));
}

TEST(test_offset_commit_stores_unusual_values)
{
    struct kafka_client *c = &((struct kafka_node *)*state)->client;
    kafka_client_ensure_topic(c, "commits");
    assert_commit_round_trips(c, "unusual", -1, kafka_string_of(""));
    assert_commit_round_trips(c, "unusual", -2, kafka_string_of(""));
    assert_commit_round_trips(c, "unusual", INT64_MIN, kafka_string_of(""));
    assert_commit_round_trips(c, "unusual", 1, (struct kafka_string){"a\0\xff", 3});
    assert_commit_round_trips(c, "", 2, kafka_string_of(""));
}

TEST(test_all_operations_are_reported_as_authorized)
{
    enum {
        TOPIC_OPERATIONS = 3576,
        GROUP_OPERATIONS = 3400,
        CLUSTER_OPERATIONS = 8096
    }; /* These are the bit masks that Kafka 4.3 returns. */
    struct kafka_client *c = &((struct kafka_node *)*state)->client;
    kafka_client_ensure_topic(c, "commits");

    struct kafka_metadata_request metadata = kafka_metadata_request_default;
    struct kafka_metadata_response topics;
    metadata.topics.count = KAFKA_NULL;
    kafka_client_call(c, KAFKA_API_METADATA, 10, &metadata, &topics);
    assert_int_equal(topics.topics.items[0].topic_authorized_operations, INT32_MIN);
    metadata.include_cluster_authorized_operations = metadata.include_topic_authorized_operations = true;
    kafka_client_call(c, KAFKA_API_METADATA, 10, &metadata, &topics);
    assert_int_equal(topics.topics.items[0].topic_authorized_operations, TOPIC_OPERATIONS);
    assert_int_equal(topics.cluster_authorized_operations, CLUSTER_OPERATIONS);

    struct kafka_describe_topic_partitions_response partitions;
    kafka_client_call(c, KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, 0,
                      &kafka_describe_topic_partitions_request_default, &partitions);
    assert_int_equal(partitions.topics.items[0].topic_authorized_operations, TOPIC_OPERATIONS);

    struct kafka_describe_cluster_request describe_cluster = kafka_describe_cluster_request_default;
    struct kafka_describe_cluster_response description;
    describe_cluster.include_cluster_authorized_operations = true;
    kafka_client_call(c, KAFKA_API_DESCRIBE_CLUSTER, 1, &describe_cluster, &description);
    assert_int_equal(description.cluster_authorized_operations, CLUSTER_OPERATIONS);

    struct kafka_string group_id = kafka_string_of("g");
    struct kafka_describe_groups_request describe_groups = {{&group_id, 1}, true};
    struct kafka_describe_groups_response groups;
    kafka_client_call(c, KAFKA_API_DESCRIBE_GROUPS, 5, &describe_groups, &groups);
    assert_int_equal(groups.groups.items[0].authorized_operations, GROUP_OPERATIONS);
}

struct member {
    char id[128];
    int32_t generation;
};

static void join_alone(struct kafka_client *c, struct member *m, const char *group)
{
    struct kafka_join_group_request join = kafka_join_group_request_default;
    struct kafka_join_group_request_protocol protocol = kafka_join_group_request_protocol_default;
    struct kafka_join_group_response joined;
    protocol.name = kafka_string_of("range");
    join.group_id = kafka_string_of(group);
    join.protocol_type = kafka_string_of("consumer");
    join.session_timeout_ms = 60000;
    join.rebalance_timeout_ms = 60000;
    SET_ITEMS(join.protocols, &protocol, 1);
    kafka_client_call(c, KAFKA_API_JOIN_GROUP, 7, &join, &joined);
    assert_int_equal(joined.error_code, KAFKA_ERR_MEMBER_ID_REQUIRED);
    snprintf(m->id, sizeof(m->id), "%.*s", joined.member_id.size, joined.member_id.data);
    join.member_id = kafka_string_of(m->id);
    kafka_client_call(c, KAFKA_API_JOIN_GROUP, 7, &join, &joined);
    assert_int_equal(joined.error_code, KAFKA_ERR_NONE);
    assert_int_equal(joined.members.count, 1);
    m->generation = joined.generation_id;
}

/* Sends a SyncGroup in which the only member assigns `assigned` to itself. Returns the correlation id. */
static int32_t send_sync(struct kafka_client *c, const struct member *m, const char *group,
                         const void *assigned, int32_t size)
{
    struct kafka_sync_group_request sync = kafka_sync_group_request_default;
    struct kafka_sync_group_request_assignment assignment = kafka_sync_group_request_assignment_default;
    assignment.member_id = kafka_string_of(m->id);
    assignment.assignment = (struct kafka_bytes){assigned, size};
    sync.group_id = kafka_string_of(group);
    sync.member_id = kafka_string_of(m->id);
    sync.generation_id = m->generation;
    SET_ITEMS(sync.assignments, &assignment, 1);
    return kafka_client_send(c, KAFKA_API_SYNC_GROUP, 5, &sync);
}

static void wait_for_assignment(struct kafka_client *c, int32_t correlation, const void *assigned,
                                int32_t size)
{
    struct kafka_sync_group_response synced;
    kafka_client_wait(c, correlation, KAFKA_API_SYNC_GROUP, 5, &synced);
    assert_int_equal(synced.error_code, KAFKA_ERR_NONE);
    assert_memory_equal(synced.assignment.data, assigned, (size_t)size);
}

static void join_and_assign(struct kafka_client *c, struct member *m, const char *group, const void *assigned,
                            int32_t size)
{
    join_alone(c, m, group);
    wait_for_assignment(c, send_sync(c, m, group, assigned, size), assigned, size);
}

TEST(test_group_with_one_member_accepts_heartbeats_and_rejects_deletion)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct member m;
    join_and_assign(c, &m, "alone", "all", 3);

    struct kafka_heartbeat_request heartbeat = kafka_heartbeat_request_default;
    struct kafka_heartbeat_response heartbeat_response;
    heartbeat.group_id = kafka_string_of("alone");
    heartbeat.member_id = kafka_string_of(m.id);
    heartbeat.generation_id = m.generation;
    kafka_client_call(c, KAFKA_API_HEARTBEAT, 4, &heartbeat, &heartbeat_response);
    assert_int_equal(heartbeat_response.error_code, KAFKA_ERR_NONE);

    struct kafka_string name = kafka_string_of("alone");
    struct kafka_delete_groups_request deletion = kafka_delete_groups_request_default;
    struct kafka_delete_groups_response deleted;
    SET_ITEMS(deletion.groups_names, &name, 1);
    kafka_client_call(c, KAFKA_API_DELETE_GROUPS, 2, &deletion, &deleted);
    assert_int_equal(deleted.results.items[0].error_code, KAFKA_ERR_NON_EMPTY_GROUP);
}

/* The node must not drop assignments to make the response fit, because the members would appear to have no
 * partitions. */
TEST(test_describe_groups_closes_connection_when_response_is_too_large)
{
    struct kafka_node *n = *state;
    enum { ASSIGNED_BYTES = 500000, TIMES = 40 };
    static char assigned[ASSIGNED_BYTES];
    struct kafka_string names[TIMES];
    struct kafka_describe_groups_request request = kafka_describe_groups_request_default;
    struct kafka_client greedy;
    struct member m;
    join_and_assign(&n->client, &m, "large", assigned, ASSIGNED_BYTES);
    for (int i = 0; i < TIMES; i++)
        names[i] = kafka_string_of("large");
    SET_ITEMS(request.groups, names, TIMES);
    kafka_client_open(&greedy, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    kafka_client_send(&greedy, KAFKA_API_DESCRIBE_GROUPS, 5, &request);
    kafka_client_wait_end(&greedy);
    kafka_client_close(&greedy);
}

TEST(test_malformed_metric_counts_only_unreadable_requests)
{
    static const char metric[] = "flotilla_kafka_malformed_total";
    static const unsigned char unknown_api[] = {0, 0, 0, 10, 0x7f, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff};
    struct kafka_node *n = *state;
    struct kafka_client c;
    static struct kafka_string names[10001]; /* One more than DeleteGroups accepts. */
    struct kafka_delete_groups_request request = kafka_delete_groups_request_default;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        names[request.groups_names.count++] = kafka_string_of("g");
    request.groups_names.items = names;
    double before = local_nodes_metric(&n->cluster, 0, metric);

    kafka_client_open(&c, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    kafka_client_send(&c, KAFKA_API_DELETE_GROUPS, 2, &request);
    kafka_client_wait_end(&c);
    kafka_client_close(&c);
    assert_int_equal(local_nodes_metric(&n->cluster, 0, metric) - before, 0);

    kafka_client_open(&c, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    kafka_client_send_bytes(&c, unknown_api, sizeof(unknown_api));
    kafka_client_wait_end(&c);
    kafka_client_close(&c);
    assert_int_equal(local_nodes_metric(&n->cluster, 0, metric) - before, 1);
}

TEST(test_group_metrics_count_classic_groups)
{
    struct local_nodes cluster;
    struct kafka_client c;
    struct member m;
    local_nodes_open_simulated(&cluster, 1, 1, NULL);
    kafka_client_open(&c, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_ensure_topic(&c, "__consumer_offsets");
    join_and_assign(&c, &m, "counted", "all", 3);
    assert_int_equal(local_nodes_metric(&cluster, 0, "flotilla_groups"), 1);
    assert_int_equal(local_nodes_metric(&cluster, 0, "flotilla_group_members"), 1);
    kafka_client_close(&c);
    local_nodes_close(&cluster);
}

/* Every replica stores the protocol type even after the members have left, so its length is limited. */
TEST(test_join_group_with_long_protocol_type_is_rejected)
{
    struct kafka_node *n = *state;
    struct kafka_join_group_request join = kafka_join_group_request_default;
    struct kafka_join_group_request_protocol protocol = {.name = kafka_string_of("range")};
    struct kafka_join_group_response joined;
    char type[300];
    snprintf(type, sizeof(type), "%0256d", 0);
    join.group_id = kafka_string_of("wordy");
    join.protocol_type = kafka_string_of(type);
    join.session_timeout_ms = join.rebalance_timeout_ms = 6000;
    SET_ITEMS(join.protocols, &protocol, 1);
    kafka_client_call(&n->client, KAFKA_API_JOIN_GROUP, 7, &join, &joined);
    assert_int_equal(joined.error_code, KAFKA_ERR_INVALID_REQUEST);
}

/* The pipelined LeaveGroup may remove the member while the group is still iterating over the members that
 * await a SyncGroup response. */
TEST(test_leave_group_pipelined_behind_sync_group_succeeds)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    struct member m;
    struct kafka_leave_group_request leave = kafka_leave_group_request_default;
    struct kafka_leave_group_request_member member = kafka_leave_group_request_member_default;
    struct kafka_leave_group_response left;
    join_alone(c, &m, "hasty");
    int32_t sync = send_sync(c, &m, "hasty", "all", 3);
    member.member_id = kafka_string_of(m.id);
    leave.group_id = kafka_string_of("hasty");
    SET_ITEMS(leave.members, &member, 1);
    int32_t leaving = kafka_client_send(c, KAFKA_API_LEAVE_GROUP, 4, &leave);
    wait_for_assignment(c, sync, "all", 3);
    kafka_client_wait(c, leaving, KAFKA_API_LEAVE_GROUP, 4, &left);
    assert_int_equal(left.members.items[0].error_code, KAFKA_ERR_NONE);
}

/* Checks the description of the group's only member. `assigned` is compact JSON. */
static void assert_described(const struct kafka_node *n, const char *group, const char *id,
                             const char *assigned)
{
    struct client native;
    json_t *result, *partitions;
    const char *member_id, *host;
    int age_ms;
    local_nodes_connect(&n->cluster, 0, &native);
    assert_int_equal(client_run(&native, &result, "getGroup", "{'group': '%s'}", group), 0);
    client_close(&native);
    assert_int_equal(json_unpack(result, "{s[{ss ss si so}!]}", "members", "id", &member_id, "host", &host,
                                 "heartbeat_age_ms", &age_ms, "assigned", &partitions),
                     0);
    assert_string_equal(member_id, id);
    assert_string_equal(host, "127.0.0.1");
    assert_in_range(age_ms, 0, 60000);
    char *text = json_dumps(partitions, JSON_COMPACT);
    assert_string_equal(text, assigned);
    free(text);
    json_decref(result);
}

static bool exports_lag_of_readers(void *node)
{
    static const char line[] = "lag_records{group=\"readers\",topic=\"given\",partition=\"2\"} 0\n";
    struct metrics_printer printer;
    struct bytes page = {0};
    metrics_print_start(&((struct node *)node)->metrics, &printer);
    while (metrics_print_some(&printer, &page))
        ;
    bool is_found = memmem(page.data, page.size, line, strlen(line)) != NULL;
    bytes_close(&page);
    return is_found;
}

/* ---- expiry ---- */

static void short_retention(struct node_config *config)
{
    config->group_initial_delay_ms = 0;
    config->offsets_retention_ms = 500;
    config->retention_check_ms = 50;
    config->offsets_partitions = 1;
    config->max_groups = 1;
}

static bool no_group_is_left(void *data)
{
    struct kafka_list_groups_request request = kafka_list_groups_request_default;
    struct kafka_list_groups_response response;
    kafka_client_call(data, KAFKA_API_LIST_GROUPS, 2, &request, &response);
    return response.groups.count == 0;
}

/* Tools generate a new group name for each run. Without expiry the coordinator would eventually reach its
 * limit of groups. */
TEST(test_empty_group_expires_after_retention)
{
    struct local_nodes cluster;
    struct kafka_client c;
    local_nodes_open(&cluster, 1, short_retention);
    kafka_client_open(&c, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_ensure_topic(&c, "__consumer_offsets");
    for (unsigned i = 0; i < 2; i++) {
        char group[32];
        struct member m;
        struct kafka_leave_group_request leave = kafka_leave_group_request_default;
        struct kafka_leave_group_response left;
        snprintf(group, sizeof(group), "console-consumer-%u", i);
        join_and_assign(&c, &m, group, "all", 3);
        assert_false(no_group_is_left(&c));
        leave.group_id = kafka_string_of(group);
        leave.member_id = kafka_string_of(m.id);
        kafka_client_call(&c, KAFKA_API_LEAVE_GROUP, 2, &leave, &left);
        assert_int_equal(left.error_code, KAFKA_ERR_NONE);
        run_until(cluster.env, no_group_is_left, &c, 20000);
    }
    kafka_client_close(&c);
    local_nodes_close(&cluster);
}

static int16_t commit_with_retention(struct kafka_client *c, int retention_ms)
{
    return kafka_response_first_error(
        KAFKA_API_OFFSET_COMMIT,
        kafka_client_call_text(c, KAFKA_API_OFFSET_COMMIT, 2,
                               "group_id=weekly generation_id=-1 retention_time_ms=%d topics.name=orders "
                               "topics.partitions.committed_offset=0",
                               retention_ms));
}

TEST(test_offset_outlives_retention_if_its_commit_asks_for_longer)
{
    enum { SEED = 1, ASKED_MS = 10000 };
    struct local_nodes cluster;
    struct kafka_client c;
    local_nodes_open_simulated(&cluster, SEED, 1, short_retention);
    kafka_client_open(&c, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_ensure_topic(&c, "__consumer_offsets");
    kafka_client_ensure_topic(&c, "orders");
    const uint64_t start_ms = env_now_ms(cluster.env);
    assert_int_equal(commit_with_retention(&c, ASKED_MS), KAFKA_ERR_NONE);
    run_until(cluster.env, no_group_is_left, &c, 2 * ASKED_MS);
    assert_true(env_now_ms(cluster.env) - start_ms >= ASKED_MS);
    kafka_client_close(&c);
    local_nodes_close(&cluster);
}

/* `flotilla group describe` shows the assigned partitions of Kafka consumers too. */
TEST(test_native_describe_group_shows_kafka_assignments)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    static const char assigned[] = "\0\3"      /* Version 3. */
                                   "\0\0\0\2"  /* Two topics. */
                                   "\0\5given" /* Name of the first topic. */
                                   "\0\0\0\2"  /* Two partitions. */
                                   "\0\0\0\0"  /* Partition 0. */
                                   "\0\0\0\2"  /* Partition 2. */
                                   "\0\4gone"  /* Name of a topic that no longer exists. */
                                   "\0\0\0\1\0\0\0\0"
                                   "\377\377\377\377"; /* No user data. */
    struct member m;
    kafka_client_create_topic(c, "given", 3, 1);
    join_and_assign(c, &m, "readers", assigned, sizeof(assigned) - 1);
    assert_described(n, "readers", m.id, "[{\"topic\":\"given\",\"partitions\":[0,2]}]");
    run_until(n->cluster.env, exports_lag_of_readers, n->cluster.nodes[0], 10000);

    join_and_assign(c, &m, "cut", assigned, 20); /* A truncated assignment is reported as empty. */
    assert_described(n, "cut", m.id, "[]");

    /* Parsing an assignment this long would block the event loop, so the node stops early. */
    enum { EMPTY_TOPIC_BYTES = 6, EMPTY_TOPICS = 500000 };
    unsigned char *oversized = calloc(1, sizeof(assigned) + EMPTY_TOPIC_BYTES * EMPTY_TOPICS);
    store_be32(oversized + 2, EMPTY_TOPICS + 1);
    memcpy(oversized + 6 + EMPTY_TOPIC_BYTES * EMPTY_TOPICS, assigned + 6, sizeof(assigned) - 7);
    join_and_assign(c, &m, "endless", oversized,
                    (int32_t)sizeof(assigned) - 1 + EMPTY_TOPIC_BYTES * EMPTY_TOPICS);
    assert_described(n, "endless", m.id, "[]");
    free(oversized);
}
