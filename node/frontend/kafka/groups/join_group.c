/* Handles JoinGroup. The request waits at the coordinator until the group has its next generation. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "proto/util/memory.h"
#include <string.h>

enum { OLDEST_WITH_MEMBER_ID = 4, OLDEST_WITH_NULL_PROTOCOL = 7, OLDEST_WITH_SKIP_ASSIGNMENT = 9 };

static struct kafka_bytes bytes_of(struct classic_bytes b)
{
    return (struct kafka_bytes){b.data, (int32_t)b.size};
}

static bool fill_members(struct request *r, const struct classic_joined *result,
                         struct kafka_join_group_response *response)
{
    response->members.items = KAFKA_NEW(&r->arena, join_group_response_member, result->member_count);
    if (response->members.items == NULL)
        return false;
    response->members.count = (int32_t)result->member_count;
    for (size_t i = 0; i < result->member_count; i++) {
        struct kafka_join_group_response_member *m = &response->members.items[i];
        m->member_id = kafka_string_of(result->members[i].member_id);
        m->group_instance_id = kafka_string_of(result->members[i].instance_id);
        m->metadata = bytes_of(result->members[i].subscription);
    }
    return true;
}

static void respond(struct request *r, const struct classic_joined *result)
{
    struct kafka_join_group_response response = kafka_join_group_response_default;
    response.error_code = result->error;
    response.generation_id = result->generation;
    response.protocol_type = kafka_string_of(result->protocol_type);
    bool null_protocol = result->protocol[0] == '\0' && r->version >= OLDEST_WITH_NULL_PROTOCOL;
    response.protocol_name = kafka_string_of(null_protocol ? NULL : result->protocol);
    response.leader = kafka_string_of(result->leader);
    response.member_id = kafka_string_of(result->member_id);
    response.skip_assignment = result->skip_assignment;
    if (fill_members(r, result, &response))
        kafka_respond(r, &response);
    else
        kafka_reject_too_large(r);
}

static void respond_error(struct request *r, int16_t error)
{
    const struct kafka_join_group_request *m = r->message;
    struct kafka_join_group_response response = kafka_join_group_response_default;
    response.error_code = error;
    response.member_id = m->member_id;
    if (r->version >= OLDEST_WITH_NULL_PROTOCOL)
        response.protocol_name = kafka_string_null();
    kafka_respond(r, &response);
}

static bool decode_protocols(struct request *r, const struct kafka_join_group_request *m,
                             struct classic_join *join)
{
    size_t count = m->protocols.count > 0 ? (size_t)m->protocols.count : 0;
    struct classic_protocol *protocols = arena_alloc(&r->arena, (count + 1) * sizeof(*protocols));
    if (protocols == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        const struct kafka_join_group_request_protocol *p = &m->protocols.items[i];
        protocols[i].name = kafka_request_text(r, p->name);
        protocols[i].metadata = (struct classic_bytes){p->metadata.data, (size_t)p->metadata.size};
        if (protocols[i].name == NULL || p->metadata.size < 0)
            return false;
    }
    join->protocols = protocols;
    join->protocol_count = count;
    return true;
}

/* Returns the client id, truncated at the first zero byte. It is only a label, so a zero byte does not fail
 * the request. */
static const char *client_id_of(struct request *r)
{
    /* The session holds a truncated copy, so the complete id is read from the header again. */
    struct kafka_request_header header;
    size_t header_size;
    if (kafka_request_header_decode(r->payload.data, r->payload.size, &header, &header_size) != 0)
        return NULL;
    struct kafka_string id = header.client_id;
    return kafka_string_is_empty(id) ? "" : arena_strndup(&r->arena, id.data, (size_t)id.size);
}

static bool decode(struct request *r, const struct kafka_join_group_request *m, struct classic_join *join)
{
    struct classic_member_ref member = kafka_member_ref(r, m->member_id, m->group_instance_id, 0);
    if (member.member_id == NULL || !decode_protocols(r, m, join))
        return false;
    join->member_id = member.member_id;
    join->instance_id = member.instance_id;
    join->client_id = client_id_of(r);
    join->protocol_type = kafka_request_text(r, m->protocol_type);
    join->session_timeout_ms = m->session_timeout_ms;
    join->rebalance_timeout_ms = m->rebalance_timeout_ms;
    join->needs_member_id = r->version >= OLDEST_WITH_MEMBER_ID;
    join->may_skip_assignment = r->version >= OLDEST_WITH_SKIP_ASSIGNMENT;
    return join->client_id != NULL && join->protocol_type != NULL;
}

static void on_joined(struct group_req *base, int status)
{
    if (status == ERR_UNKNOWN_GROUP) /* The id belongs to a share group. */
        respond_error(base->data, KAFKA_ERR_INCONSISTENT_GROUP_PROTOCOL);
    else if (status != 0)
        respond_error(base->data, kafka_group_error(base, status));
    else
        respond(base->data, container_of(base, struct classic_join_req, base)->result);
}

void kafka_join_group(struct request *r)
{
    const struct kafka_join_group_request *m = r->message;
    struct classic_join_req *req = kafka_group_call(r, sizeof(*req), m->group_id);
    if (!decode(r, m, &req->join)) {
        respond_error(r, KAFKA_ERR_INVALID_REQUEST);
        return;
    }
    group_classic_join(request_session(r), req, on_joined);
}
