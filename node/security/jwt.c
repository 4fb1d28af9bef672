/* Selects the key for a token, has cjose verify the signature, and checks the claims. */
#include "node/security/jwt.h"
#include "node/security/roles.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <cjose/cjose.h>
#include <ctype.h>
#include <jansson.h>
#include <openssl/err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { RSA_MODULUS_TEXT_MIN = (2048 + 5) / 6 };
/* Keeps the lifetime representable in nanoseconds, whatever the token claims. */
#define LIFETIME_MAX_MS (366.0 * 24 * 3600 * 1000)

struct algorithm {
    const char *name;
    const char *curve; /* NULL for RSA. */
};

static const struct algorithm algorithms[] = {
    {"RS256", NULL}, {"RS384", NULL},    {"RS512", NULL},    {"PS256", NULL},    {"PS384", NULL},
    {"PS512", NULL}, {"ES256", "P-256"}, {"ES384", "P-384"}, {"ES512", "P-521"},
};

struct key {
    json_t *fields;
    cjose_jwk_t *jwk;
};

struct jwk_set {
    size_t count;
    struct key keys[];
};

static bool text_equals(const json_t *value, const char *text)
{
    return json_is_string(value) && strcmp(json_string_value(value), text) == 0;
}

static bool field_equals(const json_t *object, const char *name, const char *text)
{
    return text_equals(json_object_get(object, name), text);
}

static bool field_is_absent_or_equals(const json_t *object, const char *name, const char *text)
{
    return json_object_get(object, name) == NULL || field_equals(object, name, text);
}

/* ---- keys ---- */

/* Returns false if a number of the key is not base64url. cjose aborts the process on misplaced padding. */
static bool numbers_are_well_formed(const json_t *fields)
{
    static const char *const names[] = {"n", "e", "d", "p", "q", "dp", "dq", "qi", "x", "y"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        const char *text = json_string_value(json_object_get(fields, names[i]));
        if (text == NULL)
            continue;
        size_t digits = strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_");
        size_t padding = strspn(text + digits, "=");
        if (text[digits + padding] != '\0' || digits % 4 == 1 || (padding > 0 && digits % 4 + padding != 4) ||
            padding > 2)
            return false;
    }
    return true;
}

static bool key_is_usable(const json_t *fields)
{
    if (!field_is_absent_or_equals(fields, "use", "sig") || !numbers_are_well_formed(fields))
        return false;
    if (field_equals(fields, "kty", "RSA"))
        return json_string_length(json_object_get(fields, "n")) >= RSA_MODULUS_TEXT_MIN;
    return field_equals(fields, "kty", "EC");
}

struct jwk_set *jwk_set_parse(const char *text, size_t size)
{
    json_t *root = json_loadb(text, size, JSON_REJECT_DUPLICATES, NULL);
    json_t *list = json_object_get(root, "keys");
    struct jwk_set *set = NULL;
    if (json_is_array(list) && json_array_size(list) <= JWK_SET_KEYS_MAX) {
        set = memory_zalloc(sizeof(*set) + json_array_size(list) * sizeof(struct key));
        for (size_t i = 0; i < json_array_size(list); i++) {
            json_t *fields = json_array_get(list, i);
            cjose_jwk_t *jwk = key_is_usable(fields) ? cjose_jwk_import_json(fields, NULL) : NULL;
            if (jwk != NULL)
                set->keys[set->count++] = (struct key){json_incref(fields), jwk};
        }
    }
    json_decref(root);
    ERR_clear_error();
    return set;
}

void jwk_set_destroy(struct jwk_set *set)
{
    for (size_t i = 0; set != NULL && i < set->count; i++) {
        json_decref(set->keys[i].fields);
        cjose_jwk_release(set->keys[i].jwk);
    }
    free(set);
}

size_t jwk_set_count(const struct jwk_set *set)
{
    return set != NULL ? set->count : 0;
}

static bool key_suits(const struct key *key, const struct algorithm *algorithm)
{
    if (!field_is_absent_or_equals(key->fields, "alg", algorithm->name))
        return false;
    if (algorithm->curve == NULL)
        return field_equals(key->fields, "kty", "RSA");
    return field_equals(key->fields, "kty", "EC") && field_equals(key->fields, "crv", algorithm->curve);
}

/* ---- the header ---- */

static int reject(struct jwt_result *result, const char *reason)
{
    result->reason = reason;
    return ERR_AUTHENTICATION_FAILED;
}

/* Returns true if the token consists of three base64url parts that are not empty. */
static bool is_compact_jws(const char *token, size_t size)
{
    unsigned dots = 0;
    for (size_t i = 0; i < size; i++) {
        if (token[i] == '.' && i > 0 && i + 1 < size && token[i - 1] != '.')
            dots++;
        else if (!isalnum((unsigned char)token[i]) && token[i] != '-' && token[i] != '_')
            return false;
    }
    return dots == 2;
}

static json_t *parse_header(const char *token, size_t size)
{
    uint8_t *text;
    size_t text_size, encoded_size = (size_t)((const char *)memchr(token, '.', size) - token);
    if (!cjose_base64url_decode(token, encoded_size, &text, &text_size, NULL))
        return NULL;
    json_t *header = json_loadb((const char *)text, text_size, JSON_REJECT_DUPLICATES, NULL);
    cjose_get_dealloc()(text);
    return header;
}

static int select_key(const struct jwk_set *keys, const json_t *header, const struct key **key,
                      struct jwt_result *result)
{
    const struct algorithm *algorithm = NULL;
    for (size_t i = 0; i < sizeof(algorithms) / sizeof(algorithms[0]); i++)
        if (field_equals(header, "alg", algorithms[i].name))
            algorithm = &algorithms[i];
    if (algorithm == NULL)
        return reject(result, "the token's algorithm is not allowed");
    if (json_object_get(header, "crit") != NULL)
        return reject(result, "the token requires an extension");

    const char *id = json_string_value(json_object_get(header, "kid"));
    unsigned named = 0, suitable = 0;
    for (size_t i = 0; i < jwk_set_count(keys); i++) {
        if (id != NULL && !field_equals(keys->keys[i].fields, "kid", id))
            continue;
        named++;
        if (key_suits(&keys->keys[i], algorithm) && suitable++ == 0)
            *key = &keys->keys[i];
    }
    if (named == 0) {
        result->reason = "the issuer has no key with the token's key id";
        return ERR_NOT_FOUND;
    }
    if (suitable == 0)
        return reject(result, "the token's algorithm does not match the issuer's key");
    /* Trying every key would multiply the CPU time that one forged token costs. */
    if (suitable > 1 && id == NULL)
        return reject(result, "the token has no key id, and the issuer has several keys");
    return 0;
}

/* ---- the claims ---- */

static bool has_audience(const json_t *claim, const char *audience)
{
    for (size_t i = 0; i < json_array_size(claim); i++)
        if (text_equals(json_array_get(claim, i), audience))
            return true;
    return text_equals(claim, audience);
}

/* Returns NULL if an ID token answers this login (OpenID Connect Core 1.0, section 3.1.3.7). What a token
 * states about its user is checked in check_claims, for all kinds of token alike. */
static const char *check_id_token(const json_t *claims, const struct jwt_policy *policy)
{
    if (!has_audience(json_object_get(claims, "aud"), policy->audience) ||
        !field_is_absent_or_equals(claims, "azp", policy->audience))
        return "the ID token was not issued to oauth-client-id";
    if (!field_equals(claims, "nonce", policy->nonce))
        return "the ID token belongs to another login";
    return NULL;
}

/* Returns true if the user's name is an address that the issuer has not verified, and that anyone could have
 * entered (OpenID Connect Core 1.0, section 5.7). The values are compared because issuers copy an address
 * into other claims, such as preferred_username. Some issuers omit the flag, and some send it as a string. */
static bool is_unverified(const json_t *claims, const char *user)
{
    static const char *const addresses[][2] = {{"email", "email_verified"},
                                               {"phone_number", "phone_number_verified"}};
    for (size_t i = 0; i < sizeof(addresses) / sizeof(addresses[0]); i++) {
        const char *address = json_string_value(json_object_get(claims, addresses[i][0]));
        const json_t *flag = json_object_get(claims, addresses[i][1]);
        bool may_be_address =
            address != NULL ? strcasecmp(address, user) == 0 : i == 0 && strchr(user, '@') != NULL;
        if (may_be_address && flag != NULL && !json_is_true(flag) && !text_equals(flag, "true"))
            return true;
    }
    return false;
}

/* A name may itself contain dots, as in Auth0's "https://example.com/roles", so each dot is tried in turn. */
static const json_t *find_claim(const json_t *object, const char *path)
{
    const json_t *found = json_object_get(object, path);
    for (const char *dot = path; object != NULL && found == NULL && (dot = strchr(dot, '.')) != NULL; dot++)
        found = find_claim(json_object_getn(object, path, (size_t)(dot - path)), dot + 1);
    return found;
}

/* Adds the role in `size` bytes of a claim's value. Returns false if the list is full. */
static bool add_role(const struct jwt_roles_policy *policy, const char *value, size_t size, bool must_exist,
                     char roles[ROLE_LIST_SIZE])
{
    char name[ROLE_NAME_MAX + 1];
    size_t skipped = strlen(policy->prefix);
    if (size <= skipped || size - skipped > ROLE_NAME_MAX || memcmp(value, policy->prefix, skipped) != 0)
        return true;
    snprintf(name, sizeof(name), "%.*s", (int)(size - skipped), value + skipped);
    if (!role_name_is_valid(name) ||
        (must_exist && policy->filter.exists != NULL && !policy->filter.exists(policy->filter.data, name)))
        return true;
    return role_list_add(roles, name);
}

/* Returns false if the list is full. Only the operator can name a separator: some issuers send a single group
 * as a string, and a group "billing, admin" must not give the role admin. */
static bool add_roles(const struct jwt_roles_policy *policy, const json_t *claim, bool must_exist,
                      char roles[ROLE_LIST_SIZE])
{
    bool fits = true;
    for (const char *at = json_string_value(claim); fits && at != NULL && *at != '\0';) {
        size_t size = strcspn(at, policy->separator);
        fits = add_role(policy, at, size, must_exist, roles);
        at += size + strspn(at + size, policy->separator);
        at += strspn(at, " ");
    }
    for (size_t i = 0; fits && i < json_array_size(claim); i++) {
        const json_t *item = json_array_get(claim, i);
        fits = add_role(policy, json_string_value(item), json_string_length(item), must_exist, roles);
    }
    return fits;
}

/* An existing role is never dropped, because it may deny something. Other names are kept while they fit, so
 * that a role which is created later applies without a new login. */
static int read_roles(const json_t *claims, const struct jwt_roles_policy *policy, struct jwt_result *result)
{
    if (policy->claim == NULL || policy->claim[0] == '\0')
        return 0;
    const json_t *claim = find_claim(claims, policy->claim);
    if (claim != NULL && !json_is_null(claim) && !json_is_string(claim) && !json_is_array(claim))
        return reject(result, "the claim that oauth-roles-claim names is neither a string nor an array");
    if (!add_roles(policy, claim, true, result->roles))
        return reject(result,
                      "the token has more than 32 roles, or their names exceed 511 bytes; merge roles");
    (void)add_roles(policy, claim, false, result->roles);
    return 0;
}

static int check_claims(const json_t *claims, const struct jwt_policy *policy, int64_t now_ms,
                        struct jwt_result *result)
{
    const json_t *expiry = json_object_get(claims, "exp"), *start = json_object_get(claims, "nbf");
    const json_t *user = json_object_get(claims, policy->user_claim);
    if (!json_is_object(claims))
        return reject(result, "the token's claims are malformed");
    if (!field_equals(claims, "iss", policy->issuer))
        return reject(result, "the token's issuer is not oauth-issuer");
    const char *problem = policy->nonce != NULL ? check_id_token(claims, policy) : NULL;
    if (problem != NULL)
        return reject(result, problem);
    if (!has_audience(json_object_get(claims, "aud"), policy->audience))
        return reject(result, "the token's audience is not oauth-audience");
    if (!json_is_number(expiry))
        return reject(result, "the token has no expiry time");
    double lifetime_ms = json_number_value(expiry) * 1000 - (double)now_ms;
    if (lifetime_ms < 1)
        return reject(result, "the token has expired");
    if (start != NULL &&
        (!json_is_number(start) || json_number_value(start) * 1000 > (double)now_ms + JWT_CLOCK_SKEW_MS))
        return reject(result, "the token is not valid yet");
    if (json_string_length(user) == 0)
        return reject(result, "the token lacks the claim that oauth-user-claim names");
    if (is_unverified(claims, json_string_value(user)))
        return reject(result, "the issuer has not verified the address that names the token's user");
    if (strlen(policy->user_prefix) + json_string_length(user) > USER_NAME_MAX)
        return reject(result, "the token's user name is too long");
    snprintf(result->user, sizeof(result->user), "%s%s", policy->user_prefix, json_string_value(user));
    result->lifetime_ms = (uint64_t)(lifetime_ms < LIFETIME_MAX_MS ? lifetime_ms : LIFETIME_MAX_MS);
    return read_roles(claims, &policy->roles, result);
}

/* The claims are parsed only after the signature has been verified. */
static int verify(const struct key *key, const struct jwt_policy *policy, const char *token, size_t size,
                  int64_t now_ms, struct jwt_result *result)
{
    uint8_t *text;
    size_t text_size;
    int rv;
    cjose_jws_t *jws = cjose_jws_import(token, size, NULL);
    if (jws != NULL && cjose_jws_verify(jws, key->jwk, NULL) &&
        cjose_jws_get_plaintext(jws, &text, &text_size, NULL)) {
        json_t *claims = json_loadb((const char *)text, text_size, JSON_REJECT_DUPLICATES, NULL);
        rv = check_claims(claims, policy, now_ms, result);
        json_decref(claims);
    } else {
        rv = reject(result, "the token's signature is not valid");
    }
    cjose_jws_release(jws);
    ERR_clear_error(); /* The TLS streams of this thread share OpenSSL's error queue. */
    return rv;
}

int jwt_validate(const struct jwk_set *keys, const struct jwt_policy *policy, const char *token, size_t size,
                 int64_t now_ms, struct jwt_result *result)
{
    *result = (struct jwt_result){0};
    json_t *header = is_compact_jws(token, size) ? parse_header(token, size) : NULL;
    const struct key *key = NULL;
    int rv = json_is_object(header) ? select_key(keys, header, &key, result)
                                    : reject(result, "the token is not a signed JWT");
    json_decref(header);
    return rv != 0 ? rv : verify(key, policy, token, size, now_ms, result);
}
