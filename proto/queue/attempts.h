/* A consumer that crashes or stalls fails all messages that it holds. So that one message cannot use up the
 * attempts of others, deliveries get smaller as a message nears `max-attempts`, and its last attempt is made
 * alone (decision 33). A consumer that reports a failure has survived it, so the next attempt has no such
 * limit. All this applies to the consumers that ask for it, and to all consumers of a queue with Flotilla's
 * own profile. The other profiles follow their original brokers (decision 43). */
#ifndef PROTO_QUEUE_ATTEMPTS_H
#define PROTO_QUEUE_ATTEMPTS_H

#include "proto/queue/message.h"
#include "proto/queue/settings.h"

/* Works like OUTCOME_RETRY for a holder's lease, but the node sends it for a consumer that has not responded,
 * and may have crashed. Clients cannot send it. */
#define OUTCOME_UNRESPONSIVE ((enum message_outcome)(OUTCOME_UNSENT + 1))

/* A leader's response to the settlement of a detached lease. */
enum settlement_verdict { SETTLEMENT_APPLIED = 0, SETTLEMENT_LOST = 1, SETTLEMENT_REPEATED = 2 };

enum { ATTEMPTS_LIMITED = 5 }; /* The number of different limits. */

/* Returns the number of suspects, including this one, that a consumer may get together: 256, 64, 16, 4 and 1
 * in the last attempts, and otherwise UINT32_MAX. A *suspect* is a message whose latest failure no consumer
 * has reported. If there are enough attempts, the last two are alone, because a consumer can be lost before
 * its application sees a message. */
static inline uint32_t attempt_group_limit(int64_t max_attempts, uint32_t failures, bool is_failure_reported)
{
    if (failures == 0 || is_failure_reported || max_attempts == QUEUE_NO_LIMIT)
        return UINT32_MAX;
    int64_t alone = max_attempts >= ATTEMPTS_LIMITED + 2 ? 2 : 1, shared = max_attempts - failures - alone;
    if (shared >= ATTEMPTS_LIMITED)
        return UINT32_MAX;
    return shared <= 0 ? 1 : UINT32_C(1) << 2 * shared;
}

/* Returns true if the consumer must get no other message together with this one. */
static inline bool attempt_is_alone(int64_t max_attempts, uint32_t failures, bool is_failure_reported)
{
    return attempt_group_limit(max_attempts, failures, is_failure_reported) == 1;
}

/* Returns the time after which a job is *overdue*: it no longer keeps other messages from its consumer, so
 * one long job does not stop that consumer. `lease_ms` is 0 for a lease without a deadline. */
static inline uint64_t attempt_patience_ms(uint64_t lease_ms)
{
    enum { MIN_MS = 30 * 1000, MAX_MS = 5 * 60 * 1000 };
    if (lease_ms == 0 || lease_ms > MAX_MS)
        return MAX_MS;
    if (lease_ms < MIN_MS)
        return MIN_MS;
    return lease_ms;
}

/* Returns true if a delivery uses no attempt when the cluster fails its transaction, which would happen again
 * immediately. The first failure counts unless it is the last, because clients derive JMSRedelivered from it.
 */
static inline bool attempt_may_be_uncounted(int64_t max_attempts, uint32_t failures)
{
    return failures > 0 || max_attempts == 1;
}

#endif
