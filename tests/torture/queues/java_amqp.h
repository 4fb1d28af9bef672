/* Runs RabbitMQ's Java client (drivers/AmqpDriver.java), which checks its own results:
 *
 * - It binds and unbinds a queue while a publisher on each node sends messages. A message that is confirmed
 *   between the two must arrive, and one that is sent afterwards must not.
 * - Consumers of exclusive and auto-delete queues rely on the client's default recovery. They must receive
 *   messages again after all faults.
 *
 * Each function fails the test on an error. All but the first do nothing if the client was not started. */
#ifndef TESTS_TORTURE_JAVA_AMQP_H
#define TESTS_TORTURE_JAVA_AMQP_H

#include "tests/torture/driver.h"
#include "tests/torture/queues/amqp_client.h"

struct java_amqp {
    struct driver driver;
    FILE *output; /* NULL until the start. */
    char response[512];
};

void java_amqp_start(struct java_amqp *j, const char *class_path, const struct amqp_workload *workload);
void java_amqp_wait_progress(struct java_amqp *j);
/* Prints the results, and ends the process. */
void java_amqp_verify(struct java_amqp *j);

#endif
