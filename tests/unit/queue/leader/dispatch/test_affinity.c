/* Tests consumers with key affinity. */
#include "node/env/limit_usage.h"
#include "node/queue/leader/served_queue.h"
#include "proto/marker.h"
#include "tests/unit/queue/leader/dispatch/fixture.h"
#include <stdio.h>

TEST(test_sticky_keys_survive_new_consumers_and_elections)
{
    struct rig *r = rig_start("priorities=10");
    consume(r, 1, NULL, KEY_AFFINITY_STICKY, 10);
    publish(r, "xx");
    assert_received(r, 1, "0-1");
    rig_settle(r, 1, OUTCOME_DONE, 0, 2, 1);
    rig_await(r);
    rig_restart_from_snapshot(r, 1);
    rig_elect(r, 1);
    rig_consume(r, 2, 10);
    publish(r, "xyx");
    assert_received(r, 2, "3");
    consume(r, 1, NULL, KEY_AFFINITY_STICKY, 10);
    assert_received(r, 1, "2 4");
    consume(r, 3, NULL, KEY_AFFINITY_STICKY, 0);
    rig_cancel(r, 1);
    publish(r, "x");
    assert_received(r, 2, "");
    rig_detach(r, 1);
    assert_received(r, 2, "2#2 4#2 5");
    rig_stop(r);
}

/* Sends and acknowledges a message for each key from `first` to `end`, and stores the holders that got them.
 */
static void visit_keys(struct rig *r, unsigned first, unsigned end, uint8_t *holders)
{
    enum { BATCH = 500 };
    for (unsigned key = first; key < end; key += BATCH) {
        int64_t offset = r->end_offset;
        for (unsigned i = 0; i < BATCH; i++) {
            char text[16];
            snprintf(text, sizeof text, "%u", key + i);
            rig_stage(r, MESSAGE(.key = text));
        }
        rig_publish_staged(r);
        rig_run(r, 50);
        assert_int_equal(r->deliveries.size, BATCH * sizeof(struct rig_delivery));
        for (unsigned i = 0; i < BATCH; i++) {
            const struct rig_delivery *d = (const struct rig_delivery *)r->deliveries.data + i;
            holders[key + (d->offset - offset)] = (uint8_t)d->holder;
            rig_settle(r, d->holder, OUTCOME_DONE, d->offset, 1, 1);
        }
        bytes_clear(&r->deliveries);
        rig_await(r);
    }
}

TEST(test_sticky_keys_beyond_the_table_keep_their_consumers)
{
    enum { KEYS = 20000, RECENT = KEYS - 2000 };
    static uint8_t before[KEYS], after[KEYS];
    struct rig *r = rig_start("");
    for (uint64_t holder = 1; holder <= 3; holder++)
        consume(r, holder, NULL, KEY_AFFINITY_STICKY, 60000);
    visit_keys(r, 0, KEYS, before);
    visit_keys(r, 0, KEYS, after);
    assert_true(memcmp(before, after, KEYS) == 0);
    assert_int_equal(rig_committed_state(r)->assignments.count, 16384);
    assert_int_equal(queue_engine_take_moved_keys(r->leader->engine), 0);

    /* A new consumer takes neither the first keys nor the recent ones. */
    consume(r, 4, NULL, KEY_AFFINITY_STICKY, 60000);
    visit_keys(r, RECENT, KEYS, after);
    visit_keys(r, 0, 12000, after);
    assert_true(memcmp(before, after, 8192) == 0 &&
                memcmp(before + RECENT, after + RECENT, KEYS - RECENT) == 0);
    assert_in_range(queue_engine_take_moved_keys(r->leader->engine), 1, 2000);
    rig_stop(r);
}

TEST(test_leases_from_before_the_affinity_keep_their_keys)
{
    struct rig *r = rig_start("");
    rig_consume(r, 1, 3);
    publish(r, "xry");
    assert_received(r, 1, "0-2");
    rig_consume(r, 2, 1);
    publish(r, "y");
    assert_received(r, 2, "3");
    consume(r, 3, NULL, KEY_AFFINITY_STICKY, 10);
    publish(r, "xyz");
    assert_received(r, 3, "6");
    rig_credit(r, 1, 10);
    assert_received(r, 1, "4"); /* Two consumers still have y. */
    rig_settle(r, 2, OUTCOME_DONE, 3, 1, 1);
    assert_received(r, 1, "5");
    rig_stop(r);
}

TEST(test_back_off_holds_back_only_its_key)
{
    struct rig *r = rig_start("key-affinity=sticky;backoff-min=100ms;jitter=0");
    rig_consume(r, 1, 10);
    publish(r, "x");
    assert_received(r, 1, "0");
    rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 1);
    publish(r, "xyr");
    assert_received(r, 1, "2-3");
    assert_received_after(r, 100, 1, "0#2 1");
    rig_stop(r);
}

TEST(test_messages_without_a_key_cost_no_state)
{
    struct rig *r = rig_start("");
    consume(r, 1, NULL, KEY_AFFINITY_STICKY, 1000);
    publish_blue(r, 1, 0);
    assert_received(r, 1, "0-999");
    assert_int_equal(rig_committed_state(r)->open.count + rig_committed_state(r)->assignments.count, 1);
    rig_stop(r);
}

TEST(test_balanced_key_moves_only_after_its_leases)
{
    static const char keys[] = "ABCDEFGHIJKLMNOP";
    struct rig *r = rig_start("");
    consume(r, 1, NULL, KEY_AFFINITY_BALANCED, 100);
    publish(r, keys);
    assert_received(r, 1, "0-15");
    consume(r, 2, NULL, KEY_AFFINITY_BALANCED, 100);
    publish(r, keys);
    assert_received(r, 2, "");
    size_t stayed = r->deliveries.size / sizeof(struct rig_delivery);
    assert_in_range(stayed, 1, 15);
    rig_settle(r, 1, OUTCOME_DONE, 0, 16, 1);
    rig_run(r, 5);
    rig_received(r, 1);
    assert_int_equal(r->deliveries.size / sizeof(struct rig_delivery), 16 - stayed);
    rig_attach(r, 3, ATTACH(.is_consumer = true));
    assert_int_equal(rig_await(r)->error, ERR_EXCLUSIVE_CONSUMER);
    rig_stop(r);
}

static const Flotilla__QueueResult *take(struct rig *r)
{
    Flotilla__QueueTake request = PROTOBUF(Flotilla__QueueTake, flotilla__queue_take__descriptor,
                                           .messages = 5, .bytes = 1000, .lease_ms = 100);
    rig_send(r, 0, &FRAME(TAKE, take, &request), NULL);
    return rig_await(r);
}

TEST(test_takes_cannot_break_affinity)
{
    struct rig *r = rig_start("");
    consume(r, 1, NULL, KEY_AFFINITY_STICKY, 1);
    publish(r, "xyx");
    assert_received(r, 1, "0");
    const Flotilla__QueueResult *result = take(r);
    assert_true(result->n_runs == 1 && result->runs[0]->first == 1 && result->runs[0]->count == 1);
    publish(r, "y");
    rig_credit(r, 1, 5);
    assert_received(r, 1, "2");
    rig_define(r, 1, "key-affinity=sticky");
    assert_int_equal(take(r)->error, ERR_UNSUPPORTED);
    rig_stop(r);
}

TEST(test_take_passes_the_keys_of_an_idle_consumer)
{
    static const char *const queues[] = {"priorities=10", "order=key"};
    for (size_t i = 0; i < 2; i++) {
        struct rig *r = rig_start(queues[i]);
        consume(r, 1, NULL, KEY_AFFINITY_STICKY, 1);
        publish(r, "x");
        assert_received(r, 1, "0");
        rig_settle(r, 1, OUTCOME_DONE, 0, 1, 1);
        rig_publish(r, 6000, MESSAGE(.key = "x")); /* More than a pass reads. */
        publish(r, "yxyz");
        rig_await(r);
        int64_t taken[2], count = 0;
        for (const Flotilla__QueueResult *result; (result = take(r))->n_runs > 0;)
            for (size_t k = 0; k < result->n_runs; k++) {
                assert_true(count < 2 && result->runs[k]->count == 1);
                taken[count++] = result->runs[k]->first;
            }
        assert_true(count == 2 && taken[0] == 6001 && taken[1] == 6004);
        rig_credit(r, 1, 1);
        assert_received(r, 1, "1");
        rig_stop(r);
    }
}

TEST(test_prepared_lease_keeps_its_key_until_the_marker)
{
    for (int commits = 0; commits < 2; commits++) {
        struct rig *r = rig_start("");
        consume(r, 1, NULL, KEY_AFFINITY_STICKY, 1);
        publish(r, "xx");
        assert_received(r, 1, "0");
        Flotilla__QueuePrepare prepare =
            PROTOBUF(Flotilla__QueuePrepare, flotilla__queue_prepare__descriptor, .n_ranges = 1,
                     .ranges = (Flotilla__LeaseRange *[]){&LEASES(0, 1, 1)}, .transactional_id = (char *)"t");
        struct recipient from = {{RIG_ROUTER_NODE, RIG_ROUTER_BOOT}, r->term, r->queue_id, .holder = 1};
        leader_prepare(leader_of(r), &from, &prepare);
        rig_run(r, 5);
        rig_detach(r, 1);
        rig_await(r);
        rig_elect(r, 1);
        consume(r, 2, NULL, KEY_AFFINITY_STICKY, 5);
        assert_received(r, 2, "");
        assert_int_equal(
            leader_before_marker(leader_of(r), &(struct marker){.producer_epoch = 1, .commits = commits}), 1);
        assert_received(r, 2, commits ? "1" : "0#2 1");
        rig_stop(r);
    }
}

TEST(test_keys_that_wait_for_a_slow_consumer_fill_the_state)
{
    struct rig *r = rig_start("");
    consume(r, 1, NULL, KEY_AFFINITY_STICKY, 1);
    for (unsigned i = 0; i < 33; i++) {
        rig_publish(r, 1000, MESSAGE(.key = "x"));
        rig_await(r);
    }
    publish(r, "y");
    assert_false(rig_describe(r)->is_state_full);
    rig_consume(r, 2, 1);
    assert_received_after(r, 100, 2, "");
    assert_true(rig_describe(r)->is_state_full);
    rig_credit(r, 1, 500);
    assert_received_after(r, 100, 2, "33000");
    assert_false(rig_describe(r)->is_state_full);
    rig_stop(r);
}

/* The timer fills the state with messages of x, which wait for offset 2. Offset 1 precedes that, and is not
 * open either. */
TEST(test_full_state_still_delivers_the_messages_that_the_open_ones_await)
{
    struct rig *r = rig_start("key-affinity=sticky;backoff-min=1s;jitter=0;max-length=1000");
    limit_override(leader_of(r)->log->env, LIMIT_PARTITION_RANGES, 8); /* 32 messages. */
    rig_consume(r, 1, 100);
    publish(r, "x");
    assert_received(r, 1, "0");
    rig_settle(r, 1, OUTCOME_RETRY, 0, 1, 1);
    rig_publish(r, 1, MESSAGE(.due_in_ms = 1500));
    rig_publish(r, 1, MESSAGE(.key = "x", .due_in_ms = 500));
    rig_publish(r, 40, MESSAGE(.key = "x", .due_in_ms = 200));
    assert_received_after(r, 2000, 1, "0#2");
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 2);
    assert_received_after(r, 100, 1, "1");
    rig_settle(r, 1, OUTCOME_DONE, 1, 1, 1);
    assert_received_after(r, 100, 1, "2-34");
    rig_stop(r);
}

/* Offset 2 is parked for the first consumer. Offset 0 then returns to the back, and takes the last place
 * among the parked messages, so the search stops at offset 1. */
TEST(test_message_at_the_back_is_delivered_at_the_limit_of_parked_messages)
{
    struct rig *r = rig_start("amqp-type=quorum;max-attempts=none");
    limit_override(leader_of(r)->log->env, LIMIT_PARKED_MESSAGES, 16);
    consume(r, 1, NULL, KEY_AFFINITY_STICKY, 2);
    rig_publish(r, 17, MESSAGE(.key = "x"));
    assert_received(r, 1, "0-1");
    rig_consume(r, 2, 1);
    assert_received(r, 2, "");

    rig_settle(r, 1, OUTCOME_RELEASE, 0, 2, 1);
    assert_received(r, 2, "");
    rig_credit(r, 1, 1);
    assert_received(r, 1, "0#2");
    rig_stop(r);
}

/* A leader of another version must find the same entries and choose the same consumers. */
TEST(test_hashes_have_their_stored_values)
{
    struct rig *r = rig_start("");
    consume(r, 1, "color IS NULL", KEY_AFFINITY_STICKY, 10);
    publish(r, "x");
    assert_received(r, 1, "0");
    assert_non_null(range_set_at(&rig_committed_state(r)->assignments, INT64_C(0x22eef2a303c9fd00)));
    rig_stop(r);

    r = rig_start("");
    consume(r, 1, NULL, KEY_AFFINITY_BALANCED, 10);
    consume(r, 2, NULL, KEY_AFFINITY_BALANCED, 10);
    publish(r, "stuvwxyz");
    assert_received(r, 1, "3 6");
    assert_received(r, 2, "0-2 4-5 7");
    assert_non_null(range_set_at(&rig_committed_state(r)->assignments, INT64_C(0x13f3127bb4d84edd)));
    rig_stop(r);
}
