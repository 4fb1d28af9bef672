/* A crash test harness. It applies random operations to a simulated log, crashes the host at random times,
 * and records the expected contents after each operation. */
#ifndef UNIT_STORAGE_HELPER_CRASH_H
#define UNIT_STORAGE_HELPER_CRASH_H

#include "node/base/prng.h"
#include "node/storage/log/log.h"
#include "node/storage/wal/wal.h"
#include "tests/sim/env/env_sim.h"

#define MS UINT64_C(1000000)

enum { MAX_ENTRIES = 4000, MAX_STATES = 400, GROUP = 7 };

/* The expected contents of the log after some submitted operation. Each entry has a unique id. */
struct log_state {
    uint64_t first_index;
    uint64_t first_term; /* Term of the entry before the first one. */
    int64_t first_offset;
    size_t n;
    struct {
        uint64_t id;
        uint64_t term;
        int64_t next_offset;
    } entries[MAX_ENTRIES];
};

struct process {
    struct env *env;
    struct journal *journal;
    struct flusher *flusher;
    struct data_dir *data_dir; /* This and the next two are NULL without `has_wal`. */
    struct wal *wal;
    struct log_cache *cache;
    struct log *log;
};

struct crash_test {
    struct sim *sim;
    struct sim_host *host;
    struct prng prng;
    bool has_wal;
    struct process process;
    struct log_recovery recovery;
    int open_status;
    bool opened;
    bool closed;
    int failures;
    uint64_t next_id;
    uint64_t term; /* The highest term used so far. */
    /* The history of expected states. states[0] is durable, and states[count - 1] includes all submitted
     * operations. */
    struct log_state *states[MAX_STATES];
    size_t count;
    size_t acknowledged; /* Index in `states` of the last acknowledged state. */
};

/* Prints the seed and runs `test` with an open, empty log. */
void crash_run(uint64_t seed, void (*test)(struct crash_test *t));

/* Like crash_run, but small appends go through a small WAL, whose limits depend on the seed. */
void crash_run_with_wal(uint64_t seed, void (*test)(struct crash_test *t));

/* ---- process lifetime ---- */

/* Applies random operations to the log and then crashes the host. */
void crash_run_until_crash(struct crash_test *t);
/* Calls crash_run_until_crash, reopens the log, and checks that all acknowledged entries survived. */
void crash_and_recover(struct crash_test *t);
/* Individual steps of starting and ending a process. `env` is the host's current environment. */
void crash_start_process(struct crash_test *t, struct env *env);
void crash_end_process(struct crash_test *t);
void crash_open_journal(struct crash_test *t, struct env *env);
void crash_open_log(struct crash_test *t);

/* ---- operations ---- */

void crash_append(struct crash_test *t, bool new_term);
void crash_reset(struct crash_test *t);
void crash_random_operation(struct crash_test *t);

/* ---- after a crash ---- */

/* Loads the log's contents into `s`. Returns the status of log_load. */
int crash_load(struct crash_test *t, struct log_state *s);
/* Fails the test unless `s` is a valid state after the crash and contains all acknowledged entries up to
 * `required_index`. */
void crash_check_states(struct crash_test *t, const struct log_state *s, uint64_t required_index);
/* Returns the highest acknowledged index that must still exist, given the truncations and resets up to
 * states[k]. */
uint64_t crash_last_required_index(const struct crash_test *t, size_t k);
/* Restarts the history with `s` as its only state, and takes ownership of `s`. */
void crash_begin_states(struct crash_test *t, struct log_state *s);

#endif
