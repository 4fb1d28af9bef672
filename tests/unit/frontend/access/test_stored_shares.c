/* Tests that no user can fill a replicated table. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/service/admin/admin.h"
#include "node/session/creators.h"
#include "tests/unit/frontend/access/share_fixture.h"

/* Checks that alice, who was rejected at entry `count`, gets no more after a restart. */
static void reconnect_after_restart(struct kafka_client *alice,
                                    bool (*create)(struct kafka_client *c, unsigned number), unsigned count)
{
    if (!restart_node())
        return;
    kafka_client_close(alice);
    access_node_connect_kafka(&node, alice, "alice");
    assert_false(create(alice, count + 2));
}

/* Lets alice create entries until she is rejected. Returns true if bob can still create one. */
static bool table_leaves_room(bool (*create)(struct kafka_client *c, unsigned number))
{
    struct kafka_client alice, bob;
    unsigned count = 0;
    access_node_connect_kafka(&node, &alice, "alice");
    while (count <= ENTRIES_MAX && create(&alice, count))
        count++;
    reconnect_after_restart(&alice, create, count);
    access_node_connect_kafka(&node, &bob, "bob");
    assert_in_range(count, ENTRIES_MAX / 2, ENTRIES_MAX);
    assert_true(create(&alice, 0)); /* Her entries keep working. */
    bool holds = create(&bob, count);
    kafka_client_close(&alice);
    kafka_client_close(&bob);
    return holds;
}

static bool groups_leave_room(void)
{
    assert_int_equal(client_run(&node.admin, NULL, "createTopic", "{'name': 't'}"), 0);
    run_loop_for(node.cluster.env, SOON_MS);
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return table_leaves_room(create_group);
}

static bool transactional_ids_leave_room(void)
{
    allow_all(ACL_TRANSACTIONAL_ID);
    return table_leaves_room(create_transactional_id);
}

static bool classic_groups_leave_room(void)
{
    allow_all(ACL_GROUP);
    return table_leaves_room(create_classic_group);
}

static bool polling_groups_leave_room(void)
{
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return table_leaves_room(create_polling_group);
}

TEST(test_user_cannot_take_all_groups_or_transactional_ids)
{
    assert_share_is_stored(LIMIT_GROUPS, groups_leave_room);
    assert_share_is_stored(LIMIT_GROUPS, classic_groups_leave_room);
    assert_share_is_stored(LIMIT_GROUPS, polling_groups_leave_room);
    assert_share_is_stored(LIMIT_TRANSACTIONAL_IDS, transactional_ids_leave_room);
}

static bool create_share_group(struct kafka_client *c, unsigned number)
{
    const struct kafka_share_heartbeat_response *r = kafka_client_call_text(
        c, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1, "group_id=g%u member_id=m subscribed_topic_names=t", number);
    return r->error_code == KAFKA_ERR_NONE;
}

static bool share_groups_leave_room(void)
{
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return table_leaves_room(create_share_group);
}

static bool begin_transaction(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *id = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=60000", number);
    const struct kafka_add_offsets_to_txn_response *r = kafka_client_call_text(
        c, KAFKA_API_ADD_OFFSETS_TO_TXN, 2, "transactional_id=x%u group_id=g producer_id=%lld", number,
        (long long)id->producer_id);
    return r->error_code == KAFKA_ERR_NONE;
}

/* Works like table_leaves_room for a limit that alice reaches after `least` or more calls. */
static bool space_leaves_room(bool (*grow)(struct kafka_client *c, unsigned number), unsigned least)
{
    struct kafka_client alice, bob;
    unsigned count = 0;
    access_node_connect_kafka(&node, &alice, "alice");
    while (grow(&alice, count))
        count++;
    reconnect_after_restart(&alice, grow, count);
    access_node_connect_kafka(&node, &bob, "bob");
    assert_true(count >= least);
    bool holds = grow(&bob, count + 1);
    kafka_client_close(&alice);
    kafka_client_close(&bob);
    return holds;
}

static bool open_transactions_leave_room(void)
{
    allow_all(ACL_TRANSACTIONAL_ID);
    allow_all(ACL_GROUP);
    return space_leaves_room(begin_transaction, 5);
}

TEST(test_user_cannot_take_all_share_groups_or_open_transactions)
{
    assert_shared(LIMIT_SHARE_GROUPS, share_groups_leave_room);
    assert_share_is_stored(LIMIT_OPEN_TRANSACTIONS, open_transactions_leave_room);
}

static bool store_large_group(struct kafka_client *c, unsigned number)
{
    static const unsigned char assignment[MIB - 4096];
    char group[16], member[320];
    snprintf(group, sizeof(group), "g%u", number);
    const struct kafka_join_group_response *joined = kafka_client_call_text(
        c, KAFKA_API_JOIN_GROUP, 3,
        "group_id=%s session_timeout_ms=600000 rebalance_timeout_ms=9000 protocol_type=x protocols.name=y",
        group);
    snprintf(member, sizeof(member), "%.*s", joined->member_id.size, joined->member_id.data);
    struct kafka_sync_group_request sync = {0};
    struct kafka_sync_group_response synced;
    sync.group_id = kafka_string_of(group);
    sync.member_id = kafka_string_of(member);
    sync.generation_id = joined->generation_id;
    __typeof__(*sync.assignments.items) item = {
        .member_id = sync.member_id, .assignment = {.data = assignment, .size = sizeof(assignment)}};
    sync.assignments.items = &item;
    sync.assignments.count = 1;
    kafka_client_call(c, KAFKA_API_SYNC_GROUP, 2, &sync, &synced);
    return synced.error_code == KAFKA_ERR_NONE;
}

static bool members_leave_room(void)
{
    allow_all(ACL_GROUP);
    return space_leaves_room(store_large_group, 4);
}

static bool commit_large_offsets(struct kafka_client *c, unsigned number)
{
    enum { PARTITIONS = REPLICAS_MAX / 2 };
    static char metadata[4097];
    char group[16];
    memset(metadata, 'm', sizeof(metadata) - 1);
    snprintf(group, sizeof(group), "g%u", number);
    struct kafka_offset_commit_request commit = {
        .group_id = kafka_string_of(group), .generation_id = -1, .member_id = kafka_string_of("")};
    struct kafka_offset_commit_request_topic topic = {.name = kafka_string_of("t")};
    struct kafka_offset_commit_request_partition partitions[PARTITIONS];
    for (int32_t i = 0; i < PARTITIONS; i++)
        partitions[i] = (struct kafka_offset_commit_request_partition){
            .partition_index = i, .committed_metadata = kafka_string_of(metadata)};
    topic.partitions.items = partitions;
    topic.partitions.count = PARTITIONS;
    commit.topics.items = &topic;
    commit.topics.count = 1;
    struct kafka_offset_commit_response r;
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 5, &commit, &r);
    return r.topics.items[0].partitions.items[0].error_code == KAFKA_ERR_NONE;
}

static bool offsets_leave_room(void)
{
    assert_int_equal(
        client_run(&node.admin, NULL, "createTopic", "{'name': 't', 'partitions': %d}", REPLICAS_MAX / 2), 0);
    allow_all(ACL_GROUP);
    allow_all(ACL_TOPIC);
    return space_leaves_room(commit_large_offsets, 170);
}

TEST(test_user_cannot_take_all_space_for_members_or_offsets)
{
    assert_share_is_stored(LIMIT_CLASSIC_TABLE_BYTES, members_leave_room);
    groups_max = 1000;
    assert_share_is_stored(LIMIT_OFFSET_BYTES, offsets_leave_room);
    groups_max = ENTRIES_MAX;
}

static bool schemas_leave_room(void)
{
    static const char format[] =
        "{'subject': 's%u', 'schema': '{\\'type\\': \\'int\\', \\'doc\\': \\'%0900000u\\'}'}";
    struct client alice, bob;
    unsigned count = 0;
    allow_all(ACL_SCHEMA);
    access_node_connect(&node, &alice, "alice");
    while (client_run(&alice, NULL, "registerSchema", format, count, count) == 0)
        count++;
    if (restart_node()) {
        client_close(&alice);
        access_node_connect(&node, &alice, "alice");
        assert_int_equal(client_run(&alice, NULL, "registerSchema", format, count, count), ERR_TOO_LARGE);
    }
    access_node_connect(&node, &bob, "bob");
    assert_true(count >= 12);
    bool holds = client_run(&bob, NULL, "registerSchema", format, count, count) == 0;
    client_close(&alice);
    client_close(&bob);
    return holds;
}

TEST(test_user_cannot_take_all_space_for_schemas)
{
    assert_share_is_stored(LIMIT_REGISTRY_BYTES, schemas_leave_room);
}

static bool replicas_leave_room(void)
{
    static const char topic[] = "{'name': '%s', 'partitions': %u}";
    struct client alice, bob;
    unsigned queues = 0;
    allow_all(ACL_TOPIC);
    allow_all(ACL_QUEUE);
    access_node_connect(&node, &alice, "alice");
    access_node_connect(&node, &bob, "bob");
    assert_int_equal(client_run(&alice, NULL, "createTopic", topic, "a", REPLICAS_MAX * 7 / 8), 0);
    while (client_run(&alice, NULL, "putQueue", "{'queue': 'q%u'}", queues) == 0)
        queues++;
    assert_int_equal(client_run(&alice, NULL, "createTopic", topic, "more", 1), ERR_INVALID_PARTITIONS);
    assert_int_equal(
        client_run(&alice, NULL, "alterTopic", "{'topic': 'a', 'partitions': %u}", REPLICAS_MAX * 7 / 8 + 1),
        ERR_INVALID_PARTITIONS);
    bool holds = client_run(&bob, NULL, "createTopic", topic, "b", 1) == 0;
    while (client_run(&bob, NULL, "putQueue", "{'queue': 'q%u'}", queues) == 0)
        queues++;
    holds &= client_run(&node.admin, NULL, "createTopic", topic, "reserve", 1) == 0;
    client_close(&alice);
    client_close(&bob);
    return holds;
}

TEST(test_user_cannot_take_all_replicas)
{
    assert_shared(LIMIT_REPLICAS, replicas_leave_room);
}

struct creations {
    struct admin_req reqs[REPLICAS_MAX / 2];
    unsigned done, last_position; /* The latter is the rank at which the last request completed. */
};

static void on_topic_created(struct admin_req *req, int status)
{
    struct creations *c = req->data;
    assert_int_equal(status, 0);
    if (req == &c->reqs[REPLICAS_MAX / 2 - 1])
        c->last_position = c->done;
    c->done++;
}

static bool change_passes_a_burst(void)
{
    static struct creations c;
    const struct session alice = access_node_session(&node, "alice", "10.0.0.7:1");
    const struct session bob = access_node_session(&node, "bob", "10.0.0.7:1");
    allow_all(ACL_TOPIC);
    c.done = 0;
    for (unsigned i = 0; i < REPLICAS_MAX / 2; i++) {
        char name[16];
        snprintf(name, sizeof(name), "t%u", i);
        c.reqs[i] = (struct admin_req){.data = &c};
        admin_create_topic(i + 1 < REPLICAS_MAX / 2 ? &alice : &bob, &c.reqs[i],
                           &(struct topic_spec){.name = name, .partitions = 1}, on_topic_created);
    }
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    assert_int_equal(c.done, REPLICAS_MAX / 2);
    return c.last_position < REPLICAS_MAX / 4;
}

TEST(test_burst_of_changes_does_not_delay_another_user)
{
    assert_shared(LIMIT_CONTROLLER_REQUESTS, change_passes_a_burst);
}

static int change_large_binding(const char *user, unsigned number, bool adds)
{
    static const unsigned char value[60000];
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    char key[16];
    snprintf(key, sizeof(key), "%u", number);
    const struct record_header argument = {"a", 1, value, sizeof(value)};
    const struct binding_meta binding = {"amq.direct", "amq.fanout", true, key, &argument, 1};
    int status = 1;
    struct definition_req req = {.data = &status};
    (adds ? binding_add : binding_remove)(&session, &req, VHOST_DEFAULT, &binding, on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status;
}

static bool definitions_leave_room(void)
{
    unsigned count = 0;
    allow_all(ACL_EXCHANGE);
    while (change_large_binding("alice", count, true) == 0)
        count++;
    assert_true(count > 100);
    (void)restart_node();
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    assert_int_equal(change_large_binding("alice", count, true), ERR_TOO_LARGE);
    assert_int_equal(change_large_binding("alice", 0, false), 0);
    run_loop_for(node.cluster.env, 2 * SOON_MS);
    assert_int_equal(change_large_binding("alice", count, true), 0);
    return change_large_binding("bob", count + 1, true) == 0;
}

TEST(test_user_cannot_take_all_space_for_definitions)
{
    assert_share_is_stored(LIMIT_STORED_DEFINITION_BYTES, definitions_leave_room);
}

static int add_costly_binding(const char *user, unsigned number)
{
    const struct session session = access_node_session(&node, user, "10.0.0.7:1");
    char key[QUEUE_NAME_MAX + 1];
    for (int size = snprintf(key, sizeof(key), "%u", number); size < 240; size += 2)
        strcpy(key + size, ".*");
    const struct binding_meta binding = {"amq.topic", "amq.fanout", true, .routing_key = key};
    int status = 1;
    struct definition_req req = {.data = &status};
    binding_add(&session, &req, VHOST_DEFAULT, &binding, on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status;
}

static bool routing_leaves_room(void)
{
    unsigned count = 0;
    allow_all(ACL_EXCHANGE);
    while (add_costly_binding("alice", count) == 0)
        count++;
    assert_true(count > 30);
    creators_close(
        &node.cluster.nodes[0]->service.sessions); /* As after a restart, only the stored creators remain. */
    assert_int_equal(add_costly_binding("alice", count), ERR_TOO_LARGE);
    assert_int_equal(add_costly_binding("alice", 0), 0); /* It exists. */
    bool holds = add_costly_binding("bob", ++count) == 0;
    while (add_costly_binding("bob", ++count) == 0)
        continue;
    return holds && add_costly_binding(LOCAL_NODES_ADMIN, ++count) == 0;
}

TEST(test_user_cannot_take_all_routing_time_of_a_vhost)
{
    assert_shared(LIMIT_ROUTING_COST, routing_leaves_room);
}

/* Adds 200 bytes or more to the metadata in one of four ways. */
static bool grow_metadata(struct client *c, unsigned way)
{
    static const char *const requests[][2] = {
        {"createTopic", "{'name': 't%0200u', 'partitions': 1}"},
        {"registerSchema", "{'subject': 's%0200u', 'schema': '[]'}"},
        {"putExchange", "{'exchange': 'e%0200u', 'type': 'direct'}"},
        {"alterQueue", "{'queue': 'q', 'settings': {'label.l%u': '%0200u'}}"}};
    static unsigned number;
    number++;
    return client_run(c, NULL, requests[way][0], requests[way][1], number, number) == 0;
}

static bool metadata_leaves_room(void)
{
    struct client alice, bob;
    const enum acl_resource resources[] = {ACL_TOPIC, ACL_SCHEMA, ACL_EXCHANGE, ACL_QUEUE};
    for (unsigned i = 0; i < 4; i++)
        allow_all(resources[i]);
    access_node_connect(&node, &alice, "alice");
    access_node_connect(&node, &bob, "bob");
    assert_int_equal(client_run(&alice, NULL, "putQueue", "{'queue': 'q'}"), 0);
    node.cluster.nodes[0]->cluster->metadata_log.space.capacity_bytes = 64 * 1024;
    for (unsigned way = 0; way < 4; way++)
        assert_true(grow_metadata(&alice, way));
    for (unsigned way = 0; way < 4; way++)
        while (grow_metadata(&alice, way))
            continue;
    bool holds = grow_metadata(&bob, 2);
    for (unsigned way = 0; way < 4; way++)
        while (grow_metadata(&bob, way))
            continue;
    for (unsigned way = 1; way < 3; way++)
        holds &= grow_metadata(&node.admin, way);
    holds &= client_run(&alice, NULL, "alterQueue", "{'queue': 'q', 'settings': {'paused': 'true'}}") == 0;
    client_close(&alice);
    client_close(&bob);
    return holds;
}

TEST(test_user_cannot_fill_the_metadata_with_all_tables_together)
{
    assert_shared(LIMIT_METADATA_BYTES, metadata_leaves_room);
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
