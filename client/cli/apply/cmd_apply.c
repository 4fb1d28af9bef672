/* The commands `flotilla export` and `flotilla apply`. The node plans and executes (node/api/definitions/).
 */
#include "client/cli/apply/apply.h"
#include "client/cli/apply/load.h"
#include "client/cli/queues/session.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/usage/removals.h"
#include "client/cli/util/operation.h"
#include "node/api/problem.h"
#include "proto/error.h"
#include "proto/queue/settings.h"
#include "proto/util/memory.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

enum {
    PAUSE_AFTER_MS = 2000,
    TIMEOUT_FACTOR = 3, /* One call plans and then runs steps, each of which may take the whole timeout. */
    TITLE_SIZE = 2048,
};

static void print_warnings(const json_t *result, json_t *printed)
{
    const json_t *warning;
    for (size_t i = 0; (warning = json_array_get(cli_member(result, "warnings"), i)) != NULL; i++) {
        if (json_object_get(printed, cli_member_text(warning, "")) == NULL)
            cli_line(stderr, "warning: %s", cli_member_text(warning, ""));
        json_object_set_new(printed, cli_member_text(warning, ""), json_true());
    }
}

/* ---- export ---- */

static int export_all(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool has_users = false, for_rabbitmq = false, is_partial = false;
    struct cli_option options[] = {
        {"users", 0, CLI_FLAG, &has_users, NULL, "also list the users, without their passwords", 0, 0},
        {"rabbitmq", 0, CLI_FLAG, &for_rabbitmq, NULL, "print RabbitMQ's definitions.json, without passwords",
         0, 0},
        {"partial", 0, CLI_FLAG, &is_partial, NULL, "succeed even if the export omits something", 0, 0},
        CLI_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status != CLI_OK)
        return status;

    json_t *result;
    status = cli_end(self, &s,
                     cli_call(&s, "exportDefinitions",
                              json_pack("{sb sb sb sb}", "json", s.target.json, "users", has_users,
                                        "rabbitmq", for_rabbitmq, "partial", true),
                              &result));
    if (status != CLI_OK)
        return status;

    print_warnings(result, NULL);
    if (!is_partial && !cli_member_is_true(result, "complete")) {
        cli_error(self,
                  "the export would be incomplete; remove the causes of the warnings, or add --partial");
        json_decref(result);
        return CLI_FAILED;
    }
    s.target.json |= for_rabbitmq;
    if (s.target.json)
        cli_print_json(json_loads(cli_member_text(result, "document"), 0, NULL));
    bool has_failed = !s.target.json &&
                      (fputs(cli_member_text(result, "document"), stdout) < 0 || fflush(stdout) != 0) &&
                      errno != EPIPE;
    if (has_failed)
        cli_error(self, "cannot write to standard output: %s", strerror(errno));
    json_decref(result);
    return has_failed ? CLI_FAILED : CLI_OK;
}

/* ---- printing a plan ---- */

struct run {
    const struct cli_command *command;
    struct cli_session s;
    bool dry_run, prunes, deletes_data, has_optional_access, yes;
    const char *vhost;
    struct mistakes mistakes;
    json_t *arguments, *plan, *warnings;
    json_t *failed_step;
    int64_t done;
};

static bool has(const json_t *step, const char *member, const char *text)
{
    return strcmp(cli_member_text(step, member), text) == 0;
}

static const char *shown_vhost(const json_t *step)
{
    return has(step, "kind", "vhost") || has(step, "vhost", "/") ? "" : cli_member_text(step, "vhost");
}

static const char *title_of(const json_t *step, char out[TITLE_SIZE])
{
    snprintf(out, TITLE_SIZE, shown_vhost(step)[0] != 0 ? "%s \"%s\" in vhost \"%s\"" : "%s \"%s\"%s",
             cli_member_text(step, "kind"), cli_member_text(step, "name"), shown_vhost(step));
    return out;
}

static const char *shown(const json_t *change, const char *member)
{
    return cli_member(change, member) == NULL ? "(default)"
           : has(change, member, "")          ? "\"\""
                                              : cli_member_text(change, member);
}

/* Adds one row for each change, and at least one. */
static void add_rows(struct cli_table *table, const json_t *step)
{
    const json_t *changes = cli_member(step, "changes");
    for (size_t i = 0; i == 0 || i < json_array_size(changes); i++) {
        const json_t *c = json_array_get(changes, i), *named = i == 0 ? step : NULL;
        cli_table_cell(table, "%s", cli_member_text(named, "action"));
        cli_table_cell(table, "%s", cli_member_text(named, "kind"));
        cli_table_cell(table, "%s", shown_vhost(named));
        cli_table_cell(table, "%s", cli_member_text(named, "name"));
        if (c == NULL)
            cli_table_cell(table, "%s%s", cli_member_text(step, "reason"), cli_member_text(step, "contents"));
        else if (has(step, "action", "create"))
            cli_table_cell(table, "%s: %s", cli_member_text(c, "setting"), shown(c, "new"));
        else
            cli_table_cell(table, "%s: %s -> %s", cli_member_text(c, "setting"), shown(c, "old"),
                           shown(c, "new"));
    }
}

static void print_steps(const json_t *plan)
{
    static const char *const headings[] = {"ACTION", "KIND", "VHOST", "NAME", "DETAILS"};
    const json_t *steps = cli_member(plan, "steps");
    if (json_array_size(steps) == 0)
        return;
    struct cli_table *table = cli_table_create(headings, NULL, CLI_COUNT(headings));
    for (size_t i = 0; i < json_array_size(steps); i++)
        add_rows(table, json_array_get(steps, i));
    cli_table_print(table, stdout);
    cli_table_destroy(table);
    if (cli_member_integer(plan, "omitted_steps") > 0)
        printf("and %" PRId64 " more to create\n", cli_member_integer(plan, "omitted_steps"));
    putchar('\n');
    fflush(stdout);
}

static void print_summary(const struct run *r)
{
    printf(r->dry_run ? "dry run: %" PRId64 " to create, %" PRId64 " to change, %" PRId64 " unchanged"
                      : "%" PRId64 " created, %" PRId64 " changed, %" PRId64 " unchanged",
           cli_member_integer(r->plan, "create"), cli_member_integer(r->plan, "change"),
           cli_member_integer(r->plan, "unchanged"));
    if (r->prunes)
        printf(r->dry_run ? ", %" PRId64 " to delete, %" PRId64 " to keep"
                          : ", %" PRId64 " deleted, %" PRId64 " kept",
               cli_member_integer(r->plan, "delete"), cli_member_integer(r->plan, "keep"));
    putchar('\n');
}

static void print_json(const struct run *r)
{
    json_t *root = json_pack("{sb}", "dry_run", r->dry_run);
    json_object_update(root, r->plan);
    json_object_set_new(root, "done", json_integer(r->done));
    json_object_set_new(root, "remaining", json_integer(cli_member_integer(r->plan, "remaining") - r->done));
    if (r->failed_step != NULL)
        json_object_set(root, "failed_step", r->failed_step);
    cli_print_json(root);
}

/* ---- apply ---- */

static int reject_file(const struct run *r)
{
    size_t count = r->mistakes.count;
    if (count > MISTAKES_REPORTED_MAX)
        cli_error(r->command, "more than %d mistakes; nothing was changed", MISTAKES_REPORTED_MAX);
    else
        cli_error(r->command, "%zu mistake%s; nothing was changed", count, plural(count));
    return CLI_FAILED;
}

/* Reads and checks the file. Returns a status. */
static int load(struct run *r, const char *path)
{
    bool is_stdin = strcmp(path, "-") == 0;
    FILE *in = is_stdin ? stdin : fopen(path, "r");
    if (in == NULL) {
        cli_error(r->command, "cannot open %s: %s; `flotilla export` prints a file to start from", path,
                  strerror(errno));
        return CLI_FAILED;
    }
    r->mistakes = cli_mistakes(r->command, is_stdin ? "stdin" : path);
    r->arguments = apply_load(in, r->vhost, &r->mistakes);
    if (!is_stdin)
        fclose(in);
    json_object_set_new(r->arguments, "prune", json_boolean(r->prunes));
    json_object_set_new(r->arguments, "optional_access", json_boolean(r->has_optional_access));
    return r->arguments == NULL ? reject_file(r) : CLI_OK;
}

static int call(struct run *r, const char *operation, json_t **result)
{
    int rc = cli_client_call(r->s.client, operation, json_incref(r->arguments), false,
                             TIMEOUT_FACTOR * session_timeout(&r->s), result, &r->s.error);
    if (r->warnings != NULL)
        print_warnings(*result, r->warnings);
    return rc;
}

/* Returns CLI_OK if the plan's deletions may be executed, or an exit status. */
static int confirm_deletions(struct run *r)
{
    size_t count = (size_t)cli_member_integer(r->plan, "delete"), with_contents = 0;
    const json_t *step;
    for (size_t i = 0; !r->deletes_data && (step = json_array_get(cli_member(r->plan, "steps"), i)) != NULL;
         i++) {
        char title[TITLE_SIZE];
        if (cli_member(step, "contents") != NULL && with_contents++ < MISTAKES_REPORTED_MAX)
            cli_line(stderr, "warning: %s %s; pruning it needs --delete-data", title_of(step, title),
                     cli_member_text(step, "contents"));
    }
    if (r->dry_run || count == 0)
        return CLI_OK;
    if (with_contents == 0)
        return deletion_confirm(r->command, &r->s.target, r->yes, "%zu definition%s", count, plural(count));
    cli_error(r->command, "pruning would delete data; add these topics and queues to the file, or pass "
                          "--delete-data; nothing was changed");
    return CLI_FAILED;
}

/* Returns CLI_OK if the plan may remove the messages that its changes of queues and policies would, or an
 * exit status. */
static int confirm_removals(struct run *r)
{
    json_t *changes = json_array(), *step, *c;
    for (size_t i = 0; (step = json_array_get(cli_member(r->plan, "steps"), i)) != NULL; i++) {
        const bool is_policy = has(step, "kind", "policy") || has(step, "kind", "operator-policy");
        if (is_policy ? has(step, "action", "keep")
                      : !has(step, "kind", "queue") || !has(step, "action", "change"))
            continue;
        json_t *settings = json_object();
        for (size_t k = 0; (c = json_array_get(cli_member(step, "changes"), k)) != NULL; k++) {
            const char *name = cli_member_text(c, "setting");
            if (is_policy || (queue_setting_find(name) != NULL && !queue_setting_find(name)->is_fixed &&
                              !has(c, "new", QUEUE_SETTING_HIDDEN)))
                json_object_set(settings, name,
                                cli_member(c, "new") != NULL ? cli_member(c, "new") : json_null());
        }
        json_array_append_new(changes,
                              json_pack("{sO sO sO* sO so}", "action", cli_member(step, "action"), "kind",
                                        cli_member(step, "kind"), "vhost", cli_member(step, "vhost"), "name",
                                        cli_member(step, "name"), "settings", settings));
    }
    return removals_warn(&r->s, changes) && !r->dry_run ? removals_ask(r->command, r->yes) : CLI_OK;
}

/* Executes the rest of the plan, which `latest` describes, in calls of a few seconds. Returns 0 or a library
 * error. */
static int execute_rest(struct run *r, const json_t *latest)
{
    int64_t total = cli_member_integer(r->plan, "remaining"), remaining = total - r->done;
    json_object_set(r->arguments, "digest", cli_member(latest, "digest"));
    json_object_set_new(r->arguments, "delete_data", json_boolean(r->deletes_data));
    json_object_set_new(r->arguments, "pause_after_ms", json_integer(PAUSE_AFTER_MS));
    while (remaining > 0 && r->failed_step == NULL) {
        json_t *outcome, *step;
        if (r->done > 0)
            cli_line(stderr, "%" PRId64 " of %" PRId64 " changes are done", r->done, total);
        int rc = call(r, "applyDefinitions", &outcome);
        if (rc != 0)
            return rc;
        remaining = cli_member_integer(outcome, "remaining");
        r->done = total - remaining;
        for (size_t i = 0; (step = json_array_get(cli_member(outcome, "steps"), i)) != NULL; i++) {
            if (r->failed_step == NULL && cli_member(step, "error") != NULL)
                r->failed_step = json_incref(step);
            if (!r->s.target.json && cli_member(step, "on_failure") != NULL)
                cli_line(stdout, "on failure in %s: %s", cli_member_text(step, "name"),
                         cli_member_text(step, "on_failure"));
        }
        json_object_set(r->arguments, "digest", cli_member(outcome, "digest"));
        json_decref(outcome);
    }
    if (r->failed_step == NULL)
        return 0;
    return error_set(&r->s.error, problem_error(cli_member(r->failed_step, "error")), "%s",
                     cli_member_text(r->failed_step, "error.detail"));
}

/* Returns true if `step` is `shown` or its remainder, such as the permissions of a user who now exists. */
static bool is_part_of(const json_t *step, const json_t *shown)
{
    static const char *const identity[] = {"kind", "vhost", "name"};
    const json_t *changes = cli_member(step, "changes"), *shown_changes = cli_member(shown, "changes");
    size_t found = 0;
    if (strcmp(cli_member_text(step, "action"), "change") != 0)
        return json_equal(step, shown);
    for (size_t i = 0; i < CLI_COUNT(identity); i++)
        if (strcmp(cli_member_text(step, identity[i]), cli_member_text(shown, identity[i])) != 0)
            return false;
    for (size_t i = 0; i < json_array_size(shown_changes); i++)
        found += json_equal(json_array_get(shown_changes, i), json_array_get(changes, found)) != 0;
    return found == json_array_size(changes);
}

/* Returns true if a new plan has less to do than the rest of the one that was shown, and has only its steps.
 */
static bool is_progress(const struct run *r, const json_t *plan)
{
    const json_t *shown_steps = cli_member(r->plan, "steps"), *steps = cli_member(plan, "steps");
    size_t found = 0;
    for (size_t i = 0; i < json_array_size(shown_steps); i++)
        found += is_part_of(json_array_get(steps, found), json_array_get(shown_steps, i));
    return found == json_array_size(steps) && json_array_size(cli_member(plan, "mistakes")) == 0 &&
           cli_member_integer(plan, "omitted_steps") == 0 &&
           cli_member_integer(plan, "remaining") <= cli_member_integer(r->plan, "remaining") - r->done &&
           !json_equal(cli_member(plan, "digest"), cli_member(r->arguments, "digest"));
}

/* Executes the plan that was shown. Some of its steps may turn out to be done, by a call whose response was
 * lost or by another run of the same file, which is no reason to stop. Returns 0 or a library error. */
static int execute(struct run *r)
{
    json_t *planning = json_copy(r->arguments), *plan = NULL;
    int rc = execute_rest(r, r->plan);
    while (rc == ERR_CONFLICT || rc == ERR_EXISTS ||
           (rc != 0 && error_class_of(rc) == ERROR_OUTCOME_UNKNOWN)) {
        struct error ignored;
        json_decref(plan);
        plan = NULL;
        if (cli_client_call(r->s.client, "planDefinitions", json_incref(planning), false,
                            TIMEOUT_FACTOR * session_timeout(&r->s), &plan, &ignored) != 0 ||
            !is_progress(r, plan))
            break;
        json_decref(r->failed_step);
        r->failed_step = NULL;
        r->done = cli_member_integer(r->plan, "remaining") - cli_member_integer(plan, "remaining");
        rc = execute_rest(r, plan);
    }
    json_decref(plan);
    json_decref(planning);
    return rc;
}

static void report_stop(const struct run *r)
{
    char title[TITLE_SIZE] = "", line[32] = "";
    if (cli_member_integer(r->failed_step, "line") > 0)
        snprintf(line, sizeof(line), " (line %" PRId64 ")", cli_member_integer(r->failed_step, "line"));
    cli_error(r->command,
              "stopped%s%s%s after %s%" PRId64 " of %" PRId64 " changes; run the command again to continue",
              r->failed_step != NULL ? " at " : "",
              r->failed_step != NULL ? title_of(r->failed_step, title) : "", line,
              r->failed_step != NULL ? "" : "at least ", r->done, cli_member_integer(r->plan, "remaining"));
}

/* Gets the plan, and reports its mistakes. Returns 0 or a library error. */
static int make_plan(struct run *r)
{
    const json_t *m;
    int rc = call(r, "planDefinitions", &r->plan);
    for (size_t i = 0; (m = json_array_get(cli_member(r->plan, "mistakes"), i)) != NULL; i++)
        mistake(&r->mistakes, (size_t)cli_member_integer(m, "line"), "%s", cli_member_text(m, "text"));
    return rc;
}

/* Gets, prints and executes the plan, and ends the session. Returns an exit status. */
static int run_plan(struct run *r)
{
    int rc = cli_call(&r->s, "whoami", json_object(), NULL); /* Finds a missing cluster within the timeout. */
    if (rc == 0)
        rc = make_plan(r);
    if (rc != 0 || r->mistakes.count > 0) {
        int status = cli_end(r->command, &r->s, rc);
        return status != CLI_OK ? status : reject_file(r);
    }
    if (!r->s.target.json)
        print_steps(r->plan);
    int rejection = confirm_deletions(r);
    if (rejection == CLI_OK)
        rejection = confirm_removals(r);
    int status = cli_end(r->command, &r->s, r->dry_run || rejection != CLI_OK ? 0 : execute(r));
    if (r->s.target.json)
        print_json(r);
    else if (status == CLI_OK && rejection == CLI_OK)
        print_summary(r);
    if (status != CLI_OK)
        report_stop(r);
    if (status != CLI_OK)
        return status;

    return rejection;
}

int apply_text(const struct cli_command *command, const struct cli_session *s, const char *name, char *text,
               bool is_dry_run, json_t **plan)
{
    struct run r = {command, *s, .mistakes = cli_mistakes(command, name)};
    FILE *in = memory_checked(fmemopen(text, strlen(text), "r"));
    r.arguments = apply_load(in, NULL, &r.mistakes);
    fclose(in);
    json_object_set_new(r.arguments, "optional_access", json_true());
    int rc = r.arguments != NULL ? make_plan(&r) : 0, status = CLI_OK;
    if (rc == 0 && r.mistakes.count > 0)
        status = reject_file(&r);
    else if (rc != 0 || (!is_dry_run && (rc = execute(&r)) != 0))
        status = cli_failed(command, &s->target, rc, r.s.error.message);
    if (rc != 0 && r.plan != NULL)
        report_stop(&r);
    *plan = r.plan;
    json_decref(r.arguments);
    json_decref(r.failed_step);
    explicit_bzero(&r.s, sizeof(r.s));
    return status;
}

static int apply(const struct cli_command *self, int argc, char **argv)
{
    struct run r = {self, CLI_SESSION, .warnings = json_object()};
    struct cli_list files = {NULL, 0};
    struct cli_option options[] = {
        {"file", 'f', CLI_LIST, &files, "FILE",
         "the YAML file or RabbitMQ's definitions.json, or - for standard input; required", 0, 0},
        {"vhost", 0, CLI_TEXT, &r.vhost, "VHOST", "the destination of RabbitMQ's export of one virtual host",
         0, 0},
        {"dry-run", 0, CLI_FLAG, &r.dry_run, NULL, "check the file and print the plan, but change nothing", 0,
         0},
        {"prune", 0, CLI_FLAG, &r.prunes, NULL, "also delete the definitions that the file's sections lack",
         0, 0},
        {"delete-data", 0, CLI_FLAG, &r.deletes_data, NULL,
         "let --prune delete topics and queues that are not empty", 0, 0},
        {"optional-access", 0, CLI_FLAG, &r.has_optional_access, NULL,
         "skip the users and ACLs if access control is off", 0, 0},
        YES_OPTION(r.yes),
        CLI_TARGET_OPTIONS(r.s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &r.s.rest, 0, &r.s.rest_count, 0);
    if (status == CLI_OK && files.count != 1) {
        cli_error(self, "name one file with -f FILE; `flotilla export` prints one to start from");
        status = CLI_USAGE;
    } else if (status == CLI_OK && r.deletes_data && !r.prunes) {
        cli_error(self, "--delete-data applies only with --prune");
        status = CLI_USAGE;
    }
    if (status == CLI_OK)
        status = load(&r, files.items[0]);
    if (status == CLI_OK)
        status = cli_open(self, &r.s);
    if (status == CLI_OK)
        status = run_plan(&r);
    json_decref(r.arguments);
    json_decref(r.plan);
    json_decref(r.warnings);
    json_decref(r.failed_step);
    cli_list_free(&files);
    return status;
}

const struct cli_command apply_commands[] = {
    {
        .name = "export",
        .arguments = "",
        .summary = "Print the topics, queues, exchanges, schemas and ACLs as YAML",
        .examples = "  flotilla export > cluster.yaml\n"
                    "  flotilla export --context staging | flotilla apply --context test -f -",
        .run = export_all,
    },
    {
        .name = "apply",
        .arguments = "",
        .summary = "Give the cluster the definitions of a YAML file",
        .common = "file dry-run prune delete-data yes",
        .examples =
            "  flotilla apply -f cluster.yaml --dry-run\n  flotilla apply -f cluster.yaml\n"
            "  flotilla apply -f cluster.yaml --prune --dry-run\n  flotilla apply -f definitions.json",
        .run = apply,
    },
    {0},
};
