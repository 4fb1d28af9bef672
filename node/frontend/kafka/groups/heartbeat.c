/* Handles Heartbeat. FindCoordinator returns a leader as soon as it is elected, shortly before it is ready.
 * librdkafka does not retry a rejected heartbeat before its next interval, and gives up its membership after
 * a few rejections. The service layer therefore waits for the coordinator to become ready. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "proto/util/memory.h"

struct heartbeat_call {
    struct classic_members_req req;
    struct classic_member_ref member;
};

static void respond(struct group_req *base, int status)
{
    const struct heartbeat_call *call = container_of(base, struct heartbeat_call, req.base);
    struct kafka_heartbeat_response response = kafka_heartbeat_response_default;
    response.error_code = status != 0 ? kafka_group_error(base, status) : call->member.error;
    kafka_respond(base->data, &response);
}

void kafka_heartbeat(struct request *r)
{
    const struct kafka_heartbeat_request *m = r->message;
    struct heartbeat_call *call = kafka_group_call(r, sizeof(*call), m->group_id);
    call->member = kafka_member_ref(r, m->member_id, m->group_instance_id, m->generation_id);
    call->req.members = &call->member;
    call->req.count = 1;
    group_classic_heartbeat(request_session(r), &call->req, respond);
}
