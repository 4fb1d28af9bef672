/* Tests roles through the API, and calls every operation with the built-in ones. */
#include "node/env/limit_usage.h"
#include "node/session/authorize.h"
#include "tests/unit/api/definitions/fixture.h"

#define SUPPORT                                                                                              \
    "roles: {support: {users: [app], acls: [{topic: a, prefix: true, allow: [read]}, {topic: ab, deny: "     \
    "[read]}]}}\n"

static json_t *parse(const char *text)
{
    json_t *value = json_loads(quoted(text), 0, NULL);
    assert_non_null(value);
    return value;
}

static void expect(const struct session *session, const char *id, const char *arguments, int status)
{
    if (call(session, id, parse(arguments)) != status)
        fail_msg("%s: %s", id, json_dumps(last.body, 0));
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_role_applies_until_it_is_unassigned_or_deleted)
{
    apply(&admin, SUPPORT "acls: [{user: app, topic: ab, allow: [read]}]", false);
    assert_true(app_may(ACL_READ, ACL_TOPIC, "ax"));
    assert_false(app_may(ACL_READ, ACL_TOPIC, "ab"));
    assert_false(
        authorize_permits_user(admin.sessions, "support", "", "10.0.0.1", ACL_READ, ACL_TOPIC, "ax"));
    expect(&admin, "explainAccess",
           "{'user': 'x', 'roles': ['support'], 'operation': 'read', 'resource': 'topic', 'name': 'ax'}", 0);
    assert_true(result_has("Role:support") && result_has("\"allowed\":true"));
    expect(&bob, "explainAccess",
           "{'roles': ['support'], 'operation': 'read', 'resource': 'topic', 'name': 'ax'}",
           ERR_CLUSTER_DENIED);
    expect(&admin, "unassignRole", "{'role': 'support', 'user': 'app'}", 0);
    assert_false(app_may(ACL_READ, ACL_TOPIC, "ax"));
    expect(&admin, "unassignRole", "{'role': 'support', 'user': 'app'}", ERR_NOT_FOUND);
    expect(&admin, "assignRole", "{'role': 'suport', 'user': 'app'}", ERR_NOT_FOUND);

    expect(&admin, "assignRole", "{'role': 'admin', 'user': 'bob'}", 0);
    expect(&bob, "assignRole", "{'role': 'support', 'user': '*'}", 0);
    assert_true(app_may(ACL_READ, ACL_TOPIC, "ax"));
    expect(&admin, "deleteUser", "{'user': 'bob'}", 0);
    expect(&admin, "deleteRole", "{'role': 'support'}", 0);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 1);
    expect(&admin, "deleteRole", "{'role': 'viewer'}", ERR_INVALID_ARGUMENT);
    expect(&admin, "createAcls",
           "{'rules': [{'principal': 'Role:viewer', 'operation': 'all', 'resource': 'cluster'}]}",
           ERR_INVALID_ARGUMENT);
    expect(&admin, "createAcls",
           "{'rules': [{'principal': 'Role:x', 'operation': 'assume', 'resource': 'role', 'name': 'admin'}]}",
           ERR_INVALID_ARGUMENT);

    json_t *rules = json_array();
    for (uint64_t i = 0; i <= limit_value(cluster->env, LIMIT_USER_ROLES); i++)
        json_array_append_new(rules,
                              json_pack("{ss ss ss so}", "principal", "User:app", "operation", "assume",
                                        "resource", "role", "name", json_sprintf("r%d", (int)i)));
    assert_int_equal(call(&admin, "createAcls", json_pack("{so}", "rules", rules)), ERR_TOO_LARGE);
    assert_true(result_has("user_roles"));
}

TEST(test_roles_are_exported_and_pruned_as_their_own_section)
{
    apply(&admin,
          SUPPORT "acls: [{user: app, topic: own, allow: [read]}, {user: app, role: admin, host: 10.0.0.2, "
                  "allow: [assume]}]",
          false);
    assert_false(app_may(ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME));
    expect(&admin, "exportDefinitions", "{}", 0);
    json_t *exported = json_incref(json_object_get(last.body, "document"));
    apply(&admin, "roles: {}", true);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 1);
    apply(&admin, json_string_value(exported), true);
    json_decref(exported);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 5);
    apply(&admin, "acls: []", true);
    assert_true(app_may(ACL_READ, ACL_TOPIC, "ax") && !app_may(ACL_READ, ACL_TOPIC, "own"));

    apply(&admin, "roles: {boss: {acls: [{cluster: true, allow: [all]}]}, viewr: {users: [app]}}", false);
    assert_true(result_has("viewr has users but no rules"));
    session_set_roles(&bob, "boss");
    apply(&bob, "roles: {}", true);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 1); /* It is the caller's own access. */
}

/* ---- the built-in roles. Every object is named x, and whatever must stay hidden is a canary. ---- */

#define CANARY_USER "canary-user"
#define SECRET      "whsec_canaryAAAAAAAAAAAAAAAAAAAAAAAAAA"

/* Replaces generated arguments, so that a call gets as far as the check of its right. */
static const char *const special_arguments[][2] = {
    {"createUser", "{'password': 'long enough'}"},
    {"setPassword", "{'password': 'long enough'}"},
    {"createAcls", "{'rules': [{'principal': 'User:bob', 'operation': 'all', 'resource': 'cluster'}]}"},
    {"putQueue", "{'queue': 'new'}"},
    {"putExchange", "{'exchange': 'new', 'type': 'fanout'}"},
    {"resetGroup", "{'offset': 0}"},
    {"alterSchemaSettings", "{'compatibility': 'NONE'}"},
    {"setPermission", "{'tags': ['administrator']}"},
    {"alterThrottle", "{'max_bytes_per_s': 1000000000}"},
    {"getPlacement", "{'topic': 'x'}"},
    {"startClone", "{'topic': 'x'}"},
    {"startRedrive", "{'id': '1'}"},
    {"getRedrive", "{'id': '1'}"},
    {"cancelRedrive", "{'id': '1'}"},
    {"getTrace", "{'id': 'traced'}"},
    {"revokeAcl", "{'name': 'x'}"},
    {"explainAccess", "{'user': 'x', 'operation': 'alter', 'resource': 'cluster'}"},
    {"assignRole", "{'role': 'admin', 'user': 'bob'}"},
    {"planDefinitions", "{'document': 'queues: {hook: {}}'}"},
    {"applyDefinitions", "{'document': 'roles: {admin: {users: [bob]}}'}"},
};

/* A role must be denied every other operation, so a new one fails the test until it has been reviewed. */
static const char viewer_operations[] =
    " getCluster listTopics getTopic listPartitions listVhosts listQueues getQueue checkQueueSecrets"
    " previewRemovals getEndpoints"
    " listConsumers listExchanges getExchange listBindings listPolicies getPolicy listOffsets listGroups"
    " getGroup listTransactions getTransaction listSubjects getSchema listSchemaVersions checkSchema"
    " findSchema getSchemaById exportDefinitions planDefinitions whoami checkStop getThrottle"
    " getDecommission getPlacement getBackup listRestorePoints getVerification getBalance getMoves"
    " getFlows listNodes getHistory listAlerts listLimits getTopicHistory getQueueHistory getGroupHistory"
    " getResult getTrace listOperations getOperation listRedrives getRedrive getClone getRestore"
    " getNodeMetrics listLosses getLoss listRoutes listEvents getClusterMap ";
static const char operator_operations[] =
    " createTopic alterTopic putQueue alterQueue putExchange forceAbortTransaction getSchemaSettings"
    " alterSchemaSettings applyDefinitions listUsers getUser listAccessKeys listAcls explainAccess"
    " listPermissions listRoles getRole listQuotas alterQuota assignOwner getDefaults alterDefaults"
    " upgradeCluster drainNode undrainNode alterThrottle decommissionNode cancelDecommission"
    " removeDeadNode setReplicationFactor movePartition cancelMove unpinPartition startVerification"
    " cancelVerification restartBackup pauseBalancer resumeBalancer listConnections closeConnection"
    " getNodeSettings getNodeLog ";

static json_t *generate(const struct field *f, json_t *object)
{
    for (; f != NULL && f->name != NULL; f++) {
        if ((f->flags & REQUIRED) == 0)
            continue;
        json_t *value = f->type == FIELD_STRING    ? json_string("x")
                        : f->type == FIELD_BOOLEAN ? json_false()
                        : f->type == FIELD_INTEGER || f->type == FIELD_NUMBER
                            ? json_integer(f->min)
                            : generate(f->members, json_object());
        json_object_set_new(object, f->name, (f->flags & LIST) != 0 ? json_pack("[o]", value) : value);
    }
    return object;
}

static json_t *arguments_for(const struct api_operation *o)
{
    json_t *arguments = generate(o->parameters, generate(o->body, json_object()));
    for (size_t i = 0; i < sizeof(special_arguments) / sizeof(special_arguments[0]); i++)
        if (strcmp(special_arguments[i][0], o->id) == 0)
            json_object_update_new(arguments, parse(special_arguments[i][1]));
    return arguments;
}

static bool is_listed(const char *list, const char *id)
{
    char word[80];
    snprintf(word, sizeof(word), " %s ", id);
    return strstr(list, word) != NULL;
}

static void create_canaries(void)
{
    apply(&admin,
          "topics: {x: {partitions: 1}}\n"
          "exchanges: {x: {type: fanout}}\n"
          "queues: {x: {}, hook: {webhook-url: 'https://hook.example/?t=canary-url', webhook-secret: " SECRET
          "}}\n"
          "roles: {x: {users: [" CANARY_USER "], acls: [{topic: x, allow: [read]}]}}",
          false);
    expect(&admin, "createUser", "{'name': '" CANARY_USER "', 'password_hash': 'none'}", 0);
    expect(&admin, "alterQuota", "{'user': '" CANARY_USER "', 'storage_bytes': 1000000000}", 0);
    expect(&admin, "assignOwner", "{'user': '" CANARY_USER "', 'topic': 'x'}", 0);
    expect(&admin, "assignOwner", "{'user': '" CANARY_USER "', 'queue': 'x'}", 0);
    expect(&admin, "produceRecord", "{'topic': 'x', 'key': 'traced', 'value': 'canary'}", 0);
    expect(&admin, "publishToQueue", "{'queue': 'x', 'key': 'traced', 'value': 'canary'}", 0);
    expect(&admin, "listQueues", "{}", 0);
    assert_true(result_has("canary-url"));
}

/* The role comes from a token, so the operations that other nodes run also show that it is relayed. */
static void call_every_operation(const char *role)
{
    const bool is_operator = strcmp(role, "operator") == 0;
    const struct api_operation *o;
    unsigned faults = 0;
    create_canaries();
    session_set_roles(&bob, role);
    for (size_t i = 0; (o = operation_at(i, NULL)) != NULL; i++) {
        struct error reason;
        json_t *arguments = arguments_for(o);
        if (!operation_accepts(o, arguments, &reason)) {
            print_error("%s needs special arguments: %s\n", o->id, reason.message);
            json_decref(arguments);
            faults++;
            continue;
        }
        bool is_denied = call(&bob, o->id, arguments) != 0 && number("status") == 403;
        bool is_open =
            is_listed(viewer_operations, o->id) || (is_operator && is_listed(operator_operations, o->id));
        char *text = json_dumps(last.body != NULL ? last.body : json_null(), JSON_ENCODE_ANY);
        bool leaks = strstr(text, "Y2FuYXJ5") != NULL; /* "canary" in base64. */
        for (const char *found = text; (found = strstr(found, "canary")) != NULL; found++)
            leaks |= !is_operator || strncmp(found, CANARY_USER, strlen(CANARY_USER)) != 0;
        if (leaks || is_denied == is_open) {
            print_error("%s %s for the %s: %.600s\n", o->id,
                        leaks       ? "leaks"
                        : is_denied ? "is denied"
                                    : "is open",
                        role, text);
            faults++;
        }
        free(text);
    }
    assert_int_equal(faults, 0);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 2);
}

TEST(test_viewer_sees_no_messages_users_or_secrets)
{
    call_every_operation("viewer");
}

TEST(test_operator_obtains_no_messages_secrets_or_rights)
{
    call_every_operation("operator");
    expect(&bob, "startVerification", "{'url': 'file:///x'}", ERR_CLUSTER_DENIED);
    expect(&bob, "listRestorePoints", "{'url': 'file:///x'}", ERR_CLUSTER_DENIED);
    expect(&bob, "restartBackup", "{'accept_data_loss': true}", ERR_CLUSTER_DENIED);
    expect(&bob, "alterQueue", "{'queue': 'hook', 'settings': {'webhook-url': 'https://hook.example/own'}}",
           ERR_QUEUE_DENIED);
    expect(&bob, "alterQueue", "{'queue': 'x', 'settings': {'dead-letter-queue': 'hook'}}", ERR_QUEUE_DENIED);
}
