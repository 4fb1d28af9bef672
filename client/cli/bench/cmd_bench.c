/* flotilla bench ... */
#include "client/cli/bench/groups.h"
#include "client/cli/bench/measure.h"
#include "client/cli/commands/commands.h"

#include <stdlib.h>
#include <string.h>

enum { SALE_SECONDS = 10, DISTURB_RATE = 1000, SCALE_PARTITIONS = 1000 };
#define FILL_BYTES  ((int64_t)2 << 30)
#define START_BYTES ((int64_t)10 << 30)

/* ---- options ---- */

struct bench_options {
    struct cli_target target;
    int64_t partitions, record_size, seconds_ms, rate, kills, fill_bytes, leads;
    const char *acks;
    const char *topic;
    const char *fault_name;
    enum bench_fault fault;
    bool one_in_flight, has_keys;
};

#define BENCH_DEFAULTS                                                                                       \
    {                                                                                                        \
        .target = CLI_TARGET_DEFAULT, .partitions = 12, .record_size = 1024, .seconds_ms = 5000,             \
        .kills = 30, .fill_bytes = START_BYTES, .acks = "all", .fault_name = "kill"                          \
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
        cli_error(self, "--leads goes with --fault kill only");
        return CLI_USAGE;
    }
    struct flotilla_options *library = flotilla_options_create();
    bool ok = cli_set(self, library, "acks", o->acks);
    flotilla_options_destroy(library);
    return ok ? -1 : CLI_USAGE;
}

/* A measurement has the options whose letters it `takes`. */
static int parse(const struct cli_command *self, struct bench_options *o, const char *takes, int argc,
                 char **argv)
{
    const struct cli_option known[] = {
        {"partitions", 'p', CLI_NUMBER, &o->partitions, "N", "of the topic", 1, 10000},
        {"record-size", 's', CLI_SIZE, &o->record_size, "SIZE", "of each record's value", 8, 1 << 20},
        {"duration", 'd', CLI_DURATION, &o->seconds_ms, "TIME", "how long to load", 100, 3600000},
        {"rate", 'r', CLI_NUMBER, &o->rate, "N", "records per second, however long the answers take", 1,
         10000000},
        {"acks", 'a', CLI_TEXT, &o->acks, "all|1|0", "what an acknowledgement stands for", 0, 0},
        {"one-in-flight", '1', CLI_FLAG, &o->one_in_flight, NULL, "wait for each acknowledgement", 0, 0},
        {"keys", 'K', CLI_FLAG, &o->has_keys, NULL,
         "each record has a key of its own, which says where it goes", 0, 0},
        {"kills", 'k', CLI_NUMBER, &o->kills, "N", "how many faults", 1, 10000},
        {"fault", 'f', CLI_TEXT, &o->fault_name, "KIND", "kill, pause, planned or drain", 0, 0},
        {"leads", 'l', CLI_NUMBER, &o->leads, "N", "kill a node that leads so many partitions, not one", 1,
         3333},
        {"fill", 'F', CLI_SIZE, &o->fill_bytes, "SIZE", "how much is produced first", 1, INT64_MAX},
        {"data", 'D', CLI_SIZE, &o->fill_bytes, "SIZE", "how much a node has whose start is timed", 1,
         INT64_MAX},
        {"topic", 't', CLI_TEXT, &o->topic, "NAME", "read this topic instead of a new one", 0, 0},
    };
    const struct cli_option target[] = {CLI_TARGET_OPTIONS(o->target)};
    struct cli_option options[(sizeof(known) + sizeof(target)) / sizeof(known[0])];
    size_t used = 0;
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        if (strchr(takes, known[i].letter) != NULL) {
            options[used++] = known[i];
        }
    }
    memcpy(&options[used], target, sizeof(target));
    options[used].help = BENCH_TARGET_HELP;
    used += sizeof(target) / sizeof(target[0]);
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, used, argc, argv, &rest, 0, &count, 0);
    return status >= 0 ? status : check(self, o);
}

static struct bench_load load_of(const struct bench_options *o)
{
    return (struct bench_load){.partitions = (uint32_t)o->partitions,
                               .record_size = (size_t)o->record_size,
                               .seconds = (double)o->seconds_ms / 1000,
                               .acks = o->acks,
                               .rate = (uint64_t)o->rate,
                               .one_in_flight = o->one_in_flight,
                               .has_keys = o->has_keys};
}

/* ---- what each command measures ---- */

typedef bool (*measure_fn)(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r);

struct step {
    const char *name;
    measure_fn measure;
};

/* Each step on a cluster of its own, into one report. */
static int measure_each(const struct cli_command *self, const struct bench_options *o,
                        const struct step *steps, size_t count)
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
        if (i == 0 && b.disk.p50_ms > 0) { /* what the ratios stand on */
            measure_disk(&b, &report);
            measure_loopback(&report);
        }
    }
    bench_print(&report, o->target.json);
    return ok ? CLI_OK : CLI_FAILED;
}

static bool produce_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return load.one_in_flight ? measure_one_in_flight(b, r, &load) : measure_sustained(b, r, &load);
}

static bool consume_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return o->topic != NULL ? measure_consume(b, r, o->topic) : measure_read_back(b, r, &load);
}

static bool e2e_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return measure_e2e(b, r, &load);
}

static bool failover_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return bench_may_kill(b) && measure_fill(b, &load, (uint64_t)o->fill_bytes) &&
           (o->leads > 0 ? bench_mass_failover(b, r, (uint32_t)o->leads, (unsigned)o->kills)
                         : measure_failover(b, r, o->fault, (unsigned)o->kills));
}

static bool disturb_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return bench_disturbances(b, r, &load, (uint64_t)o->fill_bytes, SCALE_PARTITIONS);
}

static bool sale_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return bench_flash_sale(b, r, &load, SALE_SECONDS);
}

static bool groups_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    (void)o;
    return bench_groups(b, r, NULL, 1);
}

static bool start_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return bench_start(b, r, &load, (uint64_t)o->fill_bytes);
}

static bool instructions_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    return bench_instructions(b, r, &load);
}

static bool scale_only(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    return bench_scale(b, r, (uint32_t)o->partitions);
}

/* Everything that one cluster can serve, one after the other; latencies first: after gigabytes of load some
 * take a tenth of a second and more. */
static bool loads(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o), small = load, open = load;
    small.record_size = 100;
    open.rate = 10000;
    return measure_one_in_flight(b, r, &load) && measure_e2e(b, r, &open) && measure_sustained(b, r, &load) &&
           measure_read_back(b, r, &load) && measure_sustained(b, r, &small);
}

/* Of faults that take long. */
static unsigned few_of(const struct bench_options *o)
{
    return (unsigned)(o->kills >= 10 ? o->kills / 10 : 1);
}

/* On a cluster that comes out of gigabytes of load. */
static bool faults(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    unsigned few = few_of(o);
    return measure_fill(b, &load, MEASURE_READ_BYTES) && measure_failover(b, r, BENCH_DRAIN, few) &&
           measure_failover(b, r, BENCH_PLANNED, few) &&
           measure_failover(b, r, BENCH_KILL, (unsigned)o->kills) && measure_failover(b, r, BENCH_PAUSE, few);
}

static bool standard_scale(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    (void)o;
    return bench_scale(b, r, SCALE_PARTITIONS);
}

static bool mass_failover(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    return bench_mass_failover(b, r, SCALE_PARTITIONS, few_of(o));
}

static bool standard_disturb(struct bench_cluster *b, const struct bench_options *o, struct bench_report *r)
{
    struct bench_load load = load_of(o);
    load.rate = DISTURB_RATE;
    return bench_disturbances(b, r, &load, FILL_BYTES, SCALE_PARTITIONS);
}

static int bench_all(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = BENCH_DEFAULTS;
    int status = parse(self, &o, "psdaKkD", argc, argv);
    bool scratch = o.target.bootstrap == NULL && getenv("FLOTILLA_BOOTSTRAP") == NULL;
    /* The two that time the creation of many files are far apart: ext4 without a journal looks for a minute
     * at every inode that has been deleted when it needs a new one. */
    const struct step steps[] = {
        {"latency, throughput, reading", loads},
        {"drain, stop, kill -9 and SIGSTOP of leaders", faults},
        {"flash sale", sale_only},
        {"a thousand partitions", standard_scale},
        {"the client, and consumer groups", groups_only},
        {"catch-up, old data and a large topic beside an open loop", standard_disturb},
        {"kill -9 of a node that leads a thousand partitions", mass_failover},
        {"start with much data", start_only},
        {"instructions per record", instructions_only}};
    return status >= 0 ? status
                       : measure_each(self, &o, steps, scratch ? sizeof(steps) / sizeof(steps[0]) : 1);
}

/* What each command measures; all of it: bench_all. */
static const struct {
    const struct cli_command *command;
    measure_fn measure;
    const char *takes;                    /* options */
    int64_t partitions, rate, fill_bytes; /* their defaults */
} measurements[] = {
    {&cmd_bench_produce, produce_only, "psdaK1", 12, 0, 0},
    {&cmd_bench_consume, consume_only, "psaKt", 12, 0, 0},
    {&cmd_bench_e2e, e2e_only, "psdraK", 12, 10000, 0},
    {&cmd_bench_failover, failover_only, "pskflF", 12, 0, 0},
    {&cmd_bench_disturb, disturb_only, "psraKF", 12, DISTURB_RATE, FILL_BYTES},
    {&cmd_bench_sale, sale_only, "paK", 12, 0, 0},
    {&cmd_bench_start, start_only, "psaKF", 12, 0, START_BYTES},
    {&cmd_bench_scale, scale_only, "p", SCALE_PARTITIONS, 0, 0},
    {&cmd_bench_instructions, instructions_only, "psdaK", 12, 0, 0},
};

static int bench_one(const struct cli_command *self, int argc, char **argv)
{
    struct bench_options o = BENCH_DEFAULTS;
    size_t i = 0;
    while (measurements[i].command != self) {
        i++;
    }
    o.partitions = measurements[i].partitions;
    o.rate = measurements[i].rate;
    o.fill_bytes = measurements[i].fill_bytes;
    struct step step = {"", measurements[i].measure};
    int status = parse(self, &o, measurements[i].takes, argc, argv);
    return status >= 0 ? status : measure_each(self, &o, &step, 1);
}

/* ---- commands ---- */

const struct cli_command cmd_bench_all = {
    "bench all", "", "Every measurement, as ratios against this machine's own disk",
    "  flotilla bench all\n  flotilla bench all --json --kills 10", bench_all};
const struct cli_command cmd_bench_produce = {
    "bench produce", "", "Sustained throughput, or latency with one record in flight",
    "  flotilla bench produce --record-size 100\n  flotilla bench produce --one-in-flight", bench_one};
const struct cli_command cmd_bench_consume = {"bench consume", "",
                                              "Fill a topic and read it from the beginning",
                                              "  flotilla bench consume", bench_one};
const struct cli_command cmd_bench_e2e = {
    "bench e2e", "", "Latency at a given rate, from the intended send time to ack and consumer",
    "  flotilla bench e2e --rate 10000", bench_one};
const struct cli_command cmd_bench_disturb = {
    "bench disturb", "",
    "Latency of producing beside a catch-up, a mass read and the creation of a large topic",
    "  flotilla bench disturb\n  flotilla bench disturb --fill 8GB --rate 10000", bench_one};
const struct cli_command cmd_bench_sale = {"bench sale", "",
                                           "100,000 records/s for 10 s, and a worker that takes 10,000/s",
                                           "  flotilla bench sale", bench_one};
const struct cli_command cmd_bench_start = {
    "bench start", "", "Start of a node with much data, after kill -9 and after a clean stop",
    "  flotilla bench start\n  flotilla bench start --fill 1GiB", bench_one};
const struct cli_command cmd_bench_scale = {
    "bench scale", "", "Start-up, memory, and a topic with a thousand partitions",
    "  flotilla bench scale\n  flotilla bench scale --partitions 3000 --json", bench_one};
const struct cli_command cmd_bench_instructions = {
    "bench instructions", "", "The nodes' instructions per record, counted by valgrind, to compare builds",
    "  flotilla bench instructions\n  flotilla bench instructions --duration 20s --json", bench_one};
const struct cli_command cmd_bench_failover = {
    "bench failover", "", "Kill, freeze or stop the leader and time the next acknowledgement",
    "  flotilla bench failover --kills 30\n  flotilla bench failover --fault drain --kills 5\n"
    "  flotilla bench failover --leads 1000 --kills 5",
    bench_one};
