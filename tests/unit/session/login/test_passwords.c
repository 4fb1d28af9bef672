/* Tests logins with SCRAM and PLAIN on simulated nodes. */
#include "tests/unit/session/login/attempt.h"

/* ---- SCRAM ---- */

TEST_FIXTURE(set_up_one, local_nodes_tear_down);

TEST(test_scram_logs_in_with_both_hash_functions)
{
    for (enum scram_mechanism mechanism = SCRAM_SHA_256; mechanism <= SCRAM_SHA_512; mechanism++) {
        struct attempt a;
        attempt_open(&a, *state, &(struct login_channel){0});
        assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
        scram_begin(&a, mechanism, "alice");
        assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
        assert_int_equal(scram_finish(&a, test_password("alice")), 0);
        assert_int_equal(a.lifetime_ms, LIFETIME_MS);
        assert_user_and_close(&a, "alice");
    }
}

TEST(test_scram_accepts_escapes_extensions_and_own_authorization_id)
{
    struct attempt a;
    change_user(*state, "a,b=c", SCRAM_SHA_256, test_password("x"));
    for (int is_franz_go = 0; is_franz_go <= 1; is_franz_go++) {
        attempt_open(&a, *state, &encrypted);
        scram_client_start(&a.scram, SCRAM_SHA_256, "");
        strcpy(a.scram.first, "n,a=a=2Cb=3Dc,n=a=2Cb=3Dc,r=nonce,trace=1");
        scram_send_first(&a);
        if (is_franz_go)
            strcpy(a.scram.binding, "biws");
        assert_int_equal(scram_finish(&a, test_password("x")), 0);
        assert_user_and_close(&a, "a,b=c");
    }
}

TEST(test_scram_fails_when_binding_differs_from_header)
{
    struct attempt a;
    attempt_open(&a, *state, &encrypted);
    scram_begin(&a, SCRAM_SHA_256, "alice");
    strcpy(a.scram.binding, "eSws"); /* "y,," */
    assert_int_equal(scram_finish(&a, test_password("alice")), ERR_AUTHENTICATION_FAILED);
    assert_user_and_close(&a, NULL);
}

/* Lesson: the server did not compare the nonce of the final message with the one that it had issued. */
TEST(test_scram_accepts_only_its_nonce_and_the_old_librdkafka_form)
{
    static const struct {
        const char *before, *after;
        int status;
    } cases[] = {
        {SCRAM_CLIENT_NONCE, "", 0},
        {SCRAM_CLIENT_NONCE SCRAM_CLIENT_NONCE, "", ERR_AUTHENTICATION_FAILED},
        {"CLIENT-NONCE", "", ERR_AUTHENTICATION_FAILED},
        {"", "x", ERR_AUTHENTICATION_FAILED},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct attempt a;
        char nonce[sizeof(a.scram.nonce)];
        attempt_open(&a, *state, &encrypted);
        scram_begin(&a, SCRAM_SHA_256, "alice");
        snprintf(nonce, sizeof(nonce), "%s%.200s%s", cases[i].before, a.scram.nonce, cases[i].after);
        strcpy(a.scram.nonce, nonce);
        assert_int_equal(scram_finish(&a, test_password("alice")), cases[i].status);
        login_close(&a.login);
    }
}

TEST(test_scram_fails_when_final_message_is_replayed)
{
    struct attempt recorded, replay;
    attempt_open(&recorded, *state, &encrypted);
    assert_int_equal(scram_log_in(&recorded, "alice", test_password("alice")), 0);
    login_close(&recorded.login);
    attempt_open(&replay, *state, &encrypted);
    scram_begin(&replay, SCRAM_SHA_256, "alice");
    assert_int_equal(attempt_step(&replay, recorded.scram.final), ERR_AUTHENTICATION_FAILED);
    assert_user_and_close(&replay, NULL);
}

static struct scram_verifier challenge_for(struct local_nodes *cluster, unsigned index,
                                           enum scram_mechanism mechanism, const char *user)
{
    struct attempt a;
    struct client ready;
    local_nodes_connect(cluster, index, &ready);
    client_close(&ready);
    assert_int_equal(attempt_open_on(&a, cluster, index, &encrypted), 0);
    scram_begin(&a, mechanism, user);
    login_close(&a.login);
    return a.scram.verifier;
}

TEST_WITH(test_unknown_user_gets_a_stable_salt_like_a_real_one, set_up_three, local_nodes_tear_down)
{
    const struct scram_verifier real = challenge_for(*state, 0, SCRAM_SHA_256, "alice");
    const struct scram_verifier invented = challenge_for(*state, 0, SCRAM_SHA_256, "bob");
    assert_int_equal(invented.salt_size, real.salt_size);
    assert_int_equal(invented.iterations, real.iterations);
    const struct scram_verifier others[] = {challenge_for(*state, 2, SCRAM_SHA_256, "bob"),
                                            challenge_for(*state, 0, SCRAM_SHA_512, "bob"),
                                            challenge_for(*state, 0, SCRAM_SHA_256, "carol")};
    assert_memory_equal(others[0].salt, invented.salt, invented.salt_size);
    assert_memory_not_equal(others[1].salt, invented.salt, invented.salt_size);
    assert_memory_not_equal(others[2].salt, invented.salt, invented.salt_size);
}

/* Lesson: the time of a rejection showed how much of a credential was correct. */
TEST(test_failures_take_the_same_time_whatever_the_cause)
{
    static const char *const names[] = {"alice", "nobody"};
    struct attempt a;
    for (unsigned i = 0; i < 4; i++) {
        attempt_open(&a, *state, &encrypted);
        assert_int_equal((i < 2 ? scram_log_in : plain_log_in)(&a, names[i % 2], "wrong"),
                         ERR_AUTHENTICATION_FAILED);
        assert_in_range(a.step_ms, LOGIN_FAILURE_DELAY_MS, LOGIN_FAILURE_DELAY_MS + 1);
        assert_user_and_close(&a, NULL);
    }
    assert_int_equal(
        local_nodes_metric(*state, 0, "flotilla_logins_total{method=\"PLAIN\",result=\"failure\"}"), 2);
}

TEST(test_login_is_retriable_when_password_changes_during_exchange)
{
    struct attempt with_old, with_new;
    attempt_open(&with_old, *state, &encrypted);
    attempt_open(&with_new, *state, &encrypted);
    scram_begin(&with_old, SCRAM_SHA_256, "alice");
    scram_begin(&with_new, SCRAM_SHA_256, "alice");
    change_user(*state, "alice", SCRAM_SHA_256, test_password("new"));
    assert_int_equal(scram_finish(&with_old, test_password("alice")), ERR_NOT_READY);
    assert_int_equal(scram_finish(&with_new, test_password("new")), ERR_NOT_READY);
    assert_user_and_close(&with_old, NULL);
    assert_user_and_close(&with_new, NULL);
}

TEST(test_login_is_retriable_when_user_arrives_during_failure_delay)
{
    struct attempt a;
    attempt_open(&a, *state, &encrypted);
    scram_begin(&a, SCRAM_SHA_256, "bob");
    scram_client_prove(&a.scram, test_password("bob"));
    attempt_start_step(&a, a.scram.final, strlen(a.scram.final));
    change_user(*state, "bob", SCRAM_SHA_256, test_password("bob"));
    assert_int_equal(attempt_finish_step(&a), ERR_NOT_READY);
    assert_user_and_close(&a, NULL);
}

TEST(test_login_fails_when_user_is_deleted_during_exchange)
{
    struct attempt a;
    attempt_open(&a, *state, &encrypted);
    scram_begin(&a, SCRAM_SHA_256, "alice");
    change_user(*state, "alice", SCRAM_SHA_256, NULL);
    assert_int_equal(scram_finish(&a, test_password("alice")), ERR_AUTHENTICATION_FAILED);
    assert_user_and_close(&a, NULL);
}

/* ---- PLAIN ---- */

TEST(test_plain_logs_in_with_either_verifier_only_over_tls)
{
    struct attempt a;
    change_user(*state, "bob", SCRAM_SHA_512, test_password("bob"));
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(plain_log_in(&a, "alice", test_password("alice")), 0);
    assert_user_and_close(&a, "alice");
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(plain_log_in(&a, "bob", test_password("bob")), 0);
    assert_user_and_close(&a, "bob");
    attempt_open(&a, *state, &(struct login_channel){.is_loopback = true});
    assert_int_equal(attempt_begin(&a, "PLAIN"), ERR_UNSUPPORTED_MECHANISM);
    assert_user_and_close(&a, NULL);
}

TEST(test_plain_checks_one_password_at_a_time_and_survives_closes)
{
    struct local_nodes *cluster = *state;
    const struct logins *logins = cluster->nodes[0]->service.sessions.logins;
    struct attempt a[4];
    for (unsigned i = 0; i < 4; i++) {
        attempt_open(&a[i], cluster, &encrypted);
        plain_start(&a[i], "alice", test_password("alice"));
        assert_int_equal(list_empty(&logins->password_queue), i == 0);
    }
    login_close(&a[0].login); /* Its job is running. */
    login_close(&a[2].login); /* Its job is queued. */
    assert_int_equal(attempt_finish_step(&a[3]), 0);
    assert_int_equal(a[0].status, PENDING);
    assert_int_equal(a[2].status, PENDING);
    assert_user_and_close(&a[1], "alice");
    assert_user_and_close(&a[3], "alice");

    /* This job is still running when the node stops. */
    attempt_open(&a[0], cluster, &encrypted);
    plain_start(&a[0], "alice", test_password("alice"));
    login_close(&a[0].login);
}

TEST(test_plain_login_overtakes_a_flood_from_other_addresses)
{
    enum { FLOOD = 40 };
    static struct attempt flood[FLOOD];
    struct attempt a;
    for (unsigned i = 0; i < FLOOD; i++) {
        attempt_open(&flood[i], *state, &encrypted);
        snprintf(flood[i].session.peer, SESSION_PEER_SIZE, "10.6.6.%u:%u", i % 2, i);
        plain_start(&flood[i], "alice", test_password("alice"));
    }
    attempt_open(&a, *state, &encrypted);
    assert_int_equal(plain_log_in(&a, "alice", test_password("alice")), 0);
    unsigned finished = 0;
    for (unsigned i = 0; i < FLOOD; i++)
        finished += flood[i].status != PENDING;
    assert_in_range(finished, 1, FLOOD / 4);
    for (unsigned i = 0; i < FLOOD; i++) {
        assert_int_equal(attempt_finish_step(&flood[i]), 0);
        login_close(&flood[i].login);
    }
    assert_user_and_close(&a, "alice");
}
