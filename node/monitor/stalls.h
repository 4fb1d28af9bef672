/* Finds the groups that commit nothing in a partition with a subscriber and a backlog. Private to the
 * monitor.
 *
 * A probe (record_probe.h) confirms the backlog, and also finds an open transaction. All functions run on the
 * event loop. */
#ifndef MONITOR_STALLS_H
#define MONITOR_STALLS_H

#include "node/base/metrics.h"
#include "node/service/partition_call.h"

struct alert_table;

/* A position is stalled after twice its previous wait for a commit, within these limits. The lower one is
 * twice the commit interval of Kafka Connect. */
enum { STALL_MIN_MS = 120000, STALL_MAX_MS = 600000 };

struct stalls {
    struct service *service; /* The fields are private. */
    const struct alert_table *alerts;
    struct stall *groups; /* Hash table, keyed by name, and in the order of the last probes. */
    uint64_t refreshes;
    struct metric metric;
};

/* A partition that a member of the group subscribes to. */
struct stall_position {
    struct partition_id id;
    uint32_t leader_id;
    int64_t next_offset; /* As `committed` of lag_offsets. */
    int64_t end_offset;
    int64_t lag;    /* -1 if it is unknown. */
    bool has_moved; /* True if the group has committed or settled a record since the last refresh. */
};

/* The state of a position. Its fields are private, and its times are those of env_now_ms. */
struct stall_watch {
    uint64_t refresh;          /* The last one that has observed the position. */
    uint64_t waiting_since_ms; /* The last refresh that found a commit or no backlog. */
    uint64_t patience_ms;
    uint64_t due_ms;   /* When the record that a probe has found makes it stalled, or 0. */
    int64_t empty_end; /* The end offset at which a probe has found no record, or 0. */
    bool is_stalled;
};

/* `all` must be zeroed. */
void stalls_start(struct stalls *all, struct service *s, const struct alert_table *alerts);
/* Probes in flight end later, and do not access `all`. */
void stalls_stop(struct stalls *all);

/* In each refresh, the owner calls stalls_observe for every position, and then stalls_evaluate. The owner
 * keeps a `watch` for each position, which starts zeroed. */
void stalls_observe(struct stalls *all, const char *group, const struct stall_position *position,
                    struct stall_watch *watch);
/* Withdraws the observations of a group in this refresh. */
void stalls_exclude(struct stalls *all, const char *group);
void stalls_evaluate(struct stalls *all);

/* Visits each stalled group. `producer_id` is that of the open transaction that blocks it, or -1. */
void stalls_each(const struct stalls *all, void (*each)(void *data, const char *group, int64_t producer_id),
                 void *data);

#endif
