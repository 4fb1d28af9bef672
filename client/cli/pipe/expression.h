/* A compiled jq expression, which sees one message and has no access to files, standard streams or the
 * environment. Only one thread at a time may use an expression.
 *
 * An evaluation can loop, use any amount of memory or crash, so it belongs in a child process (child.h). */
#ifndef CLI_PIPE_EXPRESSION_H
#define CLI_PIPE_EXPRESSION_H

#include "client/cli/pipe/message.h"
#include "proto/error.h"
#include <jv.h>
#include <stdbool.h>

enum expression_variable { EXPRESSION_KEY, EXPRESSION_HEADERS, EXPRESSION_TIMESTAMP, EXPRESSION_VARIABLES };

struct expression_error {
    size_t line; /* Within the expression, from 1. */
    struct error cause;
};

/* Returns NULL, with the first error, if the text is not a valid expression. */
struct expression *expression_compile(const char *text, struct expression_error *error);
void expression_destroy(struct expression *e); /* Accepts NULL. */
const char *expression_text(const struct expression *e);

/* Returns false if the expression cannot read the variable, so that the caller can pass null for it. */
bool expression_uses(const struct expression *e, enum expression_variable variable);
/* Begins an evaluation and ends the previous one. Consumes the value and the variables. */
void expression_start(struct expression *e, jv value, const jv variables[EXPRESSION_VARIABLES]);
/* Returns the next result, which the caller frees. An invalid result ends the evaluation, and has a message
 * if it failed. */
jv expression_next(struct expression *e);

#endif
