/* Turns the copies that subscribers decline into their dead letters (node/queue/routing/declined.h). Each
 * letter is a further target of the placement, so the publish is confirmed only when that is stored. */
#include "node/service/queues/publish/placement_internal.h"

#include "node/env/sabotage.h"
#include "node/queue/routing/declined.h"
#include "node/service/forwarding.h"
#include "node/service/queues/publish/fan_out.h"

/* A denial must keep the message from the queue's owner. The other errors are about the message's form. */
static bool is_about_message(int status)
{
    return status == ERR_TOO_LARGE || status == ERR_CONTRACT_VIOLATED || status == ERR_INVALID_ARGUMENT ||
           status == ERR_UNSUPPORTED || status == ERR_LIMIT_REACHED;
}

static struct decline *declines_of(const struct placer *p)
{
    return (struct decline *)p->declines.data;
}

static const char *reason_of(const struct placer *p, const struct decline *d)
{
    return (const char *)p->reasons.data + d->reason;
}

void attempt_owe_letter(struct placement_attempt *a, int status, const struct subscription *wrapped_for)
{
    struct decline *d = &declines_of(a->placer)[a->placement->decline_count - 1];
    d->cause = is_about_message(status) ? status : 0;
    d->wrapped_for = wrapped_for;
}

/* ---- the letter ---- */

/* `is_routed` is true if the letter passes the queue's dead-letter exchange. */
static const struct record *compose(struct placer *p, const struct placement *placement,
                                    const struct record *record, const struct decline *d, bool is_routed)
{
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(p->router), d->queue_id);
    const struct slice envelope = is_routed ? envelope_of(&q->settings, p->envelope) : slice_none();
    const struct departure departure = {
        .reason = DEATH_REJECTED, .time_ms = record->timestamp_ms, .error = reason_of(p, d)};
    letter_compose(&p->letter, &(struct letter_input){.record = record,
                                                      .departure = &departure,
                                                      .queue = q->name,
                                                      .envelope = &envelope,
                                                      .bcc = placement->bcc,
                                                      .target = LETTER_TO_TOPIC});
    return &p->letter.record;
}

const struct record *placer_letter_for(struct placer *p, const struct placement *placement,
                                       const struct append_target *target, const struct record *record)
{
    const struct decline *d = &placement->declines[target->letter.decline];
    if (target->letter.scopes_id)
        record = fan_out_redriven_id(p->fan_out, record,
                                     metadata_queue_by_id(router_metadata(p->router), d->queue_id)->name);
    return compose(p, placement, record, d, target->letter.is_routed);
}

/* ---- its targets ---- */

struct keeping {
    struct placement_attempt *attempt;
    uint32_t index; /* Of the decline. */
    const struct queue_meta *queue;
    struct forwarding_guard guard;
    struct route_request request; /* For the letter. */
};

/* Composes the letter, and describes it in `k->request`. */
static void prepare(struct keeping *k, bool is_routed)
{
    struct placement_attempt *a = k->attempt;
    struct placer *p = a->placer;
    const struct decline *d = &declines_of(p)[k->index];
    const struct record *letter = compose(p, a->placement, &a->placement->record, d, is_routed);
    k->request =
        (struct route_request){.env = a->request.env,
                               .metadata = a->metadata,
                               .origin = FROM_DECLINE,
                               .spread = attempt_spread,
                               .data = a,
                               .input = {k->queue->vhost, p->letter.exchange, p->letter.routing_keys,
                                         p->letter.routing_key_count, .record = letter},
                               .record = letter,
                               .size = a->placement->size -
                                       batch_record_size_bound(0, 0, a->placement->record.headers,
                                                               a->placement->record.header_count) +
                                       batch_record_size_bound(0, 0, letter->headers, letter->header_count),
                               .time_ms = a->request.time_ms};
    if (d->wrapped_for != NULL)
        k->request.size += fan_out_envelope_bytes(a, d->wrapped_for);
}

static bool add_letter(struct keeping *k, const struct route_target *routed, bool is_routed)
{
    struct placement_attempt *a = k->attempt;
    if (attempt_add_target(a, routed) != 0)
        return false;
    struct bytes *targets = &a->placer->targets;
    struct append_target *target = (struct append_target *)(targets->data + targets->size) - 1;
    target->letter = (struct declined_letter){
        true, is_routed,
        routed->dedup_window_ms > 0 && routed->id_check != ID_CHECK_KEY && routed->id_check != ID_CHECK_JOB,
        k->index};
    target->wrapped_for = declines_of(a->placer)[k->index].wrapped_for;
    target->envelope_bytes = k->request.size > a->placement->size ? k->request.size - a->placement->size : 0;
    a->placement->envelope_bytes += target->envelope_bytes;
    a->placement->letter_count++;
    return true;
}

/* Returns true if a queue behind the dead-letter exchange takes the letter. */
static bool route_letter(struct keeping *k)
{
    struct placement_attempt *a = k->attempt;
    struct route_result *route = &a->placer->letter_route;
    prepare(k, true);
    route->walk.guard = k->guard;
    (void)route_message(route, &k->request); /* An error leaves no target. */
    a->placement->routing_cost += route->walk.cost;

    bool is_taken = false;
    for (const struct route_target *t = route->targets; t < route->targets + route->count; t++)
        is_taken |= declined_may_enter(k->guard, k->queue, t->queue) && add_letter(k, t, true);
    return is_taken;
}

/* Returns true if the keeper takes the letter, or will once it exists. */
static bool send_to_keeper(struct keeping *k)
{
    struct placement_attempt *a = k->attempt;
    const struct keeper keeper = declined_keeper(a->metadata, k->guard, k->queue);
    if (keeper.is_missing) {
        const struct id_map *errors = a->history->inbox_errors;
        if (errors != NULL && id_map_find(errors, subscriber_owner(a->session, k->queue)) != NULL)
            return false;
        a->placement->lacks_keeper = k->queue;
        return true;
    }
    if (keeper.queue == NULL)
        return false;

    prepare(k, false);
    /* In a queue that others share, the key would make the letters of two queues one. */
    if (k->queue->settings.dead_letter_queue == NULL) {
        k->request.has_idempotency_key = a->request.has_idempotency_key;
        k->request.key_scope = a->request.key_scope;
    }
    const struct route_target routed = route_to_queue(&k->request, keeper.queue, 0);
    return add_letter(k, &routed, false);
}

static bool keep(struct placement_attempt *a, uint32_t index, const struct queue_meta *q)
{
    struct keeping k = {a, index, q, .guard = forwarding_guard_of(a->session->service)};
    if (env_sabotaged(a->request.env, SABOTAGE_DECLINED_DROPPED))
        return true;
    const bool has_exchange = q->settings.dead_letter == DEAD_LETTER_EXCHANGE && declined_follow_settings(q);
    return (has_exchange && route_letter(&k)) || send_to_keeper(&k);
}

int attempt_keep_declined(struct placement_attempt *a)
{
    struct placer *p = a->placer;
    const struct decline *own_dropped = NULL;
    bool is_anywhere = p->targets.size > 0 || a->placement->lacks_held_queue != NULL;
    for (uint32_t i = 0; i < a->placement->decline_count; i++) {
        struct decline *d = &declines_of(p)[i];
        const struct queue_meta *q = metadata_queue_by_id(a->metadata, d->queue_id);
        if (d->cause == 0)
            continue;
        d->is_kept = declined_are_kept(q) && keep(a, i, q);
        is_anywhere |= d->is_kept;
        if (d->is_kept || !attempt_owns(a, q))
            continue;
        if (declined_are_kept(q))
            return attempt_reject(a, d->cause,
                                  "%s; its dead-letter queue cannot be created, or does not take the message",
                                  reason_of(p, d));
        own_dropped = d;
    }
    return is_anywhere || own_dropped == NULL
               ? 0
               : attempt_reject(a, own_dropped->cause, "%s", reason_of(p, own_dropped));
}
