/* One request to a service of service.h, after its login. An action reads the input, calls the service,
 * and ends the call exactly once with sqs_respond or sqs_fail, immediately or later. Actions use no sockets,
 * so tests can run them on simulated nodes.
 *
 * The SQS queue NAME is the queue NAME of the default virtual host. Internal to the frontend. */
#ifndef FRONTEND_SQS_CALL_CALL_H
#define FRONTEND_SQS_CALL_CALL_H

#include "node/service/queues/definitions/definitions.h"
#include <jansson.h>

struct http_request;
struct sqs_error;
struct sqs_service;

/* All pointers are valid until the call ends. */
struct sqs_call {
    const struct session *session;
    const struct http_request *request;
    const struct sqs_service *service;
    json_t *input; /* An object whose members match the action's parameters. */
    void *state;   /* The action's own memory, initially zeroed. */
    /* The queue of the parameter QueueUrl, if the action has a `right`. */
    uint64_t queue_id;
    char queue_name[QUEUE_NAME_MAX + 1];
    /* May be set by an action that waits. It is called at most once, if the client disconnects or the node
     * stops. The action must still end the call. */
    void (*cancel)(struct sqs_call *call);

    /* Private. The server that starts the action receives its result here. */
    void (*respond)(struct sqs_call *call, json_t *output);
    void (*fail)(struct sqs_call *call, const struct sqs_error *error);
};

/* A list of parameters ends with a NULL name. */
struct sqs_parameter {
    const char *name;
    json_type type; /* JSON_TRUE stands for both booleans. */
    bool is_required;
};

struct sqs_action {
    const char *name;
    const struct sqs_parameter *parameters;
    /* If not 0, `run` starts after the queue of QueueUrl was found, and the session has this right on it. */
    enum acl_operation right;
    size_t state_size;
    void (*run)(struct sqs_call *call);
    /* The parameters prove the right, so a link to the action works without a signature, also in a browser.
     */
    bool needs_no_login;
};

/* An error as SQS sends it. Each entry of a batch has one, so it is smaller than struct error. */
struct sqs_error {
    /* A static name, such as "QueueDoesNotExist". service.h gives its status and query code. */
    const char *type;
    char message[512];
};

/* Both fill `error` and return false. `message` may be NULL. */
bool sqs_error_set(struct sqs_error *error, const char *type, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
bool sqs_error_from_status(struct sqs_error *error, int status, const char *message);
/* Returns true if SDKs retry a request that fails with this error. */
bool sqs_error_is_retriable(const struct sqs_error *error);
/* Returns a new element for the list Failed of a batch. */
json_t *sqs_error_entry(const struct sqs_service *service, const struct sqs_error *error, const char *id);
/* Returns false unless `object` is an object without unknown, missing or mistyped members. */
bool sqs_check_parameters(json_t *object, const struct sqs_parameter *parameters, struct sqs_error *error);

/* Takes over the reference of `output`, which must not change afterwards. NULL stands for {}. */
static inline void sqs_respond(struct sqs_call *call, json_t *output)
{
    call->respond(call, output);
}

static inline void sqs_fail(struct sqs_call *call, const struct sqs_error *error)
{
    call->fail(call, error);
}

/* These return new strings. The URL has the scheme and the host that the client has used. */
json_t *sqs_queue_url(const struct sqs_call *call, const char *name);
json_t *sqs_queue_arn(const struct sqs_call *call, const char *name);
/* Returns the queue's name within an ARN of any region and account, or NULL if the ARN is malformed. */
const char *sqs_arn_queue_name(const char *arn);

#endif
