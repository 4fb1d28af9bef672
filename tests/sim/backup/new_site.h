/* Replaces a cluster with one that restores its archive, or that follows it and is promoted. */
#ifndef SIM_BACKUP_NEW_SITE_H
#define SIM_BACKUP_NEW_SITE_H

#include "node/archive/backup/commands.h"
#include "node/archive/restore/restore_view.h"
#include "tests/sim/run_internal.h"

enum { SITE_NODES_MAX = 5 }; /* The clients must know all of these names from the start. */

struct site_plan {
    struct sim_bucket *bucket;
    int64_t restore_point_ms; /* The restore point that the new cluster must report. */
    int64_t at_ms;     /* For a restore. */
    bool is_standby, is_planned;
    bool has_own_archive; /* If true, the new cluster gets an empty bucket, and restores from another URL. */
    /* A standby follows some of these earlier states of the bucket first. The bucket is its only connection
     * to the primary, so this equals following the run. */
    struct sim_bucket *const *earlier;
    unsigned earlier_count;
};

/* Freezes the clients, destroys all nodes and disks, and runs a new cluster of a random size, with faults,
 * until it has converged on the restored data. The nemesis and the checkers of the nodes start over. Returns
 * false after a violation. */
bool site_replace(struct run *r, const struct site_plan *plan);

/* Repeats the request through random nodes until it succeeds. `step` advances the simulation. Returns false
 * after a violation, or once `step` has returned false. */
bool site_submit(struct sim_cluster *cluster, struct history *history, const struct restore_req *request,
                 bool (*step)(void *data), void *data);
/* Does the same for a command of the backup, through the controller. */
bool site_command(struct sim_cluster *cluster, struct history *history, enum backup_command command,
                  bool (*step)(void *data), void *data);

#endif
