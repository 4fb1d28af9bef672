/* Tests the rights of every Kafka request at every version; see support/permissions/rights.h. The same table
 * shows what each request gets from a cluster that is not the primary. */
#include "node/app/node_internal.h"
#include "node/cluster/archive_changes.h"
#include "node/frontend/kafka/dispatch.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/permissions/rule_rows.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#pragma GCC diagnostic ignored "-Wmissing-field-initializers" /* Most rows set only the first columns. */

/* clang-format off */
#define AS_IN_KAFKA "hold=false backoff-on=none dead-letter=drop"
#define DELIVERY_LIMIT "resources.resource_type=32 resources.resource_name=$GROUP " \
                       "resources.configs.name=share.delivery.count.limit resources.configs.value=1"
#define PRODUCE_FIELDS "acks=-1 timeout_ms=9000 topic_data.name=$TOPIC topic_data.partition_data.records=$BATCH"
#define JOIN_FIELDS "group_id=$GROUP session_timeout_ms=9000 rebalance_timeout_ms=9000 protocol_type=consumer " \
                    "protocols.name=range"
#define KAFKA_FILTER(p) p "resource_type_filter=2 " p "pattern_type_filter=3 " p "resource_name_filter=other " \
                        p "principal_filter=User:bob " p "host_filter=* " p "operation=3 " p "permission_type=3"

#define NO_PRODUCER KAFKA_ERR_INVALID_PRODUCER_ID_MAPPING

static const struct rule_row kafka_rows[] = {
    {KAFKA_API_API_VERSIONS, NULL, LOGIN_ONLY},
    {KAFKA_API_SASL_HANDSHAKE, NULL, LOGIN_ONLY},
    {KAFKA_API_SASL_AUTHENTICATE, NULL, LOGIN_ONLY},
    {KAFKA_API_DESCRIBE_CLUSTER, "", LOGIN_ONLY},
    {KAFKA_API_DESCRIBE_TOKENS, "owners=null", LOGIN_ONLY},
    {KAFKA_API_STREAMS_GROUP_DESCRIBE, "group_ids=$GROUP", LOGIN_ONLY, .result = KAFKA_ERR_GROUP_ID_NOT_FOUND},
    {KAFKA_API_METADATA, "topics.name=$TOPIC", {TOPIC(DESCRIBE)}},
    {KAFKA_API_METADATA, "topics.topic_id=$ID", {TOPIC(DESCRIBE)}, .since = 12},
    {KAFKA_API_METADATA, "topics=null", {TOPIC(DESCRIBE)}, .reveals = "$TOPIC"},
    {KAFKA_API_METADATA, "topics.name=$TOPIC allow_auto_topic_creation=1", {TOPIC(DESCRIBE), TOPIC(CREATE)},
     CLUSTER(CREATE), .topic_is_new = true},
    {KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, "topics.name=$TOPIC", {TOPIC(DESCRIBE)}},
    {KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, "", {TOPIC(DESCRIBE)}, .reveals = "$TOPIC"},
    {KAFKA_API_PRODUCE, PRODUCE_FIELDS, {TOPIC(WRITE)}, .until = 2,
     .result = KAFKA_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT},
    {KAFKA_API_PRODUCE, PRODUCE_FIELDS, {TOPIC(WRITE)}, .since = 3},
    {KAFKA_API_INIT_PRODUCER_ID, "transactional_id=null", {CLUSTER(IDEMPOTENT_WRITE)}, TOPIC(WRITE)},
    /* In the rows for transactions, $TOPIC is also the transactional id. */
    {KAFKA_API_FIND_COORDINATOR, "key=$TOPIC coordinator_keys=$TOPIC key_type=1", {TRANSACTION(DESCRIBE)}, .since = 1},
    {KAFKA_API_INIT_PRODUCER_ID, "transactional_id=$TOPIC transaction_timeout_ms=9000", {TRANSACTION(WRITE)}},
    {KAFKA_API_ADD_PARTITIONS_TO_TXN, "v3_and_below_transactional_id=$TOPIC v3_and_below_topics.name=$TOPIC "
     "v3_and_below_topics.partitions=0", {TRANSACTION(WRITE), TOPIC(WRITE)}, .result = NO_PRODUCER},
    {KAFKA_API_ADD_OFFSETS_TO_TXN, "transactional_id=$TOPIC group_id=$GROUP", {TRANSACTION(WRITE), GROUP(READ)},
     .result = NO_PRODUCER},
    {KAFKA_API_END_TXN, "transactional_id=$TOPIC", {TRANSACTION(WRITE)}, .result = NO_PRODUCER},
    {KAFKA_API_TXN_OFFSET_COMMIT, "transactional_id=$TOPIC group_id=$GROUP topics.name=$TOPIC "
     "topics.partitions.committed_offset=0", {TRANSACTION(WRITE), GROUP(READ), TOPIC(READ)}, .result = NO_PRODUCER},
    {KAFKA_API_WRITE_TXN_MARKERS, "markers.topics.name=$TOPIC markers.topics.partition_indexes=0",
     {CLUSTER(OPERATE), TOPIC(DESCRIBE)}, .result = KAFKA_ERR_INVALID_TXN_STATE},
    {KAFKA_API_DESCRIBE_PRODUCERS, "topics.name=$TOPIC topics.partition_indexes=0", {TOPIC(READ)}},
    {KAFKA_API_DESCRIBE_TRANSACTIONS, "transactional_ids=$TOPIC", {TRANSACTION(DESCRIBE)},
     .result = KAFKA_ERR_TRANSACTIONAL_ID_NOT_FOUND},
    {KAFKA_API_LIST_TRANSACTIONS, "", {TRANSACTION(DESCRIBE)}, .reveals = "$TOPIC"},
    {KAFKA_API_FETCH, "topics.topic=$TOPIC topics.partitions.partition=0", {TOPIC(READ)}, .until = 12},
    {KAFKA_API_FETCH, "topics.topic_id=$ID topics.partitions.partition=0", {TOPIC(READ)}, .since = 13},
    {KAFKA_API_SHARE_FETCH, "group_id=$GROUP member_id=m topics.topic_id=$ID topics.partitions.partition_index=0",
     {GROUP(READ), TOPIC(READ)}},
    /* The right to the topic needs a session; see kafka/test_share_fetch.c. */
    {KAFKA_API_SHARE_ACKNOWLEDGE, "group_id=$GROUP member_id=other share_session_epoch=1", {GROUP(READ)},
     .result = KAFKA_ERR_SHARE_SESSION_NOT_FOUND},
    {KAFKA_API_LIST_OFFSETS, "topics.name=$TOPIC topics.partitions.timestamp=-1", {TOPIC(DESCRIBE)}},
    {KAFKA_API_OFFSET_FOR_LEADER_EPOCH, "topics.topic=$TOPIC topics.partitions.partition=0", {TOPIC(DESCRIBE)}},
    {KAFKA_API_CREATE_TOPICS, "topics.name=$TOPIC topics.num_partitions=1 topics.replication_factor=1",
     {TOPIC(CREATE)}, CLUSTER(CREATE), .topic_is_new = true},
    {KAFKA_API_CREATE_TOPICS, "topics.name=$TOPIC topics.num_partitions=0 topics.replication_factor=1",
     {TOPIC(CREATE)}, CLUSTER(CREATE), .result = KAFKA_ERR_TOPIC_ALREADY_EXISTS},
    {KAFKA_API_DELETE_TOPICS, "topic_names=$TOPIC topics.name=$TOPIC", {TOPIC(DELETE)}},
    {KAFKA_API_DELETE_TOPICS, "topics.topic_id=$ID", {TOPIC(DELETE)}, .since = 6},
    {KAFKA_API_DELETE_RECORDS, "topics.name=$TOPIC topics.partitions.offset=-1", {TOPIC(DELETE)}},
    {KAFKA_API_CREATE_PARTITIONS, "topics.name=$TOPIC topics.count=2", {TOPIC(ALTER)}},
    {KAFKA_API_DESCRIBE_CONFIGS, "resources.resource_type=2 resources.resource_name=$TOPIC",
     {TOPIC(DESCRIBE_CONFIGS)}},
    {KAFKA_API_DESCRIBE_CONFIGS, "resources.resource_type=4 resources.resource_name=1",
     {CLUSTER(DESCRIBE_CONFIGS)}},
    {KAFKA_API_ALTER_CONFIGS, "resources.resource_type=2 resources.resource_name=$TOPIC",
     {TOPIC(ALTER_CONFIGS)}},
    {KAFKA_API_INCREMENTAL_ALTER_CONFIGS, "resources.resource_type=2 resources.resource_name=$TOPIC "
     "resources.configs.name=$SETTING resources.configs.value=60000", {TOPIC(ALTER_CONFIGS)}},
    {KAFKA_API_DESCRIBE_CONFIGS, "resources.resource_type=4", {CLUSTER(DESCRIBE_CONFIGS)}},
    {KAFKA_API_ALTER_CONFIGS, "resources.resource_type=4", {CLUSTER(ALTER_CONFIGS)}},
    {KAFKA_API_INCREMENTAL_ALTER_CONFIGS, "resources.resource_type=4", {CLUSTER(ALTER_CONFIGS)}},
    {KAFKA_API_ALTER_REASSIGNMENTS, "topics.name=$TOPIC topics.partitions.replicas=1", {CLUSTER(OPERATE)}},
    {KAFKA_API_LIST_REASSIGNMENTS, "", {CLUSTER(MONITOR)}},
    {KAFKA_API_FIND_COORDINATOR, "key=$GROUP coordinator_keys=$GROUP", {GROUP(DESCRIBE)}},
    {KAFKA_API_JOIN_GROUP, JOIN_FIELDS, {GROUP(READ)}, .until = 3},
    {KAFKA_API_JOIN_GROUP, JOIN_FIELDS, {GROUP(READ)}, .since = 4, .result = KAFKA_ERR_MEMBER_ID_REQUIRED},
    {KAFKA_API_SYNC_GROUP, "group_id=$GROUP member_id=m", {GROUP(READ)}, .result = KAFKA_ERR_UNKNOWN_MEMBER_ID},
    {KAFKA_API_HEARTBEAT, "group_id=$GROUP member_id=m", {GROUP(READ)}, .result = KAFKA_ERR_UNKNOWN_MEMBER_ID},
    {KAFKA_API_LEAVE_GROUP, "group_id=$GROUP member_id=m members.member_id=m", {GROUP(READ)},
     .result = KAFKA_ERR_UNKNOWN_MEMBER_ID},
    {KAFKA_API_OFFSET_COMMIT, "group_id=$GROUP topics.name=$TOPIC topics.partitions.committed_offset=0",
     {GROUP(READ), TOPIC(READ)}},
    {KAFKA_API_OFFSET_FETCH, "group_id=$GROUP topics.name=$TOPIC topics.partition_indexes=0 "
     "groups.group_id=$GROUP groups.topics.name=$TOPIC groups.topics.partition_indexes=0",
     {GROUP(DESCRIBE), TOPIC(DESCRIBE)}},
    {KAFKA_API_OFFSET_FETCH, "group_id=$GROUP topics=null groups.group_id=$GROUP groups.topics=null",
     {GROUP(DESCRIBE), TOPIC(DESCRIBE)}, .reveals = "$TOPIC", .since = 2},
    {KAFKA_API_OFFSET_DELETE, "group_id=$GROUP topics.name=$TOPIC topics.partitions.partition_index=0",
     {GROUP(DELETE), TOPIC(READ)}},
    {KAFKA_API_LIST_GROUPS, "", {GROUP(DESCRIBE)}, CLUSTER(MONITOR), .reveals = "$GROUP"},
    {KAFKA_API_DESCRIBE_GROUPS, "groups=$GROUP", {GROUP(DESCRIBE)}},
    {KAFKA_API_CONSUMER_GROUP_HEARTBEAT, "group_id=$GROUP member_id=m member_epoch=1", {GROUP(READ)},
     .result = KAFKA_ERR_UNKNOWN_MEMBER_ID},
    {KAFKA_API_CONSUMER_GROUP_HEARTBEAT, "group_id=$GROUP member_id=m member_epoch=1 subscribed_topic_names=$TOPIC",
     {GROUP(READ), TOPIC(DESCRIBE)}, .result = KAFKA_ERR_UNKNOWN_MEMBER_ID},
    {KAFKA_API_CONSUMER_GROUP_DESCRIBE, "group_ids=$GROUP", {GROUP(DESCRIBE)}, .result = KAFKA_ERR_GROUP_ID_NOT_FOUND},
    {KAFKA_API_SHARE_GROUP_HEARTBEAT, "group_id=$GROUP member_id=m subscribed_topic_names=$TOPIC",
     {GROUP(READ), TOPIC(READ)}, .group_is_new = true},
    {KAFKA_API_SHARE_GROUP_DESCRIBE, "group_ids=$GROUP", {GROUP(DESCRIBE)}, .share_queue = ""},
    {KAFKA_API_DESCRIBE_SHARE_OFFSETS, "groups.group_id=$GROUP groups.topics.topic_name=$TOPIC groups.topics.partitions=0",
     {GROUP(DESCRIBE), TOPIC(DESCRIBE)}, .group_is_new = true},
    {KAFKA_API_ALTER_SHARE_OFFSETS, "group_id=$GROUP topics.topic_name=$TOPIC topics.partitions.start_offset=0",
     {GROUP(READ), TOPIC(READ)}, .group_is_new = true},
    {KAFKA_API_DELETE_SHARE_OFFSETS, "group_id=$GROUP topics.topic_name=$TOPIC", {GROUP(DELETE), TOPIC(READ)},
     .share_queue = AS_IN_KAFKA},
    {KAFKA_API_DELETE_SHARE_OFFSETS, "group_id=$GROUP topics.topic_name=$TOPIC", {GROUP(DELETE), TOPIC(READ), QUEUE(DELETE)},
     .share_queue = AS_IN_KAFKA " order=key"},
    {KAFKA_API_DELETE_GROUPS, "groups_names=$GROUP", {GROUP(DELETE)}, .share_queue = AS_IN_KAFKA " lease=5s"},
    {KAFKA_API_DELETE_GROUPS, "groups_names=$GROUP", {GROUP(DELETE), QUEUE(DELETE)}, .share_queue = ""},
    {KAFKA_API_INCREMENTAL_ALTER_CONFIGS, DELIVERY_LIMIT, {GROUP(ALTER_CONFIGS)}, .share_queue = AS_IN_KAFKA},
    {KAFKA_API_INCREMENTAL_ALTER_CONFIGS, DELIVERY_LIMIT, {GROUP(ALTER_CONFIGS), QUEUE(ALTER), QUEUE(READ)},
     .share_queue = "hold=false backoff-on=none dead-letter=queue"},
    {KAFKA_API_DESCRIBE_CONFIGS, "resources.resource_type=32 resources.resource_name=$GROUP", {GROUP(DESCRIBE_CONFIGS)}},
    {KAFKA_API_ALTER_CONFIGS, "resources.resource_type=32 resources.resource_name=$GROUP", {GROUP(ALTER_CONFIGS)}},
    {KAFKA_API_INCREMENTAL_ALTER_CONFIGS, "resources.resource_type=32 resources.resource_name=$GROUP", {GROUP(ALTER_CONFIGS)}},
    {KAFKA_API_LIST_CONFIG_RESOURCES, "", {CLUSTER(DESCRIBE_CONFIGS)}},
    {KAFKA_API_DELETE_GROUPS, "groups_names=$GROUP", {GROUP(DELETE)}},
    {KAFKA_API_DESCRIBE_LOG_DIRS, "topics=null", {CLUSTER(MONITOR)}, .reveals = "$TOPIC"},
    {KAFKA_API_DESCRIBE_LOG_DIRS, "topics.topic=$TOPIC topics.partitions=0", {CLUSTER(MONITOR)}, .since = 3},
    {KAFKA_API_ELECT_LEADERS, "topic_partitions.topic=$TOPIC topic_partitions.partitions=0", {CLUSTER(OPERATE)},
     .result = KAFKA_ERR_ELECTION_NOT_NEEDED},
    {KAFKA_API_ELECT_LEADERS, "topic_partitions=null", {CLUSTER(OPERATE)}, .reveals = "$TOPIC"},
    {KAFKA_API_DESCRIBE_QUORUM, "topics.topic_name=__cluster_metadata topics.partitions.partition_index=0", {CLUSTER(MONITOR)}},
    {KAFKA_API_UNREGISTER_BROKER, "broker_id=9", {CLUSTER(OPERATE)}, .result = KAFKA_ERR_BROKER_ID_NOT_REGISTERED},
    {KAFKA_API_DESCRIBE_ACLS, KAFKA_FILTER(""), {CLUSTER(DESCRIBE)}},
    {KAFKA_API_CREATE_ACLS, "creations.resource_type=2 creations.resource_pattern_type=3 "
     "creations.resource_name=other creations.principal=User:bob creations.host=* creations.operation=3 "
     "creations.permission_type=3", {CLUSTER(ALTER)}},
    {KAFKA_API_DELETE_ACLS, KAFKA_FILTER("filters."), {CLUSTER(ALTER)}},
    {KAFKA_API_DESCRIBE_CLIENT_QUOTAS, "", {CLUSTER(DESCRIBE_CONFIGS)}},
    {KAFKA_API_ALTER_CLIENT_QUOTAS, "entries.entity.entity_type=user entries.entity.entity_name=bob "
     "entries.ops.key=producer_byte_rate entries.ops.remove=1", {CLUSTER(ALTER_CONFIGS)}},
    {KAFKA_API_DESCRIBE_USERS, "users=null", {CLUSTER(DESCRIBE)}},
    {KAFKA_API_DESCRIBE_USERS, "users.name=bob", {CLUSTER(DESCRIBE)}},
    {KAFKA_API_ALTER_USERS, "upsertions.name=$GROUP upsertions.mechanism=1 upsertions.iterations=4096 "
     "upsertions.salt=$KEY upsertions.salted_password=$KEY", {CLUSTER(ALTER)}},
};
/* clang-format on */

TEST_WITH(test_kafka_request_needs_exactly_its_rights_at_every_version, rights_set_up, rights_tear_down)
{
    struct access_node *node = *state;
    for (size_t i = 0; i < COUNT(kafka_rows); i++) {
        const struct kafka_api *api = kafka_api_find((int16_t)kafka_rows[i].type);
        for (int16_t version = api->oldest_version; version <= api->newest_version; version++)
            if (rule_row_has_version(&kafka_rows[i], version))
                rule_row_check(node, &kafka_rows[i], true, version);
    }
}

TEST(test_every_request_type_has_a_documented_rule)
{
    for (int16_t key = 0; key < INT16_MAX; key++) {
        const struct kafka_api *api = kafka_is_supported(key) ? kafka_api_find(key) : NULL;
        for (int16_t version = 0; api != NULL && version <= api->newest_version; version++)
            if (version >= api->oldest_version)
                rule_rows_check_cover(kafka_rows, COUNT(kafka_rows), true, key, version);
    }
}

/* ---- a cluster that is not the primary ---- */

static void on_role_set(struct cluster_op *op)
{
    *(struct call_outcome *)op->data = (struct call_outcome){true, op->status};
}

static void set_role(struct local_nodes *nodes, enum cluster_role role)
{
    struct cluster *c = nodes->nodes[0]->cluster;
    struct call_outcome outcome = {0};
    struct cluster_op op = {.data = &outcome, .timeout_ms = AWAIT_MS};
    struct archive_meta meta = *metadata_archive(cluster_metadata(c));
    meta.role = role;
    cluster_set_archive(c, &op, &meta, on_role_set);
    assert_int_equal(await_call(nodes, &outcome), 0);
    run_loop_for(nodes->env, SETTLE_MS);
}

/* Returns true if both librdkafka and Java's client survive the error in a response of this type. */
static bool is_survived(int key, int16_t error)
{
    switch (key) {
    case KAFKA_API_JOIN_GROUP:
    case KAFKA_API_SYNC_GROUP:
    case KAFKA_API_HEARTBEAT:
    case KAFKA_API_CONSUMER_GROUP_HEARTBEAT:
    case KAFKA_API_SHARE_GROUP_HEARTBEAT:
    case KAFKA_API_OFFSET_COMMIT:
    case KAFKA_API_OFFSET_FETCH:
    case KAFKA_API_INIT_PRODUCER_ID:
    case KAFKA_API_ADD_PARTITIONS_TO_TXN:
    case KAFKA_API_ADD_OFFSETS_TO_TXN:
    case KAFKA_API_TXN_OFFSET_COMMIT:
    case KAFKA_API_END_TXN:
        return error == KAFKA_ERR_COORDINATOR_NOT_AVAILABLE ||
               error == KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
    case KAFKA_API_FETCH:
    case KAFKA_API_SHARE_FETCH:
        return error == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER || error == KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    case KAFKA_API_METADATA:
        return error == KAFKA_ERR_LEADER_NOT_AVAILABLE;
    default:
        return error == KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION || error == KAFKA_ERR_REQUEST_TIMED_OUT ||
               error == KAFKA_ERR_LEADER_NOT_AVAILABLE || error == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER ||
               error == KAFKA_ERR_NOT_ENOUGH_REPLICAS || error == KAFKA_ERR_COORDINATOR_NOT_AVAILABLE ||
               error == KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
    }
}

/* Sends the row's request at its newest version, and returns the first error of the response. */
static int16_t send_row(struct local_nodes *nodes, const struct rule_row *row, const uint8_t id[16])
{
    static const uint8_t key[32];
    const char *setting = "retention.ms", *topic = row->topic_is_new ? "new" : "t";
    const int16_t type = (int16_t)row->type,
                  version = row->until != NEWEST ? row->until : newest_version(type);
    struct kafka_client c;
    struct arena arena;
    struct bytes batch = {0};
    make_batch(&batch, "r", 1, 0);
    const struct text_variable variables[] = {{"$TOPIC", topic, strlen(topic)},
                                              {"$GROUP", topic, strlen(topic)},
                                              {"$ID", id, 16},
                                              {"$BATCH", batch.data, batch.size},
                                              {"$SETTING", setting, strlen(setting)},
                                              {"$KEY", key, sizeof key},
                                              {0}};
    arena_init(&arena, 1 << 20);
    void *response = arena_alloc(&arena, kafka_message_size(KAFKA_RESPONSE, type));
    kafka_client_open(&c, nodes->env, node_kafka_port(nodes->nodes[0]));
    kafka_client_call(&c, type, version,
                      kafka_request_from_text(&arena, type, version, row->fields, variables), response);
    int16_t error = kafka_response_first_error(type, response);
    kafka_client_close(&c);
    arena_close(&arena);
    bytes_close(&batch);
    return error;
}

/* Returns true if a primary without access control, the group or the topic could return the error too. */
static bool is_unrelated_to_role(const struct rule_row *row, int16_t error)
{
    return error == 0 || error == row->result || error == KAFKA_ERR_SECURITY_DISABLED ||
           error == KAFKA_ERR_GROUP_ID_NOT_FOUND || error == KAFKA_ERR_NON_EMPTY_GROUP ||
           error == KAFKA_ERR_INVALID_PARTITIONS || error == KAFKA_ERR_RESOURCE_NOT_FOUND;
}

TEST(test_only_a_role_that_never_ends_causes_a_fatal_error)
{
    static struct local_nodes nodes;
    unsigned fatal = 0, final = 0;
    for (enum cluster_role role = 0; role < CLUSTER_ROLES; role++) {
        if (role == ROLE_PRIMARY || role == ROLE_WAITING || role == ROLE_UNASSIGNED ||
            role == ROLE_OUTDATED) /* No node stores the last three. */
            continue;
        struct client admin;
        uint8_t id[16] = {1};
        local_nodes_open_simulated(&nodes, 1, 1, NULL);
        local_nodes_connect(&nodes, 0, &admin);
        if (role != ROLE_RESTORING && role != ROLE_STANDBY)
            create_topic(&admin, "t", 1, 1, id);
        client_close(&admin);
        run_loop_for(nodes.env, 3000);
        set_role(&nodes, role);
        for (const struct rule_row *row = kafka_rows; row < kafka_rows + COUNT(kafka_rows); row++) {
            int16_t error = row->fields != NULL ? send_row(&nodes, row, id) : 0;
            if (is_unrelated_to_role(row, error) || is_survived(row->type, error))
                continue;
            if (role == ROLE_SUPERSEDED && error == KAFKA_ERR_POLICY_VIOLATION) {
                final++;
                continue;
            }
            print_error("%s: %s (%s) got %d\n", role_name(role), kafka_api_find((int16_t)row->type)->name,
                        row->fields, error);
            fatal++;
        }
        local_nodes_close(&nodes);
    }
    assert_int_equal(fatal, 0);
    assert_true(final > 0);
}
