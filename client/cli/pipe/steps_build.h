/* The interface through which a plan builds its lists of steps. */
#ifndef CLI_PIPE_STEPS_BUILD_H
#define CLI_PIPE_STEPS_BUILD_H

#include "client/cli/pipe/expression.h"
#include "client/cli/pipe/steps.h"
#include "client/cli/schemas/codec.h"
#include "proto/error.h"

enum step_kind {
    STEP_FILTER,
    STEP_TRANSFORM,
    STEP_KEY,
    STEP_SPLIT,
    STEP_TRANSLATE,
    STEP_AGGREGATE,
    STEP_ROUTE,
    STEP_KINDS
};
extern const char *const step_names[STEP_KINDS];

struct translation {
    size_t line;               /* 0 if the step translates nothing. */
    const char *schema, *type; /* See encoder_create. Without a schema, the result is plain JSON. */
    struct encoder *encoder;   /* pipe_steps_bind creates it. */
};

/* The file's `route` becomes one STEP_ROUTE for each of its rules, and `to` becomes one without an
 * expression. A list ends with these or with a STEP_AGGREGATE. */
struct step {
    enum step_kind kind;
    size_t line;
    struct expression *expression;
    const struct pipe_endpoint *to; /* For STEP_ROUTE. It must outlive the list. */
    struct translation translation; /* For STEP_TRANSLATE, and for the matches of a STEP_ROUTE. */
    struct {
        bool by_correlation_id;
        uint32_t fixed_count;            /* 0 if there is none. */
        struct expression *count, *part; /* NULL selects the default. */
    } aggregate;
};

struct pipe_steps *pipe_steps_create(void);
/* Appends a copy of the step, and takes ownership of its expressions. */
void pipe_steps_add(struct pipe_steps *steps, const struct step *step);
/* Lets the steps decode with `codec`, and creates the missing encoders. Returns 0, or a library error and the
 * line of the translation that caused it. */
int pipe_steps_bind(struct pipe_steps *steps, struct codec *codec, size_t *line, struct error *error);
void pipe_steps_destroy(struct pipe_steps *steps); /* Accepts NULL. */

/* Parses a decimal number of parts. Returns 0 unless it is between 1 and UINT32_MAX. */
uint32_t step_parse_count(const char *text);

#endif
