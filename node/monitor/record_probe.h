/* Asks a partition's leader for the first record from an offset on. Private to the monitor.
 *
 * A lag alone does not prove a backlog. A client need not commit past transaction markers, aborted records or
 * removed ones, and then keeps a lag for good. All functions run on the event loop. */
#ifndef MONITOR_RECORD_PROBE_H
#define MONITOR_RECORD_PROBE_H

#include "node/service/partition_call.h"
#include "proto/schema/monitor_peer.pb-c.h"

struct probe;
struct rpc_call;
struct rpc_received;

enum { PROBES_MAX = 16 }; /* In flight, for each kind of caller. */

typedef Flotilla__Monitor__ProbeResponse probe_result;

/* `*handle` points to the probe while it is in flight, and is NULL from the callback on. That may run inside
 * this call, and gets NULL if the probe was inconclusive. */
void probe_start(struct service *s, uint32_t leader_id, struct partition_id id, int64_t offset,
                 struct probe **handle, void (*cb)(struct probe **handle, const probe_result *result));
/* Clears the handle, and prevents the callback. Has no effect if no probe is in flight. */
void probe_stop(struct probe **handle);
/* Responds to the probe in the payload of a peer's request, immediately or later. */
void probe_serve(struct service *s, struct rpc_call *call, const struct rpc_received *request);

#endif
