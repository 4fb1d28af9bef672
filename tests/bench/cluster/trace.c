/* Measures the time of a trace, and what the trace index costs producers. Every record has its own id. */
#include "client/cli/util/operation.h"
#include "tests/bench/cluster/benchmarks.h"
#include "tests/cluster/support/scrape.h"

#include <stdlib.h>

#define TOPIC         "traced"
#define INDEX_SETTING "FLOTILLA_TRACE_INDEX_PERCENT"

enum {
    TIMEOUT_MS = 60000,
    FILL_SECONDS = 1200,
    POLL_MS = 100,
    TRACES = 20,
    TARGET_MS = 1000,
    TARGET_PERCENT = 5
};

static double metric_sum(const struct bench_cluster *b, const char *name)
{
    double sum = 0;
    for (unsigned i = 0; i < b->local.count; i++)
        sum += scrape_metric(&b->local.nodes[i], NULL, name);
    return sum;
}

/* The caller closes the cluster in either case. */
static bool open_with_topic(struct bench_cluster *b, const struct cli_command *command,
                            const struct bench_load *load, uint32_t replicas)
{
    char error[512];
    if (!bench_cluster_open_scratch(b, command, false))
        return false;
    if (flotilla_topic_create(
            b->client, &FLOTILLA_TOPIC(.name = TOPIC, .partitions = load->partitions, .replicas = replicas),
            TIMEOUT_MS, error, sizeof(error)) == 0)
        return true;
    cli_error(command, "cannot create the topic: %s", error);
    return false;
}

static bool produce(struct bench_cluster *b, struct bench_load load, struct bench_load_result *result)
{
    load.has_ids = true;
    load.rate = 0;
    bool ok = bench_produce(b->client, TOPIC, &load, result);
    if (!ok)
        cli_error(b->command, "cannot produce: %s", result->error);
    bench_load_close(result);
    return ok;
}

/* ---- the time of a trace ---- */

static bool time_trace(struct bench_cluster *b, uint64_t record, struct samples *times)
{
    json_t *trace;
    char id[BENCH_ID_SIZE];
    struct error error;
    bench_record_id(record, id);
    uint64_t start_ns = cli_now_ns();
    if (cli_client_call(b->client, "getTrace", json_pack("{ss%}", "id", id, sizeof(id)), false, TIMEOUT_MS,
                        &trace, &error) != 0) {
        cli_error(b->command, "cannot trace: %s", error.message);
        return false;
    }
    samples_add(times, cli_now_ns() - start_ns);
    size_t messages = json_array_size(cli_member(trace, "messages")),
           problems = json_array_size(cli_member(trace, "problems"));
    json_decref(trace);
    if (messages != 1 || problems != 0)
        cli_error(b->command, "the trace of one record has %zu messages and %zu problems", messages,
                  problems);
    return messages == 1 && problems == 0;
}

static bool measure_traces(struct bench_cluster *b, const struct trace_benchmark *plan,
                           struct bench_report *r)
{
    struct bench_load load = plan->load;
    struct bench_load_result filled;
    load.bytes = plan->fill_bytes;
    load.seconds = FILL_SECONDS;
    if (!produce(b, load, &filled))
        return false;
    double gib = (double)(filled.records * load.record_size) / (1 << 30);
    uint64_t start_ns = cli_now_ns();
    for (unsigned i = 0;
         i < FILL_SECONDS * 1000 / POLL_MS && metric_sum(b, "flotilla_trace_index_backlog_bytes") > 0; i++)
        cli_sleep_ms(POLL_MS);
    bench_add(r, (double)(cli_now_ns() - start_ns) / 1e9, "s", "index complete after %.1f GiB at full speed",
              gib);

    struct samples times = {0};
    bool ok = true;
    for (unsigned i = 0; ok && i < TRACES; i++)
        ok = time_trace(b, (filled.records - 1) * i / (TRACES - 1), &times);
    if (ok) {
        bench_add(r, samples_ms(&times, 0.5), "ms", "trace over %.1f GiB, median", gib);
        bench_target_at_most(bench_add(r, samples_ms(&times, 1), "ms", "trace over %.1f GiB, slowest", gib),
                             TARGET_MS);
        bench_add(r, metric_sum(b, "flotilla_trace_read_bytes_total") / TRACES / (1 << 20), "MiB",
                  "records read for one trace");
    }
    samples_close(&times);
    return ok;
}

/* ---- the cost to producers ---- */

struct totals {
    double records, seconds, cpu_seconds, indexed_bytes;
};

/* The first load is a warm-up, during which the indexer starts. */
static bool add_round(const struct cli_command *command, const struct bench_load *load, bool indexes,
                      struct totals *t)
{
    struct bench_cluster b;
    struct bench_load_result result;
    if (!indexes)
        setenv(INDEX_SETTING, "0", 1);
    bool ok = open_with_topic(&b, command, load, 3) && produce(&b, *load, &result);
    double before = ok ? metric_sum(&b, "flotilla_trace_indexed_bytes_total") : 0;
    struct bench_costs costs = bench_costs_begin(&b);
    ok = ok && produce(&b, *load, &result);
    bench_costs_end(&costs, &b);
    if (ok) {
        t->indexed_bytes += (metric_sum(&b, "flotilla_trace_indexed_bytes_total") - before) / b.local.count;
        t->records += (double)result.records;
        t->seconds += result.seconds;
        t->cpu_seconds += costs.server_cpu_seconds;
    }
    bench_cluster_close(&b);
    unsetenv(INDEX_SETTING);
    return ok;
}

static bool measure_cost(const struct cli_command *command, const struct trace_benchmark *plan,
                         struct bench_report *r)
{
    struct totals with = {0}, without = {0};
    for (unsigned i = 0; i < 2 * plan->rounds; i++) {
        bool indexes = i % 4 == 1 || i % 4 == 2; /* This order cancels a drift of the machine's speed. */
        if (!add_round(command, &plan->load, indexes, indexes ? &with : &without))
            return false;
    }
    if (with.indexed_bytes == 0 || without.indexed_bytes > 0) {
        cli_error(command, "the indexer must run in exactly one of the loads; try a longer --duration");
        return false;
    }
    double rate = with.records / with.seconds, base = without.records / without.seconds;
    bench_add(r, base, "records/s", "producing without the index");
    struct bench_figure *figure = bench_add(r, rate, "records/s", "producing with the index");
    bench_set_ratio(figure, rate / base, "without");
    bench_target_at_least(figure, 1 - TARGET_PERCENT / 100.0);
    bench_add(r, 100 * (with.cpu_seconds / with.records / (without.cpu_seconds / without.records) - 1), "%",
              "additional CPU time of the nodes per record");
    bench_add(r, with.indexed_bytes / with.seconds / (1 << 20), "MiB/s",
              "indexed by each node during that load");
    return true;
}

bool bench_trace(const struct cli_command *command, const struct trace_benchmark *plan,
                 struct bench_report *r)
{
    struct bench_cluster b;
    unsetenv(INDEX_SETTING);
    if (plan->rounds > 0 && !measure_cost(command, plan, r))
        return false;
    /* Only leaders take part in a trace, so more replicas would merely take disk space. */
    bool ok = open_with_topic(&b, command, &plan->load, 1) && measure_traces(&b, plan, r);
    bench_cluster_close(&b);
    return ok;
}
