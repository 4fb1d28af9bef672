/* Tests the shares of tables that are lowered to a few entries, and that a revoked user loses its entries. */
#include "node/monitor/limit_gauges.h"
#include "tests/unit/frontend/access/share_fixture.h"
#include "tests/unit/support/protocols/sasl_client.h"

static int64_t produced_offset;

static bool produce_as(struct kafka_client *c, int64_t id, int16_t epoch)
{
    struct batch_builder builder = {0};
    struct bytes batch = {0};
    struct kafka_produce_response r;
    batch_builder_add(&builder, env_wall_ms(node.cluster.env), NULL, 0, "x", 1, NULL, 0);
    batch_builder_finish_into(&builder, &(struct batch_options){.producer_id = id, .producer_epoch = epoch},
                              &batch);
    kafka_client_wait(c, kafka_client_send_batch(c, 8, "t", &batch, -1), KAFKA_API_PRODUCE, 8, &r);
    batch_builder_close(&builder);
    bytes_close(&batch);
    produced_offset = r.responses.items[0].partition_responses.items[0].base_offset;
    return r.responses.items[0].partition_responses.items[0].error_code == KAFKA_ERR_NONE;
}

static bool create_producer(struct kafka_client *c, unsigned number)
{
    return produce_as(c, 1000 + number, 0);
}

static bool open_fetch_session(struct kafka_client *c, unsigned number)
{
    (void)number;
    const struct kafka_fetch_response *r = kafka_client_call_text(
        c, KAFKA_API_FETCH, 10, "session_epoch=0 topics.topic=t topics.partitions.fetch_offset=0");
    return r->session_id != 0;
}

static bool configure_group(struct kafka_client *c, unsigned number)
{
    const struct kafka_incremental_alter_configs_response *r = kafka_client_call_text(
        c, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 1,
        "resources.resource_type=32 resources.resource_name=g%u "
        "resources.configs.name=share.auto.offset.reset resources.configs.value=earliest",
        number);
    return r->responses.items[0].error_code == KAFKA_ERR_NONE;
}

/* Returns true if the marker of a transaction without a batch adds a producer. A batch then uses that. */
static bool abort_empty_transaction(struct kafka_client *c, unsigned number)
{
    const struct kafka_init_producer_id_response *r = kafka_client_call_text(
        c, KAFKA_API_INIT_PRODUCER_ID, 2, "transactional_id=x%u transaction_timeout_ms=100", number);
    long long id = r->producer_id;
    uint64_t before = limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS);
    (void)kafka_client_call_text(c, KAFKA_API_ADD_PARTITIONS_TO_TXN, 3,
                                 "v3_and_below_transactional_id=x%u v3_and_below_producer_id=%lld "
                                 "v3_and_below_topics.name=t v3_and_below_topics.partitions=0",
                                 number, id);
    run_loop_for(node.cluster.env, SOON_MS);
    return limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS) > before && produce_as(c, id, 1);
}

static const char *acting_user;
static const struct small_table {
    enum limit_id limit;
    unsigned value;
    bool (*add)(struct kafka_client *c, unsigned number);
    const char *operation, *arguments; /* For call_api. The arguments may use the number twice. */
} * small_table;

static bool attach_queue(struct kafka_client *c, unsigned number)
{
    const struct session session = access_node_session(&node, acting_user, "10.0.0.7:1");
    char name[16];
    int status = 1;
    struct definition_req req = {.data = &status};
    (void)c;
    snprintf(name, sizeof(name), "q%u", number);
    queue_declare(&session, &req,
                  &(struct queue_declaration){VHOST_DEFAULT, name, &(struct queue_setting){"topic", "t"},
                                              .setting_count = 1},
                  on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status == 0;
}

static bool call_api(struct kafka_client *c, unsigned number)
{
    struct client client;
    (void)c;
    access_node_connect(&node, &client, acting_user);
    int status = client_run(&client, NULL, small_table->operation, small_table->arguments, number, number);
    client_close(&client);
    return status == 0;
}

static bool bind_exchange(struct kafka_client *c, unsigned number)
{
    const struct session session = access_node_session(&node, acting_user, "10.0.0.7:1");
    char key[16];
    int status = 1;
    struct definition_req req = {.data = &status};
    (void)c;
    snprintf(key, sizeof(key), "%u", number);
    binding_add(&session, &req, VHOST_DEFAULT,
                &(struct binding_meta){"amq.direct", "amq.fanout", true, .routing_key = key}, on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status == 0;
}

static bool monitor_group(struct kafka_client *c, unsigned number)
{
    struct env *env = node.cluster.nodes[0]->env;
    uint64_t before = limit_used(env, small_table->limit);
    assert_true(create_group(c, number));
    run_loop_for(node.cluster.env, 30 * SOON_MS);
    return limit_used(env, small_table->limit) > before;
}

/* Returns the number of entries that the user adds before its first rejection, up to `most`. */
static unsigned add_entries(const char *user, unsigned first, unsigned most)
{
    struct kafka_client c;
    unsigned count = 0;
    limit_override(node.cluster.nodes[0]->env, small_table->limit, small_table->value);
    access_node_connect_kafka(&node, &c, acting_user = user);
    while (count < most && small_table->add(&c, first + count))
        count++;
    kafka_client_close(&c);
    return count;
}

static bool small_table_leaves_room_and_names_user(void)
{
    const char *users[LIMIT_NAMED_USERS];
    create_shared_topic();
    assert_in_range(add_entries("alice", 0, 50), 2, 49);
    if (restart_node())
        assert_int_equal(add_entries("alice", 50, 1), 0);
    return add_entries("bob", 100, 1) == 1 &&
           limit_gauges_users(&node.cluster.nodes[0]->service, small_table->limit, true, users) == 1 &&
           strcmp(users[0], "alice") == 0;
}

TEST(test_user_cannot_fill_a_small_table_and_is_named)
{
    enum { STORED = 4 };
    static const struct small_table tables[] = {
        {LIMIT_PRODUCERS, 8, .add = create_producer},
        {LIMIT_PARTITION_PRODUCERS, 8, .add = create_producer},
        {LIMIT_TOPIC_QUEUES, 8, .add = attach_queue},
        {LIMIT_GROUP_SETTINGS, 8, .add = configure_group},
        [STORED] = {LIMIT_FETCH_SESSIONS, 8, .add = open_fetch_session},
        {LIMIT_PARTITION_PRODUCERS, 4, .add = commit_in_transaction},
        {LIMIT_FETCH_SESSION_BYTES, 16384, .add = open_fetch_session},
        {LIMIT_OPEN_TRANSACTIONS, 4, .add = commit_in_transaction},
        {LIMIT_PENDING_OFFSET_BYTES, 512, .add = commit_in_transaction},
        {LIMIT_LAG_SERIES, 4, .add = monitor_group},
        {LIMIT_HISTORY_SERIES, 8, .add = monitor_group},
        {LIMIT_TRANSACTION_PARTITION_BYTES, 32, .add = commit_in_transaction},
        {LIMIT_MEMBER_BYTES, 8192, .add = create_polling_group},
        {LIMIT_CLASSIC_MEMBER_BYTES, 4096, .add = create_classic_group},
        {LIMIT_QUEUES, 8, .add = attach_queue},
        {LIMIT_BINDINGS, 8, .add = bind_exchange},
        {LIMIT_EXCHANGES, 8, call_api, "putExchange", "{'exchange': 'e%u', 'type': 'direct'}"},
        {LIMIT_PARTITIONS, 32, call_api, "createTopic", "{'name': 't%u', 'partitions': 1}"},
        {LIMIT_TOPIC_LABEL_BYTES, 4096, call_api, "createTopic",
         "{'name': 't%u', 'partitions': 1, 'settings': {'label.l': '%0100u'}}"},
    };
    groups_max = 1000;
    for (small_table = tables; small_table < tables + sizeof(tables) / sizeof(tables[0]); small_table++) {
        (small_table < tables + STORED ? assert_share_is_stored : assert_shared)(
            small_table->limit, small_table_leaves_room_and_names_user);
    }
}

TEST(test_deleted_or_denied_user_loses_only_its_own_producers)
{
    static const struct small_table producers = {LIMIT_PRODUCERS, 101, .add = create_producer};
    small_table = &producers;
    for (unsigned is_deleted = 0; is_deleted < 2; is_deleted++) {
        access_node_open(&node, seed, adjust);
        create_shared_topic();
        assert_int_equal(add_entries("bob", 0, 1), 1);
        assert_int_equal(add_entries("alice", 1, 100), 75);
        access_node_add_rule(
            &node, (struct acl){ACL_TOPIC, ACL_LITERAL, "t", "User:alice", "10.9.9.9", ACL_WRITE, ACL_DENY});
        run_loop_for(node.cluster.env, SOON_MS);
        assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS), 76);
        if (is_deleted)
            assert_int_equal(client_run(&node.admin, NULL, "deleteUser", "{'user': 'alice'}"), 0);
        else
            access_node_add_rule(&node, (struct acl){ACL_TOPIC, ACL_LITERAL, "t", "User:alice", ACL_WILDCARD,
                                                     ACL_WRITE, ACL_DENY});
        run_loop_for(node.cluster.env, SOON_MS);
        assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_PRODUCERS), 2);
        assert_int_equal(add_entries("bob", 0, 1), 1);
        assert_int_equal(produced_offset, 0);
        if (is_deleted) {
            assert_int_equal(client_run(&node.admin, NULL, "createUser",
                                        "{'name': 'alice', 'password': '%s'}", test_password("alice")),
                             0);
            assert_int_equal(add_entries("alice", 1, 1) + add_entries("alice", 74, 1), 0);
            assert_int_equal(add_entries("alice", 75, 2), 2);
            assert_int_equal(produced_offset, 76);
        }
        access_node_close(&node);
    }
}

static void check_transactional_ids_are_freed(bool is_deleted, bool is_in_scope)
{
    static const struct small_table open = {LIMIT_OPEN_TRANSACTIONS, 8, .add = commit_in_transaction},
                                    idle = {LIMIT_OPEN_TRANSACTIONS, 8, .add = create_transactional_id};
    access_node_open(&node, seed, adjust);
    if (is_in_scope)
        assert_int_equal(
            client_run(&node.admin, NULL, "alterQuota", "{'user': 'Scope:al', 'fetch_bytes_per_s': 999999}"),
            0);
    assert_int_equal(strcmp(limit_account_of(node.cluster.nodes[0]->env, "alice"), "alice") != 0,
                     is_in_scope);
    create_shared_topic();
    small_table = &open;
    assert_int_equal(add_entries("alice", 0, 2) + add_entries("bob", 2, 1), 3);
    small_table = &idle;
    assert_int_equal(add_entries("alice", 3, 2), 2);
    assert_int_equal(add_entries("bob", 4, 1), 1);
    access_node_add_rule(&node, (struct acl){ACL_TRANSACTIONAL_ID, ACL_PREFIXED, "x", "User:bob", "10.9.9.9",
                                             ACL_WRITE, ACL_DENY});
    if (is_deleted)
        assert_int_equal(client_run(&node.admin, NULL, "deleteUser", "{'user': 'alice'}"), 0);
    else
        access_node_add_rule(&node, (struct acl){ACL_TRANSACTIONAL_ID, ACL_PREFIXED, "x", "User:alice",
                                                 ACL_WILDCARD, ACL_WRITE, ACL_DENY});
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_OPEN_TRANSACTIONS), 1);
    assert_int_equal(limit_used(node.cluster.nodes[0]->env, LIMIT_TRANSACTIONAL_IDS), 2);
    access_node_close(&node);
}

TEST(test_revoked_user_loses_the_transactional_ids_that_it_has_initialized_last)
{
    for (unsigned i = 0; i < 4; i++)
        check_transactional_ids_are_freed(i & 1, i & 2);
}

TEST(test_markers_count_for_the_creator_of_their_transaction)
{
    static const struct small_table markers = {LIMIT_PARTITION_PRODUCERS, 12, .add = abort_empty_transaction},
                                    batches = {LIMIT_PARTITION_PRODUCERS, 12, .add = create_producer};
    access_node_open(&node, seed, adjust);
    create_shared_topic();
    small_table = &markers;
    assert_int_equal(add_entries("alice", 0, 50), 9);
    small_table = &batches;
    assert_int_equal(add_entries("alice", 50, 50), 0);
    assert_int_equal(add_entries("bob", 0, 50), 3);
    small_table = &markers;
    assert_int_equal(add_entries("bob", 100, 1), 1);
    access_node_close(&node);

    access_node_open(&node, seed, adjust);
    create_shared_topic();
    small_table = &batches;
    assert_int_equal(add_entries("alice", 0, 50), 9);
    small_table = &markers;
    assert_int_equal(add_entries("alice", 0, 50), 1);
    access_node_close(&node);
}

static int64_t new_producer_id(struct kafka_client *c)
{
    struct kafka_init_producer_id_request request = kafka_init_producer_id_request_default;
    struct kafka_init_producer_id_response r;
    request.transactional_id = (struct kafka_string){.size = -1};
    kafka_client_call(c, KAFKA_API_INIT_PRODUCER_ID, 2, &request, &r);
    assert_int_equal(r.error_code, KAFKA_ERR_NONE);
    return r.producer_id;
}

TEST(test_new_producer_after_regained_access_is_not_fenced)
{
    const struct acl deny = {ACL_TOPIC, ACL_LITERAL, "t", "User:alice", ACL_WILDCARD, ACL_WRITE, ACL_DENY};
    struct kafka_client c;
    access_node_open(&node, seed, adjust);
    create_shared_topic();
    limit_override(node.cluster.nodes[0]->env, LIMIT_PRODUCERS, 100);
    access_node_connect_kafka(&node, &c, "alice");
    int64_t first = new_producer_id(&c);
    for (int i = 0; i < 70; i++) /* As with the blocks of several nodes, the range has unused ids. */
        assert_true(produce_as(&c, first + 10 * i, 0));
    access_node_add_rule(&node, deny);
    run_loop_for(node.cluster.env, SOON_MS);
    access_node_delete_rules(&node, &deny);
    assert_false(produce_as(&c, first, 0));
    assert_true(produce_as(&c, new_producer_id(&c), 0));
    kafka_client_close(&c);
    access_node_close(&node);
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
