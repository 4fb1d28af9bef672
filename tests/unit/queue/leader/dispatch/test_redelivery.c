/* Tests which messages return to a queue, and in which order. */
#include "node/queue/leader/served_queue.h"
#include "proto/marker.h"
#include "tests/unit/queue/leader/dispatch/fixture.h"

TEST(test_quorum_queue_redelivers_in_the_order_of_return)
{
    struct rig *r = rig_start("amqp-type=quorum;backoff-min=10ms;jitter=0");
    consume(r, 1, NULL, KEY_AFFINITY_NONE, 2);
    publish(r, "xy");
    assert_received(r, 1, "0-1");
    for (int64_t offset = 1; offset >= 0; offset--) {
        rig_settle(r, 1, OUTCOME_RETRY, offset, 1, 1);
        rig_run(r, 50);
    }
    rig_credit(r, 1, 1);
    assert_received(r, 1, "1#2");
    rig_stop(r);
}

/* The cursor opens the second message to get past it. A redrive that fails leaves such a message too. */
TEST(test_returned_message_precedes_a_new_one_that_is_open)
{
    struct rig *r = rig_start("rules=redelivers-in-order;order=key");
    publish(r, "xxy");
    consume(r, 1, NULL, KEY_AFFINITY_NONE, 2);
    assert_received(r, 1, "0 2");
    rig_settle(r, 1, OUTCOME_RELEASE, 2, 1, 1);
    rig_settle(r, 1, OUTCOME_DONE, 0, 1, 1);
    rig_run(r, 50);
    rig_credit(r, 1, 1);
    assert_received(r, 1, "2#2");
    rig_stop(r);
}

TEST(test_consumers_of_a_dead_node_return_messages_oldest_first)
{
    for (int elects = 0; elects < 2; elects++) {
        struct rig *r = rig_start("amqp-type=quorum");
        publish(r, "xy");
        consume(r, 1, NULL, KEY_AFFINITY_NONE, 1);
        assert_received(r, 1, "0");
        consume(r, 2, NULL, KEY_AFFINITY_NONE, 1);
        assert_received(r, 2, "1");
        r->router_has_ended = true;
        if (elects)
            rig_elect(r, 1);
        else
            queue_engine_node_died(r->leader->engine, RIG_ROUTER_NODE);
        rig_run(r, 50);
        assert_int_equal(rig_describe(r)->ready, 2);
        assert_int_equal(range_set_first(&rig_committed_state(r)->open, RANGES_READY)->first, 0);
        rig_stop(r);
    }
}

TEST(test_order_of_a_key_precedes_the_order_of_return)
{
    struct rig *r = rig_start("topic=t;start=earliest;rules=redelivers-in-order;backoff-min=10ms;jitter=0");
    consume(r, 1, NULL, KEY_AFFINITY_STICKY, 2);
    publish(r, "xx");
    assert_received(r, 1, "0-1");
    for (int64_t offset = 1; offset >= 0; offset--) {
        rig_settle(r, 1, OUTCOME_RETRY, offset, 1, 1);
        rig_run(r, 50);
    }
    rig_credit(r, 1, 1);
    assert_received(r, 1, "0#2");
    rig_stop(r);
}

TEST(test_first_sticky_key_starts_with_its_message_at_the_back)
{
    struct rig *r = rig_start("amqp-type=quorum;max-attempts=none");
    consume(r, 1, NULL, KEY_AFFINITY_NONE, 1);
    publish(r, "xyx");
    assert_received(r, 1, "0");
    rig_settle(r, 1, OUTCOME_RELEASE, 0, 1, 1);
    rig_credit(r, 1, 1);
    assert_received(r, 1, "1");
    consume(r, 2, NULL, KEY_AFFINITY_STICKY, 1);
    assert_received(r, 2, "0#2");
    rig_stop(r);
}

TEST(test_acknowledgement_of_any_delivery_spares_a_prepared_lease)
{
    struct rig *r = rig_start("");
    publish(r, "xy");
    rig_consume(r, 1, 2);
    assert_received(r, 1, "0-1");
    Flotilla__QueuePrepare prepare =
        PROTOBUF(Flotilla__QueuePrepare, flotilla__queue_prepare__descriptor, .n_ranges = 1,
                 .ranges = (Flotilla__LeaseRange *[]){&LEASES(0, 1, 1)}, .transactional_id = (char *)"t");
    struct recipient from = {{RIG_ROUTER_NODE, RIG_ROUTER_BOOT}, r->term, r->queue_id, .holder = 1};
    leader_prepare(leader_of(r), &from, &prepare);
    rig_run(r, 5);
    rig_consume(r, 2, 5);
    rig_settle(r, 2, OUTCOME_DONE, 0, 2, 0);
    assert_int_equal(rig_await(r)->n_lost, 1);
    rig_detach(r, 1);
    rig_await(r);
    assert_int_equal(leader_before_marker(leader_of(r), &(struct marker){.producer_epoch = 1}), 1);
    assert_received(r, 2, "0#2");
    rig_stop(r);
}
