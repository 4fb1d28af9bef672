/* Compares random histories of selectors, key affinity and delays with a model of each message. */
#include "node/base/prng.h"
#include "node/env/env_ops.h"
#include "node/env/thresholds.h"
#include "node/selector/selector.h"
#include "tests/unit/queue/leader/dispatch/fixture.h"
#include <stdio.h>

enum { MESSAGES = 300, CONSUMERS = 5, KEYS = 6, STEPS = 900 };

struct model {
    struct prng prng;
    enum key_affinity affinity;
    bool has_selectors, ignores_delays;
    unsigned count;
    struct modeled {
        unsigned key, level; /* The key is 0 for none. */
        bool is_red, is_done, is_delayed;
        int64_t due_ms;
        uint64_t holder;
        uint32_t delivery;
    } messages[MESSAGES];
    uint64_t owners[KEYS + 1]; /* Without selectors. */
    const char *violation;
};

static unsigned draw(struct model *m, unsigned limit)
{
    return (unsigned)(prng_next(&m->prng) % limit);
}

static const char *selector_of(const struct model *m, uint64_t holder)
{
    return !m->has_selectors || holder == CONSUMERS ? NULL : holder % 2 == 1 ? RED : BLUE;
}

static void check_delivery(struct rig *r, const struct rig_delivery *d)
{
    struct model *m = r->data;
    struct modeled *message = &m->messages[d->offset];
    const char *selector = selector_of(m, d->holder);
    if (message->is_done || message->holder != 0)
        m->violation = "repeated";
    if (selector != NULL && message->is_red != (strcmp(selector, RED) == 0))
        m->violation = "not selected";
    if (!m->ignores_delays && message->due_ms > rig_now_ms(r))
        m->violation = "early";
    for (unsigned i = 0; m->ignores_delays && i < d->offset; i++)
        if (!m->messages[i].is_done && m->messages[i].holder == 0)
            m->violation = "not by offset";
    for (unsigned i = 0; m->affinity != KEY_AFFINITY_NONE && message->key != 0 && i < m->count; i++) {
        const struct modeled *other = &m->messages[i];
        if (other->key != message->key || other->is_done)
            continue;
        if (other->holder != 0 && other->holder != d->holder)
            m->violation = "shared key";
        if (i < d->offset && other->holder == 0 && !other->is_delayed && !message->is_delayed &&
            other->level == message->level && (selector == NULL || other->is_red == message->is_red))
            m->violation = "out of order";
    }
    if (m->affinity == KEY_AFFINITY_STICKY && !m->has_selectors && message->key != 0) {
        if (m->owners[message->key] != 0 && m->owners[message->key] != d->holder)
            m->violation = "moved";
        m->owners[message->key] = d->holder;
    }
    message->holder = d->holder;
    message->delivery = d->delivery;
}

static void publish_random(struct rig *r, struct model *m, unsigned levels)
{
    struct modeled *message = &m->messages[m->count++];
    message->key = draw(m, KEYS + 1);
    message->level = draw(m, levels);
    message->is_red = draw(m, 2);
    message->is_delayed = draw(m, 8) == 0;
    rig_publish(r, 1,
                MESSAGE(.key = message->key != 0 ? (char[]){(char)('0' + message->key), 0} : NULL,
                        .priority = (char[]){(char)('0' + message->level), 0},
                        .color = message->is_red ? "red" : "blue",
                        .due_in_ms = message->is_delayed ? 1 + draw(m, 200) : 0));
}

static void settle(struct rig *r, struct modeled *message, enum message_outcome outcome)
{
    struct model *m = r->data;
    uint64_t holder = message->holder;
    if (holder == 0)
        return;
    message->holder = 0;
    message->is_done = outcome == OUTCOME_DONE;
    rig_settle(r, holder, outcome, message - m->messages, 1, message->delivery);
}

static void reattach(struct rig *r, struct model *m, uint64_t holder)
{
    Flotilla__LeaseRange ranges[MESSAGES], *held[MESSAGES];
    size_t count = 0;
    for (unsigned i = 0; i < m->count; i++)
        if (m->messages[i].holder == holder) {
            ranges[count] = LEASES(i, 1, m->messages[i].delivery);
            held[count] = &ranges[count];
            count++;
        }
    rig_attach(r, holder,
               ATTACH(.is_consumer = true, .held = held, .n_held = count, .affinity = m->affinity,
                      .is_failover = m->ignores_delays, .ignores_delays = m->ignores_delays,
                      .selector = (char *)selector_of(m, holder)));
    assert_int_equal(rig_await(r)->error, 0);
}

static void replace_consumer(struct rig *r, struct model *m, uint64_t holder)
{
    for (unsigned i = 0; i < m->count; i++)
        m->messages[i].holder = m->messages[i].holder == holder ? 0 : m->messages[i].holder;
    for (unsigned key = 0; key <= KEYS; key++)
        m->owners[key] = m->owners[key] == holder ? 0 : m->owners[key];
    rig_detach(r, holder);
    reattach(r, m, holder);
}

static void random_step(struct rig *r, struct model *m, unsigned levels)
{
    unsigned choice = draw(m, 100);
    uint64_t holder = 1 + draw(m, CONSUMERS);
    if (choice < 35 && m->count < MESSAGES) {
        publish_random(r, m, levels);
    } else if (choice < 55) {
        rig_credit(r, holder, 1 + draw(m, 3));
    } else if (choice < 97) {
        for (unsigned i = 0; i < 10 && m->count > 0; i++)
            settle(r, &m->messages[draw(m, m->count)], draw(m, 3) == 0 ? OUTCOME_RETRY : OUTCOME_DONE);
    } else if (choice < 99) {
        replace_consumer(r, m, holder);
    } else {
        rig_elect(r, draw(m, RIG_REPLICAS));
        for (unsigned i = 0; i < CONSUMERS; i++)
            reattach(r, m, 1 + (holder + i) % CONSUMERS);
    }
    rig_run(r, 3);
}

/* Acknowledges all messages, and stops the rig. Returns the violation, or NULL. */
static const char *finish_history(struct rig *r, struct model *m)
{
    for (unsigned round = 0; round < MESSAGES; round++) {
        rig_run(r, 3);
        for (unsigned i = 0; i < m->count; i++)
            settle(r, &m->messages[i], OUTCOME_DONE);
    }
    for (unsigned i = 0; i < m->count && m->violation == NULL; i++)
        m->violation = m->messages[i].is_done ? NULL : "never delivered";
    rig_stop(r);
    return m->violation;
}

static const char *run_history(uint64_t seed, enum sabotage sabotage)
{
    static const char *const queues[] = {"", ";priorities=3", ";order=key"};
    struct model m = {.affinity = (enum key_affinity)(seed % 3), .has_selectors = seed / 3 % 2 == 0};
    char settings[128];
    snprintf(settings, sizeof settings, "max-attempts=none;backoff-min=10ms;backoff-max=30ms%s",
             queues[seed / 6 % 3]);
    prng_init(&m.prng, seed);
    struct rig *r = rig_start_seeded(settings, seed);
    rig_sabotage(r, sabotage);
    r->data = &m;
    r->on_delivery = check_delivery;
    for (uint64_t holder = 1; holder <= CONSUMERS; holder++)
        reattach(r, &m, holder);
    for (unsigned step = 0; step < STEPS; step++)
        random_step(r, &m, seed / 6 % 3 == 1 ? 3 : 1);
    /* The consumer without a selector would hide a message that a search has missed. */
    for (uint64_t holder = 1; holder <= CONSUMERS; holder++)
        if (!m.has_selectors || holder != CONSUMERS)
            rig_credit(r, holder, MESSAGES);
    return finish_history(r, &m);
}

TEST(test_random_histories_agree_with_the_model)
{
    for (uint64_t seed = 0; seed < 18; seed++) {
        const char *violation = run_history(seed, SABOTAGE_NONE);
        if (violation != NULL)
            fail_msg("seed %u: %s", (unsigned)seed, violation);
    }
    assert_non_null(run_history(0, SABOTAGE_CONSUMER_SELECTOR_IGNORED));
    assert_non_null(run_history(4, SABOTAGE_KEY_AFFINITY_IGNORED));
}

/* One consumer keeps changing between ignoring delays, key affinity, and neither. */
static const char *run_changing_consumer(uint64_t seed, enum sabotage sabotage)
{
    enum { DELAY_MAX_MS = 1000 };
    struct model m = {0};
    prng_init(&m.prng, seed);
    struct rig *r = rig_start_seeded("max-attempts=none;backoff-min=10ms;backoff-max=30ms", seed);
    r->env->small_thresholds = seed % 2 == 1 ? 1u << THRESHOLD_OPEN_MESSAGES : 0;
    rig_sabotage(r, sabotage);
    r->data = &m;
    r->on_delivery = check_delivery;
    reattach(r, &m, 1);
    while (m.count < MESSAGES / 2) {
        unsigned choice = draw(&m, 100), delay_ms = draw(&m, 2) * draw(&m, DELAY_MAX_MS);
        if (choice < 45) {
            m.messages[m.count++].due_ms = rig_now_ms(r) + delay_ms;
            rig_publish(r, 1, MESSAGE(.key = "k", .due_in_ms = delay_ms));
        } else if (choice < 65) {
            rig_credit(r, 1, 1 + draw(&m, 10));
        } else if (choice < 90) {
            for (unsigned i = 0; i < m.count; i++)
                if (draw(&m, 2) == 0)
                    settle(r, &m.messages[i], OUTCOME_DONE);
        } else if (choice < 99) {
            rig_detach(r, 1);
            rig_await(r);
            for (unsigned i = 0; i < m.count; i++)
                m.messages[i].holder = 0;
            m.ignores_delays = choice % 3 == 0;
            m.affinity = choice % 3 == 1 ? KEY_AFFINITY_BALANCED : KEY_AFFINITY_NONE;
            reattach(r, &m, 1);
        } else {
            rig_elect(r, draw(&m, RIG_REPLICAS));
            reattach(r, &m, 1);
        }
        rig_run(r, 3);
    }
    rig_credit(r, 1, MESSAGES);
    rig_run(r, m.ignores_delays ? 1 : DELAY_MAX_MS);
    return finish_history(r, &m);
}

TEST(test_delays_follow_a_changing_consumer)
{
    for (uint64_t seed = 0; seed < 6; seed++) {
        const char *violation = run_changing_consumer(seed, SABOTAGE_NONE);
        if (violation != NULL)
            fail_msg("seed %u: %s", (unsigned)seed, violation);
    }
    assert_non_null(run_changing_consumer(0, SABOTAGE_IGNORED_DELAY_REORDERS));
}
