/* Records the events of every message of the queue workload, and checks them at the end. A message's body
 * follows from its number. Publishers send each number only once, so every duplicate is the broker's.
 *
 * Any thread may record events. */
#ifndef TESTS_TORTURE_QUEUE_VERIFIER_H
#define TESTS_TORTURE_QUEUE_VERIFIER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { QUEUE_BODY_SIZE = 200 };

enum queue_event {
    QUEUE_SENT,
    QUEUE_CONFIRMED,
    QUEUE_FIRST_DELIVERY, /* A delivery without the redelivered flag. */
    QUEUE_REDELIVERY,
    /* A consumer records a settlement before it sends it, so the broker may not have received it. */
    QUEUE_ACKNOWLEDGED,
    QUEUE_REJECTED,
    QUEUE_DEAD_LETTER, /* The dead-letter queue holds one copy at the end. */
    QUEUE_EVENTS
};

struct queue_verifier {
    uint64_t capacity; /* Numbers are below this limit. */
    _Atomic uint32_t (*events)[QUEUE_EVENTS];
    _Atomic uint64_t altered;
};

struct queue_verdict {
    uint64_t totals[QUEUE_EVENTS];
    /* The violations, in messages. */
    uint64_t lost;           /* Confirmed, but neither acknowledged nor in the dead-letter queue. */
    uint64_t first_twice;    /* Several deliveries lacked the redelivered flag. */
    uint64_t dead_twice;     /* The dead-letter queue holds several copies. */
    uint64_t wrongly_dead;   /* In the dead-letter queue, although no consumer rejected it. */
    uint64_t altered;        /* Received with a body that no publisher sent. */
    uint64_t left;           /* Still in the work queues. */
    uint64_t first_violated; /* The lowest number with one of the first four violations, or UINT64_MAX. */
};

void queue_verifier_init(struct queue_verifier *verifier, uint64_t capacity);
void queue_verifier_close(struct queue_verifier *verifier);

void queue_body(uint64_t number, char body[QUEUE_BODY_SIZE]);
/* Finds the number of a received body. Returns false, and counts a violation, if no such body was sent. */
bool queue_verifier_identify(struct queue_verifier *verifier, const void *body, size_t size,
                             uint64_t *number);
void queue_verifier_record(struct queue_verifier *verifier, uint64_t number, enum queue_event event);

/* `left` is the number of unsettled messages in the work queues after the consumers had time to drain them.
 */
struct queue_verdict queue_verifier_check(const struct queue_verifier *verifier, uint64_t left);
bool queue_verdict_is_clean(const struct queue_verdict *verdict);

#endif
