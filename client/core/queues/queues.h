/* The senders and receivers of the client core. Like the rest of the core (core.h), they perform no I/O.
 *
 *    application threads       shared, with a mutex       the core's thread
 *    flotilla_send       -->   struct send_buffer    -->  struct core_sender    --> a node
 *    flotilla_receive    <->   struct lease_buffer   <->  struct core_receiver  <-> a node
 *
 * A single-threaded driver, such as the simulator, calls the [app] functions with a timeout of 0. When the
 * `wake` hook has run, it calls core_sender_wake or core_receiver_wake, but not from inside the hook. */
#ifndef CLIENT_CORE_QUEUES_QUEUES_H
#define CLIENT_CORE_QUEUES_QUEUES_H

#include "client/core/base/feature.h"
#include "client/include/flotilla_queues.h"

struct core_sender;
struct core_receiver;
struct send_buffer;
struct lease_buffer;

extern const struct core_feature core_queues_feature;

/* Connects the shared state to the driver. Both functions run on any thread, possibly with the mutex held. */
struct queue_hooks {
    void *data;
    void (*wake)(void *data);       /* Schedules a call of the core's wake function. */
    uint64_t (*now_ns)(void *data); /* Reads the clock of core_advance. */
};

/* The send buffer must outlive the sender. */
struct core_sender *core_sender_create(struct core *core, const struct client_settings *settings,
                                       struct send_buffer *buffer);
void core_sender_wake(struct core_sender *sender);
/* Fails the unconfirmed messages and the pending requests with ERR_CANCELED. */
void core_sender_destroy(struct core_sender *sender);

/* Starts to open a receiver on a queue whose name is valid. If the first attempt to open it has not succeeded
 * after `timeout_ns`, the receiver ends. The leases must outlive the receiver. */
struct core_receiver *core_receiver_create(struct core *core, const struct client_settings *settings,
                                           struct lease_buffer *leases, uint64_t timeout_ns);
void core_receiver_wake(struct core_receiver *receiver);
/* Abandons the receiver. For an orderly end, call lease_buffer_close first. */
void core_receiver_destroy(struct core_receiver *receiver);

#endif
