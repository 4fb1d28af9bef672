/* What a host knows about the space on its disk. Core 0 measures it (disk_reserve.h), and all cores read it,
 * so they agree that the disk is full. Any thread may use it. A zeroed state is unknown. */
#ifndef STORAGE_DISK_STATE_H
#define STORAGE_DISK_STATE_H

#include <stdbool.h>
#include <stdint.h>

struct disk_state {
    _Atomic uint64_t charged_bytes; /* All that the cores have ever charged. */
    _Atomic uint64_t unwritten_bytes;

    /* The last measurement. A reader may combine two consecutive ones. */
    _Atomic int64_t full_at_bytes;  /* The value of `charged_bytes` at which no space is available. */
    _Atomic uint64_t reserve_bytes; /* 0 if the disk could not be measured. */
    _Atomic uint64_t free_bytes, size_bytes;
    _Atomic uint64_t free_inodes, total_inodes;
    _Atomic bool was_low; /* The space was not DISK_SPACE_OK then. */
};

#endif
