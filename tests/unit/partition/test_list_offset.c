/* Tests ListOffsets lookups of the start offset, the end offset and timestamps. */
#include "tests/unit/partition/helper_partition.h"

#include "tests/runner/c_test.h"

struct listing {
    struct list_offset_req req;
    unsigned responses;
    int status;
};

static void on_listed(struct list_offset_req *req, int status)
{
    struct listing *t = (struct listing *)req;
    t->responses++;
    t->status = status;
}

static void list(struct fixture *f, struct listing *t, int64_t timestamp_ms)
{
    *t = (struct listing){0};
    partition_list_offset(f->partition, &t->req, timestamp_ms, on_listed);
    assert_int_equal(t->responses, 0); /* The callback must not run inside the call. */
    fixture_run(f);
}

static void assert_found(const struct listing *t, int64_t offset, int64_t timestamp_ms)
{
    assert_int_equal(t->responses, 1);
    assert_int_equal(t->status, 0);
    assert_int_equal(t->req.offset, offset);
    assert_int_equal(t->req.timestamp_ms, timestamp_ms);
}

static void append_at(struct fixture *f, int64_t timestamp_ms)
{
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .timestamp_ms = timestamp_ms}, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_int_equal(p.status, 0);
}

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_end_offset_is_returned_after_leadership_check)
{
    struct fixture *f = *state;
    append_committed(f, 5);
    struct produce p;
    produce_plain(f, &p, 5, ACKS_ALL);
    struct listing t;
    list(f, &t, OFFSET_END);
    assert_int_equal(t.responses, 0);
    fixture_confirm(f, 0);
    assert_found(&t, 5, -1); /* The result is the high watermark, not the log end offset. */
    assert_int_equal(t.req.leader_epoch, f->group->term);
    list(f, &t, OFFSET_END);
    fixture_confirm(f, ERR_NOT_LEADER); /* A deposed leader must not return an offset. */
    assert_int_equal(t.status, ERR_NOT_LEADER);
    assert_int_equal(t.req.offset, -1);
    commit_all(f);
}

TEST(test_start_offset_lookup_returns_log_start)
{
    struct fixture *f = *state;
    append_committed(f, 5);
    append_committed(f, 5);
    f->group->start_offset = 5;
    struct listing t;
    list(f, &t, OFFSET_START);
    assert_found(&t, 5, -1);
}

TEST(test_timestamp_lookup_returns_first_matching_record)
{
    struct fixture *f = *state;
    append_at(f, 1000);
    append_at(f, 3000);
    append_at(f, 2000);
    struct listing t;
    list(f, &t, 1001);
    assert_found(&t, 1, 3000);
    list(f, &t, 0);
    assert_found(&t, 0, 1000);
    list(f, &t, OFFSET_MAX_TIMESTAMP);
    fixture_confirm(f, 0);
    assert_found(&t, 1, 3000);
}

/* The deleted record is still in the log, and has a higher timestamp than the records after it. */
TEST(test_deleted_records_are_not_found)
{
    struct fixture *f = *state;
    append_at(f, 3000);
    append_at(f, 1000);
    append_at(f, 2000);
    f->meta.start_offset = 1;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    struct listing t;
    list(f, &t, 1500);
    assert_found(&t, 2, 2000);
    list(f, &t, OFFSET_MAX_TIMESTAMP);
    fixture_confirm(f, 0);
    assert_found(&t, 2, 2000);
    list(f, &t, 2500);
    fixture_confirm(f, 0);
    assert_found(&t, -1, -1);
    commit_all(f);
}

TEST(test_timestamp_lookup_confirms_leadership_before_reporting_no_match)
{
    struct fixture *f = *state;
    append_at(f, 1000);
    struct listing t;
    list(f, &t, 1001);
    assert_int_equal(t.responses, 0);
    append_at(f, 2000);
    fixture_confirm(f, 0);
    assert_found(&t, -1, -1);
    /* The record that was appended after the search is not included. */
    assert_int_equal(t.req.end_offset, 1);
    list(f, &t, 3000);
    fixture_confirm(f, ERR_NOT_LEADER);
    assert_int_equal(t.status, ERR_NOT_LEADER);
}

TEST(test_uncommitted_records_are_not_found)
{
    struct fixture *f = *state;
    append_at(f, 1000);
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .timestamp_ms = 2000}, ACKS_ALL);
    struct listing t;
    list(f, &t, 2000);
    fixture_confirm(f, 0);
    assert_found(&t, -1, -1);
    commit_all(f);
}

TEST(test_lookup_is_rejected_for_invalid_timestamp_or_on_follower)
{
    struct fixture *f = *state;
    struct listing t;
    list(f, &t, -6);
    assert_int_equal(t.status, ERR_INVALID_ARGUMENT);
    fake_group_lose(f->group, 2, 0);
    list(f, &t, OFFSET_START);
    assert_int_equal(t.status, ERR_NOT_LEADER);
}

TEST(test_stop_fails_pending_lookups)
{
    struct fixture *f = *state;
    append_committed(f, 1);
    struct listing end, time;
    list(f, &end, OFFSET_END);
    time = (struct listing){0};
    partition_list_offset(f->partition, &time.req, 0, on_listed);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    assert_int_equal(end.responses, 1);
    assert_int_equal(end.status, ERR_NOT_LEADER);
    assert_int_equal(time.responses, 1);
    assert_int_equal(time.status, ERR_NOT_LEADER);
    assert_int_equal(f->cluster.stopped, 1);
}

enum { LISTS = 15 };

static void search_all(struct fixture *f, struct listing lists[LISTS])
{
    for (unsigned i = 0; i < LISTS; i++) {
        lists[i] = (struct listing){0};
        partition_list_offset(f->partition, &lists[i].req, 1000, on_listed);
    }
}

TEST(test_concurrent_timestamp_searches_are_limited)
{
    struct fixture *f = *state;
    append_at(f, 1000);
    struct listing lists[LISTS];
    search_all(f, lists);
    assert_int_equal(f->group->find_count, 4);
    fixture_run(f);
    for (unsigned i = 0; i < LISTS; i++)
        assert_found(&lists[i], 0, 1000);
}

TEST(test_stop_fails_queued_searches)
{
    struct fixture *f = *state;
    append_at(f, 1000);
    struct listing lists[LISTS];
    search_all(f, lists);
    broker_replica_callbacks.stop(f->broker, f->meta.raft_group_id, false);
    fixture_run(f);
    for (unsigned i = 0; i < LISTS; i++) {
        assert_int_equal(lists[i].responses, 1);
        assert_int_equal(lists[i].status, ERR_NOT_LEADER);
    }
}
