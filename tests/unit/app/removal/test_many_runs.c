/* Tests the pacing and the limit of a topic that has many runs of removed records. */
#include "node/queue/stream/stream_call.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/removal/fixture.h"

static bool alerts_name_the_partition(void)
{
    CALL("listAlerts", "{}");
    char *text = json_dumps(result, 0);
    bool is_named = strstr(text, "topic_fragmented") != NULL && strstr(text, "t/0") != NULL;
    free(text);
    return is_named;
}

/* The test raises only the count, because millions of runs would take long. */
static void test_alert_precedes_the_limit_of_runs(void **state)
{
    (void)state;
    enum { HALF = 2 * 1024 * 1024 };
    open_topic(13, SMALL_SEGMENTS);
    write_batches(1);
    struct partition *p = replica(leader());
    p->removals.state.removed.runs = HALF - 1;
    run(7000);
    assert_false(alerts_name_the_partition());
    p->removals.state.removed.runs = HALF;
    run(7000);
    assert_true(alerts_name_the_partition());
    assert_int_equal(removals_admit(p, &(struct produce_req){0}), 0);
    p->removals.state.removed.runs = 2 * HALF;
    assert_int_equal(removals_admit(p, &(struct produce_req){0}), ERR_OVERLOADED);
    p->removals.state.removed.runs = 0;
    run(20000);
    assert_false(alerts_name_the_partition());
    close_cluster();
}

#define INDEXED "'retention.messages': '1000000'"

static struct {
    struct partition_observer observer;
    uint64_t iteration_ns;
    unsigned count, peak;
} gaps;

static void count_gap(struct partition_observer *o, int64_t first, int64_t end)
{
    (void)o, (void)first, (void)end;
    uint64_t now_ns = env_now_ns(local_nodes_env(&cluster, leader()));
    gaps.count = now_ns == gaps.iteration_ns ? gaps.count + 1 : 1;
    gaps.iteration_ns = now_ns;
    gaps.peak = gaps.count > gaps.peak ? gaps.count : gaps.peak;
}

/* Removes every second record, and then counts the runs that each loop iteration removes. */
static void fragment(void)
{
    value_size = 1;
    write_batches(OFFSETS / BATCH_RECORDS * 3 / 4);
    for (int64_t offset = 1; offset < end_offset(); offset += 2)
        assert_int_equal(partition_remove(replica(leader()), offset, offset + 1), 0);
    run(1000);
    memset(&gaps, 0, sizeof gaps);
    gaps.observer.removing = count_gap;
    partition_observe(replica(leader()), &gaps.observer);
}

static void assert_emptied_in_slices(void)
{
    partition_unobserve(&gaps.observer);
    assert_int_equal(partition_first_offset(replica(leader())), end_offset());
    assert_in_range(gaps.peak, 1, 3000);
}

static void on_called(struct stream_call *call, int status, const struct stream_result *found)
{
    (void)found;
    *(int *)call->data = status;
}

static int call_stream(enum stream_action action, int64_t offset)
{
    int status = PENDING;
    struct stream_call call = {.data = &status};
    const struct stream_request request = {.action = action, .offset = offset, .end_offset = INT64_MAX};
    assert_int_equal(stream_call_start(replica(leader()), &call, &request, on_called), 0);
    WAIT_UNTIL(status != PENDING);
    return status;
}

static void test_purge_across_many_runs_is_paced(void **state)
{
    (void)state;
    open_topic(15, INDEXED);
    fragment();
    assert_int_equal(call_stream(STREAM_PURGE, 0), 0);
    assert_emptied_in_slices();
    close_cluster();
}

static void test_loss_of_interest_across_many_runs_is_paced(void **state)
{
    (void)state;
    open_topic(16, "'retention.policy': 'interest'");
    attach("all", ALL);
    fragment();
    CALL("deleteQueue", "{'queue': 'all'}");
    run(1000);
    assert_emptied_in_slices();
    close_cluster();
}

/* These tests raise only the count too. */
enum { TOO_MANY_RUNS = 5 * 1024 * 1024 };

static void add_runs(int64_t count)
{
    replica(leader())->removals.state.removed.runs += (uint64_t)count;
}

static void test_full_set_rejects_only_a_delete_that_adds_a_run(void **state)
{
    (void)state;
    open_topic(17, INDEXED);
    write_batches(1);
    assert_int_equal(call_stream(STREAM_DELETE, 5), 0);
    add_runs(TOO_MANY_RUNS);
    assert_int_equal(call_stream(STREAM_DELETE, 2), ERR_OVERLOADED);
    assert_int_equal(call_stream(STREAM_DELETE, 0), 0);
    assert_int_equal(call_stream(STREAM_DELETE, 4), 0);
    assert_int_equal(call_stream(STREAM_DELETE, 6), 0);
    assert_kept(".xxx...xxx");
    assert_int_equal(call_stream(STREAM_PURGE, 0), 0);
    assert_kept("..........");
    add_runs(-TOO_MANY_RUNS);
    close_cluster();
}

static void test_full_set_delays_deliveries_of_a_work_queue_that_add_a_run(void **state)
{
    (void)state;
    open_topic(18, "'retention.policy': 'workqueue'");
    write_batches(1);
    attach("even", EVEN);
    attach("odd", ODD);
    add_runs(TOO_MANY_RUNS);
    consume("even", 0, "done");
    assert_int_equal(receive("even"), -1);
    consume("odd", 1, "done");
    consume("even", 2, "done");
    add_runs(-TOO_MANY_RUNS);
    consume("even", 4, "done");
    assert_kept("...x.xxxxx");
    close_cluster();
}

static void test_full_set_delays_removals_for_lack_of_interest(void **state)
{
    (void)state;
    open_topic(19, "'retention.policy': 'interest'");
    attach("even", EVEN);
    attach("odd", ODD);
    write_batches(1);
    add_runs(TOO_MANY_RUNS);
    consume("even", 0, "done");
    consume("even", 2, "done");
    assert_kept(".xxxxxxxxx");
    add_runs(-TOO_MANY_RUNS);
    run(2000);
    assert_kept(".x.xxxxxxx");
    close_cluster();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_alert_precedes_the_limit_of_runs),
        cmocka_unit_test(test_purge_across_many_runs_is_paced),
        cmocka_unit_test(test_loss_of_interest_across_many_runs_is_paced),
        cmocka_unit_test(test_full_set_rejects_only_a_delete_that_adds_a_run),
        cmocka_unit_test(test_full_set_delays_deliveries_of_a_work_queue_that_add_a_run),
        cmocka_unit_test(test_full_set_delays_removals_for_lack_of_interest),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
