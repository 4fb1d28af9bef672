/* Collects the figures of topics, groups and queues; see figures.h. */
#include "node/api/operations/figures.h"
#include "node/api/operations/offsets.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "node/service/groups/lag.h"
#include "node/service/topic_figures.h"
#include "proto/queue/timings.h"
#include "proto/util/memory.h"
#include <string.h>

enum { MEASURE_TOPICS, MEASURE_PARTITIONS, MEASURE_LAG }; /* Indexes of figure_leader_operations. */

/* ---- topics. Each node sums the partitions that it leads, so the traffic does not depend on their number.
 * ---- */

static const struct topic_meta *find_topic(const struct api_call *call, const json_t *name)
{
    return view_visible_topic(call->session, json_string_value(name), json_string_length(name));
}

static void measure_topics(struct api_call *call)
{
    json_t *names = json_object_get(call->arguments, "topics"), *shares = json_array();
    for (size_t i = 0; i < json_array_size(names); i++) {
        const struct topic_meta *topic = find_topic(call, json_array_get(names, i));
        struct topic_contribution s =
            topic != NULL ? view_topic_contribution(call->service, topic) : (struct topic_contribution){0};
        json_array_append_new(shares, json_pack("[IIIII]", (json_int_t)s.partitions, (json_int_t)s.records,
                                                (json_int_t)s.end_offsets, (json_int_t)s.size_bytes,
                                                (json_int_t)s.remote_bytes));
    }
    api_respond(call, json_pack("{so}", "shares", shares));
}

static int64_t sum_shares(const json_t *results, size_t topic, size_t column)
{
    int64_t sum = 0;
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_t *share = json_array_get(json_object_get(json_array_get(results, i), "shares"), topic);
        sum += json_integer_value(json_array_get(share, column));
    }
    return sum;
}

static void on_topics_measured(struct api_call *call, json_t *results)
{
    static const char *const columns[] = {"partitions", "records", "end_offsets", "size_bytes", NULL};
    enum { REMOTE_COLUMN = 4 };
    struct api_page *page = call->state;
    for (size_t i = 0; i < json_array_size(page->items); i++) {
        json_t *item = json_array_get(page->items, i);
        bool is_complete = sum_shares(results, i, 0) == row_integer(item, columns[0]);
        for (size_t k = 1; is_complete && columns[k] != NULL; k++)
            row_set_integer(item, columns[k], sum_shares(results, i, k));
        if (is_complete && sum_shares(results, i, REMOTE_COLUMN) > 0)
            row_set_integer(item, "remote_bytes", sum_shares(results, i, REMOTE_COLUMN));
    }
    api_respond_page(call, page);
}

void figures_respond_topics(struct api_call *call, struct api_page *page)
{
    json_t *names = json_array();
    call->state = memcpy(api_allocate(call, sizeof(*page)), page, sizeof(*page));
    for (size_t i = 0; i < json_array_size(page->items); i++)
        json_array_append(names, json_object_get(json_array_get(page->items, i), "name"));
    gather_from_live_nodes(call, &figure_leader_operations[MEASURE_TOPICS],
                           json_pack("{so}", "topics", names), on_topics_measured);
}

/* ---- partitions ---- */

const struct field compaction_fields[] = {
    STRING("state", REQUIRED, "idle, due, cleaning, held or failed."),
    INTEGER("target_offset", REQUIRED, "Compaction is due below this offset."),
    INTEGER("cleaned_offset", REQUIRED, "There is at most one record per key below this offset."),
    INTEGER("horizon_offset", REQUIRED, "The tombstones below this offset have been removed."),
    INTEGER("dirty_bytes", REQUIRED, "The estimated size of the records from cleaned_offset on."),
    STRING("error", OPTIONAL, "The code of the error with which the last pass failed."),
    INTEGER("held_by", OPTIONAL, "A node whose replica is down or behind, and so delays the horizon."),
    NAMED("Compaction"),
};

static const char *compaction_state(const struct cleaner_view *c)
{
    if (c->is_cleaning)
        return "cleaning";
    if (c->status != 0)
        return "failed";
    if (c->cleaned_offset < c->target_offset)
        return "due";
    return c->held_by != 0 ? "held" : "idle";
}

static json_t *describe_compaction(const struct cleaner_view *c)
{
    return json_pack("{ss sI sI sI sI ss* so*}", "state", compaction_state(c), "target_offset",
                     (json_int_t)c->target_offset, "cleaned_offset", (json_int_t)c->cleaned_offset,
                     "horizon_offset", (json_int_t)c->horizon_offset, "dirty_bytes",
                     (json_int_t)c->dirty_bytes, "error", c->status != 0 ? error_name(c->status) : NULL,
                     "held_by", c->held_by != 0 ? json_integer(host_of_node(c->held_by)) : NULL);
}

static json_t *measure_partition(const struct api_call *call, json_t *row)
{
    const struct topic_meta *topic = find_topic(call, json_object_get(row, "topic"));
    struct partition_view view;
    struct replica_view r;
    if (topic == NULL || row_partition(row) >= topic->partition_count ||
        !view_led_replica(call->service, &topic->partitions[row_partition(row)], &r)) {
        row = json_copy(row);
        row_set_error(row, ERR_NOT_LEADER, NULL);
        return row;
    }
    view_partition(call->service, &topic->partitions[row_partition(row)], &view);
    json_t *result = json_pack(
        "{so sI sI sI sI sI so*}", "in_sync", value_of_ids(view.in_sync, view.in_sync_count), "start_offset",
        (json_int_t)r.start_offset, "end_offset", (json_int_t)r.high_watermark, "size_bytes",
        (json_int_t)r.size_bytes, "last_stable_offset", (json_int_t)r.last_stable_offset, "log_end_offset",
        (json_int_t)r.end_offset, "compaction", r.is_compacted ? describe_compaction(&r.cleaner) : NULL);
    offsets_add_remote(result, call->service, topic, row_partition(row));
    return result;
}

static void measure_partitions(struct api_call *call)
{
    json_t *rows = json_object_get(call->arguments, "rows"), *results = json_array();
    for (size_t i = 0; i < json_array_size(rows); i++)
        json_array_append_new(results, measure_partition(call, json_array_get(rows, i)));
    api_respond(call, json_pack("{so}", "rows", results));
}

void figures_gather_partitions(struct api_call *call, json_t *rows, rows_cb done)
{
    /* A client with a short timeout must also get the values of the leaders that do respond. */
    struct api_operation *operation = api_allocate(call, sizeof(*operation));
    *operation = figure_leader_operations[MEASURE_PARTITIONS];
    operation->relay_timeout_ms =
        call->timeout_ms < FIGURES_TIMEOUT_MS ? (unsigned)call->timeout_ms : FIGURES_TIMEOUT_MS;
    gather_rows(call, operation, rows, done);
}

/* ---- lag. A leader measures one partition after the other, so it holds one batch at a time. ---- */

struct lag_measurement {
    struct lag_call lag;
    struct api_call *call;
    json_t *results;
    uint64_t reads_end_ms;
};

static json_t *current_row(const struct lag_measurement *m)
{
    return json_array_get(json_object_get(m->call->arguments, "rows"), json_array_size(m->results));
}

static void measure_next(struct lag_measurement *m);

static void on_lag(struct lag_call *lag, int status)
{
    struct lag_measurement *m = container_of(lag, struct lag_measurement, lag);
    json_t *result;
    if (status != 0) {
        result = json_copy(current_row(m));
        row_set_error(result, status, NULL);
    } else {
        result =
            json_pack("{sI sI sI sI so*}", "start_offset", (json_int_t)lag->start_offset, "end_offset",
                      (json_int_t)lag->end_offset, "size_bytes", (json_int_t)lag->size_bytes, "lag",
                      (json_int_t)lag->lag, "lag_ms", lag->lag_ms >= 0 ? json_integer(lag->lag_ms) : NULL);
        if (lag->blocking_producer_id >= 0)
            row_set_integer(result, "blocking_producer_id", lag->blocking_producer_id);
    }
    json_array_append_new(m->results, result);
    measure_next(m);
}

static void measure_next(struct lag_measurement *m)
{
    const json_t *row = current_row(m);
    if (row == NULL) {
        api_respond(m->call, json_pack("{so}", "rows", m->results));
        return;
    }
    int64_t committed = row_integer(row, "committed_offset");
    m->lag =
        (struct lag_call){.committed_offset = committed >= 0 ? committed : row_integer(row, "initial_offset"),
                          .may_read = env_now_ms(m->call->service->env) < m->reads_end_ms};
    partition_call_init(&m->lag.partition, row_partition_id(m->call, row, ACL_DESCRIBE));
    m->lag.partition.may_wait = false;
    service_measure_lag(m->call->session, &m->lag, on_lag);
}

static void measure_lag(struct api_call *call)
{
    struct lag_measurement *m = api_allocate(call, sizeof(*m));
    *m = (struct lag_measurement){.call = call,
                                  .results = json_array(),
                                  .reads_end_ms = env_now_ms(call->service->env) + FIGURES_TIMEOUT_MS / 2};
    measure_next(m);
}

void figures_gather_lag(struct api_call *call, json_t *rows, rows_cb done)
{
    gather_rows(call, &figure_leader_operations[MEASURE_LAG], rows, done);
}

static const struct field lag_fields[] = {ROW_FIELDS,
                                          INTEGER_IN("committed_offset", OPTIONAL, 0, INT64_MAX, ""),
                                          INTEGER_IN("initial_offset", OPTIONAL, 0, INT64_MAX, ""),
                                          {0}};

static const struct field row_fields[] = {ROW_FIELDS, {0}};

const struct api_operation figure_leader_operations[] = {
    [MEASURE_PARTITIONS] = {"measureLeaderPartitions",
                            .body =
                                (const struct field[]){OBJECT("rows", REQUIRED | LIST, row_fields, ""), {0}},
                            .status = 200, .run = measure_partitions},
    [MEASURE_TOPICS] = {"measureLeaderTopics",
                        .body = (const struct field[]){STRING("topics", REQUIRED | LIST, ""), {0}},
                        .status = 200, .relay_timeout_ms = FIGURES_TIMEOUT_MS, .run = measure_topics},
    [MEASURE_LAG] = {"measureLeaderLag",
                     .body = (const struct field[]){OBJECT("rows", REQUIRED | LIST, lag_fields, ""), {0}},
                     .status = 200, .relay_timeout_ms = FIGURES_TIMEOUT_MS * 3 / 2, .run = measure_lag},
    {0},
};

/* ---- queues ---- */

enum {
    QUEUE_PARTITIONS_MAX = 20000, /* Limit on the partitions that one request describes. */
    QUEUE_DETAILS_TIMEOUT_MS = 2000,
};

struct queue_measurement {
    struct api_call *call;
    json_t *result;
    queue_figures_cb add_details;
    size_t pending, partitions;
};

struct description {
    struct inspect_req req;
    json_t *item;
    uint64_t queue_id;
    bool is_of_dead_letters; /* True if the queue is the item's dead-letter queue. */
};

static uint64_t count_unsettled(const struct queue_stats *s)
{
    return s->ready + s->in_flight + s->delayed + s->moving;
}

#define X(id, name, group, text) INTEGER(name, REQUIRED, "Messages that " text "."),
const struct field queue_removed_fields[] = {QUEUE_RULE_TABLE(X) NAMED("QueueRemovals")};
#undef X

static json_t *describe_removed(const struct queue_stats *s)
{
    json_t *removed = json_object();
    for (int rule = 0; rule < QUEUE_RULES; rule++)
        row_set_integer(removed, queue_rules[rule].name, (int64_t)s->removed[rule]);
    return removed;
}

const struct field queue_timing_fields[] = {
    INTEGER("count", REQUIRED, "The samples of the last 5 to 10 minutes, under the current leaders."),
    INTEGER("p50_ms", REQUIRED, "Their estimated median."),
    INTEGER("p90_ms", REQUIRED, "Their estimated 90th percentile."),
    INTEGER("p99_ms", REQUIRED, "Their estimated 99th percentile."),
    INTEGER("max_ms", REQUIRED, "The longest of them."),
    NAMED("QueueTiming")};

static void set_timing(json_t *item, const char *name, const struct durations *d)
{
    const uint64_t count = durations_count(d);
    if (count == 0)
        return;
    json_t *timing = json_object();
    row_set_integer(timing, "count", (int64_t)count);
    row_set_integer(timing, "p50_ms", (int64_t)durations_percentile_ms(d, 50));
    row_set_integer(timing, "p90_ms", (int64_t)durations_percentile_ms(d, 90));
    row_set_integer(timing, "p99_ms", (int64_t)durations_percentile_ms(d, 99));
    row_set_integer(timing, "max_ms", (int64_t)d->max_ms);
    json_object_set_new(item, name, timing);
}

static void set_queue_figures(json_t *item, const struct inspect_req *described)
{
    const struct queue_stats *s = &described->stats;
    row_set_integer(item, "leader", host_of_node(described->leader_id));
    json_object_set_new(item, "estimated", json_boolean(s->is_estimate));
    if (json_object_get(item, "stream") != NULL) {
        row_set_integer(item, "ready", (int64_t)s->ready);
        row_set_integer(item, "published", (int64_t)s->published);
        return;
    }
    row_set_integer(item, "consumers", s->consumers);
    row_set_integer(item, "ready", (int64_t)s->ready);
    row_set_integer(item, "in_flight", (int64_t)s->in_flight);
    row_set_integer(item, "delayed", (int64_t)s->delayed);
    row_set_integer(item, "moving", (int64_t)s->moving);
    row_set_integer(item, "waiting_dead_letters", (int64_t)s->waiting);
    row_set_integer(item, "oldest_age_ms", (int64_t)s->oldest_age_ms);
    if (described->timings != NULL) {
        set_timing(item, "waiting_time", &described->timings->of[TIMING_WAITING]);
        set_timing(item, "handling_time", &described->timings->of[TIMING_HANDLING]);
    }
    row_set_integer(item, "published", (int64_t)s->published);
    row_set_integer(item, "acknowledged", (int64_t)s->acknowledged);
    row_set_integer(item, "retried", (int64_t)s->retried);
    row_set_integer(item, "duplicates", (int64_t)s->duplicates);
    row_set_integer(item, "dead_lettered", (int64_t)s->dead_lettered);
    json_object_set_new(item, "removed", describe_removed(s));
    json_object_set_new(item, "totals_estimated", json_boolean(s->has_estimated_totals));
    row_set_integer(item, "delivered", (int64_t)s->delivered);
    row_set_integer(item, "expired", (int64_t)s->expired);
    row_set_integer(item, "dropped", (int64_t)s->dropped);
    row_set_integer(item, "purged", (int64_t)s->purged);
    row_set_integer(item, "lost", (int64_t)s->lost);
    json_object_set_new(item, "state_full", json_boolean(s->is_state_full));
    if (s->hot_key[0] != '\0')
        json_object_set_new(item, "hot_key", value_of_text(s->hot_key));
    if (s->last_failure.time_ms > 0) {
        json_object_set_new(item, "last_error", value_of_text(s->last_failure.error));
        row_set_integer(item, "last_error_ms", s->last_failure.time_ms);
    }
}

static void set_obstacles(json_t *item, const struct session *session, const struct queue_obstacles *o)
{
    char text[OBSTACLE_TEXT_SIZE];
    if (o->move != OBSTACLE_NONE) {
        const struct queue_meta *target = view_queue(session, o->target_queue_id);
        queue_obstacle_text(o->move, target != NULL ? target->name : NULL, text);
        json_object_set_new(item, "move_blocked", value_of_text(text));
    }
    if (o->transaction != OBSTACLE_NONE)
        json_object_set_new(item, "transaction_stuck",
                            json_string(queue_obstacle_text(o->transaction, NULL, text)));
}

static void release_queues(struct queue_measurement *m)
{
    if (--m->pending == 0)
        api_respond(m->call, m->result);
}

static void on_described(struct inspect_req *req, int status)
{
    const struct description *d = container_of(req, struct description, req);
    struct queue_measurement *m = req->data;
    if (req->stats.awaits_bucket && !d->is_of_dead_letters)
        json_object_set_new(d->item, "awaits_bucket", json_true());
    if (status == 0 && d->is_of_dead_letters) {
        row_set_integer(d->item, "dead_letters", (int64_t)count_unsettled(&req->stats));
    } else if (status == 0) {
        set_queue_figures(d->item, req);
        set_obstacles(d->item, m->call->session, &req->stats.obstacles);
        if (m->add_details != NULL)
            m->add_details(m->call, d->queue_id, d->item, req);
    }
    release_queues(m);
}

static void describe(struct queue_measurement *m, const struct queue_meta *q, json_t *item,
                     bool is_of_dead_letters)
{
    uint32_t partitions;
    bool has_leaders = view_queue_has_leaders(m->call->service, q, &partitions);
    if (m->partitions >= QUEUE_PARTITIONS_MAX || (!has_leaders && m->add_details == NULL))
        return;
    uint32_t timeout_ms = m->add_details != NULL ? QUEUE_DETAILS_TIMEOUT_MS : FIGURES_TIMEOUT_MS;
    if (timeout_ms > m->call->timeout_ms)
        timeout_ms = (uint32_t)m->call->timeout_ms;
    struct description *d = api_allocate(m->call, sizeof(*d));
    *d = (struct description){{.data = m, .timeout_ms = timeout_ms}, item, q->id, is_of_dead_letters};
    m->partitions += partitions;
    m->pending++;
    queue_describe(m->call->session, &d->req, q->id, false, on_described);
}

/* Looks up the queue that a member of the item names. Works like view_queue_by_name. */
static bool find_queue(const struct api_call *call, const json_t *item, const char *member,
                       const struct queue_meta **q)
{
    const char *name = json_string_value(json_object_get(item, member));
    return name != NULL && view_queue_by_name(call->session, api_vhost(call), name, q);
}

void figures_respond_queues(struct api_call *call, json_t *items, json_t *result,
                            queue_figures_cb add_details)
{
    struct queue_measurement *m = api_allocate(call, sizeof(*m));
    const struct queue_meta *q;
    *m = (struct queue_measurement){call, result, add_details, .pending = 1};
    for (size_t i = 0; i < json_array_size(items); i++) {
        json_t *item = json_array_get(items, i);
        if (find_queue(call, item, "name", &q) && q != NULL)
            describe(m, q, item, false);
        if (!find_queue(call, item, "dead_letter_queue", &q))
            continue;
        if (q != NULL)
            describe(m, q, item, true);
        else /* The first dead letter creates the queue. */
            row_set_integer(item, "dead_letters", 0);
    }
    release_queues(m);
}
