/* Tests that what one user stores neither crowds out others, nor outranks an administrator, nor reveals
 * content. tests/hostile draws such definitions at random. */
#include "node/cluster/metadata/log/command_table.h"
#include "node/cluster/metadata/topic_config.h"
#include "node/env/pace.h"
#include "node/monitor/limit_gauges.h"
#include "node/service/metadata_view.h"
#include "node/service/queue_access.h"
#include "node/service/queues/definitions/notifications.h"
#include "tests/built_protocols.h"
#include "tests/unit/frontend/access/share_fixture.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define COMMAND(NAME)   FLOTILLA__METADATA_COMMAND__COMMAND_##NAME

static struct client alice, bob;

#define AS(client, ...)   client_run(client, NULL, __VA_ARGS__)
#define MUST(client, ...) assert_int_equal(AS(client, __VA_ARGS__), 0)

static int set_up(void **)
{
    access_node_open(&node, seed, NULL);
    access_node_connect(&node, &alice, "alice");
    access_node_connect(&node, &bob, "bob");
    return 0;
}

static int tear_down(void **)
{
    client_close(&alice);
    client_close(&bob);
    access_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void allow_prefix(enum acl_resource resource, const char *prefix)
{
    struct acl rule = alice_may(ACL_ALL, resource, prefix);
    rule.pattern = ACL_PREFIXED;
    access_node_add_rule(&node, rule);
}

/* Returns true if the operation succeeds, and its result contains the text. */
static bool shows(struct client *c, const char *text, const char *operation, const char *arguments)
{
    json_t *result;
    int status = client_run(c, &result, operation, "%s", arguments);
    char *all = json_dumps(result, 0);
    bool is_shown = status == 0 && strstr(all, text) != NULL;
    free(all);
    json_decref(result);
    return is_shown;
}

/* ---- shares ---- */

static int call_with_number(const char *operation, const char *arguments, unsigned number)
{
    return AS(&alice, operation, arguments, number, number);
}

static int alter_subscription(unsigned number)
{
    const struct session session = access_node_session(&node, "alice", "10.0.0.7:1");
    char filter[400], queue[16];
    int status = 1;
    struct definition_req req = {.data = &status};
    snprintf(queue, sizeof queue, "q%u", number);
    const struct record_header change = {"FilterPolicy", strlen("FilterPolicy"), (unsigned char *)filter,
                                         (size_t)snprintf(filter, sizeof filter, "{\"a\":[\"%0300u\"]}", 0)};
    char id[SUBSCRIPTION_ID_SIZE];
    subscription_id("sns", queue, id);
    subscription_alter(&session, &req, "sns", id, &change, 1, on_defined);
    run_until(node.cluster.env, is_defined, &status, 20 * SOON_MS);
    return status;
}

static int configure_group(unsigned number)
{
    struct kafka_client c;
    access_node_connect_kafka(&node, &c, "alice");
    const struct kafka_incremental_alter_configs_response *r = kafka_client_call_text(
        &c, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 1,
        "resources.resource_type=32 resources.resource_name=g%0200u "
        "resources.configs.name=share.auto.offset.reset resources.configs.value=earliest",
        number);
    const int status = r->responses.items[0].error_code == KAFKA_ERR_NONE ? 0 : ERR_TOO_LARGE;
    kafka_client_close(&c);
    return status;
}

/* Each way stores at least 200 bytes. Those that alter an object use one of the administrator's. */
static const struct way {
    Flotilla__MetadataCommand__CommandCase command;
    const char *operation, *arguments;
    int (*store)(unsigned number);
} ways[] = {
    {COMMAND(CREATE_QUEUE), "putQueue", .arguments = "{'queue': 'a%0200u'}"},
    {COMMAND(ALTER_QUEUE), "alterQueue", .arguments = "{'queue': 'q%u', 'settings': {'label.l': '%0300u'}}"},
    {COMMAND(PUT_MOVE_TASK), "startRedrive",
     .arguments = "{'queue': 'q%u', 'id': '1', 'filter': 'h%0300u IS NULL'}"},
    {COMMAND(CREATE_EXCHANGE), "putExchange", .arguments = "{'exchange': 'a%0200u', 'type': 'direct'}"},
    {COMMAND(ALTER_EXCHANGE), "putExchange",
     .arguments = "{'exchange': 'e%u', 'type': 'x-sns', 'settings': {'label.l': '%0300u'}}"},
    {COMMAND(ADD_BINDING), "bind",
     .arguments = "{'exchange': 'amq.direct', 'destination': 'q0', 'routing_key': '%0200u'}"},
    {COMMAND(ALTER_SUBSCRIPTION), .store = alter_subscription},
    {COMMAND(PUT_POLICY), "putPolicy",
     .arguments = "{'policy': 'p%0200u', 'pattern': '^z', 'settings': {'ttl': '1s'}}"},
    {COMMAND(ALTER_GROUP), .store = configure_group},
};

TEST_WITH(test_every_command_that_stores_bytes_has_a_way, NULL, NULL)
{
    static const Flotilla__MetadataCommand__CommandCase others[] = {
        COMMAND(CREATE_VHOST),     COMMAND(ALTER_VHOST),    /* These are for administrators. */
        COMMAND(LIFT_FENCES),      COMMAND(RENEW_EXCHANGE), /* These change a number. */
        COMMAND(PUT_SAVED_CURSOR),                          /* It has the limit user_saved_cursors. */
    };
    const ProtobufCMessageDescriptor *d = &flotilla__metadata_command__descriptor;
    for (const ProtobufCFieldDescriptor *f = d->fields; f < d->fields + d->n_fields; f++) {
        const struct command_type *type =
            command_type_of(&(Flotilla__MetadataCommand){.command_case = f->id});
        bool is_covered = type == NULL || type->kind != COMMAND_BATCHED || type->demand == SPACE_EXEMPT;
        for (size_t i = 0; i < COUNT_OF(ways); i++)
            is_covered |= ways[i].command == f->id;
        for (size_t i = 0; i < COUNT_OF(others); i++)
            is_covered |= others[i] == f->id;
        if (!is_covered)
            fail_msg("%s must call holdings_admit, and needs a row in `ways`", f->name);
    }
}

enum { OBJECTS = 48, SPARE_BYTES = 8 * 1024 };
static const struct way *way;

static uint64_t stored_bytes(void)
{
    return metadata_definition_counts(view_metadata(&node.cluster.nodes[0]->service)).bytes;
}

static bool way_leaves_room(void)
{
    struct service *service = &node.cluster.nodes[0]->service;
    const char *users[LIMIT_NAMED_USERS];
    allow_all(ACL_QUEUE);
    allow_all(ACL_EXCHANGE);
    allow_all(ACL_GROUP);
    MUST(&node.admin, "putExchange", "{'exchange': 'sns', 'type': 'x-sns'}");
    for (unsigned i = 0; i < OBJECTS; i++) {
        MUST(&node.admin, "putQueue", "{'queue': 'q%u'}", i);
        MUST(&node.admin, "putExchange", "{'exchange': 'e%u', 'type': 'x-sns'}", i);
        MUST(&node.admin, "bind", "{'exchange': 'sns', 'destination': 'q%u'}", i);
    }
    limit_override(service->env, LIMIT_STORED_DEFINITION_BYTES, stored_bytes() + SPARE_BYTES);
    int status = 0;
    for (unsigned i = 0; i < OBJECTS && status == 0; i++)
        status = way->store != NULL ? way->store(i) : call_with_number(way->operation, way->arguments, i);
    assert_int_equal(status, ERR_TOO_LARGE);
    return AS(&bob, "putExchange", "{'exchange': 'b', 'type': 'x-sns', 'settings': {'label.l': '%0600u'}}",
              0) == 0 &&
           limit_gauges_users(service, LIMIT_STORED_DEFINITION_BYTES, true, users) == 1 &&
           strcmp(users[0], "alice") == 0;
}

TEST_WITH(test_every_way_to_store_a_definition_takes_the_share, NULL, NULL)
{
    if (!HAS_SQS)
        skip(); /* The ways use exchanges of the type x-sns. */
    for (way = ways; way < ways + COUNT_OF(ways); way++) {
        for (int is_sabotaged = 0; is_sabotaged <= (way == ways); is_sabotaged++) {
            print_message("way %td\n", way - ways);
            set_up(state);
            node.cluster.nodes[0]->env->sabotage = is_sabotaged ? SABOTAGE_SHARE_IGNORED : 0;
            assert_int_equal(way_leaves_room(), !is_sabotaged);
            tear_down(state);
        }
    }
}

TEST(test_rejected_user_who_holds_little_is_not_named)
{
    struct service *service = &node.cluster.nodes[0]->service;
    const char *users[LIMIT_NAMED_USERS];
    allow_all(ACL_EXCHANGE);
    limit_override(service->env, LIMIT_EXCHANGES, 32);
    for (unsigned i = 0; i < 30; i++)
        MUST(&node.admin, "putExchange", "{'exchange': 'e%u', 'type': 'direct'}", i);
    assert_int_equal(AS(&bob, "putExchange", "{'exchange': 'b', 'type': 'direct'}"), ERR_TOO_LARGE);
    assert_int_equal(limit_gauges_users(service, LIMIT_EXCHANGES, true, users), 0);
    assert_int_not_equal(*limit_hits(service->env, LIMIT_EXCHANGES), 0);
}

/* The node creates that queue, without a requester. */
TEST(test_dead_letter_queue_takes_the_share_of_its_source)
{
    unsigned count = 0;
    allow_all(ACL_QUEUE);
    limit_override(node.cluster.nodes[0]->env, LIMIT_QUEUES, 8);
    while (AS(&alice, "putQueue", "{'queue': 'q%u', 'settings': {'ttl': '1ms'}}", count) == 0)
        count++;
    for (unsigned i = 0; i < count; i++)
        MUST(&alice, "publishToQueue", "{'queue': 'q%u', 'value': 'x'}", i);
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    MUST(&bob, "putQueue", "{'queue': 'b'}");
    for (unsigned i = 1; i < count; i++)
        MUST(&alice, "deleteQueue", "{'queue': 'q%u'}", i);
    run_loop_for(node.cluster.env, 10 * SOON_MS);
    assert_true(shows(&alice, "expired", "browseQueue", "{'queue': 'q0.dead'}"));
}

TEST(test_tenants_leave_room_for_an_operator_policy)
{
    static const char policy[] =
        "{'policy': 'p%u', 'pattern': '^z', 'operator': %s, 'settings': {'ttl': '1s'}}";
    unsigned count = 0;
    allow_all(ACL_QUEUE);
    allow_all(ACL_EXCHANGE);
    limit_override(node.cluster.nodes[0]->env, LIMIT_VHOST_POLICIES, 16);
    while (AS(&alice, "putPolicy", policy, count, "false") == 0)
        count++;
    assert_int_equal(count, 14);
    MUST(&node.admin, "putPolicy", policy, 0, "true");
}

/* ---- policies of queues ---- */

#define DENYING(actions)                                                                                     \
    "{'queue': 't.q', 'settings': {'access-policy': '{\\'Statement\\': {\\'Effect\\': \\'Deny\\', "          \
    "\\'Principal\\': \\'*\\', \\'Action\\': [" actions "]}}'}}"
#define HIDING DENYING("\\'sqs:Get*\\', \\'sqs:List*\\'")

TEST(test_policy_does_not_hide_a_queue_from_those_who_administer_it)
{
    static const char *const roles[] = {"viewer", "operator", "admin"};
    allow_all(ACL_QUEUE);
    MUST(&alice, "putQueue", HIDING);
    assert_false(shows(&bob, "t.q", "listQueues", "{}"));
    for (size_t i = 0; i < COUNT_OF(roles); i++) {
        MUST(&node.admin, "assignRole", "{'role': '%s', 'user': 'bob'}", roles[i]);
        assert_true(shows(&bob, "t.q", "listQueues", "{}"));
        assert_true(shows(&bob, "t.q", "exportDefinitions", "{'partial': true}"));
        MUST(&node.admin, "unassignRole", "{'role': '%s', 'user': 'bob'}", roles[i]);
    }
    access_node_add_rule(
        &node, (struct acl){ACL_SCOPE, ACL_LITERAL, "t.", "User:bob", ACL_WILDCARD, ACL_ALTER, ACL_ALLOW});
    assert_true(shows(&bob, "t.q", "listQueues", "{}"));
}

TEST(test_policy_of_a_queue_does_not_veto_an_administrator)
{
    allow_all(ACL_QUEUE);
    MUST(&node.admin, "assignRole", "{'role': 'admin', 'user': 'bob'}");
    MUST(&node.admin, "putQueue", DENYING("\\'*\\'"));
    assert_int_equal(AS(&alice, "alterQueue", "{'queue': 't.q', 'settings': {'ttl': '1s'}}"),
                     ERR_QUEUE_DENIED);
    assert_int_equal(AS(&bob, "browseQueue", "{'queue': 't.q'}"), ERR_QUEUE_DENIED);
    assert_true(shows(&bob, "its Policy denies reading it", "getTrace", "{'id': 'any'}"));
    MUST(&bob, "putPolicy",
         "{'policy': 'p', 'pattern': '.*', 'operator': true, 'settings': {'max-length': '7'}}");
    MUST(&bob, "alterQueue", "{'queue': 't.q', 'settings': {'access-policy': null}}");
    MUST(&bob, "browseQueue", "{'queue': 't.q'}");
}

static void assert_export_omits(struct client *c, const char *text)
{
    assert_int_equal(AS(c, "exportDefinitions", "{}"), ERR_CONFLICT);
    assert_true(shows(c, text, "exportDefinitions", "{'partial': true}"));
    assert_true(shows(c, "\"complete\": false", "exportDefinitions", "{'partial': true}"));
}

TEST(test_export_that_omits_something_fails)
{
    static const enum acl_resource resources[] = {ACL_TOPIC, ACL_QUEUE, ACL_EXCHANGE, ACL_SCHEMA};
    MUST(&node.admin, "assignRole", "{'role': 'admin', 'user': 'bob'}");
    MUST(&node.admin, "createTopic", "{'name': 'x', 'partitions': 1}");
    MUST(&node.admin, "putQueue", "{'queue': 'x'}");
    MUST(&node.admin, "putExchange", "{'exchange': 'x', 'type': 'direct'}");
    MUST(&node.admin, "registerSchema", "{'subject': 'x', 'schema': '[]'}");
    for (size_t i = 0; i < COUNT_OF(resources); i++) {
        const struct acl rule = {resources[i], ACL_LITERAL, "x", "User:bob", ACL_WILDCARD, ACL_ALL, ACL_DENY};
        MUST(&bob, "exportDefinitions", "{}");
        access_node_add_rule(&node, rule);
        assert_export_omits(&bob, acl_resource_name(resources[i]));
        access_node_delete_rules(&node, &rule);
    }
    /* A tenant's export is complete if it has what the ACLs show. */
    allow_prefix(ACL_QUEUE, "t.");
    assert_true(shows(&alice, "only the definitions that you may describe", "exportDefinitions", "{}"));
    MUST(&alice, "putQueue", HIDING);
    assert_export_omits(&alice, "its Policy hides it");
}

TEST(test_sources_of_a_policy_are_charged_and_paced)
{
    enum { QUEUES = 60, GLOB_BYTES = 15000, CALLS = 16 };
    struct env *env = node.cluster.nodes[0]->env;
    if (!HAS_SQS)
        skip();
    MUST(&node.admin, "putExchange", "{'exchange': 'sns', 'type': 'x-sns'}");
    for (unsigned i = 0; i < QUEUES; i++) {
        MUST(&node.admin, "putQueue",
             "{'queue': 'q%u', 'settings': {'access-policy': '{\\'Statement\\': {\\'Effect\\': \\'Deny\\', "
             "\\'Principal\\': \\'*\\', \\'Action\\': \\'*\\', \\'Condition\\': {\\'ArnLike\\': "
             "{\\'aws:SourceArn\\': \\'arn::sns:::%0*u\\'}}}}'}}",
             i, GLOB_BYTES, 0);
        MUST(&node.admin, "bind",
             "{'exchange': 'sns', 'destination': 'q%u', 'arguments': {'RawMessageDelivery': 'true'}}", i);
    }
    /* Each call has its own publisher, which ends before it could pay for the message. */
    uint64_t calls[CALLS];
    for (unsigned i = 0; i < CALLS; i++)
        calls[i] =
            client_send_operation(&node.admin, "publishToExchange", "{'exchange': 'sns', 'value': 'x'}");
    for (unsigned i = 0; i < CALLS; i++)
        assert_int_equal(client_wait_operation(&node.admin, calls[i], NULL), 0);
    assert_in_range(pace_peak_cost(env), QUEUES * GLOB_BYTES * 4, 4 * PACE_ITERATION_COST);
}

TEST(test_internal_queues_of_every_virtual_host_are_closed)
{
    static const char *const vhosts[] = {"/", "team"};
    MUST(&node.admin, "putVhost", "{'vhost': 'team'}");
    access_node_add_rule(&node, alice_may(ACL_ALL, ACL_QUEUE, ACL_WILDCARD));
    struct session session;
    session_init_delegated(&session, &node.cluster.nodes[0]->server.service->sessions, "alice", "",
                           "127.0.0.1:1");
    for (size_t i = 0; i < COUNT_OF(vhosts); i++) {
        assert_true(permits_in_vhost(&session, ACL_READ, ACL_QUEUE, vhosts[i], "q"));
        assert_false(permits_in_vhost(&session, ACL_READ, ACL_QUEUE, vhosts[i], INTERNAL_QUEUE_PREFIX "q"));
    }
}

/* ---- references ---- */

/* Every kind of object has one with the name "secret", on which she has no right. */
static void create_secrets(void)
{
    static const enum acl_resource resources[] = {ACL_TOPIC, ACL_QUEUE, ACL_EXCHANGE, ACL_SCHEMA,
                                                  ACL_SUBJECT};
    for (size_t i = 0; i < COUNT_OF(resources); i++)
        allow_prefix(resources[i], "t.");
    MUST(&node.admin, "createTopic", "{'name': 'secret', 'partitions': 1}");
    MUST(&node.admin, "putQueue", "{'queue': 'secret'}");
    MUST(&node.admin, "putExchange", "{'exchange': 'secret', 'type': 'direct'}");
    MUST(&node.admin, "registerSchema", "{'subject': 'secret', 'schema': '[]'}");
    MUST(&alice, "createTopic", "{'name': 't.own', 'partitions': 1}");
}

static bool is_listed(const char *const *names, const char *name)
{
    while (*names != NULL && strcmp(*names, name) != 0)
        names++;
    return *names != NULL;
}

TEST(test_setting_that_names_an_object_needs_a_right_on_it)
{
    /* Their texts are no names. A new setting is taken for a name until it is listed here. */
    static const char *const plain[] = {"filter", "subjects", "dead-letter-routing-key", NULL};
    static const char *const contexts[] = {"", "'topic': 't.own',", "'schema-validation': 'id',"};
    const struct queue_setting_key *key;
    unsigned denials = 0, number = 0;
    create_secrets();
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        for (size_t k = 0;
             k < COUNT_OF(contexts) && key->default_value[0] == '\0' && !is_listed(plain, key->name); k++) {
            const int status = AS(&alice, "putQueue", "{'queue': 't.%u', 'settings': {%s '%s': 'secret'}}",
                                  number++, strcmp(key->name, "topic") != 0 ? contexts[k] : "", key->name);
            if (status == 0)
                fail_msg("the queue setting %s has named another user's object", key->name);
            denials += status == ERR_SCHEMA_DENIED;
        }
    }
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    for (size_t i = 0; i < count; i++) {
        const int status =
            AS(&alice, "alterTopic", "{'topic': 't.own', 'settings': {'%s': 'secret'}}", keys[i].name);
        if (status == 0 && keys[i].text_max == 0)
            fail_msg("the topic setting %s has named another user's object", keys[i].name);
        denials += status == ERR_SCHEMA_DENIED;
    }
    assert_true(denials >= 3);
}

static void erase_soon(struct node_config *config)
{
    config->retention_check_ms = 100;
    config->erasure_deadline_ms = 80 * 1000;
}

TEST_WITH(test_hold_of_a_mere_reader_delays_an_erasure_for_one_interval, NULL, NULL)
{
    for (unsigned may_write = 0; may_write < 2; may_write++) {
        access_node_open(&node, seed, erase_soon);
        access_node_connect(&node, &alice, "alice");
        allow_all(ACL_QUEUE);
        access_node_add_rule(&node, alice_may(may_write ? ACL_ALL : ACL_READ, ACL_TOPIC, "people"));
        MUST(&node.admin, "createTopic",
             "{'name': 'people', 'partitions': 1, 'settings': {'cleanup.policy': 'compact'}}");
        MUST(&alice, "putQueue", "{'queue': 'tap', 'settings': {'topic': 'people'}}");
        MUST(&node.admin, "produceRecord", "{'topic': 'people', 'key': 'k', 'value': 'secret'}");
        MUST(&node.admin, "produceRecord", "{'topic': 'people', 'key': 'k', 'value': 'gone'}");
        const char *partition = "{'topic': 'people', 'partition': 0, 'offset': 0}";
        run_loop_for(node.cluster.env, 9 * 1000);
        assert_true(shows(&node.admin, "secret", "readRecords", partition));
        run_loop_for(node.cluster.env, 20 * 1000);
        assert_int_equal(shows(&node.admin, "secret", "readRecords", partition), may_write);
        assert_true(shows(&alice, "gone", "browseQueue", "{'queue': 'tap'}"));
        run_loop_for(node.cluster.env, 70 * 1000);
        assert_int_equal(shows(&node.admin, "erasure_overdue", "listAlerts", "{}"), may_write);
        client_close(&alice);
        access_node_close(&node);
    }
}

TEST(test_contract_needs_the_right_to_read_its_subject)
{
    static const char *const denied[][2] = {
        {"putQueue", "{'queue': 'pay', 'settings': {'schema-validation': 'payload'}}"},
        {"alterQueue", "{'queue': 'plain', 'settings': {'schema-validation': 'id'}}"},
        {"createTopic", "{'name': 'pay', 'settings': {'value.schema.validation': 'id'}}"},
        {"createTopic", "{'name': 'pay', 'settings': {'confluent.key.schema.validation': 'true'}}"},
        {"putPolicy", "{'policy': 'p', 'pattern': '.', 'settings': {'schema-validation': 'id'}}"},
        {"putPolicy",
         "{'policy': 'p', 'pattern': '.', 'settings': {'schema-validation': 'id', 'schema-subject': 'x'}}"},
    };
    allow_all(ACL_QUEUE);
    allow_all(ACL_EXCHANGE);
    allow_all(ACL_TOPIC);
    MUST(&alice, "putQueue", "{'queue': 'plain'}");
    for (size_t i = 0; i < COUNT_OF(denied); i++)
        assert_int_equal(AS(&alice, denied[i][0], "%s", denied[i][1]), ERR_SCHEMA_DENIED);
    /* A contract that another user has chosen is no obstacle to other changes. */
    MUST(&node.admin, denied[1][0], "%s", denied[1][1]);
    MUST(&alice, "alterQueue", "{'queue': 'plain', 'settings': {'schema-validation': 'id', 'ttl': '1s'}}");
}

/* Returns true if the rejection of her message names the schema's field. */
static bool rejection_names_field(const char *queue)
{
    struct received *r = client_wait(
        &alice, client_send_operation(&alice, "publishToQueue", "{'queue': '%s', 'value': '{}'}", queue));
    Flotilla__PingResponse *response = received_unpack(r, &flotilla__ping_response__descriptor);
    assert_int_equal(response->status->error, ERR_CONTRACT_VIOLATED);
    const bool is_named = strstr(response->status->message, "bonus") != NULL;
    flotilla__ping_response__free_unpacked(response, NULL);
    received_free(r);
    return is_named;
}

TEST(test_contract_from_a_policy_does_not_describe_a_foreign_schema)
{
    allow_all(ACL_QUEUE);
    MUST(&node.admin, "registerSchema",
         "{'subject': 'pay-value', 'format': 'JSON', 'schema': '{\\'required\\': [\\'bonus\\']}'}");
    MUST(&node.admin, "putPolicy",
         "{'policy': 'p', 'pattern': '.', 'settings': {'schema-validation': 'payload'}}");
    MUST(&alice, "putQueue", "{'queue': 'pay'}");
    assert_false(rejection_names_field("pay"));
    MUST(&node.admin, "putQueue",
         "{'queue': 'shared', 'settings': {'schema-validation': 'payload', 'schema-subject': 'pay-value'}}");
    assert_true(rejection_names_field("shared"));
}

/* ---- content ---- */

TEST(test_removal_by_content_needs_the_right_to_read)
{
    static const char *const conditions[][2] = {
        {"filter", "body.pin = 37"}, {"dead_from", "x"}, {"reason", "expired"}, {"message_id", "m"}};
    MUST(&node.admin, "putQueue", "{'queue': 'q'}");
    MUST(&node.admin, "createTopic", "{'name': 't', 'partitions': 1, 'settings': {'subjects': 's.*'}}");
    access_node_add_rule(&node, alice_may(ACL_DELETE, ACL_QUEUE, "q"));
    access_node_add_rule(&node, alice_may(ACL_DELETE, ACL_TOPIC, "t"));
    MUST(&alice, "discardMessages", "{'queue': 'q'}");
    for (int may_read = 0; may_read < 2; may_read++) {
        for (size_t i = 0; i < COUNT_OF(conditions); i++)
            assert_int_equal(AS(&alice, "discardMessages", "{'queue': 'q', '%s': '%s'}", conditions[i][0],
                                conditions[i][1]),
                             may_read ? 0 : ERR_QUEUE_DENIED);
        assert_int_equal(AS(&alice, "purgeSubject", "{'topic': 't', 'subject': 's.a'}"),
                         may_read ? 0 : ERR_TOPIC_DENIED);
        access_node_add_rule(&node, alice_may(ACL_READ, ACL_QUEUE, "q"));
        access_node_add_rule(&node, alice_may(ACL_READ, ACL_TOPIC, "t"));
    }
}

TEST(test_texts_of_a_redrive_are_shown_only_to_readers)
{
    static const char *const operations[] = {"listRedrives", "getQueue"};
    MUST(&node.admin, "registerSchema",
         "{'subject': 'strict-value', 'format': 'JSON', 'schema': '{\\'additionalProperties\\': false}'}");
    MUST(&node.admin, "putQueue", "{'queue': 'strict', 'settings': {'schema-validation': 'payload'}}");
    MUST(&node.admin, "putQueue", "{'queue': 'q'}");
    MUST(&node.admin, "publishToQueue", "{'queue': 'q', 'value': '{\\'patient\\': 1}'}");
    MUST(&node.admin, "startRedrive",
         "{'queue': 'q', 'id': '1', 'to': 'strict', 'filter': 'body.patient = 1'}");
    MUST(&node.admin, "assignRole", "{'role': 'viewer', 'user': 'bob'}");
    run_loop_for(node.cluster.env, 5 * SOON_MS);
    for (size_t i = 0; i < COUNT_OF(operations); i++) {
        assert_true(shows(&node.admin, "$.patient", operations[i], "{'queue': 'q'}"));
        assert_true(shows(&bob, "failed", operations[i], "{'queue': 'q'}"));
        assert_false(shows(&bob, "patient", operations[i], "{'queue': 'q'}"));
    }
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
