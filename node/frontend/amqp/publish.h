/* The messages that a client publishes on a channel. Internal to the AMQP frontend. */
#ifndef FRONTEND_AMQP_PUBLISH_H
#define FRONTEND_AMQP_PUBLISH_H

#include "node/frontend/amqp/channel.h"

struct publication;

/* ---- publish.c ---- */

/* These functions handle the frames that follow basic.publish. */
void amqp_publish_header(struct amqp_channel *ch, struct amqp_text payload);
void amqp_publish_body(struct amqp_channel *ch, struct amqp_text payload);
void amqp_publish_send_return(struct amqp_channel *ch, const struct publication *returned);
/* Sends one basic.ack for the messages that have been stored since the last call. */
void amqp_publish_send_confirms(struct amqp_channel *ch);
void amqp_publishing_close(struct amqp_channel *ch);

bool amqp_publish_is_incomplete(const struct amqp_channel *ch); /* Content frames must come next. */
bool amqp_publish_is_pending(const struct amqp_channel *ch); /* The outcome of a message is still unknown. */
uint64_t amqp_publish_unconfirmed(const struct amqp_channel *ch);

/* ---- transaction.c ---- */

/* Copies the message into the channel's open transaction. */
void amqp_transaction_add(struct amqp_channel *ch, const struct publication *publication, size_t size);
/* Drops the transaction's messages and planned outcomes, unless it is being committed. */
void amqp_transaction_close(struct amqp_channel *ch);

#endif
