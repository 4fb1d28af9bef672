/* Builds this host's report on the cluster, which proto/cluster_health.h merges with those of the
 * others. */
#ifndef MONITOR_STATUS_REPORT_H
#define MONITOR_STATUS_REPORT_H

#include "node/monitor/host_health.h"
#include "proto/arena.h"
#include "proto/schema/client.pb-c.h"

enum status_report_kind {
    STATUS_REPORT_NATIVE, /* Has current counts, and only addresses on the session's listener. */
    STATUS_REPORT_POLLED, /* See monitor_cluster_status. A node's primary address replaces a missing one. */
    STATUS_REPORT_BRIEF,  /* Likewise, but has only the id and the liveness of the other nodes. */
};

/* Works like host_health_query, for a following status_report_build. */
void status_report_prepare(const struct monitoring *monitoring, const struct session *session,
                           enum status_report_kind kind, host_health_cb cb, void *data);
/* Fills `report`, except for its status. It points into `arena`, and is valid until control returns to the
 * event loop. Returns 0, ERR_CLUSTER_DENIED, or ERR_TOO_LARGE if the arena is full. */
int status_report_build(const struct monitoring *monitoring, const struct session *session,
                        enum status_report_kind kind, const struct host_health *health, struct arena *arena,
                        Flotilla__ClusterStatusResponse *report);
/* Fills `info`, which is valid until control returns to the event loop. */
void status_report_node(const struct session *session, const struct node_view *node,
                        Flotilla__NodeInfo *info);

#endif
