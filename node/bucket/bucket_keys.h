/* The keys with which a bucket works. */
#ifndef BUCKET_BUCKET_KEYS_H
#define BUCKET_BUCKET_KEYS_H

#include "node/security/secret_keys.h"

struct bucket;

/* The ids of the keys whose objects can be read. 0 stands for no encryption. New objects get the first. */
struct bucket_key_ids {
    uint32_t items[SECRET_KEYS_MAX + 1];
    unsigned count;
};

struct bucket_key_ids bucket_key_ids(const struct bucket *b); /* Returns none for NULL. */

#endif
