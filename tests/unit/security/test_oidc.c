/* Tests the checks of OpenID Connect that an honest provider never triggers. cluster/console/login runs the
 * whole flow. */
#include "node/security/oidc.h"
#include "node/security/jwt.h"
#include "proto/error.h"
#include "tests/unit/run_until.h"
#include "tests/unit/security/helper_issuer.h"
#include <stdio.h>

static const struct security_config config = {
    .oauth_issuer = "https://id.test/", .oauth_client_id = "my console", .oauth_user_claim = "sub"};

static const char *discover(struct oidc_client *c, const char *issuer, const char *token_url,
                            const char *method)
{
    char text[512];
    int size = snprintf(text, sizeof(text),
                        "{\"issuer\":\"%s\",\"authorization_endpoint\":\"https://id.test/a?p=1\","
                        "\"token_endpoint\":\"%s\",\"jwks_uri\":\"https://id.test/k\","
                        "\"token_endpoint_auth_methods_supported\":[\"%s\"]}",
                        issuer, token_url, method);
    return oidc_discover(c, &(struct bytes){(unsigned char *)text, (size_t)size, sizeof(text)});
}

TEST(test_discovery_rejects_another_issuer_and_unprotected_endpoints)
{
    struct oidc_client c;
    struct error error;
    assert_int_equal(oidc_client_init(&c, &config, &error), 0);
    assert_string_equal(c.discovery_url, "https://id.test/.well-known/openid-configuration");
    assert_non_null(discover(&c, "https://other.test/", "https://id.test/t", ""));
    assert_non_null(discover(&c, config.oauth_issuer, "http://id.test/t", ""));
    assert_non_null(discover(&c, config.oauth_issuer, "file:///etc/passwd", ""));
    assert_false(c.has_provider);
    assert_null(discover(&c, config.oauth_issuer, "https://id.test/t", ""));
}

TEST(test_token_request_encodes_the_code_and_sends_the_secret_once)
{
    struct oidc_client c = {.config = &config, .secret = "a:b"};
    const struct oidc_grant grant = {.code = "x&scope=y", .state = "", .redirect_uri = "https://node/"};
    for (int in_body = 0; in_body <= 1; in_body++) {
        struct bytes form = {0}, credentials = {0};
        assert_null(discover(&c, config.oauth_issuer, "https://id.test/t",
                             in_body ? "client_secret_post" : "client_secret_basic"));
        oidc_token_request(&c, &grant, &form, &credentials);
        assert_non_null(strstr((char *)form.data, "&code=x%26scope%3Dy&"));
        assert_int_equal(strstr((char *)form.data, "&client_secret=a%3Ab") != NULL, in_body);
        assert_string_equal(credentials.size > 0 ? (char *)credentials.data : "",
                            in_body ? "" : "my%20console:a%3Ab");
        bytes_close(&form);
        bytes_close(&credentials);
    }
}

TEST(test_id_token_needs_the_nonce_the_client_and_a_verified_address)
{
    static const struct jwt_policy policy = {"i", "console", "email", "", "n", {0}};
    static const char *const claims[] = {
        "'aud':'console','nonce':'n','azp':'console','email_verified':true", /* Only this one is valid. */
        "'aud':'console'",
        "'aud':'console','nonce':'m'",
        "'aud':'other','nonce':'n'",
        "'aud':['console','other'],'nonce':'n','azp':'other'",
        "'aud':'console','nonce':'n','email_verified':false",
    };
    char text[ISSUER_TEXT_SIZE], all[256];
    struct jwt_result result;
    cjose_jwk_t *key = issuer_key("key", 0);
    issuer_key_set(text, key, NULL);
    struct jwk_set *keys = jwk_set_parse(text, strlen(text));
    for (size_t i = 0; i < sizeof(claims) / sizeof(claims[0]); i++) {
        snprintf(all, sizeof(all), "{'iss':'i','exp':100,'email':'a@b',%s}", claims[i]);
        issuer_sign(text, key, "{'alg':'ES256','kid':'key'}", all);
        assert_int_equal(jwt_validate(keys, &policy, text, strlen(text), 0, &result),
                         i == 0 ? 0 : ERR_AUTHENTICATION_FAILED);
    }
    jwk_set_destroy(keys);
    cjose_jwk_release(key);
}
