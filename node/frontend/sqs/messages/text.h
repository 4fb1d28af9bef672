/* The character sets, encodings and digests of SQS messages. All functions are pure. */
#ifndef FRONTEND_SQS_MESSAGES_TEXT_H
#define FRONTEND_SQS_MESSAGES_TEXT_H

#include <jansson.h>
#include <stdbool.h>

enum {
    SQS_TOKEN_MAX = 128,
    SQS_UUID_BYTES = 16,
    /* These sizes include the terminating zero. */
    SQS_UUID_TEXT_SIZE = 37,
    SQS_SHA256_TEXT_SIZE = 65,
};

/* Returns true for UTF-8 that is not empty and has only the characters of XML 1.0, as a body must. */
bool sqs_is_text(const void *data, size_t size);
/* Returns true for 1 to SQS_TOKEN_MAX ASCII letters, digits and punctuation, as in a message group id. */
bool sqs_is_token(const void *data, size_t size);
/* Returns true for one or more ASCII letters, digits and characters of `punctuation`. */
bool sqs_is_name(const char *name, size_t size, const char *punctuation);
bool sqs_is_uuid(const void *data, size_t size);

/* Replaces six of the bits with the version and the variant (RFC 9562, section 4). */
void sqs_format_uuid(const unsigned char bytes[SQS_UUID_BYTES], unsigned version,
                     char text[SQS_UUID_TEXT_SIZE]);
void sqs_sha256(const void *data, size_t size, char text[SQS_SHA256_TEXT_SIZE]);

/* These return new strings. sqs_md5 returns NULL if OpenSSL's configuration disables MD5. */
json_t *sqs_md5(const void *data, size_t size);
json_t *sqs_base64(const void *data, size_t size);

#endif
