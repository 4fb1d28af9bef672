/* The end of a lease: settlements, deadlines and lost holders, and the back-off or dead letter that follows.
 */
#ifndef QUEUE_LEADER_LEASES_H
#define QUEUE_LEADER_LEASES_H

#include "node/queue/leader/served_queue.h"
#include "proto/queue/attempts.h"

/* Limits each remaining wait to its original duration, because a restore or a reset may have set the time
 * back. Call it at the start of a term. */
void leases_limit_waits(struct served_queue *q);
/* Ends the leases and the back-offs whose time has come. */
void leases_expire(struct served_queue *q);
/* Returns false unless the open message has only waited for a late settlement of its last visibility timeout.
 * Its range then becomes a dead letter, or is ready if max-attempts has been raised. */
bool leases_end_grace(struct served_queue *q, int64_t offset);
/* Returns false unless the open message is ready in a queue with RULE_RECHECKS_ATTEMPTS whose lowered
 * max-attempts it has used up. Its range then becomes a dead letter. */
bool leases_end_exhausted(struct served_queue *q, int64_t offset);

/* Returns false if a settlement or a range is malformed. */
bool lease_ranges_are_valid(Flotilla__LeaseRange *const *ranges, size_t count);
bool settlements_are_valid(Flotilla__QueueSettlement *const *settlements, size_t count);
/* Executes a valid settlement, and adds the ranges that it does not affect to `result`. `lease_ms` is the
 * holder's. It leaves out the parts for offset_acks.h. */
void leases_settle(struct served_queue *q, const struct holder_id *holder, int64_t lease_ms,
                   const Flotilla__QueueSettlement *settlement, struct output *result);
/* Returns a prepared lease without a holder to the queue, with a failure unless attempt_may_be_uncounted. */
void leases_abort(struct served_queue *q, const struct range *lease);
/* Ends a prepared lease as its holder's OUTCOME_DEAD would. */
void leases_reject(struct served_queue *q, const struct range *lease);
/* Returns the holder's messages to the queue, each with a failure and without a back-off. */
void leases_revoke(struct served_queue *q, const struct holder_id *holder);
/* Takes back the holder's leases among `unsent`, without counting their delivery. */
void leases_return_unsent(struct served_queue *q, const struct holder_id *holder,
                          const struct range_set *unsent);
/* Executes a settlement with a valid outcome. OUTCOME_UNSENT applies only to the leases of `take`. */
enum settlement_verdict leases_settle_detached(struct served_queue *q, const struct holder_id *take,
                                               const Flotilla__DetachedSettlement *settlement);
/* Executes the leading settlements that acknowledge consecutive messages of one lease, and returns their
 * number, which may be 0. They share one operation, which all replicas store and apply. `count` is positive.
 */
size_t leases_acknowledge_adjacent(struct served_queue *q, Flotilla__DetachedSettlement *const *settlements,
                                   size_t count);
/* Returns `held_ms` of struct lease_settlement. */
int64_t leases_held_ms(const struct served_queue *q, int64_t offset);
/* Takes back all leases of a take, without counting their delivery. */
void leases_return_take(struct served_queue *q, const struct holder_id *take);
/* Returns the holder's first lease that begins at or after `offset`, or NULL. */
const struct range *leases_of(const struct served_queue *q, const struct holder_id *holder, int64_t offset);

/* Returns true if leases_dead_letter drops the messages that end for this reason itself. */
bool leases_drops_dead(const struct served_queue *q, enum death_reason reason);
/* Drops the messages or passes them to the mover, according to `dead-letter`. `error` may be NULL. */
void leases_dead_letter(struct served_queue *q, const struct range *range, enum death_reason reason,
                        const char *error);

#endif
