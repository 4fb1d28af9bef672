/* The background work that keeps reporting this node's losses until the metadata has them. */
#ifndef CLUSTER_RECOVERY_LOSS_TRACKING_H
#define CLUSTER_RECOVERY_LOSS_TRACKING_H

#include "node/base/state_machine.h"
#include "node/cluster/common/parts.h"
#include "node/cluster/common/problems.h"
#include "node/cluster/common/view.h"

/* ---- loss_report.c ---- */

/* The loss that a repair command has flagged on this core's metadata replica. */
struct loss_report {
    struct cluster *cluster;
    struct state_machine state;
    bool is_forced;       /* The command was --force-recover. */
    bool has_led;         /* This node has been the controller since its start. */
    unsigned checks_left; /* Remaining attempts to rule the loss out. */
    uint64_t retry_ms;    /* Earliest time of the next request. */
    uint64_t version;     /* The metadata version that has skipped the offsets, or 0. */
};

static inline struct loss_report *loss_report_of(const struct cluster *c)
{
    return cluster_parts(c)->loss_report;
}

void loss_report_start(struct cluster *c);
void loss_report_step(struct cluster *c);
/* Returns true while the core must start no replica, accept no write and issue no producer id. */
bool loss_report_is_due(const struct cluster *c);

/* ---- known_losses.c ---- */

/* The reports that known_loss_keep_reporting repeats. */
struct pending_losses {
    struct cluster *cluster;
    Flotilla__KnownLoss **reports;
    size_t count;
    struct env_timer timer;
    void (*recorded)(struct cluster *c, uint64_t raft_group_id); /* Called when a report leaves the list. */
};

static inline struct pending_losses *pending_losses_of(const struct cluster *c)
{
    return cluster_parts(c)->pending_losses;
}

void known_losses_check(const struct cluster *c, struct problem_list *list);
void known_losses_close(struct cluster *c);

/* ---- replica_losses.c ---- */

struct replica_losses {
    struct cluster *cluster;
    struct env_timer timer;
    bool has_reported_metadata; /* The controller has recorded that this metadata replica is contradicted. */
};

static inline struct replica_losses *replica_losses_of(const struct cluster *c)
{
    return cluster_parts(c)->replica_losses;
}

/* Schedules a check for contradicted replicas, and for partitions that only removed nodes have. */
void replica_losses_step(struct cluster *c);

#endif
