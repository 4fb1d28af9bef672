/* Tests logins with the signatures of access keys on simulated nodes. */
#include "node/cluster/cluster.h"
#include "tests/unit/session/login/attempt.h"

#define KEY_ID "FLOTAAAAAAAAAAAAAAAA"
#define SECRET "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"

/* Creates alice's key through node 1, or deletes it if `secret` is NULL. */
static void change_key(struct local_nodes *cluster, const char *secret)
{
    int status = PENDING;
    struct admin_req req = {.data = &status, .timeout_ms = WAIT_MS};
    struct session admin;
    open_session(&admin, cluster, 0);
    session_set_user(&admin, LOCAL_NODES_ADMIN);
    admin_alter_access_key(&admin, &req, "alice", KEY_ID, secret, on_changed);
    run_until(cluster->env, is_set, &status, WAIT_MS);
    assert_int_equal(status, 0);
}

/* Signs with a placeholder if `secret` is NULL. Returns 0 or PENDING. */
static int sign(struct attempt *a, const char *secret)
{
    if (secret == NULL) {
        (void)sigv4_reject(&a->claim, SIGV4_UNKNOWN_KEY, "placeholder");
    } else {
        a->claim = (struct sigv4_claim){
            .key_id = KEY_ID, .service = "sqs", .time_ms = cluster_time_ms(a->session.service->cluster)};
        sigv4_sign(&a->claim, secret, a->claim.signature);
    }
    login_with_signature(&a->login, &a->claim);
    return a->status = a->login.state == LOGIN_CHECKING ? PENDING : 0;
}

static void assert_signature_fails(struct local_nodes *cluster, const struct login_channel *channel,
                                   const char *secret, enum sigv4_fault fault)
{
    struct attempt a;
    attempt_open(&a, cluster, channel);
    assert_int_equal(sign(&a, secret), PENDING);
    assert_int_equal(attempt_finish_step(&a), ERR_AUTHENTICATION_FAILED);
    assert_int_equal(a.claim.fault, fault);
    assert_true(a.step_ms >= LOGIN_FAILURE_DELAY_MS);
    assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
}

TEST_FIXTURE(set_up_one, local_nodes_tear_down);

TEST(test_signature_logs_in_until_its_key_is_deleted)
{
    struct attempt a;
    change_key(*state, SECRET);
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(sign(&a, SECRET), 0);
    assert_string_equal(a.session.user, "alice");
    change_user(*state, "alice", SCRAM_SHA_256, test_password("x"));
    assert_signature_fails(*state, &encrypted, "wrong", SIGV4_MISMATCH);
    assert_int_equal(login_admit(&a.login), 0);
    change_key(*state, NULL);
    assert_signature_fails(*state, &encrypted, SECRET, SIGV4_UNKNOWN_KEY);
    assert_string_equal(a.end_reason, "the access key was deleted");
    assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
}

TEST_WITH(test_node_that_lacks_a_new_key_never_rejects_it, set_up_three, local_nodes_tear_down)
{
    struct local_nodes *cluster = *state;
    struct attempt a;
    assert_int_equal(attempt_open_on(&a, cluster, 2, &encrypted), 0);
    assert_int_equal(scram_log_in(&a, "alice", test_password("alice")), 0); /* Node 3 is ready. */
    login_close(&a.login);
    sim_host_isolate(cluster->hosts[2]);
    change_key(cluster, SECRET);
    assert_int_equal(attempt_open_on(&a, cluster, 2, &encrypted), 0);
    assert_int_equal(sign(&a, SECRET), PENDING);
    assert_int_equal(attempt_finish_step(&a), ERR_NOT_READY);

    assert_int_equal(attempt_open_on(&a, cluster, 2, &encrypted), 0);
    assert_int_equal(sign(&a, SECRET), PENDING);
    sim_host_rejoin(cluster->hosts[2]);
    assert_int_equal(attempt_finish_step(&a), 0);
    assert_user_and_close(&a, "alice");
}

TEST(test_access_key_replaces_certificate_but_placeholder_does_not)
{
    struct attempt a;
    const struct login_channel channel = with_certificate(*state, "CN=billing", 60000);
    change_key(*state, SECRET);
    attempt_open(&a, *state, &channel);
    assert_int_equal(sign(&a, NULL), 0);
    assert_user_and_close(&a, "CN=billing");
    attempt_open(&a, *state, &channel);
    assert_int_equal(sign(&a, SECRET), 0);
    assert_user_and_close(&a, "alice");
    assert_signature_fails(*state, &channel, "wrong", SIGV4_MISMATCH);
    assert_signature_fails(*state, &encrypted, NULL, SIGV4_UNKNOWN_KEY);
}

static void make_permissive(struct node_config *config)
{
    config->security.access_control = ACCESS_PERMISSIVE;
}

static int set_up_permissive(void **state)
{
    static struct local_nodes cluster;
    local_nodes_open_with_users(*state = &cluster, 1, 1, login_users, make_permissive);
    return 0;
}

TEST_WITH(test_placeholder_is_anonymous_on_a_permissive_node, set_up_permissive, local_nodes_tear_down)
{
    struct attempt a;
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(sign(&a, NULL), 0);
    assert_user_and_close(&a, SESSION_ANONYMOUS);
    assert_signature_fails(*state, &encrypted, SECRET, SIGV4_UNKNOWN_KEY);
}
