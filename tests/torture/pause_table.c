/* Samples the counters of all clients, and prints their pauses. */
#include "tests/torture/pause_table.h"

#include "proto/util/minmax.h"
#include <string.h>

enum { SAMPLE_MS = 10, MS = 1000000 };
/* A pause is unusual if it exceeds twice the kind's longest pause without a fault, and this. */
enum { UNUSUAL_MIN_MS = 300 };

static void add_counters(struct pause_table *table, const char *library, const char *role,
                         const _Atomic uint64_t *counters, unsigned count, unsigned nodes)
{
    char name[sizeof(table->kinds[0].name)];
    struct measured_kind *k = table->kinds;
    snprintf(name, sizeof(name), "%s%s", library, role);
    while (k < table->kinds + table->kind_count && strcmp(k->name, name) != 0) {
        k++;
    }
    assert_true(k < table->kinds + PAUSE_KINDS_MAX && k->count + count <= VERIFIER_PARTITIONS_MAX);
    table->kind_count += k == table->kinds + table->kind_count;
    strcpy(k->name, name);
    for (unsigned i = 0; i < count; i++) {
        k->nodes[k->count] = nodes;
        k->counters[k->count++] = &counters[i];
    }
}

void pause_table_init(struct pause_table *table, const struct monitor *monitor, const struct queues *queues,
                      const struct bank *bank, const struct probes *probes)
{
    for (const struct monitored_client *c = monitor->clients; c < monitor->clients + monitor->count; c++) {
        add_counters(table, c->library, " producer", c->produced->acknowledged_in, c->partitions, 0);
        add_counters(table, c->library, " group: reads and commits", monitor_committed(c), c->partitions, 0);
    }
    for (unsigned i = 0; i < TELLERS; i++) {
        add_counters(table, "librdkafka", " transactions", &bank->tellers[i].worker.progress, 1, 0);
    }
    add_counters(table, "librdkafka", " read_committed consumer", &bank->auditor.worker.progress, 1, 0);
    add_counters(table, "libflotilla", " transactions", &bank->bookkeeper.progress, 1, 0);
    for (const struct amqp_client *c = queues->clients; c < queues->clients + COUNT_OF(queues->clients);
         c++) {
        add_counters(table, "AMQP", c->role == AMQP_PUBLISHER ? " publisher" : " consumer", &c->progress, 1,
                     0);
    }
    for (const struct probe *p = probes->clients; p < probes->clients + PROBE_CLIENTS; p++) {
        add_counters(table, p->kind, "", &p->successes, 1, p->nodes);
    }
}

static void sample(const struct pause_table *table, struct measured_kind *k)
{
    struct pause_meter *meter = &k->meters[table->phase_count];
    uint64_t values[VERIFIER_PARTITIONS_MAX], now_ns = cli_now_ns();
    for (unsigned i = 0; i < k->count; i++) {
        values[i] = *k->counters[i];
        if ((k->nodes[i] & table->absent_nodes) != 0) {
            meter->advanced_ns[i] = now_ns;
        }
    }
    pause_sample(meter, values, now_ns, table->began_ns);
}

static void *sampler_main(void *argument)
{
    for (struct pause_table *table = argument; table->is_sampling; cli_sleep_ms(SAMPLE_MS)) {
        for (unsigned i = 0; i < table->kind_count; i++) {
            sample(table, &table->kinds[i]);
        }
    }
    return NULL;
}

void pause_table_begin(struct pause_table *table, const char *name)
{
    assert_true(table->phase_count < PAUSE_PHASES_MAX);
    for (struct measured_kind *k = table->kinds; k < table->kinds + table->kind_count; k++) {
        uint64_t usual_ns = max_u64(2 * k->meters[0].longest_ns, UNUSUAL_MIN_MS * MS);
        k->meters[table->phase_count] = (struct pause_meter){.partitions = k->count, .usual_ns = usual_ns};
    }
    table->phase_names[table->phase_count] = name;
    table->began_ns = cli_now_ns();
    table->is_sampling = true;
    assert_int_equal(pthread_create(&table->sampler, NULL, sampler_main, table), 0);
}

void pause_table_end(struct pause_table *table)
{
    table->is_sampling = false;
    pthread_join(table->sampler, NULL);
    table->phase_count++;
}

struct awaited_kind {
    const struct measured_kind *kind;
    uint64_t before[VERIFIER_PARTITIONS_MAX];
};

static bool has_advanced(void *data)
{
    const struct awaited_kind *a = data;
    bool has_all = true;
    for (unsigned i = 0; i < a->kind->count; i++) {
        has_all &= *a->kind->counters[i] > a->before[i];
    }
    return has_all;
}

void pause_table_wait_progress(const struct pause_table *table)
{
    struct awaited_kind awaited[PAUSE_KINDS_MAX];
    for (unsigned k = 0; k < table->kind_count; k++) {
        awaited[k].kind = &table->kinds[k];
        for (unsigned i = 0; i < table->kinds[k].count; i++) {
            awaited[k].before[i] = *table->kinds[k].counters[i];
        }
    }
    for (unsigned k = 0; k < table->kind_count; k++) {
        wait_until(has_advanced, &awaited[k], 3 * PAUSE_LIMIT_MS, table->kinds[k].name);
    }
}

unsigned pause_table_print(const struct pause_table *table, uint64_t limit_ms, bool shows_recovery)
{
    const char *headings[PAUSE_PHASES_MAX + 2] = {"LONGEST PAUSE IN SECONDS"};
    bool right[PAUSE_PHASES_MAX + 2] = {false};
    unsigned too_long = 0, phases = table->phase_count;
    for (unsigned phase = 0; phase <= phases; phase++) {
        headings[1 + phase] = phase < phases ? table->phase_names[phase] : "NORMAL AFTER";
        right[1 + phase] = true;
    }
    struct cli_table *rows = cli_table_create(headings, right, 1 + phases + shows_recovery);
    for (const struct measured_kind *k = table->kinds; k < table->kinds + table->kind_count; k++) {
        uint64_t normal_ns = k->meters[phases - 1].unusual_end_ns;
        cli_table_cell(rows, "%s", k->name);
        for (unsigned phase = 0; phase < phases; phase++) {
            too_long += k->meters[phase].longest_ns > limit_ms * MS;
            cli_table_cell(rows, "%.2f", (double)k->meters[phase].longest_ns / 1e9);
        }
        if (shows_recovery) {
            cli_table_cell(rows, "%.2f", normal_ns != 0 ? (double)(normal_ns - table->began_ns) / 1e9 : 0);
        }
    }
    cli_table_print(rows, stdout);
    cli_table_destroy(rows);
    fflush(stdout);
    return too_long;
}
