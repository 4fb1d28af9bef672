/* The output of a client connection. Frames are buffered during a loop iteration and written with one system
 * call. */
#include "node/base/assert.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/common/ports/spread.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

enum {
    OUT_BUF_SIZE = 4096,
    OUT_FIRST_CAPACITY = 16,
    /* Limit per write. Copying more into the kernel would delay the other connections. */
    WRITE_MAX_BYTES = 256 * 1024,
};

struct connection_write {
    struct env_write req;
    struct connection *connection;
    struct list node;
    size_t size;
    ssize_t pinned_change; /* Its effect on the connection's pinned_bytes when it completes. */
    struct slice slices[];
};

static void count_unsent(struct connection *c, ssize_t change)
{
    if (change < 0 || c->unsent_bytes == 0)
        c->output_progress_ms = env_now_ms(c->server->env);
    if (change < 0)
        read_queue_wake(c->server);
    else
        c->session.queued_bytes += (size_t)change;
    c->unsent_bytes += (size_t)change;
    c->server->unsent_bytes += (size_t)change;
    fair_hold_set(&c->output_hold, c->pinned_bytes + c->unsent_bytes + c->withheld_bytes);
    if (change > 0)
        read_queue_watch_output(c->server);
}

void connection_withhold_output(struct connection *c, size_t bytes)
{
    c->server->unsent_bytes += bytes - c->withheld_bytes;
    c->withheld_bytes = bytes;
    count_unsent(c, 0);
    read_queue_watch_output(c->server);
}

bool connection_admits_deliveries(struct connection *c, size_t held_bytes)
{
    size_t limit = c->is_congested ? DELIVERY_RESUME_BYTES : DELIVERY_PAUSE_BYTES;
    c->is_congested = c->unsent_bytes + held_bytes > limit;
    return !c->is_congested && !connection_output_full(c) && connection_is_open(c) &&
           !connection_is_leaving(c);
}

void connection_drop_output(struct connection *c)
{
    for (unsigned i = 0; i < c->out_count; i++) {
        count_unsent(c, -(ssize_t)c->out[i].size);
        slice_unref(&c->out[i]);
    }
    c->out_count = 0;
    env_timer_stop(c->server->env, &c->write_timer);
    buf_unref(c->out_buf);
    c->out_buf = NULL;
}

/* ---- writing ---- */

static void on_write_timer(struct env_timer *timer)
{
    connection_flush_later(container_of(timer, struct connection, write_timer));
}

static void on_written(struct env_write *req, int status)
{
    struct connection_write *w = container_of(req, struct connection_write, req);
    struct connection *c = w->connection;
    c->pinned_bytes = c->unsent_bytes > w->size ? c->pinned_bytes + (size_t)w->pinned_change : 0;
    count_unsent(c, -(ssize_t)w->size);
    if (!c->session.is_output_dropped) /* A part of the first failed write may have left. */
        c->session.written_bytes += w->size;
    list_remove(&w->node);
    free(w);
    if (c->state == CONNECTION_CLOSED)
        return;
    if (status != 0) {
        connection_output_failed(c);
        if (c->state == CONNECTION_CLOSED)
            return;
    }
    if (c->state == CONNECTION_FINISHING) {
        connection_flush_later(c);
        return;
    }
    if (c->out_count > 0 && !env_timer_running(&c->write_timer))
        env_timer_start(c->server->env, &c->write_timer, 0, on_write_timer);
    connection_request_done(c);
    c->protocol->output_ready(c);
}

/* Moves up to WRITE_MAX_BYTES of the queued output into a new write, splitting the last slice if necessary.
 * Returns the write, and its number of slices in `n`. */
static struct connection_write *create_write(struct connection *c, unsigned *n)
{
    struct connection_write *w = memory_alloc(sizeof(*w) + c->out_count * sizeof(struct slice));
    unsigned count = 0;
    memset(w, 0, sizeof(*w));
    w->connection = c;
    for (; count < c->out_count && w->size + c->out[count].size <= WRITE_MAX_BYTES; count++) {
        w->slices[count] = c->out[count];
        w->size += c->out[count].size;
    }
    if (count > 0) {
        w->pinned_change = -(ssize_t)c->split_bytes;
        c->split_bytes = 0;
    }
    *n = count;
    c->out_count -= count;
    memmove(c->out, c->out + count, c->out_count * sizeof(c->out[0]));
    size_t remaining = WRITE_MAX_BYTES - w->size;
    if (c->out_count > 0 && remaining > 0) {
        w->slices[(*n)++] = slice_sub(c->out[0], 0, remaining);
        c->out[0].data += remaining;
        c->out[0].size -= remaining;
        w->size += remaining;
        w->pinned_change += (ssize_t)remaining;
        c->split_bytes += remaining;
    }
    return w;
}

static void write_output(struct connection *c)
{
    unsigned n;
    struct connection_write *w = create_write(c, &n);
    size_t size = w->size;
    list_push(&c->writes, &w->node);
    c->server->counters.sent_bytes += size;
    c->entry.bytes_out += size;
    if (c->server->spread != NULL)
        spread_note_response(c->server->spread);
    int rv = env_stream_write(c->stream, &w->req, w->slices, n, on_written);
    if (rv == 0)
        return;
    count_unsent(c, -(ssize_t)size);
    for (unsigned i = 0; i < n; i++)
        slice_unref(&w->slices[i]);
    list_remove(&w->node);
    free(w);
    connection_close(c); /* The write was rejected because the stream is already closed. */
}

/* Discards the output as if it had been written, so requests that were blocked by unsent output can start. */
static void discard_output(struct connection *c)
{
    connection_drop_output(c);
    connection_flush_later(c);
    connection_request_done(c);
    c->protocol->output_ready(c);
}

/* Each write keeps a buffer of its own, however small it is. While the stream is blocked, output therefore
 * accumulates until it fills a write or an earlier write completes. */
static bool should_accumulate(const struct connection *c)
{
    if (c->out_count == 0 || list_empty(&c->writes) || env_stream_pending(c->stream) == 0)
        return false;
    size_t queued = 0;
    for (size_t i = 0; i < c->out_count && queued < WRITE_MAX_BYTES; i++)
        queued += c->out[i].size;
    return queued < WRITE_MAX_BYTES;
}

static void on_flush(struct env_task *task)
{
    struct connection *c = container_of(task, struct connection, flush);
    if (c->state == CONNECTION_CLOSED)
        return;
    if (c->out_count > 0 && c->output_failed) {
        discard_output(c);
        return;
    }
    if (should_accumulate(c))
        return;
    if (c->out_count > 0)
        write_output(c);
    else if (list_empty(&c->writes))
        connection_output_drained(c);
    buf_unref(c->out_buf); /* An idle connection keeps no output buffer. */
    c->out_buf = NULL;
    if (c->out_count > 0)
        env_timer_start(c->server->env, &c->write_timer, 0, on_write_timer);
}

void connection_flush_later(struct connection *c)
{
    env_defer(c->server->env, &c->flush, on_flush);
}

/* ---- buffering ---- */

void connection_queue_output(struct connection *c, struct slice bytes)
{
    if (c->out_count == c->out_capacity) {
        c->out_capacity = c->out_capacity == 0 ? OUT_FIRST_CAPACITY : c->out_capacity * 2;
        c->out = memory_realloc(c->out, c->out_capacity * sizeof(c->out[0]));
    }
    c->out[c->out_count++] = bytes;
    count_unsent(c, (ssize_t)bytes.size);
}

unsigned char *connection_reserve_output(struct connection *c, size_t size)
{
    if (c->out_buf == NULL || c->out_buf->capacity - c->out_used < size) {
        buf_unref(c->out_buf);
        c->out_buf = buf_create(size > OUT_BUF_SIZE ? size : OUT_BUF_SIZE);
        c->out_used = 0;
    }
    unsigned char *at = c->out_buf->data + c->out_used;
    struct slice *last = c->out_count > 0 ? &c->out[c->out_count - 1] : NULL;
    c->out_used += size;
    if (last != NULL && last->owner == c->out_buf && last->data + last->size == at) {
        last->size += size;
        count_unsent(c, (ssize_t)size);
    } else {
        connection_queue_output(c, slice_of(c->out_buf, at, size));
    }
    return at;
}
