/* The `*.damaged` files that a recovery has set aside in the directory of a replica or of the WAL. One that
 * may be the last copy of its data has an empty companion, `*.damaged.keep`, and only the operator deletes
 * it. */
#ifndef STORAGE_DAMAGED_FILES_H
#define STORAGE_DAMAGED_FILES_H

#include "node/env/env.h"

enum damaged_action {
    DAMAGED_COUNT,
    DAMAGED_DELETE, /* Deletes the files that are not kept. */
    DAMAGED_KEEP,   /* Keeps all present files, durably. */
};

struct damaged_files {
    uint64_t bytes;      /* Of all files that remain. */
    unsigned held, kept; /* The numbers of remaining files without and with a companion. */
    uint64_t deleted_bytes;
};

/* Applies the action, blocking, and counts what remains. A missing directory has no files. Returns 0 or the
 * first I/O error, after which the counts may be too low. [worker] */
int damaged_files_visit(struct env *env, const char *directory, enum damaged_action action,
                        struct damaged_files *found);

#endif
