/* Implements the rate limit for background I/O. */
#include "node/storage/throttle.h"
#include "node/base/assert.h"
#include "node/env/core_count.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"

static const uint64_t interval_ns = 100 * NS_PER_MS;
/* Appends count as congested if their mean latency exceeds 2 * baseline + this margin. Without the margin,
 * any background I/O would count as congestion on a fast disk. */
static const uint64_t congestion_margin_ns = 10 * NS_PER_MS;
/* A bucket admits requests as long as its debt would drain within this time. This allowance keeps a late
 * timer from reducing throughput. */
static const uint64_t burst_ns = 5 * NS_PER_MS;

/* ---- rate control ---- */

/* The limits and the rate are those of the host, and each core runs at its part. */
static uint64_t rate_of(const struct throttle *t, enum throttle_priority priority)
{
    return max_u64((priority == THROTTLE_URGENT ? t->limits.max : t->rate) / env_core_count(t->env), 1);
}

static void set_rate(struct throttle *t, uint64_t rate)
{
    t->rate = rate < t->limits.min ? t->limits.min : rate > t->limits.max ? t->limits.max : rate;
}

static void raise_rate(struct throttle *t, uint64_t intervals)
{
    for (; intervals > 0 && t->rate < t->limits.max; intervals--)
        set_rate(t, t->rate + t->rate / 8 + 1);
}

static void end_interval(struct throttle *t)
{
    uint64_t mean_ns = t->interval.appends > 0 ? t->interval.append_sum_ns / t->interval.appends : 0;

    if (t->interval.has_io[THROTTLE_URGENT]) {
        set_rate(t, t->limits.min);
    } else if (t->interval.has_io[THROTTLE_NORMAL] && mean_ns > 2 * t->baseline_ns + congestion_margin_ns) {
        set_rate(t, t->rate / 2);
        t->congestions++;
    } else {
        raise_rate(t, 1);
        if (!t->interval.has_io[THROTTLE_NORMAL] && mean_ns > 0)
            t->baseline_ns = t->baseline_ns == 0 ? mean_ns : (7 * t->baseline_ns + mean_ns) / 8;
    }
}

/* Brings the debts and the rate up to date. This is done on demand, so an idle node needs no periodic
 * timer. */
static void update(struct throttle *t)
{
    uint64_t now_ns = env_now_ns(t->env);
    double elapsed_s = (double)(now_ns - t->drained_ns) / (double)NS_PER_S;
    uint64_t intervals = (now_ns - t->interval.began_ns) / interval_ns;

    t->drained_ns = now_ns;
    for (enum throttle_priority p = 0; p < THROTTLE_PRIORITIES; p++) {
        double debt = t->buckets[p].debt_bytes - elapsed_s * (double)rate_of(t, p);
        t->buckets[p].debt_bytes = debt > 0 ? debt : 0;
    }
    if (intervals == 0)
        return;
    end_interval(t);
    raise_rate(t, intervals - 1);
    t->interval.began_ns = now_ns;
    t->interval.appends = t->interval.append_sum_ns = 0;
    /* A bucket with remaining debt counts as having I/O in the new interval too. */
    for (enum throttle_priority p = 0; p < THROTTLE_PRIORITIES; p++)
        t->interval.has_io[p] = t->buckets[p].debt_bytes > 0;
}

uint64_t throttle_rate(struct throttle *t)
{
    update(t);
    return t->rate;
}

void throttle_record_append(struct throttle *t, uint64_t latency_ns)
{
    if (env_now_ns(t->env) - t->interval.began_ns >= interval_ns)
        update(t);
    t->appends++;
    t->interval.appends++;
    t->interval.append_sum_ns += latency_ns;
}

/* ---- admission ---- */

/* Returns the time until the bucket admits its next request. */
static uint64_t delay_ns(const struct throttle *t, enum throttle_priority priority)
{
    double drain_ns = t->buckets[priority].debt_bytes * (double)NS_PER_S / (double)rate_of(t, priority);
    return drain_ns > (double)burst_ns ? (uint64_t)(drain_ns - (double)burst_ns) : 0;
}

static void admit(struct throttle *t, struct throttle_req *req)
{
    req->state = THROTTLE_ADMITTED;
    t->buckets[req->priority].debt_bytes += (double)req->bytes;
    t->interval.has_io[req->priority] = true;
}

static void on_timer(struct env_timer *timer);

/* The timer fires at least once per interval, because the rate may have risen by then. */
static void schedule(struct throttle *t)
{
    uint64_t next_ns = UINT64_MAX;

    for (enum throttle_priority p = 0; p < THROTTLE_PRIORITIES; p++)
        if (!list_empty(&t->buckets[p].waiting) && delay_ns(t, p) < next_ns)
            next_ns = delay_ns(t, p);
    if (next_ns == UINT64_MAX)
        env_timer_stop(t->env, &t->timer);
    else
        env_timer_start(t->env, &t->timer, next_ns < interval_ns ? next_ns : interval_ns, on_timer);
}

static void on_timer(struct env_timer *timer)
{
    struct throttle *t = container_of(timer, struct throttle, timer);

    update(t);
    for (enum throttle_priority p = 0; p < THROTTLE_PRIORITIES; p++) {
        struct list *waiting = &t->buckets[p].waiting;
        if (list_empty(waiting) || delay_ns(t, p) > 0)
            continue;
        struct throttle_req *req = LIST_ITEM(list_first(waiting), struct throttle_req, node);
        list_remove(&req->node);
        histogram_record(&t->wait_ns, env_now_ns(t->env) - req->queued_ns);
        admit(t, req);
        req->cb(req);
    }
    schedule(t);
}

bool throttle_acquire(struct throttle *t, struct throttle_req *req, enum throttle_priority priority,
                      size_t bytes, void (*cb)(struct throttle_req *req))
{
    struct list *waiting = &t->buckets[priority].waiting;

    ASSERT(req->state == THROTTLE_IDLE);
    update(t);
    *req = (struct throttle_req){.priority = priority, .bytes = bytes, .cb = cb};
    if (list_empty(waiting) && delay_ns(t, priority) == 0) {
        admit(t, req);
        return true;
    }
    req->state = THROTTLE_WAITING;
    req->queued_ns = env_now_ns(t->env);
    list_push(waiting, &req->node);
    schedule(t);
    return false;
}

void throttle_release(struct throttle *t, struct throttle_req *req, size_t bytes)
{
    if (req->state == THROTTLE_IDLE)
        return;
    update(t);
    if (req->state == THROTTLE_WAITING) {
        list_remove(&req->node);
    } else {
        struct throttle_bucket *bucket = &t->buckets[req->priority];
        double debt = bucket->debt_bytes + (double)bytes - (double)req->bytes;
        bucket->debt_bytes = debt > 0 ? debt : 0;
        bucket->total_bytes += bytes;
    }
    req->state = THROTTLE_IDLE;
    schedule(t);
}

static void apply_limits(struct throttle *t, struct throttle_limits limits)
{
    ASSERT(limits.min > 0 && limits.max > 0);
    t->configured_min = limits.min;
    t->limits.min = limits.min < limits.max ? limits.min : limits.max;
    t->limits.max = t->rate = limits.max;
}

void throttle_set_limits(struct throttle *t, struct throttle_limits limits)
{
    update(t);
    apply_limits(t, limits);
    schedule(t);
}

/* ---- metrics and lifetime ---- */

static double read_rate(void *data)
{
    return (double)throttle_rate(data);
}

static double read_limit(void *data)
{
    return (double)*(const uint64_t *)data;
}

static void add_metrics(struct throttle *t, struct metrics *registry)
{
    static const char *const labels[THROTTLE_PRIORITIES] = {"priority=\"urgent\"", "priority=\"normal\""};
    struct metric *m = t->metrics;

    for (enum throttle_priority p = 0; p < THROTTLE_PRIORITIES; p++)
        metrics_add_counter(registry, m++, "flotilla_throttle_bytes_total",
                            "Background I/O: catch-up, scrubbing, and fetches that miss the page cache",
                            labels[p], &t->buckets[p].total_bytes);
    metrics_add_histogram(registry, m++, "flotilla_throttle_wait_seconds",
                          "Time that delayed background I/O waited for the throttle", "", &t->wait_ns);
    metrics_add_gauge(registry, m++, "flotilla_throttle_rate_bytes_per_second",
                      "Current rate limit for background I/O of normal priority", "", read_rate, t);
    metrics_add_gauge(registry, m++, "flotilla_throttle_min_bytes_per_second",
                      "Lowest rate limit for background I/O", "", read_limit, &t->limits.min);
    metrics_add_gauge(registry, m++, "flotilla_throttle_max_bytes_per_second",
                      "Highest rate limit for background I/O, at which urgent repairs run", "", read_limit,
                      &t->limits.max);
    metrics_add_counter(registry, m++, "flotilla_throttle_congestions_total",
                        "Intervals of 100 ms in which slow appends halved the rate limit", "",
                        &t->congestions);
    t->metric_count = (unsigned)(m - t->metrics);
    ASSERT(t->metric_count == sizeof t->metrics / sizeof *t->metrics);
}

void throttle_init(struct throttle *t, struct env *env, struct metrics *metrics,
                   struct throttle_limits limits)
{
    *t = (struct throttle){.env = env};
    t->drained_ns = t->interval.began_ns = env_now_ns(env);
    for (enum throttle_priority p = 0; p < THROTTLE_PRIORITIES; p++)
        list_init(&t->buckets[p].waiting);
    apply_limits(t, limits);
    if (metrics != NULL)
        add_metrics(t, metrics);
}

void throttle_close(struct throttle *t)
{
    ASSERT(!env_timer_running(&t->timer));
    while (t->metric_count > 0)
        metrics_remove(&t->metrics[--t->metric_count]);
}
