/* The life cycle of Kafka requests, and the encoding of their responses. */
#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/base/assert.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum {
    /* Minimum memory charged per request, which covers its struct and its buffer. */
    HOLD_MIN_BYTES = 1024,
    /* A response up to this size is copied into the connection's output buffer. */
    SMALL_RESPONSE_BYTES = 2048,
    SCRATCH_KEEP_BYTES = 256 * 1024,
    LENGTH_SIZE = 4,
    RESPONSE_RATIO = 4,
};

/* ---- life cycle ---- */

void kafka_request_create(struct kafka_connection *c, struct slice frame)
{
    bool must_wait = !list_empty(&c->waiting);
    struct request *r = request_create(&c->base, &c->waiting, frame,
                                       frame.size < HOLD_MIN_BYTES ? HOLD_MIN_BYTES : frame.size);
    if (must_wait) { /* A reused request has a block in its arena, which counts only once it is decoded. */
        size_t limit_bytes = r->arena.limit_bytes;
        arena_close(&r->arena);
        arena_init(&r->arena, limit_bytes);
    }
}

static void detach_queue(struct list *q)
{
    while (!list_empty(q)) {
        struct request *r = LIST_ITEM(list_first(q), struct request, node);
        bool is_done = r->responded || !r->begun;
        request_detach(r);
        if (is_done)
            request_finish(r);
        else if (r->cancel != NULL)
            r->cancel(r);
    }
}

void kafka_request_detach_all(struct kafka_connection *c)
{
    detach_queue(&c->running);
    detach_queue(&c->waiting);
}

void kafka_request_end_waits(struct kafka_connection *c)
{
    for (struct list *node = list_first(&c->running), *next; node != &c->running; node = next) {
        struct request *r = LIST_ITEM(node, struct request, node);
        next = node->next;
        if (!r->responded && r->end_wait != NULL)
            r->end_wait(r);
    }
}

bool kafka_request_is_produce(const struct request *r)
{
    return load_be16(r->payload.data) == KAFKA_API_PRODUCE;
}

void kafka_request_begin(struct request *r)
{
    struct kafka_connection *c = kafka_connection_of(r->connection);
    list_remove(&r->node);
    list_push(&c->running, &r->node);
    r->begun = true;
    if (!kafka_request_is_produce(r))
        c->running_others++;
    kafka_frontend(r->server)->dispatch(r);
}

/* ---- for handlers ---- */

const char *kafka_request_text(struct request *r, struct kafka_string text)
{
    size_t size = text.size > 0 ? (size_t)text.size : 0;
    if (size > 0 && memchr(text.data, '\0', size) != NULL)
        return NULL;
    const char *copy = arena_strndup(&r->arena, size > 0 ? text.data : "", size);
    request_hold_arena(r);
    return copy;
}

/* ---- responses ---- */

static void set_responded(struct request *r)
{
    ASSERT(!r->responded);
    r->responded = true;
    if (r->connection == NULL)
        request_finish(r);
    else
        kafka_connection_advance_later(kafka_connection_of(r->connection));
}

void kafka_finish_silently(struct request *r)
{
    set_responded(r);
}

/* The positions in an encoded response at which records must be inserted. */
struct gaps {
    struct arena *arena;
    struct gap {
        size_t position, size;
    } * items;
    unsigned count, capacity;
    bool full;
};

static bool grow(struct gaps *g)
{
    unsigned capacity = g->capacity == 0 ? 16 : g->capacity * 2;
    struct gap *items = arena_alloc(g->arena, capacity * sizeof(*items));
    if (items == NULL)
        return false;
    if (g->count > 0)
        memcpy(items, g->items, g->count * sizeof(*items));
    g->items = items;
    g->capacity = capacity;
    return true;
}

static void on_gap(void *data, size_t position, struct kafka_bytes records)
{
    struct gaps *g = data;
    if (records.size <= 0)
        return;
    if (g->count == g->capacity && !grow(g)) {
        g->full = true;
        return;
    }
    g->items[g->count++] = (struct gap){position, (size_t)records.size};
}

/* Encodes the response header and body into `encoded`, and records the gaps for records in `g`. Returns 0 or
 * an error. */
static int encode(struct request *r, const void *response, struct gaps *g, struct slice *encoded)
{
    struct bytes *out = &kafka_frontend(r->server)->scratch;
    int16_t key = kafka_request_key(r);
    bytes_clear(out);
    kafka_response_header_encode(key, r->version, (int32_t)r->correlation, out);
    int status = kafka_encode_response(key, r->version, response, out, on_gap, g);
    if (status == 0 && g->full)
        status = ERR_TOO_LARGE;
    /* A response about as large as its request may report changes, and is no amplification. */
    if (status == 0 && g->count == 0 && out->size / RESPONSE_RATIO > r->payload.size &&
        !session_may_output(request_session(r), out->size))
        status = ERR_OVERLOADED;
    *encoded = status == 0 ? slice_copy(out->data, out->size) : slice_none();
    if (out->capacity > SCRATCH_KEEP_BYTES) {
        bytes_close(out);
        bytes_init(out);
    }
    return status;
}

/* Appends chunks to the response until they fill the gap. Returns the number of chunks used. */
static unsigned take_chunks(struct request *r, const struct gap *gap, struct slice *chunks)
{
    unsigned n = 0;
    for (size_t left = gap->size; left > 0; n++) {
        ASSERT(chunks[n].size <= left);
        left -= chunks[n].size;
        r->response[r->response_count++] = chunks[n];
    }
    return n;
}

static void interleave(struct request *r, struct slice encoded, const struct gaps *g, struct slice *chunks)
{
    size_t at = 0;
    for (unsigned i = 0; i < g->count; i++) {
        r->response[r->response_count++] = slice_sub(encoded, at, g->items[i].position - at);
        chunks += take_chunks(r, &g->items[i], chunks);
        at = g->items[i].position;
    }
    if (at < encoded.size)
        r->response[r->response_count++] = slice_sub(encoded, at, encoded.size - at);
    slice_unref(&encoded);
}

void kafka_respond_with_records(struct request *r, const void *response, struct slice *chunks, unsigned count)
{
    struct gaps g = {.arena = &r->arena};
    struct slice encoded = slice_none();
    int status = r->connection != NULL ? encode(r, response, &g, &encoded) : ERR_CLOSED;
    if (status == 0) {
        r->response = memory_alloc((count + g.count + 1) * sizeof(r->response[0]));
        if (encoded.size > SMALL_RESPONSE_BYTES)
            request_hold(r, encoded.size); /* It may wait for earlier responses. */
        interleave(r, encoded, &g, chunks);
        set_responded(r);
        return;
    }
    for (unsigned i = 0; i < count; i++)
        slice_unref(&chunks[i]);
    if (r->connection != NULL)
        kafka_reject(r, error_text(status));
    else
        set_responded(r);
}

void kafka_respond(struct request *r, const void *response)
{
    kafka_respond_with_records(r, response, NULL, 0);
}

void kafka_respond_and_close(struct request *r, const void *response)
{
    struct connection *c = r->connection;
    kafka_respond(r, response);
    if (!connection_is_open(c))
        return;
    kafka_request_send(r); /* The request runs alone, so all earlier responses have been sent. */
    connection_finish(c);
}

void kafka_reject(struct request *r, const char *reason)
{
    struct connection *c = r->connection;
    if (c != NULL) {
        const struct kafka_api *api = kafka_api_find(kafka_request_key(r));
        LOG_REJECTION(c, "closed a Kafka connection because of its request",
                      "peer=%s api=%s key=%d version=%d reason=\"%s\"", c->session.peer,
                      api != NULL ? api->name : "unknown", kafka_request_key(r), r->version, reason);
        r->responded = true; /* Closing the connection then frees the request. */
        connection_close(c);
        return;
    }
    set_responded(r);
}

void kafka_reject_too_large(struct request *r)
{
    kafka_reject(r, "the response would be too large");
}

void kafka_reject_all_topics(struct request *r)
{
    kafka_reject(r, "this node cannot list all topics: its metadata replica has failed");
}

static void send_chunks(struct connection *c, struct request *r, size_t size)
{
    struct slice *head = &r->response[0];
    bool small = head->size <= SMALL_RESPONSE_BYTES;
    unsigned char *out = connection_reserve_output(c, LENGTH_SIZE + (small ? head->size : 0));
    store_be32(out, (uint32_t)size);
    if (small)
        memcpy(out + LENGTH_SIZE, head->data, head->size);
    for (unsigned i = small ? 1 : 0; i < r->response_count; i++) {
        connection_queue_output(c, r->response[i]);
        r->response[i] = slice_none();
    }
    connection_flush_later(c);
}

void kafka_request_send(struct request *r)
{
    size_t size = 0;
    for (unsigned i = 0; i < r->response_count; i++)
        size += r->response[i].size;
    if (r->response_count > 0)
        send_chunks(r->connection, r, size);
    if (!kafka_request_is_produce(r))
        kafka_connection_of(r->connection)->running_others--;
    request_finish(r);
}
