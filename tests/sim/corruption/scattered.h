/* Corrupts the files of all nodes during the other faults, and leaves each entry one intact copy on a voter.
 *
 * A *round* chooses a Raft group, stops some of its voters, and damages the files of each. The files
 * themselves show which copies are intact (stored_log.h). Only entries that a voter's journal records as
 * durable are damaged, because the loss of later ones can look like a torn write. Damage of a log's tail or
 * of a WAL costs a replica its vote (decision 9), so it waits until the previous such damage is repaired.
 *
 * The other checkers require that nothing is lost. This one adds:
 * - No loss is recorded.
 * - After the faults, all damaged entries are intact again, without an operator.
 * - A hole, whose entries the replica fetches, has little more than the damaged ones.
 * - The alert `corruption` fires for each node that has filled a hole.
 *
 * All functions but the first accept NULL. */
#ifndef SIM_CORRUPTION_SCATTERED_H
#define SIM_CORRUPTION_SCATTERED_H

#include "tests/sim/faults/nemesis.h"

struct run;
struct scattered;

/* The nemesis must not have these faults, because they assume that all disks but one are intact. */
static const uint64_t SCATTERED_REPLACES = FAULT_BIT(FAULT_SYNC_ERROR) | FAULT_BIT(FAULT_READ_ERROR) |
                                           FAULT_BIT(FAULT_BIT_FLIP) | FAULT_BIT(FAULT_LOST_WRITE) |
                                           FAULT_BIT(FAULT_MISDIRECTED) | FAULT_BIT(FAULT_TRUNCATE_LOG) |
                                           FAULT_BIT(FAULT_WAL_SYNC_ERROR) | FAULT_BIT(FAULT_CORRUPT_WAL) |
                                           FAULT_BIT(FAULT_WIPE) | FAULT_BIT(FAULT_SWAP);

/* The run's options select the kinds of damage. The memory is never freed. */
struct scattered *scattered_create(struct run *r);
void scattered_inject(struct scattered *s); /* Call it at each step of the fault phase. */
void scattered_check(struct scattered *s);  /* Call it at each step. */
/* Returns true once all damage is repaired. Otherwise `why` describes some that is not. */
bool scattered_is_settled(struct scattered *s, char *why, size_t why_size);
/* Runs until the alerts fire. Call it once the damage is repaired. */
void scattered_audit_alerts(struct scattered *s);

#endif
