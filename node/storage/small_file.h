/* Reads and writes files that fit into memory, in one piece. A write is not atomic. All functions block, and
 * return 0 or an I/O error. [worker] */
#ifndef STORAGE_SMALL_FILE_H
#define STORAGE_SMALL_FILE_H

#include "node/env/env.h"
#include "proto/bytes.h"

/* Reads a small file into the empty buffer `content`. Returns ERR_TOO_LARGE if it exceeds `max` bytes. */
int small_file_read(struct env *env, const char *path, size_t max, struct bytes *content);
/* Replaces a small file's content and syncs it. */
int small_file_write(struct env *env, const char *path, const struct bytes *content);
/* Replaces a small file's content without a sync. Use it for files that have a checksum and may be lost. */
int small_file_write_lazy(struct env *env, const char *path, const struct bytes *content);
/* Replaces a small file's content, and syncs it unless `sync_failed` is NULL. Sets that if the sync fails,
 * which may have lost data and must not be retried. */
int small_file_replace(struct env *env, const char *path, const struct bytes *content, bool *sync_failed);

#endif
