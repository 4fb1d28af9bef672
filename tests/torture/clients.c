/* Starts, stops and verifies the torture test's clients: the scenario's libflotilla producer with its two
 * consumer groups, and the Kafka clients. */
#include "tests/torture/torture.h"

#include <inttypes.h>

enum { DRAIN_TIMEOUT_MS = 3 * PAUSE_LIMIT_MS };

void clients_choose_kafka(struct torture *t, const char *java_class_path)
{
    static char librdkafka_driver[4200];
    local_program("torture_librdkafka", librdkafka_driver, sizeof(librdkafka_driver));
    t->kafka[t->kafka_count++] = (struct kafka_client){.name = "librdkafka", .command = {librdkafka_driver}};
    if (java_class_path != NULL) {
        /* The optimizing compiler must stay on, because only it uses the CPU's instructions for AES and SHA.
         * The consumer's one thread also does the logins, and cannot commit during them. */
        t->kafka[t->kafka_count++] = (struct kafka_client){
            .name = "java",
            .command = {"java", "-Xmx256m", "-XX:+UseSerialGC", "-cp", java_class_path, "Driver"}};
    }
}

void clients_start(struct torture *t, const struct scenario_options *options)
{
    struct workload *workload = &t->scenario->workload;
    struct monitor *monitor = &t->monitor;
    for (unsigned i = 0; i < NATIVE_GROUPS; i++) {
        monitor->clients[monitor->count++] = (struct monitored_client){
            .library = "libflotilla",
            .topic = workload->topic,
            .group = workload->readers[i],
            .partitions = PARTITIONS,
            .produced = &workload->verifier,
            .consumed = &workload->reader[i].verifier,
            .commits = &t->native_commits[i],
        };
    }
    for (unsigned i = 0; i < t->kafka_count; i++) {
        struct kafka_client *client = &t->kafka[i];
        kafka_client_start(client, t->scenario, options);
        monitor->clients[monitor->count++] = (struct monitored_client){
            .library = client->name,
            .topic = client->name,
            .group = client->name,
            .partitions = KAFKA_PARTITIONS,
            .produced = &client->verifier.produced,
            .consumed = &client->verifier.consumed,
            .commits = &client->verifier.commits,
            .kafka = &client->verifier,
        };
    }
    monitor_start(monitor, t->scenario->bootstrap, &t->scenario->admin);
    monitor_wait_progress(monitor);
    monitor_expect_service(monitor, cli_now_ns());
}

/* ---- the end of the load ---- */

static uint64_t committed_records(const struct monitored_client *client)
{
    uint64_t sum = 0;
    for (unsigned p = 0; p < client->partitions; p++) {
        sum += client->commits->stored[p];
    }
    return sum;
}

static bool is_drained(const struct torture *t)
{
    bool drained = true;
    for (unsigned i = 0; i < t->kafka_count; i++) {
        const struct kafka_client *client = &t->kafka[i];
        drained = drained && !client->is_feeding && client->verifier.produced.acknowledged == client->sent;
    }
    for (unsigned i = 0; i < t->monitor.count; i++) {
        const struct monitored_client *client = &t->monitor.clients[i];
        uint64_t acknowledged = client->produced->acknowledged;
        drained = drained && client->consumed->distinct >= acknowledged &&
                  committed_records(client) >= acknowledged;
    }
    return drained;
}

static void end_load(struct torture *t)
{
    monitor_wait_progress(&t->monitor);
    /* Once the load stops, all counters stop too, which must not count as a pause. */
    monitor_expect_outage(&t->monitor);
    for (unsigned i = 0; i < t->kafka_count; i++) {
        kafka_client_end_load(&t->kafka[i]);
    }
    workload_stop_producing(&t->scenario->workload);
    scenario_verify(t->scenario);
    /* If this wait times out, the verification reports the missing records. */
    uint64_t deadline_ns = cli_now_ns() + (uint64_t)DRAIN_TIMEOUT_MS * 1000000;
    while (!is_drained(t) && cli_now_ns() < deadline_ns) {
        cli_sleep_ms(5);
    }
    monitor_stop(&t->monitor);
    for (unsigned i = 0; i < t->kafka_count; i++) {
        kafka_client_stop(&t->kafka[i]);
    }
}

/* ---- verification ---- */

static void add_row(struct cli_table *table, const struct monitored_client *client,
                    const struct verifier_result *verdict)
{
    const uint64_t counts[] = {verdict->acknowledged,
                               committed_records(client),
                               verdict->lost,
                               verdict->duplicated,
                               verdict->out_of_order,
                               verdict->altered,
                               client->commits->regressions,
                               client->kafka != NULL ? client->kafka->errors : client->produced->failed};
    cli_table_cell(table, "%s", client->library);
    cli_table_cell(table, "%s", client->group);
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        cli_table_cell(table, "%" PRIu64, counts[i]);
    }
    cli_table_cell(table, "%.1f s", (double)client->ack_pause.longest_ns / 1e9);
    cli_table_cell(table, "%.1f s", (double)client->commit_pause.longest_ns / 1e9);
}

static bool check_pause(const struct torture *t, const struct monitored_client *client, const char *what,
                        const struct pause_meter *meter)
{
    if (!pause_within_limit(meter)) {
        print_message(
            "%s, group %s: %s in partition %u paused for %.1f s, until [%.1f s]; the limit is %d s\n",
            client->library, client->group, what, meter->longest_partition, (double)meter->longest_ns / 1e9,
            (double)(meter->longest_end_ns - t->began_ns) / 1e9, PAUSE_LIMIT_MS / 1000);
    }
    return pause_within_limit(meter);
}

/* Prints the table. Returns true if every consumer group received and committed exactly the acknowledged
 * records, and no pause exceeded the limit. */
static bool check_groups(const struct torture *t)
{
    static const char *const headings[] = {"CLIENT",       "GROUP",      "ACKED",     "COMMITTED",
                                           "LOST",         "DUPLICATED", "REORDERED", "ALTERED",
                                           "COMMITS BACK", "ERRORS",     "ACK PAUSE", "COMMIT PAUSE"};
    static const bool right[] = {false, false, true, true, true, true, true, true, true, true, true, true};
    struct cli_table *table = cli_table_create(headings, right, COUNT_OF(headings));
    bool ok = true;
    for (unsigned i = 0; i < t->monitor.count; i++) {
        const struct monitored_client *client = &t->monitor.clients[i];
        struct verifier_result verdict = verifier_check(client->produced, client->consumed);
        add_row(table, client, &verdict);
        ok &= verifier_is_clean(&verdict) && client->commits->regressions == 0 &&
              committed_records(client) == verdict.acknowledged;
        ok &= check_pause(t, client, "acknowledgements", &client->ack_pause);
        ok &= check_pause(t, client, "commits", &client->commit_pause);
    }
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    fflush(stdout);
    return ok;
}

/* Returns true if the client reported no error and every record that it was given was acknowledged. */
static bool check_kafka_client(const struct kafka_client *client)
{
    uint64_t unacknowledged = client->sent - client->verifier.produced.acknowledged;
    if (client->verifier.errors > 0) {
        print_message("%s: %s\n", client->name, client->verifier.first_error);
    }
    if (unacknowledged > 0) {
        print_message("%s: %" PRIu64 " records were never acknowledged\n", client->name, unacknowledged);
    }
    return client->verifier.errors == 0 && unacknowledged == 0;
}

void clients_verify(struct torture *t)
{
    struct scenario *s = t->scenario;
    end_load(t);
    bool ok = check_groups(t);
    for (unsigned i = 0; i < t->kafka_count; i++) {
        ok &= check_kafka_client(&t->kafka[i]);
    }
    if (!ok) {
        fail_msg("a guarantee was violated; the logs of the nodes and clients are in %s",
                 s->cluster.directory);
    }
    /* Read the topics again, because a record can be lost after its consumer has received it. */
    scenario_audit(s);
    for (unsigned i = 0; i < t->kafka_count; i++) {
        scenario_audit_topic(s, t->kafka[i].name, &t->kafka[i].verifier.produced);
        kafka_client_close(&t->kafka[i]);
    }
}
