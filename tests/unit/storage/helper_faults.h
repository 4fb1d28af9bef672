/* Wraps a real env to inject file errors and count file operations. */
#ifndef UNIT_STORAGE_HELPER_FAULTS_H
#define UNIT_STORAGE_HELPER_FAULTS_H

#include "node/env/env_ops.h"
#include "tests/sim/env/unreadable_pages.h"

/* A bit flip that occurs while reading an intact file. All readers see it, as if it were in the page cache,
 * until the range is evicted or overwritten. */
struct misread {
    unsigned countdown; /* The read to corrupt: 1 is the next one, and 0 disables the fault. */
    uint64_t byte;      /* The byte to corrupt, modulo the size of the read. */
    int error;          /* If nonzero, the read fails with this error instead. */
    bool in_memory;
    char path[512];
    uint64_t position;
};

enum { UNREADABLE_FILES_MAX = 4 };

struct unreadable_file {
    uint64_t inode; /* It identifies the file across renames. */
    struct unreadable_pages pages;
};

struct faults {
    struct env_ops ops; /* Must be first, because env->ops points here. */
    const struct env_ops *real;
    const char *only;           /* If not NULL, the errors below affect only paths with this suffix. */
    _Atomic int allocate_error; /* For each error field, 0 means no error. */
    _Atomic int write_error;
    _Atomic int sync_error;
    _Atomic int dir_sync_error;
    _Atomic int read_error;
    _Atomic unsigned writes; /* The counters include only calls that reached the real file. */
    /* Writes that extend past all earlier writes since the file was opened. */
    _Atomic unsigned extending_writes;
    _Atomic unsigned allocations;
    _Atomic unsigned writebacks;
    _Atomic unsigned syncs;
    _Atomic unsigned dir_syncs;
    _Atomic unsigned reads;
    _Atomic uint64_t bytes_read;
    bool is_cold;            /* If true, env_file_is_cached returns false. */
    _Atomic bool hold_syncs; /* Syncs block while this is true. */
    struct misread misread;
    struct unreadable_file unreadable[UNREADABLE_FILES_MAX];
    uint64_t claimed_size; /* If nonzero, the size reported for every file. Reads are unaffected. */
    uint64_t memory_bytes; /* If nonzero, the memory size reported for the machine. */
};

void faults_install(struct faults *f, struct env *env);
/* Works like sim_disk_make_unreadable (env_sim.h) for an existing file. No worker may be using the file. */
void faults_make_unreadable(struct faults *f, const char *path, uint64_t position);
/* Returns the number of pages of the file that are still unreadable. */
unsigned faults_unreadable_count(struct faults *f, const char *path);

#endif
