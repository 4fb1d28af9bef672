/* Handles ListPartitionReassignments. A partition's replicas never change, so the list is always empty. */
#include "node/frontend/kafka/dispatch.h"
#include "node/service/access/authorize.h"
#include "proto/error.h"

void kafka_list_reassignments(struct request *r)
{
    struct kafka_list_reassignments_response response = kafka_list_reassignments_response_default;
    int denial = authorize(request_session(r), ACL_DESCRIBE, ACL_CLUSTER, ACL_CLUSTER_NAME);
    response.error_code = kafka_error_from(denial);
    response.error_message = denial != 0 ? kafka_string_of(error_text(denial)) : kafka_string_null();
    kafka_respond(r, &response);
}
