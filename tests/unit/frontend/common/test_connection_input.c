/* Tests how connections read requests: fair scheduling, back pressure when memory is short, and the rate
 * limit for slow senders. */
#include "node/env/env_ops.h"
#include "node/env/linux/production.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/common/server.h"
#include "node/net/native_frame.h"
#include "node/service/data/fetch_origins.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { MS = 1000000, FRAMES = 8, PAYLOAD = 10 * 1024, MEMORY_LIMIT_BYTES = 100000, CLIENTS = 10 };

struct client {
    struct connection base;
    const struct env_stream_callbacks *callbacks;
    unsigned seen; /* Number of frames processed. */
    bool rejected;
};

static struct service service;
static struct server server;
static struct metrics metrics;
static struct node_config config;
static struct client *clients[CLIENTS];
static unsigned client_count;
static uint64_t frame_ms; /* Processing time of one frame. */

/* ---- fake stream ---- */

static void read_start(struct env_stream *stream, const struct env_stream_callbacks *callbacks, void *data)
{
    (void)stream;
    ((struct client *)data)->callbacks = callbacks;
}

static void do_nothing(struct env_stream *stream)
{
    (void)stream;
}

static const char *peer(const struct env_stream *stream)
{
    (void)stream;
    return "test";
}

static void close_stream(struct env_stream *stream, void (*cb)(void *data), void *data)
{
    (void)stream;
    cb(data);
}

static bool is_loopback(const struct env_stream *stream)
{
    (void)stream;
    return true;
}

static const struct env_stream_ops stream_ops = {.read_start = read_start,
                                                 .read_stop = do_nothing,
                                                 .read_resume = do_nothing,
                                                 .peer = peer,
                                                 .is_loopback = is_loopback,
                                                 .close = close_stream};

/* ---- fake protocol ---- */

static void open_client(struct connection *c)
{
    c->state = CONNECTION_OPEN;
    frame_reader_init(&c->input, &server.pool, native_frame_end, 1024 * 1024);
    c->input.max_header_size = 1024;
}

static int next_frame(struct connection *c)
{
    struct frame frame;
    int rv = native_frame_next(&c->input, &frame);
    if (rv != 1)
        return rv;
    slice_unref(&frame.payload);
    ((struct client *)c)->seen++;
    uint64_t end_ns = env_clock_ns(server.env) + frame_ms * MS;
    while (env_clock_ns(server.env) < end_ns) {
    }
    return 1;
}

static const char *foreign(const void *first)
{
    (void)first;
    return NULL;
}

static void send_error(struct connection *c, int error, const char *message)
{
    (void)error, (void)message;
    ((struct client *)c)->rejected = true;
}

static void detach(struct connection *c)
{
    (void)c;
}

static const struct connection_protocol protocol = {.name = "test",
                                                    .size = sizeof(struct client),
                                                    .open = open_client,
                                                    .next_frame = next_frame,
                                                    .foreign = foreign,
                                                    .send_error = send_error,
                                                    .end_waits = detach,
                                                    .detach = detach};

/* ---- helpers ---- */

static struct client *connect_client(void)
{
    static struct env_stream stream = {&stream_ops};
    static const struct listener_config listener_config = {.advertised.name = "test"};
    static struct listener listener = {.server = &server,
                                       .protocol = &protocol,
                                       .connection_size = sizeof(struct client),
                                       .config = &listener_config};
    server.connection_count++;
    return clients[client_count++] = (struct client *)connection_create(&listener, &stream);
}

static void receive(struct client *c, const void *data, size_t size)
{
    while (size > 0) {
        unsigned char *into;
        size_t space;
        c->callbacks->alloc(c, &into, &space);
        space = space < size ? space : size;
        memcpy(into, data, space);
        c->callbacks->read(c, (ssize_t)space);
        data = (const char *)data + space;
        size -= space;
    }
}

static unsigned char *frames(unsigned count, size_t payload, size_t *size)
{
    size_t one = FRAME_HEAD_SIZE + payload;
    unsigned char *bytes = calloc(count, one);
    for (unsigned i = 0; i < count; i++)
        frame_head_encode(bytes + i * one, FRAME_PING, 0, i + 1, 0, payload);
    *size = count * one;
    return bytes;
}

static int set_up(void **)
{
    server = (struct server){.service = &service};
    config = (struct node_config){.connection_bytes = 1024 * 1024,
                                  .clients_bytes = MEMORY_LIMIT_BYTES,
                                  .requests_bytes = MEMORY_LIMIT_BYTES};
    server.env = env_uv_create(1);
    server.config = &config;
    service = (struct service){.env = server.env, .config = &config};
    service.sessions = (struct sessions){.env = server.env, .config = &config, .service = &service};
    client_count = 0;
    frame_ms = 0;
    read_pool_init(&server.pool);
    list_init(&service.clients);
    service.fetch_origins = fetch_origins_create();
    list_init(&server.connections);
    list_init(&server.deferred_input);
    list_init(&server.slow_senders);
    metrics_init(&metrics);
    server.metrics = &metrics;
    server_open_pools(&server);
    return 0;
}

static int tear_down(void **)
{
    for (unsigned i = 0; i < client_count; i++)
        connection_close(&clients[i]->base);
    env_timer_stop(server.env, &server.input_timer);
    env_timer_stop(server.env, &server.slow_sender_timer);
    env_timer_stop(server.env, &server.large_frames.poll);
    read_pool_close(&server.pool);
    server_close_pools(&server);
    metrics_close(&metrics);
    fetch_origins_destroy(service.fetch_origins);
    env_destroy(server.env);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* ---- tests ---- */

TEST(test_busy_connection_does_not_starve_others)
{
    size_t all, one;
    unsigned char *burst = frames(FRAMES, 0, &all), *large_frame = frames(1, PAYLOAD, &one);
    struct client *busy = connect_client(), *other = connect_client();
    env_run_once(server.env, false);
    env_now_ns(server.env);
    frame_ms = 12;
    receive(busy, burst, all);
    receive(other, large_frame, one);
    while (other->seen == 0)
        env_run_once(server.env, true);
    assert_true(busy->seen <= 3);
    while (busy->seen < FRAMES)
        env_run_once(server.env, true);
    free(burst);
    free(large_frame);
}

TEST(test_small_request_is_read_immediately_while_another_connection_is_busy)
{
    size_t all, one;
    unsigned char *burst = frames(FRAMES, 0, &all), *small_frame = frames(1, 0, &one);
    struct client *busy = connect_client(), *other = connect_client();
    env_run_once(server.env, false);
    env_now_ns(server.env);
    frame_ms = 12;
    receive(busy, burst, all);
    receive(other, small_frame, one);
    assert_int_equal(other->seen, 1);
    free(burst);
    free(small_frame);
}

TEST(test_complete_frames_are_deferred_while_memory_limit_is_exceeded)
{
    size_t size;
    unsigned char *bytes = frames(FRAMES, PAYLOAD, &size);
    struct client *c = connect_client();
    server.unsent_bytes = MEMORY_LIMIT_BYTES + 1; /* Other connections exceed the memory limit. */
    c->base.request_count = 1;
    c->base.charged_bytes = SERVER_SHARE_MAX_BYTES;
    receive(c, bytes, size / 2);
    assert_false(c->rejected);
    assert_int_equal(c->seen, 0);
    c->base.request_count = 0;
    c->base.charged_bytes = 0;
    connection_request_done(&c->base);
    env_run_once(server.env, false);
    assert_int_equal(c->seen, FRAMES / 2);
    free(bytes);
}

enum { LARGE_PAYLOAD = FRAMES * PAYLOAD, LARGE_HEAD = 100 };

/* Fills the node's memory and begins a large frame on two connections. Returns the frame. */
static unsigned char *begin_two_large_frames(size_t *size)
{
    unsigned char *bytes = frames(1, LARGE_PAYLOAD, size);
    server.unsent_bytes = MEMORY_LIMIT_BYTES + 1;
    for (unsigned i = 0; i < 2; i++)
        receive(connect_client(), bytes, LARGE_HEAD);
    while (clients[0]->base.paused)
        env_run_once(server.env, true);
    assert_true(clients[1]->base.paused);
    assert_int_equal(frame_reader_held(&clients[1]->base.input), LARGE_HEAD);
    return bytes;
}

static void receive_rest(struct client *c, const unsigned char *bytes, size_t size)
{
    while (c->base.paused)
        env_run_once(server.env, true);
    receive(c, bytes + LARGE_HEAD, size - LARGE_HEAD);
    while (c->seen == 0)
        env_run_once(server.env, true);
    assert_false(c->rejected);
}

TEST(test_large_frames_are_read_one_at_a_time_while_memory_limit_is_exceeded)
{
    size_t size;
    unsigned char *bytes = begin_two_large_frames(&size);
    receive_rest(clients[0], bytes, size);
    receive(clients[0], bytes, LARGE_HEAD); /* Its next frame must queue behind the other connection's. */
    receive_rest(clients[1], bytes, size);
    assert_ptr_equal(server.large_frames.overdrafts[1].connection, &clients[1]->base);
    free(bytes);
}

TEST(test_waiting_frame_is_read_when_memory_becomes_free)
{
    size_t size;
    unsigned char *bytes = begin_two_large_frames(&size);
    config.clients_bytes *= CLIENTS;
    receive_rest(clients[1], bytes, size);
    assert_false(clients[0]->rejected);
    free(bytes);
}

TEST(test_stalled_frame_is_rejected_when_another_waits_for_its_overdraft)
{
    size_t size;
    unsigned char *bytes = begin_two_large_frames(&size);
    server.large_frames.overdrafts[1].granted_ms -= OVERDRAFT_TIMEOUT_MS;
    receive_rest(clients[1], bytes, size);
    while (!clients[0]->rejected)
        env_run_once(server.env, true);
    free(bytes);
}

TEST(test_waiting_connection_discards_input_when_it_finishes)
{
    size_t size;
    unsigned char *bytes = begin_two_large_frames(&size);
    connection_finish(&clients[1]->base);
    receive(clients[1], bytes + LARGE_HEAD, size - LARGE_HEAD);
    assert_int_equal(clients[1]->seen, 0);
    free(bytes);
}

/* Delivers `count` frames, one chunk per loop iteration. Returns how often the connection was queued as a
 * slow sender. */
static unsigned receive_in_chunks(struct client *c, unsigned count, size_t payload, size_t chunk)
{
    size_t size;
    unsigned waits = 0, seen = c->seen;
    unsigned char *bytes = frames(count, payload, &size);
    for (size_t at = 0; at < size; at += chunk) {
        env_run_once(server.env, false);
        receive(c, bytes + at, chunk < size - at ? chunk : size - at);
        waits += !list_empty(&server.slow_senders);
        while (c->base.paused)
            env_run_once(server.env, true);
    }
    assert_int_equal(c->seen, seen + count);
    free(bytes);
    return waits;
}

TEST(test_slow_sender_is_rate_limited_but_served)
{
    assert_true(receive_in_chunks(connect_client(), 2, 50, 1) > 0);
}

TEST(test_paused_slow_senders_are_all_resumed)
{
    size_t size;
    unsigned char *bytes = frames(1, PAYLOAD, &size);
    config.clients_bytes = CLIENTS * MEMORY_LIMIT_BYTES;
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct client *c = connect_client();
        for (size_t at = 0; at < size && !c->base.paused; at++)
            receive(c, bytes + at, 1);
    }
    free(bytes);
    while (env_timer_running(&server.slow_sender_timer) || env_timer_running(&server.input_timer))
        env_run_once(server.env, false);
    for (unsigned i = 0; i < CLIENTS; i++)
        assert_true(connection_is_open(&clients[i]->base) && !clients[i]->base.paused);
}

TEST(test_small_frames_and_tcp_segments_are_not_rate_limited)
{
    struct client *c = connect_client();
    assert_int_equal(receive_in_chunks(c, 20, 0, FRAME_HEAD_SIZE), 0);
    /* The frame head and the body arrive separately. */
    assert_int_equal(receive_in_chunks(c, 20, FRAME_HEAD_SIZE, FRAME_HEAD_SIZE), 0);
    assert_int_equal(receive_in_chunks(c, 2, PAYLOAD, 536), 0); /* This is TCP's default segment size. */
}

static bool has_waited;

static void receive_in_busy_iteration(struct env_task *task)
{
    (void)task;
    size_t size;
    unsigned char *bytes = frames(1, 0, &size);
    pace_charge(server.env, PACE_ITERATION_COST);
    receive(clients[0], bytes, size);
    has_waited = pace_is_waiting(&clients[0]->base.pace);
    free(bytes);
}

TEST(test_connection_waits_for_a_turn_only_after_repeated_overruns)
{
    struct client *c = connect_client();
    struct env_task task = {0};
    frame_ms = 5;
    for (unsigned i = 0; i < 2; i++) {
        env_run_once(server.env, false);
        env_defer(server.env, &task, receive_in_busy_iteration);
        env_run_once(server.env, false);
        assert_int_equal(c->seen, i + 1);
        assert_int_equal(has_waited, i == 1);
    }
}
