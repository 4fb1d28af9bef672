/* Converts between encoded AMQP 1.0 messages and records (docs/reference/messages.md). It belongs to the
 * frontend and not to proto/, because addresses are destinations of the service layer.
 *
 * The functions use only their arguments, so they may be called on any thread. */
#ifndef FRONTEND_AMQP1_MESSAGE_H
#define FRONTEND_AMQP1_MESSAGE_H

#include "node/frontend/common/destinations/destination.h"
#include "node/frontend/common/destinations/instructions.h"
#include "proto/amqp/frame.h"
#include "proto/arena.h"

/* Limit on an encoded message, which a link can announce as its max-message-size. */
enum { AMQP1_MESSAGE_MAX = MESSAGE_BODY_MAX + MESSAGE_HEADER_BYTES_MAX };

/* ---- from AMQP 1.0 to a record ---- */

/* The result of a conversion, and its memory, which the next conversion reuses. */
struct amqp1_import {
    struct record record;
    /* The fields of struct publication with the same names. An absolute delivery time is in the record. */
    int64_t delay_ms;
    bool has_delay, needs_dedup;
    /* The property `to`, for destination_parse. `data` is NULL if it is absent. */
    struct amqp_text to;
    enum destination_kind to_kind; /* From the annotations; DESTINATION_QUEUE without them. */

    struct bytes headers, types, rest, joined; /* These fields are private. */
    struct arena arena;
    bool needs_types;
};

void amqp1_import_init(struct amqp1_import *import);
void amqp1_import_close(struct amqp1_import *import);
/* Converts the payload of a complete delivery, which need not be trusted. The result points into `data` and
 * `import`. Returns 0, ERR_PROTOCOL (amqp:decode-error), ERR_TOO_LARGE, or ERR_UNSUPPORTED
 * (amqp:not-implemented). */
int amqp1_import_message(struct amqp1_import *import, const void *data, size_t size, struct error *error);
/* Adds a reserved header, such as that of destination_origin, to the record. Has no effect for NULL. */
void amqp1_import_add_header(struct amqp1_import *import, const struct record_header *header);

/* ---- from a record to AMQP 1.0 ---- */

struct service;

struct amqp1_export_options {
    const char *queue;       /* The queue that delivers the record, for destination_of_message. */
    uint32_t delivery_count; /* The earlier deliveries that failed. JMSRedelivered is true unless it is 0. */
    bool was_acquired;       /* True if it has been delivered before, even without a failure. */
    bool is_from_stream;     /* Adds the record's offset as the annotation x-stream-offset. */
    const struct service *service; /* For service_due_timestamp. */
};

/* The encoded message is `head`, `body` and `tail`, in this order; the last two may be empty. Start with a
 * zeroed struct. The next conversion reuses its memory. */
struct amqp1_export {
    struct bytes head;
    struct amqp_text body; /* Points into the record. */
    struct bytes tail;

    struct bytes scratch; /* Private. */
};

/* Converts any record to a valid message. */
void amqp1_export_message(struct amqp1_export *out, const struct record *record,
                          const struct amqp1_export_options *options);
void amqp1_export_close(struct amqp1_export *out);

#endif
