#include "node/queue/leader/delivery/dispatch.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/delivery/affinity.h"
#include "node/queue/leader/delivery/holders.h"
#include "node/queue/leader/delivery/leases.h"
#include "node/queue/leader/delivery/rate.h"
#include "node/queue/leader/delivery/replay.h"
#include "node/queue/leader/delivery/search.h"
#include "node/queue/leader/delivery/suspects.h"
#include "node/queue/leader/delivery/takes.h"
#include "node/queue/leader/marks.h"
#include "node/queue/leader/stats.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/totals.h"
#include "proto/util/units.h"

enum {
    /* Holders take single messages in turn, unless each of them can get a run of at least this length. */
    RUN_MIN = 16,
    RUN_MAX = 256,
    IDLE_SEARCH_MAX = 64,
    CONGESTION_WAIT_MS = 5000, /* A consumer that has stopped reading must not stop the others for longer. */
};

/* ---- deliveries ---- */

static void end_delivery(struct served_queue *q, struct holder *h)
{
    if (h->delivery != NULL)
        outputs_push(&q->leader->outputs, h->delivery);
    h->delivery = NULL;
    list_remove(&h->delivering);
}

static struct output *delivery_for(struct served_queue *q, struct holder *h)
{
    if (h->delivery == NULL) {
        struct recipient to = holder_recipient(q, h);
        h->delivery = output_create(&to, FLOTILLA__QUEUE_FRAME__BODY_DELIVER);
        list_push(&q->holders->delivering, &h->delivering);
    }
    return h->delivery;
}

static void await_capacity(struct served_queue *q)
{
    q->is_waiting = true;
    leader_wake_in(q->leader, OUTPUTS_RETRY_MS * NS_PER_MS);
}

bool dispatch_has_capacity(struct served_queue *q, uint32_t node_id)
{
    if (outputs_may_reach(&q->leader->outputs, node_id) && outputs_have_room(&q->leader->outputs))
        return true;
    await_capacity(q);
    return false;
}

/* Sends the leases that the router has not received. */
static void resend(struct served_queue *q, struct holder *h)
{
    const struct range *unsent;
    while ((unsent = range_set_from(&h->unsent, 0)) != NULL && dispatch_has_capacity(q, h->id.node_id)) {
        int64_t offset = unsent->first;
        struct cached_record record;
        enum read_result result = served_queue_read(q, offset, &record);
        if (result == READ_LATER)
            break;
        const struct range *r = range_set_at(&q->state->open, offset);
        if (r != NULL && r->state == MESSAGE_LEASED && holder_id_compare(&r->holder, &h->id) == 0) {
            if (result != READ_DONE) {
                totals_remove(q, offset, offset + 1, totals_rule_of_read(q, offset, result));
            } else {
                output_add_record(delivery_for(q, h), &record, r);
                h->delivery->is_repeated = true;
                if (output_is_full(h->delivery))
                    end_delivery(q, h);
            }
        }
        range_set_remove(&h->unsent, offset, offset + 1);
    }
    end_delivery(q, h);
    if (h->unsent.count == 0) {
        list_remove(&h->resending);
        holder_update(q, h);
    }
}

/* ---- leasing ---- */

/* Returns the number of further leases that max-in-flight allows. */
static uint64_t in_flight_allowance(const struct served_queue *q)
{
    if (q->settings.max_in_flight == QUEUE_NO_LIMIT || served_queue_has(q, RULE_LIMITS_UNSETTLED) ||
        env_sabotaged(q->leader->log->env, SABOTAGE_IN_FLIGHT_UNLIMITED))
        return UINT32_MAX;
    return (uint64_t)max_i64(0,
                             q->settings.max_in_flight - (int64_t)q->state->open.messages_in[MESSAGE_LEASED]);
}

/* Under RULE_LIMITS_UNSETTLED, a message keeps its place under max-in-flight until it is settled. Only the
 * records at a cursor need a new place, so the limit never prevents a redelivery. */
static uint64_t pending_allowance(const struct served_queue *q, const struct run *run)
{
    const struct range_set *open = &q->state->open;
    if (run->is_open || !served_queue_has(q, RULE_LIMITS_UNSETTLED) ||
        q->settings.max_in_flight == QUEUE_NO_LIMIT ||
        env_sabotaged(q->leader->log->env, SABOTAGE_WAITING_NOT_PENDING))
        return UINT32_MAX;
    return (uint64_t)max_i64(0, q->settings.max_in_flight -
                                    (int64_t)(open->messages - open->messages_in[MESSAGE_MOVING]));
}

static uint64_t allowance(const struct served_queue *q)
{
    uint64_t by_rate = rate_allowance(q), by_leases = in_flight_allowance(q);
    return by_rate < by_leases ? by_rate : by_leases;
}

static bool is_paused(const struct served_queue *q)
{
    return q->settings.paused != QUEUE_RUNNING || (q->state->flags & QUEUE_TRIPPED) != 0;
}

bool dispatch_may_add_lease(const struct served_queue *q)
{
    return in_flight_allowance(q) > 0;
}

/* Returned messages precede the backlog unless they are at the back, but do not interrupt a key's run. */
static bool find_run(struct served_queue *q, const struct range *after, bool is_visibility, struct run *run)
{
    return (is_visibility && after == NULL && backlog_find_returned(q, false, run)) ||
           backlog_find(q, after, run) || (is_visibility && backlog_find_returned(q, true, run));
}

static bool may_lease(struct served_queue *q)
{
    return !is_paused(q) && !owner_awaits_predecessor(q) && !timer_is_reapplying(q) &&
           in_flight_allowance(q) > 0;
}

static bool may_lease_run(struct served_queue *q, const struct run *run)
{
    if (pending_allowance(q, run) == 0 || !replay_allows(q, run))
        return false;
    if (rate_allowance(q) > 0)
        return true;
    rate_await(q, run->range.level);
    return false;
}

/* Returns true if it has delayed the run's first message. Unlike a back-off, that does not block its key. */
static bool restore_delay(struct served_queue *q, const struct run *run)
{
    if (!timer_is_premature(q, &run->record.facts))
        return false;
    struct range range = range_in_state(&run->range, run->range.first, run->range.first + 1, MESSAGE_DELAYED);
    range.time_ms = run->record.facts.due_ms;
    range.affinity_hash = 0;
    PLAN(q, OPERATION_PUT, .range = range);
    plan_checkpoint(&q->leader->plan);
    leader_wake_at(q->leader, range.time_ms);
    return true;
}

/* Returns true if the run has become a dead letter, or has changed otherwise. */
static bool ends_instead(struct served_queue *q, const struct run *run)
{
    return run->is_open && (leases_end_grace(q, run->range.first) ||
                            leases_end_exhausted(q, run->range.first) || restore_delay(q, run));
}

bool dispatch_peek(struct served_queue *q, const struct range *after, bool is_visibility, struct run *run)
{
    return may_lease(q) && find_run(q, after, is_visibility, run) &&
           (affinity_allows_take(q, run) || search_find_for_take(q, run)) && may_lease_run(q, run);
}

bool dispatch_find(struct served_queue *q, const struct range *after, bool is_visibility, struct run *run)
{
    while (dispatch_peek(q, after, is_visibility, run)) {
        if (affinity_lacks_keys(q, run)) {
            if (!affinity_record_keys(q))
                break;
        } else if (!ends_instead(q, run)) {
            return true;
        }
    }
    return false;
}

/* Works like search_find, but only if the queue may lease the message now. */
static struct holder *find_for(struct served_queue *q, struct holder *h, bool may_redirect, struct run *run)
{
    struct holder *target;
    while (may_lease(q) && (target = search_find(q, h, may_redirect, run)) != NULL && may_lease_run(q, run)) {
        if (affinity_lacks_keys(q, run)) {
            if (!affinity_record_keys(q))
                break;
        } else if (!ends_instead(q, run)) {
            return target;
        }
    }
    return NULL;
}

static struct credit *usable_credit(struct holder *h)
{
    if (h->poll.is_pending && credit_is_left(&h->poll.credit))
        return &h->poll.credit;
    return credit_is_left(&h->credit) ? &h->credit : NULL;
}

struct range dispatch_lease(struct served_queue *q, const struct lease_terms *terms, struct credit *credit,
                            struct output *delivery, struct run *run, uint64_t limit)
{
    struct range lease = range_in_state(&run->range, run->range.first, run->range.end, MESSAGE_LEASED);
    lease.deliveries += lease.deliveries < UINT32_MAX;
    lease.holder = terms->holder;
    lease.affinity_hash = affinity_key(q, &run->record);
    lease.is_visibility = terms->is_visibility;
    lease.duration_ms = terms->duration_ms;
    suspects_set_worker(q, &lease, terms->worker);
    lease.time_ms = terms->has_deadline ? time_after(q->leader->now_ms, terms->duration_ms) : 0;
    if (served_queue_has(q, RULE_NUMBERS_DELIVERIES) ? lease.deliveries == 1
                                                     : served_queue_has(q, RULE_REDELIVERS_IN_ORDER))
        lease.sequence_base = stats_delivered(q) + 1 - (uint64_t)lease.first;

    limit = min_u64(run->record.facts.ends_key ? 1 : limit, min_u64(allowance(q), pending_allowance(q, run)));
    do {
        output_add_record(delivery, &run->record, &lease);
        credit->messages--;
        credit->bytes -= (int64_t)run->record.encoded.size;
        replay_note_lease(q, run);
        run_add(q, run);
    } while (range_count(&run->range) < limit && credit_is_left(credit) && !output_is_full(delivery) &&
             run_find_more(q, run) && !backlog_is_stale(q, &run->record) && replay_allows(q, run) &&
             affinity_key(q, &run->record) == lease.affinity_hash && !run->record.facts.ends_key &&
             !timer_is_premature(q, &run->record.facts));
    run_take(q, run);
    lease.end = run->range.end;
    PLAN(q, OPERATION_PUT, .range = lease);
    served_queue_count_deliveries(q, TOTAL_LEASED, range_count(&lease));
    marks_note_lease(q, &lease);

    rate_charge(q, range_count(&lease));
    if (lease.time_ms != 0)
        leader_wake_at(q->leader, lease.time_ms);
    return lease;
}

/* Leases at most `limit` messages of the run, and returns their number. */
static uint64_t lease_run(struct served_queue *q, struct holder *h, struct run *run, uint64_t limit)
{
    const struct lease_terms terms = {h->id, h->lease_ms > 0, .duration_ms = h->lease_ms};
    struct credit *credit = usable_credit(h);
    bool is_pull = credit == &h->poll.credit && !h->poll.is_prefetch;
    uint64_t allowed = !h->isolates_attempts ? UINT64_MAX
                       : is_pull             ? suspects_pull_allowance(q, credit, &run->range)
                                             : suspects_holder_allowance(q, h, &run->range);
    if (allowed == 0)
        return 0;
    const bool ends_key = run->record.facts.ends_key;
    struct range lease =
        dispatch_lease(q, &terms, credit, delivery_for(q, h), run, allowed < limit ? allowed : limit);
    if (h->isolates_attempts && is_pull)
        suspects_add_to_pull(q, credit, &lease);
    else if (h->isolates_attempts)
        suspects_add_to_holder(q, h, &lease);
    h->awaited_until_ns = env_now_ns(q->leader->log->env) + CONGESTION_WAIT_MS * NS_PER_MS;
    affinity_note_lease(q, h, &lease);
    search_note_lease(q, h->search, &lease);
    if (ends_key)
        affinity_end_key(q, h, lease.affinity_hash);
    if (output_is_full(h->delivery))
        end_delivery(q, h);
    return range_count(&lease);
}

/* Returns the number of messages that a holder gets in one turn. */
static uint64_t share_per_turn(const struct served_queue *q)
{
    const struct queue_state *s = q->state;
    size_t holders = q->holders->eligible.count;
    if (holders <= 1)
        return UINT64_MAX;
    const int64_t end = served_queue_end(q);
    uint64_t available =
        (uint64_t)(end - s->passed - served_queue_skips_ahead(q, end)) + s->open.messages_in[MESSAGE_READY];
    uint64_t share = (available < allowance(q) ? available : allowance(q)) / holders;
    if (share < RUN_MIN || q->filter != NULL ||
        q->settings.ordered_by_key) /* `available` may be far too high. */
        return 1;
    return share < RUN_MAX ? share : RUN_MAX;
}

/* A last attempt waits for its consumer's other messages, so it prefers a holder without any. */
static struct holder *prefer_idle(const struct served_queue *q, struct holder *first, const struct run *run)
{
    const struct sorted_set *eligible = &q->holders->eligible;
    if (!first->isolates_attempts || !suspects_is_alone(q, &run->range) || affinity_key(q, &run->record) != 0)
        return first;
    for (size_t i = 0; i < eligible->count && i < IDLE_SEARCH_MAX; i++) {
        struct holder *h = eligible->items[i];
        if (h->priority == first->priority && h->search == first->search && leases_of(q, &h->id, 0) == NULL)
            return h;
    }
    return first;
}

/* Returns a holder above this priority that only its bytes in transit keep from taking a message, or NULL. */
static struct holder *find_congested(struct served_queue *q, int32_t priority)
{
    const struct holders *hs = q->holders;
    if (!served_queue_has(q, RULE_AWAITS_BEST_CONSUMER) || priority >= hs->best_priority ||
        hs->affinity != KEY_AFFINITY_NONE)
        return NULL;
    const uint64_t now_ns = env_now_ns(q->leader->log->env);
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder *h = hs->all.items[i];
        if (h->priority > priority && h->credit.messages > 0 && now_ns < h->awaited_until_ns &&
            holder_may_lease(q, h) &&
            (h->credit.bytes <= 0 || !outputs_may_reach(&q->leader->outputs, h->id.node_id))) {
            leader_wake_in(q->leader, h->awaited_until_ns - now_ns);
            return h;
        }
    }
    return NULL;
}

static void lease_messages(struct served_queue *q)
{
    struct holders *hs = q->holders;
    uint64_t share = share_per_turn(q), taken = 0;
    struct holder *next, *served = NULL;
    int32_t priority = INT32_MAX; /* The holders up to this priority and turn have found no message. */
    uint64_t turn = 0;
    bool lacks_capacity = false;
    struct holder *congested = NULL;
    int32_t congested_above = INT32_MAX;
    while ((next = holders_next_eligible(q, priority, turn)) != NULL) {
        if (!outputs_may_reach(&q->leader->outputs, next->id.node_id)) { /* Other nodes do not wait for it. */
            lacks_capacity = true;
            priority = next->priority;
            turn = next->turn;
            continue;
        }
        if (!outputs_have_room(&q->leader->outputs)) {
            lacks_capacity = true;
            break;
        }
        struct run run;
        bool was_waiting = search_is_waiting(q, next->search);
        struct holder *h = find_for(q, next, true, &run);
        if (h == NULL && searches_are_alike(q))
            break;
        if (h != NULL && next->priority != congested_above)
            congested = find_congested(q, congested_above = next->priority);
        if (h == NULL || (congested != NULL && congested->search == h->search &&
                          affinity_target(q, congested, &run.record, run.range.first) == congested)) {
            priority = next->priority;
            turn = next->turn;
            /* A long search must not be the first to use the event loop's time in every pass. */
            if (!was_waiting && search_is_waiting(q, next->search))
                holder_end_turn(q, next);
            continue;
        }
        h = prefer_idle(q, h, &run);
        if (h != served && taken > 0) {
            holder_end_turn(q, served);
            taken = 0;
        }
        served = h;
        bool has_key = affinity_key(q, &run.record) != 0; /* New keys go to the holders in turn. */
        taken += lease_run(q, h, &run, share - taken);
        plan_checkpoint(&q->leader->plan);
        if (taken == share || has_key || usable_credit(h) == NULL || !holder_may_lease(q, h)) {
            holder_end_turn(q, h);
            taken = 0;
        }
    }
    if (lacks_capacity)
        await_capacity(q);
    if (taken > 0)
        holder_end_turn(q, served);
    while (!list_empty(&hs->delivering))
        end_delivery(q, LIST_ITEM(list_first(&hs->delivering), struct holder, delivering));
}

static void announce_messages(struct served_queue *q)
{
    struct list *awaiting = &q->holders->awaiting;
    const struct search *found = NULL; /* It has a message that any of its holders may take. */
    for (struct list *node = list_first(awaiting), *next; node != awaiting; node = next) {
        next = node->next;
        struct holder *h = LIST_ITEM(node, struct holder, awaiting);
        struct run run;
        if (!holder_may_lease(q, h))
            continue;
        if (h->search != found) {
            if (find_for(q, h, false, &run) == NULL) {
                if (searches_are_alike(q))
                    return;
                continue;
            }
            found = affinity_key(q, &run.record) == 0 ? h->search : NULL;
        }
        struct recipient to = holder_recipient(q, h);
        outputs_push(&q->leader->outputs, output_create(&to, FLOTILLA__QUEUE_FRAME__BODY_AVAILABLE));
        list_remove(node);
    }
}

void dispatch_messages(struct served_queue *q)
{
    struct list *resending = &q->holders->resending;
    searches_begin_pass(q);
    while (!list_empty(resending) && !q->is_waiting)
        resend(q, LIST_ITEM(list_first(resending), struct holder, resending));
    rate_refill(q);
    suspects_resume_holders(q);
    takes_serve(q); /* Consumers with standing credit would leave nothing. */
    lease_messages(q);
    announce_messages(q);
    takes_announce(q);
    if (searches_find_stalled(q, may_lease(q)))
        holders_end_stalled(q);
}

void dispatch_finish_polls(struct served_queue *q, bool is_waiting, bool is_stalled)
{
    struct list *polling = &q->holders->polling;
    for (struct list *node = list_first(polling), *next; node != polling; node = next) {
        next = node->next;
        struct holder *h = LIST_ITEM(node, struct holder, polling);
        bool is_searching =
            search_is_waiting(q, h->search) && !(h->poll.notify && served_queue_may_await_bucket(q));
        bool may_get_more = (is_waiting && !(is_stalled && h->poll.notify)) || is_searching ||
                            h->poll.after_append > q->leader->replica->appends_completed;
        if (h->unsent.count > 0 || (may_get_more && credit_is_left(&h->poll.credit)))
            continue;
        if (h->poll.notify)
            leader_wake(q->leader); /* A message may be available already. */
        /* A client that saw ready messages would poll again, although they are all for other holders. */
        bool is_exhausted = !search_is_at_head(h->search) && credit_is_left(&h->poll.credit);
        holder_end_poll(q, h, 0, is_exhausted ? 0 : stats_ready(q));
    }
}

uint64_t dispatch_demand(const struct served_queue *q)
{
    const struct holders *hs = q->holders;
    if (is_paused(q) || owner_is_changing(q) || q->settings.ordered_by_key || q->state->assignments.count > 0)
        return 0;
    uint64_t demand = 0;
    for (size_t i = 0; i < hs->eligible.count && demand < allowance(q); i++) {
        struct holder *h = hs->eligible.items[i];
        demand += search_is_at_head(h->search) ? (uint64_t)usable_credit(h)->messages : 0;
    }
    return demand < allowance(q) ? demand : allowance(q);
}
