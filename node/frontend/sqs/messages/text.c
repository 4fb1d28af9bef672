#include "node/frontend/sqs/messages/text.h"

#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <ctype.h>
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdint.h>
#include <string.h>

static const char uuid_pattern[SQS_UUID_TEXT_SIZE] = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

/* Returns the size of a valid character of several bytes (RFC 3629) that XML allows, or 0. */
static size_t multibyte_size(const unsigned char *at, size_t left)
{
    static const uint32_t lowest[] = {[2] = 0x80, [3] = 0x800, [4] = 0x10000};
    size_t size = at[0] >= 0xf0 ? 4 : at[0] >= 0xe0 ? 3 : 2;
    if (at[0] < 0xc0 || at[0] >= 0xf8 || size > left)
        return 0;
    uint32_t code = at[0] & (0x7fu >> size);
    for (size_t i = 1; i < size; i++) {
        if ((at[i] & 0xc0) != 0x80)
            return 0;
        code = code << 6 | (at[i] & 0x3fu);
    }
    bool is_excluded = (code >= 0xd800 && code <= 0xdfff) || code == 0xfffe || code == 0xffff;
    return code >= lowest[size] && code <= 0x10ffff && !is_excluded ? size : 0;
}

bool sqs_is_text(const void *data, size_t size)
{
    const unsigned char *text = data;
    for (size_t i = 0, step; i < size; i += step) {
        unsigned char c = text[i];
        step = c < 0x80 ? 1 : multibyte_size(text + i, size - i);
        if (step == 0 || (c < ' ' && c != '\t' && c != '\n' && c != '\r'))
            return false;
    }
    return size > 0;
}

bool sqs_is_token(const void *data, size_t size)
{
    return size <= SQS_TOKEN_MAX && sqs_is_name(data, size, "-_.!\"#$%&'()*+,/:;<=>?@[\\]^`{|}~");
}

bool sqs_is_name(const char *name, size_t size, const char *punctuation)
{
    for (size_t i = 0; i < size; i++)
        if (!isalnum((unsigned char)name[i]) && (name[i] == '\0' || strchr(punctuation, name[i]) == NULL))
            return false;
    return size > 0;
}

bool sqs_is_uuid(const void *data, size_t size)
{
    const unsigned char *text = data;
    if (size != SQS_UUID_TEXT_SIZE - 1)
        return false;
    for (size_t i = 0; i < size; i++)
        if (uuid_pattern[i] == '-' ? text[i] != '-' : !isxdigit(text[i]))
            return false;
    return true;
}

/* Writes no terminating zero. */
static void format_hex(const unsigned char *data, size_t size, char *text)
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < size; i++) {
        text[2 * i] = digits[data[i] >> 4];
        text[2 * i + 1] = digits[data[i] & 15];
    }
}

void sqs_format_uuid(const unsigned char bytes[SQS_UUID_BYTES], unsigned version,
                     char text[SQS_UUID_TEXT_SIZE])
{
    unsigned char uuid[SQS_UUID_BYTES];
    memcpy(uuid, bytes, sizeof uuid);
    uuid[6] = (unsigned char)(version << 4 | (uuid[6] & 0x0fu));
    uuid[8] = 0x80 | (uuid[8] & 0x3f);
    memcpy(text, uuid_pattern, sizeof uuid_pattern);
    for (size_t i = 0; i < sizeof uuid; i++, text += 2) {
        text += *text == '-';
        format_hex(&uuid[i], 1, text);
    }
}

void sqs_sha256(const void *data, size_t size, char text[SQS_SHA256_TEXT_SIZE])
{
    unsigned char digest[SHA256_DIGEST_LENGTH];
    SHA256(data, size, digest);
    format_hex(digest, sizeof digest, text);
    text[SQS_SHA256_TEXT_SIZE - 1] = '\0';
}

json_t *sqs_md5(const void *data, size_t size)
{
    unsigned char digest[16];
    char text[2 * sizeof digest];
    if (EVP_Digest(data, size, digest, NULL, EVP_md5(), NULL) != 1)
        return NULL;
    format_hex(digest, sizeof digest, text);
    return json_stringn_nocheck(text, sizeof text);
}

json_t *sqs_base64(const void *data, size_t size)
{
    char *text = memory_alloc(BASE64_TEXT_SIZE(size));
    base64_encode(data, size, text);
    json_t *string = json_string_nocheck(text);
    free(text);
    return string;
}
