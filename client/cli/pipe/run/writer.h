/* Writes to topics and queues in transactions. Queues are not transactional: their messages are confirmed
 * before the commit, and stay after an abort. */
#ifndef CLI_PIPE_RUN_WRITER_H
#define CLI_PIPE_RUN_WRITER_H

#include "client/cli/pipe/run/instance.h"
#include "flotilla_queues.h"

struct pipe_writer {
    struct pipe_instance *pipe;
    struct flotilla_producer *producer;
    struct flotilla_sender *sender;
    /* While the caller sets this, each message for a queue is confirmed singly, and waits if that is full. */
    bool is_careful;
    bool is_rejected; /* The recorded error is about the content of a message. */
};

void pipe_writer_open(struct pipe_writer *w, struct pipe_instance *p);
void pipe_writer_close(struct pipe_writer *w); /* Aborts an open transaction. Accepts a zeroed struct. */

/* Begins a transaction that includes the offsets of `consumer`, which may be NULL. */
void pipe_writer_begin(struct pipe_writer *w, struct flotilla_consumer *consumer);
void pipe_writer_put(struct pipe_writer *w, const struct pipe_endpoint *to, const struct pipe_message *m);
void pipe_writer_produce(struct pipe_writer *w, const char *topic, int32_t partition,
                         const struct pipe_message *m);
/* Waits until the cluster has stored or rejected every message. */
void pipe_writer_flush(struct pipe_writer *w);
void pipe_writer_commit(struct pipe_writer *w);
/* Aborts the transaction, and replaces the recorded error with the result of the abort. */
void pipe_writer_abort(struct pipe_writer *w);

#endif
