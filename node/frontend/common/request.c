/* The pool, life cycle and memory accounting of client requests. */
#include "node/base/assert.h"
#include "node/frontend/common/request.h"
#include "node/service/data/fetch.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    /* A small frame can decode to a large message, for example by repeating empty elements. */
    ARENA_LIMIT_BYTES = 16 * 1024 * 1024,
    POOL_MAX_REQUESTS = 256,
    POOL_MAX_ARENA_BYTES = 32 * 1024,
    /* Caps the reservation of one fetch, so that a waiting fetch cannot use up its connection's limit. */
    RESERVE_MAX_BYTES = 1024 * 1024,
};

/* ---- the pool ---- */

static struct request *pool_take(struct server *s)
{
    if (list_empty(&s->free_requests))
        return NULL;
    struct request *r = LIST_ITEM(list_first(&s->free_requests), struct request, node);
    list_remove(&r->node);
    s->free_request_count--;
    return r;
}

static void destroy(struct request *r)
{
    arena_close(&r->arena);
    free(r);
}

static void pool_return(struct request *r)
{
    struct server *s = r->server;
    if (s->free_request_count == POOL_MAX_REQUESTS || r->arena.allocated_bytes > POOL_MAX_ARENA_BYTES) {
        destroy(r);
        return;
    }
    arena_reset(&r->arena);
    arena_set_limit(&r->arena, ARENA_LIMIT_BYTES); /* The request may have had another limit. */
    memset(r, 0, offsetof(struct request, arena));
    list_push(&s->free_requests, &r->node);
    s->free_request_count++;
}

void request_pool_close(struct server *s)
{
    struct request *r;
    while ((r = pool_take(s)) != NULL)
        destroy(r);
}

/* ---- lifetime ---- */

struct request *request_create(struct connection *c, struct list *queue, struct slice payload,
                               size_t frame_bytes)
{
    struct server *s = c->server;
    struct request *r = pool_take(s);
    if (r == NULL) {
        r = memory_zalloc(sizeof(*r));
        arena_init(&r->arena, ARENA_LIMIT_BYTES);
    }
    if (prelogin_applies(&c->prelogin))
        arena_set_limit(&r->arena, PRELOGIN_ARENA_BYTES);
    r->server = s;
    r->connection = c;
    r->payload = payload;
    r->started_ns = env_clock_ns(s->env);
    list_push(queue, &r->node);
    c->request_count++;
    fair_hold_copy(&r->hold, &c->request_hold);
    request_hold(r, frame_bytes);
    s->live_requests++;
    async_watch_begin(s->env, r);
    return r;
}

void request_detach(struct request *r)
{
    if (r->connection == NULL)
        return;
    list_remove(&r->node);
    r->connection->request_count--;
    r->connection->charged_bytes -= r->charged_bytes;
    r->connection = NULL;
}

void request_finish(struct request *r)
{
    struct connection *c = r->connection;
    request_detach(r);
    async_watch_end(r->server->env, r);
    r->server->live_requests--;
    r->server->requests_bytes -= r->held_bytes;
    fair_hold_close(&r->hold);
    for (unsigned i = 0; i < r->response_count; i++)
        slice_unref(&r->response[i]);
    free(r->response);
    slice_unref(&r->payload);
    free(r->state);
    pool_return(r);
    if (c != NULL)
        connection_request_done(c);
}

/* ---- memory ---- */

static void charge(struct request *r, size_t bytes)
{
    if (r->connection == NULL)
        return;
    r->charged_bytes += bytes;
    r->connection->charged_bytes += bytes;
}

void request_hold(struct request *r, size_t bytes)
{
    r->held_bytes += bytes;
    r->server->requests_bytes += bytes;
    fair_hold_set(&r->hold, r->held_bytes);
    charge(r, bytes);
}

void request_hold_arena(struct request *r)
{
    if (r->arena.allocated_bytes <= r->arena_bytes)
        return;
    request_hold(r, r->arena.allocated_bytes - r->arena_bytes);
    r->arena_bytes = r->arena.allocated_bytes;
}

void request_reserve_records(struct request *r, size_t max_bytes)
{
    charge(r, max_bytes < RESERVE_MAX_BYTES ? max_bytes : RESERVE_MAX_BYTES);
}

void *request_state(struct request *r, size_t size)
{
    ASSERT(r->state == NULL);
    r->state = memory_zalloc(size);
    request_hold(r, size);
    return r->state;
}

void request_drop_state(struct request *r)
{
    free(r->state);
    r->state = NULL;
    r->cancel = NULL;
    r->end_wait = NULL;
}

void *request_array(struct request *r, size_t count, size_t size)
{
    size_t bytes;
    if (__builtin_mul_overflow(count, size, &bytes))
        return NULL;
    void *array = arena_alloc(&r->arena, bytes);
    if (array != NULL)
        memset(array, 0, bytes);
    request_hold_arena(r);
    return array;
}

int request_check_output(const struct request *r)
{
    if (r->connection == NULL || !connection_is_open(r->connection))
        return ERR_CANCELED;
    return connection_output_full(r->connection) ? ERR_OVERLOADED : 0;
}

/* ---- fetching within the memory limits ---- */

static size_t limit_result(void *data, size_t wanted_bytes)
{
    const struct request *r = data;
    return r->connection != NULL ? connection_fetch_bytes(r->connection, wanted_bytes) : wanted_bytes;
}

static size_t limit_read(void *data, size_t wanted_bytes)
{
    const struct request *r = data;
    return r->connection != NULL ? connection_read_limit(r->connection, wanted_bytes) : wanted_bytes;
}

static bool may_wait(void *data)
{
    const struct request *r = data;
    return r->connection != NULL && connection_may_wait(r->connection, r->held_bytes);
}

static void on_ticket(struct read_ticket *ticket, bool is_granted)
{
    service_fetch_resume(container_of(ticket, struct request, ticket)->state, is_granted);
}

static bool acquire_memory(void *data)
{
    struct request *r = data;
    return read_queue_acquire(r->connection, &r->ticket, on_ticket);
}

static void release_memory(void *data)
{
    struct request *r = data;
    read_queue_release(r->server, &r->ticket);
}

static void cancel_fetch(struct request *r)
{
    struct fetch_call *req = r->state;
    async_cancel(&req->async);
}

static void expire_fetch(struct request *r)
{
    service_fetch_expire(r->state);
}

void request_fetch(struct request *r, struct fetch_call *call,
                   void (*cb)(struct fetch_call *call, int status))
{
    static const struct fetch_limits limits = {limit_result,   limit_read,     may_wait,
                                               acquire_memory, release_memory, false};
    ASSERT(r->state == call);
    call->data = r;
    call->limits = &limits;
    if (connection_is_leaving(r->connection))
        call->max_wait_ms = 0;
    r->cancel = cancel_fetch;
    r->end_wait = expire_fetch;
    request_hold(r, service_fetch_state_bytes(call->partition_count));
    service_fetch(request_session(r), call, cb);
}
