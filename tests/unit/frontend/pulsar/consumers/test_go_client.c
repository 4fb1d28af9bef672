/* Tests the special treatment of Pulsar's client for Go. */
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

#define GO "Pulsar-Go-v0.20.0"

static void expect_padding(int32_t count)
{
    assert_int_equal(expect_delivery(a, -1)->ack_set[0], 0);
    assert_int_equal(a->frame.metadata->batch_size, count);
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_consumer_keeps_its_messages_only_while_it_answers_probes)
{
    publish(3);
    connect_as(a, leader, GO);
    subscribe(a, SUBSCRIPTION(FAILOVER), 2);
    subscribe(b, SUBSCRIPTION(FAILOVER), 10);
    EXPECT(a, 0, 1);
    expect_padding(2);
    flow(a, 2);
    expect_padding(2);
    sim_run_for(cluster->sim, 15 * NS_PER_S); /* A frozen client has not abandoned its consumer. */
    expect_silence(b);
    expect_silence(a); /* It answers the ping. */
    EXPECT(b, 0, 1, 2);
    expect_silence(a);
    flow(a, 2);
    assert_non_null(receive(a)->close_consumer);
}
