/* Takes a snapshot of all disks during the faults, and runs it as a second cluster on the same bucket.
 * Verifies these invariants while both clusters crash and the bucket fails:
 * - Once one cluster has written a cut since the snapshot, the other writes none until it is told to take
 * over.
 * - The loser ends up in conflict, and the winner knows of its claim.
 * - From then on neither deletes an object, until the loser is gone and the claim is released. */
#ifndef SIM_BACKUP_DISK_COPY_H
#define SIM_BACKUP_DISK_COPY_H

#include "tests/sim/run_internal.h"

/* Replaces all phases of the run. */
void disk_copy_run(struct run *r);

#endif
