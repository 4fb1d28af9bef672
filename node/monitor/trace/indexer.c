/* Implements the background indexer; see indexer.h. */
#include "node/monitor/trace/indexer.h"
#include "node/config/config.h"
#include "node/partition/partition.h"
#include "node/storage/log/log_trace.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { PASS_INTERVAL_MS = 5000, REST_MAX_MS = 10000, EXPECTED_BYTES = 1024 * 1024 };

/* Later entries wait for the next pass, so that a busy log cannot starve the others. */
struct due_log {
    uint64_t raft_group_id, last_index;
};

struct trace_indexer {
    struct service *service; /* NULL once it is stopped. */
    struct bytes due;        /* A stack of struct due_log. */
    struct env_timer timer;
    struct throttle_req permit;
    bool is_extending;
    uint64_t started_ns;   /* Of the running extension. */
    uint64_t seen_appends; /* The throttle's count at the end of the previous extension. */
    uint64_t indexed_bytes;
    struct metric indexed_metric, backlog_metric;
};

static void on_timer(struct env_timer *timer);

static uint64_t backlog_of(const struct partition *p)
{
    return partition_is_internal(p) ? 0 : log_trace_backlog_bytes(raft_group_log(partition_group(p)));
}

static void on_extended(void *data, int status, uint64_t bytes)
{
    struct trace_indexer *x = data;
    const struct service *s = x->service;
    if (s == NULL) {
        free(x);
        return;
    }
    x->is_extending = false;
    x->indexed_bytes += bytes;
    if (status != 0)
        x->due.size -= sizeof(struct due_log);
    throttle_release(s->throttle, &x->permit, bytes);

    uint64_t percent = s->config->trace_index_percent, rest_ns = 0;
    if (s->throttle->appends != x->seen_appends)
        rest_ns = (env_clock_ns(s->env) - x->started_ns) * (100 - percent) / percent;
    x->seen_appends = s->throttle->appends;
    env_timer_start(s->env, &x->timer, rest_ns < REST_MAX_MS * NS_PER_MS ? rest_ns : REST_MAX_MS * NS_PER_MS,
                    on_timer);
}

static void add_if_due(void *data, struct partition *p)
{
    struct trace_indexer *x = data;
    if (backlog_of(p) == 0)
        return;
    const struct due_log due = {partition_group_id(p), raft_group_applied_index(partition_group(p))};
    bytes_append(&x->due, &due, sizeof(due));
}

static void begin_pass(struct env_timer *timer)
{
    struct trace_indexer *x = container_of(timer, struct trace_indexer, timer);
    broker_each_partition(x->service->broker, add_if_due, x);
    on_timer(timer);
}

static bool extend(struct trace_indexer *x, const struct due_log *due)
{
    const struct partition *p = broker_partition(x->service->broker, due->raft_group_id);
    /* A replica that was reopened during the pass can be behind. */
    return p != NULL && raft_group_applied_index(partition_group(p)) >= due->last_index &&
           log_trace_extend(raft_group_log(partition_group(p)), due->last_index, on_extended, x) == 0;
}

static void on_admitted(struct throttle_req *permit)
{
    struct trace_indexer *x = container_of(permit, struct trace_indexer, permit);
    x->started_ns = env_clock_ns(x->service->env);
    for (; x->due.size > 0; x->due.size -= sizeof(struct due_log)) {
        x->is_extending = extend(x, (const struct due_log *)(const void *)(x->due.data + x->due.size) - 1);
        if (x->is_extending)
            return;
    }
    throttle_release(x->service->throttle, permit, 0);
    on_timer(&x->timer);
}

static void on_timer(struct env_timer *timer)
{
    struct trace_indexer *x = container_of(timer, struct trace_indexer, timer);
    if (x->due.size == 0)
        env_timer_start(x->service->env, timer, PASS_INTERVAL_MS * NS_PER_MS, begin_pass);
    else if (throttle_acquire(x->service->throttle, &x->permit, THROTTLE_NORMAL, EXPECTED_BYTES, on_admitted))
        on_admitted(&x->permit);
}

static void add_backlog(void *bytes, struct partition *p)
{
    *(uint64_t *)bytes += backlog_of(p);
}

static double read_backlog(void *broker)
{
    uint64_t bytes = 0;
    broker_each_partition(broker, add_backlog, &bytes);
    return (double)bytes;
}

struct trace_indexer *trace_indexer_start(struct service *s)
{
    struct trace_indexer *x = memory_zalloc(sizeof(*x));
    x->service = s;
    metrics_add_counter(s->metrics, &x->indexed_metric, "flotilla_trace_indexed_bytes_total",
                        "Stored bytes that were added to the trace index in the background.", "",
                        &x->indexed_bytes);
    metrics_add_gauge(s->metrics, &x->backlog_metric, "flotilla_trace_index_backlog_bytes",
                      "Stored bytes that wait to be added to the trace index.", "", read_backlog, s->broker);
    if (s->config->trace_index_percent > 0)
        on_timer(&x->timer);
    return x;
}

void trace_indexer_stop(struct trace_indexer *x)
{
    env_timer_stop(x->service->env, &x->timer);
    throttle_release(x->service->throttle, &x->permit, 0);
    metrics_remove(&x->indexed_metric);
    metrics_remove(&x->backlog_metric);
    bytes_close(&x->due);
    x->service = NULL;
    if (!x->is_extending)
        free(x);
}
