/* Lets tests and the simulator's checkers inspect a queue engine. The product does not use it. */
#ifndef QUEUE_ENGINE_PROBE_H
#define QUEUE_ENGINE_PROBE_H

#include "node/queue/engine.h"
#include "node/queue/table/table.h"

/* The tables, with their cursors and open ranges, are valid until the engine's next event. */
struct queue_engine_probe {
    /* The index of the last batch or state entry that was applied; 0 after a snapshot was restored. */
    uint64_t applied_index;
    const struct queue_table *committed;
    const struct queue_table *ahead; /* NULL unless the replica leads a log that has, or had, a queue. */
    const struct sorted_set *served; /* Of struct served_queue. NULL if `ahead` is. */
    const struct side_index *index;  /* May be NULL. */
    bool is_at_rest;                 /* True if all of the leader's operations are committed. */
};

struct queue_engine_probe queue_engine_probe(const struct queue_engine *e);
/* Returns a checksum of the whole state, which is equal for equal tables. */
uint32_t queue_table_digest(const struct queue_table *t);

#endif
