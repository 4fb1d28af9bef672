/* The commands with which cluster.py reaches host 1; see driver.h. */
#include "node/app/node_internal.h"
#include "node/base/assert.h"
#include "node/frontend/http/endpoints.h"
#include "node/frontend/management/management.h"
#include "node/frontend/sqs/server.h"
#include "node/session/login/login.h"
#include "proto/kafka/tables.h"
#include "tests/golden/data/driver.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>

enum { CONNECTIONS_MAX = 64, READ_BYTES = 64 << 10, ITEMS_MAX = 8, TIMEOUT_MS = 60000 };

/* ---- connections ---- */

static struct raw_client {
    struct wire wire;
    struct bytes input;
} raw_clients[CONNECTIONS_MAX];
static struct kafka_client kafka_clients[CONNECTIONS_MAX];
static uint16_t kafka_ports[CONNECTIONS_MAX];
static unsigned raw_count, kafka_count;

/* Most protocols send a password only over TLS, whose certificates would expire. */
WRAP(int, login_set_channel, struct login *l, const struct login_channel *channel)
{
    struct login_channel encrypted = *channel;
    encrypted.is_encrypted = true;
    return __real_login_set_channel(l, &encrypted);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct raw_client *c = data;
    bytes_reserve(&c->input, READ_BYTES);
    *into = c->input.data + c->input.size;
    *size = READ_BYTES;
}

static void on_read(void *data, ssize_t n)
{
    struct raw_client *c = data;
    if (n >= 0)
        c->input.size += (size_t)n;
    else
        wire_ended(&c->wire, (int)n);
}

json_t *run_connect(json_t *arguments)
{
    static const struct env_stream_callbacks callbacks = {on_alloc, on_read};
    ASSERT(raw_count < CONNECTIONS_MAX);
    struct raw_client *c = &raw_clients[raw_count];
    c->input.size = 0;
    wire_open(&c->wire, nodes.env, (uint16_t)number_argument(arguments, "port"), &callbacks, c);
    return json_integer(raw_count++);
}

json_t *run_send(json_t *arguments)
{
    struct bytes out = bytes_argument(arguments, "bytes");
    wire_send(&raw_clients[number_argument(arguments, "connection")].wire, slice_copy(out.data, out.size));
    bytes_close(&out);
    return NULL;
}

static bool is_readable(void *data)
{
    const struct raw_client *c = data;
    return c->input.size > 0 || c->wire.ended;
}

json_t *run_receive(json_t *arguments)
{
    struct raw_client *c = &raw_clients[number_argument(arguments, "connection")];
    run_until(nodes.env, is_readable, c, TIMEOUT_MS);
    json_t *input = hex_string(c->input.data, c->input.size);
    c->input.size = 0;
    return input;
}

json_t *run_disconnect(json_t *arguments)
{
    (void)arguments;
    while (raw_count > 0)
        wire_close(&raw_clients[--raw_count].wire);
    while (kafka_count > 0)
        kafka_client_close(&kafka_clients[--kafka_count]);
    return NULL;
}

/* ---- Kafka ---- */

static json_t *kafka_struct_to_json(const struct kafka_type *type, const char *message);

static json_t *kafka_value_to_json(const struct kafka_field *f, enum kafka_kind kind, const void *value)
{
    const struct kafka_string *string = value;
    const struct kafka_bytes *bytes = value;
    const char *const *optional = value;
    switch (kind) {
    case KAFKA_KIND_BOOL:
    case KAFKA_KIND_INT8:
        return json_integer(*(const int8_t *)value);
    case KAFKA_KIND_INT16:
        return json_integer(*(const int16_t *)value);
    case KAFKA_KIND_INT32:
        return json_integer(*(const int32_t *)value);
    case KAFKA_KIND_INT64:
        return json_integer(*(const int64_t *)value);
    case KAFKA_KIND_UUID:
        return hex_string(value, sizeof(struct kafka_uuid));
    case KAFKA_KIND_STRING:
        return string->size > 0 ? json_stringn(string->data, (size_t)string->size) : json_null();
    case KAFKA_KIND_BYTES:
    case KAFKA_KIND_RECORDS:
        return bytes->size > 0 ? hex_string(bytes->data, (size_t)bytes->size) : json_null();
    case KAFKA_KIND_STRUCT:
        return kafka_struct_to_json(f->of(), value);
    case KAFKA_KIND_OPTIONAL:
        return *optional != NULL ? kafka_struct_to_json(f->of(), *optional) : json_null();
    case KAFKA_KIND_ARRAY:
        break;
    }
    const struct kafka_items array = kafka_items_load(value);
    json_t *list = json_array();
    for (int32_t i = 0; i < array.count; i++) {
        const char *item = (const char *)array.items + (size_t)i * kafka_element_size(f);
        json_array_append_new(list, kafka_value_to_json(f, f->element_kind, item));
    }
    return list;
}

static json_t *kafka_struct_to_json(const struct kafka_type *type, const char *message)
{
    json_t *object = json_object();
    for (const struct kafka_field *f = type->fields; f < type->fields + type->field_count; f++)
        json_object_set_new(object, f->name, kafka_value_to_json(f, f->kind, message + f->offset));
    return object;
}

static struct kafka_client *kafka_client_for(const json_t *arguments)
{
    const uint16_t port = (uint16_t)number_argument(arguments, "port");
    for (unsigned i = 0; i < kafka_count; i++)
        if (kafka_ports[i] == port)
            return &kafka_clients[i];
    struct kafka_client *c = &kafka_clients[kafka_count];
    kafka_ports[kafka_count++] = port;
    kafka_client_open(c, nodes.env, port);
    ASSERT(kafka_client_login(c, text_argument(arguments, "user"), text_argument(arguments, "password")) ==
           0);
    return c;
}

json_t *run_kafka(json_t *arguments)
{
    size_t index = 0, count = 0;
    while (strcmp(kafka_api_at(index)->name, text_argument(arguments, "api")) != 0)
        ASSERT(++index < kafka_api_count());
    const struct kafka_api *api = kafka_api_at(index);
    const int16_t version = (int16_t)number_argument(arguments, "version");

    struct text_variable variables[ITEMS_MAX + 1] = {0};
    struct bytes values[ITEMS_MAX];
    json_t *given = json_object_get(arguments, "variables"), *value;
    const char *name;
    ASSERT(json_object_size(given) <= ITEMS_MAX);
    json_object_foreach (given, name, value) {
        values[count] = bytes_argument(given, name);
        variables[count] = (struct text_variable){name, values[count].data, values[count].size};
        count++;
    }
    struct arena arena;
    arena_init(&arena, 1 << 20);
    void *request =
        kafka_request_from_text(&arena, api->key, version, text_argument(arguments, "fields"), variables);
    void *response = arena_alloc(&arena, kafka_message_size(KAFKA_RESPONSE, api->key));
    kafka_client_call(kafka_client_for(arguments), api->key, version, request, response);
    json_t *result = kafka_struct_to_json(kafka_api_type(api, KAFKA_RESPONSE), response);
    arena_close(&arena);
    while (count > 0)
        bytes_close(&values[--count]);
    return result;
}

/* ---- HTTP, whose library cannot use the simulated network ---- */

struct http_call {
    const char *protocol;
    struct http_request request;
    struct http_response response;
    struct env_task task;
    bool is_done;
};

static void run_handler(struct env_task *task)
{
    struct http_call *c = container_of(task, struct http_call, task);
    struct server *server = &nodes.nodes[0]->server;
    struct endpoints *endpoints = server_state(server, &http_descriptor);
    if (strcmp(c->protocol, "sqs") == 0)
        c->is_done = sqs_server_handle(server_state(server, &sqs_descriptor), &c->request, &c->response);
    else if (strcmp(c->protocol, "management") == 0)
        c->is_done = management_handle(endpoints->api, &c->request, &c->response);
    else
        c->is_done = endpoints_handle(endpoints, &c->request, &c->response);
}

static void resume(struct http_response *response)
{
    env_defer(nodes.env, &container_of(response, struct http_call, response)->task, run_handler);
}

static bool is_done(void *data)
{
    return ((const struct http_call *)data)->is_done;
}

json_t *run_http(json_t *arguments)
{
    json_t *given = json_object_get(arguments, "headers"), *value;
    struct http_parameter headers[ITEMS_MAX];
    struct http_call c = {.protocol = text_argument(arguments, "protocol"),
                          .request = {.method = text_argument(arguments, "method"),
                                      .headers = headers,
                                      .body = bytes_argument(arguments, "body"),
                                      .peer = "127.0.0.1:4000",
                                      .listener = &nodes.nodes[0]->listeners.items[0].advertised,
                                      .authorization = text_argument(given, "Authorization"),
                                      .host = text_argument(given, "Host"),
                                      .idempotency_key = text_argument(given, "Idempotency-Key"),
                                      .requested_with = text_argument(given, "X-Requested-With"),
                                      .is_encrypted = true},
                          .response = {.status = 200, .max_body_bytes = SIZE_MAX, .resume = resume}};
    snprintf(c.request.path, sizeof c.request.path, "%s", text_argument(arguments, "path"));
    const char *name;
    ASSERT(json_object_size(given) <= ITEMS_MAX);
    json_object_foreach (given, name, value)
        headers[c.request.header_count++] = (struct http_parameter){name, json_string_value(value)};
    run_handler(&c.task);
    run_until(nodes.env, is_done, &c, TIMEOUT_MS);
    json_t *result =
        json_pack("[ioo]", (int)c.response.status, hex_string(c.response.headers, c.response.headers_size),
                  hex_string(c.response.body.data, c.response.body.size));
    bytes_close(&c.request.body);
    bytes_close(&c.response.body);
    return result;
}
