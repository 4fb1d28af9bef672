/* The state that an engine (engine.h) has on every replica. The engine owns it and its leader reads it. */
#ifndef QUEUE_LEADER_REPLICA_H
#define QUEUE_LEADER_REPLICA_H

#include "node/queue/move/mover.h"
#include "node/queue/table/table.h"

struct queue_replica {
    struct queue_log *log;
    const struct queue_engine_runtime *runtime;
    struct queue_table committed;
    uint64_t counted_ranges;  /* Its part of the runtime's `ranges`. */
    struct mover *mover;      /* NULL until the log has a queue. */
    struct side_index *index; /* NULL while no committed queue needs it, and shortly afterwards. */
    int64_t index_start;      /* The index covers no record below it. */

    /* These two are valid while the replica leads. */
    int64_t proposed_end;  /* The offset after this term's last batch, or the stable offset at its start. */
    int64_t undecided_end; /* The batches from here to `proposed_end` belong to no transaction. */

    /* The routers' appends are numbered from 1, in the order of their arrival. */
    uint64_t appends_received;
    uint64_t appends_completed; /* All appends up to this one are committed or have failed. */

    uint64_t moved_keys; /* The sticky keys that an eviction has given another consumer. */
};

#endif
