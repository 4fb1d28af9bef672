/* Tests attached queues on a log with transactions and compaction. */
#include "tests/unit/queue/helper_engine.h"

#include "node/queue/log/batch_walk.h"
#include "node/queue/log/holes.h"
#include "node/queue/records/record_cache.h"
#include <stdlib.h>

static void produce(struct rig *r, int64_t producer, unsigned count, struct rig_message message)
{
    while (count-- > 0)
        rig_stage(r, message);
    rig_produce_staged(r, producer);
}

/* Removes the records, and elects a leader that has not cached them. */
static void compact(struct rig *r, int64_t first, int64_t end)
{
    rig_run(r, 5);
    while (first < end)
        rig_compact(r, first++);
    rig_elect(r, 1);
}

static void assert_empty(struct rig *r)
{
    const Flotilla__QueueStats *s = rig_describe(r);
    assert_int_equal(s->ready + s->delayed, 0);
    assert_int_equal(s->lost, 0);
}

TEST(test_open_transaction_holds_back_later_records)
{
    struct rig *r = rig_start("topic=t");
    rig_consume(r, 1, 100);
    rig_publish(r, 1, MESSAGE(0));
    produce(r, 0, 2, MESSAGE(0));
    produce(r, 1, 2, MESSAGE(0));
    rig_publish(r, 1, MESSAGE(0));
    assert_received(r, 1, "0");
    assert_empty(r);
    rig_end_transaction(r, 1, true);
    assert_received(r, 1, "");
    rig_end_transaction(r, 0, false);
    assert_received(r, 1, "3-5");
    assert_empty(r);
    rig_stop(r);
}

TEST(test_uncommitted_queue_gets_open_and_aborted_records)
{
    struct rig *r = rig_start("topic=t;read-uncommitted=true");
    produce(r, 0, 2, MESSAGE(0));
    rig_end_transaction(r, 0, false);
    produce(r, 1, 2, MESSAGE(0));
    rig_publish(r, 1, MESSAGE(0));
    rig_consume(r, 1, 100);
    assert_received(r, 1, "0-1 3-5");
    rig_end_transaction(r, 1, true);
    assert_received(r, 1, "");
    assert_empty(r);
    rig_stop(r);
}

TEST(test_uncommitted_queue_gets_delayed_records_once)
{
    struct rig *r = rig_start("topic=t;read-uncommitted=true");
    rig_consume(r, 1, 100);
    produce(r, 0, 2, MESSAGE(.due_in_ms = 1000));
    produce(r, 1, 1, MESSAGE(.due_in_ms = 2000));
    assert_received(r, 1, "");
    rig_end_transaction(r, 0, false);
    rig_end_transaction(r, 1, true);
    assert_received(r, 1, "");
    rig_run(r, 1200);
    assert_received(r, 1, "0-1");
    rig_run(r, 1000);
    assert_received(r, 1, "2");
    rig_define(r, 1, "topic=t");
    rig_publish(r, 1, MESSAGE(.due_in_ms = 100));
    rig_run(r, 200);
    assert_received(r, 1, "5");
    assert_empty(r);
    rig_stop(r);
}

TEST(test_queue_can_change_its_isolation_during_a_transaction)
{
    struct rig *r = rig_start("topic=t");
    rig_consume(r, 1, 100);
    produce(r, 0, 2, MESSAGE(0));
    assert_received(r, 1, "");
    rig_define(r, 1, "topic=t;read-uncommitted=true");
    assert_received(r, 1, "0-1");
    rig_define(r, 1, "topic=t");
    produce(r, 0, 2, MESSAGE(0));
    rig_publish(r, 1, MESSAGE(0));
    assert_received(r, 1, "");
    assert_empty(r);
    rig_end_transaction(r, 0, false);
    assert_received(r, 1, "4");
    rig_stop(r);
}

TEST(test_cursor_of_uncommitted_queue_does_not_move_the_end_of_others)
{
    struct rig *r = rig_start("topic=t");
    rig_define(r, 2, "topic=t;read-uncommitted=true;ttl=10ms;dead-letter=drop");
    produce(r, 0, 2, MESSAGE(0));
    rig_run(r, 100);
    rig_elect(r, 1);
    assert_int_equal(rig_purge(r), 0);
    rig_end_transaction(r, 0, true);
    rig_consume(r, 1, 100);
    assert_received(r, 1, "0-1");
    rig_stop(r);
}

TEST(test_lease_after_the_last_marker_is_proposed_with_its_batch)
{
    struct rig *r = rig_start("topic=t");
    rig_consume(r, 1, 100);
    produce(r, 0, 1, MESSAGE(0));
    rig_end_transaction(r, 0, true);
    assert_received(r, 1, "0");
    r->holds_commits = true;
    rig_publish(r, 1, MESSAGE(0));
    rig_run(r, 1);
    rig_commit(r, 2);
    assert_string_equal(rig_received(r, 1), "2");
    rig_stop(r);
}

TEST(test_new_leader_with_an_open_transaction_waits_for_it)
{
    struct rig *r = rig_start("topic=t");
    produce(r, 0, 2, MESSAGE(0));
    rig_run(r, 5);
    rig_elect(r, 1);
    rig_publish(r, 1, MESSAGE(0));
    assert_empty(r);
    assert_int_equal(rig_purge(r), 0);
    rig_end_transaction(r, 0, true);
    rig_consume(r, 1, 100);
    assert_received(r, 1, "0-2");
    rig_stop(r);
}

TEST(test_queue_attached_during_a_transaction_gets_all_of_it)
{
    struct rig *r = rig_start(NULL);
    produce(r, 0, 1, MESSAGE(0));
    rig_end_transaction(r, 0, true);
    produce(r, 0, 2, MESSAGE(0));
    rig_run(r, 5);
    rig_define(r, 1, "topic=t;start=latest");
    rig_consume(r, 1, 100);
    produce(r, 0, 1, MESSAGE(0));
    rig_end_transaction(r, 0, true);
    assert_received(r, 1, "2-4");
    rig_stop(r);
}

TEST(test_purge_after_retention_passed_an_open_transaction_succeeds)
{
    struct rig *r = rig_start("topic=t");
    produce(r, 0, 4, MESSAGE(0));
    rig_run(r, 5);
    r->start_offset = 4;
    rig_describe(r);
    r->start_offset = 0; /* The first leader had a full disk, and deleted the records by itself. */
    rig_elect(r, 1);
    assert_int_equal(rig_purge(r), 0);
    rig_stop(r);
}

TEST(test_aborted_records_neither_expire_nor_count_against_the_length)
{
    struct rig *r = rig_start("topic=t;max-length=2;ttl=100ms");
    rig_publish(r, 2, MESSAGE(0));
    produce(r, 0, 5, MESSAGE(0));
    produce(r, 0, 5, MESSAGE(.due_in_ms = 20));
    rig_run(r, 5);
    rig_end_transaction(r, 0, false);
    rig_run(r, 50);
    assert_int_equal(rig_describe(r)->moving, 0);
    assert_int_equal(rig_scan(r, SCAN(COUNT))->count, 2);
    rig_run(r, 200);
    assert_int_equal(rig_describe(r)->expired, 2);
    assert_int_equal(rig_describe(r)->moving, 2);
    assert_empty(r);
    rig_stop(r);
}

TEST(test_backlog_with_holes_is_an_estimate_until_it_is_drained)
{
    struct rig *r = rig_start("topic=t");
    rig_publish(r, 300, MESSAGE(0));
    compact(r, 1, 150);
    rig_compact(r, 299);
    assert_true(rig_describe(r)->is_estimate);
    rig_consume(r, 1, 1000);
    assert_received(r, 1, "0 150-298");
    assert_empty(r);
    assert_false(rig_describe(r)->is_estimate);
    rig_stop(r);
}

TEST(test_removed_open_messages_count_for_compaction)
{
    struct rig *r = rig_start("topic=t;hold=false");
    rig_publish(r, 3, MESSAGE(0));
    rig_consume(r, 1, 3);
    assert_received(r, 1, "0-2");
    rig_settle(r, 1, OUTCOME_RELEASE, 0, 3, 1);
    compact(r, 0, 2);
    rig_consume(r, 2, 3);
    assert_received(r, 2, "2#2");
    assert_int_equal(rig_describe(r)->removed[QUEUE_RULE_COMPACTION], 2);
    assert_empty(r);
    rig_stop(r);
}

TEST(test_length_limit_stops_counting_removed_records)
{
    struct rig *r = rig_start(NULL);
    record_budget_destroy(r->runtime.records);
    r->runtime.records = record_budget_create(1); /* The cache keeps only one batch. */
    rig_define(r, 1, "topic=t;hold=false;max-length=4");
    for (int i = 0; i < 4; i++)
        rig_publish(r, 1, MESSAGE(0));
    rig_run(r, 5);
    rig_compact(r, 1);
    rig_compact(r, 2);
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0 3");
    rig_publish(r, 4, MESSAGE(0));
    assert_int_equal(rig_describe(r)->ready, 4);
    rig_stop(r);
}

TEST(test_fill_of_a_long_gap_returns_consecutive_batches)
{
    const int64_t base_offset = INT64_C(5000000000);
    unsigned char bytes[BATCH_HEADER_SIZE];
    batch_seal(bytes, &(struct batch_header){.base_offset = base_offset, .size = sizeof bytes});
    const struct stable_read read = {
        7, &(struct slice){NULL, bytes, sizeof bytes}, 1, NULL, NULL, &(struct offset_set){0}, 0};
    assert_true(holes_are_possible(&read));
    unsigned count;
    struct slice *filled = holes_fill(&read, &count);
    struct batch_walk walk = {.slices = filled, .count = count};
    struct batch_header header;
    int64_t end = 7;
    for (struct slice batch; batch_walk_next(&walk, &header, &batch); end = batch_next_offset(&header))
        assert_true(header.base_offset == end && header.record_count == 0);
    assert_int_equal(end, base_offset + 1);
    while (count > 0)
        slice_unref(&filled[--count]);
    free(filled);
}
