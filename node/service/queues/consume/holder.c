#include "node/service/queues/consume/holder_internal.h"

#include "node/base/assert.h"
#include "node/env/limit_usage.h"
#include "proto/lost_records.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    SETTLEMENTS_PER_REQUEST = 32,
    RANGES_PER_SETTLEMENT = 1024, /* Adding one moves the others, and a client chooses their order. */
    STALL_WAIT_MS = 5000,
};

/* Messages with the same outcome. */
struct settlement {
    struct lease_set leases;
    enum message_outcome outcome;
    int64_t delay_ms;
    char *error;
    int64_t done_below;      /* With OUTCOME_DONE, all messages below this offset are settled too. */
    bool spares_undelivered; /* With OUTCOME_DONE, messages that were never delivered stay. */
};

struct settle_request {
    struct list node;
    struct receiver_holder *holder;
    struct log_request request;
    uint64_t position;
    unsigned attempts;
    size_t count, foreign_acks;
    struct settlement settlements[SETTLEMENTS_PER_REQUEST];
};

static struct settle_request *settle_request_of(struct list *node)
{
    return LIST_ITEM(node, struct settle_request, node);
}

static void check_holder(const struct state_machine *m)
{
    const struct receiver_holder *h = container_of(m, struct receiver_holder, state);
    ASSERT(log_request_is_pending(&h->leave) ==
           sm_is_any(m, SM_BIT(HOLDER_CANCELING) | SM_BIT(HOLDER_DETACHING)));
    if (holder_is_attached(h))
        ASSERT(h->was_attached && log_client_is_connected(&h->client));
    else
        ASSERT(!log_request_is_pending(&h->poll) && h->polled_messages == 0 && h->room == 0);
    ASSERT(holder_is_attached(h) || (h->credit_messages == 0 && h->offered_ns == 0 && !h->is_idle));
    ASSERT((h->settle_count == 0) == list_empty(&h->settlements));
    ASSERT(!holder_has_ended(h) || (h->settle_count == 0 && h->foreign_acks == 0));
}

#define INTERRUPTED (SM_BIT(HOLDER_ATTACHING) | SM_BIT(HOLDER_ENDED))
static const struct sm_state holder_states[] = {
    [HOLDER_ATTACHING] = {"attaching", SM_BIT(HOLDER_ATTACHED) | INTERRUPTED},
    [HOLDER_ATTACHED] = {"attached", SM_BIT(HOLDER_CANCELING) | INTERRUPTED},
    [HOLDER_CANCELING] = {"canceling", SM_BIT(HOLDER_CANCELED) | INTERRUPTED},
    [HOLDER_CANCELED] = {"canceled", SM_BIT(HOLDER_HANDED_OVER) | SM_BIT(HOLDER_DETACHING) | INTERRUPTED},
    [HOLDER_HANDED_OVER] = {"handed over", SM_BIT(HOLDER_DETACHING) | INTERRUPTED},
    [HOLDER_DETACHING] = {"detaching", SM_BIT(HOLDER_DETACHED) | INTERRUPTED},
    [HOLDER_DETACHED] = {"detached", INTERRUPTED},
    [HOLDER_ENDED] = {"ended", 0},
};
static const struct sm_type holder_type = SM_TYPE("holder", holder_states, check_holder);

static uint64_t now_ns(const struct receiver_holder *h)
{
    return env_now_ns(h->owner->router->env);
}

static Flotilla__QueueFrame frame_of(const struct receiver_holder *h, Flotilla__QueueFrame__BodyCase body)
{
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = h->owner->queue_id;
    frame.holder = h->id;
    frame.attachment = h->attachment;
    frame.body_case = body;
    return frame;
}

static void fail(struct receiver_holder *h, int status, const char *text)
{
    holder_end(h);
    h->owner->failed(h->owner, status, text);
}

/* Returns true for a success. After an error, the holder attaches again or ends. */
static bool check_result(struct receiver_holder *h, const Flotilla__QueueResult *result)
{
    h->owner->changed(h->owner);
    if (result->error == 0)
        return true;
    if (retry_can_help(result->error))
        log_client_retry(&h->client);
    else
        fail(h, result->error, log_result_text(result));
    return false;
}

/* ---- ranges on the wire ---- */

/* Returns an empty range for invalid values. */
static struct lease_range checked_range(int64_t first, uint32_t count, uint32_t delivery)
{
    bool is_valid = first >= 0 && first <= INT64_MAX - count;
    return is_valid ? (struct lease_range){first, count, delivery} : (struct lease_range){0};
}

static int64_t decode_offset(const struct receiver_holder *h, int64_t offset)
{
    return offset >= 0 && offset < INBOX_FIRST_OFFSET ? h->first_offset + offset : -1;
}

static struct lease_range decode_range(const struct receiver_holder *h, const Flotilla__LeaseRange *range)
{
    return checked_range(decode_offset(h, range->first), range->count, range->delivery);
}

Flotilla__LeaseRange **lease_set_encode(const struct lease_set *set, int64_t first_offset)
{
    size_t count = set->range_count;
    if (count == 0)
        return NULL;
    Flotilla__LeaseRange **pointers = memory_alloc(count * (sizeof *pointers + sizeof **pointers));
    Flotilla__LeaseRange *ranges = (Flotilla__LeaseRange *)(pointers + count);
    for (size_t i = 0; i < count; i++) {
        flotilla__lease_range__init(&ranges[i]);
        ranges[i].first = set->ranges[i].first - first_offset;
        ranges[i].count = set->ranges[i].count;
        ranges[i].delivery = set->ranges[i].delivery;
        pointers[i] = &ranges[i];
    }
    return pointers;
}

/* ---- lost leases ---- */

static void report_lost(struct receiver_holder *h, struct lease_range range, int cause)
{
    for (uint32_t i = 0; i < range.count; i++)
        h->owner->lease_lost(h->owner, (struct message_ref){h->partition, range.delivery, range.first + i},
                             cause);
}

static void lose_leases(struct receiver_holder *h, Flotilla__LeaseRange *const *ranges, size_t count,
                        int cause)
{
    for (size_t i = 0; i < count; i++) {
        struct lease_range range = decode_range(h, ranges[i]), taken;
        lease_set_remove(&h->buffered, range);
        while (lease_set_take(&h->held, range, &taken)) {
            lease_set_add(&h->lost, taken);
            report_lost(h, taken, cause);
        }
    }
}

/* ---- settlements ---- */

static bool matches(const struct settlement *s, enum message_outcome outcome, int64_t delay_ms,
                    const char *error)
{
    return s->leases.range_count < RANGES_PER_SETTLEMENT && s->outcome == outcome &&
           s->delay_ms == delay_ms &&
           strncmp(s->error != NULL ? s->error : "", error, MESSAGE_ERROR_MAX) == 0;
}

static char *copy_error(const char *error)
{
    size_t length = strnlen(error, MESSAGE_ERROR_MAX);
    if (length == 0)
        return NULL;
    char *copy = memory_dup(error, length + 1);
    copy[length] = '\0';
    return copy;
}

/* A settlement's leases are sorted, so a returned range can join it only at the end. */
static bool would_overtake(const struct receiver_holder *h, const struct settlement *s,
                           struct lease_range range)
{
    if (!h->owner->redelivers_in_order || (s->outcome != OUTCOME_RETRY && s->outcome != OUTCOME_RELEASE) ||
        s->leases.range_count == 0)
        return false;
    const struct lease_range *last = &s->leases.ranges[s->leases.range_count - 1];
    return range.delivery != last->delivery ? range.delivery < last->delivery : range.first < last->first;
}

/* Joins only the last settlement, because an extension must stay ahead of a later outcome of its message. */
static void add_settlement(struct receiver_holder *h, struct lease_range range, enum message_outcome outcome,
                           int64_t delay_ms, const char *error, bool spares_undelivered)
{
    if (holder_has_ended(h))
        return;
    struct settle_request *r =
        list_empty(&h->settlements) ? NULL : settle_request_of(list_last(&h->settlements));
    bool is_open = r != NULL && r->attempts == 0;
    if (!is_open || !matches(&r->settlements[r->count - 1], outcome, delay_ms, error) ||
        r->settlements[r->count - 1].spares_undelivered != spares_undelivered ||
        would_overtake(h, &r->settlements[r->count - 1], range)) {
        if (!is_open || r->count == SETTLEMENTS_PER_REQUEST) {
            r = memory_zalloc(sizeof *r);
            r->holder = h;
            r->position = ++h->owner->settle_position;
            list_push(&h->settlements, &r->node);
            h->settle_count++;
        }
        r->settlements[r->count++] = (struct settlement){.outcome = outcome,
                                                         .delay_ms = delay_ms,
                                                         .error = copy_error(error),
                                                         .spares_undelivered = spares_undelivered};
    }
    lease_set_add(&r->settlements[r->count - 1].leases, range);
    if (outcome == OUTCOME_UNSENT)
        h->unsent_position = r->position;
}

void holder_add_settlement(struct receiver_holder *h, struct lease_range range, enum message_outcome outcome,
                           int64_t delay_ms, const char *error)
{
    add_settlement(h, range, outcome, delay_ms, error, false);
}

static void remove_settle_request(struct receiver_holder *h, struct settle_request *r)
{
    list_remove(&r->node);
    h->settle_count--;
    h->foreign_acks -= r->foreign_acks;
}

static void free_settle_request(struct settle_request *r)
{
    for (size_t i = 0; i < r->count; i++) {
        lease_set_clear(&r->settlements[i].leases);
        free(r->settlements[i].error);
    }
    free(r);
}

/* Returns true if the client must learn that this settlement had no effect. Any repeated outcome other than
 * OUTCOME_DONE may lack an effect because its first attempt had one. */
static bool is_loss_reported(const struct settle_request *r, const struct settlement *s)
{
    return s->outcome == OUTCOME_DONE ||
           (r->attempts == 1 && s->outcome != OUTCOME_EXTEND && s->outcome != OUTCOME_UNSENT);
}

static void on_settled(struct log_request *req, const Flotilla__QueueResult *result,
                       const struct slice *payload)
{
    (void)payload;
    struct settle_request *r = container_of(req, struct settle_request, request);
    struct receiver_holder *h = r->holder;
    if (!check_result(h, result))
        return;
    remove_settle_request(h, r);
    for (size_t i = 0; i < r->count; i++) {
        struct settlement *s = &r->settlements[i];
        for (size_t j = 0; j < result->n_lost; j++) {
            struct lease_range taken;
            while (lease_set_take(&s->leases, decode_range(h, result->lost[j]), &taken)) {
                if (is_loss_reported(r, s))
                    report_lost(h, taken, ERR_LEASE_LOST);
                else if (s->outcome == OUTCOME_EXTEND)
                    lose_leases(h, &result->lost[j], 1, ERR_LEASE_LOST);
            }
        }
    }
    free_settle_request(r);
}

static void send_settle_request(struct receiver_holder *h, struct settle_request *r, bool is_awaited)
{
    Flotilla__QueueSettlement settlements[SETTLEMENTS_PER_REQUEST], *pointers[SETTLEMENTS_PER_REQUEST];
    for (size_t i = 0; i < r->count; i++) {
        const struct settlement *s = &r->settlements[i];
        pointers[i] = &settlements[i];
        flotilla__queue_settlement__init(&settlements[i]);
        settlements[i].ranges = lease_set_encode(&s->leases, h->first_offset);
        settlements[i].n_ranges = s->leases.range_count;
        for (size_t j = 0;
             j < s->leases.range_count && s->outcome == OUTCOME_DONE && h->owner->is_topic_consumer; j++)
            settlements[i].ranges[j]->delivery = 0;
        settlements[i].outcome = s->outcome;
        settlements[i].done_below = s->done_below;
        settlements[i].spares_undelivered = s->spares_undelivered;
        settlements[i].delay_ms = s->delay_ms;
        if (s->error != NULL)
            settlements[i].error = s->error;
    }
    Flotilla__QueueSettle settle = FLOTILLA__QUEUE_SETTLE__INIT;
    settle.settlements = pointers;
    settle.n_settlements = r->count;
    settle.is_awaited = h->is_awaited = is_awaited;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_SETTLE);
    frame.settle = &settle;
    r->attempts++;
    log_client_request(&h->client, &r->request, &frame, NULL, on_settled);
    for (size_t i = 0; i < r->count; i++)
        free(settlements[i].ranges);
}

/* Ends the leader's wait for other operations, in which the settlements that were sent earlier may be. */
static void send_awaited_notice(struct receiver_holder *h)
{
    Flotilla__QueueSettle settle = FLOTILLA__QUEUE_SETTLE__INIT;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_SETTLE);
    settle.is_awaited = h->is_awaited = true;
    frame.settle = &settle;
    log_client_send(&h->client, &frame, NULL);
}

/* The requests that are not pending are at the end of the list. */
static void send_settlements(struct receiver_holder *h, bool is_awaited)
{
    struct list *node = list_last(&h->settlements);
    while (node != &h->settlements && !log_request_is_pending(&settle_request_of(node)->request))
        node = node->prev;
    for (node = node->next; node != &h->settlements; node = node->next)
        send_settle_request(h, settle_request_of(node), is_awaited);
    if (is_awaited && !h->is_awaited && !list_empty(&h->settlements))
        send_awaited_notice(h);
}

int holder_settle(struct receiver_holder *h, struct message_ref ref, enum message_outcome outcome,
                  int64_t delay_ms, const char *error)
{
    return holder_settle_range(h, checked_range(ref.offset, 1, ref.delivery), outcome, delay_ms, error);
}

static bool may_settle(const struct receiver_holder *h)
{
    return limit_admits(h->owner->router->env, LIMIT_CONSUMER_SETTLEMENTS, h->settle_count + 1);
}

int holder_settle_range(struct receiver_holder *h, struct lease_range range, enum message_outcome outcome,
                        int64_t delay_ms, const char *error)
{
    bool is_held = lease_set_overlaps(&h->held, range);
    if (!is_held && !lease_set_overlaps(&h->lost, range))
        return ERR_INVALID_ARGUMENT;
    if (outcome != OUTCOME_EXTEND) {
        lease_set_take(is_held ? &h->held : &h->lost, range, NULL);
        lease_set_remove(&h->overdue, range);
        lease_set_remove(&h->uncounted, range);
    } else if (!may_settle(h)) {
        return ERR_OVERLOADED;
    }
    /* A late acknowledgement still counts unless another holder has the message. */
    if (is_held || outcome == OUTCOME_DONE)
        holder_add_settlement(h, range, outcome, delay_ms, error != NULL ? error : "");
    return 0;
}

int holder_acknowledge_any(struct receiver_holder *h, int64_t offset, uint32_t count, enum ack_scope scope)
{
    if (holder_has_ended(h))
        return 0;
    if (h->foreign_acks >= PREFETCH_MAX || !may_settle(h))
        return ERR_OVERLOADED;
    const bool is_cumulative = scope == ACK_SCOPE_CUMULATIVE, spares = scope == ACK_SCOPE_DELIVERED;
    const int64_t first = is_cumulative ? h->first_offset : offset + 1 - count;
    for (struct lease_range range; !spares && lease_set_find(&h->buffered, first, offset + 1, &range);) {
        lease_set_remove(&h->buffered, range);
        holder_add_settlement(h, range, OUTCOME_DONE, -1, "");
    }
    add_settlement(h, (struct lease_range){offset + 1 - count, count, 0}, OUTCOME_DONE, -1, "", spares);
    struct settle_request *r = settle_request_of(list_last(&h->settlements));
    struct settlement *s = &r->settlements[r->count - 1];
    s->done_below = max_i64(s->done_below, is_cumulative ? offset - first : 0);
    r->foreign_acks++;
    h->foreign_acks++;
    return 0;
}

bool holder_has_settled(const struct receiver_holder *h, uint64_t position)
{
    return list_empty(&h->settlements) || settle_request_of(list_first(&h->settlements))->position > position;
}

void holder_extend_buffered(struct receiver_holder *h)
{
    for (size_t i = 0; i < h->buffered.range_count && may_settle(h); i++)
        holder_add_settlement(h, h->buffered.ranges[i], OUTCOME_EXTEND, -1, "");
}

static int compare_offsets(const void *a, const void *b)
{
    const struct lease_range *x = a, *y = b;
    return (x->first > y->first) - (x->first < y->first);
}

/* Releases and frees a set. The order of its deliveries is unknown here, and that of the offsets is the
 * closest. */
static void release_set(struct receiver_holder *h, struct lease_set *set)
{
    if (h->owner->redelivers_in_order && set->range_count > 1)
        qsort(set->ranges, set->range_count, sizeof *set->ranges, compare_offsets);
    for (size_t i = 0; i < set->range_count; i++)
        holder_add_settlement(h, set->ranges[i], OUTCOME_RELEASE, 0, "");
    lease_set_clear(set);
}

void holder_release_held(struct receiver_holder *h)
{
    release_set(h, &h->held);
    lease_set_clear(&h->uncounted);
}

void holder_release_uncounted(struct receiver_holder *h)
{
    struct lease_set excused = {0};
    for (size_t i = 0; i < h->uncounted.range_count; i++)
        for (struct lease_range range; lease_set_take(&h->held, h->uncounted.ranges[i], &range);)
            lease_set_add(&excused, range);
    release_set(h, &excused);
    lease_set_clear(&h->uncounted);
}

/* ---- asking for messages ---- */

/* OUTCOME_UNSENT frees a delivery number, so the message's next lease looks like the returned one. If the
 * result were lost, the next attachment would claim that lease, and the leader would resend only the later
 * messages. */
bool holder_may_ask(const struct receiver_holder *h)
{
    return holder_is_attached(h) && !h->is_shedding && !log_request_is_pending(&h->poll) &&
           holder_has_settled(h, h->unsent_position);
}

void holder_add_credit(struct receiver_holder *h, uint32_t messages, uint64_t bytes)
{
    ASSERT(holder_may_ask(h));
    Flotilla__QueueCredit credit = FLOTILLA__QUEUE_CREDIT__INIT;
    credit.messages = messages;
    credit.bytes = bytes;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_CREDIT);
    frame.credit = &credit;
    h->is_idle = false;
    h->credit_messages += messages;
    h->credit_bytes += (int64_t)bytes;
    log_client_send(&h->client, &frame, NULL);
}

void holder_report_pause(struct receiver_holder *h, Flotilla__TransactionPause pause)
{
    Flotilla__QueueCredit credit = FLOTILLA__QUEUE_CREDIT__INIT;
    credit.pause = pause;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_CREDIT);
    frame.credit = &credit;
    log_client_send(&h->client, &frame, NULL);
}

static void on_polled(struct log_request *req, const Flotilla__QueueResult *result,
                      const struct slice *payload)
{
    (void)payload;
    struct receiver_holder *h = container_of(req, struct receiver_holder, poll);
    h->polled_messages = 0;
    if (!check_result(h, result))
        return;
    h->room = result->room;
    if (h->offered_ns == 0) /* The offer may be newer. */
        h->head = log_head_reported(result->rank, now_ns(h));
    h->remaining = result->count;
    h->is_idle = h->credit_messages <= 0;
    if (log_head_is_outranked(&h->head, h->polled_min_rank))
        return;
    h->was_polled = true;
    h->is_drained |= h->poll_is_empty;
}

static void send_poll(struct receiver_holder *h, Flotilla__QueuePoll *poll)
{
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_POLL);
    poll->is_prefetch = h->owner->prefetches;
    frame.poll = poll;
    h->polled_messages = poll->messages;
    h->polled_min_rank = poll->min_rank;
    h->polled_ns = now_ns(h);
    h->offered_ns = h->room = 0;
    h->is_idle = false;
    h->poll_is_empty = poll->messages > 0 && poll->room == 0;
    log_client_request(&h->client, &h->poll, &frame, NULL, on_polled);
}

void holder_poll(struct receiver_holder *h, uint32_t messages, uint64_t bytes, uint32_t room,
                 unsigned min_rank)
{
    ASSERT(holder_may_ask(h));
    Flotilla__QueuePoll poll = FLOTILLA__QUEUE_POLL__INIT;
    poll.messages = messages;
    poll.bytes = bytes;
    poll.room = room;
    poll.min_rank = min_rank;
    send_poll(h, &poll);
}

void holder_wait(struct receiver_holder *h, uint32_t room)
{
    ASSERT(!log_request_is_pending(&h->poll));
    Flotilla__QueueWait wait = FLOTILLA__QUEUE_WAIT__INIT;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_WAIT);
    wait.room = h->room = room;
    frame.wait = &wait;
    h->offered_ns = 0;
    log_client_send(&h->client, &frame, NULL);
}

void holder_withdraw_credit(struct receiver_holder *h)
{
    Flotilla__QueuePoll poll = FLOTILLA__QUEUE_POLL__INIT;
    poll.withdraws_credit = true;
    h->credit_messages = h->credit_bytes = 0;
    send_poll(h, &poll);
}

void holder_begin_drain(struct receiver_holder *h)
{
    h->is_drained = h->poll_is_empty = false;
}

static void use_credit(struct receiver_holder *h, const Flotilla__RecordRun *run)
{
    if (log_request_is_pending(&h->poll)) {
        h->polled_messages -= run->count < h->polled_messages ? run->count : h->polled_messages;
        h->poll_is_empty = false;
    } else {
        h->credit_messages -= run->count;
        h->credit_bytes -= run->size;
    }
}

static void receive_messages(struct receiver_holder *h, const Flotilla__QueueDeliver *deliver,
                             const struct slice *payload)
{
    size_t at = 0;
    for (size_t i = 0; i < deliver->n_runs; i++) {
        const Flotilla__RecordRun *run = deliver->runs[i];
        if (run->size > payload->size - at) {
            log_client_retry(&h->client);
            return;
        }
        struct lease_range range = checked_range(decode_offset(h, run->first), run->count, run->deliveries);
        holder_buffer_run(h, run, range, slice_sub(*payload, at, run->size));
        at += run->size;
        if (!deliver->is_repeated)
            use_credit(h, run);
    }
}

/* ---- attaching ---- */

static void on_attached(struct log_request *req, const Flotilla__QueueResult *result,
                        const struct slice *payload)
{
    (void)payload;
    struct receiver_holder *h = container_of(req, struct receiver_holder, attach);
    h->owner->has_dropped_settlements |= result->error == ERR_LEASE_LOST && !list_empty(&h->settlements);
    /* A consumer that is attached already has no request to answer, and outlasts a leader that loads. */
    bool is_overloaded = result->error == ERR_OVERLOADED;
    bool has_failed = log_client_failure(&h->client, req, result->error) != 0;
    if (h->was_attached ? is_overloaded && has_failed : is_overloaded || has_failed) {
        h->owner->changed(h->owner);
        fail(h, result->error, log_result_text(result));
    } else if (check_result(h, result)) {
        /* Resent leases use no credit, so they must arrive before the consumer asks for more. They precede
         * the result of this poll. */
        if (h->was_attached && h->owner->is_consumer)
            holder_withdraw_credit(h);
        h->was_attached = true;
        sm_move(&h->state, HOLDER_ATTACHED);
        h->seek_epoch = result->seek_epoch;
        lose_leases(h, result->lost, result->n_lost, ERR_LEASE_LOST);
    }
}

static void add_all(struct lease_set *to, const struct lease_set *from)
{
    for (size_t i = 0; i < from->range_count; i++)
        lease_set_add(to, from->ranges[i]);
}

void holder_mark_overdue(struct receiver_holder *h)
{
    lease_set_clear(&h->overdue);
    add_all(&h->overdue, &h->held);
    add_all(&h->overdue, &h->lost);
}

static void on_connected(struct log_client *c)
{
    struct receiver_holder *h = container_of(c, struct receiver_holder, client);
    struct lease_set known = {0};
    add_all(&known, &h->held);
    add_all(&known, &h->buffered);
    LIST_FOR_EACH (node, &h->settlements) {
        for (size_t i = 0; i < settle_request_of(node)->count; i++)
            add_all(&known, &settle_request_of(node)->settlements[i].leases);
    }
    Flotilla__QueueAttach attach = FLOTILLA__QUEUE_ATTACH__INIT;
    attach.held = lease_set_encode(&known, h->first_offset);
    attach.n_held = known.range_count;
    attach.lease_ms = h->owner->lease_ms;
    attach.is_consumer = h->owner->is_consumer;
    attach.is_exclusive = h->owner->is_consumer && h->owner->is_exclusive;
    attach.priority = h->owner->priority;
    if (h->owner->slot->account != NULL)
        attach.user = (char *)fair_hold_user(h->owner->slot);
    if (h->owner->selector != NULL)
        attach.selector = h->owner->selector;
    attach.client_user = h->owner->client.user;
    attach.client_name = h->owner->client.name;
    attach.client_address = h->owner->client.address;
    attach.filter_user = h->owner->filter_user;
    attach.selector_syntax = h->owner->selector_syntax;
    attach.isolates_attempts = h->owner->isolates_attempts;
    attach.retries_unseen = h->owner->retries_unseen;
    attach.affinity = h->owner->affinity;
    attach.is_failover = h->owner->is_failover;
    attach.ignores_delays = h->owner->ignores_delays;
    attach.seek_epoch = h->seek_epoch;
    attach.is_evictable = h->owner->is_topic_consumer;
    Flotilla__FailoverSpread spread = FLOTILLA__FAILOVER_SPREAD__INIT;
    spread.name = h->owner->spread_name;
    spread.partition = h->partition;
    spread.is_returning = h->was_attached;
    attach.spread = spread.name != NULL ? &spread : NULL;
    h->attachment++;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_ATTACH);
    frame.attach = &attach;
    log_client_request(c, &h->attach, &frame, NULL, on_attached);
    free(attach.held);
    lease_set_clear(&known);
}

/* The leader's credit, turn and offer belong to one attachment. */
static void leave_attachment(struct receiver_holder *h, enum holder_state state)
{
    h->is_idle = false;
    h->credit_messages = h->credit_bytes = 0;
    h->offered_ns = h->room = h->polled_messages = 0;
    h->head = (struct log_head){0};
    sm_move(&h->state, state);
}

static bool has_left(const struct receiver_holder *h)
{
    return sm_is(&h->state, HOLDER_DETACHED) && list_empty(&h->settlements);
}

static void on_disconnected(struct log_client *c)
{
    struct receiver_holder *h = container_of(c, struct receiver_holder, client);
    leave_attachment(h, HOLDER_ATTACHING);
    h->owner->changed(h->owner);
}

void holder_reattach(struct receiver_holder *h)
{
    if (!holder_has_ended(h))
        log_client_reconnect(&h->client);
}

/* The queue's other logs may still have messages, so the receiver ends only once none has arrived for a
 * while. */
static void note_lost_records(struct receiver_holder *h)
{
    struct holder_owner *owner = h->owner;
    if (owner->stalled_since_ns == 0)
        owner->stalled_since_ns = now_ns(h);
    if (now_ns(h) - owner->stalled_since_ns < STALL_WAIT_MS * NS_PER_MS)
        log_client_retry(&h->client);
    else
        fail(h, ERR_CORRUPT, LOST_RECORDS_MESSAGE);
}

bool holders_dispatch(struct queue_router *r, const Flotilla__QueueFrame *frame, const struct slice *payload)
{
    struct receiver_holder *h;
    HASH_FIND(hh, r->holders, &frame->holder, sizeof frame->holder, h);
    if (h == NULL || frame->attachment != h->attachment || !log_client_is_connected(&h->client))
        return h != NULL;
    h->owner->changed(h->owner);
    switch (frame->body_case) {
    case FLOTILLA__QUEUE_FRAME__BODY_DELIVER:
        h->owner->stalled_since_ns = 0;
        receive_messages(h, frame->deliver, payload);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_OFFER:
        h->offered_ns = max_u64(now_ns(h), 1);
        h->head = log_head_reported(frame->offer->rank, now_ns(h));
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_ACTIVE:
        h->role = frame->active->is_active ? HOLDER_ACTIVE : HOLDER_STANDBY;
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_LEASES_LOST:
        lose_leases(h, frame->leases_lost->ranges, frame->leases_lost->n_ranges, ERR_TIMED_OUT);
        break;
    case FLOTILLA__QUEUE_FRAME__BODY_DETACHED:
        if (frame->detached->error == ERR_UNKNOWN_QUEUE)
            fail(h, ERR_UNKNOWN_QUEUE, "the queue has been deleted");
        else if (frame->detached->error == ERR_LEASE_LOST)
            fail(h, ERR_LEASE_LOST, "a seek has restarted the queue");
        else if (frame->detached->error == ERR_CORRUPT)
            note_lost_records(h);
        else if (frame->detached->error == ERR_QUEUE_STATE_FULL)
            fail(h, ERR_QUEUE_STATE_FULL,
                 "the selector cannot reach its next message, because too many earlier messages do not match "
                 "it; consume or purge those, and try again");
        else
            log_client_retry(&h->client);
        break;
    default:
        break;
    }
    return true;
}

/* ---- leaving ---- */

static void on_left(struct log_request *req, const Flotilla__QueueResult *result, const struct slice *payload)
{
    (void)payload;
    struct receiver_holder *h = container_of(req, struct receiver_holder, leave);
    if (check_result(h, result))
        sm_move(&h->state, sm_is(&h->state, HOLDER_CANCELING) ? HOLDER_CANCELED : HOLDER_DETACHED);
}

static void send_cancel(struct receiver_holder *h)
{
    Flotilla__QueueCancel cancel = FLOTILLA__QUEUE_CANCEL__INIT;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_CANCEL);
    cancel.is_lost = h->owner->is_lost;
    cancel.metadata_version = h->owner->cancel_version;
    frame.cancel = &cancel;
    log_client_request(&h->client, &h->leave, &frame, NULL, on_left);
    sm_move(&h->state, HOLDER_CANCELING);
}

/* It needs no result, because a new connection repeats it. */
static void send_handover(struct receiver_holder *h)
{
    Flotilla__QueueCancel cancel = FLOTILLA__QUEUE_CANCEL__INIT;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_CANCEL);
    cancel.hands_over = true;
    frame.cancel = &cancel;
    log_client_send(&h->client, &frame, NULL);
    sm_move(&h->state, HOLDER_HANDED_OVER);
}

static void send_detach(struct receiver_holder *h)
{
    Flotilla__QueueDetach detach = FLOTILLA__QUEUE_DETACH__INIT;
    Flotilla__QueueFrame frame = frame_of(h, FLOTILLA__QUEUE_FRAME__BODY_DETACH);
    frame.detach = &detach;
    log_request_stop(&h->client, &h->leave);
    log_client_request(&h->client, &h->leave, &frame, NULL, on_left);
}

/* The cancel precedes the settlements, so that leftover credit does not lease the returned messages again.
 * The detach waits for the cancel's result, so that it counts no failure for a message that was still in
 * flight. So does the handover, so that the successor receives such a message before the later ones. */
void holder_advance(struct receiver_holder *h, enum holder_goal goal, bool is_awaited)
{
    if (goal != HOLDER_STAY && (h->attachment == 0 || has_left(h)))
        holder_end(h);
    if (!holder_is_attached(h))
        return;
    if (h->is_shedding && h->is_idle)
        holder_return_buffered(h);
    else if (h->is_shedding && !log_request_is_pending(&h->poll))
        holder_withdraw_credit(h);
    if (goal != HOLDER_STAY && sm_is(&h->state, HOLDER_ATTACHED))
        send_cancel(h);
    send_settlements(h, is_awaited);
    if (goal == HOLDER_CANCEL && sm_is(&h->state, HOLDER_CANCELED) && h->owner->hands_over_on_cancel)
        send_handover(h);
    if (goal == HOLDER_LEAVE && sm_is_any(&h->state, SM_BIT(HOLDER_CANCELED) | SM_BIT(HOLDER_HANDED_OVER)) &&
        !log_request_is_pending(&h->poll)) {
        send_detach(h);
        sm_move(&h->state, HOLDER_DETACHING);
    }
}

void holder_end(struct receiver_holder *h)
{
    if (holder_has_ended(h))
        return;
    /* While the link is up, the leader would keep the holder and its leases. */
    if (log_client_is_connected(&h->client) && h->state.state < HOLDER_DETACHING)
        send_detach(h);
    log_client_close(&h->client);
    while (!list_empty(&h->settlements)) {
        struct settle_request *r = settle_request_of(list_first(&h->settlements));
        remove_settle_request(h, r);
        free_settle_request(r);
    }
    leave_attachment(h, HOLDER_ENDED);
}

struct receiver_holder *holder_create(struct holder_owner *owner, struct queue_log_ref log)
{
    static const struct log_client_callbacks callbacks = {.connected = on_connected,
                                                          .disconnected = on_disconnected};
    struct queue_router *r = owner->router;
    struct receiver_holder *h = memory_zalloc(sizeof *h);
    h->owner = owner;
    h->partition = log.partition;
    h->first_offset = log.first_offset;
    h->id = ++r->last_id;
    sm_init(&h->state, &holder_type);
    list_init(&h->runs);
    list_init(&h->settlements);
    HASH_ADD(hh, r->holders, id, sizeof h->id, h);
    log_client_open(&h->client, r, log.id, &callbacks);
    return h;
}

void holder_destroy(struct receiver_holder *h)
{
    holder_end(h);
    holder_drop_runs(h);
    run_reader_close(&h->reader);
    lease_set_clear(&h->held);
    lease_set_clear(&h->lost);
    lease_set_clear(&h->overdue);
    lease_set_clear(&h->uncounted);
    delivery_times_close(&h->times);
    HASH_DEL(h->owner->router->holders, h);
    free(h);
}
