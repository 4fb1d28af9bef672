/* An attack through what the hostile user stores. She draws definitions (draw.h), sends messages through
 * them, fills her shares, and calls every operation of the API on bob's objects. She may monitor the cluster
 * and describe everything, but read nothing of his. The attack fails the test if
 *
 *   - one event takes the node's event loop too much CPU time (meter.h),
 *   - bob's messages, retries, lists or creations fail,
 *   - an administrator cannot list, export or limit her queues, or
 *   - a response to her contains the marker that is in bob's messages and in his schema. */
#ifndef HOSTILE_STORED_H
#define HOSTILE_STORED_H

#include "tests/hostile/world.h"

/* Creates bob's further objects, and grants the rights. It is the same for all seeds. */
void stored_prepare(struct world *w);
void stored_run(uint64_t seed, bool explains);

#endif
