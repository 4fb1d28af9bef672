/* A trial checks that a cluster without faults gets the work of a queue done. It draws a queue, and consumers
 * on random nodes. Then it publishes, settles, adds and removes consumers and transfers leaderships, one
 * action in each round of the judge (judge.h).
 *
 * The network and the disks must have their default latencies. A trial ends early if a node stops. */
#ifndef SIM_SCHEDULING_TRIAL_H
#define SIM_SCHEDULING_TRIAL_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

#define TRIAL_PREFIX "trial-" /* The names of their queues begin with this. */

/* A focus selects the draws under which one property is most often at stake. */
enum trial_focus {
    FOCUS_TURNS,   /* Messages arrive slowly, so consumers wait. */
    FOCUS_LIMITS,  /* Likewise, with ttl=0 or a length limit. */
    FOCUS_BACKLOG, /* Messages wait, in several partitions and often with priorities. */
    FOCUS_RATE,
    FOCUS_POISON,     /* One message always fails. */
    FOCUS_EXCLUSIONS, /* Keys, a single active consumer or max-in-flight keep messages from consumers. */
    FOCUSES
};

struct trial *trial_create(struct sim_cluster *cluster, struct history *history, enum trial_focus focus,
                           bool is_verbose);
/* Call it between events, at least every 2 ms. Returns false once the trial has ended. */
bool trial_step(struct trial *t);

#endif
