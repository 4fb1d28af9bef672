/* Handles ListGroups. It returns only the groups that this node coordinates, because clients query every
 * node. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include <string.h>
#include <strings.h>

struct listing {
    struct request *request;
    bool wants[GROUP_PHASE_STABLE + 1]; /* True for each phase that passes the request's filter. */
    bool wants_kind[GROUP_KIND_SHARE + 1];
    struct kafka_list_groups_response_group *groups; /* Allocated in the arena. */
    size_t count, capacity;
    bool full;
};

static bool grow(struct listing *l)
{
    size_t capacity = l->capacity == 0 ? 64 : l->capacity * 2;
    struct kafka_list_groups_response_group *groups =
        KAFKA_NEW(&l->request->arena, list_groups_response_group, capacity);
    if (groups == NULL)
        return false;
    if (l->count > 0)
        memcpy(groups, l->groups, l->count * sizeof(*groups));
    l->groups = groups;
    l->capacity = capacity;
    return true;
}

static bool is_in(const struct kafka_string *list, int32_t count, const char *value)
{
    for (int32_t i = 0; i < count; i++)
        if ((size_t)list[i].size == strlen(value) && strncasecmp(list[i].data, value, strlen(value)) == 0)
            return true;
    return count <= 0;
}

static const char *type_name(enum group_kind kind)
{
    return kind == GROUP_KIND_SHARE ? "share" : kind == GROUP_KIND_NATIVE ? "consumer" : "classic";
}

static void add_group(void *data, const struct group_summary *group)
{
    struct listing *l = data;
    if (!l->wants[group->phase] || !l->wants_kind[group->kind])
        return;
    l->full = l->full || (l->count == l->capacity && !grow(l));
    if (l->full)
        return;
    struct kafka_list_groups_response_group *g = &l->groups[l->count++];
    g->group_id = kafka_string_of(group->name);
    g->protocol_type = kafka_string_of(kafka_group_protocol_type(group));
    g->group_state = kafka_string_of(kafka_group_state(group->phase));
    g->group_type = kafka_string_of(type_name(group->kind));
}

void kafka_list_groups(struct request *r)
{
    const struct kafka_list_groups_request *m = r->message;
    struct kafka_list_groups_response response = kafka_list_groups_response_default;
    struct listing l = {.request = r};
    for (enum group_kind kind = 0; kind <= GROUP_KIND_SHARE; kind++)
        l.wants_kind[kind] = is_in(m->types_filter.items, m->types_filter.count, type_name(kind));
    for (enum group_phase phase = GROUP_PHASE_EMPTY; phase <= GROUP_PHASE_STABLE; phase++)
        l.wants[phase] = is_in(m->states_filter.items, m->states_filter.count, kafka_group_state(phase));

    if (group_list(request_session(r), add_group, &l) != 0)
        response.error_code = KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
    response.groups.items = l.groups;
    response.groups.count = (int32_t)l.count;
    if (l.full)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &response);
}
