/* Shows SQS clients in the list of connections (service/admin/clients.h). Each request logs in by itself,
 * so a connection appears with its first login, and shows the user of its latest one. */
#ifndef FRONTEND_SQS_CONNECTIONS_H
#define FRONTEND_SQS_CONNECTIONS_H

#include "node/frontend/common/http/http.h"
#include "node/session/session.h"

/* Both have no effect if the request has no connection. They count the bytes of bodies. */
void sqs_connection_record_request(const struct http_request *request, const struct session *session);
void sqs_connection_record_response(const struct http_request *request, size_t bytes);
/* Returns true if the connection's latest login was that of this user. */
bool sqs_connection_has_user(const struct http_request *request, const char *user);

#endif
