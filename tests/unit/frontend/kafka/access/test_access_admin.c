/* Tests the Kafka requests that manage ACLs, SCRAM users and quotas. The node is permissive, so the client
 * needs no login. */
#include "node/app/node_internal.h"
#include "node/service/access/access_admin.h"
#include "proto/kafka/errors.h"
#include "proto/security/acl.h"
#include "tests/unit/run_until.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <math.h>

#define S(text)  kafka_string_of(text)
#define COUNT(a) ((int32_t)(sizeof(a) / sizeof((a)[0])))
#define CALL(c, api, request, response)                                                                      \
    kafka_client_call(c, KAFKA_API_##api, newest_version(KAFKA_API_##api), request, response)

static void make_permissive(struct node_config *config)
{
    config->security.access_control = ACCESS_PERMISSIVE;
}

static int set_up(void **state)
{
    static struct kafka_node node;
    struct kafka_node *n = *state = &node;
    local_nodes_open(&n->cluster, 1, make_permissive);
    kafka_client_open(&n->client, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    kafka_client_ensure_topic(&n->client, "ready");
    return 0;
}

TEST_FIXTURE(set_up, kafka_node_tear_down);

static struct kafka_client *client_of(void **state)
{
    return &((struct kafka_node *)*state)->client;
}

/* ---- ACLs ---- */

static struct kafka_describe_acls_request any_acl(void)
{
    return (struct kafka_describe_acls_request){
        ACL_RESOURCE_ANY, S(NULL), ACL_PATTERN_ANY, S(NULL), S(NULL), ACL_OPERATION_ANY, ACL_PERMISSION_ANY};
}

static struct kafka_describe_acls_response describe_acls(struct kafka_client *c,
                                                         struct kafka_describe_acls_request filter)
{
    struct kafka_describe_acls_response response;
    CALL(c, DESCRIBE_ACLS, &filter, &response);
    return response;
}

static void create_acls(struct kafka_client *c)
{
    struct kafka_create_acls_request_creation rules[] = {
        {ACL_TOPIC, S("orders"), ACL_LITERAL, S("User:a"), S("*"), ACL_READ, ACL_ALLOW},
        {ACL_TOPIC, S("orders"), ACL_LITERAL, S("a"), S("*"), ACL_READ, ACL_ALLOW},
        {ACL_TOPIC, S("ord"), ACL_PREFIXED, S("User:a"), S("*"), ACL_WRITE, ACL_DENY},
        {ACL_TOPIC, S("orders"), ACL_LITERAL, S("Role:b"), S("*"), ACL_READ, ACL_ALLOW},
    };
    struct kafka_create_acls_response response;
    CALL(c, CREATE_ACLS, &((struct kafka_create_acls_request){{rules, COUNT(rules)}}), &response);
    assert_int_equal(response.results.count, COUNT(rules));
    for (int32_t i = 0; i < COUNT(rules); i++)
        assert_int_equal(response.results.items[i].error_code,
                         i == 1 ? KAFKA_ERR_INVALID_REQUEST : KAFKA_ERR_NONE);
}

static void on_rule_created(struct admin_req *req, int status)
{
    assert_int_equal(status, 0);
    *(bool *)req->data = true;
}

static bool is_set(void *flag)
{
    return *(bool *)flag;
}

TEST(test_acls_of_queues_are_invisible_to_kafka)
{
    struct kafka_node *n = *state;
    struct node *node = n->cluster.nodes[0];
    struct session session;
    bool is_done = false;
    struct admin_req req = {.data = &is_done};
    const struct acl rules[] = {
        {ACL_QUEUE, ACL_LITERAL, "q", "User:a", "*", ACL_READ, ACL_ALLOW},
        acl_membership("User:a", "viewer"),
        {ACL_CLUSTER, ACL_LITERAL, ACL_CLUSTER_NAME, "User:a", "*", ACL_OPERATE, ACL_ALLOW},
        {ACL_SCHEMA, ACL_LITERAL, "s", "User:a", "*", ACL_READ, ACL_ALLOW},
        {ACL_SUBJECT, ACL_LITERAL, "s", "User:a", "*", ACL_READ, ACL_ALLOW}};
    session_init(&session, &node->service.sessions, &node->listeners.items[0].advertised, "127.0.0.1:1");
    admin_create_acls(&session, &req, rules, COUNT(rules), on_rule_created);
    run_until(n->cluster.env, is_set, &is_done, 20000);

    struct kafka_describe_acls_request filters[] = {any_acl(), any_acl()};
    filters[1].resource_type_filter = ACL_QUEUE;
    assert_int_equal(describe_acls(&n->client, filters[0]).resources.count, 0);
    assert_int_equal(describe_acls(&n->client, filters[1]).error_code, KAFKA_ERR_INVALID_REQUEST);
    struct kafka_delete_acls_response deleted;
    CALL(&n->client, DELETE_ACLS, &((struct kafka_delete_acls_request){{filters, COUNT(filters)}}), &deleted);
    struct kafka_create_acls_request_creation creation = {ACL_EXCHANGE, S("e"),   ACL_LITERAL, S("User:a"),
                                                          S("*"),       ACL_READ, ACL_ALLOW};
    struct kafka_create_acls_response created;
    CALL(&n->client, CREATE_ACLS, &((struct kafka_create_acls_request){{&creation, 1}}), &created);
    assert_int_equal(created.results.items[0].error_code, KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(local_nodes_metric(&n->cluster, 0, "flotilla_acls"), COUNT(rules));
}

TEST(test_acls_are_described_by_resource_and_deleted_by_filter)
{
    struct kafka_client *c = client_of(state);
    struct kafka_describe_acls_request filter = any_acl();
    create_acls(c);
    filter.resource_name_filter = S("orders");
    struct kafka_describe_acls_response found = describe_acls(c, filter);
    assert_int_equal(found.resources.count, 1);
    assert_int_equal(found.resources.items[0].acls.count, 2);
    filter.pattern_type_filter = ACL_PATTERN_MATCH;
    assert_int_equal(describe_acls(c, filter).resources.count, 2);

    struct kafka_delete_acls_response deleted;
    filter.principal_filter = S("User:a");
    CALL(c, DELETE_ACLS, &((struct kafka_delete_acls_request){{&filter, 1}}), &deleted);
    assert_int_equal(deleted.filter_results.items[0].error_code, 0);
    assert_int_equal(deleted.filter_results.items[0].matching_acls.count, 2);
    found = describe_acls(c, any_acl());
    assert_int_equal(found.resources.count, 1);
    assert_kafka_string(found.resources.items[0].acls.items[0].principal, "Role:b");
}

TEST(test_filter_deletes_nothing_with_a_zero_byte_or_an_unknown_value)
{
    struct kafka_client *c = client_of(state);
    struct kafka_describe_acls_request filters[] = {any_acl(), any_acl()};
    struct kafka_delete_acls_response deleted;
    create_acls(c);
    filters[0].resource_name_filter = (struct kafka_string){"orders\0", 7};
    filters[1].operation = 0;
    CALL(c, DELETE_ACLS, &((struct kafka_delete_acls_request){{filters, 2}}), &deleted);
    assert_int_equal(deleted.filter_results.items[0].error_code, 0);
    assert_int_equal(deleted.filter_results.items[1].error_code, KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(describe_acls(c, any_acl()).resources.count, 2);
}

TEST(test_filter_for_a_missing_feature_selects_nothing)
{
    enum { LAST_RESOURCE = 7, LAST_OPERATION = 15 };
    struct kafka_client *c = client_of(state);
    struct kafka_describe_acls_request filter = any_acl();
    struct kafka_delete_acls_response deleted;
    create_acls(c);
    for (filter.resource_type_filter = 1; filter.resource_type_filter <= LAST_RESOURCE;
         filter.resource_type_filter++) {
        for (filter.operation = 1; filter.operation <= LAST_OPERATION; filter.operation++) {
            const struct kafka_describe_acls_response found = describe_acls(c, filter);
            assert_int_equal(found.error_code, 0);
            if (filter.resource_type_filter <= ACL_TRANSACTIONAL_ID &&
                filter.operation <= ACL_IDEMPOTENT_WRITE)
                continue;
            assert_int_equal(found.resources.count, 0);
            CALL(c, DELETE_ACLS, &((struct kafka_delete_acls_request){{&filter, 1}}), &deleted);
            assert_int_equal(deleted.filter_results.items[0].error_code, 0);
        }
    }
    assert_int_equal(describe_acls(c, any_acl()).resources.count, 2);
}

TEST(test_change_is_a_policy_violation_above_a_limit)
{
    enum { RULES = ACLS_PER_CHANGE_MAX + 1 };
    struct kafka_create_acls_request_creation *rules = calloc(RULES, sizeof(*rules));
    struct kafka_create_acls_response response;
    for (int32_t i = 0; i < RULES; i++)
        rules[i] = (struct kafka_create_acls_request_creation){ACL_TOPIC, S("t"),   ACL_LITERAL, S("User:a"),
                                                               S("*"),    ACL_READ, ACL_ALLOW};
    CALL(client_of(state), CREATE_ACLS, &((struct kafka_create_acls_request){{rules, RULES}}), &response);
    free(rules);
    assert_int_equal(response.results.items[0].error_code, KAFKA_ERR_POLICY_VIOLATION);
}

TEST_WITH(test_acl_request_fails_and_no_user_exists_with_access_control_off, kafka_node_set_up,
          kafka_node_tear_down)
{
    kafka_client_ensure_topic(client_of(state), "ready");
    assert_int_equal(describe_acls(client_of(state), any_acl()).error_code, KAFKA_ERR_SECURITY_DISABLED);

    struct kafka_describe_users_response found;
    struct kafka_describe_users_request_user name = {S("a")};
    for (int32_t count = 0; count < 2; count++) {
        CALL(client_of(state), DESCRIBE_USERS, &((struct kafka_describe_users_request){{&name, count}}),
             &found);
        assert_int_equal(found.error_code, 0);
        assert_int_equal(found.results.count, count);
    }
    assert_int_equal(found.results.items[0].error_code, KAFKA_ERR_RESOURCE_NOT_FOUND);
}

/* ---- users ---- */

TEST(test_each_user_gets_one_result)
{
    static const unsigned char bytes[64] = {1};
    const struct kafka_bytes salt = {bytes, 16}, short_key = {bytes, 32}, long_key = {bytes, 64};
    struct kafka_client *c = client_of(state);
    struct kafka_alter_users_request_upsertion upsertions[] = {
        {S("a"), 1, 4096, salt, short_key}, {S("b"), 1, 100, salt, short_key},
        {S("a"), 2, 8192, salt, long_key},  {S("c"), 1, 4096, salt, short_key},
        {S("e"), 3, 4096, salt, short_key}, {S("f"), 2, 4096, salt, short_key},
    };
    struct kafka_alter_users_request_deletion deletions[] = {{S("d"), 1}, {S("c"), 1}};
    static const int16_t errors[] = {KAFKA_ERR_NONE,
                                     KAFKA_ERR_UNACCEPTABLE_CREDENTIAL,
                                     KAFKA_ERR_DUPLICATE_RESOURCE,
                                     KAFKA_ERR_RESOURCE_NOT_FOUND,
                                     KAFKA_ERR_UNSUPPORTED_SASL_MECHANISM,
                                     KAFKA_ERR_UNACCEPTABLE_CREDENTIAL};
    struct kafka_alter_users_response altered;
    CALL(c, ALTER_USERS,
         &((struct kafka_alter_users_request){{deletions, 2}, {upsertions, COUNT(upsertions)}}), &altered);
    assert_int_equal(altered.results.count, COUNT(errors));
    for (int32_t i = 0; i < COUNT(errors); i++) {
        assert_int_equal(altered.results.items[i].user.data[0], 'a' + i);
        assert_int_equal(altered.results.items[i].error_code, errors[i]);
    }

    struct kafka_describe_users_response found;
    CALL(c, DESCRIBE_USERS, &((struct kafka_describe_users_request){{NULL, KAFKA_NULL}}), &found);
    assert_int_equal(found.results.count, 1);
    assert_int_equal(found.results.items[0].credential_infos.count, 2);
    assert_int_equal(found.results.items[0].credential_infos.items[1].iterations, 8192);
    struct kafka_describe_users_request_user names[] = {{S("a")}, {S("b")}, {S("a")}};
    CALL(c, DESCRIBE_USERS, &((struct kafka_describe_users_request){{names, 3}}), &found);
    assert_int_equal(found.results.count, 2);
    assert_int_equal(found.results.items[0].error_code, KAFKA_ERR_DUPLICATE_RESOURCE);
    assert_int_equal(found.results.items[1].error_code, KAFKA_ERR_RESOURCE_NOT_FOUND);
}

/* ---- quotas ---- */

static int16_t set_quota(struct kafka_client *c, struct kafka_quota_entity_part *parts, int32_t count,
                         const char *key, double value, bool validate_only)
{
    struct kafka_alter_client_quotas_request_op op = {S(key), value, value == 0};
    struct kafka_alter_client_quotas_request_entry entry = {{parts, count}, {&op, 1}};
    struct kafka_alter_client_quotas_response response;
    CALL(c, ALTER_CLIENT_QUOTAS, &((struct kafka_alter_client_quotas_request){{&entry, 1}, validate_only}),
         &response);
    assert_int_equal(response.entries.items[0].entity.count, count);
    return response.entries.items[0].error_code;
}

static struct kafka_describe_client_quotas_response find_quotas(struct kafka_client *c, int8_t match_type,
                                                                const char *user, bool strict)
{
    struct kafka_describe_client_quotas_request_component filter = {S("user"), match_type, S(user)};
    struct kafka_describe_client_quotas_response response;
    CALL(c, DESCRIBE_CLIENT_QUOTAS, &((struct kafka_describe_client_quotas_request){{&filter, 1}, strict}),
         &response);
    assert_int_equal(response.error_code, 0);
    return response;
}

TEST(test_quotas_are_selected_by_name_default_and_strictness)
{
    enum { NAME, DEFAULT, ANY };
    struct kafka_client *c = client_of(state);
    struct kafka_quota_entity_part parts[] = {
        {S("user"), S("a")}, {S("client-id"), S("x")}, {S("user"), S(NULL)}};
    assert_int_equal(set_quota(c, parts, 1, "producer_byte_rate", 1e6, false), 0);
    assert_int_equal(set_quota(c, parts, 2, "consumer_byte_rate", 2e6, false), 0);
    assert_int_equal(set_quota(c, parts + 1, 1, "consumer_byte_rate", 3e6, false), 0);
    assert_int_equal(set_quota(c, parts + 2, 1, "consumer_byte_rate", 4e6, true), 0);
    assert_int_equal(find_quotas(c, DEFAULT, NULL, false).entries.count, 0);
    assert_int_equal(set_quota(c, parts + 2, 1, "consumer_byte_rate", 4e6, false), 0);
    assert_int_equal(find_quotas(c, DEFAULT, NULL, false).entries.count, 1);
    assert_int_equal(find_quotas(c, ANY, NULL, false).entries.count, 3);
    assert_int_equal(find_quotas(c, NAME, "a", false).entries.count, 2);
    struct kafka_describe_client_quotas_response found = find_quotas(c, NAME, "a", true);
    assert_int_equal(found.entries.count, 1);
    assert_kafka_string(found.entries.items[0].values.items[0].key, "producer_byte_rate");
    assert_true(found.entries.items[0].values.items[0].value == 1e6);
    assert_int_equal(set_quota(c, parts, 1, "producer_byte_rate", 0, false), 0);
    assert_int_equal(find_quotas(c, NAME, "a", true).entries.count, 0);
}

TEST(test_quota_is_rejected_if_it_would_have_no_effect)
{
    struct kafka_client *c = client_of(state);
    struct kafka_quota_entity_part parts[] = {{S("user"), S("a")}, {S("user"), S("b")}, {S("ip"), S("::1")}};
    const double rates[] = {-1, 0.5, NAN, INFINITY};
    for (int32_t i = 0; i < COUNT(rates); i++)
        assert_int_equal(set_quota(c, parts, 1, "producer_byte_rate", rates[i], false),
                         KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(set_quota(c, parts, 1, "request_percentage", 50, false), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(set_quota(c, parts, 0, "producer_byte_rate", 1e6, false), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(set_quota(c, parts, 2, "producer_byte_rate", 1e6, false), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(set_quota(c, parts + 2, 1, "producer_byte_rate", 1e6, false), KAFKA_ERR_INVALID_REQUEST);
}

TEST(test_removing_an_unsupported_quota_changes_nothing)
{
    struct kafka_client *c = client_of(state);
    struct kafka_quota_entity_part user = {S("user"), S("a")};
    assert_int_equal(set_quota(c, &user, 1, "producer_byte_rate", 1e6, false), 0);
    assert_int_equal(set_quota(c, &user, 1, "request_percentage", 0, false), 0);
    assert_int_equal(find_quotas(c, 0, "a", true).entries.count, 1);
}
