/* The monitor gives every node the figures of all nodes, an hour of the cluster's traffic, the alerts and the
 * events (docs/reference/alerts.md, docs/decisions/0020-every-node-monitors.md).
 *
 *   observer.c --report--> monitor.c of every node --> history.c, and through objects.c series.c
 *                                                  --> alert_table.c --> events/ --> event_writer.c
 *
 * Each node sends its report to all others. A query therefore reads only local memory: it never waits for a
 * node, and it needs no majority. The queries return 0, or ERR_CLUSTER_DENIED without the right to describe
 * the cluster. All functions run on the event loop. */
#ifndef MONITOR_MONITOR_H
#define MONITOR_MONITOR_H

#include "node/monitor/alert.h"
#include "node/monitor/history.h"
#include "node/monitor/node_health.h"
#include "node/monitor/series.h"
#include "node/service/service.h"

struct event_log;

/* The service's lower layers and its queue router must be set. */
struct monitor *monitor_create(const struct monitoring *monitoring, bool has_existing_data);
/* Stops using the lower layers. No query may follow. */
void monitor_stop(struct monitor *m);
/* The lower layers must have closed, which completes the monitor's requests. */
void monitor_destroy(struct monitor *m);

/* Reports a change in the table of leaders. `m` may be NULL or stopped. */
void monitor_leader_changed(struct monitor *m, uint64_t raft_group_id, uint32_t node_id);
/* Sets the reason why the node cannot apply its definitions-file, or clears it with NULL. */
void monitor_set_definitions_failure(struct monitor *m, const char *reason);
/* Adds the problem for that reason. `m` may be NULL. */
void monitor_add_problems(const struct monitor *m, struct problem_list *list);

/* Works like node_health_describe, for clients that poll. The problems and the count of under-replicated
 * partitions may be half a millisecond per partition old. */
int monitor_cluster_status(struct monitor *m, const struct session *session, struct cluster_status *status,
                           struct node_view *nodes, size_t node_count);

/* Returns the same status without a check, for another core. */
void monitor_health(struct monitor *m, struct cluster_status *status);
/* Returns the part of the last interval in which this core was busy, in thousandths, or 0 if it is unknown.
 */
uint32_t monitor_utilization_permille(const struct monitor *m);

/* Describes a host. */
struct node_figures {
    uint32_t id;
    bool is_reachable;
    uint32_t cores, wanted_cores; /* The reachable ones, and the setting; 0 if that is unknown. */
    bool has_reported; /* False if a reachable core has sent no report. The following fields may be 0. */
    uint32_t utilization_permille; /* Of the busiest core. */
    uint64_t uptime_ms;
    uint64_t disk_bytes, disk_used_bytes;
    uint64_t memory_bytes, memory_limit_bytes;
    uint32_t connections;
};
/* Visits the hosts in id order. */
int monitor_each_node(struct monitor *m, const struct session *session,
                      void (*each)(void *data, const struct node_figures *node), void *data);
/* Visits the samples after `since_ms`, oldest first. */
int monitor_each_sample(struct monitor *m, const struct session *session, int64_t since_ms,
                        sample_visitor each, void *data);
/* Visits at most ALERTS_MAX firing alerts: the errors and then the warnings, each oldest first. An alert is
 * valid only during its visit. */
int monitor_each_alert(struct monitor *m, const struct session *session,
                       void (*each)(void *data, const struct alert *alert), void *data);
/* Points `log` to the cluster's events (events/event_log.h), which are valid until control returns to the
 * loop. */
int monitor_events(const struct monitor *m, const struct session *session, const struct event_log **log);

/* Returns the series of the topics, queues and groups, which clients read through objects.h. */
const struct series_table *monitor_series(const struct monitor *m);
/* A node's series begin at its start. If they therefore lack samples after `since_ms` that another node has,
 * returns the node that has run longest, and otherwise 0. */
uint32_t monitor_node_with_older_series(const struct monitor *m, int64_t since_ms);

#endif
