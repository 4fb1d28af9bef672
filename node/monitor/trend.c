/* Implements the trends; see trend.h. */
#include "node/monitor/trend.h"
#include "node/monitor/history.h"

enum {
    BACKLOG_WINDOW = 20000 / HISTORY_INTERVAL_MS,
    BACKLOG_RISES = 4,
    DISK_WINDOW_MINUTES = 5,
    DISK_WINDOW = DISK_WINDOW_MINUTES * 60000 / HISTORY_INTERVAL_MS,
    DISK_HORIZON_MINUTES = 4 * 60,
};

void backlog_trend_add(struct backlog_trend *t, uint64_t backlog)
{
    if (t->has_grown && backlog <= t->peak / 2)
        *t = (struct backlog_trend){.previous_minimum = backlog};
    if (t->measurements == 0 || backlog < t->minimum)
        t->minimum = backlog;
    if (++t->measurements < BACKLOG_WINDOW)
        return;
    t->measurements = 0;
    if (t->minimum != t->previous_minimum)
        t->rises = t->minimum > t->previous_minimum ? t->rises + 1 : 0;
    t->previous_minimum = t->minimum;
    t->has_grown |= t->rises >= BACKLOG_RISES && t->minimum >= BACKLOG_ALERT_MIN;
    if (t->has_grown && t->minimum > t->peak)
        t->peak = t->minimum;
}

void disk_trend_add(struct disk_trend *t, uint64_t free_bytes, uint64_t size_bytes)
{
    if (t->measurements++ % DISK_WINDOW != 0)
        return;
    t->minutes_left = free_bytes < t->previous_free_bytes
                          ? DISK_WINDOW_MINUTES * free_bytes / (t->previous_free_bytes - free_bytes)
                          : UINT64_MAX;
    t->is_filling = free_bytes < size_bytes / 4 && t->minutes_left < DISK_HORIZON_MINUTES;
    t->previous_free_bytes = free_bytes;
}
