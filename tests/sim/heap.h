/* The simulator's replacement for malloc. A run is short and single-threaded and never returns memory to the
 * system, so the heap is a bump allocator over huge pages with one free list per size class. glibc's malloc
 * would take a sixth of a run's time, half of it in page faults. Later runs in the same process reuse the
 * pages of earlier ones. Sanitizer builds keep the sanitizer's allocator. */
#ifndef SIM_HEAP_H
#define SIM_HEAP_H

#include <stdbool.h>

/* Selects how new memory is initialized. In a determinism check, the two runs of a seed use different
 * addresses and different nonzero fill bytes, which exposes any dependence on either. */
enum heap_kind { HEAP_FAST, HEAP_FILLED, HEAP_FILLED_ALTERNATE };

/* Resets the heap before a run. This invalidates all blocks allocated since the previous call. Blocks of the
 * first run stay valid, because libraries make their permanent allocations during that run. */
void heap_begin(enum heap_kind kind);
/* Returns true if one process can execute more than one run. */
bool heap_is_reusable(void);

#endif
