/* Implements the keyed hash function for uthash. */
#include "node/base/hash.h"
#include "proto/bytes.h"
#include <sodium/crypto_shorthash_siphash24.h>
#include <sys/auxv.h>

/* The sixteen random bytes that the kernel gives each process. Finding them costs about as much as a hash. */
static const unsigned char *secret;

__attribute__((constructor)) static void find_secret(void)
{
    secret = (const unsigned char *)getauxval(AT_RANDOM);
}

unsigned hash_bytes(const void *key, size_t size)
{
    unsigned char hash[crypto_shorthash_siphash24_BYTES];
    crypto_shorthash_siphash24(hash, key, size, secret);
    return load_le32(hash);
}
