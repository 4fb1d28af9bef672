/* CONNECT, and the renewal of a login. Internal to the Pulsar frontend. */
#ifndef FRONTEND_PULSAR_HANDSHAKE_H
#define FRONTEND_PULSAR_HANDSHAKE_H

#include "node/frontend/pulsar/connection/pulsar_connection.h"

void pulsar_connect(struct pulsar_connection *c, const Pulsar__Connect *connect);
void pulsar_renew_login(struct pulsar_connection *c, const Pulsar__Auth *response);
void pulsar_login_result(struct connection *base, struct request *r, const struct login_result *result);

#endif
