/* The handlers for producer ids and transactions. ../dispatch.h states their contract. */
#ifndef FRONTEND_KAFKA_TRANSACTIONS_HANDLERS_H
#define FRONTEND_KAFKA_TRANSACTIONS_HANDLERS_H

#include "node/frontend/kafka/connection/kafka_request.h"

void kafka_init_producer_id(struct request *r);
void kafka_add_partitions_to_txn(struct request *r);
void kafka_add_offsets_to_txn(struct request *r);
void kafka_end_txn(struct request *r);
void kafka_write_txn_markers(struct request *r);
void kafka_describe_producers(struct request *r);
void kafka_describe_transactions(struct request *r);
void kafka_list_transactions(struct request *r);

#endif
