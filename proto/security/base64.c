/* OpenSSL's block decoder accepts white space and misplaced padding, so each block is checked by encoding it
 * again. */
#include "proto/security/base64.h"
#include <openssl/evp.h>
#include <string.h>

void base64_encode(const void *data, size_t size, char *text)
{
    EVP_EncodeBlock((unsigned char *)text, data, (int)size);
}

ssize_t base64_decode(const char *text, size_t text_size, void *out, size_t out_size)
{
    size_t size = 0;
    if (text_size % 4 != 0)
        return -1;
    for (const char *block = text; block < text + text_size; block += 4) {
        unsigned char bytes[3];
        char again[BASE64_TEXT_SIZE(3)];
        size_t n = block + 4 < text + text_size || block[3] != '=' ? 3 : block[2] != '=' ? 2 : 1;
        if (n > out_size - size || EVP_DecodeBlock(bytes, (const unsigned char *)block, 4) != 3)
            return -1;
        base64_encode(bytes, n, again);
        if (memcmp(again, block, 4) != 0)
            return -1;
        memcpy((unsigned char *)out + size, bytes, n);
        size += n;
    }
    return (ssize_t)size;
}
