/* ListGroups: those that this node coordinates; a client asks every node. */
#include "node/app/coordinator_wiring.h"
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/groups/groups.h"
#include "proto/error.h"
#include <string.h>
#include <strings.h>

static const char group_type[] = "classic"; /* of all of them */

struct listing {
    struct kafka_request *request;
    bool wants[CLASSIC_STABLE + 1];                  /* by state */
    const struct coordinator *coordinator;           /* the current one */
    const struct classic *classic;                   /* its classic groups */
    struct kafka_list_groups_response_group *groups; /* in the arena */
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

static void add(struct listing *l, const char *name, enum classic_state state, const char *protocol_type)
{
    struct kafka_request *r = l->request;
    if (!l->wants[state])
        return;
    if (l->full || (l->count == l->capacity && !grow(l))) {
        l->full = true;
        return;
    }
    struct kafka_list_groups_response_group *g = &l->groups[l->count];
    const char *own_name = arena_strndup(&r->arena, name, strlen(name));
    const char *own_type = arena_strndup(&r->arena, protocol_type, strlen(protocol_type));
    l->full = own_name == NULL || own_type == NULL;
    if (l->full)
        return;
    g->group_id = kafka_string_of(own_name);
    g->protocol_type = kafka_string_of(own_type);
    g->group_state = kafka_string_of(classic_state_name(state));
    g->group_type = kafka_string_of(group_type);
    l->count++;
}

static void add_classic(void *data, const struct classic_view *view)
{
    struct listing *l = data;
    if (!kafka_group_is_native(l->coordinator, view->group))
        add(l, view->group, view->state, view->protocol_type);
}

static void add_other(void *data, const struct group_info *info)
{
    struct listing *l = data;
    struct classic_view view;
    if (info->members == 0 && classic_look(l->classic, info->name, &view)) { /* listed already */
        classic_view_close(&view);
        return;
    }
    add(l, info->name, kafka_native_group_state(info), kafka_native_protocol_type(info));
}

static void add_partition(struct listing *l, uint64_t group_id)
{
    struct partition *partition = broker_partition(l->request->server->broker, group_id);
    struct coordinator *coordinator = partition != NULL ? coordinator_of(partition) : NULL;
    if (coordinator == NULL)
        return;
    l->coordinator = coordinator;
    l->classic = classic_coordinator_groups(coordinator_classic(coordinator));
    classic_each(l->classic, add_classic, l);
    coordinator_each_group(coordinator, add_other, l);
}

void kafka_list_groups(struct kafka_request *r)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(r->server->cluster), OFFSETS_TOPIC);
    struct kafka_list_groups_response response = kafka_list_groups_response_default;
    const struct kafka_list_groups_request *m = r->message;
    struct listing l = {.request = r};
    if (!group_front_can_list(r->server)) {
        response.error_code = KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
        kafka_respond(r, &response);
        return;
    }
    bool wants_type = is_in(m->types_filter.items, m->types_filter.count, group_type);
    for (enum classic_state state = CLASSIC_EMPTY; state <= CLASSIC_STABLE; state++)
        l.wants[state] =
            wants_type && is_in(m->states_filter.items, m->states_filter.count, classic_state_name(state));
    for (uint32_t i = 0; topic != NULL && i < topic->partition_count; i++)
        add_partition(&l, topic->partitions[i].raft_group_id);
    if (l.full) {
        kafka_refuse_too_large(r);
        return;
    }
    response.groups.items = l.groups;
    response.groups.count = (int32_t)l.count;
    kafka_respond(r, &response);
}
