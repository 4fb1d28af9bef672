/* Tests logins with imported password hashes on simulated nodes. */
#include "node/cluster/cluster.h"
#include "node/service/access/imported_users.h"
#include "proto/util/units.h"
#include "tests/unit/session/login/attempt.h"

static void import_user(struct local_nodes *cluster, const char *user, enum password_algorithm algorithm)
{
    int status = PENDING;
    struct admin_req req = {.data = &status, .timeout_ms = WAIT_MS};
    struct password_hash hash = {algorithm, .salt = {1, 2, 3, 4}};
    struct session node;
    assert_int_equal(password_hash_compute(&hash, "old", 3), algorithm != PASSWORD_NONE);
    session_init_internal(&node, &cluster->nodes[0]->service.sessions);
    admin_import_password(&node, &req, user, USER_ANY, &hash, on_changed);
    run_until(cluster->env, is_set, &status, WAIT_MS);
    assert_int_equal(status, 0);
}

static void import_password(struct local_nodes *cluster, enum password_algorithm algorithm)
{
    import_user(cluster, "imported", algorithm);
}

static bool is_converted(void *data)
{
    const struct local_nodes *cluster = data;
    return user_verifier(metadata_user(cluster_metadata(cluster->nodes[0]->cluster), "imported"),
                         SCRAM_SHA_512)
               .mechanism != 0;
}

static bool logs_in(struct local_nodes *cluster, int (*log_in)(struct attempt *, const char *, const char *),
                    const char *password)
{
    struct attempt a;
    attempt_open(&a, cluster, &encrypted);
    int status = log_in(&a, "imported", password);
    assert_true(status == 0 || (status == ERR_AUTHENTICATION_FAILED && a.step_ms >= LOGIN_FAILURE_DELAY_MS));
    login_close(&a.login);
    return status == 0;
}

TEST_FIXTURE(set_up_three, local_nodes_tear_down);

TEST(test_imported_password_works_with_scram_after_concurrent_plain_logins)
{
    static struct attempt crowd[8];
    for (enum password_algorithm algorithm = PASSWORD_MD5; algorithm <= PASSWORD_SHA_512; algorithm++) {
        import_password(*state, algorithm);
        assert_false(logs_in(*state, scram_log_in, "old"));
        assert_false(logs_in(*state, plain_log_in, "wrong"));
        assert_false(is_converted(*state));
        for (size_t i = 0; i < 8; i++) {
            attempt_open(&crowd[i], *state, &encrypted);
            plain_start(&crowd[i], "imported", "old");
        }
        for (size_t i = 0; i < 8; i++) {
            assert_int_equal(attempt_finish_step(&crowd[i]), 0);
            assert_user_and_close(&crowd[i], "imported");
        }
        run_until(crowd[0].env, is_converted, *state, WAIT_MS);
        assert_true(logs_in(*state, scram_log_in, "old"));
    }
}

static bool is_converted_everywhere(const struct local_nodes *cluster)
{
    for (unsigned i = 0; i < cluster->count; i++) {
        const Flotilla__UserRecord *user =
            metadata_user(cluster_metadata(cluster->nodes[i]->cluster), "imported");
        if (user == NULL || user_verifier(user, SCRAM_SHA_512).mechanism == 0)
            return false;
    }
    return true;
}

/* Retries while the node is not ready, as a client does. */
static int log_in_on(struct local_nodes *cluster, unsigned index, const char *password)
{
    int status = ERR_NOT_READY;
    for (unsigned ms = 0; status == ERR_NOT_READY && ms < WAIT_MS; ms += 50) {
        struct attempt a;
        sim_run_for(cluster->sim, 50 * NS_PER_MS);
        assert_int_equal(attempt_open_on(&a, cluster, index, &encrypted), 0);
        status = plain_log_in(&a, "imported", password);
        login_close(&a.login);
    }
    return status;
}

/* The controller stops at each moment from the login's start until after the conversion's commit. */
TEST(test_imported_password_survives_leader_change_during_first_login)
{
    enum { ROUNDS = 10, ROUND_NS = 100 * 1000 };
    struct local_nodes *cluster = *state;
    unsigned interrupted = 0;
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct attempt a;
        import_password(cluster, PASSWORD_SHA_256);
        sim_run_for(cluster->sim, 1000 * NS_PER_MS);
        const unsigned leader = cluster_controller(cluster->nodes[0]->cluster) - 1, other = (leader + 1) % 3;
        assert_int_equal(attempt_open_on(&a, cluster, other, &encrypted), 0);
        plain_start(&a, "imported", "old");
        sim_run_for(cluster->sim, ((UINT64_C(1) << round) - 1) * ROUND_NS);
        interrupted += !is_converted_everywhere(cluster);
        local_nodes_stop_node(cluster, leader, false);
        assert_int_equal(attempt_finish_step(&a), 0);
        assert_user_and_close(&a, "imported");

        assert_int_equal(log_in_on(cluster, (leader + 2) % 3, "old"), 0);
        local_nodes_start_node(cluster, leader);
        cluster->env = local_nodes_env(cluster, 0);
        sim_run_for(cluster->sim, 3000 * NS_PER_MS);
        assert_int_equal(log_in_on(cluster, leader, "wrong"), ERR_AUTHENTICATION_FAILED);
        assert_int_equal(log_in_on(cluster, leader, "old"), 0);
        sim_run_for(cluster->sim, 1000 * NS_PER_MS);
        assert_true(is_converted_everywhere(cluster));
        assert_true(logs_in(cluster, scram_log_in, "old"));
    }
    assert_in_range(interrupted, 1, ROUNDS - 1);
}

static int log_in_as_guest(struct local_nodes *cluster,
                           int (*log_in)(struct attempt *, const char *, const char *), bool is_loopback)
{
    struct attempt a;
    attempt_open(&a, cluster, &(struct login_channel){.is_encrypted = true, .is_loopback = is_loopback});
    int status = log_in(&a, "guest", "old");
    login_close(&a.login);
    return status;
}

static bool guest_is_converted(void *data)
{
    const struct local_nodes *cluster = data;
    return user_verifier(metadata_user(cluster_metadata(cluster->nodes[0]->cluster), "guest"), SCRAM_SHA_256)
               .mechanism != 0;
}

TEST_WITH(test_imported_guest_logs_in_only_on_loopback, set_up_one, local_nodes_tear_down)
{
    struct local_nodes *cluster = *state;
    change_user(cluster, "guest", SCRAM_SHA_256, "old");
    assert_int_equal(log_in_as_guest(cluster, plain_log_in, false), 0);
    import_user(cluster, "guest", PASSWORD_SHA_256);
    assert_int_equal(log_in_as_guest(cluster, plain_log_in, false), ERR_AUTHENTICATION_FAILED);
    assert_int_equal(log_in_as_guest(cluster, plain_log_in, true), 0);
    run_until(cluster->env, guest_is_converted, cluster, WAIT_MS);
    assert_int_equal(log_in_as_guest(cluster, scram_log_in, false), ERR_AUTHENTICATION_FAILED);
    assert_int_equal(log_in_as_guest(cluster, scram_log_in, true), 0);
}

TEST_WITH(test_imported_password_fails_once_it_is_replaced, set_up_one, local_nodes_tear_down)
{
    import_password(*state, PASSWORD_SHA_256);
    change_user(*state, "imported", SCRAM_SHA_512, "new");
    assert_false(logs_in(*state, plain_log_in, "old"));
    assert_true(logs_in(*state, plain_log_in, "new"));
    import_password(*state, PASSWORD_NONE);
    assert_false(logs_in(*state, plain_log_in, "new"));
    assert_false(logs_in(*state, plain_log_in, "old"));
}
