/* Tests the transactions of AMQP channels. */
#include "tests/unit/frontend/amqp/channel/fixture.h"
#include <string.h>

TEST_FIXTURE(set_up, tear_down);

TEST(test_transaction_defers_and_recover_spares_its_acks)
{
    fill("ab");
    amqp_client_call(c, METHOD(TX_SELECT));
    uint64_t a = amqp_client_get(c, "q", "a");
    amqp_client_get(c, "q", "b");
    amqp_client_send(c, METHOD(BASIC_ACK, .multiple = true));
    fill("x");
    amqp_client_call(c, METHOD(TX_ROLLBACK));
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = a));
    fill("c");
    assert_int_equal(amqp_client_count(c, "q"), 0);
    amqp_client_call(c, METHOD(BASIC_RECOVER, .requeue = true));
    assert_int_equal(amqp_client_count(c, "q"), 1);
    amqp_client_call(c, METHOD(TX_COMMIT));
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    amqp_client_get(other, "q", "b");
    amqp_client_get(other, "q", "c");
    assert_int_equal(other->method.message_count, 0);
}

TEST(test_commit_uses_up_attempts_only_if_the_client_is_at_fault)
{
    amqp_client_declare(c, "in", "x-queue-type=quorum x-delivery-limit=2");
    amqp_client_declare(c, "full", "x-max-length=0 x-overflow=reject-publish");
    amqp_client_publish(c, "", "in", "m");
    amqp_client_count(c, "in");
    for (int i = 0; i < 8; i++) {
        amqp_client_call(c, METHOD(TX_SELECT));
        uint64_t tag = amqp_client_get(c, "in", "m");
        if (i % 2 == 0) /* Other clients acknowledge after the commit. */
            amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
        amqp_client_publish(c, i < 6 ? "" : "missing", "full", "moved");
        assert_int_equal(amqp_client_try(c, METHOD(TX_COMMIT)), i < 6 ? 406 : 404);
    }
    assert_int_equal(amqp_client_count(c, "in"), 0);
}

TEST(test_transaction_at_the_limit_of_a_consumer_closes_the_channel)
{
    enum { COUNT = 65535 };
    for (int i = 0; i < COUNT; i++)
        fill("m");
    amqp_client_count(c, "q");
    amqp_client_call(c, METHOD(TX_SELECT));
    amqp_client_consume(c, "q", "t");
    for (int i = 0; i < COUNT; i++)
        amqp_client_delivery(c, "m");
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = COUNT - 1, .multiple = true));
    amqp_client_call(c, METHOD(TX_ROLLBACK));
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = COUNT - 1, .multiple = true));
    amqp_client_expect_nothing(c, QUIET_MS);
    assert_int_equal(amqp_client_try(c, METHOD(BASIC_ACK, .delivery_tag = COUNT)), 406);
    assert_non_null(strstr(c->error, "commit more often"));
}

static void use_little_memory(struct node_config *config)
{
    config->memory_bytes = 64 << 20;
}

TEST(test_transaction_with_more_copies_than_a_quarter_of_the_memory_fails)
{
    static char body[100 * 1000];
    memset(body, 'm', sizeof body - 1);
    amqp_node_close(&node);
    amqp_node_open(&node, 1, use_little_memory);
    for (char name[] = "a"; name[0] <= 'j'; name[0]++) {
        amqp_client_declare(c, name, "");
        amqp_client_bind(c, name, "amq.fanout", "");
    }
    amqp_client_call(c, METHOD(TX_SELECT));
    for (int i = 0; i < 20; i++)
        amqp_client_publish(c, "amq.fanout", "", body);
    assert_int_equal(amqp_client_try(c, METHOD(TX_COMMIT)), 406);
    assert_non_null(strstr(c->error, "memory-bytes"));
    assert_int_equal(amqp_client_count(other, "a"), 0);
}

TEST(test_acks_in_a_transaction_free_the_limit_of_the_connection)
{
    enum { QUEUES = 5, EACH = 55000 };
    amqp_client_call(c, METHOD(EXCHANGE_DECLARE, .exchange = TEXT("all"), .type = TEXT("fanout")));
    for (char name[] = "0"; name[0] < '0' + QUEUES; name[0]++) {
        amqp_client_declare(c, name, "");
        amqp_client_bind(c, name, "all", "");
    }
    for (int i = 0; i < EACH; i++)
        amqp_client_publish(c, "all", "", "m");
    amqp_client_call(c, METHOD(TX_SELECT));
    for (char name[] = "0"; name[0] < '0' + QUEUES; name[0]++) {
        amqp_client_consume(c, name, name);
        for (int i = 0; i < EACH; i++)
            amqp_client_delivery(c, "m");
        if (name[0] == '0')
            amqp_client_send(c, METHOD(BASIC_ACK, .multiple = true));
    }
    assert_int_equal(amqp_client_try(c, METHOD(BASIC_ACK, .multiple = true)), 406);
}
