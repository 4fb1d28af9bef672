/* Converts to and from JSON on a worker if that would hold the event loop, as a large record does. */
#ifndef API_CONVERSION_H
#define API_CONVERSION_H

#include "node/env/env.h"
#include "node/env/turn_queue.h"
#include <jansson.h>

/* Costs as in pace.h. A conversion up to the first one runs on the loop while its iteration has time. */
enum { CONVERSION_INLINE_COST_MAX = 10 * 1000 * 1000, CONVERSION_BYTE_COST = 40 };

/* Returns the cost of writing the value, which may be NULL, as text. */
uint64_t conversion_cost(json_t *value);
/* Returns an estimate of the memory of the value and of its text. */
size_t conversion_memory(json_t *value);
/* Returns true if a conversion is large, and would hold its memory behind many other jobs of its owner. */
bool conversion_is_congested(struct env *env, uint32_t owner, uint64_t cost);
/* Calls `work` and then `done`: immediately if the cost is low, and otherwise as a costly job. The loop
 * must not change what `work` accesses until `done`. */
void conversion_run(struct env *env, uint32_t owner, uint64_t cost, void (*work)(void *data),
                    void (*done)(void *data), void *data);

#endif
