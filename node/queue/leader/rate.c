/* A queue has one token bucket, at the leader of its first log. With several logs, each of them borrows from
 * that lender, including the first one (decision 32).
 *
 * A log asks only while a consumer waits for one of its messages, and a loan lapses, so idle logs neither use
 * the rate nor save up a burst. None of this is replicated: a lost frame or an election only loses tokens. */
#include "node/queue/leader/rate.h"
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <math.h>
#include <stdlib.h>

enum {
    BURST_MS = 50, /* The bucket holds the tokens of this time, which makes up for late timers. */
    TICK_MS = 5,
    LOAN_MS = 250,     /* Then an unused token lapses. */
    RENEWAL_MS = 250,  /* A log repeats its request this often, and waits this long for the first response. */
    SILENCE_MS = 1000, /* After this time without a frame, each side does without the other. */
    SHARES_MAX = 8,    /* Limit on the parts into which the lender divides the tokens of one tick. */
};

/* A log that waits at the lender. */
struct borrower {
    uint64_t log_id;
    struct queue_peer peer;
    uint32_t level;
    uint64_t wanted, arrival, asked_ns;
};

enum {
    IDLE,
    ASKING, /* The bucket may have tokens, so polls wait for the response. */
    QUEUED,
    /* The consumer may have left since the request, so the next pass must want the grant again. */
    GRANTED,
    CHECKING,
};

struct rate {
    struct served_queue *queue;
    struct {
        double tokens;
        uint64_t refilled_ns;
        struct sorted_set by_log, by_turn; /* Of struct borrower. */
        uint64_t arrivals;
        struct env_timer timer; /* It runs while there are borrowers. */
    } bucket;
    struct {
        struct state_machine machine;
        uint64_t tokens, granted, lapses_ns, returned_ns;
        unsigned level; /* Of the last request. */
        uint64_t asked_ns;
        uint64_t silent_since_ns; /* The time of the oldest request without a response, or UINT64_MAX. */
        int64_t pass_ms;          /* The latest cluster time of a pass. */
    } loan;
    bool has_leased, is_pending; /* In the latest pass. */
};

static void check_loan(const struct state_machine *m)
{
    const struct rate *r = container_of(m, struct rate, loan.machine);
    ASSERT((r->loan.granted > 0) == sm_is_any(m, SM_BIT(GRANTED) | SM_BIT(CHECKING)));
}

static const struct sm_state loan_states[] = {
    [IDLE] = {"idle", SM_BIT(ASKING) | SM_BIT(GRANTED)},
    [ASKING] = {"asking", SM_BIT(QUEUED) | SM_BIT(GRANTED)},
    [QUEUED] = {"queued", SM_BIT(IDLE) | SM_BIT(GRANTED)},
    [GRANTED] = {"granted", SM_BIT(GRANTED) | SM_BIT(CHECKING)},
    [CHECKING] = {"checking", SM_BIT(IDLE) | SM_BIT(GRANTED)},
};
static const struct sm_type loan_type = SM_TYPE("loan", loan_states, check_loan);

static uint64_t now_ns(const struct served_queue *q)
{
    return env_now_ns(q->leader->log->env);
}

static bool has_passed(const struct served_queue *q, uint64_t since_ns, uint64_t duration_ms)
{
    return since_ns <= now_ns(q) && now_ns(q) - since_ns >= duration_ms * NS_PER_MS;
}

struct rate *rate_create(struct served_queue *q)
{
    struct rate *r = memory_alloc(sizeof *r);
    *r = (struct rate){q, .bucket = {1, now_ns(q)}, .loan.silent_since_ns = UINT64_MAX};
    sm_init(&r->loan.machine, &loan_type);
    return r;
}

void rate_destroy(struct rate *rate)
{
    env_timer_stop(rate->queue->leader->log->env, &rate->bucket.timer);
    sorted_set_clear(&rate->bucket.by_turn, NULL);
    sorted_set_clear(&rate->bucket.by_log, free);
    free(rate);
}

static bool borrows(const struct served_queue *q)
{
    return q->partitions > 1 && !env_sabotaged(q->leader->log->env, SABOTAGE_RATE_PER_PARTITION);
}

static void send_tokens(const struct served_queue *q, struct queue_peer to, uint64_t log_id,
                        Flotilla__TokenAction action, uint64_t count)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    Flotilla__QueueTokens tokens = FLOTILLA__QUEUE_TOKENS__INIT;
    tokens.action = action;
    tokens.count = count;
    tokens.sender_log_id = q->leader->log->id;
    tokens.level = q->rate->loan.level;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.log_id = log_id;
    frame.queue_id = q->id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_TOKENS;
    frame.tokens = &tokens;
    runtime->send(runtime->data, to, &frame, NULL, 0);
}

/* ---- the bucket and its lender ---- */

static double tokens_per_ns(const struct served_queue *q)
{
    return (double)q->settings.rate / (borrows(q) ? 1 : q->partitions) / (double)NS_PER_S;
}

static void fill_bucket(struct served_queue *q, uint64_t returned)
{
    struct rate *r = q->rate;
    const double added = tokens_per_ns(q) * (double)(now_ns(q) - r->bucket.refilled_ns) + (double)returned;
    r->bucket.tokens = fmin(r->bucket.tokens + added, 1 + tokens_per_ns(q) * (double)(BURST_MS * NS_PER_MS));
    r->bucket.refilled_ns = now_ns(q);
}

static uint64_t until_next_token_ns(const struct served_queue *q)
{
    const double missing = fmax(1 - q->rate->bucket.tokens, 0);
    return max_u64((uint64_t)(missing / tokens_per_ns(q)) + 1, TICK_MS * NS_PER_MS);
}

static int compare_log(const void *key, const void *item)
{
    const struct borrower *a = key, *b = item;
    return (a->log_id > b->log_id) - (a->log_id < b->log_id);
}

static int compare_turn(const void *key, const void *item)
{
    const struct borrower *a = key, *b = item;
    if (a->level != b->level)
        return a->level > b->level ? -1 : 1;
    return (a->arrival > b->arrival) - (a->arrival < b->arrival);
}

static void on_tick(struct env_timer *timer);

/* Divides the tokens among the borrowers of the highest level. The others get what those do not want. */
static void lend(struct served_queue *q, uint64_t returned)
{
    struct rate *r = q->rate;
    struct sorted_set *line = &r->bucket.by_turn;
    if (q->settings.rate == QUEUE_NO_LIMIT)
        return;
    fill_bucket(q, returned);
    for (uint64_t share = 0; line->count > 0 && r->bucket.tokens >= 1;) {
        struct borrower *b = line->items[0];
        const struct borrower last = {.level = b->level, .arrival = UINT64_MAX};
        const uint64_t tokens = (uint64_t)r->bucket.tokens;
        if (share == 0)
            share = 1 + (tokens - 1) / min_u64(sorted_set_position(line, &last, compare_turn), SHARES_MAX);
        if (!has_passed(q, b->asked_ns, SILENCE_MS)) {
            const uint64_t count = min_u64(b->wanted, min_u64(share, tokens));
            r->bucket.tokens -= (double)count;
            send_tokens(q, b->peer, b->log_id, FLOTILLA__TOKEN_ACTION__TOKENS_GRANT, count);
        }
        sorted_set_remove(line, b, compare_turn);
        free(sorted_set_remove(&r->bucket.by_log, b, compare_log));
    }
    if (line->count > 0)
        env_timer_start(q->leader->log->env, &r->bucket.timer, until_next_token_ns(q), on_tick);
    else
        env_timer_stop(q->leader->log->env, &r->bucket.timer);
}

static void on_tick(struct env_timer *timer)
{
    lend(container_of(timer, struct rate, bucket.timer)->queue, 0);
}

/* While others wait, only a tick lends, which gives a log with a higher level the time to ask again. */
static void receive_request(struct served_queue *q, struct queue_peer from,
                            const Flotilla__QueueTokens *request)
{
    struct rate *r = q->rate;
    const struct borrower key = {.log_id = request->sender_log_id, .arrival = ++r->bucket.arrivals};
    struct borrower *b = sorted_set_find(&r->bucket.by_log, &key, compare_log);
    if (b != NULL)
        sorted_set_remove(&r->bucket.by_turn, b, compare_turn);
    else if (r->bucket.by_log.count < q->partitions)
        sorted_set_insert(&r->bucket.by_log, &key, compare_log, b = memory_dup(&key, sizeof key));
    else
        return;
    *b = (struct borrower){b->log_id, from, request->level, request->count, b->arrival, now_ns(q)};
    sorted_set_insert(&r->bucket.by_turn, b, compare_turn, b);
    if (!env_timer_running(&r->bucket.timer))
        lend(q, 0);
    if (sorted_set_find(&r->bucket.by_log, &key, compare_log) != NULL)
        send_tokens(q, from, key.log_id, FLOTILLA__TOKEN_ACTION__TOKENS_GRANT, 0);
}

/* ---- loans ---- */

static void send_to_lender(const struct served_queue *q, Flotilla__TokenAction action, uint64_t count)
{
    const struct queue_engine_runtime *runtime = q->leader->replica->runtime;
    const struct metadata *m = runtime->metadata(runtime->data);
    const struct queue_meta *meta = metadata_queue_by_id(m, q->id);
    if (meta == NULL || queue_partition_count(m, meta) == 0)
        return;
    const uint64_t log_id = queue_log_id(m, meta, 0);
    const struct queue_peer lender = {runtime->leader(runtime->data, log_id).node_id, 0};
    if (lender.node_id != 0)
        send_tokens(q, lender, log_id, action, count);
}

static void receive_grant(struct served_queue *q, uint64_t count)
{
    struct rate *r = q->rate;
    r->loan.silent_since_ns = UINT64_MAX;
    if (count > 0) {
        r->loan.granted = min_u64(count, UINT32_MAX); /* It replaces one that has crossed a renewal. */
        r->loan.lapses_ns = now_ns(q) + LOAN_MS * NS_PER_MS;
        sm_move(&r->loan.machine, GRANTED);
    } else if (sm_is(&r->loan.machine, ASKING)) {
        sm_move(&r->loan.machine, QUEUED);
    } else {
        return;
    }
    leader_wake(q->leader);
}

static bool lacks_lender(const struct served_queue *q)
{
    return has_passed(q, q->rate->loan.silent_since_ns, SILENCE_MS);
}

/* Returns the number of this log's tokens between a cluster time and now, if all tokens go to the logs in
 * turn. Equal buckets would all fill at the same moment. */
static uint64_t count_turns_since(const struct served_queue *q, int64_t since_ms)
{
    const double per_ms = (double)q->settings.rate / 1000;
    const double place = q->is_inbox ? q->partitions - 1 : q->leader->log->partition;
    const double before = floor(((double)(since_ms - q->created_ms) * per_ms - place) / q->partitions);
    const double now = floor(((double)(q->leader->now_ms - q->created_ms) * per_ms - place) / q->partitions);
    return (uint64_t)fmax(now - before, 0);
}

static void update_loan(struct served_queue *q)
{
    struct rate *r = q->rate;
    struct state_machine *m = &r->loan.machine;
    if (lacks_lender(q))
        r->loan.tokens = min_u64(r->loan.tokens + count_turns_since(q, r->loan.pass_ms),
                                 count_turns_since(q, q->leader->now_ms - LOAN_MS));
    else if (now_ns(q) >= r->loan.lapses_ns)
        r->loan.tokens = 0;
    r->loan.pass_ms = q->leader->now_ms;

    if (sm_is(m, ASKING) && has_passed(q, r->loan.asked_ns, RENEWAL_MS))
        sm_move(m, QUEUED);
    if (sm_is(m, QUEUED) && has_passed(q, r->loan.asked_ns, 2 * RENEWAL_MS))
        sm_move(m, IDLE);
    if (sm_is(m, GRANTED)) {
        sm_move(m, CHECKING);
        leader_wake_in(q->leader, 0);
    } else if (sm_is(m, CHECKING)) {
        /* A pass or a search that is cut short does not reach the message. A log that has just returned a
         * grant and asked again therefore keeps this one, or it would do so in a loop. */
        if (r->is_pending || !has_passed(q, r->loan.returned_ns, BURST_MS)) {
            r->loan.tokens = r->loan.granted;
        } else {
            send_to_lender(q, FLOTILLA__TOKEN_ACTION__TOKENS_RETURN, r->loan.granted);
            r->loan.returned_ns = now_ns(q);
        }
        r->loan.granted = 0;
        sm_move(m, IDLE);
    }
}

static void borrow(struct served_queue *q, unsigned level)
{
    struct rate *r = q->rate;
    struct state_machine *m = &r->loan.machine;
    if (r->loan.tokens == 0 && r->loan.granted == 0 &&
        (sm_is(m, IDLE) || level > r->loan.level || has_passed(q, r->loan.asked_ns, RENEWAL_MS))) {
        r->loan.level = level;
        r->loan.asked_ns = now_ns(q);
        r->loan.silent_since_ns = min_u64(r->loan.silent_since_ns, now_ns(q));
        send_to_lender(q, FLOTILLA__TOKEN_ACTION__TOKENS_REQUEST,
                       max_u64(served_queue_backlog(q) + q->state->open.messages_in[MESSAGE_READY], 1));
        if (sm_is(m, IDLE))
            sm_move(m, ASKING);
    }
    /* A poll that has messages does not wait, or a high rate would keep it open until it is full. */
    r->is_pending |= sm_is(m, CHECKING) || (sm_is(m, ASKING) && !r->has_leased && !lacks_lender(q));
    q->is_waiting |= r->is_pending;
    uint64_t delay_ns = LOAN_MS / 2 * NS_PER_MS;
    if (lacks_lender(q))
        delay_ns =
            min_u64(delay_ns, max_u64((uint64_t)(q->partitions / tokens_per_ns(q)), TICK_MS * NS_PER_MS));
    leader_wake_in(q->leader, delay_ns);
}

/* ---- the interface ---- */

void rate_refill(struct served_queue *q)
{
    if (q->settings.rate != QUEUE_NO_LIMIT && borrows(q))
        update_loan(q);
    else if (q->settings.rate != QUEUE_NO_LIMIT)
        fill_bucket(q, 0);
    q->rate->has_leased = q->rate->is_pending = false;
}

uint64_t rate_allowance(const struct served_queue *q)
{
    if (q->settings.rate == QUEUE_NO_LIMIT)
        return UINT32_MAX;
    return borrows(q) ? q->rate->loan.tokens : (uint64_t)q->rate->bucket.tokens;
}

void rate_await(struct served_queue *q, unsigned level)
{
    if (q->settings.rate == QUEUE_NO_LIMIT)
        return;
    if (borrows(q))
        borrow(q, level);
    else
        leader_wake_in(q->leader, until_next_token_ns(q));
}

void rate_charge(struct served_queue *q, uint64_t count)
{
    if (q->settings.rate == QUEUE_NO_LIMIT)
        return;
    ASSERT(count <= rate_allowance(q));
    q->rate->has_leased = true;
    if (borrows(q))
        q->rate->loan.tokens -= count;
    else
        q->rate->bucket.tokens -= (double)count;
}

bool rate_is_pending(const struct served_queue *q)
{
    return q->rate->is_pending && sm_is(&q->life, SERVED_DISPATCHING);
}

void rate_receive(struct served_queue *q, struct queue_peer from, const Flotilla__QueueTokens *tokens)
{
    if (q->settings.rate == QUEUE_NO_LIMIT)
        return;
    if (tokens->action == FLOTILLA__TOKEN_ACTION__TOKENS_REQUEST)
        receive_request(q, from, tokens);
    else if (tokens->action == FLOTILLA__TOKEN_ACTION__TOKENS_GRANT)
        receive_grant(q, tokens->count);
    else if (tokens->action == FLOTILLA__TOKEN_ACTION__TOKENS_RETURN)
        lend(q, tokens->count);
}
