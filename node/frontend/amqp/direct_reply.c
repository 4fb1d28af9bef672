/* Direct reply-to: a consumer of the pseudo-queue AMQP_REPLY_QUEUE gets a reply address
 * (service/queue_router/reply.h), which replaces that name in the property reply-to of the channel's
 * messages. */
#include "node/frontend/amqp/source.h"
#include "node/service/queue_router/reply.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct amqp_reply_consumer {
    struct reply_address *address;
    struct amqp_consumer_tag tag;
};

static void on_reply(void *data, const struct record *reply)
{
    struct amqp_channel *ch = data;
    struct amqp_connection *c = ch->connection;
    if (connection_output_full(&c->base)) { /* A reply has no queue in which it could wait. */
        c->frontend->dropped_replies++;
        return;
    }
    struct amqp_method m = {.kind = AMQP_BASIC_DELIVER,
                            .consumer_tag = amqp_tag_text(&ch->reply_consumer->tag),
                            .delivery_tag = ++ch->last_delivery_tag};
    c->frontend->deliveries++;
    amqp_export_route(reply, amqp_reply_consumer_address(ch->reply_consumer), &m.exchange, &m.routing_key);
    amqp_send_record(c, ch->number, &m, reply, NULL, (struct amqp_counts){0});
}

void amqp_reply_consumer_open(struct amqp_call *call, const struct amqp_consumer_tag *tag)
{
    struct amqp_channel *ch = call->channel;
    if (!call->method.no_ack) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "reply consumer cannot acknowledge");
    } else if (ch->reply_consumer != NULL) {
        amqp_call_fail(call, AMQP_PRECONDITION_FAILED, "reply consumer already set");
    } else {
        ch->reply_consumer = memory_alloc(sizeof(*ch->reply_consumer));
        ch->reply_consumer->address = reply_address_open(amqp_call_session(call), on_reply, ch);
        ch->reply_consumer->tag = *tag;
        amqp_call_respond(
            call, &(struct amqp_method){.kind = AMQP_BASIC_CONSUME_OK, .consumer_tag = amqp_tag_text(tag)});
    }
}

void amqp_reply_consumer_close(struct amqp_channel *ch)
{
    if (ch->reply_consumer == NULL)
        return;
    reply_address_close(ch->reply_consumer->address);
    free(ch->reply_consumer);
    ch->reply_consumer = NULL;
}

bool amqp_reply_consumer_has_tag(const struct amqp_channel *ch, struct amqp_text tag)
{
    return ch->reply_consumer != NULL && amqp_text_equals(amqp_tag_text(&ch->reply_consumer->tag), tag);
}

const char *amqp_reply_consumer_address(const struct amqp_reply_consumer *consumer)
{
    return reply_address_name(consumer->address);
}
