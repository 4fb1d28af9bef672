/* The commands `flotilla queue receive` and `flotilla queue peek`. */
#include "client/cli/base/cli.h"
#include "client/cli/queues/display.h"
#include "client/cli/queues/scan.h"
#include "client/cli/util/interrupt.h"
#include "client/cli/util/paced_output.h"

#include "proto/util/units.h"
#include <errno.h>
#include <inttypes.h>
#include <string.h>

enum { PREFETCH = 1000, RECEIVE_STEP_MS = 100, EXTENSIONS_PER_LEASE = 3 };

/* ---- receive ---- */

enum outcome { ACK, RETRY, RELEASE, REJECT, OUTCOMES };
static const char *const OUTCOME_NAMES[OUTCOMES] = {"ack", "retry", "release", "reject"};

struct receiving {
    struct cli_session session;
    int64_t count;
    bool follows, is_full, is_terminal;
    enum outcome outcome;
    const char *error_text, *filter;
    struct paced_output output;
    const struct flotilla_message *held[PREFETCH]; /* Those of the output's round. */
    uint64_t extended_ns;                          /* When their leases began. */
    struct decoding_options decoding_options;
};

/* Adds a message to the output's round. The functions that display it print to stdout, which a terminal must
 * remain so that they escape control characters. */
static void print_message(struct receiving *r, const struct flotilla_message *message)
{
    const bool is_first = r->output.taken + r->output.pending == 0;
    FILE *const standard = stdout, *const round = paced_output_add(&r->output);
    stdout = r->is_terminal ? standard : round;
    if (r->session.target.json) {
        cli_print_json(display_message_json(message));
    } else if (r->is_full) {
        fputs(is_first ? "" : "\n", stdout);
        display_message(message);
    } else {
        display_body(message, true);
    }
    stdout = standard;
    if (r->is_terminal && (fflush(stdout) != 0 || ferror(stdout)))
        r->output.error = EIO;
}

/* A lost lease needs no handling here, because the final flush reports it. */
static void settle(const struct receiving *r, const struct flotilla_message *message)
{
    if (r->outcome == ACK)
        flotilla_ack(message, NULL, 0);
    else if (r->outcome == RETRY)
        flotilla_retry(message, FLOTILLA_QUEUE_DEFAULT, r->error_text, NULL, 0);
    else if (r->outcome == RELEASE)
        flotilla_release(message, NULL, 0);
    else
        flotilla_reject(message, r->error_text, NULL, 0);
}

static void extend_if_due(struct receiving *r)
{
    const int64_t lease_ms = r->held[0]->lease_ms;
    if (lease_ms <= 0 ||
        cli_now_ns() - r->extended_ns < (uint64_t)lease_ms * NS_PER_MS / EXTENSIONS_PER_LEASE)
        return;
    r->extended_ns = cli_now_ns();
    for (size_t i = 0; i < r->output.pending; i++)
        flotilla_extend(r->held[i], FLOTILLA_QUEUE_DEFAULT, NULL, 0);
}

/* Settles the messages of the round once stdout has taken them. Returns false if they stay pending, after an
 * error or a signal. */
static bool complete_round(struct receiving *r)
{
    const size_t count = r->output.pending;
    while (r->output.error != 0 || !paced_output_deliver(&r->output, RECEIVE_STEP_MS)) {
        if (r->output.error != 0 || interrupt_count() > 0)
            return false;
        extend_if_due(r);
    }
    for (size_t i = 0; i < count; i++)
        settle(r, r->held[i]);
    return true;
}

/* Works like flotilla_receive, but completes the round before it waits. Returns FLOTILLA_ERR_CLOSED at a
 * signal, after an error of the output, and when the wait is over. */
static int next_message(struct receiving *r, struct flotilla_receiver *receiver,
                        const struct flotilla_message **message)
{
    if (r->output.pending > 0 && r->output.pending < PREFETCH && !paced_output_is_full(&r->output) &&
        !r->is_terminal && interrupt_count() == 0 && flotilla_receive(receiver, 0, message, NULL, 0) == 0)
        return 0;
    if (!complete_round(r))
        return FLOTILLA_ERR_CLOSED;

    uint64_t deadline_ns = cli_now_ns() + (uint64_t)r->session.target.timeout_ms * NS_PER_MS;
    while (interrupt_count() == 0 && r->output.error == 0 && (r->follows || cli_now_ns() < deadline_ns)) {
        int status = flotilla_receive(receiver, RECEIVE_STEP_MS, message, CLI_ERROR(r->session));
        r->extended_ns = cli_now_ns();
        if (status != FLOTILLA_ERR_TIMED_OUT)
            return status;
        paced_output_check_reader(&r->output);
    }
    return FLOTILLA_ERR_CLOSED;
}

static int receive_messages(struct receiving *r)
{
    struct cli_session *s = &r->session;
    struct flotilla_receiver *receiver = NULL;
    int status = session_create_receiver(s, PREFETCH, r->count, 0, r->filter, &receiver);
    if (status != 0)
        return status;
    interrupt_catch("the last settlements", INTERRUPT_RESTARTS_IO);
    struct decoding decoding;
    decoding_init(&decoding, r->decoding_options, &s->target, s->client);
    paced_output_open(&r->output);
    r->is_terminal = cli_is_terminal(stdout);
    const struct flotilla_message *message;
    while ((status = next_message(r, receiver, &message)) == 0) {
        struct flotilla_message shown = decoding_message(&decoding, message);
        r->held[r->output.pending] = message;
        print_message(r, &shown);
    }
    decoding_close(&decoding);

    flotilla_receiver_stop(receiver);
    for (size_t i = 0; i < r->output.pending; i++)
        flotilla_put_back(r->held[i], NULL, 0);
    status = session_close_receiver(s, receiver, status == FLOTILLA_ERR_CLOSED ? 0 : status);
    paced_output_close(&r->output);
    if (status == 0 && r->output.error != 0 && r->output.error != EPIPE)
        return error_set(&s->error, FLOTILLA_ERR_IO, "cannot write to standard output: %s",
                         strerror(r->output.error));
    return status;
}

static bool parse_outcome(const struct cli_command *self, struct receiving *r, const char *name)
{
    while (r->outcome < OUTCOMES && strcmp(name, OUTCOME_NAMES[r->outcome]) != 0)
        r->outcome++;
    if (r->outcome == OUTCOMES)
        cli_error(self, "--outcome takes ack, retry, release or reject, not \"%s\"", name);
    else if (r->error_text != NULL && r->outcome != RETRY && r->outcome != REJECT)
        cli_error(self, "--error needs --outcome retry or --outcome reject");
    else
        return true;
    return false;
}

static int receive(const struct cli_command *self, int argc, char **argv)
{
    struct receiving r = {.session = CLI_SESSION, .count = -1};
    struct cli_session *s = &r.session;
    const char *outcome = OUTCOME_NAMES[ACK];
    struct cli_option options[] = {
        {"count", 'n', CLI_NUMBER, &r.count, "N",
         "stop after N messages (default: 1), or once none has arrived for --timeout; 0 is no limit", 0,
         2000000000},
        {"follow", 'f', CLI_FLAG, &r.follows, NULL,
         "wait for messages without a timeout, and without a default --count", 0, 0},
        {"filter", 0, CLI_CONDITION, &r.filter, "SELECTOR",
         "take only the matching messages, and leave the others in the queue", 0, 0},
        {"outcome", 0, CLI_TEXT, &outcome, "OUTCOME",
         "ack removes a message, retry counts a failure, release returns it, and reject dead-letters it", 0,
         0},
        {"error", 0, CLI_TEXT, &r.error_text, "TEXT", "the error text for retry and reject", 0, 0},
        {"full", 0, CLI_FLAG, &r.is_full, NULL, "also show each message's headers and history", 0, 0},
        DECODING_OPTIONS(r.decoding_options),
        QUEUE_TARGET_OPTIONS(s->target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s->rest, 1, &s->rest_count, 1);
    if (r.count < 0)
        r.count = r.follows ? 0 : 1;
    if (status == CLI_OK)
        status = parse_outcome(self, &r, outcome) ? session_open_for_messages(self, s) : CLI_USAGE;
    if (status == CLI_OK)
        status = cli_end(self, s, receive_messages(&r));
    if (status != CLI_OK)
        return status;

    if (r.output.taken > 0 || interrupt_count() > 0 || r.output.error != 0)
        return CLI_OK;
    char waited[DISPLAY_TEXT_SIZE];
    cli_error(self, "no message arrived within %s; `flotilla queue describe %s` shows the queue's state",
              display_age(waited, s->target.timeout_ms), s->rest[0]);
    return CLI_FAILED;
}

/* ---- peek ---- */

static void add_row(struct cli_table *table, const struct flotilla_message *message)
{
    char text[DISPLAY_TEXT_SIZE];
    cli_table_cell(table, "%s", display_id(text, message));
    cli_table_cell(table, "%s", display_state(message));
    cli_table_cell(table, "%s", display_age(text, cli_wall_ms() - message->timestamp_ms));
    cli_table_cell(
        table, "%s",
        message->state == FLOTILLA_MESSAGE_DELAYED ? display_age(text, message->due_ms - cli_wall_ms()) : "");
    cli_table_cell(table, "%" PRIu32, message->deliveries);
    display_preview_cell(table, message->key, message->key_size);
    display_preview_cell(table, message->body, message->body_size);
}

static int peek(const struct cli_command *self, int argc, char **argv)
{
    static const char *const headings[] = {"ID", "STATE", "AGE", "DUE IN", "DELIVERIES", "KEY", "BODY"};
    static const bool right[] = {false, false, true, true, true, false, false};
    struct listing listing = {.limit = -1,
                              .default_limit = 20,
                              .headings = headings,
                              .right = right,
                              .columns = CLI_COUNT(headings),
                              .add_row = add_row};
    struct cli_session s = CLI_SESSION;
    struct selection selection = {0};
    struct cli_option options[] = {
        {"count", 'n', CLI_NUMBER, &listing.limit, "N",
         "show at most N messages; 0 is no limit (default: 20, or all with --follow or --export)", 0,
         INT64_MAX},
        SELECTION_OPTIONS(selection),
        LISTING_OPTIONS(listing, selection),
        {"full", 0, CLI_FLAG, &listing.is_full, NULL, "show complete bodies, with headers and history", 0, 0},
        DECODING_OPTIONS(listing.decoding),
        QUEUE_TARGET_OPTIONS(s.target),
    };
    int status = cli_parse(self, options, CLI_COUNT(options), argc, argv, &s.rest, 1, &s.rest_count, 1);
    if (status == CLI_OK)
        status = session_open_for_messages(self, &s);
    if (status != CLI_OK)
        return status;

    uint64_t count = 0;
    selection.queue = s.rest[0];
    status = cli_end(self, &s, scan_print(&s, &selection, &listing, &count));
    if (status == CLI_OK && count == 0 && !s.target.json && !listing.follows)
        cli_line(listing.exports ? stderr : stdout, "%s has no %smessages", s.rest[0],
                 selection.id != NULL || selection.filter != NULL || selection.search != NULL ? "matching "
                                                                                              : "");
    return status;
}

const struct cli_command receive_commands[] = {
    {
        .name = "queue receive",
        .arguments = "QUEUE",
        .summary = "Take messages from a queue, print them and settle them",
        .notes = "A message that goes into a pipe is settled once the reader has taken it. A pipe\n"
                 "cannot promise that the reader has processed it or passed it on: use `queue work`.",
        .common = "count follow timeout outcome full json",
        .examples = "  flotilla queue receive emails\n"
                    "  flotilla queue receive emails --count 0 --timeout 1s --json\n"
                    "  flotilla queue receive emails --outcome reject --error 'no such user'",
        .run = receive,
    },
    {
        .name = "queue peek",
        .arguments = "QUEUE",
        .summary = "Show a queue's messages without taking them",
        .common = "count search filter full follow json",
        .examples = "  flotilla queue peek emails\n"
                    "  flotilla queue peek emails --search ada@example.com --export > ada.jsonl\n"
                    "  flotilla queue peek emails --filter \"template = 'welcome'\" --full",
        .run = peek,
    },
    {0},
};
