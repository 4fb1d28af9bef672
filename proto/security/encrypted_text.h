/* The form in which the metadata stores an encrypted secret (node/security/secret_keys.h): the prefix, the id
 * of the key in 8 hexadecimal digits, a colon, and the ciphertext in base64. No valid secret or URL begins
 * with the prefix. */
#ifndef PROTO_SECURITY_ENCRYPTED_TEXT_H
#define PROTO_SECURITY_ENCRYPTED_TEXT_H

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#define ENCRYPTED_TEXT_PREFIX "aes-siv:"
enum { ENCRYPTED_HEADER_LENGTH = sizeof(ENCRYPTED_TEXT_PREFIX "01234567:") - 1, ENCRYPTED_TAG_SIZE = 16 };
#define ENCRYPTED_TEXT_LENGTH(clear_length)                                                                  \
    (ENCRYPTED_HEADER_LENGTH + ((clear_length) + ENCRYPTED_TAG_SIZE + 2) / 3 * 4)

/* Returns the id of the key, or 0 if the text is not encrypted. */
static inline uint32_t encrypted_text_key_id(const char *text)
{
    size_t prefix = strlen(ENCRYPTED_TEXT_PREFIX);
    if (strncmp(text, ENCRYPTED_TEXT_PREFIX, prefix) != 0 || strspn(text + prefix, "0123456789abcdef") != 8 ||
        text[prefix + 8] != ':')
        return 0;
    return (uint32_t)strtoul(text + prefix, NULL, 16);
}

#endif
