/* The `flotilla queue dead` commands, which take the name of the queue from which the dead letters came, and
 * scan the queue that holds them. `flotilla queue move` is their redrive for any messages of a queue. */
#include "client/cli/queues/dead_edit.h"
#include "client/cli/queues/dead_letters.h"
#include "client/cli/queues/display.h"
#include "client/cli/queues/redrive.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/usage/removals.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/progress.h"

#include "proto/queue/death.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum { STEPS_PER_S = 10 };

/* clang-format off */
#define DEAD_OPTIONS(d)                                                                                      \
    SELECTION_OPTIONS((d).selection),                                                                        \
    {"reason", 0, CLI_CONDITION, &(d).selection.reason, "REASON", "select by reason: rejected, delivery_limit, "  \
     "expired, maxlen or undecodable", 0, 0},                                                                \
    HOLDER_OPTIONS(d)
/* clang-format on */

/* Parses the command line. Returns a status. */
static int parse(const struct cli_command *self, struct dead_letters *d, const struct cli_option *options,
                 size_t count, int argc, char **argv, int max_rest)
{
    struct cli_session *s = &d->session;
    int status = cli_parse(self, options, count, argc, argv, &s->rest, 1, &s->rest_count, max_rest);
    const char *reason = d->selection.reason;
    if (status != CLI_OK || reason == NULL || death_reason_parse(reason, strlen(reason)) != 0)
        return status;
    cli_error(self, "--reason takes rejected, delivery_limit, expired, maxlen or undecodable, not \"%s\"",
              reason);
    return CLI_USAGE;
}

static bool has_condition(const struct selection *selection)
{
    return selection->id != NULL || selection->filter != NULL || selection->search != NULL ||
           selection->reason != NULL;
}

static const char *noun_of(const struct dead_letters *d)
{
    return d->is_move ? "message" : "dead letter";
}

static int report_unknown_id(const struct cli_command *self, const struct dead_letters *d)
{
    const char *queue = d->session.rest[0];
    cli_error(self, "%s has no matching %s %s; `flotilla queue %s %s` shows the ids", queue, noun_of(d),
              d->selection.id, d->is_move ? "peek" : "dead list", queue);
    return CLI_FAILED;
}

/* ---- list and show ---- */

static void add_row(struct cli_table *table, const struct flotilla_message *message)
{
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", display_id(text, message));
    cli_table_cell(table, "%s", display_age(text, cli_wall_ms() - message->timestamp_ms));
    display_header_cell(table, message, HEADER_DEAD_REASON);
    display_header_cell(table, message, HEADER_DEAD_DELIVERIES);
    display_preview_cell(table, message->key, message->key_size);
    display_preview_cell(table, message->body, message->body_size);
    display_header_cell(table, message, HEADER_DEAD_ERROR);
}

static int print_dead_letters(const struct cli_command *self, int argc, char **argv)
{
    static const char *const headings[] = {"ID", "AGE", "REASON", "ATTEMPTS", "KEY", "BODY", "ERROR"};
    static const bool right[] = {false, true, false, true, false, false, false};
    struct listing listing = {.limit = -1,
                              .default_limit = 100,
                              .is_full = strcmp(self->name, "queue dead show") == 0,
                              .headings = headings,
                              .right = right,
                              .columns = CLI_COUNT(headings),
                              .add_row = add_row};
    struct dead_letters d = {.session = CLI_SESSION};
    struct cli_session *s = &d.session;
    struct cli_option options[] = {
        {"count", 'n', CLI_NUMBER, &listing.limit, "N",
         "show at most N dead letters; 0 is no limit (default: 100, or all with --follow or --export)", 0,
         INT64_MAX},
        LISTING_OPTIONS(listing, d.selection),
        DECODING_OPTIONS(listing.decoding),
        DEAD_OPTIONS(d),
    };
    int status = parse(self, &d, options, CLI_COUNT(options), argc, argv, listing.is_full ? 2 : 1);
    if (status == CLI_OK)
        status = session_open_for_messages(self, s);
    if (status != CLI_OK)
        return status;

    if (s->rest_count == 2)
        d.selection.id = s->rest[1];
    uint64_t count = 0;
    status = dead_letters_locate(&d);
    listing.awaits_queue = d.is_absent;
    if (status == 0 && (!d.is_absent || listing.follows))
        status = scan_print(s, &d.selection, &listing, &count);
    else if (status == 0 && s->target.json && !listing.exports)
        cli_print_json(json_pack("{s[]}", "messages"));
    status = cli_end(self, s, status);
    if (status != CLI_OK)
        return status;

    if (count == 0 && d.selection.id != NULL)
        return report_unknown_id(self, &d);
    if (count == 0 && !s->target.json && !listing.follows)
        cli_line(listing.exports ? stderr : stdout, "%s has no %sdead letters", s->rest[0],
                 has_condition(&d.selection) ? "matching " : "");
    return CLI_OK;
}

/* ---- redrives ---- */

static void print_count(const struct dead_letters *d, const char *verb, int64_t number, const char *target)
{
    char count[32];
    cli_line(stdout, "%s %s %s%s from %s%s%s", verb, cli_count(count, sizeof(count), (uint64_t)number),
             noun_of(d), plural((uint64_t)number), d->selection.queue, target != NULL ? " to " : "",
             target != NULL ? target : "");
}

/* Prints a line that ends with a `queue dead` command for the same queues. `id` may be NULL. */
static void print_advice(const struct dead_letters *d, FILE *out, const char *start, const char *id)
{
    const char *vhost = d->session.target.vhost;
    const char *words[] = {d->session.rest[0], id, NULL, NULL, vhost != NULL ? "--vhost" : NULL, vhost};
    if (d->selection.queue != d->holder) {
        words[2] = "--source";
        words[3] = d->selection.queue;
    }
    fputs(start, out);
    for (size_t i = 0; i < CLI_COUNT(words); i++) {
        if (words[i] == NULL)
            continue;
        fputc(' ', out);
        cli_write_shell_word(out, words[i]);
    }
    fputc('\n', out);
}

static void print_continuation(const struct dead_letters *d, FILE *out, const char *id)
{
    cli_line(out, "the %s continues in the cluster", d->is_move ? "move" : "redrive");
    print_advice(d, out, "  show it:   flotilla queue dead status", NULL);
    print_advice(d, out, "  follow it: flotilla queue dead wait", id);
    print_advice(d, out, "  cancel it: flotilla queue dead cancel", id);
}

static void print_result(const struct dead_letters *d, const json_t *task)
{
    char count[32];
    int64_t moved = cli_member_integer(task, "moved"), left = cli_member_integer(task, "total") - moved;
    print_count(d, "moved", moved,
                cli_member(task, "to") != NULL ? cli_member_text(task, "to") : "their queues");
    if (left > 0 && strcmp(cli_member_text(task, "state"), "completed") == 0)
        cli_line(stdout, "passed over %s that a consumer held, or that left the queue meanwhile",
                 cli_count(count, sizeof(count), (uint64_t)left));
}

enum goal { GOAL_STARTED, GOAL_COMPLETED, GOAL_ENDED };

/* Follows the task to the goal, prints it, and ends the session. Takes over `task`, which is NULL if `status`
 * is an error. Returns the exit status. */
static int finish_redrive(const struct cli_command *self, struct dead_letters *d, int status, json_t *task,
                          enum goal goal)
{
    struct cli_session *s = &d->session;
    if (status != 0)
        return cli_end(self, s, status);
    interrupt_catch("the cluster's response", INTERRUPT_RESTARTS_IO);
    status = cli_end(self, s, goal != GOAL_STARTED ? redrive_follow(s, d->selection.queue, &task) : 0);
    const char *state = cli_member_text(task, "state");
    bool is_completed = strcmp(state, "completed") == 0;
    if (s->target.json && status == CLI_OK)
        cli_print_json(json_incref(task));
    if (redrive_is_active(task)) {
        print_continuation(d, goal == GOAL_STARTED && !s->target.json ? stdout : stderr,
                           cli_member_text(task, "id"));
        if (status == CLI_OK && goal != GOAL_STARTED)
            status = CLI_INTERRUPTED;
    } else if (is_completed && d->selection.id != NULL && cli_member_integer(task, "total") == 0) {
        status = report_unknown_id(self, d);
    } else {
        if (!s->target.json)
            print_result(d, task);
        status = is_completed || goal == GOAL_ENDED ? CLI_OK : CLI_FAILED;
        if (status != CLI_OK && cli_member(task, "error") != NULL)
            cli_error(self, "%s", cli_member_text(task, "error"));
        else if (status != CLI_OK)
            cli_error(self, "the %s was canceled", d->is_move ? "move" : "redrive");
    }
    json_decref(task);
    return status;
}

/* Ranks the queue's tasks, or only the one with `id`: -1 without any, and otherwise by the latest start, with
 * an active one first. */
static int64_t rank_tasks(struct cli_session *s, const char *queue, const char *id)
{
    json_t *list = NULL, *task;
    int64_t rank = -1;
    (void)cli_call(s, "listRedrives", json_pack("{ss ss*}", "queue", queue, "vhost", s->target.vhost), &list);
    for (size_t i = 0; (task = json_array_get(cli_member(list, "items"), i)) != NULL; i++)
        if (id == NULL || strcmp(cli_member_text(task, "id"), id) == 0)
            rank =
                max_i64(rank, redrive_is_active(task) ? INT64_MAX : cli_member_integer(task, "started_ms"));
    json_decref(list);
    return rank;
}

/* Selects the queue whose tasks the user means: the holder of the dead letters, or the source of a move.
 * Returns a status. */
static int open_holder(const struct cli_command *self, struct dead_letters *d, int argc, char **argv,
                       int count)
{
    struct cli_option options[] = {HOLDER_OPTIONS(*d)};
    int status = cli_begin(self, &d->session, options, CLI_COUNT(options), argc, argv, count, count);
    if (status != CLI_OK)
        return status;

    struct cli_session *s = &d->session;
    const bool has_source = d->selection.queue != NULL;
    const char *id = count == 2 ? s->rest[1] : NULL;
    status = dead_letters_locate(d);
    const struct error error = s->error;
    const bool may_be_move = !has_source && (status == 0 || status == FLOTILLA_ERR_INVALID_ARGUMENT);
    const int64_t own = may_be_move ? rank_tasks(s, s->rest[0], id) : -1;
    if (own >= 0 && (status != 0 || d->is_absent || own > rank_tasks(s, d->holder, id))) {
        d->selection.queue = s->rest[0];
        d->is_absent = false;
        return CLI_OK;
    }
    s->error = error;
    return status != 0 ? cli_end(self, s, status) : CLI_OK;
}

static int wait_or_cancel(const struct cli_command *self, int argc, char **argv)
{
    struct dead_letters d = {.session = CLI_SESSION};
    bool cancels = strcmp(self->name, "queue dead cancel") == 0;
    json_t *task;
    int status = open_holder(self, &d, argc, argv, 2);
    if (status != CLI_OK)
        return status;

    status = redrive_call(&d.session, cancels ? "cancelRedrive" : "getRedrive", d.selection.queue,
                          d.session.rest[1], &task);
    d.is_move = cli_member(task, "to") != NULL && cli_member(task, "dead_from") == NULL;
    return finish_redrive(self, &d, status, task, cancels ? GOAL_ENDED : GOAL_COMPLETED);
}

/* "moved" includes the messages that still wait for their target. */
static void arrived_cell(struct cli_table *table, const json_t *task)
{
    int64_t moved = cli_member_integer(task, "moved"), moving = cli_member_integer(task, "moving");
    cli_table_count(table, moved > 0 && moving > 0 ? moved - min_i64(moved, moving) : moved);
}

static int list_redrives(const struct cli_command *self, int argc, char **argv)
{
    static const struct cli_column columns[] = {
        {"ID", "id", .format = COLUMN_TEXT},
        {"STATE", "state", .format = COLUMN_TEXT},
        {"AGE", "started_ms", .format = COLUMN_AGE},
        {"MOVED", .format = COLUMN_COUNT, .cell = arrived_cell},
        {"TOTAL", "total", .format = COLUMN_COUNT},
        {"FROM", "dead_from", .format = COLUMN_OPTIONAL},
        {"TO", "to", .format = COLUMN_OPTIONAL},
        {"FILTER", "filter", .format = COLUMN_OPTIONAL},
        {"ERROR", "error", .format = COLUMN_OPTIONAL},
        {0},
    };
    static const struct cli_operation list = {"listRedrives", .columns = columns, .text = "no redrives"};
    struct dead_letters d = {.session = CLI_SESSION};
    struct cli_session *s = &d.session;
    int status = open_holder(self, &d, argc, argv, 1);
    if (status != CLI_OK)
        return status;

    if (!d.is_absent)
        return cli_finish_operation(
            self, s, &list, json_pack("{ss ss*}", "queue", d.selection.queue, "vhost", s->target.vhost));
    cli_line(stdout, "%s", s->target.json ? "{\"items\":[],\"total\":0}" : list.text);
    cli_end(self, s, 0);
    return CLI_OK;
}

/* ---- redrive and purge ---- */

struct change {
    struct dead_letters d;
    bool selects_all, is_dry_run, yes;
    int64_t rate;  /* Messages per second; 0 for no limit. */
    int64_t count; /* The messages that have been counted or discarded, also after an error. */
};

/* clang-format off */
#define CHANGE_OPTIONS(c)                                                                                    \
    {"all", 0, CLI_FLAG, &(c).selects_all, NULL, "select all dead letters of the queue", 0, 0},              \
    {"dry-run", 0, CLI_FLAG, &(c).is_dry_run, NULL, "only count the selected dead letters", 0, 0},           \
    {"rate", 0, CLI_NUMBER, &(c).rate, "N", "at most N messages per second", 1, 1000000000},                 \
    DEAD_OPTIONS((c).d)
/* clang-format on */

/* Opens the session and finds the dead letters. Returns a status. */
static int begin_change(const struct cli_command *self, struct change *c)
{
    if (c->selects_all == has_condition(&c->d.selection)) {
        cli_error(self, "select the dead letters either with --all, or with --id, --filter and --reason");
        return CLI_USAGE;
    }
    int status = session_open_for_messages(self, &c->d.session);
    if (status != CLI_OK)
        return status;

    status = dead_letters_locate(&c->d);
    return status != 0 ? cli_end(self, &c->d.session, status) : CLI_OK;
}

/* Counts or discards the selection, up to its end or a signal. */
static int count_or_discard(struct change *c)
{
    json_t *arguments = selection_arguments(&c->d.session, &c->d.selection), *page = NULL;
    int64_t rate = c->is_dry_run ? 0 : c->rate,
            limit = rate > 0 ? (rate - 1) / STEPS_PER_S + 1 : SCAN_PAGE_MAX;
    if (!c->is_dry_run)
        json_object_set_new(arguments, "limit", json_integer(limit < SCAN_PAGE_MAX ? limit : SCAN_PAGE_MAX));
    struct cli_progress progress = {0};
    uint64_t started_ns = cli_now_ns();
    bool has_warned = false;
    int status;
    do {
        char count[32];
        while (rate > 0 && (double)c->count / (double)rate > (double)(cli_now_ns() - started_ns) / NS_PER_S)
            cli_sleep_ms(DEAD_LETTERS_POLL_MS);
        json_decref(page);
        status = cli_call(&c->d.session, c->is_dry_run ? "countMessages" : "discardMessages",
                          json_copy(arguments), &page);
        scan_warn_once(page, &has_warned);
        c->count += json_integer_value(json_object_get(page, "count"));
        if (cli_progress_is_due(&progress))
            cli_progress_print(&progress, "%s messages so far",
                               cli_count(count, sizeof(count), (uint64_t)c->count));
    } while (interrupt_count() == 0 &&
             json_object_set(arguments, "cursor", json_object_get(page, "cursor")) == 0);
    cli_progress_end(&progress);
    json_decref(page);
    json_decref(arguments);
    return status;
}

/* Runs a purge or a dry run, and ends the session. Returns the exit status. */
static int finish_scan(const struct cli_command *self, struct change *c, const char *verb)
{
    struct cli_session *s = &c->d.session;
    interrupt_catch("the current step of the scan", INTERRUPT_RESTARTS_IO);
    int status = c->d.is_absent ? 0 : count_or_discard(c);
    if (status == 0 && c->count == 0 && c->d.selection.id != NULL) {
        cli_end(self, s, 0);
        return report_unknown_id(self, &c->d);
    }
    if ((status == 0 || c->count > 0) && s->target.json)
        cli_print_json(json_pack("{sI}", "count", (json_int_t)c->count));
    else if (status == 0 || c->count > 0)
        print_count(&c->d, verb, c->count, c->d.selection.target);
    status = cli_end(self, s, status);
    if (status != CLI_OK)
        return status;

    return interrupt_count() > 0 ? CLI_INTERRUPTED : CLI_OK;
}

static const char *limit_of(const struct flotilla_queue_info *q, const char *name)
{
    const char *value = dead_letters_setting(q, name);
    return value != NULL && strcmp(value, "none") != 0 ? value : NULL;
}

/* Prints what the target's limits will do to the selection. Returns true if they may remove messages. Dead
 * letters that return to their queue have been under its ttl before. The move itself reports errors. */
static bool warn_of_target(const struct change *c)
{
    struct change counted = *c;
    struct cli_session *s = &counted.d.session;
    const char *name = c->d.selection.target;
    const struct flotilla_queue_info *q = NULL;
    if (flotilla_queue_describe(s->client, name, session_timeout(s), &q, CLI_ERROR(*s)) != 0)
        return false;
    const char *ttl = strcmp(name, s->rest[0]) != 0 ? limit_of(q, "ttl") : NULL;
    const char *length = limit_of(q, "max-length");
    counted.is_dry_run = true;
    if ((ttl == NULL && length == NULL) || count_or_discard(&counted) != 0)
        counted.count = 0;
    const int64_t ready = q->stats != NULL ? (int64_t)q->stats->ready : 0;
    if (length != NULL && counted.count > 0 &&
        (ready + counted.count - 1) / max_i64(q->partition_count, 1) >= strtoll(length, NULL, 10))
        cli_line(stderr, "Queue %s has max-length=%s. The messages that do not fit wait until it has room.",
                 name, length);
    const bool removes = ttl != NULL && counted.count > 0;
    if (removes)
        cli_line(stderr,
                 "This removes up to %" PRId64 " message%s in queue %s, unless consumed within its ttl=%s.",
                 counted.count, plural((uint64_t)counted.count), name, ttl);
    flotilla_result_free(q);
    return removes;
}

/* Moves the selection to its target, and ends the session. Returns the exit status. */
static int run_redrive(const struct cli_command *self, struct change *c, bool no_wait)
{
    const bool asks = !c->d.is_absent && warn_of_target(c) && !c->is_dry_run;
    int status = asks ? removals_ask(self, c->yes) : CLI_OK;
    if (status != CLI_OK) {
        (void)cli_end(self, &c->d.session, 0);
        return status;
    }
    if (c->is_dry_run || c->d.is_absent)
        return finish_scan(self, c, c->is_dry_run ? "would move" : "moved");
    json_t *task;
    status = redrive_start(&c->d.session, &c->d.selection, c->rate, &task);
    bool may_be_active = status == FLOTILLA_ERR_IN_USE || status == FLOTILLA_ERR_TIMED_OUT ||
                         status == FLOTILLA_ERR_OUTCOME_UNKNOWN;
    status = finish_redrive(self, &c->d, status, task, no_wait ? GOAL_STARTED : GOAL_COMPLETED);
    if (may_be_active)
        print_advice(&c->d, stderr, "see whether one is running: flotilla queue dead status", NULL);
    return status;
}

static int redrive(const struct cli_command *self, int argc, char **argv)
{
    struct change c = {.d.session = CLI_SESSION};
    struct cli_session *s = &c.d.session;
    bool no_wait = false;
    struct cli_option options[] = {
        {"to", 0, CLI_TEXT, &c.d.selection.target, "QUEUE", "move them to this queue instead of their own", 0,
         0},
        {"no-wait", 0, CLI_FLAG, &no_wait, NULL, "return when the redrive has started", 0, 0},
        YES_OPTION(c.yes),
        CHANGE_OPTIONS(c),
    };
    int status = parse(self, &c.d, options, CLI_COUNT(options), argc, argv, 1);
    if (status == CLI_OK)
        status = begin_change(self, &c);
    if (status != CLI_OK)
        return status;

    if (c.d.selection.target == NULL)
        c.d.selection.target = s->rest[0];
    return run_redrive(self, &c, no_wait);
}

static int move(const struct cli_command *self, int argc, char **argv)
{
    struct change c = {.d = {.session = CLI_SESSION, .is_move = true}};
    struct cli_session *s = &c.d.session;
    bool no_wait = false;
    struct cli_option options[] = {
        SELECTION_OPTIONS(c.d.selection),
        {"dry-run", 0, CLI_FLAG, &c.is_dry_run, NULL, "only count the selected messages", 0, 0},
        {"rate", 0, CLI_NUMBER, &c.rate, "N", "at most N messages per second", 1, 1000000000},
        {"no-wait", 0, CLI_FLAG, &no_wait, NULL, "return when the move has started", 0, 0},
        YES_OPTION(c.yes),
        QUEUE_TARGET_OPTIONS(s->target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s->rest, 2, &s->rest_count, 2);
    if (status == CLI_OK && strcmp(s->rest[0], s->rest[1]) == 0) {
        cli_error(self, "the source and the target are the same queue; name two different ones");
        return CLI_USAGE;
    }
    if (status == CLI_OK)
        status = session_open_for_messages(self, s);
    if (status != CLI_OK)
        return status;

    c.d.selection.queue = s->rest[0];
    c.d.selection.target = s->rest[1];
    return run_redrive(self, &c, no_wait);
}

static int purge(const struct cli_command *self, int argc, char **argv)
{
    struct change c = {.d.session = CLI_SESSION};
    bool yes = false;
    struct cli_option options[] = {YES_OPTION(yes), CHANGE_OPTIONS(c)};
    int status = parse(self, &c.d, options, CLI_COUNT(options), argc, argv, 1);
    if (status == CLI_OK && !c.is_dry_run)
        status = deletion_confirm(self, &c.d.session.target, yes, "%s dead letters of queue %s",
                                  c.selects_all ? "all" : "the selected", c.d.session.rest[0]);
    if (status == CLI_OK)
        status = begin_change(self, &c);
    if (status != CLI_OK)
        return status;

    return finish_scan(self, &c, c.is_dry_run ? "would purge" : "purged");
}

const struct cli_command dead_commands[] = {
    {
        .name = "queue move",
        .arguments = "SOURCE TARGET",
        .summary = "Move messages to another queue, each exactly once",
        .examples = "  flotilla queue move emails-back emails\n"
                    "  flotilla queue move emails emails-eu --filter \"region = 'eu'\" --dry-run\n"
                    "  flotilla queue move backlog emails --rate 100 --no-wait",
        .run = move,
    },
    {
        .name = "queue dead list",
        .arguments = "QUEUE",
        .summary = "List a queue's dead letters with their reasons and errors",
        .common = "count reason search filter follow json",
        .examples =
            "  flotilla queue dead list emails\n  flotilla queue dead list emails --reason expired --json",
        .run = print_dead_letters,
    },
    {
        .name = "queue dead show",
        .arguments = "QUEUE [ID]",
        .summary = "Show dead letters with body, headers, error and history",
        .common = "count reason search filter json",
        .examples = "  flotilla queue dead show emails 0:17\n  flotilla queue dead show emails --filter "
                    "\"key = 'ada'\"",
        .run = print_dead_letters,
    },
    {
        .name = "queue dead redrive",
        .arguments = "QUEUE",
        .summary = "Move dead letters back to their queue, each exactly once",
        .common = "all id reason filter dry-run rate to",
        .examples = "  flotilla queue dead redrive emails --id 0:17\n"
                    "  flotilla queue dead redrive emails --reason delivery_limit --dry-run\n"
                    "  flotilla queue dead redrive emails --all --rate 100",
        .run = redrive,
    },
    {
        .name = "queue dead edit",
        .arguments = "QUEUE ID",
        .summary = "Change one dead letter and redrive it; the original is kept",
        .common = "body file key header remove-header to",
        .examples = "  flotilla queue dead edit emails 0:17 --body '{\"to\": \"ada@example.com\"}'\n"
                    "  flotilla queue dead edit emails 0:17 --file repaired.json --header locale=en",
        .run = dead_edit_run,
    },
    {
        .name = "queue dead status",
        .arguments = "QUEUE",
        .summary = "List the recent redrives and moves with their progress",
        .examples = "  flotilla queue dead status emails",
        .run = list_redrives,
    },
    {
        .name = "queue dead wait",
        .arguments = "QUEUE ID",
        .summary = "Follow a redrive or a move until it ends",
        .examples = "  flotilla queue dead wait emails 9f3c51e07a42d6b8",
        .run = wait_or_cancel,
    },
    {
        .name = "queue dead cancel",
        .arguments = "QUEUE ID",
        .summary = "Stop a redrive or a move; the remaining messages stay",
        .examples = "  flotilla queue dead cancel emails 9f3c51e07a42d6b8",
        .run = wait_or_cancel,
    },
    {
        .name = "queue dead purge",
        .arguments = "QUEUE",
        .summary = "Delete dead letters",
        .common = "all id reason filter dry-run yes",
        .examples = "  flotilla queue dead purge emails --reason expired\n  flotilla queue dead purge emails "
                    "--all --dry-run",
        .run = purge,
    },
    {0},
};
