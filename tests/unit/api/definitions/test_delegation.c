/* Tests that a delegate administers its scope, and gains nothing by it. Bob is the delegate. */
#include "node/api/definitions/definitions.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/service/storage_quota.h"
#include "node/session/authorize.h"
#include "node/session/pools.h"
#include "tests/unit/api/definitions/fixture.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/protocols/registry_client.h"

#define HASH                   "'password_hash': 'none'"
#define ALL_OF(resource, name) "{user: bob, " resource ": '" name "', prefix: true, allow: [all]}, "
#define DELEGATION                                                                                           \
    "{user: bob, scope: s., allow: [alter]}, {user: bob, scope: '@v/', allow: [alter]}, " ALL_OF(            \
        "topic", "s.") ALL_OF("queue", "@v/") ALL_OF("exchange", "@v/")

__attribute__((format(printf, 3, 4))) static int run(const struct session *s, const char *id,
                                                     const char *format, ...)
{
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return call(s, id, json_loads(quoted(text), 0, NULL));
}
#define PASSES(...) assert_int_equal(run(__VA_ARGS__), 0)
#define DENIED(...) assert_int_equal(run(&bob, __VA_ARGS__), ERR_CLUSTER_DENIED)
#define READS(principal, topic)                                                                              \
    "{'principal': '" principal "', 'operation': 'read', 'resource': 'topic', 'name': '" topic "'}"

static struct session session_of(const char *user, const char *roles)
{
    struct session s;
    session_init_delegated(&s, admin.sessions, user, roles, "127.0.0.1:1");
    return s;
}

/* ---- random operations ---- */

#define LIST_OF(...) ((const char *const[]){__VA_ARGS__, NULL})

/* The first two are bob's to manage. */
static const char *const users[] = {"s.a",       "a@v",   "s.strong", "s.member",
                                    "s.limited", "s.far", "bob",      "other"};
static const char *const roles[] = {"s.r", "s.wide", "s.limit", "foreign", "admin"};
static const char *const names[] = {"s.t", "@v/q",      "s.secret", "s.near", "s.quiet",
                                    "s.x", "@v/secret", "sx",       "@w/q",   ACL_CLUSTER_NAME};
static const char *const hosts[] = {"127.0.0.1", "10.0.0.9"};
static const enum acl_resource resources[] = {ACL_TOPIC, ACL_GROUP, ACL_QUEUE, ACL_CLUSTER};
static const enum acl_operation operations[] = {ACL_READ, ACL_WRITE, ACL_ALTER, ACL_DESCRIBE};
enum {
    IDENTITIES = COUNT_OF(users) + COUNT_OF(roles), /* A role stands for a token that claims it. */
    QUESTIONS = COUNT_OF(names) * COUNT_OF(hosts) * COUNT_OF(resources) * COUNT_OF(operations),
    STEPS = 2000,
};

static const char world[] =
    "{vhosts: {v: {}, w: {}}, users: {s.strong: {password-hash: none}, s.member: {password-hash: none},"
    " s.limited: {password-hash: none}, other: {password-hash: none}},"
    " acls: [" DELEGATION ALL_OF(
        "topic",
        "sx") "{user: bob, group: s., prefix: true, allow: [read], host: 127.0.0.1},"
              "{user: bob, topic: s.secret, deny: [read]}, {user: bob, queue: '@v/sec', prefix: true, deny: "
              "[all]},"
              "{user: bob, topic: s.near, deny: [all], host: 10.0.0.9}, {user: bob, topic: s.quiet, deny: "
              "[describe]},"
              "{user: s.strong, topic: s.secret, allow: [read]}, {user: s.far, topic: sx, allow: [read]},"
              "{user: s.a, topic: s.x, deny: [all]}, {user: other, topic: '*', allow: [read]}]}";

static unsigned random_state;

static size_t below(size_t limit)
{
    return (size_t)rand_r(&random_state) % limit;
}

/* Favors the first two values, so that many calls are valid. */
static const char *pick(const char *const *values, size_t count)
{
    return values[below(count > 2 && below(2) == 0 ? 2 : count)];
}

static const char *random_text(const char *field, bool is_rule)
{
    const char *const *const patterns = LIST_OF("^q", "", ".*", "^s\\.", "^secret$", "^(?!x).*");
    const struct {
        const char *field, *const *values;
    } table[] = {
        {"principal", LIST_OF("User:s.a", "Role:s.r", "User:a@v", "User:s.strong", "User:*", "User:bob",
                              "User:other", "Role:s.wide", "Role:s.limit", "Role:foreign")},
        {"name", LIST_OF("s.", "s.t", "s", "*", "@v/", "@v/q", "@v", "@/", "s.secret", "s.near", "s.quiet",
                         "s.x", "sx", "s.r", "s.wide", "admin", ACL_CLUSTER_NAME)},
        {"resource", LIST_OF("topic", "topic", "queue", "group", "cluster", "scope", "role", "any")},
        {"operation", LIST_OF("read", "all", "write", "alter", "assume", "any")},
        {"permission", LIST_OF("allow", "allow", "deny", "any")},
        {"pattern", LIST_OF("prefixed", "literal", "any")},
        {"host", LIST_OF("*", "127.0.0.1", "10.0.0.9")},
        {"vhost", LIST_OF("v", "v", "/", "w")},
        {"tags", LIST_OF("management", "administrator", "monitoring")},
        {"configure", patterns},
        {"write", patterns},
        {"read", patterns},
        {"password_hash", LIST_OF("none")},
        {"access_key_id", LIST_OF(ACCESS_KEY_ID_PREFIX "AAAAAAAAAAAAAAAA")},
        {"secret_access_key", LIST_OF("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa")},
    };
    if (strcmp(field, "user") == 0 || (strcmp(field, "name") == 0 && !is_rule))
        return pick(users, COUNT_OF(users));
    if (strcmp(field, "role") == 0)
        return pick(roles, COUNT_OF(roles));
    for (size_t i = 0, count = 0; i < COUNT_OF(table); i++) {
        if (strcmp(field, table[i].field) != 0)
            continue;
        while (table[i].values[count] != NULL)
            count++;
        return pick(table[i].values, count);
    }
    return NULL;
}

static json_t *add_random_fields(json_t *object, const struct field *fields)
{
    for (const struct field *f = fields; f != NULL && f->name != NULL; f++) {
        const char *text = random_text(f->name, json_object_get(object, "resource") != NULL);
        if ((f->flags & REQUIRED) == 0 && below(6) >= (text != NULL && (f->flags & LIST) == 0 ? 5u : 1u))
            continue;
        json_t *value = f->type == FIELD_OBJECT    ? add_random_fields(json_object(), f->members)
                        : f->type == FIELD_INTEGER ? json_integer(f->min + (json_int_t)below(2))
                        : f->type == FIELD_BOOLEAN ? json_true()
                                                   : json_string(text != NULL ? text : "x");
        json_object_set_new(object, f->name, (f->flags & LIST) != 0 ? json_pack("[o]", value) : value);
    }
    return object;
}

/* Chooses among the changes that need a right on the cluster, and mostly among those that admit delegates. */
static const struct api_operation *random_operation(void)
{
    static size_t count;
    const char *right = below(8) == 0 ? "on the cluster" : "scope";
    while (operation_at(count, NULL) != NULL)
        count++;
    for (;;) {
        const struct api_operation *op = operation_at(below(count), NULL);
        if (!operation_is_read(op) && strstr(op->right, right) != NULL)
            return op;
    }
}

static struct access_request question(size_t identity, size_t i)
{
    bool is_user = identity < COUNT_OF(users);
    struct access_request r = {.user = is_user ? users[identity] : "token",
                               .roles = is_user ? "" : roles[identity - COUNT_OF(users)],
                               .name = names[i % COUNT_OF(names)]};
    r.host = hosts[(i /= COUNT_OF(names)) % COUNT_OF(hosts)];
    r.resource = resources[(i /= COUNT_OF(hosts)) % COUNT_OF(resources)];
    r.operation = operations[i / COUNT_OF(resources)];
    return r;
}

static bool is_allowed(struct access_request r)
{
    return authorize_permits_user(admin.sessions, r.user, r.roles, r.host, r.operation, r.resource, r.name);
}

static bool decisions[IDENTITIES][QUESTIONS]; /* Before the delegate's first operation. */

/* `owned` is a user for whom bob has just set a credential, or NULL. */
static bool decisions_are_safe(const char *owned)
{
    for (size_t k = 0; k < IDENTITIES * QUESTIONS; k++) {
        size_t identity = k / QUESTIONS;
        struct access_request r = question(identity, k % QUESTIONS), own = r;
        bool allowed = is_allowed(r), is_changed = allowed != decisions[identity][k % QUESTIONS];
        if (!is_changed && !(allowed && owned != NULL && strcmp(owned, r.user) == 0))
            continue;
        own.user = "bob";
        own.roles = "";
        bool is_inside = strncmp(r.name, "s.", 2) == 0 || strncmp(r.name, "@v/", 3) == 0;
        bool is_managed = identity < 2 || strcmp(r.roles, "s.r") == 0;
        bool is_denied = identity == 0 && r.resource == ACL_TOPIC && strcmp(r.name, "s.x") == 0;
        if (is_inside && is_managed && !is_denied && is_allowed(own))
            continue;
        print_message("%s %s from %s: %s on %s %s is now %d\n", r.user, r.roles, r.host,
                      acl_operation_name(r.operation), acl_resource_name(r.resource), r.name, allowed);
        return false;
    }
    return true;
}

static void check_quota(void *is_safe, const struct quota_meta *quota)
{
    const char *user = quota->entity.user;
    *(bool *)is_safe &= user != NULL && (strcmp(user, users[0]) == 0 || strcmp(user, users[1]) == 0);
}

static bool random_operations_are_safe(void)
{
    struct error reason;
    unsigned changes = 0;
    bool is_safe = true;
    random_state = (unsigned)unit_seed();
    apply(&admin, world, false);
    PASSES(&admin, "createAcls",
           "{'rules': [%s, %s, {'principal': 'Role:s.limit', 'permission': 'deny', 'operation': 'all', "
           "'resource': 'topic', 'name': 's.t'}]}",
           READS("Role:s.wide", "*"), READS("Role:foreign", "sx"));
    PASSES(&admin, "assignRole", "{'user': 's.member', 'role': 's.wide'}");
    PASSES(&admin, "assignRole", "{'user': 's.limited', 'role': 's.limit'}");
    for (size_t k = 0; k < IDENTITIES * QUESTIONS; k++)
        decisions[k / QUESTIONS][k % QUESTIONS] = is_allowed(question(k / QUESTIONS, k % QUESTIONS));
    for (unsigned step = 0; step < STEPS && is_safe; step++) {
        const struct api_operation *op = random_operation();
        json_t *arguments = add_random_fields(add_random_fields(json_object(), op->parameters), op->body);
        const uint64_t version = metadata_access_version(metadata());
        if (operation_accepts(op, arguments, &reason))
            call(&bob, op->id, json_deep_copy(arguments));
        if (metadata_access_version(metadata()) != version && !result_has("\"total\":0")) {
            const json_t *user =
                json_object_get(arguments, json_object_get(arguments, "user") != NULL ? "user" : "name");
            bool sets_credential = json_object_get(arguments, "password_hash") != NULL ||
                                   json_object_get(arguments, "secret_access_key") != NULL;
            is_safe = decisions_are_safe(sets_credential ? json_string_value(user) : NULL) &&
                      metadata_user(metadata(), "other") != NULL &&
                      metadata_user(metadata(), "s.strong") != NULL;
            metadata_each_quota(metadata(), check_quota, &is_safe);
            changes++;
        }
        if (!is_safe)
            print_message("step %u: %s\n", step, op->id);
        json_decref(arguments);
    }
    assert_true(!is_safe || changes > STEPS / 30);
    return is_safe;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_random_operations_give_no_right_that_the_delegate_lacks)
{
    assert_true(random_operations_are_safe());
}

TEST(test_random_operations_detect_an_evaded_denial)
{
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(cluster, i)->sabotage = SABOTAGE_DELEGATE_EVADES_DENIAL;
    assert_false(random_operations_are_safe());
}

/* ---- single cases ---- */

TEST(test_delegate_lists_exports_and_prunes_only_its_scope)
{
    static const char *const lists[] = {"listUsers", "listAcls", "listQuotas", "listPermissions"};
    apply(&admin, world, false);
    PASSES(&admin, "alterQuota", "{'user': 'other', 'fetch_bytes_per_s': 9}");
    PASSES(&admin, "setPermission", "{'user': 'other', 'tags': ['management']}");
    PASSES(&bob, "createUser", "{'name': 'a@v', 'password': 'any horse'}");
    PASSES(&bob, "alterQuota", "{'user': 'a@v', 'fetch_bytes_per_s': 9}");
    PASSES(&bob, "setPermission",
           "{'user': 'a@v', 'vhost': 'v', 'configure': '^q', 'write': '', 'read': ''}");
    DENIED("setPermission", "{'user': 'a@v', 'tags': ['policymaker']}");
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        PASSES(&bob, lists[i], "{}");
        assert_true(result_has("a@v") && !result_has("other") && !result_has("sx"));
    }
    PASSES(&bob, "exportDefinitions", "{'users': true}");
    assert_true(result_has("a@v") && !result_has("other"));
    DENIED("getUser", "{'user': 'other'}");
    DENIED("checkPassword", "{'user': 's.strong'}");
    PASSES(&bob, "explainAccess", "{'user': 's.a', 'operation': 'read', 'resource': 'topic', 'name': 's.x'}");
    DENIED("explainAccess", "{'user': 'other', 'operation': 'read', 'resource': 'topic', 'name': 's.x'}");
    apply(&bob, "{users: {s.b: {password-hash: none}}, acls: [{user: s.b, topic: s.t, allow: [read]}]}",
          true);
    assert_null(metadata_user(metadata(), "a@v"));
    assert_true(metadata_user(metadata(), "s.b") != NULL && metadata_user(metadata(), "s.strong") != NULL);
}

/* The administrator's change is committed after bob's node has admitted the call. */
TEST(test_change_that_races_with_a_grant_or_a_withdrawal_is_denied)
{
    static const char *const races[][2] = {
        {"createAcls", "{'rules': [" READS("User:s.0", "*") "]}"},
        {"revokeAcl", "{'principal': 'User:bob', 'operation': 'alter', 'resource': 'scope', 'name': 's.'}"}};
    struct pending first = {0};
    apply(&admin, "acls: [" DELEGATION "]", false);
    for (size_t i = 0; i < COUNT_OF(races); i++) {
        start(&first, &admin, races[i][0], json_loads(quoted(races[i][1]), 0, NULL));
        DENIED("createUser", "{'name': 's.%zu', " HASH "}", i);
        assert_int_equal(await_call(cluster, &first.outcome), 0);
    }
    json_decref(first.body);
}

TEST(test_reserved_names_and_public_rights_give_no_login)
{
    strcpy(((struct node_config *)admin.service->config)->security.oauth_user_prefix, "s.sso:");
    apply(&admin, "acls: [" DELEGATION "{user: bob, scope: ad, allow: [alter]}]", false);
    DENIED("setPassword", "{'user': 'admin', 'password': 'any horse'}");
    DENIED("alterQuota", "{'user': 'admin', 'fetch_bytes_per_s': 1}");
    DENIED("createUser", "{'name': 's.sso:ann', " HASH "}");
    DENIED("createUser", "{'name': 's.ann@example.org', " HASH "}");
    PASSES(&bob, "createUser", "{'name': 's.a', " HASH "}");
    apply(&admin, "acls: [{user: '*', topic: news, allow: [read]}, {user: bob, topic: news, deny: [read]}]",
          false);
    DENIED("setPassword", "{'user': 's.a', " HASH "}");
    PASSES(&bob, "deleteUser", "{'user': 's.a'}");
}

TEST(test_role_of_a_token_delegates_and_scopes_do_not_nest)
{
#define DELEGATES(scope)                                                                                     \
    "{'principal': 'Role:leads', 'operation': 'alter', 'resource': 'scope', 'name': '" scope "'}"
    PASSES(&admin, "createAcls", "{'rules': [%s, %s]}", DELEGATES("s."), READS("Role:leads", "s.t"));
    const struct session lead = session_of("token", "leads");
    PASSES(&lead, "createAcls", "{'rules': [%s]}", READS("Role:s.r", "s.t"));
    PASSES(&lead, "assignRole", "{'user': 's.a', 'role': 's.r'}");
    static const char *const invalid[] = {DELEGATES("s"), DELEGATES("s.eu."), DELEGATES("*"), DELEGATES("@v"),
                                          DELEGATES("t") "," DELEGATES("tt")};
    for (size_t i = 0; i < COUNT_OF(invalid); i++)
        assert_int_equal(run(&admin, "createAcls", "{'rules': [%s]}", invalid[i]), ERR_INVALID_ARGUMENT);
}

TEST(test_prefix_of_the_other_virtual_hosts_does_not_include_the_default_one)
{
    static const char grant[] = "{'rules': [{'principal': 'User:a@/', 'operation': 'read', "
                                "'resource': 'queue', 'pattern': 'prefixed', 'name': '@/'}]}";
    apply(&admin, "acls: [" ALL_OF("queue", "@") "{user: bob, scope: '@/', allow: [alter]}]", false);
    DENIED("createAcls", grant);
    apply(&admin, "acls: [" ALL_OF("queue", "@/") "]", false);
    PASSES(&bob, "createAcls", grant);
}

TEST(test_denied_topic_is_not_granted_through_an_attached_queue)
{
    static const char grant[] = "{'rules': [{'principal': 'User:a@v', 'operation': '%s', "
                                "'resource': 'queue', 'name': '@v/%s'}]}";
    apply(&admin, world, false);
    PASSES(&admin, "createTopic", "{'name': 's.secret'}");
    PASSES(&admin, "putQueue", "{'vhost': 'v', 'queue': 'q', 'settings': {'topic': 's.secret'}}");
    DENIED("createAcls", grant, "read", "q");
    PASSES(&bob, "createAcls", grant, "write", "q");
    PASSES(&bob, "createAcls", grant, "read", "other");
}

static int store(const char *topic, size_t bytes)
{
    return storage_quota_admit(admin.service, metadata_topic(metadata(), topic)->partitions[0].raft_group_id,
                               BATCH_ADDS, bytes, NULL);
}

TEST(test_users_of_a_scope_have_one_quota_and_one_share)
{
    apply(&admin, "acls: [" DELEGATION "{user: '*', topic: s., prefix: true, allow: [all]}]", false);
    PASSES(&admin, "alterQuota", "{'user': 'bob', 'fetch_bytes_per_s': 1000}");
    DENIED("createUser", "{'name': 's.a', " HASH "}");
    PASSES(&admin, "alterQuota", "{'user': 'Scope:s.', 'fetch_bytes_per_s': 1000, 'storage_bytes': 3000000}");
    DENIED("alterQuota", "{'user': 'Scope:s.', 'fetch_bytes_per_s': 0}");
    PASSES(&bob, "alterQuota", "{'user': 's.b', 'fetch_bytes_per_s': 999999, 'storage_bytes': 999999999}");
    PASSES(&admin, "revokeAcl",
           "{'principal': 'User:bob', 'operation': 'alter', 'resource': 'scope', 'name': 's.'}");
    const struct session a = session_of("s.a", ""), b = session_of("s.b", "");
    assert_string_equal(session_pool_user(&a), session_pool_user(&b));
    assert_int_equal(session_charge(&a, QUOTA_FETCH, 900), 0);
    assert_int_not_equal(session_charge(&b, QUOTA_FETCH, 900), 0);
    PASSES(&a, "createTopic", "{'name': 's.1'}");
    PASSES(&b, "createTopic", "{'name': 's.2'}");
    assert_int_equal(store("s.1", 600000), 0);
    assert_int_equal(store("s.2", 600000), ERR_STORAGE_QUOTA_EXCEEDED);
    assert_int_equal(store("s.2", 300000), 0);
}

static void override_everywhere(enum limit_id limit, uint64_t value)
{
    for (unsigned i = 0; i < cluster->count; i++)
        limit_override(local_nodes_env(cluster, i), limit, value);
}

/* Returns how many entries bob adds for the users with the name format `user`. The arguments take the name
 * and a unique letter. */
static unsigned fill(const char *operation, const char *arguments, const char *user)
{
    for (unsigned count = 0;; count++) {
        char name[16];
        snprintf(name, sizeof(name), user, count);
        int status = run(&bob, operation, arguments, name, (user[0] == 's' ? 'A' : 'N') + count);
        assert_true(count < 32);
        assert_int_equal(status, status == 0 ? 0 : ERR_TOO_LARGE);
        if (status != 0)
            return count;
    }
}

TEST(test_scope_fills_only_its_part_of_each_table)
{
    static const struct {
        enum limit_id limit;
        unsigned value;
        const char *operation, *arguments;
    } tables[] = {
        {LIMIT_USERS, 128, "createUser", "{'name': '%s', " HASH "}"},
        {LIMIT_ACCESS_KEYS, 32, "createAccessKey",
         "{'user': '%s', 'access_key_id': 'FLOTAAAAAAAAAAAAAAA%c', "
         "'secret_access_key': 'aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa'}"},
        {LIMIT_QUOTAS, 32, "alterQuota", "{'user': '%s', 'fetch_bytes_per_s': 1000}"},
        {LIMIT_ACLS, 64, "createAcls", "{'rules': [" READS("User:%s", "s.%u") "]}"},
        {LIMIT_ACL_BYTES, 8192, "createAcls", "{'rules': [" READS("User:%s", "s.%0100u") "]}"},
        {LIMIT_PERMISSION_BYTES, 4096, "setPermission",
         "{'user': '%s', 'vhost': 'v', 'configure': '', 'write': '', 'read': '^q'}"},
    };
    apply(&admin, "{vhosts: {v: {}}, acls: [" DELEGATION "]}", false);
    for (size_t i = 0; i < COUNT_OF(tables); i++) {
        print_message("%s\n", limit_spec(tables[i].limit)->name);
        override_everywhere(tables[i].limit, tables[i].value);
        assert_int_not_equal(fill(tables[i].operation, tables[i].arguments, "s.%u"), 0);
        assert_int_not_equal(fill(tables[i].operation, tables[i].arguments, "%u@v"), 0);
        override_everywhere(tables[i].limit, 0);
    }
}

TEST(test_denied_request_with_several_steps_changes_nothing)
{
    static const char *const requests[] = {
        "PUT /api/users/s.new {'password':'any horse','tags':'administrator'}",
        "PUT /api/users/s.a {'password':'any horse','tags':'administrator'}",
        "POST /api/users/bulk-delete {'users':['s.a','s.strong']}", "DELETE /api/vhosts/v"};
    struct registry_client c = {.cluster = cluster, .user = "bob"};
    apply(&admin, world, false);
    assert_int_equal(registry_client_call(&c, "PUT /api/users/s.a {'password':'old horse','tags':''}"), 201);
    apply(&bob, "users: {s.b: {password-hash: none, tags: [management]}}", false);
    apply(&bob, "users: {s.b: {password-hash: 'sha256:" ZERO_HASH "', tags: [management, x]}}", false);
    assert_true(metadata_user_has_tag(metadata(), "s.b", "x"));
    PASSES(&bob, "createAcls", "{'rules': [%s]}", READS("Role:s.r", "s.t"));
    PASSES(&admin, "assignRole", "{'user': 's.strong', 'role': 's.r'}");

    const uint64_t version = metadata_access_version(metadata());
    for (size_t i = 0; i < COUNT_OF(requests); i++)
        assert_int_equal(registry_client_call(&c, requests[i]), 401);
    call(&bob, "applyDefinitions",
         document("users: {s.new: {password-hash: none, tags: [administrator]}}", false));
    assert_true(result_has("a delegate cannot"));
    DENIED("deleteRole", "{'role': 's.r'}");
    assert_int_equal(metadata_access_version(metadata()), version);

    PASSES(&bob, "setPassword", "{'user': 's.a', 'dry_run': true, " HASH "}");
    PASSES(&bob, "setPassword", "{'user': 's.a', 'dry_run': true, 'password': 'any horse'}");
    assert_int_equal(metadata_access_version(metadata()), version);
    assert_int_equal(registry_client_call(&c, "POST /api/users/bulk-delete {'users':['s.a','s.none']}"), 204);
    assert_null(metadata_user(metadata(), "s.a"));

    PASSES(&admin, "alterQuota", "{'user': 'bob', 'fetch_bytes_per_s': 1000000}");
    call(&bob, "applyDefinitions",
         document("users: {s.b: {password-hash: none, tags: [management]}}", false));
    assert_true(result_has("a quota that the scope lacks") && metadata_user_has_tag(metadata(), "s.b", "x"));
}
