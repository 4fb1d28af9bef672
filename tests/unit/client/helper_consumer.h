/* Runs a core consumer on the simulated network, with a test application that consumes and verifies its
 * batches. */
#ifndef TESTS_CLIENT_HELPER_CONSUMER_H
#define TESTS_CLIENT_HELPER_CONSUMER_H

#include "tests/unit/client/helper_network.h"

struct consumer {
    struct network n;
    int64_t next[BROKER_MAX_PARTITIONS]; /* The next expected offset of each partition. */
    int count;                           /* Number of records consumed. */
    int ends;
    int errors;
    int last_error;
    char message[600];
    unsigned events[3]; /* Number of rebalance events, indexed by enum flotilla_rebalance. */
    uint32_t last[3];   /* Bit mask of the partitions in the last event of each kind. */
};

/* Creates a consumer and its network. See network_init for `options`. */
struct consumer *consumer_start(uint32_t partitions, const char *const *options);
void consumer_stop(struct consumer *c);

/* Appends a batch of records whose values equal their offsets. */
void consumer_append(struct consumer *c, uint32_t partition, int count);
/* Verifies, counts and releases one batch. */
void consumer_take(struct consumer *c, struct flotilla_batch *batch);
/* Handles and counts all pending rebalance events. */
void consumer_take_rebalances(struct consumer *c);
/* Handles all pending rebalance events and batches. */
void consumer_take_all(struct consumer *c);
/* Consumes until `*value`, a counter in struct consumer, reaches `target`. */
void consumer_await(struct consumer *c, const int *value, int target);
/* Commits the offsets of the processed records and runs the network for 100 ms. */
void consumer_commit(struct consumer *c);

#endif
