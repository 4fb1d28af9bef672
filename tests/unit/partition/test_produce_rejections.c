/* Produce: what is refused leaves nothing in the log. */
#include "tests/unit/partition/helper_partition.h"
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

static void on_sent(struct produce_req *req, int status)
{
    struct produce *p = (struct produce *)req;
    p->answers++;
    p->status = status;
}

static void send(struct fixture *f, struct produce *p, const struct slice *batch, int acks)
{
    p->answers = 0;
    p->req = (struct produce_req){.data = f};
    partition_produce(f->partition, &p->req, batch, acks, on_sent);
    assert_int_equal(p->answers, 0);
    fixture_turn(f);
}

static void assert_refused(struct fixture *f, const struct produce *p, int status)
{
    assert_answer(p, status, -1);
    assert_int_equal(f->group->count, 0);
}

static void every_truncation_and_flip_is_refused(void **state)
{
    struct fixture *f = *state;
    struct slice good = plain_batch(3);
    for (size_t size = 0; size < good.size; size++) {
        struct slice cut = slice_copy(good.data, size);
        struct produce p;
        send(f, &p, &cut, ACKS_ALL);
        assert_true(p.status == ERR_CORRUPT || p.status == ERR_INVALID_ARGUMENT);
        assert_refused(f, &p, p.status);
        slice_unref(&cut);
    }
    for (size_t at = 16; at < good.size; at++) { /* what is before is the leader's to write, or the length */
        struct slice bad = slice_copy(good.data, good.size);
        bad.data[at] ^= 0x41;
        struct produce p;
        send(f, &p, &bad, ACKS_ALL);
        assert_true(p.status == ERR_CORRUPT || p.status == ERR_INVALID_ARGUMENT);
        assert_refused(f, &p, p.status);
        slice_unref(&bad);
    }
    slice_unref(&good);
}

static void unknown_acks_are_refused(void **state)
{
    struct fixture *f = *state;
    struct produce p;
    produce_plain(f, &p, 1, 2);
    fixture_turn(f);
    assert_refused(f, &p, ERR_INVALID_ARGUMENT);
    assert_string_equal(p.req.message, "acks=2 is none of -1 (all), 0, 1");
}

static void a_batch_that_is_too_large_is_refused(void **state)
{
    struct fixture *f = *state;
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .value_size = 64 * 1024}, ACKS_ALL);
    fixture_turn(f);
    assert_refused(f, &p, ERR_TOO_LARGE);
    assert_non_null(strstr(p.req.message, "max.message.bytes=65536"));
}

static void timestamps_from_the_far_future_are_refused(void **state)
{
    struct fixture *f = *state;
    int64_t limit_ms = f->env.wall_ms + f->topic.config.timestamp_after_max_ms;
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .timestamp_ms = limit_ms + 1}, ACKS_ALL);
    fixture_turn(f);
    assert_refused(f, &p, ERR_INVALID_TIMESTAMP);
    produce(f, &p, &(struct batch_spec){.producer_id = -1, .timestamp_ms = limit_ms}, ACKS_NONE);
    fixture_turn(f);
    assert_answer(&p, 0, 0);
}

static void transactional_batches_are_refused(void **state)
{
    struct fixture *f = *state;
    struct slice batch = plain_batch(1);
    batch.data[22] |= 0x10;
    struct batch_header header;
    /* A valid batch with the bit: log append time recomputes the CRC, then the bit for that is of no matter.
     */
    batch_set_log_append_time(batch.data, batch.size, 1700000000000);
    assert_int_equal(batch_header_decode(batch.data, batch.size, batch.size, &header), 0);
    assert_true(batch_crc_ok(batch.data, &header));
    struct produce p;
    send(f, &p, &batch, ACKS_ALL);
    assert_refused(f, &p, ERR_UNSUPPORTED);
    slice_unref(&batch);
}

static void a_follower_refuses_and_knows_who_leads(void **state)
{
    struct fixture *f = *state;
    fake_group_lose(f->group, 2, 0);
    struct produce p;
    produce_plain(f, &p, 1, ACKS_ALL);
    fixture_turn(f);
    assert_refused(f, &p, ERR_NOT_LEADER);
    uint32_t leader;
    int32_t epoch;
    assert_int_equal(partition_check_leader(f->partition, &leader, &epoch), ERR_NOT_LEADER);
    assert_int_equal(leader, 2);
    f->group->leader = 0;
    assert_int_equal(partition_check_leader(f->partition, &leader, &epoch), ERR_LEADER_NOT_AVAILABLE);
    f->group->leader = FAKE_SELF; /* elected, barrier not committed yet */
    assert_int_equal(partition_check_leader(f->partition, &leader, &epoch), ERR_LEADER_NOT_AVAILABLE);
}

static void a_refusal_of_the_group_leaves_no_trace(void **state)
{
    struct fixture *f = *state;
    f->group->refuse = ERR_READ_ONLY;
    struct produce p;
    struct batch_spec spec = idempotent_batch(0, 1);
    produce(f, &p, &spec, ACKS_ALL);
    fixture_turn(f);
    assert_refused(f, &p, ERR_READ_ONLY);
    f->group->refuse = 0;
    produce(f, &p, &spec, ACKS_ALL); /* it left no trace */
    fake_group_commit(f->group, 1);
    fixture_turn(f);
    assert_answer(&p, 0, 0);
    assert_false(p.req.duplicate);
}

static void acks_all_needs_enough_replicas_in_sync(void **state)
{
    struct fixture *f = *state;
    f->topic.config.min_insync_replicas = 2;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    f->group->in_sync = 1;
    struct produce p;
    produce_plain(f, &p, 1, ACKS_ALL);
    fixture_turn(f);
    assert_refused(f, &p, ERR_NOT_ENOUGH_REPLICAS);
    produce_plain(f, &p, 1, ACKS_LEADER); /* did not ask for them */
    fake_group_commit(f->group, 1);
    fixture_turn(f);
    assert_answer(&p, 0, 0);
    f->group->in_sync = 2;
    produce_plain(f, &p, 1, ACKS_ALL);
    fake_group_commit(f->group, 1);
    fixture_turn(f);
    assert_answer(&p, 0, 1);
}

static void test_min_insync_above_replica_count_requires_all_replicas(void **state)
{
    struct fixture *f = *state;
    f->topic.config.min_insync_replicas = 100;
    broker_replica_callbacks.configure(f->broker, &f->topic, &f->meta);
    f->group->in_sync = f->group->replicas - 1;
    struct produce p;
    produce_plain(f, &p, 1, ACKS_ALL);
    fixture_turn(f);
    assert_refused(f, &p, ERR_NOT_ENOUGH_REPLICAS);
    f->group->in_sync = f->group->replicas;
    append_committed(f, 1);
}

static void overload_is_told_until_it_is_over(void **state)
{
    struct fixture *f = *state;
    struct produce held[64];
    struct batch_spec spec = {.producer_id = -1, .value_size = 60 * 1024};
    int accepted = 0;
    for (;; accepted++) {
        assert_true(accepted < 64);
        produce(f, &held[accepted], &spec, ACKS_LEADER);
        fixture_turn(f);
        if (held[accepted].answers > 0)
            break;
    }
    assert_int_equal(held[accepted].status, ERR_OVERLOADED);
    assert_int_equal(accepted, (1 << 20) / (60 * 1024 + 80));
    fake_group_store(f->group, 64); /* answered, but the bytes are still held */
    fixture_turn(f);
    struct produce p;
    produce(f, &p, &spec, ACKS_ALL);
    fixture_turn(f);
    assert_answer(&p, ERR_OVERLOADED, -1);
    fake_group_commit(f->group, 1);
    produce(f, &p, &spec, ACKS_ALL);
    fake_group_commit(f->group, 64);
    fixture_turn(f);
    assert_int_equal(p.status, 0);
}

/* Whoever was refused may want to wait for room, and would lose its place. */
static void nothing_passes_a_batch_that_found_no_room(void **state)
{
    struct fixture *f = *state;
    struct produce held[32], large, small;
    struct batch_spec spec = {.producer_id = -1, .value_size = 60 * 1024};
    unsigned fit = (1 << 20) / (60 * 1024 + 80);
    for (unsigned i = 0; i < fit; i++)
        produce(f, &held[i], &spec, ACKS_ALL);
    produce(f, &large, &spec, ACKS_ALL);
    produce_plain(f, &small, 1, ACKS_ALL);
    fixture_turn(f);
    assert_answer(&large, ERR_OVERLOADED, -1);
    assert_answer(&small, ERR_OVERLOADED, -1);
    produce_plain(f, &small, 1, ACKS_ALL);
    settle(f);
    assert_answer(&small, 0, fit);
}

/* As when leadership is about to be handed over, and is not after all. */
static void nothing_passes_a_batch_that_found_no_leader(void **state)
{
    struct fixture *f = *state;
    struct produce first, second;
    f->group->refuse = ERR_NOT_LEADER;
    produce_plain(f, &first, 1, ACKS_ALL);
    f->group->refuse = 0;
    produce_plain(f, &second, 1, ACKS_ALL);
    settle(f);
    assert_refused(f, &first, ERR_NOT_LEADER);
    assert_refused(f, &second, ERR_NOT_LEADER);
    produce_plain(f, &first, 1, ACKS_ALL);
    settle(f);
    assert_answer(&first, 0, 0);
}

/* The one before it may be waiting, and then nothing is missing. */
static void who_follows_a_refused_batch_is_not_out_of_order(void **state)
{
    static const int refusals[] = {ERR_OVERLOADED, ERR_NOT_LEADER};
    struct fixture *f = *state;
    struct produce p, next;
    struct batch_spec spec = idempotent_batch(0, 1);
    produce(f, &p, &spec, ACKS_ALL);
    settle(f);
    for (unsigned i = 0; i < 2; i++) {
        struct batch_spec second = idempotent_batch(1, 1), third = idempotent_batch(2, 1);
        f->group->refuse = refusals[i];
        produce(f, &p, &second, ACKS_ALL);
        produce(f, &next, &third, ACKS_ALL);
        fixture_turn(f);
        assert_answer(&p, refusals[i], -1);
        assert_answer(&next, refusals[i], -1);
    }
    struct batch_spec gap = idempotent_batch(2, 1);
    produce(f, &next, &gap, ACKS_ALL);
    fixture_turn(f);
    assert_answer(&next, ERR_OUT_OF_ORDER_SEQUENCE, -1);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, fixture_setup, fixture_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(every_truncation_and_flip_is_refused),
        TEST(unknown_acks_are_refused),
        TEST(a_batch_that_is_too_large_is_refused),
        TEST(timestamps_from_the_far_future_are_refused),
        TEST(transactional_batches_are_refused),
        TEST(a_follower_refuses_and_knows_who_leads),
        TEST(a_refusal_of_the_group_leaves_no_trace),
        TEST(acks_all_needs_enough_replicas_in_sync),
        TEST(test_min_insync_above_replica_count_requires_all_replicas),
        TEST(overload_is_told_until_it_is_over),
        TEST(nothing_passes_a_batch_that_found_no_room),
        TEST(nothing_passes_a_batch_that_found_no_leader),
        TEST(who_follows_a_refused_batch_is_not_out_of_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
