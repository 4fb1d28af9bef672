/* Handles ShareAcknowledge. */
#include "node/frontend/kafka/share/handlers.h"
#include "node/frontend/kafka/share/share_request.h"

/* Returns false if the arena is full. */
static bool encode_results(struct request *r, const struct share_call *call,
                           struct kafka_share_acknowledge_response *response)
{
    struct kafka_share_acknowledge_topic *topics =
        KAFKA_NEW(&r->arena, share_acknowledge_topic, call->result_count);
    struct kafka_share_acknowledge_partition *p =
        KAFKA_NEW(&r->arena, share_acknowledge_partition, call->result_count);
    if (topics == NULL || p == NULL)
        return false;
    struct leader_hints hints;
    leader_hints_init(&hints, r);
    response->responses.items = topics;
    for (size_t i = 0; i < call->result_count; i++, p++) {
        const struct share_result *result = &call->results[i];
        if (share_result_starts_topic(call, i)) {
            struct kafka_share_acknowledge_topic *t = &topics[response->responses.count++];
            memcpy(t->topic_id.bytes, result->id.topic, sizeof t->topic_id.bytes);
            t->partitions.items = p;
        }
        topics[response->responses.count - 1].partitions.count++;
        p->partition_index = (int32_t)result->id.index;
        p->error_code = share_partition_error(result->ack_status);
        p->error_message = share_error_message(result->ack_status, NULL);
        p->current_leader = share_leader_hint(&hints, p->error_code, &result->route);
    }
    LEADER_HINTS_FILL_NODES(&hints, response, share_node_endpoint);
    return true;
}

static void on_acknowledged(struct share_call *call, int status)
{
    struct request *r = call->data;
    struct kafka_share_acknowledge_response response = kafka_share_acknowledge_response_default;
    response.error_code = share_call_error(status);
    response.error_message = share_error_message(status, call->message);
    response.acquisition_lock_timeout_ms = share_lock_timeout_ms(call);
    if (encode_results(r, call, &response))
        kafka_respond(r, &response);
    else
        kafka_reject_too_large(r);
}

void kafka_share_acknowledge(struct request *r)
{
    if (share_request_decode(r, r->message) != NULL)
        share_request_start(r, on_acknowledged);
    else
        kafka_reject_too_large(r);
}
