/* Implements the token issuer with cjose. */
#include "tests/unit/security/helper_issuer.h"
#include "node/base/assert.h"
#include <jansson.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

cjose_jwk_t *issuer_key(const char *id, size_t rsa_bits)
{
    cjose_jwk_t *key = rsa_bits > 0 ? cjose_jwk_create_RSA_random(rsa_bits, NULL, 0, NULL)
                                    : cjose_jwk_create_EC_random(CJOSE_JWK_EC_P_256, NULL);
    ASSERT(key != NULL && cjose_jwk_set_kid(key, id, strlen(id), NULL));
    return key;
}

void issuer_key_set(char text[ISSUER_TEXT_SIZE], const cjose_jwk_t *key, ...)
{
    va_list keys;
    int size = snprintf(text, ISSUER_TEXT_SIZE, "{\"keys\":[");
    va_start(keys, key);
    for (const char *comma = ""; key != NULL; key = va_arg(keys, const cjose_jwk_t *), comma = ",") {
        char *json = cjose_jwk_to_json(key, false, NULL);
        size += snprintf(text + size, (size_t)(ISSUER_TEXT_SIZE - size), "%s%s", comma, json);
        ASSERT(size < ISSUER_TEXT_SIZE - 2);
        free(json);
    }
    va_end(keys);
    strcpy(text + size, "]}");
}

static char *to_json(const char *text)
{
    char *json = strdup(text);
    for (char *quote = json; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return json;
}

char *issuer_sign(char token[ISSUER_TEXT_SIZE], const cjose_jwk_t *key, const char *header,
                  const char *claims)
{
    char *header_json = to_json(header), *claims_json = to_json(claims);
    json_t *fields = json_loads(header_json, 0, NULL);
    cjose_jws_t *jws = cjose_jws_sign(key, fields, (const uint8_t *)claims_json, strlen(claims_json), NULL);
    const char *text;
    ASSERT(jws != NULL && cjose_jws_export(jws, &text, NULL));
    snprintf(token, ISSUER_TEXT_SIZE, "%s", text);
    cjose_jws_release(jws);
    json_decref(fields);
    free(header_json);
    free(claims_json);
    return token;
}

static char *encode(const char *text)
{
    char *json = to_json(text), *encoded;
    size_t size;
    ASSERT(cjose_base64url_encode((const uint8_t *)json, strlen(json), &encoded, &size, NULL));
    free(json);
    return encoded;
}

char *issuer_forge(char token[ISSUER_TEXT_SIZE], const char *header, const char *claims,
                   const char *signature)
{
    char *first = encode(header), *second = encode(claims);
    snprintf(token, ISSUER_TEXT_SIZE, "%s.%s.%s", first, second, signature);
    free(first);
    free(second);
    return token;
}
