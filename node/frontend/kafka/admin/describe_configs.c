/* Handles DescribeConfigs, which returns the settings of topics, groups and this node, and the defaults. */
#include "node/frontend/kafka/admin/config_view.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "node/frontend/kafka/metadata/release.h"
#include "node/service/admin/move_rate_view.h"
#include "node/service/groups/share_settings.h"
#include "proto/error.h"
#include "proto/label.h"
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BROKER_SETTINGS_MAX = 32, VALUE_SIZE = 1100, SYNONYMS_MAX = 3 };

/* Admin tools describe all topics in one request, and each topic takes about 4 KiB. */
enum { DESCRIBE_ARENA_BYTES = 64 * 1024 * 1024 };

/* A request may describe every topic, and this many other or repeated resources. */
enum { EXTRA_RESOURCES_MAX = 4096 };

/* The state for describing one resource. */
struct description {
    struct request *request;
    const struct kafka_describe_configs_request *message;
    const struct kafka_describe_configs_request_resource *requested;
    struct kafka_describe_configs_response_result *result;
    size_t resources_left;
    bool full; /* True once that limit or the arena's is reached. */
};

static bool is_wanted(const struct description *d, const char *name)
{
    const struct kafka_describe_configs_request_resource *requested = d->requested;
    bool wanted = requested->configuration_keys.count <= 0;
    for (int32_t i = 0; i < requested->configuration_keys.count && !wanted; i++)
        wanted = kafka_string_is(requested->configuration_keys.items[i], name);
    return wanted;
}

static void reject(struct description *d, int16_t error, const char *message)
{
    d->result->error_code = error;
    d->result->error_message = kafka_string_of(message);
}

static bool allocate_configs(struct description *d, size_t count)
{
    d->result->configs.items = KAFKA_NEW(&d->request->arena, describe_configs_response_config, count);
    d->full = d->result->configs.items == NULL || d->resources_left-- == 0;
    return !d->full;
}

static struct kafka_describe_configs_response_config *add(struct description *d, const char *name,
                                                          const char *value, enum config_type type,
                                                          enum config_source source)
{
    struct kafka_describe_configs_response_config *c = &d->result->configs.items[d->result->configs.count++];
    c->name = kafka_string_of(name);
    c->value = kafka_string_of(value);
    c->config_type = (int8_t)type;
    c->config_source = (int8_t)source;
    c->documentation = kafka_string_null();
    return c;
}

/* Adds a setting of the topic or, if that is NULL, a default. Its synonyms are all of its values in the order
 * of their precedence, and the first one applies. */
static void add_layered(struct description *d, const struct topic_meta *topic,
                        const struct topic_config_key *key, bool with_fallback)
{
    struct arena *arena = &d->request->arena;
    struct setting_view view = view_setting(d->request->server->service, topic, key);
    struct kafka_describe_configs_response_synonym layers[SYNONYMS_MAX];
    struct kafka_string broker_name = kafka_string_of(key->broker_name);
    /* A key without a built-in default falls back on a node setting. */
    const char *fallback =
        key->name != NULL ? key->default_value : arena_strndup(arena, view.fallback, strlen(view.fallback));
    int32_t count = 0;
    if (view.own != NULL)
        layers[count++] = (struct kafka_describe_configs_response_synonym){
            kafka_string_of(key->name), kafka_string_of(view.own), CONFIG_SOURCE_TOPIC};
    if (view.cluster != NULL)
        layers[count++] = (struct kafka_describe_configs_response_synonym){
            broker_name, kafka_string_of(view.cluster), CONFIG_SOURCE_CLUSTER};
    layers[count] = (struct kafka_describe_configs_response_synonym){
        broker_name, kafka_string_of(fallback),
        key->name != NULL ? CONFIG_SOURCE_DEFAULT : CONFIG_SOURCE_BROKER};
    count += with_fallback && key->broker_name != NULL;

    struct kafka_describe_configs_response_config *c =
        add(d, topic != NULL ? key->name : key->broker_name, layers[0].value.data, config_view_type(key),
            (enum config_source)layers[0].source);
    c->documentation = d->message->include_documentation ? kafka_string_of(key->help) : kafka_string_null();
    d->full = fallback == NULL;
    if (!d->message->include_synonyms || d->full)
        return;
    c->synonyms.items = KAFKA_NEW(arena, describe_configs_response_synonym, (size_t)count);
    d->full = c->synonyms.items == NULL;
    for (; !d->full && c->synonyms.count < count; c->synonyms.count++)
        c->synonyms.items[c->synonyms.count] = layers[c->synonyms.count];
}

/* ---- topics ---- */

static void describe_topic(struct description *d)
{
    const struct topic_meta *topic;
    int16_t denial =
        kafka_topic_by_name(d->request, ACL_DESCRIBE_CONFIGS, d->requested->resource_name, &topic);
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    if (denial != KAFKA_ERR_NONE) {
        reject(d, denial, error_text(ERR_TOPIC_DENIED));
        return;
    }
    if (topic == NULL) {
        reject(d, kafka_missing_topic(d->request, d->requested->resource_name), "there is no such topic");
        return;
    }
    if (!allocate_configs(d, count + topic->settings.count))
        return;
    for (size_t i = 0; i < count && !d->full; i++) {
        bool is_listed = topic_config_is_listed(&keys[i]) || topic_setting(topic, keys[i].name) != NULL;
        if (is_listed && is_wanted(d, keys[i].name))
            add_layered(d, topic, &keys[i], true);
    }
    for (size_t i = 0; i < topic->settings.count; i++) {
        const char *name = topic->settings.names[i];
        if (label_key(name) != NULL && is_wanted(d, name))
            add(d, name, topic->settings.values[i], CONFIG_TYPE_STRING, CONFIG_SOURCE_TOPIC);
    }
}

/* ---- groups ---- */

static void describe_group(struct description *d)
{
    struct share_setting_view views[SHARE_SETTINGS];
    const char *group = kafka_request_text(d->request, d->requested->resource_name);
    int status = share_settings_describe(request_session(d->request), group != NULL ? group : "", views);
    if (status != 0) {
        reject(d, kafka_error_from(status), error_text(status));
        return;
    }
    if (!allocate_configs(d, SHARE_SETTINGS))
        return;
    for (const struct share_setting_view *v = views; v < views + SHARE_SETTINGS; v++) {
        if (!is_wanted(d, v->name))
            continue;
        struct kafka_describe_configs_response_config *c =
            add(d, v->name, v->own != NULL ? v->own : v->default_value,
                v->is_number ? CONFIG_TYPE_INT : CONFIG_TYPE_STRING,
                v->own != NULL ? CONFIG_SOURCE_GROUP : CONFIG_SOURCE_DEFAULT);
        c->documentation = kafka_string_of(d->message->include_documentation ? v->help : NULL);
    }
}

/* ---- the node ---- */

__attribute__((format(printf, 4, 5))) static void add_setting(struct description *d, const char *name,
                                                              enum config_type type, const char *format, ...)
{
    char value[VALUE_SIZE];
    va_list arguments;
    if (d->full || !is_wanted(d, name))
        return;
    va_start(arguments, format);
    int size = vsnprintf(value, sizeof(value), format, arguments);
    va_end(arguments);
    size_t kept = (size_t)size < sizeof(value) ? (size_t)size : sizeof(value) - 1;
    const char *copy = arena_strndup(&d->request->arena, value, kept);
    d->full = copy == NULL;
    if (!d->full)
        add(d, name, copy, type, CONFIG_SOURCE_BROKER)->read_only = true;
}

/* Adds the throttles of moves that apply to the node, or for 0 their defaults. */
static void add_move_rates(struct description *d, uint32_t node_id)
{
    static const char *const names[] = {"leader.replication.throttled.rate",
                                        "follower.replication.throttled.rate"};
    const struct service *s = d->request->server->service;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]) && !d->full; i++) {
        const char *own = node_id != 0 ? view_move_rate(s, node_id, names[i]) : NULL;
        const char *value = own != NULL ? own : view_move_rate(s, 0, names[i]);
        if (value != NULL && is_wanted(d, names[i]))
            add(d, names[i], value, CONFIG_TYPE_LONG,
                own != NULL ? CONFIG_SOURCE_DYNAMIC_BROKER : CONFIG_SOURCE_CLUSTER);
    }
}

/* Lists the node settings that tools commonly read, under Kafka's names, and the defaults. The former are
 * read-only, because they come from the node's configuration. */
static void describe_node(struct description *d, const struct node_config *config)
{
    if (!allocate_configs(d, BROKER_SETTINGS_MAX + DEFAULTS_MAX))
        return;
    add_setting(d, "broker.id", CONFIG_TYPE_INT, "%" PRIu32, config->node_id);
    add_setting(d, "node.id", CONFIG_TYPE_INT, "%" PRIu32, config->node_id);
    const struct kafka_string rack = kafka_node_rack(d->request, config->node_id, config->rack);
    if (rack.size > 0)
        add_setting(d, "broker.rack", CONFIG_TYPE_STRING, "%.*s", rack.size, rack.data);
    char text[ADDRESS_TEXT_SIZE];
    struct node_address address = kafka_node_address(d->request, config->node_id);
    add_setting(d, "advertised.listeners", CONFIG_TYPE_LIST, "PLAINTEXT://%s",
                address_format(address.host, address.port, text));
    add_setting(d, "inter.broker.protocol.version", CONFIG_TYPE_STRING, KAFKA_RELEASE);
    add_setting(d, "log.dirs", CONFIG_TYPE_LIST, "%s", config->data_dir);
    add_setting(d, "delete.topic.enable", CONFIG_TYPE_BOOLEAN, "true");
    add_setting(d, "auto.leader.rebalance.enable", CONFIG_TYPE_BOOLEAN, "true");
    add_setting(d, "offsets.topic.num.partitions", CONFIG_TYPE_INT, "%" PRIu32, config->offsets_partitions);
    add_setting(d, "max.connections", CONFIG_TYPE_INT, "%" PRIu32, config->max_connections);
    for (const struct topic_config_key *key = NULL; !d->full && (key = defaults_next_key(key)) != NULL;)
        if (is_wanted(d, key->broker_name))
            add_layered(d, NULL, key, true);
    add_move_rates(d, config->node_id);
}

/* Lists the cluster-wide defaults that are set. */
static void describe_defaults(struct description *d)
{
    if (!allocate_configs(d, DEFAULTS_MAX))
        return;
    for (const struct topic_config_key *key = NULL; !d->full && (key = defaults_next_key(key)) != NULL;)
        if (is_wanted(d, key->broker_name) &&
            view_setting(d->request->server->service, NULL, key).cluster != NULL)
            add_layered(d, NULL, key, false);
    add_move_rates(d, 0);
}

/* Describes a broker resource. An empty name requests the cluster-wide defaults. */
static void describe_broker(struct description *d)
{
    char self[16];
    const struct node_config *config;
    int denial = view_node_config(request_session(d->request), &config);
    if (denial != 0) {
        reject(d, kafka_error_from(denial), error_text(denial));
        return;
    }
    (void)snprintf(self, sizeof(self), "%" PRIu32, config->node_id);
    if (kafka_string_is_empty(d->requested->resource_name))
        describe_defaults(d);
    else if (kafka_string_is(d->requested->resource_name, self))
        describe_node(d, config);
    else
        reject(d, KAFKA_ERR_INVALID_REQUEST,
               "a node describes only its own settings; send the request to that node");
}

static void describe(struct description *d)
{
    d->result->resource_type = d->requested->resource_type;
    d->result->resource_name = d->requested->resource_name;
    switch (d->requested->resource_type) {
    case CONFIG_RESOURCE_TOPIC:
        describe_topic(d);
        break;
    case CONFIG_RESOURCE_BROKER:
        describe_broker(d);
        break;
    case CONFIG_RESOURCE_GROUP:
        describe_group(d);
        break;
    case CONFIG_RESOURCE_BROKER_LOGGER:
    case CONFIG_RESOURCE_CLIENT_METRICS:
        break; /* The list of settings is empty. */
    default:
        reject(d, KAFKA_ERR_INVALID_REQUEST, "only topics, groups and brokers have settings");
    }
}

void kafka_describe_configs(struct request *r)
{
    const struct kafka_describe_configs_request *m = r->message;
    struct kafka_describe_configs_response response = kafka_describe_configs_response_default;
    struct description d = {.request = r,
                            .message = m,
                            .resources_left = view_max_topics(r->server->service) + EXTRA_RESOURCES_MAX};
    arena_set_limit(&r->arena, DESCRIBE_ARENA_BYTES);
    response.results.items =
        KAFKA_NEW(&r->arena, describe_configs_response_result, (size_t)m->resources.count);
    response.results.count = m->resources.count;
    d.full = response.results.items == NULL;
    for (int32_t i = 0; i < m->resources.count && !d.full; i++) {
        d.requested = &m->resources.items[i];
        d.result = &response.results.items[i];
        describe(&d);
    }
    if (d.full)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &response);
}
