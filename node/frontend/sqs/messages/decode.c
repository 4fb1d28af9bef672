#include "node/frontend/sqs/messages/message.h"

#include "node/frontend/common/http/trace_context.h"
#include "node/frontend/sqs/messages/request.h"
#include "node/frontend/sqs/messages/text.h"
#include "proto/reserved_headers.h"
#include "proto/security/base64.h"
#include "proto/util/memory.h"

static void *allocate(struct sqs_message *m, size_t size)
{
    void *memory = memory_alloc(size);
    bytes_append(&m->allocations, &memory, sizeof memory);
    return memory;
}

/* Adds a header with a copy of `text`, which follows `scope` and a space unless `scope` is NULL. */
static void add_header(struct sqs_message *m, const char *name, const char *scope, const char *text)
{
    size_t size = (scope != NULL ? strlen(scope) + 1 : 0) + strlen(text);
    char *value = allocate(m, size + 1);
    snprintf(value, size + 1, "%s%s%s", scope != NULL ? scope : "", scope != NULL ? " " : "", text);
    struct record_header header = {name, strlen(name), (const unsigned char *)value, size};
    bytes_append(&m->headers, &header, sizeof header);
}

/* Replaces the text at `*data` with its decoded bytes. Returns false if it is not base64. */
static bool decode_base64(struct sqs_message *m, const unsigned char **data, size_t *size)
{
    if (*size == 0)
        return true;
    unsigned char *decoded = allocate(m, *size);
    ssize_t decoded_size = base64_decode((const char *)*data, *size, decoded, *size);
    if (decoded_size < 0)
        return false;
    *data = decoded;
    *size = (size_t)decoded_size;
    return true;
}

static bool decode_attribute(struct sqs_message *m, const char *name, json_t *object, struct sqs_attribute *a,
                             struct sqs_error *error)
{
    static const struct sqs_parameter members[] = {
        {"DataType", JSON_STRING, true},         {"StringValue", JSON_STRING, false},
        {"BinaryValue", JSON_STRING, false},     {"StringListValues", JSON_ARRAY, false},
        {"BinaryListValues", JSON_ARRAY, false}, {0}};
    if (!sqs_check_parameters(object, members, error))
        return false;
    json_t *type = json_object_get(object, "DataType");
    *a = (struct sqs_attribute){.type = json_string_value(type), .type_size = json_string_length(type)};
    bool is_binary = sqs_attribute_is_binary(a);
    json_t *value = json_object_get(object, is_binary ? "BinaryValue" : "StringValue");
    a->header = (struct record_header){name, strlen(name), (const unsigned char *)json_string_value(value),
                                       json_string_length(value)};

    if (json_array_size(json_object_get(object, "StringListValues")) > 0 ||
        json_array_size(json_object_get(object, "BinaryListValues")) > 0)
        return sqs_error_set(error, "UnsupportedOperation",
                             "Message attribute list values are not supported.");
    if (!sqs_attribute_check(a, error))
        return false;
    if (json_string_length(json_object_get(object, is_binary ? "StringValue" : "BinaryValue")) > 0)
        return sqs_error_set(error, "InvalidParameterValue",
                             "The message attribute '%s' has multiple values.", name);
    if (is_binary && !decode_base64(m, &a->header.value, &a->header.value_size))
        return sqs_error_set(error, "InvalidParameterValue",
                             "The BinaryValue of the message attribute '%s' is not base64.", name);
    return true;
}

/* The attribute's strings are zero-terminated, because they are from the request. */
static bool store_attribute(struct sqs_message *m, const struct sqs_attribute *a, struct sqs_error *error)
{
    const struct record_header *h = &a->header;
    if (message_header_has_name(h, SQS_ATTRIBUTE_ENCODING)) {
        bool is_base64 = h->value_size == strlen("base64") && memcmp(h->value, "base64", h->value_size) == 0;
        if (is_base64 && decode_base64(m, &m->record.value, &m->record.value_size))
            return true;
        return sqs_error_set(
            error, "InvalidParameterValue",
            "The message attribute '%s' needs the value 'base64' and a body in padded base64.", h->key);
    }
    if (header_is_mapped(h))
        return true;
    bytes_append(&m->headers, h, sizeof *h);
    if (strcmp(a->type, "String") != 0 && !message_header_is_reserved(h))
        add_header(m, HEADER_DATA_TYPE, h->key, a->type);
    return true;
}

static bool decode_attributes(struct sqs_message *m, json_t *map, struct sqs_error *error)
{
    if (json_object_size(map) > SQS_ATTRIBUTES_MAX)
        return sqs_error_set(error, "InvalidParameterValue",
                             "Number of message attributes [%zu] exceeds the allowed maximum [%d].",
                             json_object_size(map), SQS_ATTRIBUTES_MAX);
    struct sqs_attribute attributes[SQS_ATTRIBUTES_MAX];
    size_t count = 0;
    const char *name;
    json_t *value;
    json_object_foreach (map, name, value) {
        struct sqs_attribute *a = &attributes[count++];
        if (!decode_attribute(m, name, value, a, error) || !store_attribute(m, a, error))
            return false;
        m->size += a->header.key_size + a->type_size + a->header.value_size;
    }
    json_object_set_new(m->result, "MD5OfMessageAttributes", sqs_attributes_digest(attributes, count));
    return true;
}

static bool decode_system_attributes(struct sqs_message *m, json_t *map, struct sqs_error *error)
{
    const char *name;
    json_t *value;
    json_object_foreach (map, name, value) {
        struct sqs_attribute a;
        if (!decode_attribute(m, name, value, &a, error))
            return false;
        if (strcmp(name, "AWSTraceHeader") != 0 || strcmp(a.type, "String") != 0)
            return sqs_error_set(
                error, "InvalidParameterValue",
                "Message system attribute '%s' is invalid. Only the String AWSTraceHeader can be sent.",
                name);
        add_header(m, SQS_HEADER_TRACE, NULL, (const char *)a.header.value);
        json_object_set_new(m->result, "MD5OfMessageSystemAttributes", sqs_attributes_digest(&a, 1));
    }
    return true;
}

static bool decode_body(struct sqs_message *m, json_t *entry, struct sqs_error *error)
{
    json_t *body = json_object_get(entry, "MessageBody");
    m->record.value = (const unsigned char *)json_string_value(body);
    m->record.value_size = m->size = json_string_length(body);
    bool is_encoded =
        json_object_get(json_object_get(entry, "MessageAttributes"), SQS_ATTRIBUTE_ENCODING) != NULL;
    if (!is_encoded && m->size == 0)
        return sqs_error_set(error, "MissingParameter",
                             "The request must contain the parameter MessageBody.");
    if (!is_encoded && !sqs_is_text(m->record.value, m->size))
        return sqs_error_set(error, "InvalidMessageContents",
                             "Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | #x20 "
                             "to #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF");
    json_object_set_new(m->result, "MD5OfMessageBody", sqs_md5(m->record.value, m->size));
    return true;
}

static bool decode_group_and_dedup_id(struct sqs_message *m, json_t *entry,
                                      const struct sqs_send_options *options, struct sqs_error *error)
{
    const char *group, *id;
    if (!sqs_get_token(entry, "MessageGroupId", &group, error) ||
        !sqs_get_token(entry, "MessageDeduplicationId", &id, error))
        return false;
    m->record.key = (const unsigned char *)group;
    m->record.key_size = group != NULL ? strlen(group) : 0;
    char digest[SQS_SHA256_TEXT_SIZE];
    if (id == NULL && options->deduplicates_content) {
        sqs_sha256(m->record.value, m->record.value_size, digest);
        id = digest;
    }
    if (id != NULL)
        add_header(m, HEADER_DEDUP_ID, options->deduplicates_per_group ? group : NULL, id);
    return true;
}

static void inherit_header(void *data, const char *name, const char *value)
{
    add_header(data, name, NULL, value);
}

const char *sqs_trace_header(const struct http_request *request)
{
    const char *trace = http_header(request, "X-Amzn-Trace-Id");
    return trace != NULL && sqs_is_text(trace, strlen(trace)) ? trace : NULL;
}

/* These headers are last, so they never displace the sender's attributes from a response. */
static void inherit_trace_context(struct sqs_message *m, const struct http_request *request)
{
    const struct record_header *headers = (const struct record_header *)m->headers.data;
    unsigned own_kinds = 0;
    const char *trace = sqs_trace_header(request);
    for (size_t i = 0; i < m->headers.size / sizeof *headers; i++) {
        own_kinds |= trace_context_kind_of(headers[i].key, headers[i].key_size);
        if (message_header_has_name(&headers[i], SQS_HEADER_TRACE))
            trace = NULL;
    }
    if (trace != NULL)
        add_header(m, SQS_HEADER_TRACE, NULL, trace);
    trace_context_inherit(request, own_kinds, inherit_header, m);
}

bool sqs_message_decode(struct sqs_message *m, json_t *entry, const char *id,
                        const struct sqs_send_options *options, struct sqs_error *error)
{
    *m = (struct sqs_message){.result = json_pack("{ss}", "MessageId", id)};
    /* The id is first, so an attribute can have the same name. */
    add_header(m, HEADER_MESSAGE_ID, NULL, id);
    if (options->user != NULL)
        add_header(m, HEADER_USER, NULL, options->user);
    bool is_valid = decode_body(m, entry, error) && decode_group_and_dedup_id(m, entry, options, error) &&
                    decode_attributes(m, json_object_get(entry, "MessageAttributes"), error) &&
                    decode_system_attributes(m, json_object_get(entry, "MessageSystemAttributes"), error);
    if (is_valid && options->request != NULL)
        inherit_trace_context(m, options->request);
    m->record.headers = (const struct record_header *)m->headers.data;
    m->record.header_count = m->headers.size / sizeof *m->record.headers;
    return is_valid;
}

void sqs_message_set_id(struct sqs_message *m, const char *id)
{
    struct record_header *first = (struct record_header *)m->headers.data;
    first->value_size = strlen(id);
    unsigned char *value = allocate(m, first->value_size);
    memcpy(value, id, first->value_size);
    first->value = value;
    json_object_set_new(m->result, "MessageId", json_string(id));
}

void sqs_message_close(struct sqs_message *m)
{
    void **allocations = (void **)m->allocations.data;
    for (size_t i = 0; i < m->allocations.size / sizeof *allocations; i++)
        free(allocations[i]);
    bytes_close(&m->allocations);
    bytes_close(&m->headers);
    json_decref(m->result);
}
