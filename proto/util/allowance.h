/* The memory that a computation on a client's data may use (decision 27). The computation counts an upper
 * estimate before it allocates, and ends early once that exceeds the limit. One thread uses it at a time. In
 * all functions, NULL is an allowance without a limit. */
#ifndef PROTO_UTIL_ALLOWANCE_H
#define PROTO_UTIL_ALLOWANCE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

struct allowance {
    size_t limit_bytes;
    size_t used_bytes;      /* Includes the amounts that were denied. */
    atomic_bool is_revoked; /* Any thread may set this to end the computation. */
};

static inline bool allowance_has_ended(struct allowance *a)
{
    return a != NULL && (a->used_bytes > a->limit_bytes || atomic_load(&a->is_revoked));
}

/* Counts the bytes. Returns false if the computation must end instead of allocating them. */
static inline bool allowance_take(struct allowance *a, size_t bytes)
{
    if (a != NULL)
        a->used_bytes += bytes;
    return !allowance_has_ended(a);
}

/* Has no effect after the end, which thus remains visible. */
static inline void allowance_release(struct allowance *a, size_t bytes)
{
    if (a != NULL && !allowance_has_ended(a))
        a->used_bytes -= bytes;
}

/* Returns an allowance's count, from which a caller can derive what a step has taken. */
static inline size_t allowance_used(const struct allowance *a)
{
    return a != NULL ? a->used_bytes : 0;
}

#endif
