/* Tests power loss, once or repeatedly, while recovery truncates a corrupt log in the simulator. The journal
 * records where the log ended before the corruption. That position must survive however far the truncation
 * got, and must not be trusted if entries that were appended later are lost. */
#include "node/storage/log/log.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include <inttypes.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define MS UINT64_C(1000000)

enum { SEEDS = 60, GROUP = 7, ENTRIES = 60, MORE_ENTRIES = 7, ENTRY_BYTES = 400, MAX_LOSSES = 4 };

/* One simulated process. Its memory is never freed when it is killed, so a list keeps it reachable for the
 * leak checker. */
struct process {
    struct process *before;
    struct journal *journal;
    struct flusher *flusher;
    struct log *log; /* NULL until the log is open. */
    struct log_open_req open;
    struct log_recovery recovery;
    struct log_append_req append;
    struct log_range_req read;
};

static struct process *processes;

struct cut_test {
    struct sim *sim;
    struct sim_host *host;
    struct process *process;
};

static void on_open(struct log_open_req *req, int status, struct log *log,
                    const struct log_recovery *recovery)
{
    struct process *process = req->data;

    assert_int_equal(status, 0);
    process->recovery = *recovery;
    process->log = log;
}

static void start_process(struct cut_test *t)
{
    struct env *env = sim_host_env(t->host);
    struct process *process = memory_zalloc(sizeof(*process));
    struct error error;

    if (env == NULL)
        env = sim_host_restart(t->host);
    process->before = processes;
    processes = t->process = process;
    struct journal_options journal_options = {.env = env, .path = "/journal"};
    assert_int_equal(journal_open(&journal_options, &process->journal, &error), 0);
    process->flusher = flusher_create(env, 4);
    struct log_options options = {.env = env,
                                  .flusher = process->flusher,
                                  .journal = process->journal,
                                  .raft_group_id = GROUP,
                                  .directory = "/log",
                                  .segment_bytes = 4000,
                                  .max_batch_bytes = 1 << 20};
    process->open.data = process;
    assert_int_equal(log_open(&options, &process->open, on_open), 0);
}

static bool is_open(void *data)
{
    return ((struct cut_test *)data)->process->log != NULL;
}

static void open_log(struct cut_test *t)
{
    start_process(t);
    assert_true(sim_run_until(t->sim, 10000 * MS, is_open, t));
}

static struct journal_group journal_state(const struct cut_test *t)
{
    struct journal_group state;

    journal_get(t->process->journal, GROUP, &state);
    return state;
}

static void on_appended(struct log_append_req *req, int status)
{
    assert_int_equal(status, 0);
    req->data = NULL;
}

static bool is_appended(void *data)
{
    return ((struct cut_test *)data)->process->append.data == NULL;
}

/* Appends `n` entries and waits until the journal records them as durable. */
static void append(struct cut_test *t, unsigned n, uint64_t term)
{
    static const unsigned char bytes[ENTRY_BYTES];
    struct process *process = t->process;

    for (unsigned i = 0; i < n; i++) {
        struct log_entry entry = {.index = log_last_index(process->log) + 1,
                                  .term = term,
                                  .kind = LOG_BARRIER,
                                  .bytes = slice_copy(bytes, sizeof(bytes))};
        process->append.data = t;
        log_append(process->log, &process->append, &entry, 1, on_appended);
        slice_unref(&entry.bytes);
        assert_true(sim_run_until(t->sim, 10000 * MS, is_appended, t));
    }
    sim_run_for(t->sim, 5000 * MS);
    assert_int_equal(journal_state(t).recorded_durable_index, log_last_index(process->log));
}

/* ---- corruption ---- */

struct corruption {
    unsigned victim; /* Number of the segment to corrupt, from 0. */
    unsigned seen;
    uint64_t base_index;
    char path[64];
};

static void count_segment(void *data, const char *name)
{
    struct corruption *d = data;
    uint64_t base_index;
    char suffix[5];

    if (strlen(name) != sizeof("00000000000000000001.log") - 1 ||
        sscanf(name, "%20" SCNu64 "%4s", &base_index, suffix) != 2 || strcmp(suffix, ".log") != 0)
        return;
    if (d->seen++ != d->victim)
        return;
    d->base_index = base_index;
    snprintf(d->path, sizeof(d->path), "/log/%.24s", name);
}

/* Finds the segment with this number, or the last one if there are fewer. */
static void find_segment(struct cut_test *t, unsigned victim, struct corruption *d)
{
    *d = (struct corruption){.victim = victim};
    assert_int_equal(env_dir_list(sim_host_env(t->host), "/log", count_segment, d), 0);
    if (d->path[0] == '\0')
        find_segment(t, d->seen - 1, d);
}

static void on_read(struct log_range_req *req, int status)
{
    assert_int_equal(status, ERR_CORRUPT);
    slice_unref(&req->bytes);
    req->data = NULL;
}

/* Reads the corrupt segment. The log trusts its finalized index, so only a read detects the corruption. */
static void read_corrupt_segment(struct cut_test *t, const struct corruption *d)
{
    struct process *process = t->process;

    process->read.data = t;
    assert_int_equal(log_read_range(process->log, &process->read, d->base_index, log_last_index(process->log),
                                    1 << 20, on_read),
                     0);
    sim_run_for(t->sim, 100 * MS);
    assert_true(process->read.data == NULL && journal_state(t).is_frozen);
}

/* Corrupts a segment other than the last, so the end of the log stays intact. */
static void corrupt_segment(struct cut_test *t, unsigned victim)
{
    struct corruption d;

    find_segment(t, victim, &d);
    assert_true(d.seen > victim + 1);
    uint64_t position = sim_random(t->sim, 3) == 0 ? 0 : sim_random(t->sim, 3000);
    if (sim_random(t->sim, 2) == 0) {
        sim_host_kill(t->host);
        assert_int_equal(sim_disk_corrupt(t->host, d.path, position, SIM_TRUNCATED_FILE), 0);
    } else {
        assert_int_equal(sim_disk_flip(t->host, d.path, position), 0);
        read_corrupt_segment(t, &d);
        sim_host_crash(t->host);
    }
}

/* ---- tests ---- */

static void make_log(struct cut_test *t, uint64_t seed)
{
    t->sim = sim_create(seed);
    t->host = sim_host_create(t->sim, "node");
    sim_disk_latency(t->host, MS / 5, 2 * MS);
    open_log(t);
    append(t, ENTRIES, 1);
}

/* Cuts the power during several starts. Returns how many of them found an unfinished truncation. */
static unsigned lose_power_while_opening(struct cut_test *t)
{
    unsigned interrupted = 0;

    for (uint64_t losses = 1 + sim_random(t->sim, MAX_LOSSES); losses > 0; losses--) {
        start_process(t);
        interrupted += journal_state(t).is_frozen;
        sim_run_for(t->sim, sim_random(t->sim, 40 * MS));
        sim_host_crash(t->host);
    }
    return interrupted;
}

static void expect_end(const struct cut_test *t, uint64_t term, uint64_t index)
{
    struct journal_group state = journal_state(t);

    assert_true(state.corrupt);
    assert_false(state.is_frozen);
    assert_int_equal(state.known_end_term, term);
    assert_int_equal(state.known_end_index, index);
}

TEST(test_log_end_before_corruption_survives_power_loss_during_truncation)
{
    unsigned interrupted = 0;

    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct cut_test t;
        make_log(&t, seed);
        corrupt_segment(&t, (unsigned)sim_random(t.sim, 3));
        interrupted += lose_power_while_opening(&t);
        open_log(&t);
        expect_end(&t, 1, ENTRIES);
        assert_true(journal_state(&t).recorded_durable_index <= log_last_index(t.process->log));
        /* A repair that is interrupted by a crash must not be reported as new corruption. */
        append(&t, MORE_ENTRIES, 2);
        uint64_t last = log_last_index(t.process->log);
        sim_host_crash(t.host);
        open_log(&t);
        if (t.process->recovery.corrupt)
            fail_msg("seed %" PRIu64 ": %s", seed, t.process->recovery.corruption);
        assert_int_equal(log_last_index(t.process->log), last);
        expect_end(&t, 1, ENTRIES);
        sim_host_kill(t.host);
        sim_destroy(t.sim);
    }
    assert_true(interrupted > SEEDS / 4);
}

/* Entries acknowledged after the truncation may lie beyond the log end that was recorded before it. If they
 * are lost too, the log end becomes unknown. */
TEST(test_log_end_becomes_unknown_if_appends_after_truncation_are_lost)
{
    for (uint64_t seed = 1; seed <= SEEDS / 4; seed++) {
        struct cut_test t;
        struct corruption last;
        make_log(&t, seed);
        corrupt_segment(&t, 0);
        (void)lose_power_while_opening(&t);
        open_log(&t);
        append(&t, ENTRIES, 2);
        find_segment(&t, UINT32_MAX, &last);
        sim_host_kill(t.host);
        assert_int_equal(sim_disk_corrupt(t.host, last.path, 0, SIM_TRUNCATED_FILE), 0);
        (void)lose_power_while_opening(&t);
        open_log(&t);
        expect_end(&t, 0, 0);
        sim_host_kill(t.host);
        sim_destroy(t.sim);
    }
}
