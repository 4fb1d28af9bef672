/* The command `flotilla demo`. It sends orders to four consumer groups, kills a node halfway through, and
 * verifies that every group received every acknowledged order. It then uses a queue (mails.h). */
#include "client/cli/base/cli.h"
#include "client/cli/demo/mails.h"
#include "client/cli/demo/source.h"
#include "client/cli/demo/view.h"
#include "client/cli/local/guard.h"
#include "client/cli/local/local.h"
#include "proto/util/memory.h"

#include <errno.h>
#include <inttypes.h>
#include <jansson.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>

enum {
    NODES = 3,
    PARTITIONS = 6,
    RESTART_AFTER_MS = 3000,
    TICK_MS = 200,
    STATUS_TIMEOUT_MS = 250,
    /* Minimum duration, which leaves time to watch the failover even with few messages. */
    SECONDS_MIN = 5
};

static const char topic_name[] = "order.created";
static const char *const groups[] = {"email", "inventory", "analytics", "recommendation"};
enum { GROUPS = sizeof(groups) / sizeof(groups[0]) };

struct demo {
    const struct cli_command *command;
    struct local_cluster cluster;
    struct workload workload;
    struct demo_file file;
    struct flotilla_client *client;
    char bootstrap[256];
    struct guard guard;
    struct demo_view view;
    bool json;
    bool keep;
    unsigned victim; /* The killed node, or 0 before the kill. */
    uint64_t killed_ns;
    bool recovery_reported;
    bool restarted;
    /* Number of partitions that each node leads. Index 0 counts those without a leader. */
    uint32_t leads[NODES + 1];
    struct demo_node_view nodes[NODES];
};

static void count_leaders(const struct flotilla_topic_info *info, uint32_t *leads)
{
    memset(leads, 0, (NODES + 1) * sizeof(*leads));
    for (size_t i = 0; i < info->partition_count; i++) {
        uint32_t leader = info->partitions[i]->leader_id;
        leads[leader <= NODES ? leader : 0]++;
    }
}

static void refresh_leaders(struct demo *d)
{
    const struct flotilla_topics *list = NULL;
    if (flotilla_topic_list(d->client, STATUS_TIMEOUT_MS, &list, NULL, 0) != 0) {
        return;
    }
    for (size_t i = 0; i < list->count; i++) {
        if (strcmp(list->topics[i]->name, topic_name) == 0) {
            count_leaders(list->topics[i], d->leads);
        }
    }
    flotilla_result_free(list);
}

static void show(struct demo *d, bool last)
{
    for (unsigned id = 1; id <= NODES; id++) {
        d->nodes[id - 1].down = local_node_state(&d->cluster, id, NULL) == LOCAL_DOWN;
        d->nodes[id - 1].leads = d->leads[id];
    }
    demo_view_show(&d->view, &d->workload, d->nodes, NODES, last);
}

/* ---- fault injection ---- */

static bool kill_busiest(struct demo *d)
{
    const struct flotilla_topic_info *info = NULL;
    bool affected[VERIFIER_PARTITIONS_MAX] = {false};
    char error[256] = "";
    if (flotilla_topic_describe(d->client, topic_name, 5000, &info, error, sizeof(error)) != 0) {
        cli_error(d->command, "cannot find the partition leaders: %s", error);
        return false;
    }
    count_leaders(info, d->leads);
    for (unsigned id = 1; id <= NODES; id++) {
        if (d->victim == 0 || d->leads[id] > d->leads[d->victim]) {
            d->victim = id;
        }
    }
    for (size_t i = 0; i < info->partition_count; i++) {
        affected[i] = info->partitions[i]->leader_id == d->victim;
    }
    flotilla_result_free(info);
    if (!local_signal(&d->cluster, d->victim, SIGKILL)) {
        cli_error(d->command, "%s", d->cluster.error);
        return false;
    }
    workload_mark_fault(&d->workload, affected);
    d->killed_ns = cli_now_ns();
    demo_view_event(&d->view, "kill -9 of node %u, which led %" PRIu32 " of %d partitions", d->victim,
                    d->leads[d->victim], PARTITIONS);
    return true;
}

static bool restart_victim(struct demo *d)
{
    d->restarted = true;
    if (!local_wait_down(&d->cluster, d->victim, 5000) || !local_start_node(&d->cluster, d->victim)) {
        cli_error(d->command, "%s", d->cluster.error);
        return false;
    }
    demo_view_event(&d->view, "node %u restarted", d->victim);
    return true;
}

static void report_recovery(struct demo *d)
{
    double recovery_ms = workload_first_recovery_ms(&d->workload);
    if (!d->recovery_reported && recovery_ms >= 0) {
        d->recovery_reported = true;
        demo_view_event(&d->view, "its partitions accept records again, %.1f ms after the kill", recovery_ms);
    }
}

static bool restart_is_due(const struct demo *d)
{
    return d->killed_ns != 0 && !d->restarted && cli_now_ns() - d->killed_ns > RESTART_AFTER_MS * 1000000ull;
}

static bool run_scenario(struct demo *d)
{
    bool ok = true;
    while (ok && !workload_finished(&d->workload)) {
        cli_sleep_ms(TICK_MS);
        if (d->killed_ns == 0 && d->workload.verifier.acknowledged >= d->workload.count / 2) {
            ok = kill_busiest(d);
        } else if (restart_is_due(d)) {
            ok = restart_victim(d);
        }
        report_recovery(d);
        refresh_leaders(d);
        show(d, false);
    }
    return ok && (d->killed_ns == 0 || d->restarted || restart_victim(d));
}

/* ---- results ---- */

struct result {
    struct verifier_result total; /* Counts summed over all groups. */
    uint64_t read[GROUPS];
    bool clean;    /* No acknowledged record was lost, duplicated, reordered or altered. */
    bool complete; /* Every record was acknowledged. */
};

static struct result verify(const struct demo *d)
{
    struct result r = {.clean = true};
    r.total.acknowledged = d->workload.verifier.acknowledged;
    for (unsigned i = 0; i < GROUPS; i++) {
        struct verifier_result v = verifier_check(&d->workload.verifier, &d->workload.reader[i].verifier);
        r.read[i] = v.read;
        r.total.lost += v.lost;
        r.total.duplicated += v.duplicated;
        r.total.out_of_order += v.out_of_order;
        r.total.altered += v.altered;
        r.clean = r.clean && verifier_is_clean(&v);
    }
    r.complete = r.total.acknowledged == d->workload.count;
    return r;
}

/* Returns JSON null for a negative time, which means that there was no kill or no acknowledgement after
 * it. */
static json_t *milliseconds_json(double milliseconds)
{
    return milliseconds >= 0 ? json_real(milliseconds) : json_null();
}

static json_t *mails_json(const struct mail_result *m)
{
    return json_pack("{s:I, s:I, s:I, s:I, s:I, s:s, s:s, s:I, s:I, s:b}", "confirmed",
                     (json_int_t)m->confirmed, "delivered", (json_int_t)m->delivered, "delivered_twice",
                     (json_int_t)m->duplicated, "failed_attempts", (json_int_t)m->failed_attempts,
                     "dead_letters", (json_int_t)m->dead_letters, "dead_reason", m->dead_reason, "dead_error",
                     m->dead_error, "redriven", (json_int_t)m->redriven, "left", (json_int_t)m->left,
                     "correct", demo_mails_are_correct(m));
}

static void print_json(const struct demo *d, const struct result *r, const struct mail_result *mails)
{
    json_t *read = json_object();
    for (unsigned i = 0; i < GROUPS; i++) {
        json_object_set_new(read, groups[i], json_integer((json_int_t)r->read[i]));
    }
    json_t *root = json_pack(
        "{s:I, s:o, s:I, s:I, s:I, s:I, s:o, s:o, s:I}", "acked", (json_int_t)r->total.acknowledged, "read",
        read, "lost", (json_int_t)r->total.lost, "duplicated", (json_int_t)r->total.duplicated,
        "out_of_order", (json_int_t)r->total.out_of_order, "altered", (json_int_t)r->total.altered,
        "failover_ms", milliseconds_json(workload_first_recovery_ms(&d->workload)), "failover_last_ms",
        milliseconds_json(workload_last_recovery_ms(&d->workload)), "killed_node", (json_int_t)d->victim);
    json_object_set_new(root, "queue", mails != NULL ? mails_json(mails) : json_null());
    json_dumpf(root, stdout, JSON_COMPACT | JSON_REAL_PRECISION(6));
    putchar('\n');
    json_decref(root);
}

static void count_row(struct cli_table *t, const char *name, uint64_t count)
{
    char text[32];
    cli_table_cell(t, "%s", name);
    cli_table_cell(t, "%s", cli_count(text, sizeof(text), count));
}

static void milliseconds_row(struct cli_table *t, const char *name, double milliseconds)
{
    cli_table_cell(t, "%s", name);
    cli_table_cell(t, milliseconds >= 0 ? "%.1f ms" : "-", milliseconds);
}

static void print_conclusion(const struct result *r, uint64_t count)
{
    bool good = r->clean && r->complete;
    printf("\n%s", cli_colour(stdout, good ? CLI_GREEN : CLI_RED));
    if (!r->clean) {
        fputs("ACKNOWLEDGED DATA WAS LOST OR CORRUPTED.", stdout);
    } else if (!r->complete) {
        printf("Nothing acknowledged was lost, but %" PRIu64 " messages were not acknowledged.",
               count - r->total.acknowledged);
    } else {
        fputs("Nothing acknowledged was lost.", stdout);
    }
    printf("%s\n", cli_colour(stdout, CLI_PLAIN));
}

static void print_table(const struct demo *d, const struct result *r)
{
    static const char *const headings[] = {"RESULT", ""};
    static const bool right[] = {false, true};
    char name[64];
    struct cli_table *t = cli_table_create(headings, right, 2);
    count_row(t, "acknowledged", r->total.acknowledged);
    for (unsigned i = 0; i < GROUPS; i++) {
        snprintf(name, sizeof(name), "read by %s", groups[i]);
        count_row(t, name, r->read[i]);
    }
    count_row(t, "lost", r->total.lost);
    count_row(t, "duplicated", r->total.duplicated);
    count_row(t, "out of order", r->total.out_of_order);
    count_row(t, "altered", r->total.altered);
    if (d->victim != 0) {
        snprintf(name, sizeof(name), "kill -9 of node %u to the next acknowledgement", d->victim);
        milliseconds_row(t, name, workload_first_recovery_ms(&d->workload));
        milliseconds_row(t, "kill -9 until all its partitions recovered",
                         workload_last_recovery_ms(&d->workload));
    }
    putchar('\n');
    cli_table_print(t, stdout);
    cli_table_destroy(t);
    print_conclusion(r, d->workload.count);
}

static void print_mails(const struct mail_result *m)
{
    static const char *const headings[] = {"RESULT", ""};
    static const bool right[] = {false, true};
    struct cli_table *t = cli_table_create(headings, right, 2);
    count_row(t, "mails confirmed", m->confirmed);
    count_row(t, "delivered", m->delivered);
    count_row(t, "delivered twice", m->duplicated);
    count_row(t, "failed attempts", m->failed_attempts);
    count_row(t, "dead letters", m->dead_letters);
    count_row(t, "redriven", m->redriven);
    count_row(t, "left in the queues", m->left);
    putchar('\n');
    cli_table_print(t, stdout);
    cli_table_destroy(t);
    bool good = demo_mails_are_correct(m);
    printf("\n%s%s%s\n", cli_colour(stdout, good ? CLI_GREEN : CLI_RED),
           good ? "Every mail was delivered once, and the failing one blocked no other."
                : "THE QUEUE DID NOT DELIVER EVERY MAIL AS EXPECTED.",
           cli_colour(stdout, CLI_PLAIN));
}

/* ---- the command ---- */

static bool prepare(struct demo *d)
{
    char error[512] = "", count[32], url[64];
    demo_view_event(&d->view, "starting %d nodes", NODES);
    if (!(d->keep ? local_scratch_kept : local_scratch)(&d->cluster, NODES)) {
        cli_error(d->command, "%s", d->cluster.error);
        return false;
    }
    if (local_console_url(&d->cluster, url, sizeof(url))) {
        demo_view_event(&d->view, "console: %s", url);
    }
    local_bootstrap(&d->cluster, d->bootstrap, sizeof(d->bootstrap));
    int status = flotilla_client_create(&d->client, d->bootstrap, NULL, error, sizeof(error));
    if (status == 0) {
        struct flotilla_topic definition =
            FLOTILLA_TOPIC(.name = topic_name, .partitions = PARTITIONS, .replicas = NODES);
        status = flotilla_topic_create(d->client, &definition, 20000, error, sizeof(error));
    }
    if (status != 0) {
        cli_error(d->command, "%s", error);
        return false;
    }
    demo_view_event(&d->view, "%s: %d partitions, %d replicas; %s messages to %d groups", topic_name,
                    PARTITIONS, NODES, cli_count(count, sizeof(count), d->workload.count), GROUPS);
    return true;
}

static int report_orders(const struct demo *d, const struct result *r, bool ok)
{
    if (!d->json) {
        print_table(d, r);
    }
    const char *error = d->workload.error;
    for (unsigned i = 0; error[0] == 0 && i < GROUPS; i++) {
        error = d->workload.reader[i].error;
    }
    if (error[0] != 0) {
        cli_error(d->command, "%s", error);
    }
    return !r->clean ? CLI_DATA_LOSS : ok && r->complete && error[0] == 0 ? CLI_OK : CLI_FAILED;
}

static int run_mails(struct demo *d, struct mail_result *mails)
{
    demo_view_heading(&d->view, "Part 2: a queue retries a failing message");
    demo_mails_run(d->client, &d->view, mails);
    if (!d->json) {
        print_mails(mails);
    }
    if (mails->error[0] != 0) {
        cli_error(d->command, "%s", mails->error);
        return CLI_FAILED;
    }
    return demo_mails_are_correct(mails) ? CLI_OK : CLI_DATA_LOSS;
}

static int run_demo(struct demo *d)
{
    demo_view_heading(&d->view, "Part 1: a topic survives a crash");
    if (!prepare(d)) {
        return CLI_FAILED;
    }
    d->workload.bootstrap = d->bootstrap;
    d->workload.topic = topic_name;
    d->workload.readers = groups;
    d->workload.reader_count = GROUPS;
    d->workload.idle_timeout_ms = 15000;
    if (!workload_start(&d->workload)) {
        cli_error(d->command, "cannot start threads");
        return CLI_FAILED;
    }
    bool ok = run_scenario(d);
    d->workload.stop = d->workload.stop || !ok;
    workload_join(&d->workload);
    show(d, true);
    demo_view_close(&d->view);

    struct result orders = verify(d);
    struct mail_result mails;
    int status = report_orders(d, &orders, ok);
    bool runs_mails = status == CLI_OK;
    if (runs_mails) {
        status = run_mails(d, &mails);
    }
    if (d->json) {
        print_json(d, &orders, runs_mails ? &mails : NULL);
    }
    workload_close(&d->workload);
    return status;
}

static bool choose_source(struct demo *d, const char *path, uint64_t rate)
{
    struct error error;
    d->workload.source = demo_orders;
    if (path != NULL) {
        if (!demo_file_load(&d->file, path, &error)) {
            cli_error(d->command, "%s", error_describe(&error));
            return false;
        }
        d->workload.source = demo_file_source(&d->file);
        d->workload.count = d->file.lines;
    }
    uint64_t max_rate = 1 + d->workload.count / SECONDS_MIN;
    d->workload.rate = rate < max_rate ? rate : max_rate;
    return true;
}

static void destroy_cluster(struct demo *d)
{
    if (!d->keep && d->cluster.directory[0] != 0) {
        local_destroy(&d->cluster);
    }
}

static void on_interrupt(void *data)
{
    demo_view_restore_terminal();
    destroy_cluster(data);
}

/* A failed demo gets no traffic, so that its cluster can be examined. Returns the exit status. */
static int leave_running(struct demo *d, int status)
{
    FILE *out = d->json ? stderr : stdout;
    char url[64];
    pid_t traffic = 0;
    if (status == CLI_OK && !local_start_traffic(&d->cluster, &traffic)) {
        cli_error(d->command, "%s", d->cluster.error);
        status = CLI_FAILED;
    }
    if (!local_console_url(&d->cluster, url, sizeof(url))) {
        return status;
    }
    fprintf(out, "\nThe cluster is still running.\n  Console:  %s\n", url);
    if (status == CLI_OK) {
        fprintf(out, "  Traffic:  a small shop (process %d), until the cluster stops\n", (int)traffic);
    }
    fprintf(out, "  Use it:   eval \"$(%s local env --dir %s)\"\n", program_invocation_name,
            d->cluster.directory);
    fprintf(out, "  Stop it:  %s local destroy --dir %s\n", program_invocation_name, d->cluster.directory);
    return status;
}

static int run_guarded(struct demo *d)
{
    if (!guard_start(&d->guard, on_interrupt, d)) {
        cli_error(d->command, "cannot start threads");
        return CLI_FAILED;
    }
    demo_view_init(&d->view, d->json);
    int status = run_demo(d);
    flotilla_client_destroy(d->client);
    guard_stop(&d->guard);
    if (!local_check_none_lost(&d->cluster)) {
        cli_error(d->command, "%s", d->cluster.error);
        if (!d->keep) {
            local_stop(&d->cluster, true, 10000); /* The logs are kept. */
            return CLI_FAILED;
        }
        status = CLI_FAILED;
    }
    if (d->keep) {
        status = leave_running(d, status);
    }
    destroy_cluster(d);
    return status;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct demo *d = memory_zalloc(sizeof(*d));
    const char *path = NULL;
    int64_t messages = 200000, rate = 12500;
    struct cli_option options[] = {
        {"file", 'f', CLI_TEXT, &path, "FILE", "send this file line by line instead of orders", 0, 0},
        {"count", 'n', CLI_NUMBER, &messages, "N", "number of orders", 100, 100000000},
        {"rate", 0, CLI_NUMBER, &rate, "N", "maximum messages per second", 1, 10000000},
        {"keep", 'k', CLI_FLAG, &d->keep, NULL, "leave the cluster running, with traffic to watch", 0, 0},
        {"json", 0, CLI_FLAG, &d->json, NULL, "print only the result, as one line of JSON", 0, 0},
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status == CLI_OK) {
        d->command = self;
        d->workload.count = (uint64_t)messages;
        status = choose_source(d, path, (uint64_t)rate) ? run_guarded(d) : CLI_FAILED;
        demo_file_close(&d->file);
    }
    free(d);
    return status;
}

const struct cli_command demo_commands[] = {
    {
        .name = "demo",
        .arguments = "",
        .summary = "Kill a node during 200,000 orders, then retry and redrive a failing mail",
        .examples = "  flotilla demo\n  flotilla demo --keep\n  flotilla demo --file /var/log/syslog --rate "
                    "5000\n  flotilla demo --json "
                    "| tail -n 1",
        .run = run,
    },
    {0},
};
