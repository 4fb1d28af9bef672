/* Hash tables: uthash with a hash function that an attacker cannot predict. Clients choose many of the keys
 * (producer ids, consumer group names), and with a known function they could force all keys into one chain
 * (Crosby and Wallach, "Denial of Service via Algorithmic Complexity Attacks", 2003).
 *
 * Iteration follows insertion order, so the secret key does not affect a node's behaviour. */
#ifndef BASE_HASH_H
#define BASE_HASH_H

#include <stddef.h>

/* Returns SipHash-2-4 (Aumasson and Bernstein, 2012) of the key under a per-process secret. Thread-safe. */
unsigned hash_bytes(const void *key, size_t size);

#define HASH_FUNCTION(key, size, hash) ((hash) = hash_bytes(key, size))
#include <uthash.h>

#endif
