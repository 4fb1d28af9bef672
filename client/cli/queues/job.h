/* Runs a command for one message, with the body on its standard input and the message's other fields in its
 * environment (docs/reference/command-line.md). Several threads may run jobs concurrently. */
#ifndef CLI_QUEUES_JOB_H
#define CLI_QUEUES_JOB_H

#include "flotilla_queues.h"
#include "proto/queue/message.h"

struct job {
    char *const *argv; /* Terminated by NULL. The program is looked up in PATH. */
    const struct flotilla_message *message;
    /* If not NULL, receives the standard output, up to one byte more than MESSAGE_BODY_MAX. Otherwise the
     * command writes to that of this process. */
    struct bytes *output;
    /* Called at least ten times per second while the command runs. If it returns false, the command and its
     * child processes are killed. */
    bool (*may_continue)(void *data);
    void *data;

    /* The results. The standard error is also copied to that of this process. */
    int wait_status;
    char error_tail[MESSAGE_ERROR_MAX + 1]; /* The end of the standard error, without trailing space. */
};

/* Runs the command in a process group of its own, so Ctrl-C in the terminal does not end it. Returns 0 after
 * it has ended, or an errno value if it could not be started. */
int job_run(struct job *job);

#endif
