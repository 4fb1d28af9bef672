/* Tests the leader's choice of the target and the horizon, and the state that its commands produce. */
#include "node/consensus/raft_group.h"
#include "node/partition/cleaner/policy.h"
#include "proto/error.h"

#include "tests/runner/c_test.h"

enum { HOUR = 3600 * 1000, DAY = 24 * HOUR, SEGMENTS = 4 };

/* A log of four segments with 100 records each. Segment i was written from hour i to hour i + 1. */
static struct log_segment_summary segments[SEGMENTS];
static struct topic_config config;
static struct compaction compaction;
static struct policy_input input;
static struct offset_set skips;
static int64_t clock_error_ms;

static int set_up(void **)
{
    for (int64_t i = 0; i < SEGMENTS; i++)
        segments[i] = (struct log_segment_summary){100 * i, 100 * (i + 1), 1000, i * HOUR, (i + 1) * HOUR, 0};
    clock_error_ms = 0;
    topic_config_defaults(&config);
    compaction = (struct compaction){0};
    input = (struct policy_input){
        &config, &compaction, segments, SEGMENTS, .now_ms = 4 * HOUR, .limit_offset = 400, .skips = &skips};
    return 0;
}

TEST_FIXTURE(set_up, NULL);

/* Applies the next command, if there is one, and returns the state after a trip through a snapshot. */
static struct compaction decide(void)
{
    struct batch_compact command;
    struct compaction_encoder encoder;
    input.wall_ms = input.now_ms + clock_error_ms;
    if (policy_decide(&input, &command))
        compaction_apply(&compaction, &command);
    assert_int_equal(compaction_decode(&compaction, compaction_encode(&compaction, &encoder)), 0);
    return compaction;
}

TEST(test_target_excludes_active_segment_until_segment_ms)
{
    config.min_dirty_ratio = 0;
    assert_int_equal(decide().target_offset, 300);
    assert_false(policy_decide(&input, &(struct batch_compact){0}));
    config.segment_ms = HOUR;
    assert_int_equal(decide().target_offset, 400);
}

TEST(test_target_stops_at_limit_and_min_lag)
{
    config.min_dirty_ratio = 0;
    input.limit_offset = 150;
    assert_int_equal(decide().target_offset, 150);
    input.limit_offset = 400;
    config.min_compaction_lag_ms = 2 * HOUR;
    assert_int_equal(decide().target_offset, 200);
}

TEST(test_target_waits_for_dirty_ratio_unless_max_lag_has_passed)
{
    compaction.target_offset = 200;
    assert_int_equal(decide().target_offset, 200);
    config.max_compaction_lag_ms = 2 * HOUR + 1;
    assert_int_equal(decide().target_offset, 200);
    config.max_compaction_lag_ms = 2 * HOUR;
    assert_int_equal(decide().target_offset, 300);
    config.max_compaction_lag_ms = HOUR;
    assert_int_equal(decide().target_offset, 400);
}

TEST(test_target_after_a_skip_leaves_the_rest_of_its_segment_dirty)
{
    const int64_t skipped = INT64_C(1) << 46;
    offset_set_add(&skips, 10, 10 + skipped);
    segments[1].base_offset = segments[0].end_offset += skipped;
    input.limit_offset = segments[1].end_offset += skipped;
    input.segment_count = 2;
    compaction.target_offset = skipped + 20;
    assert_int_equal(decide().target_offset, skipped + 100);
    offset_set_clear(&skips);
}

TEST(test_target_of_idle_partition_reaches_end_despite_dirty_ratio)
{
    compaction.target_offset = 390;
    input.now_ms = 7 * DAY + 4 * HOUR - 1;
    assert_int_equal(decide().target_offset, 390);
    input.now_ms++;
    assert_int_equal(decide().target_offset, 400);
}

TEST(test_target_with_wrong_wall_clock_advances_on_time)
{
    const CMUnitTestFunction tests[] = {test_target_excludes_active_segment_until_segment_ms,
                                        test_target_waits_for_dirty_ratio_unless_max_lag_has_passed,
                                        test_target_of_idle_partition_reaches_end_despite_dirty_ratio};
    for (size_t t = 0; t < sizeof tests / sizeof *tests; t++) {
        for (int64_t days = -30; days <= 30; days += 60) {
            set_up(state);
            clock_error_ms = days * DAY;
            for (size_t i = 0; i < SEGMENTS; i++)
                segments[i].created_ms += clock_error_ms;
            tests[t](state);
        }
    }
}

TEST(test_target_after_clock_correction_does_not_wait_for_the_wrong_time)
{
    segments[SEGMENTS - 1].created_ms += INT64_C(30) * DAY;
    test_target_of_idle_partition_reaches_end_despite_dirty_ratio(state);
}

TEST(test_target_with_future_timestamps_follows_time_in_log)
{
    for (int64_t i = 0; i < SEGMENTS; i++) {
        segments[i].max_timestamp_ms = INT64_MAX;
        segments[i].held_ms = (SEGMENTS - 1 - i) * HOUR;
    }
    config.min_compaction_lag_ms = config.max_compaction_lag_ms = 2 * HOUR;
    assert_int_equal(decide().target_offset, 200);

    /* An idle partition needs no deadline. */
    topic_config_defaults(&config);
    compaction.target_offset = 390;
    input.now_ms += 7 * DAY;
    segments[SEGMENTS - 1].held_ms = 7 * DAY - 1;
    assert_int_equal(decide().target_offset, 390);
    segments[SEGMENTS - 1].held_ms++;
    assert_int_equal(decide().target_offset, 400);
}

TEST(test_horizon_waits_for_all_replicas_and_then_for_delete_retention)
{
    compaction.target_offset = 400;
    input.now_ms = 10 * DAY;
    assert_int_equal(decide().checkpoint_count, 0);
    input.cleaned_by_all = 400;
    assert_int_equal(decide().checkpoint_count, 1);
    input.now_ms += DAY - 1;
    assert_int_equal(decide().horizon_offset, 0);
    input.now_ms++;
    input.cleaned_by_all = 399; /* A replica has been repaired. */
    assert_int_equal(decide().horizon_offset, 0);
    input.cleaned_by_all = 400;
    assert_int_equal(decide().horizon_offset, 400);
    assert_int_equal(compaction.checkpoint_count, 0);
}

TEST(test_horizon_of_busy_partition_lags_by_little_more_than_delete_retention)
{
    compaction.target_offset = 400;
    for (int64_t hour = 1; hour <= 400; hour++) {
        input.now_ms = hour * HOUR;
        input.cleaned_by_all = hour;
        int64_t lag_hours = hour - decide().horizon_offset;
        if (hour > 24)
            assert_in_range(lag_hours, 24, 30);
    }
}

TEST(test_untrusted_clock_lets_nothing_age)
{
    compaction = (struct compaction){.target_offset = 300, .checkpoints = {{100, 0}}, .checkpoint_count = 1};
    config.delete_retention_ms = 0;
    config.max_compaction_lag_ms = 1;
    input.cleaned_by_all = 300;
    input.now_ms = -1;
    assert_false(policy_decide(&input, &(struct batch_compact){0}));
}

TEST(test_state_after_loss_of_records_ends_with_log)
{
    compaction = (struct compaction){400, 100, {{200, 5}, {300, 6}}, 2, 0};
    compaction_truncate(&compaction, 250);
    assert_int_equal(compaction.target_offset, 250);
    assert_int_equal(compaction_checkpoint_offset(&compaction), 200);
    compaction_truncate(&compaction, 50);
    assert_int_equal(compaction_checkpoint_offset(&compaction), 50);
}

TEST(test_invalid_state_or_command_is_rejected)
{
    struct compaction_encoder encoder;
    const struct compaction invalid[] = {{.target_offset = 1, .horizon_offset = 2},
                                         {9, 0, {{5, 0}, {4, 0}}, 2, 1}};
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(compaction_decode(&compaction, compaction_encode(&invalid[i], &encoder)),
                         ERR_CORRUPT);

    const struct batch_compact commands[] = {
        {9, 8, 7, 6, 1}, {10, 0, 0, 0, 1}, {5, 6, 0, 0, 1}, {5, 0, 6, 0, 1}, {5, -1, 0, 0, 1}};
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        struct bytes batch = {0};
        struct batch_control control;
        batch_compact_encode(&batch, 1, 1, 9, &commands[i]);
        assert_int_equal(batch.size, BATCH_COMPACT_SIZE);
        assert_int_equal(batch_control_decode(batch.data, batch.size, &control), i == 0 ? 0 : ERR_CORRUPT);
        assert_memory_equal(&control.compact, &commands[i], sizeof commands[i]);
        bytes_close(&batch);
    }
}

TEST(test_horizon_and_checkpoints_start_over_after_a_restore)
{
    enum { TERM = 7, RESTORED_TERM = TERM + RAFT_GROUP_TAKEOVER_TERM_GAP };
    struct compaction_encoder encoder;
    compaction_apply(&compaction, &(struct batch_compact){300, 100, 200, HOUR, TERM});
    assert_int_equal(compaction_decode(&compaction, compaction_encode(&compaction, &encoder)), 0);
    assert_int_equal(compaction_in_term(&compaction, RESTORED_TERM - 1).horizon_offset, 100);
    assert_int_equal(compaction_in_term(&compaction, RESTORED_TERM).horizon_offset, 0);

    compaction_apply(&compaction, &(struct batch_compact){300, 0, 150, DAY, RESTORED_TERM});
    compaction = compaction_in_term(&compaction, RESTORED_TERM);
    assert_int_equal(compaction.target_offset, 300);
    assert_int_equal(compaction.horizon_offset, 0);
    assert_int_equal(compaction.checkpoint_count, 1);
    assert_int_equal(compaction.checkpoints[0].time_ms, DAY);
}
