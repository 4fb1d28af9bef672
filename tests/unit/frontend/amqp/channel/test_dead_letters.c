/* Tests expiry, delivery limits and dead letters through AMQP. */
#include "tests/unit/frontend/amqp/channel/fixture.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct amqp_text last_death(void)
{
    struct reader r = amqp_iterate(field(headers(), "x-death").bytes);
    struct amqp_value item;
    assert_true(amqp_array_next(&r, &item));
    return item.bytes;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_ttl_of_zero_delivers_immediately_or_expires)
{
    amqp_client_declare(c, "now", "x-message-ttl=0");
    amqp_client_publish(c, "", "now", "a");
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_consume(c, "now", "t");
    amqp_client_publish(c, "", "now", "b");
    amqp_client_delivery(c, "b");
}

TEST(test_expiry_is_precise_and_dead_letter_has_history)
{
    sim_disk_latency(node.cluster.hosts[0], 1000, 1000);
    amqp_client_declare(c, "short", "x-dead-letter-exchange= x-dead-letter-routing-key=q");
    amqp_client_consume(c, "q", "t");
    publish_with("", "short", &(struct amqp_content){.properties[AMQP_EXPIRATION] = TEXT("30")}, "m");
    amqp_client_expect_nothing(c, 25);
    run_loop_for(node.cluster.env, 35); /* This time is simulated. */
    assert_true(amqp_client_has_frame(c));
    amqp_client_delivery(c, "m");
    assert_null(c->content.properties[AMQP_EXPIRATION].data);
    assert_amqp_text(field(last_death(), "original-expiration").bytes, "30");
    assert_amqp_text(field(headers(), "x-first-death-reason").bytes, "expired");
    assert_amqp_text(field(headers(), "x-last-death-queue").bytes, "short");
}

TEST(test_retry_loop_counts_deaths_also_after_republishing)
{
    amqp_client_declare(c, "work", "x-dead-letter-exchange= x-dead-letter-routing-key=wait");
    amqp_client_declare(c, "wait", "x-message-ttl=10 x-dead-letter-exchange= x-dead-letter-routing-key=work");
    amqp_client_consume(c, "work", "t");
    amqp_client_publish(c, "", "work", "m");
    uint64_t tag = amqp_client_delivery(c, "m");
    for (int64_t round = 1; round <= 4; round++) {
        amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = tag));
        tag = amqp_client_delivery(c, "m");
        assert_int_equal(number(last_death(), "count"), round);
        assert_amqp_text(field(headers(), "x-first-death-reason").bytes, "rejected");
        if (round == 2) {
            publish_with("", "work", &c->content, "m");
            tag = amqp_client_delivery(c, "m");
        }
    }
}

TEST(test_first_death_that_publisher_claims_is_replaced_for_consumers_and_bindings)
{
    static const char *const claims[] = {"x-first-death-queue=forged x-last-death-queue=forged",
                                         "flotilla-first-death=queue=forged&reason=maxlen&count=1&time=1"};
    amqp_client_declare(c, "short", "x-message-ttl=0 x-dead-letter-exchange=amq.headers");
    amqp_client_call(
        c, METHOD(QUEUE_BIND, .queue = TEXT("q"), .exchange = TEXT("amq.headers"),
                  .arguments = amqp_client_table(c, "x-match=all-with-x x-first-death-queue=short")));
    amqp_client_consume(c, "q", "t");
    for (size_t i = 0; i < sizeof claims / sizeof claims[0]; i++) {
        publish_with("", "short",
                     &(struct amqp_content){.properties[AMQP_HEADERS] = amqp_client_table(c, claims[i])},
                     "m");
        amqp_client_delivery(c, "m");
        assert_amqp_text(field(headers(), "x-first-death-queue").bytes, "short");
        assert_amqp_text(field(headers(), "x-first-death-reason").bytes, "expired");
        assert_amqp_text(field(headers(), "x-last-death-queue").bytes, "short");
    }
}

static void declare_delayed(const char *name, const char *queue)
{
    amqp_client_call(c, METHOD(EXCHANGE_DECLARE, .exchange = amqp_text_of(name),
                               .type = TEXT("x-delayed-message"),
                               .arguments = amqp_client_table(c, "x-delayed-type=fanout")));
    amqp_client_bind(c, queue, name, "");
}

/* RabbitMQ's plugin negates the header for the same effect. */
TEST(test_delayed_exchange_delays_a_dead_letter_once_and_purge_spares_it)
{
    amqp_client_declare(c, "work", "x-dead-letter-exchange=later");
    declare_delayed("later", "work");
    amqp_client_consume(c, "work", "t");
    publish_with("", "work",
                 &(struct amqp_content){.properties[AMQP_HEADERS] = amqp_client_table(c, "x-delay=5000")},
                 "m");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = amqp_client_delivery(c, "m")));
    amqp_client_expect_nothing(c, 2000);
    amqp_client_call(c, METHOD(QUEUE_PURGE, .queue = TEXT("work")));
    amqp_client_expect_nothing(c, 2500);
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = amqp_client_delivery(c, "m")));
    run_loop_for(node.cluster.env, 1000);
    assert_true(amqp_client_has_frame(c));
}

TEST(test_message_in_a_delayed_exchange_has_no_age_and_takes_no_space)
{
    amqp_client_declare(c, "small", "x-message-ttl=2000 x-max-length=1");
    declare_delayed("later", "small");
    publish_with("later", "",
                 &(struct amqp_content){.properties[AMQP_HEADERS] = amqp_client_table(c, "x-delay=5000")},
                 "held");
    amqp_client_publish(c, "", "small", "expires");
    run_loop_for(node.cluster.env, 4000);
    assert_int_equal(amqp_client_count(c, "small"), 0);
    run_loop_for(node.cluster.env, 2000);
    amqp_client_consume(c, "small", "t");
    amqp_client_delivery(c, "held");
}

TEST(test_message_published_again_with_its_history_is_no_cycle)
{
    amqp_client_declare(c, "one", "x-message-ttl=1 x-dead-letter-exchange= x-dead-letter-routing-key=two");
    amqp_client_declare(c, "two", "x-message-ttl=1 x-dead-letter-exchange= x-dead-letter-routing-key=q");
    amqp_client_consume(c, "q", "t");
    amqp_client_publish(c, "", "one", "m");
    for (int round = 1; round <= 3; round++) {
        amqp_client_delivery(c, "m");
        assert_int_equal(number(last_death(), "count"), round);
        publish_with("", "one", &(struct amqp_content){.properties[AMQP_HEADERS] = headers()}, "m");
    }
}

TEST(test_dead_letter_cycle_without_rejection_ends)
{
    amqp_client_declare(c, "one", "x-message-ttl=1 x-dead-letter-exchange= x-dead-letter-routing-key=two");
    amqp_client_declare(c, "two", "x-message-ttl=1 x-dead-letter-exchange=amq.fanout");
    amqp_client_bind(c, "one", "amq.fanout", "");
    amqp_client_bind(c, "q", "amq.fanout", "");
    amqp_client_publish(c, "", "one", "m");
    amqp_client_expect_nothing(c, 5000);
    assert_int_equal(amqp_client_count(c, "q"), 1);
}

/* Lets a message exceed its delivery limit, and returns 1 if it arrives once it has a route, or else 0. */
static unsigned count_kept(const char *queue, const char *more, bool has_cycle)
{
    char arguments[256];
    snprintf(arguments, sizeof arguments,
             "x-queue-type=quorum x-delivery-limit=0 x-dead-letter-exchange=amq.direct %s", more);
    amqp_client_declare(c, queue, arguments);
    if (has_cycle)
        amqp_client_bind(c, queue, "amq.direct", queue);
    amqp_client_publish(c, "", queue, "m");
    uint64_t tag = amqp_client_get(c, queue, "m");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = tag, .requeue = true));
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_bind(c, "q", "amq.direct", queue);
    amqp_client_expect_nothing(c, 3000);
    assert_int_equal(amqp_client_count(c, queue), 0);
    return amqp_client_call(c, METHOD(QUEUE_PURGE, Q))->message_count;
}

TEST(test_dead_letter_without_a_route_is_reported_as_such)
{
    amqp_client_declare(c, "jobs",
                        "x-queue-type=quorum x-message-ttl=0 x-dead-letter-exchange=amq.direct "
                        "x-overflow=reject-publish x-dead-letter-strategy=at-least-once");
    amqp_client_publish(c, "", "jobs", "m");
    amqp_client_expect_nothing(c, 15000);
    struct client native;
    json_t *result;
    local_nodes_connect(&node.cluster, 0, &native);
    assert_int_equal(client_run(&native, &result, "getQueue", "{'queue': 'jobs'}"), 0);
    char *text = json_dumps(result, 0);
    assert_non_null(strstr(text, "has no route"));
    free(text);
    json_decref(result);
    client_close(&native);
}

TEST(test_at_least_once_keeps_a_dead_letter_until_it_has_a_route)
{
    const char *keeps = "x-overflow=reject-publish x-dead-letter-strategy=at-least-once";
    assert_int_equal(count_kept("cycle", keeps, true), 1);
    assert_int_equal(count_kept("unbound", keeps, false), 1);
    assert_int_equal(count_kept("default", "x-overflow=reject-publish", true), 0);
    assert_int_equal(count_kept("drop-head", "x-dead-letter-strategy=at-least-once", true), 0);

    struct client native;
    local_nodes_connect(&node.cluster, 0, &native);
    assert_int_equal(client_run(&native, NULL, "putPolicy",
                                "{'policy': 'p', 'pattern': '', 'rabbitmq': '%s'}",
                                "{\\\"definition\\\":{\\\"dead-letter-strategy\\\":\\\"at-least-once\\\"}}"),
                     0);
    client_close(&native);
    assert_int_equal(count_kept("policy", "x-overflow=reject-publish", true), 1);
    assert_int_equal(count_kept("own", "x-overflow=reject-publish x-dead-letter-strategy=at-most-once", true),
                     0);
}

TEST(test_nack_counts_against_delivery_limit_unless_retries_are_delayed)
{
    amqp_client_declare(c, "plain", "x-delivery-limit=0 x-dead-letter-exchange= x-dead-letter-routing-key=q");
    amqp_client_declare(c, "delayed", "x-delivery-limit=0 x-delayed-retry-type=failed");
    amqp_client_publish(c, "", "delayed", "m");
    for (unsigned i = 0; i < 3; i++)
        amqp_client_send(
            c, METHOD(BASIC_NACK, .delivery_tag = amqp_client_get(c, "delayed", "m"), .requeue = true));
    assert_int_equal(number(headers(), "x-delivery-count"), 0);

    amqp_client_consume(c, "q", "t");
    amqp_client_publish(c, "", "plain", "m");
    amqp_client_send(c,
                     METHOD(BASIC_NACK, .delivery_tag = amqp_client_get(c, "plain", "m"), .requeue = true));
    amqp_client_delivery(c, "m");
    assert_amqp_text(field(last_death(), "reason").bytes, "delivery_limit");
}

TEST(test_running_consumer_obeys_a_new_policy_that_delays_retries)
{
    struct client native;
    amqp_client_declare(c, "plain", "x-queue-type=quorum x-delivery-limit=0");
    amqp_client_consume(c, "plain", "t");
    local_nodes_connect(&node.cluster, 0, &native);
    assert_int_equal(client_run(&native, NULL, "putPolicy",
                                "{'policy': 'p', 'pattern': '', 'rabbitmq': '%s'}",
                                "{\\\"definition\\\":{\\\"delayed-retry-type\\\":\\\"failed\\\"}}"),
                     0);
    client_close(&native);
    amqp_client_publish(c, "", "plain", "m");
    amqp_client_delivery(c, "m");
    amqp_client_send(c, METHOD(BASIC_NACK, .delivery_tag = 1, .requeue = true));
    amqp_client_delivery(c, "m");
}

TEST(test_delivery_limit_allows_that_many_redeliveries)
{
    amqp_client_declare(c, "limited",
                        "x-delivery-limit=2 x-dead-letter-exchange= x-dead-letter-routing-key=q");
    amqp_client_consume(c, "q", "t");
    amqp_client_publish(c, "", "limited", "m");
    for (unsigned i = 0; i < 3; i++)
        amqp_client_send(
            c, METHOD(BASIC_REJECT, .delivery_tag = amqp_client_get(c, "limited", "m"), .requeue = true));
    amqp_client_delivery(c, "m");
    assert_amqp_text(field(last_death(), "reason").bytes, "delivery_limit");
}

TEST(test_recover_counts_against_delivery_limit_of_each_held_message)
{
    amqp_client_declare(c, "limited",
                        "x-delivery-limit=2 x-dead-letter-exchange= x-dead-letter-routing-key=q");
    amqp_client_publish(c, "", "limited", "a");
    amqp_client_publish(c, "", "limited", "b");
    amqp_client_publish(c, "", "limited", "waiting");
    for (unsigned i = 0; i < 3; i++) {
        amqp_client_get(c, "limited", "a");
        amqp_client_get(c, "limited", "b");
        amqp_client_call(c, METHOD(BASIC_RECOVER, .requeue = true));
    }
    amqp_client_get(c, "limited", "waiting");
    amqp_client_consume(c, "q", "t");
    amqp_client_delivery(c, "a");
    amqp_client_delivery(c, "b");
    assert_amqp_text(field(last_death(), "reason").bytes, "delivery_limit");
}

TEST(test_quorum_queue_keeps_only_messages_at_its_default_limit)
{
    amqp_client_declare(c, "jobs", "x-queue-type=quorum");
    amqp_client_publish(c, "", "jobs", "rejected");
    amqp_client_publish(c, "", "jobs", "poison");
    amqp_client_consume(c, "jobs", "tag");
    uint64_t rejected = amqp_client_delivery(c, "rejected");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = rejected));
    for (int i = 0; i < 21; i++)
        amqp_client_send(
            c, METHOD(BASIC_REJECT, .delivery_tag = amqp_client_delivery(c, "poison"), .requeue = true));
    amqp_client_expect_nothing(c, 3000);
    assert_int_equal(amqp_client_count(c, "jobs.dead"), 1);
    amqp_client_get(c, "jobs.dead", "poison");
}

TEST(test_last_attempt_is_delivered_with_other_messages)
{
    amqp_client_declare(c, "a", "x-delivery-limit=1");
    amqp_client_publish(c, "", "a", "1");
    amqp_client_publish(c, "", "a", "2");
    amqp_client_get(c, "a", "1");
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    amqp_client_open_channel(c, 1);
    assert_int_equal(amqp_client_count(c, "a"), 2);
    amqp_client_consume(c, "a", "a");
    amqp_client_delivery(c, "1");
    amqp_client_delivery(c, "2");
}

/* Pika rejects what it has prefetched when an exception closes its connection. */
TEST(test_worker_that_rejects_its_prefetch_and_crashes_buries_only_its_job)
{
    struct client native;
    local_nodes_connect(&node.cluster, 0, &native);
    assert_int_equal(client_run(&native, NULL, "putQueue",
                                "{'queue':'jobs','settings':{'max-attempts':'2','backoff-on':'none'}}"),
                     0);
    client_close(&native);
    amqp_client_publish(c, "", "jobs", "poison");
    amqp_client_publish(c, "", "jobs", "healthy");
    amqp_client_consume(c, "jobs", "t");
    amqp_client_delivery(c, "poison");
    const uint64_t tag = amqp_client_delivery(c, "healthy");
    amqp_client_send(c, METHOD(BASIC_NACK, .delivery_tag = tag, .multiple = true, .requeue = true));
    amqp_client_delivery(c, "poison");
    amqp_client_expect_nothing(c, QUIET_MS);

    amqp_node_reconnect(&node, c, NULL);
    amqp_client_expect_nothing(c, 3000);
    amqp_client_get(c, "jobs", "healthy");
    amqp_client_get(c, "jobs.dead", "poison");
}
