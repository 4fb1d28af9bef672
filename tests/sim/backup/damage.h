/* Damages an object that the newest restore point needs, and verifies these invariants:
 * - The cluster reports no object that is intact.
 * - Reported damage stays reported while a restore point in the bucket needs the object.
 * - Without any command, the window becomes intact again, and the report ends.
 * - The loss of remote records that a repair has brought back is withdrawn. */
#ifndef SIM_BACKUP_DAMAGE_H
#define SIM_BACKUP_DAMAGE_H

struct run;

/* A phase of a run. The bucket must be healthy, and have a restore point. */
void backup_check_repair(struct run *r);

#endif
