/* A compiled list of stateless steps: filter, transform, key, split, translate and route. It reads the
 * schemas of encoded values, and evaluates its expressions in a child process. One thread must use all lists.
 */
#ifndef CLI_PIPE_STEPS_H
#define CLI_PIPE_STEPS_H

#include "client/cli/pipe/message.h"
#include <stdbool.h>

struct pipe_steps;
struct step;

struct pipe_output {
    struct pipe_message message;
    const struct pipe_endpoint *to; /* One of the plan's destinations, or NULL for a part of an aggregate. */
    struct pipe_part part;          /* Set if `to` is NULL. The message's value is then valid JSON. */
    const struct step *route;       /* Private: the step that has chosen `to`. */
};

struct pipe_result {
    const struct pipe_output *outputs;
    size_t count;                /* 0 if the message was filtered out, or after a failure. */
    char error[PIPE_ERROR_SIZE]; /* Names the step, its line in the file, and the cause. */
    /* The library error if a schema could not be read or the child process could not be started. The message
     * is then not at fault. Otherwise 0. */
    int status;
};

/* Passes one message through the steps. `origin` identifies the message in its source, such as "3/812" for a
 * partition and an offset; a part without an id of its own derives one from it.
 *
 * Returns false if a step cannot handle the message, which then has no outputs at all. The outputs may point
 * into `input`, and are valid until the next call. */
bool pipe_steps_run(struct pipe_steps *steps, const struct pipe_message *input, const char *origin,
                    struct pipe_result *result);

/* An exchange with the child process costs more than most messages. If pipe_steps_begin_preview returns true,
 * the caller can therefore announce the messages that will follow the next run, until pipe_steps_preview
 * returns false. They are evaluated in the same exchange. A wrong announcement only wastes time. */
bool pipe_steps_begin_preview(struct pipe_steps *steps);
bool pipe_steps_preview(struct pipe_steps *steps, const struct pipe_message *input, const char *origin);

/* Runs the child process. A program that uses steps must call this if its only argument is CHILD_ARGUMENT
 * (child.h). Returns an exit status. */
int pipe_steps_serve(void);

#endif
