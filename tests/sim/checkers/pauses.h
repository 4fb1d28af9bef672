/* Checks that a single fault pauses no client for long. Each workload reports every success of a client, such
 * as an acknowledgement or a delivery. An error is no success.
 *
 * The cluster has a *recovery time* after a fault begins or ends. Outside that time, the successes of a
 * client must be at most its kind's *gap* apart. The gap covers the client's own pace and timeouts. No
 * request to a frozen node can succeed, so a client gives such a request up after PAUSES_CLIENT_TIMEOUT_MS,
 * and must then succeed elsewhere. The kinds with a short gap run on every node that is not frozen, and have
 * no timeouts. */
#ifndef SIM_CHECKERS_PAUSES_H
#define SIM_CHECKERS_PAUSES_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/env/env_sim.h"

enum { PAUSES_CLIENT_TIMEOUT_MS = 500 };

/* X(NAME, "name", gap_ms) */
#define CLIENT_KIND_TABLE(X)                                                                                 \
    X(NATIVE_PRODUCER, "native producer", 2000)                                                              \
    X(NATIVE_CONSUMER, "native consumer", 2000)                                                              \
    X(NATIVE_COMMITS, "native commits", 2500)                                                                \
    X(KAFKA_PRODUCER, "Kafka producer", 2500)                                                                \
    X(KAFKA_CONSUMER, "Kafka consumer", 2500)                                                                \
    X(KAFKA_COMMITS, "Kafka commits", 2500)                                                                  \
    X(TRANSACTIONS, "transactions", 2500)                                                                    \
    X(COMMITTED_READER, "read_committed consumer", 2500)                                                     \
    X(NATIVE_PUBLISHER, "native publisher", 2000)                                                            \
    X(NATIVE_RECEIVER, "native receiver", 2000)                                                              \
    X(AMQP_PUBLISHER, "AMQP publisher", 2000)                                                                \
    X(AMQP_CONSUMER, "AMQP consumer", 2000)                                                                  \
    X(AMQP_BINDINGS, "AMQP bindings", 3000)                                                                  \
    X(JETSTREAM_PUBLISHER, "JetStream publisher", 2000)                                                      \
    X(JETSTREAM_CONSUMER, "JetStream consumer", 2000)                                                        \
    X(SQS_SENDER, "SQS sender", 2000)                                                                        \
    X(SQS_RECEIVER, "SQS receiver", 2000)                                                                    \
    X(HTTP_RECEIVER, "HTTP receiver", 2000)                                                                  \
    X(HTTP_CONSUMER, "HTTP consumer", 2000)                                                                  \
    X(HTTP_PUBLISHER, "HTTP publisher", 200)                                                                 \
    X(HTTP_PRODUCER, "HTTP producer", 200)                                                                   \
    X(SUBJECTS, "subjects", 200)                                                                             \
    X(ADMIN_CHANGES, "administrative changes", 2000)                                                         \
    X(ADMIN_QUERIES, "administrative queries", 2000)

enum client_kind {
#define X(name, text, gap_ms) CLIENT_##name,
    CLIENT_KIND_TABLE(X)
#undef X
        CLIENT_KINDS
};

struct pauses;

/* Violations go to the history. With `verbose`, long pauses are also traced to stderr. */
struct pauses *pauses_create(struct sim *sim, struct history *history, bool verbose);
/* Records a success. The format names the client and, if it uses several, the partition. A client is judged
 * from its first success on. Does nothing if `p` is NULL. */
void pauses_progress(struct pauses *p, enum client_kind kind, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Starts a recovery time. `situation` is copied, and completes the sentence "... has paused". Every kind must
 * have had a success before. */
void pauses_allow_recovery(struct pauses *p, uint64_t recovery_ms, const char *situation);
/* Reports a violation if a client has paused for too long. Call it regularly after pauses_allow_recovery. */
void pauses_check(struct pauses *p);
/* Adds the longest pause of each kind to the counters. */
void pauses_count(const struct pauses *p);

#endif
