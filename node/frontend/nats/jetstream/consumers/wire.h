/* The formats of pull requests, acknowledgements and status messages. The parsers are pure. */
#ifndef FRONTEND_NATS_JETSTREAM_CONSUMERS_WIRE_H
#define FRONTEND_NATS_JETSTREAM_CONSUMERS_WIRE_H

#include "node/frontend/nats/jetstream/requests/errors.h"
#include "node/frontend/nats/subjects/subjects.h"
#include "node/service/queues/consume/leases.h"

/* No number is negative. `batch` is positive, and the others are 0 if they are not set. */
struct js_pull_request {
    int64_t batch, max_bytes, expires_ns, heartbeat_ns;
    bool no_wait;
};
/* Accepts a JSON object or a number of messages. As in NATS, any other body asks for one message. */
bool js_pull_request_parse(const void *body, size_t size, struct js_pull_request *request,
                           struct js_error *error);

/* The reply subject of a delivery, from which clients read its metadata:
 *
 *      $JS.ACK.STREAM.CONSUMER.DELIVERIES.STREAM_SEQUENCE.CONSUMER_SEQUENCE.TIME_NS.PENDING
 *
 * Several clients misread the longer form, which would have a token for the queue's id. Parsing leaves
 * the id unset. */
struct js_ack_subject {
    struct lease_ref ref;
    char target[QUEUE_NAME_MAX + 1]; /* "STREAM.CONSUMER" */
    uint64_t consumer_sequence, time_ns, pending;
};
enum { JS_ACK_SUBJECT_SIZE = 400 };
void js_ack_subject_format(const struct js_ack_subject *ack, char subject[JS_ACK_SUBJECT_SIZE]);
bool js_ack_subject_parse(const char *subject, struct js_ack_subject *ack);

enum js_ack_kind { JS_ACK, JS_ACK_NEGATIVE, JS_ACK_PROGRESS, JS_ACK_TERMINATE, JS_ACK_NEXT, JS_ACK_KINDS };

struct js_ack {
    enum js_ack_kind kind;
    int64_t delay_ms; /* Or LEASE_FROM_SETTINGS. */
    /* Points into the body: the reason of JS_ACK_TERMINATE, or the pull request of JS_ACK_NEXT. */
    const char *argument;
    size_t argument_size;
};
bool js_ack_parse(const void *body, size_t size, struct js_ack *ack);

/* Parses an RFC 3339 time, and rounds it up to a microsecond. */
bool js_time_parse(const char *text, int64_t *time_us);
/* Rounds up, so that a positive duration stays positive. */
int64_t js_duration_ms(int64_t duration_ns);
/* Writes a positive duration as Go does, such as 1m30s, and returns `text`. */
enum { JS_DURATION_SIZE = 40 };
const char *js_duration_format(int64_t duration_ns, char text[JS_DURATION_SIZE]);

/* Sends a message without a body. `status` is such as "404 No Messages", and may quote a client's text.
 * `headers` is empty, or consists of complete lines. */
void js_send_status(struct service *s, const char *inbox, const char *status, const char *headers);

#endif
