/* Tests the administration of users, ACLs and quotas on three simulated nodes: failover, restarts, initial
 * users and the audit log. */
#include "node/app/node_internal.h"
#include "node/service/access/access_admin.h"
#include "node/session/access.h"
#include "node/session/authorize.h"
#include "node/storage/small_file.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/certificates.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, WAIT_MAX_MS = 30000, RATE = 1000 };

#define USERS_FILE "/nodes/initial-users"
#define KEY        "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
#define VERIFIER   "SCRAM-SHA-256$4096:c2FsdA==$" KEY ":" KEY

#define AWAIT(condition)                                                                                     \
    for (unsigned waited_ms_ = 0; !(condition); waited_ms_++) {                                              \
        assert_true(waited_ms_ < WAIT_MAX_MS);                                                               \
        sim_run_for(cluster.sim, NS_PER_MS);                                                                 \
    }

static struct local_nodes cluster;
static const struct acl read_orders = {ACL_TOPIC, ACL_LITERAL, "orders", "User:alice",
                                       "*",       ACL_READ,    ACL_ALLOW};
static const struct acl all_rules = {ACL_RESOURCE_ANY,  ACL_PATTERN_ANY,   NULL, NULL, NULL,
                                     ACL_OPERATION_ANY, ACL_PERMISSION_ANY};

/* ---- nodes ---- */

static const struct metadata *metadata_of(unsigned index)
{
    return cluster_metadata(cluster.nodes[index]->cluster);
}

static bool is_ready(unsigned index)
{
    char reason[256];
    return cluster_ready(cluster.nodes[index]->cluster, reason, sizeof(reason));
}

static bool is_settled(void)
{
    for (unsigned i = 0; i < NODES; i++)
        if (!is_ready(i) || metadata_version(metadata_of(i)) != metadata_version(metadata_of(0)))
            return false;
    return true;
}

static void restart(unsigned index)
{
    local_nodes_stop_node(&cluster, index, true);
    local_nodes_start_node(&cluster, index);
    AWAIT(is_settled());
}

static void write_users(unsigned index, const char *text)
{
    certificate_write_file(local_nodes_env(&cluster, index), USERS_FILE, text);
}

static void secure(struct node_config *config)
{
    config->security.access_control = ACCESS_PERMISSIVE;
    strcpy(config->security.super_users, "admin;root");
    strcpy(config->security.initial_users_file, USERS_FILE);
    write_users(config->node_id - 1, "# The administrator.\r\n\nadmin " VERIFIER "\r\n");
}

static void limit_clients(struct node_config *config)
{
    config->quota_produce_bytes_per_s = 2 * RATE;
}

static int open_cluster(void **state, void (*adjust)(struct node_config *config))
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, unit_seed(), NODES, adjust);
    AWAIT(is_settled());
    return 0;
}

static int set_up_secure(void **state)
{
    return open_cluster(state, secure);
}

TEST_FIXTURE(set_up_secure, local_nodes_tear_down);

static int set_up_open(void **state)
{
    return open_cluster(state, limit_clients);
}

/* ---- calls ---- */

static struct session session_of(unsigned index, const char *user)
{
    static const struct endpoint listener = {.name = LISTENER_DEFAULT_NAME, .protocol = PROTOCOL_NATIVE};
    struct session session;
    session_init(&session, &cluster.nodes[index]->service.sessions, &listener, "10.0.0.1:5000");
    strcpy(session.user, user);
    session.is_authenticated = true;
    return session;
}

struct call {
    struct admin_req req;
    struct session session;
    bool is_done;
    int status;
    unsigned deleted;
};

static struct call *prepare(struct call *c, unsigned index, const char *user)
{
    *c = (struct call){.req.data = c, .session = session_of(index, user)};
    return c;
}

static void on_done(struct admin_req *req, int status)
{
    struct call *c = req->data;
    assert_false(c->is_done);
    c->is_done = true;
    c->status = status;
}

static void on_deleted(struct admin_req *req, const struct acl *rule)
{
    (void)rule;
    ((struct call *)req->data)->deleted++;
}

static int finish(struct call *c)
{
    assert_false(c->is_done);
    AWAIT(c->is_done);
    return c->status;
}

static struct credential_change password(uint32_t iterations)
{
    static const uint8_t salt[SCRAM_SALT_MAX + 1] = "secret salt", salted[SCRAM_KEY_MAX] = "secret password";
    return (struct credential_change){SCRAM_SHA_256, false, iterations, salt, salted, SCRAM_SALT_MAX, 32};
}

static int alter_user(struct call *c, const char *name, enum user_condition condition,
                      struct credential_change change)
{
    admin_alter_user(&c->session, &c->req, name, condition, &change, 1, on_done);
    return finish(c);
}

static int create_user(unsigned index, const char *name)
{
    struct call c;
    return alter_user(prepare(&c, index, "admin"), name, USER_MUST_BE_NEW, password(4096));
}

static int delete_user(unsigned index, const char *name)
{
    struct call c;
    prepare(&c, index, "admin");
    admin_delete_user(&c.session, &c.req, name, on_done);
    return finish(&c);
}

static int create_acls(struct call *c, const struct acl *rules, size_t count)
{
    admin_create_acls(&c->session, &c->req, rules, count, on_done);
    return finish(c);
}

static int delete_acls(struct call *c, const struct acl *filter)
{
    admin_delete_acls(&c->session, &c->req, filter, on_deleted, on_done);
    return finish(c);
}

static int set_quota(struct call *c, struct quota_entity entity, uint64_t produce_bytes_per_s)
{
    const struct quota_change change = {.changes = {[QUOTA_PRODUCE] = true},
                                        .bytes_per_s = {[QUOTA_PRODUCE] = produce_bytes_per_s}};
    admin_alter_quota(&c->session, &c->req, &entity, &change, on_done);
    return finish(c);
}

static void ignore_user(void *data, const struct user_view *user)
{
    (void)data, (void)user;
}

/* ---- changes ---- */

/* The controller is cut off after it has replicated the command, but before it responds. */
TEST(test_user_creation_succeeds_when_controller_fails_before_responding)
{
    unsigned controller = cluster_controller(cluster.nodes[0]->cluster) - 1, asker = (controller + 1) % NODES,
             third = (controller + 2) % NODES;
    struct call c;
    const struct credential_change change = password(4096);
    prepare(&c, asker, "admin");
    sim_link_cut(cluster.hosts[controller], cluster.hosts[asker]);
    admin_alter_user(&c.session, &c.req, "alice", USER_MUST_BE_NEW, &change, 1, on_done);
    AWAIT(metadata_user(metadata_of(third), "alice") != NULL);
    sim_host_isolate(cluster.hosts[controller]);
    assert_int_equal(finish(&c), 0);
    assert_non_null(metadata_user(metadata_of(asker), "alice"));
    assert_int_equal(create_user(third, "alice"), ERR_EXISTS);
    assert_true(access_is_ready(&cluster.nodes[controller]->service.sessions));
    sim_heal_all(cluster.sim);
}

TEST(test_invalid_credentials_are_rejected)
{
    struct call c;
    struct credential_change changes[] = {password(4095), password(16385), password(4096), password(4096)};
    changes[2].salt_size = SCRAM_SALT_MAX + 1;
    changes[3].salted_password_size = 31;
    for (size_t i = 0; i < sizeof(changes) / sizeof(changes[0]); i++)
        assert_int_equal(alter_user(prepare(&c, 0, "admin"), "a", USER_ANY, changes[i]),
                         ERR_INVALID_CREDENTIAL);
    assert_int_equal(create_user(0, "ANONYMOUS"), ERR_INVALID_CREDENTIAL);
    assert_int_equal(alter_user(prepare(&c, 0, "admin"), "a", USER_MUST_EXIST, password(4096)),
                     ERR_NOT_FOUND);
    const struct credential_change repeated[] = {password(4096), password(4096), password(4096)};
    prepare(&c, 0, "admin");
    admin_alter_user(&c.session, &c.req, "a", USER_ANY, repeated, 3, on_done);
    assert_int_equal(finish(&c), ERR_EXISTS);
    prepare(&c, 0, "admin")->req.validate_only = true;
    assert_int_equal(alter_user(&c, "a", USER_ANY, password(4096)), 0);
    assert_int_equal(local_nodes_metric(&cluster, 0, "flotilla_users"), 1);
}

TEST(test_one_super_user_remains_when_two_nodes_delete_both)
{
    struct call first, second;
    assert_int_equal(delete_user(0, "admin"), ERR_INVALID_ARGUMENT);
    assert_int_equal(create_user(0, "root"), 0);
    prepare(&first, 0, "admin");
    prepare(&second, 1, "admin");
    admin_delete_user(&first.session, &first.req, "admin", on_done);
    admin_delete_user(&second.session, &second.req, "root", on_done);
    AWAIT(first.is_done && second.is_done && is_settled());
    assert_int_equal(first.status + second.status, ERR_INVALID_ARGUMENT);
    assert_int_equal(metadata_user_count(metadata_of(2)), 1);
}

/* `flotilla init` configures a client CA, but makes no certificate a super user. */
TEST(test_last_super_user_remains_when_certificates_or_tokens_are_accepted)
{
    struct security_config *security = &cluster.nodes[0]->config.security;
    struct call c;
    strcpy(security->tls_client_ca_file, "ca.crt");
    assert_int_equal(delete_user(0, "admin"), ERR_INVALID_ARGUMENT);
    strcpy(security->oauth_issuer, "https://issuer.example");
    assert_int_equal(alter_user(prepare(&c, 0, "admin"), "admin", USER_ANY,
                                (struct credential_change){SCRAM_SHA_256, .remove = true}),
                     ERR_INVALID_ARGUMENT);
    strcpy(security->super_users, "CN=operator");
    assert_int_equal(delete_user(0, "admin"), 0);
}

/* The author of such a rule would rely on a restriction that does not exist. */
TEST(test_rule_that_can_match_nothing_is_rejected)
{
    static const struct {
        enum acl_pattern pattern;
        const char *name;
        int status;
    } cases[] = {{ACL_LITERAL, "orders*", ERR_INVALID_ARGUMENT},
                 {ACL_LITERAL, ".", ERR_INVALID_ARGUMENT},
                 {ACL_PREFIXED, "orders/", ERR_INVALID_ARGUMENT},
                 {ACL_PREFIXED, "*", ERR_INVALID_ARGUMENT},
                 {ACL_PREFIXED, ".", 0},
                 {ACL_PREFIXED, "..", 0}};
    struct acl rules[] = {read_orders, read_orders};
    struct call c;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        rules[1].pattern = cases[i].pattern;
        rules[1].name = cases[i].name;
        assert_int_equal(create_acls(prepare(&c, 1, "admin"), rules, 2), cases[i].status);
    }
}

TEST(test_acl_changes_beyond_request_limit_are_rejected)
{
    static struct acl rules[ACLS_PER_CHANGE_MAX + 1];
    static char names[ACLS_PER_CHANGE_MAX + 1][8];
    struct call c;
    for (unsigned i = 0; i <= ACLS_PER_CHANGE_MAX; i++) {
        snprintf(names[i], sizeof(names[i]), "%u", i);
        rules[i] = read_orders;
        rules[i].name = names[i];
    }
    rules[0].operation = ACL_WRITE;
    assert_int_equal(create_acls(prepare(&c, 1, "admin"), rules, ACLS_PER_CHANGE_MAX + 1), ERR_TOO_LARGE);
    assert_int_equal(create_acls(prepare(&c, 1, "admin"), rules + 1, ACLS_PER_CHANGE_MAX), 0);
    assert_int_equal(create_acls(prepare(&c, 1, "admin"), rules, 2), 0);
    assert_int_equal(delete_acls(prepare(&c, 1, "admin"), &all_rules), ERR_TOO_LARGE);
    assert_int_equal(c.deleted, 0);
    struct acl reads = all_rules;
    reads.operation = ACL_READ;
    assert_int_equal(delete_acls(prepare(&c, 1, "admin"), &reads), 0);
    assert_int_equal(c.deleted, ACLS_PER_CHANGE_MAX);
    assert_int_equal(local_nodes_metric(&cluster, 1, "flotilla_acls"), 1);
}

TEST(test_calls_need_their_right_on_the_cluster)
{
    struct call c;
    const struct quota_entity entity = {.user_scope = QUOTA_DEFAULT};
    struct acl right = {ACL_CLUSTER, ACL_LITERAL, ACL_CLUSTER_NAME, "User:bob", "*", ACL_DESCRIBE, ACL_ALLOW};
    cluster.configs[0].security.access_control = ACCESS_ENFORCE;
    restart(0);
    const struct session bob = session_of(0, "bob");
    assert_int_equal(admin_describe_users(&bob, "unknown", ignore_user, NULL), ERR_CLUSTER_DENIED);
    assert_int_equal(create_acls(prepare(&c, 0, "admin"), &right, 1), 0);
    assert_int_equal(admin_describe_users(&bob, "unknown", ignore_user, NULL), ERR_NOT_FOUND);
    assert_int_equal(admin_describe_quotas(&bob, NULL, NULL, NULL), ERR_CLUSTER_DENIED);
    assert_int_equal(create_acls(prepare(&c, 0, "bob"), &read_orders, 1), ERR_CLUSTER_DENIED);
    assert_int_equal(alter_user(prepare(&c, 0, "bob"), "bob", USER_ANY, password(4096)), ERR_CLUSTER_DENIED);
    right.operation = ACL_ALTER;
    assert_int_equal(create_acls(prepare(&c, 0, "admin"), &right, 1), 0);
    assert_int_equal(create_acls(prepare(&c, 0, "bob"), &read_orders, 1), 0);
    assert_int_equal(set_quota(prepare(&c, 0, "bob"), entity, RATE), ERR_CLUSTER_DENIED);
    right.operation = ACL_ALTER_CONFIGS;
    assert_int_equal(create_acls(prepare(&c, 0, "admin"), &right, 1), 0);
    assert_int_equal(set_quota(prepare(&c, 0, "bob"), entity, RATE), 0);
}

/* Lesson: the record of a change of credentials must not contain the credentials. */
TEST(test_changes_are_audited_without_secrets_after_session_has_ended)
{
    struct call c;
    assert_int_equal(create_user(0, "alice"), 0);
    assert_int_equal(delete_user(0, "carol"), ERR_NOT_FOUND);
    struct credential_change other = password(4096);
    other.mechanism = SCRAM_SHA_512;
    other.salted_password = (const uint8_t[SCRAM_KEY_MAX]){1};
    other.salted_password_size = scram_key_size(SCRAM_SHA_512);
    assert_int_equal(alter_user(prepare(&c, 0, "admin"), "alice", USER_ANY, other), 0);
    prepare(&c, 0, "root");
    admin_create_acls(&c.session, &c.req, &read_orders, 1, on_done);
    memset(&c.session, 0, sizeof(c.session));
    assert_int_equal(finish(&c), 0);
    local_nodes_stop_node(&cluster, 0, true);

    struct bytes content;
    bytes_init(&content);
    assert_int_equal(small_file_read(cluster.env, "/nodes/1/audit.log", 1 << 20, &content), 0);
    bytes_append(&content, "", 1);
    const char *log = (const char *)content.data;
    static const char *const in_order[] = {
        "create-user", "alice",      "\"set SCRAM-SHA-256\"",
        "delete-user", "carol",      "there is no user",
        "alter-user",  "alice",      "\"set SCRAM-SHA-512, keep SCRAM-SHA-256\"",
        "\"root\"",    "create-acl", "\"allow read pattern=literal host=* principal=User:alice\""};
    assert_null(strstr(log, "secret"));
    for (size_t i = 0; i < sizeof(in_order) / sizeof(in_order[0]); i++)
        assert_non_null(log = strstr(log, in_order[i]));
    bytes_close(&content);
}

/* ---- readiness ---- */

struct watcher {
    struct access_observer observer;
    unsigned calls;
};

static void on_changed(struct access_observer *observer)
{
    ((struct watcher *)observer)->calls++;
}

static void restart_after_revocation(bool has_new_disk)
{
    struct call c;
    struct watcher watcher = {.observer.changed = on_changed};
    assert_int_equal(create_acls(prepare(&c, 2, "admin"), &read_orders, 1), 0);
    local_nodes_stop_node(&cluster, 2, true);
    AWAIT(cluster_metadata_current(cluster.nodes[0]->cluster));
    assert_int_equal(delete_acls(prepare(&c, 0, "admin"), &read_orders), 0);
    assert_int_equal(c.deleted, 1);
    if (has_new_disk)
        strcat(cluster.configs[2].data_dir, "-new");
    sim_host_isolate(cluster.hosts[2]);
    local_nodes_start_node(&cluster, 2);
    struct service *service = &cluster.nodes[2]->service;
    access_add_observer(&service->sessions, &watcher.observer);
    sim_run_for(cluster.sim, 5 * NS_PER_S);
    assert_false(access_is_ready(&service->sessions));
    assert_int_equal(create_user(2, "bob"), ERR_NOT_READY);

    sim_heal_all(cluster.sim);
    AWAIT(access_is_ready(&service->sessions));
    assert_int_equal(acl_table_count(metadata_acls(metadata_of(2))), 0);
    assert_non_null(metadata_user(metadata_of(2), "admin"));
    assert_int_not_equal(watcher.calls, 0);
    watcher.calls = 0;
    assert_int_equal(create_user(0, "bob"), 0);
    AWAIT(watcher.calls > 0);
    access_remove_observer(&watcher.observer);
}

TEST(test_restarted_node_is_not_ready_until_it_has_applied_revocation)
{
    restart_after_revocation(false);
}

TEST(test_wiped_node_is_not_ready_until_it_has_applied_revocation)
{
    restart_after_revocation(true);
}

static bool alice_may_read(unsigned index)
{
    const struct session alice = session_of(index, "alice");
    return authorize_permits(&alice, ACL_READ, ACL_TOPIC, "orders");
}

TEST(test_restarted_node_denies_revoked_right_when_it_reaches_only_deposed_controller)
{
    struct call c;
    assert_int_equal(create_acls(prepare(&c, 0, "admin"), &read_orders, 1), 0);
    AWAIT(is_settled());
    unsigned deposed = cluster_controller(cluster.nodes[0]->cluster) - 1, restarted = (deposed + 1) % NODES,
             third = (deposed + 2) % NODES;
    sim_host_isolate(cluster.hosts[deposed]);
    AWAIT(cluster_controller(cluster.nodes[third]->cluster) != deposed + 1 &&
          cluster_metadata_current(cluster.nodes[third]->cluster));
    assert_int_equal(delete_acls(prepare(&c, third, "admin"), &read_orders), 0);
    uint64_t revoked_version = metadata_version(metadata_of(third));

    sim_host_isolate(cluster.hosts[third]);
    local_nodes_stop_node(&cluster, restarted, false);
    cluster.configs[restarted].security.access_control = ACCESS_ENFORCE;
    local_nodes_start_node(&cluster, restarted);
    sim_link_heal(cluster.hosts[deposed], cluster.hosts[restarted]);
    sim_link_heal(cluster.hosts[restarted], cluster.hosts[deposed]);
    assert_int_equal(acl_table_count(metadata_acls(metadata_of(deposed))), 1);
    AWAIT(alice_may_read(restarted) || access_is_ready(&cluster.nodes[restarted]->service.sessions));
    assert_true(metadata_version(metadata_of(restarted)) >= revoked_version);
    assert_false(alice_may_read(restarted));
    sim_heal_all(cluster.sim);
}

/* ---- initial users ---- */

TEST(test_new_cluster_is_not_ready_before_initial_users_exist)
{
    for (unsigned i = 0; i < NODES; i++) {
        local_nodes_stop_node(&cluster, i, false);
        strcat(cluster.configs[i].data_dir, "-new");
        cluster.configs[i].security.access_control = ACCESS_ENFORCE;
    }
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_start_node(&cluster, i);
    AWAIT(access_is_ready(&cluster.nodes[0]->service.sessions) || is_ready(0));
    assert_non_null(metadata_user(metadata_of(0), "admin"));
    assert_non_null(metadata_salt_secret(metadata_of(0)));
}

TEST(test_restart_seeds_new_name_but_not_deleted_user)
{
    assert_int_equal(create_user(0, "root"), 0);
    assert_int_equal(delete_user(0, "admin"), 0);
    write_users(1, "admin " VERIFIER "\nroot " VERIFIER "\n  the rescuer\t" VERIFIER);
    restart(1);
    assert_null(metadata_user(metadata_of(0), "admin"));
    assert_int_equal(user_verifier(metadata_user(metadata_of(0), "root"), SCRAM_SHA_256).salt_size,
                     SCRAM_SALT_MAX);
    assert_non_null(metadata_user(metadata_of(0), "the rescuer"));
}

TEST_WITH(test_open_cluster_is_seeded_when_one_node_gets_file, set_up_open, local_nodes_tear_down)
{
    assert_int_equal(create_user(1, "alice"), ERR_SECURITY_DISABLED);
    secure(&cluster.configs[1]);
    restart(1);
    assert_non_null(metadata_user(metadata_of(0), "admin"));
}

/* Lesson: an error about a file of credentials must not quote the file. */
TEST(test_invalid_file_stops_start_without_revealing_content)
{
    static const struct {
        const char *text, *reason;
    } cases[] = {
        {"# comment\n\nhunter2\n", ", line 3: expected a user name and a verifier"},
        {"admin hunter2", ", line 1: expected a verifier"},
        {"hunter2 " VERIFIER "\nhunter2 " VERIFIER, ", line 2: an earlier line has the same user"},
        {"* " VERIFIER, ", line 1: a user name must be"},
        {"# hunter2\n", " has no users"},
    };
    local_nodes_stop_node(&cluster, 0, true);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct error error;
        struct node *node;
        write_users(0, cases[i].text);
        assert_int_equal(node_start(cluster.env, &cluster.configs[0], &node, &error), ERR_INVALID_CONFIG);
        assert_non_null(strstr(error.message, USERS_FILE));
        assert_non_null(strstr(error.message, cases[i].reason));
        assert_null(strstr(error.message, "hunter2"));
    }
}

/* ---- quotas ---- */

static uint32_t charge(const char *user, const char *client_id, uint64_t bytes)
{
    struct session session = session_of(0, user);
    session_set_client_id(&session, client_id, strlen(client_id));
    return session_charge(&session, QUOTA_PRODUCE, bytes);
}

TEST_WITH(test_quota_change_applies_to_open_session_and_overrides_setting, set_up_open, local_nodes_tear_down)
{
    struct call c;
    const struct quota_entity alice = {.user_scope = QUOTA_NAMED, .user = "alice"};
    const struct session session = session_of(0, "alice");
    sim_run_for(cluster.sim, NS_PER_S); /* A full burst needs a clock that has run for a second. */
    assert_int_equal(set_quota(prepare(&c, 0, "admin"), alice, RATE), 0);
    assert_int_equal(session_charge(&session, QUOTA_PRODUCE, 4 * RATE), 3000);
    assert_int_equal(session_charge(&session, QUOTA_FETCH, 100 * RATE), 0);
    assert_int_equal(charge("bob", "b", 4 * RATE), 1000);
    assert_int_equal(local_nodes_metric(&cluster, 0, "flotilla_quotas"), 1);
    assert_int_equal(set_quota(prepare(&c, 0, "admin"), alice, 0), 0);
    assert_int_equal(session_charge(&session, QUOTA_PRODUCE, 4 * RATE), 1000);
}

TEST_WITH(test_user_keeps_debt_after_changing_and_flooding_client_ids, set_up_open, local_nodes_tear_down)
{
    struct call c;
    sim_run_for(cluster.sim, NS_PER_S);
    assert_int_equal(set_quota(prepare(&c, 0, "admin"),
                               (struct quota_entity){QUOTA_NAMED, QUOTA_UNUSED, "alice", NULL}, RATE),
                     0);
    assert_int_equal(charge("alice", "first", 3 * RATE), 2000);
    for (unsigned i = 0; i <= QUOTA_CLIENTS_MAX; i++) {
        char id[16];
        snprintf(id, sizeof(id), "%u", i);
        charge("accomplice", id, RATE);
    }
    assert_int_equal(charge("alice", "second", RATE), 3000);
}

TEST_WITH(test_quota_with_misleading_name_can_be_removed_but_not_set, set_up_open, local_nodes_tear_down)
{
    static const struct quota_entity entities[] = {{QUOTA_NAMED, QUOTA_UNUSED, "*", NULL},
                                                   {QUOTA_NAMED, QUOTA_UNUSED, "User:alice", NULL},
                                                   {QUOTA_UNUSED, QUOTA_NAMED, NULL, "*"}};
    struct call c;
    for (size_t i = 0; i < sizeof(entities) / sizeof(entities[0]); i++) {
        assert_int_equal(set_quota(prepare(&c, 0, "admin"), entities[i], RATE), ERR_INVALID_ARGUMENT);
        assert_int_equal(set_quota(prepare(&c, 0, "admin"), entities[i], 0), 0);
    }
}

TEST_WITH(test_default_quota_gives_each_user_and_client_id_its_own_budget, set_up_open, local_nodes_tear_down)
{
    struct call c;
    sim_run_for(cluster.sim, NS_PER_S);
    assert_int_equal(set_quota(prepare(&c, 0, "admin"),
                               (struct quota_entity){QUOTA_DEFAULT, QUOTA_DEFAULT, NULL, NULL}, RATE),
                     0);
    assert_int_equal(charge("a", "bc", 2 * RATE), 1000);
    assert_int_equal(charge("ab", "c", RATE), 0);
    assert_int_equal(charge("a", "c", RATE), 0);
    assert_int_equal(charge("a", "bc", RATE), 2000);
}
