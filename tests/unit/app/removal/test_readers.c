/* Tests what readers see of removed records, and what stays on the disks. */
#include "node/env/env_ops.h"
#include "node/service/data/positions.h"
#include "proto/queue/message.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/removal/fixture.h"

static void on_listed(struct list_offset_req *req, int status)
{
    *(int *)req->data = status;
}

static int64_t list_offset(int64_t target)
{
    int status = PENDING;
    struct list_offset_req req = {.data = &status};
    partition_list_offset(replica(leader()), &req, target, on_listed);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    return req.offset;
}

TEST(test_readers_skip_removed_start_middle_and_end)
{
    open_topic(1, SMALL_SEGMENTS);
    write_batches(5);
    remove_range(0, 3);
    remove_range(12, 14);
    remove_range(19, 31);
    remove_range(37, 50);
    assert_readers_match();
    assert_int_equal(list_offset(OFFSET_START), 3);
    assert_int_equal(list_offset(first_ms + 12), 14);
    assert_int_equal(list_offset(first_ms + 19), 31);
    assert_int_equal(list_offset(first_ms + 37), -1);
    assert_int_equal(list_offset(OFFSET_MAX_TIMESTAMP), 36);
    CALL("readRecords", "{'topic': 't', 'partition': 0}");
    assert_int_equal(json_array_size(json_object_get(result, "records")), 20);
    assert_int_not_equal(count_differences(leader(), true), 0);

    remove_with(partition_erase, 5, 6);
    run(4000);
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(count_differences(node, true), 0);
    assert_readers_match();
    assert_int_equal(local_nodes_metric(&cluster, leader(), "flotilla_cleaner_removed_runs"), 5);
    fail_over();
    int64_t mark;
    memcpy(&mark, partition_removal_mark(replica(leader()), REMOVALS_COMMITTED)->bytes, sizeof mark);
    assert_int_equal(mark, 6);
    close_cluster();
}

TEST(test_sabotages_reveal_removed_records)
{
    open_topic(1, SMALL_SEGMENTS);
    write_batches(2);
    unsigned node = (leader() + 1) % NODES;
    local_nodes_env(&cluster, node)->sabotage = SABOTAGE_REMOVALS_FORGOTTEN;
    local_nodes_env(&cluster, leader())->sabotage = SABOTAGE_REMOVED_SERVED;
    remove_range(4, 6);
    assert_int_equal(count_differences(leader(), false), 2);
    write_batches(100);
    run(3000);
    crash(node);
    restart(node, false);
    assert_int_equal(count_differences(node, false), 2);
    close_cluster();
}

TEST(test_replicas_match_model_after_crashes_and_wipes)
{
    uint64_t seeds = getenv("SEEDS") != NULL ? strtoull(getenv("SEEDS"), NULL, 10) : 3;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        print_message("seed %llu\n", (unsigned long long)seed);
        open_topic(seed, SMALL_SEGMENTS);
        write_batches(20);
        for (unsigned fault = 0; fault < 6; fault++) {
            unsigned node = (unsigned)random_below(NODES);
            remove_randomly(12);
            run((uint64_t)random_below(2000));
            crash(node);
            write_batches((unsigned)random_below(20));
            remove_randomly(20);
            remove_with(partition_erase, 0, 1 + random_below(end_offset() / 4));
            run((uint64_t)random_below(4000));
            restart(node, random_below(3) == 0);
            assert_readers_match();
        }
        pass_a_week();
        remove_with(partition_erase, 0, 1);
        run(5000);
        for (unsigned node = 0; node < NODES; node++)
            assert_int_equal(count_differences(node, true), 0);
        close_cluster();
    }
}

/* The first record is never overwritten, so the log start offset cannot move. */
TEST(test_overwritten_bucket_stays_small_while_a_replica_is_down)
{
    open_topic(2, SMALL_SEGMENTS);
    write_batches(1);
    unsigned away = (leader() + 1) % NODES;
    crash(away);
    for (unsigned round = 0; round < 40; round++) {
        write_batches(10);
        remove_range(1, end_offset() - 5);
        run(250);
    }
    run(4000);
    assert_in_range(log_size_bytes(partition_storage(replica(leader()))), 0, 100000);
    restart(away, false);
    assert_readers_match();
    run(3000);
    assert_in_range(log_size_bytes(partition_storage(replica(away))), 0, 100000);
    close_cluster();
}

TEST(test_erasure_does_not_read_other_large_segments)
{
    open_topic(9, "'segment.bytes': '5000000'");
    value_size = LARGE_VALUE;
    write_batches(15);
    remove_with(partition_erase, 121, 122);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 0);
    assert_in_range(local_nodes_metric(&cluster, leader(), "flotilla_cleaner_read_bytes_total"), 4000000,
                    5000000);
    close_cluster();
}

static bool is_duplicate(const char *id)
{
    static struct test_publisher p;
    struct visitor visitor;
    struct record_header header = {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), (const void *)id, strlen(id)};
    visitor_init(&visitor, &cluster, leader(), NULL);
    test_publisher_open(&p, &visitor, (struct publisher_options){0});
    test_publish_one(&p, (struct publication){.routing_key = "",
                                              .record = {.headers = &header, .header_count = 1},
                                              .topic = {.name = "t"}});
    test_publisher_confirm(&p);
    publisher_destroy(p.publisher);
    return p.is_duplicate[0];
}

TEST(test_wiped_replica_that_leads_knows_the_ids_of_erased_records)
{
    open_topic(3, SMALL_SEGMENTS ", 'dedup.window.ms': '600000'");
    assert_false(is_duplicate("a"));
    write_batches(60);
    remove_with(partition_erase, 0, end_offset());
    WAIT_UNTIL(log_size_bytes(partition_storage(replica(leader()))) <= 4096);
    for (unsigned node = 0; node < NODES; node++) {
        crash(node);
        run(3000);
        restart(node, true);
    }
    assert_true(is_duplicate("a"));
    assert_false(is_duplicate("b"));
    close_cluster();
}

static void on_epoch_found(struct epoch_end_call *call, int status)
{
    *(int *)call->data = status;
}

/* A lower result would tell a consumer that has read the removed records that the log was truncated. */
TEST(test_epoch_ends_after_the_gap_of_its_removed_records)
{
    open_topic(4, SMALL_SEGMENTS);
    write_batches(10);
    int status = PENDING;
    struct epoch_end_call call = {.data = &status,
                                  .wanted_epoch = (int32_t)partition_leader_term(replica(leader()))};
    fail_over();
    write_batches(1);
    remove_with(partition_erase, 10, 100);
    run(4000);
    struct visitor visitor;
    visitor_init(&visitor, &cluster, leader(), NULL);
    partition_call_init(&call.partition, partition_id_of(topic_id, 0));
    service_find_epoch_end(&visitor.session, &call, on_epoch_found);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    assert_int_equal(call.end_offset, 100);
    close_cluster();
}

TEST(test_wiped_replica_is_repaired_from_reclaimed_segments_and_leads)
{
    open_topic(20, SMALL_SEGMENTS);
    write_batches(100);
    remove_randomly(20);
    remove_with(partition_erase, 5, 700);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 0);
    for (unsigned node = 0; node < NODES; node++) { /* In the end, only repaired copies are left. */
        crash(node);
        run(3000);
        restart(node, true);
        run(3000);
    }
    assert_readers_match();
    for (unsigned node = 0; node < NODES; node++) {
        assert_int_equal(count_differences(node, true), 0);
        assert_true(partition_is_removed(replica(node), REMOVALS_COMMITTED, 699));
    }
    close_cluster();
}
