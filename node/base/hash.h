/* Hash tables: uthash, with a hash function that strangers can't predict. Clients choose many of the keys
 * (producer ids, names of groups), and with a known function they could put them all into one chain (Crosby
 * and Wallach, "Denial of Service via Algorithmic Complexity Attacks", 2003).
 *
 * Tables are walked in the order of insertion, so the secret does not show in what a node does. */
#ifndef BASE_HASH_H
#define BASE_HASH_H

#include <stddef.h>

/* SipHash-2-4 (Aumasson and Bernstein, 2012) under a secret of this process. Any thread. */
unsigned hash_bytes(const void *key, size_t size);

#define HASH_FUNCTION(key, size, hash) ((hash) = hash_bytes(key, size))
#include <uthash.h>

#endif
