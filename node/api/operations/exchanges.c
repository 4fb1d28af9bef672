/* The operations on exchanges and their bindings. */
#include "node/api/management.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include "node/service/queues/definitions/policies.h"
#include "proto/amqp/json.h"
#include "schema/json_text.h"
#include <string.h>

const struct field exchange_parameters[] = {EXCHANGE_PARAMETER, VHOST_PARAMETER, {0}};

/* ---- exchanges ---- */

#define DEFINITION_FIELDS                                                                                    \
    STRING("type", REQUIRED, EXCHANGE_TYPE_NAMES "."),                                                       \
        BOOLEAN("internal", OPTIONAL, "If true, clients cannot publish to it."),                             \
        BOOLEAN("auto_delete", OPTIONAL, "If true, it is deleted with its last binding."),                   \
        BOOLEAN("delayed", OPTIONAL,                                                                         \
                "If true, it delays a message by the milliseconds in its header x-delay."),                  \
        STRING_IN("alternate", OPTIONAL, 1, QUEUE_NAME_MAX,                                                  \
                  "The exchange for messages that match no binding."),                                       \
        STRING_IN("hash_header", OPTIONAL, 1, QUEUE_NAME_MAX,                                                \
                  "For x-consistent-hash: the header to hash instead of the routing key."),                  \
        STRING("hash_property", OPTIONAL,                                                                    \
               "Or the property to hash: correlation_id, message_id or timestamp."),                         \
        MAP("settings", OPTIONAL,                                                                            \
            "For " EXCHANGE_NOTIFICATION_NAME                                                                \
            ": access-policy, delivery-policy and label.KEY. A PUT also changes those of an "                \
            "existing exchange; null removes one."),                                                         \
        MANAGEMENT_FIELDS

#define POLICY_FIELDS                                                                                        \
    STRING("policy", OPTIONAL, "The policy that selects it."),                                               \
        STRING("effective_alternate", OPTIONAL, "Its own alternate exchange, or else that of its policy.")

static const struct field summary_fields[] = {
    STRING("name", REQUIRED, "The exchange's name."),
    DEFINITION_FIELDS,
    POLICY_FIELDS,
    INTEGER("binding_count", REQUIRED, "The number of bindings of which it is the source."),
    INEXACT_FIELD,
    NAMED("ExchangeSummary")};
static const struct field exchange_fields[] = {STRING("name", REQUIRED, "The exchange's name."),
                                               DEFINITION_FIELDS,
                                               POLICY_FIELDS,
                                               BINDING_LIST_FIELDS,
                                               INEXACT_FIELD,
                                               NAMED("Exchange")};

static json_t *summarize(const struct exchange_meta *e)
{
    json_t *item =
        json_pack("{so ss sb sb so* si}", "name", value_of_text(e->name), "type", exchange_type_name(e->type),
                  "internal", e->is_internal, "auto_delete", e->auto_delete, "alternate",
                  e->alternate ? value_of_text(e->alternate) : NULL, "binding_count", 0);
    if (e->is_delayed)
        json_object_set_new(item, "delayed", json_true());
    if (e->policy != NULL)
        json_object_set_new(item, "policy", value_of_text(e->policy->name));
    if (view_alternate(e) != NULL)
        json_object_set_new(item, "effective_alternate", value_of_text(view_alternate(e)));
    if (e->hash_header != NULL)
        json_object_set_new(item, "hash_header", value_of_text(e->hash_header));
    if (e->hash_property != NULL)
        json_object_set_new(item, "hash_property", value_of_text(e->hash_property));
    api_set_setting_list(item, "settings", e->set, e->set_count);
    api_set_management(item, &e->management);
    api_note_inexact(item, e->name);
    api_note_inexact(item, e->hash_header);
    api_note_inexact(item, e->alternate);
    return item;
}

static void add_exchange(void *data, const struct exchange_meta *e)
{
    struct api_page *page = data;
    if (api_page_includes_name(page, e->name))
        json_array_append_new(page->items, summarize(e));
}

static void count_binding(void *counts_by_name, const struct binding_meta *b)
{
    json_t *count = json_object_get(counts_by_name, b->source);
    if (count != NULL)
        json_integer_set(count, json_integer_value(count) + 1);
}

static void on_exchanges_current(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct api_page page = api_page_start(call);
    json_t *counts_by_name = api_keep(call, json_object()), *item;
    view_each_exchange(call->session, api_vhost(call), add_exchange, &page);
    for (size_t i = 0; (item = json_array_get(page.items, i)) != NULL; i++)
        json_object_set(counts_by_name, json_string_value(json_object_get(item, "name")),
                        json_object_get(item, "binding_count"));
    view_each_binding(call->session, api_vhost(call), NULL, NULL, count_binding, counts_by_name);
    api_respond_page(call, &page);
}

static void list_exchanges(struct api_call *call)
{
    vhost_find(call->session, api_definition_req(call), api_vhost(call), on_exchanges_current);
}

static void on_exchange_found(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    const struct exchange_meta *e =
        status == 0 ? view_exchange(call->session, api_vhost(call), api_string(call, "exchange", NULL))
                    : NULL;
    if (e == NULL) {
        api_fail_from(call, status != 0 ? status : ERR_UNKNOWN_EXCHANGE, req->error);
        return;
    }
    json_t *result = summarize(e);
    api_set_bindings(call, result);
    api_respond(call, result);
}

static void get_exchange(struct api_call *call)
{
    exchange_find(call->session, api_definition_req(call), api_vhost(call),
                  api_string(call, "exchange", NULL), on_exchange_found);
}

void api_fail_amqp(struct api_call *call, const struct amqp_argument_error *error)
{
    api_fail_format(call, ERR_INVALID_ARGUMENT, "amqp is invalid: %s: %s", error->name, error->reason);
}

struct declaration api_copy_declaration(struct api_call *call, const struct bytes *table)
{
    return (struct declaration){memcpy(api_allocate(call, table->size), table->data, table->size),
                                table->size};
}

/* Returns false if it has failed the call. */
static bool declare_like_amqp(struct api_call *call, struct exchange_meta *e)
{
    struct amqp_exchange_plan *plan = api_allocate(call, sizeof(*plan));
    struct amqp_argument_error error = {"the text", "expected a JSON object with the same type"};
    json_t *object = json_text_load_small(api_string(call, "amqp", NULL), 0);
    bool is_valid = json_is_object(object) && amqp_plan_exchange_json(plan, object, &error) &&
                    exchange_type_parse(plan->type) == e->type;
    if (is_valid) {
        e->is_internal = json_is_true(json_object_get(object, "internal"));
        e->auto_delete = json_is_true(json_object_get(object, "auto_delete"));
        e->is_delayed = plan->is_delayed;
        e->alternate = plan->has_alternate ? plan->alternate : NULL;
        e->hash_header = plan->hash_header[0] != '\0' ? plan->hash_header : NULL;
        e->hash_property = plan->hash_property[0] != '\0' ? plan->hash_property : NULL;
        e->declaration = api_copy_declaration(call, &plan->declaration);
    }
    json_decref(object);
    bytes_close(&plan->declaration);
    if (!is_valid)
        api_fail_amqp(call, &error);
    return is_valid;
}

static void on_exchange_declared(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    struct exchange_meta *e = call->state;
    const bool existed = status == 0 && !req->created;
    const struct exchange_meta *stored = existed ? view_exchange(call->session, e->vhost, e->name) : NULL;
    if (stored != NULL && !api_management_agrees(call, &stored->management))
        return;
    e->management = (struct management){0};
    if (!existed || e->set_count == 0)
        api_finish_creation(req, status);
    else
        exchange_alter(call->session, req, e, api_finish_creation);
}

static void put_exchange(struct api_call *call)
{
    struct exchange_meta *e = api_allocate(call, sizeof(*e));
    *e = (struct exchange_meta){.vhost = api_vhost(call),
                                .name = api_string(call, "exchange", NULL),
                                .type = exchange_type_parse(api_string(call, "type", NULL)),
                                .is_internal = api_boolean(call, "internal"),
                                .auto_delete = api_boolean(call, "auto_delete"),
                                .is_delayed = api_boolean(call, "delayed"),
                                .alternate = api_string(call, "alternate", NULL),
                                .hash_header = api_string(call, "hash_header", NULL),
                                .hash_property = api_string(call, "hash_property", NULL)};
    e->set = api_setting_list(call, "settings", &e->set_count);
    call->state = e;
    if (!api_management(call, &e->management))
        return;
    if (e->type == 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "type must be " EXCHANGE_TYPE_NAMES);
    else if (api_string(call, "amqp", NULL) == NULL || declare_like_amqp(call, e))
        exchange_declare(call->session, api_definition_req(call), e, on_exchange_declared);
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
        STRING_IN("routing_key", OPTIONAL, 0, QUEUE_NAME_MAX,                                                \
                  "The routing key or pattern to match. For x-consistent-hash: the weight."),                \
        MAP("arguments", OPTIONAL,                                                                           \
            "The headers to match, and x-match. A null value matches any value. For " EXCHANGE_SELECTOR_NAME \
            ": " BINDING_SELECTOR ". For " EXCHANGE_NOTIFICATION_NAME ": the subscription's attributes.")

static const struct field binding_body[] = {BINDING_FIELDS, NAMED("Binding")};
const struct field binding_fields[] = {STRING("source", REQUIRED, "The exchange that routes."),
                                       BINDING_FIELDS, INEXACT_FIELD, NAMED("Binding")};

static bool has_zero(const void *data, size_t size)
{
    return size > 0 && memchr(data, 0, size) != NULL;
}

/* AMQP allows binary and repeated arguments, which a map of text cannot hold. */
static json_t *describe_binding(const struct binding_meta *b)
{
    json_t *map = json_object();
    for (const struct record_header *a = b->arguments; a != NULL && a < b->arguments + b->argument_count; a++)
        if (!has_zero(a->key, a->key_size) && !has_zero(a->value, a->value_size))
            json_object_setn_new(map, a->key, a->key_size,
                                 a->value != NULL ? json_stringn((const char *)a->value, a->value_size)
                                                  : json_null());
    json_t *item = json_pack("{so so sb so so}", "source", value_of_text(b->source), "destination",
                             value_of_text(b->destination), "to_exchange", b->to_exchange, "routing_key",
                             value_of_text(b->routing_key), "arguments", map);
    if (json_object_size(map) != b->argument_count)
        json_object_set_new(item, "inexact", json_true());
    api_note_inexact(item, b->source);
    api_note_inexact(item, b->destination);
    api_note_inexact(item, b->routing_key);
    return item;
}

static void add_binding(void *data, const struct binding_meta *b)
{
    struct api_page *page = data;
    if (api_page_includes_next(page))
        json_array_append_new(page->items, describe_binding(b));
}

static void select_bindings(struct api_call *call, struct api_page *page, const char *source)
{
    view_each_binding(call->session, api_vhost(call), source, api_string(call, "queue", NULL), add_binding,
                      page);
}

void api_set_bindings(struct api_call *call, json_t *result)
{
    struct api_page page = {.items = json_array(), .limit = API_PAGE_MAX};
    select_bindings(call, &page, api_string(call, "exchange", NULL));
    json_object_set_new(result, "binding_count", json_integer(page.total));
    json_object_set_new(result, "bindings", page.items);
}

static void on_bindings_current(struct definition_req *req, int status)
{
    struct api_call *call = req->data;
    if (api_definition_failed(req, status))
        return;
    struct api_page page = api_page_start(call);
    select_bindings(call, &page, api_string(call, "source", NULL));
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
    VHOST_PARAMETER,
    STRING("source", OPTIONAL, "Only the bindings of this exchange."),
    STRING("queue", OPTIONAL, "Only the bindings to this queue."),
    PAGE_PARAMETERS,
    {0}};
static const struct field delete_parameters[] = {
    EXCHANGE_PARAMETER,
    VHOST_PARAMETER,
    BOOLEAN("if_unused", OPTIONAL, "Fail if the exchange has bindings."),
    {0}};

const struct api_operation exchange_operations[] = {
    {"listExchanges", "GET", "/v1/exchanges", "List the exchanges, by name",
     "describe on each listed exchange",
     .parameters = (const struct field[]){VHOST_PARAMETER, SEARCH_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(summary_fields), {0}}, .run = list_exchanges},
    {"getExchange", "GET", "/v1/exchanges/{exchange}", "Describe an exchange and its bindings",
     "describe on the exchange", .parameters = exchange_parameters, .result = exchange_fields,
     .run = get_exchange},
    {"putExchange", "PUT", "/v1/exchanges/{exchange}", "Create an exchange, unless an equal one exists",
     "create on the exchange", .parameters = exchange_parameters,
     .body = (const struct field[]){DEFINITION_FIELDS,
                                    AMQP_FIELD("type, durable, auto_delete, internal and arguments"),
                                    {0}},
     .result = created_fields, .run = put_exchange},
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
