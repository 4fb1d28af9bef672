/* A driver is a process that runs a real Kafka or AMQP client (drivers/). It inherits this process's network
 * namespace, which is the clients' host. If this process dies, the driver reaches the end of its input and
 * exits. */
#ifndef TESTS_TORTURE_DRIVER_H
#define TESTS_TORTURE_DRIVER_H

#include "client/cli/local/local.h"

enum { DRIVER_COMMAND_MAX = 8 };

struct driver {
    bool is_amqp; /* Set by the caller. BOOTSTRAP then has the AMQP ports, TOPIC is an exchange, and ID a
                     queue. */
    pid_t pid;
    int socket; /* The driver's standard input and output. The caller closes it. */
};

/* Runs the NULL-terminated `command` with the arguments BOOTSTRAP TOPIC ID [CA_FILE USER PASSWORD_FILE], and
 * appends its standard error to `log_path`. `id` names a consumer group or a transactional id. Returns 0 or
 * an errno value. Any thread may call it. */
int driver_start(struct driver *driver, const char *const *command, const struct local_cluster *cluster,
                 const char *topic, const char *id, const struct client_profile *user, const char *log_path);
/* Sends SIGKILL and waits for the exit. The output so far remains readable. */
void driver_kill(struct driver *driver);

#endif
