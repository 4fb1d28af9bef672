/* A node's link to another one, which here is played by the test. On simulated hosts. */
#include "node/base/memory.h"
#include "node/consensus/consensus.h"
#include "node/net/frame_reader.h"
#include "proto/peer.pb-c.h"
#include "tests/sim/env/env_sim.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { NODE = 1, PEER = 2, PORT = 9292 };

static const uint64_t second_ns = 1000000000;

struct fixture {
    struct sim *sim;
    struct env *peer;
    struct consensus *consensus;
    unsigned greetings;
    FILE *log;
    struct logger *logger;
};

struct visit {
    struct fixture *fixture;
    struct env_stream *stream;
    struct frame_reader reader;
    struct env_write write;
};

static void on_closed(void *data)
{
    free(data);
}

static void leave(struct visit *v)
{
    frame_reader_close(&v->reader);
    env_stream_close(v->stream, on_closed, v);
}

/* The greeting was friendly, and then it hangs up: what it was sent next is not to its taste. */
static void on_greeted(struct env_write *req, int status)
{
    (void)status;
    leave(container_of(req, struct visit, write));
}

static int on_frame(void *data, const struct frame *frame)
{
    struct visit *v = data;
    Flotilla__PeerHelloResponse response = FLOTILLA__PEER_HELLO_RESPONSE__INIT;
    if (frame->head.type != FRAME_PEER_HELLO)
        return 0;
    response.node_id = PEER;
    response.session = 7;
    size_t size = protobuf_c_message_get_packed_size(&response.base);
    struct buf *b = buf_create(FRAME_HEAD_SIZE + size);
    frame_head_encode(b->data, FRAME_PEER_HELLO, FRAME_RESPONSE, frame->head.correlation, size, 0);
    protobuf_c_message_pack(&response.base, b->data + FRAME_HEAD_SIZE);
    struct slice slice = slice_of(b, b->data, b->capacity);
    assert_int_equal(env_stream_write(v->stream, &v->write, &slice, 1, on_greeted), 0);
    v->fixture->greetings++;
    return 0;
}

static void on_alloc(void *data, unsigned char **into, size_t *size)
{
    frame_reader_alloc(&((struct visit *)data)->reader, into, size);
}

static void on_read(void *data, ssize_t n)
{
    struct visit *v = data;
    if (n < 0)
        leave(v);
    else
        assert_int_equal(frame_reader_feed(&v->reader, (size_t)n, on_frame, v), 0);
}

static void on_connection(void *data, struct env_stream *stream)
{
    static const struct env_stream_callbacks callbacks = {.alloc = on_alloc, .read = on_read};
    struct visit *v = memory_zalloc(sizeof *v);
    v->fixture = data;
    v->stream = stream;
    frame_reader_init(&v->reader, FRAME_MAX_SIZE);
    env_stream_read_start(stream, &callbacks, v);
}

static int64_t no_wall_clock(void *data)
{
    (void)data;
    return 0;
}

static int set_up(void **state)
{
    static struct fixture f;
    struct env_listener *listener;
    f = (struct fixture){.sim = sim_create(1)};
    struct env *env = sim_host_env(sim_host_create(f.sim, "n1"));
    f.peer = sim_host_env(sim_host_create(f.sim, "n2"));
    assert_int_equal(env_listen(f.peer, "n2", PORT, &listener, on_connection, &f), 0);
    f.log = tmpfile();
    f.logger = logger_create(fileno(f.log), NODE, LOG_WARN, no_wall_clock, NULL);
    struct consensus_options options = {
        .env = env, .logger = f.logger, .cluster_id = "test", .node_id = NODE, .guards = GUARD_ALL};
    f.consensus = consensus_create(&options);
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    sim_destroy(f->sim);
    logger_destroy(f->logger);
    fclose(f->log);
    return 0;
}

/* Each link costs both sides a greeting and lines in their logs. */
static void test_a_link_that_breaks_at_once_is_not_made_again_and_again(void **state)
{
    struct fixture *f = *state;
    consensus_set_peer(f->consensus, PEER, "n2", PORT);
    sim_run_for(f->sim, 10 * second_ns);
    assert_in_range(f->greetings, 20, 150);
}

static unsigned count_unreachable_lines(const struct fixture *f, const char *reason)
{
    char line[512];
    unsigned count = 0;
    rewind(f->log);
    while (fgets(line, sizeof(line), f->log) != NULL)
        count += strstr(line, "peer is unreachable") != NULL && strstr(line, reason) != NULL;
    return count;
}

static void test_peer_that_stays_unreachable_is_logged_at_limited_rate(void **state)
{
    struct fixture *f = *state;
    consensus_set_peer(f->consensus, PEER, "n2", PORT + 1);
    sim_run_for(f->sim, 3 * second_ns);
    assert_int_equal(count_unreachable_lines(f, ""), 0);
    sim_run_for(f->sim, 57 * second_ns);
    assert_int_equal(count_unreachable_lines(f, error_text(ERR_CONNECTION_REFUSED)), 2);
    consensus_set_peer(f->consensus, PEER, "n2", PORT);
    sim_run_for(f->sim, 60 * second_ns);
    assert_int_equal(count_unreachable_lines(f, ""), 2);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_a_link_that_breaks_at_once_is_not_made_again_and_again),
        TEST(test_peer_that_stays_unreachable_is_logged_at_limited_rate),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
