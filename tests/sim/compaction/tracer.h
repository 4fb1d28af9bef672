/* Traces records of the compacted topic, each of which has its own correlation id. The topic's segments are
 * rolled, rewritten, truncated and copied meanwhile. The invariants are:
 * - A trace returns only the record with the id, once, and never with the wrong outcome of its transaction.
 * - A trace that reports no problem contains the record, if every running node had it and nothing may have
 * deleted it. */
#ifndef SIM_COMPACTION_TRACER_H
#define SIM_COMPACTION_TRACER_H

#include "tests/sim/clients/workload.h"
#include "tests/sim/compaction/key_history.h"
#include "tests/sim/compaction/replicas.h"

/* Set the first three fields and zero the others. */
struct key_tracer {
    struct workload *workload;
    const struct key_history *history;
    const struct compacted_replicas *replicas;
    bool is_stopped;                   /* Set it to start no further trace. */
    const struct keyed_record *record; /* Read-only: the record that is being traced, or NULL. */
    bool was_everywhere;
    uint64_t due_ns;
};

/* Call it after each compacted_replicas_step. */
void key_tracer_step(struct key_tracer *t);

#endif
