/* Tests how AMQP queues are declared and deleted. */
#include "tests/unit/frontend/amqp/channel/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_declaration_ignores_unknown_arguments_and_passive_flags)
{
    amqp_client_declare(c, "q", "x-queue-type=classic x-queue-mode=lazy colour=red");
    amqp_client_call(c, METHOD(QUEUE_DECLARE, Q, .passive = true, .exclusive = true, .auto_delete = true));
    assert_amqp_text(amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = TEXT("pl\r\nain")))->queue, "plain");
    amqp_client_publish(c, "", "plain", "m");
    assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE))->message_count, 1);
}

TEST(test_removing_what_is_absent_succeeds)
{
    amqp_client_call(c, METHOD(QUEUE_DELETE, .queue = TEXT("no")));
    amqp_client_call(c, METHOD(EXCHANGE_DELETE, .exchange = TEXT("no")));
    amqp_client_call(c, METHOD(QUEUE_UNBIND, .queue = TEXT("no"), .exchange = TEXT("no")));
    amqp_client_call(c, METHOD(EXCHANGE_UNBIND, .destination = TEXT("no"), .exchange = TEXT("no")));
    amqp_client_call(c, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("no")));
}

TEST(test_exclusive_and_auto_delete_queues_end_with_their_users)
{
    amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = TEXT("own"), .exclusive = true));
    amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = TEXT("auto"), .auto_delete = true));
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_consume(c, "auto", "t");
    amqp_client_call(c, METHOD(CONNECTION_CLOSE));
    amqp_client_call(other, METHOD(QUEUE_DECLARE, .queue = TEXT("own"), .exclusive = true));
    amqp_client_expect_nothing(other, QUIET_MS);
    assert_int_equal(amqp_client_try(other, METHOD(QUEUE_DECLARE, .queue = TEXT("auto"), .passive = true)),
                     404);
}

TEST(test_deleted_queue_cancels_consumers_that_accept_it)
{
    amqp_node_reconnect(&node, other, &(struct amqp_client_options){.lacks_capabilities = true});
    fill("a");
    amqp_client_consume(c, "q", "t");
    uint64_t tag = amqp_client_delivery(c, "a");
    amqp_client_consume(other, "q", "t");
    amqp_client_call(other, METHOD(QUEUE_DELETE, Q));
    assert_amqp_text(amqp_client_expect(c, AMQP_BASIC_CANCEL)->consumer_tag, "t");
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_expect_nothing(other, QUIET_MS);
}

TEST(test_deleted_queue_closes_the_channel_of_a_consumer_without_cancel)
{
    amqp_node_reconnect(&node, other, &(struct amqp_client_options){.lacks_capabilities = true});
    fill("");
    amqp_client_consume(other, "q", "t");
    amqp_client_call(c, METHOD(QUEUE_DELETE, Q));
    assert_int_equal(amqp_client_result(other), 404);
}

TEST(test_attached_queue_delivers_records_of_topic)
{
    struct client native;
    uint8_t id[16];
    local_nodes_connect(&node.cluster, 0, &native);
    create_topic(&native, "events", 1, 1, id);
    amqp_client_declare(c, "listener", "x-topic=events");
    assert_int_equal(produce(&native, id, 0, "e", 1, -1, NULL), 0);
    client_close(&native);
    amqp_client_get(c, "listener", "e-0");
    assert_amqp_text(c->method.routing_key, "listener");
}

TEST(test_attached_queue_backs_off_and_keeps_its_dead_letters)
{
    struct client native;
    uint8_t id[16];
    local_nodes_connect(&node.cluster, 0, &native);
    create_topic(&native, "events", 1, 1, id);
    for (unsigned i = 0; i < 2; i++) {
        amqp_client_declare(c, "plain", "x-topic=events");
        amqp_client_declare(c, "limited", "x-topic=events x-queue-type=quorum x-delivery-limit=0");
    }
    assert_int_equal(produce(&native, id, 0, "e", 1, -1, NULL), 0);
    client_close(&native);

    amqp_client_consume(c, "plain", "t");
    amqp_client_send(c, METHOD(BASIC_NACK, .delivery_tag = amqp_client_delivery(c, "e-0"), .requeue = true));
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = amqp_client_delivery(c, "e-0")));
    const uint64_t tag = amqp_client_get(c, "limited", "e-0");
    amqp_client_send(c, METHOD(BASIC_NACK, .delivery_tag = tag, .requeue = true));
    amqp_client_expect_nothing(c, 3000);
    amqp_client_get(c, "plain.dead", "e-0");
    amqp_client_get(c, "limited.dead", "e-0");
}

TEST(test_unacknowledged_get_does_not_keep_a_classic_queue)
{
    amqp_client_declare(c, "jobs", "x-expires=1000");
    amqp_client_publish(c, "", "jobs", "a");
    uint64_t tag = amqp_client_get(c, "jobs", "a");
    amqp_client_expect_nothing(c, 4000);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
    assert_int_equal(amqp_client_try(c, METHOD(QUEUE_DECLARE, .queue = TEXT("jobs"), .passive = true)), 404);
}

TEST(test_quorum_queue_with_reject_publish_dlx_drops_its_head)
{
    amqp_client_declare(c, "a", "x-queue-type=quorum x-max-length=2 x-overflow=reject-publish-dlx");
    for (char body[] = "0"; body[0] < '5'; body[0]++)
        amqp_client_publish(c, "", "a", body);
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_get(c, "a", "3");
    amqp_client_get(c, "a", "4");
}
