#include "tests/unit/frontend/amqp/channel/fixture.h"

struct amqp_node node;
struct amqp_client *const c = &node.client, *const other = &node.other;

int set_up(void **)
{
    amqp_node_open(&node, 1, NULL);
    return 0;
}

int tear_down(void **)
{
    amqp_node_close(&node);
    return 0;
}

void fill(const char *bodies)
{
    for (; *bodies != '\0'; bodies++)
        amqp_client_publish(c, "", "q", (char[]){*bodies, '\0'});
}

void publish_with(const char *exchange, const char *routing_key, const struct amqp_content *content,
                  const char *body)
{
    amqp_client_send_message(
        c,
        METHOD(BASIC_PUBLISH, .exchange = amqp_text_of(exchange), .routing_key = amqp_text_of(routing_key)),
        content, amqp_text_of(body));
}

struct amqp_value field(struct amqp_text table, const char *name)
{
    struct amqp_value value;
    assert_true(amqp_table_find(table, name, &value));
    return value;
}

int64_t number(struct amqp_text table, const char *name)
{
    int64_t result = 0;
    assert_true(amqp_value_integer(field(table, name), &result));
    return result;
}

struct amqp_text headers(void)
{
    return c->content.properties[AMQP_HEADERS];
}
