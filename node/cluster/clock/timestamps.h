/* Converts between the two times of a cluster (docs/decisions/0013-cluster-time.md). No other code does.
 *
 *   a timestamp   is a wall time (cluster_wall_ms): records have one, and clients see it and select by it
 *   a time        is a cluster time (cluster_time_ms): durations and deadlines are measured in it
 *
 * Both are milliseconds since the epoch, and equal unless most clocks have stepped. A value that stands for
 * "none" or "never", being below 1 or after the year 9999, is returned as it is. */
#ifndef CLUSTER_CLOCK_TIMESTAMPS_H
#define CLUSTER_CLOCK_TIMESTAMPS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct cluster;
struct wall_steps;

/* A producer's clock need not have stepped with the cluster's. Its record is therefore never taken to be
 * older than the present wall time shows. */
enum stamped_by { STAMPED_BY_CLUSTER, STAMPED_BY_PRODUCER };

/* Returns the time at which a record got this timestamp. */
int64_t timestamp_to_time(const struct cluster *c, int64_t timestamp_ms, enum stamped_by by);
/* Returns the timestamp to show for a past or future time. */
int64_t timestamp_of_time(const struct cluster *c, int64_t time_ms);
/* Converts deadlines that a client has just sent. It is a value, so a worker thread may use it. */
struct deadline_converter {
    int64_t lead_ms;
};
struct deadline_converter deadline_converter_of(const struct cluster *c);
int64_t deadline_convert(struct deadline_converter converter, int64_t timestamp_ms);
/* Returns a timestamp, at least 0, below which every record is older than `age_ms`. */
int64_t timestamp_older_than(const struct cluster *c, int64_t age_ms, enum stamped_by by);
/* Returns true if a later record may have a much lower timestamp, because the wall time has stepped back. */
bool timestamps_went_back(const struct cluster *c);

/* Returns false if the two times have always been equal. */
bool timestamps_differ(const struct cluster *c);

/* ---- provided by clock.c ---- */

enum { STEP_TIMES_MAX = 64 };

/* What another cluster needs to interpret this one's times and timestamps. */
struct clock_record {
    int64_t lead_ms; /* The cluster time minus the wall time. */
    size_t count;
    int64_t steps_ms[STEP_TIMES_MAX]; /* The wall times before and after each step. */
};

void cluster_record_clock(const struct cluster *c, struct clock_record *record);
/* Replaces this node's steps with those of the cluster whose records it is about to restore. Returns true
 * once they are durable. Until then, call it again. */
bool cluster_inherit_steps(struct cluster *c, const int64_t *steps_ms, size_t count);
/* Only the functions above use this. */
const struct wall_steps *cluster_wall_steps(const struct cluster *c);

#endif
