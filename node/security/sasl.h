/* The SASL mechanisms, and the parsers of the messages that clients send: SCRAM (RFC 5802), PLAIN (RFC 4616)
 * and OAUTHBEARER (RFC 7628). These messages arrive before a login, so anyone can send them.
 *
 * The parsers allocate nothing and take time linear in the message. Each returns NULL on success, or the
 * reason for the rejection: a static string that contains nothing from the message. A `struct sasl_text` in a
 * result points into the message. All functions are thread-safe. */
#ifndef SECURITY_SASL_H
#define SECURITY_SASL_H

#include "proto/security/acl.h"
#include "proto/security/scram.h"

enum sasl_mechanism { SASL_SCRAM_SHA_256, SASL_SCRAM_SHA_512, SASL_PLAIN, SASL_OAUTHBEARER, SASL_MECHANISMS };

enum {
    SASL_NAME_SIZE = USER_NAME_MAX + 1,
    SASL_MESSAGE_MAX = 64 * 1024,     /* Limit in bytes on any message. */
    SASL_PASSWORD_MESSAGE_MAX = 4096, /* Limit in bytes on a message of SCRAM or PLAIN. */
    SASL_NONCE_MAX = 256,             /* Limit in bytes on a client's SCRAM nonce. */
};

/* Bytes that are not zero-terminated. `data` may be NULL if `size` is 0. */
struct sasl_text {
    const char *data;
    size_t size;
};

/* Returns the registered name, such as "SCRAM-SHA-256". */
const char *sasl_mechanism_name(enum sasl_mechanism mechanism);
/* Returns the mechanism with exactly this name, or SASL_MECHANISMS. */
enum sasl_mechanism sasl_mechanism_find(struct sasl_text name);

/* No client may act for another user, so the parsers of SCRAM and PLAIN reject an authorization id that is
 * neither empty nor the user. */

struct sasl_scram_first {
    char user[SASL_NAME_SIZE]; /* With the escapes removed. */
    struct sasl_text header;   /* The GS2 header, such as "n,,". */
    struct sasl_text bare;     /* The rest of the message. */
    struct sasl_text nonce;
};
const char *sasl_parse_scram_first(struct sasl_text message, struct sasl_scram_first *first);

struct sasl_scram_final {
    struct sasl_text without_proof;
    struct sasl_text binding; /* The channel binding field, in base64. */
    struct sasl_text nonce;
    uint8_t proof[SCRAM_KEY_MAX];
    size_t proof_size;
};
const char *sasl_parse_scram_final(struct sasl_text message, struct sasl_scram_final *final);

struct sasl_plain {
    char user[SASL_NAME_SIZE];
    struct sasl_text password; /* 1 to SCRAM_PASSWORD_MAX bytes. */
};
const char *sasl_parse_plain(struct sasl_text message, struct sasl_plain *plain);

struct sasl_bearer {
    char authorization_id[SASL_NAME_SIZE]; /* If it is not empty, it must equal the token's user. */
    struct sasl_text token;
};
const char *sasl_parse_bearer(struct sasl_text message, struct sasl_bearer *bearer);

#endif
