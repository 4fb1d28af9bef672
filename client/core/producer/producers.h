/* The producers of the client core. accumulator.h has the state that they share with application threads. */
#ifndef CLIENT_CORE_PRODUCER_PRODUCERS_H
#define CLIENT_CORE_PRODUCER_PRODUCERS_H

#include "client/core/base/feature.h"

struct accumulator;
struct core_consumer;
struct core_producer;

extern const struct core_feature core_producers_feature;

struct core_producer *core_producer_create(struct core *core, const struct client_settings *settings,
                                           struct accumulator *accumulator);
/* Processes changes in the accumulator: new batches, topics that need metadata, or a flush. */
void core_producer_wake(struct core_producer *producer);
/* Destroys a producer. Unacknowledged batches fail with ERR_CANCELED or ERR_OUTCOME_UNKNOWN. */
void core_producer_destroy(struct core_producer *producer);

/* One step in the life of a transaction. flotilla_transactions.h describes the steps and their errors. */
enum core_step_kind { CORE_BEGIN, CORE_COMMIT, CORE_ABORT };
struct core_transaction_step {
    enum core_step_kind kind;
    /* With CORE_BEGIN: NULL, or a consumer of the same core with processing=exactly-once. */
    struct core_consumer *consumer;
    uint64_t timeout_ns;
    /* Runs exactly once, possibly inside core_transaction_step. It must not call the core. */
    void (*cb)(void *data, int status, const char *message);
    void *data;
};
/* Starts a step. The producer must have a transactional id. */
void core_transaction_step(struct core_producer *producer, const struct core_transaction_step *step);
/* Implements flotilla_transaction_permanent_error. The producer must have a transactional id. */
int core_transaction_permanent_error(const struct core_producer *producer);

#endif
