/* Finds every stored message with a correlation id or trace id, in the whole cluster (docs/how-to/trace.md,
 * docs/decisions/0083-the-trace-index-only-excludes.md).
 *
 *   trace.c         asks the leader of each log for its messages, and then all nodes for groups and readers
 *   node_search.c   executes one node's share of either step
 *   log_search.c    reads the parts of one log that its index does not exclude
 *   traced_log.c    decides what the user may see of a log, and describes a message
 *   findings.c      collects messages and problems, within limits
 *   timeline.c      orders the messages, and connects dead letters to their originals
 *
 * A node that fails, a missing leader or a limit does not fail a trace, but adds a problem to its result. */
#ifndef MONITOR_TRACE_TRACE_H
#define MONITOR_TRACE_TRACE_H

#include "node/service/service.h"
#include "proto/schema/client_trace.pb-c.h"

enum { TRACE_TIMEOUT_DEFAULT_MS = 10000, TRACE_TIMEOUT_MAX_MS = 60000 };

struct trace;
struct tracer;

/* `result` has no status, and is valid during the callback. The trace is freed afterwards. */
typedef void (*trace_cb)(void *data, const Flotilla__Trace__Response *result);

/* Starts a trace. The session and the request are copied. Returns 0, and then calls `cb` once, never from
 * inside this call. Otherwise returns ERR_INVALID_ARGUMENT, ERR_OVERLOADED, ERR_LEADER_NOT_AVAILABLE or
 * ERR_SHUTTING_DOWN, which is also the result for a NULL tracer. */
int trace_start(struct tracer *tracer, const struct session *session, const Flotilla__Trace__Request *request,
                struct trace **trace, trace_cb cb, void *data);
/* Returns the explanation for an error of trace_start, or NULL if the standard text applies. */
const char *trace_start_error(int error);
/* Makes a pending trace stop on all nodes, and call back soon with what it has found. The callback still
 * runs. */
void trace_cancel(struct trace *t);

/* Starts to index and to serve other nodes. The lower layers must be set. */
struct tracer *tracer_start(struct service *s);
/* Ends all traces from inside this call, and frees the tracer. */
void tracer_stop(struct tracer *tracer);

#endif
