/* Builds and parses the messages of OpenID Connect; see oidc.h. */
#include "node/security/oidc.h"
#include "node/base/assert.h"
#include "node/config/security_rules.h"
#include "node/security/download.h"
#include "proto/error.h"
#include "proto/security/base64.h"
#include <ctype.h>
#include <errno.h>
#include <jansson.h>
#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <stdio.h>

/* ---- the client and its provider ---- */

static const char *check_web_url(const char *url)
{
    bool is_file;
    return download_check_url(url, &is_file) != NULL || is_file
               ? "it must be an https:// URL, or an http:// URL of a loopback address"
               : NULL;
}

static const char *read_secret(const char *path, char secret[OIDC_SECRET_SIZE])
{
    if (security_is_world_writable(path))
        return WORLD_WRITABLE_REASON;
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return strerror(errno);
    setbuf(file, NULL); /* A buffer would keep a copy. */
    size_t size = fread(secret, 1, OIDC_SECRET_SIZE, file);
    fclose(file);
    if (size == OIDC_SECRET_SIZE)
        return "the secret is too long";
    while (size > 0 && isspace((unsigned char)secret[size - 1]))
        size--;
    secret[size] = '\0';
    return size == 0 || strcspn(secret, "\r\n") != size ? "the file must have the secret as its only line"
                                                        : NULL;
}

int oidc_client_init(struct oidc_client *c, const struct security_config *config, struct error *error)
{
    const char *issuer = config->oauth_issuer, *path = config->oauth_client_secret_file;
    int size = (int)strlen(issuer);
    *c = (struct oidc_client){.config = config};
    snprintf(c->discovery_url, sizeof(c->discovery_url), "%.*s/.well-known/openid-configuration",
             size - (issuer[size - 1] == '/'), issuer);
    const char *problem = check_web_url(issuer);
    if (problem != NULL)
        error_set(error, ERR_INVALID_CONFIG, "oauth-issuer is not valid with oauth-client-id: %s", problem);
    else if (path[0] != '\0' && (problem = read_secret(path, c->secret)) != NULL)
        error_set(error, ERR_INVALID_CONFIG, "oauth-client-secret-file %s: %s", path, problem);
    return problem != NULL ? ERR_INVALID_CONFIG : 0;
}

static bool text_equals(const json_t *value, const char *text)
{
    return json_is_string(value) && strcmp(json_string_value(value), text) == 0;
}

static bool list_has(const json_t *list, const char *text)
{
    for (size_t i = 0; i < json_array_size(list); i++)
        if (text_equals(json_array_get(list, i), text))
            return true;
    return false;
}

static bool take_url(const json_t *document, const char *name, char url[CONFIG_PATH_SIZE])
{
    const char *text = json_string_value(json_object_get(document, name));
    return text != NULL && snprintf(url, CONFIG_PATH_SIZE, "%s", text) < CONFIG_PATH_SIZE &&
           check_web_url(url) == NULL;
}

const char *oidc_discover(struct oidc_client *c, const struct bytes *document)
{
    json_t *root = json_loadb((const char *)document->data, document->size, JSON_REJECT_DUPLICATES, NULL);
    const json_t *methods = json_object_get(root, "token_endpoint_auth_methods_supported");
    struct oidc_provider p = {.wants_secret_in_body = list_has(methods, "client_secret_post") &&
                                                      !list_has(methods, "client_secret_basic")};
    const char *problem = NULL;
    if (!text_equals(json_object_get(root, "issuer"), c->config->oauth_issuer))
        problem = "the issuer in the document is not exactly oauth-issuer";
    else if (!take_url(root, "authorization_endpoint", p.authorization_url) ||
             !take_url(root, "token_endpoint", p.token_url) || !take_url(root, "jwks_uri", p.jwks_url))
        problem = "authorization_endpoint, token_endpoint or jwks_uri is missing, or does not use https://";
    json_decref(root);
    if (problem == NULL) {
        c->provider = p;
        c->has_provider = true;
    }
    return problem;
}

/* ---- the values of a flow ---- */

static void digest(const void *data, size_t size, char text[OIDC_DIGEST_SIZE])
{
    unsigned char hash[32];
    char padded[BASE64_TEXT_SIZE(sizeof(hash))];
    bool ok = EVP_Digest(data, size, hash, NULL, EVP_sha256(), NULL) == 1;
    ASSERT(ok);
    base64_encode(hash, sizeof(hash), padded);
    for (size_t i = 0; i < OIDC_DIGEST_SIZE - 1; i++)
        text[i] = padded[i] == '+' ? '-' : padded[i] == '/' ? '_' : padded[i];
    text[OIDC_DIGEST_SIZE - 1] = '\0';
}

enum purpose { STATE, NONCE, VERIFIER };

static void derive(const uint8_t flow[OIDC_FLOW_SIZE], enum purpose purpose, char text[OIDC_DIGEST_SIZE])
{
    uint8_t input[1 + OIDC_FLOW_SIZE] = {(uint8_t)purpose};
    memcpy(input + 1, flow, OIDC_FLOW_SIZE);
    digest(input, sizeof(input), text);
}

bool oidc_state_matches(const struct oidc_grant *grant)
{
    char state[OIDC_DIGEST_SIZE];
    derive(grant->flow, STATE, state);
    return strlen(grant->state) == strlen(state) && CRYPTO_memcmp(grant->state, state, sizeof(state)) == 0;
}

void oidc_nonce(const uint8_t flow[OIDC_FLOW_SIZE], char nonce[OIDC_DIGEST_SIZE])
{
    derive(flow, NONCE, nonce);
}

/* ---- requests and responses ---- */

/* Appends `prefix` as it is, and `value` with percent-encoding. */
static void append(struct bytes *out, const char *prefix, const char *value)
{
    bytes_append(out, prefix, strlen(prefix));
    for (const unsigned char *at = (const unsigned char *)value; *at != '\0'; at++) {
        char escape[4];
        if (isalnum(*at) || strchr("-._~", *at) != NULL)
            bytes_put_u8(out, *at);
        else
            bytes_append(out, escape, (size_t)snprintf(escape, sizeof(escape), "%%%02X", *at));
    }
}

/* Returns the least scope with which an ID token has the claim (Core 1.0, section 5.4). */
static const char *scope_for(const char *claim)
{
    return strcmp(claim, "sub") == 0     ? "openid"
           : strcmp(claim, "email") == 0 ? "openid email"
                                         : "openid profile";
}

void oidc_authorization_url(const struct oidc_client *c, const uint8_t flow[OIDC_FLOW_SIZE],
                            const char *redirect_uri, struct bytes *url)
{
    char state[OIDC_DIGEST_SIZE], nonce[OIDC_DIGEST_SIZE], verifier[OIDC_DIGEST_SIZE],
        challenge[OIDC_DIGEST_SIZE];
    ASSERT(c != NULL);
    derive(flow, STATE, state);
    derive(flow, NONCE, nonce);
    derive(flow, VERIFIER, verifier);
    digest(verifier, strlen(verifier), challenge);
    append(url, c->provider.authorization_url, "");
    append(url, strchr(c->provider.authorization_url, '?') != NULL ? "&" : "?", "");
    append(url, "response_type=code&client_id=", c->config->oauth_client_id);
    append(url, "&scope=", scope_for(c->config->oauth_user_claim));
    append(url, "&redirect_uri=", redirect_uri);
    append(url, "&state=", state);
    append(url, "&nonce=", nonce);
    append(url, "&code_challenge_method=S256&code_challenge=", challenge);
    bytes_put_u8(url, 0);
}

void oidc_token_request(const struct oidc_client *c, const struct oidc_grant *grant, struct bytes *form,
                        struct bytes *credentials)
{
    char verifier[OIDC_DIGEST_SIZE];
    derive(grant->flow, VERIFIER, verifier);
    append(form, "grant_type=authorization_code&code=", grant->code);
    append(form, "&redirect_uri=", grant->redirect_uri);
    append(form, "&code_verifier=", verifier);
    if (c->secret[0] != '\0' && !c->provider.wants_secret_in_body) {
        /* RFC 6749, section 2.3.1, encodes both parts. */
        append(credentials, "", c->config->oauth_client_id);
        append(credentials, ":", c->secret);
        bytes_put_u8(credentials, 0);
    } else {
        append(form, "&client_id=", c->config->oauth_client_id);
        if (c->secret[0] != '\0')
            append(form, "&client_secret=", c->secret);
    }
    bytes_put_u8(form, 0);
}

const char *oidc_take_id_token(const struct bytes *response, struct bytes *token)
{
    json_t *root = json_loadb((const char *)response->data, response->size, JSON_REJECT_DUPLICATES, NULL);
    const json_t *value = json_object_get(root, "id_token"), *error = json_object_get(root, "error");
    const char *problem = NULL;
    if (text_equals(error, "invalid_client") || text_equals(error, "unauthorized_client"))
        problem = "the provider rejects oauth-client-id or the secret in oauth-client-secret-file";
    else if (error != NULL)
        problem = "the provider rejects the authorization code";
    else if (json_string_length(value) == 0)
        problem = "the provider's response has no ID token";
    else
        bytes_append(token, json_string_value(value), json_string_length(value));
    json_decref(root);
    return problem;
}
