/* Exports the counts of each queue partition that this node leads. Each second it refreshes the logs
 * that were active, and a fixed number of the others, because retention changes counts without an event. */
#include "node/queue/runtime_internal.h"

#include "node/base/metrics_durations.h"
#include "node/env/limit_usage.h"
#include "node/queue/records/record_cache.h"
#include "node/queue/runtime_figures.h"
#include "node/security/fair_pool.h"
#include "proto/queue/timings.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    REFRESH_MS = 1000,
    IDLE_LOGS_PER_REFRESH = 128,
    /* The names of exclusive queues change constantly, so one has no series until it is this far behind. */
    EXCLUSIVE_BACKLOG_MIN = 100,
    LABEL_SIZE = 3 * QUEUE_NAME_MAX + 1,
};

/* Each row is X(NAME, metric name, help, value), where `s` is the stats and `q` the queue. */
#define GAUGE_TABLE(X)                                                                                       \
    X(READY, "flotilla_queue_ready_messages", "Messages that wait for a consumer.", s->ready)                \
    X(IN_FLIGHT, "flotilla_queue_in_flight_messages", "Messages that are leased to a consumer.",             \
      s->in_flight)                                                                                          \
    X(DELAYED, "flotilla_queue_delayed_messages", "Messages that are not due yet, or wait for a retry.",     \
      s->delayed)                                                                                            \
    X(MOVING, "flotilla_queue_moving_messages", "Messages on their way to another queue.", s->moving)        \
    X(WAITING, "flotilla_queue_waiting_dead_letters",                                                        \
      "Moving dead letters that a target could not take yet.", s->waiting)                                   \
    X(DEAD, "flotilla_queue_dead_messages",                                                                  \
      "Messages in this queue if it is a dead-letter queue, otherwise 0.",                                   \
      holds_dead_letters ? s->ready + s->in_flight + s->delayed : 0)                                         \
    X(AGE, "flotilla_queue_oldest_message_age_seconds",                                                      \
      "Age of the oldest message that is ready or in flight; 0 in a dead-letter queue.",                     \
      holds_dead_letters ? 0 : (double)s->oldest_age_ms / 1000)                                              \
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
    X(duplicates, "flotilla_queue_duplicates_total", "Duplicates that the queue or its topic has dropped.")  \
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

/* The histograms of a partition. They are 38 series, so they begin with its first delivery, and count towards
 * LIMIT_HISTORY_SERIES as a table of their own. */
struct timing_series {
    struct queue_timings timings;
    struct metric metrics[QUEUE_TIMINGS];
    struct fair_hold share;
};

struct queue_series {
    struct queue_series_key key;
    uint64_t generation; /* The last refresh that found the partition. */
    struct list node;    /* In its engine's `series`. */
    struct env *env;
    uint64_t refreshed_ms;
    char *labels;
    struct queue_obstacles obstacles;
    double gauges[GAUGES];
    uint64_t counters[COUNTERS];
    struct queue_figures figures;
    struct metric metrics[GAUGES + COUNTERS];
    uint64_t removed[QUEUE_RULES];
    struct metric removed_metrics[QUEUE_RULES]; /* Only those of the rules that have removed a message. */
    struct timing_series *timing;               /* May be NULL. */
    UT_hash_handle hh;
};

/* ---- the series of one queue partition ---- */

static double read_gauge(void *data)
{
    return *(const double *)data;
}

/* The oldest message of an idle queue ages between refreshes. */
static double read_age(void *data)
{
    const struct queue_series *series = container_of(data, struct queue_series, gauges[GAUGE_AGE]);
    double age_s = series->gauges[GAUGE_AGE];
    return age_s > 0 ? age_s + (double)(env_now_ms(series->env) - series->refreshed_ms) / 1000 : 0;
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
                                          struct running_engine *h)
{
    const struct queue_log *log = h->log;
    char labels[LABELS_SIZE];
    struct metrics *m = runtime->options.metrics;
    struct queue_series *series = memory_zalloc(sizeof *series);
    series->key = (struct queue_series_key){q->id, log->id};
    HASH_ADD(hh, runtime->metrics.series, key, sizeof series->key, series);
    list_push(&h->series, &series->node);
    format_labels(labels, q, log);
    series->labels = memory_strdup(labels);
    series->env = runtime->options.env;
#define X(id, name, help, value)                                                                             \
    metrics_add_gauge(m, &series->metrics[GAUGE_##id], name, help, NULL,                                     \
                      GAUGE_##id == GAUGE_AGE ? read_age : read_gauge, &series->gauges[GAUGE_##id]);
    GAUGE_TABLE(X)
#undef X
#define X(id, name, help)                                                                                    \
    metrics_add_counter(m, &series->metrics[GAUGES + COUNTER_##id], name, help, NULL,                        \
                        &series->counters[COUNTER_##id]);
    COUNTER_TABLE(X)
#undef X
    for (int i = 0; i < GAUGES + COUNTERS; i++)
        metrics_borrow_labels(&series->metrics[i], series->labels);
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
    f->oldest_age_ms = s->oldest_age_ms;
    f->first_unsettled_offset = s->position.ack_floor;
}

static void series_set(struct queue_series *series, const struct queue_stats *s, const struct queue_meta *q,
                       bool holds_dead_letters)
{
    series->refreshed_ms = env_now_ms(series->env);
    figures_set(&series->figures, s);
    series->figures.is_dead_letter_queue = holds_dead_letters;
    series->figures.is_state_full = s->is_state_full;
    series->figures.log_id = series->key.log_id;
#define X(id, name, help, value) series->gauges[GAUGE_##id] = (double)(value);
    GAUGE_TABLE(X)
#undef X
#define X(field, name, help) series->counters[COUNTER_##field] = s->field;
    COUNTER_TABLE(X)
#undef X
    series->obstacles = s->obstacles;
}

static void add_timing_series(struct queue_runtime *runtime, struct queue_series *series,
                              const struct queue_meta *q)
{
    struct runtime_metrics *metrics = &runtime->metrics;
    struct fair_hold share = {0};
    if (!limit_admits(series->env, LIMIT_HISTORY_SERIES, metrics->timing_series + 1) ||
        !fair_table_take(&share, series->env, LIMIT_HISTORY_SERIES, metrics, q->user, 1))
        return;
    limit_report(series->env, LIMIT_HISTORY_SERIES, metrics, ++metrics->timing_series);
    struct timing_series *t = series->timing = memory_zalloc(sizeof *t);
    t->share = share;
    metrics_add_durations(runtime->options.metrics, &t->metrics[TIMING_WAITING],
                          "flotilla_queue_waiting_seconds",
                          "Time from a message's timestamp or due time to its first delivery.", NULL,
                          &t->timings.of[TIMING_WAITING]);
    metrics_add_durations(runtime->options.metrics, &t->metrics[TIMING_HANDLING],
                          "flotilla_queue_handling_seconds",
                          "Time from a delivery to its acknowledgement, release or failure.", NULL,
                          &t->timings.of[TIMING_HANDLING]);
    for (int i = 0; i < QUEUE_TIMINGS; i++)
        metrics_borrow_labels(&t->metrics[i], series->labels);
}

static void remove_timing_series(struct runtime_metrics *metrics, struct queue_series *series)
{
    if (series->timing == NULL)
        return;
    for (int i = 0; i < QUEUE_TIMINGS; i++)
        metrics_remove(&series->timing->metrics[i]);
    fair_hold_close(&series->timing->share);
    limit_report(series->env, LIMIT_HISTORY_SERIES, metrics, --metrics->timing_series);
    free(series->timing);
}

/* Removes the series that the current refresh has not visited. */
static void sweep(struct runtime_metrics *metrics, struct running_engine *h)
{
    for (struct list *node = list_first(&h->series), *next; node != &h->series; node = next) {
        struct queue_series *series = LIST_ITEM(node, struct queue_series, node);
        next = node->next;
        if (series->generation == metrics->generation)
            continue;
        for (int i = 0; i < GAUGES + COUNTERS; i++)
            metrics_remove(&series->metrics[i]);
        for (int rule = 0; rule < QUEUE_RULES; rule++)
            if (series->removed[rule] > 0)
                metrics_remove(&series->removed_metrics[rule]);
        remove_timing_series(metrics, series);
        list_remove(node);
        free(series->labels);
        HASH_DEL(metrics->series, series);
        free(series);
    }
}

/* ---- dead-letter queues ---- */

/* A name to which queues send their dead letters. It need not exist. */
struct dead_letter_target {
    size_t sources;
    UT_hash_handle hh;
    char key[];
};

static struct dead_letter_target *find_target(struct runtime_metrics *metrics, const char *vhost,
                                              const char *name, bool creates)
{
    char key[2 * (QUEUE_NAME_MAX + 1)];
    size_t size = (size_t)(stpcpy(stpcpy(key, vhost) + 1, name) - key);
    struct dead_letter_target *target;
    HASH_FIND(hh, metrics->dead_letter_targets, key, size, target);
    if (target == NULL && creates) {
        target = memory_zalloc(sizeof *target + size);
        memcpy(target->key, key, size);
        HASH_ADD_KEYPTR(hh, metrics->dead_letter_targets, target->key, size, target);
    }
    return target;
}

void runtime_metrics_follow_queue(struct queue_runtime *runtime, struct known_queue *k,
                                  const struct queue_meta *q)
{
    if (k->dead_letter_target != NULL && --k->dead_letter_target->sources == 0) {
        HASH_DEL(runtime->metrics.dead_letter_targets, k->dead_letter_target);
        free(k->dead_letter_target);
    }
    k->dead_letter_target = NULL;
    if (q == NULL || q->settings.dead_letter != DEAD_LETTER_QUEUE)
        return;
    char name[QUEUE_NAME_MAX + 1];
    queue_dead_letter_name(q->name, &q->settings, name);
    k->dead_letter_target = find_target(&runtime->metrics, q->vhost, name, true);
    k->dead_letter_target->sources++;
}

/* ---- the refresh ---- */

struct walk {
    struct queue_runtime *runtime;
    struct running_engine *engine;
    size_t visited;
    bool depends_on_time; /* A count can change although the leader has nothing to do. */
};

static void set_removed(const struct walk *walk, struct queue_series *series, const struct queue_meta *q,
                        const struct queue_stats *stats)
{
    for (int rule = 0; rule < QUEUE_RULES; rule++) {
        if (stats->removed[rule] <= series->removed[rule])
            continue;
        if (series->removed[rule] == 0) {
            char labels[LABELS_SIZE];
            size_t used = format_labels(labels, q, walk->engine->log);
            snprintf(labels + used, sizeof labels - used, ",rule=\"%s\"", queue_rules[rule].name);
            metrics_add_counter(walk->runtime->options.metrics, &series->removed_metrics[rule],
                                "flotilla_queue_removed_total",
                                "Messages that a rule has removed from the queue.", labels,
                                &series->removed[rule]);
        }
        series->removed[rule] = stats->removed[rule];
    }
}

static void set_timings(const struct walk *walk, struct queue_series *series, const struct queue_meta *q)
{
    const struct queue_timings *timings = queue_engine_timings(walk->engine->engine, q->id);
    if (timings != NULL && series->timing == NULL)
        add_timing_series(walk->runtime, series, q);
    if (timings != NULL && series->timing != NULL)
        series->timing->timings = *timings;
}

static bool has_obstacle(const struct queue_obstacles *o)
{
    return o->move != OBSTACLE_NONE || o->transaction != OBSTACLE_NONE;
}

static void update_series(void *data, uint64_t queue_id, const struct queue_stats *stats)
{
    struct walk *walk = data;
    walk->visited++;
    walk->depends_on_time |= stats->delayed + stats->moving > 0;
    struct runtime_metrics *metrics = &walk->runtime->metrics;
    const struct queue_meta *q = metadata_queue_by_id(runtime_metadata(walk->runtime), queue_id);
    const struct queue_series_key key = {queue_id, walk->engine->log->id};
    struct queue_series *series;
    if (q == NULL)
        return;
    HASH_FIND(hh, metrics->series, &key, sizeof key, series);
    if (series == NULL && q->owner.session_id != 0 &&
        stats->ready + stats->in_flight < EXCLUSIVE_BACKLOG_MIN && !has_obstacle(&stats->obstacles))
        return;
    /* The count of a new series includes the losses under earlier leaders. */
    if (series != NULL && stats->lost > series->counters[COUNTER_lost])
        series->figures.lost_ms = env_now_ms(walk->runtime->options.env);
    if (series == NULL)
        series = series_create(walk->runtime, q, walk->engine);
    if (stats->dead_lettered > stats->inherited_dead_lettered &&
        stats->dead_lettered > series->counters[COUNTER_dead_lettered])
        series->figures.dead_letter_ms = env_now_ms(walk->runtime->options.env);
    series->generation = metrics->generation;
    series_set(series, stats, q, find_target(metrics, q->vhost, q->name, false) != NULL);
    set_removed(walk, series, q, stats);
    set_timings(walk, series, q);
}

/* Returns the number of queues that it has visited. */
static size_t refresh_engine(struct queue_runtime *runtime, struct running_engine *h)
{
    struct runtime_metrics *metrics = &runtime->metrics;
    struct walk walk = {.runtime = runtime, .engine = h};
    metrics->generation++;
    metrics->moved_keys += queue_engine_take_moved_keys(h->engine);
    queue_engine_each_stats(h->engine, update_series, &walk);
    sweep(metrics, h);
    list_remove(&h->refresh_node);
    /* One more refresh follows the activity, because a message that has just arrived has no age yet. */
    if (walk.visited > 0)
        list_push(h->was_active || walk.depends_on_time ? &metrics->active : &metrics->idle,
                  &h->refresh_node);
    h->is_idle = walk.visited > 0 && !h->was_active && !walk.depends_on_time;
    h->was_active = false;
    return walk.visited;
}

static void select_due(struct runtime_metrics *metrics)
{
    list_move(&metrics->active, &metrics->due);
    for (unsigned i = 0; i < IDLE_LOGS_PER_REFRESH && !list_empty(&metrics->idle); i++) {
        struct list *node = list_first(&metrics->idle);
        list_remove(node);
        list_push(&metrics->due, node);
    }
}

/* Many active queues take several loop iterations. */
static void on_refresh(struct env_timer *timer)
{
    enum { VISITS_PER_ITERATION = 1024 };
    struct queue_runtime *runtime = container_of(timer, struct queue_runtime, metrics.refresh);
    struct runtime_metrics *metrics = &runtime->metrics;
    if (list_empty(&metrics->due))
        select_due(metrics);
    for (size_t visits = 0; visits < VISITS_PER_ITERATION && !list_empty(&metrics->due); visits++)
        visits += refresh_engine(runtime,
                                 LIST_ITEM(list_first(&metrics->due), struct running_engine, refresh_node));
    if (!list_empty(&metrics->due))
        env_timer_start(runtime->options.env, timer, 0, on_refresh);
    else if (!list_empty(&metrics->active) || !list_empty(&metrics->idle))
        env_timer_start(runtime->options.env, timer, REFRESH_MS * NS_PER_MS, on_refresh);
}

void runtime_metrics_note_activity(void *data, uint64_t log_id)
{
    struct queue_runtime *runtime = data;
    struct running_engine *h = runtime_find_engine(runtime, log_id);
    if (h == NULL || runtime->cluster == NULL)
        return;
    if (h->is_idle || list_empty(&h->refresh_node)) {
        list_remove(&h->refresh_node);
        list_push(&runtime->metrics.active, &h->refresh_node);
    }
    h->is_idle = false;
    h->was_active = true;
    if (!env_timer_running(&runtime->metrics.refresh))
        env_timer_start(runtime->options.env, &runtime->metrics.refresh, REFRESH_MS * NS_PER_MS, on_refresh);
}

void runtime_metrics_remove_engine(struct queue_runtime *runtime, struct running_engine *h)
{
    runtime->metrics.generation++;
    sweep(&runtime->metrics, h);
    list_remove(&h->refresh_node);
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

void runtime_metrics_start(struct queue_runtime *runtime)
{
    struct metrics *m = runtime->options.metrics;
    struct metric *metrics = runtime->metrics.node_metrics;
    list_init(&runtime->metrics.active);
    list_init(&runtime->metrics.idle);
    list_init(&runtime->metrics.due);
    metrics_add_gauge(m, &metrics[0], "flotilla_queue_cache_bytes",
                      "Memory of the records that queue leaders cache.", NULL, read_cache_bytes, runtime);
    metrics_add_gauge(m, &metrics[1], "flotilla_queue_transient_bytes",
                      "Memory of the messages in transient queues.", NULL, read_transient_bytes, runtime);
    metrics_add_gauge(m, &metrics[2], "flotilla_queue_transient_disk_bytes",
                      "Backlog of transient queues that is on disk.", NULL, read_spilled_bytes, runtime);
    metrics_add_counter(m, &metrics[3], "flotilla_queue_moved_keys_total",
                        "Idle sticky keys that lost their consumer, because their queue has too many keys.",
                        NULL, &runtime->metrics.moved_keys);
    metrics_add_counter(m, &metrics[4], "flotilla_duplicates_total",
                        "Messages that queues and topics have dropped, because they repeat an id.", NULL,
                        &runtime->metrics.duplicates);
    metrics_add_counter(m, &metrics[5], "flotilla_queue_undecodable_total",
                        "Times that the filter of a queue, a consumer or a scan could not decode a message.",
                        NULL, &runtime->filters.undecodable);
}

void runtime_metrics_stop(struct queue_runtime *runtime)
{
    struct runtime_metrics *metrics = &runtime->metrics;
    env_timer_stop(runtime->options.env, &metrics->refresh);
    for (struct running_engine *h = runtime->engines; h != NULL; h = h->hh.next)
        runtime_metrics_remove_engine(runtime, h);
    for (size_t i = 0; i < sizeof metrics->node_metrics / sizeof metrics->node_metrics[0]; i++)
        metrics_remove(&metrics->node_metrics[i]);
}
