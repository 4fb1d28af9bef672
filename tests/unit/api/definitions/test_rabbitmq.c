/* Tests documents in RabbitMQ's format, and their import from a definitions-file. */
#include "node/monitor/node_health.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "tests/unit/api/definitions/fixture.h"
#include "tests/unit/support/protocols/registry_client.h"

static int declare(const char *vhost, const char *queue, const char *amqp)
{
    return call(&admin, "putQueue",
                json_pack("{ss ss ss}", "vhost", vhost, "queue", queue, "amqp", quoted(amqp)));
}

static void apply_rabbitmq_policy(const char *default_type, const char *definition)
{
    char text[512];
    snprintf(text, sizeof(text),
             "{'vhosts': [{'name': 'shop', 'metadata': {'default_queue_type': '%s'}}],"
             " 'policies': [{'vhost': 'shop', 'name': 'p', 'pattern': '^q', 'definition': {%s}}]}",
             default_type, definition);
    apply(&admin, quoted(text), false);
}

static bool is_quorum(const char *vhost, const char *queue)
{
    assert_int_equal(call(&admin, "getQueue", json_pack("{ss ss}", "vhost", vhost, "queue", queue)), 0);
    return result_has("\"amqp-type\":\"quorum\"");
}

static int put_vhost(const char *vhost, const char *type)
{
    return call(&admin, "putVhost", json_pack("{ss ss*}", "vhost", vhost, "default_queue_type", type));
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_imported_default_queue_type_selects_policies_and_ends_with_its_vhost)
{
    apply_rabbitmq_policy("quorum", "'dead-letter-exchange': 'amq.fanout', 'delivery-limit': 5");
    assert_false(result_has("differs"));
    assert_int_equal(put_vhost("shop", NULL), 0);
    assert_int_equal(put_vhost("shop", "lazy"), ERR_INVALID_ARGUMENT);
    assert_int_equal(declare("shop", "q", "{}"), 0);
    assert_true(is_quorum("shop", "q") && result_has("amq.fanout"));
    assert_int_equal(call(&admin, "deleteQueue", json_pack("{ss ss}", "vhost", "shop", "queue", "q")), 0);
    assert_int_equal(call(&admin, "deleteVhost", json_pack("{ss}", "vhost", "shop")), 0);
    assert_int_equal(put_vhost("shop", NULL), 0);
    assert_int_equal(declare("shop", "q", "{}"), 0);
    assert_false(is_quorum("shop", "q"));
}

static bool has_default_types(const char *first, const char *second)
{
    const char *a, *b;
    assert_int_equal(call(&admin, "listVhosts", json_object()), 0);
    assert_int_equal(
        json_unpack(last.body, "{s[{ss} {ss}]}", "items", "default_queue_type", &a, "default_queue_type", &b),
        0);
    return strcmp(a, first) == 0 && strcmp(b, second) == 0;
}

TEST(test_default_queue_types_survive_both_exports_and_pruning)
{
    apply(&admin, "{default-queue-type: quorum, vhosts: {shop: {default-queue-type: stream}}}", false);
    for (int rabbitmq = 0; rabbitmq < 2; rabbitmq++) {
        assert_int_equal(call(&admin, "exportDefinitions", json_pack("{sb}", "rabbitmq", rabbitmq)), 0);
        char *exported = strdup(json_string_value(json_object_get(last.body, "document")));
        assert_int_equal(put_vhost("/", "classic"), 0);
        assert_int_equal(put_vhost("shop", "quorum"), 0);
        apply(&admin, exported, false);
        assert_true(has_default_types("quorum", "stream"));
        apply(&admin, exported, false);
        assert_int_equal(number("done"), 0);
        free(exported);
    }
    apply(&admin, "vhosts: {shop: {}}", true);
    assert_int_equal(number("done"), 0);
    assert_true(has_default_types("quorum", "stream"));
    for (int round = 0; round < 2; round++)
        apply(&admin, quoted("{'queues': [{'name': 'plain'}, {'name': 'brief', 'auto_delete': true}]}"),
              false);
    assert_true(is_quorum("/", "plain") && !is_quorum("/", "brief"));
    assert_int_not_equal(call(&admin, "applyDefinitions", document("default-queue-type: lazy", false)), 0);
}

TEST(test_description_and_tags_of_vhosts_survive_both_exports)
{
    static const char set[] = "{description: Main, vhosts: {shop: {description: 'A: b', tags: 'team a,eu'}}}";
    apply(&admin, set, false);
    for (int rabbitmq = 0; rabbitmq < 2; rabbitmq++) {
        assert_int_equal(call(&admin, "exportDefinitions", json_pack("{sb}", "rabbitmq", rabbitmq)), 0);
        char *exported = strdup(json_string_value(json_object_get(last.body, "document")));
        apply(&admin, "{description: '', vhosts: {shop: {description: '', tags: ''}}}", false);
        assert_int_equal(number("done"), 2);
        apply(&admin, exported, false);
        apply(&admin, set, false);
        assert_int_equal(number("done"), 0);
        free(exported);
    }
}

TEST(test_short_password_fails_the_plan_unless_it_is_unchanged)
{
    const char *text =
        quoted("{'users': [{'name': 'app', 'password': 'seven77'}], 'queues': [{'name': 'q'}]}");
    struct node_config *config = (struct node_config *)admin.service->config;
    assert_int_not_equal(call(&admin, "applyDefinitions", document(text, false)), 0);
    assert_true(result_has("at least 8 characters") && !result_has("seven77"));
    assert_null(metadata_queue(metadata(), "/", "q"));
    config->security.min_password_length = 7;
    apply(&admin, text, false);
    config->security.min_password_length = 8;
    apply(&admin, text, false);
}

TEST(test_rabbitmq_policy_with_five_replicas_keeps_its_other_keys)
{
    apply_rabbitmq_policy("classic", "'target-group-size': 5, 'max-length': 4321");
    assert_true(result_has("without its number of replicas") && result_has("4321"));
}

TEST(test_policy_without_known_keys_still_shields_its_queues)
{
    apply(
        &admin,
        quoted("{'queues': [{'name': 'q'}], 'policies': ["
               "{'name': 'own', 'pattern': '^q', 'priority': 1, 'definition': {'federation-upstream': 'u'}},"
               "{'name': 'rest', 'pattern': '', 'definition': {'message-ttl': 1}}]}"),
        false);
    assert_int_equal(call(&admin, "getQueue", json_pack("{ss}", "queue", "q")), 0);
    assert_true(result_has("\"ttl\":\"none\""));
}

TEST(test_rabbitmq_file_is_equivalent_to_declarations_and_reports_the_rest)
{
    static const char *const findings[] = {"no shovels",    "x-random",     "x-queue-mode",
                                           "its source or", "routing keys", "keeps its password"};
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    for (size_t i = 0; i < sizeof(findings) / sizeof(findings[0]); i++)
        assert_true(result_has(findings[i]));
    assert_false(result_has("a:pw") || result_has(ZERO_HASH));
    assert_int_equal(user_imported(metadata_user(metadata(), "admin")).algorithm, 0);
    assert_int_equal(declare("/", "q", "{'arguments': {'x-message-ttl': 5}}"), 0);
    assert_int_equal(declare("/", "q", "{}"), ERR_DEFINITION_DIFFERS);
    assert_int_equal(declare("shop", "typed", "{}"), 0);
    assert_int_equal(declare("shop", "typed", "{'arguments': {'x-queue-type': 'quorum'}}"), 0);
    assert_int_equal(declare("shop", "typed", "{'arguments': {'x-max-length': 1}}"), ERR_DEFINITION_DIFFERS);

    assert_int_equal(call(&admin, "exportDefinitions", json_pack("{sb}", "rabbitmq", true)), 0);
    assert_true(result_has("max-length") && result_has("x-message-ttl") && result_has("^a") &&
                !result_has(ZERO_HASH));
    char *exported = strdup(json_string_value(json_object_get(last.body, "document")));
    apply(&admin, exported, false);
    free(exported);
    assert_int_equal(number("create"), 0);
    assert_int_equal(user_imported(metadata_user(metadata(), "app")).algorithm, PASSWORD_SHA_256);
    assert_int_equal(call(&admin, "applyDefinitions", document(quoted(RABBITMQ_FILE(".*", "q")), true)),
                     ERR_INVALID_ARGUMENT);
}

TEST(test_changed_rabbitmq_file_revokes_rights_and_keeps_manual_changes)
{
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "other") && app_may(ACL_WRITE, ACL_EXCHANGE, "f"));
    assert_false(app_may(ACL_READ, ACL_QUEUE, "@shop/typed") || app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
    assert_int_equal(
        call(&admin, "setPassword", json_pack("{ss ss}", "user", "app", "password", "new horse")), 0);
    assert_int_equal(
        call(&admin, "alterQueue", json_pack("{ss s{ss}}", "queue", "q", "settings", "ttl", "1h")), 0);
    apply(&admin, quoted(RABBITMQ_FILE("^q$", "q")), false);
    assert_int_equal(number("done"), 1);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q") && !app_may(ACL_READ, ACL_QUEUE, "other"));
    assert_int_not_equal(user_verifier(metadata_user(metadata(), "app"), SCRAM_SHA_256).mechanism, 0);
    assert_int_equal(call(&admin, "deleteUser", json_pack("{ss}", "user", "app")), 0);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 0);
}

TEST(test_pruning_keeps_the_rules_of_permissions_and_an_import_restores_them)
{
    const struct acl deny = {ACL_EXCHANGE, ACL_LITERAL, "e", "User:app", "*", ACL_WRITE, ACL_DENY};
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    size_t count = acl_table_count(metadata_acls(metadata()));
    apply(&admin, "acls: []", true);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), count);
    sim_run_for(cluster->sim, 1000 * NS_PER_MS);
    for (unsigned i = 0; i < NODES; i++)
        assert_true(acl_table_remove(
            (struct acl_table *)metadata_acls(cluster_metadata(nodes.nodes[i]->cluster)), &deny));
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    assert_int_equal(number("done"), 1);
    assert_false(app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
}

TEST(test_permission_leaves_an_identical_rule_that_existed_before)
{
    apply(&admin, "acls: [{user: app, exchange: e, deny: [write]}]", false);
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    apply(&admin, "acls: []", true);
    assert_false(app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
    assert_int_equal(call(&admin, "setPermission",
                          json_pack("{ss ss ss ss ss}", "user", "app", "vhost", "/", "exchange", "e", "write",
                                    ".*", "read", ".*")),
                     0);
    assert_false(app_may(ACL_WRITE, ACL_EXCHANGE, "e"));
    assert_int_equal(call(&admin, "deleteUser", json_pack("{ss}", "user", "app")), 0);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 1);
}

TEST(test_permission_leaves_an_identical_rule_that_was_created_after_it)
{
    apply(&admin, quoted(RABBITMQ_FILE("^q$", "q")), false);
    apply(&admin, "acls: [{user: app, queue: q, allow: [read]}]", false);
    assert_true(result_has("ends with it"));
    assert_int_equal(call(&admin, "createAcls",
                          json_loads(quoted("{'rules': [{'resource': 'queue', 'name': 'q', 'principal': "
                                            "'User:app', 'operation': 'read'}]}"),
                                     0, NULL)),
                     0);
    apply(&admin, "acls: [{user: app, queue: q, allow: [read]}]", false);
    assert_false(result_has("ends with it"));
    apply(&admin, quoted(RABBITMQ_FILE("^(q|r)$", "q")), false);
    assert_int_equal(call(&admin, "deletePermission", json_pack("{ss ss}", "user", "app", "vhost", "/")), 0);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q"));
    assert_false(app_may(ACL_READ, ACL_EXCHANGE, "q") || app_may(ACL_READ, ACL_QUEUE, "r"));
}

#define APP_WITH(write)                                                                                      \
    "vhosts: {v: {}}\nusers: {bob: , app: {password-hash: none, permissions: [{vhost: v, exchange: e, "      \
    "write: '" write "', read: '.*'}]}}\n"
#define DENY_RULE "acls: [{user: app, exchange: '@v/e', deny: [write]}]\n"

/* Each of these documents ends the permission of APP_WITH("^a"), whose only rule is DENY_RULE. */
static const char *const endings[] = {"users: {bob: , app: }\n", "users: {bob: }\n", "vhosts: {}\n",
                                      APP_WITH(".*")};

static void assert_one_run_leaves(const char *sections, const char *acls, size_t rule_count)
{
    char text[512];
    snprintf(text, sizeof(text), "%s%s", sections, acls);
    apply(&admin, text, true);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), rule_count);
    apply(&admin, text, true);
    assert_int_equal(number("done"), 0);
}

TEST(test_listed_rule_outlasts_its_permission)
{
    for (size_t i = 0; i < sizeof(endings) / sizeof(endings[0]); i++) {
        assert_one_run_leaves(APP_WITH("^a"), "acls: []", 1);
        assert_one_run_leaves(endings[i], DENY_RULE, 1);
        assert_one_run_leaves("", "acls: []", 0);
    }
}

TEST(test_listed_rule_is_taken_over_before_its_permission_changes)
{
    assert_one_run_leaves(APP_WITH("^a"), "acls: []", 1);
    struct pending p = {0};
    start(&p, &admin, "applyDefinitions", document(APP_WITH(".*") DENY_RULE, false));
    while (p.body == NULL) {
        sim_run_for(cluster->sim, NS_PER_MS / 10);
        assert_int_equal(acl_table_count(metadata_acls(metadata())), 1);
    }
    json_decref(p.body);
    assert_one_run_leaves("", "acls: []", 0);
}

TEST(test_unlisted_identical_rule_is_pruned_with_its_permission)
{
    for (size_t i = 0; i < sizeof(endings) / sizeof(endings[0]); i++) {
        assert_one_run_leaves(APP_WITH("^a"), DENY_RULE, 1);
        assert_one_run_leaves(endings[i], "acls: []", 0);
    }
}

TEST(test_unlisted_rule_stays_for_a_new_permission)
{
    assert_one_run_leaves("", DENY_RULE, 1);
    assert_one_run_leaves(APP_WITH("^a"), "acls: []", 1);
}

/* The caller frees the result. */
static char *export_with_users(void)
{
    assert_int_equal(call(&admin, "exportDefinitions", json_pack("{sb}", "users", true)), 0);
    return strdup(json_string_value(json_object_get(last.body, "document")));
}

TEST(test_exported_permissions_are_rebuilt_and_can_be_revoked)
{
    apply(&admin,
          "vhosts: {v: {}}\n"
          "acls: [{user: app, queue: q, allow: [read]}]\n"
          "users: {app: {password-hash: none, tags: [administrator, custom], permissions: [\n"
          "  {vhost: /, configure: '', write: '.*', read: '^(q|r)$'},\n"
          "  {vhost: v, exchange: e, write: '^a', read: '.*'}]}}",
          false);
    const size_t count = acl_table_count(metadata_acls(metadata()));
    assert_int_equal(call(&admin, "exportDefinitions", json_object()), 0);
    assert_true(result_has("export the users too") && result_has("deny:") && !result_has("cluster:"));
    char *plain = strdup(json_string_value(json_object_get(last.body, "document")));
    apply(&admin, plain, true);
    free(plain);
    assert_int_equal(number("done") + number("keep"), 0);
    char *original = export_with_users();
    assert_int_equal(call(&admin, "deleteUser", json_pack("{ss}", "user", "app")), 0);
    apply(&admin, "{users: {app: {password-hash: none}, bob: }, acls: []}", true);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 0);

    apply(&admin, original, false);
    char *copy = export_with_users();
    assert_string_equal(copy, original);
    apply(&admin, original, true);
    assert_int_equal(number("done") + number("keep"), 0);
    apply(&admin, "users: {app: }", false);
    assert_int_equal(acl_table_count(metadata_acls(metadata())), count);

    apply(&admin,
          "{vhosts: {}, users: {bob: , app: {permissions: [{vhost: v, exchange: e, write: '^a', read: "
          "'.*'}]}}}",
          true);
    assert_int_equal(number("delete"), 2);
    apply(&admin, "users: {app: , bob: {tags: [administrator]}}", true);
    assert_int_equal(number("delete"), 1);
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q"));
    assert_false(app_may(ACL_READ, ACL_QUEUE, "r") || app_may(ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME));
    apply(&bob, "users: {app: , bob: }", true);
    assert_int_equal(number("delete"), 0);
    free(original);
    free(copy);
}

static void set_bobs_tags(const char *tag)
{
    assert_int_equal(call(&admin, "setPermission", json_pack("{ss s[s]}", "user", "bob", "tags", tag)), 0);
}

static void set_bobs_patterns(const char *vhost, const char *pattern)
{
    assert_int_equal(call(&admin, "setPermission",
                          json_pack("{ss ss ss ss ss}", "user", "bob", "vhost", vhost, "configure", pattern,
                                    "write", pattern, "read", pattern)),
                     0);
}

static bool bob_sees(const char *vhost)
{
    assert_int_equal(call(&bob, "listQueues", json_pack("{ss}", "vhost", vhost)), 0);
    return result_has("\"jobs\"");
}

/* These are the results of RabbitMQ 4.2. */
TEST(test_tag_monitoring_shows_only_the_vhosts_with_a_permission)
{
    apply(&admin, "{queues: {jobs: }, vhosts: {a: {queues: {jobs: }}, a/%2F: {queues: {jobs: }}}}", false);
    set_bobs_tags("monitoring");
    assert_false(bob_sees("/") || bob_sees("a") || bob_sees("a/%2F"));
    set_bobs_patterns("a/%2F", "^$");
    assert_true(bob_sees("a/%2F") && !bob_sees("a") && !bob_sees("/"));
    set_bobs_patterns("/", "^$");
    assert_true(bob_sees("/") && !bob_sees("a") &&
                authorize_permits(&bob, ACL_DESCRIBE, ACL_EXCHANGE, "@/@e"));
    assert_false(authorize_permits(&bob, ACL_READ, ACL_QUEUE, "jobs") ||
                 authorize_permits(&bob, ACL_DESCRIBE, ACL_TOPIC, "jobs"));
    apply(&admin, "acls: [{user: bob, queue: jobs, deny: [describe]}]", false);
    assert_false(bob_sees("/"));
    set_bobs_tags("other");
    assert_false(bob_sees("a/%2F"));
}

static int put_bobs_policy(const char *vhost, bool is_operator)
{
    return call(&bob, "putPolicy",
                json_pack("{ss ss sb ss s{ss}}", "vhost", vhost, "policy", "p", "operator", is_operator,
                          "pattern", "^q", "settings", "max-length", "5"));
}

TEST(test_tag_policymaker_allows_policies_where_the_user_has_all_rights)
{
    apply(&admin, "{vhosts: {a: {}, b: {}, c: {}}, acls: [{user: other, queue: '@a/q', deny: [all]}]}",
          false);
    set_bobs_patterns("/", ".*");
    set_bobs_patterns("a", ".*");
    set_bobs_patterns("b", "^q");
    assert_int_equal(put_bobs_policy("a", false), ERR_CLUSTER_DENIED);
    set_bobs_tags("policymaker");
    assert_int_equal(put_bobs_policy("/", false), 0);
    assert_int_equal(put_bobs_policy("a", false), 0);
    assert_int_equal(call(&bob, "deletePolicy", json_pack("{ss ss}", "vhost", "a", "policy", "p")), 0);
    assert_int_equal(put_bobs_policy("a", true), ERR_CLUSTER_DENIED);
    assert_int_equal(put_bobs_policy("c", false), ERR_CLUSTER_DENIED);
    assert_int_equal(put_bobs_policy("b", false), ERR_CLUSTER_DENIED);
    assert_true(result_has("policymaker"));
    assert_false(authorize_permits(&bob, ACL_ALTER, ACL_QUEUE, "@a/q"));
    apply(&admin, "acls: [{user: bob, queue: '@a/q', deny: [alter]}]", false);
    assert_int_equal(put_bobs_policy("a", false), ERR_CLUSTER_DENIED);
}

TEST(test_deleting_a_vhost_deletes_its_permissions)
{
    apply(&admin,
          quoted("{'vhosts': [{'name': 'a'}, {'name': 'a/b'}], 'permissions': ["
                 "{'user': 'bob', 'vhost': 'a', 'configure': '', 'write': '', 'read': '.*'},"
                 "{'user': 'bob', 'vhost': 'a/b', 'configure': '', 'write': '', 'read': '.*'}], "
                 "'topic_permissions': ["
                 "{'user': 'bob', 'vhost': 'a', 'exchange': 'gone', 'write': '', 'read': ''},"
                 "{'user': 'bob', 'vhost': 'a/b', 'exchange': 'kept', 'write': '', 'read': ''}]}"),
          false);
    size_t count = acl_table_count(metadata_acls(metadata()));
    assert_true(authorize_permits(&bob, ACL_READ, ACL_QUEUE, "@a/q"));
    assert_int_equal(call(&admin, "deleteVhost", json_pack("{ss}", "vhost", "a")), 0);
    assert_false(authorize_permits(&bob, ACL_READ, ACL_QUEUE, "@a/q"));
    assert_int_equal(acl_table_count(metadata_acls(metadata())), count / 2);
    assert_int_equal(call(&admin, "listPermissions", json_object()), 0);
    assert_int_equal(json_array_size(json_object_get(last.body, "items")), 2);
    assert_true(result_has("kept") && !result_has("gone"));
}

TEST(test_import_never_changes_the_password_of_a_super_user)
{
    apply(&admin, "users: {admin: {password-hash: 'md5:AAAAAAAAAAAAAAAAAAAAAAAAAAA='}}", false);
    assert_int_equal(
        call(&admin, "setPassword", json_pack("{ss ss}", "user", "admin", "password", "new horse")), 0);
    assert_int_equal(user_imported(metadata_user(metadata(), "admin")).algorithm, PASSWORD_MD5);
    apply(&admin, quoted(RABBITMQ_FILE(".*", "q")), false);
    assert_true(result_has("keeps its password"));
    assert_int_not_equal(user_verifier(metadata_user(metadata(), "admin"), SCRAM_SHA_256).mechanism, 0);
}

TEST(test_topic_permission_for_the_default_exchange_is_skipped)
{
    apply(&admin,
          quoted("{'queues': [{'name': 'q'}], 'topic_permissions': ["
                 "{'user': 'bob', 'vhost': '/', 'exchange': '', 'write': '^a', 'read': '^a'}]}"),
          false);
    assert_true(result_has("no topic exchange"));
    assert_non_null(metadata_queue(metadata(), "/", "q"));
    assert_int_equal(acl_table_count(metadata_acls(metadata())), 0);
}

static bool body_is_too_large(const char *request, int size)
{
    struct registry_client client = {.cluster = cluster};
    char *line;
    assert_true(asprintf(&line, "%s %*s", request, size, "{}") > 0);
    (void)registry_client_call(&client, line);
    free(line);
    return strstr(client.body, "2 MiB") != NULL;
}

TEST(test_only_a_document_may_be_a_large_body_of_the_management_api)
{
    assert_false(body_is_too_large("PUT /api/queues/%2F/q", 2 << 20));
    assert_true(body_is_too_large("PUT /api/queues/%2F/q", (2 << 20) + 1));
    assert_false(body_is_too_large("POST /api/definitions", (2 << 20) + 1));
}

/* Restarts one node with a definitions-file, and lets it run for longer than the import takes. */
static void restart_with_file(unsigned index, const char *text)
{
    struct env *env = local_nodes_env(cluster, index);
    struct env_file *file;
    char *path = nodes.configs[index].definitions_file;
    strcpy(stpcpy(path, nodes.configs[index].data_dir), "/definitions.json");
    assert_int_equal(env_file_open(env, path, ENV_WRITE | ENV_CREATE | ENV_TRUNCATE, &file), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){quoted(text), strlen(text)}, 1, 0), 0);
    env_file_close(env, file);
    local_nodes_stop_node(cluster, index, true);
    local_nodes_start_node(cluster, index);
    sim_run_for(cluster->sim, 15000 * NS_PER_MS);
}

TEST(test_definitions_file_is_applied_once_for_each_content)
{
    unsigned first = (at + 1) % NODES, second = (at + 2) % NODES;
    restart_with_file(first, RABBITMQ_FILE(".*", "q"));
    assert_true(app_may(ACL_READ, ACL_QUEUE, "q"));
    assert_int_equal(call(&admin, "deleteQueue", json_pack("{ss}", "queue", "q")), 0);
    restart_with_file(second, RABBITMQ_FILE("^r", "r"));
    restart_with_file(first, RABBITMQ_FILE(".*", "q"));
    assert_non_null(metadata_queue(metadata(), "/", "r"));
    assert_null(metadata_queue(metadata(), "/", "q"));
    assert_false(app_may(ACL_READ, ACL_QUEUE, "q"));
}

static bool reports_failed_import(unsigned index)
{
    struct problem_list list;
    node_health_problems(&nodes.nodes[index]->monitoring, &list);
    for (unsigned i = 0; i < list.count; i++)
        if (strcmp(list.items[i].code, "definitions_failed") == 0)
            return strstr(list.items[i].message, "x-message-ttl") != NULL;
    return false;
}

TEST(test_failed_definitions_file_is_a_problem_until_it_is_applied)
{
    unsigned other = (at + 1) % NODES;
    assert_int_equal(declare("/", "q", "{}"), 0);
    restart_with_file(other, RABBITMQ_FILE(".*", "q"));
    sim_run_for(cluster->sim, 10000 * NS_PER_MS);
    assert_true(reports_failed_import(other));
    assert_int_equal(call(&admin, "listAlerts", json_object()), 0);
    assert_true(result_has("definitions_failed"));
    assert_int_equal(call(&admin, "deleteQueue", json_pack("{ss}", "queue", "q")), 0);
    for (unsigned seconds = 0; reports_failed_import(other); seconds++) {
        assert_true(seconds < 70);
        sim_run_for(cluster->sim, 1000 * NS_PER_MS);
    }
    assert_int_equal(declare("/", "q", "{}"), ERR_DEFINITION_DIFFERS);
}
