/* Tests that who is served depends neither on the transport nor on the node. Each test runs with every
 * transport, on three simulated nodes. */
#include "node/service/queues/consume/leases.h"
#include "node/session/pools.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 11, WORKERS = 3, ROOM = 16, WAIT_MS = 5000 };

enum consumption { CREDIT, SHARED_PREFETCH, LONG_POLL, PULL };

/* It settles nothing, and asks for messages until it has `room` of them. */
struct worker {
    enum consumption transport;
    unsigned room, count;
    unsigned numbers[RECORDED_MAX];
    const struct visitor *visitor;
    struct receiver *receiver;
    struct prefetch_pool *pool;
    struct lease_receive receive;
    bool is_receiving;
};

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct worker workers[WORKERS];
static enum consumption transport;

static void on_delivery(void *data, const struct delivery *d)
{
    struct worker *w = data;
    w->numbers[w->count++] = message_number(&d->record);
}

static bool on_lease(void *data, const struct delivery *d)
{
    on_delivery(data, d);
    return true;
}

static void on_ended(void *data, int status, const char *message)
{
    (void)data;
    fail_msg("%s: %s", error_name(status), message);
}

static void receive(void *data, int status)
{
    struct worker *w = data;
    assert_int_equal(status, 0);
    w->is_receiving = w->count < w->room;
    w->receive = (struct lease_receive){f.queue_id, w->room - w->count,  SIZE_MAX,
                                        WAIT_MS,    LEASE_MAX_MS,        .repeats = w->transport == PULL,
                                        .data = w,  .deliver = on_lease, .done = receive};
    if (w->is_receiving)
        assert_int_equal(lease_receive(&w->visitor->session, &w->receive), 0);
}

static bool is_receive(enum consumption t)
{
    return t == LONG_POLL || t == PULL;
}

static struct worker *start(unsigned node, enum consumption t, unsigned room, int32_t priority)
{
    struct worker *w = &workers[node];
    *w = (struct worker){t, room, .visitor = &f.at[node]};
    if (t == SHARED_PREFETCH) {
        w->pool = prefetch_pool_create(w->visitor->session.service);
        prefetch_pool_set_limit(w->pool, room);
    }
    if (is_receive(t))
        receive(w, 0);
    else
        w->receiver =
            receiver_open(&w->visitor->session,
                          &(struct receiver_options){f.queue_id, .is_consumer = true, .priority = priority,
                                                     .prefetch = w->pool != NULL ? 0 : room, .pool = w->pool,
                                                     .lease = LEASE_FIXED, .data = w, .deliver = on_delivery,
                                                     .ended = on_ended});
    router_fixture_run(&f, SETTLE_MS);
    return w;
}

static void stop(struct worker *w)
{
    if (w->is_receiving)
        lease_receive_stop(&w->receive);
    if (w->receiver != NULL)
        receiver_close(w->receiver, NULL, NULL);
    if (w->pool != NULL)
        prefetch_pool_destroy(w->pool);
    *w = (struct worker){0};
}

static int set_up(void **state)
{
    transport = (enum consumption)(uintptr_t)*state;
    router_fixture_open(&f, SEED, false);
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    for (unsigned i = 0; i < WORKERS; i++)
        stop(&workers[i]);
    return router_fixture_tear_down(state);
}

static void publish(unsigned count)
{
    test_publish(p, "q", count);
    test_publisher_confirm(p);
    router_fixture_run(&f, 50);
}

static void publish_singly(unsigned count)
{
    while (count-- > 0)
        publish(1);
}

/* Declares "q" as a reader of the topic "t". */
static void declare_attached(unsigned partitions, const char *settings)
{
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "t", partitions, 3, id);
    client_close(&c);
    router_fixture_declare(&f, settings);
}

static void produce_to(uint32_t partition, const char *priority)
{
    struct record_header header = {HEADER_PRIORITY, strlen(HEADER_PRIORITY), (const void *)priority, 1};
    test_publish_one(p, (struct publication){.routing_key = "",
                                             .topic = {.name = "t", .partition = (int32_t)partition},
                                             .record = {.headers = &header, .header_count = 1}});
    test_publisher_confirm(p);
}

static void assert_each_has(unsigned min, unsigned max)
{
    router_fixture_run(&f, SETTLE_MS);
    for (unsigned i = 0; i < WORKERS; i++)
        assert_in_range(workers[i].count, min, max);
}

/* ---- turns ---- */

#define TEST_ALL_TRANSPORTS(name)                                                                            \
    TEST_CASE(#name " CREDIT", name, set_up, tear_down, (void *)CREDIT);                                     \
    TEST_CASE(#name " SHARED_PREFETCH", name, set_up, tear_down, (void *)SHARED_PREFETCH);                   \
    TEST_CASE(#name " LONG_POLL", name, set_up, tear_down, (void *)LONG_POLL);                               \
    TEST_CASE(#name " PULL", name, set_up, tear_down, (void *)PULL);                                         \
    TEST_FUNCTION(name)

#define TEST_ON_TRANSPORT(name, transport)                                                                   \
    TEST_CASE(#name " " #transport, name, set_up, tear_down, (void *)transport);                             \
    TEST_FUNCTION(name)

TEST_ALL_TRANSPORTS(test_workers_take_single_messages_and_bursts_in_turn)
{
    router_fixture_declare(&f, "");
    for (unsigned i = 0; i < WORKERS; i++)
        start(i, transport, ROOM, 0);
    publish_singly(4 * WORKERS);
    assert_each_has(4, 4);
    publish(5 * WORKERS);
    assert_each_has(9, 9);
}

TEST_ALL_TRANSPORTS(test_worker_takes_turns_with_other_transports)
{
    router_fixture_declare(&f, "order=key");
    start(f.leader, CREDIT, ROOM, 0);
    start(f.follower, transport, ROOM, 0);
    start(f.other_follower, LONG_POLL, ROOM, 0);
    publish_singly(4 * WORKERS);
    assert_each_has(4, 4);
}

/* Only the first message of each burst may be leased. */
TEST_ALL_TRANSPORTS(test_workers_take_bursts_of_one_key_in_turn)
{
    router_fixture_declare(&f, "order=key");
    for (unsigned i = 0; i < WORKERS; i++)
        start(i, transport, ROOM, 0);
    for (unsigned char key = 1; key <= 3 * WORKERS; key++) {
        for (unsigned i = 0; i < WORKERS; i++)
            test_publish_one(
                p, (struct publication){.routing_key = "q", .record = {.key = &key, .key_size = 1}});
        test_publisher_confirm(p);
        router_fixture_run(&f, 50);
    }
    assert_each_has(3, 3);
}

TEST_ALL_TRANSPORTS(test_large_burst_is_shared_evenly_with_other_transports)
{
    router_fixture_declare(&f, "");
    for (unsigned i = 0; i < WORKERS; i++)
        start(i, i == 1 ? transport : CREDIT, 1000, 0);
    publish(100 * WORKERS);
    assert_each_has(100, 100);
}

TEST_ALL_TRANSPORTS(test_partitions_do_not_all_serve_the_same_worker)
{
    declare_attached(12, "topic=t");
    for (unsigned i = 0; i < WORKERS; i++)
        start(i, transport, ROOM, 0);
    for (uint32_t i = 0; i < 12; i++) {
        produce_to(i, "0");
        router_fixture_run(&f, 100);
    }
    assert_each_has(4, 4);
}

TEST_ALL_TRANSPORTS(test_worker_gets_its_share_of_several_partitions_beside_consumers)
{
    declare_attached(4, "topic=t");
    for (unsigned i = 0; i < WORKERS; i++)
        start(i, i == 1 ? transport : CREDIT, ROOM, 0);
    for (uint32_t i = 0; i < 4 * 3 * WORKERS; i++) {
        produce_to(i % 4, "0");
        router_fixture_run(&f, 100);
    }
    assert_each_has(12, 12);
}

TEST_ALL_TRANSPORTS(test_worker_keeps_its_turn_between_rare_messages)
{
    router_fixture_declare(&f, "");
    for (unsigned i = 0; i < WORKERS; i++)
        start(i, i == 0 ? CREDIT : transport, ROOM, 0);
    for (unsigned i = 0; i < 2 * WORKERS; i++) {
        router_fixture_run(&f, WAIT_MS + 1000);
        publish(1);
    }
    assert_each_has(2, 2);
}

TEST_ALL_TRANSPORTS(test_rate_is_shared_in_turn)
{
    router_fixture_declare(&f, "rate=10");
    for (unsigned i = 0; i < WORKERS; i++)
        start(i, transport, ROOM, 0);
    publish(4 * WORKERS);
    router_fixture_run(&f, 2000);
    assert_each_has(4, 4);
}

TEST_ALL_TRANSPORTS(test_consumer_priority_holds_also_after_an_election)
{
    router_fixture_declare(&f, "");
    struct worker *low = start(f.follower, CREDIT, ROOM, -1),
                  *high = start(f.other_follower, transport, ROOM, 0);
    publish_singly(3);
    test_publish(p, "q", 3);
    local_nodes_stop_node(cluster, f.leader, false);
    AWAIT(low->count + high->count == 6);
    assert_int_equal(low->count, 0);
    publish(ROOM);
    AWAIT(low->count == 6);
}

static void on_single_receive(void *data, int status)
{
    struct worker *w = data;
    assert_int_equal(status, 0);
    w->is_receiving = false;
}

/* A new leader first waits for the consumers with higher priorities. */
TEST_ALL_TRANSPORTS(test_receive_without_wait_finds_the_backlog_after_an_election)
{
    router_fixture_declare(&f, "");
    start(f.follower, CREDIT, 1, -1);
    start(f.other_follower, transport, 1, 0);
    publish(3);
    local_nodes_stop_node(cluster, f.leader, false);

    struct worker *w = &workers[f.leader];
    w->is_receiving = true;
    w->receive = (struct lease_receive){f.queue_id,
                                        1,
                                        SIZE_MAX,
                                        .lease_ms = LEASE_MAX_MS,
                                        .data = w,
                                        .deliver = on_lease,
                                        .done = on_single_receive};
    assert_int_equal(lease_receive(&f.at[f.follower].session, &w->receive), 0);
    AWAIT(!w->is_receiving);
    assert_int_equal(w->count, 1);
}

TEST_ALL_TRANSPORTS(test_frozen_node_delays_a_message_by_one_offer)
{
    static struct lease_receive others[20];
    router_fixture_declare(&f, "");
    for (size_t i = 0; i < 20; i++) {
        others[i] = (struct lease_receive){f.queue_id, 1, SIZE_MAX, WAIT_MS, .lease_ms = LEASE_MAX_MS};
        assert_int_equal(lease_receive(&f.at[f.other_follower].session, &others[i]), 0);
    }
    router_fixture_run(&f, SETTLE_MS);
    struct worker *w = start(f.follower, transport, ROOM, 0);
    sim_host_freeze(cluster->hosts[f.other_follower]);
    publish(1);
    assert_int_equal(w->count, 0);
    router_fixture_run(&f, 250);
    assert_int_equal(w->count, 1);
    for (size_t i = 0; i < 20; i++)
        lease_receive_stop(&others[i]);
    sim_host_thaw(cluster->hosts[f.other_follower]);
}

/* ---- a waiting worker counts ---- */

TEST_ALL_TRANSPORTS(test_zero_ttl_reaches_a_waiting_worker_and_no_later_one)
{
    router_fixture_declare(&f, "ttl=0 dead-letter=drop");
    struct worker *w = start(f.other_follower, transport, ROOM, 0);
    publish_singly(3);
    publish(5);
    assert_int_equal(w->count, 8);
    local_nodes_stop_node(cluster, f.leader, true);
    publish(ROOM);
    router_fixture_run(&f, 2000);
    assert_int_equal(w->count, ROOM);
    assert_int_equal(visitor_describe(&f.at[f.follower], f.queue_id).expired, 8);
}

static bool reject(void *data, const struct delivery *d)
{
    (void)data, (void)d;
    return false;
}

static void ignore(void *data, int status)
{
    (void)data, (void)status;
}

TEST_ALL_TRANSPORTS(test_zero_ttl_passes_from_a_receive_that_returns_it_to_a_worker)
{
    router_fixture_declare(&f, "ttl=0 dead-letter=drop");
    struct lease_receive gone = {f.queue_id,    1, SIZE_MAX, WAIT_MS, LEASE_MAX_MS, .deliver = reject,
                                 .done = ignore};
    assert_int_equal(lease_receive(&f.at[f.follower].session, &gone), 0);
    router_fixture_run(&f, SETTLE_MS);
    struct worker *w = start(f.other_follower, transport, ROOM, 0);
    publish(1);
    AWAIT(gone.count == 1 && w->count == 1);
}

TEST_ALL_TRANSPORTS(test_drop_head_spares_the_messages_of_a_waiting_worker)
{
    router_fixture_declare(&f, "max-length=1 overflow=drop-head dead-letter=drop");
    struct worker *w = start(f.other_follower, transport, 4, 0);
    publish(7);
    assert_int_equal(w->count, 4);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).ready, 1);
}

TEST_ALL_TRANSPORTS(test_reject_publish_admits_the_messages_of_a_waiting_worker)
{
    router_fixture_declare(&f, "max-length=1 overflow=reject-publish");
    struct worker *w = start(f.other_follower, transport, 4, 0);
    test_publish(p, "q", 7);
    test_publisher_await(p);
    for (unsigned i = 0; i < 7; i++)
        assert_int_equal(p->status[i], i < 5 ? 0 : ERR_QUEUE_FULL);
    AWAIT(w->count == 4);
}

TEST_ALL_TRANSPORTS(test_waiting_worker_is_counted_as_a_consumer)
{
    router_fixture_declare(&f, "partitions=2");
    struct worker *w = start(f.follower, transport, ROOM, 0);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).consumers, 1);
    stop(w);
    router_fixture_run(&f, SETTLE_MS);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).consumers, 0);
}

/* ---- several partitions are one queue ---- */

TEST_ALL_TRANSPORTS(test_urgent_messages_of_any_partition_come_first)
{
    declare_attached(6, "topic=t priorities=10");
    for (uint32_t i = 0; i < 30; i++)
        produce_to(i % 6, "1");
    for (uint32_t i = 0; i < 6; i++)
        produce_to(4 + i % 2, i < 3 ? "5" : "9");
    struct worker *w = start(f.follower, transport, 8, 0);
    AWAIT(w->count == 8);
    for (unsigned i = 0; i < 8; i++)
        assert_in_range(w->numbers[i], i < 3 ? 33 : i < 6 ? 30 : 0, i < 3 ? 35 : i < 6 ? 32 : 29);
}

TEST_ON_TRANSPORT(test_urgent_poison_lets_other_partitions_pass, CREDIT)
{
    declare_attached(2, "topic=t priorities=10 max-attempts=none");
    produce_to(0, "9");
    produce_to(1, "1");
    for (unsigned delivery = 1; delivery <= 4; delivery++) {
        struct worker *w = start(f.follower, transport, 1, 0);
        AWAIT(w->count == 1);
        assert_int_equal(w->numbers[0], delivery == 4);
        stop(w);
        router_fixture_run(&f, SETTLE_MS);
    }
}

TEST_ON_TRANSPORT(test_partitions_with_a_backlog_take_turns, LONG_POLL)
{
    declare_attached(12, "topic=t");
    for (uint32_t i = 0; i < 40; i++)
        produce_to(i % 2, "0");
    unsigned from_second = 0;
    for (unsigned i = 0; i < 12; i++) {
        struct worker *w = start(f.follower, LONG_POLL, 1, 0);
        from_second += w->numbers[0] % 2;
        assert_int_equal(w->count, 1);
    }
    assert_int_equal(from_second, 6);
}

TEST_ON_TRANSPORT(test_long_poll_is_charged_for_its_partitions, LONG_POLL)
{
    router_fixture_declare(&f, "partitions=12");
    const struct fair_pool *pool = sessions_pool(f.at[f.follower].session.sessions, POOL_CLIENT_STATE_BYTES);
    const uint64_t before = pool->used;
    struct worker *w = start(f.follower, transport, ROOM, 0);
    assert_in_range(pool->used - before, 12 * 100, 12 * 1000);
    stop(w);
    assert_int_equal(pool->used, before);
}
