/* The torture test's queue workload: an AMQP publisher and an AMQP consumer that start on each node, and the
 * checks of their results. Call every function from the test's thread; each fails the test on an error. */
#ifndef TESTS_TORTURE_QUEUES_H
#define TESTS_TORTURE_QUEUES_H

#include "tests/torture/queues/java_amqp.h"
#include "tests/torture/torture.h"

struct queues {
    struct scenario *scenario;
    struct amqp_workload workload;
    struct amqp_client clients[2 * NODES]; /* The publishers, then the consumers. */
    struct java_amqp java;
};

/* Declares the queues, starts the clients for a run of `minutes`, and waits until they make progress. The
 * Java client takes part unless its class path is NULL. */
void queues_start(struct queues *q, struct scenario *scenario, unsigned minutes, const char *java_class_path);
/* Waits until every publisher has received another confirmation and every consumer another delivery. */
void queues_wait_progress(struct queues *q);
/* Stops the publishers, waits until the queues have drained, prints the results and verifies them. */
void queues_verify(struct queues *q);

#endif
