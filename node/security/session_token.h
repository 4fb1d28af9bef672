/* The value of the console's session cookie: a statement about a login, signed with Ed25519 (RFC 8032) by the
 * node that has checked the login (docs/decisions/0063-the-console.md). This module uses no I/O or
 * clock.
 */
#ifndef SECURITY_SESSION_TOKEN_H
#define SECURITY_SESSION_TOKEN_H

#include "proto/security/acl.h"
#include "proto/security/base64.h"
#include <stdbool.h>
#include <stdint.h>

enum {
    SESSION_KEY_SIZE = 32, /* Of a private and of a public key. */
    SESSION_SIGNATURE_SIZE = 64,
    SESSION_TOKEN_BYTES_MAX = 1 + 6 * 8 + USER_NAME_MAX + ROLE_LIST_SIZE + SESSION_SIGNATURE_SIZE,
    SESSION_TOKEN_SIZE = BASE64_TEXT_SIZE(SESSION_TOKEN_BYTES_MAX),
};

struct session_claims {
    uint64_t key_id;  /* The session_key_id of the signer. */
    uint64_t id;      /* Random. */
    uint64_t version; /* The signer's metadata version at the login, which orders sessions without a clock. */
    uint64_t password_changed;      /* As in Flotilla__UserRecord at the login; 0 for a login with a token. */
    int64_t started_ms, expires_ms; /* Since the epoch. */
};

struct session_token {
    struct session_claims claims;
    char user[USER_NAME_MAX + 1];
    char roles[ROLE_LIST_SIZE];

    /* Private. */
    unsigned char bytes[SESSION_TOKEN_BYTES_MAX];
    size_t size;
};

/* Any random bytes are a private key. */
void session_key_derive(const uint8_t private_key[SESSION_KEY_SIZE], uint8_t public_key[SESSION_KEY_SIZE]);
uint64_t session_key_id(const uint8_t public_key[SESSION_KEY_SIZE]);

/* `user` has 1 to USER_NAME_MAX bytes, and `roles` are those of its OAuth token. The text is base64. */
void session_token_sign(const struct session_claims *claims, const char *user, const char *roles,
                        const uint8_t private_key[SESSION_KEY_SIZE], char text[SESSION_TOKEN_SIZE]);
/* Returns false if the text is malformed. The result proves nothing until session_token_verify accepts it. */
bool session_token_parse(struct session_token *token, const char *text, size_t size);
bool session_token_verify(const struct session_token *token, const uint8_t public_key[SESSION_KEY_SIZE]);

#endif
