/* The handlers of share consumers. ../dispatch.h states their contract. */
#ifndef FRONTEND_KAFKA_SHARE_HANDLERS_H
#define FRONTEND_KAFKA_SHARE_HANDLERS_H

#include "node/frontend/kafka/connection/kafka_request.h"

void kafka_share_fetch(struct request *r);
void kafka_share_acknowledge(struct request *r);

#endif
