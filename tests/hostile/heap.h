/* Replaces malloc, to measure the heap of the simulated node. A block counts, with the overhead of the
 * allocator, if it was allocated while sim_heap_owner was set. */
#ifndef HOSTILE_HEAP_H
#define HOSTILE_HEAP_H

#include "tests/sim/env/env_sim.h"

enum { MIB = 1024 * 1024 };

/* Counts the new blocks of only this host, or with NULL those of all hosts again. */
void heap_select(const struct sim_host *host);
/* Returns the number of blocks that the node has ever allocated, as a measure of its work. */
uint64_t heap_allocations(void);
size_t heap_bytes(void);
size_t heap_peak_bytes(void);
/* Resets the peak. `exceeded` is called from inside the allocation that passes `limit_bytes`. */
void heap_watch(size_t limit_bytes, void (*exceeded)(void));
/* Prints the sizes of the blocks that take the most memory. */
void heap_print(void);

#endif
