/* Tests where a queue starts, seeks, the reported positions, max-in-flight and dead-letter-on. */
#include "tests/unit/queue/helper_engine.h"
#include <inttypes.h>
#include <stdio.h>

static const Flotilla__QueueResult *seek(struct rig *r, int64_t offset)
{
    Flotilla__QueueSeek body =
        PROTOBUF(Flotilla__QueueSeek, flotilla__queue_seek__descriptor, .offset = offset);
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_SEEK;
    frame.seek = &body;
    rig_send(r, 0, &frame, NULL);
    return rig_await(r);
}

static void assert_position(struct rig *r, int64_t ack_floor, int64_t next_offset, int64_t end_offset)
{
    const Flotilla__QueueStats *stats = rig_describe(r);
    assert_int_equal(stats->ack_floor, ack_floor);
    assert_int_equal(stats->next_offset, next_offset);
    assert_int_equal(stats->end_offset, end_offset);
}

TEST(test_start_offset_is_limited_to_the_log)
{
    static const struct {
        const char *settings;
        int64_t start;
    } cases[] = {{"topic=t;start-offsets=1:3,0:5", 5},
                 {"topic=t;start-offsets=0:1", 2},
                 {"topic=t;start-offsets=0:99", 10},
                 {"topic=t;start-offsets=1:5;start=earliest", 2}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct rig *r = rig_start(NULL);
        rig_publish(r, 10, MESSAGE(0));
        rig_run(r, 5);
        r->start_offset = 2;
        rig_define(r, 1, cases[i].settings);
        assert_position(r, cases[i].start, cases[i].start, 10);
        rig_stop(r);
    }
}

TEST(test_start_time_is_found_after_an_election_and_an_error)
{
    struct rig *r = rig_start(NULL);
    char settings[64];
    rig_publish(r, 3, MESSAGE(0));
    rig_run(r, 100);
    snprintf(settings, sizeof(settings), "topic=t;start-time=%" PRId64, rig_now_ms(r));
    rig_publish(r, 2, MESSAGE(0));
    rig_run(r, 100);
    r->search_error = ERR_REPLICA_FAILED;
    rig_define(r, 1, settings);
    rig_define(r, 2, "topic=t;start-time=0");
    rig_elect(r, 1);
    rig_run(r, 500);
    assert_false(queue_engine_serves(r->leader->engine, 1));
    r->search_error = 0;
    rig_run(r, 500);
    assert_position(r, 3, 3, 5);
    r->queue_id = 2;
    assert_position(r, 0, 0, 5);
    rig_stop(r);
}

TEST(test_deleted_queue_does_not_return_under_a_leader_with_old_metadata)
{
    static const char *const settings[] = {"topic=t;start=earliest", ""};
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        struct rig *r = rig_start(settings[i]);
        rig_publish(r, 2, MESSAGE(0));
        rig_consume(r, 1, 10);
        assert_received(r, 1, "0-1");
        rig_settle(r, 1, OUTCOME_DONE, 0, 2, 1);
        rig_delete(r, 1);
        rig_run(r, 5);
        rig_restart_from_snapshot(r, 1);
        r->queues[1].state = RIG_DEFINED;
        for (unsigned replica = 1; replica < RIG_REPLICAS; replica++) {
            rig_elect(r, replica);
            rig_consume(r, 2, 10);
            assert_received(r, 2, "");
            assert_int_equal(rig_await(r)->error, ERR_UNKNOWN_QUEUE);
        }
        rig_stop(r);
    }
}

TEST(test_queue_that_searches_its_start_survives_the_deletion_of_a_newer_one)
{
    struct rig *r = rig_start(NULL);
    rig_publish(r, 3, MESSAGE(0));
    rig_run(r, 5);
    r->search_error = ERR_REPLICA_FAILED;
    rig_define(r, 1, "topic=t;start-time=0");
    rig_define(r, 2, "topic=t");
    rig_run(r, 5);
    rig_delete(r, 2);
    rig_run(r, 5);
    assert_false(queue_engine_serves(r->leader->engine, 1) || queue_engine_serves(r->leader->engine, 2));
    rig_elect(r, 1);
    r->search_error = 0;
    rig_run(r, 500);
    assert_position(r, 0, 0, 3);
    r->queue_id = 2;
    assert_null(rig_committed_state(r));
    rig_stop(r);
}

TEST(test_seek_backward_delivers_settled_open_and_delayed_messages_as_new)
{
    struct rig *r = rig_start("topic=t");
    rig_publish(r, 4, MESSAGE(0));
    rig_publish(r, 1, MESSAGE(.due_in_ms = 50));
    rig_publish(r, 1, MESSAGE(.due_in_ms = 5000));
    rig_consume(r, 1, 10);
    assert_received_after(r, 100, 1, "0-4");
    rig_settle(r, 1, OUTCOME_DONE, 0, 2, 1);
    rig_settle(r, 1, OUTCOME_RETRY, 2, 1, 1);
    rig_settle(r, 1, OUTCOME_DONE, 4, 1, 1);
    rig_detach(r, 1);
    assert_int_equal(seek(r, 1)->next_offset, 1);
    assert_position(r, 1, 1, 6);
    rig_restart_from_snapshot(r, 1);
    rig_consume(r, 2, 10);
    assert_received_after(r, 100, 2, "1-4");
    assert_received_after(r, 5000, 2, "5");
    assert_int_equal(rig_describe(r)->acknowledged, 3);
    rig_detach(r, 2);
    assert_int_equal(seek(r, 99)->next_offset, 6);
    rig_elect(r, 1);
    assert_position(r, 6, 6, 6);
    rig_stop(r);
}

TEST(test_seek_is_rejected_with_a_consumer_a_lease_or_a_move)
{
    struct rig *r = rig_start("topic=t");
    rig_consume(r, 1, 1);
    assert_int_equal(seek(r, 0)->error, ERR_IN_USE);
    rig_publish(r, 1, MESSAGE(0));
    assert_received(r, 1, "0");
    rig_cancel(r, 1);
    assert_int_equal(seek(r, 0)->error, ERR_IN_USE);
    rig_settle(r, 1, OUTCOME_DEAD, 0, 1, 1);
    assert_int_equal(seek(r, 0)->error, ERR_QUEUE_LOADING);
    rig_stop(r);
}

TEST(test_deliveries_are_counted_and_survive_an_election)
{
    struct rig *r = rig_start("");
    rig_publish(r, 10, MESSAGE(0));
    rig_consume(r, 1, 1);
    assert_received(r, 1, "0");
    rig_settle(r, 1, OUTCOME_RELEASE, 0, 1, 1);
    rig_credit(r, 1, 5);
    assert_received(r, 1, "0#2 1-4");
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 2);
    rig_settle(r, 1, OUTCOME_DONE, 2, 1, 1);
    rig_settle(r, 1, OUTCOME_UNSENT, 4, 1, 1);
    assert_position(r, 1, 5, 10);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    assert_int_equal(rig_describe(r)->delivered, 5);
    rig_stop(r);
}

TEST(test_max_in_flight_limits_all_holders_across_an_election)
{
    struct rig *r = rig_start("max-in-flight=3");
    rig_publish(r, 10, MESSAGE(0));
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0-2");
    rig_settle(r, 1, OUTCOME_DONE, 1, 1, 1);
    assert_received(r, 1, "3");
    rig_define(r, 1, "max-in-flight=2");
    rig_elect(r, 1);
    rig_consume(r, 2, 10);
    assert_received(r, 2, "");
    rig_define(r, 1, "max-in-flight=5");
    assert_received(r, 2, "4-5");
    rig_stop(r);
}

TEST(test_dead_letter_on_failed_drops_expired_and_excess_messages)
{
    struct rig *r = rig_start("dead-letter-on=failed;ttl=1s;max-length=2;max-attempts=1");
    rig_consume(r, 1, 2);
    rig_publish(r, 5, MESSAGE(0));
    assert_received(r, 1, "0-1");
    rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 1);
    rig_settle(r, 1, OUTCOME_DEAD, 1, 1, 1);
    rig_run(r, 1100);
    const Flotilla__QueueStats *stats = rig_describe(r);
    assert_true(stats->moving == 2 && stats->expired == 2 && stats->dropped == 3);
    rig_stop(r);
}

enum { LONG_BACKLOG = 10000, FEW_READS = 8 };

/* The second message is the given one, and the last one has a long delay. */
static struct rig *start_with_long_backlog(struct rig_message second)
{
    struct rig *r = rig_start(NULL);
    rig_stage(r, MESSAGE(0));
    rig_publish(r, 1, second);
    for (unsigned i = 0; i < LONG_BACKLOG / 100; i++) {
        rig_publish(r, 100, MESSAGE(.color = "red", .body_size = 500));
        rig_await(r);
    }
    rig_publish(r, 1, MESSAGE(.due_in_ms = 1000000));
    rig_await(r);
    return r;
}

TEST(test_start_or_seek_before_a_long_backlog_does_not_read_it)
{
    for (int seeks = 0; seeks < 2; seeks++) {
        struct rig *r = start_with_long_backlog(MESSAGE(0));
        rig_define(r, 1, seeks ? "topic=t" : "topic=t;start=earliest");
        rig_run(r, 100);
        if (seeks)
            assert_int_equal(seek(r, 0)->error, 0);
        rig_consume(r, 1, 2);
        assert_received_after(r, 1000, 1, "0-1");
        assert_in_range(r->log_reads + r->background_reads, 1, FEW_READS);
        assert_true(rig_describe(r)->is_estimate);
        rig_credit(r, 1, LONG_BACKLOG - 100);
        rig_run(r, 1000);
        assert_false(rig_describe(r)->is_estimate);
        assert_int_equal(rig_describe(r)->delayed, 1);
        rig_stop(r);
    }
}

TEST(test_delayed_record_starts_the_index_in_the_background)
{
    for (int selects = 0; selects < 2; selects++) {
        struct rig *r = start_with_long_backlog(MESSAGE(.color = "red", .due_in_ms = 5000));
        rig_define(r, 1, "topic=t;start=earliest");
        rig_attach(r, 1, ATTACH(.selector = selects ? "color = 'red'" : ""));
        rig_credit(r, 1, 2);
        assert_received_after(r, 1000, 1, selects ? "2-3" : "0 2");
        assert_in_range(r->log_reads, 1, FEW_READS);
        assert_false(rig_describe(r)->is_estimate);
        assert_int_equal(rig_describe(r)->delayed, 2);
        rig_run(r, 5000);
        rig_credit(r, 1, 1);
        assert_received(r, 1, "1");
        rig_stop(r);
    }
}
