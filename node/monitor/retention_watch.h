/* Watches the positions of consumer groups for deleted and endangered records. It stores the counts of
 * coordinator/offsets/missed.h, and finds the conditions of the alerts. Private to the monitor.
 *
 * All functions run on the event loop of the group's coordinator. */
#ifndef MONITOR_RETENTION_WATCH_H
#define MONITOR_RETENTION_WATCH_H

#include "node/coordinator/offsets/missed.h"
#include "node/monitor/record_probe.h"
#include "node/service/data/reader_position.h"

/* A partition, as its leader has reported it. */
struct retention_view {
    struct deletion_report report;
    bool is_current; /* True if the leader was asked at the previous refresh, or is this node. */
    uint32_t leader_id;
    int64_t endangered_end, end;
};

/* The state of a position. It starts out zeroed. */
struct retention_watch {
    /* Read-only. */
    int64_t missed;     /* Below feature level 2, only those that the group has not passed yet. */
    bool is_overtaken;  /* True if it has missed records recently, or has no member and is still behind. */
    int64_t endangered; /* The unread offsets that retention deletes next. */

    /* Private. */
    bool is_observed;
    int64_t committed, commit_ms; /* The position at the previous refresh, and its last move. */
    uint64_t moved_ms;            /* The env_now_ms of the refresh that has found that move. */
    int64_t checked_ms;           /* The stored count accounts for the commits before this time. */
    struct probe *probe;
    bool is_probed;
    int64_t empty_end; /* The probe has found no record between `committed` and this offset. */
};

/* Call this at each refresh. `view` is NULL if the leader has not responded. It starts at most `*probes`
 * probes, and subtracts them. */
void retention_watch_update(struct retention_watch *w, struct service *s, const char *group,
                            const struct group_position *position, const struct retention_view *view,
                            unsigned *probes);
void retention_watch_close(struct retention_watch *w);

#endif
