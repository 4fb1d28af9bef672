/* The `flotilla queue dead` commands: list, show, redrive and purge. They take the name of the queue from
 * which the dead letters came, and scan the queue that holds them. */
#include "client/cli/commands/commands.h"
#include "client/cli/queues/display.h"
#include "client/cli/queues/scan.h"
#include "client/cli/usage/deletion.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/progress.h"

#include "proto/queue/death.h"
#include "proto/util/units.h"
#include <inttypes.h>

enum { ARRIVAL_POLL_MS = 20, DEPARTURE_WAIT_MS = 2000 };

struct dead_letters {
    struct cli_session session;
    struct selection selection;
    char holder[QUEUE_NAME_MAX + 1]; /* The queue that holds the dead letters, unless --from names it. */
    bool is_absent;                  /* True if that queue has not been created yet. */
};

/* clang-format off */
#define DEAD_OPTIONS(d)                                                                                      \
    SELECTION_OPTIONS((d).selection),                                                                        \
    {"reason", 0, CLI_TEXT, &(d).selection.reason, "REASON", "select by reason: rejected, delivery_limit, "  \
     "expired or maxlen", 0, 0},                                                                             \
    {"from", 0, CLI_TEXT, &(d).selection.queue, "QUEUE", "the queue that holds the dead letters, if the "    \
     "settings and bindings do not determine it", 0, 0},                                                     \
    QUEUE_TARGET_OPTIONS((d).session.target)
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

static int ask_for_from(struct dead_letters *d, const char *problem)
{
    snprintf(CLI_ERROR(d->session), "the dead letters of %s %s, name the queue that holds them with --from",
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
        "the queue that holds them with --from",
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
        return ask_for_from(d, "are dropped, because its setting dead-letter is drop. To see earlier ones");
    if (exchange[0] != 0)
        return follow_exchange(d, exchange, routing_key);
    return routing_key != NULL
               ? use_dead_letter_queue(d, routing_key)
               : ask_for_from(d, "go to the queues that their routing keys name. To see them");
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
    if (status == 0)
        status = follow_settings(d, source);
    flotilla_result_free(source);
    return status;
}

/* Parses the command line. Returns -1 to continue, or an exit status. */
static int parse(const struct cli_command *self, struct dead_letters *d, const struct cli_option *options,
                 size_t count, int argc, char **argv, int max_rest)
{
    struct cli_session *s = &d->session;
    int status = cli_parse(self, options, count, argc, argv, &s->rest, 1, &s->rest_count, max_rest);
    const char *reason = d->selection.reason;
    if (status >= 0 || reason == NULL || death_reason_parse(reason, strlen(reason)) != 0)
        return status;
    cli_error(self, "--reason takes rejected, delivery_limit, expired or maxlen, not \"%s\"", reason);
    return CLI_USAGE;
}

static bool has_condition(const struct selection *selection)
{
    return selection->id != NULL || selection->filter != NULL || selection->reason != NULL;
}

static int report_unknown_id(const struct cli_command *self, const struct dead_letters *d)
{
    const char *queue = d->session.rest[0];
    cli_error(self, "%s has no matching dead letter %s; `flotilla queue dead list %s` shows the ids", queue,
              d->selection.id, queue);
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
    struct listing listing = {.limit = 100,
                              .is_full = strcmp(self->name, "queue dead show") == 0,
                              .headings = headings,
                              .right = right,
                              .columns = CLI_COUNT(headings),
                              .add_row = add_row};
    struct dead_letters d = {.session = CLI_SESSION};
    struct cli_session *s = &d.session;
    struct cli_option options[] = {
        {"count", 'n', CLI_NUMBER, &listing.limit, "N", "show at most N dead letters; 0 is no limit", 0,
         INT64_MAX},
        DECODING_OPTIONS(listing.decoding),
        DEAD_OPTIONS(d),
    };
    int status = parse(self, &d, options, CLI_COUNT(options), argc, argv, listing.is_full ? 2 : 1);
    if (status < 0)
        status = session_open_for_messages(self, s);
    if (status >= 0)
        return status;
    if (s->rest_count == 2)
        d.selection.id = s->rest[1];
    uint64_t count = 0;
    status = locate(&d);
    if (status == 0 && !d.is_absent)
        status = scan_print(s, &d.selection, &listing, &count);
    status = cli_end(self, s, status);
    if (status >= 0)
        return status;
    if (count == 0 && d.selection.id != NULL)
        return report_unknown_id(self, &d);
    if (count == 0 && !s->target.json)
        cli_line(stdout, "%s has no %sdead letters", s->rest[0],
                 has_condition(&d.selection) ? "matching " : "");
    return CLI_OK;
}

/* ---- redrive and purge ---- */

struct change {
    struct dead_letters d;
    struct scan_run run;
    bool selects_all, is_dry_run;
    uint64_t still_moving;
};

/* clang-format off */
#define CHANGE_OPTIONS(c)                                                                                    \
    {"all", 0, CLI_FLAG, &(c).selects_all, NULL, "select all dead letters of the queue", 0, 0},              \
    {"dry-run", 0, CLI_FLAG, &(c).is_dry_run, NULL, "only count the selected dead letters", 0, 0},           \
    {"rate", 0, CLI_NUMBER, &(c).run.rate, "N", "at most N messages per second", 1, 1000000000},             \
    DEAD_OPTIONS((c).d)
/* clang-format on */

/* Waits until the redriven messages have arrived, or until none has for the timeout. They continue to move
 * after the command has ended, so an error only ends the wait. */
static void await_arrival(struct change *c)
{
    struct cli_session *s = &c->d.session;
    struct cli_progress progress = {0};
    for (uint64_t deadline_ns = UINT64_MAX; interrupt_count() == 0 && cli_now_ns() < deadline_ns;) {
        const struct flotilla_queue_info *q = NULL;
        flotilla_queue_describe(s->client, c->d.selection.queue, session_timeout(s), &q, NULL, 0);
        uint64_t moving = q != NULL && q->stats != NULL ? q->stats->moving : 0;
        flotilla_result_free(q);
        if (moving != c->still_moving)
            deadline_ns = cli_now_ns() + (uint64_t)s->target.timeout_ms * NS_PER_MS;
        c->still_moving = moving;
        if (moving == 0)
            break;
        char count[32];
        if (cli_progress_is_due(&progress))
            cli_progress_print(&progress, "%s messages are still moving",
                               cli_count(count, sizeof(count), moving));
        cli_sleep_ms(ARRIVAL_POLL_MS);
    }
    cli_progress_end(&progress);
}

static void report(const struct change *c)
{
    const char *queue = c->d.session.rest[0], *target = c->run.target;
    if (c->d.session.target.json) {
        json_t *root = json_pack("{s:o, s:o, s:I, s:b}", "queue", cli_json_text(queue), "from",
                                 cli_json_text(c->d.selection.queue), target != NULL ? "redriven" : "purged",
                                 (json_int_t)c->run.count, "dry_run", c->is_dry_run);
        if (target != NULL)
            json_object_update_new(root, json_pack("{s:o, s:I}", "to", cli_json_text(target), "moving",
                                                   (json_int_t)c->still_moving));
        cli_print_json(root);
        return;
    }
    char count[32];
    cli_count(count, sizeof(count), c->run.count);
    if (target != NULL)
        cli_line(stdout, "%s %s dead letter%s from %s to %s", c->is_dry_run ? "would move" : "moved", count,
                 plural(c->run.count), c->d.selection.queue, target);
    else
        cli_line(stdout, "%s %s dead letter%s from %s", c->is_dry_run ? "would purge" : "purged", count,
                 plural(c->run.count), c->d.selection.queue);
    if (c->still_moving > 0)
        cli_line(stdout, "still moving: %s; they arrive when %s has a leader and free capacity",
                 cli_count(count, sizeof(count), c->still_moving), target);
}

static int execute(struct change *c)
{
    int status = locate(&c->d);
    if (status != 0 || c->d.is_absent)
        return status;
    if (c->is_dry_run) {
        c->run.action = FLOTILLA_SCAN_COUNT;
        c->run.rate = 0;
    }
    interrupt_catch("the current step of the scan", INTERRUPT_RESTARTS_IO);
    status = scan_messages(&c->d.session, &c->d.selection, &c->run);
    if (status == 0 && c->run.action == FLOTILLA_SCAN_REDRIVE && c->run.count > 0)
        await_arrival(c);
    return status;
}

static int run_change(const struct cli_command *self, struct change *c)
{
    struct cli_session *s = &c->d.session;
    if (c->selects_all == has_condition(&c->d.selection)) {
        cli_error(self, "select the dead letters either with --all, or with --id, --filter and --reason");
        return CLI_USAGE;
    }
    int status = session_open_for_messages(self, s);
    if (status >= 0)
        return status;
    int result = execute(c);
    if (result == 0 && c->run.count == 0 && c->d.selection.id != NULL) {
        cli_end(self, s, 0);
        return report_unknown_id(self, &c->d);
    }
    if (result == 0 || c->run.count > 0)
        report(c);
    status = cli_end(self, s, result);
    return status >= 0 ? status : c->run.has_more ? CLI_INTERRUPTED : CLI_OK;
}

static int redrive(const struct cli_command *self, int argc, char **argv)
{
    struct change c = {.d.session = CLI_SESSION, .run.action = FLOTILLA_SCAN_REDRIVE};
    struct cli_option options[] = {
        {"to", 0, CLI_TEXT, &c.run.target, "QUEUE", "move them to this queue instead of their own", 0, 0},
        CHANGE_OPTIONS(c),
    };
    int status = parse(self, &c.d, options, CLI_COUNT(options), argc, argv, 1);
    if (status < 0 && c.run.target == NULL)
        c.run.target = c.d.session.rest[0];
    return status >= 0 ? status : run_change(self, &c);
}

static int purge(const struct cli_command *self, int argc, char **argv)
{
    struct change c = {.d.session = CLI_SESSION, .run.action = FLOTILLA_SCAN_DISCARD};
    bool yes = false;
    struct cli_option options[] = {YES_OPTION(yes), CHANGE_OPTIONS(c)};
    int status = parse(self, &c.d, options, CLI_COUNT(options), argc, argv, 1);
    if (status < 0 && !c.is_dry_run)
        status = deletion_confirm(self, &c.d.session.target, yes, "%s dead letters of queue %s",
                                  c.selects_all ? "all" : "the selected", c.d.session.rest[0]);
    return status >= 0 ? status : run_change(self, &c);
}

const struct cli_command dead_commands[] = {
    {
        .name = "queue dead list",
        .arguments = "QUEUE",
        .summary = "List a queue's dead letters with their reasons and errors",
        .examples =
            "  flotilla queue dead list emails\n  flotilla queue dead list emails --reason expired --json",
        .run = print_dead_letters,
    },
    {
        .name = "queue dead show",
        .arguments = "QUEUE [ID]",
        .summary = "Show dead letters with body, headers, error and history",
        .examples = "  flotilla queue dead show emails 0:17\n  flotilla queue dead show emails --filter "
                    "\"key = 'ada'\"",
        .run = print_dead_letters,
    },
    {
        .name = "queue dead redrive",
        .arguments = "QUEUE",
        .summary = "Move dead letters back to their queue, each exactly once",
        .examples = "  flotilla queue dead redrive emails --id 0:17\n"
                    "  flotilla queue dead redrive emails --reason delivery_limit --dry-run\n"
                    "  flotilla queue dead redrive emails --all --rate 100",
        .run = redrive,
    },
    {
        .name = "queue dead purge",
        .arguments = "QUEUE",
        .summary = "Delete dead letters",
        .examples = "  flotilla queue dead purge emails --reason expired\n  flotilla queue dead purge emails "
                    "--all --dry-run",
        .run = purge,
    },
    {0},
};
