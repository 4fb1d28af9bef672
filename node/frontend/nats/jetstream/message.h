/* Converts between NATS messages and records (docs/reference/messages.md#nats). All functions are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_MESSAGE_H
#define FRONTEND_NATS_JETSTREAM_MESSAGE_H

#include "node/frontend/nats/jetstream/errors.h"
#include "node/service/subjects/subjects.h"
#include "proto/queue/message.h"

/* Converts any record to a valid message without a reply subject. The subject is the record's routing key, or
 * `stream` if that is missing or not a subject. The result points into `buffer`, which is cleared first. */
struct subject_message js_message_from_record(const struct record *record, const char *stream,
                                              struct bytes *buffer);

#endif
