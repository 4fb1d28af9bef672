/* Tests that a connection writes its queued output in order, and only a limited amount per loop iteration. */
#include "node/env/env_ops.h"
#include "node/env/linux/production.h"
#include "node/frontend/common/connection.h"
#include "node/frontend/common/server.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { KIB = 1024, ITERATION_BYTES = 256 * KIB, OUTPUT_MAX = 2 * 1024 * KIB };

/* A fake stream that records every write and completes it immediately. */
static struct {
    struct env_stream base;
    unsigned writes;
    size_t last_size;
    size_t size;
    unsigned char bytes[OUTPUT_MAX];
} written;

static struct env *env;
static struct server server;
static struct connection connection;
static unsigned char next_byte;

static int record_write(struct env_stream *stream, struct env_write *req, const struct slice *slices,
                        unsigned n, void (*cb)(struct env_write *req, int status))
{
    (void)stream;
    written.writes++;
    written.last_size = 0;
    for (unsigned i = 0; i < n; i++) {
        struct slice slice = slices[i];
        memcpy(written.bytes + written.size, slice.data, slice.size);
        written.size += slice.size;
        written.last_size += slice.size;
        slice_unref(&slice);
    }
    cb(req, 0);
    return 0;
}

static void nothing_to_do(struct connection *c)
{
    (void)c;
}

static const struct env_stream_ops stream_ops = {.write = record_write};
static const struct connection_protocol protocol = {.output_ready = nothing_to_do};

static int set_up(void **)
{
    env = env_uv_create(1);
    memset(&server, 0, sizeof(server));
    memset(&connection, 0, sizeof(connection));
    memset(&written, 0, sizeof(written));
    next_byte = 0;
    written.base.ops = &stream_ops;
    static const struct node_config config = {.clients_bytes = UINT32_MAX};
    server.config = &config;
    server.env = env;
    connection.protocol = &protocol;
    connection.server = &server;
    connection.stream = &written.base;
    connection.state = CONNECTION_OPEN;
    list_init(&connection.writes);
    return 0;
}

static int tear_down(void **)
{
    connection_drop_output(&connection);
    assert_int_equal(server.unsent_bytes, 0);
    free(connection.out);
    env_destroy(env);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void queue_output(size_t size)
{
    struct buf *b = buf_create(size);
    for (size_t i = 0; i < size; i++)
        b->data[i] = next_byte++;
    connection_queue_output(&connection, slice_of(b, b->data, size));
    buf_unref(b);
    connection_flush_later(&connection);
}

static void check_written(size_t size)
{
    assert_int_equal(written.size, size);
    assert_int_equal(connection.unsent_bytes, 0);
    for (size_t i = 0; i < size; i++)
        if (written.bytes[i] != (unsigned char)i)
            fail_msg("byte %zu is out of order", i);
}

/* Runs the loop until `size` bytes are written. Each iteration must make progress and stay within the
 * limit. */
static void run_until_written(size_t size)
{
    while (written.size < size) {
        size_t before = written.size;
        env_run_once(env, false);
        assert_true(written.size > before);
        /* Deferred work runs at both the start and the end of an iteration. */
        assert_true(written.size - before <= 2 * ITERATION_BYTES);
        assert_true(written.last_size <= ITERATION_BYTES);
    }
    check_written(size);
}

TEST(test_small_output_is_sent_in_one_write)
{
    queue_output(10);
    queue_output(100 * KIB);
    env_run_once(env, false);
    assert_int_equal(written.writes, 1);
    check_written(10 + 100 * KIB);
}

TEST(test_large_output_is_split_across_loop_iterations)
{
    queue_output(100 * KIB);
    queue_output(900 * KIB);
    queue_output(1);
    run_until_written(1000 * KIB + 1);
    assert_int_equal(written.writes, 4);
}

TEST(test_output_queued_during_a_write_stays_in_order)
{
    queue_output(700 * KIB);
    env_run_once(env, false);
    queue_output(300 * KIB);
    run_until_written(1000 * KIB);
}

TEST(test_closed_connection_drops_unsent_output)
{
    queue_output(700 * KIB);
    env_run_once(env, false);
    size_t sent = written.size;
    connection_drop_output(&connection);
    env_run_once(env, false);
    assert_int_equal(written.size, sent);
    assert_int_equal(connection.unsent_bytes, 0);
}
