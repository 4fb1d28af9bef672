/* Turns the events that the nodes have recorded (node/queue/history/event.h) into the histories of a trace's
 * messages. It shows only what was recorded, and marks each gap that it can detect as unknown. */
#ifndef MONITOR_TRACE_MESSAGE_HISTORY_H
#define MONITOR_TRACE_MESSAGE_HISTORY_H

#include "node/monitor/trace/findings.h"
#include "node/service/service.h"

/* Adds the messages that only their events still show, and empties the events. Sets the request's `keys` to
 * the messages that are in a queue. */
void message_history_add_deleted(struct findings *f, const struct session *session,
                                 Flotilla__Trace__PeerRequest *request);
/* Gives each queue of each message its events, and its end if that is recorded. */
void message_history_attach(struct findings *f, const struct session *session);

#endif
