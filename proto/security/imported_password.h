/* A password of which only RabbitMQ's hash is known.
 *
 * That hash is one round of a fast function over a short salt and the password, so it is never stored. It
 * takes the place of the password in a SCRAM verifier instead. Checking or guessing an imported password
 * therefore costs as much as for any other. All functions are thread-safe. */
#ifndef PROTO_SECURITY_IMPORTED_PASSWORD_H
#define PROTO_SECURITY_IMPORTED_PASSWORD_H

#include "proto/security/scram.h"

enum { PASSWORD_HASH_SALT_SIZE = 4, PASSWORD_DIGEST_MAX = 64, PASSWORD_HASH_TEXT_SIZE = 104 };

/* The values are stored in the metadata log. */
enum password_algorithm {
    PASSWORD_NONE = 1, /* The user has no password, and needs a certificate, a token or an access key. */
    PASSWORD_MD5 = 2,
    PASSWORD_SHA_256 = 3,
    PASSWORD_SHA_512 = 4,
};

/* RabbitMQ's hash: digest = H(salt + password). */
struct password_hash {
    enum password_algorithm algorithm;
    uint8_t salt[PASSWORD_HASH_SALT_SIZE];
    uint8_t digest[PASSWORD_DIGEST_MAX];
};

struct imported_password {
    enum password_algorithm algorithm; /* 0 if there is no imported password. */
    uint8_t salt[PASSWORD_HASH_SALT_SIZE];
    struct scram_verifier verifier; /* Of the digest, for SCRAM_SHA_256. Unused for PASSWORD_NONE. */
};

/* Returns "none", "md5", "sha256" or "sha512", or NULL for an invalid value. */
const char *password_algorithm_name(enum password_algorithm algorithm);
size_t password_digest_size(enum password_algorithm algorithm);
/* Parses "none", or ALGORITHM:BASE64 with the salt and the digest. Returns false if the text is malformed. */
bool password_hash_parse(const char *text, struct password_hash *hash);
/* Computes the digest from the algorithm and the salt. Returns false if the algorithm is not available. */
bool password_hash_compute(struct password_hash *hash, const void *password, size_t size);

#endif
