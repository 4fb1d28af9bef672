/* A compiled list of stateless steps: filter, transform, key, split, translate and route. Its only I/O is
 * to read the schemas of encoded values. Only one thread at a time may use a list. */
#ifndef CLI_PIPE_STEPS_H
#define CLI_PIPE_STEPS_H

#include "client/cli/pipe/message.h"
#include <stdbool.h>

struct pipe_steps;

struct pipe_output {
    struct pipe_message message;
    const struct pipe_endpoint *to; /* One of the plan's destinations, or NULL for a part of an aggregate. */
    struct pipe_part part;          /* Set if `to` is NULL. The message's value is then valid JSON. */
};

struct pipe_result {
    const struct pipe_output *outputs;
    size_t count;                /* 0 if the message was filtered out, or after a failure. */
    char error[PIPE_ERROR_SIZE]; /* Names the step, its line in the file, and the cause. */
    /* The library error if a schema could not be read. The message is then not at fault. Otherwise 0. */
    int registry_status;
};

/* Passes one message through the steps. `origin` identifies the message in its source, such as "3/812" for a
 * partition and an offset; a part without an id of its own derives one from it.
 *
 * Returns false if a step cannot handle the message, which then has no outputs at all. The outputs may point
 * into `input`, and are valid until the next call. */
bool pipe_steps_run(struct pipe_steps *steps, const struct pipe_message *input, const char *origin,
                    struct pipe_result *result);

#endif
