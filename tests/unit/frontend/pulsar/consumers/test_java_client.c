/* Tests that Pulsar's client for Java gets no message while it would discard it because of a seek. */
#include "tests/unit/frontend/pulsar/consumers/fixture.h"

#define JAVA "Pulsar-Java-v4.2.4"

static unsigned stopped;
static Pulsar__Subscribe on_t, on_slow;

/* Leaves `b` in a seek whose partition has no leader, and `a` in the subscribe after its own seek. */
static void seek_both(Pulsar__Subscribe s)
{
    uint8_t id[16];
    publish(2);
    local_nodes_connect(cluster, 0, &admin);
    create_topic(&admin, "slow", 3, 1, id);
    stopped = (leader + 2) % 3;
    uint32_t partition = 0;
    while (find_leader(&admin, "slow", partition, 0) - 1 != stopped)
        partition++;
    client_close(&admin);
    static char topic[64];
    snprintf(topic, sizeof topic, "persistent://public/default/slow-partition-%u", partition);
    on_t = on_slow = s;
    on_slow.topic = topic;
    connect_as(a, leader, JAVA);
    connect_as(b, (leader + 1) % 3, JAVA);
    subscribe(a, on_t, 0);
    subscribe(b, on_slow, 0);
    local_nodes_stop_node(cluster, stopped, true);
    sim_run_for(cluster->sim, 10 * NS_PER_S); /* Its absence delays any subscribe at first. */
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.has_publish_time_ms = true;
    pulsar_client_send(b, TYPE(SEEK), &command);
    seek(a, NULL, 0);
    pulsar_client_send(a, TYPE(SUBSCRIBE), &on_t);
    flow(a, 10);
    sim_run_for(cluster->sim, NS_PER_S);
    expect_silence(b);
    expect_silence(a);
}

static void expect_resumption(void)
{
    sim_run_for(cluster->sim, NS_PER_S);
    assert_non_null(call(a, TYPE(PING), &(Pulsar__Empty)PULSAR__EMPTY__INIT)->success);
    expect_delivery(a, 0);
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_consumer_waits_for_a_seek_on_another_node)
{
    seek_both(SUBSCRIPTION(SHARED));
    local_nodes_start_node(cluster, stopped);
    assert_non_null(receive(b)->close_consumer);
    expect_silence(a); /* A busy client may not have read the response. */
    pulsar_client_send(b, TYPE(SUBSCRIBE), &on_slow);
    expect_resumption();
}

TEST(test_reader_waits_until_the_seek_is_abandoned)
{
    seek_both(reader_at(NULL));
    pulsar_client_close(b);
    expect_resumption();
}

TEST(test_consumer_with_another_name_does_not_wait)
{
    seek_both(SUBSCRIPTION(SHARED));
    connect_as(a, leader, JAVA);
    on_t.consumer_name = PULSAR_TEXT("other");
    pulsar_client_send(a, TYPE(SUBSCRIBE), &on_t);
    flow(a, 10);
    expect_resumption();
}

TEST(test_seek_by_time_waits_a_while_for_those_of_the_other_partitions)
{
    Pulsar__Subscribe first = SUBSCRIPTION(SHARED), second = first;
    first.topic = PULSAR_TEXT("persistent://public/default/wide-partition-0");
    second.topic = PULSAR_TEXT("persistent://public/default/wide-partition-1");
    connect_as(a, 0, JAVA);
    connect_as(b, 1, JAVA);
    subscribe(a, first, 0);
    Pulsar__Seek command = PULSAR__SEEK__INIT;
    command.has_publish_time_ms = true;
    command.request_id = second.request_id + 1;
    pulsar_client_send(a, TYPE(SEEK), &command);
    expect_silence(a);
    subscribe(b, second, 0); /* The client has sent it before the seek. */
    expect_silence(a);
    seek(b, NULL, 0);
    sim_run_for(cluster->sim, 100 * NS_PER_MS);
    assert_non_null(call(a, TYPE(PING), &(Pulsar__Empty)PULSAR__EMPTY__INIT)->close_consumer);
    second.consumer_name = PULSAR_TEXT("alone");
    subscribe(b, second, 0);
    seek(b, NULL, 0);
}
