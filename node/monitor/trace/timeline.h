/* Turns the messages that the nodes have found into a time line. */
#ifndef MONITOR_TRACE_TIMELINE_H
#define MONITOR_TRACE_TIMELINE_H

#include "node/monitor/trace/findings.h"

#define TRACE_PUBLISHED "published"
#define TRACE_UNKNOWN   "unknown"
/* Each of these two is the event of a message, and the state of the copy that it came from. */
#define TRACE_DEAD_LETTERED "dead_lettered"
#define TRACE_REDRIVEN      "redriven"

/* Sorts the messages by time, and shows each relocated one once. Their events must be attached. */
void timeline_arrange(struct findings *f);
/* Sets the request's `partitions` to those of the messages in topics. */
void timeline_list_partitions(struct findings *f, Flotilla__Trace__PeerRequest *request);
/* Gives each message its groups, from the commits that were found for that request. */
void timeline_add_groups(struct findings *f, const Flotilla__Trace__PeerRequest *request);

#endif
