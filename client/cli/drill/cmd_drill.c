/* The command `flotilla drill`, which verifies a cluster while an operator breaks it. */
#include "client/cli/drill/report.h"
#include "client/cli/util/connect.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/screen.h"

#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

enum {
    TICK_MS = 100,
    CHECK_TIMEOUT_MS = 2000,
    PLAIN_EVERY_MS = 10000,
    SCALE_EVERY_MS = 3000,
    LIVE_PAUSES = 8,
    FINAL_PAUSES = 20,
    PREFIX_MAX = 200,
    NAME_SIZE = 256,
    PARTITION_BYTES_MIN = 256 << 10, /* Four segments of the smallest size. */
};

struct command {
    const struct cli_command *self;
    struct cli_target target;
    int64_t duration_ms; /* 0 means until an interrupt. */
    char topic[NAME_SIZE], group[NAME_SIZE], queue[NAME_SIZE];
    struct flotilla_client *client;
    struct drill *drill;
    struct drill_meter meter;
    struct screen screen;
};

static void draw(struct command *c, int64_t elapsed_ms)
{
    FILE *out = screen_begin(&c->screen);
    fprintf(out, "\n%" PRId64 " s", elapsed_ms / 1000);
    if (c->drill->phase > DRILL_LOADING)
        fputs(": reading the records back", out);
    else if (c->duration_ms > 0)
        fprintf(out, " of %" PRId64 " s", c->duration_ms / 1000);
    fputs("\n", out);
    drill_print_flows(out, c->drill, &c->meter);
    fputs("\n", out);
    drill_print_pauses(out, c->drill, LIVE_PAUSES, true);
    screen_show(&c->screen);
}

static void print_line(const struct command *c, int64_t elapsed_ms)
{
    const struct drill_meter *m = &c->meter;
    char counts[FLOWS + 1][32];
    pthread_mutex_lock(&c->drill->lock);
    const uint64_t pauses = c->drill->pauses.count + c->drill->pauses.omitted;
    pthread_mutex_unlock(&c->drill->lock);
    printf("%4" PRId64 " s  acknowledged %s (%s/s), group %s, queue %s, pauses %" PRIu64, elapsed_ms / 1000,
           cli_count(counts[0], sizeof(counts[0]), m->count[FLOW_WRITES]),
           cli_count(counts[1], sizeof(counts[1]), m->rate[FLOW_WRITES]),
           cli_count(counts[2], sizeof(counts[2]), m->count[FLOW_GROUP]),
           cli_count(counts[3], sizeof(counts[3]), m->count[FLOW_QUEUE]), pauses);
    if (m->waiting_ms[FLOW_WRITES] >= 1000)
        printf("; writes have been paused for %" PRId64 " s", m->waiting_ms[FLOW_WRITES] / 1000);
    putchar('\n');
    fflush(stdout);
}

/* The deletion of the topic stops the queue's worker with an error, and can look like a loss. */
static void check_topic(struct command *c, bool is_suspect)
{
    struct error ignored;
    pthread_mutex_lock(&c->drill->lock);
    is_suspect |= c->drill->error.code != 0;
    pthread_mutex_unlock(&c->drill->lock);
    if (is_suspect)
        (void)drill_check_topic(c->drill, c->client, CHECK_TIMEOUT_MS, &ignored);
}

/* Runs the load until its end, and waits for the verification. */
static void watch(struct command *c)
{
    static const unsigned members[] = {1, 2, 3, 2};
    struct drill *d = c->drill;
    const int64_t started_ms = drill_now_ms(d);
    for (int64_t line_ms = PLAIN_EVERY_MS; !drill_is_over(d); cli_sleep_ms(TICK_MS)) {
        const int64_t elapsed_ms = drill_now_ms(d) - started_ms;
        if (interrupt_count() > 0 || ferror(stdout) || (c->duration_ms > 0 && elapsed_ms >= c->duration_ms))
            drill_end_load(d);
        check_topic(c, false);
        if (d->phase == DRILL_LOADING)
            d->members_wanted = members[(size_t)(elapsed_ms / SCALE_EVERY_MS) % CLI_COUNT(members)];
        drill_meter_update(&c->meter, d);
        if (c->target.json)
            continue;
        if (interrupt_count() > 0) {
            screen_erase(&c->screen); /* The notice of the interrupt would displace the frame. */
        } else if (screen_is_available()) {
            draw(c, elapsed_ms);
        } else if (elapsed_ms >= line_ms) {
            print_line(c, elapsed_ms);
            line_ms = elapsed_ms - elapsed_ms % PLAIN_EVERY_MS + PLAIN_EVERY_MS;
        }
    }
    screen_erase(&c->screen);
}

/* Returns the exit status. */
static int verify(struct command *c)
{
    struct drill *d = c->drill;
    FILE *out = c->target.json ? stderr : stdout;
    cli_line(out, "Sending %" PRIu64 " records/s with acks=%s to the temporary topic %s.", d->plan.rate,
             d->plan.acks, c->topic);
    cli_line(out, "Break the cluster now. Ctrl-C ends the load, verifies it and cleans up.");
    fflush(out);
    watch(c);
    drill_stop(d);
    check_topic(c, drill_verdict(d) != CLI_OK);
    if (d->error.code != 0 && d->checker.acknowledged == 0)
        return cli_failed(c->self, &c->target, d->error.code, d->error.message);
    if (c->target.json) {
        cli_print_json(drill_json(d));
    } else {
        putchar('\n');
        drill_print_pauses(stdout, d, FINAL_PAUSES, false);
        putchar('\n');
        drill_print_counts(d);
        putchar('\n');
        drill_print_verdict(d);
    }
    fflush(stdout);
    return drill_verdict(d);
}

static void clean_up(const struct command *c)
{
    struct error error;
    if (drill_undefine(c->drill, c->client, &error) == 0)
        return;
    cli_error(c->self, "cannot clean up: %s. Delete what is left with:", error.message);
    if (!c->drill->checker.is_topic_deleted)
        cli_line(stderr, "  flotilla topic delete %s --discard-messages", c->topic);
    cli_line(stderr, "  flotilla group delete %s", c->group);
}

/* A lost terminal can send several hangups, and none of them may cut the cleanup short. */
static void on_hangup(int signal)
{
    (void)signal;
    if (interrupt_count() == 0)
        interrupt_note();
}

/* Returns the exit status. */
static int run_plan(struct command *c, struct drill_plan *plan)
{
    plan->bootstrap = cli_bootstrap(&c->target);
    plan->profile = &c->target.profile;
    /* Until the cluster has responded, there is nothing to clean up, so a signal ends the process. */
    struct error error;
    const struct flotilla_topics *topics = NULL;
    int status = flotilla_topic_list(c->client, plan->timeout_ms, &topics, LIBRARY_ERROR(&error));
    flotilla_result_free(topics);
    if (status != 0)
        return cli_failed(c->self, &c->target, status, error.message);
    interrupt_catch("the verification and the cleanup", INTERRUPT_RESTARTS_IO);
    struct sigaction hangup;
    if (sigaction(SIGHUP, NULL, &hangup) == 0 && hangup.sa_handler != SIG_IGN) /* nohup ignores it. */
        sigaction(SIGHUP, &(struct sigaction){.sa_handler = on_hangup, .sa_flags = SA_RESTART}, NULL);

    bool has_topic;
    c->drill = drill_create(plan);
    status = drill_define(c->drill, c->client, &has_topic, &error);
    if (status == 0)
        status = drill_start(c->drill, &error);
    status = status == 0 ? verify(c) : cli_failed(c->self, &c->target, status, error.message);
    drill_stop(c->drill);
    if (has_topic)
        clean_up(c);
    drill_destroy(c->drill);
    return status;
}

static const char *find_mistake(const struct drill_plan *plan, const char *prefix)
{
    if (strcmp(plan->acks, "all") != 0 && strcmp(plan->acks, "1") != 0)
        return "--acks must be all or 1, because a drill verifies acknowledgements";
    if (strlen(prefix) > PREFIX_MAX)
        return "--prefix is too long; use at most 200 characters";
    if (plan->retention_bytes / plan->partitions < PARTITION_BYTES_MIN)
        return "--max-disk must be at least 256KiB for each partition";
    return NULL;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct command c = {.self = self, .target = {.timeout_ms = 30000}};
    const char *acks = "all", *prefix = "drill.";
    int64_t rate = 1000, partitions = 6, max_disk = 256 << 20, pause_min_ms = 20;
    struct cli_option options[] = {
        {"duration", 'd', CLI_DURATION, &c.duration_ms, "TIME", "end the load after this time, not at Ctrl-C",
         100, INT64_C(365) * 86400000},
        {"acks", 'a', CLI_TEXT, &acks, "all|1", "wait for a majority of replicas, or only the leader", 0, 0},
        {"rate", 0, CLI_NUMBER, &rate, "N", "records per second", 1, 1000000},
        {"partitions", 'p', CLI_NUMBER, &partitions, "N", "partitions of the temporary topic", 1,
         CHECKER_PARTITIONS_MAX},
        {"prefix", 0, CLI_TEXT, &prefix, "TEXT", "start of the names of the topic, queue and group", 0, 0},
        {"max-disk", 0, CLI_SIZE, &max_disk, "SIZE", "retention of the topic, for each replica",
         PARTITION_BYTES_MIN, INT64_C(4) << 30},
        {"min-pause", 0, CLI_DURATION, &pause_min_ms, "TIME", "shortest wait to report as a pause", 1,
         3600000},
        CLI_TARGET_OPTIONS(c.target),
    };
    char **rest = NULL;
    int count = 0;
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &rest, 0, &count, 0);
    if (status != CLI_OK)
        return status;

    struct drill_plan plan = {.topic = c.topic,
                              .group = c.group,
                              .queue = c.queue,
                              .acks = acks,
                              .partitions = (unsigned)partitions,
                              .count = UINT64_MAX,
                              .rate = (uint64_t)rate,
                              .source = workload_orders,
                              .retention_bytes = (uint64_t)max_disk,
                              .pause_min_ms = pause_min_ms,
                              .timeout_ms = (int)c.target.timeout_ms};
    const char *mistake = find_mistake(&plan, prefix);
    if (mistake != NULL) {
        cli_error(self, "%s", mistake);
        return CLI_USAGE;
    }
    const uint32_t id = (uint32_t)(cli_now_ns() ^ (uint64_t)getpid() << 16);
    snprintf(c.topic, NAME_SIZE, "%s%08" PRIx32, prefix, id);
    snprintf(c.group, NAME_SIZE, "%s%08" PRIx32 ".group", prefix, id);
    snprintf(c.queue, NAME_SIZE, "%s%08" PRIx32 ".queue", prefix, id);
    c.client = cli_connect(self, &c.target, NULL);
    if (c.client == NULL)
        return CLI_USAGE;
    status = run_plan(&c, &plan);
    flotilla_client_destroy(c.client);
    return status;
}

const struct cli_command drill_commands[] = {
    {
        .name = "drill",
        .arguments = "",
        .summary = "Verify that a cluster loses nothing while you break it",
        .examples = "  flotilla drill                   # kill a node meanwhile, then press Ctrl-C\n"
                    "  flotilla drill --acks 1          # see what a weaker mode loses\n"
                    "  flotilla drill -d 10m --json     # exits with 4 after a loss, 3 if unverified",
        .run = run,
        .common = "duration acks rate partitions prefix bootstrap json",
    },
    {0},
};
