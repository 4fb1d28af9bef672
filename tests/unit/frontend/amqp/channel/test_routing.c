/* Tests how AMQP messages are published, routed and confirmed. */
#include "proto/amqp/conditions.h"
#include "proto/queue/message.h"
#include "tests/unit/frontend/amqp/channel/fixture.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

TEST_FIXTURE(set_up, tear_down);

TEST(test_topic_wildcards_match_zero_or_more_words)
{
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

TEST(test_headers_exchange_compares_integers_by_value)
{
    amqp_client_call(c, METHOD(QUEUE_BIND, Q, .exchange = TEXT("amq.headers"),
                               .arguments = amqp_client_table(c, "x-match=all n=7")));
    publish_with("amq.headers", "", &(struct amqp_content){.properties[AMQP_HEADERS] = TEXT("\1nb\7")}, "a");
    publish_with("amq.headers", "", &(struct amqp_content){.properties[AMQP_HEADERS] = TEXT("\1nb\6")}, "b");
    amqp_client_get(c, "q", "a");
    assert_int_equal(c->method.message_count, 0);
}

TEST(test_bcc_routes_and_is_removed)
{
    publish_with("", "none",
                 &(struct amqp_content){.properties[AMQP_HEADERS] = TEXT("\3BCCA\0\0\0\6S\0\0\0\1q")}, "m");
    amqp_client_get(c, "q", "m");
    assert_amqp_text(c->method.routing_key, "none");
    assert_int_equal(headers().size, 0);
}

TEST(test_confirms_are_merged_and_follow_returns)
{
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

TEST(test_largest_body_crosses_small_frames_intact)
{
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

TEST(test_client_that_dies_within_body_stores_only_complete_messages)
{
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

TEST(test_delayed_exchange_applies_x_delay_and_others_do_not)
{
    amqp_client_call(c, METHOD(EXCHANGE_DECLARE, .exchange = TEXT("later"), .type = TEXT("x-delayed-message"),
                               .arguments = amqp_client_table(c, "x-delayed-type=fanout")));
    amqp_client_bind(c, "q", "later", "");
    amqp_client_call(c, METHOD(EXCHANGE_BIND, .destination = TEXT("later"), .exchange = TEXT("amq.fanout")));
    amqp_client_consume(c, "q", "t");
    const struct amqp_content content = {.properties[AMQP_HEADERS] = amqp_client_table(c, "x-delay=5000")};
    publish_with("later", "", &content, "a");
    publish_with("", "q", &content, "b");
    publish_with("amq.fanout", "", &content, "c");
    amqp_client_delivery(c, "b");
    amqp_client_expect_nothing(c, 4500);
    amqp_client_delivery(c, "a");
    amqp_client_delivery(c, "c");
}

TEST(test_direct_reply_reaches_caller)
{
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

TEST(test_headers_exchange_tells_types_and_properties_apart)
{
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

TEST(test_headers_exchange_compares_fractions_and_timestamps_by_value)
{
    const struct amqp_text single = TEXT("\1nf\x3f\xc0\0\0"), twice = TEXT("\1nd\x3f\xf8\0\0\0\0\0\0"),
                           seven = TEXT("\1nb\7"), time = TEXT("\1nT\0\0\0\0\0\0\0\7"),
                           ms = TEXT("\1ns\x1b\x58");
    const struct {
        struct amqp_text bound, sent;
        bool matches;
    } cases[] = {
        {single, twice, true},
        {twice, single, true},
        {twice, TEXT("\1nd\x3f\xf8\0\0\0\0\0\1"), false},
        {twice, TEXT("\1nS\0\0\0\0031.5"), false},
        {TEXT("\1nf\x40\xe0\0\0"), seven, false},
        {time, time, true},
        {time, seven, true},
        {ms, time, true},
        {seven, time, false},
        {time, ms, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct amqp_content content = {.properties[AMQP_HEADERS] = cases[i].sent};
        amqp_client_call(c,
                         METHOD(QUEUE_BIND, Q, .exchange = TEXT("amq.match"), .arguments = cases[i].bound));
        publish_with("amq.match", "", &content, "bound");
        amqp_client_call(c,
                         METHOD(QUEUE_UNBIND, Q, .exchange = TEXT("amq.match"), .arguments = cases[i].bound));
        publish_with("amq.match", "", &content, "unbound");
        assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE, Q))->message_count, cases[i].matches);
    }
}

TEST(test_headers_exchange_compares_lists_and_tables_by_value)
{
    const struct amqp_text list = TEXT("\1nA\0\0\0\2b\7"), table = TEXT("\1nF\0\0\0\10\1ab\7\1bt\1");
    const struct {
        struct amqp_text bound, sent;
        bool matches;
    } cases[] = {
        {list, list, true},
        {list, TEXT("\1nA\0\0\0\5I\0\0\0\7"), true},
        {list, TEXT("\1nA\0\0\0\2b\6"), false},
        {list, TEXT("\1nS\0\0\0\3[7]"), false},
        {table, TEXT("\1nF\0\0\0\10\1bt\1\1ab\7"), true},
        {table, list, false},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct amqp_content content = {.properties[AMQP_HEADERS] = cases[i].sent};
        amqp_client_call(c,
                         METHOD(QUEUE_BIND, Q, .exchange = TEXT("amq.match"), .arguments = cases[i].bound));
        publish_with("amq.match", "", &content, "bound");
        amqp_client_call(c,
                         METHOD(QUEUE_UNBIND, Q, .exchange = TEXT("amq.match"), .arguments = cases[i].bound));
        publish_with("amq.match", "", &content, "unbound");
        assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE, Q))->message_count, cases[i].matches);
    }
}

/* Earlier versions stored a list as it was on the wire, beside the types of the other conditions. */
TEST(test_binding_with_a_list_in_wire_form_routes_until_it_is_unbound)
{
    const struct amqp_text stored = TEXT("\1ib\7\1nS\0\0\0\5I\0\0\0\7"),
                           given = TEXT("\1ib\7\1nA\0\0\0\5I\0\0\0\7");
    const struct amqp_content content = {.properties[AMQP_HEADERS] = given};
    amqp_client_call(c, METHOD(QUEUE_BIND, Q, .exchange = TEXT("amq.match"), .arguments = stored));
    publish_with("amq.match", "", &content, "bound");
    amqp_client_call(c, METHOD(QUEUE_UNBIND, Q, .exchange = TEXT("amq.match"), .arguments = given));
    publish_with("amq.match", "", &content, "unbound");
    assert_int_equal(amqp_client_call(c, METHOD(QUEUE_PURGE, Q))->message_count, 1);
}

TEST_WITH(test_fractions_in_conditions_read_back, NULL, NULL)
{
    json_t *given = json_pack("{sf sf sf sf}", "a", 0.1, "b", 2.0, "c", -1.0e-308 / 3, "d", 0.1 + 0.2);
    json_t *stored = amqp_conditions_from_json(given), *exported = amqp_conditions_to_json(stored);
    assert_string_equal(json_string_value(json_object_get(stored, "a")), "0.1");
    assert_true(json_equal(exported, given));
    json_decref(given);
    json_decref(stored);
    json_decref(exported);
}

TEST(test_unbind_also_removes_a_native_binding_with_the_same_text)
{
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

TEST(test_conditions_keep_their_types_through_json)
{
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

static void publish_at(const char *time, const char *body)
{
    char table[96];
    snprintf(table, sizeof table, "flotilla-due=1 x-opt-delivery-time=%s", time);
    publish_with("", "q", &(struct amqp_content){.properties[AMQP_HEADERS] = amqp_client_table(c, table)},
                 body);
}

TEST(test_delivery_time_holds_a_message_back)
{
    char time[24];
    const int64_t due_ms = env_wall_ms(node.cluster.env) + 4 * QUIET_MS;
    snprintf(time, sizeof time, "%lld", (long long)due_ms);
    amqp_client_consume(c, "q", "t");
    publish_at(time, "later");
    publish_at("0", "now");
    amqp_client_delivery(c, "now");
    amqp_client_expect_nothing(c, 3 * QUIET_MS);
    amqp_client_delivery(c, "later");
    assert_int_equal(number(headers(), "x-opt-delivery-time"), due_ms);

    publish_at("tomorrow", "invalid");
    assert_int_equal(amqp_client_expect(c, AMQP_CHANNEL_CLOSE)->code, AMQP_PRECONDITION_FAILED);
}
