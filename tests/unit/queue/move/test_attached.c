/* Tests dead letters and redrives into attached queues, between real engines. */
#include "tests/unit/queue/move/world.h"

#include "proto/queue/obstacle.h"

static int setup(void **state)
{
    *state = world_start(1);
    return 0;
}

static int teardown(void **state)
{
    world_stop(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void create_pair(struct world *w, const char *settings)
{
    world_create_queue(w, "q", settings);
    world_create_queue(w, "q.dead", "");
}

static const Flotilla__QueueStats *stats_of(struct world *w, const char *queue)
{
    return rig_describe(world_rig(w, queue));
}

/* Elects a replica that has restarted from its snapshot. */
static void fail_over(struct world *w, const char *queue)
{
    struct rig *r = world_rig(w, queue);
    unsigned next = (unsigned)(r->leader - r->replicas + 1) % RIG_REPLICAS;
    rig_restart_from_snapshot(r, next);
    rig_elect(r, next);
}

TEST(test_dead_letters_for_attached_queue_wait_for_its_inbox_and_leave_the_topic_alone)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "target", "topic=t;filter=color = 'red'");
    world_create_queue(w, "q", "max-length=0;dead-letter-queue=target");
    world_publish(w, "q", 0, 10, false);
    world_run(w, 100);
    assert_int_equal(world_moving(w, "q"), 10);
    world_create_inbox(w, "target");
    world_settle(w);
    assert_string_equal(world_ids(w, "target"), "");
    struct rig *inbox = w->logs[w->log_count - 1].rig;
    inbox->queue_id = world_queue_id(w, "target");
    rig_consume(inbox, 1, 100);
    assert_received(inbox, 1, "0-9");
}

TEST(test_dead_letter_with_key_stays_out_of_ordered_attached_queue)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "target", "topic=t;order=key");
    world_create_queue(w, "q", "max-length=0;dead-letter-queue=target");
    world_publish(w, "q", 0, 1, true);
    world_run(w, 11000);
    assert_int_equal(stats_of(w, "q")->move_obstacle, OBSTACLE_TARGET_ORDERS_KEYS);
    assert_int_equal(w->requested_inbox, 0);
}

/* Version 1.0.0-rc.1 has stored such messages. */
TEST(test_keys_in_the_inbox_of_an_ordered_queue_are_still_delivered)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "q", "topic=t;order=key");
    w->requested_inbox = world_queue_id(w, "q");
    world_create_inbox(w, "q");
    struct rig *inbox = w->logs[w->log_count - 1].rig;
    inbox->queue_id = world_queue_id(w, "q");
    rig_publish(inbox, 2, MESSAGE(.key = "a"));
    rig_consume(inbox, 1, 100);
    assert_received(inbox, 1, "0");
    rig_settle(inbox, 1, OUTCOME_DONE, 0, 1, 1);
    assert_received(inbox, 1, "1");
}

/* Attaches "q" to a topic, and makes its first `count` messages dead letters. */
static struct rig *attach_and_reject(struct world *w, const char *settings, unsigned count)
{
    world_create_topic(w, "t");
    create_pair(w, settings);
    world_publish(w, "q", 0, count, true);
    world_reject(w, "q", "oops");
    world_settle(w);
    return world_rig(w, "q");
}

static int redrive_error(struct world *w, const char *from, const char *to)
{
    return rig_scan(world_rig(w, from), SCAN(REDRIVE, .target_queue_id = world_queue_id(w, to)))->error;
}

TEST(test_redrive_to_attached_queue_waits_for_the_lease_of_its_key)
{
    static const char *const orders[] = {"topic=t;order=key", "topic=t;key-affinity=sticky"};
    for (size_t i = 0; i < 2; i++) {
        teardown(state);
        setup(state);
        struct world *w = *state;
        struct rig *r = attach_and_reject(w, orders[i], 1);
        rig_publish(r, 1, MESSAGE(.key = "0"));
        rig_consume(r, 2, 1);
        assert_received(r, 2, "1");
        assert_int_equal(world_redrive(w, "q.dead", "q"), 1);
        world_settle(w);
        rig_consume(r, 3, 1);
        assert_received_after(r, 100, 3, "");
        rig_settle(r, 2, OUTCOME_DONE, 1, 1, 1);
        rig_detach(r, 2);
        assert_received(r, 3, "0");
        assert_int_equal(w->requested_inbox, 0);
    }
}

TEST(test_redrive_to_attached_queue_reaches_no_other_reader_and_restarts_the_ttl)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    create_pair(w, "topic=t;ttl=1s");
    world_create_queue(w, "other", "topic=t");
    world_publish(w, "q", 0, 2, false);
    world_run(w, 1100);
    assert_int_equal(world_redrive(w, "q.dead", "q"), 2);
    world_settle(w);
    fail_over(w, "q");
    world_run(w, 500);
    assert_int_equal(stats_of(w, "q")->ready, 2);
    assert_int_equal(stats_of(w, "q")->published, 4);
    assert_int_equal(stats_of(w, "other")->published, 2);
    assert_string_equal(world_ids(w, "q"), "0-1");
    world_run(w, 1000);
    assert_int_equal(stats_of(w, "q.dead")->ready, 2);
}

TEST(test_redrive_to_another_attached_queue_needs_an_inbox_that_takes_it)
{
    struct world *w = *state;
    attach_and_reject(w, "topic=t", 1);
    world_create_queue(w, "other", "topic=t;order=key");
    assert_int_equal(redrive_error(w, "q.dead", "other"), ERR_INVALID_ARGUMENT);
    assert_int_equal(stats_of(w, "q.dead")->ready, 1);

    world_create_queue(w, "unordered", "topic=t");
    assert_int_equal(world_redrive(w, "q.dead", "unordered"), 1);
    world_run(w, 100);
    world_create_inbox(w, "unordered");
    world_settle(w);
    struct rig *inbox = w->logs[w->log_count - 1].rig;
    inbox->queue_id = world_queue_id(w, "unordered");
    rig_consume(inbox, 1, 100);
    assert_received(inbox, 1, "0");
}

static void start_redrive(struct rig *r, uint64_t target_queue_id)
{
    Flotilla__QueueScan scan =
        SCAN(REDRIVE, .target_queue_id = target_queue_id, .selector = (char *)"", .dead_queue = (char *)"");
    rig_send(r, 0, &FRAME(SCAN, scan, &scan), NULL);
}

TEST(test_redrive_waits_until_the_leader_knows_its_target)
{
    struct world *w = *state;
    attach_and_reject(w, "topic=t", 1);
    struct rig *r = world_rig(w, "q.dead");
    start_redrive(r, world_queue_id(w, "q.dead") + 1);
    world_run(w, 100);

    world_create_queue(w, "other", "topic=t;order=key");
    assert_int_equal(rig_await(r)->error, ERR_INVALID_ARGUMENT);
}

TEST(test_redrive_waits_for_the_current_settings_of_its_target)
{
    struct world *w = *state;
    attach_and_reject(w, "topic=t", 1);
    world_create_queue(w, "other", "topic=t");
    struct rig *r = world_rig(w, "q.dead");
    r->metadata_is_stale = true;
    start_redrive(r, world_queue_id(w, "other"));
    world_run(w, 100);

    world_alter_queue(w, "other", "key-affinity=sticky");
    r->metadata_is_stale = false;
    assert_int_equal(rig_await(r)->error, ERR_INVALID_ARGUMENT);
}

TEST(test_redrive_reopens_or_returns_each_message_once_whatever_fails)
{
    enum { COUNT = 12, SEEDS = 20 };
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        world_stop(*state);
        struct world *w = *state = world_start(seed);
        struct rig *r = attach_and_reject(w, "topic=t", COUNT);
        for (int64_t offset = 0; offset < COUNT; offset++)
            if (offset % 4 >= 2)
                rig_compact(r, offset);
        w->loss_percent = w->repeat_percent = 20;
        w->delay_max_ms = 30;
        assert_int_equal(world_redrive(w, "q.dead", "q"), COUNT);
        for (unsigned round = 0; round < 20; round++) {
            world_run(w, 1 + prng_below(&w->prng, 60));
            fail_over(w, prng_below(&w->prng, 2) == 0 ? "q" : "q.dead");
        }
        world_settle(w);
        assert_int_equal(stats_of(w, "q")->published, COUNT + COUNT / 2);
        assert_int_equal(stats_of(w, "q.dead")->ready, COUNT / 2);
        assert_int_equal(redrive_error(w, "q.dead", "q"), ERR_INVALID_ARGUMENT);
        rig_consume(world_rig(w, "q"), 2, 100);
        assert_received(r, 2, "0-1 4-5 8-9");
    }
}
