/* Declares the functions that connection.c, login.c, output.c and input.c share. The rest of the client core
 * uses the connection interface in endpoint.h. */
#ifndef CLIENT_CORE_BASE_CONNECTION_H
#define CLIENT_CORE_BASE_CONNECTION_H

#include "client/core/base/state.h"

/* Gives the node request.timeout.ms for its next response during the handshake. */
void core_endpoint_await_handshake(struct core_endpoint *e);
/* Ends the handshake, and lets requests use the connection. */
void core_endpoint_ready(struct core_endpoint *e);

void core_login_init(struct core_endpoint *e);
/* Continues the handshake after HELLO. It ends with core_endpoint_ready or a failed connection. */
void core_login_begin(struct core_endpoint *e, const Flotilla__HelloResponse *hello);

/* Drops all queued frames and passes `status` to their `sent` callbacks. */
void core_output_reset(struct core_endpoint *e, int status);
/* Frees the request table. No request may be outstanding. */
void core_requests_reset(struct core_endpoint *e);
/* Completes all outstanding requests with `status`, oldest first. */
void core_requests_fail(struct core_endpoint *e, int status);
/* Returns NULL if no such request is outstanding. */
struct core_request *core_request_find(struct core_endpoint *e, uint64_t correlation);
void core_request_finish(struct core *core, struct core_request *request, int status,
                         const struct core_frame *frame);

void core_input_begin(struct core_endpoint *e);
void core_input_reset(struct core_endpoint *e);

#endif
