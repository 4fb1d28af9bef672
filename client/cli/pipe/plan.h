/* The checked and compiled form of a pipe's file (docs/reference/pipes.md). */
#ifndef CLI_PIPE_PLAN_H
#define CLI_PIPE_PLAN_H

#include "client/cli/pipe/aggregator.h"
#include "client/cli/pipe/steps.h"
#include "client/cli/schemas/codec.h"
#include "proto/error.h"

struct pipe_plan {
    const char *name; /* Instances with the same name share the work. It is valid as part of a topic name. */
    struct pipe_endpoint from;
    bool starts_at_end; /* Applies to a topic for which the pipe has no committed offset. */
    struct pipe_endpoint dead_letter;
    const struct pipe_endpoint *destinations; /* All endpoints that outputs can have, each once. */
    size_t destination_count;

    struct pipe_steps *steps; /* All steps, or those up to the aggregate step. */
    /* The steps after the aggregate step, or NULL if the pipe has none. */
    struct pipe_steps *final_steps;
    struct aggregate_rules aggregate;

    bool names_schemas;  /* If true, the steps must not run before pipe_plan_bind has succeeded. */
    struct codec *codec; /* NULL before pipe_plan_bind. */
};

/* Reads a file without contacting the cluster. Prints each mistake with its line to stderr, and returns NULL
 * if there was one. */
struct pipe_plan *pipe_plan_load(const char *path);
/* Reads the schemas that the file names, and lets the steps decode values while `client` exists. Returns 0,
 * or a library error whose text has the line in the file. The caller may then repeat the call. */
int pipe_plan_bind(struct pipe_plan *plan, struct flotilla_client *client, int timeout_ms,
                   struct error *error);
void pipe_plan_destroy(struct pipe_plan *plan); /* Accepts NULL. */

#endif
