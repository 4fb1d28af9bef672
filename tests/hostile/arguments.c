/* Implements arguments.h. */
#include "tests/hostile/arguments.h"
#include "node/api/operations.h"
#include "proto/batch.h"
#include "proto/security/base64.h"
#include "proto/util/minmax.h"
#include "tests/hostile/http_port.h"
#include "tests/hostile/world.h"
#include <zlib.h>

enum { PARAMETER_BYTES = 255, DOCUMENT_BYTES = 15 * 1024 * 1024, SCHEMA_BYTES = 500 * 1000 };

json_t *arguments_text(size_t bytes, bool is_json)
{
    static const char head[] = "{\"type\":\"string\",\"queues\":[{}";
    char *text = memset(memory_alloc(bytes), 'x', bytes);
    if (is_json && bytes > 2 * sizeof(head)) {
        char *end = stpcpy(text, head);
        while (end + sizeof(",{}]}") < text + bytes)
            end = stpcpy(end, ",{}");
        bytes = (size_t)(stpcpy(end, "]}") - text);
    }
    json_t *value = json_stringn_nocheck(text, bytes);
    free(text);
    return value;
}

/* Takes over `text`. */
static json_t *compressed(json_t *text)
{
    static unsigned char packed[ARGUMENT_BYTES / 2];
    static char base64[BASE64_TEXT_SIZE(sizeof(packed))];
    uLongf size = sizeof(packed);
    assert_int_equal(
        compress2(packed, &size, (const Bytef *)json_string_value(text), json_string_length(text), 1), Z_OK);
    json_decref(text);
    base64_encode(packed, size, base64);
    return json_string(base64);
}

/* ---- plain values ---- */

/* Returns the text of a field that needs a certain value, or NULL. */
static const char *known_value(const struct field *f)
{
    static const char *const values[][2] = {{"queue", HOSTILE_QUEUE},
                                            {"destination", HOSTILE_QUEUE},
                                            {"routing_key", HOSTILE_QUEUE},
                                            {"vhost", "/"},
                                            {"user", HOSTILE_USER},
                                            {"exchange", "amq.direct"},
                                            {"type", "direct"},
                                            {"schema", "\"string\""},
                                            {"versionId", "1"},
                                            {"id", "1"},
                                            {"schemaId", "1"},
                                            {"payload_encoding", "string"},
                                            {"encoding", "auto"},
                                            {"ackmode", "ack_requeue_true"},
                                            {"document", "queues: {}"},
                                            {ARGUMENT_TEXT, "{}"},
                                            {"value", "x"},
                                            {"from", "start"},
                                            {"to", "start"},
                                            {"lease_ms", "1"},
                                            {"rabbitmq", "true"}};
    for (size_t i = 0; f->type != FIELD_OBJECT && i < sizeof(values) / sizeof(values[0]); i++)
        if (strcmp(f->name, values[i][0]) == 0)
            return values[i][1];
    return NULL;
}

static bool sizes_result(const struct field *f)
{
    return strcmp(f->name, "limit") == 0 || strcmp(f->name, "count") == 0 || strcmp(f->name, "wait_ms") == 0;
}

/* The routes of the management API share their parameters, which have no description. */
static bool is_other_name(const struct api_operation *o, const struct field *fields, const struct field *f)
{
    return fields == o->parameters && f->description[0] == '\0';
}

static json_t *plain_object(const struct api_operation *o, const struct field *fields);

static json_t *plain_item(const struct api_operation *o, const struct field *f)
{
    if (known_value(f) != NULL)
        return schema_parse_parameter(f, known_value(f));
    if (f->type == FIELD_STRING)
        return json_string(HOSTILE_TOPIC);
    if (f->type == FIELD_MAP || f->type == FIELD_OBJECT)
        return plain_object(o, f->members);
    return f->type == FIELD_BOOLEAN ? json_true() : json_integer(sizes_result(f) ? f->max : f->min);
}

static json_t *plain_object(const struct api_operation *o, const struct field *fields)
{
    json_t *object = json_object();
    for (const struct field *f = fields; f != NULL && f->name != NULL; f++)
        if ((f->flags & REQUIRED) || sizes_result(f) ||
            (known_value(f) != NULL && !is_other_name(o, fields, f)) || operation_has_in_path(o, f->name))
            json_object_set_new(object, f->name,
                                f->flags & LIST ? json_pack("[o]", plain_item(o, f)) : plain_item(o, f));
    return object;
}

/* ---- large values ---- */

/* Returns a value of about `bytes`, which has either few long parts or many short ones. */
static json_t *large_value(const struct api_operation *o, const struct field *f, size_t bytes, bool has_many)
{
    struct field item = *f;
    item.flags &= ~(unsigned)LIST;
    if (f->flags & LIST || f->type == FIELD_MAP) {
        json_t *all = f->flags & LIST ? json_array() : json_object();
        const size_t count = has_many ? min_size(SCHEMA_ITEMS_MAX, bytes / 256 + 1) : 1;
        for (size_t i = 0; i < count; i++) {
            char name[32];
            snprintf(name, sizeof(name), "label.%zu", i);
            if (f->flags & LIST)
                json_array_append_new(all, has_many ? plain_item(o, f) : large_value(o, &item, bytes, false));
            else
                json_object_set_new(all, name, arguments_text(has_many ? 1 : bytes, false));
        }
        return all;
    }
    if (strstr(f->name, "gzip") != NULL)
        return compressed(arguments_text(has_many ? bytes : DOCUMENT_BYTES, has_many));
    if (f->type == FIELD_STRING)
        return arguments_text(f->max != 0 ? min_size((size_t)f->max, bytes) : bytes, has_many);
    if (f->type == FIELD_INTEGER)
        return json_integer(f->max != 0 ? f->max : INT64_MAX);
    json_t *value = plain_item(o, f);
    for (const struct field *m = f->members; m != NULL && m->name != NULL; m++)
        if (json_object_get(value, m->name) != NULL)
            json_object_set_new(value, m->name, large_value(o, m, bytes / json_object_size(value), has_many));
    return value;
}

static void add_variants(json_t *all, const struct api_operation *o, json_t *plain,
                         const struct field *fields, size_t bytes)
{
    for (const struct field *f = fields; f != NULL && f->name != NULL; f++) {
        for (unsigned has_many = 0; has_many < 2 && !operation_has_in_path(o, f->name); has_many++) {
            json_t *variant = json_copy(plain);
            char base[64]; /* An encoded form excludes the plain one. */
            snprintf(base, sizeof(base), "%.*s", (int)strcspn(f->name, "_"), f->name);
            if (strstr(f->name, "_base64") != NULL)
                json_object_del(variant, base);
            bool is_document = strcmp(f->name, ARGUMENT_TEXT) == 0 && !has_many;
            json_object_set_new(variant, f->name,
                                large_value(o, f, is_document ? DOCUMENT_BYTES : bytes, has_many));
            json_array_append_new(all, variant);
        }
    }
}

/* ---- requests ---- */

const char *arguments_type_name(const struct api_dialect *dialect, unsigned type)
{
    unsigned count = 0;
    while (dialect->operation_at(count) != NULL)
        count++;
    assert_in_range(count, 1, OPERATIONS_MAX);
    if (type >= count)
        return NULL;
    const struct api_operation *o = dialect->operation_at(type);
    if (o->id != NULL && strchr(o->id, '/') == NULL)
        return o->id;
    char *name;
    assert_true(asprintf(&name, "%s%s", o->method, o->path) > 0);
    for (char *slash; (slash = strchr(name, '/')) != NULL;)
        *slash = '.';
    return name;
}

const char *arguments_shape_name(const struct api_operation *o, unsigned shape)
{
    bool can_grow = o->body != NULL && o->body->name != NULL;
    for (const struct field *f = o->parameters; f != NULL && f->name != NULL; f++)
        can_grow |= !operation_has_in_path(o, f->name) && strcmp(f->name, "vhost") != 0;
    if (shape == ARGUMENTS_HUGE_RECORD && o->messages != NULL && operation_has_in_path(o, "topic"))
        return "huge_record";
    return shape == ARGUMENTS_PLAIN ? "plain" : shape == ARGUMENTS_LARGEST && can_grow ? "largest" : NULL;
}

static void create_objects(struct client *admin, const struct api_operation *o)
{
    if (strstr(o->path, "subject") != NULL && operation_has_in_path(o, "topic"))
        assert_int_equal(client_run(admin, NULL, "applyDefinitions",
                                    "{'document': 'topics: {" HOSTILE_TOPIC ": {subjects: " HOSTILE_TOPIC
                                    "}}'}"),
                         0);
    if (strstr(o->path, "exchange") != NULL)
        assert_int_equal(client_run(admin, NULL, "applyDefinitions",
                                    "{'document': 'exchanges: {amq.direct: {bindings: [{queue: " HOSTILE_QUEUE
                                    ", routing-key: " HOSTILE_QUEUE "}]}}'}"),
                         0);
    if (strstr(o->path, "schema") != NULL || strstr(o->path, "subject") != NULL ||
        strstr(o->path, "definitions") != NULL)
        assert_int_equal(client_run(admin, NULL, "registerSchema",
                                    "{'subject': '" HOSTILE_TOPIC
                                    "', 'format': 'JSON', 'schema': '{\\'title\\': \\'%0*d\\'}'}",
                                    SCHEMA_BYTES, 0),
                         0);
}

static void create_huge_record(struct access_node *node)
{
    uint8_t id[16];
    Flotilla__ProduceRequest m = FLOTILLA__PRODUCE_REQUEST__INIT;
    const struct bytes batch = world_batch(node, 1, DOCUMENT_BYTES, BATCH_NONE);
    create_configured_topic(&node->admin, "huge", 1, 1, "'max.message.bytes': '16000000'", id);
    m.topic_id = topic_id_field(id);
    m.acks = -1;
    const Flotilla__ProduceResponse *response =
        client_call(&node->admin, FRAME_PRODUCE, &m.base, batch.data, batch.size,
                    &flotilla__produce_response__descriptor);
    assert_true(response->status == NULL || response->status->error == 0);
}

json_t *arguments_plain(const struct api_operation *o)
{
    json_t *plain = plain_object(o, o->parameters);
    json_object_update_new(plain, plain_object(o, o->body));
    return plain;
}

json_t *arguments_prepare(struct attack *a, const struct api_operation *o)
{
    json_t *all = json_array(), *plain = arguments_plain(o);
    create_objects(&a->node->admin, o);
    if (a->shape == ARGUMENTS_HUGE_RECORD) {
        create_huge_record(a->node);
        a->connections = WORLD_MEMORY_BYTES / DOCUMENT_BYTES; /* Each response takes long to build. */
        json_object_set_new(plain, "topic", json_string("huge"));
    }
    if (a->shape != ARGUMENTS_LARGEST) {
        json_array_append(all, plain);
    } else {
        add_variants(all, o, plain, o->body, ARGUMENT_BYTES);
        add_variants(all, o, plain, o->parameters, PARAMETER_BYTES);
    }
    return all;
}

/* Removes a parameter, and returns its text for a URL. */
static const char *take_parameter(json_t *arguments, const char *name)
{
    json_t *value = json_incref(json_object_get(arguments, name));
    const char *text = json_is_string(value) ? json_string_value(value) : json_dumps(value, JSON_ENCODE_ANY);
    json_object_del(arguments, name);
    return text == NULL ? HOSTILE_TOPIC : strcmp(text, "/") == 0 ? "%2F" : text;
}

static void fill_request(struct http_request *r, const struct api_operation *o, json_t *arguments)
{
    char *end = r->path;
    r->method = o->method;
    for (char *rest = strdup(o->path); rest != NULL;) {
        end = stpcpy(end, strsep(&rest, "{"));
        if (rest != NULL)
            end = stpcpy(end, take_parameter(arguments, strsep(&rest, "}")));
    }
    for (const struct field *f = o->parameters; f != NULL && f->name != NULL; f++)
        if (json_object_get(arguments, f->name) != NULL)
            r->query[r->query_count++] = (struct http_parameter){f->name, take_parameter(arguments, f->name)};
    const json_t *document = json_object_get(arguments, ARGUMENT_TEXT);
    const char *body = document != NULL ? json_string_value(document) : json_dumps(arguments, JSON_COMPACT);
    if (strcmp(o->method, "GET") != 0)
        bytes_append(&r->body, body, strlen(body));
}

void arguments_prepare_http(struct attack *a, const struct frontend *frontend, const struct api_operation *o)
{
    json_t *all = arguments_prepare(a, o);
    http_port_open(a, frontend);
    for (size_t i = 0; i < json_array_size(all); i++)
        fill_request(http_port_add(a, NULL), o, json_array_get(all, i));
}
