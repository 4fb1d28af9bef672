/* Tests the native requests for users, ACLs and quotas, above all with input that libflotilla never sends.
 * The node's access control is permissive, so the anonymous client may send them. */
#include "node/app/node_internal.h"
#include "node/frontend/native/admin/access_call.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define TEXT(text) ((char *)(uintptr_t)(text))
#define CALL(c, TYPE, type, request)                                                                         \
    client_call(c, FRAME_##TYPE, &(request).base, NULL, 0, &flotilla__##type##_response__descriptor)
#define FREE(response) protobuf_c_message_free_unpacked(&(response)->base, NULL)

static const uint32_t invalid_enums[] = {0, 13, 32, 256 + 3, INT32_MAX, UINT32_MAX};

struct fixture {
    struct local_nodes cluster;
    struct client client;
};

static void permit_all(struct node_config *config)
{
    config->security.access_control = ACCESS_PERMISSIVE;
}

static int set_up(void **state)
{
    struct fixture *f = *state = calloc(1, sizeof(*f));
    local_nodes_open_simulated(&f->cluster, 1, 1, permit_all);
    local_nodes_connect(&f->cluster, 0, &f->client);
    find_leader(&f->client, "__consumer_offsets", 0, 0);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    client_close(&f->client);
    local_nodes_close(&f->cluster);
    free(f);
    return 0;
}

static struct client *client_of(void **state)
{
    return &((struct fixture *)*state)->client;
}

/* ---- ACLs ---- */

static Flotilla__AclInfo read_rule(const char *topic)
{
    Flotilla__AclInfo rule = FLOTILLA__ACL_INFO__INIT;
    rule.resource = ACL_TOPIC;
    rule.pattern = ACL_LITERAL;
    rule.name = TEXT(topic);
    rule.principal = TEXT("User:alice");
    rule.host = TEXT("*");
    rule.operation = ACL_READ;
    rule.permission = ACL_ALLOW;
    return rule;
}

static int create_rules(struct client *c, Flotilla__AclInfo **rules, size_t count)
{
    Flotilla__CreateAclsRequest request = FLOTILLA__CREATE_ACLS_REQUEST__INIT;
    request.rules = rules;
    request.n_rules = count;
    return client_call_status(c, FRAME_CREATE_ACLS, &request.base);
}

static uint32_t count_rules(struct client *c)
{
    Flotilla__DescribeAclsRequest request = FLOTILLA__DESCRIBE_ACLS_REQUEST__INIT;
    Flotilla__DescribeAclsResponse *response = CALL(c, DESCRIBE_ACLS, describe_acls, request);
    assert_int_equal(response->status->error, 0);
    uint32_t total = response->page->total;
    FREE(response);
    return total;
}

/* Creates rules for the topics 0, 1 and so on, each padded with zeros to `name_size` digits. */
static int create_numbered_rules(struct client *c, size_t count, int name_size)
{
    struct {
        Flotilla__AclInfo rule;
        char name[ACL_NAME_MAX + 1];
    } *items = calloc(count, sizeof(*items));
    Flotilla__AclInfo **rules = calloc(count, sizeof(*rules));
    for (size_t i = 0; i < count; i++) {
        snprintf(items[i].name, sizeof(items[i].name), "%0*zu", name_size, i);
        items[i].rule = read_rule(items[i].name);
        rules[i] = &items[i].rule;
    }
    int error = create_rules(c, rules, count);
    free(rules);
    free(items);
    return error;
}

static void test_acl_requests_change_nothing_with_invalid_enum(void **state)
{
    struct client *c = client_of(state);
    Flotilla__AclInfo kept = read_rule("kept"), valid = read_rule("valid"), bad;
    uint32_t *const fields[] = {&bad.resource, &bad.pattern, &bad.operation, &bad.permission};
    assert_int_equal(create_rules(c, &(Flotilla__AclInfo *){&kept}, 1), 0);
    for (size_t f = 0; f < sizeof(fields) / sizeof(fields[0]); f++) {
        for (size_t v = 0; v < sizeof(invalid_enums) / sizeof(invalid_enums[0]); v++) {
            Flotilla__DeleteAclsRequest delete = FLOTILLA__DELETE_ACLS_REQUEST__INIT;
            Flotilla__DescribeAclsRequest describe = FLOTILLA__DESCRIBE_ACLS_REQUEST__INIT;
            bad = kept;
            *fields[f] = invalid_enums[v];
            delete.filter = describe.filter = &bad;
            assert_int_equal(create_rules(c, (Flotilla__AclInfo *[]){&valid, &bad}, 2), ERR_INVALID_ARGUMENT);
            assert_int_equal(client_call_status(c, FRAME_DELETE_ACLS, &delete.base), ERR_INVALID_ARGUMENT);
            assert_int_equal(client_call_status(c, FRAME_DESCRIBE_ACLS, &describe.base),
                             ERR_INVALID_ARGUMENT);
        }
    }
    assert_int_equal(count_rules(c), 1);
}

static void test_delete_acls_deletes_nothing_with_missing_or_blank_filter(void **state)
{
    struct client *c = client_of(state);
    Flotilla__DeleteAclsRequest delete = FLOTILLA__DELETE_ACLS_REQUEST__INIT;
    Flotilla__AclInfo blank = FLOTILLA__ACL_INFO__INIT;
    assert_int_equal(create_numbered_rules(c, 1, 1), 0);
    assert_int_equal(client_call_status(c, FRAME_DELETE_ACLS, &delete.base), ERR_INVALID_ARGUMENT);
    delete.filter = &blank;
    assert_int_equal(client_call_status(c, FRAME_DELETE_ACLS, &delete.base), ERR_INVALID_ARGUMENT);
    assert_int_equal(count_rules(c), 1);
}

static void test_create_acls_is_rejected_with_too_many_rules(void **state)
{
    struct client *c = client_of(state);
    assert_int_equal(create_numbered_rules(c, ACLS_PER_CHANGE_MAX + 1, 1), ERR_TOO_LARGE);
    assert_int_equal(count_rules(c), 0);
}

static void test_long_list_of_acls_is_split_into_pages(void **state)
{
    enum { RULES = 2 * PAGE_MAX_ENTRIES + 7 };
    struct client *c = client_of(state);
    Flotilla__DescribeAclsRequest describe = FLOTILLA__DESCRIBE_ACLS_REQUEST__INIT;
    bool seen[RULES] = {false};
    assert_int_equal(create_numbered_rules(c, RULES, TOPIC_NAME_MAX), 0);
    while (describe.skip < RULES) {
        Flotilla__DescribeAclsResponse *list = CALL(c, DESCRIBE_ACLS, describe_acls, describe);
        assert_int_equal(list->page->total, RULES);
        assert_in_range(list->n_rules, 1, PAGE_MAX_ENTRIES);
        for (size_t i = 0; i < list->n_rules; i++) {
            long number = strtol(list->rules[i]->name, NULL, 10);
            assert_false(seen[number]);
            seen[number] = true;
        }
        describe.skip += (uint32_t)list->n_rules;
        FREE(list);
    }
    describe.skip = UINT32_MAX;
    Flotilla__DescribeAclsResponse *beyond = CALL(c, DESCRIBE_ACLS, describe_acls, describe);
    assert_int_equal(beyond->n_rules, 0);

    Flotilla__DeleteAclsRequest delete = FLOTILLA__DELETE_ACLS_REQUEST__INIT;
    Flotilla__AclInfo any_topic = read_rule("");
    delete.filter = &any_topic;
    Flotilla__DeleteAclsResponse *deleted = CALL(c, DELETE_ACLS, delete_acls, delete);
    assert_int_equal(deleted->page->total, RULES);
    assert_int_equal(deleted->n_rules, PAGE_MAX_ENTRIES);
    assert_true(deleted->page->metadata_version > beyond->page->metadata_version);
    assert_int_equal(count_rules(c), 0);
    FREE(deleted);
    FREE(beyond);
}

static bool has_no_requests(void *data)
{
    const struct server *server = data;
    return server->live_requests == 0;
}

static void test_delete_acls_completes_after_client_disconnects(void **state)
{
    struct fixture *f = *state;
    Flotilla__DeleteAclsRequest delete = FLOTILLA__DELETE_ACLS_REQUEST__INIT;
    Flotilla__AclInfo any_topic = read_rule("");
    struct client leaving;
    assert_int_equal(create_numbered_rules(&f->client, 3, 1), 0);
    local_nodes_connect(&f->cluster, 0, &leaving);
    delete.filter = &any_topic;
    client_send(&leaving, FRAME_DELETE_ACLS, &delete.base, NULL, 0);
    client_ping(&leaving);
    client_close(&leaving);
    assert_true(sim_run_until(f->cluster.sim, 10 * NS_PER_S, has_no_requests, &f->cluster.nodes[0]->server));
    assert_int_equal(count_rules(&f->client), 0);
}

static void test_explain_access_is_rejected_with_invalid_enum_or_host(void **state)
{
    struct client *c = client_of(state);
    Flotilla__ExplainAccessRequest valid = FLOTILLA__EXPLAIN_ACCESS_REQUEST__INIT, bad;
    valid.user = TEXT("alice");
    valid.host = TEXT("10.0.0.7");
    valid.operation = ACL_READ;
    valid.resource = ACL_TOPIC;
    valid.name = TEXT("orders");
    assert_int_equal(client_call_status(c, FRAME_EXPLAIN_ACCESS, &valid.base), 0);
    for (size_t v = 0; v < sizeof(invalid_enums) / sizeof(invalid_enums[0]); v++) {
        bad = valid;
        bad.operation = invalid_enums[v];
        assert_int_equal(client_call_status(c, FRAME_EXPLAIN_ACCESS, &bad.base), ERR_INVALID_ARGUMENT);
        bad = valid;
        bad.resource = invalid_enums[v];
        assert_int_equal(client_call_status(c, FRAME_EXPLAIN_ACCESS, &bad.base), ERR_INVALID_ARGUMENT);
    }
    bad = valid;
    bad.host = TEXT("example.com");
    assert_int_equal(client_call_status(c, FRAME_EXPLAIN_ACCESS, &bad.base), ERR_INVALID_ARGUMENT);
}

/* ---- users ---- */

static Flotilla__CredentialChange valid_credential(void)
{
    static uint8_t bytes[32];
    Flotilla__CredentialChange change = FLOTILLA__CREDENTIAL_CHANGE__INIT;
    change.mechanism = SCRAM_SHA_256;
    change.iterations = 5000;
    change.salt = change.salted_password = (ProtobufCBinaryData){sizeof(bytes), bytes};
    return change;
}

/* Sends `count` copies of the change. */
static int alter_user(struct client *c, bool create, Flotilla__CredentialChange change, size_t count)
{
    Flotilla__AlterUserRequest request = FLOTILLA__ALTER_USER_REQUEST__INIT;
    request.name = TEXT("alice");
    request.create = create;
    request.changes = calloc(count + 1, sizeof(*request.changes));
    while (request.n_changes < count)
        request.changes[request.n_changes++] = &change;
    int error = client_call_status(c, FRAME_ALTER_USER, &request.base);
    free(request.changes);
    return error;
}

static void test_alter_user_is_rejected_with_malformed_credentials(void **state)
{
    struct client *c = client_of(state);
    Flotilla__CredentialChange bad;
    for (size_t v = 0; v < sizeof(invalid_enums) / sizeof(invalid_enums[0]); v++) {
        bad = valid_credential();
        bad.mechanism = invalid_enums[v];
        assert_int_equal(alter_user(c, true, bad, 1), ERR_UNSUPPORTED_MECHANISM);
    }
    bad = valid_credential();
    bad.mechanism = SCRAM_SHA_512; /* The salted password is too short for it. */
    assert_int_equal(alter_user(c, true, bad, 1), ERR_INVALID_CREDENTIAL);
    assert_int_equal(alter_user(c, true, valid_credential(), 0), ERR_INVALID_CREDENTIAL);
    assert_int_equal(alter_user(c, true, valid_credential(), 10000), ERR_EXISTS);
    assert_int_equal(alter_user(c, false, valid_credential(), 1), ERR_NOT_FOUND);
}

static void test_user_is_created_once_and_described_without_secrets(void **state)
{
    struct client *c = client_of(state);
    Flotilla__DescribeUsersRequest describe = FLOTILLA__DESCRIBE_USERS_REQUEST__INIT;
    assert_int_equal(alter_user(c, true, valid_credential(), 1), 0);
    assert_int_equal(alter_user(c, true, valid_credential(), 1), ERR_EXISTS);
    Flotilla__DescribeUsersResponse *list = CALL(c, DESCRIBE_USERS, describe_users, describe);
    assert_int_equal(list->n_users, 1);
    assert_string_equal(list->users[0]->name, "alice");
    assert_int_equal(list->users[0]->sha256_iterations, 5000);
    assert_int_equal(list->users[0]->sha512_iterations, 0);
    assert_true(protobuf_c_message_get_packed_size(&list->base) < 32); /* Shorter than a key. */
    FREE(list);
}

/* ---- quotas ---- */

static int alter_quota(struct client *c, uint32_t user_scope, int64_t produce, int64_t fetch)
{
    Flotilla__AlterQuotaRequest request = FLOTILLA__ALTER_QUOTA_REQUEST__INIT;
    Flotilla__QuotaInfo quota = FLOTILLA__QUOTA_INFO__INIT;
    quota.user_scope = user_scope;
    quota.user = TEXT("alice");
    quota.produce_bytes_per_s = produce;
    quota.fetch_bytes_per_s = fetch;
    request.quota = &quota;
    return client_call_status(c, FRAME_ALTER_QUOTA, &request.base);
}

static void test_alter_quota_changes_only_valid_limits_that_it_names(void **state)
{
    struct client *c = client_of(state);
    Flotilla__AlterQuotaRequest empty = FLOTILLA__ALTER_QUOTA_REQUEST__INIT;
    Flotilla__DescribeQuotasRequest describe = FLOTILLA__DESCRIBE_QUOTAS_REQUEST__INIT;
    assert_int_equal(alter_quota(c, QUOTA_NAMED, 1000, 2000), 0);
    assert_int_equal(alter_quota(c, QUOTA_NAMED, -1, 3000), 0);
    assert_int_equal(alter_quota(c, QUOTA_NAMED, -2, 1), ERR_INVALID_ARGUMENT);
    assert_int_equal(alter_quota(c, QUOTA_NAMED, 1, INT64_MIN), ERR_INVALID_ARGUMENT);
    for (size_t v = 0; v < sizeof(invalid_enums) / sizeof(invalid_enums[0]); v++)
        assert_int_equal(alter_quota(c, invalid_enums[v], 1, 1), ERR_INVALID_ARGUMENT);
    assert_int_equal(client_call_status(c, FRAME_ALTER_QUOTA, &empty.base), ERR_INVALID_ARGUMENT);

    Flotilla__DescribeQuotasResponse *list = CALL(c, DESCRIBE_QUOTAS, describe_quotas, describe);
    assert_int_equal(list->n_quotas, 1);
    assert_string_equal(list->quotas[0]->user, "alice");
    assert_int_equal(list->quotas[0]->produce_bytes_per_s, 1000);
    assert_int_equal(list->quotas[0]->fetch_bytes_per_s, 3000);
    FREE(list);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_acl_requests_change_nothing_with_invalid_enum),
        TEST(test_delete_acls_deletes_nothing_with_missing_or_blank_filter),
        TEST(test_create_acls_is_rejected_with_too_many_rules),
        TEST(test_long_list_of_acls_is_split_into_pages),
        TEST(test_delete_acls_completes_after_client_disconnects),
        TEST(test_explain_access_is_rejected_with_invalid_enum_or_host),
        TEST(test_alter_user_is_rejected_with_malformed_credentials),
        TEST(test_user_is_created_once_and_described_without_secrets),
        TEST(test_alter_quota_changes_only_valid_limits_that_it_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
