/* Tests how the broker starts, configures, stops and erases replicas, and how it applies retention. */
#include "tests/unit/partition/helper_partition.h"

#include "proto/util/memory.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

static int setup_unstarted(void **state)
{
    struct fixture *f = memory_zalloc(sizeof *f);
    fixture_init(f);
    f->options.retention_check_ms = 1000;
    f->broker = broker_create(&f->options);
    broker_set_cluster(f->broker, (struct cluster *)f);
    *state = f;
    return 0;
}

TEST_FIXTURE(setup_unstarted, fixture_teardown);

static void start(struct fixture *f)
{
    broker_replica_callbacks.start(f->broker, &f->topic, &f->meta,
                                   (struct replica_start){.campaign_immediately = false});
}

static void start_and_open(struct fixture *f)
{
    start(f);
    fixture_run(f);
}

static void lead(struct fixture *f)
{
    start_and_open(f);
    f->partition = broker_partition(f->broker, 42);
    fake_group_lead(f->group);
    fixture_run(f);
}

static void stop(struct fixture *f, bool erase)
{
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, erase);
}

TEST(test_replica_is_visible_only_after_opening)
{
    struct fixture *f = *state;
    assert_null(broker_partition(f->broker, 42));
    start(f);
    assert_null(broker_partition(f->broker, 42)); /* The replica is still opening. */
    assert_null(broker_replica_callbacks.group(f->broker, 42));
    fixture_run(f);
    struct partition *p = broker_partition(f->broker, 42);
    assert_non_null(p);
    assert_int_equal(f->cluster.started, 1);
    assert_int_equal(f->cluster.started_status, 0);
    assert_ptr_equal(broker_replica_callbacks.group(f->broker, 42), f->group);
    assert_string_equal(partition_topic(p), "orders");
    assert_int_equal(partition_index(p), 3);
    assert_int_equal(partition_group_id(p), 42);
    assert_null(partition_state(p));
}

TEST(test_stopped_replica_can_restart_if_not_erased)
{
    struct fixture *f = *state;
    for (unsigned i = 1; i <= 3; i++) {
        start_and_open(f);
        stop(f, false);
        assert_null(broker_partition(f->broker, 42));
        fixture_run(f);
        assert_int_equal(f->cluster.started, i);
        assert_int_equal(f->cluster.stopped, i);
    }
    assert_string_equal(f->env.removed, "");
    assert_int_equal(f->cluster.erased_group_id, 0);
}

TEST(test_erase_removes_files_and_journal_record)
{
    struct fixture *f = *state;
    start_and_open(f);
    stop(f, true);
    fixture_run(f);
    assert_string_equal(f->env.removed, "data/groups/42");
    assert_string_equal(f->env.synced, "data/groups");
    assert_int_equal(f->cluster.erased_group_id, 42);
    assert_int_equal(f->cluster.stopped, 1);
}

TEST(test_erase_waits_for_its_mark_unless_the_disk_is_full)
{
    struct fixture *f = *state;
    f->cluster.is_journal_full = true;
    start_and_open(f);
    stop(f, true);
    fixture_run(f);
    assert_int_equal(f->cluster.wiped_group_id, 42);
    assert_string_equal(f->env.removed, "");

    fake_env_advance(&f->env, 200);
    assert_int_equal(f->cluster.erased_group_id, 42);
}

TEST(test_failed_erase_keeps_journal_record)
{
    struct fixture *f = *state;
    f->env.remove_status = ERR_IO;
    start_and_open(f);
    stop(f, true);
    fixture_run(f);
    assert_int_equal(f->cluster.erased_group_id, 0);
    assert_int_equal(f->cluster.stopped, 1);
}

TEST(test_erase_of_replica_that_is_not_running_removes_files)
{
    struct fixture *f = *state;
    f->env.remove_status = ERR_NOT_FOUND;
    stop(f, true);
    fixture_run(f);
    assert_string_equal(f->env.removed, "data/groups/42");
    assert_int_equal(f->cluster.erased_group_id, 42);
    assert_int_equal(f->cluster.stopped, 1);
    stop(f, false);
    assert_int_equal(f->cluster.stopped, 2);
}

TEST(test_failed_open_is_reported_and_can_be_retried)
{
    struct fixture *f = *state;
    f->cluster.open_status = ERR_TOO_MANY_FILES; /* The open fails synchronously. */
    start(f);
    assert_int_equal(f->cluster.started_status, ERR_TOO_MANY_FILES);
    f->cluster.open_status = 0;
    f->cluster.opened_status = ERR_CORRUPT; /* The open fails in its callback. */
    start_and_open(f);
    assert_int_equal(f->cluster.started, 2);
    assert_int_equal(f->cluster.started_status, ERR_CORRUPT);
    f->cluster.opened_status = 0;
    start_and_open(f);
    assert_int_equal(f->cluster.started, 3);
    assert_non_null(broker_partition(f->broker, 42));
}

TEST(test_only_recoverable_failures_trigger_reopen)
{
    struct fixture *f = *state;
    start_and_open(f);
    f->group->callbacks->failed(f->group->data, &(struct error){.code = ERR_IO, .message = "the disk"});
    assert_int_equal(f->cluster.failed, 0);
    f->group->callbacks->failed(f->group->data,
                                &(struct error){.code = ERR_CORRUPT, .message = "a flipped bit"});
    assert_int_equal(f->cluster.failed, 1);
    f->group->callbacks->failed(f->group->data,
                                &(struct error){.code = ERR_NO_SPACE, .message = "disk full during a sync"});
    assert_int_equal(f->cluster.failed, 2);
}

TEST(test_stop_waits_until_replica_has_finished_opening)
{
    struct fixture *f = *state;
    start(f);
    stop(f, true);
    fixture_run(f);
    assert_int_equal(f->cluster.started, 1);
    assert_int_equal(f->cluster.stopped, 1);
    assert_int_equal(f->cluster.erased_group_id, 42);
    f->cluster.opened_status = ERR_IO;
    start(f);
    stop(f, false);
    fixture_run(f);
    assert_int_equal(f->cluster.started, 2);
    assert_int_equal(f->cluster.stopped, 2);
}

TEST(test_configure_updates_segment_size)
{
    struct fixture *f = *state;
    f->topic.config.segment_bytes = 12345;
    /* This is ignored, because the replica does not exist yet. */
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    start_and_open(f);
    f->topic.config.segment_bytes = 54321;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    assert_int_equal(f->group->configured_segment_bytes, 54321);
}

TEST(test_retention_advances_start_offset_after_commit)
{
    struct fixture *f = *state;
    lead(f);
    append_committed(f, 10);
    struct produce p;
    produce_plain(f, &p, 10, ACKS_ALL);
    f->group->retention_offset = 15;
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->count, 2); /* Nothing is proposed without retention limits. */

    f->topic.config.retention_ms = 5000;
    f->topic.config.cleanup = TOPIC_CLEANUP_COMPACT;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->count, 2); /* Retention applies only with cleanup.policy=delete. */

    f->topic.config.cleanup = TOPIC_CLEANUP_DELETE;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    f->cluster.is_behind = true;
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->count, 2); /* The limits may be outdated. */

    f->cluster.is_behind = false;
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->retention_oldest_ms, f->env.wall_ms - 5000);
    assert_int_equal(f->group->count, 3);
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->count, 3); /* The pending start offset is not proposed twice. */
    /* The new start offset takes effect only after the commit. */
    assert_int_equal(partition_start_offset(f->partition), 0);
    assert_int_equal(f->group->start_offset, 0);
    commit_all(f);
    /* Records that were uncommitted at the time of the check are kept. */
    assert_int_equal(partition_start_offset(f->partition), 10);
    assert_int_equal(f->group->start_offset, 10);
    assert_int_equal(partition_high_watermark(f->partition), 20);
    f->group->retention_offset = 5; /* The start offset must never decrease. */
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->count, 3);
    assert_int_equal(partition_start_offset(f->partition), 10);
}

static void lead_with_retention(struct fixture *f)
{
    f->topic.config.retention_ms = 5000;
    lead(f);
    append_committed(f, 20);
}

/* Replicas have different clocks and segments. If each decided alone, one could serve records that another
 * has deleted. */
TEST(test_followers_leave_retention_to_the_leader)
{
    struct fixture *f = *state;
    lead_with_retention(f);
    fake_group_lose(f->group, 2, 0);
    f->group->retention_offset = 15;
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->start_offset, 0);
    assert_int_equal(partition_start_offset(f->partition), 0);

    /* Apply the leader's decision. */
    f->group->callbacks->command(f->group->data, BATCH_CONTROL_START, 12);
    fixture_run(f);
    assert_int_equal(f->group->start_offset, 12);
    assert_int_equal(partition_start_offset(f->partition), 12);
    f->group->callbacks->command(f->group->data, BATCH_CONTROL_START, 11);
    assert_int_equal(partition_start_offset(f->partition), 12);
}

/* A proposal can be rejected or lost in a leader change, so the next retention check proposes it again. */
TEST(test_retention_proposes_start_offset_again_after_proposal_is_lost)
{
    struct fixture *f = *state;
    lead_with_retention(f);
    f->group->retention_offset = 15;
    f->group->propose_error = ERR_OVERLOADED;
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->count, 1);
    f->group->propose_error = 0;
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->count, 2);
    fake_group_lose(f->group, 2, 0);
    fake_env_advance(&f->env, 1000);
    assert_int_equal(partition_start_offset(f->partition), 0);
    fake_group_lead(f->group);
    fake_env_advance(&f->env, 1000);
    commit_all(f);
    assert_int_equal(partition_start_offset(f->partition), 15);
}

/* On a full disk, the log entry that advances the start offset cannot be written until old records are
 * deleted. */
TEST(test_retention_deletes_locally_before_replicating_when_disk_is_full)
{
    struct fixture *f = *state;
    lead_with_retention(f);
    f->group->retention_offset = 15;
    f->group->disk_is_full = true;
    f->group->propose_error = ERR_READ_ONLY;
    fake_env_advance(&f->env, 1000);
    assert_int_equal(f->group->start_offset, 15);
    assert_int_equal(partition_start_offset(f->partition), 15);
    fake_group_lose(f->group, 2, 0);
    f->group->disk_is_full = false;
    f->group->propose_error = 0;
    fake_group_lead(f->group);
    fixture_run(f);
    /* The new leader proposes its start offset without waiting for the next retention check. */
    assert_int_equal(f->group->count, 2);
    commit_all(f);
    f->meta.start_offset = 18; /* Simulate a DeleteRecords request. */
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    assert_int_equal(partition_start_offset(f->partition), 18);
    assert_int_equal(f->group->start_offset, 18);
    assert_int_equal(f->group->count, 3);
    commit_all(f);
}

TEST(test_snapshot_restore_keeps_start_offset)
{
    struct fixture *f = *state;
    lead(f);
    append_committed(f, 20);
    f->group->callbacks->command(f->group->data, BATCH_CONTROL_START, 12);
    struct bytes snapshot;
    bytes_init(&snapshot);
    f->group->callbacks->snapshot(f->group->data, &snapshot);
    f->group->callbacks->restore(f->group->data, NULL, 0, 0);
    f->group->start_offset = 0;
    assert_int_equal(partition_start_offset(f->partition), 0);
    f->group->callbacks->restore(f->group->data, snapshot.data, snapshot.size, 20);
    assert_int_equal(partition_start_offset(f->partition), 12);
    bytes_close(&snapshot);
}

/* The only replica has lost its log tail, so the log now ends below the start offset. The start must not lie
 * beyond the end. */
TEST(test_start_offset_is_capped_at_log_end_after_log_tail_is_lost)
{
    struct fixture *f = *state;
    struct bytes snapshot;
    lead(f);
    append_committed(f, 20);
    bytes_init(&snapshot);
    f->group->callbacks->command(f->group->data, BATCH_CONTROL_START, 12);
    f->group->callbacks->snapshot(f->group->data, &snapshot);
    f->group->callbacks->restore(f->group->data, snapshot.data, snapshot.size, 10);
    assert_int_equal(partition_start_offset(f->partition), 10);
    bytes_close(&snapshot);
}
