/* Validates signed JSON Web Tokens (RFC 7519) against a JWK set (RFC 7517), following the advice of RFC 8725.
 * The cjose library verifies the signatures. This module uses no I/O or clock.
 *
 * The accepted algorithms are RS, PS and ES with SHA-256, -384 or -512. A token's header selects a key only
 * by its id: the fields that carry a key or its location (jwk, jku, x5c, x5u) are never read. */
#ifndef SECURITY_JWT_H
#define SECURITY_JWT_H

#include "proto/security/acl.h"
#include <stdint.h>

enum {
    JWK_SET_KEYS_MAX = 256,
    JWT_CLOCK_SKEW_MS = 60 * 1000, /* How early a token may be used. There is no allowance for its expiry. */
};

struct jwk_set;

/* Parses a JWK set and keeps the public keys that can verify a token. Other keys, such as symmetric keys,
 * keys for encryption and RSA keys below 2048 bits, are skipped. Returns NULL if the text is not a JWK set or
 * has more than JWK_SET_KEYS_MAX keys. */
struct jwk_set *jwk_set_parse(const char *text, size_t size);
void jwk_set_destroy(struct jwk_set *set); /* Accepts NULL. */
size_t jwk_set_count(const struct jwk_set *set);

/* Decides which roles are kept if a token names more than a list can hold. */
struct role_filter {
    bool (*exists)(const void *data, const char *role); /* NULL means that all roles exist. */
    const void *data;
};

struct jwt_policy {
    const char *issuer;      /* Must equal the claim iss. */
    const char *audience;    /* Must equal the claim aud, or one of its elements. */
    const char *user_claim;  /* The claim that names the user. */
    const char *user_prefix; /* Put in front of that name. */
    const char *nonce; /* If not NULL, the token must be an ID token of OpenID Connect with this nonce. */
    struct jwt_roles_policy {
        const char *claim;  /* A claim's name, or a path of names with dots. NULL or empty gives no roles. */
        const char *prefix; /* Is removed from each value. A value without it is ignored. */
        const char *separator; /* Each of these characters splits a claim that is a string. May be empty. */
        struct role_filter filter;
    } roles;
};

struct jwt_result {
    char user[USER_NAME_MAX + 1];
    char roles[ROLE_LIST_SIZE];
    uint64_t lifetime_ms; /* Time until the token expires; greater than 0. */
    const char *reason;   /* Why the token was rejected; a static string. */
};

/* Checks an access token or an ID token; no other code reads a token's claims.
 * Returns 0, ERR_NOT_FOUND if `keys` has no key with the token's key id, or ERR_AUTHENTICATION_FAILED. `keys`
 * may be NULL, and `now_ms` is the time since the epoch. */
int jwt_validate(const struct jwk_set *keys, const struct jwt_policy *policy, const char *token, size_t size,
                 int64_t now_ms, struct jwt_result *result);

#endif
