#include "node/queue/dedup/idempotency_key.h"

#include "proto/batch.h"
#include <isa-l/crc64.h>
#include <sodium/crypto_generichash_blake2b.h>
#include <string.h>

enum key_scope key_scope_of(const char *key)
{
    if (strncmp(key, KEY_PREFIX_OF_JOB, strlen(KEY_PREFIX_OF_JOB)) == 0)
        return KEY_OF_JOB;
    return strncmp(key, KEY_PREFIX_OF_CALL, strlen(KEY_PREFIX_OF_CALL)) == 0 ? KEY_OF_CALL : KEY_OF_MESSAGE;
}

void id_digest(const void *id, size_t size, unsigned char digest[ID_DIGEST_SIZE])
{
    unsigned char hash[crypto_generichash_blake2b_BYTES_MIN];
    crypto_generichash_blake2b(hash, sizeof hash, id, size, NULL, 0);
    memcpy(digest, hash, ID_DIGEST_SIZE);
}

void id_digest_of_producer(int64_t producer_id, unsigned char digest[ID_DIGEST_SIZE])
{
    unsigned char id[sizeof producer_id];
    store_be64(id, (uint64_t)producer_id);
    id_digest(id, sizeof id, digest);
}

static uint64_t add_field(uint64_t crc, const unsigned char *data, size_t size)
{
    unsigned char length[sizeof(uint64_t)];
    store_be64(length, data != NULL ? size : UINT64_MAX);
    crc = crc64_ecma_refl(crc, length, sizeof length);
    return size > 0 ? crc64_ecma_refl(crc, data, size) : crc;
}

/* A checksum is enough, and ten times as fast as a cryptographic hash: a sender that constructs a collision
 * loses only its own message. */
uint64_t fingerprint_of(const struct record *r)
{
    return add_field(add_field(0, r->key, r->key_size), r->value, r->value_size) | UINT64_C(1) << 63;
}
