/* Passes the messages of a result through the decoder; see decoding.h. */
#include "node/api/decoding.h"
#include "node/api/operations.h"
#include "node/api/values.h"
#include "node/service/schemas/decoder.h"
#include "proto/contract.h"
#include "proto/queue/message.h"
#include "proto/security/base64.h"

enum { PARTS = 2, PREFIX_BASE64_SIZE = BASE64_TEXT_SIZE(SCHEMA_PREFIX_SIZE) - 1 };

/* The names of a message's members. A prefix contains a zero, so it always appears in base64. */
static const struct message_part {
    const char *name, *base64, *full_size, *json, *schema;
} parts[PARTS] = {
    {"key", "key_base64", "key_bytes", "key_json", "key_schema"},
    {"value", "value_base64", "value_bytes", "value_json", "value_schema"},
};

struct decoding_destination {
    json_t *message;
    const struct message_part *part;
};

struct decoding {
    struct api_call *call;
    json_t *result;
    api_done_cb done;
    struct decoder_req req;
    struct decoder_item *items;
    struct decoding_destination *destinations; /* One for each item. */
    size_t count, capacity;
};

static bool has_prefix(const json_t *base64)
{
    unsigned char start[PREFIX_BASE64_SIZE];
    if (json_string_length(base64) < PREFIX_BASE64_SIZE)
        return false;
    ssize_t size = base64_decode(json_string_value(base64), PREFIX_BASE64_SIZE, start, sizeof(start));
    return size > 0 && schema_prefix_id(start, (size_t)size) != 0;
}

/* The body of a JMS map or stream is a section of AMQP 1.0, which also starts with a zero. */
static bool is_encoded_section(const json_t *message, const unsigned char *data)
{
    const json_t *headers = json_object_get(message, "headers");
    for (size_t i = 0; data[1] == 0x53 && i < json_array_size(headers); i++) {
        const char *name = json_string_value(json_object_get(json_array_get(headers, i), "name"));
        if (name != NULL && strcmp(name, HEADER_BODY_FORM) == 0)
            return true;
    }
    return false;
}

/* A trace names the topic or queue in each message. */
static const char *preferred_subject(struct api_call *call, json_t *message, const struct message_part *part)
{
    const char *name = api_string(call, "queue", NULL);
    const char *vhost = name != NULL ? api_vhost(call) : json_string_value(json_object_get(message, "vhost"));
    if (name == NULL)
        name = api_string(call, "topic", json_string_value(json_object_get(message, "name")));
    if (name == NULL)
        return "";
    char subject[DECODER_SUBJECT_SIZE];
    decoder_preferred_subject(call->session->service, vhost, name, part->name, subject);
    return strcpy(api_allocate(call, strlen(subject) + 1), subject);
}

static void add_item(struct decoding *d, json_t *message, const struct message_part *part)
{
    const json_t *base64 = json_object_get(message, part->base64);
    if (!has_prefix(base64))
        return;
    size_t length = json_string_length(base64);
    unsigned char *data = api_allocate(d->call, length);
    ssize_t size = base64_decode(json_string_value(base64), length, data, length);
    if (size < 0 || is_encoded_section(message, data))
        return;
    d->destinations[d->count] = (struct decoding_destination){message, part};
    d->items[d->count++] = (struct decoder_item){
        .data = data,
        .size = (size_t)size,
        .is_truncated = json_integer_value(json_object_get(message, part->full_size)) > size,
        .preferred_subject = preferred_subject(d->call, message, part)};
}

static json_t *describe_schema(const struct decoder_item *item)
{
    json_t *schema = json_pack("{si}", "id", item->id);
    if (item->subject != NULL)
        json_object_update_new(schema, json_pack("{ss so si}", "format", item->format, "subject",
                                                 value_of_text(item->subject), "version", item->version));
    if (item->error != NULL)
        json_object_set_new(schema, "error", value_of_text(item->error));
    return schema;
}

/* The JSON stays text, because the parsers of many clients would round its 64-bit integers. */
static void respond(struct decoding *d)
{
    for (size_t i = 0; i < d->count; i++) {
        const struct decoding_destination *to = &d->destinations[i];
        if (d->items[i].json != NULL)
            json_object_set_new(to->message, to->part->json, value_of_text(d->items[i].json));
        json_object_set_new(to->message, to->part->schema, describe_schema(&d->items[i]));
    }
    d->done(d->call, operation_status(d->call->operation), d->result);
}

static void on_decoded(struct decoder_req *req, int status)
{
    (void)status;
    respond(container_of(req, struct decoding, req));
}

static void cancel(struct api_call *call)
{
    async_cancel(&((struct decoding *)call->state)->req.async);
}

/* Calls `visit` for each part of a message, and for each value that an edit has replaced. */
static void visit_parts(struct decoding *d, json_t *message,
                        void (*visit)(struct decoding *d, json_t *object, const struct message_part *part))
{
    const json_t *history = json_object_get(message, "history");
    for (size_t k = 0; k < PARTS; k++)
        visit(d, message, &parts[k]);
    for (size_t i = 0; i < json_array_size(history); i++) {
        const json_t *replaced = json_object_get(json_array_get(history, i), "replaced");
        for (size_t k = 0; k < json_array_size(replaced); k++)
            visit(d, json_array_get(replaced, k), &parts[PARTS - 1]);
    }
}

static void visit_messages(struct decoding *d,
                           void (*visit)(struct decoding *d, json_t *object, const struct message_part *part))
{
    json_t *member = json_object_get(d->result, d->call->operation->messages);
    for (size_t i = 0; i < (json_is_object(member) ? 1 : json_array_size(member)); i++) {
        json_t *entry = json_is_object(member) ? member : json_array_get(member, i);
        visit_parts(d, d->call->operation->is_stream ? json_object_get(entry, "data") : entry, visit);
    }
}

static void count_item(struct decoding *d, json_t *object, const struct message_part *part)
{
    d->capacity += has_prefix(json_object_get(object, part->base64));
}

void api_decode_messages(struct api_call *call, json_t *result, api_done_cb done)
{
    bool is_stream = call->operation->is_stream;
    struct decoding *d = call->state = api_allocate(call, sizeof(*d));
    *d = (struct decoding){call, api_keep(call, json_incref(result)), .done = done};
    visit_messages(d, count_item);
    d->items = api_allocate(call, d->capacity * sizeof(*d->items));
    d->destinations = api_allocate(call, d->capacity * sizeof(*d->destinations));
    visit_messages(d, add_item);
    /* The first call of a stream is canceled so that it does not wait, but its events reach the client. */
    api_on_cancel(call, is_stream && api_is_canceled(call) ? NULL : cancel);
    if (d->count == 0 || !decoder_start(call->session, &d->req, d->items, d->count, on_decoded))
        respond(d);
}
