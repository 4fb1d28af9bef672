/* Counts the nodes' user-space instructions per record with valgrind's callgrind, because most virtual
 * machines lack the hardware counter that tests/bench/support/counters.c reads. See "Callgrind Monitor
 * Commands" and "Callgrind Format Specification" in the Valgrind manual. */
#include "tests/bench/cluster/benchmarks.h"

#include <fcntl.h>
#include <math.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

enum { OPTION_SIZE = 4400, TIMEOUT_MS = 60000, SMALL_RECORD_SIZE = 100 };
static const double WARM_UP_SECONDS = 0.5;

struct callgrind {
    struct bench_cluster *bench;
    unsigned dumps; /* Number of dumps requested from each node, which is also the last file's suffix. */
};

/* Runs a command and discards its output. Returns true if it succeeds. */
static bool run_silently(const char *const *command)
{
    posix_spawn_file_actions_t actions;
    pid_t pid = 0;
    int status = 0;
    posix_spawn_file_actions_init(&actions);
    posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
    posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO);
    int error = posix_spawnp(&pid, command[0], &actions, NULL, (char **)(uintptr_t)command, environ);
    posix_spawn_file_actions_destroy(&actions);
    return error == 0 && waitpid(pid, &status, 0) == pid && status == 0;
}

/* Formats a valgrind path option that points into the node's directory, so the files are removed with the
 * cluster. */
static void files_option(const struct local_cluster *c, unsigned id, const char *name, char out[OPTION_SIZE])
{
    size_t used = (size_t)snprintf(out, OPTION_SIZE, "%s=", name);
    local_node_path(c, id, "callgrind", out + used, OPTION_SIZE - used);
}

static bool restart_under_callgrind(struct local_cluster *c)
{
    char dumps[OPTION_SIZE], pipes[OPTION_SIZE];
    const char *const valgrind[] = {"valgrind", "--quiet", "--tool=callgrind", dumps, pipes, NULL};
    bool ok = local_stop(c, false, TIMEOUT_MS);
    for (unsigned id = 1; ok && id <= c->count; id++) {
        files_option(c, id, "--callgrind-out-file", dumps);
        files_option(c, id, "--vgdb-prefix", pipes);
        ok = local_start_node_under(c, id, valgrind);
    }
    return ok && local_wait_ready(c, TIMEOUT_MS);
}

/* Returns the total of a callgrind dump, or NAN if it has none. Deletes the file, so it is counted only
 * once. */
static double read_total(const char *path)
{
    char line[256];
    double total = NAN;
    FILE *f = fopen(path, "re");
    if (f == NULL) {
        return NAN;
    }
    while (fgets(line, sizeof(line), f) != NULL && sscanf(line, "totals: %lf", &total) != 1) {
    }
    fclose(f);
    unlink(path);
    return total;
}

/* Returns the instructions of all nodes since the previous call, or NAN if a node's count is missing. */
static double collect_count(struct callgrind *counter)
{
    const struct local_cluster *c = &counter->bench->local;
    char pipes[OPTION_SIZE], name[32], path[OPTION_SIZE];
    const char *const dump[] = {"vgdb", pipes, "--cmd-time-out=60", "dump", NULL};
    double count = 0;
    snprintf(name, sizeof(name), "callgrind.%u", ++counter->dumps);
    for (unsigned id = 1; id <= c->count; id++) {
        files_option(c, id, "--vgdb-prefix", pipes);
        local_node_path(c, id, name, path, sizeof(path));
        count += run_silently(dump) ? read_total(path) : NAN;
    }
    return count;
}

/* Runs the load and returns the instructions per record, including all work since the previous load. Returns
 * NAN after printing an error. */
static double count_load(struct callgrind *counter, const char *topic, const struct bench_load *load)
{
    struct bench_load_result result;
    bool ok = bench_produce(counter->bench->client, topic, load, &result);
    bench_load_close(&result);
    double count = ok ? collect_count(counter) : NAN;
    if (isnan(count)) {
        cli_error(counter->bench->command, "counting instructions: %s",
                  ok ? "a node did not report its count; is valgrind's vgdb on the PATH?" : result.error);
    }
    return count / (double)result.records;
}

static bool measure(struct callgrind *counter, struct bench_report *r, const struct bench_load *load)
{
    char topic[64];
    struct bench_load warm_up = *load;
    warm_up.seconds = WARM_UP_SECONDS;
    if (!bench_create_unique_topic(counter->bench, "instructions", load->partitions, topic, sizeof(topic)) ||
        isnan(count_load(counter, topic, &warm_up))) {
        return false;
    }
    double count = count_load(counter, topic, load);
    bench_add(r, count, "instructions", "%s, %zu B: instructions of all nodes per record, by callgrind",
              load->one_in_flight ? "one in flight" : "sustained", load->record_size);
    return !isnan(count);
}

bool bench_instructions(struct bench_cluster *b, struct bench_report *r, const struct bench_load *load)
{
    struct callgrind counter = {.bench = b};
    struct bench_load one = *load, small = *load;
    one.one_in_flight = true;
    one.partitions = 1;
    small.record_size = SMALL_RECORD_SIZE;
    if (!bench_require_scratch(b)) {
        return false;
    }
    if (!run_silently((const char *const[]){"valgrind", "--version", NULL})) {
        fprintf(stderr, "no instructions are counted without valgrind: apt-get install valgrind\n");
        bench_add(r, NAN, "instructions", "instructions of all nodes per record, by callgrind");
        return true;
    }
    if (!restart_under_callgrind(&b->local)) {
        cli_error(b->command, "under valgrind: %s", b->local.error);
        return false;
    }
    return measure(&counter, r, &one) && measure(&counter, r, load) && measure(&counter, r, &small);
}
