/* Dispatches Kafka requests to their handlers by API key. The table is in dispatch.c, and most APIs have a
 * source file of their own. A handler is called once per request, with a supported version and with
 * `r->message` decoded as struct kafka_<api>_request. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_DISPATCH_H
#define FRONTEND_KAFKA_DISPATCH_H

#include "node/frontend/kafka/connection/kafka_request.h"

/* Decodes the header and the message, and calls the handler. Closes the connection if the request is
 * invalid. */
void kafka_dispatch(struct request *r);
/* Returns true if the API has a handler, in which case ApiVersions lists it. */
bool kafka_is_supported(int16_t key);

/* ---- the handlers with which a client connects and finds its coordinators ---- */

void kafka_api_versions(struct request *r);
void kafka_find_coordinator(struct request *r);

void kafka_sasl_handshake(struct request *r);
void kafka_sasl_authenticate(struct request *r);
/* Implements connection_protocol.send_login_result. */
void kafka_send_login_result(struct connection *c, struct request *r, const struct login_result *result);

#endif
