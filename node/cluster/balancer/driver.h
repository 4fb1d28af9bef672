/* The private types and functions of the balancer's driver, which connects the planner to the cluster. */
#ifndef CLUSTER_BALANCER_DRIVER_H
#define CLUSTER_BALANCER_DRIVER_H

#include "node/base/metrics.h"
#include "node/cluster/balancer/planner.h"
#include "node/cluster/balancer/survey.h"
#include "node/cluster/controller/controller.h"

/* ---- planning.c: one run of the planner ---- */

enum planning_kind {
    PLANNING_NEXT,    /* balance_plan_make */
    PLANNING_DRY_RUN, /* balance_plan_make_complete, as if the balancer were not paused */
};

struct planning {
    /* The results. The callback may take over `plan` if it zeroes the field. */
    struct balance_input input;
    struct balance_plan plan;
    struct balance_node *nodes; /* A copy of input.nodes from before the dry run changed them. */
    uint64_t next_group_id;     /* From the metadata that the input describes. */

    /* The remaining fields are private. */
    struct cluster *cluster;
    enum planning_kind kind;
    struct survey *survey;
    bool is_working;
    struct env_work work;
    void (*cb)(void *data, struct planning *planning); /* NULL after planning_stop. */
    void *data;
};

/* Collects the sizes of the replicas for at most `timeout_ms`, describes the cluster, and runs the planner on
 * a worker thread. Calls `cb` later, and then frees the planning. */
struct planning *planning_start(struct cluster *c, enum planning_kind kind, uint64_t timeout_ms,
                                void (*cb)(void *data, struct planning *planning), void *data);
void planning_stop(struct planning *p);
/* Returns the current and the retired nodes, sorted by id. The caller frees the array. */
struct balance_node *planning_describe_nodes(struct cluster *c, unsigned *count);

/* ---- progress.c: the moves in progress, including the operator's ---- */

enum move_problem {
    MOVE_PROBLEM_NONE,
    MOVE_PROBLEM_NO_LEADER,
    MOVE_PROBLEM_DESTINATION_DOWN,
    MOVE_PROBLEM_OUTRUN, /* The partition grows at least as fast as it is copied. */
    MOVE_PROBLEM_STALLED,
};

struct tracked_move {
    uint64_t raft_group_id;
    struct node_set target; /* A change of these two counts as progress. */
    uint64_t members_index;
    uint64_t total_bytes; /* For all nodes that the move adds. */
    uint64_t copied_bytes;
    uint64_t least_left_bytes;
    double bytes_per_second;      /* Both rates are smoothed. */
    double gain_bytes_per_second; /* The rate at which the bytes that are left shrink. */
    uint64_t sampled_ns;          /* 0 before the first sample. */
    uint64_t progress_ns;
    UT_hash_handle hh;
};

struct balancer_progress {
    struct tracked_move *moves;
    struct survey *survey;
    uint64_t next_sample_ns;
    /* Totals since the cluster last had no move in progress or queued, for the overall estimate. */
    uint64_t busy_since_ns;
    uint64_t finished_moves;
    uint64_t copied_bytes;
};

/* Follows the changes of the metadata after version `since`. */
void progress_update(struct cluster *c, struct balancer_progress *g, uint64_t since);
/* Samples the sizes if that is due. `has_queue` is true if more moves are going to start. */
void progress_step(struct cluster *c, struct balancer_progress *g, bool has_queue);
void progress_clear(struct balancer_progress *g);
/* Returns the partition of a tracked move, or NULL if the move has ended since the last update. */
const struct partition_meta *progress_partition(const struct cluster *c, const struct tracked_move *t);
/* For MOVE_PROBLEM_DESTINATION_DOWN, stores the node in `node_id`. */
enum move_problem progress_problem(const struct cluster *c, const struct tracked_move *t,
                                   const struct partition_meta *p, uint32_t *node_id);

/* ---- balancer.c ---- */

struct balancer {
    struct cluster *cluster;
    /* Identifies the term as controller that the state belongs to; 0 if none. */
    uint64_t controller_since_ns;
    uint64_t version; /* The metadata version that was last examined. */
    uint64_t next_check_ns;

    /* The conditions that a plan depends on. A change discards the plan. */
    struct balance_node *nodes;
    unsigned node_count;
    bool is_paused;
    uint64_t first_change_ns; /* The first and the last such change since planning last began; else 0. */
    uint64_t last_change_ns;

    bool is_stale; /* Topics have changed since planning last began, or it must be repeated. */
    struct planning *planning;
    uint64_t planned_ns;
    uint64_t planned_next_group_id;
    uint64_t *planned_disk_used_bytes; /* In the order of `nodes`. */
    struct balance_plan plan;
    size_t queue_head;   /* The moves before this one were started or dropped. */
    bool waits_for_slot; /* A queued move could start if fewer were in progress. */

    struct balancer_progress progress;
    struct list reports; /* The reports that wait for a planning (report.c). */
    unsigned report_count;
    uint64_t started_total[MOVE_REASONS];
    struct balancer_metrics *metrics;
};

/* Brings the state up to date with the nodes and the metadata. Returns false if the balancer does not run on
 * this node. */
bool balancer_observe(struct balancer *b);
/* Returns true if a new plan is due or is being made. */
bool balancer_is_planning(const struct balancer *b);

/* ---- dispatch.c, report.c, balancer_metrics.c ---- */

/* Proposes the targets of those queued moves that may start now. */
void dispatch_moves(struct balancer *b);
const char *move_reason_name(enum move_reason reason);
void reports_close(struct balancer *b);
void balancer_metrics_add(struct balancer *b);
void balancer_metrics_remove(struct balancer *b);

static inline struct balancer *balancer_of(const struct cluster *c)
{
    return cluster_parts(c)->balancer;
}

/* Serves describe_balance on the controller. */
void balancer_serve_report(struct controller_request *r);

#endif
