/* Extends the trace indexes of this node's replicas in the background, so that a trace finds little left to
 * index, also after an election.
 *
 * One extension runs at a time, under the node's throttle. While the node appends, the indexer also rests
 * between extensions, so that it works for `trace-index-percent` of the time. */
#ifndef MONITOR_TRACE_INDEXER_H
#define MONITOR_TRACE_INDEXER_H

#include "node/service/service.h"

struct trace_indexer;

struct trace_indexer *trace_indexer_start(struct service *s);
/* Stops using the service. The indexer is freed when its last job ends, for which the log's close waits. */
void trace_indexer_stop(struct trace_indexer *x);

#endif
