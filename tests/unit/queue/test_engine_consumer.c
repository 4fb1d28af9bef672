/* Compares a JetStream consumer with an exact model of NATS' rules, under random takes, late and cumulative
 * acknowledgements, changes of the subjects, elections and snapshots. The clock jumps by whole ticks, and
 * waits end between them. */
#include "tests/unit/queue/helper_engine.h"

#include <inttypes.h>
#include <stdio.h>

enum { MESSAGES_MAX = 128, PENDING_MAX = 5, STEPS = 300, SEEDS = 12, TICK_MS = 3600 * 1000 };

struct message {
    enum { BACKLOG, LEASED, DELAYED, READY, GONE } state;
    unsigned subject; /* A bit of the filter. */
    uint32_t deliveries;
    uint64_t first_sequence, ticks_left;
    uint64_t since; /* Orders the messages in one state. */
};

struct model {
    struct rig *rig;
    const char *violation;
    unsigned filter;
    size_t count, next, delivered_end;
    uint64_t delivered, clock;
    struct message messages[MESSAGES_MAX];
};

#define FOR_EACH_MESSAGE(x, m) for (struct message *x = (m)->messages; x < (m)->messages + (m)->count; x++)

static void check(struct model *m, bool holds, const char *invariant)
{
    if (!holds && m->violation == NULL)
        m->violation = invariant;
}

static uint64_t draw(struct model *m, uint64_t limit)
{
    return sim_random(m->rig->sim, limit);
}

static bool is_pending(const struct message *message)
{
    return message->state != BACKLOG && message->state != GONE;
}

static void define(struct model *m)
{
    static const char *const subjects[] = {NULL, ";subjects=s.a", ";subjects=s.b", ""};
    char settings[256];
    m->filter = 1 + (unsigned)draw(m, 3);
    snprintf(settings, sizeof settings,
             "topic=t;start=earliest;rules=numbers-deliveries redelivers-in-order limits-unsettled "
             "rechecks-attempts advises-deaths rejects-removed;count-backlog=true;max-attempts=none;dead-"
             "letter=drop;backoff-min=0ms;max-in-flight=%d%s",
             PENDING_MAX, subjects[m->filter]);
    rig_define(m->rig, 1, settings);
}

static void publish(struct model *m)
{
    unsigned subject = 1 + (unsigned)draw(m, 2);
    m->messages[m->count++].subject = subject;
    rig_publish(m->rig, 1, MESSAGE(.subject = subject == 1 ? "s.a" : "s.b"));
}

static uint64_t count_undelivered(const struct model *m)
{
    uint64_t count = 0;
    for (size_t i = m->next; i < m->count; i++)
        count += (m->messages[i].subject & m->filter) != 0;
    return count;
}

/* Returns the message that NATS would deliver next, or NULL. */
static struct message *next_message(struct model *m)
{
    struct message *first = NULL;
    unsigned pending = 0;
    FOR_EACH_MESSAGE(x, m)
    {
        pending += is_pending(x);
        first = x->state == READY && (first == NULL || x->since < first->since) ? x : first;
    }
    for (size_t i = m->next; first == NULL && pending < PENDING_MAX && i < m->count; i++)
        first = m->messages[i].subject & m->filter ? &m->messages[i] : NULL;
    return first;
}

static void take_some(struct model *m)
{
    Flotilla__QueueTake take = FLOTILLA__QUEUE_TAKE__INIT;
    uint64_t ticks = 1 + draw(m, 3), now = ++m->clock;
    take.messages = 1 + (uint32_t)draw(m, 4);
    take.bytes = UINT64_MAX;
    take.lease_ms = ticks * TICK_MS - TICK_MS / 2;
    rig_send(m->rig, 0, &FRAME(TAKE, take, &take), NULL);
    const Flotilla__QueueResult *result = rig_await(m->rig);
    for (size_t i = 0; i < result->n_runs; i++) {
        for (uint32_t k = 0; k < result->runs[i]->count; k++, take.messages--) {
            struct message *x = &m->messages[result->runs[i]->first + k];
            check(m, x == next_message(m), "a message is delivered out of turn, or beyond the limit");
            check(m, result->runs[i]->deliveries == ++x->deliveries, "the count of deliveries is wrong");
            m->delivered++;
            if (x->state == BACKLOG) {
                x->first_sequence = m->delivered;
                m->next = m->delivered_end = (size_t)(x - m->messages) + 1;
            }
            x->state = LEASED;
            x->ticks_left = ticks;
            x->since = now;
        }
    }
    check(m, result->n_runs > 0 || next_message(m) == NULL, "an empty take leaves a message");
    check(m, result->undelivered == count_undelivered(m), "the pending count is wrong");
    if (take.messages > 0 && result->n_runs > 0) /* It may have ended at a record that was not loaded. */
        take_some(m);
    else if (take.messages > 0 && count_undelivered(m) == 0)
        m->next = m->count;
}

static void settle_one(struct model *m)
{
    static const uint32_t outcomes[] = {OUTCOME_DONE, OUTCOME_DEAD, OUTCOME_RETRY, OUTCOME_RETRY};
    struct message *x = &m->messages[draw(m, m->count)];
    for (int i = 0; i < 64 && !is_pending(x); i++)
        x = &m->messages[draw(m, m->count)];
    if (x->deliveries == 0)
        return;
    Flotilla__DetachedSettlement s = FLOTILLA__DETACHED_SETTLEMENT__INIT;
    s.offset = x - m->messages;
    s.delivery = 1 + (uint32_t)draw(m, x->deliveries);
    s.outcome = outcomes[draw(m, 4)];
    s.delay_ms = draw(m, 2) ? TICK_MS / 2 : -1;
    s.covers_later_deliveries = s.covers_ended_leases = true;
    s.covers_earlier_messages = draw(m, 4) == 0;
    Flotilla__QueueSettleDetached request = FLOTILLA__QUEUE_SETTLE_DETACHED__INIT;
    request.n_settlements = 1;
    request.settlements = (Flotilla__DetachedSettlement *[]){&s};
    rig_send(m->rig, 0, &FRAME(SETTLE_DETACHED, settle_detached, &request), NULL);
    bool counts = s.outcome != OUTCOME_RETRY || is_pending(x);
    check(m, rig_await(m->rig)->verdicts.data[0] == !counts, "a settlement has the wrong verdict");
    if (s.outcome != OUTCOME_RETRY) {
        for (struct message *other = s.covers_earlier_messages ? m->messages : x; other <= x; other++)
            other->state = is_pending(other) ? GONE : other->state;
    } else if (counts && (s.delay_ms > 0 || x->state != READY)) {
        x->state = s.delay_ms > 0 ? DELAYED : READY;
        x->ticks_left = 1;
        x->since = ++m->clock;
    }
}

static void tick(struct model *m)
{
    m->rig->clock_shift_ms += TICK_MS;
    rig_describe(m->rig);
    FOR_EACH_MESSAGE(x, m)
    x->ticks_left -= x->state == LEASED || x->state == DELAYED;
    for (;;) {
        struct message *first = NULL;
        FOR_EACH_MESSAGE(x, m)
        if ((x->state == LEASED || x->state == DELAYED) && x->ticks_left == 0 &&
            (first == NULL || x->since < first->since))
            first = x;
        if (first == NULL)
            return;
        first->state = READY;
        first->since = ++m->clock;
    }
}

static void check_sequences(struct model *m)
{
    const Flotilla__QueueStats *stats = rig_describe(m->rig);
    size_t first = 0;
    while (first < m->delivered_end && !is_pending(&m->messages[first]))
        first++;
    check(m, stats->delivered == m->delivered && stats->delivered_end == (int64_t)m->delivered_end,
          "the delivered sequences are wrong");
    check(m,
          stats->settled_end == (int64_t)first &&
              stats->settled_deliveries ==
                  (first < m->delivered_end ? m->messages[first].first_sequence - 1 : m->delivered),
          "the ack floor is wrong");
    check(m, stats->ready - stats->returned == count_undelivered(m), "the described pending count is wrong");
}

static void elect(struct model *m)
{
    unsigned replica = (unsigned)draw(m, RIG_REPLICAS);
    if (&m->rig->replicas[replica] != m->rig->leader)
        rig_restart_from_snapshot(m->rig, replica);
    if (draw(m, 2)) /* The leader sees this change, but does not commit its effect. */
        define(m);
    rig_elect(m->rig, replica);
}

/* Returns the first violated invariant, or NULL. `sabotage` is SABOTAGES for none. */
static const char *run_model(uint64_t seed, enum sabotage sabotage)
{
    struct model m = {.rig = rig_start_seeded(NULL, seed)};
    define(&m);
    if (sabotage != SABOTAGES)
        rig_sabotage(m.rig, sabotage);
    for (int i = 0; i < STEPS && m.violation == NULL; i++) {
        rig_run(m.rig, 10);
        uint64_t choice = draw(&m, 100);
        if (m.count == 0 || (choice < 30 && m.count < MESSAGES_MAX))
            publish(&m);
        else if (choice < 50)
            take_some(&m);
        else if (choice < 78)
            settle_one(&m);
        else if (choice < 84)
            tick(&m);
        else if (choice < 90)
            check_sequences(&m);
        else if (choice < 96)
            define(&m);
        else
            elect(&m);
    }
    rig_run(m.rig, 10);
    rig_stop(m.rig);
    return m.violation;
}

TEST(test_consumer_with_random_faults_matches_the_model)
{
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        const char *violation = run_model(seed, SABOTAGES);
        if (violation != NULL)
            fail_msg("seed %" PRIu64 ": %s", seed, violation);
    }
    assert_non_null(run_model(0, SABOTAGE_WAITING_NOT_PENDING));
}
