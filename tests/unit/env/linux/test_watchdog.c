/* Tests the watchdog of the event loop. Each test holds the loop until a condition is true. */
#include "node/env/activity.h"
#include "node/env/linux/watchdog.h"
#include "tests/unit/env/helper_env.h"
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static struct {
    struct env *env;
    int fd;
    char log[8192];
} rig;

static bool has_logged(const char *text)
{
    ssize_t n = pread(rig.fd, rig.log, sizeof(rig.log) - 1, 0);
    rig.log[n > 0 ? n : 0] = '\0';
    return strstr(rig.log, text) != NULL;
}

static int64_t wall_ms(void *env)
{
    return env_wall_ms(env);
}

static void watch(struct env *env, void (*hold)(struct env_timer *timer))
{
    struct metrics metrics;
    struct env_timer timer = {0};
    metrics_init(&metrics);
    rig.env = env;
    rig.fd = memfd_create("log", 0);
    struct logger *logger = logger_create(rig.fd, 1, LOG_INFO, wall_ms, env);
    watchdog_start(env, &(struct watchdog_options){rig.fd, 1, LOG_INFO, &metrics, logger});
    env_timer_start(env, &timer, 0, hold);
    env_run_once(env, true);
    watchdog_stop(env);
    logger_destroy(logger);
    metrics_close(&metrics);
    (void)has_logged("");
    close(rig.fd);
}

static void compute(struct env_timer *timer)
{
    (void)timer;
    struct activity outer = {"kafka", "10.0.0.1:9", .user = "mallory"}, inner = {"queue", .name = "orders/0"};
    activity_begin(rig.env, &outer);
    activity_begin(rig.env, &inner);
    clock_t end = clock() + CLOCKS_PER_SEC / 1000 * 2 * WATCHDOG_STALL_MS;
    while (clock() < end)
        continue;
    while (!has_logged("the event loop is still held"))
        usleep(10000);
    activity_end(rig.env);
    activity_end(rig.env);
}

TEST_FIXTURE(helper_env_create, helper_env_destroy);

TEST(test_watchdog_names_a_computation_during_and_after_it)
{
    watch(*state, compute);
    const char *after = strstr(rig.log, "the event loop is still held");
    assert_non_null(strstr(after, "a computation held the event loop"));
    assert_non_null(strstr(after, "activity=\"queue orders/0 in kafka 10.0.0.1:9\" user=\"mallory\""));
    assert_non_null(strstr(after, " 0x"));
}

static void block(struct env_timer *timer)
{
    (void)timer;
    for (uint64_t end = env_clock_ns(rig.env) + (WATCHDOG_STALL_MS + 10) * MS; env_clock_ns(rig.env) < end;)
        usleep(10000);
}

TEST(test_watchdog_does_not_call_waiting_a_computation)
{
    watch(*state, block);
    assert_non_null(strstr(rig.log, "stopped, starved of CPU time or blocked"));
    assert_null(strstr(rig.log, "a computation"));
}
