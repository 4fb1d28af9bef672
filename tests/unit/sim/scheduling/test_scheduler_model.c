/* Tests the model of the scheduler with examples from the documentation of the original brokers. */
#include "tests/model/scheduler.h"

#include "tests/runner/c_test.h"

static struct model q;

static void start(enum model_profile_name profile)
{
    enum { NO = MODEL_UNLIMITED };
    model_init(&q, (struct model_settings){model_profiles[profile], NO, NO, NO, NO, .max_in_flight = NO});
}

static void join(int priority, int room)
{
    q.room[q.consumer_count] = room;
    model_join(&q, (struct model_consumer){priority, ~0u, .budget = q.consumer_count});
}

static void publish(int count, struct model_message message)
{
    for (message.color = 1; count > 0; count--)
        model_publish(&q, message);
}

/* Delivers all that it can, and returns a digit for each message and a letter for its consumer. */
static const char *run(void)
{
    static char text[64];
    char *end = text;
    for (struct model_pair p; (p = model_next(&q)).message != MODEL_NONE;) {
        model_deliver(&q, p.message, p.consumer);
        *end++ = (char)('0' + p.message);
        *end++ = (char)('a' + p.consumer);
    }
    model_rest(&q);
    *end = '\0';
    return text;
}

TEST(test_consumers_take_turns_within_the_best_priority)
{
    start(MODEL_CLASSIC);
    join(0, 9);
    join(1, 2);
    join(1, 2);
    publish(5, (struct model_message){0});
    assert_string_equal(run(), "0b1c2b3c4a");
}

TEST(test_priority_and_rate_span_partitions)
{
    start(MODEL_NATIVE);
    q.settings.rate = 10;
    join(0, 9);
    publish(1, (struct model_message){.partition = 0});
    publish(1, (struct model_message){.partition = 1, .priority = 1});
    assert_string_equal(run(), "1a");
    q.now_us = 99999;
    assert_string_equal(run(), "");
    q.now_us++;
    assert_string_equal(run(), "0a");
}

TEST(test_limits_spare_what_a_consumer_takes)
{
    for (int limit = 0; limit < 3; limit++) {
        start(MODEL_CLASSIC);
        *(limit == 0 ? &q.settings.ttl_us : &q.settings.max_length) = limit > 0;
        q.settings.rejects_publish = limit == 2;
        join(0, 1);
        publish(3, (struct model_message){0});
        assert_string_equal(run(), "0a");
        model_settle(&q, 0, MODEL_DONE);
        assert_string_equal(run(), ((const char *[]){"", "2a", "1a"})[limit]);
    }
}

/* Returns the number of deliveries of a message that always fails, before the next one is delivered. */
static int count_poisoned(enum model_profile_name profile, int key, int max_attempts)
{
    start(profile);
    q.settings.is_ordered = true;
    q.settings.max_attempts = max_attempts;
    join(0, 1);
    publish(2, (struct model_message){.key = key});
    while (run()[0] == '0')
        model_return(&q, 0, MODEL_RETRY, 0);
    return q.messages[0].deliveries;
}

TEST(test_returned_message_goes_where_its_profile_says)
{
    assert_int_equal(count_poisoned(MODEL_CLASSIC, 0, 9), 9);
    assert_int_equal(count_poisoned(MODEL_QUORUM_UNLIMITED, 0, 9), 1);
    assert_int_equal(count_poisoned(MODEL_SQS, 0, 9), 3);
    assert_int_equal(count_poisoned(MODEL_SQS, 1, 9), 9);
}

TEST(test_failing_message_yields_to_lower_priorities)
{
    start(MODEL_QUORUM_UNLIMITED);
    join(0, 1);
    publish(1, (struct model_message){.priority = 1});
    publish(1, (struct model_message){0});
    for (int i = 0; i < MODEL_YIELDS_AFTER; i++) {
        assert_string_equal(run(), "0a");
        model_return(&q, 0, MODEL_RETRY, 0);
    }
    assert_string_equal(run(), "1a");
}

TEST(test_single_consumer_is_preempted_only_in_a_quorum_queue)
{
    for (int is_quorum = 0; is_quorum < 2; is_quorum++) {
        start(is_quorum ? MODEL_QUORUM : MODEL_CLASSIC);
        q.settings.has_single_consumer = true;
        join(0, 1);
        publish(2, (struct model_message){0});
        assert_string_equal(run(), "0a");
        join(1, 1);
        assert_string_equal(run(), "");
        model_settle(&q, 0, MODEL_DONE);
        assert_string_equal(run(), is_quorum ? "1b" : "1a");
    }
}

TEST(test_sticky_key_moves_when_its_consumer_leaves)
{
    start(MODEL_PULSAR);
    q.settings.is_sticky = true;
    join(0, 1);
    join(0, 9);
    publish(2, (struct model_message){.key = 1});
    assert_string_equal(run(), "0a");
    model_leave(&q, 0);
    assert_string_equal(run(), "0b1b");
    assert_int_equal(q.messages[0].failures, 0);
}
