/* Stores one connection's captured messages, and acknowledges each after its commit. jetstream_capture
 * creates the publisher, so these functions accept NULL. */
#ifndef FRONTEND_NATS_JETSTREAM_PUBLISH_H
#define FRONTEND_NATS_JETSTREAM_PUBLISH_H

#include "node/frontend/nats/jetstream/client.h"

bool js_publisher_is_full(const struct js_publisher *p);
void js_publisher_destroy(struct js_publisher *p);

#endif
