/* Tests what the drill counts as a fault, and how it explains pauses. */
#include "client/cli/drill/pauses.h"

#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { ALL = (1 << READERS) - 1, LOG = 1 << READER_TAIL | 1 << READER_AUDIT };

/* Returns a checker whose one partition has `count` acknowledged records, of which retention keeps 100. */
static struct checker *begin(uint64_t count)
{
    struct checker *c = calloc(1, sizeof(*c));
    c->partition_count = 1;
    c->retained = 100;
    for (uint64_t i = 0; i < count; i++)
        checker_produced(c, 0, i, true);
    return c;
}

static void receive(struct checker *c, unsigned readers, uint64_t first, uint64_t end)
{
    for (enum checker_reader reader = 0; reader < READERS; reader++)
        for (uint64_t i = first; (readers & 1u << reader) != 0 && i < end; i++)
            checker_received(c, reader, 0, i);
}

/* Checks the result after the readers in `complete` have reached the marker, and frees the checker. */
static void expect(struct checker *c, unsigned complete, struct checker_result expected)
{
    for (unsigned reader = 0; reader < READERS; reader++)
        c->partitions[0].reads[reader].is_complete = (complete & 1u << reader) != 0;
    struct checker_result result = checker_check(c);
    assert_memory_equal(&result, &expected, sizeof(result));
    checker_close(c);
    free(c);
}

TEST(test_ranges_agree_with_an_array)
{
    struct ranges r = {0};
    bool is_member[256] = {false};
    for (uint32_t i = 0, x = 1; i < 4000; i++) {
        x = x * 1664525 + 1013904223;
        assert_int_equal(ranges_add(&r, x >> 24), !is_member[x >> 24]);
        is_member[x >> 24] = true;
        uint64_t number = i % 256, until = 256, change = number;
        assert_int_equal(ranges_contain(&r, number, &until), is_member[number]);
        while (change < 256 && is_member[change] == is_member[number])
            change++;
        assert_int_equal(until, change);
    }
    assert_int_equal(r.count, 1);
    ranges_close(&r);
}

TEST(test_missing_record_is_lost_only_if_a_reader_has_passed_it)
{
    for (int has_marker = 0; has_marker <= 1; has_marker++) {
        struct checker *c = begin(10);
        receive(c, ALL, 0, 3);
        receive(c, ALL, 5, 7);
        expect(c, has_marker ? ALL : 0,
               (struct checker_result){.lost = has_marker ? 5 : 2, .unverified = has_marker ? 0 : 3});
    }
}

TEST(test_record_that_disappears_after_its_delivery_is_lost)
{
    for (int has_audit = 0; has_audit <= 1; has_audit++) {
        struct checker *c = begin(10);
        receive(c, ALL & ~(1 << READER_AUDIT), 0, 10);
        expect(c, has_audit ? ALL : 0,
               (struct checker_result){.lost = has_audit ? 10 : 0, .unverified = has_audit ? 0 : 10});
    }
}

TEST(test_repetition_is_a_fault_only_in_the_log)
{
    struct checker *c = begin(10);
    receive(c, ALL, 0, 10);
    receive(c, ALL & ~LOG, 4, 10);
    struct checker_result r = checker_check(c);
    assert_false(checker_has_fault(&r));
    receive(c, LOG, 9, 10);
    r = checker_check(c);
    assert_true(checker_has_fault(&r));
    expect(c, ALL, (struct checker_result){.duplicated = 1, .redelivered = {6, 6}});
}

TEST(test_order_holds_except_in_the_queue_and_for_failed_records)
{
    struct checker *c = begin(4);
    checker_produced(c, 0, 4, false);
    checker_produced(c, 0, 5, true);
    receive(c, 1 << READER_QUEUE, 3, 4);
    receive(c, ALL, 1, 3);
    receive(c, ALL, 0, 1);
    receive(c, ALL & ~(1 << READER_QUEUE), 3, 4);
    receive(c, ALL, 5, 6);
    receive(c, ALL, 4, 5);
    expect(c, ALL, (struct checker_result){.reordered = 1});
}

TEST(test_queue_has_skipped_a_record_only_once_it_is_empty)
{
    for (unsigned is_empty = 0; is_empty <= 1; is_empty++) {
        struct checker *c = begin(10);
        receive(c, LOG, 0, 10);
        receive(c, ALL & ~LOG, 2, 10);
        expect(c, is_empty ? ALL : LOG,
               (struct checker_result){.skipped = {2, 2 * is_empty}, .unverified = 2 * !is_empty});
    }
}

TEST(test_retention_neither_causes_nor_hides_a_loss)
{
    struct checker *c = begin(0);
    for (uint64_t i = 0; i < 1000000; i++) {
        checker_produced(c, 0, i, true);
        receive(c, i == 7 ? 0 : i < 999800 ? ALL & ~(1 << READER_AUDIT) : ALL, i, i + 1);
    }
    assert_int_equal(c->partitions[0].reads[READER_TAIL].seen.count, 2);
    expect(c, ALL, (struct checker_result){.lost = 1});

    c = begin(1000); /* Retention overtakes all readers. */
    receive(c, ALL, 800, 1000);
    expect(c, ALL, (struct checker_result){.unverified = 800});
}

TEST(test_altered_record_counts_once_for_all_readers)
{
    struct checker *c = begin(0);
    for (unsigned i = 0; i < 2 * READERS; i++)
        checker_altered(c, i % 2);
    expect(c, ALL, (struct checker_result){.altered = 2});
}

TEST(test_records_of_a_deleted_topic_are_unverified)
{
    struct checker *c = begin(10);
    c->is_topic_deleted = true;
    expect(c, ALL, (struct checker_result){.unverified = 10});
}

static void wait_for(struct pauses *p, enum pause_flow flow, unsigned partition, int64_t start_ms,
                     int64_t end_ms)
{
    pauses_expect(p, flow, partition, start_ms);
    pauses_progress(p, flow, partition, end_ms);
}

TEST(test_pause_gets_only_an_event_of_its_time_and_kind)
{
    static struct pauses p = {.min_ms = 20};
    wait_for(&p, FLOW_WRITES, 0, 500, 519);
    wait_for(&p, FLOW_WRITES, 0, 1000, 1030);
    wait_for(&p, FLOW_WRITES, 1, 1001, 1041);
    wait_for(&p, FLOW_WRITES, 0, 3000, 3050);
    wait_for(&p, FLOW_GROUP, 0, 3000, 3060);
    wait_for(&p, FLOW_GROUP, 0, 5000, 5060);
    /* The cluster's clock is 90 s ahead of the drill's. */
    json_t *events = json_loads(
        "{\"now_ms\": 96000, \"items\": ["
        "{\"id\": \"a\", \"type\": \"node_left\", \"time_ms\": 91000},"
        "{\"id\": \"b\", \"type\": \"leaders_moved\", \"time_ms\": 91000, \"duration_ms\": 30},"
        "{\"id\": \"c\", \"type\": \"group_rebalanced\", \"time_ms\": 93000, \"group\": \"ours\"},"
        "{\"id\": \"d\", \"type\": \"group_rebalanced\", \"time_ms\": 95000, \"group\": \"other\"},"
        "{\"id\": \"e\", \"type\": \"alert\", \"time_ms\": 95000}]}",
        0, NULL);
    pauses_explain(&p, events, "ours", 6000);
    json_decref(events);
    assert_int_equal(p.count, 4);
    assert_int_equal(p.items[0].length_ms, 40);
    assert_string_equal(json_string_value(json_object_get(p.items[0].event, "id")), "b");
    assert_null(p.items[1].event);
    assert_string_equal(json_string_value(json_object_get(p.items[2].event, "id")), "c");
    assert_null(p.items[3].event);

    for (int64_t i = 10; i < 10 + 2 * PAUSES_MAX; i++)
        wait_for(&p, FLOW_QUEUE, 0, i * 1000, i * 1000 + 20);
    assert_int_equal(p.omitted, PAUSES_MAX + 4);
    assert_int_equal(p.items[0].length_ms, 40);
    pauses_close(&p);
}

TEST(test_pause_gets_the_gravest_event_that_accounts_for_its_length)
{
    /* The pause begins at 0. Each event is read after a rebalance of 7 ms, or else after a failover. */
    static const struct {
        int length_ms;
        bool has_failover;
        const char *type, *severity;
        int time_ms, duration_ms;
        const char *expected;
    } cases[] = {
        {60, false, "alert", "warning", 0, 0, "first"},
        {2400, false, "alert", "warning", 0, 0, NULL},
        {60, false, "leaders_moved", "info", 0, 5, "second"},
        {2400, false, "leaders_moved", "info", 0, 5, NULL},
        {60, true, "leaders_moved", "info", 0, 50, "first"},
        {10000, false, "leaders_moved", "warning", 0, 30, "second"},
        {90000, false, "leaders_moved", "warning", 0, 30, NULL},
        {9000, false, "leaders_moved", "warning", 8000, 30, NULL},
        {9800, true, "node_isolated", "warning", -50, 0, "second"},
        {9800, true, "node_isolated", "warning", -50, 9000, "second"},
        {90000, false, "node_isolated", "warning", -50, 0, "second"},
        {90000, false, "node_isolated", "warning", -50, 1000, NULL},
        {60, false, "node_isolated", "warning", -20000, 60000, "first"},
        {90000, false, "node_returned", "info", 89000, 0, "second"},
        {4800, false, "node_returned", "info", 4000, 3000, NULL},
        {4800, false, "node_returned", "info", 6000, 0, NULL},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
        struct pauses p = {0};
        wait_for(&p, FLOW_GROUP, 0, 0, cases[i].length_ms);
        json_t *events =
            json_pack("{si s[{ss ss ss ss si si} {ss ss ss si so*}]}", "now_ms", 200000, "items", "id",
                      "first", "type", cases[i].has_failover ? "leaders_moved" : "group_rebalanced",
                      "severity", cases[i].has_failover ? "warning" : "info", "group", "ours", "time_ms",
                      100000, "duration_ms", 7, "id", "second", "type", cases[i].type, "severity",
                      cases[i].severity, "time_ms", 100000 + cases[i].time_ms, "duration_ms",
                      cases[i].duration_ms > 0 ? json_integer(cases[i].duration_ms) : NULL);
        pauses_explain(&p, events, "ours", 100000);
        json_decref(events);
        const char *id = json_string_value(json_object_get(p.items[0].event, "id"));
        if (strcmp(id != NULL ? id : "", cases[i].expected != NULL ? cases[i].expected : "") != 0)
            fail_msg("case %zu has the event %s", i, id != NULL ? id : "(none)");
        pauses_close(&p);
    }
}
