/* Tests the records that a queue's filter cannot decode, together with the other settings of a queue. */
#include "node/cluster/metadata/metadata_tables.h"
#include "tests/unit/queue/helper_engine.h"

#include <stdio.h>
#include <string.h>

#define FILTER      "topic=t;filter=body.n IS NULL AND color = 'red';"
#define BROKEN(...) MESSAGE(.body_size = 1, .content_type = "application/json", __VA_ARGS__)

static uint64_t count_dropped(struct rig *r)
{
    return rig_committed_state(r)->totals[TOTAL_REMOVED + QUEUE_RULE_REJECTED];
}

TEST(test_each_undecodable_record_ends_once_with_any_setting)
{
    static const char *const settings[] = {
        "", "order=key", "priorities=3", "max-length=100", "max-bytes=1MiB", "ttl=1h"};
    for (size_t i = 0; i < sizeof settings / sizeof *settings; i++) {
        char text[256];
        snprintf(text, sizeof text, FILTER "dead-letter=drop;%s", settings[i]);
        struct rig *r = rig_start(text);
        rig_publish(r, 1, BROKEN(.color = "red", .key = "a"));
        rig_publish(r, 1, MESSAGE(.color = "red", .key = "a"));
        rig_publish(r, 1, BROKEN(.color = "blue"));
        rig_publish(r, 1, BROKEN(.color = "red", .due_in_ms = 50));
        rig_publish(r, 1, BROKEN(.color = "red", .priority = "2"));
        rig_publish(r, 1, MESSAGE(.color = "red"));
        rig_run(r, 5);
        rig_elect(r, 1);
        rig_consume(r, 1, 10);
        assert_received_after(r, 2000, 1, "1 5");
        assert_int_equal(count_dropped(r), 3);
        assert_int_equal(rig_describe(r)->ready + rig_describe(r)->delayed, 0);
        rig_check_replicas(r);
        rig_stop(r);
    }
}

TEST(test_reason_is_one_that_version_1_0_knows_below_feature_level_2)
{
    struct rig *r = rig_start(FILTER);
    r->metadata->feature_level = FEATURE_LEVEL_MIN;
    rig_publish(r, 1, BROKEN(.color = "red"));
    rig_run(r, 20);
    const struct range *moving = range_set_at(&rig_committed_state(r)->open, 0);
    assert_int_equal(moving->state, MESSAGE_MOVING);
    assert_int_equal(moving->reason, DEATH_REJECTED);
    assert_non_null(memmem(moving->detail, moving->detail_size, "not valid JSON", strlen("not valid JSON")));
    rig_stop(r);
}

TEST(test_filter_of_a_consumer_drops_no_message)
{
    struct rig *r = rig_start("dead-letter=drop");
    Flotilla__QueueAttach attach = FLOTILLA__QUEUE_ATTACH__INIT;
    attach.selector = "body.n IS NULL";
    rig_publish(r, 1, BROKEN(.color = "red"));
    rig_publish(r, 1, MESSAGE(.color = "red"));
    rig_attach(r, 1, attach);
    rig_credit(r, 1, 10);
    assert_received_after(r, 20, 1, "1");
    rig_consume(r, 2, 10);
    assert_received_after(r, 20, 2, "0");
    rig_stop(r);
}
