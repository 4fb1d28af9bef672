/* A source (service/queues/consume/source.h) from which a channel gets messages: a consumer, or the receiver
 * that serves basic.get for one queue. A source that is retired delivers no more, but stays until its
 * deliveries are settled. Internal to the AMQP frontend. */
#ifndef FRONTEND_AMQP_SOURCE_H
#define FRONTEND_AMQP_SOURCE_H

#include "node/frontend/amqp/call.h"
#include "node/service/queues/consume/stream_reader.h"

/* The pseudo-queue of direct reply-to. */
#define AMQP_REPLY_QUEUE "amq.rabbitmq.reply-to"

enum amqp_source_state {
    AMQP_SOURCE_BUSY, /* The channel's call is opening or polling it. */
    AMQP_SOURCE_READY,
    AMQP_SOURCE_RETIRED,
};

struct amqp_consumer_tag {
    char data[AMQP_SHORT_STRING_MAX];
    size_t size;
};

struct amqp_source {
    struct amqp_channel *channel;
    struct list node;
    struct message_source *messages; /* NULL if it is retired and has no leases. */
    struct receiver *receiver;       /* The same object if its messages are leased, or NULL. */
    struct bytes stream_filter;      /* An AMQP array of the wanted values. If it is empty, all are wanted. */
    bool wants_unfiltered;           /* The filter also passes the messages without a value. */
    enum amqp_source_state state;
    uint64_t queue_id;
    char queue[QUEUE_NAME_MAX + 1];
    bool is_consumer, no_ack;
    bool expects_deletion; /* Its own connection has asked to delete the queue. */
    struct amqp_consumer_tag tag;
    /* These four are only for operators. */
    bool is_exclusive, has_delivered;
    uint32_t prefetch;
    int64_t timeout_ms;
    size_t unacked_count;
    bool has_unflushed; /* True if a settlement may not have committed yet. */
};

static inline struct amqp_text amqp_tag_text(const struct amqp_consumer_tag *tag)
{
    return (struct amqp_text){tag->data, tag->size};
}

/* Returns a number of messages as a 32-bit field of a method. */
static inline uint32_t amqp_count(uint64_t count)
{
    return count < UINT32_MAX ? (uint32_t)count : UINT32_MAX;
}

/* ---- source.c ---- */

struct amqp_counts amqp_source_counts(const struct amqp_source *source, const struct delivery *d);

/* Returns true if the queue has amqp-nack=released. */
bool amqp_source_releases_on_nack(const struct amqp_source *source);

/* Opens a busy source for the call's queue. It sets `data`, `lease` and `lease_lost` in the options. At the
 * limit on sources, it fails the call and returns NULL. */
struct amqp_source *amqp_source_open(struct amqp_call *call, struct receiver_options *options);
/* Does the same for a stream. It sets `data` in the options. */
struct amqp_source *amqp_source_open_stream(struct amqp_call *call, struct stream_reader_options *options);
void amqp_source_retire(struct amqp_source *source); /* May free the source. */
/* Fails the channel if the receiver's end has returned messages that the client can still acknowledge. */
void amqp_source_check_end(const struct amqp_source *source, int status, const char *message);
/* Assigns the next delivery tag, and records the delivery unless it needs no acknowledgement. */
uint64_t amqp_source_record(struct amqp_source *source, struct message_ref ref, bool needs_ack);
/* Settles a delivery and removes it from the channel's table. May free its source. */
void amqp_source_settle(struct amqp_delivery *delivery, enum message_outcome outcome);

/* Pauses or resumes the channel's consumers, according to the state of the channel and its connection. */
void amqp_sources_update_flow(struct amqp_channel *ch);
/* Makes the next step of a call wait until the channel's settlements have committed. `m` is the call's
 * method. */
void amqp_sources_flush(struct amqp_channel *ch, const struct amqp_method *m);
/* Closes all sources, which returns their unsettled messages. The next step of a call waits for that. */
void amqp_sources_close(struct amqp_channel *ch);

/* ---- stream.c ---- */

/* Opens the consumer of a stream for the call's basic.consume. The caller has set `queue_id` and the
 * callbacks `opened` and `ended`, which end the call. After an error, the function ends it. */
void amqp_stream_consume(struct amqp_call *call, const struct amqp_consumer_tag *tag,
                         struct stream_reader_options options);
/* Fails the call and returns false if its basic.consume has an argument that only the other kind of queue
 * has. */
bool amqp_stream_check_arguments(struct amqp_call *call, bool is_stream);

/* ---- settle.c ---- */

/* Applies or drops the outcomes that the channel's transaction has planned. */
void amqp_settle_planned(struct amqp_channel *ch, bool applies);

/* ---- transaction.c ---- */

/* Plans the outcome in the channel's transaction. Returns false if it has failed the channel. */
bool amqp_transaction_settle(struct amqp_delivery *d, enum message_outcome outcome,
                             enum amqp_method_kind cause);

/* ---- direct_reply.c ---- */

/* Handles a basic.consume of AMQP_REPLY_QUEUE, and ends the call. */
void amqp_reply_consumer_open(struct amqp_call *call, const struct amqp_consumer_tag *tag);
void amqp_reply_consumer_close(struct amqp_channel *ch);
bool amqp_reply_consumer_has_tag(const struct amqp_channel *ch, struct amqp_text tag);
const char *amqp_reply_consumer_address(const struct amqp_reply_consumer *consumer);

#endif
