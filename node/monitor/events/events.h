/* The cluster's log of events: what has happened to nodes, leaders, groups and alerts
 * (docs/decisions/0020-every-node-monitors.md).
 *
 *   hosts.c, leader_moves.c,  -->  drafts.c  -->  exchange.c  -->  event_log.c
 *   rebalances.c, the alerts                                       of every node
 *
 * The first core of every host is a *witness*: it observes the other hosts and all leaders, and keeps a
 * summary of each observation as a *draft*. Each witness waits for a delay that grows with its node id, and
 * then records the draft, unless the log already has that observation. An event therefore has one author and
 * one id, and needs no particular node.
 *
 * The monitor owns the instance. All functions run on the event loop. */
#ifndef MONITOR_EVENTS_EVENTS_H
#define MONITOR_EVENTS_EVENTS_H

#include "node/monitor/events/event_log.h"
#include "node/service/service.h"

struct rpc_call;
struct rpc_received;

/* The strings are copied. */
struct alert_change {
    const char *code, *subject, *message;
    uint32_t node_id;
    bool is_error, fires;
};

/* Returns true if this node still sees the alert firing or, unless `fires`, sees no sign of it. */
typedef bool (*alert_confirmer)(void *data, const char *code, const char *subject, bool fires);

struct cluster_events *cluster_events_create(struct service *s, alert_confirmer confirm, void *data);
/* Stops using the lower layers. Only cluster_events_note_leader may still be called. */
void cluster_events_stop(struct cluster_events *e);
/* The RPC layer must have closed, which completes the requests. */
void cluster_events_destroy(struct cluster_events *e);
/* Call this at each tick of the monitor, before it evaluates the alerts. */
void cluster_events_tick(struct cluster_events *e);
const struct event_log *cluster_events_log(const struct cluster_events *e);

/* Reports that this process has started with existing data. */
void cluster_events_note_restart(struct cluster_events *e);
/* Reports a change in the table of leaders. `node_id` is 0 if there is no leader. */
void cluster_events_note_leader(struct cluster_events *e, uint64_t raft_group_id, uint32_t node_id);
void cluster_events_note_alert(struct cluster_events *e, const struct alert_change *change);
/* Compares the log with that of the report's sender, and copies the events that it may lack. */
void cluster_events_note_report(struct cluster_events *e, uint32_t node_id,
                                const Flotilla__Monitor__Report *report);
/* Responds to a request whose header is an EventExchange. */
void cluster_events_serve(struct cluster_events *e, struct rpc_call *call,
                          const struct rpc_received *request);

#endif
