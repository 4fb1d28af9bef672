/* The operations that list, describe, create, change and delete topics. */
#include "node/api/operations/topics.h"
#include "node/api/management.h"
#include "node/api/operations/admin.h"
#include "node/api/operations/figures.h"
#include "node/api/operations/offsets.h"
#include "node/api/operations/routes.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/service/topic_figures.h"
#include "node/service/visible_owner.h"
#include "node/session/authorize.h"
#include "proto/kafka/migration.h"
#include "proto/label.h"
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void on_events_topic_created(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    if (status != 0)
        api_fail_from(call, status, req->error);
    else
        call->operation->run(call);
}

static void fail_unknown_topic(struct api_call *call)
{
    api_fail_format(call, ERR_UNKNOWN_TOPIC, "there is no topic %s", api_string(call, "topic", NULL));
}

static void on_caught_up(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    const char *name = api_string(call, "topic", NULL);
    if (status != 0)
        api_fail_from(call, ERR_LEADER_NOT_AVAILABLE, req->error);
    else if (view_visible_topic(call->session, name, strlen(name)) != NULL)
        call->operation->run(call);
    else
        fail_unknown_topic(call);
}

/* Clients do not repeat a call after ERR_UNKNOWN_TOPIC, and another node may just have created the topic. A
 * node that is not the controller therefore catches up before it reports that error. */
const struct topic_meta *api_find_topic(struct api_call *call, enum acl_operation operation)
{
    const char *name = api_string(call, "topic", NULL);
    const struct topic_meta *topic;
    int rv = view_topic_by_name(call->session, operation, name, strlen(name), &topic);
    if (rv == 0 && topic == NULL)
        rv = view_missing_error(call->service, ERR_UNKNOWN_TOPIC);
    if (rv != ERR_TOPIC_DENIED && admin_must_create_events_topic(call->service, name))
        admin_create_events_topic(call->session, api_admin_req(call), on_events_topic_created);
    else if (rv == ERR_UNKNOWN_TOPIC && view_controller(call->service) != call->service->config->node_id)
        admin_catch_up(call->session, api_admin_req(call), on_caught_up);
    else if (rv == ERR_UNKNOWN_TOPIC)
        fail_unknown_topic(call);
    else if (topic == NULL)
        api_fail(call, rv, NULL);
    return topic;
}

/* ---- reading ---- */

static const struct field migration_fields[] = {
    STRING("state", REQUIRED, "copying, while other producers are rejected, or complete."),
    STRING("source", OPTIONAL, "The id of the source cluster."),
    INTEGER("end_offsets", OPTIONAL, "The sum of the end offsets at the cutover."),
    NAMED("TopicMigration"),
};

#define SUMMARY_FIELDS                                                                                       \
    STRING("name", REQUIRED, "The topic's name."),                                                           \
        STRING("id", REQUIRED, "32 hexadecimal digits. A later topic with the same name has another id."),   \
        BOOLEAN("internal", REQUIRED, "True if the cluster itself uses the topic."), MANAGEMENT_FIELDS,      \
        STRING("owner", OPTIONAL, "The user whose storage quota applies, unless anonymous or hidden."),      \
        OBJECT("migration", OPTIONAL, migration_fields, "Set if a migration has created the topic."),        \
        INTEGER("partitions", REQUIRED, "The number of partitions."),                                        \
        INTEGER("replicas", REQUIRED, "The replication factor of the first partition."),                     \
        INTEGER("declared_replicas", OPTIONAL,                                                               \
                "Set if that partition has a spare replica beyond this number.")

static const struct field summary_fields[] = {SUMMARY_FIELDS, {0}};
static const struct field listed_fields[] = {
    SUMMARY_FIELDS,
    INTEGER("leaderless", REQUIRED, "Partitions without a leader."),
    INTEGER("under_replicated", REQUIRED, "Partitions with a leader, and a replica that is not in sync."),
    INTEGER("moving", REQUIRED, "Partitions whose replicas are moving."),
    TOPIC_FIGURE_FIELDS,
    NAMED("TopicSummary"),
};

#define REPLICA_FIELDS                                                                                       \
    INTEGER("leader", REQUIRED, "The node that leads it, or 0."),                                            \
        INTEGER("leader_epoch", REQUIRED, "Grows with each new leader."),                                    \
        INTEGER("replicas", REQUIRED | LIST,                                                                 \
                "The nodes that have a replica, with the preferred leader first."),                          \
        INTEGER("cores", OPTIONAL | LIST,                                                                    \
                "The core of each of the replicas on its node, unless all are 0."),                          \
        INTEGER("in_sync", REQUIRED | LIST, "The replicas that are in sync."),                               \
        INTEGER("adding", REQUIRED | LIST, "The replicas that a move is adding."),                           \
        INTEGER("removing", REQUIRED | LIST, "The replicas that a move is removing."),                       \
        BOOLEAN("pinned", REQUIRED, "True if an operator has placed it, so that balancing leaves it alone.")

static const struct field partition_fields[] = {INTEGER("partition", REQUIRED, "The partition's number."),
                                                REPLICA_FIELDS, NAMED("Partition")};
static const struct field detail_fields[] = {OFFSET_ROW_FIELDS, REMOTE_ROW_FIELDS, REPLICA_FIELDS,
                                             PARTITION_FIGURE_FIELDS, NAMED("PartitionDetails")};

static const struct field topic_fields[] = {
    SUMMARY_FIELDS,
    MAP("settings", OPTIONAL, "The values of all settings. They need the right describe-configs."),
    STRING("overridden", OPTIONAL | LIST, "The names of the settings that were set for this topic."),
    STRING("inherited", OPTIONAL | LIST, "The names of those whose value is a cluster-wide default."),
    STRING("unused", OPTIONAL | LIST,
           "The names of those that are not set, and exist only for Kafka's tools."),
    OBJECT("partition_details", OPTIONAL | LIST, detail_fields, "All partitions, if figures is true."),
    OBJECT("receivers", OPTIONAL, route_list_fields,
           "The groups, and then all routes that can carry its records on, if figures is true."),
    NAMED("Topic"),
};

const struct field partition_page_fields[] = {PAGE_RESULT(partition_fields), NAMED("PartitionPage")};

static json_t *create_summary(const char *name, const uint8_t id[TOPIC_ID_SIZE], bool is_internal,
                              uint32_t partitions, uint32_t replicas)
{
    char digits[2 * TOPIC_ID_SIZE + 1];
    return json_pack("{ss ss sb sI sI}", "name", name, "id",
                     sodium_bin2hex(digits, sizeof(digits), id, TOPIC_ID_SIZE), "internal", is_internal,
                     "partitions", (json_int_t)partitions, "replicas", (json_int_t)replicas);
}

static void add_migration(json_t *summary, const struct topic_meta *topic)
{
    const char *source = topic_setting(topic, MIGRATION_SOURCE), *end = topic_setting(topic, MIGRATION_END);
    if (source == NULL && !topic->config.is_migrating)
        return;
    json_object_set_new(summary, "migration",
                        json_pack("{ss so* so*}", "state",
                                  topic->config.is_migrating ? "copying" : "complete", "source",
                                  source != NULL ? value_of_text(source) : NULL, "end_offsets",
                                  end != NULL ? json_integer(strtoll(end, NULL, 10)) : NULL));
}

static json_t *summarize(const struct session *session, const struct topic_meta *topic)
{
    json_t *summary = create_summary(topic->name, topic->id, topic->internal, topic->partition_count,
                                     partition_target(&topic->partitions[0]).count);
    if (partition_has_spare(&topic->partitions[0]))
        json_object_set_new(summary, "declared_replicas",
                            json_integer(partition_declared_factor(&topic->partitions[0])));
    /* The rest needs the same right as the settings. */
    api_set_management(summary, &(struct management){.manager = topic->management.manager});
    if (view_visible_owner(session, ACL_TOPIC, topic->name, topic->owner) != NULL)
        json_object_set_new(summary, "owner", value_of_text(topic->owner));
    add_migration(summary, topic);
    return summary;
}

static void add_topic(void *data, const struct topic_meta *topic)
{
    struct api_call *call = data;
    struct api_page *page = call->state;
    if ((topic->internal && api_boolean(call, "hide_internal")) || !api_page_includes_name(page, topic->name))
        return;
    json_t *item = summarize(call->session, topic);
    struct topic_health health = view_topic_health(call->service, topic);
    row_set_integer(item, "leaderless", health.leaderless);
    row_set_integer(item, "under_replicated", health.under_replicated);
    row_set_integer(item, "moving", health.moving);
    json_array_append_new(page->items, item);
}

static void list_topics(struct api_call *call)
{
    if (!view_is_loaded(call->service)) {
        api_fail(call, ERR_LEADER_NOT_AVAILABLE, "the node has not loaded the cluster metadata yet");
        return;
    }
    struct api_page page = api_page_start(call);
    call->state = &page;
    view_each_topic(call->session, add_topic, call);
    if (api_boolean(call, "figures"))
        figures_respond_topics(call, &page);
    else
        api_respond_page(call, &page);
}

static void add_settings(json_t *result, const struct service *s, const struct topic_meta *topic)
{
    json_t *settings = json_object(), *overridden = json_array(), *inherited = json_array(),
           *unused = json_array();
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    for (size_t i = 0; i < count; i++) {
        struct setting_view view = view_setting(s, topic, &keys[i]);
        json_object_set_new(settings, keys[i].name, value_of_text(setting_view_value(&view)));
        if (view.own != NULL)
            json_array_append_new(overridden, json_string(keys[i].name));
        else if (view.cluster != NULL)
            json_array_append_new(inherited, json_string(keys[i].name));
        else if (keys[i].support != TOPIC_CONFIG_SUPPORTED || keys[i].field_size == 0)
            json_array_append_new(unused, json_string(keys[i].name));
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
    json_object_set_new(result, "inherited", inherited);
    json_object_set_new(result, "unused", unused);
    api_set_management(result, &topic->management);
}

/* Lists the hosts of the replicas in `changing`, except those on which the replica only changes its core. */
static json_t *describe_change(const struct partition_meta *p, const struct node_set *changing)
{
    json_t *hosts = json_array();
    for (unsigned i = 0; i < changing->count; i++) {
        bool stays = false;
        for (unsigned k = 0; k < p->replica_count; k++)
            stays |= p->replicas[k] != changing->ids[i] && nodes_share_host(p->replicas[k], changing->ids[i]);
        if (!stays)
            json_array_append_new(hosts, json_integer(host_of_node(changing->ids[i])));
    }
    return hosts;
}

/* Returns NULL if all replicas are on core 0. */
static json_t *describe_cores(const struct partition_meta *p)
{
    json_t *cores = json_array();
    bool is_needed = false;
    for (unsigned i = 0; i < p->replica_count; i++) {
        unsigned first = 0;
        while (!nodes_share_host(p->replicas[first], p->replicas[i]))
            first++;
        if (first == i)
            json_array_append_new(cores, json_integer(core_of_node(p->replicas[i])));
        is_needed |= first == i && core_of_node(p->replicas[i]) != 0;
    }
    if (is_needed)
        return cores;
    json_decref(cores);
    return NULL;
}

static json_t *describe_partition(const struct service *s, const struct partition_meta *p)
{
    struct partition_view view;
    struct node_set adding = view_adding(s, p), removing = partition_removing(p);
    view_partition(s, p, &view);
    return json_pack("{sI sI si so so* so so so sb}", "partition", (json_int_t)p->index, "leader",
                     (json_int_t)(view.leader_is_alive ? host_of_node(view.leader_id) : 0), "leader_epoch",
                     (int)view.leader_epoch, "replicas", value_of_ids(p->replicas, p->replica_count), "cores",
                     describe_cores(p), "in_sync", value_of_ids(view.in_sync, view.in_sync_count), "adding",
                     describe_change(p, &adding), "removing", describe_change(p, &removing), "pinned",
                     p->is_pinned);
}

/* The leaders and the coordinators are asked concurrently. */
struct description {
    json_t *result;
    unsigned pending;
};

static void on_measured(struct api_call *call, json_t *rows)
{
    struct description *d = call->state;
    (void)rows;
    if (--d->pending == 0)
        api_respond(call, d->result);
}

static void on_groups_listed(struct api_call *call, json_t *rows)
{
    routes_add_groups(call, json_object_get(((struct description *)call->state)->result, "receivers"), rows);
    on_measured(call, rows);
}

/* The partitions are not paged, because a frozen leader would delay each page. */
static void get_topic(struct api_call *call)
{
    const struct topic_meta *topic = api_find_topic(call, ACL_DESCRIBE);
    if (topic == NULL)
        return;
    json_t *result = summarize(call->session, topic);
    if (authorize_permits(call->session, ACL_DESCRIBE_CONFIGS, ACL_TOPIC, topic->name))
        add_settings(result, call->service, topic);
    if (!api_boolean(call, "figures")) {
        api_respond(call, result);
        return;
    }
    json_t *rows = json_array();
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        json_t *row = describe_partition(call->service, &topic->partitions[i]);
        json_object_set(row, "topic", json_object_get(result, "name"));
        json_array_append_new(rows, row);
    }
    json_object_set_new(result, "partition_details", rows);
    json_t *receivers = routes_create_list();
    json_object_set_new(result, "receivers", receivers);
    struct description *d = call->state = api_allocate(call, sizeof(*d));
    *d = (struct description){result, .pending = 2};
    routes_add_from_topic(call, receivers, topic, on_groups_listed);
    figures_gather_partitions(call, rows, on_measured);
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

static const struct field assignment_fields[] = {
    INTEGER_IN("replicas", REQUIRED | LIST, 0, UINT32_MAX, "The nodes, with the preferred leader first."),
    NAMED("ReplicaAssignment")};

static const struct field create_fields[] = {
    STRING_IN("name", REQUIRED, 1, TOPIC_NAME_MAX, "Letters, digits, dots, underscores and hyphens."),
    INTEGER_IN("partitions", OPTIONAL, 1, INT32_MAX, "The number of partitions, if it is not the default."),
    INTEGER_IN("replicas", OPTIONAL, 1, INT16_MAX,
               "The replication factor, if it is not the default. 2 becomes 3 where the cluster allows."),
    OBJECT("assignment", OPTIONAL | LIST, assignment_fields,
           "Pins each partition to nodes. It replaces partitions and replicas."),
    MAP("settings", OPTIONAL, "Settings with Kafka's names, such as retention.ms."),
    MANAGEMENT_FIELDS,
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

static void decode_assignment(struct api_call *call, struct topic_spec *spec)
{
    const json_t *assignment = json_object_get(call->arguments, "assignment");
    struct replica_list *lists = api_allocate(call, json_array_size(assignment) * sizeof(*lists));
    for (size_t i = 0; i < json_array_size(assignment); i++) {
        const json_t *replicas = json_object_get(json_array_get(assignment, i), "replicas");
        uint32_t *ids = api_allocate(call, json_array_size(replicas) * sizeof(*ids));
        for (size_t k = 0; k < json_array_size(replicas); k++)
            ids[k] = (uint32_t)json_integer_value(json_array_get(replicas, k));
        lists[i] = (struct replica_list){.ids = ids, .count = json_array_size(replicas)};
    }
    spec->assignment = lists;
    spec->assignment_count = json_array_size(assignment);
}

static void on_created(struct admin_req *req, int status)
{
    struct api_call *call = req->data;
    if (status != 0)
        api_fail_from(call, status, req->error);
    else
        api_respond(call, create_summary(api_string(call, "name", NULL), req->topic_id, false,
                                         req->partitions, req->replicas));
}

static void create_topic(struct api_call *call)
{
    struct topic_spec spec = decode_spec(call, api_string(call, "name", NULL));
    decode_assignment(call, &spec);
    if (spec.assignment_count > 0 && (spec.partitions != 0 || spec.replicas != 0))
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "assignment determines partitions and replicas; leave those out");
    else if (api_management(call, &spec.management))
        admin_create_topic(call->session, api_admin_req(call), &spec, on_created);
}

static void alter_topic(struct api_call *call)
{
    struct topic_spec spec = decode_spec(call, api_string(call, "topic", NULL));
    admin_alter_topic(call->session, api_admin_req(call), &spec, api_finish_admin);
}

static void delete_topic(struct api_call *call)
{
    struct admin_req *req = api_admin_req(call);
    req->conditions = (api_boolean(call, "if_unused") ? IF_UNUSED : 0u) |
                      (api_boolean(call, "if_empty") ? IF_EMPTY : 0u) |
                      (api_boolean(call, "discard_messages") ? 0u : IF_QUEUES_EMPTY);
    admin_delete_topic(call->session, req, api_string(call, "topic", NULL), api_finish_admin);
}

static const struct field topic_parameter[] = {TOPIC_PARAMETER, {0}};
static const struct field delete_parameters[] = {
    TOPIC_PARAMETER,
    BOOLEAN("if_unused", OPTIONAL, "Fail if a queue is attached, instead of deleting it too."),
    BOOLEAN("if_empty", OPTIONAL, "Fail if the topic has records."),
    BOOLEAN("discard_messages", OPTIONAL,
            "Delete the topic even if its queues hold messages, or cannot count them."),
    {0}};
static const struct field list_parameters[] = {
    SEARCH_PARAMETER,
    BOOLEAN("hide_internal", OPTIONAL, "Omit the topics that the cluster itself uses."),
    FIGURES_PARAMETER,
    PAGE_PARAMETERS,
    {0}};

const struct api_operation topic_operations[] = {
    {"listTopics", "GET", "/v1/topics", "List the topics, by name", "describe on each listed topic",
     .parameters = list_parameters, .result = (const struct field[]){PAGE_RESULT(listed_fields), {0}},
     .run = list_topics},
    {"createTopic", "POST", "/v1/topics", "Create a topic, and wait for its leaders", "create on the topic",
     .body = create_fields, .result = summary_fields, .status = 201, .is_idempotent = true,
     .error_if_done = ERR_TOPIC_EXISTS, .run = create_topic},
    {"getTopic", "GET", "/v1/topics/{topic}", "Describe a topic and its settings", "describe on the topic",
     .parameters = (const struct field[]){TOPIC_PARAMETER, FIGURES_PARAMETER, {0}}, .result = topic_fields,
     .run = get_topic},
    {"alterTopic", "PATCH", "/v1/topics/{topic}", "Change settings and add partitions",
     "alter-configs on the topic for settings, and alter for partitions", .parameters = topic_parameter,
     .body = alter_fields, .run = alter_topic},
    {"deleteTopic", "DELETE", "/v1/topics/{topic}", "Delete a topic with its records", "delete on the topic",
     .parameters = delete_parameters, .error_if_done = ERR_UNKNOWN_TOPIC, .run = delete_topic},
    {"listPartitions", "GET", "/v1/topics/{topic}/partitions", "List the leaders, replicas and moves",
     "describe on the topic", .parameters = (const struct field[]){TOPIC_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = partition_page_fields, .run = list_partitions},
    {0},
};
