/* The handler of Metadata. ../dispatch.h states their contract. */
#ifndef FRONTEND_KAFKA_METADATA_HANDLERS_H
#define FRONTEND_KAFKA_METADATA_HANDLERS_H

#include "node/frontend/kafka/connection/kafka_request.h"

void kafka_metadata(struct request *r);

#endif
