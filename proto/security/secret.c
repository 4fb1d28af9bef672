/* Recognizes secrets by their shape; see secret.h. */
#include "proto/security/secret.h"
#include <stdbool.h>
#include <string.h>

enum { SECRET_MIN_CHARACTERS = 32 }; /* 128 bits in hexadecimal. */

#define DIGITS "0123456789"
#define BASE64 "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ" DIGITS "+-_="

/* Returns true if `text` has a long sequence of base64 or hexadecimal characters that includes a digit. */
static bool has_encoded_bytes(const char *text)
{
    while (*text != '\0') {
        size_t size = strspn(text, BASE64);
        if (size >= SECRET_MIN_CHARACTERS && strcspn(text, DIGITS) < size)
            return true;
        text += size > 0 ? size : 1;
    }
    return false;
}

const char *secret_safe_path(const char *path)
{
    /* The directories do not count, because those of containers are often named by a hash. */
    const char *slash = strrchr(path, '/');
    bool is_secret = strstr(path, "-----BEGIN") != NULL || has_encoded_bytes(slash != NULL ? slash : path);
    return is_secret ? "(not shown, because it looks like a secret and not like a path)" : path;
}
