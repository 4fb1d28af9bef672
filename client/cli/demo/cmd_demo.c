/* The command `flotilla demo`, which runs a drill on a local cluster and follows one order through it: the
 * group scales, the queue's worker fails that order, the node that leads it is killed, and the queue retries
 * it on the new leader. */
#include "client/cli/drill/report.h"
#include "client/cli/local/guard.h"
#include "client/cli/local/local.h"
#include "client/cli/queues/time_line.h"
#include "client/cli/util/operation.h"
#include "client/cli/util/screen.h"
#include "proto/util/memory.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define TOPIC "order.created"
#define GROUP "inventory"
#define QUEUE "email"

enum {
    NODES = 3,
    PARTITIONS = 6,
    TICK_MS = 50,
    RESTART_AFTER_MS = 2000,
    STATUS_TIMEOUT_MS = 250,
    TIMEOUT_MS = 20000,
    PAUSE_MIN_MS = 5,
    PREVIEW_SIZE = 39,
    SECONDS_MIN = 4, /* Leaves time to watch the story even with few orders. */
};

/* The step of the story that comes next. */
enum step { STEP_SCALE, STEP_SCALED, STEP_KILL, STEP_RETRY, STEP_RESTART, STEP_VERIFY };

struct demo {
    const struct cli_command *command;
    bool json, keep;
    struct local_cluster cluster;
    struct guard guard;
    struct flotilla_client *client;
    char bootstrap[256], order[32];
    struct drill *drill;
    struct drill_meter meter;
    struct screen screen;
    enum step step;
    unsigned victim; /* The killed node, or 0. */
    int64_t killed_ms;
    unsigned leads[NODES + 1]; /* The partitions that each node leads. Index 0 counts those without one. */
    unsigned order_leader;
};

/* Adds a line to the story, above the part that is redrawn. */
__attribute__((format(printf, 2, 3))) static void tell(struct demo *d, const char *format, ...)
{
    va_list arguments;
    if (d->json)
        return;
    screen_erase(&d->screen);
    va_start(arguments, format);
    vprintf(format, arguments);
    va_end(arguments);
    putchar('\n');
    fflush(stdout);
}

static bool cluster_failed(struct demo *d)
{
    screen_erase(&d->screen);
    cli_error(d->command, "%s", d->cluster.error);
    return false;
}

static void refresh_leaders(struct demo *d)
{
    const struct flotilla_topics *list = NULL;
    if (flotilla_topic_list(d->client, STATUS_TIMEOUT_MS, &list, NULL, 0) != 0)
        return;
    memset(d->leads, 0, sizeof(d->leads));
    for (size_t i = 0; i < list->count; i++) {
        const struct flotilla_topic_info *t = list->topics[i];
        for (size_t p = 0; strcmp(t->name, TOPIC) == 0 && p < t->partition_count; p++) {
            const unsigned leader = t->partitions[p]->leader_id <= NODES ? t->partitions[p]->leader_id : 0;
            d->leads[leader]++;
            if (p == d->drill->plan.traced % PARTITIONS)
                d->order_leader = leader;
        }
    }
    flotilla_result_free(list);
}

static void draw(struct demo *d)
{
    FILE *out = screen_begin(&d->screen);
    fputs("\n", out);
    for (unsigned id = 1; id <= NODES; id++) {
        const bool is_down = local_node_state(&d->cluster, id, NULL) == LOCAL_DOWN;
        fprintf(out, "  %snode %u ", cli_colour(stdout, is_down ? CLI_RED : CLI_GREEN), id);
        fprintf(out, is_down ? "is dead " : "leads %u ", d->leads[id]);
        fprintf(out, "%s ", cli_colour(stdout, CLI_PLAIN));
    }
    fputs("\n\n", out);
    drill_meter_update(&d->meter, d->drill);
    drill_print_flows(out, d->drill, &d->meter);
    screen_show(&d->screen);
}

/* ---- the story ---- */

/* Returns the length of the pause of the writes that the kill has caused, or -1 if there was none. */
static int64_t failover_ms(const struct demo *d)
{
    int64_t longest_ms = -1;
    pthread_mutex_lock(&d->drill->lock);
    const struct pauses *pauses = &d->drill->pauses;
    for (const struct pause *p = pauses->items; d->victim != 0 && p < pauses->items + pauses->count; p++)
        if (p->flow == FLOW_WRITES && p->end_ms >= d->killed_ms && p->start_ms <= d->killed_ms + TICK_MS &&
            p->length_ms > longest_ms)
            longest_ms = p->length_ms;
    pthread_mutex_unlock(&d->drill->lock);
    return longest_ms;
}

static bool kill_leader(struct demo *d)
{
    d->victim = d->order_leader;
    d->killed_ms = drill_now_ms(d->drill);
    if (!local_signal(&d->cluster, d->victim, SIGKILL))
        return cluster_failed(d);
    tell(d, "3. Its worker fails %s, and then node %u, which leads it, gets %skill -9%s.", d->order,
         d->victim, cli_colour(stdout, CLI_RED), cli_colour(stdout, CLI_PLAIN));
    return true;
}

static void tell_retry(struct demo *d)
{
    char pause[64] = "";
    const int64_t pause_ms = failover_ms(d);
    if (pause_ms >= 0)
        snprintf(pause, sizeof(pause), " Writes paused for %" PRId64 " ms.", pause_ms);
    tell(d, "4. Node %u takes over, and the queue retries it.%s", d->order_leader, pause);
}

static bool restart_victim(struct demo *d)
{
    if (!local_wait_down(&d->cluster, d->victim, TIMEOUT_MS) || !local_start_node(&d->cluster, d->victim))
        return cluster_failed(d);
    tell(d, "5. Node %u restarts. Every order is read back and checked.", d->victim);
    return true;
}

static bool step_is_due(const struct demo *d)
{
    struct drill *drill = d->drill;
    pthread_mutex_lock(&drill->lock);
    const uint64_t sent = drill->sent;
    pthread_mutex_unlock(&drill->lock);
    switch (d->step) {
    case STEP_SCALE:
        return sent >= drill->plan.count / 8;
    case STEP_SCALED:
        return drill->members == DRILL_MEMBERS_MAX;
    case STEP_KILL:
        return drill->traced_deliveries > 0 && d->order_leader != 0;
    case STEP_RETRY:
        return drill->traced_deliveries > 1 && d->order_leader != 0 && d->order_leader != d->victim;
    case STEP_RESTART:
        return drill_now_ms(drill) - d->killed_ms >= RESTART_AFTER_MS || drill->phase > DRILL_LOADING;
    case STEP_VERIFY:
        break;
    }
    return false;
}

/* Returns false after printing an error. */
static bool take_step(struct demo *d)
{
    switch (d->step++) {
    case STEP_SCALE:
        d->drill->members_wanted = DRILL_MEMBERS_MAX;
        break;
    case STEP_SCALED:
        tell(d, "2. The group " GROUP " scales to %d members. The queue " QUEUE " reads them too.",
             DRILL_MEMBERS_MAX);
        break;
    case STEP_KILL:
        return kill_leader(d);
    case STEP_RETRY:
        tell_retry(d);
        break;
    case STEP_RESTART:
        return restart_victim(d);
    case STEP_VERIFY:
        break;
    }
    return true;
}

/* Returns false after printing an error. */
static bool run_story(struct demo *d)
{
    struct drill *drill = d->drill;
    /* On a slow machine, the story can outlast the verification. */
    while (!drill_is_over(drill) ||
           (d->step < STEP_VERIFY && drill_now_ms(drill) - drill->progress_ms < TIMEOUT_MS)) {
        cli_sleep_ms(TICK_MS);
        refresh_leaders(d);
        if (step_is_due(d) && !take_step(d))
            return false;
        if (!d->json && screen_is_available())
            draw(d);
    }
    screen_erase(&d->screen);
    return true;
}

/* ---- the result ---- */

/* Removes what would make the lines of the trace wider than 80 columns. */
static void abbreviate(json_t *message)
{
    const char *value = cli_member_text(message, "value");
    json_t *event;
    size_t i;
    json_object_del(message, "event");
    if (strlen(value) > PREVIEW_SIZE) {
        int size = PREVIEW_SIZE - 3;
        while ((value[size] & 0xc0) == 0x80)
            size--;
        json_object_set_new(message, "value", json_sprintf("%.*s...", size, value));
    }
    json_array_foreach(cli_member(json_array_get(cli_member(message, "queues"), 0), "events"), i, event)
        json_object_del(event, "address");
}

static void print_result(const struct demo *d, json_t *trace)
{
    const struct checker_result r = checker_check(&d->drill->checker);
    char counts[2][32];
    if (trace != NULL) {
        printf("\n%s$ flotilla trace %s%s\n", cli_colour(stdout, CLI_CYAN), d->order,
               cli_colour(stdout, CLI_PLAIN));
        abbreviate(json_array_get(cli_member(trace, "messages"), 0));
        time_line_print(cli_member(trace, "messages"));
    }
    putchar('\n');
    if (drill_verdict(d->drill) == CLI_OK)
        printf("%s acknowledged, %" PRIu64 " lost, %" PRIu64 " duplicated, %" PRIu64
               " reordered, %s delivered again\n",
               cli_count(counts[0], sizeof(counts[0]), d->drill->checker.acknowledged), r.lost, r.duplicated,
               r.reordered,
               cli_count(counts[1], sizeof(counts[1]),
                         r.redelivered[READER_GROUP] + r.redelivered[READER_QUEUE]));
    else
        drill_print_counts(d->drill);
    drill_print_verdict(d->drill);
}

static void print_json(const struct demo *d, json_t *trace)
{
    json_t *root = drill_json(d->drill);
    if (d->victim != 0)
        json_object_set_new(root, "killed_node", json_integer(d->victim));
    if (failover_ms(d) >= 0)
        json_object_set_new(root, "failover_ms", json_integer(failover_ms(d)));
    if (trace != NULL)
        json_object_set(root, "trace", trace);
    cli_print_json(root);
}

/* Returns the exit status. */
static int report(struct demo *d)
{
    struct error error;
    json_t *trace = NULL;
    int failure = cli_client_call(d->client, "getTrace", json_pack("{ss}", "id", d->order), false, TIMEOUT_MS,
                                  &trace, &error);
    d->json ? print_json(d, trace) : print_result(d, trace);
    json_decref(trace);
    fflush(stdout);
    int status = drill_verdict(d->drill);
    if (status != CLI_OK)
        return status;
    if (failure != 0)
        cli_error(d->command, "cannot trace %s: %s", d->order, error.message);
    else if (d->step < STEP_VERIFY || d->drill->checker.failed > 0)
        cli_error(d->command, "the cluster did not complete every step; run it with --keep to see the logs");
    else
        return CLI_OK;
    return CLI_FAILED;
}

/* ---- the cluster ---- */

/* Returns the exit status. */
static int run_demo(struct demo *d, struct drill_plan *plan)
{
    struct error error;
    char count[32];
    bool has_topic;
    tell(d, "%sOne order survives a failing worker and a crash, on %d local nodes%s",
         cli_colour(stdout, CLI_BOLD), NODES, cli_colour(stdout, CLI_PLAIN));
    if (!(d->keep ? local_scratch_kept : local_scratch)(&d->cluster, NODES)) {
        cluster_failed(d);
        return CLI_FAILED;
    }
    local_bootstrap(&d->cluster, d->bootstrap, sizeof(d->bootstrap));
    d->drill = drill_create(plan);
    int status = CLI_FAILED;
    if (flotilla_client_create(&d->client, d->bootstrap, NULL, LIBRARY_ERROR(&error)) != 0 ||
        drill_define(d->drill, d->client, &has_topic, &error) != 0 || drill_start(d->drill, &error) != 0) {
        cli_error(d->command, "%s", error.message);
    } else {
        tell(d, "1. %s orders go to the topic " TOPIC ", which has %d partitions.",
             cli_count(count, sizeof(count), plan->count), PARTITIONS);
        if (run_story(d)) {
            drill_stop(d->drill);
            status = report(d);
        }
    }
    drill_destroy(d->drill);
    flotilla_client_destroy(d->client);
    return status;
}

static void destroy_cluster(void *data)
{
    struct demo *d = data;
    if (!d->keep && d->cluster.directory[0] != 0)
        local_destroy(&d->cluster);
}

/* A failed demo gets no traffic, so that its cluster can be examined. Returns the exit status. */
static int leave_running(struct demo *d, int status)
{
    FILE *out = d->json ? stderr : stdout;
    char url[64];
    pid_t traffic = 0;
    if (!local_console_url(&d->cluster, url, sizeof(url)))
        return status;
    if (!local_start_console(&d->cluster) ||
        (status == CLI_OK && !local_start_traffic(&d->cluster, &traffic))) {
        cluster_failed(d);
        status = status == CLI_OK ? CLI_FAILED : status;
    }
    local_console_url(&d->cluster, url, sizeof(url));
    fprintf(out, "\nThe cluster is still running.\n  Console:  %s\n", url);
    if (traffic != 0)
        fprintf(out, "  Traffic:  a small shop (process %d), until the cluster stops\n", (int)traffic);
    fprintf(out, "  Use it:   eval \"$(%s local env --dir %s)\"\n", program_invocation_name,
            d->cluster.directory);
    if (d->keep)
        fprintf(out, "  Stop it:  %s local destroy --dir %s\n", program_invocation_name,
                d->cluster.directory);
    return status;
}

/* Returns false at the end of the input, or for an answer that starts with n. */
static bool ask(const char *prompt)
{
    char answer[256];
    fputs(prompt, stdout);
    fflush(stdout);
    if (fgets(answer, sizeof(answer), stdin) != NULL)
        return answer[0] != 'n' && answer[0] != 'N';
    putchar('\n');
    return false;
}

/* Names the next command, and in a terminal offers the console. Returns the exit status. */
static int offer_more(struct demo *d)
{
    printf("Next: %s local start   # then break it during `flotilla drill`\n", program_invocation_name);
    if (!cli_is_terminal(stdout) || tcgetpgrp(STDIN_FILENO) != getpgrp() ||
        !ask("Keep this cluster running, and watch it in the console? [Y/n] "))
        return CLI_OK;
    int status = leave_running(d, CLI_OK);
    if (status == CLI_OK)
        ask("  Stop it:  press Enter ");
    return status;
}

static int run_guarded(struct demo *d, struct drill_plan *plan)
{
    if (!guard_start(&d->guard, destroy_cluster, d)) {
        cli_error(d->command, "cannot start threads");
        return CLI_FAILED;
    }
    int status = run_demo(d, plan);
    const bool has_crashed = !local_check_none_lost(&d->cluster);
    if (has_crashed) {
        cluster_failed(d);
        status = CLI_FAILED;
    } else if (status == CLI_OK && !d->keep && !d->json) {
        status = offer_more(d);
    }
    guard_stop(&d->guard);
    if (d->keep)
        return leave_running(d, status);
    if (has_crashed)
        local_stop(&d->cluster, true, TIMEOUT_MS); /* The logs are kept. */
    else
        destroy_cluster(d);
    return status;
}

static int run_plan(struct demo *d, struct workload_source source, uint64_t count, uint64_t rate)
{
    const uint64_t max_rate = 1 + count / SECONDS_MIN;
    struct drill_plan plan = {.bootstrap = d->bootstrap,
                              .topic = TOPIC,
                              .group = GROUP,
                              .queue = QUEUE,
                              .acks = "all",
                              .partitions = PARTITIONS,
                              .count = count,
                              .rate = rate < max_rate ? rate : max_rate,
                              .source = source,
                              .pause_min_ms = PAUSE_MIN_MS,
                              .timeout_ms = TIMEOUT_MS,
                              .traced_id = d->order,
                              .traced_failure = "mail server is busy",
                              .traced = count * 2 / 5};
    snprintf(d->order, sizeof(d->order), "order-%" PRIu64, plan.traced);
    return run_guarded(d, &plan);
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct demo *d = memory_zalloc(sizeof(*d));
    struct workload_file file = {0};
    struct error error;
    const char *path = NULL;
    int64_t orders = 200000, rate = 12500;
    struct cli_option options[] = {
        {"file", 'f', CLI_TEXT, &path, "FILE", "send this file line by line instead of orders", 0, 0},
        {"count", 'n', CLI_NUMBER, &orders, "N", "number of orders", 100, 100000000},
        {"rate", 0, CLI_NUMBER, &rate, "N", "maximum messages per second", 1, 10000000},
        {"keep", 'k', CLI_FLAG, &d->keep, NULL, "leave the cluster running, with traffic to watch", 0, 0},
        {"json", 0, CLI_FLAG, &d->json, NULL, "print only the result, as one line of JSON", 0, 0},
    };
    char **rest = NULL;
    int count = 0;
    d->command = self;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status == CLI_OK && path == NULL) {
        status = run_plan(d, workload_orders, (uint64_t)orders, (uint64_t)rate);
    } else if (status == CLI_OK && workload_file_load(&file, path, &error)) {
        status = run_plan(d, workload_file_source(&file), file.lines, (uint64_t)rate);
    } else if (status == CLI_OK) {
        cli_error(self, "%s", error_describe(&error));
        status = CLI_FAILED;
    }
    workload_file_close(&file);
    free(d);
    return status;
}

const struct cli_command demo_commands[] = {
    {
        .name = "demo",
        .arguments = "",
        .summary = "Follow one of 200,000 orders through a retry and the crash of a node",
        .examples = "  flotilla demo\n"
                    "  flotilla demo --keep\n"
                    "  flotilla demo --file /var/log/syslog --rate 5000\n"
                    "  flotilla demo --json",
        .run = run,
    },
    {0},
};
