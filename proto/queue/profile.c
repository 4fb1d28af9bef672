#include "proto/queue/profile.h"

enum { NATIVE, NATIVE_UNLIMITED, CLASSIC, QUORUM, QUORUM_UNLIMITED, SQS, JETSTREAM, PULSAR, SHARE_GROUP };
enum { FRONT = 0 };

/* The order is retry, release, expiry, loss and wait. A release uses no attempt, so with a limit it goes to
 * the back where the default limit would have ended the message. The reference for AMQP is RabbitMQ 4.2.5. */
/* clang-format off */
static const struct queue_profile profiles[] = {
    [NATIVE]           = {.back_after = {10,    10,    10,    10,    10},
                          .isolates_attempts = true},
    [NATIVE_UNLIMITED] = {.back_after = {3,     3,     3,     3,     3}},
    [CLASSIC]          = {.back_after = {FRONT, FRONT, FRONT, FRONT, FRONT},
                          .bars_exhausted = true, .keeps_active_consumer = true, .polls_pass_consumers = true,
                          .expires_with_leases = true, .drops_returned = true},
    [QUORUM]           = {.back_after = {FRONT, 21,    FRONT, FRONT, 21},
                          .bars_exhausted = true, .rules = RULE_REDELIVERS_IN_ORDER},
    [QUORUM_UNLIMITED] = {.back_after = {1,     1,     3,     FRONT, 3},
                          .bars_exhausted = true, .rules = RULE_REDELIVERS_IN_ORDER},
    [SQS]              = {.back_after = {3,     3,     3,     3,     3}},
    [JETSTREAM]        = {.back_after = {FRONT, FRONT, FRONT, FRONT, FRONT}},
    [PULSAR]           = {.back_after = {FRONT, FRONT, FRONT, FRONT, FRONT},
                          .forgives_loss = true},
    [SHARE_GROUP]      = {.back_after = {FRONT, FRONT, FRONT, FRONT, FRONT}},
};
/* clang-format on */

/* Numbered deliveries come first: a range has one field for that number and for its place at the back. */
static unsigned decode(const struct management *m, const struct queue_settings *s)
{
    const bool is_unlimited = s->max_attempts == QUEUE_NO_LIMIT;
    if ((m->rules & RULE_NUMBERS_DELIVERIES) != 0)
        return JETSTREAM;
    if ((m->rules & RULE_FORGIVES_DISCONNECTS) != 0)
        return PULSAR;
    if (s->amqp_type == AMQP_TYPE_CLASSIC)
        return CLASSIC;
    if (s->amqp_type != AMQP_TYPE_NONE)
        return is_unlimited ? QUORUM_UNLIMITED : QUORUM;
    if (management_is_by(m, SQS_MANAGER))
        return SQS;
    if (management_is_by(m, SHARE_GROUP_MANAGER))
        return SHARE_GROUP;
    return is_unlimited ? NATIVE_UNLIMITED : NATIVE;
}

struct queue_profile queue_profile_of(const struct management *m, const struct queue_settings *s)
{
    struct queue_profile profile = profiles[decode(m, s)];
    if (s->key_affinity != KEY_AFFINITY_NONE) /* See rules_conflict. */
        profile.rules &= ~(uint32_t)RULE_REDELIVERS_IN_ORDER;
    /* A document of definitions can combine the rules of several profiles. */
    profile.rules |= m->rules;
    profile.forgives_loss |= (m->rules & RULE_FORGIVES_DISCONNECTS) != 0;
    return profile;
}
