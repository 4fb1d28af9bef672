/* Tests the login fields of HELLO, and AUTHENTICATE, on a simulated node. */
#include "node/frontend/native/dispatch.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/sasl_client.h"

#include "tests/runner/c_test.h"

enum { LIFETIME_MS = 60000 };

static void adjust(struct node_config *config)
{
    config->security.session_lifetime_ms = LIFETIME_MS;
    config->max_connections = 3;
}

static int set_up(void **state)
{
    static const char *const users[] = {"alice", NULL};
    static struct local_nodes cluster;
    local_nodes_open_with_users(*state = &cluster, 1, 1, users, adjust);
    run_loop_for(cluster.env, 100); /* Lets the node close the fixture's own connection. */
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

static void start(struct local_nodes *cluster, struct client *c)
{
    client_start(c, cluster->env, node_client_port(cluster->nodes[0]));
}

static void wait_end_and_close(struct client *c)
{
    uint64_t start_ms = env_now_ms(c->wire.env);
    client_wait_end(c);
    assert_in_range(env_now_ms(c->wire.env) - start_ms, 0, 5000); /* The login deadline is not the cause. */
    client_close(c);
}

static Flotilla__HelloResponse *open_and_greet(struct local_nodes *cluster, struct client *c, const char *id)
{
    Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;
    hello.min_version = hello.max_version = FRAME_PROTOCOL_MAX;
    hello.client_id = (char *)(uintptr_t)id;
    client_open(c, cluster->env, node_client_port(cluster->nodes[0]));
    return client_call(c, FRAME_HELLO, &hello.base, NULL, 0, &flotilla__hello_response__descriptor);
}

TEST(test_hello_lists_mechanisms_and_hides_version)
{
    struct client c;
    Flotilla__HelloResponse *m = open_and_greet(*state, &c, "");
    assert_true(m->login_required);
    assert_int_equal(m->n_mechanisms, 2);
    assert_string_equal(m->mechanisms[1], "SCRAM-SHA-512");
    assert_string_equal(m->user, "");
    assert_string_equal(m->software, "");
    flotilla__hello_response__free_unpacked(m, NULL);
    client_close(&c);
}

/* Lesson: a client that skipped the login step was served as an anonymous user. */
TEST(test_every_other_frame_type_requires_login)
{
    const Flotilla__PingRequest empty = FLOTILLA__PING_REQUEST__INIT;
    for (uint16_t type = FRAME_HELLO + 1; type <= NATIVE_REQUEST_TYPES; type++) {
        struct client c;
        if (type == FRAME_AUTHENTICATE)
            continue;
        start(*state, &c);
        client_send(&c, type, &empty.base, NULL, 0);
        client_wait_rejection(&c, ERR_LOGIN_REQUIRED);
        wait_end_and_close(&c);
    }
}

TEST(test_failure_has_one_text_and_closes)
{
    static const char *const names[] = {"alice", "nobody", "bad=escape"};
    for (unsigned i = 0; i < 3; i++) {
        struct client c;
        start(*state, &c);
        assert_int_equal(client_login(&c, names[i], "wrong"), ERR_AUTHENTICATION_FAILED);
        assert_string_equal(c.message, error_text(ERR_AUTHENTICATION_FAILED));
        wait_end_and_close(&c);
    }
}

TEST(test_exchange_fails_without_usable_mechanism)
{
    for (int has_name = 0; has_name <= 1; has_name++) {
        struct client c;
        start(*state, &c);
        Flotilla__AuthenticateResponse *m = client_authenticate(&c, has_name ? "PLAIN" : NULL, "", 0);
        assert_int_equal(m->status->error, has_name ? ERR_UNSUPPORTED_MECHANISM : ERR_PROTOCOL);
        flotilla__authenticate_response__free_unpacked(m, NULL);
        wait_end_and_close(&c);
    }
}

TEST(test_session_is_renewed_and_then_expires_with_retriable_error)
{
    struct client c;
    local_nodes_connect_as(*state, 0, &c, "alice");
    run_loop_for(c.wire.env, LIFETIME_MS / 2);
    assert_int_equal(client_login(&c, "alice", NULL), 0);
    assert_int_equal(c.lifetime_ms, LIFETIME_MS);
    run_loop_for(c.wire.env, LIFETIME_MS - 1000);
    client_ping(&c);
    client_wait_rejection(&c, ERR_CLOSED);
    assert_string_equal(c.message, "the session has expired");
    wait_end_and_close(&c);
}

TEST(test_idle_connection_closes_when_user_is_deleted)
{
    struct client alice, admin;
    local_nodes_connect_as(*state, 0, &alice, "alice");
    local_nodes_connect(*state, 0, &admin);
    assert_int_equal(client_run(&admin, NULL, "deleteUser", "{'user': 'alice'}"), 0);
    client_wait_rejection(&alice, ERR_CLOSED);
    wait_end_and_close(&alice);
    client_ping(&admin);
    client_close(&admin);
}

TEST(test_reserved_connections_are_not_taken_without_login)
{
    enum { CLIENTS = 3, IMPOSTORS = 20 };
    struct client clients[CLIENTS], impostors[IMPOSTORS + 1];
    for (unsigned i = 0; i < CLIENTS; i++)
        local_nodes_connect_as(*state, 0, &clients[i], "alice");
    /* More than the node reserves. The last one is a real administrator. */
    for (unsigned i = 0; i <= IMPOSTORS; i++) {
        Flotilla__HelloResponse *m = open_and_greet(*state, &impostors[i], FRAME_ADMIN_CLIENT_ID);
        assert_int_equal(m->status->error, 0);
        flotilla__hello_response__free_unpacked(m, NULL);
    }
    assert_int_equal(client_login(&impostors[IMPOSTORS], LOCAL_NODES_ADMIN, NULL), 0);
    run_loop_for(clients[0].wire.env, 11000);
    client_ping(&impostors[IMPOSTORS]);
    for (unsigned i = 0; i <= IMPOSTORS; i++) {
        assert_int_equal(impostors[i].wire.ended, i < IMPOSTORS);
        client_close(&impostors[i]);
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        client_close(&clients[i]);
}
