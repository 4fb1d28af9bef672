/* Calls the REST API of the schema registry, or the management API, on the first node of a simulated cluster,
 * without a socket. */
#ifndef TESTS_UNIT_SUPPORT_PROTOCOLS_REGISTRY_CLIENT_H
#define TESTS_UNIT_SUPPORT_PROTOCOLS_REGISTRY_CLIENT_H

#include "node/frontend/common/http/http.h"
#include "tests/unit/support/local_nodes.h"
#include <jansson.h>

/* The owner sets the first three fields, and zeroes the others. */
struct registry_client {
    struct local_nodes *cluster;
    const char *user;                /* The name in the client's certificate, or NULL. */
    void (*inspect)(json_t *result); /* Gets each complete result of the management API. May be NULL. */

    char body[1024]; /* The start of the last response, with ' for ". */

    /* Private. */
    char *line;
    struct http_request request;
    struct http_response response;
    struct env_task task;
    bool is_done;
};

/* Sends "METHOD PATH[?QUERY] [BODY]". In the body, ' stands for " and ` for \". */
void registry_client_send(struct registry_client *c, const char *line);
/* Checks the form of the response, and returns 200 or its error_code, or for the management API the status.
 * Returns 0 if nothing was sent. */
int registry_client_wait(struct registry_client *c);
int registry_client_call(struct registry_client *c, const char *line);

#endif
