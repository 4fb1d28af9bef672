/* Tests what the profiles decide: where a message that keeps failing goes, and who is the active consumer. */
#include "node/selector/selector.h"
#include "proto/queue/profile.h"
#include "tests/unit/queue/leader/dispatch/fixture.h"

#include <stdio.h>

enum { LEASE_MS = 40, WAIT_MS = 2, GOOD = 3, ROUNDS = 30, FRONT = -1 };

/* A queue starts with its poison messages, which GOOD others follow. One consumer takes one at a time. */
struct shape {
    const char *name, *settings;
    struct rig_message poison, good;
    int more_poisons;
    bool has_follower; /* A second message has the poison's key, and must never pass it. */
    bool has_elections, uses_takes;
    const char *selector;
    enum key_affinity affinity;
};

static void join(struct rig *r, const struct shape *s)
{
    rig_attach(r, 1,
               ATTACH(.is_consumer = true, .selector = (char *)s->selector, .selector_syntax = SELECTOR_JMS,
                      .affinity = s->affinity, .lease_ms = LEASE_MS));
    assert_int_equal(rig_await(r)->error, 0);
}

static struct rig_delivery receive(struct rig *r, const struct shape *s)
{
    if (s->uses_takes) {
        Flotilla__QueueTake take =
            PROTOBUF(Flotilla__QueueTake, flotilla__queue_take__descriptor, .messages = 1,
                     .bytes = UINT64_MAX, .lease_ms = LEASE_MS, .is_visibility = true);
        rig_send(r, 0, &FRAME(TAKE, take, &take), NULL);
        const Flotilla__QueueResult *result = rig_await(r);
        assert_int_equal(result->n_runs, 1);
        return (struct rig_delivery){.offset = result->runs[0]->first,
                                     .delivery = result->runs[0]->deliveries};
    }
    rig_credit(r, 1, 1);
    rig_run(r, 5);
    assert_int_equal(r->deliveries.size, sizeof(struct rig_delivery));
    r->deliveries.size = 0;
    return *(struct rig_delivery *)r->deliveries.data;
}

static void settle(struct rig *r, const struct shape *s, struct rig_delivery d, enum message_outcome outcome,
                   int64_t delay_ms)
{
    if (s->uses_takes) {
        Flotilla__DetachedSettlement one =
            PROTOBUF(Flotilla__DetachedSettlement, flotilla__detached_settlement__descriptor,
                     .offset = d.offset, .delivery = d.delivery, .outcome = outcome, .delay_ms = delay_ms);
        Flotilla__QueueSettleDetached all = FLOTILLA__QUEUE_SETTLE_DETACHED__INIT;
        all.n_settlements = 1;
        all.settlements = (Flotilla__DetachedSettlement *[]){&one};
        rig_send(r, 0, &FRAME(SETTLE_DETACHED, settle_detached, &all), NULL);
    } else {
        rig_settle_with(r, 1, LEASES(d.offset, 1, d.delivery),
                        SETTLEMENT(.outcome = outcome, .delay_ms = delay_ms), true);
    }
    rig_await(r);
}

static void fail_in(struct rig *r, const struct shape *s, struct rig_delivery d, enum return_way way)
{
    switch (way) {
    case RETURN_RETRY:
        settle(r, s, d, OUTCOME_RETRY, 0);
        break;
    case RETURN_RELEASE:
        settle(r, s, d, OUTCOME_RELEASE, d.delivery % 2 == 0 ? RELEASE_WITHOUT_DELAY : -1);
        break;
    case RETURN_EXPIRY:
        rig_run(r, LEASE_MS + 1);
        break;
    case RETURN_LOSS:
        rig_detach(r, 1);
        join(r, s);
        break;
    case RETURN_WAIT:
        settle(r, s, d, OUTCOME_RETRY, WAIT_MS);
        rig_run(r, WAIT_MS + 1);
        break;
    case RETURN_WAYS: /* Without a default, a new way needs its case. */
        break;
    }
}

/* Returns the number of failures until the last good message is delivered, or FRONT if it never is. */
static int count_failures(const char *profile, const struct shape *s, enum return_way way, bool is_sabotaged)
{
    char settings[256];
    snprintf(settings, sizeof settings, "backoff-on=none;%s;%s", profile, s->settings ? s->settings : "");
    struct rig *r = rig_start(settings);
    if (is_sabotaged)
        rig_sabotage(r, SABOTAGE_POISON_STAYS_FIRST);
    const int poisons = 1 + s->more_poisons;
    rig_publish(r, (unsigned)poisons + s->has_follower, s->poison);
    rig_publish(r, GOOD, s->good);
    rig_run(r, 5);
    if (!s->uses_takes)
        join(r, s);
    int failures = 0, good = 0;
    while (good < GOOD && failures < ROUNDS) {
        const struct rig_delivery d = receive(r, s);
        if (s->has_follower && d.offset == poisons)
            fail_msg("%s, %s, way %d: a message has overtaken its key", profile, s->name, way);
        if (d.offset < poisons) {
            fail_in(r, s, d, way);
            failures++;
        } else {
            settle(r, s, d, OUTCOME_DONE, -1);
            good++;
        }
        if (s->has_elections) {
            rig_run(r, 5);
            rig_elect(r, (unsigned)(failures + good) % RIG_REPLICAS);
            join(r, s);
        }
    }
    /* The poison has kept a place, although new messages arrive. */
    if (good == GOOD) {
        rig_publish(r, GOOD, s->good);
        assert_in_range(receive(r, s).offset, 0, poisons - 1);
    }
    rig_stop(r);
    return good == GOOD ? failures : FRONT;
}

#define ATTACHED "topic=t;start=earliest;"

TEST(test_each_profile_sends_a_message_back_after_its_failures)
{
    /* The definitions are as 1.0.0-rc.1 has stored them. */
    static const struct {
        const char *definition;
        int failures[RETURN_WAYS];
    } cases[] = {
        {"max-attempts=100", {10, 10, 10, 10, 10}},
        {"max-attempts=none", {3, 3, 3, 3, 3}},
        {"max-attempts=none;amqp-type=classic", {FRONT, FRONT, FRONT, FRONT, FRONT}},
        {"max-attempts=100;amqp-type=quorum", {FRONT, 21, FRONT, FRONT, 21}},
        {"max-attempts=none;amqp-type=quorum", {1, 1, 3, FRONT, 3}},
        {"max-attempts=none;manager=sqs", {3, 3, 3, 3, 3}},
        {"max-attempts=100;manager=sqs", {3, 3, 3, 3, 3}},
        {ATTACHED "max-attempts=none;manager=nats;rules=numbers-deliveries redelivers-in-order",
         {FRONT, FRONT, FRONT, FRONT, FRONT}},
        {ATTACHED "max-attempts=none;manager=pulsar;rules=forgives-disconnects keeps-batches",
         {FRONT, FRONT, FRONT, FRONT, FRONT}},
        {ATTACHED "max-attempts=100;manager=share-group", {FRONT, FRONT, FRONT, FRONT, FRONT}},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        for (enum return_way way = 0; way < RETURN_WAYS; way++) {
            const int failures =
                count_failures(cases[i].definition, &(struct shape){.name = "plain"}, way, false);
            if (failures != cases[i].failures[way])
                fail_msg("%s, way %d: %d failures", cases[i].definition, way, failures);
        }
}

static const struct shape shapes[] = {
    {"several poisons", .more_poisons = 3},
    {"an attached queue", .settings = ATTACHED},
    {"elections", .has_elections = true},
    {"a higher priority", "priorities=4", {.priority = "3"}, {.priority = "1"}, .more_poisons = 1},
    {"a group behind it", .good.key = "b", .affinity = KEY_AFFINITY_STICKY},
    {"a sticky key", NULL, {.key = "a"}, {.key = "b"}, .has_follower = true, .affinity = KEY_AFFINITY_STICKY},
    {"a sticky key and elections",
     NULL,
     {.key = "a"},
     .has_follower = true,
     .has_elections = true,
     .affinity = KEY_AFFINITY_STICKY},
    {"a balanced key", "key-affinity=balanced", {.key = "a"}, {.key = "b"}, .has_follower = true},
    {"a key and a priority",
     "key-affinity=sticky;priorities=4",
     {.key = "a", .priority = "3"},
     {.key = "b"},
     .has_follower = true},
    {"order by key", "order=key", {.key = "a"}, {.key = "b"}, .has_follower = true},
    {"a selector", NULL, {.color = "red"}, {.color = "red"}, .more_poisons = 2, .selector = RED},
    {"a selector and a priority",
     "priorities=4",
     {.color = "red", .priority = "3"},
     {.color = "red"},
     .selector = RED},
    {"a selector and order by key",
     "order=key",
     {.key = "a", .color = "red"},
     {.key = "b", .color = "red"},
     .has_follower = true,
     .selector = RED},
    {"a single active consumer", .settings = "single-active-consumer=true"},
    {"visibility timeouts", .more_poisons = 2, .uses_takes = true},
    {"visibility timeouts and order by key",
     "order=key",
     {.key = "a"},
     {.key = "b"},
     .has_follower = true,
     .uses_takes = true},
};

TEST(test_poison_lets_the_rest_pass_in_every_shape_and_way)
{
    const char *const profiles[] = {"max-attempts=none", "max-attempts=none;amqp-type=quorum"};
    for (const struct shape *s = shapes; s < shapes + sizeof shapes / sizeof shapes[0]; s++) {
        for (enum return_way way = 0; way < RETURN_WAYS; way++)
            for (int is_quorum = 0; is_quorum < 2; is_quorum++) {
                if (way == RETURN_LOSS && (is_quorum || s->uses_takes))
                    continue;
                const int failures = count_failures(profiles[is_quorum], s, way, false);
                if (failures == FRONT || failures > 3 * (1 + s->more_poisons))
                    fail_msg("%s, %s, way %d: %d failures", profiles[is_quorum], s->name, way, failures);
            }
        assert_int_equal(count_failures(profiles[0], s, RETURN_RETRY, true), FRONT);
    }
}

TEST(test_poison_that_yields_keeps_no_urgent_message_behind_lower_ones)
{
    for (int selects = 0; selects < 2; selects++) {
        const struct shape s = {.selector = selects ? "color = 'red'" : NULL};
        struct rig *r = rig_start("max-attempts=none;backoff-on=none;priorities=2");
        rig_publish(r, 1, MESSAGE(.color = "red", .priority = "1"));
        rig_publish(r, 5, MESSAGE(.color = "red", .priority = "0"));
        join(r, &s);
        for (int i = 0; i < DELIVERIES_TO_YIELD_PRIORITY; i++)
            settle(r, &s, receive(r, &s), OUTCOME_RETRY, -1);
        rig_publish(r, 1, MESSAGE(.color = "red", .priority = "1"));
        for (int i = 0; i < 3; i++) {
            const struct rig_delivery d = receive(r, &s);
            assert_int_equal(d.offset, ((int[]){0, 6, 1})[i]);
            settle(r, &s, d, i == 0 ? OUTCOME_RETRY : OUTCOME_DONE, -1);
        }
        rig_stop(r);
    }
}

/* The search of consumer 2 has parked offset 2 for consumer 1, and then comes to the poison. */
TEST(test_poison_does_not_pass_the_parked_messages_of_its_consumer)
{
    struct rig *r = rig_start("max-attempts=none;backoff-on=none;amqp-type=quorum;key-affinity=sticky");
    rig_publish(r, 1, MESSAGE(.key = "poison"));
    rig_publish(r, 2, MESSAGE(.key = "good"));
    rig_attach(r, 2, ATTACH(.is_consumer = true));
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0-1");
    rig_credit(r, 2, 1);
    rig_run(r, 5);
    rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 1);
    rig_credit(r, 1, 1);
    assert_received(r, 1, "2");
    rig_stop(r);
}

TEST(test_poison_that_yields_keeps_no_returned_message_behind_lower_ones)
{
    const struct shape s = {0};
    struct rig *r = rig_start("max-attempts=none;backoff-on=none;priorities=2;amqp-type=quorum");
    rig_publish(r, 2, MESSAGE(.priority = "1"));
    rig_publish(r, 1, MESSAGE(.priority = "0"));
    join(r, &s);
    struct rig_delivery poison = receive(r, &s), other = receive(r, &s);
    for (int i = 1; i < DELIVERIES_TO_YIELD_PRIORITY; i++) {
        settle(r, &s, poison, OUTCOME_RETRY, -1);
        poison = receive(r, &s);
    }
    settle(r, &s, poison, OUTCOME_RETRY, -1);
    settle(r, &s, other, OUTCOME_RETRY, -1);
    assert_int_equal(receive(r, &s).offset, 0);
    assert_int_equal(receive(r, &s).offset, 1);
    rig_stop(r);
}

TEST(test_message_that_a_node_gives_back_stays_at_the_front)
{
    const struct shape plain = {0};
    struct rig *r = rig_start("max-attempts=none;amqp-type=quorum");
    publish(r, "rr");
    join(r, &plain);
    settle(r, &plain, receive(r, &plain), OUTCOME_RELEASE, 0);
    assert_int_equal(receive(r, &plain).offset, 0);
    rig_stop(r);
}

TEST(test_poisons_beyond_the_window_of_the_timer_let_a_delayed_message_pass)
{
    enum { POISONS = 1100 };
    struct rig *r = rig_start("max-attempts=none;amqp-type=quorum;backoff-on=none");
    rig_publish(r, POISONS, MESSAGE(0));
    rig_publish(r, 1, MESSAGE(.due_in_ms = 1000));
    rig_consume(r, 1, POISONS);
    assert_received_after(r, 50, 1, "0-1099");
    rig_settle(r, 1, OUTCOME_RETRY, 0, POISONS, 1);
    rig_run(r, 2000);
    rig_credit(r, 1, 1);
    assert_received(r, 1, "1100");
    rig_stop(r);
}

TEST(test_higher_priority_replaces_the_active_consumer_except_in_a_classic_queue)
{
    for (int is_classic = 0; is_classic < 2; is_classic++) {
        struct rig *r = rig_start(is_classic ? "single-active-consumer=true;amqp-type=classic"
                                             : "single-active-consumer=true;amqp-type=quorum");
        for (uint64_t holder = 1; holder <= 3; holder++) {
            rig_attach(r, holder, ATTACH(.is_consumer = true, .priority = (int32_t)holder));
            rig_credit(r, holder, 1);
        }
        publish(r, "rr");
        assert_received(r, is_classic ? 1 : 3, "0");
        rig_detach(r, is_classic ? 1 : 3);
        assert_received(r, is_classic ? 3 : 2, "0#2");
        rig_stop(r);
    }
}

TEST(test_poll_and_single_active_consumer_pass_each_other_only_in_a_classic_queue)
{
    const char *const settings[] = {"single-active-consumer=true;amqp-type=classic",
                                    "single-active-consumer=true;amqp-type=classic;order=key",
                                    "single-active-consumer=true;amqp-type=quorum"};
    for (size_t i = 0; i < sizeof settings / sizeof settings[0]; i++) {
        struct rig *r = rig_start(settings[i]);
        publish(r, "rrr");
        rig_attach(r, 1, ATTACH(.is_consumer = false));
        rig_poll(r, 1, 1, false);
        assert_received(r, 1, "0");
        rig_consume(r, 2, 1);
        assert_received(r, 2, i == 0 ? "1" : "");
        rig_poll(r, 1, 1, false);
        assert_received(r, 1, i == 0 ? "2" : "");
        /* The successor of a consumer still waits for that one's messages. */
        rig_consume(r, 3, 1);
        publish(r, "r");
        rig_cancel(r, 2);
        assert_received(r, 3, "");
        rig_stop(r);
    }
}
