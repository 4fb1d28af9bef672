/* The format of access keys, with which SQS clients sign their requests. The lengths are those of AWS. */
#ifndef PROTO_SECURITY_ACCESS_KEY_H
#define PROTO_SECURITY_ACCESS_KEY_H

#include <stdbool.h>
#include <string.h>

enum { ACCESS_KEY_ID_LENGTH = 20, ACCESS_KEY_SECRET_LENGTH = 40 };

/* The prefix distinguishes a key from one of AWS, and from a placeholder. */
#define ACCESS_KEY_ID_PREFIX       "FLOT"
#define ACCESS_KEY_ID_ALPHABET     "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"
#define ACCESS_KEY_SECRET_ALPHABET "abcdefghijklmnopqrstuvwxyz234567"

static inline bool access_key_id_is_valid(const char *id)
{
    return strncmp(id, ACCESS_KEY_ID_PREFIX, strlen(ACCESS_KEY_ID_PREFIX)) == 0 &&
           strspn(id, ACCESS_KEY_ID_ALPHABET) == ACCESS_KEY_ID_LENGTH && id[ACCESS_KEY_ID_LENGTH] == '\0';
}

static inline bool access_key_secret_is_valid(const char *secret)
{
    return strspn(secret, ACCESS_KEY_SECRET_ALPHABET) == ACCESS_KEY_SECRET_LENGTH &&
           secret[ACCESS_KEY_SECRET_LENGTH] == '\0';
}

#endif
