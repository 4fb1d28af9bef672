/* SCRAM keys, proofs and signatures, named as in RFC 5802, section 3. */
#include "proto/security/scram.h"
#include "proto/security/base64.h"
#include <inttypes.h>
#include <openssl/crypto.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

const char *scram_mechanism_name(enum scram_mechanism mechanism)
{
    return mechanism == SCRAM_SHA_256 ? "SCRAM-SHA-256" : mechanism == SCRAM_SHA_512 ? "SCRAM-SHA-512" : NULL;
}

size_t scram_key_size(enum scram_mechanism mechanism)
{
    return mechanism == SCRAM_SHA_256 ? 32 : 64;
}

static const EVP_MD *digest_of(enum scram_mechanism mechanism)
{
    return mechanism == SCRAM_SHA_256 ? EVP_sha256() : EVP_sha512();
}

/* With valid arguments, OpenSSL fails only if it is out of memory. A login must not continue with a key that
 * was never computed. */
static void require(bool succeeded)
{
    if (!succeeded)
        abort();
}

static void hmac(enum scram_mechanism mechanism, const uint8_t *key, const void *data, size_t size,
                 uint8_t out[SCRAM_KEY_MAX])
{
    require(HMAC(digest_of(mechanism), key, (int)scram_key_size(mechanism), data, size, out, NULL) != NULL);
}

static void hash(enum scram_mechanism mechanism, const uint8_t *key, uint8_t out[SCRAM_KEY_MAX])
{
    require(EVP_Digest(key, scram_key_size(mechanism), out, NULL, digest_of(mechanism), NULL) == 1);
}

static void client_key_of(enum scram_mechanism mechanism, const uint8_t *salted_password,
                          uint8_t client_key[SCRAM_KEY_MAX])
{
    hmac(mechanism, salted_password, "Client Key", strlen("Client Key"), client_key);
}

/* XORs `input` with the ClientSignature. This turns a ClientKey into a proof, and a proof into a ClientKey.
 */
static void apply_client_signature(enum scram_mechanism mechanism, const uint8_t *stored_key,
                                   const void *message, size_t message_size, const uint8_t *input,
                                   uint8_t out[SCRAM_KEY_MAX])
{
    hmac(mechanism, stored_key, message, message_size, out);
    for (size_t i = 0; i < scram_key_size(mechanism); i++)
        out[i] ^= input[i];
}

void scram_salt_password(enum scram_mechanism mechanism, const void *password, size_t password_size,
                         const uint8_t *salt, size_t salt_size, uint32_t iterations,
                         uint8_t salted_password[SCRAM_KEY_MAX])
{
    require(PKCS5_PBKDF2_HMAC(password, (int)password_size, salt, (int)salt_size, (int)iterations,
                              digest_of(mechanism), (int)scram_key_size(mechanism), salted_password) == 1);
}

void scram_verifier_set_keys(struct scram_verifier *verifier, const uint8_t *salted_password)
{
    uint8_t client_key[SCRAM_KEY_MAX];
    client_key_of(verifier->mechanism, salted_password, client_key);
    hash(verifier->mechanism, client_key, verifier->stored_key);
    hmac(verifier->mechanism, salted_password, "Server Key", strlen("Server Key"), verifier->server_key);
    OPENSSL_cleanse(client_key, sizeof(client_key));
}

void scram_client_proof(enum scram_mechanism mechanism, const uint8_t *salted_password, const void *message,
                        size_t message_size, uint8_t proof[SCRAM_KEY_MAX])
{
    uint8_t client_key[SCRAM_KEY_MAX], stored_key[SCRAM_KEY_MAX];
    client_key_of(mechanism, salted_password, client_key);
    hash(mechanism, client_key, stored_key);
    apply_client_signature(mechanism, stored_key, message, message_size, client_key, proof);
    OPENSSL_cleanse(client_key, sizeof(client_key));
}

bool scram_proof_is_valid(const struct scram_verifier *verifier, const void *message, size_t message_size,
                          const uint8_t *proof)
{
    uint8_t client_key[SCRAM_KEY_MAX], stored_key[SCRAM_KEY_MAX];
    apply_client_signature(verifier->mechanism, verifier->stored_key, message, message_size, proof,
                           client_key);
    hash(verifier->mechanism, client_key, stored_key);
    OPENSSL_cleanse(client_key, sizeof(client_key));
    return CRYPTO_memcmp(stored_key, verifier->stored_key, scram_key_size(verifier->mechanism)) == 0;
}

void scram_server_signature(const struct scram_verifier *verifier, const void *message, size_t message_size,
                            uint8_t signature[SCRAM_KEY_MAX])
{
    hmac(verifier->mechanism, verifier->server_key, message, message_size, signature);
}

void scram_verifier_format(const struct scram_verifier *verifier, char text[SCRAM_VERIFIER_TEXT_SIZE])
{
    char salt[BASE64_TEXT_SIZE(SCRAM_SALT_MAX)];
    char stored_key[BASE64_TEXT_SIZE(SCRAM_KEY_MAX)], server_key[BASE64_TEXT_SIZE(SCRAM_KEY_MAX)];
    base64_encode(verifier->salt, verifier->salt_size, salt);
    base64_encode(verifier->stored_key, scram_key_size(verifier->mechanism), stored_key);
    base64_encode(verifier->server_key, scram_key_size(verifier->mechanism), server_key);
    snprintf(text, SCRAM_VERIFIER_TEXT_SIZE, "%s$%" PRIu32 ":%s$%s:%s",
             scram_mechanism_name(verifier->mechanism), verifier->iterations, salt, stored_key, server_key);
}

/* Decodes the base64 field that ends at the next `separator`, and advances `text` past it. Returns the size
 * of the field, or -1. */
static ssize_t parse_field(const char **text, char separator, uint8_t *out, size_t out_size)
{
    const char *start = *text, *end = strchr(start, separator);
    if (end == NULL)
        return -1;
    *text = end + 1;
    return base64_decode(start, (size_t)(end - start), out, out_size);
}

bool scram_verifier_parse(const char *text, struct scram_verifier *verifier)
{
    *verifier = (struct scram_verifier){0};
    for (enum scram_mechanism m = SCRAM_SHA_256; m <= SCRAM_SHA_512; m++) {
        size_t size = strlen(scram_mechanism_name(m));
        if (strncmp(text, scram_mechanism_name(m), size) == 0 && text[size] == '$')
            verifier->mechanism = m;
    }
    if (verifier->mechanism == 0)
        return false;
    char *end;
    unsigned long iterations = strtoul(strchr(text, '$') + 1, &end, 10);
    if (*end != ':' || iterations < SCRAM_ITERATIONS_MIN || iterations > SCRAM_ITERATIONS_MAX)
        return false;
    verifier->iterations = (uint32_t)iterations;
    text = end + 1;
    ssize_t salt_size = parse_field(&text, '$', verifier->salt, SCRAM_SALT_MAX);
    ssize_t key_size = (ssize_t)scram_key_size(verifier->mechanism);
    if (salt_size <= 0)
        return false;
    verifier->salt_size = (size_t)salt_size;
    return parse_field(&text, ':', verifier->stored_key, SCRAM_KEY_MAX) == key_size &&
           parse_field(&text, '\0', verifier->server_key, SCRAM_KEY_MAX) == key_size;
}
