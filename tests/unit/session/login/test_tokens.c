/* Tests logins with OAUTHBEARER. The node is not simulated, because a real thread fetches the keys. */
#include "node/cluster/role/role.h"
#include "node/session/authorize.h"
#include "tests/unit/security/helper_issuer.h"
#include "tests/unit/session/login/attempt.h"
#include <inttypes.h>

static cjose_jwk_t *issuer;
static const char *roles = ""; /* Of the next token. */

static void use_issuer(struct node_config *config)
{
    struct security_config *security = &config->security;
    char keys[ISSUER_TEXT_SIZE];
    limit_lifetime(config);
    strcpy(security->oauth_roles_claim, "roles");
    strcpy(security->oauth_roles_separator, ",");
    strcpy(security->oauth_issuer, "issuer");
    strcpy(security->oauth_audience, "flotilla");
    snprintf(security->oauth_jwks_url, CONFIG_PATH_SIZE, "file://%.900s.jwks", config->data_dir);
    issuer_key_set(keys, issuer, NULL);
    FILE *file = fopen(security->oauth_jwks_url + strlen("file://"), "w");
    fputs(keys, file);
    fclose(file);
}

static int set_up_issuer(void **state)
{
    static struct local_nodes cluster;
    issuer = issuer_key("key", 0);
    local_nodes_open_with_users(*state = &cluster, 0, 1, login_users, use_issuer);
    return 0;
}

static int tear_down_issuer(void **state)
{
    cjose_jwk_release(issuer);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up_issuer, tear_down_issuer);

static int bearer_log_in(struct attempt *a, const char *header, const char *subject, int64_t valid_s)
{
    char claims[256], token[ISSUER_TEXT_SIZE], message[ISSUER_TEXT_SIZE + 64];
    snprintf(claims, sizeof(claims),
             "{'iss':'issuer','aud':'flotilla','sub':'%s','roles':'%s','exp':%" PRId64 "}", subject, roles,
             env_wall_ms(a->env) / 1000 + valid_s);
    issuer_sign(token, issuer, "{'alg':'ES256','kid':'key'}", claims);
    snprintf(message, sizeof(message), "%s\1auth=Bearer %s\1\1", header, token);
    assert_int_equal(attempt_begin(a, "OAUTHBEARER"), 0);
    if (attempt_step(a, message) != 0 || a->is_done)
        return a->status;
    assert_string_equal(a->token, "{\"status\":\"invalid_token\"}");
    assert_int_equal(login_admit(&a->login) == 0, a->session.is_authenticated);
    return attempt_step(a, "\1");
}

TEST(test_token_limits_the_session_and_is_renewed)
{
    struct attempt a;
    attempt_open(&a, *state, &(struct login_channel){.is_loopback = true});
    assert_int_equal(bearer_log_in(&a, "n,a=billing,", "billing", 600), 0);
    assert_in_range(a.lifetime_ms, 1, 600000);
    assert_int_equal(bearer_log_in(&a, "n,,", "billing", 86400), 0);
    assert_int_equal(a.lifetime_ms, LIFETIME_MS);
    assert_int_equal(bearer_log_in(&a, "n,,", "admin", 600), ERR_AUTHENTICATION_FAILED);
    assert_int_equal(login_admit(&a.login), ERR_LOGIN_REQUIRED);
}

TEST(test_token_fails_after_challenge_when_invalid)
{
    static const struct {
        const char *header, *subject;
        int64_t valid_s;
    } cases[] = {
        {"n,,", "billing", -1},    {"n,a=admin,", "billing", 600}, {"n,,", "*", 600},
        {"n,,", "ANONYMOUS", 600}, {"n,", "billing", 600},
    };
    struct attempt a;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        attempt_open(&a, *state, &encrypted);
        assert_int_equal(bearer_log_in(&a, cases[i].header, cases[i].subject, cases[i].valid_s),
                         ERR_AUTHENTICATION_FAILED);
        assert_user_and_close(&a, NULL);
    }
    attempt_open(&a, *state, &(struct login_channel){0});
    assert_int_equal(attempt_begin(&a, "OAUTHBEARER"), ERR_UNSUPPORTED_MECHANISM);
    assert_null(strstr(stop_and_read_logs(*state), "eyJ")); /* Every token starts like this. */
}

static bool has_ended(void *attempt)
{
    return ((struct attempt *)attempt)->end_reason != NULL;
}

TEST(test_new_token_changes_the_roles)
{
    struct attempt a, browser;
    struct access_decision cached = {0};
    char cookie[SESSION_TOKEN_SIZE];
    uint64_t lifetime_ms;
    attempt_open(&a, *state, &encrypted);
    roles = "viewer";
    assert_int_equal(bearer_log_in(&a, "n,,", "billing", 600), 0);
    assert_int_equal(authorize_again(&a.session, &cached, ACL_READ, ACL_TOPIC, "t"), ERR_TOPIC_DENIED);
    roles = "admin,viewer";
    assert_int_equal(bearer_log_in(&a, "n,,", "billing", 600), 0);
    assert_int_equal(authorize_again(&a.session, &cached, ACL_READ, ACL_TOPIC, "t"), 0);

    assert_int_equal(browser_session_start(&a.login, cookie, &lifetime_ms), 0);
    attempt_open(&browser, *state, &encrypted);
    assert_int_equal(login_with_session(&browser.login, (struct sasl_text){cookie, strlen(cookie)}), 0);
    assert_string_equal(browser.session.roles, roles);
    assert_user_and_close(&browser, "billing");

    roles = "";
    assert_int_equal(bearer_log_in(&a, "n,,", "billing", 600), 0);
    assert_int_equal(authorize_again(&a.session, &cached, ACL_READ, ACL_TOPIC, "t"), ERR_TOPIC_DENIED);
    run_until(a.env, has_ended, &a, WAIT_MS);
    assert_non_null(
        strstr(stop_and_read_logs(*state), "\"roles\":\"admin,viewer\",\"deciding_role\":\"admin\""));
}

TEST(test_tokens_and_certificates_wait_for_restored_rights)
{
    struct local_nodes *cluster = *state;
    const struct login_channel certified = with_certificate(cluster, "CN=billing", 60000);
    struct attempt a;
    cluster_set_role_finding(cluster->nodes[0]->cluster, (struct role_finding){.role = ROLE_UNASSIGNED});
    roles = "";
    attempt_open(&a, cluster, &encrypted);
    assert_int_equal(bearer_log_in(&a, "n,,", "billing", 600), ERR_NOT_READY);
    assert_false(a.is_done);
    assert_user_and_close(&a, NULL);
    attempt_open(&a, cluster, &certified);
    assert_int_equal(login_admit(&a.login), ERR_NOT_READY);

    /* Operators get in: with a password beside that certificate, or with a role. */
    assert_int_equal(scram_log_in(&a, "alice", test_password("alice")), 0);
    assert_user_and_close(&a, "alice");
    roles = "admin";
    attempt_open(&a, cluster, &encrypted);
    assert_int_equal(bearer_log_in(&a, "n,,", "operator", 600), 0);
    assert_user_and_close(&a, "operator");

    cluster_set_role_finding(cluster->nodes[0]->cluster, (struct role_finding){.role = ROLE_SUPERSEDED});
    attempt_open(&a, cluster, &certified);
    assert_user_and_close(&a, "CN=billing");
}
