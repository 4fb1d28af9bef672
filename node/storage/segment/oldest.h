/* The file `oldest` has a copy of the index header of a log's oldest segment. The log removes it before it
 * removes any segment, so a segment that it names and that is missing was lost, and not deleted by retention.
 * The file is optional, and needs no sync. All functions block. [worker] */
#ifndef STORAGE_SEGMENT_OLDEST_H
#define STORAGE_SEGMENT_OLDEST_H

#include "node/storage/segment/segment.h"

/* Writes the file. Returns ERR_NOT_FOUND if the segment does not exist yet. */
int oldest_write(struct env *env, const char *directory, const struct segment_header *header);
/* Returns false if the file is missing or invalid. */
bool oldest_read(struct env *env, const char *directory, struct segment_header *header);
/* Removes the file, durably. Sets `sync_failed` if the error must not be retried. */
int oldest_remove(struct env *env, const char *directory, bool *sync_failed);

#endif
