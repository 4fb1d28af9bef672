/* The `flotilla queue dead` commands, which take the name of the queue from which the dead letters came, and
 * scan the queue that holds them. `flotilla queue move` is their redrive for any messages of a queue. */
#include "client/cli/base/cli.h"
#include "client/cli/queues/display.h"
#include "client/cli/queues/redrive.h"
#include "client/cli/schemas/encoding.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/usage/removals.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/progress.h"
#include "client/cli/util/record_json.h"

#include "proto/queue/death.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdlib.h>

enum { ARRIVAL_POLL_MS = 20, DEPARTURE_WAIT_MS = 2000, STEPS_PER_S = 10 };

struct dead_letters {
    struct cli_session session;
    struct selection selection;
    char holder[QUEUE_NAME_MAX + 1]; /* The queue that holds the dead letters, unless --source names it. */
    bool is_absent;                  /* True if that queue has not been created yet. */
    bool is_move;                    /* For `queue move`, whose messages need not be dead letters. */
};

/* clang-format off */
#define HOLDER_OPTIONS(d)                                                                                    \
    {"source", 0, CLI_CONDITION, &(d).selection.queue, "QUEUE", "the queue that holds the dead letters, if the "  \
     "settings and bindings do not determine it", 0, 0},                                                     \
    QUEUE_TARGET_OPTIONS((d).session.target)
#define DEAD_OPTIONS(d)                                                                                      \
    SELECTION_OPTIONS((d).selection),                                                                        \
    {"reason", 0, CLI_CONDITION, &(d).selection.reason, "REASON", "select by reason: rejected, delivery_limit, "  \
     "expired or maxlen", 0, 0},                                                                             \
    HOLDER_OPTIONS(d)
/* clang-format on */

/* ---- finding the queue that holds the dead letters ---- */

/* Returns a setting's value, or NULL if it is unset and has no default. */
static const char *setting_of(const struct flotilla_queue_info *q, const char *name)
{
    for (size_t i = 0; i < q->setting_count; i++)
        if (strcmp(q->settings[i]->name, name) == 0 &&
            !(q->settings[i]->is_default && q->settings[i]->value[0] == 0))
            return q->settings[i]->value;
    return NULL;
}

static int ask_for_source(struct dead_letters *d, const char *problem)
{
    snprintf(CLI_ERROR(d->session), "the dead letters of %s %s, name the queue that holds them with --source",
             d->session.rest[0], problem);
    return FLOTILLA_ERR_INVALID_ARGUMENT;
}

/* Succeeds if the exchange's bindings can lead to only one queue. */
static int follow_exchange(struct dead_letters *d, const char *exchange, const char *routing_key)
{
    struct cli_session *s = &d->session;
    json_t *info, *b;
    int status = cli_call(s, "getExchange",
                          session_arguments(s, NULL, json_pack("{ss}", "exchange", exchange)), &info);
    if (status != 0)
        return status;
    bool compares_keys = routing_key != NULL && strcmp(cli_member_text(info, "type"), "direct") == 0;
    bool is_unique =
        cli_member_integer(info, "binding_count") == (int64_t)json_array_size(cli_member(info, "bindings"));
    for (size_t i = 0; (b = json_array_get(cli_member(info, "bindings"), i)) != NULL; i++) {
        const char *destination = cli_member_text(b, "destination");
        if (compares_keys && strcmp(cli_member_text(b, "routing_key"), routing_key) != 0)
            continue;
        if (cli_member_is_true(b, "to_exchange") ||
            (d->holder[0] != 0 && strcmp(d->holder, destination) != 0))
            is_unique = false;
        snprintf(d->holder, sizeof(d->holder), "%s", destination);
    }
    json_decref(info);
    if (is_unique && d->holder[0] != 0)
        return 0;
    snprintf(
        CLI_ERROR(*s),
        "the dead letters of %s go to an exchange with %s; see `flotilla exchange describe %s`, and name "
        "the queue that holds them with --source",
        s->rest[0], is_unique ? "no binding for them" : "several destinations", exchange);
    return FLOTILLA_ERR_INVALID_ARGUMENT;
}

static int use_dead_letter_queue(struct dead_letters *d, const char *name)
{
    struct cli_session *s = &d->session;
    const struct flotilla_queue_info *holder = NULL;
    snprintf(d->holder, sizeof(d->holder), "%s", name);
    int status = flotilla_queue_describe(s->client, name, session_timeout(s), &holder, CLI_ERROR(*s));
    flotilla_result_free(holder);
    d->is_absent = status == FLOTILLA_ERR_UNKNOWN_QUEUE;
    return d->is_absent ? 0 : status;
}

static int follow_settings(struct dead_letters *d, const struct flotilla_queue_info *source)
{
    const char *mode = setting_of(source, "dead-letter"),
               *exchange = setting_of(source, "dead-letter-exchange");
    const char *routing_key = setting_of(source, "dead-letter-routing-key");
    if (source->dead_letter_queue[0] != 0)
        return use_dead_letter_queue(d, source->dead_letter_queue);
    if (exchange == NULL || (mode != NULL && strcmp(mode, "drop") == 0))
        return ask_for_source(d, "are dropped, because its setting dead-letter is drop. To see earlier ones");
    if (exchange[0] != 0)
        return follow_exchange(d, exchange, routing_key);
    return routing_key != NULL
               ? use_dead_letter_queue(d, routing_key)
               : ask_for_source(d, "go to the queues that their routing keys name. To see them");
}

/* Describes the source queue. It first waits briefly for dead letters that are on their way, so that a script
 * finds a message that it has just rejected. */
static int describe_source(struct cli_session *s, const struct flotilla_queue_info **source)
{
    uint64_t deadline_ns = cli_now_ns() + DEPARTURE_WAIT_MS * NS_PER_MS;
    for (;;) {
        int status =
            flotilla_queue_describe(s->client, s->rest[0], session_timeout(s), source, CLI_ERROR(*s));
        if (status != 0 || (*source)->stats == NULL || (*source)->stats->moving == 0 ||
            cli_now_ns() > deadline_ns)
            return status;
        flotilla_result_free(*source);
        *source = NULL;
        cli_sleep_ms(ARRIVAL_POLL_MS);
    }
}

/* Fails if the queue holds the dead letters of another one. Lists, traces and alerts show the name of such a
 * queue, so a user who gives that name means those messages. */
static int check_is_not_holder(struct cli_session *s)
{
    const char *queue = s->rest[0];
    json_t *summary = NULL, *group;
    int status = cli_call(s, "summarizeDeadLetters",
                          session_arguments(s, NULL, json_pack("{ss}", "queue", queue)), &summary);
    for (size_t i = 0; status == 0 && (group = json_array_get(cli_member(summary, "groups"), i)) != NULL;
         i++) {
        const char *origin = cli_member_text(group, "queue");
        if (strcmp(origin, queue) == 0)
            continue;
        snprintf(CLI_ERROR(*s),
                 "%s holds dead letters of %s, and has none of its own. Name the queue from which they came, "
                 "as in `flotilla queue dead list %s --source %s`",
                 queue, origin, origin, queue);
        status = FLOTILLA_ERR_INVALID_ARGUMENT;
    }
    json_decref(summary);
    /* A user may have the right to read only the queue's dead letters. */
    return status == FLOTILLA_ERR_QUEUE_DENIED ? 0 : status;
}

static bool may_be_only_holder(const struct flotilla_queue_info *q)
{
    const struct flotilla_queue_stats *stats = q->stats;
    return stats != NULL && stats->ready + stats->in_flight + stats->delayed > 0 &&
           stats->dead_lettered == 0 && q->dead_letters <= 0;
}

/* Completes the selection. Returns 0, or a library error that is explained in the session. */
static int locate(struct dead_letters *d)
{
    struct cli_session *s = &d->session;
    d->selection.dead_queue = s->rest[0];
    if (d->selection.queue != NULL)
        return 0;
    d->selection.queue = d->holder;
    const struct flotilla_queue_info *source = NULL;
    int status = describe_source(s, &source);
    if (status == 0 && may_be_only_holder(source))
        status = check_is_not_holder(s);
    if (status == 0)
        status = follow_settings(d, source);
    flotilla_result_free(source);
    return status;
}

/* Parses the command line. Returns a status. */
static int parse(const struct cli_command *self, struct dead_letters *d, const struct cli_option *options,
                 size_t count, int argc, char **argv, int max_rest)
{
    struct cli_session *s = &d->session;
    int status = cli_parse(self, options, count, argc, argv, &s->rest, 1, &s->rest_count, max_rest);
    const char *reason = d->selection.reason;
    if (status != CLI_OK || reason == NULL || death_reason_parse(reason, strlen(reason)) != 0)
        return status;
    cli_error(self, "--reason takes rejected, delivery_limit, expired or maxlen, not \"%s\"", reason);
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
    status = locate(&d);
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
        if (status != CLI_OK)
            cli_error(self, "%s",
                      cli_member(task, "error") != NULL ? cli_member_text(task, "error")
                      : d->is_move                      ? "the move was canceled"
                                                        : "the redrive was canceled");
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
    char error[sizeof s->error];
    status = locate(d);
    memcpy(error, s->error, sizeof error);
    const bool may_be_move = !has_source && (status == 0 || status == FLOTILLA_ERR_INVALID_ARGUMENT);
    const int64_t own = may_be_move ? rank_tasks(s, s->rest[0], id) : -1;
    if (own >= 0 && (status != 0 || d->is_absent || own > rank_tasks(s, d->holder, id))) {
        d->selection.queue = s->rest[0];
        d->is_absent = false;
        return CLI_OK;
    }
    memcpy(s->error, error, sizeof error);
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

    status = locate(&c->d);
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
    int status;
    do {
        char count[32];
        while (rate > 0 && (double)c->count / (double)rate > (double)(cli_now_ns() - started_ns) / NS_PER_S)
            cli_sleep_ms(ARRIVAL_POLL_MS);
        json_decref(page);
        status = cli_call(&c->d.session, c->is_dry_run ? "countMessages" : "discardMessages",
                          json_copy(arguments), &page);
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
    const char *value = setting_of(q, name);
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

/* ---- edit ---- */

struct edit {
    struct dead_letters d;
    const char *body, *file, *key, *target;
    struct cli_list set, removed;
    struct flotilla_header *headers; /* The items of `set`. */
    struct encoding encoding;
    bool is_raw;
    char position[DISPLAY_TEXT_SIZE];
};

/* Lets the node encode new text if the letter has a schema, because its consumers could not read the text. */
static void keep_encoding(json_t *arguments, const json_t *letter, const char *text, const char *json)
{
    if (cli_member(letter, json) != NULL &&
        json_object_set(arguments, json, json_object_get(arguments, text)) == 0)
        json_object_del(arguments, text);
}

static bool lacks_schema(const json_t *arguments, const json_t *letter, const char *text, const char *schema)
{
    return cli_member(arguments, text) != NULL && cli_member(cli_member(letter, schema), "error") != NULL;
}

/* Adds the position of the one selected dead letter to the arguments. */
static int add_position(struct edit *e, json_t *arguments)
{
    struct cli_session *s = &e->d.session;
    json_t *result = NULL;
    int status = e->d.is_absent ? 0 : scan_browse(s, &e->d.selection, 2, &result);
    const json_t *messages = cli_member(result, "messages"), *first = json_array_get(messages, 0);
    if (status == 0 && json_array_size(messages) != 1) {
        snprintf(CLI_ERROR(*s), "%s has %s with the id %s; `flotilla queue dead list %s` shows the ids",
                 s->rest[0], first == NULL ? "no dead letter" : "several dead letters", s->rest[1],
                 s->rest[0]);
        status = FLOTILLA_ERR_NOT_FOUND;
    }
    if (status == 0 && !e->is_raw &&
        (lacks_schema(arguments, first, "key", "key_schema") ||
         lacks_schema(arguments, first, "value", "value_schema"))) {
        snprintf(CLI_ERROR(*s), "the dead letter seems to have a schema id, but cannot be decoded; choose a "
                                "schema with --schema or --key-schema, or send the text as it is with --raw");
        status = FLOTILLA_ERR_INVALID_ARGUMENT;
    } else if (!e->is_raw) {
        keep_encoding(arguments, first, "key", "key_json");
        keep_encoding(arguments, first, "value", "value_json");
    }
    json_object_set(arguments, "partition", cli_member(first, "partition"));
    json_object_set(arguments, "offset", cli_member(first, "offset"));
    display_item_id(e->position, first);
    json_decref(result);
    return status;
}

/* Adds the key or the body, unless `data` is NULL. */
static int add_bytes(struct cli_session *s, json_t *arguments, const char *name, struct encoder *encoder,
                     const void *data, size_t size)
{
    char error[CODEC_ERROR_SIZE];
    if (encoder_encode(encoder, &data, &size, error, sizeof(error)) != 0) {
        snprintf(CLI_ERROR(*s), "the new %s is invalid: %s", name, error);
        return FLOTILLA_ERR_INVALID_ARGUMENT;
    }
    /* The API accepts no zero in a string, and every schema prefix has one. */
    if (data != NULL && memchr(data, 0, size) != NULL)
        record_json_set_base64(arguments, name, data, size);
    else if (data != NULL)
        record_json_set_bytes(arguments, name, data, size);
    return 0;
}

static int add_content(struct edit *e, json_t *arguments)
{
    struct cli_session *s = &e->d.session;
    struct bytes file = {0};
    int status = e->file != NULL ? session_read_body(s, e->file, &file) : 0;
    if (status == 0)
        status = encoding_open(&e->encoding, s->client, session_timeout(s), CLI_ERROR(*s));
    if (status == 0)
        status = add_bytes(s, arguments, "value", e->encoding.value.encoder,
                           e->body != NULL ? (const void *)e->body : file.data,
                           e->body != NULL ? strlen(e->body) : file.size);
    if (status == 0)
        status = add_bytes(s, arguments, "key", e->encoding.key.encoder, e->key,
                           e->key != NULL ? strlen(e->key) : 0);
    bytes_close(&file);
    return status;
}

static int add_headers(struct edit *e, json_t *arguments)
{
    json_t *map = json_object();
    int failed = json_object_set_new(arguments, "headers", map);
    for (size_t i = 0; i < e->removed.count && !failed; i++)
        failed = json_object_set_new(map, e->removed.items[i], json_null());
    for (size_t i = 0; i < e->set.count && !failed; i++)
        failed = json_object_setn_new(map, e->headers[i].key, e->headers[i].key_size,
                                      json_stringn(e->headers[i].value, e->headers[i].value_size));
    if (failed)
        snprintf(CLI_ERROR(e->d.session), "the names of queues and the edited headers must be UTF-8 text");
    return failed ? FLOTILLA_ERR_INVALID_ARGUMENT : 0;
}

/* Waits briefly for the edited message to reach its target, so that a script finds it there. Returns false if
 * it is still in the queue. */
static bool await_arrival(struct edit *e)
{
    const struct selection letter = {.queue = e->d.selection.queue, .id = e->position};
    for (uint64_t deadline_ns = cli_now_ns() + DEPARTURE_WAIT_MS * NS_PER_MS; cli_now_ns() < deadline_ns;
         cli_sleep_ms(ARRIVAL_POLL_MS)) {
        json_t *result;
        bool is_gone = scan_browse(&e->d.session, &letter, 1, &result) == 0 &&
                       json_array_size(cli_member(result, "messages")) == 0;
        json_decref(result);
        if (is_gone)
            return true;
    }
    return false;
}

/* Ends the session, and returns the exit status. */
static int send_edit(const struct cli_command *self, struct edit *e)
{
    struct cli_session *s = &e->d.session;
    json_t *arguments = NULL, *result = NULL;
    e->d.selection.id = s->rest[1];
    int status = locate(&e->d);
    if (status == 0) {
        arguments = session_arguments(s, NULL,
                                      json_pack("{ss ss}", "queue", e->d.selection.queue, "to",
                                                e->target != NULL ? e->target : s->rest[0]));
        status = add_headers(e, arguments);
    }
    if (status == 0 && (status = add_content(e, arguments)) == 0 &&
        (status = add_position(e, arguments)) == 0)
        status = cli_call(s, "editDeadLetter", json_incref(arguments), &result);
    json_decref(arguments);
    bool has_arrived = status == 0 && await_arrival(e);
    status = session_end(self, s, status, result);
    if (status != CLI_OK)
        return status;

    cli_line(stdout,
             has_arrived ? "edited dead letter %s and moved it from %s to %s"
                         : "edited dead letter %s; it stays in %s until %s can take it",
             e->position, e->d.selection.queue, cli_member_text(result, "to"));
    json_decref(result);
    return CLI_OK;
}

static bool check_edit(const struct cli_command *self, struct edit *e)
{
    if (e->body != NULL && e->file != NULL)
        cli_error(self, "give either --body or --file");
    else if (e->body == NULL && e->file == NULL && e->key == NULL && e->set.count + e->removed.count == 0)
        cli_error(self, "give a change: --body, --file, --key, --header or --remove-header");
    else if (encoding_check(&e->encoding, self))
        e->headers = headers_parse(self, "--header", &e->set, false);
    return e->headers != NULL;
}

static int edit(const struct cli_command *self, int argc, char **argv)
{
    struct edit e = {.d.session = CLI_SESSION};
    struct cli_session *s = &e.d.session;
    struct cli_option options[] = {
        {"body", 0, CLI_TEXT, &e.body, "TEXT", "the new body", 0, 0},
        {"file", 'f', CLI_TEXT, &e.file, "FILE", "read the new body from this file; - is standard input", 0,
         0},
        {"key", 'k', CLI_TEXT, &e.key, "KEY", "the new key", 0, 0},
        {"header", 'H', CLI_LIST, &e.set, "NAME=VALUE", "set a header; repeatable", 0, 0},
        {"remove-header", 0, CLI_LIST, &e.removed, "NAME", "remove a header; repeatable", 0, 0},
        ENCODING_OPTIONS(e.encoding),
        {"raw", 0, CLI_FLAG, &e.is_raw, NULL,
         "do not encode a new body or key with the schema of the old one", 0, 0},
        {"to", 0, CLI_TEXT, &e.target, "QUEUE", "move it to this queue instead of its own", 0, 0},
        HOLDER_OPTIONS(e.d),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s->rest, 2, &s->rest_count, 2);
    if (status == CLI_OK)
        status = check_edit(self, &e) ? session_open_for_messages(self, s) : CLI_USAGE;
    if (status == CLI_OK)
        status = send_edit(self, &e);
    encoding_close(&e.encoding);
    free(e.headers);
    cli_list_free(&e.set);
    cli_list_free(&e.removed);
    return status;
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
        .run = edit,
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
