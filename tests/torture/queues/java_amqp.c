#include "tests/torture/queues/java_amqp.h"

#include "tests/torture/torture.h"
#include <string.h>
#include <sys/socket.h>

#define LOG_NAME "java-amqp.log"

static void call(struct java_amqp *j, const char *command)
{
    if (send(j->driver.socket, command, strlen(command), MSG_NOSIGNAL) < 0 ||
        fgets(j->response, sizeof(j->response), j->output) == NULL) {
        fail_msg("the Java AMQP client has exited; see " LOG_NAME);
    }
    if (strncmp(j->response, "ok", 2) != 0) {
        fail_msg("Java AMQP client (see " LOG_NAME "): %s", j->response);
    }
}

void java_amqp_start(struct java_amqp *j, const char *class_path, const struct amqp_workload *workload)
{
    const char *const command[] = {"java",       "-Xmx128m", "-XX:+UseSerialGC", "-cp", class_path,
                                   "AmqpDriver", NULL};
    char log_path[sizeof(workload->cluster->directory) + sizeof(LOG_NAME) + 1];
    snprintf(log_path, sizeof(log_path), "%s/" LOG_NAME, workload->cluster->directory);
    j->driver.is_amqp = true;
    assert_int_equal(driver_start(&j->driver, command, workload->cluster, QUEUE_PREFIX ".events",
                                  QUEUE_PREFIX ".routed", &workload->user, log_path),
                     0);
    j->output = fdopen(j->driver.socket, "r");
    java_amqp_wait_progress(j);
}

void java_amqp_wait_progress(struct java_amqp *j)
{
    if (j->output != NULL) {
        call(j, "check\n");
    }
}

void java_amqp_verify(struct java_amqp *j)
{
    if (j->output == NULL) {
        return;
    }
    call(j, "finish\n");
    print_message("Java AMQP client: %s", j->response);
    driver_kill(&j->driver);
    fclose(j->output);
}
