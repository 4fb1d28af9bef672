/* Tests connecting by host name: the lookup has no timeout, and each address has its own. */
#include "node/env/linux/production.h"
#include "tests/unit/env/helper_env.h"
#include "tests/unit/fake_resolver.h"

/* Some attempts wait for this timeout, and others must succeed within it on a busy machine. */
static const uint64_t TIMEOUT_NS = 2500 * MS;

struct attempt {
    struct env_stream *stream;
    bool ended;
    int status;
};

static struct env *env;
static struct env_listener *listener;

static void on_accept(void *data, struct env_stream *stream)
{
    (void)data;
    env_stream_close(stream, NULL, NULL);
}

static int set_up(void **)
{
    env = env_uv_create(1);
    return env_listen(env, "127.0.0.1", 0, &listener, on_accept, NULL);
}

static int tear_down(void **)
{
    env_listener_close(listener);
    env_destroy(env);
    return 0;
}

GROUP_FIXTURE(fake_resolver_set_up, fake_resolver_tear_down);
TEST_FIXTURE(set_up, tear_down);

static void on_connect(void *data, struct env_stream *stream, int status)
{
    struct attempt *a = data;
    (void)stream;
    a->ended = true;
    a->status = status;
}

static void start(struct attempt *a, const char *host, uint16_t port)
{
    *a = (struct attempt){0};
    assert_int_equal(env_connect(env, host, port, TIMEOUT_NS, &a->stream, on_connect, a), 0);
}

static int finish(struct attempt *a)
{
    RUN_UNTIL(env, a->ended);
    env_stream_close(a->stream, NULL, NULL);
    return a->status;
}

static int connect_to(const char *host, uint16_t port)
{
    struct attempt a;
    start(&a, host, port);
    return finish(&a);
}

TEST(test_connect_succeeds_when_name_lookup_outlasts_timeout)
{
    struct attempt a;
    start(&a, "slow", env_listener_port(listener));
    assert_int_equal(connect_to("fast", fake_resolver.black_hole_port), ERR_TIMED_OUT);
    assert_false(a.ended);
    fake_resolver_release(1);
    assert_int_equal(finish(&a), 0);
}

TEST(test_connect_tries_second_address_when_first_does_not_respond)
{
    assert_int_equal(connect_to("two", env_listener_port(listener)), 0);
}

/* One address does not respond and the other refuses the connection. The result must be a timeout, because
 * callers treat ECONNREFUSED as proof that the process is dead. */
TEST(test_connect_reports_timeout_if_one_address_hangs_and_other_refuses)
{
    assert_int_equal(connect_to("two", 1), ERR_TIMED_OUT);
}

TEST(test_connect_fails_with_not_found_for_unknown_host_name)
{
    assert_int_equal(connect_to("unknown", 1), ERR_NOT_FOUND);
}

TEST_WITH(test_slow_lookups_delay_neither_other_names_nor_shutdown, set_up, NULL)
{
    enum { SLOW = 8 };
    struct attempt slow[SLOW];
    for (unsigned i = 0; i < SLOW; i++)
        start(&slow[i], "slow", 1);
    assert_int_equal(connect_to("fast", env_listener_port(listener)), 0);
    for (unsigned i = 0; i < SLOW; i++)
        env_stream_close(slow[i].stream, NULL, NULL);
    tear_down(state);
    for (unsigned i = 0; i < SLOW; i++)
        assert_int_equal(slow[i].status, ERR_CANCELED);
    fake_resolver_release(SLOW);
}
