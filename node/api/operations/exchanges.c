/* The operations on exchanges and their bindings. */
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include <string.h>

const struct field exchange_parameters[] = {EXCHANGE_PARAMETER, VHOST_PARAMETER, {0}};

/* ---- exchanges ---- */

#define DEFINITION_FIELDS                                                                                    \
    STRING("type", REQUIRED, EXCHANGE_TYPE_NAMES "."),                                                       \
        BOOLEAN("internal", OPTIONAL, "If true, clients cannot publish to it."),                             \
        BOOLEAN("auto_delete", OPTIONAL, "If true, it is deleted with its last binding."),                   \
        STRING_IN("alternate", OPTIONAL, 1, QUEUE_NAME_MAX,                                                  \
                  "The exchange for messages that match no binding.")

static const struct field exchange_fields[] = {
    STRING("name", REQUIRED, "The exchange's name."), DEFINITION_FIELDS, {0}};

static void add_exchange(void *data, const struct exchange_meta *e)
{
    struct api_page *page = data;
    if (api_page_includes_name(page, e->name))
        json_array_append_new(page->items,
                              json_pack("{so ss sb sb so*}", "name", value_of_text(e->name), "type",
                                        exchange_type_name(e->type), "internal", e->is_internal,
                                        "auto_delete", e->auto_delete, "alternate",
                                        e->alternate ? value_of_text(e->alternate) : NULL));
}

static void on_exchanges_current(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct api_page page = api_page_start(call);
    view_each_exchange(call->session, api_vhost(call), add_exchange, &page);
    api_respond_page(call, &page);
}

static void list_exchanges(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_exchanges_current);
}

static void put_exchange(struct api_call *call)
{
    struct exchange_meta *e = api_allocate(call, sizeof(*e));
    *e = (struct exchange_meta){.vhost = api_vhost(call),
                                .name = api_string(call, "exchange", NULL),
                                .type = exchange_type_parse(api_string(call, "type", NULL)),
                                .is_internal = api_boolean(call, "internal"),
                                .auto_delete = api_boolean(call, "auto_delete"),
                                .alternate = api_string(call, "alternate", NULL)};
    if (e->type == 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "type must be " EXCHANGE_TYPE_NAMES);
    else
        exchange_declare(call->session, api_definition_req(call), e, api_finish_definition);
}

static void delete_exchange(struct api_call *call)
{
    exchange_delete(call->session, api_definition_req(call), api_vhost(call),
                    api_string(call, "exchange", NULL), api_boolean(call, "if_unused"),
                    api_finish_definition);
}

/* ---- bindings ---- */

#define BINDING_FIELDS                                                                                       \
    STRING_IN("destination", REQUIRED, 1, QUEUE_NAME_MAX,                                                    \
              "The queue or exchange that receives the messages."),                                          \
        BOOLEAN("to_exchange", OPTIONAL, "True if the destination is an exchange."),                         \
        STRING_IN("routing_key", OPTIONAL, 0, QUEUE_NAME_MAX, "The routing key or pattern to match."),       \
        MAP("arguments", OPTIONAL,                                                                           \
            "The headers to match, and x-match. A null value matches any value. For "                        \
            "x-jms-topic: " BINDING_SELECTOR ".")

static const struct field binding_body[] = {BINDING_FIELDS, {0}};
static const struct field binding_fields[] = {
    STRING("source", REQUIRED, "The exchange that routes."), BINDING_FIELDS, {0}};

/* AMQP allows binary arguments. They are omitted, because a map holds only text. */
static json_t *describe_arguments(const struct binding_meta *b)
{
    json_t *map = json_object();
    for (const struct record_header *a = b->arguments; a != NULL && a < b->arguments + b->argument_count; a++)
        json_object_setn_new(map, a->key, a->key_size,
                             a->value != NULL ? json_stringn((const char *)a->value, a->value_size)
                                              : json_null());
    return map;
}

static void add_binding(void *data, const struct binding_meta *b)
{
    struct api_call *call = data;
    struct api_page *page = call->state;
    if (strcmp(api_string(call, "source", b->source), b->source) == 0 && api_page_includes_next(page))
        json_array_append_new(page->items,
                              json_pack("{so so sb so so}", "source", value_of_text(b->source), "destination",
                                        value_of_text(b->destination), "to_exchange", b->to_exchange,
                                        "routing_key", value_of_text(b->routing_key), "arguments",
                                        describe_arguments(b)));
}

static void on_bindings_current(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct api_page page = api_page_start(call);
    call->state = &page;
    view_each_binding(call->session, api_vhost(call), add_binding, call);
    api_respond_page(call, &page);
}

static void list_bindings(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_bindings_current);
}

static const struct binding_meta *decode_binding(struct api_call *call)
{
    struct binding_meta *b = api_allocate(call, sizeof(*b));
    b->source = api_string(call, "exchange", NULL);
    b->destination = api_string(call, "destination", NULL);
    b->to_exchange = api_boolean(call, "to_exchange");
    b->routing_key = api_string(call, "routing_key", "");
    b->arguments = value_to_headers(call, json_object_get(call->arguments, "arguments"), &b->argument_count);
    return b;
}

static void bind_exchange(struct api_call *call)
{
    binding_add(call->session, api_definition_req(call), api_vhost(call), decode_binding(call),
                api_finish_definition);
}

static void unbind_exchange(struct api_call *call)
{
    binding_remove(call->session, api_definition_req(call), api_vhost(call), decode_binding(call),
                   api_finish_definition);
}

static const struct field list_parameters[] = {
    VHOST_PARAMETER, STRING("source", OPTIONAL, "Only the bindings of this exchange."), PAGE_PARAMETERS, {0}};
static const struct field delete_parameters[] = {
    EXCHANGE_PARAMETER,
    VHOST_PARAMETER,
    BOOLEAN("if_unused", OPTIONAL, "Fail if the exchange has bindings."),
    {0}};

const struct api_operation exchange_operations[] = {
    {"listExchanges", "GET", "/v1/exchanges", "List the exchanges, by name",
     "describe on each listed exchange",
     .parameters = (const struct field[]){VHOST_PARAMETER, SEARCH_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(exchange_fields), {0}}, .run = list_exchanges},
    {"putExchange", "PUT", "/v1/exchanges/{exchange}", "Create an exchange, unless an equal one exists",
     "create on the exchange", .parameters = exchange_parameters,
     .body = (const struct field[]){DEFINITION_FIELDS, {0}}, .run = put_exchange},
    {"deleteExchange", "DELETE", "/v1/exchanges/{exchange}", "Delete an exchange with its bindings",
     "delete on the exchange", .parameters = delete_parameters, .error_if_done = ERR_UNKNOWN_EXCHANGE,
     .run = delete_exchange},
    {"listBindings", "GET", "/v1/bindings", "List the bindings",
     "describe on both ends of each listed binding", .parameters = list_parameters,
     .result = (const struct field[]){PAGE_RESULT(binding_fields), {0}}, .run = list_bindings},
    {"bind", "POST", "/v1/exchanges/{exchange}/bind", "Add a binding, unless it exists",
     "read on the exchange, and write on the destination", .parameters = exchange_parameters,
     .body = binding_body, .is_idempotent = true, .run = bind_exchange},
    {"unbind", "POST", "/v1/exchanges/{exchange}/unbind", "Remove a binding, if it exists",
     "read on the exchange, and write on the destination", .parameters = exchange_parameters,
     .body = binding_body, .is_idempotent = true, .run = unbind_exchange},
    {0},
};
