/* Tests power loss combined with a corrupt file. The log must never return wrong data, and any loss must be
 * detected. */
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/seed.h"
#include "tests/unit/storage/helper_crash.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { SEEDS = 200 };

struct files {
    struct sim *sim;
    unsigned count;
    char chosen[80];
    char oldest_segment[80];
};

static void note_file(struct files *f, const char *path)
{
    if (sim_random(f->sim, ++f->count) == 0)
        snprintf(f->chosen, sizeof(f->chosen), "%s", path);
}

static void note_log_file(void *data, const char *name)
{
    struct files *f = data;
    char path[80];

    snprintf(path, sizeof(path), "/log/%s", name);
    note_file(f, path);
    if (f->oldest_segment[0] == 0 && strstr(name, ".log") != NULL)
        snprintf(f->oldest_segment, sizeof(f->oldest_segment), "%s", path);
}

static bool begins_with_a_batch(struct env *env, const char *path)
{
    enum { MAGIC_AT = 16 };
    unsigned char magic = 0;
    struct env_file *file;

    if (env_file_open(env, path, ENV_READ, &file) != 0)
        return false;
    ssize_t n = env_file_read(file, &magic, 1, MAGIC_AT);
    env_file_close(env, file);
    return n == 1 && magic == 2;
}

/* Corrupts one of the log's files or one journal copy. Returns true if the file was a segment, the only kind
 * of file that cannot be rebuilt. The files of an empty log are not corrupted, because its index is the only
 * record of where it starts. */
static bool corrupt_random_file(struct crash_test *t, struct env *env)
{
    struct files f = {.sim = t->sim};
    enum sim_corruption corruption = (enum sim_corruption)prng_below(&t->prng, SIM_TRUNCATED_FILE + 1);
    uint64_t position = prng_below(&t->prng, 4) == 0 ? 0 : prng_below(&t->prng, 5000);

    (void)env_dir_list(env, "/log", note_log_file, &f);
    if (!begins_with_a_batch(env, f.oldest_segment))
        return false;
    note_file(&f, "/journal");
    note_file(&f, "/journal.copy");
    if (sim_disk_corrupt(t->host, f.chosen, position, corruption) == 0)
        printf("%s: disk fault %d at %" PRIu64 "\n", f.chosen, corruption, position);
    return strstr(f.chosen, ".log") != NULL;
}

static void on_closed(void *data)
{
    ((struct crash_test *)data)->closed = true;
}

static bool is_closed(void *data)
{
    return ((struct crash_test *)data)->closed;
}

/* Reopens a log that failed because a read found corruption, as its replica would. */
static void open_again(struct crash_test *t)
{
    struct journal_group g;

    assert_int_equal(t->failures, 1);
    t->closed = false;
    log_close(t->process.log, false, on_closed, t);
    assert_true(sim_run_until(t->sim, 10000 * MS, is_closed, t));
    t->failures = 0;
    crash_open_log(t);
    journal_get(t->process.journal, GROUP, &g);
    assert_true(g.corrupt);
}

static uint64_t durable_index_of(const struct crash_test *t)
{
    struct journal_group g;

    journal_get(t->process.journal, GROUP, &g);
    return g.recorded_durable_index;
}

/* Checks that the remaining entries are correct, that any loss up to `required_index` was detected, and that
 * the recorded log end before the corruption covers all acknowledged entries. Then runs another crash
 * cycle. */
static void check_remaining_log(struct crash_test *t, uint64_t required_index)
{
    struct log_state *s = memory_zalloc(sizeof(*s));
    struct journal_group g;

    if (crash_load(t, s) != 0) {
        open_again(t);
        assert_int_equal(crash_load(t, s), 0);
    }
    journal_get(t->process.journal, GROUP, &g);
    assert_true(required_index < UINT64_MAX || !g.corrupt);
    crash_check_states(t, s, g.corrupt ? 0 : required_index);
    if (g.known_end_index > 0)
        assert_true(g.known_end_index >= crash_last_required_index(t, t->count - 1));
    crash_begin_states(t, s);
    crash_and_recover(t);
}

/* Crashes during arbitrary operations and then corrupts a file. Unless that file is a segment, no entry may
 * be lost. */
static void crash_and_corrupt(struct crash_test *t)
{
    for (uint64_t processes = prng_below(&t->prng, 4); processes > 0; processes--)
        crash_and_recover(t);
    crash_run_until_crash(t);
    struct env *env = sim_host_restart(t->host);
    bool is_segment = corrupt_random_file(t, env);
    crash_open_journal(t, env);
    uint64_t required_index = is_segment ? durable_index_of(t) : UINT64_MAX;
    crash_open_log(t);
    check_remaining_log(t, required_index);
}

static void on_read(struct log_range_req *req, int status)
{
    if (status == 0)
        slice_unref(&req->bytes);
    free(req);
}

static void read_somewhere(struct crash_test *t)
{
    struct log *log = t->process.log;
    uint64_t first = log_first_index(log), last = log_last_index(log);
    struct log_range_req *req = memory_zalloc(sizeof(*req));

    if (last < first ||
        log_read_range(log, req, first + prng_below(&t->prng, last - first + 1), last, 4096, on_read) != 0)
        free(req);
}

/* Corrupts a file while segments are sealed, created, truncated and deleted. Either a read or the next start
 * detects it. */
static void corrupt_while_running(struct crash_test *t)
{
    for (unsigned i = 0; i < 40; i++)
        crash_random_operation(t);
    sim_run_for(t->sim, prng_below(&t->prng, 1500 * MS));
    (void)corrupt_random_file(t, t->process.env);
    for (unsigned i = 0; i < 40 && t->failures == 0; i++) {
        crash_random_operation(t);
        read_somewhere(t);
        sim_run_for(t->sim, prng_below(&t->prng, 2 * MS));
    }
    uint64_t required_index = durable_index_of(t);
    if (t->failures > 0) {
        open_again(t);
    } else {
        sim_host_crash(t->host);
        crash_end_process(t);
        crash_open_journal(t, sim_host_restart(t->host));
        required_index = durable_index_of(t);
        crash_open_log(t);
    }
    check_remaining_log(t, required_index);
}

TEST(test_log_never_returns_wrong_data_if_corrupted_while_open)
{
    uint64_t first = unit_seed();

    for (uint64_t i = 0; i < SEEDS; i++)
        crash_run(first + i, corrupt_while_running);
}

TEST(test_log_never_returns_wrong_data_if_corrupted_after_crash)
{
    uint64_t first = unit_seed();

    for (uint64_t i = 0; i < SEEDS; i++)
        crash_run(first + i, crash_and_corrupt);
}

int main(int argc, char **argv)
{
    setvbuf(stdout, NULL, _IONBF, 0); /* Show the seed even if an assertion aborts the process. */

    return test_main(argc, argv);
}
