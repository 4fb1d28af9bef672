#include "node/queue/leader/holders.h"
#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "node/queue/leader/affinity.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/offset_acks.h"
#include "node/queue/leader/search.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

static const int64_t CREDIT_MAX = INT64_MAX / 4;

static uint64_t now_ns(const struct served_queue *q)
{
    return env_now_ns(q->leader->log->env);
}

static int compare_id(const void *key, const void *item)
{
    return holder_id_compare(key, &((const struct holder *)item)->id);
}

struct holder *holders_find(const struct served_queue *q, const struct holder_id *id)
{
    return sorted_set_find(&q->holders->all, id, compare_id);
}

static struct holder *add_holder(struct served_queue *q, struct holders *hs, const struct holder_id *id)
{
    struct holder *h = memory_zalloc(sizeof(*h));
    h->id = *id;
    waiter_join(q, &h->waiter, true);
    list_init(&h->in_grace);
    list_init(&h->resending);
    list_init(&h->delivering);
    list_init(&h->paused);
    sorted_set_insert(&hs->all, id, compare_id, h);
    limit_report(q->leader->log->env, LIMIT_QUEUE_CONSUMERS, q, hs->all.count);
    return h;
}

struct recipient holder_recipient(const struct served_queue *q, const struct holder *h)
{
    return (struct recipient){
        {h->id.node_id, h->id.boot}, q->leader->term, q->id, 0, h->id.number, h->attachment};
}

/* ---- eligibility ---- */

bool holder_may_lease(const struct served_queue *q, const struct holder *h)
{
    return list_empty(&h->paused) && owner_admits(q, h);
}

void holder_update(struct served_queue *q, struct holder *h)
{
    struct line_waiter *w = &h->waiter;
    waiter_update(q, w,
                  credit_is_left(&h->credit) || (holder_is_polling(h) && credit_is_left(&h->poll.credit)),
                  h->is_attached && h->unsent.count == 0 && holder_may_lease(q, h));
    if (!h->has_waited && h->is_consumer && q->partitions > 1 && waiter_is_ready(q, w)) {
        waiter_stagger(q, w);
        h->has_waited = true;
    }
}

/* A consumer asks for messages two round trips after its attach. */
bool holders_await_priorities(struct served_queue *q)
{
    enum { ASKING_MS = 100 };
    if ((q->state->flags & QUEUE_RANKS_CONSUMERS) == 0 || !line_is_in_grace(q))
        return false;
    const uint64_t until_ns = q->holders->attached_ns + ASKING_MS * NS_PER_MS;
    if (now_ns(q) < until_ns)
        leader_wake_in(q->leader, until_ns - now_ns(q));
    return now_ns(q) < until_ns || inactivity_count_consumers(q) > q->holders->consumers;
}

/* ---- life cycle ---- */

void holder_end_poll(struct served_queue *q, struct holder *h, int error, uint64_t remaining)
{
    if (!holder_is_polling(h))
        return;
    struct recipient to = holder_recipient(q, h);
    to.request_id = h->poll.request_id;
    struct output *o = output_create(&to, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    o->result.error = error;
    o->result.count = remaining;
    if (h->waiter.has_credit) /* It has not found what was set aside. */
        waiter_release(q, &h->waiter);
    waiter_end_claim(q, &h->waiter, &o->result);
    outputs_push(&q->leader->outputs, o);
    holder_update(q, h);
}

/* Removes the holder's credit and its status as a consumer. */
static void stop_serving(struct served_queue *q, struct holder *h, int poll_error)
{
    struct holders *hs = q->holders;
    holder_end_poll(q, h, poll_error, 0);
    waiter_reset(q, &h->waiter, h->priority);
    list_remove(&h->paused);
    h->suspects.count = 0;
    h->credit = (struct credit){0};
    h->transaction_pause = FLOTILLA__TRANSACTION_PAUSE__PAUSE_NONE;
    holder_update(q, h);
    if (!h->is_consumer)
        return;
    ASSERT(h->is_attached && hs->consumers > 0);
    h->is_consumer = false;
    hs->consumers--;
}

static void disconnect(struct served_queue *q, struct holder *h, int poll_error)
{
    if (h->is_consumer)
        inactivity_note_absence(q);
    stop_serving(q, h, poll_error);
    h->is_attached = false;
    range_set_clear(&h->unsent);
    list_remove(&h->resending);
    list_remove(&h->in_grace);
    owner_note_disconnect(q, h);
}

/* Disconnects a holder that will probably ask again. */
static void interrupt(struct served_queue *q, struct holder *h)
{
    if (h->waiter.has_credit || h->waiter.room > 0)
        line_begin_grace(q);
    disconnect(q, h, ERR_NOT_LEADER);
}

static bool has_ended(const struct served_queue *q, const struct holder *h)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    return runtime->has_ended(runtime->data, (struct queue_peer){h->id.node_id, h->id.boot});
}

static void begin_grace(struct served_queue *q, struct holders *hs, struct holder *h)
{
    ASSERT(!h->is_attached && list_empty(&h->in_grace));

    /* The death of a process may have been reported before this replica led. The next pass then removes its
     * holders. */
    if (has_ended(q, h)) {
        h->grace_until_ns = 0;
        list_push_front(&hs->in_grace, &h->in_grace);
    } else {
        h->grace_until_ns = now_ns(q) + HOLDER_GRACE_MS * NS_PER_MS;
        list_push(&hs->in_grace, &h->in_grace);
    }
    owner_note_grace(q, h);
}

static void remove_holder(struct served_queue *q, struct holder *h)
{
    disconnect(q, h, 0);
    leases_revoke(q, &h->id);
    affinity_leave(q, h);
    search_release(q, h);
    owner_note_removal(q, h);
    fair_hold_close(&h->share);
    free(sorted_set_remove(&q->holders->all, &h->id, compare_id));
    limit_report(q->leader->log->env, LIMIT_QUEUE_CONSUMERS, q, q->holders->all.count);
}

/* Removes a holder that its router will not attach again. */
static void end_holder(struct served_queue *q, struct holder *h)
{
    inactivity_note_consumer_end(q, &h->id, true, 0);
    remove_holder(q, h);
}

struct holders *holders_create(struct served_queue *q)
{
    struct holders *hs = q->holders = memory_zalloc(sizeof(*hs));
    hs->owner = owner_create();
    list_init(&hs->in_grace);
    list_init(&hs->resending);
    list_init(&hs->delivering);
    list_init(&hs->paused);
    list_init(&hs->offset_acks);
    inactivity_start(q);
    hs->best_priority = INT32_MIN;
    const struct range_set *open = &q->state->open;
    /* Detached leases sort first, and have no holder to wait for. */
    const struct range first_held = {.holder.node_id = 1};
    for (const struct range *r = range_set_seek(open, RANGES_BY_HOLDER, &first_held); r != NULL;
         r = range_set_after_holder(open, r->holder))
        begin_grace(q, hs, add_holder(q, hs, &r->holder));
    if (q->state->owner.node_id != 0 && holders_find(q, &q->state->owner) == NULL)
        begin_grace(q, hs, add_holder(q, hs, &q->state->owner));
    const struct range_set *assignments = &q->state->assignments;
    for (const struct range *r = range_set_first(assignments, RANGES_BY_HOLDER); r != NULL;
         r = range_set_after_holder(assignments, r->holder)) {
        struct holder *h = sorted_set_find(&hs->all, &r->holder, compare_id);
        if (h == NULL)
            begin_grace(q, hs, h = add_holder(q, hs, &r->holder));
        affinity_inherit(hs, h, r);
    }
    return hs;
}

static void send_detached(struct served_queue *q, const struct recipient *to, int error)
{
    struct output *o = output_create(to, FLOTILLA__QUEUE_FRAME__BODY_DETACHED);
    o->result.error = error;
    outputs_push(&q->leader->outputs, o);
}

void holders_destroy(struct served_queue *q, int error)
{
    struct holders *hs = q->holders;
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder *h = hs->all.items[i];
        struct recipient to = holder_recipient(q, h);
        bool was_attached = h->is_attached;
        disconnect(q, h, error);
        fair_hold_close(&h->share);
        if (was_attached)
            send_detached(q, &to, error);
    }

    ASSERT(hs->consumers == 0 && list_empty(&hs->in_grace) && list_empty(&hs->resending));
    sorted_set_clear(&hs->all, free);
    limit_report(q->leader->log->env, LIMIT_QUEUE_CONSUMERS, q, 0);
    breaker_reset(&hs->breaker);
    free(hs->owner);
    free(hs);
}

void holders_configure(struct served_queue *q)
{
    struct holders *hs = q->holders;
    if (q->settings.paused != QUEUE_RUNNING)
        breaker_reset(&hs->breaker);
    affinity_update(q);
    owner_choose(q);
}

void holders_link_reset(struct served_queue *q, uint32_t node_id)
{
    struct holders *hs = q->holders;
    for (size_t i = 0; i < hs->all.count; i++) {
        struct holder *h = hs->all.items[i];
        if (h->id.node_id != node_id || !h->is_attached)
            continue;
        interrupt(q, h);
        begin_grace(q, hs, h);
    }
    owner_choose(q);
}

/* The holders of a dead process are removed newest first, which must not become the order of the
 * redeliveries. */
static void revoke_ended(struct served_queue *q)
{
    if (!served_queue_has(q, RULE_REDELIVERS_IN_ORDER))
        return;
    for (size_t i = 0; i < q->holders->all.count; i++) {
        const struct holder *h = q->holders->all.items[i];
        if (has_ended(q, h))
            leases_revoke(q, &h->id);
    }
}

void holders_node_died(struct served_queue *q, uint32_t node_id)
{
    revoke_ended(q);
    for (size_t i = q->holders->all.count; i-- > 0;) {
        struct holder *h = q->holders->all.items[i];
        if (h->id.node_id == node_id && has_ended(q, h))
            remove_holder(q, h);
    }
}

void holders_end_grace(struct served_queue *q)
{
    struct list *in_grace = &q->holders->in_grace;
    if (!list_empty(in_grace) &&
        LIST_ITEM(list_first(in_grace), struct holder, in_grace)->grace_until_ns == 0)
        revoke_ended(q);
    while (!list_empty(in_grace)) {
        struct holder *h = LIST_ITEM(list_first(in_grace), struct holder, in_grace);
        if (h->grace_until_ns > now_ns(q)) {
            leader_wake_in(q->leader, h->grace_until_ns - now_ns(q));
            return;
        }
        remove_holder(q, h);
    }
}

void holders_evict(struct served_queue *q)
{
    struct holders *hs = q->holders;
    for (size_t i = 0; i < hs->all.count; i++) {
        const struct holder *h = hs->all.items[i];
        if (h->is_consumer && !h->is_evictable)
            return;
    }
    for (size_t i = hs->all.count; i-- > 0;) {
        struct holder *h = hs->all.items[i];
        struct recipient to = holder_recipient(q, h);
        bool was_attached = h->is_attached;
        if (was_attached && !h->is_evictable)
            continue;
        if (was_attached) /* It precedes the result of a poll, which would make the router attach again. */
            send_detached(q, &to, ERR_LEASE_LOST);
        end_holder(q, h);
    }
}

void holders_end_stalled(struct served_queue *q, int error)
{
    for (size_t i = q->holders->all.count; i-- > 0;) {
        struct holder *h = q->holders->all.items[i];
        if (!h->is_attached || leases_of(q, &h->id, 0) != NULL ||
            (!h->waiter.has_credit && h->waiter.room == 0))
            continue;
        if (error == ERR_CORRUPT ? h->waiter.set_aside > 0 : !search_is_stalled(h->search))
            continue;
        struct recipient to = holder_recipient(q, h);
        send_detached(q, &to, error);
        leader_wake_in(q->leader, 0); /* Another consumer may become the active one. */
        end_holder(q, h);
    }
}

/* ---- the breaker ---- */

static bool is_tripped(const struct served_queue *q)
{
    return (q->state->flags & QUEUE_TRIPPED) != 0 || q->settings.paused == QUEUE_PAUSED_BY_BREAKER;
}

static bool breaker_is_armed(const struct served_queue *q)
{
    return q->settings.breaker_percent != QUEUE_NO_LIMIT && q->settings.paused == QUEUE_RUNNING &&
           !is_tripped(q);
}

static void trip(struct served_queue *q)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    breaker_reset(&q->holders->breaker);
    served_queue_set_flag(q, QUEUE_TRIPPED, true);
    runtime->trip_breaker(runtime->data, q->id);
}

static void feed_breaker(struct served_queue *q, uint64_t count, bool is_dead)
{
    const struct queue_settings *s = &q->settings;
    if (breaker_add(&q->holders->breaker, s->breaker_window, s->breaker_percent, count, is_dead))
        trip(q);
}

void holders_note_done(struct served_queue *q, uint64_t count)
{
    if (breaker_is_armed(q))
        feed_breaker(q, count, false);
}

uint64_t holders_note_dead(struct served_queue *q, uint64_t count)
{
    uint64_t fed = 0;
    for (; fed < count && breaker_is_armed(q); fed++) /* It trips within one window. */
        feed_breaker(q, 1, true);
    return is_tripped(q) ? fed : count;
}

void holders_inherit_trip(struct served_queue *q)
{
    if ((q->state->flags & QUEUE_TRIPPED) == 0 || q->settings.paused != QUEUE_RUNNING)
        return;
    if (q->settings.breaker_percent != QUEUE_NO_LIMIT)
        trip(q);
    else
        served_queue_set_flag(q, QUEUE_TRIPPED, false);
}

void holders_report_expiry(struct served_queue *q, const struct holder_id *id, const struct range *range)
{
    struct holder *h = holders_find(q, id);
    if (h == NULL || !h->is_attached)
        return;
    struct recipient to = holder_recipient(q, h);
    struct output *o = output_create(&to, FLOTILLA__QUEUE_FRAME__BODY_LEASES_LOST);
    output_add_lost(o, range->first, range->end, range->deliveries);
    outputs_push(&q->leader->outputs, o);
}

/* ---- requests ---- */

static void respond(struct served_queue *q, const struct recipient *to, int error, const char *message)
{
    outputs_push_result(&q->leader->outputs, to, error, message);
}

/* Compares the leases that the router reports with those that the holder has. */
static void reconcile(struct served_queue *q, struct holder *h, const Flotilla__QueueAttach *attach,
                      struct output *result)
{
    for (const struct range *r = leases_of(q, &h->id, 0); r != NULL; r = leases_of(q, &h->id, r->end))
        range_set_put(&h->unsent, r);
    for (size_t i = 0; i < attach->n_held; i++) {
        const Flotilla__LeaseRange *held = attach->held[i];
        for (int64_t first = held->first, end; first < held->first + held->count; first = end) {
            const struct range *r = range_set_from(&q->state->open, first);
            bool is_open = r != NULL && r->first <= first;
            end = held->first + held->count;
            if (r != NULL)
                end = min_i64(end, is_open ? r->end : r->first);
            if (is_open && r->state == MESSAGE_LEASED && r->deliveries == held->delivery &&
                holder_id_compare(&r->holder, &h->id) == 0)
                range_set_remove(&h->unsent, first, end);
            else
                output_add_lost(result, first, end, held->delivery);
        }
    }
    if (h->unsent.count > 0)
        list_push(&q->holders->resending, &h->resending);
}

static void become_consumer(struct served_queue *q, struct holder *h)
{
    ASSERT(h->is_attached && !h->is_consumer);

    h->is_consumer = true;
    q->holders->consumers++;
    q->holders->attached_ns = now_ns(q);
    if (h->priority != 0 || q->state->consumers.count == 0)
        served_queue_set_flag(q, QUEUE_RANKS_CONSUMERS, h->priority != 0);
    served_queue_set_flag(q, QUEUE_UNSUBSCRIBED, false);
    inactivity_note_consumer(q, &h->id);
}

static uint32_t count_members(const struct holders *hs)
{
    return hs->members[KEY_AFFINITY_NONE] + hs->members[KEY_AFFINITY_STICKY] +
           hs->members[KEY_AFFINITY_BALANCED];
}

/* Returns the reason why the consumer cannot join the other members, or NULL. A setting decides for all. */
static const char *find_conflict(const struct served_queue *q, const Flotilla__QueueAttach *attach)
{
    const struct holders *hs = q->holders;
    uint32_t others = count_members(hs), failovers = owner_failover_count(q),
             balanced = hs->members[KEY_AFFINITY_BALANCED];
    if (!q->settings.single_active_consumer && failovers != (attach->is_failover ? others : 0))
        return attach->is_failover
                   ? "a failover consumer cannot join the queue's other consumers; close them first"
                   : "the queue has failover consumers; use that type too, or close them first";
    bool is_balanced = attach->affinity == KEY_AFFINITY_BALANCED;
    if (q->settings.key_affinity == KEY_AFFINITY_NONE && balanced != (is_balanced ? others : 0))
        return is_balanced ? "a key-shared consumer cannot join the queue's other consumers; close them first"
                           : "the queue has key-shared consumers; use that type too, or close them first";
    return NULL;
}

static bool claims_unsettled(const struct served_queue *q, const Flotilla__QueueAttach *attach)
{
    for (size_t i = 0; i < attach->n_held; i++) {
        const Flotilla__LeaseRange *held = attach->held[i];
        if (queue_state_next_unsettled(q->state, held->first) < held->first + held->count)
            return true;
    }
    return false;
}

static uint64_t seek_epoch(const struct served_queue *q)
{
    return q->state->totals[TOTAL_SEEKS] + 1;
}

static bool has_space_for_holder(const struct served_queue *q, const char *user)
{
    struct env *env = q->leader->log->env;
    struct fair_hold probe = {0};
    bool fits = limit_admits(env, LIMIT_QUEUE_CONSUMERS, q->holders->all.count + 1) &&
                fair_table_take(&probe, env, LIMIT_QUEUE_CONSUMERS, q, user, 1);
    fair_hold_close(&probe);
    return fits;
}

/* Returns 0, or the error with which the attach fails. It may set `reason`. `h` is NULL for a new holder. */
static int check_attach(const struct served_queue *q, const struct holder *h,
                        const Flotilla__QueueAttach *attach, const char **reason)
{
    const struct holders *hs = q->holders;
    if (!lease_ranges_are_valid(attach->held, attach->n_held) || attach->affinity > KEY_AFFINITY_BALANCED)
        return ERR_INVALID_ARGUMENT;
    /* Its client would take the repeated messages for duplicates. */
    if (attach->is_evictable && attach->seek_epoch != 0 && attach->seek_epoch != seek_epoch(q)) {
        *reason = "a seek has restarted the queue while the consumer was unreachable; subscribe again";
        return ERR_LEASE_LOST;
    }
    /* A seek may have evicted it, and its acknowledgements would then settle later deliveries. */
    if (h == NULL && attach->is_evictable && claims_unsettled(q, attach)) {
        *reason = "the consumer has lost its messages while it was unreachable; subscribe again";
        return ERR_LEASE_LOST;
    }
    if (h == NULL && !has_space_for_holder(q, attach->user)) {
        *reason = limit_message(q->leader->log->env, LIMIT_QUEUE_CONSUMERS);
        return ERR_OVERLOADED;
    }
    const int status = owner_check_attach(q, h, attach);
    if (status == ERR_EXCLUSIVE_CONSUMER)
        *reason = "an exclusive consumer must be the only consumer of its queue";
    if (status != 0)
        return status;
    /* A member that returns keeps its place, because the type of absent ones is only inferred. */
    if (attach->is_consumer && (h == NULL || !h->is_member) && (*reason = find_conflict(q, attach)) != NULL)
        return hs->consumers == count_members(hs) ? ERR_EXCLUSIVE_CONSUMER : ERR_QUEUE_LOADING;
    return 0;
}

static void reset_failures(struct served_queue *q)
{
    const uint64_t retried = q->state->totals[TOTAL_RETRIED];
    if (!served_queue_has(q, RULE_RESETS_FAILURES) || q->settings.max_attempts != QUEUE_NO_LIMIT ||
        retried == q->holders->retried_at_reset)
        return;
    q->holders->retried_at_reset = retried;
    struct range range = {0};
    for (const struct range *r; (r = range_set_from(&q->state->open, range.end)) != NULL;) {
        range = *r;
        if (range.failures == 0 || range.state == MESSAGE_LEASED || range.state == MESSAGE_MOVING)
            continue;
        range.failures = 0;
        PLAN(q, OPERATION_PUT, .range = range);
        plan_checkpoint(&q->leader->plan);
    }
}

static void on_attach(struct served_queue *q, struct holder *h, const struct holder_id *id,
                      const struct recipient *from, const Flotilla__QueueAttach *attach)
{
    struct holders *hs = q->holders;
    const char *reason = NULL;
    struct error error;
    struct search *search = NULL;
    int status = check_attach(q, h, attach, &reason);
    if (status == 0 && (status = search_acquire(q, attach->selector, attach->selector_syntax,
                                                attach->filter_user, &search, &error)) != 0)
        reason = error_describe(&error);
    if (status != 0) {
        respond(q, from, status, reason);
        return;
    }
    if (attach->is_consumer && attach->seek_epoch == 0 && hs->all.count == 0)
        reset_failures(q);
    if (h == NULL)
        h = add_holder(q, hs, id);
    fair_table_open(&h->share, q->leader->log->env, LIMIT_QUEUE_CONSUMERS, q, attach->user);
    fair_hold_set(&h->share, 1);
    h->priority = attach->priority;
    queue_client_set(&h->client, attach->client_user, attach->client_name, attach->client_address);
    interrupt(q, h);
    offset_acks_drop(q, id);
    h->is_attached = true;
    h->attachment = from->attachment;
    h->waiter.to = holder_recipient(q, h);
    hs->best_priority = (int32_t)max_i64(hs->best_priority, h->priority);
    h->is_evictable = attach->is_evictable;
    h->isolates_attempts = attach->isolates_attempts;
    h->retries_unseen = attach->isolates_attempts && attach->retries_unseen;
    h->ignores_delays = attach->ignores_delays && q->state->levels == 1 && !q->settings.ordered_by_key;
    h->lease_ms = attach->lease_ms < INT64_MAX ? (int64_t)attach->lease_ms : INT64_MAX;
    if (attach->is_consumer)
        become_consumer(q, h);
    search_release(q, h);
    h->search = search;
    owner_note_attach(q, h, attach);
    if (attach->is_consumer)
        affinity_join(q, h, (enum key_affinity)attach->affinity, search_scope(search));
    else
        affinity_leave(q, h);
    inactivity_note_use(q);

    struct output *result = output_create(from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    result->result.seek_epoch = seek_epoch(q);
    reconcile(q, h, attach, result);
    owner_choose(q);
    outputs_push(&q->leader->outputs, result);
    owner_report_role(q, h);
}

static int64_t add_credit(int64_t amount, uint64_t more)
{
    return more < (uint64_t)(CREDIT_MAX - amount) ? amount + (int64_t)more : CREDIT_MAX;
}

static void on_credit(struct served_queue *q, struct holder *h, const Flotilla__QueueCredit *credit)
{
    h->credit.messages = add_credit(h->credit.messages, credit->messages);
    h->credit.bytes = add_credit(h->credit.bytes, credit->bytes);
    h->transaction_pause = credit->pause;
    q->holders->had_transaction_pause |= credit->pause != FLOTILLA__TRANSACTION_PAUSE__PAUSE_NONE;
    holder_update(q, h);
}

static void on_poll(struct served_queue *q, struct holder *h, const struct recipient *from,
                    const Flotilla__QueuePoll *poll)
{
    holder_end_poll(q, h, 0, 0);
    if (poll->withdraws_credit)
        h->credit = (struct credit){0};
    waiter_begin_claim(q, &h->waiter, poll->room);
    h->poll.is_prefetch = poll->is_prefetch;
    h->poll.credit = (struct credit){
        .messages = poll->messages, .bytes = add_credit(0, poll->bytes), .min_rank = poll->min_rank};
    h->poll.request_id = from->request_id;
    h->poll.after_append = q->leader->replica->appends_received;
    owner_note_poll(h);
    inactivity_note_use(q);
    holder_update(q, h);
}

static bool settles_any_delivery(const Flotilla__QueueSettle *settle)
{
    for (size_t i = 0; i < settle->n_settlements; i++)
        for (size_t j = 0; j < settle->settlements[i]->n_ranges; j++)
            if (settle->settlements[i]->ranges[j]->delivery == 0)
                return true;
    return false;
}

static void on_settle(struct served_queue *q, const struct holder *h, const struct holder_id *id,
                      const struct recipient *from, const Flotilla__QueueSettle *settle)
{
    if (!settlements_are_valid(settle->settlements, settle->n_settlements)) {
        respond(q, from, ERR_INVALID_ARGUMENT, "a settlement has an unknown outcome or an invalid range");
        return;
    }
    if (h == NULL && settles_any_delivery(settle)) { /* check_attach decides whether it still counts. */
        respond(q, from, ERR_NOT_LEADER, "the holder is not attached");
        return;
    }
    struct queue_plan *plan = &q->leader->plan;
    bool is_urgent = plan->is_urgent || settle->is_awaited;
    if (settle->n_settlements == 0 &&
        from->request_id == 0) { /* The router has begun to await its earlier settlements. */
        plan->is_urgent = is_urgent;
        return;
    }
    struct output *result = output_create(from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    for (size_t i = 0; i < settle->n_settlements; i++) {
        leases_settle(q, id, h != NULL ? h->lease_ms : 0, settle->settlements[i], result);
        is_urgent |= settle->settlements[i]->outcome != OUTCOME_DONE;
    }
    offset_acks_receive(q, settle, result);
    plan->is_urgent = is_urgent;
}

/* The leases that the router has not received would otherwise follow the result. */
static void on_cancel(struct served_queue *q, struct holder *h, const Flotilla__QueueCancel *cancel)
{
    stop_serving(q, h, 0);
    owner_on_cancel(q, h, cancel->hands_over);
    affinity_leave(q, h);
    leases_return_unsent(q, &h->id, &h->unsent);
    range_set_clear(&h->unsent);
    list_remove(&h->resending);
    owner_choose(q);
}

void holders_receive(struct served_queue *q, const struct recipient *from, const Flotilla__QueueFrame *frame)
{
    struct holder_id id = {from->peer.node_id, from->peer.boot, from->holder};
    struct holder *h = holders_find(q, &id);
    if (h != NULL && from->attachment < h->attachment)
        return;
    bool is_attached = h != NULL && h->is_attached && from->attachment == h->attachment;
    switch (frame->body_case) {
    case FLOTILLA__QUEUE_FRAME__BODY_ATTACH:
        on_attach(q, h, &id, from, frame->attach);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_CREDIT:
        if (is_attached)
            on_credit(q, h, frame->credit);
        else
            send_detached(q, from, ERR_NOT_LEADER);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_WAIT:
        if (is_attached)
            waiter_set_room(q, &h->waiter, frame->wait->room);
        else
            send_detached(q, from, ERR_NOT_LEADER);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_POLL:
        if (is_attached)
            on_poll(q, h, from, frame->poll);
        else
            respond(q, from, ERR_NOT_LEADER, "the holder is not attached");
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_SETTLE:
        on_settle(q, h, &id, from, frame->settle);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_CANCEL:
        if (h != NULL)
            on_cancel(q, h, frame->cancel);
        inactivity_note_consumer_end(q, &id, frame->cancel->is_lost, frame->cancel->metadata_version);
        respond(q, from, 0, NULL);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_DETACH:
        if (h != NULL)
            end_holder(q, h);
        respond(q, from, 0, NULL);
        break;
    default:
        respond(q, from, ERR_UNSUPPORTED, "the queue's leader does not know this request");
    }
}
