/* Tests catch-up from segment files. A follower is down for so long that the leader no longer has the missing
 * entries in memory. */
#include "tests/cluster/support/corruption.h"
#include "tests/cluster/support/harness.h"

#include <signal.h>
#include <string.h>

#include "tests/runner/c_test.h"

static const char *const small_memory[] = {"--memory-bytes=64MiB", "--retention-check=100ms"};

static int64_t start_offset(struct scenario *s)
{
    const struct flotilla_topic_info *info = NULL;
    if (flotilla_topic_describe(s->client, s->topic, 5000, &info, NULL, 0) != 0) {
        return -1;
    }
    int64_t offset = info->partitions[0]->log_start_offset;
    flotilla_result_free(info);
    return offset;
}

static bool start_offset_advanced(void *data)
{
    return start_offset(data) > 0;
}

/* Reads all records that retention has kept, and checks that their offsets are contiguous and that there are
 * at least `at_least` of them. */
static void read_retained_records(struct scenario *s, uint64_t at_least)
{
    struct flotilla_consumer *consumer = NULL;
    char error[512] = "";
    uint64_t records = 0, began = cli_now_ns();
    int64_t next = -1, end = (int64_t)s->workload.count;
    assert_int_equal(flotilla_consumer_create(&consumer, s->client, NULL, error, sizeof(error)), 0);
    assert_int_equal(
        flotilla_consumer_subscribe(consumer, s->topic, 0, FLOTILLA_START_BEGINNING, 0, error, sizeof(error)),
        0);
    while (next < end && cli_now_ns() - began < 20000000000u) {
        struct flotilla_batch *batch;
        int status = flotilla_consumer_poll(consumer, 50, &batch, error, sizeof(error));
        const struct flotilla_record *record;
        if (status == FLOTILLA_ERR_TIMED_OUT) {
            continue;
        }
        if (status != 0) {
            fail_msg("%s", error);
        }
        while ((record = flotilla_batch_next(batch)) != NULL) {
            assert_true(next == -1 || record->offset == next);
            next = record->offset + 1;
            records++;
        }
        flotilla_batch_release(batch);
    }
    flotilla_consumer_destroy(consumer);
    assert_int_equal(next, end);
    assert_true(records >= at_least);
}

static void run_absence(const char *topic, bool with_retention)
{
    static const char *const config[] = {"segment.bytes", "262144", "retention.bytes", "1048576"};
    struct scenario_options options = {.topic = topic,
                                       .partitions = 1,
                                       .count = 40000,
                                       .rate = 8000,
                                       .config = config,
                                       .config_count = with_retention ? 2 : 1,
                                       .node_options = small_memory,
                                       .node_option_count = 2};
    struct scenario *s = scenario_start_with(&options);
    scenario_wait_acknowledged(s, 3000);
    unsigned node = scenario_preferred_leader(s);
    scenario_kill(s, node);
    scenario_wait_acknowledged(s, 30000);
    if (with_retention) {
        wait_until(start_offset_advanced, s, 20000, "retention deletes the oldest segments");
        assert_true(start_offset(s) > 3000);
    }
    long from = scenario_log_size(s, node);
    scenario_restart_node(s, node);
    scenario_wait_log(s, node, from, "catch-up done");
    /* The counter restarts with the node. */
    assert_true(scenario_metric(s, node, "flotilla_raft_catchups_total") >= 1);
    /* Retention leaves about 1 MiB to fetch. */
    assert_true(scenario_metric(s, node, "flotilla_raft_catchup_bytes_total") > 1 << 19);
    scenario_wait_leader(s, node);
    scenario_verify(s);
    if (with_retention) {
        read_retained_records(s, 2000);
    } else {
        scenario_audit(s);
    }
    scenario_end(s);
}

TEST(test_follower_catches_up_after_long_absence)
{
    run_absence("away", false);
}

TEST(test_follower_behind_log_start_catches_up)
{
    run_absence("away-too-long", true);
}

/* Kills the catching-up follower and its leader alternately, at random moments during the catch-up. */
TEST(test_catchup_completes_despite_repeated_kills)
{
    static const char *const config[] = {"segment.bytes", "262144"};
    static const char *const throttled[] = {"--memory-bytes=64MiB", "--throttle-max-bytes-per-second=1MiB"};
    struct scenario_options options = {.topic = "interrupted",
                                       .partitions = 1,
                                       .count = SCENARIO_ENDLESS,
                                       .rate = 5000,
                                       .config = config,
                                       .config_count = 1,
                                       .node_options = throttled,
                                       .node_option_count = 2};
    struct scenario *s = scenario_start_with(&options);
    scenario_wait_acknowledged(s, 1000);
    unsigned node = scenario_preferred_leader(s);
    scenario_kill(s, node);
    scenario_wait_acknowledged(s, 20000);
    for (unsigned round = 0; round < 4; round++) {
        long from = scenario_log_size(s, node);
        scenario_start_node(s, node);
        scenario_wait_log(s, node, from, "catch-up from files");
        cli_sleep_ms((int64_t)scenario_random(s, 700)); /* The sleep randomizes the moment of the kill. */
        unsigned victim = round % 2 == 0 ? node : scenario_leader(s, 0);
        scenario_kill(s, victim);
        if (victim != node) {
            scenario_start_node(s, victim);
            scenario_kill(s, node);
        }
    }
    scenario_restart_node(s, node);
    scenario_end_load(s);
    scenario_verify(s);
    scenario_wait_leader(s, node);
    scenario_audit(s);
    scenario_end(s);
}
