/* The handlers of the methods that a client may send on an open channel. Internal to the AMQP frontend. */
#ifndef FRONTEND_AMQP_DISPATCH_H
#define FRONTEND_AMQP_DISPATCH_H

#include "node/frontend/amqp/call.h"

/* Exactly one of the two functions is set. */
struct amqp_handler {
    void (*run)(struct amqp_channel *ch, const struct amqp_method *m); /* Runs the method immediately. */
    amqp_call_step call;                                               /* The first step of a call. */
    bool reads_queue; /* True if the call also waits for the channel's acknowledgements to commit. */
};

/* Returns NULL if a client must not send the method on an open channel. */
const struct amqp_handler *amqp_handler_of(enum amqp_method_kind kind);

/* channel.c */
void amqp_handle_channel_close(struct amqp_call *call);

/* exchanges.c */
void amqp_handle_exchange_declare(struct amqp_call *call);
void amqp_handle_exchange_delete(struct amqp_call *call);
void amqp_handle_binding(struct amqp_call *call); /* Binds and unbinds queues and exchanges. */

/* queues.c */
void amqp_handle_queue_declare(struct amqp_call *call);
void amqp_handle_queue_removal(struct amqp_call *call); /* Purges and deletes. */

/* publish.c */
void amqp_handle_publish(struct amqp_channel *ch, const struct amqp_method *m);
void amqp_handle_confirm_select(struct amqp_call *call);

/* consume.c */
void amqp_handle_qos(struct amqp_call *call);
void amqp_handle_consume(struct amqp_call *call);
void amqp_handle_cancel(struct amqp_call *call);

/* get.c */
void amqp_handle_get(struct amqp_call *call);

/* settle.c */
void amqp_handle_settlement(struct amqp_channel *ch, const struct amqp_method *m); /* ack, nack and reject */
void amqp_handle_recover(struct amqp_call *call);

/* transaction.c */
void amqp_handle_tx_select(struct amqp_call *call);
void amqp_handle_tx_commit(struct amqp_call *call);
void amqp_handle_tx_rollback(struct amqp_call *call);

#endif
