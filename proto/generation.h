/* The generation of a data directory, with which peers recognize an outdated copy of it
 * (docs/decisions/0028-the-last-copy-is-kept.md). */
#ifndef PROTO_GENERATION_H
#define PROTO_GENERATION_H

#include <stdbool.h>
#include <stdint.h>

/* A zeroed struct means that the directory has no generation yet. */
struct generation {
    uint64_t directory_id; /* A random number other than 0, which a directory shares only with its copies. */
    uint64_t count;   /* Increases while the node runs. */
};

/* Returns true if `a` is an earlier state of the directory that has reached `b`. */
static inline bool generation_precedes(struct generation a, struct generation b)
{
    return a.directory_id == b.directory_id && a.count < b.count;
}

#endif
