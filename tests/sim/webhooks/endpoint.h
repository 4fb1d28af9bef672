/* Replaces libcurl with an unreliable HTTP server. A request or its response may be lost, and the server may
 * report a temporary error. */
#ifndef SIM_WEBHOOKS_ENDPOINT_H
#define SIM_WEBHOOKS_ENDPOINT_H

#include "node/env/http_client.h"
#include "tests/sim/cluster.h"

enum { ENDPOINT_HEADER_SIZE = 256 };

struct sim_endpoint {
    bool (*may_fail)(struct sim_endpoint *e, const struct http_outbound *post);
    /* Reports every attempt. `is_processed` is true if the server gets the request and accepts it. */
    void (*attempted)(struct sim_endpoint *e, const struct http_outbound *post, bool is_processed);
};

/* Sends the requests of the node's present process to the endpoint. */
void sim_endpoint_connect(struct sim_endpoint *e, struct sim_node *n);
/* Writes the header's value, which is empty if the header is absent. */
void sim_endpoint_header(const struct http_outbound *post, const char *name,
                         char value[ENDPOINT_HEADER_SIZE]);

#endif
