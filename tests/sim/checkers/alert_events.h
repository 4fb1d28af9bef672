/* Verifies the topic __events after the faults of a run:
 * - The events of each alert alternate between firing and resolved.
 * - No other event appears twice, or has the severity error.
 * - The topic comes to report exactly those nodes as down that are down. */
#ifndef SIM_CHECKERS_ALERT_EVENTS_H
#define SIM_CHECKERS_ALERT_EVENTS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"
#include <jansson.h>

/* The caller sets the first two fields, and zeroes the others. No node may fail between a call that returned
 * false and the next one, because a request may be in flight on it. */
struct alert_events {
    struct sim_cluster *cluster;
    struct history *history;
    bool is_busy, is_created;
    struct cluster_op creation;
    struct fetch_req fetch;
    int64_t next_offset;
    json_t *firing;      /* An object whose members are the keys of the firing alerts. */
    json_t *ids;         /* Likewise, the ids of the other events. */
    uint32_t down_nodes; /* According to the events, as a mask of cluster_node_bit. */
};

/* Creates the topic. Returns true once it exists. */
bool alert_events_set_up(struct alert_events *e);
/* Returns the ready leader of the topic, or NULL. */
struct sim_node *alert_events_writer(const struct alert_events *e);
/* Reads and checks new events. Returns true once they agree with the nodes that are down. */
bool alert_events_are_current(struct alert_events *e);

#endif
