/* Tests consumers with selectors. */
#include "node/env/limit_usage.h"
#include "node/queue/leader/served_queue.h"
#include "node/selector/selector.h"
#include "tests/unit/queue/leader/dispatch/fixture.h"
#include <malloc.h>
#include <stdio.h>

TEST(test_selector_leaves_other_messages_unchanged_and_in_order)
{
    struct rig *r = rig_start("");
    publish(r, "brbbrb");
    consume(r, 1, RED, 0, 10);
    assert_received(r, 1, "1 4");
    rig_elect(r, 1);
    rig_consume(r, 2, 10);
    assert_received(r, 2, "0 2-3 5");
    rig_attach(r, 3, ATTACH(.selector = (char *)"color ="));
    assert_int_equal(rig_await(r)->error, ERR_INVALID_SELECTOR);
    rig_stop(r);
}

TEST(test_selector_gets_a_message_that_returns_behind_its_search)
{
    struct rig *r = rig_start("");
    publish(r, "rbr");
    rig_consume(r, 2, 2);
    assert_received(r, 2, "0-1");
    consume(r, 1, RED, 0, 10);
    assert_received(r, 1, "2");
    rig_detach(r, 2);
    assert_received(r, 1, "0#2");
    rig_stop(r);
}

TEST(test_poll_waits_for_a_match_behind_a_large_backlog)
{
    struct rig *r = rig_start("priorities=10;default-priority=4");
    publish_blue(r, 300, 0);
    publish(r, "r");
    rig_attach(r, 1, ATTACH(.selector = (char *)RED));
    rig_poll(r, 1, 5, false);
    assert_int_equal(rig_await(r)->count, 0);
    assert_string_equal(rig_received(r, 1), "300000");
    assert_true(rig_committed_state(r)->open.count <= 2 && rig_committed_state(r)->skipped.count == 1);
    assert_int_equal(rig_describe(r)->ready, 300000);
    rig_poll(r, 1, 5, true);
    publish(r, "b");
    rig_run(r, 5);
    assert_int_equal(r->offers, 0);
    publish(r, "r");
    rig_run(r, 5);
    assert_int_equal(r->offers, 1);
    rig_stop(r);
}

/* Each claim used to pass its offer on to the next waiter, whose record then evicted its own. */
TEST(test_claim_keeps_its_offer_while_its_record_is_read_again)
{
    struct rig *r = rig_start(NULL);
    record_budget_destroy(r->runtime.records);
    r->runtime.records = record_budget_create(1); /* The cache keeps only one batch. */
    rig_define(r, 1, "topic=t");
    rig_attach(r, 1, ATTACH(.selector = (char *)RED));
    rig_attach(r, 2, ATTACH(.selector = (char *)BLUE));
    rig_poll(r, 1, 1, true);
    rig_poll(r, 2, 1, true);
    rig_run(r, 5);
    rig_publish(r, 1, MESSAGE(.color = "red", .body_size = 100000));
    rig_run(r, 5);
    rig_publish(r, 1, MESSAGE(.color = "blue", .body_size = 100000));
    rig_run(r, 5);
    assert_int_equal(r->offers, 1);
    const unsigned reads = r->log_reads;
    rig_poll(r, 1, 1, true);
    assert_received(r, 1, "0");
    assert_true(r->log_reads > reads);
    assert_int_equal(r->offers, 2);
    rig_poll(r, 2, 1, true);
    assert_received(r, 2, "1");
    rig_stop(r);
}

TEST(test_later_requesters_do_not_read_the_backlog_again)
{
    struct rig *r = rig_start("");
    publish_blue(r, 50, 0);
    for (unsigned i = 0; i < 3; i++) {
        char id[8], selector[64], expected[8];
        snprintf(id, sizeof id, "id%u", i);
        snprintf(selector, sizeof selector, "JMSCorrelationID = '%s'", id);
        snprintf(expected, sizeof expected, "%u", 50000 + i);
        rig_publish(r, 1, MESSAGE(.correlation_id = id));
        rig_await(r);
        rig_attach(r, 1 + i, ATTACH(.selector = selector, .selector_syntax = SELECTOR_JMS));
        rig_poll(r, 1 + i, 1, false);
        /* One pass reads at most 4096 records. */
        const struct served_queue *q = queue_engine_probe(r->leader->engine).served->items[0];
        leader_plan(q->leader);
        assert_int_equal(q->state->open.messages_in[MESSAGE_LEASED], i > 0 ? i + 1 : 0);
        rig_await(r);
        assert_string_equal(rig_received(r, 1 + i), expected);
    }
    rig_stop(r);
}

TEST(test_unwanted_message_does_not_stop_the_cursor)
{
    struct rig *r = rig_start("");
    publish(r, "brrr");
    consume(r, 1, RED, 0, 10);
    assert_received(r, 1, "1-3");
    assert_int_equal(rig_committed_state(r)->next[0], 4);
    assert_int_equal(rig_committed_state(r)->skipped.count, 0);
    rig_stop(r);
}

TEST(test_selector_respects_priorities_delays_and_expiry)
{
    struct rig *r = rig_start("priorities=3;dead-letter=drop");
    publish(r, "br");
    rig_publish(r, 1, MESSAGE(.color = "red", .due_in_ms = 100));
    rig_publish(r, 1, MESSAGE(.color = "red", .ttl = "5"));
    rig_publish(r, 1, MESSAGE(.color = "blue", .priority = "2"));
    rig_publish(r, 1, MESSAGE(.color = "red", .priority = "2"));
    rig_run(r, 20);
    consume(r, 1, RED, 0, 10);
    assert_received(r, 1, "5 1");
    assert_int_equal(rig_describe(r)->expired, 1);
    assert_received_after(r, 100, 1, "2");
    rig_stop(r);
}

TEST(test_selector_finds_a_due_message_beyond_the_window_of_the_timer)
{
    struct rig *r = rig_start("");
    publish_blue(r, 3, 100);
    rig_publish(r, 1, MESSAGE(.color = "red", .due_in_ms = 200));
    consume(r, 1, RED, 0, 10);
    assert_received_after(r, 150, 1, "");
    assert_received_after(r, 60, 1, "3000");
    rig_stop(r);
}

TEST(test_selector_keeps_order_by_key)
{
    struct rig *r = rig_start("order=key");
    rig_stage(r, MESSAGE(.key = "k", .color = "blue"));
    rig_stage(r, MESSAGE(.key = "k", .color = "red"));
    rig_publish(r, 1, MESSAGE(.key = "l", .color = "red"));
    consume(r, 1, RED, 0, 10);
    assert_received(r, 1, "2");
    consume(r, 2, BLUE, 0, 10);
    assert_received(r, 2, "0");
    assert_received(r, 1, "");
    rig_settle(r, 2, OUTCOME_DONE, 0, 1, 1);
    assert_received(r, 1, "1");
    rig_stop(r);
}

TEST(test_match_beyond_the_reach_of_order_by_key_fills_the_state)
{
    struct rig *r = rig_start("order=key");
    publish_blue(r, 66, 0);
    rig_publish(r, 1, MESSAGE(.key = "k", .color = "red"));
    consume(r, 1, RED, 0, 10);
    assert_received_after(r, 200, 1, "");
    assert_true(rig_describe(r)->is_state_full);
    rig_run(r, 61000);
    assert_int_equal(r->detached_error, ERR_QUEUE_STATE_FULL);
    consume(r, 1, RED, 0, 10);
    consume(r, 2, BLUE, 0, 1000);
    assert_received_after(r, 100, 1, "66000");
    assert_false(rig_describe(r)->is_state_full);
    rig_stop(r);
}

TEST(test_selector_that_a_half_full_pool_stops_gets_an_error)
{
    struct rig *r = rig_start("order=key");
    limit_override(r->env, LIMIT_PARTITION_RANGES, 2000);
    for (unsigned i = 0; i < 600; i++) {
        rig_stage(r, MESSAGE(.key = "a", .color = "blue"));
        rig_stage(r, MESSAGE(.key = "b", .color = "blue"));
    }
    rig_publish(r, 1, MESSAGE(.key = "k", .color = "red"));
    consume(r, 1, RED, 0, 10);
    assert_received_after(r, 200, 1, "");
    rig_run(r, 61000);
    assert_int_equal(r->detached_error, ERR_QUEUE_STATE_FULL);
    rig_stop(r);
}

TEST(test_selector_that_unwanted_messages_stop_gets_an_error)
{
    enum { RED_MESSAGES = 34000 };
    struct rig *r = rig_start("");
    for (unsigned i = 1; i <= RED_MESSAGES; i++) {
        rig_stage(r, MESSAGE(.color = "blue"));
        rig_stage(r, MESSAGE(.color = "red"));
        if (i % 1000 == 0) {
            rig_publish_staged(r);
            rig_await(r);
        }
    }
    consume(r, 1, RED, 0, RED_MESSAGES);
    consume(r, 2, "color = 'green'", 0, 1);
    rig_run(r, 70000);
    assert_in_range(r->deliveries.size / sizeof(struct rig_delivery), 30000, RED_MESSAGES - 1);
    assert_int_equal(r->detached_error, 0); /* The error would cost its messages an attempt. */
    rig_settle(r, 1, OUTCOME_DONE, 0, 2 * RED_MESSAGES, 1);
    rig_run(r, 100);
    assert_int_equal(r->detached_error, ERR_QUEUE_STATE_FULL);
    assert_int_equal(rig_describe(r)->consumers, 1);
    rig_stop(r);
}

static size_t heap_bytes(void)
{
    struct mallinfo2 info = mallinfo2();
    return info.uordblks + info.hblkhd;
}

TEST(test_selectors_share_one_limit_on_their_candidates)
{
    enum { RETURNED = 30000, LAST = RIG_HOLDERS - 1 };
    struct rig *r = rig_start("backoff-min=0");
    publish_blue(r, 2 * RETURNED / 1000, 0);
    rig_publish(r, 1, MESSAGE(.color = "6"));
    rig_consume(r, LAST, 2 * RETURNED + 1);
    rig_run(r, 100);
    for (int64_t i = 0; i <= RETURNED; i++)
        rig_settle(r, LAST, OUTCOME_UNSENT, 2 * i, 1, 1);
    rig_await(r);
    rig_received(r, LAST);
    for (unsigned holder = 1; holder < LAST; holder++) {
        char selector[32];
        snprintf(selector, sizeof selector, "color = '%u'", holder);
        consume(r, holder, selector, 0, 0);
    }
    size_t before = heap_bytes();
    for (unsigned holder = 1; holder < LAST; holder++)
        rig_credit(r, holder, 1);
    leader_plan(leader_of(r));
    assert_true(heap_bytes() < before + 1024 * 1024);
    assert_received_after(r, 200, 6, "60000");
    rig_stop(r);
}

TEST(test_credit_of_a_selector_does_not_raise_the_length_limit)
{
    struct rig *r = rig_start("max-length=1;overflow=reject-publish");
    consume(r, 1, RED, 0, 10);
    rig_run(r, 5);
    publish(r, "bb");
    assert_int_equal(rig_await(r)->error, ERR_QUEUE_FULL);
    rig_stop(r);
}

TEST(test_selector_in_a_full_pool_keeps_capacity_for_its_matches)
{
    struct rig *r = rig_start("");
    r->ranges += limit_configure(r->env, LIMIT_OPEN_RANGES, 100000); /* Other logs have them. */
    publish_blue(r, 2, 0);
    rig_publish(r, 3, MESSAGE(.color = "red"));
    consume(r, 1, RED, 0, 10);
    assert_received_after(r, 200, 1, "2000-2002");
    r->ranges -= 100000;
    rig_stop(r);
}

TEST(test_selector_whose_capacity_unwanted_messages_hold_gets_an_error)
{
    struct rig *r = rig_start("");
    publish_blue(r, 2, 0);
    rig_publish(r, 1, MESSAGE(.color = "red"));
    consume(r, 1, RED, 0, 10);
    consume(r, 2, "color = 'green'", 0, 1);
    assert_received_after(r, 200, 1, "2000");
    rig_settle(r, 1, OUTCOME_DONE, 2000, 1, 1);
    r->ranges += limit_configure(r->env, LIMIT_OPEN_RANGES, 100000);
    rig_publish(r, 1, MESSAGE(.color = "red"));
    assert_received_after(r, 61000, 1, "");
    assert_int_equal(r->detached_error, ERR_QUEUE_STATE_FULL);
    assert_int_equal(rig_describe(r)->consumers, 1);
    r->ranges -= 100000;
    rig_stop(r);
}
