/* Implements test connections and the helpers that run the event loop. */
#include "tests/unit/support/wire.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { WAIT_MS = 20000 };

/* ---- waiting ---- */

static void on_tick(struct env_timer *timer)
{
    (void)timer;
}

void run_until(struct env *env, bool (*done)(void *data), void *data, uint64_t timeout_ms)
{
    struct env_timer tick = {0};
    uint64_t deadline_ns = env_clock_ns(env) + timeout_ms * 1000000;
    while (!done(data)) {
        env_timer_stop(env, &tick); /* A failure leaves this stack frame. */
        if (env_clock_ns(env) > deadline_ns)
            fail_msg("timed out after %llu ms", (unsigned long long)timeout_ms);
        /* The timer rechecks the condition even if no I/O occurs. */
        env_timer_start(env, &tick, 20 * 1000000, on_tick);
        env_run_once(env, true);
    }
    env_timer_stop(env, &tick);
}

void run_loop_for(struct env *env, uint64_t ms)
{
    struct env_timer timer = {0};
    env_timer_start(env, &timer, ms * 1000000, on_tick);
    while (env_timer_running(&timer))
        env_run_once(env, true);
}

void wire_wait(struct wire *w, bool (*done)(void *data), void *data)
{
    run_until(w->env, done, data, WAIT_MS);
}

/* ---- connection ---- */

static void on_connected(void *data, struct env_stream *stream, int status)
{
    struct wire *w = data;
    w->connected = true;
    w->status = status;
    if (status == 0 && w->tls != NULL)
        stream = w->stream = tls_stream_wrap(w->tls, TLS_CONNECT, stream, NULL, 0);
    if (status == 0)
        env_stream_read_start(stream, w->callbacks, w->data);
}

static bool is_connected(void *data)
{
    return ((struct wire *)data)->connected;
}

void wire_open(struct wire *w, struct env *env, uint16_t port, const struct env_stream_callbacks *callbacks,
               void *data)
{
    wire_open_tls(w, env, port, NULL, callbacks, data);
}

void wire_open_tls(struct wire *w, struct env *env, uint16_t port, struct tls_context *tls,
                   const struct env_stream_callbacks *callbacks, void *data)
{
    wire_open_at(w, env, "127.0.0.1", port, tls, callbacks, data);
}

void wire_open_at(struct wire *w, struct env *env, const char *host, uint16_t port, struct tls_context *tls,
                  const struct env_stream_callbacks *callbacks, void *data)
{
    *w = (struct wire){.env = env, .callbacks = callbacks, .data = data, .tls = tls};
    assert_int_equal(env_connect(env, host, port, (uint64_t)5000000000, &w->stream, on_connected, w), 0);
    wire_wait(w, is_connected, w);
    assert_int_equal(w->status, 0);
}

static void on_closed(void *data)
{
    ((struct wire *)data)->closed = true;
}

static bool is_closed(void *data)
{
    return ((struct wire *)data)->closed;
}

void wire_close(struct wire *w)
{
    env_stream_close(w->stream, on_closed, w);
    wire_wait(w, is_closed, w);
}

static void on_written(struct env_write *req, int status)
{
    (void)status;
    free(req);
}

void wire_send(struct wire *w, struct slice slice)
{
    struct env_write *req = calloc(1, sizeof(*req));
    if (env_stream_write(w->stream, req, &slice, 1, on_written) != 0) {
        slice_unref(&slice);
        free(req);
    }
}

void wire_ended(struct wire *w, int status)
{
    w->ended = true;
    w->status = status;
}

static bool has_ended(void *data)
{
    return ((struct wire *)data)->ended;
}

void wire_wait_end(struct wire *w)
{
    wire_wait(w, has_ended, w);
}
