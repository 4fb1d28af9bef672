/* One request to $JS.API, from its dispatch (api.c) to its JSON response.
 *
 * A handler runs after the request has passed service/name_gate.h, so whatever it does not find does not
 * exist. It ends the request exactly once, which frees it. A request has its own copy of the session and
 * outlives its connection, so a handler never cancels a call. Its callbacks begin with js_request_failed. */
#ifndef FRONTEND_NATS_JETSTREAM_REQUESTS_REQUEST_H
#define FRONTEND_NATS_JETSTREAM_REQUESTS_REQUEST_H

#include "node/frontend/nats/jetstream/requests/client.h"
#include "node/frontend/nats/jetstream/requests/fields.h"
#include "node/service/name_gate.h"
#include "node/session/pools.h"

struct js_request;

/* A row of the table in api.c. */
struct js_operation {
    const char *name; /* The tokens after "$JS.API.", such as "STREAM.INFO". */
    /* The range of the number of further tokens: a stream, a consumer, and a filter, which counts as one. */
    unsigned min_arguments, max_arguments;
    const char *response_type;     /* Such as "stream_info". If NULL, an error is a status line. */
    const struct js_field *fields; /* Checked before the handler runs, unless it is NULL. */
    void (*handle)(struct js_request *r);
};

struct js_request {
    /* Read-only. */
    struct jetstream *js;            /* Valid while `client` is set. */
    struct jetstream_client *client; /* NULL once the connection has closed. */
    struct session session;
    const struct js_operation *operation;
    const char *stream, *consumer, *filter; /* From the subject; "" if absent. */
    json_t *body;                           /* An object, even if the request had no body. */
    void *state;                            /* See js_request_state. */

    /* Private. */
    void (*close_state)(void *state);
    struct list node;
    struct fair_hold slot, memory;
    struct name_wait names;
    char *reply, *arguments;
};

/* Executes the message. `arguments` is the part of its subject after the operation's name and a dot. */
void js_request_start(struct jetstream_client *client, const struct js_operation *operation,
                      const char *arguments, const struct subject_message *message);
/* Catches up with the metadata log and runs the handler again, after a conflict with another change. */
void js_request_restart(struct js_request *r);
/* These two detach the pending requests from an object that is about to be freed. */
void js_requests_leave_client(struct jetstream_client *client);
void js_requests_leave_node(struct jetstream *js);

/* Allocates the zeroed `state`, after releasing the previous one. `close`, which may be NULL, runs before the
 * state is freed with the request. */
void *js_request_state(struct js_request *r, size_t size, void (*close)(void *state));

/* These four end the request. The first takes over `response`, and adds its `type`. */
void js_request_respond(struct js_request *r, json_t *response);
void js_request_respond_message(struct js_request *r, struct subject_message message);
void js_request_reject(struct js_request *r, const struct js_error *error);
void js_request_fail(struct js_request *r, enum js_error_code code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Ends the request and returns true if `status` is an error or the connection has closed. `message` may be
 * NULL. */
bool js_request_failed(struct js_request *r, int status, const char *message);

/* Sends `response`, which it takes over, unless `inbox` is NULL. */
void js_send_json(struct service *s, const char *inbox, json_t *response);

/* Returns true for the subjects that jetstream_execute handles. */
bool jetstream_owns_subject(const char *subject);

#endif
