/* Tests rejected produce requests, which must leave nothing in the log. */
#include "tests/unit/partition/helper_partition.h"
#include <string.h>

#include "tests/runner/c_test.h"

static void on_sent(struct produce_req *req, int status)
{
    struct produce *p = (struct produce *)req;
    p->responses++;
    p->status = status;
}

static void send(struct fixture *f, struct produce *p, const struct slice *batch, int acks)
{
    p->responses = 0;
    p->req = (struct produce_req){.data = f};
    partition_produce(f->partition, &p->req, batch, acks, on_sent);
    assert_int_equal(p->responses, 0);
    fixture_run(f);
}

static void assert_rejected(struct fixture *f, const struct produce *p, int status)
{
    assert_response(p, status, -1);
    assert_int_equal(f->group->count, 0);
}

TEST_FIXTURE(fixture_setup, fixture_teardown);

TEST(test_truncated_or_corrupt_batch_is_rejected)
{
    struct fixture *f = *state;
    struct slice good = plain_batch(3);
    for (size_t size = 0; size < good.size; size++) {
        struct slice cut = slice_copy(good.data, size);
        struct produce p;
        send(f, &p, &cut, ACKS_ALL);
        assert_true(p.status == ERR_CORRUPT || p.status == ERR_INVALID_ARGUMENT);
        assert_rejected(f, &p, p.status);
        slice_unref(&cut);
    }
    /* The first 16 bytes hold the length and the fields that the leader overwrites. */
    for (size_t at = 16; at < good.size; at++) {
        struct slice bad = slice_copy(good.data, good.size);
        bad.data[at] ^= 0x41;
        struct produce p;
        send(f, &p, &bad, ACKS_ALL);
        assert_true(p.status == ERR_CORRUPT || p.status == ERR_INVALID_ARGUMENT);
        assert_rejected(f, &p, p.status);
        slice_unref(&bad);
    }
    slice_unref(&good);
}

TEST(test_produce_with_invalid_acks_is_rejected)
{
    struct fixture *f = *state;
    struct produce p;
    produce_plain(f, &p, 1, 2);
    fixture_run(f);
    assert_rejected(f, &p, ERR_INVALID_ARGUMENT);
    assert_string_equal(p.req.message, "acks=2 is invalid, allowed: -1 (all), 0, 1");
}

TEST(test_oversized_batch_is_rejected)
{
    struct fixture *f = *state;
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .value_size = 64 * 1024}, ACKS_ALL);
    fixture_run(f);
    assert_rejected(f, &p, ERR_TOO_LARGE);
    assert_non_null(strstr(p.req.message, "max.message.bytes=65536"));
}

TEST(test_timestamp_too_far_in_future_is_rejected)
{
    struct fixture *f = *state;
    int64_t limit_ms = f->env.wall_ms + f->topic.config.timestamp_after_max_ms;
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .timestamp_ms = limit_ms + 1}, ACKS_ALL);
    fixture_run(f);
    assert_rejected(f, &p, ERR_INVALID_TIMESTAMP);
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .timestamp_ms = limit_ms}, ACKS_NONE);
    fixture_run(f);
    assert_response(&p, 0, 0);
}

TEST(test_transactional_batch_without_producer_id_is_rejected)
{
    struct fixture *f = *state;
    struct slice batch = plain_batch(1);
    batch.data[22] |= 0x10;
    struct batch_header header;
    /* Setting the log append time recomputes the CRC, which makes this a valid batch with the transactional
     * bit set. */
    batch_set_log_append_time(batch.data, batch.size, 1700000000000);
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    assert_true(batch_crc_ok(batch.data, &header));
    struct produce p;
    send(f, &p, &batch, ACKS_ALL);
    assert_rejected(f, &p, ERR_INVALID_ARGUMENT);
    slice_unref(&batch);
}

TEST(test_produce_on_follower_is_rejected_and_leader_is_reported)
{
    struct fixture *f = *state;
    fake_group_lose(f->group, 2, 0);
    struct produce p;
    produce_plain(f, &p, 1, ACKS_ALL);
    fixture_run(f);
    assert_rejected(f, &p, ERR_NOT_LEADER);
    uint32_t leader;
    int32_t epoch;
    assert_int_equal(partition_check_leader(f->partition, &leader, &epoch), ERR_NOT_LEADER);
    assert_int_equal(leader, 2);
    f->group->leader = 0;
    assert_int_equal(partition_check_leader(f->partition, &leader, &epoch), ERR_LEADER_NOT_AVAILABLE);
    f->group->leader = FAKE_SELF; /* This node is elected, but its barrier entry is not committed yet. */
    assert_int_equal(partition_check_leader(f->partition, &leader, &epoch), ERR_LEADER_NOT_AVAILABLE);
}

TEST(test_rejected_proposal_leaves_producer_state_unchanged)
{
    struct fixture *f = *state;
    f->group->propose_error = ERR_READ_ONLY;
    struct produce p;
    struct batch_spec spec = idempotent_batch(0, 1);
    produce(f, &p, &spec, ACKS_ALL);
    fixture_run(f);
    assert_rejected(f, &p, ERR_READ_ONLY);
    f->group->propose_error = 0;
    produce(f, &p, &spec, ACKS_ALL); /* The retry must not be treated as a duplicate. */
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&p, 0, 0);
    assert_false(p.req.duplicate);
}

TEST(test_acks_all_is_rejected_with_too_few_in_sync_replicas)
{
    struct fixture *f = *state;
    f->topic.config.min_insync_replicas = 2;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    f->group->in_sync = 1;
    struct produce p;
    produce_plain(f, &p, 1, ACKS_ALL);
    fixture_run(f);
    assert_rejected(f, &p, ERR_NOT_ENOUGH_REPLICAS);
    produce_plain(f, &p, 1, ACKS_LEADER); /* min.insync.replicas does not apply to acks=1. */
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&p, 0, 0);
    f->group->in_sync = 2;
    produce_plain(f, &p, 1, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_run(f);
    assert_response(&p, 0, 1);
}

TEST(test_min_insync_above_replica_count_requires_all_replicas)
{
    struct fixture *f = *state;
    f->topic.config.min_insync_replicas = 100;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    f->group->in_sync = f->group->replicas - 1;
    struct produce p;
    produce_plain(f, &p, 1, ACKS_ALL);
    fixture_run(f);
    assert_rejected(f, &p, ERR_NOT_ENOUGH_REPLICAS);
    f->group->in_sync = f->group->replicas;
    append_committed(f, 1);
}

TEST(test_produce_is_rejected_while_uncommitted_bytes_exceed_limit)
{
    struct fixture *f = *state;
    struct produce held[64];
    struct batch_spec spec = {.producer_id = -1, .value_size = 60 * 1024};
    int accepted = 0;
    for (;; accepted++) {
        assert_true(accepted < 64);
        produce(f, &held[accepted], &spec, ACKS_LEADER);
        fixture_run(f);
        if (held[accepted].responses > 0)
            break;
    }
    assert_int_equal(held[accepted].status, ERR_OVERLOADED);
    assert_int_equal(accepted, (1 << 20) / (60 * 1024 + 80));
    fake_group_store(f->group, 64); /* The requests complete, but their bytes count until the commit. */
    fixture_run(f);
    struct produce p;
    produce(f, &p, &spec, ACKS_ALL);
    fixture_run(f);
    assert_response(&p, ERR_OVERLOADED, -1);
    fake_group_commit(f->group, 1);
    produce(f, &p, &spec, ACKS_ALL);
    fake_group_commit(f->group, 64);
    fixture_run(f);
    assert_int_equal(p.status, 0);
}

/* The service layer may resubmit the rejected batch, so a later batch must not overtake it. */
TEST(test_overload_rejection_also_rejects_next_batch)
{
    struct fixture *f = *state;
    struct produce held[32], large, small;
    struct batch_spec spec = {.producer_id = -1, .value_size = 60 * 1024};
    unsigned fit = (1 << 20) / (60 * 1024 + 80);
    for (unsigned i = 0; i < fit; i++)
        produce(f, &held[i], &spec, ACKS_ALL);
    produce(f, &large, &spec, ACKS_ALL);
    produce_plain(f, &small, 1, ACKS_ALL);
    fixture_run(f);
    assert_response(&large, ERR_OVERLOADED, -1);
    assert_response(&small, ERR_OVERLOADED, -1);
    produce_plain(f, &small, 1, ACKS_ALL);
    commit_all(f);
    assert_response(&small, 0, fit);
}

/* A leader rejects a batch this way when a leadership transfer starts and is then aborted. */
TEST(test_not_leader_rejection_also_rejects_next_batch)
{
    struct fixture *f = *state;
    struct produce first, second;
    f->group->propose_error = ERR_NOT_LEADER;
    produce_plain(f, &first, 1, ACKS_ALL);
    f->group->propose_error = 0;
    produce_plain(f, &second, 1, ACKS_ALL);
    commit_all(f);
    assert_rejected(f, &first, ERR_NOT_LEADER);
    assert_rejected(f, &second, ERR_NOT_LEADER);
    produce_plain(f, &first, 1, ACKS_ALL);
    commit_all(f);
    assert_response(&first, 0, 0);
}

/* The rejected batch may still be resubmitted, so the next batch must not be reported as a sequence gap. */
TEST(test_next_batch_is_not_reported_out_of_order_after_retriable_rejection)
{
    static const int errors[] = {ERR_OVERLOADED, ERR_NOT_LEADER};
    struct fixture *f = *state;
    struct produce p, next;
    struct batch_spec spec = idempotent_batch(0, 1);
    produce(f, &p, &spec, ACKS_ALL);
    commit_all(f);
    for (unsigned i = 0; i < 2; i++) {
        struct batch_spec second = idempotent_batch(1, 1), third = idempotent_batch(2, 1);
        f->group->propose_error = errors[i];
        produce(f, &p, &second, ACKS_ALL);
        produce(f, &next, &third, ACKS_ALL);
        fixture_run(f);
        assert_response(&p, errors[i], -1);
        assert_response(&next, errors[i], -1);
    }
    struct batch_spec gap = idempotent_batch(2, 1);
    produce(f, &next, &gap, ACKS_ALL);
    fixture_run(f);
    assert_response(&next, ERR_OUT_OF_ORDER_SEQUENCE, -1);
}
