/* Tests how AMQP clients declare, route, consume and settle. */
#include "proto/amqp/conditions.h"
#include "proto/queue/message.h"
#include "tests/unit/support/protocols/amqp_node.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

static struct amqp_node node;
static struct amqp_client *const c = &node.client, *const other = &node.other;

static int set_up(void **state)
{
    (void)state;
    amqp_node_open(&node, 1, NULL);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    amqp_node_close(&node);
    return 0;
}

#define Q .queue = TEXT("q")

enum { QUIET_MS = 500, PAUSE_US = 100 /* Separates two frames of a client. */ };

/* Publishes one message to "q" for each character. */
static void fill(const char *bodies)
{
    for (; *bodies != '\0'; bodies++)
        amqp_client_publish(c, "", "q", (char[]){*bodies, '\0'});
}

static void publish_with(const char *exchange, const char *routing_key, const struct amqp_content *content,
                         const char *body)
{
    amqp_client_send_message(
        c,
        METHOD(BASIC_PUBLISH, .exchange = amqp_text_of(exchange), .routing_key = amqp_text_of(routing_key)),
        content, amqp_text_of(body));
}

static struct amqp_value field(struct amqp_text table, const char *name)
{
    struct amqp_value value;
    assert_true(amqp_table_find(table, name, &value));
    return value;
}

static int64_t number(struct amqp_text table, const char *name)
{
    int64_t result = 0;
    assert_true(amqp_value_integer(field(table, name), &result));
    return result;
}

static struct amqp_text headers(void)
{
    return c->content.properties[AMQP_HEADERS];
}

static struct amqp_text last_death(void)
{
    struct reader r = amqp_iterate(field(headers(), "x-death").bytes);
    struct amqp_value item;
    assert_true(amqp_array_next(&r, &item));
    return item.bytes;
}

/* ---- definitions ---- */

static void test_declaration_ignores_unknown_arguments_and_passive_flags(void **state)
{
    (void)state;
    amqp_client_declare(c, "q", "x-queue-type=classic x-queue-mode=lazy colour=red");
    amqp_client_call(c, METHOD(QUEUE_DECLARE, Q, .passive = true, .exclusive = true, .auto_delete = true));
    assert_amqp_text(amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = TEXT("pl\r\nain")))->queue, "plain");
    amqp_client_publish(c, "", "plain", "m");
    assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE))->message_count, 1);
}

static void test_removing_what_is_absent_succeeds(void **state)
{
    (void)state;
    amqp_client_call(c, METHOD(QUEUE_DELETE, .queue = TEXT("no")));
    amqp_client_call(c, METHOD(EXCHANGE_DELETE, .exchange = TEXT("no")));
    amqp_client_call(c, METHOD(QUEUE_UNBIND, .queue = TEXT("no"), .exchange = TEXT("no")));
    amqp_client_call(c, METHOD(EXCHANGE_UNBIND, .destination = TEXT("no"), .exchange = TEXT("no")));
    amqp_client_call(c, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("no")));
}

static void test_exclusive_and_auto_delete_queues_end_with_their_users(void **state)
{
    (void)state;
    amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = TEXT("own"), .exclusive = true));
    amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = TEXT("auto"), .auto_delete = true));
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_consume(c, "auto", "t");
    amqp_client_call(c, METHOD(CONNECTION_CLOSE));
    amqp_client_call(other, METHOD(QUEUE_DECLARE, .queue = TEXT("own"), .exclusive = true));
    amqp_client_expect_nothing(other, QUIET_MS);
    assert_int_equal(amqp_client_try(other, METHOD(QUEUE_DECLARE, .queue = TEXT("auto"), .passive = true)),
                     404);
}

static void test_deleted_queue_cancels_consumers_that_accept_it(void **state)
{
    (void)state;
    amqp_node_reconnect(&node, other, &(struct amqp_client_options){.lacks_capabilities = true});
    fill("a");
    amqp_client_consume(c, "q", "t");
    uint64_t tag = amqp_client_delivery(c, "a");
    amqp_client_consume(other, "q", "t");
    amqp_client_call(other, METHOD(QUEUE_DELETE, Q));
    assert_amqp_text(amqp_client_expect(c, AMQP_BASIC_CANCEL)->consumer_tag, "t");
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_expect_nothing(other, QUIET_MS);
}

static void test_deleted_queue_closes_the_channel_of_a_consumer_without_cancel(void **state)
{
    (void)state;
    amqp_node_reconnect(&node, other, &(struct amqp_client_options){.lacks_capabilities = true});
    fill("");
    amqp_client_consume(other, "q", "t");
    amqp_client_call(c, METHOD(QUEUE_DELETE, Q));
    assert_int_equal(amqp_client_result(other), 404);
}

/* ---- routing and confirms ---- */

static void test_topic_wildcards_match_zero_or_more_words(void **state)
{
    (void)state;
    const struct {
        const char *pattern, *key;
        bool matches;
    } cases[] = {
        {"a.#", "a", true},    {"#", "", true},     {"#.b.#", "b", true},    {"a.#.c.*", "a.x.c.y.c.z", true},
        {"*.#.*", "a", false}, {"a.*", "a", false}, {"#.#.c", "a.b.c", true}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        amqp_client_bind(c, "q", "amq.topic", cases[i].pattern);
        amqp_client_publish(c, "amq.topic", cases[i].key, "m");
        amqp_client_call(c, METHOD(QUEUE_UNBIND, Q, .exchange = TEXT("amq.topic"),
                                   .routing_key = amqp_text_of(cases[i].pattern)));
        assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE, Q))->message_count, cases[i].matches);
    }
}

static void test_headers_exchange_compares_integers_by_value(void **state)
{
    (void)state;
    amqp_client_call(c, METHOD(QUEUE_BIND, Q, .exchange = TEXT("amq.headers"),
                               .arguments = amqp_client_table(c, "x-match=all n=7")));
    publish_with("amq.headers", "", &(struct amqp_content){.properties[AMQP_HEADERS] = TEXT("\1nb\7")}, "a");
    publish_with("amq.headers", "", &(struct amqp_content){.properties[AMQP_HEADERS] = TEXT("\1nb\6")}, "b");
    amqp_client_get(c, "q", "a");
    assert_int_equal(c->method.message_count, 0);
}

static void test_bcc_routes_and_is_removed(void **state)
{
    (void)state;
    publish_with("", "none",
                 &(struct amqp_content){.properties[AMQP_HEADERS] = TEXT("\3BCCA\0\0\0\6S\0\0\0\1q")}, "m");
    amqp_client_get(c, "q", "m");
    assert_amqp_text(c->method.routing_key, "none");
    assert_int_equal(headers().size, 0);
}

static void test_confirms_are_merged_and_follow_returns(void **state)
{
    (void)state;
    amqp_client_declare(c, "small", "x-max-length=0 x-overflow=reject-publish");
    fill("x");
    amqp_client_call(c, METHOD(CONFIRM_SELECT));
    amqp_client_send_message(c, METHOD(BASIC_PUBLISH, .routing_key = TEXT("no"), .mandatory = true), NULL,
                             amqp_text_of("m"));
    assert_int_equal(amqp_client_expect(c, AMQP_BASIC_RETURN)->code, 312);
    assert_int_equal(amqp_client_expect(c, AMQP_BASIC_ACK)->delivery_tag, 1);
    amqp_client_publish(c, "", "small", "m");
    assert_int_equal(amqp_client_expect(c, AMQP_BASIC_NACK)->delivery_tag, 2);
    unsigned acks = 0;
    fill("0123456789012345678901234567890123456789");
    for (uint64_t tag = 2; tag < 42; tag = c->method.delivery_tag, acks++) {
        amqp_client_expect(c, AMQP_BASIC_ACK);
        assert_int_equal(c->method.multiple, c->method.delivery_tag > tag + 1);
    }
    assert_in_range(acks, 1, 39);
}

static void test_largest_body_crosses_small_frames_intact(void **state)
{
    (void)state;
    char *body = malloc(MESSAGE_BODY_MAX);
    for (size_t i = 0; i < MESSAGE_BODY_MAX; i++)
        body[i] = (char)(i % 251);
    amqp_node_reconnect(&node, other, &(struct amqp_client_options){.frame_max = 4096});
    amqp_client_consume(other, "q", "t");
    amqp_client_send_message(c, METHOD(BASIC_PUBLISH, .routing_key = TEXT("q")), NULL,
                             (struct amqp_text){body, MESSAGE_BODY_MAX});
    amqp_client_expect(other, AMQP_BASIC_DELIVER);
    assert_int_equal(other->body.size, MESSAGE_BODY_MAX);
    assert_true(memcmp(other->body.data, body, MESSAGE_BODY_MAX) == 0);
    free(body);
}

static void test_client_that_dies_within_body_stores_only_complete_messages(void **state)
{
    (void)state;
    amqp_client_send(c, METHOD(QUEUE_DECLARE, .queue = TEXT("new"), .no_wait = true));
    amqp_client_publish(c, "", "new", "m");
    amqp_client_send(c, METHOD(BASIC_PUBLISH, .routing_key = TEXT("new")));
    amqp_client_send_header(c, &(struct amqp_content){.body_size = 2});
    amqp_client_send_frame(c, AMQP_FRAME_BODY, "m", 1);
    run_loop_for(node.cluster.env, 1);
    amqp_node_reconnect(&node, c, NULL);
    amqp_client_expect_nothing(c, QUIET_MS);
    assert_int_equal(amqp_client_count(c, "new"), 1);
}

static void test_delayed_exchange_applies_x_delay_and_others_do_not(void **state)
{
    (void)state;
    amqp_client_call(c, METHOD(EXCHANGE_DECLARE, .exchange = TEXT("later"), .type = TEXT("x-delayed-message"),
                               .arguments = amqp_client_table(c, "x-delayed-type=fanout")));
    amqp_client_bind(c, "q", "later", "");
    amqp_client_consume(c, "q", "t");
    const struct amqp_content content = {.properties[AMQP_HEADERS] = amqp_client_table(c, "x-delay=5000")};
    publish_with("later", "", &content, "a");
    publish_with("", "q", &content, "b");
    amqp_client_delivery(c, "b");
    amqp_client_expect_nothing(c, 4500);
    amqp_client_delivery(c, "a");
}

static void test_direct_reply_reaches_caller(void **state)
{
    (void)state;
    char address[QUEUE_NAME_MAX + 1];
    assert_int_equal(amqp_client_count(c, "amq.rabbitmq.reply-to"), 0);
    amqp_client_call(c, METHOD(BASIC_CONSUME, .queue = TEXT("amq.rabbitmq.reply-to"), .no_ack = true));
    amqp_client_consume(other, "q", "t");
    publish_with("", "q",
                 &(struct amqp_content){.properties[AMQP_REPLY_TO] = TEXT("amq.rabbitmq.reply-to"),
                                        .properties[AMQP_USER_ID] = TEXT("guest")},
                 "ping");
    amqp_client_delivery(other, "ping");
    assert_amqp_text(other->content.properties[AMQP_USER_ID], "guest");
    assert_true(amqp_text_to_string(other->content.properties[AMQP_REPLY_TO], address));
    amqp_client_publish(other, "", address, "pong");
    amqp_client_delivery(c, "pong");
}

/* ---- consuming ---- */

static void test_requeued_messages_return_to_their_places_without_limit(void **state)
{
    (void)state;
    fill("abc");
    for (unsigned round = 0; round < 25; round++) {
        uint64_t a = amqp_client_get(c, "q", "a"), b = amqp_client_get(c, "q", "b");
        assert_int_equal(c->method.redelivered, round > 0);
        amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = b, .requeue = true));
        amqp_client_send(c, METHOD(BASIC_NACK, .delivery_tag = a, .requeue = true));
    }
    amqp_client_get(c, "q", "a");
    assert_int_equal(number(headers(), "x-acquired-count"), 25);
    assert_int_equal(number(headers(), "x-delivery-count"), 25);
    amqp_client_get(c, "q", "b");
    assert_int_equal(number(headers(), "x-delivery-count"), 25);
}

static void test_cancel_keeps_messages_and_channel_close_returns_them(void **state)
{
    (void)state;
    fill("abc");
    amqp_client_consume(c, "q", "t");
    uint64_t a = amqp_client_delivery(c, "a");
    amqp_client_delivery(c, "b");
    amqp_client_delivery(c, "c");
    amqp_client_call(c, METHOD(BASIC_CANCEL, .consumer_tag = TEXT("t")));
    assert_int_equal(amqp_client_count(c, "q"), 0);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = a));
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    amqp_client_get(other, "q", "b");
    amqp_client_get(other, "q", "c");
    amqp_client_send(other, METHOD(BASIC_ACK, .multiple = true));
    amqp_client_call(other, METHOD(CONNECTION_CLOSE));
    amqp_client_open_channel(c, 1);
    assert_int_equal(amqp_client_count(c, "q"), 0);
    assert_int_equal(local_nodes_metric(&node.cluster, 0, "flotilla_amqp_unacknowledged"), 0);
}

static void expect_deliveries(unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        amqp_client_expect(c, AMQP_BASIC_DELIVER);
    amqp_client_expect_nothing(c, QUIET_MS);
}

static void test_prefetch_applies_per_consumer_or_per_channel(void **state)
{
    (void)state;
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 2));
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 3, .global = true));
    amqp_client_consume(c, "q", "1");
    amqp_client_consume(c, "q", "2");
    fill("abcdefgh");
    expect_deliveries(3);
    amqp_client_call(c, METHOD(BASIC_QOS, .global = true));
    expect_deliveries(1);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = 2, .multiple = true));
    expect_deliveries(2);
}

static void test_prefetch_of_celery_applies_to_running_consumers(void **state)
{
    (void)state;
    amqp_node_reconnect(&node, c, &(struct amqp_client_options){.product = "py-amqp"});
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 1));
    amqp_client_consume(c, "q", "t");
    fill("abcd");
    expect_deliveries(1);
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 3));
    expect_deliveries(2);
}

static void test_consumer_timeout_closes_channel(void **state)
{
    (void)state;
    amqp_client_declare(c, "timed", "x-consumer-timeout=2000");
    amqp_client_publish(c, "", "timed", "m");
    amqp_client_get(c, "timed", "m");
    amqp_client_expect_nothing(c, 1500);
    assert_int_equal(amqp_client_result(c), 406);
    amqp_client_get(c, "timed", "m");
}

static void test_transaction_defers_and_recover_spares_its_acks(void **state)
{
    (void)state;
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

static void test_commit_uses_up_attempts_only_if_the_client_is_at_fault(void **state)
{
    (void)state;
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

static void test_transaction_at_the_limit_of_a_consumer_closes_the_channel(void **state)
{
    (void)state;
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

static void test_transaction_with_more_copies_than_a_quarter_of_the_memory_fails(void **state)
{
    (void)state;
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

static void test_acks_in_a_transaction_free_the_limit_of_the_connection(void **state)
{
    (void)state;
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

/* ---- expiry and dead letters ---- */

static void test_ttl_of_zero_delivers_immediately_or_expires(void **state)
{
    (void)state;
    amqp_client_declare(c, "now", "x-message-ttl=0");
    amqp_client_publish(c, "", "now", "a");
    amqp_client_expect_nothing(c, QUIET_MS);
    amqp_client_consume(c, "now", "t");
    amqp_client_publish(c, "", "now", "b");
    amqp_client_delivery(c, "b");
}

static void test_expiry_is_precise_and_dead_letter_has_history(void **state)
{
    (void)state;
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

static void test_retry_loop_counts_deaths_also_after_republishing(void **state)
{
    (void)state;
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

static void test_message_published_again_with_its_history_is_no_cycle(void **state)
{
    (void)state;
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

static void test_dead_letter_cycle_without_rejection_ends(void **state)
{
    (void)state;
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

static void test_dead_letter_without_a_route_is_reported_as_such(void **state)
{
    (void)state;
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

static void test_at_least_once_keeps_a_dead_letter_until_it_has_a_route(void **state)
{
    (void)state;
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

static void test_nack_counts_against_delivery_limit_unless_retries_are_delayed(void **state)
{
    (void)state;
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

static void test_running_consumer_obeys_a_new_policy_that_delays_retries(void **state)
{
    struct client native;
    (void)state;
    amqp_client_declare(c, "plain", "x-queue-type=quorum x-delivery-limit=0");
    amqp_client_consume(c, "plain", "t");
    local_nodes_connect(&node.cluster, 0, &native);
    assert_int_equal(client_run(&native, NULL, "putPolicy",
                                "{'policy': 'p', 'pattern': '', 'rabbitmq': '%s'}",
                                "{\\\"delayed-retry-type\\\":\\\"failed\\\"}"),
                     0);
    client_close(&native);
    amqp_client_publish(c, "", "plain", "m");
    amqp_client_delivery(c, "m");
    amqp_client_send(c, METHOD(BASIC_NACK, .delivery_tag = 1, .requeue = true));
    amqp_client_delivery(c, "m");
}

static void test_delivery_limit_allows_that_many_redeliveries(void **state)
{
    (void)state;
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

static void test_recover_counts_against_delivery_limit_of_each_held_message(void **state)
{
    (void)state;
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

/* ---- other protocols and other nodes ---- */

static void test_attached_queue_delivers_records_of_topic(void **state)
{
    (void)state;
    struct client native;
    uint8_t id[16];
    local_nodes_connect(&node.cluster, 0, &native);
    create_topic(&native, "events", 1, 1, id);
    amqp_client_declare(c, "listener", "x-topic=events");
    assert_int_equal(produce(&native, id, 0, "e", 1, -1, NULL), 0);
    client_close(&native);
    amqp_client_get(c, "listener", "e-0");
    assert_amqp_text(c->method.routing_key, "listener");
}

static void test_delivery_tags_survive_elections(void **state)
{
    (void)state;
    amqp_node_close(&node);
    amqp_node_open(&node, 3, NULL);
    const char *const queues[] = {"q", "r", "s"}; /* Their leaders are on different nodes. */
    for (unsigned i = 0; i < 3; i++) {
        amqp_client_declare(c, queues[i], "");
        amqp_client_consume(c, queues[i], queues[i]);
        amqp_client_publish(c, "", queues[i], "m");
        amqp_client_delivery(c, "m");
    }
    local_nodes_kill_node(&node.cluster, 1);
    amqp_client_expect_nothing(c, 10000);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = 3, .multiple = true));
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(amqp_client_count(other, queues[i]), 0);
}

/* Returns the virtual time for getting and acknowledging one message, which is from each queue in turn. */
static uint64_t time_gets_us(const char *const queues[2], bool acknowledges)
{
    enum { GETS = 50 };
    for (unsigned i = 0; i < GETS + 2; i++)
        amqp_client_publish(c, "", queues[i % 2], "m");
    amqp_client_get(c, queues[0], "m");
    amqp_client_get(c, queues[1], "m");
    uint64_t start_ns = sim_now_ns(node.cluster.sim);
    for (unsigned i = 0; i < GETS; i++) {
        uint64_t tag = amqp_client_get(c, queues[i % 2], "m");
        if (!acknowledges)
            continue;
        amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
        sim_run_for(node.cluster.sim, PAUSE_US * 1000);
    }
    return (sim_now_ns(node.cluster.sim) - start_ns) / 1000 / GETS;
}

static void test_get_does_not_wait_for_a_lazy_acknowledgement(void **state)
{
    (void)state;
    const char *const one[] = {"q", "q"}, *const two[] = {"q", "r"};
    amqp_client_declare(c, "r", "");
    uint64_t alone_us = time_gets_us(one, false), same_us = time_gets_us(one, true),
             other_us = time_gets_us(two, true);
    print_message("a get takes %d us, after an ack %d us, and after one in another queue %d us\n",
                  (int)alone_us, (int)same_us - PAUSE_US, (int)other_us - PAUSE_US);
    assert_true(same_us - PAUSE_US < alone_us * 5 / 4); /* One commit has both. */
    assert_true(other_us - PAUSE_US < alone_us * 9 / 4);
}

static void test_quorum_queue_keeps_only_messages_at_its_default_limit(void **state)
{
    (void)state;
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

static void test_quorum_queue_returns_messages_in_the_order_of_delivery(void **state)
{
    (void)state;
    amqp_client_declare(c, "jobs", "x-queue-type=quorum");
    amqp_client_publish(c, "", "jobs", "a");
    amqp_client_publish(c, "", "jobs", "b");
    amqp_client_consume(c, "jobs", "tag");
    uint64_t first = amqp_client_delivery(c, "a");
    amqp_client_delivery(c, "b");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = first, .requeue = true));
    amqp_client_delivery(c, "a");
    amqp_client_publish(c, "", "jobs", "c");
    amqp_client_delivery(c, "c");
    amqp_client_call(c, METHOD(BASIC_RECOVER, .requeue = true));
    const char *const order[] = {"b", "a", "c"};
    for (size_t i = 0; i < 3; i++)
        amqp_client_delivery(c, order[i]);
    amqp_client_call(c, METHOD(CHANNEL_CLOSE));
    amqp_client_call(c, METHOD(CHANNEL_OPEN));
    for (size_t i = 0; i < 3; i++)
        amqp_client_get(c, "jobs", order[i]);
}

static void test_quorum_queue_without_a_limit_requeues_at_the_back(void **state)
{
    (void)state;
    amqp_client_declare(c, "jobs", "x-queue-type=quorum x-delivery-limit=-1");
    amqp_client_publish(c, "", "jobs", "poison");
    amqp_client_publish(c, "", "jobs", "earlier");
    uint64_t tag = amqp_client_get(c, "jobs", "poison");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = tag, .requeue = true));
    assert_int_equal(amqp_client_count(c, "jobs"), 2);
    amqp_client_publish(c, "", "jobs", "later");
    amqp_client_consume(c, "jobs", "tag");
    amqp_client_delivery(c, "earlier");
    amqp_client_delivery(c, "poison");
    amqp_client_delivery(c, "later");
}

static void test_headers_exchange_tells_types_and_properties_apart(void **state)
{
    (void)state;
    const struct amqp_text tables[] = {TEXT("\1nb\7"), TEXT("\1nS\0\0\0\0017"), TEXT("\1nt\1"),
                                       TEXT("\1nS\0\0\0\4true"), TEXT("\4typeS\0\0\0\1t")};
    const size_t count = sizeof tables / sizeof *tables;
    for (size_t bound = 0; bound < count; bound++) {
        amqp_client_call(c, METHOD(QUEUE_BIND, Q, .exchange = TEXT("amq.match"), .arguments = tables[bound]));
        for (size_t sent = 0; sent < count; sent++) {
            struct amqp_content content = {.properties[AMQP_MESSAGE_TYPE] = TEXT("t")};
            content.properties[AMQP_HEADERS] = tables[sent];
            publish_with("amq.match", "", &content, "m");
            assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE, Q))->message_count, sent == bound);
        }
        amqp_client_call(c,
                         METHOD(QUEUE_UNBIND, Q, .exchange = TEXT("amq.match"), .arguments = tables[bound]));
    }
}

static void test_unbind_also_removes_a_native_binding_with_the_same_text(void **state)
{
    (void)state;
    const struct amqp_text tables[] = {TEXT("\1nb\7"), TEXT("\1nS\0\0\0\0017"),
                                       TEXT("\1nb\7\21x-flotilla-type-nS\0\0\0\4text")};
    const struct amqp_content content = {.properties[AMQP_HEADERS] = TEXT("\1nb\7")};
    struct client native;
    local_nodes_connect(&node.cluster, 0, &native);
    for (size_t i = 0; i < 6; i++) {
        assert_int_equal(client_run(&native, NULL, "bind",
                                    "{'exchange': 'amq.match', 'destination': 'q', 'arguments': {'n': '7'}}"),
                         0);
        if (i % 2 == 1)
            amqp_client_call(
                c, METHOD(QUEUE_BIND, Q, .exchange = TEXT("amq.match"), .arguments = tables[i / 2]));
        publish_with("amq.match", "", &content, "bound");
        amqp_client_call(c,
                         METHOD(QUEUE_UNBIND, Q, .exchange = TEXT("amq.match"), .arguments = tables[i / 2]));
        publish_with("amq.match", "", &content, "unbound");
        assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE, Q))->message_count, 1);
    }
    client_close(&native);
}

static void test_conditions_keep_their_types_through_json(void **state)
{
    (void)state;
    const char *const types[] = {"integer", "string", "timestamp", NULL};
    for (size_t i = 0; i < 4; i++) {
        json_t *stored = json_pack("{ss ss ss*}", "plain", "a", "n", "7", "x-flotilla-type-n", types[i]);
        json_t *exported = amqp_conditions_to_json(stored), *imported = amqp_conditions_from_json(exported);
        assert_true(json_equal(imported, stored));
        assert_int_equal(json_object_size(exported), i < 2 ? 2 : 3);
        json_decref(stored);
        json_decref(exported);
        json_decref(imported);
    }
}

static void test_unacknowledged_get_does_not_keep_a_classic_queue(void **state)
{
    (void)state;
    amqp_client_declare(c, "jobs", "x-expires=1000");
    amqp_client_publish(c, "", "jobs", "a");
    uint64_t tag = amqp_client_get(c, "jobs", "a");
    amqp_client_expect_nothing(c, 4000);
    amqp_client_send(c, METHOD(BASIC_ACK, .delivery_tag = tag));
    assert_int_equal(amqp_client_try(c, METHOD(QUEUE_DECLARE, .queue = TEXT("jobs"), .passive = true)), 404);
}

static void test_requeue_drops_the_head_only_of_a_full_queue(void **state)
{
    (void)state;
    amqp_client_declare(c, "jobs", "x-max-length=1");
    amqp_client_call(c, METHOD(BASIC_QOS, .prefetch_count = 1));
    amqp_client_consume(c, "jobs", "tag");
    amqp_client_publish(c, "", "jobs", "a");
    uint64_t tag = amqp_client_delivery(c, "a");
    amqp_client_publish(c, "", "jobs", "b");
    assert_int_equal(amqp_client_count(c, "jobs"), 1);
    for (int i = 0; i < 2; i++) {
        amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = tag, .requeue = true));
        tag = amqp_client_delivery(c, "b");
    }
}

static void test_delivery_times_out_after_half_an_hour_by_default(void **state)
{
    (void)state;
    fill("a");
    amqp_client_get(c, "q", "a");
    amqp_client_expect_nothing(c, 30 * 60 * 1000 - QUIET_MS);
    assert_int_equal(amqp_client_result(c), 406);
}

static void test_last_attempt_is_delivered_with_other_messages(void **state)
{
    (void)state;
    amqp_client_declare(c, "a", "x-delivery-limit=1");
    amqp_client_publish(c, "", "a", "1");
    amqp_client_publish(c, "", "a", "2");
    amqp_client_send(c, METHOD(BASIC_REJECT, .delivery_tag = amqp_client_get(c, "a", "1"), .requeue = true));
    assert_int_equal(amqp_client_count(c, "a"), 2);
    amqp_client_consume(c, "a", "a");
    amqp_client_delivery(c, "1");
    amqp_client_delivery(c, "2");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_declaration_ignores_unknown_arguments_and_passive_flags),
        TEST(test_removing_what_is_absent_succeeds),
        TEST(test_exclusive_and_auto_delete_queues_end_with_their_users),
        TEST(test_deleted_queue_cancels_consumers_that_accept_it),
        TEST(test_deleted_queue_closes_the_channel_of_a_consumer_without_cancel),
        TEST(test_topic_wildcards_match_zero_or_more_words),
        TEST(test_headers_exchange_compares_integers_by_value),
        TEST(test_bcc_routes_and_is_removed),
        TEST(test_confirms_are_merged_and_follow_returns),
        TEST(test_largest_body_crosses_small_frames_intact),
        TEST(test_client_that_dies_within_body_stores_only_complete_messages),
        TEST(test_delayed_exchange_applies_x_delay_and_others_do_not),
        TEST(test_direct_reply_reaches_caller),
        TEST(test_requeued_messages_return_to_their_places_without_limit),
        TEST(test_cancel_keeps_messages_and_channel_close_returns_them),
        TEST(test_prefetch_applies_per_consumer_or_per_channel),
        TEST(test_prefetch_of_celery_applies_to_running_consumers),
        TEST(test_consumer_timeout_closes_channel),
        TEST(test_transaction_defers_and_recover_spares_its_acks),
        TEST(test_ttl_of_zero_delivers_immediately_or_expires),
        TEST(test_expiry_is_precise_and_dead_letter_has_history),
        TEST(test_retry_loop_counts_deaths_also_after_republishing),
        TEST(test_message_published_again_with_its_history_is_no_cycle),
        TEST(test_dead_letter_without_a_route_is_reported_as_such),
        TEST(test_at_least_once_keeps_a_dead_letter_until_it_has_a_route),
        TEST(test_dead_letter_cycle_without_rejection_ends),
        TEST(test_nack_counts_against_delivery_limit_unless_retries_are_delayed),
        TEST(test_running_consumer_obeys_a_new_policy_that_delays_retries),
        TEST(test_delivery_limit_allows_that_many_redeliveries),
        TEST(test_recover_counts_against_delivery_limit_of_each_held_message),
        TEST(test_attached_queue_delivers_records_of_topic),
        TEST(test_delivery_tags_survive_elections),
        TEST(test_get_does_not_wait_for_a_lazy_acknowledgement),
        TEST(test_quorum_queue_returns_messages_in_the_order_of_delivery),
        TEST(test_quorum_queue_keeps_only_messages_at_its_default_limit),
        TEST(test_quorum_queue_without_a_limit_requeues_at_the_back),
        TEST(test_headers_exchange_tells_types_and_properties_apart),
        TEST(test_unbind_also_removes_a_native_binding_with_the_same_text),
        TEST(test_conditions_keep_their_types_through_json),
        TEST(test_unacknowledged_get_does_not_keep_a_classic_queue),
        TEST(test_requeue_drops_the_head_only_of_a_full_queue),
        TEST(test_delivery_times_out_after_half_an_hour_by_default),
        TEST(test_last_attempt_is_delivered_with_other_messages),
        TEST(test_commit_uses_up_attempts_only_if_the_client_is_at_fault),
        TEST(test_transaction_with_more_copies_than_a_quarter_of_the_memory_fails),
        TEST(test_transaction_at_the_limit_of_a_consumer_closes_the_channel),
        TEST(test_acks_in_a_transaction_free_the_limit_of_the_connection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
