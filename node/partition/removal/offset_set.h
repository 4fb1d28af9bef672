/* A set of offsets, stored as runs that neither overlap nor touch. The runs are in sorted chunks, like the
 * leaves of a B-tree, so a run takes 16 to 32 bytes and a search takes logarithmic time.
 *
 * A zeroed struct is an empty set. Queries change nothing, so a worker may run them on a constant set. Every
 * `end` is exclusive, and a range that ends at or before its `first` is empty. */
#ifndef PARTITION_REMOVAL_OFFSET_SET_H
#define PARTITION_REMOVAL_OFFSET_SET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct offset_run {
    int64_t first, end;
};

struct offset_set {
    uint64_t runs;                /* Read-only. */
    uint64_t offsets;             /* Read-only. */
    struct offset_chunk **chunks; /* private from here */
    size_t chunk_count, chunk_capacity;
};

void offset_set_clear(struct offset_set *s);
void offset_set_add(struct offset_set *s, int64_t first, int64_t end);
void offset_set_remove(struct offset_set *s, int64_t first, int64_t end);
/* `to` must be empty. */
void offset_set_copy(struct offset_set *to, const struct offset_set *from);
/* Adds all offsets of `from` to `to`, and empties `from`. The time depends on the smaller set. */
void offset_set_move(struct offset_set *to, struct offset_set *from);

/* Returns the first run that ends after `offset`. Both of its fields are INT64_MAX if there is none. */
struct offset_run offset_set_from(const struct offset_set *s, int64_t offset);
/* Returns the first run of offsets from `first` to before `end` that the set has. Both of its fields are
 * `end` if there is none. */
struct offset_run offset_set_within(const struct offset_set *s, int64_t first, int64_t end);
/* Returns the first offset at or after `offset` that the set lacks. */
int64_t offset_set_skip(const struct offset_set *s, int64_t offset);
int64_t offset_set_end(const struct offset_set *s); /* Returns the end of the last run, or 0. */
uint64_t offset_set_count(const struct offset_set *s, int64_t first, int64_t end);

/* Returns the runs of one chunk, or NULL after the last. It visits a whole set without a search. */
const struct offset_run *offset_set_chunk(const struct offset_set *s, size_t index, unsigned *count);

static inline bool offset_set_has(const struct offset_set *s, int64_t offset)
{
    return offset_set_from(s, offset).first <= offset;
}

/* Visits the parts of the runs between two offsets. The body may change the set. */
#define OFFSET_SET_FOR_EACH(run, s, from, to)                                                                \
    for (struct offset_run run = offset_set_within(s, from, to); run.first < run.end;                        \
         run = offset_set_within(s, run.end, to))

#endif
