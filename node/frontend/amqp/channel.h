/* An AMQP channel. Its frames take effect in order, and it sees its own writes.
 *
 * Publishes and acknowledgements run as they arrive. Every other method is a call (call.h), which begins once
 * the channel's earlier writes have committed. Frames that arrive during a call wait in the channel, so they
 * do not hold up the connection's other channels.
 *
 *    CLOSED --channel.open--> OPEN --channel.close--> CLOSED
 *                              '----an error--> AWAITS_CLOSE_OK --channel.close-ok--> CLOSED
 *
 * A channel leaves OPEN only after its publishes have completed and its messages have returned to their
 * queues. A closed channel is freed when it has no frames left. Internal to the AMQP frontend. */
#ifndef FRONTEND_AMQP_CHANNEL_H
#define FRONTEND_AMQP_CHANNEL_H

#include "node/frontend/amqp/amqp_connection.h"
#include "node/frontend/amqp/unacked.h"
#include "node/service/queues/consume/receiver.h"

enum {
    AMQP_ERROR_TEXT_SIZE = 1024
}; /* A text may quote several names, which are shortened when it is sent. */

enum amqp_channel_state { AMQP_CHANNEL_IS_CLOSED, AMQP_CHANNEL_IS_OPEN, AMQP_CHANNEL_AWAITS_CLOSE_OK };
enum amqp_channel_mode { AMQP_MODE_PLAIN, AMQP_MODE_CONFIRM, AMQP_MODE_TRANSACTION };

struct amqp_call;
struct amqp_publishing;
struct amqp_reply_consumer;

struct amqp_channel {
    struct amqp_connection *connection;
    struct fair_hold memory;
    uint16_t number;
    enum amqp_channel_state state;

    /* The order of execution. */
    struct amqp_call *call; /* The call in progress, or NULL. */
    struct list backlog;    /* Frames that wait, as requests whose `type` is the frame's. */
    struct list waits;      /* Pending operations of receivers (struct amqp_wait). */
    struct env_task task;
    struct env_timer yield;

    /* The first error, from when it occurs until channel.close reports it. */
    enum amqp_reply error_code; /* 0 if there is none. */
    enum amqp_method_kind error_cause;
    char *error_text;

    /* The remaining fields start again from zero when the channel is reopened. */
    bool is_closing;
    enum amqp_channel_mode mode;
    char *last_queue;                   /* The queue that an empty name stands for, or NULL. */
    struct amqp_publishing *publishing; /* NULL before the first publish. */

    struct list sources; /* See source.h. */
    struct amqp_reply_consumer *reply_consumer;
    struct prefetch_pool *pool; /* NULL until it is needed. */
    uint16_t prefetch;          /* For consumers that start from now on. */
    uint16_t stream_prefetch;   /* The same for streams, also if the client's prefetch counts as global. */
    bool has_global_prefetch;   /* True if the client has asked for one. */
    uint64_t last_delivery_tag;
    struct amqp_unacked unacked;

    struct amqp_transaction {
        struct queue_transaction *service; /* NULL before tx.select. */
        size_t bytes;                      /* What its messages count for the connection. */
        uint64_t first_tag,
            last_tag; /* The range of the deliveries with a planned outcome; 0 if there are none. */
    } transaction;
};

struct amqp_channel *amqp_channel_create(struct amqp_connection *c, uint16_t number);
/* Frees the channel without waiting. Its publishes and settlements still take effect. */
void amqp_channel_destroy(struct amqp_channel *ch);
/* Handles a method, header or body frame, now or later. May free the channel. */
void amqp_channel_receive(struct amqp_channel *ch, const struct amqp_frame *frame);
/* Continues the channel's work at the end of this loop iteration. */
void amqp_channel_wake(struct amqp_channel *ch);
/* Closes the channel, or the connection if the code requires that. The channel stays valid during this loop
 * iteration's callback, and its call, if it has one, must still end. */
void amqp_channel_fail(struct amqp_channel *ch, enum amqp_reply code, enum amqp_method_kind cause,
                       const char *format, ...) __attribute__((format(printf, 4, 5)));

/* Decodes a method. If that is impossible, the function fails the connection and returns false. */
bool amqp_decode_or_fail(struct amqp_connection *c, struct amqp_text payload, struct amqp_method *m);

static inline const struct session *amqp_channel_session(const struct amqp_channel *ch)
{
    return &ch->connection->base.session;
}

static inline void amqp_channel_send(struct amqp_channel *ch, const struct amqp_method *m)
{
    amqp_send_method(ch->connection, ch->number, m);
}

/* An operation of a receiver. The channel's next step of a call waits for it. */
struct amqp_wait {
    struct source_req req;
    struct amqp_channel *channel; /* NULL once the channel has been freed. */
    struct list node;
    /* Receives the result, unless the channel has been freed. May be NULL. */
    void (*done)(struct amqp_channel *ch, const struct source_req *req, int status);
};

/* Returns a request for a function of receiver.h, whose callback must be amqp_channel_on_wait. */
struct source_req *amqp_channel_wait(struct amqp_channel *ch,
                                     void (*done)(struct amqp_channel *ch, const struct source_req *req,
                                                  int status));
void amqp_channel_on_wait(struct source_req *req, int status);

#endif
