#include "node/queue/routing/declined.h"

#include "node/cluster/metadata/queues/policies.h"
#include "node/security/access_policy.h"
#include <string.h>

bool declined_are_kept(const struct queue_meta *q)
{
    if (queue_name_is_internal(q->name))
        return false;
    if (q->storage == QUEUE_TRANSIENT || q->settings.auto_delete || q->owner.session_id != 0)
        return declined_follow_settings(q);
    const struct policy_subject subject = queue_policy_subject(q);
    return q->settings.dead_letter != DEAD_LETTER_DROP || q->storage == QUEUE_STREAM ||
           policy_is_amqp_default(&subject, "dead-letter");
}

bool declined_follow_settings(const struct queue_meta *q)
{
    return q->settings.dead_letter != DEAD_LETTER_DROP &&
           q->settings.dead_letter_on != DEAD_LETTER_ON_EXHAUSTED;
}

bool dead_letters_are_withheld(struct forwarding_guard guard, const struct queue_meta *source,
                               const struct queue_meta *target)
{
    struct forwarding own = {source->dead_letter_author, source->vhost, source, .to_queue = target},
                      inherited = own;
    inherited.author = policy_author(source->policy);
    /* A denial of a team also stops the dead letters that have no author. */
    return (guard.stops != NULL && guard.stops(guard.data, &own)) || guard_stops(guard, &inherited);
}

static bool passes_messages_on(const struct queue_settings *s)
{
    const bool overflows = s->overflow != OVERFLOW_REJECT_PUBLISH &&
                           (s->max_length != QUEUE_NO_LIMIT || s->max_bytes != QUEUE_NO_LIMIT);
    return (s->ttl_ms != QUEUE_NO_LIMIT || overflows) && s->dead_letter_on == DEAD_LETTER_ON_ALL &&
           (s->dead_letter == DEAD_LETTER_EXCHANGE || s->dead_letter_queue != NULL);
}

/* The policies cannot know the client of a dead letter, so only their denials for clients with TLS apply. */
bool declined_may_enter(struct forwarding_guard guard, const struct queue_meta *q,
                        const struct queue_meta *target)
{
    return target != q && !queue_name_is_internal(target->name) && !passes_messages_on(&target->settings) &&
           (policy_rules_denied(q->access_rules, true) & 1u << ACL_READ) == 0 &&
           (policy_rules_denied(target->access_rules, true) & 1u << ACL_WRITE) == 0 &&
           policy_rules_admit(target->redrive_rules, q->name) && !dead_letters_are_withheld(guard, q, target);
}

static bool have_same_user(const struct queue_meta *a, const struct queue_meta *b)
{
    return a->user == b->user || (a->user != NULL && b->user != NULL && strcmp(a->user, b->user) == 0);
}

struct keeper declined_keeper(const struct metadata *m, struct forwarding_guard guard,
                              const struct queue_meta *q)
{
    struct keeper k = {0};
    if (q->settings.dead_letter == DEAD_LETTER_QUEUE && declined_follow_settings(q)) {
        queue_dead_letter_name(q->name, &q->settings, k.name);
        k.queue = metadata_queue(m, q->vhost, k.name);
        k.is_missing = k.queue == NULL;
        if (k.is_missing || declined_may_enter(guard, q, k.queue))
            return k;
    }

    /* The settings do not lead here, so nobody has needed the right to write to another user's queue. */
    queue_dead_letter_name(q->name, &(struct queue_settings){0}, k.name);
    k.queue = metadata_queue(m, q->vhost, k.name);
    k.is_missing = k.queue == NULL;
    if (!k.is_missing && !(have_same_user(q, k.queue) && declined_may_enter(guard, q, k.queue)))
        k.queue = NULL;
    return k;
}
