/* Handles AddPartitionsToTxn and AddOffsetsToTxn. With version 1 of the transaction protocol, a producer
 * sends them before it first writes to a partition or commits a group's offsets. */
#include "node/frontend/kafka/data/partitions.h"
#include "node/frontend/kafka/transactions/handlers.h"
#include "node/frontend/kafka/transactions/transactions.h"
#include "proto/error.h"
#include "proto/util/memory.h"

/* The arrays are in the arena, and in request order. */
struct add_call {
    struct transaction_req req;
    struct kafka_add_partitions_to_txn_response response;
    struct kafka_add_partitions_to_txn_response_partition *results;
    struct partition_id *partitions;
    int *errors;
    size_t count;
};

static bool prepare(struct add_call *call, struct request *r)
{
    const struct kafka_add_partitions_to_txn_request *m = r->message;
    size_t topic_count = (size_t)m->v3_and_below_topics.count, count = 0;
    for (size_t i = 0; i < topic_count; i++)
        count += (size_t)m->v3_and_below_topics.items[i].partitions.count;
    struct kafka_add_partitions_to_txn_response_topic *topics =
        KAFKA_NEW(&r->arena, add_partitions_to_txn_response_topic, topic_count);
    call->results = KAFKA_NEW(&r->arena, add_partitions_to_txn_response_partition, count);
    call->partitions = request_array(r, count, sizeof(*call->partitions));
    call->errors = request_array(r, count, sizeof(*call->errors));
    if (r->arena.ran_out)
        return false;
    call->response = kafka_add_partitions_to_txn_response_default;
    call->response.results_by_topic_v3_and_below.items = topics;
    call->response.results_by_topic_v3_and_below.count = (int32_t)topic_count;
    for (size_t i = 0; i < topic_count; i++) {
        const struct kafka_add_partitions_to_txn_request_topic *requested = &m->v3_and_below_topics.items[i];
        topics[i].name = requested->name;
        topics[i].results_by_partition.items = &call->results[call->count];
        topics[i].results_by_partition.count = requested->partitions.count;
        for (int32_t k = 0; k < requested->partitions.count; k++, call->count++) {
            int32_t index = requested->partitions.items[k];
            call->results[call->count].partition_index = index;
            call->partitions[call->count] = kafka_partition_id(r, ACL_WRITE, requested->name, index);
        }
    }
    return true;
}

/* The response has no error of its own, so every partition carries an error of the transaction. */
static void on_partitions_added(struct transaction_req *req, int status)
{
    struct add_call *call = container_of(req, struct add_call, req);
    struct request *r = req->data;
    int16_t error = kafka_transaction_error(r, status);
    for (size_t i = 0; i < call->count; i++)
        if (call->errors[i] != 0)
            error = KAFKA_ERR_OPERATION_NOT_ATTEMPTED;
    for (size_t i = 0; i < call->count; i++)
        call->results[i].partition_error_code =
            call->errors[i] != 0 ? kafka_transaction_error(r, call->errors[i]) : error;
    kafka_respond(r, &call->response);
}

void kafka_add_partitions_to_txn(struct request *r)
{
    const struct kafka_add_partitions_to_txn_request *m = r->message;
    struct add_call *call =
        kafka_transaction_call(r, sizeof(*call), m->v3_and_below_transactional_id,
                               m->v3_and_below_producer_id, m->v3_and_below_producer_epoch);
    if (prepare(call, r))
        transaction_add_partitions(request_session(r), &call->req, call->partitions, call->errors,
                                   call->count, on_partitions_added);
    else
        kafka_reject_too_large(r);
}

static void respond_to_add_offsets(struct request *r, int status)
{
    struct kafka_add_offsets_to_txn_response response = kafka_add_offsets_to_txn_response_default;
    response.error_code = kafka_transaction_error(r, status);
    kafka_respond(r, &response);
}

static void on_group_added(struct transaction_req *req, int status)
{
    respond_to_add_offsets(req->data, status);
}

void kafka_add_offsets_to_txn(struct request *r)
{
    const struct kafka_add_offsets_to_txn_request *m = r->message;
    const char *group = kafka_request_text(r, m->group_id);
    if (group == NULL) {
        respond_to_add_offsets(r, ERR_INVALID_GROUP);
        return;
    }
    struct transaction_req *req =
        kafka_transaction_call(r, sizeof(*req), m->transactional_id, m->producer_id, m->producer_epoch);
    transaction_add_group(request_session(r), req, group, on_group_added);
}
