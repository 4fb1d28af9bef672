/* Injects the faults that random timing rarely aims at compaction:
 * - A node loses power during a pass, often in the middle of a swap. It may stay down for several passes.
 * - A replica loses the end of its first segment after tombstones have been removed, so it has to copy gaps.
 *   It may lose power again just after it has copied a chunk.
 * - A node is wiped when its refill needs several chunks. It loses power after the first one, when its
 * journal may not have the inherited progress yet.
 *
 * The faults respect the nemesis's choice of faults, its single faulty disk and its targeted faults. */
#ifndef SIM_COMPACTION_FAULTS_H
#define SIM_COMPACTION_FAULTS_H

#include "tests/sim/compaction/replicas.h"
#include "tests/sim/faults/nemesis.h"

/* Zero it. The fields are private. */
struct compaction_faults {
    uint64_t crash_ns, truncation_ns; /* Earliest times of the next faults. */
    bool interrupts_copy, had_absence;
    unsigned wipe_count; /* Of the faulty disk, when its refill was last interrupted. */
};

/* Call it between events, after compacted_replicas_step. */
void compaction_faults_step(struct compaction_faults *f, const struct compacted_replicas *replicas,
                            struct nemesis *nemesis);

#endif
