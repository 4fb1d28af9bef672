/* The history of a dead letter, stored in its headers as text that clients of any protocol can read
 * (docs/reference/messages.md). The history has the content of RabbitMQ's x-death header.
 *
 * All functions are pure and may be called on any thread. */
#ifndef PROTO_QUEUE_DEATH_H
#define PROTO_QUEUE_DEATH_H

#include "proto/queue/message.h"

/* One entry of the history (struct death). It is repeated for each pair of queue and reason, newest first. */
#define HEADER_DEATH       "flotilla-death"
#define HEADER_FIRST_DEATH "flotilla-first-death" /* The first entry ever written, in the same format. */
/* Identifies a message without a message-id once it has left its queue: QUEUE:PARTITION:OFFSET:TIMESTAMP, as
 * its consumers saw them there. The worker libraries form the same text from a delivery, as job.id. */
#define HEADER_FIRST_POSITION "flotilla-first-position"
/* These headers describe the latest death. A redrive removes them and keeps the history. */
#define HEADER_DEAD_PREFIX     "flotilla-dead-"
#define HEADER_DEAD_QUEUE      "flotilla-dead-queue"
#define HEADER_DEAD_REASON     "flotilla-dead-reason"
#define HEADER_DEAD_ERROR      "flotilla-dead-error" /* The consumer's error text, if it gave one. */
#define HEADER_DEAD_DELIVERIES "flotilla-dead-deliveries"
/* Only if that queue is attached to a topic: the record that a redrive reopens, as PARTITION:OFFSET. */
#define HEADER_DEAD_POSITION "flotilla-dead-position"
/* This many entries at the front of the history are deaths since the last publish or redrive. */
#define HEADER_DEAD_CHAIN "flotilla-dead-chain"
/* Marks a dead letter that a client has composed, such as a pipe. Without it, a client's message loses the
 * headers of the latest death, so a copy of a dead letter is none. The value is ignored. */
#define HEADER_DEAD_REPORT "flotilla-dead-report"

enum { DEATHS_MAX = 64 /* Limit on the entries of a history. The oldest are dropped. */ };

/* The values are stored in state entries and must not change. */
enum death_reason {
    DEATH_REJECTED = 1,
    DEATH_EXPIRED,
    DEATH_MAXLEN,
    DEATH_DELIVERY_LIMIT,
    DEATH_UNDECODABLE, /* Needs FEATURE_LEVEL_1_1. */
    DEATH_REASON_MAX = DEATH_UNDECODABLE,
};
/* Returns "rejected", "expired", "maxlen", "delivery_limit" or "undecodable"; NULL for an invalid value. */
const char *death_reason_name(enum death_reason reason);
/* Returns the reason with this name, or 0. */
enum death_reason death_reason_parse(const char *name, size_t size);

enum { DEATH_ROUTING_KEYS_MAX = 8 };

struct death {
    char queue[QUEUE_NAME_MAX + 1];
    enum death_reason reason;
    int64_t count;   /* Number of times that the message died in this queue for this reason. */
    int64_t time_ms; /* Time of the first of them. */
    char exchange[QUEUE_NAME_MAX + 1];
    char routing_keys[DEATH_ROUTING_KEYS_MAX][QUEUE_NAME_MAX + 1];
    unsigned routing_key_count;
    int64_t original_ttl_ms; /* MESSAGE_NO_TTL if the message had none. */
};

/* Appends the value of a HEADER_DEATH to `out`. */
void death_encode(const struct death *death, struct bytes *out);
/* Parses the value of a HEADER_DEATH, which any client can have written. Returns false if it is malformed. */
bool death_decode(const void *value, size_t size, struct death *death);
/* Returns the first HEADER_DEAD_QUEUE of a record with HEADER_DEAD_REPORT, or NULL. */
const struct record_header *death_reported_queue(const struct record *record);

#endif
