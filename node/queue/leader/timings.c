#include "node/queue/leader/timings.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/timer.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum { WINDOW_MS = 5 * 60 * 1000, BLOCK_MESSAGES = 32 };

/* The delivery times of consecutive offsets. A range set would add a search of a tree to each lease and each
 * settlement, and many of those cover a single message. */
struct block {
    uint64_t number; /* Its first offset, divided by BLOCK_MESSAGES. */
    uint32_t leased; /* A bit for each message that has a time. */
    int64_t delivered_ms[BLOCK_MESSAGES];
};

/* Consecutive samples that are equal enter the histograms together. */
struct equal_samples {
    int64_t ms;
    uint64_t count;
};

struct timings {
    struct equal_samples streaks[QUEUE_TIMINGS];
    struct id_map blocks; /* By number. */
    struct block *newest; /* That of the last lease, or NULL. It is the only one that may be empty. */
    int64_t window_end_ms;
    struct queue_timings term, window, previous_window;
};

/* ---- samples ---- */

static void end_streak(struct timings *t, enum queue_timing timing)
{
    struct equal_samples *s = &t->streaks[timing];
    if (s->count == 0)
        return;
    const uint64_t ms = (uint64_t)max_i64(s->ms, 0); /* A producer's clock may be ahead. */
    const unsigned bucket = durations_bucket_of(ms);
    durations_record(&t->term.of[timing], bucket, ms, s->count);
    durations_record(&t->window.of[timing], bucket, ms, s->count);
    s->count = 0;
}

static void end_streaks(struct timings *t)
{
    for (enum queue_timing timing = 0; timing < QUEUE_TIMINGS; timing++)
        end_streak(t, timing);
}

static void add_sample(struct timings *t, enum queue_timing timing, int64_t ms)
{
    struct equal_samples *s = &t->streaks[timing];
    if (s->ms != ms) {
        end_streak(t, timing);
        s->ms = ms;
    }
    s->count++;
}

static void __attribute__((noinline)) begin_window(struct served_queue *q)
{
    if (q->timings == NULL)
        q->timings = memory_zalloc(sizeof *q->timings);
    struct timings *t = q->timings;
    const int64_t now_ms = q->leader->now_ms;
    end_streaks(t);
    t->previous_window = now_ms - t->window_end_ms < WINDOW_MS ? t->window : (struct queue_timings){0};
    t->window = (struct queue_timings){0};
    t->window_end_ms = now_ms - now_ms % WINDOW_MS + WINDOW_MS;
}

static struct timings *current_timings(struct served_queue *q)
{
    if (q->timings == NULL || q->leader->now_ms >= q->timings->window_end_ms)
        begin_window(q);
    return q->timings;
}

int64_t timings_waits_since_ms(const struct served_queue *q, const struct message_facts *facts)
{
    const int64_t since_ms = max_i64(facts->timestamp_ms, timer_due_ms(q, facts));
    return since_ms > 0 ? max_i64(since_ms, q->created_ms) : 0;
}

void timings_note_first_delivery(struct served_queue *q, const struct message_facts *facts)
{
    const int64_t since_ms = timings_waits_since_ms(q, facts);
    if (since_ms > 0)
        add_sample(current_timings(q), TIMING_WAITING, q->leader->now_ms - since_ms);
}

const struct queue_timings *timings_of_term(const struct served_queue *q)
{
    if (q->timings == NULL)
        return NULL;
    end_streaks(q->timings);
    return &q->timings->term;
}

struct queue_timings *timings_copy_recent(struct served_queue *q)
{
    if (q->timings == NULL)
        return NULL;
    struct timings *t = current_timings(q);
    end_streaks(t);
    struct queue_timings *recent = memory_dup(&t->window, sizeof t->window);
    for (enum queue_timing timing = 0; timing < QUEUE_TIMINGS; timing++)
        durations_add(&recent->of[timing], &t->previous_window.of[timing]);
    return recent;
}

/* ---- leases ---- */

static struct block *find_block(const struct timings *t, uint64_t number)
{
    return t->newest != NULL && t->newest->number == number ? t->newest : id_map_find(&t->blocks, number);
}

static void free_if_unused(struct timings *t, struct block *b)
{
    if (b == NULL || b->leased != 0 || b == t->newest)
        return;
    id_map_remove(&t->blocks, b->number);
    free(b);
}

static void change_newest(struct timings *t, uint64_t number)
{
    struct block *previous = t->newest;
    t->newest = id_map_find(&t->blocks, number);
    if (t->newest == NULL) {
        t->newest = memory_alloc(sizeof *t->newest);
        t->newest->number = number;
        t->newest->leased = 0;
        id_map_add(&t->blocks, number, t->newest);
    }
    free_if_unused(t, previous);
}

void timings_note_lease(struct served_queue *q, const struct range *lease)
{
    struct timings *t = current_timings(q);
    const int64_t now_ms = q->leader->now_ms;
    for (uint64_t offset = (uint64_t)lease->first, end = (uint64_t)lease->end; offset < end; offset++) {
        if (t->newest == NULL || t->newest->number != offset / BLOCK_MESSAGES)
            change_newest(t, offset / BLOCK_MESSAGES);
        t->newest->leased |= 1u << offset % BLOCK_MESSAGES;
        t->newest->delivered_ms[offset % BLOCK_MESSAGES] = now_ms;
    }
    if (env_sabotaged(q->leader->log->env, SABOTAGE_HANDLING_MISTIMED))
        for (unsigned i = 0; i < BLOCK_MESSAGES; i++)
            t->newest->delivered_ms[i] = now_ms;
}

/* Returns the first open offset from `offset` on. A removal can span millions of offsets without a lease. */
static int64_t skip_settled(const struct served_queue *q, int64_t offset)
{
    const struct range *r = range_set_from(&q->state->open, offset);
    return r != NULL ? max_i64(offset, r->first) : INT64_MAX;
}

static void end_leases(struct served_queue *q, int64_t first, int64_t end, bool were_handled)
{
    if (q->timings == NULL)
        return;
    struct timings *t = current_timings(q);
    while (first < end) {
        const unsigned index = (uint64_t)first % BLOCK_MESSAGES;
        const int64_t count = min_i64(end - first, BLOCK_MESSAGES - index);
        struct block *b = find_block(t, (uint64_t)first / BLOCK_MESSAGES);
        first += count;
        if (b == NULL) {
            first = first < end ? skip_settled(q, first) : end;
            continue;
        }
        uint32_t ended = b->leased & (UINT32_MAX >> (BLOCK_MESSAGES - count) << index);
        b->leased &= ~ended;
        for (; were_handled && ended != 0; ended &= ended - 1)
            add_sample(t, TIMING_HANDLING, q->leader->now_ms - b->delivered_ms[__builtin_ctz(ended)]);
        free_if_unused(t, b);
    }
}

static void forget_leases(struct timings *t)
{
    size_t cursor = 0;
    for (struct block *b; (b = id_map_next(&t->blocks, &cursor)) != NULL;)
        free(b);
    id_map_close(&t->blocks);
    t->blocks = (struct id_map){0};
    t->newest = NULL;
}

void timings_note_unsent(struct served_queue *q, const struct range *lease)
{
    end_leases(q, lease->first, lease->end, false);
}

/* Other removals, such as those by retention, take a message from a consumer that has not finished. */
static bool follows_from_handling(enum queue_total total)
{
    return total == TOTAL_ACKNOWLEDGED || total == TOTAL_REMOVED + QUEUE_RULE_REJECTED ||
           total == TOTAL_REMOVED + QUEUE_RULE_MAX_ATTEMPTS;
}

void timings_note_operation(struct served_queue *q, const struct operation *op)
{
    if (op->type == OPERATION_SETTLE)
        end_leases(q, op->settle.first, op->settle.end, follows_from_handling(op->settle.total));
    else if (op->type == OPERATION_PUT && op->range.state != MESSAGE_LEASED)
        end_leases(q, op->range.first, op->range.end, true);
    else if (op->type == OPERATION_SEEK && q->timings != NULL)
        forget_leases(q->timings);
}

void timings_destroy(struct served_queue *q)
{
    if (q->timings != NULL)
        forget_leases(q->timings);
    free(q->timings);
    q->timings = NULL;
}
