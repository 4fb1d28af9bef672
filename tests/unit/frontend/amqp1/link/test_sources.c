/* Tests the sources of AMQP 1.0 links: their lifetimes, their filters, and shared subscriptions. */
#include "node/service/queues/definitions/definitions.h"
#include "tests/unit/frontend/amqp1/link/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_deleted_queue_detaches_its_consumer)
{
    amqp_client_call(&node.client, METHOD(QUEUE_DELETE, .queue = TEXT("q")));
    EXPECT(DETACH, "amqp:resource-deleted");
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

TEST_WITH_STATE(test_shared_subscription_ends_with_its_last_consumer, set_up, tear_down, &node)
{
    struct amqp1_client members[2] = {0};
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
TEST_WITH_STATE(test_shared_subscription_outlives_the_freeze_of_its_last_consumers_node, set_up, tear_down,
                &node)
{
    struct amqp1_client members[2] = {0};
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

TEST(test_expiry_of_terminus_is_corrected_or_rejected)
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

static void attach_with_filter(const char *address, const char *descriptor, const char *value)
{
    SEND(ATTACH, "[SIonnDL[Snnnnnn{sDsS}]DL[]]", "filtered", OTHER, true, D(SOURCE), address, "f", descriptor,
         value, D(TARGET));
}

TEST(test_unsupported_links_are_rejected)
{
    amqp1_wire_attach_coordinator(out, COORDINATOR, "amqp:distributed-transactions");
    EXPECT(DETACH, "XA");
    attach_with_filter("q", "example:filter", "x");
    EXPECT(ATTACH, "rcv-settle-mode=0, target=");
    EXPECT(DETACH, "amqp:not-implemented");
    amqp1_wire_attach(out, OTHER + 1, false, "/queues/missing");
    EXPECT(DETACH, "amqp:not-found");
    send_message("the other links still work");
}

TEST(test_stream_is_read_from_an_offset)
{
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
