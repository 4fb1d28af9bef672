#include "node/frontend/sqs/messages/message.h"

#include "node/frontend/sqs/messages/text.h"
#include "node/service/queues/consume/leases.h"
#include "node/service/timestamps.h"
#include <inttypes.h>
#include <openssl/sha.h>

enum {
    HEADERS_EXAMINED_MAX = 128, /* Limit on the unreserved headers of a record that can become attributes. */
    ADDED_ATTRIBUTES_MAX = 3,   /* The encoding, the key and the number of omitted headers. */
};

/* ---- the id ---- */

/* Returns the header if it can be a MessageId, or NULL. Some frameworks parse the id as a UUID. */
static const struct record_header *id_header(const struct record *record, const char *name)
{
    const struct record_header *h = message_header(record, name);
    return h != NULL && sqs_is_uuid(h->value, h->value_size) ? h : NULL;
}

static json_t *encode_id(const struct delivery *delivery, uint64_t queue_id)
{
    const struct record_header *h = id_header(&delivery->record, SQS_HEADER_ID);
    if (h == NULL)
        h = id_header(&delivery->record, HEADER_MESSAGE_ID);
    if (h != NULL)
        return json_stringn((const char *)h->value, h->value_size);
    const uint64_t position[] = {htobe64(queue_id), htobe64(delivery->ref.partition),
                                 htobe64((uint64_t)delivery->ref.offset),
                                 htobe64((uint64_t)delivery->record.timestamp_ms)};
    unsigned char digest[SHA256_DIGEST_LENGTH];
    char id[SQS_UUID_TEXT_SIZE];
    SHA256((const unsigned char *)position, sizeof position, digest);
    sqs_format_uuid(digest, 8, id);
    return json_string(id);
}

/* ---- message attributes ---- */

struct selection {
    const struct record_header *types[SQS_ATTRIBUTES_MAX];
    size_t type_count;
    struct sqs_attribute attributes[HEADERS_EXAMINED_MAX + ADDED_ATTRIBUTES_MAX];
    json_t *map; /* The same attributes. Its size is their number. */
};

/* Returns the size of the prefix if the header's value starts with `scope` and a space, and otherwise 0. */
static size_t scope_size(const struct record_header *h, const void *scope, size_t size)
{
    return size > 0 && h->value_size > size && h->value[size] == ' ' && memcmp(h->value, scope, size) == 0
               ? size + 1
               : 0;
}

/* The topic's scope is its name, and then a colon and a time unless the record is older than that rule. */
static size_t topic_scope_size(const struct record_header *id, const struct record_header *topic)
{
    const unsigned char *end = memchr(id->value, ' ', id->value_size);
    size_t size = end != NULL ? (size_t)(end - id->value) : 0, name_size = topic->value_size;
    bool has_name = name_size > 0 && size >= name_size && memcmp(id->value, topic->value, name_size) == 0;
    return has_name && (size == name_size || id->value[name_size] == ':') ? size + 1 : 0;
}

static bool matches(const char *pattern, size_t size, const struct record_header *h)
{
    if (strcmp(pattern, "All") == 0 || strcmp(pattern, "*") == 0 || strcmp(pattern, ".*") == 0)
        return true;
    /* As in SQS, the period is not part of the prefix. */
    if (size > 2 && memcmp(pattern + size - 2, ".*", 2) == 0)
        return h->key_size >= size - 2 && memcmp(h->key, pattern, size - 2) == 0;
    return h->key_size == size && memcmp(h->key, pattern, size) == 0;
}

static bool is_requested(json_t *patterns, const struct record_header *h)
{
    for (size_t i = 0; i < json_array_size(patterns); i++) {
        json_t *pattern = json_array_get(patterns, i);
        if (matches(json_string_value(pattern), json_string_length(pattern), h))
            return true;
    }
    return false;
}

/* Returns false if the attribute would be invalid, or if its name is in use. */
static bool add_typed(struct selection *s, const struct record_header *h, const char *type, size_t type_size)
{
    struct sqs_attribute a = {*h, type, type_size};
    struct sqs_error ignored;
    if (!sqs_attribute_check(&a, &ignored) || json_object_getn(s->map, h->key, h->key_size) != NULL)
        return false;
    s->attributes[json_object_size(s->map)] = a;
    json_object_setn_new(s->map, h->key, h->key_size, sqs_attribute_encode(&a));
    return true;
}

/* Uses the first type that fits the value, because any producer can have written the stored type. */
static bool add(struct selection *s, const struct record_header *h)
{
    for (size_t i = 0; i < s->type_count; i++) {
        const struct record_header *type = s->types[i];
        size_t at = scope_size(type, h->key, h->key_size);
        if (at > 0 && add_typed(s, h, (const char *)type->value + at, type->value_size - at))
            return true;
    }
    return add_typed(s, h, "String", strlen("String")) || add_typed(s, h, "Binary", strlen("Binary"));
}

/* Returns the number of headers that had to be omitted. */
static size_t add_headers(struct selection *s, const struct record *record, json_t *patterns)
{
    for (size_t i = 0; i < record->header_count && s->type_count < SQS_ATTRIBUTES_MAX; i++)
        if (message_header_has_name(&record->headers[i], HEADER_DATA_TYPE))
            s->types[s->type_count++] = &record->headers[i];
    const struct record_header *id = id_header(record, HEADER_MESSAGE_ID);
    size_t examined = 0, omitted = 0;
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        if (h == id || message_header_is_reserved(h))
            continue;
        if (++examined > HEADERS_EXAMINED_MAX || (is_requested(patterns, h) && !add(s, h)))
            omitted++;
    }
    return omitted;
}

static struct record_header header_of(const char *name, const void *value, size_t size)
{
    return (struct record_header){name, strlen(name), value, size};
}

static void set_attributes(json_t *message, const struct record *record, json_t *patterns, bool is_encoded)
{
    struct selection s = {.map = json_object()};
    /* The body is ambiguous without this attribute, so it need not be requested. */
    struct record_header encoding = header_of(SQS_ATTRIBUTE_ENCODING, "base64", strlen("base64"));
    if (is_encoded)
        add(&s, &encoding);
    struct record_header key = header_of(HEADER_KEY, record->key, record->key_size);
    if (key.value_size > 0 && !sqs_is_token(key.value, key.value_size) && is_requested(patterns, &key))
        add(&s, &key);

    char number[24];
    size_t omitted_count = add_headers(&s, record, patterns);
    snprintf(number, sizeof number, "%zu", omitted_count);
    struct record_header omitted = header_of(SQS_ATTRIBUTE_OMITTED, number, strlen(number));
    if (omitted_count > 0 && is_requested(patterns, &omitted))
        add_typed(&s, &omitted, "Number", strlen("Number"));

    if (json_object_size(s.map) > 0) {
        json_object_set(message, "MessageAttributes", s.map);
        json_object_set_new(message, "MD5OfMessageAttributes",
                            sqs_attributes_digest(s.attributes, json_object_size(s.map)));
    }
    json_decref(s.map);
}

/* ---- system attributes ---- */

json_t *sqs_sequence_number(int64_t offset)
{
    return json_sprintf("1%019" PRId64, offset);
}

/* Returns NULL if the header is missing or binary. */
static json_t *encode_text(const struct record_header *h)
{
    return h != NULL && sqs_is_text(h->value, h->value_size)
               ? json_stringn((const char *)h->value, h->value_size)
               : NULL;
}

/* A value that is not a token becomes its digest, so different values remain different. */
static json_t *encode_token(const void *data, size_t size)
{
    if (sqs_is_token(data, size))
        return json_stringn(data, size);
    char digest[SQS_SHA256_TEXT_SIZE];
    sqs_sha256(data, size, digest);
    return json_string(digest);
}

/* A queue does not store the time of a delivery. After the first one, the result is the earliest time at
 * which that delivery was possible. */
static int64_t first_receive_ms(const struct delivery *delivery, const struct sqs_receive_options *options)
{
    const int64_t now_ms = options->now_ms,
                  due_ms = service_due_timestamp(options->service, &delivery->record);
    int64_t ready_ms = delivery->record.timestamp_ms;
    if (due_ms > ready_ms && due_ms <= now_ms) /* Otherwise the delay was shortened. */
        ready_ms = due_ms;
    return delivery->ref.delivery == 1 && now_ms > ready_ms ? now_ms : ready_ms;
}

static json_t *encode_system_attributes(const struct delivery *delivery, json_t *id,
                                        const struct sqs_receive_options *options)
{
    const struct record *record = &delivery->record;
    json_t *map = json_object();
    json_t *sender = encode_text(message_header(record, HEADER_USER));
    json_object_set_new(map, "SenderId", sender != NULL ? sender : json_string(SESSION_ANONYMOUS));
    json_object_set_new(map, "SentTimestamp", json_sprintf("%" PRId64, record->timestamp_ms));
    json_object_set_new(map, "ApproximateReceiveCount", json_sprintf("%" PRIu32, delivery->ref.delivery));
    json_object_set_new(map, "ApproximateFirstReceiveTimestamp",
                        json_sprintf("%" PRId64, first_receive_ms(delivery, options)));
    json_object_set_new(map, "AWSTraceHeader", encode_text(message_header(record, SQS_HEADER_TRACE)));
    if (options->is_fifo) {
        json_object_set_new(map, "SequenceNumber", sqs_sequence_number(delivery->ref.offset));
        /* Consumers of FIFO queues rely on both. A record without a key is a group of its own. */
        json_object_set(map, "MessageGroupId", id);
        json_object_set(map, "MessageDeduplicationId", id);
    }
    if (record->key_size > 0)
        json_object_set_new(map, "MessageGroupId", encode_token(record->key, record->key_size));
    const struct record_header *dedup = message_header(record, HEADER_DEDUP_ID);
    if (dedup != NULL && dedup->value_size > 0) {
        /* An SNS topic and then the group may precede the sender's id. */
        const struct record_header *topic = message_header(record, HEADER_EXCHANGE);
        size_t at = topic != NULL ? topic_scope_size(dedup, topic) : 0;
        const struct record_header rest = {.value = dedup->value + at, .value_size = dedup->value_size - at};
        at += scope_size(&rest, record->key, record->key_size);
        json_object_set_new(map, "MessageDeduplicationId",
                            encode_token(dedup->value + at, dedup->value_size - at));
    }
    return map;
}

json_t *sqs_message_encode(const struct delivery *delivery, const struct sqs_receive_options *options)
{
    const struct record *record = &delivery->record;
    char receipt[LEASE_RECEIPT_SIZE];
    lease_receipt_format((struct lease_ref){options->receipt_queue_id, delivery->ref}, receipt);
    bool is_text = sqs_is_text(record->value, record->value_size);
    json_t *body = is_text ? json_stringn_nocheck((const char *)record->value, record->value_size)
                           : sqs_base64(record->value, record->value_size);
    json_t *id = encode_id(delivery, options->queue_id);
    json_t *message = json_pack("{sossso}", "MessageId", id, "ReceiptHandle", receipt, "Body", body);
    json_object_set_new(message, "MD5OfBody", sqs_md5(json_string_value(body), json_string_length(body)));
    json_object_set_new(message, "Attributes", encode_system_attributes(delivery, id, options));
    set_attributes(message, record, options->attribute_names, !is_text);
    return message;
}
