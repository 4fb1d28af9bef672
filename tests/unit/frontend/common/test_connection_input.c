/* Connections take turns at having their requests read, and wait with them when memory is short. */
#include "node/base/memory.h"
#include "node/env/env_ops.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/common/server.h"
#include "node/net/native_frame.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { MS = 1000000, FRAMES = 8, PAYLOAD = 10 * 1024, MANY = 100000, CLIENTS = 10 };

struct client {
    struct connection base;
    const struct env_stream_callbacks *callbacks;
    unsigned seen; /* frames */
    bool refused;
};

static struct service service;
static struct server server;
static struct node_config config;
static struct client *clients[CLIENTS];
static unsigned client_count;
static uint64_t frame_ms; /* what one takes */

/* ---- the stream ---- */

static void read_start(struct env_stream *stream, const struct env_stream_callbacks *callbacks, void *data)
{
    (void)stream;
    ((struct client *)data)->callbacks = callbacks;
}

static void nothing(struct env_stream *stream)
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

static const struct env_stream_ops stream_ops = {.read_start = read_start,
                                                 .read_stop = nothing,
                                                 .read_resume = nothing,
                                                 .peer = peer,
                                                 .close = close_stream};

/* ---- the protocol ---- */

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

static void say_why(struct connection *c, int error, const char *message)
{
    (void)error, (void)message;
    ((struct client *)c)->refused = true;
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
                                                    .say_why = say_why,
                                                    .end_waits = detach,
                                                    .detach = detach};

/* ---- what the tests do ---- */

static struct client *connect_client(void)
{
    static struct env_stream stream = {&stream_ops};
    static const struct listener_config listener_config = {.advertised.name = "test"};
    static struct listener listener = {.server = &server, .protocol = &protocol, .config = &listener_config};
    server.connection_count++;
    return clients[client_count++] = (struct client *)connection_create(&listener, &stream);
}

static void receive(struct client *c, const void *data, size_t size)
{
    while (size > 0) {
        unsigned char *into;
        size_t room;
        c->callbacks->alloc(c, &into, &room);
        room = room < size ? room : size;
        memcpy(into, data, room);
        c->callbacks->read(c, (ssize_t)room);
        data = (const char *)data + room;
        size -= room;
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

static int set_up(void **state)
{
    (void)state;
    server = (struct server){.service = &service};
    config = (struct node_config){.connection_bytes = 1024 * 1024, .clients_bytes = MANY};
    server.env = env_uv_create(1);
    server.config = &config;
    client_count = 0;
    frame_ms = 0;
    read_pool_init(&server.pool);
    queue_init(&server.connections);
    queue_init(&server.input_line);
    queue_init(&server.trickle_line);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    for (unsigned i = 0; i < client_count; i++)
        connection_close(&clients[i]->base);
    env_timer_stop(server.env, &server.input_timer);
    env_timer_stop(server.env, &server.trickle_timer);
    read_pool_close(&server.pool);
    env_destroy(server.env);
    return 0;
}

/* ---- the tests ---- */

static void nobody_waits_for_all_that_another_has_to_say(void **state)
{
    (void)state;
    size_t all, one;
    unsigned char *much = frames(FRAMES, 0, &all), *less = frames(1, PAYLOAD, &one);
    struct client *busy = connect_client(), *modest = connect_client();
    env_run_once(server.env, false);
    env_now_ns(server.env);
    frame_ms = 12;
    receive(busy, much, all);
    receive(modest, less, one);
    while (modest->seen == 0)
        env_run_once(server.env, true);
    assert_true(busy->seen <= 3);
    while (busy->seen < FRAMES)
        env_run_once(server.env, true);
    free(much);
    free(less);
}

static void who_says_little_is_heard_at_once(void **state)
{
    (void)state;
    size_t all, one;
    unsigned char *much = frames(FRAMES, 0, &all), *little = frames(1, 0, &one);
    struct client *busy = connect_client(), *modest = connect_client();
    env_run_once(server.env, false);
    env_now_ns(server.env);
    frame_ms = 12;
    receive(busy, much, all);
    receive(modest, little, one);
    assert_int_equal(modest->seen, 1);
    free(much);
    free(little);
}

static void whole_frames_wait_while_memory_is_short(void **state)
{
    (void)state;
    size_t size;
    unsigned char *bytes = frames(FRAMES, PAYLOAD, &size);
    struct client *c = connect_client();
    server.unsent_bytes = MANY + 1; /* the others' */
    c->base.request_count = 1;
    c->base.charged_bytes = SERVER_MOST_SHARE_BYTES;
    receive(c, bytes, size);
    assert_false(c->refused);
    assert_int_equal(c->seen, 0);
    c->base.request_count = 0;
    c->base.charged_bytes = 0;
    connection_request_done(&c->base);
    env_run_once(server.env, false);
    assert_int_equal(c->seen, FRAMES);
    free(bytes);
}

static void half_a_large_frame_does_not(void **state)
{
    (void)state;
    size_t size;
    unsigned char *bytes = frames(1, FRAMES * PAYLOAD, &size);
    struct client *c = connect_client();
    server.unsent_bytes = MANY + 1;
    receive(c, bytes, size - 1);
    env_run_once(server.env, false);
    assert_true(c->refused);
    free(bytes);
}

/* Each piece in a turn of its own. Returns how often the client had to wait with those who trickle. */
static unsigned receive_in_pieces(struct client *c, unsigned count, size_t payload, size_t piece)
{
    size_t size;
    unsigned waits = 0, seen = c->seen;
    unsigned char *bytes = frames(count, payload, &size);
    for (size_t at = 0; at < size; at += piece) {
        env_run_once(server.env, false);
        receive(c, bytes + at, piece < size - at ? piece : size - at);
        waits += !queue_empty(&server.trickle_line);
        while (c->base.paused)
            env_run_once(server.env, true);
    }
    assert_int_equal(c->seen, seen + count);
    free(bytes);
    return waits;
}

static void who_trickles_waits_and_is_heard(void **state)
{
    (void)state;
    assert_true(receive_in_pieces(connect_client(), 2, 50, 1) > 0);
}

static void all_who_trickle_get_their_turn(void **state)
{
    (void)state;
    size_t size;
    unsigned char *bytes = frames(1, PAYLOAD, &size);
    config.clients_bytes = CLIENTS * MANY;
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct client *c = connect_client();
        for (size_t at = 0; at < size && !c->base.paused; at++)
            receive(c, bytes + at, 1);
    }
    free(bytes);
    while (env_timer_running(&server.trickle_timer) || env_timer_running(&server.input_timer))
        env_run_once(server.env, false);
    for (unsigned i = 0; i < CLIENTS; i++)
        assert_true(connection_is_open(&clients[i]->base) && !clients[i]->base.paused);
}

static void small_frames_and_small_segments_are_no_trickle(void **state)
{
    (void)state;
    struct client *c = connect_client();
    assert_int_equal(receive_in_pieces(c, 20, 0, FRAME_HEAD_SIZE), 0);
    assert_int_equal(receive_in_pieces(c, 20, FRAME_HEAD_SIZE, FRAME_HEAD_SIZE), 0); /* head, then body */
    assert_int_equal(receive_in_pieces(c, 2, PAYLOAD, 536), 0); /* TCP's default segment */
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(nobody_waits_for_all_that_another_has_to_say),
        TEST(who_says_little_is_heard_at_once),
        TEST(whole_frames_wait_while_memory_is_short),
        TEST(half_a_large_frame_does_not),
        TEST(who_trickles_waits_and_is_heard),
        TEST(all_who_trickle_get_their_turn),
        TEST(small_frames_and_small_segments_are_no_trickle),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
