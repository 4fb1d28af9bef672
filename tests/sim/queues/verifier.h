/* Checks the invariants of queues. The numbers are those of docs/internals/simulation.md.
 *
 *   catalog.h   the queues and routes that have existed
 *   messages.h  the copies of each message in all logs: publishes (6) and moves (5)
 *   replay.h    the fate of each record in each queue, replayed from the committed entries (1 to 4, 7)
 *   holders.h   the credit of each holder, and the reasons for which it may lose its leases (4, 9)
 *   observers.h searches, tails and lists of consumers, compared with the replayed fates (10, 11)
 *   policies.h  the values that each node derives from the policies (13)
 *   ../transactions/transactors.h   the atomicity of queue transactions (14)
 *   taps.h      the connection to the engines, which also compares the replicas (8)
 *
 * The checkers keep their state outside the nodes, and report violations to the history. */
#ifndef SIM_QUEUES_VERIFIER_H
#define SIM_QUEUES_VERIFIER_H

#include "node/base/sorted_set.h"
#include "tests/sim/queues/catalog.h"

struct queue_verifier {
    struct sim_cluster *cluster;
    struct history *history;
    struct catalog catalog;
    struct tracked_message *messages;             /* Hash table, keyed by id. */
    struct sorted_set logs;                       /* struct log_model, by log id. */
    struct bytes purged;                          /* The names of the queues whose purge was requested. */
    uint64_t policy_versions[CLUSTER_MAX_NODES];  /* The metadata_queues_version that was last checked. */
    struct tracked_transaction *last_transaction; /* The start of a list of all, or NULL. */
    struct span_model *spans;
    bool is_stopped;             /* If true, the taps only forward. */
    uint64_t longest_backoff_ms; /* See queue_workload_longest_backoff_ms. */
};

#define VERIFIER_FAIL(v, ...) history_fail((v)->history, __VA_ARGS__)

static inline void verifier_count(const struct queue_verifier *v, const char *name, uint64_t value)
{
    counters_add(v->history->counters, name, value);
}

static inline uint64_t verifier_now_ns(const struct queue_verifier *v)
{
    return sim_now_ns(v->cluster->sim);
}

#endif
