/* Finds every stored message with a correlation id or trace id, in the whole cluster (docs/how-to/trace.md,
 * docs/decisions/0058-message-traces.md).
 *
 *   trace.c            asks each log's leader for its messages, and all nodes for events, groups and readers
 *   node_search.c      executes one node's share of either step
 *   log_search.c       reads the parts of one log that its index does not exclude
 *   traced_log.c       decides what the user may see of a log, and describes a message
 *   findings.c         collects messages and problems, within limits
 *   message_history.c  gives each message its recorded events
 *   timeline.c         orders the messages
 *
 * A node that fails, a missing leader or a limit does not fail a trace, but adds a problem to its result. */
#ifndef MONITOR_TRACE_TRACE_H
#define MONITOR_TRACE_TRACE_H

#include "node/env/async.h"
#include "node/service/service.h"
#include "proto/schema/trace_peer.pb-c.h"

enum { TRACE_TIMEOUT_DEFAULT_MS = 10000, TRACE_TIMEOUT_MAX_MS = 60000 };

struct tracer;

/* A `timeout_ms` of 0 selects the default. A canceled trace stops on all nodes, and succeeds with what it has
 * found. */
struct trace_req {
    ASYNC_HEADER;
    const Flotilla__Trace__Response *result; /* Valid during the callback. */

    /* Private. */
    void (*cb)(struct trace_req *req, int status);
    struct trace *trace;
};

/* Starts a trace. The session and the id are copied. Returns 0, ERR_INVALID_ARGUMENT, ERR_OVERLOADED,
 * ERR_LEADER_NOT_AVAILABLE or ERR_SHUTTING_DOWN, which is also the result for a NULL tracer. */
int trace_start(struct tracer *tracer, const struct session *session, struct trace_req *req, const void *id,
                size_t id_size, void (*cb)(struct trace_req *req, int status));
/* Returns the explanation for an error of trace_start, or NULL if the standard text applies. */
const char *trace_start_error(int error);

/* Starts to index and to serve other nodes. The lower layers must be set. */
struct tracer *tracer_start(struct service *s);
/* Ends all traces from inside this call, and frees the tracer. */
void tracer_stop(struct tracer *tracer);

#endif
