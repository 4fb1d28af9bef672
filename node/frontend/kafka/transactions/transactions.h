/* Helpers that the handlers of Kafka's transaction requests share. */
#ifndef FRONTEND_KAFKA_TRANSACTIONS_TRANSACTIONS_H
#define FRONTEND_KAFKA_TRANSACTIONS_TRANSACTIONS_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/service/transactions/transactions.h"

/* Allocates the request's state: `size` bytes that begin with a struct transaction_req, whose `data` is the
 * request. The call is canceled if the connection closes. */
void *kafka_transaction_call(struct request *r, size_t size, struct kafka_string transactional_id,
                             int64_t producer_id, int16_t producer_epoch);

/* Translates the status of a call to a transaction's coordinator into the error code for this request's API
 * and version. */
int16_t kafka_transaction_error(const struct request *r, int status);

#endif
