/* Maps a key to a partition as Kafka's default partitioner does, so clients and nodes select the same one. */
#ifndef PROTO_PARTITIONER_H
#define PROTO_PARTITIONER_H

#include <stddef.h>
#include <stdint.h>

/* With this count, the result is the key's hash, whose remainder is the partition for any other count. */
#define PARTITION_HASHES (UINT32_C(1) << 31)

/* `partition_count` must not be 0. */
uint32_t partition_for_key(const void *key, size_t key_size, uint32_t partition_count);

#endif
