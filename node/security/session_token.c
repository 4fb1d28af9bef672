/* A token consists of its format (1 byte), the claims as six big-endian numbers, the user's name, a zero byte
 * and the roles if there are any, and the signature of all that. */
#include "node/security/session_token.h"
#include "node/base/assert.h"
#include "proto/bytes.h"
#include <openssl/err.h>
#include <openssl/evp.h>

enum { TOKEN_FORMAT = 1, CLAIMS_AT = 1, NAMES_AT = CLAIMS_AT + 6 * 8 };

void session_key_derive(const uint8_t private_key[SESSION_KEY_SIZE], uint8_t public_key[SESSION_KEY_SIZE])
{
    size_t size = SESSION_KEY_SIZE;
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, private_key, SESSION_KEY_SIZE);
    bool ok = key != NULL && EVP_PKEY_get_raw_public_key(key, public_key, &size) == 1;
    ASSERT(ok);
    EVP_PKEY_free(key);
}

uint64_t session_key_id(const uint8_t public_key[SESSION_KEY_SIZE])
{
    return load_be64(public_key);
}

void session_token_sign(const struct session_claims *claims, const char *user, const char *roles,
                        const uint8_t private_key[SESSION_KEY_SIZE], char text[SESSION_TOKEN_SIZE])
{
    const uint64_t numbers[] = {claims->key_id,
                                claims->id,
                                claims->version,
                                claims->password_changed,
                                (uint64_t)claims->started_ms,
                                (uint64_t)claims->expires_ms};
    unsigned char bytes[SESSION_TOKEN_BYTES_MAX] = {TOKEN_FORMAT};
    size_t size = NAMES_AT + strlen(user), signature_size = SESSION_SIGNATURE_SIZE;
    ASSERT(size > NAMES_AT && size <= NAMES_AT + USER_NAME_MAX);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++)
        store_be64(bytes + CLAIMS_AT + 8 * i, numbers[i]);
    memcpy(bytes + NAMES_AT, user, size - NAMES_AT);
    if (roles[0] != '\0') {
        ASSERT(strlen(roles) < ROLE_LIST_SIZE);
        bytes[size++] = 0;
        memcpy(bytes + size, roles, strlen(roles));
        size += strlen(roles);
    }
    EVP_PKEY *key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, private_key, SESSION_KEY_SIZE);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool ok = key != NULL && context != NULL && EVP_DigestSignInit(context, NULL, NULL, NULL, key) == 1 &&
              EVP_DigestSign(context, bytes + size, &signature_size, bytes, size) == 1;
    ASSERT(ok);
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    base64_encode(bytes, size + SESSION_SIGNATURE_SIZE, text);
}

bool session_token_parse(struct session_token *token, const char *text, size_t size)
{
    const unsigned char *at = token->bytes + CLAIMS_AT;
    ssize_t decoded = base64_decode(text, size, token->bytes, sizeof(token->bytes));
    if (decoded <= NAMES_AT + SESSION_SIGNATURE_SIZE || token->bytes[0] != TOKEN_FORMAT)
        return false;
    token->size = (size_t)decoded - SESSION_SIGNATURE_SIZE;
    token->claims = (struct session_claims){.key_id = load_be64(at),
                                            .id = load_be64(at + 8),
                                            .version = load_be64(at + 16),
                                            .password_changed = load_be64(at + 24),
                                            .started_ms = (int64_t)load_be64(at + 32),
                                            .expires_ms = (int64_t)load_be64(at + 40)};
    const char *names = (const char *)token->bytes + NAMES_AT;
    size_t names_size = token->size - NAMES_AT, user_size = strnlen(names, names_size);
    size_t roles_size = names_size > user_size ? names_size - user_size - 1 : 0;
    if (user_size > USER_NAME_MAX || roles_size >= ROLE_LIST_SIZE)
        return false;
    memcpy(token->user, names, user_size);
    token->user[user_size] = '\0';
    memcpy(token->roles, names + user_size + 1, roles_size);
    token->roles[roles_size] = '\0';
    return true;
}

bool session_token_verify(const struct session_token *token, const uint8_t public_key[SESSION_KEY_SIZE])
{
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, public_key, SESSION_KEY_SIZE);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool is_valid = key != NULL && context != NULL &&
                    EVP_DigestVerifyInit(context, NULL, NULL, NULL, key) == 1 &&
                    EVP_DigestVerify(context, token->bytes + token->size, SESSION_SIGNATURE_SIZE,
                                     token->bytes, token->size) == 1;
    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    ERR_clear_error(); /* The TLS streams of this thread share OpenSSL's error queue. */
    return is_valid;
}
