/* The metrics of the balancer and of moves. */
#include "node/cluster/balancer/driver.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

struct balancer_metrics {
    struct metric moving;
    struct metric stuck;
    struct metric queued;
    struct metric paused;
    struct metric started[MOVE_REASONS];
};

struct move_counter {
    const struct metadata *metadata;
    unsigned count;
};

static void count_moving(void *data, const struct topic_meta *topic)
{
    struct move_counter *counter = data;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        counter->count += partition_is_moving(counter->metadata, &topic->partitions[i]);
}

static double read_moving(void *data)
{
    const struct balancer *b = data;
    struct move_counter counter = {.metadata = cluster_metadata(b->cluster)};
    if (metadata_move_count(counter.metadata) > 0)
        metadata_each_stored_topic(counter.metadata, count_moving, &counter);
    return counter.count;
}

static double read_stuck(void *data)
{
    const struct balancer *b = data;
    unsigned stuck = 0;
    for (const struct tracked_move *t = b->progress.moves; t != NULL; t = t->hh.next) {
        const struct partition_meta *p = progress_partition(b->cluster, t);
        uint32_t down;
        stuck += p != NULL && progress_problem(b->cluster, t, p, &down) != MOVE_PROBLEM_NONE;
    }
    return stuck;
}

static double read_queued(void *data)
{
    const struct balancer *b = data;
    return (double)(b->plan.move_count - b->queue_head);
}

static double read_paused(void *data)
{
    const struct balancer *b = data;
    return metadata_cluster(cluster_metadata(b->cluster))->balancer_paused;
}

void balancer_metrics_add(struct balancer *b)
{
    struct metrics *registry = cluster_options(b->cluster)->metrics;
    if (registry == NULL)
        return;
    struct balancer_metrics *m = memory_zalloc(sizeof *m);
    b->metrics = m;
    metrics_add_gauge(registry, &m->moving, "flotilla_moves_in_progress",
                      "Partitions that are gaining or losing a replica", "", read_moving, b);
    metrics_add_gauge(registry, &m->stuck, "flotilla_moves_stuck",
                      "Moves that cannot finish; 0 on nodes other than the controller", "", read_stuck, b);
    metrics_add_gauge(registry, &m->queued, "flotilla_balancer_moves_queued",
                      "Planned moves that have not started; 0 on nodes other than the controller", "",
                      read_queued, b);
    metrics_add_gauge(registry, &m->paused, "flotilla_balancer_paused", "1 while the balancer is paused", "",
                      read_paused, b);
    for (unsigned reason = 0; reason < MOVE_REASONS; reason++) {
        char labels[64];
        if (reason == MOVE_REQUESTED)
            continue;
        (void)snprintf(labels, sizeof labels, "reason=\"%s\"", move_reason_name(reason));
        metrics_add_counter(registry, &m->started[reason], "flotilla_balancer_moves_started_total",
                            "Moves that the balancer started on this node", labels,
                            &b->started_total[reason]);
    }
}

void balancer_metrics_remove(struct balancer *b)
{
    struct balancer_metrics *m = b->metrics;
    if (m == NULL)
        return;
    metrics_remove(&m->moving);
    metrics_remove(&m->stuck);
    metrics_remove(&m->queued);
    metrics_remove(&m->paused);
    for (unsigned reason = 0; reason < MOVE_REASONS; reason++)
        if (reason != MOVE_REQUESTED)
            metrics_remove(&m->started[reason]);
    free(m);
}
