/* The client core implements the whole client protocol as a sans-I/O state machine: connections, metadata,
 * leader tracking, retries, producers and consumers. It has no threads, clock, sockets or source of
 * randomness. It takes bytes and the current time as input and produces bytes and a deadline, so the libuv
 * driver and the simulator run the same code.
 *
 * The main data structure is struct core (base/state.h). It holds one endpoint per node address, a metadata
 * cache, a timer heap and a work queue. consumer/, producer/ and queues/ build on base/, which reaches them
 * only through struct core_feature.
 *
 * A driver calls core_advance with the current time before every other input, and afterwards sleeps until
 * core_deadline. All functions must be called on the driver's thread; only accumulators and inboxes are
 * shared with application threads. The core calls the driver only through struct core_io, whose functions
 * must not call the core, except core_log and as noted for core_resolving and core_connecting. */
#ifndef CLIENT_CORE_CORE_H
#define CLIENT_CORE_CORE_H

#include "client/core/base/call.h"
#include "client/core/base/io.h"
#include "client/core/consumer/consumers.h"
#include "client/core/producer/producers.h"

/* Creates a core with copies of `settings` and `io`. Never returns NULL. */
struct core *core_create(const struct client_settings *settings, const struct core_io *io, uint64_t seed,
                         uint64_t now_ns);

#endif
