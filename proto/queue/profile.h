/* What the original brokers disagree on, as one table (docs/reference/managed-objects.md#profiles). The
 * engine reads a queue's profile, and never asks which protocol the queue belongs to. No profile is stored:
 * it follows from the queue's rules, manager and settings. The function is pure and may be called on any
 * thread. */
#ifndef PROTO_QUEUE_PROFILE_H
#define PROTO_QUEUE_PROFILE_H

#include "proto/management.h"

/* The managers that select a profile. */
#define SQS_MANAGER         "sqs"
#define SHARE_GROUP_MANAGER "share-group"

/* The ways in which a delivered message becomes ready again. */
enum return_way {
    RETURN_RETRY,   /* Its consumer has reported a failure. */
    RETURN_RELEASE, /* Its consumer has given it back. */
    RETURN_EXPIRY,  /* Its lease has ended without an outcome, also by an aborted transaction. */
    RETURN_LOSS,    /* Its consumer is gone. */
    RETURN_WAIT,    /* The back-off or the delay after one of these has ended. */
    RETURN_WAYS,
};

/* A release with a delay of 0 is none of those ways: a node gives back a message that has not failed, and it
 * stays at the front. This delay stands for the 0 of a client. */
enum { RELEASE_WITHOUT_DELAY = -2 };

/* From this many deliveries on, a message at the back also follows those of lower priorities. */
enum { DELIVERIES_TO_YIELD_PRIORITY = 3 };

struct queue_profile {
    /* For each way, the number of deliveries from which the message goes to the back. With 0 it never does.
     */
    uint8_t back_after[RETURN_WAYS];
    uint32_t rules;     /* Bits of enum rule: the queue's own, and those that the profile implies. */
    bool forgives_loss; /* A retry and an expiry are always failures, and a release never is. */
    bool
        keeps_active_consumer; /* A consumer with a higher priority does not replace the single active one. */
    bool polls_pass_consumers; /* A single active consumer and a poll do not hold each other up. */
    bool expires_with_leases;  /* For `expires`, a lease alone is no use of the queue. */
    /* Under `drop-head`, a returned message overflows before a waiting consumer gets it, unless the queue
     * ends with that message's consumer. */
    bool drops_returned;
    bool isolates_attempts; /* The limits of attempts.h apply to the consumers of every protocol. */
    bool bars_exhausted;    /* A dead letter that has used up its attempts here may not return. */
};

struct queue_profile queue_profile_of(const struct management *management,
                                      const struct queue_settings *settings);

#endif
