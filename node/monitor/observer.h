/* Measures this node, and the queues and consumer groups that it leads, for the node's report. Private to the
 * monitor. */
#ifndef MONITOR_OBSERVER_H
#define MONITOR_OBSERVER_H

#include "node/monitor/alert_table.h"
#include "node/monitor/consumer_lag.h"
#include "node/monitor/history.h"
#include "node/monitor/metric_checks.h"
#include "node/monitor/node_health.h"
#include "node/monitor/objects.h"
#include "node/monitor/trend.h"

enum { REPORT_CONDITIONS_MAX = 100 };

struct observer {
    /* Read-only: the result of the last health check. Of `nodes`, which are hosts, only the ids and the
     * counts stay valid. */
    struct cluster_status status;
    struct node_view *nodes;
    size_t node_count;
    /* Read-only: the part of the last interval in which the event loop was busy; 0 if unknown. */
    uint32_t utilization_permille;

    struct service *service; /* The remaining fields are private. */
    const struct monitoring *monitoring;
    const struct alert_table *alerts;
    struct consumer_lag lag;
    uint64_t checked_ms, checked_version;
    uint64_t changed_ms; /* The last check that followed a change or a healthy result. */
    uint64_t withheld, withheld_ms; /* The count of service/forwarding.h, and when it last rose. */
    bool has_new_check;

    struct sample sample;
    uint64_t sampled_ms;
    uint64_t busy_ns; /* The total at the last sample. */
    void *objects;    /* The result of objects_pack_contributions at the last sample, or NULL. */
    size_t objects_size;
    uint64_t latencies[HISTOGRAM_BUCKETS];
    uint64_t totals[SAMPLE_COUNTS], latency_totals[HISTOGRAM_BUCKETS]; /* At the last sample. */
    struct watched *watched; /* Hash table of the queues and groups that may need an alert. */
    struct disk_trend disk;
    struct metric_checks metric_checks;
    struct limit_gauge *limits;
    struct stopped_routes *routes;
};

/* `o` must be zeroed, and stay in place until the RPC layer has closed. */
void observer_start(struct observer *o, const struct monitoring *monitoring,
                    const struct alert_table *alerts);
void observer_stop(struct observer *o);
/* Takes a sample and checks the health, if they are due. Returns true if either is new. */
bool observer_update(struct observer *o);
/* Checks the health now, unless the last result is recent and no node, leader or topic has changed since. */
void observer_refresh(struct observer *o);
/* Returns a packed Report (monitor_peer.proto), which the caller must free. */
void *observer_pack_report(struct observer *o, size_t *size);

#endif
