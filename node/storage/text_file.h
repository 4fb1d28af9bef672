/* Small, human-readable files. The first line has the magic words and the version, and the last one "crc="
 * and the CRC-32C of all earlier lines. */
#ifndef STORAGE_TEXT_FILE_H
#define STORAGE_TEXT_FILE_H

#include "node/base/file_format.h"
#include "node/env/env.h"
#include "proto/bytes.h"

/* Reads the file, and stores the lines between the first and the last in `text`, which the caller frees.
 * Returns 0, ERR_NOT_FOUND, ERR_CORRUPT (also for a file above `max_bytes`), ERR_UNSUPPORTED_VERSION or an
 * I/O error. */
int text_file_read(struct env *env, enum file_kind kind, const char *path, size_t max_bytes, char **text);
/* Replaces "<directory>/<name>" atomically and durably, and adds the first and the last line. The
 * file `temporary_name` in the same directory is overwritten. */
int text_file_write(struct env *env, enum file_kind kind, const char *directory, const char *name,
                    const char *temporary_name, const struct bytes *lines);

#endif
