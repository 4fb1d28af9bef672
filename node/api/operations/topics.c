/* The operations that list, describe, create, change and delete topics. */
#include "node/api/operations/topics.h"
#include "node/api/operations/admin.h"
#include "node/api/operations/browse/figures.h"
#include "node/api/values.h"
#include "node/service/access/authorize.h"
#include "proto/label.h"
#include <string.h>

static void on_events_topic_created(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    if (status != 0)
        api_fail(call, status, req->message);
    else
        call->operation->run(call);
}

const struct topic_meta *api_find_topic(struct api_call *call, enum acl_operation operation)
{
    const char *name = api_string(call, "topic", NULL);
    const struct topic_meta *topic;
    int rv = view_topic_by_name(call->session, operation, name, strlen(name), &topic);
    if (rv == 0 && admin_must_create_events_topic(call->service, name))
        admin_create_events_topic(call->session, api_admin_req(call), on_events_topic_created);
    else if (topic == NULL)
        api_fail(call, rv != 0 ? rv : view_missing_error(call->service, ERR_UNKNOWN_TOPIC), NULL);
    return topic;
}

/* ---- reading ---- */

#define SUMMARY_FIELDS                                                                                       \
    STRING("name", REQUIRED, "The topic's name."),                                                           \
        BOOLEAN("internal", REQUIRED, "True if the cluster itself uses the topic."),                         \
        INTEGER("partitions", REQUIRED, "The number of partitions."),                                        \
        INTEGER("replicas", REQUIRED, "The replication factor of the first partition.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, {0}};
static const struct field listed_fields[] = {SUMMARY_FIELDS, TOPIC_FIGURE_FIELDS, {0}};

static const struct field topic_fields[] = {
    SUMMARY_FIELDS,
    MAP("settings", OPTIONAL, "The values of all settings. They need the right describe-configs."),
    STRING("overridden", OPTIONAL | LIST, "The names of the settings that were set for this topic."),
    {0},
};

static const struct field partition_fields[] = {
    INTEGER("partition", REQUIRED, "The partition's number."),
    INTEGER("leader", REQUIRED, "The node that leads it, or 0."),
    INTEGER("replicas", REQUIRED | LIST, "The nodes that have a replica, with the preferred leader first."),
    INTEGER("in_sync", REQUIRED | LIST, "The replicas that are in sync."),
    INTEGER("adding", REQUIRED | LIST, "The replicas that a move is adding."),
    INTEGER("removing", REQUIRED | LIST, "The replicas that a move is removing."),
    BOOLEAN("pinned", REQUIRED, "True if an operator has placed it, so that balancing leaves it alone."),
    {0},
};

const struct field partition_page_fields[] = {PAGE_RESULT(partition_fields), {0}};

static json_t *summarize(const struct topic_meta *topic)
{
    return json_pack("{ss sb sI sI}", "name", topic->name, "internal", topic->internal, "partitions",
                     (json_int_t)topic->partition_count, "replicas",
                     (json_int_t)partition_target(&topic->partitions[0]).count);
}

static void add_topic(void *data, const struct topic_meta *topic)
{
    struct api_page *page = data;
    if (api_page_includes_name(page, topic->name))
        json_array_append_new(page->items, summarize(topic));
}

static void list_topics(struct api_call *call)
{
    if (!view_is_loaded(call->service)) {
        api_fail(call, ERR_LEADER_NOT_AVAILABLE, "the node has not loaded the cluster metadata yet");
        return;
    }
    struct api_page page = api_page_start(call);
    view_each_topic(call->session, add_topic, &page);
    if (api_boolean(call, "figures"))
        figures_respond_topics(call, &page);
    else
        api_respond_page(call, &page);
}

static void add_settings(json_t *result, const struct service *s, const struct topic_meta *topic)
{
    json_t *settings = json_object(), *overridden = json_array();
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    for (size_t i = 0; i < count; i++) {
        struct setting_view view = view_setting(s, topic, &keys[i]);
        json_object_set_new(settings, keys[i].name, value_of_text(setting_view_value(&view)));
        if (view.own != NULL)
            json_array_append_new(overridden, json_string(keys[i].name));
    }
    for (size_t i = 0; i < topic->settings.count; i++) {
        const char *name = topic->settings.names[i];
        if (label_key(name) == NULL)
            continue;
        json_object_set_new(settings, name, value_of_text(topic->settings.values[i]));
        json_array_append_new(overridden, value_of_text(name));
    }
    json_object_set_new(result, "settings", settings);
    json_object_set_new(result, "overridden", overridden);
}

static void get_topic(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_DESCRIBE);
    if (topic == NULL)
        return;
    json_t *result = summarize(topic);
    if (authorize_permits(call->session, ACL_DESCRIBE_CONFIGS, ACL_TOPIC, topic->name))
        add_settings(result, call->service, topic);
    api_respond(call, result);
}

static json_t *describe_partition(const struct service *s, const struct partition_meta *p)
{
    struct partition_view view;
    struct node_set adding = view_adding(s, p), removing = partition_removing(p);
    view_partition(s, p, &view);
    return json_pack("{sI sI so so so so sb}", "partition", (json_int_t)p->index, "leader",
                     (json_int_t)(view.leader_is_alive ? view.leader_id : 0), "replicas",
                     value_of_ids(p->replicas, p->replica_count), "in_sync",
                     value_of_ids(view.in_sync, view.in_sync_count), "adding",
                     value_of_ids(adding.ids, adding.count), "removing",
                     value_of_ids(removing.ids, removing.count), "pinned", p->is_pinned);
}

void api_respond_partitions(struct api_call *call, const struct topic_meta *topic)
{
    struct api_page page = api_page_start(call);
    for (uint32_t i = 0; i < topic->partition_count; i++)
        if (api_page_includes_next(&page))
            json_array_append_new(page.items, describe_partition(call->service, &topic->partitions[i]));
    api_respond_page(call, &page);
}

static void list_partitions(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_DESCRIBE);
    if (topic != NULL)
        api_respond_partitions(call, topic);
}

/* ---- changing ---- */

static const struct field create_fields[] = {
    STRING_IN("name", REQUIRED, 1, TOPIC_NAME_MAX, "Letters, digits, dots, underscores and hyphens."),
    INTEGER_IN("partitions", OPTIONAL, 1, INT32_MAX, "The number of partitions, if it is not the default."),
    INTEGER_IN("replicas", OPTIONAL, 1, INT16_MAX, "The replication factor, if it is not the default."),
    MAP("settings", OPTIONAL, "Settings with Kafka's names, such as retention.ms."),
    {0},
};

static const struct field alter_fields[] = {
    INTEGER_IN("partitions", OPTIONAL, 1, INT32_MAX, "The new, larger number of partitions."),
    MAP("settings", OPTIONAL, "The settings to change. A null value restores the default."),
    {0},
};

static struct topic_spec decode_spec(struct api_call *call, const char *topic)
{
    struct topic_spec spec = {.name = topic,
                              .partitions = (uint32_t)api_integer(call, "partitions", 0),
                              .replicas = (uint32_t)api_integer(call, "replicas", 0)};
    spec.config = api_settings(call, &spec.config_count);
    return spec;
}

static void on_created(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    if (status != 0)
        api_fail(call, status, req->message);
    else
        api_respond(call, json_pack("{ss sb sI sI}", "name", api_string(call, "name", NULL), "internal",
                                    false, "partitions", (json_int_t)req->partitions, "replicas",
                                    (json_int_t)req->replicas));
}

static void create_topic(struct api_call *call)
{
    const struct topic_spec spec = decode_spec(call, api_string(call, "name", NULL));
    admin_create_topic(call->session, api_admin_req(call), &spec, on_created);
}

static void alter_topic(struct api_call *call)
{
    const struct topic_spec spec = decode_spec(call, api_string(call, "topic", NULL));
    admin_alter_topic(call->session, api_admin_req(call), &spec, api_finish_admin);
}

static void delete_topic(struct api_call *call)
{
    admin_delete_topic(call->session, api_admin_req(call), api_string(call, "topic", NULL), api_finish_admin);
}

static const struct field topic_parameter[] = {TOPIC_PARAMETER, {0}};

const struct api_operation topic_operations[] = {
    {"listTopics", "GET", "/v1/topics", "List the topics, by name", "describe on each listed topic",
     .parameters = (const struct field[]){SEARCH_PARAMETER, FIGURES_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(listed_fields), {0}}, .run = list_topics},
    {"createTopic", "POST", "/v1/topics", "Create a topic, and wait for its leaders", "create on the topic",
     .body = create_fields, .result = summary_fields, .status = 201, .is_idempotent = true,
     .error_if_done = ERR_TOPIC_EXISTS, .run = create_topic},
    {"getTopic", "GET", "/v1/topics/{topic}", "Describe a topic and its settings", "describe on the topic",
     .parameters = topic_parameter, .result = topic_fields, .run = get_topic},
    {"alterTopic", "PATCH", "/v1/topics/{topic}", "Change settings and add partitions",
     "alter-configs on the topic for settings, and alter for partitions", .parameters = topic_parameter,
     .body = alter_fields, .run = alter_topic},
    {"deleteTopic", "DELETE", "/v1/topics/{topic}", "Delete a topic with its records", "delete on the topic",
     .parameters = topic_parameter, .error_if_done = ERR_UNKNOWN_TOPIC, .run = delete_topic},
    {"listPartitions", "GET", "/v1/topics/{topic}/partitions", "List the leaders, replicas and moves",
     "describe on the topic", .parameters = (const struct field[]){TOPIC_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = partition_page_fields, .run = list_partitions},
    {0},
};
