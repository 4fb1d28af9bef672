/* The client's side of the SASL mechanisms: SCRAM (RFC 5802 and RFC 7677), PLAIN (RFC 4616) and OAUTHBEARER
 * (RFC 7628). These functions only build and check messages; login.c sends them.
 *
 * A struct sasl_exchange holds the state of one login. A SCRAM exchange is complete only when the node has
 * proved that it knows the user's verifier. No message of this module contains a secret or text from the
 * node. */
#ifndef CLIENT_CORE_BASE_SASL_H
#define CLIENT_CORE_BASE_SASL_H

#include "client/core/base/options.h"
#include "proto/security/scram.h"

enum {
    SASL_NONCE_MAX = 64,
    SASL_TOKEN_MAX = 32 * 1024, /* Limit on a bearer token. A node accepts frames of 64 KiB before a login. */
    SASL_MESSAGE_MAX = SASL_TOKEN_MAX + 64,
};

enum sasl_step {
    SASL_IDLE,
    SASL_SCRAM_CHALLENGE, /* Waiting for the server-first-message. */
    SASL_SCRAM_SIGNATURE, /* Waiting for the server-final-message. */
    SASL_RESULT,          /* PLAIN or OAUTHBEARER: waiting for the result. */
    SASL_ERROR,           /* OAUTHBEARER: the node has rejected the token, and its error follows. */
};

struct sasl_exchange {
    enum sasl_step step;
    char nonce[SASL_NONCE_MAX + 1];
    uint8_t signature[SCRAM_KEY_MAX]; /* The ServerSignature that the node must send. */
};

/* The last SaltedPassword and its inputs. All nodes have the same salt for a user, so a client runs PBKDF2
 * once instead of for every connection and renewal. Zeroed memory is an empty cache. The owner wipes it. */
struct sasl_key_cache {
    char password[SCRAM_PASSWORD_MAX + 1];
    struct scram_verifier verifier;
    uint8_t salted_password[SCRAM_KEY_MAX];
};

/* A message for the node. It may contain a secret, so the caller wipes it. */
struct sasl_message {
    size_t size;
    char data[SASL_MESSAGE_MAX];
};

/* Starts an exchange and writes its first message. `secret` is the password or token, within
 * SCRAM_PASSWORD_MAX or SASL_TOKEN_MAX. `nonce` is unpredictable printable text without a comma; only SCRAM
 * uses it. */
void sasl_begin(struct sasl_exchange *x, const struct client_security *security, const char *secret,
                const char *nonce, struct sasl_message *out);
/* Handles a challenge and writes the reply. Returns NULL, or a static message if the challenge is
 * unacceptable. */
const char *sasl_continue(struct sasl_exchange *x, const struct client_security *security, const char *secret,
                          struct sasl_key_cache *cache, const void *challenge, size_t size,
                          struct sasl_message *out);
/* Handles the node's report of success and its final `token`. Returns NULL if the login is complete, or a
 * static message if the node cannot be trusted. */
const char *sasl_finish(struct sasl_exchange *x, const struct client_security *security, const void *token,
                        size_t size);

#endif
