/* Tests how the reconciler starts, erases and reopens replicas, and when a node reports that it is ready. */
#include "tests/unit/cluster/fixture.h"

#include "proto/error.h"
#include <string.h>

TEST_FIXTURE(fixture_open, fixture_close);

TEST(test_replica_starts_are_limited_and_failures_are_retried)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[0];
    n->hold_starts = true;
    struct operation o = {0};
    o.op.timeout_ms = 500;
    cluster_create_topic(cluster_of(f, 2), &o.op, "many", 300, 3, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    fake_world_run(&f->world, 1000);
    assert_int_equal(n->held_count, 256);
    char reason[128];
    /* New replicas do not affect readiness while they start. */
    assert_true(cluster_ready(n->cluster, reason, sizeof reason));
    n->hold_starts = false;
    n->fail_starts = 3;
    for (unsigned i = 0; i < 256; i++) {
        cluster_replica_started(n->cluster, n->held[i], 0);
    }
    fake_world_run(&f->world, 1000);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS + 297);
    assert_false(cluster_ready(n->cluster, reason, sizeof reason));
    assert_non_null(strstr(reason, "3 of 304 replicas failed"));
    fake_world_run(&f->world, 6000);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS + 300);
    assert_true(cluster_ready(n->cluster, reason, sizeof reason));
}

static bool is_ready(struct fixture *f, uint32_t id, const char *reason_unless)
{
    char reason[128] = "";
    bool ready = cluster_ready(cluster_of(f, id), reason, sizeof reason);
    assert_true(ready || strstr(reason, reason_unless) != NULL);
    return ready;
}

TEST(test_node_stays_ready_during_leader_changes)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 6, 3), 0);
    RUN_UNTIL(f, all_ready(f));
    f->world.electing_node = 1; /* Node 1 knows no leader for its partitions or for the metadata log. */
    fake_world_elect(&f->world, METADATA_GROUP_ID, 0);
    fake_world_run(&f->world, 1000);
    assert_true(is_ready(f, 1, "?"));
    fake_world_elect(&f->world, METADATA_GROUP_ID, 3);
    fake_world_run(&f->world, 5000);
    assert_true(is_ready(f, 1, "?"));
    f->world.catching_up_node = 1;
    assert_false(is_ready(f, 1, "catching up"));
    f->world.catching_up_node = 0;
    /* The replicas must confirm that they have caught up again. */
    assert_false(is_ready(f, 1, "catching up"));
    f->world.electing_node = 0;
    assert_true(is_ready(f, 1, "?"));
}

/* Creating a topic must not make a node unready. */
TEST(test_new_replicas_affect_readiness_only_after_catching_up)
{
    struct fixture *f = *state;
    assert_true(is_ready(f, 1, "?"));
    f->world.electing_node = 1;
    assert_int_equal(create_on(f, 2, "t", 6, 3), 0);
    RUN_UNTIL(f, f->nodes[0].running_count == OFFSETS_PARTITIONS + 6);
    assert_true(is_ready(f, 1, "?"));
    f->world.electing_node = 0;
    assert_true(is_ready(f, 1, "?"));
    f->world.catching_up_node = 1;
    assert_false(is_ready(f, 1, "10 of 10 replicas are catching up"));
    f->world.catching_up_node = 0;
    assert_true(is_ready(f, 1, "?"));
}

TEST(test_node_is_not_ready_after_losing_majority)
{
    struct fixture *f = *state;
    assert_true(is_ready(f, 1, "?"));
    fake_world_elect(&f->world, METADATA_GROUP_ID, 0);
    fake_world_run(&f->world, 4000);
    assert_false(is_ready(f, 1, "no controller"));
    f->world.electing_node = 1;
    fake_world_elect(&f->world, METADATA_GROUP_ID, 2);
    fake_world_run(&f->world, 100);
    assert_false(is_ready(f, 1, "catching up")); /* The node cannot know which entries it missed. */
    f->world.electing_node = 0;
    assert_true(is_ready(f, 1, "?"));
}

/* A surviving log can name a learner whose move the recovered metadata has lost. */
TEST(test_forced_recovery_stops_waiting_for_a_connected_node_without_a_replica)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "t", 1, 1), 0);
    const struct cluster *c = cluster_of(f, 1);
    const struct partition_meta p = metadata_topic(cluster_metadata(c), "t")->partitions[0];
    uint32_t other = p.replicas[0] == 3 ? 2 : 3;
    fake_world_run(&f->world, 6000);
    assert_true(cluster_replica_has_moved_away(c, p.raft_group_id, other));
    assert_false(cluster_replica_has_moved_away(c, p.raft_group_id, p.replicas[0]));
    fake_world_set_up(&f->world, other, false);
    assert_false(cluster_replica_has_moved_away(c, p.raft_group_id, other));
}

/* A failed replica is closed and reopened without being erased, unless its topic is deleted in the
 * meantime. */
TEST(test_corrupt_replica_is_reopened)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[0];
    struct operation o = {0};
    cluster_create_topic(cluster_of(f, 2), &o.op, "t", 3, 3, NULL, 0, on_done);
    RUN_UNTIL(f, o.is_done);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 3);
    uint64_t raft_group_id = n->running[n->running_count - 1].raft_group_id;
    cluster_replica_failed(n->cluster, raft_group_id);
    cluster_replica_failed(n->cluster, raft_group_id);
    RUN_UNTIL(f, find_running(n, raft_group_id) == NULL);
    RUN_UNTIL(f, find_running(n, raft_group_id) != NULL);
    assert_int_equal(n->erased_count, 0);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS + 3);

    cluster_replica_failed(n->cluster, raft_group_id);
    RUN_UNTIL(f, find_running(n, raft_group_id) == NULL);
    o = (struct operation){0};
    cluster_delete_topic(cluster_of(f, 2), &o.op, "t", on_done);
    RUN_UNTIL(f, o.is_done);
    RUN_UNTIL(f, n->erased_count == 3);
    fake_world_run(&f->world, 6000);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS);
}

TEST(test_replica_deleted_during_failed_start_is_erased)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[0];
    struct operation o[2] = {0};
    n->hold_starts = true;
    cluster_create_topic(cluster_of(f, 2), &o[0].op, "t", 1, 3, NULL, 0, on_done);
    RUN_UNTIL(f, n->held_count == 1);
    cluster_delete_topic(cluster_of(f, 2), &o[1].op, "t", on_done);
    RUN_UNTIL(f, o[1].is_done && topic_on(f, 1, "t") == NULL);
    fake_world_run(&f->world, 10);
    cluster_replica_started(n->cluster, n->held[0], ERR_IO);
    fake_world_run(&f->world, 10000);
    assert_true(was_erased(n, n->held[0]));
}

/* While the metadata is being reloaded, missing topics must not be treated as deleted. */
TEST(test_metadata_reload_erases_no_replica)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[2];
    assert_int_equal(create_on(f, 1, "t", 3, 3), 0);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 3);
    f->world.held_node = 3;
    fake_world_reload(&f->world, 3);
    fake_world_run(&f->world, 2000);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS + 3);
    f->world.held_node = 0;
    fake_world_commit(&f->world);
    fake_world_run(&f->world, 2000);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS + 3);
    assert_int_equal(n->erased_count, 0);
    assert_int_equal(create_on(f, 1, "later", 1, 3), 0);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 4);
}

/* Replicas of partitions that existed before the node rejoined are marked as wiped, because the old disk may
 * have held them. Newer partitions and single-replica partitions are not marked. The fake journal starts
 * empty, like a new disk. */
TEST(test_replicas_on_replaced_disk_are_marked_wiped_before_start)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[2];
    const struct consensus *node = fake_node(&f->world, 3);
    f->world.wiped_node = 3;
    struct operation o[2] = {0};
    cluster_create_topic(cluster_of(f, 2), &o[0].op, "early", 3, 3, NULL, 0, on_done);
    cluster_create_topic(cluster_of(f, 2), &o[1].op, "single", 3, 1, NULL, 0, on_done);
    RUN_UNTIL(f, o[0].is_done && o[1].is_done);
    RUN_UNTIL(f, topic_on(f, 3, "single") != NULL);
    fake_world_run(&f->world, 2000);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS);
    assert_int_equal(node->wiped_count, 0);
    fake_world_join(&f->world);
    assert_int_equal(node->wiped_count, OFFSETS_PARTITIONS + 3);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 4);
    assert_int_equal(create_on(f, 1, "late", 2, 3), 0);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 6);
    assert_int_equal(node->wiped_count, OFFSETS_PARTITIONS + 3);
}

/* The backoff grows with each failure, but the reconciler never stops retrying. */
TEST(test_repeatedly_failing_replica_is_reopened_with_backoff)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[0];
    uint64_t raft_group_id = n->running[0].raft_group_id;
    unsigned times = 0;
    uint64_t end = f->world.env.now_ns + UINT64_C(300) * 1000 * 1000 * 1000;
    while (f->world.env.now_ns < end) {
        if (find_running(n, raft_group_id) != NULL) {
            cluster_replica_failed(n->cluster, raft_group_id);
            times++;
        }
        fake_world_step(&f->world);
    }
    assert_in_range(times, 10, 40); /* The backoff grows from half a second to one minute. */
    RUN_UNTIL(f, find_running(n, raft_group_id) != NULL);
    /* After more than a minute without a failure, the backoff is reset. */
    fake_world_run(&f->world, 90000);
    cluster_replica_failed(n->cluster, raft_group_id);
    RUN_UNTIL(f, find_running(n, raft_group_id) == NULL);
    fake_world_run(&f->world, 3000);
    assert_non_null(find_running(n, raft_group_id));
}

TEST(test_corrupt_metadata_replica_is_reopened)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[2];
    assert_true(is_ready(f, 3, "?"));
    f->world.fail_opens = 2;
    fake_world_fail(&f->world, 3, ERR_CORRUPT);
    assert_false(is_ready(f, 3, "the metadata replica failed"));
    fake_world_run(&f->world, 1000);
    assert_false(is_ready(f, 3, "the metadata replica failed"));
    assert_false(cluster_metadata_current(n->cluster));
    assert_int_equal(create_on(f, 1, "meanwhile", 2, 3), 0);
    fake_world_run(&f->world, 10000);
    assert_int_equal(f->world.fail_opens, 0);
    assert_true(is_ready(f, 3, "?"));
    assert_int_equal(n->erased_count, 0);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 2);
}

TEST(test_existing_topics_stay_visible_while_metadata_reloads)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 3, "before", 1, 3), 0);
    f->world.held_node = 3;
    fake_world_reload(&f->world, 3);
    assert_non_null(topic_on(f, 3, "before"));
    f->world.held_node = 0;
    fake_world_commit(&f->world);
    assert_int_equal(create_on(f, 1, "after", 1, 3), 0);
    RUN_UNTIL(f, everywhere(f, "after"));
    assert_int_equal(metadata_version(cluster_metadata(cluster_of(f, 3))),
                     metadata_version(cluster_metadata(cluster_of(f, 1))));
}

/* A deposed controller that rolls back a change of the members is reloaded before it learns of its new role.
 */
TEST(test_metadata_of_deposed_controller_stays_current_while_it_reloads)
{
    struct fixture *f = *state;
    uint32_t controller = cluster_controller(cluster_of(f, 1));
    assert_int_equal(create_on(f, controller, "before", 1, 3), 0);
    f->world.held_node = controller;
    fake_world_reload(&f->world, controller);
    assert_non_null(topic_on(f, controller, "before"));
    f->world.held_node = 0;
    fake_world_commit(&f->world);
}

TEST(test_node_is_not_ready_while_failed_replica_closes)
{
    struct fixture *f = *state;
    assert_true(is_ready(f, 3, "?"));
    cluster_replica_failed(cluster_of(f, 3), topic_on(f, 3, OFFSETS_TOPIC)->partitions[0].raft_group_id);
    assert_false(is_ready(f, 3, "replicas failed"));
    RUN_UNTIL(f, all_ready(f));
}

/* After a failed sync, the contents of the disk are unknown, so reopening would be unsafe. */
TEST(test_metadata_replica_stays_closed_after_disk_error)
{
    struct fixture *f = *state;
    fake_world_fail(&f->world, 3, ERR_IO);
    fake_world_run(&f->world, 200000);
    assert_false(is_ready(f, 3, "the metadata replica failed"));
}

/* Each of the three nodes closes at a different step of the reopen. */
TEST(test_node_can_close_while_metadata_replica_reopens)
{
    struct fixture *f = *state;
    unsigned steps[NODES] = {1, 2, 5};
    for (unsigned i = 0; i < NODES; i++) {
        f->world.fail_opens = i;
        fake_world_fail(&f->world, i + 1, ERR_CORRUPT);
        for (unsigned k = 0; k < steps[i]; k++) {
            fake_world_step(&f->world);
        }
        close_node(f, i + 1);
    }
}

/* The node starts so that an operator can inspect it, and it recovers once space is available. */
TEST(test_node_with_full_disk_starts_and_recovers)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[2];
    close_node(f, 3);
    memset(n, 0, sizeof *n);
    f->world.fail_opens = 2;
    start_node(f, 3);
    RUN_UNTIL(f, n->is_started);
    assert_int_equal(n->start_error.code, 0);
    fake_world_run(&f->world, 100);
    assert_false(is_ready(f, 3, "the metadata replica failed"));
    RUN_UNTIL(f, all_ready(f));
    assert_int_equal(f->world.fail_opens, 0);
    assert_int_equal(n->erased_count, 0);
}

TEST(test_orphan_scan_erases_only_deleted_partitions)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "gone", 1, 3), 0);
    uint64_t deleted = topic_on(f, 1, "gone")->partitions[0].raft_group_id;
    uint64_t kept = topic_on(f, 1, OFFSETS_TOPIC)->partitions[0].raft_group_id;
    struct test_node *n = &f->nodes[0];
    close_node(f, 1);
    struct operation o = {0};
    cluster_delete_topic(cluster_of(f, 2), &o.op, "gone", on_done);
    RUN_UNTIL(f, o.is_done);
    struct consensus *node = fake_node(&f->world, 1);
    uint64_t unknown = metadata_next_group_id(cluster_metadata(cluster_of(f, 2))) + 10;
    node->disk[0] = METADATA_GROUP_ID;
    node->disk[1] = kept;
    node->disk[2] = deleted;
    node->disk[3] = unknown;
    node->disk_count = 4;
    memset(n, 0, sizeof *n);
    start_node(f, 1);
    RUN_UNTIL(f, was_erased(n, deleted));
    fake_world_run(&f->world, 2000);
    assert_int_equal(n->erased_count, 1);
}

static void assert_restarted_replicas_wait_for_controller(struct fixture *f)
{
    struct test_node *n = &f->nodes[0];
    assert_int_equal(create_on(f, 1, "t", 1, 3), 0);
    close_node(f, 1);
    fake_world_elect(&f->world, METADATA_GROUP_ID, 0);
    memset(n, 0, sizeof *n);
    start_node(f, 1);
    RUN_UNTIL(f, n->is_started && topic_on(f, 1, "t") != NULL);
    fake_world_run(&f->world, 2000);
    assert_int_equal(n->running_count, 0);
    fake_world_elect(&f->world, METADATA_GROUP_ID, 2);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 1);
}

/* Without a controller, the node cannot know whether its metadata predates a deletion that it has already
 * carried out. The fake journal has no state for any replica, as after an erasure. */
TEST(test_replica_without_local_state_waits_for_current_metadata)
{
    assert_restarted_replicas_wait_for_controller(*state);
}

/* Older metadata may name a voter that has since erased its replica, and so never responds to the survey. */
TEST(test_force_recovered_replica_waits_for_current_metadata)
{
    struct fixture *f = *state;
    fake_node(&f->world, 1)->journal_state = (struct journal_group){.term = 1, .mark = JOURNAL_MARK_RECOVER};
    assert_restarted_replicas_wait_for_controller(f);
}

/* A crash while the replica was being erased leaves its state without its files. It would continue with an
 * empty log, and report the deleted records as lost. */
TEST(test_only_replica_waits_for_current_metadata)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[0];
    assert_int_equal(create_on(f, 1, "t", 3, 1), 0);
    close_node(f, 1);
    fake_world_elect(&f->world, METADATA_GROUP_ID, 0);
    fake_node(&f->world, 1)->journal_state.term = 1;
    memset(n, 0, sizeof *n);
    start_node(f, 1);
    RUN_UNTIL(f, n->is_started && topic_on(f, 1, "t") != NULL);
    fake_world_run(&f->world, 2000);
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS);
    fake_world_elect(&f->world, METADATA_GROUP_ID, 2);
    RUN_UNTIL(f, n->running_count == OFFSETS_PARTITIONS + 1);
}

TEST(test_deleted_partition_is_removed_from_leader_table)
{
    struct fixture *f = *state;
    assert_int_equal(create_on(f, 1, "gone", 1, 3), 0);
    uint64_t deleted = topic_on(f, 1, "gone")->partitions[0].raft_group_id;
    struct operation o = {0};
    cluster_delete_topic(cluster_of(f, 2), &o.op, "gone", on_done);
    RUN_UNTIL(f, fake_node(&f->world, 1)->evicted == deleted);
}

/* At startup no client is writing to the node yet, so it can open more replicas concurrently without delaying
 * writes. */
TEST(test_existing_replicas_open_with_higher_concurrency_than_new_ones)
{
    struct fixture *f = *state;
    struct test_node *n = &f->nodes[0];
    assert_int_equal(create_on(f, 1, "many", 100, 3), 0);
    close_node(f, 1);
    memset(n, 0, sizeof *n);
    n->hold_starts = true;
    start_node(f, 1);
    fake_world_run(&f->world, 1000);
    assert_int_equal(n->held_count, 32);
    for (unsigned i = 0; i < n->held_count; i++) {
        cluster_replica_started(n->cluster, n->held[i], 0);
        fake_world_run(&f->world, 10);
    }
    assert_int_equal(n->running_count, OFFSETS_PARTITIONS + 100);
}
