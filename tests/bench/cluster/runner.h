/* The command line of a benchmark: parses its options, runs its steps and prints one report. */
#ifndef BENCH_CLUSTER_RUNNER_H
#define BENCH_CLUSTER_RUNNER_H

#include "tests/bench/support/bench.h"

struct bench_options {
    struct cli_target target;
    int64_t partitions, record_size, duration_ms, rate, kills, fill_bytes, leads;
    const char *acks;
    const char *topic;
    const char *fault_name;
    enum bench_fault fault;
    bool one_in_flight, has_keys;
};

/* Returns false after printing an error. */
typedef bool (*bench_measure_fn)(struct bench_cluster *b, const struct bench_options *o,
                                 struct bench_report *r);

struct bench_step {
    const char *name; /* Printed as progress if there are several steps. */
    bench_measure_fn measure;
};

struct bench_options bench_default_options(void);
/* Parses the command line into `o`, which holds the defaults. `letters` lists the short names of the accepted
 * options. Returns a status. */
int bench_parse(const struct cli_command *self, struct bench_options *o, const char *letters, int argc,
                char **argv);
struct bench_load bench_load_of(const struct bench_options *o);
/* Runs each step on a freshly opened cluster and prints the report. Returns the exit status. */
int bench_run_steps(const struct cli_command *self, const struct bench_options *o,
                    const struct bench_step *steps, size_t count);
/* Parses the options and runs a single step. Returns the exit status. */
int bench_run(const struct cli_command *self, struct bench_options defaults, const char *letters,
              bench_measure_fn measure, int argc, char **argv);

#endif
