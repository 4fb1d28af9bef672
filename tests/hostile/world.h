/* The node under attack, its objects, and the user bob. Every function fails the test on an error. */
#ifndef HOSTILE_WORLD_H
#define HOSTILE_WORLD_H

#include "tests/hostile/heap.h"
#include "tests/hostile/hostile.h"

enum { WORLD_MEMORY_BYTES = 256 * MIB };

struct world {
    struct access_node node;
    uint8_t topic_id[16], bobs_topic_id[16];
    struct client bob;
    uint64_t receivers; /* Those that bob has opened. */
    uint64_t pause_ns;  /* His longest wait for a response, in simulated time. */
    struct arena arena;
};

void world_open(struct world *w);
void world_grant_rights(struct world *w);
/* Makes bob send a message to his topic and to his queue, and receive both. */
void world_exchange(struct world *w, size_t message_bytes);
/* Gives bob a new connection. */
void world_reconnect(struct world *w);
/* Returns a batch of records without keys, whose values are zeros. The caller closes it. */
struct bytes world_batch(const struct access_node *node, unsigned records, size_t value_bytes, int codec);

#endif
