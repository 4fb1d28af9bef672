/* Handles WriteTxnMarkers, with which Kafka's tools abort a transaction in one partition (KIP-664).
 * Coordinators send their markers over the peer connections instead, so a commit marker is always rejected.
 *
 * The partitions are aborted one after the other. */
#include "node/frontend/kafka/data/partitions.h"
#include "node/frontend/kafka/groups/offset_results.h"
#include "node/frontend/kafka/transactions/handlers.h"
#include "node/frontend/kafka/transactions/transactions.h"
#include "proto/error.h"
#include "proto/util/memory.h"

struct forced_abort {
    const struct kafka_write_txn_markers_request_marker *marker;
    struct kafka_string topic;
    struct kafka_offset_commit_response_partition *result;
    struct forced_abort *next;
};

struct markers_call {
    struct transaction_req req;
    struct kafka_write_txn_markers_response response;
    struct forced_abort *current; /* The list of the remaining aborts, in the arena. */
    struct forced_abort **end;
    struct partition_id partition;
};

static bool add_topic(struct markers_call *call, struct offset_results *results,
                      const struct kafka_write_txn_markers_request_marker *marker,
                      const struct kafka_write_txn_markers_request_topic *topic)
{
    int32_t count = topic->partition_indexes.count;
    struct kafka_offset_commit_response_partition *partitions =
        offset_results_add(results, topic->name, count);
    struct forced_abort *aborts = request_array(call->req.data, (size_t)count, sizeof(*aborts));
    if (partitions == NULL || aborts == NULL)
        return false;
    for (int32_t i = 0; i < count; i++) {
        partitions[i].partition_index = topic->partition_indexes.items[i];
        if (marker->transaction_result) {
            partitions[i].error_code = KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED;
            continue;
        }
        aborts[i] = (struct forced_abort){.marker = marker, .topic = topic->name, .result = &partitions[i]};
        *call->end = &aborts[i];
        call->end = &aborts[i].next;
    }
    return true;
}

static bool prepare(struct markers_call *call, struct request *r)
{
    const struct kafka_write_txn_markers_request *m = r->message;
    struct kafka_write_txn_markers_response_marker *markers =
        KAFKA_NEW(&r->arena, write_txn_markers_response_marker, (size_t)m->markers.count);
    if (markers == NULL)
        return false;
    call->end = &call->current;
    call->response.markers.items = markers;
    call->response.markers.count = m->markers.count;
    for (int32_t i = 0; i < m->markers.count; i++) {
        const struct kafka_write_txn_markers_request_marker *marker = &m->markers.items[i];
        struct offset_results results;
        if (!offset_results_init(&results, &r->arena, marker->topics.count))
            return false;
        for (int32_t k = 0; k < marker->topics.count; k++)
            if (!add_topic(call, &results, marker, &marker->topics.items[k]))
                return false;
        markers[i].producer_id = marker->producer_id;
        markers[i].topics.items = results.topics;
        markers[i].topics.count = results.count;
    }
    return true;
}

static void abort_next(struct markers_call *call);

static void on_aborted(struct transaction_req *req, int status)
{
    struct markers_call *call = container_of(req, struct markers_call, req);
    call->current->result->error_code = kafka_partition_error(status, &req->route, LEADER_EPOCH_ANY);
    call->current = call->current->next;
    abort_next(call);
}

static void abort_next(struct markers_call *call)
{
    struct request *r = call->req.data;
    const struct forced_abort *next = call->current;
    if (next == NULL || r->connection == NULL) {
        kafka_respond(r, &call->response);
        return;
    }
    call->req = (struct transaction_req){
        .data = r, .producer_id = next->marker->producer_id, .producer_epoch = next->marker->producer_epoch};
    call->partition = kafka_partition_id(r, ACL_DESCRIBE, next->topic, next->result->partition_index);
    transaction_force_abort(request_session(r), &call->req, &call->partition, on_aborted);
}

void kafka_write_txn_markers(struct request *r)
{
    struct markers_call *call = kafka_transaction_call(r, sizeof(*call), kafka_string_of(""), -1, -1);
    if (prepare(call, r))
        abort_next(call);
    else
        kafka_reject_too_large(r);
}
