/* Maps keys and group names to partitions. */
#include "proto/partitioner.h"
#include "client/include/flotilla.h"
#include "proto/crc32c.h"
#include <string.h>

int32_t flotilla_partition_for_key(const void *key, size_t key_size, int32_t partition_count)
{
    if (partition_count <= 0)
        return FLOTILLA_ERR_INVALID_ARGUMENT;
    return (int32_t)partition_for_key(key, key_size, (uint32_t)partition_count);
}

int32_t flotilla_group_partition(const char *group, int32_t partition_count)
{
    if (partition_count <= 0)
        return FLOTILLA_ERR_INVALID_ARGUMENT;
    return (int32_t)(crc32c(0, group, strlen(group)) % (uint32_t)partition_count);
}
