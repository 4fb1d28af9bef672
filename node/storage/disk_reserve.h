/* The reserve of free space on the data directory's disk (decision 4). Acknowledgements, snapshots
 * and deletions are writes too, so records must stop before the disk is full. This module only measures the
 * space; the partitions reject the records.
 *
 * A part of the reserve is allocated as the file <data>/reserve. If another process fills the disk, the node
 * empties that file, and allocates it again when there is enough space.
 *
 * All functions must be called on the event loop. */
#ifndef STORAGE_DISK_RESERVE_H
#define STORAGE_DISK_RESERVE_H

#include "node/base/logger.h"
#include "node/env/env.h"
#include "node/env/inodes.h"

/* The values are sent in PeerPingResponse. */
enum disk_space {
    DISK_SPACE_OK = 0,
    DISK_SPACE_LOW = 1,      /* Only the reserve is left. */
    DISK_SPACE_CRITICAL = 2, /* Less than half of the reserve is left. */
};

struct disk_reserve;
struct disk_state;

/* Measures the disk and adjusts the file, blocking. After that, a worker does so periodically. The reserve is
 * `bytes`, but at most 1/32 of the disk; 0 disables it. While the disk cannot be measured, its space counts
 * as sufficient. */
struct disk_reserve *disk_reserve_open(struct env *env, struct logger *logger, const char *data_dir,
                                       uint64_t bytes);
/* Works like disk_reserve_open, and publishes the measurements in `state`, unless that is NULL. */
struct disk_reserve *disk_reserve_open_shared(struct env *env, struct logger *logger, const char *data_dir,
                                              uint64_t bytes, struct disk_state *state);
/* Returns the reserve of a core above 0, which has no file and measures nothing. */
struct disk_reserve *disk_reserve_follow(struct env *env, struct disk_state *state);
/* Waits for the worker, frees the reserve and calls `cb`, possibly from inside this call. */
void disk_reserve_close(struct disk_reserve *r, void (*cb)(void *data), void *data);

/* Counts bytes that are about to be written, so that a fast producer cannot use up the reserve between two
 * measurements. */
void disk_reserve_charge(struct disk_reserve *r, uint64_t bytes);
/* Changes the number of charged bytes that are written much later, and so must count in every measurement. */
void disk_reserve_note_unwritten(struct disk_reserve *r, int64_t change);
enum disk_space disk_reserve_space(const struct disk_reserve *r);
/* Returns the space that is left, including the reserve, after all charges. */
uint64_t disk_reserve_left_bytes(const struct disk_reserve *r);
/* Returns the last measurement, or zeros if it failed or `r` is NULL. */
struct env_disk_usage disk_reserve_usage(const struct disk_reserve *r);
struct env_inodes disk_reserve_inodes(const struct disk_reserve *r); /* Returns like disk_reserve_usage. */
uint64_t disk_reserve_bytes(const struct disk_reserve *r); /* Returns the size that applies to this disk. */
/* Returns the number of bytes that one file may allocate ahead of its writes. */
uint64_t disk_reserve_preallocation_max(const struct disk_reserve *r);

#endif
