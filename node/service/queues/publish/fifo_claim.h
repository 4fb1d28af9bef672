/* A FIFO topic stores each message in a queue of its own before the fan-out. That queue's window decides
 * which message is the original for a deduplication id, and its offsets are the topic's order (decision 45).
 *
 * An original stays in that queue until its fan-out is complete. A claim first repeats the fan-out of each
 * earlier original of its message group that is still there, one at a time, and the subscribed queues drop
 * the copies that they have. So no copy is sent before all queues have the earlier ones of its group,
 * whichever nodes send them. Internal to the service. */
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
    bool is_delivered; /* The original needs no fan-out. Only its id and its number are then known. */
    bool is_left;      /* After an error: the message is a new original, which a later claim will deliver. */
    struct fifo_message original; /* After a success. It is valid during the callback. */
};

typedef void (*fifo_claim_cb)(void *data, const struct fifo_outcome *outcome);

/* Copies its arguments. The record must have HEADER_DEDUP_ID. The callback runs once, and never from inside
 * this call. After a success, this node's later claims for the group wait until this one is destroyed. */
struct fifo_claim *fifo_claim_start(const struct session *session, const char *vhost, const char *topic,
                                    const struct fifo_message *message, fifo_claim_cb cb, void *data);
/* Prevents the callback, but the message may still be delivered. `is_delivered` reports that every recipient
 * has stored or declined the original. The callback of the claim or of an appender may call this. */
void fifo_claim_destroy(struct fifo_claim *c, bool is_delivered);

#endif
