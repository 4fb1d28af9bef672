/* Decides when to return unused heap memory to the operating system.
 *
 * malloc keeps freed memory. That saves page faults if the memory is reused soon, but otherwise only inflates
 * the process. `struct heap_trim` holds the last few samples of the unused amount, and requests a trim only
 * if all of them were large. */
#ifndef BASE_HEAP_TRIM_H
#define BASE_HEAP_TRIM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { HEAP_TRIM_SAMPLES = 4 };

/* The most recent samples of unused heap memory. Must be zero-initialized. */
struct heap_trim {
    size_t bytes[HEAP_TRIM_SAMPLES];
    unsigned sample_count;
    size_t
        unreleasable_bytes; /* Unused bytes that the last trim could not release because of fragmentation. */
};

/* Returns the resident memory of the process that is not backed by a file, or 0 if that is unknown. */
size_t heap_anonymous_bytes(void);
/* Returns the resident memory that is not allocated, in bytes, or 0 if that is unknown. It visits every
 * free block, which takes tens of milliseconds after many small batches have been freed. */
size_t heap_unused_bytes(void);
/* Records a sample of the unused bytes; call it periodically. Returns true if the last
 * HEAP_TRIM_SAMPLES samples were all large enough to justify a trim. Sampling then starts over. */
bool heap_trim_sample(struct heap_trim *s, size_t bytes);
/* Returns the time until the next sample, after one that took `cost_ns` including any trim. That is
 * `interval_ns`, or up to 60 times as long, so that samples use at most 0.2 % of the time. */
uint64_t heap_trim_pause_ns(uint64_t interval_ns, uint64_t cost_ns);
/* Returns unused heap memory to the operating system. This takes a few milliseconds per 100 MB, and longer if
 * the heap is fragmented. Small free blocks are not returned. */
void heap_trim_release(void);
/* Records how many bytes were still unused right after a trim. That amount does not count toward the next
 * trim. */
void heap_trim_set_unreleasable(struct heap_trim *s, size_t bytes);

#endif
