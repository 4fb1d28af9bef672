/* Tests the console's session cookie on simulated nodes, by calling the handler of the HTTP port. */
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/access/access_tables.h"
#include "node/cluster/metadata/commands.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/recovery/restored_metadata.h"
#include "node/env/limit_usage.h"
#include "node/frontend/http/endpoints.h"
#include "node/session/login/browser_session.h"
#include "node/session/login/login_internal.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/sasl_client.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { TEXT_SIZE = 1024, LIFETIME_MS = 120000, PATIENCE_MS = 30000 };

static struct local_nodes cluster;
static char set_cookie[TEXT_SIZE], body[TEXT_SIZE]; /* Of the last response. */

struct request {
    const char *method, *path; /* The default is GET /v1/whoami. */
    unsigned node;
    const char *cookie, *user, *password, *json;
    const char *fetch_site, *origin; /* Without either, the request is that of the console. */
    bool is_plain_text;
};

static void on_resume(struct http_response *response)
{
    (void)response;
}

static unsigned send_once(struct request r)
{
    static const struct endpoint listener = {
        .name = "test", .protocol = PROTOCOL_NATIVE, .address = {.host = "node"}};
    struct http_parameter cookie = {"Cookie", r.cookie};
    struct http_request request = {.method = r.method != NULL ? r.method : "GET",
                                   .headers = &cookie,
                                   .header_count = r.cookie != NULL,
                                   .peer = "127.0.0.1:4000",
                                   .listener = &listener,
                                   .host = "node:9392",
                                   .origin = r.origin,
                                   .fetch_site = r.fetch_site,
                                   .requested_with = r.origin == NULL && r.fetch_site == NULL ? "test" : NULL,
                                   .is_loopback = true,
                                   .is_encrypted = !r.is_plain_text};
    struct http_response response = {.status = 200, .max_body_bytes = SIZE_MAX, .resume = on_resume};
    char login[256], authorization[TEXT_SIZE] = "Basic ";
    strcpy(request.path, r.path != NULL ? r.path : "/v1/whoami");
    if (r.user != NULL) {
        snprintf(login, sizeof(login), "%s:%s", r.user,
                 r.password != NULL ? r.password : test_password(r.user));
        base64_encode(login, strlen(login), authorization + strlen(authorization));
        request.authorization = authorization;
    }
    if (r.json != NULL)
        bytes_append(&request.body, r.json, strlen(r.json));
    for (unsigned ms = 0;
         response.waits || !endpoints_handle(server_state(&cluster.nodes[r.node]->server, &http_descriptor),
                                             &request, &response);
         ms++) {
        assert_true(ms < PATIENCE_MS);
        sim_run_for(cluster.sim, NS_PER_MS);
    }
    set_cookie[0] = '\0';
    for (const char *at = response.headers; at < response.headers + response.headers_size;
         at += strlen(at) + 1)
        if (strcmp(at, "Set-Cookie") == 0)
            strcpy(set_cookie, at + strlen(at) + 1);
    snprintf(body, sizeof(body), "%.*s", (int)response.body.size,
             response.body.size > 0 ? (const char *)response.body.data : "");
    bytes_close(&request.body);
    bytes_close(&response.body);
    return response.status;
}
#define SEND(...) send_once((struct request){__VA_ARGS__})

static void await_ready(unsigned node)
{
    for (unsigned ms = 0; !cluster.nodes[node]->server.are_frontends_started ||
                          !access_is_ready(&cluster.nodes[node]->service.sessions);
         ms += 10) {
        assert_true(ms < PATIENCE_MS);
        sim_run_for(cluster.sim, 10 * NS_PER_MS);
    }
}

static void log_in(unsigned node, const char *user, char cookie[TEXT_SIZE])
{
    assert_int_equal(SEND("POST", "/auth/session", .node = node, .user = user), 200);
    snprintf(cookie, TEXT_SIZE, "%.*s", (int)strcspn(set_cookie, ";"), set_cookie);
}

static void assert_everywhere(const char *cookie, unsigned status)
{
    for (unsigned node = 0; node < cluster.count; node++)
        assert_int_equal(SEND(.node = node, .cookie = cookie), status);
}

static void restart(unsigned node)
{
    local_nodes_stop_node(&cluster, node, true);
    local_nodes_start_node(&cluster, node);
    await_ready(node);
}

static void limit_lifetime(struct node_config *config)
{
    config->security.session_lifetime_ms = LIFETIME_MS;
}

static int set_up(void **state)
{
    static const char *const users[] = {"alice", NULL};
    local_nodes_open_with_users(*state = &cluster, unit_seed(), 3, users, limit_lifetime);
    for (unsigned node = 0; node < cluster.count; node++)
        await_ready(node);
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

TEST(test_cookie_works_on_every_node_and_after_restarts_until_its_logout)
{
    char ended[TEXT_SIZE], kept[TEXT_SIZE], list[2 * TEXT_SIZE];
    assert_int_equal(SEND("POST", "/auth/session", .user = "alice", .password = "wrong"), 401);
    assert_string_equal(set_cookie, "");
    log_in(1, "alice", kept);
    log_in(1, "alice", ended);
    assert_ptr_equal(strstr(set_cookie, "__Host-"), set_cookie);
    assert_non_null(strstr(set_cookie, "; Path=/; HttpOnly; SameSite=Strict; Secure"));
    assert_everywhere(ended, 200);
    assert_int_equal(SEND("DELETE", "/auth/session", .node = 2, .cookie = ended), 204);
    assert_non_null(strstr(set_cookie, "=; Max-Age=0;"));
    assert_everywhere(ended, 401);
    for (unsigned node = 0; node < cluster.count; node++)
        restart(node);
    assert_everywhere(ended, 401);
    snprintf(list, sizeof(list), "a=b; __Host-flotilla-session-0123456789abcdef=other; %s; c=d", kept);
    assert_everywhere(list, 200);
    assert_non_null(strstr(body, "\"user\":\"alice\""));
    assert_int_equal(SEND("GET", "/metrics", .cookie = kept), 403); /* The user has no right. */
}

TEST(test_cookie_is_ignored_in_requests_of_other_origins)
{
    char cookie[TEXT_SIZE];
    log_in(0, "alice", cookie);
    assert_int_equal(SEND(.cookie = cookie, .fetch_site = "same-origin"), 200);
    assert_int_equal(SEND(.cookie = cookie, .fetch_site = "same-site"), 401);
    assert_int_equal(SEND(.cookie = cookie, .origin = "https://node:8080"), 401);
    assert_string_equal(set_cookie, "");
    assert_int_equal(SEND("DELETE", "/auth/session", .cookie = cookie, .fetch_site = "same-site"), 403);
    assert_int_equal(SEND("POST", "/auth/session", .user = "alice", .fetch_site = "cross-site"), 403);
    assert_int_equal(SEND("POST", "/auth/session", .user = "alice", .fetch_site = "none"), 403);
    assert_everywhere(cookie, 200);
}

TEST(test_cookie_fails_when_changed_or_without_tls)
{
    char cookie[TEXT_SIZE];
    log_in(0, "alice", cookie);
    for (char *at = strchr(cookie, '=') + 1; *at != '\0'; at++) {
        char original = *at;
        *at = original == 'A' ? 'B' : 'A';
        unsigned status = SEND(.cookie = cookie);
        assert_true(status == 401 || status == 503);
        *at = original;
    }
    assert_int_equal(SEND(.cookie = cookie + strlen("__Host-"), .is_plain_text = true), 401);
    assert_int_equal(SEND(.cookie = cookie), 200);
}

TEST(test_session_expires_and_cannot_renew_itself)
{
    char cookie[TEXT_SIZE];
    log_in(0, "alice", cookie);
    assert_non_null(strstr(set_cookie, "Max-Age=120;"));
    assert_int_equal(SEND("POST", "/auth/session", .cookie = cookie), 401);
    sim_run_for(cluster.sim, (LIFETIME_MS - 5000) * NS_PER_MS);
    assert_everywhere(cookie, 200);
    sim_run_for(cluster.sim, 6000 * NS_PER_MS);
    assert_everywhere(cookie, 401);
}

TEST(test_session_ends_with_its_password_or_user)
{
    char cookie[TEXT_SIZE], admin[TEXT_SIZE], json[TEXT_SIZE];
    log_in(0, LOCAL_NODES_ADMIN, admin);
    log_in(0, "alice", cookie);
    snprintf(json, sizeof(json), "{\"password\":\"%s\"}", test_password("alice"));
    assert_int_equal(SEND("PUT", "/v1/users/alice/password", .cookie = admin, .json = json), 200);
    assert_everywhere(cookie, 401);
    log_in(1, "alice", cookie);
    assert_everywhere(cookie, 200);
    assert_int_equal(SEND("DELETE", "/v1/users/alice", .cookie = admin), 200);
    assert_everywhere(cookie, 401);
    snprintf(json, sizeof(json), "{\"name\":\"alice\",\"password\":\"%s\"}", test_password("alice"));
    assert_int_equal(SEND("POST", "/v1/users", .cookie = admin, .json = json), 200);
    assert_everywhere(cookie, 401);
}

TEST(test_isolated_node_accepts_no_cookie_and_reports_an_unconfirmed_logout)
{
    char cookie[TEXT_SIZE];
    log_in(2, "alice", cookie);
    assert_everywhere(cookie, 200);
    sim_host_isolate(cluster.hosts[2]);
    assert_int_equal(SEND("DELETE", "/auth/session", .cookie = cookie), 204);
    assert_int_equal(SEND(.node = 2, .cookie = cookie), 503);
    sim_run_for(cluster.sim, 10 * NS_PER_S);
    log_in(2, "alice", cookie);
    assert_int_equal(SEND(.node = 2, .cookie = cookie), 503);
    assert_int_equal(SEND(.node = 2, .cookie = cookie, .user = "alice"), 200);
    assert_int_equal(SEND("DELETE", "/auth/session", .node = 2, .cookie = cookie), 503);
    assert_non_null(strstr(set_cookie, "Max-Age=0;"));

    restart(1);
    log_in(1, "alice", cookie);
    assert_int_equal(SEND(.node = 2, .cookie = cookie),
                     503); /* It lacks the new key, and keeps the cookie. */
    assert_string_equal(set_cookie, "");
    assert_int_equal(SEND("GET", "/auth/session", .node = 2, .cookie = cookie), 200);
    assert_string_equal(body, "{\"oidc\":false}");
    assert_int_equal(SEND("POST", "/auth/session", .node = 2, .cookie = cookie, .user = "alice"), 200);
    sim_host_rejoin(cluster.hosts[2]);
    sim_run_for(cluster.sim, 20 * NS_PER_S);
    assert_everywhere(cookie, 200);
}

TEST(test_logouts_of_one_user_are_limited_without_affecting_others)
{
    char cookie[TEXT_SIZE], admin[TEXT_SIZE];
    const uint64_t limit = limit_value(NULL, LIMIT_USER_LOGOUTS);
    for (unsigned i = 0; i <= limit; i++) {
        log_in(0, "alice", cookie);
        assert_int_equal(SEND("DELETE", "/auth/session", .cookie = cookie), i < limit ? 204 : 503);
    }
    log_in(0, LOCAL_NODES_ADMIN, admin);
    assert_int_equal(SEND("DELETE", "/auth/session", .cookie = admin), 204);
    sim_run_for(cluster.sim, LOGOUT_WINDOW_MS * NS_PER_MS);
    assert_int_equal(SEND("DELETE", "/auth/session", .cookie = cookie), 204);
    assert_everywhere(cookie, 401);
}

static unsigned log_in_and_out(const char *user)
{
    char cookie[TEXT_SIZE];
    log_in(0, user, cookie);
    return SEND("DELETE", "/auth/session", .cookie = cookie);
}

static void assert_share_reached(enum limit_id id, const char *account)
{
    const char *users[LIMIT_NAMED_USERS];
    assert_int_equal(limit_users_at_share(local_nodes_env(&cluster, 0), id, true, users), 1);
    assert_string_equal(users[0], account);
}

TEST(test_users_of_one_scope_leave_logouts_for_others)
{
    static const char *const members[] = {"team-a", "team-b"};
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(
        client_run(&c, NULL, "alterQuota", "{'user': '" ACL_SCOPE_PREFIX "team-', 'storage_bytes': 1000000}"),
        0);
    for (unsigned i = 0; i < 2; i++)
        assert_int_equal(client_run(&c, NULL, "createUser", "{'name': '%s', 'password': '%s'}", members[i],
                                    test_password(members[i])),
                         0);
    client_close(&c);
    limit_override(local_nodes_env(&cluster, 0), LIMIT_LOGOUTS, 8);
    for (unsigned i = 0; i < 8; i++)
        assert_int_equal(log_in_and_out(members[i % 2]), i < 6 ? 204 : 503);
    assert_share_reached(LIMIT_LOGOUTS, ACL_SCOPE_PREFIX "team-");
    assert_int_equal(log_in_and_out("alice"), 204);
}

/* ---- metadata that has lost changes ---- */

static const struct metadata *current_metadata(void)
{
    sim_run_for(cluster.sim, NS_PER_S);
    return cluster_metadata(cluster.nodes[0]->cluster);
}

static struct metadata *unpack(struct bytes *snapshot)
{
    struct metadata *m = metadata_create();
    assert_int_equal(metadata_restore(m, snapshot->data, snapshot->size), 0);
    bytes_close(snapshot);
    return m;
}

static struct metadata *copy_metadata(void)
{
    struct bytes snapshot = {0};
    metadata_snapshot(current_metadata(), &snapshot);
    return unpack(&snapshot);
}

static struct metadata *restore(const struct metadata *archived, const struct metadata *host)
{
    struct bytes snapshot = {0};
    assert_int_equal(restored_snapshot(archived, NULL, host, LOCAL_NODES_ADMIN,
                                       &(struct archive_meta){.revision = 1, .owner = 1}, &snapshot, NULL),
                     0);
    return unpack(&snapshot);
}

/* Returns the status of a request to a node that has the metadata `m`. */
static int check_with(struct metadata *m, const char *cookie)
{
    struct node *n = cluster.nodes[0];
    struct metadata *own = n->cluster->metadata_log.metadata;
    struct session session = {.sessions = &n->service.sessions, .service = &n->service};
    struct session_token token;
    const char *text = strchr(cookie, '=') + 1;
    n->cluster->metadata_log.metadata = m;
    int status = browser_session_check(&(struct login){.session = &session, .is_encrypted = true},
                                       (struct sasl_text){text, strlen(text)}, &token)
                     .status;
    n->cluster->metadata_log.metadata = own;
    return status;
}

TEST(test_restore_revives_no_session)
{
    char ended[TEXT_SIZE], of_deleted[TEXT_SIZE], kept[TEXT_SIZE];
    log_in(0, LOCAL_NODES_ADMIN, ended);
    log_in(0, LOCAL_NODES_ADMIN, kept);
    log_in(0, "alice", of_deleted);
    struct metadata *archived = copy_metadata();
    assert_int_equal(SEND("DELETE", "/auth/session", .cookie = ended), 204);
    assert_int_equal(SEND("DELETE", "/v1/users/alice", .cookie = kept), 200);
    assert_int_equal(check_with(archived, ended), 0);

    struct metadata *same = restore(archived, current_metadata());
    assert_non_null(metadata_user(same, "alice"));
    assert_int_equal(check_with(same, kept), 0);
    assert_int_equal(check_with(same, ended), ERR_AUTHENTICATION_FAILED);
    assert_int_equal(check_with(same, of_deleted), ERR_AUTHENTICATION_FAILED);

    /* A new cluster has the same node ids and users, but neither the keys nor the logouts. */
    struct metadata *host = copy_metadata();
    browser_sessions_copy(&host->access->sessions, &(struct browser_sessions){.realm = 1});
    struct metadata *other = restore(archived, host);
    assert_int_equal(check_with(other, ended), ERR_AUTHENTICATION_FAILED);
    metadata_destroy(other);
    metadata_destroy(host);
    metadata_destroy(same);
    metadata_destroy(archived);
}

TEST(test_recovery_that_may_lose_a_logout_ends_all_sessions)
{
    char cookie[TEXT_SIZE];
    uint8_t packed[64];
    Flotilla__Loss loss = FLOTILLA__LOSS__INIT;
    Flotilla__Recover recover = FLOTILLA__RECOVER__INIT;
    Flotilla__MetadataCommand command = FLOTILLA__METADATA_COMMAND__INIT;
    command.command_case = FLOTILLA__METADATA_COMMAND__COMMAND_RECOVER;
    command.recover = &recover;
    log_in(0, "alice", cookie);
    struct metadata *m = copy_metadata();
    for (int is_lossy = 0; is_lossy <= 1; is_lossy++) {
        recover.loss = is_lossy ? &loss : NULL;
        assert_int_equal(
            metadata_apply(m, packed, flotilla__metadata_entry__pack(METADATA_ENTRY(&command), packed)), 0);
        assert_int_equal(check_with(m, cookie), is_lossy ? ERR_AUTHENTICATION_FAILED : 0);
    }
    assert_false(browser_session_is_logged_out(&m->access->sessions, 1, 1, metadata_version(m)));
    metadata_destroy(m);
}

/* ---- the tables ---- */

/* Session `n` has the id and the version `n`. */
static void log_out(struct browser_sessions *t, uint64_t user, uint64_t n)
{
    Flotilla__LogoutRecord record = FLOTILLA__LOGOUT_RECORD__INIT;
    record.user_tag = user;
    record.id = record.version = n;
    browser_sessions_log_out(t, &record);
}

TEST_WITH(test_dropped_logouts_stay_in_effect_also_in_a_snapshot, NULL, NULL)
{
    enum { OWN = 3 * LOGOUTS_PER_USER, ALL = OWN + LOGOUTS_MAX + 10 };
    struct browser_sessions t = {0}, restored = {0};
    Flotilla__AccessSnapshot snapshot = FLOTILLA__ACCESS_SNAPSHOT__INIT;
    for (uint64_t n = 1; n <= OWN; n++)
        log_out(&t, 1, n);
    assert_int_equal(t.logout_count, LOGOUTS_PER_USER);
    assert_true(browser_session_is_logged_out(&t, 1, 1, 1));
    assert_false(browser_session_is_logged_out(&t, 2, 1, 1));
    assert_false(browser_session_is_logged_out(&t, 1, ALL, OWN));
    for (uint64_t n = OWN + 1; n <= ALL; n++)
        log_out(&t, n % 2 == 0 && n > ALL - 8 ? 1 : n, n);
    assert_int_equal(t.logout_count, LOGOUTS_MAX);
    browser_sessions_pack(&t, &snapshot);
    assert_true(browser_sessions_restore(&restored, &snapshot));
    for (uint64_t n = 1; n <= ALL; n++)
        assert_true(
            browser_session_is_logged_out(&restored, n <= OWN || (n % 2 == 0 && n > ALL - 8) ? 1 : n, n, n));
    assert_false(browser_session_is_logged_out(&restored, 2, ALL + 1, ALL - 100));
    browser_sessions_pack_close(&snapshot);
    browser_sessions_close(&t);
    browser_sessions_close(&restored);
}

TEST_WITH(test_keys_of_a_node_are_limited_and_expire_after_their_replacement, NULL, NULL)
{
    struct metadata *m = metadata_create();
    for (uint64_t n = 1; n <= SESSION_KEYS_PER_NODE + 2; n++) {
        uint8_t key[SESSION_KEY_SIZE] = {0};
        Flotilla__SessionKeyRecord record = FLOTILLA__SESSION_KEY_RECORD__INIT;
        store_be64(key, n);
        record.node_id = n == 1 ? 1 : 2;
        record.created_ms = (int64_t)n * 1000;
        record.public_key = (ProtobufCBinaryData){sizeof(key), key};
        browser_sessions_add_key(m, &record);
        browser_sessions_add_key(m, &record);
    }
    assert_int_equal(m->access->sessions.key_count, 1 + SESSION_KEYS_PER_NODE);
    assert_int_equal(m->access->sessions.realm, 1);
    assert_non_null(metadata_session_key(m, 1, INT64_MAX));
    assert_null(metadata_session_key(m, 2, 0));
    assert_non_null(metadata_session_key(m, 3, 4000));
    assert_null(metadata_session_key(m, 3, 4001));
    metadata_destroy(m);
}
