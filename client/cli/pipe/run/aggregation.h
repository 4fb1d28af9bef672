/* The second stage of a pipe with an aggregate step (docs/decisions/0051-pipes-are-clients.md).
 *
 * Each assigned partition of the parts topic has an aggregator, whose state is in the same partition of the
 * state topic. The state changes only through a consumed record, and commits together with that record's
 * offset. An instance that has lost the partition cannot commit the offset, so it cannot change the state. */
#ifndef CLI_PIPE_RUN_AGGREGATION_H
#define CLI_PIPE_RUN_AGGREGATION_H

#include "client/cli/pipe/run/stage.h"
#include "client/cli/pipe/run/watermark.h"

struct pipe_aggregation {
    struct pipe_stage stage;

    /* The remaining fields are private. */
    struct pipe_shard *shards; /* One for each partition. */
    struct pipe_input input;   /* The record that is being applied. */
    struct bytes tick;
    struct pipe_watermark watermark;
    int64_t drained_ms; /* When all parts were first found to be applied, or 0. */
};

struct pipe_aggregation *pipe_aggregation_create(struct pipe_instance *p);
void pipe_aggregation_destroy(struct pipe_aggregation *a); /* Accepts NULL. */

/* Runs one transaction. */
enum pipe_outcome pipe_aggregation_transact(struct pipe_aggregation *a);
/* Returns true if all parts and all timeouts that are due have been applied. */
bool pipe_aggregation_is_at_end(struct pipe_aggregation *a);
size_t pipe_aggregation_open_count(const struct pipe_aggregation *a);

#endif
