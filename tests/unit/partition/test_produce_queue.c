/* Tests batches that are validated on worker threads: ordering, limits, and leadership loss or deletion
 * during validation. */
#include "tests/unit/partition/helper_partition.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { WORKERS = 4 };

/* This batch is small when compressed, but too large to decompress on the event loop. */
static const struct batch_spec expensive = {.producer_id = -1, .value_size = 200000, .codec = BATCH_ZSTD};
static const struct batch_spec cheap = {.producer_id = -1, .value_size = 100, .codec = BATCH_ZSTD};

/* Runs the oldest job and the callbacks that follow from it, but no further job. */
static void finish_one_job(struct fixture *f)
{
    struct fake_env *e = &f->env;
    struct env_work *job = e->jobs[0];
    assert_true(e->job_count > 0);
    memmove(&e->jobs[0], &e->jobs[1], --e->job_count * sizeof e->jobs[0]);
    job->work(job);
    job->done(job);
    env_run_deferred(&e->env);
}

static void assert_rejected_in_order(const struct produce *p, unsigned count, int status)
{
    for (unsigned i = 0; i < count; i++) {
        assert_response(&p[i], status, -1);
        assert_true(i == 0 || p[i].position > p[i - 1].position);
    }
}

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_cheap_batch_is_validated_without_worker)
{
    struct fixture *f = *state;
    struct produce p[2];
    produce_plain(f, &p[0], 1, ACKS_ALL);
    produce(f, &p[1], &cheap, ACKS_ALL);
    assert_int_equal(f->env.job_count, 0);
    assert_int_equal(f->group->count, 2);
    commit_all(f);
}

TEST(test_batches_stay_in_order_when_some_validate_slowly)
{
    struct fixture *f = *state;
    struct produce p[6];
    for (int i = 0; i < 6; i++) {
        struct batch_spec spec = i % 3 == 0 ? expensive : cheap;
        spec.producer_id = 9;
        spec.sequence = i;
        produce(f, &p[i], &spec, ACKS_NONE);
    }
    assert_int_equal(f->env.job_count, 1);
    assert_int_equal(f->group->count, 0);
    fixture_run(f);
    for (int i = 0; i < 6; i++)
        assert_response(&p[i], 0, i);
}

TEST(test_rejections_are_reported_in_order_when_first_batch_validates_slowly)
{
    struct fixture *f = *state;
    struct produce p[2];
    struct batch_spec specs[2] = {expensive, cheap};
    for (int i = 0; i < 2; i++) {
        specs[i].timestamp_ms = INT64_MAX;
        produce(f, &p[i], &specs[i], ACKS_ALL);
    }
    fixture_run(f);
    assert_rejected_in_order(p, 2, ERR_INVALID_TIMESTAMP);
}

/* The frontend will retry the rejected first batch, so the second batch must not be stored before it. */
TEST(test_retriable_rejection_also_rejects_next_batch_in_validation_queue)
{
    struct fixture *f = *state;
    struct produce p[2];
    produce(f, &p[0], &expensive, ACKS_NONE);
    produce(f, &p[1], &expensive, ACKS_NONE);
    f->group->propose_error = ERR_OVERLOADED;
    finish_one_job(f);
    f->group->propose_error = 0;
    fixture_run(f);
    assert_rejected_in_order(p, 2, ERR_OVERLOADED);
}

TEST(test_queued_batches_are_rejected_after_leadership_is_lost_and_regained)
{
    struct fixture *f = *state;
    struct produce p[3];
    produce(f, &p[0], &expensive, ACKS_NONE);
    produce(f, &p[1], &cheap, ACKS_NONE);
    produce(f, &p[2], &expensive, ACKS_NONE);
    fake_group_lose(f->group, 2, 0);
    fake_group_lead(f->group);
    fixture_run(f);
    assert_rejected_in_order(p, 3, ERR_NOT_LEADER);
    assert_int_equal(f->group->count, 0);
}

TEST(test_partition_deletion_waits_for_running_validation)
{
    struct fixture *f = *state;
    struct produce p[2];
    f->topic.config.compression = BATCH_GZIP;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    produce(f, &p[0], &expensive, ACKS_ALL);
    produce(f, &p[1], &cheap, ACKS_ALL);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, true);
    env_run_deferred(&f->env.env);
    f->group = NULL; /* The Raft group has been closed and freed. */
    assert_int_equal(f->env.job_count, 1);
    assert_int_equal(f->cluster.stopped, 0);
    fixture_run(f);
    assert_rejected_in_order(p, 2, ERR_NOT_LEADER);
    assert_int_equal(f->cluster.stopped, 1);
}

TEST(test_batch_is_converted_to_topic_codec_before_it_is_proposed)
{
    struct fixture *f = *state;
    struct produce p;
    f->topic.config.compression = BATCH_GZIP;
    f->topic.config.log_append_time = true;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    produce_plain(f, &p, 3, ACKS_NONE);
    fixture_run(f);
    assert_response(&p, 0, 0);
    const struct fake_batch *stored = &f->group->batches[0];
    assert_int_equal(batch_codec_of(&stored->header), BATCH_GZIP);
    assert_true(batch_is_log_append_time(&stored->header));
    assert_true(batch_crc_ok(stored->bytes.data, &stored->header));
}

TEST(test_full_validation_queue_rejects_waiting_batches_and_then_recovers)
{
    enum { COUNT = 6 }; /* A partition's share of produce_bytes holds four of these batches. */
    struct fixture *f = *state;
    struct produce running, waiting[COUNT];
    const struct batch_spec large = {.producer_id = -1, .value_size = 60000};
    produce(f, &running, &expensive, ACKS_NONE);
    for (int i = 0; i < COUNT; i++)
        produce(f, &waiting[i], &large, ACKS_NONE);
    fixture_run(f);
    assert_response(&running, 0, 0);
    assert_rejected_in_order(waiting, COUNT, ERR_OVERLOADED);
    produce(f, &running, &expensive, ACKS_NONE);
    produce(f, &waiting[0], &large, ACKS_NONE);
    fixture_run(f);
    assert_response(&waiting[0], 0, 2);
}

TEST(test_cheap_batches_go_to_worker_once_loop_iteration_budget_is_spent)
{
    enum { COUNT = 40 };
    struct fixture *f = *state;
    struct produce p[COUNT];
    const struct batch_spec spec = {.producer_id = -1, .value_size = 100000, .codec = BATCH_LZ4};
    for (int i = 0; i < COUNT; i++)
        produce(f, &p[i], &spec, ACKS_NONE);
    assert_in_range(f->group->count, 1, COUNT - 1);
    fixture_run(f);
    for (int i = 0; i < COUNT; i++)
        assert_response(&p[i], 0, i);
    fake_env_advance(&f->env, 1);
    produce(f, &p[0], &spec, ACKS_NONE);
    assert_int_equal(f->env.job_count, 0);
    fixture_run(f);
}

TEST(test_partitions_share_workers_round_robin)
{
    enum { PARTITIONS = WORKERS + 2 };
    struct fixture *f = *state;
    struct partition *partitions[PARTITIONS] = {f->partition};
    struct produce first[PARTITIONS], second[PARTITIONS];
    for (unsigned i = 1; i < PARTITIONS; i++) {
        f->meta.raft_group_id++;
        f->meta.index++;
        broker_replica_callbacks.start(f->broker, &f->topic, &f->meta, (struct replica_start){0});
        fixture_run(f);
        fake_group_lead(f->group);
        partitions[i] = broker_partition(f->broker, f->meta.raft_group_id);
    }
    for (unsigned i = 0; i < PARTITIONS; i++) {
        f->partition = partitions[i];
        produce(f, &first[i], &expensive, ACKS_NONE);
        produce(f, &second[i], &expensive, ACKS_NONE);
    }
    assert_int_equal(f->env.job_count, WORKERS);
    fixture_run(f);
    for (unsigned i = 0; i < PARTITIONS; i++) {
        assert_response(&second[i], 0, 1);
        assert_true(second[i].position > first[PARTITIONS - 1].position);
    }
    for (unsigned i = 1; i < PARTITIONS; i++) {
        broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
        fixture_run(f);
        f->meta.raft_group_id--;
    }
}
