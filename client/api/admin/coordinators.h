/* Sends one request to all coordinators of groups or of transactions. Only client/api uses this header. */
#ifndef CLIENT_API_ADMIN_COORDINATORS_H
#define CLIENT_API_ADMIN_COORDINATORS_H

#include "client/api/client.h"

struct coordinator_query {
    const char *topic; /* The internal topic whose leaders are the coordinators. */
    bool is_optional;  /* If true, a missing topic means that there are no coordinators. */
    uint16_t type;
    const ProtobufCMessage *request;
    const ProtobufCMessageDescriptor *response;

    /* The results, one for each coordinator. */
    ProtobufCMessage **responses;
    size_t count;
};

/* Collects the responses in the arena of `result`. If a coordinator is unavailable, it starts over until
 * timeout_ms, because the results would be incomplete. Returns 0 or an error. */
int client_query_coordinators(struct flotilla_client *client, struct coordinator_query *query, void *result,
                              int timeout_ms, char *error, size_t error_size);

#endif
