/* Exports the metric flotilla_consumer_lag_records for each position of each group (groups/positions.h). It
 * is lag_offsets (groups/lag.h), or the unsettled records of a share group. The group's coordinator exports
 * it, because only that node knows the positions. It queries the partition's leader, and the value is NaN
 * while there is no response. Each node also exports its own stream readers as groups.
 *
 * Clients choose group names, so LIMIT_LAG_SERIES applies. All functions run on the event loop. */
#ifndef MONITOR_CONSUMER_LAG_H
#define MONITOR_CONSUMER_LAG_H

#include "node/base/id_map.h"
#include "node/base/metrics.h"
#include "node/cluster/metadata/metadata.h"
#include "node/monitor/monitoring.h"
#include "node/monitor/stalls.h"
#include "node/service/service.h"

enum { CONSUMER_LAG_REFRESH_MS = 2000 };

struct consumer_lag {
    struct service *service; /* NULL while stopped. The fields are private, unless marked. */
    struct rpc *rpc;
    struct env_timer timer;
    uint64_t generation;              /* Incremented at every refresh. */
    struct lag_series *series;        /* Hash table, keyed by labels. */
    struct lag_watermark *watermarks; /* Hash table, keyed by Raft group, queue and client. */
    uint32_t coordinators;   /* The partitions of __consumer_offsets that the last refresh has visited. */
    uint64_t omitted_groups; /* Read-only. */
    struct metric omitted_metric;
    struct id_map queries; /* The requests in flight, by node id. */
    struct stalls stalls;  /* For stalls_each. */
};

/* Starts the periodic refresh. `lag` must be zeroed, and must stay valid until `rpc` is closed, which
 * completes its requests. */
void consumer_lag_start(struct consumer_lag *lag, struct service *s, struct rpc *rpc,
                        const struct alert_table *alerts);
/* Removes the metrics. Has no effect if it was not started. */
void consumer_lag_stop(struct consumer_lag *lag);
/* Visits each partition whose lag is positive or unknown (-1), as of the last refresh. Returns the number of
 * partitions of __consumer_offsets whose groups it has covered, or 0 if a lag is unknown or omitted. */
uint32_t consumer_lag_each(const struct consumer_lag *lag,
                           void (*each)(void *data, const char *group, int64_t records), void *data);
/* Visits each partition in which retention has overtaken a group, or is about to (retention_watch.h). */
void consumer_lag_each_at_risk(const struct consumer_lag *lag,
                               void (*each)(void *data, const char *group, int64_t missed,
                                            int64_t endangered),
                               void *data);

/* Returns the monitor's instance, or NULL if `m` is NULL. */
const struct consumer_lag *monitor_consumer_lag(const struct monitor *m);
/* Returns the offset at which the owner of a partition without a commit began to read, as of the last refresh
 * on this coordinator, or -1 if it is unknown. Checks no right. */
int64_t consumer_lag_initial_offset(const struct monitor *m, const char *group, const char *topic,
                                    uint32_t partition);
/* Returns the first offset from `offset` on that the partition has not skipped, as far as the last refresh on
 * the group's coordinator knows. A consumer gets the same records from both offsets. Checks no right. */
int64_t consumer_lag_pass_skip(const struct monitor *m, const char *group, const struct topic_meta *topic,
                               uint32_t partition, int64_t offset);

struct partition_lag {
    const char *group;
    const uint8_t *topic_id;
    int64_t committed; /* -1 if the partition only has an owner. */
    int64_t records;   /* -1 if it is unknown, or if the group has further partitions that are omitted. */
    uint64_t owner;    /* The user_tag for whose shares the position counts, or 0. */
};
/* Visits each partition of each group, as of the last refresh. */
void consumer_lag_each_partition(const struct consumer_lag *lag,
                                 void (*each)(void *data, const struct partition_lag *p), void *data);

#endif
