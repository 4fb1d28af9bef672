/* Lists the operations; see operations.h. */
#include "node/api/operations.h"
#include "proto/util/nearest.h"
#include <stdio.h>
#include <string.h>

static const struct {
    const char *title;
    const struct api_operation *operations;
} sections[] = {
    {"Cluster", cluster_operations},
    {"Topics", topic_operations},
    {"Records", record_operations},
    {"Records", subject_operations},
    {"Queues", queue_operations},
    {"Queues", consumer_operations},
    {"Exchanges", exchange_operations},
    {"Policies", policy_operations},
    {"Queues", preview_operations},
    {"Messages", message_operations},
    {"Receiving", lease_operations},
    {"Offsets", offset_operations},
    {"Groups", group_operations},
    {"Transactions", transaction_operations},
    {"Schemas", schema_operations},
    {"Definitions", definition_operations},
    {"Users", user_operations},
    {"ACLs", acl_operations},
    {"ACLs", permission_operations},
    {"Roles", role_operations},
    {"Quotas", quota_operations},
    {"Maintenance", maintenance_operations},
    {"Placement", placement_operations},
    {"Placement", map_operations},
    {"Backup", backup_operations},
    {"Balance", balance_operations},
    {"Maintenance", loss_operations},
    {"Records", search_operations},
    {"Messages", scan_operations},
    {"Records", follow_operations},
    {"Flows", flow_operations},
    {"Flows", route_operations},
    {"Monitoring", monitor_operations},
    {"Monitoring", limit_operations},
    {"Monitoring", diagnostic_operations},
    {"Monitoring", history_operations},
    {"Requests", request_operations},
    {"Traces", trace_operations},
    {"Operations", catalog_operations},
    {"Messages", redrive_operations},
    {"Backup", clone_operations},
    {"Backup", restore_operations},
};

const struct api_operation *operation_at(size_t index, const char **section)
{
    for (size_t i = 0; i < sizeof(sections) / sizeof(sections[0]); i++) {
        if (section != NULL)
            *section = sections[i].title;
        for (const struct api_operation *o = sections[i].operations; o->id != NULL; o++)
            if (index-- == 0)
                return o;
    }
    return NULL;
}

const struct api_operation *operation_by_id(const char *id)
{
    static const struct api_operation *const internal[] = {
        status_report_operations,  leader_operations,       search_leader_operations,
        figure_leader_operations,  group_leader_operations, consumer_node_operations,
        reader_node_operations,    channel_node_operations, limit_node_operations,
        diagnostic_core_operations};
    const struct api_operation *o;
    for (size_t i = 0; i < sizeof(internal) / sizeof(internal[0]); i++)
        for (o = internal[i]; o->id != NULL; o++)
            if (strcmp(o->id, id) == 0)
                return o;
    for (size_t i = 0; (o = operation_at(i, NULL)) != NULL && strcmp(o->id, id) != 0; i++)
        ;
    return o;
}

unsigned operation_status(const struct api_operation *operation)
{
    return operation->status != 0 ? operation->status : operation->result != NULL ? 200 : 204;
}

bool operation_has_in_path(const struct api_operation *operation, const char *parameter)
{
    char segment[64];
    snprintf(segment, sizeof(segment), "{%s}", parameter);
    return strstr(operation->path, segment) != NULL;
}

bool operation_is_read(const struct api_operation *operation)
{
    return strcmp(operation->method, "GET") == 0 || operation->is_read;
}

bool operation_may_repeat(const struct api_operation *operation)
{
    return strcmp(operation->method, "POST") != 0 || operation->is_idempotent || operation->is_read;
}

const struct api_operation *operation_for_client(const char *id, struct error *reason)
{
    const struct api_operation *o = operation_by_id(id);
    if (o != NULL && o->path != NULL)
        return o;
    const char *ids[512];
    size_t count = 0;
    for (; count < sizeof(ids) / sizeof(ids[0]) && (o = operation_at(count, NULL)) != NULL; count++)
        ids[count] = o->id;
    const char *nearest = strlen(id) < 64 ? nearest_name(id, ids, count) : NULL;
    (void)error_set(reason, ERR_NOT_FOUND, "this node has no operation \"%.64s\"; %s%s%s", id,
                    nearest != NULL ? "did you mean " : "listOperations lists them",
                    nearest != NULL ? nearest : "", nearest != NULL ? "?" : "");
    return NULL;
}

bool operation_accepts(const struct api_operation *operation, json_t *arguments, struct error *reason)
{
    error_set(reason, ERR_INVALID_ARGUMENT, "the arguments must be a JSON object");
    const char *name;
    json_t *value, *parameters = json_object(), *body = json_object();
    json_object_foreach (arguments, name, value) {
        bool is_key = operation->takes_idempotency_key && strcmp(name, ARGUMENT_IDEMPOTENCY_KEY) == 0;
        if (!is_key || json_string_length(value) == 0 || json_string_length(value) > IDEMPOTENCY_KEY_MAX)
            json_object_set(schema_find(operation->parameters, name) != NULL ? parameters : body, name,
                            value);
    }
    bool is_valid = json_is_object(arguments) && schema_check(operation->parameters, parameters, reason) &&
                    schema_check(operation->body, body, reason);
    json_decref(parameters);
    json_decref(body);
    return is_valid;
}

bool operation_describes(const struct api_operation *operation, json_t *result, struct error *reason)
{
    if (!operation->is_stream)
        return (operation->result == NULL && result == NULL) ||
               schema_check_result(operation->result, result, reason);
    const json_t *events = json_object_get(result, "events");
    for (size_t i = 0; i < json_array_size(events); i++)
        if (!schema_check_result(operation->result, json_object_get(json_array_get(events, i), "data"),
                                 reason))
            return false;
    return true;
}
