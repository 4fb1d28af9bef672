/* The state of a request that calls definitions.h and inspect.h, one call after the other. */
#ifndef FRONTEND_NATIVE_QUEUES_QUEUE_CALL_H
#define FRONTEND_NATIVE_QUEUES_QUEUE_CALL_H

#include "node/frontend/native/request.h"
#include "node/service/queues/definitions.h"
#include "node/service/queues/inspect.h"
#include "proto/error.h"

struct queue_call {
    struct definition_req definition; /* The `data` of both is the request. */
    struct inspect_req inspect;
    enum { CALL_IDLE, CALL_DEFINITION, CALL_INSPECT } pending;
};

/* These two functions return the argument for the next call of the service, and note it as pending. */
static inline struct definition_req *queue_call_definition(struct queue_call *call)
{
    call->pending = CALL_DEFINITION;
    return &call->definition;
}
static inline struct inspect_req *queue_call_inspect(struct queue_call *call)
{
    call->pending = CALL_INSPECT;
    return &call->inspect;
}

void queue_call_init(struct queue_call *call, struct request *r, uint32_t timeout_ms);
/* Detaches the pending call from the session. Its callback still runs. */
void queue_call_cancel(struct queue_call *call);

/* Allocates the request's state, of `size` bytes, which starts with a call. Closing the connection cancels
 * that call. */
void *queue_call_create(struct request *r, size_t size, uint32_t timeout_ms);
/* Returns true if a call of definitions.h has succeeded and the client is still connected. Otherwise ends the
 * request. */
bool queue_call_may_continue(struct definition_req *req, int status);

#endif
