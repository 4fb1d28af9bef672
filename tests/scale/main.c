/* Measures the operations beside one dimension, and compares the two sizes. */
#include "proto/util/units.h"
#include "tests/scale/coverage.h"
#include "tests/scale/scale.h"
#include <inttypes.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    SIZE_FACTOR = 8,
    GROWTH_PERCENT_MAX = 50,
    EXEMPT_PERCENT_MIN = 15, /* It is lower, so that growth near the limit does not fail in both ways. */
    REPETITIONS = 8,
    WINDOW_MS = 3000,  /* The virtual time of a measurement. It includes the work that an operation defers. */
    SETTLE_MS = 45000, /* Lets the checkpoints and other work that follow a fill end. */
    IDLE_NOISE_PERCENT = 5, /* An operation shifts some periodic work into the window, or out of it. */
    OPERATIONS_MAX = 100,
};

static const struct {
    const char *name;
    int64_t noise; /* Growth up to this amount is ignored. */
} counts[COUNTS] = {
    [COUNT_READ_BYTES] = {"bytes read", 1024 * 1024}, /* A read starts at an entry of a sparse index. */
    [COUNT_SYNCS] = {"syncs", 24},
    [COUNT_ALLOCATIONS] = {"allocations", 200},
    [COUNT_BLOCKS] = {"blocks", 20000},
};

struct run {
    struct world world;
    const struct dimension *dimension;
    unsigned size;
    bool is_quick, profiles, is_sabotaged;
    struct row {
        const struct operation *operation;
        struct cost small, large;
    } rows[OPERATIONS_MAX]; /* The first is the idle cluster, whose cost is subtracted from the others. */
    unsigned row_count;
};

static struct cost subtract(struct cost a, struct cost b)
{
    for (enum count c = 0; c < COUNTS; c++)
        a.counts[c] -= b.counts[c];
    return a;
}

static struct cost run_window(struct run *r, const struct operation *operation)
{
    struct world *w = &r->world;
    uint64_t end_ns = sim_now_ns(w->cluster.sim) + WINDOW_MS * NS_PER_MS;
    if (r->profiles)
        meter_profile_start();
    struct cost before = meter_read(&w->cluster);
    /* A burst of changes causes one health check and two plans of the balancer, which visit all
     * partitions. These changes make them a part of the idle cost. */
    for (unsigned i = 1; i <= 3; i++)
        world_call(w, "alterTopic", FORMAT("{'topic': 'spare', 'settings': {'retention.ms': '%ud'}}", i));
    for (unsigned i = 0; i < (operation->runs_once ? 1 : REPETITIONS); i++)
        operation->run(w);
    if (sim_now_ns(w->cluster.sim) > end_ns)
        fail_msg("the operation has not ended within %d ms of virtual time", WINDOW_MS);
    sim_run_for(w->cluster.sim, end_ns - sim_now_ns(w->cluster.sim));
    struct cost cost = subtract(meter_read(&w->cluster), before);
    if (r->profiles)
        meter_profile_stop(FORMAT("%s %u", operation->name, r->size));
    return cost;
}

/* Runs the operation in a child process, so that all operations start from the same state and instant. */
static struct cost measure(struct run *r, const struct operation *operation)
{
    struct cost cost;
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        cost = run_window(r, operation);
        _exit(write(ends[1], &cost, sizeof(cost)) != sizeof(cost));
    }
    close(ends[1]);
    if (read(ends[0], &cost, sizeof(cost)) != sizeof(cost))
        fail_msg("%s has failed beside %u %s", operation->name, r->size, r->dimension->name);
    close(ends[0]);
    waitpid(child, NULL, 0);
    return cost;
}

static void measure_all(struct run *r, bool is_large)
{
    for (; r->size < r->dimension->small_size * (is_large ? SIZE_FACTOR : 1); r->size += FILL_STEP)
        r->dimension->fill(&r->world, r->size);
    world_settle(&r->world, SETTLE_MS);
    struct cost idle = measure(r, r->rows[0].operation);
    for (struct row *row = r->rows; row < r->rows + r->row_count; row++)
        *(is_large ? &row->large : &row->small) =
            row == r->rows ? idle : subtract(measure(r, row->operation), idle);
}

/* Returns the counts that have grown by more than `percent`, as bits. */
static unsigned find_growth(const struct run *r, const struct row *row, int percent)
{
    unsigned grown = 0;
    for (enum count c = 0; c < COUNTS; c++) {
        int64_t small = row->small.counts[c], large = row->large.counts[c];
        int64_t noise = counts[c].noise + r->rows[0].large.counts[c] * IDLE_NOISE_PERCENT / 100;
        if (large - small > small * percent / 100 && large - small > noise && large > noise)
            grown |= 1u << c;
    }
    return grown;
}

/* Prints a row with its verdict, and returns true if it passes. */
static bool judge(const struct run *r, const struct row *row)
{
    unsigned grown = find_growth(r, row, GROWTH_PERCENT_MAX);
    printf("%-20s", row->operation->name);
    for (enum count c = 0; c < COUNTS; c++)
        printf("  %9" PRId64 " %9" PRId64 "%c", row->small.counts[c], row->large.counts[c],
               (grown >> c & 1) != 0 ? '*' : ' ');
    const struct exemption *e = exemptions;
    while (e->reason != NULL &&
           !(has_word(e->operations, row->operation->name) && has_word(e->dimensions, r->dimension->name)))
        e++;
    if (row->operation == &sabotaged_operation) {
        bool is_detected = grown == (1u << COUNTS) - 1;
        puts(is_detected ? "  detected" : "  FAILED: a count has missed the sabotage");
        return is_detected;
    }
    if ((grown & ~e->counts) != 0) {
        printf("  FAILED: run `scale --explain %s %s`\n", r->dimension->name, row->operation->name);
        return false;
    }
    if (e->reason != NULL && find_growth(r, row, EXEMPT_PERCENT_MIN) == 0 && !(e->counts & PERIODIC) &&
        !r->is_quick) {
        puts("  FAILED: nothing grows; remove this pair from exemptions.c");
        return false;
    }
    puts(grown != 0 ? FORMAT("  accepted: %s", e->reason) : "");
    return true;
}

static bool report(const struct run *r)
{
    bool passes = true;
    printf("%s: %u and %u; * marks growth by more than half\n%20s", r->dimension->name,
           r->dimension->small_size, r->size, "");
    for (enum count c = 0; c < COUNTS; c++)
        printf("%21s%s", counts[c].name, c + 1 < COUNTS ? " " : "\n");
    for (unsigned i = 0; i < r->row_count; i++)
        passes &= judge(r, &r->rows[i]);
    return passes;
}

/* Creates what the operations create on first use, so that they do not pay for it in a measurement. */
static void warm_up(struct world *w)
{
    for (const struct operation *o = operations; o->name != NULL; o++)
        if (!o->runs_once && (!o->needs_users || w->user != NULL))
            o->run(w);
    world_call(w, "purgeQueue", "{'queue': 'q'}");
}

static int usage(void)
{
    fputs("Usage: scale [--quick] DIMENSION [OPERATION...]   compare the sizes; --quick counts no blocks\n"
          "       scale --explain DIMENSION OPERATION...     list the functions whose cost grows\n"
          "       scale --sabotage backlog idle              prove that each count detects growth\n\n"
          "Dimensions:",
          stderr);
    for (const struct dimension *d = dimensions; d->name != NULL; d++)
        fprintf(stderr, " %s", d->name);
    fputs("\nOperations:", stderr);
    for (const struct operation *o = operations; o->name != NULL; o++)
        fprintf(stderr, " %s", o->name);
    fputs("\n", stderr);
    return 2;
}

/* `names` has the dimension and any operations. Returns false if one is unknown. */
static bool select_rows(struct run *r, char **names, int count)
{
    int found = 1;
    for (const struct dimension *d = dimensions; count > 0 && d->name != NULL; d++)
        if (strcmp(d->name, names[0]) == 0)
            r->dimension = d;
    for (const struct operation *o = operations; o->name != NULL; o++) {
        int found_before = found;
        for (int i = 1; i < count; i++)
            found += strcmp(o->name, names[i]) == 0;
        const bool is_possible = !o->needs_users || (r->dimension != NULL && r->dimension->has_users);
        if (o == operations || (count == 1 && is_possible) || found > found_before)
            r->rows[r->row_count++].operation = o;
        assert_true(r->row_count < OPERATIONS_MAX);
    }
    if (r->is_sabotaged)
        r->rows[r->row_count++].operation = &sabotaged_operation;
    return r->dimension != NULL && found == count;
}

int main(int argc, char **argv)
{
    static struct run r;
    const char *option = argc > 1 ? argv[1] : "";
    if (strcmp(option, "--explain") == 0 && argc >= 4) {
        argv[1] = argv[0];
        execv(EXPLAIN_SCRIPT, argv);
        perror(EXPLAIN_SCRIPT);
        return 1;
    }
    r.is_quick = strcmp(option, "--quick") == 0;
    r.profiles = strcmp(option, "--profile") == 0;
    r.is_sabotaged = strcmp(option, "--sabotage") == 0;
    int first = 1 + (r.is_quick || r.profiles || r.is_sabotaged);
    if (!select_rows(&r, argv + first, argc - first))
        return usage();
    if (!r.is_quick)
        meter_enter_valgrind(argv, r.profiles);
    setenv("CMOCKA_TEST_ABORT", "1", 1); /* Outside a test, cmocka would not print a failed assertion. */
    setvbuf(stdout, NULL, _IONBF, 0);

    world_open(&r.world, r.dimension->has_users);
    coverage_reset();
    warm_up(&r.world);
    bool is_covered = coverage_check();
    measure_all(&r, false);
    measure_all(&r, true);
    return report(&r) && is_covered ? 0 : 1;
}
