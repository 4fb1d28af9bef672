/* Executes this node's share of a trace (PeerRequest in proto/schema/trace_peer.proto), for any node. It
 * checks the user's rights itself. */
#ifndef MONITOR_TRACE_NODE_SEARCH_H
#define MONITOR_TRACE_NODE_SEARCH_H

#include "node/monitor/trace/tracer.h"

struct node_search;

/* Works like relay_send to this node, and fails with ERR_OVERLOADED or ERR_PROTOCOL. The session and the
 * request are copied. */
int node_search_start(struct tracer *tracer, const struct session *session, struct slice request,
                      struct node_search **search, relay_cb cb, void *data);
/* Makes a struct node_search respond soon with what it has found. The callback still runs. */
void node_search_cancel(void *search);
/* Makes all searches respond from inside this call. */
void node_search_end_all(struct tracer *tracer);
/* Implements relay_handler. `data` is the tracer. */
void node_search_serve(void *data, struct relayed_request *r, const struct session *session,
                       struct slice request);

#endif
