/* Power loss, and a file that is damaged on top of it: whatever is lost, no wrong data comes of it, and what
 * is missing is known to be. */
#include "node/base/memory.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/seed.h"
#include "tests/unit/storage/helper_crash.h"
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { HARMED_SEEDS = 200 };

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

/* Any of the log's files, or one copy of the journal. Returns whether a segment was harmed: the others can be
 * made anew. Only of an empty log they cannot: where that begins stands in its index alone. */
static bool harm_a_file(struct crash_test *t, struct env *env)
{
    struct files f = {.sim = t->sim};
    enum sim_damage damage = (enum sim_damage)prng_below(&t->prng, SIM_CUT_FILE + 1);
    uint64_t position = prng_below(&t->prng, 4) == 0 ? 0 : prng_below(&t->prng, 5000);

    (void)env_dir_list(env, "/log", note_log_file, &f);
    if (!begins_with_a_batch(env, f.oldest_segment))
        return false;
    note_file(&f, "/journal");
    note_file(&f, "/journal.copy");
    if (sim_disk_damage(t->host, f.chosen, position, damage) == 0)
        printf("%s: damage %d at %" PRIu64 "\n", f.chosen, damage, position);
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

/* What only a read finds ends the log; its replica opens it again. */
static void open_again(struct crash_test *t)
{
    struct journal_group g;

    assert_int_equal(t->failures, 1);
    t->closed = false;
    log_close(t->life.log, false, on_closed, t);
    assert_true(sim_run_until(t->sim, 10000 * MS, is_closed, t));
    t->failures = 0;
    crash_open_log(t);
    journal_get(t->life.journal, GROUP, &g);
    assert_true(g.damaged);
}

static uint64_t floor_of(const struct crash_test *t)
{
    struct journal_group g;

    journal_get(t->life.journal, GROUP, &g);
    return g.floor_index;
}

/* What is there is right, what is missing up to the index `vouched` is known to be missing, and of what was
 * acknowledged nothing stood behind the end that is on record. And so it goes on. */
static void check_what_is_left(struct crash_test *t, uint64_t vouched)
{
    struct snapshot_of_log *s = memory_zalloc(sizeof(*s));
    struct journal_group g;

    if (crash_load(t, s) != 0) {
        open_again(t);
        assert_int_equal(crash_load(t, s), 0);
    }
    journal_get(t->life.journal, GROUP, &g);
    assert_true(vouched < UINT64_MAX || !g.damaged);
    crash_check_states(t, s, g.damaged ? 0 : vouched);
    if (g.known_end_index > 0)
        assert_true(g.known_end_index >= crash_must_have(t, t->count - 1));
    crash_begin_states(t, s);
    crash_live_on(t);
}

/* Whatever was being written, finished, made or deleted. With no segment harmed, nothing is missing. */
static void crash_and_harm(struct crash_test *t)
{
    for (uint64_t lives = prng_below(&t->prng, 4); lives > 0; lives--)
        crash_live_on(t);
    crash_live(t);
    struct env *env = sim_host_restart(t->host);
    bool is_segment = harm_a_file(t, env);
    crash_open_journal(t, env);
    uint64_t vouched = is_segment ? floor_of(t) : UINT64_MAX;
    crash_open_log(t);
    check_what_is_left(t, vouched);
}

static void on_read(struct log_range_req *req, int status)
{
    if (status == 0)
        slice_unref(&req->bytes);
    free(req);
}

static void read_somewhere(struct crash_test *t)
{
    struct log *log = t->life.log;
    uint64_t first = log_first_index(log), last = log_last_index(log);
    struct log_range_req *req = memory_zalloc(sizeof(*req));

    if (last < first ||
        log_read_range(log, req, first + prng_below(&t->prng, last - first + 1), last, 4096, on_read) != 0)
        free(req);
}

/* Found by a reader while segments are finished, made, cut and deleted; or not before the next start. */
static void harm_it_alive(struct crash_test *t)
{
    for (unsigned i = 0; i < 40; i++)
        crash_do_something(t);
    sim_run_for(t->sim, prng_below(&t->prng, 1500 * MS));
    (void)harm_a_file(t, t->life.env);
    for (unsigned i = 0; i < 40 && t->failures == 0; i++) {
        crash_do_something(t);
        read_somewhere(t);
        sim_run_for(t->sim, prng_below(&t->prng, 2 * MS));
    }
    uint64_t vouched = floor_of(t);
    if (t->failures > 0) {
        open_again(t);
    } else {
        sim_host_crash(t->host);
        crash_end_life(t);
        crash_open_journal(t, sim_host_restart(t->host));
        vouched = floor_of(t);
        crash_open_log(t);
    }
    check_what_is_left(t, vouched);
}

static void damage_in_a_living_log_is_no_wrong_data(void **state)
{
    uint64_t first = unit_seed();

    (void)state;
    for (uint64_t i = 0; i < HARMED_SEEDS; i++)
        crash_run(first + i, harm_it_alive);
}

static void damage_after_a_crash_is_no_wrong_data(void **state)
{
    uint64_t first = unit_seed();

    (void)state;
    for (uint64_t i = 0; i < HARMED_SEEDS; i++)
        crash_run(first + i, crash_and_harm);
}

int main(void)
{
    setvbuf(stdout, NULL, _IONBF, 0); /* the seed must be seen even when an assertion ends it all */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(damage_after_a_crash_is_no_wrong_data),
        cmocka_unit_test(damage_in_a_living_log_is_no_wrong_data),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
