/* Handles SEND, and converts between frames and records (docs/reference/stomp.md). */
#include "node/env/limit_usage.h"
#include "node/frontend/common/destinations/address.h"
#include "node/frontend/common/destinations/instructions.h"
#include "node/frontend/stomp/stomp_connection.h"
#include "node/selector/jms_fields.h"
#include "node/service/timestamps.h"
#include "proto/amqp/header_types.h"
#include "proto/amqp/table.h"
#include "proto/queue/expiry.h"
#include "proto/reserved_headers.h"
#include "proto/util/memory.h"
#include "proto/util/utf8.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#define HEADER_DELIVERY_MODE "delivery-mode"
/* "text" or "bytes", if the content type suggests the other. A frame without content-length is text. */
#define HEADER_BODY_KIND "flotilla-stomp-body"
#define HEADER_OMITTED   "flotilla-omitted-headers"
#define DEAD_PREFIX      "flotilla-dead-"

enum { NUMBER_SIZE = 32 };

/* ---- addresses ---- */

struct alias {
    struct list node;
    struct fair_hold memory;
    char name[QUEUE_NAME_MAX + 1];
    struct destination destination; /* Its name is empty during the creation. */
};

static void on_temporary_created(struct destination_req *req, int status)
{
    struct stomp_connection *c = req->data;
    if (status == 0)
        LIST_ITEM(list_last(&c->aliases), struct alias, node)->destination = req->destination;
    stomp_on_destination(req, status);
}

static bool resolve_alias(struct stomp_connection *c, struct destination *d)
{
    LIST_FOR_EACH (node, &c->aliases) {
        const struct alias *a = LIST_ITEM(node, struct alias, node);
        if (a->destination.kind == d->kind && strcmp(a->name, d->name) == 0) {
            *d = a->destination;
            return true;
        }
    }
    if (!limit_admits(c->base.server->env, LIMIT_STOMP_TEMPORARIES, c->alias_count + 1))
        return stomp_reject(c, "%s", limit_message(c->base.server->env, LIMIT_STOMP_TEMPORARIES));
    struct fair_hold memory = {0};
    if (!session_take(&c->base.session, POOL_CLIENT_STATE_BYTES, sizeof(struct alias), &memory))
        return stomp_reject(c, "%s", session_pool_message(&c->base.session, POOL_CLIENT_STATE_BYTES));
    struct alias *a = memory_zalloc(sizeof *a);
    a->memory = memory;
    strcpy(a->name, d->name);
    list_push(&c->aliases, &a->node);
    limit_report(c->base.server->env, LIMIT_STOMP_TEMPORARIES, c, ++c->alias_count);
    destination_create_temporary(c->destinations, stomp_destination_req(c), d->kind, on_temporary_created);
    return stomp_suspend(c, c->stage);
}

bool stomp_resolve(struct stomp_connection *c, const char *address, const char *routing_type,
                   struct destination *d)
{
    struct error error;
    if (address == NULL)
        return stomp_reject(c, "the header destination is missing");
    bool is_topic = routing_type != NULL && strcasecmp(routing_type, "MULTICAST") == 0;
    if (destination_parse(address, strlen(address), is_topic ? DESTINATION_TOPIC : DESTINATION_QUEUE, d,
                          &error) != 0)
        return stomp_reject(c, "%s", error_describe(&error));
    const char *fitting = destination_is_queue(d) ? "ANYCAST" : "MULTICAST";
    /* In Artemis, a queue that is named together with its address can have either type. */
    if (routing_type != NULL && strcasecmp(routing_type, fitting) != 0 && strstr(address, "::") == NULL)
        return stomp_reject(c, "the routing type must be ANYCAST for a queue, and MULTICAST for a topic");
    return strncmp(address, "/temp-", strlen("/temp-")) != 0 || resolve_alias(c, d);
}

void stomp_aliases_close(struct stomp_connection *c)
{
    limit_report(c->base.server->env, LIMIT_STOMP_TEMPORARIES, c, 0);
    while (!list_empty(&c->aliases)) {
        struct alias *a = LIST_ITEM(list_first(&c->aliases), struct alias, node);
        list_remove(&a->node);
        fair_hold_close(&a->memory);
        free(a);
    }
}

static void put_address(struct stomp_connection *c, const char *header, const struct destination *d)
{
    static const char *const prefixes[] = {[DESTINATION_QUEUE] = "/queue/",
                                           [DESTINATION_TOPIC] = "/topic/",
                                           [DESTINATION_TEMPORARY_QUEUE] = "/remote-temp-queue/",
                                           [DESTINATION_TEMPORARY_TOPIC] = "/remote-temp-topic/"};
    char text[DESTINATION_TEXT_SIZE];
    destination_format(d, text);
    if (text[0] != '/') /* Otherwise only RabbitMQ's form can express it. */
        strcpy(stpcpy(text, prefixes[d->kind]), d->name);
    bool is_temporary = d->kind == DESTINATION_TEMPORARY_QUEUE || d->kind == DESTINATION_TEMPORARY_TOPIC;
    for (struct list *node = c->aliases.next; is_temporary && node != &c->aliases; node = node->next) {
        const struct alias *a = LIST_ITEM(node, struct alias, node);
        if (strcmp(a->destination.name, d->name) == 0)
            snprintf(text, sizeof text, "/%s%s", prefixes[d->kind] + strlen("/remote-"), a->name);
    }
    stomp_put(c, header, text);
}

void stomp_put_destination(struct stomp_connection *c, const struct destination *d)
{
    put_address(c, "destination", d);
}

/* ---- the headers with a meaning ---- */

/* These describe the frame or a delivery, or have their own code below. */
static bool is_frame_header(const struct record_header *h)
{
    static const char *const names[] = {
        "destination",  "destination-type",   "receipt",       "transaction", "content-length",
        "amq-msg-type", "subscription",       "ack",           "browser",     "redelivered",
        "persistent",   HEADER_DELIVERY_MODE, HEADER_REPLY_TO, "JMSXUserID"};
    for (size_t i = 0; i < sizeof names / sizeof names[0] && h->key_size > 0; i++)
        if (names[i][0] == h->key[0] && message_header_has_name(h, names[i]))
            return true;
    return false;
}

/* Returns true if a header of this name passes between frames and records as it is. A sender thus cannot
 * forge a header of a delivery, and a forwarded message is not delayed again. */
static bool is_passed_on(const struct record_header *h, const struct instruction *row)
{
    if (row == NULL)
        return !is_frame_header(h);
    if (row->effect == EFFECT_REJECTED || row->effect == EFFECT_REJECTED_IF_SET ||
        row->effect == EFFECT_DUPLICATE_ID)
        return true;
    return row->effect != EFFECT_GROUP && strncmp(row->name, "JMS", strlen("JMS")) == 0;
}

static bool starts_with(const void *data, size_t size, const char *prefix)
{
    return size >= strlen(prefix) && memcmp(data, prefix, strlen(prefix)) == 0;
}

static bool is_text(const struct record *record)
{
    const struct record_header *kind = message_header(record, HEADER_BODY_KIND),
                               *h = kind != NULL ? kind : message_header(record, HEADER_CONTENT_TYPE);
    return h != NULL && starts_with(h->value, h->value_size, "text");
}

/* ---- from a frame to a record ---- */

static struct record_header header_of(const char *name, const char *value)
{
    return (struct record_header){name, strlen(name), (const unsigned char *)value, strlen(value)};
}

static void add_header(struct stomp_connection *c, struct record *record, struct record_header h)
{
    bytes_append(&c->frontend->headers, &h, sizeof h);
    record->headers = (const struct record_header *)c->frontend->headers.data;
    record->header_count++;
}

/* Returns false if it has rejected the frame. */
static bool import_header(struct stomp_connection *c, const struct stomp_header *given, struct publication *p)
{
    struct record_header h = header_of(given->name, given->value);
    const struct instruction *row = instruction_find(IN_SEND, h.key, h.key_size);
    struct record_header added = {0};
    struct error error;
    if (utf8_span(given->name, h.key_size) < h.key_size ||
        utf8_span(given->value, h.value_size) < h.value_size)
        return stomp_reject(c, "the names and values of headers must be UTF-8");
    if (row != NULL && instruction_apply(row, &h, p, &added, &error) != 0)
        return stomp_reject(c, "%s", error_describe(&error));
    if (added.key != NULL)
        add_header(c, &p->record, added);
    if (!message_header_is_reserved(&h) && is_passed_on(&h, row))
        add_header(c, &p->record, h);
    return true;
}

/* These headers are the last of the record, so that STOMP's own take precedence. */
static void import_reserved(struct stomp_connection *c, const struct stomp_frame *f, struct record *record)
{
    for (size_t i = 0; i < f->header_count; i++) {
        const struct record_header h = header_of(f->headers[i].name, f->headers[i].value);
        if (message_header_is_reserved(&h) && instruction_find(IN_SEND, h.key, h.key_size) == NULL &&
            !header_is_mapped(&h))
            add_header(c, record, h);
    }
}

static void import_body(struct stomp_connection *c, const struct stomp_frame *f, struct record *record)
{
    const char *kind = stomp_header(f, "amq-msg-type");
    bool wants_text =
        kind != NULL ? strcasecmp(kind, "text") == 0 : stomp_header(f, "content-length") == NULL;
    record->value = f->body;
    record->value_size = f->body_size;
    if (wants_text && stomp_header(f, HEADER_CONTENT_TYPE) == NULL)
        add_header(c, record, header_of(HEADER_CONTENT_TYPE, "text/plain; charset=utf-8"));
    if (is_text(record) != wants_text)
        add_header(c, record, header_of(HEADER_BODY_KIND, wants_text ? "text" : "bytes"));
}

static void on_writable(void *data)
{
    stomp_set_wait(data, STOMP_WAIT_PUBLISHER, false);
}

static void publish(struct stomp_connection *c, const struct publication *p)
{
    if (c->publisher == NULL)
        c->publisher = publisher_create(
            &c->base.session,
            &(struct publisher_options){c->vhost, .stops_at_error = true, .data = c,
                                        .completed = stomp_on_published, .writable = on_writable});
    c->sent = publisher_send(c->publisher, p);
    if (publisher_is_full(c->publisher))
        stomp_set_wait(c, STOMP_WAIT_PUBLISHER, true);
}

bool stomp_handle_send(struct stomp_connection *c, const struct stomp_frame *f)
{
    enum { IS_NEW, IS_PREPARED };
    const char *reply_to = stomp_header(f, HEADER_REPLY_TO);
    char reply_address[DESTINATION_TEXT_SIZE];
    struct destination d, reply;
    struct stomp_transaction *t;
    struct publication p = {0};
    if (!stomp_transaction_of(c, f, &t) ||
        !stomp_resolve(c, stomp_header(f, "destination"), stomp_header(f, "destination-type"), &d) ||
        (reply_to != NULL && !stomp_resolve(c, reply_to, NULL, &reply)))
        return false;
    bytes_clear(&c->frontend->headers);
    for (size_t i = 0; i < f->header_count; i++)
        if (!import_header(c, &f->headers[i], &p))
            return false;
    if (c->stage == IS_NEW && !destination_is_ready(c->destinations, &d)) {
        destination_prepare(c->destinations, stomp_destination_req(c), &d, stomp_on_destination);
        return stomp_suspend(c, IS_PREPARED);
    }
    if (reply_to != NULL) {
        destination_format(&reply, reply_address);
        add_header(c, &p.record, header_of(HEADER_REPLY_TO, reply_address));
    }
    add_header(c, &p.record,
               header_of(HEADER_DELIVERY_MODE, stomp_is_true(stomp_header(f, "persistent")) ? "2" : "1"));
    if (destination_origin(c->destinations, &d) != NULL)
        add_header(c, &p.record, *destination_origin(c->destinations, &d));
    import_body(c, f, &p.record);
    import_reserved(c, f, &p.record);
    destination_route(&d, &p);
    int status = t != NULL ? queue_transaction_send(t->queued, &p) : 0;
    if (status != 0) {
        stomp_excuse_deliveries(c, status);
        return stomp_reject(
            c, "the transaction needs more memory than it may have; commit fewer messages at a time");
    }
    if (t == NULL)
        publish(c, &p);
    c->frontend->publishes++;
    return true;
}

/* ---- from a record to a frame ---- */

static void put_number(struct stomp_connection *c, const char *name, int64_t number)
{
    char text[NUMBER_SIZE];
    snprintf(text, sizeof text, "%" PRId64, number);
    stomp_put(c, name, text);
}

static int64_t number_of(const struct record *record, const char *name, int64_t fallback)
{
    int64_t number;
    return message_header_number(message_header(record, name), &number) ? number : fallback;
}

/* Returns false if the header is not text in this version of STOMP. `type` is an enum amqp_type. */
static bool put_header(struct stomp_connection *c, struct record_header h, int type)
{
    char text[NUMBER_SIZE];
    float single;
    double real;
    if (type == AMQP_FLOAT && h.value_size == sizeof single) {
        memcpy(&single, &(uint32_t){load_be32(h.value)}, sizeof single);
        h.value_size = (size_t)snprintf(text, sizeof text, "%.9g", (double)single);
        h.value = (const unsigned char *)text;
    } else if (type == AMQP_DOUBLE && h.value_size == sizeof real) {
        memcpy(&real, &(uint64_t){load_be64(h.value)}, sizeof real);
        h.value_size = (size_t)snprintf(text, sizeof text, "%.17g", real);
        h.value = (const unsigned char *)text;
    }
    return type != AMQP_DECIMAL && type != AMQP_ARRAY && type != AMQP_TABLE && h.value != NULL &&
           stomp_put_header(&c->frontend->output, c->version, h.key, h.key_size, h.value, h.value_size);
}

static void put_renamed(struct stomp_connection *c, const char *name, const unsigned char *value, size_t size)
{
    (void)put_header(c, (struct record_header){name, strlen(name), value, size}, AMQP_STRING);
}

/* Some clients trim the names of headers, or ignore their case. RabbitMQ verifies user-id. */
static bool imitates_broker(const struct record_header *h)
{
    const struct record_header trimmed = header_trimmed(h);
    return header_imitates_reserved(h) || header_resembles(h, "JMSXUserID") ||
           header_resembles(h, "user-id") ||
           (trimmed.key_size != h->key_size &&
            !is_passed_on(&trimmed, instruction_find(IN_SEND, trimmed.key, trimmed.key_size)));
}

static void put_own_headers(struct stomp_connection *c, const struct record *record)
{
    const struct amqp_text types = amqp_header_types(record);
    int64_t omitted = 0;
    for (size_t i = 0, typed = 0; i < record->header_count; i++) {
        const struct record_header *h = &record->headers[i];
        bool is_reserved = message_header_is_reserved(h);
        int type = !is_reserved && types.data != NULL ? types.data[typed++] : AMQP_STRING;
        if (is_reserved ? starts_with(h->key, h->key_size, DEAD_PREFIX)
                        : is_passed_on(h, instruction_find(IN_SEND, h->key, h->key_size)))
            omitted += imitates_broker(h) || !put_header(c, *h, type);
    }
    if (omitted > 0)
        put_number(c, HEADER_OMITTED, omitted);
}

static void put_reply_to(struct stomp_connection *c, const struct record_header *h)
{
    struct destination d;
    if (h == NULL || h->value == NULL)
        return;
    if (destination_parse((const char *)h->value, h->value_size, DESTINATION_QUEUE, &d, NULL) == 0)
        put_address(c, HEADER_REPLY_TO, &d);
    else
        put_renamed(c, HEADER_REPLY_TO, h->value, h->value_size);
}

static int64_t expiry_of(const struct service *service, const struct record *record)
{
    const int64_t due_ms = service_due_timestamp(service, record);
    int64_t expires_ms = number_of(record, HEADER_EXPIRES, 0), ttl_ms = number_of(record, HEADER_TTL, -1),
            end_ms;
    if (ttl_ms < 0 || __builtin_add_overflow(due_ms != 0 ? due_ms : record->timestamp_ms, ttl_ms, &end_ms))
        return expires_ms;
    return expires_ms > 0 && expires_ms < end_ms ? expires_ms : end_ms;
}

void stomp_put_message(struct stomp_connection *c, const char *queue, const struct delivery *delivery)
{
    const struct record *record = &delivery->record;
    const struct record_header *user = message_header(record, HEADER_USER);
    struct destination d;
    destination_of_message(record, queue, &d);
    stomp_put_destination(c, &d);
    if (!is_text(record) || (record->value_size > 0 && memchr(record->value, 0, record->value_size) != NULL))
        put_number(c, "content-length", (int64_t)record->value_size);
    put_number(c, "priority", jms_priority(record, JMS_VIEW_PLAIN));
    put_number(c, "timestamp", jms_timestamp_ms(record, JMS_VIEW_PLAIN));
    put_number(c, "expires", expiry_of(c->base.server->service, record));
    stomp_put(c, "persistent", jms_is_persistent(record) ? "true" : NULL);
    stomp_put(c, "redelivered", delivery->ref.delivery > 1 ? "true" : NULL);
    put_reply_to(c, message_header(record, HEADER_REPLY_TO));
    put_renamed(c, "JMSXGroupID", record->key, record->key_size);
    if (user != NULL)
        put_renamed(c, "JMSXUserID", user->value, user->value_size);
    put_own_headers(c, record);
    stomp_end_frame(
        c, (struct slice){delivery->owner, (unsigned char *)(uintptr_t)record->value, record->value_size});
}
