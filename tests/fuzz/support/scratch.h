/* Temporary files for fuzz targets that read from disk: a directory, on tmpfs if possible, and a libuv
 * environment. */
#ifndef TESTS_FUZZ_SUPPORT_SCRATCH_H
#define TESTS_FUZZ_SUPPORT_SCRATCH_H

#include "node/env/env.h"

struct scratch {
    struct env *env;
    char directory[64];
};

/* Returns the process's only scratch directory, creating it on first use. It is removed on a normal exit. */
struct scratch *scratch_get(void);
/* Writes "<directory>/<name>" to `out`. */
void scratch_path(const struct scratch *s, const char *name, char *out, size_t size);
void scratch_write(const struct scratch *s, const char *name, const void *data, size_t size);
/* Removes all files in the directory. */
void scratch_clear(const struct scratch *s);

#endif
