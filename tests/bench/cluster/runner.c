/* Parses the options that benchmarks share and runs their steps. */
#include "tests/bench/cluster/runner.h"
#include "tests/bench/cluster/measure.h"

#include <string.h>

struct bench_options bench_default_options(void)
{
    return (struct bench_options){.target = CLI_TARGET_DEFAULT,
                                  .partitions = 12,
                                  .record_size = 1024,
                                  .duration_ms = 5000,
                                  .kills = 30,
                                  .acks = "all",
                                  .fault_name = "kill"};
}

static bool fault_named(const char *name, enum bench_fault *fault)
{
    static const char *const names[] = {
        [BENCH_KILL] = "kill", [BENCH_PAUSE] = "pause", [BENCH_PLANNED] = "planned", [BENCH_DRAIN] = "drain"};
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        if (strcmp(name, names[i]) == 0) {
            *fault = (enum bench_fault)i;
            return true;
        }
    }
    return false;
}

static int check(const struct cli_command *self, struct bench_options *o)
{
    if (!fault_named(o->fault_name, &o->fault)) {
        cli_error(self, "--fault takes kill, pause, planned or drain, not \"%s\"", o->fault_name);
        return CLI_USAGE;
    }
    if (o->leads > 0 && o->fault != BENCH_KILL) {
        cli_error(self, "--leads requires --fault kill");
        return CLI_USAGE;
    }
    struct flotilla_options *library = flotilla_options_create();
    bool ok = cli_set(self, library, "acks", o->acks);
    flotilla_options_destroy(library);
    return ok ? CLI_OK : CLI_USAGE;
}

int bench_parse(const struct cli_command *self, struct bench_options *o, const char *letters, int argc,
                char **argv)
{
    const struct cli_option known[] = {
        {"partitions", 'p', CLI_NUMBER, &o->partitions, "N", "number of partitions", 1, 10000},
        {"record-size", 's', CLI_SIZE, &o->record_size, "SIZE", "size of each record's value", 8, 1 << 20},
        {"duration", 'd', CLI_DURATION, &o->duration_ms, "TIME", "duration of the load", 100, 3600000},
        {"rate", 0, CLI_NUMBER, &o->rate, "N", "records per second, regardless of response times", 1,
         10000000},
        {"acks", 'a', CLI_TEXT, &o->acks, "all|1|0",
         "wait for a majority of replicas, only the leader, or no acknowledgement", 0, 0},
        {"one-in-flight", '1', CLI_FLAG, &o->one_in_flight, NULL, "wait for each acknowledgement", 0, 0},
        {"keys", 'K', CLI_FLAG, &o->has_keys, NULL, "give each record a unique key and partition by key", 0,
         0},
        {"kills", 'k', CLI_NUMBER, &o->kills, "N", "number of faults to inject", 1, 10000},
        {"fault", 'f', CLI_TEXT, &o->fault_name, "KIND", "kill, pause, planned or drain", 0, 0},
        {"leads", 'l', CLI_NUMBER, &o->leads, "N", "kill a node that leads N partitions instead of one", 1,
         3333},
        {"fill", 'F', CLI_SIZE, &o->fill_bytes, "SIZE", "amount of data to produce before measuring", 1,
         INT64_MAX},
        {"data", 'D', CLI_SIZE, &o->fill_bytes, "SIZE", "amount of data per node for the start-up benchmark",
         1, INT64_MAX},
        {"topic", 't', CLI_TEXT, &o->topic, "NAME", "read this topic instead of a new one", 0, 0},
    };
    const struct cli_option target[] = {CLI_TARGET_OPTIONS(o->target)};
    struct cli_option options[(sizeof(known) + sizeof(target)) / sizeof(known[0])];
    size_t used = 0;
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        if (strchr(letters, known[i].letter) != NULL) {
            options[used++] = known[i];
        }
    }
    memcpy(&options[used], target, sizeof(target));
    options[used].help = BENCH_TARGET_HELP;
    used += sizeof(target) / sizeof(target[0]);
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, used, argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK) {
        return status;
    }

    return check(self, o);
}

struct bench_load bench_load_of(const struct bench_options *o)
{
    return (struct bench_load){.partitions = (uint32_t)o->partitions,
                               .record_size = (size_t)o->record_size,
                               .seconds = (double)o->duration_ms / 1000,
                               .acks = o->acks,
                               .rate = (uint64_t)o->rate,
                               .one_in_flight = o->one_in_flight,
                               .has_keys = o->has_keys};
}

int bench_run_steps(const struct cli_command *self, const struct bench_options *o,
                    const struct bench_step *steps, size_t count)
{
    struct bench_cluster b = {.disk = {0, 0}};
    struct bench_report report = {.count = 0};
    uint64_t began = cli_now_ns();
    bool ok = true;
    for (size_t i = 0; i < count; i++) {
        if (count > 1) {
            fprintf(stderr, "[%zu of %zu, after %.0f s] %s\n", i + 1, count,
                    (double)(cli_now_ns() - began) / 1e9, steps[i].name);
        }
        ok = bench_cluster_open(&b, self, &o->target) && steps[i].measure(&b, o, &report) && ok;
        bench_cluster_close(&b);
        if (i == 0 && b.disk.p50_ms > 0) { /* The baselines are reported once, after the first step. */
            measure_disk(&b, &report);
            measure_loopback(&report);
        }
    }
    bench_print(&report, o->target.json);
    return ok ? CLI_OK : CLI_FAILED;
}

int bench_run(const struct cli_command *self, struct bench_options defaults, const char *letters,
              bench_measure_fn measure, int argc, char **argv)
{
    const struct bench_step step = {"", measure};
    int status = bench_parse(self, &defaults, letters, argc, argv);
    if (status != CLI_OK) {
        return status;
    }

    return bench_run_steps(self, &defaults, &step, 1);
}
