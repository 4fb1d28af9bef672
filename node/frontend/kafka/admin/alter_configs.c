/* Handles AlterConfigs, which replaces all settings of a topic or a group, or all cluster-wide defaults, and
 * IncrementalAlterConfigs, which changes only the listed ones. */
#include "node/frontend/kafka/admin/config_change.h"
#include "node/frontend/kafka/admin/config_view.h"
#include "node/frontend/kafka/admin/handlers.h"
#include "node/service/groups/share_settings.h"
#include <stdio.h>
#include <string.h>

/* Kafka's wire codes for the operations on a setting. */
enum config_operation { CONFIG_SET = 0, CONFIG_DELETE = 1, CONFIG_APPEND = 2, CONFIG_SUBTRACT = 3 };

/* These requests carry no timeout, so use one well below the 30 s after which clients give up. */
enum { ALTER_TIMEOUT_MS = 15000 };

/* Returns the array of results, which has one entry per resource, in request order. */
static struct kafka_alter_configs_response_resource *results_of(const struct admin_call *call)
{
    return call->context;
}

static struct admin_call *call_create(struct request *r, int32_t count)
{
    struct admin_call *call = admin_call_create(r, (size_t)count);
    if (call == NULL)
        return NULL;
    call->context = KAFKA_NEW(&r->arena, alter_configs_response_resource, call->count);
    if (call->context != NULL)
        return call;
    kafka_reject_too_large(r);
    return NULL;
}

static void name_result(struct admin_call *call, size_t index, int8_t type, struct kafka_string name)
{
    results_of(call)[index].resource_type = type;
    results_of(call)[index].resource_name = name;
}

static void set_resource(struct admin_call *call, size_t index, int8_t type, struct kafka_string name)
{
    struct admin_item *item = &call->items[index];
    name_result(call, index, type, name);
    if (type == CONFIG_RESOURCE_BROKER && kafka_string_is_empty(name)) {
        item->key = kafka_string_of("<defaults>"); /* No topic can have this name. */
        return;
    }
    if (type == CONFIG_RESOURCE_GROUP)
        return;
    if (type != CONFIG_RESOURCE_TOPIC) {
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST,
                     type == CONFIG_RESOURCE_BROKER
                         ? "a node's own settings are in its configuration file; to change a default for all "
                           "nodes, leave the broker's name empty (--entity-default)"
                         : "only topics, groups and the defaults of brokers can be altered");
        return;
    }
    admin_item_set_topic(item, name,
                         name.size > 0 ? KAFKA_ERR_INVALID_TOPIC_EXCEPTION : KAFKA_ERR_INVALID_REQUEST);
    if (item->error == KAFKA_ERR_NONE)
        (void)admin_item_find_topic(item, ACL_ALTER_CONFIGS);
}

static void fill_results(struct admin_call *call)
{
    for (size_t i = 0; i < call->count; i++) {
        results_of(call)[i].error_code = call->items[i].error;
        results_of(call)[i].error_message = kafka_string_of(call->items[i].message);
    }
}

/* Adds a change, and returns false if the item was rejected. A null value is rejected as a malformed request,
 * whereas CreateTopics reports it as an invalid setting. */
static bool add_change(struct config_change *c, struct kafka_string name,
                       enum topic_config_operation operation, struct kafka_string value)
{
    if (!kafka_string_is_null(value))
        return config_change_add(c, name, operation, value);
    admin_reject(c->item, KAFKA_ERR_INVALID_REQUEST, "a setting has a null value");
    return false;
}

/* Returns true if a setting is listed twice. The check is quadratic, so it is skipped for lists that the
 * cluster rejects as too long. */
static bool has_duplicates(const struct config_change *c)
{
    if (c->count > TOPIC_CONFIG_ENTRIES_MAX)
        return false;
    for (size_t i = 0; i < c->count; i++)
        for (size_t k = 0; k < i; k++)
            if (strcmp(c->entries[i].name, c->entries[k].name) == 0)
                return true;
    return false;
}

struct group_alteration {
    struct definition_req req;
    struct share_settings_change change;
    struct queue_setting settings[];
};

static void on_group_altered(struct definition_req *req, int status)
{
    struct admin_item *item = req->data;
    item->req.error = req->error;
    admin_item_done(&item->req, status);
}

static void alter_group(const struct config_change *c, struct kafka_string name, bool reset_others,
                        bool validate_only)
{
    struct admin_call *call = c->item->call;
    const char *group = kafka_request_text(call->request, name);
    struct group_alteration *a =
        arena_alloc(&call->request->arena, sizeof(*a) + c->count * sizeof(a->settings[0]));
    if (group == NULL || a == NULL) {
        admin_reject(c->item, KAFKA_ERR_INVALID_REQUEST,
                     "the group id contains a zero byte, or the request is too large");
        return;
    }
    for (size_t i = 0; i < c->count; i++) {
        if (c->entries[i].operation != TOPIC_CONFIG_SET) {
            admin_reject(c->item, KAFKA_ERR_INVALID_CONFIG, "no group setting is a list; use SET or DELETE");
            return;
        }
        a->settings[i] = (struct queue_setting){c->entries[i].name, c->entries[i].value};
    }
    a->req = (struct definition_req){.data = c->item};
    a->change = (struct share_settings_change){a->settings, c->count, reset_others, validate_only};
    share_settings_alter(&call->session, &a->req, group, &a->change, on_group_altered);
}

static void alter(const struct config_change *c, bool reset_others, bool validate_only)
{
    struct admin_item *item = c->item;
    if (has_duplicates(c)) {
        admin_reject(item, KAFKA_ERR_INVALID_REQUEST, "a setting is named more than once");
        return;
    }
    const struct kafka_alter_configs_response_resource *resource =
        &results_of(item->call)[item - item->call->items];
    if (resource->resource_type == CONFIG_RESOURCE_GROUP) {
        alter_group(c, resource->resource_name, reset_others, validate_only);
        return;
    }
    const struct topic_spec spec = {.name = item->name,
                                    .config = c->entries,
                                    .config_count = c->count,
                                    .reset_other_settings = reset_others};
    item->req.validate_only = validate_only;
    item->req.timeout_ms = ALTER_TIMEOUT_MS;
    if (item->name == NULL)
        admin_alter_defaults(&item->call->session, &item->req, c->entries, c->count, reset_others,
                             admin_item_done);
    else
        admin_alter_topic(&item->call->session, &item->req, &spec, admin_item_done);
}

/* ---- AlterConfigs ---- */

static void begin_replacing(struct admin_item *item, size_t index)
{
    struct request *r = item->call->request;
    const struct kafka_alter_configs_request *m = r->message;
    const struct kafka_alter_configs_request_resource *requested = &m->resources.items[index];
    struct config_change c;
    bool fits = config_change_init(&c, item, (size_t)requested->configs.count);
    for (int32_t i = 0; i < requested->configs.count && fits; i++)
        fits = add_change(&c, requested->configs.items[i].name, TOPIC_CONFIG_SET,
                          requested->configs.items[i].value);
    if (fits)
        alter(&c, true, m->validate_only);
}

static void respond_replaced(struct admin_call *call)
{
    struct kafka_alter_configs_response response = kafka_alter_configs_response_default;
    fill_results(call);
    response.responses.items = results_of(call);
    response.responses.count = (int32_t)call->count;
    kafka_respond(call->request, &response);
}

void kafka_alter_configs(struct request *r)
{
    const struct kafka_alter_configs_request *m = r->message;
    struct admin_call *call = call_create(r, m->resources.count);
    if (call == NULL)
        return;
    for (size_t i = 0; i < call->count; i++)
        set_resource(call, i, m->resources.items[i].resource_type, m->resources.items[i].resource_name);
    admin_reject_duplicates(call);
    admin_call_run(call, begin_replacing, respond_replaced);
}

/* ---- IncrementalAlterConfigs ---- */

/* kafka-reassign-partitions lists every replica of a large topic, which can exceed the limit on a value. Only
 * moves are throttled, so the wildcard has nearly the same effect. */
static struct kafka_string value_to_set(const struct kafka_incremental_alter_configs_request_config *c)
{
    bool is_long_list = c->value.size > TOPIC_CONFIG_VALUE_MAX &&
                        (kafka_string_is(c->name, "leader.replication.throttled.replicas") ||
                         kafka_string_is(c->name, "follower.replication.throttled.replicas"));
    for (int32_t i = 0; is_long_list && i < c->value.size; i++)
        is_long_list = memchr("0123456789:,", c->value.data[i], 12) != NULL;
    return is_long_list ? kafka_string_of("*") : c->value;
}

static bool change(struct config_change *c,
                   const struct kafka_incremental_alter_configs_request_config *requested)
{
    switch (requested->config_operation) {
    case CONFIG_SET:
        return add_change(c, requested->name, TOPIC_CONFIG_SET, value_to_set(requested));
    case CONFIG_APPEND:
        return add_change(c, requested->name, TOPIC_CONFIG_APPEND, requested->value);
    case CONFIG_SUBTRACT:
        return add_change(c, requested->name, TOPIC_CONFIG_SUBTRACT, requested->value);
    case CONFIG_DELETE:
        return config_change_reset(c, requested->name);
    default:
        admin_reject(c->item, KAFKA_ERR_INVALID_REQUEST,
                     "unknown operation, allowed: SET, DELETE, APPEND, SUBTRACT");
        return false;
    }
}

/* kafka-reassign-partitions sets these on each broker for --throttle, and deletes them for --verify and
 * --cancel. */
#define LOG_DIRS_RATE "replica.alter.log.dirs.io.max.bytes.per.second"

static bool is_throttle(struct kafka_string name)
{
    return kafka_string_is(name, "leader.replication.throttled.rate") ||
           kafka_string_is(name, "follower.replication.throttled.rate") ||
           kafka_string_is(name, LOG_DIRS_RATE);
}

static bool has_only_throttles(const struct kafka_incremental_alter_configs_request_resource *requested)
{
    bool result = requested->resource_type == CONFIG_RESOURCE_BROKER && requested->configs.count > 0 &&
                  !kafka_string_is_empty(requested->resource_name);
    for (int32_t i = 0; i < requested->configs.count && result; i++)
        result = is_throttle(requested->configs.items[i].name);
    return result;
}

/* Adds the change of a node's rate, under its name among the defaults. */
static bool change_throttle(struct config_change *c, struct kafka_string node,
                            struct kafka_incremental_alter_configs_request_config requested)
{
    enum { NAME_SIZE = 64, ID_DIGITS_MAX = 10 };
    if (kafka_string_is(requested.name, LOG_DIRS_RATE)) {
        if (requested.config_operation != CONFIG_DELETE)
            admin_reject(c->item, KAFKA_ERR_INVALID_CONFIG,
                         "a node has one data directory, so no replica moves between directories");
        return requested.config_operation == CONFIG_DELETE;
    }
    const char *id = kafka_request_text(c->item->call->request, node);
    char *name = arena_alloc(&c->item->call->request->arena, NAME_SIZE);
    if (id == NULL || name == NULL || strlen(id) > ID_DIGITS_MAX || id[strspn(id, "0123456789")] != '\0') {
        admin_reject(c->item, KAFKA_ERR_INVALID_REQUEST, "the name of a broker must be its id");
        return false;
    }
    (void)snprintf(name, NAME_SIZE, "node.%s.%.*s", id, (int)requested.name.size, requested.name.data);
    requested.name = kafka_string_of(name);
    return change(c, &requested);
}

static void begin_changing(struct admin_item *item, size_t index)
{
    const struct kafka_incremental_alter_configs_request *m = item->call->request->message;
    const struct kafka_incremental_alter_configs_request_resource *requested = &m->resources.items[index];
    const bool is_for_node = has_only_throttles(requested);
    struct config_change c;
    bool fits = config_change_init(&c, item, (size_t)requested->configs.count);
    for (int32_t i = 0; i < requested->configs.count && fits; i++)
        fits = is_for_node ? change_throttle(&c, requested->resource_name, requested->configs.items[i])
                           : change(&c, &requested->configs.items[i]);
    if (fits)
        alter(&c, false, m->validate_only);
}

static void respond_changed(struct admin_call *call)
{
    struct kafka_incremental_alter_configs_response response =
        kafka_incremental_alter_configs_response_default;
    fill_results(call);
    response.responses.items = results_of(call);
    response.responses.count = (int32_t)call->count;
    kafka_respond(call->request, &response);
}

void kafka_incremental_alter_configs(struct request *r)
{
    const struct kafka_incremental_alter_configs_request *m = r->message;
    struct admin_call *call = call_create(r, m->resources.count);
    if (call == NULL)
        return;
    for (size_t i = 0; i < call->count; i++) {
        const struct kafka_incremental_alter_configs_request_resource *requested = &m->resources.items[i];
        if (has_only_throttles(requested))
            name_result(call, i, requested->resource_type, requested->resource_name);
        else
            set_resource(call, i, requested->resource_type, requested->resource_name);
    }
    admin_reject_duplicates(call);
    admin_call_run(call, begin_changing, respond_changed);
}
