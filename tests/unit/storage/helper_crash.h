/* A log in the simulator that is written to at random and crashes at random moments, and what it was after
 * each operation. */
#ifndef UNIT_STORAGE_HELPER_CRASH_H
#define UNIT_STORAGE_HELPER_CRASH_H

#include "node/base/prng.h"
#include "node/storage/log/log.h"
#include "tests/sim/env/env_sim.h"

#define MS UINT64_C(1000000)

enum { MAX_ENTRIES = 4000, MAX_STATES = 400, GROUP = 7 };

/* The log as it was after some number of submitted operations. Entries are known by ids that are never used
 * twice. */
struct snapshot_of_log {
    uint64_t first_index;
    uint64_t first_term; /* before the first entry */
    int64_t first_offset;
    size_t n;
    struct {
        uint64_t id;
        uint64_t term;
        int64_t next_offset;
    } entries[MAX_ENTRIES];
};

struct life {
    struct env *env;
    struct journal *journal;
    struct flusher *flusher;
    struct log *log;
};

struct crash_test {
    struct sim *sim;
    struct sim_host *host;
    struct prng prng;
    struct life life;
    struct log_recovery recovery;
    int open_status;
    bool opened;
    bool closed;
    int failures;
    uint64_t next_id;
    uint64_t term; /* the newest ever used */
    /* states[0] is what is known to be durable, or older; states[count - 1] is what has been submitted. */
    struct snapshot_of_log *states[MAX_STATES];
    size_t count;
    size_t acknowledged; /* states up to this one were acknowledged */
};

/* Prints the seed and gives `test` a log that is open and empty. */
void crash_run(uint64_t seed, void (*test)(struct crash_test *t));

/* ---- lives ---- */

/* Does random things to the log until it crashes. */
void crash_live(struct crash_test *t);
/* ... and opens it again, which must find what was acknowledged. */
void crash_live_on(struct crash_test *t);
/* By hand: `env` is the host's, after a crash that of its restart. */
void crash_begin_life(struct crash_test *t, struct env *env);
void crash_end_life(struct crash_test *t);
void crash_open_journal(struct crash_test *t, struct env *env);
void crash_open_log(struct crash_test *t);

/* ---- operations ---- */

void crash_append(struct crash_test *t, bool new_term);
void crash_reset(struct crash_test *t);
void crash_do_something(struct crash_test *t);

/* ---- after a crash ---- */

/* The log as it is, into `s`; the status of reading it all. */
int crash_load(struct crash_test *t, struct snapshot_of_log *s);
/* What was found must be one of the states that the log may have been left in; of what was acknowledged, it
 * has all up to the index `vouched`. */
void crash_check_states(struct crash_test *t, const struct snapshot_of_log *s, uint64_t vouched);
/* The last index that was acknowledged, and that no later state up to `k` has taken away. */
uint64_t crash_must_have(const struct crash_test *t, size_t k);
/* It goes on from here; takes over `s`. */
void crash_begin_states(struct crash_test *t, struct snapshot_of_log *s);

#endif
