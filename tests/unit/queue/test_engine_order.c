/* The choice of the next message: delays, priorities, keys, filters and the rate. */
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/env/thresholds.h"
#include "node/queue/leader/backlog.h"
#include "node/queue/table/state_entry.h"
#include "tests/unit/queue/helper_engine.h"

static const struct rig_message PLAIN = {0};

TEST(test_delayed_messages_arrive_in_due_order_without_state)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 10);
    rig_stage(r, MESSAGE(.due_in_ms = 300));
    rig_stage(r, MESSAGE(.due_in_ms = 100));
    rig_stage(r, PLAIN);
    rig_stage(r, MESSAGE(.due_in_ms = -5));
    rig_publish_staged(r);
    assert_received(r, 1, "2-3");
    rig_settle(r, 1, OUTCOME_DONE, 2, 2, 1);
    assert_int_equal(rig_describe(r)->delayed, 2);
    assert_int_equal(rig_committed_state(r)->open.count, 0);
    assert_received_after(r, 93, 1, "");
    assert_received(r, 1, "1");
    assert_int_equal(rig_held_offset(r, 1), 0);
    assert_received_after(r, 200, 1, "0");
    rig_settle(r, 1, OUTCOME_DONE, 0, 2, 1);
    rig_await(r);
    assert_int_equal(rig_held_offset(r, 1), 4);
    rig_stop(r);
}

TEST(test_overdue_messages_keep_their_due_order)
{
    struct rig *r = rig_start("");
    rig_stage(r, MESSAGE(.due_in_ms = 30));
    rig_stage(r, MESSAGE(.due_in_ms = 20));
    rig_stage(r, MESSAGE(.due_in_ms = 10));
    rig_publish_staged(r);
    rig_run(r, 100);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "2 1 0");
    rig_stop(r);
}

TEST(test_overdue_messages_around_a_backlog_keep_their_due_order)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, MESSAGE(.due_in_ms = 150));
    rig_publish(r, 1, PLAIN);
    rig_publish(r, 1, MESSAGE(.due_in_ms = 30));
    rig_publish(r, 1, PLAIN);
    rig_run(r, 250);
    assert_int_equal(rig_describe(r)->ready, 4);
    rig_elect(r, 1);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "2 0-1 3");
    assert_int_equal(rig_describe(r)->ready, 0);
    assert_int_equal(rig_committed_state(r)->skipped.count, 0);
    rig_stop(r);
}

TEST(test_delayed_count_is_exact_behind_a_backlog)
{
    struct rig *r = rig_start("");
    rig_publish(r, 3, PLAIN);
    rig_publish(r, 5000, MESSAGE(.due_in_ms = 1000));
    assert_int_equal(rig_describe(r)->delayed, 5000);
    assert_int_equal(rig_describe(r)->ready, 3);
    rig_run(r, 1000);
    assert_int_equal(rig_describe(r)->ready, 5003);
    rig_stop(r);
}

TEST(test_delayed_messages_survive_an_election_without_the_index)
{
    struct rig *r = rig_start("");
    rig_publish(r, 5000, MESSAGE(.due_in_ms = 1000));
    rig_run(r, 10);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    assert_int_equal(rig_describe(r)->delayed, 5000);
    rig_run(r, 1000);
    assert_int_equal(rig_committed_state(r)->open.messages, 1024);
    rig_consume(r, 1, 10000);
    assert_received_after(r, 50, 1, "0-4999");
    rig_stop(r);
}

TEST(test_steady_delayed_traffic_does_not_pin_the_log)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 1000);
    for (int64_t offset = 0; offset < 300; offset++) {
        rig_publish(r, 1, MESSAGE(.due_in_ms = 995));
        rig_run(r, 10);
        if (offset >= 100)
            rig_settle(r, 1, OUTCOME_DONE, offset - 100, 1, 1);
    }
    assert_int_equal(rig_describe(r)->acknowledged, 200);
    assert_in_range(rig_held_offset(r, 2), 180, 200);
    rig_stop(r);
}

TEST(test_message_behind_the_timer_of_a_fast_clock_waits_for_its_time)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 10);
    r->clock_shift_ms = 10000;
    rig_publish(r, 1, MESSAGE(.due_in_ms = 1));
    assert_received(r, 1, "0");
    r->clock_shift_ms = 0;
    rig_publish(r, 1, MESSAGE(.due_in_ms = 100));
    assert_received_after(r, 99, 1, "");
    assert_received(r, 1, "1");
    rig_stop(r);
}

TEST(test_waiting_ranges_before_a_lease_count_against_the_open_limit)
{
    struct rig *r = rig_start("topic=t;order=key");
    r->env->small_thresholds = 1u << THRESHOLD_OPEN_MESSAGES;
    uint64_t limit = open_messages_limit(r->env);
    rig_consume(r, 1, 100);
    for (uint64_t i = 0; i < 2 * limit; i++)
        rig_stage(r, MESSAGE(.due_in_ms = i + 2 < limit ? 1000 : 0));
    rig_publish_staged(r);
    rig_run(r, 5);
    assert_int_equal(rig_committed_state(r)->open.messages, limit);
    rig_stop(r);
}

TEST(test_keyed_messages_that_are_not_due_count_against_the_open_limit)
{
    struct rig *r = rig_start("topic=t;order=key");
    r->env->small_thresholds = 1u << THRESHOLD_OPEN_MESSAGES;
    uint64_t limit = open_messages_limit(r->env);
    rig_consume(r, 1, 100);
    for (uint64_t i = 0; i < 2 * limit; i++)
        rig_stage(r, MESSAGE(.key = "a", .due_in_ms = 1000));
    rig_publish_staged(r);
    rig_run(r, 5);
    assert_int_equal(rig_committed_state(r)->open.messages, limit);
    rig_run(r, 1000);
    assert_received(r, 1, "0");
    rig_stop(r);
}

TEST(test_higher_priority_is_delivered_first)
{
    struct rig *r = rig_start("priorities=4;default-priority=1");
    rig_publish(r, 2, MESSAGE(.priority = "0"));
    rig_publish(r, 2, PLAIN);
    rig_publish(r, 1, MESSAGE(.priority = "200"));
    rig_publish(r, 1, MESSAGE(.priority = "2", .due_in_ms = 2));
    rig_run(r, 10);
    rig_consume(r, 1, 3);
    assert_received(r, 1, "4-5 2");
    assert_int_equal(rig_describe(r)->ready, 3);
    rig_settle(r, 1, OUTCOME_RELEASE, 2, 1, 1);
    rig_publish(r, 1, MESSAGE(.priority = "3"));
    rig_credit(r, 1, 10);
    assert_received(r, 1, "6 2#2 3 0-1");
    assert_int_equal(rig_describe(r)->lost, 0);
    rig_stop(r);
}

/* The messages are large, so that the cursors skip blocks with the side index. */
TEST(test_quorum_queue_keeps_the_order_of_the_normal_priorities)
{
    struct rig *r = rig_start("amqp-type=quorum;priorities=32;default-priority=4");
    static const char *const priorities[] = {"0", NULL, "4", "5", "1", "31", "200", "0", "30"};
    for (unsigned i = 0; i < 9; i++)
        rig_publish(r, 1, MESSAGE(.priority = priorities[i], .body_size = 70000));
    rig_run(r, 1000);
    rig_consume(r, 1, 9);
    rig_run(r, 1000);
    assert_received(r, 1, "5-6 8 3 0-2 4 7");
    rig_stop(r);
}

TEST(test_all_256_priorities_differ_also_when_delayed_and_after_an_election)
{
    struct rig *r = rig_start("priorities=256");
    static const char *const priorities[] = {"31", "63", "32", "127", "254", "128"};
    for (unsigned i = 0; i < 6; i++)
        rig_publish(r, 1, MESSAGE(.priority = priorities[i]));
    rig_publish(r, 1, MESSAGE(.priority = "255", .due_in_ms = 50));
    rig_publish(r, 1, PLAIN);
    rig_run(r, 10);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    rig_run(r, 100);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "6 4-5 3 1-2 0 7");
    rig_stop(r);
}

TEST(test_key_stays_blocked_during_a_backoff)
{
    struct rig *r = rig_start("order=key;backoff-min=100ms;jitter=0");
    rig_publish(r, 2, MESSAGE(.key = "a"));
    rig_publish(r, 1, MESSAGE(.key = "b"));
    rig_publish(r, 2, PLAIN);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0 2-4");
    rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 1);
    assert_received_after(r, 99, 1, "");
    assert_received(r, 1, "0#2");
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 2);
    assert_received(r, 1, "1");
    rig_stop(r);
}

TEST(test_delayed_message_blocks_its_key)
{
    struct rig *r = rig_start("order=key");
    rig_publish(r, 1, MESSAGE(.key = "a", .due_in_ms = 100));
    rig_publish(r, 1, MESSAGE(.key = "a"));
    rig_consume(r, 1, 10);
    assert_received_after(r, 99, 1, "");
    assert_received(r, 1, "0");
    rig_stop(r);
}

TEST(test_hot_key_fills_the_state_and_is_named)
{
    struct rig *r = rig_start("order=key");
    for (int i = 0; i < 66; i++)
        rig_publish(r, 1000, MESSAGE(.key = "hot"));
    rig_publish(r, 1, MESSAGE(.key = "cold"));
    rig_consume(r, 1, 10);
    assert_received_after(r, 50, 1, "0");
    assert_string_equal(rig_describe(r)->hot_key, "hot");
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 1);
    assert_received(r, 1, "1");
    rig_stop(r);
}

TEST(test_filter_passes_other_records_without_consumers)
{
    struct rig *r = rig_start("topic=t;filter=color = 'red'");
    rig_publish(r, 10000, MESSAGE(.color = "blue"));
    rig_publish(r, 1, MESSAGE(.color = "red"));
    rig_publish(r, 1, MESSAGE(.color = "blue", .due_in_ms = 50));
    rig_publish(r, 1, MESSAGE(.color = "red", .due_in_ms = 50));
    assert_true(rig_describe(r)->is_estimate);
    assert_int_equal(rig_held_offset(r, 1), 10000);
    rig_consume(r, 1, 10);
    assert_received_after(r, 100, 1, "10000 10002");
    assert_false(rig_describe(r)->is_estimate);
    assert_int_equal(rig_describe(r)->ready + rig_describe(r)->lost, 0);
    rig_stop(r);
}

TEST(test_attached_queues_start_at_either_end_and_are_independent)
{
    struct rig *r = rig_start("topic=t");
    rig_publish(r, 2, MESSAGE(.due_in_ms = 50));
    rig_consume(r, 1, 10);
    assert_received_after(r, 100, 1, "0-1");
    rig_define(r, 2, "topic=t;start=earliest");
    rig_define(r, 3, "topic=t");
    rig_publish(r, 1, PLAIN);
    for (r->queue_id = 2; r->queue_id <= 3; r->queue_id++)
        rig_consume(r, r->queue_id, 10);
    assert_received(r, 1, "2");
    assert_received(r, 2, "2 0-1");
    assert_received(r, 3, "2");
    rig_stop(r);
}

static unsigned count_advances(const struct rig *r)
{
    unsigned count = 0;
    for (const struct rig_entry *e = r->entries; e < r->entries + r->entry_count; e++) {
        struct state_entry entry;
        struct operation op;
        struct reader in;
        if (e->kind != RIG_STATE)
            continue;
        assert_int_equal(state_entry_decode(e->bytes.data, e->bytes.size, &entry), 0);
        reader_init(&in, entry.table_operations, entry.table_size);
        while (reader_left(&in) > 0 && operation_decode(&in, &op) == 0)
            count += operation_advances(&op);
    }
    return count;
}

TEST(test_lone_message_of_any_level_moves_the_idle_cursors_together)
{
    struct rig *r = rig_start("priorities=256");
    rig_consume(r, 1, MESSAGE_PRIORITY_LEVELS);
    for (int level = 0; level < MESSAGE_PRIORITY_LEVELS; level++) {
        char text[12];
        snprintf(text, sizeof text, "%d", level);
        const unsigned before = count_advances(r);
        rig_publish(r, 1, MESSAGE(.priority = text));
        assert_received(r, 1, text);
        assert_in_range(count_advances(r) - before, 2, 3);
        assert_int_equal(queue_state_lowest_cursor(rig_committed_state(r)), level + 1);
    }
    rig_stop(r);
}

TEST(test_pass_visits_only_the_levels_with_a_ready_message)
{
    struct rig *r = rig_start("priorities=256");
    rig_publish(r, 1, MESSAGE(.priority = "255"));
    rig_publish(r, 1, MESSAGE(.priority = "64", .due_in_ms = 10));
    rig_publish(r, 1, MESSAGE(.priority = "3"));
    rig_publish(r, 1, MESSAGE(.priority = "0", .due_in_ms = 10));
    rig_run(r, 100);
    const struct served_queue *q = queue_engine_probe(r->leader->engine).served->items[0];
    char text[2048] = "";
    BACKLOG_FOR_EACH_LEVEL (level, q)
        sprintf(text + strlen(text), "%u ", level);
    assert_string_equal(text, "255 64 3 0 ");
    rig_stop(r);
}

TEST(test_rate_limits_the_leases_and_can_change)
{
    struct rig *r = rig_start("rate=1000");
    rig_publish(r, 20000, PLAIN);
    rig_consume(r, 1, 20000);
    rig_run(r, 5000);
    assert_in_range(rig_describe(r)->in_flight, 4950, 5060);
    rig_define(r, 1, "rate=3");
    uint64_t before = rig_describe(r)->in_flight;
    rig_run(r, 10000);
    assert_in_range(rig_describe(r)->in_flight - before, 29, 31);
    rig_stop(r);
}

TEST(test_paused_queue_leases_nothing)
{
    struct rig *r = rig_start("paused=true");
    rig_publish(r, 1, PLAIN);
    rig_consume(r, 1, 1);
    assert_received(r, 1, "");
    rig_define(r, 1, "");
    assert_received(r, 1, "0");
    rig_stop(r);
}

TEST(test_tripped_breaker_returns_messages_in_flight_until_the_resume)
{
    struct rig *r = rig_start("max-attempts=1;breaker=20;breaker-window=10");
    rig_publish(r, 10, PLAIN);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0-9");
    rig_settle(r, 1, OUTCOME_DEAD, 0, 6, 1);
    rig_settle(r, 1, OUTCOME_RETRY, 6, 1, 1);
    assert_int_equal(rig_describe(r)->ready, 4);

    /* The successor's metadata does not show the pause yet. */
    rig_run(r, 5);
    rig_elect(r, 1);
    rig_run(r, HOLDER_GRACE_MS + 1000);
    assert_int_equal(rig_describe(r)->ready, 7);
    assert_int_equal(r->breaker_trips, 2);

    rig_define(r, 1, "max-attempts=1;breaker=20;breaker-window=10;paused=breaker");
    rig_define(r, 1, "max-attempts=1;breaker=20;breaker-window=10");
    rig_consume(r, 2, 10);
    assert_received(r, 2, "3-9#2");
    rig_settle(r, 2, OUTCOME_DEAD, 3, 1, 2);
    assert_int_equal(rig_describe(r)->moving, 4);
    rig_stop(r);
}

TEST(test_breaker_of_another_partition_returns_rejected_messages)
{
    struct rig *r = rig_start("breaker=20");
    rig_publish(r, 2, PLAIN);
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0-1");
    rig_define(r, 1, "breaker=20;paused=breaker");
    rig_settle(r, 1, OUTCOME_DEAD, 0, 2, 1);
    assert_int_equal(rig_describe(r)->ready, 2);
    rig_stop(r);
}

TEST(test_breaker_stops_leasing_immediately_and_resume_resets_it)
{
    struct rig *r = rig_start("breaker=20;breaker-window=10");
    rig_publish(r, 20, PLAIN);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0-9");
    rig_settle(r, 1, OUTCOME_DEAD, 0, 2, 1);
    assert_int_equal(r->breaker_trips, 0);
    rig_settle(r, 1, OUTCOME_DEAD, 2, 1, 1);
    rig_credit(r, 1, 3);
    assert_received(r, 1, "");
    rig_define(r, 1, "breaker=20;breaker-window=10;paused=breaker");
    rig_define(r, 1, "breaker=20;breaker-window=10");
    rig_settle(r, 1, OUTCOME_DEAD, 3, 2, 1);
    assert_received(r, 1, "10-12");
    assert_int_equal(r->breaker_trips, 1);
    rig_stop(r);
}

static int publish_for_queue(struct rig *r, uint64_t queue_id)
{
    Flotilla__QueueAppend append = FLOTILLA__QUEUE_APPEND__INIT;
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_APPEND;
    frame.append = &append;
    frame.queue_id = queue_id;
    rig_stage(r, MESSAGE(0));
    struct slice batch = rig_take_staged(r);
    rig_send(r, 0, &frame, &batch);
    slice_unref(&batch);
    r->holds_commits = false;
    return rig_await(r)->error;
}

TEST(test_publish_to_attached_queue_waits_until_its_start_is_committed)
{
    struct rig *r = rig_start(NULL);
    assert_int_equal(publish_for_queue(r, 1), ERR_QUEUE_LOADING);
    r->holds_commits = true;
    rig_define(r, 1, "topic=t");
    assert_int_equal(publish_for_queue(r, 1), ERR_QUEUE_LOADING);
    rig_run(r, 5);
    assert_int_equal(publish_for_queue(r, 1), 0);
    assert_int_equal(rig_describe(r)->ready, 1);
    rig_delete(r, 1);
    rig_run(r, 5);
    assert_int_equal(publish_for_queue(r, 1), 0);

    /* The search for a start time delays no append, and finds those that have passed it. */
    char settings[64];
    rig_run(r, 100);
    snprintf(settings, sizeof(settings), "topic=t;start-time=%lld", (long long)rig_now_ms(r));
    r->search_error = ERR_REPLICA_FAILED;
    assert_int_equal(publish_for_queue(r, 2), ERR_QUEUE_LOADING);
    rig_define(r, 2, settings);
    assert_int_equal(publish_for_queue(r, 2), 0);
    r->search_error = 0;
    rig_run(r, 500);
    r->queue_id = 2;
    assert_int_equal(rig_describe(r)->ready, 1);
    rig_stop(r);
}

/* A replica with a full disk deletes records that its successor still has. */
TEST(test_timer_finds_records_that_the_predecessor_lost_and_delivers_them)
{
    struct rig *r = rig_start("topic=t");
    rig_publish(r, 1, MESSAGE(.due_in_ms = 2000));
    rig_publish(r, 1, MESSAGE(0));
    rig_publish(r, 2, MESSAGE(.due_in_ms = 1000));
    rig_run(r, 5);
    r->start_offset = 4;
    rig_publish(r, 1, MESSAGE(.due_in_ms = 2000));
    rig_run(r, 5);
    r->start_offset = 0;
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    rig_consume(r, 1, 10);
    assert_received_after(r, 3000, 1, "2-3 0 4");
    rig_stop(r);
}

/* Lets all queues filter a backlog, of which every hundredth record matches. Returns the highest cost of a
 * loop iteration. */
static uint64_t filter_backlog(const char *settings, enum sabotage sabotage)
{
    struct rig *r = rig_start(NULL);
    for (int i = 0; i < 3; i++) {
        rig_publish(r, 99, MESSAGE(.body_size = 4000));
        rig_publish(r, 1, MESSAGE(.body_size = 4000, .color = "red"));
    }
    rig_run(r, 5);
    rig_sabotage(r, sabotage);
    for (uint64_t id = 1; id < RIG_QUEUES; id++)
        rig_define(r, id, settings);
    rig_run(r, 0);
    rig_elect(r, 1); /* This ends the waits and jobs of the first leader. */
    rig_run(r, 100);
    r->queue_id = 1;
    const Flotilla__QueueResult *result =
        rig_scan(r, SCAN(COUNT, .dead_queue = "", .selector = "body LIKE '%' AND offset > 0"));
    assert_true(result->error == 0 && result->next_offset > 0);
    rig_consume(r, 1, 10);
    assert_received_after(r, 100, 1, "99 199 299");
    uint64_t peak = pace_peak_cost(r->env);
    rig_stop(r);
    return peak;
}

TEST(test_costly_filters_take_turns_and_select_the_same_records)
{
    const char *settings = "topic=t;start=earliest;filter=body.a + body.b = body.c + body.d OR color = 'red'";
    assert_in_range(filter_backlog(settings, SABOTAGE_NONE), PACE_ITERATION_COST, 2 * PACE_ITERATION_COST);
    assert_true(filter_backlog(settings, SABOTAGE_WORK_UNLIMITED) > 10 * PACE_ITERATION_COST);
}

TEST(test_record_that_is_too_costly_for_the_loop_is_filtered_by_a_worker)
{
    static char key[100 * 1000];
    memset(key, 'k', sizeof(key) - 1);
    struct rig *r =
        rig_start("topic=t;filter=key LIKE '%a' OR key LIKE '%b' OR key LIKE '%c' OR key LIKE '%d'");
    for (unsigned i = 0; i < 100; i++) {
        key[sizeof(key) - 2] = i % 40 == 1 ? 'd' : 'k';
        rig_publish(r, 1, MESSAGE(.key = key));
    }
    rig_commit(r, SIZE_MAX);
    rig_run(r, 0);
    rig_elect(r, 1);
    rig_run(r, 5);
    rig_consume(r, 1, 10);
    assert_received_after(r, 100, 1, "1 41 81");
    assert_true(pace_peak_cost(r->env) < PACE_ITERATION_COST / 4);
    rig_stop(r);
}

TEST(test_queues_that_take_turns_become_idle)
{
    struct rig *r = rig_start(NULL);
    r->env->small_thresholds = 1u << THRESHOLD_LOOP_WORK;
    for (uint64_t id = 1; id < RIG_QUEUES; id++)
        rig_define(r, id, "topic=t;start=earliest;filter=color = 'red'");
    rig_publish(r, 3, MESSAGE(.color = "red"));
    rig_run(r, 100);
    uint64_t turns = r->env->thresholds_exceeded[THRESHOLD_LOOP_WORK];
    rig_run(r, 100);
    assert_true(turns > 0 && r->env->thresholds_exceeded[THRESHOLD_LOOP_WORK] == turns);
    r->queue_id = RIG_QUEUES - 1;
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0-2");
    rig_stop(r);
}

static struct {
    struct pace pace;
    struct env *env;
} competitor;

/* Uses up every turn, so that all other work must wait for one. */
static void compete(struct pace *pace)
{
    while (pace_spend(competitor.env, pace, 10000, compete))
        ;
}

TEST(test_lower_priority_waits_briefly_for_the_search_of_a_higher_one)
{
    struct rig *r = rig_start("");
    r->env->small_thresholds = 1u << THRESHOLD_LOOP_WORK;
    rig_attach(r, 1, ATTACH(.is_consumer = true, .priority = 1, .selector = "color = 'red'"));
    rig_credit(r, 1, 100);
    rig_consume(r, 2, 10000);
    rig_run(r, 5);
    for (int i = 0; i < 5000; i++) /* A step reads fewer. */
        rig_stage(r, MESSAGE(.color = i == 4500 ? "red" : "blue"));
    rig_publish_staged(r);
    assert_received_after(r, 500, 1, "4500");
    assert_string_equal(rig_received(r, 2), "0-4499 4501-4999");
    rig_stop(r);
}

/* The queue once ended each poll as stalled, announced the message in its turn, and was polled again. */
TEST(test_poll_awaits_a_turn_while_another_queue_waits_for_the_bucket)
{
    char *selectors[] = {"", "color = 'red'"};
    for (size_t i = 0; i < sizeof(selectors) / sizeof(selectors[0]); i++) {
        struct rig *r = rig_start("topic=t");
        r->env->small_thresholds = 1u << THRESHOLD_LOOP_WORK;
        rig_define(r, 2, "topic=t"); /* A pass over both uses up its iteration. */
        rig_attach(r, 1, ATTACH(.is_consumer = true, .selector = selectors[i]));
        rig_poll(r, 1, 1, true);
        rig_run(r, 5);
        r->leader->log.stalled_until_ns = UINT64_MAX;
        competitor.env = r->env;
        compete(&competitor.pace);
        rig_publish(r, 1, MESSAGE(.color = "red"));
        rig_run(r, 5);
        pace_stop(r->env, &competitor.pace);
        rig_run(r, 300);
        assert_int_equal(r->offers, 1);
        compete(&competitor.pace);
        rig_poll(r, 1, 1, true);
        assert_received(r, 1, "0");
        pace_stop(r->env, &competitor.pace);
        rig_stop(r);
    }
}

/* Each of these messages needs a range until it is due. */
static void publish_waiting(struct rig *r, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        rig_stage(r, MESSAGE(.due_in_ms = 10000 + i));
    rig_publish_staged(r);
    rig_run(r, 50);
}

TEST(test_full_pool_of_ranges_is_reported_and_follows_each_leader)
{
    enum { OTHER_LOGS = 50000, MESSAGES = 3000 };
    struct rig *r = rig_start("topic=t;order=key");
    limit_configure(r->env, LIMIT_OPEN_RANGES, OTHER_LOGS);
    r->ranges += OTHER_LOGS;
    publish_waiting(r, MESSAGES);
    assert_int_equal(rig_committed_state(r)->open.count, 1024);
    assert_true(rig_describe(r)->is_state_full && limit_used(r->env, LIMIT_OPEN_RANGES) > OTHER_LOGS);
    r->ranges -= OTHER_LOGS;
    rig_run(r, 1100);
    assert_int_equal(rig_committed_state(r)->open.count, MESSAGES);
    rig_restart_from_snapshot(r, 1);
    assert_int_equal(r->ranges, RIG_REPLICAS * MESSAGES);

    limit_configure(r->env, LIMIT_OPEN_RANGES, 100);
    rig_elect(r, 1);
    rig_run(r, 15000);
    rig_publish(r, 1, MESSAGE(.key = "a"));
    rig_consume(r, 1, 2 * MESSAGES);
    assert_received_after(r, 50, 1, "0-2999");
    rig_settle(r, 1, OUTCOME_DONE, 0, MESSAGES, 1);
    assert_received(r, 1, "3000");
    assert_int_equal(limit_used(r->env, LIMIT_OPEN_RANGES), 0);
    rig_stop(r);
}

TEST(test_one_queue_leaves_a_part_of_the_ranges_to_the_others)
{
    struct rig *r = rig_start("topic=t;order=key");
    limit_override(r->env, LIMIT_PARTITION_RANGES, 2000);
    publish_waiting(r, 2000);
    assert_int_equal(rig_committed_state(r)->open.count, 1600);
    assert_int_equal(limit_used(r->env, LIMIT_PARTITION_RANGES), 2000);
    rig_stop(r);
}

TEST(test_backlog_of_one_key_stops_at_half_of_the_ranges)
{
    struct rig *r = rig_start("order=key");
    limit_override(r->env, LIMIT_PARTITION_RANGES, 3000);
    rig_publish(r, 2000, MESSAGE(.key = "a"));
    rig_consume(r, 1, 10);
    assert_received_after(r, 50, 1, "0");
    assert_int_equal(rig_committed_state(r)->open.count, 1200);
    assert_int_equal(limit_used(r->env, LIMIT_BLOCKED_MESSAGES), limit_value(r->env, LIMIT_BLOCKED_MESSAGES));
    assert_string_equal(rig_describe(r)->hot_key, "a");
    rig_stop(r);
}
