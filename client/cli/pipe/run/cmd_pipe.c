/* `flotilla pipe` runs one instance of a pipe. Its stages take turns on one thread, because libjq 1.6 is not
 * thread-safe. */
#include "client/cli/base/objects.h"
#include "client/cli/pipe/dry_run.h"
#include "client/cli/pipe/run/aggregation.h"
#include "client/cli/pipe/run/prepare.h"
#include "client/cli/queues/session.h"
#include "client/cli/util/interrupt.h"

#include "proto/error.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>

enum { IDLE_MS = 50, JSON_INTERVAL_MS = 1000 };

struct runner {
    struct pipe_instance pipe;
    struct pipe_stage first;
    struct pipe_aggregation *second; /* NULL without an aggregate step. */
    bool exits_at_end, prints_json;
    uint64_t next_json_ns;
};

static void report(struct runner *r, bool is_final)
{
    struct pipe_instance *p = &r->pipe;
    const struct pipe_counters *c = &p->counters;
    size_t open = r->second != NULL ? pipe_aggregation_open_count(r->second) : 0;
    uint64_t aborts = r->first.aborts + (r->second != NULL ? r->second->stage.aborts : 0);
    if (r->prints_json) {
        cli_print_json(json_pack("{ss sI sI sI sI sI sI}", "pipe", p->plan->name, "read", (json_int_t)c->read,
                                 "written", (json_int_t)c->written, "filtered", (json_int_t)c->filtered,
                                 "dead", (json_int_t)c->dead, "open_aggregates", (json_int_t)open, "aborts",
                                 (json_int_t)aborts));
        fflush(stdout);
        r->next_json_ns = cli_now_ns() + JSON_INTERVAL_MS * NS_PER_MS;
        return;
    }
    char line[256];
    snprintf(line, sizeof(line),
             "read %" PRIu64 ", written %" PRIu64 ", filtered %" PRIu64 ", dead %" PRIu64
             ", open aggregates %zu, aborts %" PRIu64,
             c->read, c->written, c->filtered, c->dead, open, aborts);
    if (is_final) {
        cli_progress_end(&p->progress);
        puts(line);
    } else {
        cli_progress_print(&p->progress, "%s", line);
    }
}

static enum pipe_outcome transact(struct pipe_stage *stage)
{
    struct pipe_input input;
    if (!pipe_stage_begin(stage))
        return PIPE_FAILED;
    while (pipe_stage_next(stage, &input)) {
        stage->pipe->counters.read++;
        pipe_source_preview(&stage->source, stage->steps);
        pipe_stage_process(stage, &input.message, input.origin);
    }
    return pipe_stage_end(stage);
}

static bool is_at_end(struct runner *r)
{
    return pipe_source_is_at_end(&r->first.source) &&
           (r->second == NULL || pipe_aggregation_is_at_end(r->second));
}

static void wait_for_input(const struct runner *r)
{
    struct pollfd fds[] = {{.fd = r->first.source.fd, .events = POLLIN},
                           {.fd = r->second != NULL ? r->second->stage.source.fd : -1, .events = POLLIN}};
    poll(fds, CLI_COUNT(fds), IDLE_MS);
}

static void move_messages(struct runner *r)
{
    while (r->pipe.error.code == 0 && interrupt_count() == 0) {
        bool is_idle = transact(&r->first) == PIPE_IDLE;
        if (r->second != NULL && pipe_aggregation_transact(r->second) != PIPE_IDLE)
            is_idle = false;
        if (r->prints_json ? cli_now_ns() >= r->next_json_ns : cli_progress_is_due(&r->pipe.progress))
            report(r, false);
        if (is_idle && r->exits_at_end && is_at_end(r))
            break;
        if (is_idle)
            wait_for_input(r);
    }
    report(r, true);
}

static void run_stages(struct runner *r)
{
    struct pipe_instance *p = &r->pipe;
    interrupt_catch("the last transaction", INTERRUPT_RESTARTS_IO);
    pipe_stage_open(&r->first, p, p->plan->steps);
    if (p->plan->final_steps != NULL)
        r->second = pipe_aggregation_create(p);
    pipe_source_open(&r->first.source, p, p->plan->from, p->group, NULL, NULL);
    if (p->error.code == 0)
        move_messages(r);
    pipe_stage_close(&r->first);
    pipe_aggregation_destroy(r->second);
}

static void add_object(const struct pipe_endpoint *endpoint)
{
    cli_object_add(endpoint->kind == PIPE_TOPIC ? CLI_TOPIC : CLI_QUEUE, endpoint->name);
}

static int run_plan(const struct cli_command *self, struct cli_target *target, struct pipe_plan *plan,
                    bool exits_at_end)
{
    struct runner r = {.pipe = {.command = self, .plan = plan, .timeout_ms = (int)target->timeout_ms},
                       .exits_at_end = exits_at_end,
                       .prints_json = target->json};
    struct pipe_instance *p = &r.pipe;
    struct flotilla_options *options = pipe_options("isolation", "read-uncommitted", NULL);
    p->client = cli_connect(self, target, options);
    flotilla_options_destroy(options);
    if (p->client == NULL)
        return CLI_USAGE;
    pipe_prepare(p);
    if (p->error.code == 0)
        run_stages(&r);
    free(p->limits);
    flotilla_client_destroy(p->client);
    if (p->error.code == 0 || (p->error.code == ERR_INTERRUPTED && interrupt_count() > 0))
        return CLI_OK;

    add_object(&plan->from);
    for (size_t i = 0; i < plan->destination_count; i++)
        add_object(&plan->destinations[i]);
    return cli_failed(self, target, p->error.code, p->error.message);
}

/* Only a file that names schemas, or input in which values can be encoded, has a use for the cluster. */
static int try_plan(const struct cli_command *self, struct cli_session *s, struct pipe_plan *plan,
                    bool from_json)
{
    if (plan->names_schemas || from_json) {
        s->client = cli_connect(self, &s->target, NULL);
        if (s->client == NULL)
            return CLI_USAGE;
        int result = pipe_plan_bind(plan, s->client, session_timeout(s), &s->error);
        if (result != 0)
            return cli_end(self, s, result);
    }
    int status = pipe_dry_run(plan, stdin, from_json, s->target.json);
    cli_end(self, s, 0);
    return status;
}

static int run(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    struct cli_list files = {NULL, 0};
    bool dry_run = false, from_json = false, exits_at_end = false;
    struct cli_option options[] = {
        {"file", 'f', CLI_LIST, &files, "FILE", "the YAML file that describes the pipe; required", 0, 0},
        {"dry-run", 0, CLI_FLAG, &dry_run, NULL,
         "print what the lines of standard input become; only schemas need a cluster", 0, 0},
        {"from-json", 'J', CLI_FLAG, &from_json, NULL, "with --dry-run: read the output of `consume --json`",
         0, 0},
        {"exit-at-end", 'e', CLI_FLAG, &exits_at_end, NULL,
         "exit when no input is left; open aggregates stay stored", 0, 0},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 0, &s.rest_count, 0);
    const char *path = files.count == 1 ? files.items[0] : NULL;
    cli_list_free(&files);
    if (status != CLI_OK)
        return status;

    if (path == NULL || (from_json && !dry_run)) {
        cli_error(self, path == NULL ? "name one file with -f FILE" : "--from-json needs --dry-run");
        return CLI_USAGE;
    }
    struct pipe_plan *plan = pipe_plan_load(path);
    if (plan == NULL)
        return CLI_FAILED;
    status = dry_run ? try_plan(self, &s, plan, from_json) : run_plan(self, &s.target, plan, exits_at_end);
    pipe_plan_destroy(plan);
    return status;
}

const struct cli_command pipe_commands[] = {
    {
        .name = "pipe",
        .arguments = "",
        .summary = "Filter, transform, translate, split, route and aggregate messages",
        .examples = "  flotilla pipe -f split-orders.yaml\n"
                    "  flotilla pipe -f split-orders.yaml --dry-run < samples.jsonl\n"
                    "  flotilla pipe -f split-orders.yaml --exit-at-end --json",
        .run = run,
    },
    {0},
};
