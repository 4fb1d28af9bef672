/* The generation of a data directory, with which peers recognize an outdated copy or a former directory
 * (docs/decisions/0014-the-last-copy-is-kept.md). */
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

enum { GENERATION_BIRTH_SHIFT = 30 };

/* Returns the count at which a directory begins that gets its id at this index of the metadata log. */
static inline uint64_t generation_first_count(uint64_t metadata_index)
{
    return metadata_index << GENERATION_BIRTH_SHIFT;
}

/* Returns true if `b` is another directory of the same node, which got its id later than `a`. */
static inline bool generation_is_superseded(struct generation a, struct generation b)
{
    return a.directory_id != 0 && a.directory_id != b.directory_id &&
           a.count >> GENERATION_BIRTH_SHIFT < b.count >> GENERATION_BIRTH_SHIFT;
}

#endif
