/* Watches all clients from outside while the faults are injected. A thread polls each consumer group's
 * committed offsets and each producer's acknowledgements, and measures how long they pause.
 *
 * Call every function from the test's thread. */
#ifndef TESTS_TORTURE_MONITOR_H
#define TESTS_TORTURE_MONITOR_H

#include "tests/torture/kafka_verifier.h"
#include "tests/torture/pause.h"

enum { MONITOR_CLIENTS_MAX = 4 };

/* A producer and one consumer group that reads its topic. The pointers must outlive the monitor. */
struct monitored_client {
    const char *library;
    const char *topic;
    const char *group;
    unsigned partitions;
    const struct verifier *produced;
    const struct verifier_reader *consumed;
    struct commits *commits;
    const struct kafka_verifier *kafka; /* NULL for libflotilla */
    /* Results; read them after monitor_stop. */
    struct pause_meter ack_pause, commit_pause;
};

struct monitor {
    /* Set before monitor_start. */
    struct monitored_client clients[MONITOR_CLIENTS_MAX];
    unsigned count;
    /* Private. */
    struct flotilla_client *connection;
    pthread_t thread;
    _Atomic bool stop;
    _Atomic uint64_t available_since_ns;
};

/* Returns the client's committed offsets. A Kafka client reports each acknowledged commit. libflotilla
 * commits in the background without reporting it, so its offsets come from the monitor's queries. */
const _Atomic uint64_t *monitor_committed(const struct monitored_client *client);

/* Starts the thread. Pauses do not count until monitor_expect_service. */
void monitor_start(struct monitor *monitor, const char *bootstrap, const struct client_profile *profile);
void monitor_stop(struct monitor *monitor);

/* monitor_expect_outage suspends the measurement of pauses. monitor_expect_service resumes it at `since_ns`
 * (a cli_now_ns time, which may be in the future). */
void monitor_expect_outage(struct monitor *monitor);
void monitor_expect_service(struct monitor *monitor, uint64_t since_ns);

/* Waits until every client has had one more record acknowledged, consumed and committed in each partition.
 * Fails the test after a client error, or after three times PAUSE_LIMIT_MS. */
void monitor_wait_progress(struct monitor *monitor);

#endif
