/* Decides when one log of a queue counts as unused (decision 35). It deletes nothing.
 *
 * The queue's consumers are replicated state. A recorded consumer that is not attached, as after an election,
 * is *absent*. It counts until it cancels, or has not returned for HOLDER_GRACE_MS. All waits are in served
 * time (cluster/served_time.h), and start again with each leader. */
#ifndef QUEUE_LEADER_INACTIVITY_H
#define QUEUE_LEADER_INACTIVITY_H

#include "node/queue/leader/served_queue.h"

enum inactivity {
    INACTIVITY_NONE,
    INACTIVITY_ABANDONED, /* `auto-delete`. It follows from replicated state, so it outlasts an election. */
    INACTIVITY_EXPIRED,   /* `expires`. */
};
/* Returns the rule by which this log would let the queue be deleted. An abandoned log may still have moves.
 */
enum inactivity inactivity_of(const struct served_queue *q);
/* Returns true if a consumer is attached, or is absent and its node's process may still be running. */
bool inactivity_has_consumers(const struct served_queue *q);
/* Returns one such absent consumer, or NULL if there is none or another is attached. */
const struct holder_id *inactivity_awaited_consumer(const struct served_queue *q);
/* Returns the number of consumers that are attached, or absent with a process that is known to run. */
uint32_t inactivity_count_consumers(const struct served_queue *q);
/* Returns true if no consumer is attached, absent, or expected after a declaration. */
bool inactivity_is_vacant(const struct served_queue *q);
/* Returns true if an auto-delete queue's last consumer has returned messages. As in RabbitMQ, they end with
 * the queue, so they neither expire nor displace others. */
bool inactivity_ends_with_returned(const struct served_queue *q);
/* Returns true if the log has the only copy of a message that it owes to another queue. */
bool inactivity_awaits_moves(const struct served_queue *q);

/* Call it when the leader begins to serve the queue. */
void inactivity_start(struct served_queue *q);
/* Gives the clients time to return after the cluster has become active. */
void inactivity_resume(struct served_queue *q);
/* Advances the waits, and schedules a pass for the next one's end. Call it after the steps of each pass. */
void inactivity_plan(struct served_queue *q);

/* Returns true if the queue has been unused for `margin_ms`, and will expire within minutes, but not within
 * that time. */
bool inactivity_only_awaits_expiry(const struct served_queue *q, uint64_t margin_ms);

/* Restarts the wait of `expires` for a request. Consumers, leases and waiting polls need no call. */
void inactivity_note_use(struct served_queue *q);
/* Reports that a client has declared the queue again, and is probably about to consume from it. */
void inactivity_note_declaration(struct served_queue *q);
void inactivity_note_consumer(struct served_queue *q, const struct holder_id *id);
/* Reports that a consumer is no longer attached, and may return. */
void inactivity_note_absence(struct served_queue *q);
/* Reports that a holder will not consume again. `is_lost` is false if the client has ended it itself, and
 * `cause_version` is then the metadata version at its request. */
void inactivity_note_consumer_end(struct served_queue *q, const struct holder_id *id, bool is_lost,
                                  uint64_t cause_version);

#endif
