/* Tests how AMQP clients consume, settle and requeue. */
#include "tests/unit/frontend/amqp/channel/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_requeued_messages_return_to_their_places_without_limit)
{
    fill("abc");
    for (unsigned round = 0; round < 25; round++) {
        uint64_t a = amqp_client_get(c, "q", "a"), b = amqp_client_get(c, "q", "b");
        assert_int_equal(c->method.redelivered, round > 0);
        amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = b, .requeue = true));
        amqp_client_send(c, METHOD(BASIC_NACK, .delivery_tag = a, .requeue = true));
    }
}

TEST(test_redelivery_has_only_the_counts_of_its_type_of_queue)
{
    static const struct {
        const char *queue, *arguments;
        bool has_failures, has_deliveries;
    } rows[] = {{"classic", "", false, false},
                {"quorum", "x-queue-type=quorum", true, false},
                {"limited", "x-delivery-limit=5", true, false},
                {"retrying", "x-queue-type=quorum x-delayed-retry-type=disabled", true, true}};
    struct amqp_value value;
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        amqp_client_declare(c, rows[i].queue, rows[i].arguments);
        amqp_client_publish(c, "", rows[i].queue, "m");
        amqp_client_send(
            c, METHOD(BASIC_REJECT, .delivery_tag = amqp_client_get(c, rows[i].queue, "m"), .requeue = true));
        amqp_client_get(c, rows[i].queue, "m");
        assert_int_equal(amqp_table_find(headers(), "x-delivery-count", &value), rows[i].has_failures);
        assert_int_equal(amqp_table_find(headers(), "x-acquired-count", &value), rows[i].has_deliveries);
        if (rows[i].has_failures)
            assert_int_equal(number(headers(), "x-delivery-count"), 1);
    }
}

TEST(test_cancel_keeps_messages_and_channel_close_returns_them)
{
    fill("abc");
    amqp_client_consume(c, "q", "t");
    uint64_t a = amqp_client_delivery(c, "a");
    amqp_client_delivery(c, "b");
    amqp_client_delivery(c, "c");
    amqp_client_call(c, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("t")));
    assert_int_equal(amqp_client_count(c, "q"), 0);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = a));
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    amqp_client_get(other, "q", "b");
    amqp_client_get(other, "q", "c");
    amqp_client_send(other, METHOD(BASIC_ACK, .multiple = true));
    amqp_client_call(other, METHOD(CONNECTION_CLOSE));
    amqp_client_open_channel(c, 1);
    assert_int_equal(amqp_client_count(c, "q"), 0);
    assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_amqp_unacknowledged"), 0);
}

static void expect_deliveries(unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        amqp_client_expect(c, AMQP_BASIC_DELIVER);
    amqp_client_expect_nothing(c, QUIET_MS);
}

TEST(test_prefetch_applies_per_consumer_or_per_channel)
{
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 2));
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 3, .global = true));
    amqp_client_consume(c, "q", "1");
    amqp_client_consume(c, "q", "2");
    fill("abcdefgh");
    expect_deliveries(3);
    amqp_client_call(c, METHOD(BASIC_QOS, .global = true));
    expect_deliveries(1);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = 2, .multiple = true));
    expect_deliveries(2);
}

TEST(test_prefetch_of_celery_applies_to_running_consumers)
{
    amqp_node_reconnect(&node, c, &(struct amqp_client_options){.product = "py-amqp"});
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 1));
    amqp_client_consume(c, "q", "t");
    fill("abcd");
    expect_deliveries(1);
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 3));
    expect_deliveries(2);
}

TEST(test_consumer_timeout_closes_channel)
{
    amqp_client_declare(c, "timed", "x-consumer-timeout=2000");
    amqp_client_publish(c, "", "timed", "m");
    amqp_client_get(c, "timed", "m");
    amqp_client_expect_nothing(c, 1500);
    assert_int_equal(amqp_client_result(c), 406);
    amqp_client_get(c, "timed", "m");
}

TEST(test_delivery_tags_survive_elections)
{
    amqp_node_close(&node);
    amqp_node_open(&node, 3, NULL);
    const char *const queues[] = {"q", "r", "s"}; /* Their leaders are on different nodes. */
    for (unsigned i = 0; i < 3; i++) {
        amqp_client_declare(c, queues[i], "");
        amqp_client_consume(c, queues[i], queues[i]);
        amqp_client_publish(c, "", queues[i], "m");
        amqp_client_delivery(c, "m");
    }
    local_nodes_kill_node(&node.cluster, 1);
    amqp_client_expect_nothing(c, 10000);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = 3, .multiple = true));
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(amqp_client_count(other, queues[i]), 0);
}

enum { PAUSE_US = 100 /* Separates two frames of a client. */ };

/* Returns the virtual time for getting and acknowledging one message, which is from each queue in turn. */
static uint64_t time_gets_us(const char *const queues[2], bool acknowledges)
{
    enum { GETS = 50 };
    for (unsigned i = 0; i < GETS + 2; i++)
        amqp_client_publish(c, "", queues[i % 2], "m");
    amqp_client_get(c, queues[0], "m");
    amqp_client_get(c, queues[1], "m");
    uint64_t start_ns = sim_now_ns(node.cluster.sim);
    for (unsigned i = 0; i < GETS; i++) {
        uint64_t tag = amqp_client_get(c, queues[i % 2], "m");
        if (!acknowledges)
            continue;
        amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
        sim_run_for(node.cluster.sim, PAUSE_US * 1000);
    }
    return (sim_now_ns(node.cluster.sim) - start_ns) / 1000 / GETS;
}

TEST(test_get_does_not_wait_for_a_lazy_acknowledgement)
{
    const char *const one[] = {"q", "q"}, *const two[] = {"q", "r"};
    amqp_client_declare(c, "r", "");
    uint64_t alone_us = time_gets_us(one, false), same_us = time_gets_us(one, true),
             other_us = time_gets_us(two, true);
    print_message("a get takes %d us, after an ack %d us, and after one in another queue %d us\n",
                  (int)alone_us, (int)same_us - PAUSE_US, (int)other_us - PAUSE_US);
    assert_true(same_us - PAUSE_US < alone_us * 5 / 4); /* One commit has both. */
    assert_true(other_us - PAUSE_US < alone_us * 9 / 4);
}

TEST(test_quorum_queue_returns_messages_in_the_order_of_delivery)
{
    amqp_client_declare(c, "jobs", "x-queue-type=quorum");
    amqp_client_publish(c, "", "jobs", "a");
    amqp_client_publish(c, "", "jobs", "b");
    amqp_client_consume(c, "jobs", "tag");
    uint64_t first = amqp_client_delivery(c, "a");
    amqp_client_delivery(c, "b");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = first, .requeue = true));
    amqp_client_delivery(c, "a");
    amqp_client_publish(c, "", "jobs", "c");
    amqp_client_delivery(c, "c");
    amqp_client_call(c, METHOD(BASIC_RECOVER, .requeue = true));
    const char *const order[] = {"b", "a", "c"};
    for (size_t i = 0; i < 3; i++)
        amqp_client_delivery(c, order[i]);
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    amqp_client_call(c, METHOD(CHANNEL_OPEN));
    for (size_t i = 0; i < 3; i++)
        amqp_client_get(c, "jobs", order[i]);
}

TEST(test_quorum_queue_without_a_limit_requeues_at_the_back)
{
    amqp_client_declare(c, "jobs", "x-queue-type=quorum x-delivery-limit=-1");
    amqp_client_publish(c, "", "jobs", "poison");
    amqp_client_publish(c, "", "jobs", "earlier");
    uint64_t tag = amqp_client_get(c, "jobs", "poison");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = tag, .requeue = true));
    assert_int_equal(amqp_client_count(c, "jobs"), 2);
    amqp_client_publish(c, "", "jobs", "later");
    amqp_client_consume(c, "jobs", "tag");
    amqp_client_delivery(c, "earlier");
    amqp_client_delivery(c, "poison");
    amqp_client_delivery(c, "later");
}

TEST(test_requeue_drops_the_head_only_of_a_full_queue)
{
    amqp_client_declare(c, "jobs", "x-max-length=1");
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 1));
    amqp_client_consume(c, "jobs", "tag");
    amqp_client_publish(c, "", "jobs", "a");
    uint64_t tag = amqp_client_delivery(c, "a");
    amqp_client_publish(c, "", "jobs", "b");
    assert_int_equal(amqp_client_count(c, "jobs"), 1);
    for (int i = 0; i < 2; i++) {
        amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = tag, .requeue = true));
        tag = amqp_client_delivery(c, "b");
    }
}

TEST(test_delivery_times_out_after_half_an_hour_by_default)
{
    fill("a");
    amqp_client_get(c, "q", "a");
    amqp_client_expect_nothing(c, 30 * 60 * 1000 - QUIET_MS);
    assert_int_equal(amqp_client_result(c), 406);
}
