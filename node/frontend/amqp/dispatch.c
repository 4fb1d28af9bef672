/* The table of handlers; see dispatch.h. */
#include "node/frontend/amqp/dispatch.h"

static void handle_flow(struct amqp_call *call)
{
    if (call->method.active)
        amqp_call_respond(call, &(struct amqp_method){.kind = AMQP_CHANNEL_FLOW_OK, .active = true});
    else
        amqp_call_fail(call, AMQP_NOT_IMPLEMENTED, "active=false");
}

/* Some clients respond to the node's basic.cancel, although it has the flag no-wait. */
static void ignore(struct amqp_channel *ch, const struct amqp_method *m)
{
    (void)ch;
    (void)m;
}

static const struct amqp_handler handlers[AMQP_METHOD_KINDS] = {
    [AMQP_CHANNEL_FLOW] = {.call = handle_flow},
    [AMQP_CHANNEL_CLOSE] = {.call = amqp_handle_channel_close},
    [AMQP_EXCHANGE_DECLARE] = {.call = amqp_handle_exchange_declare},
    [AMQP_EXCHANGE_DELETE] = {.call = amqp_handle_exchange_delete},
    [AMQP_EXCHANGE_BIND] = {.call = amqp_handle_binding},
    [AMQP_EXCHANGE_UNBIND] = {.call = amqp_handle_binding},
    [AMQP_QUEUE_DECLARE] = {.call = amqp_handle_queue_declare, .reads_queue = true},
    [AMQP_QUEUE_BIND] = {.call = amqp_handle_binding},
    [AMQP_QUEUE_UNBIND] = {.call = amqp_handle_binding},
    [AMQP_QUEUE_PURGE] = {.call = amqp_handle_queue_removal, .reads_queue = true},
    [AMQP_QUEUE_DELETE] = {.call = amqp_handle_queue_removal, .reads_queue = true},
    [AMQP_BASIC_QOS] = {.call = amqp_handle_qos},
    [AMQP_BASIC_CONSUME] = {.call = amqp_handle_consume, .reads_queue = true},
    [AMQP_BASIC_CANCEL] = {.call = amqp_handle_cancel},
    [AMQP_BASIC_CANCEL_OK] = {.run = ignore},
    [AMQP_BASIC_PUBLISH] = {.run = amqp_handle_publish},
    [AMQP_BASIC_GET] = {.call = amqp_handle_get, .reads_queue = true},
    [AMQP_BASIC_ACK] = {.run = amqp_handle_settlement},
    [AMQP_BASIC_REJECT] = {.run = amqp_handle_settlement},
    [AMQP_BASIC_NACK] = {.run = amqp_handle_settlement},
    [AMQP_BASIC_RECOVER_ASYNC] = {.call = amqp_handle_recover},
    [AMQP_BASIC_RECOVER] = {.call = amqp_handle_recover},
    [AMQP_CONFIRM_SELECT] = {.call = amqp_handle_confirm_select},
    [AMQP_TX_SELECT] = {.call = amqp_handle_tx_select},
    [AMQP_TX_COMMIT] = {.call = amqp_handle_tx_commit},
    [AMQP_TX_ROLLBACK] = {.call = amqp_handle_tx_rollback},
};

const struct amqp_handler *amqp_handler_of(enum amqp_method_kind kind)
{
    const struct amqp_handler *handler = &handlers[kind];
    return handler->run != NULL || handler->call != NULL ? handler : NULL;
}
