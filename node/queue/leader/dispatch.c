#include "node/queue/leader/dispatch.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/affinity.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/leader/holders.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/marks.h"
#include "node/queue/leader/ranks.h"
#include "node/queue/leader/rate.h"
#include "node/queue/leader/recorder.h"
#include "node/queue/leader/replay.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/stats.h"
#include "node/queue/leader/suspects.h"
#include "node/queue/leader/takes.h"
#include "node/queue/leader/timer.h"
#include "node/queue/leader/timings.h"
#include "node/queue/leader/totals.h"
#include "proto/util/units.h"

enum {
    /* Holders take single messages in turn, unless each of them can get a run of at least this length. */
    RUN_MIN = 16,
    RUN_MAX = 256,
    IDLE_SEARCH_MAX = 64,
    COUNTED_MAX = 256, /* Offers use an estimate beyond this many records or ranges. */
    SEARCH_WAIT_MS = 100,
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
    return !is_paused(q) && !owner_awaits_predecessor(q) && !holders_await_priorities(q) &&
           !timer_is_reapplying(q) && in_flight_allowance(q) > 0;
}

static bool may_lease_run(struct served_queue *q, const struct run *run)
{
    if (pending_allowance(q, run) == 0 || !replay_allows(q, run))
        return false;
    if (rate_allowance(q) > 0)
        return true;
    rate_await(q, ranks_level_among_logs(q, &run->range));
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

static bool peek(struct served_queue *q, const struct range *after, bool is_visibility, struct run *run)
{
    return may_lease(q) && find_run(q, after, is_visibility, run) &&
           (affinity_allows_take(q, run) || search_find_for_take(q, run)) && may_lease_run(q, run);
}

bool dispatch_find(struct served_queue *q, const struct range *after, bool is_visibility, struct run *run)
{
    while (peek(q, after, is_visibility, run)) {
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
    if (holder_is_polling(h) && credit_is_left(&h->poll.credit))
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
    const struct env *env = q->leader->log->env;
    bool is_first_delivery = lease.deliveries == 1 || env_sabotaged(env, SABOTAGE_WAIT_RESAMPLED);
    const bool samples_once = env_sabotaged(env, SABOTAGE_WAIT_UNSAMPLED);
    do {
        output_add_record(delivery, &run->record, &lease);
        credit->messages--;
        credit->bytes -= (int64_t)run->record.encoded.size;
        replay_note_lease(q, run);
        if (is_first_delivery)
            timings_note_first_delivery(q, &run->record.facts);
        is_first_delivery &= !samples_once;
        run_add(q, run);
    } while (range_count(&run->range) < limit && credit_is_left(credit) && !output_is_full(delivery) &&
             run_find_more(q, run) && !backlog_is_stale(q, &run->record) && replay_allows(q, run) &&
             affinity_key(q, &run->record) == lease.affinity_hash && !run->record.facts.ends_key &&
             !timer_is_premature(q, &run->record.facts));
    run_take(q, run);
    lease.end = run->range.end;
    PLAN(q, OPERATION_PUT, .range = lease);
    recorder_note_delivery(q, &lease, terms->client);
    served_queue_count_deliveries(q, TOTAL_LEASED, range_count(&lease));
    marks_note_lease(q, &lease);
    timings_note_lease(q, &lease);

    rate_charge(q, range_count(&lease));
    if (lease.time_ms != 0)
        leader_wake_at(q->leader, lease.time_ms);
    return lease;
}

static unsigned rank_of(const struct served_queue *q, const struct run *run)
{
    return ranks_level_among_logs(q, &run->range) + 1;
}

bool dispatch_check_rank(struct served_queue *q, struct line_waiter *w, struct credit *credit,
                         const struct run *run)
{
    if (rank_of(q, run) >= credit->min_rank)
        return true;
    credit->messages = 0;
    waiter_set_room(q, w, 0);
    return false;
}

/* Leases at most `limit` messages of the run, and returns their number. */
static uint64_t lease_run(struct served_queue *q, struct holder *h, struct run *run, uint64_t limit)
{
    const struct lease_terms terms = {h->id, h->lease_ms > 0, .duration_ms = h->lease_ms,
                                      .client = &h->client};
    struct credit *credit = usable_credit(h);
    if (!dispatch_check_rank(q, &h->waiter, credit, run))
        return 0;
    bool is_pull = credit == &h->poll.credit && !h->poll.is_prefetch;
    uint64_t allowed = UINT64_MAX;
    if (h->isolates_attempts)
        allowed = is_pull ? suspects_pull_allowance(q, credit, &run->range)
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
    waiter_note_leases(q, &h->waiter, range_count(&lease));
    affinity_note_lease(q, h, &lease);
    search_note_lease(q, h->search, &lease);
    if (ends_key)
        affinity_end_key(q, h, lease.affinity_hash);
    if (output_is_full(h->delivery))
        end_delivery(q, h);
    return range_count(&lease);
}

/* ---- the deal ---- */

/* The state of one pass along the line. */
struct deal {
    /* The holders with credit take `share` messages in a turn, of which `served` has had `taken`. */
    uint64_t share, taken;
    struct line_waiter *served;
    /* Offers grow by `offer_share` for `offer_turns` more turns, which is one round of the line. */
    uint64_t offer_share, offer_turns;
    struct holder *congested; /* From find_congested, for the priority `congested_above`. */
    int32_t congested_above;
    uint64_t counted;     /* From count_leasable, less the later leases. It is 0 until it is needed. */
    uint64_t counted_at;  /* TOTAL_LEASED at that time. */
    int32_t min_priority; /* See await_search. */
    bool takes_must_wait;
};

enum turn_outcome { TURN_USED, TURN_PASSED, TURN_LAST /* No later waiter can get a message either. */ };

/* Estimates how many messages could be leased now. Too high a number would let later waiters take the
 * message of an offer, so it is exact for a short backlog, in which single messages matter. */
static uint64_t count_leasable(struct served_queue *q)
{
    const struct range_set *open = &q->state->open;
    const uint64_t ready = open->messages_in[MESSAGE_READY];
    uint64_t backlog = served_queue_backlog(q), count = q->settings.ordered_by_key ? 0 : ready;
    const bool was_waiting = q->is_waiting;
    if (backlog > 1 && served_queue_end(q) - limits_counted_end(q) <= COUNTED_MAX && limits_count_backlog(q))
        backlog = limits_counted_ready(q) - ready;
    q->is_waiting = was_waiting;
    const struct range *r = q->settings.ordered_by_key ? range_set_first(open, RANGES_READY) : NULL;
    for (; r != NULL && count < q->line->set_aside + COUNTED_MAX; r = range_set_next(open, RANGES_READY, r))
        count++; /* A range has one key. */
    return count + min_u64(backlog, pending_allowance(q, &(struct run){0}));
}

/* Keys and selectors can leave a single one of a few messages, or only a returned one, to lease, which the
 * fastest router would claim. So their offers follow each other. That would make a length limit drop them,
 * and mislead a client that does not wait. */
static bool awaits_other_offer(const struct served_queue *q, const struct line_waiter *w,
                               const struct run *run, uint64_t count)
{
    const bool is_inexact =
        q->settings.ordered_by_key || q->holders->affinity != KEY_AFFINITY_NONE || !searches_are_alike(q);
    return is_inexact && q->line->set_aside > 0 && (count < RUN_MIN || run->range.deliveries > 0) &&
           !limits_are_set(q) &&
           (!sm_is(&w->state, WAITER_CLAIMING) || (w->is_holder ? w->room > 0 : takes_may_wait(w)));
}

/* Returns the number of messages from `run` on that are set aside for nobody. */
static uint64_t count_spare(struct served_queue *q, struct deal *d, const struct line_waiter *w,
                            const struct run *run)
{
    const struct holder *h = w->is_holder ? holder_of_waiter(w) : NULL;
    const uint64_t leased = q->state->totals[TOTAL_LEASED];
    if (d->counted == 0) {
        d->counted = max_u64(count_leasable(q), 1);
        d->counted_at = leased;
    }
    uint64_t count = min_u64(d->counted - min_u64(d->counted - 1, leased - d->counted_at), allowance(q));
    if (h != NULL && !search_is_at_head(h->search)) /* The earlier messages do not match its selector. */
        count = min_u64(count, (uint64_t)max_i64(served_queue_end(q) - run->range.first, 1));
    return awaits_other_offer(q, w, run, count) ? 0 : count - min_u64(count, q->line->set_aside);
}

/* A take has only one turn, in which it gets an even part of the messages. */
static uint64_t even_part(const struct served_queue *q, const struct line_waiter *w, uint64_t spare)
{
    const size_t peers = line_count_peers(q, w->priority);
    return (spare + peers - 1) / peers;
}

static uint64_t run_length(uint64_t messages, size_t waiters)
{
    if (waiters <= 1)
        return UINT64_MAX;
    return messages / waiters < RUN_MIN ? 1 : min_u64(messages / waiters, RUN_MAX);
}

/* Returns the number of messages that a holder with credit gets in one turn. */
static uint64_t share_per_turn(const struct served_queue *q)
{
    const struct queue_state *s = q->state;
    size_t holders = q->line->ready.count;
    if (holders <= 1)
        return UINT64_MAX;
    const int64_t end = served_queue_end(q);
    uint64_t available =
        (uint64_t)(end - s->passed - served_queue_skips_ahead(q, end)) + s->open.messages_in[MESSAGE_READY];
    const bool is_inexact = q->filter != NULL || q->settings.ordered_by_key; /* It may be far too high. */
    return is_inexact ? 1 : run_length(min_u64(available, allowance(q)), holders);
}

/* A last attempt waits for its consumer's other messages, so it prefers a holder without any. */
static struct holder *prefer_idle(const struct served_queue *q, struct holder *first, const struct run *run)
{
    const struct sorted_set *ready = &q->line->ready;
    if (!first->isolates_attempts || !suspects_is_alone(q, &run->range) || affinity_key(q, &run->record) != 0)
        return first;
    for (size_t i = 0; i < ready->count && i < IDLE_SEARCH_MAX; i++) {
        const struct line_waiter *w = ready->items[i];
        struct holder *h = w->is_holder ? holder_of_waiter(w) : NULL;
        if (h != NULL && h->priority == first->priority && h->search == first->search &&
            leases_of(q, &h->id, 0) == NULL)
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

static void end_partial_turn(struct served_queue *q, struct deal *d)
{
    if (d->taken > 0)
        waiter_end_turn(q, d->served);
    d->taken = 0;
}

static bool has_returned_messages(const struct served_queue *q)
{
    return range_set_first(&q->state->open, RANGES_RETURNED) != NULL;
}

static enum turn_outcome without_message(const struct served_queue *q)
{
    const bool has_receives = q->take_count + q->line->receives_with_room > 0;
    return searches_are_alike(q) && !(has_receives && has_returned_messages(q)) ? TURN_LAST : TURN_PASSED;
}

static void offer(struct served_queue *q, struct deal *d, struct line_waiter *w, const struct run *run,
                  uint64_t spare)
{
    /* The next search would find a message with a key again, unless its holder leaves the line. */
    const bool has_key = w->is_holder && affinity_key(q, &run->record) != 0;
    const size_t peers = line_count_peers(q, w->priority);
    if (d->offer_turns == 0 || d->offer_turns > peers) {
        d->offer_turns = peers;
        /* Holders with credit may have had their turn of this round already. */
        d->offer_share = max_u64(run_length(spare, peers), d->share != UINT64_MAX ? d->share : 0);
    }
    d->offer_turns--;
    waiter_offer(q, w, has_key ? 1 : min_u64(d->offer_share, spare), rank_of(q, run));
    if (has_key)
        waiter_set_room(q, w, w->set_aside);
}

static void lease_in_turn(struct served_queue *q, struct deal *d, struct holder *h, struct run *run,
                          uint64_t spare)
{
    bool has_key = affinity_key(q, &run->record) != 0; /* New keys go to the holders in turn. */
    d->served = &h->waiter;
    d->taken += lease_run(q, h, run, min_u64(d->share - d->taken, spare));
    plan_checkpoint(&q->leader->plan);
    holder_update(q, h);
    if (d->taken == d->share || has_key || !h->waiter.has_credit || !h->waiter.may_lease)
        end_partial_turn(q, d);
}

/* A search that waits for a read or for the event loop may be about to match the next message, so lower
 * priorities wait for it. Returns false for a long search, which does not stop them. */
static bool await_search(struct served_queue *q, struct deal *d, struct holder *h)
{
    const uint64_t now_ns = env_now_ns(q->leader->log->env);
    if (h->searching_since_ns == 0)
        h->searching_since_ns = now_ns;
    const uint64_t until_ns = h->searching_since_ns + SEARCH_WAIT_MS * NS_PER_MS;
    if (now_ns < until_ns) {
        d->min_priority = h->priority;
        leader_wake_in(q->leader, until_ns - now_ns);
    }
    return now_ns < until_ns;
}

static enum turn_outcome deal_to_holder(struct served_queue *q, struct deal *d, struct holder *next)
{
    struct run run;
    bool was_waiting = search_is_waiting(q, next->search);
    struct holder *h = find_for(q, next, true, &run);
    /* A long search must not be the first to use the event loop's time in every pass. */
    if (h != NULL || !search_is_waiting(q, next->search))
        next->searching_since_ns = 0;
    else if (!await_search(q, d, next) && !was_waiting && !searches_are_alike(q))
        waiter_end_turn(q, &next->waiter);
    if (h == NULL)
        return without_message(q);
    if (next->priority != d->congested_above)
        d->congested = find_congested(q, d->congested_above = next->priority);
    if (d->congested != NULL && d->congested->search == h->search &&
        affinity_target(q, d->congested, &run.record, run.range.first) == d->congested)
        return TURN_PASSED;
    h = prefer_idle(q, h, &run);
    h->searching_since_ns = 0;
    struct line_waiter *w = &h->waiter;
    const uint64_t spare = w->has_credit && q->line->set_aside == 0 ? UINT64_MAX : count_spare(q, d, w, &run);
    if (spare == 0)
        return searches_are_alike(q) ? TURN_LAST : TURN_PASSED;
    if (w != d->served)
        end_partial_turn(q, d);
    if (w->has_credit)
        lease_in_turn(q, d, h, &run, spare);
    else
        offer(q, d, w, &run, spare);
    return TURN_USED;
}

static enum turn_outcome deal_to_receive(struct served_queue *q, struct deal *d, struct line_waiter *w)
{
    struct run run;
    if (owner_excludes_takes(q) || (w->has_credit && (d->takes_must_wait |= !takes_may_serve(q, w))))
        return TURN_PASSED;
    if (!dispatch_find(q, NULL, takes_is_visibility(w), &run))
        return without_message(q);
    const bool is_alone =
        w->has_credit && q->line->set_aside == w->set_aside && line_count_peers(q, w->priority) == 1;
    const uint64_t spare = is_alone ? UINT32_MAX : count_spare(q, d, w, &run);
    if (spare + (w->has_credit ? w->set_aside : 0) == 0)
        return searches_are_alike(q) ? TURN_LAST : TURN_PASSED;
    end_partial_turn(q, d);
    if (!w->has_credit)
        offer(q, d, w, &run, spare);
    else if ((d->takes_must_wait = !takes_serve(q, w, &run, w->set_aside + even_part(q, w, spare))))
        return TURN_PASSED;
    return TURN_USED;
}

/* A claim gets what its offer has set aside, wherever its waiter stands by now. */
static void serve_claim(struct served_queue *q, struct deal *d, struct line_waiter *w)
{
    struct holder *h = w->is_holder ? holder_of_waiter(w) : NULL;
    struct run run;
    if (h == NULL && w->has_credit)
        deal_to_receive(q, d, w);
    while (h != NULL && w->set_aside > 0 && w->has_credit && w->may_lease &&
           find_for(q, h, false, &run) != NULL) {
        lease_run(q, h, &run, w->set_aside);
        plan_checkpoint(&q->leader->plan);
        holder_update(q, h);
    }
    /* If the search must read the message again, the next waiter would be offered it, and fare no better. */
    const bool is_searching = h != NULL && w->set_aside > 0 && w->has_credit &&
                              search_is_waiting(q, h->search) && await_search(q, d, h);
    if (!w->may_lease || (w->has_credit && !q->is_waiting && !is_searching))
        waiter_release(q, w);
}

static void deal_messages(struct served_queue *q, struct deal *d)
{
    LIST_FOR_EACH (node, &q->line->claiming) {
        struct line_waiter *w = LIST_ITEM(node, struct line_waiter, node);
        if (w->set_aside > 0 && dispatch_has_capacity(q, w->to.peer.node_id))
            serve_claim(q, d, w);
    }
    d->share = share_per_turn(q);
    int32_t priority = INT32_MAX; /* The waiters up to this priority and turn have found no message. */
    uint64_t turn = 0;
    bool lacks_capacity = false;
    for (struct line_waiter *w; (w = line_next(q, priority, turn)) != NULL;) {
        const uint64_t own_turn = w->turn;
        enum turn_outcome outcome;
        if (w->priority < d->min_priority) {
            q->is_waiting = true;
            outcome = TURN_LAST;
        } else if (!outputs_may_reach(&q->leader->outputs,
                                      w->to.peer.node_id)) { /* Other nodes do not wait for it. */
            lacks_capacity = true;
            outcome = TURN_PASSED;
        } else if (!outputs_have_room(&q->leader->outputs)) {
            lacks_capacity = true;
            outcome = TURN_LAST;
        } else {
            outcome = w->is_holder ? deal_to_holder(q, d, holder_of_waiter(w)) : deal_to_receive(q, d, w);
        }
        if (outcome == TURN_LAST)
            break;
        if (outcome == TURN_PASSED) {
            priority = w->priority;
            turn = own_turn;
        }
    }
    if (lacks_capacity)
        await_capacity(q);
    end_partial_turn(q, d);
}

/* Finds the rank that the result of a complete claim reports. A read for it does not delay that result. */
static unsigned find_next_rank(struct served_queue *q, struct deal *d, struct line_waiter *w)
{
    struct holder *h = w->is_holder ? holder_of_waiter(w) : NULL;
    const bool was_waiting = q->is_waiting;
    struct run run;
    unsigned rank = 0;
    if (h != NULL ? find_for(q, h, false, &run) != NULL
                  : dispatch_find(q, NULL, takes_is_visibility(w), &run))
        rank = q->line->set_aside == w->set_aside || count_spare(q, d, w, &run) > 0 ? rank_of(q, &run) : 0;
    else if (q->is_waiting && !served_queue_may_await_bucket(q))
        rank = q->state->levels;
    q->is_waiting = was_waiting;
    return rank;
}

void dispatch_messages(struct served_queue *q)
{
    struct holders *hs = q->holders;
    struct deal d = {.congested_above = INT32_MAX, .min_priority = INT32_MIN};
    searches_begin_pass(q);
    while (!list_empty(&hs->resending) && !q->is_waiting)
        resend(q, LIST_ITEM(list_first(&hs->resending), struct holder, resending));
    rate_refill(q);
    suspects_resume_holders(q);
    d.takes_must_wait = !takes_serve_retries(q);
    deal_messages(q, &d);
    while (!list_empty(&hs->delivering))
        end_delivery(q, LIST_ITEM(list_first(&hs->delivering), struct holder, delivering));
    LIST_FOR_EACH (node, &q->line->claiming) {
        struct line_waiter *w = LIST_ITEM(node, struct line_waiter, node);
        if (!w->has_credit && w->may_lease && (w->is_holder || q->partitions > 1))
            w->rank = find_next_rank(q, &d, w);
    }
    if (searches_find_stalled(q, may_lease(q)))
        holders_end_stalled(q, ERR_QUEUE_STATE_FULL);

    /* This wait is short, and a poll or take that ended during it would report an empty queue. */
    q->is_waiting |= holders_await_priorities(q);
}

void dispatch_finish_polls(struct served_queue *q, bool is_waiting, bool is_stalled)
{
    struct list *claiming = &q->line->claiming;
    for (struct list *node = list_first(claiming), *next; node != claiming; node = next) {
        next = node->next;
        const struct line_waiter *w = LIST_ITEM(node, struct line_waiter, node);
        if (!w->is_holder)
            continue;
        struct holder *h = holder_of_waiter(w);
        bool is_searching =
            search_is_waiting(q, h->search) && !(w->room > 0 && served_queue_may_await_bucket(q));
        bool may_get_more = (is_waiting && !(is_stalled && w->room > 0)) || is_searching ||
                            h->poll.after_append > q->leader->replica->appends_completed;
        if (h->unsent.count > 0 || (may_get_more && credit_is_left(&h->poll.credit)))
            continue;
        /* A client that saw ready messages would poll again, although they are all for other holders. */
        bool is_exhausted = !search_is_at_head(h->search) && credit_is_left(&h->poll.credit);
        holder_end_poll(q, h, 0, is_exhausted ? 0 : stats_ready(q));
    }
}

uint64_t dispatch_demand(const struct served_queue *q)
{
    if (is_paused(q) || owner_is_changing(q) || q->settings.ordered_by_key || q->state->assignments.count > 0)
        return 0;
    const uint64_t limit = allowance(q) - min_u64(allowance(q), q->line->set_aside);
    uint64_t demand = 0;
    for (size_t i = 0; i < q->line->ready.count && demand < limit; i++) {
        const struct line_waiter *w = q->line->ready.items[i];
        struct holder *h = w->is_holder ? holder_of_waiter(w) : NULL;
        if (h != NULL ? !search_is_at_head(h->search) : owner_excludes_takes(q))
            continue;
        demand += w->room > 0 ? w->room - w->set_aside : (uint64_t)usable_credit(h)->messages;
    }
    return min_u64(demand, limit);
}
