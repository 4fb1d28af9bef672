/* Counts how often each message and consumer is passed over. */
#include "tests/sim/scheduling/judge.h"
#include <string.h>

enum {
    PATIENCE_US = 400000,           /* An offer lapses after half of this. */
    ELECTION_PATIENCE_US = 8000000, /* Above the grace period of a consumer. */
    GRACE_US = 1500000, /* Consumers return to a new leader within this. Until then it may delay a publish. */
    REPORT_US = 120000, /* A router relies on a partition's report for less than this. */
    RATE_BURST = 2,     /* Deliveries beyond the rate, in addition to those of RATE_BURST_US. */
    RATE_BURST_US = 100000,
};

#define FAIL(j, format, ...) history_fail((j)->history, format " (%s)", __VA_ARGS__, (j)->subject)

void judge_begin_round(struct judge *j)
{
    const struct model *q = &j->model;
    j->idle_us = 0;
    j->known_consumers = q->consumer_count;
    j->is_disturbed = false;
    j->served.consumers = j->served.partitions = 0;
    for (int m = 0; m < MODEL_MESSAGES; m++) {
        j->messages[m].has_waited = false;
        j->messages[m].passed_by[BY_PRIORITY] = j->messages[m].passed_by[BY_TURN] = MODEL_NONE;
        for (int c = 0; c < q->consumer_count && m < q->message_count; c++)
            j->messages[m].has_waited |= model_suits(q, m, c);
    }
    for (int c = 0; c < MODEL_CONSUMERS; c++) {
        j->consumers[c].has_waited = model_has_room(q, c);
        memset(j->consumers[c].passed_now, 0, sizeof(j->consumers[c].passed_now));
    }
}

void judge_disturb(struct judge *j)
{
    j->is_disturbed = j->was_disturbed = true;
    j->disturbed_us = j->model.now_us;
}

/* ---- work conservation ---- */

void judge_advance(struct judge *j, int64_t now_us)
{
    struct model *q = &j->model;
    if (now_us <= q->now_us)
        return;
    const struct model_pair next = model_next(q);
    j->idle_us += next.message != MODEL_NONE ? now_us - q->now_us : 0;
    q->now_us = now_us;
    const bool is_in_grace = j->was_disturbed && now_us - j->idle_us < j->disturbed_us + GRACE_US;
    if (j->idle_us > (j->is_disturbed || is_in_grace ? ELECTION_PATIENCE_US : PATIENCE_US))
        FAIL(j, "work conservation: consumer %d has room, but message %d %s%s", next.consumer, next.message,
             q->settings.ttl_us != MODEL_UNLIMITED       ? "waits or has expired"
             : q->settings.max_length != MODEL_UNLIMITED ? "waits or has overflowed"
                                                         : "waits",
             j->is_disturbed ? " after a change of leader" : "");
}

bool judge_is_at_rest(const struct judge *j)
{
    const struct model *q = &j->model;
    for (int c = 0; c < q->consumer_count; c++)
        for (int m = 0; m < q->message_count && model_has_room(q, c); m++)
            if (model_suits(q, m, c))
                return false;
    return true;
}

/* ---- deliveries ---- */

static void check_rate(struct judge *j)
{
    const struct model *q = &j->model;
    const int64_t ahead = (q->rate_us - q->now_us - RATE_BURST_US) * q->settings.rate / 1000000;
    if (q->settings.rate != MODEL_UNLIMITED && ahead >= RATE_BURST && !j->was_disturbed)
        FAIL(j, "rate: the queue is %d deliveries ahead of its rate and its burst", (int)ahead);
}

static void note_passed(struct judge *j, int m, int c)
{
    const struct model *q = &j->model;
    for (int other = 0; other < q->message_count; other++)
        if (j->messages[other].has_waited && model_message_precedes(q, other, m) && model_suits(q, other, c))
            j->messages[other]
                .passed_by[q->messages[other].priority > q->messages[m].priority ? BY_PRIORITY : BY_TURN] = m;
    for (int other = 0; other < q->consumer_count; other++)
        j->consumers[other].passed_now[c] += model_suits(q, m, other);
    j->served.consumers |= 1u << c;
    j->served.partitions |= 1u << q->messages[m].partition;
}

void judge_delivery(struct judge *j, int m, int c)
{
    struct model *q = &j->model;
    /* The limits may be late. Consumers that share a prefetch each count with all of it when a publish is
     * admitted. */
    if ((j->was_disturbed || q->settings.rejects_publish) && q->messages[m].fate >= MODEL_EXPIRED)
        q->messages[m].fate = MODEL_WAITING;
    if (!model_has_room(q, c) || !model_suits(q, m, c)) {
        FAIL(j, "consumer %d, with room for %d, gets message %d in state %d, which the model forbids", c,
             q->room[q->consumers[c].budget], m, q->messages[m].fate);
        return;
    }
    check_rate(j);
    note_passed(j, m, c);
    model_deliver(q, m, c);
    memset(j->messages[m].passes, 0, sizeof(j->messages[m].passes));
}

/* ---- the end of a round ---- */

/* Each partition has its own turns, so a consumer may get one from each before the next consumer does. A new
 * consumer takes a different place in each, from another one. */
static void check_consumer(struct judge *j, int c)
{
    const struct model *q = &j->model;
    int *passed = j->consumers[c].passed;
    const bool has_joined = j->partitions > 1 && q->consumer_count > j->known_consumers;
    if (j->is_disturbed || has_joined || !j->consumers[c].has_waited || !model_has_room(q, c) ||
        (j->served.consumers >> c & 1) != 0) {
        memset(passed, 0, sizeof(j->consumers[c].passed));
        return;
    }
    for (int other = 0; other < q->consumer_count; other++) {
        passed[other] += j->consumers[c].passed_now[other];
        if (q->consumers[other].priority < q->consumers[c].priority && passed[other] > 0)
            FAIL(j, "consumer priority: consumer %d is served while consumer %d waits", other, c);
        /* While a selector's search waits for the event loop, the consumers with other searches continue. */
        const unsigned colors = q->consumers[c].colors;
        const bool may_pass = colors != 3 /* no selector */ && colors != q->consumers[other].colors;
        if (q->consumers[other].priority == q->consumers[c].priority && !may_pass &&
            passed[other] > j->partitions + j->pollers)
            FAIL(j, "fairness: consumer %d gets %d messages while consumer %d waits", other, passed[other],
                 c);
    }
}

/* A router visits the partitions in turn, by what each has last reported. Where a message stands that yields
 * its priority depends on the partition and the selector. */
static void check_message(struct judge *j, int m)
{
    const struct model *q = &j->model;
    const struct model_message *message = &q->messages[m];
    const int *passed_by = j->messages[m].passed_by;
    int *passes = j->messages[m].passes, present = 0;
    if (j->is_disturbed || !j->messages[m].has_waited)
        j->messages[m].since_us = q->now_us;
    if (j->is_disturbed || message->fate != MODEL_WAITING || message->yields ||
        (j->partitions > 1 && q->now_us - j->messages[m].since_us < REPORT_US))
        return;
    for (int c = 0; c < q->consumer_count; c++)
        present += q->consumers[c].is_present;
    if (passed_by[BY_PRIORITY] != MODEL_NONE && ++passes[BY_PRIORITY] > (j->partitions > 1 ? present : 0))
        FAIL(j, "message priority: message %d is passed over %d times for lower priorities", m,
             passes[BY_PRIORITY]);
    const struct model_message *rival =
        passed_by[BY_TURN] != MODEL_NONE ? &q->messages[passed_by[BY_TURN]] : NULL;
    const bool is_poison = rival != NULL && rival->deliveries > 1 && message->deliveries == 0;
    /* Returned messages may change places, and a partition takes its turn with any of its messages. */
    if ((j->served.partitions >> message->partition & 1) != 0 &&
        !(is_poison && rival->partition == message->partition))
        passes[BY_TURN] = 0;
    else if (rival != NULL && ++passes[BY_TURN] > 2 + present * (j->partitions - 1))
        FAIL(j, "%s: message %d of partition %d is passed over %d times, last for message %d",
             is_poison ? "progress beside a failing message" : "fairness among partitions", m,
             message->partition, passes[BY_TURN], passed_by[BY_TURN]);
}

void judge_end_round(struct judge *j)
{
    j->is_disturbed |= j->was_disturbed && j->model.now_us < j->disturbed_us + GRACE_US;
    for (int c = 0; c < j->model.consumer_count; c++)
        check_consumer(j, c);
    for (int m = 0; m < j->model.message_count; m++)
        check_message(j, m);
    model_rest(&j->model);
}
