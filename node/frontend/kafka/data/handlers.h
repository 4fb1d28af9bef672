/* The handlers that write and read records. ../dispatch.h states their contract. */
#ifndef FRONTEND_KAFKA_DATA_HANDLERS_H
#define FRONTEND_KAFKA_DATA_HANDLERS_H

#include "node/frontend/kafka/connection/kafka_request.h"

void kafka_produce(struct request *r);
void kafka_fetch(struct request *r);
void kafka_list_offsets(struct request *r);
void kafka_offset_for_leader_epoch(struct request *r);

#endif
