/* Keeps a topic's Pulsar schemas in the registry's subject TOPIC-value. An Avro schema is registered as it
 * is. Any other is *wrapped* in an Avro record, whose `doc` has the original. The record's name has the type,
 * and the record is the only branch of a union, where names must match, so the registry finds two types
 * incompatible. A map around that keeps an Avro record from matching it. Pulsar defines a JSON schema in
 * Avro's language, and the record has that definition as its field, so the registry also checks its
 * evolution. */
#include "node/frontend/pulsar/call.h"
#include "node/service/schemas/registry.h"
#include "node/session/authorize.h"
#include "proto/crc32c.h"
#include "proto/error.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>

#define WRAPPED_MARK "flotilla-pulsar:"
#define WRAPPER_NAME "PulsarType" /* The start of the name of the record that wraps a schema. */

static void append_text(struct bytes *out, const char *text)
{
    bytes_append(out, text, strlen(text));
}

/* The definition of a key-value schema has neither the types of its parts nor its encoding. */
static uint32_t key_value_identity_of(const Pulsar__Schema *schema)
{
    static const char *const names[] = {"key.schema.type", "value.schema.type", "kv.encoding.type"};
    uint32_t crc = crc32c(0, schema->definition.data, schema->definition.len);
    for (size_t n = 0; n < sizeof names / sizeof names[0]; n++) {
        for (size_t i = 0; i < schema->n_properties; i++) {
            const Pulsar__Property *p = schema->properties[i];
            if (p->key.len == strlen(names[n]) && memcmp(p->key.data, names[n], p->key.len) == 0 &&
                p->value.len > 0)
                crc = crc32c(crc, p->value.data, p->value.len);
        }
    }
    return crc;
}

/* Returns a checksum of the parts that must not change in a schema that the registry cannot compare. */
static uint32_t identity_of(const Pulsar__Schema *schema)
{
    static const char root[] = "\"rootMessageTypeName\"";
    const unsigned char *data = schema->definition.data;
    size_t size = schema->definition.len;
    if (size == 0 || (schema->type != PULSAR__SCHEMA__TYPE__KEY_VALUE &&
                      schema->type != PULSAR__SCHEMA__TYPE__PROTOBUF_NATIVE))
        return 0;
    if (schema->type == PULSAR__SCHEMA__TYPE__KEY_VALUE)
        return key_value_identity_of(schema);
    const unsigned char *name = memmem(data, size, root, strlen(root));
    if (name == NULL)
        return crc32c(0, data, size);
    uint32_t crc = 0;
    for (name += strlen(root); name < data + size && *name != ',' && *name != '}'; name++)
        if (*name > ' ')
            crc = crc32c(crc, name, 1);
    return crc;
}

static void wrap(const Pulsar__Schema *schema, struct bytes *out)
{
    char head[128];
    Pulsar__Schema nameless = *schema;
    nameless.name = pulsar_text("");
    size_t size = pulsar__schema__get_packed_size(&nameless);
    unsigned char *packed = memory_alloc(size);
    pulsar__schema__pack(&nameless, packed);
    snprintf(head, sizeof head,
             "{\"type\":\"map\",\"values\":[{\"type\":\"record\",\"name\":\"" WRAPPER_NAME
             "%u_%08x\",\"doc\":"
             "\"" WRAPPED_MARK,
             (unsigned)schema->type, identity_of(schema));
    append_text(out, head);
    base64_encode(packed, size, (char *)bytes_extend(out, BASE64_TEXT_SIZE(size)));
    out->size--;
    free(packed);
    append_text(out, "\",\"fields\":[");
    if (schema->type == PULSAR__SCHEMA__TYPE__JSON) {
        append_text(out, "{\"name\":\"value\",\"type\":");
        bytes_append(out, schema->definition.data, schema->definition.len);
        append_text(out, "}");
    }
    append_text(out, "]}]}");
}

/* Returns the original in the arena, or NULL if the registry's schema is not a wrapped one. */
static Pulsar__Schema *unwrap(struct pulsar_call *call, const struct registry_schema *schema)
{
    const char *text = strstr(schema->text, "\"" WRAPPED_MARK);
    if (text == NULL)
        return NULL;
    text += 1 + strlen(WRAPPED_MARK);
    size_t length = strcspn(text, "\"");
    unsigned char *packed = arena_alloc(&call->arena, length);
    ssize_t size = packed != NULL ? base64_decode(text, length, packed, length) : -1;
    return size < 0 ? NULL : pulsar__schema__unpack(arena_allocator(&call->arena), (size_t)size, packed);
}

static void set_version(struct pulsar_call *call, int32_t id, bool is_wrapped)
{
    call->has_version = true;
    store_be64(call->version, (uint64_t)(id + (is_wrapped ? PULSAR_VERSION_WRAPPED : 0)));
}

static bool is_avro(const struct registry_schema *schema)
{
    return strcmp(schema->format, "AVRO") == 0 && schema->reference_count == 0;
}

static void send_schema(struct pulsar_call *call, const struct registry_entry *entry)
{
    Pulsar__Schema avro = PULSAR__SCHEMA__INIT, *original = unwrap(call, &entry->schema);
    avro.type = PULSAR__SCHEMA__TYPE__AVRO;
    avro.definition = (ProtobufCBinaryData){entry->schema.size, (uint8_t *)pulsar_text(entry->schema.text)};
    set_version(call, entry->id, original != NULL);
    Pulsar__GetSchemaResponse response = PULSAR__GET_SCHEMA_RESPONSE__INIT;
    response.request_id = call->request_id;
    response.schema = original != NULL ? original : &avro;
    response.schema->name = call->topic.name;
    response.has_version = true;
    response.version = (ProtobufCBinaryData){sizeof call->version, call->version};
    pulsar_send(call->connection, PULSAR__COMMAND__TYPE__GET_SCHEMA_RESPONSE, &response);
}

static void submit_schema(struct pulsar_call *call, enum registry_operation operation, registry_cb cb)
{
    const struct registry_request request = {
        .operation = operation,
        .subject = call->subject,
        .schema = {.text = (const char *)call->schema_text.data, .size = call->schema_text.size - 1},
        .defaults_to_full = true,
        .only_reads = operation == REGISTRY_CHECK,
        .ignores_record_names = true};
    call->is_busy = true;
    registry_submit(&call->connection->base.session, &call->registry, &request, cb);
}

/* A registry that is full or read-only must not keep a consumer from its messages. */
static void on_consumer_registered(struct registry_call *req, const struct registry_result *result)
{
    if (!pulsar_call_resume(req->data))
        return;
    if (result->status == ERR_INCOMPATIBLE_SCHEMA) /* Another client was first. */
        pulsar_call_consult_registry(req->data);
    else
        pulsar_call_execute(req->data);
}

/* As in Pulsar, a consumer that comes first sets the topic's schema, which binds the later producers. */
static void admit_first_consumer(struct pulsar_call *call)
{
    if (call->schema->type != PULSAR__SCHEMA__TYPE__AUTO_CONSUME &&
        authorize_permits(&call->connection->base.session, ACL_WRITE, ACL_SCHEMA, call->subject))
        submit_schema(call, REGISTRY_REGISTER, on_consumer_registered);
    else
        pulsar_call_execute(call);
}

/* A wrapper's name stands for the type of the schema, and a plain Avro schema has no wrapper at its root. */
static bool has_other_type(const struct registry_result *result)
{
    const char *name = result->unreadable_type;
    return result->has_other_root_kind ||
           (name != NULL && strncmp(name, WRAPPER_NAME, strlen(WRAPPER_NAME)) == 0);
}

static void on_result(struct registry_call *req, const struct registry_result *result)
{
    struct pulsar_call *call = req->data;
    if (!pulsar_call_resume(call))
        return;
    Pulsar__Command__Type type = call->command->type;
    bool is_missing = result->status == ERR_UNKNOWN_SCHEMA_SUBJECT || result->status == ERR_UNKNOWN_SCHEMA ||
                      result->status == ERR_UNKNOWN_SCHEMA_VERSION;

    if (is_missing && type == PULSAR__COMMAND__TYPE__SUBSCRIBE) {
        admit_first_consumer(call);
    } else if (has_other_type(result)) {
        pulsar_call_fail(call, PULSAR__CODE__INCOMPATIBLE_SCHEMA,
                         "the topic has a schema of another type, another key-value schema, or another "
                         "Protobuf root message; see the registry's subject TOPIC-value");
    } else if (result->status != 0) {
        pulsar_call_fail(call, is_missing ? PULSAR__CODE__TOPIC_NOT_FOUND : pulsar_code_of(result->status),
                         result->message);
    } else if (result->problem_count > 0) {
        pulsar_call_fail(call, PULSAR__CODE__INCOMPATIBLE_SCHEMA, result->problems[0]);
    } else if (type == PULSAR__COMMAND__TYPE__GET_SCHEMA && !is_avro(&result->entries[0].schema)) {
        pulsar_call_fail(call, PULSAR__CODE__INCOMPATIBLE_SCHEMA,
                         "of the schemas that other clients register, Pulsar's can use only Avro without "
                         "references; consume bytes instead");
    } else {
        if (type == PULSAR__COMMAND__TYPE__GET_SCHEMA)
            send_schema(call, &result->entries[0]);
        else if (type != PULSAR__COMMAND__TYPE__SUBSCRIBE)
            set_version(call, result->entries[0].id, call->schema->type != PULSAR__SCHEMA__TYPE__AVRO);
        else if (call->schema->type == PULSAR__SCHEMA__TYPE__AUTO_CONSUME)
            call->topic.reads_avro =
                is_avro(&result->entries[0].schema) && unwrap(call, &result->entries[0].schema) == NULL;
        pulsar_call_execute(call);
    }
}

void pulsar_call_consult_registry(struct pulsar_call *call)
{
    const Pulsar__Schema *schema = call->schema;
    bool subscribes = call->command->type == PULSAR__COMMAND__TYPE__SUBSCRIBE;
    snprintf(call->subject, sizeof call->subject, "%s-value", call->topic.name);
    call->registry.data = call;
    struct registry_request request = {
        .operation = REGISTRY_READ_VERSION, .subject = call->subject, .version = REGISTRY_LATEST};
    if (schema == NULL && call->command->get_schema->version.len == PULSAR_VERSION_SIZE) {
        request.operation = REGISTRY_READ_ID;
        request.version = 0;
        request.id = (int32_t)(load_be64(call->command->get_schema->version.data) & INT32_MAX);
    } else if (schema != NULL && !(subscribes && schema->type == PULSAR__SCHEMA__TYPE__AUTO_CONSUME)) {
        call->topic.reads_avro = schema->type == PULSAR__SCHEMA__TYPE__AVRO;
        bytes_clear(&call->schema_text);
        if (call->topic.reads_avro)
            bytes_append(&call->schema_text, schema->definition.data, schema->definition.len);
        else
            wrap(schema, &call->schema_text);
        bytes_put_u8(&call->schema_text, 0);
        submit_schema(call, subscribes ? REGISTRY_CHECK : REGISTRY_REGISTER, on_result);
        return;
    }
    call->is_busy = true;
    registry_submit(&call->connection->base.session, &call->registry, &request, on_result);
}
