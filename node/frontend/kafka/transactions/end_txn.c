/* Handles EndTxn, which commits or aborts a transaction. */
#include "node/frontend/kafka/transactions/handlers.h"
#include "node/frontend/kafka/transactions/transactions.h"

enum { OLDEST_WITH_NEW_EPOCH = 5 }; /* KIP-890 */

static void respond(struct transaction_req *req, int status)
{
    struct kafka_end_txn_response response = kafka_end_txn_response_default;
    response.error_code = kafka_transaction_error(req->data, status);
    if (status == 0) {
        response.producer_id = req->producer_id;
        response.producer_epoch = req->producer_epoch;
    }
    kafka_respond(req->data, &response);
}

void kafka_end_txn(struct request *r)
{
    const struct kafka_end_txn_request *m = r->message;
    struct transaction_req *req =
        kafka_transaction_call(r, sizeof(*req), m->transactional_id, m->producer_id, m->producer_epoch);
    transaction_end(request_session(r), req, m->committed,
                    r->version >= OLDEST_WITH_NEW_EPOCH ? TRANSACTION_V2 : TRANSACTION_V1, respond);
}
