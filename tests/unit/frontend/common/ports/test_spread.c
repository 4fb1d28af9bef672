/* Tests how the connections of one port are spread over the simulated loops of a host. */
#include "node/frontend/common/ports/spread.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { CORES = 3, STREAMS_MAX = 64, STUCK_MS = 2 * (SPREAD_STUCK_TICKS + 1) * SPREAD_TICK_MS };

struct core {
    struct env *env;
    struct spread_member *member;
    struct spread_port *port;
    uint16_t number;
    bool is_ready, is_full;
    uint64_t version;
    struct env_stream *streams[STREAMS_MAX];
    unsigned count;
    struct spread_wait wait;
    bool has_waited;
};

struct fixture {
    struct sim *sim;
    struct sim_host *host;
    struct spread *spread;
    struct core cores[CORES];
    struct env *client_env;
    struct env_stream *clients[STREAMS_MAX];
    unsigned client_count;
};

static void run_ms(struct fixture *f, uint64_t ms)
{
    sim_run_for(f->sim, ms * NS_PER_MS);
}

static bool is_ready(void *data)
{
    return ((struct core *)data)->is_ready;
}

static uint64_t read_version(void *data)
{
    return ((struct core *)data)->version;
}

static bool has_room(void *data)
{
    return !((struct core *)data)->is_full;
}

static void on_socket(void *data, struct env_socket socket)
{
    struct core *c = data;
    assert_int_equal(env_socket_attach(c->env, socket, &c->streams[c->count++]), 0);
    spread_set_connections(c->port, c->count);
}

static void close_streams(struct core *c)
{
    while (c->count > 0)
        env_stream_close(c->streams[--c->count], NULL, NULL);
    spread_set_connections(c->port, 0);
}

static void start_core(struct fixture *f, uint32_t index)
{
    struct core *c = &f->cores[index];
    c->is_ready = true;
    c->number = 0;
    c->member = spread_join(&(struct spread_options){f->spread, c->env, index, is_ready, read_version, c});
    const struct spread_sink sink = {.has_room = has_room, .accept = on_socket, .data = c};
    assert_int_equal(spread_open(c->member, 1, "0.0.0.0", &c->number, &sink, &c->port), 0);
}

static void on_left(void *data)
{
    ((struct core *)data)->member = NULL;
}

static void stop_core(struct core *c)
{
    close_streams(c);
    spread_close(c->port);
    spread_leave(c->member, on_left, c);
}

static int set_up(void **state)
{
    struct fixture *f = *state = memory_zalloc(sizeof *f);
    f->sim = sim_create(1);
    f->host = sim_host_create(f->sim, "node");
    f->client_env = sim_host_env(sim_host_create(f->sim, "client"));
    f->spread = spread_create(CORES);
    for (uint32_t i = 0; i < CORES; i++) {
        f->cores[i].env = i == 0 ? sim_host_env(f->host) : sim_host_add_loop(f->host);
        start_core(f, i);
    }
    run_ms(f, 20);
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    sim_host_thaw(f->host);
    for (unsigned i = 0; i < CORES; i++)
        if (f->cores[i].member != NULL)
            stop_core(&f->cores[i]);
    run_ms(f, 100);
    for (unsigned i = 0; i < CORES; i++)
        assert_null(f->cores[i].member);
    spread_destroy(f->spread);
    sim_destroy(f->sim);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void on_connected(void *data, struct env_stream *stream, int status)
{
    (void)data;
    (void)stream;
    assert_int_equal(status, 0);
}

static void connect_clients(struct fixture *f, unsigned count)
{
    while (count-- > 0)
        assert_int_equal(env_connect(f->client_env, "node", f->cores[0].number, NS_PER_S,
                                     &f->clients[f->client_count++], on_connected, NULL),
                         0);
    run_ms(f, 30);
}

#define assert_counts(f, a, b, c)                                                                            \
    assert_int_equal((f)->cores[0].count * 10000 + (f)->cores[1].count * 100 + (f)->cores[2].count,          \
                     (a)*10000 + (b)*100 + (c))

TEST(test_port_zero_is_one_port_that_no_other_can_bind)
{
    struct fixture *f = *state;
    struct env_listener *listener;
    assert_int_not_equal(f->cores[0].number, 0);
    assert_int_equal(f->cores[2].number, f->cores[0].number);
    assert_int_equal(env_listen(f->cores[0].env, "0.0.0.0", f->cores[0].number, &listener, NULL, NULL),
                     ERR_ADDRESS_IN_USE);
}

TEST(test_connection_goes_to_the_core_with_the_fewest)
{
    struct fixture *f = *state;
    connect_clients(f, 3);
    assert_counts(f, 1, 1, 1);
    connect_clients(f, 30);
    assert_counts(f, 11, 11, 11);
    close_streams(&f->cores[1]);
    connect_clients(f, 5);
    assert_counts(f, 11, 5, 11);
}

TEST(test_short_connections_take_turns)
{
    struct fixture *f = *state;
    for (unsigned i = 0; i < 2 * CORES; i++) {
        connect_clients(f, 1);
        assert_int_equal(f->cores[i % CORES].count, 1);
        close_streams(&f->cores[i % CORES]);
    }
}

TEST(test_core_that_is_not_ready_is_skipped_unless_none_is)
{
    struct fixture *f = *state;
    f->cores[0].is_ready = false;
    run_ms(f, SPREAD_TICK_MS);
    connect_clients(f, 4);
    assert_counts(f, 0, 2, 2);
    f->cores[1].is_ready = f->cores[2].is_ready = false;
    run_ms(f, SPREAD_TICK_MS);
    connect_clients(f, 5);
    assert_counts(f, 5, 2, 2);
}

TEST(test_stuck_core_loses_its_inbox_and_returns_later)
{
    struct fixture *f = *state;
    sim_loop_freeze(f->cores[1].env);
    connect_clients(f, 6);
    assert_counts(f, 2, 0, 2);
    run_ms(f, STUCK_MS);
    connect_clients(f, 2);
    assert_counts(f, 4, 0, 4);
    sim_host_thaw(f->host);
    run_ms(f, SPREAD_TICK_MS);
    connect_clients(f, 3);
    assert_counts(f, 4, 3, 4);
}

TEST(test_stopping_core_passes_its_inbox_on_and_can_start_again)
{
    struct fixture *f = *state;
    f->cores[2].is_full = true;
    connect_clients(f, 6);
    assert_counts(f, 2, 2, 0);
    stop_core(&f->cores[2]);
    connect_clients(f, 2);
    assert_counts(f, 4, 4, 0);
    f->cores[2].is_full = false;
    start_core(f, 2);
    run_ms(f, 20);
    connect_clients(f, 4);
    assert_counts(f, 4, 4, 4);
}

TEST(test_leave_waits_for_a_post_in_flight)
{
    struct fixture *f = *state;
    sim_loop_freeze(f->cores[1].env);
    connect_clients(f, 3);
    stop_core(&f->cores[1]);
    assert_non_null(f->cores[1].member);
    sim_host_thaw(f->host);
    run_ms(f, 10);
    assert_null(f->cores[1].member);
    assert_int_equal(f->cores[0].count + f->cores[2].count, 3);
}

static void respond_from(struct core *c, uint64_t version)
{
    c->version = version;
    spread_note_response(c->member);
}

TEST(test_connection_waits_for_the_metadata_of_earlier_responses)
{
    struct fixture *f = *state;
    respond_from(&f->cores[1], 7);
    connect_clients(f, 3);
    assert_counts(f, 0, 1, 0);
    respond_from(&f->cores[1], 8); /* A later change does not prolong the wait. */
    f->cores[0].version = f->cores[2].version = 7;
    run_ms(f, 2);
    assert_counts(f, 1, 1, 1);
}

static void on_waited(struct spread_wait *wait)
{
    container_of(wait, struct core, wait)->has_waited = true;
}

TEST(test_core_that_stays_behind_stops_waiting_and_is_skipped)
{
    struct fixture *f = *state;
    struct core *behind = &f->cores[2];
    assert_false(spread_await_metadata(behind->member, &behind->wait, on_waited));
    respond_from(&f->cores[0], 7);
    f->cores[1].version = 7;
    assert_true(spread_await_metadata(behind->member, &behind->wait, on_waited));
    run_ms(f, SPREAD_TICK_MS);
    assert_false(behind->has_waited);
    run_ms(f, STUCK_MS);
    assert_true(behind->has_waited);
    connect_clients(f, 4);
    assert_counts(f, 2, 2, 0);
}

TEST(test_wait_ends_when_a_restore_lowers_the_version)
{
    struct fixture *f = *state;
    struct core *waiter = &f->cores[0];
    respond_from(&f->cores[1], 7);
    assert_true(spread_await_metadata(waiter->member, &waiter->wait, on_waited));
    stop_core(&f->cores[1]);
    run_ms(f, 2);
    assert_true(waiter->has_waited);
}
