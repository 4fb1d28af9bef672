/* Decides from periodic measurements whether a backlog grows, and whether a disk fills up. A zeroed trend has
 * no measurements. Both take one measurement per HISTORY_INTERVAL_MS. */
#ifndef MONITOR_TREND_H
#define MONITOR_TREND_H

#include <stdbool.h>
#include <stdint.h>

enum { BACKLOG_ALERT_MIN = 1000 };

/* A backlog grows if its minimum has risen in four windows of 20 s without a fall in between, and is at least
 * BACKLOG_ALERT_MIN. The windows need not be adjacent, because a producer may send only once a minute. The
 * minimum ignores bursts, and the sawtooth of periodic commits. The backlog has recovered at half of its
 * peak.
 */
struct backlog_trend {
    bool has_grown;
    uint64_t peak; /* The highest minimum since it has grown. */
    uint64_t minimum, previous_minimum;
    unsigned measurements; /* In the current window. */
    unsigned rises;
};
void backlog_trend_add(struct backlog_trend *t, uint64_t backlog);

/* A disk fills up if less than a quarter is free, and the rate of the last five minutes would use the rest
 * within four hours. */
struct disk_trend {
    bool is_filling;
    uint64_t minutes_left;
    uint64_t previous_free_bytes;
    unsigned measurements;
};
void disk_trend_add(struct disk_trend *t, uint64_t free_bytes, uint64_t size_bytes);

#endif
