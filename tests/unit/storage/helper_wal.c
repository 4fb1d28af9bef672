/* Implements the fixture of the WAL's tests. */
#include "tests/unit/storage/helper_wal.h"
#include "node/env/env_ops.h"
#include "proto/util/memory.h"
#include "tests/unit/seed.h"
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static const uint64_t patience_ns = 60 * NS_PER_S;

/* The memory of a crashed process is never freed. This list keeps it reachable for the leak checker. */
struct old_process {
    struct old_process *next;
    struct wal_test copy;
};
static struct old_process *old_processes;

static void remember_process(const struct wal_test *t)
{
    struct old_process *old = memory_alloc(sizeof(*old));

    *old = (struct old_process){old_processes, *t};
    old_processes = old;
}

int wal_test_create(void **state)
{
    struct wal_test *t = *state = memory_zalloc(sizeof(*t));

    t->sim = sim_create(unit_seed());
    t->host = sim_host_create(t->sim, "node");
    t->checkpoint_ms = 3600 * 1000;
    t->cache_bytes = 64 << 20;
    t->wal_bytes = 16 * WAL_TEST_FILE_BYTES;
    t->segment_bytes = 1 << 20;
    t->files_max = WAL_TEST_LOGS;
    t->directory = "/data";
    return 0;
}

int wal_test_destroy(void **state)
{
    struct wal_test *t = *state;

    remember_process(t);
    sim_destroy(t->sim);
    free(t);
    return 0;
}

/* ---- logs ---- */

static bool is_set(void *flag)
{
    return *(bool *)flag;
}

static bool is_clear(void *flag)
{
    return !*(bool *)flag;
}

static void set_flag(void *flag)
{
    *(bool *)flag = true;
}

static void on_log_failed(void *data, int status)
{
    ((struct wal_test_log *)data)->failure = status;
}

static void on_open(struct log_open_req *req, int status, struct log *log,
                    const struct log_recovery *recovery)
{
    struct wal_test_log *l = container_of(req, struct wal_test_log, open);

    l->log = log;
    l->open_status = status;
    l->recovery = *recovery;
    l->is_busy = false;
}

void wal_test_open_log(struct wal_test *t, unsigned i)
{
    struct wal_test_log *l = &t->logs[i];
    char directory[FORMAT_PATH_MAX];

    data_dir_group_path(t->data_dir, i + 1, directory, sizeof(directory));
    const struct log_options options = {.env = t->env,
                                        .flusher = t->flusher,
                                        .journal = t->journal,
                                        .cache = t->cache,
                                        .wal = t->wal,
                                        .raft_group_id = i + 1,
                                        .directory = directory,
                                        .segment_bytes = t->segment_bytes,
                                        .cache_bytes = 1 << 20,
                                        .failed = on_log_failed,
                                        .data = l};
    *l = (struct wal_test_log){.acknowledged = l->acknowledged, .is_busy = true};
    assert_int_equal(log_open(&options, &l->open, on_open), 0);
    assert_true(sim_run_until(t->sim, patience_ns, is_clear, &l->is_busy));
}

void wal_test_close_log(struct wal_test *t, unsigned i)
{
    bool is_closed = false;

    log_close(t->logs[i].log, true, set_flag, &is_closed);
    assert_true(sim_run_until(t->sim, patience_ns, is_set, &is_closed));
    t->logs[i].log = NULL;
}

/* ---- the process ---- */

static void on_wal_failed(void *data, int status)
{
    ((struct wal_test *)data)->wal_failure = status;
}

static void open_journal(struct wal_test *t)
{
    assert_int_equal(data_dir_open(t->env, t->directory, 1, "c", &t->data_dir, &t->error), 0);
    const struct journal_options options = {.env = t->env, .path = data_dir_journal_path(t->data_dir)};
    assert_int_equal(journal_open(&options, &t->journal, &t->error), 0);
}

int wal_test_open_wal(struct wal_test *t)
{
    remember_process(t);
    t->env = sim_host_env(t->host) != NULL ? sim_host_env(t->host) : sim_host_restart(t->host);
    t->env->sabotage = t->sabotage;
    sim_disk_fail_writes(t->host, 0);
    open_journal(t);
    sim_disk_fail_writes(t->host, t->fails_replay ? 1000000 : 0);
    const struct wal_options options = {.env = t->env,
                                        .data_dir = t->data_dir,
                                        .journal = t->journal,
                                        .bytes = t->wal_bytes,
                                        .checkpoint_ms = t->checkpoint_ms,
                                        .replay_files = t->files_max,
                                        .shared = t->shared,
                                        .core = t->core,
                                        .failed = on_wal_failed,
                                        .data = t};
    return wal_open(&options, &t->wal, &t->error);
}

int wal_test_try_start(struct wal_test *t)
{
    int status = wal_test_open_wal(t);

    if (status != 0)
        return status;
    t->flusher = flusher_create(t->env, 4);
    flusher_limit_files(t->flusher, t->files_max);
    t->cache = log_cache_create(t->cache_bytes);
    for (unsigned i = 0; i < WAL_TEST_LOGS; i++)
        wal_test_open_log(t, i);
    return 0;
}

void wal_test_start(struct wal_test *t)
{
    assert_int_equal(wal_test_try_start(t), 0);
}

void wal_test_stop(struct wal_test *t)
{
    bool wal_is_closed = false, journal_is_closed = false;

    for (unsigned i = 0; i < WAL_TEST_LOGS; i++)
        if (t->logs[i].log != NULL)
            wal_test_close_log(t, i);
    wal_close(t->wal, set_flag, &wal_is_closed);
    assert_true(sim_run_until(t->sim, patience_ns, is_set, &wal_is_closed));
    journal_close(t->journal, set_flag, &journal_is_closed);
    assert_true(sim_run_until(t->sim, patience_ns, is_set, &journal_is_closed));
    log_cache_destroy(t->cache);
    flusher_destroy(t->flusher);
    data_dir_close(t->data_dir);
    assert_true(t->shared != NULL || sim_host_open_files(t->host) == 0);
}

/* ---- entries ---- */

struct test_append {
    struct log_append_req req;
    struct wal_test_log *log;
    uint64_t index;
};

static unsigned char content_of(uint64_t i, uint64_t index, uint64_t term)
{
    return (unsigned char)(1 + (i * 31 + index * 7 + term) % 255);
}

static void on_appended(struct log_append_req *req, int status)
{
    struct test_append *a = container_of(req, struct test_append, req);

    a->log->pending--;
    if (status == 0)
        a->log->acknowledged = a->index;
    free(a);
}

void wal_test_append(struct wal_test *t, unsigned i, uint64_t term, size_t size)
{
    struct wal_test_log *l = &t->logs[i];
    struct test_append *a = memory_zalloc(sizeof(*a));
    struct buf *payload = buf_create(size);
    struct log_entry entry = {log_last_index(l->log) + 1, term, LOG_BARRIER, {payload, payload->data, size}};

    memset(payload->data, content_of(i, entry.index, term), size);
    a->log = l;
    a->index = entry.index;
    l->pending++;
    log_append(l->log, &a->req, &entry, 1, on_appended);
    buf_unref(payload);
}

static bool is_settled(void *data)
{
    const struct wal_test *t = data;

    for (unsigned i = 0; i < WAL_TEST_LOGS; i++)
        if (t->logs[i].pending > 0)
            return false;
    return true;
}

void wal_test_settle(struct wal_test *t)
{
    assert_true(sim_run_until(t->sim, patience_ns, is_settled, t));
}

void wal_test_fill(struct wal_test *t, unsigned logs, unsigned rounds)
{
    for (unsigned round = 0; round < rounds; round++) {
        for (unsigned i = 0; i < logs; i++)
            wal_test_append(t, i, 1, WAL_TEST_ENTRY_BYTES);
        wal_test_settle(t);
    }
}

static int check_entry(void *data, const struct log_entry *entry)
{
    struct slice bytes = entry->bytes;

    for (size_t k = 0; k < bytes.size; k++)
        assert_int_equal(bytes.data[k], content_of(*(unsigned *)data, entry->index, entry->term));
    slice_unref(&bytes);
    return 0;
}

void wal_test_check_log(struct wal_test *t, unsigned i)
{
    const struct wal_test_log *l = &t->logs[i];

    assert_int_equal(l->open_status, 0);
    assert_false(wal_test_is_corrupt(t, i));
    assert_int_equal(log_last_index(l->log), l->acknowledged);
    assert_int_equal(log_load(l->log, log_first_index(l->log), l->acknowledged, check_entry, &i), 0);
}

void wal_test_check_logs(struct wal_test *t)
{
    for (unsigned i = 0; i < WAL_TEST_LOGS; i++)
        wal_test_check_log(t, i);
}

bool wal_test_is_corrupt(const struct wal_test *t, unsigned i)
{
    struct journal_group state;

    journal_get(t->journal, i + 1, &state);
    return state.corrupt;
}

struct file_count {
    const char *suffix;
    unsigned count;
};

static void count_file(void *data, const char *name)
{
    struct file_count *c = data;
    size_t size = strlen(name), suffix_size = strlen(c->suffix);

    c->count += size >= suffix_size && strcmp(name + size - suffix_size, c->suffix) == 0;
}

unsigned wal_test_count_files(struct wal_test *t, const char *directory, const char *suffix)
{
    struct file_count c = {suffix, 0};

    (void)env_dir_list(t->env, directory, count_file, &c);
    return c.count;
}
