/* Tests the pacing and the limit of a topic that has many runs of removed records. */
#include "node/env/limit_usage.h"
#include "node/queue/stream/stream_call.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/removal/fixture.h"

TEST(test_limit_of_runs_is_reported_and_rejects_batches)
{
    struct produce_req req = {0};
    open_topic(13, SMALL_SEGMENTS);
    write_batches(1);
    struct env *env = local_nodes_env(&cluster, leader());
    limit_override(env, LIMIT_REMOVED_RUNS, 2);
    remove_range(1, 2);
    remove_range(3, 4);
    assert_int_equal(limit_used(env, LIMIT_REMOVED_RUNS), 2);
    assert_int_equal(removals_admit(replica(leader()), &req), ERR_LIMIT_REACHED);
    assert_non_null(strstr(req.message, "removed_runs"));
    remove_range(2, 3);
    assert_int_equal(removals_admit(replica(leader()), &req), 0);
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

TEST(test_purge_across_many_runs_is_paced)
{
    open_topic(15, INDEXED);
    fragment();
    assert_int_equal(call_stream(STREAM_PURGE, 0), 0);
    assert_emptied_in_slices();
    close_cluster();
}

TEST(test_loss_of_interest_across_many_runs_is_paced)
{
    open_topic(16, "'retention.policy': 'interest'");
    attach("all", ALL);
    fragment();
    CALL("deleteQueue", "{'queue': 'all'}");
    run(1000);
    assert_emptied_in_slices();
    close_cluster();
}

/* These tests raise only the count, because millions of runs would take long. */
enum { TOO_MANY_RUNS = 80 * 1024 * 1024 };

static void add_runs(int64_t count)
{
    replica(leader())->removals.state.removed.runs += (uint64_t)count;
}

TEST(test_full_set_rejects_only_a_delete_that_adds_a_run)
{
    open_topic(17, INDEXED);
    write_batches(1);
    assert_int_equal(call_stream(STREAM_DELETE, 5), 0);
    add_runs(TOO_MANY_RUNS);
    assert_int_equal(call_stream(STREAM_DELETE, 2), ERR_LIMIT_REACHED);
    assert_int_equal(call_stream(STREAM_DELETE, 0), 0);
    assert_int_equal(call_stream(STREAM_DELETE, 4), 0);
    assert_int_equal(call_stream(STREAM_DELETE, 6), 0);
    assert_kept(".xxx...xxx");
    assert_int_equal(call_stream(STREAM_PURGE, 0), 0);
    assert_kept("..........");
    add_runs(-TOO_MANY_RUNS);
    close_cluster();
}

TEST(test_full_set_delays_deliveries_of_a_work_queue_that_add_a_run)
{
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

TEST(test_full_set_delays_removals_for_lack_of_interest)
{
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

TEST(test_reclaim_spares_segments_with_few_newly_removed_records)
{
    open_topic(9, "'segment.bytes': '1000000'");
    value_size = LARGE_VALUE;
    write_batches(6); /* The segments begin at 0, 20, 30 and 50. */
    remove_range(1, 2);
    remove_range(21, 25);
    remove_with(partition_erase, 31, 32);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 1);
    remove_range(25, 26);
    remove_range(12, 16);
    remove_with(partition_erase, 32, 33);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 1);
    pass_a_week();
    remove_with(partition_erase, 33, 34);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 0);
    close_cluster();
}

TEST(test_pending_erasure_survives_a_restore_and_a_trim)
{
    open_topic(9, "'segment.bytes': '1000000'");
    value_size = LARGE_VALUE;
    write_batches(6);
    struct partition *p = replica((leader() + 1) % NODES);
    const uint64_t bytes = log_size_bytes(partition_storage(p));
    remove_with(partition_erase, 1, 2);
    WAIT_UNTIL(p->removals.erasable.runs > 0);
    removals_note_restore(p);
    p->removals.reclaim_index = UINT64_MAX; /* As if the cleaner were busy until the next command. */
    CALL("trimTopic", "{'topic': 't', 'partition': 0, 'offset': 5}");
    remove_with(partition_erase, 31, 32);
    run(10000);
    assert_in_range(bytes - log_size_bytes(partition_storage(p)), 3 * LARGE_VALUE / 2, 3 * LARGE_VALUE);
    close_cluster();
}

TEST(test_pending_erasure_survives_a_trim_and_then_a_restore)
{
    open_topic(9, "'segment.bytes': '1000000'");
    value_size = LARGE_VALUE;
    write_batches(6);
    struct partition *p = replica((leader() + 1) % NODES);
    const uint64_t bytes = log_size_bytes(partition_storage(p));
    remove_with(partition_erase, 0, 1);
    WAIT_UNTIL(p->removals.erasable.runs > 0);
    offset_set_clear(&p->removals.reclaimable); /* As if the cleaner were busy until the restart. */
    CALL("trimTopic", "{'topic': 't', 'partition': 0, 'offset': 5}");
    run(3000);
    assert_true(!partition_has_removals(p) && log_size_bytes(partition_storage(p)) >= bytes);
    removals_note_restore(p);
    run(10000);
    assert_in_range(bytes - log_size_bytes(partition_storage(p)), LARGE_VALUE / 2, LARGE_VALUE + 100);
    close_cluster();
}

TEST(test_idle_topic_frees_spared_records_after_a_week)
{
    open_topic(9, "'segment.bytes': '1000000'");
    value_size = LARGE_VALUE;
    write_batches(6);
    remove_range(1, 2);
    remove_with(partition_erase, 31, 32);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 1);
    pass_a_week();
    replica(leader())->removals.reclaim_ns -= UINT64_C(7) * 24 * 3600 * NS_PER_S;
    run(5000);
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(count_differences(node, true), 0);
    close_cluster();
}

static void on_proposed(struct proposal *proposal, int status)
{
    (void)proposal;
    assert_int_equal(status, 0);
}

TEST(test_queue_that_lists_its_subjects_counts_unreadable_records)
{
    open_topic(22, INDEXED);
    write_batches(2);
    unsigned char bytes[BATCH_HEADER_SIZE + 40];
    memset(bytes, 0xff, sizeof bytes);
    batch_seal(
        bytes,
        &(struct batch_header){
            .size = sizeof bytes, .magic = 2, .last_offset_delta = 2, .producer_id = -1, .record_count = 3});
    struct slice batch = slice_copy(bytes, sizeof bytes);
    struct proposal proposal = {0};
    assert_int_equal(raft_group_propose(replica(leader())->group, &proposal, &batch, on_proposed), 0);
    run(1000);
    slice_unref(&batch);
    write_batches(2);
    attach("q", "'subjects': 'other'");
    assert_int_equal(receive("q"), -1);
    run(1000);
    assert_int_equal(figure("q", "ready"), 0);
    char *text = json_dumps(result, 0);
    if (strstr(text, "\"unreadable\": 3") == NULL)
        fail_msg("%s", text);
    free(text);
    close_cluster();
}

TEST(test_unused_queues_cost_a_removal_nothing_and_catch_up)
{
    open_topic(21, SMALL_SEGMENTS);
    write_batches(1);
    for (char name[] = "a"; name[0] <= 'z'; name[0]++)
        attach(name, "'count-backlog': 'true', 'expires': '10s'");
    run(3000);
    write_batches(1);
    const uint64_t bytes = log_size_bytes(partition_storage(replica(leader())));
    remove_range(0, 3);
    run(100);
    assert_in_range(log_size_bytes(partition_storage(replica(leader()))) - bytes, 1, 300);
    assert_int_equal(figure("a", "ready"), 17);
    assert_int_equal(receive("b"), 3);
    run(9000);
    CALL("listQueues", "{}");
    char *text = json_dumps(result, 0);
    assert_true(strstr(text, "\"b\"") != NULL && strstr(text, "\"z\"") == NULL);
    free(text);
    close_cluster();
}
