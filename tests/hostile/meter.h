/* Measures the CPU time of each event that the simulated node handles on its event loop. The simulator's
 * clock does not advance while the node computes, so work that nobody has estimated is invisible to it. */
#ifndef HOSTILE_METER_H
#define HOSTILE_METER_H

#include <stdint.h>

/* Starts measuring. The result is this machine's CPU time for a fixed computation of about 10 ms. */
uint64_t meter_start(void);
/* Returns the longest event since the last call, without the jobs of worker threads. */
uint64_t meter_take_longest_ns(void);

#endif
