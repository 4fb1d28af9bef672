/* Tests TCP streams and listeners over loopback. */
#include "node/base/prng.h"
#include "node/env/linux/production.h"
#include "proto/util/memory.h"
#include "tests/unit/env/helper_env.h"
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <unistd.h>

static const uint64_t TIMEOUT_NS = 60000 * MS;

/* One end of a connection and the events that it has seen. */
struct end {
    struct env_stream *stream;
    bool connected;
    int connect_status;
    bool echo;           /* If true, this end writes back the bytes that it reads. */
    unsigned char *seen; /* All bytes read so far. */
    size_t seen_size;
    size_t seen_capacity;
    struct buf *space;
    int read_status; /* 0 until reading has ended. */
    bool closed;
    unsigned canceled;
    unsigned written;
};

struct fixture {
    struct env *env;
    struct env_listener *listener;
    struct end client;
    struct end server;
};

static void on_closed(void *data)
{
    struct end *e = data;
    e->stream = NULL;
    e->closed = true;
}

static void end_release(struct fixture *f, struct end *e)
{
    if (e->stream != NULL) {
        env_stream_close(e->stream, on_closed, e);
        RUN_UNTIL(f->env, e->closed);
    }
    buf_unref(e->space);
    free(e->seen);
}

static void on_accept(void *data, struct env_stream *stream)
{
    struct fixture *f = data;
    assert_null(f->server.stream);
    f->server.stream = stream;
    f->server.connected = true;
}

static int set_up(void **state)
{
    struct fixture *f = memory_zalloc(sizeof(*f));
    f->env = env_uv_create(0);
    assert_int_equal(env_listen(f->env, "127.0.0.1", 0, &f->listener, on_accept, f), 0);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    end_release(f, &f->client);
    end_release(f, &f->server);
    if (f->listener != NULL)
        env_listener_close(f->listener);
    env_destroy(f->env);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void on_connect(void *data, struct env_stream *stream, int status)
{
    struct end *e = data;
    assert_ptr_equal(e->stream, stream);
    assert_false(e->connected);
    e->connected = true;
    e->connect_status = status;
}

static void start_connect(struct fixture *f, const char *host, uint16_t port)
{
    assert_int_equal(env_connect(f->env, host, port, TIMEOUT_NS, &f->client.stream, on_connect, &f->client),
                     0);
    assert_false(f->client.connected);
}

static void connect_both(struct fixture *f)
{
    start_connect(f, "127.0.0.1", env_listener_port(f->listener));
    RUN_UNTIL(f->env, f->client.connected && f->server.connected);
    assert_int_equal(f->client.connect_status, 0);
}

/* ---- reading and writing ---- */

struct job {
    struct env_write req;
    struct end *end;
};

static void on_written(struct env_write *req, int status)
{
    struct job *job = container_of(req, struct job, req);
    if (status == 0)
        job->end->written++;
    else if (status == ERR_CANCELED)
        job->end->canceled++;
    free(job);
}

static void write_slices(struct end *e, struct slice *slices, unsigned n)
{
    struct job *job = memory_zalloc(sizeof(*job));
    job->end = e;
    unsigned before = e->written + e->canceled;
    assert_int_equal(env_stream_write(e->stream, &job->req, slices, n, on_written), 0);
    assert_int_equal(e->written + e->canceled, before); /* The callback must not run synchronously. */
}

static void write_bytes(struct end *e, const void *data, size_t size)
{
    struct slice s = slice_copy(data, size);
    write_slices(e, &s, 1);
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    struct end *e = data;
    buf_unref(e->space);
    e->space = buf_create(64 * 1024);
    *into = e->space->data;
    *size = e->space->capacity;
}

static void on_read(void *data, ssize_t n)
{
    struct end *e = data;
    if (n < 0) {
        assert_int_equal(e->read_status, 0);
        e->read_status = (int)n;
        return;
    }
    size_t size = (size_t)n;
    if (e->seen_size + size > e->seen_capacity) {
        e->seen_capacity = 2 * (e->seen_size + size);
        e->seen = memory_realloc(e->seen, e->seen_capacity);
    }
    memcpy(e->seen + e->seen_size, e->space->data, size);
    e->seen_size += size;
    if (e->echo) { /* Write directly from the read buffer. */
        struct slice s = slice_of(e->space, e->space->data, size);
        write_slices(e, &s, 1);
    }
}

static const struct env_stream_callbacks callbacks = {on_alloc, on_read};

static unsigned char *random_bytes(size_t size)
{
    unsigned char *bytes = memory_alloc(size);
    struct prng p;
    prng_init(&p, size);
    for (size_t i = 0; i < size; i++)
        bytes[i] = (unsigned char)prng_next(&p);
    return bytes;
}

TEST(test_small_message_is_echoed_over_stream)
{
    struct fixture *f = *state;
    connect_both(f);
    f->server.echo = true;
    env_stream_read_start(f->server.stream, &callbacks, &f->server);
    env_stream_read_start(f->client.stream, &callbacks, &f->client);
    struct slice chunks[3] = {slice_copy("hel", 3), slice_copy("", 0), slice_copy("lo", 2)};
    write_slices(&f->client, chunks, 3);
    RUN_UNTIL(f->env, f->client.seen_size == 5);
    assert_memory_equal(f->client.seen, "hello", 5);
    assert_int_equal(f->client.written, 1);
    assert_true(env_stream_is_loopback(f->client.stream));
    assert_true(env_stream_is_loopback(f->server.stream));
    char expected[32];
    snprintf(expected, sizeof(expected), "127.0.0.1:%u", env_listener_port(f->listener));
    assert_string_equal(env_stream_peer(f->client.stream), expected);
}

TEST(test_empty_stream_write_completes)
{
    struct fixture *f = *state;
    connect_both(f);
    struct slice none = slice_none();
    write_slices(&f->client, &none, 0);
    write_slices(&f->client, &none, 1);
    RUN_UNTIL(f->env, f->client.written == 2);
}

/* Sends many slices, far more than the socket buffer holds, in both directions concurrently. */
TEST(test_large_stream_write_arrives_intact)
{
    enum { CHUNK = 50000, CHUNKS = 200, SIZE = CHUNK * CHUNKS };
    struct fixture *f = *state;
    unsigned char *bytes = random_bytes(SIZE);
    struct slice slices[CHUNKS];
    connect_both(f);
    f->server.echo = true;
    for (int i = 0; i < CHUNKS; i++)
        slices[i] = slice_copy(bytes + i * CHUNK, CHUNK);
    struct slice kept = slice_ref(slices[CHUNKS - 1]);
    write_slices(&f->client, slices, CHUNKS);
    write_bytes(&f->client, "end", 3);
    assert_true(env_stream_pending(f->client.stream) > 0);
    assert_int_equal(kept.owner->references, 2);
    env_stream_read_start(f->server.stream, &callbacks, &f->server);
    env_stream_read_start(f->client.stream, &callbacks, &f->client);
    RUN_UNTIL(f->env, f->client.seen_size == SIZE + 3 && f->client.written == 2);
    assert_memory_equal(f->client.seen, bytes, SIZE);
    assert_memory_equal(f->client.seen + SIZE, "end", 3);
    assert_int_equal(env_stream_pending(f->client.stream), 0);
    assert_int_equal(kept.owner->references, 1); /* The request has dropped its reference. */
    slice_unref(&kept);
    free(bytes);
}

/* Writes blocks until the kernel's socket buffer is full. */
static void fill_until_stuck(struct fixture *f, const unsigned char *block, size_t size, unsigned *blocks)
{
    do {
        write_bytes(&f->client, block, size);
        (*blocks)++;
        assert_true(*blocks < 10000);
        env_run_once(f->env, false);
    } while (env_stream_pending(f->client.stream) == 0);
}

TEST(test_pausing_reads_applies_back_pressure_to_sender)
{
    enum { SIZE = 256 * 1024 };
    struct fixture *f = *state;
    unsigned char *block = random_bytes(SIZE);
    unsigned blocks = 0;
    connect_both(f);
    env_stream_read_start(f->server.stream, &callbacks, &f->server);
    write_bytes(&f->client, block, SIZE);
    blocks++;
    RUN_UNTIL(f->env, f->server.seen_size == SIZE);

    env_stream_read_stop(f->server.stream);
    fill_until_stuck(f, block, SIZE, &blocks);
    assert_int_equal(f->server.seen_size, SIZE);
    assert_true(f->client.written < blocks);

    env_stream_read_resume(f->server.stream);
    RUN_UNTIL(f->env, f->server.seen_size == (size_t)blocks * SIZE && f->client.written == blocks);
    assert_memory_equal(f->server.seen + (size_t)(blocks - 1) * SIZE, block, SIZE);
    free(block);
}

/* ---- closing ---- */

TEST(test_stream_close_is_reported_to_peer)
{
    struct fixture *f = *state;
    connect_both(f);
    env_stream_read_start(f->server.stream, &callbacks, &f->server);
    write_bytes(&f->client, "bye", 3);
    RUN_UNTIL(f->env, f->client.written == 1);
    env_stream_close(f->client.stream, on_closed, &f->client);
    assert_false(f->client.closed);
    RUN_UNTIL(f->env, f->client.closed && f->server.read_status != 0);
    assert_int_equal(f->server.read_status, ERR_CLOSED);
    assert_memory_equal(f->server.seen, "bye", 3);
    env_stream_read_resume(f->server.stream); /* The error must not be reported again. */
    env_run_once(f->env, false);
}

TEST(test_stream_close_cancels_pending_writes)
{
    enum { SIZE = 256 * 1024 };
    struct fixture *f = *state;
    unsigned char *block = random_bytes(SIZE);
    unsigned blocks = 0;
    connect_both(f);
    fill_until_stuck(f, block, SIZE, &blocks);
    write_bytes(&f->client, block, SIZE);
    blocks++;
    unsigned written = f->client.written;
    struct job job = {.end = &f->client};
    struct slice kept = slice_copy("kept", 4);
    env_stream_close(f->client.stream, on_closed, &f->client);
    assert_int_equal(env_stream_write(f->client.stream, &job.req, &kept, 1, on_written), ERR_CLOSED);
    assert_int_equal(kept.owner->references, 1);
    slice_unref(&kept);
    assert_int_equal(f->client.canceled, 0);
    RUN_UNTIL(f->env, f->client.closed);
    assert_int_equal(f->client.canceled, blocks - written);
    assert_true(f->client.canceled >= 2);
    free(block);
}

TEST(test_write_completes_before_close_that_follows_it)
{
    struct fixture *f = *state;
    connect_both(f);
    write_bytes(&f->client, "taken by the kernel", 19);
    env_stream_close(f->client.stream, on_closed, &f->client);
    RUN_UNTIL(f->env, f->client.closed);
    assert_int_equal(f->client.written, 1);
}

TEST(test_stream_write_to_closed_peer_fails)
{
    struct fixture *f = *state;
    connect_both(f);
    write_bytes(&f->client, "unread", 6);
    RUN_UNTIL(f->env, f->client.written == 1);
    /* Closing with unread data sends a reset. */
    env_stream_close(f->server.stream, on_closed, &f->server);
    RUN_UNTIL(f->env, f->server.closed);
    env_stream_read_start(f->client.stream, &callbacks, &f->client);
    RUN_UNTIL(f->env, f->client.read_status != 0);
    assert_true(f->client.read_status == ERR_CONNECTION_LOST || f->client.read_status == ERR_CLOSED);
    unsigned before = f->client.written;
    write_bytes(&f->client, "x", 1);
    write_bytes(&f->client, "y", 1);
    helper_run_once(f->env);
    assert_in_range(f->client.written - before, 0, 1);
}

/* ---- connecting ---- */

TEST(test_connect_fails_when_port_has_no_listener)
{
    struct fixture *f = *state;
    uint16_t port = env_listener_port(f->listener);
    env_listener_close(f->listener);
    f->listener = NULL;
    start_connect(f, "127.0.0.1", port);
    RUN_UNTIL(f->env, f->client.connected);
    assert_int_equal(f->client.connect_status, ERR_CONNECTION_REFUSED);
    struct job job = {.end = &f->client};
    struct slice s = slice_none();
    assert_int_equal(env_stream_write(f->client.stream, &job.req, &s, 1, on_written), ERR_CLOSED);
}

TEST(test_connect_by_name_tries_all_addresses)
{
    struct fixture *f = *state;
    /* This may resolve to ::1 first, which has no listener. */
    start_connect(f, "localhost", env_listener_port(f->listener));
    RUN_UNTIL(f->env, f->client.connected && f->server.connected);
    assert_int_equal(f->client.connect_status, 0);
}

TEST(test_connect_is_canceled_by_close)
{
    struct fixture *f = *state;
    const char *const hosts[] = {"127.0.0.1", "localhost"};
    for (int iterations = 0; iterations < 2; iterations++) {
        for (size_t i = 0; i < sizeof(hosts) / sizeof(hosts[0]); i++) {
            struct end e = {0};
            uint16_t port = env_listener_port(f->listener);
            assert_int_equal(env_connect(f->env, hosts[i], port, TIMEOUT_NS, &e.stream, on_connect, &e), 0);
            for (int iteration = 0; iteration < iterations && !e.connected; iteration++)
                env_run_once(f->env, false);
            bool connected = e.connected;
            env_stream_close(e.stream, on_closed, &e);
            assert_int_equal(e.connected, connected);
            RUN_UNTIL(f->env, e.closed);
            assert_true(e.connected);
            assert_int_equal(e.connect_status, connected ? 0 : ERR_CANCELED);
            if (f->server.stream != NULL) {
                end_release(f, &f->server);
                f->server = (struct end){0};
            }
        }
    }
}

static int plain_socket(struct sockaddr_in *address)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    assert_true(fd >= 0);
    *address = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    return fd;
}

/* A listener with a full backlog does not respond to connection attempts. */
TEST(test_connect_to_full_backlog_times_out)
{
    enum { FILLERS = 4 };
    struct fixture *f = *state;
    struct sockaddr_in address;
    socklen_t size = sizeof(address);
    int fillers[FILLERS];
    int full = plain_socket(&address);
    assert_int_equal(bind(full, (struct sockaddr *)&address, size), 0);
    assert_int_equal(listen(full, 0), 0);
    assert_int_equal(getsockname(full, (struct sockaddr *)&address, &size), 0);
    for (int i = 0; i < FILLERS; i++) {
        struct sockaddr_in unused;
        fillers[i] = plain_socket(&unused);
        (void)connect(fillers[i], (struct sockaddr *)&address, size);
    }
    uint16_t port = ntohs(address.sin_port);
    uint64_t start_ns = env_clock_ns(f->env);
    assert_int_equal(
        env_connect(f->env, "127.0.0.1", port, 20 * MS, &f->client.stream, on_connect, &f->client), 0);
    RUN_UNTIL(f->env, f->client.connected);
    assert_int_equal(f->client.connect_status, ERR_TIMED_OUT);
    assert_true(env_clock_ns(f->env) - start_ns >= 20 * MS);
    close(full);
    for (int i = 0; i < FILLERS; i++)
        close(fillers[i]);
}

/* ---- listening ---- */

TEST(test_listen_on_port_in_use_fails)
{
    struct fixture *f = *state;
    struct env_listener *second;
    uint16_t port = env_listener_port(f->listener);
    assert_true(port > 0);
    assert_int_equal(env_listen(f->env, "127.0.0.1", port, &second, on_accept, f), ERR_ADDRESS_IN_USE);
    env_listener_close(f->listener);
    assert_int_equal(env_listen(f->env, "127.0.0.1", port, &f->listener, on_accept, f), 0);
    connect_both(f);
}

static rlim_t limit_files(rlim_t limit)
{
    struct rlimit files;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &files), 0);
    rlim_t before = files.rlim_cur;
    files.rlim_cur = limit;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &files), 0);
    return before;
}

/* The connection waits until descriptors are available again, and the loop does not spin in the meantime. */
TEST(test_listener_pauses_accepting_when_out_of_file_descriptors)
{
    struct fixture *f = *state;
    struct sockaddr_in address;
    int peer = plain_socket(&address);
    address.sin_port = htons(env_listener_port(f->listener));
    (void)connect(peer, (struct sockaddr *)&address,
                  sizeof(address)); /* The kernel queues the connection in the backlog. */
    rlim_t before = limit_files(3);
    uint64_t end_ns = env_clock_ns(f->env) + 30 * MS;
    unsigned iterations = 0;
    for (; env_clock_ns(f->env) < end_ns; iterations++)
        helper_run_once(f->env);
    limit_files(before);
    assert_false(f->server.connected);
    assert_true(iterations < 30);
    RUN_UNTIL(f->env, f->server.connected);
    close(peer);
}

/* ---- ordering ---- */

struct ordered {
    struct env_write req;
    unsigned number;
    unsigned *next;
};

static void on_ordered(struct env_write *req, int status)
{
    struct ordered *o = container_of(req, struct ordered, req);
    assert_int_equal(status, 0);
    assert_int_equal(o->number, *o->next);
    (*o->next)++;
}

TEST(test_stream_writes_complete_in_submission_order)
{
    enum { WRITES = 400 };
    struct fixture *f = *state;
    struct ordered *writes = memory_zalloc(WRITES * sizeof(*writes));
    unsigned next = 0;
    size_t total = 0;
    struct prng p;
    prng_init(&p, 11);
    connect_both(f);
    env_stream_read_start(f->server.stream, &callbacks, &f->server);
    for (unsigned i = 0; i < WRITES; i++) {
        size_t size = prng_below(&p, 8) == 0 ? 300000 : prng_below(&p, 100);
        struct slice s = {.owner = buf_create(size)};
        s.data = s.owner->data;
        s.size = size;
        memset(s.data, (int)i, size);
        writes[i].number = i;
        writes[i].next = &next;
        total += size;
        assert_int_equal(env_stream_write(f->client.stream, &writes[i].req, &s, 1, on_ordered), 0);
        if (prng_below(&p, 4) == 0)
            env_run_once(f->env, false);
    }
    RUN_UNTIL(f->env, next == WRITES && f->server.seen_size == total);
    free(writes);
}
