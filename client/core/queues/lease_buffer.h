/* The lease buffer holds the messages of one receiver, and the settlements that it has not sent yet. It
 * is the only part of a receiver that threads share.
 *
 *    node --add--> prefetched --take--> held --settle--> settlements --drain--> node
 *                      |                                     ^
 *                      +--- stop, long wait, lost lease -----+  as OUTCOME_UNSENT
 *
 * Functions marked [app] run on application threads. Functions marked [io] run on the core's thread. */
#ifndef CLIENT_CORE_QUEUES_LEASE_BUFFER_H
#define CLIENT_CORE_QUEUES_LEASE_BUFFER_H

#include "client/core/queues/message.h"
#include "client/core/queues/queues.h"
#include "proto/error.h"

/* `queue` is copied, and has at most QUEUE_NAME_MAX bytes. */
struct lease_buffer *lease_buffer_create(const char *queue, const struct client_settings *settings,
                                         const struct queue_hooks *hooks);
/* Frees all messages. The core receiver must have been destroyed. */
void lease_buffer_destroy(struct lease_buffer *l);
const char *lease_buffer_queue(const struct lease_buffer *l);

/* [app] Waits until the receiver has opened, and returns 0, or until it has ended, and returns the reason. */
int lease_buffer_await_open(struct lease_buffer *l, struct error *error);
/* [app] Implements flotilla_receive. */
int lease_buffer_take(struct lease_buffer *l, int timeout_ms, const struct flotilla_message **out,
                      struct error *error);
/* [app] Settles a message of lease_buffer_take, and frees it unless the outcome is OUTCOME_EXTEND. Returns 0
 * or ERR_LEASE_LOST. */
int lease_buffer_settle(const struct flotilla_message *message, enum message_outcome outcome,
                        int64_t delay_ms, const char *error);
/* [app] Returns the `data` of the hooks of the message's owner. */
void *lease_buffer_data_of(const struct flotilla_message *message);
/* [app] These functions implement flotilla_receiver_stop, flotilla_receiver_fd and flotilla_receiver_flush.
 */
void lease_buffer_stop(struct lease_buffer *l);
int lease_buffer_fd(struct lease_buffer *l);
int lease_buffer_flush(struct lease_buffer *l, int timeout_ms, struct error *error);
/* [app] Stops the receiver and asks the node to close it. Returns true if that has completed within the
 * timeout. It may be called again. */
bool lease_buffer_close(struct lease_buffer *l, int timeout_ms);

/* One settlement that the application has made. */
struct settlement {
    struct message_ref ref;
    enum message_outcome outcome;
    int64_t delay_ms;
    char *error; /* NULL if there is none. */
};

/* The wishes of the application, at one instant. */
struct lease_demand {
    bool is_stopped;
    bool is_closing;
    uint64_t flush;     /* The number of a flush that is not complete, or 0. */
    uint32_t remaining; /* The messages that the application may still take; 0 if there is no limit. */
};

/* [io] Returns the current wishes, and appends the settlements that precede them to `settlements`, an array
 * of struct settlement. The caller frees their `error`. */
struct lease_demand lease_buffer_drain(struct lease_buffer *l, struct bytes *settlements);
/* [io] Returns the prefetched messages if one has waited too long. Returns the time of the next check, or
 * UINT64_MAX. */
uint64_t lease_buffer_expire(struct lease_buffer *l, uint64_t now_ns);
/* [io] Adds the messages of a frame. Returns their number, or ERR_PROTOCOL. */
int lease_buffer_add(struct lease_buffer *l, struct message_reader *reader, int64_t lease_ms,
                     uint64_t now_ns);
/* [io] Applies a node's report of leases that have ended. */
void lease_buffer_on_lost(struct lease_buffer *l, const Flotilla__Queues__Refs *refs);
/* [io] Ends all leases, because the node has closed the receiver. `has_uncommitted` is true if some drained
 * settlements are not known to be committed. */
void lease_buffer_on_detached(struct lease_buffer *l, bool has_uncommitted);
void lease_buffer_on_opened(struct lease_buffer *l);                  /* [io] */
void lease_buffer_on_flushed(struct lease_buffer *l, uint64_t flush); /* [io] */
/* [io] Reports that the receiver has detached for good. */
void lease_buffer_on_ended(struct lease_buffer *l, int status, const char *message);

#endif
