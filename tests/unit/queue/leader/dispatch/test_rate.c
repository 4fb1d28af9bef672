/* The setting `rate` in a queue with several partitions, whose leaders exchange frames. */
#include "tests/unit/queue/move/world.h"

#include <stdio.h>

enum { PARTITIONS = 12, LAST = PARTITIONS - 1, SAMPLE_MS = 100, SAMPLES_MAX = 200 };

static struct rig *partition(struct world *w, unsigned index)
{
    struct rig *r = world_log(w, "q", index)->rig;
    r->queue_id = world_queue_id(w, "q");
    return r;
}

static struct world *start(unsigned rate, const char *more)
{
    char settings[100];
    struct world *w = world_start(1);
    snprintf(settings, sizeof settings, "partitions=%d;rate=%u%s", PARTITIONS, rate, more);
    world_create_queue(w, "q", settings);
    world_run(w, 10);
    return w;
}

static void fill(struct world *w, unsigned first, unsigned count, const char *priority)
{
    for (unsigned i = first; i < PARTITIONS; i++)
        rig_publish(partition(w, i), count, MESSAGE(.priority = priority));
    world_run(w, 10);
}

static void consume_all(struct world *w)
{
    for (unsigned i = 0; i < PARTITIONS; i++)
        rig_consume(partition(w, i), 1, 1000000);
}

static unsigned delivered_by(struct world *w, unsigned index)
{
    const struct bytes *all = &partition(w, index)->deliveries;
    unsigned count = 0;
    for (size_t i = 0; i < all->size / sizeof(struct rig_delivery); i++)
        count += !((const struct rig_delivery *)all->data)[i].is_repeated;
    return count;
}

static unsigned delivered(struct world *w)
{
    unsigned count = 0;
    for (unsigned i = 0; i < PARTITIONS; i++)
        count += delivered_by(w, i);
    return count;
}

/* Returns the number of deliveries in that time, and checks the documented limit for each part of it. */
static unsigned run_within_rate(struct world *w, unsigned rate, unsigned duration_ms)
{
    unsigned counts[SAMPLES_MAX + 1] = {delivered(w)};
    for (unsigned i = 1; i <= duration_ms / SAMPLE_MS; i++) {
        world_run(w, SAMPLE_MS);
        counts[i] = delivered(w);
        for (unsigned from = 0; from < i; from++)
            assert_in_range(counts[i] - counts[from], 0, rate * ((i - from) * SAMPLE_MS + 500) / 1000 + 2);
    }
    return delivered(w) - counts[0];
}

TEST(test_idle_partitions_save_no_burst_and_take_turns)
{
    struct world *w = start(1, "");
    fill(w, 0, 5, NULL);
    world_run(w, 13000);
    consume_all(w);
    assert_int_equal(run_within_rate(w, 1, 11500), PARTITIONS);
    for (unsigned i = 0; i < PARTITIONS; i++)
        assert_int_equal(delivered_by(w, i), 1);
    world_stop(w);
}

TEST(test_backlog_in_any_partitions_gets_the_whole_rate)
{
    for (unsigned rate = 10; rate <= 10000; rate *= 10)
        for (unsigned first = 0; first <= LAST; first += LAST) {
            struct world *w = start(rate, "");
            w->delay_max_ms = 2;
            fill(w, first, 3 * rate / (PARTITIONS - first) + 1, NULL);
            consume_all(w);
            assert_in_range(run_within_rate(w, rate, 2000), 2 * rate * 95 / 100, 2 * rate * 105 / 100 + 1);
            world_stop(w);
        }
}

TEST(test_highest_priority_of_all_partitions_gets_the_tokens)
{
    struct world *w = start(100, ";priorities=2");
    fill(w, 0, 100, "0");
    consume_all(w);
    world_run(w, 500);
    const unsigned before = delivered_by(w, LAST);
    fill(w, LAST, 200, "1");
    const unsigned count = run_within_rate(w, 100, 1000);
    assert_in_range(delivered_by(w, LAST) - before, count - 2, count + 2);
    world_stop(w);
}

TEST(test_elections_and_lost_frames_add_no_burst)
{
    struct world *w = start(2, "");
    w->loss_percent = 5;
    fill(w, 0, 20, NULL);
    consume_all(w);
    for (unsigned i = 1; i <= 4; i++) {
        assert_in_range(run_within_rate(w, 2, 2000), 2, 5);
        for (unsigned log = i % 2; log < PARTITIONS; log++)
            rig_elect(partition(w, log), i % RIG_REPLICAS);
        world_run(w, 1);
        consume_all(w);
    }
    world_stop(w);
}

TEST(test_partitions_without_a_lender_use_their_shares_in_turn)
{
    for (unsigned rate = 2; rate <= 2000; rate *= 1000) {
        struct world *w = start(rate, "");
        fill(w, 1, rate + 5, NULL);
        consume_all(w);
        world_log(w, "q", 0)->has_no_leader = true;
        run_within_rate(w, rate, 1500);
        assert_in_range(run_within_rate(w, rate, 6000), rate * LAST / 2 * 95 / 100,
                        rate * LAST / 2 * 105 / 100 + 1);
        world_log(w, "q", 0)->has_no_leader = false;
        assert_true(run_within_rate(w, rate, 2000) >= 2 * rate * 9 / 10);
        world_stop(w);
    }
}

/* A poll that finds no token leaves its request with the lender. */
TEST(test_rare_polls_get_the_tokens_that_earlier_polls_have_requested)
{
    struct world *w = start(1, "");
    fill(w, 0, 5, NULL);
    for (unsigned i = 0; i < PARTITIONS; i++)
        rig_attach(partition(w, i), 1, ATTACH());
    for (unsigned round = 1; round <= 3; round++) {
        for (unsigned i = 0; i < PARTITIONS; i++) {
            rig_poll(partition(w, LAST - i), 1, 1, false);
            world_run(w, 10);
        }
        assert_int_equal(delivered_by(w, LAST), round);
        assert_int_equal(delivered(w), round);
        world_run(w, 1300);
    }
    world_stop(w);
}

TEST(test_message_without_a_lifetime_waits_for_the_lender)
{
    struct world *w = start(1, ";ttl=0;dead-letter=drop");
    consume_all(w);
    for (unsigned i = 0; i < 2; i++) {
        fill(w, LAST, 1, NULL);
        assert_int_equal(delivered(w), 1);
        assert_int_equal(rig_describe(partition(w, LAST))->expired, i);
    }
    world_stop(w);
}
