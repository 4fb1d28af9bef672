/* Alternates between this build and the baseline, takes the medians of the rounds, and applies the targets.
 */
#include "tests/bench/cluster/steady/steady.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

#define BASELINE ", baseline" /* Follows the label in the name of a figure. */
#define CPU "CPU time of all nodes per record"

static const struct ratio_target {
    enum steady_row row;
    const char *quantity;
    /* The reference. */
    enum steady_row other_row;
    const char *other_build, *other_quantity, *description;
    double ratio;
} targets[] = {
    {ROW_KEYED, "p50", ROW_KEYED, BASELINE, "p50", "the baseline", 1},
    {ROW_KEYED, "p99", ROW_KEYED, "", "p50", "the p50", 4},
    {ROW_KEYED, CPU, ROW_KEYED, BASELINE, CPU, "the baseline", 0.6},
    {ROW_AFTER, "p99", ROW_IDLE, "", "p99", "an idle cluster", 1.5},
    {ROW_BACKUP, "p99", ROW_KEYED, "", "p99", "no backup", 1.3},
    {ROW_QUEUES, CPU, ROW_QUEUES, BASELINE, CPU, "the baseline", 0.6},
    {ROW_BULK, "produce", ROW_BULK, BASELINE, "produce", "the baseline", 0.95},
    {ROW_BULK, "consume", ROW_BULK, BASELINE, "consume", "the baseline", 0.95},
};

static bool has_partitions(enum steady_row row)
{
    return row == ROW_KEYED || row == ROW_AFTER || row == ROW_BACKUP;
}

static struct bench_figure *find(struct bench_report *r, const char *name)
{
    for (size_t i = 0; i < r->count; i++) {
        if (strcmp(r->figures[i].name, name) == 0) {
            return &r->figures[i];
        }
    }
    return NULL;
}

/* ---- targets ---- */

static struct bench_figure *find_quantity(const struct steady_plan *plan, struct bench_report *r,
                                          enum steady_row row, uint32_t partitions, const char *build,
                                          const char *quantity)
{
    char label[STEADY_LABEL_SIZE], name[2 * STEADY_LABEL_SIZE];
    steady_label(plan, row, has_partitions(row) ? partitions : 0, label);
    snprintf(name, sizeof(name), "%s%s: %s", label, build, quantity);
    return find(r, name);
}

static void apply_targets(const struct steady_plan *plan, struct bench_report *r, uint32_t partitions)
{
    for (const struct ratio_target *t = targets; t < targets + CLI_COUNT(targets); t++) {
        struct bench_figure *f = find_quantity(plan, r, t->row, partitions, "", t->quantity);
        const struct bench_figure *other =
            find_quantity(plan, r, t->other_row, partitions, t->other_build, t->other_quantity);
        if (f != NULL && other != NULL) {
            bench_set_ratio(f, f->figure / other->figure, t->description);
            (t->row == ROW_BULK ? bench_target_at_least : bench_target_at_most)(f, t->ratio);
        }
    }
}

/* ---- rounds ---- */

static int by_value(const void *a, const void *b)
{
    double x = *(const double *)a, y = *(const double *)b;
    return x < y ? -1 : x > y;
}

static void add_medians(struct bench_report *r, struct bench_report *rounds, size_t count, const char *build)
{
    double *values = memory_alloc(count * sizeof(*values));
    for (const struct bench_figure *f = rounds->figures; f < rounds->figures + rounds->count; f++) {
        size_t n = 0;
        for (size_t i = 0; i < count; i++) {
            const struct bench_figure *same = find(&rounds[i], f->name);
            if (same != NULL) {
                values[n++] = same->figure;
            }
        }
        qsort(values, n, sizeof(*values), by_value);
        int label_size = (int)strcspn(f->name, ":");
        bench_add(r, (values[(n - 1) / 2] + values[n / 2]) / 2, f->unit, "%.*s%s%s", label_size, f->name,
                  build, f->name + label_size);
    }
    free(values);
}

/* Prints the figures as progress, so that each round is on record, even if the run is interrupted. */
static bool measure_build(const struct steady_plan *plan, enum steady_row row, uint32_t partitions,
                          bool is_baseline, struct bench_report *r)
{
    const char *variable = getenv(LOCAL_NODE_PROGRAM);
    char *program = memory_strdup(variable != NULL ? variable : "");
    size_t first = r->count;
    setenv(LOCAL_NODE_PROGRAM, is_baseline ? plan->baseline : program, 1);
    bool ok = steady_measure(plan, row, partitions, r);
    setenv(LOCAL_NODE_PROGRAM, program, 1);
    free(program);
    for (const struct bench_figure *f = r->figures + first; f < r->figures + r->count; f++) {
        fprintf(stderr, "  %s%s: %.2f %s\n", f->name, is_baseline ? BASELINE : "", f->figure, f->unit);
    }
    return ok;
}

/* The build that goes first changes with each round. A failed row does not prevent the others. */
static bool run_round(const struct steady_plan *plan, size_t round, struct bench_report *ours,
                      struct bench_report *baseline)
{
    bool ok = true;
    for (enum steady_row row = 0; row < STEADY_ROWS; row++) {
        if (!plan->rows[row] || row == ROW_AFTER) {
            continue;
        }
        for (size_t i = 0; has_partitions(row) ? plan->partitions[i] > 0 : i == 0; i++) {
            uint32_t partitions = has_partitions(row) ? plan->partitions[i] : 0;
            for (size_t build = 0; build < 2; build++) {
                bool is_baseline = (round + build) % 2 == 1;
                if (!is_baseline || plan->baseline != NULL) {
                    ok = measure_build(plan, row, partitions, is_baseline, is_baseline ? baseline : ours) &&
                         ok;
                }
            }
        }
    }
    return ok;
}

bool steady_compare(const struct steady_plan *plan, struct bench_report *r)
{
    const size_t rounds = (size_t)plan->rounds;
    struct bench_report *ours = memory_zalloc(2 * rounds * sizeof(*ours)), *baseline = ours + rounds;
    bool ok = true;
    for (size_t i = 0; ok && i < rounds; i++) {
        ok = run_round(plan, i, &ours[i], &baseline[i]);
    }
    add_medians(r, ours, rounds, "");
    add_medians(r, baseline, rounds, BASELINE);
    for (const uint32_t *partitions = plan->partitions; *partitions > 0; partitions++) {
        apply_targets(plan, r, *partitions);
    }
    free(ours);
    return ok;
}
