/* Tests the operations for users, ACLs and quotas, above all with input that the tool never sends. The
 * node's access control is permissive, so the anonymous client may call them. */
#include "node/api/call.h"
#include "node/app/node_internal.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define ALICE_READS                                                                                          \
    "'principal': 'User:alice', 'permission': 'allow', 'operation': 'read', 'resource': 'topic', "           \
    "'pattern': 'literal'"
#define BYTES_32 "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
#define CREDENTIAL(mechanism, salt)                                                                          \
    "{'mechanism': '" mechanism "', 'iterations': 5000, 'salt_base64': '" salt                               \
    "', 'salted_password_base64': '" BYTES_32 "'}"
#define SHA_256 CREDENTIAL("SCRAM-SHA-256", BYTES_32)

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

TEST_FIXTURE(set_up, tear_down);

static struct client *client_of(void **state)
{
    return &((struct fixture *)*state)->client;
}

/* Takes over the result, and compares it with `expected`, which has single quotes in place of double ones. */
static void assert_result(json_t *result, const char *member, const char *expected)
{
    char *text = json_dumps(json_object_get(result, member), JSON_ENCODE_ANY);
    assert_non_null(text);
    for (char *quote = text; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    assert_string_equal(text, expected);
    free(text);
    json_decref(result);
}

static void assert_list(struct client *c, const char *operation, const char *member, const char *expected)
{
    json_t *list;
    assert_int_equal(client_run(c, &list, operation, "{}"), 0);
    assert_result(list, member, expected);
}

/* ---- ACLs ---- */

/* Creates rules for the topics `first`, `first` + 1 and so on, each padded with zeros to the longest name. */
static int create_numbered_rules(struct client *c, size_t first, size_t count)
{
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    for (size_t i = 0; i < count; i++)
        fprintf(out, "%s{" ALICE_READS ", 'name': '%0*zu'}", i > 0 ? "," : "", TOPIC_NAME_MAX, first + i);
    fclose(out);
    int error = client_run(c, NULL, "createAcls", "{'rules': [%s]}", text);
    free(text);
    return error;
}

TEST(test_acl_operations_change_nothing_with_invalid_enum)
{
    struct client *c = client_of(state);
    assert_int_equal(create_numbered_rules(c, 0, 1), 0);
    for (size_t field = 0; field < 4; field++) {
        const char *names[] = {"allow", "read", "topic", "literal"};
        char bad[256];
        names[field] = "invalid";
        snprintf(bad, sizeof(bad),
                 "{'principal': 'User:alice', 'permission': '%s', 'operation': '%s', 'resource': '%s', "
                 "'pattern': '%s', 'name': 't'}",
                 names[0], names[1], names[2], names[3]);
        assert_int_equal(
            client_run(c, NULL, "createAcls", "{'rules': [{" ALICE_READS ", 'name': 'valid'}, %s]}", bad),
            ERR_INVALID_ARGUMENT);
        assert_int_equal(client_run(c, NULL, "deleteAcls", "%s", bad), ERR_INVALID_ARGUMENT);
        assert_int_equal(client_run(c, NULL, "listAcls", "%s", bad), ERR_INVALID_ARGUMENT);
    }
    assert_list(c, "listAcls", "total", "1");
}

TEST(test_delete_acls_deletes_nothing_with_missing_or_blank_filter)
{
    struct client *c = client_of(state);
    assert_int_equal(create_numbered_rules(c, 0, 1), 0);
    assert_int_equal(client_run(c, NULL, "deleteAcls", "{}"), ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(c, NULL, "deleteAcls", "{" ALICE_READS ", 'name': ''}"),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(c, NULL, "revokeAcl", "{" ALICE_READS "}"), ERR_INVALID_ARGUMENT);
    assert_list(c, "listAcls", "total", "1");
}

TEST(test_create_acls_is_rejected_with_too_many_rules)
{
    struct client *c = client_of(state);
    assert_int_equal(create_numbered_rules(c, 0, SCHEMA_ITEMS_MAX + 1), ERR_INVALID_ARGUMENT);
    assert_list(c, "listAcls", "total", "0");
}

TEST(test_long_list_of_acls_is_split_into_pages)
{
    enum { RULES = API_PAGE_MAX + 7 };
    struct client *c = client_of(state);
    bool seen[RULES] = {false};
    json_t *result, *rule;
    assert_int_equal(create_numbered_rules(c, 0, API_PAGE_MAX), 0);
    assert_int_equal(create_numbered_rules(c, API_PAGE_MAX, 7), 0);
    for (size_t skip = 0, i; skip < RULES; skip += i) {
        assert_int_equal(client_run(c, &result, "listAcls", "{'skip': %zu, 'limit': 1000}", skip), 0);
        for (i = 0; (rule = json_array_get(json_object_get(result, "items"), i)) != NULL; i++) {
            long number = strtol(json_string_value(json_object_get(rule, "name")), NULL, 10);
            assert_false(seen[number]);
            seen[number] = true;
        }
        assert_in_range(i, 1, API_PAGE_MAX);
        assert_result(result, "total", "1007");
    }
    assert_int_equal(client_run(c, &result, "deleteAcls", "{" ALICE_READS "}"), 0);
    assert_int_equal(json_array_size(json_object_get(result, "rules")), API_PAGE_MAX);
    assert_result(result, "total", "1007");
    assert_list(c, "listAcls", "total", "0");
}

static bool has_no_requests(void *data)
{
    const struct server *server = data;
    return server->live_requests == 0;
}

TEST(test_delete_acls_completes_after_client_disconnects)
{
    struct fixture *f = *state;
    struct client leaving;
    assert_int_equal(create_numbered_rules(&f->client, 0, 3), 0);
    local_nodes_connect(&f->cluster, 0, &leaving);
    client_send_operation(&leaving, "deleteAcls", "{" ALICE_READS "}");
    client_ping(&leaving);
    client_close(&leaving);
    assert_true(sim_run_until(f->cluster.sim, 10 * NS_PER_S, has_no_requests, &f->cluster.nodes[0]->server));
    assert_list(&f->client, "listAcls", "total", "0");
}

TEST(test_explain_access_is_rejected_with_invalid_enum_or_host)
{
#define QUESTION "{'user': 'alice', 'name': 'orders', 'operation': '%s', 'resource': '%s', 'host': '%s'}"
    struct client *c = client_of(state);
    json_t *result;
    assert_int_equal(client_run(c, &result, "explainAccess", QUESTION, "read", "topic", "10.0.0.7"), 0);
    assert_result(json_incref(result), "user", "'alice'");
    assert_result(result, "host", "'10.0.0.7'");
    assert_int_equal(client_run(c, NULL, "explainAccess", QUESTION, "x", "topic", "10.0.0.7"),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(c, NULL, "explainAccess", QUESTION, "read", "x", "10.0.0.7"),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(c, NULL, "explainAccess", QUESTION, "read", "topic", "example.com"),
                     ERR_INVALID_ARGUMENT);
}

/* ---- users ---- */

static int create_alice(struct client *c, const char *credentials)
{
    return client_run(c, NULL, "createUser", "{'name': 'alice', 'credentials': [%s]}", credentials);
}

TEST(test_user_is_rejected_with_malformed_credentials)
{
    struct client *c = client_of(state);
    assert_int_equal(create_alice(c, CREDENTIAL("PLAIN", BYTES_32)), ERR_UNSUPPORTED_MECHANISM);
    /* The salted password is too short for this mechanism. */
    assert_int_equal(create_alice(c, CREDENTIAL("SCRAM-SHA-512", BYTES_32)), ERR_INVALID_CREDENTIAL);
    assert_int_equal(create_alice(c, CREDENTIAL("SCRAM-SHA-256", "not base64")), ERR_INVALID_CREDENTIAL);
    assert_int_equal(create_alice(c, ""), ERR_INVALID_CREDENTIAL);
    assert_int_equal(create_alice(c, SHA_256 "," SHA_256 "," SHA_256), ERR_EXISTS);
    assert_int_equal(client_run(c, NULL, "setPassword", "{'user': 'alice', 'credentials': [" SHA_256 "]}"),
                     ERR_NOT_FOUND);
    assert_int_equal(client_run(c, NULL, "createUser", "{'name': 'alice'}"), ERR_INVALID_ARGUMENT);
    assert_int_equal(
        client_run(c, NULL, "createUser", "{'name': 'alice', 'password': 'p', 'credentials': [" SHA_256 "]}"),
        ERR_INVALID_ARGUMENT);
    assert_list(c, "listUsers", "total", "0");
}

TEST(test_user_is_created_once_and_loses_the_mechanism_without_new_password)
{
    struct client *c = client_of(state);
    assert_int_equal(client_run(c, NULL, "createUser", "{'name': 'alice', 'password': 'old horse'}"), 0);
    assert_int_equal(create_alice(c, SHA_256), ERR_EXISTS);
    for (int i = 0; i < 2; i++)
        assert_int_equal(
            client_run(c, NULL, "setPassword", "{'user': 'alice', 'credentials': [" SHA_256 "]}"), 0);
    assert_list(c, "listUsers", "items",
                "[{'name': 'alice', 'super_user': false, 'sha256_iterations': 5000, 'sha512_iterations': 0, "
                "'roles': []}]");
}

TEST(test_repeated_creation_of_access_key_adds_one_key)
{
    struct client *c = client_of(state);
    assert_int_equal(create_alice(c, SHA_256), 0);
    for (int i = 0; i < 2; i++)
        assert_int_equal(client_run(c, NULL, "createAccessKey",
                                    "{'user': 'alice', 'access_key_id': 'FLOTAAAAAAAAAAAAAAAA', "
                                    "'secret_access_key': 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'}"),
                         0);
    assert_int_equal(client_run(c, NULL, "deleteAccessKey", "{'user': 'alice', 'access_key_id': 'x'}"),
                     ERR_INVALID_ARGUMENT);
    assert_list(c, "listAccessKeys", "total", "1");
}

/* ---- quotas ---- */

TEST(test_alter_quota_changes_only_valid_limits_that_it_names)
{
#define STORED "{'user': 'alice', 'produce_bytes_per_s': 1000, 'fetch_bytes_per_s': 3000}"
    struct client *c = client_of(state);
    json_t *result;
    assert_int_equal(client_run(c, NULL, "alterQuota",
                                "{'user': 'alice', 'produce_bytes_per_s': 1000, 'fetch_bytes_per_s': 2000}"),
                     0);
    assert_int_equal(client_run(c, &result, "alterQuota", "{'user': 'alice', 'fetch_bytes_per_s': 3000}"), 0);
    assert_result(result, "quota", STORED);
    assert_int_equal(client_run(c, NULL, "alterQuota",
                                "{'user': 'alice', 'produce_bytes_per_s': -1, 'fetch_bytes_per_s': 1}"),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(client_run(c, NULL, "alterQuota", "{}"), ERR_INVALID_ARGUMENT);
    assert_list(c, "listQuotas", "items", "[" STORED "]");
}
