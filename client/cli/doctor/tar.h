/* Writes a compressed tar archive of regular files, in the ustar format of POSIX. */
#ifndef CLI_DOCTOR_TAR_H
#define CLI_DOCTOR_TAR_H

#include <stdbool.h>
#include <zlib.h>

/* Creates a file that only its owner can read. Returns NULL and sets errno on failure, or if it exists. */
gzFile tar_create(const char *path);
/* Adds a file, whose name has at most 99 bytes. tar_finish reports a failed write. */
void tar_add(gzFile tar, const char *name, const char *text);
/* Closes the archive. Returns false if any write has failed. */
bool tar_finish(gzFile tar);

#endif
