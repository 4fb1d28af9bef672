/* Tests a queue's totals. rig_describe also checks that they add up, in every test of the engine. */
#include "tests/unit/queue/helper_engine.h"

static void seek(struct rig *r, int64_t offset)
{
    Flotilla__QueueSeek request =
        PROTOBUF(Flotilla__QueueSeek, flotilla__queue_seek__descriptor, .offset = offset);
    rig_send(r, 0, &FRAME(SEEK, seek, &request), NULL);
    assert_int_equal(rig_await(r)->error, 0);
}

static void assert_exact(struct rig *r, uint64_t published, enum queue_rule rule, uint64_t removed)
{
    const Flotilla__QueueStats *s = rig_describe(r);
    assert_false(s->is_estimate || s->has_estimated_totals);
    assert_int_equal(s->published, published);
    for (enum queue_rule each = 0; each < QUEUE_RULES; each++)
        assert_int_equal(s->removed[each], each == rule ? removed : 0);
}

/* Returns a queue from whose three messages the rule has removed two, or NULL if another test covers it. */
static struct rig *remove_two(enum queue_rule rule)
{
    struct rig *r = rig_start("topic=t;dead-letter=drop;max-attempts=1");
    rig_publish(r, 2, MESSAGE(.ttl = rule == QUEUE_RULE_TTL ? "1" : NULL));
    rig_run(r, 5);
    switch (rule) {
    case QUEUE_RULE_TTL:
        break;
    case QUEUE_RULE_MAX_LENGTH:
        rig_define(r, 1, "topic=t;dead-letter=drop;max-length=1");
        break;
    case QUEUE_RULE_MAX_ATTEMPTS:
    case QUEUE_RULE_REJECTED:
        rig_consume(r, 1, 2);
        assert_received(r, 1, "0-1");
        rig_settle(r, 1, rule == QUEUE_RULE_REJECTED ? OUTCOME_DEAD : OUTCOME_RETRY, 0, 2, 1);
        break;
    case QUEUE_RULE_PURGE:
        rig_purge(r);
        break;
    case QUEUE_RULE_SEEK:
        seek(r, 2);
        break;
    case QUEUE_RULE_COMPACTION:
        rig_define(r, 1, "topic=t;hold=false;count-backlog=true");
        rig_compact(r, 0);
        rig_compact(r, 1);
        rig_elect(r, 2);
        break;
    case QUEUE_RULE_RETENTION:
        r->start_offset = 2;
        break;
    case QUEUE_RULE_NO_ROUTE:       /* move/test_moves.c */
    case QUEUE_RULE_REDRIVE:        /* The simulator. */
    case QUEUE_RULE_DELETED:        /* app/removal/test_queues.c */
    case QUEUE_RULE_UNREADABLE:     /* test_engine_leases.c */
    case QUEUE_RULE_DECLINED:       /* service/queues/test_subscribers.c */
    case QUEUE_RULE_PURGE_IN_DOUBT: /* move/test_purge.c */
    case QUEUE_RULES:
        rig_stop(r);
        return NULL;
    }
    rig_publish(r, 1, MESSAGE(0));
    return r;
}

TEST(test_each_rule_is_counted_and_reported_once_across_an_election)
{
    for (enum queue_rule rule = 0; rule < QUEUE_RULES; rule++) {
        struct rig *r = remove_two(rule);
        if (r == NULL)
            continue;
        rig_run(r, 20);
        rig_restart_from_snapshot(r, 1);
        rig_elect(r, 1);
        assert_exact(r, 3, rule, 2);
        assert_int_equal(r->reported[rule], 2);
        rig_stop(r);
    }
}

TEST(test_postponed_report_follows_the_interval_an_election_or_the_deletion)
{
    struct rig *r = remove_two(QUEUE_RULE_TTL);
    rig_purge(r);
    for (unsigned round = 0; round < 3; round++) {
        rig_publish(r, 1, MESSAGE(.ttl = "1"));
        rig_run(r, 20);
        assert_int_equal(r->reported[QUEUE_RULE_TTL], 2 + round);
        if (round == 1)
            rig_elect(r, 1);
        if (round == 2)
            rig_delete(r, 1);
        rig_run(r, round == 0 ? 10000 : 20);
        assert_int_equal(r->reported[QUEUE_RULE_TTL], 3 + round);
    }
    rig_stop(r);
}

TEST(test_markers_and_aborted_records_are_no_messages)
{
    static const char *const settings[] = {"", "priorities=3", "topic=t;count-backlog=true"};
    for (size_t i = 0; i < sizeof settings / sizeof settings[0]; i++) {
        struct rig *r = rig_start(settings[i]);
        for (int transaction = 0; transaction < 4; transaction++) {
            rig_stage(r, MESSAGE(.priority = "1"));
            rig_stage(r, MESSAGE(.priority = "1", .due_in_ms = 10));
            rig_stage(r, MESSAGE(.due_in_ms = 60000));
            rig_produce_staged(r, 0);
            rig_end_transaction(r, 0, transaction % 2 == 1);
        }
        rig_run(r, 50);
        assert_exact(r, 6, QUEUE_RULE_PURGE, 0);
        assert_int_equal(rig_describe(r)->ready, 4);
        assert_int_equal(rig_purge(r), 6);
        assert_exact(r, 6, QUEUE_RULE_PURGE, 6);
        rig_stop(r);
    }
}

TEST(test_filtered_backlog_is_counted_by_a_purge_and_estimated_after_retention)
{
    struct rig *r = rig_start("topic=t;filter=color = 'red'");
    rig_publish(r, 2, MESSAGE(.color = "red"));
    rig_publish(r, 5000, MESSAGE(.color = "blue"));
    assert_true(rig_describe(r)->is_estimate);
    assert_int_equal(rig_purge(r), 2);
    assert_exact(r, 2, QUEUE_RULE_PURGE, 2);
    rig_publish(r, 2, MESSAGE(.color = "red"));
    rig_run(r, 5);
    r->start_offset = r->end_offset;
    assert_true(rig_describe(r)->has_estimated_totals);
    rig_stop(r);
}

TEST(test_count_is_an_estimate_until_unreadable_records_heal)
{
    for (int elects = 0; elects < 2; elects++) {
        struct rig *r = rig_start("topic=t;count-backlog=true");
        struct lost_offsets losses = {0};
        offset_set_add(&losses.unreadable, 10, 30);
        for (unsigned i = 0; i < RIG_REPLICAS; i++)
            r->replicas[i].log.losses = &losses;
        rig_publish(r, 1000, MESSAGE(0));
        assert_true(rig_describe(r)->is_estimate);
        rig_run(r, 20);

        offset_set_clear(&losses.unreadable);
        if (elects)
            rig_elect(r, 1);
        const Flotilla__QueueStats *stats = rig_describe(r);
        assert_false(stats->is_estimate);
        assert_int_equal(stats->ready, 1000);
        rig_stop(r);
    }
}

TEST(test_seek_back_counts_only_the_settled_messages_again)
{
    struct rig *r = rig_start("topic=t");
    rig_publish(r, 5, MESSAGE(0));
    rig_consume(r, 1, 3);
    assert_received(r, 1, "0-2");
    rig_settle(r, 1, OUTCOME_DONE, 1, 1, 1);
    rig_detach(r, 1);
    seek(r, 1);
    assert_exact(r, 6, QUEUE_RULE_SEEK, 1);
    rig_stop(r);
}

TEST(test_retention_does_not_count_a_message_that_was_settled_out_of_order)
{
    struct rig *r = rig_start("topic=t");
    rig_publish(r, 5, MESSAGE(0));
    rig_scan(r, SCAN(DISCARD, .from_offset = 2, .end_offset = 3));
    r->start_offset = 5;
    assert_int_equal(rig_describe(r)->lost, 4);
    assert_int_equal(rig_describe(r)->published, 5);
    rig_stop(r);
}

TEST(test_compaction_counts_neither_earlier_holes_nor_settled_messages)
{
    struct rig *r = rig_start(NULL);
    rig_publish(r, 8, MESSAGE(0));
    rig_run(r, 5);
    rig_compact(r, 1);
    rig_define(r, 1, "topic=t;start=earliest;hold=false");
    rig_scan(r, SCAN(DISCARD, .from_offset = 3, .end_offset = 4));
    for (int64_t offset = 2; offset < 6; offset++)
        rig_compact(r, offset);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0 6-7");
    assert_int_equal(rig_describe(r)->removed[QUEUE_RULE_COMPACTION], 3);
    assert_int_equal(rig_describe(r)->published, 7);
    rig_stop(r);
}

TEST(test_counted_backlog_with_unpassed_compaction_is_marked_as_an_estimate)
{
    struct rig *r = rig_start("topic=t;hold=false;count-backlog=true");
    rig_publish(r, 5, MESSAGE(0));
    rig_run(r, 5);
    assert_exact(r, 5, QUEUE_RULE_COMPACTION, 0);
    rig_compact(r, 2);
    rig_compact(r, 3);
    rig_elect(r, 1);
    rig_run(r, 5000);
    assert_int_equal(rig_describe(r)->ready, 3);
    assert_true(rig_describe(r)->published == 5 || rig_describe(r)->has_estimated_totals);
    rig_consume(r, 1, 10);
    assert_received(r, 1, "0-1 4");
    assert_exact(r, 5, QUEUE_RULE_COMPACTION, 2);
    rig_stop(r);
}
