/* The routes of exchanges. */
#include "node/api/values.h"
#include "node/frontend/management/resources.h"
#include <stdio.h>

const char *management_exchange(const struct api_call *call)
{
    const char *name = api_string(call, "exchange", "");
    return strcmp(name, "amq.default") == 0 ? "" : name;
}

static json_t *describe(struct api_call *call, json_t *item)
{
    static const struct exchange_meta default_exchange = {.type = EXCHANGE_DIRECT};
    const char *vhost = management_text(item, "vhost"), *name = management_text(item, "name");
    const struct exchange_meta *e =
        name[0] != '\0' ? view_exchange(call->session, vhost, name) : &default_exchange;
    if (e == NULL)
        return NULL;
    json_t *object = json_pack("{ss ss ss sb sb sb s{so*}}", "name", name, "vhost", vhost, "type",
                               exchange_type_name(e->type), "durable", true, "auto_delete", e->auto_delete,
                               "internal", e->is_internal, "arguments", "alternate-exchange",
                               e->alternate != NULL ? value_of_text(e->alternate) : NULL);
    if (e->is_delayed)
        amqp_exchange_json_delay(object);
    if (e->declaration.size > 0)
        json_object_update_new(object, amqp_declaration_to_json(management_declaration(e->declaration)));
    if (e->policy != NULL)
        management_set_policies(object, e->policy, NULL);
    return object;
}

static void add_default_exchange(void *items, const char *vhost)
{
    json_array_append_new(items, json_pack("{ss so}", "name", "", "vhost", value_of_text(vhost)));
}

static void on_listed(struct api_call *call, json_t *items)
{
    static const struct management_kind kind = {.describe = describe};
    if (api_string(call, "vhost", NULL) != NULL)
        add_default_exchange(items, api_vhost(call));
    else
        view_each_vhost(call->session, add_default_exchange, items);
    management_respond_list(call, json_incref(items), &kind);
}

static void list_exchanges(struct api_call *call)
{
    management_list(call, "listExchanges", NULL, on_listed);
}

static void on_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    json_t *item = json_pack("{ss ss}", "vhost", api_vhost(call), "name", management_exchange(call));
    management_respond_item(call, describe(call, api_keep(call, item)));
}

static void get_exchange(struct api_call *call)
{
    exchange_find(call->session, api_definition_req(call), api_vhost(call), management_exchange(call),
                  on_found);
}

/* ---- declaring. putExchange takes no declaration, so this calls the service as the AMQP frontend does. ----
 */

struct declaring {
    struct amqp_exchange_plan plan;
    struct exchange_meta exchange;
};

static void on_declared(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    const struct declaring *d = call->state;
    struct bytes declaration = d->plan.declaration; /* The end of the call frees `d`. */
    const struct exchange_meta *e = view_exchange(call->session, api_vhost(call), d->exchange.name);
    if (status == ERR_DEFINITION_DIFFERS && e != NULL)
        management_fail_difference(req, "exchange", d->exchange.declaration, e->declaration);
    else if (!api_definition_failed(req, status))
        api_respond_with(call, req->created ? 201 : 204, NULL);
    bytes_close(&declaration);
}

static void put_exchange(struct api_call *call)
{
    struct declaring *d = call->state = api_allocate(call, sizeof(*d));
    struct amqp_argument_error error = {"type", "expected " EXCHANGE_TYPE_NAMES};
    const char *name = api_string(call, "exchange", "");
    if (!amqp_plan_exchange_json(&d->plan, management_declared(call), &error) ||
        exchange_type_parse(d->plan.type) == 0) {
        struct error failure;
        error_set(&failure, ERR_INVALID_ARGUMENT, "invalid arg '%s' for exchange '%s' in vhost '%s': %s",
                  error.name, name, api_vhost(call), error.reason);
        bytes_close(&d->plan.declaration);
        api_fail(call, failure.code, error_describe(&failure));
        return;
    }
    d->exchange = (struct exchange_meta){
        .vhost = api_vhost(call),
        .name = name,
        .type = exchange_type_parse(d->plan.type),
        .is_internal = api_boolean(call, "internal"),
        .auto_delete = api_boolean(call, "auto_delete"),
        .is_delayed = d->plan.is_delayed,
        .alternate = d->plan.has_alternate ? d->plan.alternate : NULL,
        .declaration = {d->plan.declaration.data, d->plan.declaration.size},
        .hash_header = d->plan.hash_header[0] != '\0' ? d->plan.hash_header : NULL,
        .hash_property = d->plan.hash_property[0] != '\0' ? d->plan.hash_property : NULL};
    exchange_declare(call->session, api_definition_req(call), &d->exchange, on_declared);
}

static void delete_exchange(struct api_call *call)
{
    json_t *arguments =
        json_pack("{ss ss}", "vhost", api_vhost(call), "exchange", api_string(call, "exchange", ""));
    management_copy(arguments, "if_unused", call->arguments, "if-unused");
    management_run(call, "deleteExchange", arguments, management_respond_done);
}

static const struct field list_parameters[] = {PATH_NAME("vhost"), LIST_PARAMETERS, {0}};
static const struct field parameters[] = {
    PATH_NAME("vhost"), PATH_NAME("exchange"), COLUMNS_PARAMETER, BOOLEAN("if-unused", OPTIONAL, ""), {0}};
static const struct field body[] = {
    BOOLEAN("internal", OPTIONAL, ""), BOOLEAN("auto_delete", OPTIONAL, ""), {0}};

const struct api_operation management_exchange_routes[] = {
    ROUTE("GET", "/exchanges", .parameters = list_parameters, .run = list_exchanges),
    ROUTE("GET", "/exchanges/{vhost}", .parameters = list_parameters, .run = list_exchanges),
    ROUTE("GET", "/exchanges/{vhost}/{exchange}", .parameters = parameters, .run = get_exchange),
    ROUTE("PUT", "/exchanges/{vhost}/{exchange}", .parameters = parameters, .body = body,
          .run = put_exchange),
    ROUTE("DELETE", "/exchanges/{vhost}/{exchange}", .parameters = parameters, .run = delete_exchange),
    {0},
};
