/* Tests the simulated file system, including the effects of power losses and disk faults. */
#include "proto/util/memory.h"
#include "tests/unit/sim/helper_sim.h"
#include <stdlib.h>
#include <string.h>

struct fixture {
    struct sim *sim;
    struct sim_host *host;
    struct env *env;
};

static void create(struct fixture *f, uint64_t seed)
{
    f->sim = sim_create(seed);
    f->host = sim_host_create(f->sim, "a");
    f->env = sim_host_env(f->host);
}

static int set_up(void **state)
{
    *state = memory_zalloc(sizeof(struct fixture));
    create(*state, 1);
    return 0;
}

static int tear_down(void **state)
{
    sim_destroy(((struct fixture *)*state)->sim);
    free(*state);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static struct env_file *open_file(struct fixture *f, const char *path, int flags)
{
    struct env_file *file = NULL;
    assert_int_equal(env_file_open(f->env, path, flags, &file), 0);
    return file;
}

static void write_at(struct env_file *file, const void *data, size_t size, uint64_t position)
{
    assert_int_equal(env_file_write(file, &(struct env_iovec){data, size}, 1, position), 0);
}

static void restart(struct fixture *f)
{
    f->env = sim_host_restart(f->host);
}

static void append_name(void *data, const char *name)
{
    strcat(strcat(data, name), " ");
}

static const char *list(struct fixture *f, const char *path, char *names)
{
    names[0] = '\0';
    assert_int_equal(env_dir_list(f->env, path, append_name, names), 0);
    return names;
}

/* ---- file system operations ---- */

TEST(test_file_and_directory_operations_follow_posix)
{
    struct fixture *f = *state;
    struct env_file *file;
    char names[64];
    uint64_t size;
    assert_int_equal(env_file_open(f->env, "/d/x", ENV_WRITE | ENV_CREATE, &file), ERR_NOT_FOUND);
    assert_int_equal(env_dir_create(f->env, "/d"), 0);
    assert_int_equal(env_dir_create(f->env, "/d"), 0);
    assert_int_equal(env_dir_create(f->env, "/e/f"), ERR_NOT_FOUND);
    assert_int_equal(env_file_open(f->env, "/d/x", ENV_WRITE, &file), ERR_NOT_FOUND);
    file = open_file(f, "/d/x", ENV_WRITE | ENV_CREATE | ENV_EXCLUSIVE);
    write_at(file, "hello", 5, 5000);
    assert_int_equal(env_file_allocate(file, 5005, 100), 0);
    assert_int_equal(env_file_size(file, &size), 0);
    assert_int_equal(size, 5105);
    unsigned char back[12];
    assert_int_equal(env_file_read(file, back, 12, 4998), 12);
    assert_memory_equal(back, "\0\0hello\0\0\0\0\0", 12);
    assert_int_equal(env_file_truncate(file, 5002), 0);
    assert_int_equal(env_file_read(file, back, 12, 5000), 2);
    assert_int_equal(env_file_truncate(file, 5010), 0);
    assert_int_equal(env_file_read(file, back, 12, 5000), 10);
    assert_memory_equal(back, "he\0\0\0\0\0\0\0\0", 10);

    struct env_file *other = open_file(f, "/d/x", ENV_READ);
    assert_int_equal(env_file_lock(file), 0);
    assert_int_equal(env_file_lock(other), ERR_LOCKED);
    assert_int_equal(env_file_write(other, &(struct env_iovec){"x", 1}, 1, 0), ERR_PERMISSION);
    env_file_close(f->env, file);
    assert_int_equal(env_file_lock(other), 0);
    env_file_close(f->env, other);

    assert_int_equal(env_rename(f->env, "/d/x", "/d/y"), 0);
    assert_int_equal(env_rename(f->env, "/d/x", "/d/y"), ERR_NOT_FOUND);
    env_file_close(f->env, open_file(f, "/d/a", ENV_WRITE | ENV_CREATE));
    assert_string_equal(list(f, "/d", names), "a y ");
    assert_int_equal(env_remove(f->env, "/d/y"), 0);
    assert_int_equal(env_remove(f->env, "/d/y"), ERR_NOT_FOUND);
    assert_int_equal(env_dir_remove(f->env, "/d"), 0);
    assert_string_equal(list(f, "/", names), "");
}

TEST(test_write_on_full_disk_is_rejected)
{
    struct fixture *f = *state;
    uint64_t bytes;
    struct env_file *file = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    char block[1000] = {0};
    sim_disk_capacity(f->host, 10000);
    assert_int_equal(env_file_allocate(file, 0, 9500), 0);
    assert_int_equal(env_file_write(file, &(struct env_iovec){block, 1000}, 1, 9500), ERR_NO_SPACE);
    assert_int_equal(env_file_allocate(file, 0, 10001), ERR_NO_SPACE);
    assert_int_equal(env_file_size(file, &bytes), 0);
    assert_int_equal(bytes, 9500);
    write_at(file, block, 1000, 8500); /* This overwrites space that is already allocated. */
    assert_int_equal(env_free_space(f->env, "/", &bytes), 0);
    assert_int_equal(bytes, 500);
    env_file_close(f->env, file);
    assert_int_equal(env_remove(f->env, "/x"), 0);
    assert_int_equal(env_dir_sync(f->env, "/"), 0);
    assert_int_equal(env_free_space(f->env, "/", &bytes), 0);
    assert_int_equal(bytes, 10000);
}

TEST(test_sync_fails_on_full_thin_provisioned_disk)
{
    struct fixture *f = *state;
    struct env_file *file = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    char block[1000] = {0};
    sim_disk_capacity(f->host, 500);
    sim_disk_thin(f->host, true);
    write_at(file, block, sizeof(block), 0);
    assert_int_equal(env_file_sync(file), ERR_NO_SPACE);
    sim_disk_capacity(f->host, 10000);
    write_at(file, block, sizeof(block), 0);
    assert_int_equal(env_file_sync(file), 0);
    env_file_close(f->env, file);
}

/* ---- durability ---- */

TEST(test_unsynced_data_survives_process_kill)
{
    struct fixture *f = *state;
    char back[8];
    struct env_file *file = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    write_at(file, "unsynced", 8, 0);
    assert_int_equal(env_file_lock(file), 0);
    sim_host_kill(f->host);
    assert_int_equal(env_file_read(file, back, 8, 0), ERR_CLOSED);
    env_file_close(f->env, file);
    restart(f);
    file = open_file(f, "/x", ENV_WRITE);
    assert_int_equal(env_file_read(file, back, 8, 0), 8);
    assert_memory_equal(back, "unsynced", 8);
    assert_int_equal(env_file_lock(file), 0);
    env_file_close(f->env, file);
}

enum { SECTORS = 8, BYTES = SECTORS * 512 };

/* Cuts the power after a synced and an unsynced write, and counts whether the unsynced one was lost, intact
 * or torn. */
static void crash_between(uint64_t seed, unsigned *lost, unsigned *intact, unsigned *torn)
{
    struct fixture f;
    unsigned char old[BYTES];
    unsigned char new[BYTES];
    unsigned char back[BYTES];
    create(&f, seed);
    memset(old, 'o', BYTES);
    memset(new, 'n', BYTES);
    struct env_file *file = open_file(&f, "/x", ENV_WRITE | ENV_CREATE);
    write_at(file, old, BYTES, 0);
    write_at(file, old, BYTES, BYTES);
    assert_int_equal(env_file_sync(file), 0);
    assert_int_equal(env_dir_sync(f.env, "/"), 0);
    write_at(file, new, BYTES, BYTES);
    sim_host_crash(f.host);
    restart(&f);
    file = open_file(&f, "/x", ENV_READ);
    assert_int_equal(env_file_read(file, back, BYTES, 0), BYTES);
    assert_memory_equal(back, old, BYTES); /* The synced write always survives. */
    assert_int_equal(env_file_read(file, back, BYTES, BYTES), BYTES);
    unsigned survivors = 0;
    for (int i = 0; i < SECTORS; i++) {
        const unsigned char *sector = back + i * 512;
        bool is_new = sector[0] == 'n';
        assert_memory_equal(sector, is_new ? new : old, 512);
        survivors += is_new;
    }
    *lost += survivors == 0;
    *intact += survivors == SECTORS;
    *torn += survivors > 0 && survivors < SECTORS;
    env_file_close(f.env, file);
    sim_destroy(f.sim);
}

TEST_WITH(test_power_loss_keeps_synced_writes_and_may_tear_unsynced_ones, NULL, NULL)
{
    unsigned lost = 0;
    unsigned intact = 0;
    unsigned torn = 0;
    for (uint64_t seed = 1; seed <= 60; seed++)
        crash_between(seed, &lost, &intact, &torn);
    assert_true(lost > 5 && intact > 5 && torn > 5);
}

/* Writes 300 bytes, overwrites or truncates their end, and cuts the power without a sync. Returns true if the
 * first write survived and the second change did not. */
static bool first_write_survives_alone(uint64_t seed, bool overwrite)
{
    struct fixture f;
    struct env_file *file;
    unsigned char a[300], b[300], back[300] = {0};
    memset(a, 'a', sizeof(a));
    memset(b, 'b', sizeof(b));
    create(&f, seed);
    file = open_file(&f, "/x", ENV_READ | ENV_WRITE | ENV_CREATE);
    assert_int_equal(env_dir_sync(f.env, "/"), 0);
    write_at(file, a, sizeof(a), 0);
    if (overwrite)
        write_at(file, b, sizeof(b), 100);
    else
        assert_int_equal(env_file_truncate(file, 100), 0);
    sim_host_crash(f.host);
    restart(&f);
    file = open_file(&f, "/x", ENV_READ);
    bool alone = env_file_read(file, back, sizeof(back), 0) == 300 && memcmp(back, a, sizeof(a)) == 0;
    env_file_close(f.env, file);
    sim_destroy(f.sim);
    return alone;
}

TEST_WITH(test_power_loss_may_keep_a_write_and_drop_a_later_one, NULL, NULL)
{
    unsigned without_overwrite = 0, without_cut = 0;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        without_overwrite += first_write_survives_alone(seed, true);
        without_cut += first_write_survives_alone(seed, false);
    }
    assert_in_range(without_overwrite, 1, 59);
    assert_in_range(without_cut, 1, 59);
}

static void crash_directory(uint64_t seed, unsigned *created, unsigned *renamed)
{
    struct fixture f;
    char names[64];
    create(&f, seed);
    env_file_close(f.env, open_file(&f, "/synced", ENV_WRITE | ENV_CREATE));
    env_file_close(f.env, open_file(&f, "/before", ENV_WRITE | ENV_CREATE));
    assert_int_equal(env_dir_sync(f.env, "/"), 0);
    struct env_file *file = open_file(&f, "/created", ENV_WRITE | ENV_CREATE);
    assert_int_equal(env_file_sync(file), 0); /* This syncs the file but not its directory entry. */
    assert_int_equal(env_rename(f.env, "/before", "/renamed"), 0);
    sim_host_crash(f.host);
    restart(&f);
    list(&f, "/", names);
    assert_non_null(strstr(names, "synced"));
    assert_true((strstr(names, "before") != NULL) != (strstr(names, "renamed") != NULL));
    *created += strstr(names, "created") != NULL;
    *renamed += strstr(names, "renamed") != NULL;
    sim_destroy(f.sim);
}

TEST_WITH(test_power_loss_may_drop_unsynced_directory_entries, NULL, NULL)
{
    unsigned created = 0;
    unsigned renamed = 0;
    for (uint64_t seed = 1; seed <= 60; seed++)
        crash_directory(seed, &created, &renamed);
    assert_in_range(created, 15, 45);
    assert_in_range(renamed, 15, 45);
}

TEST_WITH(test_power_loss_may_drop_unsynced_directory_with_its_files, NULL, NULL)
{
    unsigned survived = 0;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct fixture f;
        char names[64];
        create(&f, seed);
        assert_int_equal(env_dir_create(f.env, "/d"), 0);
        struct env_file *file = open_file(&f, "/d/x", ENV_WRITE | ENV_CREATE);
        write_at(file, "data", 4, 0);
        assert_int_equal(env_file_sync(file), 0);
        assert_int_equal(env_dir_sync(f.env, "/d"), 0);
        sim_host_crash(f.host);
        restart(&f);
        survived += strcmp(list(&f, "/", names), "d ") == 0;
        sim_destroy(f.sim);
    }
    assert_in_range(survived, 8, 32);
}

/* As on Linux, the pages are clean after the error, so the next sync succeeds without writing them. */
TEST_WITH(test_retrying_failed_sync_does_not_persist_the_data, NULL, NULL)
{
    unsigned lost = 0;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct fixture f;
        char back[4] = "";
        create(&f, seed);
        struct env_file *file = open_file(&f, "/x", ENV_WRITE | ENV_CREATE);
        assert_int_equal(env_dir_sync(f.env, "/"), 0);
        write_at(file, "data", 4, 0);
        sim_disk_fail_syncs(f.host, 1000000);
        assert_int_equal(env_file_sync(file), ERR_IO);
        assert_int_equal(env_dir_sync(f.env, "/"), ERR_IO);
        sim_disk_fail_syncs(f.host, 0);
        assert_int_equal(env_file_sync(file), 0);
        assert_int_equal(env_file_read(file, back, 4, 0), 4); /* The data is still in the page cache. */
        sim_host_crash(f.host);
        restart(&f);
        file = open_file(&f, "/x", ENV_READ);
        lost += env_file_read(file, back, 4, 0) != 4;
        sim_destroy(f.sim);
    }
    assert_in_range(lost, 8, 36);
}

TEST(test_injected_io_errors_leave_file_unchanged)
{
    struct fixture *f = *state;
    char back[4];
    struct env_file *file = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    write_at(file, "data", 4, 0);
    sim_disk_fail_writes(f->host, 1000000);
    assert_int_equal(env_file_write(file, &(struct env_iovec){"lost", 4}, 1, 0), ERR_IO);
    sim_disk_fail_reads(f->host, 1000000);
    assert_int_equal(env_file_read(file, back, 4, 0), ERR_IO);
    sim_disk_fail_reads(f->host, 0);
    assert_int_equal(env_file_read(file, back, 4, 0), 4);
    assert_memory_equal(back, "data", 4);
}

TEST(test_flipped_bit_persists_after_power_loss)
{
    struct fixture *f = *state;
    char back[4];
    struct env_file *file = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    write_at(file, "data", 4, 0);
    assert_int_equal(env_file_sync(file), 0);
    assert_int_equal(env_dir_sync(f->env, "/"), 0);
    assert_int_equal(sim_disk_flip(f->host, "/x", 2), 0);
    assert_int_equal(sim_disk_flip(f->host, "/x", 4), ERR_INVALID_ARGUMENT);
    assert_int_equal(sim_disk_flip(f->host, "/y", 0), ERR_NOT_FOUND);
    for (int round = 0; round < 2; round++) {
        assert_int_equal(env_file_read(file, back, 4, 0), 4);
        assert_memory_equal(back, "da", 2);
        assert_int_equal(__builtin_popcount((unsigned)(back[2] ^ 't') & 0xff), 1);
        sim_host_crash(f->host);
        restart(f);
        file = open_file(f, "/x", ENV_READ);
    }
}

/* ---- worker jobs ---- */

struct job {
    struct env_work work;
    struct env *env;
    struct env_file *file;
    int status;
    bool done;
    uint64_t done_ns;
};

static void write_and_sync(struct env_work *work)
{
    struct job *job = container_of(work, struct job, work);
    job->status = env_file_write(job->file, &(struct env_iovec){"data", 4}, 1, 0);
    if (job->status == 0)
        job->status = env_file_sync(job->file);
}

static void on_done(struct env_work *work)
{
    struct job *job = container_of(work, struct job, work);
    job->done = true;
    job->done_ns = env_now_ns(job->env);
}

static bool job_done(void *job)
{
    return ((struct job *)job)->done;
}

TEST(test_job_with_sync_completes_after_disk_latency)
{
    struct fixture *f = *state;
    struct job job = {.env = f->env, .file = open_file(f, "/x", ENV_WRITE | ENV_CREATE)};
    sim_disk_latency(f->host, 3 * MS, 3 * MS);
    uint64_t start_ns = env_now_ns(f->env);
    env_work(f->env, &job.work, write_and_sync, on_done);
    assert_true(sim_run_until(f->sim, SECOND, job_done, &job));
    assert_int_equal(job.status, 0);
    assert_in_range(job.done_ns - start_ns, 3 * MS, 4 * MS);
}

TEST(test_slow_disk_does_not_delay_other_hosts)
{
    struct fixture *f = *state;
    struct fixture g = {.sim = f->sim, .host = sim_host_create(f->sim, "b")};
    g.env = sim_host_env(g.host);
    struct job slow = {.env = f->env, .file = open_file(f, "/x", ENV_WRITE | ENV_CREATE)};
    struct job fast = {.env = g.env, .file = open_file(&g, "/x", ENV_WRITE | ENV_CREATE)};
    sim_disk_latency(f->host, 50 * MS, 50 * MS);
    sim_disk_latency(g.host, 1 * MS, 1 * MS);
    uint64_t start_ns = sim_now_ns(f->sim);
    env_work(f->env, &slow.work, write_and_sync, on_done);
    sim_run_for(f->sim, 100 * US);
    env_work(g.env, &fast.work, write_and_sync, on_done);
    assert_true(sim_run_until(f->sim, SECOND, job_done, &fast));
    assert_in_range(sim_now_ns(f->sim) - start_ns, 1 * MS, 2 * MS);
    assert_false(slow.done);
    assert_true(sim_run_until(f->sim, SECOND, job_done, &slow));
    assert_in_range(sim_now_ns(f->sim) - start_ns, 50 * MS, 51 * MS);
}

/* If a job's completion callback has run, its data must survive. The seeds cover crashes both before and
 * after the sync. */
TEST_WITH(test_data_of_completed_job_survives_power_loss, NULL, NULL)
{
    unsigned survived_unacknowledged = 0;
    unsigned lost = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct fixture f;
        char back[4];
        create(&f, seed);
        struct job job = {.env = f.env, .file = open_file(&f, "/x", ENV_WRITE | ENV_CREATE)};
        assert_int_equal(env_dir_sync(f.env, "/"), 0);
        env_work(f.env, &job.work, write_and_sync, on_done);
        sim_run_for(f.sim, sim_random(f.sim, seed % 2 == 0 ? 25 * US : 700 * US));
        sim_host_crash(f.host);
        restart(&f);
        bool survived = env_file_read(open_file(&f, "/x", ENV_READ), back, 4, 0) == 4;
        assert_true(survived || !job.done);
        survived_unacknowledged += survived && !job.done;
        lost += !survived;
        sim_destroy(f.sim);
    }
    assert_true(survived_unacknowledged > 10);
    assert_true(lost > 10);
}

/* ---- faults at chosen places ---- */

enum { SYNCED_STEPS = 4 };

static void write_synced_steps(void *data)
{
    struct env_file *file = open_file(data, "/x", ENV_WRITE);
    for (uint64_t i = 0; i < SYNCED_STEPS; i++) {
        write_at(file, "s", 1, i);
        assert_int_equal(env_file_sync(file), 0);
    }
}

TEST_WITH(test_power_loss_in_blocking_code_keeps_any_prefix_of_its_steps, NULL, NULL)
{
    unsigned prefixes = 0;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct fixture f;
        char content[SYNCED_STEPS + 1] = "";
        create(&f, seed);
        open_file(&f, "/x", ENV_WRITE | ENV_CREATE);
        assert_int_equal(env_dir_sync(f.env, "/"), 0);
        sim_host_crash_during(f.host, write_synced_steps, &f);
        restart(&f);
        ssize_t size = env_file_read(open_file(&f, "/x", ENV_READ), content, SYNCED_STEPS, 0);
        assert_int_equal(strlen(content), size);
        prefixes |= 1u << size;
        sim_destroy(f.sim);
    }
    assert_int_equal(prefixes, (2u << SYNCED_STEPS) - 1);
}

TEST(test_failure_of_next_sync_hits_one_file_once)
{
    struct fixture *f = *state;
    struct env_file *x = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    struct env_file *y = open_file(f, "/y", ENV_WRITE | ENV_CREATE);
    sim_disk_fail_next_sync(f->host, "/x");
    assert_int_equal(env_file_sync(y), 0);
    assert_int_equal(env_file_sync(x), ERR_IO);
    assert_int_equal(env_file_sync(x), 0);
    assert_int_equal(sim_disk_sync_count(f->host), 3);
}

TEST(test_unreadable_page_fails_until_it_is_replaced)
{
    enum { PAGE = 4096 };
    static unsigned char data[4 * PAGE];
    struct fixture *f = *state;
    struct env_file *file = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    write_at(file, data, 3 * PAGE + 100, 0);
    for (uint64_t page = 1; page <= 3; page++)
        assert_int_equal(sim_disk_make_unreadable(f->host, "/x", page * PAGE + 7), 0);
    assert_int_equal(env_file_read(file, data, PAGE, 0), PAGE);
    assert_int_equal(env_file_read(file, data, PAGE + 1, 0), ERR_IO);
    assert_int_equal(env_file_write(file, &(struct env_iovec){data, PAGE - 1}, 1, PAGE), ERR_IO);
    assert_int_equal(env_file_write(file, &(struct env_iovec){data, PAGE - 1}, 1, PAGE + 1), ERR_IO);
    assert_int_equal(env_file_write(file, (struct env_iovec[]){{data, 10}, {data, PAGE}}, 2, PAGE - 10), 0);
    assert_int_equal(env_file_read(file, data, 2 * PAGE, 0), 2 * PAGE);
    write_at(file, data, 100, 3 * PAGE);
    assert_false(sim_disk_is_unreadable(f->host, "/x", 3 * PAGE, PAGE));
    assert_int_equal(env_file_truncate(file, 2 * PAGE + 1), 0);
    assert_int_equal(env_file_read(file, data, 1, 2 * PAGE), ERR_IO);
    assert_int_equal(env_file_truncate(file, 2 * PAGE), 0);
    assert_false(sim_disk_is_unreadable(f->host, "/x", 0, sizeof(data)));
}

TEST(test_unreadable_page_stays_lost_if_a_power_loss_undoes_its_replacement)
{
    struct fixture *f = *state;
    char back[4];
    struct env_file *file = open_file(f, "/x", ENV_WRITE | ENV_CREATE);
    assert_int_equal(env_dir_sync(f->env, "/"), 0);
    for (int round = 0; round < 20; round++) {
        write_at(file, "old.", 4, 0);
        assert_int_equal(env_file_sync(file), 0);
        assert_int_equal(sim_disk_make_unreadable(f->host, "/x", 0), 0);
        write_at(file, "new.", 4, 0);
        sim_host_crash(f->host);
        restart(f);
        file = open_file(f, "/x", ENV_WRITE);
        assert_int_equal(env_file_read(file, back, 4, 0), 4);
        assert_memory_not_equal(back, "old.", 4);
    }
}
