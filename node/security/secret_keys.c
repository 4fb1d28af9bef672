#include "node/base/assert.h"
#include "node/security/secret_keys.h"
#include "proto/bytes.h"
#include "proto/error.h"
#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <sodium/utils.h>
#include <stdio.h>
#include <sys/stat.h>

#define CIPHER "AES-128-SIV" /* It takes two keys of 128 bits. */
enum { FILE_MAX_BYTES = 1024 };

static int position_of(const struct secret_key_ids *ids, uint32_t id)
{
    for (unsigned i = 0; i < ids->count; i++)
        if (ids->items[i] == id)
            return (int)i;
    return -1;
}

/* ---- the file ---- */

static uint32_t id_of(const uint8_t key[SECRET_KEY_SIZE])
{
    static const unsigned char label[] = "flotilla key id";
    unsigned char digest[EVP_MAX_MD_SIZE];
    const unsigned char *result = HMAC(EVP_sha256(), key, SECRET_KEY_SIZE, label, sizeof label, digest, NULL);
    ASSERT(result != NULL);
    return load_be32(digest) | 1;
}

static bool parse_keys(struct secret_keys *k, char *text)
{
    static const char space[] = " \t\r\n";
    char *rest;
    for (char *word = strtok_r(text, space, &rest); word != NULL; word = strtok_r(NULL, space, &rest)) {
        if (k->ids.count == SECRET_KEYS_MAX || strlen(word) != 2 * SECRET_KEY_SIZE ||
            sodium_hex2bin(k->keys[k->ids.count], SECRET_KEY_SIZE, word, strlen(word), NULL, NULL, NULL) != 0)
            return false;
        k->ids.items[k->ids.count] = id_of(k->keys[k->ids.count]);
        k->ids.count++;
    }
    return k->ids.count > 0;
}

/* Returns NULL, or the reason why the file is unusable. */
static const char *read_keys(struct secret_keys *k, struct env_file *file)
{
    char text[FILE_MAX_BYTES + 1] = "";
    if ((env_file_permissions(file) & S_IWOTH) != 0)
        return "every user of this machine can write it";
    EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, CIPHER, NULL);
    if (cipher == NULL)
        return "OpenSSL does not provide " CIPHER;
    EVP_CIPHER_free(cipher);
    ssize_t size = env_file_read(file, text, FILE_MAX_BYTES, 0);
    bool is_valid = size >= 0 && size < FILE_MAX_BYTES && parse_keys(k, text);
    explicit_bzero(text, sizeof text);
    return is_valid   ? NULL
           : size < 0 ? error_text((int)size)
                      : "it must have 1 to 4 lines of 64 hexadecimal digits";
}

void secret_keys_read(struct secret_keys *k, struct env *env, const char *path)
{
    struct env_file *file;
    *k = (struct secret_keys){0};
    int rv = env_file_open(env, path, ENV_READ, &file);
    if (rv != 0) {
        k->failure = rv == ERR_NOT_FOUND ? "the file does not exist" : error_text(rv);
        return;
    }
    const char *failure = read_keys(k, file);
    env_file_close(env, file);
    if (failure != NULL)
        *k = (struct secret_keys){.failure = failure};
}

/* ---- the cipher ---- */

/* Encrypts and writes the tag, or decrypts and checks it. Each part of the owner is a separate component of
 * the associated data. */
static bool run_cipher(const uint8_t key[SECRET_KEY_SIZE], bool encrypts, struct secret_owner owner,
                       unsigned char tag[ENCRYPTED_TAG_SIZE], const unsigned char *in, size_t size,
                       unsigned char *out)
{
    const char *const parts[] = {owner.kind, owner.scope, owner.name};
    EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, CIPHER, NULL);
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    int written;
    bool ok = cipher != NULL && context != NULL &&
              EVP_CipherInit_ex2(context, cipher, key, NULL, encrypts, NULL) == 1 &&
              (encrypts || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, ENCRYPTED_TAG_SIZE, tag) == 1);
    for (size_t i = 0; ok && i < sizeof parts / sizeof parts[0]; i++)
        ok = EVP_CipherUpdate(context, NULL, &written, (const unsigned char *)parts[i],
                              (int)strlen(parts[i]) + 1) == 1;
    ok = ok && EVP_CipherUpdate(context, out, &written, in, (int)size) == 1 &&
         EVP_CipherFinal_ex(context, out + size, &written) == 1 &&
         (!encrypts || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, ENCRYPTED_TAG_SIZE, tag) == 1);
    EVP_CIPHER_CTX_free(context);
    EVP_CIPHER_free(cipher);
    if (!ok)
        ERR_clear_error(); /* TLS shares the thread's queue of errors. */
    return ok;
}

void secret_encrypt(const struct secret_keys *k, uint32_t key_id, struct secret_owner owner,
                    const char *clear, char out[SECRET_TEXT_SIZE])
{
    unsigned char raw[ENCRYPTED_TAG_SIZE + SECRET_CLEAR_MAX];
    size_t size = strlen(clear);
    int position = position_of(&k->ids, key_id);
    ASSERT(position >= 0 && size > 0 && size <= SECRET_CLEAR_MAX);
    bool ok = run_cipher(k->keys[position], true, owner, raw, (const unsigned char *)clear, size,
                         raw + ENCRYPTED_TAG_SIZE);
    ASSERT(ok); /* secret_keys_read has found the cipher. */
    snprintf(out, SECRET_TEXT_SIZE, ENCRYPTED_TEXT_PREFIX "%08" PRIx32 ":", key_id);
    sodium_bin2base64(out + ENCRYPTED_HEADER_LENGTH, SECRET_TEXT_SIZE - ENCRYPTED_HEADER_LENGTH, raw,
                      ENCRYPTED_TAG_SIZE + size, sodium_base64_VARIANT_ORIGINAL);
}

const char *secret_decrypt(const struct secret_keys *k, struct secret_owner owner, const char *stored,
                           char out[SECRET_TEXT_SIZE])
{
    unsigned char raw[ENCRYPTED_TAG_SIZE + SECRET_CLEAR_MAX];
    size_t size;
    uint32_t key_id = encrypted_text_key_id(stored);
    if (key_id == 0)
        return stored;
    int position = position_of(&k->ids, key_id);
    const char *text = stored + ENCRYPTED_HEADER_LENGTH;
    if (position < 0 ||
        sodium_base642bin(raw, sizeof raw, text, strlen(text), NULL, &size, NULL,
                          sodium_base64_VARIANT_ORIGINAL) != 0 ||
        size <= ENCRYPTED_TAG_SIZE)
        return NULL;
    size -= ENCRYPTED_TAG_SIZE;
    if (!run_cipher(k->keys[position], false, owner, raw, raw + ENCRYPTED_TAG_SIZE, size,
                    (unsigned char *)out))
        return NULL;
    out[size] = '\0';
    return out;
}
