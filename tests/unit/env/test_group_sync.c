/* Tests the group commit of several cores with real threads, on a fake file. */
#include "node/env/env_ops.h"
#include "node/env/group_sync.h"
#include "node/env/linux/production.h"
#include <pthread.h>
#include <stdatomic.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

enum { CORES = 8, COMMITS = 40 };

struct core {
    pthread_t thread;
    uint32_t number;
    _Atomic unsigned dirty;   /* The write that no sync has taken yet, or 0. */
    _Atomic unsigned durable; /* The last write that a successful sync has taken. */
    _Atomic bool is_writing;  /* It is between two commits. */
    unsigned failed, lost;
};

static struct fixture {
    struct env *env;
    struct group_sync *group;
    struct core cores[CORES];
    unsigned syncs;
    unsigned failing_period; /* Every so many syncs, one fails; 0 for none. */
    bool awaits_in_sync, is_waiting, is_posted;
    struct env_post post;
} f;

static void on_posted(struct env_post *post)
{
    (void)post;
    f.is_posted = true;
}

/* As on Linux, a failed sync drops the dirty data, and the next one succeeds without it. It lasts until the
 * other cores have written, however slowly their threads run. */
static int fake_sync(struct env_file *file)
{
    unsigned taken[CORES];
    bool fails = ++f.syncs % (f.failing_period > 0 ? f.failing_period : UINT32_MAX) == 0;

    (void)file;
    for (unsigned k = 0; k < CORES; k++)
        taken[k] = atomic_exchange(&f.cores[k].dirty, 0);
    if (f.awaits_in_sync)
        f.is_waiting = group_sync_await(f.group, f.env, 1, &f.post, on_posted);
    usleep(200);
    for (unsigned k = 0; k < CORES; k++) {
        while (f.cores[k].is_writing)
            usleep(100);
        if (taken[k] != 0 && !fails)
            f.cores[k].durable = taken[k];
    }
    return fails ? ERR_IO : 0;
}

static struct env_file file = {.ops = &(const struct env_file_ops){.sync = fake_sync}};

static int set_up(void **)
{
    f = (struct fixture){.env = env_uv_create(1), .group = group_sync_create(0)};
    return 0;
}

static int tear_down(void **)
{
    group_sync_destroy(f.group);
    env_destroy(f.env);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void *run_core(void *data)
{
    struct core *c = data;

    for (unsigned write = 1; write <= COMMITS; write++) {
        uint64_t ticket = group_sync_begin(f.group);
        c->dirty = write;
        c->is_writing = false;
        int status = group_sync_commit(f.group, f.env, c->number, &file, ticket);
        c->is_writing = write < COMMITS;
        c->failed += status != 0;
        c->lost += status == 0 && c->durable != write;
    }
    return NULL;
}

/* Returns the number of failed commits. */
static unsigned run_cores(void)
{
    unsigned failed = 0, lost = 0;

    for (unsigned k = 0; k < CORES; k++) {
        f.cores[k].number = k;
        f.cores[k].is_writing = true;
    }
    for (unsigned k = 0; k < CORES; k++)
        assert_int_equal(pthread_create(&f.cores[k].thread, NULL, run_core, &f.cores[k]), 0);
    for (unsigned k = 0; k < CORES; k++) {
        pthread_join(f.cores[k].thread, NULL);
        failed += f.cores[k].failed;
        lost += f.cores[k].lost;
    }
    assert_int_equal(lost, 0);
    return failed;
}

TEST(test_concurrent_commits_share_syncs)
{
    assert_int_equal(run_cores(), 0);
    assert_in_range(f.syncs, COMMITS, CORES * COMMITS * 3 / 4);
}

TEST(test_failed_sync_fails_every_write_that_it_may_have_dropped)
{
    f.failing_period = 4;
    assert_true(run_cores() >= f.syncs / 4);
}

TEST(test_write_before_a_failed_sync_of_another_core_fails)
{
    uint64_t ticket = group_sync_begin(f.group);
    f.failing_period = 1;
    assert_int_equal(group_sync_commit(f.group, f.env, 0, &file, group_sync_begin(f.group)), ERR_IO);
    f.failing_period = 0;
    assert_int_equal(group_sync_commit(f.group, f.env, 1, &file, ticket), ERR_IO);
    assert_int_equal(group_sync_commit(f.group, f.env, 1, &file, group_sync_begin(f.group)), 0);
}

TEST(test_waiting_core_is_posted_and_cannot_hold_up_the_next_sync)
{
    assert_int_equal(group_sync_commit(f.group, f.env, 0, &file, 0), 0);
    assert_false(group_sync_await(f.group, f.env, 1, &f.post, on_posted));
    f.awaits_in_sync = true;
    assert_int_equal(group_sync_commit(f.group, f.env, 0, &file, 0), 0);
    assert_true(f.is_waiting);
    f.awaits_in_sync = false;
    assert_int_equal(group_sync_commit(f.group, f.env, 0, &file, 0), 0); /* Core 1 never responds. */
    while (!f.is_posted)
        env_run_once(f.env, true);
}
