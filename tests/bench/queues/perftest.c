/* Runs RabbitMQ's load generator, PerfTest, against Flotilla and then against the other broker. All loads use
 * quorum queues, persistent messages, confirms and manual acknowledgements.
 *
 * PerfTest prints one line per second. The figures come from these lines instead of its summary, so that they
 * exclude the declarations and the warm-up of the JVM. */
#include "tests/bench/queues/queues.h"

#include "tests/bench/cluster/steady/nodes.h"
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { LATENCY_RATE = 1000, RATE_PER_QUEUE = 15, SPEEDUP_TARGET = 5 };
#define LATENCY_RATIO_TARGET 0.5
#define INTERVAL_MIN_S       0.1

struct load {
    char label[48];
    const char *options;
    unsigned queues; /* Each has one publisher and one consumer. */
    unsigned rate;   /* Messages per second and queue, or 0 for no limit. */
};

struct broker {
    const char *urls;
    struct host_processes processes;
};

/* The figures of a run. Each latency is the median of the values that PerfTest reports for single seconds. */
struct result {
    double messages_per_s, p50_ms, p99_ms, worst_p99_ms;
    double cpu_us; /* CPU time of all nodes per message, or NAN if their processes are unknown. */
};

/* One line of PerfTest's compact format. */
struct interval {
    double end_s, received_per_s;
    unsigned long p50_us, p99_us;
};

static bool parse_interval(const char *line, struct interval *i)
{
    /* The columns are time, sent, confirmed, nacked, received, and min/p50/p75/p95/p99 of the latency. */
    return sscanf(line, "%lfs %*f msg/s %*f msg/s %*f msg/s %lf msg/s %*u/%lu/%*u/%*u/%lu", &i->end_s,
                  &i->received_per_s, &i->p50_us, &i->p99_us) == 4;
}

/* Reads PerfTest's output to its end. Returns false if no message arrived after the warm-up. */
static bool measure(FILE *output, const struct broker *broker, double warm_up_s, struct result *result)
{
    struct samples p50 = {0}, p99 = {0};
    double first_s = NAN, start_s = NAN, end_s = 0, start_cpu_s = 0, end_cpu_s = 0, messages = 0;
    char line[512];
    for (struct interval i; fgets(line, sizeof(line), output) != NULL;) {
        /* After a stall, PerfTest catches up with almost empty intervals, whose rates are meaningless. */
        if (!parse_interval(line, &i) || i.end_s - end_s < INTERVAL_MIN_S) {
            continue;
        }
        end_cpu_s = host_cpu_s(&broker->processes);
        first_s = isnan(first_s) ? i.end_s : first_s;
        if (!isnan(start_s) && i.received_per_s > 0) {
            messages += i.received_per_s * (i.end_s - end_s);
            samples_add(&p50, i.p50_us * 1000);
            samples_add(&p99, i.p99_us * 1000);
        } else if (isnan(start_s) && i.end_s - first_s >= warm_up_s) {
            start_s = i.end_s;
            start_cpu_s = end_cpu_s;
        }
        end_s = i.end_s;
    }
    *result = (struct result){
        .messages_per_s = messages / (end_s - start_s),
        .p50_ms = samples_ms(&p50, 0.5),
        .p99_ms = samples_ms(&p99, 0.5),
        .worst_p99_ms = samples_ms(&p99, 1),
        .cpu_us = broker->processes.count > 0 ? (end_cpu_s - start_cpu_s) * 1e6 / messages : NAN};
    samples_close(&p50);
    samples_close(&p99);
    return messages > 0;
}

static bool delete_queues(const struct broker *broker, const char *prefix, unsigned count)
{
    amqp_connection_state_t connection = channel_open(broker->urls);
    bool ok = connection != NULL;
    for (unsigned i = 1; ok && i <= count; i++) {
        char name[64];
        snprintf(name, sizeof(name), "%s%u", prefix, i);
        ok = amqp_queue_delete(connection, CHANNEL, amqp_cstring_bytes(name), false, false) != NULL;
    }
    if (connection != NULL) {
        channel_close(connection);
    }
    return ok;
}

static bool run_perftest(struct bench_cluster *b, const struct queue_plan *plan, const struct load *load,
                         const struct broker *broker, struct result *result)
{
    char prefix[32], rate[32] = "", command[512];
    unsigned seconds = (unsigned)((load->rate > 0 ? plan->latency_duration_ms : plan->duration_ms) / 1000);
    unsigned warm_up_s = (unsigned)(plan->jvm_warm_up_ms / 1000);
    snprintf(prefix, sizeof(prefix), "bench-%d-", (int)getpid());
    if (load->rate > 0) {
        snprintf(rate, sizeof(rate), "--rate %u", load->rate);
    }
    /* A limited rate does not need the JVM's optimizing compiler, which takes CPU time from the broker. */
    const char *compilers = load->rate > 0 ? "-XX:TieredStopAtLevel=1" : "";
    /* The environment passes the URLs, which then need no quoting and keep passwords out of ps. */
    setenv("URIS", broker->urls, 1);
    snprintf(
        command, sizeof(command),
        "java -XX:+UseSerialGC %s com.rabbitmq.perf.PerfTest --metrics-format compact --quorum-queue --size "
        "%d "
        "--queue-pattern %s%%d --queue-pattern-from 1 --queue-pattern-to %u --producers %u --consumers %u "
        "--time %u %s %s",
        compilers, MESSAGE_SIZE, prefix, load->queues, load->queues, load->queues, warm_up_s + seconds + 2,
        rate, load->options);
    FILE *output = popen(command, "re");
    bool ok = output != NULL && measure(output, broker, warm_up_s, result);
    if (output == NULL || pclose(output) != 0 || !ok) {
        cli_error(b->command, "PerfTest failed or received no message; the command was: %s", command);
        ok = false;
    }
    if (!delete_queues(broker, prefix, load->queues)) {
        cli_error(b->command, "cannot delete the queues whose names begin with %s", prefix);
        ok = false;
    }
    return ok;
}

/* Without another broker, the figures of `theirs` are NAN. */
static bool compare(struct bench_cluster *b, const struct queue_plan *plan, const struct load *load,
                    struct result *ours, struct result *theirs)
{
    char urls[URLS_SIZE];
    struct broker flotilla = {.urls = urls}, other = {plan->against, plan->against_processes};
    cluster_urls(b, 0, urls);
    for (unsigned node = 1; node <= b->local.count; node++) {
        local_node_state(&b->local, node, &flotilla.processes.pids[flotilla.processes.count++]);
    }
    *theirs = (struct result){NAN, NAN, NAN, NAN, NAN};
    return (load->rate == 0 || plan->skips_warm_up || nodes_warm_up(b, 0, NULL)) &&
           run_perftest(b, plan, load, &flotilla, ours) &&
           (plan->against == NULL || run_perftest(b, plan, load, &other, theirs));
}

/* Adds Flotilla's figure, and then the other broker's if it is known. Returns Flotilla's row. */
static struct bench_figure *add_pair(struct bench_report *r, const struct load *load, const char *name,
                                     const char *unit, double ours, double theirs)
{
    struct bench_figure *f = bench_add(r, ours, unit, "AMQP, %s: %s", load->label, name);
    if (!isnan(theirs)) {
        bench_set_ratio(f, ours / theirs, "the other broker");
        bench_add(r, theirs, unit, "AMQP, %s: %s, other broker", load->label, name);
    }
    return f;
}

bool bench_amqp_throughput(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r)
{
    const struct load load = {"one queue", "--confirm 1000 --qos 1000 --multi-ack-every 100", .queues = 1};
    struct result ours, theirs;
    if (!compare(b, plan, &load, &ours, &theirs)) {
        return false;
    }
    struct bench_figure *f =
        add_pair(r, &load, "throughput", "messages/s", ours.messages_per_s, theirs.messages_per_s);
    if (plan->against != NULL) {
        bench_target_at_least(f, SPEEDUP_TARGET);
    }
    add_pair(r, &load, "CPU time of all nodes", "us/message", ours.cpu_us, theirs.cpu_us);
    return true;
}

bool bench_amqp_latency(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r)
{
    const struct load load = {"1,000/s", "--confirm 1000 --qos 1000", .queues = 1, .rate = LATENCY_RATE};
    struct result ours, theirs;
    if (!compare(b, plan, &load, &ours, &theirs)) {
        return false;
    }
    struct bench_figure *p50 = add_pair(r, &load, "latency p50", "ms", ours.p50_ms, theirs.p50_ms);
    struct bench_figure *p99 = add_pair(r, &load, "latency p99", "ms", ours.p99_ms, theirs.p99_ms);
    if (plan->against != NULL) {
        bench_target_at_most(p50, LATENCY_RATIO_TARGET);
        bench_target_at_most(p99, LATENCY_RATIO_TARGET);
    }
    add_pair(r, &load, "latency p99 of the worst second", "ms", ours.worst_p99_ms, theirs.worst_p99_ms);
    add_pair(r, &load, "CPU time of all nodes", "us/message", ours.cpu_us, theirs.cpu_us);
    return true;
}

bool bench_amqp_many_queues(struct bench_cluster *b, const struct queue_plan *plan, struct bench_report *r)
{
    /* The random delay prevents all publishers from sending at the same moments. */
    struct load load = {.options = "--confirm 10 --qos 10 --producer-random-start-delay 1",
                        .queues = (unsigned)plan->queues,
                        .rate = RATE_PER_QUEUE};
    struct result ours, theirs;
    snprintf(load.label, sizeof(load.label), "%u queues at %u/s", load.queues, load.rate);
    if (!compare(b, plan, &load, &ours, &theirs)) {
        return false;
    }
    add_pair(r, &load, "throughput", "messages/s", ours.messages_per_s, theirs.messages_per_s);
    add_pair(r, &load, "latency p50", "ms", ours.p50_ms, theirs.p50_ms);
    add_pair(r, &load, "latency p99", "ms", ours.p99_ms, theirs.p99_ms);
    add_pair(r, &load, "CPU time of all nodes", "us/message", ours.cpu_us, theirs.cpu_us);
    return true;
}
