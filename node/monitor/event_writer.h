/* Writes a record to the topic __events whenever an alert fires or is resolved, and one for each other event
 * of the cluster's log once it is final. Private to the monitor.
 *
 * The writer runs on the leader of the topic's only partition. It reads the log to its end, which gives the
 * alerts that consumers believe to be firing, and appends the differences from the node's alert table. It
 * learns of its own events by reading them too, so neither an election nor an append with an unknown outcome
 * needs special handling.
 *
 * Invariant: within the topic's retention, the events of one key alternate between firing and resolved, and
 * no other event appears twice. Only a hole in the topic that no patch fills for 10 seconds can break it. */
#ifndef MONITOR_EVENT_WRITER_H
#define MONITOR_EVENT_WRITER_H

#include "node/monitor/alert_table.h"
#include "node/monitor/events/event_log.h"
#include "node/service/service.h"

struct event_writer *event_writer_create(struct service *s, const struct alert_table *alerts,
                                         const struct event_log *log);
/* Continues the work after an evaluation of the table. Unless `is_complete`, the table may still lack
 * conditions, and no alert is resolved. */
void event_writer_update(struct event_writer *w, bool is_complete);
void event_writer_stop(struct event_writer *w);
/* The broker must have been destroyed, which completes the writer's request. */
void event_writer_destroy(struct event_writer *w);

#endif
