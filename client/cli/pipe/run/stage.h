/* A stage moves messages from a source through a list of steps, one transaction at a time.
 *
 * The cluster rejects whole batches, so a rejection does not tell which message caused it. The stage then
 * aborts and repeats the same number of inputs *carefully*, with a flush after each. When the rejection
 * recurs, the stage notes the message, aborts again, and makes it a dead letter at the next attempt. */
#ifndef CLI_PIPE_RUN_STAGE_H
#define CLI_PIPE_RUN_STAGE_H

#include "client/cli/pipe/run/source.h"
#include "client/cli/pipe/run/writer.h"
#include <jansson.h>

struct pipe_stage {
    struct pipe_instance *pipe;
    struct pipe_steps *steps;
    struct pipe_source source;
    struct pipe_writer writer;
    uint64_t aborts;

    /* The remaining fields are private. */
    struct pipe_counters counters_at_begin;
    uint64_t began_ns;
    size_t inputs;            /* Read in the open transaction. */
    size_t careful_inputs;    /* Still to be processed carefully. */
    json_t *rejections;       /* Maps the id of a message to the error with which its output was rejected. */
    json_t *handled;          /* The ids in `rejections` whose dead letters are in the open transaction. */
    bool has_found_rejection; /* The recorded error has an entry in `rejections`. */
    uint64_t backoff_ms;
    struct bytes part;
};

/* Opens the writer. The caller then opens s->source. */
void pipe_stage_open(struct pipe_stage *s, struct pipe_instance *p, struct pipe_steps *steps);
void pipe_stage_close(struct pipe_stage *s);

/* Begins a transaction. Returns false after an error that ends the pipe. */
bool pipe_stage_begin(struct pipe_stage *s);
/* Returns the next input, or false when it is time to end the transaction. */
bool pipe_stage_next(struct pipe_stage *s, struct pipe_input *input);
/* Runs the steps on a message, and writes its outputs or its dead letter. Messages with the same `origin`
 * must have different keys. */
void pipe_stage_process(struct pipe_stage *s, const struct pipe_message *m, const char *origin);
void pipe_stage_dead_letter(struct pipe_stage *s, const struct pipe_message *m, const char *origin,
                            const char *error);

enum pipe_outcome { PIPE_IDLE, PIPE_COMMITTED, PIPE_FAILED };
/* Commits, or aborts after an error. An error that is still recorded afterwards ends the pipe. */
enum pipe_outcome pipe_stage_end(struct pipe_stage *s);

#endif
