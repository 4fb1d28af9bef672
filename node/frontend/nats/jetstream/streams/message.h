/* Converts between NATS messages and records (docs/reference/messages.md#nats). All functions are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_STREAMS_MESSAGE_H
#define FRONTEND_NATS_JETSTREAM_STREAMS_MESSAGE_H

#include "node/frontend/nats/jetstream/requests/errors.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "proto/queue/message.h"

#define JS_VERSION_LINE "NATS/1.0\r\n" /* Begins well-formed headers. A stream stores others too. */

/* Converts any record to a message without a reply subject. The subject is the record's routing key, or
 * `stream` if that is missing or not a subject. The result points into `buffer`, which is cleared first. */
struct subject_message js_message_from_record(const struct record *record, const char *stream,
                                              struct bytes *buffer);

/* Appends the message's headers and then `lines`, which replace the headers of the same names, and the empty
 * line. Each of `lines` is "Name: value\r\n". */
void js_message_extend_headers(const struct subject_message *message, const char *lines, struct bytes *out);

/* A message as a stream stores it, and the instructions in its headers. */
struct js_incoming {
    struct record record;
    int64_t last_sequence, last_subject_sequence; /* The expected ones, or -1. */
    const struct record_header *last_id;          /* The expected one, or NULL. */
    bool is_rollup;
    const struct record_header *newer; /* An instruction for a server after NATS 2.10, or NULL. */
};
/* Accepts any bytes as headers. Returns false if they are too long, expect another stream, or have an invalid
 * rollup. The result points into `message` and into `buffer`, which is cleared first. */
bool js_message_to_record(const struct subject_message *message, const char *stream, struct bytes *buffer,
                          struct js_incoming *incoming, struct js_error *error);

#endif
