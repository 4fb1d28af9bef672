/* Converts SQS messages to records (decode.c) and any record to an SQS message (encode.c). The mapping is in
 * docs/reference/messages.md#sqs. */
#ifndef FRONTEND_SQS_MESSAGES_MESSAGE_H
#define FRONTEND_SQS_MESSAGES_MESSAGE_H

#include "node/frontend/sqs/messages/attribute.h"
#include "node/selector/attributes.h"
#include "node/service/queues/consume/receiver.h"

#define SQS_HEADER_ID    "flotilla-sqs-id"    /* The MessageId of a subscription's copy. */
#define SQS_HEADER_TRACE "flotilla-sqs-trace" /* The system attribute AWSTraceHeader. */
/* With the value "base64", this attribute marks an encoded body. It is not stored. */
#define SQS_ATTRIBUTE_ENCODING "flotilla-encoding"
#define SQS_ATTRIBUTE_OMITTED  "flotilla-omitted-headers"

/* ---- sending ---- */

struct sqs_send_options {
    const struct http_request *request; /* If not NULL, the message inherits its trace context. */
    const char *user;                   /* NULL if the sender is anonymous. */
    bool deduplicates_content, deduplicates_per_group;
};

struct sqs_message {
    struct record record;
    size_t size;    /* The body and the attributes, as they count towards the limits of SQS. */
    json_t *result; /* An object with the message's id and digests. */

    struct bytes headers;     /* Private: an array of struct record_header. */
    struct bytes allocations; /* Private: an array of pointers to free. */
};

/* Converts `entry`, whose members have the types of SendMessage's parameters. The record points into `entry`.
 * Returns false if the message is invalid. The caller closes `m` in both cases. */
bool sqs_message_decode(struct sqs_message *m, json_t *entry, const char *id,
                        const struct sqs_send_options *options, struct sqs_error *error);
/* Replaces the id of a valid message. */
void sqs_message_set_id(struct sqs_message *m, const char *id);
/* Returns the request's X-Amzn-Trace-Id if it can be an AWSTraceHeader, and otherwise NULL. */
const char *sqs_trace_header(const struct http_request *request);
/* Also accepts a zeroed message. */
void sqs_message_close(struct sqs_message *m);

/* ---- receiving ---- */

struct service;

struct sqs_receive_options {
    uint64_t queue_id;
    uint64_t receipt_queue_id; /* See lease_scramble_queue_id. */
    bool is_fifo;
    int64_t now_ms;
    const struct service *service; /* For service_due_timestamp. */
    json_t *attribute_names; /* An array of strings, or NULL. */
};

/* Returns a new Message with the selected message attributes, and with all system attributes except
 * DeadLetterQueueSourceArn. */
json_t *sqs_message_encode(const struct delivery *delivery, const struct sqs_receive_options *options);
/* Returns a new string of 20 digits, so sequence numbers have the same order as text and as numbers. */
json_t *sqs_sequence_number(int64_t offset);

#endif
