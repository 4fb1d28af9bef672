/* The keys of secrets-key-file, which encrypt the secrets in the cluster metadata
 * (docs/decisions/0057-encrypted-secrets.md).
 *
 * The cipher is OpenSSL's AES-SIV (RFC 5297). It is deterministic, so the retry of a change has the same
 * bytes. A ciphertext is bound to its owner: copied to another queue or access key, it cannot be decrypted.
 */
#ifndef SECURITY_SECRET_KEYS_H
#define SECURITY_SECRET_KEYS_H

#include "node/env/env.h"
#include "proto/security/encrypted_text.h"

enum {
    SECRET_KEYS_MAX = 4,
    SECRET_KEY_SIZE = 32,
    SECRET_CLEAR_MAX = 1024,
    SECRET_TEXT_SIZE = ENCRYPTED_TEXT_LENGTH(SECRET_CLEAR_MAX) + 1, /* Holds a secret in either form. */
};

/* An id is a digest of its key, and is never 0. */
struct secret_key_ids {
    uint32_t items[SECRET_KEYS_MAX]; /* In the order of the file. */
    unsigned count;
};

/* A zeroed struct has no key. */
struct secret_keys {
    struct secret_key_ids ids;
    uint8_t keys[SECRET_KEYS_MAX][SECRET_KEY_SIZE];
    const char *failure; /* A static text with the reason why the file is unusable, or NULL. */
};

/* Reads one key of 64 hexadecimal digits per line, and blocks meanwhile. After a failure there is no key. */
void secret_keys_read(struct secret_keys *k, struct env *env, const char *path);

/* Identifies a secret. The kind is the name of a queue setting, or SECRET_ACCESS_KEY. */
struct secret_owner {
    const char *kind;
    const char *scope; /* The virtual host, or the user. */
    const char *name;  /* The queue, or the id of the access key. */
};
#define SECRET_ACCESS_KEY "access-key"

/* The key must be present, and `clear` must have 1 to SECRET_CLEAR_MAX bytes. */
void secret_encrypt(const struct secret_keys *k, uint32_t key_id, struct secret_owner owner,
                    const char *clear, char out[SECRET_TEXT_SIZE]);
/* Returns `stored` if it is not encrypted, and otherwise `out`. Returns NULL if the key is missing, or if the
 * ciphertext was changed or has another owner. */
const char *secret_decrypt(const struct secret_keys *k, struct secret_owner owner, const char *stored,
                           char out[SECRET_TEXT_SIZE]);

#endif
