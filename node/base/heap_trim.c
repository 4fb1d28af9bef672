/* Measures and releases unused heap memory through glibc's malloc interface. */
#include "node/base/heap_trim.h"
#include <malloc.h>
#include <stdio.h>
#include <unistd.h>

enum { MIN_TRIM_BYTES = 4 * 1024 * 1024, KEEP_BYTES = 1024 * 1024 };

size_t heap_anonymous_bytes(void)
{
    unsigned long total, resident, shared;
    FILE *f = fopen("/proc/self/statm", "re");
    if (f == NULL)
        return 0;
    int n = fscanf(f, "%lu %lu %lu", &total, &resident, &shared);
    fclose(f);
    return n == 3 && resident > shared ? (resident - shared) * (size_t)sysconf(_SC_PAGESIZE) : 0;
}

size_t heap_unused_bytes(void)
{
    struct mallinfo2 info = mallinfo2();
    size_t used = info.uordblks + info.hblkhd, held = heap_anonymous_bytes();
    return held > used ? held - used : 0;
}

bool heap_trim_sample(struct heap_trim *s, size_t bytes)
{
    if (bytes < s->unreleasable_bytes)
        s->unreleasable_bytes = bytes;
    s->bytes[s->sample_count++ % HEAP_TRIM_SAMPLES] = bytes;
    if (s->sample_count < HEAP_TRIM_SAMPLES)
        return false;
    for (unsigned i = 0; i < HEAP_TRIM_SAMPLES; i++)
        if (s->bytes[i] < s->unreleasable_bytes + MIN_TRIM_BYTES)
            return false;
    s->sample_count = 0;
    return true;
}

uint64_t heap_trim_pause_ns(uint64_t interval_ns, uint64_t cost_ns)
{
    enum { PAUSE_PER_COST = 500, INTERVALS_MAX = 60 };
    uint64_t pause_ns = cost_ns * PAUSE_PER_COST, max_ns = interval_ns * INTERVALS_MAX;
    if (pause_ns < interval_ns)
        return interval_ns;
    return pause_ns < max_ns ? pause_ns : max_ns;
}

void heap_trim_release(void)
{
    malloc_trim(KEEP_BYTES);
}

void heap_trim_set_unreleasable(struct heap_trim *s, size_t bytes)
{
    s->unreleasable_bytes = bytes;
}
