/* Tests when a produce request completes and which response it gets. */
#include "tests/unit/partition/helper_partition.h"
#include <string.h>

#include "tests/runner/c_test.h"

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_acks_all_waits_for_commit)
{
    struct fixture *f = *state;
    struct produce p;
    produce_plain(f, &p, 5, ACKS_ALL);
    fixture_run(f);
    fake_group_store(f->group, 1);
    fixture_run(f);
    assert_int_equal(p.responses, 0); /* The batch is only on the leader's disk. */
    assert_int_equal(partition_high_watermark(f->partition), 0);
    fake_group_commit(f->group, 1);
    assert_int_equal(p.responses, 0); /* The callback must not run inside the Raft group's callback. */
    fixture_run(f);
    assert_response(&p, 0, 0);
    assert_int_equal(p.req.durability, ACKS_ALL);
    assert_false(p.req.duplicate);
    assert_int_equal(p.req.log_append_time_ms, -1);
    assert_int_equal(partition_high_watermark(f->partition), 5);
}

TEST(test_acks_leader_waits_for_leader_disk)
{
    struct fixture *f = *state;
    struct produce p;
    produce_plain(f, &p, 5, ACKS_LEADER);
    fixture_run(f);
    assert_int_equal(p.responses, 0);
    fake_group_store(f->group, 1);
    fixture_run(f);
    assert_response(&p, 0, 0);
    assert_int_equal(p.req.durability, ACKS_LEADER);
    assert_int_equal(partition_high_watermark(f->partition), 0); /* Readers cannot see the batch yet. */
    fake_group_commit(f->group, 1);                              /* The request has already completed. */
    fixture_run(f);
    assert_int_equal(p.responses, 1);
    assert_int_equal(partition_high_watermark(f->partition), 5);
}

TEST(test_acks_none_completes_once_proposed)
{
    struct fixture *f = *state;
    struct produce *p = malloc(sizeof *p);
    produce_plain(f, p, 5, ACKS_NONE);
    fixture_run(f);
    assert_response(p, 0, 0);
    assert_int_equal(p->req.durability, ACKS_NONE);
    free(p);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_int_equal(partition_high_watermark(f->partition), 5);
}

TEST(test_batches_get_consecutive_offsets)
{
    struct fixture *f = *state;
    struct produce p[3];
    for (int i = 0; i < 3; i++)
        produce_plain(f, &p[i], 10, ACKS_ALL);
    fake_group_commit(f->group, 3);
    fixture_run(f);
    for (int i = 0; i < 3; i++)
        assert_response(&p[i], 0, 10 * i);
}

/* ---- log append time ---- */

/* Without a timestamp, retention would treat the records as the oldest and delete them immediately. */
TEST(test_records_without_timestamp_get_log_append_time)
{
    struct fixture *f = *state;
    f->env.wall_ms = 1700000123456;
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .timestamp_ms = -1}, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&p, 0, 0);
    assert_int_equal(p.req.log_append_time_ms, 1700000123456);
    assert_int_equal(f->group->batches[0].header.max_timestamp_ms, 1700000123456);
}

TEST(test_topic_with_log_append_time_overwrites_timestamps)
{
    struct fixture *f = *state;
    f->topic.config.log_append_time = true;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    f->env.wall_ms = 1700000123456;
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = 9, .timestamp_ms = 2000000000000}, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&p, 0, 0);
    assert_int_equal(p.req.log_append_time_ms, 1700000123456);
    const struct batch_header *h = &f->group->batches[0].header;
    assert_true(batch_is_log_append_time(h));
    assert_int_equal(h->max_timestamp_ms, 1700000123456);

    f->env.wall_ms += 5000;
    produce(f, &p, &(struct batch_spec){.producer_id = 9, .timestamp_ms = 2000000000000}, ACKS_ALL);
    fixture_run(f);
    assert_true(p.req.duplicate);
    assert_int_equal(p.req.log_append_time_ms, 1700000123456);
}

TEST(test_exact_times_increase_after_the_time_is_set_back)
{
    struct fixture *f = *state;
    struct produce p[2];
    f->topic.config.log_append_time = f->topic.config.captures_subjects = true;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    append_committed(f, 1);
    f->env.wall_ms -= 3600 * 1000;
    produce_plain(f, &p[0], 1, ACKS_ALL);
    produce_plain(f, &p[1], 1, ACKS_ALL);
    commit_all(f);
    assert_int_equal(p[0].req.log_append_time_ms, f->env.wall_ms);
    assert_true(batch_last_time_us(&f->group->batches[2].header) >
                batch_last_time_us(&f->group->batches[1].header));
}

/* ---- stopping and metrics ---- */

TEST(test_stop_fails_in_flight_produce_requests)
{
    struct fixture *f = *state;
    struct produce p;
    produce_plain(f, &p, 5, ACKS_ALL);
    fixture_run(f);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    struct produce late;
    produce_plain(f, &late, 1, ACKS_ALL);
    fixture_run(f);
    assert_response(&p, ERR_OUTCOME_UNKNOWN, -1);
    assert_response(&late, ERR_NOT_LEADER, -1);
    assert_int_equal(f->cluster.stopped, 1);
}

static void release_fetched(struct fetch_req *req, int status)
{
    assert_int_equal(status, 0);
    for (unsigned i = 0; i < req->read.n; i++)
        slice_unref(&req->read.slices[i]);
}

TEST(test_metrics_count_records_and_responses)
{
    struct fixture *f = *state;
    append_committed(f, 5);
    struct produce p;
    produce_plain(f, &p, 1, 7);
    struct fetch_req fetch = {0};
    partition_fetch(f->partition, &fetch, 0, 1 << 20, NULL, release_fetched);
    fixture_run(f);
    struct metrics_printer printer;
    struct bytes text;
    bytes_init(&text);
    metrics_print_start(&f->metrics, &printer);
    while (metrics_print_some(&printer, &text))
        ;
    bytes_put_u8(&text, 0);
    const char *lines[] = {
        "flotilla_partition_records_in_total{topic=\"orders\",partition=\"3\"} 5",
        "flotilla_partition_records_out_total{topic=\"orders\",partition=\"3\"} 5",
        "flotilla_partition_high_watermark{topic=\"orders\",partition=\"3\"} 5",
        "flotilla_partition_leader{topic=\"orders\",partition=\"3\"} 1",
        "flotilla_produce_acks_total{durability=\"all\"} 1",
        "flotilla_produce_errors_total{error=\"invalid_argument\"} 1",
        "flotilla_produce_seconds_count{stage=\"commit\"} 1",
    };
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        if (strstr((const char *)text.data, lines[i]) == NULL)
            fail_msg("no %s in\n%s", lines[i], text.data);
    bytes_close(&text);
}
