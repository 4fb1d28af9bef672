/* Turns the messages that the nodes have found into a time line.
 *
 * A queue does not remember how a message was settled. A dead letter or a redriven message carries its
 * history, though, which identifies the copy that it came from and so explains that copy's end. */
#ifndef MONITOR_TRACE_TIMELINE_H
#define MONITOR_TRACE_TIMELINE_H

#include "node/monitor/trace/findings.h"

#define TRACE_PUBLISHED "published"
#define TRACE_SETTLED   "settled"
/* Each of these two is the event of a message, and the state of the copy that it came from. */
#define TRACE_DEAD_LETTERED "dead_lettered"
#define TRACE_REDRIVEN      "redriven"

/* Sorts the messages by time, removes the originals of relocated messages, and refines the state "settled".
 */
void timeline_arrange(struct findings *f);
/* Sets the request's `partitions` to those of the messages in topics. */
void timeline_list_partitions(struct findings *f, Flotilla__Trace__PeerRequest *request);
/* Gives each message its groups, from the commits that were found for that request. */
void timeline_add_groups(struct findings *f, const Flotilla__Trace__PeerRequest *request);

#endif
