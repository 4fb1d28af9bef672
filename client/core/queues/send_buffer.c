/* Validates and encodes a sender's messages, and limits their memory; see send_buffer.h. */
#include "client/core/queues/send_buffer.h"
#include "client/core/base/content.h"
#include "client/core/base/wait.h"
#include "proto/queue/message.h"
#include "proto/util/memory.h"
#include <inttypes.h>

enum {
    /* With the longest names, the routes of a full batch stay below a node's limit on a frame's header. */
    BATCH_MESSAGES = 1024,
    BATCH_BYTES = 256 * 1024,
    OWN_HEADERS_MAX = 5,  /* Number of headers that the fields of one message can add. */
    HEADER_OVERHEAD = 10, /* The size that a node counts for the two lengths of a header. */
    NUMBER_SIZE = 24,
    PRIORITY_MAX = 255,
};

struct send_buffer {
    pthread_mutex_t lock;
    pthread_cond_t completed_batch;
    struct queue_hooks hooks;
    size_t limit_bytes;
    size_t used_bytes;
    struct send_batch_list
        batches; /* Those that the core has not taken. Only the last one is being filled. */
    struct pending_reply_list replies;
    uint64_t last_reply_id;
    uint64_t accepted; /* This count of messages and the next one only grow. */
    uint64_t completed;
    struct bytes headers; /* Space for the record headers of one message. */
    struct error failure; /* The first since the last flush, of a message without a callback. */
};

struct send_buffer *send_buffer_create(const struct client_settings *settings,
                                       const struct queue_hooks *hooks)
{
    struct send_buffer *buffer = memory_zalloc(sizeof(*buffer));

    pthread_mutex_init(&buffer->lock, NULL);
    wait_condition_init(&buffer->completed_batch);
    buffer->hooks = *hooks;
    buffer->limit_bytes = (size_t)settings->buffer_bytes;
    TAILQ_INIT(&buffer->batches);
    TAILQ_INIT(&buffer->replies);
    return buffer;
}

void send_buffer_destroy(struct send_buffer *buffer)
{
    bytes_close(&buffer->headers);
    pthread_cond_destroy(&buffer->completed_batch);
    pthread_mutex_destroy(&buffer->lock);
    free(buffer);
}

/* ---- validation ---- */

/* Returns NULL if the message's fields are valid, otherwise the reason. */
static const char *check_fields(const struct send_message *m)
{
    const struct flotilla_outgoing *c = m->content;

    if (strlen(m->exchange) > QUEUE_NAME_MAX || strlen(m->routing_key) > QUEUE_NAME_MAX)
        return "a queue name, exchange name or routing key may have at most 255 bytes";
    if (m->exchange[0] == '\0' && m->routing_key[0] == '\0')
        return "a message needs a queue or an exchange";
    if ((c->delay_ms < 0 && c->delay_ms != FLOTILLA_DELAY_ZERO) || c->due_ms < 0 || c->ttl_ms < 0)
        return "delay_ms, due_ms and ttl_ms must not be negative";
    if (c->delay_ms > 0 && c->due_ms > 0)
        return "a message may have delay_ms or due_ms, but not both";
    if (c->priority < FLOTILLA_PRIORITY_ZERO || c->priority > PRIORITY_MAX)
        return "a priority is at most 255";
    return content_check(c->key, c->key_size, c->body, c->body_size, c->headers, c->header_count);
}

/* Returns about the encoded size of the key and the headers. */
static size_t header_bytes(const struct send_message *m)
{
    const struct flotilla_outgoing *c = m->content;
    size_t size = c->key_size + (c->id != NULL ? strlen(c->id) : 0) +
                  (m->correlation != NULL ? m->correlation->value_size : 0);

    for (size_t i = 0; i < c->header_count; i++)
        size += HEADER_OVERHEAD + c->headers[i].key_size + c->headers[i].value_size;
    return size;
}

/* ---- encoding ---- */

/* The headers of one record while it is encoded. Those from the message's fields come first. */
struct header_list {
    struct record_header *headers;
    size_t count;
    char numbers[OWN_HEADERS_MAX][NUMBER_SIZE];
};

static void put_header(struct header_list *list, const char *name, const void *value, size_t size)
{
    list->headers[list->count++] = (struct record_header){name, strlen(name), value, size};
}

static void put_number(struct header_list *list, const char *name, int64_t value)
{
    char *text = list->numbers[list->count];

    put_header(list, name, text, (size_t)snprintf(text, NUMBER_SIZE, "%" PRId64, value));
}

static bool has_name(const struct flotilla_header *h, const char *name, size_t size)
{
    return h->key_size == size && memcmp(h->key, name, size) == 0;
}

/* Adds the application's headers, except those that a field of the message or the node replaces. */
static void put_application_headers(struct header_list *list, const struct send_message *m)
{
    size_t own_count = list->count;

    for (size_t i = 0; i < m->content->header_count; i++) {
        const struct flotilla_header *h = &m->content->headers[i];
        bool is_replaced = m->replied != NULL && has_name(h, HEADER_REPLY_TO, strlen(HEADER_REPLY_TO));
        for (size_t j = 0; j < own_count; j++)
            is_replaced |= has_name(h, list->headers[j].key, list->headers[j].key_size);
        if (!is_replaced)
            list->headers[list->count++] =
                (struct record_header){h->key, h->key_size, h->value, h->value_size};
    }
}

static void add_record(struct send_buffer *buffer, struct send_batch *b, const struct send_message *m,
                       uint64_t reply_id)
{
    const struct flotilla_outgoing *c = m->content;
    struct header_list list;

    bytes_clear(&buffer->headers);
    list.headers =
        (void *)bytes_extend(&buffer->headers, (OWN_HEADERS_MAX + c->header_count) * sizeof(*list.headers));
    list.count = 0;
    if (c->id != NULL)
        put_header(&list, HEADER_MESSAGE_ID, c->id, strlen(c->id));
    if (c->due_ms > 0)
        put_number(&list, HEADER_DUE, c->due_ms);
    if (c->ttl_ms > 0)
        put_number(&list, HEADER_TTL, c->ttl_ms);
    if (c->priority != 0)
        put_number(&list, HEADER_PRIORITY, c->priority == FLOTILLA_PRIORITY_ZERO ? 0 : c->priority);
    if (reply_id != 0)
        put_number(&list, HEADER_CORRELATION_ID, (int64_t)reply_id);
    else if (m->correlation != NULL)
        put_header(&list, HEADER_CORRELATION_ID, m->correlation->value, m->correlation->value_size);
    put_application_headers(&list, m);
    batch_builder_add(&b->builder, m->timestamp_ms, c->key, c->key_size, c->body != NULL ? c->body : "",
                      c->body_size, list.headers, list.count);
}

static bool route_matches(const Flotilla__Queues__Route *route, const struct send_message *m)
{
    int64_t delay_ms = route->has_delay ? FLOTILLA_DELAY_ZERO : route->delay_ms;

    return delay_ms == m->content->delay_ms && route->is_mandatory == m->is_mandatory &&
           route->wants_reply == (m->replied != NULL) && strcmp(route->routing_key, m->routing_key) == 0 &&
           strcmp(route->exchange, m->exchange) == 0;
}

static void add_route(struct send_batch *b, const struct send_message *m)
{
    Flotilla__Queues__Route **routes = (void *)b->routes.data;
    size_t count = b->routes.size / sizeof(*routes);

    if (count > 0 && route_matches(routes[count - 1], m)) {
        routes[count - 1]->count++;
        return;
    }
    size_t exchange_size = strlen(m->exchange) + 1, key_size = strlen(m->routing_key) + 1;
    Flotilla__Queues__Route *route = memory_zalloc(sizeof(*route) + exchange_size + key_size);
    flotilla__queues__route__init(route);
    route->count = 1;
    route->exchange = memcpy(route + 1, m->exchange, exchange_size);
    route->routing_key = memcpy(route->exchange + exchange_size, m->routing_key, key_size);
    route->has_delay = m->content->delay_ms == FLOTILLA_DELAY_ZERO;
    route->delay_ms = route->has_delay ? 0 : m->content->delay_ms;
    route->is_mandatory = m->is_mandatory;
    route->wants_reply = m->replied != NULL;
    bytes_append(&b->routes, &route, sizeof(route));
}

/* ---- adding ---- */

static bool is_full(const struct send_batch *b)
{
    return b->count == BATCH_MESSAGES || b->charged_bytes >= BATCH_BYTES;
}

/* Returns the id of the new request. */
static uint64_t add_pending_reply(struct send_buffer *buffer, const struct send_message *m)
{
    struct pending_reply *p = memory_zalloc(sizeof(*p));

    p->id = ++buffer->last_reply_id;
    p->created_ns = buffer->hooks.now_ns(buffer->hooks.data);
    p->deadline_ns = p->created_ns + m->reply_timeout_ns;
    p->cb = m->replied;
    p->data = m->data;
    TAILQ_INSERT_TAIL(&buffer->replies, p, link);
    return p->id;
}

/* Returns true if the core has new work. Otherwise it takes the batch when an earlier one completes. */
static bool append(struct send_buffer *buffer, const struct send_message *m, size_t charge)
{
    struct send_batch *b = TAILQ_LAST(&buffer->batches, send_batch_list);
    struct send_entry entry = {m->confirmed, m->data, m->opaque, 0};

    if (b == NULL || is_full(b)) {
        b = memory_zalloc(sizeof(*b));
        b->created_ns = buffer->hooks.now_ns(buffer->hooks.data);
        TAILQ_INSERT_TAIL(&buffer->batches, b, link);
    }
    if (m->replied != NULL)
        entry.reply_id = add_pending_reply(buffer, m);
    add_record(buffer, b, m, entry.reply_id);
    add_route(b, m);
    bytes_append(&b->entries, &entry, sizeof(entry));
    b->count++;
    b->charged_bytes += charge;
    buffer->used_bytes += charge;
    buffer->accepted++;
    return b->count == 1 || is_full(b) || m->replied != NULL;
}

/* An empty send buffer accepts any message, so one that exceeds buffer.bytes can still be sent. */
static bool has_space(const struct send_buffer *buffer, size_t charge)
{
    return buffer->used_bytes == 0 || buffer->used_bytes + charge <= buffer->limit_bytes;
}

static bool await_space(struct send_buffer *buffer, size_t charge, int64_t block_ms)
{
    if (has_space(buffer, charge) || block_ms == 0)
        return has_space(buffer, charge);
    struct wait_deadline deadline = wait_deadline_after(block_ms);
    while (!has_space(buffer, charge) && wait_until(&buffer->completed_batch, &buffer->lock, &deadline))
        continue;
    return has_space(buffer, charge);
}

int send_buffer_add(struct send_buffer *buffer, const struct send_message *m, int64_t block_ms,
                    const char **reason)
{
    *reason = check_fields(m);
    if (*reason != NULL)
        return ERR_INVALID_ARGUMENT;
    size_t headers = header_bytes(m);
    if (m->content->body_size > MESSAGE_BODY_MAX || headers > MESSAGE_HEADER_BYTES_MAX) {
        *reason = "a message may have a body of 16 MiB, and a key and headers of 256 KiB together";
        return ERR_TOO_LARGE;
    }
    size_t charge = m->content->body_size + headers + strlen(m->routing_key) + sizeof(struct send_entry);

    pthread_mutex_lock(&buffer->lock);
    bool is_accepted = await_space(buffer, charge, block_ms);
    bool has_work = is_accepted && append(buffer, m, charge);
    pthread_mutex_unlock(&buffer->lock);
    if (has_work)
        buffer->hooks.wake(buffer->hooks.data);
    if (is_accepted)
        return 0;
    *reason = "the unconfirmed messages have filled buffer.bytes for longer than block.ms";
    return ERR_OVERLOADED;
}

int send_buffer_flush(struct send_buffer *buffer, int timeout_ms, struct error *error)
{
    struct wait_deadline deadline = wait_deadline_after(timeout_ms);
    int rc;

    pthread_mutex_lock(&buffer->lock);
    uint64_t target = buffer->accepted;
    while (buffer->completed < target && wait_until(&buffer->completed_batch, &buffer->lock, &deadline))
        continue;
    if (buffer->completed < target) {
        rc = error_set(error, ERR_TIMED_OUT, "%" PRIu64 " messages are not confirmed after %d ms",
                       target - buffer->completed, timeout_ms);
    } else {
        rc = buffer->failure.code != 0 ? error_copy(error, &buffer->failure) : 0;
        error_clear(&buffer->failure);
    }
    pthread_mutex_unlock(&buffer->lock);
    return rc;
}

/* ---- the core's side ---- */

void send_buffer_take(struct send_buffer *buffer, bool takes_partial, struct send_batch_list *batches,
                      struct pending_reply_list *replies)
{
    struct send_batch *b;

    pthread_mutex_lock(&buffer->lock);
    while ((b = TAILQ_FIRST(&buffer->batches)) != NULL && (takes_partial || is_full(b))) {
        TAILQ_REMOVE(&buffer->batches, b, link);
        TAILQ_INSERT_TAIL(batches, b, link);
    }
    TAILQ_CONCAT(replies, &buffer->replies, link);
    pthread_mutex_unlock(&buffer->lock);
}

void send_buffer_note_failure(struct send_buffer *buffer, int status, const char *message)
{
    pthread_mutex_lock(&buffer->lock);
    if (buffer->failure.code == 0)
        (void)error_set(&buffer->failure, status, "%s", message);
    pthread_mutex_unlock(&buffer->lock);
}

void send_buffer_complete(struct send_buffer *buffer, struct send_batch *b)
{
    Flotilla__Queues__Route **routes = (void *)b->routes.data;

    pthread_mutex_lock(&buffer->lock);
    buffer->used_bytes -= b->charged_bytes;
    buffer->completed += b->count;
    pthread_cond_broadcast(&buffer->completed_batch);
    pthread_mutex_unlock(&buffer->lock);
    for (size_t i = 0; i < b->routes.size / sizeof(*routes); i++)
        free(routes[i]);
    bytes_close(&b->routes);
    bytes_close(&b->entries);
    bytes_close(&b->response);
    batch_builder_close(&b->builder);
    core_wire_unref(b->wire);
    free(b);
}
