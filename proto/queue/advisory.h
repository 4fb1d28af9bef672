/* The advisories of JetStream consumers (docs/reference/nats.md#advisories). All functions are pure. */
#ifndef PROTO_QUEUE_ADVISORY_H
#define PROTO_QUEUE_ADVISORY_H

#include "proto/bytes.h"

enum advisory_kind {
    ADVISORY_MAX_DELIVERIES,
    ADVISORY_TERMINATED,
    ADVISORY_NAKED,
    ADVISORY_ACKED /* NATS calls it a metric. */,
    ADVISORY_KINDS
};

enum { ADVISORY_SUBJECT_SIZE = 320 };

struct advisory {
    enum advisory_kind kind;
    const char *stream, *queue; /* The names of a topic and of its attached queue. */
    uint64_t queue_id;
    int64_t time_ms;
    uint64_t stream_sequence, consumer_sequence;
    uint32_t deliveries;
    const char *reason; /* May be NULL or empty. It ends at the first byte that is not UTF-8. */
    int64_t held_ms;    /* Of ADVISORY_ACKED. */
};

/* Returns false if the queue is not named STREAM:CONSUMER, and therefore has no advisories. */
bool advisory_subject(const struct advisory *a, char subject[ADVISORY_SUBJECT_SIZE]);
/* Appends the JSON of an advisory that has a subject. */
void advisory_encode(const struct advisory *a, struct bytes *out);
/* Returns true if the pattern names only JetStream's events, and none that is ever sent. */
bool advisory_pattern_is_futile(const char *pattern);
/* Returns true if the pattern matches an advisory for whose storage a message of `stream` waits. `stream` may
 * be "*". */
bool advisory_pattern_takes_moves(const char *pattern, const char *stream);

#endif
