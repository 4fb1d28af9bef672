/* Requests to the other cores of this host, which are this node's *siblings*. They let any core speak for the
 * host (docs/decisions/0016-a-node-for-each-core.md).
 *
 * The requests use the links between nodes, so the cores share no state for them, and a stuck core causes a
 * timeout instead of blocking a loop. The core that serves the client checks the rights. */
#ifndef SERVICE_SIBLINGS_H
#define SERVICE_SIBLINGS_H

#include "node/base/buf.h"
#include "node/service/service.h"
#include "proto/schema/monitor_peer.pb-c.h"

enum { SIBLINGS_COMMAND_TIMEOUT_MS = 2000 };

struct rpc_call;
/* Must respond to `call`, now or later. `request` is valid until it returns. */
typedef void (*sibling_handler)(void *data, struct rpc_call *call,
                                const Flotilla__Monitor__SiblingRequest *request);

/* The service's lower layers must be set. */
void siblings_start(struct service *s, sibling_handler handler, void *data);
/* Completes the pending requests with ERR_SHUTTING_DOWN, as it does all later ones. */
void siblings_stop(struct service *s);

/* Returns a bit for each other core of this host that is a member of the cluster. */
uint64_t siblings_cores(const struct service *s);

struct sibling_result {
    uint32_t core;
    int status;                                   /* 0, or an error of rpc_request_send or rpc_response_cb. */
    Flotilla__Monitor__SiblingResponse *response; /* NULL after an error. */
    struct slice payload;
};

/* `results` are in the order of the cores, and valid during the call. */
typedef void (*siblings_cb)(void *data, const struct sibling_result *results, size_t count);
/* Sends `request` to the cores whose bits are set. `cb` runs exactly once, possibly before this function
 * returns. */
void siblings_ask(struct service *s, uint64_t cores, const Flotilla__Monitor__SiblingRequest *request,
                  uint64_t timeout_ms, siblings_cb cb, void *data);
/* Returns 0 if all cores have responded. Otherwise returns ERR_TIMED_OUT, with a message for an
 * operator whose command has therefore reached only a part of the host. */
int siblings_check(const struct sibling_result *results, size_t count, struct error *error);

#endif
