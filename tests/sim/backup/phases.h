/* The phases that a backup adds to a run (docs/internals/simulation.md#backups). */
#ifndef SIM_BACKUP_PHASES_H
#define SIM_BACKUP_PHASES_H

#include "tests/sim/run_internal.h"

/* Heals the bucket of a cluster that has converged. The backup must catch up and pass the audit (audit.h),
 * and its garbage must leave the bucket. Has no effect on a run without a backup. */
void backup_check_archive(struct run *r);
/* Executes a run that loses its site. It runs the seed until the end of the faults, and picks a restore point
 * from the bucket. It then repeats the seed up to that restore point's instant, destroys all nodes and disks,
 * and lets the clients and checkers continue with a cluster that it has restored from the first run's bucket.
 */
void backup_run_disaster(struct run *r);

#endif
