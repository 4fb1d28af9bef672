/* Executes many runs in child processes, so a crash is reported as a failure of one seed and does not end the
 * suite. Each child executes a batch of runs and exits after the first failure.
 * - suite.c runs the seeds and sums up the results.
 * - ci.c defines the standard set of runs and the events that they must cover.
 * - reduce.c shrinks a failing run.
 * - sabotage.c verifies that the checkers detect deliberate bugs. */
#ifndef SIM_SUITE_H
#define SIM_SUITE_H

#include "tests/sim/faults/nemesis.h"
#include "tests/sim/run.h"

enum { SUITE_JOBS_MAX = 64, VIOLATION_SIZE = 400 };

struct suite_options {
    struct run_options run; /* Options of the first run. The other runs use the following seeds. */
    uint64_t runs;          /* Number of seeds, or 0 to run until the time limit. */
    uint64_t minutes;       /* Time limit, or 0 for none. */
    unsigned jobs;
    bool twice;         /* If true, each seed runs twice and must produce the same hash. */
    bool counters;      /* If true, the counters are printed at the end. */
    bool list;          /* If true, passing seeds are printed too. */
    bool quiet;         /* If true, nothing is printed. */
    bool no_reduce;     /* If true, a failing run is only reported. */
    bool rates;         /* If true, all seeds run even after the deliberate bug has been detected. */
    bool stop_at_first; /* If true, no new run starts after a failure. */
    const char *expected; /* If set, only a violation that contains this text counts as a failure. */
};

struct suite_result {
    struct counters counters;
    uint64_t simulated_ms;
    uint64_t done, failed; /* Numbers of finished and failed runs. */
    double took_s, cpu_s;
    uint64_t first_failed; /* Lowest seed that failed. Valid only if `failed` is nonzero. */
    char violation[VIOLATION_SIZE];
};

void suite_run(const struct suite_options *o, struct suite_result *result);
/* Prints the command that replays a run. */
void suite_print_replay(const struct run_options *o);
/* Runs a single seed. If it fails, returns true and describes the failure in `violation`. */
bool suite_seed_fails(const struct run_options *o, char violation[VIOLATION_SIZE]);

/* The following functions implement the command's modes and return its exit status. */
int suite_sweep(const struct suite_options *o);
int suite_ci(const struct suite_options *o);
int suite_reduce(const struct run_options *o);
/* Runs each sabotage on up to o->runs seeds until it is detected, and repeats that `tries` times with
 * different seeds. `only` selects one sabotage by name, or all if it is NULL. Returns 0 if all were detected,
 * 1 if one was missed, and 2 if `only` matches none. */
int suite_sabotage(const struct suite_options *o, unsigned tries, const char *only);

#endif
