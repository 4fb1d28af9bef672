/* A call is a method that must wait for the service. A channel runs one call at a time, as a chain of steps.
 *
 * Each step does one of these things last: it ends the call (amqp_call_respond, amqp_call_fail,
 * amqp_call_end), it names the next step (amqp_call_continue), or it submits a request to the service, whose
 * callback begins with amqp_call_resume and is the next step. Internal to the AMQP frontend. */
#ifndef FRONTEND_AMQP_CALL_H
#define FRONTEND_AMQP_CALL_H

#include "node/frontend/amqp/channel.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/service/queues/inspect/inspect.h"

typedef void (*amqp_call_step)(struct amqp_call *call);

/* A call that waits for the service can outlive its channel, so it owns everything that it passes to the
 * service. */
struct amqp_call {
    struct amqp_channel *channel;
    struct request *request;
    struct amqp_method method;
    char vhost[QUEUE_NAME_MAX + 1];
    char queue[QUEUE_NAME_MAX + 1];    /* Set by amqp_call_name_queue. */
    char exchange[QUEUE_NAME_MAX + 1]; /* Set by the handler, with amqp_call_name. */

    void *state; /* See amqp_call_state. */
    void (*close_state)(void *state);

    amqp_call_step next; /* These fields are private to call.c and channel.c. */
    enum { AMQP_CALL_IDLE, AMQP_CALL_DEFINES, AMQP_CALL_INSPECTS } service_call;
    struct definition_req definition;
    struct inspect_req inspection;
};

/* ---- for channel.c ---- */

/* Starts the channel's call. `payload` is a valid method, which is copied, or is empty. */
void amqp_call_begin(struct amqp_channel *ch, struct amqp_text payload, amqp_call_step first);
/* Separates the call from its channel, which is being freed. */
void amqp_call_detach(struct amqp_call *call);

/* ---- for handlers ---- */

/* Allocates zeroed memory that lives as long as the call. `close` may be NULL. */
void *amqp_call_state(struct amqp_call *call, size_t size, void (*close)(void *state));
/* Runs `next` when the channel's publishes and waits have completed. If the channel fails first, the call
 * ends. */
void amqp_call_continue(struct amqp_call *call, amqp_call_step next);
/* These functions return the request for one call of the service. Its `data` is the call. */
struct definition_req *amqp_call_definition(struct amqp_call *call);
struct inspect_req *amqp_call_inspection(struct amqp_call *call);
/* Returns the call of a request's `data`. If its channel is gone, the function frees the call and returns
 * NULL. */
struct amqp_call *amqp_call_resume(void *data);

void amqp_call_end(struct amqp_call *call);
/* Sends the response, unless the method has the flag no-wait, and ends the call. */
void amqp_call_respond(struct amqp_call *call, const struct amqp_method *response);
/* Fails the channel or the connection, and ends the call. */
void amqp_call_fail(struct amqp_call *call, enum amqp_reply code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Like amqp_call_fail, for an error of the service and its message. */
void amqp_call_fail_with(struct amqp_call *call, int status, const char *message);
/* Like amqp_call_fail, for a declaration that is not equivalent to that of the existing "queue" or
 * "exchange". The error names the argument if both come from AMQP, and is `message` otherwise. */
void amqp_call_fail_difference(struct amqp_call *call, const char *kind, const char *name,
                               struct declaration received, struct declaration current, const char *message);
/* Returns the reply code for an error of the service. */
enum amqp_reply amqp_reply_of(int status);

/* The following functions return false if they have failed the call. */

/* Copies the name of a queue or an exchange, without CR and LF. */
bool amqp_call_name(struct amqp_call *call, struct amqp_text name, char out[QUEUE_NAME_MAX + 1]);
/* Sets `queue` from the method. An empty name stands for the queue that the channel declared last. */
bool amqp_call_name_queue(struct amqp_call *call);

static inline const struct session *amqp_call_session(const struct amqp_call *call)
{
    return amqp_channel_session(call->channel);
}

#endif
