/* Tests the validation of tokens. Lesson: brokers have accepted tokens without checking their signature,
 * issuer, audience or expiry. */
#include "node/security/jwt.h"
#include "proto/error.h"
#include "tests/unit/run_until.h"
#include "tests/unit/security/helper_issuer.h"
#include <stdio.h>
#include <string.h>

#define NOW_MS    INT64_C(1000000)
#define SCOPE     "'iss':'https://issuer.test','aud':'flotilla'"
#define CLAIMS    "{" SCOPE ",'sub':'alice','exp':1060}"
#define EC_HEADER "{'alg':'ES256','kid':'ec'}"

static const struct jwt_policy policy = {"https://issuer.test", "flotilla", "sub", "sso:", NULL, {0}};
static cjose_jwk_t *ec, *rsa;
static struct jwk_set *keys;
static char token[ISSUER_TEXT_SIZE], key_set[ISSUER_TEXT_SIZE];
static struct jwt_result result;

static int set_up(void **)
{
    ec = issuer_key("ec", 0);
    rsa = issuer_key("rsa", 2048);
    issuer_key_set(key_set, ec, rsa, NULL);
    keys = jwk_set_parse(key_set, strlen(key_set));
    return jwk_set_count(keys) != 2;
}

static int tear_down(void **)
{
    jwk_set_destroy(keys);
    cjose_jwk_release(ec);
    cjose_jwk_release(rsa);
    return 0;
}

GROUP_FIXTURE(set_up, tear_down);

static int validate(const char *text)
{
    return jwt_validate(keys, &policy, text, strlen(text), NOW_MS, &result);
}

static void assert_rejected(const char *text, const char *reason)
{
    assert_int_equal(validate(text), ERR_AUTHENTICATION_FAILED);
    assert_string_equal(result.user, "");
    if (strstr(result.reason, reason) == NULL)
        fail_msg("expected \"%s\" in \"%s\"", reason, result.reason);
}

TEST(test_token_is_accepted_with_each_kind_of_key)
{
    assert_int_equal(validate(issuer_sign(token, ec, EC_HEADER, CLAIMS)), 0);
    assert_string_equal(result.user, "sso:alice");
    assert_int_equal(result.lifetime_ms, 60000);
    assert_int_equal(validate(issuer_sign(token, rsa, "{'alg':'RS256','kid':'rsa'}", CLAIMS)), 0);
    assert_int_equal(validate(issuer_sign(token, rsa, "{'alg':'PS512','kid':'rsa'}", CLAIMS)), 0);
    assert_int_equal(validate(issuer_sign(token, rsa, "{'alg':'RS384'}", CLAIMS)), 0);
}

TEST(test_token_is_accepted_with_audience_list_and_small_clock_skew)
{
    const char *claims =
        "{'iss':'https://issuer.test','aud':['x','flotilla'],'sub':'a','exp':1e300,'nbf':1059.5}";
    assert_int_equal(validate(issuer_sign(token, ec, EC_HEADER, claims)), 0);
    assert_true(result.lifetime_ms < UINT64_MAX / 1000000);
}

TEST(test_token_is_rejected_with_wrong_claims)
{
    static const char *const cases[][2] = {
        {"{'aud':'flotilla','sub':'a','exp':1060}", "issuer"},
        {"{'iss':'https://issuer.test/','aud':'flotilla','sub':'a','exp':1060}", "issuer"},
        {"{'iss':'https://issuer.test','sub':'a','exp':1060}", "audience"},
        {"{'iss':'https://issuer.test','aud':['flotilla2',['flotilla']],'sub':'a','exp':1060}", "audience"},
        {"{" SCOPE ",'sub':'a'}", "no expiry"},
        {"{" SCOPE ",'sub':'a','exp':'1060'}", "no expiry"},
        {"{" SCOPE ",'sub':'a','exp':1000}", "expired"},
        {"{" SCOPE ",'sub':'a','exp':-1e300}", "expired"},
        {"{" SCOPE ",'sub':'a','exp':2000,'nbf':1061}", "not valid yet"},
        {"{" SCOPE ",'sub':'a','exp':2000,'nbf':null}", "not valid yet"},
        {"{" SCOPE ",'exp':1060}", "oauth-user-claim"},
        {"{" SCOPE ",'sub':'','exp':1060}", "oauth-user-claim"},
        {"{" SCOPE ",'sub':7,'exp':1060}", "oauth-user-claim"},
        {"{" SCOPE ",'sub':'admin\\u0000x','exp':1060}", "malformed"},
        {"{" SCOPE ",'sub':'a','sub':'admin','exp':1060}", "malformed"},
        {"[]", "malformed"},
    };
    char claims[512];
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_rejected(issuer_sign(token, ec, EC_HEADER, cases[i][0]), cases[i][1]);
    snprintf(claims, sizeof(claims), "{" SCOPE ",'exp':1060,'sub':'%0252d'}", 0);
    assert_rejected(issuer_sign(token, ec, EC_HEADER, claims), "too long");
}

TEST(test_token_is_rejected_without_the_issuers_signature)
{
    char good[ISSUER_TEXT_SIZE], header[1024], zeros[87] = {0};
    const char *signature = strrchr(issuer_sign(good, ec, EC_HEADER, CLAIMS), '.') + 1;
    assert_rejected(issuer_forge(token, EC_HEADER, "{" SCOPE ",'sub':'admin','exp':1060}", signature),
                    "signature");
    assert_rejected(issuer_forge(token, EC_HEADER, CLAIMS, memset(zeros, 'A', 86)), "signature");
    assert_rejected(issuer_forge(token, EC_HEADER, CLAIMS, "AA"), "signature");
    assert_rejected(issuer_forge(token, "{'alg':'none'}", CLAIMS, ""), "not a signed JWT");
    assert_rejected(issuer_forge(token, "{'alg':'none','kid':'ec'}", CLAIMS, "AA"), "not allowed");
    assert_rejected(issuer_forge(token, "{'alg':'ES256','alg':'none'}", CLAIMS, "AA"), "not a signed JWT");

    cjose_jwk_t *attacker = issuer_key("ec", 0);
    char *public_key = cjose_jwk_to_json(attacker, false, NULL);
    snprintf(header, sizeof(header), "{'alg':'ES256','kid':'ec','jku':'https://evil.test','jwk':%s}",
             public_key);
    assert_rejected(issuer_sign(token, attacker, header, CLAIMS), "signature");
    cjose_get_dealloc()(public_key);
    cjose_jwk_release(attacker);
}

TEST(test_token_is_rejected_if_algorithm_and_key_disagree)
{
    cjose_jwk_t *public_as_secret =
        cjose_jwk_create_oct_spec((const uint8_t *)key_set, strlen(key_set), NULL);
    assert_rejected(issuer_sign(token, public_as_secret, "{'alg':'HS256','kid':'rsa'}", CLAIMS),
                    "not allowed");
    cjose_jwk_release(public_as_secret);
    assert_rejected(issuer_sign(token, ec, "{'alg':'ES256','kid':'rsa'}", CLAIMS), "does not match");
    assert_rejected(issuer_forge(token, "{'alg':'ES512','kid':'ec'}", CLAIMS, "AA"), "does not match");
    assert_rejected(issuer_sign(token, ec, "{'alg':'ES256','kid':'ec','crit':['b64']}", CLAIMS), "extension");
}

TEST(test_unknown_key_id_is_reported_separately)
{
    assert_int_equal(validate(issuer_sign(token, ec, "{'alg':'ES256','kid':'new'}", CLAIMS)), ERR_NOT_FOUND);
    issuer_sign(token, ec, EC_HEADER, CLAIMS);
    assert_int_equal(jwt_validate(NULL, &policy, token, strlen(token), NOW_MS, &result), ERR_NOT_FOUND);
}

TEST(test_key_set_skips_unsuitable_keys)
{
    char text[ISSUER_TEXT_SIZE];
    cjose_jwk_t *weak = issuer_key("weak", 1024), *symmetric = cjose_jwk_create_oct_random(256, NULL);
    issuer_key_set(text, weak, symmetric, ec, NULL);
    struct jwk_set *set = jwk_set_parse(text, strlen(text));
    assert_int_equal(jwk_set_count(set), 1);
    jwk_set_destroy(set);
    assert_null(jwk_set_parse("<html>", 6));
    assert_null(jwk_set_parse("{\"keys\":{}}", 11));
    cjose_jwk_release(weak);
    cjose_jwk_release(symmetric);
}

TEST(test_unverified_address_names_no_user_in_any_kind_of_token)
{
    static const struct {
        const char *user_claim, *members;
        bool is_accepted;
    } cases[] = {
        {"email", "'email':'a@b','email_verified':true", true},
        {"email", "'email':'a@b','email_verified':'true'", true},
        {"email", "'email':'a@b'", true},
        {"sub", "'sub':'s','email':'a@b','email_verified':false", true},
        {"sub", "'sub':'s','email_verified':false,'phone_number_verified':false", true},
        {"email", "'email':'a@b','email_verified':false", false},
        {"email", "'email':'a@b','email_verified':'False'", false},
        {"email", "'email':'a@b','email_verified':0", false},
        {"email", "'email':'a@b','email_verified':null", false},
        {"preferred_username", "'preferred_username':'a@b','email':'A@b','email_verified':false", false},
        {"https://a.test/email", "'https://a.test/email':'a@b','email_verified':false", false},
        {"phone_number", "'phone_number':'+1','phone_number_verified':false", false},
    };
    char claims[512];
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        snprintf(claims, sizeof(claims), "{" SCOPE ",'exp':1060,'nonce':'n',%s}", cases[i].members);
        issuer_sign(token, ec, EC_HEADER, claims);
        for (int is_id_token = 0; is_id_token < 2; is_id_token++) {
            struct jwt_policy p = policy;
            p.user_claim = cases[i].user_claim;
            p.nonce = is_id_token ? "n" : NULL;
            int status = jwt_validate(keys, &p, token, strlen(token), NOW_MS, &result);
            assert_int_equal(status, cases[i].is_accepted ? 0 : ERR_AUTHENTICATION_FAILED);
            assert_true(status == 0 || strstr(result.reason, "not verified") != NULL);
        }
    }
}

static int read_roles(struct jwt_roles_policy roles, const char *members)
{
    char claims[1024];
    struct jwt_policy with_roles = policy;
    with_roles.roles = roles;
    snprintf(claims, sizeof(claims), "{" SCOPE ",'sub':'a','exp':1060,%s}", members);
    issuer_sign(token, ec, EC_HEADER, claims);
    return jwt_validate(keys, &with_roles, token, strlen(token), NOW_MS, &result);
}

static bool is_same_text(const void *data, const char *role)
{
    return strcmp(data, role) == 0;
}

TEST(test_roles_come_from_the_chosen_claim)
{
    /* The claim, the prefix, the separator, the token's members, and the roles. */
    static const char *const cases[][5] = {
        {"", "", "", "'roles':['admin'],'':'admin'", ""},
        {"groups", "", "", "'roles':['admin']", ""},
        {"roles", "", ",", "'roles':['a',7,'b c','a','x,admin','*','']", "a,b c"},
        {"roles", "", "", "'roles':'billing,admin'", ""},
        {"roles", "", "", "'roles':'billing admin'", "billing admin"},
        {"roles", "", ",", "'roles':',billing admin, b,,c,'", "billing admin,b,c"},
        {"roles", "", ";,", "'roles':'a;b,c'", "a,b,c"},
        {"scope", "", "", "'scope':'openid admin'", "openid admin"},
        {"scope", "f:", " ", "'scope':'admin f:viewer  f: f:b x,f:admin'", "viewer,b"},
        {"realm_access.roles", "", "", "'realm_access':{'roles':['a']}", "a"},
        {"https://a.test/x.roles", "", "", "'https://a.test/x':{'roles':'a'}", "a"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct jwt_roles_policy roles = {cases[i][0], cases[i][1], cases[i][2], {0}};
        assert_int_equal(read_roles(roles, cases[i][3]), 0);
        assert_string_equal(result.roles, cases[i][4]);
    }
    char many[512] = "'g':'";
    for (int i = 0; i < 40; i++)
        sprintf(many + strlen(many), "r%d%c", i, i < 39 ? ',' : '\'');
    assert_int_equal(read_roles((struct jwt_roles_policy){"g", "", ",", {is_same_text, "r39"}}, many), 0);
    assert_memory_equal(result.roles, "r39,r0,", 7);
    assert_int_equal(read_roles((struct jwt_roles_policy){"g", "", ",", {0}}, many),
                     ERR_AUTHENTICATION_FAILED);
    assert_int_equal(read_roles((struct jwt_roles_policy){"g", "", ",", {0}}, "'g':{}"),
                     ERR_AUTHENTICATION_FAILED);
}
