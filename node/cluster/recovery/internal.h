/* The state of a recovery on the node that runs it. recovery.c runs its rounds, and steps.c evaluates each
 * one. */
#ifndef CLUSTER_RECOVERY_INTERNAL_H
#define CLUSTER_RECOVERY_INTERNAL_H

#include "node/cluster/recovery/choice.h"
#include "node/cluster/recovery/poll.h"
#include "node/cluster/recovery/recovery.h"

struct majority_recovery {
    struct list node; /* Link in recoveries.running. */
    struct cluster *cluster;
    struct cluster_op *op; /* NULL once the recovery has ended. It is freed when nothing is in flight. */
    struct recovery_report *report;
    uint32_t lost[CLUSTER_HOSTS_MAX]; /* Host ids. */
    size_t lost_count;
    uint64_t deadline_ns;
    uint64_t responded_ns; /* Time of the last round in which all survivors responded, or of the start. */
    struct env_timer timer;
    struct poll poll;
    bool is_committing; /* A request to the controller is in flight. */
    /* True if the last such request names partitions and has not failed. No takeover of a partition precedes
     * that, so that producers which may have lost state are known (metadata_recovered_producer_id). */
    bool has_recorded;

    /* The metadata with the entire highest log applied. A node that has restarted without a majority has
     * applied only its snapshot, so its own metadata would not do. */
    struct metadata *view;
    bool view_is_stale;
    uint32_t view_source; /* The node that the next round asks for its metadata, or 0. */
    /* The sorted ids of all Raft groups, beginning with the metadata log. */
    uint64_t *groups;
    size_t group_count;
    uint64_t *frozen; /* Those of them that the next round freezes. */
    size_t frozen_count;
};

/* The result of a step, unless it is an error. With RECOVERY_CONTINUES, the operation's message describes
 * what the recovery waits for. */
enum { RECOVERY_DONE = 0, RECOVERY_CONTINUES = 1 };

/* ---- recovery.c ---- */

/* Stores a message in the operation, and returns `result`. */
__attribute__((format(printf, 3, 4))) int recovery_explain(struct majority_recovery *r, int result,
                                                           const char *format, ...);
/* Has the controller commit the command before the next round. Returns RECOVERY_CONTINUES. */
int recovery_commit(struct majority_recovery *r, Flotilla__Recover *command);

/* ---- steps.c ---- */

/* Takes ownership of `view`, and derives the survivors and the Raft groups from it. */
int recovery_adopt_view(struct majority_recovery *r, struct metadata *view);
/* Evaluates a round in which every survivor has responded, and prepares the next. */
int recovery_step(struct majority_recovery *r);

/* ---- report.c ---- */

/* Adds a log to the report, or replaces its entry. `chosen` is 0 if it is unknown. */
void recovery_report_put(struct recovery_report *report, const struct metadata *m, uint64_t raft_group_id,
                         const struct surviving_replicas *s, uint32_t chosen);

#endif
