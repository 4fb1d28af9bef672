/* A set of offsets, stored as runs that neither overlap nor touch. The runs are encoded in small chunks of a
 * search tree, so a short run takes about 3 bytes, and a query or change takes logarithmic time.
 *
 * A zeroed struct is an empty set. Queries change nothing, so a worker may run them on a constant set. Every
 * `end` is exclusive, and a range that ends at or before its `first` is empty. */
#ifndef PARTITION_REMOVAL_OFFSET_SET_H
#define PARTITION_REMOVAL_OFFSET_SET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct bytes;
struct reader;

struct offset_run {
    int64_t first, end;
};

struct offset_set {
    uint64_t runs;                /* Read-only. */
    uint64_t offsets;             /* Read-only. */
    struct offset_chunk *root;    /* private from here */
    uint64_t random;
};

void offset_set_clear(struct offset_set *s);
void offset_set_add(struct offset_set *s, int64_t first, int64_t end);
void offset_set_remove(struct offset_set *s, int64_t first, int64_t end);
/* Replaces the content of `to`. */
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

/* Appends a set without negative offsets, mostly by copying. Equal sets give equal bytes. */
void offset_set_encode(const struct offset_set *s, struct bytes *out);
/* Both read an encoded set, and fail the reader if it is invalid. The first adds its offsets to `to`, and the
 * second those of `from` that it lacks. */
void offset_set_decode(struct offset_set *to, struct reader *r);
void offset_set_add_difference(struct offset_set *to, const struct offset_set *from, struct reader *r);

static inline bool offset_set_has(const struct offset_set *s, int64_t offset)
{
    return offset_set_from(s, offset).first <= offset;
}

/* Visits the parts of the runs between two offsets. The body may change the set. */
#define OFFSET_SET_FOR_EACH(run, s, from, to)                                                                \
    for (struct offset_run run = offset_set_within(s, from, to); run.first < run.end;                        \
         run = offset_set_within(s, run.end, to))

#endif
