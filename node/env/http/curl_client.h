/* Implements http_client.h with libcurl's multi interface. The transfers run on one thread, which starts with
 * the first request, because loading CAs and TLS handshakes would delay the event loop. */
#ifndef ENV_HTTP_CURL_CLIENT_H
#define ENV_HTTP_CURL_CLIENT_H

#include "node/env/http_client.h"

/* A trusted client implements env_trusted_http_send, and any other env_http_send. */
struct http_client *curl_client_create(struct env *env, bool is_trusted);
/* Every transfer must have completed or been canceled. Runs the loop until the canceled ones are freed. */
void curl_client_destroy(struct http_client *client);

#endif
