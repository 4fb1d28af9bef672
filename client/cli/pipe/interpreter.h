/* Applies a list of steps to messages in the calling process. steps.c chooses that process. */
#ifndef CLI_PIPE_INTERPRETER_H
#define CLI_PIPE_INTERPRETER_H

#include "client/cli/pipe/child.h"
#include "client/cli/pipe/steps_build.h"

struct step_list {
    struct step *steps;
    size_t count;
    bool decodes; /* If false, a value with a schema id is treated like any other. */
    /* Encodes `*value` for a step's translation, or decodes it if `step` is NULL. Replaces the value with the
     * result, which is valid until the next call. Returns the errors of codec.h. */
    int (*convert)(void *data, const struct step *step, const void **value, size_t *size,
                   struct error *error);
    void *data;
    struct child_progress *progress; /* NULL outside a child process. */
};

/* The list must outlive the interpreter. */
struct interpreter *interpreter_create(const struct step_list *list);
void interpreter_destroy(struct interpreter *interpreter);
/* Has the contract of pipe_steps_run. */
bool interpreter_run(struct interpreter *interpreter, const struct pipe_message *input, const char *origin,
                     struct pipe_result *result);

bool step_has_expression(const struct step *step);
/* Writes the start of a step's error, such as "key on line 5: ", and returns its size. */
size_t step_begin_error(const struct step *step, char error[PIPE_ERROR_SIZE]);

#endif
