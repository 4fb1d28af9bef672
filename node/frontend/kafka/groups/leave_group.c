/* Handles LeaveGroup, which removes one member or, since version 3, several. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "proto/util/memory.h"

enum { OLDEST_WITH_MEMBERS = 3 };

static bool encode_members(struct request *r, const struct classic_members_req *req,
                           struct kafka_leave_group_response *response)
{
    const struct kafka_leave_group_request *m = r->message;
    response->members.items = KAFKA_NEW(&r->arena, leave_group_response_member, req->count);
    if (response->members.items == NULL)
        return false;
    response->members.count = m->members.count;
    for (size_t i = 0; i < req->count; i++) {
        response->members.items[i].member_id = m->members.items[i].member_id;
        response->members.items[i].group_instance_id = m->members.items[i].group_instance_id;
        response->members.items[i].error_code = req->members[i].error;
    }
    return true;
}

static void respond(struct group_req *base, int status)
{
    const struct classic_members_req *req = container_of(base, struct classic_members_req, base);
    struct request *r = base->data;
    struct kafka_leave_group_response response = kafka_leave_group_response_default;
    if (status != 0) {
        response.error_code = kafka_group_error(base, status);
    } else if (r->version < OLDEST_WITH_MEMBERS) {
        response.error_code = req->members[0].error;
    } else if (!encode_members(r, req, &response)) {
        kafka_reject_too_large(r);
        return;
    }
    kafka_respond(r, &response);
}

void kafka_leave_group(struct request *r)
{
    const struct kafka_leave_group_request *m = r->message;
    bool is_single = r->version < OLDEST_WITH_MEMBERS;
    struct classic_members_req *req = kafka_group_call(r, sizeof(*req), m->group_id);
    req->count = is_single ? 1 : (size_t)m->members.count;
    req->members = arena_alloc(&r->arena, req->count * sizeof(req->members[0]));
    if (req->members == NULL) {
        kafka_reject_too_large(r);
        return;
    }
    if (is_single)
        req->members[0] = kafka_member_ref(r, m->member_id, kafka_string_null(), 0);
    for (size_t i = 0; !is_single && i < req->count; i++)
        req->members[i] =
            kafka_member_ref(r, m->members.items[i].member_id, m->members.items[i].group_instance_id, 0);
    group_classic_leave(request_session(r), req, respond);
}
