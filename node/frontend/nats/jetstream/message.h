/* Converts between NATS messages and records (docs/reference/messages.md#nats). All functions are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_MESSAGE_H
#define FRONTEND_NATS_JETSTREAM_MESSAGE_H

#include "node/frontend/nats/jetstream/errors.h"
#include "node/service/subjects/subjects.h"
#include "proto/queue/message.h"

#define JS_VERSION_LINE "NATS/1.0\r\n" /* Begins the headers of every stored message. */

/* Converts any record to a valid message without a reply subject. The subject is the record's routing key, or
 * `stream` if that is missing or not a subject. The result points into `buffer`, which is cleared first. */
struct subject_message js_message_from_record(const struct record *record, const char *stream,
                                              struct bytes *buffer);

/* A message as a stream stores it, and the conditions that its headers state. */
struct js_incoming {
    struct record record;
    bool has_last_sequence;
    int64_t last_sequence;
};
/* Returns false if the headers are malformed, expect another stream, or have an unsupported instruction. The
 * result points into `message` and into `buffer`, which is cleared first. */
bool js_message_to_record(const struct subject_message *message, const char *stream, struct bytes *buffer,
                          struct js_incoming *incoming, struct js_error *error);

#endif
