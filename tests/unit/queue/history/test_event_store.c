/* Tests the limits of the store of message events, and its files after a restart. */
#include "node/queue/history/event_store.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { LIMIT_BYTES = 1024 * 1024, RETENTION_MS = 800000, PATH_SIZE = 128 };

static struct {
    struct sim *sim;
    struct env *env;
    struct metrics metrics;
    struct event_store *store;
    size_t found, files;
    bool is_done;
    char path[PATH_SIZE];
} f;

static int64_t time_ms(void *data)
{
    (void)data;
    return 1000000000 + (int64_t)(sim_now_ns(f.sim) / NS_PER_MS);
}

static void run(uint64_t ms)
{
    sim_run_for(f.sim, ms * NS_PER_MS);
}

static void open_store(void)
{
    f.store = event_store_open(&(struct event_store_options){f.env, &f.metrics, NULL, "/data", LIMIT_BYTES,
                                                             RETENTION_MS, time_ms, NULL});
}

static void on_closed(void *data)
{
    (void)data;
    f.store = NULL;
}

static bool is_closed(void *data)
{
    (void)data;
    return f.store == NULL;
}

static void close_store(void)
{
    event_store_close(f.store, on_closed, NULL);
    assert_true(is_closed(NULL) || sim_run_until(f.sim, 10000 * NS_PER_MS, is_closed, NULL));
}

static int set_up(void **)
{
    f.sim = sim_create(1);
    f.env = sim_host_env(sim_host_create(f.sim, "n1"));
    metrics_init(&f.metrics);
    assert_int_equal(env_dir_create(f.env, "/data"), 0);
    open_store();
    return 0;
}

static int tear_down(void **)
{
    close_store();
    metrics_close(&f.metrics);
    sim_destroy(f.sim);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Each owner has the log with its number. */
static void add(uint64_t owner, int64_t offset)
{
    static const char error[MESSAGE_EVENT_ERROR_MAX];
    struct bytes encoded = {0};
    message_event_encode(&(struct message_event){MESSAGE_FAILED, offset, offset + 1, time_ms(NULL),
                                                 .error = {error, sizeof error}},
                         &encoded);
    event_store_add(f.store, owner,
                    &(struct stored_event){owner, .data = encoded.data, .size = encoded.size});
    bytes_close(&encoded);
}

static bool on_found(void *data, const struct stored_event *stored)
{
    (void)data;
    (void)stored;
    f.found++;
    return true;
}

static void on_done(void *data)
{
    (void)data;
    f.is_done = true;
}

static bool is_done(void *data)
{
    (void)data;
    return f.is_done;
}

static size_t count(uint64_t owner, int64_t offset)
{
    f.found = 0;
    f.is_done =
        event_search_start(f.store, &(struct event_query){&(struct event_key){owner, offset}, 1,
                                                          .found = on_found, .done = on_done}) == NULL;
    assert_true(f.is_done || sim_run_until(f.sim, 10000 * NS_PER_MS, is_done, NULL));
    return f.found;
}

static void note_file(void *data, const char *name)
{
    (void)data;
    snprintf(f.path, sizeof f.path, "/data/history/%s", name);
    f.files++;
}

static size_t count_files(void)
{
    f.files = 0;
    assert_int_equal(env_dir_list(f.env, "/data/history", note_file, NULL), 0);
    return f.files;
}

TEST(test_flood_displaces_only_its_own_oldest_events)
{
    enum { FLOOD = 4 * LIMIT_BYTES / MESSAGE_EVENT_ERROR_MAX };
    add(1, 0);
    for (int64_t offset = 0; offset < FLOOD; offset++) {
        add(2, offset);
        run(20);
    }
    assert_int_equal(count(1, 0), 1);
    assert_int_equal(count(2, 0), 0);
    assert_int_equal(count(2, FLOOD - 1), 1);
}

TEST(test_expired_events_leave_the_disk_without_further_traffic)
{
    add(1, 0);
    run(RETENTION_MS / 2);
    add(1, 1);
    run(RETENTION_MS * 3 / 4);
    assert_int_equal(count_files(), 1);
    assert_int_equal(count(1, 0), 0);
    assert_int_equal(count(1, 1), 1);
    run(RETENTION_MS / 2);
    assert_int_equal(count_files(), 0);
}

TEST(test_corrupt_block_costs_only_the_rest_of_its_file)
{
    struct env_file *file;
    uint64_t size;
    add(1, 0);
    run(2000);
    add(1, 1);
    close_store();
    assert_int_equal(count_files(), 1);
    assert_int_equal(env_file_open(f.env, f.path, ENV_WRITE, &file), 0);
    assert_int_equal(env_file_size(file, &size), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){f.path, 1}, 1, size - 1), 0);
    env_file_close(f.env, file);

    open_store();
    add(1, 2);
    assert_int_equal(count(1, 0), 1);
    assert_int_equal(count(1, 1), 0);
    assert_int_equal(count(1, 2), 1);
}

TEST(test_close_waits_for_a_running_job_and_writes_the_rest)
{
    enum { EVENTS = 600 }; /* They fill a buffer, which starts a job. */
    for (int64_t offset = 0; offset < EVENTS; offset++)
        add(1, offset);
    close_store();
    open_store();
    assert_int_equal(count(1, 0), 1);
    assert_int_equal(count(1, EVENTS - 1), 1);
}
