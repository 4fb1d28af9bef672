/* A result address is the reply-to of a request whose reply is stored (requests.h):
 *
 *      amq.result.QUEUE_ID.ID.EXPIRES_MS[-PROOF_AND_TARGET].CALLBACK_URL
 *
 * A message that is published to it through the default exchange goes to the requester's results queue, and
 * also to a callback queue (callback_queues.h) unless the URL is empty. The address becomes the message's
 * key. The publisher needs the right to read the request's queue. All functions are pure. */
#ifndef SERVICE_QUEUES_RESULT_ADDRESS_H
#define SERVICE_QUEUES_RESULT_ADDRESS_H

#include "node/security/names.h"
#include "proto/queue/message.h"

#define RESULT_ADDRESS_PREFIX "amq.result."
#define RESULTS_QUEUE         INTERNAL_QUEUE_PREFIX "results"
#define CALLBACKS_QUEUE       INTERNAL_QUEUE_PREFIX "callbacks"

enum {
    REQUEST_ID_LENGTH = 32,
    CALLBACK_URL_MAX = 180, /* The space that remains in AMQP's reply-to. */
    RESULT_TTL_MAX_MS = 24 * 3600 * 1000,
};

struct result_address {
    uint64_t queue_id;
    char id[REQUEST_ID_LENGTH + 1];
    int64_t expires_ms;         /* A cluster time. */
    /* The callback queue, or without a URL the results queue. It is 0 without access control. */
    uint64_t target_id;
    uint32_t proof;
    char callback_url[CALLBACK_URL_MAX + 1];
};

/* Returns false if the text is truncated, which takes access control, very high ids and a long URL. */
bool result_address_format(const struct result_address *address, char text[QUEUE_NAME_MAX + 1]);
/* Writes the part before EXPIRES_MS, which all repetitions of a request share. */
void result_address_format_prefix(const struct result_address *address, char text[QUEUE_NAME_MAX + 1]);
/* Returns false if the bytes, which need not be trusted, are not an address. */
bool result_address_parse(const void *bytes, size_t size, struct result_address *address);
/* Removes the key and the reserved headers, which only serve the storage of a reply. The remaining headers
 * are in `headers`, which must be empty, and which the caller closes. */
void result_strip_reply(struct record *reply, struct bytes *headers);

#endif
