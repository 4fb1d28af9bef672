/* Compares the cluster time of every node with the true time. A majority of the clocks is always right
 * (clocks/wrong_clocks.h), so:
 * - A node's time is the true time, but for the precision and the drift that was injected.
 * - It does not step.
 * - Its timestamps are the true time, and a record that it stamps has no age yet.
 * - It may omit a part of an outage only if a node has waited CLOCK_DOUBT_MS for a majority of right clocks,
 *   and still reaches none.
 * - A node that does not know the time has no loaded metadata and no routing lease.
 *
 * The other checkers judge deadlines by the nodes' times, and rely on these limits. */
#ifndef SIM_CLOCKS_TIME_CHECKS_H
#define SIM_CLOCKS_TIME_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct time_checks {
    struct sim_cluster *cluster;
    struct history *history;
    uint64_t checked_ns;
    uint64_t drift_ns;  /* The drift of the worst uptime at each moment, summed over the run. */
    int64_t omitted_ms; /* The lag that outages in doubt have caused. */
    struct time_reading {
        bool is_set;
        unsigned incarnation;
        int64_t true_ms, error_ms;
    } last[CLUSTER_MAX_NODES];
    /* The true times at which a starting node first and last reached no majority of right clocks. */
    struct time_doubt {
        unsigned incarnation;
        int64_t first_ms, last_ms;
    } doubts[CLUSTER_MAX_NODES];
};

void time_checks_init(struct time_checks *c, struct sim_cluster *cluster, struct history *history);
/* Call it after each cluster_step. It updates the cluster's `time_ahead_ms` and `time_behind_ms`. */
void time_checks_step(struct time_checks *c);

#endif
