/* SipHash-2-4 of the name with a key of zeros; see user_tag.h. */
#include "node/security/user_tag.h"
#include "proto/bytes.h"
#include <inttypes.h>
#include <sodium/crypto_shorthash.h>
#include <stdio.h>
#include <string.h>

uint64_t user_tag(const char *user)
{
    static const unsigned char key[crypto_shorthash_KEYBYTES];
    unsigned char hash[crypto_shorthash_BYTES];
    if (user == NULL || user[0] == '\0')
        return 0;
    crypto_shorthash(hash, (const unsigned char *)user, strlen(user), key);
    return load_be64(hash) >> 16 | 1;
}

const char *user_tag_format(uint64_t tag, char text[USER_TAG_TEXT_SIZE])
{
    if (tag == 0)
        return NULL;
    snprintf(text, USER_TAG_TEXT_SIZE, USER_TAG_PREFIX "%" PRIx64, tag);
    return text;
}
