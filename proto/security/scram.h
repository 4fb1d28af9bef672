/* The computations of SCRAM (RFC 5802 and RFC 7677) that clients and nodes share, on top of OpenSSL. The two
 * sides of the message exchange are in client/core and node/security.
 *
 * As in Kafka, a password is used as its bytes, without SASLprep. All functions are thread-safe. */
#ifndef PROTO_SECURITY_SCRAM_H
#define PROTO_SECURITY_SCRAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SCRAM_ITERATIONS_MIN = 4096,
    SCRAM_ITERATIONS_MAX = 16384,
    SCRAM_SALT_SIZE = 24, /* Size of the salts that Flotilla generates. */
    SCRAM_SALT_MAX = 64,
    SCRAM_KEY_MAX = 64,
    SCRAM_PASSWORD_MAX = 1024,
    SCRAM_VERIFIER_TEXT_SIZE = 320,
};

/* Kafka's wire values, which are also stored in the metadata log. */
enum scram_mechanism { SCRAM_SHA_256 = 1, SCRAM_SHA_512 = 2 };
enum { SCRAM_MECHANISMS = 2 };

/* A node stores this verifier in place of a password. The keys have scram_key_size(mechanism) bytes. */
struct scram_verifier {
    enum scram_mechanism mechanism;
    uint32_t iterations;
    uint8_t salt[SCRAM_SALT_MAX];
    size_t salt_size;
    uint8_t stored_key[SCRAM_KEY_MAX];
    uint8_t server_key[SCRAM_KEY_MAX];
};

/* Returns the SASL name, such as "SCRAM-SHA-256", or NULL for an invalid value. */
const char *scram_mechanism_name(enum scram_mechanism mechanism);
size_t scram_key_size(enum scram_mechanism mechanism);

/* Computes SaltedPassword with PBKDF2, which takes several milliseconds of CPU time. */
void scram_salt_password(enum scram_mechanism mechanism, const void *password, size_t password_size,
                         const uint8_t *salt, size_t salt_size, uint32_t iterations,
                         uint8_t salted_password[SCRAM_KEY_MAX]);
/* Computes the two keys of `verifier`, whose mechanism must be set. */
void scram_verifier_set_keys(struct scram_verifier *verifier, const uint8_t *salted_password);

/* In the next three functions, `message` is the AuthMessage of RFC 5802, section 3. */
void scram_client_proof(enum scram_mechanism mechanism, const uint8_t *salted_password, const void *message,
                        size_t message_size, uint8_t proof[SCRAM_KEY_MAX]);
/* Checks a client's proof in constant time. */
bool scram_proof_is_valid(const struct scram_verifier *verifier, const void *message, size_t message_size,
                          const uint8_t *proof);
void scram_server_signature(const struct scram_verifier *verifier, const void *message, size_t message_size,
                            uint8_t signature[SCRAM_KEY_MAX]);

/* Convert a verifier to and from the text form of RFC 5803: SCRAM-SHA-256$ITERATIONS:SALT$STORED:SERVER.
 * Parsing returns false if the text is malformed or a value is outside the limits above. */
void scram_verifier_format(const struct scram_verifier *verifier, char text[SCRAM_VERIFIER_TEXT_SIZE]);
bool scram_verifier_parse(const char *text, struct scram_verifier *verifier);

#endif
