/* Exports the counts of each queue partition that this node leads. Clients create queues, so the number of
 * series is limited. */
#include "node/queue/runtime_internal.h"

#include "node/queue/records/record_cache.h"
#include "node/queue/replica.h"
#include "node/queue/runtime_figures.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    REFRESH_MS = 1000,
    /* The transient queues have a second limit of this size, so that they displace no replicated queue. */
    QUEUE_PARTITIONS_MAX = 5000,
    /* The names of exclusive queues change constantly, so one has no series until it is this far behind. */
    EXCLUSIVE_BACKLOG_MIN = 100,
    LABEL_SIZE = 3 * QUEUE_NAME_MAX + 1,
};

/* Each row is X(NAME, metric name, help, value), where `s` is the stats, `q` the queue and `k` its
 * known_queue. */
#define GAUGE_TABLE(X)                                                                                       \
    X(READY, "flotilla_queue_ready_messages", "Messages that wait for a consumer.", s->ready)                \
    X(IN_FLIGHT, "flotilla_queue_in_flight_messages", "Messages that are leased to a consumer.",             \
      s->in_flight)                                                                                          \
    X(DELAYED, "flotilla_queue_delayed_messages", "Messages that are not due yet, or wait for a retry.",     \
      s->delayed)                                                                                            \
    X(MOVING, "flotilla_queue_moving_messages", "Messages on their way to another queue.", s->moving)        \
    X(DEAD, "flotilla_queue_dead_messages",                                                                  \
      "Messages in this queue if it is a dead-letter queue, otherwise 0.",                                   \
      k->holds_dead_letters ? s->ready + s->in_flight + s->delayed : 0)                                      \
    X(AGE, "flotilla_queue_oldest_message_age_seconds",                                                      \
      "Age of the oldest message that is ready or in flight; 0 in a dead-letter queue.",                     \
      k->holds_dead_letters ? 0 : (double)s->oldest_age_ms / 1000)                                           \
    X(PUBLISHED, "flotilla_queue_published_messages",                                                        \
      "Messages that have come in since the queue's creation. An estimate can fall.", s->published)          \
    X(ESTIMATED, "flotilla_queue_estimated", "1 if the ready, published or removed messages are estimates.", \
      s->is_estimate || s->has_estimated_totals)                                                             \
    X(CONSUMERS, "flotilla_queue_consumers", "Consumers of the queue.", s->consumers)                        \
    X(PAUSED, "flotilla_queue_paused",                                                                       \
      "0 if the queue is running, 1 if a user paused it, 2 if its breaker did.", q->settings.paused)         \
    X(MOVE_BLOCKED, "flotilla_queue_move_blocked",                                                           \
      "1 while a message has waited for 10 seconds to move to another queue.",                               \
      s->obstacles.move != OBSTACLE_NONE)                                                                    \
    X(TRANSACTION_STUCK, "flotilla_queue_transaction_stuck",                                                 \
      "1 while a limit keeps messages from an idle transaction.", s->obstacles.transaction != OBSTACLE_NONE) \
    X(STATE_FULL, "flotilla_queue_state_full",                                                               \
      "1 while too many unsettled messages keep new ones from being delivered.", s->is_state_full)

/* Each row is X(field of struct queue_stats, metric name, help). */
#define COUNTER_TABLE(X)                                                                                     \
    X(acknowledged, "flotilla_queue_acknowledged_total", "Messages that consumers have acknowledged.")       \
    X(retried, "flotilla_queue_retried_total", "Failed deliveries that were followed by a retry.")           \
    X(dead_lettered, "flotilla_queue_dead_lettered_total",                                                   \
      "Messages that were moved to a dead-letter queue.")                                                    \
    X(expired, "flotilla_queue_expired_total", "Messages whose time to live has ended.")                     \
    X(dropped, "flotilla_queue_dropped_total",                                                               \
      "Dead letters that were discarded, by a setting or for lack of a route.")                              \
    X(lost, "flotilla_queue_lost_total", "Unsettled messages that were deleted from the queue's topic.")

#define X(name, ...) GAUGE_##name,
enum { GAUGE_TABLE(X) GAUGES };
#undef X
#define X(field, ...) COUNTER_##field,
enum { COUNTER_TABLE(X) COUNTERS };
#undef X

struct queue_series_key {
    uint64_t queue_id;
    uint64_t log_id;
};

struct queue_series {
    struct queue_series_key key;
    uint64_t generation; /* The last refresh that found the partition. */
    struct queue_obstacles obstacles;
    double gauges[GAUGES];
    uint64_t counters[COUNTERS];
    struct queue_figures figures;
    struct metric metrics[GAUGES + COUNTERS];
    uint64_t removed[QUEUE_RULES];
    struct metric removed_metrics[QUEUE_RULES]; /* Only those of the rules that have removed a message. */
    UT_hash_handle hh;
};

/* ---- the series of one queue partition ---- */

static double read_gauge(void *data)
{
    return *(const double *)data;
}

/* Returns the number of series that share a limit with those of the log. */
static size_t *series_count(struct runtime_metrics *metrics, uint64_t log_id)
{
    return log_id & QUEUE_LOG_TRANSIENT ? &metrics->transient_series : &metrics->replicated_series;
}

enum { LABELS_SIZE = 2 * LABEL_SIZE + 96 };

/* Returns the length of the text. */
static size_t format_labels(char labels[LABELS_SIZE], const struct queue_meta *q, const struct queue_log *log)
{
    char vhost[LABEL_SIZE], queue[LABEL_SIZE], partition[12] = "inbox";
    metrics_encode_label(q->vhost, vhost, sizeof vhost);
    metrics_encode_label(q->name, queue, sizeof queue);
    if (!log->is_private || q->storage != QUEUE_ATTACHED)
        snprintf(partition, sizeof partition, "%" PRIu32, log->partition);
    return (size_t)snprintf(labels, LABELS_SIZE, "vhost=\"%s\",queue=\"%s\",partition=\"%s\"", vhost, queue,
                            partition);
}

static struct queue_series *series_create(struct queue_runtime *runtime, const struct queue_meta *q,
                                          const struct queue_log *log)
{
    char labels[LABELS_SIZE];
    struct metrics *m = runtime->options.metrics;
    struct queue_series *series = memory_zalloc(sizeof *series);
    series->key = (struct queue_series_key){q->id, log->id};
    HASH_ADD(hh, runtime->metrics.series, key, sizeof series->key, series);
    ++*series_count(&runtime->metrics, log->id);
    format_labels(labels, q, log);
#define X(id, name, help, value)                                                                             \
    metrics_add_gauge(m, &series->metrics[GAUGE_##id], name, help, labels, read_gauge,                       \
                      &series->gauges[GAUGE_##id]);
    GAUGE_TABLE(X)
#undef X
#define X(id, name, help)                                                                                    \
    metrics_add_counter(m, &series->metrics[GAUGES + COUNTER_##id], name, help, labels,                      \
                        &series->counters[COUNTER_##id]);
    COUNTER_TABLE(X)
#undef X
    return series;
}

static void figures_set(struct queue_figures *f, const struct queue_stats *s)
{
    f->unsettled = s->ready + s->in_flight + s->delayed + s->moving;
    f->published = s->published;
    f->acknowledged = s->acknowledged;
    f->retried = s->retried;
    f->ready = s->ready;
    f->in_flight = s->in_flight;
    f->delayed = s->delayed;
    f->first_unsettled_offset = s->position.ack_floor;
}

static void series_set(struct queue_series *series, const struct queue_stats *s, const struct queue_meta *q,
                       const struct known_queue *k)
{
    figures_set(&series->figures, s);
    series->figures.is_dead_letter_queue = k->holds_dead_letters;
#define X(id, name, help, value) series->gauges[GAUGE_##id] = (double)(value);
    GAUGE_TABLE(X)
#undef X
#define X(field, name, help) series->counters[COUNTER_##field] = s->field;
    COUNTER_TABLE(X)
#undef X
    series->obstacles = s->obstacles;
}

/* Removes the series that the current refresh has not visited. */
static void sweep(struct runtime_metrics *metrics)
{
    struct queue_series *series, *next;
    HASH_ITER (hh, metrics->series, series, next) {
        if (series->generation == metrics->generation)
            continue;
        for (int i = 0; i < GAUGES + COUNTERS; i++)
            metrics_remove(&series->metrics[i]);
        for (int rule = 0; rule < QUEUE_RULES; rule++)
            if (series->removed[rule] > 0)
                metrics_remove(&series->removed_metrics[rule]);
        --*series_count(metrics, series->key.log_id);
        HASH_DEL(metrics->series, series);
        free(series);
    }
}

/* ---- the refresh ---- */

static void mark_dead_letter_queue(void *data, const struct queue_meta *source)
{
    const struct queue_runtime *runtime = data;
    char name[QUEUE_NAME_MAX + 1];
    if (source->settings.dead_letter != DEAD_LETTER_QUEUE)
        return;
    queue_dead_letter_name(source->name, &source->settings, name);
    const struct queue_meta *target = metadata_queue(runtime_metadata(runtime), source->vhost, name);
    struct known_queue *k = target != NULL ? runtime_find_queue(runtime, target->id) : NULL;
    if (k != NULL)
        k->holds_dead_letters = true;
}

static void mark_dead_letter_queues(struct queue_runtime *runtime)
{
    if (runtime->metrics.marked_generation == runtime->generation)
        return;
    runtime->metrics.marked_generation = runtime->generation;
    for (struct known_queue *k = runtime->queues; k != NULL; k = k->hh.next)
        k->holds_dead_letters = false;
    metadata_each_queue(runtime_metadata(runtime), mark_dead_letter_queue, runtime);
}

struct walk {
    struct queue_runtime *runtime;
    const struct queue_log *log;
    size_t visited;
};

static void set_removed(const struct walk *walk, struct queue_series *series, const struct queue_meta *q,
                        const struct queue_stats *stats)
{
    for (int rule = 0; rule < QUEUE_RULES; rule++) {
        if (stats->removed[rule] <= series->removed[rule])
            continue;
        if (series->removed[rule] == 0) {
            char labels[LABELS_SIZE];
            size_t used = format_labels(labels, q, walk->log);
            snprintf(labels + used, sizeof labels - used, ",rule=\"%s\"", queue_rules[rule].name);
            metrics_add_counter(walk->runtime->options.metrics, &series->removed_metrics[rule],
                                "flotilla_queue_removed_total",
                                "Messages that a rule has removed from the queue.", labels,
                                &series->removed[rule]);
        }
        series->removed[rule] = stats->removed[rule];
    }
}

static bool has_obstacle(const struct queue_obstacles *o)
{
    return o->move != OBSTACLE_NONE || o->transaction != OBSTACLE_NONE;
}

static void update_series(void *data, uint64_t queue_id, const struct queue_stats *stats)
{
    struct walk *walk = data;
    walk->visited++;
    struct runtime_metrics *metrics = &walk->runtime->metrics;
    const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(walk->runtime), queue_id);
    const struct known_queue *k = runtime_find_queue(walk->runtime, queue_id);
    const struct queue_series_key key = {queue_id, walk->log->id};
    struct queue_series *series;
    if (q == NULL || k == NULL)
        return;
    HASH_FIND(hh, metrics->series, &key, sizeof key, series);
    if (series == NULL && q->owner.session_id != 0 &&
        stats->ready + stats->in_flight < EXCLUSIVE_BACKLOG_MIN && !has_obstacle(&stats->obstacles))
        return;
    if (series == NULL && *series_count(metrics, key.log_id) >= QUEUE_PARTITIONS_MAX) {
        metrics->omitted++;
        return;
    }
    if (series == NULL)
        series = series_create(walk->runtime, q, walk->log);
    if (stats->dead_lettered > stats->inherited_dead_lettered &&
        stats->dead_lettered > series->counters[COUNTER_dead_lettered])
        series->figures.dead_letter_ms = env_now_ms(walk->runtime->options.env);
    series->generation = metrics->generation;
    series_set(series, stats, q, k);
    set_removed(walk, series, q, stats);
}

/* Many queues on a topic with many partitions take several loop iterations. */
static void continue_refresh(struct env_timer *timer)
{
    enum { VISITS_PER_ITERATION = 4096 };
    struct queue_runtime *runtime = container_of(timer, struct queue_runtime, metrics.refresh);
    struct walk walk = {.runtime = runtime};
    for (struct running_engine *h = runtime->engines; h != NULL; h = h->hh.next) {
        runtime->metrics.moved_keys += queue_engine_take_moved_keys(h->engine);
        if (h->stats_generation == runtime->metrics.generation)
            continue;
        if (walk.visited >= VISITS_PER_ITERATION) {
            env_timer_start(runtime->options.env, timer, 0, continue_refresh);
            return;
        }
        h->stats_generation = runtime->metrics.generation;
        walk.log = h->log;
        queue_engine_each_stats(h->engine, update_series, &walk);
    }
    sweep(&runtime->metrics);
    runtime_metrics_wake(runtime);
}

static void on_refresh(struct env_timer *timer)
{
    struct queue_runtime *runtime = container_of(timer, struct queue_runtime, metrics.refresh);
    runtime->metrics.generation++;
    runtime->metrics.omitted = 0;
    mark_dead_letter_queues(runtime);
    continue_refresh(timer);
}

void runtime_metrics_wake(struct queue_runtime *runtime)
{
    if (runtime->queues != NULL && !env_timer_running(&runtime->metrics.refresh))
        env_timer_start(runtime->options.env, &runtime->metrics.refresh, REFRESH_MS * NS_PER_MS, on_refresh);
}

void queue_runtime_each_figures(const struct queue_runtime *runtime, queue_figures_visitor each, void *data)
{
    for (const struct queue_series *s = runtime->metrics.series; s != NULL; s = s->hh.next) {
        const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(runtime), s->key.queue_id);
        if (q != NULL)
            each(data, q, &s->figures);
    }
}

const struct queue_figures *queue_runtime_find_figures(const struct queue_runtime *runtime, uint64_t queue_id,
                                                       uint64_t log_id)
{
    const struct queue_series_key key = {queue_id, log_id};
    const struct queue_series *series;
    HASH_FIND(hh, runtime->metrics.series, &key, sizeof key, series);
    return series != NULL ? &series->figures : NULL;
}

void queue_runtime_each_obstacle(const struct queue_runtime *runtime, queue_obstacles_visitor each,
                                 void *data)
{
    for (const struct queue_series *s = runtime->metrics.series; s != NULL; s = s->hh.next) {
        if (!has_obstacle(&s->obstacles))
            continue;
        const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(runtime), s->key.queue_id);
        if (q != NULL)
            each(data, q, &s->obstacles,
                 metadata_queue_by_id(runtime_metadata(runtime), s->obstacles.target_queue_id));
    }
}

/* ---- the node's totals ---- */

struct traffic queue_runtime_transient_traffic(const struct queue_runtime *runtime)
{
    return runtime->transient_budget.appended;
}

static double read_cache_bytes(void *data)
{
    return (double)record_budget_used_bytes(((const struct queue_runtime *)data)->services.records);
}

static double read_transient_bytes(void *data)
{
    return (double)((const struct queue_runtime *)data)->transient_budget.used_bytes;
}

static double read_spilled_bytes(void *data)
{
    return (double)((const struct queue_runtime *)data)->transient_budget.spilled_bytes;
}

static double read_omitted(void *data)
{
    return (double)((const struct queue_runtime *)data)->metrics.omitted;
}

void runtime_metrics_start(struct queue_runtime *runtime)
{
    struct metrics *m = runtime->options.metrics;
    struct metric *metrics = runtime->metrics.node_metrics;
    metrics_add_gauge(m, &metrics[0], "flotilla_queue_cache_bytes",
                      "Memory of the records that queue leaders cache.", NULL, read_cache_bytes, runtime);
    metrics_add_gauge(m, &metrics[1], "flotilla_queue_transient_bytes",
                      "Memory of the messages in transient queues.", NULL, read_transient_bytes, runtime);
    metrics_add_gauge(
        m, &metrics[2], "flotilla_queue_partitions_omitted",
        "Queue partitions that this node leads but has no series for, because of the limit on series.", NULL,
        read_omitted, runtime);
    metrics_add_gauge(m, &metrics[3], "flotilla_queue_transient_disk_bytes",
                      "Backlog of transient queues that is on disk.", NULL, read_spilled_bytes, runtime);
    metrics_add_counter(m, &metrics[4], "flotilla_queue_moved_keys_total",
                        "Idle sticky keys that lost their consumer, because their queue has too many keys.",
                        NULL, &runtime->metrics.moved_keys);
}

void runtime_metrics_stop(struct queue_runtime *runtime)
{
    struct runtime_metrics *metrics = &runtime->metrics;
    env_timer_stop(runtime->options.env, &metrics->refresh);
    metrics->generation++;
    sweep(metrics);
    for (size_t i = 0; i < sizeof metrics->node_metrics / sizeof metrics->node_metrics[0]; i++)
        metrics_remove(&metrics->node_metrics[i]);
}
