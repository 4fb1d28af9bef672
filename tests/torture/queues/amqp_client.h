/* The publishers and consumers of the queue workload. Each is a thread with one connection of rabbitmq-c.
 * When the connection fails, the client continues on the next node.
 *
 * A publisher spreads its messages over the work queues and never repeats one. A consumer competes for all
 * work queues. It requeues some messages once, rejects some into the dead-letter queue, and acknowledges the
 * others. */
#ifndef TESTS_TORTURE_AMQP_CLIENT_H
#define TESTS_TORTURE_AMQP_CLIENT_H

#include "tests/cluster/support/users.h"
#include "tests/torture/queues/queue_verifier.h"

#include <amqp.h>
#include <pthread.h>

#define QUEUE_PREFIX      "jobs"
#define DEAD_LETTER_QUEUE QUEUE_PREFIX ".dead"

enum { WORK_QUEUES = 3, PUBLISHER_RATE_MAX = 200 /* Messages per second. */ };
extern const char *const work_queues[WORK_QUEUES];

/* The state that all clients share. */
struct amqp_workload {
    const struct local_cluster *cluster;
    struct client_profile user; /* Empty if the cluster is open. */
    char password[USER_PASSWORD_SIZE];
    uint64_t rate; /* Messages per second of each publisher. */
    struct queue_verifier verifier;
    _Atomic uint64_t next_number;
};

struct amqp_client {
    /* Set before the first call. */
    struct amqp_workload *workload;
    enum { AMQP_PUBLISHER, AMQP_CONSUMER } role;
    unsigned node; /* The index of the node to connect to. */
    /* Read-only. */
    _Atomic uint64_t progress; /* The number of confirmations or deliveries. */
    _Atomic uint64_t connections;
    _Atomic bool has_failed; /* The broker sent an error that no fault explains. `error` is then final. */
    char error[320];
    /* Private. */
    amqp_connection_state_t connection;
    pthread_t thread;
    _Atomic bool is_stopping;
};

/* Declares the queues on the calling thread, before the client starts. Returns false on any error. */
bool amqp_client_declare(struct amqp_client *client);
void amqp_client_start(struct amqp_client *client);
/* Drops the connection and joins the thread. */
void amqp_client_stop(struct amqp_client *client);

#endif
