/* Turns the verdicts of routing (node/queue/routing/route.h) into appends, and adds what needs a session: the
 * rights to subjects, transactions and contracts. */
#include "node/service/queues/publish/placement_internal.h"

#include "node/service/data/admission.h"
#include "node/service/queues/publish/publish_check.h"

/* Messages without a key go to one partition for a loop iteration, or until they fill this many bytes. */
enum { STICKY_BYTES = 64 * 1024 };

/* The choice is random, because a counter would send a client that alternates between two queues to the same
 * partitions forever. */
uint32_t attempt_spread(void *attempt)
{
    struct placer *p = ((struct placement_attempt *)attempt)->placer;
    uint64_t now_ns = env_now_ns(p->router->env);
    if (p->sticky_ns != now_ns || p->sticky_bytes >= STICKY_BYTES) {
        p->sticky = (uint32_t)env_random(p->router->env);
        p->sticky_ns = now_ns;
        p->sticky_bytes = 0;
    }
    return p->sticky;
}

int attempt_explain(struct placement_attempt *a, const struct route_target *routed,
                    const struct topic_meta *topic)
{
    return route_explain(&a->request, routed, topic, &a->placer->error);
}

int attempt_fit_to_topic(struct placement_attempt *a, const struct topic_meta *topic,
                         struct append_target *target)
{
    target->max_batch_bytes = topic->config.max_message_bytes;
    target->is_for_all_queues = true;
    if (a->history->is_transactional &&
        (target->dedup_window_ms > 0 || !stream_conditions_are_empty(&target->conditions)))
        return attempt_reject(
            a, ERR_INVALID_ARGUMENT,
            "a topic checks neither ids nor conditions within a transaction; send the message outside it");

    return admission_authorize_subjects(a->session, topic, &a->placement->record,
                                        a->publication->topic.is_captured, &a->placer->error);
}

int attempt_add_contract(struct placement_attempt *a, const struct contract_owner *owner)
{
    bytes_append(&a->placer->contracts, owner, sizeof *owner);
    a->placement->contracts = (const struct contract_owner *)a->placer->contracts.data;
    a->placement->contract_count++;
    const char *violation = verdict_violation(a->history->verdict, owner);
    return violation != NULL ? attempt_reject(a, ERR_CONTRACT_VIOLATED, "%s", violation) : 0;
}

int attempt_add_target(struct placement_attempt *a, const struct route_target *routed)
{
    const struct queue_meta *q = routed->queue;
    if (routed->verdict == ROUTE_REJECT)
        return attempt_explain(a, routed, NULL);
    if (routed->verdict == ROUTE_WAIT && a->history->inbox_errors != NULL &&
        a->placement->is_for_subscribers) {
        const char *error = id_map_find(a->history->inbox_errors, subscriber_owner(a->session, q));
        if (error != NULL)
            return attempt_reject(a, ERR_LIMIT_REACHED, "queue '%s' cannot get an inbox: %s", q->name, error);
    }
    if (a->publication->needs_priorities && q->settings.priorities <= 1)
        return attempt_reject(
            a, ERR_INVALID_ARGUMENT,
            "queue '%s' has no priorities; create it with the setting priorities, or omit priority", q->name);
    bool is_attached = q->storage == QUEUE_ATTACHED;
    struct append_target target = {.log_id = routed->log_id,
                                   .queue_id = q->id,
                                   .partition = is_attached ? 0 : routed->partition,
                                   .first_offset = is_attached ? INBOX_FIRST_OFFSET : 0,
                                   .max_batch_bytes = BATCH_MAX_SIZE,
                                   .delay_ms = routed->delay_ms,
                                   .is_exchange_delay = routed->is_exchange_delay,
                                   .dedup_window_ms = routed->dedup_window_ms,
                                   .id_check = routed->id_check,
                                   .is_screened = queue_settings_screen_publishes(&q->settings)};
    int status = q->storage == QUEUE_STREAM
                     ? attempt_fit_to_topic(a, metadata_topic_by_id(a->metadata, q->topic_id), &target)
                     : 0;
    struct contract_owner owner;
    if (status == 0 && routed->checks_contract && contract_of_queue(a->metadata, q, &owner))
        status = attempt_add_contract(a, &owner);
    if (status != 0)
        return status;
    if (routed->verdict == ROUTE_WAIT)
        a->placement->lacks_inbox = q;
    bytes_append(&a->placer->targets, &target, sizeof target);
    return 0;
}

int attempt_add_queue(struct placement_attempt *a, const struct queue_meta *q)
{
    a->request.permits = NULL;
    a->request.size = a->placement->size;
    const struct route_target routed = route_to_queue(&a->request, q, a->exchange_delay_ms);
    return attempt_add_target(a, &routed);
}
