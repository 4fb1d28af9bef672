/* Implements the cleaner's hash table (see key_map.h). */
#include "node/partition/cleaner/key_map.h"

#include "proto/util/memory.h"
#include <sodium/crypto_shorthash_siphash24.h>
#include <stdlib.h>
#include <string.h>

enum { CAPACITY_MIN = 2, FIRST_CAPACITY_MAX = 1024, LOAD_MAX_PERCENT = 80 };

struct key_hash {
    uint64_t words[2];
};
_Static_assert(sizeof(struct key_hash) == crypto_shorthash_siphashx24_BYTES, "size of the hash");
_Static_assert(KEY_MAP_SECRET_SIZE == crypto_shorthash_siphashx24_KEYBYTES, "size of the secret");

struct key_map_entry {
    struct key_hash hash;
    int64_t next_offset; /* The record's offset plus one, so that a zeroed slot is free. */
};

static struct key_hash hash_of(const struct key_map *m, const void *key, size_t key_size)
{
    struct key_hash hash;
    crypto_shorthash_siphashx24((unsigned char *)&hash, key, key_size, m->secret);
    return hash;
}

/* Returns the hash's entry, or the free slot where it belongs. One slot is always free. */
static struct key_map_entry *find(const struct key_map *m, struct key_hash hash)
{
    for (size_t i = hash.words[0] % m->capacity;; i = i + 1 < m->capacity ? i + 1 : 0) {
        struct key_map_entry *e = &m->slots[i];
        if (e->next_offset == 0 || memcmp(&e->hash, &hash, sizeof hash) == 0)
            return e;
    }
}

void key_map_init(struct key_map *m, size_t limit_bytes, const unsigned char secret[KEY_MAP_SECRET_SIZE])
{
    /* The last doubling holds the largest table and one of half its size. */
    size_t capacity_max = limit_bytes / sizeof(struct key_map_entry) * 2 / 3;
    *m = (struct key_map){.capacity_max = capacity_max > CAPACITY_MIN ? capacity_max : CAPACITY_MIN};
    memcpy(m->secret, secret, sizeof m->secret);
    for (m->capacity = m->capacity_max; m->capacity > FIRST_CAPACITY_MAX;)
        m->capacity /= 2;
    m->slots = memory_zalloc(key_map_bytes(m));
}

void key_map_close(struct key_map *m)
{
    free(m->slots);
    *m = (struct key_map){0};
}

size_t key_map_bytes(const struct key_map *m)
{
    return m->capacity * sizeof *m->slots;
}

static bool grow(struct key_map *m)
{
    struct key_map_entry *old = m->slots;
    size_t old_capacity = m->capacity;
    if (old_capacity > m->capacity_max / 2)
        return false;
    m->capacity *= 2;
    m->slots = memory_zalloc(key_map_bytes(m));
    for (size_t i = 0; i < old_capacity; i++)
        if (old[i].next_offset != 0)
            *find(m, old[i].hash) = old[i];
    free(old);
    return true;
}

bool key_map_put(struct key_map *m, const void *key, size_t key_size, int64_t offset)
{
    struct key_hash hash = hash_of(m, key, key_size);
    struct key_map_entry *e = find(m, hash);
    if (e->next_offset == 0 && m->count == m->capacity * LOAD_MAX_PERCENT / 100) {
        if (!grow(m))
            return false;
        e = find(m, hash);
    }
    m->count += e->next_offset == 0;
    *e = (struct key_map_entry){hash, offset + 1};
    return true;
}

int64_t key_map_get(const struct key_map *m, const void *key, size_t key_size)
{
    return m->count > 0 ? find(m, hash_of(m, key, key_size))->next_offset - 1 : -1;
}
