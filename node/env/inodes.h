/* The number of files that a file system can still create. It can run out while most bytes are free. */
#ifndef ENV_INODES_H
#define ENV_INODES_H

#include <stdint.h>

struct env;

struct env_inodes {
    uint64_t free, total;
};

/* Returns zeros if the file system that contains `path` has no such limit, or cannot be measured. [worker] */
struct env_inodes env_inodes(struct env *env, const char *path);

#endif
