/* An impatient client of the HTTP API. It has at most one call, each on a random node, and cancels it after a
 * random time. */
#ifndef SIM_API_CALLER_H
#define SIM_API_CALLER_H

#include "node/api/call.h"
#include "tests/sim/cluster.h"

struct caller;
/* Receives the outcome of a call, unless its node crashes. */
typedef void (*caller_cb)(struct caller *c, unsigned status, json_t *body);

/* The owner sets the first two fields, and zeroes the others. */
struct caller {
    struct sim_cluster *cluster;
    void *owner;

    /* Read-only. */
    struct session session;
    struct sim_node *node;
    unsigned incarnation;
    struct api_call *call;
    caller_cb check;
    uint64_t started_ms, due_ms; /* At `due_ms`, the client cancels its call or starts the next one. */
};

/* Returns true if the client may start a call now, on the node that this function has chosen. */
bool caller_connect_if_due(struct caller *c);
/* Takes over `arguments`. */
void caller_start(struct caller *c, const char *operation, json_t *arguments, caller_cb check);
/* Returns true if the client has a call whose node still runs. */
bool caller_has_call(struct caller *c);
void caller_cancel_if_due(struct caller *c);

#endif
