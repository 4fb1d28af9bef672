/* Tests clients that repeat their declarations while the cluster cleans up after their former connection. The
 * first connection is to node 1, and the client comes back at node 2. */
#include "node/app/node_internal.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/amqp_client.h"

#include "tests/runner/c_test.h"

#define Q .queue = TEXT("q")
#define X .exchange = TEXT("x")

enum { SEED = 5, CLEANUP_MS = 40000 };

static struct local_nodes cluster;
static struct amqp_client first, second;
static struct env *client_env;
static struct amqp_method declaration;

static void connect_to(struct amqp_client *c, unsigned index)
{
    amqp_client_open_at(c, client_env, sim_host_name(cluster.hosts[index]),
                        node_amqp_port(cluster.nodes[index]));
}

static void declare(struct amqp_client *c)
{
    amqp_client_call(c, METHOD(EXCHANGE_DECLARE, X, .type = TEXT("fanout"), .auto_delete = true));
    amqp_client_call(c, &declaration);
}

static void consume(struct amqp_client *c)
{
    amqp_client_bind(c, "q", "x", "");
    amqp_client_consume(c, "q", "tag");
}

static void start(const struct amqp_method *queue)
{
    local_nodes_open_simulated(&cluster, SEED, LOCAL_NODES_MAX, NULL);
    client_env = sim_host_env(sim_host_create(cluster.sim, "client"));
    declaration = *queue;
    connect_to(&first, 0);
    connect_to(&second, 1);
    declare(&first);
    consume(&first);
}

static void stop(void)
{
    amqp_client_close(&first);
    amqp_client_close(&second);
    local_nodes_close(&cluster);
}

static void check_works_after_cleanup(struct amqp_client *c)
{
    run_loop_for(client_env, CLEANUP_MS);
    amqp_client_publish(c, "x", "", "event");
    amqp_client_delivery(c, "event");
}

static const struct amqp_method *kind_of_queue(unsigned kind)
{
    static const struct amqp_method kinds[] = {
        {.kind = AMQP_QUEUE_DECLARE, Q, .auto_delete = true},
        {.kind = AMQP_QUEUE_DECLARE, Q, .auto_delete = true, .durable = true},
        {.kind = AMQP_QUEUE_DECLARE, Q, .exclusive = true},
    };
    return kind < sizeof kinds / sizeof kinds[0] ? &kinds[kind] : NULL;
}

/* The client pauses between its declarations and its binding, so the cleanup can come between them. */
static void check_recovery(void (*lose_connection)(void))
{
    for (unsigned kind = 0; kind_of_queue(kind) != NULL; kind++) {
        for (uint64_t pause_ms = 0; pause_ms <= 12000; pause_ms += 12000) {
            start(kind_of_queue(kind));
            lose_connection();
            declare(&second);
            run_loop_for(client_env, pause_ms);
            consume(&second);
            check_works_after_cleanup(&second);
            if (cluster.nodes[0] != NULL)
                sim_host_thaw(cluster.hosts[0]);
            stop();
        }
    }
}

static void close_socket(void)
{
    amqp_client_close(&first);
    connect_to(&first, 0);
}

static void kill_node(void)
{
    local_nodes_kill_node(&cluster, 0);
}

static void stop_node(void)
{
    local_nodes_stop_node(&cluster, 0, true);
}

static void freeze_node(void)
{
    sim_host_freeze(cluster.hosts[0]);
}

TEST(test_declarations_after_lost_connection_last)
{
    check_recovery(close_socket);
}

TEST(test_declarations_after_crash_last)
{
    check_recovery(kill_node);
}

TEST(test_declarations_after_stop_last)
{
    check_recovery(stop_node);
}

TEST(test_declarations_during_stall_last)
{
    check_recovery(freeze_node);
}

TEST(test_declarations_after_cancel_give_a_new_queue)
{
    for (unsigned kind = 0; kind < 2; kind++) {
        start(kind_of_queue(kind));
        for (unsigned i = 0; i < 10; i++) {
            struct amqp_client *from = i % 2 == 0 ? &first : &second, *to = i % 2 == 0 ? &second : &first;
            amqp_client_call(from, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("tag")));
            declare(to);
            consume(to);
        }
        check_works_after_cleanup(&first);
        stop();
    }
}

TEST(test_cancel_deletes_what_a_publisher_has_declared_before)
{
    start(kind_of_queue(1));
    declare(&second);
    amqp_client_call(&first, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("tag")));
    assert_int_equal(amqp_client_try(&second, METHOD(QUEUE_DECLARE, Q, .passive = true)), 404);
    run_loop_for(client_env, 1000);
    assert_int_equal(amqp_client_try(&second, METHOD(EXCHANGE_DECLARE, X, .passive = true)), 404);
    stop();
}

/* The cancellation waits for the queue's next leader, so the declaration overtakes it. */
TEST(test_exchange_declared_after_a_delayed_cancel_lasts)
{
    for (unsigned recreations = 0; recreations < LOCAL_NODES_MAX; recreations++) {
        start(kind_of_queue(1));
        for (unsigned i = 0; i < recreations; i++) { /* Each time, the queue gets another leader. */
            amqp_client_call(&first, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("tag")));
            amqp_client_declare(&first, i == 0 ? "one" : "two", "");
            declare(&first);
            consume(&first);
        }
        sim_host_freeze(cluster.hosts[2]);
        amqp_client_send(&first, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("tag")));
        run_loop_for(client_env, 10);
        amqp_client_call(&second, METHOD(EXCHANGE_DECLARE, X, .type = TEXT("fanout"), .auto_delete = true));
        sim_host_thaw(cluster.hosts[2]);
        run_loop_for(client_env, 10000);
        amqp_client_call(&second, METHOD(EXCHANGE_DECLARE, X, .passive = true));
        stop();
    }
}

TEST(test_declaration_by_the_consumer_does_not_delay_cleanup)
{
    start(kind_of_queue(1));
    declare(&first);
    close_socket();
    run_loop_for(client_env, 1000);
    assert_int_equal(amqp_client_try(&second, METHOD(QUEUE_DECLARE, Q, .passive = true)), 404);
    stop();
}

TEST(test_last_consumer_returns_no_expired_message_to_an_auto_delete_queue)
{
    start(METHOD(QUEUE_DECLARE, Q, .auto_delete = true, .durable = true,
                 .arguments = TEXT("\15x-message-ttlb\0\26x-dead-letter-exchangeS\0\0\0\12amq.fanout")));
    amqp_client_declare(&second, "dead", "");
    amqp_client_bind(&second, "dead", "amq.fanout", "");
    amqp_client_consume(&second, "dead", "tag");
    amqp_client_publish(&first, "", "q", "m");
    amqp_client_delivery(&first, "m");
    run_loop_for(client_env, 1000);
    close_socket();
    amqp_client_expect_nothing(&second, 10000);
    stop();
}

TEST(test_last_consumer_returns_no_overflow_to_an_auto_delete_queue)
{
    for (int kills = 0; kills < 2; kills++) {
        start(METHOD(QUEUE_DECLARE, Q, .auto_delete = true, .durable = true,
                     .arguments = TEXT("\14x-max-lengthb\1\26x-dead-letter-exchangeS\0\0\0\12amq.fanout")));
        amqp_client_declare(&second, "dead", "x-max-length=1 x-overflow=reject-publish");
        amqp_client_bind(&second, "dead", "amq.fanout", "");
        for (int i = 0; i < 5; i++) {
            amqp_client_publish(&first, "", "q", "m");
            uint64_t tag = amqp_client_delivery(&first, "m");
            if (i < 2) /* The second dead letter waits, and delays the deletion. */
                amqp_client_send(&first, METHOD(BASIC_REJECT, .delivery_tag = tag));
        }
        run_loop_for(client_env, 1000);
        (kills ? kill_node : close_socket)();
        run_loop_for(client_env, 10000);
        amqp_client_consume(&second, "dead", "tag");
        run_loop_for(client_env, 5000);
        amqp_client_delivery(&second, "m");
        amqp_client_delivery(&second, "m");
        amqp_client_expect_nothing(&second, 10000);
        stop();
    }
}

TEST(test_rejected_declaration_does_not_delay_cleanup)
{
    start(kind_of_queue(1));
    assert_int_equal(amqp_client_try(&second, METHOD(QUEUE_DECLARE, Q, .durable = true)), 406);
    close_socket();
    run_loop_for(client_env, 1000);
    amqp_client_call(&second, METHOD(QUEUE_DECLARE, Q, .durable = true));
    stop();
}

TEST(test_exclusive_queue_of_live_connection_stays_locked)
{
    start(kind_of_queue(2));
    assert_int_equal(amqp_client_try(&second, &declaration), 405);
    check_works_after_cleanup(&first);
    amqp_client_call(&first, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("tag")));
    amqp_client_call(&first, METHOD(QUEUE_DELETE, Q));
    amqp_client_expect_nothing(&first, 1000);
    stop();
}

TEST(test_stall_that_deletes_exclusive_queue_closes_its_connection)
{
    start(kind_of_queue(2));
    freeze_node();
    run_loop_for(client_env, CLEANUP_MS);
    sim_host_thaw(cluster.hosts[0]);
    int code = amqp_client_result(&first);
    assert_int_equal(code != 0 ? code : amqp_client_result(&first), 320); /* basic.cancel may come first. */
    stop();
}
