/* Tests Pulsar's subscriptions with messages that a delay or a priority takes out of order. */
#include "proto/queue/message.h"
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

static void publish_with_header(const char *name, int64_t value)
{
    char text[24];
    int size = snprintf(text, sizeof text, "%lld", (long long)value);
    struct record_header header = {name, strlen(name), (unsigned char *)text, (size_t)size};
    test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                      .topic = {.name = "t"},
                                                      .record = {.headers = &header, .header_count = 1}});
    test_publisher_confirm(&publisher);
}

static void publish_delayed(int64_t delay_ms)
{
    publish_with_header(HEADER_DUE, env_wall_ms(cluster->env) + delay_ms);
}

static void on_altered(struct definition_req *req, int status)
{
    assert_int_equal(status, ERR_INVALID_CONFIG);
    req->data = req;
}

static void test_delay_applies_only_to_shared_consumers(void **state)
{
    (void)state;
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish_delayed(3000);
    publish(1);
    EXPECT(a, 0, 1);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(SHARED), 2);
    EXPECT(a, 1);
    EXPECT(a, 0);

    struct definition_req req = {0};
    queue_alter_managed(&visitor.session, &req, VHOST_DEFAULT, "pulsar:t:s", NULL, 0,
                        &(struct management){.manager = "pulsar"}, on_altered);
    AWAIT(req.data != NULL);
}

static void test_cumulative_acknowledgement_skips_a_message_that_was_delayed(void **state)
{
    (void)state;
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish_delayed(1000);
    publish(1);
    EXPECT(a, 1, 0);
    assert_true(acknowledge(a, 1, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0);
}

static void test_consumer_whose_acknowledgements_skip_too_much_gets_an_error(void **state)
{
    enum { COUNT = 32770 };
    struct record_header due = {HEADER_DUE, strlen(HEADER_DUE), (const unsigned char *)"1", 1};
    (void)state;
    subscribe(a, SUBSCRIPTION(SHARED), 0);
    close_consumer(a);
    for (unsigned i = 1; i <= COUNT; i++) {
        test_publish_one(&publisher, (struct publication){.routing_key = "",
                                                          .topic = {.name = "t"},
                                                          .record = {.headers = &due, .header_count = 1}});
        if (publisher.sent < RECORDED_MAX && i < COUNT)
            continue;
        test_publisher_confirm(&publisher);
        publisher_destroy(publisher.publisher);
        test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    }
    Pulsar__Subscribe s = SUBSCRIPTION(EXCLUSIVE);
    subscribe(a, s, COUNT);
    for (unsigned i = 0; i < COUNT; i++)
        expect_delivery(a, i);
    assert_true(acknowledge(a, COUNT - 3, true));
    Pulsar__MessageId id = id_of(COUNT - 1);
    Pulsar__Ack ack = PULSAR__ACK__INIT;
    ack.is_cumulative = true;
    ack.n_ids = 1;
    ack.ids = (Pulsar__MessageId *[]){&id};
    pulsar_client_send(a, TYPE(ACK), &ack);
    assert_non_null(call(a, TYPE(PING), &(Pulsar__Empty)PULSAR__EMPTY__INIT)->close_consumer);
    assert_non_null(receive(a)->pong);
    const Pulsar__Error *error = call(a, TYPE(SUBSCRIBE), &s)->error;
    assert_non_null(error);
    assert_non_null(strstr(error->text, "individually"));
}

/* Leaves the message 0 waiting in an ordered subscription, and gives 1 to an exclusive consumer. */
static void pass_a_delayed_message(void)
{
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(SHARED), 10);
    publish_delayed(20000);
    expect_silence(a);
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    publish(1);
    EXPECT(a, 1);
}

static void test_late_cumulative_acknowledgement_skips_a_waiting_message(void **state)
{
    (void)state;
    pass_a_delayed_message();
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 0);
    assert_true(acknowledge(a, 1, true));
    sim_run_for(cluster->sim, 20 * NS_PER_S);
    flow(a, 10);
    publish(1);
    EXPECT(a, 0, 2);
}

static void test_cumulative_acknowledgement_skips_a_message_that_the_client_drops(void **state)
{
    (void)state;
    pass_a_delayed_message();
    assert_true(acknowledge(a, 1, true));
    sim_run_for(cluster->sim, 20 * NS_PER_S);
    publish(1);
    EXPECT(a, 0, 2);
    assert_true(acknowledge(a, 1, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0, 2);
    assert_true(acknowledge(a, 2, true));
    close_consumer(a);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 0);
}

static void test_cumulative_acknowledgement_skips_what_a_priority_has_overtaken(void **state)
{
    (void)state;
    visitor_declare(&visitor, "pulsar:t:s", "topic=t start=earliest priorities=2");
    publish(1);
    publish_with_header(HEADER_PRIORITY, 1);
    subscribe(a, SUBSCRIPTION(EXCLUSIVE), 10);
    EXPECT(a, 1, 0);
    assert_true(acknowledge(a, 1, true));
    redeliver(a, -1, 0);
    EXPECT(a, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_delay_applies_only_to_shared_consumers),
        TEST(test_cumulative_acknowledgement_skips_a_message_that_was_delayed),
        TEST(test_consumer_whose_acknowledgements_skip_too_much_gets_an_error),
        TEST(test_late_cumulative_acknowledgement_skips_a_waiting_message),
        TEST(test_cumulative_acknowledgement_skips_a_message_that_the_client_drops),
        TEST(test_cumulative_acknowledgement_skips_what_a_priority_has_overtaken),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
