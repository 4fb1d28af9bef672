/* Purges of queues with messages that an exchange delays. */
#include "proto/error.h"
#include "tests/unit/queue/helper_engine.h"

enum { HOUR_MS = 3600 * 1000 };
#define HELD(delay_ms) MESSAGE(.due_in_ms = delay_ms, .is_delayed_by_exchange = true)

static void send_purge(struct rig *r, bool includes_delayed)
{
    Flotilla__QueuePurge purge = FLOTILLA__QUEUE_PURGE__INIT;
    purge.includes_delayed = includes_delayed;
    rig_send(r, 0, &FRAME(PURGE, purge, &purge), NULL);
}

TEST(test_purge_spares_only_what_an_exchange_still_delays)
{
    static const char *const settings[] = {"", "priorities=3", "max-length=100", "ttl=10s"};
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        struct rig *r = rig_start(settings[i]);
        rig_publish(r, 1, HELD(60000));
        rig_publish(r, 2, MESSAGE(.due_in_ms = 30000));
        rig_publish(r, 1, HELD(100));
        rig_publish(r, 3, MESSAGE(.key = NULL));
        rig_publish(r, 2, HELD(60000));
        rig_run(r, 200);
        assert_int_equal(rig_purge(r), 6);
        assert_int_equal(r->result->result->spared, 3);
        rig_run(r, 10);
        rig_restart_from_snapshot(r, 1);
        rig_elect(r, 1);
        assert_int_equal(rig_purge(r), 0);
        assert_int_equal(rig_describe(r)->delayed, 3);
        assert_int_equal(rig_describe(r)->ready, 0);
        rig_consume(r, 1, 10);
        rig_run(r, 50000);
        assert_string_equal(rig_received(r, 1), "");
        rig_run(r, 11000);
        assert_string_equal(rig_received(r, 1), "0 7-8");
        rig_stop(r);
    }
}

TEST(test_purge_with_delayed_spares_nothing)
{
    struct rig *r = rig_start("");
    rig_publish(r, 2, HELD(60000));
    send_purge(r, true);
    assert_int_equal(rig_await(r)->count, 2);
    assert_int_equal(rig_describe(r)->delayed, 0);
    rig_stop(r);
}

/* There are more separate runs of ordinary messages, and of overdue ones, than skipped ranges. */
TEST(test_purge_of_long_mixed_backlog_continues_after_an_election)
{
    enum { BATCHES = 40, BATCH = 1000 };
    struct rig *r = rig_start("");
    for (unsigned batch = 0; batch < BATCHES; batch++) {
        for (unsigned i = 0; i < BATCH; i++) {
            rig_stage(r, HELD(HOUR_MS));
            rig_stage(r, HELD(5000 - i));
            rig_stage(r, HELD(HOUR_MS));
            rig_stage(r, MESSAGE(.key = NULL));
        }
        rig_publish_staged(r);
        rig_await(r);
    }
    rig_run(r, 10000);
    send_purge(r, false);
    while (rig_committed_state(r)->totals[TOTAL_REMOVED + QUEUE_RULE_PURGE] == 0)
        rig_run(r, 1);
    rig_elect(r, 1);
    assert_in_range(rig_purge(r), 1, 2 * BATCHES * BATCH - 1);
    assert_int_equal(r->result->result->spared, 2 * BATCHES * BATCH);
    const Flotilla__QueueStats *stats = rig_describe(r);
    assert_int_equal(stats->purged, 2 * BATCHES * BATCH);
    assert_int_equal(stats->delayed, 2 * BATCHES * BATCH);
    assert_int_equal(stats->ready, 0);
    rig_stop(r);
}

TEST(test_purge_of_many_other_delayed_messages_fails_only_beside_a_spared_one)
{
    enum { COUNT = 40000 };
    for (int has_spared = 0; has_spared < 2; has_spared++) {
        struct rig *r = rig_start("");
        rig_publish(r, 1, MESSAGE(.due_in_ms = HOUR_MS, .is_delayed_by_exchange = has_spared));
        for (unsigned i = 1; i <= COUNT; i++) {
            rig_stage(r, MESSAGE(.due_in_ms = HOUR_MS + i));
            if (i % 1000 == 0) {
                rig_publish_staged(r);
                rig_await(r);
            }
        }
        send_purge(r, false);
        rig_run(r, 3000);
        assert_int_equal(rig_await(r)->error, has_spared ? ERR_QUEUE_STATE_FULL : 0);
        rig_stop(r);
    }
}

TEST(test_purge_reads_no_delayed_message_unless_one_is_still_held)
{
    struct rig *r = rig_start("");
    rig_publish(r, 1, HELD(HOUR_MS));
    send_purge(r, true);
    rig_await(r);
    rig_publish(r, 1, HELD(100));
    for (unsigned batch = 0; batch < 20; batch++)
        rig_publish(r, 500, MESSAGE(.due_in_ms = HOUR_MS));
    rig_run(r, 200);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    rig_run(r, 1000);
    r->log_reads = 0;
    assert_int_equal(rig_purge(r), 10001);
    assert_int_equal(r->log_reads, 0);
    rig_stop(r);
}
