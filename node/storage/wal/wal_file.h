/* Opens one file of a WAL, which is either a plain file "<number>.wal" or a *region* of the file that the
 * cores of a host share. In place of the plain file, a region has a small *pointer*, "<number>.wal.region",
 * that names its range (docs/reference/disk-format.md). Readers need nothing else, so they work with any
 * number of cores.
 *
 * Every `path` is that of the plain file. All functions block. [worker] */
#ifndef STORAGE_WAL_WAL_FILE_H
#define STORAGE_WAL_WAL_FILE_H

#include "node/env/env.h"
#include "node/storage/wal/wal_format.h"

#define WAL_SHARED_NAME    "shared.wal" /* In the data directory of the host. */
#define WAL_POINTER_SUFFIX ".wal.region"

struct unreadable;

struct wal_region {
    uint32_t core;
    uint64_t offset, bytes;
};

struct wal_file {
    struct env_file *file; /* NULL if it is closed. */
    uint64_t offset;       /* Position 0 of the WAL's file within `file`. */
    uint64_t bytes_max;    /* The bytes after these belong to another region. */
};

/* Returns 0, an I/O error, or ERR_NOT_FOUND, which includes a corrupt pointer. */
int wal_file_open(struct env *env, const char *path, int flags, struct wal_file *f);
void wal_file_close(struct env *env, struct wal_file *f); /* Accepts a closed file. */
/* Like pages_read. The positions in `bad` include `f->offset`. */
ssize_t wal_file_read(const struct wal_file *f, void *data, size_t size, uint64_t position,
                      struct unreadable *bad);
/* Reads the entire file into the empty buffer `content`, with zeros for unreadable pages. Returns like
 * wal_file_open, or ERR_TOO_LARGE. */
int wal_file_read_all(struct env *env, const char *path, struct bytes *content);

void wal_pointer_path(char out[FORMAT_PATH_MAX], const char *path);
/* Returns 0, ERR_NOT_FOUND, ERR_CORRUPT or an I/O error. */
int wal_pointer_read(struct env *env, const char *path, struct wal_region *region);
/* Creates the pointer of file `number` in the WAL's directory, atomically and durably. */
int wal_pointer_write(struct env *env, const char *directory, uint64_t number,
                      const struct wal_region *region);
/* Writes the path of the shared file, given the path of one of the core's WAL files. */
void wal_shared_path(char out[FORMAT_PATH_MAX], const char *path, uint32_t core);

#endif
