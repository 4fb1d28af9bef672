/* Sends requests to the controller, wherever it runs. The controller itself is a higher module, so the
 * cluster registers it here, as it does with the RPC layer. */
#ifndef CLUSTER_COMMON_FORWARD_H
#define CLUSTER_COMMON_FORWARD_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"
#include "node/security/fair_pool.h"

enum {
    OPERATION_TIMEOUT_MS = 15000, /* Used when the caller passes a timeout of 0. */
    /* Timeout of one attempt to reach the controller. It keeps a frozen controller from using up the whole
     * timeout of the request. */
    ATTEMPT_TIMEOUT_MS = 2000,
};

typedef void (*controller_response_cb)(void *data, int status, const Flotilla__ControllerResponse *response);

/* The controller's functions controller_serve and controller_needs_placement. */
struct local_controller {
    void (*serve)(struct cluster *c, const void *request, size_t size, controller_response_cb cb, void *data);
    bool (*needs_placement)(const Flotilla__ControllerRequest *request);
};

struct forwarder {
    struct local_controller local;
    struct list requests;              /* Those that have not completed. */
    struct fair_pool placing_attempts; /* Counts the placement requests that await a response. */
};

static inline struct forwarder *forwarder_of(const struct cluster *c)
{
    return cluster_parts(c)->forwarder;
}

/* Receives status 0 and the controller's response, or the last error and NULL. `uncertain` is true if an
 * earlier attempt may have taken effect. It is never called from inside request_send. */
typedef void (*request_done_cb)(void *data, int status, const Flotilla__ControllerResponse *response,
                                bool uncertain);

/* Returns a request that points to the command, for a sender that does not wait as cluster_submit does. */
Flotilla__ControllerRequest request_for_command(Flotilla__MetadataCommand *command);
/* Sends a request to the current controller. Retries across controller changes until a response arrives or
 * the timeout expires, and then calls `done`, which may be NULL. */
void request_send(struct cluster *c, const Flotilla__ControllerRequest *request, uint64_t timeout_ms,
                  request_done_cb done, void *data);
/* Convert the error of a failed request to the one that an operation reports, and that one to a message. */
int controller_failure(int status);
const char *controller_failure_text(int error);

void requests_init(struct cluster *c, struct local_controller local);
void requests_step(struct cluster *c);
/* Fails the pending requests with ERR_SHUTTING_DOWN. */
void requests_close(struct cluster *c);

#endif
