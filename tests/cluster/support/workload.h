/* The workload of the fault tests: one producer and several readers of numbered messages,
 * each on its own thread with its own client.
 *
 * The caller fills in the first fields of a struct workload, then calls workload_start, workload_join and
 * workload_close. Every reader reads the entire topic. After workload_join, the caller checks each reader's
 * records against the acknowledgements with verifier.h. */
#ifndef TESTS_CLUSTER_SUPPORT_WORKLOAD_H
#define TESTS_CLUSTER_SUPPORT_WORKLOAD_H

#include "client/cli/workload/source.h"
#include "client/context/profile.h"
#include "tests/cluster/support/verifier.h"
#include <pthread.h>

enum { WORKLOAD_READERS_MAX = 8, WORKLOAD_ERROR_SIZE = 512 };

struct workload_reader {
    struct workload *workload;
    struct verifier_reader verifier;
    pthread_t thread;
    _Atomic bool done;
    char error[WORKLOAD_ERROR_SIZE];
};

struct workload {
    /* The caller sets the fields from here to `idle_timeout_ms` before workload_start. */
    const char *bootstrap;
    const struct client_profile *profile; /* The TLS and login options, or NULL. */
    const char *topic;
    _Atomic uint64_t count; /* Number of messages to send. workload_stop_producing lowers it. */
    uint64_t rate;          /* Messages per second, or 0 to send as fast as possible. */
    struct workload_source source;
    const char *const *readers; /* The consumer group name of each reader. */
    unsigned reader_count;
    /* How long a reader waits for missing records after the producer has finished. */
    uint64_t idle_timeout_ms;

    /* This field and those below it belong to the workload. Callers only read them. */
    struct verifier verifier;
    struct workload_reader reader[WORKLOAD_READERS_MAX];
    pthread_t producer_thread;
    _Atomic uint64_t sent;
    _Atomic bool producing;
    _Atomic bool stop_producing;
    _Atomic bool stop;
    char error[WORKLOAD_ERROR_SIZE];
};

bool workload_start(struct workload *f);
/* Asks the producer to stop early. The producer then sets `count` to the number of messages that it has
 * sent. */
void workload_stop_producing(struct workload *f);
bool workload_finished(const struct workload *f);
/* Waits for all threads to finish. */
void workload_join(struct workload *f);
void workload_close(struct workload *f);

#endif
