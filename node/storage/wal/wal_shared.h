/* The file in which all cores of a host keep the files of their WALs as regions (wal_file.h), so that one
 * sync covers the frames of all (decision 1).
 *
 * This module allocates the regions. The pointers are its only durable state: it reads those of every core
 * that has a directory before it changes anything, so a region is safe until its own core has replayed it. A
 * pointer must be durably removed before its region is released.
 *
 * The object has its own lock, which workers hold during I/O. */
#ifndef STORAGE_WAL_WAL_SHARED_H
#define STORAGE_WAL_WAL_SHARED_H

#include "node/env/group_sync.h"
#include "node/storage/wal/wal_file.h"

struct wal_shared;

/* `data_dir` is that of the host. These functions do no I/O. */
struct wal_shared *wal_shared_create(const char *data_dir);
void wal_shared_destroy(struct wal_shared *s);
struct group_sync *wal_shared_syncs(struct wal_shared *s);

/* Reads the pointers, unless that has been done. It must succeed before the functions below are called, and
 * before a pointer is removed. [worker] */
int wal_shared_load(struct wal_shared *s, struct env *env);
/* Finds space for `region->bytes`, sets `region->offset`, and opens the file for writing. The content is
 * undefined. Returns 0, an I/O error, or ERR_CORRUPT while the file lacks a region of another core, which
 * must first notice that loss. [worker] */
int wal_shared_allocate(struct wal_shared *s, struct env *env, struct wal_region *region, struct wal_file *f);
/* These release one region or all of a core, and free their disk space. The last one removes the file.
 * [worker] */
void wal_shared_release(struct wal_shared *s, struct env *env, const struct wal_region *region);
void wal_shared_release_all(struct wal_shared *s, struct env *env, uint32_t core);

#endif
