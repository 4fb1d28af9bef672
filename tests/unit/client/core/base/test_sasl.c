/* Tests the client's SASL messages, and the validation of the security options. */
// clang-format off
#include "tests/runner/c_test.h"
// clang-format on
#include "client/core/base/sasl.h"
#include <stdio.h>
#include <string.h>

/* The example exchange of RFC 7677, section 3. */
#define RFC_NONCE      "rOprNGfwEbeRWgbNEkqO"
#define RFC_FULL_NONCE RFC_NONCE "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0"
#define RFC_SALT       "W22ZaJ0SNY7soEsUEjb6gQ=="
static const char rfc_challenge[] = "r=" RFC_FULL_NONCE ",s=" RFC_SALT ",i=4096";
static const char rfc_final[] = "c=biws,r=" RFC_FULL_NONCE ",p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
static const char rfc_signature[] = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

struct login {
    struct client_security security;
    struct sasl_exchange exchange;
    struct sasl_key_cache cache;
    struct sasl_message message;
};
#define RFC_LOGIN                                                                                            \
    {                                                                                                        \
        .security = {.mechanism = MECHANISM_SCRAM_SHA_256, .user = "user" }                                  \
    }

/* Starts an exchange and passes it `challenge`. Returns the result of sasl_continue. */
static const char *challenge_with(struct login *l, const char *password, const char *challenge)
{
    sasl_begin(&l->exchange, &l->security, password, RFC_NONCE, &l->message);
    return sasl_continue(&l->exchange, &l->security, password, &l->cache, challenge, strlen(challenge),
                         &l->message);
}

TEST(test_scram_matches_rfc_7677)
{
    struct login l = RFC_LOGIN;

    sasl_begin(&l.exchange, &l.security, "pencil", RFC_NONCE, &l.message);
    assert_string_equal(l.message.data, "n,,n=user,r=" RFC_NONCE);
    assert_null(challenge_with(&l, "pencil", rfc_challenge));
    assert_string_equal(l.message.data, rfc_final);
    assert_int_equal(l.message.size, strlen(rfc_final));
    assert_null(sasl_finish(&l.exchange, &l.security, rfc_signature, strlen(rfc_signature)));
}

TEST(test_scram_escapes_user_name)
{
    struct login l = RFC_LOGIN;

    strcpy(l.security.user, "CN=a,r=b");
    sasl_begin(&l.exchange, &l.security, "pencil", "x", &l.message);
    assert_string_equal(l.message.data, "n,,n=CN=3Da=2Cr=3Db,r=x");
    memset(l.security.user, ',', sizeof(l.security.user) - 1);
    sasl_begin(&l.exchange, &l.security, "pencil", "x", &l.message);
    assert_int_equal(l.message.size, strlen("n,,n=,r=x") + 3 * strlen(l.security.user));
}

/* Lesson: a side that does not check the SCRAM nonce accepts a replayed exchange. */
TEST(test_scram_rejects_challenge_without_own_nonce)
{
    struct login l = RFC_LOGIN;

    assert_non_null(
        strstr(challenge_with(&l, "pencil", "r=x" RFC_FULL_NONCE ",s=" RFC_SALT ",i=4096"), "nonce"));
    assert_non_null(strstr(challenge_with(&l, "pencil", "r=" RFC_NONCE ",s=" RFC_SALT ",i=4096"), "nonce"));
}

/* Lesson: a server that may choose any iteration count can stall the client, or obtain a proof that is cheap
 * to crack. */
TEST(test_scram_rejects_iterations_outside_limits)
{
    static const char *const counts[] = {"4095", "16385", "0", "", "-4096", "4096x", "4294971392"};
    struct login l = RFC_LOGIN;
    char challenge[200];

    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        snprintf(challenge, sizeof(challenge), "r=%s,s=" RFC_SALT ",i=%s", RFC_FULL_NONCE, counts[i]);
        assert_non_null(strstr(challenge_with(&l, "pencil", challenge), "iteration"));
    }
}

TEST(test_scram_rejects_malformed_challenge)
{
    static const char *const challenges[] = {"",
                                             "r",
                                             "r=" RFC_FULL_NONCE,
                                             "m=x,r=" RFC_FULL_NONCE ",s=" RFC_SALT ",i=4096",
                                             "r=" RFC_FULL_NONCE ",s=,i=4096",
                                             "r=" RFC_FULL_NONCE ",s=!,i=4096"};
    struct login l = RFC_LOGIN;

    for (size_t i = 0; i < sizeof(challenges) / sizeof(challenges[0]); i++)
        assert_non_null(challenge_with(&l, "pencil", challenges[i]));
}

TEST(test_key_cache_is_used_only_for_same_inputs)
{
    struct login l = RFC_LOGIN;

    assert_null(challenge_with(&l, "pencil", rfc_challenge));
    l.cache.salted_password[0] ^= 1; /* The proof now shows whether the cache was used. */
    assert_null(challenge_with(&l, "pencil", rfc_challenge));
    assert_string_not_equal(l.message.data, rfc_final);

    const char *const others[][2] = {{"pen", rfc_challenge},
                                     {"pencil", "r=" RFC_FULL_NONCE ",s=" RFC_SALT ",i=4097"},
                                     {"pencil", "r=" RFC_FULL_NONCE ",s=X22ZaJ0SNY7soEsUEjb6gQ==,i=4096"}};
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        assert_null(challenge_with(&l, others[i][0], others[i][1]));
        assert_null(challenge_with(&l, "pencil", rfc_challenge));
        assert_string_equal(l.message.data, rfc_final);
    }
}

TEST(test_client_create_fails_with_inconsistent_security_options)
{
    /* Each row has the expected message, and then names and values. */
    static const char *const cases[][8] = {
        {"needs either sasl.password", "sasl.user", "alice"},
        {"needs either sasl.password", "sasl.user", "alice", "sasl.password", "x", "sasl.password.file", "f"},
        {"needs sasl.user", "sasl.password", "x"},
        {"needs sasl.user", "sasl.mechanism", "SCRAM-SHA-512"},
        {"needs TLS", "sasl.user", "alice", "sasl.password", "x", "sasl.mechanism", "PLAIN"},
        {"from the token", "sasl.user", "alice", "sasl.token.file", "f"},
        {"needs either sasl.token.file", "sasl.mechanism", "OAUTHBEARER"},
        {"needs both", "tls.cert.file", "f"},
        {"needs both", "tls.key.file", "f"},
        {"CA certificates from /missing", "tls.ca.file", "/missing"},
        {"password file /missing", "sasl.user", "alice", "sasl.password.file", "/missing"},
    };
    struct flotilla_client *client;
    char error[200];

    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct flotilla_options *o = flotilla_options_create();
        for (const char *const *pair = &cases[i][1]; *pair != NULL; pair += 2)
            assert_int_equal(flotilla_options_set(o, pair[0], pair[1], NULL, 0), 0);
        assert_int_equal(flotilla_client_create(&client, "node", o, error, sizeof(error)),
                         FLOTILLA_ERR_INVALID_ARGUMENT);
        if (strstr(error, cases[i][0]) == NULL)
            fail_msg("'%s' is not in: %s", cases[i][0], error);
        flotilla_options_destroy(o);
    }
}

/* Lesson: programs print their options and errors, and with them the passwords. */
TEST(test_options_never_return_password)
{
    struct flotilla_options *o = flotilla_options_create();
    char error[200], too_long[2000] = "";

    assert_string_equal(flotilla_options_get(o, "sasl.password"), "");
    assert_int_equal(flotilla_options_set(o, "sasl.password", "pencil", NULL, 0), 0);
    assert_string_equal(flotilla_options_get(o, "sasl.password"), "(hidden)");
    memset(too_long, 'Z', sizeof(too_long) - 1);
    assert_int_not_equal(flotilla_options_set(o, "sasl.password", too_long, error, sizeof(error)), 0);
    assert_null(strchr(error, 'Z'));
    flotilla_options_destroy(o);
}
