/* An env whose files can be made to fail, around a real one. */
#ifndef UNIT_STORAGE_HELPER_FAULTS_H
#define UNIT_STORAGE_HELPER_FAULTS_H

#include "node/env/env_ops.h"

/* One wrong bit on the way from a disk that has the right one. It stays in memory, for all that read the
 * file, until that is forgotten or written there. */
struct misread {
    unsigned countdown; /* the read that brings it: 1 is the next one, 0 none */
    uint64_t place;     /* a byte of that read, counted round it */
    int error;          /* instead: it fails with this */
    bool in_memory;
    char path[512];
    uint64_t position;
};

struct faults {
    struct env_ops ops; /* first: env->ops points here */
    const struct env_ops *real;
    const char *only;           /* the errors below are those of files whose path ends so; NULL: of all */
    _Atomic int allocate_error; /* 0: works */
    _Atomic int write_error;
    _Atomic int sync_error;
    _Atomic int dir_sync_error;
    _Atomic int read_error;
    _Atomic unsigned writes;           /* counts of calls that reached the disk */
    _Atomic unsigned extending_writes; /* of these, to where nothing was written since the file was opened */
    _Atomic unsigned syncs;
    _Atomic unsigned dir_syncs;
    _Atomic unsigned reads;
    _Atomic uint64_t bytes_read;
    bool is_cold;            /* the page cache holds nothing */
    _Atomic bool hold_syncs; /* syncs wait until it is false again */
    struct misread misread;
    uint64_t claimed_size; /* of every file, which still ends where it does when it is read; 0: its own */
    uint64_t memory_bytes; /* of the machine; 0: its own */
};

void faults_install(struct faults *f, struct env *env);

#endif
