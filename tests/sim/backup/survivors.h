/* Readers that keep their own positions, one for each protocol that has such positions. They never
 * return to the restore point's instant, so they are ahead of the restored cluster.
 * Each must get every record, in order and once, whether it is restored or new. */
#ifndef SIM_BACKUP_SURVIVORS_H
#define SIM_BACKUP_SURVIVORS_H

#include "tests/sim/run_internal.h"

/* Starts the readers. The topics of the run must exist. */
struct survivors *survivors_create(struct run *r);
void survivors_step(struct survivors *all); /* Accepts NULL. */
/* Gives the readers the positions that they had in the first run, when the site was lost. The restored
 * cluster must have converged, and have no new record yet. If `first_run` is `all`, they just keep running.
 */
void survivors_resume(struct survivors *all, const struct survivors *first_run);
/* Returns the name of a reader that has no record from after the restore yet, or NULL. */
const char *survivors_find_waiting(const struct survivors *all);
/* Returns a number that grows while a waiting reader receives records. */
int64_t survivors_progress(const struct survivors *all);

#endif
