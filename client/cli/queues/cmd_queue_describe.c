/* The commands `flotilla queue list`, `flotilla queue describe` and `flotilla queue consumers`. */
#include "client/cli/base/cli.h"
#include "client/cli/queues/consumers.h"
#include "client/cli/queues/display.h"
#include "client/cli/usage/settings.h"
#include "proto/queue/stats.h"

#include <inttypes.h>
#include <string.h>

static bool is_paused_by(const json_t *q, const char *value)
{
    return strcmp(cli_member_text(q, "settings.paused"), value) == 0;
}

static const char *count_of(char text[DISPLAY_TEXT_SIZE], const json_t *q, const char *name)
{
    int64_t count = cli_member_integer(q, name);
    return count >= 0 ? cli_count(text, DISPLAY_TEXT_SIZE, (uint64_t)count) : "-";
}

static bool is_ready_estimated(const json_t *q)
{
    return cli_member_is_true(q, "estimated") && cli_member_integer(q, "ready") > 0;
}

static const char *oldest_of(char text[DISPLAY_TEXT_SIZE], const json_t *q)
{
    bool has_messages = cli_member_integer(q, "ready") + cli_member_integer(q, "in_flight") > 0;
    if (cli_member_is_true(q, "awaits_bucket"))
        return "unknown";
    return has_messages ? display_age(text, cli_member_integer(q, "oldest_age_ms")) : "-";
}

/* ---- list ---- */

static void ready_cell(struct cli_table *table, const json_t *q)
{
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s%s", is_ready_estimated(q) ? "<=" : "", count_of(text, q, "ready"));
}

static void oldest_cell(struct cli_table *table, const json_t *q)
{
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", oldest_of(text, q));
}

/* A dead-letter queue with another name than the default one may be shared. */
static bool may_share_dead_letters(const json_t *q)
{
    const char *name = cli_member_text(q, "name"), *dead = cli_member_text(q, "dead_letter_queue");
    return cli_member_integer(q, "dead_letters") > 0 &&
           (strncmp(dead, name, strlen(name)) != 0 || strcmp(dead + strlen(name), ".dead") != 0);
}

static void note_cell(struct cli_table *table, const json_t *q)
{
    char text[DISPLAY_TEXT_SIZE];
    if (is_paused_by(q, "breaker") || is_paused_by(q, "true"))
        cli_table_cell(table, "paused%s", is_paused_by(q, "breaker") ? " by its breaker" : "");
    else if (cli_member_is_true(q, "awaits_bucket"))
        cli_table_cell(table, "waiting for the bucket");
    else if (cli_member_is_true(q, "state_full"))
        cli_table_cell(table, "too many unsettled messages");
    else if (cli_member(q, "move_blocked") != NULL)
        cli_table_cell(table, "%s cannot move to another queue", count_of(text, q, "moving"));
    else if (cli_member(q, "transaction_stuck") != NULL)
        cli_table_cell(table, "a transaction is stuck");
    else if (cli_member_integer(q, "waiting_dead_letters") > 0)
        cli_table_cell(table, "%s dead, waiting for a target", count_of(text, q, "waiting_dead_letters"));
    else if (cli_member_integer(q, "moving") > 0)
        cli_table_cell(table, "%s moving to another queue", count_of(text, q, "moving"));
    else if (may_share_dead_letters(q))
        cli_table_cell(table, "DEAD counts all of %s", cli_member_text(q, "dead_letter_queue"));
    else
        cli_table_cell(table, "%s", "");
}

static const struct cli_column queue_columns[] = {
    {"QUEUE", .path = "name"},
    {"READY", .format = COLUMN_COUNT, .cell = ready_cell},
    {"IN FLIGHT", .path = "in_flight", .format = COLUMN_COUNT},
    {"DELAYED", .path = "delayed", .format = COLUMN_COUNT},
    {"DEAD", .path = "dead_letters", .format = COLUMN_COUNT},
    {"OLDEST", .format = COLUMN_DURATION, .cell = oldest_cell},
    {"CONSUMERS", .path = "consumers", .format = COLUMN_COUNT},
    {"TOPIC", .path = "topic", .format = COLUMN_OPTIONAL},
    {"NOTE", .cell = note_cell},
    {0},
};

static void print_hint(const json_t *list)
{
    if (cli_member_integer(list, "total") == 0)
        cli_hint("there are no queues; create one with `flotilla queue create NAME`");
}

static void print_count_hints(const json_t *list)
{
    const json_t *q;
    size_t i;
    print_hint(list);
    json_array_foreach(cli_member(list, "items"), i, q)
    {
        if (cli_member(q, "ready") == NULL && !cli_member_is_true(q, "awaits_bucket")) {
            cli_hint("some counts are unknown, because a leader did not respond; see `flotilla cluster "
                     "status`");
            return;
        }
    }
}

static int list_queues(const struct cli_command *self, int argc, char **argv)
{
    struct cli_session s = CLI_SESSION;
    bool no_counts = false;
    struct cli_option options[] = {
        {"no-counts", 0, CLI_FLAG, &no_counts, NULL, "do not ask the queues' leaders for counts", 0, 0},
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 0, 0);
    if (status != CLI_OK)
        return status;

    const struct cli_operation list = {"listQueues", .is_paged = true, .columns = queue_columns,
                                       .print = no_counts ? print_hint : print_count_hints};
    return cli_finish_operation(self, &s, &list,
                                session_arguments(&s, NULL, json_pack("{sb}", "figures", !no_counts)));
}

/* ---- describe ---- */

static void print_storage(const json_t *q)
{
    char text[DISPLAY_TEXT_SIZE];
    const char *topic = cli_member_text(q, "topic");
    int64_t partitions = cli_member_integer(q, "partitions");
    if (cli_member_is_true(q, "transient")) {
        display_field("Storage", "the memory of node %s", count_of(text, q, "leader"));
        return;
    }
    display_field("Storage", "%s%s, %s partition%s",
                  cli_member_is_true(q, "stream") ? "a stream in topic "
                  : topic[0] == 0                 ? "its own"
                                                  : "topic ",
                  topic, count_of(text, q, "partitions"), plural((uint64_t)partitions));
    if (partitions == 1 && cli_member(q, "leader") != NULL)
        display_field("Leader", "node %" PRId64, cli_member_integer(q, "leader"));
}

static void print_state(const json_t *q)
{
    const char *name = cli_member_text(q, "name");
    if (is_paused_by(q, "breaker")) {
        display_field("State", "paused by its breaker: too many recent messages became dead letters");
        display_field("", "see `flotilla queue dead list %s`, then run `flotilla queue resume %s`", name,
                      name);
    } else if (is_paused_by(q, "true")) {
        display_field("State", "paused by a user; `flotilla queue resume %s` resumes it", name);
    } else if (cli_member_is_true(q, "awaits_bucket")) {
        display_field("State",
                      "waiting for records in the bucket; if this lasts, see `flotilla cluster status`");
    } else if (cli_member_is_true(q, "state_full")) {
        display_field("State",
                      "no new deliveries until consumers settle some of the many unsettled messages");
    } else {
        display_field("State", "running");
    }
    if (cli_member(q, "move_blocked") != NULL)
        display_field("Blocked", "%s", cli_member_text(q, "move_blocked"));
    if (cli_member(q, "transaction_stuck") != NULL)
        display_field("Blocked", "%s", cli_member_text(q, "transaction_stuck"));
    if (cli_member(q, "hot_key") != NULL)
        display_field("Hot key", "%s (its messages wait for each other, and block other keys)",
                      cli_member_text(q, "hot_key"));
}

static void print_totals(const json_t *q)
{
    char text[DISPLAY_TEXT_SIZE];
    const json_t *removed = cli_member(q, "removed");
    if (removed == NULL)
        return;
    const bool is_estimated = cli_member_is_true(q, "totals_estimated");
    const int64_t unsettled = cli_member_integer(q, "ready") + cli_member_integer(q, "in_flight") +
                              cli_member_integer(q, "delayed") + cli_member_integer(q, "moving");
    const char *limit = is_ready_estimated(q) ? "at most " : "";
    display_field("Totals", "%s%s came in", is_estimated ? "about " : limit, count_of(text, q, "published"));
    display_field("", "= %s%s in the queue", limit, cli_count(text, sizeof text, (uint64_t)unsettled));
    display_field("", "+ %s acknowledged", count_of(text, q, "acknowledged"));
    if (cli_member_integer(q, "dead_lettered") > 0)
        display_field("", "+ %s dead-lettered", count_of(text, q, "dead_lettered"));
    for (const struct queue_rule_info *rule = queue_rules; rule < queue_rules + QUEUE_RULES; rule++)
        if (cli_member_integer(removed, rule->name) > 0)
            display_field("", "+ %s removed (%s: messages that %s)", count_of(text, removed, rule->name),
                          rule->name, rule->text);
    if (is_estimated)
        display_field("", "estimated, because records were removed before the queue had read them");
}

static void print_redrive(const json_t *t)
{
    char moved[DISPLAY_TEXT_SIZE], total[DISPLAY_TEXT_SIZE], started[DISPLAY_TEXT_SIZE];
    display_field("Redrive", "%s, %s of %s moved to %s, started %s", cli_member_text(t, "state"),
                  count_of(moved, t, "moved"), count_of(total, t, "total"),
                  cli_member(t, "to") != NULL ? cli_member_text(t, "to") : "their original queues",
                  display_time(started, cli_member_integer(t, "started_ms")));
    if (cli_member(t, "error") != NULL)
        display_field("", "%s", cli_member_text(t, "error"));
}

static const char *duration_of(char text[DISPLAY_TEXT_SIZE], const json_t *timing, const char *name)
{
    const int64_t ms = cli_member_integer(timing, name);
    if (ms < 1000 || ms >= 10000)
        return display_age(text, ms);
    snprintf(text, DISPLAY_TEXT_SIZE, "%.1fs", (double)ms / 1000);
    return text;
}

/* `timing` may be NULL. */
static void print_timing(const char *label, const json_t *timing)
{
    char p50[DISPLAY_TEXT_SIZE], p99[DISPLAY_TEXT_SIZE], max[DISPLAY_TEXT_SIZE], count[DISPLAY_TEXT_SIZE];
    if (timing != NULL)
        display_field(label, "median %s, p99 %s, longest %s (of %s in the last 5 to 10 minutes)",
                      duration_of(p50, timing, "p50_ms"), duration_of(p99, timing, "p99_ms"),
                      duration_of(max, timing, "max_ms"), count_of(count, timing, "count"));
}

static void print_counts(const json_t *q)
{
    char text[DISPLAY_TEXT_SIZE];
    display_field("Ready", is_ready_estimated(q) ? "at most %s, before the filter" : "%s",
                  count_of(text, q, "ready"));
    display_field("In flight", "%s", count_of(text, q, "in_flight"));
    display_field("Delayed", "%s", count_of(text, q, "delayed"));
    if (cli_member_integer(q, "moving") > 0)
        display_field("Moving", "%s, until their target queues accept them", count_of(text, q, "moving"));
    if (cli_member_integer(q, "waiting_dead_letters") > 0)
        display_field("Waiting", "%s of those, as dead letters that a target could not take yet",
                      count_of(text, q, "waiting_dead_letters"));
    if (cli_member(q, "dead_letter_queue") != NULL)
        display_field("Dead", "%s (in %s)",
                      cli_member(q, "dead_letters") != NULL ? count_of(text, q, "dead_letters") : "unknown",
                      cli_member_text(q, "dead_letter_queue"));
    display_field("Oldest", "%s", oldest_of(text, q));
    print_timing("Waited", cli_member(q, "waiting_time"));
    print_timing("Handled in", cli_member(q, "handling_time"));
    const bool is_unattended = cli_member_integer(q, "ready") > 0 &&
                               cli_member_integer(q, "consumers") == 0 &&
                               cli_member_integer(q, "in_flight") == 0;
    display_field("Consumers", "%s%s", count_of(text, q, "consumers"),
                  is_unattended ? " (the ready messages wait for one)" : "");
    display_field("Deliveries", "%s", count_of(text, q, "delivered"));
    if (cli_member_integer(q, "retried") > 0)
        display_field("Retried", "%s", count_of(text, q, "retried"));
    if (cli_member(q, "last_error") != NULL) {
        const char *error = cli_member_text(q, "last_error");
        display_field("Last error", "%s (at %s)", error[0] != 0 ? error : "the consumer gave no reason",
                      display_time(text, cli_member_integer(q, "last_error_ms")));
    }
    if (cli_member_integer(q, "duplicates") > 0)
        display_field("Duplicates", "%s (dropped, because they repeated an id)",
                      count_of(text, q, "duplicates"));
    if (cli_member_integer(q, "expired") > 0)
        display_field("Expired", "%s", count_of(text, q, "expired"));
    print_totals(q);
}

static void print_policies(const json_t *q)
{
    if (cli_member(q, "policy") != NULL)
        display_field("Policy", "%s", cli_member_text(q, "policy"));
    if (cli_member(q, "operator_policy") != NULL)
        display_field("Capped by", "operator policy %s", cli_member_text(q, "operator_policy"));
    if (cli_member(q, "policy_conflict") != NULL)
        display_field("Conflict", "%s", cli_member_text(q, "policy_conflict"));
}

static const struct cli_column position_columns[] = {{"PARTITION", .path = "partition"},
                                                     {"DONE UP TO", .path = "ack_floor"},
                                                     {"READ UP TO", .path = "next_offset"},
                                                     {"END", .path = "end_offset"},
                                                     {0}};

/* `consumers` may be NULL. */
static void print_description(const json_t *q, const json_t *consumers)
{
    char text[DISPLAY_TEXT_SIZE];
    int64_t created_ms = cli_member_integer(q, "created_ms"),
            changed_ms = cli_member_integer(q, "changed_ms");
    display_field("Queue", "%s", cli_member_text(q, "name"));
    print_storage(q);
    print_state(q);
    bool is_stream = cli_member_is_true(q, "stream");
    if (is_stream && cli_member(q, "ready") != NULL)
        display_field("Messages", "%s, below offset %" PRId64, count_of(text, q, "ready"),
                      cli_member_integer(q, "published"));
    else if (cli_member(q, "ready") != NULL)
        print_counts(q);
    else if (cli_member_is_true(q, "awaits_bucket"))
        display_field("Counts", "unknown until the queue has found its start");
    else
        display_field("Counts", "unknown, because a leader did not respond; see `flotilla cluster status`");
    if (cli_member(q, "redrive") != NULL)
        print_redrive(cli_member(q, "redrive"));
    display_field("On failure", "%s", cli_member_text(q, "on_failure"));
    print_policies(q);
    display_management(q);
    if (cli_member(q, "owner") != NULL)
        display_field("Owner", "%s", cli_member_text(q, "owner"));
    if (created_ms >= 0)
        display_field("Created", "%s", display_time(text, created_ms));
    if (changed_ms != created_ms)
        display_field("Changed", "%s", display_time(text, changed_ms));
    if (!is_stream && cli_member(q, "topic") != NULL && cli_member(q, "positions") != NULL) {
        putchar('\n');
        cli_print_table(cli_member(q, "positions"), position_columns);
    }
    if (consumers != NULL) {
        putchar('\n');
        consumers_print(consumers);
    }
    display_bindings(q);
}

static int describe_queue(const struct cli_command *self, int argc, char **argv)
{
    enum { CONSUMERS_SHOWN = 20 };
    struct cli_session s = CLI_SESSION;
    bool all = false;
    const struct cli_option options[] = {ALL_SETTINGS_OPTION(all), QUEUE_TARGET_OPTIONS(s.target)};
    int status = cli_begin(self, &s, options, CLI_COUNT(options), argc, argv, 1, 1);
    if (status != CLI_OK)
        return status;

    json_t *q, *consumers = NULL;
    status = cli_call(&s, "getQueue", session_arguments(&s, "queue", json_object()), &q);
    /* The description is complete without the table, so a failure only omits it. */
    if (!s.target.json && (cli_member_integer(q, "consumers") > 0 || cli_member_integer(q, "in_flight") > 0 ||
                           cli_member_is_true(q, "stream")))
        cli_call(&s, "listConsumers",
                 session_arguments(&s, "queue", json_pack("{si}", "limit", CONSUMERS_SHOWN)), &consumers);
    status = session_end(self, &s, status, q);
    if (status != CLI_OK)
        return status;

    print_description(q, consumers);
    putchar('\n');
    settings_print_queue(q, all);
    json_decref(consumers);
    json_decref(q);
    return CLI_OK;
}

/* ---- consumers ---- */

static void print_consumers(const json_t *list)
{
    if (cli_member_integer(list, "total") == 0 && cli_member_is_true(list, "counted") &&
        json_array_size(cli_member(list, "missing_nodes")) == 0)
        cli_line(stdout, "the queue has no consumers, and no message in flight");
    consumers_print(list);
}

static const struct cli_operation list_consumers = {
    "listConsumers", {"queue"}, .is_paged = true, .print = print_consumers};

const struct cli_command queue_describe_commands[] = {
    {
        .name = "queue list",
        .arguments = "",
        .summary = "List the queues with their counts",
        .examples = "  flotilla queue list\n  flotilla queue list --vhost staging --json",
        .run = list_queues,
    },
    {
        .name = "queue describe",
        .arguments = "QUEUE",
        .summary = "Show a queue's state, counts, consumers, bindings and changed settings",
        .examples = "  flotilla queue describe emails",
        .run = describe_queue,
    },
    {
        .name = "queue consumers",
        .arguments = "QUEUE",
        .summary = "List a queue's consumers, and how long each has held its oldest message",
        .examples = "  flotilla queue consumers emails",
        .run = session_run_operation,
        .operation = &list_consumers,
    },
    {0},
};
