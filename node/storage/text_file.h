/* Small, human-readable files that end with a line "crc=" and the CRC-32C of all earlier lines. */
#ifndef STORAGE_TEXT_FILE_H
#define STORAGE_TEXT_FILE_H

#include "node/env/env.h"
#include "proto/bytes.h"

/* Reads the file, and stores its lines without the checksum in `text`, which the caller frees. Returns 0,
 * ERR_NOT_FOUND, ERR_CORRUPT (also for a file above `max_bytes`) or an I/O error. */
int text_file_read(struct env *env, const char *path, size_t max_bytes, char **text);
/* Appends the checksum to `lines`, and replaces "<directory>/<name>" with them atomically and durably. The
 * file `temporary_name` in the same directory is overwritten. */
int text_file_write(struct env *env, const char *directory, const char *name, const char *temporary_name,
                    struct bytes *lines);

#endif
