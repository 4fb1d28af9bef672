/* Handles SyncGroup. The group leader submits the assignment, and the other members wait for it. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "proto/util/memory.h"

static void respond(struct request *r, const struct classic_synced *result)
{
    struct kafka_sync_group_response response = kafka_sync_group_response_default;
    response.error_code = result->error;
    response.protocol_type = kafka_string_of(result->protocol_type);
    response.protocol_name = kafka_string_of(result->protocol);
    response.assignment = (struct kafka_bytes){result->assignment.data, (int32_t)result->assignment.size};
    kafka_respond(r, &response);
}

static void respond_error(struct request *r, int16_t error)
{
    struct kafka_sync_group_response response = kafka_sync_group_response_default;
    response.error_code = error;
    kafka_respond(r, &response);
}

static bool decode_assignments(struct request *r, const struct kafka_sync_group_request *m,
                               struct classic_sync *sync)
{
    size_t count = m->assignments.count > 0 ? (size_t)m->assignments.count : 0;
    struct classic_assignment *list = arena_alloc(&r->arena, (count + 1) * sizeof(*list));
    if (list == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        const struct kafka_sync_group_request_assignment *a = &m->assignments.items[i];
        list[i].member_id = kafka_request_text(r, a->member_id);
        list[i].assignment = (struct classic_bytes){a->assignment.data, (size_t)a->assignment.size};
        if (list[i].member_id == NULL || a->assignment.size < 0)
            return false;
    }
    sync->assignments = list;
    sync->assignment_count = count;
    return true;
}

/* Returns a copy of an optional field, or NULL if the client sent null. */
static const char *optional_text(struct request *r, struct kafka_string text)
{
    return kafka_string_is_null(text) ? NULL : kafka_request_text(r, text);
}

static bool decode(struct request *r, const struct kafka_sync_group_request *m, struct classic_sync *sync)
{
    struct classic_member_ref member = kafka_member_ref(r, m->member_id, m->group_instance_id, 0);
    if (member.member_id == NULL || !decode_assignments(r, m, sync))
        return false;
    sync->member_id = member.member_id;
    sync->instance_id = member.instance_id;
    sync->protocol_type = optional_text(r, m->protocol_type);
    sync->protocol = optional_text(r, m->protocol_name);
    sync->generation = m->generation_id;
    return true;
}

static void on_synced(struct group_req *base, int status)
{
    int16_t error = kafka_group_error(base, status);
    /* Java's consumer throws an exception if SyncGroup finds a loading coordinator. */
    if (error == KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS)
        respond_error(base->data, KAFKA_ERR_REBALANCE_IN_PROGRESS);
    else if (status != 0)
        respond_error(base->data, error);
    else
        respond(base->data, container_of(base, struct classic_sync_req, base)->result);
}

void kafka_sync_group(struct request *r)
{
    const struct kafka_sync_group_request *m = r->message;
    struct classic_sync_req *req = kafka_group_call(r, sizeof(*req), m->group_id);
    if (!decode(r, m, &req->sync)) {
        respond_error(r, KAFKA_ERR_INVALID_REQUEST);
        return;
    }
    group_classic_sync(request_session(r), req, on_synced);
}
