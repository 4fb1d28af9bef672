/* Reads a topic or a queue in transactions. The inputs of an aborted transaction are returned again. */
#ifndef CLI_PIPE_RUN_SOURCE_H
#define CLI_PIPE_RUN_SOURCE_H

#include "client/cli/pipe/run/instance.h"
#include "flotilla_queues.h"

enum { PIPE_HELD_MAX = 1000 }; /* Limit on a queue's messages in one transaction. */

struct pipe_input {
    struct pipe_message message;
    int32_t partition;
    char origin[PIPE_ORIGIN_SIZE]; /* "PARTITION/OFFSET". */
};

struct pipe_source {
    struct pipe_instance *pipe;
    struct pipe_endpoint from;
    int fd; /* Readable when input has arrived. */

    struct flotilla_consumer *consumer; /* NULL for a queue. */
    struct flotilla_batch *batch;       /* The batch that is being read, or NULL. */

    struct flotilla_receiver *receiver;                 /* NULL for a topic. */
    const struct flotilla_message *held[PIPE_HELD_MAX]; /* Received and not acknowledged. */
    size_t held_count;
    size_t taken; /* The number of held messages that the open transaction has read. */
};

/* Starts to read. The last three arguments apply to a topic, and `cb` may be NULL. */
void pipe_source_open(struct pipe_source *s, struct pipe_instance *p, struct pipe_endpoint from,
                      const char *group, flotilla_rebalance_cb cb, void *data);
void pipe_source_close(struct pipe_source *s); /* Accepts a zeroed struct. */

/* Returns the next input, which is valid until the next call, or false if none arrives within wait_ms. With
 * PIPE_REST_OF_BATCH, it only continues a topic's current batch. */
enum { PIPE_REST_OF_BATCH = -1 };
bool pipe_source_next(struct pipe_source *s, int wait_ms, struct pipe_input *input);
/* Announces the inputs after the current one to the steps, as far as they are known. */
void pipe_source_preview(const struct pipe_source *s, struct pipe_steps *steps);
/* Ends the reading before a commit or an abort. The rest of a batch is delivered again. */
void pipe_source_stop(struct pipe_source *s);
/* Takes the outcome of the transaction. */
void pipe_source_settle(struct pipe_source *s, bool has_committed);
/* Asks the cluster whether this instance has nothing left to read. */
bool pipe_source_is_at_end(struct pipe_source *s);

struct pipe_message pipe_message_of_record(const struct flotilla_record *r);

#endif
