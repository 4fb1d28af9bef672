/* Tests the end of a session, logins with certificates, and the audit log, on simulated nodes. */
#include "tests/unit/session/login/attempt.h"

/* ---- the end of a session ---- */

TEST_FIXTURE(set_up_one, local_nodes_tear_down);

TEST(test_session_survives_new_password_but_not_deletion)
{
    struct attempt a;
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(scram_log_in(&a, "alice", test_password("alice")), 0);
    change_user(*state, "alice", SCRAM_SHA_256, test_password("new"));
    assert_int_equal(login_admit(&a.login), 0);
    assert_int_equal(scram_log_in(&a, "alice", test_password("new")), 0);
    change_user(*state, "alice", SCRAM_SHA_256, NULL);
    assert_string_equal(a.end_reason, "the user was deleted");
    assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
}

/* A node that catches up can apply both changes before it notifies the sessions. */
TEST(test_session_ends_when_user_is_deleted_and_created_again)
{
    struct local_nodes *cluster = *state;
    struct attempt a;
    attempt_open(&a, cluster, &encrypted);
    assert_int_equal(scram_log_in(&a, "alice", test_password("alice")), 0);
    access_remove_observer(&a.login.observer);
    change_user(cluster, "alice", SCRAM_SHA_256, NULL);
    change_user(cluster, "alice", SCRAM_SHA_256, test_password("alice"));
    access_add_observer(a.session.sessions, &a.login.observer);
    access_changed(a.session.sessions);
    assert_string_equal(a.end_reason, "the user was deleted");
}

/* ---- certificates ---- */

TEST(test_certificate_logs_in_until_it_expires)
{
    const struct login_channel channel = with_certificate(*state, "CN=billing", 5000);
    struct attempt a;
    attempt_open(&a, *state, &channel);
    run_loop_for(a.env, 4900);
    assert_int_equal(login_admit(&a.login), 0);
    assert_string_equal(a.session.user, "CN=billing");
    run_loop_for(a.env, 200);
    assert_string_equal(a.end_reason, "the session has expired");
    assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
}

/* Lesson: a crafted name in a valid certificate matched the rules of another identity. */
TEST(test_certificate_with_reserved_name_or_expiry_is_no_login)
{
    /* No rule can name the fifth and sixth user, so they could not be excluded from the rules for User:*. */
    static const char *const names[] = {"",          "*",     SESSION_ANONYMOUS, "admin\n",
                                        "a\xc2\x85", "a\xff", "expired"};
    for (unsigned i = 0; i < 7; i++) {
        const struct login_channel channel = with_certificate(*state, names[i], i < 6 ? 5000 : -1);
        struct attempt a;
        attempt_open(&a, *state, &channel);
        assert_user_and_close(&a, NULL);
    }
    assert_int_equal(
        local_nodes_metric(*state, 0, "flotilla_logins_total{method=\"certificate\",result=\"failure\"}"), 7);
}

TEST(test_sasl_replaces_certificate_only_as_first_step)
{
    const struct login_channel channel = with_certificate(*state, LOCAL_NODES_ADMIN, 60000);
    struct attempt a;
    attempt_open(&a, *state, &channel);
    scram_begin(&a, SCRAM_SHA_256, "alice");
    assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
    assert_int_equal(scram_finish(&a, test_password("alice")), 0);
    assert_in_range(a.lifetime_ms, 59000, 60000);
    assert_user_and_close(&a, "alice");

    attempt_open(&a, *state, &channel);
    assert_int_equal(scram_log_in(&a, "alice", "wrong"), ERR_AUTHENTICATION_FAILED);
    assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);

    attempt_open(&a, *state, &channel);
    assert_int_equal(login_admit(&a.login), 0);
    assert_int_equal(attempt_begin(&a, "SCRAM-SHA-256"), ERR_PROTOCOL);
}

/* The authorizer would deny every request, and clients do not retry a denial. */
TEST_WITH(test_certificate_must_retry_until_node_is_ready_except_for_super_user, set_up_three,
          local_nodes_tear_down)
{
    struct local_nodes *cluster = *state;
    struct attempt a;
    for (unsigned i = 0; i < 3; i++)
        local_nodes_stop_node(cluster, i, false);
    local_nodes_start_node(cluster, 0);
    struct login_channel channel = with_certificate(cluster, "CN=billing", 60000);
    assert_int_equal(attempt_open_on(&a, cluster, 0, &channel), ERR_NOT_READY);
    assert_user_and_close(&a, NULL);
    channel = with_certificate(cluster, LOCAL_NODES_ADMIN, 60000);
    attempt_open(&a, cluster, &channel);
    assert_user_and_close(&a, LOCAL_NODES_ADMIN);
}

/* ---- the audit log ---- */

/* Lesson: credentials appeared in diagnostic output. */
TEST(test_logs_name_the_cause_but_no_password)
{
    struct attempt a;
    char password[64];
    strcpy(password, test_password("alice"));
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(plain_log_in(&a, password, "alice"), ERR_AUTHENTICATION_FAILED);
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(scram_log_in(&a, password, "alice"), ERR_AUTHENTICATION_FAILED);
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(attempt_begin(&a, password), ERR_UNSUPPORTED_MECHANISM);
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(plain_log_in(&a, LOCAL_NODES_ADMIN, password), ERR_AUTHENTICATION_FAILED);

    const char *logs = stop_and_read_logs(*state);
    assert_non_null(strstr(logs, "\"verdict\":\"failed\",\"user\":\"admin\""));
    assert_non_null(strstr(logs, "\"detail\":\"wrong password\""));
    assert_non_null(strstr(logs, "msg=\"a login failed\""));
    assert_null(strstr(logs, password));
}
