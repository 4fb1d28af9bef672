/* The routes of bindings. A path names a binding's source as {exchange}, and its destination as {queue} or as
 * {destination}, which is an exchange. */
#include "node/frontend/management/resources.h"
#include "proto/amqp/conditions.h"
#include <ctype.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

enum { DIGEST_BYTES = 8, KEY_SIZE = 3 * QUEUE_NAME_MAX + 2 * DIGEST_BYTES + 2 };

/* Writes percent-encoded text, which needs up to three times the space. Returns the end. */
static char *escape(char *out, const char *text)
{
    for (const unsigned char *at = (const unsigned char *)text; *at != '\0'; at++)
        out += sprintf(out, (*at < 128 && isalnum(*at)) || strchr("-._", *at) != NULL ? "%c" : "%%%02X", *at);
    *out = '\0';
    return out;
}

/* Writes the name that tells apart the bindings between two objects. Without arguments and spaces, it equals
 * RabbitMQ's. */
static const char *properties_key(const json_t *binding, char key[KEY_SIZE])
{
    const json_t *arguments = json_object_get(binding, "arguments");
    char *end = escape(key, management_text(binding, "routing_key"));
    if (end == key || json_object_size(arguments) > 0)
        end = stpcpy(end, "~");
    char *text =
        json_object_size(arguments) > 0 ? json_dumps(arguments, JSON_COMPACT | JSON_SORT_KEYS) : NULL;
    if (text == NULL)
        return key;
    unsigned char digest[SHA256_DIGEST_LENGTH];
    SHA256((const unsigned char *)text, strlen(text), digest);
    free(text);
    for (size_t i = 0; i < DIGEST_BYTES; i++)
        end += sprintf(end, "%02x", digest[i]);
    return key;
}

static const char *destination_of(const struct api_call *call)
{
    return api_string(call, "queue", api_string(call, "destination", NULL));
}

static bool is_to_exchange(const struct api_call *call)
{
    return api_string(call, "destination", NULL) != NULL;
}

/* ---- listing ---- */

static json_t *describe(struct api_call *call, json_t *item)
{
    char key[KEY_SIZE];
    (void)call;
    return json_pack("{ss ss ss ss ss so ss}", "source", management_text(item, "source"), "vhost",
                     management_text(item, "vhost"), "destination", management_text(item, "destination"),
                     "destination_type",
                     json_is_true(json_object_get(item, "to_exchange")) ? "exchange" : "queue", "routing_key",
                     management_text(item, "routing_key"), "arguments",
                     amqp_conditions_to_json(json_object_get(item, "arguments")), "properties_key",
                     properties_key(item, key));
}

static bool is_selected(const struct api_call *call, const json_t *binding)
{
    bool has_source = api_string(call, "exchange", NULL) != NULL;
    if (has_source && strcmp(management_text(binding, "source"), management_exchange(call)) != 0)
        return false;
    return destination_of(call) == NULL ||
           (strcmp(management_text(binding, "destination"), destination_of(call)) == 0 &&
            json_is_true(json_object_get(binding, "to_exchange")) == is_to_exchange(call));
}

/* `state` has the selected bindings of the default exchange. */
static void on_listed(struct api_call *call, json_t *items)
{
    static const struct management_kind kind = {.describe = describe};
    json_t *selected = call->state;
    const char *wanted = api_string(call, "key", NULL);
    for (size_t i = 0; i < json_array_size(items); i++)
        if (is_selected(call, json_array_get(items, i)))
            json_array_append(selected, json_array_get(items, i));
    if (wanted == NULL) {
        management_respond_list(call, json_incref(selected), &kind);
        return;
    }
    char key[KEY_SIZE];
    json_t *found;
    for (size_t i = 0;
         (found = json_array_get(selected, i)) != NULL && strcmp(properties_key(found, key), wanted) != 0;)
        i++;
    if (found == NULL || operation_is_read(call->operation)) {
        management_respond_item(call, found != NULL ? describe(call, found) : NULL);
    } else if (json_object_get(found, "inexact") != NULL) {
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "JSON cannot hold this binding's arguments; remove it over AMQP");
    } else {
        management_copy(found, "exchange", found, "source");
        json_object_del(found, "source");
        management_run(call, "unbind", json_incref(found), management_respond_done);
    }
}

static void add_default_binding(struct api_call *call, const json_t *queue)
{
    const char *name = management_text(queue, "name");
    json_t *binding = json_pack("{ss ss ss ss s{}}", "vhost", management_text(queue, "vhost"), "source", "",
                                "destination", name, "routing_key", name, "arguments");
    if (is_selected(call, binding))
        json_array_append(call->state, binding);
    json_decref(binding);
}

static void on_queues_listed(struct api_call *call, json_t *queues)
{
    json_t *arguments = json_object();
    call->state = api_keep(call, json_array());
    for (size_t i = 0; i < json_array_size(queues); i++)
        add_default_binding(call, json_array_get(queues, i));
    management_copy(arguments, "queue", call->arguments, "queue");
    management_copy(arguments, "source", call->arguments, "exchange");
    management_list(call, "listBindings", arguments, on_listed);
}

static void list_bindings(struct api_call *call)
{
    if (!is_to_exchange(call) && management_exchange(call)[0] == '\0')
        management_list(call, "listQueues", json_pack("{ss}", "search", api_string(call, "queue", "")),
                        on_queues_listed);
    else
        on_queues_listed(call, NULL);
}

static void on_queue_found(struct definition_req *req, int status)
{
    if (status == ERR_QUEUE_LOCKED || !api_definition_failed(req, status))
        list_bindings(req->data);
}

static void list_bindings_of_queue(struct api_call *call)
{
    api_find_queue(call, ACL_DESCRIBE, on_queue_found);
}

/* ---- binding ---- */

/* Responds with the binding's location, which is relative to the request's path. */
static void on_bound(struct api_call *call, json_t *result)
{
    char key[KEY_SIZE], location[3 * (QUEUE_NAME_MAX + KEY_SIZE) + 2];
    (void)result;
    escape(stpcpy(escape(location, destination_of(call)), "/"), properties_key(call->state, key));
    api_respond_with(call, 201, json_string(location));
}

static void bind_exchange(struct api_call *call)
{
    json_t *given = json_object_get(json_object_get(call->arguments, ARGUMENT_BODY), "arguments");
    bool is_valid = json_is_object(given) || given == NULL || json_is_null(given) ||
                    (json_is_array(given) && json_array_size(given) == 0);
    json_t *arguments = is_valid ? amqp_conditions_from_json(given) : NULL;
    if (arguments == NULL) {
        api_fail(call, ERR_INVALID_ARGUMENT, "arguments must be an object that fits an AMQP table");
        return;
    }
    call->state = json_pack("{ss ss ss sb ss so}", "vhost", api_vhost(call), "exchange",
                            api_string(call, "exchange", ""), "destination", destination_of(call),
                            "to_exchange", is_to_exchange(call), "routing_key",
                            api_string(call, "routing_key", ""), "arguments", arguments);
    management_run(call, "bind", call->state, on_bound);
}

static const struct field parameters[] = {PATH_NAME("vhost"),
                                          PATH_NAME("exchange"),
                                          PATH_NAME("queue"),
                                          PATH_NAME("destination"),
                                          STRING("key", OPTIONAL, ""),
                                          LIST_PARAMETERS,
                                          {0}};
static const struct field body[] = {STRING_IN("routing_key", OPTIONAL, 0, QUEUE_NAME_MAX, ""), {0}};

#define TO_QUEUE    "/bindings/{vhost}/e/{exchange}/q/{queue}"
#define TO_EXCHANGE "/bindings/{vhost}/e/{exchange}/e/{destination}"

const struct api_operation management_binding_routes[] = {
    ROUTE("GET", "/bindings", .parameters = parameters, .run = list_bindings),
    ROUTE("GET", "/bindings/{vhost}", .parameters = parameters, .run = list_bindings),
    ROUTE("GET", "/queues/{vhost}/{queue}/bindings", .parameters = parameters, .run = list_bindings_of_queue),
    ROUTE("GET", "/exchanges/{vhost}/{exchange}/bindings/source", .parameters = parameters,
          .run = list_bindings),
    ROUTE("GET", "/exchanges/{vhost}/{destination}/bindings/destination", .parameters = parameters,
          .run = list_bindings),
    ROUTE("GET", TO_QUEUE, .parameters = parameters, .run = list_bindings),
    ROUTE("GET", TO_EXCHANGE, .parameters = parameters, .run = list_bindings),
    ROUTE("POST", TO_QUEUE, .parameters = parameters, .body = body, .run = bind_exchange),
    ROUTE("POST", TO_EXCHANGE, .parameters = parameters, .body = body, .run = bind_exchange),
    ROUTE("GET", TO_QUEUE "/{key}", .parameters = parameters, .run = list_bindings),
    ROUTE("GET", TO_EXCHANGE "/{key}", .parameters = parameters, .run = list_bindings),
    ROUTE("DELETE", TO_QUEUE "/{key}", .parameters = parameters, .run = list_bindings),
    ROUTE("DELETE", TO_EXCHANGE "/{key}", .parameters = parameters, .run = list_bindings),
    {0},
};
