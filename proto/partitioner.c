/* Keys use MurmurHash2 (Austin Appleby, public domain) with the same seed, 32-bit arithmetic and sign masking
 * as Kafka's clients. */
#include "proto/partitioner.h"

#include "proto/bytes.h"

enum { MURMUR_SHIFT = 24 };
static const uint32_t murmur_seed = 0x9747b28c;
static const uint32_t murmur_multiplier = 0x5bd1e995;

static uint32_t murmur2(const unsigned char *data, size_t size)
{
    uint32_t hash = murmur_seed ^ (uint32_t)size;

    for (; size >= 4; data += 4, size -= 4) {
        uint32_t word = load_le32(data) * murmur_multiplier;
        word ^= word >> MURMUR_SHIFT;
        hash = (hash * murmur_multiplier) ^ (word * murmur_multiplier);
    }
    if (size > 0) {
        for (size_t i = size; i-- > 0;)
            hash ^= (uint32_t)data[i] << (8 * i);
        hash *= murmur_multiplier;
    }
    hash ^= hash >> 13;
    hash *= murmur_multiplier;
    return hash ^ (hash >> 15);
}

uint32_t partition_for_key(const void *key, size_t key_size, uint32_t partition_count)
{
    return (murmur2(key, key_size) & 0x7fffffff) % partition_count;
}
