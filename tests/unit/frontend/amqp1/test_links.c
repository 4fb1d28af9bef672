/* Tests the connections, links and limits of AMQP 1.0 on simulated nodes. */
#include "node/app/node_internal.h"
#include "node/frontend/amqp1/connection.h"
#include "node/service/admin/clients.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/session/pools.h"
#include "tests/unit/support/protocols/amqp1_client.h"
#include "tests/unit/support/protocols/amqp_node.h"
#include <malloc.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define SEND(kind, ...)    amqp1_wire_frame(out, AMQP1_##kind, NULL, __VA_ARGS__)
#define EXPECT(kind, part) amqp1_client_expect(c, AMQP1_##kind, part)
#define D(kind)            ((uint64_t)AMQP1_##kind)

enum { SENDER, RECEIVER, COORDINATOR, OTHER };

static struct amqp_node node;
static struct amqp1_client client, *const c = &client;
static struct bytes *const out = &client.out;
static uint32_t next_id;

static void reconnect(void)
{
    amqp1_client_close(c);
    amqp1_client_connect(c, node.cluster.env, amqp_node_port(&node), NULL);
    next_id = 0;
}

/* Attaches SENDER and RECEIVER to the queue "q". */
static void restart(uint32_t credit)
{
    reconnect();
    amqp1_wire_start(out, "test", 0);
    amqp1_wire_attach(out, SENDER, false, "q");
    amqp1_wire_attach(out, RECEIVER, true, "q");
    amqp1_wire_flow(out, RECEIVER, 0, credit, false);
    EXPECT(ATTACH, "");
    EXPECT(ATTACH, "");
}

static int set_up(void **state)
{
    amqp_node_open(&node, *state != NULL ? 3 : 1, NULL);
    restart(0);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    amqp1_client_close(c);
    if (node.cluster.nodes[0] != NULL) {
        run_loop_for(node.cluster.env, 100);
        assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_amqp1_links"), 0);
        assert_int_equal(node.cluster.nodes[0]->server.requests_bytes, 0);
    }
    amqp_node_close(&node);
    return 0;
}

static void send_message(const char *body)
{
    amqp1_wire_send(out, SENDER, next_id++, 0, amqp_text_of(body));
    EXPECT(DISPOSITION, "@accepted");
}

static uint32_t ready_messages(void)
{
    return amqp_client_count(&node.client, "q");
}

static void test_transfer_without_quorum_is_not_accepted(void **state)
{
    (void)state;
    send_message("first");
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    amqp1_wire_send(out, SENDER, next_id++, 0, amqp_text_of("second"));
    SEND(DETACH, "[Io]", SENDER, true);
    amqp1_client_expect_nothing(c, 300);
    local_nodes_start_node(&node.cluster, 1);
    EXPECT(DISPOSITION, "@accepted");
    EXPECT(DETACH, "closed=true]");
}

static void test_close_waits_for_earlier_outcomes(void **state)
{
    (void)state;
    send_message("first");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "first");
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    amqp1_wire_accept(out, 0, 0);
    SEND(CLOSE, "[]");
    amqp1_client_expect_nothing(c, 300);
    local_nodes_start_node(&node.cluster, 1);
    EXPECT(CLOSE, "[]");
    assert_int_equal(ready_messages(), 0);
}

static void test_credit_limits_deliveries_and_drain_returns_the_rest(void **state)
{
    (void)state;
    amqp_client_publish(&node.client, "", "q", "one");
    amqp_client_publish(&node.client, "", "q", "two");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "one");
    amqp1_client_expect_nothing(c, 200);
    amqp1_wire_flow(out, RECEIVER, 1, 5, true);
    EXPECT(TRANSFER, "two");
    EXPECT(FLOW, "delivery-count=6, link-credit=0, drain=true");
    send_message("three");
    amqp1_client_expect_nothing(c, 200);
    amqp_client_get(&node.client, "q", "three");
}

static void test_largest_credit_and_window_allow_deliveries(void **state)
{
    (void)state;
    send_message("m");
    SEND(FLOW, "[IIIIIII]", 0, UINT32_MAX, 0, UINT32_MAX, RECEIVER, 0, UINT32_MAX);
    EXPECT(TRANSFER, "");
}

static void test_unsettled_outcome_is_confirmed_after_its_commit(void **state)
{
    (void)state;
    send_message("first");
    send_message("second");
    amqp1_wire_flow(out, RECEIVER, 0, 2, false);
    EXPECT(TRANSFER, "first");
    EXPECT(TRANSFER, "second");
    local_nodes_stop_node(&node.cluster, 1, false);
    local_nodes_stop_node(&node.cluster, 2, false);
    SEND(DISPOSITION, "[oInoDL[]]", true, 0, false, D(ACCEPTED));
    amqp1_client_expect_nothing(c, 100);
    SEND(DISPOSITION, "[oIIoDL[]]", true, 0, 1, false, D(REJECTED));
    SEND(DETACH, "[Io]", RECEIVER, true);
    amqp1_client_expect_nothing(c, 200);
    local_nodes_start_node(&node.cluster, 1);
    EXPECT(DISPOSITION, "first=0, settled=true, state=@accepted");
    EXPECT(DISPOSITION, "first=1, settled=true, state=@rejected");
    EXPECT(DETACH, "closed=true]");
}

static void test_message_that_an_exchange_cannot_route_is_released(void **state)
{
    (void)state;
    amqp1_wire_attach(out, OTHER, false, "/exchanges/amq.direct/key");
    amqp1_wire_send(out, OTHER, next_id++, 0, amqp_text_of("unroutable"));
    EXPECT(DISPOSITION, "@released");
    amqp_client_bind(&node.client, "q", "amq.direct", "key");
    amqp1_wire_send(out, OTHER, next_id++, 0, amqp_text_of("routed"));
    EXPECT(DISPOSITION, "@accepted");
    amqp1_wire_attach(out, OTHER + 1, false, "topic://nobody");
    amqp1_wire_send(out, OTHER + 1, next_id++, 0, amqp_text_of("needs no subscriber"));
    EXPECT(DISPOSITION, "@accepted");
}

/* A sanitizer's allocator reports no memory, so this test has an effect only without one. */
static void test_burst_of_aborted_transfers_leaves_little_memory_in_proton(void **state)
{
    (void)state;
    send_message("first");
    size_t before = mallinfo2().uordblks;
    for (unsigned i = 0; i < 4000; i++)
        SEND(TRANSFER, "[IInnnnnnno]", SENDER, next_id++, true);
    send_message("last");
    assert_in_range(mallinfo2().uordblks, 0, before + 1024 * 1024);
}

static void test_release_puts_a_message_last_in_a_quorum_queue_without_a_limit(void **state)
{
    (void)state;
    amqp_client_declare(&node.client, "jobs", "x-queue-type=quorum x-delivery-limit=-1");
    amqp_client_publish(&node.client, "", "jobs", "poison");
    amqp_client_publish(&node.client, "", "jobs", "next");
    assert_int_equal(amqp_client_count(&node.client, "jobs"), 2);
    amqp1_wire_attach(out, OTHER, true, "jobs");
    amqp1_wire_flow(out, OTHER, 0, 1, false);
    EXPECT(ATTACH, "");
    EXPECT(TRANSFER, "poison");
    SEND(DISPOSITION, "[oInoDL[]]", true, 0, false, D(RELEASED));
    EXPECT(DISPOSITION, "");
    amqp_client_get(&node.client, "jobs", "next");
    amqp_client_get(&node.client, "jobs", "poison");
}

static void test_only_failures_and_lost_connections_use_attempts(void **state)
{
    (void)state;
    send_message("m");
    amqp1_wire_flow(out, RECEIVER, 0, 10, false);
    EXPECT(TRANSFER, "first-acquirer=true");
    SEND(DISPOSITION, "[oInoDL[]]", true, 0, true, D(RELEASED));
    EXPECT(TRANSFER, "");
    SEND(DISPOSITION, "[oInoDL[o]]", true, 1, true, D(MODIFIED), true);
    EXPECT(TRANSFER, "delivery-count=1");
    SEND(END, "[]");
    EXPECT(END, "[]");
    restart(1);
    EXPECT(TRANSFER, "delivery-count=1");
    restart(1);
    EXPECT(TRANSFER, "delivery-count=2");
    SEND(DISPOSITION, "[oInoDL[oo]]", true, 0, true, D(MODIFIED), true, true);
    SEND(CLOSE, "[]");
    EXPECT(CLOSE, "[]");
    assert_int_equal(ready_messages(), 0);
}

static void test_parts_are_joined_unless_aborted_or_too_large(void **state)
{
    static char filler[100000];
    (void)state;
    SEND(TRANSFER, "[IIzIoo]", SENDER, 0, (size_t)1, "a", 0, false, true);
    SEND(TRANSFER, "[Innnnnnnno]", SENDER, true);
    amqp1_wire_frame(out, AMQP1_TRANSFER, &(struct bytes){(uint8_t[]){0, 0x53, 0x75}, 3, 3}, "[IIzIoo]",
                     SENDER, 1, (size_t)1, "b", 0, false, true);
    amqp1_wire_frame(out, AMQP1_TRANSFER, &(struct bytes){(uint8_t[]){0xa0, 2, 'o', 'k'}, 4, 4}, "[I]",
                     SENDER);
    EXPECT(DISPOSITION, "first=1, settled=true, state=@accepted");
    amqp_client_get(&node.client, "q", "ok");
    for (size_t size = 0; size <= AMQP1_MESSAGE_MAX; size += sizeof(filler))
        amqp1_wire_frame(out, AMQP1_TRANSFER, &(struct bytes){(uint8_t *)filler, sizeof(filler), 0},
                         "[IIzIoo]", SENDER, 2, (size_t)1, "c", 0, false, true);
    EXPECT(DETACH, "message-size-exceeded");
    assert_int_equal(ready_messages(), 0);
}

static void test_closed_session_window_holds_back_a_large_message(void **state)
{
    static char body[5 * AMQP1_CHUNK_BYTES];
    (void)state;
    memset(body, 'x', sizeof(body) - 1);
    send_message(body);
    send_message("next");
    SEND(FLOW, "[IIIIIII]", 0, 2, 0, 100, RECEIVER, 0, 10);
    EXPECT(TRANSFER, "more=true");
    EXPECT(TRANSFER, "more=true");
    amqp1_client_expect_nothing(c, 200);
    SEND(FLOW, "[IIII]", 2, 100, 0, 100);
    for (unsigned i = 2; i < 5; i++)
        EXPECT(TRANSFER, "more=true");
    EXPECT(TRANSFER, "delivery-id=0");
    EXPECT(TRANSFER, "next");
}

static void test_detach_during_a_message_does_not_complete_it(void **state)
{
    static char body[5 * AMQP1_CHUNK_BYTES];
    (void)state;
    memset(body, 'x', sizeof(body) - 1);
    send_message(body);
    SEND(FLOW, "[IIIIIII]", 0, 1, 0, 100, RECEIVER, 0, 10);
    EXPECT(TRANSFER, "more=true");
    SEND(DETACH, "[Io]", RECEIVER, true);
    EXPECT(DETACH, "");
    SEND(FLOW, "[IIII]", 1, 100, 0, 100);
    amqp1_client_expect_nothing(c, 200);
    assert_int_equal(ready_messages(), 1);
}

static void test_deleted_queue_detaches_its_consumer(void **state)
{
    (void)state;
    amqp_client_call(&node.client, METHOD(QUEUE_DELETE, .queue = TEXT("q")));
    EXPECT(DETACH, "amqp:resource-deleted");
}

static void test_transaction_outlives_its_consumer(void **state)
{
    (void)state;
    send_message("in");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 2, false);
    for (uint64_t id = 1; id <= 2; id++) {
        EXPECT(TRANSFER, id == 1 ? "in" : "delivery-count=1");
        amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
        EXPECT(DISPOSITION, "@declared");
        amqp1_wire_accept(out, (uint32_t)id - 1, id);
        amqp1_wire_send(out, SENDER, next_id++, id, amqp_text_of(id == 1 ? "discarded" : "out"));
        EXPECT(DISPOSITION, "outcome=@accepted");
        if (id == 2) {
            SEND(DETACH, "[Io]", RECEIVER, true);
            EXPECT(DETACH, "closed=true]");
        }
        assert_int_equal(ready_messages(), 0);
        amqp1_wire_control(out, COORDINATOR, next_id++, id, id == 1);
        EXPECT(DISPOSITION, "state=@accepted");
    }
    amqp_client_get(&node.client, "q", "out");
    assert_int_equal(ready_messages(), 0);
}

static void test_reply_to_a_temporary_queue_that_is_gone_commits(void **state)
{
    (void)state;
    amqp1_wire_attach(out, OTHER, false, "amq.gen-gone");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    for (int i = 0; i < 2; i++) {
        amqp1_wire_send(out, i == 0 ? OTHER : SENDER, next_id++, 1, amqp_text_of("m"));
        EXPECT(DISPOSITION, "outcome=@accepted");
    }
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "state=@accepted");
    assert_int_equal(ready_messages(), 1);
    assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_queue_publishes_unroutable_total"), 1);
}

static void test_link_with_the_higher_priority_gets_the_messages(void **state)
{
    (void)state;
    int priority = 1;
    for (const struct instruction *row = instructions; row->name != NULL; row++) {
        if ((row->places & IN_ATTACH) == 0)
            continue;
        priority = -priority;
        restart(10);
        SEND(ATTACH, "[SIonnDL[S]DL[]nnnnnn{si}]", "other", OTHER, true, D(SOURCE), "q", D(TARGET), row->name,
             priority);
        amqp1_wire_flow(out, OTHER, 0, 10, false);
        amqp1_client_expect_nothing(c, 100);
        for (uint32_t i = 0; i < 2; i++) {
            amqp_client_publish(&node.client, "", "q", "m");
            EXPECT(TRANSFER, priority > 0 ? "handle=2" : "handle=1");
            amqp1_wire_accept(out, i, 0);
            amqp1_client_expect_nothing(c, 100);
        }
    }
}

/* Accepts the next delivery, and commits that together with a message to `handle`. */
static void fail_to_move(uint32_t delivery, uint32_t handle, const char *error)
{
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    amqp1_wire_accept(out, delivery, delivery + 1);
    amqp1_wire_send(out, handle, next_id++, delivery + 1, amqp_text_of("moved"));
    EXPECT(DISPOSITION, "@accepted");
    amqp1_wire_control(out, COORDINATOR, next_id++, delivery + 1, false);
    EXPECT(DISPOSITION, error);
}

static void test_commits_that_fail_on_a_full_disk_use_only_one_attempt(void **state)
{
    struct env_disk_usage usage;
    uint32_t delivery = 0;
    (void)state;
    send_message("m");
    amqp1_wire_attach(out, OTHER, false, "/exchanges/amq.direct/unbound");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 100, false);
    EXPECT(TRANSFER, "first-acquirer=true");
    assert_int_equal(
        env_disk_usage(local_nodes_env(&node.cluster, 0), node.cluster.configs[0].data_dir, &usage), 0);
    uint64_t used = usage.size_bytes - usage.free_bytes;
    sim_disk_capacity(node.cluster.hosts[0], used + used / 64);
    run_loop_for(node.cluster.env, 10000); /* The node measures its disk. */
    while (delivery < 12) {
        fail_to_move(delivery++, SENDER, "disk");
        EXPECT(TRANSFER, "delivery-count=1]");
    }
    fail_to_move(delivery, OTHER, "rollback");
    EXPECT(TRANSFER, "delivery-count=2]");
}

/* Ten messages are five seconds' worth of each quota, of which one second and one message are a burst. */
static void test_quotas_delay_a_sender_and_a_receiver(void **state)
{
    static char body[1001];
    (void)state;
    struct traffic_quota *quotas = node.cluster.nodes[0]->server.service->sessions.quotas;
    quotas[QUOTA_PRODUCE].default_bytes_per_s = quotas[QUOTA_FETCH].default_bytes_per_s = 2000;
    restart(0);
    uint64_t start_ms = env_now_ms(node.cluster.env);
    for (unsigned i = 0; i < 10; i++)
        send_message(memset(body, 'x', sizeof body - 1));
    uint64_t sent_ms = env_now_ms(node.cluster.env);
    amqp1_wire_flow(out, RECEIVER, 0, 10, false);
    for (unsigned i = 0; i < 10; i++)
        EXPECT(TRANSFER, "");
    assert_in_range(sent_ms - start_ms, 3000, 7000);
    assert_in_range(env_now_ms(node.cluster.env) - sent_ms, 2500, 7000);
}

static void test_transaction_takes_more_messages_than_one_credit(void **state)
{
    (void)state;
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    for (uint32_t i = 0; i < 3; i++) {
        amqp_client_publish(&node.client, "", "q", "taken");
        amqp1_wire_flow(out, RECEIVER, i, 1, false);
        EXPECT(TRANSFER, "taken");
        amqp1_wire_accept(out, i, 1);
    }
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "state=@accepted");
    restart(1);
    amqp1_client_expect_nothing(c, 200);
}

enum { BEYOND_MEMORY = 200 };

/* Fills the queue, declares a transaction, and leaves no memory for further deliveries in Proton. */
static void begin_with_little_memory(void)
{
    for (unsigned i = 0; i < BEYOND_MEMORY; i++)
        amqp_client_publish(&node.client, "", "q", "taken");
    assert_int_equal(ready_messages(), BEYOND_MEMORY);
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    struct fair_pool *pool =
        sessions_pool(&node.cluster.nodes[0]->server.service->sessions, POOL_CLIENT_STATE_BYTES);
    pool->capacity = pool->used + BEYOND_MEMORY * 400;
}

static void test_delivery_that_is_settled_in_a_transaction_frees_its_memory(void **state)
{
    (void)state;
    begin_with_little_memory();
    amqp1_wire_flow(out, RECEIVER, 0, BEYOND_MEMORY, false);
    for (uint32_t i = 0; i < BEYOND_MEMORY; i++) {
        EXPECT(TRANSFER, "taken");
        amqp1_wire_accept(out, i, 1);
    }
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "state=@accepted");
}

static void test_transaction_that_holds_all_memory_for_deliveries_gets_an_error(void **state)
{
    (void)state;
    uint64_t id = htobe64(1);
    begin_with_little_memory();
    amqp1_wire_flow(out, RECEIVER, 0, BEYOND_MEMORY, false);
    for (uint32_t i = 0; i < 16; i++) { /* A connection always gets this many. */
        EXPECT(TRANSFER, "taken");
        SEND(DISPOSITION, "[oInoDL[zDL[]]]", true, i, false, D(TRANSACTIONAL_STATE), sizeof(id), &id,
             D(ACCEPTED));
    }
    EXPECT(DETACH, "commit more often");
}

/* Connects to node `index` + 1, and joins a shared subscription that is not durable. */
static void join_shared(struct amqp1_client *member, unsigned index)
{
    amqp1_client_connect(member, local_nodes_env(&node.cluster, index),
                         node_amqp_port(node.cluster.nodes[index]), NULL);
    amqp1_wire_start(&member->out, (char[]){(char)('a' + index), 0}, 0);
    amqp1_wire_frame(&member->out, AMQP1_ATTACH, NULL, "[SIonnDL[Snnnnnnnnn@T[ss]]DL[]]", "s|volatile1",
                     RECEIVER, true, D(SOURCE), "topic://news", PN_SYMBOL, "shared", "global", D(TARGET));
    amqp1_client_expect(member, AMQP1_ATTACH, "topic://news");
}

static void take_shared(struct amqp1_client *member, uint32_t index, const char *body)
{
    amqp1_wire_flow(&member->out, RECEIVER, index, 1, false);
    amqp1_client_expect(member, AMQP1_TRANSFER, body);
}

static bool has_shared_queue(void)
{
    const struct metadata *m = cluster_metadata(node.cluster.nodes[0]->server.service->cluster);
    return metadata_queue(m, VHOST_DEFAULT, "jms-global:s:shared") != NULL;
}

static void test_shared_subscription_ends_with_its_last_consumer(void **state)
{
    struct amqp1_client members[2] = {0};
    (void)state;
    join_shared(&members[0], 0);
    join_shared(&members[1], 1);
    amqp_client_publish(&node.client, "amq.topic", "news", "one");
    amqp_client_publish(&node.client, "amq.topic", "news", "two");
    amqp_client_publish(&node.client, "amq.topic", "news", "unread");
    take_shared(&members[0], 0, "one");
    take_shared(&members[1], 0, "two");
    for (unsigned i = 0; i < 2; i++) {
        run_loop_for(node.cluster.env, 1000);
        assert_true(has_shared_queue());
        amqp1_wire_accept(&members[i].out, 0, 0);
        amqp1_wire_frame(&members[i].out, AMQP1_DETACH, NULL, "[Io]", RECEIVER, true);
        amqp1_client_expect(&members[i], AMQP1_DETACH, "closed=true]");
        amqp1_client_close(&members[i]);
    }
    join_shared(&members[0], 2); /* The old queue may still be there. */
    amqp_client_publish(&node.client, "amq.topic", "news", "new");
    take_shared(&members[0], 0, "new");
    amqp1_client_close(&members[0]);
    run_loop_for(node.cluster.env, 1000);
    assert_false(has_shared_queue());
}

/* To its peers, a frozen node is one that has lost its power. */
static void test_shared_subscription_outlives_the_freeze_of_its_last_consumers_node(void **state)
{
    struct amqp1_client members[2] = {0};
    (void)state;
    join_shared(&members[0], 1);
    join_shared(&members[1], 2);
    amqp_client_publish(&node.client, "amq.topic", "news", "held");
    take_shared(&members[0], 0, "held");
    for (unsigned i = 0; i < 2; i++) {
        sim_host_freeze(node.cluster.hosts[i + 1]);
        run_loop_for(node.cluster.env, 25000);
        assert_true(has_shared_queue());
        if (i == 0)
            take_shared(&members[1], 0, "held");
        sim_host_thaw(node.cluster.hosts[i + 1]);
        amqp1_client_close(&members[i]);
        run_loop_for(node.cluster.env, 3000);
    }
    run_loop_for(node.cluster.env, 5000);
    assert_false(has_shared_queue());
}

static void declare_transaction(void)
{
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
}

static void commit(uint64_t id, const char *outcome)
{
    amqp1_wire_control(out, COORDINATOR, next_id++, id, false);
    EXPECT(DISPOSITION, outcome);
}

static void test_acknowledgement_after_detach_fails_its_transaction(void **state)
{
    (void)state;
    send_message("in");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "in");
    SEND(DETACH, "[Io]", RECEIVER, true);
    EXPECT(DETACH, "closed=true]");
    EXPECT(DISPOSITION, "role=false, first=0, settled=true"); /* It may cross the acknowledgement. */
    declare_transaction();
    amqp1_wire_accept(out, 0, 1);
    commit(1, "amqp:transaction:rollback");
    assert_int_equal(ready_messages(), 1);

    amqp1_wire_attach(out, OTHER, true, "q");
    amqp1_wire_flow(out, OTHER, 0, 1, false);
    EXPECT(TRANSFER, "in");
    declare_transaction();
    amqp1_wire_accept(out, 1, 2);
    commit(2, "state=@accepted");
}

static void test_repeated_acknowledgement_does_not_fail_its_transaction(void **state)
{
    (void)state;
    send_message("in");
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "in");
    declare_transaction();
    amqp1_wire_accept(out, 0, 1);
    amqp1_client_expect_nothing(c, 50);
    amqp1_wire_accept(out, 0, 1);
    commit(1, "state=@accepted");
}

static void test_message_that_an_exchange_cannot_route_fails_its_transaction(void **state)
{
    (void)state;
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_attach(out, OTHER, false, "/exchanges/amq.direct/key");
    amqp1_wire_attach(out, OTHER + 1, false, "topic://nobody");
    for (uint64_t id = 1; id <= 3; id++) {
        if (id == 3)
            amqp_client_bind(&node.client, "q", "amq.direct", "key");
        declare_transaction();
        amqp1_wire_send(out, id == 2 ? OTHER + 1 : OTHER, next_id++, id, amqp_text_of("m"));
        EXPECT(DISPOSITION, "outcome=@accepted");
        commit(id, id == 1 ? "amqp:transaction:rollback" : "state=@accepted");
    }
    assert_int_equal(ready_messages(), 1);
}

static void test_expiry_of_terminus_is_corrected_or_rejected(void **state)
{
    static const struct {
        bool receives;
        const char *address; /* NULL for a dynamic terminus. */
        uint32_t durable;
        const char *policy;
        uint32_t timeout;
        const char *applied; /* NULL if the link is rejected. */
    } cases[] = {
        {true, "q", 0, "never", 77, "link-detach"},
        {false, "q", 0, "never", 77, "link-detach"},
        {true, "topic://t", 0, "session-end", 0, "link-detach"},
        {true, "topic://t", 2, "link-detach", 77, "never"},
        {true, NULL, 0, "session-end", 0, "link-detach"},
        {true, "topic://t", 0, "never", 0, NULL},
        {true, "topic://t", 0, "link-detach", 77, NULL},
        {true, NULL, 2, "never", 0, NULL},
        {false, NULL, 0, "connection-close", 0, NULL},
    };
    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        restart(0);
        if (cases[i].receives)
            SEND(ATTACH, "[SIonnDL[SIsIo]DL[]]", "expiring", OTHER, true, D(SOURCE), cases[i].address,
                 cases[i].durable, cases[i].policy, cases[i].timeout, cases[i].address == NULL, D(TARGET));
        else
            SEND(ATTACH, "[SIonnDL[]DL[SIsIo]nnI]", "expiring", OTHER, false, D(SOURCE), D(TARGET),
                 cases[i].address, cases[i].durable, cases[i].policy, cases[i].timeout,
                 cases[i].address == NULL, 0);
        if (cases[i].applied == NULL) {
            EXPECT(DETACH, "expiry-policy");
            continue;
        }
        EXPECT(ATTACH, cases[i].applied);
        assert_null(strstr(c->text, "timeout=77"));
    }
}

static void test_list_of_clients_shows_the_version(void **state)
{
    unsigned old = 0, new = 0;
    (void)state;
    LIST_FOR_EACH (item, &node.cluster.nodes[0]->server.service->clients) {
        const char *protocol = LIST_ITEM(item, struct client_entry, node)->session->frontend;
        old += strcmp(protocol, "amqp") == 0;
        new += strcmp(protocol, "amqp-1.0") == 0;
    }
    assert_int_not_equal(old, 0);
    assert_int_equal(new, 1);
}

static void test_rejected_message_fails_its_transaction(void **state)
{
    struct bytes garbage = {0};
    (void)state;
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    amqp1_wire_send(out, SENDER, next_id++, 1, amqp_text_of("valid"));
    EXPECT(DISPOSITION, "outcome=@accepted");
    bytes_append(&garbage, "garbage", 7);
    amqp1_wire_transfer(out, SENDER, next_id++, 1, &garbage);
    EXPECT(DISPOSITION, "amqp:decode-error");
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "amqp:transaction:rollback");
    assert_int_equal(ready_messages(), 0);
}

static void test_link_that_fails_while_a_message_waits_fails_its_transaction(void **state)
{
    struct bytes message = {0};
    (void)state;
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_attach(out, OTHER, false, NULL);
    amqp_client_declare(&node.client, "full", "x-max-length=1 x-overflow=reject-publish");
    amqp_client_publish(&node.client, "", "full", "m");
    run_loop_for(node.cluster.env, 500);
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    amqp1_wire_put(&message, 0x73, "[nnS]", "full");
    amqp1_wire_frame(out, AMQP1_TRANSFER, &message, "[IIzIo]", OTHER, next_id++, (size_t)1, "a", 0, true);
    bytes_clear(&message);
    amqp1_wire_put(&message, 0x73, "[nnS]", "new");
    amqp1_wire_transfer(out, OTHER, next_id++, 1, &message);
    EXPECT(DETACH, "amqp:resource-limit-exceeded");
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "amqp:transaction:rollback");
}

static void test_transactional_acquisition_is_rejected(void **state)
{
    (void)state;
    send_message("m");
    SEND(FLOW, "[IIIIIIInnn{sz}]", 0, 100, 0, 100, RECEIVER, 0, 1, "txn-id", (size_t)1, "1");
    EXPECT(DETACH, "amqp:not-implemented");
}

static void restart_as_qpid_jms(void)
{
    reconnect();
    bytes_append(out, AMQP1_HEADER, AMQP1_HEADER_SIZE);
    SEND(OPEN, "[Snnnnnnnn{sSsS}]", "test", "version", "2", "product", "QpidJMS");
    SEND(BEGIN, "[nIII]", 0, AMQP1_WIRE_WINDOW, AMQP1_WIRE_WINDOW);
    amqp1_wire_attach(out, SENDER, false, "q");
    amqp1_wire_attach(out, RECEIVER, true, "q");
    EXPECT(ATTACH, "");
    EXPECT(ATTACH, "");
}

/* Releases a delivery, and checks whether the next transfer counts a failure. */
static void release(uint32_t id, const char *body, bool has_failed)
{
    SEND(DISPOSITION, "[oInoDL[]]", true, id, true, D(RELEASED));
    EXPECT(TRANSFER, body);
    assert_int_equal(strstr(c->text, "delivery-count=1") != NULL, has_failed);
}

static void test_release_by_a_failed_jms_listener_uses_an_attempt(void **state)
{
    (void)state;
    restart_as_qpid_jms();
    send_message("poison");
    send_message("prefetched");
    amqp1_wire_flow(out, RECEIVER, 0, 10, false);
    EXPECT(TRANSFER, "poison");
    EXPECT(TRANSFER, "prefetched");
    release(1, "prefetched", false);
    release(0, "poison", true);
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    release(2, "prefetched", false);
}

static void test_failed_commit_is_not_in_doubt_for_qpid_jms(void **state)
{
    struct bytes garbage = {0};
    (void)state;
    restart_as_qpid_jms();
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:local-transactions");
    amqp1_wire_control(out, COORDINATOR, next_id++, 0, false);
    EXPECT(DISPOSITION, "@declared");
    bytes_append(&garbage, "garbage", 7);
    amqp1_wire_transfer(out, SENDER, next_id++, 1, &garbage);
    EXPECT(DISPOSITION, "amqp:decode-error");
    amqp1_wire_control(out, COORDINATOR, next_id++, 1, false);
    EXPECT(DISPOSITION, "amqp:precondition-failed");
}

static void test_undeliverable_message_is_dead_lettered_with_an_error(void **state)
{
    (void)state;
    amqp1_wire_attach(out, OTHER, true, "jms");
    amqp1_wire_flow(out, OTHER, 0, 1, false);
    EXPECT(ATTACH, "");
    amqp_client_publish(&node.client, "", "jms", "m");
    EXPECT(TRANSFER, "");
    SEND(DISPOSITION, "[oInoDL[oo]]", true, 0, true, D(MODIFIED), true, true);
    amqp1_client_expect_nothing(c, 1000);
    amqp1_wire_attach(out, OTHER + 1, true, "jms.dead");
    amqp1_wire_flow(out, OTHER + 1, 0, 1, false);
    EXPECT(TRANSFER, "has expired in the client");
}

static void attach_with_filter(const char *address, const char *descriptor, const char *value)
{
    SEND(ATTACH, "[SIonnDL[Snnnnnn{sDsS}]DL[]]", "filtered", OTHER, true, D(SOURCE), address, "f", descriptor,
         value, D(TARGET));
}

static void test_unsupported_links_are_rejected(void **state)
{
    (void)state;
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:distributed-transactions");
    EXPECT(DETACH, "XA");
    attach_with_filter("q", "example:filter", "x");
    EXPECT(ATTACH, "rcv-settle-mode=0, target=");
    EXPECT(DETACH, "amqp:not-implemented");
    amqp1_wire_attach(out, OTHER + 1, false, "/queues/missing");
    EXPECT(DETACH, "amqp:not-found");
    send_message("the other links still work");
}

static void test_stream_is_read_from_an_offset(void **state)
{
    (void)state;
    amqp_client_declare(&node.client, "s", "x-queue-type=stream");
    amqp_client_publish(&node.client, "", "s", "one");
    amqp_client_publish(&node.client, "", "s", "two");
    run_loop_for(node.cluster.env, 500);
    attach_with_filter("s", "rabbitmq:stream-offset-spec", "first");
    amqp1_wire_flow(out, OTHER, 0, 1, false);
    EXPECT(TRANSFER, "one");
    amqp1_client_expect_nothing(c, 200);
    amqp1_wire_flow(out, OTHER, 1, 1, false);
    EXPECT(TRANSFER, "two");
    amqp_client_publish(&node.client, "", "s", "three");
    run_loop_for(node.cluster.env, 500);
    amqp1_wire_flow(out, OTHER, 2, 5, true);
    EXPECT(TRANSFER, "three");
    EXPECT(FLOW, "delivery-count=7, link-credit=0, drain=true");
    amqp1_wire_flow(out, OTHER, 7, 1, true);
    EXPECT(FLOW, "delivery-count=8, link-credit=0, drain=true");
}

static void expect_close(const char *condition)
{
    EXPECT(CLOSE, condition);
    restart(0);
}

static void test_frames_that_would_harm_proton_close_the_connection(void **state)
{
    static const char array[] = "\0\0\0\x18\2\0\0\0\0\x53\x18\xc0\x0b\1\xf0\0\0\0\5\x7f\xff\xff\xff\x40";
    (void)state;
    bytes_append(out, array, sizeof(array) - 1);
    expect_close("framing-error");
    SEND(BEGIN, "[nIIInnn[[[[[[[[[[[[[[[[[n]]]]]]]]]]]]]]]]]]", 0, 1, 1);
    expect_close("framing-error");
    bytes_put_u32(out, AMQP1_FRAME_MAX + 1);
    expect_close("framing-error");
    SEND(TRANSFER, "[Innnno]", SENDER, true);
    expect_close("delivery id");
    amqp1_wire_send(out, RECEIVER, 0, 0, amqp_text_of("m"));
    expect_close("wrong link");
    amqp1_wire_attach(out, SENDER, true, "q");
    expect_close("handle-in-use");
    SEND(BEGIN, "[nIII]", 0, 1, 1);
    expect_close("illegal-state");
    SEND(OPEN, "[S]", "again");
    expect_close("illegal-state");
}

static void test_silent_client_is_closed(void **state)
{
    (void)state;
    amqp1_client_expect_nothing(c, AMQP1_IDLE_TIMEOUT_MS - 1000);
    run_loop_for(node.cluster.env, AMQP1_IDLE_TIMEOUT_MS / 2);
    EXPECT(CLOSE, "idle timeout");
}

static void test_unknown_vhost_is_rejected(void **state)
{
    (void)state;
    reconnect();
    bytes_append(out, AMQP1_HEADER, AMQP1_HEADER_SIZE);
    SEND(OPEN, "[SS]", "test", "vhost:missing");
    EXPECT(OPEN, "connection-establishment-failed");
    EXPECT(CLOSE, "amqp:not-found");
}

static void test_stopping_node_returns_messages_without_a_failure(void **state)
{
    (void)state;
    send_message("m");
    amqp1_wire_flow(out, RECEIVER, 0, 1, false);
    EXPECT(TRANSFER, "");
    local_nodes_stop_node(&node.cluster, 0, true);
    EXPECT(CLOSE, "amqp:connection:forced");
    local_nodes_start_node(&node.cluster, 0);
    run_loop_for(node.cluster.env, 3000);
    restart(1);
    EXPECT(TRANSFER, "");
    assert_null(strstr(c->text, "delivery-count=1"));
}

#define ON_ONE_NODE(test)    cmocka_unit_test_setup_teardown(test, set_up, tear_down)
#define ON_THREE_NODES(test) cmocka_unit_test_prestate_setup_teardown(test, set_up, tear_down, &node)

/* ---- the estimates of Proton's memory ---- */

static size_t allocated_bytes(void)
{
    struct mallinfo2 heap = mallinfo2();
    return heap.uordblks + heap.hblkhd;
}

static size_t proton_bytes, charged_bytes; /* Of the last connection that has closed. */

static void (*real_detach)(struct connection *base);

static void detach_and_measure(struct connection *base)
{
    size_t before = allocated_bytes();
    charged_bytes = amqp1_connection_of(base)->memory.amount;
    real_detach(base);
    proton_bytes = before > allocated_bytes() ? before - allocated_bytes() : 0;
}

static void exchange(void)
{
    amqp1_client_flush(c);
    run_loop_for(node.cluster.env, 200);
}

/* Closes the connection, and compares what that frees with what was charged. */
static void check_estimate(const char *name)
{
    static struct connection_protocol measured;
    exchange();
    assert_false(c->wire.ended);
    struct connection *base =
        LIST_ITEM(list_last(&node.cluster.nodes[0]->server.connections), struct connection, node);
    measured = amqp1_protocol;
    real_detach = measured.detach;
    measured.detach = detach_and_measure;
    base->protocol = &measured;
    connection_close(base);
    print_message("%s: %zu bytes, charged %zu\n", name, proton_bytes, charged_bytes);
    assert_in_range(proton_bytes, 0, charged_bytes);
    restart(0);
}

static void test_memory_of_endpoints_is_within_their_charge(void **state)
{
    (void)state;
    static char text[33000];
    memset(text, 'x', sizeof text - 1);
    check_estimate("connection");
    for (uint16_t channel = 1; channel <= 200; channel++) {
        size_t start = out->size;
        SEND(BEGIN, "[nIIInnn{sS}]", 0, 1, 1, "a", text);
        store_be16(out->data + start + 6, channel);
    }
    check_estimate("sessions");
    for (uint32_t handle = OTHER; handle < 200; handle++)
        amqp1_wire_attach(out, handle, true, "q");
    check_estimate("links");
    for (uint32_t handle = OTHER; handle < 2000; handle++) {
        if (handle % 200 == 0)
            exchange();
        amqp1_wire_attach(out, handle, true, "q");
        SEND(DETACH, "[Io]", handle, handle % 2 == 0);
    }
    check_estimate("detached links");
    for (uint32_t handle = OTHER; handle < 20; handle++)
        SEND(ATTACH, "[SIonnDL[Snnnn{sS}]]", text + sizeof text - handle, handle, true, D(SOURCE), "q", "a",
             text);
    check_estimate("long fields");
    char format[400] = "[SIonnDL[Snnnn{s[";
    strcpy((char *)memset(format + strlen(format), 'n', 260) + 260, "]}]]");
    for (uint32_t handle = OTHER; handle < 20; handle++)
        SEND(ATTACH, format, text + sizeof text - handle, handle, true, D(SOURCE), "q", "a");
    check_estimate("many fields");
}

static void test_memory_of_deliveries_is_within_their_charge(void **state)
{
    (void)state;
    static const char body[2 * AMQP1_CHUNK_BYTES];
    for (size_t size = 1; size <= sizeof body; size *= 4) {
        for (unsigned i = 0; i < 200; i++)
            amqp1_wire_send(out, SENDER, next_id++, 0, (struct amqp_text){body, size});
        check_estimate("incoming");
        amqp1_wire_flow(out, RECEIVER, 0, 200, false);
        exchange();
        SEND(DISPOSITION, "[oIIoDL[]]", true, 0, 199, true, D(ACCEPTED));
        check_estimate("outgoing");
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_memory_of_endpoints_is_within_their_charge, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_memory_of_deliveries_is_within_their_charge, set_up, tear_down),
        ON_THREE_NODES(test_transfer_without_quorum_is_not_accepted),
        ON_THREE_NODES(test_close_waits_for_earlier_outcomes),
        ON_ONE_NODE(test_credit_limits_deliveries_and_drain_returns_the_rest),
        ON_ONE_NODE(test_largest_credit_and_window_allow_deliveries),
        ON_ONE_NODE(test_reply_to_a_temporary_queue_that_is_gone_commits),
        ON_ONE_NODE(test_link_with_the_higher_priority_gets_the_messages),
        ON_THREE_NODES(test_unsettled_outcome_is_confirmed_after_its_commit),
        ON_ONE_NODE(test_message_that_an_exchange_cannot_route_is_released),
        ON_ONE_NODE(test_burst_of_aborted_transfers_leaves_little_memory_in_proton),
        ON_ONE_NODE(test_release_puts_a_message_last_in_a_quorum_queue_without_a_limit),
        ON_ONE_NODE(test_only_failures_and_lost_connections_use_attempts),
        ON_ONE_NODE(test_parts_are_joined_unless_aborted_or_too_large),
        ON_ONE_NODE(test_closed_session_window_holds_back_a_large_message),
        ON_ONE_NODE(test_detach_during_a_message_does_not_complete_it),
        ON_ONE_NODE(test_deleted_queue_detaches_its_consumer),
        ON_ONE_NODE(test_transaction_outlives_its_consumer),
        ON_ONE_NODE(test_commits_that_fail_on_a_full_disk_use_only_one_attempt),
        ON_ONE_NODE(test_quotas_delay_a_sender_and_a_receiver),
        ON_ONE_NODE(test_transaction_takes_more_messages_than_one_credit),
        ON_THREE_NODES(test_shared_subscription_ends_with_its_last_consumer),
        ON_THREE_NODES(test_shared_subscription_outlives_the_freeze_of_its_last_consumers_node),
        ON_ONE_NODE(test_acknowledgement_after_detach_fails_its_transaction),
        ON_ONE_NODE(test_repeated_acknowledgement_does_not_fail_its_transaction),
        ON_ONE_NODE(test_message_that_an_exchange_cannot_route_fails_its_transaction),
        ON_ONE_NODE(test_expiry_of_terminus_is_corrected_or_rejected),
        ON_ONE_NODE(test_list_of_clients_shows_the_version),
        ON_ONE_NODE(test_rejected_message_fails_its_transaction),
        ON_ONE_NODE(test_link_that_fails_while_a_message_waits_fails_its_transaction),
        ON_ONE_NODE(test_transactional_acquisition_is_rejected),
        ON_ONE_NODE(test_release_by_a_failed_jms_listener_uses_an_attempt),
        ON_ONE_NODE(test_failed_commit_is_not_in_doubt_for_qpid_jms),
        ON_ONE_NODE(test_undeliverable_message_is_dead_lettered_with_an_error),
        ON_ONE_NODE(test_unsupported_links_are_rejected),
        ON_ONE_NODE(test_stream_is_read_from_an_offset),
        ON_ONE_NODE(test_frames_that_would_harm_proton_close_the_connection),
        ON_ONE_NODE(test_silent_client_is_closed),
        ON_ONE_NODE(test_unknown_vhost_is_rejected),
        ON_THREE_NODES(test_stopping_node_returns_messages_without_a_failure),
        ON_ONE_NODE(test_delivery_that_is_settled_in_a_transaction_frees_its_memory),
        ON_ONE_NODE(test_transaction_that_holds_all_memory_for_deliveries_gets_an_error),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
