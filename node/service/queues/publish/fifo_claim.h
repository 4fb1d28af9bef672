/* A FIFO topic stores each message in a queue of its own before the fan-out, and that queue's window decides
 * which message is the original for a deduplication id (decision 147). The publisher of a duplicate gets the
 * original back and fans that out again, because the first fan-out may have been interrupted. Internal to the
 * service. */
#ifndef SERVICE_QUEUES_PUBLISH_FIFO_CLAIM_H
#define SERVICE_QUEUES_PUBLISH_FIFO_CLAIM_H

#include "node/session/session.h"
#include "proto/queue/message.h"

struct fifo_message {
    struct record record;
    struct bytes recipients; /* Not owned. See `recipients` in struct placement. */
};

struct fifo_outcome {
    /* 0, an error of publish_result, or ERR_NOT_READY if the caller must place the message again. */
    int status;
    const char *error;
    bool is_duplicate;
    struct fifo_message original; /* After a success. It is valid during the callback. */
};

typedef void (*fifo_claim_cb)(void *data, const struct fifo_outcome *outcome);

/* Copies its arguments. The record must have HEADER_DEDUP_ID. The callback runs once, and never from inside
 * this call. The claim waits for leaders without a limit, and frees itself. */
struct fifo_claim *fifo_claim_start(const struct session *session, const char *vhost, const char *topic,
                                    const struct fifo_message *message, fifo_claim_cb cb, void *data);
/* Prevents the callback. The message may still become the original. */
void fifo_claim_stop(struct fifo_claim *c);

#endif
