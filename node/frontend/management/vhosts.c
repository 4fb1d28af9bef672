/* The routes of virtual hosts. */
#include "node/api/definitions/rabbitmq.h"
#include "node/api/definitions/rabbitmq_translate.h"
#include "node/frontend/management/resources.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/definitions/vhost_settings.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

/* A virtual host runs wherever a node does. */
static json_t *describe_state(struct api_call *call)
{
    struct node_view *nodes = memory_alloc(view_max_nodes(call->service) * sizeof(*nodes));
    json_t *state = json_object();
    for (size_t i = 0, count = view_hosts(call->service, nodes); i < count; i++)
        json_object_set_new(state, json_string_value(api_keep(call, management_node_name(nodes[i].id))),
                            json_string(nodes[i].is_alive ? "running" : "nodedown"));
    free(nodes);
    return state;
}

static json_t *describe(struct api_call *call, json_t *item)
{
    const struct vhost_settings settings = vhost_settings(call->session, management_text(item, "name"));
    json_t *metadata = rabbitmq_vhost_metadata(&settings);
    json_t *object = json_pack("{ss sb so so}", "name", management_text(item, "name"), "tracing", false,
                               "cluster_state", describe_state(call), "metadata", metadata);
    json_object_update(object, metadata);
    return object;
}

static void on_listed(struct api_call *call, json_t *result)
{
    static const struct management_kind kind = {.describe = describe};
    management_respond_list(call, json_incref(json_object_get(result, "items")), &kind);
}

static void list_vhosts(struct api_call *call)
{
    management_run(call, "listVhosts", NULL, on_listed);
}

static void on_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (!api_definition_failed(req, status))
        management_respond_item(call,
                                describe(call, api_keep(call, json_pack("{ss}", "name", api_vhost(call)))));
}

static void get_vhost(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_found);
}

static json_t *vhost_argument(const struct api_call *call)
{
    return json_pack("{ss}", "vhost", api_vhost(call));
}

/* As in RabbitMQ, an omitted type stays, and an omitted description or list of tags is removed. */
static void put_vhost(struct api_call *call)
{
    const char *type = api_string(call, "default_queue_type", api_string(call, "defaultqueuetype", ""));
    bool has_type = type[0] != '\0' && strcmp(type, "undefined") != 0;
    const json_t *given = json_object_get(json_object_get(call->arguments, ARGUMENT_BODY), "tags");
    json_t *tags = api_keep(call, rabbitmq_join_tags(given));
    if (tags == NULL)
        api_fail(call, ERR_INVALID_ARGUMENT, "tags must be a text, or a list of texts");
    else if (api_boolean(call, "tracing"))
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "Flotilla has no firehose; omit tracing, and see flotilla trace");
    else
        management_run(call, "putVhost",
                       json_pack("{ss ss* ss sO}", "vhost", api_vhost(call), "default_queue_type",
                                 has_type ? type : NULL, "description", api_string(call, "description", ""),
                                 "tags", tags),
                       management_respond_put);
}

/* ---- deleting. RabbitMQ deletes the content too, and deleteVhost does not. ---- */

/* Returns the arguments that delete the items. The predefined exchanges end with their virtual host. */
static json_t *name_items(const json_t *items, const char *parameter)
{
    json_t *all = json_array();
    for (size_t i = 0; i < json_array_size(items); i++) {
        const json_t *item = json_array_get(items, i);
        const char *name = management_text(item, "name");
        if (strcmp(parameter, "exchange") != 0 || strncmp(name, "amq.", 4) != 0)
            json_array_append_new(
                all, json_pack("{ss ss}", "vhost", management_text(item, "vhost"), parameter, name));
    }
    return all;
}

static bool deletion_failed(struct api_call *call, const json_t *results)
{
    for (size_t i = 0; i < json_array_size(results); i++) {
        int error = management_error(json_array_get(results, i));
        if (error != ERR_UNKNOWN_QUEUE && error != ERR_UNKNOWN_EXCHANGE &&
            management_failed(call, json_array_get(results, i)))
            return true;
    }
    return false;
}

static void on_exchanges_deleted(struct api_call *call, json_t *results)
{
    if (!deletion_failed(call, results))
        management_run(call, "deleteVhost", vhost_argument(call), management_respond_done);
}

static void on_exchanges_listed(struct api_call *call, json_t *items)
{
    management_try_each(call, operation_by_id("deleteExchange"), name_items(items, "exchange"),
                        on_exchanges_deleted);
}

static void on_queues_deleted(struct api_call *call, json_t *results)
{
    if (!deletion_failed(call, results))
        management_list(call, "listExchanges", NULL, on_exchanges_listed);
}

static void on_queues_listed(struct api_call *call, json_t *items)
{
    for (size_t i = 0; i < json_array_size(items); i++) {
        const struct queue_meta *q = management_find_queue(call, json_array_get(items, i));
        if (q != NULL && q->owner.session_id != 0) {
            api_fail(call, ERR_IN_USE,
                     "the virtual host has exclusive queues; close their connections first");
            return;
        }
    }
    management_try_each(call, operation_by_id("deleteQueue"), name_items(items, "queue"), on_queues_deleted);
}

/* The first attempt has shown that the client may delete this virtual host. */
static void on_first_attempt(struct api_call *call, json_t *result)
{
    if (management_error(result) == ERR_IN_USE && strcmp(api_vhost(call), VHOST_DEFAULT) != 0)
        management_list(call, "listQueues", NULL, on_queues_listed);
    else if (!management_failed(call, result))
        management_respond_done(call, result);
}

static void delete_vhost(struct api_call *call)
{
    management_try(call, "deleteVhost", vhost_argument(call), on_first_attempt);
}

static const struct field parameters[] = {PATH_NAME("vhost"), COLUMNS_PARAMETER, {0}};
static const struct field body[] = {STRING("default_queue_type", OPTIONAL, ""),
                                    STRING("defaultqueuetype", OPTIONAL, ""),
                                    STRING("description", OPTIONAL, ""),
                                    BOOLEAN("tracing", OPTIONAL, ""),
                                    {0}};

const struct api_operation management_vhost_routes[] = {
    ROUTE("GET", "/vhosts", .parameters = FIELDS(LIST_PARAMETERS), .run = list_vhosts),
    ROUTE("GET", "/vhosts/{vhost}", .parameters = parameters, .run = get_vhost),
    ROUTE("PUT", "/vhosts/{vhost}", .parameters = parameters, .body = body, .run = put_vhost),
    ROUTE("DELETE", "/vhosts/{vhost}", .parameters = parameters, .run = delete_vhost),
    {0},
};
