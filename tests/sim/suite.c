/* Distributes runs over child processes, and collects and prints their results. */
#include "tests/sim/suite.h"
#include "node/consensus/consensus.h"
#include "proto/util/memory.h"
#include "tests/sim/faults/tiny_limits.h"
#include "tests/sim/heap.h"
#include "tests/sim/protocols/protocol_workload.h"
#include "tests/sim/sabotages.h"
#include "tests/sim/security/accounts.h"
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#ifdef FLOTILLA_COVERAGE
#include <gcov.h>
#endif

enum { TAIL_BYTES = 6000, PROGRESS_S = 10, BATCH_MAX = 128 };

/* Ends a run that loops. The limit is on processor time, so that a busy machine fails no seed. */
#ifdef __SANITIZE_ADDRESS__
enum { MAX_RUN_S = 1200 };
#else
enum { MAX_RUN_S = 240 };
#endif

/* The outcome of a run, in memory shared with the child process that executes it. */
struct outcome {
    struct run_result result;
    long log_end; /* End position of the run's output in the job's log file. */
};

/* A batch of runs that one child process executes in order. The child exits after the first failure. */
struct job {
    pid_t pid;      /* 0 if no child is running. */
    uint64_t first; /* Number of the first run that has no outcome yet. */
    unsigned count; /* Number of runs that have no outcome yet. */
    struct outcome *outcomes;
    FILE *log; /* Temporary file that receives the child's stderr. */
};

struct suite {
    const struct suite_options *options;
    struct suite_result *result;
    struct job jobs[SUITE_JOBS_MAX];
    uint64_t next; /* Number of the next run to assign to a job. */
    unsigned running;
    double begin_s;
    double progress_s; /* Time of the last progress message. */
    /* Hashes of first runs, for comparison with the second. Indexed by seed modulo the array size. */
    struct first_run {
        uint64_t seed;
        uint64_t hash;
    } first[2 * SUITE_JOBS_MAX];
};

static double clock_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* ---- the child ---- */

static struct run_options options_of(const struct suite *s, uint64_t number)
{
    struct run_options options = s->options->run;
    options.seed += s->options->twice ? number / 2 : number;
    return options;
}

static enum heap_kind heap_of(const struct suite *s, uint64_t number)
{
    if (!s->options->twice)
        return HEAP_FAST;
    return number % 2 == 0 ? HEAP_FILLED : HEAP_FILLED_ALTERNATE;
}

_Noreturn static void run_child(const struct suite *s, const struct job *job)
{
    bool failed = false;
    if (!s->options->run.verbose)
        dup2(fileno(job->log), STDERR_FILENO);
    for (unsigned i = 0; i < job->count && !failed; i++) {
        const struct run_options options = options_of(s, job->first + i);
        struct outcome *outcome = &job->outcomes[i];
        heap_begin(heap_of(s, job->first + i));
        setitimer(ITIMER_PROF, &(struct itimerval){.it_value.tv_sec = MAX_RUN_S}, NULL);
        run_seed(&options, &outcome->result);
        outcome->log_end = lseek(fileno(job->log), 0, SEEK_CUR);
        failed = outcome->result.violation[0] != '\0';
    }
#ifdef FLOTILLA_COVERAGE
    __gcov_dump(); /* _exit would discard the coverage counters. */
#endif
    _exit(0); /* _exit skips the leak check, because killed nodes do not free their memory. */
}

static void job_start(struct suite *s, struct job *job)
{
    memset(job->outcomes, 0, job->count * sizeof(*job->outcomes));
    job->log = tmpfile();
    if (job->log == NULL)
        abort();
    fflush(NULL);
    s->running++;
    job->pid = fork();
    if (job->pid == 0)
        run_child(s, job);
    if (job->pid < 0)
        abort();
}

/* ---- the parent ---- */

static void print_log(FILE *log)
{
    static char tail[TAIL_BYTES + 1];
    fseek(log, 0, SEEK_END);
    long size = ftell(log);
    fseek(log, size > TAIL_BYTES ? size - TAIL_BYTES : 0, SEEK_SET);
    tail[fread(tail, 1, TAIL_BYTES, log)] = '\0';
    printf("%s\n", tail);
}

/* If the line has the field `start`, increments the counter "KIND TEXT" for its quoted text. */
static void count_field(struct counters *counters, const char *line, const char *start, const char *kind)
{
    char name[COUNTER_NAME_SIZE];
    const char *text = strstr(line, start);
    if (text == NULL)
        return;
    text += strlen(start);
    snprintf(name, sizeof(name), "%s %.*s", kind, (int)strcspn(text, "\"\n"), text);
    counters_add(counters, name, 1);
}

/* Counts log messages, which are the only trace of some rare events, and the causes of aborted catch-ups. */
static void count_log_lines(FILE *log, long from, long end, struct counters *counters)
{
    char line[1024];
    fseek(log, from, SEEK_SET);
    for (; from < end && fgets(line, sizeof(line), log) != NULL; from += (long)strlen(line)) {
        count_field(counters, line, " msg=\"", "log");
        if (strstr(line, " torn=1") != NULL)
            counters_add(counters, "wal_torn_frames", 1);
        if (strstr(line, "catch-up aborted") != NULL)
            count_field(counters, line, " cause=\"", "cause");
    }
}

static void describe_death(char *out, size_t size, int status)
{
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGPROF)
        snprintf(out, size, "the run took more than %d s of processor time", MAX_RUN_S);
    else if (WIFSIGNALED(status))
        snprintf(out, size, "the process was killed by signal %d", WTERMSIG(status));
    else
        snprintf(out, size, "the process exited with status %d", WEXITSTATUS(status));
}

/* Compares the hashes of the two runs of a seed, and writes to `violation` if they differ. The two runs are
 * started consecutively, so a small table suffices. */
static void compare_hash(struct suite *s, uint64_t seed, uint64_t hash, char *violation, size_t size)
{
    struct first_run *first = &s->first[seed % (2 * SUITE_JOBS_MAX)];
    bool known = first->seed == seed && first->hash != 0;
    if (known && first->hash != hash && violation[0] == '\0')
        snprintf(violation, size,
                 "not deterministic: hash %016" PRIx64 " in one run, %016" PRIx64 " in the other",
                 first->hash, hash);
    *first = (struct first_run){seed, hash};
}

static void print_faults(uint64_t faults)
{
    const char *before = " --faults ";
    if (faults == 0)
        printf(" --faults none");
    for (unsigned f = 0; f < FAULTS && faults != FAULTS_ALL; f++) {
        if ((faults >> f & 1) == 0)
            continue;
        printf("%s%s", before, fault_name((enum fault)f));
        before = ",";
    }
}

void suite_print_replay(const struct run_options *o)
{
    printf("  replay: ./run sim --seed %" PRIu64 " --verbose", o->seed);
    if (o->nodes != 0)
        printf(" --nodes %u", o->nodes);
    if (o->cores != 0)
        printf(" --cores %u", o->cores);
    if (o->level != 0)
        printf(" --level %" PRIu32, o->level);
    if (o->clients != 0)
        printf(" --clients %u", o->clients);
    if (o->members != 0)
        printf(" --members %u", o->members - 1);
    if (o->kafka != RUN_KAFKA_OF_SEED)
        printf(o->kafka == RUN_KAFKA_ON ? " --kafka" : " --no-kafka");
    if (o->queues != RUN_QUEUES_OF_SEED)
        printf(o->queues == RUN_QUEUES_ON ? " --queues" : " --no-queues");
    if (o->protocols != RUN_PROTOCOLS_OF_SEED)
        printf(o->protocols == RUN_PROTOCOLS_ON ? " --protocols" : " --no-protocols");
    if (o->transactions != RUN_TRANSACTIONS_OF_SEED)
        printf(o->transactions == RUN_TRANSACTIONS_ON ? " --transactions" : " --no-transactions");
    if (o->compaction != RUN_COMPACTION_OF_SEED)
        printf(o->compaction == RUN_COMPACTION_ON ? " --compaction" : " --no-compaction");
    if (o->membership != RUN_MEMBERSHIP_OF_SEED)
        printf(o->membership == RUN_MEMBERSHIP_ON ? " --membership" : " --no-membership");
    if (o->security != RUN_SECURITY_OF_SEED)
        printf(o->security == RUN_SECURITY_ON ? " --secure" : " --no-secure");
    if (o->backup != RUN_BACKUP_OF_SEED)
        printf(o->backup == RUN_BACKUP_ON ? " --backup" : " --no-backup");
    if (o->remote != RUN_REMOTE_OF_SEED)
        printf(o->remote == RUN_REMOTE_ON ? " --remote" : " --no-remote");
    if (o->has_clients_ahead)
        printf(" --clients-ahead");
    if (o->has_only_exchanges)
        printf(" --exchanges");
    if (o->has_only_groups)
        printf(" --groups");
    if (o->has_corruption)
        printf(" --corruption");
    if (o->has_tiny_limits)
        printf(" --tiny-limits");
    if (o->judges_pauses)
        printf(" --pauses");
    if (o->profile != 0)
        printf(" --profile %u", o->profile);
    if (o->scenario != SCENARIO_OF_SEED)
        printf(" --scenario %s", scenario_name((enum scenario_kind)o->scenario));
    if (o->duration_ms != 0)
        printf(" --duration-ms %" PRIu64, o->duration_ms);
    if (o->guards_off != 0)
        printf(" --guards-off 0x%x", o->guards_off);
    if (o->sabotage != SABOTAGE_NONE) {
        printf(" --break ");
        sabotage_print(o->sabotage);
    }
    print_faults(o->faults);
    printf("\n");
}

/* Prints the result of a run. `log` is the stderr of a run whose process died, and NULL otherwise. */
static void report(const struct suite *s, const struct run_options *o, const struct run_result *r,
                   const char *violation, FILE *log)
{
    if (violation[0] != '\0') {
        printf("seed %" PRIu64 " FAILED after %" PRIu64 " ms: %s\n", o->seed, r->simulated_ms, violation);
        suite_print_replay(o);
        if (log != NULL && !o->verbose)
            print_log(log);
    } else if (s->options->list) {
        printf("seed %" PRIu64 " ok: %u nodes, %" PRIu64 " ms, %" PRIu64 " sent, %" PRIu64
               " read, hash %016" PRIx64 "\n",
               o->seed, r->nodes, r->simulated_ms, counters_get(&r->counters, "records_sent"),
               counters_get(&r->counters, "records_read"), r->hash);
    }
    fflush(stdout);
}

static void note_failure(struct suite_result *r, uint64_t seed, const char *violation)
{
    if (r->failed++ > 0 && seed > r->first_failed)
        return;
    r->first_failed = seed;
    snprintf(r->violation, sizeof(r->violation), "%s", violation);
}

static void print_progress(struct suite *s)
{
    const struct suite_result *r = s->result;
    double now_s = clock_s(), took_s = now_s - s->begin_s;
    if (s->options->quiet || now_s < s->progress_s + PROGRESS_S)
        return;
    s->progress_s = now_s;
    fprintf(stderr,
            "%" PRIu64 " runs, %.1f per second; %.0f simulated seconds, %.0f per second; %" PRIu64
            " failed\n",
            r->done, (double)r->done / took_s, (double)r->simulated_ms / 1000,
            (double)r->simulated_ms / 1000 / took_s, r->failed);
}

/* Adds a finished run to the totals and reports it. `status` is the child's wait status, used only if the
 * child died in this run. */
static void run_end(struct suite *s, const struct run_options *options, struct run_result *run, FILE *log,
                    int status)
{
    char violation[VIOLATION_SIZE];
    bool died = !run->complete;
    struct suite_result *r = s->result;
    snprintf(violation, sizeof(violation), "%s", run->violation);
    if (died)
        describe_death(violation, sizeof(violation), status);
    else if (s->options->twice)
        compare_hash(s, options->seed, run->hash, violation, sizeof(violation));
    r->done++;
    if (s->options->expected != NULL && violation[0] != '\0' &&
        strstr(violation, s->options->expected) == NULL)
        printf("  seed %" PRIu64 " fails another check: %s\n", options->seed, violation);
    else if (violation[0] != '\0')
        note_failure(r, options->seed, violation);
    r->simulated_ms += run->simulated_ms;
    counters_merge(&r->counters, &run->counters);
    if (!s->options->quiet)
        report(s, options, run, violation, died ? log : NULL);
}

/* Collects the outcomes of a child that has exited. Any runs after a failed one are left for the job's next
 * child. */
static void job_end(struct suite *s, struct job *job, int status)
{
    long log_at = 0;
    bool failed = false;
    unsigned i = 0;
    for (; i < job->count && !failed; i++) {
        struct outcome *outcome = &job->outcomes[i];
        const struct run_options options = options_of(s, job->first + i);
        failed = !outcome->result.complete || outcome->result.violation[0] != '\0';
        count_log_lines(job->log, log_at, outcome->result.complete ? outcome->log_end : LONG_MAX,
                        &outcome->result.counters);
        log_at = outcome->log_end;
        run_end(s, &options, &outcome->result, job->log, status);
    }
    job->first += i;
    job->count -= i;
    job->pid = 0;
    s->running--;
    fclose(job->log);
    print_progress(s);
}

static double seconds(struct timeval t)
{
    return (double)t.tv_sec + (double)t.tv_usec / 1e6;
}

static void wait_for_one(struct suite *s)
{
    int status;
    struct rusage used;
    pid_t pid = wait4(-1, &status, 0, &used);
    s->result->cpu_s += seconds(used.ru_utime) + seconds(used.ru_stime);
    for (unsigned i = 0; i < s->options->jobs; i++)
        if (s->jobs[i].pid == pid && pid > 0)
            job_end(s, &s->jobs[i], status);
}

static bool is_over(const struct suite *s)
{
    const struct suite_options *o = s->options;
    if (o->minutes > 0 && clock_s() > s->begin_s + 60.0 * (double)o->minutes)
        return true;
    return o->stop_at_first && s->result->failed > 0;
}

/* Assigns the next runs to a job, and returns false if there are none. Batches are small, so all children
 * finish at about the same time. */
static bool job_fill(struct suite *s, struct job *job)
{
    const struct suite_options *o = s->options;
    uint64_t left = o->runs > 0 ? o->runs * (o->twice ? 2 : 1) - s->next : UINT64_MAX;
    if (is_over(s))
        return false;
    if (job->count > 0 || left == 0)
        return job->count > 0;
    uint64_t share = o->jobs == 1 ? BATCH_MAX : left / (4 * o->jobs) / 2 * 2 + 2;
    share = share < BATCH_MAX ? share : BATCH_MAX;
    if (!heap_is_reusable() || o->stop_at_first)
        share = 1;
    job->first = s->next;
    job->count = (unsigned)(share < left ? share : left);
    s->next += job->count;
    return true;
}

void suite_run(const struct suite_options *o, struct suite_result *result)
{
    struct suite *s = memory_zalloc(sizeof(*s));
    accounts_prepare();
    protocol_workload_prepare();
    memset(result, 0, sizeof(*result));
    s->options = o;
    s->result = result;
    s->begin_s = s->progress_s = clock_s();
    for (unsigned i = 0; i < o->jobs; i++)
        s->jobs[i].outcomes = mmap(NULL, BATCH_MAX * sizeof(struct outcome), PROT_READ | PROT_WRITE,
                                   MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    for (;;) {
        for (unsigned i = 0; i < o->jobs; i++)
            if (s->jobs[i].pid == 0 && job_fill(s, &s->jobs[i]))
                job_start(s, &s->jobs[i]);
        if (s->running == 0)
            break;
        wait_for_one(s);
    }
    for (unsigned i = 0; i < o->jobs; i++)
        munmap(s->jobs[i].outcomes, BATCH_MAX * sizeof(struct outcome));
    result->took_s = clock_s() - s->begin_s;
    free(s);
}

bool suite_seed_fails(const struct run_options *run, char violation[VIOLATION_SIZE])
{
    struct suite_result *r = memory_alloc(sizeof(*r));
    const struct suite_options o = {.run = *run, .runs = 1, .jobs = 1, .quiet = true};
    suite_run(&o, r);
    bool failed = r->failed > 0;
    snprintf(violation, VIOLATION_SIZE, "%s", r->violation);
    free(r);
    return failed;
}

int suite_sweep(const struct suite_options *o)
{
    struct suite_result *r = memory_alloc(sizeof(*r));
    suite_run(o, r);
    if (o->counters)
        counters_print(&r->counters, stdout);
    if (o->counters && o->run.has_tiny_limits)
        tiny_limits_print_unreached(&r->counters);
    printf("%" PRIu64 " of %" PRIu64
           " runs failed; %.0f simulated seconds in %.1f s: %.1f per CPU second, %.2f runs per second\n",
           r->failed, r->done, (double)r->simulated_ms / 1000, r->took_s,
           (double)r->simulated_ms / 1000 / r->cpu_s, (double)r->done / r->took_s);
    bool failed = r->failed > 0;
    struct run_options first = o->run;
    first.seed = r->first_failed;
    free(r);
    if (failed && !o->run.verbose && !o->no_reduce)
        suite_reduce(&first);
    return failed;
}
