/* Keeps every sample, and sorts them when a quantile is needed. */
#include "client/cli/bench/samples.h"
#include "proto/util/memory.h"

#include <stdlib.h>

void samples_add(struct samples *s, uint64_t ns)
{
    if (s->count == s->capacity) {
        s->capacity = s->capacity == 0 ? 4096 : s->capacity * 2;
        s->values = memory_realloc(s->values, s->capacity * sizeof(*s->values));
    }
    s->values[s->count++] = ns;
    s->sorted = false;
}

static int compare(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return x < y ? -1 : x > y;
}

double samples_ms(struct samples *s, double quantile)
{
    if (s->count == 0) {
        return -1;
    }
    if (!s->sorted) {
        qsort(s->values, s->count, sizeof(*s->values), compare);
        s->sorted = true;
    }
    size_t at = (size_t)(quantile * (double)s->count);
    return (double)s->values[at < s->count ? at : s->count - 1] / 1e6;
}

void samples_close(struct samples *s)
{
    free(s->values);
    *s = (struct samples){NULL, 0, 0, false};
}
