/* Starts and follows redrives, which run in the cluster. A task is the result of the operation getRedrive.
 * The functions that call the cluster return 0, or a library error that is explained in s->error. */
#ifndef CLI_QUEUES_REDRIVE_H
#define CLI_QUEUES_REDRIVE_H

#include "client/cli/queues/scan.h"

/* Starts a task under a new id. `rate` is in messages per second, or 0. `task` is NULL after an error. */
int redrive_start(struct cli_session *s, const struct selection *selection, int64_t rate, json_t **task);
/* Runs getRedrive or cancelRedrive for a task of `queue`. `task` is NULL after an error. */
int redrive_call(struct cli_session *s, const char *operation, const char *queue, const char *id,
                 json_t **task);
/* Shows the progress until the task has ended or a signal has been caught. It replaces `task` with each newer
 * state, and leaves the last one there after an error. */
int redrive_follow(struct cli_session *s, const char *queue, json_t **task);
bool redrive_is_active(const json_t *task);

#endif
