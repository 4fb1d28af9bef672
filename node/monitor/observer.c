/* Builds this node's report; see observer.h. */
#include "node/monitor/observer.h"
#include "node/base/assert.h"
#include "node/base/metrics_read.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/consensus/recovery_set_aside.h"
#include "node/env/corruption.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/monitor/limit_gauges.h"
#include "node/monitor/stopped_routes.h"
#include "node/partition/extension.h"
#include "node/partition/metrics.h"
#include "node/partition/overtaking.h"
#include "node/partition/partition.h"
#include "node/queue/runtime.h"
#include "node/queue/runtime_figures.h"
#include "node/security/fair_pool.h"
#include "node/security/user_tag.h"
#include "node/service/assembly/queue_router.h"
#include "node/service/groups/group_fair_share.h"
#include "node/service/queues/definitions/policies.h"
#include "node/service/storage_quota.h"
#include "proto/queue/obstacle.h"
#include "proto/schema/monitor_peer.pb-c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>

/* A health check visits every partition. In a stable cluster, its interval grows with their number, so that
 * the cost of an idle node does not. */
enum {
    CHECK_MIN_MS = 900,
    MIN_US_PER_PARTITION = 100,
    HEALTHY_US_PER_PARTITION = 3000,
    RECENT_US_PER_PARTITION = 500, /* For clients, and for a lasting problem. */
    LASTING_MS = 35000, /* Exceeds the for_ms of every rule, so that one result cannot fire an alert. */
};
/* One dead letter or dropped message is reported for this long, so that it also reaches a writer of events
 * that starts later. */
enum { DEAD_LETTER_WINDOW_MS = 50000 };
enum { OLD_MESSAGE_MINUTES = 15 };
enum { TOTAL_WAIT_SAMPLES = 30000 / HISTORY_INTERVAL_MS }; /* Outlasts an election. */

enum queue_fault {
    FAULT_DEAD_LETTERS = 1 << 0,
    FAULT_LOST_MESSAGES = 1 << 1,
    FAULT_BREAKER = 1 << 2,
    FAULT_STATE_FULL = 1 << 3,
    FAULT_OLD_MESSAGE = 1 << 4,
    FAULT_ENDANGERED = 1 << 5,
};

/* A queue or a consumer group. The faults of a queue are those of the partitions that this node leads. */
struct watched {
    char *key, *vhost, *name; /* The key is that of its backlog alert. */
    bool is_group;
    uint64_t owner; /* Only for a route: a user_tag. */
    uint64_t backlog;
    bool is_unknown;            /* True if `backlog` lacks a partition. */
    uint64_t spread_queue_id;   /* The queue's id if it has several logs, of which this node leads some. */
    unsigned unknown_totals;    /* Consecutive samples without the backlog of all those logs. */
    unsigned faults;            /* A set of enum queue_fault. */
    int64_t missed, endangered; /* The records of a group; see retention_watch.h. */
    struct backlog_trend trend;
    UT_hash_handle hh;
};

/* ---- queues and groups ---- */

static struct watched *watch(struct observer *o, bool is_group, const char *vhost, const char *name)
{
    char key[ALERT_KEY_SIZE];
    struct watched *w;
    alert_table_key(
        &(struct alert_condition){is_group ? "group_backlog" : "queue_backlog", .vhost = vhost, .name = name},
        key);
    HASH_FIND_STR(o->watched, key, w);
    if (w != NULL)
        return w;
    w = memory_alloc(sizeof(*w));
    *w =
        (struct watched){memory_strdup(key), memory_strdup(vhost), memory_strdup(name), .is_group = is_group};
    HASH_ADD_KEYPTR(hh, o->watched, w->key, strlen(w->key), w);
    /* After an election, the alert of the previous leader continues. */
    w->trend.has_grown = alert_is_shown(alert_table_find(o->alerts, key));
    w->trend.peak = BACKLOG_ALERT_MIN;
    return w;
}

static void unwatch(struct observer *o, struct watched *w)
{
    HASH_DEL(o->watched, w);
    free(w->key);
    free(w->vhost);
    free(w->name);
    free(w);
}

/* The oldest message of the queue is the oldest of one partition, so the leaders need no total. */
static bool has_old_message(const struct env *env, const struct queue_figures *f)
{
    const uint64_t minute_ms = env_sabotaged(env, SABOTAGE_OLD_MESSAGE_EARLY) ? 30000 : 60000;
    if (f->ready == 0 && env_sabotaged(env, SABOTAGE_OLD_MESSAGE_IGNORED))
        return false;
    return !f->is_dead_letter_queue && f->oldest_age_ms > OLD_MESSAGE_MINUTES * minute_ms;
}

static unsigned faults_of(const struct env *env, const struct queue_meta *q, const struct queue_figures *f,
                          uint64_t now_ms)
{
    unsigned faults = 0;
    if (f->dead_letter_ms != 0 && now_ms - f->dead_letter_ms < DEAD_LETTER_WINDOW_MS)
        faults |= FAULT_DEAD_LETTERS;
    if (f->lost_ms != 0 && now_ms - f->lost_ms < DEAD_LETTER_WINDOW_MS)
        faults |= FAULT_LOST_MESSAGES;
    if (q->settings.paused == QUEUE_PAUSED_BY_BREAKER)
        faults |= FAULT_BREAKER;
    if (f->is_state_full)
        faults |= FAULT_STATE_FULL;
    if (has_old_message(env, f))
        faults |= FAULT_OLD_MESSAGE;
    return faults;
}

static bool is_near(uint64_t amount, int64_t limit)
{
    return limit >= 0 && (double)amount * 100 > (double)limit * ENDANGERED_PERCENT;
}

/* Returns true if the retention of an attached queue's topic is about to delete an unsettled message. */
static bool is_endangered(const struct service *s, const struct queue_meta *q, const struct queue_figures *f)
{
    const struct topic_meta *topic = f->unsettled > 0 && q->settings.topic != NULL
                                         ? metadata_topic(view_metadata(s), q->settings.topic)
                                         : NULL;
    const struct partition *p = topic != NULL ? broker_partition(s->broker, f->log_id) : NULL;
    if (p == NULL || !raft_group_is_ready_leader(partition_group(p)))
        return false;
    /* A topic with an index enforces its limits by messages, and not by segments. */
    const struct topic_config *c = &topic->config;
    if (topic_config_is_indexed(c) &&
        (is_near(f->oldest_age_ms, c->retention_ms) || is_near(f->unsettled, c->retention_messages)))
        return true;
    return max_i64(f->first_unsettled_offset, partition_start_offset(p)) <
           partition_endangered_end(p, q->settings.hold && !topic_config_is_indexed(c));
}

/* The backlog includes the messages in flight, because a consumer without a prefetch limit, which is the
 * default in AMQP, falls behind without leaving any ready. Dead letters have an alert of their own. */
static void count_queue(void *data, const struct queue_meta *q, const struct queue_figures *f)
{
    struct observer *o = data;
    uint64_t backlog = f->is_dead_letter_queue ? 0 : f->ready + f->in_flight;
    unsigned faults = faults_of(o->service->env, q, f, env_now_ms(o->service->env));
    faults |= is_endangered(o->service, q, f) ? FAULT_ENDANGERED : 0u;
    /* A transient queue ends with its node, so the cluster's total does not wait for it. */
    o->sample.values[SAMPLE_COVERED_QUEUE_PARTITIONS] += q->storage != QUEUE_TRANSIENT;
    o->sample.values[SAMPLE_QUEUE_READY] += f->is_dead_letter_queue ? 0 : f->ready;
    bool is_spread = q->inbox != NULL || queue_partition_count(view_metadata(o->service), q) > 1;
    bool needs_total = is_spread && !f->is_dead_letter_queue;
    if (backlog == 0 && faults == 0 && !needs_total)
        return;
    struct watched *w = watch(o, false, q->vhost, q->name);
    w->spread_queue_id = needs_total ? q->id : 0;
    w->backlog += backlog;
    w->faults |= faults;
}

static void read_backlog(void *total, const struct series_sample *sample)
{
    *(double *)total = sample->values[QUEUE_SERIES_READY] + sample->values[QUEUE_SERIES_IN_FLIGHT];
}

/* Replaces the backlog of this node's partitions with that of the whole queue, which the history has for the
 * previous interval. If the history keeps lacking it, the former serves as a lower bound. */
static void use_total(const struct observer *o, struct watched *w)
{
    double total = NAN;
    objects_read_queue(&(struct object_reader){.since_ms = SERIES_NEWEST,
                                               .each = read_backlog,
                                               .data = &total,
                                               .monitor = o->monitoring->monitor},
                       w->spread_queue_id);
    if (isnan(total)) {
        w->is_unknown = ++w->unknown_totals <= TOTAL_WAIT_SAMPLES;
        return;
    }
    w->unknown_totals = 0;
    if (env_sabotaged(o->service->env, SABOTAGE_BACKLOG_OVERCOUNTED))
        total += (double)w->backlog;
    if (!env_sabotaged(o->service->env, SABOTAGE_BACKLOG_PARTIAL))
        w->backlog = (uint64_t)total;
}

static void count_group(void *data, const char *group, int64_t lag)
{
    struct observer *o = data;
    struct watched *w = watch(o, true, "", group);
    if (lag < 0) {
        w->is_unknown = true;
        return;
    }
    w->backlog += (uint64_t)lag;
    o->sample.values[SAMPLE_LAG_RECORDS] += (uint64_t)lag;
}

static void count_risk(void *o, const char *group, int64_t missed, int64_t endangered)
{
    struct watched *w = watch(o, true, "", group);
    w->missed += missed;
    w->endangered += endangered;
}

static void sample_backlogs(struct observer *o)
{
    struct watched *w, *next;
    for (w = o->watched; w != NULL; w = w->hh.next) {
        w->backlog = w->spread_queue_id = 0;
        w->missed = w->endangered = 0;
        w->is_unknown = false;
        w->faults &= env_sabotaged(o->service->env, SABOTAGE_OLD_MESSAGE_KEPT) ? FAULT_OLD_MESSAGE : 0u;
    }
    queue_runtime_each_figures(o->service->queue_runtime, count_queue, o);
    o->sample.values[SAMPLE_COVERED_COORDINATORS] = consumer_lag_each(&o->lag, count_group, o);
    consumer_lag_each_at_risk(&o->lag, count_risk, o);
    HASH_ITER (hh, o->watched, w, next) {
        if (w->spread_queue_id != 0)
            use_total(o, w);
        if (w->is_unknown) /* An unknown backlog neither fires nor resolves an alert. */
            continue;
        backlog_trend_add(&w->trend, w->backlog);
        if (w->backlog == 0 && w->faults == 0 && w->spread_queue_id == 0 && w->missed == 0 &&
            w->endangered == 0)
            unwatch(o, w);
    }
}

/* ---- samples and health checks ---- */

static void sample_traffic(struct observer *o, uint64_t elapsed_ms)
{
    const struct service *s = o->service;
    const struct broker_metrics *broker = broker_metrics_of(s->broker);
    struct traffic transient = queue_runtime_transient_traffic(s->queue_runtime),
                   delivered = queue_router_delivered(s->queue_router);
    const uint64_t totals[SAMPLE_COUNTS] = {
        [SAMPLE_RECORDS_IN] = broker->produced.records + transient.records,
        [SAMPLE_BYTES_IN] = broker->produced.bytes + transient.bytes,
        [SAMPLE_RECORDS_OUT] = broker->fetched.records + delivered.records,
        [SAMPLE_BYTES_OUT] = broker->fetched.bytes + delivered.bytes,
    };
    /* After a pause of the process, the counts cover several intervals. */
    uint64_t intervals = elapsed_ms > HISTORY_INTERVAL_MS ? elapsed_ms / HISTORY_INTERVAL_MS : 1;
    for (size_t i = 0; i < SAMPLE_COUNTS; i++) {
        o->sample.values[i] = (totals[i] - o->totals[i]) / intervals;
        o->totals[i] = totals[i];
    }
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        o->latencies[i] = broker->stages[STAGE_ACK].counts[i] - o->latency_totals[i];
        o->latency_totals[i] += o->latencies[i];
    }
}

/* Only the production environment measures its iterations. */
static void sample_utilization(struct observer *o, uint64_t elapsed_ms)
{
    const struct histogram *iterations =
        metrics_read_histogram(o->service->metrics, "flotilla_event_loop_iteration_seconds");
    if (iterations == NULL || elapsed_ms == 0)
        return;
    uint64_t busy_us = (iterations->sum_ns - min_u64(o->busy_ns, iterations->sum_ns)) / 1000;
    o->utilization_permille = (uint32_t)min_u64(1000, max_u64(1, busy_us / elapsed_ms));
    o->busy_ns = iterations->sum_ns;
}

static bool sample_if_due(struct observer *o, uint64_t now_ms)
{
    const struct service *s = o->service;
    struct env_disk_usage disk = service_disk_usage(s);
    int64_t time_ms = sample_time_at(cluster_time_ms(s->cluster));
    /* The estimate of the cluster's time can step back across the end of an interval. */
    if (time_ms == o->sample.time_ms || time_ms == o->sample.time_ms - HISTORY_INTERVAL_MS)
        return false;
    o->sample = (struct sample){.time_ms = time_ms, .values[SAMPLE_COVERED_NODES] = 1};
    sample_traffic(o, now_ms - o->sampled_ms);
    sample_utilization(o, now_ms - o->sampled_ms);
    sample_backlogs(o);
    metric_checks_sample(&o->metric_checks, s->metrics, now_ms);
    free(o->objects);
    o->objects = objects_pack_contributions(s, &o->lag, &o->objects_size);
    if (disk.size_bytes != 0)
        disk_trend_add(&o->disk, disk.free_bytes, disk.size_bytes);
    o->sampled_ms = now_ms;
    return true;
}

static bool is_stable(const struct observer *o)
{
    const struct cluster_status *status = &o->status;
    for (unsigned i = 0; i < status->problems.count; i++)
        if (status->problems.items[i].severity != SEVERITY_WARNING)
            return false;
    return o->checked_version == view_version(o->service) && view_controller(o->service) != 0 &&
           status->leaderless == 0 && status->under_replicated == 0;
}

static void check_health(struct observer *o)
{
    const struct service *s = o->service;
    o->checked_ms = env_now_ms(s->env);
    if (is_stable(o) || o->checked_version != view_version(s))
        o->changed_ms = o->checked_ms;
    o->checked_version = view_version(s);
    o->has_new_check = true;
    o->nodes = memory_realloc(o->nodes, view_max_nodes(s) * sizeof(*o->nodes));
    o->node_count = view_hosts(s, o->nodes);
    node_health_measure(o->monitoring, &o->status, o->nodes, o->node_count);
}

static bool is_outdated(const struct observer *o, uint64_t us_per_partition)
{
    uint64_t age_ms = env_now_ms(o->service->env) - o->checked_ms;
    return o->checked_version != view_version(o->service) ||
           age_ms >= o->status.partitions * us_per_partition / 1000;
}

void observer_refresh(struct observer *o)
{
    if (is_outdated(o, RECENT_US_PER_PARTITION))
        check_health(o);
}

static bool check_is_due(const struct observer *o, uint64_t now_ms, bool has_sampled)
{
    if (now_ms - o->checked_ms <
        max_u64(CHECK_MIN_MS, (uint64_t)o->status.partitions * MIN_US_PER_PARTITION / 1000))
        return false;
    if (is_stable(o))
        return has_sampled && is_outdated(o, HEALTHY_US_PER_PARTITION);
    return now_ms - o->changed_ms < LASTING_MS || is_outdated(o, RECENT_US_PER_PARTITION);
}

bool observer_update(struct observer *o)
{
    uint64_t now_ms = env_now_ms(o->service->env);
    bool has_sampled = sample_if_due(o, now_ms);
    if (o->withheld != o->service->withheld.count)
        o->withheld_ms = now_ms;
    o->withheld = o->service->withheld.count;
    if (check_is_due(o, now_ms, has_sampled))
        check_health(o);
    bool has_changed = stopped_routes_update(o->routes) || has_sampled || o->has_new_check;
    o->has_new_check = false;
    return has_changed;
}

/* ---- the report ---- */

struct condition_list {
    const struct service *service;
    struct fair_hold shares[REPORT_CONDITIONS_MAX];
    size_t count;
    Flotilla__Monitor__Condition *pointers[REPORT_CONDITIONS_MAX], items[REPORT_CONDITIONS_MAX];
    char messages[REPORT_CONDITIONS_MAX][ALERT_MESSAGE_SIZE];
};

static uint64_t owner_of(const struct service *s, const struct watched *w)
{
    if (w == NULL || !limit_has_shares(s->env))
        return 0;
    if (w->owner != 0)
        return w->owner;
    const struct queue_meta *q = metadata_queue(view_metadata(s), w->vhost, w->name);
    return w->is_group ? group_creator(s, w->name)
                       : user_tag(q != NULL ? limit_account_of(s->env, q->user) : NULL);
}

/* `w` is NULL for a condition of the node. */
__attribute__((format(printf, 4, 5))) static void
add_condition(struct condition_list *list, const char *code, const struct watched *w, const char *format, ...)
{
    if (list->count == REPORT_CONDITIONS_MAX)
        return;
    uint64_t owner = owner_of(list->service, w);
    if (!fair_table_take_by_tag(&list->shares[list->count], list->service->env, LIMIT_REPORTED_CONDITIONS,
                                owner, 1))
        return;
    Flotilla__Monitor__Condition *c = list->pointers[list->count] = &list->items[list->count];
    flotilla__monitor__condition__init(c);
    c->owner = owner;
    c->code = (char *)(uintptr_t)code;
    c->message = list->messages[list->count++];
    if (w != NULL) {
        c->vhost = w->vhost;
        c->name = w->name;
    }
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(c->message, ALERT_MESSAGE_SIZE, format, arguments);
    va_end(arguments);
}

static void add_limit(void *list, const char *code, const char *name, const char *message)
{
    const struct watched names = {.vhost = "", .name = (char *)(uintptr_t)name};
    add_condition(list, code, &names, "%s", message);
}

static void add_metric_condition(void *list, const char *code, const char *message)
{
    add_condition(list, code, NULL, "%s", message);
}

static void add_drop(void *list, const char *vhost, const char *name, const char *cause)
{
    const struct watched names = {.vhost = (char *)(uintptr_t)vhost, .name = (char *)(uintptr_t)name};
    add_condition(list, "messages_dropped", &names, "the queue drops messages that %s", cause);
}

/* The partitions of one queue must not use up the report. */
static void add_obstacle(struct condition_list *list, const char *code, const struct queue_meta *q,
                         enum queue_obstacle obstacle, const char *target)
{
    char text[OBSTACLE_TEXT_SIZE];
    for (size_t i = 0; i < list->count; i++)
        if (list->items[i].name == q->name && strcmp(list->items[i].code, code) == 0)
            return;
    const struct watched names = {.vhost = (char *)(uintptr_t)q->vhost, .name = (char *)(uintptr_t)q->name};
    add_condition(list, code, &names, "%s", queue_obstacle_text(obstacle, target, text));
}

static void add_obstacles(void *list, const struct queue_meta *q, const struct queue_obstacles *obstacles,
                          const struct queue_meta *target)
{
    if (obstacles->move != OBSTACLE_NONE)
        add_obstacle(list, "move_blocked", q, obstacles->move, target != NULL ? target->name : NULL);
    if (obstacles->transaction != OBSTACLE_NONE)
        add_obstacle(list, "transaction_stuck", q, obstacles->transaction, NULL);
}

static void add_stall(void *list, const char *group, int64_t producer_id)
{
    const struct watched names = {.vhost = "", .name = (char *)(uintptr_t)group, .is_group = true};
    if (producer_id < 0)
        add_condition(list, "group_stalled", &names,
                      "it has members and unread records, and commits nothing in at least one partition");
    else
        add_condition(list, "group_stalled", &names,
                      "it commits nothing, because the open transaction of producer %" PRId64
                      " blocks its next record",
                      producer_id);
}

static void add_policy_conflict(void *data, const struct queue_meta *q)
{
    struct condition_list *list = data;
    struct policy_outcome outcome;
    if (!q->has_policy_conflict || list->count == REPORT_CONDITIONS_MAX)
        return;
    const struct watched names = {.vhost = (char *)(uintptr_t)q->vhost, .name = (char *)(uintptr_t)q->name};
    (void)view_inheritance(q, &outcome);
    add_condition(list, "policy_conflict", &names, "%s", outcome.conflict);
}

static void add_stopped_route(void *list, const char *vhost, const char *name, uint64_t owner,
                              const char *reason)
{
    const struct watched names = {
        .vhost = (char *)(uintptr_t)vhost, .name = (char *)(uintptr_t)name, .owner = owner};
    add_condition(list, "route_stopped", &names, "the route is stopped, because %s", reason);
}

static void add_queue_faults(struct condition_list *list, const struct watched *w)
{
    if (w->faults & FAULT_LOST_MESSAGES)
        add_condition(list, "messages_lost", w,
                      "unsettled messages were deleted from the topic, or are unreadable");
    if (w->faults & FAULT_ENDANGERED)
        add_condition(list, "queue_near_retention", w,
                      "the topic's retention is about to delete unsettled messages");
    if (w->faults & FAULT_BREAKER)
        add_condition(list, "breaker_tripped", w,
                      "its breaker has paused it, because too many deliveries failed");
    if (w->faults & FAULT_STATE_FULL)
        add_condition(list, "queue_state_full", w, "it has too many open messages to deliver new ones");
    if (w->faults & FAULT_OLD_MESSAGE)
        add_condition(list, "queue_old_message", w, "its oldest message has waited for more than %d minutes",
                      OLD_MESSAGE_MINUTES);
    if (w->faults & FAULT_DEAD_LETTERS)
        add_condition(list, "dead_letters", w, "messages are becoming dead letters");
}

static void add_corruption(struct condition_list *list)
{
    struct corruption_summary c;
    corruption_summarize(list->service->env, &c);
    if (c.is_recent)
        add_condition(list, "corruption", NULL, "the node has found corruption in %s", c.last);
}

static void list_conditions(const struct observer *o, struct condition_list *list)
{
    const struct problem_list *problems = &o->status.problems;
    list->count = 0;
    list->service = o->service;
    memset(list->shares, 0, sizeof(list->shares));
    for (unsigned i = 0; i < problems->count; i++)
        if (strcmp(problems->items[i].code, "share_reached") != 0) /* Each limit has its own alert. */
            add_condition(list, problems->items[i].code, NULL, "%s", problems->items[i].message);
    add_corruption(list);
    metric_checks_each(&o->metric_checks, add_metric_condition, list);
    if (o->disk.is_filling) {
        add_condition(list, "disk_filling", NULL,
                      "at its present rate, the disk will be full in %" PRIu64 " minutes",
                      o->disk.minutes_left);
        set_aside_describe(o->service->consensus, list->messages[list->count - 1], ALERT_MESSAGE_SIZE);
        queue_runtime_describe_space(o->service->queue_runtime, list->messages[list->count - 1],
                                     ALERT_MESSAGE_SIZE);
    }
    limit_gauges_each_alert(o->limits, add_limit, list);
    const char *unroutable = queue_router_last_unroutable(o->service->queue_router, DEAD_LETTER_WINDOW_MS);
    if (unroutable != NULL)
        add_condition(list, "messages_unroutable", NULL, "published messages are dropped: %s", unroutable);
    if (o->withheld > 0 && env_now_ms(o->service->env) - o->withheld_ms < DEAD_LETTER_WINDOW_MS)
        add_condition(list, "messages_withheld", NULL,
                      "a route skips messages that its author may no longer read");
    const char *rejection = storage_quota_last_rejection(o->service, DEAD_LETTER_WINDOW_MS);
    if (rejection != NULL)
        add_condition(list, "storage_quota_reached", NULL, "%s", rejection);
    queue_runtime_each_obstacle(o->service->queue_runtime, add_obstacles, list);
    queue_runtime_each_drop(o->service->queue_runtime, DEAD_LETTER_WINDOW_MS, add_drop, list);
    stalls_each(&o->lag.stalls, add_stall, list);
    for (const struct watched *w = o->watched; w != NULL; w = w->hh.next) {
        add_queue_faults(list, w);
        if (w->missed > 0)
            add_condition(list, "group_overtaken", w,
                          "it has missed %" PRId64 " record%s, because retention or a trim has overtaken it",
                          w->missed, w->missed == 1 ? "" : "s");
        if (w->endangered > 0)
            add_condition(list, "group_near_retention", w,
                          "retention is about to delete %" PRId64 " record%s that it has not committed",
                          w->endangered, w->endangered == 1 ? "" : "s");
        if (w->trend.has_grown && w->is_group)
            add_condition(list, "group_backlog", w, "the lag has grown to %" PRIu64 " records",
                          w->is_unknown ? w->trend.peak : w->backlog);
        else if (w->trend.has_grown)
            add_condition(list, "queue_backlog", w, "the backlog has grown to at least %" PRIu64 " messages",
                          w->is_unknown ? w->trend.peak : w->backlog);
    }
    /* Every node has the same conflicts and routes, so one reports them. */
    const struct metadata *m = view_metadata(o->service);
    bool is_controller = view_controller(o->service) == cluster_self(o->service->cluster);
    if (is_controller)
        stopped_routes_each(o->routes, add_stopped_route, list);
    if (is_controller && metadata_policy_conflicts(m) > 0)
        metadata_each_queue(m, add_policy_conflict, list);
    for (size_t i = 0; i < list->count; i++)
        fair_hold_close(&list->shares[i]);
}

static void measure_node(const struct service *s, Flotilla__Monitor__Report *report)
{
    struct env_disk_usage disk = service_disk_usage(s);
    struct env_process_usage process;
    if (disk.size_bytes != 0) {
        report->disk_bytes = disk.size_bytes;
        report->disk_used_bytes = disk.size_bytes - disk.free_bytes;
    }
    env_process_usage(s->env, &process);
    report->session = rpc_session(s->rpc);
    report->uptime_ms = (env_now_ns(s->env) - s->started_ns) / NS_PER_MS;
    report->memory_bytes = process.resident_bytes;
    report->memory_limit_bytes = s->config->memory_bytes;
    report->connections = (uint32_t)metrics_gauge_sum(s->metrics, "flotilla_connections");
}

void *observer_pack_report(struct observer *o, size_t *size)
{
    Flotilla__Monitor__Report report = FLOTILLA__MONITOR__REPORT__INIT;
    Flotilla__Monitor__Sample sample = FLOTILLA__MONITOR__SAMPLE__INIT;
    struct condition_list conditions;
    measure_node(o->service, &report);
    list_conditions(o, &conditions);
    ASSERT(limit_value(NULL, LIMIT_REPORTED_CONDITIONS) == REPORT_CONDITIONS_MAX);
    limit_report(o->service->env, LIMIT_REPORTED_CONDITIONS, o, conditions.count);
    if (conditions.count == REPORT_CONDITIONS_MAX)
        limit_reached(o->service->env, LIMIT_REPORTED_CONDITIONS);
    report.conditions = conditions.pointers;
    report.n_conditions = conditions.count;
    report.under_replicated = o->status.under_replicated;
    report.utilization_permille = o->utilization_permille;
    sample.time_ms = o->sample.time_ms;
    sample.values = o->sample.values;
    sample.n_values = SAMPLE_VALUES;
    report.sample = &sample;
    report.objects = (ProtobufCBinaryData){o->objects_size, o->objects};
    report.latency_counts = o->latencies;
    /* Offset commits have latencies too, which would appear as traffic. */
    report.n_latency_counts = o->sample.values[SAMPLE_RECORDS_IN] > 0 ? HISTOGRAM_BUCKETS : 0;
    void *packed = memory_alloc(flotilla__monitor__report__get_packed_size(&report));
    *size = flotilla__monitor__report__pack(&report, packed);
    return packed;
}

void observer_start(struct observer *o, const struct monitoring *monitoring, const struct alert_table *alerts)
{
    struct service *s = o->service = monitoring->service;
    o->monitoring = monitoring;
    o->alerts = alerts;
    o->limits = limit_gauges_create(s);
    o->routes = stopped_routes_create(s);
    o->sampled_ms = env_now_ms(s->env);
    o->sample.time_ms = sample_time_at(cluster_time_ms(s->cluster));
    consumer_lag_start(&o->lag, s, s->rpc, alerts);
}

void observer_stop(struct observer *o)
{
    consumer_lag_stop(&o->lag);
    limit_gauges_destroy(o->limits);
    stopped_routes_destroy(o->routes);
    limit_report(o->service->env, LIMIT_REPORTED_CONDITIONS, o, 0);
    free(o->nodes);
    free(o->objects);
    while (o->watched != NULL)
        unwatch(o, o->watched);
}
