#include "node/queue/leader/takes.h"
#include "node/env/limit_usage.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/dispatch.h"
#include "node/queue/leader/inactivity.h"
#include "node/queue/leader/leases.h"
#include "node/queue/leader/limits.h"
#include "node/queue/leader/marks.h"
#include "node/queue/leader/reader.h"
#include "node/queue/leader/search.h"
#include "node/queue/leader/stats.h"
#include "node/queue/leader/suspects.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    /* Limits on the search for further messages of a key, and on the passes for which it delays a take. */
    LOOKAHEAD_MESSAGES = 1024,
    LOOKAHEAD_BYTES = 8 << 20,
    LOOKAHEAD_PASSES = 16,
};

/* A receive, and its latest take. */
struct take {
    struct line_waiter waiter;
    bool is_long_poll; /* Its first take could wait. */
    Flotilla__QueueTake__Wait wait;
    struct list node; /* In the queue's `takes` while the take is pending. */
    struct recipient from;
    struct output *result; /* Set in the pass that responds. The outputs send it after takes_finish. */
    struct lease_terms terms;
    struct queue_client client;
    struct credit credit;
    struct holder_id reader;       /* From queue_reader_of. */
    int64_t log_end;               /* When the take arrived. */
    uint64_t leased, leased_first; /* The second counts first deliveries. */
    bool takes_key_runs, isolates_attempts, lists_takes, is_immediate;
    unsigned lookahead_passes;
    bool is_attempt; /* The client has named the take, so an earlier one may have the same holder. */
    /* The earlier take's messages below `repeat_from`. Reading them can need several passes. */
    struct output *repeated;
    int64_t repeat_from;
};

static struct take *take_of(struct list *node)
{
    return LIST_ITEM(node, struct take, node);
}

static struct take *take_of_waiter(const struct line_waiter *w)
{
    return container_of(w, struct take, waiter);
}

/* A take without the name of a receive has its own. */
static int compare_receive(const void *key, const void *item)
{
    const struct recipient *a = key, *b = &((const struct take *)item)->from;
    const struct holder_id left = {a->peer.node_id, a->peer.boot, a->holder != 0 ? a->holder : a->request_id},
                           right = {b->peer.node_id, b->peer.boot,
                                    b->holder != 0 ? b->holder : b->request_id};
    return holder_id_compare(&left, &right);
}

static void end_take(struct served_queue *q, struct take *t)
{
    q->take_count -= !list_empty(&t->node);
    list_remove(&t->node);
    output_destroy(t->repeated);
    t->repeated = NULL;
}

static void destroy_receive(struct served_queue *q, struct take *t)
{
    end_take(q, t);
    waiter_reset(q, &t->waiter, 0);
    if (t->is_long_poll)
        waiter_leave_turn(q, &t->waiter);
    free(sorted_set_remove(&q->receives, &t->from, compare_receive));
}

/* Returns the receive, whose take has only the fields of the line so far. */
static struct take *begin_take(struct served_queue *q, const struct recipient *from,
                               const Flotilla__QueueTake *request)
{
    const Flotilla__QueueTake__Wait wait =
        from->holder != 0 ? request->wait : FLOTILLA__QUEUE_TAKE__WAIT__NEVER;
    struct take *t = sorted_set_find(&q->receives, from, compare_receive);
    bool is_new_worker = false;
    if (t == NULL) {
        t = memory_zalloc(sizeof(*t));
        waiter_join(q, &t->waiter, false);
        t->waiter.to = *from;
        t->waiter.to.request_id = 0;
        t->is_long_poll = wait != FLOTILLA__QUEUE_TAKE__WAIT__NEVER;
        is_new_worker = t->is_long_poll && !waiter_inherit_turn(q, &t->waiter);
        sorted_set_insert(&q->receives, from, compare_receive, t);
    }
    *t = (struct take){t->waiter, t->is_long_poll, wait, .from = *from};
    list_push(&q->takes, &t->node);
    q->take_count++;
    waiter_begin_claim(q, &t->waiter, request->messages);
    waiter_update(q, &t->waiter, true, true);
    if (is_new_worker) {
        waiter_stagger(q, &t->waiter);
        served_queue_set_flag(q, QUEUE_HAD_LONG_POLL, true);
    }
    return t;
}

/* Returns true if the node had a receive that waited. */
static bool drop_node(struct served_queue *q, uint32_t node_id)
{
    const size_t waiting = q->line->receives_with_room;
    for (size_t i = q->receives.count; i-- > 0;) {
        struct take *t = q->receives.items[i];
        if (t->from.peer.node_id == node_id)
            destroy_receive(q, t);
    }
    return q->line->receives_with_room < waiting;
}

void takes_link_reset(struct served_queue *q, uint32_t node_id)
{
    if (drop_node(q, node_id))
        line_begin_grace(q);
}

void takes_fail(struct served_queue *q, int error)
{
    while (q->receives.count > 0) {
        struct take *t = q->receives.items[q->receives.count - 1];
        struct output *o = output_create(&t->from, list_empty(&t->node) ? FLOTILLA__QUEUE_FRAME__BODY_DETACHED
                                                                        : FLOTILLA__QUEUE_FRAME__BODY_RESULT);
        o->result.error = error;
        outputs_push(&q->leader->outputs, o);
        destroy_receive(q, t);
    }
    sorted_set_clear(&q->receives, NULL);
}

/* ---- requests. Each returns 0, or the error with which the request fails. ---- */

static int on_take(struct served_queue *q, const struct recipient *from, const Flotilla__QueueTake *request)
{
    struct take *t = sorted_set_find(&q->receives, from, compare_receive);
    if (t != NULL && !list_empty(&t->node))
        destroy_receive(q, t);
    if (request->messages == 0 || request->bytes == 0 || request->lease_ms > INT64_MAX)
        return ERR_INVALID_ARGUMENT;
    if (q->settings.key_affinity !=
        KEY_AFFINITY_NONE) /* A key cannot stay with a client that has no holder. */
        return ERR_UNSUPPORTED;
    if (!limit_admits(q->leader->log->env, LIMIT_QUEUE_RECEIVES, q->take_count + 1))
        return ERR_OVERLOADED;
    t = begin_take(q, from, request);
    t->terms = (struct lease_terms){{0, from->peer.boot, from->request_id},
                                    true,
                                    (int64_t)request->lease_ms,
                                    .is_visibility = request->is_visibility,
                                    .worker = request->worker,
                                    .client = &t->client};
    queue_client_set(&t->client, request->client_user, request->client_name, request->client_address);
    t->credit = (struct credit){.messages = request->messages,
                                .bytes = request->bytes < INT64_MAX ? (int64_t)request->bytes : INT64_MAX,
                                .is_used = request->has_others,
                                .min_rank = request->min_rank};
    t->reader = queue_reader_of(q, from->peer, request->position);
    if (request->position != NULL)
        queue_reader_report(q, from->peer, request->position);
    t->log_end = served_queue_end(q);
    t->is_immediate = request->is_immediate;
    t->takes_key_runs = request->takes_key_runs;
    t->isolates_attempts = request->isolates_attempts || q->profile.isolates_attempts;
    t->lists_takes = request->lists_takes;
    t->is_attempt = request->attempt != 0 && !env_sabotaged(q->leader->log->env, SABOTAGE_ATTEMPT_IGNORED);
    if (t->is_attempt)
        t->terms.holder = (struct holder_id){.number = request->attempt};
    inactivity_note_use(q);
    return 0;
}

static void on_withdrawal(struct served_queue *q, const struct recipient *from)
{
    struct take *t = sorted_set_find(&q->receives, from, compare_receive);
    if (from->holder == 0)
        drop_node(q, from->peer.node_id);
    else if (t != NULL)
        destroy_receive(q, t);
    line_note_request(q, from->peer.node_id);
}

static void return_take(struct served_queue *q, const struct holder_id *id)
{
    LIST_FOR_EACH (node, &q->takes) {
        const struct recipient *from = &take_of(node)->from;
        if (from->peer.boot == id->boot && from->request_id == id->number) {
            destroy_receive(q, take_of(node));
            return;
        }
    }
    leases_return_take(q, id);
}

/* Executes the first settlement, or several if they acknowledge adjacent messages, and adds their verdicts.
 */
static void settle_next(struct served_queue *q, const struct recipient *from,
                        Flotilla__DetachedSettlement *const *settlements, size_t count,
                        struct bytes *verdicts)
{
    size_t acknowledged = leases_acknowledge_adjacent(q, settlements, count);
    for (size_t i = 0; i < acknowledged; i++)
        bytes_put_u8(verdicts, 0);
    if (acknowledged > 0)
        return;
    const Flotilla__DetachedSettlement *s = settlements[0];
    const struct holder_id take = {0, from->peer.boot, s->take};
    bool is_whole_take = s->outcome == OUTCOME_UNSENT && s->delivery == 0;
    if (is_whole_take)
        return_take(q, &take);
    bytes_put_u8(verdicts,
                 (uint8_t)(is_whole_take ? SETTLEMENT_APPLIED : leases_settle_detached(q, &take, s)));
    /* The lease may come from a successor that this leader does not know yet. Only a commit proves that a
     * verdict without an effect is based on the current state. */
    if (s->outcome != OUTCOME_UNSENT && !plan_is_pending(&q->leader->plan))
        PLAN(q, OPERATION_COUNT, .count = {TOTAL_ACKNOWLEDGED, 0});
}

static int on_settle(struct served_queue *q, const struct recipient *from,
                     const Flotilla__QueueSettleDetached *request)
{
    struct queue_plan *plan = &q->leader->plan;
    bool is_urgent = plan->is_urgent || request->is_awaited;
    for (size_t i = 0; i < request->n_settlements; i++) {
        const Flotilla__DetachedSettlement *s = request->settlements[i];
        if (s->outcome < OUTCOME_DONE || s->outcome > OUTCOME_UNSENT)
            return ERR_INVALID_ARGUMENT;
        is_urgent |= s->outcome != OUTCOME_DONE;
    }
    struct output *result = output_create(from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    for (size_t done; (done = result->verdicts.size) < request->n_settlements;) {
        const Flotilla__DetachedSettlement *s = request->settlements[done];
        if (s->reports_held_time)
            bytes_append(&result->held_ms, &(int64_t){leases_held_ms(q, s->offset)}, sizeof(int64_t));
        settle_next(q, from, request->settlements + done, request->n_settlements - done, &result->verdicts);
        plan_checkpoint(plan);
    }
    outputs_push(&q->leader->outputs, result);
    inactivity_note_use(q);
    plan->is_urgent = is_urgent;
    return 0;
}

static void on_position(struct served_queue *q, const struct recipient *from,
                        const Flotilla__ReaderPosition *position)
{
    const bool is_applied = queue_reader_report(q, from->peer, position);
    if (!position->is_final)
        return;
    LIST_FOR_EACH (node, &q->takes) /* They would make the sender the reader again. */
        if (take_of(node)->reader.node_id == from->peer.node_id)
            take_of(node)->reader = (struct holder_id){0};
    outputs_push_result(&q->leader->outputs, from, is_applied ? 0 : ERR_QUEUE_LOADING, NULL);
}

void takes_receive(struct served_queue *q, const struct recipient *from, const Flotilla__QueueFrame *frame)
{
    int status = 0;
    if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_TAKE)
        status = on_take(q, from, frame->take);
    else if (frame->body_case == FLOTILLA__QUEUE_FRAME__BODY_WAIT)
        on_withdrawal(q, from);
    else if (frame->settle_detached->position != NULL)
        on_position(q, from, frame->settle_detached->position);
    else
        status = on_settle(q, from, frame->settle_detached);
    if (status != 0)
        outputs_push_result(
            &q->leader->outputs, from, status,
            status == ERR_OVERLOADED ? limit_message(q->leader->log->env, LIMIT_QUEUE_RECEIVES) : NULL);
}

/* ---- passes ---- */

/* A take that could lease the last message must be able to report whether it has. */
static bool awaits_count(const struct served_queue *q, const struct take *t)
{
    return q->settings.counts_backlog && limits_counted_end(q) < min_i64(t->log_end, served_queue_end(q)) &&
           limits_counted_ready(q) <= (uint64_t)t->credit.messages;
}

/* A take blocks each key that it touches, so it fills up from one key first. Only open messages are indexed
 * by key, so this opens those that follow the run, and then finds the run again. Returns false if the take
 * must wait. */
static bool look_ahead(struct served_queue *q, struct take *t, struct run *run)
{
    if (!t->takes_key_runs || run->range.key_hash == 0 || t->credit.messages == 1 ||
        t->lookahead_passes >= LOOKAHEAD_PASSES)
        return true;
    t->lookahead_passes++;
    const uint64_t count = min_u64(LOOKAHEAD_MESSAGES, LOOKAHEAD_BYTES / (run->record.encoded.size + 1));
    backlog_open_until(q, run->range.level, run->range.first + (int64_t)count,
                       q->state->open.messages_in[MESSAGE_READY] + served_queue_capacity(q) / 2);
    return !q->is_waiting && dispatch_find(q, NULL, t->terms.is_visibility, run);
}

bool takes_may_wait(const struct line_waiter *w)
{
    return take_of_waiter(w)->wait != FLOTILLA__QUEUE_TAKE__WAIT__NEVER;
}

bool takes_is_visibility(const struct line_waiter *w)
{
    return take_of_waiter(w)->terms.is_visibility;
}

bool takes_may_serve(struct served_queue *q, const struct line_waiter *w)
{
    return queue_reader_admit(q, take_of_waiter(w)->reader) && !awaits_count(q, take_of_waiter(w));
}

/* Takes the take out of the deal, in which its receive may still get an offer. */
static void note_response(struct served_queue *q, struct take *t, bool has_messages)
{
    if (t->wait == FLOTILLA__QUEUE_TAKE__WAIT__NEVER ||
        (t->wait == FLOTILLA__QUEUE_TAKE__WAIT__IF_EMPTY && has_messages))
        waiter_set_room(q, &t->waiter, 0);
    waiter_release(q, &t->waiter);
    waiter_update(q, &t->waiter, false, true);
    if (has_messages)
        waiter_end_turn(q, &t->waiter);
    list_remove(&t->node);
    list_push(&q->responded_takes, &t->node);
}

bool takes_serve(struct served_queue *q, struct line_waiter *w, struct run *run, uint64_t limit)
{
    struct take *t = take_of_waiter(w);
    if (!look_ahead(q, t, run))
        return false;
    t->result = output_create(&t->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
    queue_reader_set(q, t->reader);
    struct range lease = {0};
    bool is_in_order = true;
    do {
        const bool continues_key =
            t->takes_key_runs && lease.key_hash != 0 && run->range.key_hash == lease.key_hash;
        if ((limit == 0 && !continues_key) || !dispatch_check_rank(q, w, &t->credit, run))
            break;
        uint64_t allowed =
            t->isolates_attempts ? suspects_pull_allowance(q, &t->credit, &run->range) : UINT64_MAX;
        if (allowed == 0)
            break;
        is_in_order &= run->range.first >= lease.end;
        const bool is_key_run = t->takes_key_runs && run->range.key_hash != 0;
        lease = dispatch_lease(q, &t->terms, &t->credit, t->result, run,
                               is_key_run ? allowed : min_u64(allowed, limit));
        if (!continues_key)
            limit -= is_key_run ? 1 : range_count(&lease);
        if (t->isolates_attempts)
            suspects_add_to_pull(q, &t->credit, &lease);
        search_note_lease(q, NULL, &lease);
        t->leased += range_count(&lease);
        t->leased_first += lease.deliveries == 1 ? range_count(&lease) : 0;
        plan_checkpoint(&q->leader->plan);
    } while (credit_is_left(&t->credit) && !output_is_full(t->result) &&
             dispatch_find(q, t->takes_key_runs ? &lease : NULL, t->terms.is_visibility, run));
    waiter_note_leases(q, w, t->leased);
    note_response(q, t, t->leased > 0);
    t->result->result.delivered = stats_delivered(q);
    if (is_in_order)
        queue_reader_push(q, t->result, t->leased, lease.end);
    else
        outputs_push(&q->leader->outputs, t->result);
    return true;
}

/* Sets `lease` to the attempt's next leased message. Returns false if there is none, or no credit for it. */
static bool find_repeatable(const struct served_queue *q, const struct take *t, struct range *lease)
{
    const struct range *r = range_set_at(&q->state->open, t->repeat_from);
    if (r == NULL || r->state != MESSAGE_LEASED || holder_id_compare(&r->holder, &t->terms.holder) != 0)
        r = leases_of(q, &t->terms.holder, t->repeat_from);
    if (r == NULL || !credit_is_left(&t->credit) || (t->repeated != NULL && output_is_full(t->repeated)))
        return false;
    *lease = *r;
    lease->first = max_i64(r->first, t->repeat_from);
    lease->end = lease->first + 1;
    return true;
}

/* Renews the attempt's leases and adds them to `repeated`. Returns false if a later pass must continue. */
static bool repeat_leases(struct served_queue *q, struct take *t)
{
    for (struct range lease; find_repeatable(q, t, &lease); t->repeat_from = lease.end) {
        struct cached_record record;
        enum read_result result = dispatch_has_capacity(q, t->from.peer.node_id)
                                      ? served_queue_read(q, lease.first, &record)
                                      : READ_LATER;
        if (result == READ_LATER)
            return false;
        if (result != READ_DONE)
            continue;
        if (t->repeated == NULL)
            t->repeated = output_create(&t->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
        output_add_record(t->repeated, &record, &lease);
        t->credit.messages--;
        t->credit.bytes -= (int64_t)record.encoded.size;
        lease.duration_ms = t->terms.duration_ms;
        lease.time_ms = time_after(q->leader->now_ms, lease.duration_ms);
        PLAN(q, OPERATION_PUT, .range = lease);
        plan_checkpoint(&q->leader->plan);
        leader_wake_at(q->leader, lease.time_ms);
    }
    return true;
}

bool takes_serve_retries(struct served_queue *q)
{
    for (struct list *node = list_first(&q->takes), *next; node != &q->takes; node = next) {
        next = node->next;
        struct take *t = take_of(node);
        if (t->is_attempt && !repeat_leases(q, t))
            return false;
        if (t->repeated == NULL)
            continue;
        t->result = t->repeated;
        t->repeated = NULL;
        outputs_push(&q->leader->outputs, t->result);
        note_response(q, t, true);
    }
    return true;
}

/* A message can be readable while takes are stalled. Offers and takes must then not alternate rapidly. */
void takes_reject_stalled(struct served_queue *q, int error)
{
    while (!list_empty(&q->takes)) {
        struct take *t = take_of(list_first(&q->takes));
        t->result = output_create(&t->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
        t->result->result.error = error;
        outputs_push(&q->leader->outputs, t->result);
        note_response(q, t, false);
    }
}

/* Lists the takes of one process that have leases. Attempts have the boot id 0. */
static void list_takes(const struct range_set *open, uint64_t boot, struct output *o)
{
    const struct range *r = range_set_seek(open, RANGES_BY_HOLDER, &(struct range){.holder.boot = boot});
    while (r != NULL && r->holder.node_id == 0 && r->holder.boot == boot && output_add_holder(o, r, true))
        r = range_set_next(open, RANGES_BY_HOLDER, r);
}

static void end_response(struct served_queue *q, struct take *t)
{
    end_take(q, t);
    waiter_end_claim(q, &t->waiter, &t->result->result);
    if (t->waiter.room == 0)
        destroy_receive(q, t);
    else if (t->result->result.error != 0)
        waiter_rest(q, &t->waiter);
}

static void complete_responses(struct served_queue *q)
{
    struct list *list = &q->responded_takes;
    uint64_t ready = q->settings.counts_backlog ? limits_counted_ready(q) : stats_ready(q);
    uint64_t undelivered = ready - min_u64(ready, q->state->open.returned);
    /* Only the last take of a pass may report that nothing remains. */
    LIST_FOR_EACH (node, list) {
        ready += take_of(node)->leased;
        undelivered += take_of(node)->leased_first;
    }
    while (!list_empty(list)) {
        struct take *t = take_of(list_first(list));
        ready -= t->leased;
        undelivered -= t->leased_first;
        t->result->result.count = ready;
        t->result->result.undelivered = undelivered;
        if (credit_is_left(&t->credit) && (t->leased > 0 || !t->is_immediate) && t->result->result.error == 0)
            marks_note_short_take(q);
        if (t->lists_takes) {
            list_takes(&q->state->open, 0, t->result);
            list_takes(&q->state->open, t->from.peer.boot, t->result);
        }
        end_response(q, t);
    }
}

void takes_finish(struct served_queue *q, bool is_waiting)
{
    while (!list_empty(&q->takes) && (!is_waiting || owner_excludes_takes(q))) {
        struct take *t = take_of(list_first(&q->takes));
        t->result = output_create(&t->from, FLOTILLA__QUEUE_FRAME__BODY_RESULT);
        queue_reader_push_empty(q, t->result);
        note_response(q, t, false);
    }
    if (!list_empty(&q->responded_takes))
        complete_responses(q);
}
