/* Handles JOIN_GROUP, GROUP_HEARTBEAT and LEAVE_GROUP, and pushes GROUP_ASSIGNMENT frames. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/groups.h"
#include "node/frontend/native/subscription.h"
#include "proto/error.h"
#include "proto/util/memory.h"

bool native_push_assignment(struct member_channel *channel, const struct engine_push *push)
{
    struct native_connection *c = container_of(channel, struct native_connection, members);
    if (!native_is_open(c) || c->base.unsent_bytes > PUSH_WINDOW_BYTES)
        return false;
    Flotilla__Status status = status_make(push->status, push->message);
    Flotilla__GroupAssignment message = FLOTILLA__GROUP_ASSIGNMENT__INIT;
    struct packed_partitions assigned = {0};
    if (push->assigned != NULL)
        partition_set_pack(push->assigned, &assigned);
    message.status = &status;
    message.group = (char *)(uintptr_t)push->group;
    message.member_id = (char *)(uintptr_t)push->member_id;
    message.member_epoch = push->epoch;
    message.assigned = assigned.pointers;
    message.n_assigned = assigned.count;
    message.stable = push->stable;
    native_send(c, FRAME_GROUP_ASSIGNMENT, 0, 0, &message.base, NULL, 0);
    packed_partitions_close(&assigned);
    return true;
}

/* Decodes the partitions that the member owns. Returns false if the request has been rejected. */
static bool decode_owned(struct member_req *req, Flotilla__GroupPartitions *const *owned, size_t count)
{
    if (partition_set_unpack(owned, count, &req->owned) == 0)
        return true;
    partition_set_close(&req->owned);
    request_fail(req->base.data, ERR_INVALID_ARGUMENT, "owned partitions need a topic id of 16 bytes");
    return false;
}

static void on_joined(struct group_req *base, int error)
{
    struct member_req *req = container_of(base, struct member_req, base);
    partition_set_close(&req->owned);
    if (error != 0) {
        native_group_respond(base, error);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__JoinGroupResponse response = FLOTILLA__JOIN_GROUP_RESPONSE__INIT;
    response.status = &status;
    response.member_epoch = req->epoch;
    response.heartbeat_interval_ms = req->heartbeat_interval_ms;
    request_respond(base->data, &response.base);
}

void native_join_group(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__JoinGroupRequest *m = (const Flotilla__JoinGroupRequest *)message;
    struct member_req *req = native_group_call(r, sizeof(*req), m->group);
    req->member_id = m->member_id;
    req->epoch = m->member_epoch;
    req->spec = (struct member_spec){.instance_id = m->instance_id,
                                     .rack = m->rack,
                                     .topics = m->topics,
                                     .topic_count = m->n_topics,
                                     .pattern = m->pattern,
                                     .assignor = m->assignor,
                                     .session_timeout_ms = m->session_timeout_ms,
                                     .grace_ms = m->grace_ms,
                                     .revocation_timeout_ms = m->revocation_timeout_ms};
    if (decode_owned(req, m->owned, m->n_owned))
        group_join(request_session(r), req, &native_connection_of(r->connection)->members, on_joined);
}

static void on_heartbeat(struct group_req *base, int status)
{
    partition_set_close(&container_of(base, struct member_req, base)->owned);
    native_group_respond(base, status);
}

void native_group_heartbeat(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__GroupHeartbeatRequest *m = (const Flotilla__GroupHeartbeatRequest *)message;
    struct member_req *req = native_group_call(r, sizeof(*req), m->group);
    req->member_id = m->member_id;
    req->epoch = m->member_epoch;
    req->reports_owned = m->reports_owned;
    if (decode_owned(req, m->owned, m->n_owned))
        group_heartbeat(request_session(r), req, on_heartbeat);
}

void native_leave_group(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__LeaveGroupRequest *m = (const Flotilla__LeaveGroupRequest *)message;
    struct member_req *req = native_group_call(r, sizeof(*req), m->group);
    req->member_id = m->member_id;
    req->spec.instance_id = m->instance_id;
    group_leave(request_session(r), req, native_group_respond);
}
