/* Maps a message to the headers of an HTTP request, and the response to a settlement
 * (docs/how-to/webhooks.md). All functions are pure. */
#ifndef SERVICE_WEBHOOKS_MAPPING_H
#define SERVICE_WEBHOOKS_MAPPING_H

#include "node/env/http_client.h"
#include "proto/queue/message.h"

enum {
    WEBHOOK_BODY_MAX = 1024 * 1024,
    /* Limits on the key and the message's own headers. Common servers reject 8 KiB or 100 headers. */
    WEBHOOK_HEADER_BYTES_MAX = 6 * 1024,
    WEBHOOK_HEADERS_MAX = 64,
    WEBHOOK_RETRY_AFTER_MAX_S = 3600,
};

struct notifier;
struct subscription;

struct webhook_message {
    const char *id;
    const char *queue;
    const char *secrets; /* NULL if the request is not signed. */
    int64_t now_ms;
    uint32_t attempt;
    const struct record *record;
    const char *cluster_id; /* Lets the cluster's own listeners reject the request. */
    /* If not NULL, the request has the notifier's headers and this type instead of the record's. */
    const struct subscription *subscription;
    const struct notifier *notifier;
    const char *content_type;
};
/* Appends the text for http_outbound.headers, with a terminating zero. Whatever the record contains, it
 * cannot add a line, or set a header that controls the request. */
void webhook_write_headers(const struct webhook_message *message, struct bytes *out);

/* Appends one line, and escapes the value. */
void webhook_put_header(struct bytes *out, const char *name, const void *value, size_t size);

/* The arguments of receiver_settle. */
struct webhook_settlement {
    enum message_outcome outcome;
    int64_t delay_ms;
    char error[384]; /* The text that the queue stores with the message, as a consumer would supply it. */
    bool is_unresponsive; /* No response has come from the endpoint itself, so it may have crashed. */
};
struct webhook_settlement webhook_settlement_of(const struct http_outcome *response);

#endif
