/* Calls SQS actions on a simulated node, through the frontend's HTTP handler and without sockets. The node
 * needs no SQS listener.
 *
 *     struct sqs_client c = {.cluster = &cluster};
 *     assert_string_equal(sqs_client_call(&c, "CreateQueue", "{'QueueName': '%s'}", name), "");
 *     ... c.output ...
 *     sqs_client_close(&c); */
#ifndef UNIT_SUPPORT_PROTOCOLS_SQS_CLIENT_H
#define UNIT_SUPPORT_PROTOCOLS_SQS_CLIENT_H

#include "node/frontend/common/http/http.h"
#include "tests/unit/support/local_nodes.h"
#include <jansson.h>

/* A client has one request at a time. */
struct sqs_client {
    struct local_nodes *cluster;
    unsigned index;                       /* The client uses node `index` + 1. */
    const char *user;                     /* The name in the client's certificate, or NULL. */
    void (*adjust)(struct sqs_client *c); /* May change `request` before the node gets it. May be NULL. */

    /* Valid until the next request. */
    bool is_done;
    json_t *output; /* NULL if the response is not JSON. */
    struct http_request request;
    struct http_response response;
    struct http_parameter headers[8];

    /* Private. */
    char target[96];
    char *element;
    struct env_task task;
};

/* Both start a request. In formatted text, ' stands for ". A queue's name is a valid QueueUrl. */
void sqs_client_send(struct sqs_client *c, const char *action, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void sqs_client_send_bytes(struct sqs_client *c, const char *action, const void *body, size_t size);
/* Runs the simulation until the response. Returns the type of its error, such as "QueueDoesNotExist", or "".
 */
const char *sqs_client_wait(struct sqs_client *c);
#define sqs_client_call(c, ...) (sqs_client_send(c, __VA_ARGS__), sqs_client_wait(c))
/* Sends a form of the query protocol, in which ' stands for ", and waits. Returns the code of its error, or
 * "". */
const char *sqs_client_call_form(struct sqs_client *c, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Returns the text of the response's first XML element with this name, or "". An empty name selects the
 * entire response. The text is valid until the next call. */
const char *sqs_client_element(struct sqs_client *c, const char *name);
/* Acts as if the connection had closed. The response still follows. */
void sqs_client_cancel(struct sqs_client *c);
/* Cancels and awaits a pending request, and frees the response. The client can be used again. */
void sqs_client_close(struct sqs_client *c);

#endif
