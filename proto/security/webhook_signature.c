#include "proto/security/webhook_signature.h"
#include "proto/security/base64.h"
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

#define SECRET_PREFIX "whsec_"

enum { KEYS_MAX = 2, KEY_BYTES_MIN = 24, KEY_BYTES_MAX = 64 };

struct key {
    unsigned char bytes[KEY_BYTES_MAX];
    ssize_t size;
};

/* Returns the number of keys, or 0 if the text is invalid. */
static size_t decode_keys(const char *text, struct key keys[KEYS_MAX])
{
    for (size_t i = 0; i < KEYS_MAX && strncmp(text, SECRET_PREFIX, strlen(SECRET_PREFIX)) == 0; i++) {
        text += strlen(SECRET_PREFIX);
        size_t size = strcspn(text, ",");
        keys[i].size = base64_decode(text, size, keys[i].bytes, sizeof(keys[i].bytes));
        if (keys[i].size < KEY_BYTES_MIN)
            return 0;
        if (text[size] == '\0')
            return i + 1;
        text += size + 1;
    }
    return 0;
}

bool webhook_secrets_are_valid(const char *secrets)
{
    struct key keys[KEYS_MAX];
    return decode_keys(secrets, keys) > 0;
}

void webhook_sign(const char *secrets, const char *id, const char *timestamp, const void *body,
                  size_t body_size, struct bytes *out)
{
    struct bytes content = {0};
    bytes_append(&content, id, strlen(id));
    bytes_put_u8(&content, '.');
    bytes_append(&content, timestamp, strlen(timestamp));
    bytes_put_u8(&content, '.');
    bytes_append(&content, body, body_size);

    struct key keys[KEYS_MAX];
    for (size_t i = 0, count = decode_keys(secrets, keys); i < count; i++) {
        unsigned char mac[SHA256_DIGEST_LENGTH];
        char text[BASE64_TEXT_SIZE(sizeof(mac))];
        if (HMAC(EVP_sha256(), keys[i].bytes, (int)keys[i].size, content.data, content.size, mac, NULL) ==
            NULL)
            abort(); /* Out of memory. */
        base64_encode(mac, sizeof(mac), text);
        const char *version = i == 0 ? "v1," : " v1,";
        bytes_append(out, version, strlen(version));
        bytes_append(out, text, strlen(text));
    }
    bytes_close(&content);
}
