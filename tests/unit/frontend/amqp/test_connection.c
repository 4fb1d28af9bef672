/* Tests the handshake, the errors and the limits of AMQP connections and channels. */
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "node/frontend/amqp/amqp_connection.h"
#include "node/partition/internal.h"
#include "tests/unit/support/protocols/amqp_node.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

static struct amqp_node node;
static struct amqp_client *const c = &node.client, *const other = &node.other;

static int set_up(void **)
{
    amqp_node_open(&node, 1, NULL);
    return 0;
}

static int tear_down(void **)
{
    amqp_node_close(&node);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void expect_error(int code, enum amqp_method_kind cause, const char *text)
{
    int result = amqp_client_result(c);
    if (result != code || strstr(c->error, text) == NULL)
        fail_msg("expected %d \"%s\", but got %d \"%s\"", code, text, result, c->error);
    const char *name = amqp_reply_name(code);
    assert_memory_equal(c->error, name, strlen(name));
    assert_int_equal(c->method.class_id, amqp_method_info(cause)->class_id);
    assert_int_equal(c->method.method_id, amqp_method_info(cause)->method_id);
    assert_int_equal(c->method.kind, code >= 500 || code == 320 ? AMQP_CONNECTION_CLOSE : AMQP_CHANNEL_CLOSE);
    if (c->method.kind == AMQP_CONNECTION_CLOSE) {
        wire_wait_end(&c->wire);
        amqp_node_reconnect(&node, c, NULL);
    }
}

/* ---- the table of errors ---- */

#define Q     .queue = TEXT("q")
#define SIXTY "012345678901234567890123456789012345678901234567890123456789"

TEST(test_invalid_method_gets_documented_error)
{
    const struct {
        const struct amqp_method *method;
        const char *arguments;
        int code;
        const char *text;
    } cases[] = {
        {METHOD(QUEUE_DECLARE, .queue = TEXT("amq.x")), "", 403, "reserved prefix"},
        {METHOD(EXCHANGE_DECLARE, .exchange = TEXT("amq.x"), .type = TEXT("topic")), "", 403,
         "reserved prefix"},
        {METHOD(EXCHANGE_DELETE, .exchange = TEXT("amq.topic")), "", 403, "amq.topic"},
        {METHOD(QUEUE_BIND, Q), "", 403, "default exchange"},
        {METHOD(BASIC_CONSUME, .queue = TEXT("used"), .exclusive = true), "", 403, "in exclusive use"},
        {METHOD(QUEUE_DECLARE, .queue = TEXT("no"), .passive = true), "", 404, "no queue 'no' in vhost '/'"},
        {METHOD(EXCHANGE_DECLARE, .exchange = TEXT("no"), .passive = true), "", 404,
         "no exchange 'no' in vhost '/'"},
        {METHOD(QUEUE_BIND, Q, .exchange = TEXT("no")), "", 404, "no exchange 'no'"},
        {METHOD(QUEUE_BIND, .queue = TEXT("no"), .exchange = TEXT("x")), "", 404, "no queue 'no'"},
        {METHOD(EXCHANGE_BIND, .exchange = TEXT("x"), .destination = TEXT("no")), "", 404,
         "no exchange 'no'"},
        {METHOD(BASIC_CONSUME, .queue = TEXT("no")), "", 404, "no queue 'no'"},
        {METHOD(BASIC_GET, .queue = TEXT("no")), "", 404, "no queue 'no'"},
        {METHOD(BASIC_GET, .queue = TEXT(SIXTY SIXTY SIXTY SIXTY)), "", 404, "...9' in vhost '/'"},
        {METHOD(QUEUE_PURGE), "", 404, "no previously declared queue"},
        {METHOD(QUEUE_DECLARE, .queue = TEXT("own"), .exclusive = true), "", 405, "exclusive access"},
        {METHOD(QUEUE_DECLARE, .queue = TEXT("own"), .passive = true), "", 405, "exclusive access"},
        {METHOD(QUEUE_BIND, .queue = TEXT("own"), .exchange = TEXT("x")), "", 405, "exclusive access"},
        {METHOD(BASIC_CONSUME, .queue = TEXT("own")), "", 405, "exclusive access"},
        {METHOD(QUEUE_DELETE, .queue = TEXT("own")), "", 405, "exclusive access"},
        {METHOD(QUEUE_DECLARE, Q), "", 406,
         "inequivalent arg 'durable' for queue 'q' in vhost '/': received 'false' but current is 'true'"},
        {METHOD(QUEUE_DECLARE, Q, .durable = true), "x-message-ttl=5", 406,
         "'x-message-ttl' for queue 'q' in vhost '/': received '5' but current is none"},
        {METHOD(QUEUE_DECLARE, Q), "x-expires=0", 406, "invalid arg 'x-expires'"},
        {METHOD(QUEUE_DECLARE, Q), "x-queue-type=log", 406, "invalid arg 'x-queue-type'"},
        {METHOD(QUEUE_DECLARE, .queue = TEXT("a\0b")), "", 406, "zero byte"},
        {METHOD(EXCHANGE_DECLARE, .exchange = TEXT("x"), .type = TEXT("topic")), "", 406,
         "inequivalent arg 'type' for exchange 'x'"},
        {METHOD(EXCHANGE_DECLARE, .exchange = TEXT("y"), .type = TEXT("odd")), "", 406,
         "invalid exchange type 'odd'"},
        {METHOD(EXCHANGE_DELETE, .exchange = TEXT("x"), .if_unused = true), "", 406, "in use"},
        {METHOD(QUEUE_DELETE, .queue = TEXT("used"), .if_unused = true), "", 406, "in use"},
        {METHOD(QUEUE_DELETE, Q, .if_empty = true), "", 406, "not empty"},
        {METHOD(BASIC_CONSUME, Q), "x-filter=(", 406, "the selector is invalid"},
        {METHOD(BASIC_CONSUME, Q), "x-filter=5", 406, "invalid arg 'x-filter'"},
        {METHOD(BASIC_CONSUME, Q), "x-key-affinity=firm", 406, "expected sticky or balanced"},
        {METHOD(BASIC_CONSUME, .queue = TEXT("used")), "x-key-affinity=balanced", 403, "key-shared"},
        {METHOD(BASIC_CONSUME, Q), "x-priority=high", 406, "invalid arg 'x-priority'"},
        {METHOD(BASIC_CONSUME, .queue = TEXT("amq.rabbitmq.reply-to")), "", 406, "cannot acknowledge"},
        {METHOD(BASIC_ACK, .delivery_tag = 7), "", 406, "unknown delivery tag 7"},
        {METHOD(BASIC_NACK, .delivery_tag = 7, .multiple = true), "", 406, "unknown delivery tag 7"},
        {METHOD(TX_COMMIT), "", 406, "not transactional"},
        {METHOD(BASIC_DELIVER), "", 503, "unexpected basic.deliver"},
        {METHOD(CONNECTION_TUNE_OK), "", 503, "unexpected connection.tune-ok"},
        {METHOD(CHANNEL_OPEN), "", 504, "already open"},
        {METHOD(BASIC_PUBLISH, .immediate = true), "", 540, "immediate"},
        {METHOD(BASIC_QOS, .prefetch_size = 1), "", 540, "prefetch_size"},
        {METHOD(BASIC_RECOVER), "", 540, "requeue=false"},
        {METHOD(CHANNEL_FLOW), "", 540, "active=false"},
    };
    amqp_client_call(other, METHOD(QUEUE_DECLARE, .queue = TEXT("own"), .exclusive = true));
    amqp_client_call(other, METHOD(EXCHANGE_DECLARE, .exchange = TEXT("x"), .type = TEXT("direct")));
    amqp_client_publish(other, "", "q", "m");
    amqp_client_bind(other, "q", "x", "k");
    amqp_client_declare(other, "used", "");
    amqp_client_consume(other, "used", "t");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct amqp_method m = *cases[i].method;
        m.arguments = amqp_client_table(c, cases[i].arguments);
        amqp_client_send(c, &m);
        expect_error(cases[i].code, m.kind, cases[i].text);
    }
    assert_int_equal(amqp_client_count(other, "q"), 1);
}

TEST(test_invalid_message_closes_channel_and_later_ones_are_discarded)
{
    const struct {
        const char *exchange;
        struct amqp_content content;
        int code;
        const char *text;
    } cases[] = {
        {"no", {0}, 404, "no exchange 'no' in vhost '/'"},
        {"inner", {0}, 403, "internal"},
        {"", {.properties[AMQP_EXPIRATION] = TEXT("soon")}, 406, "invalid expiration 'soon'"},
        {"", {.properties[AMQP_USER_ID] = TEXT("bob")}, 406, "'bob' but authenticated user was 'guest'"},
        {"", {.properties[AMQP_REPLY_TO] = TEXT("amq.rabbitmq.reply-to")}, 406, "consumer does not exist"},
        {"", {.properties[AMQP_HEADERS] = TEXT("\2CCV")}, 406, "CC must be an array"},
    };
    amqp_client_call(
        c, METHOD(EXCHANGE_DECLARE, .exchange = TEXT("inner"), .type = TEXT("fanout"), .internal = true));
    for (unsigned i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        amqp_client_publish(c, "", "q", "before");
        amqp_client_send_message(
            c, METHOD(BASIC_PUBLISH, .exchange = amqp_text_of(cases[i].exchange), .routing_key = TEXT("q")),
            &cases[i].content, amqp_text_of("m"));
        amqp_client_publish(c, "", "q", "after");
        amqp_client_send(c, METHOD(QUEUE_PURGE, Q));
        expect_error(cases[i].code, AMQP_BASIC_PUBLISH, cases[i].text);
        assert_int_equal(amqp_client_count(c, "q"), i + 1);
    }
    amqp_client_send(c, METHOD(BASIC_PUBLISH));
    amqp_client_send_header(c, &(struct amqp_content){.body_size = MESSAGE_BODY_MAX + 1});
    amqp_client_send_frame(c, AMQP_FRAME_BODY, "m", 1);
    expect_error(406, AMQP_BASIC_PUBLISH, "larger than max size");
}

TEST(test_connection_cannot_both_publish_and_consume_with_no_local)
{
    const struct amqp_method *consume = METHOD(BASIC_CONSUME, Q, .no_local = true, .no_ack = true);
    amqp_client_publish(other, "", "q", "remote");
    assert_int_equal(amqp_client_try(other, consume), 406);
    amqp_client_call(c, consume);
    amqp_client_delivery(c, "remote");
    amqp_client_open_channel(c, 2);
    amqp_client_publish(c, "", "q", "local");
    expect_error(406, AMQP_BASIC_PUBLISH, "no-local");
    amqp_client_expect_nothing(c, 100);

    amqp_node_reconnect(&node, c, &(struct amqp_client_options){.client_api = "EasyNetQ"});
    amqp_client_call(c, consume);
    amqp_client_publish(c, "", "q", "own");
    amqp_client_delivery(c, "own");
}

TEST(test_method_in_wrong_state_gets_documented_error)
{
    amqp_client_call(c, METHOD(TX_SELECT));
    amqp_client_send(c, METHOD(CONFIRM_SELECT));
    expect_error(406, AMQP_CONFIRM_SELECT, "from tx to confirm");
    amqp_client_call(c, METHOD(CONFIRM_SELECT));
    amqp_client_send(c, METHOD(TX_SELECT));
    expect_error(406, AMQP_TX_SELECT, "from confirm to tx");
    amqp_client_consume(c, "q", "t");
    amqp_client_send(c, METHOD(BASIC_CONSUME, Q, .consumer_tag = TEXT("t")));
    expect_error(530, AMQP_BASIC_CONSUME, "reuse consumer tag 't'");
    c->channel = 9;
    amqp_client_send(c, METHOD(TX_SELECT));
    expect_error(504, AMQP_TX_SELECT, "expected 'channel.open'");
    c->channel = AMQP_CHANNEL_MAX + 1;
    amqp_client_send(c, METHOD(CHANNEL_OPEN));
    expect_error(504, AMQP_NO_METHOD, "channel_max");
}

TEST(test_bad_frame_closes_only_its_connection)
{
    amqp_client_send_bytes(c, "\x08\0\0\0\0\0\0\xFF", 8);
    expect_error(501, AMQP_NO_METHOD, "not a frame");
    amqp_client_send_bytes(c, "\x09\0\0\0\0\0\0\xCE", 8);
    expect_error(501, AMQP_NO_METHOD, "not a frame");
    amqp_client_send_bytes(c, "\x03\0\1\xFF\xFF\xFF\xFF", 7);
    expect_error(501, AMQP_NO_METHOD, "longer than");
    amqp_client_send(c, METHOD(QUEUE_DECLARE, .arguments = TEXT("\1a?")));
    expect_error(501, AMQP_QUEUE_DECLARE, "malformed");
    amqp_client_send_frame(c, AMQP_FRAME_METHOD, "\0\x63\0\1", 4);
    expect_error(503, AMQP_NO_METHOD, "unknown method 1 of class 99");
    amqp_client_send_frame(c, AMQP_FRAME_HEARTBEAT, NULL, 0);
    expect_error(505, AMQP_NO_METHOD, "channel 0");
    amqp_client_send_frame(c, AMQP_FRAME_BODY, "m", 1);
    expect_error(505, AMQP_NO_METHOD, "must follow");
    amqp_client_send(c, METHOD(BASIC_PUBLISH));
    amqp_client_send(c, METHOD(TX_SELECT));
    expect_error(505, AMQP_TX_SELECT, "expected the content");
    amqp_client_send(c, METHOD(BASIC_PUBLISH));
    amqp_client_send_header(c, &(struct amqp_content){.body_size = 1});
    amqp_client_send_frame(c, AMQP_FRAME_BODY, "mm", 2);
    expect_error(501, AMQP_BASIC_PUBLISH, "longer than its content header");
    assert_int_equal(amqp_client_count(other, "q"), 0);
}

TEST(test_error_is_reported_although_client_closes_channel_first)
{
    amqp_client_publish(c, "no", "", "m");
    amqp_client_send(c, METHOD(CHANNEL_CLOSE));
    assert_int_equal(amqp_client_expect(c, AMQP_CHANNEL_CLOSE)->code, 404);
    amqp_client_expect(c, AMQP_CHANNEL_CLOSE_OK);
    amqp_client_send(c, METHOD(CHANNEL_CLOSE_OK));
    amqp_client_open_channel(c, 1);
}

/* ---- the handshake and heartbeats ---- */

static void connect_again(void)
{
    amqp_client_close(c);
    amqp_client_connect(c, node.cluster.env, amqp_node_port(&node), NULL);
}

TEST(test_other_protocol_header_gets_ours)
{
    const char *const headers[] = {"AMQP\2\1\0\0", "GET / HT"};
    for (size_t i = 0; i < 2; i++) {
        connect_again();
        amqp_client_send_bytes(c, headers[i], AMQP_PROTOCOL_HEADER_SIZE);
        wire_wait_end(&c->wire);
        assert_int_equal(c->input.size, AMQP_PROTOCOL_HEADER_SIZE);
        assert_memory_equal(c->input.data, AMQP_PROTOCOL_HEADER, AMQP_PROTOCOL_HEADER_SIZE);
    }
}

TEST(test_handshake_with_invalid_choice_is_rejected)
{
    const struct {
        struct amqp_client_options options;
        int code;
    } cases[] = {{{.vhost = "no"}, 530},
                 {{.frame_max = 4095}, 530},
                 {{.frame_max = AMQP_FRAME_MAX + 1}, 530},
                 {{.mechanism = "GSSAPI"}, 403},
                 {{.mechanism = "AMQPLAIN", .user = "any", .frame_max = 4096}, 0}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        connect_again();
        assert_int_equal(amqp_client_handshake(c, &cases[i].options), cases[i].code);
    }
    connect_again();
    run_loop_for(node.cluster.env, AMQP_HANDSHAKE_TIMEOUT_MS);
    wire_wait_end(&c->wire);
}

TEST(test_heartbeats_count_any_byte_and_end_silent_connection)
{
    static const char heartbeat[] = "\x08\0\0\0\0\0\0\xCE";
    amqp_node_reconnect(&node, c, &(struct amqp_client_options){.heartbeat_s = 2});
    for (size_t i = 0; i < AMQP_FRAME_OVERHEAD; i++) {
        amqp_client_expect_nothing(c, 3000);
        amqp_client_send_bytes(c, heartbeat + i, 1);
    }
    assert_false(c->wire.ended);
    assert_in_range(c->heartbeats, 23, 24);
    amqp_client_expect_nothing(c, 5100);
    assert_true(c->wire.ended);
    assert_false(other->wire.ended);
}

TEST(test_short_heartbeat_is_proposed_only_to_pika_and_keeps_long_tolerance)
{
    static const char pika[] = "Pika Python Client Library";
    const struct {
        const char *product, *version;
        unsigned proposed_s, chosen_s, closed_after_s;
    } cases[] = {
        {pika, "1.3.2", 9, 9, 153},  {pika, "1.3.2", 9, 2, 5},       {pika, "1.3.2", 9, 10, 25},
        {pika, "1.3.2", 9, 80, 200}, {pika, "1.3.2", 9, 0, 0},       {pika, "0.10.0", 60, 9, 23},
        {pika, NULL, 60, 9, 23},     {"RabbitMQ", "1.0", 60, 9, 23}, {"RabbitMQ", "5.28.0", 60, 60, 150},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        unsigned chosen_s = cases[i].chosen_s, open_s = chosen_s > 0 ? cases[i].closed_after_s - 1 : 200;
        amqp_node_reconnect(&node, c,
                            &(struct amqp_client_options){.product = cases[i].product,
                                                          .version = cases[i].version,
                                                          .heartbeat_s = (uint16_t)chosen_s});
        assert_int_equal(c->proposed_heartbeat_s, cases[i].proposed_s);
        amqp_client_expect_nothing(c, open_s * 1000);
        assert_false(c->wire.ended);
        assert_int_equal(c->heartbeats, chosen_s > 0 ? 2 * open_s / chosen_s : 0);
        amqp_client_expect_nothing(c, 1100);
        assert_int_equal(c->wire.ended, chosen_s > 0);
    }
}

TEST(test_planned_stop_confirms_publishes_and_sends_320)
{
    amqp_client_call(c, METHOD(CONFIRM_SELECT));
    sim_disk_latency(node.cluster.hosts[0], 50000000, 50000000);
    amqp_client_publish(c, "", "q", "m");
    run_loop_for(node.cluster.env, 10);
    local_nodes_stop_node(&node.cluster, 0, true);
    amqp_client_expect(c, AMQP_BASIC_ACK);
    assert_int_equal(amqp_client_result(c), 320);
    assert_int_equal(amqp_client_result(other), 320);
}

/* ---- limits ---- */

TEST(test_transaction_above_limit_closes_connection)
{
    enum { SIZE = 1024 * 1024 };
    char *body = calloc(1, SIZE);
    amqp_client_call(c, METHOD(TX_SELECT));
    for (size_t sent = 0; sent < limit_value(NULL, LIMIT_AMQP_BUFFERED_BYTES); sent += SIZE)
        amqp_client_send_message(c, METHOD(BASIC_PUBLISH, .routing_key = TEXT("q")), NULL,
                                 (struct amqp_text){body, SIZE});
    free(body);
    expect_error(506, AMQP_BASIC_PUBLISH, "open transactions");
    assert_int_equal(amqp_client_count(other, "q"), 0);
}

TEST(test_consumers_above_limit_close_connection)
{
    enum { QUEUES = 16 };
    char name[16];
    for (unsigned i = 0; i <= limit_value(NULL, LIMIT_AMQP_CONSUMERS); i++) {
        snprintf(name, sizeof(name), "q%u", i % QUEUES);
        if (i < QUEUES)
            amqp_client_call(c, METHOD(QUEUE_DECLARE, .queue = amqp_text_of(name), .exclusive = true));
        amqp_client_send(c, METHOD(BASIC_CONSUME, .queue = amqp_text_of(name), .no_wait = true));
    }
    expect_error(530, AMQP_BASIC_CONSUME, "amqp_consumers is reached (4096");
}

TEST(test_client_that_does_not_read_holds_few_messages)
{
    enum { SIZE = 256 * 1024, COUNT = 100 };
    char *body = calloc(1, SIZE);
    amqp_client_call(c, METHOD(BASIC_CONSUME, Q, .no_ack = true));
    env_stream_read_stop(c->wire.stream);
    for (unsigned i = 0; i < COUNT; i++)
        amqp_client_send_message(other, METHOD(BASIC_PUBLISH, .routing_key = TEXT("q")), NULL,
                                 (struct amqp_text){body, SIZE});
    free(body);
    run_loop_for(node.cluster.env, 5000);
    assert_in_range(local_nodes_metric(&node.cluster, 0, "flotilla_amqp_deliveries_total"), 1, COUNT / 4);
    env_stream_read_resume(c->wire.stream);
    for (unsigned i = 1; i <= COUNT; i++)
        assert_int_equal(amqp_client_expect(c, AMQP_BASIC_DELIVER)->delivery_tag, i);
}

static void fill_queue(unsigned count, size_t size)
{
    char *body = calloc(1, size);
    for (unsigned i = 0; i < count; i++) {
        amqp_client_send_message(other, METHOD(BASIC_PUBLISH, .routing_key = TEXT("q")), NULL,
                                 (struct amqp_text){body, size});
        assert_int_equal(amqp_client_count(other, "q"), i + 1);
    }
    free(body);
}

TEST(test_unread_large_delivery_stops_neither_publishes_nor_heartbeats)
{
    amqp_client_declare(other, "results", "");
    fill_queue(1, MESSAGE_BODY_MAX);
    amqp_node_reconnect(&node, c, &(struct amqp_client_options){.heartbeat_s = 2});
    env_stream_read_stop(c->wire.stream);
    amqp_client_send(c, METHOD(BASIC_CONSUME, Q));
    run_loop_for(node.cluster.env, 2000);
    assert_int_equal(amqp_client_count(other, "q"), 0);
    amqp_client_publish(c, "", "results", "m");
    run_loop_for(node.cluster.env, 10000);
    assert_int_equal(amqp_client_count(other, "results"), 1);
    assert_int_equal(amqp_client_count(other, "q"), 1);
}

TEST(test_deliveries_in_the_output_of_a_closed_connection_are_not_redelivered)
{
    enum { COUNT = 64 };
    fill_queue(COUNT, 64 * 1024);
    env_stream_read_stop(c->wire.stream);
    amqp_client_send(c, METHOD(BASIC_CONSUME, Q));
    run_loop_for(node.cluster.env, 2000);
    const double delivered = local_nodes_metric(&node.cluster, 0, "flotilla_amqp_deliveries_total");
    amqp_node_reconnect(&node, c, &(struct amqp_client_options){0});
    run_loop_for(node.cluster.env, 2000);
    unsigned redelivered = 0;
    amqp_client_call(c, METHOD(BASIC_CONSUME, Q));
    for (unsigned i = 0; i < COUNT; i++)
        redelivered += amqp_client_expect(c, AMQP_BASIC_DELIVER)->redelivered;
    assert_in_range(redelivered, 1, (unsigned)delivered / 2);
}

enum { READERS = 48, READER_BYTES = 2 * 1024 * 1024 };

/* Sends the method on READERS channels, for as many large messages, and does not read. */
static void request_without_reading(const struct amqp_method *m)
{
    fill_queue(READERS, READER_BYTES);
    for (uint16_t channel = 2; channel <= READERS; channel++)
        amqp_client_open_channel(c, channel);
    env_stream_read_stop(c->wire.stream);
    for (c->channel = 1; c->channel <= READERS; c->channel++)
        amqp_client_send(c, m);
    run_loop_for(node.cluster.env, 5000);
}

TEST(test_gets_of_client_that_does_not_read_wait_for_output)
{
    request_without_reading(METHOD(BASIC_GET, Q));
    assert_in_range(local_nodes_metric(&node.cluster, 0, "flotilla_amqp_deliveries_total"), 1, READERS / 2);
    env_stream_read_resume(c->wire.stream);
    for (unsigned i = 0; i < READERS; i++)
        amqp_client_expect(c, AMQP_BASIC_GET_OK);
}

TEST(test_consumers_of_client_that_does_not_read_stay_within_node_memory)
{
    request_without_reading(METHOD(BASIC_CONSUME, Q, .no_wait = true));
    assert_in_range(local_nodes_metric(&node.cluster, 0, "flotilla_queue_buffered_bytes"), 1,
                    64 * 1024 * 1024);
    env_stream_read_resume(c->wire.stream);
    for (unsigned i = 0; i < READERS; i++)
        assert_false(amqp_client_expect(c, AMQP_BASIC_DELIVER)->redelivered);
}

static void fill_disk_with_confirms(void)
{
    enum { SIZE = 256 * 1024 };
    char *body = calloc(1, SIZE);
    sim_disk_capacity(node.cluster.hosts[0], 128 * 1024 * 1024);
    run_loop_for(node.cluster.env, 10000); /* The node measures its disk. */
    amqp_client_call(c, METHOD(CONFIRM_SELECT));
    do
        amqp_client_send_message(c, METHOD(BASIC_PUBLISH, .routing_key = TEXT("q")), NULL,
                                 (struct amqp_text){body, SIZE});
    while (amqp_client_receive(c)->kind == AMQP_BASIC_ACK);
    free(body);
}

TEST(test_full_disk_is_reported_although_confirms_were_selected_late)
{
    amqp_node_reconnect(&node, c, &(struct amqp_client_options){.lacks_capabilities = true});
    amqp_client_publish(c, "", "q", "early");
    fill_disk_with_confirms();
    assert_int_equal(c->method.code, AMQP_RESOURCE_ERROR);
    amqp_client_get(other, "q", "early");
}

TEST(test_full_disk_blocks_publisher_but_not_other_channels)
{
    fill_disk_with_confirms();
    assert_int_equal(c->method.kind, AMQP_CONNECTION_BLOCKED);
    amqp_client_send(c, METHOD(BASIC_QOS)); /* It waits for the publish. */
    amqp_client_open_channel(c, 2);
    assert_int_equal(amqp_client_call(c, METHOD(BASIC_GET, Q, .no_ack = true))->kind, AMQP_BASIC_GET_OK);
    sim_disk_capacity(node.cluster.hosts[0], UINT64_C(1) << 40);
    amqp_client_expect(c, AMQP_CONNECTION_UNBLOCKED);
    amqp_client_expect(c, AMQP_BASIC_ACK);
    amqp_client_expect(c, AMQP_BASIC_QOS_OK);
}

static int rejection;

static int reject_batch(void *data, uint64_t log_id, enum batch_purpose purpose, size_t size,
                        struct error *error)
{
    (void)data, (void)log_id, (void)purpose, (void)size;
    return rejection != 0 ? error_set(error, rejection, "the reason") : 0;
}

static void publish_with_rejection(int status)
{
    node.cluster.nodes[0]->service.broker->options.admit = reject_batch;
    rejection = status;
    amqp_client_publish(c, "", "q", "m");
}

TEST(test_failure_without_confirms_is_reported_unless_queue_is_full)
{
    amqp_client_declare(c, "full", "x-max-length=0 x-overflow=reject-publish");
    amqp_client_publish(c, "", "full", "m");
    assert_int_equal(amqp_client_count(c, "full"), 0);
    publish_with_rejection(ERR_IO);
    expect_error(AMQP_INTERNAL_ERROR, AMQP_BASIC_PUBLISH, "the reason");
    publish_with_rejection(ERR_INVALID_TRANSACTION_STATE);
    expect_error(AMQP_PRECONDITION_FAILED, AMQP_BASIC_PUBLISH, "the reason");
}

TEST(test_message_behind_open_transaction_gets_nack)
{
    amqp_client_call(c, METHOD(CONFIRM_SELECT));
    publish_with_rejection(ERR_INVALID_TRANSACTION_STATE);
    assert_int_equal(amqp_client_expect(c, AMQP_BASIC_NACK)->delivery_tag, 1);
    publish_with_rejection(0);
    assert_int_equal(amqp_client_expect(c, AMQP_BASIC_ACK)->delivery_tag, 2);
}

TEST(test_connection_that_stays_paused_is_reported_as_blocked)
{
    limit_override(node.cluster.nodes[0]->service.env, LIMIT_PUBLISHER_BYTES, 1);
    publish_with_rejection(0);
    amqp_client_expect_nothing(c, 6000);
    publish_with_rejection(ERR_LEADER_NOT_AVAILABLE);
    amqp_client_expect(c, AMQP_CONNECTION_BLOCKED);
    rejection = 0;
    amqp_client_expect(c, AMQP_CONNECTION_UNBLOCKED);
    assert_int_equal(amqp_client_count(c, "q"), 2);
    publish_with_rejection(ERR_LEADER_NOT_AVAILABLE); /* The node stops during a pause. */
    amqp_client_expect(c, AMQP_CONNECTION_BLOCKED);
}
