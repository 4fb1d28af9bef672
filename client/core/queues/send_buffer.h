/* The send buffer collects a sender's messages from application threads into batches, in one sequence. It is
 * the only part of a sender that threads share. A message counts against buffer.bytes until its batch
 * completes.
 *
 * Functions marked [app] run on application threads. Functions marked [io] run on the core's thread. */
#ifndef CLIENT_CORE_QUEUES_SEND_BUFFER_H
#define CLIENT_CORE_QUEUES_SEND_BUFFER_H

#include "client/core/base/state.h"
#include "client/core/queues/queues.h"
#include "proto/batch.h"
#include "proto/error.h"
#include "proto/schema/client_queues.pb-c.h"

/* One message to send. The send buffer copies everything that it points to, except `data` and `opaque`. */
struct send_message {
    const char
        *exchange; /* Empty for the default exchange, whose routing key is a queue or a reply address. */
    const char *routing_key;
    const struct flotilla_outgoing *content;
    int64_t timestamp_ms;
    bool is_mandatory;
    const struct flotilla_header *correlation; /* For a reply: the request's correlation-id, or NULL. */

    /* At most one of the callbacks is set. It runs once, on the core's thread, and must not call the core.
     * Without one, send_buffer_flush reports a failure. */
    flotilla_confirmation_cb confirmed;
    flotilla_reply_cb replied; /* Makes the message a request. */
    uint64_t reply_timeout_ns;
    void *data;
    void *opaque;
};

/* A request that awaits its reply. */
struct pending_reply {
    TAILQ_ENTRY(pending_reply) link;
    uint64_t id; /* The correlation id; at least 1. */
    uint64_t created_ns;
    uint64_t deadline_ns;
    flotilla_reply_cb cb;
    void *data;

    /* replies.c owns the following fields. */
    struct replies *owner;
    struct core_timer timer;
    bool is_confirmed;
};
TAILQ_HEAD(pending_reply_list, pending_reply);

/* The recipient of one message's result. */
struct send_entry {
    flotilla_confirmation_cb confirmed;
    void *data;
    void *opaque;
    uint64_t reply_id; /* The id of a request's pending_reply; otherwise 0. */
};

struct send_batch {
    TAILQ_ENTRY(send_batch) link;
    struct batch_builder builder;
    struct bytes routes;  /* An array of Flotilla__Queues__Route pointers. */
    struct bytes entries; /* An array of `count` struct send_entry. */
    uint32_t count;
    size_t charged_bytes;
    uint64_t created_ns;

    /* sender.c owns the following fields. */
    struct core_sender *owner;
    struct core_wire *wire; /* The encoded records. */
    struct core_request request;
    bool is_unknown;       /* An earlier attempt may have stored the messages. */
    struct bytes response; /* The response's header, while earlier batches have none. */
    bool has_response;
};
TAILQ_HEAD(send_batch_list, send_batch);

struct send_buffer *send_buffer_create(const struct client_settings *settings,
                                       const struct queue_hooks *hooks);
/* The core sender must have been destroyed. */
void send_buffer_destroy(struct send_buffer *buffer);

/* [app] Accepts a message, waiting up to `block_ms` for buffer space. Returns 0, ERR_INVALID_ARGUMENT,
 * ERR_TOO_LARGE or ERR_OVERLOADED. After an error, no callback runs, and `*reason` is a static message. */
int send_buffer_add(struct send_buffer *buffer, const struct send_message *message, int64_t block_ms,
                    const char **reason);
/* [app] Implements flotilla_sender_flush. */
int send_buffer_flush(struct send_buffer *buffer, int timeout_ms, struct error *error);

/* [io] Moves the full batches to the end of `batches`, and with `takes_partial` also the batch that is being
 * filled. Moves all new requests to the end of `replies`. */
void send_buffer_take(struct send_buffer *buffer, bool takes_partial, struct send_batch_list *batches,
                      struct pending_reply_list *replies);
/* [io] Records the failure of a message that has no callback. */
void send_buffer_note_failure(struct send_buffer *buffer, int status, const char *message);
/* [io] Frees the oldest batch, whose results have been reported. */
void send_buffer_complete(struct send_buffer *buffer, struct send_batch *batch);

#endif
