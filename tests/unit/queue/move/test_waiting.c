/* Tests the copies that wait for one target while the others get theirs. With max-length=0, every message
 * dies on arrival. */
#include "tests/unit/queue/move/world.h"

#include "node/env/limit_usage.h"
#include "node/queue/move/move_table.h"
#include <stdio.h>

#define FANOUT "dead-letter-exchange=amq.fanout"
#define FULL   "max-length=10;overflow=reject-publish"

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

static void create_bound(struct world *w, const char *queue, const char *settings)
{
    world_create_queue(w, queue, settings);
    world_bind(w, "amq.fanout", queue, "");
}

/* "q" sends its dead letters to "open" and to "full". */
static struct world *create_fanout(void **state, const char *settings)
{
    world_create_queue(*state, "q", settings);
    create_bound(*state, "open", "");
    create_bound(*state, "full", FULL);
    return *state;
}

static const Flotilla__QueueStats *stats_of(struct world *w, const char *queue)
{
    return rig_describe(world_rig(w, queue));
}

static void fail_over(struct world *w, const char *queue)
{
    struct rig *r = world_rig(w, queue);
    unsigned next = (unsigned)(r->leader - r->replicas + 1) % RIG_REPLICAS;
    rig_restart_from_snapshot(r, next);
    rig_elect(r, next);
}

/* Most of the copies for "full" come after it has filled, so they get no legs. */
static void publish_past_full(struct world *w, unsigned count)
{
    world_publish(w, "q", 0, 20, false);
    world_run(w, 100);
    world_publish(w, "q", 20, count - 20, false);
    world_run(w, 500);
}

/* Returns the verdict on one more message. */
static Flotilla__AppendVerdict publish_one(struct world *w, const char *queue)
{
    struct rig *r = world_rig(w, queue);
    const int64_t end = r->end_offset;
    rig_publish(r, 1, MESSAGE(.id = "999", .body_size = 10));
    const Flotilla__QueueResult *result = rig_await(r);
    const Flotilla__AppendVerdict verdict =
        result->verdicts.len > 0 ? result->verdicts.data[0] : FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED;
    assert_int_equal(r->end_offset - end, verdict == FLOTILLA__APPEND_VERDICT__VERDICT_ACCEPTED);
    return verdict;
}

#define assert_verdict(w, queue, name)                                                                       \
    assert_int_equal(publish_one(w, queue), FLOTILLA__APPEND_VERDICT__VERDICT_##name)

TEST(test_expired_backlog_passes_stalled_targets_which_drain_later)
{
    struct world *w = create_fanout(state, "ttl=100ms;" FANOUT);
    create_bound(w, "full-too", FULL);
    create_bound(w, "absent", "");
    world_log(w, "absent", 0)->has_no_leader = true;
    world_publish(w, "q", 0, 30000, false);
    world_run(w, 1105);
    fail_over(w, "q");
    world_run(w, 11000);
    assert_string_equal(world_ids(w, "open"), "0-29999");
    assert_int_equal(stats_of(w, "q")->waiting, 30000);
    assert_true(world_snapshot_size(w, "q") < 128 * 1024);

    const unsigned frames = w->move_frames;
    world_log(w, "absent", 0)->has_no_leader = false;
    world_alter_queue(w, "full-too", "max-length=none");
    world_run(w, 2000);
    assert_true(w->move_frames - frames < 200);
    assert_string_equal(world_ids(w, "absent"), "0-29999");
    assert_string_equal(world_ids(w, "full-too"), "0-29999");
    assert_int_equal(stats_of(w, "q")->waiting, 29990);
    assert_int_equal(stats_of(w, "q")->move_obstacle, OBSTACLE_TARGET_FULL);
    assert_int_equal(stats_of(w, "q")->move_target_queue_id, world_queue_id(w, "full"));

    fail_over(w, "q");
    world_alter_queue(w, "full", "max-length=none");
    world_publish(w, "q", 30000, 10, false);
    world_run(w, 200);
    world_settle(w);
    assert_string_equal(world_ids(w, "full"), "0-30009");
    assert_string_equal(world_ids(w, "open"), "0-30009");
    assert_int_equal(stats_of(w, "q")->dead_lettered, 30010);
    assert_true(world_snapshot_size(w, "q") < 512);
}

TEST(test_sabotage_full_target_blocks_the_others)
{
    struct world *w = create_fanout(state, "max-length=0;" FANOUT);
    rig_sabotage(world_rig(w, "q"), SABOTAGE_FULL_TARGET_BLOCKS);
    publish_past_full(w, 100);
    assert_string_equal(world_ids(w, "open"), "0-19");
}

TEST(test_target_without_inbox_stops_no_other)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    world_create_topic(w, "t");
    create_bound(w, "attached", "topic=t");
    create_bound(w, "open", "");
    publish_past_full(w, 100);
    assert_string_equal(world_ids(w, "open"), "0-99");
    assert_int_equal(stats_of(w, "q")->waiting, 100);
    world_create_inbox(w, "attached");
    world_settle(w);
    assert_string_equal(world_ids(w, "open"), "0-99");
    assert_int_equal(stats_of(w, "q")->dead_lettered, 100);
}

TEST(test_retry_loop_continues_beside_a_full_target_and_frees_its_key)
{
    struct world *w = *state;
    world_create_queue(w, "q", "order=key;max-length=5;overflow=reject-publish;" FANOUT);
    create_bound(w, "retry", "ttl=10ms;dead-letter-queue=q");
    create_bound(w, "full", FULL);
    world_publish(w, "q", 7, 1, true);
    for (unsigned i = 0; i < 40; i++) {
        world_reject(w, "q", "");
        world_run(w, 50);
    }
    assert_int_equal(stats_of(w, "q")->ready, 1);
    assert_int_equal(stats_of(w, "q")->waiting, 30);
}

TEST(test_deleted_or_unbound_target_releases_its_copies_and_repeats_no_other)
{
    for (int unbinds = 0; unbinds < 2; unbinds++) {
        void *own = world_start(1);
        struct world *w = create_fanout(&own, "max-length=0;" FANOUT);
        publish_past_full(w, 100);
        fail_over(w, "q");
        if (unbinds)
            world_unbind(w, "amq.fanout", "full", "");
        else
            world_delete_queue(w, "full");
        world_settle(w);
        assert_string_equal(world_ids(w, "open"), "0-99");
        assert_int_equal(stats_of(w, "q")->dead_lettered, 100);
        assert_int_equal(w->declines, 90);
        assert_int_equal(w->last_decliner, unbinds ? world_queue_id(w, "full") : 0);
        world_stop(w);
    }
}

TEST(test_election_marks_the_totals_of_the_queues_that_have_declined)
{
    struct world *w = create_fanout(state, "max-length=0;" FANOUT);
    create_bound(w, "small", "max-message-bytes=5;dead-letter=drop");
    fail_over(w, "q");
    world_publish(w, "q", 0, 2, false);
    world_settle(w);
    assert_int_equal(w->estimates, 0);
    fail_over(w, "q");
    world_run(w, 100);
    assert_int_equal(w->estimates, 1);
    assert_int_equal(w->last_decliner, world_queue_id(w, "small"));
    world_delete_queue(w, "small");
    fail_over(w, "q");
    world_run(w, 100);
    assert_int_equal(w->estimates, 1);
    assert_int_equal(w->declines, 2);
}

TEST(test_target_deleted_after_its_copies_got_legs_repeats_no_other)
{
    struct world *w = create_fanout(state, "max-length=0;" FANOUT);
    publish_past_full(w, 100);
    world_alter_queue(w, "full", "max-length=30");
    world_run(w, 2000);
    assert_int_equal(stats_of(w, "q")->waiting, 70);
    world_delete_queue(w, "full");
    world_settle(w);
    assert_string_equal(world_ids(w, "open"), "0-99");
    assert_int_equal(stats_of(w, "q")->dead_lettered, 100);
    assert_int_equal(w->declines, 70);
}

TEST(test_only_target_deleted_leaves_the_messages_to_its_successor)
{
    struct world *w = *state;
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    create_bound(w, "full", FULL);
    publish_past_full(w, 100);
    create_bound(w, "successor", "");
    world_delete_queue(w, "full");
    world_publish(w, "q", 100, 1, false);
    world_settle(w);
    assert_string_equal(world_ids(w, "successor"), "10-100");
}

TEST(test_last_copies_outlast_their_target_until_a_route_or_a_drop)
{
    for (int variant = 0; variant < 4; variant++) {
        struct world *w = world_start(1);
        world_put_policy(w, "^q$", FANOUT);
        world_create_queue(w, "q", "max-length=0");
        create_bound(w, "full", FULL);
        publish_past_full(w, 100);
        if (variant == 0)
            world_unbind(w, "amq.fanout", "full", "");
        else
            world_delete_queue(w, "full");
        world_run(w, 2000);
        fail_over(w, "q");
        world_publish(w, "q", 100, 1, false); /* It has never had a target. */
        world_run(w, 11000);
        assert_int_equal(stats_of(w, "q")->waiting, 90);
        if (variant == 1) {
            assert_int_equal(stats_of(w, "q")->move_obstacle, OBSTACLE_ROUTE_MISSING);
            create_bound(w, "successor", "");
        } else if (variant == 2) {
            world_create_queue(w, "successor", "");
            world_alter_queue(w, "q", "dead-letter-exchange=amq.direct;dead-letter-routing-key=k");
            world_bind(w, "amq.direct", "successor", "k");
        } else if (variant == 3) {
            world_alter_queue(w, "q", "dead-letter=drop");
        }
        if (variant != 0)
            world_settle(w);
        if (variant == 1 || variant == 2)
            assert_string_equal(world_ids(w, "successor"), "10-99");
        world_stop(w);
    }
}

TEST(test_letters_that_only_the_strategy_has_kept_end_with_it)
{
    struct world *w = *state;
    world_create_queue(w, "q", "ttl=0;" FULL ";dead-letter-strategy=at-least-once;" FANOUT);
    world_publish(w, "q", 0, 5, false);
    world_run(w, 500);
    assert_int_equal(stats_of(w, "q")->waiting, 5);
    fail_over(w, "q");
    world_alter_queue(w, "q", "dead-letter-strategy=at-most-once");
    world_settle(w);
}

TEST(test_redrive_waits_at_the_limit_whatever_the_overflow)
{
    static const char *const limits[] = {"max-length=2", "max-length=2;overflow=reject-publish",
                                         "max-length=2;overflow=reject-publish-dlx"};
    for (size_t i = 0; i < 3; i++) {
        struct world *w = world_start(1);
        world_create_queue(w, "q", "");
        world_create_queue(w, "target", limits[i]);
        world_publish(w, "q", 0, 6, false);
        assert_int_equal(world_redrive(w, "q", "target"), 6);
        world_run(w, 2000);
        assert_string_equal(world_ids(w, "target"), "0-1");
        world_alter_queue(w, "target", "max-length=6");
        world_settle(w);
        assert_int_equal(stats_of(w, "target")->ready, 6);
        world_stop(w);
    }
}

TEST(test_full_target_passes_dead_letters_on_unless_they_have_died_there)
{
    struct world *w = *state;
    world_create_queue(w, "last", "");
    world_create_queue(w, "full", "max-length=1;overflow=reject-publish-dlx;dead-letter-queue=last");
    world_create_queue(w, "q", "max-length=0;dead-letter-queue=full");
    world_publish(w, "q", 0, 4, false);
    world_settle(w);
    world_run(w, 100);
    assert_string_equal(world_ids(w, "last"), "1-3");
    assert_int_equal(stats_of(w, "full")->ready, 1);

    world_alter_queue(w, "last", "dead-letter-queue=full");
    world_reject(w, "last", "again");
    world_run(w, 2000);
    assert_int_equal(stats_of(w, "last")->waiting, 3);
}

TEST(test_waiting_copy_that_is_declined_goes_to_the_new_taker)
{
    struct world *w = *state;
    world_create_topic(w, "t");
    world_create_queue(w, "q", "max-length=0;" FANOUT);
    create_bound(w, "ordered", "topic=t;order=key");
    world_create_queue(w, "ordered.dead", "");
    world_publish(w, "q", 0, 5, true);
    world_run(w, 100);
    assert_int_equal(stats_of(w, "q")->waiting, 5);
    create_bound(w, "open", "");
    world_settle(w);
    assert_string_equal(world_ids(w, "ordered.dead"), "0-4");
    assert_string_equal(world_ids(w, "open"), "0-4");
}

TEST(test_waiting_dead_letters_count_against_a_length_that_rejects)
{
    static const char *const limits[] = {"max-length=15", "max-bytes=150"};
    for (size_t i = 0; i < 2; i++) {
        char settings[128];
        snprintf(settings, sizeof(settings), "ttl=10ms;overflow=reject-publish;%s;" FANOUT, limits[i]);
        void *own = world_start(1);
        struct world *w = create_fanout(&own, settings);
        for (unsigned first = 0; first < 24; first += 8) {
            world_publish(w, "q", first, 8, false);
            world_run(w, 100);
        }
        assert_verdict(w, "q", ACCEPTED);
        world_run(w, 100);
        assert_verdict(w, "q", WAITING_LENGTH);
        rig_purge(world_rig(w, "full"));
        world_run(w, 1000);
        assert_verdict(w, "q", ACCEPTED);
        world_stop(w);
    }
}

TEST(test_waiting_limit_rejects_publishes_and_moves_until_the_target_drains)
{
    struct world *w = create_fanout(state, "max-length=0;" FANOUT);
    limit_override(world_rig(w, "q")->env, LIMIT_WAITING_DEAD_LETTERS, 91);
    publish_past_full(w, 100);
    assert_verdict(w, "q", ACCEPTED);
    world_run(w, 100);
    assert_verdict(w, "q", WAITING_LIMIT);
    world_create_queue(w, "before", "max-length=0;dead-letter-queue=q");
    world_publish(w, "before", 1000, 1, false);
    world_run(w, 100);
    assert_int_equal(stats_of(w, "before")->waiting, 1);
    world_alter_queue(w, "full", "max-length=none");
    world_settle(w);
    assert_string_equal(world_ids(w, "full"), "0-99 999-1000");
}

static void fill_cycle_to_its_waiting_limits(struct world *w)
{
    static const char *const names[] = {"a", "b"};
    world_create_queue(w, "a", "dead-letter-exchange=;dead-letter-routing-key=b");
    world_create_queue(w, "b", "dead-letter-exchange=;dead-letter-routing-key=a");
    for (unsigned i = 0; i < 2; i++) {
        limit_override(world_rig(w, names[i])->env, LIMIT_WAITING_DEAD_LETTERS, 5);
        world_log(w, names[i], 0)->has_no_leader = true;
        world_publish(w, names[i], 10 * i, 10, false);
    }
    world_reject(w, "a", "");
    world_reject(w, "b", "");
    world_run(w, 1500);
    for (unsigned i = 0; i < 2; i++) {
        assert_verdict(w, names[i], WAITING_LIMIT);
        world_log(w, names[i], 0)->has_no_leader = false;
    }
}

TEST(test_cycle_of_queues_at_their_waiting_limits_drains)
{
    fill_cycle_to_its_waiting_limits(*state);
    world_settle(*state);
    assert_string_equal(world_ids(*state, "b"), "10-19 0-9");
}

TEST(test_sabotage_cycle_unbroken_never_drains)
{
    struct world *w = *state;
    fill_cycle_to_its_waiting_limits(w);
    rig_sabotage(world_rig(w, "a"), SABOTAGE_CYCLE_UNBROKEN);
    rig_sabotage(world_rig(w, "b"), SABOTAGE_CYCLE_UNBROKEN);
    world_run(w, 20000);
    assert_int_equal(world_moving(w, "a") + world_moving(w, "b"), 20);
}

TEST(test_wait_operations_truncated_are_corrupt)
{
    struct bytes operation = {0};
    move_put_wait(&operation, (struct move_key){1, 200}, (struct wait_key){300, 400});
    struct move_table table;
    move_table_init(&table);
    for (size_t size = 1; size <= operation.size; size++)
        assert_int_equal(move_table_apply(&table, operation.data, size),
                         size < operation.size ? ERR_CORRUPT : 0);
    assert_int_equal(table.waiting_runs, 1);
    move_table_clear(&table);
    bytes_close(&operation);
}
