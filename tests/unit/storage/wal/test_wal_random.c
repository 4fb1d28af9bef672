/* Mixes all operations of a few logs with relogging, disk faults and crashes, and compares the logs with a
 * model after each recovery. */
#include "node/base/prng.h"
#include "node/storage/inspect/inspect.h"
#include "node/storage/log/log_internal.h"
#include "node/storage/log/log_rewrite.h"
#include "tests/unit/seed.h"
#include "tests/unit/storage/helper_wal.h"

#include "tests/runner/c_test.h"

/* The log BUSY only fills the WAL, which makes the others relog. */
enum { LOGS = 4, BUSY = LOGS, ROUNDS = 10, STEPS_MAX = 300, INDEX_MAX = 1 << 14, LARGE_BYTES = 9000 };

struct model {
    uint64_t terms[INDEX_MAX];
    uint64_t term;
    uint64_t committed;          /* Trims and rewrites stay below this index, and truncations above it. */
    uint64_t last_min, last_max; /* The bounds on the last index after a recovery. */
    struct log_rewrite_req rewrite;
};

static struct model models[LOGS + 1];
static struct prng prng;

static uint64_t below(uint64_t bound)
{
    return prng_below(&prng, bound);
}

/* ---- checks ---- */

static void note_bounds(struct wal_test *t, unsigned i)
{
    const struct log *log = t->logs[i].log;

    models[i].last_min = log_durable_index(log);
    models[i].last_max = log_is_removing(log) || log->status != 0 ? INDEX_MAX : log_last_index(log);
}

static int check_term(void *data, const struct log_entry *entry)
{
    struct model *m = data;
    struct slice bytes = entry->bytes;

    if (entry->index <= m->last_min && entry->kind != LOG_GAP)
        assert_int_equal(entry->term, m->terms[entry->index]);
    m->terms[entry->index] = entry->term;
    slice_unref(&bytes);
    return 0;
}

static void check_recovered(struct wal_test *t, unsigned i)
{
    struct log *log = t->logs[i].log;
    struct model *m = &models[i];

    assert_string_equal(t->logs[i].recovery.corruption, "");
    assert_false(wal_test_is_corrupt(t, i));
    assert_in_range(log_last_index(log), m->last_min, m->last_max);
    assert_true(log_first_index(log) <= m->committed + 1);
    assert_int_equal(log_load(log, log_first_index(log), log_last_index(log), check_term, m), 0);
}

/* ---- operations ---- */

static void append(struct wal_test *t, unsigned i, size_t size)
{
    struct model *m = &models[i];

    m->term += m->term == 0 || below(8) == 0;
    m->terms[log_last_index(t->logs[i].log) + 1] = m->term;
    wal_test_append(t, i, m->term, size);
}

static enum log_verdict drop(void *data, const struct batch_header *header, const void *batch,
                             struct bytes *replacement)
{
    (void)data, (void)header, (void)batch, (void)replacement;
    return LOG_DROP;
}

static void on_rewritten(struct log_rewrite_req *req, int status)
{
    (void)req, (void)status;
}

static void rewrite(struct log *log, struct model *m)
{
    if (log->rewrite != NULL)
        return;
    m->committed = log_durable_index(log);
    m->rewrite =
        (struct log_rewrite_req){.below_offset = INT64_MAX, .limit_index = m->committed, .filter = drop};
    log_rewrite(log, &m->rewrite, on_rewritten);
}

static void trim(struct log *log, struct model *m)
{
    m->committed = log_durable_index(log);
    log_truncate_prefix(log, 0, m->committed);
}

static void truncate_suffix(struct log *log, struct model *m)
{
    m->term++;
    log_truncate_suffix(log, m->committed + 1 + below(log_last_index(log) - m->committed + 1));
}

static void heal_disk(struct wal_test *t)
{
    sim_disk_capacity(t->host, UINT64_C(1) << 40);
    sim_disk_fail_next_sync(t->host, NULL);
    sim_disk_stall_next_sync(t->host, NULL, 0);
}

/* The model has no bounds for a reset that fails or is interrupted. */
static void reset(struct wal_test *t, unsigned i)
{
    struct log *log = t->logs[i].log;
    struct model *m = &models[i];

    if (log->flush_kind != FLUSH_NONE)
        return;
    heal_disk(t);
    m->committed = below(log_last_index(log) + 10);
    log_reset(log, m->committed + 1, m->committed > 0 ? ++m->term : 0, 0);
    append(t, i, 1);
    wal_test_settle(t);
}

static void reopen(struct wal_test *t, unsigned i)
{
    note_bounds(t, i);
    wal_test_close_log(t, i);
    heal_disk(t);
    wal_test_open_log(t, i);
    check_recovered(t, i);
}

static void inject_fault(struct wal_test *t, const struct log *log)
{
    char path[FORMAT_PATH_MAX];
    struct env_disk_usage disk;
    uint64_t kind = below(4);

    format_segment_path(path, log->directory,
                        log_active(log) != NULL ? log_active(log)->header.base_index : 1, ".log");
    assert_int_equal(env_disk_usage(t->env, "/data", &disk), 0);
    if (kind == 0)
        sim_disk_capacity(t->host, disk.size_bytes - disk.free_bytes + below(16384));
    else if (kind == 1)
        sim_disk_fail_next_sync(t->host, path);
    else
        sim_disk_stall_next_sync(t->host, path, below(200 * NS_PER_MS));
}

static void step(struct wal_test *t)
{
    unsigned i = (unsigned)below(1 + below(LOGS)), percent = (unsigned)below(100);
    struct log *log = t->logs[i].log;

    if (log->status != 0 || percent < 1)
        reopen(t, i);
    else if (percent < 3)
        truncate_suffix(log, &models[i]);
    else if (percent < 7)
        trim(log, &models[i]);
    else if (percent < 11)
        rewrite(log, &models[i]);
    else if (percent < 13)
        log_request_write(log);
    else if (percent < 16)
        inject_fault(t, log);
    else if (percent < 19)
        heal_disk(t);
    else if (percent < 20)
        log_configure(log, 500 + below(3000), 0);
    else if (percent < 21)
        append(t, i, LARGE_BYTES);
    else if (percent < 22)
        reset(t, i);
    else if (percent < 60)
        append(t, i, 1 + below(400));
    else
        append(t, BUSY, 1500);
    if (below(3) != 0)
        sim_run_for(t->sim, below(below(20) == 0 ? 400 * NS_PER_MS : 2 * NS_PER_MS));
}

/* ---- crashes ---- */

static void replay(void *data)
{
    assert_int_equal(wal_test_open_wal(data), 0);
}

static void on_problem(void *data, const struct inspect_problem *problem)
{
    (void)data;
    if (problem->severity == INSPECT_CORRUPTION)
        fail_msg("%s: %s", problem->path, problem->message);
}

static void crash_and_check(struct wal_test *t)
{
    struct inspect_summary summary;

    for (unsigned i = 0; i <= BUSY; i++)
        note_bounds(t, i);
    if (below(2) == 0)
        sim_host_kill(t->host);
    else
        sim_host_crash(t->host);
    heal_disk(t);
    if (below(3) == 0) {
        sim_host_restart(t->host);
        sim_host_crash_during(t->host, replay, t);
    }
    assert_int_equal(inspect_path(sim_host_restart(t->host), "/data",
                                  &(struct inspect_callbacks){.problem = on_problem}, NULL, &summary,
                                  &t->error),
                     0);
    wal_test_start(t);
    for (unsigned i = 0; i <= BUSY; i++)
        check_recovered(t, i);
}

/* A replica stores a term before it writes an entry of it. Recovery takes a later one for a sign that the
 * journal has lost its end. */
static void store_terms(struct wal_test *t)
{
    uint64_t sequence = 0;

    for (unsigned i = 0; i <= BUSY; i++)
        sequence = journal_put_hard_state(t->journal, i + 1, INT32_MAX, 0);
    sim_run_for(t->sim, 100 * NS_PER_MS);
    assert_true(journal_durable(t->journal) >= sequence);
}

TEST_FIXTURE(wal_test_create, wal_test_destroy);

TEST(test_durable_entries_survive_any_sequence)
{
    struct wal_test *t = *state;

    prng_init(&prng, unit_seed());
    t->segment_bytes = 1000;
    t->wal_bytes = 4 * WAL_TEST_FILE_BYTES;
    t->files_max = below(4) == 0 ? 2 : WAL_TEST_LOGS;
    t->checkpoint_ms = below(4) == 0 ? 100 : t->checkpoint_ms;
    wal_test_start(t);
    store_terms(t);
    for (unsigned round = 0; round < ROUNDS; round++) {
        log_configure(t->logs[BUSY].log, 1 << 20, 0);
        for (uint64_t steps = below(below(3) == 0 ? 10 : STEPS_MAX); steps > 0; steps--)
            step(t);
        crash_and_check(t);
    }
}
