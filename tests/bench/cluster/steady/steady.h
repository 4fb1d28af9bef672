/* `./run bench steady` measures loads in the steady state, on scratch clusters or on an existing one.
 * Functions that return false have printed an error. docs/performance.md describes the method. */
#ifndef BENCH_CLUSTER_STEADY_STEADY_H
#define BENCH_CLUSTER_STEADY_STEADY_H

#include "tests/bench/support/bench.h"

enum {
    STEADY_RECORD_BYTES = 1024,
    STEADY_TIMEOUT_MS = 120000,
    STEADY_TOPICS_MAX = 3,
    STEADY_LABEL_SIZE = 72
};
enum steady_row { ROW_IDLE, ROW_KEYED, ROW_AFTER, ROW_BACKUP, ROW_QUEUES, ROW_BULK, STEADY_ROWS };

/* The options, which command.c describes. */
struct steady_plan {
    const struct cli_command *command;
    struct cli_target target;
    bool rows[STEADY_ROWS];
    uint32_t partitions[STEADY_TOPICS_MAX + 1]; /* Ends with 0. */
    int64_t duration_ms, idle_ms, rate, queues, rounds, cores, sync_limit;
    bool skips_warm_up;
    const char *baseline; /* The path of a flotillad, or NULL. */
    const char *archive;  /* May be NULL. */
};

/* ---- command.c ---- */

extern const struct cli_command cmd_steady, cmd_warm_up;

/* ---- compare.c ---- */

/* Runs all rounds of the selected rows with both builds, and adds the medians and the targets to `r`. */
bool steady_compare(const struct steady_plan *plan, struct bench_report *r);

/* ---- rows.c ---- */

/* Writes the text with which the names of a row's figures begin. A colon and the quantity follow it. */
void steady_label(const struct steady_plan *plan, enum steady_row row, uint32_t partitions,
                  char label[STEADY_LABEL_SIZE]);
/* Opens a cluster, measures one row once, and closes the cluster. ROW_KEYED includes ROW_AFTER if that is
 * selected. */
bool steady_measure(const struct steady_plan *plan, enum steady_row row, uint32_t partitions,
                    struct bench_report *r);

/* ---- queues.c ---- */

/* Queues with one sender and one acknowledging receiver each. */
struct queue_load;
struct queue_load *queue_load_create(struct bench_cluster *b,
                                     unsigned count); /* Returns NULL after printing an error. */
/* Works like bench_produce for an open-loop load with `from_ns` and `until`, and then waits until all
 * messages are received. It fills only the samples and the error of `result`. */
bool queue_load_run(struct queue_load *q, const struct bench_load *load, struct bench_load_result *result);
void queue_load_destroy(struct queue_load *q); /* Accepts NULL. */

#endif
