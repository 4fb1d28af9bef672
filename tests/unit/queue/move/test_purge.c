/* Tests the purge of moving messages. With max-length=0, every message dies on arrival. */
#include "tests/unit/queue/move/world.h"

#define FANOUT "dead-letter-exchange=amq.fanout"

static int setup(void **state)
{
    struct world *w = *state = world_start(1);
    world_create_queue(w, "dead", "");
    world_bind(w, "amq.fanout", "dead", "");
    return 0;
}

static int teardown(void **state)
{
    world_stop(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static struct rig *send_purge(struct world *w, const char *queue, bool includes_all)
{
    struct rig *r = world_rig(w, queue);
    Flotilla__QueuePurge purge = FLOTILLA__QUEUE_PURGE__INIT;
    purge.includes_all = includes_all;
    rig_send(r, 0, &FRAME(PURGE, purge, &purge), NULL);
    return r;
}

static const Flotilla__QueueResult *purge_all(struct world *w, const char *queue)
{
    return rig_await(send_purge(w, queue, true));
}

static const Flotilla__QueueStats *stats_of(struct world *w, const char *queue)
{
    return rig_describe(world_rig(w, queue));
}

static void fail_over(struct world *w, const char *queue)
{
    struct rig *r = world_rig(w, queue);
    const unsigned next = (unsigned)(r->leader - r->replicas + 1) % RIG_REPLICAS;
    rig_restart_from_snapshot(r, next);
    rig_elect(r, next);
}

TEST(test_purge_of_all_releases_the_log_that_a_plain_purge_leaves)
{
    enum { COUNT = 5000 }; /* More than one pass removes. */
    struct world *w = *state;
    world_create_queue(w, "q", "ttl=100ms;" FANOUT);
    world_log(w, "dead", 0)->has_no_leader = true;
    world_publish(w, "q", 0, COUNT, false);
    rig_consume(world_rig(w, "q"), 1, 3);
    rig_publish(world_rig(w, "q"), 1, MESSAGE(.due_in_ms = 60000, .is_delayed_by_exchange = true));
    world_run(w, 1500);

    const Flotilla__QueueResult *result = rig_await(send_purge(w, "q", false));
    assert_true(result->count == 0 && result->spared == 1);
    assert_true(result->in_flight == 3 && result->moving == COUNT - 3);

    result = purge_all(w, "q");
    assert_int_equal(result->count, COUNT + 1);
    assert_true(result->in_doubt == 0 && result->in_flight == 0 && result->moving == 0);
    assert_int_equal(rig_held_offset(world_rig(w, "q"), 1), COUNT + 1);

    rig_settle(world_rig(w, "q"), 1, OUTCOME_DEAD, 0, 3, 1);
    fail_over(w, "q");
    world_log(w, "dead", 0)->has_no_leader = false;
    world_publish(w, "q", COUNT, 2, false);
    world_run(w, 2000);
    assert_string_equal(world_ids(w, "dead"), "5000-5001");
    assert_int_equal(stats_of(w, "q")->removed[QUEUE_RULE_PURGE], COUNT + 1);
    assert_true(world_snapshot_size(w, "q") < 512);
}

TEST(test_message_without_a_route_is_purged)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;dead-letter=queue");
    world_publish(w, "q", 0, 10, false);
    world_run(w, 100);
    assert_int_equal(world_moving(w, "q"), 10);

    const Flotilla__QueueResult *result = purge_all(w, "q");
    assert_true(result->count == 10 && result->in_doubt == 0 && result->moving == 0);
}

/* The target has stored the first five, and the source has not heard of that. */
static void purge_unconfirmed(struct world *w, bool fails_over)
{
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    w->loses_responses = true;
    world_publish(w, "q", 0, 5, false);
    world_run(w, 1500);
    world_publish(w, "q", 5, 20, false);
    world_run(w, 100);
    world_log(w, "dead", 0)->has_no_leader = true;
    if (fails_over)
        fail_over(w, "q");

    const Flotilla__QueueResult *result = purge_all(w, "q");
    assert_true(result->count == 25 && result->in_doubt == 5);
    world_run(w, 20); /* An earlier election could repeat the report. */

    w->loses_responses = world_log(w, "dead", 0)->has_no_leader = false;
    fail_over(w, "q");
    world_run(w, 2000);
    assert_string_equal(world_ids(w, "dead"), "0-4");
    const Flotilla__QueueStats *stats = stats_of(w, "q");
    assert_true(stats->removed[QUEUE_RULE_PURGE] == 20 && stats->removed[QUEUE_RULE_PURGE_IN_DOUBT] == 5);
    assert_int_equal(stats->dead_lettered, 0);
    assert_int_equal(world_rig(w, "q")->reported[QUEUE_RULE_PURGE_IN_DOUBT], 5);
}

TEST(test_letters_that_were_sent_count_as_in_doubt)
{
    purge_unconfirmed(*state, false);
}

TEST(test_letters_that_an_earlier_leader_has_sent_count_as_in_doubt)
{
    purge_unconfirmed(*state, true);
}

TEST(test_message_that_one_of_two_targets_has_counts_as_in_doubt)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    world_create_queue(w, "absent", "");
    world_bind(w, "amq.fanout", "absent", "");
    world_log(w, "absent", 0)->has_no_leader = true;
    for (unsigned first = 0; first < 10; first += 5) { /* The later ones get no leg to "absent". */
        world_publish(w, "q", first, 5, false);
        world_run(w, 1500);
    }

    assert_string_equal(world_ids(w, "dead"), "0-9");
    assert_int_equal(purge_all(w, "q")->in_doubt, 10);
}

TEST(test_purge_that_an_election_discards_loses_no_dead_letter)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "a", "topic=t;ttl=10ms;" FANOUT);
    world_create_queue(w, "b", "topic=t;ttl=300ms;" FANOUT);
    world_log(w, "dead", 0)->has_no_leader = true;
    world_publish(w, "a", 0, 5, false);
    world_run(w, 600);

    world_rig(w, "a")->holds_commits = true;
    struct rig *r = send_purge(w, "a", true);
    world_run(w, 10);
    world_log(w, "dead", 0)->has_no_leader = false;
    world_run(w, 200);
    rig_elect(r, 1);
    r->holds_commits = false;
    world_settle(w);

    assert_int_equal(stats_of(w, "a")->dead_lettered, 5);
    assert_string_equal(world_ids(w, "dead"), "0-4 0-4");
}

static bool always_lacks_space(void *data, uint64_t log_id)
{
    (void)data;
    (void)log_id;
    return true;
}

TEST(test_obstacle_names_the_full_disks_of_a_target_without_a_leader)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    world_log(w, "dead", 0)->has_no_leader = true;
    world_publish(w, "q", 0, 1, false);
    world_run(w, 11000);
    assert_int_equal(stats_of(w, "q")->move_obstacle, OBSTACLE_TARGET_UNAVAILABLE);

    world_rig(w, "q")->runtime.lacks_space = always_lacks_space;
    assert_int_equal(stats_of(w, "q")->move_obstacle, OBSTACLE_TARGET_DISK_FULL);
}
