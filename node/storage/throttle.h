/* The node's rate limit for background I/O: replica catch-up, scrubbing, and fetches that miss the page
 * cache. See docs/decisions/0005-one-throttle.md.
 *
 * There are two priorities, each a leaky bucket with a FIFO queue. A request adds its bytes to the bucket's
 * debt when it is admitted, and the debt drains at the rate of its priority:
 *
 * - Urgent I/O always runs at the maximum, and never waits for normal I/O.
 * - Normal I/O runs at the current rate, which starts at the maximum. The rate is halved after each 100 ms
 *   interval in which background I/O ran and appends were congested, and rises by an eighth after any other
 *   interval. Urgent I/O drops it to the minimum.
 *
 * Invariants: minimum <= rate <= maximum, and the timer runs exactly while a request waits.
 * All functions must be called on the event loop. */
#ifndef STORAGE_THROTTLE_H
#define STORAGE_THROTTLE_H

#include "node/base/metrics.h"
#include "node/env/env.h"

enum throttle_priority { THROTTLE_URGENT, THROTTLE_NORMAL, THROTTLE_PRIORITIES };

/* In bytes per second; neither is 0. */
struct throttle_limits {
    uint64_t min;
    uint64_t max;
};

/* Limits for callers that have no configuration. */
#define THROTTLE_DEFAULT_LIMITS                                                                              \
    ((struct throttle_limits){.min = UINT64_C(32) << 20, .max = UINT64_C(1) << 30})

struct throttle_bucket {
    struct list waiting; /* Queue of struct throttle_req. */
    double debt_bytes;
    uint64_t total_bytes; /* Bytes of completed requests. */
};

struct throttle {
    struct throttle_limits limits; /* The limits in effect; read-only. */
    uint64_t configured_min;       /* The minimum as it was set, even if above the maximum; read-only. */
    uint64_t appends;              /* Number of foreground appends so far; read-only. */
    struct env *env;               /* private from here */
    uint64_t rate;                 /* Rate of normal I/O, in bytes per second. */
    struct throttle_bucket buckets[THROTTLE_PRIORITIES];
    uint64_t drained_ns; /* Time of the last update of the debts. */
    struct env_timer timer;

    struct {
        uint64_t began_ns;
        uint64_t appends;
        uint64_t append_sum_ns;
        bool has_io[THROTTLE_PRIORITIES];
    } interval;
    uint64_t baseline_ns; /* Smoothed append latency without background I/O; 0 if unknown. */

    uint64_t congestions;
    struct histogram wait_ns;
    struct metric metrics[7];
    unsigned metric_count;
};

/* The caller owns the request, which must stay in place from throttle_acquire to throttle_release. A zeroed
 * request is idle. */
struct throttle_req {
    enum { THROTTLE_IDLE, THROTTLE_WAITING, THROTTLE_ADMITTED } state; /* read-only */
    struct list node;                                                  /* private from here */
    enum throttle_priority priority;
    size_t bytes;
    uint64_t queued_ns;
    void (*cb)(struct throttle_req *req);
};

/* Starts at the maximum. `metrics` may be NULL. */
void throttle_init(struct throttle *t, struct env *env, struct metrics *metrics,
                   struct throttle_limits limits);
/* No request may be waiting. Has no effect on a zeroed throttle. */
void throttle_close(struct throttle *t);

/* Replaces the limits, also for waiting requests, and restarts at the maximum. While the minimum is above the
 * maximum, the maximum takes its place. */
void throttle_set_limits(struct throttle *t, struct throttle_limits limits);
/* Returns the current rate of normal I/O, in bytes per second. */
uint64_t throttle_rate(struct throttle *t);

/* Records how long a foreground append took to become durable. This is the congestion signal. */
void throttle_record_append(struct throttle *t, uint64_t latency_ns);

/* Requests a permit for about `bytes` of I/O. Returns true if the idle request is admitted immediately.
 * Otherwise `cb` is called when it is admitted, never from inside this call. */
bool throttle_acquire(struct throttle *t, struct throttle_req *req, enum throttle_priority priority,
                      size_t bytes, void (*cb)(struct throttle_req *req));
/* Makes the request idle. An admitted request is charged `bytes` instead of its estimate, and a waiting one
 * is canceled without a callback. Has no effect on an idle request. */
void throttle_release(struct throttle *t, struct throttle_req *req, size_t bytes);

#endif
