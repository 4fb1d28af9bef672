/* Tests that byte-rate quotas limit native clients, and that their connections stay responsive. The clock is
 * simulated. */
#include "node/session/quota.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"

#include "tests/runner/c_test.h"

enum { SEED = 42, RECORDS = 1000, BATCHES = 20, BATCHES_PER_S = 4, PROMPT_MS = 20 };

static struct local_nodes cluster;
static struct client client;
static uint8_t topic_id[16];
static struct bytes batch;
static uint64_t started_ms;

static uint64_t now_ms(void)
{
    return env_clock_ns(cluster.env) / NS_PER_MS;
}

static void limit_produce(struct node_config *config)
{
    config->quota_produce_bytes_per_s = BATCHES_PER_S * batch.size;
}

static void limit_produce_permissively(struct node_config *config)
{
    limit_produce(config);
    config->security.access_control = ACCESS_PERMISSIVE;
}

static void limit_fetch(struct node_config *config)
{
    config->quota_fetch_bytes_per_s = BATCHES_PER_S * batch.size;
}

static void start(void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&cluster, SEED, 1, adjust);
    local_nodes_connect(&cluster, 0, &client);
    create_topic(&client, "metered", 1, 1, topic_id);
    sim_run_for(cluster.sim, QUOTA_BURST_MS * NS_PER_MS);
    started_ms = now_ms();
}

static int tear_down(void **)
{
    client_close(&client);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

/* Sends BATCHES produce requests and returns the correlation id of the first. */
static uint64_t send_batches(int acks)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.acks = acks;
    uint64_t first = client_send(&client, FRAME_PRODUCE, &request.base, batch.data, batch.size);
    for (unsigned i = 1; i < BATCHES; i++)
        client_send(&client, FRAME_PRODUCE, &request.base, batch.data, batch.size);
    return first;
}

static void await_batches(uint64_t first)
{
    for (unsigned i = 0; i < BATCHES; i++) {
        struct received *r = client_wait(&client, first + i);
        Flotilla__ProduceResponse *response = received_unpack(r, &flotilla__produce_response__descriptor);
        assert_int_equal(response->status->error, 0);
        assert_int_equal(response->base_offset, i * RECORDS);
        flotilla__produce_response__free_unpacked(response, NULL);
        received_free(r);
    }
}

static void assert_ping_is_prompt(void)
{
    uint64_t before_ms = now_ms();
    client_ping(&client);
    assert_in_range(now_ms() - before_ms, 0, PROMPT_MS);
}

/* Checks that the elapsed time matches the quota. It excludes the initial burst, which is not delayed, and up
 * to `unpaid` final batches, whose delay starts only after their response. */
static void assert_rate_was_kept(unsigned unpaid)
{
    uint64_t all_ms = BATCHES * 1000 / BATCHES_PER_S - QUOTA_BURST_MS;
    assert_in_range(now_ms() - started_ms, all_ms - unpaid * 1000 / BATCHES_PER_S - 1, all_ms);
}

TEST(test_pipelined_produces_are_delayed_but_stay_in_order_when_over_quota)
{
    start(limit_produce);
    uint64_t first = send_batches(-1);
    assert_ping_is_prompt();
    await_batches(first);
    assert_rate_was_kept(1);
}

TEST(test_delayed_produces_are_rejected_and_never_run_when_the_session_ends)
{
    static const char *const users[] = {"alice", NULL};
    struct client admin;
    unsigned stored = 0;
    int64_t offset;
    local_nodes_open_with_users(&cluster, SEED, 1, users, limit_produce_permissively);
    local_nodes_connect(&cluster, 0, &admin);
    local_nodes_connect_as(&cluster, 0, &client, "alice");
    create_topic(&admin, "metered", 1, 1, topic_id);
    sim_run_for(cluster.sim, QUOTA_BURST_MS * NS_PER_MS);
    uint64_t first = send_batches(-1);
    sim_run_for(cluster.sim, 100 * NS_PER_MS);
    assert_int_equal(client_run(&admin, NULL, "deleteUser", "{'user': 'alice'}"), 0);
    client_wait_rejection(&client, ERR_CLOSED);
    for (unsigned i = 0; i < BATCHES; i++) {
        struct received *r = client_wait(&client, first + i);
        Flotilla__ProduceResponse *response = received_unpack(r, &flotilla__produce_response__descriptor);
        if (response->status->error == 0)
            assert_int_equal(stored++, i);
        else
            assert_int_equal(response->status->error, ERR_OVERLOADED);
        flotilla__produce_response__free_unpacked(response, NULL);
        received_free(r);
    }
    assert_in_range(stored, 1, BATCHES - 1);
    sim_run_for(cluster.sim, 10 * NS_PER_S);
    assert_int_equal(produce(&admin, topic_id, 0, "last", 1, -1, &offset), 0);
    assert_int_equal(offset, stored * RECORDS);
    client_close(&admin);
}

TEST(test_acks_0_produce_is_delayed_when_over_quota)
{
    int64_t offset;
    start(limit_produce);
    send_batches(0);
    assert_int_equal(produce(&client, topic_id, 0, "last", 1, -1, &offset), 0);
    assert_int_equal(offset, BATCHES * RECORDS);
    assert_true(now_ms() - started_ms >= BATCHES * 1000 / BATCHES_PER_S - QUOTA_BURST_MS - 1);
}

TEST(test_throttled_produce_is_served_when_node_stops)
{
    start(limit_produce);
    uint64_t first = send_batches(-1);
    assert_ping_is_prompt();
    local_nodes_stop_node(&cluster, 0, true);
    await_batches(first);
    assert_true(now_ms() - started_ms < 1000);
}

static void limit_produce_and_memory(struct node_config *config)
{
    config->quota_produce_bytes_per_s = batch.size / 2;
    config->connection_bytes = 64 * 1024;
}

static void reconnect_with_keepalive(uint32_t keepalive_ms)
{
    Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;
    hello.min_version = FRAME_PROTOCOL_MIN;
    hello.max_version = FRAME_PROTOCOL_MAX;
    hello.keepalive_ms = keepalive_ms;
    client_close(&client);
    client_open(&client, cluster.env, node_client_port(cluster.nodes[0]));
    assert_int_equal(client_call_status(&client, FRAME_HELLO, &hello.base), 0);
}

/* Discards the received frames, and returns the number of unsolicited pings among them. */
static unsigned take_keepalives(void)
{
    unsigned count = 0;
    while (!list_empty(&client.received)) {
        struct received *r = LIST_ITEM(list_first(&client.received), struct received, node);
        r = client_wait_type(&client, r->head.type);
        count += r->head.type == FRAME_PING && (r->head.flags & FRAME_RESPONSE) == 0;
        received_free(r);
    }
    return count;
}

/* A paused connection is not read, so the node cannot respond to pings. Without keepalives, the client would
 * reconnect and resend its batches. */
TEST(test_connection_gets_keepalives_while_paused_by_quota)
{
    enum { KEEPALIVE_MS = 300, INTERVALS = 20 };
    start(limit_produce_and_memory);
    reconnect_with_keepalive(KEEPALIVE_MS);
    send_batches(-1);
    for (unsigned i = 0; i < INTERVALS; i++) {
        sim_run_for(cluster.sim, (KEEPALIVE_MS + PROMPT_MS) * NS_PER_MS);
        assert_in_range(take_keepalives(), 1, 2);
    }
}

/* Older clients close the connection when they receive an unknown frame. */
TEST(test_paused_connection_gets_no_keepalives_unless_client_requested_them)
{
    start(limit_produce_and_memory);
    send_batches(-1);
    sim_run_for(cluster.sim, 5 * NS_PER_S);
    assert_int_equal(take_keepalives(), 0);
}

static void fill_topic(void)
{
    start(limit_fetch);
    await_batches(send_batches(-1));
    started_ms = now_ms();
}

TEST(test_subscription_receives_records_at_quota_rate)
{
    fill_topic();
    Flotilla__SubscribeRequest request = FLOTILLA__SUBSCRIBE_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.credit_bytes = UINT32_MAX;
    assert_int_equal(client_call_status(&client, FRAME_SUBSCRIBE, &request.base), 0);
    for (size_t bytes = 0; bytes < BATCHES * batch.size;) {
        assert_ping_is_prompt();
        struct received *push = client_wait_type(&client, FRAME_PUSH);
        bytes += push->payload.size;
        received_free(push);
    }
    assert_rate_was_kept(BATCHES_PER_S);
}

static uint64_t send_fetch(int64_t offset)
{
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.offset = offset;
    return client_send(&client, FRAME_FETCH, &request.base, NULL, 0);
}

/* Waits for a fetch response and returns its number of batches. */
static unsigned await_fetch(uint64_t correlation)
{
    struct received *r = client_wait(&client, correlation);
    unsigned batches = (unsigned)(r->payload.size / batch.size);
    received_free(r);
    assert_in_range(batches, 1, BATCHES_PER_S);
    return batches;
}

TEST(test_fetch_over_quota_is_delayed)
{
    fill_topic();
    for (unsigned batches = 0; batches < BATCHES;)
        batches += await_fetch(send_fetch(batches * RECORDS));
    assert_rate_was_kept(BATCHES_PER_S);
}

TEST(test_waiting_and_throttled_fetches_get_responses_when_node_stops)
{
    fill_topic();
    Flotilla__FetchRequest poll = FLOTILLA__FETCH_REQUEST__INIT;
    poll.topic_id = topic_id_field(topic_id);
    poll.offset = BATCHES * RECORDS;
    poll.min_bytes = 1;
    poll.max_wait_ms = 60000;
    uint64_t waiting = client_send(&client, FRAME_FETCH, &poll.base, NULL, 0);
    await_fetch(send_fetch(0));
    await_fetch(send_fetch(0)); /* This fetch exceeds the burst allowance. */
    uint64_t held = client_send(&client, FRAME_FETCH, &poll.base, NULL, 0);
    assert_ping_is_prompt();
    local_nodes_stop_node(&cluster, 0, true);
    received_free(client_wait(&client, waiting));
    received_free(client_wait(&client, held));
}

/* The node admits all concurrent fetches before it charges the first one. */
TEST(test_concurrent_fetches_overdraw_quota_by_at_most_two_bursts)
{
    enum { FETCHES = 21 };
    fill_topic();
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.max_bytes = (uint32_t)(BATCHES_PER_S * batch.size);
    request.offset = BATCHES * RECORDS;
    request.min_bytes = request.max_bytes;
    request.max_wait_ms = 5000;
    uint64_t first = client.correlation + 1;
    for (unsigned i = 0; i < FETCHES; i++)
        client_send(&client, FRAME_FETCH, &request.base, NULL, 0);
    send_batches(0);
    unsigned batches = 0;
    for (unsigned i = 0; i < FETCHES; i++) {
        struct received *r = client_wait(&client, first + i);
        batches += (unsigned)(r->payload.size / batch.size);
        received_free(r);
    }
    assert_in_range(batches, BATCHES_PER_S, 3 * BATCHES_PER_S);
    assert_true(await_fetch(send_fetch(0)) > 0);
}

int main(int argc, char **argv)
{
    bytes_init(&batch);
    make_batch(&batch, "value", RECORDS, 1000);
    int failed = test_main(argc, argv);
    bytes_close(&batch);
    return failed;
}
