/* Gives the monitor the counts of the queue partitions that this node leads. */
#ifndef QUEUE_RUNTIME_FIGURES_H
#define QUEUE_RUNTIME_FIGURES_H

#include <stdbool.h>
#include <stdint.h>

struct queue_runtime;
struct queue_meta;
struct queue_obstacles;

struct queue_figures {
    uint64_t published, acknowledged, retried; /* Since the queue's creation. */
    uint64_t ready, in_flight, delayed;
    uint64_t unsettled;     /* Those three, and the moving messages. */
    uint64_t oldest_age_ms; /* As in struct queue_stats. */
    int64_t first_unsettled_offset;
    uint64_t dead_letter_ms; /* The env_now_ms at which new dead letters were last found, or 0. */
    uint64_t lost_ms;        /* The same for lost messages. */
    bool is_dead_letter_queue, is_state_full;
    uint64_t log_id;
};

typedef void (*queue_figures_visitor)(void *data, const struct queue_meta *q, const struct queue_figures *f);

/* Visits the partitions in this node's metrics, including inboxes. Their figures are up to a second old. The
 * alerts and the history both start here, so they cover the same queues as the metrics. */
void queue_runtime_each_figures(const struct queue_runtime *runtime, queue_figures_visitor each, void *data);
/* Returns the figures of one of those partitions, or NULL. They are valid during the loop iteration. */
const struct queue_figures *queue_runtime_find_figures(const struct queue_runtime *runtime, uint64_t queue_id,
                                                       uint64_t log_id);

/* `target` is that of the blocked move, or NULL. */
typedef void (*queue_obstacles_visitor)(void *data, const struct queue_meta *q,
                                        const struct queue_obstacles *obstacles,
                                        const struct queue_meta *target);
/* Visits those of the partitions that have an obstacle. */
void queue_runtime_each_obstacle(const struct queue_runtime *runtime, queue_obstacles_visitor each,
                                 void *data);

#endif
