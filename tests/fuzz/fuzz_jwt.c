/* Fuzzes tokens and JWK sets. The input is used as a token, as a token's header, as a JWK set, and as claims
 * that the issuer has signed. Only the last can be accepted. */
#include "node/base/assert.h"
#include "node/security/jwt.h"
#include "tests/unit/security/helper_issuer.h"
#include <stdio.h>
#include <string.h>

#define CLAIMS "{'iss':'issuer','aud':'flotilla','sub':'admin','exp':2000}"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static cjose_jwk_t *ec;
static struct jwk_set *keys;

static void create_keys(void)
{
    char text[ISSUER_TEXT_SIZE];
    cjose_jwk_t *rsa = issuer_key("rsa", 2048);
    ec = issuer_key("ec", 0);
    issuer_key_set(text, ec, rsa, NULL);
    keys = jwk_set_parse(text, strlen(text));
    cjose_jwk_release(rsa);
}

static bool is_accepted(const char *token, size_t size)
{
    static const struct jwt_policy policy = {"issuer", "flotilla", "sub", "", NULL, {0}};
    struct jwt_result result;
    bool accepted = jwt_validate(keys, &policy, token, size, 1000000, &result) == 0;
    ASSERT(accepted ? result.user[0] != '\0' && result.lifetime_ms > 0 : result.reason != NULL);
    return accepted;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char text[ISSUER_TEXT_SIZE / 4], token[ISSUER_TEXT_SIZE], signature[343] = {0};
    if (keys == NULL)
        create_keys();
    ASSERT(!is_accepted((const char *)data, size));
    jwk_set_destroy(jwk_set_parse((const char *)data, size));
    if (size == 0 || data[0] == '\0')
        return 0;
    snprintf(text, sizeof(text), "%.*s", (int)size, (const char *)data);
    /* These are the lengths of a P-256 and an RSA-2048 signature. */
    issuer_forge(token, text, CLAIMS, memset(signature, 'Q', size % 2 == 0 ? 86 : 342));
    ASSERT(!is_accepted(token, strlen(token)));
    issuer_sign(token, ec, "{'alg':'ES256','kid':'ec'}", text);
    is_accepted(token, strlen(token));
    return 0;
}
