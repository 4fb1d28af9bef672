/* Measures the CPU time of each event that the simulated node handles on its event loop. The simulator's
 * clock does not advance while the node computes, so work that nobody has estimated is invisible to it. The
 * meter also lets that time pass, with the node frozen. */
#ifndef HOSTILE_METER_H
#define HOSTILE_METER_H

#include <stdint.h>

struct env;

/* Starts measuring the node. The result is this machine's CPU time for a fixed computation of about 20 ms. */
uint64_t meter_start(struct env *env);
/* Returns the longest event since the last call, without the jobs of worker threads. */
uint64_t meter_take_longest_ns(void);

#endif
