/* The bucket of a run and its faults, and the instants at which the backup takes its cuts. */
#ifndef SIM_BACKUP_ARCHIVE_WORKLOAD_H
#define SIM_BACKUP_ARCHIVE_WORKLOAD_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct commit_position {
    uint64_t raft_group_id, term, index;
};

/* The event in which a conductor has found all nodes holding their proposals. */
struct cut_instant {
    uint64_t round; /* Also the id of the round's cut, if it writes one. */
    /* The id of the cut that the controller has confirmed as a copy of this instant, or 0. It is an earlier
     * round's if nothing has changed. */
    uint64_t restore_point_id;
    uint64_t at_ns;
    uint64_t hash;                   /* The simulation's. */
    int64_t time_ms;                 /* The controller's cluster time. */
    struct commit_position *commits; /* Those of all running replicas. */
    size_t commit_count;
};

struct archive_workload {
    struct sim_cluster *cluster;
    struct history *history;
    struct cluster_observer next_observer;
    bool verbose;
    /* If true, the clients need the bucket, so an outage ends with the other faults, and delays a request
     * only briefly. The bucket also corrupts objects. */
    bool has_remote_logs;

    struct cut_instant *instants;
    size_t instant_count;
    uint64_t confirmed_ns; /* The newest instant that has been confirmed. */
    int64_t confirmed_ms;  /* Its cluster time. */
    int64_t latest_ms;     /* The highest time that a controller may have read. */
    bool had_late_writes;
    bool has_standby; /* The cluster has confirmed a registration. */

    /* If set, the run repeats an earlier one, and archive_workload_advance stops for good at this instant. */
    const struct cut_instant *target;
    bool is_at_target;

    uint64_t next_fault_ns; /* UINT64_MAX while the faults do not change. */
};

/* Call it after any other observer of the cluster has been set. archive_workload_advance, _step, _start and
 * _end accept NULL, which stands for a run without a backup. */
struct archive_workload *archive_workload_create(struct sim_cluster *cluster, struct history *history,
                                                 bool verbose);
/* Works like sim_run_for. Returns false once the target is reached. */
bool archive_workload_advance(struct archive_workload *a, struct sim *sim, uint64_t duration_ns);
void archive_workload_step(struct archive_workload *a);
/* Begins to draw faults of the bucket. */
void archive_workload_start(struct archive_workload *a);
/* Draws the next fault, which lasts until the next change. */
void archive_workload_inject(struct archive_workload *a);
/* Ends the changes of the faults. If `may_stay_down`, the bucket is sometimes left unreachable. */
void archive_workload_end(struct archive_workload *a, bool may_stay_down);
/* Returns the earliest time that the window can have reached. */
int64_t archive_workload_window_start_ms(const struct archive_workload *a);

#endif
