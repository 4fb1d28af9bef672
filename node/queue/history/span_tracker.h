/* Derives spans from the committed events of sampled messages (docs/how-to/trace.md#export-spans). A message
 * is always in one *phase*, such as a wait or a delivery. An event that ends a phase yields its span, so a
 * span is never more than what the history shows.
 *
 * Every replica follows the phases, and only the leader exports. A span thus survives an election between its
 * start and its end, and is exported at most once. All functions run on the event loop. */
#ifndef QUEUE_HISTORY_SPAN_TRACKER_H
#define QUEUE_HISTORY_SPAN_TRACKER_H

#include "node/queue/history/event.h"

struct queue_meta;
struct span_exporter;
struct span_tracker;

struct span_tracker *span_tracker_create(struct span_exporter *exporter);
void span_tracker_destroy(struct span_tracker *t);

/* Takes the events of each log in their order. It copies what it needs. */
void span_tracker_apply(struct span_tracker *t, const struct queue_meta *queue,
                        const struct stored_event *event, bool leads);

#endif
