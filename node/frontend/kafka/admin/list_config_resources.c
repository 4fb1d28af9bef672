/* Handles ListConfigResources, which lists the topics, the brokers, and the groups that have a setting. */
#include "node/frontend/kafka/admin/config_view.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "node/service/groups/share_settings.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

struct listing {
    struct request *request;
    struct kafka_config_resource *resources; /* NULL while the resources are only counted. */
    int32_t count;
};

static void add(struct listing *l, enum config_resource type, const char *name)
{
    if (l->resources != NULL)
        l->resources[l->count] = (struct kafka_config_resource){
            kafka_string_of(arena_strndup(&l->request->arena, name, strlen(name))), (int8_t)type};
    l->count++;
}

static void add_topic(void *data, const struct topic_meta *topic)
{
    add(data, CONFIG_RESOURCE_TOPIC, topic->name);
}

static void add_group(void *data, const char *group)
{
    add(data, CONFIG_RESOURCE_GROUP, group);
}

static void add_node(void *data, const Flotilla__NodeRecord *node)
{
    char id[16];
    snprintf(id, sizeof(id), "%" PRIu32, node->id);
    add(data, CONFIG_RESOURCE_BROKER, id);
}

/* Version 0 asks only for the subscriptions to client metrics, of which there are none. */
static bool wants(const struct request *r, enum config_resource type)
{
    const struct kafka_list_config_resources_request *m = r->message;
    return r->version > 0 &&
           (m->resource_types.count == 0 ||
            memchr(m->resource_types.items, (int)type, (size_t)m->resource_types.count) != NULL);
}

static bool has_unknown_type(const struct kafka_list_config_resources_request *m)
{
#define X(name, number, entity) number,
    static const int8_t known[] = {CONFIG_RESOURCES(X)};
#undef X
    for (int32_t i = 0; i < m->resource_types.count; i++)
        if (memchr(known, m->resource_types.items[i], sizeof(known)) == NULL)
            return true;
    return false;
}

static void list(struct listing *l)
{
    const struct session *session = request_session(l->request);
    l->count = 0;
    if (wants(l->request, CONFIG_RESOURCE_TOPIC))
        view_each_topic(session, add_topic, l);
    if (wants(l->request, CONFIG_RESOURCE_BROKER))
        view_each_node(session->service, add_node, l);
    if (wants(l->request, CONFIG_RESOURCE_GROUP))
        share_settings_each_group(session, add_group, l);
}

void kafka_list_config_resources(struct request *r)
{
    struct kafka_list_config_resources_response response = kafka_list_config_resources_response_default;
    struct listing l = {.request = r};
    const struct metadata *metadata;
    response.error_code =
        kafka_error_from(view_whole_cluster(request_session(r), ACL_DESCRIBE_CONFIGS, &metadata));
    if (response.error_code == KAFKA_ERR_NONE && has_unknown_type(r->message))
        response.error_code = KAFKA_ERR_UNSUPPORTED_VERSION;
    if (response.error_code == KAFKA_ERR_NONE) {
        list(&l);
        l.resources = KAFKA_NEW(&r->arena, config_resource, (size_t)l.count);
        list(&l);
    }
    response.config_resources.items = l.resources;
    response.config_resources.count = l.count;
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &response);
}
