/* Converts values to and from JSON; see values.h. */
#include "node/api/values.h"
#include "proto/node_id.h"
#include "proto/queue/history.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A header can take two bytes in a record, and takes HEADER_COST_BYTES as a JSON object. */
enum { HEADERS_SHOWN_MAX = 1000, HEADER_COST_BYTES = 256 };

const struct field header_fields[] = {
    STRING("name", OPTIONAL, "The name, as text."),
    STRING("name_base64", OPTIONAL, "The name, if it is binary."),
    STRING("value", OPTIONAL, "The value, as text."),
    STRING("value_base64", OPTIONAL, "The value, if it is binary."),
    NAMED("RecordHeader"),
};

const struct field schema_use_fields[] = {
    INTEGER("id", REQUIRED, "The schema's id in the registry."),
    STRING("format", OPTIONAL, "AVRO, PROTOBUF or JSON, if the user may read the schema."),
    STRING("subject", OPTIONAL, "A subject that has the schema, and that the user may read."),
    INTEGER("version", OPTIONAL, "The schema's version in that subject."),
    STRING("error", OPTIONAL, "The reason why the bytes were not decoded."),
    NAMED("SchemaUse"),
};

static const struct field replaced_fields[] = {
    STRING("part", REQUIRED, "body, key, or header and its name."),
    STRING("value", OPTIONAL, "The previous value, as text. It is absent if there was none."),
    STRING("value_base64", OPTIONAL, "The previous value, if it is binary."),
    STRING("value_json", OPTIONAL, "The previous value as JSON text, if it was decoded with its schema."),
    OBJECT("value_schema", OPTIONAL, schema_use_fields, "Present if it starts with a schema id."),
    NAMED("ReplacedValue"),
};

const struct field history_fields[] = {
    INTEGER("time_ms", REQUIRED, "The time of the event."),
    STRING("text", REQUIRED, "The event, as a sentence."),
    OBJECT("replaced", OPTIONAL | LIST, replaced_fields, "The values that an edit has replaced."),
    NAMED("HistoryEvent"),
};

json_t *value_of_text(const char *text)
{
    json_t *value = json_string(text);
    if (value != NULL)
        return value;

    char *copy = memory_strdup(text);
    utf8_repair(copy);
    value = json_string(copy);
    free(copy);
    return value;
}

json_t *value_of_ids(const uint32_t *ids, size_t count)
{
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++) {
        size_t first = 0;
        while (!nodes_share_host(ids[first], ids[i]))
            first++;
        if (first == i)
            json_array_append_new(list, json_integer(host_of_node(ids[i])));
    }
    return list;
}

/* Bytes with a zero count as binary, because many JSON parsers reject it. So does much data that is full of
 * control characters, each of which would take six bytes. */
static bool is_binary(const unsigned char *data, size_t size)
{
    enum { LARGE_BYTES = 64 * 1024, ESCAPE_BYTES = 6 };
    size_t controls = 0;
    for (size_t i = 0; size > LARGE_BYTES && i < size; i++)
        controls += data[i] < ' ' && data[i] != '\n' && data[i] != '\r' && data[i] != '\t';
    return controls > size / ESCAPE_BYTES || memchr(data, 0, size) != NULL;
}

void value_set_bytes(json_t *object, const char *name, const void *data, size_t size)
{
    char member[32];
    if (data == NULL)
        return;
    if (!is_binary(data, size) && json_object_set_new(object, name, json_stringn(data, size)) == 0)
        return;
    char *text = memory_alloc(BASE64_TEXT_SIZE(size));
    base64_encode(data, size, text);
    snprintf(member, sizeof(member), "%s_base64", name);
    json_object_set_new(object, member, json_string_nocheck(text));
    free(text);
}

static size_t shown_headers(const struct record *record)
{
    return record->header_count < HEADERS_SHOWN_MAX ? record->header_count : HEADERS_SHOWN_MAX;
}

size_t value_record_bytes(const struct record *record)
{
    size_t count = shown_headers(record);
    return batch_record_size_bound(record->key_size, record->value_size, record->headers, count) +
           count * HEADER_COST_BYTES;
}

json_t *value_of_record(const struct record *record)
{
    json_t *object = json_pack("{sI sI}", "offset", (json_int_t)record->offset, "timestamp_ms",
                               (json_int_t)record->timestamp_ms);
    json_t *headers = json_array();
    value_set_bytes(object, "key", record->key, record->key_size);
    value_set_bytes(object, "value", record->value, record->value_size);
    for (size_t i = 0; i < shown_headers(record); i++) {
        json_t *header = json_object();
        value_set_bytes(header, "name", record->headers[i].key, record->headers[i].key_size);
        value_set_bytes(header, "value", record->headers[i].value, record->headers[i].value_size);
        json_array_append_new(headers, header);
    }
    json_object_set_new(object, "headers", headers);
    if (record->header_count > HEADERS_SHOWN_MAX)
        json_object_set_new(object, "omitted_headers",
                            json_integer((json_int_t)(record->header_count - HEADERS_SHOWN_MAX)));
    return object;
}

static void add_event(void *history, const struct history_event *event)
{
    json_t *replaced = event->replaced_count > 0 ? json_array() : NULL;
    for (size_t i = 0; i < event->replaced_count; i++) {
        char part[HISTORY_PART_SIZE];
        json_t *item = json_pack("{so}", "part", value_of_text(history_part(&event->replaced[i], part)));
        value_set_bytes(item, "value", event->replaced[i].value, event->replaced[i].value_size);
        json_array_append_new(replaced, item);
    }
    json_array_append_new(history, json_pack("{sI so so*}", "time_ms", (json_int_t)event->time_ms, "text",
                                             value_of_text(event->text), "replaced", replaced));
}

void value_set_history(json_t *message, const struct record *record)
{
    struct record shown = *record;
    json_t *history = json_array();
    shown.header_count = shown_headers(record);
    history_each(&shown, add_event, history);
    if (json_array_size(history) > 0)
        json_object_set(message, "history", history);
    json_decref(history);
}

const struct record_header *value_to_headers(struct api_call *call, json_t *map, size_t *count)
{
    struct record_header *headers = api_allocate(call, json_object_size(map) * sizeof(*headers));
    const char *name;
    json_t *value;
    *count = 0;
    json_object_foreach (map, name, value)
        headers[(*count)++] = (struct record_header){
            name, strlen(name), (const unsigned char *)json_string_value(value), json_string_length(value)};
    return headers;
}

/* Returns false if both members are present, or if the second one is not base64. */
static bool get_bytes(struct api_call *call, const json_t *text, const json_t *base64,
                      const unsigned char **data, size_t *size)
{
    *data = (const unsigned char *)json_string_value(text);
    *size = json_string_length(text);
    if (base64 == NULL)
        return true;
    size_t capacity = json_string_length(base64);
    unsigned char *decoded = api_allocate(call, capacity);
    ssize_t decoded_size = base64_decode(json_string_value(base64), capacity, decoded, capacity);
    *data = decoded;
    *size = (size_t)decoded_size;
    return text == NULL && decoded_size >= 0;
}

const char *value_to_record(struct api_call *call, json_t *object, struct record *record)
{
    *record = (struct record){.timestamp_ms = service_wall_ms(call->service)};
    record->headers = value_to_headers(call, json_object_get(object, "headers"), &record->header_count);
    if (!get_bytes(call, json_object_get(object, "key"), json_object_get(object, "key_base64"), &record->key,
                   &record->key_size))
        return "key_base64 must be base64 with padding, and excludes key";
    if (!get_bytes(call, json_object_get(object, "value"), json_object_get(object, "value_base64"),
                   &record->value, &record->value_size))
        return "value_base64 must be base64 with padding, and excludes value";
    return NULL;
}
