/* *Served time* is a stopwatch that runs only while the cluster can serve all of its clients. Rules that
 * remove something for inactivity measure with it, because a client that cannot get through is not inactive
 * (decision 35).
 *
 * Each node has its own, which starts at 0. It stands still while this node is stalled or knows no
 * controller, and while any other node is frozen or unreachable, because clients may be waiting there. */
#ifndef CLUSTER_SERVED_TIME_H
#define CLUSTER_SERVED_TIME_H

#include <stdbool.h>
#include <stdint.h>

struct cluster;

/* After this time, a silent node no longer stops the stopwatch. With their default keepalives, the clients of
 * all protocols have left it by then. */
enum { SILENT_NODE_WAIT_MS = 10 * 60 * 1000 };

/* Only a later heartbeat proves that a peer was running, so the present reading is an interval. A wait that
 * starts at `latest_ms` and is compared with `earliest_ms` never ends early. */
struct served_time {
    uint64_t earliest_ms, latest_ms;
};
struct served_time cluster_served_time(struct cluster *c);

/* Returns the age above which a stored timestamp is at least `served_ms` of served time old. A process knows
 * no outage from before its start, so the result exceeds any age until it has served that long, or a day. */
int64_t cluster_age_for_served(struct cluster *c, uint64_t served_ms);

/* Returns true if this node has reached a majority throughout the last `duration_ms`. */
bool cluster_had_majority_for(const struct cluster *c, uint64_t duration_ms);

#endif
